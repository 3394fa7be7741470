use std::sync::Arc;

use super::build::leaves_by_row;
use super::{Parts, TestIndex, clumps, options, row_number, texts};
use crate::ivf::DEFAULT_MISS_RATE;
use crate::leaves::{BuildOptions, Builder, Directory, LeafMerger};
use crate::types::DistanceMetric::{self, Cosine, DotProduct, EuclideanSquared};

const DIMS: usize = 64;

/// Appends `vectors` to an index, of whose rows those that pass `is_kept` remain.
fn appended(base: &TestIndex, vectors: &[f32], is_kept: impl Fn(u32) -> bool) -> TestIndex {
    let new_options = options(base.options.metric, vectors, DIMS);
    let builder = Builder::appending_to(Arc::clone(&base.directory), new_options);
    let n_before = base.vectors.len() / DIMS;
    let added = TestIndex::run(
        builder,
        new_options,
        vectors.to_vec(),
        n_before,
        700,
        &Parts(2),
    );
    let (mut merger, mut leaves) = (LeafMerger::new(Arc::clone(&base.directory)), Vec::new());
    for leaf in 0..added.directory.leaves() as u32 {
        let base_leaf = merger.base_leaf(&added.directory, leaf);
        let base_bytes = base_leaf.map_or(&[][..], |leaf| base.leaf(leaf));
        let renumber = |row| is_kept(row).then_some(row);
        merger.push(base_bytes, added.leaf(leaf), renumber, &mut leaves);
    }
    let n_kept = (0..n_before).filter(|ordinal| is_kept(row_number(*ordinal)));
    let rows = n_kept.count() as u32 + new_options.rows;
    let bytes = merger.finish((*added.directory).clone(), rows).to_bytes();
    let directory = Directory::from_bytes(new_options.metric, DIMS, &bytes).expect("a directory");
    assert_eq!(directory.leaf_bytes(), leaves.len() as u64);
    TestIndex {
        options: BuildOptions {
            rows,
            ..new_options
        },
        vectors: [&base.vectors[..], vectors].concat(),
        directory: Arc::new(directory),
        leaves,
        pass_bytes: Vec::new(),
    }
}

/// An index of the first two fifths of the rows, to which the others are appended in six steps.
fn grown(metric: DistanceMetric, vectors: &[f32]) -> (Arc<Directory>, TestIndex) {
    let (first_rows, later_rows) = vectors.split_at(vectors.len() * 2 / 5);
    let first = TestIndex::new(metric, first_rows.to_vec(), DIMS);
    let steps = later_rows.chunks(later_rows.len() / 6);
    let first_directory = Arc::clone(&first.directory);
    (
        first_directory,
        steps.fold(first, |index, rows| appended(&index, rows, |_| true)),
    )
}

#[test]
fn appended_rows_are_found_under_every_metric_whether_or_not_they_drift() {
    for metric in [Cosine, EuclideanSquared, DotProduct] {
        for (kind, vectors, queries) in [
            ("alike", texts(10_000, DIMS, 6, 1), texts(100, DIMS, 6, 2)),
            ("drifting", clumps(10_000, DIMS, 1), clumps(120, DIMS, 2)),
        ] {
            let (first, index) = grown(metric, &vectors);
            let rows = leaves_by_row(&index).into_keys();
            assert!(rows.eq((0..10_000).map(row_number)), "{metric:?} {kind}");
            let outcome = index.ten_nearest(&queries);
            assert!(outcome.recall >= 0.975, "{metric:?} {kind}: {outcome:?}");
            let centroids = &index.directory.centroids;
            assert!(centroids.codes.starts_with(&first.centroids.codes));
            assert!(
                centroids
                    .mean_codes
                    .starts_with(&first.centroids.mean_codes)
            );
            // Rows that are unlike the first get leaves of their own.
            let growth = centroids.n_ranked() as f64 / first.centroids.n_ranked() as f64;
            assert_eq!(
                growth > 2.0,
                kind == "drifting",
                "{metric:?} {kind}: {growth}"
            );
        }
    }
}

#[test]
fn new_topics_are_found_whatever_their_size_and_the_room_in_the_last_group() {
    // Of 40 clumps, the first 36 are indexed, and some rows of the others are appended.
    for (n_rows, stride) in [(10_000, 1), (20_000, 1), (20_000, 25)] {
        let vectors = clumps(n_rows, DIMS, 1);
        let (first_rows, later_rows) = vectors.split_at(vectors.len() / 10 * 9);
        let base = TestIndex::new(EuclideanSquared, first_rows.to_vec(), DIMS);
        let later_rows = Vec::from_iter(later_rows.chunks(DIMS).step_by(stride)).concat();
        let index = appended(&base, &later_rows, |_| true);
        let outcome = index.ten_nearest(&clumps(800, DIMS, 2)[720 * DIMS..]);
        assert!(outcome.recall >= 0.975, "{n_rows} {stride}: {outcome:?}");
    }
}

#[test]
fn append_drops_the_entries_of_deleted_topics_and_still_answers_queries_about_them() {
    let vectors = clumps(10_000, DIMS, 1);
    let (first_rows, later_rows) = vectors.split_at(9_000 * DIMS);
    let is_kept = |row| row > row_number(2_000);
    let base = TestIndex::new(EuclideanSquared, first_rows.to_vec(), DIMS);
    let index = appended(&base, later_rows, is_kept);
    assert!(
        leaves_by_row(&index)
            .into_keys()
            .eq((2_001..10_000).map(row_number))
    );
    let queries = &clumps(400, DIMS, 2)[..80 * DIMS];
    let outcome = index.measure(queries, 10, DEFAULT_MISS_RATE, is_kept);
    assert!(outcome.recall >= 0.975, "{outcome:?}");
}

#[test]
fn one_row_duplicates_zeros_and_outliers_can_be_appended_and_stay_found() {
    for metric in [Cosine, EuclideanSquared, DotProduct] {
        let mut first_rows = texts(2_000, DIMS, 6, 1);
        first_rows[..DIMS].iter_mut().for_each(|x| *x *= 1e6);
        let mut index = TestIndex::new(metric, first_rows, DIMS);
        let mut with_outlier = texts(50, DIMS, 6, 3);
        with_outlier[..DIMS].iter_mut().for_each(|x| *x *= 1e9);
        let one_row = texts(1, DIMS, 6, 4);
        for rows in [
            one_row.clone(),
            one_row.repeat(300),
            vec![0.0; 70 * DIMS],
            with_outlier,
        ] {
            index = appended(&index, &rows, |_| true);
            let n_rows = index.vectors.len() / DIMS;
            assert!(
                leaves_by_row(&index)
                    .into_keys()
                    .eq((0..n_rows).map(row_number))
            );
        }
        for ordinal in [0, index.vectors.len() / DIMS - 50] {
            let query = &index.vectors[ordinal * DIMS..][..DIMS];
            let (candidates, _) = index.search(query, 10, DEFAULT_MISS_RATE, |_| true);
            assert!(
                candidates.contains(&row_number(ordinal)),
                "{metric:?} {ordinal}"
            );
        }
    }
}
