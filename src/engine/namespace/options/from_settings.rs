//! Translates settings into the options of an engine.

use super::{
    BackupOptions, Compaction, EngineOptions, RemoteOptions, VectorIndexOptions, WriteLimits,
};
use crate::config::{Budgets, CompactionSettings, Freshness, Settings};
use crate::lsm::erasure_rules::Deadline;
use crate::lsm::{Policy, Rotation};
use crate::store::cache::ReadRule;

impl EngineOptions {
    pub(crate) fn new(settings: &Settings, budgets: Budgets, remote: RemoteOptions) -> Self {
        Self {
            always_check_anchor: settings.wal.freshness == Freshness::AlwaysCheck,
            format_level: settings.wal.format_level,
            tail_slow_bytes: budgets.tail_slow_bytes,
            tail_max_bytes: budgets.tail_max_bytes,
            node_tail_bytes: budgets.node_tail_bytes,
            flush_bytes: budgets.flush_bytes,
            bulk_bytes: budgets.bulk_bytes,
            growth_bytes: budgets.body_bytes,
            flush_slots: settings.flush.slots,
            flush_age_ms: settings.flush.age_ms,
            rotation: Rotation::default(),
            keep_blocks: settings.flush.keep_blocks,
            maintenance_ms: settings.maintenance.interval_secs.saturating_mul(1_000),
            expiry_grace_ms: settings.maintenance.expiry_grace_secs.saturating_mul(1_000),
            history_ms: settings.retention.history_ms,
            obeys_retention_record: true,
            max_log_bytes: settings.retention.max_log_bytes,
            erasure_deadline: settings
                .retention
                .erasure_deadline_ms
                .map(|total_ms| Deadline { total_ms }),
            scales_to_zero: settings.server.scale_to_zero,
            encryption: settings.encryption.clone(),
            claim_patience_ms: settings.flush.claim_patience_ms,
            compaction: compaction(&settings.compaction, budgets.segment_bytes),
            vector_index: VectorIndexOptions {
                min_rows: settings.vector_index.min_rows,
                build_bytes: budgets.index_build_bytes,
                partition_rows: settings.vector_index.partition_rows,
                ..VectorIndexOptions::default()
            },
            gc: settings.gc,
            open_namespaces_max: settings.background.open_namespaces_max,
            cache_bytes: budgets.cache_bytes,
            request_price_bytes: ReadRule::request_price_bytes(
                settings.usage.read_price.get(),
                settings.usage.transfer_price.get(),
            ),
            result_cache_bytes: settings.cache.result_bytes,
            max_concurrent_queries: settings.query.max_concurrent,
            query_queue_ms: settings.query.max_queue_ms,
            query_bytes: budgets.query_bytes,
            write_limits: WriteLimits::default(),
            per_namespace_metrics: settings.metrics.per_namespace,
            takes_census: settings.metrics.census,
            backup: BackupOptions {
                url: settings.backup.url.clone(),
                interval_ms: settings.backup.interval_secs.saturating_mul(1_000),
                keep: settings.backup.keep,
                prefix: settings.backup.prefix.clone().unwrap_or_default(),
            },
            remote,
            models: settings.models.clone(),
            model_endpoint: None,
        }
    }
}

fn compaction(settings: &CompactionSettings, target_bytes: u64) -> Compaction {
    Compaction {
        enabled: settings.enabled,
        policy: Policy {
            fan_in: settings.fan_in,
            max_segments: settings.max_segments,
            target_bytes,
            target_rows: settings.target_rows,
            dead_percent: settings.dead_percent,
            dead_rows: settings.dead_rows,
        },
        bytes_per_second: settings.bytes_per_second,
    }
}
