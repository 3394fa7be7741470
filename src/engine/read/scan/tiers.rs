//! The tiers of a part's rows, for a search box.

use std::sync::Arc;

use arrow_array::RecordBatch;
use futures::stream::TryStreamExt;

use super::chunks::{matching_in_chunk, occurrences_in_chunk};
use super::filter::{matching_rows, narrow};
use crate::boxed;
use crate::error::Result;
use crate::filter::{BoundFilter, RowMask};
use crate::index::{FieldTerms, Occurrences, TextInMemory};
use crate::lsm::Chunk;
use crate::query::order::BoundOrder;
use crate::query::tiers::{BoundTiers, READ_ROWS, TieredRows};
use crate::read::source::{Part, PartId, Source, Texts};
use crate::store::cache::Purpose;
use crate::text::Analyzer;

/// The rows of an order that are as good as `k` of them. A limit for each group may pass over any number.
fn rows_needed(order: &BoundOrder, k: usize) -> usize {
    if order.per.is_some() { usize::MAX } else { k }
}

/// Finds those of `rows` in a chunk that have a tier, as far as the best `k` need them; `None` if the order has no tiers.
pub(super) fn in_chunk(
    source: &Source,
    chunk: &Chunk,
    order: &BoundOrder,
    rows: &RowMask,
    k: usize,
) -> Result<Option<TieredRows>> {
    let Some(tiers) = &order.tiers else {
        return Ok(None);
    };
    let fields = occurrences_in_chunk(chunk, &tiers.fields, tiers.detail())?;
    let conditions = tiers.conditions.iter().map(|condition| {
        condition
            .as_ref()
            .map(|condition| matching_in_chunk(chunk, source, Some(condition)))
            .transpose()
    });
    let conditions: Vec<_> = conditions.collect::<Result<_>>()?;
    tiers
        .tiered_rows(&fields, &conditions, rows, rows_needed(order, k))
        .map(Some)
}

/// Like [`in_chunk`], in a segment. Errors: from the reader. Cancel safe.
#[boxed]
pub(super) async fn in_segment(
    part: &Part,
    texts: &Arc<Texts>,
    order: &BoundOrder,
    rows: &Arc<RowMask>,
    k: usize,
) -> Result<Option<TieredRows>> {
    let Some(tiers) = &order.tiers else {
        return Ok(None);
    };
    let mut conditions = Vec::with_capacity(tiers.conditions.len());
    for condition in &tiers.conditions {
        conditions.push(match condition {
            Some(condition) => Some(passing_rows(part.clone(), condition).await?),
            None => None,
        });
    }
    let fields = Arc::clone(texts.words(part.segment_number)?);
    let lacks_positions =
        tiers.weighs_positions() && !fields.iter().all(Occurrences::has_positions);
    let n_bytes =
        rows.len() as u64 / 8 + fields.iter().map(Occurrences::total_postings).sum::<u64>();
    let (shared_tiers, rows, k) = (Arc::clone(tiers), Arc::clone(rows), rows_needed(order, k));
    let find = move || shared_tiers.tiered_rows(&fields, &conditions, &rows, k);
    let matches = part.context.compute.run_sized(n_bytes, find).await??;
    match lacks_positions && !matches.full_matches().is_empty() {
        true => judge_best_by_texts(part, texts, tiers, matches)
            .await
            .map(Some),
        false => Ok(Some(matches)),
    }
}

#[boxed]
async fn passing_rows(mut part: Part, filter: &BoundFilter) -> Result<RowMask> {
    match narrow(&mut part, filter, &[]).await? {
        Some(residual) => matching_rows(&part, &residual).await,
        None => Ok(RowMask::clone(&part.live_mask)),
    }
}

/// Makes up for the positions that an older segment lacks, with an index of its best rows.
#[boxed]
async fn judge_best_by_texts(
    part: &Part,
    texts: &Arc<Texts>,
    tiers: &Arc<BoundTiers>,
    matches: TieredRows,
) -> Result<TieredRows> {
    let (texts, id) = (Arc::clone(texts), PartId::Segment(part.segment_number));
    let choose = move || best_rows(&texts, id, &matches).map(|rows| (rows, matches));
    let (rows, mut matches) = part.context.compute.run(choose).await??;
    let mut attrs: Vec<_> = tiers.fields.iter().map(|field| field.attr).collect();
    attrs.sort_unstable();
    let batches = part
        .reader
        .columns(&attrs, false, Some(Arc::clone(&rows)), &Purpose::Rows, Ok);
    let batches: Vec<RecordBatch> = batches
        .await?
        .map_ok(|read| read.batch)
        .try_collect()
        .await?;
    let tiers = Arc::clone(tiers);
    let judge = move || {
        let index = |field: &FieldTerms| {
            let mut analyzer = Analyzer::new(&field.analysis);
            let index = TextInMemory::of(&batches, field.attr, |texts, visit| {
                analyzer.tokenize(texts, visit)
            });
            index?.occurrences(&field.terms, tiers.detail())
        };
        let fields: Vec<Occurrences> = tiers.fields.iter().map(index).collect::<Result<_>>()?;
        tiers.judge_again(&fields, &rows, &mut matches)?;
        Ok(matches)
    };
    part.context.compute.run(judge).await?
}

/// The best full matches by their tiers so far, and then by the sum of their scores; ascending.
fn best_rows(texts: &Texts, part: PartId, matches: &TieredRows) -> Result<Arc<[u32]>> {
    let full_matches = matches.full_matches();
    let columns = texts.score_rows(part, &full_matches)?;
    let ranked_rows = full_matches.iter().enumerate().map(|(index, row)| {
        let score: f64 = columns.iter().map(|(_, scores)| scores[index]).sum();
        // Scores are positive, so their bits sort in numeric order.
        (
            std::cmp::Reverse((matches.tier(*row), score.to_bits())),
            *row,
        )
    });
    let mut ranked_rows: Vec<_> = ranked_rows.collect();
    ranked_rows.sort_unstable();
    let mut rows: Vec<u32> = ranked_rows
        .into_iter()
        .take(READ_ROWS)
        .map(|(_, row)| row)
        .collect();
    rows.sort_unstable();
    Ok(rows.into())
}
