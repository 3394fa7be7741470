use std::sync::Arc;

use super::build::leaves_by_row;
use super::{TestIndex, clumps, row_number, texts};
use crate::ivf::DEFAULT_MISS_RATE;
use crate::leaves::Tree;
use crate::types::DistanceMetric::{self, Cosine, DotProduct, EuclideanSquared};

const DIMS: usize = 64;

/// An index of the first two fifths of the rows, to which the others are appended in six steps.
fn grown(metric: DistanceMetric, vectors: &[f32]) -> (Arc<Tree>, TestIndex) {
    let (first_rows, later_rows) = vectors.split_at(vectors.len() * 2 / 5);
    let first = TestIndex::new(metric, first_rows.to_vec(), DIMS);
    let steps = later_rows.chunks(later_rows.len() / 6);
    let first_tree = first.tree();
    (
        first_tree,
        steps.fold(first, |index, rows| index.appended(rows, 1, |_| true)),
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
            let tree = index.tree();
            for group in 0..first.groups() {
                let [before, after] =
                    [&first, &tree].map(|tree| &tree.group(group).expect("a page").centroids);
                assert!(
                    before == after,
                    "{metric:?} {kind}: group {group} has moved"
                );
            }
            // Rows that are unlike the first get leaves of their own.
            let growth = tree.n_ranked() as f64 / first.n_ranked() as f64;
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
        let index = base.appended(&later_rows, 1, |_| true);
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
    let index = base.appended(later_rows, 1, is_kept);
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
            index = index.appended(&rows, 1, |_| true);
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
