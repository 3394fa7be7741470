//! Builds an engine from the settings, for the server and for commands that open a bucket directly.

use std::sync::Arc;

use super::wire::Parts;
use crate::access::Keyring;
use crate::config::{CompactionSettings, Freshness, GcSettings, Settings};
use crate::error::Result;
use crate::http::App;
use crate::lsm::{Policy, Rotation};
use crate::namespace::{Compaction, Engine, EngineOptions, GarbageCollection, World, WriteLimits};
use crate::runtime::memory::memory_bytes;
use crate::runtime::{ComputePool, MemoryBudget};

/// Maximum wait for memory to hold a request body.
const BODY_WAIT_MS: u64 = 2_000;

/// Builds the engine's dependencies: the shared parts and a compute pool.
pub(super) fn world(settings: &Settings, parts: &Parts) -> Result<World> {
    let compute = ComputePool::new(settings.compute.threads)?;
    let compute = compute.with_background(settings.compute.background_threads)?;
    Ok(World {
        bucket: Arc::clone(&parts.bucket),
        disk: None,
        clock: Arc::clone(&parts.clock),
        entropy: Arc::clone(&parts.entropy),
        compute: Arc::new(compute),
        metrics: Arc::clone(&parts.metrics),
    })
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

/// Maps the settings to engine options.
pub(super) fn options(settings: &Settings) -> EngineOptions {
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
        history_ms: settings.retention.history_ms,
        claim_patience_ms: settings.flush.claim_patience_ms,
        compaction: compaction(&settings.compaction),
        gc: garbage_collection(&settings.gc),
        open_namespaces_max: settings.background.open_namespaces_max,
        cache_bytes: settings.cache.memory_bytes_of(memory_bytes()),
        max_concurrent_queries: settings.query.max_concurrent,
        query_queue_ms: settings.query.max_queue_ms,
        query_bytes: settings.query.memory_bytes_of(memory_bytes()),
        write_limits: WriteLimits::default(),
        per_namespace_metrics: settings.metrics.per_namespace,
    }
}

/// Builds the state of the HTTP API.
pub(super) fn app(engine: &Engine, settings: &Settings, parts: &Parts, world: &World) -> App {
    App {
        engine: engine.clone(),
        keyring: Arc::new(Keyring::new(settings.auth.key_digests.clone())),
        metrics: Arc::clone(&parts.metrics),
        budget: MemoryBudget::new(
            "request bodies",
            settings.server.max_inflight_body_bytes,
            BODY_WAIT_MS,
        ),
        compute: Arc::clone(&world.compute),
        settings: Arc::new(settings.server.clone()),
        clock: Arc::clone(&parts.clock),
        entropy: Arc::clone(&parts.entropy),
    }
}
