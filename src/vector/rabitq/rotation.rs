//! A random rotation that costs `n log n`: four rounds of sign flips and Walsh-Hadamard transforms.
//!
//! For `n` components, let `w` be the largest power of two up to `n`. Round `j` of 0 to 3
//! 1. flips component `i` where bit `i % 64` of `word(j * n / 64 + i / 64)` is set;
//! 2. transforms the first `w` components where `j` is even, the last `w` where it is odd, by the orthonormal
//!    Walsh-Hadamard matrix in its natural order;
//! 3. where `w < n`, replaces the halves `(u, v)` by `((u + v) / sqrt 2, (u - v) / sqrt 2)`.
//!
//! `word(k)` is output `k` of splitmix64, so the seed fully determines the rotation:
//!
//! ```text
//! z = seed + (k + 1) * 0x9e3779b97f4a7c15        modulo 2^64, as all of this
//! z = (z ^ (z >> 30)) * 0xbf58476d1ce4e5b9
//! z = (z ^ (z >> 27)) * 0x94d049bb133111eb
//! word(k) = z ^ (z >> 31)
//! ```
//!
//! Every step is a rotation or a reflection and preserves lengths and angles. The additions do not depend on register width, so
//! results are bitwise identical across machines.

use std::f32::consts::FRAC_1_SQRT_2;

use crate::kernel;

const ROUNDS: usize = 4;

#[derive(Debug, Clone)]
pub(super) struct Rotation {
    /// Length of the transform.
    window: usize,
    /// `[ROUNDS, n]`: the sign of each component, and the scale of the transform where it is transformed.
    factors: Box<[f32]>,
}

impl Rotation {
    /// Draws a rotation of `n` components, a positive multiple of 64.
    pub(super) fn new(n: usize, seed: u64) -> Self {
        let window = 1 << n.ilog2();
        let scale = 1.0 / (window as f32).sqrt();
        let factors = (0..ROUNDS * n).map(|position| {
            let start = window_start(position / n, n, window);
            let is_transformed = (start..start + window).contains(&(position % n));
            let magnitude = if is_transformed { scale } else { 1.0 };
            let is_flipped = word(seed, position as u64 / 64) >> (position % 64) & 1 == 1;
            if is_flipped { -magnitude } else { magnitude }
        });
        Self {
            window,
            factors: factors.collect(),
        }
    }

    /// Rotates `vector`, `[n]`, in place.
    #[inline(always)]
    pub(super) fn apply(&self, vector: &mut [f32]) {
        let n = vector.len();
        for (round, factors) in self.factors.chunks_exact(n).enumerate() {
            for (component, factor) in vector.iter_mut().zip(factors) {
                *component *= factor;
            }
            let start = window_start(round, n, self.window);
            kernel::hadamard(&mut vector[start..start + self.window]);
            if self.window < n {
                mix_halves(vector);
            }
        }
    }
}

fn window_start(round: usize, n: usize, window: usize) -> usize {
    if round.is_multiple_of(2) {
        0
    } else {
        n - window
    }
}

fn word(seed: u64, k: u64) -> u64 {
    let z = seed.wrapping_add((k + 1).wrapping_mul(0x9e37_79b9_7f4a_7c15));
    let z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    let z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    z ^ (z >> 31)
}

#[inline(always)]
fn mix_halves(vector: &mut [f32]) {
    let (low, high) = vector.split_at_mut(vector.len() / 2);
    for (u, v) in low.iter_mut().zip(high) {
        (*u, *v) = ((*u + *v) * FRAC_1_SQRT_2, (*u - *v) * FRAC_1_SQRT_2);
    }
}
