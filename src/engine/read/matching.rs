//! Finds the ids of the documents that match a filter, across the tail and the segments.

use std::sync::Arc;

use futures::stream::{self, StreamExt, TryStreamExt};

use super::segment::{columns_of, kept, sparse};
use super::source::{Part, Source};
use super::tail::visible;
use super::{note_unread, scan};
use crate::error::Result;
use crate::filter::{BoundFilter, Verdict};
use crate::namespace::{Namespace, ReportDue, SEGMENTS_AT_ONCE, View, of_segment};
use crate::rows;
use crate::segment::SegmentBatch;
use crate::types::DocId;
use crate::types::system::Cutoffs;

/// Excess ids collected before the largest are discarded.
const SLACK: usize = 65_536;

/// The smallest ids found so far, `most` of them.
struct SmallestIds {
    ids: Vec<DocId>,
    most: usize,
    more: bool,
}

impl SmallestIds {
    fn extend(&mut self, ids: impl IntoIterator<Item = DocId>) {
        self.ids.extend(ids);
        if self.ids.len() > self.most.saturating_add(SLACK) {
            self.cut();
        }
    }

    fn cut(&mut self) {
        self.ids.sort_unstable();
        self.more |= self.ids.len() > self.most;
        self.ids.truncate(self.most);
    }
}

/// Returns the first `most` ids that match a filter in a view, ascending, and whether there are more.
///
/// Errors: from the readers. Cancel safe.
pub(crate) async fn matching_ids(
    namespace: &Arc<Namespace>,
    view: &View,
    filter: &BoundFilter,
    cutoffs: Cutoffs,
    most: usize,
    report: ReportDue,
) -> Result<(Vec<DocId>, bool)> {
    let visibility = namespace.visibility(view, cutoffs).await?;
    let source = Source::new(view, visibility, &namespace.shared);
    let mut found = SmallestIds {
        ids: Vec::new(),
        most,
        more: false,
    };
    found.extend(in_tail(&source, filter).await?);
    let (parts, _) = scan::prune_segments(&source, Some(filter));
    let reads = parts
        .into_iter()
        .map(|(part, verdict)| in_segment(part, filter, verdict));
    let mut segments = stream::iter(reads).buffered(SEGMENTS_AT_ONCE);
    while let Some(ids) = segments.try_next().await? {
        found.extend(ids);
    }
    found.cut();
    note_unread(namespace, &source, report);
    Ok((found.ids, found.more))
}

async fn in_tail(source: &Source, filter: &BoundFilter) -> Result<Vec<DocId>> {
    let (scanned, filter) = (source.clone(), filter.clone());
    let work = move || {
        let mut ids = Vec::new();
        for chunk in scanned.tail.chunks.iter() {
            let mask = visible(chunk, &scanned, Some(&filter))?;
            let column = rows::id_column(chunk.rows());
            ids.extend(mask.iter().map(|row| rows::id_at(column, row)));
        }
        Ok(ids)
    };
    source.compute.run(work).await?
}

/// The ids of a segment's live rows that match a filter.
async fn in_segment(part: Part, filter: &BoundFilter, verdict: Verdict) -> Result<Vec<DocId>> {
    let segment = Arc::clone(part.reader.segment());
    let found = in_part(part, filter, verdict).await;
    found.map_err(|error| of_segment(error, &segment))
}

async fn in_part(mut part: Part, filter: &BoundFilter, verdict: Verdict) -> Result<Vec<DocId>> {
    let rest = match verdict {
        Verdict::Always => None,
        Verdict::Maybe | Verdict::Never => part.narrow(filter, &[]).await?,
    };
    let attrs = columns_of(rest.as_ref()).attrs();
    let live = Arc::clone(&part.live);
    let each = move |SegmentBatch { rows, batch }: SegmentBatch| {
        let kept = kept(&rows, &batch, &live, rest.as_ref());
        let column = rows::id_column(&batch);
        Ok(kept
            .iter()
            .map(|at| rows::id_at(column, at))
            .collect::<Vec<_>>())
    };
    let rows = sparse(&part.live);
    let batches = part.reader.columns(&attrs, true, rows, &part.scan, each);
    let found: Vec<Vec<DocId>> = batches.await?.try_collect().await?;
    Ok(found.into_iter().flatten().collect())
}

#[cfg(test)]
mod tests {
    use super::{SLACK, SmallestIds};
    use crate::types::DocId;

    #[test]
    fn smallest_ids_are_kept_up_to_the_limit_and_truncation_is_reported() {
        for (n_ids, more) in [(2, false), (3, true), (SLACK as u64 + 3, true)] {
            let mut found = SmallestIds {
                ids: Vec::new(),
                most: 2,
                more: false,
            };
            // Truncated during collection if there are too many, and again at the end.
            found.extend((0..n_ids).rev().map(DocId::Uint));
            found.cut();
            assert_eq!(found.ids, [0, 1].map(DocId::Uint), "{n_ids}");
            assert_eq!(found.more, more, "{n_ids}");
        }
    }
}
