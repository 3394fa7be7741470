//! Deterministic simulation of the real engine: several nodes in one process, one seed, virtual time, every permitted store
//! fault, node stalls and crashes, and a checker of client histories.
//!
//! The same seed gives the same trace. `ELACSYM_TEST_SEEDS=5000` runs more seeds, `ELACSYM_TEST_SEEDS=5000..10000` a slice,
//! `ELACSYM_TEST_SEED=123` one, with its trace. Read `run.rs` first; `client.rs` has the workload, `link.rs` the faults,
//! `laws.rs` and `linear.rs` the invariants. `names/`, `branches/` and `mixed/` are separate simulations.

// The number of seeds comes from the environment.
#![allow(clippy::disallowed_methods)]
#![allow(missing_docs, unreachable_pub)]

mod branches;
mod client;
mod disk;
mod filters;
mod fleet;
mod history;
mod laws;
mod ledger;
mod linear;
mod link;
mod mixed;
mod names;
mod node;
mod objects;
mod past;
mod random;
mod register;
mod run;
mod shape;
mod store;
mod trap;
mod world;

use std::collections::BTreeMap;
use std::ops::Range;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::Mutex;
use run::{Outcome, simulate};
use store::StoreDefect;

/// The numbers of seeds in a default run, and with `ELACSYM_TEST_SIM=full`.
#[derive(Debug, Clone, Copy)]
struct SeedCounts {
    default: u64,
    full: u64,
}

const SEEDS: SeedCounts = SeedCounts {
    default: 100,
    full: 400,
};
const NAME_SEEDS: SeedCounts = SeedCounts {
    default: 400,
    full: 1_500,
};
const BRANCH_SEEDS: SeedCounts = SeedCounts {
    default: 40,
    full: 100,
};
const MIXED_SEEDS: SeedCounts = SeedCounts {
    default: 100,
    full: 5_000,
};
/// Threads that run seeds; each simulation is on one.
const THREADS: usize = 2;
/// Seeds within which a broken store must be detected.
const SEEDS_OF_CONTROL: u64 = 40;
/// Faults that must occur in a default run.
const FAULTS: [&str; 41] = [
    "refused",
    "request lost",
    "reply lost",
    "late",
    "twice",
    "false exists",
    "truncated",
    "crash",
    "stall",
    "clock jump",
    "keyed repeat",
    "write of unknown outcome",
    "flush",
    "past read",
    "past not retained",
    "slot deleted at once",
    "slot deleted after a grace",
    "void slot",
    "anchor failure",
    "block filled",
    "object checked",
    "hint put",
    "found flush",
    "namespace closed",
    "ledger write",
    "ledger write of unknown outcome",
    "partial write",
    "refused as too much",
    "refused as read-only",
    "increment",
    "replayed without knowing",
    "filters changed",
    "index built later",
    "garbage deleted",
    "garbage at the end",
    "parts read from the cache disk",
    "cache disk hung",
    "cache disk mistook a part",
    "cache disk damaged a part",
    "cache disk was full",
    "namespace reaped",
];

/// Name events that must occur in a default run.
const NAME_FAULTS: [&str; 12] = [
    "standstill",
    "crash",
    "name: unknown outcome",
    "name: exists",
    "name: gone",
    "name: not found",
    "name: written",
    "name: read",
    "name: purged",
    "name: deleted",
    "name: undeleted",
    "name: namespaces",
];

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

fn report(test: &str, seed: u64, violations: &[String]) -> String {
    format!(
        "seed {seed}: {} violations\n  {}\nreplay: ELACSYM_TEST_SEED={seed} cargo test --test sim {test} -- --nocapture",
        violations.len(),
        violations.join("\n  ")
    )
}

/// Runs a test's seeds, or only `ELACSYM_TEST_SEED` with its trace. All `faults` must occur in a default run.
///
/// Returns the counts of all events.
fn run_seeds(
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
            report(test, seed, &outcome.violations)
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
                            .push(report(test, seed, &["a panic".to_owned()]));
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
                            .push(report(test, seed, &outcome.violations));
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

#[test]
fn seeds_keep_every_invariant() {
    run_seeds("seeds_keep", SEEDS, &FAULTS, |seed, trace| {
        simulate(seed, StoreDefect::None, trace)
    });
}

#[test]
fn names_keep_their_invariants_under_delete_and_undelete() {
    run_seeds("names_keep", NAME_SEEDS, &NAME_FAULTS, names::simulate);
}

#[test]
fn branches_snapshots_and_backups_survive_a_kill_at_every_step() {
    let steps = branches::STEPS.map(|step| step.name);
    run_seeds(
        "branches_snapshots",
        BRANCH_SEEDS,
        &steps,
        branches::simulate,
    );
}

#[test]
fn mixed_features_match_the_model() {
    let counts = run_seeds(
        "mixed_features",
        MIXED_SEEDS,
        &mixed::EVENTS,
        mixed::simulate,
    );
    let n_abandoned = counts.get(mixed::ABANDONED).copied().unwrap_or_default();
    assert!(
        n_abandoned <= counts["run"].div_ceil(50),
        "the model leaves too much open: {n_abandoned} runs were abandoned"
    );
}

#[test]
fn mixed_seed_replays_the_same_trace() {
    for seed in 0..4 {
        let [first, second] = [(); 2].map(|()| mixed::simulate(seed, false).trace_hash);
        assert_eq!(first, second, "seed {seed}");
    }
}

#[test]
fn same_seed_gives_the_same_trace_and_different_seeds_differ() {
    let hashes = |seed| {
        let outcome = simulate(seed, StoreDefect::None, false);
        (outcome.trace_hash, outcome.counts)
    };
    for seed in 0..8 {
        assert_eq!(hashes(seed), hashes(seed), "seed {seed}");
        assert_ne!(hashes(seed).0, hashes(seed + 1).0, "seed {seed}");
    }
}

/// Negative control for the invariants: the checker must detect a store that breaks its contract.
fn is_found_out(broken: impl Fn(u64) -> StoreDefect) {
    let found =
        (0..SEEDS_OF_CONTROL).find_map(|seed| simulate(seed, broken(seed), false).violations.pop());
    let violation = found.unwrap_or_else(|| panic!("no seed of {SEEDS_OF_CONTROL} found it"));
    eprintln!("{}", violation.lines().next().unwrap_or_default());
}

#[test]
fn store_that_loses_an_acknowledged_create_is_detected() {
    is_found_out(|seed| StoreDefect::Forgets { nth: 5 + seed });
}

#[test]
fn store_with_non_atomic_conditional_create_is_detected() {
    is_found_out(|_| StoreDefect::LooksThenWrites);
}

#[test]
fn store_that_lets_every_conditional_create_succeed_is_detected() {
    is_found_out(|_| StoreDefect::EveryCreatorWins);
}

#[test]
fn store_with_stale_reads_is_detected() {
    is_found_out(|_| StoreDefect::StaleReads);
}

#[test]
fn store_with_stale_anchor_reads_is_detected() {
    is_found_out(|_| StoreDefect::StaleAnchors);
}

#[test]
fn store_that_deletes_unflushed_log_blocks_is_detected() {
    is_found_out(|seed| StoreDefect::DeletesUnflushed { nth: 10 + seed });
}

#[test]
fn store_that_hides_the_tail_from_an_opening_node_is_detected() {
    is_found_out(|_| StoreDefect::HidesTail);
}
