//! Branches, copies, snapshots, backups and merges, by a node that is killed at one write of each, while another merges segments,
//! collects garbage and reaps.
//!
//! The documents change only one operation at a time, so the expected contents are exact. `steps.rs` lists the crash points,
//! `round.rs` has the workload, `audit.rs` the checks.

mod audit;
mod round;
mod steps;

use std::collections::BTreeMap;
use std::sync::Arc;

use elacsym_engine::background::BackgroundOptions;
use elacsym_engine::config::GcSettings;
use elacsym_engine::engine::Compaction;
use elacsym_engine::store::StoreKind;
use elacsym_engine::types::NamespaceName;
use harness::link::Faults;
use harness::node::{FlushOptions, Node, NodeOptions};
use harness::seeds::{Outcome, in_virtual_time};
use harness::store::{Store, StoreDefect};
use harness::world::World;

pub(crate) use self::steps::STEPS;

const HOUR_MS: u64 = 3_600_000;
/// Time for all delayed requests to arrive, milliseconds.
const SETTLE_MS: u64 = 120_000;
/// Operations per seed.
const ROUNDS: u64 = 11;

/// Values by id.
type Documents = BTreeMap<u64, i64>;

/// The expected contents of the store.
#[derive(Debug, Clone, Default, PartialEq)]
struct Contents {
    namespaces: BTreeMap<NamespaceName, Documents>,
    snapshots: BTreeMap<(NamespaceName, String), Documents>,
    backups: BTreeMap<(NamespaceName, String), Documents>,
}

struct Simulation {
    world: Arc<World>,
    store: Arc<Store>,
    options: NodeOptions,
    /// The node that is never killed.
    keeper: Arc<Node>,
    expected: Contents,
    /// The source of fresh names and values.
    counter: i64,
}

pub(crate) fn options(world: &World) -> NodeOptions {
    world.choose(|random| {
        // A short grace lets the reaper and the collector attack work in progress.
        let grace_ms = [100, HOUR_MS][random.below(2) as usize];
        NodeOptions {
            faults: Faults {
                per_thousand: [0, 0, 20][random.below(3) as usize],
                truncate: 0,
                standstills: [0, 60][random.below(2) as usize],
            },
            retries: random.below(3) > 0,
            always_check_anchor: random.below(4) == 0,
            flush: FlushOptions {
                bytes: u64::MAX,
                slots: u64::MAX,
                age_ms: 1_000 * HOUR_MS,
                keep_blocks: 0,
                history_ms: 0,
                max_log_bytes: 0,
                block_slots: random.between(2, 16) as u32,
            },
            compaction: Compaction {
                enabled: false,
                ..Compaction::default()
            },
            gc: GcSettings {
                enabled: false,
                claim_grace_ms: grace_ms,
                undelete_grace_ms: grace_ms,
                ..GcSettings::default()
            },
            background: BackgroundOptions {
                find: false,
                interval_ms: HOUR_MS,
                sweep_ms: 0,
                reap_ms: HOUR_MS,
                idle_ms: 0,
                flush_age_ms: 1_000 * HOUR_MS,
            },
        }
    })
}

/// Runs one seed in virtual time.
pub(crate) fn simulate(seed: u64, keep_trace: bool) -> Outcome {
    in_virtual_time(async move {
        let world = Arc::new(World::new(seed, keep_trace));
        let kind =
            world.choose(|random| [StoreKind::Http, StoreKind::Local][random.below(2) as usize]);
        let (store, options) = (
            Arc::new(Store::new(kind, StoreDefect::None)),
            options(&world),
        );
        let keeper = Node::start(&world, &store, options, None, "keeper".to_owned());
        let mut simulation = Simulation {
            world: Arc::clone(&world),
            store,
            options,
            keeper,
            expected: Contents::default(),
            counter: 0,
        };
        if let Err(violation) = Box::pin(simulation.run(seed)).await {
            world.alarm(violation);
        }
        Outcome {
            violations: world.alarms(),
            trace_hash: world.trace_hash(),
            trace: world.take_lines(),
            counts: world.counts(),
            virtual_ms: world.now_ms(),
        }
    })
}

/// A violation, or the failure of a request on a calm network.
pub(crate) type Verdict<T = ()> = Result<T, String>;

pub(crate) fn must<T>(what: &str, result: elacsym_engine::error::Result<T>) -> Verdict<T> {
    result.map_err(|error| format!("{what}: {}", error.chain()))
}

impl Simulation {
    async fn run(&mut self, seed: u64) -> Verdict {
        for round in 0..ROUNDS {
            // The stride mixes operations within a seed, and all steps get the same share.
            let step = STEPS[((seed * ROUNDS + round) * 7 % STEPS.len() as u64) as usize];
            self.round(step)
                .await
                .map_err(|violation| format!("{}: {violation}", step.name))?;
        }
        self.audit().await
    }

    fn start(&mut self, role: &str) -> Arc<Node> {
        let label = format!("{role}{}", self.next());
        Node::start(&self.world, &self.store, self.options, None, label)
    }

    fn next(&mut self) -> i64 {
        self.counter += 1;
        self.counter
    }

    fn below(&self, bound: usize) -> usize {
        self.world.choose(|random| random.below(bound as u64)) as usize
    }
}
