//! Looks up documents by id in segments.

use std::collections::HashMap;
use std::sync::Arc;

use arrow_array::RecordBatch;
use futures::stream::{self, StreamExt, TryStreamExt};

use super::fetch::read_rows;
use crate::boxed;
use crate::error::Result;
use crate::filter::RowMask;
use crate::namespace::{Namespace, SEGMENT_CONCURRENCY, View, with_segment_context};
use crate::rows;
use crate::segment::{SegmentBatch, SegmentReader};
use crate::types::{AttrId, DocId};

/// Looks up documents by id in the segments of a view, reading `attrs`. Errors: from the readers. Cancel safe.
#[boxed]
pub(crate) async fn stored_documents(
    namespace: &Namespace,
    view: &View,
    ids: &[DocId],
    attrs: &[AttrId],
) -> Result<HashMap<DocId, RecordBatch>> {
    if view.segments.is_empty() {
        return Ok(HashMap::new());
    }
    let live_masks = namespace.live_rows(view).await?;
    documents(&view.segments, &live_masks, ids, attrs).await
}

/// Looks up live documents by id. Each is a one-row batch with `id` and those `attrs` that its segment has (the others read as
/// null). Ids that are live in no segment are omitted.
///
/// `live_masks` holds the visible rows of each segment. Errors: from the readers. Cancel safe.
#[boxed]
pub(super) async fn documents(
    segments: &[SegmentReader],
    live_masks: &[Arc<RowMask>],
    ids: &[DocId],
    attrs: &[AttrId],
) -> Result<HashMap<DocId, RecordBatch>> {
    let (ids, attrs): (Arc<[DocId]>, Arc<[AttrId]>) = (ids.into(), attrs.into());
    let reads: Vec<_> = segments
        .iter()
        .zip(live_masks)
        .map(|(reader, live_mask)| {
            let (ids, attrs) = (Arc::clone(&ids), Arc::clone(&attrs));
            documents_in_segment(reader.clone(), Arc::clone(live_mask), ids, attrs)
        })
        .collect();
    let segment_batches: Vec<Vec<SegmentBatch>> = stream::iter(reads)
        .buffered(SEGMENT_CONCURRENCY)
        .try_collect()
        .await?;
    let mut documents = HashMap::new();
    for SegmentBatch { batch, .. } in segment_batches.into_iter().flatten() {
        for row in 0..batch.num_rows() {
            let id = rows::id_at(rows::id_column(&batch), row);
            documents.insert(id, batch.slice(row, 1));
        }
    }
    Ok(documents)
}

async fn documents_in_segment(
    reader: SegmentReader,
    live_mask: Arc<RowMask>,
    ids: Arc<[DocId]>,
    attrs: Arc<[AttrId]>,
) -> Result<Vec<SegmentBatch>> {
    let positions = reader.find(&ids).await;
    let positions = positions.map_err(|error| with_segment_context(error, reader.segment()))?;
    let positions = positions.into_iter().flatten();
    let mut rows: Vec<u32> = positions
        .filter(|row| live_mask.contains(*row as usize))
        .collect();
    rows.sort_unstable();
    rows.dedup();
    if rows.is_empty() {
        Ok(Vec::new())
    } else {
        read_rows(&reader, rows, &attrs, true).await
    }
}
