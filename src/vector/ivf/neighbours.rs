//! Lloyd's iterations that compare a row only with the neighbours of its cluster.
//!
//! Rows only move to nearby clusters, so a few dozen comparisons suffice for thousands of clusters. The error never grows
//! between iterations.

use crate::clustering::kmeans::{Lloyd, chosen_rows};
use crate::clustering::nearest::{Points, k_nearest, smallest};

/// Clusters that a row is compared with, its own among them.
const NEIGHBOUR_CLUSTERS: usize = 32;

/// The nearest clusters of each cluster, including itself unless it loses a tie: `[clusters, width]`.
#[derive(Debug)]
pub(super) struct Neighbours {
    width: usize,
    neighbour_clusters: Vec<u32>,
}

impl Neighbours {
    /// Compares all centroids with each other.
    pub(super) fn new(centroids: &[f32], dims: usize) -> Self {
        let points = Points::new(centroids.chunks_exact(dims), dims);
        let width = points.len().min(NEIGHBOUR_CLUSTERS);
        let mut neighbour_clusters = Vec::with_capacity(points.len() * width);
        let mut order = Vec::new();
        points.compare(
            centroids.chunks_exact(dims),
            &mut Vec::new(),
            |_, distances| {
                neighbour_clusters.extend(k_nearest(distances, width, &mut order));
            },
        );
        Self {
            width,
            neighbour_clusters,
        }
    }

    fn of_cluster(&self, cluster: usize) -> &[u32] {
        &self.neighbour_clusters[cluster * self.width..(cluster + 1) * self.width]
    }

    /// Reassigns each row to the nearest neighbour of its cluster.
    pub(super) fn reassign(&self, lloyd: &mut Lloyd) {
        let dims = lloyd.dims;
        let mut tile = Vec::new();
        for (cluster, members) in members(&lloyd.nearest, lloyd.clusters()).iter().enumerate() {
            let neighbours = self.of_cluster(cluster);
            let points = Points::new(chosen_rows(&lloyd.centroids, dims, neighbours), dims);
            let rows = chosen_rows(lloyd.rows, dims, members);
            points.compare(rows, &mut tile, |member, distances| {
                lloyd.nearest[members[member] as usize] = neighbours[smallest(distances).0];
            });
        }
    }
}

/// The rows of each cluster, ascending.
fn members(nearest: &[u32], clusters: usize) -> Vec<Vec<u32>> {
    let mut members = vec![Vec::new(); clusters];
    for (row_idx, place) in (0..).zip(nearest) {
        members[*place as usize].push(row_idx);
    }
    members
}
