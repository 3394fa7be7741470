//! Branch-free, inlinable rounding and other per-component operations.

/// `1.5 * 2^23`: an `f32` has no fractional bits from `2^23` on, and the extra half leaves room for negative numbers.
const ROUNDING_BIAS: f32 = 12_582_912.0;

/// Rounds to the nearest integer, ties to even; exact for magnitudes up to `2^22`.
#[inline]
pub(super) fn nearest(x: f32) -> f32 {
    x + ROUNDING_BIAS - ROUNDING_BIAS
}

/// Like `nearest`, but returns a two's complement integer in the low 16 bits.
#[inline]
pub(super) fn nearest_bits(x: f32) -> u32 {
    (x + ROUNDING_BIAS).to_bits()
}

/// The largest absolute value; 0 for an empty slice.
#[inline(always)]
pub(super) fn max_abs(values: &[f32]) -> f32 {
    // Non-negative floats order like their bits, and the compiler may reorder an integer maximum.
    let magnitudes = values.iter().map(|x| x.abs().to_bits().cast_signed());
    f32::from_bits(magnitudes.fold(0, i32::max).cast_unsigned())
}

/// Widens a `bf16` to an `f32`.
pub(crate) fn from_bf16(half: u16) -> f32 {
    f32::from_bits(u32::from(half) << 16)
}

/// Rounds a finite number to the nearest `bf16`, ties to even.
pub(crate) fn nearest_bf16(x: f32) -> u16 {
    let bits = x.to_bits();
    ((bits + 0x7fff + (bits >> 16 & 1)) >> 16) as u16
}

/// Rounds a finite, non-negative number up to a `bf16`.
pub(super) fn upper_bf16(x: f32) -> u16 {
    ((x.to_bits() + 0xffff) >> 16) as u16
}
