use super::{Cluster, CodeQuery, Numbers, RowCodeBits, Space, dot, scaled, squared_distance};
use crate::PreparedQuery;
use crate::types::DistanceMetric::{Cosine, DotProduct, EuclideanSquared};

/// Estimation errors, in units of `2 |r| |q - c| / sqrt(dims)`.
#[derive(Default)]
struct Misses {
    /// Scan code errors: the lowest threshold that each row survives.
    bounds: Vec<f64>,
    /// Row code errors.
    estimates: Vec<f64>,
}

impl Misses {
    /// Measures random rows under 8 rotations, with 4 queries each.
    fn new(dims: usize, rows: usize, bits: RowCodeBits, deviations: f32) -> Self {
        let mut misses = Self::default();
        for seed in 0..8 {
            let mut rng = Numbers(seed);
            let space = Space::new(EuclideanSquared, dims, seed, &vec![0.0; dims]);
            let cluster = Cluster::new(&space, &rng.take(rows * dims), bits);
            for _ in 0..4 {
                let query = CodeQuery::new(&space, &rng.take(dims));
                misses.add(&cluster, &query.with_deviations(deviations), |_| 0.0);
            }
        }
        misses
    }

    /// `offset` returns the term added to a row's squared distance.
    fn add(&mut self, cluster: &Cluster, query: &CodeQuery, offset: impl Fn(usize) -> f64) {
        let centroid_distance = f64::from(cluster.centroid_distance(query));
        let row_estimates = cluster.rows().zip(cluster.distances(query));
        for (idx, (row, estimate)) in row_estimates.enumerate() {
            let exact = squared_distance(row, query.placed()) + offset(idx);
            let spread = squared_distance(row, &cluster.centroid) * centroid_distance;
            let unit = 2.0 * (spread / row.len() as f64).sqrt();
            self.estimates.push((f64::from(estimate) - exact) / unit);
            self.bounds.push(bound(cluster, query, idx, exact, unit));
        }
    }
}

/// Searches for the least threshold that a row survives, from 12 units below its distance to 12 above.
fn bound(cluster: &Cluster, query: &CodeQuery, row: usize, exact: f64, unit: f64) -> f64 {
    let padded_dims = cluster.space.padded_dims();
    let block = super::scan_bytes(1, padded_dims);
    let block = &cluster.scan[row / 64 * block..][..block];
    let centroid_distance = cluster.centroid_distance(query);
    let (mut low, mut high) = (-12.0, 12.0);
    while high - low > 0.001 {
        let middle = 0.5 * (low + high);
        let threshold = (exact + middle * unit) as f32;
        if query.survivors(block, centroid_distance, threshold) >> (row % 64) & 1 == 1 {
            high = middle;
        } else {
            low = middle;
        }
    }
    high
}

/// Root mean square.
fn size(misses: &[f64]) -> f64 {
    let squares = misses.iter().map(|miss| miss * miss);
    (squares.sum::<f64>() / misses.len() as f64).sqrt()
}

/// The mean divided by its standard error.
fn bias(misses: &[f64]) -> f64 {
    let n = misses.len() as f64;
    misses.iter().sum::<f64>() / n / (size(misses) / n.sqrt())
}

#[test]
fn distance_estimates_are_unbiased_and_within_the_error_for_their_bits() {
    for dims in [64, 100, 768] {
        for (bits, max_error) in [(RowCodeBits::Four, 0.13), (RowCodeBits::Eight, 0.012)] {
            let Misses { bounds, estimates } = Misses::new(dims, 640, bits, 0.0);
            assert!((0.72..0.79).contains(&size(&bounds)), "{dims}");
            assert!(size(&estimates) < max_error, "{dims} {bits:?}");
            assert!(bias(&bounds).abs() < 3.0, "{dims}: {}", bias(&bounds));
            assert!(bias(&estimates).abs() < 3.0, "{dims}: {}", bias(&estimates));
        }
    }
}

/// The error unit already includes `sqrt(dims)`.
#[test]
fn scan_code_error_shrinks_with_the_square_root_of_dimensions() {
    for dims in [64, 256, 1_024, 4_096] {
        let bounds = Misses::new(dims, 64, RowCodeBits::Four, 0.0).bounds;
        assert!((size(&bounds) / 0.756 - 1.0).abs() < 0.1, "{dims}");
    }
}

/// The expected rates come from the normal distribution.
#[test]
fn distance_bounds_hold_at_the_rates_of_a_normal_distribution() {
    let promises = [
        (1.0, 0.8413),
        (1.5, 0.9332),
        (1.9, 0.9713),
        (2.5, 0.9938),
        (3.0, 0.9987),
    ];
    for dims in [64, 768] {
        for (deviations, share) in promises {
            let bounds = Misses::new(dims, 640, RowCodeBits::Four, deviations).bounds;
            let held_rate = share_held(&bounds);
            assert!(
                (held_rate - share).abs() < 0.0075,
                "{dims} {deviations}: {held_rate}"
            );
        }
    }
}

fn share_held(bounds: &[f64]) -> f64 {
    let held_bounds = bounds.iter().filter(|miss| **miss <= 0.0);
    held_bounds.count() as f64 / bounds.len() as f64
}

/// Here the table rounding error, which grows with the query norm, exceeds the quantization error.
#[test]
fn distance_bounds_hold_for_a_narrow_cluster_far_from_the_mean() {
    for dims in [64, 768] {
        let mut misses = Misses::default();
        for seed in 0..8 {
            let mut rng = Numbers(seed);
            let space = Space::new(EuclideanSquared, dims, seed, &vec![0.0; dims]);
            let center = scaled(rng.take(dims), 100.0);
            let mut cluster_vectors = |n: usize| -> Vec<f32> {
                let centers = center.iter().cycle().zip(rng.take(n * dims));
                centers.map(|(center, x)| center + x).collect()
            };
            let cluster = Cluster::new(&space, &cluster_vectors(320), RowCodeBits::Eight);
            for query in cluster_vectors(4).chunks(dims) {
                misses.add(&cluster, &CodeQuery::new(&space, query), |_| 0.0);
            }
        }
        println!(
            "{dims} {} {}",
            share_held(&misses.bounds),
            size(&misses.estimates)
        );
        assert!(
            share_held(&misses.bounds) > 0.97,
            "{dims}: {}",
            share_held(&misses.bounds)
        );
    }
}

#[test]
fn dot_product_estimates_are_unbiased_for_any_mean() {
    for distance in [0.0, 1.0, 10.0] {
        let mut misses = Misses::default();
        for seed in 0..8 {
            let mut rng = Numbers(seed);
            let mean = scaled(rng.take(100), distance);
            let space = Space::new(DotProduct, 100, seed, &mean);
            let mut about_mean = |n: usize| -> Vec<f32> {
                let means = mean.iter().cycle().zip(rng.take(n * 100));
                means.map(|(mean, x)| mean + x).collect()
            };
            let rows = about_mean(640);
            let cluster = Cluster::new(&space, &rows, RowCodeBits::Eight);
            for query in about_mean(4).chunks(100) {
                let query = CodeQuery::new(&space, query).with_deviations(0.0);
                misses.add(&cluster, &query, |idx| {
                    let row = &rows[idx * 100..(idx + 1) * 100];
                    -dot(row, row)
                });
            }
        }
        println!(
            "{distance} {} {} {} {}",
            size(&misses.bounds),
            size(&misses.estimates),
            bias(&misses.bounds),
            bias(&misses.estimates)
        );
        assert!(size(&misses.estimates) < 0.012, "{distance}");
        assert!(bias(&misses.bounds).abs() < 3.0, "{distance}");
        assert!(bias(&misses.estimates).abs() < 3.0, "{distance}");
    }
}

/// Half the distance between normalised vectors is the cosine distance, whatever lengths they had.
#[test]
fn estimates_under_cosine_are_twice_the_cosine_distance() {
    let mut rng = Numbers(1);
    let space = Space::new(Cosine, 768, 1, &scaled(rng.take(768), 0.01));
    let mut rows = rng.take(100 * 768);
    for (row, scale) in rows
        .chunks_mut(768)
        .zip([1e-30, 0.01, 1.0, 1e30].into_iter().cycle())
    {
        row.copy_from_slice(&scaled(row.to_vec(), scale));
    }
    let cluster = Cluster::new(&space, &rows, RowCodeBits::Eight);
    let vector = rng.take(768);
    let exact = PreparedQuery::new(Cosine, &vector);
    let query = CodeQuery::new(&space, &vector);
    for (row, estimate) in rows.chunks(768).zip(cluster.distances(&query)) {
        let expected = 2.0 * exact.distance(row);
        assert!((estimate - expected).abs() < 0.003, "{estimate} {expected}");
    }
}
