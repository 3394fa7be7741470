//! Aggregates: computed per tail part and per segment batch, then merged.

use std::sync::Arc;

use futures::future;
use futures::stream::{self, StreamExt, TryStreamExt};

use crate::boxed;
use crate::error::{Error, Result};
use crate::filter::Verdict;
use crate::namespace::{SEGMENT_CONCURRENCY, with_segment_context};
use crate::query::reply::SubqueryResult;
use crate::query::{BoundTotals, IndexedTotals, Totals};
use crate::read::output::SubqueryOutput;
use crate::read::scan::chunks::{matching_in_chunk, split_among_threads};
use crate::read::scan::filter::{filter_columns, matching_in_batch, narrow, rows_if_sparse};
use crate::read::scan::plan::{FilterUse, choose};
use crate::read::scan::prune::prune_segments;
use crate::read::source::{Part, Source};
use crate::rows;
use crate::segment::SegmentBatch;

/// Computes aggregates over the visible rows of a source.
///
/// Errors: as for a query, and `InvalidRequest` if the groups take too much memory. Cancel safe.
#[boxed]
pub(in crate::read) async fn run(
    source: &Source,
    plan: &Arc<BoundTotals>,
) -> Result<SubqueryOutput<SubqueryResult>> {
    let (parts, stats) = prune_segments(source, plan.filter.as_ref());
    let total = aggregate(source, parts, plan).await?;
    let (n_bytes, finish) = (job_bytes(&total), move || total.finish());
    let (result, next) = source.context.compute.run_sized(n_bytes, finish).await??;
    Ok(SubqueryOutput {
        result,
        next,
        stats,
    })
}

/// Aggregates the tail and some segments. Errors and cancel safety: as `run`.
#[boxed]
pub(in crate::read) async fn aggregate(
    source: &Source,
    parts: Vec<(Part, Verdict)>,
    plan: &Arc<BoundTotals>,
) -> Result<Totals> {
    let segments: Vec<_> = parts
        .into_iter()
        .map(|(part, verdict)| aggregate_segment(source, part, verdict, plan))
        .collect();
    let segments = async {
        let mut total = Totals::new(Arc::clone(plan));
        let mut segments = stream::iter(segments).buffered(SEGMENT_CONCURRENCY);
        while let Some(partial) = segments.try_next().await? {
            total = merge(source, total, partial).await?;
        }
        Ok(total)
    };
    let (tail, segments) = future::try_join(aggregate_tail(source, plan), segments).await?;
    merge(source, tail, segments).await
}

/// The size of a merge or of its result. There may be thousands of groups, whereas a count is not worth a thread switch.
fn job_bytes(total: &Totals) -> u64 {
    if total.is_count_only() { 0 } else { u64::MAX }
}

async fn merge(source: &Source, mut total: Totals, partial: Totals) -> Result<Totals> {
    let n_bytes = job_bytes(&total);
    let merge = move || total.merge(partial).map(|()| total);
    source.context.compute.run_sized(n_bytes, merge).await?
}

async fn aggregate_tail(source: &Source, plan: &Arc<BoundTotals>) -> Result<Totals> {
    let mut total = Totals::new(Arc::clone(plan));
    if source.tail.chunks.is_empty() {
        return Ok(total);
    }
    let chunk_ranges = split_among_threads(&source.tail, source.context.compute.n_threads());
    let jobs: Vec<_> = chunk_ranges
        .into_iter()
        .map(|part| {
            let (source, plan) = (source.clone(), Arc::clone(plan));
            move || {
                let mut totals = Totals::new(Arc::clone(&plan));
                for chunk in &source.tail.chunks[part] {
                    let mask = matching_in_chunk(chunk, &source, plan.filter.as_ref())?;
                    let batch = rows::align(chunk.rows(), &source.schema)?;
                    totals.offer_rows(&batch, &mask)?;
                }
                Ok::<_, Error>(totals)
            }
        })
        .collect();
    for part in source.context.compute.run_many(jobs).await? {
        total = merge(source, total, part?).await?;
    }
    Ok(total)
}

async fn aggregate_segment(
    source: &Source,
    part: Part,
    verdict: Verdict,
    plan: &Arc<BoundTotals>,
) -> Result<Totals> {
    let segment = Arc::clone(part.reader.segment());
    let totals = part
        .span()
        .scope(aggregate_part(source, part, verdict, plan))
        .await;
    totals.map_err(|error| with_segment_context(error, &segment))
}

async fn aggregate_part(
    source: &Source,
    mut part: Part,
    verdict: Verdict,
    plan: &Arc<BoundTotals>,
) -> Result<Totals> {
    let mut total = Totals::new(Arc::clone(plan));
    let filter = plan.filter.as_ref().filter(|_| verdict != Verdict::Always);
    let filter = match filter {
        None => None,
        Some(filter) => {
            let choice = choose(&part, filter, FilterUse::Totals(plan), part.context.plan).await?;
            narrow(&mut part, filter, choice.prefetch_ranges()).await?
        }
    };
    // Counting live rows needs no scan.
    if filter.is_none() && total.offer_count(part.live_mask.count()) {
        return Ok(total);
    }
    if filter.is_none()
        && let Some(totals) = aggregate_from_index(&part, plan).await?
    {
        return Ok(totals);
    }
    let mut columns = filter_columns(filter.as_ref());
    columns.attrs.extend(plan.attributes());
    let (live_mask, plan) = (Arc::clone(&part.live_mask), Arc::clone(plan));
    let aggregate_batch = move |SegmentBatch { rows, batch }: SegmentBatch| {
        let mask = matching_in_batch(&rows, &batch, &live_mask, filter.as_ref());
        let mut totals = Totals::new(Arc::clone(&plan));
        totals.offer_rows(&batch, &mask)?;
        Ok(totals)
    };
    let rows = rows_if_sparse(&part.live_mask);
    let (reader, attrs) = (&part.reader, columns.attrs());
    let batches = reader.columns(&attrs, columns.id, rows, &part.scan, aggregate_batch);
    let mut batches = batches.await?;
    while let Some(partial) = batches.try_next().await? {
        total = merge(source, total, partial).await?;
    }
    Ok(total)
}

/// Computes a part's aggregates from its index columns; `None` if those do not suffice.
async fn aggregate_from_index(part: &Part, plan: &Arc<BoundTotals>) -> Result<Option<Totals>> {
    let footer = part.reader.footer().await?;
    let rows = Arc::clone(&part.live_mask);
    match IndexedTotals::new(plan, rows, &|attr| footer.indexed(attr)) {
        Some(totals) => {
            let index_totals = part.reader.run_rounds(totals, &part.scan).await;
            Ok(part.or_fall_back(index_totals)?.flatten())
        }
        None => Ok(None),
    }
}
