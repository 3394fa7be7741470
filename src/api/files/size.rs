//! The size of Arrow data as documents. Dictionaries, views and nulls let a few bytes stand for gigabytes.

use std::ops::Range;

use arrow_array::cast::AsArray;
use arrow_array::{Array, ArrayRef, OffsetSizeTrait, RecordBatch};
use arrow_schema::{DataType, FieldRef};

use super::arrays::keys;
use super::{
    PIECE_BYTES, PIECE_MEMORY_BYTES, ROW_BYTES, ROW_MEMORY_BYTES_MAX, check_columns, check_row,
    too_large,
};
use crate::error::Result;

/// Levels of nesting in a schema: bounds recursion. A list takes two in Parquet.
const DEPTH_MAX: usize = 48;
/// Bytes of a column's name with those of its parents, which each nested column repeats.
const PATH_BYTES_MAX: usize = 2_048;
/// Memory for a value with its name, and for the allocation of a string, bytes.
const CELL_BYTES: u64 = 48;
const STRING_BYTES: u64 = 32;

/// The size of some rows.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Size {
    /// Bytes of the values, without any sharing.
    pub(crate) bytes: u64,
    /// Memory for the documents, bytes.
    pub(crate) memory: u64,
}

impl Size {
    /// Adds as many of the first `rows_max` rows of a batch as fit a piece, and returns their number. An empty piece takes at
    /// least one. Errors: `TooLarge` for that row.
    pub(crate) fn fill(&mut self, batch: &RecordBatch, rows_max: usize) -> Result<usize> {
        let size_with_rows = |n_rows: usize| {
            let mut size = *self;
            size.charge(n_rows, 0, ROW_BYTES);
            for column in batch.columns() {
                size.add(column, 0..n_rows);
            }
            size
        };
        let (mut n_fitting, mut too_many) = (0, rows_max.min(batch.num_rows()) + 1);
        let (mut n_rows, mut best_size) = (too_many - 1, *self);
        while n_rows > n_fitting {
            let size = size_with_rows(n_rows);
            let fits_piece = size.bytes <= PIECE_BYTES as u64 && size.memory <= PIECE_MEMORY_BYTES;
            if fits_piece || (n_rows == 1 && self.memory == 0) {
                (n_fitting, best_size) = (n_rows, size);
            } else {
                too_many = n_rows;
            }
            n_rows = n_fitting.midpoint(too_many);
        }
        check_row(best_size.memory)?;
        *self = best_size;
        Ok(n_fitting)
    }

    /// Adds `count` times these bytes and this memory.
    fn charge(&mut self, count: usize, bytes: u64, memory: u64) {
        let scale_by_count = |unit: u64| unit.saturating_mul(count as u64);
        self.bytes = self.bytes.saturating_add(scale_by_count(bytes));
        self.memory = self.memory.saturating_add(scale_by_count(memory));
    }

    fn add(&mut self, column: &ArrayRef, rows: Range<usize>) {
        self.charge(rows.len(), 0, CELL_BYTES);
        // Stopping above every limit bounds the work too.
        if self.memory > ROW_MEMORY_BYTES_MAX {
            return;
        }
        let n_rows = rows.len();
        let view_bytes = |views: &[u128]| {
            views[rows.clone()]
                .iter()
                .map(|view| *view as u32 as usize)
                .sum()
        };
        match column.data_type() {
            DataType::Utf8 => self.text(
                n_rows,
                span(column.as_string::<i32>().offsets(), rows).len(),
            ),
            DataType::LargeUtf8 => self.text(
                n_rows,
                span(column.as_string::<i64>().offsets(), rows).len(),
            ),
            DataType::Binary => self.text(
                n_rows,
                span(column.as_binary::<i32>().offsets(), rows).len(),
            ),
            DataType::LargeBinary => self.text(
                n_rows,
                span(column.as_binary::<i64>().offsets(), rows).len(),
            ),
            DataType::Utf8View => self.text(n_rows, view_bytes(column.as_string_view().views())),
            DataType::BinaryView => self.text(n_rows, view_bytes(column.as_binary_view().views())),
            DataType::Date32
            | DataType::Date64
            | DataType::Timestamp(..)
            | DataType::Time32(_)
            | DataType::Time64(_) => {
                self.charge(n_rows, 8, 2 * STRING_BYTES);
            }
            DataType::List(_) => {
                let list = column.as_list::<i32>();
                self.items(list.values(), span(list.offsets(), rows));
            }
            DataType::LargeList(_) => {
                let list = column.as_list::<i64>();
                self.items(list.values(), span(list.offsets(), rows));
            }
            DataType::FixedSizeList(_, length) => {
                let start = |row: usize| row.saturating_mul(*length as usize);
                self.items(
                    column.as_fixed_size_list().values(),
                    start(rows.start)..start(rows.end),
                );
            }
            DataType::Struct(_) => {
                for child_column in column.as_struct().columns() {
                    self.add(child_column, rows.clone());
                }
            }
            DataType::Map(..) => {
                let map = column.as_map();
                let entries = span(map.offsets(), rows);
                self.add(map.keys(), entries.clone());
                self.add(map.values(), entries);
            }
            DataType::FixedSizeBinary(width) => {
                self.text(n_rows, n_rows.saturating_mul(*width as usize))
            }
            DataType::Dictionary(..) => {
                let entries = column.as_any_dictionary().values();
                for key in keys(&column.slice(rows.start, n_rows)).flatten() {
                    self.add(entries, key..key + 1);
                }
            }
            other => self.charge(n_rows, other.primitive_width().unwrap_or(0) as u64, 0),
        }
    }

    fn text(&mut self, n_rows: usize, n_bytes: usize) {
        self.charge(n_rows, 4, STRING_BYTES);
        // Binary values grow as base64.
        self.charge(n_bytes, 1, 2);
    }

    fn items(&mut self, items: &ArrayRef, range: Range<usize>) {
        let kind = items.data_type();
        let is_dense = |items: &ArrayRef| {
            let nulls = items.nulls();
            nulls.is_none_or(|nulls| nulls.slice(range.start, range.len()).null_count() == 0)
        };
        if kind.is_floating() && is_dense(items) {
            let width = kind.primitive_width().unwrap_or(0);
            self.charge(range.len(), width as u64, size_of::<f64>() as u64);
        } else {
            // An object in a list is stored as text, with the names of its fields.
            self.charge(range.len(), 0, 2 * name_bytes(kind));
            self.add(items, range);
        }
    }
}

/// The bytes of the names of a struct's fields, at any depth.
fn name_bytes(kind: &DataType) -> u64 {
    let fields = children(kind).into_iter();
    fields
        .map(|field| field.name().len() as u64 + name_bytes(field.data_type()))
        .sum()
}

fn span<T: OffsetSizeTrait>(offsets: &[T], rows: Range<usize>) -> Range<usize> {
    offsets[rows.start].as_usize()..offsets[rows.end].as_usize()
}

/// The fields directly below a type.
pub(super) fn children(kind: &DataType) -> Vec<&FieldRef> {
    match kind {
        DataType::List(item)
        | DataType::LargeList(item)
        | DataType::ListView(item)
        | DataType::LargeListView(item)
        | DataType::FixedSizeList(item, _)
        | DataType::Map(item, _) => vec![item],
        DataType::Struct(fields) => fields.iter().collect(),
        DataType::Union(fields, _) => fields.iter().map(|(_, field)| field).collect(),
        DataType::RunEndEncoded(ends, values) => vec![ends, values],
        DataType::Dictionary(_, entries) => children(entries),
        _ => Vec::new(),
    }
}

/// The limits of a schema, checked field by field.
#[derive(Debug, Default)]
pub(super) struct SchemaSize {
    n_fields: u64,
    /// Memory for the fields, bytes.
    pub(super) memory: u64,
}

impl SchemaSize {
    /// Counts a field below `depth` parents, whose names have `path_bytes` together with its own. Errors: `TooLarge`.
    pub(super) fn add(&mut self, depth: usize, path_bytes: usize) -> Result<()> {
        self.n_fields += 1;
        check_columns(self.n_fields)?;
        if depth > DEPTH_MAX {
            return Err(too_large(
                "the file's schema",
                DEPTH_MAX as u64,
                depth as u64,
                "levels of nesting",
                "flatten it",
            ));
        }
        if path_bytes > PATH_BYTES_MAX {
            return Err(too_large(
                "the name of a column",
                PATH_BYTES_MAX as u64,
                path_bytes as u64,
                "bytes",
                "rename it",
            ));
        }
        self.memory += (1_024 + 64 * depth + 2 * path_bytes) as u64;
        Ok(())
    }

    /// Counts an Arrow field and all below it. Errors: `TooLarge`.
    pub(super) fn add_tree(
        &mut self,
        field: &FieldRef,
        depth: usize,
        parent_bytes: usize,
    ) -> Result<()> {
        let path_bytes = parent_bytes + field.name().len();
        self.add(depth, path_bytes)?;
        let mut children = children(field.data_type()).into_iter();
        children.try_for_each(|child| self.add_tree(child, depth + 1, path_bytes))
    }
}
