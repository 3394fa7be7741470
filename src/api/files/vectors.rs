//! Vector files from NumPy (`.npy`) and ANN benchmarks (`.fvecs`). Rows are numbered from 0, as in those tools.

use std::sync::Arc;

use super::{PIECE_BYTES, PIECE_ROWS, Piece, ROW_BYTES, excerpt};
use crate::error::{Error, Result};
use crate::types::document::{Document, RawValue};
use crate::types::limits;

const NPY_MAGIC: &[u8] = b"\x93NUMPY";
/// Bytes before the text of an `.npy` header: magic, version, length.
const NPY_PREFIX: usize = 10;
const AXES_SHOWN_MAX: usize = 8;

/// Reader of a file of vectors.
#[derive(Debug, Default)]
pub struct Vectors {
    buffer: Vec<u8>,
    layout: Option<Layout>,
    rows: u64,
    /// The rows of earlier files, which the ids follow.
    row_offset: u64,
}

/// The binary layout of a file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Layout {
    dims: usize,
    float_type: FloatType,
    /// Size of the dimension count that precedes each row, in bytes.
    row_prefix_bytes: usize,
    /// The row count that the header declares, if there is one.
    rows: Option<u64>,
}

impl Layout {
    fn row_bytes(self) -> usize {
        self.row_prefix_bytes + self.dims * self.float_type.bytes()
    }

    fn piece_rows(self) -> usize {
        (PIECE_BYTES / self.row_bytes()).clamp(1, PIECE_ROWS)
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum FloatType {
    F16,
    F32,
    F64,
}

impl FloatType {
    fn bytes(self) -> usize {
        match self {
            Self::F16 => 2,
            Self::F32 => 4,
            Self::F64 => 8,
        }
    }

    fn read(self, bytes: &[u8]) -> f64 {
        match self {
            Self::F16 => half::f16::from_le_bytes(array(bytes)).to_f64(),
            Self::F32 => f64::from(f32::from_le_bytes(array(bytes))),
            Self::F64 => f64::from_le_bytes(array(bytes)),
        }
    }
}

fn array<const N: usize>(bytes: &[u8]) -> [u8; N] {
    let mut array = [0; N];
    array.copy_from_slice(bytes);
    array
}

impl Vectors {
    /// Creates a reader whose first row has the id `row_offset`.
    pub(crate) fn with_row_offset(row_offset: u64) -> Self {
        Self {
            row_offset,
            ..Self::default()
        }
    }

    /// Appends input.
    pub fn push(&mut self, bytes: &[u8]) {
        self.buffer.extend_from_slice(bytes);
    }

    /// Bytes of input that wait for their piece.
    pub(crate) fn buffered_bytes(&self) -> usize {
        self.buffer.len()
    }

    /// Memory for the documents that have arrived of the next piece, bytes. Errors: as [`Self::piece`].
    pub(crate) fn next_piece_memory(&mut self, is_eof: bool) -> Result<u64> {
        Ok(self.read_header(is_eof)?.map_or(0, |layout| {
            let n_rows = layout
                .piece_rows()
                .min(self.buffer.len() / layout.row_bytes());
            n_rows as u64 * (ROW_BYTES + (layout.dims * size_of::<f64>()) as u64)
        }))
    }

    /// Returns the next piece and its source bytes; `is_eof` marks the end of input. Errors: `InvalidRequest` for a truncated
    /// or overlong file, or another format.
    pub fn piece(&mut self, is_eof: bool) -> Result<Option<(Piece, Vec<u8>)>> {
        let Some(layout) = self.read_header(is_eof)? else {
            return Ok(None);
        };
        let (row_bytes, n_full) = (layout.row_bytes(), layout.piece_rows());
        let declared_rows = layout.rows.unwrap_or(0);
        let bytes_left = declared_rows
            .saturating_sub(self.rows)
            .saturating_mul(row_bytes as u64);
        if layout.rows.is_some() && self.buffer.len() as u64 > bytes_left {
            return Err(Error::invalid(format!(
                "the .npy file is too long: expected its end after {declared_rows} vectors, found more bytes; save each array to a \
                 file of its own"
            )));
        }
        let n_rows = n_full.min(self.buffer.len() / row_bytes);
        if n_rows < n_full && !is_eof {
            return Ok(None);
        }
        if n_rows == 0 {
            return match self.buffer.len() {
                0 if self.rows < declared_rows => Err(Error::invalid(format!(
                    "the file is truncated: expected {declared_rows} vectors, found {}",
                    self.rows
                ))),
                0 => Ok(None),
                found_bytes => Err(Error::invalid(format!(
                    "the file is truncated at vector {}: expected {row_bytes} bytes, found {found_bytes}",
                    self.rows
                ))),
            };
        }
        let name: Arc<str> = Arc::from("vector");
        let mut piece = Piece::default();
        let remaining_bytes = self.buffer.split_off(n_rows * row_bytes);
        let bytes = std::mem::replace(&mut self.buffer, remaining_bytes);
        for row in bytes.chunks_exact(row_bytes) {
            if row[..layout.row_prefix_bytes] != bytes[..layout.row_prefix_bytes] {
                return Err(Error::invalid(format!(
                    "vector {}: expected {} dimensions as in the others",
                    self.rows, layout.dims
                )));
            }
            let components = row[layout.row_prefix_bytes..].chunks_exact(layout.float_type.bytes());
            let vector = RawValue::Numbers {
                values: components
                    .map(|bytes| layout.float_type.read(bytes))
                    .collect(),
                integers: false,
            };
            piece.documents.push(Document {
                id: RawValue::Uint(self.row_offset + self.rows),
                attributes: vec![(Arc::clone(&name), vector)],
            });
            self.rows += 1;
            piece.lines.push(self.rows);
        }
        Ok(Some((piece, bytes)))
    }

    /// Determines the row layout and consumes the header.
    fn read_header(&mut self, is_eof: bool) -> Result<Option<Layout>> {
        if self.layout.is_some() {
            return Ok(self.layout);
        }
        if self.buffer.len() < NPY_PREFIX {
            return if is_eof && !self.buffer.is_empty() {
                Err(Error::invalid("the file is too short for one vector"))
            } else {
                Ok(None)
            };
        }
        let on_incomplete_header = || {
            if is_eof {
                Err(Error::invalid("the header of the .npy file is truncated"))
            } else {
                Ok(None)
            }
        };
        let layout = if self.buffer.starts_with(NPY_MAGIC) {
            let is_version_1 = self.buffer[6] == 1;
            let (start, length) = if is_version_1 {
                let length = u16::from_le_bytes(array(&self.buffer[8..10]));
                (NPY_PREFIX, usize::from(length))
            } else if self.buffer.len() < NPY_PREFIX + 2 {
                return on_incomplete_header();
            } else {
                let length = u32::from_le_bytes(array(&self.buffer[8..12]));
                (NPY_PREFIX + 2, length as usize)
            };
            if length > PIECE_BYTES {
                return Err(Error::invalid("the header of the .npy file is damaged"));
            }
            if self.buffer.len() < start + length {
                return on_incomplete_header();
            }
            let header = String::from_utf8_lossy(&self.buffer[start..start + length]);
            let layout = parse_npy_header(&header)?;
            self.buffer.drain(..start + length);
            layout
        } else {
            Layout {
                dims: u32::from_le_bytes(array(&self.buffer[..4])) as usize,
                float_type: FloatType::F32,
                row_prefix_bytes: 4,
                rows: None,
            }
        };
        if !(1..=limits::VECTOR_DIMS_MAX).contains(&layout.dims) {
            return Err(Error::invalid(format!(
                "vectors of 1 to {} dimensions are expected, found {}: is it an .npy or .fvecs file?",
                limits::VECTOR_DIMS_MAX,
                layout.dims
            )));
        }
        self.layout = Some(layout);
        Ok(self.layout)
    }
}

/// Reads the header of an `.npy` file: `{'descr': '<f4', 'fortran_order': False, 'shape': (1000, 128), }`.
fn parse_npy_header(header: &str) -> Result<Layout> {
    let field = |key: &str| {
        let (_, after_key) = header.split_once(&format!("'{key}':"))?;
        Some(after_key.trim_start())
    };
    let kind = field("descr")
        .and_then(|after_key| after_key.split('\'').nth(1))
        .unwrap_or_default();
    let float_type = match kind {
        "<f2" => FloatType::F16,
        "<f4" => FloatType::F32,
        "<f8" => FloatType::F64,
        dtype => {
            let dtype = excerpt(dtype);
            return Err(Error::invalid(format!(
                "dtype of the .npy file: expected float16, float32 or float64, found `{dtype}`: convert them with `astype`"
            )));
        }
    };
    let shape = field("shape").and_then(|after_key| after_key.strip_prefix('(')?.split(')').next());
    let shape: Vec<usize> = shape
        .unwrap_or_default()
        .split(',')
        .filter_map(|axis| axis.trim().parse().ok())
        .take(AXES_SHOWN_MAX)
        .collect();
    let is_row_major =
        field("fortran_order").is_some_and(|after_key| after_key.starts_with("False"));
    match shape.as_slice() {
        [rows, dims] if is_row_major => Ok(Layout {
            dims: *dims,
            float_type,
            row_prefix_bytes: 0,
            rows: Some(*rows as u64),
        }),
        _ => Err(Error::invalid(format!(
            "shape of the .npy file: expected two axes in row-major order, found {shape:?}: save `numpy.ascontiguousarray(...)`"
        ))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(bytes: &[u8], step: usize) -> Result<Vec<(RawValue, RawValue)>> {
        let mut vectors = Vectors::default();
        let mut documents = Vec::new();
        for chunk in bytes.chunks(step) {
            vectors.push(chunk);
            assert!(vectors.piece(false)?.is_none(), "less than a piece");
        }
        while let Some((piece, _)) = vectors.piece(true)? {
            documents.extend(
                piece
                    .documents
                    .into_iter()
                    .map(|mut document| (document.id, document.attributes.remove(0).1)),
            );
        }
        Ok(documents)
    }

    fn npy_file(kind: &str, shape: &str, component_bytes: &[u8]) -> Vec<u8> {
        let header = format!("{{'descr': '{kind}', 'fortran_order': False, 'shape': {shape}, }}\n");
        let length = u16::try_from(header.len()).expect("short").to_le_bytes();
        [
            b"\x93NUMPY\x01\x00",
            &length[..],
            header.as_bytes(),
            component_bytes,
        ]
        .concat()
    }

    #[test]
    fn npy_file_truncated_at_any_byte_is_refused() {
        let v1 = npy_file("<f4", "(3, 2)", &[0; 24]);
        // Version 2 has a four-byte header length.
        let v2 = [NPY_MAGIC, &[2, 0], &v1[8..10], &[0, 0], &v1[10..]].concat();
        for file in [v1, v2] {
            assert_eq!(read(&file, 7).expect("a whole file").len(), 3);
            for length in 1..file.len() {
                assert!(read(&file[..length], 7).is_err(), "cut at {length}");
            }
        }
        let empty = npy_file("<f4", "(0, 2)", &[]);
        assert_eq!(read(&empty, 7).expect("an empty array"), []);
    }

    #[test]
    fn npy_file_with_any_bytes_after_its_array_is_refused() {
        for shape in ["(0, 2)", "(3, 2)"] {
            let file = npy_file("<f4", shape, &vec![0; 24 * usize::from(shape == "(3, 2)")]);
            for n_more in 1..=file.len() {
                let error = read(&[&file, &file[..n_more]].concat(), 7).expect_err(shape);
                assert!(error.message().contains("too long"), "{error}");
            }
        }
    }

    #[test]
    fn every_vector_file_format_gives_the_same_vectors() {
        let rows = [[0.5_f32, -2.0], [1.25, 4.0]];
        let f32s: Vec<u8> = rows
            .iter()
            .flatten()
            .flat_map(|n| n.to_le_bytes())
            .collect();
        let f64s: Vec<u8> = rows
            .iter()
            .flatten()
            .flat_map(|n| f64::from(*n).to_le_bytes())
            .collect();
        let fvecs: Vec<u8> = f32s
            .chunks(8)
            .flat_map(|row| [&2_u32.to_le_bytes()[..], row].concat())
            .collect();
        let expected_vectors: Vec<_> = (0..2_u64)
            .map(|id| {
                let values = rows[id as usize].map(f64::from).to_vec();
                let integers = false;
                (RawValue::Uint(id), RawValue::Numbers { values, integers })
            })
            .collect();
        for bytes in [
            npy_file("<f4", "(2, 2)", &f32s),
            npy_file("<f8", "(2, 2)", &f64s),
            fvecs,
        ] {
            for step in [1, 7, 1_000] {
                assert_eq!(read(&bytes, step).expect("vectors"), expected_vectors);
            }
        }
        for (bytes, message_fragment) in [
            (npy_file("<i8", "(2, 2)", &f64s), "astype"),
            (npy_file("<f4", "(4,)", &f32s), "two axes"),
            (
                npy_file("<f4", "(2, 2)", &f32s[..10]),
                "truncated at vector 1",
            ),
            (b"id,name\n1,x\n".to_vec(), ".npy or .fvecs"),
        ] {
            let error = read(&bytes, 1_000).expect_err(message_fragment);
            assert!(error.message().contains(message_fragment), "{error}");
        }
    }
}
