//! A partial index over the rows that match a filter. In the full index, each match costs a cache miss.

use super::clusters::RowSlot;
use super::coded::{QuantizedRows, coded_around};
use super::index::{Cluster, Index};
use super::joint::JointIndex;
use super::reach::Reach;
use super::recluster::{ROWS_MANY, recluster};
use crate::clustering::outliers;
use crate::rabitq::encode_coded;

/// Rows per cluster. Neighbours have adjacent slots, so a run of consecutive matches forms a cluster.
const CLUSTER_ROWS: usize = 128;

impl JointIndex {
    /// Builds an index of the given rows, which keep their numbers. It has no row-to-slot map.
    ///
    /// A small index takes a microsecond per row to build and is scanned in full. A large one is reclustered, at ten times the
    /// cost.
    pub fn partial(&self, places: &mut [RowSlot]) -> Self {
        let (dims, bits) = (self.space().padded_dims(), self.clusters().bits());
        let mut index = Index::default();
        let (mut placed, mut coded) = (Vec::new(), Vec::new());
        places.sort_unstable_by_key(|place| place.slot);
        for places in places.chunks(CLUSTER_ROWS) {
            placed.resize(places.len() * dims, 0.0);
            for (place, out) in places.iter().zip(placed.chunks_exact_mut(dims)) {
                self.read(place.slot, out);
            }
            let centroid = outliers::mean(&placed, dims);
            coded.clear();
            for (place, out) in places.iter().zip(placed.chunks_exact_mut(dims)) {
                let (around, code) = self.code(place.slot);
                coded.push(coded_around(code, around, None, &centroid, out));
            }
            let (scan, codes) = (&mut index.scan, &mut index.codes);
            encode_coded(&centroid, &placed, &coded, bits, scan, codes);
            index.clusters.push(Cluster::around(&centroid, &placed));
            index.centroids.extend(centroid);
            index.rows.extend(places.iter().map(|place| place.row));
        }
        index.reach = Reach::all(index.clusters.len());
        let partial = Self::of(self.space(), bits, index, self.starts().to_vec());
        if places.len() < ROWS_MANY {
            return partial;
        }
        let index = recluster(
            &QuantizedRows::new(self.space(), bits, &[partial], &[0]),
            bits,
        );
        Self::of(self.space(), bits, index, self.starts().to_vec()).measured(Some(self))
    }
}
