//! Dense vector columns, stored as f32, f16 or i8 and accessed as f32.
//!
//! f16 rounds to nearest, ties to even; i8 accepts only integers. Both convert back to f32 exactly.

use std::borrow::Cow;
use std::ops::Range;
use std::sync::Arc;

use arrow_array::cast::AsArray;
use arrow_array::types::{Float16Type, Float32Type, Int8Type};
use arrow_array::{Array, ArrayRef, FixedSizeListArray, Float16Array, Float32Array, Int8Array};
use arrow_buffer::NullBufferBuilder;
use half::f16;
use half::slice::HalfFloatSliceExt;

use super::layout;
use crate::error::{Error, Result};
use crate::types::VectorElement;

/// Whether the element type can represent a finite number: f16 after rounding, i8 exactly.
pub fn holds(element: VectorElement, number: f32) -> bool {
    match element {
        VectorElement::F32 => true,
        VectorElement::F16 => f16::from_f32(number).is_finite(),
        VectorElement::I8 => number.fract() == 0.0 && (-128.0..=127.0).contains(&number),
    }
}

/// Encodes numbers that the element type [`holds`] as little-endian elements.
pub fn encode(element: VectorElement, numbers: &[f32]) -> Vec<u8> {
    let numbers = numbers.iter().copied();
    match element {
        VectorElement::F32 => numbers.flat_map(f32::to_le_bytes).collect(),
        VectorElement::F16 => numbers
            .map(f16::from_f32)
            .flat_map(f16::to_le_bytes)
            .collect(),
        VectorElement::I8 => numbers
            .map(|number| (number as i8).cast_unsigned())
            .collect(),
    }
}

/// Decodes little-endian elements and appends them to `out`; ignores a trailing partial element.
pub fn decode(element: VectorElement, bytes: &[u8], out: &mut Vec<f32>) {
    match element {
        VectorElement::F32 => {
            let (values, _) = bytes.as_chunks::<4>();
            out.extend(values.iter().map(|value| f32::from_le_bytes(*value)));
        }
        VectorElement::F16 => {
            // Work in blocks to use the bulk conversion.
            let (values, _) = bytes.as_chunks::<2>();
            let mut block = [f16::ZERO; 256];
            for values in values.chunks(block.len()) {
                for (element_out, value) in block.iter_mut().zip(values) {
                    *element_out = f16::from_le_bytes(*value);
                }
                widen(block.get(..values.len()).unwrap_or_default(), out);
            }
        }
        VectorElement::I8 => out.extend(bytes.iter().map(|byte| f32::from(byte.cast_signed()))),
    }
}

fn widen(values: &[f16], out: &mut Vec<f32>) {
    let start = out.len();
    out.resize(start + values.len(), 0.0);
    if let Some(appended) = out.get_mut(start..) {
        values.convert_to_f32_slice(appended);
    }
}

/// A vector column in row-major order. Null rows hold zeros; see `vector_nulls`.
#[derive(Debug, Clone, Copy)]
pub struct VectorColumn<'a> {
    values: Values<'a>,
    dims: usize,
    rows: usize,
}

#[derive(Debug, Clone, Copy)]
enum Values<'a> {
    F32(&'a [f32]),
    F16(&'a [f16]),
    I8(&'a [i8]),
}

impl<'a> VectorColumn<'a> {
    /// Resolves a column; `None` if it holds anything else.
    pub fn of(array: &'a dyn Array) -> Option<Self> {
        let list = array.as_fixed_size_list_opt()?;
        let dims = usize::try_from(list.value_length()).ok()?;
        let rows = list.len();
        // Slicing a list slices its child too, so the child holds exactly these rows.
        let n_values = rows.checked_mul(dims)?;
        let child = list.values();
        let values = if let Some(child) = child.as_primitive_opt::<Float32Type>() {
            Values::F32(child.values().get(..n_values)?)
        } else if let Some(child) = child.as_primitive_opt::<Float16Type>() {
            Values::F16(child.values().get(..n_values)?)
        } else {
            let child = child.as_primitive_opt::<Int8Type>()?;
            Values::I8(child.values().get(..n_values)?)
        };
        Some(Self { values, dims, rows })
    }

    /// Number of dimensions.
    pub fn dims(&self) -> usize {
        self.dims
    }

    /// Rows.
    pub fn len(&self) -> usize {
        self.rows
    }

    /// Whether there are no rows.
    pub fn is_empty(&self) -> bool {
        self.rows == 0
    }

    /// The element type.
    pub fn element(&self) -> VectorElement {
        match self.values {
            Values::F32(_) => VectorElement::F32,
            Values::F16(_) => VectorElement::F16,
            Values::I8(_) => VectorElement::I8,
        }
    }

    /// The vectors in a row range, concatenated; converted into `scratch` unless stored as f32.
    /// Empty if a row is out of range.
    pub fn rows<'s>(&self, rows: Range<usize>, scratch: &'s mut Vec<f32>) -> &'s [f32]
    where
        'a: 's,
    {
        let range = self.range(rows);
        scratch.clear();
        match self.values {
            Values::F32(values) => return values.get(range).unwrap_or_default(),
            Values::F16(values) => widen(values.get(range).unwrap_or_default(), scratch),
            Values::I8(values) => {
                let values = values.get(range).unwrap_or_default();
                scratch.extend(values.iter().map(|value| f32::from(*value)));
            }
        }
        scratch
    }

    /// Copies a row's vector into `out`; does nothing if the row is out of range or `out` has the wrong length.
    pub fn read(&self, row: usize, out: &mut [f32]) {
        if row >= self.rows || out.len() != self.dims {
            return;
        }
        let range = self.range(row..row + 1);
        match self.values {
            Values::F32(values) => out.copy_from_slice(&values[range]),
            Values::F16(values) => values[range].convert_to_f32_slice(out),
            Values::I8(values) => {
                for (component, value) in out.iter_mut().zip(&values[range]) {
                    *component = f32::from(*value);
                }
            }
        }
    }

    /// All vectors, concatenated.
    pub fn to_f32(&self) -> Vec<f32> {
        let mut scratch = Vec::new();
        self.rows(0..self.rows, &mut scratch).to_vec()
    }

    /// The stored little-endian bytes of a row range. Empty if a row is out of range.
    pub fn bytes(&self, rows: Range<usize>) -> Cow<'a, [u8]> {
        let range = self.range(rows);
        match self.values {
            Values::F32(values) => {
                let values = values.get(range).unwrap_or_default();
                little_endian(values, bytemuck::cast_slice(values), |value| {
                    value.to_le_bytes()
                })
            }
            Values::F16(values) => {
                let values = values.get(range).unwrap_or_default();
                let bits = values.reinterpret_cast();
                little_endian(bits, bytemuck::cast_slice(bits), |bits| bits.to_le_bytes())
            }
            Values::I8(values) => {
                Cow::Borrowed(bytemuck::cast_slice(values.get(range).unwrap_or_default()))
            }
        }
    }

    fn range(&self, rows: Range<usize>) -> Range<usize> {
        rows.start.saturating_mul(self.dims)..rows.end.saturating_mul(self.dims)
    }
}

fn little_endian<'a, T, const N: usize>(
    values: &'a [T],
    native: &'a [u8],
    bytes: impl Fn(&T) -> [u8; N],
) -> Cow<'a, [u8]> {
    if cfg!(target_endian = "little") {
        Cow::Borrowed(native)
    } else {
        Cow::Owned(values.iter().flat_map(bytes).collect())
    }
}

/// Builds one column of vectors, row after row in one buffer.
#[derive(Debug)]
pub struct VectorBuilder {
    dims: usize,
    values: Buffer,
    nulls: NullBufferBuilder,
}

#[derive(Debug)]
enum Buffer {
    F32(Vec<f32>),
    F16(Vec<f16>),
    I8(Vec<i8>),
}

impl VectorBuilder {
    /// Creates an empty column with capacity for `rows`.
    pub fn new(dims: u32, element: VectorElement, rows: usize) -> Self {
        let dims = dims as usize;
        // Cap the preallocation: the schema may declare far more data than the rows contain.
        let capacity = rows.saturating_mul(dims).min(1 << 24);
        Self {
            dims,
            values: match element {
                VectorElement::F32 => Buffer::F32(Vec::with_capacity(capacity)),
                VectorElement::F16 => Buffer::F16(Vec::with_capacity(capacity)),
                VectorElement::I8 => Buffer::I8(Vec::with_capacity(capacity)),
            },
            nulls: NullBufferBuilder::new(rows),
        }
    }

    /// Creates an all-null column.
    pub(super) fn nulls(dims: u32, element: VectorElement, rows: usize) -> Result<ArrayRef> {
        let mut builder = Self::new(dims, element, rows);
        (0..rows).for_each(|_| builder.push_null());
        builder.finish()
    }

    /// Builds a column from concatenated little-endian vectors.
    ///
    /// Errors: `Internal` if the length is not a multiple of the vector size.
    pub fn of_bytes(dims: u32, element: VectorElement, bytes: &[u8]) -> Result<ArrayRef> {
        let mut builder = Self::new(dims, element, 0);
        let row_bytes = builder.dims.saturating_mul(element.bytes());
        if row_bytes == 0 || !bytes.len().is_multiple_of(row_bytes) {
            let text = format!("vectors of {row_bytes} bytes: found {}", bytes.len());
            return Err(Error::internal(text));
        }
        builder.values = match element {
            VectorElement::F32 => {
                let mut values = Vec::new();
                decode(element, bytes, &mut values);
                Buffer::F32(values)
            }
            VectorElement::F16 => {
                let (values, _) = bytes.as_chunks::<2>();
                Buffer::F16(
                    values
                        .iter()
                        .map(|bytes| f16::from_le_bytes(*bytes))
                        .collect(),
                )
            }
            VectorElement::I8 => Buffer::I8(bytes.iter().map(|byte| byte.cast_signed()).collect()),
        };
        builder.nulls.append_n_non_nulls(bytes.len() / row_bytes);
        builder.finish()
    }

    /// Adds a vector. Errors: `Internal` for wrong dimensions, or a number that the element type cannot represent.
    pub fn push(&mut self, vector: &[f32]) -> Result<()> {
        if vector.len() != self.dims {
            return Err(Error::internal(format!(
                "vector column of {} dimensions: found {}",
                self.dims,
                vector.len()
            )));
        }
        let element = match &self.values {
            Buffer::F32(_) => VectorElement::F32,
            Buffer::F16(_) => VectorElement::F16,
            Buffer::I8(_) => VectorElement::I8,
        };
        if element != VectorElement::F32
            && let Some(number) = vector.iter().find(|number| !holds(element, **number))
        {
            let text = format!("vector column of {}: found {number}", element.name());
            return Err(Error::internal(text));
        }
        match &mut self.values {
            Buffer::F32(values) => values.extend_from_slice(vector),
            Buffer::F16(values) => {
                let start = values.len();
                values.resize(start + vector.len(), f16::ZERO);
                if let Some(appended) = values.get_mut(start..) {
                    appended.convert_from_f32_slice(vector);
                }
            }
            // Checked above to be integers in range.
            Buffer::I8(values) => values.extend(vector.iter().map(|number| *number as i8)),
        }
        self.nulls.append_non_null();
        Ok(())
    }

    pub(super) fn push_null(&mut self) {
        let dims = self.dims;
        match &mut self.values {
            Buffer::F32(values) => values.resize(values.len() + dims, 0.0),
            Buffer::F16(values) => values.resize(values.len() + dims, f16::ZERO),
            Buffer::I8(values) => values.resize(values.len() + dims, 0),
        }
        self.nulls.append_null();
    }

    pub(super) fn finish(mut self) -> Result<ArrayRef> {
        let arrow_error =
            |error| Error::internal("cannot build a column of vectors").with_source(error);
        let values: ArrayRef = match self.values {
            Buffer::F32(values) => Arc::new(Float32Array::from(values)),
            Buffer::F16(values) => Arc::new(Float16Array::new(values.into(), None)),
            Buffer::I8(values) => Arc::new(Int8Array::from(values)),
        };
        let dims = i32::try_from(self.dims)
            .map_err(|_| Error::internal(format!("vectors of {} dimensions", self.dims)))?;
        let item = layout::item_field(values.data_type().clone());
        let list = FixedSizeListArray::try_new(item, dims, values, self.nulls.finish());
        Ok(Arc::new(list.map_err(arrow_error)?))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Reference rounding: the nearest finite f16, ties to even.
    fn nearest(number: f32) -> Option<f32> {
        // These values round up to the next power of two, which overflows to infinity.
        if number.abs() >= 65_520.0 {
            return None;
        }
        let all = (0..=u16::MAX).map(f16::from_bits);
        let all = all.filter(|value| value.is_finite());
        let apart = |value: &f16| (value.to_f64() - f64::from(number)).abs();
        all.min_by(|a, b| {
            let by_distance = apart(a).total_cmp(&apart(b));
            by_distance.then((a.to_bits() & 1).cmp(&(b.to_bits() & 1)))
        })
        .map(f16::to_f32)
    }

    fn through(element: VectorElement, numbers: &[f32]) -> Vec<f32> {
        let mut builder = VectorBuilder::new(numbers.len() as u32, element, 1);
        builder.push(numbers).expect("they fit");
        let column = builder.finish().expect("a column");
        VectorColumn::of(column.as_ref()).expect("vectors").to_f32()
    }

    #[test]
    fn f16_vector_rounds_to_nearest_even_and_refuses_overflow() {
        let mut numbers = vec![
            0.0,
            0.1,
            0.7,
            1.0,
            2_049.0,
            2_051.0,
            65_504.0,
            65_519.0,
            65_519.996,
            65_520.0,
            70_000.0,
            6e-8,
            2.9e-8,
            3e-8,
            1e-30,
            6.1e-5,
            1.000_488_3,
            1.001_464_8,
            3.4e38,
        ];
        numbers.extend((0..40).map(|step: i32| 1.37_f32.powi(step - 20) * 0.77));
        for number in numbers.iter().flat_map(|number| [*number, -number]) {
            let expected = nearest(number);
            assert_eq!(
                holds(VectorElement::F16, number),
                expected.is_some(),
                "{number}"
            );
            if let Some(expected) = expected {
                assert_eq!(
                    through(VectorElement::F16, &[number]),
                    [expected],
                    "{number}"
                );
            }
        }
    }

    #[test]
    fn i8_vector_accepts_only_whole_numbers_in_the_i8_range() {
        for (number, fits) in [
            (-129.0, false),
            (-128.0, true),
            (-0.0, true),
            (0.5, false),
            (127.0, true),
            (127.5, false),
            (128.0, false),
            (f32::MIN_POSITIVE, false),
        ] {
            assert_eq!(holds(VectorElement::I8, number), fits, "{number}");
            if fits {
                assert_eq!(through(VectorElement::I8, &[number]), [number]);
            }
        }
    }

    #[test]
    fn vector_column_round_trips_through_bytes_for_every_element_type() {
        let numbers: Vec<f32> = (0..1_200).map(|at| (at % 255) as f32 - 127.0).collect();
        for element in VectorElement::ALL {
            let mut builder = VectorBuilder::new(3, element, 400);
            for vector in numbers.chunks(3) {
                builder.push(vector).expect("they fit");
            }
            let built = builder.finish().expect("a column");
            let column = VectorColumn::of(built.as_ref()).expect("vectors");
            assert_eq!(
                (column.dims(), column.len(), column.element()),
                (3, 400, element)
            );
            let bytes = column.bytes(0..400);
            assert_eq!(bytes.len(), 1_200 * element.bytes());
            let mut decoded = Vec::new();
            decode(element, &bytes, &mut decoded);
            assert_eq!(decoded, numbers, "{element:?}");
            let again = VectorBuilder::of_bytes(3, element, &bytes).expect("whole vectors");
            assert_eq!(again.as_ref(), built.as_ref(), "{element:?}");
            let mut scratch = Vec::new();
            assert_eq!(
                column.rows(7..9, &mut scratch),
                &numbers[21..27],
                "{element:?}"
            );
            assert!(column.rows(399..401, &mut scratch).is_empty());
            assert!(VectorBuilder::of_bytes(3, element, &bytes[1..]).is_err());
        }
    }
}
