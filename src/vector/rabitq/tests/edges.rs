use super::{Cluster, CodeQuery, Numbers, RowCodeBits, Space, scaled};
use crate::kernel;
use crate::types::DistanceMetric::{self, Cosine, EuclideanSquared};

const BITS: [RowCodeBits; 2] = [RowCodeBits::Four, RowCodeBits::Eight];

/// A bitmap with the first `n` bits set.
fn full_mask(n: usize) -> Vec<u64> {
    let blocks = (0..n).step_by(64);
    blocks
        .map(|start| u64::MAX >> (64 - (n - start).min(64)))
        .collect()
}

#[test]
fn infinite_threshold_keeps_every_row_and_no_padding() {
    let mut rng = Numbers(1);
    let space = Space::new(EuclideanSquared, 100, 1, &rng.take(100));
    for n in [1, 2, 63, 64, 65, 200] {
        let cluster = Cluster::new(&space, &rng.take(n * 100), RowCodeBits::Eight);
        let query = CodeQuery::new(&space, &rng.take(100));
        assert_eq!(
            cluster.survivors(&query, f32::INFINITY),
            full_mask(n),
            "{n}"
        );
        assert_eq!(cluster.distances(&query).len(), n);
    }
}

/// A row is at distance 0 from itself, where the error vanishes.
#[test]
fn query_equal_to_a_row_ranks_that_row_nearest() {
    const ROWS: usize = 200;
    for bits in BITS {
        let mut rng = Numbers(1);
        let space = Space::new(EuclideanSquared, 64, 1, &rng.take(64));
        let rows = rng.take(ROWS * 64);
        let cluster = Cluster::new(&space, &rows, bits);
        for (idx, row) in rows.chunks(64).enumerate() {
            let query = CodeQuery::new(&space, row);
            let distances = cluster.distances(&query);
            let nearest = (0..ROWS).min_by(|a, b| distances[*a].total_cmp(&distances[*b]));
            assert_eq!(nearest, Some(idx), "{bits:?}");
            assert!(distances[idx].abs() < 0.01, "{}", distances[idx]);
            let survivors = cluster.survivors(&query, 0.01);
            assert_eq!(survivors[idx / 64] >> (idx % 64) & 1, 1, "{idx}");
        }
    }
}

#[test]
fn row_equal_to_its_centroid_is_estimated_at_the_centroid_distance() {
    let mut rng = Numbers(1);
    let space = Space::new(EuclideanSquared, 64, 1, &rng.take(64));
    for bits in BITS {
        // The mean of two identical rows is exact.
        let cluster = Cluster::new(&space, &rng.take(64).repeat(2), bits);
        let query = CodeQuery::new(&space, &rng.take(64));
        let distance = cluster.centroid_distance(&query);
        assert_eq!(cluster.distances(&query), [distance; 2]);
        assert_eq!(cluster.survivors(&query, distance * 0.999), [0]);
        assert_eq!(cluster.survivors(&query, distance * 1.001), full_mask(2));
    }
}

/// Ranking needs finite distances, and every row must survive an infinite threshold.
#[test]
fn distances_of_extreme_vectors_are_finite() {
    const SCALES: [f32; 12] = [
        0.0, 1e-45, 1e-38, 1e-30, 1e-23, 1e-22, 1e-20, 1e-18, 1.0, 1e9, 1e18, 1e38,
    ];
    for (dims, metric) in [1, 100, 12_288]
        .into_iter()
        .flat_map(|dims| DistanceMetric::ALL.map(|metric| (dims, metric)))
    {
        let space = Space::new(metric, dims, 1, &vec![0.0; dims]);
        let rows = Numbers(1).take(3 * dims);
        let mut one_huge = rows[..dims].to_vec();
        one_huge[dims / 2] = f32::MAX;
        let mut clusters: Vec<Vec<f32>> = SCALES.map(|scale| scaled(rows.clone(), scale)).into();
        clusters.push([one_huge, rows].concat());
        let queries: Vec<_> = clusters
            .iter()
            .map(|rows| CodeQuery::new(&space, &rows[..dims]))
            .collect();
        for (rows, bits) in clusters.iter().zip(BITS.into_iter().cycle()) {
            let cluster = Cluster::new(&space, rows, bits);
            for query in &queries {
                let distances = cluster.distances(query);
                assert!(
                    distances.iter().all(|d| d.is_finite()),
                    "{metric:?} {dims} {distances:?}"
                );
                assert_eq!(
                    cluster.survivors(query, f32::INFINITY),
                    full_mask(rows.len() / dims)
                );
            }
        }
    }
}

/// Under cosine the zero vector is at a right angle to all others.
#[test]
fn zero_row_under_cosine_has_distance_2() {
    let mut rng = Numbers(1);
    let space = Space::new(Cosine, 64, 1, &scaled(rng.take(64), 0.1));
    let mut rows = rng.take(10 * 64);
    rows[3 * 64..4 * 64].fill(0.0);
    let cluster = Cluster::new(&space, &rows, RowCodeBits::Eight);
    for _ in 0..10 {
        let query = CodeQuery::new(&space, &rng.take(64));
        let distance = cluster.distances(&query)[3];
        assert!((distance - 2.0).abs() < 0.01, "{distance}");
    }
}

/// Different processors must return identical results.
#[test]
fn code_estimates_are_bitwise_equal_across_kernel_sets() {
    for dims in [64, 100, 768] {
        let mut rng = Numbers(dims as u64);
        let space = Space::new(EuclideanSquared, dims, 1, &rng.take(dims));
        for bits in BITS {
            let cluster = Cluster::new(&space, &rng.take(200 * dims), bits);
            let vector = rng.take(dims);
            let answers = kernel::available().map(|kernels| {
                let query = CodeQuery::with_kernels(kernels, &space, &vector);
                let distances = cluster.distances(&query);
                let survivors = distances.iter().map(|d| cluster.survivors(&query, *d));
                let survivors: Vec<_> = survivors.collect();
                let distances: Vec<_> = distances.iter().map(|d| d.to_bits()).collect();
                (distances, survivors)
            });
            let answers: Vec<_> = answers.collect();
            assert!(answers.windows(2).all(|pair| pair[0] == pair[1]), "{dims}");
        }
    }
}

#[test]
#[should_panic(expected = "a code for each level")]
fn distance_to_a_code_of_mismatched_dimensions_panics() {
    let space = Space::new(EuclideanSquared, 64, 1, &[0.0; 64]);
    CodeQuery::new(&space, &[0.0; 64]).distance(&[0; 128 + 8], 0.0);
}
