use super::PreparedQuery;
use super::kernel::{self, tests::Numbers, tests::dims_tested};
use super::metric::reference_distance;
use crate::types::DistanceMetric::{self, Cosine, DotProduct, EuclideanSquared};

/// A query per kernel set of this machine.
fn queries(metric: DistanceMetric, query: &[f32]) -> impl Iterator<Item = PreparedQuery> {
    kernel::available().map(move |kernels| PreparedQuery::with_kernels(kernels, metric, query))
}

#[test]
fn distances_of_known_vectors_match_each_metrics_definition() {
    let cases: [(DistanceMetric, [f32; 2], [f32; 2], f32); 9] = [
        (Cosine, [1.0, 0.0], [3.0, 0.0], 0.0),
        (Cosine, [1.0, 0.0], [0.0, 2.0], 1.0),
        (Cosine, [1.0, 0.0], [-2.0, 0.0], 2.0),
        (Cosine, [0.0, 0.0], [1.0, 2.0], 1.0),
        (Cosine, [1.0, 2.0], [0.0, 0.0], 1.0),
        (EuclideanSquared, [1.0, 2.0], [4.0, 6.0], 25.0),
        (EuclideanSquared, [1.0, 2.0], [1.0, 2.0], 0.0),
        (DotProduct, [1.0, 2.0], [3.0, 4.0], -11.0),
        (DotProduct, [1.0, 2.0], [-3.0, -4.0], 11.0),
    ];
    for (metric, query, row, expected) in cases {
        for prepared in queries(metric, &query) {
            assert_eq!(
                prepared.distance(&row),
                expected,
                "{metric:?} {query:?} {row:?}"
            );
        }
    }
}

#[test]
fn batched_distances_match_the_reference_formula() {
    for metric in DistanceMetric::ALL {
        for dims in dims_tested() {
            let mut rng = Numbers(dims as u64);
            let (query, rows) = (rng.take(dims), rng.take(7 * dims));
            // Terms are below 4 in magnitude, as is each rounded cosine sum after division.
            let terms = if metric == Cosine {
                4.0
            } else {
                4.0 * dims as f32
            };
            let bound = terms * (dims / 16 + 8) as f32 * 2_f32.powi(-24);
            for prepared in queries(metric, &query) {
                let mut distances = [f32::NAN; 7];
                prepared.distances(&rows, &mut distances);
                for (row, distance) in rows.chunks_exact(dims).zip(distances) {
                    let expected = reference_distance(metric, &query, row) as f32;
                    assert!(
                        (distance - expected).abs() <= bound,
                        "{metric:?} {dims}: {distance} {expected}"
                    );
                }
            }
        }
    }
}

/// Results must not change when data moves between chunks, files or addresses.
#[test]
fn distances_are_bitwise_equal_for_any_batch_size_or_alignment() {
    const ROWS: usize = 300;
    for metric in DistanceMetric::ALL {
        for dims in [1, 5, 8, 16, 21, 100, 128, 129] {
            let mut rng = Numbers(dims as u64);
            let query = rng.take(dims);
            let mut rows = rng.take(ROWS * dims);
            rows[dims..2 * dims].fill(0.0);
            for prepared in queries(metric, &query) {
                let mut unbatched_distances = vec![f32::NAN; ROWS];
                prepared.distances(&rows, &mut unbatched_distances);
                for batch in [1, 2, 3, 4, 7, 256] {
                    let mut shifted_rows = vec![0.0; batch % 5];
                    shifted_rows.extend_from_slice(&rows);
                    let shifted_rows = &shifted_rows[batch % 5..];
                    let mut batched_distances = vec![f32::NAN; ROWS];
                    for (rows, out) in shifted_rows
                        .chunks(batch * dims)
                        .zip(batched_distances.chunks_mut(batch))
                    {
                        prepared.distances(rows, out);
                    }
                    let bits =
                        |out: &[f32]| -> Vec<u32> { out.iter().map(|d| d.to_bits()).collect() };
                    assert_eq!(
                        bits(&batched_distances),
                        bits(&unbatched_distances),
                        "{metric:?} dims={dims} batch={batch}"
                    );
                }
            }
        }
    }
}

#[test]
fn cosine_distance_between_equal_vectors_of_any_length_is_zero() {
    for dims in dims_tested() {
        for scale in [1e30, 1e9, 1.0, 1e-9, 1e-30, 1e-40] {
            let vector: Vec<f32> = Numbers(1).take(dims).iter().map(|x| x * scale).collect();
            for prepared in queries(Cosine, &vector) {
                assert_eq!(
                    prepared.distance(&vector).to_bits(),
                    0,
                    "dims={dims} scale={scale}"
                );
            }
        }
    }
}

#[test]
fn cosine_of_scaled_vectors_does_not_depend_on_scale() {
    let mut rng = Numbers(2);
    let (query, row) = (rng.take(1536), rng.take(1536));
    let expected = reference_distance(Cosine, &query, &row) as f32;
    for query_scale in [1e30_f32, 1.0, 1e-30] {
        for row_scale in [1e30_f32, 1e18, 1e-18, 1e-30] {
            let query: Vec<f32> = query.iter().map(|x| x * query_scale).collect();
            let row: Vec<f32> = row.iter().map(|x| x * row_scale).collect();
            for prepared in queries(Cosine, &query) {
                assert!((prepared.distance(&row) - expected).abs() < 1e-5);
            }
        }
    }
}

#[test]
fn distances_of_overflowing_sums_are_not_nan() {
    let query: Vec<f32> = (0..1536)
        .map(|i| if i % 2 == 0 { 1e30 } else { -1e30 })
        .collect();
    let row = [1e30_f32; 1536];
    let expected = [
        (Cosine, 1.0),
        (EuclideanSquared, f32::INFINITY),
        (DotProduct, 0.0),
    ];
    for (metric, expected) in expected {
        for prepared in queries(metric, &query) {
            assert_eq!(prepared.distance(&row), expected, "{metric:?}");
        }
    }
}

/// Distances that overflow `f32` stay distinguishable; all others are unchanged.
#[test]
fn finite_distance_equals_f32_distance_unless_that_overflows() {
    for (metric, query, row, expected) in [
        (EuclideanSquared, [0.0, 0.0], [3e20_f32, 0.0], 9e40),
        (EuclideanSquared, [3e38, 3e38], [-3e38, -3e38], 7.2e77),
        (DotProduct, [3e38, 0.0], [3e38, 1.0], -9e76),
        (DotProduct, [3e38, 0.0], [-3e38, 1.0], 9e76),
        (Cosine, [3e38, 0.0], [0.0, 3e38], 1.0),
        (Cosine, [1e-45, 0.0], [-1e-45, 0.0], 2.0),
    ] {
        for prepared in queries(metric, &query) {
            let distance = prepared.finite_distance(&row);
            let error = (distance - expected).abs() / expected.abs();
            assert!(error < 1e-6, "{metric:?} {query:?} {row:?}: {distance}");
        }
    }
    let (query, row) = (Numbers(1).take(100), Numbers(2).take(100));
    for metric in DistanceMetric::ALL {
        for prepared in queries(metric, &query) {
            let expected = f64::from(prepared.distance(&row));
            assert_eq!(prepared.finite_distance(&row).to_bits(), expected.to_bits());
        }
    }
}

#[test]
fn dot_product_of_orthogonal_vectors_is_positive_zero() {
    for prepared in queries(DotProduct, &[1.0, 0.0]) {
        assert_eq!(prepared.distance(&[0.0, 1.0]).to_bits(), 0);
    }
}

#[test]
#[should_panic(expected = "rows must hold 1 rows of 3 components")]
fn distances_panic_on_rows_of_mismatched_shape() {
    PreparedQuery::new(Cosine, &[0.0; 3]).distance(&[0.0; 4]);
}
