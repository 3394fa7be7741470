//! The order of a round with many probes.

use super::*;

#[test]
fn nearest_probes_come_first_and_the_rest_in_storage_order_without_losing_rows() {
    let noise = Numbers(5).take(2 * ROWS * DIMS);
    let halves = noise.as_chunks::<{ ROWS * DIMS }>().0.iter();
    let indexes = Vec::from_iter(halves.map(|half| build_index(EuclideanSquared, half, DIMS)));
    let (mut n_found, queries) = (0, Numbers(6).take(20 * DIMS));
    for query in queries.as_chunks::<DIMS>().0 {
        let targets = indexes
            .iter()
            .map(|index| search_target(index, query, ROWS));
        let mut search = Search::new(targets.collect(), 10);
        let probes = search.clusters().unwrap();
        let (nearest, farther) = probes.split_at(64);
        assert!(farther.len() >= 10, "{}", farther.len());
        assert!(nearest.is_sorted_by_key(|probe| probe.distance));
        assert!(
            farther
                .iter()
                .all(|probe| probe.distance >= nearest[63].distance)
        );
        assert!(farther.is_sorted_by(|a, b| (a.index, a.cluster) < (b.index, b.cluster)));
        for run in probes.chunk_by(|a, b| a.index == b.index) {
            let index = &indexes[run[0].index as usize];
            let with_bytes = run
                .iter()
                .map(|probe| (*probe, index.bytes(probe.cluster as usize)));
            search.scan_clusters(&Vec::from_iter(with_bytes), None);
        }
        let exact = PreparedQuery::new(EuclideanSquared, query);
        let distances = noise
            .as_chunks::<DIMS>()
            .0
            .iter()
            .map(|row| exact.distance(row));
        let mut rows = Vec::from_iter(distances.zip(0..));
        rows.sort_by(|a, b| a.0.total_cmp(&b.0));
        let found = search.finish().into_iter();
        let found = Vec::from_iter(found.map(|hit| hit.index * ROWS as u32 + hit.row));
        n_found += rows[..10]
            .iter()
            .filter(|(_, row)| found.contains(row))
            .count();
    }
    assert!(n_found >= 188, "{n_found} of 200");
}
