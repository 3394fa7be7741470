//! The inner loops, one set per instruction set, chosen once when first used.
//!
//! Owns: sums over rows of `f32` and the choice of instructions. Must not know: metrics, top-k, threads.
//! Read first: `scalar.rs`, the specification, which every other set matches bitwise; `row_kernels.rs`, their shared loops.
//!
//! Each kernel takes a whole batch of rows, so that dispatch costs once per batch, and sums each row in
//! an order fixed by `dims` alone: a row's sum is bitwise the same in a batch of one or of thousands,
//! wherever the row lies and whichever processor adds it up.
//! All unsafe numeric code in the crate is in this module.
#![allow(unsafe_code)]

use std::sync::OnceLock;

pub(crate) mod codes;
mod hadamard;
mod products;
#[cfg(all(any(target_arch = "aarch64", target_arch = "x86_64"), not(miri)))]
mod row_kernels;
mod scalar;
#[cfg(test)]
pub(crate) mod tests;

// Miri's support for vendor intrinsics is unreliable, so it runs the scalar kernels.
#[cfg(all(target_arch = "aarch64", not(miri)))]
mod aarch64;
#[cfg(all(target_arch = "x86_64", not(miri)))]
mod sse;
#[cfg(all(target_arch = "x86_64", not(miri)))]
mod x86_64;

use codes::CodeKernels;
pub(super) use hadamard::hadamard;
pub(super) use products::Panels;
use products::ProductKernel;

use crate::error::{Error, Result};

/// Independent partial sums per row.
const LANES: usize = 16;

/// Sums of one kind, one per row: query `[dims]`, rows `[n, dims]`, sums `[n]`.
type SumKernel = unsafe fn(&[f32], &[f32], &mut [f32]);
/// Dot products and squared norms in one pass: query `[dims]`, rows `[n, dims]`, dots `[n]`, norms `[n]`.
type DotAndNormKernel = unsafe fn(&[f32], &[f32], &mut [f32], &mut [f32]);

/// The kernels of one instruction set; a reference to it proves that this processor has that set.
///
/// The proof holds because fields and sets are private and [`available`] filters by `is_supported`.
#[derive(Debug)]
pub struct Kernels {
    name: &'static str,
    is_supported: fn() -> bool,
    dot: SumKernel,
    l2_squared: SumKernel,
    dot_and_norm: DotAndNormKernel,
    products: ProductKernel,
    codes: &'static CodeKernels,
}

/// Every set compiled in, fastest first; the last one runs everywhere.
static COMPILED: &[&Kernels] = &[
    #[cfg(all(target_arch = "x86_64", not(miri)))]
    &x86_64::AVX512_VBMI,
    #[cfg(all(target_arch = "x86_64", not(miri)))]
    &x86_64::AVX2_WITH_AVX512_PRODUCTS,
    #[cfg(all(target_arch = "x86_64", not(miri)))]
    &x86_64::AVX512,
    #[cfg(all(target_arch = "x86_64", not(miri)))]
    &x86_64::AVX2,
    #[cfg(all(target_arch = "aarch64", not(miri)))]
    &aarch64::NEON,
    &scalar::SCALAR,
];

/// Lists the sets this processor can run, fastest first.
pub fn available() -> impl Iterator<Item = &'static Kernels> {
    COMPILED
        .iter()
        .copied()
        .filter(|kernels| (kernels.is_supported)())
}

static ACTIVE: OnceLock<&'static Kernels> = OnceLock::new();

/// Returns the set in use: the fastest this processor can run, unless another was chosen. The choice is made once.
#[inline]
pub fn active() -> &'static Kernels {
    ACTIVE.get_or_init(|| available().next().unwrap_or(&scalar::SCALAR))
}

/// Selects a kernel set by name, for comparisons. All sets return bitwise identical results.
///
/// Errors: `InvalidRequest` naming the sets that this processor can run; `Internal` if another is already in use.
pub fn choose(name: &str) -> Result<()> {
    let Some(named_kernels) = available().find(|kernels| kernels.name == name) else {
        let names: Vec<&str> = available().map(Kernels::name).collect();
        return Err(Error::invalid(format!(
            "instruction set: expected one of this processor's ({}), found `{name}`",
            names.join(", ")
        )));
    };
    if ACTIVE.get_or_init(|| named_kernels).name == name {
        Ok(())
    } else {
        Err(Error::internal("another instruction set is already in use"))
    }
}

/// The name of the active set, for logs: `avx512vbmi`, `avx2+avx512`, `avx512`, `avx2`, `neon` or `scalar`.
pub fn selected() -> &'static str {
    active().name
}

/// Prefetches `values`. A no-op on targets where the standard library has no prefetch.
#[inline]
pub fn prefetch<T>(values: &[T]) {
    #[cfg(all(target_arch = "x86_64", not(miri)))]
    {
        let (start, mut offset) = (values.as_ptr(), 0);
        while offset < size_of_val(values) {
            sse::prefetch(start.wrapping_byte_add(offset).cast());
            offset += 64;
        }
    }
    #[cfg(not(all(target_arch = "x86_64", not(miri))))]
    let _ = values;
}

/// Lists the positions of the set bits, ascending.
#[inline]
pub(crate) fn ones(mut word: u64) -> impl Iterator<Item = usize> {
    std::iter::from_fn(move || {
        let bit = (word != 0).then(|| word.trailing_zeros() as usize);
        word &= word.wrapping_sub(1);
        bit
    })
}

/// Returns the values that are at most `limit`: bit `i` for value `i`.
#[inline]
pub(crate) fn at_most(values: &[f32; 64], limit: f32) -> u64 {
    #[cfg(all(target_arch = "x86_64", not(miri)))]
    if has_avx2() {
        // SAFETY: the processor has AVX2.
        return unsafe { x86_64::at_most(values, limit) };
    }
    let bits = values.iter().enumerate();
    bits.fold(0, |word, (bit, value)| {
        word | u64::from(*value <= limit) << bit
    })
}

/// Computes the squared length of a vector.
#[inline]
pub(super) fn norm_squared(vector: &[f32]) -> f32 {
    let mut sum = [0.0];
    active().dot(vector, vector, &mut sum);
    sum[0]
}

/// Computes the squared euclidean distance of two vectors.
#[inline]
pub(super) fn distance_squared(a: &[f32], b: &[f32]) -> f32 {
    let mut sum = [0.0];
    active().l2_squared(a, b, &mut sum);
    sum[0]
}

/// Runs plain loops in the widest registers in use: `work`, and all that is inlined into it, is compiled a second time for AVX2.
/// Results are bitwise identical, as the compiler neither fuses nor reorders arithmetic.
#[inline(always)]
pub(super) fn vectorized<T>(work: impl FnOnce() -> T) -> T {
    #[cfg(all(target_arch = "x86_64", not(miri)))]
    if has_avx2() {
        // SAFETY: the processor has AVX2.
        return unsafe { x86_64::with_avx2(work) };
    }
    work()
}

/// Whether the active set implies AVX2 and FMA, as every x86-64 set but the scalar one does.
#[cfg(all(target_arch = "x86_64", not(miri)))]
#[inline]
fn has_avx2() -> bool {
    !std::ptr::eq(active(), &scalar::SCALAR)
}

impl Kernels {
    /// The set's name.
    pub fn name(&self) -> &'static str {
        self.name
    }

    /// Computes `query . row` for each row.
    ///
    /// # Panics
    /// If `rows.len() != out.len() * query.len()`.
    #[inline]
    pub fn dot(&self, query: &[f32], rows: &[f32], dots: &mut [f32]) {
        assert_shape(query, rows, dots);
        // SAFETY: the shapes were just checked, and a reachable set is supported by this processor.
        unsafe { (self.dot)(query, rows, dots) }
    }

    /// Computes the sum of `(query[i] - row[i])^2` for each row.
    ///
    /// # Panics
    /// If `rows.len() != out.len() * query.len()`.
    #[inline]
    pub fn l2_squared(&self, query: &[f32], rows: &[f32], distances: &mut [f32]) {
        assert_shape(query, rows, distances);
        // SAFETY: the shapes were just checked, and a reachable set is supported by this processor.
        unsafe { (self.l2_squared)(query, rows, distances) }
    }

    /// Computes `query . row` and `row . row` for each row, reading the row once.
    ///
    /// # Panics
    /// If `rows.len() != dots.len() * query.len()`, or `dots` and `norms` differ in length.
    pub fn dot_and_norm(&self, query: &[f32], rows: &[f32], dots: &mut [f32], norms: &mut [f32]) {
        assert_shape(query, rows, dots);
        assert_shape(query, rows, norms);
        assert_eq!(dots.len(), norms.len(), "as many norms as dot products");
        // SAFETY: the shapes were just checked, and a reachable set is supported by this processor.
        unsafe { (self.dot_and_norm)(query, rows, dots, norms) }
    }
}

/// Checks that rows are `[out.len(), query.len()]`.
///
/// # Panics
/// If the shape differs, a caller bug that would cause an out-of-bounds read.
#[inline]
#[track_caller]
pub(super) fn assert_shape(query: &[f32], rows: &[f32], results: &[f32]) {
    assert_eq!(
        Some(rows.len()),
        results.len().checked_mul(query.len()),
        "rows must hold {} rows of {} components",
        results.len(),
        query.len()
    );
}
