//! Runs a bound query: scans the tail and the segments concurrently, merges their top rows, and fetches the winners' attributes.

use std::pin::pin;
use std::sync::Arc;

use futures::future;
use futures::stream::{self, StreamExt, TryStreamExt};

use super::fetch;
use super::merge::{Winners, merge_nearest_with_ids, merge_ordered};
use super::near;
use super::near_inputs::NearestQuery;
use super::segment::{self, SegmentTop};
use super::source::{self, Part, Source};
use super::tail;
use crate::error::Result;
use crate::filter::{self, BoundFilter, Verdict};
use crate::namespace::SEGMENTS_AT_ONCE;
use crate::query::bind::{BoundQuery, BoundRank};
use crate::query::reply::Row;

/// Scan statistics of a query.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct ScanStats {
    pub(super) scanned_rows: u64,
    pub(super) segments_searched: u64,
    pub(super) segments_pruned: u64,
    /// Whether rows were found by codes, so that some of the nearest may be missing.
    pub(super) by_codes: bool,
}

impl ScanStats {
    pub(super) fn add(&mut self, more: Self) {
        self.scanned_rows += more.scanned_rows;
        self.segments_searched += more.segments_searched;
        self.segments_pruned += more.segments_pruned;
        self.by_codes |= more.by_codes;
    }
}

/// The output of a subquery.
#[derive(Debug)]
pub(super) struct SubqueryOutput<T> {
    pub(super) found: T,
    /// The sort key after which the next page begins.
    pub(super) next: Option<Arc<[u8]>>,
    pub(super) stats: ScanStats,
}

impl<T> SubqueryOutput<T> {
    pub(super) fn map<U>(self, with: impl FnOnce(T) -> U) -> SubqueryOutput<U> {
        SubqueryOutput {
            found: with(self.found),
            next: self.next,
            stats: self.stats,
        }
    }
}

/// Prunes segments by their stats. Returns the remaining ones with their verdicts, and the scan statistics.
pub(super) fn prune_segments(
    source: &Source,
    filter: Option<&BoundFilter>,
) -> (Vec<(Part, Verdict)>, ScanStats) {
    let all = source.parts();
    let n_segments = all.len() as u64;
    let mut parts: Vec<(Part, Verdict)> = all
        .into_iter()
        .filter_map(|part| {
            let verdict = match filter {
                None => Verdict::Always,
                Some(filter) => filter::prune(filter, &part.reader.segment().stats),
            };
            // A segment without live rows is pruned too.
            let worth = verdict != Verdict::Never && part.live.count() > 0;
            worth.then_some((part, verdict))
        })
        .collect();
    source::divide(source.scan_bytes, parts.iter_mut().map(|(part, _)| part));
    let in_segments: u64 = parts.iter().map(|(part, _)| part.live.count() as u64).sum();
    let in_tail: usize = source.tail.chunks.iter().map(|chunk| chunk.len()).sum();
    let stats = ScanStats {
        scanned_rows: in_segments + in_tail as u64,
        segments_searched: parts.len() as u64,
        segments_pruned: n_segments - parts.len() as u64,
        by_codes: false,
    };
    (parts, stats)
}

/// Runs a bound query. Errors: `Corrupted` if rows do not fit their schema or an object is corrupt; `Unavailable` from the store,
/// with code `object_missing` if an object is gone. Cancel safe.
pub(super) async fn run(
    source: &Source,
    query: &Arc<BoundQuery>,
) -> Result<SubqueryOutput<Vec<Row>>> {
    let source = &source.with_texts(query).await?;
    let (parts, mut stats) = prune_segments(source, query.filter.as_ref());
    let (tail, segments) = future::try_join(
        pin!(tail::scan(source, query)),
        pin!(scan_segments(parts, query)),
    )
    .await?;
    stats.by_codes = segments.iter().any(SegmentTop::is_by_codes);
    let (found, next) = match (tail, segments) {
        (tail::TailTop::Nearest(tail), segments) => {
            let found = merge_nearest_with_ids(source, query, tail, segments).await?;
            (found, None)
        }
        (tail::TailTop::Ordered { best, order, .. }, segments) => {
            let (winners, next) = merge_ordered(query, &order, best, segments);
            (Winners::Ranked(winners), next)
        }
    };
    Ok(SubqueryOutput {
        found: fetch::rows(source, query, found).await?,
        next,
        stats,
    })
}

async fn scan_segments(parts: Vec<(Part, Verdict)>, query: &BoundQuery) -> Result<Vec<SegmentTop>> {
    match &query.rank {
        BoundRank::Vector {
            attribute,
            metric,
            vector,
            exact,
        } => {
            let wanted = NearestQuery {
                attribute: *attribute,
                metric: *metric,
                vector,
                count: query.wanted(),
                exact: *exact,
            };
            near::scan(parts, query, wanted).await
        }
        BoundRank::Order(order) => {
            let scanned = stream::iter(parts)
                .map(|(part, verdict)| segment::scan(part, verdict, query, order));
            scanned.buffered(SEGMENTS_AT_ONCE).try_collect().await
        }
    }
}
