//! The search of one vector index: scans its leaves from wherever they are, and re-ranks the candidates.

use std::collections::BTreeMap;
use std::pin::pin;
use std::sync::Arc;

use bytes::Bytes;

use super::exact::{CandidateRow, rerank};
use super::inputs::NearestQuery;
use crate::error::Result;
use crate::filter::RowMask;
use crate::read::scan::INLINE_SCAN_BYTES;
use crate::read::scan::top::SegmentTop;
use crate::read::source::{DeferredRanges, Part, Source, find_part};
use crate::read::warmup::WarmupJob;
use crate::segment::{Addresses, Leaves, OpenVectorIndex, ResidentLeaves};
use crate::store::cache::Admission;
use crate::telemetry::Span;
use crate::vector::leaves::Search;

/// Maximum bytes of leaves that are read ahead at a time.
pub(in crate::read) const READ_AHEAD_BYTES_MAX: u64 = 16 << 20;

/// Nearly every search probes a typical one's leaves divided by this.
const CERTAIN_PROBES_DIVISOR: usize = 8;

/// The leaves that a round trip to the store fetches, given the probes of a typical search, or those so far if they are more. Most
/// searches then need no second one.
pub(in crate::read) fn read_ahead_leaves(n_probes: usize) -> usize {
    n_probes + n_probes.div_ceil(2)
}

/// A search in progress.
struct LeafScan {
    search: Search,
    leaves: Arc<Leaves>,
    resident_leaves: Option<Arc<ResidentLeaves>>,
    /// Leaves that have been read and not scanned yet. They are held here, since the cache may be too small for them.
    pending_leaves: BTreeMap<u32, Bytes>,
    addresses: Arc<Addresses>,
    /// The matching rows of each member; `None` for a pruned one.
    filters: Vec<Option<MemberFilter>>,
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
    /// The next round would exceed the bytes that the scan was given.
    OverBudget,
    /// The next round needs these leaves, which are not in memory.
    Missing(Vec<u32>),
}

/// Finds the nearest rows that an index covers. `neighbours` is the plan's estimate of how far the search must go.
///
/// Errors: from the readers, naming the file of the index or the segment. Cancel safe.
pub(super) async fn search(
    index: &OpenVectorIndex,
    parts: &[Part],
    neighbours: f64,
    nearest: NearestQuery<'_>,
) -> Result<Vec<SegmentTop>> {
    let members = index.reader.members().iter();
    let members: Vec<Option<&Part>> = members
        .map(|member| find_part(parts, member.position))
        .collect();
    let (Some(leaves), Some(first_part)) = (&index.leaves, members.iter().find_map(|part| *part))
    else {
        return Ok(Vec::new());
    };
    let span = Span::child("search.clusters");
    span.number("elacsym.segments", members.len());
    let miss_rate = members
        .iter()
        .flatten()
        .map(|part| part.miss_rate(nearest.attribute))
        .fold(1.0, f64::min);
    let directory = leaves.directory();
    let scan = LeafScan {
        search: Search::new(Arc::clone(directory), nearest.vector, nearest.k, miss_rate),
        leaves: Arc::clone(leaves),
        resident_leaves: index.reader.resident_leaves(),
        pending_leaves: BTreeMap::new(),
        addresses: Arc::clone(&index.addresses),
        filters: members
            .iter()
            .map(|part| part.map(MemberFilter::new))
            .collect(),
        scanned_bytes: 0,
        memory_hit_bytes: 0,
    };
    let typical_probes = directory.typical_probes(neighbours, miss_rate);
    let scan = span
        .scope(pin!(complete(scan, first_part, typical_probes)))
        .await?;
    first_part.count_work(scan.search.work());
    if scan.memory_hit_bytes > 0 {
        first_part.reader.count_codes(scan.memory_hit_bytes);
    }
    if scan.resident_leaves.is_none()
        && let Some(load) = index.reader.record_leaf_reads(scan.scanned_bytes)
    {
        let job = WarmupJob::Leaves(index.reader.clone(), load);
        first_part.warmup.schedule(job);
    }
    let mut candidates = Vec::new();
    for row_number in scan.search.finish() {
        if let Some((member, row)) = index.addresses.get(row_number) {
            let segment = index.reader.members()[member].position;
            candidates.push(CandidateRow { segment, row });
        }
    }
    span.scope(pin!(rerank(parts, candidates, nearest))).await
}

/// Fetches the leaves that a search will probe into the cache, while its filter is still being evaluated. Does nothing if the
/// nearest ones are at hand, or if all would not stay in memory. Errors are left to the search. Cancel safe.
pub(super) async fn prefetch(
    source: &Source,
    index: &OpenVectorIndex,
    neighbours: f64,
    nearest: NearestQuery<'_>,
) {
    let Some(leaves) = &index.leaves else { return };
    let directory = leaves.directory();
    let n_probes = directory.typical_probes(neighbours, source.miss_rate);
    let (vector, k) = (nearest.vector, nearest.k);
    let mut search = Search::new(Arc::clone(directory), vector, k, source.miss_rate);
    let certain_leaves = search.upcoming(n_probes.div_ceil(CERTAIN_PROBES_DIVISOR));
    let mut certain_leaves = certain_leaves.into_iter();
    if source.scan_bytes >= READ_AHEAD_BYTES_MAX
        && certain_leaves.any(|leaf| leaves.needs_round_trip(leaf))
    {
        let upcoming_leaves = search.upcoming(read_ahead_leaves(n_probes));
        let remote_leaves = to_read_ahead(leaves, upcoming_leaves.into_iter());
        drop(leaves.read(remote_leaves, Admission::Keep).await);
    }
}

/// The first of `upcoming_leaves` that need a round trip, within the limit of a read-ahead.
fn to_read_ahead(leaves: &Leaves, upcoming_leaves: impl Iterator<Item = u32>) -> Vec<u32> {
    let mut total_bytes = 0;
    let fits = |leaf: &u32| {
        let range = leaves.directory().range(*leaf);
        total_bytes += range.end - range.start;
        total_bytes <= READ_AHEAD_BYTES_MAX
    };
    let remote_leaves = upcoming_leaves.filter(|leaf| leaves.needs_round_trip(*leaf));
    remote_leaves.take_while(fits).collect()
}

/// Runs a scan to its end: on the calling task while it is short, then on the compute pool.
async fn complete(mut scan: LeafScan, part: &Part, typical_probes: usize) -> Result<LeafScan> {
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
        (pause, scan) = part.compute.run_sized(job_bytes, advance).await?;
        match pause {
            Pause::Complete => return Ok(scan),
            Pause::OverBudget => is_inline = false,
            Pause::Missing(leaves) => Box::pin(scan.fetch(leaves, typical_probes)).await?,
        }
    }
}

impl LeafScan {
    /// Scans round after round, as long as their leaves are in memory and the total stays within `max_bytes`.
    fn advance(&mut self, max_bytes: u64) -> Pause {
        let directory = self.leaves.directory();
        let is_match = |row_number| {
            self.addresses.get(row_number).is_some_and(|(member, row)| {
                let filter = self.filters[member].as_ref();
                filter.is_some_and(|filter| filter.matches(row))
            })
        };
        while let Some(round) = self.search.next_round() {
            let ranges = round.iter().map(|leaf| directory.range(*leaf));
            let round_bytes: u64 = ranges.map(|range| range.end - range.start).sum();
            if self.scanned_bytes + round_bytes > max_bytes {
                return Pause::OverBudget;
            }
            if let Some(resident_leaves) = &self.resident_leaves {
                let leaf_bytes = |leaf| resident_leaves.get(directory.range(leaf));
                self.search.scan(leaf_bytes, is_match);
                self.memory_hit_bytes += round_bytes;
            } else {
                let mut missing_leaves = Vec::new();
                for leaf in &round {
                    if self.pending_leaves.contains_key(leaf) {
                        continue;
                    }
                    match self.leaves.in_memory(*leaf) {
                        Some(bytes) => {
                            self.memory_hit_bytes += bytes.len() as u64;
                            self.pending_leaves.insert(*leaf, bytes);
                        }
                        None => missing_leaves.push(*leaf),
                    }
                }
                if !missing_leaves.is_empty() {
                    return Pause::Missing(missing_leaves);
                }
                let pending_leaves = &self.pending_leaves;
                self.search
                    .scan(|leaf| &pending_leaves[&leaf][..], is_match);
                for leaf in &round {
                    self.pending_leaves.remove(leaf);
                }
            }
            self.scanned_bytes += round_bytes;
        }
        Pause::Complete
    }

    /// Reads leaves, and with them the next ones if that saves a round trip.
    async fn fetch(&mut self, mut leaves: Vec<u32>, typical_probes: usize) -> Result<()> {
        if leaves
            .iter()
            .any(|leaf| self.leaves.needs_round_trip(*leaf))
        {
            let n_probes = typical_probes.max(self.search.work().clusters as usize);
            let upcoming_leaves = self.search.upcoming(read_ahead_leaves(n_probes));
            let unread_leaves = upcoming_leaves
                .into_iter()
                .filter(|leaf| !self.pending_leaves.contains_key(leaf));
            leaves.extend(to_read_ahead(&self.leaves, unread_leaves));
            leaves.sort_unstable();
            leaves.dedup();
        }
        let leaf_bytes = self.leaves.read(leaves, Admission::Keep).await?;
        self.pending_leaves.extend(leaf_bytes);
        Ok(())
    }
}
