//! A partial index: of the rows that a filter leaves. Among the codes of all rows each of these waits for memory by itself.

use super::clusters::Place;
use super::coded::{Coded, coded_around};
use super::index::{Cluster, Index};
use super::joint::Joint;
use super::outliers;
use super::reach::Reach;
use super::recluster::{ROWS_MANY, recluster};
use crate::vector::rabitq::encode_coded;

/// Rows of a cluster. Neighbours are numbered together, so that those with consecutive slots make one.
const CLUSTER_ROWS: usize = 128;

impl Joint {
    /// Makes an index of the rows in some places, which keep their numbers; it has no slots of rows.
    ///
    /// Few rows are all scanned by a search, and take a microsecond each to index. Many get clusters of their own, in ten times as long.
    pub fn partial(&self, places: &mut [Place]) -> Self {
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
        let index = recluster(&Coded::new(self.space(), bits, &[partial], &[0]), bits);
        Self::of(self.space(), bits, index, self.starts().to_vec()).measured(Some(self))
    }
}
