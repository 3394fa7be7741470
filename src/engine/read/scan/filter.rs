//! Applies a filter to a segment: by its indexes first, then to batches of the remaining rows.

use std::ops::Range;
use std::sync::Arc;

use arrow_array::RecordBatch;
use futures::future;
use futures::stream::TryStreamExt;

use crate::boxed;
use crate::error::Result;
use crate::filter::{self, BoundFilter, Columns, RowMask, Verdict};
use crate::query::bind::BoundQuery;
use crate::read::source::Part;
use crate::segment::{BatchRows, SegmentBatch};

/// Rows are read individually if fewer than one in this many is needed.
const SPARSE_DIVISOR: usize = 8;

/// Narrows the rows by index while prefetching `prefetch_ranges`, and returns the residual filter: the whole filter if the indexes are
/// unreadable. Errors: from the reader. Cancel safe.
pub(in crate::read) async fn narrow(
    part: &mut Part,
    filter: &BoundFilter,
    prefetch_ranges: &[Range<u64>],
) -> Result<Option<BoundFilter>> {
    match select(part, filter, prefetch_ranges).await? {
        Some(residual) if conjuncts(&residual).iter().any(has_words_beside_phrase) => {
            narrow_by_words_and_phrases(part, &residual).await
        }
        residual => Ok(residual),
    }
}

/// Applies the disjunctions of words and phrases among the conjuncts of a residual filter, and returns the other conjuncts. Only the
/// rows that have none of the words need their texts read.
#[boxed]
async fn narrow_by_words_and_phrases(
    part: &mut Part,
    residual: &BoundFilter,
) -> Result<Option<BoundFilter>> {
    let mut other_conjuncts = Vec::new();
    for conjunct in conjuncts(residual) {
        let (words, rest): (Vec<_>, Vec<_>) = match conjunct {
            BoundFilter::Or(children) if has_words_beside_phrase(conjunct) => {
                children.iter().cloned().partition(is_word_test)
            }
            _ => Default::default(),
        };
        let mut with_word = part.clone();
        if words.is_empty()
            || (select(&mut with_word, &BoundFilter::Or(words), &[]).await?).is_some()
        {
            other_conjuncts.push(conjunct.clone());
            continue;
        }
        let (rest, mut others) = (BoundFilter::Or(rest), RowMask::clone(&with_word.live_mask));
        others.not();
        others.and(&part.live_mask);
        part.live_mask = Arc::new(others);
        select(part, &rest, &[]).await?;
        let mut matches = matching_rows(part, &rest).await?;
        matches.or(&with_word.live_mask);
        part.live_mask = Arc::new(matches);
    }
    Ok((!other_conjuncts.is_empty()).then_some(BoundFilter::And(other_conjuncts)))
}

fn conjuncts(filter: &BoundFilter) -> &[BoundFilter] {
    match filter {
        BoundFilter::And(children) => children,
        other => std::slice::from_ref(other),
    }
}

fn is_word_test(filter: &BoundFilter) -> bool {
    matches!(filter, BoundFilter::Tokens { test, .. } if test.ignores_positions())
}

fn has_words_beside_phrase(filter: &BoundFilter) -> bool {
    let is_phrase = |child: &BoundFilter| matches!(child, BoundFilter::Tokens { test, .. } if !test.ignores_positions());
    matches!(filter, BoundFilter::Or(children) if children.iter().any(is_word_test) && children.iter().any(is_phrase))
}

/// Like [`narrow`], by the indexes alone.
async fn select(
    part: &mut Part,
    filter: &BoundFilter,
    prefetch_ranges: &[Range<u64>],
) -> Result<Option<BoundFilter>> {
    let (reader, scan) = (&part.reader, &part.scan);
    let fetch = async {
        match prefetch_ranges {
            [] => Ok(()),
            prefetch_ranges => Box::pin(reader.fetch_ahead(prefetch_ranges, scan)).await,
        }
    };
    let select_and_prefetch = future::try_join(reader.select(filter, scan), fetch).await;
    let Some((selected, ())) = part.or_fall_back(select_and_prefetch)? else {
        return Ok(Some(filter.clone()));
    };
    part.live_mask = selected.among(&part.live_mask);
    Ok(selected.rest.clone())
}

/// Restricts a segment to the rows that match the filter of a vector search. Errors: from the reader.
pub(in crate::read) async fn matching_part(
    mut part: Part,
    verdict: Verdict,
    query: &BoundQuery,
) -> Result<Part> {
    let Some(filter) = query.filter.as_ref().filter(|_| verdict != Verdict::Always) else {
        return Ok(part);
    };
    if let Some(residual_filter) = narrow(&mut part, filter, &[]).await? {
        part.live_mask = Arc::new(matching_rows(&part, &residual_filter).await?);
    }
    Ok(part)
}

/// The live rows that match a filter.
#[boxed]
pub(in crate::read) async fn matching_rows(part: &Part, filter: &BoundFilter) -> Result<RowMask> {
    let columns = filter_columns(Some(filter));
    let live_mask = Arc::clone(&part.live_mask);
    let filter = filter.clone();
    let filter_batch = move |SegmentBatch { rows, batch }: SegmentBatch| {
        let matches = filter::eval(&filter, &batch);
        let matches = matches
            .iter()
            .filter_map(|batch_row| rows.number(batch_row));
        Ok(matches
            .filter(|row| live_mask.contains(*row as usize))
            .collect::<Vec<u32>>())
    };
    let mut mask = RowMask::none(part.live_mask.len());
    let rows = rows_if_sparse(&part.live_mask);
    let (reader, attrs) = (&part.reader, columns.attrs());
    let batches = reader.columns(&attrs, columns.id, rows, &part.scan, filter_batch);
    let mut matches = batches.await?;
    while let Some(rows) = matches.try_next().await? {
        for row in rows {
            mask.set(row as usize, true);
        }
    }
    Ok(mask)
}

/// The live rows of a batch that match a filter.
pub(in crate::read) fn matching_in_batch(
    rows: &BatchRows,
    batch: &RecordBatch,
    live_mask: &RowMask,
    filter: Option<&BoundFilter>,
) -> RowMask {
    let is_live = |batch_row| {
        rows.number(batch_row)
            .is_some_and(|row| live_mask.contains(row as usize))
    };
    let mut mask = RowMask::from_fn(batch.num_rows(), is_live);
    if let Some(filter) = filter {
        mask.and(&filter::eval(filter, batch));
    }
    mask
}

/// Whether so few rows are needed that they should be read individually.
pub(in crate::read) fn is_sparse(n_needed: usize, n_rows: usize) -> bool {
    n_needed.saturating_mul(SPARSE_DIVISOR) < n_rows
}

/// The rows of a mask, if they are few enough to read individually.
pub(in crate::read) fn rows_if_sparse(mask: &RowMask) -> Option<Arc<[u32]>> {
    is_sparse(mask.count(), mask.len()).then(|| {
        mask.iter()
            .filter_map(|row| u32::try_from(row).ok())
            .collect()
    })
}

/// The columns that a filter reads.
pub(in crate::read) fn filter_columns(filter: Option<&BoundFilter>) -> Columns {
    let mut columns = Columns::default();
    if let Some(filter) = filter {
        filter.columns(&mut columns);
    }
    columns
}
