//! The checksum over all documents of a view, invariant under flushes and merges.

use std::sync::Arc;

use futures::stream::TryStreamExt;

use crate::error::{Error, Result};
use crate::namespace::{Namespace, View, Visibility, with_segment_context};
use crate::read::scan::chunks::matching_in_chunk;
use crate::read::scan::filter::rows_if_sparse;
use crate::read::source::{Part, Source};
use crate::rows::RowSum;
use crate::segment::SegmentBatch;
use crate::types::{AttrId, NamespaceSchema};

/// Reads and checksums all documents of a view, hidden ones included. Errors: from the readers. Cancel safe.
pub(crate) async fn row_sum(namespace: &Arc<Namespace>, view: &View) -> Result<RowSum> {
    let live_masks = namespace.live_rows(view).await?;
    let source = Source::new(view, Visibility::all_live(live_masks), &namespace.shared);
    let mut total = in_tail(&source, &view.schema).await?;
    for part in source.parts() {
        let segment = Arc::clone(part.reader.segment());
        let sum = in_segment(&part, &view.schema).await;
        total.add(sum.map_err(|error| with_segment_context(error, &segment))?);
    }
    Ok(total)
}

async fn in_tail(source: &Source, schema: &Arc<NamespaceSchema>) -> Result<RowSum> {
    let (scanned_source, schema) = (source.clone(), Arc::clone(schema));
    let work = move || {
        let mut sum = RowSum::default();
        for chunk in scanned_source.tail.chunks.iter() {
            for row in matching_in_chunk(chunk, &scanned_source, None)?.iter() {
                sum.add_row(chunk.rows(), &schema, row);
            }
        }
        Ok::<_, Error>(sum)
    };
    source.context.compute.run(work).await?
}

async fn in_segment(part: &Part, schema: &Arc<NamespaceSchema>) -> Result<RowSum> {
    let mut attrs: Vec<AttrId> = schema
        .attributes
        .values()
        .map(|attribute| attribute.id)
        .collect();
    attrs.sort_unstable();
    let (live_mask, schema) = (Arc::clone(&part.live_mask), Arc::clone(schema));
    let sum_batch = move |SegmentBatch { rows, batch }: SegmentBatch| {
        let mut sum = RowSum::default();
        for batch_row in 0..batch.num_rows() {
            if rows
                .number(batch_row)
                .is_some_and(|row| live_mask.contains(row as usize))
            {
                sum.add_row(&batch, &schema, batch_row);
            }
        }
        Ok(sum)
    };
    let rows = rows_if_sparse(&part.live_mask);
    let batch_sums = part
        .reader
        .columns(&attrs, true, rows, &part.scan, sum_batch);
    let mut sums = batch_sums.await?;
    let mut total = RowSum::default();
    while let Some(sum) = sums.try_next().await? {
        total.add(sum);
    }
    Ok(total)
}
