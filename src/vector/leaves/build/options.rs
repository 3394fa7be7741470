//! The parameters of a build, and the sizes that follow from them.

use crate::kernel::codes::DIMS_STEP;
use crate::leaves::tree::Tree;
use crate::types::DistanceMetric;

/// Rows per leaf, not counting those spilled to it: in a small tree, and in a large one.
const LEAF_ROWS_MIN: usize = 64;
const LEAF_ROWS_MAX: usize = 128;
/// Between those sizes, the leaves in square roots of the rows. From a few million rows on, ranking more leaves costs more than
/// scanning larger ones.
const LEAVES_PER_ROOT: usize = 24;
/// The centroids of a partition, as `f32`, take at most the memory divided by this: a task holds four copies in a third of it.
const CENTROID_MEMORY_DIVISOR: usize = 12;
/// The number of leaves that a tree must stay below, also through appends.
const LEAVES_MAX: usize = 1 << 30;

/// The parameters of a build.
#[derive(Debug, Clone, Copy)]
pub struct BuildOptions {
    /// The metric.
    pub metric: DistanceMetric,
    /// Components of a vector, at least 1.
    pub dims: usize,
    /// Number of rows, at least 1.
    pub rows: u32,
    /// The seed of the rotation and the samples.
    pub seed: u64,
    /// The working memory, beside that for a few thousand vectors. A leaf is always written whole, even a huge one of duplicates.
    pub memory_bytes: usize,
}

impl BuildOptions {
    /// The most rows of `dims` components that a partition should have, so that their centroids fit `memory_bytes`.
    pub fn max_partition_rows(memory_bytes: usize, dims: usize) -> u64 {
        let n_centroids = memory_bytes / vector_bytes(dims) / CENTROID_MEMORY_DIVISOR;
        (LEAF_ROWS_MIN * n_centroids.max(1)) as u64
    }

    /// The number of leaves to train. Appended rows get their share of the leaves that all rows would get.
    pub(super) fn leaves(&self, base: Option<&Tree>) -> usize {
        let Some(base) = base else {
            return leaves_for(self.rows);
        };
        let rows = self.rows.saturating_add(base.rows);
        let share = leaves_for(rows) * self.rows as usize / rows.max(1) as usize;
        // Training may add some, and fillers complete each group.
        let room = LEAVES_MAX.saturating_sub(base.outlier_leaf() as usize) / 4;
        share.min(room).max(1)
    }

    pub(super) fn vectors_in_memory(&self) -> usize {
        self.memory_bytes / vector_bytes(self.dims)
    }
}

fn vector_bytes(dims: usize) -> usize {
    size_of::<f32>() * dims.next_multiple_of(DIMS_STEP)
}

/// The number of leaves that suits `n_rows`.
fn leaves_for(n_rows: u32) -> usize {
    let n_rows = n_rows as usize;
    (LEAVES_PER_ROOT * n_rows.isqrt())
        .clamp(n_rows / LEAF_ROWS_MAX, n_rows / LEAF_ROWS_MIN)
        .max(1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn leaves_stay_small_at_any_size() {
        for (rows, leaf_rows) in [
            (1_000_000, 64),
            (5_000_000, 93),
            (50_000_000, 128),
            (1 << 31, 128),
        ] {
            let options = BuildOptions {
                metric: DistanceMetric::Cosine,
                dims: 64,
                rows,
                seed: 1,
                memory_bytes: 1 << 20,
            };
            assert_eq!(rows as usize / options.leaves(None), leaf_rows);
        }
    }
}
