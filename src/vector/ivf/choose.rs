//! Cluster ranking by distance from a query, by a scan of the centroid codes.

use super::clusters::Clusters;
use super::index::Cluster;
use super::scan::ClusterBytes;
use crate::clustering::cutoff::{SortKey, partition};
use crate::kernel::{self, distance_squared, ones};
use crate::rabitq::{BLOCK_ROWS, CodeQuery, ROUNDING, RowCodeBits, scan_bytes, step};

/// Assumed extent of a cluster towards the query under dot product, in spreads.
///
/// Euclidean distance already accounts for the spread. With this value both metrics rank clusters of unit vectors almost
/// identically; in measurements it halves the number of probes.
const SPREADS_TOWARDS: f32 = 0.35;

/// Error bound of a centroid's estimated distance, in standard deviations. Swapping a cluster for a slightly farther one is
/// harmless.
const DEVIATIONS: f32 = 0.6;

/// Number of centroid blocks scanned in order of distance.
const BLOCKS_SORTED: usize = 32;

/// Maximum error of a centroid's estimated distance, relative to that of its row codes, for skipping the exact distance.
const ERROR_SHARE: f32 = 0.3;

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
}

/// The state of one query's ranking.
#[derive(Debug)]
pub(super) struct Ranking {
    /// Bitmap of the clusters already selected.
    taken: Vec<u64>,
    n_taken: usize,
    /// Squared distance of the query from the mean of each block of centroids; empty before the first scan.
    means: Vec<f32>,
}

impl Ranking {
    pub(super) fn new(clusters: &Clusters) -> Self {
        Self {
            taken: vec![0; clusters.len().div_ceil(BLOCK_ROWS)],
            n_taken: 0,
            means: Vec::new(),
        }
    }

    pub(super) fn n_taken(&self) -> usize {
        self.n_taken
    }

    /// Excludes a cluster from later rounds.
    pub(super) fn take(&mut self, cluster: u32) {
        self.taken[cluster as usize / 64] |= 1 << (cluster % 64);
        self.n_taken += 1;
    }

    /// Returns the `most` nearest remaining clusters, nearest first, labelled with `index`.
    pub(super) fn next(
        &mut self,
        query: &CodeQuery,
        clusters: &Clusters,
        index: u32,
        most: usize,
    ) -> Vec<ClusterProbe> {
        let scorer = Scorer::new(query, clusters, index);
        let (dims, nested) = (query.placed().len(), &clusters.nested);
        let (block_bytes, row_bytes) = (
            scan_bytes(BLOCK_ROWS, dims),
            RowCodeBits::Eight.row_bytes(dims),
        );
        let code = |cluster: usize| &nested.codes[cluster * row_bytes..][..row_bytes];
        if self.means.is_empty() {
            self.means.resize(self.taken.len(), 0.0);
            kernel::active().l2_squared(query.placed(), &nested.means, &mut self.means);
        }
        let key = |cluster: usize| {
            let estimate = query.estimate(code(cluster), self.means[cluster / BLOCK_ROWS]);
            let lead = scorer
                .origin
                .map_or(0.0, |_| scorer.lead(clusters.cluster(cluster).spread));
            SortKey::new(estimate.distance - estimate.rounding - lead, cluster as u32)
        };
        let (mut nearest, mut queue) = (
            NearestClusters::new(most),
            Vec::with_capacity(2 * BLOCK_ROWS),
        );
        let codes =
            |block: &SortKey| &nested.scan[block.number() as usize * block_bytes..][..block_bytes];
        let mut blocks = self.blocks().into_iter().peekable();
        while let Some(block) = blocks.next() {
            if let Some(next) = blocks.peek() {
                ClusterBytes::prefetch(codes(next));
            }
            let at = block.number() as usize;
            let reached = nearest.threshold + scorer.lead(nested.spreads[at]);
            let survivors =
                query.survivors_within(DEVIATIONS, codes(&block), block.distance(), reached);
            for bit in ones(survivors & !self.taken[at]) {
                kernel::prefetch(code(at * BLOCK_ROWS + bit));
                queue.push(at * BLOCK_ROWS + bit);
            }
            if queue.len() >= BLOCK_ROWS / 4 {
                nearest.extend(queue.drain(..).map(key));
            }
        }
        nearest.extend(queue.into_iter().map(key));
        nearest
            .kept
            .iter()
            .for_each(|key| clusters.prefetch(key.number()));
        let nearest = nearest.into_sorted().into_iter();
        nearest
            .map(|key| scorer.near(key, code(key.number() as usize)))
            .collect()
    }

    /// Lists the centroid blocks to scan. The nearest go first to tighten the threshold.
    fn blocks(&self) -> Vec<SortKey> {
        let blocks = self
            .means
            .iter()
            .zip(0..)
            .map(|(mean, block)| SortKey::new(*mean, block));
        let is_open = |block: &SortKey| self.taken[block.number() as usize] != u64::MAX;
        let mut blocks: Vec<SortKey> = blocks.filter(is_open).collect();
        let sorted = blocks.len().min(BLOCKS_SORTED);
        if sorted < blocks.len() {
            blocks.select_nth_unstable(sorted);
        }
        blocks[..sorted].sort_unstable();
        blocks
    }
}

/// The nearest clusters so far, and up to half as many others: an occasional selection is cheaper than a heap.
struct NearestClusters {
    most: usize,
    /// Exclusive upper bound on the distance of a selected cluster.
    threshold: f32,
    kept: Vec<SortKey>,
}

impl NearestClusters {
    fn new(most: usize) -> Self {
        Self {
            most,
            threshold: f32::INFINITY,
            kept: Vec::with_capacity(most + most / 2 + 2 * BLOCK_ROWS),
        }
    }

    #[inline]
    fn extend(&mut self, clusters: impl Iterator<Item = SortKey>) {
        let (known, bound) = (self.kept.len(), SortKey::new(self.threshold, 0));
        self.kept.extend(clusters);
        let n_near = partition(&mut self.kept[known..], |cluster| cluster < bound);
        self.kept.truncate(known + n_near);
        if 2 * self.kept.len() > 3 * self.most {
            self.prune();
        }
    }

    fn prune(&mut self) {
        if self.kept.len() > self.most {
            self.threshold = self.kept.select_nth_unstable(self.most).1.distance();
            self.kept.truncate(self.most);
        }
    }

    fn into_sorted(mut self) -> Vec<SortKey> {
        self.prune();
        self.kept.sort_unstable();
        self.kept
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
            step_max: ERROR_SHARE * clusters.bits().step() / (placed.len() as f32).sqrt(),
        }
    }

    /// Describes a cluster whose distance was estimated from `code`.
    #[inline]
    fn near(&self, estimate: SortKey, code: &[u8]) -> ClusterProbe {
        let cluster = estimate.number();
        let Cluster { radius, spread, .. } = self.clusters.cluster(cluster as usize);
        let centroid = self.clusters.centroid(cluster as usize);
        // Close to the centroid, the errors of row codes shrink and that of the estimate does not.
        let is_exact_enough = self.origin.is_none()
            && step(code) < self.step_max * spread
            && estimate.distance() > 0.25 * spread * spread;
        let centroid_distance = match is_exact_enough {
            true => estimate.distance(),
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
            distance: distance - self.lead(spread),
            bound: self.bound(distance, radius),
        }
    }

    /// The discount on a centroid's distance for its cluster's spread.
    fn lead(&self, spread: f32) -> f32 {
        2.0 * SPREADS_TOWARDS * spread * self.query_length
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
