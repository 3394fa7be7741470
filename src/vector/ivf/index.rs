//! The stored form of an IVF index.

use super::reach::Reach;
use crate::kernel;

/// Summary statistics of a cluster, available without reading its codes.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Cluster {
    /// Number of rows, 1 or more.
    pub rows: u32,
    /// Distance of the farthest row from the centroid, not squared.
    pub radius: f32,
    /// Root of the mean squared distance of rows from the centroid.
    pub spread: f32,
}

impl Cluster {
    /// Computes the statistics of `rows`, `[n, dims]`, around a centroid.
    pub(super) fn around(centroid: &[f32], rows: &[f32]) -> Self {
        let mut distances = vec![0.0; rows.len() / centroid.len()];
        kernel::active().l2_squared(centroid, rows, &mut distances);
        let sum: f64 = distances.iter().copied().map(f64::from).sum();
        Self {
            rows: distances.len() as u32,
            radius: distances.iter().copied().fold(0.0, f32::max).sqrt(),
            spread: (sum / distances.len() as f64).sqrt() as f32,
        }
    }
}

/// An encoded index, or a contiguous range of its clusters.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Index {
    /// A centroid for each cluster, `[clusters, padded_dims]`.
    pub centroids: Vec<f32>,
    /// Calibrated probe counts, measured after all parts are concatenated.
    pub reach: Reach,
    /// The statistics of each cluster.
    pub clusters: Vec<Cluster>,
    /// The row in each slot, grouped by cluster and ascending within each.
    pub rows: Vec<u32>,
    /// Scan blocks; each cluster starts a new block.
    pub scan: Vec<u8>,
    /// Row codes, one per slot.
    pub codes: Vec<u8>,
}

impl Index {
    /// Adds the clusters of another part.
    pub fn append(&mut self, partial_index: &Self) {
        self.centroids.extend_from_slice(&partial_index.centroids);
        self.clusters.extend_from_slice(&partial_index.clusters);
        self.rows.extend_from_slice(&partial_index.rows);
        self.scan.extend_from_slice(&partial_index.scan);
        self.codes.extend_from_slice(&partial_index.codes);
    }
}
