//! Detection of dense clumps that share a cluster.
//!
//! A code's error is proportional to the row's distance from the centroid. In a cluster of several dense clumps every row is
//! far from the centroid, so the rows of a clump are indistinguishable. Each clump needs its own centroid.

use crate::clustering::kmeans::{self, chosen_rows};
use crate::clustering::outliers;
use crate::clustering::rng::SplitMix64;
use crate::kernel;

/// Maximum clumps per cluster.
const CLUMPS_MAX: usize = 16;
/// Minimum cluster size to split; smaller clusters can be reranked in full.
const ROWS_MIN: usize = 64;
/// Approximate sample size of the initial test for clumps.
const SAMPLE_ROWS: usize = 64;
/// Rows are clumped if splitting leaves less than this fraction of the squared error. Without clumps, half or more remains.
const CLUMPED_ERROR_RATIO: f64 = 0.25;
/// A smaller clump count is accepted if its error is within this factor of the error at the maximum count.
const ERROR_TOLERANCE_FACTOR: f64 = 1.3;

/// Squared error, relative to the squared norms, that rounding of the mean alone can explain.
const ROUNDING_ERROR_RATIO: f64 = 1e-10;

/// Splits a cluster, `[n, dims]`, into clumps. Returns their count and each row's clump; `None` for one clump or few rows.
pub(super) fn find(rows: &[f32], dims: usize) -> Option<(usize, Vec<u32>)> {
    if rows.len() / dims < ROWS_MIN {
        return None;
    }
    let (_, unsplit_error) = assign(rows, dims, &kmeans::mean(rows, dims));
    let squared_norms = outliers::squared_lengths(rows, dims).map(f64::from);
    if unsplit_error <= ROUNDING_ERROR_RATIO * squared_norms.sum::<f64>() {
        return None;
    }
    let split_into = |rows: &[f32], count: usize, iterations: usize| {
        let centroids = kmeans::centroids(rows, dims, count, 0, iterations);
        assign(rows, dims, &centroids)
    };
    // Most clusters are a single clump, so test a sample first.
    let sample = SplitMix64::new(0).stratified_sample(SAMPLE_ROWS, rows.len() / dims);
    let sample: Vec<f32> = chosen_rows(rows, dims, &sample)
        .flatten()
        .copied()
        .collect();
    let (_, unsplit_sample_error) = assign(&sample, dims, &kmeans::mean(&sample, dims));
    if split_into(&sample, CLUMPS_MAX, 2).1 >= CLUMPED_ERROR_RATIO * unsplit_sample_error {
        return None;
    }
    let (finest_assignments, min_error) = split_into(rows, CLUMPS_MAX, kmeans::ITERATIONS);
    let coarser_splits =
        [2, 3, 4, 6, 8, 11].map(|count| (count, split_into(rows, count, kmeans::ITERATIONS)));
    let mut coarser_splits = coarser_splits
        .into_iter()
        .filter(|(_, (_, error))| *error <= ERROR_TOLERANCE_FACTOR * min_error);
    Some(match coarser_splits.next() {
        Some((count, (assignments, _))) => (count, assignments),
        None => (CLUMPS_MAX, finest_assignments),
    })
}

/// Assigns each row to the nearest centroid; also returns the sum of squared distances.
fn assign(rows: &[f32], dims: usize, centroids: &[f32]) -> (Vec<u32>, f64) {
    let n_rows = rows.len() / dims;
    let mut nearest = vec![(f32::INFINITY, 0); n_rows];
    let mut distances = vec![0.0; n_rows];
    for (centroid_index, centroid) in (0..).zip(centroids.chunks_exact(dims)) {
        kernel::active().l2_squared(centroid, rows, &mut distances);
        for (nearest, distance) in nearest.iter_mut().zip(&distances) {
            if *distance < nearest.0 {
                *nearest = (*distance, centroid_index);
            }
        }
    }
    let error = nearest.iter().map(|(distance, _)| f64::from(*distance));
    let error = error.sum();
    (
        nearest
            .into_iter()
            .map(|(_, centroid_index)| centroid_index)
            .collect(),
        error,
    )
}

#[cfg(test)]
mod tests {
    use super::find;
    use crate::kernel::tests::Numbers;

    const DIMS: usize = 64;

    /// Generates rows round-robin around well-separated points.
    fn clumped_rows(points: usize, rows: usize, width: f32) -> Vec<f32> {
        let mut rng = Numbers(3);
        let centres = rng.take(points * DIMS);
        let row = |row: usize| {
            let centre = &centres[row % points * DIMS..][..DIMS];
            let noise = rng.take(DIMS).into_iter();
            let components = centre.iter().zip(noise).map(|(x, noise)| x + width * noise);
            components.collect::<Vec<f32>>()
        };
        (0..rows).flat_map(row).collect()
    }

    #[test]
    fn distinct_clumps_within_a_cluster_are_separated() {
        for points in [2, 5, 9] {
            let (count, assignments) =
                find(&clumped_rows(points, 400, 0.05), DIMS).expect("clumps");
            assert!((points..=2 * points).contains(&count), "{points}: {count}");
            // No part mixes clumps, except for one or two with badly seeded centroids.
            let mut clumps = vec![std::collections::BTreeSet::new(); count];
            for (row, subcluster) in assignments.iter().enumerate() {
                clumps[*subcluster as usize].insert(row % points);
            }
            let n_mixed = clumps.iter().filter(|clumps| clumps.len() > 1).count();
            assert!(n_mixed <= points / 4, "{points}: {n_mixed}");
        }
    }

    #[test]
    fn uniform_identical_or_few_rows_are_not_split() {
        assert!(find(&clumped_rows(1, 400, 1.0), DIMS).is_none());
        assert!(find(&clumped_rows(1, 400, 0.0), DIMS).is_none());
        assert!(find(&clumped_rows(2, 60, 0.05), DIMS).is_none());
    }
}
