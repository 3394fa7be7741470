//! Converts Arrow and Parquet columns to documents.

use std::sync::Arc;

use arrow_array::cast::AsArray;
use arrow_array::{Array, ArrayRef, RecordBatch, StructArray};
use arrow_schema::DataType;

use super::arrays::values;
use super::{Names, Piece, excerpt};
use crate::error::{Error, Result};
use crate::format::segment::restore_unsigned;
use crate::types::document::{AttributeSpec, Document, RawValue, SchemaSpec};
use crate::types::{AttributeType, ScalarType};

/// Converter from record batches to documents.
#[derive(Debug)]
pub struct Columns {
    names: Names,
    /// Whether to number rows from 1 if there is no id column.
    numbers_rows: bool,
    rows: u64,
    schema: SchemaSpec,
}

impl Columns {
    /// Creates a converter for one file.
    pub fn new(names: Names, numbers_rows: bool) -> Self {
        Self {
            names,
            numbers_rows,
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
        let ids = self
            .names
            .find_id_column(&names, self.numbers_rows, "the file")?;
        let first_row_number = self.rows + 1;
        let row_numbers = (first_row_number..).take(batch.num_rows());
        let mut piece = Piece {
            documents: row_numbers
                .clone()
                .map(|row_number| Document {
                    id: RawValue::Uint(row_number),
                    attributes: Vec::with_capacity(names.len()),
                })
                .collect(),
            lines: row_numbers.collect(),
            ..Piece::default()
        };
        self.rows += batch.num_rows() as u64;
        for (column_index, column) in batch.columns().iter().enumerate() {
            let column = &restore_unsigned(column, fields.field(column_index));
            if Some(column_index) == ids {
                let values = values(column)
                    .map_err(|kind| unsupported_type_error(names[column_index], &kind))?;
                for (document, id) in piece.documents.iter_mut().zip(values) {
                    document.id = id;
                }
            } else {
                let name = self.names.of(&Arc::from(names[column_index]));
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
            let struct_array: &StructArray = column.as_struct();
            for (field, child_column) in struct_array.fields().iter().zip(struct_array.columns()) {
                let child_name = Arc::from(format!("{name}.{}", field.name()));
                self.push(&child_name, child_column, documents)?;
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
        let values = values(column).map_err(|kind| unsupported_type_error(name, &kind))?;
        for (document, value) in documents.iter_mut().zip(values) {
            if value != RawValue::Null {
                document.attributes.push((Arc::clone(name), value));
            }
        }
        Ok(())
    }
}

fn unsupported_type_error(name: &str, kind: &DataType) -> Error {
    Error::invalid(format!(
        "column `{name}`: expected numbers, text, booleans, dates, or lists and structs of them, found {}",
        excerpt(&kind.to_string())
    ))
}
