//! Codes of single rows, for builders that meet the rows of a block one by one.

use super::encode::{Encoder, ROW_FACTOR_BYTES, RowCodeBits, ScanFactors, decode, signs};
use super::round::from_bf16;
use crate::kernel::{
    self,
    codes::{BLOCK_ROWS, FACTOR_BYTES, half_position, plane_position},
};

/// `add` as `f32`, `multiply` and `error` as `bf16`.
const SCAN_FACTOR_BYTES: usize = FACTOR_BYTES / BLOCK_ROWS;

/// Bytes of one scan code outside a block: its signs, then its factors.
pub(crate) fn scan_code_bytes(padded_dims: usize) -> usize {
    padded_dims / 8 + SCAN_FACTOR_BYTES
}

/// An encoder of scan codes, each around its own centroid.
pub(crate) struct ScanEncoder<'a>(Encoder<'a>);

impl<'a> ScanEncoder<'a> {
    /// Creates an encoder for centroids as long as `centroid`.
    pub(crate) fn new(centroid: &'a [f32]) -> Self {
        Self(Encoder::new(centroid))
    }

    /// Appends the scan code of a placed row. Its estimates are of the squared distance plus `offset`.
    pub(crate) fn append(
        &mut self,
        centroid: &'a [f32],
        placed: &[f32],
        offset: f32,
        codes: &mut Vec<u8>,
    ) {
        let encoder = &mut self.0;
        encoder.centroid = centroid;
        kernel::vectorized(
            #[inline(always)]
            || {
                encoder.load_row(placed);
                for components in encoder.residual.as_chunks().0 {
                    codes.extend(signs(components));
                }
                let factors = encoder.scan_factors(offset);
                codes.extend(factors.add.to_le_bytes());
                codes.extend(factors.multiply.to_le_bytes());
                codes.extend(factors.error.to_le_bytes());
            },
        );
    }
}

/// Copies a code of [`ScanEncoder`] to a row of a scan block.
pub(crate) fn put_scan_code(code: &[u8], row: usize, block: &mut [u8]) {
    let (signs, &[a, b, c, d, e, f, g, h]) = code
        .split_last_chunk::<SCAN_FACTOR_BYTES>()
        .expect("a scan code ends with its factors");
    let (planes, factors) = block.split_at_mut(signs.len() * BLOCK_ROWS);
    for (plane, byte) in planes.as_chunks_mut::<BLOCK_ROWS>().0.iter_mut().zip(signs) {
        plane[plane_position(row)] = *byte;
    }
    let row_factors = ScanFactors {
        add: f32::from_le_bytes([a, b, c, d]),
        multiply: u16::from_le_bytes([e, f]),
        error: u16::from_le_bytes([g, h]),
    };
    row_factors.write(row, factors);
}

/// Copies a row of one scan block to a row of another.
pub(crate) fn copy_scan_code(from: &[u8], from_row: usize, to: &mut [u8], to_row: usize) {
    let (from_planes, from_factors) = from.split_at(from.len() - FACTOR_BYTES);
    let (to_planes, to_factors) = to.split_at_mut(from_planes.len());
    let (from_position, to_position) = (plane_position(from_row), plane_position(to_row));
    let to_planes = to_planes.as_chunks_mut::<BLOCK_ROWS>().0.iter_mut();
    for (to_plane, from_plane) in to_planes.zip(from_planes.as_chunks::<BLOCK_ROWS>().0) {
        to_plane[to_position] = from_plane[from_position];
    }
    let (adds, halves) = from_factors.split_at(4 * BLOCK_ROWS);
    let half =
        |start: usize| u16::from_le_bytes(halves.as_chunks().0[start + half_position(from_row)]);
    let row_factors = ScanFactors {
        add: f32::from_le_bytes(adds.as_chunks().0[from_row]),
        multiply: half(0),
        error: half(BLOCK_ROWS),
    };
    row_factors.write(to_row, to_factors);
}

/// Whether a row of a scan block is in use.
pub(crate) fn has_scan_code(block: &[u8], row: usize) -> bool {
    let adds = block[block.len() - FACTOR_BYTES..].as_chunks().0;
    f32::from_le_bytes(adds[row]) != f32::INFINITY
}

/// The `error` factor of a row of a scan block.
#[inline]
pub(crate) fn scan_error(block: &[u8], row: usize) -> f32 {
    let errors = block[block.len() - 2 * BLOCK_ROWS..].as_chunks().0;
    from_bf16(u16::from_le_bytes(errors[half_position(row)]))
}

/// Appends a row code of `point` around `centre`, and moves the point to where that code decodes. The code then gives its exact
/// distance from any query, so other codes can be relative to it.
pub(crate) fn snap(centre: &[f32], point: &mut [f32], bits: RowCodeBits, codes: &mut Vec<u8>) {
    let (start, mut encoder) = (codes.len(), Encoder::new(centre));
    encoder.load_row(point);
    encoder.append_row_code(bits, 0.0, codes);
    decode(&codes[start..], point);
    let add = encoder.dot(point, point) + 2.0 * encoder.dot(point, centre);
    let factors = codes.len() - ROW_FACTOR_BYTES;
    codes[factors..][..4].copy_from_slice(&add.to_le_bytes());
    point.iter_mut().zip(centre).for_each(|(x, c)| *x += c);
}

/// Overwrites `point` with the one that [`snap`] has encoded around `centre`.
pub(crate) fn decode_point(centre: &[f32], code: &[u8], point: &mut [f32]) {
    decode(code, point);
    point.iter_mut().zip(centre).for_each(|(x, c)| *x += c);
}
