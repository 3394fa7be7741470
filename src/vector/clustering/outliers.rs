//! Outliers: vectors long enough to dominate the quantization scale.
//!
//! Many rows share a mean, a centroid and a radius. One sentinel value or broken embedding would skew these enough to make the
//! other rows' codes useless. Outliers are excluded from means and get their own clusters.

use super::kmeans;
use crate::kernel::norm_squared;

/// An outlier is more than this many times as long as an ordinary vector.
const OUTLIER_LENGTH_RATIO: f32 = 8.0;

/// The outlier threshold as a squared norm, taking that `quantile` of `squares` as ordinary. Infinite for empty input.
pub(crate) fn limit(mut squares: Vec<f32>, quantile: f64) -> f32 {
    let Some(last_index) = squares.len().checked_sub(1) else {
        return f32::INFINITY;
    };
    let index = (last_index as f64 * quantile) as usize;
    let (_, ordinary_square, _) = squares.select_nth_unstable_by(index, f32::total_cmp);
    *ordinary_square * OUTLIER_LENGTH_RATIO * OUTLIER_LENGTH_RATIO
}

/// Estimates the outlier threshold, a squared norm, from a sample, `[n, dims]`.
pub(crate) fn sample_limit(sample: &[f32], dims: usize) -> f32 {
    // If long rows reach below this quantile, they are common enough to get centroids.
    const ORDINARY_QUANTILE: f64 = 0.9;
    limit(squared_lengths(sample, dims).collect(), ORDINARY_QUANTILE)
}

/// Removes the outliers of a sample, `[n, dims]`, in place, and returns their threshold.
pub(crate) fn remove(sample: &mut Vec<f32>, dims: usize) -> f32 {
    let (limit, mut end) = (sample_limit(sample, dims), 0);
    for start in (0..sample.len()).step_by(dims) {
        if norm_squared(&sample[start..start + dims]) <= limit {
            sample.copy_within(start..start + dims, end);
            end += dims;
        }
    }
    sample.truncate(end);
    limit
}

/// Squared norms of `rows`, `[n, dims]`.
pub(crate) fn squared_lengths(rows: &[f32], dims: usize) -> impl Iterator<Item = f32> {
    let rows = rows.chunks_exact(dims);
    rows.map(norm_squared)
}

/// The mean of `rows`, excluding outliers. `rows` must not be empty.
pub(crate) fn mean(rows: &[f32], dims: usize) -> Vec<f32> {
    // Use a low quantile: a mean near the short rows is accurate enough for long rows, but not vice versa.
    const ORDINARY_QUANTILE: f64 = 0.1;
    let squares: Vec<f32> = squared_lengths(rows, dims).collect();
    let limit = limit(squares.clone(), ORDINARY_QUANTILE);
    if squares.iter().all(|square| *square <= limit) {
        return kmeans::mean(rows, dims);
    }
    let ordinary_rows = rows.chunks_exact(dims).zip(squares);
    let ordinary_rows = ordinary_rows.filter(|(_, square)| *square <= limit);
    let ordinary_rows: Vec<f32> = ordinary_rows.flat_map(|(row, _)| row).copied().collect();
    kmeans::mean(&ordinary_rows, dims)
}

#[cfg(test)]
mod tests {
    use super::{limit, mean};

    #[test]
    fn outlier_limit_is_eight_times_the_norm_at_a_quantile() {
        let squares = || vec![1e30, 4.0, 1.0, 1.0, 4.0];
        assert_eq!(limit(squares(), 0.0), 64.0);
        assert_eq!(limit(squares(), 0.75), 256.0);
        assert_eq!(limit(Vec::new(), 0.5), f32::INFINITY);
    }

    #[test]
    fn mean_excludes_outliers() {
        let rows = [1.0, 2.0, 3.0, 2.0, 1e6, -1e6];
        assert_eq!(mean(&rows, 2), [2.0, 2.0]);
        assert_eq!(mean(&rows[..4], 2), [2.0, 2.0]);
        assert_eq!(mean(&rows[4..], 2), [1e6, -1e6]);
    }
}
