//! AVX2 with FMA: 16-entry lookups, 32 rows per register.

use std::arch::x86_64::{
    __m128i, __m256, __m256i, _CMP_LT_OQ, _mm_loadu_si128, _mm256_add_epi8, _mm256_add_epi16,
    _mm256_add_epi32, _mm256_add_epi64, _mm256_and_si256, _mm256_broadcastsi128_si256,
    _mm256_castsi256_ps, _mm256_castsi256_si128, _mm256_cmp_ps, _mm256_cvtepi32_epi64,
    _mm256_cvtepi32_ps, _mm256_cvtepu8_epi16, _mm256_extract_epi64, _mm256_extracti128_si256,
    _mm256_fmadd_ps, _mm256_fnmadd_ps, _mm256_loadu_ps, _mm256_loadu_si256, _mm256_madd_epi16,
    _mm256_movemask_ps, _mm256_set1_epi8, _mm256_set1_epi16, _mm256_set1_epi32, _mm256_set1_ps,
    _mm256_setzero_si256, _mm256_shuffle_epi8, _mm256_slli_epi16, _mm256_slli_epi32,
    _mm256_srli_epi16, _mm256_srli_epi32, _mm256_storeu_ps, _mm256_sub_epi16,
};

use super::scalar::{nibble_table_lines, nibble_tables};
use super::{BLOCK_ROWS, Bound, CodeKernels, FACTOR_BYTES, Line, Lookahead};

pub(in crate::kernel) static AVX2: CodeKernels = CodeKernels {
    lookup_tables: nibble_tables,
    lookup_lines: nibble_table_lines,
    survivors,
    product_4,
    product_8,
};

/// Table lines, of two planes each, after which the 16-bit sums may overflow.
const LINES_PER_FLUSH: usize = 256;

#[target_feature(enable = "avx2,fma")]
fn survivors(
    planes: &[[u8; 64]],
    factors: &[u8; FACTOR_BYTES],
    lookup_tables: &[Line<[u8; 64]>],
    bound: &Bound,
    lookahead: Lookahead,
    estimates: &mut [f32; BLOCK_ROWS],
) -> u64 {
    let planes = planes.as_chunks::<2>().0;
    let index = planes.len().min(LINES_PER_FLUSH);
    let mut sums = sums(&planes[..index], &lookup_tables[..index], lookahead);
    for (planes, lookup_tables) in planes[index..]
        .chunks(LINES_PER_FLUSH)
        .zip(lookup_tables[index..].chunks(LINES_PER_FLUSH))
    {
        for (sum, partial_sum) in sums
            .iter_mut()
            .zip(self::sums(planes, lookup_tables, lookahead))
        {
            *sum = _mm256_add_epi32(*sum, partial_sum);
        }
    }
    lookahead.prefetch(factors);
    let (add, halves) = factors.split_at(4 * BLOCK_ROWS);
    let (add, halves) = (add.as_chunks::<32>().0, halves.as_chunks::<32>().0);
    let (estimates, mut survivors) = (estimates.as_chunks_mut().0, 0);
    for index in 0..4 {
        let (multiply, error) = (bf16_pair(&halves[index]), bf16_pair(&halves[4 + index]));
        let rows = index % 2 + index / 2 * 4;
        let low = survivors_8(
            sums[rows],
            &add[rows],
            multiply.0,
            error.0,
            bound,
            &mut estimates[rows],
        );
        let high = survivors_8(
            sums[rows + 2],
            &add[rows + 2],
            multiply.1,
            error.1,
            bound,
            &mut estimates[rows + 2],
        );
        survivors |= (u64::from(low) | u64::from(high) << 16) << (8 * rows);
    }
    survivors
}

/// Sums of rows, 8 per register, in order.
#[inline]
#[target_feature(enable = "avx2,fma")]
fn sums(
    planes: &[[[u8; 64]; 2]],
    lookup_tables: &[Line<[u8; 64]>],
    lookahead: Lookahead,
) -> [__m256i; 8] {
    let (mut first_32, mut last_32) = (Sums16::new(), Sums16::new());
    for (pair @ [first_plane, second_plane], Line(entries)) in planes.iter().zip(lookup_tables) {
        lookahead.prefetch(pair);
        let tables = entries.as_chunks::<16>().0;
        let tables = [
            broadcast(&tables[0]),
            broadcast(&tables[1]),
            broadcast(&tables[2]),
            broadcast(&tables[3]),
        ];
        let (first_plane, second_plane) = (
            first_plane.as_chunks::<32>().0,
            second_plane.as_chunks::<32>().0,
        );
        first_32.add(look_up(&first_plane[0], &second_plane[0], &tables));
        last_32.add(look_up(&first_plane[1], &second_plane[1], &tables));
    }
    let ([a, c, e, g], [b, d, f, h]) = (first_32.widened(), last_32.widened());
    [a, b, c, d, e, f, g, h]
}

/// Sums of 32 bytes, each in 16 bits.
struct Sums16 {
    /// Lanes of two bytes each, added as one number: wraps around.
    both: __m256i,
    /// The upper bytes alone, used to correct `both` at the end.
    upper: __m256i,
}

impl Sums16 {
    #[inline]
    #[target_feature(enable = "avx2,fma")]
    fn new() -> Self {
        Self {
            both: _mm256_setzero_si256(),
            upper: _mm256_setzero_si256(),
        }
    }

    #[inline]
    #[target_feature(enable = "avx2,fma")]
    fn add(&mut self, bytes: __m256i) {
        self.both = _mm256_add_epi16(self.both, bytes);
        self.upper = _mm256_add_epi16(self.upper, _mm256_srli_epi16::<8>(bytes));
    }

    /// Sums of the first byte of each four, of the second, third and last.
    #[inline]
    #[target_feature(enable = "avx2,fma")]
    fn widened(self) -> [__m256i; 4] {
        let low_half = _mm256_set1_epi32(0xffff);
        let low_byte_sums = _mm256_sub_epi16(self.both, _mm256_slli_epi16::<8>(self.upper));
        [
            _mm256_and_si256(low_byte_sums, low_half),
            _mm256_and_si256(self.upper, low_half),
            _mm256_srli_epi32::<16>(low_byte_sums),
            _mm256_srli_epi32::<16>(self.upper),
        ]
    }
}

/// Adds up the entries of 32 rows in two planes: four of at most 63.
#[inline]
#[target_feature(enable = "avx2,fma")]
fn look_up(first_plane: &[u8; 32], second_plane: &[u8; 32], tables: &[__m256i; 4]) -> __m256i {
    let nibble = _mm256_set1_epi8(15);
    let (first_plane, second_plane) = (load(first_plane), load(second_plane));
    let first_high = _mm256_and_si256(_mm256_srli_epi16::<4>(first_plane), nibble);
    let second_high = _mm256_and_si256(_mm256_srli_epi16::<4>(second_plane), nibble);
    _mm256_add_epi8(
        _mm256_add_epi8(
            _mm256_shuffle_epi8(tables[0], _mm256_and_si256(first_plane, nibble)),
            _mm256_shuffle_epi8(tables[1], first_high),
        ),
        _mm256_add_epi8(
            _mm256_shuffle_epi8(tables[2], _mm256_and_si256(second_plane, nibble)),
            _mm256_shuffle_epi8(tables[3], second_high),
        ),
    )
}

#[inline]
#[target_feature(enable = "avx2,fma")]
fn survivors_8(
    sums: __m256i,
    add: &[u8; 32],
    multiply: __m256,
    error: __m256,
    bound: &Bound,
    estimates: &mut [f32; 8],
) -> u8 {
    // SAFETY: the array holds the 32 bytes read, and the load requires no alignment.
    let add = unsafe { _mm256_loadu_ps(add.as_ptr().cast()) };
    let t = _mm256_fmadd_ps(
        _mm256_cvtepi32_ps(sums),
        _mm256_set1_ps(bound.scale),
        _mm256_set1_ps(bound.offset),
    );
    let estimate = _mm256_fmadd_ps(multiply, t, add);
    // SAFETY: the array has room for the 8 numbers written, and the store requires no alignment.
    unsafe { _mm256_storeu_ps(estimates.as_mut_ptr(), estimate) };
    let lower_bound = _mm256_fnmadd_ps(error, _mm256_set1_ps(bound.margin), estimate);
    let survives = _mm256_cmp_ps::<_CMP_LT_OQ>(lower_bound, _mm256_set1_ps(bound.limit));
    _mm256_movemask_ps(survives) as u8
}

#[target_feature(enable = "avx2,fma")]
fn product_4(levels: &[Line<[i16; 32]>], codes: &[u8]) -> i64 {
    let mut sums = [_mm256_setzero_si256(); 2];
    let nibble = _mm256_set1_epi16(15);
    let pairs = levels.as_chunks::<2>().0.iter();
    for ([first_levels, second_levels], codes) in pairs.zip(codes.as_chunks::<32>().0) {
        let (first_levels, second_levels) =
            (first_levels.0.as_chunks().0, second_levels.0.as_chunks().0);
        let codes = load(codes);
        let codes_4 = _mm256_srli_epi16::<4>(codes);
        let codes_8 = _mm256_srli_epi16::<8>(codes);
        sums[0] = add_products(sums[0], &first_levels[0], _mm256_and_si256(codes, nibble));
        sums[1] = add_products(sums[1], &first_levels[1], _mm256_and_si256(codes_4, nibble));
        sums[0] = add_products(
            sums[0],
            &second_levels[0],
            _mm256_and_si256(codes_8, nibble),
        );
        sums[1] = add_products(sums[1], &second_levels[1], _mm256_srli_epi16::<12>(codes));
    }
    sum_lanes(sums)
}

#[target_feature(enable = "avx2,fma")]
fn product_8(levels: &[Line<[i16; 32]>], codes: &[u8]) -> i64 {
    let mut sums = [_mm256_setzero_si256(); 2];
    for (levels, codes) in levels.iter().zip(codes.as_chunks::<32>().0) {
        let (levels, codes) = (levels.0.as_chunks().0, codes.as_chunks::<16>().0);
        for index in 0..2 {
            let codes = _mm256_cvtepu8_epi16(load_half(&codes[index]));
            sums[index] = add_products(sums[index], &levels[index], codes);
        }
    }
    sum_lanes(sums)
}

/// Adds products in pairs: a lane grows by `2 * 255 * LEVEL_MAX` at most, and has room for 514 of those.
#[inline]
#[target_feature(enable = "avx2,fma")]
fn add_products(sums: __m256i, levels: &[i16; 16], codes: __m256i) -> __m256i {
    // SAFETY: the array holds the 32 bytes read, and the load requires no alignment.
    let levels = unsafe { _mm256_loadu_si256(levels.as_ptr().cast()) };
    _mm256_add_epi32(sums, _mm256_madd_epi16(levels, codes))
}

#[inline]
#[target_feature(enable = "avx2,fma")]
fn sum_lanes([a, b]: [__m256i; 2]) -> i64 {
    let sum = _mm256_add_epi64(
        _mm256_add_epi64(
            _mm256_cvtepi32_epi64(_mm256_castsi256_si128(a)),
            _mm256_cvtepi32_epi64(_mm256_extracti128_si256::<1>(a)),
        ),
        _mm256_add_epi64(
            _mm256_cvtepi32_epi64(_mm256_castsi256_si128(b)),
            _mm256_cvtepi32_epi64(_mm256_extracti128_si256::<1>(b)),
        ),
    );
    _mm256_extract_epi64::<0>(sum)
        + _mm256_extract_epi64::<1>(sum)
        + _mm256_extract_epi64::<2>(sum)
        + _mm256_extract_epi64::<3>(sum)
}

#[inline]
#[target_feature(enable = "avx2,fma")]
fn load(bytes: &[u8; 32]) -> __m256i {
    // SAFETY: the array holds the 32 bytes read, and the load requires no alignment.
    unsafe { _mm256_loadu_si256(bytes.as_ptr().cast()) }
}

#[inline]
#[target_feature(enable = "avx2,fma")]
fn load_half(bytes: &[u8; 16]) -> __m128i {
    // SAFETY: the array holds the 16 bytes read, and the load requires no alignment.
    unsafe { _mm_loadu_si128(bytes.as_ptr().cast()) }
}

#[inline]
#[target_feature(enable = "avx2,fma")]
fn broadcast(table: &[u8; 16]) -> __m256i {
    _mm256_broadcastsi128_si256(load_half(table))
}

/// Unpacks the lower and upper `bf16` of each `u32`; a `bf16` is the upper half of an `f32`.
#[inline]
#[target_feature(enable = "avx2,fma")]
fn bf16_pair(halves: &[u8; 32]) -> (__m256, __m256) {
    let halves = load(halves);
    let upper = _mm256_and_si256(halves, _mm256_set1_epi32(!0xffff));
    (
        _mm256_castsi256_ps(_mm256_slli_epi32::<16>(halves)),
        _mm256_castsi256_ps(upper),
    )
}
