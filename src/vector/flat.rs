//! Flat codes: the scan codes of a few thousand rows in row order, which rule out most rows of a search without an index.
//!
//! All flat codes of one metric and dimension share a rotation, so a query is prepared once for any number of them. Each set is
//! centred on its own mean. Under dot product the query is not centred: `q.x = q.c + q.(x - c)`, and only the last term is estimated.

use crate::clustering::outliers;
use crate::kernel::{self, distance_squared, norm_squared};
use crate::rabitq::{
    BLOCK_ROWS, CodeQuery, ROUNDING, ScanEncoder, Space, clear_block, put_scan_code, scan_bytes,
    scan_error,
};
use crate::types::DistanceMetric;

const ROTATION_SEED: u64 = 0x666c_6174;
/// Rows sampled for the mean.
const SAMPLE_ROWS: usize = 256;
/// Squared norms beyond which the factors of a code may overflow, and below which the error bound of a query may underflow.
const NORM_SQUARED_MAX: f32 = 1e24;
const NORM_SQUARED_MIN: f32 = 1e-18;
/// The narrowest error bound, in standard deviations: a row that ties with the k-th is lost once in 1,000, nearer rows less often.
const DEVIATIONS_MIN: f64 = 3.1;
/// Lower miss rates count as this one, which keeps error bounds finite.
const MISS_RATE_MIN: f64 = 1e-9;
/// Allowance for the rounding of the rotation and of exact distances, relative to the terms of a distance.
const RELATIVE_TOLERANCE: f64 = 16.0 * ROUNDING as f64;
/// Allowance for terms that underflow.
const ABSOLUTE_TOLERANCE: f64 = 1e-30;

/// The codes of some rows: a bit for each component, and the factors that bound their distances.
#[derive(Debug)]
pub struct FlatCodes {
    metric: DistanceMetric,
    space: Space,
    /// The mean of the placed rows.
    centroid: Vec<f32>,
    blocks: Vec<u8>,
}

impl FlatCodes {
    /// Encodes `n_rows` rows. `read_row` copies a row's vector into a buffer of `dims` components, or returns false if the row has none.
    ///
    /// Returns `None` if a vector is too long for its code to be trusted, or if hardly any row has a vector.
    ///
    /// # Panics
    /// If `dims` is 0.
    pub fn new(
        metric: DistanceMetric,
        dims: usize,
        n_rows: usize,
        read_row: impl Fn(usize, &mut [f32]) -> bool,
    ) -> Option<Self> {
        let mut vector = vec![0.0; dims];
        let space = Space::new(metric, dims, ROTATION_SEED, &vector);
        let padded_dims = space.padded_dims();
        let mut place_row = |row: usize, placed: &mut [f32]| {
            let has_vector = read_row(row, &mut vector);
            if has_vector {
                space.place(&vector, placed);
            }
            has_vector
        };
        let (mut placed, mut sample) = (vec![0.0; padded_dims], Vec::new());
        // An odd step, so that rows which alternate are sampled alike.
        for row in (0..n_rows).step_by((n_rows / SAMPLE_ROWS) | 1) {
            if place_row(row, &mut placed) {
                sample.extend_from_slice(&placed);
            }
        }
        if sample.is_empty() {
            return None;
        }
        let centroid = outliers::mean(&sample, padded_dims);

        let is_dot_product = metric == DistanceMetric::DotProduct;
        let centre = if is_dot_product {
            vec![0.0; padded_dims]
        } else {
            centroid.clone()
        };
        let (mut encoder, mut code) = (ScanEncoder::new(&centre), Vec::new());
        let mut blocks = vec![0; scan_bytes(n_rows, padded_dims)];
        let block_bytes = scan_bytes(BLOCK_ROWS, padded_dims);
        for (block_index, block) in blocks.chunks_exact_mut(block_bytes).enumerate() {
            clear_block(block);
            let first_row = block_index * BLOCK_ROWS;
            for row in first_row..n_rows.min(first_row + BLOCK_ROWS) {
                if !place_row(row, &mut placed) {
                    continue;
                }
                if norm_squared(&placed) > NORM_SQUARED_MAX {
                    return None;
                }
                let offset = if is_dot_product {
                    placed.iter_mut().zip(&centroid).for_each(|(x, c)| *x -= c);
                    -norm_squared(&placed)
                } else {
                    0.0
                };
                code.clear();
                encoder.append(&centre, &placed, offset, &mut code);
                put_scan_code(&code, row - first_row, block);
            }
        }
        Some(Self {
            metric,
            space,
            centroid,
            blocks,
        })
    }

    /// The metric that the codes were made for.
    pub fn metric(&self) -> DistanceMetric {
        self.metric
    }

    /// The dimensions of the rows.
    pub fn dims(&self) -> usize {
        self.space.dims()
    }

    /// Memory usage in bytes.
    pub fn memory_bytes(&self) -> usize {
        // The centroid, and the space's mean, origin and four rounds of rotation.
        const VECTORS: usize = 7;
        size_of::<Self>() + self.blocks.len() + VECTORS * size_of_val(self.centroid.as_slice())
    }
}

/// A row that its code does not rule out. Distances are those of the metric.
#[derive(Debug, Clone, Copy)]
pub struct FlatCandidate {
    /// The row's number.
    pub row: usize,
    /// The estimated distance.
    pub estimate: f64,
    /// The estimate less its error bound.
    pub lower_bound: f64,
}

/// A query ready for all [`FlatCodes`] of its metric and dimension.
#[derive(Debug)]
pub struct FlatQuery {
    query: CodeQuery,
    norm_squared: f32,
}

impl FlatQuery {
    /// Prepares a query for `codes` and their like. It misses less than `miss_rate` of the nearest rows, and less than one in 1,000.
    ///
    /// Returns `None` if the vector is too long or too short for estimates to be trusted.
    ///
    /// # Panics
    /// If `vector` has other dimensions than the codes.
    pub fn new(codes: &FlatCodes, vector: &[f32], miss_rate: f64) -> Option<Self> {
        // The normal distribution has less than `exp(-z^2 / 2)` beyond `z`.
        let deviations = (-2.0 * miss_rate.max(MISS_RATE_MIN).ln()).sqrt();
        let query = CodeQuery::new(&codes.space, vector)
            .with_deviations(deviations.max(DEVIATIONS_MIN) as f32);
        let norm_squared = norm_squared(query.placed());
        let is_trusted = (NORM_SQUARED_MIN..=NORM_SQUARED_MAX).contains(&norm_squared);
        is_trusted.then_some(Self {
            query,
            norm_squared,
        })
    }

    /// Visits the rows of `mask`, 64 to a word, that may be within `threshold`. `visit` returns the threshold for later rows.
    ///
    /// An infinite threshold lets every row pass that has a vector.
    ///
    /// # Panics
    /// If the codes have other dimensions than the query.
    pub fn scan(
        &self,
        codes: &FlatCodes,
        mask: &[u64],
        mut threshold: f64,
        mut visit: impl FnMut(FlatCandidate) -> f64,
    ) {
        let block_bytes = scan_bytes(BLOCK_ROWS, codes.centroid.len());
        // Each block prefetches the next, and a tail has many sets of a few blocks each.
        kernel::prefetch(&codes.centroid);
        kernel::prefetch(&codes.blocks[..block_bytes]);
        let (query, units) = (&self.query, self.units(codes));
        let centre_distance = units.centre_distance;
        let margin_scale = query.deviations() * query.error_scale(centre_distance);
        let mut estimates = [0.0; BLOCK_ROWS];
        let blocks = codes.blocks.chunks_exact(block_bytes).zip(mask);
        for (block_index, (block, matches)) in blocks.enumerate() {
            if *matches == 0 {
                continue;
            }
            let limit = units.code_limit(threshold);
            let next_block = codes.blocks.get((block_index + 1) * block_bytes..);
            let next_block = next_block
                .filter(|bytes| !bytes.is_empty())
                .unwrap_or(block);
            let survivors = query.scan(block, next_block, centre_distance, limit, &mut estimates);
            for position in kernel::ones(survivors & matches) {
                let estimate = f64::from(estimates[position]) + f64::from(centre_distance);
                let margin = f64::from(margin_scale * scan_error(block, position));
                threshold = visit(FlatCandidate {
                    row: block_index * BLOCK_ROWS + position,
                    estimate: units.distance(estimate),
                    lower_bound: units.distance(estimate - margin - units.tolerance(estimate)),
                });
            }
        }
    }

    fn units(&self, codes: &FlatCodes) -> Units {
        let (placed, centroid) = (self.query.placed(), codes.centroid.as_slice());
        let query_square = f64::from(self.norm_squared);
        let centroid_square = f64::from(norm_squared(centroid));
        let euclidean = |factor: f64| Units {
            centre_distance: distance_squared(placed, centroid),
            factor,
            shift: 0.0,
            magnitude: query_square + centroid_square,
        };
        match codes.metric {
            // Manhattan has no codes.
            DistanceMetric::EuclideanSquared | DistanceMetric::Manhattan => euclidean(1.0),
            // A zero vector seems nearer than it is, which only costs its exact distance.
            DistanceMetric::Cosine => euclidean(2.0),
            DistanceMetric::DotProduct => {
                let mut dot = [0.0];
                kernel::active().dot(placed, centroid, &mut dot);
                Units {
                    centre_distance: self.norm_squared,
                    factor: 2.0,
                    shift: query_square + 2.0 * f64::from(dot[0]),
                    magnitude: query_square + 2.0 * (query_square * centroid_square).sqrt(),
                }
            }
        }
    }
}

/// The relation of one query's distances to the estimates of one set of codes, which are of `factor * distance + shift`.
struct Units {
    /// Squared distance of the placed query from the point that the codes are relative to.
    centre_distance: f32,
    factor: f64,
    shift: f64,
    /// The size of the terms that cancel in an estimate.
    magnitude: f64,
}

impl Units {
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
    use super::{FlatCodes, FlatQuery};
    use crate::PreparedQuery;
    use crate::kernel::tests::Numbers;
    use crate::types::DistanceMetric::{self, Cosine, DotProduct, EuclideanSquared};

    const DIMS: usize = 100;
    const ROWS: usize = 1_000;
    const QUERIES: usize = 20;

    fn encode(metric: DistanceMetric, rows: &[f32]) -> Option<FlatCodes> {
        FlatCodes::new(metric, DIMS, rows.len() / DIMS, |row, vector| {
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
            let query = FlatQuery::new(&codes, vector, 0.02).expect("a query");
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
    fn flat_codes_rule_out_most_rows_beside_outliers_and_zero_vectors() {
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
    fn flat_code_lower_bounds_hold_at_any_vector_scale_and_offset() {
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
            assert!(FlatQuery::new(&codes, &[component; DIMS], 0.02).is_none());
        }
        rows[69 * DIMS] = f32::MAX;
        assert!(encode(DotProduct, &rows).is_none());
    }

    #[test]
    fn scan_skips_masked_rows_and_rows_without_a_vector() {
        let codes = FlatCodes::new(Cosine, DIMS, 67, |row, vector| {
            vector.fill(row as f32);
            row != 65
        });
        let (codes, mut rows) = (codes.expect("codes"), Vec::new());
        let query = FlatQuery::new(&codes, &[1.0; DIMS], 0.02).expect("a query");
        query.scan(&codes, &[0b101, u64::MAX], f64::INFINITY, |candidate| {
            rows.push(candidate.row);
            f64::INFINITY
        });
        assert_eq!(rows, [0, 2, 64, 66]);
    }
}
