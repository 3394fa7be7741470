//! The parameters of a build, and the sizes that follow from them.

use super::assign::LEAF_BITS;
use crate::kernel::codes::DIMS_STEP;
use crate::leaves::block::block_bytes;
use crate::leaves::directory::Directory;
use crate::leaves::tree::Tree;
use crate::rabitq::BLOCK_ROWS;
use crate::types::DistanceMetric;

/// Rows per leaf, not counting those spilled to it.
const LEAF_ROWS: usize = 64;
/// Maximum number of leaves, in square roots of the rows. From a few million rows on, ranking more leaves costs more than scanning
/// larger ones.
const MAX_LEAVES_PER_ROOT: usize = 24;
/// Maximum number of leaves to train. Training may add a few, which an assignment must still be able to name.
const MAX_LEAVES: usize = 1 << (LEAF_BITS - 1);
/// Rows per leaf that suffice for a good mean.
pub(super) const MIN_REFINING_ROWS: usize = 40;
/// Sampled rows per leaf.
pub(super) const SAMPLE_ROWS_PER_LEAF: usize = 16;
/// Minimum sample size, which the mean and the pilots need.
pub(super) const MIN_SAMPLE_ROWS: usize = 4_096;
/// Copies of the centroids, as `f32`, that a build holds at once.
const CENTROID_COPIES: usize = 4;
/// Bytes that a build holds for each row: its number, its assignment, and its share of the spills that are listed by leaf.
const BYTES_PER_ROW: usize = 24;
/// A run of leaves takes the memory divided by this.
const RUN_DIVISOR: usize = 3;
/// Maximum runs of leaves, each of which reads all rows, if a row lies in so many leaves.
const MAX_RUNS: usize = 16;
const LEAVES_PER_ROW: usize = 3;

/// The parameters of a build.
#[derive(Debug, Clone, Copy)]
pub struct BuildOptions {
    /// The metric.
    pub metric: DistanceMetric,
    /// Components of a vector, at least 1.
    pub dims: usize,
    /// Number of rows, at least 1. Above [`Self::max_rows`], the build exceeds its memory.
    pub rows: u32,
    /// The seed of the rotation and the samples.
    pub seed: u64,
    /// The working memory, beside that for a few thousand vectors. Less means fewer leaves and more passes. A leaf is
    /// always written whole, even a huge one of duplicates.
    pub memory_bytes: usize,
}

impl BuildOptions {
    /// The most rows that one index can be built of within `memory_bytes`.
    pub fn max_rows(memory_bytes: usize) -> u32 {
        u32::try_from(memory_bytes / 2 / BYTES_PER_ROW).unwrap_or(u32::MAX)
    }

    /// The most rows of `dims` components that one index should have: they fit `memory_bytes`, and take a bounded number of passes.
    pub fn max_rows_at(memory_bytes: usize, dims: usize) -> u32 {
        let row_bytes = LEAVES_PER_ROW * block_bytes(dims.next_multiple_of(DIMS_STEP)) / BLOCK_ROWS;
        let rows = memory_bytes / RUN_DIVISOR / row_bytes * MAX_RUNS;
        Self::max_rows(memory_bytes).min(u32::try_from(rows).unwrap_or(u32::MAX))
    }

    /// The most rows of `dims` components that a partition should have: beyond them, `memory_bytes` has room for less than half of
    /// their centroids.
    pub fn max_partition_rows(memory_bytes: usize, dims: usize) -> u32 {
        let centroid_bytes = size_of::<f32>() * dims.next_multiple_of(DIMS_STEP);
        let rows = 2 * LEAF_ROWS * (memory_bytes / centroid_bytes / 3 / CENTROID_COPIES).max(1);
        Self::max_rows_at(memory_bytes, dims).min(u32::try_from(rows).unwrap_or(u32::MAX))
    }

    /// The number of rows for each one that refines the centroids.
    pub(super) fn refinement_stride(&self) -> usize {
        (self.rows as usize / self.leaves() / MIN_REFINING_ROWS).max(1)
    }

    pub(super) fn padded_dims(&self) -> usize {
        self.dims.next_multiple_of(DIMS_STEP)
    }

    /// The number of leaves to train. Their centroids take at most a third of the memory.
    pub(super) fn leaves(&self) -> usize {
        let max_leaves = self.vectors_in_memory() / 3 / CENTROID_COPIES;
        leaves_for(self.rows).min(max_leaves).max(1)
    }

    /// The number of leaves to train for rows that are appended to `base`.
    pub(super) fn leaves_added_to(&self, base: &Directory) -> usize {
        self.share_of_leaves(base.rows, base.leaves(), |rows| {
            Self { rows, ..*self }.leaves()
        })
    }

    /// The number of leaves to train for a tree, whose partitions each hold only their own.
    pub(super) fn tree_leaves(&self, base: Option<&Tree>) -> usize {
        match base {
            Some(base) => self.share_of_leaves(base.rows, base.outlier_leaf() as usize, leaves_for),
            None => leaves_for(self.rows),
        }
    }

    /// The share of appended rows in the leaves that all rows would get.
    fn share_of_leaves(
        &self,
        base_rows: u32,
        base_leaves: usize,
        leaves_for: impl Fn(u32) -> usize,
    ) -> usize {
        let rows = self.rows.saturating_add(base_rows);
        let share = leaves_for(rows) * self.rows as usize / rows.max(1) as usize;
        // Even twice as many could still be named beside those of the base.
        share
            .min(MAX_LEAVES.saturating_sub(base_leaves / 2) / 2)
            .max(1)
    }

    /// The size of the sample, which takes at most half of the memory.
    pub(super) fn sample_rows(&self) -> usize {
        (SAMPLE_ROWS_PER_LEAF * self.leaves())
            .min(self.vectors_in_memory() / 2)
            .max(MIN_SAMPLE_ROWS)
    }

    /// The bytes of leaves that one pass writes.
    pub(super) fn run_bytes(&self) -> u64 {
        (self.memory_bytes / RUN_DIVISOR) as u64
    }

    pub(super) fn vectors_in_memory(&self) -> usize {
        self.memory_bytes / (size_of::<f32>() * self.padded_dims())
    }
}

/// The number of leaves that suits `n_rows`.
fn leaves_for(n_rows: u32) -> usize {
    let n_rows = n_rows as usize;
    (n_rows / LEAF_ROWS)
        .min(MAX_LEAVES_PER_ROOT * n_rows.isqrt())
        .clamp(1, MAX_LEAVES)
}
