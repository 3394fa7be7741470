//! A two-level centroid tree: a row is compared with all parents, then with the children of the nearest few.

use super::neighbours::Neighbours;
use crate::clustering::cutoff::{LANES, kth_smallest};
use crate::clustering::kmeans::{self, Lloyd, chosen_rows};
use crate::clustering::nearest::{Points, smallest};
use crate::clustering::outliers;

/// Iterations of training; more gain little.
const ITERATIONS: usize = 9;
/// Iterations between updates of the neighbour lists, which cost more than an iteration.
const NEIGHBOUR_REFRESH_INTERVAL: usize = 3;
/// Maximum number of parents searched per row.
const PARENT_PROBES_MAX: usize = 8;
/// Allowed excess of a parent's squared distance over the nearest parent's, relative to the mean squared child-to-parent
/// distance. The nearest child almost never belongs to a farther parent.
const PARENT_TOLERANCE_RATIO: f64 = 0.7;
/// Rows assigned together: enough that each parent has a block of them, few enough that copies stay in the cache.
const ASSIGN_BATCH_ROWS: usize = 4_096;

/// Centroids arranged for fast assignment; siblings are numbered consecutively.
#[derive(Debug)]
pub struct Tree {
    dims: usize,
    centroids: Vec<f32>,
    parents: Points,
    /// The tolerance for searching a parent, in half squared distances.
    tolerance: f32,
    /// The children of each parent, and the number of the first.
    children: Vec<(usize, Points)>,
    /// Squared length beyond which a row belongs to no cluster.
    outlier_limit: f32,
    /// Whether clusters keep these centroids, shared with other indexes, instead of using the mean of their rows.
    is_shared: bool,
}

impl Tree {
    /// Trains `clusters` centroids, at most one per row, on a non-empty sample, `[n, dims]`.
    ///
    /// Runs Lloyd's algorithm, seeded with sample rows. Time is quadratic in the cluster count; memory is 4 bytes per row plus
    /// a few copies of the centroids.
    pub fn train(sample: &[f32], dims: usize, clusters: usize, seed: u64) -> Self {
        let mut lloyd = Lloyd::start(sample, dims, clusters, seed);
        let start = Self::from_centroids(&lloyd.centroids, dims, seed);
        lloyd.nearest.clear();
        start.assign(sample, &mut lloyd.nearest);
        lloyd.centroids = start.centroids;
        lloyd.recentre();
        for _ in 0..ITERATIONS / NEIGHBOUR_REFRESH_INTERVAL {
            let neighbours = Neighbours::new(&lloyd.centroids, dims);
            for _ in 0..NEIGHBOUR_REFRESH_INTERVAL {
                neighbours.reassign(&mut lloyd);
                lloyd.recentre();
            }
        }
        Self::from_centroids(&lloyd.centroids, dims, seed)
    }

    /// Reuses the centroids of another index, `[n, dims]`.
    pub(super) fn shared(centroids: &[f32], dims: usize, seed: u64) -> Self {
        Self {
            is_shared: true,
            ..Self::from_centroids(centroids, dims, seed)
        }
    }

    /// The centroids, if they are shared and must stay fixed.
    pub(super) fn shared_centroids(&self) -> Option<&[f32]> {
        self.is_shared.then_some(&self.centroids)
    }

    /// Groups centroids, `[n, dims]`, under parents, which reorders them.
    fn from_centroids(centroids: &[f32], dims: usize, seed: u64) -> Self {
        let n_parents = ((centroids.len() / dims) as f64).sqrt().round() as usize;
        let parents = kmeans::centroids(centroids, dims, n_parents, seed, kmeans::ITERATIONS);
        let parents = Points::new(parents.chunks_exact(dims), dims);
        let mut members = vec![Vec::new(); parents.len()];
        let rows = centroids.chunks_exact(dims);
        let mut half_distance_sum = 0.0;
        parents.compare(rows, &mut Vec::new(), |position, distances| {
            let (parent, distance) = smallest(distances);
            members[parent].push(position as u32);
            half_distance_sum += f64::from(distance);
        });
        let lengths = outliers::squared_lengths(centroids, dims).map(f64::from);
        half_distance_sum += 0.5 * lengths.sum::<f64>();
        let mean = half_distance_sum / (centroids.len() / dims).max(1) as f64;
        let mut ordered_centroids = Vec::with_capacity(centroids.len());
        let children = members.iter().map(|members| {
            let children = chosen_rows(centroids, dims, members);
            let first_child = ordered_centroids.len() / dims;
            children
                .clone()
                .for_each(|child| ordered_centroids.extend_from_slice(child));
            (first_child, Points::new(children, dims))
        });
        Self {
            dims,
            parents,
            tolerance: (PARENT_TOLERANCE_RATIO * mean).max(0.0) as f32,
            children: children.collect(),
            centroids: ordered_centroids,
            outlier_limit: f32::INFINITY,
            is_shared: false,
        }
    }

    /// Sets the outlier threshold, a squared norm. Longer rows get the last cluster number plus one.
    pub(super) fn with_outlier_limit(self, outlier_limit: f32) -> Self {
        Self {
            outlier_limit,
            ..self
        }
    }

    /// The centroids, siblings together: `[n, dims]`.
    pub fn centroids(&self) -> &[f32] {
        &self.centroids
    }

    /// Number of clusters.
    pub fn clusters(&self) -> usize {
        self.centroids.len() / self.dims
    }

    /// Appends the cluster of each of `rows`, `[n, dims]`, to `assignments`: the nearest, or rarely a slightly farther one. Needs
    /// working memory for a few thousand rows.
    pub fn assign(&self, rows: &[f32], assignments: &mut Vec<u32>) {
        let mut scratch = Scratch::new(self.parents.len());
        for rows in rows.chunks(ASSIGN_BATCH_ROWS * self.dims) {
            self.route_to_parents(rows, &mut scratch);
            self.compare(rows, &mut scratch);
            let lengths = outliers::squared_lengths(rows, self.dims);
            let nearest = lengths.zip(&scratch.nearest);
            assignments.extend(nearest.map(|(length, (_, cluster))| {
                match length <= self.outlier_limit {
                    true => *cluster,
                    false => self.clusters() as u32,
                }
            }));
        }
    }

    /// Routes each row to its nearest parents.
    fn route_to_parents(&self, rows: &[f32], scratch: &mut Scratch) {
        let Scratch { members, tile, .. } = scratch;
        members.iter_mut().for_each(Vec::clear);
        let rows = rows.chunks_exact(self.dims);
        self.parents.compare(rows, tile, |row_idx, distances| {
            for_each_nearest(distances, self.tolerance, |parent| {
                members[parent].push(row_idx as u32)
            });
        });
    }

    /// Compares the rows routed to each parent with its children.
    fn compare(&self, rows: &[f32], scratch: &mut Scratch) {
        let nearest = &mut scratch.nearest;
        nearest.clear();
        nearest.resize(rows.len() / self.dims, (f32::INFINITY, 0));
        for ((first_child, children), members) in self.children.iter().zip(&scratch.members) {
            if children.len() == 0 {
                continue;
            }
            let rows = chosen_rows(rows, self.dims, members);
            children.compare(rows, &mut scratch.tile, |member, distances| {
                let (child, distance) = smallest(distances);
                let nearest = &mut nearest[members[member] as usize];
                if distance < nearest.0 {
                    *nearest = (distance, (first_child + child) as u32);
                }
            });
        }
    }
}

#[derive(Debug)]
struct Scratch {
    /// The rows routed to each parent.
    members: Vec<Vec<u32>>,
    tile: Vec<f32>,
    /// Each row's nearest cluster so far: distance and number.
    nearest: Vec<(f32, u32)>,
}

impl Scratch {
    fn new(parents: usize) -> Self {
        Self {
            members: vec![Vec::new(); parents],
            tile: Vec::new(),
            nearest: Vec::new(),
        }
    }
}

/// Calls `each` with the positions of up to `PARENT_PROBES_MAX` smallest distances that exceed the minimum by at most `tolerance`.
fn for_each_nearest(distances: &[f32], tolerance: f32, mut each: impl FnMut(usize)) {
    let (nearest, min_distance) = smallest(distances);
    let max_distance =
        kth_smallest::<{ PARENT_PROBES_MAX / LANES }>(distances).min(min_distance + tolerance);
    let (mut positions, mut count) = ([nearest; PARENT_PROBES_MAX + 1], 1);
    for (position, distance) in distances.iter().enumerate() {
        positions[count.min(PARENT_PROBES_MAX)] = position;
        count += usize::from((*distance <= max_distance) & (position != nearest));
    }
    positions[..count.min(PARENT_PROBES_MAX)]
        .iter()
        .for_each(|position| each(*position));
}
