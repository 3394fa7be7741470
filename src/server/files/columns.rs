//! Converts Arrow and Parquet columns to documents.

use std::sync::Arc;

use arrow_array::cast::AsArray;
use arrow_array::types::{Float32Type, Float64Type, Int64Type, UInt64Type};
use arrow_array::{
    Array, ArrayRef, BooleanArray, Float64Array, Int64Array, RecordBatch, StructArray, UInt64Array,
};
use arrow_cast::cast;
use arrow_schema::{DataType, Field, TimeUnit};

use super::{Names, Piece};
use crate::error::{Error, Result};
use crate::types::document::{AttributeSpec, Document, RawValue, SchemaSpec};
use crate::types::{AttributeType, ScalarType, Timestamp};

/// Converter from record batches to documents.
#[derive(Debug)]
pub struct Columns {
    names: Names,
    /// Whether to number rows from 1 if there is no id column.
    numbered: bool,
    rows: u64,
    schema: SchemaSpec,
}

impl Columns {
    /// Creates a converter for one file.
    pub fn new(names: Names, numbered: bool) -> Self {
        Self {
            names,
            numbered,
            rows: 0,
            schema: SchemaSpec::default(),
        }
    }

    /// Column types that cannot be inferred from values. Available after the first batch.
    pub fn schema(&self) -> &SchemaSpec {
        &self.schema
    }

    /// Converts a batch to documents. Errors: `InvalidRequest` for an unsupported column type or a missing id column.
    pub fn piece(&mut self, batch: &RecordBatch) -> Result<Piece> {
        let fields = batch.schema();
        let names: Vec<&str> = fields
            .fields()
            .iter()
            .map(|field| field.name().as_str())
            .collect();
        let ids = self.names.ids_among(&names, self.numbered, "the file")?;
        let first = self.rows + 1;
        let numbers = (first..).take(batch.num_rows());
        let mut piece = Piece {
            documents: numbers
                .clone()
                .map(|number| Document {
                    id: RawValue::Int(i64::try_from(number).unwrap_or(i64::MAX)),
                    attributes: Vec::with_capacity(names.len()),
                })
                .collect(),
            lines: numbers.collect(),
            ..Piece::default()
        };
        self.rows += batch.num_rows() as u64;
        for (at, column) in batch.columns().iter().enumerate() {
            if Some(at) == ids {
                let values = values(column).map_err(|kind| no_type(names[at], &kind))?;
                for (document, id) in piece.documents.iter_mut().zip(values) {
                    document.id = id;
                }
            } else {
                let name = self.names.of(&Arc::from(names[at]));
                self.push(&name, column, &mut piece.documents)?;
            }
        }
        Ok(piece)
    }

    fn push(
        &mut self,
        name: &Arc<str>,
        column: &ArrayRef,
        documents: &mut [Document],
    ) -> Result<()> {
        if let DataType::Struct(_) = column.data_type() {
            let parts: &StructArray = column.as_struct();
            for (field, part) in parts.fields().iter().zip(parts.columns()) {
                let inner = Arc::from(format!("{name}.{}", field.name()));
                self.push(&inner, part, documents)?;
            }
            return Ok(());
        }
        let scalar = match column.data_type() {
            DataType::Date32 | DataType::Date64 | DataType::Timestamp(..) => {
                Some(ScalarType::Datetime)
            }
            DataType::Float16
            | DataType::Float32
            | DataType::Float64
            | DataType::Decimal128(..) => Some(ScalarType::Float),
            DataType::UInt64 => Some(ScalarType::Uint),
            _ => None,
        };
        let kind = match (scalar, column.data_type()) {
            (Some(scalar), _) => Some(AttributeType::Scalar(scalar)),
            (None, DataType::Binary | DataType::LargeBinary | DataType::BinaryView) => {
                Some(AttributeType::Bytes)
            }
            _ => None,
        };
        if let Some(kind) = kind {
            let spec = AttributeSpec::plain(kind);
            self.schema.attributes.insert(name.to_string(), spec);
        }
        let values = values(column).map_err(|kind| no_type(name, &kind))?;
        for (document, value) in documents.iter_mut().zip(values) {
            if value != RawValue::Null {
                document.attributes.push((Arc::clone(name), value));
            }
        }
        Ok(())
    }
}

fn no_type(name: &str, kind: &DataType) -> Error {
    Error::invalid(format!(
        "column `{name}`: expected numbers, text, booleans, dates, or lists and structs of them, found {kind}"
    ))
}

/// The values of a column. Errors: the column's type, if unsupported.
fn values(column: &ArrayRef) -> std::result::Result<Vec<RawValue>, DataType> {
    let kind = column.data_type();
    let as_type = |wanted: &DataType| cast(column, wanted).map_err(|_| kind.clone());
    let n_rows = column.len();
    let mapped = |is_null: &dyn Fn(usize) -> bool, value: &dyn Fn(usize) -> RawValue| {
        let values = (0..n_rows).map(|row| match is_null(row) {
            true => RawValue::Null,
            false => value(row),
        });
        values.collect::<Vec<_>>()
    };
    Ok(match kind {
        DataType::Null => vec![RawValue::Null; n_rows],
        DataType::Boolean => {
            let values: &BooleanArray = column.as_boolean();
            mapped(&|row| values.is_null(row), &|row| {
                RawValue::Bool(values.value(row))
            })
        }
        DataType::UInt64 => {
            let values: &UInt64Array = column.as_primitive::<UInt64Type>();
            mapped(&|row| values.is_null(row), &|row| {
                let value = values.value(row);
                i64::try_from(value).map_or(RawValue::Uint(value), RawValue::Int)
            })
        }
        kind if kind.is_integer() => {
            let values = as_type(&DataType::Int64)?;
            let values: &Int64Array = values.as_primitive::<Int64Type>();
            mapped(&|row| values.is_null(row), &|row| {
                RawValue::Int(values.value(row))
            })
        }
        DataType::Float16 | DataType::Float32 | DataType::Float64 | DataType::Decimal128(..) => {
            let values = as_type(&DataType::Float64)?;
            let values: &Float64Array = values.as_primitive::<Float64Type>();
            // NaN conventionally marks a missing number.
            mapped(
                &|row| values.is_null(row) || values.value(row).is_nan(),
                &|row| RawValue::Float(values.value(row)),
            )
        }
        DataType::Date32 | DataType::Date64 | DataType::Timestamp(..) => {
            let values = as_type(&DataType::Timestamp(TimeUnit::Millisecond, None))?;
            let values = as_type_of(&values, &DataType::Int64).ok_or_else(|| kind.clone())?;
            let values: &Int64Array = values.as_primitive::<Int64Type>();
            mapped(&|row| values.is_null(row), &|row| {
                RawValue::String(Timestamp(values.value(row)).to_rfc3339().into())
            })
        }
        DataType::Utf8 | DataType::LargeUtf8 | DataType::Utf8View => {
            let values = as_type(&DataType::LargeUtf8)?;
            let values = values.as_string::<i64>();
            mapped(&|row| values.is_null(row), &|row| {
                RawValue::String(values.value(row).into())
            })
        }
        DataType::Binary | DataType::LargeBinary | DataType::BinaryView => {
            use base64::Engine as _;
            let values = as_type(&DataType::LargeBinary)?;
            let values = values.as_binary::<i64>();
            let encoded =
                |row: usize| base64::engine::general_purpose::STANDARD.encode(values.value(row));
            mapped(&|row| values.is_null(row), &|row| {
                RawValue::String(encoded(row).into())
            })
        }
        DataType::Dictionary(_, inner) => values(&as_type(inner)?)?,
        // Fast path for vectors: avoids a cast per row.
        DataType::FixedSizeList(item, 1..)
            if *item.data_type() == DataType::Float32
                && column.as_fixed_size_list().values().null_count() == 0 =>
        {
            let lists = column.as_fixed_size_list();
            let (numbers, dims) = (
                lists.values().as_primitive::<Float32Type>().values(),
                lists.value_length() as usize,
            );
            mapped(&|row| lists.is_null(row), &|row| RawValue::Numbers {
                values: numbers[row * dims..][..dims]
                    .iter()
                    .copied()
                    .map(f64::from)
                    .collect(),
                integers: false,
            })
        }
        DataType::List(item) | DataType::LargeList(item) | DataType::FixedSizeList(item, _) => {
            let wide = Field::new("item", item.data_type().clone(), true);
            let lists = as_type(&DataType::LargeList(Arc::new(wide)))?;
            let lists = lists.as_list::<i64>();
            (0..n_rows)
                .map(|row| match lists.is_null(row) {
                    true => Ok(RawValue::Null),
                    false => list(&lists.value(row)),
                })
                .collect::<std::result::Result<_, _>>()?
        }
        other => return Err(other.clone()),
    })
}

fn as_type_of(column: &ArrayRef, wanted: &DataType) -> Option<ArrayRef> {
    cast(column, wanted).ok()
}

fn list(items: &ArrayRef) -> std::result::Result<RawValue, DataType> {
    let kind = items.data_type();
    if kind.is_floating() && items.null_count() == 0 && !items.is_empty() {
        let values = as_type_of(items, &DataType::Float64).ok_or_else(|| kind.clone())?;
        let values = values.as_primitive::<Float64Type>().values().to_vec();
        return Ok(RawValue::Numbers {
            values,
            integers: false,
        });
    }
    let mut items = values(items)?;
    items.retain(|item| *item != RawValue::Null);
    Ok(RawValue::Array(items))
}
