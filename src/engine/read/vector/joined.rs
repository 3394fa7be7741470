//! Segments that are searched as one index in memory.
//!
//! Each segment has its own clusters, which hold only some of the nearest rows. The codes of frequently searched segments are
//! joined in the background. A search then probes a single index, at a fraction of the cost of probing each segment.

use std::cell::LazyCell;
use std::pin::pin;
use std::sync::Arc;

use futures::future;

use super::exact::{ROWS_LOOKED_UP_MAX, rerank};
use super::inputs::{ClusteredPart, INLINE_SCAN_BYTES, NearestQuery};
use crate::error::Result;
use crate::read::scan::top::SegmentTop;
use crate::read::warm::joined_index::{
    BuildKind, JoinedIndex, PARTIAL_INDEX_DIVISOR, PartialBuild, joined_index, key, places,
    slot_filter,
};
use crate::read::warm::partial::{IndexLookup, Masks};
use crate::read::warm::queue::WarmupJob;
use crate::telemetry::Span;
use crate::types::AttrId;
use crate::vector::ivf::{Candidate, JointIndex, RowSlot, ScanFilter, Search, SlotFilter};

/// Row lookups that cost as much as picking the matches from one cluster.
const ROWS_A_CLUSTER: usize = 2;
/// If at most one row in this many matches, the codes of the others are mostly skipped.
const PICKED_ONE_IN: usize = 32;

/// Rows that can be marked in a slot filter for the cost of indexing one.
const MARKED_A_ROW: usize = 100;

/// The segments of a search that share a joined index.
#[derive(Debug)]
pub(in crate::read) struct JoinedParts {
    shared: Arc<JoinedIndex>,
    /// Each segment with its position among the members.
    segments: Vec<(usize, ClusteredPart)>,
}

/// The strategy for finding the nearest matching rows in a joined index.
#[derive(Debug)]
enum Strategy {
    /// Search a partial index of the matches.
    Partial(Arc<JointIndex>),
    /// Score the code of each match, as there are few.
    CodesByRow,
    /// Probe clusters through a cached slot filter.
    Slots(Arc<SlotFilter>),
    /// Probe clusters through a slot filter built for this search.
    Pick,
    /// Scan all codes of the clusters near the query.
    ProbeClusters,
}

/// Removes the joined segments from `indexed` and groups them by joined index.
pub(in crate::read) fn take(
    indexed: &mut Vec<ClusteredPart>,
    attribute: AttrId,
) -> Vec<JoinedParts> {
    let mut joined: Vec<JoinedParts> = Vec::new();
    let mut apart: Vec<ClusteredPart> = Vec::new();
    for one in indexed.drain(..) {
        let found = joined_index(&one.part.reader, attribute);
        let Some((shared, place)) = found else {
            apart.push(one);
            continue;
        };
        let is_same = |joined: &&mut JoinedParts| Arc::ptr_eq(&joined.shared, &shared);
        match joined.iter_mut().find(is_same) {
            Some(joined) => joined.segments.push((place, one)),
            None => joined.push(JoinedParts {
                shared,
                segments: vec![(place, one)],
            }),
        }
    }
    *indexed = apart;
    joined
}

/// Moves segments back to `indexed` if those that survived pruning hold few of the joined rows: their own clusters contain fewer
/// rows that cannot match.
pub(in crate::read) fn put_back(joined: &mut Vec<JoinedParts>, indexed: &mut Vec<ClusteredPart>) {
    const ONE_IN: usize = 4;
    joined.retain_mut(|joined| {
        let rows = joined.segments().map(|one| one.clusters.clusters.rows());
        let are_few = ONE_IN * rows.sum::<usize>() < joined.shared.joint.clusters().rows();
        if are_few {
            let segments = joined.segments.drain(..);
            indexed.extend(segments.map(|(_, one)| ClusteredPart {
                is_joined: true,
                ..one
            }));
        }
        !are_few
    });
}

/// Finds the nearest rows in joined segments. Errors: from the readers, naming the segment. Cancel safe.
pub(in crate::read) async fn search(
    joined: Vec<JoinedParts>,
    wanted: NearestQuery<'_>,
) -> Result<Vec<SegmentTop>> {
    let joined = match <[JoinedParts; 1]>::try_from(joined) {
        Ok([only]) => return only.search(wanted).await,
        Err(several) => several,
    };
    let found = joined.into_iter().map(|joined| joined.search(wanted));
    let found = future::try_join_all(found).await?;
    Ok(found.into_iter().flatten().collect())
}

impl JoinedParts {
    pub(in crate::read) fn segments(&self) -> impl Iterator<Item = &ClusteredPart> {
        self.segments.iter().map(|(_, one)| one)
    }

    async fn search(self, wanted: NearestQuery<'_>) -> Result<Vec<SegmentTop>> {
        let Some((_, first)) = self.segments.first() else {
            return Ok(Vec::new());
        };
        let span = Span::child("search.clusters");
        span.number("elacsym.segments", self.segments.len());
        let missed = self.segments.iter();
        let missed = missed.map(|(_, one)| one.part.miss_rate(wanted.attribute));
        let missed = missed.fold(1.0, f64::min);
        let strategy = self.strategy(wanted, missed);
        let (joint, matching) = match &strategy {
            Strategy::Partial(index) => (&**index, index.clusters().rows()),
            _ => (&self.shared.joint, self.matching()),
        };
        let clusters = joint.clusters();
        let near = clusters.clusters_near_matching(wanted.count, matching, missed);
        // An index has no clusters if no matching row has a vector.
        let last = clusters.len().checked_sub(1);
        let all = last.map_or(0, |last| clusters.scan_range(last).end);
        let n_bytes = all / clusters.len().max(1) * near;
        let (compute, reader) = (Arc::clone(&first.part.compute), first.part.reader.clone());
        let search = joint.search(wanted.vector, wanted.count, matching, missed);
        let is_short = match strategy {
            Strategy::Partial(_) | Strategy::Slots(_) | Strategy::ProbeClusters => {
                n_bytes as u64 <= INLINE_SCAN_BYTES
            }
            Strategy::CodesByRow => matching <= ROWS_LOOKED_UP_MAX,
            Strategy::Pick => false,
        };
        let work = move || {
            let joint = &self.shared.joint;
            let (search, n_bytes) = match strategy {
                Strategy::Partial(index) => index.scan(search, ScanFilter::All),
                Strategy::Slots(filter) => joint.scan(search, ScanFilter::Slots(&filter)),
                Strategy::CodesByRow => self.score_rows(search),
                Strategy::Pick => joint.scan(
                    search,
                    ScanFilter::Slots(&slot_filter(joint, &self.masks())),
                ),
                Strategy::ProbeClusters => self.probe_clusters(search),
            };
            if let Some((_, first)) = self.segments.first() {
                first.part.count_work(search.work());
            }
            (self.of_segments(search.finish()), n_bytes, self.segments)
        };
        let (found, n_bytes, segments) = compute
            .run_sized(if is_short { 0 } else { u64::MAX }, work)
            .await?;
        reader.count_codes(n_bytes as u64);
        let segments: Vec<ClusteredPart> = segments.into_iter().map(|(_, one)| one).collect();
        span.scope(pin!(rerank(&segments, found, wanted))).await
    }

    /// Chooses a search strategy. Schedules an index build for a filter that recurs often enough to amortize it.
    fn strategy(&self, wanted: NearestQuery<'_>, missed: f64) -> Strategy {
        let (clusters, matching) = (self.shared.joint.clusters(), self.matching());
        let masks = LazyCell::new(|| self.masks());
        let is_narrow = matching <= clusters.rows() / PARTIAL_INDEX_DIVISOR;
        if matching > 0 && is_narrow {
            match self.shared.partial.find(&masks, matching) {
                IndexLookup::Index(index) => return Strategy::Partial(index),
                IndexLookup::Due => self.note_build(BuildKind::Index),
                IndexLookup::Nothing => {}
            }
        }
        let near = clusters.clusters_near_matching(wanted.count, matching, missed);
        if matching <= wanted.count.max(ROWS_A_CLUSTER * near) {
            return Strategy::CodesByRow;
        }
        if 4 * matching < 3 * clusters.rows() {
            match self
                .shared
                .slot_filters
                .find(&masks, matching / MARKED_A_ROW)
            {
                IndexLookup::Index(filter) if is_narrow || !filter.is_correlated() => {
                    return Strategy::Slots(filter);
                }
                IndexLookup::Index(filter) => {
                    let index = self.large_index(&masks, wanted.attribute);
                    return index.map_or(Strategy::Slots(filter), Strategy::Partial);
                }
                IndexLookup::Due => self.note_build(BuildKind::SlotFilter),
                IndexLookup::Nothing => {}
            }
        }
        if matching <= clusters.rows() / PICKED_ONE_IN {
            Strategy::Pick
        } else {
            Strategy::ProbeClusters
        }
    }

    /// Finds the index of a broad filter that is correlated with the vectors. Queries far from its rows need many clusters, and
    /// only an index of these rows has measured how many.
    fn large_index(&self, masks: &Masks, attribute: AttrId) -> Option<Arc<JointIndex>> {
        match self.shared.large.find(masks, self.matching()) {
            IndexLookup::Index(index) => index.upgrade().or_else(|| {
                self.shared.large.evict(masks);
                None
            }),
            IndexLookup::Due => {
                let reader = &self.segments().next()?.part.reader;
                let key = format!("{}/partial", key(reader, attribute));
                self.note_build(BuildKind::LargeIndex(
                    Arc::clone(reader.cache()),
                    key.into(),
                ));
                None
            }
            IndexLookup::Nothing => None,
        }
    }

    fn note_build(&self, kind: BuildKind) {
        if let Some((_, first)) = self.segments.first() {
            first.part.warmup.schedule(WarmupJob::Build(PartialBuild {
                shared: Arc::clone(&self.shared),
                masks: self.masks(),
                kind,
            }));
        }
    }

    /// The number of matching rows across all segments.
    fn matching(&self) -> usize {
        self.segments.iter().map(|(_, one)| one.matching).sum()
    }

    /// Probes the clusters near the query. Also returns the bytes of codes scanned.
    fn probe_clusters(&self, search: Search) -> (Search, usize) {
        let joint = &self.shared.joint;
        let mut live = vec![None; self.shared.members.len()];
        for (member, one) in &self.segments {
            live[*member] = Some(&*one.part.live);
        }
        let matches = |number| {
            let (member, row) = joint.row(number);
            live[member].is_some_and(|live| live.contains(row as usize))
        };
        // Comparing total row counts is not enough: some rows may have no vector.
        let is_whole = |(_, one): &(usize, ClusteredPart)| one.matching == one.part.live.len();
        let all = self.segments.len() == live.len() && self.segments.iter().all(is_whole);
        let matches = if all {
            ScanFilter::All
        } else {
            ScanFilter::Rows(&matches)
        };
        joint.scan(search, matches)
    }

    /// The rows that match, by segment.
    fn masks(&self) -> Masks {
        let segments = self.segments.iter();
        segments
            .map(|(member, one)| (*member, Arc::clone(&one.part.live)))
            .collect()
    }

    /// Scores the code of each matching row.
    fn score_rows(&self, mut search: Search) -> (Search, usize) {
        let joint = &self.shared.joint;
        let mut places: Vec<RowSlot> = places(joint, &self.masks()).collect();
        let n_bytes = places.len() * joint.clusters().row_bytes();
        joint.clusters().by_cluster(&mut places, |cluster, places| {
            search.score_rows(0, cluster, places, joint.bytes(cluster).codes);
        });
        (search, n_bytes)
    }

    /// Maps candidates from joined row numbers to segment and row.
    fn of_segments(&self, found: Vec<Candidate>) -> Vec<Candidate> {
        let found = found.into_iter().filter_map(|found| {
            let (member, row) = self.shared.joint.row(found.row);
            let index = self
                .segments
                .iter()
                .position(|(place, _)| *place == member)?;
            Some(Candidate {
                index: index as u32,
                row,
                ..found
            })
        });
        found.collect()
    }
}
