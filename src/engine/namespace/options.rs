//! Engine options and per-write limits.

mod from_settings;

use std::sync::Arc;

use crate::config::{EncryptionSettings, GcSettings, ModelSettings};
use crate::format::frame::NEWEST_LEVEL;
use crate::format::retention::RetentionPeriod;
use crate::lsm::erasure_rules::Deadline;
use crate::lsm::vector_policy::IndexSizes;
use crate::lsm::{Policy, Rotation};
use crate::models::ModelEndpoint;
use crate::store::StoreOptions;
use crate::types::limits;
use crate::types::settings::MergeSettings;
use crate::vector::leaves::BuildOptions;
use crate::wal::WalOptions;

/// The configuration of an engine.
#[derive(Debug, Clone)]
pub struct EngineOptions {
    /// Whether to check the anchor of every commit and probe, even when the store's clock allows skipping it.
    pub always_check_anchor: bool,
    /// The newest format level that this node may give to the store.
    pub format_level: u16,
    /// Tail memory per namespace at which writes are throttled, in bytes.
    pub tail_slow_bytes: u64,
    /// Tail memory per namespace at which writes are rejected, in bytes.
    pub tail_max_bytes: u64,
    /// Total tail memory above which idle namespaces are closed, the largest tails flushed and writes delayed, in bytes.
    pub node_tail_bytes: u64,
    /// Tail memory per namespace that triggers a flush, in bytes.
    pub flush_bytes: u64,
    /// Memory for the segments that bulk loads buffer and write, bytes.
    pub bulk_bytes: u64,
    /// Memory for the vectors and missing values that the engine adds to requests, bytes.
    pub growth_bytes: u64,
    /// Number of unflushed slots that triggers a flush. `None` selects a default for the kind of store.
    pub flush_slots: Option<u64>,
    /// Maximum delay between a write and its flush, in milliseconds. `None` selects an hour, on a remote store only for a tail whose flush pays.
    pub flush_age_ms: Option<u64>,
    /// Log block rotation for namespaces that this engine creates.
    pub rotation: Rotation,
    /// Newest log blocks retained after a flush, so that lagging nodes can catch up.
    pub keep_blocks: u64,
    /// Retention of historical states, in milliseconds.
    pub history_ms: u64,
    /// Whether the bucket's record may lengthen `history_ms` and the undelete period. A bucket has one if a node has set it up.
    pub obeys_retention_record: bool,
    /// Size of a log above which its history ends early, bytes; 0 for no limit.
    pub max_log_bytes: u64,
    /// The time by which deleted and replaced values are gone, if there is one.
    pub erasure_deadline: Option<Deadline>,
    /// Whether the process may be frozen between requests, so that no work may outlast one.
    pub scales_to_zero: bool,
    /// Customer-managed keys.
    pub encryption: EncryptionSettings,
    /// Initial timeout of another node's claim, in milliseconds on this node's clock. Too short a timeout only wastes that
    /// node's work.
    pub claim_patience_ms: u64,
    /// Interval between purges of hidden documents, in milliseconds; 0 for never.
    pub maintenance_ms: u64,
    /// Delay between an expiry and its automatic purge, in milliseconds.
    pub expiry_grace_ms: u64,
    /// Compaction settings.
    pub compaction: Compaction,
    /// Settings of vector indexes across segments.
    pub vector_index: VectorIndexOptions,
    /// Garbage collection settings.
    pub gc: GcSettings,
    /// Number of open namespaces at which idle ones are closed.
    pub open_namespaces_max: usize,
    /// Memory for blocks and footers of segments, bytes.
    pub cache_bytes: u64,
    /// The bytes that cost as much as a request to a remote store.
    pub request_price_bytes: u64,
    /// Size of the result cache, in bytes; 0 disables it. Off unless set, so that repeating a query measures it.
    pub result_cache_bytes: u64,
    /// Maximum concurrent queries.
    pub max_concurrent_queries: usize,
    /// Memory for the columns and documents that queries read, bytes.
    pub query_bytes: u64,
    /// Maximum wait for a query permit, in milliseconds.
    pub query_queue_ms: u64,
    /// Per-write limits.
    pub write_limits: WriteLimits,
    /// Whether requests are counted by namespace.
    pub per_namespace_metrics: bool,
    /// Whether the metrics of size also cover the namespaces that are not open.
    pub takes_census: bool,
    /// The default destination and the schedule of backups.
    pub backup: BackupOptions,
    /// Access to other buckets.
    pub remote: RemoteOptions,
    /// The models that schemas and queries may name.
    pub models: Vec<ModelSettings>,
    /// The receiver of their calls in place of HTTP, for simulations.
    pub model_endpoint: Option<Arc<dyn ModelEndpoint>>,
}

/// Backup settings.
#[derive(Debug, Clone, Default)]
pub struct BackupOptions {
    /// The default destination; `None` for the engine's own bucket.
    pub url: Option<String>,
    /// Interval between scheduled backups, in milliseconds; 0 for never.
    pub interval_ms: u64,
    /// Scheduled backups kept per namespace.
    pub keep: usize,
    /// The prefix of the namespaces that the schedule covers.
    pub prefix: String,
}

/// The other buckets that requests may name.
#[derive(Debug, Clone, Default)]
pub struct RemoteOptions {
    /// The allowed URLs, each with everything below it; `*` allows all.
    pub allowed_urls: Vec<String>,
    /// The URL of each `source_region`.
    pub regions: Vec<(String, String)>,
    /// Options for buckets of the same provider as the engine's own.
    pub same_provider: StoreOptions,
    /// Options for all other buckets.
    pub other_provider: StoreOptions,
}

impl EngineOptions {
    /// The age at which a tail that awaits a flush is flushed, in milliseconds.
    pub(crate) fn flush_delay_ms(&self) -> u64 {
        self.flush_age_ms.unwrap_or(limits::FLUSH_AGE_MS)
    }

    /// This node's own setting of a period, in milliseconds.
    pub(super) fn retention_ms(&self, period: RetentionPeriod) -> u64 {
        match period {
            RetentionPeriod::History => self.history_ms,
            RetentionPeriod::Undelete => self.gc.undelete_grace_ms,
        }
    }

    /// The sizes of the vector indexes that this node builds, by the number of dimensions.
    pub(crate) fn vector_index_sizes(&self) -> impl Fn(usize) -> IndexSizes + Copy + use<> {
        let options = self.vector_index;
        move |dims| {
            let max_partition_rows = BuildOptions::max_partition_rows(options.build_memory(), dims);
            IndexSizes {
                min_rows: options.min_rows.max(1),
                max_rows: limits::VECTOR_INDEX_ROWS_MAX,
                partition_rows: options.partition_rows.clamp(1, max_partition_rows),
            }
        }
    }

    /// Whether the root of a new tree of `n_partitions` lists only its branches.
    pub(crate) fn lists_branches(&self, n_partitions: usize) -> bool {
        n_partitions > self.vector_index.root_partitions_max
    }

    /// The log writer's options.
    pub(crate) fn wal(&self) -> WalOptions {
        WalOptions {
            always_check_anchor: self.always_check_anchor,
        }
    }
}

/// Compaction settings.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Compaction {
    /// Whether this node merges automatically.
    pub enabled: bool,
    /// The policy that selects segments.
    pub policy: Policy,
    /// Rate limit for this node's merge reads and writes. 0 means unlimited.
    pub bytes_per_second: u64,
}

impl Compaction {
    /// Applies a namespace's overrides.
    pub fn of(self, merging: &MergeSettings) -> Self {
        let MergeSettings {
            enabled,
            max_segments,
            dead_rows,
            dead_percent,
            ..
        } = *merging;
        let policy = self.policy;
        Self {
            // A namespace cannot enable merging on a server that disables it.
            enabled: self.enabled && enabled.unwrap_or(true),
            policy: Policy {
                max_segments: max_segments.map_or(policy.max_segments, |max| max as usize),
                dead_rows: dead_rows.unwrap_or(policy.dead_rows),
                dead_percent: dead_percent.map_or(policy.dead_percent, u64::from),
                ..policy
            },
            ..self
        }
    }
}

impl Default for Compaction {
    fn default() -> Self {
        Self {
            enabled: true,
            policy: Policy::default(),
            bytes_per_second: 0,
        }
    }
}

/// Settings of vector indexes across segments. A node builds them by itself if it merges by itself.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct VectorIndexOptions {
    /// Minimum rows of an index.
    pub min_rows: u64,
    /// Working memory of a build, bytes.
    pub build_bytes: u64,
    /// Rows in a partition, if `build_bytes` allows so many.
    pub partition_rows: u64,
    /// The most partitions of a tree whose root lists all groups. That of a larger tree lists only the branches.
    pub root_partitions_max: usize,
    /// Time for which the segments must stay unchanged before a build, in milliseconds.
    pub quiet_ms: u64,
}

impl VectorIndexOptions {
    pub(crate) fn build_memory(&self) -> usize {
        usize::try_from(self.build_bytes).unwrap_or(usize::MAX)
    }
}

impl Default for VectorIndexOptions {
    fn default() -> Self {
        Self {
            min_rows: limits::VECTOR_INDEX_ROWS_MIN,
            build_bytes: limits::VECTOR_INDEX_BUILD_BYTES,
            partition_rows: limits::VECTOR_INDEX_PARTITION_ROWS,
            root_partitions_max: limits::VECTOR_INDEX_ROOT_PARTITIONS_MAX,
            quiet_ms: limits::VECTOR_INDEX_QUIET_MS,
        }
    }
}

/// Limits on the stored data that one write may change. Only tests lower them.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct WriteLimits {
    /// Maximum rows per `delete_by_filter`.
    pub delete_by_filter_rows: usize,
    /// Maximum rows per `patch_by_filter`.
    pub patch_by_filter_rows: usize,
    /// Maximum bytes of stored documents that a group patches or reads, or that one by-filter write changes.
    pub stored_bytes: u64,
}

impl Default for WriteLimits {
    fn default() -> Self {
        Self {
            delete_by_filter_rows: limits::DELETE_BY_FILTER_ROWS_MAX,
            patch_by_filter_rows: limits::PATCH_BY_FILTER_ROWS_MAX,
            stored_bytes: limits::STORED_DOCUMENTS_BYTES_MAX,
        }
    }
}

/// The default settings on a machine of 4 GiB, for an engine without a node: a smaller cache, and no requests that only a node needs.
impl Default for EngineOptions {
    fn default() -> Self {
        let settings = crate::config::Settings::default();
        let budgets = crate::config::Budgets::new(&settings, 4 << 30);
        Self {
            format_level: NEWEST_LEVEL,
            bulk_bytes: limits::BULK_BYTES,
            cache_bytes: limits::CACHE_BYTES_DEFAULT_MAX,
            result_cache_bytes: 0,
            obeys_retention_record: false,
            takes_census: false,
            backup: BackupOptions::default(),
            ..Self::new(&settings, budgets, RemoteOptions::default())
        }
    }
}
