//! A node: an engine of its own, a clock that may be wrong, and a gate that stalls or kills it.

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};

use elacsym_engine::background::{Background, BackgroundOptions};
use elacsym_engine::config::GcSettings;
use elacsym_engine::engine::ModelLoading;
use elacsym_engine::engine::{
    Compaction, Engine, EngineOptions, World as EngineWorld, WriteLimits,
};
use elacsym_engine::lsm::Rotation;
use elacsym_engine::runtime::clock::sleep_ms;
use elacsym_engine::runtime::{ComputePool, SeededEntropy};
use elacsym_engine::store::Bucket;
use elacsym_engine::store::cache::Disk;
use elacsym_engine::store::deadline::DeadlineLayer;
use elacsym_engine::store::retry::{RetryLayer, RetryPolicy};
use elacsym_engine::telemetry::Metrics;
use elacsym_engine::types::{Clock, Timestamp};
use parking_lot::Mutex;
use tokio::sync::Notify;

use crate::link::{Faults, Link};
use crate::store::Store;
use crate::world::World;

/// The node that opens everything cold at the end of a run.
pub const LAST_TO_OPEN: &str = "fresh";
/// Maximum rows of a delete by filter, which a few documents reach.
pub const DELETED_MAX: usize = 3;
/// Maximum rows of a patch by filter.
pub const PATCHED_MAX: usize = 2;

/// The run state of a node's process.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum RunState {
    Runs,
    Stalls,
    Dead,
}

/// A gate on all of a node's traffic. Waiters resume in FIFO order.
#[derive(Debug)]
pub struct Gate {
    pulse: Mutex<RunState>,
    changed: Notify,
}

impl Gate {
    fn new() -> Self {
        Self {
            pulse: Mutex::new(RunState::Runs),
            changed: Notify::new(),
        }
    }

    /// Waits until the node runs; for ever if it is dead: a dead process takes no further step.
    pub async fn pass(&self) {
        if !self.pass_or_dead().await {
            std::future::pending::<()>().await;
        }
    }

    /// Waits until the node runs: `true`, or has died: `false`.
    pub async fn pass_or_dead(&self) -> bool {
        self.wait_for(|pulse| pulse != RunState::Stalls).await == RunState::Runs
    }

    /// Waits until the node is dead.
    pub async fn dead(&self) {
        self.wait_for(|pulse| pulse == RunState::Dead).await;
    }

    async fn wait_for(&self, wanted: impl Fn(RunState) -> bool + Send) -> RunState {
        loop {
            let changed = self.changed.notified();
            let pulse = *self.pulse.lock();
            if wanted(pulse) {
                return pulse;
            }
            changed.await;
        }
    }

    /// Stalls the node for `ms`.
    pub fn stall_for(self: &Arc<Self>, world: &Arc<World>, label: &str, ms: u64) {
        world.note(format_args!("{label} stalls for {ms} ms"));
        self.change(RunState::Runs, RunState::Stalls);
        let (gate, its_world, label) = (Arc::clone(self), Arc::clone(world), label.to_owned());
        world.network.spawn(async move {
            sleep_ms(ms).await;
            gate.change(RunState::Stalls, RunState::Runs);
            its_world.note(format_args!("{label} goes on"));
        });
    }

    pub fn kill(&self) {
        self.change(RunState::Stalls, RunState::Dead);
        self.change(RunState::Runs, RunState::Dead);
    }

    fn change(&self, from: RunState, to: RunState) {
        {
            let mut pulse = self.pulse.lock();
            if *pulse != from {
                return;
            }
            *pulse = to;
        }
        self.changed.notify_waiters();
    }
}

/// A node's clocks: wall time with an offset that jumps, monotonic time since its start.
#[derive(Debug)]
pub struct NodeClock {
    world: Arc<World>,
    started_ms: u64,
    skew_ms: AtomicI64,
}

impl NodeClock {
    pub fn jump_to(&self, skew_ms: i64) {
        self.skew_ms.store(skew_ms, Ordering::SeqCst);
    }
}

impl Clock for NodeClock {
    fn now(&self) -> Timestamp {
        self.world.wall(self.skew_ms.load(Ordering::SeqCst))
    }

    fn monotonic_ms(&self) -> u64 {
        self.world.now_ms() - self.started_ms
    }
}

/// Configuration of the simulated nodes.
#[derive(Debug, Clone, Copy)]
pub struct NodeOptions {
    pub faults: Faults,
    /// Whether layers give requests short deadlines and retry idempotent ones, as in the server.
    pub retries: bool,
    pub always_check_anchor: bool,
    pub flush: FlushOptions,
    pub compaction: Compaction,
    pub gc: GcSettings,
    pub background: BackgroundOptions,
}

/// Flush triggers and log retention.
#[derive(Debug, Clone, Copy)]
pub struct FlushOptions {
    pub bytes: u64,
    pub slots: u64,
    pub age_ms: u64,
    pub keep_blocks: u64,
    pub history_ms: u64,
    pub max_log_bytes: u64,
    /// Slots per block.
    pub block_slots: u32,
}

/// An incarnation of a node.
#[derive(Debug)]
pub struct Node {
    pub label: String,
    pub gate: Arc<Gate>,
    pub clock: Arc<NodeClock>,
    pub engine: Engine,
    /// Ends with the node. A node that scales to zero has none.
    _background: Option<Background>,
    pub metrics: Arc<Metrics>,
    pub bucket: Arc<dyn Bucket>,
    pub entropy: Arc<SeededEntropy>,
}

impl Node {
    pub fn start(
        world: &Arc<World>,
        store: &Arc<Store>,
        options: NodeOptions,
        disk: Option<Arc<dyn Disk>>,
        label: String,
    ) -> Arc<Self> {
        Self::start_with(world, store, options, disk, label, |_| {})
    }

    /// Starts a node whose engine options `adjust` has changed.
    pub fn start_with(
        world: &Arc<World>,
        store: &Arc<Store>,
        options: NodeOptions,
        disk: Option<Arc<dyn Disk>>,
        label: String,
        adjust: impl FnOnce(&mut EngineOptions),
    ) -> Arc<Self> {
        let gate = Arc::new(Gate::new());
        let clock = Arc::new(NodeClock {
            world: Arc::clone(world),
            started_ms: world.now_ms(),
            skew_ms: AtomicI64::new(0),
        });
        let entropy = Arc::new(SeededEntropy::new(world.choose(|random| random.next_u64())));
        let link: Arc<dyn Bucket> = Arc::new(Link {
            world: Arc::clone(world),
            store: Arc::clone(store),
            gate: Arc::clone(&gate),
            faults: options.faults,
            label: label.clone(),
        });
        let clock_of_layers: Arc<dyn Clock> = Arc::clone(&clock) as _;
        let bucket: Arc<dyn Bucket> = if options.retries {
            let policy = RetryPolicy::default();
            let entropy = Arc::clone(&entropy) as _;
            let link = Arc::new(DeadlineLayer::new(link, Arc::clone(&clock_of_layers)));
            Arc::new(RetryLayer::new(link, policy, clock_of_layers, entropy))
        } else {
            link
        };
        let metrics = Arc::new(Metrics::new().expect("metric names are unique"));
        let its_world = EngineWorld {
            bucket: Arc::clone(&bucket),
            disk,
            clock: Arc::clone(&clock) as _,
            entropy: Arc::clone(&entropy) as _,
            compute: Arc::new(ComputePool::inline()),
            metrics: Arc::clone(&metrics),
        };
        let mut engine_options = EngineOptions {
            always_check_anchor: options.always_check_anchor,
            flush_bytes: options.flush.bytes,
            flush_slots: Some(options.flush.slots),
            flush_age_ms: Some(options.flush.age_ms).filter(|age_ms| *age_ms > 0),
            keep_blocks: options.flush.keep_blocks,
            history_ms: options.flush.history_ms,
            max_log_bytes: options.flush.max_log_bytes,
            compaction: options.compaction,
            gc: options.gc,
            rotation: Rotation {
                slots_max: options.flush.block_slots,
                ..Rotation::default()
            },
            write_limits: WriteLimits {
                delete_by_filter_rows: DELETED_MAX,
                patch_by_filter_rows: PATCHED_MAX,
                ..WriteLimits::default()
            },
            result_cache_bytes: 1 << 20,
            ..EngineOptions::default()
        };
        adjust(&mut engine_options);
        let has_background = !engine_options.scales_to_zero;
        let engine = Engine::new(its_world.clone(), engine_options);
        let background = has_background.then(|| {
            engine
                .jobs()
                .start(its_world, options.background, ModelLoading::AtStart)
        });
        world.note(format_args!("{label} starts"));
        Arc::new(Self {
            label,
            gate,
            clock,
            engine,
            _background: background,
            metrics,
            bucket,
            entropy,
        })
    }

    /// Crashes the node: its tasks take no further observable step. In-flight requests still arrive.
    pub fn crash(&self, world: &World) {
        world.note(format_args!("{} dies", self.label));
        self.gate.kill();
    }
}
