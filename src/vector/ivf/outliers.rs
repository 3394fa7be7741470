//! Vectors so much longer than others that they would set the scale of all.
//!
//! A mean, a centroid and a radius belong to many rows. One sentinel value or broken embedding among them would move
//! them so far that codes tell nothing of the other rows. Outliers are left out of means, and have clusters of their own.

use super::kmeans;
use crate::vector::kernel::norm_squared;

/// Times the length of ordinary vectors from which on a vector is an outlier.
const RATIO: f32 = 8.0;

/// The squared length beyond which vectors are outliers, by the squared lengths of some: `share` of these are no longer
/// than what counts as ordinary. Infinite where there are none.
pub(super) fn limit(mut squares: Vec<f32>, share: f64) -> f32 {
    let Some(last) = squares.len().checked_sub(1) else {
        return f32::INFINITY;
    };
    let at = (last as f64 * share) as usize;
    let (_, ordinary, _) = squares.select_nth_unstable_by(at, f32::total_cmp);
    *ordinary * RATIO * RATIO
}

/// Squared lengths of some rows, `[n, dims]`.
pub(super) fn squared_lengths(rows: &[f32], dims: usize) -> impl Iterator<Item = f32> {
    let rows = rows.chunks_exact(dims);
    rows.map(norm_squared)
}

/// The mean of some rows, of which there is one at least, without the outliers among them.
pub(super) fn mean(rows: &[f32], dims: usize) -> Vec<f32> {
    // By the shortest: a mean near them is exact enough for long rows, and one near long rows is not for them.
    const SHARE: f64 = 0.1;
    let squares: Vec<f32> = squared_lengths(rows, dims).collect();
    let limit = limit(squares.clone(), SHARE);
    if squares.iter().all(|square| *square <= limit) {
        return kmeans::mean(rows, dims);
    }
    let ordinary = rows.chunks_exact(dims).zip(squares);
    let ordinary = ordinary.filter(|(_, square)| *square <= limit);
    let ordinary: Vec<f32> = ordinary.flat_map(|(row, _)| row).copied().collect();
    kmeans::mean(&ordinary, dims)
}

#[cfg(test)]
mod tests {
    use super::{limit, mean};

    #[test]
    fn limit_is_eight_times_the_length_that_a_share_of_vectors_has() {
        let squares = || vec![1e30, 4.0, 1.0, 1.0, 4.0];
        assert_eq!(limit(squares(), 0.0), 64.0);
        assert_eq!(limit(squares(), 0.75), 256.0);
        assert_eq!(limit(Vec::new(), 0.5), f32::INFINITY);
    }

    #[test]
    fn mean_leaves_out_what_would_move_it_away_from_all_others() {
        let rows = [1.0, 2.0, 3.0, 2.0, 1e6, -1e6];
        assert_eq!(mean(&rows, 2), [2.0, 2.0]);
        assert_eq!(mean(&rows[..4], 2), [2.0, 2.0]);
        assert_eq!(mean(&rows[4..], 2), [1e6, -1e6]);
    }
}
