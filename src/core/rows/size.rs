//! Row sizes: logical bytes, as reported to clients, and memory, as charged to budgets.

use arrow_array::cast::AsArray;
use arrow_array::{Array, ArrayRef, RecordBatch};
use arrow_data::ArrayData;
use arrow_schema::DataType;

use super::layout;
use crate::types::{AttrId, AttributeType, NamespaceSchema, ScalarType};

/// Sums the logical bytes of all values, ids included: 8 for numbers and datetimes, 16 for uuids, 1 for
/// booleans, 4, 2 or 1 per vector dimension, 2 or 4 plus the name per sparse entry, the byte length of text and binary values,
/// 0 for nulls.
pub fn logical_bytes(batch: &RecordBatch) -> u64 {
    let bytes = |column: &ArrayRef| range_bytes(column.as_ref(), 0, column.len());
    let total: u64 = batch.columns().iter().map(bytes).sum();
    // The hidden sequence column does not count.
    total - layout::column(batch, AttrId::SEQ).map_or(0, bytes)
}

/// Sums the logical bytes of one row. Panics if `row` is out of range.
pub fn row_bytes(batch: &RecordBatch, row: usize) -> u64 {
    batch
        .columns()
        .iter()
        .map(|column| range_bytes(column.as_ref(), row, row + 1))
        .sum()
}

/// Memory used by a batch's rows. For shared buffers, as in chunks sliced from one large batch, only its own slice counts.
pub fn memory_bytes(batch: &RecordBatch) -> usize {
    let columns = batch.columns().iter();
    let bytes = columns.map(|column| {
        let slice_bytes = column.to_data().get_slice_memory_size();
        // The fallback applies only to types that no column uses.
        size_of::<ArrayData>() + slice_bytes.unwrap_or_else(|_| column.get_buffer_memory_size())
    });
    bytes.sum()
}

/// The least that `rows` rows take as columns, without ids and required vectors. A null takes as much as a value, or as its
/// offset.
pub fn padded_bytes(schema: &NamespaceSchema, rows: usize) -> usize {
    let widths = schema
        .attributes
        .values()
        .map(|attribute| match attribute.kind {
            AttributeType::Vector { dims, element } if attribute.optional => {
                dims as usize * element.bytes()
            }
            AttributeType::Vector { .. } | AttributeType::Scalar(ScalarType::Bool) => 0,
            AttributeType::Scalar(ScalarType::Uuid) => 16,
            AttributeType::Scalar(
                ScalarType::Int | ScalarType::Uint | ScalarType::Float | ScalarType::Datetime,
            ) => 8,
            _ => 4,
        });
    widths.sum::<usize>().saturating_mul(rows)
}

fn range_bytes(column: &dyn Array, start: usize, end: usize) -> u64 {
    if let Some(text) = column.as_string_opt::<i32>() {
        return span(text.value_offsets(), start, end).map_or(0, |(from, to)| (to - from) as u64);
    }
    if let Some(bytes) = column.as_binary_opt::<i32>() {
        return span(bytes.value_offsets(), start, end).map_or(0, |(from, to)| (to - from) as u64);
    }
    if let Some(list) = column.as_list_opt::<i32>() {
        return span(list.value_offsets(), start, end).map_or(0, |(from, to)| {
            range_bytes(list.values().as_ref(), from, to)
        });
    }
    if let Some(map) = column.as_map_opt() {
        return span(map.value_offsets(), start, end).map_or(0, |(from, to)| {
            range_bytes(map.keys().as_ref(), from, to)
                + range_bytes(map.values().as_ref(), from, to)
        });
    }
    let width = match column.data_type() {
        DataType::Boolean => 1,
        DataType::Float16 => 2,
        DataType::Float32 => 4,
        DataType::FixedSizeBinary(width) => u64::try_from(*width).unwrap_or(0),
        DataType::FixedSizeList(item, dims) => {
            let width = item.data_type().primitive_width().unwrap_or(0) as u64;
            u64::try_from(*dims).unwrap_or(0) * width
        }
        _ => 8,
    };
    let nulls = match column.nulls() {
        None => 0,
        Some(nulls) if start == 0 && end == column.len() => nulls.null_count(),
        Some(nulls) => (start..end).filter(|row| nulls.is_null(*row)).count(),
    };
    width * (end - start - nulls) as u64
}

fn span(offsets: &[i32], start: usize, end: usize) -> Option<(usize, usize)> {
    let start_offset = usize::try_from(*offsets.get(start)?).ok()?;
    let end_offset = usize::try_from(*offsets.get(end)?).ok()?;
    (start_offset <= end_offset).then_some((start_offset, end_offset))
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use arrow_array::{ArrayRef, StringArray};

    use super::*;
    use crate::rows::vectors::VectorBuilder;
    use crate::types::VectorElement;

    #[test]
    fn slice_memory_sizes_sum_to_about_the_batch_size() {
        const ROWS: usize = 1_000;
        let text = StringArray::from_iter_values((0..ROWS).map(|row| format!("{row:050}")));
        let vectors = VectorBuilder::nulls(8, VectorElement::F32, ROWS).expect("a column");
        let columns = [("text", Arc::new(text) as ArrayRef), ("vector", vectors)];
        let batch = RecordBatch::try_from_iter(columns).expect("columns of one length");
        let chunks = (0..10).map(|chunk| memory_bytes(&batch.slice(chunk * 100, 100)));
        let (chunks, whole) = (chunks.sum::<usize>(), memory_bytes(&batch));
        assert!((86 * ROWS..88 * ROWS).contains(&whole), "{whole}");
        assert!((whole..whole + 10 * 600).contains(&chunks), "{chunks}");
    }
}
