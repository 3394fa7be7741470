//! The cluster assignment of a joined index: the only part that is expensive to compute.

use super::joint::JointIndex;
use super::recluster::cluster_rows;

/// Centroids, and the cluster of each row.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Assignment {
    /// Centroids, `[clusters, padded_dims]`: rotated, but not centred.
    pub centroids: Vec<f32>,
    /// The cluster of each row, by row number; [`Self::NONE`] if absent or unknown.
    pub clusters: Vec<u32>,
}

impl Assignment {
    /// Sentinel for an unassigned row.
    pub const NONE: u32 = u32::MAX;

    /// Whether the clusters still suit `rows` rows, `known` of them assigned. Clusters are retrained once the row count has
    /// doubled or most rows are new.
    pub fn suits(&self, known: usize, rows: usize, padded_dims: usize) -> bool {
        let clusters = self.centroids.len() / padded_dims.max(1);
        let rows_per_cluster = 2 * cluster_rows(rows);
        2 * known >= rows && rows <= rows_per_cluster * clusters
    }
}

impl JointIndex {
    /// Returns the current cluster assignment.
    pub fn assignment(&self) -> Assignment {
        let clusters = self.clusters();
        let rows = self.starts().last().map_or(0, |end| *end as usize);
        let mut assignment = Assignment {
            centroids: clusters.centroids().to_vec(),
            clusters: vec![Assignment::NONE; rows],
        };
        let origin = self.space().origin();
        for centroid in assignment.centroids.chunks_exact_mut(origin.len()) {
            centroid.iter_mut().zip(origin).for_each(|(x, o)| *x -= o);
        }
        for cluster in 0..clusters.len() {
            for row in self.bytes(cluster).rows.as_chunks().0 {
                let slot = assignment
                    .clusters
                    .get_mut(u32::from_le_bytes(*row) as usize);
                // The cluster count fits in a u32.
                slot.into_iter().for_each(|slot| *slot = cluster as u32);
            }
        }
        assignment
    }
}
