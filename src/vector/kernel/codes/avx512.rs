//! AVX-512 with BW: 16-entry lookups, 64 rows per register.

use std::arch::x86_64::{
    __m256i, __m512, __m512i, _CMP_LT_OQ, _mm_loadu_si128, _mm256_loadu_si256, _mm512_add_epi8,
    _mm512_add_epi16, _mm512_add_epi32, _mm512_add_epi64, _mm512_and_si512, _mm512_broadcast_i32x4,
    _mm512_broadcast_i64x4, _mm512_castsi512_ps, _mm512_castsi512_si256, _mm512_cmp_ps_mask,
    _mm512_cvtepi32_epi64, _mm512_cvtepi32_ps, _mm512_cvtepu8_epi16, _mm512_extracti64x4_epi64,
    _mm512_fmadd_ps, _mm512_fnmadd_ps, _mm512_loadu_ps, _mm512_loadu_si512, _mm512_madd_epi16,
    _mm512_mask_srli_epi16, _mm512_reduce_add_epi64, _mm512_set1_epi8, _mm512_set1_epi16,
    _mm512_set1_epi32, _mm512_set1_ps, _mm512_setzero_si512, _mm512_shuffle_epi8,
    _mm512_slli_epi16, _mm512_slli_epi32, _mm512_srli_epi16, _mm512_srli_epi32, _mm512_storeu_ps,
    _mm512_sub_epi16,
};

use super::scalar::{nibble_table_lines, nibble_tables};
use super::{BLOCK_ROWS, Bound, CodeKernels, FACTOR_BYTES, Line, Lookahead};

pub(in crate::kernel) static AVX512: CodeKernels = CodeKernels {
    lookup_tables: nibble_tables,
    lookup_lines: nibble_table_lines,
    survivors,
    product_4,
    product_8,
};

/// Table lines, of two planes each, after which the 16-bit sums may overflow.
const LINES_PER_FLUSH: usize = 256;

#[target_feature(enable = "avx512f,avx512bw")]
fn survivors(
    planes: &[[u8; 64]],
    factors: &[u8; FACTOR_BYTES],
    lookup_tables: &[Line<[u8; 64]>],
    bound: &Bound,
    lookahead: Lookahead,
    estimates: &mut [f32; BLOCK_ROWS],
) -> u64 {
    let mut sums = [_mm512_setzero_si512(); 4];
    let plane_chunks = planes.as_chunks::<2>().0.chunks(LINES_PER_FLUSH);
    for (planes, lookup_tables) in plane_chunks.zip(lookup_tables.chunks(LINES_PER_FLUSH)) {
        let mut partial_sums = Sums16::new();
        for (planes, tables) in planes.iter().zip(lookup_tables) {
            lookahead.prefetch(planes);
            partial_sums.add(look_up(planes, tables));
        }
        partial_sums.flush(&mut sums);
    }
    lookahead.prefetch(factors);
    survivors_64(&sums, factors, bound, estimates)
}

/// Adds up the entries of 64 rows in two planes: four of at most 63.
#[inline]
#[target_feature(enable = "avx512f,avx512bw")]
fn look_up([first_plane, second_plane]: &[[u8; 64]; 2], Line(tables): &Line<[u8; 64]>) -> __m512i {
    let (tables, nibble) = (tables.as_chunks::<16>().0, _mm512_set1_epi8(15));
    let (first_plane, second_plane) = (load(first_plane), load(second_plane));
    let first_high = _mm512_and_si512(_mm512_srli_epi16::<4>(first_plane), nibble);
    let second_high = _mm512_and_si512(_mm512_srli_epi16::<4>(second_plane), nibble);
    _mm512_add_epi8(
        _mm512_add_epi8(
            _mm512_shuffle_epi8(broadcast(&tables[0]), _mm512_and_si512(first_plane, nibble)),
            _mm512_shuffle_epi8(broadcast(&tables[1]), first_high),
        ),
        _mm512_add_epi8(
            _mm512_shuffle_epi8(
                broadcast(&tables[2]),
                _mm512_and_si512(second_plane, nibble),
            ),
            _mm512_shuffle_epi8(broadcast(&tables[3]), second_high),
        ),
    )
}

#[inline]
#[target_feature(enable = "avx512f,avx512bw")]
fn broadcast(table: &[u8; 16]) -> __m512i {
    // SAFETY: the array holds the 16 bytes read, and the load requires no alignment.
    _mm512_broadcast_i32x4(unsafe { _mm_loadu_si128(table.as_ptr().cast()) })
}

/// Sums of 64 bytes, each in 16 bits.
pub(super) struct Sums16 {
    /// Lanes of two bytes each, added as one number: wraps around.
    both: __m512i,
    /// The upper bytes alone, used to correct `both` at the end.
    upper: __m512i,
}

impl Sums16 {
    #[inline]
    #[target_feature(enable = "avx512f,avx512bw")]
    pub(super) fn new() -> Self {
        Self {
            both: _mm512_setzero_si512(),
            upper: _mm512_setzero_si512(),
        }
    }

    #[inline]
    #[target_feature(enable = "avx512f,avx512bw")]
    pub(super) fn add(&mut self, bytes: __m512i) {
        self.both = _mm512_add_epi16(self.both, bytes);
        self.upper = _mm512_add_epi16(self.upper, _mm512_srli_epi16::<8>(bytes));
    }

    /// Adds these sums to those of 32 bits, which hold 16 rows per register, in order.
    #[inline]
    #[target_feature(enable = "avx512f,avx512bw")]
    pub(super) fn flush(self, sums: &mut [__m512i; 4]) {
        let low_byte_sums = _mm512_sub_epi16(self.both, _mm512_slli_epi16::<8>(self.upper));
        let low_half = _mm512_set1_epi32(0xffff);
        let wide_sums = [
            _mm512_and_si512(low_byte_sums, low_half),
            _mm512_and_si512(self.upper, low_half),
            _mm512_srli_epi32::<16>(low_byte_sums),
            _mm512_srli_epi32::<16>(self.upper),
        ];
        for (sum, partial_sum) in sums.iter_mut().zip(wide_sums) {
            *sum = _mm512_add_epi32(*sum, partial_sum);
        }
    }
}

/// Turns the sums of a block into estimates, and tests them against the bound.
#[inline]
#[target_feature(enable = "avx512f,avx512bw")]
pub(super) fn survivors_64(
    sums: &[__m512i; 4],
    factors: &[u8; FACTOR_BYTES],
    bound: &Bound,
    estimates: &mut [f32; BLOCK_ROWS],
) -> u64 {
    let (add, halves) = factors.split_at(4 * BLOCK_ROWS);
    let (add, halves) = (add.as_chunks::<64>().0, halves.as_chunks::<64>().0);
    let (estimates, mut survivors) = (estimates.as_chunks_mut().0, 0);
    for half_index in 0..2 {
        let (multiply, error) = (
            bf16_pair(&halves[half_index]),
            bf16_pair(&halves[2 + half_index]),
        );
        let rows = 2 * half_index;
        let low = survivors_16(
            sums[rows],
            &add[rows],
            multiply.0,
            error.0,
            bound,
            &mut estimates[rows],
        );
        let high = survivors_16(
            sums[rows + 1],
            &add[rows + 1],
            multiply.1,
            error.1,
            bound,
            &mut estimates[rows + 1],
        );
        survivors |= (u64::from(low) | u64::from(high) << 16) << (16 * rows);
    }
    survivors
}

#[inline]
#[target_feature(enable = "avx512f,avx512bw")]
fn survivors_16(
    sums: __m512i,
    add: &[u8; 64],
    multiply: __m512,
    error: __m512,
    bound: &Bound,
    estimates: &mut [f32; 16],
) -> u16 {
    // SAFETY: the array holds the 64 bytes read, and the load requires no alignment.
    let add = unsafe { _mm512_loadu_ps(add.as_ptr().cast()) };
    let t = _mm512_fmadd_ps(
        _mm512_cvtepi32_ps(sums),
        _mm512_set1_ps(bound.scale),
        _mm512_set1_ps(bound.offset),
    );
    let estimate = _mm512_fmadd_ps(multiply, t, add);
    // SAFETY: the array has room for the 16 numbers written, and the store requires no alignment.
    unsafe { _mm512_storeu_ps(estimates.as_mut_ptr(), estimate) };
    let lower_bound = _mm512_fnmadd_ps(error, _mm512_set1_ps(bound.margin), estimate);
    _mm512_cmp_ps_mask::<_CMP_LT_OQ>(lower_bound, _mm512_set1_ps(bound.limit))
}

#[target_feature(enable = "avx512f,avx512bw")]
pub(super) fn product_4(levels: &[Line<[i16; 32]>], codes: &[u8]) -> i64 {
    let mut sums = _mm512_setzero_si512();
    let pairs = levels.as_chunks::<2>().0.iter();
    for ([first_levels, second_levels], codes) in pairs.zip(codes.as_chunks::<32>().0) {
        let codes = _mm512_broadcast_i64x4(load_half(codes));
        sums = add_products(sums, first_levels, low_nibbles(codes));
        sums = add_products(
            sums,
            second_levels,
            low_nibbles(_mm512_srli_epi16::<8>(codes)),
        );
    }
    sum_lanes(sums)
}

#[target_feature(enable = "avx512f,avx512bw")]
pub(super) fn product_8(levels: &[Line<[i16; 32]>], codes: &[u8]) -> i64 {
    let mut sums = _mm512_setzero_si512();
    for (levels, codes) in levels.iter().zip(codes.as_chunks::<32>().0) {
        sums = add_products(sums, levels, _mm512_cvtepu8_epi16(load_half(codes)));
    }
    sum_lanes(sums)
}

/// Extracts the first nibble of each 16-bit lane in the lower half of the register, and the second in the upper half.
#[inline]
#[target_feature(enable = "avx512f,avx512bw")]
fn low_nibbles(codes: __m512i) -> __m512i {
    let shifted_codes = _mm512_mask_srli_epi16::<4>(codes, 0xffff_0000, codes);
    _mm512_and_si512(shifted_codes, _mm512_set1_epi16(15))
}

/// Adds products in pairs: a lane grows by `2 * 255 * LEVEL_MAX` at most, and has room for 514 of those.
#[inline]
#[target_feature(enable = "avx512f,avx512bw")]
fn add_products(sums: __m512i, levels: &Line<[i16; 32]>, codes: __m512i) -> __m512i {
    // SAFETY: the array holds the 64 bytes read, and the load requires no alignment.
    let levels = unsafe { _mm512_loadu_si512(levels.0.as_ptr().cast()) };
    _mm512_add_epi32(sums, _mm512_madd_epi16(levels, codes))
}

#[inline]
#[target_feature(enable = "avx512f,avx512bw")]
fn sum_lanes(sums: __m512i) -> i64 {
    _mm512_reduce_add_epi64(_mm512_add_epi64(
        _mm512_cvtepi32_epi64(_mm512_castsi512_si256(sums)),
        _mm512_cvtepi32_epi64(_mm512_extracti64x4_epi64::<1>(sums)),
    ))
}

#[inline]
#[target_feature(enable = "avx512f,avx512bw")]
pub(super) fn load(bytes: &[u8; 64]) -> __m512i {
    // SAFETY: the array holds the 64 bytes read, and the load requires no alignment.
    unsafe { _mm512_loadu_si512(bytes.as_ptr().cast()) }
}

#[inline]
#[target_feature(enable = "avx512f,avx512bw")]
fn load_half(bytes: &[u8; 32]) -> __m256i {
    // SAFETY: the array holds the 32 bytes read, and the load requires no alignment.
    unsafe { _mm256_loadu_si256(bytes.as_ptr().cast()) }
}

/// Unpacks the lower and upper `bf16` of each `u32`; a `bf16` is the upper half of an `f32`.
#[inline]
#[target_feature(enable = "avx512f,avx512bw")]
fn bf16_pair(halves: &[u8; 64]) -> (__m512, __m512) {
    let halves = load(halves);
    let upper = _mm512_and_si512(halves, _mm512_set1_epi32(!0xffff));
    (
        _mm512_castsi512_ps(_mm512_slli_epi32::<16>(halves)),
        _mm512_castsi512_ps(upper),
    )
}
