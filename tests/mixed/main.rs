//! All features at once: writes, batches, expiry, soft deletes, purges, schema changes, bulk and distributed loads, branches, merges,
//! snapshots, backups, undo, erasure, feeds, keys, backfills and changes of model, drawn at random and sent through the HTTP router of two
//! servers, beside compaction, a limit on the log's size, store faults, stalls and kills.
//!
//! A run is a series of rounds. In each, a few clients call at once. Some order of their calls must explain every response and
//! the state afterwards, by a reference model that shares no code with the engine.
//!
//! Read `round.rs` first. `draw/` has the workload, `model/` the expected results, `judge.rs` the search for an order,
//! `feeds.rs` the consumers of change feeds, `vectors.rs` and `ranking.rs` the searches, `embeddings.rs` the models and their vectors,
//! `loads.rs` the steps of distributed loads, and `audit.rs` the restores of every snapshot and backup.
//!
//! `lineage/` is a second kind of run on the same servers, with one call at a time: erasure among reused names, aliases and backups.
//!
//! `ELACSYM_TEST_SEEDS`, `ELACSYM_TEST_SEED` and `ELACSYM_TEST_SIM` select seeds as in `tests/sim`.

mod audit;
mod call;
mod draw;
mod embeddings;
mod feeds;
mod judge;
mod lineage;
mod loads;
mod model;
mod objects;
mod observe;
mod ranking;
mod round;
mod server;
mod vectors;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use elacsym_engine::background::BackgroundOptions;
use elacsym_engine::config::GcSettings;
use elacsym_engine::engine::Compaction;
use elacsym_engine::runtime::clock::within_ms;
use elacsym_engine::store::StoreKind;
use harness::link::Faults;
use harness::network::Network;
use harness::node::{FlushOptions, NodeOptions};
use harness::seeds::{Outcome, SeedCounts, in_virtual_time, run_seeds};
use harness::store::{Store, StoreDefect};
use harness::world::World;
use parking_lot::Mutex;

use self::call::{Key, Mark};
use self::draw::Workload;
use self::embeddings::Provider;
use self::feeds::Consumer;
use self::loads::Upload;
use self::model::{Documents, Model};
use self::server::{Features, Server};

const SEEDS: SeedCounts = SeedCounts {
    default: 200,
    full: 5_000,
};
const HOUR_MS: u64 = 3_600_000;
const DAY_MS: u64 = 24 * HOUR_MS;
/// Rounds per seed.
const ROUNDS: u64 = 20;
/// Possible states above which a run goes to its final checks: each call with an open outcome multiplies them.
const STATES_MAX: usize = 24;
/// Time from the start of a round to the next, milliseconds. Documents expire only between rounds.
const ROUND_MS: u64 = 1_200_000;

/// The event of a run that ends without its final checks, because a round has too many explanations.
const ABANDONED: &str = "run abandoned";

/// Events that must occur in a default run.
const EVENTS: [&str; 58] = [
    "namespace reopened",
    "erasure",
    "erased documents refused",
    "JSON filtered",
    "sparse vectors searched",
    "embedding added",
    "embedding ended",
    "backfill paused or resumed",
    "model switched",
    "model failed",
    "vector of a text checked",
    "text awaits its vector",
    "merge of embedded texts",
    "undo of embedded texts",
    "bulk load of a large segment",
    "history ended by the log's size",
    "write forwarded",
    "shard scanned",
    "mask sent",
    "write",
    "batch",
    "bulk load",
    "bulk load of a segment",
    "load committed",
    "load with rows in its entry",
    "load ended",
    "file of a load collected",
    "attribute dropped",
    "attribute option changed",
    "attribute widened",
    "flush",
    "compaction",
    "expiry",
    "collection",
    "branch",
    "copy",
    "merge",
    "undo",
    "snapshot",
    "snapshot restored",
    "backup",
    "backup restored",
    "delete",
    "undelete",
    "key changed",
    "status changed",
    "documents purged",
    "merge conflict",
    "merge in doubt",
    "feed change",
    "backup restored after its namespace",
    "snapshot read after its namespace",
    "kill",
    "stall",
    "slow writes",
    "feed filtered by its consumer",
    "vector index searched",
    "namespaces ranked together",
];

/// A violation, or the failure of a request on a calm network.
type Verdict<T = ()> = Result<T, String>;

struct Simulation {
    world: Arc<World>,
    store: Arc<Store>,
    provider: Arc<Provider>,
    options: NodeOptions,
    features: Features,
    /// The first may be killed, and is then replaced.
    servers: [Server; 2],
    /// The network, if the servers forward writes and share searches.
    network: Option<Arc<Network>>,
    workload: Workload,
    round: u64,
    /// The states that explain everything seen so far. They differ only in what no read has shown yet.
    possible: Vec<Model>,
    secrets: Mutex<BTreeMap<Key, String>>,
    /// The distributed loads whose segments are uploaded, by number.
    uploads: Mutex<BTreeMap<u64, Upload>>,
    /// The log positions of each name, at the ends of rounds.
    marks: BTreeMap<String, Vec<Mark>>,
    consumers: Vec<Consumer>,
    /// The secret of the key with a row filter.
    viewer: String,
    /// The namespaces that snapshots were restored to, with their documents.
    witnesses: Vec<(String, Documents)>,
}

fn options(world: &World) -> NodeOptions {
    world.choose(|random| {
        let mut compaction = Compaction {
            enabled: random.below(2) == 0,
            ..Compaction::default()
        };
        compaction.policy.fan_in = 2;
        // Without an age, a namespace with a small tail may be closed.
        let flush_age_ms = random.pick(&[0, 1_000 * HOUR_MS]);
        NodeOptions {
            faults: Faults {
                per_thousand: random.pick(&[0, 0, 20]),
                truncate: 0,
                standstills: random.pick(&[0, 60]),
            },
            retries: random.below(3) > 0,
            always_check_anchor: random.below(4) == 0,
            flush: FlushOptions {
                bytes: u64::MAX,
                slots: random.pick(&[2, 8, u64::MAX]),
                age_ms: flush_age_ms,
                keep_blocks: 0,
                history_ms: random.pick(&[0, DAY_MS, DAY_MS, DAY_MS, DAY_MS]),
                max_log_bytes: random.pick(&[0, 0, 0, 0, 0, 4_000]),
                block_slots: random.between(4, 32) as u32,
            },
            compaction,
            gc: GcSettings {
                enabled: false,
                claim_grace_ms: random.pick(&[100, HOUR_MS]),
                undelete_grace_ms: DAY_MS,
                ..GcSettings::default()
            },
            background: BackgroundOptions {
                find: false,
                interval_ms: DAY_MS,
                sweep_ms: 0,
                reap_ms: DAY_MS,
                idle_ms: random.pick(&[0, DAY_MS]),
                flush_age_ms: flush_age_ms.max(HOUR_MS),
            },
        }
    })
}

/// Runs one seed in virtual time.
fn simulate(seed: u64, keep_trace: bool) -> Outcome {
    in_virtual_time(async move {
        let world = Arc::new(World::new(seed, keep_trace));
        let kind = world.choose(|random| random.pick(&[StoreKind::Http, StoreKind::Local]));
        let store = Arc::new(Store::new(kind, StoreDefect::None));
        let options = options(&world);
        let features = Features {
            has_vectors: seed % 4 == 3,
            has_texts: matches!(seed % 8, 0 | 1 | 7),
            has_large_runs: seed % 5 == 2,
            has_objects: seed % 7 < 3,
        };
        world.note(format_args!("{options:?} {features:?}"));
        let provider = Arc::new(Provider {
            world: Arc::clone(&world),
            is_down: AtomicBool::new(false),
        });
        let mut simulation = Simulation {
            servers: ["first", "second"]
                .map(|label| Server::start(&provider, &store, options, features, label.to_owned())),
            workload: world.choose(|random| Workload::new(random, features)),
            world: Arc::clone(&world),
            store,
            provider,
            options,
            features,
            network: seed.is_multiple_of(3).then(|| Network::new(&world, 100)),
            round: 0,
            possible: vec![Model::default()],
            secrets: Mutex::default(),
            uploads: Mutex::default(),
            marks: BTreeMap::new(),
            consumers: Vec::new(),
            viewer: String::new(),
            witnesses: Vec::new(),
        };
        if let Err(violation) = Box::pin(simulation.run()).await {
            world.alarm(format!("round {}: {violation}", simulation.round));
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

impl Simulation {
    async fn run(&mut self) -> Verdict {
        self.world.count("run");
        self.create_viewer().await?;
        while self.round < ROUNDS {
            if self.possible.len() > STATES_MAX {
                self.world.count("run cut short");
                break;
            }
            self.begin_round().await?;
            self.workload.learn(self.secrets.lock().keys().copied());
            let (model, marks, moment) = (&self.possible[0], &self.marks, self.moment());
            let plan = self
                .world
                .choose(|random| self.workload.draw(random, model, marks, moment));
            self.restore_snapshots_before(&plan).await?;
            let round = within_ms(ROUND_MS, Box::pin(self.play(&plan))).await;
            round.ok_or("a call never ends")??;
            if self.possible.is_empty() {
                self.world.count(ABANDONED);
                return Ok(());
            }
            self.forget_loads();
            self.poll_feeds(false).await?;
        }
        self.provider.is_down.store(false, Ordering::Relaxed);
        self.poll_feeds(true).await?;
        self.audit().await
    }

    fn any_server(&self) -> &Server {
        &self.servers[self.world.choose(|random| random.below(2)) as usize]
    }

    fn start_server(&self, role: &str) -> Server {
        let label = format!("{role}{}", self.round);
        Server::start(
            &self.provider,
            &self.store,
            self.options,
            self.features,
            label,
        )
    }

    fn keeps_history(&self) -> bool {
        self.options.flush.history_ms > 0 && self.options.flush.max_log_bytes == 0
    }
}

#[test]
fn simulation_of_mixed_features_matches_the_reference_model() {
    let counts = run_seeds("mixed", "mixed_features", SEEDS, &EVENTS, simulate);
    let n_abandoned = counts.get(ABANDONED).copied().unwrap_or_default();
    assert!(
        n_abandoned <= counts["run"].div_ceil(50),
        "the model leaves too much open: {n_abandoned} runs were abandoned"
    );
}

#[test]
fn mixed_simulation_gives_the_same_trace_for_the_same_seed() {
    for seed in 0..4 {
        let [first, second] = [(); 2].map(|()| simulate(seed, false).trace_hash);
        assert_eq!(first, second, "seed {seed}");
    }
}
