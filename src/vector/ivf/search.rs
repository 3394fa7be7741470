//! Approximate nearest-neighbour search over one or more indexes.

use std::sync::Arc;

use super::choose::{ClusterProbe, Ranking};
use super::clusters::{Clusters, RowSlot};
use super::scan::{ClusterBytes, Results, Scan};
use super::shortlist::ShortlistEntry;
use crate::kernel;
use crate::rabitq::CodeQuery;

/// The default miss rate (1 - recall).
pub const DEFAULT_MISS_RATE: f64 = 0.02;

/// The error bound for estimated distances, in standard deviations, at which quantization uses little of the miss budget.
///
/// The k-th nearest row is lost with at most twice the miss rate; nearer rows almost never.
pub fn deviations(missed: f64) -> f32 {
    // The tail of the normal distribution beyond `z` is below half of `exp(-z^2 / 2)`.
    (-2.0 * (4.0 * missed).ln()).max(1.0).sqrt() as f32
}

/// An index to search, with its query parameters.
#[derive(Debug, Clone)]
pub struct SearchTarget {
    /// The cluster metadata.
    pub clusters: Arc<Clusters>,
    /// The query in the index's space, built from [`Clusters::query`] with the [`deviations`] for `missed`.
    pub query: Arc<CodeQuery>,
    /// Number of live rows that match the filter, if there is one.
    pub matching: usize,
    /// The target miss rate, [`DEFAULT_MISS_RATE`] by default: the only trade-off between speed and accuracy. It holds approximately on
    /// average, not per query.
    pub missed: f64,
}

/// A candidate for reranking.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Candidate {
    /// The estimated distance, comparable only within one query.
    pub distance: f32,
    /// Position of the row's index among the searched indexes.
    pub index: u32,
    /// The row in its index.
    pub row: u32,
}

/// The work of a vector search.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct SearchWork {
    /// Clusters probed.
    pub clusters: u64,
    /// Codes scored.
    pub codes: u64,
    /// Full vectors compared.
    pub vectors: u64,
}

impl SearchWork {
    /// The work of an exact comparison with `n_vectors` vectors.
    pub fn exact(n_vectors: usize) -> Self {
        Self {
            vectors: n_vectors as u64,
            ..Self::default()
        }
    }

    /// Adds other work.
    pub fn add(&mut self, more: Self) {
        self.clusters += more.clusters;
        self.codes += more.codes;
        self.vectors += more.vectors;
    }

    /// Estimated and exact distances.
    pub fn distances(self) -> u64 {
        self.codes + self.vectors
    }

    /// The counterpart of the nodes that a graph index visits: clusters and codes.
    pub fn nodes(self) -> u64 {
        self.clusters + self.codes
    }
}

/// A sans-I/O search: it selects clusters, scans the bytes the caller fetches, and selects more if too few rows matched.
///
/// ```text
/// while let Some(near) = search.clusters() {
///     fetch what `near` names, then for each, in order: search.scan_cluster(..)
/// }
/// search.finish()
/// ```
#[derive(Debug)]
pub struct Search {
    indexes: Vec<Progress>,
    /// Number of matching rows across all indexes.
    matching: usize,
    results: Results,
    work: SearchWork,
}

/// Clusters that are prefetched ahead of the one being scanned.
const AHEAD_CLUSTERS: usize = 3;

#[derive(Debug)]
struct Progress {
    searched: SearchTarget,
    ranking: Ranking,
    /// Whether the index needs no more probes, for example because every match was scored directly.
    is_done: bool,
}

/// The number of clusters to probe in one index.
#[derive(Debug, Clone, Copy, Default)]
struct ProbeCounts {
    /// Assuming the index holds nearest rows in proportion to its share of the matches.
    for_its_part: usize,
    /// Assuming it holds all the nearest rows.
    for_all: usize,
}

impl Search {
    /// Starts a search for the `wanted` nearest rows across `indexes`. Distances are comparable between spaces, so results from
    /// one index prune the others.
    pub fn new(indexes: Vec<SearchTarget>, wanted: usize) -> Self {
        let matching = indexes.iter().map(|index| index.matching).sum();
        let progress = indexes.into_iter().map(|searched| Progress {
            ranking: Ranking::new(&searched.clusters),
            is_done: false,
            searched,
        });
        Self {
            indexes: progress.collect(),
            matching,
            results: Results::new(wanted.min(matching)),
            work: SearchWork::default(),
        }
    }

    /// Selects the next clusters to probe, nearest first; `None` once the search is complete.
    ///
    /// Each index gets a quota of clusters for its share of the nearest rows. The globally nearest clusters, as many as all
    /// quotas together, are added in case the neighbours are concentrated in one index. The global ranking alone would starve
    /// an index with wide clusters, whose centroids are never near.
    pub fn clusters(&mut self) -> Option<Vec<ClusterProbe>> {
        let open = (0..self.indexes.len()).filter(|index| !self.indexes[*index].is_done);
        let open: Vec<(usize, ProbeCounts)> =
            open.map(|index| (index, self.wanted(index))).collect();
        let mut owed = vec![0; self.indexes.len()];
        for (index, wanted) in &open {
            let n_selected = self.indexes[*index].ranking.n_taken();
            owed[*index] = wanted.for_its_part.saturating_sub(n_selected);
        }
        let all_owed: usize = owed.iter().sum();
        if all_owed == 0 {
            return None;
        }
        // Grow by at least half to keep the number of rounds low.
        let all_selected: usize = open
            .iter()
            .map(|(index, _)| self.indexes[*index].ranking.n_taken())
            .sum();
        let most = all_owed.max(all_selected / 2);
        let mut near = Vec::new();
        for (index, wanted) in open {
            let Progress {
                searched, ranking, ..
            } = &mut self.indexes[index];
            let n_selected = ranking.n_taken();
            let most = most.min(
                wanted
                    .for_all
                    .saturating_sub(n_selected)
                    .max(n_selected / 2),
            );
            near.extend(ranking.next(&searched.query, &searched.clusters, index as u32, most));
        }
        near.sort_by(|a, b| a.distance.total_cmp(&b.distance));
        let mut place = 0;
        near.retain(|near| {
            place += 1;
            let owed = &mut owed[near.index as usize];
            let is_owed = *owed > 0;
            *owed -= usize::from(is_owed);
            is_owed || place <= most
        });
        for near in &near {
            self.indexes[near.index as usize].ranking.take(near.cluster);
        }
        (!near.is_empty()).then_some(near)
    }

    /// Estimates the number of clusters to probe in an index from the results so far.
    fn wanted(&self, index: usize) -> ProbeCounts {
        let Progress {
            searched:
                SearchTarget {
                    clusters,
                    matching,
                    missed,
                    ..
                },
            ranking,
            ..
        } = &self.indexes[index];
        let n_selected = ranking.n_taken();
        if *matching == 0 {
            return ProbeCounts::default();
        }
        // At 1% selectivity, the k nearest matches are among the 100 k nearest rows. After the first round, the rejected rows
        // give a better estimate.
        let most = self.results.shortlist.wanted();
        let neighbours = if n_selected == 0 {
            most as f64 * clusters.rows() as f64 / *matching as f64
        } else {
            (most + self.results.nearer_rejected()) as f64
        };
        let holding = |neighbours: f64| {
            let wanted = clusters.clusters_near(neighbours, *missed);
            match self.results.shortlist.is_full() {
                true => wanted,
                false => wanted.max(2 * n_selected).min(clusters.len()),
            }
        };
        let part = *matching as f64 / self.matching as f64;
        let for_all = holding(neighbours);
        ProbeCounts {
            for_its_part: if part < 1.0 {
                holding(neighbours * part)
            } else {
                for_all
            },
            for_all,
        }
    }

    /// Whether a cluster may hold a row nearer than the current results; if not, it can be skipped.
    pub fn may_improve(&self, near: &ClusterProbe) -> bool {
        near.bound < self.results.shortlist.threshold()
    }

    /// Scans one cluster for the `matching` rows, or for all rows if `None`.
    ///
    /// Rows whose bytes are missing are skipped; the reader has already verified the data.
    pub fn scan_cluster(
        &mut self,
        near: &ClusterProbe,
        bytes: &ClusterBytes,
        matching: Option<&dyn Fn(u32) -> bool>,
    ) {
        self.scan_clusters(std::slice::from_ref(near), |_| *bytes, matching);
    }

    /// Like [`Self::scan_cluster`] for several clusters of one index, skipping those that cannot improve the results.
    pub(super) fn scan_clusters<'a>(
        &mut self,
        near: &[ClusterProbe],
        bytes: impl Fn(usize) -> ClusterBytes<'a>,
        matching: Option<&dyn Fn(u32) -> bool>,
    ) {
        let Some(index) = near.first().map(|near| near.index) else {
            return;
        };
        let SearchTarget {
            clusters, query, ..
        } = &self.indexes[index as usize].searched;
        let mut scan = Scan::new(query, index, clusters.row_bytes(), &mut self.results);
        let prefetch = |near: &ClusterProbe| {
            let bytes = bytes(near.cluster as usize);
            ClusterBytes::prefetch(bytes.scan);
            if matching.is_some() {
                kernel::prefetch(bytes.rows);
            }
        };
        let mut ahead = near.iter();
        ahead.by_ref().take(AHEAD_CLUSTERS).for_each(prefetch);
        for near in near {
            let threshold = scan.threshold();
            let is_worth = |near: &&ClusterProbe| near.bound < threshold;
            if let Some(ahead) = ahead.next().filter(is_worth) {
                prefetch(ahead);
            }
            if is_worth(&near) {
                let cluster = near.cluster as usize;
                let n_rows = clusters.slots(cluster).len();
                self.work.clusters += 1;
                self.work.codes += n_rows as u64;
                scan.cluster(near, n_rows, &bytes(cluster), matching);
            }
        }
        scan.finish();
    }

    /// Scores the given rows of one cluster by their row codes alone; `codes` covers the whole cluster. The caller must score
    /// every match of the index this way, as none of its clusters is selected afterwards.
    pub fn score_rows(&mut self, index: u32, cluster: usize, places: &[RowSlot], codes: &[u8]) {
        let Progress {
            searched: SearchTarget {
                clusters, query, ..
            },
            is_done,
            ..
        } = &mut self.indexes[index as usize];
        *is_done = true;
        self.work.codes += places.len() as u64;
        let first_slot = clusters.slots(cluster).start;
        let centroid_distance =
            kernel::distance_squared(query.placed(), clusters.centroid(cluster));
        let (row_bytes, shortlist) = (clusters.row_bytes(), &mut self.results.shortlist);
        for place in places {
            let start = (place.slot as usize - first_slot) * row_bytes;
            if let Some(code) = codes.get(start..start + row_bytes) {
                let estimate = query.estimate(code, centroid_distance);
                if estimate.least(query.deviations()) <= shortlist.threshold() {
                    shortlist.push(estimate, query.deviations(), (index, place.row));
                }
            }
        }
    }

    /// The work so far.
    pub fn work(&self) -> SearchWork {
        self.work
    }

    /// Returns the candidates for exact reranking: every scanned row whose estimate may be among the nearest. There are at
    /// least `wanted`, if that many exist.
    pub fn finish(self) -> Vec<Candidate> {
        let candidate = |listed: ShortlistEntry| Candidate {
            distance: listed.distance,
            index: listed.row.0,
            row: listed.row.1,
        };
        self.results
            .shortlist
            .into_sorted()
            .into_iter()
            .map(candidate)
            .collect()
    }
}
