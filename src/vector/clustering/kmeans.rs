//! K-means (Lloyd's algorithm), with reseeding of nearly empty clusters.

use super::nearest::{Points, smallest};
use super::rng::SplitMix64;
use crate::kernel::norm_squared;

/// A cluster this many times smaller than average is reseeded.
const TINY_CLUSTER_DIVISOR: usize = 16;

/// The state of a k-means run.
#[derive(Debug)]
pub(crate) struct Lloyd<'a> {
    /// `[n, dims]`
    pub(crate) rows: &'a [f32],
    pub(crate) dims: usize,
    /// `[k, dims]`
    pub(crate) centroids: Vec<f32>,
    /// The cluster of each row.
    pub(crate) nearest: Vec<u32>,
    rng: SplitMix64,
}

impl<'a> Lloyd<'a> {
    /// Seeds the centroids with up to `count` of the rows.
    pub(crate) fn start(rows: &'a [f32], dims: usize, count: usize, seed: u64) -> Self {
        let n_rows = rows.len() / dims;
        let mut rng = SplitMix64::new(seed);
        let row_indexes = rng.stratified_sample(count, n_rows);
        let mut centroids = Vec::with_capacity(row_indexes.len() * dims);
        chosen_rows(rows, dims, &row_indexes).for_each(|row| centroids.extend_from_slice(row));
        Self {
            rows,
            dims,
            centroids,
            nearest: vec![0; n_rows],
            rng,
        }
    }

    pub(crate) fn clusters(&self) -> usize {
        self.centroids.len() / self.dims
    }

    /// Assigns each row to the nearest of all centroids.
    pub(crate) fn assign(&mut self) {
        let points = Points::new(self.centroids.chunks_exact(self.dims), self.dims);
        let rows = self.rows.chunks_exact(self.dims);
        points.compare(rows, &mut Vec::new(), |row_idx, distances| {
            self.nearest[row_idx] = smallest(distances).0 as u32;
        });
    }

    /// Moves each centroid to the mean of its rows and reseeds nearly empty clusters.
    pub(crate) fn recentre(&mut self) {
        let dims = self.dims;
        let mut groups = vec![Group::default(); self.clusters()];
        for (row, place) in self.rows.chunks_exact(dims).zip(&self.nearest) {
            let group = &mut groups[*place as usize];
            let centroid = &mut self.centroids[*place as usize * dims..][..dims];
            if group.rows == 0 {
                centroid.fill(0.0);
            }
            group.rows += 1;
            group.error += norm_squared(row);
            add(centroid, row);
        }
        for (centroid, group) in self.centroids.chunks_exact_mut(dims).zip(&mut groups) {
            if group.rows > 0 {
                divide(centroid, group.rows);
                group.error -= group.rows as f32 * norm_squared(centroid);
            }
        }
        self.reseed_tiny_clusters(groups);
    }

    /// Reseeds tiny clusters inside those with the largest total squared error.
    fn reseed_tiny_clusters(&mut self, mut groups: Vec<Group>) {
        let n_rows = self.nearest.len();
        let tiny_rows_max = n_rows / groups.len() / TINY_CLUSTER_DIVISOR;
        for tiny in 0..groups.len() {
            if groups[tiny].rows > tiny_rows_max {
                continue;
            }
            let by_error = |a: &usize, b: &usize| groups[*a].error.total_cmp(&groups[*b].error);
            let widest_cluster = (0..groups.len()).max_by(by_error).unwrap_or(tiny);
            // Pick any member, searching from a random offset.
            let start = self.rng.next_below(n_rows);
            let is_member = |row_idx: &usize| self.nearest[*row_idx] as usize == widest_cluster;
            let member = (start..n_rows).chain(0..start).find(is_member);
            let Some(member) =
                member.filter(|_| groups[widest_cluster].rows > 2 * tiny_rows_max.max(1))
            else {
                return;
            };
            for dim in 0..self.dims {
                let target = self.rows[member * self.dims + dim];
                let middle = (self.centroids[widest_cluster * self.dims + dim] + target) / 2.0;
                self.centroids[tiny * self.dims + dim] = middle;
            }
            groups[widest_cluster].rows /= 2;
            groups[widest_cluster].error /= 2.0;
            groups[tiny] = groups[widest_cluster];
        }
    }
}

/// Per-cluster statistics.
#[derive(Debug, Clone, Copy, Default)]
struct Group {
    rows: usize,
    /// The sum of squared distances from the centroid.
    error: f32,
}

/// Iterations after which centroids hardly move.
pub(crate) const ITERATIONS: usize = 8;

/// Trains `count` centroids, at most one per row, by exhaustive comparison.
pub(crate) fn centroids(
    rows: &[f32],
    dims: usize,
    count: usize,
    seed: u64,
    iterations: usize,
) -> Vec<f32> {
    let mut lloyd = Lloyd::start(rows, dims, count, seed);
    for _ in 0..iterations {
        lloyd.assign();
        lloyd.recentre();
    }
    lloyd.centroids
}

/// The mean of `rows`, which must not be empty.
pub(crate) fn mean(rows: &[f32], dims: usize) -> Vec<f32> {
    let mut mean = vec![0.0; dims];
    for row in rows.chunks_exact(dims) {
        add(&mut mean, row);
    }
    divide(&mut mean, rows.len() / dims);
    mean
}

/// Iterates over the rows at `row_indexes`.
pub(crate) fn chosen_rows<'a>(
    rows: &'a [f32],
    dims: usize,
    row_indexes: &'a [u32],
) -> impl Iterator<Item = &'a [f32]> + Clone {
    let row = move |idx: &u32| &rows[*idx as usize * dims..][..dims];
    row_indexes.iter().map(row)
}

fn add(sum: &mut [f32], row: &[f32]) {
    for (sum, x) in sum.iter_mut().zip(row) {
        *sum += x;
    }
}

fn divide(sum: &mut [f32], count: usize) {
    let factor = 1.0 / count as f32;
    for x in sum {
        *x *= factor;
    }
}
