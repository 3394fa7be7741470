//! Read-back verification of the documents of a new segment against their rows.

use arrow_array::RecordBatch;
use bytes::Bytes;

use super::columns::{self, ColumnRead};
use super::footer::Footer;
use super::head::Head;
use super::read_back::{PLACEHOLDER_KEY, mismatch};
use crate::error::Result;
use crate::types::{AttrId, NamespaceSchema};

/// Reads the documents back and compares them with the rows. Decodes only the first few vectors, because sealing compares the
/// raw bytes of all of them.
pub(super) fn verify_documents(
    file: &Bytes,
    head: Head,
    chunks: &[RecordBatch],
    schema: &NamespaceSchema,
) -> Result<()> {
    const DECODED_VECTORS_MAX: u32 = 1_024;
    let documents = Footer::from_parquet(PLACEHOLDER_KEY, file, head)?;
    let columns = documents.columns().iter();
    let (vectors, other_attrs): (Vec<AttrId>, Vec<AttrId>) =
        columns.map(|column| column.attr).partition(|attr| {
            schema
                .vectors()
                .iter()
                .any(|(_, attribute)| attribute.id == *attr)
        });
    verify_columns(&documents, file, chunks, &other_attrs, None)?;
    if vectors.is_empty() {
        return Ok(());
    }
    let first_rows: Vec<u32> = (0..documents.rows().min(DECODED_VECTORS_MAX)).collect();
    verify_columns(&documents, file, chunks, &vectors, Some(&first_rows))
}

/// Reads columns back, for `first_rows` or all rows, and compares them with the input.
fn verify_columns(
    documents: &Footer,
    file: &Bytes,
    chunks: &[RecordBatch],
    attrs: &[AttrId],
    first_rows: Option<&[u32]>,
) -> Result<()> {
    let mut column_read = ColumnRead::new(documents, attrs, true, first_rows)?;
    let mut source_chunks = chunks.iter();
    let mut leftover_batch: Option<RecordBatch> = None;
    let mut n_unread = first_rows.map_or(documents.rows() as usize, <[u32]>::len);
    columns::read_each(&mut column_read, file, |mut decoded| {
        n_unread = n_unread.saturating_sub(decoded.num_rows());
        while decoded.num_rows() > 0 {
            let chunk = match leftover_batch.take() {
                Some(leftover_batch) => leftover_batch,
                None => project_columns(source_chunks.next(), &decoded)?,
            };
            let count = decoded.num_rows().min(chunk.num_rows());
            if decoded.slice(0, count) != chunk.slice(0, count) {
                return Err(mismatch("rows"));
            }
            decoded = decoded.slice(count, decoded.num_rows() - count);
            leftover_batch =
                (count < chunk.num_rows()).then(|| chunk.slice(count, chunk.num_rows() - count));
        }
        Ok(())
    })?;
    match n_unread {
        0 => Ok(()),
        _ => Err(mismatch("rows")),
    }
}

/// Projects a chunk onto the columns that were read back.
fn project_columns(chunk: Option<&RecordBatch>, read: &RecordBatch) -> Result<RecordBatch> {
    let chunk = chunk.ok_or_else(|| mismatch("rows"))?;
    let (schema, read) = (chunk.schema(), read.schema());
    let indices = read
        .fields()
        .iter()
        .map(|field| schema.index_of(field.name()));
    let columns = indices
        .collect::<std::result::Result<Vec<usize>, _>>()
        .and_then(|indices| chunk.project(&indices));
    columns.map_err(|error| mismatch("columns").with_source(error))
}
