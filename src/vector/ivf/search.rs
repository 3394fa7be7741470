//! A search through the clusters of some indexes.

use std::sync::Arc;

use super::choose::{Limits, Near, Ranking};
use super::clusters::{Clusters, Place};
use super::reach::{Taper, fewest_in_memory, most_in_memory};
use super::scan::{ClusterBytes, Matching, Results, Scan};
use super::shortlist::Listed;
use super::slot_filter::SlotFilter;
use super::stop::StopRule;
use crate::vector::kernel;
use crate::vector::rabitq::CodeQuery;

/// The share of the nearest rows that may be missed, where nobody says otherwise.
pub const MISSED: f64 = 0.02;

/// Standard deviations that a row's distance is allowed below its estimate, so that codes lose few of the rows that may be
/// missed.
///
/// The farthest of the nearest rows is lost with twice the chance that rows are to have, or less; nearer ones hardly ever.
pub fn deviations(missed: f64) -> f32 {
    // The tail of the normal distribution beyond `z` is below half of `exp(-z^2 / 2)`.
    (-2.0 * (4.0 * missed).ln()).max(1.0).sqrt() as f32
}

/// An index to search in.
#[derive(Debug, Clone)]
pub struct Searched {
    /// Its clusters.
    pub clusters: Arc<Clusters>,
    /// The query vector in the space of its codes: made of [`Clusters::query`], with [`deviations`] by what may be
    /// missed.
    pub query: Arc<CodeQuery>,
    /// How many of its rows may be found: all that live, or as many of them as match a filter.
    pub matching: usize,
    /// The share of the nearest rows that may be missed, [`MISSED`] where nobody says otherwise: the one choice between
    /// speed and accuracy. It is kept about on average, more or less for a single query.
    pub missed: f64,
}

/// A row found.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Candidate {
    /// What its code tells of its distance; orders rows of one query and is no more than that.
    pub distance: f32,
    /// Which of the indexes searched.
    pub index: u32,
    /// The row in its index.
    pub row: u32,
}

/// A search on its way: it names clusters, is shown their bytes, and names more where too few rows matched.
///
/// ```text
/// while let Some(near) = search.clusters() {
///     fetch what `near` names, then for each, in order: search.look(..)
/// }
/// search.finish()
/// ```
#[derive(Debug)]
pub struct Search {
    indexes: Vec<Progress>,
    /// Rows that may be found, in all indexes.
    matching: usize,
    results: Results,
    /// The stop rule of a search in memory; without one, a fixed number of clusters is probed.
    stop: Option<StopRule>,
    /// Clusters that were named before the current round. The stop rule applies from the second round on.
    n_probed: usize,
    /// Whether clusters without a match are left out.
    skips_empty: bool,
}

/// Clusters that are prefetched ahead of the one being scanned.
const AHEAD_CLUSTERS: usize = 3;

/// Clusters that share one evaluation of the stop rule.
const CLUSTERS_A_LIMIT: usize = 4;

/// Blocks of centroids that have the very nearest clusters, nearly always.
const BLOCKS_FIRST: usize = 12;

#[derive(Debug)]
struct Progress {
    searched: Searched,
    ranking: Ranking,
    /// Whether each row that matches was looked up: there is nothing else to find.
    is_done: bool,
}

/// How many clusters of an index hold the nearest rows.
#[derive(Debug, Clone, Copy, Default)]
struct Wanted {
    /// If it has as many of them as of all rows that match.
    for_its_part: usize,
    /// If it has all of them.
    for_all: usize,
}

impl Search {
    /// Starts a search for the `wanted` nearest rows of all indexes: distances are alike in all spaces, and what one index
    /// has bounds what is looked at in the others.
    pub fn new(indexes: Vec<Searched>, wanted: usize) -> Self {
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
            stop: None,
            n_probed: 0,
            skips_empty: false,
        }
    }

    /// Starts a search of one index in memory, which stops early where it can.
    pub(super) fn in_memory(index: Searched, wanted: usize, taper: Taper) -> Self {
        Self {
            stop: index.clusters.stop_rule(
                wanted.min(index.matching),
                index.matching,
                index.missed,
                taper,
            ),
            ..Self::new(vec![index], wanted)
        }
    }

    /// Names the clusters to look into next, nearest first; none once enough was seen, or everything.
    ///
    /// Each index says how many of its clusters its part of the nearest rows takes, and those are named. As many of all
    /// indexes together, the nearest wherever they are, are named too: where one index is about what was asked for, they
    /// are its own. They alone would leave out an index whose clusters are wide, for its centroids are never near.
    pub fn clusters(&mut self) -> Option<Vec<Near>> {
        let open = (0..self.indexes.len()).filter(|index| !self.indexes[*index].is_done);
        let open: Vec<(usize, Wanted)> = open.map(|index| (index, self.wanted(index))).collect();
        let mut owed = vec![0; self.indexes.len()];
        for (index, wanted) in &open {
            let n_named = self.indexes[*index].ranking.n_taken();
            owed[*index] = wanted.for_its_part.saturating_sub(n_named);
        }
        let all_owed: usize = owed.iter().sum();
        if all_owed == 0 {
            return None;
        }
        // Half as many again at least, so that there are few rounds.
        let all_named: usize = open
            .iter()
            .map(|(index, _)| self.indexes[*index].ranking.n_taken())
            .sum();
        let most = all_owed.max(all_named / 2);
        let mut near = Vec::new();
        for (index, wanted) in open {
            let Progress {
                searched, ranking, ..
            } = &mut self.indexes[index];
            let n_named = ranking.n_taken();
            let most = most.min(wanted.for_all.saturating_sub(n_named).max(n_named / 2));
            near.extend(ranking.next(
                &searched.query,
                &searched.clusters,
                index as u32,
                Limits::most(most),
            ));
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
        self.note_named(&near);
        (!near.is_empty()).then_some(near)
    }

    /// Names the clusters of one index in memory, as [`Self::clusters`] does for indexes that are read: there all are named at once,
    /// for a store answers many requests as fast as one.
    ///
    /// Queries differ in how many clusters have their nearest rows. A few come first; what is
    /// found there tells how near others must be.
    pub fn clusters_in_memory(&mut self) -> Option<Vec<Near>> {
        if self.indexes[0].is_done {
            return None;
        }
        let Some(stop) = self.stop else {
            return self.clusters();
        };
        let wanted = self.wanted(0).for_all;
        let Progress {
            searched,
            ranking,
            is_done,
        } = &mut self.indexes[0];
        let (clusters, shortlist) = (&searched.clusters, &self.results.shortlist);
        let n_named = ranking.n_taken();
        self.n_probed = n_named;
        let limits = if n_named == 0 {
            Limits {
                blocks: BLOCKS_FIRST,
                ..Limits::most(fewest_in_memory(wanted))
            }
        } else {
            let most = most_in_memory(if self.skips_empty {
                wanted.max(n_named)
            } else {
                wanted
            });
            let left = most.min(clusters.len()).saturating_sub(n_named);
            let distance = stop.limit(n_named + 1, shortlist.threshold());
            Limits {
                distance,
                stop: Some((stop, shortlist.threshold())),
                ..Limits::most(
                    left.min(ranking.step(|rank| stop.limit(rank, shortlist.threshold()))),
                )
            }
        };
        if limits.most == 0 {
            return None;
        }
        let near = ranking.next(&searched.query, clusters, 0, limits);
        *is_done = n_named > 0 && near.len() < limits.most;
        self.note_named(&near);
        (!near.is_empty()).then_some(near)
    }

    /// Leaves the clusters without a match out of a search in memory, where the filter follows the vectors.
    ///
    /// A query may then lie far from all matches, and no count of clusters tells when to stop: the margin alone does.
    pub(super) fn skip_empty_clusters(&mut self, filter: &SlotFilter) {
        let Progress {
            searched, ranking, ..
        } = &mut self.indexes[0];
        let (clusters, wanted) = (&searched.clusters, self.results.shortlist.wanted());
        let density = searched.matching as f64 / filter.candidate_rows.max(1) as f64;
        let matching = (density * clusters.rows() as f64) as usize;
        if filter.is_correlated()
            && let Some(stop) = clusters.stop_rule(wanted, matching, searched.missed, Taper::Flat)
        {
            ranking.exclude(&filter.empty);
            (self.stop, self.skips_empty) = (Some(stop), true);
        }
    }

    fn note_named(&mut self, near: &[Near]) {
        for near in near {
            self.indexes[near.index as usize].ranking.take(near.cluster);
        }
    }

    /// How many clusters of an index to look into, as far as one can tell by now.
    fn wanted(&self, index: usize) -> Wanted {
        let Progress {
            searched:
                Searched {
                    clusters,
                    matching,
                    missed,
                    ..
                },
            ranking,
            ..
        } = &self.indexes[index];
        let n_named = ranking.n_taken();
        if *matching == 0 {
            return Wanted::default();
        }
        // The nearest of the rows that match are some of the nearest rows: of a hundred times as many where one in a
        // hundred matches. Once some were found, those that do not match tell better.
        let most = self.results.shortlist.wanted();
        let neighbours = if n_named == 0 {
            most as f64 * clusters.rows() as f64 / *matching as f64
        } else {
            (most + self.results.nearer_rejected()) as f64
        };
        let holding = |neighbours: f64| {
            let wanted = clusters.clusters_near(neighbours, *missed);
            match self.results.shortlist.is_full() {
                true => wanted,
                false => wanted.max(2 * n_named).min(clusters.len()),
            }
        };
        let part = *matching as f64 / self.matching as f64;
        let for_all = holding(neighbours);
        Wanted {
            for_its_part: if part < 1.0 {
                holding(neighbours * part)
            } else {
                for_all
            },
            for_all,
        }
    }

    /// Whether a cluster may have a row nearer than those found; if not, it need not be looked at.
    pub fn may_improve(&self, near: &Near) -> bool {
        near.bound < self.results.shortlist.threshold()
    }

    /// Scans a cluster for the rows that are `matching`; for all where that is `None`.
    ///
    /// Missing bytes are rows that are not found: the reader has verified them.
    pub fn look(
        &mut self,
        near: &Near,
        bytes: &ClusterBytes,
        matching: Option<&dyn Fn(u32) -> bool>,
    ) {
        self.look_through(
            std::slice::from_ref(near),
            |_| *bytes,
            matching.map_or(Matching::All, Matching::Rows),
        );
    }

    /// Scans those of some clusters of one index that may have a nearer row, as [`Self::look`] does; returns the bytes scanned.
    pub fn look_through<'a>(
        &mut self,
        near: &[Near],
        bytes: impl Fn(usize) -> ClusterBytes<'a>,
        matching: Matching<'_>,
    ) -> usize {
        let Some(index) = near.first().map(|near| near.index) else {
            return 0;
        };
        let Searched {
            clusters, query, ..
        } = &self.indexes[index as usize].searched;
        let mut scan = Scan::new(query, index, clusters.row_bytes(), &mut self.results);
        let prefetch = |near: &Near| {
            let cluster = near.cluster as usize;
            if matching.sparse_in(&clusters.slots(cluster)).is_none() {
                ClusterBytes::prefetch(bytes(cluster).scan);
            }
            if let Matching::Rows(_) = matching {
                kernel::prefetch(bytes(cluster).rows);
            }
        };
        let mut ahead = near.iter();
        ahead.by_ref().take(AHEAD_CLUSTERS).for_each(prefetch);
        let stop = self.stop.filter(|_| self.n_probed > 0);
        let (mut n_bytes, mut limit) = (0, f32::INFINITY);
        for (at, near) in near.iter().enumerate() {
            let threshold = scan.threshold();
            if let Some(stop) = stop.filter(|_| at.is_multiple_of(CLUSTERS_A_LIMIT)) {
                limit = stop.limit(self.n_probed + at + 1, threshold);
            }
            let is_worth = |near: &&Near| near.bound < threshold && near.distance <= limit;
            if let Some(ahead) = ahead.next().filter(is_worth) {
                prefetch(ahead);
            }
            if is_worth(&near) {
                let cluster = near.cluster as usize;
                n_bytes += scan.cluster(near, clusters.slots(cluster), &bytes(cluster), matching);
            }
        }
        scan.finish();
        n_bytes
    }

    /// Looks at some rows of one cluster by their row codes alone: `codes` has those of the whole cluster. Whoever does so
    /// knows all rows of the index that match: none of its clusters is named any more.
    pub fn look_at(&mut self, index: u32, cluster: usize, places: &[Place], codes: &[u8]) {
        let Progress {
            searched: Searched {
                clusters, query, ..
            },
            is_done,
            ..
        } = &mut self.indexes[index as usize];
        *is_done = true;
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

    /// The rows seen that may be among the nearest, by what codes tell of their distances: as many as are wanted at least,
    /// if there are so many. Exact distances decide between them.
    pub fn finish(self) -> Vec<Candidate> {
        let candidate = |listed: Listed| Candidate {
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
