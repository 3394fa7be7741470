//! Documents as columns of a Parquet file.

use std::io::Write;
use std::sync::Arc;

use arrow_array::builder::{Float32Builder, MapBuilder, StringBuilder};
use arrow_array::{
    ArrayRef, BinaryArray, BooleanArray, Float32Array, Float64Array, Int64Array, ListArray,
    RecordBatch, StringArray, TimestampMillisecondArray, UInt64Array,
};
use arrow_buffer::{NullBuffer, OffsetBuffer};
use arrow_schema::Field;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use parquet::arrow::ArrowWriter;
use parquet::basic::{Compression, ZstdLevel};
use parquet::file::properties::WriterProperties;
use serde_json::{Map, Value};

use super::destination::write_error;
use crate::error::{Error, Result};
use crate::rows::raw;
use crate::types::multi_vector::MultiVector;
use crate::types::{AttributeType, ScalarType};

/// Rows per row group.
const ROW_GROUP_ROWS: usize = 50_000;

/// Writer for a Parquet file.
pub(super) struct ParquetFile {
    output: Option<Box<dyn Write + Send>>,
    writer: Option<ArrowWriter<Box<dyn Write + Send>>>,
    /// Each with its type, and whether it is a list of that type.
    columns: Vec<(String, AttributeType, bool)>,
}

impl ParquetFile {
    /// Errors: `InvalidRequest` for an attribute type with no Parquet equivalent.
    pub(super) fn new(output: Box<dyn Write + Send>, schema: &Map<String, Value>) -> Result<Self> {
        let mut columns = Vec::with_capacity(schema.len());
        for (name, options) in schema {
            let kind = if super::is_json(options) {
                "string"
            } else {
                options["type"].as_str().unwrap_or_default()
            };
            let is_multi_vector = MultiVector::parse(kind).is_some();
            let kind = AttributeType::parse(if is_multi_vector {
                &kind["[]".len()..]
            } else {
                kind
            });
            let kind = kind.ok_or_else(|| {
                Error::invalid(format!(
                    "attribute `{name}` of type {} cannot be stored in Parquet: export ndjson or csv",
                    options["type"]
                ))
            })?;
            columns.push((name.clone(), kind, is_multi_vector));
        }
        Ok(Self {
            output: Some(output),
            writer: None,
            columns,
        })
    }

    pub(super) fn write(&mut self, rows: &[Value]) -> Result<()> {
        let mut columns = Vec::with_capacity(self.columns.len());
        for (name, kind, is_multi_vector) in &self.columns {
            let values: Vec<&Value> = rows.iter().map(|row| &row[name]).collect();
            let array = if *is_multi_vector {
                lists(&values, vectors)
            } else {
                column(*kind, &values)?
            };
            columns.push((name.as_str(), array, true));
        }
        let batch = RecordBatch::try_from_iter_with_nullable(columns).map_err(write_error)?;
        if let Some(output) = self.output.take() {
            let zstd_level = ZstdLevel::try_new(3).map_err(write_error)?;
            let properties = WriterProperties::builder()
                .set_compression(Compression::ZSTD(zstd_level))
                .set_max_row_group_row_count(Some(ROW_GROUP_ROWS))
                .build();
            let writer = ArrowWriter::try_new(output, batch.schema(), Some(properties));
            self.writer = Some(writer.map_err(write_error)?);
        }
        match &mut self.writer {
            Some(writer) => writer.write(&batch).map_err(write_error),
            None => Ok(()),
        }
    }

    pub(super) fn finish(mut self) -> Result<()> {
        if self.output.is_some() {
            // No rows: write only the schema.
            self.write(&[])?;
        }
        match self.writer {
            Some(writer) => writer
                .into_inner()
                .map_err(write_error)?
                .flush()
                .map_err(write_error),
            None => Ok(()),
        }
    }
}

fn column(kind: AttributeType, values: &[&Value]) -> Result<ArrayRef> {
    Ok(match kind {
        AttributeType::Scalar(kind) => scalars(kind, values),
        AttributeType::Array(element) => lists(values, |items| scalars(element, items)),
        AttributeType::Vector { .. } => vectors(values),
        AttributeType::Bytes => {
            let bytes = values
                .iter()
                .map(|value| STANDARD.decode(value.as_str()?).ok());
            Arc::new(bytes.collect::<BinaryArray>())
        }
        AttributeType::ArrayUnknown => lists(values, |items| scalars(ScalarType::String, items)),
        AttributeType::Sparse | AttributeType::SparseF32 => sparse_vectors(values)?,
    })
}

fn vectors(values: &[&Value]) -> ArrayRef {
    lists(values, |items| {
        let components = items
            .iter()
            .map(|item| item.as_f64().map(|value| value as f32));
        Arc::new(components.collect::<Float32Array>())
    })
}

fn sparse_vectors(values: &[&Value]) -> Result<ArrayRef> {
    let mut maps = MapBuilder::new(None, StringBuilder::new(), Float32Builder::new());
    for value in values {
        for (name, weight) in value.as_object().into_iter().flatten() {
            maps.keys().append_value(name);
            maps.values()
                .append_option(weight.as_f64().map(|weight| weight as f32));
        }
        maps.append(value.is_object()).map_err(write_error)?;
    }
    Ok(Arc::new(maps.finish()))
}

fn lists(values: &[&Value], build_items: impl FnOnce(&[&Value]) -> ArrayRef) -> ArrayRef {
    let items: Vec<&[Value]> = values
        .iter()
        .map(|value| value.as_array().map_or(&[][..], Vec::as_slice))
        .collect();
    let flat_items: Vec<&Value> = items.iter().flat_map(|items| items.iter()).collect();
    let item_array = build_items(&flat_items);
    let field = Field::new("item", item_array.data_type().clone(), true);
    let offsets = OffsetBuffer::from_lengths(items.iter().map(|items| items.len()));
    let nulls = NullBuffer::from_iter(values.iter().map(|value| value.is_array()));
    Arc::new(ListArray::new(
        Arc::new(field),
        offsets,
        item_array,
        Some(nulls),
    ))
}

fn scalars(kind: ScalarType, values: &[&Value]) -> ArrayRef {
    let values = values.iter();
    match kind {
        ScalarType::String | ScalarType::Uuid => {
            Arc::new(values.map(|value| value.as_str()).collect::<StringArray>())
        }
        ScalarType::Int => Arc::new(values.map(|value| value.as_i64()).collect::<Int64Array>()),
        ScalarType::Uint => Arc::new(values.map(|value| value.as_u64()).collect::<UInt64Array>()),
        ScalarType::Float => Arc::new(values.map(|value| value.as_f64()).collect::<Float64Array>()),
        ScalarType::Bool => Arc::new(
            values
                .map(|value| value.as_bool())
                .collect::<BooleanArray>(),
        ),
        ScalarType::Datetime => {
            let timestamps = values.map(|value| Some(raw::datetime(value.as_str()?)?.0));
            let timestamps: TimestampMillisecondArray = timestamps.collect();
            Arc::new(timestamps.with_timezone("UTC"))
        }
    }
}
