//! The relative cost of a query, which the quota `max_query_cost` limits.

use crate::engine::Estimate;

/// The limit at which its term of the cost saturates, and above which it draws a warning.
pub(crate) const LARGE_LIMIT: usize = 1_000;
/// The namespace size at which its term of the cost saturates.
const LARGE_ROWS: f64 = 1e6;
/// The distances that have the highest cost, whatever the other terms. Lists of vectors reach them with few rows.
const LARGE_DISTANCES: f64 = 1e9;

/// The `cost_estimate` of a query: 0 to 1, in thousandths.
pub(crate) fn relative_cost(estimate: &Estimate) -> f64 {
    let cost = 0.3 * (estimate.limit as f64 / LARGE_LIMIT as f64).min(1.0)
        + 0.3 * f64::from(u8::from(estimate.is_filtered))
        + 0.2 * f64::from(u8::from(estimate.vector_selectivity.is_some()))
        + 0.2 * (estimate.rows as f64 / LARGE_ROWS).min(1.0);
    let cost = cost.max((estimate.work.distances() as f64 / LARGE_DISTANCES).min(1.0));
    (cost * 1e3).round() / 1e3
}
