//! The settings sections. Each field documents its unit and the reason for its default.

use std::path::PathBuf;

use serde::{Deserialize, Serialize};
use smart_default::SmartDefault;

use super::values::{Freshness, LogFormat, Secret, none_if_zero};
use crate::types::limits;

pub use super::server::ServerSettings;

/// `[storage]`: the bucket, timeouts and retries.
#[derive(Debug, Clone, PartialEq, Eq, SmartDefault, Serialize, Deserialize)]
#[serde(default)]
pub struct StorageSettings {
    /// Bucket URL with an optional prefix, or a plain path. Default `./elacsym-data`: needs no setup.
    #[default("./elacsym-data")]
    pub url: String,
    /// Endpoint of a compatible store. Default none: the provider's own.
    pub endpoint: Option<String>,
    /// Region. Default none: the provider's own.
    pub region: Option<String>,
    /// Access key id. Default none: the provider's variables, or the machine's role.
    pub access_key_id: Option<String>,
    /// Secret access key, never printed. Default none, as above.
    pub secret_access_key: Option<Secret>,
    /// Whether a plain `http://` endpoint is accepted. Default no: keys and rows would travel in the clear.
    pub allow_http: bool,
    /// Whether to query the instance metadata service if no credentials are set. Default yes: roles need no setup.
    #[default(true)]
    pub instance_metadata: bool,
    /// Whether a directory on a network file system is accepted. Default no: it is safe for one machine only.
    pub allow_network_fs: bool,
    /// Timeout for a response or its next chunk, milliseconds; uploads get an extra second per MiB. Default 30 s.
    #[default(30_000)]
    pub request_timeout_ms: u64,
    /// Maximum attempts per idempotent operation. Default 5: rides out a second of throttling.
    #[default(5)]
    pub retry_max_tries: u32,
    /// Time budget for all attempts, milliseconds. Default 30 s: below the server's request timeout.
    #[default(30_000)]
    pub retry_budget_ms: u64,
}

/// `[log]`: logging to standard error.
#[derive(Debug, Clone, PartialEq, Eq, SmartDefault, Serialize, Deserialize)]
#[serde(default)]
pub struct LogSettings {
    /// Level, or a list of `target=level`. Default `info`: a few lines per job, none per request.
    #[default("info")]
    pub level: String,
    /// Output format. Default `text`.
    pub format: LogFormat,
    /// The `RUST_LOG` variable, used if `level` is not set.
    #[serde(skip)]
    pub rust_log: Option<String>,
}

/// `[metrics]`: the `/metrics` endpoint.
#[derive(Debug, Clone, PartialEq, Eq, SmartDefault, Serialize, Deserialize)]
#[serde(default)]
pub struct MetricsSettings {
    /// Whether the twenty busiest namespaces get their own series. Default no: `/metrics` needs no key and would expose
    /// their names.
    pub per_namespace: bool,
    /// Whether the sizes also cover the namespaces that this server has not opened. Default yes: they would be 0 after a restart.
    #[default(true)]
    pub census: bool,
}

/// Selects the instruction set automatically.
pub const AUTO: &str = "auto";

/// `[compute]`: CPU work.
#[derive(Debug, Clone, PartialEq, Eq, SmartDefault, Serialize, Deserialize)]
#[serde(default)]
pub struct ComputeSettings {
    /// Compute threads for requests. Default none: one per core.
    #[serde(deserialize_with = "none_if_zero")]
    pub threads: Option<usize>,
    /// Low-priority threads for flushes, and as many for merges and index builds. Default none: half the cores.
    #[serde(deserialize_with = "none_if_zero")]
    pub background_threads: Option<usize>,
    /// Instruction set for distance kernels. Default `auto`: the fastest the CPU supports.
    #[default(AUTO.to_owned())]
    pub instructions: String,
    /// Whether a tenant that uses far more CPU than others gets only idle cores. Default yes.
    #[default(true)]
    pub fairness: bool,
}

/// `[wal]`: the commit log.
#[derive(Debug, Clone, PartialEq, Eq, SmartDefault, Serialize, Deserialize)]
#[serde(default)]
pub struct WalSettings {
    /// Policy for skipping the anchor check. Default `auto`: only on stores that report their clock.
    pub freshness: Freshness,
    /// Limit on the format level that this process writes, and gives to a new store. The default is the newest.
    #[default(17)]
    pub format_level: u16,
}

/// `[tail]`: memory for committed, unflushed rows.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct TailSettings {
    /// Tail size at which a namespace's writes are throttled, bytes. Default none: two flushes behind.
    #[serde(deserialize_with = "none_if_zero")]
    pub slow_bytes: Option<u64>,
    /// Tail size at which a namespace's writes are rejected, bytes. Default none: four flushes behind, since queries scan the tail.
    #[serde(deserialize_with = "none_if_zero")]
    pub max_bytes: Option<u64>,
    /// Limit for all tails combined, bytes. Default none: a share of the memory limit.
    #[serde(deserialize_with = "none_if_zero")]
    pub node_bytes: Option<u64>,
}

/// `[flush]`: flush triggers.
#[derive(Debug, Clone, PartialEq, Eq, SmartDefault, Serialize, Deserialize)]
#[serde(default)]
pub struct FlushSettings {
    /// Tail size that triggers a flush, bytes. Default none: a share of the memory limit, up to the size of an efficient segment.
    #[serde(deserialize_with = "none_if_zero")]
    pub bytes: Option<u64>,
    /// Unflushed commits that trigger a flush, which bounds log replay on open. Default none: 2,048 for HTTP stores,
    /// 16,384 on a local disk.
    #[serde(deserialize_with = "none_if_zero")]
    pub slots: Option<u64>,
    /// Maximum delay between a write and its flush, milliseconds. Default none: an hour, but on a remote store only for a tail
    /// whose flush pays.
    #[serde(deserialize_with = "none_if_zero")]
    pub age_ms: Option<u64>,
    /// Newest log blocks retained after a flush. Default 2: lagging nodes catch up from them.
    #[default(limits::KEEP_BLOCKS)]
    pub keep_blocks: u64,
    /// Initial timeout for another node's flush claim, milliseconds; doubles, up to a minute, whenever revoking a claim
    /// does not lead to a flush. Default 5 s: longer than most flushes.
    #[default(limits::CLAIM_PATIENCE_MS)]
    pub claim_patience_ms: u64,
}

/// `[bulk]`: bulk loads.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct BulkSettings {
    /// Memory budget for segments buffered and written by bulk loads, bytes. Default none: a quarter of memory, so that a load on a
    /// large machine leaves little to merge.
    #[serde(deserialize_with = "none_if_zero")]
    pub memory_bytes: Option<u64>,
}

/// `[retention]`: retention of historical states.
#[derive(Debug, Clone, PartialEq, Eq, SmartDefault, Serialize, Deserialize)]
#[serde(default)]
pub struct RetentionSettings {
    /// Time a superseded state stays readable, milliseconds; the log is retained as long. Default 1 h: enough to page
    /// through a result.
    #[default(limits::HISTORY_MS)]
    pub history_ms: u64,
    /// Size of a namespace's log above which its history ends early, bytes. Default 0: no limit, since cursors and undo rely on
    /// the time.
    pub max_log_bytes: u64,
    /// Time by which deleted and replaced values leave the bucket and the caches, milliseconds. Default none, since it rewrites
    /// segments and vector indexes.
    #[serde(deserialize_with = "none_if_zero")]
    pub erasure_deadline_ms: Option<u64>,
}

/// `[backup]`: the default destination and the schedule of backups.
#[derive(Debug, Clone, PartialEq, Eq, SmartDefault, Serialize, Deserialize)]
#[serde(default)]
pub struct BackupSettings {
    /// URL of the default destination. Default none: the server's own bucket, which guards against mistakes but not its loss.
    pub url: Option<String>,
    /// Interval between scheduled backups, seconds; 0 disables. Default 0.
    pub interval_secs: u64,
    /// Scheduled backups kept per namespace. Default 7: a week of daily ones.
    #[default(7)]
    pub keep: usize,
    /// Prefix of the namespaces that the schedule covers. Default none: all.
    pub prefix: Option<String>,
}

/// `[remote]`: other buckets, for backups and copies.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct RemoteSettings {
    /// URLs that requests may name, each with everything below it. Default none: the server opens them with its own credentials.
    pub allowed_urls: Vec<String>,
    /// The bucket of each `source_region`, as `region=URL`. Default none: every region is the server's own bucket.
    pub regions: Vec<String>,
    /// Endpoint of these buckets. Default none: if the access key is unset too, a bucket of the same provider uses `[storage]`.
    pub endpoint: Option<String>,
    /// Region of these buckets. Default none, as above.
    pub region: Option<String>,
    /// Access key id. Default none, as above.
    pub access_key_id: Option<String>,
    /// Secret access key, never printed. Default none, as above.
    pub secret_access_key: Option<Secret>,
}

/// `[compaction]`: merging segments and purging dead rows.
#[derive(Debug, Clone, PartialEq, Eq, SmartDefault, Serialize, Deserialize)]
#[serde(default)]
pub struct CompactionSettings {
    /// Whether the node merges automatically. Default yes: every query searches every segment.
    #[default(true)]
    pub enabled: bool,
    /// Number of similar-sized segments that triggers a merge, and the maximum inputs per merge; 2 to 64. Default 8: a
    /// document is rewritten about once per eightfold growth of its namespace.
    #[default(limits::COMPACTION_FAN_IN)]
    pub fan_in: usize,
    /// Maximum number of segments below half the target size; beyond it they are merged regardless of size. Default 16.
    #[default(limits::COMPACTION_SEGMENTS_MAX)]
    pub max_segments: usize,
    /// Target segment size, logical bytes. Default none: a share of the memory limit, since a merge needs several times the size.
    #[serde(deserialize_with = "none_if_zero")]
    pub target_bytes: Option<u64>,
    /// Target rows per segment. Default 1,000,000.
    #[default(limits::COMPACTION_TARGET_ROWS)]
    pub target_rows: u64,
    /// Percentage of dead rows at which a segment is rewritten. Default 20: a dead row costs queries as much as a live one.
    #[default(limits::COMPACTION_DEAD_PERCENT)]
    pub dead_percent: u64,
    /// Minimum dead rows for such a rewrite. Default 1,000: small segments are soon merged anyway.
    #[default(limits::COMPACTION_DEAD_ROWS)]
    pub dead_rows: u64,
    /// Node-wide limit on merge reads and writes, bytes per second; 0 or at least 4 MiB. Default 0: unlimited, at lower
    /// priority than queries.
    pub bytes_per_second: u64,
}

/// `[vector_index]`: vector indexes across segments. Nodes with `compaction.enabled` build them.
#[derive(Debug, Clone, PartialEq, Eq, SmartDefault, Serialize, Deserialize)]
#[serde(default)]
pub struct VectorIndexSettings {
    /// Minimum rows of an index. Default 8,192: fewer are searched about as fast segment by segment.
    #[default(limits::VECTOR_INDEX_ROWS_MIN)]
    pub min_rows: u64,
    /// Working memory of a build, bytes. Default none: a share of the memory limit. Less makes smaller partitions.
    #[serde(deserialize_with = "none_if_zero")]
    pub build_bytes: Option<u64>,
    /// Rows in a partition. Default 1,048,576.
    #[default(limits::VECTOR_INDEX_PARTITION_ROWS)]
    pub partition_rows: u64,
}

/// `[gc]`: garbage collection of unreferenced objects.
#[derive(Debug, Clone, Copy, PartialEq, Eq, SmartDefault, Serialize, Deserialize)]
#[serde(default)]
pub struct GcSettings {
    /// Whether the node collects garbage automatically. Default yes.
    #[default(true)]
    pub enabled: bool,
    /// Delay after an object is replaced, and between passes, milliseconds. Default 15 min: a pass costs two LISTs, and
    /// history retains objects for longer anyway.
    #[default(limits::GC_INTERVAL_MS)]
    pub interval_ms: u64,
    /// Maximum time between two files of a flush, merge or index build before its output counts as garbage,
    /// milliseconds by the store's clock. Default 1 h: a job still running then loses its work.
    #[default(limits::GC_CLAIM_GRACE_MS)]
    pub claim_grace_ms: u64,
    /// Time a deleted namespace stays restorable before its objects are deleted, milliseconds by the store's clock.
    /// Default one day: enough to notice a mistake.
    #[default(limits::UNDELETE_GRACE_MS)]
    pub undelete_grace_ms: u64,
}

/// `[background]`: background maintenance.
#[derive(Debug, Clone, PartialEq, Eq, SmartDefault, Serialize, Deserialize)]
#[serde(default)]
pub struct BackgroundSettings {
    /// Whether the node looks for rows that other nodes left unflushed. Default yes: a crashed node cannot flush its own.
    #[default(true)]
    pub find: bool,
    /// Finder interval, milliseconds; each pass costs one LIST. Default 10 s: negligible next to a flush age of an hour.
    #[default(limits::FIND_INTERVAL_MS)]
    pub interval_ms: u64,
    /// Interval between sweeps over all names, milliseconds; 0 disables. Default one day: only needed for lost hints.
    #[default(limits::SWEEP_MS)]
    pub sweep_ms: u64,
    /// Idle time after which a namespace that awaits no flush is closed, milliseconds; 0 disables. Default 10 min: reopening
    /// costs a request or two.
    #[default(limits::IDLE_MS)]
    pub idle_ms: u64,
    /// Number of open namespaces at which idle ones are closed. Default 10,000: each takes tens of KiB.
    #[default(limits::OPEN_NAMESPACES_MAX)]
    pub open_namespaces_max: usize,
}

/// `[maintenance]`: purges of expired and soft-deleted documents.
#[derive(Debug, Clone, PartialEq, Eq, SmartDefault, Serialize, Deserialize)]
#[serde(default)]
pub struct MaintenanceSettings {
    /// Interval between purges, seconds; 0 disables. Default 1 h: queries hide these documents anyway.
    #[default(limits::MAINTENANCE_SECONDS)]
    pub interval_secs: u64,
    /// Delay between an expiry and its purge, seconds. Default 1 h: a smaller clock error deletes nothing early.
    #[default(limits::EXPIRY_GRACE_SECONDS)]
    pub expiry_grace_secs: u64,
}

/// `[cache]`: the memory and disk tiers of the segment cache.
#[derive(Debug, Clone, PartialEq, Eq, SmartDefault, Serialize, Deserialize)]
#[serde(default)]
pub struct CacheSettings {
    /// Memory cache size, bytes: three quarters for blocks, one for footers. Default none: half the machine's memory or
    /// container limit, since a query whose codes do not fit costs ten times as much.
    #[serde(deserialize_with = "none_if_zero")]
    pub memory_bytes: Option<u64>,
    /// Directory of the disk cache. Default none: a server on a remote store takes one below `disk_pool`.
    pub disk_path: Option<String>,
    /// The place of default disk caches, in the user's cache folder. None in Kubernetes, which evicts a pod that exceeds a limit that
    /// the free space does not show.
    #[serde(skip)]
    pub disk_pool: Option<PathBuf>,
    /// Disk cache size, bytes; 0 disables it. Default 10 GiB: a hundred times what memory holds of small namespaces.
    #[default(10 << 30)]
    pub disk_bytes: u64,
    /// Size of the result cache, in addition to `memory_bytes`; 0 disables it. Default 32 MiB.
    #[default(limits::RESULT_CACHE_BYTES)]
    pub result_bytes: u64,
}

/// `[query]`: query admission.
#[derive(Debug, Clone, PartialEq, Eq, SmartDefault, Serialize, Deserialize)]
#[serde(default)]
pub struct QuerySettings {
    /// Maximum concurrent queries. Default 64: enough to hide store latency, few enough to bound memory.
    #[default(64)]
    pub max_concurrent: usize,
    /// Maximum wait for a permit, milliseconds; then 503, or 429 if the namespace holds three quarters of the permits.
    /// Default 800: clients are better off retrying elsewhere.
    #[default(800)]
    pub max_queue_ms: u64,
    /// Memory budget for columns and documents read by running queries, bytes; a query waits for its share. Default none:
    /// a quarter of memory.
    #[serde(deserialize_with = "none_if_zero")]
    pub memory_bytes: Option<u64>,
}
