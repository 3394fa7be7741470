//! Merges the top rows of the tail and of each segment into the global top-k.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::fetch::{self, FetchedRows, Winner, Winners};
use super::scan::top::{SegmentTop, SortedRow};
use super::source::{RowAddress, Source};
use crate::boxed;
use crate::error::Result;
use crate::query::bind::BoundQuery;
use crate::query::order::{BoundOrder, OrderBy, SortKey, cut};
use crate::query::reply::Dist;
use crate::types::{AttrId, DocId};
use crate::vector::TopK;

/// Merges sorted top-k lists. If more pages follow, also returns the sort key of this page's last row.
pub(super) fn merge_ordered(
    query: &BoundQuery,
    order: &BoundOrder,
    tail: Vec<SortedRow>,
    segments: Vec<SegmentTop>,
) -> (Vec<Winner>, Option<Arc<[u8]>>) {
    let mut rows = tail;
    for segment in segments {
        if let SegmentTop::Ordered(more) = segment {
            rows.extend(more);
        }
    }
    cut(
        &mut rows,
        query.wanted(),
        order.per.as_ref(),
        SortedRow::group_key,
    );
    let by_score = matches!(order.by, OrderBy::Score(_));
    let score = |key: &SortKey| key.score().filter(|_| by_score).map(Dist::Score);
    let has_next_page = query.paged && rows.len() == query.wanted();
    let last_row = rows.iter().rev().nth(1).filter(|_| has_next_page);
    let next_key = last_row.map(|last_row| last_row.key.bytes().into());
    let winners = rows.into_iter().map(|ordered_row| Winner {
        address: ordered_row.address,
        id: ordered_row.id,
        dist: score(&ordered_row.key),
    });
    (winners.collect(), next_key)
}

/// Merges by distance, fetching ids only for segment rows that can still win. Within a segment, ties are broken by row order,
/// which is id order, so each segment's top-k suffices.
pub(super) async fn merge_nearest_with_ids(
    source: &Source,
    query: &BoundQuery,
    tail: TopK<(DocId, RowAddress), f64>,
    segments: Vec<SegmentTop>,
) -> Result<Winners> {
    let tail = tail.into_sorted();
    let mut candidates: Vec<(f64, usize, u32)> = Vec::new();
    for segment in segments {
        if let SegmentTop::Nearest {
            segment_number,
            top_rows,
            ..
        } = segment
        {
            // Adding zero turns -0.0 into 0.0.
            candidates.extend(
                top_rows
                    .into_iter()
                    .map(|(dist, row)| (dist + 0.0, segment_number, row)),
            );
        }
    }
    let tail_distances = tail.iter().map(|(dist, _)| *dist);
    let distances = tail_distances.chain(candidates.iter().map(|(dist, ..)| *dist));
    if let Some(farthest) = kth_distance(query.wanted(), distances.collect()) {
        candidates.retain(|(dist, ..)| dist.total_cmp(&farthest).is_le());
    }
    // If every candidate is in the result, fetch the attributes with the ids.
    let is_all_returned = query.offset == 0 && candidates.len() <= query.limit;
    let attrs: Vec<AttrId> = if is_all_returned {
        fetch::result_columns(query).attrs()
    } else {
        Vec::new()
    };
    let ids_in_memory = attrs.is_empty().then(|| resident_ids(source, &candidates));
    let (ids, fetched_rows) = match ids_in_memory.flatten() {
        Some(ids) => (ids, FetchedRows::default()),
        None => fetch_ids(source, &candidates, &attrs).await?,
    };
    let (mut top_rows, segment_rows) = (tail, candidates.into_iter().zip(ids));
    top_rows.extend(
        segment_rows
            .map(|((dist, segment, row), id)| (dist, (id, RowAddress::Segment { segment, row }))),
    );
    top_rows.sort_unstable_by(|a, b| a.0.total_cmp(&b.0).then_with(|| a.1.cmp(&b.1)));
    let winners = top_rows.into_iter().take(query.wanted());
    let winners = winners.map(|(dist, (id, address))| Winner {
        address,
        id,
        dist: Some(Dist::Distance(dist)),
    });
    // Without attributes only ids were looked up, and a computed value needs its rows even so.
    Ok(
        if is_all_returned && (query.compute.is_empty() || !attrs.is_empty()) {
            Winners::Fetched(winners.collect(), fetched_rows)
        } else {
            Winners::Ranked(winners.collect())
        },
    )
}

/// Returns the ids of the candidates if all are in memory.
fn resident_ids(source: &Source, candidates: &[(f64, usize, u32)]) -> Option<Vec<DocId>> {
    let mut all_ids = Vec::with_capacity(candidates.len());
    for same_segment in candidates.chunk_by(|a, b| a.1 == b.1) {
        let ids = source.segments.get(same_segment[0].1)?.resident_ids()?;
        for (_, _, row) in same_segment {
            all_ids.push(ids.get(*row)?);
        }
    }
    Some(all_ids)
}

/// Reads the ids and `attrs` of the candidates.
#[boxed]
async fn fetch_ids(
    source: &Source,
    candidates: &[(f64, usize, u32)],
    attrs: &[AttrId],
) -> Result<(Vec<DocId>, FetchedRows)> {
    let mut rows: BTreeMap<usize, Vec<u32>> = BTreeMap::new();
    for (_, segment, row) in candidates {
        rows.entry(*segment).or_default().push(*row);
    }
    let fetched_rows = fetch::with_ids(source, rows, attrs).await?;
    let ids = candidates
        .iter()
        .map(|(_, segment, row)| fetched_rows.id(*segment, *row));
    Ok((ids.collect::<Result<_>>()?, fetched_rows))
}

/// The distance of the `k`-th nearest row of the segments; infinite if there are fewer rows.
pub(super) fn kth_in_segments(k: usize, segments: &[SegmentTop]) -> f64 {
    let rows = segments.iter().flat_map(|segment| match segment {
        SegmentTop::Nearest { top_rows, .. } => &top_rows[..],
        SegmentTop::Candidates(_) | SegmentTop::Ordered(_) => &[],
    });
    kth_distance(k, rows.map(|(dist, _)| *dist).collect()).unwrap_or(f64::INFINITY)
}

/// The `k`-th smallest distance; `None` if there are fewer.
fn kth_distance(k: usize, mut distances: Vec<f64>) -> Option<f64> {
    let kth_index = k.checked_sub(1)?;
    (kth_index < distances.len()).then(|| {
        *distances
            .select_nth_unstable_by(kth_index, f64::total_cmp)
            .1
    })
}
