//! Sums over quantized vectors: the scan of one-bit codes, 64 rows at a time, and products with row codes.
//!
//! Owns: the scan block layout, a query's lookup tables and integer planes, and the sums over them.
//! Must not know: metrics, centroids, how codes are made. Read first: `scalar.rs`, the specification.
//!
//! A scan block holds 64 rows of `dims` dimensions, `dims` a multiple of 64, little-endian:
//!
//! | bytes | what |
//! |---|---|
//! | `dims / 8` planes of 64 | a byte of each row: bit `t` in plane `p` is the sign of dimension `8 p + t` |
//! | 64 x `f32` | `add` |
//! | 64 x `bf16` | `multiply` |
//! | 64 x `bf16` | `error` |
//!
//! The row order, defined by [`plane_position`] and [`half_position`], avoids cross-lane shuffles on every instruction set.
//! Padding rows have an infinite `add`.

use super::Kernels;

#[cfg(all(target_arch = "x86_64", not(miri)))]
pub(super) mod avx2;
#[cfg(all(target_arch = "x86_64", not(miri)))]
pub(super) mod avx512;
#[cfg(all(target_arch = "x86_64", not(miri)))]
pub(super) mod avx512_vbmi;
#[cfg(all(target_arch = "aarch64", not(miri)))]
pub(super) mod neon;
pub(super) mod scalar;
#[cfg(test)]
mod tests;

/// Rows of a scan block: one bit each of a `u64`.
pub const BLOCK_ROWS: usize = 64;
/// Dimensions are padded to a multiple of this, so that no kernel has a remainder loop.
pub(crate) const DIMS_STEP: usize = 64;
/// Bytes of a block's factors, after its planes.
pub(crate) const FACTOR_BYTES: usize = BLOCK_ROWS * (4 + 2 + 2);
/// Maximum magnitude in [`Levels`]: sums over 12,288 dimensions of 8-bit codes fit the `i32` lanes of every instruction set.
pub(crate) const LEVEL_MAX: i16 = 8_191;
/// Largest sum of sub-tables that are looked up as one; four such sums fit a byte.
pub(crate) const LOOKUP_MAX: u8 = 63;

/// The byte offset of `row` in a plane: each `u32` holds rows `i`, `16 + i`, `32 + i` and `48 + i`.
pub(crate) fn plane_position(row: usize) -> usize {
    4 * (row % 16) + row / 16
}

/// The position of `row` among 64 `bf16` values: each `u32` holds rows `i` and `16 + i`, rows below 32 first.
pub(crate) fn half_position(row: usize) -> usize {
    32 * (row / 32) + 2 * (row % 16) + row / 16 % 2
}

/// An aligned cache line.
#[derive(Debug, Clone, Copy)]
#[repr(C, align(64))]
pub(crate) struct Line<T>(pub(crate) T);

/// The contribution of one code byte to its row's sum, in three separately rounded parts.
///
/// Instruction sets differ in lookup width, but all build their tables from these parts and so produce the same sum.
/// [`LOOKUP_MAX`] bounds `low + middle`, `middle + high` and the sum of `high` over planes `3 i` to `3 i + 2`.
#[derive(Debug, Clone, Copy)]
pub(crate) struct ByteTable {
    /// Indexed by bits 0 to 3.
    pub(crate) low: [u8; 16],
    /// Indexed by bits 4 and 5.
    pub(crate) middle: [u8; 4],
    /// Indexed by bits 6 and 7.
    pub(crate) high: [u8; 4],
}

/// A query's lookup tables, laid out for one instruction set.
pub(crate) type LookupTables = Box<[Line<[u8; 64]>]>;

/// A query's components, quantized to integers of magnitude at most [`LEVEL_MAX`].
pub(crate) type Levels = Box<[Line<[i16; 32]>]>;

/// The pruning test on a row's sum, computed in `f32` with one rounding per line:
///
/// ```text
/// t        = sum * scale + offset
/// estimate = multiply * t + add
/// bound    = error * -margin + estimate
/// survives = bound < limit
/// ```
#[derive(Debug, Clone, Copy)]
pub(crate) struct Bound {
    pub(crate) scale: f32,
    pub(crate) offset: f32,
    pub(crate) margin: f32,
    pub(crate) limit: f32,
}

/// The offset in bytes from a scan block to the one that is scanned next.
///
/// A kernel prefetches a line of that block for each that it reads. A whole block at once is more than a core can have in flight, so
/// the scan would wait for memory instead of overlapping with it.
#[derive(Debug, Clone, Copy)]
pub(super) struct Lookahead(
    #[cfg_attr(any(not(target_arch = "x86_64"), miri), allow(dead_code))] usize,
);

impl Lookahead {
    fn new(block: &[u8], next_block: &[u8]) -> Self {
        Self(
            next_block
                .as_ptr()
                .addr()
                .wrapping_sub(block.as_ptr().addr()),
        )
    }

    /// Prefetches the part of the next block that corresponds to `part` of this one.
    #[cfg(all(target_arch = "x86_64", not(miri)))]
    #[inline(always)]
    fn prefetch<T>(self, part: &T) {
        let start = std::ptr::from_ref(part).wrapping_byte_add(self.0);
        for line in 0..size_of::<T>() / 64 {
            super::sse::prefetch(start.wrapping_byte_add(64 * line).cast());
        }
    }
}

/// Arranges tables, one per plane, for a set's [`SurvivorKernel`].
pub(super) type LookupTableBuilder = fn(&[ByteTable]) -> LookupTables;
/// Survivors of a block, as bits: planes `[dims / 8, 64]`, factors, tables, bound, the next block, and room for the estimate
/// of each row.
pub(super) type SurvivorKernel = unsafe fn(
    &[[u8; 64]],
    &[u8; FACTOR_BYTES],
    &[Line<[u8; 64]>],
    &Bound,
    Lookahead,
    &mut [f32; BLOCK_ROWS],
) -> u64;
/// Sum of `level * code` over all dimensions: levels `[dims]`, codes `[dims]` of 4 or 8 bits.
pub(super) type ProductKernel = unsafe fn(&[Line<[i16; 32]>], &[u8]) -> i64;

/// The kernels over codes of one instruction set.
#[derive(Debug)]
pub(super) struct CodeKernels {
    pub(super) lookup_tables: LookupTableBuilder,
    /// Lines of tables a kernel reads for a number of planes.
    pub(super) lookup_lines: fn(usize) -> usize,
    pub(super) survivors: SurvivorKernel,
    pub(super) product_4: ProductKernel,
    pub(super) product_8: ProductKernel,
}

impl Kernels {
    /// Arranges a query's tables, one for each plane, for [`Self::survivors`] of the same set.
    pub(crate) fn lookup_tables(&self, tables: &[ByteTable]) -> LookupTables {
        (self.codes.lookup_tables)(tables)
    }

    /// Returns the rows of a scan block that survive a bound: bit `i` for row `i`.
    ///
    /// # Panics
    /// If the block and the tables differ in dimensions.
    #[inline]
    pub(crate) fn survivors(
        &self,
        block: &[u8],
        lookup_tables: &[Line<[u8; 64]>],
        bound: &Bound,
    ) -> u64 {
        self.scan(block, block, lookup_tables, bound, &mut [0.0; BLOCK_ROWS])
    }

    /// Like [`Self::survivors`], and writes the estimate of every row. Prefetches `next_block`, which is `block` itself for the last.
    #[inline]
    pub(crate) fn scan(
        &self,
        block: &[u8],
        next_block: &[u8],
        lookup_tables: &[Line<[u8; 64]>],
        bound: &Bound,
        estimates: &mut [f32; BLOCK_ROWS],
    ) -> u64 {
        let (planes, factors) = block
            .split_last_chunk::<FACTOR_BYTES>()
            .expect("a scan block ends with its factors");
        let (planes, leftover_bytes) = planes.as_chunks::<64>();
        assert!(
            leftover_bytes.is_empty()
                && (self.codes.lookup_lines)(planes.len()) == lookup_tables.len(),
            "a scan block must have the dimensions of the query"
        );
        let lookahead = Lookahead::new(block, next_block);
        // SAFETY: there are tables for every plane, and a reachable set is supported by this processor.
        unsafe {
            (self.codes.survivors)(planes, factors, lookup_tables, bound, lookahead, estimates)
        }
    }

    /// Sums `level * code` over codes of 4 bits: of each 32 bytes, `u16` number `i` has dimensions `i`, `16 + i`,
    /// `32 + i` and `48 + i` from its low bits up.
    ///
    /// # Panics
    /// If the code and level counts differ.
    #[inline]
    pub(crate) fn product_4(&self, levels: &[Line<[i16; 32]>], codes: &[u8]) -> i64 {
        assert_eq!(levels.len() * 16, codes.len(), "a code for each level");
        // SAFETY: the shapes were just checked, and a reachable set is supported by this processor.
        unsafe { (self.codes.product_4)(levels, codes) }
    }

    /// Sums `level * code` over codes of 8 bits.
    ///
    /// # Panics
    /// If the code and level counts differ.
    #[inline]
    pub(crate) fn product_8(&self, levels: &[Line<[i16; 32]>], codes: &[u8]) -> i64 {
        assert_eq!(levels.len() * 32, codes.len(), "a code for each level");
        // SAFETY: the shapes were just checked, and a reachable set is supported by this processor.
        unsafe { (self.codes.product_8)(levels, codes) }
    }
}
