//! The specification of the kernels over codes, in plain Rust.
//!
//! Sums are exact integers. Later steps round as [`Bound`] specifies, one fused multiply-add per line, so that every
//! instruction set selects the same survivors.

use super::{
    BLOCK_ROWS, Bound, ByteTable, CodeKernels, FACTOR_BYTES, Line, Lookahead, LookupTables,
    half_position, plane_position,
};

pub(in crate::kernel) static SCALAR: CodeKernels = CodeKernels {
    lookup_tables: nibble_tables,
    lookup_lines: nibble_table_lines,
    survivors,
    product_4,
    product_8,
};

/// Builds 16-entry tables for the low and high nibble of each byte; a line covers two planes.
pub(super) fn nibble_tables(tables: &[ByteTable]) -> LookupTables {
    let mut lines = vec![Line([0; 64]); tables.len().div_ceil(2)];
    let halves = lines.iter_mut().flat_map(|line| line.0.as_chunks_mut().0);
    for (table, entries) in tables.iter().zip(halves) {
        let entries: &mut [u8; 32] = entries;
        let (low, high) = entries.split_at_mut(16);
        low.copy_from_slice(&table.low);
        for (bits, entry) in high.iter_mut().enumerate() {
            *entry = table.middle[bits % 4] + table.high[bits / 4];
        }
    }
    lines.into()
}

/// The number of lines that `nibble_tables` returns.
pub(super) fn nibble_table_lines(planes: usize) -> usize {
    planes.div_ceil(2)
}

fn survivors(
    planes: &[[u8; 64]],
    factors: &[u8; FACTOR_BYTES],
    lookup_tables: &[Line<[u8; 64]>],
    bound: &Bound,
    _: Lookahead,
    estimates: &mut [f32; BLOCK_ROWS],
) -> u64 {
    let mut sums = [0_u32; BLOCK_ROWS];
    let tables = lookup_tables
        .iter()
        .flat_map(|line| line.0.as_chunks::<32>().0);
    for (plane, table) in planes.iter().zip(tables) {
        for (row, sum) in sums.iter_mut().enumerate() {
            let byte = plane[plane_position(row)];
            let (low, high) = (usize::from(byte % 16), usize::from(byte / 16));
            *sum += u32::from(table[low]) + u32::from(table[16 + high]);
        }
    }
    let (add, halves) = factors.split_at(4 * BLOCK_ROWS);
    let (multiply, error) = halves.split_at(2 * BLOCK_ROWS);
    let (add, multiply, error) = (
        add.as_chunks().0,
        multiply.as_chunks().0,
        error.as_chunks().0,
    );
    let mut survivors = 0;
    for (row, sum) in sums.into_iter().enumerate() {
        let half = half_position(row);
        let t = (sum as f32).mul_add(bound.scale, bound.offset);
        let estimate = from_bf16(multiply[half]).mul_add(t, f32::from_le_bytes(add[row]));
        let lower_bound = from_bf16(error[half]).mul_add(-bound.margin, estimate);
        estimates[row] = estimate;
        survivors |= u64::from(lower_bound < bound.limit) << row;
    }
    survivors
}

/// A `bf16` is the upper half of an `f32`.
fn from_bf16(bytes: [u8; 2]) -> f32 {
    f32::from_bits(u32::from(u16::from_le_bytes(bytes)) << 16)
}

fn product_4(levels: &[Line<[i16; 32]>], codes: &[u8]) -> i64 {
    let pairs = levels.as_chunks::<2>().0.iter();
    let products =
        pairs
            .zip(codes.as_chunks::<32>().0)
            .map(|([first_levels, second_levels], codes)| {
                let nibbles = |shift: u16| {
                    let lanes = codes.as_chunks().0.iter();
                    lanes.map(move |lane| (u16::from_le_bytes(*lane) >> shift & 15) as u8)
                };
                sum(&first_levels.0, nibbles(0).chain(nibbles(4)))
                    + sum(&second_levels.0, nibbles(8).chain(nibbles(12)))
            });
    products.sum()
}

fn product_8(levels: &[Line<[i16; 32]>], codes: &[u8]) -> i64 {
    let lines = levels.iter().zip(codes.as_chunks::<32>().0);
    lines
        .map(|(levels, codes)| sum(&levels.0, codes.iter().copied()))
        .sum()
}

fn sum(levels: &[i16; 32], codes: impl Iterator<Item = u8>) -> i64 {
    let terms = levels.iter().zip(codes);
    terms
        .map(|(level, code)| i64::from(*level) * i64::from(code))
        .sum()
}
