//! All that the tasks of a tree's build have in common, learned from a small sample.

use std::ops::RangeInclusive;

use super::bias::bias;
use super::clustering::Clustering;
use super::options::BuildOptions;
use crate::clustering::outliers;
use crate::clustering::rng::SplitMix64;
use crate::error::Result;
use crate::ivf::build::space;
use crate::kernel::{distance_squared, norm_squared};
use crate::leaves::bytes::{Reader, put_space, put_words};
use crate::leaves::stop::{CALIBRATED_MISS_RATES, StopThresholds};
use crate::leaves::tree::{Group, RootFields, RootKind, StoredLeaf, Tree, Tuning};
use crate::rabitq::Space;
use crate::types::DistanceMetric;

/// Minimum sample size, which the mean and the calibration queries need.
const MIN_SAMPLE_ROWS: usize = 4_096;
/// The rows for each leaf that seed the centroids, and that suffice for a good mean.
const SEEDING_ROWS: usize = 16;
const REFINING_ROWS: usize = 40;
/// A centroid that is added to an index must win this share of the rows that it was trained for. Where the index has
/// similar rows, its own centroids win most of them.
const MIN_WON_SHARE: f32 = 0.25;
/// The stop threshold of an index grows with this power of its leaves as centroids are added. Measured on text embeddings that drift.
const STOP_THRESHOLD_EXPONENT: f32 = 0.75;
/// Calibration queries: at most the sample divided by the first number, and the second.
const CALIBRATION_SAMPLE_DIVISOR: usize = 8;
const MAX_CALIBRATION_QUERIES: usize = 1_024;
/// Sampled rows for each parent: the fewest, and as many as are useful.
const ROWS_PER_PARENT: RangeInclusive<usize> = 16..=96;
/// The fewest parents of a partition, so that all get about as many rows.
const PARENTS_PER_PARTITION: usize = 4;

/// A pass over all rows, and the work of the partitions that follows it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Round {
    /// A sample goes to the parents, and each is replaced by its children.
    Seed,
    /// A sample goes to the centroids, which move to its means.
    Refine,
    /// Every row is coded for its leaves.
    Fill,
}

impl Round {
    /// The rounds of a build. The first refinement halves the probes of a search, and the second saves another fifth.
    pub const ALL: [Self; 4] = [Self::Seed, Self::Refine, Self::Refine, Self::Fill];
}

/// The coarse centroids that the first round divides.
#[derive(Debug)]
pub struct Parents {
    /// The centroids.
    pub groups: Vec<Group>,
    /// The first of them in each partition.
    pub starts: Vec<u32>,
}

/// The terms of one build.
#[derive(Debug, Clone)]
pub struct TreePlan {
    pub(super) space: Space,
    pub(super) query_norm: f32,
    /// The squared norm of a placed row beyond which it is an outlier.
    pub(super) max_norm_squared: f32,
    pub(super) seed: u32,
    /// The rows to add, and the centroids to train for them.
    pub(super) n_rows: u32,
    pub(super) n_leaves: u32,
    /// The centroids of the tree that the rows are appended to, fillers aside; 0 without one.
    pub(super) n_base_leaves: u32,
    /// Taken from the base, or else unknown until the plan is calibrated.
    pub(super) tuning: Tuning,
    /// The rows that serve as calibration queries: the number and the vector of each, by number.
    pub(super) calibration_queries: Vec<(u32, Vec<f32>)>,
}

impl TreePlan {
    /// The rows that [`Self::new`] should get, if there are as many.
    pub fn sample_rows(options: BuildOptions, base: Option<&Tree>, n_partitions: usize) -> usize {
        let n_parents = count_parents(options.leaves(base), n_partitions);
        let n_useful = ROWS_PER_PARENT.end() * n_parents;
        n_useful
            .min(options.vectors_in_memory() / 3)
            .max(MIN_SAMPLE_ROWS)
    }

    /// Plans a tree of about `n_partitions`, or the addition of so many to `base`. The sample has the ascending numbers of
    /// some rows, and their `vectors`, `[rows, dims]`.
    ///
    /// # Panics
    /// If the sample is empty.
    pub fn new(
        options: BuildOptions,
        base: Option<&Tree>,
        (rows, vectors): (&[u32], Vec<f32>),
        n_partitions: usize,
    ) -> (Self, Parents) {
        let (dims, seed) = (options.dims, options.seed);
        let vector = |index: u32| &vectors[index as usize * dims..][..dims];
        let read_row = |index: u32, out: &mut [f32]| out.copy_from_slice(vector(index));
        let (space, n_queries) = match base {
            Some(base) => (base.space.clone(), 0),
            None => (
                space(options.metric, dims, rows.len() as u32, seed, read_row),
                MAX_CALIBRATION_QUERIES.min(rows.len().div_ceil(CALIBRATION_SAMPLE_DIVISOR)),
            ),
        };
        let calibration_queries = SplitMix64::new(seed).stratified_sample(n_queries, rows.len());
        let calibration_queries = calibration_queries
            .into_iter()
            .map(|index| (rows[index as usize], vector(index).to_vec()));
        let (calibration_queries, mut placed) =
            (calibration_queries.collect(), space.place_all(&vectors));
        drop(vectors);
        let max_norm_squared = outliers::remove(&mut placed, space.padded_dims());
        let plan = Self {
            query_norm: base.map_or_else(|| query_norm(&space, &placed), |base| base.query_norm),
            space,
            max_norm_squared,
            seed: seed as u32,
            n_rows: options.rows,
            n_leaves: options.leaves(base) as u32,
            n_base_leaves: base.map_or(0, |base| base.n_ranked().max(1) as u32),
            tuning: base.map(|base| base.tuning).unwrap_or_default(),
            calibration_queries,
        };
        let parents = plan.train_parents(&placed, n_partitions);
        (plan, parents)
    }

    /// Plans a copy of `base` without new rows, which takes only the last round.
    pub fn without_rows(base: &Tree) -> Self {
        Self {
            space: base.space.clone(),
            query_norm: base.query_norm,
            max_norm_squared: f32::INFINITY,
            seed: 0,
            n_rows: 0,
            n_leaves: 1,
            n_base_leaves: base.n_ranked().max(1) as u32,
            tuning: base.tuning,
            calibration_queries: Vec::new(),
        }
    }

    fn train_parents(&self, sample: &[f32], n_partitions: usize) -> Parents {
        let dims = self.space.padded_dims();
        let n_rows = sample.len() / dims;
        let count = count_parents(self.n_leaves as usize, n_partitions)
            .min(n_rows / ROWS_PER_PARENT.start());
        let clustering = Clustering::parents(sample, dims, count.max(1), self.seed.into());
        let (mut starts, mut n_before) = (Vec::new(), 0);
        for (parent, size) in (0..).zip(&clustering.sizes) {
            let size = *size as usize;
            if (n_before + size / 2) * n_partitions >= starts.len() * n_rows
                && starts.len() < n_partitions
            {
                starts.push(parent);
            }
            n_before += size;
        }
        Parents {
            groups: self.groups(clustering),
            starts,
        }
    }

    /// The space of the tree.
    pub fn space(&self) -> &Space {
        &self.space
    }

    /// Whether the rows are appended to a tree.
    pub(super) fn has_base(&self) -> bool {
        self.n_base_leaves > 0
    }

    pub(super) fn is_outlier(&self, placed: &[f32]) -> bool {
        norm_squared(placed) > self.max_norm_squared
    }

    /// The number of rows for each one that takes part in a round.
    pub(super) fn stride(&self, round: Round) -> usize {
        let leaf_rows = (self.n_rows / self.n_leaves) as usize;
        match round {
            Round::Seed => (leaf_rows / SEEDING_ROWS).max(1),
            Round::Refine => (leaf_rows / REFINING_ROWS).max(1),
            Round::Fill => 1,
        }
    }

    /// Whether a row takes part in a round. A calibration query that had drawn a centroid towards itself would be an easier query than real ones.
    pub(super) fn takes(&self, round: Round, row: u32) -> bool {
        let is_drawn = || {
            SplitMix64::new(u64::from(row) << 2 | round as u64).next_below(self.stride(round)) == 0
        };
        round == Round::Fill
            || (is_drawn()
                && self
                    .calibration_queries
                    .binary_search_by_key(&row, |query| query.0)
                    .is_err())
    }

    /// The refining rows that a centroid needs to stay.
    pub(super) fn min_leaf_rows(&self) -> u32 {
        let leaf_rows = (self.n_rows / self.n_leaves) as usize / self.stride(Round::Refine);
        let share = if self.has_base() { MIN_WON_SHARE } else { 0.0 };
        ((share * leaf_rows as f32) as u32).max(1)
    }

    /// Trained centroids as queries rank them.
    pub(super) fn groups(&self, clustering: Clustering) -> Vec<Group> {
        let biases = clustering
            .points_and_spreads()
            .map(|(point, spread)| bias(&self.space, self.query_norm, point, spread));
        let biases = biases.collect();
        let mut centroids = clustering.centroids;
        centroids.set_biases(biases);
        Group::split(&centroids)
    }

    /// The fields of the root of a tree of `n_rows`.
    pub(super) fn root_fields(&self, n_rows: u32, outliers: StoredLeaf) -> RootFields {
        RootFields {
            space: self.space.clone(),
            rows: n_rows,
            query_norm: self.query_norm,
            tuning: self.tuning,
            outliers,
        }
    }

    /// Opens a tree without leaves or pages, given the [part](RootKind::encode_part) of each partition. Errors: `Corrupted`.
    pub fn open_centroids(&self, kind: RootKind, parts: &[Vec<u8>]) -> Result<Tree> {
        let fields = self.root_fields(self.n_rows, StoredLeaf::default());
        let root = fields.encode(parts);
        Tree::from_root(kind, self.space.metric(), self.space.dims(), &root)
    }

    /// Encodes the root of a tree of `n_rows`, given the [part](RootKind::encode_part) of each partition. Errors: `Corrupted`.
    pub fn encode_root(
        &self,
        kind: RootKind,
        n_rows: u32,
        parts: &[Vec<u8>],
        outliers: StoredLeaf,
    ) -> Result<Vec<u8>> {
        let mut fields = self.root_fields(n_rows, outliers);
        let tree = self.open_centroids(kind, parts)?;
        // Calibration queries would need all vectors of the base.
        if self.has_base() {
            let growth =
                (tree.n_ranked() as f32 / self.n_base_leaves as f32).powf(STOP_THRESHOLD_EXPONENT);
            fields
                .tuning
                .stop_threshold
                .0
                .iter_mut()
                .for_each(|stop_threshold| *stop_threshold *= growth);
        }
        Ok(fields.encode(parts))
    }

    /// Encodes the plan, for the tasks of its build.
    pub fn to_bytes(&self) -> Vec<u8> {
        let mut bytes = Vec::new();
        put_space(&mut bytes, &self.space);
        put_words(
            &mut bytes,
            [
                self.query_norm.to_bits(),
                self.max_norm_squared.to_bits(),
                self.seed,
            ],
        );
        put_words(&mut bytes, [self.n_rows, self.n_leaves, self.n_base_leaves]);
        put_words(&mut bytes, self.tuning.stop_threshold.0.map(f32::to_bits));
        put_words(&mut bytes, [self.tuning.max_spill_cost.into()]);
        for (row, vector) in &self.calibration_queries {
            put_words(&mut bytes, [*row]);
            put_words(&mut bytes, vector.iter().map(|x| x.to_bits()));
        }
        bytes
    }

    /// Decodes a plan for vectors of `dims` components, at least 1. Errors: `Corrupted`.
    pub fn from_bytes(metric: DistanceMetric, dims: usize, bytes: &[u8]) -> Result<Self> {
        let mut reader = Reader(bytes);
        let mut plan = Self {
            space: reader.space(metric, dims)?,
            query_norm: reader.floats(1)?[0],
            max_norm_squared: f32::from_bits(reader.read_u32()?),
            seed: reader.read_u32()?,
            n_rows: reader.read_u32()?,
            n_leaves: reader.read_u32()?.max(1),
            n_base_leaves: reader.read_u32()?,
            tuning: Tuning {
                stop_threshold: StopThresholds(
                    reader.floats(CALIBRATED_MISS_RATES)?.as_chunks().0[0],
                ),
                max_spill_cost: reader.read_u32()? as u16,
            },
            calibration_queries: Vec::new(),
        };
        while !reader.0.is_empty() {
            plan.calibration_queries
                .push((reader.read_u32()?, reader.floats(dims)?));
        }
        Ok(plan)
    }
}

fn count_parents(n_leaves: usize, n_partitions: usize) -> usize {
    n_leaves
        .isqrt()
        .max(PARENTS_PER_PARTITION * n_partitions)
        .min(n_leaves)
}

/// Under dot product the longest rows are the nearest, so queries are scaled to the longest of a placed sample.
fn query_norm(space: &Space, sample: &[f32]) -> f32 {
    if space.metric() != DistanceMetric::DotProduct {
        return 0.0;
    }
    let squares = sample
        .chunks_exact(space.padded_dims())
        .map(|row| distance_squared(row, space.origin()));
    squares.fold(0.0, f32::max).sqrt()
}
