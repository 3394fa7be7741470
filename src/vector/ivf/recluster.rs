//! Reclustering: merges the quantized rows of several indexes into one index with finer clusters.
//!
//! Hierarchical k-means splits the rows into branches, then each branch into clusters. Rows near a branch boundary may be
//! closer to a cluster of another branch, so all rows are then reassigned five times.

use super::assignment::Assignment;
use super::build;
use super::coded::QuantizedRows;
use super::division::CLUSTER_ROWS_MAX;
use super::index::{Cluster, Index};
use super::joint::Source;
use super::tree::Tree;
use crate::clustering::kmeans::{self, chosen_rows};
use crate::clustering::nearest::{Points, k_nearest, smallest};
use crate::rabitq::{BLOCK_ROWS, RowCodeBits, encode_coded};

/// Mean rows per cluster, so that nearly every cluster fits one scan block.
const CLUSTER_ROWS: usize = 40;
/// Mean rows per cluster below [`ROWS_MANY`] rows, where searches scan much of the index and benefit from full blocks.
const CLUSTER_ROWS_FEW: usize = 128;
pub(super) const ROWS_MANY: usize = 1 << 15;
/// Maximum cluster count, excluding outliers; the cost is quadratic in it.
const CLUSTERS_MAX: usize = 1 << 16;
/// K-means iterations within a branch.
const BRANCH_ITERATIONS: usize = 4;
/// Maximum bytes of vectors per k-means run.
const DIVIDED_BYTES_MAX: usize = 16 << 20;
/// Number of neighbouring centroids considered when reassigning a row. Each value serves two iterations.
const NEAR: [usize; 2] = [128, 64];
/// K-means iterations for grouping centroids.
const ITERATIONS: usize = 3;
/// Target centroids per group.
const GROUP: usize = 48;
/// Maximum number of centroids grouped in one pass.
const GROUPED_AT_ONCE: usize = 1 << 15;
/// Rows decoded per batch.
const ROWS_AT_ONCE: usize = 4_096;

/// A clustering in progress.
struct Clustering<'a, S> {
    rows: &'a QuantizedRows<'a, S>,
    /// `[n, dims]`
    centroids: Vec<f32>,
    /// The rows of each cluster, and their vector sums, `[n, dims]`.
    members: Vec<Vec<u32>>,
    sums: Vec<f32>,
}

/// Reclusters all rows, storing nearby clusters next to each other.
///
/// Working memory: 8 bytes per row, a sample of the rows and a few copies of the centroids.
pub(super) fn recluster(rows: &QuantizedRows<'_, impl Source>, bits: RowCodeBits) -> Index {
    if rows.len() == 0 {
        return Index::default();
    }
    let (dims, mut sample) = (rows.dims, Vec::new());
    rows.read(&build::sample(rows.len(), dims, 0), &mut sample);
    let cluster_rows = cluster_rows(rows.len());
    let branches = (rows.len() as f64 / cluster_rows as f64).sqrt().ceil();
    let branches = build::train_on(sample, dims, branches as usize, 0);
    // Outliers have clusters of their own, and keep them.
    let around = rows.around().filter(|around| !around.is_empty());
    let (ordinary, outliers): (Vec<_>, Vec<_>) =
        around.partition(|around| branches.is_ordinary(rows.centroid(around.start)));
    let ordinary: Vec<u32> = ordinary.into_iter().flatten().collect();
    let mut clustering = Clustering {
        rows,
        centroids: centroids(rows, &ordinary, &branches, cluster_rows),
        members: Vec::new(),
        sums: Vec::new(),
    };
    if !ordinary.is_empty() {
        clustering.assign(&ordinary);
        drop(ordinary);
        for count in NEAR {
            clustering.recentre();
            let near = clustering.near(count);
            clustering.reassign(&near);
            clustering.recentre();
            clustering.reassign(&near);
        }
    }
    for around in outliers {
        let centroid = rows.centroid(around.start);
        clustering.centroids.extend_from_slice(centroid);
        clustering.members.push(around.collect());
    }
    let order = groups(&clustering.centroids, dims).concat();
    clustering.encode(bits, order)
}

/// Target cluster size for an index of `rows` rows.
pub(super) fn cluster_rows(rows: usize) -> usize {
    let wanted = match rows >= ROWS_MANY {
        true => CLUSTER_ROWS,
        false => CLUSTER_ROWS_FEW,
    };
    wanted.max(rows.div_ceil(CLUSTERS_MAX))
}

/// Builds an index from an existing assignment; unassigned rows go to the nearest cluster.
pub(super) fn assigned(
    rows: &QuantizedRows<'_, impl Source>,
    bits: RowCodeBits,
    origin: &[f32],
    known: &Assignment,
) -> Index {
    let mut clustering = Clustering {
        rows,
        centroids: known.centroids.clone(),
        members: Vec::new(),
        sums: Vec::new(),
    };
    for centroid in clustering.centroids.chunks_exact_mut(rows.dims) {
        centroid.iter_mut().zip(origin).for_each(|(x, o)| *x += o);
    }
    let mut members = vec![Vec::new(); clustering.centroids.len() / rows.dims];
    let mut new = Vec::new();
    for row in 0..rows.len() as u32 {
        let cluster = known.clusters.get(rows.number(row) as usize);
        let members = cluster.and_then(|cluster| members.get_mut(*cluster as usize));
        members.unwrap_or(&mut new).push(row);
    }
    if !new.is_empty() {
        let tree = Tree::over(&clustering.centroids, rows.dims, 0);
        assign(rows, &new, &tree, |cluster, row, _| {
            members[tree.place(cluster)].push(row);
        });
    }
    clustering.members = members;
    // The centroids are already in encoding order.
    let order: Vec<u32> = (0..clustering.members.len() as u32).collect();
    clustering.encode(bits, order)
}

/// Trains centroids, `[n, dims]`, branch by branch: one per `cluster_rows` of the `chosen` rows.
fn centroids(
    rows: &QuantizedRows<'_, impl Source>,
    chosen: &[u32],
    branches: &Tree,
    cluster_rows: usize,
) -> Vec<f32> {
    let dims = rows.dims;
    // Rows that are outliers in an ordinary cluster come last.
    let mut members = vec![Vec::new(); branches.clusters() + 1];
    assign(rows, chosen, branches, |branch, row, _| {
        members[branch].push(row);
    });
    let most = DIVIDED_BYTES_MAX / (4 * dims);
    let (mut centroids, mut vectors) = (Vec::new(), Vec::new());
    for members in members {
        // Stride through a large branch, so that each part is representative.
        let parts = members.len().div_ceil(most);
        for part in 0..parts {
            let part: Vec<u32> = members.iter().skip(part).step_by(parts).copied().collect();
            rows.read(&part, &mut vectors);
            let count = part.len().div_ceil(cluster_rows);
            let found = kmeans::centroids(&vectors, dims, count, 0, BRANCH_ITERATIONS);
            centroids.extend(found);
        }
    }
    centroids
}

/// Assigns the `chosen` rows to the clusters of a tree, calling `each` with the cluster, the row and its vector.
fn assign(
    rows: &QuantizedRows<'_, impl Source>,
    chosen: &[u32],
    tree: &Tree,
    mut each: impl FnMut(usize, u32, &[f32]),
) {
    let (mut vectors, mut assigned) = (Vec::new(), Vec::new());
    for chosen in chosen.chunks(ROWS_AT_ONCE) {
        rows.read(chosen, &mut vectors);
        assigned.clear();
        tree.assign(&vectors, &mut assigned);
        let vectors = vectors.chunks_exact(rows.dims);
        for ((row, vector), cluster) in chosen.iter().zip(vectors).zip(&assigned) {
            each(*cluster as usize, *row, vector);
        }
    }
}

impl<S: Source> Clustering<'_, S> {
    /// Assigns each row to the nearest centroid.
    fn assign(&mut self, rows: &[u32]) {
        let tree = Tree::over(&self.centroids, self.rows.dims, 0);
        self.centroids = tree.centroids().to_vec();
        self.clear();
        assign(self.rows, rows, &tree, |cluster, row, vector| {
            self.push(cluster, row, vector);
        });
    }

    /// Reassigns each row to the nearest of its cluster's neighbouring centroids.
    fn reassign(&mut self, near: &[Vec<u32>]) {
        let dims = self.rows.dims;
        let members = self.clear();
        let (mut vectors, mut tile) = (Vec::new(), Vec::new());
        for (rows, near) in members.iter().zip(near) {
            let points = Points::new(chosen_rows(&self.centroids, dims, near), dims);
            for rows in rows.chunks(ROWS_AT_ONCE) {
                self.rows.read(rows, &mut vectors);
                points.compare(vectors.chunks_exact(dims), &mut tile, |at, distances| {
                    let nearest = near[smallest(distances).0] as usize;
                    self.push(nearest, rows[at], &vectors[at * dims..(at + 1) * dims]);
                });
            }
        }
    }

    /// Empties all clusters and returns their members.
    fn clear(&mut self) -> Vec<Vec<u32>> {
        self.sums = vec![0.0; self.centroids.len()];
        let none = vec![Vec::new(); self.centroids.len() / self.rows.dims];
        std::mem::replace(&mut self.members, none)
    }

    fn push(&mut self, cluster: usize, row: u32, vector: &[f32]) {
        self.members[cluster].push(row);
        let sum = &mut self.sums[cluster * vector.len()..(cluster + 1) * vector.len()];
        sum.iter_mut().zip(vector).for_each(|(sum, x)| *sum += x);
    }

    /// Moves each centroid to the mean of its rows. Rows must be reassigned afterwards, as many change their nearest centroid.
    fn recentre(&mut self) {
        let dims = self.rows.dims;
        let sums = self.sums.chunks_exact(dims).zip(&self.members);
        for (centroid, (sum, rows)) in self.centroids.chunks_exact_mut(dims).zip(sums) {
            // An empty cluster keeps its centroid and may gain rows later.
            if !rows.is_empty() {
                let share = 1.0 / rows.len() as f32;
                let components = centroid.iter_mut().zip(sum);
                components.for_each(|(x, sum)| *x = share * sum);
            }
        }
    }

    /// The `count` centroids nearest to each, itself among them.
    fn near(&self, count: usize) -> Vec<Vec<u32>> {
        let dims = self.rows.dims;
        let centroids = Points::new(self.centroids.chunks_exact(dims), dims);
        let (mut near, mut order) = (Vec::with_capacity(centroids.len()), Vec::new());
        let all = self.centroids.chunks_exact(dims);
        centroids.compare(all, &mut Vec::new(), |_, distances| {
            near.push(k_nearest(distances, count, &mut order).collect());
        });
        near
    }

    /// Encodes the clusters in `order`, which keeps neighbours adjacent.
    fn encode(&self, bits: RowCodeBits, order: Vec<u32>) -> Index {
        let dims = self.rows.dims;
        let mut index = Index::default();
        let (mut placed, mut coded) = (Vec::new(), Vec::new());
        for at in order {
            let centroid = &self.centroids[at as usize * dims..][..dims];
            // K-means cannot separate identical rows, so split them by count.
            for rows in self.members[at as usize].chunks(CLUSTER_ROWS_MAX) {
                placed.resize(rows.len() * dims, 0.0);
                let of_rows = rows.iter().zip(placed.chunks_exact_mut(dims));
                coded.clear();
                coded.extend(of_rows.map(|(row, out)| self.rows.coded_around(*row, centroid, out)));
                let (scan, codes) = (&mut index.scan, &mut index.codes);
                encode_coded(centroid, &placed, &coded, bits, scan, codes);
                index.clusters.push(Cluster::around(centroid, &placed));
                index.centroids.extend_from_slice(centroid);
                let numbers = rows.iter().map(|row| self.rows.number(*row));
                index.rows.extend(numbers);
            }
        }
        index
    }
}

/// Partitions centroids, `[n, dims]`, into compact groups of at most one scan block.
fn groups(centroids: &[f32], dims: usize) -> Vec<Vec<u32>> {
    let all: Vec<u32> = (0..(centroids.len() / dims) as u32).collect();
    let (mut groups, mut open) = (Vec::new(), vec![all]);
    while let Some(members) = open.pop() {
        if members.len() <= BLOCK_ROWS {
            groups.push(members);
            continue;
        }
        let size = match members.len() > GROUPED_AT_ONCE {
            true => GROUPED_AT_ONCE / 2,
            false => GROUP,
        };
        let rows = chosen_rows(centroids, dims, &members).flatten();
        let rows: Vec<f32> = rows.copied().collect();
        let count = members.len().div_ceil(size);
        let means = kmeans::centroids(&rows, dims, count, 0, ITERATIONS);
        let points = Points::new(means.chunks_exact(dims), dims);
        let mut parts = vec![Vec::new(); points.len()];
        points.compare(rows.chunks_exact(dims), &mut Vec::new(), |at, distances| {
            parts[smallest(distances).0].push(members[at]);
        });
        parts.retain(|part| !part.is_empty());
        match parts.len() {
            // K-means cannot separate identical centroids, so split them by count.
            1 => groups.extend(members.chunks(BLOCK_ROWS).map(<[u32]>::to_vec)),
            _ => open.extend(parts),
        }
    }
    groups
}
