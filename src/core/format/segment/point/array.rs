//! Builds the arrays of a point read from plain values. Every function returns `None` if they do not fit the type.

use std::sync::Arc;

use arrow_array::types::{
    ArrowPrimitiveType, Float16Type, Float32Type, Float64Type, Int8Type, Int64Type,
    TimestampMillisecondType, UInt64Type,
};
use arrow_array::{
    ArrayRef, BinaryArray, BooleanArray, FixedSizeBinaryArray, FixedSizeListArray, ListArray,
    PrimitiveArray, StringArray,
};
use arrow_buffer::{Buffer, NullBuffer, OffsetBuffer, ScalarBuffer};
use arrow_schema::DataType;
use bytes::Bytes;

/// The rows of a column so far. Unless they are lists, each has one value, even if it is null.
#[derive(Default)]
pub(super) struct ArrayDraft {
    bytes: Vec<u8>,
    value_lengths: Vec<usize>,
    row_lengths: Vec<usize>,
    /// The values of the rows that have ended.
    n_ended_values: usize,
    are_present: Vec<bool>,
}

impl ArrayDraft {
    pub(super) fn push_value(&mut self, value: &[u8]) {
        self.bytes.extend_from_slice(value);
        self.value_lengths.push(value.len());
    }

    pub(super) fn end_row(&mut self, is_present: bool) {
        let n_values = self.value_lengths.len();
        self.row_lengths.push(n_values - self.n_ended_values);
        self.n_ended_values = n_values;
        self.are_present.push(is_present);
    }

    pub(super) fn finish(self, data_type: &DataType) -> Option<ArrayRef> {
        // Offsets are `i32`.
        i32::try_from(self.bytes.len()).ok()?;
        let nulls = null_buffer(&self.are_present);
        let DataType::List(element) = data_type else {
            return values(data_type, self.bytes, &self.value_lengths, nulls);
        };
        let elements = values(element.data_type(), self.bytes, &self.value_lengths, None)?;
        let offsets = OffsetBuffer::from_lengths(self.row_lengths);
        let lists = ListArray::try_new(Arc::clone(element), offsets, elements, nulls);
        Some(Arc::new(lists.ok()?))
    }
}

/// A column of vectors, which takes one of `pieces` for each row that has one.
pub(super) fn vectors<'a>(
    data_type: &DataType,
    are_present: &[bool],
    pieces: &mut impl Iterator<Item = &'a Bytes>,
) -> Option<ArrayRef> {
    let DataType::FixedSizeList(element, dims) = data_type else {
        return None;
    };
    let vector_bytes = element.data_type().primitive_width()? * usize::try_from(*dims).ok()?;
    let mut bytes = Vec::with_capacity(vector_bytes * are_present.len());
    for is_present in are_present {
        match is_present {
            true => bytes.extend_from_slice(pieces.next()?),
            false => bytes.resize(bytes.len() + vector_bytes, 0),
        }
    }
    let components = values(element.data_type(), bytes, &[], None)?;
    let vectors = FixedSizeListArray::try_new(
        Arc::clone(element),
        *dims,
        components,
        null_buffer(are_present),
    );
    Some(Arc::new(vectors.ok()?))
}

fn null_buffer(are_present: &[bool]) -> Option<NullBuffer> {
    are_present
        .contains(&false)
        .then(|| NullBuffer::from(are_present))
}

fn values(
    data_type: &DataType,
    bytes: Vec<u8>,
    lengths: &[usize],
    nulls: Option<NullBuffer>,
) -> Option<ArrayRef> {
    let offsets = || OffsetBuffer::from_lengths(lengths.iter().copied());
    match data_type {
        DataType::Utf8 => Some(Arc::new(
            StringArray::try_new(offsets(), Buffer::from_vec(bytes), nulls).ok()?,
        )),
        DataType::Binary => Some(Arc::new(
            BinaryArray::try_new(offsets(), Buffer::from_vec(bytes), nulls).ok()?,
        )),
        DataType::FixedSizeBinary(width) => Some(Arc::new(
            FixedSizeBinaryArray::try_new(*width, Buffer::from_vec(bytes), nulls).ok()?,
        )),
        DataType::Boolean => {
            nulls
                .as_ref()
                .is_none_or(|nulls| nulls.len() == bytes.len())
                .then_some(())?;
            Some(Arc::new(BooleanArray::new(
                bytes.iter().map(|byte| *byte == 1).collect(),
                nulls,
            )))
        }
        DataType::Int64 => numbers::<Int64Type>(&bytes, nulls),
        DataType::UInt64 => numbers::<UInt64Type>(&bytes, nulls),
        DataType::Float64 => numbers::<Float64Type>(&bytes, nulls),
        DataType::Timestamp(..) => numbers::<TimestampMillisecondType>(&bytes, nulls),
        DataType::Float32 => numbers::<Float32Type>(&bytes, nulls),
        DataType::Float16 => numbers::<Float16Type>(&bytes, nulls),
        DataType::Int8 => numbers::<Int8Type>(&bytes, nulls),
        _ => None,
    }
}

fn numbers<T: ArrowPrimitiveType>(bytes: &[u8], nulls: Option<NullBuffer>) -> Option<ArrayRef> {
    // The copy aligns them.
    let numbers = ScalarBuffer::new(
        Buffer::from_slice_ref(bytes),
        0,
        bytes.len() / size_of::<T::Native>(),
    );
    Some(Arc::new(PrimitiveArray::<T>::try_new(numbers, nulls).ok()?))
}
