//! Sorts rows by id into batch-sized chunks.

use arrow_array::RecordBatch;
use arrow_select::interleave;

use crate::error::{Error, Result};
use crate::rows;
use crate::types::{DocId, NamespaceSchema};

/// Minimum average batch size for passing sorted input through, as is common in bulk loads. Smaller batches cost more to
/// process than to copy.
const PASS_THROUGH_ROWS_MIN: usize = 1_024;

/// Aligns batches to the schema and sorts their rows by id. Large, already sorted batches are not copied.
///
/// Errors: `Internal` if an id occurs twice, and like `rows::align`.
pub(super) fn sort_by_id(
    batches: &[RecordBatch],
    schema: &NamespaceSchema,
) -> Result<Vec<RecordBatch>> {
    let aligned_batches = batches
        .iter()
        .map(|batch| rows::align(batch, schema))
        .collect::<Result<Vec<_>>>()?;
    let mut order: Vec<(DocId, usize, usize)> = Vec::new();
    for (batch_index, batch) in aligned_batches.iter().enumerate() {
        let ids = rows::ids_of(rows::id_column(batch));
        order.extend(
            ids.into_iter()
                .enumerate()
                .map(|(row, id)| (id, batch_index, row)),
        );
    }
    order.sort_unstable();
    let duplicate_ids = order
        .iter()
        .zip(order.iter().skip(1))
        .find(|(a, b)| a.0 == b.0);
    if let Some((id, _)) = duplicate_ids {
        return Err(Error::internal(format!(
            "rows of a segment: id `{}` occurs twice",
            id.0
        )));
    }
    let order: Vec<(usize, usize)> = order
        .into_iter()
        .map(|(_, batch_index, row)| (batch_index, row))
        .collect();
    let total_bytes = aligned_batches.iter().map(rows::logical_bytes).sum();
    let max_rows = super::batch_rows(total_bytes);
    if order.is_sorted() && order.len() >= PASS_THROUGH_ROWS_MIN * aligned_batches.len() {
        return Ok(aligned_batches
            .iter()
            .flat_map(|batch| split_batch(batch, max_rows))
            .collect());
    }
    let sources: Vec<&RecordBatch> = aligned_batches.iter().collect();
    order
        .chunks(max_rows)
        .map(|indices| {
            interleave::interleave_record_batch(&sources, indices).map_err(|error| {
                Error::internal("cannot sort the rows of a segment").with_source(error)
            })
        })
        .collect()
}

/// Slices a batch into parts of `max_rows` rows, without copying.
fn split_batch(batch: &RecordBatch, max_rows: usize) -> impl Iterator<Item = RecordBatch> {
    let starts = (0..batch.num_rows()).step_by(max_rows);
    starts.map(move |start| batch.slice(start, max_rows.min(batch.num_rows() - start)))
}
