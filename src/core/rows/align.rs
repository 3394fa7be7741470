//! Aligning batches to a newer schema, concatenating them and selecting rows.

use std::sync::Arc;

use arrow_array::cast::AsArray;
use arrow_array::{
    Array, ArrayRef, ListArray, RecordBatch, UInt32Array, new_empty_array, new_null_array,
};
use arrow_buffer::OffsetBuffer;
use arrow_schema::{ArrowError, DataType, SchemaRef};
use arrow_select::{concat, take};

use super::layout;
use super::vectors::VectorBuilder;
use crate::error::{Error, Result};
use crate::types::{AttributeSchema, AttributeType, NamespaceSchema};

/// Aligns a batch to a schema: adds missing columns as nulls, removes dropped attributes, and converts lists of unknown
/// element type to empty lists of the resolved type.
///
/// A batch that already matches is returned without copying. Errors: `Corrupted` if a column has a type that the schema
/// cannot have evolved from.
pub fn align(batch: &RecordBatch, schema: &NamespaceSchema) -> Result<RecordBatch> {
    align_to(batch, schema, layout::arrow_schema(schema))
}

fn align_to(
    batch: &RecordBatch,
    schema: &NamespaceSchema,
    target: SchemaRef,
) -> Result<RecordBatch> {
    if *batch.schema_ref() == target {
        return Ok(batch.clone());
    }
    let ids = layout::id_column(batch);
    let id_type = target.field(0).data_type();
    let mut columns = vec![if ids.data_type() == id_type {
        Arc::clone(ids)
    } else if ids.is_empty() {
        // An empty batch is compatible with any id kind.
        new_empty_array(id_type)
    } else {
        return Err(Error::corrupted(format!(
            "id column: expected {id_type}, found {}",
            ids.data_type()
        )));
    }];
    for (name, attribute) in layout::attributes_in_order(schema) {
        columns.push(match layout::column(batch, attribute.id) {
            Some(column) => retype(column, name, attribute)?,
            None => null_column(attribute, batch.num_rows())?,
        });
    }
    RecordBatch::try_new(target, columns).map_err(arrow_error)
}

/// Aligns batches to the schema and concatenates them; returns an empty batch for no input.
/// Errors: as `align`, and `Internal` if a column would exceed 2 GiB.
pub fn concat(batches: &[RecordBatch], schema: &NamespaceSchema) -> Result<RecordBatch> {
    let target = layout::arrow_schema(schema);
    let aligned_batches = batches
        .iter()
        .map(|batch| align_to(batch, schema, Arc::clone(&target)))
        .collect::<Result<Vec<_>>>()?;
    if let [only] = aligned_batches.as_slice() {
        return Ok(only.clone());
    }
    concat::concat_batches(&target, &aligned_batches).map_err(arrow_error)
}

/// Copies the given rows, in the given order. Errors: `Internal` if a row is out of range.
pub fn take_rows(batch: &RecordBatch, rows: &[u32]) -> Result<RecordBatch> {
    if let Some(row) = rows.iter().find(|row| **row as usize >= batch.num_rows()) {
        return Err(Error::internal(format!(
            "row {row} of a batch of {} rows",
            batch.num_rows()
        )));
    }
    let rows = UInt32Array::from(rows.to_vec());
    take::take_record_batch(batch, &rows).map_err(arrow_error)
}

fn retype(column: &ArrayRef, name: &str, attribute: &AttributeSchema) -> Result<ArrayRef> {
    let target_type = layout::attribute_type(attribute.kind);
    if *column.data_type() == target_type {
        return Ok(Arc::clone(column));
    }
    let mismatch = || {
        Error::corrupted(format!(
            "attribute `{name}`: expected a column of {target_type}, found {}",
            column.data_type()
        ))
    };
    let (DataType::List(item), Some(list)) = (&target_type, column.as_list_opt::<i32>()) else {
        return Err(mismatch());
    };
    let offsets = list.value_offsets();
    if list.value_type() != DataType::Boolean || offsets.first() != offsets.last() {
        return Err(mismatch());
    }
    let empty_lists = ListArray::try_new(
        Arc::clone(item),
        OffsetBuffer::new_zeroed(list.len()),
        new_empty_array(item.data_type()),
        list.nulls().cloned(),
    );
    Ok(Arc::new(empty_lists.map_err(arrow_error)?))
}

fn null_column(attribute: &AttributeSchema, rows: usize) -> Result<ArrayRef> {
    match attribute.kind {
        // The child array must have no nulls, so that a vector column is one plain slice.
        AttributeType::Vector { dims, element } => VectorBuilder::nulls(dims, element, rows),
        kind => Ok(new_null_array(&layout::attribute_type(kind), rows)),
    }
}

fn arrow_error(error: ArrowError) -> Error {
    Error::internal("cannot rearrange a batch of rows").with_source(error)
}
