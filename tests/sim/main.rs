//! Deterministic simulation of the real engine: several nodes in one process, one seed, virtual time, every permitted store
//! fault, node stalls and crashes, and a checker of client histories.
//!
//! The same seed gives the same trace. `ELACSYM_TEST_SEEDS=5000` runs more seeds, `ELACSYM_TEST_SEEDS=5000..10000` a slice,
//! `ELACSYM_TEST_SEED=123` one, with its trace. Read `run.rs` first; `client/` has the workload, `laws.rs` and `linear.rs`
//! the invariants, and `tests/harness` the nodes and faults. `names/`, `branches/`, `vectors.rs`, `loads.rs`,
//! `positions.rs` and `tests/mixed` are separate simulations.

#![allow(missing_docs, unreachable_pub)]

mod branches;
mod client;
mod disk;
mod erasure;
mod filters;
mod fleet;
mod history;
mod laws;
mod ledger;
mod linear;
mod loads;
mod names;
mod objects;
mod past;
mod positions;
mod register;
mod run;
mod servers;
mod shape;
mod vectors;

use harness::seeds::{SeedCounts, run_seeds};
use harness::store::StoreDefect;
use run::simulate;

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
const ERASURE_SEEDS: SeedCounts = SeedCounts {
    default: 60,
    full: 2_000,
};
const VECTOR_SEEDS: SeedCounts = SeedCounts {
    default: 16,
    full: 100,
};
const LOAD_SEEDS: SeedCounts = SeedCounts {
    default: 30,
    full: 100,
};
/// Seeds within which a broken store must be detected.
const SEEDS_OF_CONTROL: u64 = 40;
/// Faults that must occur in a default run.
const FAULTS: [&str; 50] = [
    "write forwarded",
    "approval refused",
    "job delegated",
    "turn awaited",
    "call late",
    "call twice",
    "answer lost",
    "connection reset",
    "link cut",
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

#[test]
fn simulated_seeds_keep_every_invariant_under_faults() {
    run_seeds("sim", "seeds_keep", SEEDS, &FAULTS, |seed, trace| {
        simulate(seed, StoreDefect::None, trace)
    });
}

#[test]
fn namespace_names_keep_their_invariants_under_delete_and_undelete() {
    run_seeds(
        "sim",
        "names_keep",
        NAME_SEEDS,
        &NAME_FAULTS,
        names::simulate,
    );
}

#[test]
fn branches_snapshots_and_backups_survive_a_kill_at_every_step() {
    let steps = branches::STEPS.map(|step| step.name);
    run_seeds(
        "sim",
        "branches_snapshots",
        BRANCH_SEEDS,
        &steps,
        branches::simulate,
    );
}

#[test]
fn vector_searches_match_the_model_beside_index_builds_and_kills() {
    let counts = run_seeds(
        "sim",
        "vector_searches",
        VECTOR_SEEDS,
        &vectors::EVENTS,
        vectors::simulate,
    );
    let (n_rows, n_nearest) = (counts[vectors::ROW], counts[vectors::NEAREST_ROW]);
    assert!(
        n_nearest * 10 >= n_rows * 9,
        "only {n_nearest} of {n_rows} rows are among the nearest"
    );
}

#[test]
fn distributed_loads_are_upserts_at_their_commit_and_leave_no_garbage() {
    run_seeds(
        "sim",
        "distributed_loads",
        LOAD_SEEDS,
        &loads::EVENTS,
        loads::simulate,
    );
}

#[test]
fn position_always_tells_the_documents_and_fences_a_second_consumer() {
    run_seeds(
        "sim",
        "positions",
        BRANCH_SEEDS,
        &positions::EVENTS,
        positions::simulate,
    );
}

#[test]
fn erased_values_leave_every_object_that_the_receipt_does_not_name() {
    let events = &erasure::REQUEST_EVENTS;
    run_seeds(
        "sim",
        "erased_values",
        ERASURE_SEEDS,
        events,
        erasure::simulate_requests,
    );
}

#[test]
fn deleted_and_replaced_values_leave_every_object_by_the_deadline() {
    let events = &erasure::DEADLINE_EVENTS;
    run_seeds(
        "sim",
        "by_the_deadline",
        BRANCH_SEEDS,
        events,
        erasure::simulate_deadline,
    );
}

#[test]
fn same_seed_gives_the_same_trace_and_different_seeds_differ() {
    let hashes = |seed| {
        let outcome = simulate(seed, StoreDefect::None, false);
        (outcome.trace_hash, outcome.counts)
    };
    let mut seen = std::collections::BTreeSet::new();
    for seed in 0..8 {
        let first_run = hashes(seed);
        assert_eq!(first_run, hashes(seed), "seed {seed}");
        assert!(seen.insert(first_run.0), "seed {seed}");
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
