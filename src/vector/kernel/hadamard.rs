//! The Walsh-Hadamard transform. All implementations run in ascending order of span, so their results are bitwise identical.

/// Applies the unnormalised transform in place. The length must be a power of two, at least 64.
#[inline]
pub(crate) fn hadamard(vector: &mut [f32]) {
    #[cfg(all(target_arch = "x86_64", not(miri)))]
    if super::has_avx2() {
        // SAFETY: the processor has AVX2 and FMA.
        return unsafe { avx2::transform(vector) };
    }
    portable_hadamard(vector);
}

fn portable_hadamard(vector: &mut [f32]) {
    for eight in vector.as_chunks_mut::<8>().0 {
        *eight = butterflies::<4>(butterflies::<2>(butterflies::<1>(*eight)));
    }
    // Two steps in one pass: half the loads and stores.
    let mut span = 8;
    while 4 * span <= vector.len() {
        for quarters in vector.chunks_exact_mut(4 * span) {
            let (first_half, second_half) = quarters.split_at_mut(2 * span);
            let ((a, b), (c, d)) = (
                first_half.split_at_mut(span),
                second_half.split_at_mut(span),
            );
            for (((a, b), c), d) in a.iter_mut().zip(b).zip(c).zip(d) {
                let (ab, a_b, cd, c_d) = (*a + *b, *a - *b, *c + *d, *c - *d);
                (*a, *b, *c, *d) = (ab + cd, a_b + c_d, ab - cd, a_b - c_d);
            }
        }
        span *= 4;
    }
    if span < vector.len() {
        let (low, high) = vector.split_at_mut(span);
        for (u, v) in low.iter_mut().zip(high) {
            (*u, *v) = (*u + *v, *u - *v);
        }
    }
}

/// Does one step of the transform in registers: sums and differences of components `SPAN` apart.
#[inline]
fn butterflies<const SPAN: usize>(x: [f32; 8]) -> [f32; 8] {
    std::array::from_fn(|lane| {
        if lane & SPAN == 0 {
            x[lane] + x[lane ^ SPAN]
        } else {
            x[lane ^ SPAN] - x[lane]
        }
    })
}

#[cfg(all(target_arch = "x86_64", not(miri)))]
mod avx2 {
    use std::arch::x86_64::{
        __m256, _mm256_add_ps, _mm256_fmadd_ps, _mm256_permute_ps, _mm256_permute2f128_ps,
        _mm256_setr_ps, _mm256_sub_ps,
    };

    #[target_feature(enable = "avx2,fma")]
    pub(super) fn transform(vector: &mut [f32]) {
        let registers = vector.as_chunks_mut::<8>().0;
        for block in registers.as_chunks_mut::<8>().0 {
            let mut x: [__m256; 8] = bytemuck::cast(*block);
            for x in &mut x {
                *x = butterflies_in_register(*x);
            }
            butterflies_across_registers::<1>(&mut x);
            butterflies_across_registers::<2>(&mut x);
            butterflies_across_registers::<4>(&mut x);
            *block = bytemuck::cast(x);
        }
        let mut span = 8;
        while span < registers.len() {
            for halves in registers.chunks_mut(2 * span) {
                let (low, high) = halves.split_at_mut(span);
                for (low, high) in low.iter_mut().zip(high) {
                    let (u, v) = (bytemuck::cast(*low), bytemuck::cast(*high));
                    *low = bytemuck::cast(_mm256_add_ps(u, v));
                    *high = bytemuck::cast(_mm256_sub_ps(u, v));
                }
            }
            span *= 2;
        }
    }

    /// Runs the steps of spans 1, 2 and 4. Multiplying by a sign is exact, so each step rounds like a plain sum.
    #[inline]
    #[target_feature(enable = "avx2,fma")]
    fn butterflies_in_register(x: __m256) -> __m256 {
        let signs = _mm256_setr_ps(1.0, -1.0, 1.0, -1.0, 1.0, -1.0, 1.0, -1.0);
        let x = _mm256_fmadd_ps(x, signs, _mm256_permute_ps::<0b10_11_00_01>(x));
        let signs = _mm256_setr_ps(1.0, 1.0, -1.0, -1.0, 1.0, 1.0, -1.0, -1.0);
        let x = _mm256_fmadd_ps(x, signs, _mm256_permute_ps::<0b01_00_11_10>(x));
        let signs = _mm256_setr_ps(1.0, 1.0, 1.0, 1.0, -1.0, -1.0, -1.0, -1.0);
        _mm256_fmadd_ps(x, signs, _mm256_permute2f128_ps::<1>(x, x))
    }

    /// Does one step between registers that are `SPAN` apart.
    #[inline]
    #[target_feature(enable = "avx2,fma")]
    fn butterflies_across_registers<const SPAN: usize>(x: &mut [__m256; 8]) {
        for pair in 0..4 {
            let low = pair / SPAN * 2 * SPAN + pair % SPAN;
            let (u, v) = (x[low], x[low + SPAN]);
            (x[low], x[low + SPAN]) = (_mm256_add_ps(u, v), _mm256_sub_ps(u, v));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{hadamard, portable_hadamard};
    use crate::kernel::tests::Numbers;

    #[test]
    fn selected_hadamard_transform_equals_the_portable_one() {
        for n in [64, 128, 256, 512, 4_096] {
            let (mut transformed_vector, mut expected) = (Numbers(7).take(n), Numbers(7).take(n));
            hadamard(&mut transformed_vector);
            portable_hadamard(&mut expected);
            assert_eq!(transformed_vector, expected, "{n} components");
        }
    }
}
