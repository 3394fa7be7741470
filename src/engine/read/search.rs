//! Runs a bound query: scans the tail and the segments, merges their top rows, and fetches the winners' attributes.

use std::pin::pin;
use std::sync::Arc;

use futures::future;
use futures::stream::{self, StreamExt, TryStreamExt};

use super::fetch::{self, Winners};
use super::merge::{kth_in_segments, merge_nearest_with_ids, merge_ordered};
use super::output::{ScanStats, SubqueryOutput};
use super::scan::prune::prune_segments;
use super::scan::top::SegmentTop;
use super::scan::{segment, tail};
use super::source::{Part, Source};
use super::text::postings::with_texts;
use super::vector::{self, inputs::NearestQuery};
use crate::boxed;
use crate::error::Result;
use crate::filter::Verdict;
use crate::namespace::SEGMENT_CONCURRENCY;
use crate::query::bind::{BoundQuery, BoundRank};
use crate::query::reply::Row;
use crate::runtime::RequestTimes;

/// The most rows that a short query ranks. A query for more, such as a page of an export, yields to short ones from its start.
const SHORT_QUERY_ROWS_MAX: usize = 2_000;

/// Runs a bound query. Errors: `Corrupted` if rows do not fit their schema or an object is corrupt; `Unavailable` from the store,
/// with code `object_missing` if an object is gone. Cancel safe.
#[boxed]
pub(super) async fn run(
    source: &Source,
    query: &Arc<BoundQuery>,
) -> Result<SubqueryOutput<Vec<Row>>> {
    let source = &with_texts(source, query).await?;
    let SubqueryOutput {
        result,
        next,
        stats,
    } = pin!(find_winners(source, query)).await?;
    Ok(SubqueryOutput {
        result: fetch::rows(source, query, result).await?,
        next,
        stats,
    })
}

/// Like [`run`], without the attributes, on a source that has the query's texts loaded.
pub(super) async fn find_winners(
    source: &Source,
    query: &Arc<BoundQuery>,
) -> Result<SubqueryOutput<Winners>> {
    if query.wanted() > SHORT_QUERY_ROWS_MAX {
        RequestTimes::mark_current_as_large();
    }
    let (parts, mut stats) = prune_segments(source, query.filter.as_ref());
    let segments = pin!(scan_segments(source, parts, query));
    let (tail, segments) = if tail::uses_codes(source, query) {
        // The segments hold most of the nearest rows, whose distances let the codes rule out nearly all of the tail.
        let segments = segments.await?;
        let max_distance = kth_in_segments(query.wanted(), &segments);
        (
            pin!(tail::scan(source, query, max_distance)).await?,
            segments,
        )
    } else {
        future::try_join(pin!(tail::scan(source, query, f64::INFINITY)), segments).await?
    };
    let (winners, next) = merge(source, query, tail, segments, &mut stats).await?;
    Ok(SubqueryOutput {
        result: winners,
        next,
        stats,
    })
}

/// Returns the best rows of all, and the sort key after which the next page begins.
pub(super) async fn merge(
    source: &Source,
    query: &BoundQuery,
    tail: tail::TailTop,
    segments: Vec<SegmentTop>,
    stats: &mut ScanStats,
) -> Result<(Winners, Option<Arc<[u8]>>)> {
    stats.is_approximate = segments.iter().any(SegmentTop::is_by_codes);
    Ok(match tail {
        tail::TailTop::Nearest(tail) => (
            merge_nearest_with_ids(source, query, tail, segments).await?,
            None,
        ),
        tail::TailTop::Ordered {
            top_rows, order, ..
        } => merge_ordered(source, query, &order, (top_rows, segments), stats).await?,
    })
}

pub(super) async fn scan_segments(
    source: &Source,
    parts: Vec<(Part, Verdict)>,
    query: &BoundQuery,
) -> Result<Vec<SegmentTop>> {
    if let BoundRank::Order(order) = &query.rank {
        let scans =
            stream::iter(parts).map(|(part, verdict)| segment::scan(part, verdict, query, order));
        return scans.buffered(SEGMENT_CONCURRENCY).try_collect().await;
    }
    match NearestQuery::from_query(query) {
        Some(nearest) => {
            vector::search::scan(
                source,
                parts,
                query,
                NearestQuery {
                    spread: source.spread.as_deref(),
                    is_share: source.share.is_some(),
                    ..nearest
                },
            )
            .await
        }
        None => Ok(Vec::new()),
    }
}
