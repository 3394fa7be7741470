//! AVX-512 with VBMI: 64-entry lookups, 64 rows per register.
//!
//! A lookup uses the low 6 bits of each byte. Planes are processed in threes: one direct lookup each, and a fourth indexed by
//! the upper 2 bits of all three.

use std::arch::x86_64::{
    __m256i, __m512, __m512i, _CMP_LT_OQ, _mm256_loadu_si256, _mm512_add_epi8, _mm512_add_epi16,
    _mm512_add_epi32, _mm512_add_epi64, _mm512_and_si512, _mm512_broadcast_i64x4,
    _mm512_castsi512_ps, _mm512_castsi512_si256, _mm512_cmp_ps_mask, _mm512_cvtepi32_epi64,
    _mm512_cvtepi32_ps, _mm512_cvtepu8_epi16, _mm512_extracti64x4_epi64, _mm512_fmadd_ps,
    _mm512_fnmadd_ps, _mm512_loadu_ps, _mm512_loadu_si512, _mm512_madd_epi16,
    _mm512_mask_srli_epi16, _mm512_permutexvar_epi8, _mm512_reduce_add_epi64, _mm512_set1_epi8,
    _mm512_set1_epi16, _mm512_set1_epi32, _mm512_set1_ps, _mm512_setzero_si512, _mm512_slli_epi16,
    _mm512_slli_epi32, _mm512_srli_epi16, _mm512_srli_epi32, _mm512_sub_epi16,
    _mm512_ternarylogic_epi32,
};

use super::{BLOCK_ROWS, Bound, ByteTable, CodeKernels, FACTOR_BYTES, Line, LookupTables};

pub(in crate::kernel) static AVX512_VBMI: CodeKernels = CodeKernels {
    lookup_tables,
    lookup_lines: |planes| 4 * planes.div_ceil(3),
    survivors,
    product_4,
    product_8,
};

/// Steps, of three planes each, after which the 16-bit sums may overflow.
const STEPS_PER_FLUSH: usize = 256;

/// The bits of `a` where `mask` is set, those of `b` elsewhere.
const SELECT: i32 = 0xca;

/// Builds four tables per three planes: one for the low bits of each, one for their combined high bits.
fn lookup_tables(tables: &[ByteTable]) -> LookupTables {
    const ABSENT: ByteTable = ByteTable {
        low: [0; 16],
        middle: [0; 4],
        high: [0; 4],
    };
    let mut lines = Vec::with_capacity(4 * tables.len().div_ceil(3));
    for tables in tables.chunks(3) {
        let planes = [0, 1, 2].map(|plane| tables.get(plane).unwrap_or(&ABSENT));
        lines.extend(planes.map(|table| combine_tables(&table.low, &table.middle)));
        let [first, second, third] = planes.map(|table| table.high);
        let first_two = std::array::from_fn(|bits| first[bits % 4] + second[bits / 4]);
        lines.push(combine_tables(&first_two, &third));
    }
    lines.into()
}

/// Builds a 6-bit table by adding the tables for the first 4 and the last 2 bits.
fn combine_tables(first: &[u8; 16], last: &[u8; 4]) -> Line<[u8; 64]> {
    let mut line = [0; 64];
    for (entries, last) in line.as_chunks_mut::<16>().0.iter_mut().zip(last) {
        *entries = first.map(|first| first + last);
    }
    Line(line)
}

#[target_feature(enable = "avx512f,avx512bw,avx512vbmi")]
fn survivors(
    planes: &[[u8; 64]],
    factors: &[u8; FACTOR_BYTES],
    lookup_tables: &[Line<[u8; 64]>],
    bound: &Bound,
) -> u64 {
    let tables = lookup_tables.as_chunks::<4>().0;
    let at = tables.len().min(STEPS_PER_FLUSH);
    let planes_at = planes.len().min(3 * STEPS_PER_FLUSH);
    let mut sums = sums(&planes[..planes_at], &tables[..at]);
    for (planes, tables) in planes[planes_at..]
        .chunks(3 * STEPS_PER_FLUSH)
        .zip(tables[at..].chunks(STEPS_PER_FLUSH))
    {
        for (sum, more) in sums.iter_mut().zip(self::sums(planes, tables)) {
            *sum = _mm512_add_epi32(*sum, more);
        }
    }
    let (add, halves) = factors.split_at(4 * BLOCK_ROWS);
    let (add, halves) = (add.as_chunks::<64>().0, halves.as_chunks::<64>().0);
    let mut survivors = 0;
    for at in 0..2 {
        let (multiply, error) = (bf16_pair(&halves[at]), bf16_pair(&halves[2 + at]));
        let rows = 2 * at;
        let low = survivors_16(sums[rows], &add[rows], multiply.0, error.0, bound);
        let high = survivors_16(sums[rows + 1], &add[rows + 1], multiply.1, error.1, bound);
        survivors |= (u64::from(low) | u64::from(high) << 16) << (16 * rows);
    }
    survivors
}

/// Sums of rows, 16 per register, in order.
#[inline]
#[target_feature(enable = "avx512f,avx512bw,avx512vbmi")]
fn sums(planes: &[[u8; 64]], tables: &[[Line<[u8; 64]>; 4]]) -> [__m512i; 4] {
    // Lanes of 16 bits have two bytes each. `both` adds them as one number and wraps around; `upper` adds the
    // upper bytes alone, to correct `both` at the end.
    let (mut both, mut upper) = (_mm512_setzero_si512(), _mm512_setzero_si512());
    let (triples, rest) = planes.as_chunks::<3>();
    for (planes, tables) in triples.iter().zip(tables) {
        let entries = look_up(planes, tables);
        both = _mm512_add_epi16(both, entries);
        upper = _mm512_add_epi16(upper, _mm512_srli_epi16::<8>(entries));
    }
    if let ([first, others @ ..], Some(tables)) = (rest, tables.get(triples.len())) {
        let entries = look_up_rest(first, others.first(), tables);
        both = _mm512_add_epi16(both, entries);
        upper = _mm512_add_epi16(upper, _mm512_srli_epi16::<8>(entries));
    }
    let lower = _mm512_sub_epi16(both, _mm512_slli_epi16::<8>(upper));
    let low_half = _mm512_set1_epi32(0xffff);
    [
        _mm512_and_si512(lower, low_half),
        _mm512_and_si512(upper, low_half),
        _mm512_srli_epi32::<16>(lower),
        _mm512_srli_epi32::<16>(upper),
    ]
}

/// Adds up the entries of 64 rows in three planes: four of at most 63.
#[inline]
#[target_feature(enable = "avx512f,avx512bw,avx512vbmi")]
fn look_up(planes: &[[u8; 64]; 3], tables: &[Line<[u8; 64]>; 4]) -> __m512i {
    let planes = [load(&planes[0]), load(&planes[1]), load(&planes[2])];
    let high_bits = _mm512_ternarylogic_epi32::<SELECT>(
        _mm512_set1_epi8(0x0f),
        _mm512_ternarylogic_epi32::<SELECT>(
            _mm512_set1_epi8(0x03),
            _mm512_srli_epi16::<6>(planes[0]),
            _mm512_srli_epi16::<4>(planes[1]),
        ),
        _mm512_srli_epi16::<2>(planes[2]),
    );
    _mm512_add_epi8(
        _mm512_add_epi8(
            _mm512_permutexvar_epi8(planes[0], load(&tables[0].0)),
            _mm512_permutexvar_epi8(planes[1], load(&tables[1].0)),
        ),
        _mm512_add_epi8(
            _mm512_permutexvar_epi8(planes[2], load(&tables[2].0)),
            _mm512_permutexvar_epi8(high_bits, load(&tables[3].0)),
        ),
    )
}

/// Like `look_up`, for the one or two remaining planes.
#[inline]
#[target_feature(enable = "avx512f,avx512bw,avx512vbmi")]
fn look_up_rest(
    first: &[u8; 64],
    second: Option<&[u8; 64]>,
    tables: &[Line<[u8; 64]>; 4],
) -> __m512i {
    let first = load(first);
    let mut high_bits = _mm512_and_si512(_mm512_srli_epi16::<6>(first), _mm512_set1_epi8(0x03));
    let mut entries = _mm512_permutexvar_epi8(first, load(&tables[0].0));
    if let Some(second) = second {
        let second = load(second);
        let second_bits = _mm512_and_si512(_mm512_srli_epi16::<4>(second), _mm512_set1_epi8(0x0c));
        high_bits = _mm512_add_epi8(high_bits, second_bits);
        let second_entries = _mm512_permutexvar_epi8(second, load(&tables[1].0));
        entries = _mm512_add_epi8(entries, second_entries);
    }
    _mm512_add_epi8(
        entries,
        _mm512_permutexvar_epi8(high_bits, load(&tables[3].0)),
    )
}

#[inline]
#[target_feature(enable = "avx512f,avx512bw,avx512vbmi")]
fn survivors_16(
    sums: __m512i,
    add: &[u8; 64],
    multiply: __m512,
    error: __m512,
    bound: &Bound,
) -> u16 {
    // SAFETY: the array holds the 64 bytes read, and the load requires no alignment.
    let add = unsafe { _mm512_loadu_ps(add.as_ptr().cast()) };
    let t = _mm512_fmadd_ps(
        _mm512_cvtepi32_ps(sums),
        _mm512_set1_ps(bound.scale),
        _mm512_set1_ps(bound.offset),
    );
    let estimate = _mm512_fmadd_ps(multiply, t, add);
    let lower = _mm512_fnmadd_ps(error, _mm512_set1_ps(bound.margin), estimate);
    _mm512_cmp_ps_mask::<_CMP_LT_OQ>(lower, _mm512_set1_ps(bound.limit))
}

#[target_feature(enable = "avx512f,avx512bw,avx512vbmi")]
fn product_4(levels: &[Line<[i16; 32]>], codes: &[u8]) -> i64 {
    let mut sums = _mm512_setzero_si512();
    let pairs = levels.as_chunks::<2>().0.iter();
    for ([first, second], codes) in pairs.zip(codes.as_chunks::<32>().0) {
        let codes = _mm512_broadcast_i64x4(load_half(codes));
        sums = add_products(sums, first, low_nibbles(codes));
        sums = add_products(sums, second, low_nibbles(_mm512_srli_epi16::<8>(codes)));
    }
    sum_lanes(sums)
}

#[target_feature(enable = "avx512f,avx512bw,avx512vbmi")]
fn product_8(levels: &[Line<[i16; 32]>], codes: &[u8]) -> i64 {
    let mut sums = _mm512_setzero_si512();
    for (levels, codes) in levels.iter().zip(codes.as_chunks::<32>().0) {
        sums = add_products(sums, levels, _mm512_cvtepu8_epi16(load_half(codes)));
    }
    sum_lanes(sums)
}

/// Extracts the first nibble of each 16-bit lane in the lower half of the register, and the second in the upper half.
#[inline]
#[target_feature(enable = "avx512f,avx512bw,avx512vbmi")]
fn low_nibbles(codes: __m512i) -> __m512i {
    let shifted = _mm512_mask_srli_epi16::<4>(codes, 0xffff_0000, codes);
    _mm512_and_si512(shifted, _mm512_set1_epi16(15))
}

/// Adds products in pairs: a lane grows by `2 * 255 * LEVEL_MAX` at most, and has room for 514 of those.
#[inline]
#[target_feature(enable = "avx512f,avx512bw,avx512vbmi")]
fn add_products(sums: __m512i, levels: &Line<[i16; 32]>, codes: __m512i) -> __m512i {
    // SAFETY: the array holds the 64 bytes read, and the load requires no alignment.
    let levels = unsafe { _mm512_loadu_si512(levels.0.as_ptr().cast()) };
    _mm512_add_epi32(sums, _mm512_madd_epi16(levels, codes))
}

#[inline]
#[target_feature(enable = "avx512f,avx512bw,avx512vbmi")]
fn sum_lanes(sums: __m512i) -> i64 {
    _mm512_reduce_add_epi64(_mm512_add_epi64(
        _mm512_cvtepi32_epi64(_mm512_castsi512_si256(sums)),
        _mm512_cvtepi32_epi64(_mm512_extracti64x4_epi64::<1>(sums)),
    ))
}

#[inline]
#[target_feature(enable = "avx512f,avx512bw,avx512vbmi")]
fn load(bytes: &[u8; 64]) -> __m512i {
    // SAFETY: the array holds the 64 bytes read, and the load requires no alignment.
    unsafe { _mm512_loadu_si512(bytes.as_ptr().cast()) }
}

#[inline]
#[target_feature(enable = "avx512f,avx512bw,avx512vbmi")]
fn load_half(bytes: &[u8; 32]) -> __m256i {
    // SAFETY: the array holds the 32 bytes read, and the load requires no alignment.
    unsafe { _mm256_loadu_si256(bytes.as_ptr().cast()) }
}

/// Unpacks the lower and upper `bf16` of each `u32`; a `bf16` is the upper half of an `f32`.
#[inline]
#[target_feature(enable = "avx512f,avx512bw,avx512vbmi")]
fn bf16_pair(halves: &[u8; 64]) -> (__m512, __m512) {
    let halves = load(halves);
    let upper = _mm512_and_si512(halves, _mm512_set1_epi32(!0xffff));
    (
        _mm512_castsi512_ps(_mm512_slli_epi32::<16>(halves)),
        _mm512_castsi512_ps(upper),
    )
}
