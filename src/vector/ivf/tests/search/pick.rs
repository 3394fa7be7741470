//! Tests of search with a slot filter.

use super::{DIMS, ROWS, Sample, TestIndex, bitmap, is_in, sample, search, searched};
use crate::ivf::{Candidate, RowSlot, ScanFilter, Search, SlotFilter};
use crate::types::DistanceMetric::EuclideanSquared;

/// Searches one index with a slot filter.
fn pick(made: &TestIndex, query: &[f32], most: usize, filter: &[u64]) -> Vec<Candidate> {
    let rows = made.rows.as_chunks::<4>().0;
    let places = rows.iter().zip(0..).map(|(row, slot)| RowSlot {
        slot,
        row: u32::from_le_bytes(*row),
    });
    let places = places.filter(|place| is_in(filter, place.row));
    let (matching, slots) = (
        places.clone().count(),
        SlotFilter::new(&made.clusters, places),
    );
    let mut search = Search::new(vec![searched(made, query, matching)], most);
    while let Some(near) = search.clusters() {
        search.scan_clusters(
            &near,
            |cluster| made.bytes(cluster),
            ScanFilter::Slots(&slots),
        );
    }
    search.finish()
}

#[test]
fn search_by_row_position_nearly_matches_a_filtered_scan() {
    let Sample { queries, made, .. } = sample(EuclideanSquared);
    let near = |row: usize| row < ROWS / 50;
    let spread = |row: usize| (row * 2_654_435_761).is_multiple_of(40);
    for filter in [bitmap(ROWS, near), bitmap(ROWS, spread)] {
        let filter = [filter];
        let mut found = 0;
        for query in queries.chunks_exact(DIMS).take(20) {
            let picked = pick(made, query, 10, &filter[0]);
            assert!(picked.len() >= 10);
            assert!(picked.iter().all(|picked| is_in(&filter[0], picked.row)));
            let scanned = search(&[made], query, 10, Some(&filter));
            let scanned = scanned.iter().take(10);
            let both = scanned.filter(|one| picked.iter().any(|other| other.row == one.row));
            found += both.count();
        }
        assert!(found >= 190, "{found} of 200");
    }
}
