//! A list of blocks over a few thousand rows in memory, in row order. Its caller has their vectors at hand, so a scan takes the exact
//! distance of the k-th nearest row as its threshold.
//!
//! All such lists of one metric and dimension share a space, so a query is prepared once for any number of them.

use super::block_list::{ListedBlock, append_blocks, listed_block_bytes, scan_listed};
use crate::kernel::{self, norm_squared};
use crate::rabitq::{BLOCK_ROWS, CodeQuery, ROUNDING, Space, scaled_to};
use crate::types::DistanceMetric;

const ROTATION_SEED: u64 = 0x666c_6174;
/// Squared norms beyond which the factors of a code may overflow, and below which the error bound of a query may underflow.
const NORM_SQUARED_MAX: f32 = 1e24;
const NORM_SQUARED_MIN: f32 = 1e-18;
/// The narrowest error bound, in standard deviations: a row that ties with the k-th is lost once in 1,000, nearer rows less often.
const DEVIATIONS_MIN: f64 = 3.1;
/// Allowance for the rounding of the rotation, the query and exact distances, relative to the terms of a distance.
const RELATIVE_TOLERANCE: f64 = 16.0 * ROUNDING as f64;
/// Allowance for terms that underflow.
const ABSOLUTE_TOLERANCE: f64 = 1e-30;

/// The codes of some rows: a block for every 64 of which any has a vector.
#[derive(Debug)]
pub struct MemoryList {
    space: Space,
    /// Under dot product, the median norm of the rows; otherwise 0.
    query_norm: f32,
    blocks: Vec<u8>,
}

impl MemoryList {
    /// Encodes `n_rows` rows. `read_row` copies a row's vector into a buffer of `dims` components, or returns false if the row has none.
    ///
    /// Returns `None` if a vector is too long for its code to be trusted, or if no row has a vector.
    ///
    /// # Panics
    /// If `dims` is 0.
    pub fn new(
        metric: DistanceMetric,
        dims: usize,
        n_rows: usize,
        read_row: impl Fn(usize, &mut [f32]) -> bool,
    ) -> Option<Self> {
        let space = Space::new(metric, dims, ROTATION_SEED, &vec![0.0; dims]);
        let mut blocks =
            Vec::with_capacity(n_rows.div_ceil(BLOCK_ROWS) * listed_block_bytes(&space));
        let mut squares = Vec::with_capacity(n_rows);
        let mut vectors = vec![0.0; BLOCK_ROWS * dims];
        for first_row in (0..n_rows).step_by(BLOCK_ROWS) {
            let mut rows = Vec::with_capacity(BLOCK_ROWS);
            for row in first_row..n_rows.min(first_row + BLOCK_ROWS) {
                let vector = &mut vectors[rows.len() * dims..][..dims];
                if read_row(row, vector) {
                    squares.push(norm_squared(vector));
                    rows.push(row as u32);
                }
            }
            append_blocks(&space, &rows, &vectors[..rows.len() * dims], &mut blocks);
        }
        let is_too_long =
            |square: &f32| metric != DistanceMetric::Cosine && *square > NORM_SQUARED_MAX;
        if squares.is_empty() || squares.iter().any(is_too_long) {
            return None;
        }
        let middle = squares.len() / 2;
        let median_square = *squares.select_nth_unstable_by(middle, f32::total_cmp).1;
        let is_scaled = metric == DistanceMetric::DotProduct && median_square > NORM_SQUARED_MIN;
        Some(Self {
            space,
            query_norm: if is_scaled { median_square.sqrt() } else { 0.0 },
            blocks,
        })
    }

    /// The metric that the codes were made for.
    pub fn metric(&self) -> DistanceMetric {
        self.space.metric()
    }

    /// The dimensions of the rows.
    pub fn dims(&self) -> usize {
        self.space.dims()
    }

    /// Memory usage in bytes.
    pub fn memory_bytes(&self) -> usize {
        // The space's mean, origin and four rounds of rotation.
        const VECTORS: usize = 6;
        size_of::<Self>() + self.blocks.capacity() + VECTORS * size_of_val(self.space.origin())
    }
}

/// A row that its code does not rule out. Distances are those of the metric.
#[derive(Debug, Clone, Copy)]
pub struct ListCandidate {
    /// The row's number.
    pub row: usize,
    /// The estimated distance.
    pub estimate: f64,
    /// The estimate less its error bound.
    pub lower_bound: f64,
}

/// A query ready for every [`MemoryList`] of its metric and dimension.
#[derive(Debug)]
pub struct MemoryListQuery {
    query: CodeQuery,
    /// Codes estimate `factor * distance + shift`.
    factor: f64,
    shift: f64,
    /// The size of the terms that cancel in an estimate.
    magnitude: f64,
}

impl MemoryListQuery {
    /// Prepares a query for `list` and its like. It misses less than `miss_rate` of the nearest rows, and less than one in 1,000.
    ///
    /// Returns `None` if the vector is too long or too short for estimates to be trusted.
    ///
    /// # Panics
    /// If `vector` has other dimensions than the list.
    pub fn new(list: &MemoryList, vector: &[f32], miss_rate: f64) -> Option<Self> {
        let trusted = |square: f32| {
            let is_trusted = (NORM_SQUARED_MIN..=NORM_SQUARED_MAX).contains(&square);
            is_trusted.then_some(f64::from(square))
        };
        // The normal distribution has less than `exp(-z^2 / 2)` beyond `z`.
        let deviations = (-2.0 * miss_rate.max(super::MIN_MISS_RATE).ln()).sqrt();
        let query = CodeQuery::new(&list.space, &scaled_to(list.query_norm, vector))
            .with_deviations(deviations.max(DEVIATIONS_MIN) as f32);
        let square = trusted(norm_squared(query.placed()))?;
        let (factor, shift) = match list.metric() {
            // Manhattan has no codes.
            DistanceMetric::EuclideanSquared | DistanceMetric::Manhattan => (1.0, 0.0),
            DistanceMetric::Cosine => (2.0, 0.0),
            DistanceMetric::DotProduct => {
                let scale = (square / trusted(norm_squared(vector))?).sqrt();
                (2.0 * scale, square)
            }
        };
        Some(Self {
            query,
            factor,
            shift,
            magnitude: 4.0 * square,
        })
    }

    /// Visits the rows of `mask`, 64 to a word, that may be within `threshold`. `visit` returns the threshold for later rows.
    ///
    /// An infinite threshold lets every row pass that has a vector.
    ///
    /// # Panics
    /// If the list has other dimensions than the query, or more rows than the mask.
    pub fn scan(
        &self,
        list: &MemoryList,
        mask: &[u64],
        threshold: f64,
        mut visit: impl FnMut(ListCandidate) -> f64,
    ) {
        // Each block prefetches the next, and a tail has many lists of a few blocks each.
        kernel::prefetch(&list.blocks[..listed_block_bytes(&list.space)]);
        let word_of = |row: u32| mask[row as usize / BLOCK_ROWS];
        let has_matches =
            |listed: &ListedBlock<'_>| word_of(u32::from_le_bytes(listed.block.rows[0])) != 0;
        let blocks = ListedBlock::all_of_list(&list.space, &list.blocks).filter(has_matches);
        let mut limit = self.code_limit(threshold);
        scan_listed(&self.query, blocks, limit, |hit| {
            let row = hit.row as usize;
            if word_of(hit.row) >> (row % BLOCK_ROWS) & 1 == 1 {
                let estimate = f64::from(hit.distance);
                let least = estimate - f64::from(hit.margin) - self.tolerance(estimate);
                limit = self.code_limit(visit(ListCandidate {
                    row,
                    estimate: self.distance(estimate),
                    lower_bound: self.distance(least),
                }));
            }
            limit
        });
    }

    fn distance(&self, estimate: f64) -> f64 {
        (estimate - self.shift) / self.factor
    }

    fn tolerance(&self, estimate: f64) -> f64 {
        RELATIVE_TOLERANCE * (self.magnitude + estimate.abs()) + ABSOLUTE_TOLERANCE
    }

    fn code_limit(&self, threshold: f64) -> f32 {
        let limit = self.factor * threshold + self.shift;
        (limit + self.tolerance(limit)) as f32
    }
}

#[cfg(test)]
mod tests {
    use super::{MemoryList, MemoryListQuery};
    use crate::PreparedQuery;
    use crate::kernel::tests::Numbers;
    use crate::types::DistanceMetric::{self, Cosine, DotProduct, EuclideanSquared};

    const DIMS: usize = 100;
    const ROWS: usize = 1_000;
    const QUERIES: usize = 20;

    fn encode(metric: DistanceMetric, rows: &[f32]) -> Option<MemoryList> {
        MemoryList::new(metric, DIMS, rows.len() / DIMS, |row, vector| {
            vector.copy_from_slice(&rows[row * DIMS..][..DIMS]);
            true
        })
    }

    /// The share of rows that a threshold just at their distance loses, and the share that the nearest row's distance lets pass.
    fn lost_and_passed(metric: DistanceMetric, rows: &[f32], queries: &[f32]) -> (f64, f64) {
        let codes = encode(metric, rows).expect("codes");
        let (mask, mut lost_share, mut n_passed) = ([u64::MAX; ROWS.div_ceil(64)], 0_u32, 0_u32);
        for vector in queries.as_chunks::<DIMS>().0 {
            let mut distances = vec![0.0; ROWS];
            PreparedQuery::new(metric, vector).distances(rows, &mut distances);
            let query = MemoryListQuery::new(&codes, vector, 0.02).expect("a query");
            let mut n_visited = 0;
            query.scan(&codes, &mask, f64::INFINITY, |candidate| {
                n_visited += 1;
                lost_share +=
                    u32::from(candidate.lower_bound > f64::from(distances[candidate.row]));
                f64::INFINITY
            });
            assert_eq!(n_visited, ROWS);
            let nearest = f64::from(distances.into_iter().fold(f32::INFINITY, f32::min));
            query.scan(&codes, &mask, nearest, |_| {
                n_passed += 1;
                nearest
            });
        }
        let share = |count: u32| f64::from(count) / (ROWS * QUERIES) as f64;
        (share(lost_share), share(n_passed))
    }

    fn vectors(seed: u64, count: usize, scale: f32, offset: f32) -> Vec<f32> {
        let components = Numbers(seed).take(count * DIMS);
        components.iter().map(|x| scale * x + offset).collect()
    }

    #[test]
    fn codes_rule_out_most_rows_beside_outliers_and_zero_vectors() {
        let mut rows = vectors(1, ROWS, 1.0, 0.2);
        rows[..DIMS].fill(-1e9);
        rows[DIMS..3 * DIMS].fill(0.0);
        let queries = vectors(2, QUERIES, 1.0, 0.2);
        for metric in [Cosine, EuclideanSquared, DotProduct] {
            let (lost_share, passed_share) = lost_and_passed(metric, &rows, &queries);
            assert!(
                lost_share < 0.003 && passed_share < 0.5,
                "{metric:?}: {lost_share} {passed_share}"
            );
        }
    }

    #[test]
    fn lower_bounds_hold_at_any_vector_scale_and_offset() {
        let cases = [
            (1e9, 0.0, 1e-6),
            (1e-22, 0.0, 1.0),
            (1.0, 1e6, 1.0),
            (0.0, 3.0, 1.0),
        ];
        for (row_scale, offset, query_scale) in cases {
            let rows = vectors(3, ROWS, row_scale, offset);
            let queries = vectors(4, QUERIES, query_scale, offset);
            for metric in [Cosine, EuclideanSquared, DotProduct] {
                let (lost_share, _) = lost_and_passed(metric, &rows, &queries);
                assert!(
                    lost_share < 0.003,
                    "{metric:?} {row_scale} {offset}: {lost_share}"
                );
            }
        }
    }

    #[test]
    fn huge_rows_and_extreme_queries_get_no_estimates() {
        let mut rows = vectors(5, 70, 1.0, 0.0);
        let codes = encode(DotProduct, &rows).expect("codes");
        for component in [0.0, 1e-25, 1e30] {
            assert!(MemoryListQuery::new(&codes, &[component; DIMS], 0.02).is_none());
        }
        rows[69 * DIMS] = f32::MAX;
        assert!(encode(DotProduct, &rows).is_none());
    }

    #[test]
    fn scan_skips_masked_rows_and_rows_without_a_vector() {
        let codes = MemoryList::new(Cosine, DIMS, 67, |row, vector| {
            vector.fill(row as f32);
            row != 65
        });
        let (codes, mut rows) = (codes.expect("codes"), Vec::new());
        let query = MemoryListQuery::new(&codes, &[1.0; DIMS], 0.02).expect("a query");
        query.scan(&codes, &[0b101, u64::MAX], f64::INFINITY, |candidate| {
            rows.push(candidate.row);
            f64::INFINITY
        });
        assert_eq!(rows, [0, 2, 64, 66]);
    }
}
