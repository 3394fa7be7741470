//! Quantization of a cluster's rows.
//!
//! With the residual `r` of `n` dimensions, its signs `s` and a query `q`, the squared distance is
//! `|r|^2 + |q - c|^2 - 2 r.(q - c)`, and `r.(q - c)` is estimated by `f s.(q - c)` with `f = |r|^2 / r.s`. The part of
//! `s` that is orthogonal to `r` has a uniformly random direction after rotation: the estimate is unbiased, and
//! its standard deviation is `|q - c| |r| sqrt((1 - a^2) / (a^2 (n - 1)))`, `a` being the cosine between `r` and `s`
//! (RaBitQ, Gao and Long 2024, theorem 3.2). The same holds for a point of a finer grid in place of `s`.
//!
//! The query-independent factors are stored: `add` and `multiply` of both codes, and `error` of the scan code.

use super::round::{from_bf16, max_abs, nearest, nearest_bf16, nearest_bits, upper_bf16};
use super::space::Space;
use crate::kernel::{
    self, Kernels,
    codes::{BLOCK_ROWS, FACTOR_BYTES, half_position, plane_position},
};

/// Minimum ratio of a row's `error` to the magnitude of its `multiply`; typically about 0.3. Queries rely on it to allow for
/// the rounding error of their tables, which grows with `multiply`.
pub(super) const ERROR_RATIO_MIN: f32 = 0.2;

/// `add` and `multiply` as `f32` at the end of a row code.
pub(super) const ROW_FACTOR_BYTES: usize = 8;

/// Bits per component of a row code.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RowCodeBits {
    /// Half a byte.
    Four,
    /// A byte.
    Eight,
}

impl RowCodeBits {
    /// The number of bits.
    pub fn count(self) -> u32 {
        match self {
            Self::Four => 4,
            Self::Eight => 8,
        }
    }

    /// Bytes of the code of one row: its components, then 8 bytes of factors.
    pub fn row_bytes(self, padded_dims: usize) -> usize {
        let component_bytes = match self {
            Self::Four => padded_dims / 2,
            Self::Eight => padded_dims,
        };
        component_bytes + ROW_FACTOR_BYTES
    }

    /// Quantization levels per sign.
    fn levels_per_sign(self) -> f32 {
        match self {
            Self::Four => 8.0,
            Self::Eight => 128.0,
        }
    }

    /// Maximum quantization step, in standard deviations of the components. Optimal for normally distributed components (Max
    /// 1960), which the rotation produces.
    pub fn step(self) -> f32 {
        match self {
            Self::Four => 0.3352,
            Self::Eight => 0.0308,
        }
    }
}

/// Bytes of the scan blocks of a cluster of `rows` rows.
pub fn scan_bytes(rows: usize, padded_dims: usize) -> usize {
    rows.div_ceil(BLOCK_ROWS) * (padded_dims / 8 * BLOCK_ROWS + FACTOR_BYTES)
}

/// Appends the scan blocks and the row codes of one cluster.
///
/// `placed` is `[rows, padded_dims]` and `centroid` `[padded_dims]`, both placed in `space`. `scan` grows by
/// [`scan_bytes`], `codes` by [`RowCodeBits::row_bytes`] per row, both in the order of rows. The bytes are the same on every
/// processor.
///
/// # Panics
/// If `centroid` or a row has the wrong length.
pub fn encode_cluster(
    space: &Space,
    centroid: &[f32],
    placed: &[f32],
    bits: RowCodeBits,
    scan: &mut Vec<u8>,
    codes: &mut Vec<u8>,
) {
    let dims = space.padded_dims();
    assert_eq!(centroid.len(), dims, "a centroid has padded dimensions");
    assert_eq!(placed.len() % dims, 0, "rows have padded dimensions");
    let mut encoder = Encoder::new(centroid);
    codes.reserve(placed.len() / dims * bits.row_bytes(dims));
    for rows in placed.chunks(BLOCK_ROWS * dims) {
        let (planes, factors) = push_block(dims, scan);
        for (row, placed) in rows.chunks_exact(dims).enumerate() {
            kernel::vectorized(
                #[inline(always)]
                || {
                    encoder.load_row(placed);
                    let offset = space.distance_offset(placed);
                    encoder.write_signs(row, planes);
                    encoder.scan_factors(offset).write(row, factors);
                    encoder.append_row_code(bits, offset, codes);
                },
            );
        }
    }
}

/// The components of a row code, its `add` and its `multiply`.
///
/// # Panics
/// Panics on bytes too short for a row code.
#[inline]
pub(super) fn split_row_code(code: &[u8]) -> (&[u8], f32, f32) {
    let (components, factors) = code
        .split_last_chunk::<ROW_FACTOR_BYTES>()
        .expect("a row code ends with its factors");
    let [a, b, c, d, e, f, g, h] = *factors;
    let (add, multiply) = ([a, b, c, d], [e, f, g, h]);
    (
        components,
        f32::from_le_bytes(add),
        f32::from_le_bytes(multiply),
    )
}

/// Appends an empty scan block and returns its planes and factors.
fn push_block(dims: usize, scan: &mut Vec<u8>) -> (&mut [u8], &mut [u8]) {
    let start = scan.len();
    scan.resize(start + scan_bytes(BLOCK_ROWS, dims), 0);
    clear_block(&mut scan[start..])
}

/// Marks all rows of a zeroed scan block as absent, and returns its planes and factors.
pub(crate) fn clear_block(block: &mut [u8]) -> (&mut [u8], &mut [u8]) {
    let (planes, factors) = block.split_at_mut(block.len() - FACTOR_BYTES);
    let padding_factor = f32::INFINITY.to_le_bytes();
    factors.as_chunks_mut().0[..BLOCK_ROWS].fill(padding_factor);
    (planes, factors)
}

/// Adds a bias to the estimates of each row of a scan block.
pub(crate) fn add_biases(block: &mut [u8], biases: impl Iterator<Item = f32>) {
    let factors_start = block.len() - FACTOR_BYTES;
    let adds = &mut block[factors_start..].as_chunks_mut().0[..BLOCK_ROWS];
    for (add, bias) in adds.iter_mut().zip(biases) {
        *add = (f32::from_le_bytes(*add) + bias).to_le_bytes();
    }
}

/// The quantization step of a row code.
#[inline]
pub fn step(code: &[u8]) -> f32 {
    let (_, _, multiply) = split_row_code(code);
    0.5 * multiply.abs()
}

/// Decodes a row code into `residual`, `[padded_dims]`.
pub(crate) fn decode(code: &[u8], residual: &mut [f32]) {
    let (levels, _, multiply) = split_row_code(code);
    let factor = -0.5 * multiply;
    if levels.len() == residual.len() {
        for (component, level) in residual.iter_mut().zip(levels) {
            *component = factor * (f32::from(*level) - 127.5);
        }
    } else {
        for (components_out, levels) in residual
            .as_chunks_mut::<64>()
            .0
            .iter_mut()
            .zip(levels.as_chunks::<32>().0)
        {
            for (quarter, components_out) in components_out
                .as_chunks_mut::<16>()
                .0
                .iter_mut()
                .enumerate()
            {
                for (component, packed_levels) in
                    components_out.iter_mut().zip(levels.as_chunks::<2>().0)
                {
                    let level = u16::from_le_bytes(*packed_levels) >> (4 * quarter) & 15;
                    *component = factor * (f32::from(level) - 7.5);
                }
            }
        }
    }
}

/// A row encoder with reusable buffers.
pub(super) struct Encoder<'a> {
    kernels: &'static Kernels,
    pub(super) centroid: &'a [f32],
    pub(super) residual: Vec<f32>,
    /// Squared norm of the residual. On underflow it is 0 and the row is treated as the centroid.
    norm_squared: f32,
    /// The quantized residual: signs or levels.
    grid: Vec<f32>,
}

impl<'a> Encoder<'a> {
    pub(super) fn new(centroid: &'a [f32]) -> Self {
        Self {
            kernels: kernel::active(),
            centroid,
            residual: vec![0.0; centroid.len()],
            norm_squared: 0.0,
            grid: vec![0.0; centroid.len()],
        }
    }

    /// Loads the next row and computes its residual.
    #[inline(always)]
    pub(super) fn load_row(&mut self, placed: &[f32]) {
        let components = placed.iter().zip(self.centroid);
        for (component, (y, c)) in self.residual.iter_mut().zip(components) {
            *component = y - c;
        }
        self.norm_squared = self.dot(&self.residual, &self.residual);
    }

    #[inline(always)]
    pub(super) fn dot(&self, a: &[f32], b: &[f32]) -> f32 {
        let mut dot = [0.0];
        self.kernels.dot(a, b, &mut dot);
        dot[0]
    }

    /// Writes the signs of the residual into a block's planes.
    #[inline(always)]
    fn write_signs(&self, row: usize, planes: &mut [u8]) {
        let position = plane_position(row);
        let planes = planes
            .as_chunks_mut::<BLOCK_ROWS>()
            .0
            .as_chunks_mut::<4>()
            .0;
        for (planes, components) in planes.iter_mut().zip(self.residual.as_chunks::<32>().0) {
            for (plane, byte) in planes.iter_mut().zip(signs(components)) {
                plane[position] = byte;
            }
        }
    }

    #[inline(always)]
    pub(super) fn scan_factors(&mut self, offset: f32) -> ScanFactors {
        if self.norm_squared == 0.0 {
            return ScanFactors {
                add: offset,
                multiply: 0,
                error: 0,
            };
        }
        for (sign, r) in self.grid.iter_mut().zip(&self.residual) {
            *sign = if *r > 0.0 { 1.0 } else { -1.0 };
        }
        let l1_norm = self.dot(&self.grid, &self.residual);
        let multiply = nearest_bf16(-4.0 * self.norm_squared / l1_norm);
        let rounded_multiplier = from_bf16(multiply);
        let dims = self.residual.len() as f32;
        let cosine_squared = l1_norm / self.norm_squared * (l1_norm / dims);
        let variance = (1.0 / cosine_squared - 1.0).max(0.0) / (dims - 1.0);
        let error = 2.0 * (self.norm_squared * variance).sqrt();
        ScanFactors {
            // With the rounded multiplier, so that its rounding costs a share of `r.(q - c)` and not of `r.q`.
            add: self.norm_squared - 0.5 * rounded_multiplier * self.dot(&self.grid, self.centroid)
                + offset,
            multiply,
            error: upper_bf16(error.max(-rounded_multiplier * ERROR_RATIO_MIN)),
        }
    }

    #[inline(always)]
    pub(super) fn append_row_code(&mut self, bits: RowCodeBits, offset: f32, codes: &mut Vec<u8>) {
        let levels = bits.levels_per_sign();
        self.round_to_grid(levels, bits.step());
        let code = |point: f32| nearest_bits(point + (levels - 0.5));
        match bits {
            RowCodeBits::Eight => codes.extend(self.grid.iter().map(|point| code(*point) as u8)),
            RowCodeBits::Four => {
                // As `Kernels::product_4` reads them.
                for points in self.grid.as_chunks::<64>().0 {
                    let mut packed_levels = [[0; 2]; 16];
                    for (position, packed_levels) in packed_levels.iter_mut().enumerate() {
                        let nibble = |quarter: usize| {
                            (code(points[16 * quarter + position]) & 15) << (4 * quarter)
                        };
                        *packed_levels =
                            ((nibble(0) | nibble(1) | nibble(2) | nibble(3)) as u16).to_le_bytes();
                    }
                    codes.extend_from_slice(packed_levels.as_flattened());
                }
            }
        }
        let factor = if self.norm_squared == 0.0 {
            0.0
        } else {
            self.norm_squared / self.dot(&self.grid, &self.residual)
        };
        let centroid_sum = self.dot(&self.grid, self.centroid);
        let add = self.norm_squared + 2.0 * factor * centroid_sum + offset;
        codes.extend(add.to_le_bytes());
        codes.extend((-2.0 * factor).to_le_bytes());
    }

    /// Rounds the residual to the half-integer grid: 0.5, 1.5 and so on, `levels` per sign.
    ///
    /// The optimal scale needs an exhaustive search (Gao et al. 2025); this one is within a few percent of its error in a
    /// fraction of the time.
    #[inline(always)]
    fn round_to_grid(&mut self, levels: f32, step: f32) {
        let deviation = (self.norm_squared / self.residual.len() as f32).sqrt();
        let max_magnitude = max_abs(&self.residual).min(deviation * step * levels);
        let scale = if max_magnitude > 0.0 {
            levels / max_magnitude
        } else {
            0.0
        };
        for (point, r) in self.grid.iter_mut().zip(&self.residual) {
            let level = nearest((r.abs() * scale).min(levels - 0.5) - 0.5);
            *point = if *r > 0.0 { level + 0.5 } else { -level - 0.5 };
        }
    }
}

/// The sign bits of 32 components.
#[inline(always)]
pub(crate) fn signs(components: &[f32; 32]) -> [u8; 4] {
    let mut signs = 0_u32;
    for (bit, r) in components.iter().enumerate() {
        signs |= u32::from(*r > 0.0) << bit;
    }
    signs.to_le_bytes()
}

/// The factors that convert a query's dot product with the signs into a distance.
pub(super) struct ScanFactors {
    pub(super) add: f32,
    pub(super) multiply: u16,
    pub(super) error: u16,
}

impl ScanFactors {
    pub(super) fn write(&self, row: usize, factors: &mut [u8]) {
        let (add, halves) = factors.split_at_mut(4 * BLOCK_ROWS);
        let (multiply, error) = halves.split_at_mut(2 * BLOCK_ROWS);
        let bf16_position = half_position(row);
        add.as_chunks_mut().0[row] = self.add.to_le_bytes();
        multiply.as_chunks_mut().0[bf16_position] = self.multiply.to_le_bytes();
        error.as_chunks_mut().0[bf16_position] = self.error.to_le_bytes();
    }
}
