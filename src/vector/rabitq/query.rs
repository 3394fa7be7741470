//! Distance estimation between a query and codes.

use super::encode::{ERROR_RATIO_MIN, split_row_code};
use super::origin::{Correction, Origin};
use super::round::{max_abs, nearest_bits};
use super::space::Space;
use crate::kernel::{
    self, Kernels,
    codes::{BLOCK_ROWS, Bound, ByteTable, LEVEL_MAX, LOOKUP_MAX, Levels, Line, LookupTables},
};

/// Default error bound of an estimate, in standard deviations, as in the RaBitQ paper. A row at the top-k boundary is lost with
/// a probability of 3%, nearer rows with less.
const DEFAULT_DEVIATIONS: f32 = 1.9;

/// Standard deviation of a component's quantization error, in steps: `1 / sqrt(12)`, plus an allowance for clipping.
const GRID_DEVIATION: f32 = 0.32;

/// Maximum rounding error of an `f32` sum, relative to its terms. It matters when large terms cancel, as for rows a million
/// times as long as the query.
pub const ROUNDING: f32 = 1.0 / (1 << 20) as f32;

/// Estimate of a row's distance by its row code.
#[derive(Debug, Clone, Copy, Default)]
pub struct Estimate {
    /// The distance.
    pub distance: f32,
    /// Standard deviation of the quantization error.
    pub deviation: f32,
    /// Maximum rounding error.
    pub rounding: f32,
}

impl Estimate {
    /// The lower bound of the distance, `deviations` standard deviations below the estimate.
    #[inline]
    pub fn least(&self, deviations: f32) -> f32 {
        self.distance - deviations * self.deviation - self.rounding
    }
}

/// A query rotated once, ready for every cluster of every segment of its space.
///
/// Results are bitwise identical on every processor.
#[derive(Debug, Clone)]
pub struct CodeQuery {
    placed: Box<[f32]>,
    kernels: &'static Kernels,
    deviations: f32,
    lookup_tables: LookupTables,
    /// Converts a sum of table entries to the query's dot product with the bits, minus its mean over all codes.
    lookup_scale: f32,
    lookup_offset: f32,
    /// Variance added by table rounding, in units of the squared distance from a centroid.
    lookup_variance: f32,
    levels: Levels,
    level_scale: f32,
    level_sum: i64,
    origin: Option<Box<Origin>>,
}

impl CodeQuery {
    /// Places a query `[dims]` and prepares it for the fastest kernels of this processor.
    ///
    /// # Panics
    /// If `vector.len() != space.dims()`.
    pub fn new(space: &Space, vector: &[f32]) -> Self {
        Self::with_kernels(kernel::active(), space, vector)
    }

    /// Prepares a query for specific kernels, for tests that compare them. Other callers use [`Self::new`].
    ///
    /// # Panics
    /// If `vector.len() != space.dims()`.
    pub fn with_kernels(kernels: &'static Kernels, space: &Space, vector: &[f32]) -> Self {
        let mut placed = vec![0.0; space.padded_dims()];
        space.place(vector, &mut placed);
        Self::from_placed(kernels, placed)
    }

    /// Prepares an already placed query.
    pub fn placed_at(placed: Vec<f32>) -> Self {
        Self::from_placed(kernel::active(), placed)
    }

    fn from_placed(kernels: &'static Kernels, placed: Vec<f32>) -> Self {
        let (tables, lookup_scale) = byte_tables(&placed);
        let (levels, level_scale) = levels(&placed);
        let mean_sum = tables.iter().map(mean_entry_x16).sum::<u32>() as f32 / 16.0;
        let roundings = 3 * tables.len();
        Self {
            kernels,
            deviations: DEFAULT_DEVIATIONS,
            lookup_tables: kernels.lookup_tables(&tables),
            lookup_scale,
            lookup_offset: -lookup_scale * mean_sum,
            lookup_variance: lookup_scale * lookup_scale * roundings as f32
                / (12.0 * ERROR_RATIO_MIN * ERROR_RATIO_MIN),
            level_sum: levels.iter().map(sum_line).sum(),
            levels,
            level_scale,
            placed: placed.into(),
            origin: None,
        }
    }

    /// Sets the error bound in standard deviations (default 1.9). A larger bound improves recall and prunes less.
    #[must_use]
    pub fn with_deviations(self, deviations: f32) -> Self {
        Self { deviations, ..self }
    }

    /// Prepares finer estimates for a search without row codes, if the metric of the query's space allows them.
    #[must_use]
    pub fn without_row_codes(self, space: &Space) -> Self {
        let origin = Origin::new(space, &self).map(Box::new);
        Self { origin, ..self }
    }

    /// The correction of the estimates of [`Self::scan`] in a cluster, after [`Self::without_row_codes`]. `distance_from` returns the
    /// squared distance of its centroid from another query.
    pub(crate) fn correction(
        &self,
        centroid_distance: f32,
        distance_from: impl FnOnce(&Self) -> f32,
    ) -> Option<Correction<'_>> {
        self.origin
            .as_ref()?
            .correction(self, centroid_distance, distance_from)
    }

    /// The error bound of an estimate, in standard deviations.
    pub fn deviations(&self) -> f32 {
        self.deviations
    }

    /// The query after [`Space::place`]: `[padded_dims]`.
    pub fn placed(&self) -> &[f32] {
        &self.placed
    }

    /// Returns the rows of a 64-row scan block that may be nearer than `threshold`: bit `i` for row `i`.
    ///
    /// `centroid_distance` is the squared distance of the placed query from the centroid of the block's cluster.
    ///
    /// # Panics
    /// If `block` is not a scan block of this space's dimensions.
    #[inline(always)]
    pub fn survivors(&self, block: &[u8], centroid_distance: f32, threshold: f32) -> u64 {
        self.survivors_within(self.deviations, block, centroid_distance, threshold)
    }

    /// Like [`Self::survivors`], with an explicit error bound.
    ///
    /// # Panics
    /// If `block` is not a scan block of this space's dimensions.
    #[inline(always)]
    pub fn survivors_within(
        &self,
        deviations: f32,
        block: &[u8],
        centroid_distance: f32,
        threshold: f32,
    ) -> u64 {
        let bound = self.bound(deviations, centroid_distance, threshold);
        self.kernels.survivors(block, &self.lookup_tables, &bound)
    }

    /// Like [`Self::survivors`], and writes the estimated distance of every row, less `centroid_distance`. Prefetches `next_block`,
    /// which is `block` itself for the last.
    #[inline(always)]
    pub(crate) fn scan(
        &self,
        block: &[u8],
        next_block: &[u8],
        centroid_distance: f32,
        threshold: f32,
        estimates: &mut [f32; BLOCK_ROWS],
    ) -> u64 {
        let bound = self.bound(self.deviations, centroid_distance, threshold);
        self.kernels
            .scan(block, next_block, &self.lookup_tables, &bound, estimates)
    }

    /// The factor from the `error` of a scan code to the standard deviation of its estimate.
    #[inline(always)]
    pub(crate) fn error_scale(&self, centroid_distance: f32) -> f32 {
        (centroid_distance + self.lookup_variance).sqrt()
    }

    #[inline(always)]
    fn bound(&self, deviations: f32, centroid_distance: f32, threshold: f32) -> Bound {
        Bound {
            scale: self.lookup_scale,
            offset: self.lookup_offset,
            margin: deviations * self.error_scale(centroid_distance),
            // Doubled to cover both the distance and the row's terms of similar magnitude.
            limit: threshold - centroid_distance + 2.0 * ROUNDING * centroid_distance,
        }
    }

    /// Prefetches a row code for [`Self::distance`]. Survivors are scattered, which defeats the hardware prefetcher;
    /// prefetching those of a block doubles the throughput on uncached data.
    #[inline]
    pub fn prefetch(row_code: &[u8]) {
        kernel::prefetch(row_code);
    }

    /// Estimates a row's distance from its row code. The code's length implies its width, 4 or 8 bits.
    ///
    /// `centroid_distance` is the squared distance of the placed query from the centroid of the row's cluster.
    ///
    /// # Panics
    /// If `row_code` is not a row code of this space's dimensions.
    #[inline(always)]
    pub fn distance(&self, row_code: &[u8], centroid_distance: f32) -> f32 {
        self.estimate(row_code, centroid_distance).distance
    }

    /// Like [`Self::distance`], but also returns the error bounds.
    ///
    /// # Panics
    /// If `row_code` is not a row code of this space's dimensions.
    #[inline(always)]
    pub fn estimate(&self, row_code: &[u8], centroid_distance: f32) -> Estimate {
        self.estimate_from(row_code, self.centred_product(row_code), centroid_distance)
    }

    /// The first step of an estimate: twice the product of the query's levels with a row code.
    #[inline(always)]
    pub(crate) fn centred_product(&self, row_code: &[u8]) -> i64 {
        let (codes, ..) = split_row_code(row_code);
        let (product, code_sum) = if codes.len() == self.placed.len() {
            (self.kernels.product_8(&self.levels, codes), 255)
        } else {
            (self.kernels.product_4(&self.levels, codes), 15)
        };
        // Codes are unsigned, but their grid is centred on 0.
        2 * product - code_sum * self.level_sum
    }

    /// The second step of an estimate. Its operations wait for each other, so a loop over this step alone is faster.
    #[inline(always)]
    pub(crate) fn estimate_from(
        &self,
        row_code: &[u8],
        centred_product: i64,
        centroid_distance: f32,
    ) -> Estimate {
        let (_, add, multiply) = split_row_code(row_code);
        let centred_sum = centred_product as f64 * f64::from(0.5 * self.level_scale);
        let distance =
            f64::from(multiply) * centred_sum + f64::from(add) + f64::from(centroid_distance);
        Estimate {
            distance: distance as f32,
            deviation: GRID_DEVIATION * multiply.abs() * centroid_distance.sqrt(),
            rounding: ROUNDING * (add.abs() + centroid_distance),
        }
    }
}

/// Quantizes each code byte's contribution to the dot product with the query, in units of the returned scale.
fn byte_tables(placed: &[f32]) -> (Vec<ByteTable>, f32) {
    let bytes = placed.as_chunks::<8>().0;
    // Each part is off by at most half a unit, and a lookup combines two or three.
    let lookup_max = f32::from(LOOKUP_MAX) - 1.5;
    let scale = max_lookup_range(bytes) / lookup_max;
    let inverse_scale = inverse(scale);
    let tables = bytes.iter().map(|q| ByteTable {
        low: rounded_sums([q[0], q[1], q[2], q[3]], inverse_scale),
        middle: rounded_sums([q[4], q[5]], inverse_scale),
        high: rounded_sums([q[6], q[7]], inverse_scale),
    });
    (tables.collect(), scale)
}

/// The widest value range of a single lookup on any instruction set.
fn max_lookup_range(bytes: &[[f32; 8]]) -> f32 {
    let range = |q: &[f32]| q.iter().map(|q| q.abs()).sum::<f32>();
    let range_within_bytes = bytes.iter().map(|q| range(&q[..6]).max(range(&q[4..])));
    let range_across_bytes = bytes
        .chunks(3)
        .map(|bytes| bytes.iter().map(|q| range(&q[6..])).sum());
    range_within_bytes
        .chain(range_across_bytes)
        .fold(0.0, f32::max)
}

/// Subset sums of the components, indexed by bit mask and relative to the smallest sum.
#[inline]
fn rounded_sums<const N: usize, const ENTRIES: usize>(
    q: [f32; N],
    inverse_scale: f32,
) -> [u8; ENTRIES] {
    let mut sums = [0.0; ENTRIES];
    sums[0] = -q.iter().map(|q| q.min(0.0)).sum::<f32>() * inverse_scale;
    for (bit, q) in q.iter().enumerate() {
        let (sums_without_bit, sums_with_bit) = sums.split_at_mut(1 << bit);
        for (sums_with_bit, sums_without_bit) in sums_with_bit.iter_mut().zip(sums_without_bit) {
            *sums_with_bit = *sums_without_bit + q * inverse_scale;
        }
    }
    sums.map(|sum| nearest_bits(sum) as u8)
}

/// Sixteen times the mean entry, which is the expected contribution of a random byte.
fn mean_entry_x16(table: &ByteTable) -> u32 {
    let sum = |entries: &[u8]| entries.iter().map(|entry| u32::from(*entry)).sum::<u32>();
    sum(&table.low) + 4 * (sum(&table.middle) + sum(&table.high))
}

/// Rounds the query to integers, in units of the scale returned.
fn levels(placed: &[f32]) -> (Levels, f32) {
    let scale = max_abs(placed) / f32::from(LEVEL_MAX);
    let inverse_scale = inverse(scale);
    let level = |q: f32| nearest_bits(q * inverse_scale) as i16;
    let lines = placed.as_chunks::<32>().0.iter();
    (lines.map(|q| Line(q.map(level))).collect(), scale)
}

fn sum_line(Line(levels): &Line<[i16; 32]>) -> i64 {
    i64::from(levels.iter().map(|level| i32::from(*level)).sum::<i32>())
}

/// `1 / scale`, or 0 if `scale` is zero or subnormal.
fn inverse(scale: f32) -> f32 {
    if scale < f32::MIN_POSITIVE {
        0.0
    } else {
        1.0 / scale
    }
}
