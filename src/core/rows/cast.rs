//! Casting number lists to vectors: the only type change that preserves values.

use arrow_array::RecordBatch;

use super::build::ColumnBuilder;
use super::vectors::holds;
use super::{align, cell, ids, layout};
use crate::error::{Error, Result};
use crate::types::{AttrId, AttributeType, NamespaceSchema, Value};

/// A cast from a list attribute to a vector attribute of the same name.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Cast {
    /// The shared name.
    pub name: String,
    /// The list attribute.
    pub from: AttrId,
    /// The vector attribute.
    pub to: AttrId,
}

/// Aligns rows to `schema` and fills each cast's vector column from its list column.
///
/// Errors: `InvalidRequest` naming the first row whose list is missing or not a valid vector; `Internal` if `schema`
/// lacks a cast's target.
pub fn cast(rows: &RecordBatch, casts: &[Cast], schema: &NamespaceSchema) -> Result<RecordBatch> {
    let aligned = align(rows, schema)?;
    let mut columns = aligned.columns().to_vec();
    for cast in casts {
        let broken = || Error::internal(format!("no vectors for the lists of `{}`", cast.name));
        let kind = schema.by_id(cast.to).ok_or_else(broken)?.kind;
        let at = aligned.schema_ref().index_of(&layout::column_name(cast.to));
        let column = at.ok().and_then(|at| columns.get_mut(at));
        let mut vectors = ColumnBuilder::new(kind, rows.num_rows());
        for row in 0..rows.num_rows() {
            let list = cell::value_at(rows, cast.from, row);
            let vector = vector_of(kind, &list).map_err(|found| {
                let id = ids::id_at(layout::id_column(rows), row);
                Error::invalid(format!(
                    "document `{id}`: attribute `{}` cannot become a vector: expected {kind}, found {found}",
                    cast.name
                ))
            })?;
            vectors.push(&vector)?;
        }
        *column.ok_or_else(broken)? = vectors.finish()?;
    }
    RecordBatch::try_new(aligned.schema(), columns)
        .map_err(|error| Error::internal("cannot cast lists to vectors").with_source(error))
}

/// Converts a list to a vector. Errors: a description of the offending value.
pub(super) fn vector_of(kind: AttributeType, list: &Value) -> Result<Value, String> {
    let (AttributeType::Vector { dims, element }, Value::Array(items)) = (kind, list) else {
        return Err("nothing".to_owned());
    };
    if items.len() != dims as usize {
        return Err(format!("{} numbers", items.len()));
    }
    let numbers = items.iter().map(|item| match item {
        Value::Int(value) => *value as f32,
        Value::Uint(value) => *value as f32,
        Value::Float(value) => *value as f32,
        _ => f32::NAN,
    });
    let numbers: Vec<f32> = numbers.collect();
    match numbers
        .iter()
        .find(|number| !number.is_finite() || !holds(element, **number))
    {
        None => Ok(Value::Vector(numbers.into())),
        Some(number) => Err(format!("{number}")),
    }
}
