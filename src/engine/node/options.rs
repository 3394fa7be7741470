//! Translates settings into the options of the store, the engine and the background loop.

use crate::background::BackgroundOptions;
use crate::config::{CompactionSettings, Freshness, GcSettings, Secret, Settings};
use crate::engine::{
    BackupOptions, Compaction, EngineOptions, GarbageCollection, RemoteOptions, VectorIndexOptions,
    WriteLimits,
};
use crate::lsm::erasure_rules::Deadline;
use crate::lsm::{Policy, Rotation};
use crate::runtime::memory::budgets;
use crate::store::StoreOptions;
use crate::store::cache::ReadRule;
use crate::types::limits;

pub(super) fn background_options(settings: &Settings) -> BackgroundOptions {
    let background = &settings.background;
    BackgroundOptions {
        find: background.find,
        interval_ms: background.interval_ms,
        sweep_ms: background.sweep_ms,
        reap_ms: settings.gc.interval_ms,
        idle_ms: background.idle_ms,
        flush_age_ms: settings.flush.age_ms.unwrap_or(limits::FLUSH_AGE_MS),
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

fn gc_options(settings: &GcSettings) -> GarbageCollection {
    GarbageCollection {
        enabled: settings.enabled,
        interval_ms: settings.interval_ms,
        claim_grace_ms: settings.claim_grace_ms,
        undelete_grace_ms: settings.undelete_grace_ms,
    }
}

pub(super) fn engine_options(settings: &Settings) -> EngineOptions {
    let budgets = budgets(settings);
    EngineOptions {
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
        erasure_deadline: match settings.retention.erasure_deadline_ms {
            0 => None,
            total_ms => Some(Deadline { total_ms }),
        },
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
        gc: gc_options(&settings.gc),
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
        remote: remote_options(settings),
        models: settings.models.clone(),
        model_endpoint: None,
    }
}

/// The settings for other buckets. The endpoint and keys of `[storage]` apply only together, and only to its own provider.
fn remote_options(settings: &Settings) -> RemoteOptions {
    let (remote_settings, primary_options) = (&settings.remote, store_options(settings));
    let other_provider = StoreOptions {
        endpoint: remote_settings.endpoint.clone(),
        endpoint_bucket: None,
        region: remote_settings.region.clone(),
        access_key_id: remote_settings.access_key_id.clone(),
        secret_access_key: remote_settings
            .secret_access_key
            .as_ref()
            .map(Secret::expose)
            .map(str::to_owned),
        ..primary_options.clone()
    };
    let regions = remote_settings
        .regions
        .iter()
        .filter_map(|entry| entry.split_once('='));
    RemoteOptions {
        allowed_urls: remote_settings.allowed_urls.clone(),
        regions: regions
            .map(|(region, url)| (region.to_owned(), url.to_owned()))
            .collect(),
        same_provider: match (&remote_settings.endpoint, &remote_settings.access_key_id) {
            (None, None) => StoreOptions {
                region: remote_settings.region.clone().or(primary_options.region),
                ..primary_options
            },
            _ => other_provider.clone(),
        },
        other_provider,
    }
}

pub(super) fn store_options(settings: &Settings) -> StoreOptions {
    let storage = &settings.storage;
    StoreOptions {
        endpoint: storage.endpoint.clone(),
        endpoint_bucket: (storage.url.strip_prefix("s3://"))
            .and_then(|path| path.split('/').next())
            .map(str::to_owned),
        region: storage.region.clone(),
        access_key_id: storage.access_key_id.clone(),
        secret_access_key: storage
            .secret_access_key
            .as_ref()
            .map(Secret::expose)
            .map(str::to_owned),
        allow_http: storage.allow_http,
        request_timeout_ms: storage.request_timeout_ms,
        // `RetryLayer` handles retries instead, so that the metrics see each attempt.
        retries_max: 0,
        environment: settings.environment.clone(),
        instance_metadata: storage.instance_metadata,
        ..StoreOptions::default()
    }
}
