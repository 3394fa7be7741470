//! Cluster ranking by distance from a query, using either a scan of the centroid codes or the centroid graph.

use super::clusters::Clusters;
use super::graph::{Graph, Walk};
use super::index::Cluster;
use super::scan::ClusterBytes;
use super::stop::StopRule;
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
/// Clusters found, beyond which a tapered search drops that error bound: the clusters at its limit rarely hold a neighbour.
const CAUTIOUS_MAX: usize = 48;

/// Number of centroid blocks scanned in order of distance.
const BLOCKS_SORTED: usize = 32;

/// Minimum beam width of a graph walk.
const BEAM_MIN: usize = 8;
/// Centroids that a scan ranks in the time that a walk takes to expand one node.
const CENTROIDS_PER_NODE: usize = 256;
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

/// Limits for one round of cluster selection.
#[derive(Debug, Clone, Copy)]
pub(super) struct Limits {
    /// Maximum number of clusters.
    pub(super) most: usize,
    /// Exclusive upper bound on their distance.
    pub(super) distance: f32,
    /// Maximum number of centroid blocks to scan, nearest first.
    pub(super) blocks: usize,
    /// A stop rule that lowers `distance` rank by rank, and the distance of the k-th nearest row.
    pub(super) stop: Option<(StopRule, f32)>,
}

impl Limits {
    /// Limits only the number of clusters.
    pub(super) fn most(most: usize) -> Self {
        Self {
            most,
            distance: f32::INFINITY,
            blocks: usize::MAX,
            stop: None,
        }
    }
}

/// The state of one query's ranking.
#[derive(Debug)]
pub(super) struct Ranking {
    /// Bitmap of the clusters already selected or excluded.
    taken: Vec<u64>,
    n_taken: usize,
    /// Squared distance of the query from the mean of each block of centroids; empty before the first scan.
    means: Vec<f32>,
    walk: Option<Walk>,
    /// Largest cluster count for which a walk beats a scan.
    walk_max: usize,
}

impl Ranking {
    pub(super) fn new(clusters: &Clusters) -> Self {
        Self {
            taken: vec![0; clusters.len().div_ceil(BLOCK_ROWS)],
            n_taken: 0,
            means: Vec::new(),
            walk: None,
            walk_max: clusters
                .graph()
                .map_or(0, |_| clusters.len() / CENTROIDS_PER_NODE),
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

    /// Excludes a bitmap of clusters before the first round.
    pub(super) fn exclude(&mut self, clusters: &[u64]) {
        self.taken.copy_from_slice(clusters);
    }

    /// Returns the maximum size of the next round, given the distance `limit` by rank. A walk resumes for free, and rows found
    /// in the meantime may end it early.
    pub(super) fn step(&self, limit: impl Fn(usize) -> f32) -> usize {
        let needs_scan =
            |walk: &Walk| walk.count_below(limit(self.walk_max.max(1))) > self.walk_max / 2;
        if self.walk.as_ref().is_some_and(needs_scan) {
            return usize::MAX;
        }
        match self.walk_max.saturating_sub(self.n_taken) {
            0 => usize::MAX,
            left => left.min(2 * self.n_taken),
        }
    }

    /// Returns the nearest remaining clusters within `limits`, nearest first, labelled with `index`.
    pub(super) fn next(
        &mut self,
        query: &CodeQuery,
        clusters: &Clusters,
        index: u32,
        limits: Limits,
    ) -> Vec<ClusterProbe> {
        let scorer = Scorer::new(query, clusters, index);
        if let Some(graph) = clusters
            .graph()
            .filter(|_| self.n_taken + limits.most <= self.walk_max)
        {
            match self.walk(graph, &scorer, limits) {
                Some(near) => return near,
                None => self.walk_max = 0,
            }
        }
        self.scan(&scorer, limits)
    }

    /// Finds clusters through the graph; `None` if excluded ones fill the beam, or the walk runs out of nodes.
    fn walk(
        &mut self,
        graph: &Graph,
        scorer: &Scorer<'_>,
        limits: Limits,
    ) -> Option<Vec<ClusterProbe>> {
        let query = scorer.query;
        let walk = self.walk.get_or_insert_with(|| Walk::new(graph, query));
        let beam = (self.n_taken + limits.most).max(BEAM_MIN);
        let nodes = walk.nearest(graph, query, beam, limits.distance).iter();
        let nodes = nodes.take_while(|node| node.distance() < limits.distance);
        let is_exhaustive = limits.distance.is_finite() && nodes.clone().count() < beam;
        let nodes = nodes.filter(|node| {
            self.taken[node.number() as usize / 64] >> (node.number() % 64) & 1 == 0
        });
        nodes
            .clone()
            .for_each(|node| scorer.clusters.prefetch(node.number()));
        let mut near = Vec::with_capacity(limits.most);
        near.extend(
            nodes
                .take(limits.most)
                .map(|node| scorer.near(*node, graph.code(node.number()))),
        );
        let is_enough =
            near.len() == limits.most || self.n_taken == 0 && 2 * near.len() > limits.most;
        (is_exhaustive || is_enough).then_some(near)
    }

    /// Finds clusters by scanning the centroid codes.
    fn scan(&mut self, scorer: &Scorer<'_>, limits: Limits) -> Vec<ClusterProbe> {
        let Scorer {
            query, clusters, ..
        } = *scorer;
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
            NearestClusters::new(limits, self.n_taken),
            Vec::with_capacity(2 * BLOCK_ROWS),
        );
        let codes =
            |block: &SortKey| &nested.scan[block.number() as usize * block_bytes..][..block_bytes];
        let mut blocks = self.blocks(limits).into_iter().peekable();
        while let Some(block) = blocks.next() {
            if let Some(next) = blocks.peek() {
                ClusterBytes::prefetch(codes(next));
            }
            let at = block.number() as usize;
            let reached = nearest.threshold + scorer.lead(nested.spreads[at]);
            let survivors = query.survivors_within(
                nearest.deviations(),
                codes(&block),
                block.distance(),
                reached,
            );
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

    /// Lists the centroid blocks to scan. Without a fixed distance limit, the nearest go first to tighten the threshold.
    fn blocks(&self, limits: Limits) -> Vec<SortKey> {
        let blocks = self
            .means
            .iter()
            .zip(0..)
            .map(|(mean, block)| SortKey::new(*mean, block));
        let is_open = |block: &SortKey| self.taken[block.number() as usize] != u64::MAX;
        let mut blocks: Vec<SortKey> = blocks.filter(is_open).collect();
        if limits.distance.is_infinite() || limits.stop.is_some() {
            let sorted = blocks.len().min(BLOCKS_SORTED).min(limits.blocks);
            if sorted < blocks.len() {
                blocks.select_nth_unstable(sorted);
            }
            blocks[..sorted].sort_unstable();
        }
        blocks.truncate(limits.blocks);
        blocks
    }
}

/// The nearest clusters so far, and up to half as many others: an occasional selection is cheaper than a heap.
struct NearestClusters {
    most: usize,
    /// Exclusive upper bound on the distance of a selected cluster.
    threshold: f32,
    kept: Vec<SortKey>,
    stop: Option<(StopRule, f32)>,
    /// Number of clusters selected in earlier rounds.
    n_taken: usize,
    /// Length of `kept` when the stop rule was last applied.
    n_checked: usize,
}

impl NearestClusters {
    fn new(limits: Limits, n_taken: usize) -> Self {
        let Limits {
            most,
            distance,
            stop,
            ..
        } = limits;
        Self {
            most,
            threshold: distance,
            kept: Vec::with_capacity(most + most / 2 + 2 * BLOCK_ROWS),
            stop,
            n_taken,
            n_checked: 0,
        }
    }

    /// The error bound for the scan codes of further centroids.
    fn deviations(&self) -> f32 {
        match self.stop.is_some() && self.kept.len() > CAUTIOUS_MAX {
            true => 0.0,
            false => DEVIATIONS,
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
        if self.kept.len() > self.n_checked + self.n_checked / 4 + BLOCK_ROWS / 2 {
            self.apply_stop_rule();
        }
    }

    /// Lowers the threshold: a cluster farther than most of `kept` ranks after them, so the limit for that rank applies.
    fn apply_stop_rule(&mut self) {
        if let Some((stop, farthest)) = self.stop {
            let rank = 2 * self.kept.len() / 3;
            let distance = self.kept.select_nth_unstable(rank).1.distance();
            self.threshold = self
                .threshold
                .min(distance.max(stop.limit(self.n_taken + rank + 1, farthest)));
            let bound = SortKey::new(self.threshold, u32::MAX);
            let n_near = partition(&mut self.kept[rank..], |cluster| cluster <= bound);
            self.kept.truncate(rank + n_near);
        }
        self.n_checked = self.kept.len();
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
