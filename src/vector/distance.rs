//! Distances from one query to many rows.

use super::kernel::{self, Kernels};
use super::metric;
use crate::types::DistanceMetric;

/// Rows per call of a cosine kernel; their norms are buffered on the stack.
const COSINE_BLOCK_ROWS: usize = 256;

/// A query vector ready to be compared with many rows.
///
/// All components must be finite, which the parsers enforce. A distance depends only on the query and the row: it is bitwise
/// identical across batch sizes, alignments and processors, so results do not change when data moves.
#[derive(Debug, Clone)]
pub struct PreparedQuery {
    metric: DistanceMetric,
    query: Box<[f32]>,
    /// Sum of squares by the same kernel as the rows', so that equal vectors are 0 apart under cosine.
    norm_squared: f32,
    kernels: &'static Kernels,
}

impl PreparedQuery {
    /// Prepares a query for the fastest kernels of this processor.
    pub fn new(metric: DistanceMetric, query: &[f32]) -> Self {
        Self::with_kernels(kernel::active(), metric, query)
    }

    /// Prepares a query for specific kernels, for tests that compare them. Other callers use [`Self::new`].
    pub fn with_kernels(kernels: &'static Kernels, metric: DistanceMetric, query: &[f32]) -> Self {
        let mut dot = [0.0];
        let mut norm_squared = [0.0];
        kernels.dot_and_norm(query, query, &mut dot, &mut norm_squared);
        Self {
            metric,
            query: query.into(),
            norm_squared: norm_squared[0],
            kernels,
        }
    }

    /// The metric.
    pub fn metric(&self) -> DistanceMetric {
        self.metric
    }

    /// The query's components, as given.
    pub fn query(&self) -> &[f32] {
        &self.query
    }

    /// Number of components.
    pub fn dims(&self) -> usize {
        self.query.len()
    }

    /// Computes the distance to one row of `dims` components.
    ///
    /// # Panics
    /// If `row.len() != dims`; callers bind dimensions first.
    pub fn distance(&self, row: &[f32]) -> f32 {
        let mut distances = [0.0];
        match self.metric {
            // `distances` would clear a kilobyte of norms for each reranked row.
            DistanceMetric::Cosine => self.cosine_distances(row, &mut distances, &mut [0.0]),
            _ => self.distances(row, &mut distances),
        }
        distances[0]
    }

    /// Like [`Self::distance`], but always finite: falls back to `f64` on overflow.
    ///
    /// # Panics
    /// If `row.len() != dims`; callers bind dimensions first.
    pub fn finite_distance(&self, row: &[f32]) -> f64 {
        self.finite(self.distance(row), row)
    }

    /// Widens a result of [`Self::distances`], recomputing it if it overflowed `f32`, so that very distant rows still rank
    /// correctly.
    #[inline]
    pub fn finite(&self, distance: f32, row: &[f32]) -> f64 {
        if distance.is_finite() {
            f64::from(distance)
        } else {
            metric::reference_distance(self.metric, &self.query, row)
        }
    }

    /// Computes the distance to each row: `rows` is `[n, dims]` in row-major order, `distances` is `[n]`.
    ///
    /// # Panics
    /// If `rows.len() != out.len() * dims`; callers bind dimensions first.
    pub fn distances(&self, rows: &[f32], distances: &mut [f32]) {
        kernel::assert_shape(&self.query, rows, distances);
        match self.metric {
            DistanceMetric::Cosine => {
                let (mut norms, mut remaining_rows) = ([0.0; COSINE_BLOCK_ROWS], rows);
                for distances in distances.chunks_mut(COSINE_BLOCK_ROWS) {
                    let block;
                    (block, remaining_rows) =
                        remaining_rows.split_at(distances.len() * self.dims());
                    self.cosine_distances(block, distances, &mut norms[..distances.len()]);
                }
            }
            DistanceMetric::EuclideanSquared => {
                self.kernels.l2_squared(&self.query, rows, distances);
            }
            DistanceMetric::Manhattan => self.finish(rows, distances, |_, _| None),
            DistanceMetric::DotProduct => {
                self.kernels.dot(&self.query, rows, distances);
                self.finish(rows, distances, |_, dot| metric::dot_product(dot));
            }
        }
    }

    /// `norms` is room for the squared norm of each row.
    #[inline]
    fn cosine_distances(&self, rows: &[f32], distances: &mut [f32], norms: &mut [f32]) {
        self.kernels
            .dot_and_norm(&self.query, rows, distances, norms);
        self.finish(rows, distances, |row_idx, dot| {
            metric::cosine(dot, self.norm_squared, norms[row_idx])
        });
    }

    /// Turns sums into distances in place; a row whose sum is unusable is computed by definition.
    fn finish(
        &self,
        rows: &[f32],
        sums: &mut [f32],
        to_distance: impl Fn(usize, f32) -> Option<f32>,
    ) {
        for (row_idx, value) in sums.iter_mut().enumerate() {
            *value = to_distance(row_idx, *value).unwrap_or_else(|| {
                let start = row_idx * self.dims();
                let row = &rows[start..start + self.dims()];
                // Adding zero turns -0.0, to which a tiny value may round, into 0.0.
                metric::reference_distance(self.metric, &self.query, row) as f32 + 0.0
            });
        }
    }
}
