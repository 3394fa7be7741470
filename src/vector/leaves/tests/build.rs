use std::collections::BTreeMap;

use super::{TestIndex, clumps, row_number, texts};
use crate::leaves::block::{block_bytes, split};
use crate::types::DistanceMetric::Cosine;

const DIMS: usize = 64;

/// The leaves that hold each row.
pub(super) fn leaves_by_row(index: &TestIndex) -> BTreeMap<u32, Vec<u32>> {
    let mut leaves = BTreeMap::<u32, Vec<u32>>::new();
    for leaf in 0..index.tree().leaves() as u32 {
        let blocks = index.leaf(leaf).chunks_exact(block_bytes(DIMS));
        let rows = blocks
            .flat_map(|block| split(block).1)
            .map(|row| u32::from_le_bytes(*row));
        for row in rows.filter(|row| *row != 0) {
            leaves.entry(row).or_default().push(leaf);
        }
    }
    leaves
}

#[test]
fn build_writes_each_row_to_at_most_four_distinct_leaves() {
    let index = TestIndex::in_partitions(Cosine, texts(6_000, DIMS, 6, 1), DIMS, 3);
    assert_eq!(index.stored.leaves.len() as u64, index.tree().leaf_bytes());
    let leaves = leaves_by_row(&index);
    assert!(leaves.keys().copied().eq((0..6_000).map(row_number)));
    assert!(
        leaves
            .values()
            .all(|leaves| leaves.len() <= 4 && leaves.is_sorted_by(|a, b| a < b))
    );
    let outcome = index.ten_nearest(&texts(100, DIMS, 6, 2));
    assert!(outcome.recall >= 0.975, "{outcome:?}");
}

#[test]
fn build_spills_rows_to_extra_leaves_only_if_that_saves_probes() {
    let entries_per_row = |vectors| {
        TestIndex::new(Cosine, vectors, DIMS)
            .tree()
            .entries_per_row()
    };
    let (scattered, clumped) = (
        entries_per_row(texts(20_000, DIMS, 6, 1)),
        entries_per_row(clumps(20_000, DIMS, 1)),
    );
    assert!(scattered > 2.9 && clumped < 1.6, "{scattered} {clumped}");
}
