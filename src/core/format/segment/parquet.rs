//! Conversion between rows and Parquet. Columns are named by attribute name in the file and by number in memory.
//!
//! Format: `docs/format/segment.md`.

use std::collections::BTreeSet;
use std::sync::Arc;

use arrow_array::cast::AsArray;
use arrow_array::types::{Float16Type, Float32Type, Int8Type, Int64Type, UInt64Type};
use arrow_array::{
    Array, ArrayRef, FixedSizeBinaryArray, FixedSizeListArray, Float16Array, Float32Array,
    Int8Array, Int64Array, ListArray, RecordBatch, UInt64Array,
};
use arrow_buffer::{Buffer, NullBuffer, ScalarBuffer};
use arrow_schema::{DataType, Field, FieldRef};
use parquet::arrow::arrow_writer::ArrowWriterOptions;
use parquet::arrow::{ArrowWriter, add_encoded_arrow_schema_to_metadata};
use parquet::basic::{Compression, Encoding, ZstdLevel};
use parquet::errors::ParquetError;
use parquet::file::metadata::{KeyValue, ParquetMetaData};
use parquet::file::properties::{EnabledStatistics, WriterProperties};
use parquet::schema::types::ColumnPath;

use super::dialect::{ELEMENT_FIELD, file_schema, recorded_type, with_plain_lists};
use super::row_groups;
use crate::error::{Error, Result};
use crate::rows::{self, layout, sparse};
use crate::types::{AttrId, AttributeType, NamespaceSchema, ScalarType, VectorElement};

/// The most rows of a page.
const PAGE_ROWS: usize = 1_024;
/// The size at which a page ends. A returned row decodes a page of each column.
const PAGE_BYTES: usize = 8 << 10;
/// Maximum rows per row group.
const GROUP_ROWS_MAX: usize = 128 << 10;
/// A page of vectors holds about this many bytes.
const VECTOR_PAGE_BYTES: usize = 256 << 10;
/// Larger than any vector page, so that only the row limit ends one.
const VECTOR_PAGE_BYTES_MAX: usize = 16 << 20;
/// Maximum dictionary size, since a point read fetches the whole dictionary.
const DICTIONARY_BYTES_MAX: usize = 64 << 10;
/// A good trade-off between size and speed.
const ZSTD_LEVEL: i32 = 3;

/// Writes chunks of aligned rows as one Parquet file.
pub(super) fn write(chunks: &[RecordBatch], schema: &NamespaceSchema) -> Result<Vec<u8>> {
    let stored_schema = Arc::new(file_schema(schema)?);
    let mut properties = properties(chunks, schema)?;
    add_encoded_arrow_schema_to_metadata(&with_plain_lists(&stored_schema), &mut properties);
    let options = ArrowWriterOptions::new()
        .with_properties(properties)
        .with_skip_arrow_metadata(true);
    // The file is at most about as large as the rows. Unused capacity is never faulted in, whereas growth reallocates
    // repeatedly.
    let capacity = chunks.iter().map(rows::memory_bytes).sum();
    let file = Vec::with_capacity(capacity);
    let writer = ArrowWriter::try_new_with_options(file, Arc::clone(&stored_schema), options)
        .map_err(write_error)?;
    let batches = chunks.iter().map(|chunk| {
        let columns = chunk.columns().iter().zip(stored_schema.fields());
        let columns = columns.map(|(column, field)| with_field(column, field));
        RecordBatch::try_new(Arc::clone(&stored_schema), columns.collect::<Result<_>>()?)
            .map_err(|error| Error::internal("cannot lay out a segment").with_source(error))
    });
    let batches: Vec<RecordBatch> = batches.collect::<Result<_>>()?;
    row_groups::write(writer, &batches, GROUP_ROWS_MAX).map_err(write_error)
}

/// The metadata of a file whose pages end at [`PAGE_BYTES`].
fn small_pages_mark() -> KeyValue {
    KeyValue::new("elacsym:grain".to_owned(), "fine".to_owned())
}

/// Whether a file has small pages. Below format level 10, they end at 1 MiB.
pub(super) fn has_small_pages(file: &ParquetMetaData) -> bool {
    let entries = file.file_metadata().key_value_metadata();
    entries.is_some_and(|entries| entries.contains(&small_pages_mark()))
}

fn write_error(error: ParquetError) -> Error {
    Error::internal("cannot write a segment").with_source(error)
}

/// Whether the first rows of a column of strings fill a dictionary. The writer would give it up, but only after pages of its size.
fn outgrows_dictionary(chunks: &[RecordBatch], attr: AttrId) -> bool {
    let columns = chunks.iter().filter_map(|chunk| rows::column(chunk, attr));
    let strings = columns.filter_map(|column| column.as_string_opt::<i32>());
    let values: BTreeSet<&str> = strings.flatten().take(PAGE_ROWS).flatten().collect();
    values.into_iter().map(str::len).sum::<usize>() > DICTIONARY_BYTES_MAX
}

fn properties(chunks: &[RecordBatch], schema: &NamespaceSchema) -> Result<WriterProperties> {
    let zstd = Compression::ZSTD(ZstdLevel::try_new(ZSTD_LEVEL).map_err(write_error)?);
    let mut properties = WriterProperties::builder()
        .set_created_by("elacsym".to_owned())
        .set_compression(zstd)
        .set_write_batch_size(PAGE_ROWS)
        .set_data_page_row_count_limit(PAGE_ROWS)
        .set_data_page_size_limit(PAGE_BYTES)
        .set_key_value_metadata(Some(vec![small_pages_mark()]))
        .set_dictionary_page_size_limit(DICTIONARY_BYTES_MAX)
        .set_statistics_enabled(EnabledStatistics::Chunk)
        .set_column_dictionary_enabled(ColumnPath::from(layout::ID_COLUMN), false);
    for (name, attribute) in &schema.attributes {
        if outgrows_dictionary(chunks, attribute.id) {
            // In small pages, zstd doubles the time of a scan of long texts. LZ4 does not, and takes half as many bytes again.
            let path = || ColumnPath::from(name.as_str());
            properties = properties
                .set_column_dictionary_enabled(path(), false)
                .set_column_compression(path(), Compression::LZ4_RAW);
        }
    }
    for (name, attribute) in schema.vectors() {
        let AttributeType::Vector { dims, element } = attribute.kind else {
            continue;
        };
        let rows = VECTOR_PAGE_BYTES / (dims.max(1) as usize * element.bytes());
        let path = || {
            let path_suffix: &[&str] = match element {
                VectorElement::F32 | VectorElement::F16 => &[name, "list", ELEMENT_FIELD],
                VectorElement::I8 => &[name],
            };
            ColumnPath::new(path_suffix.iter().map(|part| (*part).to_owned()).collect())
        };
        properties = properties
            .set_column_compression(path(), Compression::UNCOMPRESSED)
            .set_column_encoding(path(), Encoding::PLAIN)
            .set_column_dictionary_enabled(path(), false)
            .set_column_statistics_enabled(path(), EnabledStatistics::None)
            .set_column_data_page_row_count_limit(path(), rows.clamp(1, PAGE_ROWS))
            .set_column_data_page_size_limit(path(), VECTOR_PAGE_BYTES_MAX);
    }
    Ok(properties.build())
}

/// Gives a column the element names and the signedness of `field`, without copying values.
///
/// The child array of a vector column has no nulls, however the reader padded it. Errors: `Corrupted` on a type mismatch.
pub(super) fn with_field(column: &ArrayRef, field: &Field) -> Result<ArrayRef> {
    let type_mismatch = || {
        Error::corrupted(format!(
            "column `{}`: expected {}, found {}",
            field.name(),
            field.data_type(),
            column.data_type()
        ))
    };
    match field.data_type() {
        DataType::List(item) => {
            let list = column.as_list_opt::<i32>().ok_or_else(type_mismatch)?;
            let offsets = list.offsets().clone();
            let values = with_signedness(list.values(), item.data_type());
            ListArray::try_new(Arc::clone(item), offsets, values, list.nulls().cloned())
                .map(|list| Arc::new(list) as ArrayRef)
                .map_err(|error| type_mismatch().with_source(error))
        }
        DataType::Map(entries, _) => sparse::renamed(column, entries).ok_or_else(type_mismatch),
        DataType::FixedSizeBinary(dims) if column.as_fixed_size_list_opt().is_some() => {
            let list = column.as_fixed_size_list();
            let values = list.values().as_primitive_opt::<Int8Type>();
            let bytes = values.ok_or_else(type_mismatch)?.values().inner().clone();
            FixedSizeBinaryArray::try_new(*dims, bytes, list.nulls().cloned())
                .map(|list| Arc::new(list) as ArrayRef)
                .map_err(|error| type_mismatch().with_source(error))
        }
        DataType::FixedSizeList(item, dims) => {
            let (values, nulls) = split_components(column, item).ok_or_else(type_mismatch)?;
            FixedSizeListArray::try_new(Arc::clone(item), *dims, values, nulls)
                .map(|list| Arc::new(list) as ArrayRef)
                .map_err(|error| type_mismatch().with_source(error))
        }
        other => {
            let column = with_signedness(column, other);
            if column.data_type() == other {
                Ok(column)
            } else {
                Err(type_mismatch())
            }
        }
    }
}

/// Reinterprets the bits of 64-bit integers if `target` has the other signedness; returns any other array unchanged.
fn with_signedness(array: &ArrayRef, target: &DataType) -> ArrayRef {
    match (array.data_type(), target) {
        (DataType::UInt64, DataType::Int64) => {
            let bits = array.as_primitive::<UInt64Type>().values().inner().clone();
            Arc::new(Int64Array::new(bits.into(), array.nulls().cloned()))
        }
        (DataType::Int64, DataType::UInt64) => {
            let bits = array.as_primitive::<Int64Type>().values().inner().clone();
            Arc::new(UInt64Array::new(bits.into(), array.nulls().cloned()))
        }
        _ => Arc::clone(array),
    }
}

/// Restores the unsigned integers of a column that a plain Parquet reader took from a segment, where they may be stored as
/// signed. Returns any other column unchanged.
pub fn restore_unsigned(column: &ArrayRef, field: &Field) -> ArrayRef {
    match recorded_type(field) {
        Some(
            kind @ (AttributeType::Scalar(ScalarType::Uint)
            | AttributeType::Array(ScalarType::Uint)),
        ) => {
            let unsigned = Field::new(field.name(), layout::attribute_type(kind), true);
            with_field(column, &unsigned).unwrap_or_else(|_| Arc::clone(column))
        }
        _ => Arc::clone(column),
    }
}

/// Copies fixed-width rows, zeroing the null ones.
fn zero_null_rows(bytes: &[u8], nulls: &NullBuffer) -> Buffer {
    let mut bytes = bytes.to_vec();
    let row_bytes = bytes.len() / nulls.len().max(1);
    let rows = bytes.chunks_exact_mut(row_bytes.max(1)).zip(nulls);
    for (row, _) in rows.filter(|(_, is_valid)| !is_valid) {
        row.fill(0);
    }
    Buffer::from(bytes)
}

/// Splits a vector column into its non-null components and its row validity.
fn split_components(column: &ArrayRef, item: &FieldRef) -> Option<(ArrayRef, Option<NullBuffer>)> {
    if *item.data_type() == DataType::Int8
        && let Some(binary) = column.as_fixed_size_binary_opt()
    {
        let nulls = binary.nulls().filter(|nulls| nulls.null_count() > 0);
        let bytes = match nulls {
            None => binary.values().clone(),
            // The reader leaves stale bytes in null rows.
            Some(nulls) => zero_null_rows(binary.values(), nulls),
        };
        let values = ScalarBuffer::<i8>::from(bytes);
        return Some((Arc::new(Int8Array::new(values, None)), nulls.cloned()));
    }
    let list = column.as_fixed_size_list_opt()?;
    let values: ArrayRef = match item.data_type() {
        DataType::Float32 => {
            let values = list.values().as_primitive_opt::<Float32Type>()?;
            Arc::new(Float32Array::new(values.values().clone(), None))
        }
        DataType::Float16 => {
            let values = list.values().as_primitive_opt::<Float16Type>()?;
            Arc::new(Float16Array::new(values.values().clone(), None))
        }
        _ => {
            let values = list.values().as_primitive_opt::<Int8Type>()?;
            Arc::new(Int8Array::new(values.values().clone(), None))
        }
    };
    Some((values, list.nulls().cloned()))
}
