use std::collections::BTreeMap;

use super::{Parts, TestIndex, clumps, options, row_number, texts};
use crate::leaves::block::{block_bytes, split};
use crate::leaves::{BuildOptions, Builder};
use crate::types::DistanceMetric::Cosine;

const DIMS: usize = 64;

/// The leaves that hold each row.
pub(super) fn leaves_by_row(index: &TestIndex) -> BTreeMap<u32, Vec<u32>> {
    let mut leaves = BTreeMap::<u32, Vec<u32>>::new();
    for leaf in 0..index.directory.leaves() as u32 {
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
fn index_bytes_do_not_depend_on_batches_or_threads() {
    let vectors = texts(6_000, DIMS, 6, 1);
    let [first_build, second_build] = [(6_000, 1), (37, 3)].map(|(batch_rows, n_tasks)| {
        let index = TestIndex::build(
            options(Cosine, &vectors, DIMS),
            vectors.clone(),
            batch_rows,
            &Parts(n_tasks),
        );
        (index.directory.to_bytes(), index.leaves)
    });
    assert!(first_build == second_build);
}

#[test]
fn low_memory_build_writes_every_row_over_several_passes() {
    let vectors = texts(6_000, DIMS, 6, 1);
    let options = BuildOptions {
        memory_bytes: 150_000,
        ..options(Cosine, &vectors, DIMS)
    };
    let index = TestIndex::build(options, vectors, 1_000, &Parts(1));
    let runs: Vec<_> = index
        .pass_bytes
        .iter()
        .filter(|bytes| **bytes > 0)
        .collect();
    assert!(
        runs.len() >= 3 && runs.iter().all(|bytes| **bytes <= 50_000),
        "{runs:?}"
    );
    assert_eq!(index.leaves.len() as u64, index.directory.leaf_bytes());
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
            .directory
            .entries_per_row()
    };
    let (scattered, clumped) = (
        entries_per_row(texts(20_000, DIMS, 6, 1)),
        entries_per_row(clumps(20_000, DIMS, 1)),
    );
    assert!(scattered > 2.9 && clumped < 1.6, "{scattered} {clumped}");
}

#[test]
#[should_panic(expected = "as many rows as announced")]
fn build_pass_with_too_few_rows_panics() {
    let mut builder = Builder::new(options(Cosine, &[1.0, 2.0], 1));
    builder.push(&[0], &[1.0], &Parts(1));
    builder.end_pass();
}

#[test]
fn index_takes_fewer_rows_where_long_vectors_would_need_too_many_passes() {
    let millions = |dims| BuildOptions::max_rows_at(512 << 20, dims) / 1_000_000;
    assert_eq!(
        [128, 512, 768, 1_536, 3_072].map(millions),
        [11, 11, 8, 4, 2]
    );
}
