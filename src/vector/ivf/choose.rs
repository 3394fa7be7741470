//! Cluster ranking by distance from a query, by a scan of the centroid codes.

use super::clusters::{ClusterBytes, Clusters};
use super::index::Cluster;
use crate::clustering::cutoff::{SortKey, partition};
use crate::kernel::{self, distance_squared, ones};
use crate::rabitq::{BLOCK_ROWS, CodeQuery, ROUNDING, RowCodeBits, scan_bytes, step};

/// Assumed extent of a cluster towards the query under dot product, in spreads.
///
/// Euclidean distance already accounts for the spread. With this value both metrics rank clusters of unit vectors almost
/// identically; in measurements it halves the number of probes.
const CLUSTER_EXTENT_SPREADS: f32 = 0.35;

/// Error bound of a centroid's estimated distance, in standard deviations. Swapping a cluster for a slightly farther one is
/// harmless.
const CENTROID_ERROR_DEVIATIONS: f32 = 0.6;

/// Number of centroid blocks scanned in order of distance.
const SORTED_CENTROID_BLOCKS: usize = 32;

/// Maximum error of a centroid's estimated distance, relative to that of its row codes, for skipping the exact distance.
const CENTROID_ERROR_RATIO_MAX: f32 = 0.3;

/// A query is far from a cluster beyond this many times the mean squared distance of the cluster's rows from their centroid.
const FAR_DISTANCE_RATIO: f32 = 2.5;

/// A cluster to probe.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct ClusterProbe {
    /// Position of the cluster's index among the searched indexes.
    pub index: u32,
    /// The cluster's number in its index.
    pub cluster: u32,
    /// Squared distance of the placed query from the centroid.
    pub(super) centroid_distance: f32,
    /// The ranking key.
    pub(super) distance: f32,
    /// Lower bound on the distance of any row in the cluster.
    pub(super) bound: f32,
    /// Whether the query lies far outside the cluster, unlike the calibration queries of an index.
    pub(super) is_far: bool,
    /// The position among all probes of a search, once it is selected.
    pub(super) rank: u32,
}

impl ClusterProbe {
    /// The number of probes up to and including this one if it is far; otherwise 0.
    pub(super) fn far_depth(&self) -> u32 {
        u32::from(self.is_far) * (self.rank + 1)
    }
}

/// The state of one query's ranking.
#[derive(Debug)]
pub(super) struct Ranking {
    /// Bitmap of the clusters already selected.
    selected_bitmap: Vec<u64>,
    n_selected: usize,
    /// Squared distance of the query from the mean of each block of centroids; empty before the first scan.
    block_distances: Vec<f32>,
}

impl Ranking {
    pub(super) fn new(clusters: &Clusters) -> Self {
        Self {
            selected_bitmap: vec![0; clusters.len().div_ceil(BLOCK_ROWS)],
            n_selected: 0,
            block_distances: Vec::new(),
        }
    }

    pub(super) fn n_selected(&self) -> usize {
        self.n_selected
    }

    /// Excludes a cluster from later rounds.
    pub(super) fn mark_selected(&mut self, cluster: u32) {
        self.selected_bitmap[cluster as usize / 64] |= 1 << (cluster % 64);
        self.n_selected += 1;
    }

    /// Returns the `max_clusters` nearest remaining clusters, nearest first, labelled with `index`.
    pub(super) fn nearest_remaining(
        &mut self,
        query: &CodeQuery,
        clusters: &Clusters,
        index: u32,
        max_clusters: usize,
    ) -> Vec<ClusterProbe> {
        let scorer = Scorer::new(query, clusters, index);
        let (dims, centroid_codes) = (query.placed().len(), &clusters.centroid_codes);
        let (block_bytes, row_bytes) = (
            scan_bytes(BLOCK_ROWS, dims),
            RowCodeBits::Eight.row_bytes(dims),
        );
        let code = |cluster: usize| &centroid_codes.codes[cluster * row_bytes..][..row_bytes];
        if self.block_distances.is_empty() {
            self.block_distances.resize(self.selected_bitmap.len(), 0.0);
            kernel::active().l2_squared(
                query.placed(),
                &centroid_codes.means,
                &mut self.block_distances,
            );
        }
        let key = |cluster: usize| {
            let estimate =
                query.estimate(code(cluster), self.block_distances[cluster / BLOCK_ROWS]);
            let spread_discount = scorer.origin.map_or(0.0, |_| {
                scorer.spread_discount(clusters.cluster(cluster).spread)
            });
            SortKey::new(
                estimate.distance - estimate.rounding - spread_discount + clusters.bias(cluster),
                cluster as u32,
            )
        };
        let (mut nearest, mut queue) = (
            NearestClusters::new(max_clusters),
            Vec::with_capacity(2 * BLOCK_ROWS),
        );
        let codes = |block: &SortKey| {
            &centroid_codes.scan[block.number() as usize * block_bytes..][..block_bytes]
        };
        let mut blocks = self.blocks_to_scan().into_iter().peekable();
        while let Some(block) = blocks.next() {
            if let Some(next_block) = blocks.peek() {
                ClusterBytes::prefetch(codes(next_block));
            }
            let block_index = block.number() as usize;
            let block_threshold =
                nearest.threshold + scorer.spread_discount(centroid_codes.spreads[block_index]);
            let survivors = query.survivors_within(
                CENTROID_ERROR_DEVIATIONS,
                codes(&block),
                block.distance(),
                block_threshold,
            );
            for bit in ones(survivors & !self.selected_bitmap[block_index]) {
                kernel::prefetch(code(block_index * BLOCK_ROWS + bit));
                queue.push(block_index * BLOCK_ROWS + bit);
            }
            if queue.len() >= BLOCK_ROWS / 4 {
                nearest.extend(queue.drain(..).map(key));
            }
        }
        nearest.extend(queue.into_iter().map(key));
        nearest
            .candidates
            .iter()
            .for_each(|key| clusters.prefetch(key.number()));
        let nearest = nearest.into_sorted().into_iter();
        nearest
            .map(|key| scorer.probe(key, code(key.number() as usize)))
            .collect()
    }

    /// Lists the centroid blocks to scan. The nearest go first to tighten the threshold.
    fn blocks_to_scan(&self) -> Vec<SortKey> {
        let blocks = self
            .block_distances
            .iter()
            .zip(0..)
            .map(|(mean, block)| SortKey::new(*mean, block));
        let has_unselected =
            |block: &SortKey| self.selected_bitmap[block.number() as usize] != u64::MAX;
        let mut blocks: Vec<SortKey> = blocks.filter(has_unselected).collect();
        let n_sorted = blocks.len().min(SORTED_CENTROID_BLOCKS);
        if n_sorted < blocks.len() {
            blocks.select_nth_unstable(n_sorted);
        }
        blocks[..n_sorted].sort_unstable();
        blocks
    }
}

/// The nearest clusters so far, and up to half as many others: an occasional selection is cheaper than a heap.
struct NearestClusters {
    max_clusters: usize,
    /// Exclusive upper bound on the distance of a selected cluster.
    threshold: f32,
    candidates: Vec<SortKey>,
}

impl NearestClusters {
    fn new(max_clusters: usize) -> Self {
        Self {
            max_clusters,
            threshold: f32::INFINITY,
            candidates: Vec::with_capacity(max_clusters + max_clusters / 2 + 2 * BLOCK_ROWS),
        }
    }

    #[inline]
    fn extend(&mut self, clusters: impl Iterator<Item = SortKey>) {
        let (old_len, bound) = (self.candidates.len(), SortKey::new(self.threshold, 0));
        self.candidates.extend(clusters);
        let n_near = partition(&mut self.candidates[old_len..], |cluster| cluster < bound);
        self.candidates.truncate(old_len + n_near);
        if 2 * self.candidates.len() > 3 * self.max_clusters {
            self.prune();
        }
    }

    fn prune(&mut self) {
        if self.candidates.len() > self.max_clusters {
            self.threshold = self
                .candidates
                .select_nth_unstable(self.max_clusters)
                .1
                .distance();
            self.candidates.truncate(self.max_clusters);
        }
    }

    fn into_sorted(mut self) -> Vec<SortKey> {
        self.prune();
        self.candidates.sort_unstable();
        self.candidates
    }
}

/// The distances of clusters from one query, by the metric of their index.
struct Scorer<'a> {
    query: &'a CodeQuery,
    clusters: &'a Clusters,
    index: u32,
    /// Under dot product: the placed zero vector.
    origin: Option<&'a [f32]>,
    /// Under dot product: the norm of the query before placement.
    query_length: f32,
    /// Largest acceptable quantization step of a centroid code, for a spread of 1.
    step_max: f32,
}

impl<'a> Scorer<'a> {
    fn new(query: &'a CodeQuery, clusters: &'a Clusters, index: u32) -> Self {
        let (origin, placed) = (clusters.origin(), query.placed());
        Self {
            query,
            clusters,
            index,
            origin,
            query_length: origin.map_or(0.0, |origin| distance_squared(placed, origin).sqrt()),
            step_max: CENTROID_ERROR_RATIO_MAX * clusters.bits().step()
                / (placed.len() as f32).sqrt(),
        }
    }

    /// Describes a cluster whose ranking key was estimated from `code`.
    #[inline]
    fn probe(&self, key: SortKey, code: &[u8]) -> ClusterProbe {
        let cluster = key.number();
        let Cluster { radius, spread, .. } = self.clusters.cluster(cluster as usize);
        let centroid = self.clusters.centroid(cluster as usize);
        let bias = self.clusters.bias(cluster as usize);
        let estimated_distance = key.distance() - bias;
        // Close to the centroid, the errors of row codes shrink and that of the estimate does not.
        let is_exact_enough = self.origin.is_none()
            && step(code) < self.step_max * spread
            && estimated_distance > 0.25 * spread * spread;
        let centroid_distance = match is_exact_enough {
            true => estimated_distance,
            false => distance_squared(self.query.placed(), centroid),
        };
        // Under dot product, subtract the centroid's squared norm before placement.
        let norm_squared = self
            .origin
            .map_or(0.0, |origin| distance_squared(origin, centroid));
        // Take the lower bound: the difference of large terms is mostly rounding error.
        let rounding = ROUNDING * (centroid_distance + norm_squared);
        let distance = centroid_distance - norm_squared - rounding;
        ClusterProbe {
            index: self.index,
            cluster,
            centroid_distance,
            distance: distance - self.spread_discount(spread) + bias,
            bound: self.bound(distance, radius),
            is_far: centroid_distance > FAR_DISTANCE_RATIO * spread * spread,
            rank: 0,
        }
    }

    /// The discount on a centroid's distance for its cluster's spread.
    fn spread_discount(&self, spread: f32) -> f32 {
        2.0 * CLUSTER_EXTENT_SPREADS * spread * self.query_length
    }

    /// Lower bound on the distance of a cluster's rows, given the `distance` of its centroid.
    fn bound(&self, distance: f32, radius: f32) -> f32 {
        if self.origin.is_some() {
            // Cauchy-Schwarz bounds the dot product of the query and a residual.
            distance - 2.0 * radius * self.query_length
        } else {
            (distance.max(0.0).sqrt() - radius).max(0.0).powi(2)
        }
    }
}
