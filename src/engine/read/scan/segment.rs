//! Exact scan of one segment: filters by index, evaluates the residual filter in batches, then ranks the matches.

use std::sync::Arc;

use futures::stream::TryStreamExt;

use super::by_text;
use super::filter::{filter_columns, matching_in_batch, narrow, rows_if_sparse};
use super::plan::{Choice, FilterUse, choose};
use super::top::{SegmentTop, SortedRow, top_of_batch};
use crate::error::Result;
use crate::filter::{BoundFilter, RowMask, Verdict};
use crate::format::segment::{Footer, RowOrder};
use crate::index::{ColumnTop, IndexCoverage, SparseTop, TermTop, TopKey};
use crate::namespace::with_segment_context;
use crate::query::bind::BoundQuery;
use crate::query::order::{BoundOrder, cut};
use crate::query::plan::{HEADROOM, Plan};
use crate::read::source::{Part, PartId};
use crate::rows::sparse::Entry;
use crate::segment::SegmentBatch;
use crate::store::cache::Purpose;
use crate::types::{AttrId, DocId, Value};

/// Rounds of a scan-first plan, and their growth factor, before it falls back to filtering first.
const SCANS_MAX: usize = 3;
const SCAN_GROWTH: usize = 8;

/// The first rows of an order.
struct LeadingRows {
    /// Ascending.
    rows: Arc<[u32]>,
    /// The sort values of each, if the indexes have them.
    values: Option<Vec<Vec<Value>>>,
}

/// Scans a segment for its top rows; `verdict` is the result of pruning by stats. Errors: from the reader, naming the segment.
/// Cancel safe.
pub(in crate::read) async fn scan(
    part: Part,
    verdict: Verdict,
    query: &BoundQuery,
    order: &Arc<BoundOrder>,
) -> Result<SegmentTop> {
    let segment = Arc::clone(part.reader.segment());
    let scan_result = part
        .span()
        .scope(scan_part(part, verdict, query, order))
        .await;
    scan_result.map_err(|error| with_segment_context(error, &segment))
}

async fn scan_part(
    mut part: Part,
    verdict: Verdict,
    query: &BoundQuery,
    order: &Arc<BoundOrder>,
) -> Result<SegmentTop> {
    let filter = query.filter.as_ref().filter(|_| verdict != Verdict::Always);
    let filter = match filter {
        None => None,
        Some(filter) => {
            let choice = choose(&part, filter, FilterUse::Rows(query), part.context.plan).await?;
            if choice.plan == Plan::ScanFirst
                && let Some(best_rows) =
                    scan_first(&part, filter, order, &choice, query.wanted()).await?
            {
                return Ok(SegmentTop::Ordered(best_rows));
            }
            narrow(&mut part, filter, choice.prefetch_ranges()).await?
        }
    };
    let (filter, k) = (filter.as_ref(), query.wanted());
    match order.by_text() {
        Some(score) => by_text::top_in_segment(&part, filter, order, score, k).await,
        None => top_rows(&part, filter, order, k)
            .await
            .map(SegmentTop::Ordered),
    }
}

/// Returns the top `k` live rows that match the filter.
async fn top_rows(
    part: &Part,
    filter: Option<&BoundFilter>,
    order: &Arc<BoundOrder>,
    k: usize,
) -> Result<Vec<SortedRow>> {
    let leading_rows = match filter {
        None => first_rows(part, order, k).await?,
        Some(_) => None,
    };
    if let Some(LeadingRows {
        rows,
        values: Some(values),
    }) = &leading_rows
        && let Some(ids) = part.or_fall_back(part.reader.ids_of(rows).await)?.flatten()
        && let Some(sorted_rows) = sort_by_values(part, order, rows, values, ids)
    {
        return Ok(sorted_rows);
    }
    let leading_rows = match (leading_rows, filter) {
        (Some(leading_rows), _) => Some(leading_rows.rows),
        (None, None) => candidates_by_terms(part, order, k).await?,
        (None, Some(_)) => None,
    };
    // Only the result rows are read, however large the segment.
    let purpose = match leading_rows {
        Some(_) => &Purpose::Rows,
        None => &part.scan,
    };
    let rows = leading_rows.or_else(|| rows_if_sparse(&part.live_mask));
    read_ordered(part, filter, order, k, rows, purpose).await
}

/// Sorts rows without reading them; `None` if the values do not make up their keys.
fn sort_by_values(
    part: &Part,
    order: &BoundOrder,
    rows: &[u32],
    values: &[Vec<Value>],
    ids: Vec<DocId>,
) -> Option<Vec<SortedRow>> {
    let sorted_rows = rows.iter().zip(values).zip(ids).map(|((row, values), id)| {
        Some(SortedRow {
            key: order.key_of(values, &id)?,
            address: PartId::Segment(part.segment_number).address(*row),
            id,
            group_key: Box::default(),
        })
    });
    let mut sorted_rows: Vec<SortedRow> = sorted_rows.collect::<Option<_>>()?;
    sorted_rows.sort_unstable();
    Some(sorted_rows)
}

/// Scans growing prefixes of the sort order until enough rows match; `None` if columns do not determine the order or too few rows
/// match.
async fn scan_first(
    part: &Part,
    filter: &BoundFilter,
    order: &Arc<BoundOrder>,
    choice: &Choice,
    k: usize,
) -> Result<Option<Vec<SortedRow>>> {
    let n_rows = part.live_mask.count();
    let expected_rows = k as f64 * HEADROOM / choice.costs.share.max(f64::MIN_POSITIVE);
    // The cast saturates: a filter expected to match nothing starts with all rows.
    let mut count = (expected_rows as usize).clamp(k, n_rows.max(k));
    for _ in 0..SCANS_MAX {
        let Some(LeadingRows { rows, .. }) = first_rows(part, order, count).await? else {
            return Ok(None);
        };
        let best_rows = read_ordered(part, Some(filter), order, k, Some(rows), &part.scan).await?;
        if best_rows.len() == k || count >= n_rows {
            return Ok(Some(best_rows));
        }
        count = count.saturating_mul(SCAN_GROWTH).min(n_rows);
    }
    Ok(None)
}

/// Reads `rows`, or all rows, and returns the top `k` live matches.
async fn read_ordered(
    part: &Part,
    filter: Option<&BoundFilter>,
    order: &Arc<BoundOrder>,
    k: usize,
    rows: Option<Arc<[u32]>>,
    purpose: &Purpose,
) -> Result<Vec<SortedRow>> {
    let by_id = order.by_id();
    let mut columns = filter_columns(filter);
    order.columns(&mut columns);
    let (live_mask, filter) = (Arc::clone(&part.live_mask), filter.cloned());
    let (segment_number, group_limit) = (part.segment_number, order.per.clone());
    let order = Arc::clone(order);
    let rank_batch = move |segment_batch: SegmentBatch| {
        let mask = matching_in_batch(
            &segment_batch.rows,
            &segment_batch.batch,
            &live_mask,
            filter.as_ref(),
        );
        Ok(top_of_batch(
            PartId::Segment(segment_number),
            &segment_batch,
            &mask,
            &order,
            k,
        ))
    };
    let mut best_rows: Vec<SortedRow> = Vec::new();
    let (reader, attrs) = (&part.reader, columns.attrs());
    let batches = reader.columns(&attrs, true, rows, purpose, rank_batch);
    let mut batches = batches.await?;
    while let Some(batch_top) = batches.try_next().await? {
        best_rows.extend(batch_top);
        cut(
            &mut best_rows,
            k,
            group_limit.as_ref(),
            SortedRow::group_key,
        );
        // The remaining batches have larger ids.
        if by_id == Some(false) && best_rows.len() == k {
            break;
        }
    }
    Ok(best_rows)
}

/// Returns the top `k` live rows, if they can be determined without reading the rows.
async fn first_rows(part: &Part, order: &BoundOrder, k: usize) -> Result<Option<LeadingRows>> {
    let without_values = |rows| LeadingRows { rows, values: None };
    let footer = part.reader.footer().await?;
    // Rows are sorted by id, so an order that begins with the id needs no keys.
    let RowOrder::Ids = footer.row_order();
    let by_id = |descending| {
        Ok(Some(without_values(first_or_last_rows(
            &part.live_mask,
            k,
            descending,
        ))))
    };
    if let Some(descending) = order.by_id() {
        return by_id(descending);
    }
    if let Some((attr, query)) = order.by_sparse() {
        let rows = first_by_posting_lists(part, &footer, (attr, query), k).await?;
        let is_positive = footer.sparse(attr).is_none_or(|index| index.is_positive())
            && query.iter().all(|(_, weight)| *weight > 0.0);
        // The lists give only positive products, after which a scan may find others.
        let rows =
            rows.filter(|rows| !order.has_signed_products() || is_positive || rows.len() == k);
        return Ok(rows.map(without_values));
    }
    let Some(keys) = order.by_columns(&|attr| footer.indexed(attr)) else {
        return Ok(None);
    };
    match keys.first() {
        None => return by_id(false),
        Some(TopKey::Row { descending }) => return by_id(*descending),
        Some(TopKey::Column { .. }) => {}
    }
    let Some(top) = ColumnTop::new(keys, Arc::clone(&part.live_mask), k) else {
        return Ok(None);
    };
    let index_result = part.reader.run_rounds(top, &part.scan).await;
    let Some(mut rows) = part.or_fall_back(index_result)? else {
        return Ok(None);
    };
    rows.sort_unstable_by_key(|top| top.row);
    Ok(Some(LeadingRows {
        rows: rows.iter().map(|top| top.row).collect(),
        values: rows.into_iter().map(|top| top.values).collect(),
    }))
}

/// Returns a few live rows, ascending, that include the top `k`, if the terms of a JSON attribute tell them.
async fn candidates_by_terms(
    part: &Part,
    order: &BoundOrder,
    k: usize,
) -> Result<Option<Arc<[u32]>>> {
    let Some((attr, order)) = order.by_terms() else {
        return Ok(None);
    };
    let IndexCoverage::By(index) = part.reader.footer().await?.indexed(attr) else {
        return Ok(None);
    };
    let Some(top) = TermTop::new(index, &order, Arc::clone(&part.live_mask), k) else {
        return Ok(None);
    };
    let index_result = part.reader.run_rounds(top, &part.scan).await;
    Ok(part.or_fall_back(index_result)?.map(Arc::from))
}

/// Returns the numbers, ascending, of the top `k` live rows by sparse dot product, if posting lists are available.
async fn first_by_posting_lists(
    part: &Part,
    footer: &Footer,
    (attr, query): (AttrId, &Arc<[Entry]>),
    k: usize,
) -> Result<Option<Arc<[u32]>>> {
    let Some(index) = footer.sparse(attr) else {
        let is_absent = matches!(footer.indexed(attr), IndexCoverage::Absent);
        return Ok(is_absent.then(|| Arc::from([])));
    };
    let (index, query) = (Arc::clone(index), Arc::clone(query));
    let top = SparseTop::new(index, query, Arc::clone(&part.live_mask), k);
    let index_result = part.reader.run_rounds(top, &part.scan).await;
    let Some(scored_rows) = part.or_fall_back(index_result)? else {
        return Ok(None);
    };
    let mut rows: Vec<u32> = scored_rows.iter().map(|hit| hit.row).collect();
    rows.sort_unstable();
    Ok(Some(rows.into()))
}

/// The first `k` rows of a mask, or the last.
fn first_or_last_rows(mask: &RowMask, k: usize, from_end: bool) -> Arc<[u32]> {
    let n_skipped = if from_end {
        mask.count().saturating_sub(k)
    } else {
        0
    };
    let rows = mask.iter().filter_map(|row| u32::try_from(row).ok());
    rows.skip(n_skipped).take(k).collect()
}
