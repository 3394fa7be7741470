//! Read-back verification of new segments against their rows.

use std::collections::BTreeMap;
use std::ops::Range;

use arrow_array::RecordBatch;
use bytes::Bytes;

use super::clusters::VectorClusters;
use super::columns::{self, ColumnRead};
use super::footer::{Footer, Head};
use crate::error::{Error, Result};
use crate::index::{self, IndexCoverage, Pages};
use crate::types::{AttrId, DistanceMetric, FooterRef, NamespaceSchema};

/// Placeholder key in errors about files that are still being sealed.
pub(super) const UNNAMED: &str = "segment being sealed";

/// Expected per-row checksums of a text index.
pub(super) type TextSums = Vec<u64>;

/// Reads the documents back and compares them with the rows. Decodes only the first few vectors, because sealing compares the
/// raw bytes of all of them.
pub(super) fn verify_documents(
    file: &Bytes,
    head: Head,
    chunks: &[RecordBatch],
    schema: &NamespaceSchema,
) -> Result<()> {
    const VECTORS_READ: u32 = 1_024;
    let documents = Footer::bare(UNNAMED, file, head)?;
    let columns = documents.columns().iter();
    let (vectors, others): (Vec<AttrId>, Vec<AttrId>) = columns
        .map(|column| column.attr)
        .partition(|attr| schema.vectors().iter().any(|(_, one)| one.id == *attr));
    verify_columns(&documents, file, chunks, &others, None)?;
    if vectors.is_empty() {
        return Ok(());
    }
    let first: Vec<u32> = (0..documents.rows().min(VECTORS_READ)).collect();
    verify_columns(&documents, file, chunks, &vectors, Some(&first))
}

/// Reads columns back, for the `first` rows or all, and compares them with the input.
fn verify_columns(
    documents: &Footer,
    file: &Bytes,
    chunks: &[RecordBatch],
    attrs: &[AttrId],
    first: Option<&[u32]>,
) -> Result<()> {
    let mut read = ColumnRead::new(documents, attrs, true, first)?;
    let mut expected = chunks.iter();
    let mut rest: Option<RecordBatch> = None;
    let mut left = first.map_or(documents.rows() as usize, <[u32]>::len);
    columns::read_each(&mut read, file, |mut found| {
        left = left.saturating_sub(found.num_rows());
        while found.num_rows() > 0 {
            let chunk = match rest.take() {
                Some(rest) => rest,
                None => columns_of(expected.next(), &found)?,
            };
            let count = found.num_rows().min(chunk.num_rows());
            if found.slice(0, count) != chunk.slice(0, count) {
                return Err(mismatch("rows"));
            }
            found = found.slice(count, found.num_rows() - count);
            rest = (count < chunk.num_rows()).then(|| chunk.slice(count, chunk.num_rows() - count));
        }
        Ok(())
    })?;
    match left {
        0 => Ok(()),
        _ => Err(mismatch("rows")),
    }
}

/// Projects a chunk onto the columns that were read back.
fn columns_of(chunk: Option<&RecordBatch>, read: &RecordBatch) -> Result<RecordBatch> {
    let chunk = chunk.ok_or_else(|| mismatch("rows"))?;
    let (schema, read) = (chunk.schema(), read.schema());
    let places = read
        .fields()
        .iter()
        .map(|field| schema.index_of(field.name()));
    let columns = places
        .collect::<std::result::Result<Vec<usize>, _>>()
        .and_then(|places| chunk.project(&places));
    columns.map_err(|error| mismatch("columns").with_source(error))
}

/// Reads the index file back and verifies it against the rows.
pub(super) fn verify(
    index: &Bytes,
    chunks: &[RecordBatch],
    place: &FooterRef,
    (schema, cut): (&NamespaceSchema, &BTreeMap<AttrId, TextSums>),
) -> Result<()> {
    let footer = part_of(index, place.offset..index.len() as u64)?;
    let footer = Footer::open(UNNAMED, place, footer)?;
    let pages = Pages::whole(index);
    for column in footer.columns() {
        if let IndexCoverage::By(made) = footer.indexed(column.attr) {
            index::verify(&made, chunks, column.attr, &pages)?;
        }
        if let Some(made) = footer.sparse(column.attr) {
            index::verify_sparse(made, chunks, column.attr, &pages)?;
        }
        verify_clusters(&footer, index, column.attr, schema.metric)?;
    }
    for (attr, sums) in cut {
        let made = footer.text(*attr).ok_or_else(|| mismatch("texts"))?;
        index::verify_text(made, sums, index)?;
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
    let places = footer.vector_index(attr).zip(footer.vector_pages(attr));
    let Some(((place, pages), metric)) = places.zip(metric) else {
        return Ok(());
    };
    let head = part_of(index, place.clusters.clone())?;
    let shape = (metric, pages.dims(), pages.values());
    let opened = VectorClusters::decode(UNNAMED, &place, shape, head)?;
    let mut slots = Vec::with_capacity(pages.values() as usize);
    for cluster in 0..opened.clusters.len() {
        let codes = part_of(index, opened.scan_codes(cluster))?;
        let (_, rows) = opened.split(cluster, codes);
        slots.extend(
            rows.as_chunks()
                .0
                .iter()
                .map(|row| u32::from_le_bytes(*row)),
        );
    }
    slots.sort_unstable();
    // There are as many slots as vectors, so without duplicates none is missing.
    let has_vector = |row: &u32| pages.value_of(*row).is_some();
    let are_once = slots.is_sorted_by(|a, b| a < b);
    match are_once && slots.iter().all(has_vector) {
        true => Ok(()),
        false => Err(mismatch("rows of clusters")),
    }
}

pub(super) fn part_of(file: &Bytes, range: Range<u64>) -> Result<&[u8]> {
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
