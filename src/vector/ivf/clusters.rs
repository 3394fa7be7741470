//! In-memory cluster metadata of one index: everything a search needs before it reads codes.

use std::ops::Range;

use super::index::Cluster;
use super::reach::{CALIBRATION_MISS_SHARE, DEFAULT_MISS_RATE, Reach};
use crate::clustering::outliers;
use crate::kernel;
use crate::rabitq::{
    BLOCK_ROWS, RowCodeBits, Space, add_biases, encode_cluster, scaled_to, scan_bytes,
};
use crate::types::DistanceMetric;

/// Bytes of scan codes that are prefetched for a cluster. Its scan prefetches the rest, block by block.
const PREFETCHED_BYTES: usize = 3 << 10;

/// A row count small enough to rerank exactly when codes cannot separate the rows.
const OUTLIER_ROWS_MAX: u32 = 32;
/// Under cosine, the bias of a cluster's rank in squared spreads. A wide cluster has a short centroid, which is near every query though
/// its rows are not. On text embeddings, this saves a seventh of the probes.
const COSINE_SPREAD_BIAS: f32 = 0.6;
/// Slots that share an entry in the table of their clusters. Few of them lie beyond the cluster that it names.
const SLOT_STEP: usize = 32;

/// Centroids and their codes, which are searched the same way as rows.
#[derive(Debug)]
pub struct Clusters {
    dims: usize,
    bits: RowCodeBits,
    reach: Reach,
    extents: Vec<Extent>,
    /// The cluster of every [`SLOT_STEP`]-th slot.
    clusters_by_slot: Vec<u32>,
    rows: usize,
    /// The placed zero vector, needed only under dot product.
    origin: Option<Vec<f32>>,
    /// Under dot product: the largest row norm, ignoring a few outliers.
    max_row_norm: f32,
    /// The bias of a cluster with a spread of 1.
    spread_bias: f32,
    /// `[n, dims]`
    centroids: Vec<f32>,
    pub(super) centroid_codes: CentroidCodes,
}

/// A cluster and the offsets of its codes, stored together to save a cache miss.
#[derive(Debug)]
struct Extent {
    cluster: Cluster,
    first_slot: u32,
    first_block: u32,
}

/// The centroids encoded as rows of second-level clusters, one scan block each. Nearby centroids have adjacent numbers.
#[derive(Debug, Default)]
pub(super) struct CentroidCodes {
    /// The mean of each block, `[blocks, dims]`.
    pub(super) means: Vec<f32>,
    /// The largest spread in each block.
    pub(super) spreads: Vec<f32>,
    /// Scan blocks, whose estimates include the biases.
    pub(super) scan: Vec<u8>,
    pub(super) codes: Vec<u8>,
}

/// A row and its slot in an index.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RowSlot {
    /// The slot, numbered across all clusters.
    pub slot: u32,
    /// The row number.
    pub row: u32,
}

/// A map from row to slot. Takes 4 bytes per row, like its inverse.
#[derive(Debug)]
pub struct Slots(Vec<u32>);

impl Slots {
    /// Sentinel for a row without a vector.
    const NO_SLOT: u32 = u32::MAX;

    /// Creates a map of `n_rows` unassigned rows.
    pub fn new(n_rows: usize) -> Self {
        Self(vec![Self::NO_SLOT; n_rows])
    }

    /// Assigns consecutive slots from `first_slot` to `rows`, which are little-endian `u32`.
    pub fn fill(&mut self, first_slot: usize, rows: &[u8]) {
        for (slot, row) in (first_slot as u32..).zip(rows.as_chunks::<4>().0) {
            if let Some(entry) = self.0.get_mut(u32::from_le_bytes(*row) as usize) {
                *entry = slot;
            }
        }
    }

    /// Looks up a row's slot; `None` if the row has no vector.
    #[inline]
    pub fn place(&self, row: u32) -> Option<RowSlot> {
        let slot = self.0.get(row as usize).copied();
        let slot = slot.filter(|slot| *slot != Self::NO_SLOT)?;
        Some(RowSlot { slot, row })
    }

    /// Looks up the slots of those rows that have a vector.
    pub fn place_all(&self, rows: &[u32]) -> Vec<RowSlot> {
        // Without a branch on the slot, many cache misses overlap.
        let place = |row: &u32| RowSlot {
            slot: self.0.get(*row as usize).copied().unwrap_or(Self::NO_SLOT),
            row: *row,
        };
        let mut row_slots: Vec<RowSlot> = rows.iter().map(place).collect();
        row_slots.retain(|row_slot| row_slot.slot != Self::NO_SLOT);
        row_slots
    }

    /// Memory usage in bytes.
    pub fn bytes(&self) -> u64 {
        4 * self.0.len() as u64
    }
}

impl Clusters {
    /// Prepares the clusters of an index for search. `centroids` is `[clusters, padded_dims]`; `bits` is the row code width.
    ///
    /// Allocates an extra third of the size of the centroids.
    ///
    /// # Panics
    /// If the centroid and cluster counts differ.
    pub fn new(
        space: &Space,
        bits: RowCodeBits,
        centroids: Vec<f32>,
        clusters: Vec<Cluster>,
        reach: Reach,
    ) -> Self {
        let dims = space.padded_dims();
        let expected = clusters.len() * dims;
        assert_eq!(centroids.len(), expected, "a centroid for each cluster");
        let (mut rows, mut blocks, mut clusters_by_slot) = (0, 0, Vec::new());
        let extents = clusters.iter().zip(0..).map(|(cluster, number)| {
            let extent = Extent {
                cluster: *cluster,
                first_slot: rows,
                first_block: blocks,
            };
            rows += cluster.rows;
            clusters_by_slot.resize((rows as usize).div_ceil(SLOT_STEP), number);
            blocks += cluster.rows.div_ceil(BLOCK_ROWS as u32);
            extent
        });
        let extents = extents.collect();
        let origin = (space.metric() == DistanceMetric::DotProduct).then(|| {
            let mut origin = vec![0.0; dims];
            space.place(&vec![0.0; space.dims()], &mut origin);
            origin
        });
        let spread_bias = match space.metric() {
            DistanceMetric::Cosine => COSINE_SPREAD_BIAS,
            DistanceMetric::EuclideanSquared
            | DistanceMetric::DotProduct
            | DistanceMetric::Manhattan => 0.0,
        };
        Self {
            dims,
            bits,
            reach,
            spread_bias,
            max_row_norm: origin
                .as_ref()
                .map_or(0.0, |origin| max_row_norm(origin, &centroids, &clusters)),
            extents,
            clusters_by_slot,
            rows: rows as usize,
            origin,
            centroid_codes: CentroidCodes::new(space, &centroids, &clusters, spread_bias),
            centroids,
        }
    }

    /// Number of clusters.
    pub fn len(&self) -> usize {
        self.extents.len()
    }

    /// Whether there are no clusters, and thus no rows.
    pub fn is_empty(&self) -> bool {
        self.extents.is_empty()
    }

    /// Number of rows.
    pub fn rows(&self) -> usize {
        self.rows
    }

    /// The slot range of a cluster.
    #[inline]
    pub fn slots(&self, cluster: usize) -> Range<usize> {
        let Extent {
            cluster,
            first_slot,
            ..
        } = self.extents[cluster];
        first_slot as usize..(first_slot + cluster.rows) as usize
    }

    /// The byte range of a cluster's scan blocks.
    #[inline]
    pub fn scan_range(&self, cluster: usize) -> Range<usize> {
        let extent = &self.extents[cluster];
        let start = extent.first_block as usize * scan_bytes(BLOCK_ROWS, self.dims);
        start..start + scan_bytes(extent.cluster.rows as usize, self.dims)
    }

    /// The byte range of a cluster's row codes.
    #[inline]
    pub fn codes_range(&self, cluster: usize) -> Range<usize> {
        let (slots, row_bytes) = (self.slots(cluster), self.row_bytes());
        slots.start * row_bytes..slots.end * row_bytes
    }

    /// Bytes of one row code.
    #[inline]
    pub fn row_bytes(&self) -> usize {
        self.bits.row_bytes(self.dims)
    }

    /// The cluster that a slot belongs to.
    pub(super) fn cluster_of(&self, slot: u32) -> usize {
        let earlier_cluster = self.clusters_by_slot.get(slot as usize / SLOT_STEP);
        let earlier_cluster = earlier_cluster.map_or(0, |cluster| *cluster as usize);
        let later_extents = self.extents[earlier_cluster + 1..].iter();
        earlier_cluster
            + later_extents
                .take_while(|extent| extent.first_slot <= slot)
                .count()
    }

    /// The squared distance of a placed query from the centroid of each row.
    pub(super) fn centroid_distances(&self, placed: &[f32], row_slots: &[RowSlot]) -> Vec<f32> {
        let row_clusters = row_slots
            .iter()
            .map(|row_slot| self.cluster_of(row_slot.slot));
        let row_clusters: Vec<usize> = row_clusters.collect();
        let mut has_rows = vec![false; self.len()];
        row_clusters
            .iter()
            .for_each(|cluster| has_rows[*cluster] = true);
        // Once for each cluster, and in the order of storage, which the processor prefetches.
        let distance = |cluster: usize| match has_rows[cluster] {
            true => kernel::distance_squared(placed, self.centroid(cluster)),
            false => 0.0,
        };
        let distances: Vec<f32> = (0..self.len()).map(distance).collect();
        row_clusters
            .iter()
            .map(|cluster| distances[*cluster])
            .collect()
    }

    /// Sorts `row_slots` by slot and calls `each` once per cluster, with its number and rows.
    ///
    /// # Panics
    /// If a slot is out of range.
    pub fn by_cluster(&self, row_slots: &mut [RowSlot], mut each: impl FnMut(usize, &[RowSlot])) {
        row_slots.sort_unstable_by_key(|row_slot| row_slot.slot);
        let mut remaining_slots = &*row_slots;
        while let Some(first_row) = remaining_slots.first() {
            let cluster = self.cluster_of(first_row.slot);
            let end = self.slots(cluster).end;
            assert!((first_row.slot as usize) < end, "a slot of these clusters");
            let members;
            (members, remaining_slots) = remaining_slots.split_at(
                remaining_slots.partition_point(|row_slot| (row_slot.slot as usize) < end),
            );
            each(cluster, members);
        }
    }

    /// Whether scoring every match by its row code is faster than probing clusters for the nearest `k`.
    pub fn is_few(&self, n_matching: usize, k: usize) -> bool {
        Self::is_few_for(
            self.clusters_near_matching(k, n_matching, DEFAULT_MISS_RATE),
            n_matching,
            k,
        )
    }

    /// Like [`Self::is_few`], for a search that would probe `n_probes` clusters.
    pub fn is_few_for(n_probes: usize, n_matching: usize, k: usize) -> bool {
        // Measured: a row lookup costs an eighth of a cluster scan.
        const ROWS_PER_CLUSTER: usize = 8;
        n_matching <= k || n_matching < ROWS_PER_CLUSTER * n_probes
    }

    /// Like [`Self::clusters_near`], for the nearest `k` of `n_matching` rows, which are a subset of the unfiltered
    /// neighbours.
    pub fn clusters_near_matching(&self, k: usize, n_matching: usize, miss_rate: f64) -> usize {
        let neighbours = k as f64 * self.rows() as f64 / n_matching.max(1) as f64;
        self.clusters_near(neighbours, miss_rate)
    }

    /// The number of clusters to probe for `neighbours` rows at `miss_rate`.
    pub fn clusters_near(&self, neighbours: f64, miss_rate: f64) -> usize {
        // Calibration covers 100 neighbours. On clumped data, extrapolation would predict that a clump or two hold any number
        // of rows, so scan at least a multiple of the requested count.
        const ROWS_PER_NEIGHBOUR: f64 = 10.0;
        let rows_per_cluster = self.rows() as f64 / self.len() as f64;
        let min_clusters = (ROWS_PER_NEIGHBOUR * neighbours / rows_per_cluster) as usize;
        let clusters = self
            .reach
            .clusters(neighbours, miss_rate * CALIBRATION_MISS_SHARE)
            .max(min_clusters);
        clusters.max(1).min(self.len())
    }

    /// Rescales `vector` for a search of all `indexes`.
    ///
    /// Under dot product the query norm does not affect the ranking, and codes are most accurate when it is close to that of
    /// the nearest rows, which are the longest. Other metrics leave `vector` unchanged.
    pub fn query<'a>(indexes: impl Iterator<Item = &'a Self>, vector: &[f32]) -> Vec<f32> {
        let max_norm = indexes
            .map(|clusters| clusters.max_row_norm)
            .fold(0.0, f32::max);
        scaled_to(max_norm, vector)
    }

    /// The norm that [`Self::query`] scales to for this index alone; 0 for no scaling.
    pub fn query_norm(&self) -> f32 {
        self.max_row_norm
    }

    /// Approximate memory usage in bytes, mostly centroids and their codes.
    pub fn memory_bytes(&self) -> usize {
        self.centroids.len() * 11 / 2 + self.len() * 96 + size_of_val(&*self.clusters_by_slot)
    }

    /// The centroids, `[n, dims]`.
    pub(super) fn centroids(&self) -> &[f32] {
        &self.centroids
    }

    /// Bits per component of a row code.
    pub fn bits(&self) -> RowCodeBits {
        self.bits
    }

    #[inline]
    pub(crate) fn centroid(&self, cluster: usize) -> &[f32] {
        &self.centroids[cluster * self.dims..(cluster + 1) * self.dims]
    }

    #[inline]
    pub(super) fn cluster(&self, cluster: usize) -> Cluster {
        self.extents[cluster].cluster
    }

    /// The amount by which a cluster ranks behind the squared distance of its centroid.
    #[inline]
    pub(super) fn bias(&self, cluster: usize) -> f32 {
        // Spares the other metrics a cache miss.
        match self.spread_bias {
            0.0 => 0.0,
            spread_bias => spread_bias * self.cluster(cluster).spread.powi(2),
        }
    }

    /// Prefetches a cluster's metadata, but not its centroid.
    #[inline]
    pub(super) fn prefetch(&self, cluster: u32) {
        kernel::prefetch(std::slice::from_ref(&self.extents[cluster as usize]));
    }

    /// The placed zero vector, if the metric needs it.
    pub(super) fn origin(&self) -> Option<&[f32]> {
        self.origin.as_deref()
    }
}

/// Estimates the largest row norm, ignoring a few outliers.
fn max_row_norm(origin: &[f32], centroids: &[f32], clusters: &[Cluster]) -> f32 {
    let mut lengths = vec![0.0; clusters.len()];
    kernel::active().l2_squared(origin, centroids, &mut lengths);
    let mut lengths: Vec<(f32, u32)> = lengths
        .into_iter()
        .zip(clusters)
        .map(|(length, cluster)| (length.sqrt(), cluster.rows))
        .collect();
    lengths.sort_unstable_by(|a, b| b.0.total_cmp(&a.0));
    let mut outlier_budget = OUTLIER_ROWS_MAX;
    let is_outlier = |(_, rows): &&(f32, u32)| {
        outlier_budget = outlier_budget.saturating_sub(*rows);
        outlier_budget > 0
    };
    let n_outlier_clusters = lengths.iter().take_while(is_outlier).count();
    let max_norm = lengths.get(n_outlier_clusters).or(lengths.last());
    max_norm.map_or(0.0, |(length, _)| *length)
}

impl CentroidCodes {
    fn new(space: &Space, centroids: &[f32], clusters: &[Cluster], spread_bias: f32) -> Self {
        let dims = space.padded_dims();
        let mut centroid_codes = Self::default();
        let blocks = centroids.chunks(BLOCK_ROWS * dims);
        for (centroids, clusters) in blocks.zip(clusters.chunks(BLOCK_ROWS)) {
            let mean = outliers::mean(centroids, dims);
            let Self { scan, codes, .. } = &mut centroid_codes;
            let block_start = scan.len();
            encode_cluster(space, &mean, centroids, RowCodeBits::Eight, scan, codes);
            let spreads = clusters.iter().map(|cluster| cluster.spread);
            let biases = spreads.clone().map(|spread| spread_bias * spread * spread);
            add_biases(&mut scan[block_start..], biases);
            centroid_codes.means.extend(mean);
            centroid_codes.spreads.push(spreads.fold(0.0, f32::max));
        }
        centroid_codes
    }
}

/// The encoded data of one cluster.
#[derive(Debug, Clone, Copy)]
pub struct ClusterBytes<'a> {
    /// The row in each slot, `u32` little-endian.
    pub rows: &'a [u8],
    /// Scan blocks.
    pub scan: &'a [u8],
    /// Row codes, one per slot.
    pub codes: &'a [u8],
}

impl ClusterBytes<'_> {
    /// Prefetches the first scan codes. Clusters are scattered, and a cache miss costs as much as the scan.
    #[inline]
    pub fn prefetch(scan: &[u8]) {
        kernel::prefetch(&scan[..scan.len().min(PREFETCHED_BYTES)]);
    }
}
