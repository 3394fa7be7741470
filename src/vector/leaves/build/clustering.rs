//! The centroids while they are trained: seeded from a sample, then moved to the means of their rows.

use std::sync::Arc;

use super::bias;
use crate::clustering::kmeans::{self, Lloyd, chosen_rows};
use crate::clustering::rng::SplitMix64;
use crate::kernel::distance_squared;
use crate::leaves::centroids::Centroids;
use crate::leaves::directory::Directory;
use crate::leaves::order::order;
use crate::leaves::ranking::{Probe, Ranking, Stage};
use crate::rabitq::{CodeQuery, RowCodeBits};

/// Sampled rows that train each parent.
const ROWS_PER_PARENT: usize = 256;
/// Parents that are scored to find the nearest.
const SCORED_PARENTS: usize = 12;
/// K-means iterations among the children of a parent.
const CHILD_ITERATIONS: usize = 4;
/// The bias of a leaf for its rows, in mean squared distances of its rows. A wide leaf has its centroid near the middle of the
/// data, and without a bias would attract ever more rows.
pub(super) const SPREAD_BIAS: f32 = 0.3;
/// The squared error of 4-bit centroids, relative to the spread of the leaves, above which they get 8 bits.
const MAX_ERROR_SHARE: f64 = 0.05;

/// The centroids of an index that rows are appended to. They stay where they are, since its entries are coded around them.
#[derive(Debug)]
pub(super) struct FixedCentroids {
    pub(super) directory: Arc<Directory>,
    /// The centroids of that directory, in whole groups.
    centroids: Centroids,
    /// The mean squared distance of the rows of each.
    pub(super) spreads: Vec<f32>,
}

impl FixedCentroids {
    pub(super) fn new(directory: Arc<Directory>) -> Self {
        let centroids = directory.centroids.in_whole_groups();
        Self {
            spreads: bias::spreads(&directory.space, directory.query_norm, &centroids),
            centroids,
            directory,
        }
    }
}

/// Centroids in their order of storage: the fixed ones, if any, then those that are trained.
#[derive(Debug)]
pub(super) struct Clustering {
    pub(super) dims: usize,
    pub(super) fixed: Option<FixedCentroids>,
    /// All centroids as their codes decode, `[n, dims]`.
    points: Vec<f32>,
    centroids: Centroids,
}

impl Clustering {
    /// Trains about `count` centroids on a sample, `[n, dims]`: first parents, then the children of each.
    pub(super) fn seed(
        sample: Vec<f32>,
        dims: usize,
        count: usize,
        seed: u64,
        fixed: Option<FixedCentroids>,
    ) -> Self {
        let (n_rows, n_parents) = (sample.len() / dims, count.isqrt());
        let max_copied_rows = (n_rows / 4).max(ROWS_PER_PARENT);
        let copy_rows = |rows: &[u32], count: usize| {
            let chosen_indexes =
                SplitMix64::new(seed).stratified_sample(count.min(max_copied_rows), rows.len());
            let chosen_indexes: Vec<u32> = chosen_indexes
                .into_iter()
                .map(|index| rows[index as usize])
                .collect();
            chosen_rows(&sample, dims, &chosen_indexes)
                .collect::<Vec<_>>()
                .concat()
        };
        let all_rows: Vec<u32> = (0..n_rows as u32).collect();
        let mut parents = Lloyd::start(&sample, dims, n_parents, seed);
        let parent_sample = copy_rows(&all_rows, ROWS_PER_PARENT * n_parents);
        parents.centroids =
            kmeans::centroids(&parent_sample, dims, n_parents, seed, kmeans::ITERATIONS);
        drop(parent_sample);
        parents.assign();
        let mut members = vec![Vec::new(); parents.clusters()];
        for (parent, row) in parents.nearest.iter().zip(all_rows) {
            members[*parent as usize].push(row);
        }
        let mut means = Means::default();
        for members in members.iter().filter(|members| !members.is_empty()) {
            let n_children = (count * members.len()).div_ceil(n_rows);
            train_children(
                &copy_rows(members, members.len()),
                dims,
                n_children,
                seed,
                &mut means,
            );
        }
        drop(sample);
        Self::new(means, dims, fixed)
    }

    /// Trains up to `count` centroids on a sample, `[n, dims]`, by exhaustive comparison. Returns the rows of each too.
    pub(super) fn parents(
        sample: &[f32],
        dims: usize,
        count: usize,
        seed: u64,
    ) -> (Self, Vec<usize>) {
        let mut means = Means::default();
        train_children(sample, dims, count, seed, &mut means);
        let parents = Self::new(means, dims, None);
        let (mut sizes, mut probes) = (vec![0; parents.len()], Vec::new());
        let stage = Stage {
            n_groups: parents.groups(),
            n_scored: SCORED_PARENTS,
            n_ranked: 1,
        };
        for row in sample.chunks_exact(dims) {
            parents.rank(row, stage, &mut probes);
            sizes[probes[0].leaf as usize] += 1;
        }
        (parents, sizes)
    }

    /// Orders and quantizes centroids.
    pub(super) fn new(unordered: Means, dims: usize, fixed: Option<FixedCentroids>) -> Self {
        let Means { vectors, spreads } = unordered;
        let none = Centroids::empty(dims, RowCodeBits::Four);
        let base = fixed.as_ref().map_or(&none, |fixed| &fixed.centroids);
        let order = order(&vectors, dims, 0);
        let means = chosen_rows(&vectors, dims, &order)
            .collect::<Vec<_>>()
            .concat();
        drop(vectors);
        let fixed_spreads = fixed.iter().flat_map(|fixed| &fixed.spreads);
        let biases: Vec<f32> = fixed_spreads
            .chain(order.iter().map(|leaf| &spreads[*leaf as usize]))
            .map(|spread| SPREAD_BIAS * spread)
            .collect();
        let mut points = base.points_followed_by(&means);
        let mut centroids = base.extended(&mut points, biases.clone());
        if fixed.is_none() {
            let pairs = means.chunks_exact(dims).zip(points.chunks_exact(dims));
            let error: f64 = pairs
                .map(|(mean, point)| f64::from(distance_squared(mean, point)))
                .sum();
            if error > MAX_ERROR_SHARE * spreads.into_iter().map(f64::from).sum::<f64>() {
                points.copy_from_slice(&means);
                centroids =
                    Centroids::empty(dims, RowCodeBits::Eight).extended(&mut points, biases);
            }
        }
        Self {
            dims,
            fixed,
            points,
            centroids,
        }
    }

    /// Moves each trained centroid to the mean of its rows, and drops those with fewer than `min_rows`.
    pub(super) fn recentre(mut self, sums: Sums, min_rows: u32) -> Self {
        if sums.spreads.iter().all(|spread| spread.rows == 0) {
            return self;
        }
        let (dims, mut means, fixed) = (self.dims, Means::default(), self.fixed.take());
        let n_fixed = fixed.as_ref().map_or(0, |fixed| fixed.spreads.len());
        sums.append_means(&self.points, n_fixed, min_rows, &mut means);
        drop(self);
        Self::new(means, dims, fixed)
    }

    pub(super) fn len(&self) -> usize {
        self.centroids.len()
    }

    pub(super) fn groups(&self) -> usize {
        self.centroids.groups()
    }

    pub(super) fn point(&self, leaf: u32) -> &[f32] {
        &self.points[leaf as usize * self.dims..][..self.dims]
    }

    pub(super) fn bias(&self, leaf: u32) -> f32 {
        self.centroids.biases[leaf as usize]
    }

    /// The mean squared distance of a leaf's rows.
    pub(super) fn spread(&self, leaf: u32) -> f32 {
        self.bias(leaf) / SPREAD_BIAS
    }

    /// Overwrites `probes` with the nearest leaves of a placed row, found as a search finds them.
    pub(super) fn rank(&self, placed: &[f32], stage: Stage, probes: &mut Vec<Probe>) {
        let query = CodeQuery::placed_at(placed.to_vec());
        probes.clear();
        Ranking::new(&self.centroids, &query).advance(&self.centroids, &query, stage, probes);
    }

    /// Encodes the same points with other biases.
    pub(super) fn with_biases(&self, biases: Vec<f32>) -> Centroids {
        self.centroids.extended(&mut self.points.clone(), biases)
    }
}

/// Trains up to `count` centroids on the rows of a parent.
pub(super) fn train_children(
    rows: &[f32],
    dims: usize,
    count: usize,
    seed: u64,
    means: &mut Means,
) {
    let mut children = Lloyd::start(rows, dims, count, seed);
    for _ in 0..CHILD_ITERATIONS {
        children.assign();
        children.recentre();
    }
    children.assign();
    let mut sums = Sums::new(children.clusters(), dims);
    for (row, child) in rows.chunks_exact(dims).zip(&children.nearest) {
        let centroid = &children.centroids[*child as usize * dims..][..dims];
        sums.add(*child, row, distance_squared(row, centroid));
    }
    sums.append_means(&children.centroids, 0, 1, means);
}

/// The means of clusters.
#[derive(Debug, Default)]
pub(super) struct Means {
    /// `[n, dims]`
    vectors: Vec<f32>,
    /// The mean squared distance of the rows of each.
    spreads: Vec<f32>,
}

impl Means {
    pub(super) fn is_empty(&self) -> bool {
        self.spreads.is_empty()
    }
}

/// The squared distances of a leaf's rows from its centroid.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Spread {
    pub(super) rows: u32,
    sum: f64,
}

impl Spread {
    pub(super) fn add(&mut self, distance: f32) {
        self.rows += 1;
        self.sum += f64::from(distance);
    }

    /// The mean; 0 without rows.
    pub(super) fn mean(self) -> f32 {
        (self.sum / f64::from(self.rows.max(1))) as f32
    }
}

/// The sums over the rows of each centroid.
#[derive(Debug)]
pub(super) struct Sums {
    dims: usize,
    /// `[n, dims]`
    vectors: Vec<f32>,
    spreads: Vec<Spread>,
}

impl Sums {
    pub(super) fn new(count: usize, dims: usize) -> Self {
        Self {
            dims,
            vectors: vec![0.0; count * dims],
            spreads: vec![Spread::default(); count],
        }
    }

    /// Adds a row at a squared `distance` from its centroid.
    pub(super) fn add(&mut self, leaf: u32, placed: &[f32], distance: f32) {
        let sum = &mut self.vectors[leaf as usize * self.dims..][..self.dims];
        sum.iter_mut().zip(placed).for_each(|(sum, x)| *sum += x);
        self.spreads[leaf as usize].add(distance);
    }

    /// Appends the mean of each of the `centroids` from `first` on that has `min_rows`, which is at least 1.
    pub(super) fn append_means(
        self,
        centroids: &[f32],
        first: usize,
        min_rows: u32,
        means: &mut Means,
    ) {
        means
            .vectors
            .reserve(self.vectors.len() - first * self.dims);
        let sums = self.vectors.chunks_exact(self.dims).zip(&self.spreads);
        for ((sum, spread), centroid) in sums.zip(centroids.chunks_exact(self.dims)).skip(first) {
            if spread.rows >= min_rows {
                let start = means.vectors.len();
                means
                    .vectors
                    .extend(sum.iter().map(|sum| sum / spread.rows as f32));
                let shift_squared = distance_squared(&means.vectors[start..], centroid);
                means.spreads.push((spread.mean() - shift_squared).max(0.0));
            }
        }
    }
}
