//! Exact scan of one segment: filters by index, evaluates the residual filter in batches, then ranks the matches.

use std::sync::Arc;

use arrow_array::RecordBatch;
use futures::stream::TryStreamExt;

use super::by_text;
use super::choose::{Choice, FilterUse, choose};
use super::merge::SortedRow;
use super::source::{Part, PartId};
use crate::error::Result;
use crate::filter::{self, BoundFilter, Columns, RowMask, Verdict};
use crate::format::segment::{Footer, RowOrder};
use crate::index::{ColumnTop, IndexCoverage, SparseTop, TopKey};
use crate::namespace::of_segment;
use crate::query::bind::BoundQuery;
use crate::query::order::{BoundOrder, OrderTop, cut};
use crate::query::plan::{HEADROOM, Plan};
use crate::rows;
use crate::rows::sparse::Entry;
use crate::segment::{BatchRows, SegmentBatch};
use crate::store::cache::Purpose;
use crate::types::AttrId;

/// Rounds of a scan-first plan, and their growth factor, before it falls back to filtering first.
const SCANS_MAX: usize = 3;
const SCAN_GROWTH: usize = 8;

/// Rows are read individually if fewer than one in this many is needed.
const SPARSE_ONE_IN: usize = 8;

/// The best rows of one segment.
#[derive(Debug)]
pub(super) enum SegmentTop {
    /// Distances and rows, in any order.
    Nearest {
        number: usize,
        best: Vec<(f64, u32)>,
        /// Whether the rows were selected by their codes.
        by_codes: bool,
    },
    /// Sorted.
    Ordered(Vec<SortedRow>),
}

impl SegmentTop {
    pub(super) fn is_by_codes(&self) -> bool {
        matches!(self, Self::Nearest { by_codes: true, .. })
    }
}

/// Scans a segment for its top rows; `verdict` is the result of pruning by stats. Errors: from the reader, naming the segment.
/// Cancel safe.
pub(super) async fn scan(
    part: Part,
    verdict: Verdict,
    query: &BoundQuery,
    order: &Arc<BoundOrder>,
) -> Result<SegmentTop> {
    let segment = Arc::clone(part.reader.segment());
    let scanned = part
        .span()
        .scope(scan_part(part, verdict, query, order))
        .await;
    scanned.map_err(|error| of_segment(error, &segment))
}

/// Restricts a segment to the rows that match the filter of a vector search. Errors: from the reader.
pub(super) async fn matching_part(
    mut part: Part,
    verdict: Verdict,
    query: &BoundQuery,
) -> Result<Part> {
    let Some(filter) = query.filter.as_ref().filter(|_| verdict != Verdict::Always) else {
        return Ok(part);
    };
    if let Some(rest) = part.narrow(filter, &[]).await? {
        part.live = Arc::new(Box::pin(matching(&part, &rest)).await?);
    }
    Ok(part)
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
            let choice = choose(&part, filter, FilterUse::Rows(query), part.plan).await?;
            if choice.plan == Plan::ScanFirst
                && let Some(found) =
                    scan_first(&part, filter, order, &choice, query.wanted()).await?
            {
                return Ok(SegmentTop::Ordered(found));
            }
            part.narrow(filter, choice.ahead()).await?
        }
    };
    let (filter, wanted) = (filter.as_ref(), query.wanted());
    let found = match order.by_text() {
        Some(score) => by_text::ordered(&part, filter, order, score, wanted).await?,
        None => ordered(&part, filter, order, wanted).await?,
    };
    Ok(SegmentTop::Ordered(found))
}

/// The live rows that match a filter.
pub(super) async fn matching(part: &Part, filter: &BoundFilter) -> Result<RowMask> {
    let columns = columns_of(Some(filter));
    let live = Arc::clone(&part.live);
    let filter = filter.clone();
    let each = move |SegmentBatch { rows, batch }: SegmentBatch| {
        let kept = filter::eval(&filter, &batch);
        let kept = kept.iter().filter_map(|at| rows.number(at));
        Ok(kept
            .filter(|row| live.contains(*row as usize))
            .collect::<Vec<u32>>())
    };
    let mut mask = RowMask::none(part.live.len());
    let rows = sparse(&part.live);
    let (reader, attrs) = (&part.reader, columns.attrs());
    let batches = reader.columns(&attrs, columns.id, rows, &part.scan, each);
    let mut kept = batches.await?;
    while let Some(rows) = kept.try_next().await? {
        for row in rows {
            mask.set(row as usize, true);
        }
    }
    Ok(mask)
}

/// The live rows of a batch that match a filter.
pub(super) fn kept(
    rows: &BatchRows,
    batch: &RecordBatch,
    live: &RowMask,
    filter: Option<&BoundFilter>,
) -> RowMask {
    let is_live = |at| {
        rows.number(at)
            .is_some_and(|row| live.contains(row as usize))
    };
    let mut mask = RowMask::from_fn(batch.num_rows(), is_live);
    if let Some(filter) = filter {
        mask.and(&filter::eval(filter, batch));
    }
    mask
}

/// Whether so few rows are needed that they should be read individually.
pub(super) fn is_sparse(n_wanted: usize, n_rows: usize) -> bool {
    n_wanted.saturating_mul(SPARSE_ONE_IN) < n_rows
}

/// The rows of a mask, if they are few enough to read individually.
pub(super) fn sparse(mask: &RowMask) -> Option<Arc<[u32]>> {
    is_sparse(mask.count(), mask.len()).then(|| {
        mask.iter()
            .filter_map(|row| u32::try_from(row).ok())
            .collect()
    })
}

/// The columns that a filter reads.
pub(super) fn columns_of(filter: Option<&BoundFilter>) -> Columns {
    let mut columns = Columns::default();
    if let Some(filter) = filter {
        filter.columns(&mut columns);
    }
    columns
}

/// Returns the top `k` live rows that match the filter.
async fn ordered(
    part: &Part,
    filter: Option<&BoundFilter>,
    order: &Arc<BoundOrder>,
    k: usize,
) -> Result<Vec<SortedRow>> {
    let first = match filter {
        None => first_rows(part, order, k).await?,
        Some(_) => None,
    };
    // Only the result rows are read, however large the segment.
    let purpose = match first {
        Some(_) => &Purpose::Rows,
        None => &part.scan,
    };
    let rows = first.or_else(|| sparse(&part.live));
    read_ordered(part, filter, order, k, rows, purpose).await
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
    let n_rows = part.live.count();
    let expected = k as f64 * HEADROOM / choice.known.share.max(f64::MIN_POSITIVE);
    // The cast saturates: a filter expected to match nothing starts with all rows.
    let mut count = (expected as usize).clamp(k, n_rows.max(k));
    for _ in 0..SCANS_MAX {
        let Some(rows) = first_rows(part, order, count).await? else {
            return Ok(None);
        };
        let found = read_ordered(part, Some(filter), order, k, Some(rows), &part.scan).await?;
        if found.len() == k || count >= n_rows {
            return Ok(Some(found));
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
    let mut columns = columns_of(filter);
    order.columns(&mut columns);
    let (live, filter) = (Arc::clone(&part.live), filter.cloned());
    let (number, per) = (part.number, order.per.clone());
    let order = Arc::clone(order);
    let each = move |read: SegmentBatch| {
        let mask = kept(&read.rows, &read.batch, &live, filter.as_ref());
        Ok(ordered_of(PartId::Segment(number), &read, &mask, &order, k))
    };
    let mut best: Vec<SortedRow> = Vec::new();
    let (reader, attrs) = (&part.reader, columns.attrs());
    let batches = reader.columns(&attrs, true, rows, purpose, each);
    let mut batches = batches.await?;
    while let Some(more) = batches.try_next().await? {
        best.extend(more);
        cut(&mut best, k, per.as_ref(), SortedRow::alike);
        // The remaining batches have larger ids.
        if by_id == Some(false) && best.len() == k {
            break;
        }
    }
    Ok(best)
}

/// Returns the top `k` rows of a batch among those in `mask`.
pub(super) fn ordered_of(
    part: PartId,
    SegmentBatch { rows, batch }: &SegmentBatch,
    mask: &RowMask,
    order: &Arc<BoundOrder>,
    k: usize,
) -> Vec<SortedRow> {
    let mut top = OrderTop::new(Arc::clone(order), k);
    top.offer_rows(0, batch, mask);
    let ids = rows::id_column(batch);
    let best = top.into_sorted().into_iter().filter_map(|ranked| {
        Some(SortedRow {
            key: ranked.key,
            place: part.place(rows.number(ranked.row)?),
            id: rows::id_at(ids, ranked.row),
            alike: ranked.alike,
        })
    });
    best.collect()
}

/// Returns the numbers of the top `k` live rows, ascending, if they can be determined without reading the rows.
async fn first_rows(part: &Part, order: &BoundOrder, k: usize) -> Result<Option<Arc<[u32]>>> {
    let footer = part.reader.footer().await?;
    // Rows are sorted by id, so an order that begins with the id needs no keys.
    let RowOrder::Ids = footer.row_order();
    let by_id = |descending| Ok(Some(ends(&part.live, k, descending)));
    if let Some(descending) = order.by_id() {
        return by_id(descending);
    }
    if let Some((attr, query)) = order.by_sparse() {
        return first_by_lists(part, &footer, (attr, query), k).await;
    }
    let Some(keys) = order.by_columns(&|attr| footer.indexed(attr)) else {
        return Ok(None);
    };
    match keys.first() {
        None => return by_id(false),
        Some(TopKey::Row { descending }) => return by_id(*descending),
        Some(TopKey::Column { .. }) => {}
    }
    let Some(top) = ColumnTop::new(keys, Arc::clone(&part.live), k) else {
        return Ok(None);
    };
    let read = part.reader.run_rounds(top, &part.scan).await;
    let Some(mut rows) = part.or_documents(read)? else {
        return Ok(None);
    };
    rows.sort_unstable();
    Ok(Some(rows.into()))
}

/// Returns the numbers, ascending, of the top `k` live rows by sparse dot product, if posting lists are available.
async fn first_by_lists(
    part: &Part,
    footer: &Footer,
    (attr, query): (AttrId, &Arc<[Entry]>),
    k: usize,
) -> Result<Option<Arc<[u32]>>> {
    let Some(index) = footer.sparse(attr) else {
        let absent = matches!(footer.indexed(attr), IndexCoverage::Absent);
        return Ok(absent.then(|| Arc::from([])));
    };
    let (index, query) = (Arc::clone(index), Arc::clone(query));
    let top = SparseTop::new(index, query, Arc::clone(&part.live), k);
    let read = part.reader.run_rounds(top, &part.scan).await;
    let Some(scored) = part.or_documents(read)? else {
        return Ok(None);
    };
    let mut rows: Vec<u32> = scored.iter().map(|scored| scored.row).collect();
    rows.sort_unstable();
    Ok(Some(rows.into()))
}

/// The first `k` rows of a mask, or the last.
fn ends(mask: &RowMask, k: usize, last: bool) -> Arc<[u32]> {
    let skipped = match last {
        true => mask.count().saturating_sub(k),
        false => 0,
    };
    let rows = mask.iter().filter_map(|row| u32::try_from(row).ok());
    rows.skip(skipped).take(k).collect()
}
