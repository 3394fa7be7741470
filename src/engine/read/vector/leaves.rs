//! The search of vector indexes: scans their leaves from wherever they are, and re-ranks the candidates.

use std::collections::BTreeMap;
use std::pin::pin;
use std::sync::Arc;

use bytes::Bytes;
use futures::future::{join_all, try_join, try_join_all};

use super::far_filter::{FilterWatch, has_resident_codes};
use super::inputs::NearestQuery;
use super::plan::IndexProbe;
use super::read_ahead::{ReadAhead, read_ahead_bytes_max};
use super::rerank::rerank;
use super::shared_leaves::{SharedScan, read_codes};
use crate::error::Result;
use crate::filter::RowMask;
use crate::read::scan::INLINE_SCAN_BYTES;
use crate::read::scan::top::SegmentTop;
use crate::read::source::{CandidateRow, DeferredRanges, Part, Source, Spread, find_part};
use crate::read::warmup::WarmupJob;
use crate::segment::{
    Addresses, Leaves, OpenVectorIndex, ResidentLeaves, VectorIndexReader, leaves_fit,
    resident_leaf_bytes_max,
};
use crate::store::cache::{Admission, BlockCache};
use crate::telemetry::Span;
use crate::vector::leaves::{JointSearch, LeafData, Page, Step};

/// Nearly every search probes a typical one's leaves divided by this.
const CERTAIN_PROBES_DIVISOR: usize = 8;

/// A search in progress.
struct RunningSearch {
    search: JointSearch,
    indexes: Vec<ScannedIndex>,
    /// Present while the search may give way to the segments.
    filter_watch: Option<FilterWatch>,
}

/// An index that a search scans.
struct ScannedIndex {
    reader: VectorIndexReader,
    leaves: Arc<Leaves>,
    /// Whether other servers hold most of the leaves.
    is_shared: bool,
    resident_leaves: Option<Arc<ResidentLeaves>>,
    /// Leaves that have been read and not scanned yet. They are held here, since the cache may be too small for them.
    pending_leaves: BTreeMap<u32, LeafData<Bytes>>,
    addresses: Arc<Addresses>,
    /// The matching rows of each member; `None` for a pruned one.
    filters: Vec<Option<MemberFilter>>,
    read_ahead: ReadAhead,
    scanned_bytes: u64,
    /// Bytes of the leaves that were in memory.
    memory_hit_bytes: u64,
}

/// The rows of a segment that match.
struct MemberFilter {
    /// `None` if all are live and match, which saves a cache miss for each test.
    rows: Option<Arc<RowMask>>,
    deferred_ranges: Option<Arc<DeferredRanges>>,
}

impl MemberFilter {
    fn new(part: &Part) -> Self {
        let mask = &part.live_mask;
        Self {
            rows: (mask.count() < mask.len()).then(|| Arc::clone(mask)),
            deferred_ranges: part.deferred_ranges.clone(),
        }
    }

    #[inline]
    fn matches(&self, row: u32) -> bool {
        let ranges = self.deferred_ranges.as_ref();
        let rows = self.rows.as_ref();
        rows.is_none_or(|rows| rows.contains(row as usize))
            && ranges.is_none_or(|ranges| ranges.filter.matches(row))
    }
}

/// The reason why a scan has paused.
enum Pause {
    Complete,
    /// The filter leads away from the query.
    FarFilter,
    /// The next round would exceed the bytes that the scan was given.
    OverBudget,
    /// The next round needs these pages of each index.
    Pages(Vec<Vec<Page>>),
    /// The next round needs these leaves of each index.
    Missing(Vec<MissingLeaves>),
}

/// The leaves of a round in one index that are not in memory.
struct MissingLeaves {
    leaves: Vec<u32>,
    /// The leaves of the round that precede the first of them.
    n_before: usize,
}

/// Finds the open form of an index.
pub(super) fn find_open<'a>(
    indexes: &'a [OpenVectorIndex],
    reader: &VectorIndexReader,
) -> Option<&'a OpenVectorIndex> {
    let is_same = |index: &&OpenVectorIndex| index.reader.index().key() == reader.index().key();
    indexes.iter().find(is_same)
}

/// The indexes that are probed, open and have vectors, with their leaves.
fn probed_indexes<'a>(
    indexes: &'a [OpenVectorIndex],
    probes: &'a [IndexProbe<'a>],
) -> Vec<(&'a OpenVectorIndex, &'a Arc<Leaves>, &'a IndexProbe<'a>)> {
    let with_leaves = |probe: &'a IndexProbe<'a>| {
        let index = find_open(indexes, probe.reader)?;
        Some((index, index.leaves.as_ref()?, probe))
    };
    probes.iter().filter_map(with_leaves).collect()
}

/// Finds the nearest rows that the probed indexes cover; `None` if the filter leads away from the query, and the segments find
/// those rows faster.
///
/// Errors: from the readers, naming the file of the index or the segment. Cancel safe.
pub(super) async fn search(
    indexes: &[OpenVectorIndex],
    probes: &[IndexProbe<'_>],
    parts: &[Part],
    nearest: NearestQuery<'_>,
) -> Result<Option<Vec<SegmentTop>>> {
    let probed = probed_indexes(indexes, probes);
    let members = probed.iter().flat_map(|(index, ..)| index.reader.members());
    let member_parts = members.filter_map(|member| find_part(parts, member.position));
    let member_parts: Vec<&Part> = member_parts.collect();
    let Some(first_part) = member_parts.first() else {
        return Ok(Some(Vec::new()));
    };
    let span = Span::child("search.clusters");
    span.set_number("elacsym.segments", member_parts.len());
    let miss_rate = member_parts
        .iter()
        .map(|part| part.miss_rate(nearest.attribute))
        .fold(1.0, f64::min);
    let mut trees = Vec::new();
    let mut scanned_indexes = Vec::new();
    for (index, leaves, probe) in &probed {
        trees.push(Arc::clone(leaves.tree()));
        scanned_indexes.push(ScannedIndex {
            is_shared: is_shared(index, first_part.reader.cache(), nearest),
            ..ScannedIndex::new(index, leaves, probe, parts, miss_rate)
        });
    }
    let mut search = JointSearch::new(trees, nearest.vector, nearest.k, miss_rate);
    for (position, (.., probe)) in probed.iter().enumerate() {
        search.set_selectivity(position, probe.selectivity);
    }
    let scan = RunningSearch {
        search,
        indexes: scanned_indexes,
        // The root of a sharded query holds the codes of only some segments.
        filter_watch: match nearest.spread {
            Some(_) => None,
            None => FilterWatch::new(probes),
        },
    };
    let leaf_bytes = probed
        .iter()
        .map(|(_, leaves, _)| leaves.tree().leaf_bytes())
        .sum();
    let gives_way = || has_resident_codes(&member_parts, leaf_bytes, nearest);
    let (scan, is_complete) = span
        .scope(pin!(complete(scan, first_part, nearest.spread, gives_way)))
        .await?;
    // Indexes that fit only one at a time would evict each other again and again.
    let all_fit =
        leaf_bytes <= resident_leaf_bytes_max(first_part.reader.cache(), nearest.is_share);
    for (position, ((index, ..), scanned)) in probed.iter().zip(&scan.indexes).enumerate() {
        first_part.context.count_work(scan.search.work(position));
        if scanned.memory_hit_bytes > 0 {
            first_part.reader.count_codes(scanned.memory_hit_bytes);
        }
        if all_fit
            && !scanned.is_shared
            && scanned.resident_leaves.is_none()
            && let Some(load) = index.reader.record_leaf_reads(scanned.scanned_bytes)
        {
            let job = WarmupJob::Leaves(index.reader.clone(), load);
            first_part.context.warmup.schedule(job);
        }
    }
    if !is_complete {
        return Ok(None);
    }
    let locate = |(position, row_number): (usize, u32)| {
        let (index, ..) = probed[position];
        let (member, row) = index.addresses.get(row_number)?;
        let segment = index.reader.members()[member].position;
        Some(CandidateRow { segment, row })
    };
    let candidates = scan
        .search
        .finish()
        .into_iter()
        .filter_map(locate)
        .collect();
    span.scope(pin!(rerank(parts, candidates, nearest)))
        .await
        .map(Some)
}

/// Whether the servers of a sharded namespace divide the leaves of an index.
fn is_shared(index: &OpenVectorIndex, cache: &BlockCache, nearest: NearestQuery<'_>) -> bool {
    nearest.spread.is_some()
        && index.reader.index().is_large()
        && !leaves_fit(std::slice::from_ref(&index.reader), cache)
}

/// Counts a search that scans the segments' codes for want of the leaves of `cold_readers`, so that a few such searches have these
/// leaves loaded, if those of `all_readers` fit.
pub(super) fn record_spared_search(
    source: &Source,
    cold_readers: &[&VectorIndexReader],
    all_readers: &[&VectorIndexReader],
    nearest: NearestQuery<'_>,
) {
    let context = &source.context;
    for &reader in cold_readers {
        let leaf_bytes = all_readers.iter().map(|reader| reader.leaf_bytes());
        if leaf_bytes.sum::<u64>() <= resident_leaf_bytes_max(&context.cache, nearest.is_share)
            && let Some(load) = reader.record_leaf_reads(reader.scan_code_bytes())
        {
            context
                .warmup
                .schedule(WarmupJob::Leaves(reader.clone(), load));
        }
    }
}

/// Fetches the leaves that a search will probe into the cache, while its filter is still being evaluated. Skips an index whose
/// nearest ones are at hand, and does nothing if all would not stay in memory. Errors are left to the search. Cancel safe.
pub(super) async fn prefetch(
    source: &Source,
    indexes: &[OpenVectorIndex],
    probes: &[IndexProbe<'_>],
    nearest: NearestQuery<'_>,
) {
    if source.context.scan_bytes < probes.iter().map(read_ahead_bytes_max).sum() {
        return;
    }
    let probed = probed_indexes(indexes, probes);
    let trees = probed.iter().map(|(_, leaves, _)| leaves.tree());
    let trees: Vec<_> = trees.cloned().collect();
    let miss_rate = source.context.miss_rate;
    let mut search = JointSearch::new(trees, nearest.vector, nearest.k, miss_rate);
    let mut reads = Vec::new();
    for (position, (index, leaves, probe)) in probed.into_iter().enumerate() {
        let read_ahead = ReadAhead::new(leaves.tree(), probe, miss_rate);
        let pages = read_ahead.pages(&mut search, position, 0);
        if index.reader.load_pages(leaves, pages).await.is_err()
            || is_shared(index, &source.context.cache, nearest)
        {
            continue;
        }
        let certain_leaves = search.upcoming(
            position,
            read_ahead.typical_probes.div_ceil(CERTAIN_PROBES_DIVISOR),
        );
        if leaves.is_remote() && is_any_absent(leaves, &certain_leaves) {
            let n_ahead = read_ahead.leaves(&search, position, 0);
            let upcoming_leaves = search.upcoming(position, n_ahead);
            let remote_leaves = to_read_ahead(leaves, upcoming_leaves, read_ahead.max_bytes);
            reads.push(leaves.read(remote_leaves, Admission::Keep));
        }
    }
    drop(join_all(reads).await);
}

fn is_any_absent(leaves: &Leaves, wanted_leaves: &[u32]) -> bool {
    wanted_leaves.iter().any(|leaf| !leaves.is_cached(*leaf))
}

/// The first of `upcoming_leaves` that are not cached, within `max_bytes`.
fn to_read_ahead(leaves: &Leaves, mut upcoming_leaves: Vec<u32>, max_bytes: u64) -> Vec<u32> {
    let mut total_bytes = 0;
    upcoming_leaves.retain(|leaf| {
        let is_remote = total_bytes <= max_bytes && !leaves.is_cached(*leaf);
        if is_remote {
            total_bytes += leaves.total_bytes(&[*leaf]);
        }
        is_remote && total_bytes <= max_bytes
    });
    upcoming_leaves
}

/// Runs a scan: on the calling task while it is short, then on the compute pool. Also returns whether the scan reached its end, which
/// it does unless its filter leads away from the query and `gives_way` agrees.
async fn complete(
    mut scan: RunningSearch,
    part: &Part,
    spread: Option<&Spread>,
    gives_way: impl Fn() -> bool + Send,
) -> Result<(RunningSearch, bool)> {
    let mut is_inline = true;
    loop {
        let max_bytes = if is_inline {
            INLINE_SCAN_BYTES
        } else {
            u64::MAX
        };
        let advance = move || (scan.advance(max_bytes), scan);
        let job_bytes = if is_inline { 0 } else { u64::MAX };
        let pause;
        (pause, scan) = part.context.compute.run_sized(job_bytes, advance).await?;
        match pause {
            Pause::Complete => return Ok((scan, true)),
            Pause::FarFilter if gives_way() => return Ok((scan, false)),
            Pause::FarFilter => scan.filter_watch = None,
            Pause::OverBudget => is_inline = false,
            Pause::Pages(pages) => Box::pin(scan.load_pages(pages)).await?,
            Pause::Missing(leaves) => Box::pin(scan.fetch(leaves, spread)).await?,
        }
    }
}

impl RunningSearch {
    /// Scans round after round, as long as their leaves are in memory and the total stays within `max_bytes`.
    fn advance(&mut self, max_bytes: u64) -> Pause {
        while let Some(step) = self.search.next_step() {
            let codes = (0..self.indexes.len()).map(|position| self.search.work(position).codes);
            if self
                .filter_watch
                .is_some_and(|watch| watch.leads_away(codes.sum()))
            {
                return Pause::FarFilter;
            }
            let round = match step {
                Step::Load(pages) => return Pause::Pages(pages),
                Step::Scan(round) => round,
            };
            let bytes_after_round = (self.indexes.iter().zip(&round))
                .map(|(index, leaves)| index.scanned_bytes + index.leaves.total_bytes(leaves));
            if bytes_after_round.sum::<u64>() > max_bytes {
                return Pause::OverBudget;
            }
            let missing_leaves: Vec<MissingLeaves> = (self.indexes.iter_mut().zip(&round))
                .map(|(index, leaves)| index.take_from_memory(leaves))
                .collect();
            if missing_leaves
                .iter()
                .any(|missing| !missing.leaves.is_empty())
            {
                return Pause::Missing(missing_leaves);
            }
            for (position, (index, leaves)) in self.indexes.iter_mut().zip(&round).enumerate() {
                index.scan(
                    &mut self.search,
                    position,
                    leaves,
                    self.filter_watch.as_mut(),
                );
            }
        }
        Pause::Complete
    }

    /// Loads pages of each index, and from a remote store also those that rank the leaves which it will read ahead.
    async fn load_pages(&mut self, missing_pages: Vec<Vec<Page>>) -> Result<()> {
        let mut loads = Vec::new();
        for (position, (index, mut pages)) in self.indexes.iter().zip(missing_pages).enumerate() {
            if index.leaves.is_remote() && !pages.is_empty() {
                pages.extend(index.read_ahead.pages(&mut self.search, position, 0));
            }
            loads.push(index.reader.load_pages(&index.leaves, pages));
        }
        try_join_all(loads).await.map(drop)
    }

    /// Reads leaves of each index, and with them its next ones if that saves a round trip.
    async fn fetch(
        &mut self,
        missing_leaves: Vec<MissingLeaves>,
        spread: Option<&Spread>,
    ) -> Result<()> {
        let mut reads = Vec::new();
        for (position, (index, missing)) in self.indexes.iter_mut().zip(missing_leaves).enumerate()
        {
            let (mut leaves, mut pages) = (missing.leaves, Vec::new());
            if (index.is_shared || index.leaves.is_remote())
                && is_any_absent(&index.leaves, &leaves)
            {
                // Before its first round a search has no cutoffs, so other servers would return every entry of those leaves.
                if !index.is_shared || self.search.work(position).clusters > 0 {
                    leaves.extend(index.leaves_ahead(&mut self.search, position, missing.n_before));
                }
                leaves.sort_unstable();
                leaves.dedup();
                pages = index
                    .read_ahead
                    .pages(&mut self.search, position, missing.n_before);
            }
            if !leaves.is_empty() {
                let shared_scan = if index.is_shared {
                    spread.map(|spread| SharedScan::new(spread, &self.search, position))
                } else {
                    None
                };
                reads.push(index.read(leaves, pages, shared_scan));
            }
        }
        try_join_all(reads).await.map(drop)
    }
}

impl ScannedIndex {
    fn new(
        index: &OpenVectorIndex,
        leaves: &Arc<Leaves>,
        probe: &IndexProbe<'_>,
        parts: &[Part],
        miss_rate: f64,
    ) -> Self {
        let members = index.reader.members().iter();
        let filters = members
            .map(|member| find_part(parts, member.position).map(MemberFilter::new))
            .collect();
        Self {
            reader: index.reader.clone(),
            leaves: Arc::clone(leaves),
            is_shared: false,
            resident_leaves: index.reader.resident_leaves(),
            pending_leaves: BTreeMap::new(),
            addresses: Arc::clone(&index.addresses),
            filters,
            read_ahead: ReadAhead::new(leaves.tree(), probe, miss_rate),
            scanned_bytes: 0,
            memory_hit_bytes: 0,
        }
    }

    /// Holds the leaves of a round that are in memory, and returns the others.
    fn take_from_memory(&mut self, round: &[u32]) -> MissingLeaves {
        let mut missing_leaves = Vec::new();
        for leaf in round.iter().filter(|_| self.resident_leaves.is_none()) {
            if self.pending_leaves.contains_key(leaf) {
                continue;
            }
            match self.leaves.in_memory(*leaf) {
                Some(bytes) => {
                    self.memory_hit_bytes += bytes.len() as u64;
                    self.pending_leaves.insert(*leaf, LeafData::Codes(bytes));
                }
                None => missing_leaves.push(*leaf),
            }
        }
        let is_held = |leaf: &&u32| missing_leaves.first().is_some_and(|first| first != *leaf);
        MissingLeaves {
            n_before: round.iter().take_while(is_held).count(),
            leaves: missing_leaves,
        }
    }

    /// Scans the leaves of a round, which are at hand. `position` is that of the index in the search.
    fn scan(
        &mut self,
        search: &mut JointSearch,
        position: usize,
        round: &[u32],
        mut filter_watch: Option<&mut FilterWatch>,
    ) {
        let (tree, round_bytes) = (self.leaves.tree(), self.leaves.total_bytes(round));
        let is_match = |row_number| {
            let is_match = self.addresses.get(row_number).is_some_and(|(member, row)| {
                let filter = self.filters[member].as_ref();
                filter.is_some_and(|filter| filter.matches(row))
            });
            if let Some(watch) = &mut filter_watch {
                watch.record(is_match);
            }
            is_match
        };
        if let Some(resident_leaves) = &self.resident_leaves {
            let leaf_bytes = |leaf| resident_leaves.get(tree.range(leaf));
            search.scan(position, leaf_bytes, is_match);
            self.memory_hit_bytes += round_bytes;
        } else {
            let leaf_data = |leaf| self.pending_leaves[&leaf].as_slice();
            search.scan(position, leaf_data, is_match);
            for leaf in round {
                self.pending_leaves.remove(leaf);
            }
        }
        self.scanned_bytes += round_bytes;
    }

    /// The leaves to fetch in a round trip that is made anyway.
    fn leaves_ahead(
        &self,
        search: &mut JointSearch,
        position: usize,
        n_before_missing: usize,
    ) -> Vec<u32> {
        let n_ahead = self.read_ahead.leaves(search, position, n_before_missing);
        let mut upcoming_leaves = search.upcoming(position, n_before_missing + n_ahead);
        upcoming_leaves.retain(|leaf| !self.pending_leaves.contains_key(leaf));
        to_read_ahead(&self.leaves, upcoming_leaves, self.read_ahead.max_bytes)
    }

    /// Reads leaves, and meanwhile some pages.
    async fn read(
        &mut self,
        leaves: Vec<u32>,
        pages: Vec<Page>,
        shared_scan: Option<SharedScan<'_>>,
    ) -> Result<()> {
        let read_leaves = async {
            match &shared_scan {
                Some(scan) => scan.fetch(self.reader.index(), &self.leaves, leaves).await,
                None => read_codes(&self.leaves, leaves).await,
            }
        };
        let (leaf_bytes, ()) =
            try_join(read_leaves, self.reader.load_pages(&self.leaves, pages)).await?;
        self.pending_leaves.extend(leaf_bytes);
        Ok(())
    }
}
