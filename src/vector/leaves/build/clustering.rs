//! The centroids while they are trained: seeded from a sample, then moved to the means of their rows.

use crate::clustering::kmeans::{Lloyd, chosen_rows};
use crate::kernel::distance_squared;
use crate::leaves::centroids::Centroids;
use crate::leaves::order::order;
use crate::rabitq::RowCodeBits;

/// K-means iterations among the children of a parent.
const CHILD_ITERATIONS: usize = 4;
/// The bias of a leaf for its rows, in mean squared distances of its rows. A wide leaf has its centroid near the middle of the
/// data, and without a bias would attract ever more rows.
pub(super) const SPREAD_BIAS: f32 = 0.3;
/// The squared error of 4-bit centroids, relative to the spread of the leaves, above which they get 8 bits.
const MAX_ERROR_SHARE: f64 = 0.05;

/// Centroids in their order of storage.
#[derive(Debug)]
pub(super) struct Clustering {
    /// All centroids as their codes decode, `[n, dims]`.
    points: Vec<f32>,
    pub(super) centroids: Centroids,
    /// The rows that each centroid is the mean of.
    pub(super) sizes: Vec<u32>,
}

impl Clustering {
    /// Trains up to `count` centroids on a sample, `[n, dims]`, by exhaustive comparison.
    pub(super) fn parents(sample: &[f32], dims: usize, count: usize, seed: u64) -> Self {
        let mut means = Means::default();
        train_children(sample, dims, count, seed, &mut means);
        Self::new(means, dims)
    }

    /// Orders and quantizes centroids.
    pub(super) fn new(unordered: Means, dims: usize) -> Self {
        let Means {
            vectors,
            spreads,
            sizes,
        } = unordered;
        let order = order(&vectors, dims, 0);
        let means = Vec::from_iter(chosen_rows(&vectors, dims, &order)).concat();
        drop(vectors);
        let bias = |leaf: &u32| SPREAD_BIAS * spreads[*leaf as usize];
        let biases: Vec<f32> = order.iter().map(bias).collect();
        let mut points = means.clone();
        let mut centroids = Centroids::new(dims, RowCodeBits::Four, &mut points, biases.clone());
        let pairs = means.chunks_exact(dims).zip(points.chunks_exact(dims));
        let error: f64 = pairs
            .map(|(mean, point)| f64::from(distance_squared(mean, point)))
            .sum();
        if error > MAX_ERROR_SHARE * spreads.into_iter().map(f64::from).sum::<f64>() {
            points = means;
            centroids = Centroids::new(dims, RowCodeBits::Eight, &mut points, biases);
        }
        Self {
            points,
            centroids,
            sizes: order.iter().map(|leaf| sizes[*leaf as usize]).collect(),
        }
    }

    /// Each centroid, with the mean squared distance of its rows.
    pub(super) fn points_and_spreads(&self) -> impl Iterator<Item = (&[f32], f32)> {
        let spreads = self.centroids.biases.iter().map(|bias| bias / SPREAD_BIAS);
        self.points.chunks_exact(self.centroids.dims).zip(spreads)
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
    sums.append_means(&children.centroids, 1, means);
}

/// The means of clusters.
#[derive(Debug, Default)]
pub(super) struct Means {
    /// `[n, dims]`
    vectors: Vec<f32>,
    /// The mean squared distance of the rows of each.
    spreads: Vec<f32>,
    /// The number of those rows.
    sizes: Vec<u32>,
}

impl Means {
    pub(super) fn is_empty(&self) -> bool {
        self.spreads.is_empty()
    }
}

/// The squared distances of a leaf's rows from its centroid.
#[derive(Debug, Clone, Copy, Default)]
struct Spread {
    rows: u32,
    sum: f64,
}

impl Spread {
    fn add(&mut self, distance: f32) {
        self.rows += 1;
        self.sum += f64::from(distance);
    }

    /// The mean; 0 without rows.
    fn mean(self) -> f32 {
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

    /// Appends the mean of each of the `centroids` that has `min_rows`, which is at least 1.
    pub(super) fn append_means(self, centroids: &[f32], min_rows: u32, means: &mut Means) {
        means.vectors.reserve(self.vectors.len());
        let sums = self.vectors.chunks_exact(self.dims).zip(&self.spreads);
        for ((sum, spread), centroid) in sums.zip(centroids.chunks_exact(self.dims)) {
            if spread.rows >= min_rows {
                let start = means.vectors.len();
                means
                    .vectors
                    .extend(sum.iter().map(|sum| sum / spread.rows as f32));
                let shift_squared = distance_squared(&means.vectors[start..], centroid);
                means.spreads.push((spread.mean() - shift_squared).max(0.0));
                means.sizes.push(spread.rows);
            }
        }
    }
}
