//! Per-query overhead of HTTP and JSON: the server's CPU time, read from the kernel, over many queries on a one-document
//! namespace, so that the search itself is negligible.
//!
//! Queries alternate in rounds with `GET /livez` (HTTP alone) and with the same queries on an in-process engine (no HTTP or
//! JSON). Runs once with one connection, so that the server goes idle between queries, and once with sixteen, as under load.
//! Eventual reads make no store request; strong reads probe the next log slot. Linux only; prints a notice elsewhere.

// Timing, real processes and plain sockets are what this bench is about.
#![allow(clippy::disallowed_methods)]

#[path = "support/engine.rs"]
mod engine;
mod support;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use elacsym::types::NamespaceName;

use engine::{nearest, opened};
use support::{Client, Server, cpu_of, request};

const ROUNDS: usize = 5;
const REQUESTS_A_ROUND: usize = 16_000;
/// Numbers of concurrent connections.
const OPEN: [usize; 2] = [1, 16];

fn main() {
    let folder = tempfile::tempdir().expect("a folder");
    let server = Server::start(folder.path(), &[]);
    let Some(_) = server.cpu() else {
        println!("SKIPPED query_http: this system tells no CPU time by /proc");
        return;
    };
    for (namespace, dims) in [("d128", 128), ("d768", 768)] {
        let row = format!(
            r#"{{"upsert_rows":[{{"id":1,"vector":{}}}],"distance_metric":"cosine_distance"}}"#,
            numbers(dims)
        );
        server.connect().ask(&request(
            "POST",
            &format!("/v2/namespaces/{namespace}"),
            &row,
        ));
    }
    let runtime = tokio::runtime::Runtime::new().expect("a runtime");
    let engine = runtime.block_on(opened(&folder.path().join("bucket")));
    let query = |vector: &str, level: &str| {
        format!(
            r#"{{"rank_by":["vector","ANN",{vector}],"limit":10,"consistency":{{"level":"{level}"}}}}"#
        )
    };
    let ask = |dims: usize, vector: &str, level: &str| {
        let path = format!("/v2/namespaces/d{dims}/query");
        request("POST", &path, &query(vector, level))
    };
    let cases = [
        ("GET /livez", request("GET", "/livez", "")),
        (
            "128 dims as base64, eventual",
            ask(128, &base64(128), "eventual"),
        ),
        (
            "768 dims as numbers, eventual",
            ask(768, &numbers(768), "eventual"),
        ),
        (
            "768 dims as base64, eventual",
            ask(768, &base64(768), "eventual"),
        ),
        (
            "128 dims as base64, strong",
            ask(128, &base64(128), "strong"),
        ),
    ];
    let mut clients: Vec<Client> = (0..OPEN[1]).map(|_| server.connect()).collect();
    let mut spent = [(); OPEN.len()].map(|()| vec![Vec::new(); cases.len()]);
    let mut alone = [Vec::new(), Vec::new()];
    for round in 0..=ROUNDS {
        for (open, spent) in OPEN.into_iter().zip(&mut spent) {
            for ((_, request), spent) in cases.iter().zip(spent) {
                let before = server.cpu().unwrap_or_default();
                for _ in 0..REQUESTS_A_ROUND / open {
                    for client in &mut clients[..open] {
                        client.send(request);
                    }
                    for client in &mut clients[..open] {
                        client.receive();
                    }
                }
                let each = (server.cpu().unwrap_or_default() - before).as_secs_f64() * 1e6
                    / REQUESTS_A_ROUND as f64;
                // The first round warms up.
                if round > 0 {
                    spent.push(each);
                }
            }
        }
        for (dims, spent) in [128, 768].into_iter().zip(&mut alone) {
            let before = cpu_of("self").unwrap_or_default();
            let asked = nearest(&values(dims), 10);
            let name = NamespaceName::parse(&format!("d{dims}")).expect("a name");
            for _ in 0..REQUESTS_A_ROUND {
                let reply = runtime.block_on(engine.query_one(&name, asked.clone()));
                assert_eq!(reply.expect("an answer").rows.len(), 1);
            }
            let each = (cpu_of("self").unwrap_or_default() - before).as_secs_f64() * 1e6
                / REQUESTS_A_ROUND as f64;
            if round > 0 {
                spent.push(each);
            }
        }
    }
    let middle = |spent: &mut Vec<f64>| {
        spent.sort_by(f64::total_cmp);
        spent[ROUNDS / 2]
    };
    println!("CPU a request, microseconds, median of {ROUNDS} rounds (least, most):");
    let alone = alone.map(|mut spent| middle(&mut spent));
    for (open, spent) in OPEN.into_iter().zip(&mut spent) {
        println!("{open} open at a time:");
        let middles: Vec<f64> = spent.iter_mut().map(middle).collect();
        for ((name, _), (spent, middle)) in cases.iter().zip(spent.iter().zip(&middles)) {
            let (least, most) = (spent[0], spent[ROUNDS - 1]);
            println!("  {name:32} {middle:6.1} ({least:.1}, {most:.1})");
        }
        println!(
            "  HTTP and JSON: {:.1} at 128 dims as base64, {:.1} at 768 dims as numbers",
            middles[1] - alone[0],
            middles[2] - alone[1]
        );
    }
    println!(
        "engine alone, eventual: {:.1} at 128 dims, {:.1} at 768 dims",
        alone[0], alone[1]
    );
}

fn values(dims: usize) -> Vec<f32> {
    (0..dims)
        .map(|at| ((at * 7919 % 1000) as f32).mul_add(0.001, -0.4567))
        .collect()
}

fn numbers(dims: usize) -> String {
    format!("{:?}", values(dims))
}

fn base64(dims: usize) -> String {
    let bytes: Vec<u8> = values(dims)
        .iter()
        .flat_map(|value| value.to_le_bytes())
        .collect();
    format!("\"{}\"", STANDARD.encode(bytes))
}
