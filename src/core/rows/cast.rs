//! The type changes that preserve values: number lists to vectors, and integers to floats.

use arrow_array::RecordBatch;

use super::build::ColumnBuilder;
use super::vectors::holds;
use super::{align, cell, ids, layout};
use crate::error::{Error, Result};
use crate::types::{AttrId, AttributeType, NamespaceSchema, ScalarType, Value};

/// A cast from an attribute to a new one of the same name.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Cast {
    /// The shared name.
    pub name: String,
    /// The attribute that is replaced.
    pub from: AttrId,
    /// The attribute that replaces it.
    pub to: AttrId,
}

/// The float type to which an integer type can be widened.
pub fn widened(kind: AttributeType) -> Option<AttributeType> {
    match kind {
        AttributeType::Scalar(ScalarType::Int) => Some(AttributeType::Scalar(ScalarType::Float)),
        AttributeType::Array(ScalarType::Int) => Some(AttributeType::Array(ScalarType::Float)),
        _ => None,
    }
}

/// Whether an integer keeps all its digits as a float.
pub fn is_exact(integer: i64) -> bool {
    integer.unsigned_abs() <= 1 << f64::MANTISSA_DIGITS
}

/// Aligns rows to `schema` and fills each cast's new column from its old one.
///
/// Errors: `InvalidRequest` naming the first row whose list is missing or not a valid vector, or whose integer is no exact
/// float; `Internal` if `schema` lacks a cast's target.
pub fn cast(rows: &RecordBatch, casts: &[Cast], schema: &NamespaceSchema) -> Result<RecordBatch> {
    let aligned_rows = align(rows, schema)?;
    let mut columns = aligned_rows.columns().to_vec();
    for cast in casts {
        let missing_column =
            || Error::internal(format!("no column for the cast of `{}`", cast.name));
        let kind = schema.by_id(cast.to).ok_or_else(missing_column)?.kind;
        let column_index = aligned_rows
            .schema_ref()
            .index_of(&layout::column_name(cast.to));
        let column = column_index
            .ok()
            .and_then(|column_index| columns.get_mut(column_index));
        let mut values = ColumnBuilder::new(kind, rows.num_rows());
        for row in 0..rows.num_rows() {
            let old_value = cell::value_at(rows, cast.from, row);
            let new_value = if kind.is_vector() {
                list_to_vector(kind, &old_value)
                    .map_err(|found| format!("a vector: expected {kind}, found {found}"))
            } else {
                floats_of(&old_value)
                    .map_err(|found| format!("{kind}: expected integers up to 2^53, found {found}"))
            };
            let new_value = new_value.map_err(|reason| {
                let id = ids::id_at(layout::id_column(rows), row);
                Error::invalid(format!(
                    "document `{id}`: attribute `{}` cannot become {reason}",
                    cast.name
                ))
            })?;
            values.push(&new_value)?;
        }
        *column.ok_or_else(missing_column)? = values.finish()?;
    }
    RecordBatch::try_new(aligned_rows.schema(), columns)
        .map_err(|error| Error::internal("cannot cast attributes").with_source(error))
}

/// Converts an integer or a list of them. Errors: the first integer that would lose digits.
pub fn floats_of(value: &Value) -> Result<Value, i64> {
    match value {
        Value::Int(integer) if is_exact(*integer) => Ok(Value::Float(*integer as f64)),
        Value::Int(integer) => Err(*integer),
        Value::Array(items) => Ok(Value::Array(
            items.iter().map(floats_of).collect::<Result<_, _>>()?,
        )),
        other => Ok(other.clone()),
    }
}

/// Converts a list to a vector. Errors: a description of the offending value.
pub(super) fn list_to_vector(kind: AttributeType, list: &Value) -> Result<Value, String> {
    let (AttributeType::Vector { dims, element }, Value::Array(items)) = (kind, list) else {
        return Err("nothing".to_owned());
    };
    if items.len() != dims as usize {
        return Err(format!("{} numbers", items.len()));
    }
    let components = items.iter().map(|item| match item {
        Value::Int(value) => *value as f32,
        Value::Uint(value) => *value as f32,
        Value::Float(value) => *value as f32,
        _ => f32::NAN,
    });
    let components: Vec<f32> = components.collect();
    match components
        .iter()
        .find(|number| !number.is_finite() || !holds(element, **number))
    {
        None => Ok(Value::Vector(components.into())),
        Some(number) => Err(format!("{number}")),
    }
}
