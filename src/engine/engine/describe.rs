//! Plain data types that describe a namespace or the engine to API layers.

use std::collections::BTreeMap;
use std::sync::Arc;

pub use crate::models::ModelState;
use crate::namespace::Compaction;
use crate::types::encryption::EncryptionKey;
use crate::types::position::Positions;
use crate::types::quota::Footprint;
use crate::types::settings::Settings;
use crate::types::{DistanceMetric, NamespaceName, NamespaceSchema, Timestamp, WalSeq};

pub use crate::catalog::{NamePager, NamespacePage};

/// A namespace's metadata at one state.
#[derive(Debug, Clone)]
pub struct Description {
    /// The schema.
    pub schema: Arc<NamespaceSchema>,
    /// Live documents.
    pub rows: u64,
    /// Logical bytes of the live documents.
    pub bytes: u64,
    /// Documents not yet in an indexed segment.
    pub unindexed_rows: u64,
    /// Logical bytes of the unindexed documents.
    pub unindexed_bytes: u64,
    /// Creation time.
    pub created_at: Timestamp,
    /// Time of the newest entry, by its writer's clock.
    pub last_write_at: Timestamp,
    /// The namespace settings.
    pub settings: Settings,
    /// The newest sequence.
    pub seq: WalSeq,
    /// The positions in outside sources.
    pub positions: Arc<Positions>,
    /// The customer's key under which the store encrypts it.
    pub encryption_key: Option<EncryptionKey>,
}

/// Storage statistics of a namespace at one state.
#[derive(Debug, Clone)]
pub struct Stats {
    /// The seq of the state.
    pub seq: WalSeq,
    /// The last flushed seq.
    pub flushed_seq: WalSeq,
    /// Dimensions of each vector attribute.
    pub dimensions: BTreeMap<String, u32>,
    /// The distance metric of the vectors, if there are any.
    pub metric: Option<DistanceMetric>,
    /// Documents that queries see.
    pub rows: u64,
    /// Expired documents that are not yet purged.
    pub expired_rows: u64,
    /// Documents that can be restored.
    pub soft_deleted_rows: u64,
    /// Logical bytes of all these documents.
    pub live_bytes: u64,
    /// Whether maintenance purges soft-deleted documents.
    pub purges_soft_deleted: bool,
    /// Segment totals.
    pub segments: SegmentStats,
    /// Live unflushed rows.
    pub tail_rows: u64,
    /// Logical bytes of those rows.
    pub tail_bytes: u64,
    /// Memory used by the tail on this node.
    pub tail_memory_bytes: u64,
    /// Count and bytes of the log blocks from the first unflushed row on.
    pub wal_blocks: (u64, u64),
    /// The first retained block.
    pub floor: u64,
    /// Active claims and their kinds.
    pub claims: Vec<(WalSeq, &'static str)>,
    /// Logical bytes waiting to be merged.
    pub debt_bytes: u64,
    /// Effective compaction settings: the server's with the namespace's overrides.
    pub compaction: Compaction,
}

/// Totals over all segments.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct SegmentStats {
    /// Number of segments.
    pub count: u64,
    /// Live rows.
    pub rows: u64,
    /// Deleted rows.
    pub deleted_rows: u64,
    /// Size of the document files.
    pub document_bytes: u64,
    /// Size of the index files, those of vector indexes included.
    pub index_bytes: u64,
    /// Approximate bytes of both in this node's memory cache, excluding vector codes.
    pub cached_bytes: u64,
    /// Logical bytes of all rows.
    pub logical_bytes: u64,
    /// Totals by level.
    pub levels: BTreeMap<u32, LevelStats>,
}

/// Totals of one level. Level 0 holds segments up to 64 KiB, and each further level is `fan_in` times larger.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct LevelStats {
    /// Number of segments.
    pub segments: u64,
    /// Rows remaining after committed deletions.
    pub rows: u64,
    /// Approximate logical bytes of those rows.
    pub logical_bytes: u64,
}

/// The report served by `/health`.
#[derive(Debug, Clone, Default)]
pub struct Health {
    /// Whether a test read from the store succeeded.
    pub store_ok: bool,
    /// The error of a failed test read.
    pub store_error: Option<String>,
    /// The error of the latest write, if a probe write fails too.
    pub store_write_error: Option<String>,
    /// The store's URL, without secrets.
    pub store_url: String,
    /// Open namespaces.
    pub namespaces_open: u64,
    /// Live segments, as the metrics count them.
    pub segments: u64,
    /// Bytes of the logs, as the metrics count them.
    pub wal_bytes: u64,
    /// Bytes of blocks in the memory cache.
    pub cache_block_bytes: u64,
    /// The size of the memory cache.
    pub cache_capacity_bytes: u64,
    /// Rows in tails.
    pub tail_rows: u64,
    /// Bytes in tails.
    pub tail_bytes: u64,
    /// Commits whose anchor did not hold.
    pub anchor_failures: u64,
    /// Commits whose outcome stayed unknown.
    pub unknown_outcomes: u64,
    /// Manifests whose stored bytes differ from their state.
    pub divergence_alarms: u64,
    /// Objects this node found corrupt or missing since startup, at most 1,024.
    pub quarantined_objects: u64,
    /// Namespaces whose last read on this server failed, each with the offending object.
    pub unreadable_namespaces: Vec<(NamespaceName, String)>,
    /// The state of each local model.
    pub models: Vec<(String, ModelState)>,
}

impl Stats {
    /// The size that quotas count.
    pub fn footprint(&self) -> Footprint {
        Footprint {
            rows: self.rows + self.soft_deleted_rows + self.expired_rows,
            bytes: self.live_bytes,
        }
    }

    /// The size of the segments' files and of the unflushed rows, bytes.
    pub fn stored_bytes(&self) -> u64 {
        self.segments.document_bytes + self.segments.index_bytes + self.tail_bytes
    }
}
