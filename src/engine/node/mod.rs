//! The assembly of an engine from its settings, shared by embedders, the server and the command line.
//!
//! Owns: the layers of the store, its checks, start and shutdown. Must not know: HTTP, the command line, the builders of `db`.
//! Read [`Node`] first, then `parts.rs` and `preflight.rs`.

#[cfg(feature = "disk-cache")]
mod disk_cache;
#[cfg(not(feature = "disk-cache"))]
mod no_disk_cache;
mod options;
mod parts;
pub mod preflight;

use std::sync::Arc;

#[cfg(not(feature = "disk-cache"))]
use self::no_disk_cache as disk_cache;
use self::options::remote_options;
use crate::background::{Background, BackgroundOptions};
use crate::boxed;
use crate::config::Settings;
use crate::engine::{Engine, EngineOptions, ModelLoading, World};
use crate::error::Result;
use crate::runtime::clock::sleep_ms;
use crate::runtime::compute::n_cores;
use crate::runtime::tasks::Tasks;
use crate::runtime::{ComputePool, memory, memory_limit};
use crate::store;
use crate::store::cache::Disk;

pub use self::parts::Parts;

/// The time between attempts to record the retention periods, milliseconds.
const PROMISE_RETRY_MS: u64 = 10_000;

/// An engine with its dependencies and background work. Dropping it stops that work without waiting.
///
/// `Elacsym::open` starts one in a single call; a server has steps of its own in between.
#[derive(Debug)]
pub struct Node {
    engine: Engine,
    world: World,
    background: Option<Background>,
    sweeper: Tasks,
}

impl Node {
    /// Builds a long-lived node, with the disk cache if one is configured.
    #[boxed]
    pub async fn open(settings: &Settings, node_parts: &Parts) -> Result<Self> {
        Self::new(
            settings,
            node_parts,
            disk_cache::configured(settings).await?,
        )
    }

    /// Like [`Self::open`], and on a remote store with a disk cache in the default place. Only a server follows the erasures of other
    /// nodes, which that cache must not outlast.
    #[boxed]
    pub async fn open_server(settings: &Settings, node_parts: &Parts) -> Result<Self> {
        let disk = match settings.cache.disk_path {
            Some(_) => disk_cache::configured(settings).await?,
            None => disk_cache::by_default(settings, node_parts).await,
        };
        Self::new(settings, node_parts, disk)
    }

    /// Builds a node for a short command, which leaves the disk cache to the server.
    pub fn without_disk_cache(settings: &Settings, node_parts: &Parts) -> Result<Self> {
        Self::new(settings, node_parts, None)
    }

    fn new(settings: &Settings, node_parts: &Parts, disk: Option<Arc<dyn Disk>>) -> Result<Self> {
        let n_threads = settings.compute.threads.unwrap_or_else(n_cores);
        let n_background_threads = settings
            .compute
            .background_threads
            .unwrap_or_else(|| (n_cores() / 2).max(1));
        let compute = ComputePool::new(n_threads)?
            .with_background(n_background_threads)?
            .with_spares()?;
        let compute = if settings.compute.fairness {
            compute.with_fairness()?
        } else {
            compute
        };
        let world = World {
            bucket: Arc::clone(&node_parts.bucket),
            disk,
            clock: Arc::clone(&node_parts.clock),
            entropy: Arc::clone(&node_parts.entropy),
            compute: Arc::new(compute),
            metrics: Arc::clone(&node_parts.metrics),
        };
        let options = EngineOptions::new(
            settings,
            memory::budgets(settings),
            remote_options(settings),
        );
        Ok(Self {
            engine: Engine::new(world.clone(), options),
            world,
            background: None,
            sweeper: Tasks::default(),
        })
    }

    /// Records in the bucket how long this node keeps history and deleted namespaces, unless it records more. A short command promises
    /// nothing, and only obeys the record. A failure is retried in the background, since a store that takes no writes still serves queries.
    #[boxed]
    pub async fn promise_retention(&self) {
        let shared = Arc::clone(&self.engine.shared);
        let Err(error) = shared.promise_retention().await else {
            return;
        };
        tracing::warn!(
            error = error.chain(),
            "retention periods are not yet recorded in the bucket"
        );
        let shared = Arc::downgrade(&shared);
        self.sweeper.spawn(async move {
            loop {
                sleep_ms(PROMISE_RETRY_MS).await;
                let Some(shared) = shared.upgrade() else {
                    return;
                };
                if shared.promise_retention().await.is_ok() {
                    return;
                }
            }
        });
    }

    /// Holds the whole process under `memory.limit`, which only a server may do, and only once. Errors: `Internal`.
    pub fn enforce_memory_limit(&self, settings: &Settings) -> Result<()> {
        let cache = Arc::downgrade(&self.engine.shared.cache);
        let clock = Arc::clone(&self.world.clock);
        memory_limit::enforce(
            &memory::budgets(settings),
            cache,
            clock,
            self.world.metrics.memory.clone(),
        )
    }

    /// Starts the background loop, the watch for another store and the removal of files left by crashes, unless the process scales to zero.
    pub fn start_background(&mut self, settings: &Settings) {
        self.start_background_with(settings, ModelLoading::AtStart);
    }

    /// Like [`start_background`](Self::start_background), with a choice of when local models are loaded.
    pub fn start_background_with(&mut self, settings: &Settings, loading: ModelLoading) {
        if settings.server.scale_to_zero {
            return;
        }
        let options = BackgroundOptions::from(settings);
        self.background = Some(
            self.engine
                .jobs()
                .start(self.world.clone(), options, loading),
        );
        self.sweeper.spawn(sweep(settings.storage.url.clone()));
        // Raising either setting asks for less polling.
        let interval_ms = options.interval_ms.max(settings.auth.refresh_ms);
        let jobs = self.engine.jobs().clone();
        self.sweeper
            .spawn(async move { jobs.watch_store(interval_ms).await });
    }

    /// The engine.
    pub fn engine(&self) -> &Engine {
        &self.engine
    }

    /// The engine's dependencies.
    pub fn world(&self) -> &World {
        &self.world
    }

    /// Waits for the engine's work and flushes large tails, then waits for the last dirty hint and the writes to the disk cache.
    #[boxed]
    pub async fn finish(&self) {
        self.engine.finish().await;
        self.engine.flush_large_tails().await;
        if let Some(background) = &self.background {
            background.finish().await;
        }
        if let Some(disk) = &self.world.disk {
            disk.written().await;
        }
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        // The engine's tasks keep it alive until they are told to stop.
        self.engine.drain();
    }
}

/// Removes files that crashed writers left in a local directory. Runs in the background.
async fn sweep(url: String) {
    match store::open::sweep(&url).await {
        Ok(Some(report)) if report.removed > 0 || report.failed > 0 => {
            let (removed, bytes, failed) = (report.removed, report.bytes, report.failed);
            tracing::info!(
                removed,
                bytes,
                failed,
                "unfinished files of crashed writers were removed"
            );
        }
        Ok(_) => {}
        Err(error) => tracing::warn!(error = error.chain(), "cannot scan for unfinished files"),
    }
}
