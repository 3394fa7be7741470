//! A two-level centroid tree: a row is compared with all parents, then with the children of the nearest few.

use super::neighbours::Neighbours;
use crate::clustering::cutoff::{LANES, kth_smallest};
use crate::clustering::kmeans::{self, Lloyd, chosen_rows};
use crate::clustering::nearest::{Points, smallest};
use crate::clustering::outliers;

/// Iterations of training; more gain little.
const ITERATIONS: usize = 9;
/// Iterations between updates of the neighbour lists, which cost more than an iteration.
const NEIGHBOURS_FOR: usize = 3;
/// Maximum number of parents searched per row.
const PARENTS_NEAR: usize = 8;
/// Allowed excess of a parent's squared distance over the nearest parent's, relative to the mean squared child-to-parent
/// distance. The nearest child almost never belongs to a farther parent.
const PARENTS_WITHIN: f64 = 0.7;
/// Rows assigned together: enough that each parent has a block of them, few enough that copies stay in the cache.
const ASSIGNED_AT_ONCE: usize = 4_096;

/// Centroids arranged for fast assignment; siblings are numbered consecutively.
#[derive(Debug)]
pub struct Tree {
    dims: usize,
    centroids: Vec<f32>,
    parents: Points,
    /// The tolerance for searching a parent, in half squared distances.
    within: f32,
    /// The children of each parent, and the number of the first.
    children: Vec<(usize, Points)>,
    /// Squared length beyond which a row belongs to no cluster.
    longest: f32,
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
        let start = Self::over(&lloyd.centroids, dims, seed);
        lloyd.nearest.clear();
        start.assign(sample, &mut lloyd.nearest);
        lloyd.centroids = start.centroids;
        lloyd.recentre();
        for _ in 0..ITERATIONS / NEIGHBOURS_FOR {
            let neighbours = Neighbours::of(&lloyd.centroids, dims);
            for _ in 0..NEIGHBOURS_FOR {
                neighbours.reassign(&mut lloyd);
                lloyd.recentre();
            }
        }
        Self::over(&lloyd.centroids, dims, seed)
    }

    /// Reuses the centroids of another index, `[n, dims]`.
    pub(super) fn shared(centroids: &[f32], dims: usize, seed: u64) -> Self {
        Self {
            is_shared: true,
            ..Self::over(centroids, dims, seed)
        }
    }

    /// The centroids, if they are shared and must stay fixed.
    pub(super) fn shared_centroids(&self) -> Option<&[f32]> {
        self.is_shared.then_some(&self.centroids)
    }

    /// Groups centroids, `[n, dims]`, under parents, which reorders them.
    fn over(centroids: &[f32], dims: usize, seed: u64) -> Self {
        let n_parents = ((centroids.len() / dims) as f64).sqrt().round() as usize;
        let parents = kmeans::centroids(centroids, dims, n_parents, seed, kmeans::ITERATIONS);
        let parents = Points::new(parents.chunks_exact(dims), dims);
        let mut members = vec![Vec::new(); parents.len()];
        let rows = centroids.chunks_exact(dims);
        let mut halves = 0.0;
        parents.compare(rows, &mut Vec::new(), |place, distances| {
            let (parent, distance) = smallest(distances);
            members[parent].push(place as u32);
            halves += f64::from(distance);
        });
        let lengths = outliers::squared_lengths(centroids, dims).map(f64::from);
        halves += 0.5 * lengths.sum::<f64>();
        let mean = halves / (centroids.len() / dims).max(1) as f64;
        let mut ordered = Vec::with_capacity(centroids.len());
        let children = members.iter().map(|members| {
            let children = chosen_rows(centroids, dims, members);
            let first = ordered.len() / dims;
            children
                .clone()
                .for_each(|child| ordered.extend_from_slice(child));
            (first, Points::new(children, dims))
        });
        Self {
            dims,
            parents,
            within: (PARENTS_WITHIN * mean).max(0.0) as f32,
            children: children.collect(),
            centroids: ordered,
            longest: f32::INFINITY,
            is_shared: false,
        }
    }

    /// Sets the outlier threshold, a squared norm. Longer rows get the last cluster number plus one.
    pub(super) fn up_to(self, longest: f32) -> Self {
        Self { longest, ..self }
    }

    /// The centroids, siblings together: `[n, dims]`.
    pub fn centroids(&self) -> &[f32] {
        &self.centroids
    }

    /// Number of clusters.
    pub fn clusters(&self) -> usize {
        self.centroids.len() / self.dims
    }

    /// Appends the cluster of each of `rows`, `[n, dims]`, to `out`: the nearest, or rarely a slightly farther one. Needs
    /// working memory for a few thousand rows.
    pub fn assign(&self, rows: &[f32], out: &mut Vec<u32>) {
        let mut scratch = Scratch::new(self.parents.len());
        for rows in rows.chunks(ASSIGNED_AT_ONCE * self.dims) {
            self.divide(rows, &mut scratch);
            self.compare(rows, &mut scratch);
            let lengths = outliers::squared_lengths(rows, self.dims);
            let nearest = lengths.zip(&scratch.nearest);
            out.extend(
                nearest.map(|(length, (_, cluster))| match length <= self.longest {
                    true => *cluster,
                    false => self.clusters() as u32,
                }),
            );
        }
    }

    /// Routes each row to its nearest parents.
    fn divide(&self, rows: &[f32], scratch: &mut Scratch) {
        let Scratch { members, tile, .. } = scratch;
        members.iter_mut().for_each(Vec::clear);
        let rows = rows.chunks_exact(self.dims);
        self.parents.compare(rows, tile, |row_idx, distances| {
            few_smallest(distances, self.within, |parent| {
                members[parent].push(row_idx as u32)
            });
        });
    }

    /// Compares the rows routed to each parent with its children.
    fn compare(&self, rows: &[f32], scratch: &mut Scratch) {
        let nearest = &mut scratch.nearest;
        nearest.clear();
        nearest.resize(rows.len() / self.dims, (f32::INFINITY, 0));
        for ((first, children), members) in self.children.iter().zip(&scratch.members) {
            if children.len() == 0 {
                continue;
            }
            let rows = chosen_rows(rows, self.dims, members);
            children.compare(rows, &mut scratch.tile, |member, distances| {
                let (child, distance) = smallest(distances);
                let nearest = &mut nearest[members[member] as usize];
                if distance < nearest.0 {
                    *nearest = (distance, (first + child) as u32);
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

/// Calls `each` with the positions of up to `PARENTS_NEAR` smallest distances that exceed the minimum by at most `within`.
fn few_smallest(distances: &[f32], within: f32, mut each: impl FnMut(usize)) {
    let (nearest, least) = smallest(distances);
    let most = kth_smallest::<{ PARENTS_NEAR / LANES }>(distances).min(least + within);
    let (mut places, mut count) = ([nearest; PARENTS_NEAR + 1], 1);
    for (place, distance) in distances.iter().enumerate() {
        places[count.min(PARENTS_NEAR)] = place;
        count += usize::from((*distance <= most) & (place != nearest));
    }
    places[..count.min(PARENTS_NEAR)]
        .iter()
        .for_each(|place| each(*place));
}
