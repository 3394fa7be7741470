//! The joined index: several indexes combined in memory.
//!
//! Each index holds only some of the nearest rows, yet needs about as many probes as a single large one. Reclustering all rows
//! together cuts the scanned rows to a fraction.

use std::sync::Arc;

use super::assignment::Assignment;
use super::build::SerialExecutor;
use super::clusters::{Clusters, Slots};
use super::coded::QuantizedRows;
use super::index::Index;
use super::reach::{Reach, Taper};
use super::recluster::{assigned, recluster};
use super::scan::{ClusterBytes, ScanFilter};
use super::search::{Search, SearchTarget, deviations};
use crate::clustering::rng::SplitMix64;
use crate::rabitq::{CodeQuery, RowCodeBits, Space, decode};

/// Number of pilot queries that calibrate probe counts. With a quarter as many, results vary by a factor of two.
const PILOTS: usize = 1_024;

/// The calibration holds while at most one in this many rows is deleted or filtered out.
const UNMATCHED_ONE_IN: usize = 100;

/// An index to be joined with others.
pub trait Source {
    /// The space of its codes.
    fn space(&self) -> &Space;
    /// The cluster metadata.
    fn clusters(&self) -> &Clusters;
    /// The codes of a cluster.
    fn bytes(&self, cluster: usize) -> ClusterBytes<'_>;
    /// Number of rows, including those without a vector.
    fn rows(&self) -> u32;
}

/// The rows of several indexes, reclustered. Global row numbers run consecutively across the indexes.
#[derive(Debug)]
pub struct JointIndex {
    space: Space,
    clusters: Arc<Clusters>,
    scan: Vec<u8>,
    codes: Vec<u8>,
    /// The number of the row in each slot, `u32` little-endian.
    rows: Vec<u8>,
    slots: Slots,
    /// The first global row number of each index, followed by the total row count.
    starts: Vec<u32>,
    /// The taper of searches that (nearly) all rows match.
    taper: Taper,
}

impl JointIndex {
    /// Joins indexes of parallel spaces in `space`, one of theirs, at `bits` per component. `None` if the row count overflows
    /// `u32`.
    ///
    /// Reuses the `known` assignment if there is one; otherwise trains clusters on all rows. Allocates another copy of all
    /// codes, plus 24 bytes per row.
    pub fn new(
        space: &Space,
        bits: RowCodeBits,
        indexes: &[impl Source],
        known: Option<&Assignment>,
    ) -> Option<Self> {
        let mut starts = vec![0_u32];
        for index in indexes {
            starts.push(starts.last()?.checked_add(index.rows())?);
        }
        let rows = QuantizedRows::new(space, bits, indexes, &starts);
        let index = match known {
            Some(known) => assigned(&rows, bits, space.origin(), known),
            None => recluster(&rows, bits),
        };
        drop(rows);
        let mut slots = Slots::new(*starts.last()? as usize);
        slots.fill(0, &little_endian(&index.rows));
        let joint = Self::of(space, bits, index, starts);
        Some(Self { slots, ..joint }.measured(None))
    }

    /// Wraps an index whose rows are numbered by `starts`, without a row-to-slot map.
    pub(super) fn of(space: &Space, bits: RowCodeBits, index: Index, starts: Vec<u32>) -> Self {
        let rows = little_endian(&index.rows);
        let clusters = Clusters::new(space, bits, index.centroids, index.clusters, index.reach);
        Self {
            space: space.clone(),
            clusters: Arc::new(clusters),
            scan: index.scan,
            codes: index.codes,
            rows,
            slots: Slots::new(0),
            starts,
            taper: Taper::Gentle,
        }
    }

    /// Calibrates probe counts with pilot queries and builds the centroid graph.
    ///
    /// A partial index draws its pilots from the `whole` index, since queries need not resemble the matching rows.
    pub(super) fn measured(mut self, whole: Option<&Self>) -> Self {
        let reach = reach(&self, whole.unwrap_or(&self));
        self.taper = whole.map_or(Taper::Gentle, |_| Taper::Steep);
        if let Some(clusters) = Arc::get_mut(&mut self.clusters) {
            clusters.set_reach(reach);
            clusters.build_graph(&self.space);
        }
        self
    }

    /// The first global row number of each index, followed by the total row count.
    pub(super) fn starts(&self) -> &[u32] {
        &self.starts
    }

    /// The space of its codes.
    pub fn space(&self) -> &Space {
        &self.space
    }

    /// The clusters of all indexes.
    pub fn clusters(&self) -> &Arc<Clusters> {
        &self.clusters
    }

    /// Starts a search for the `wanted` nearest of `matching` rows, at a miss rate of `missed`.
    pub fn search(&self, vector: &[f32], wanted: usize, matching: usize, missed: f64) -> Search {
        let vector = Clusters::query([&*self.clusters].into_iter(), vector);
        let query = CodeQuery::new(&self.space, &vector).for_requantized();
        let searched = SearchTarget {
            clusters: Arc::clone(&self.clusters),
            query: Arc::new(query.with_deviations(deviations(missed))),
            matching,
            missed,
        };
        let is_filtered = matching < self.clusters.rows() - self.clusters.rows() / UNMATCHED_ONE_IN;
        Search::in_memory(
            searched,
            wanted,
            if is_filtered { Taper::Flat } else { self.taper },
        )
    }

    /// Runs a search over the `matching` rows; returns it for [`Search::finish`], with the bytes scanned.
    pub fn scan(&self, mut search: Search, matching: ScanFilter<'_>) -> (Search, usize) {
        if let ScanFilter::Slots(filter) = matching {
            search.skip_empty_clusters(filter);
        }
        let mut n_bytes = 0;
        while let Some(near) = search.clusters_in_memory() {
            n_bytes += search.scan_clusters(&near, |cluster| self.bytes(cluster), matching);
        }
        (search, n_bytes)
    }

    /// The codes of a cluster.
    #[inline]
    pub fn bytes(&self, cluster: usize) -> ClusterBytes<'_> {
        let slots = self.clusters.slots(cluster);
        ClusterBytes {
            rows: &self.rows[4 * slots.start..4 * slots.end],
            scan: &self.scan[self.clusters.scan_range(cluster)],
            codes: &self.codes[self.clusters.codes_range(cluster)],
        }
    }

    /// The centroid and row code of a slot.
    pub(super) fn code(&self, slot: u32) -> (&[f32], &[u8]) {
        let cluster = self.clusters.cluster_of(slot);
        let (codes, row_bytes) = (self.bytes(cluster).codes, self.clusters.row_bytes());
        let start = (slot as usize - self.clusters.slots(cluster).start) * row_bytes;
        let code = &codes[start..start + row_bytes];
        (self.clusters.centroid(cluster), code)
    }

    /// Decodes the approximate vector of a slot into `out`, `[padded_dims]`.
    pub(super) fn read(&self, slot: u32, out: &mut [f32]) {
        let (centroid, code) = self.code(slot);
        decode(code, out);
        out.iter_mut().zip(centroid).for_each(|(x, c)| *x += c);
    }

    /// The row-to-slot map; empty in a partial index.
    pub fn slots(&self) -> &Slots {
        &self.slots
    }

    /// Maps an index and a local row to a global row number.
    pub fn number(&self, index: usize, row: u32) -> u32 {
        self.starts[index] + row
    }

    /// Maps a global row number to its index and local row.
    pub fn row(&self, number: u32) -> (usize, u32) {
        let index = self.starts.partition_point(|start| *start <= number) - 1;
        (index, number - self.starts[index])
    }

    /// The large arrays that searches read at random.
    pub fn arrays(&self) -> impl Iterator<Item = &[u8]> {
        let clusters = &self.clusters;
        [
            &self.scan[..],
            &self.codes,
            &self.rows,
            &clusters.nested.codes,
            bytemuck::cast_slice(clusters.centroids()),
        ]
        .into_iter()
        .chain(clusters.graph().map(|graph| graph.codes()))
    }

    /// Approximate memory usage in bytes.
    pub fn memory_bytes(&self) -> u64 {
        let codes = self.scan.len() + self.codes.len() + self.rows.len();
        (codes + self.clusters.memory_bytes()) as u64 + self.slots.bytes()
    }
}

impl Source for JointIndex {
    fn space(&self) -> &Space {
        &self.space
    }

    fn clusters(&self) -> &Clusters {
        &self.clusters
    }

    fn bytes(&self, cluster: usize) -> ClusterBytes<'_> {
        self.bytes(cluster)
    }

    fn rows(&self) -> u32 {
        self.starts.last().copied().unwrap_or(0)
    }
}

fn little_endian(rows: &[u32]) -> Vec<u8> {
    rows.iter().flat_map(|row| row.to_le_bytes()).collect()
}

/// Calibrates the probe counts of `joint` with pilots drawn from `queries`.
fn reach(joint: &JointIndex, queries: &JointIndex) -> Reach {
    const CLUSTERS: usize = 1_024;
    let clusters = joint.clusters();
    let query = |slot: u32| {
        let mut placed = vec![0.0; joint.space.padded_dims()];
        queries.read(slot, &mut placed);
        clusters.make_query(&mut placed);
        let row = queries.rows.as_chunks().0[slot as usize];
        (u32::from_le_bytes(row), CodeQuery::placed_at(placed))
    };
    let pilots = SplitMix64::new(0).stratified_sample(PILOTS, queries.clusters().rows());
    Reach::by_pilots(
        clusters,
        |cluster| joint.bytes(cluster),
        CLUSTERS,
        &pilots,
        &SerialExecutor,
        query,
    )
}
