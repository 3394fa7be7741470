//! The thorough checks of single objects: races for one key, and latencies.

use bytes::Bytes;
use futures::future::join_all;

use crate::error::{Code, Error, ErrorKind, Result};
use crate::node::Parts;
use crate::store::{CreateOutcome, StoreError};

/// A store that checks and writes in two steps fails only some races.
const RACES: usize = 100;
const RACERS: usize = 8;
/// The time after which no further race begins, milliseconds. Some stores let each loser wait for a lock.
pub(super) const RACING_MS_MAX: u64 = 30_000;
/// Requests timed of each kind.
const SAMPLES: usize = 20;
const LARGE_SAMPLES: usize = 3;
const LARGE_BYTES: usize = 8 << 20;

/// The failure of a check that the store answered wrongly.
pub(super) fn unfit_error(message: String) -> Error {
    Error::new(ErrorKind::Unavailable, Code::StoreUnfit, message)
}

/// Lets several requests create one key at once, many times. Errors: `Unavailable` unless one wins each race.
pub(super) async fn race_creates(node_parts: &Parts) -> Result<()> {
    let bucket = &node_parts.bucket;
    let started_ms = node_parts.clock.monotonic_ms();
    let elapsed_ms = || node_parts.clock.monotonic_ms() - started_ms;
    let (mut n_races, mut n_unanswered) = (0, 0);
    for race in (0..RACES).take_while(|_| elapsed_ms() < RACING_MS_MAX) {
        n_races += 1;
        let key = format!("races/{race}");
        let bodies = Vec::from_iter(
            (0..RACERS).map(|racer| Bytes::from(vec![racer as u8; 1 << (race % 17)])),
        );
        let outcomes = join_all(bodies.iter().map(|body| bucket.create(&key, body.clone()))).await;
        let (mut winners, mut candidates) = (Vec::new(), Vec::new());
        for (body, outcome) in bodies.iter().zip(outcomes) {
            match outcome? {
                CreateOutcome::Created { .. } => winners.push(body),
                CreateOutcome::Unknown(_) => candidates.push(body),
                CreateOutcome::Exists => {}
            }
        }
        n_unanswered += candidates.len();
        let stored = bucket.get(&key).await?.into_bytes();
        let found = match (winners.as_slice(), &stored) {
            ([winner], Some(stored)) if winner == &stored => continue,
            ([], Some(stored)) if candidates.contains(&stored) => continue,
            ([], None) if !candidates.is_empty() => continue,
            ([_], _) => "an object that is not the winner's".to_owned(),
            (winners, _) => format!("{} winners", winners.len()),
        };
        return Err(unfit_error(format!(
            "no put-if-absent: expected one of {RACERS} conditional writes to a key to win, found {found} in race {}",
            race + 1
        )));
    }
    println!(
        "racing conditional writes: one winner in each of {n_races} races of {RACERS}, {} ms each; {n_unanswered} without an answer",
        elapsed_ms() / n_races.max(1)
    );
    Ok(())
}

/// Times each kind of request, one at a time. Errors: `Unavailable`.
pub(super) async fn measure_latencies(node_parts: &Parts) -> Result<()> {
    let bucket = &node_parts.bucket;
    let (small, large) = (
        Bytes::from(vec![1; 1 << 10]),
        Bytes::from(vec![1; LARGE_BYTES]),
    );
    let (key, large_key) = (|n| format!("small/{n}"), |n| format!("large/{n}"));
    println!("{:<26}{:>10}{:>10}", "latency, ms", "median", "highest");
    let timer = Timer(node_parts);
    timer
        .print("create 1 KiB", SAMPLES, async |n| {
            bucket.create(&key(n), small.clone()).await
        })
        .await?;
    timer
        .print("get 1 KiB", SAMPLES, async |n| bucket.get(&key(n)).await)
        .await?;
    timer
        .print("get a missing key", SAMPLES, async |n| {
            bucket.get(&key(n + SAMPLES)).await
        })
        .await?;
    timer
        .print("list 20 keys", SAMPLES, async |_| {
            bucket.list("small/", None, None).await
        })
        .await?;
    timer
        .print("delete", SAMPLES, async |n| bucket.delete(&key(n)).await)
        .await?;
    timer
        .print("create 8 MiB", LARGE_SAMPLES, async |n| {
            bucket.create(&large_key(n), large.clone()).await
        })
        .await?;
    timer
        .print("get 8 MiB", LARGE_SAMPLES, async |n| {
            bucket.get(&large_key(n)).await
        })
        .await?;
    let range = |n: usize| (n as u64) << 16..(n as u64 + 1) << 16;
    timer
        .print("get a range of 64 KiB", SAMPLES, async |n| {
            bucket.get_range(&large_key(0), range(n)).await
        })
        .await
}

struct Timer<'a>(&'a Parts);

impl Timer<'_> {
    async fn print<T>(
        &self,
        label: &str,
        n_samples: usize,
        request: impl AsyncFn(usize) -> Result<T, StoreError>,
    ) -> Result<()> {
        let (clock, mut times_us) = (&self.0.clock, Vec::new());
        for sample in 0..n_samples {
            let started_us = clock.monotonic_us();
            request(sample).await?;
            times_us.push(clock.monotonic_us() - started_us);
        }
        times_us.sort_unstable();
        let [median, highest] =
            [n_samples / 2, n_samples - 1].map(|rank| times_us[rank] as f64 / 1_000.0);
        println!("  {label:<24}{median:>10.1}{highest:>10.1}");
        Ok(())
    }
}
