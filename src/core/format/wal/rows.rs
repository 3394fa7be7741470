//! The rows of a slot: Arrow streams and raw vectors to frames and back.

use std::io::Cursor as IoCursor;
use std::panic::catch_unwind;
use std::sync::Arc;

use arrow_array::{Array, ArrayRef, RecordBatch};
use arrow_ipc::reader::StreamReader;
use arrow_ipc::writer::StreamWriter;
use arrow_schema::{DataType, Field, FieldRef, Schema};

use super::{FRAME_DELETES, FRAME_ROWS, push_frame, vector_frame_type};
use crate::error::{Error, Result};
use crate::format::frame::corrupt;
use crate::rows::vectors::VectorBuilder;
use crate::rows::{VectorColumn, layout};
use crate::types::{AttrId, VectorElement, limits};

/// Encodes vectors raw, so that they need no decompression, and the other columns as one Arrow stream.
pub(super) fn push_rows(out: &mut Vec<u8>, rows: &RecordBatch) -> Result<()> {
    let schema = rows.schema();
    // A vector column with nulls stays in the Arrow stream.
    let is_raw = |column: &ArrayRef| {
        matches!(column.data_type(), DataType::FixedSizeList(..)) && column.null_count() == 0
    };
    let ipc_columns: Vec<usize> = rows
        .columns()
        .iter()
        .enumerate()
        .filter(|(_, column)| !is_raw(column))
        .map(|(position, _)| position)
        .collect();
    let ipc_columns = rows.project(&ipc_columns).map_err(encode_error)?;
    push_frame(out, FRAME_ROWS, 0, &ipc_bytes(&ipc_columns)?)?;
    for (field, column) in schema.fields().iter().zip(rows.columns()) {
        if is_raw(column) {
            let attr = attr_of(field.name()).ok_or_else(|| {
                Error::internal(format!("vector column `{}` has no number", field.name()))
            })?;
            let vectors = VectorColumn::of(column.as_ref())
                .ok_or_else(|| Error::internal("vector column does not hold vectors"))?;
            let bytes = vectors.bytes(0..vectors.len());
            push_frame(out, vector_frame_type(vectors.element()), attr, &bytes)?;
        }
    }
    Ok(())
}

/// Adds a vector column from its attribute, element type and raw bytes.
pub(super) fn add_vectors(
    key: &str,
    rows: RecordBatch,
    (attr, element, bytes): (u32, VectorElement, &[u8]),
) -> Result<RecordBatch> {
    let (n, width) = (rows.num_rows(), element.bytes());
    let dims = bytes.len() / width / n.max(1);
    let is_valid_length = n > 0 && dims > 0 && dims * width * n == bytes.len();
    if !is_valid_length || dims > limits::VECTOR_DIMS_MAX {
        return Err(corrupt(
            key,
            "vector frame length",
            format_args!("a multiple of {width} x {n}"),
            bytes.len(),
        ));
    }
    let column = VectorBuilder::of_bytes(dims as u32, element, bytes)
        .map_err(|error| corrupt(key, "vectors", "a fixed size list", error))?;
    insert_column(key, rows, attr, column)
}

/// Inserts a column after `id`, in attribute number order.
fn insert_column(key: &str, rows: RecordBatch, attr: u32, column: ArrayRef) -> Result<RecordBatch> {
    let schema = rows.schema();
    let position = schema
        .fields()
        .iter()
        .position(|field| attr_of(field.name()).is_some_and(|other| other > attr))
        .unwrap_or(rows.num_columns());
    let mut fields: Vec<FieldRef> = schema.fields().iter().cloned().collect();
    let mut columns = rows.columns().to_vec();
    let field = layout::field_of(AttrId(attr), column.data_type().clone());
    fields.insert(position, Arc::new(field));
    columns.insert(position, column);
    RecordBatch::try_new(Arc::new(Schema::new(fields)), columns)
        .map_err(|error| corrupt(key, "rows", "columns of one length", error))
}

fn attr_of(column: &str) -> Option<u32> {
    layout::attr_of(column).map(|attr| attr.0)
}

fn ipc_bytes(batch: &RecordBatch) -> Result<Vec<u8>> {
    let mut writer = StreamWriter::try_new(Vec::new(), &batch.schema()).map_err(encode_error)?;
    writer.write(batch).map_err(encode_error)?;
    writer.into_inner().map_err(encode_error)
}

/// Decodes an Arrow stream, catching the reader's panics on malformed input. The body hash rules out accidental corruption, but
/// a crafted stream must not take the task down.
pub(super) fn read_ipc(key: &str, bytes: &[u8]) -> Result<RecordBatch> {
    catch_unwind(|| read_ipc_stream(key, bytes)).unwrap_or_else(|_| {
        Err(corrupt(
            key,
            "rows",
            "one Arrow batch",
            "a malformed stream",
        ))
    })
}

fn read_ipc_stream(key: &str, bytes: &[u8]) -> Result<RecordBatch> {
    let ipc_error = |error: &dyn std::fmt::Display| corrupt(key, "rows", "one Arrow batch", error);
    let mut reader =
        StreamReader::try_new(IoCursor::new(bytes), None).map_err(|error| ipc_error(&error))?;
    let batch = match reader.next() {
        Some(batch) => batch.map_err(|error| ipc_error(&error))?,
        None => return Err(ipc_error(&"an empty stream")),
    };
    if reader.next().is_some() {
        return Err(ipc_error(&"another batch after it"));
    }
    let n_read = reader.get_ref().position();
    if n_read != bytes.len() as u64 {
        return Err(corrupt(key, "end of the Arrow stream", bytes.len(), n_read));
    }
    if !batch.schema_ref().metadata().is_empty() {
        return Err(ipc_error(&"metadata of its schema"));
    }
    if batch.num_rows() == 0 {
        return Err(corrupt(key, "rows", "1 or more", 0));
    }
    Ok(batch)
}

/// Encodes deleted ids.
pub(super) fn push_deletes(out: &mut Vec<u8>, ids: &ArrayRef) -> Result<()> {
    let field = delete_field(ids.data_type());
    let batch = RecordBatch::try_new(Arc::new(Schema::new(vec![field])), vec![ids.clone()])
        .map_err(encode_error)?;
    push_frame(out, FRAME_DELETES, 0, &ipc_bytes(&batch)?)
}

/// Decodes deleted ids: one column, as `push_deletes` writes it.
pub(super) fn read_deletes(key: &str, bytes: &[u8]) -> Result<ArrayRef> {
    let batch = read_ipc(key, bytes)?;
    let (fields, columns) = (batch.schema_ref().fields(), batch.columns());
    match (fields.iter().as_slice(), columns) {
        ([field], [ids])
            if layout::id_kind_of(field.data_type()).is_some()
                && **field == delete_field(field.data_type())
                && ids.null_count() == 0 =>
        {
            Ok(ids.clone())
        }
        _ => Err(corrupt(
            key,
            "deleted ids",
            "the one column `id`, of an id's type, without nulls",
            format_args!("{} columns: {fields:?}", columns.len()),
        )),
    }
}

fn delete_field(ids: &DataType) -> Field {
    Field::new(layout::ID_COLUMN, ids.clone(), false)
}

pub(super) fn encode_error(error: impl Into<Box<dyn std::error::Error + Send + Sync>>) -> Error {
    Error::internal("cannot encode rows").with_source(error)
}
