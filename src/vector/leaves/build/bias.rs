//! The bias that a query adds to its squared distance from a leaf, and the spread of the leaf that it stands for.

use crate::kernel::distance_squared;
use crate::leaves::centroids::Centroids;
use crate::leaves::tree::SPREAD_BIAS;
use crate::rabitq::Space;
use crate::types::DistanceMetric;

/// Under dot product, the assumed extent of a leaf towards the query, in root mean squared distances of its rows.
const EXTENT_TOWARDS_QUERY: f32 = 0.2;

/// The bias of a leaf whose rows have a mean squared distance of `spread` from `centroid`.
pub(super) fn bias(space: &Space, query_norm: f32, centroid: &[f32], spread: f32) -> f32 {
    if space.metric() == DistanceMetric::DotProduct {
        let extent = EXTENT_TOWARDS_QUERY * spread.sqrt();
        -distance_squared(centroid, space.origin()) - 2.0 * extent * query_norm
    } else {
        SPREAD_BIAS * spread
    }
}

/// Recovers the spread of each leaf from its bias.
pub(super) fn spreads(space: &Space, query_norm: f32, centroids: &Centroids) -> Vec<f32> {
    let biases = centroids.biases.iter();
    if space.metric() != DistanceMetric::DotProduct {
        return biases.map(|bias| bias / SPREAD_BIAS).collect();
    }
    let scale = 2.0 * EXTENT_TOWARDS_QUERY * query_norm;
    let spread = |(bias, centroid): (&f32, &[f32])| {
        let root = (-bias - distance_squared(centroid, space.origin())) / scale;
        // Rows of length zero have no scale.
        if root.is_finite() {
            root.max(0.0).powi(2)
        } else {
            0.0
        }
    };
    let points = centroids.points();
    biases
        .zip(points.chunks_exact(centroids.dims))
        .map(spread)
        .collect()
}
