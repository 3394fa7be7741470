//! The rank of wide clusters.

use super::*;
use crate::ivf::choose::{ClusterProbe, Ranking};
use crate::kernel::distance_squared;

/// An index of clumps whose widths differ severalfold.
fn uneven_index(metric: DistanceMetric) -> (TestIndex, Vec<f32>) {
    let (mut vectors, noise) = (clumps(ROWS, DIMS, 100, 2), Numbers(4).take(ROWS * DIMS));
    for (position, (x, noise)) in vectors.iter_mut().zip(noise).enumerate() {
        *x += 0.5 * (position * 4 / (ROWS * DIMS)) as f32 * noise;
    }
    (build_index(metric, &vectors, DIMS), vectors)
}

#[test]
fn wide_clusters_rank_behind_their_centroids_under_cosine_only() {
    for (metric, spread_bias) in [(Cosine, 0.6), (EuclideanSquared, 0.0)] {
        let (test_index, vectors) = uneven_index(metric);
        let clusters = &test_index.clusters;
        assert!(clusters.len() > 64, "more than one block of centroids");
        let (mut n_expected_found, mut n_overtaken) = (0, 0);
        for vector in vectors.as_chunks::<DIMS>().0.iter().step_by(ROWS / 20) {
            let query = CodeQuery::new(&test_index.space, vector);
            let distance = |cluster| distance_squared(query.placed(), clusters.centroid(cluster));
            let key = |cluster: usize| {
                distance(cluster) + spread_bias * clusters.cluster(cluster).spread.powi(2)
            };
            let mut expected = Vec::from_iter(0..clusters.len());
            expected.sort_by(|a, b| key(*a).total_cmp(&key(*b)));
            let probes = Ranking::new(clusters).nearest_remaining(&query, clusters, 0, 10);
            for probe in &probes {
                let cluster = probe.cluster as usize;
                let tolerance = 0.01 * key(cluster);
                assert!((probe.distance - key(cluster)).abs() <= tolerance);
                // The codes of rows build on this distance, so it must be free of the bias.
                assert!((probe.centroid_distance - distance(cluster)).abs() <= tolerance);
                n_expected_found += usize::from(expected[..10].contains(&cluster));
            }
            let is_overtaken = |pair: &&[ClusterProbe]| {
                pair[0].centroid_distance > 1.02 * pair[1].centroid_distance
            };
            n_overtaken += probes.windows(2).filter(is_overtaken).count();
        }
        assert!(n_expected_found >= 190, "{metric:?}: {n_expected_found}");
        assert_eq!(n_overtaken > 0, metric == Cosine, "{metric:?}");
    }
}
