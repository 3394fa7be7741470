//! The clusters of one index in memory: all that a search needs before it reads codes.

use std::ops::Range;

use super::graph::Graph;
use super::index::Cluster;
use super::outliers;
use super::reach::{Reach, Taper};
use super::search::MISSED;
use super::stop::{self, StopRule};
use crate::types::DistanceMetric;
use crate::vector::kernel;
use crate::vector::rabitq::{BLOCK_ROWS, RowCodeBits, Space, encode_cluster, scan_bytes};

/// So few rows are compared exactly where codes cannot tell them apart.
const ROWS_FEW: u32 = 32;
/// The part of the rows that may be missed that clusters may miss; codes miss the others.
const MISSED_BY_CLUSTERS: f64 = 0.7;

/// Fewest clusters that get a graph: fewer centroids are scanned in less time than a walk takes.
const GRAPH_CLUSTERS_MIN: usize = 4_096;

/// Centroids, and codes of them: a query looks for near centroids as it looks for near rows.
#[derive(Debug)]
pub struct Clusters {
    dims: usize,
    bits: RowCodeBits,
    reach: Reach,
    extents: Vec<Extent>,
    rows: usize,
    /// Under dot product, where distances depend on it: the place of the zero vector.
    origin: Option<Vec<f32>>,
    /// Under dot product: how long the longest rows are, but for a few.
    length: f32,
    /// The mean squared distance of rows from their centroids.
    spread_squared: f32,
    /// `[n, dims]`
    centroids: Vec<f32>,
    pub(super) nested: Nested,
    graph: Option<Graph>,
}

/// A cluster and the place of its codes, together so that a search pays one cache miss for both.
#[derive(Debug)]
struct Extent {
    cluster: Cluster,
    first_slot: u32,
    first_block: u32,
}

/// The centroids as rows of clusters of their own, a scan block each: neighbours are numbered together.
#[derive(Debug, Default)]
pub(super) struct Nested {
    /// Their means, `[blocks, dims]`.
    pub(super) means: Vec<f32>,
    /// The largest spread in each block.
    pub(super) spreads: Vec<f32>,
    pub(super) scan: Vec<u8>,
    pub(super) codes: Vec<u8>,
}

/// Where a row lies.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Place {
    /// Its slot, counted over all clusters.
    pub slot: u32,
    /// The row.
    pub row: u32,
}

/// The slot of each row: 4 bytes a row, as the list of rows by slot.
#[derive(Debug)]
pub struct Slots(Vec<u32>);

impl Slots {
    /// Stands for the slot of a row that has no vector.
    const NONE: u32 = u32::MAX;

    /// Of `n_rows` rows, none of which has a slot yet.
    pub fn new(n_rows: usize) -> Self {
        Self(vec![Self::NONE; n_rows])
    }

    /// Takes the rows of the slots from `first` on, `u32` little-endian.
    pub fn fill(&mut self, first: usize, rows: &[u8]) {
        for (slot, row) in (first as u32..).zip(rows.as_chunks::<4>().0) {
            if let Some(place) = self.0.get_mut(u32::from_le_bytes(*row) as usize) {
                *place = slot;
            }
        }
    }

    /// Where a row lies; `None` where it has no vector.
    pub fn place(&self, row: u32) -> Option<Place> {
        let slot = self.0.get(row as usize).copied();
        let slot = slot.filter(|slot| *slot != Self::NONE)?;
        Some(Place { slot, row })
    }

    /// The bytes that it takes.
    pub fn bytes(&self) -> u64 {
        4 * self.0.len() as u64
    }
}

impl Clusters {
    /// Makes ready the clusters of an index: `centroids` is `[clusters, padded_dims]`, the row codes have `bits`.
    ///
    /// Takes memory for another third of the centroids.
    ///
    /// # Panics
    /// Where there is not one centroid for each cluster.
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
        let (mut rows, mut blocks) = (0, 0);
        let extents = clusters.iter().map(|cluster| {
            let extent = Extent {
                cluster: *cluster,
                first_slot: rows,
                first_block: blocks,
            };
            rows += cluster.rows;
            blocks += cluster.rows.div_ceil(BLOCK_ROWS as u32);
            extent
        });
        let extents = extents.collect();
        let origin = (space.metric() == DistanceMetric::DotProduct).then(|| {
            let mut origin = vec![0.0; dims];
            space.place(&vec![0.0; space.dims()], &mut origin);
            origin
        });
        Self {
            dims,
            bits,
            reach,
            length: origin
                .as_ref()
                .map_or(0.0, |origin| longest(origin, &centroids, &clusters)),
            spread_squared: spread_squared(&clusters),
            extents,
            rows: rows as usize,
            origin,
            nested: Nested::new(space, &centroids, &clusters),
            graph: None,
            centroids,
        }
    }

    pub(super) fn set_reach(&mut self, reach: Reach) {
        self.reach = reach;
    }

    /// Builds a graph of the centroids where there are so many that searches gain by it. Dot product is no distance that a
    /// proximity graph could follow.
    pub(super) fn build_graph(&mut self, space: &Space) {
        if self.len() >= GRAPH_CLUSTERS_MIN && self.origin.is_none() {
            self.graph = Graph::build(space, &self.centroids);
        }
    }

    pub(super) fn graph(&self) -> Option<&Graph> {
        self.graph.as_ref()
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

    /// The slots of a cluster: where its rows are listed.
    #[inline]
    pub fn slots(&self, cluster: usize) -> Range<usize> {
        let Extent {
            cluster,
            first_slot,
            ..
        } = self.extents[cluster];
        first_slot as usize..(first_slot + cluster.rows) as usize
    }

    /// Where the scan blocks of a cluster lie among those of all, bytes.
    #[inline]
    pub fn scan_range(&self, cluster: usize) -> Range<usize> {
        let extent = &self.extents[cluster];
        let start = extent.first_block as usize * scan_bytes(BLOCK_ROWS, self.dims);
        start..start + scan_bytes(extent.cluster.rows as usize, self.dims)
    }

    /// Where the row codes of a cluster lie among those of all, bytes.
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
        self.extents
            .partition_point(|extent| extent.first_slot <= slot)
            - 1
    }

    /// Sorts places by slot and hands those of each cluster to `each`, with its number.
    ///
    /// # Panics
    /// Where a slot is none of these clusters'.
    pub fn by_cluster(&self, places: &mut [Place], mut each: impl FnMut(usize, &[Place])) {
        places.sort_unstable_by_key(|place| place.slot);
        let mut rest = &*places;
        while let Some(first) = rest.first() {
            let cluster = self.cluster_of(first.slot);
            let end = self.slots(cluster).end;
            assert!((first.slot as usize) < end, "a slot of these clusters");
            let members;
            (members, rest) =
                rest.split_at(rest.partition_point(|place| (place.slot as usize) < end));
            each(cluster, members);
        }
    }

    /// Whether so few rows match a filter that comparing each by its row code takes less time than looking through
    /// clusters for the nearest `most` of them.
    pub fn is_few(&self, matching: usize, most: usize) -> bool {
        // Measured: a row that is looked up costs an eighth of a cluster that is looked through.
        const ROWS_A_CLUSTER: usize = 8;
        let near = self.clusters_near_matching(most, matching, MISSED);
        matching <= most || matching < ROWS_A_CLUSTER * near
    }

    /// How many clusters to look into for the nearest `most` of the rows that match, as [`Self::clusters_near`] says: they are some
    /// of the nearest of all rows.
    pub fn clusters_near_matching(&self, most: usize, matching: usize, missed: f64) -> usize {
        self.clusters_near(self.neighbours(most, matching), missed)
    }

    /// Number of the nearest rows that have the nearest `most` of those that match among them, about.
    fn neighbours(&self, most: usize, matching: usize) -> f64 {
        most as f64 * self.rows() as f64 / matching.max(1) as f64
    }

    /// How many clusters to look into for `neighbours` rows, of which a share of `missed` may be missed.
    pub fn clusters_near(&self, neighbours: f64, missed: f64) -> usize {
        // The measure covers a hundred neighbours. Beyond those, data in clumps would have it that a clump or two hold
        // any number of rows: look at many times as many as wanted.
        const ROWS_A_NEIGHBOUR: f64 = 10.0;
        let rows_a_cluster = self.rows() as f64 / self.len() as f64;
        let holding = (ROWS_A_NEIGHBOUR * neighbours / rows_a_cluster) as usize;
        let clusters = self
            .reach
            .clusters(neighbours, missed * MISSED_BY_CLUSTERS)
            .max(holding);
        clusters.max(1).min(self.len())
    }

    /// The stop rule that finds the nearest `most` of the rows that match, but for a share of `missed`. `None` where it was not
    /// measured, and under dot product, where margins tell nothing.
    pub(super) fn stop_rule(
        &self,
        most: usize,
        matching: usize,
        missed: f64,
        taper: Taper,
    ) -> Option<StopRule> {
        if self.origin.is_some() {
            return None;
        }
        let rule = |neighbours| {
            self.reach.stop_rule(
                neighbours,
                missed * MISSED_BY_CLUSTERS,
                taper,
                self.spread_squared,
            )
        };
        let mut among_all = rule(self.neighbours(most, matching))?;
        if matching < self.rows {
            // Where a filter follows the vectors, all rows around the matches match too.
            among_all.margin = among_all.margin.max(rule(most as f64)?.margin);
        }
        Some(among_all)
    }

    /// The [`stop::margin`] of a centroid.
    pub(super) fn margin_of(&self, distance: f32, farthest: f32) -> f32 {
        stop::margin(distance, farthest, self.spread_squared)
    }

    /// The vector to search these clusters for in place of `vector`, and others beside them.
    ///
    /// Under dot product the length of a query changes no order, and codes are the more exact the less it differs from
    /// that of the nearest rows, which are the longest. Under the other metrics it is `vector` itself.
    pub fn query<'a>(all: impl Iterator<Item = &'a Self>, vector: &[f32]) -> Vec<f32> {
        let longest = all.map(|clusters| clusters.length).fold(0.0, f32::max);
        let squares = vector.iter().map(|x| f64::from(*x) * f64::from(*x));
        let length = squares.sum::<f64>().sqrt();
        let scale = match longest > 0.0 && length > 0.0 {
            true => f64::from(longest) / length,
            false => 1.0,
        };
        let scaled = vector.iter().map(|x| (f64::from(*x) * scale) as f32);
        scaled.collect()
    }

    /// Makes a row, as it is placed, what [`Self::query`] makes of a vector.
    pub(super) fn make_query(&self, placed: &mut [f32]) {
        let Some(origin) = &self.origin else {
            return;
        };
        let mut length = [0.0];
        kernel::active().l2_squared(origin, placed, &mut length);
        let length = length[0].sqrt();
        if self.length > 0.0 && length > 0.0 {
            let scale = self.length / length;
            let components = placed.iter_mut().zip(origin);
            components.for_each(|(x, origin)| *x = origin + scale * (*x - origin));
        }
    }

    /// The bytes it takes in memory, about: centroids, and codes of them.
    pub fn memory_bytes(&self) -> usize {
        self.centroids.len() * 11 / 2
            + self.len() * 96
            + self.graph().map_or(0, Graph::memory_bytes)
    }

    /// The centroids, `[n, dims]`.
    pub(super) fn centroids(&self) -> &[f32] {
        &self.centroids
    }

    /// Bits a component has in a row code.
    pub fn bits(&self) -> RowCodeBits {
        self.bits
    }

    #[inline]
    pub(super) fn centroid(&self, cluster: usize) -> &[f32] {
        &self.centroids[cluster * self.dims..(cluster + 1) * self.dims]
    }

    #[inline]
    pub(super) fn cluster(&self, cluster: usize) -> Cluster {
        self.extents[cluster].cluster
    }

    /// Prefetches what is known of a cluster beside its centroid.
    #[inline]
    pub(super) fn prefetch(&self, cluster: u32) {
        kernel::prefetch(std::slice::from_ref(&self.extents[cluster as usize]));
    }

    /// The place of the zero vector, where distances depend on it.
    pub(super) fn origin(&self) -> Option<&[f32]> {
        self.origin.as_deref()
    }
}

fn spread_squared(clusters: &[Cluster]) -> f32 {
    let rows: f64 = clusters.iter().map(|cluster| f64::from(cluster.rows)).sum();
    let squares = clusters
        .iter()
        .map(|cluster| f64::from(cluster.rows) * f64::from(cluster.spread).powi(2));
    (squares.sum::<f64>() / rows.max(1.0)) as f32
}

/// About the length of the longest rows, but for a few.
fn longest(origin: &[f32], centroids: &[f32], clusters: &[Cluster]) -> f32 {
    let mut lengths = vec![0.0; clusters.len()];
    kernel::active().l2_squared(origin, centroids, &mut lengths);
    let mut lengths: Vec<(f32, u32)> = lengths
        .into_iter()
        .zip(clusters)
        .map(|(length, cluster)| (length.sqrt(), cluster.rows))
        .collect();
    lengths.sort_unstable_by(|a, b| b.0.total_cmp(&a.0));
    let mut few = ROWS_FEW;
    let is_few = |(_, rows): &&(f32, u32)| {
        few = few.saturating_sub(*rows);
        few > 0
    };
    let longer = lengths.iter().take_while(is_few).count();
    let longest = lengths.get(longer).or(lengths.last());
    longest.map_or(0.0, |(length, _)| *length)
}

impl Nested {
    fn new(space: &Space, centroids: &[f32], clusters: &[Cluster]) -> Self {
        let dims = space.padded_dims();
        let mut nested = Self::default();
        let blocks = centroids.chunks(BLOCK_ROWS * dims);
        for (centroids, clusters) in blocks.zip(clusters.chunks(BLOCK_ROWS)) {
            let mean = outliers::mean(centroids, dims);
            let Self { scan, codes, .. } = &mut nested;
            encode_cluster(space, &mean, centroids, RowCodeBits::Eight, scan, codes);
            nested.means.extend(mean);
            let spreads = clusters.iter().map(|cluster| cluster.spread);
            nested.spreads.push(spreads.fold(0.0, f32::max));
        }
        nested
    }
}
