//! Runs the seeds that the environment selects, each in virtual time.

#![allow(
    clippy::disallowed_methods,
    reason = "the seeds come from the environment"
)]

use std::collections::BTreeMap;
use std::ops::Range;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::Mutex;

use crate::blocking::BlockingTurns;

/// Threads that run seeds; each simulation is on one.
const THREADS: usize = 2;

/// The numbers of seeds in a default run, and with `ELACSYM_TEST_SIM=full`.
#[derive(Debug, Clone, Copy)]
pub struct SeedCounts {
    pub default: u64,
    pub full: u64,
}

/// The result of one seed.
#[derive(Debug)]
pub struct Outcome {
    pub violations: Vec<String>,
    pub trace_hash: u128,
    pub trace: Vec<String>,
    pub counts: BTreeMap<&'static str, u64>,
    pub virtual_ms: u64,
}

/// Runs a simulation on a virtual clock, which advances when all tasks are idle.
pub fn in_virtual_time<T>(simulation: impl Future<Output = T>) -> T {
    let mut builder = tokio::runtime::Builder::new_current_thread();
    builder.enable_time().start_paused(true);
    let turns = BlockingTurns::install(&mut builder);
    let runtime = builder.build().expect("a runtime starts");
    let _last_turn = turns.last_turn();
    runtime.block_on(simulation)
}

/// The seeds selected by `ELACSYM_TEST_SEEDS`: a count, or a slice such as `20000..40000`.
fn seeds_asked(usual: SeedCounts) -> Range<u64> {
    let Ok(asked) = std::env::var("ELACSYM_TEST_SEEDS") else {
        let is_full = std::env::var("ELACSYM_TEST_SIM").is_ok_and(|run| run == "full");
        return 0..if is_full { usual.full } else { usual.default };
    };
    let number = |text: &str| {
        text.parse::<u64>()
            .expect("a number, or a slice such as 20000..40000")
    };
    match asked.split_once("..") {
        Some((first, end)) => number(first)..number(end),
        None => 0..number(&asked),
    }
}

fn report(target: &str, test: &str, seed: u64, violations: &[String]) -> String {
    format!(
        "seed {seed}: {} violations\n  {}\nreplay: ELACSYM_TEST_SEED={seed} cargo test --test {target} {test} -- --nocapture",
        violations.len(),
        violations.join("\n  ")
    )
}

/// Runs a test's seeds, or only `ELACSYM_TEST_SEED` with its trace. All `faults` must occur in a default run.
///
/// Returns the counts of all events. `target` and `test` go into the command that replays a failed seed.
pub fn run_seeds(
    target: &str,
    test: &str,
    usual: SeedCounts,
    faults: &[&str],
    simulate: impl Fn(u64, bool) -> Outcome + Sync,
) -> BTreeMap<&'static str, u64> {
    if let Ok(seed) = std::env::var("ELACSYM_TEST_SEED") {
        let seed = seed.parse().expect("a number");
        let outcome = simulate(seed, true);
        for line in &outcome.trace {
            println!("{line}");
        }
        println!("trace {:032x}", outcome.trace_hash);
        assert!(
            outcome.violations.is_empty(),
            "{}",
            report(target, test, seed, &outcome.violations)
        );
        return outcome.counts;
    }
    let seeds = seeds_asked(usual);
    let next = AtomicU64::new(seeds.start);
    let totals: Mutex<BTreeMap<&'static str, u64>> = Mutex::default();
    let failures: Mutex<Vec<String>> = Mutex::default();
    let virtual_ms = AtomicU64::new(0);
    std::thread::scope(|scope| {
        for _ in 0..THREADS {
            scope.spawn(|| {
                loop {
                    let seed = next.fetch_add(1, Ordering::SeqCst);
                    if seed >= seeds.end || failures.lock().len() >= 5 {
                        return;
                    }
                    let Ok(outcome) = catch_unwind(AssertUnwindSafe(|| simulate(seed, false)))
                    else {
                        failures
                            .lock()
                            .push(report(target, test, seed, &["a panic".to_owned()]));
                        continue;
                    };
                    virtual_ms.fetch_add(outcome.virtual_ms, Ordering::SeqCst);
                    let mut totals = totals.lock();
                    for (what, n) in &outcome.counts {
                        *totals.entry(what).or_default() += n;
                    }
                    if !outcome.violations.is_empty() {
                        failures
                            .lock()
                            .push(report(target, test, seed, &outcome.violations));
                    }
                }
            });
        }
    });
    let totals = totals.into_inner();
    let hours = virtual_ms.into_inner() / 3_600_000;
    eprintln!("seeds {seeds:?}, {hours} hours of virtual time: {totals:?}");
    let failures = failures.into_inner();
    assert!(failures.is_empty(), "{}", failures.join("\n\n"));
    if seeds.end - seeds.start >= usual.default {
        for fault in faults {
            let n = totals.get(fault).copied().unwrap_or_default();
            assert!(n > 0, "{fault} never struck");
        }
    }
    totals
}
