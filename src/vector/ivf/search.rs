//! Approximate nearest-neighbour search over one or more indexes.

use std::sync::Arc;

use super::choose::{ClusterProbe, Ranking};
use super::clusters::{ClusterBytes, Clusters, RowSlot};
use super::scan::{Results, Scan};
use super::shortlist::ShortlistEntry;
use crate::kernel;
use crate::rabitq::CodeQuery;

/// The error bound for estimated distances, in standard deviations, at which quantization uses little of the miss budget.
///
/// The k-th nearest row is lost with at most twice the miss rate; nearer rows almost never.
pub fn deviations(miss_rate: f64) -> f32 {
    // The tail of the normal distribution beyond `z` is below half of `exp(-z^2 / 2)`.
    (-2.0 * (4.0 * miss_rate).ln()).max(1.0).sqrt() as f32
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
    /// The target miss rate, [`DEFAULT_MISS_RATE`](super::DEFAULT_MISS_RATE) by default: the only trade-off between speed and accuracy. It holds approximately on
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
    pub fn add(&mut self, other: Self) {
        self.clusters += other.clusters;
        self.codes += other.codes;
        self.vectors += other.vectors;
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
/// while let Some(probes) = search.clusters() {
///     fetch what `probes` names, then in their order: search.scan_clusters(..)
/// }
/// search.finish()
/// ```
#[derive(Debug)]
pub struct Search {
    indexes: Vec<IndexProgress>,
    /// Number of matching rows across all indexes.
    matching: usize,
    results: Results,
    work: SearchWork,
}

/// The probes of a round that go in order of distance: this many, or one in so many if that is more. They set the threshold.
const NEAREST_PROBES_MIN: usize = 64;
const NEAREST_PROBES_DIVISOR: usize = 16;

/// A search probes this many times the clusters up to the last far one that has yielded one of the nearest rows.
const FAR_DEPTH_FACTOR: usize = 3;

#[derive(Debug)]
struct IndexProgress {
    target: SearchTarget,
    ranking: Ranking,
    /// Whether the index needs no more probes, for example because every match was scored directly.
    is_probing_done: bool,
}

/// The number of clusters to probe in one index.
#[derive(Debug, Clone, Copy, Default)]
struct ProbeCounts {
    /// Assuming the index holds nearest rows in proportion to its share of the matches.
    for_match_share: usize,
    /// Assuming it holds all the nearest rows.
    for_all_neighbours: usize,
}

impl Search {
    /// Starts a search for the `k` nearest rows across `indexes`. Distances are comparable between spaces, so results from
    /// one index prune the others.
    pub fn new(indexes: Vec<SearchTarget>, k: usize) -> Self {
        let matching = indexes.iter().map(|index| index.matching).sum();
        let progress = indexes.into_iter().map(|target| IndexProgress {
            ranking: Ranking::new(&target.clusters),
            is_probing_done: false,
            target,
        });
        Self {
            indexes: progress.collect(),
            matching,
            results: Results::new(k.min(matching)),
            work: SearchWork::default(),
        }
    }

    /// Selects the next clusters to probe; `None` once the search is complete. The nearest come first, and the others in the order
    /// of storage, in which they are read faster.
    ///
    /// Each index gets a quota of clusters for its share of the nearest rows. The globally nearest clusters, as many as all
    /// quotas together, are added in case the neighbours are concentrated in one index. The global ranking alone would starve
    /// an index with wide clusters, whose centroids are never near.
    ///
    /// The quotas hold for queries among the rows. A query far from all matches is nearest to rows at the rims of many clusters, so
    /// that search also goes on while its later clusters yield such rows.
    pub fn clusters(&mut self) -> Option<Vec<ClusterProbe>> {
        let open_indexes =
            (0..self.indexes.len()).filter(|index| !self.indexes[*index].is_probing_done);
        let open_indexes: Vec<(usize, ProbeCounts)> = open_indexes
            .map(|index| (index, self.probe_counts(index)))
            .collect();
        let mut quotas = vec![0; self.indexes.len()];
        for (index, counts) in &open_indexes {
            let n_selected = self.indexes[*index].ranking.n_selected();
            quotas[*index] = counts.for_match_share.saturating_sub(n_selected);
        }
        let total_quota: usize = quotas.iter().sum();
        let total_selected: usize = open_indexes
            .iter()
            .map(|(index, _)| self.indexes[*index].ranking.n_selected())
            .sum();
        let far_quota =
            (FAR_DEPTH_FACTOR * self.results.shortlist.far_depth()).saturating_sub(total_selected);
        if total_quota == 0 && far_quota == 0 {
            return None;
        }
        // Grow by at least half to keep the number of rounds low.
        let max_probes = total_quota.max(far_quota).max(total_selected / 2);
        let mut probes = Vec::new();
        for (index, counts) in open_indexes {
            let IndexProgress {
                target, ranking, ..
            } = &mut self.indexes[index];
            let n_selected = ranking.n_selected();
            let max_probes = max_probes.min(
                counts
                    .for_all_neighbours
                    .saturating_sub(n_selected)
                    .max(far_quota)
                    .max(n_selected / 2),
            );
            probes.extend(ranking.nearest_remaining(
                &target.query,
                &target.clusters,
                index as u32,
                max_probes,
            ));
        }
        probes.sort_by(|a, b| a.distance.total_cmp(&b.distance));
        let mut rank = 0;
        probes.retain(|probe| {
            rank += 1;
            let quota = &mut quotas[probe.index as usize];
            let is_within_quota = *quota > 0;
            *quota -= usize::from(is_within_quota);
            is_within_quota || rank <= max_probes
        });
        for (probe, rank) in probes.iter_mut().zip(total_selected as u32..) {
            probe.rank = rank;
            self.indexes[probe.index as usize]
                .ranking
                .mark_selected(probe.cluster);
        }
        let n_nearest = NEAREST_PROBES_MIN.max(probes.len() / NEAREST_PROBES_DIVISOR);
        if let Some(farther_probes) = probes.get_mut(n_nearest..) {
            // One comparison of integers is sorted without branches.
            farther_probes.sort_unstable_by_key(|probe| {
                u64::from(probe.index) << 32 | u64::from(probe.cluster)
            });
        }
        (!probes.is_empty()).then_some(probes)
    }

    /// Estimates the number of clusters to probe in an index from the results so far.
    fn probe_counts(&self, index: usize) -> ProbeCounts {
        let IndexProgress {
            target:
                SearchTarget {
                    clusters,
                    matching,
                    missed,
                    ..
                },
            ranking,
            ..
        } = &self.indexes[index];
        let n_selected = ranking.n_selected();
        if *matching == 0 {
            return ProbeCounts::default();
        }
        // At 1% selectivity, the k nearest matches are among the 100 k nearest rows. After the first round, the rejected rows
        // give a better estimate.
        let k = self.results.shortlist.k();
        let neighbours = if n_selected == 0 {
            k as f64 * clusters.rows() as f64 / *matching as f64
        } else {
            (k + self.results.nearer_rejected()) as f64
        };
        let probes_for = |neighbours: f64| {
            let n_probes = clusters.clusters_near(neighbours, *missed);
            match self.results.shortlist.is_full() {
                true => n_probes,
                false => n_probes.max(2 * n_selected).min(clusters.len()),
            }
        };
        let match_share = *matching as f64 / self.matching as f64;
        let for_all_neighbours = probes_for(neighbours);
        ProbeCounts {
            for_match_share: if match_share < 1.0 {
                probes_for(neighbours * match_share)
            } else {
                for_all_neighbours
            },
            for_all_neighbours,
        }
    }

    /// Whether a cluster may hold a row nearer than the current results; if not, it can be skipped.
    pub fn may_improve(&self, probe: &ClusterProbe) -> bool {
        probe.bound < self.results.shortlist.threshold()
    }

    /// Scans one cluster for the `matching` rows, or for all rows if `None`.
    ///
    /// Rows whose bytes are missing are skipped; the reader has already verified the data.
    pub fn scan_cluster(
        &mut self,
        probe: &ClusterProbe,
        bytes: &ClusterBytes,
        matching: Option<&dyn Fn(u32) -> bool>,
    ) {
        self.scan_clusters(&[(*probe, *bytes)], matching);
    }

    /// Like [`Self::scan_cluster`] for several clusters of one index, skipping those that cannot improve the results.
    pub fn scan_clusters(
        &mut self,
        probes: &[(ClusterProbe, ClusterBytes<'_>)],
        matching: Option<&dyn Fn(u32) -> bool>,
    ) {
        let Some(index) = probes.first().map(|(probe, _)| probe.index) else {
            return;
        };
        let SearchTarget {
            clusters, query, ..
        } = &self.indexes[index as usize].target;
        let mut scan = Scan::new(query, index, clusters.row_bytes(), &mut self.results);
        for (position, (probe, bytes)) in probes.iter().enumerate() {
            let threshold = scan.threshold();
            let next_bytes = probes
                .get(position + 1)
                .filter(|(next_probe, _)| next_probe.bound < threshold)
                .map(|(_, next_bytes)| next_bytes);
            if let Some(next_bytes) = next_bytes.filter(|_| matching.is_some()) {
                kernel::prefetch(next_bytes.rows);
            }
            if probe.bound < threshold {
                let n_rows = clusters.slots(probe.cluster as usize).len();
                self.work.clusters += 1;
                self.work.codes += n_rows as u64;
                let next_scan_codes = next_bytes.map(|next_bytes| next_bytes.scan);
                scan.scan_cluster(probe, clusters, bytes, next_scan_codes, matching);
            }
        }
        scan.finish();
    }

    /// Scores rows in any order by their row codes alone; `codes` covers the whole index. As with [`Self::score_rows`], the caller
    /// must score every match of the index.
    pub fn score_scattered_rows(&mut self, index: u32, row_slots: &[RowSlot], codes: &[u8]) {
        /// Rows whose codes are prefetched ahead of the one being scored.
        const AHEAD_ROWS: usize = 16;
        let progress = &mut self.indexes[index as usize];
        progress.is_probing_done = true;
        self.work.codes += row_slots.len() as u64;
        let SearchTarget {
            clusters, query, ..
        } = &progress.target;
        let centroid_distances = clusters.centroid_distances(query.placed(), row_slots);
        let (row_bytes, shortlist) = (clusters.row_bytes(), &mut self.results.shortlist);
        let code = |row_slot: &RowSlot| {
            let start = row_slot.slot as usize * row_bytes;
            codes.get(start..start + row_bytes)
        };
        for (position, row_slot) in row_slots.iter().enumerate() {
            if let Some(upcoming_code) = row_slots.get(position + AHEAD_ROWS).and_then(code) {
                kernel::prefetch(upcoming_code);
                // A code need not start at a cache line.
                kernel::prefetch(&upcoming_code[row_bytes - 1..]);
            }
            if let Some(code) = code(row_slot) {
                let estimate = query.estimate(code, centroid_distances[position]);
                if estimate.least(query.deviations()) <= shortlist.threshold() {
                    shortlist.push(estimate, query.deviations(), (index, row_slot.row), 0);
                }
            }
        }
    }

    /// Scores the given rows of one cluster by their row codes alone; `codes` covers the whole cluster. The caller must score
    /// every match of the index this way, as none of its clusters is selected afterwards.
    pub fn score_rows(&mut self, index: u32, cluster: usize, row_slots: &[RowSlot], codes: &[u8]) {
        let IndexProgress {
            target: SearchTarget {
                clusters, query, ..
            },
            is_probing_done,
            ..
        } = &mut self.indexes[index as usize];
        *is_probing_done = true;
        self.work.codes += row_slots.len() as u64;
        let first_slot = clusters.slots(cluster).start;
        let centroid_distance =
            kernel::distance_squared(query.placed(), clusters.centroid(cluster));
        let (row_bytes, shortlist) = (clusters.row_bytes(), &mut self.results.shortlist);
        for row_slot in row_slots {
            let start = (row_slot.slot as usize - first_slot) * row_bytes;
            if let Some(code) = codes.get(start..start + row_bytes) {
                let estimate = query.estimate(code, centroid_distance);
                if estimate.least(query.deviations()) <= shortlist.threshold() {
                    shortlist.push(estimate, query.deviations(), (index, row_slot.row), 0);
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
        let candidate = |entry: ShortlistEntry| Candidate {
            distance: entry.distance,
            index: entry.row.0,
            row: entry.row.1,
        };
        self.results
            .shortlist
            .into_sorted()
            .into_iter()
            .map(candidate)
            .collect()
    }
}
