//! Checks that a server under tenfold overload stays within its memory limit and recovers afterwards.
//!
//!     cargo bench --bench load -- [SECONDS]          default 60
//!
//! Starts a server, measures its peak throughput, sends ten times that rate for SECONDS, and reports responses, memory use and
//! the time until latency recovers. A second namespace gets light traffic throughout and must not be affected.
//! `ELACSYM_TEST_BENCH_DIR` names the directory to work in (default: the current one).

// Timing, processes and a real folder are what this bench is about.
#![allow(clippy::disallowed_methods)]

#[path = "support/chance.rs"]
mod chance;
mod support;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use chance::chance;
use parking_lot::Mutex;
use support::{Server, request};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

const DIMS: usize = 128;
const ROWS: u64 = 100_000;
const BATCH: u64 = 10_000;
/// Clients that keep two cores busy.
const FEW: usize = 4;
/// Connections during overload; each sends its next query once it has a response and is due.
const MANY: usize = 4_000;

/// Current and peak resident memory of the server, MiB.
fn memory(server: &Server) -> (u64, u64) {
    let path = format!("/proc/{}/status", server.child.id());
    let status = std::fs::read_to_string(path).unwrap_or_default();
    let of = |name: &str| {
        let line = status.lines().find_map(|line| line.strip_prefix(name));
        let number = line.and_then(|line| line.trim().split(' ').next()?.parse::<u64>().ok());
        number.unwrap_or_default() / 1_024
    };
    (of("VmRSS:"), of("VmHWM:"))
}

/// A connection that accepts any status and reconnects after a failure.
struct LoadClient {
    address: String,
    stream: Option<TcpStream>,
    read: Vec<u8>,
}

impl LoadClient {
    fn new(address: &str) -> Self {
        Self {
            address: address.to_owned(),
            stream: None,
            read: Vec::new(),
        }
    }

    /// Returns the response status, or 0 if there was no response.
    async fn post(&mut self, path: &str, body: &str) -> u16 {
        let asked = self.try_post(path, body).await;
        if asked.is_err() {
            self.stream = None;
        }
        asked.unwrap_or_default()
    }

    async fn try_post(&mut self, path: &str, body: &str) -> std::io::Result<u16> {
        if self.stream.is_none() {
            self.stream = Some(TcpStream::connect(&self.address).await?);
        }
        let stream = self.stream.as_mut().expect("it was made");
        let request = request("POST", path, body);
        stream.write_all(request.as_bytes()).await?;
        self.read.clear();
        loop {
            if let Some((status, bytes)) = whole(&self.read) {
                assert_eq!(bytes, self.read.len(), "one answer at a time");
                return Ok(status);
            }
            if stream.read_buf(&mut self.read).await? == 0 {
                return Err(std::io::ErrorKind::UnexpectedEof.into());
            }
        }
    }
}

/// The status and end offset of a response, once its headers and body are complete.
fn whole(read: &[u8]) -> Option<(u16, usize)> {
    let end = read.windows(4).position(|bytes| bytes == b"\r\n\r\n")? + 4;
    let head = std::str::from_utf8(&read[..end]).ok()?;
    let status = head.split(' ').nth(1)?.parse().ok()?;
    let length = head
        .lines()
        .find_map(|line| line.strip_prefix("content-length: "))?;
    let end = end + length.parse::<usize>().ok()?;
    (read.len() >= end).then_some((status, end))
}

fn vector(id: u64) -> String {
    let part = |at| chance(id * 131 + at) % 1_000;
    let parts: Vec<String> = (0..DIMS as u64)
        .map(|at| format!("0.{:03}", part(at)))
        .collect();
    format!("[{}]", parts.join(","))
}

fn fill(server: &Server, namespace: &str, rows: u64) {
    let mut client = server.connect();
    for first in (0..rows).step_by(BATCH as usize) {
        let row = |id| {
            let text = format!("{:0>200}", chance(id));
            format!(
                r#"{{"id":{id},"vector":{},"year":{},"text":"{text}"}}"#,
                vector(id),
                id % 100
            )
        };
        let rows: Vec<String> = (first..rows.min(first + BATCH)).map(row).collect();
        let rows = rows.join(",");
        let body = format!(r#"{{"upsert_rows":[{rows}],"distance_metric":"euclidean_squared"}}"#);
        client.ask(&request(
            "POST",
            &format!("/v2/namespaces/{namespace}"),
            &body,
        ));
    }
    client.ask(&request(
        "POST",
        &format!("/v1/namespaces/{namespace}/flush"),
        "{}",
    ));
}

/// Three kinds of query: nearest neighbours, many documents, and an aggregate over all rows.
fn query(n: u64) -> String {
    match n % 20 {
        0 => r#"{"rank_by":["id","asc"],"limit":1000,"include_attributes":true}"#.to_owned(),
        1 => r#"{"aggregate_by":{"n":["Sum","year"]},"group_by":["text"],"limit":100}"#.to_owned(),
        _ => format!(r#"{{"rank_by":["vector","ANN",{}],"limit":10}}"#, vector(n)),
    }
}

/// Response latencies by status, ms.
type LatenciesByStatus = BTreeMap<u16, Vec<f64>>;

/// Sends queries until stopped; each connection starts at most one per `every`.
async fn ask(
    server: &Server,
    namespace: &str,
    clients: usize,
    every: Duration,
    stop: Duration,
) -> LatenciesByStatus {
    let answers = Arc::new(Mutex::new(LatenciesByStatus::new()));
    let stopped = Arc::new(AtomicBool::new(false));
    let path = format!("/v2/namespaces/{namespace}/query");
    let tasks = (0..clients).map(|number| {
        let (answers, stopped, path) = (Arc::clone(&answers), Arc::clone(&stopped), path.clone());
        let mut client = LoadClient::new(&server.address);
        tokio::spawn(async move {
            let mut n = number as u64 * 1_000_003;
            while !stopped.load(Ordering::Relaxed) {
                n += 1;
                let body = query(n);
                let began = Instant::now();
                let status = client.post(&path, &body).await;
                let taken = began.elapsed();
                let ms = taken.as_secs_f64() * 1_000.0;
                answers.lock().entry(status).or_default().push(ms);
                tokio::time::sleep(every.saturating_sub(taken)).await;
            }
        })
    });
    let tasks: Vec<_> = tasks.collect();
    tokio::time::sleep(stop).await;
    stopped.store(true, Ordering::Relaxed);
    for task in tasks {
        task.await.expect("a client");
    }
    std::mem::take(&mut answers.lock())
}

fn quantile(times: &mut [f64], share: f64) -> f64 {
    times.sort_by(f64::total_cmp);
    let at = (times.len() as f64 * share) as usize;
    times
        .get(at.min(times.len().saturating_sub(1)))
        .copied()
        .unwrap_or_default()
}

/// Prints the responses of a phase; returns the p99 of the successful ones.
fn tell(what: &str, seconds: f64, mut answers: LatenciesByStatus, server: &Server) -> f64 {
    let mut right = answers.remove(&200).unwrap_or_default();
    let (p50, p99) = (quantile(&mut right, 0.5), quantile(&mut right, 0.99));
    let others: Vec<String> = answers
        .iter_mut()
        .map(|(status, times)| {
            format!(
                "{status}: {} (p50 {:.0} ms)",
                times.len(),
                quantile(times, 0.5)
            )
        })
        .collect();
    let (now, most) = memory(server);
    let cpu = server.cpu().unwrap_or_default().as_secs();
    println!(
        "{what:<26}{:>8.0}/s  p50 {p50:>8.2}  p99 {p99:>8.2} ms  memory {now:>5} MiB, {most} at most  CPU {cpu:>4} s so far  {}",
        right.len() as f64 / seconds,
        others.join(", ")
    );
    p99
}

fn main() {
    let seconds = std::env::args()
        .skip(1)
        .find_map(|argument| argument.parse().ok());
    let seconds: u64 = seconds.unwrap_or(60);
    let base = std::env::var("ELACSYM_TEST_BENCH_DIR").unwrap_or_else(|_| ".".to_owned());
    let folder = tempfile::tempdir_in(base).expect("a folder to work in");
    let server = Server::start(folder.path(), &[]);
    fill(&server, "much", ROWS);
    fill(&server, "little", ROWS / 100);
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build();
    runtime.expect("a runtime").block_on(async {
        let now = Duration::ZERO;
        let phase = Duration::from_secs(10);
        tell(
            "warm",
            10.0,
            ask(&server, "much", FEW, now, phase).await,
            &server,
        );
        let answers = ask(&server, "much", FEW, now, phase).await;
        let capacity = answers.get(&200).map_or(0, Vec::len) as f64 / 10.0;
        let before = tell("as much as it can", 10.0, answers, &server);
        let every = Duration::from_secs_f64(MANY as f64 / (10.0 * capacity));
        let load = Duration::from_secs(seconds);
        let calm = Duration::from_millis(100);
        let (much, little) = tokio::join!(
            ask(&server, "much", MANY, every, load),
            ask(&server, "little", 1, calm, load)
        );
        tell("ten times as much", seconds as f64, much, &server);
        tell("  another namespace", seconds as f64, little, &server);
        for second in (5..=30).step_by(5) {
            let answers = ask(&server, "much", FEW, now, Duration::from_secs(5)).await;
            let after = tell(&format!("{second} s after it"), 5.0, answers, &server);
            println!("{:>34} x before", format!("{:.2}", after / before));
        }
    });
}
