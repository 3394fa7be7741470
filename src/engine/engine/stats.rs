//! Storage statistics of a namespace, for operators.

use std::sync::Arc;

use super::Engine;
use super::describe::{SegmentStats, Stats};
use crate::boxed;
use crate::catalog::Attempt;
use crate::error::Result;
use crate::lsm::entry::ClaimKind;
use crate::lsm::{Policy, State, pick};
use crate::namespace::Compaction;
use crate::namespace::SizeBasis;
use crate::read::{self, RowCounts};
use crate::types::quota::dimensions;
use crate::types::{NamespaceName, limits};

/// Approximate maximum of file blocks sampled to estimate cached bytes.
const SAMPLED_BLOCKS_MAX: u64 = 16_384;

impl Engine {
    /// Returns strongly consistent storage statistics. Errors: `NotFound`, `Unavailable`. Cancel safe.
    pub async fn stats(&self, name: &NamespaceName) -> Result<Stats> {
        self.stats_by(SizeBasis::Exact, name).await
    }

    /// Like [`Self::stats`], but reads no deleted row for its size, so the logical bytes are an estimate.
    pub async fn estimated_stats(&self, name: &NamespaceName) -> Result<Stats> {
        self.stats_by(SizeBasis::Estimate, name).await
    }

    #[boxed]
    async fn stats_by(&self, basis: SizeBasis, name: &NamespaceName) -> Result<Stats> {
        let attempt = || async {
            let namespace = self.catalog.require(name).await?;
            let counts = read::count_rows(&namespace).await;
            let sizes = match &counts {
                Ok(counts) if basis == SizeBasis::Exact => {
                    namespace.measure_for_stats(&counts.view).await
                }
                _ => None,
            };
            let counts = self.shared.inspect_damage(counts);
            Attempt::from_outcome(namespace, counts.map(|counts| (counts, sizes)))
        };
        let (mut counts, sizes) = self.catalog.retry(name, attempt).await?;
        let view = Arc::clone(&counts.view);
        let estimates = view
            .state
            .segments
            .iter()
            .map(|segment| segment.live_bytes());
        let (live_bytes, segment_bytes) =
            sizes.unwrap_or_else(|| (counts.segment_bytes, estimates.collect()));
        counts.segment_bytes = live_bytes;
        let merge_settings = view.state.settings().merging;
        let compaction = self.shared.options.compaction.of(&merge_settings);
        let mut stats = namespace_stats(&counts, &segment_bytes, compaction);
        stats.segments.cached_bytes = self.cached_bytes(&view.state);
        Ok(stats)
    }

    /// Estimates the bytes of a state's segments in the memory cache.
    fn cached_bytes(&self, state: &State) -> u64 {
        let files = state.segments.iter();
        let files = files.flat_map(|segment| [&segment.parquet, &segment.index]);
        let bytes: u64 = files.clone().map(|file| file.bytes).sum();
        let stride = bytes / limits::FILE_BLOCK_BYTES / SAMPLED_BLOCKS_MAX + 1;
        let stride = u32::try_from(stride).unwrap_or(u32::MAX);
        files
            .map(|file| self.shared.cache.kept_bytes(file, stride))
            .sum()
    }
}

/// `segment_bytes` has the bytes that the committed deletions leave of each segment.
fn namespace_stats(counts: &RowCounts, segment_bytes: &[u64], compaction: Compaction) -> Stats {
    let view = &counts.view;
    let state = &view.state;
    let policy = compaction.policy.for_row_width(state.schema.row_width());
    let dimensions = dimensions(&state.schema).map(|(name, dims)| (name.to_owned(), dims));
    let blocks = state.blocks.iter();
    let claims = state.claims.iter();
    Stats {
        seq: state.seq,
        flushed_seq: state.flushed_seq,
        dimensions: dimensions.collect(),
        metric: state.schema.metric,
        rows: counts.visible(),
        expired_rows: counts.expired,
        soft_deleted_rows: counts.soft_deleted,
        live_bytes: view.tail.live_bytes + counts.segment_bytes,
        purges_soft_deleted: state.settings().merging.purge_soft_deleted == Some(true),
        segments: segment_stats(state, counts.segment_rows, segment_bytes, &policy),
        tail_rows: view.tail.live_rows,
        tail_bytes: view.tail.live_bytes,
        tail_memory_bytes: view.tail.memory_bytes,
        wal_blocks: (
            state.blocks.len() as u64,
            blocks.map(|block| block.bytes).sum(),
        ),
        floor: state.floor,
        claims: claims
            .map(|(seq, kind)| (*seq, claim_name(*kind)))
            .collect(),
        debt_bytes: pick::debt(state, &policy),
        compaction,
    }
}

fn segment_stats(state: &State, rows: u64, segment_bytes: &[u64], policy: &Policy) -> SegmentStats {
    let mut stats = SegmentStats {
        count: state.segments.len() as u64,
        rows,
        ..SegmentStats::default()
    };
    let mut total_rows = 0;
    for (segment, live_bytes) in state.segments.iter().zip(segment_bytes) {
        total_rows += segment.rows;
        stats.document_bytes += segment.parquet.bytes;
        stats.index_bytes += segment.index.bytes;
        stats.logical_bytes += segment.logical_bytes;
        let level = stats.levels.entry(policy.level(segment)).or_default();
        level.segments += 1;
        level.rows += segment.live_rows();
        level.logical_bytes += live_bytes;
    }
    stats.index_bytes += state.vector_index_bytes();
    stats.deleted_rows = total_rows.saturating_sub(rows);
    stats
}

fn claim_name(claim: ClaimKind) -> &'static str {
    match claim {
        ClaimKind::Flush => "flush",
        ClaimKind::Write => "write",
        ClaimKind::IndexBuild => "index_build",
        ClaimKind::Compact => "compact",
    }
}
