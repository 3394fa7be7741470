//! Scoring rows in the order of the segment, from codes that are all in memory.

use super::*;

#[test]
fn scoring_scattered_rows_gives_the_same_candidates_as_scoring_them_by_cluster() {
    let Sample {
        vectors,
        test_index,
        ..
    } = sample(EuclideanSquared);
    let mut slots = Slots::new(ROWS);
    slots.fill(0, &test_index.rows);
    let rows = (3..ROWS as u32).step_by(100);
    let mut row_slots: Vec<RowSlot> = rows.filter_map(|row| slots.place(row)).collect();
    let [mut scattered_search, mut clustered_search] = [(); 2].map(|()| {
        let target = search_target(test_index, &vectors[..DIMS], row_slots.len());
        Search::new(vec![target], 10)
    });
    scattered_search.score_scattered_rows(0, &row_slots, &test_index.index.codes);
    let clusters = &test_index.clusters;
    clusters.by_cluster(&mut row_slots, |cluster, members| {
        clustered_search.score_rows(0, cluster, members, test_index.bytes(cluster).codes);
    });
    assert_eq!(
        scattered_search.clusters(),
        None,
        "nothing is left to probe"
    );
    assert_eq!(scattered_search.work(), clustered_search.work());
    let candidates = scattered_search.finish();
    assert!(candidates.len() >= 10, "{candidates:?}");
    assert_eq!(candidates, clustered_search.finish());
}
