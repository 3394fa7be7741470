//! Sparse vectors: maps from a dimension's name to its weight, stored as floats of 16 or 32 bits.

use std::sync::{Arc, LazyLock};

use arrow_array::builder::StringBuilder;
use arrow_array::cast::AsArray;
use arrow_array::types::Float16Type;
use arrow_array::{
    Array, ArrayRef, Float16Array, Float32Array, MapArray, StringArray, StructArray,
};
use arrow_buffer::NullBufferBuilder;
use arrow_buffer::{OffsetBuffer, ScalarBuffer};
use arrow_schema::{DataType, Field, FieldRef, Fields};
use half::f16;

use crate::error::{Error, Result};
use crate::types::AttributeType;

/// A dimension's name and weight.
pub type Entry = (Arc<str>, f32);

/// Field names of an Arrow map: entries, key and value.
pub type MapNames = [&'static str; 3];

/// The field names in the row layout.
pub const NAMES: MapNames = ["entries", "keys", "values"];

/// The size of a stored weight.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Width {
    /// `f16`.
    Half,
    /// `f32`.
    Single,
}

impl Width {
    /// The width of a type of sparse vectors.
    pub fn of(kind: AttributeType) -> Self {
        if kind == AttributeType::SparseF32 {
            Self::Single
        } else {
            Self::Half
        }
    }

    /// The bytes of a weight.
    pub fn bytes(self) -> usize {
        match self {
            Self::Half => 2,
            Self::Single => 4,
        }
    }

    /// The Arrow type of a weight.
    pub fn data_type(self) -> DataType {
        match self {
            Self::Half => DataType::Float16,
            Self::Single => DataType::Float32,
        }
    }
}

fn map_type(width: Width) -> DataType {
    let [entries, key, value] = NAMES;
    let entry_fields = Fields::from(vec![
        Field::new(key, DataType::Utf8, false),
        Field::new(value, width.data_type(), false),
    ]);
    let entries = Field::new(entries, DataType::Struct(entry_fields), false);
    DataType::Map(Arc::new(entries), false)
}

/// The Arrow type of a sparse vector column in the row layout.
pub fn data_type(width: Width) -> DataType {
    static TYPES: LazyLock<[DataType; 2]> =
        LazyLock::new(|| [Width::Half, Width::Single].map(map_type));
    TYPES[width as usize].clone()
}

/// Renames a map column's fields to match `entries`, without copying values; `None` on a type mismatch.
pub fn renamed(column: &dyn Array, entries: &FieldRef) -> Option<ArrayRef> {
    let map = column.as_map_opt()?;
    let DataType::Struct(parts) = entries.data_type() else {
        return None;
    };
    let values = vec![Arc::clone(map.keys()), Arc::clone(map.values())];
    let rows = StructArray::try_new(parts.clone(), values, None).ok()?;
    let (offsets, nulls) = (map.offsets().clone(), map.nulls().cloned());
    let map = MapArray::try_new(Arc::clone(entries), offsets, rows, nulls, false).ok()?;
    Some(Arc::new(map))
}

/// A column of sparse vectors with its type resolved, to be read row by row.
#[derive(Debug, Clone, Copy)]
pub struct SparseColumn<'a> {
    map: &'a MapArray,
    dims: &'a StringArray,
    weights: Weights<'a>,
}

#[derive(Debug, Clone, Copy)]
enum Weights<'a> {
    Half(&'a Float16Array),
    Single(&'a Float32Array),
}

impl<'a> SparseColumn<'a> {
    /// Resolves a column; `None` if it holds anything else.
    pub fn of(array: &'a dyn Array) -> Option<Self> {
        let map = array.as_map_opt()?;
        Some(Self {
            map,
            dims: map.keys().as_string_opt()?,
            weights: (map
                .values()
                .as_primitive_opt::<Float16Type>()
                .map(Weights::Half))
            .or_else(|| map.values().as_primitive_opt().map(Weights::Single))?,
        })
    }

    /// Whether a row has no sparse vector.
    pub fn is_null(&self, row: usize) -> bool {
        self.map.is_null(row)
    }

    /// The entries of a row, ascending by the bytes of their names. Panics if `row` is out of range.
    pub fn entries(self, row: usize) -> impl Iterator<Item = (&'a str, f32)> {
        let offsets = self.map.value_offsets();
        let end = |index: usize| usize::try_from(offsets[index]).unwrap_or(0);
        let entries = end(row)..end(row + 1);
        entries.map(move |index| {
            let weight = match self.weights {
                Weights::Half(weights) => weights.value(index).to_f32(),
                Weights::Single(weights) => weights.value(index),
            };
            (self.dims.value(index), weight)
        })
    }
}

impl SparseColumn<'_> {
    /// The dot product of a row's sparse vector with a query, which must also be sorted by name. Uses `f64` so that the
    /// sum cannot overflow. Panics if `row` is out of range.
    pub fn dot(self, row: usize, query: &[Entry]) -> f64 {
        self.shared(row, query)
            .fold(0.0, |sum, (_, product)| sum + product)
    }

    /// The dimensions that a row shares with such a query: the position of each in the query, and the product of its weights.
    pub fn shared(self, row: usize, query: &[Entry]) -> impl Iterator<Item = (usize, f64)> {
        let mut query = query.iter().enumerate().peekable();
        self.entries(row).filter_map(move |(dim, weight)| {
            while query
                .next_if(|(_, (query_dim, _))| **query_dim < *dim)
                .is_some()
            {}
            let (position, (_, query_weight)) =
                query.next_if(|(_, (query_dim, _))| **query_dim == *dim)?;
            Some((position, f64::from(weight) * f64::from(*query_weight)))
        })
    }
}

/// Builds one column of sparse vectors.
#[derive(Debug)]
pub struct SparseBuilder {
    dims: StringBuilder,
    width: Width,
    weights: Vec<f32>,
    offsets: Vec<i32>,
    nulls: NullBufferBuilder,
}

impl SparseBuilder {
    /// Creates an empty column with capacity for `rows`.
    pub fn new(width: Width, rows: usize) -> Self {
        Self {
            width,
            dims: StringBuilder::new(),
            weights: Vec::new(),
            offsets: vec![0],
            nulls: NullBufferBuilder::new(rows),
        }
    }

    /// Adds a sparse vector. Names must be sorted and unique, and weights must fit the width.
    ///
    /// Errors: `TooLarge` if the column would exceed 2 GiB.
    pub fn push(&mut self, entries: &[Entry]) -> Result<()> {
        for (dim, weight) in entries {
            super::offsets::push_text(&mut self.dims, dim)?;
            self.weights.push(*weight);
        }
        let end =
            i32::try_from(self.weights.len()).map_err(|_| super::offsets::column_too_large())?;
        self.offsets.push(end);
        self.nulls.append_non_null();
        Ok(())
    }

    pub(super) fn push_null(&mut self) {
        let end = self.offsets.last().copied().unwrap_or(0);
        self.offsets.push(end);
        self.nulls.append_null();
    }

    pub(super) fn finish(mut self) -> Result<ArrayRef> {
        let arrow_error =
            |error| Error::internal("cannot build a column of maps").with_source(error);
        let DataType::Map(field, ordered) = data_type(self.width) else {
            return Err(Error::internal("sparse vector type is not a map"));
        };
        let DataType::Struct(parts) = field.data_type() else {
            return Err(Error::internal("sparse vectors have no entries"));
        };
        let values: Vec<ArrayRef> = vec![
            Arc::new(self.dims.finish()),
            match self.width {
                Width::Half => Arc::new(Float16Array::from_iter_values(
                    self.weights.into_iter().map(f16::from_f32),
                )),
                Width::Single => Arc::new(Float32Array::from(self.weights)),
            },
        ];
        let entries = StructArray::try_new(parts.clone(), values, None).map_err(arrow_error)?;
        let offsets = OffsetBuffer::new(ScalarBuffer::from(self.offsets));
        let map = MapArray::try_new(field, offsets, entries, self.nulls.finish(), ordered);
        Ok(Arc::new(map.map_err(arrow_error)?))
    }
}
