//! Decodes the embedded copy of the Parquet footer and validates it against the segment footer.

use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Arc;

use arrow_schema::{Field, FieldRef};
use bytes::Bytes;
use parquet::DecodeResult;
use parquet::arrow::arrow_reader::{ArrowReaderMetadata, ArrowReaderOptions};
use parquet::errors::ParquetError;
use parquet::file::metadata::{
    ColumnChunkMetaData, PageIndexPolicy, ParquetMetaData, ParquetMetaDataPushDecoder,
};
use parquet::file::page_index::offset_index::PageLocation;

use super::dialect::{self, Dialect};
use super::head::{Column, Head};
use crate::error::Result;
use crate::format::frame::corrupt;
use crate::rows::layout;
use crate::types::{AttrId, AttributeSchema};

/// The rows and end offset of a column page.
#[derive(Debug, Clone)]
pub(super) struct PageExtent {
    pub(super) rows: Range<u32>,
    pub(super) end: u64,
}

/// The offset of a Parquet file's trailing metadata: the page indexes and the footer.
///
/// Errors: `Corrupted` if the file has no page index.
pub(super) fn tail_start(key: &str, metadata: &ParquetMetaData) -> Result<u64> {
    let columns = metadata
        .row_groups()
        .iter()
        .flat_map(|group| group.columns());
    let starts = columns.filter_map(|column| {
        let offsets = column.offset_index_range().map(|range| range.start);
        let bounds = column.column_index_range().map(|range| range.start);
        offsets.into_iter().chain(bounds).min()
    });
    starts
        .min()
        .ok_or_else(|| corrupt(key, "page index", "one", "none"))
}

/// Decodes the trailing metadata of a Parquet file of `file_bytes`. The caller must have verified the bytes.
pub(super) fn decode(key: &str, file_bytes: u64, tail: Bytes) -> Result<ArrowReaderMetadata> {
    let decode_error =
        |error: ParquetError| corrupt(key, "Parquet metadata", "a footer with a page index", error);
    let start = file_bytes
        .checked_sub(tail.len() as u64)
        .ok_or_else(|| corrupt(key, "Parquet metadata", file_bytes, tail.len()))?;
    let mut decoder = ParquetMetaDataPushDecoder::try_new(file_bytes)
        .map_err(decode_error)?
        .with_offset_index_policy(PageIndexPolicy::Required)
        .with_column_index_policy(PageIndexPolicy::Skip);
    decoder
        .push_range(start..file_bytes, tail)
        .map_err(decode_error)?;
    match decoder.try_decode().map_err(decode_error)? {
        DecodeResult::Data(metadata) => {
            if !metadata
                .row_groups()
                .iter()
                .enumerate()
                .all(|(group_index, group)| {
                    let pages = metadata.page_index_for_row_group(group_index);
                    let mut columns = group.columns().iter().enumerate();
                    columns.all(|(leaf, column)| {
                        let locations = pages.page_locations(leaf);
                        locations.is_some_and(|locations| {
                            pages_are_in_order(file_bytes, group.num_rows(), column, locations)
                        })
                    })
                })
            {
                return Err(corrupt(key, "page index", "pages in order", "others"));
            }
            with_file_schema(Arc::new(metadata)).map_err(decode_error)
        }
        DecodeResult::NeedsData(ranges) => Err(corrupt(
            key,
            "Parquet metadata",
            format_args!("all from offset {start}"),
            format_args!("a request for {ranges:?}"),
        )),
        DecodeResult::Finished => Err(corrupt(key, "Parquet metadata", "some", "none")),
    }
}

/// Adds the schema with which the file was encoded.
fn with_file_schema(
    metadata: Arc<ParquetMetaData>,
) -> std::result::Result<ArrowReaderMetadata, ParquetError> {
    let file_metadata =
        ArrowReaderMetadata::try_new(Arc::clone(&metadata), ArrowReaderOptions::new())?;
    if Dialect::of_file(file_metadata.schema()) == Dialect::Arrow {
        return Ok(file_metadata);
    }
    let schema = Arc::new(dialect::with_fixed_size_lists(file_metadata.schema()));
    ArrowReaderMetadata::try_new(metadata, ArrowReaderOptions::new().with_schema(schema))
}

/// Whether the pages lie within their column chunk and cover all rows, and the chunk lies within the file. The page reader
/// relies on this.
fn pages_are_in_order(
    file_bytes: u64,
    rows: i64,
    column: &ColumnChunkMetaData,
    locations: &[PageLocation],
) -> bool {
    let data = column.data_page_offset();
    let start = column.dictionary_page_offset().unwrap_or(data);
    let end = start.saturating_add(column.compressed_size());
    let fits_file = u64::try_from(end).is_ok_and(|end| end <= file_bytes);
    let (mut previous_end, mut row) = (data, -1);
    let starts_at_zero = locations
        .first()
        .is_some_and(|first| first.first_row_index == 0);
    let mut page_checks = locations.iter().map(|location| {
        let follows_previous = location.first_row_index > row && location.offset >= previous_end;
        row = location.first_row_index;
        previous_end = location
            .offset
            .saturating_add(i64::from(location.compressed_page_size));
        follows_previous && location.compressed_page_size > 0 && previous_end <= end
    });
    let is_ordered = page_checks.all(|is_ordered| is_ordered);
    fits_file && 0 <= start && start <= data && starts_at_zero && is_ordered && row < rows
}

/// Matches the file's columns to the head's by field id, which never changes.
pub(super) fn columns(
    key: &str,
    parquet: &ArrowReaderMetadata,
    head: &Head,
) -> Result<(FieldRef, Vec<Column>)> {
    let rows = parquet.metadata().file_metadata().num_rows();
    if u64::try_from(rows).ok() != Some(head.rows) {
        return Err(corrupt(key, "rows of the Parquet file", head.rows, rows));
    }
    let fields = parquet.schema().fields();
    let dialect = Dialect::of_file(parquet.schema());
    let id_type = dialect.id_type(head.id_kind);
    let id = fields.first().filter(|field| {
        field_id(field) == Some(dialect.id_field_id())
            && *field.data_type() == id_type
            && !field.is_nullable()
    });
    let invalid = |what: &str| corrupt(key, "columns of the Parquet file", what, "others");
    if id.is_none() {
        return Err(invalid("ids first"));
    }
    if fields.len() != head.columns.len() + 1 {
        return Err(invalid("one for each attribute"));
    }
    let mut columns = Vec::with_capacity(head.columns.len());
    let mut seen_attrs = BTreeSet::new();
    for ((attr, column), (root, field)) in
        head.columns.iter().zip(fields.iter().enumerate().skip(1))
    {
        let memory_field = layout::attribute_field(&AttributeSchema {
            id: *attr,
            kind: column.kind,
            filterable: false,
            regex: false,
            glob: false,
            fuzzy: false,
            tenant: false,
            full_text: None,
            optional: false,
            embedding: None,
            multi_vector: None,
            idf: false,
            metric: None,
        });
        let matches_head = field_id(field) == Some(dialect::column_id(*attr))
            && *field.data_type() == dialect.column_type(*attr, column.kind)
            && dialect::recorded_type(field).is_none_or(|kind| kind == column.kind)
            && seen_attrs.insert(*attr);
        if !matches_head {
            return Err(invalid(&format!(
                "attribute {} of type {}",
                attr.0, column.kind
            )));
        }
        columns.push(Column {
            attr: *attr,
            name: field.name().as_str().into(),
            kind: column.kind,
            nulls: column.nulls,
            root,
            field: Arc::new(memory_field),
        });
    }
    let id_field = Field::new(layout::ID_COLUMN, layout::id_type(head.id_kind), false)
        .with_metadata(dialect::id_metadata(0));
    Ok((Arc::new(id_field), columns))
}

pub(super) fn field_id(field: &FieldRef) -> Option<u64> {
    field.metadata().get(layout::FIELD_ID_KEY)?.parse().ok()
}

/// The leaf columns of a root column.
pub(super) fn leaves(metadata: &ParquetMetaData, root: usize) -> Range<usize> {
    let schema = metadata.file_metadata().schema_descr();
    // Only a map has more than one leaf, so the search is short.
    let mut leaves =
        (root..schema.num_columns()).filter(|leaf| schema.get_column_root_idx(*leaf) == root);
    let start = leaves.next().unwrap_or(schema.num_columns());
    let own_leaves =
        (start..schema.num_columns()).take_while(|leaf| schema.get_column_root_idx(*leaf) == root);
    start..start + own_leaves.count()
}

/// The uncompressed size of the given root columns across all row groups.
pub(super) fn uncompressed_bytes(metadata: &ParquetMetaData, roots: &[usize]) -> u64 {
    let leaves = roots.iter().flat_map(|root| leaves(metadata, *root));
    let columns = leaves.flat_map(|leaf| {
        let groups = metadata.row_groups().iter();
        groups.filter_map(move |group| group.columns().get(leaf))
    });
    columns
        .map(|column| u64::try_from(column.uncompressed_size()).unwrap_or(0))
        .fold(0, u64::saturating_add)
}

/// The byte ranges of a root column, one for each row group.
pub(super) fn chunks(metadata: &ParquetMetaData, root: usize) -> Vec<Range<u64>> {
    let leaves = leaves(metadata, root);
    let ranges = metadata.row_groups().iter().filter_map(|group| {
        let columns = leaves.clone().filter_map(|leaf| group.columns().get(leaf));
        let ranges = columns.filter_map(|column| {
            let start = u64::try_from(
                column
                    .dictionary_page_offset()
                    .unwrap_or(column.data_page_offset()),
            )
            .ok()?;
            Some(start..start.checked_add(u64::try_from(column.compressed_size()).ok()?)?)
        });
        ranges.reduce(|first, last| first.start..last.end)
    });
    ranges.collect()
}

/// Lists the pages of a single-leaf column, in row order.
///
/// Errors: `Corrupted` if there is no such column, or the page index does not cover all rows.
pub(super) fn pages(
    key: &str,
    metadata: &ParquetMetaData,
    attr: AttrId,
    root: usize,
) -> Result<Vec<PageExtent>> {
    let invalid = || {
        corrupt(
            key,
            &format!("pages of attribute {}", attr.0),
            "all rows",
            "others",
        )
    };
    let leaf = leaves(metadata, root).next().ok_or_else(invalid)?;
    let mut pages = Vec::new();
    let mut group_start = 0_u32;
    for (position, group) in metadata.row_groups().iter().enumerate() {
        let index = metadata.page_index_for_row_group(position);
        let locations = index.page_locations(leaf).ok_or_else(invalid)?;
        let rows = u32::try_from(group.num_rows()).map_err(|_| invalid())?;
        for (position, location) in locations.iter().enumerate() {
            let next = locations.get(position + 1).map(|next| next.first_row_index);
            let first_row = u32::try_from(location.first_row_index).map_err(|_| invalid())?;
            let end_row = next
                .map_or(Ok(rows), u32::try_from)
                .map_err(|_| invalid())?;
            let end = location.offset + i64::from(location.compressed_page_size);
            pages.push(PageExtent {
                rows: group_start + first_row..group_start + end_row,
                end: u64::try_from(end).map_err(|_| invalid())?,
            });
        }
        group_start = group_start.checked_add(rows).ok_or_else(invalid)?;
    }
    Ok(pages)
}
