//! Merges the top rows of the tail and of each segment into the global top-k.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::fetch::{self, FetchedRows, Winner, Winners};
use super::scan::tail::TailTop;
use super::scan::top::{ScoredCandidate, SegmentTop, SortedRow};
use super::source::{RowAddress, Source};
use crate::boxed;
use crate::error::Result;
use crate::query::bind::BoundQuery;
use crate::query::order::{BoundOrder, cut};
use crate::query::reply::Dist;
use crate::query::tiers::{descending_scores, is_full_match};
use crate::types::{AttrId, DocId};

/// The rows that may be among the best of a query. Most rows of segments have no id yet, which would decide their ties.
pub(super) enum Contenders {
    Nearest {
        /// Ascending by distance.
        in_tail: Vec<(f64, (DocId, RowAddress))>,
        /// Each with its distance, segment and row.
        in_segments: Vec<(f64, usize, u32)>,
    },
    Ordered {
        order: Arc<BoundOrder>,
        with_ids: Vec<SortedRow>,
        without_ids: Vec<ScoredCandidate>,
    },
}

impl Contenders {
    /// Keeps the rows of the top-k lists that can still win. Within a segment, ties are broken by row order, which is id order, so
    /// each segment's top-k suffices.
    pub(super) fn new(query: &BoundQuery, tail: TailTop, segments: Vec<SegmentTop>) -> Self {
        match tail {
            TailTop::Nearest(tail) => {
                let in_tail = tail.into_sorted();
                let tail_distances = in_tail.iter().map(|(dist, _)| *dist);
                Self::Nearest {
                    in_segments: nearest_in_segments(query.wanted(), tail_distances, segments),
                    in_tail,
                }
            }
            TailTop::Ordered {
                top_rows, order, ..
            } => {
                let (with_ids, without_ids) = best_in_order(query, &order, top_rows, segments);
                Self::Ordered {
                    order,
                    with_ids,
                    without_ids,
                }
            }
        }
    }

    /// The rows that have all words of a search box, if that ranks by tiers.
    pub(super) fn n_full_matches(&self) -> usize {
        let Self::Ordered {
            order,
            with_ids,
            without_ids,
        } = self
        else {
            return 0;
        };
        let tiers = with_ids.iter().map(|row| order.tier_of(&row.key));
        tiers
            .chain(without_ids.iter().map(|row| row.rank.0))
            .filter(|tier| is_full_match(*tier))
            .count()
    }

    /// Reads the missing ids, and returns the winners. If more pages follow, also returns the sort key of this page's last row.
    ///
    /// Errors: from the readers. Cancel safe.
    pub(super) async fn decide(
        self,
        source: &Source,
        query: &BoundQuery,
    ) -> Result<(Winners, Option<Arc<[u8]>>)> {
        match self {
            Self::Nearest {
                in_tail,
                in_segments,
            } => Ok((
                decide_nearest(source, query, in_tail, in_segments).await?,
                None,
            )),
            Self::Ordered {
                order,
                with_ids,
                without_ids,
            } => decide_ordered(source, query, &order, with_ids, without_ids).await,
        }
    }
}

async fn decide_ordered(
    source: &Source,
    query: &BoundQuery,
    order: &BoundOrder,
    mut rows: Vec<SortedRow>,
    candidates: Vec<ScoredCandidate>,
) -> Result<(Winners, Option<Arc<[u8]>>)> {
    let is_in_tail = |row: &SortedRow| matches!(row.address, RowAddress::Tail { .. });
    // The attributes come with the ids, unless many of the candidates are not returned.
    let is_mostly_returned =
        rows.iter().all(is_in_tail) && query.offset == 0 && candidates.len() <= 2 * query.limit;
    let segment_numbers = candidates.iter().map(|row| row.segment);
    let attrs = if is_mostly_returned && fetch::is_small(source, segment_numbers) {
        fetch::result_columns(query).attrs()
    } else {
        Vec::new()
    };
    let fetched_rows = add_with_ids(source, order, &candidates, &attrs, &mut rows).await?;
    cut(
        &mut rows,
        query.wanted(),
        order.per.as_ref(),
        SortedRow::group_key,
    );
    let scores = rows
        .iter()
        .filter_map(|row| Some((order.tier_of(&row.key), order.score_of(&row.key)?)));
    let mut scores = Vec::from_iter(descending_scores(scores)).into_iter();
    let has_next_page = query.paged && rows.len() == query.wanted();
    let last_row = rows.iter().rev().nth(1).filter(|_| has_next_page);
    let next_key = last_row.map(|last_row| last_row.key.bytes().into());
    let winners = rows.into_iter().map(|ordered_row| Winner {
        address: ordered_row.address,
        id: ordered_row.id,
        dist: scores.next().map(Dist::Score),
        key: Some(ordered_row.key),
    });
    let winners = if attrs.is_empty() {
        Winners::Ranked(winners.collect())
    } else {
        Winners::Fetched(winners.collect(), fetched_rows)
    };
    Ok((winners, next_key))
}

/// Merges the top-k lists of segments. Errors: from the readers. Cancel safe.
pub(super) async fn merge_segments(
    source: &Source,
    query: &BoundQuery,
    order: &BoundOrder,
    segments: Vec<SegmentTop>,
) -> Result<Vec<SortedRow>> {
    let (mut rows, candidates) = best_in_order(query, order, Vec::new(), segments);
    add_with_ids(source, order, &candidates, &[], &mut rows).await?;
    cut(
        &mut rows,
        query.wanted(),
        order.per.as_ref(),
        SortedRow::group_key,
    );
    Ok(rows)
}

/// Returns `rows` with those of the segments that have ids, and the others as far as they can win.
fn best_in_order(
    query: &BoundQuery,
    order: &BoundOrder,
    mut rows: Vec<SortedRow>,
    segments: Vec<SegmentTop>,
) -> (Vec<SortedRow>, Vec<ScoredCandidate>) {
    let mut candidates = Vec::new();
    for segment in segments {
        match segment {
            SegmentTop::Ordered(more) => rows.extend(more),
            SegmentTop::Scored(more) => candidates.extend(more),
            SegmentTop::Nearest { .. } | SegmentTop::Candidates(_) => {}
        }
    }
    let ranks = rows
        .iter()
        .filter_map(|row| Some((order.tier_of(&row.key), order.score_of(&row.key)?)));
    let mut ranks: Vec<(f64, f64)> = ranks.chain(candidates.iter().map(|row| row.rank)).collect();
    if let Some(kth_index) = query
        .wanted()
        .checked_sub(1)
        .filter(|index| *index < ranks.len())
    {
        let (_, kth_rank, _) = ranks.select_nth_unstable_by(kth_index, |a, b| {
            b.0.total_cmp(&a.0).then(b.1.total_cmp(&a.1))
        });
        candidates.retain(|row| row.rank >= *kth_rank);
    }
    (rows, candidates)
}

/// Reads the ids and `attrs` of candidates, and adds them to `rows`.
async fn add_with_ids(
    source: &Source,
    order: &BoundOrder,
    candidates: &[ScoredCandidate],
    attrs: &[AttrId],
    rows: &mut Vec<SortedRow>,
) -> Result<FetchedRows> {
    if candidates.is_empty() {
        return Ok(FetchedRows::default());
    }
    let addresses: Vec<_> = candidates
        .iter()
        .map(|row| (row.rank.1, row.segment, row.row))
        .collect();
    let (ids, fetched_rows) = fetch_ids(source, &addresses, attrs).await?;
    rows.extend(candidates.iter().zip(ids).map(|(row, id)| SortedRow {
        key: order.key_of_score(row.rank, &id),
        address: RowAddress::Segment {
            segment: row.segment,
            row: row.row,
        },
        id,
        group_key: Box::default(),
    }));
    Ok(fetched_rows)
}

/// The rows of segments that are at most as far as the `k`-th nearest of them and the tail.
fn nearest_in_segments(
    k: usize,
    tail_distances: impl Iterator<Item = f64>,
    segments: Vec<SegmentTop>,
) -> Vec<(f64, usize, u32)> {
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
    let distances = tail_distances.chain(candidates.iter().map(|(dist, ..)| *dist));
    if let Some(farthest) = kth_distance(k, distances.collect()) {
        candidates.retain(|(dist, ..)| dist.total_cmp(&farthest).is_le());
    }
    candidates
}

async fn decide_nearest(
    source: &Source,
    query: &BoundQuery,
    mut top_rows: Vec<(f64, (DocId, RowAddress))>,
    candidates: Vec<(f64, usize, u32)>,
) -> Result<Winners> {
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
    let segment_rows = candidates.into_iter().zip(ids);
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
        key: None,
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
        SegmentTop::Candidates(_) | SegmentTop::Ordered(_) | SegmentTop::Scored(_) => &[],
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
