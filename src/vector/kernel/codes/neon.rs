//! NEON: 16-entry lookups, 16 rows per register.

use std::arch::aarch64::{
    float32x4_t, int16x8_t, int32x4_t, uint8x16_t, uint16x8_t, uint32x4_t, vaddlvq_s32, vaddq_u8,
    vaddq_u16, vaddq_u32, vaddvq_u32, vandq_u8, vandq_u16, vandq_u32, vcltq_f32, vcvtq_f32_u32,
    vdupq_n_f32, vdupq_n_s32, vdupq_n_u8, vdupq_n_u16, vdupq_n_u32, vfmaq_f32, vfmsq_f32,
    vget_high_s16, vget_high_u8, vget_low_s16, vget_low_u8, vld1q_s16, vld1q_u8, vld1q_u32,
    vmlal_s16, vmovl_u8, vqtbl1q_u8, vreinterpretq_f32_u8, vreinterpretq_f32_u32,
    vreinterpretq_s16_u16, vreinterpretq_u16_u8, vreinterpretq_u32_u8, vreinterpretq_u32_u16,
    vshlq_n_u16, vshlq_n_u32, vshrq_n_u8, vshrq_n_u16, vshrq_n_u32, vsraq_n_u16, vst1q_f32,
    vsubq_u16,
};

use super::scalar::{nibble_table_lines, nibble_tables};
use super::{BLOCK_ROWS, Bound, CodeKernels, FACTOR_BYTES, Line, Lookahead};

pub(in crate::kernel) static NEON: CodeKernels = CodeKernels {
    lookup_tables: nibble_tables,
    lookup_lines: nibble_table_lines,
    survivors,
    product_4,
    product_8,
};

/// Table lines, of two planes each, after which the 16-bit sums may overflow.
const LINES_PER_FLUSH: usize = 256;

#[target_feature(enable = "neon")]
fn survivors(
    planes: &[[u8; 64]],
    factors: &[u8; FACTOR_BYTES],
    lookup_tables: &[Line<[u8; 64]>],
    bound: &Bound,
    _: Lookahead,
    estimates: &mut [f32; BLOCK_ROWS],
) -> u64 {
    let planes = planes.as_chunks::<2>().0;
    let index = planes.len().min(LINES_PER_FLUSH);
    let mut sums = sums(&planes[..index], &lookup_tables[..index]);
    for (planes, lookup_tables) in planes[index..]
        .chunks(LINES_PER_FLUSH)
        .zip(lookup_tables[index..].chunks(LINES_PER_FLUSH))
    {
        for (sum, partial_sum) in sums.iter_mut().zip(self::sums(planes, lookup_tables)) {
            *sum = vaddq_u32(*sum, partial_sum);
        }
    }
    let (add, halves) = factors.split_at(4 * BLOCK_ROWS);
    let (add, halves) = (add.as_chunks::<16>().0, halves.as_chunks::<16>().0);
    let (estimates, mut survivors) = (estimates.as_chunks_mut().0, 0);
    for index in 0..8 {
        let (multiply, error) = (bf16_pair(&halves[index]), bf16_pair(&halves[8 + index]));
        let rows = index % 4 + index / 4 * 8;
        let low = survivors_4(
            sums[rows],
            &add[rows],
            multiply.0,
            error.0,
            bound,
            &mut estimates[rows],
        );
        let high = survivors_4(
            sums[rows + 4],
            &add[rows + 4],
            multiply.1,
            error.1,
            bound,
            &mut estimates[rows + 4],
        );
        survivors |= (u64::from(low) | u64::from(high) << 16) << (4 * rows);
    }
    survivors
}

/// Sums of rows, 4 per register, in order.
#[inline]
#[target_feature(enable = "neon")]
fn sums(planes: &[[[u8; 64]; 2]], lookup_tables: &[Line<[u8; 64]>]) -> [uint32x4_t; 16] {
    // Lanes of 16 bits have two bytes each. `both` adds them as one number and wraps around; `upper` adds the
    // upper bytes alone, to correct `both` at the end.
    let (mut both, mut upper) = ([vdupq_n_u16(0); 4], [vdupq_n_u16(0); 4]);
    for ([first_plane, second_plane], Line(entries)) in planes.iter().zip(lookup_tables) {
        let tables = entries.as_chunks::<16>().0;
        let tables = [
            load(&tables[0]),
            load(&tables[1]),
            load(&tables[2]),
            load(&tables[3]),
        ];
        let (first_plane, second_plane) = (
            first_plane.as_chunks::<16>().0,
            second_plane.as_chunks::<16>().0,
        );
        for index in 0..4 {
            let entries =
                vreinterpretq_u16_u8(look_up(&first_plane[index], &second_plane[index], &tables));
            both[index] = vaddq_u16(both[index], entries);
            upper[index] = vsraq_n_u16::<8>(upper[index], entries);
        }
    }
    let low_half = vdupq_n_u32(0xffff);
    let mut sums = [vdupq_n_u32(0); 16];
    for index in 0..4 {
        let lower = vsubq_u16(both[index], vshlq_n_u16::<8>(upper[index]));
        let (lower, upper) = (
            vreinterpretq_u32_u16(lower),
            vreinterpretq_u32_u16(upper[index]),
        );
        sums[index] = vandq_u32(lower, low_half);
        sums[4 + index] = vandq_u32(upper, low_half);
        sums[8 + index] = vshrq_n_u32::<16>(lower);
        sums[12 + index] = vshrq_n_u32::<16>(upper);
    }
    sums
}

/// Adds up the entries of 16 rows in two planes: four of at most 63.
#[inline]
#[target_feature(enable = "neon")]
fn look_up(
    first_plane: &[u8; 16],
    second_plane: &[u8; 16],
    tables: &[uint8x16_t; 4],
) -> uint8x16_t {
    let nibble = vdupq_n_u8(15);
    let (first_plane, second_plane) = (load(first_plane), load(second_plane));
    vaddq_u8(
        vaddq_u8(
            vqtbl1q_u8(tables[0], vandq_u8(first_plane, nibble)),
            vqtbl1q_u8(tables[1], vshrq_n_u8::<4>(first_plane)),
        ),
        vaddq_u8(
            vqtbl1q_u8(tables[2], vandq_u8(second_plane, nibble)),
            vqtbl1q_u8(tables[3], vshrq_n_u8::<4>(second_plane)),
        ),
    )
}

#[inline]
#[target_feature(enable = "neon")]
fn survivors_4(
    sums: uint32x4_t,
    add: &[u8; 16],
    multiply: float32x4_t,
    error: float32x4_t,
    bound: &Bound,
    estimates: &mut [f32; 4],
) -> u8 {
    let t = vfmaq_f32(
        vdupq_n_f32(bound.offset),
        vcvtq_f32_u32(sums),
        vdupq_n_f32(bound.scale),
    );
    let add = vreinterpretq_f32_u8(load(add));
    let estimate = vfmaq_f32(add, multiply, t);
    // SAFETY: the array has room for the 4 numbers written.
    unsafe { vst1q_f32(estimates.as_mut_ptr(), estimate) };
    let lower_bound = vfmsq_f32(estimate, error, vdupq_n_f32(bound.margin));
    let survives = vcltq_f32(lower_bound, vdupq_n_f32(bound.limit));
    vaddvq_u32(vandq_u32(survives, load_u32(&[1, 2, 4, 8]))) as u8
}

#[target_feature(enable = "neon")]
fn product_4(levels: &[Line<[i16; 32]>], codes: &[u8]) -> i64 {
    let mut sums = [vdupq_n_s32(0); 4];
    let nibble = vdupq_n_u16(15);
    let pairs = levels.as_chunks::<2>().0.iter();
    for ([first_levels, second_levels], codes) in pairs.zip(codes.as_chunks::<32>().0) {
        let (first_levels, second_levels) = (
            first_levels.0.as_chunks::<16>().0,
            second_levels.0.as_chunks::<16>().0,
        );
        let codes = codes.as_chunks().0;
        let a = vreinterpretq_u16_u8(load(&codes[0]));
        let b = vreinterpretq_u16_u8(load(&codes[1]));
        let codes = [vandq_u16(a, nibble), vandq_u16(b, nibble)];
        add_products(&mut sums, &first_levels[0], codes);
        let (a_4, b_4) = (vshrq_n_u16::<4>(a), vshrq_n_u16::<4>(b));
        let codes = [vandq_u16(a_4, nibble), vandq_u16(b_4, nibble)];
        add_products(&mut sums, &first_levels[1], codes);
        let (a_8, b_8) = (vshrq_n_u16::<8>(a), vshrq_n_u16::<8>(b));
        let codes = [vandq_u16(a_8, nibble), vandq_u16(b_8, nibble)];
        add_products(&mut sums, &second_levels[0], codes);
        let codes = [vshrq_n_u16::<12>(a), vshrq_n_u16::<12>(b)];
        add_products(&mut sums, &second_levels[1], codes);
    }
    sum_lanes(&sums)
}

#[target_feature(enable = "neon")]
fn product_8(levels: &[Line<[i16; 32]>], codes: &[u8]) -> i64 {
    let mut sums = [vdupq_n_s32(0); 4];
    let levels = levels.iter().flat_map(|line| line.0.as_chunks::<16>().0);
    for (levels, codes) in levels.zip(codes.as_chunks().0) {
        let codes = load(codes);
        let codes = [vmovl_u8(vget_low_u8(codes)), vmovl_u8(vget_high_u8(codes))];
        add_products(&mut sums, levels, codes);
    }
    sum_lanes(&sums)
}

/// Adds 16 products to 16 lanes: one grows by `255 * LEVEL_MAX` at most, and has room for 1,028 of those.
#[inline]
#[target_feature(enable = "neon")]
fn add_products(sums: &mut [int32x4_t; 4], levels: &[i16; 16], codes: [uint16x8_t; 2]) {
    let levels = levels.as_chunks::<8>().0;
    let (first_levels, second_levels) = (load_i16(&levels[0]), load_i16(&levels[1]));
    let first_codes = vreinterpretq_s16_u16(codes[0]);
    let second_codes = vreinterpretq_s16_u16(codes[1]);
    sums[0] = vmlal_s16(
        sums[0],
        vget_low_s16(first_levels),
        vget_low_s16(first_codes),
    );
    sums[1] = vmlal_s16(
        sums[1],
        vget_high_s16(first_levels),
        vget_high_s16(first_codes),
    );
    sums[2] = vmlal_s16(
        sums[2],
        vget_low_s16(second_levels),
        vget_low_s16(second_codes),
    );
    sums[3] = vmlal_s16(
        sums[3],
        vget_high_s16(second_levels),
        vget_high_s16(second_codes),
    );
}

#[inline]
#[target_feature(enable = "neon")]
fn sum_lanes(sums: &[int32x4_t; 4]) -> i64 {
    vaddlvq_s32(sums[0]) + vaddlvq_s32(sums[1]) + vaddlvq_s32(sums[2]) + vaddlvq_s32(sums[3])
}

#[inline]
#[target_feature(enable = "neon")]
fn load(bytes: &[u8; 16]) -> uint8x16_t {
    // SAFETY: the array holds the 16 bytes read, and bytes have no alignment.
    unsafe { vld1q_u8(bytes.as_ptr()) }
}

#[inline]
#[target_feature(enable = "neon")]
fn load_i16(levels: &[i16; 8]) -> int16x8_t {
    // SAFETY: the array holds the 8 numbers read.
    unsafe { vld1q_s16(levels.as_ptr()) }
}

#[inline]
#[target_feature(enable = "neon")]
fn load_u32(bits: &[u32; 4]) -> uint32x4_t {
    // SAFETY: the array holds the 4 numbers read.
    unsafe { vld1q_u32(bits.as_ptr()) }
}

/// Unpacks the lower and upper `bf16` of each `u32`; a `bf16` is the upper half of an `f32`.
#[inline]
#[target_feature(enable = "neon")]
fn bf16_pair(halves: &[u8; 16]) -> (float32x4_t, float32x4_t) {
    let halves = vreinterpretq_u32_u8(load(halves));
    let upper = vandq_u32(halves, vdupq_n_u32(!0xffff));
    (
        vreinterpretq_f32_u32(vshlq_n_u32::<16>(halves)),
        vreinterpretq_f32_u32(upper),
    )
}
