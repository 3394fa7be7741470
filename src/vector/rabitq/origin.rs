//! Finer estimates from scan codes under cosine, where every row is at distance 1 from the zero vector.
//!
//! The error of a code's estimate for the zero vector is therefore known. It is correlated with the error for a query, the more
//! the farther the query is from the centroid, so a multiple of it is subtracted: a control variate.

use super::query::CodeQuery;
use super::space::Space;
use crate::kernel::{self, codes::BLOCK_ROWS};
use crate::types::DistanceMetric;

/// Centroids with a smaller squared norm have no direction to speak of.
const CENTROID_NORM_SQUARED_MIN: f32 = 1e-3;

/// The zero vector as a second query.
#[derive(Debug, Clone)]
pub(crate) struct Origin {
    zero: CodeQuery,
    /// The squared distance of the first query.
    query_distance: f32,
}

/// The correction of the estimates in one cluster.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Correction<'a> {
    zero: &'a CodeQuery,
    /// The squared distance of the zero vector from the centroid.
    centroid_distance: f32,
    weight: f32,
    /// Replaces [`CodeQuery::error_scale`].
    pub(crate) error_scale: f32,
}

impl Origin {
    /// `None` unless the metric is cosine.
    pub(super) fn new(space: &Space, query: &CodeQuery) -> Option<Self> {
        (space.metric() == DistanceMetric::Cosine).then(|| {
            let zero = CodeQuery::new(space, &vec![0.0; space.dims()]);
            Self {
                query_distance: kernel::distance_squared(zero.placed(), query.placed()),
                zero,
            }
        })
    }

    /// The correction for a centroid, given its squared distance from the query and a function that finds that from another.
    pub(crate) fn correction(
        &self,
        query: &CodeQuery,
        from_query: f32,
        centroid_distance: impl FnOnce(&CodeQuery) -> f32,
    ) -> Option<Correction<'_>> {
        let from_zero = centroid_distance(&self.zero);
        if from_zero < CENTROID_NORM_SQUARED_MIN {
            return None;
        }
        // The dot product of the ways from the centroid to both, by the law of cosines.
        let covariance = 0.5 * (from_query + from_zero - self.query_distance);
        let weight = covariance / self.zero.error_scale(from_zero).powi(2);
        Some(Correction {
            zero: &self.zero,
            centroid_distance: from_zero,
            weight,
            error_scale: query.error_scale((from_query - weight * covariance).max(0.0)),
        })
    }
}

impl Correction<'_> {
    /// Corrects the estimates of a block.
    pub(crate) fn apply(&self, block: &[u8], estimates: &mut [f32; BLOCK_ROWS]) {
        let mut from_zero = [0.0; BLOCK_ROWS];
        (self.zero).scan(block, block, self.centroid_distance, 0.0, &mut from_zero);
        for (estimate, from_zero) in estimates.iter_mut().zip(from_zero) {
            *estimate -= self.weight * (from_zero + self.centroid_distance - 1.0);
        }
    }
}
