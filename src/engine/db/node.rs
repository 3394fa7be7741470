//! The assembly of an engine from its settings, shared by embedders, the server and the command line.

use std::path::Path;
use std::sync::Arc;

use super::parts::{Parts, remote_options};
use crate::background::{Background, BackgroundOptions};
use crate::config::{CompactionSettings, Freshness, GcSettings, Settings};
use crate::engine::{
    BackupOptions, Compaction, Engine, EngineOptions, GarbageCollection, World, WriteLimits,
};
use crate::error::Result;
use crate::lsm::{Policy, Rotation};
use crate::runtime::ComputePool;
use crate::runtime::memory::memory_bytes;
use crate::runtime::tasks::Tasks;
use crate::store;
use crate::store::cache::Disk;

/// An engine with its dependencies and background work. Dropping it stops that work without waiting.
///
/// [`Elacsym::open`](super::Elacsym::open) starts one in a single call; a server has steps of its own in between.
#[derive(Debug)]
pub struct Node {
    engine: Engine,
    world: World,
    background: Option<Background>,
    sweeper: Tasks,
}

impl Node {
    /// Builds a long-lived node, with the disk cache if one is configured.
    pub async fn open(settings: &Settings, parts: &Parts) -> Result<Self> {
        let disk = match &settings.cache.disk_path {
            Some(path) => disk_cache(Path::new(path), settings.cache.disk_bytes).await?,
            None => None,
        };
        Self::new(settings, parts, disk)
    }

    /// Builds a node for a short command, which leaves the disk cache to the server.
    pub fn without_disk_cache(settings: &Settings, parts: &Parts) -> Result<Self> {
        Self::new(settings, parts, None)
    }

    fn new(settings: &Settings, parts: &Parts, disk: Option<Arc<dyn Disk>>) -> Result<Self> {
        let compute = ComputePool::new(settings.compute.threads)?;
        let compute = compute.with_background(settings.compute.background_threads)?;
        let compute = match settings.compute.fairness {
            true => compute.with_fairness()?,
            false => compute,
        };
        let world = World {
            bucket: Arc::clone(&parts.bucket),
            disk,
            clock: Arc::clone(&parts.clock),
            entropy: Arc::clone(&parts.entropy),
            compute: Arc::new(compute),
            metrics: Arc::clone(&parts.metrics),
        };
        Ok(Self {
            engine: Engine::new(world.clone(), engine_options(settings)),
            world,
            background: None,
            sweeper: Tasks::default(),
        })
    }

    /// Starts the background loop and the removal of files left by crashes.
    pub fn start_background(&mut self, settings: &Settings) {
        let (engine, world) = (self.engine.clone(), self.world.clone());
        self.background = Some(Background::start(
            engine,
            world,
            background_options(settings),
        ));
        self.sweeper.spawn(sweep(settings.storage.url.clone()));
    }

    /// The engine.
    pub fn engine(&self) -> &Engine {
        &self.engine
    }

    /// The engine's dependencies.
    pub fn world(&self) -> &World {
        &self.world
    }

    /// Waits for the engine's work, then for the last dirty hint, then for the writes to the disk cache.
    pub async fn finish(&self) {
        self.engine.finish().await;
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

/// Opens the disk cache. If its directory is unusable, the node runs without it.
#[cfg(feature = "disk-cache")]
async fn disk_cache(path: &Path, bytes: u64) -> Result<Option<Arc<dyn Disk>>> {
    match store::cache::CacheFolder::open(path, bytes).await {
        Ok(folder) => Ok(Some(Arc::new(folder))),
        Err(error) => {
            tracing::warn!(error = error.chain(), "serving without a cache on disk");
            Ok(None)
        }
    }
}

#[cfg(not(feature = "disk-cache"))]
async fn disk_cache(_: &Path, _: u64) -> Result<Option<Arc<dyn Disk>>> {
    use crate::error::{Code, Error, ErrorKind};

    let message = "`cache.disk_path` needs the `disk-cache` feature of elacsym-engine";
    Err(Error::new(
        ErrorKind::InvalidRequest,
        Code::InvalidConfig,
        message,
    ))
}

/// Removes files that crashed writers left in a local directory. Runs in the background.
async fn sweep(url: String) {
    match store::open::sweep(&url).await {
        Ok(Some(swept)) if swept.removed > 0 || swept.failed > 0 => {
            let (removed, bytes, failed) = (swept.removed, swept.bytes, swept.failed);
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

fn background_options(settings: &Settings) -> BackgroundOptions {
    let background = &settings.background;
    BackgroundOptions {
        find: background.find,
        interval_ms: background.interval_ms,
        sweep_ms: background.sweep_ms,
        reap_ms: settings.gc.interval_ms,
        idle_ms: background.idle_ms,
        flush_age_ms: settings.flush.age_ms,
    }
}

fn compaction(settings: &CompactionSettings) -> Compaction {
    Compaction {
        enabled: settings.enabled,
        policy: Policy {
            fan_in: settings.fan_in,
            max_segments: settings.max_segments,
            target_bytes: settings.target_bytes,
            target_rows: settings.target_rows,
            dead_percent: settings.dead_percent,
            dead_rows: settings.dead_rows,
        },
        bytes_per_second: settings.bytes_per_second,
    }
}

fn garbage_collection(settings: &GcSettings) -> GarbageCollection {
    GarbageCollection {
        enabled: settings.enabled,
        interval_ms: settings.interval_ms,
        claim_grace_ms: settings.claim_grace_ms,
        undelete_grace_ms: settings.undelete_grace_ms,
    }
}

fn engine_options(settings: &Settings) -> EngineOptions {
    EngineOptions {
        always_check_anchor: settings.wal.freshness == Freshness::AlwaysCheck,
        format_level: settings.wal.format_level,
        tail_slow_bytes: settings.tail.slow_bytes,
        tail_max_bytes: settings.tail.max_bytes,
        node_tail_bytes: settings.tail.node_bytes_of(memory_bytes()),
        flush_bytes: settings.flush.bytes,
        bulk_bytes: settings.bulk.memory_bytes,
        flush_slots: settings.flush.slots,
        flush_age_ms: settings.flush.age_ms,
        rotation: Rotation::default(),
        keep_blocks: settings.flush.keep_blocks,
        maintenance_ms: settings.maintenance.interval_secs.saturating_mul(1_000),
        expiry_grace_ms: settings.maintenance.expiry_grace_secs.saturating_mul(1_000),
        history_ms: settings.retention.history_ms,
        claim_patience_ms: settings.flush.claim_patience_ms,
        compaction: compaction(&settings.compaction),
        gc: garbage_collection(&settings.gc),
        open_namespaces_max: settings.background.open_namespaces_max,
        cache_bytes: settings.cache.memory_bytes_of(memory_bytes()),
        result_cache_bytes: settings.cache.result_bytes,
        max_concurrent_queries: settings.query.max_concurrent,
        query_queue_ms: settings.query.max_queue_ms,
        query_bytes: settings.query.memory_bytes_of(memory_bytes()),
        write_limits: WriteLimits::default(),
        per_namespace_metrics: settings.metrics.per_namespace,
        backup: BackupOptions {
            url: settings.backup.url.clone(),
            interval_ms: settings.backup.interval_secs.saturating_mul(1_000),
            keep: settings.backup.keep,
            prefix: settings.backup.prefix.clone().unwrap_or_default(),
        },
        remote: remote_options(settings),
    }
}
