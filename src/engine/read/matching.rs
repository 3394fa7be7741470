//! Finds the ids of the documents that match a filter, across the tail and the segments.

use std::sync::Arc;

use futures::stream::{self, StreamExt, TryStreamExt};

use super::scan::chunks::matching_in_chunk;
use super::scan::filter::{filter_columns, matching_in_batch, narrow, rows_if_sparse};
use super::scan::prune::prune_segments;
use super::source::{Part, Source};
use crate::error::Result;
use crate::filter::{BoundFilter, Verdict};
use crate::namespace::{Namespace, ReportDue, SEGMENT_CONCURRENCY, View, with_segment_context};
use crate::rows;
use crate::segment::SegmentBatch;
use crate::types::DocId;
use crate::types::system::Cutoffs;

/// Excess ids collected before the largest are discarded.
const EXCESS_IDS_MAX: usize = 65_536;

/// The smallest ids found so far, `max_ids` of them.
struct SmallestIds {
    ids: Vec<DocId>,
    max_ids: usize,
    has_more: bool,
    n_matches: u64,
}

impl SmallestIds {
    fn extend(&mut self, ids: impl IntoIterator<Item = DocId>) {
        let n_before = self.ids.len();
        self.ids.extend(ids);
        self.n_matches += (self.ids.len() - n_before) as u64;
        if self.ids.len() > self.max_ids.saturating_add(EXCESS_IDS_MAX) {
            self.sort_and_truncate();
        }
    }

    fn sort_and_truncate(&mut self) {
        self.ids.sort_unstable();
        self.has_more |= self.ids.len() > self.max_ids;
        self.ids.truncate(self.max_ids);
    }
}

/// Returns the first `max_ids` ids that match a filter in a view, ascending, and whether there are more.
///
/// Errors: from the readers. Cancel safe.
pub(crate) async fn matching_ids(
    namespace: &Arc<Namespace>,
    view: &View,
    filter: &BoundFilter,
    cutoffs: Cutoffs,
    max_ids: usize,
    report: ReportDue,
) -> Result<(Vec<DocId>, bool)> {
    let smallest_ids = find_smallest(namespace, view, filter, cutoffs, max_ids, report).await?;
    Ok((smallest_ids.ids, smallest_ids.has_more))
}

/// Counts the documents that match a filter in a view, hidden ones included. Errors and cancel safety: as `matching_ids`.
pub(crate) async fn count_matching(
    namespace: &Arc<Namespace>,
    view: &View,
    filter: &BoundFilter,
    report: ReportDue,
) -> Result<u64> {
    Ok(
        find_smallest(namespace, view, filter, Cutoffs::default(), 0, report)
            .await?
            .n_matches,
    )
}

async fn find_smallest(
    namespace: &Arc<Namespace>,
    view: &View,
    filter: &BoundFilter,
    cutoffs: Cutoffs,
    max_ids: usize,
    report: ReportDue,
) -> Result<SmallestIds> {
    let visibility = namespace.visibility(view, cutoffs).await?;
    let source = Source::new(view, visibility, &namespace.shared);
    let mut smallest_ids = SmallestIds {
        ids: Vec::new(),
        max_ids,
        has_more: false,
        n_matches: 0,
    };
    smallest_ids.extend(in_tail(&source, filter).await?);
    let (parts, _) = prune_segments(&source, Some(filter));
    let reads = parts
        .into_iter()
        .map(|(part, verdict)| in_segment(part, filter, verdict));
    let mut segments = stream::iter(reads).buffered(SEGMENT_CONCURRENCY);
    while let Some(ids) = segments.try_next().await? {
        smallest_ids.extend(ids);
    }
    smallest_ids.sort_and_truncate();
    source
        .context
        .unreadable
        .report_for_repair(namespace, report);
    Ok(smallest_ids)
}

async fn in_tail(source: &Source, filter: &BoundFilter) -> Result<Vec<DocId>> {
    let (scanned_source, filter) = (source.clone(), filter.clone());
    let work = move || {
        let mut ids = Vec::new();
        for chunk in scanned_source.tail.chunks.iter() {
            let mask = matching_in_chunk(chunk, &scanned_source, Some(&filter))?;
            let column = rows::id_column(chunk.rows());
            ids.extend(mask.iter().map(|row| rows::id_at(column, row)));
        }
        Ok(ids)
    };
    source.context.compute.run(work).await?
}

/// The ids of a segment's live rows that match a filter.
async fn in_segment(part: Part, filter: &BoundFilter, verdict: Verdict) -> Result<Vec<DocId>> {
    let segment = Arc::clone(part.reader.segment());
    let ids = in_part(part, filter, verdict).await;
    ids.map_err(|error| with_segment_context(error, &segment))
}

async fn in_part(mut part: Part, filter: &BoundFilter, verdict: Verdict) -> Result<Vec<DocId>> {
    let residual_filter = match verdict {
        Verdict::Always => None,
        Verdict::Maybe | Verdict::Never => narrow(&mut part, filter, &[]).await?,
    };
    let attrs = filter_columns(residual_filter.as_ref()).attrs();
    let live_mask = Arc::clone(&part.live_mask);
    let collect_ids = move |SegmentBatch { rows, batch }: SegmentBatch| {
        let mask = matching_in_batch(&rows, &batch, &live_mask, residual_filter.as_ref());
        let column = rows::id_column(&batch);
        Ok(mask
            .iter()
            .map(|batch_row| rows::id_at(column, batch_row))
            .collect::<Vec<_>>())
    };
    let rows = rows_if_sparse(&part.live_mask);
    let batches = part
        .reader
        .columns(&attrs, true, rows, &part.scan, collect_ids);
    let batch_ids: Vec<Vec<DocId>> = batches.await?.try_collect().await?;
    Ok(batch_ids.into_iter().flatten().collect())
}

#[cfg(test)]
mod tests {
    use super::{EXCESS_IDS_MAX, SmallestIds};
    use crate::types::DocId;

    #[test]
    fn smallest_ids_are_kept_up_to_the_limit_and_truncation_is_reported() {
        for (n_ids, has_more) in [(2, false), (3, true), (EXCESS_IDS_MAX as u64 + 3, true)] {
            let mut smallest_ids = SmallestIds {
                ids: Vec::new(),
                max_ids: 2,
                has_more: false,
                n_matches: 0,
            };
            // Truncated during collection if there are too many, and again at the end.
            smallest_ids.extend((0..n_ids).rev().map(DocId::Uint));
            smallest_ids.sort_and_truncate();
            assert_eq!(smallest_ids.ids, [0, 1].map(DocId::Uint), "{n_ids}");
            assert_eq!(smallest_ids.has_more, has_more, "{n_ids}");
        }
    }
}
