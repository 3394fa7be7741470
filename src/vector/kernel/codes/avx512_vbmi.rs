//! AVX-512 with VBMI: 64-entry lookups, 64 rows per register.
//!
//! A lookup uses the low 6 bits of each byte. Planes are processed in threes: one direct lookup each, and a fourth indexed by
//! the upper 2 bits of all three.

use std::arch::x86_64::{
    __m512i, _mm512_add_epi8, _mm512_and_si512, _mm512_permutexvar_epi8, _mm512_set1_epi8,
    _mm512_setzero_si512, _mm512_srli_epi16, _mm512_ternarylogic_epi32,
};

use super::avx512::{Sums16, load, product_4, product_8, survivors_64};
use super::{
    BLOCK_ROWS, Bound, ByteTable, CodeKernels, FACTOR_BYTES, Line, Lookahead, LookupTables,
};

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
const BIT_SELECT: i32 = 0xca;

/// Builds four tables per three planes: one for the low bits of each, one for their combined high bits.
fn lookup_tables(tables: &[ByteTable]) -> LookupTables {
    const ZERO_TABLE: ByteTable = ByteTable {
        low: [0; 16],
        middle: [0; 4],
        high: [0; 4],
    };
    let mut lines = Vec::with_capacity(4 * tables.len().div_ceil(3));
    for tables in tables.chunks(3) {
        let planes = [0, 1, 2].map(|plane| tables.get(plane).unwrap_or(&ZERO_TABLE));
        lines.extend(planes.map(|table| combine_tables(&table.low, &table.middle)));
        let [first_table, second_table, third_table] = planes.map(|table| table.high);
        let pair_table = std::array::from_fn(|bits| first_table[bits % 4] + second_table[bits / 4]);
        lines.push(combine_tables(&pair_table, &third_table));
    }
    lines.into()
}

/// Builds a 6-bit table by adding the tables for the first 4 and the last 2 bits.
fn combine_tables(low_table: &[u8; 16], high_table: &[u8; 4]) -> Line<[u8; 64]> {
    let mut line = [0; 64];
    for (entries, high_entry) in line.as_chunks_mut::<16>().0.iter_mut().zip(high_table) {
        *entries = low_table.map(|low_entry| low_entry + high_entry);
    }
    Line(line)
}

#[target_feature(enable = "avx512f,avx512bw,avx512vbmi")]
fn survivors(
    planes: &[[u8; 64]],
    factors: &[u8; FACTOR_BYTES],
    lookup_tables: &[Line<[u8; 64]>],
    bound: &Bound,
    lookahead: Lookahead,
    estimates: &mut [f32; BLOCK_ROWS],
) -> u64 {
    let mut sums = [_mm512_setzero_si512(); 4];
    let tables = lookup_tables.as_chunks::<4>().0.chunks(STEPS_PER_FLUSH);
    for (planes, tables) in planes.chunks(3 * STEPS_PER_FLUSH).zip(tables) {
        let mut partial_sums = Sums16::new();
        let (triples, leftover_planes) = planes.as_chunks::<3>();
        for (planes, tables) in triples.iter().zip(tables) {
            lookahead.prefetch(planes);
            partial_sums.add(look_up(planes, tables));
        }
        for plane in leftover_planes {
            lookahead.prefetch(plane);
        }
        if let ([first_plane, other_planes @ ..], Some(tables)) =
            (leftover_planes, tables.get(triples.len()))
        {
            partial_sums.add(look_up_rest(first_plane, other_planes.first(), tables));
        }
        partial_sums.flush(&mut sums);
    }
    lookahead.prefetch(factors);
    survivors_64(&sums, factors, bound, estimates)
}

/// Adds up the entries of 64 rows in three planes: four of at most 63.
#[inline]
#[target_feature(enable = "avx512f,avx512bw,avx512vbmi")]
fn look_up(planes: &[[u8; 64]; 3], tables: &[Line<[u8; 64]>; 4]) -> __m512i {
    let planes = [load(&planes[0]), load(&planes[1]), load(&planes[2])];
    let high_bits = _mm512_ternarylogic_epi32::<BIT_SELECT>(
        _mm512_set1_epi8(0x0f),
        _mm512_ternarylogic_epi32::<BIT_SELECT>(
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
    first_plane: &[u8; 64],
    second_plane: Option<&[u8; 64]>,
    tables: &[Line<[u8; 64]>; 4],
) -> __m512i {
    let first_plane = load(first_plane);
    let mut high_bits =
        _mm512_and_si512(_mm512_srli_epi16::<6>(first_plane), _mm512_set1_epi8(0x03));
    let mut entries = _mm512_permutexvar_epi8(first_plane, load(&tables[0].0));
    if let Some(second_plane) = second_plane {
        let second_plane = load(second_plane);
        let second_bits =
            _mm512_and_si512(_mm512_srli_epi16::<4>(second_plane), _mm512_set1_epi8(0x0c));
        high_bits = _mm512_add_epi8(high_bits, second_bits);
        let second_entries = _mm512_permutexvar_epi8(second_plane, load(&tables[1].0));
        entries = _mm512_add_epi8(entries, second_entries);
    }
    _mm512_add_epi8(
        entries,
        _mm512_permutexvar_epi8(high_bits, load(&tables[3].0)),
    )
}
