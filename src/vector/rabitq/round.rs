//! Rounding, and what else is done to each component, without a call or a branch.

/// From `2^23` on an `f32` has no room for fractions; half as much again leaves room for negative numbers.
const NO_FRACTIONS: f32 = 12_582_912.0;

/// Rounds to the nearest integer, ties to even; exact for sizes up to `2^22`.
#[inline]
pub(super) fn nearest(x: f32) -> f32 {
    x + NO_FRACTIONS - NO_FRACTIONS
}

/// The same as an integer in two's complement, of which the low 16 bits count.
#[inline]
pub(super) fn nearest_bits(x: f32) -> u32 {
    (x + NO_FRACTIONS).to_bits()
}

/// The largest of the numbers without their signs; 0 where there are none.
#[inline(always)]
pub(super) fn largest_size(numbers: &[f32]) -> f32 {
    // Without signs, bits are ordered as numbers are, and the order in which integers are compared is free.
    let sizes = numbers.iter().map(|x| x.abs().to_bits().cast_signed());
    f32::from_bits(sizes.fold(0, i32::max).cast_unsigned())
}

/// The `f32` whose upper half a `bf16` is.
pub(super) fn from_bf16(half: u16) -> f32 {
    f32::from_bits(u32::from(half) << 16)
}

/// Rounds a finite number to the nearest `bf16`, ties to even.
pub(super) fn nearest_bf16(x: f32) -> u16 {
    let bits = x.to_bits();
    ((bits + 0x7fff + (bits >> 16 & 1)) >> 16) as u16
}

/// Rounds a finite number that is not negative up to a `bf16`.
pub(super) fn upper_bf16(x: f32) -> u16 {
    ((x.to_bits() + 0xffff) >> 16) as u16
}
