//! Read-back verification of new segments against their rows.

use std::collections::BTreeMap;
use std::ops::Range;

use arrow_array::RecordBatch;
use bytes::Bytes;

use super::clusters::VectorClusters;
use super::columns::{self, ColumnRead};
use super::footer::Footer;
use super::head::Head;
use crate::error::{Error, Result};
use crate::index::{self, IndexCoverage, Pages};
use crate::types::{AttrId, DistanceMetric, FooterRef, NamespaceSchema};

/// Placeholder key in errors about files that are still being sealed.
pub(super) const PLACEHOLDER_KEY: &str = "segment being sealed";

/// Expected checksums of a text index: of each row's tokens, and of all positions.
pub(super) type TextSums = (Vec<u64>, u64);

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

/// Reads the index file back and verifies it against the rows.
pub(super) fn verify(
    index: &Bytes,
    chunks: &[RecordBatch],
    footer_ref: &FooterRef,
    (schema, text_sums): (&NamespaceSchema, &BTreeMap<AttrId, TextSums>),
) -> Result<()> {
    let footer = slice_file(index, footer_ref.offset..index.len() as u64)?;
    let footer = Footer::open(PLACEHOLDER_KEY, footer_ref, footer)?;
    let pages = Pages::whole(index);
    for column in footer.columns() {
        if let IndexCoverage::By(stored_index) = footer.indexed(column.attr) {
            index::verify(&stored_index, chunks, column.attr, &pages)?;
        }
        if let Some(stored_index) = footer.sparse(column.attr) {
            index::verify_sparse(stored_index, chunks, column.attr, &pages)?;
        }
        verify_clusters(
            &footer,
            index,
            column.attr,
            schema.index_metric(column.attr),
        )?;
    }
    for (attr, (sums, position_sum)) in text_sums {
        let stored_index = footer.text(*attr).ok_or_else(|| mismatch("texts"))?;
        index::verify_text(stored_index, sums, index)?;
        index::verify_positions(stored_index, *position_sum, index)?;
    }
    Ok(())
}

/// Verifies that every row with a vector is in exactly one cluster, if the attribute has an index.
fn verify_clusters(
    footer: &Footer,
    index: &Bytes,
    attr: AttrId,
    metric: Option<DistanceMetric>,
) -> Result<()> {
    let vector_parts = footer.vector_index(attr).zip(footer.vector_pages(attr));
    let Some(((ranges, pages), metric)) = vector_parts.zip(metric) else {
        return Ok(());
    };
    let head = slice_file(index, ranges.clusters.clone())?;
    let shape = (metric, pages.dims(), pages.values());
    let stored_clusters = VectorClusters::decode(PLACEHOLDER_KEY, &ranges, shape, head)?;
    let mut clustered_rows = Vec::with_capacity(pages.values() as usize);
    for cluster in 0..stored_clusters.clusters.len() {
        let codes = slice_file(index, stored_clusters.scan_codes(cluster))?;
        let (_, rows) = stored_clusters.split(cluster, codes);
        clustered_rows.extend(
            rows.as_chunks()
                .0
                .iter()
                .map(|row| u32::from_le_bytes(*row)),
        );
    }
    clustered_rows.sort_unstable();
    // There are as many slots as vectors, so without duplicates none is missing.
    let has_vector = |row: &u32| pages.value_of(*row).is_some();
    let are_distinct = clustered_rows.is_sorted_by(|a, b| a < b);
    if are_distinct && clustered_rows.iter().all(has_vector) {
        Ok(())
    } else {
        Err(mismatch("rows of clusters"))
    }
}

pub(super) fn slice_file(file: &Bytes, range: Range<u64>) -> Result<&[u8]> {
    let start = usize::try_from(range.start).ok();
    let end = usize::try_from(range.end).ok();
    start
        .zip(end)
        .and_then(|(start, end)| file.get(start..end))
        .ok_or_else(|| mismatch("length of the file"))
}

pub(super) fn mismatch(what: &str) -> Error {
    Error::internal(format!(
        "sealed segment failed read-back verification: mismatch in {what}"
    ))
}
