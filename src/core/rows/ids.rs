//! Document ids as an Arrow column and back.

use std::sync::Arc;

use arrow_array::builder::{FixedSizeBinaryBuilder, StringBuilder, UInt64Builder};
use arrow_array::cast::AsArray;
use arrow_array::types::UInt64Type;
use arrow_array::{Array, ArrayRef, UInt32Array};
use arrow_schema::DataType;
use arrow_select::take;
use uuid::Uuid;

use crate::error::{Error, Result};
use crate::types::{DocId, IdKind, IdRef};

/// Builds an id column. Errors: `Internal` if an id is not of `kind`.
pub fn id_array(kind: IdKind, ids: &[DocId]) -> Result<ArrayRef> {
    match kind {
        IdKind::Uint => {
            let mut builder = UInt64Builder::with_capacity(ids.len());
            for id in ids {
                match id {
                    DocId::Uint(id) => builder.append_value(*id),
                    other => return Err(wrong_kind(kind, other)),
                }
            }
            Ok(Arc::new(builder.finish()))
        }
        IdKind::Uuid => {
            let mut builder = FixedSizeBinaryBuilder::with_capacity(ids.len(), 16);
            for id in ids {
                match id {
                    DocId::Uuid(id) => builder.append_value(id.as_bytes()).map_err(|error| {
                        Error::internal("cannot store a uuid id").with_source(error)
                    })?,
                    other => return Err(wrong_kind(kind, other)),
                }
            }
            Ok(Arc::new(builder.finish()))
        }
        IdKind::String => {
            let mut builder = StringBuilder::with_capacity(ids.len(), ids.len() * 16);
            for id in ids {
                match id {
                    DocId::String(id) => builder.append_value(id),
                    other => return Err(wrong_kind(kind, other)),
                }
            }
            Ok(Arc::new(builder.finish()))
        }
    }
}

/// Maximum ratio of buffer size to used bytes before an id column is copied.
const BUFFER_RATIO_MAX: usize = 2;

/// Returns an id column that does not keep other columns' buffers alive, copying it if necessary.
///
/// Errors: `Internal` if it cannot be copied.
pub fn detached(ids: &ArrayRef) -> Result<ArrayRef> {
    let used_bytes = ids.to_data().get_slice_memory_size().unwrap_or_default();
    if ids.get_buffer_memory_size() <= BUFFER_RATIO_MAX * used_bytes {
        return Ok(Arc::clone(ids));
    }
    let all_rows = UInt32Array::from_iter_values(0..ids.len() as u32);
    take::take(ids, &all_rows, None)
        .map_err(|error| Error::internal("cannot copy an id column").with_source(error))
}

/// Reads one id.
///
/// Panics if `row` is out of range or the column is not an id column (`layout::check` rejects such batches).
pub fn id_at(ids: &ArrayRef, row: usize) -> DocId {
    id_ref_at(ids, row).into()
}

/// Borrows one id without copying. Panics like `id_at`.
pub fn id_ref_at(ids: &ArrayRef, row: usize) -> IdRef<'_> {
    match ids.data_type() {
        DataType::UInt64 => IdRef::Uint(ids.as_primitive::<UInt64Type>().value(row)),
        DataType::Utf8 => IdRef::String(ids.as_string::<i32>().value(row)),
        _ => IdRef::Uuid(uuid_of(ids.as_fixed_size_binary().value(row))),
    }
}

/// Reads all ids in row order. Panics like `id_at`.
pub fn ids_of(ids: &ArrayRef) -> Vec<DocId> {
    (0..ids.len()).map(|row| id_at(ids, row)).collect()
}

/// Converts a FixedSizeBinary(16) value to a uuid.
pub(crate) fn uuid_of(bytes: &[u8]) -> Uuid {
    // The column's type fixes the width, so the fallback is unreachable.
    Uuid::from_slice(bytes).unwrap_or_default()
}

fn wrong_kind(kind: IdKind, found: &DocId) -> Error {
    Error::internal(format!(
        "id column of kind {}: found `{found}` of kind {}",
        kind.name(),
        found.kind().name()
    ))
}
