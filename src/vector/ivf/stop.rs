//! Early termination: the rule by which an in-memory search stops probing clusters.
//!
//! A cluster is probed while its centroid lies within a *margin* of the k-th nearest row so far. The margin tapers with the
//! logarithm of the cluster's rank: if hundreds of centroids are about equally far, each is unlikely to hold a neighbour.

/// The stop rule of one search.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) struct StopRule {
    /// The margin at `rank`.
    pub(super) margin: f32,
    /// The number of clusters that an average query needs.
    pub(super) rank: f32,
    /// The margin that is lost each time the rank grows by a factor of e.
    pub(super) taper: f32,
    /// The mean squared distance of rows from their centroids.
    pub(super) spread_squared: f32,
}

impl StopRule {
    /// The distance limit for the cluster at `rank`, if the k-th nearest row is `farthest` away. Inverts [`margin`].
    #[inline]
    pub(super) fn limit(&self, rank: usize, farthest: f32) -> f32 {
        let margin = self.margin - self.taper * (rank as f32 / self.rank).ln();
        let square = (farthest - 0.5 * self.spread_squared).max(0.0);
        let root = 0.5 * (margin + (margin * margin + 4.0 * square).sqrt());
        root.max(0.0).powi(2)
    }
}

/// The margin of a centroid at `distance`: about how far a row of its cluster has to lie towards the query to be as near as
/// `farthest`. Margins of different queries are comparable.
///
/// By the law of cosines, the squared distances differ by twice that length times the centroid's distance, less the square of the
/// row's distance from the centroid.
pub(super) fn margin(distance: f32, farthest: f32, spread_squared: f32) -> f32 {
    (distance - farthest + 0.5 * spread_squared) / distance.max(f32::MIN_POSITIVE).sqrt()
}

#[cfg(test)]
mod tests {
    use super::{StopRule, margin};

    #[test]
    fn stop_limit_applies_the_margin_at_its_reference_rank_and_falls_with_rank() {
        let rule = StopRule {
            margin: margin(9.0, 6.0, 2.0),
            rank: 20.0,
            taper: 0.5,
            spread_squared: 2.0,
        };
        assert!((rule.limit(20, 6.0) - 9.0).abs() < 1e-4);
        assert!((1..2_000).all(|rank| rule.limit(rank + 1, 6.0) < rule.limit(rank, 6.0)));
        assert_eq!(
            rule.limit(2_000, f32::INFINITY),
            f32::INFINITY,
            "too few rows were found"
        );
    }
}
