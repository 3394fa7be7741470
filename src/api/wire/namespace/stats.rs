//! The storage statistics of a namespace.

use std::collections::BTreeMap;

use serde::Serialize;

use crate::engine::describe::Stats;
use crate::types::DistanceMetric;

/// Storage statistics of a namespace.
#[derive(Serialize)]
#[cfg_attr(
    feature = "schema",
    derive(schemars::JsonSchema),
    schemars(rename = "Stats")
)]
pub struct StatsReply<'a> {
    /// Background jobs that servers have claimed.
    claims: Vec<ClaimStats>,
    compaction: CompactionStats,
    /// Dimensions of each vector attribute.
    dimensions: &'a BTreeMap<String, u32>,
    /// The distance metric of the vectors, if there are any.
    distance_metric: Option<&'static str>,
    /// Number of expired documents that are not yet purged.
    expired_rows: u64,
    /// The sequence number up to which writes are in segments.
    flushed_seq: u64,
    /// Number of documents that queries see.
    rows: u64,
    segments: SegmentStats,
    /// The sequence number of the latest commit.
    seq: u64,
    /// Number of documents that can be restored.
    soft_deleted_rows: u64,
    tail: TailStats,
    wal: WalStats,
}

/// A claim on a background job.
#[derive(Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
struct ClaimStats {
    /// The kind of job.
    kind: &'static str,
    /// The sequence number of the claim.
    seq: u64,
}

/// The compaction backlog.
#[derive(Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
struct CompactionStats {
    /// Bytes that are due for merging.
    debt_bytes: u64,
    /// Whether compaction runs automatically.
    enabled: bool,
}

/// Totals over all segments.
#[derive(Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
struct SegmentStats {
    /// Totals for each compaction level.
    by_level: Vec<LevelStats>,
    /// Approximate bytes in this server's memory cache.
    cached_bytes: u64,
    /// Number of segments.
    count: u64,
    /// Number of deleted rows not yet reclaimed.
    deleted_rows: u64,
    /// Stored bytes of documents.
    document_bytes: u64,
    /// Stored bytes of indexes.
    index_bytes: u64,
    /// Logical size of the rows.
    logical_bytes: u64,
    /// Number of live rows.
    rows: u64,
}

/// Totals over the segments of a compaction level.
#[derive(Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
struct LevelStats {
    /// The level.
    level: u32,
    /// Logical size of the rows.
    logical_bytes: u64,
    /// Number of rows.
    rows: u64,
    /// Number of segments.
    segments: u64,
}

/// The writes not yet flushed to segments.
#[derive(Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
struct TailStats {
    /// Logical size of the rows.
    logical_bytes: u64,
    /// Memory that the rows occupy.
    memory_bytes: u64,
    /// Number of rows.
    rows: u64,
}

/// The write-ahead log.
#[derive(Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
struct WalStats {
    /// Number of unflushed blocks.
    blocks: u64,
    /// Size of those blocks.
    bytes: u64,
    /// The first retained block.
    floor: u64,
}

impl<'a> From<&'a Stats> for StatsReply<'a> {
    fn from(stats: &'a Stats) -> Self {
        let segments = &stats.segments;
        let levels = segments.levels.iter().map(|(&level, totals)| LevelStats {
            level,
            logical_bytes: totals.logical_bytes,
            rows: totals.rows,
            segments: totals.segments,
        });
        let claims = stats.claims.iter();
        let claims = claims.map(|&(seq, kind)| ClaimStats { kind, seq: seq.0 });
        Self {
            claims: claims.collect(),
            compaction: CompactionStats {
                debt_bytes: stats.debt_bytes,
                enabled: stats.compaction.enabled,
            },
            dimensions: &stats.dimensions,
            distance_metric: stats.metric.map(DistanceMetric::name),
            flushed_seq: stats.flushed_seq.0,
            rows: stats.rows,
            expired_rows: stats.expired_rows,
            soft_deleted_rows: stats.soft_deleted_rows,
            segments: SegmentStats {
                by_level: levels.collect(),
                cached_bytes: segments.cached_bytes,
                count: segments.count,
                deleted_rows: segments.deleted_rows,
                document_bytes: segments.document_bytes,
                index_bytes: segments.index_bytes,
                logical_bytes: segments.logical_bytes,
                rows: segments.rows,
            },
            seq: stats.seq.0,
            tail: TailStats {
                logical_bytes: stats.tail_bytes,
                memory_bytes: stats.tail_memory_bytes,
                rows: stats.tail_rows,
            },
            wal: WalStats {
                blocks: stats.wal_blocks.0,
                bytes: stats.wal_blocks.1,
                floor: stats.floor,
            },
        }
    }
}
