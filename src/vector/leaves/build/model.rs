//! The first passes of a build: a sample yields the space and first centroids, and the rows then refine these.

use std::ops::RangeInclusive;
use std::sync::Arc;

use super::clustering::{Clustering, FixedCentroids, Sums};
use super::options::BuildOptions;
use crate::clustering::outliers;
use crate::clustering::rng::SplitMix64;
use crate::executor::RangeExecutor;
use crate::ivf::build::space;
use crate::kernel::norm_squared;
use crate::leaves::directory::Directory;
use crate::leaves::ranking::Stage;
use crate::rabitq::Space;

/// Number of pilot queries. At a miss rate of 1 %, the fewest miss only fifty neighbours, so the miss rate that they calibrate varies up to
/// twofold between builds. A large index takes one for every so many rows, since training then outweighs their cost.
const PILOTS: RangeInclusive<usize> = 512..=2_048;
const ROWS_PER_PILOT: usize = 384;
/// Pilots take no part in training, so they are at most the sample divided by this.
const PILOT_SAMPLE_DIVISOR: usize = 8;
/// Groups of centroids that are scanned for a row, in square roots of their number, and leaves that are then scored.
const GROUPS_PER_ROOT: usize = 2;
const SCORED_LEAVES: usize = 12;
/// A centroid that is added to an index must win this share of the rows that it was trained for. Where the index has
/// similar rows, its own centroids win most of them.
pub(super) const MIN_WON_SHARE: f32 = 0.25;

/// The ranking that finds the nearest centroid of a row among `n_groups`.
pub(super) fn nearest_stage(n_groups: usize) -> Stage {
    Stage {
        n_groups: GROUPS_PER_ROOT * n_groups.isqrt(),
        n_scored: SCORED_LEAVES,
        n_ranked: 1,
    }
}

/// Places `vectors`, `[n, dims]`, into `[n, padded_dims]`.
pub(super) fn place(space: &Space, vectors: &[f32]) -> Vec<f32> {
    let (dims, padded_dims) = (space.dims(), space.padded_dims());
    let mut placed = vec![0.0; vectors.len() / dims * padded_dims];
    for (vector, placed) in vectors
        .chunks_exact(dims)
        .zip(placed.chunks_exact_mut(padded_dims))
    {
        space.place(vector, placed);
    }
    placed
}

/// All that is learned from the rows before they are assigned.
#[derive(Debug)]
pub(super) struct Model {
    pub(super) space: Space,
    pub(super) clustering: Clustering,
    /// The squared norm of a placed row beyond which it is an outlier.
    max_norm_squared: f32,
    /// The number of rows for each one that refines the centroids.
    refinement_stride: usize,
    /// The refining rows that a trained centroid needs.
    pub(super) min_leaf_rows: u32,
    /// The rows that serve as pilot queries: the ordinal and the vector of each, by ordinal.
    pub(super) pilots: Vec<(u32, Vec<f32>)>,
}

impl Model {
    /// The index that the rows are appended to, if any.
    pub(super) fn base(&self) -> Option<&Directory> {
        Some(&self.clustering.fixed.as_ref()?.directory)
    }

    pub(super) fn is_outlier(&self, placed: &[f32]) -> bool {
        norm_squared(placed) > self.max_norm_squared
    }

    /// Whether a row moves its centroid. A pilot that had drawn one towards itself would be an easier query than real ones.
    fn refines(&self, ordinal: u32) -> bool {
        // Drawn at random, since the kinds of rows may take turns.
        SplitMix64::new(ordinal.into()).next_below(self.refinement_stride) == 0
            && (self.pilots.binary_search_by_key(&ordinal, |pilot| pilot.0)).is_err()
    }

    /// Adds each of `vectors`, `[n, dims]`, to the sums of its nearest centroid. They begin at the ordinal `first_ordinal`.
    pub(super) fn accumulate(
        &self,
        first_ordinal: usize,
        vectors: &[f32],
        sums: &mut Sums,
        executor: &impl RangeExecutor,
    ) {
        let stage = nearest_stage(self.clustering.groups());
        let (dims, padded_dims) = (self.space.dims(), self.space.padded_dims());
        let task_outputs = executor.run(vectors.len() / dims, |task_rows| {
            let (placed, mut probes) = (
                place(
                    &self.space,
                    &vectors[task_rows.start * dims..task_rows.end * dims],
                ),
                Vec::new(),
            );
            let rows = placed
                .chunks_exact(padded_dims)
                .zip((first_ordinal + task_rows.start) as u32..);
            let nearest = rows.map(|(row, ordinal)| {
                (self.refines(ordinal) && !self.is_outlier(row)).then(|| {
                    self.clustering.rank(row, stage, &mut probes);
                    probes[0]
                })
            });
            (nearest.collect::<Vec<_>>(), placed)
        });
        // In the order of the rows, so that the sums do not depend on the parts.
        for (nearest, placed) in task_outputs {
            for (probe, row) in nearest.into_iter().zip(placed.chunks_exact(padded_dims)) {
                if let Some(probe) = probe {
                    sums.add(probe.leaf, row, probe.centroid_distance);
                }
            }
        }
    }
}

/// Rows drawn evenly from a stream.
#[derive(Debug)]
pub(super) struct Sample {
    options: BuildOptions,
    base: Option<Arc<Directory>>,
    ordinals: Vec<u32>,
    /// `[n, padded_dims]`, so that the rows can be placed where they lie.
    vectors: Vec<f32>,
}

impl Sample {
    pub(super) fn new(options: BuildOptions, base: Option<Arc<Directory>>) -> Self {
        let ordinals = SplitMix64::new(options.seed)
            .stratified_sample(options.sample_rows(), options.rows as usize);
        let vectors = Vec::with_capacity(ordinals.len() * options.padded_dims());
        Self {
            options,
            base,
            ordinals,
            vectors,
        }
    }

    /// Takes its share of `vectors`, `[n, dims]`, which begin at the ordinal `first_ordinal`.
    pub(super) fn push(&mut self, first_ordinal: usize, vectors: &[f32]) {
        let (dims, padded_dims) = (self.options.dims, self.options.padded_dims());
        for ordinal in &self.ordinals[self.vectors.len() / padded_dims..] {
            let Some(vector) = vectors
                .chunks_exact(dims)
                .nth(*ordinal as usize - first_ordinal)
            else {
                return;
            };
            self.vectors.extend_from_slice(vector);
            self.vectors
                .extend(std::iter::repeat_n(0.0, padded_dims - dims));
        }
    }

    pub(super) fn into_model(self) -> Model {
        let Self {
            options,
            base,
            ordinals,
            mut vectors,
        } = self;
        let (dims, padded_dims, seed) = (options.dims, options.padded_dims(), options.seed);
        let vector = |index: u32| &vectors[index as usize * padded_dims..][..dims];
        let read_row = |index: u32, out: &mut [f32]| out.copy_from_slice(vector(index));
        let (space, n_pilots, n_leaves) = match &base {
            Some(base) => (base.space.clone(), 0, options.leaves_added_to(base)),
            None => (
                space(options.metric, dims, ordinals.len() as u32, seed, read_row),
                count_pilots(options.rows as usize, ordinals.len()),
                options.leaves(),
            ),
        };
        let pilots = SplitMix64::new(seed)
            .stratified_sample(n_pilots, ordinals.len())
            .into_iter();
        let pilots = pilots
            .map(|index| (ordinals[index as usize], vector(index).to_vec()))
            .collect();
        let mut raw_vector = vec![0.0; dims];
        for row in vectors.chunks_exact_mut(padded_dims) {
            raw_vector.copy_from_slice(&row[..dims]);
            space.place(&raw_vector, row);
        }
        let max_norm_squared = outliers::remove(&mut vectors, padded_dims);
        let refinement_stride = options.refinement_stride();
        let leaf_rows = (options.rows as usize / n_leaves / refinement_stride) as f32;
        let min_leaf_rows = base.as_ref().map_or(0.0, |_| MIN_WON_SHARE * leaf_rows);
        let fixed = base.map(FixedCentroids::new);
        Model {
            space,
            clustering: Clustering::seed(vectors, padded_dims, n_leaves, seed, fixed),
            max_norm_squared,
            refinement_stride,
            min_leaf_rows: (min_leaf_rows as u32).max(1),
            pilots,
        }
    }
}

/// The number of pilots for an index of `n_rows`, drawn from a sample of `n_sampled`.
fn count_pilots(n_rows: usize, n_sampled: usize) -> usize {
    let n_wanted = (n_rows / ROWS_PER_PILOT).clamp(*PILOTS.start(), *PILOTS.end());
    n_wanted.min(n_sampled.div_ceil(PILOT_SAMPLE_DIVISOR))
}

#[cfg(test)]
mod tests {
    use super::count_pilots;

    #[test]
    fn pilots_grow_with_the_rows_within_limits_and_stay_few_in_the_sample() {
        for (n_rows, n_sampled, expected) in [
            (1, 1, 1),
            (1_000, 1_000, 125),
            (100_000, 25_000, 512),
            (384_000, 96_000, 1_000),
            (10_000_000, 500_000, 2_048),
            (10_000_000, 4_096, 512),
        ] {
            assert_eq!(count_pilots(n_rows, n_sampled), expected, "{n_rows} rows");
        }
    }
}
