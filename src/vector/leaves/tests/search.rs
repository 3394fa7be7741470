use std::collections::BTreeSet;
use std::sync::LazyLock;

use proptest::prelude::*;

use super::{TestIndex, clumps, found_rows, row_number, texts};
use crate::ivf::DEFAULT_MISS_RATE;
use crate::kernel::tests::Numbers;
use crate::leaves::JointSearch;
use crate::types::DistanceMetric::{Cosine, DotProduct, EuclideanSquared};

const DIMS: usize = 64;
const ROWS: usize = 20_000;
const WORDS: usize = 6;

static TEXTS: LazyLock<TestIndex> =
    LazyLock::new(|| TestIndex::new(Cosine, texts(ROWS, DIMS, WORDS, 1), DIMS));

#[test]
fn recall_holds_for_every_metric_also_for_queries_unlike_the_rows() {
    let others = [EuclideanSquared, DotProduct]
        .map(|metric| TestIndex::new(metric, TEXTS.vectors.clone(), DIMS));
    for index in others.iter().chain([&*TEXTS]) {
        for words in [WORDS, 2] {
            let outcome = index.ten_nearest(&texts(200, DIMS, words, 2));
            let case = (index.options.metric, words);
            assert!(
                outcome.recall >= 0.975 && outcome.probed < 0.55,
                "{case:?}: {outcome:?}"
            );
        }
    }
}

#[test]
fn recall_holds_on_random_data_and_with_few_probes_on_clustered_data() {
    let noise = TestIndex::new(EuclideanSquared, Numbers(1).take(10_000 * DIMS), DIMS);
    let outcome = noise.ten_nearest(&Numbers(2).take(100 * DIMS));
    assert!(outcome.recall >= 0.975, "{outcome:?}");
    let clumped = TestIndex::new(EuclideanSquared, clumps(10_000, DIMS, 1), DIMS);
    let outcome = clumped.ten_nearest(&clumps(100, DIMS, 2));
    assert!(
        outcome.recall >= 0.975 && outcome.probed < 0.15,
        "{outcome:?}"
    );
}

#[test]
fn recall_holds_if_thousands_of_rows_are_within_the_error_of_their_codes() {
    let noise = TestIndex::new(Cosine, Numbers(1).take(80_000 * 128), 128);
    let outcome = noise.ten_nearest(&Numbers(2).take(400 * 128));
    assert!(outcome.recall >= 0.975, "{outcome:?}");
    assert!(noise.tree().is_unselective());
    let clumped = TestIndex::new(Cosine, clumps(80_000, DIMS, 1), DIMS);
    assert!(!clumped.tree().is_unselective());
}

#[test]
fn search_with_a_lower_miss_rate_probes_more_leaves_and_meets_it() {
    let queries = texts(200, DIMS, WORDS, 2);
    let outcomes = [0.1, 0.02, 0.005, 0.0].map(|miss_rate| {
        let outcome = TEXTS.measure(&queries, 10, miss_rate, |_| true);
        assert!(
            outcome.recall > 1.0 - miss_rate - 1e-9,
            "{miss_rate}: {outcome:?}"
        );
        outcome
    });
    assert!(
        outcomes.is_sorted_by(|a, b| 1.2 * a.probed < b.probed),
        "{outcomes:?}"
    );
}

#[test]
fn search_recall_holds_for_varied_k_and_under_filters() {
    let queries = texts(100, DIMS, WORDS, 2);
    for (k, one_in) in [
        (1, 1),
        (100, 1),
        (1_000, 1),
        (10, 2),
        (10, 10),
        (10, 100),
        (10, 1_000),
    ] {
        let outcome = TEXTS.measure(&queries, k, DEFAULT_MISS_RATE, |row| row / 3 % one_in == 0);
        assert!(
            outcome.recall >= 0.975,
            "{k} of one in {one_in}: {outcome:?}"
        );
    }
}

#[test]
fn recall_holds_if_all_matches_are_far_from_the_query() {
    let index = TestIndex::new(EuclideanSquared, clumps(10_000, DIMS, 1), DIMS);
    let queries = &clumps(100, DIMS, 2)[..50 * DIMS];
    let outcome = index.measure(queries, 10, DEFAULT_MISS_RATE, |row| {
        row > row_number(8_000)
    });
    assert!(outcome.recall >= 0.975, "{outcome:?}");
}

#[test]
fn search_returns_every_match_if_there_are_fewer_than_k() {
    let query = texts(1, DIMS, WORDS, 2);
    for matches in [vec![], vec![0, 7_777, ROWS - 1]] {
        let matches: Vec<u32> = matches.into_iter().map(row_number).collect();
        let (mut rows, _) =
            TEXTS.search(&query, 10, DEFAULT_MISS_RATE, |row| matches.contains(&row));
        rows.sort_unstable();
        assert_eq!(rows, matches);
    }
}

#[test]
fn read_ahead_predicts_later_probes_and_changes_no_result() {
    for query in texts(20, DIMS, 2, 2).as_chunks::<DIMS>().0 {
        let mut search = JointSearch::new(vec![TEXTS.tree()], query, 10, DEFAULT_MISS_RATE);
        let (upcoming, mut probed) = (search.upcoming(0, usize::MAX), Vec::new());
        while let Some(round) = search.next_round() {
            probed.extend(round.concat());
            search.scan(0, |leaf| TEXTS.leaf(leaf), |_| true);
        }
        assert!(upcoming.starts_with(&probed));
        let plain = TEXTS.search(query, 10, DEFAULT_MISS_RATE, |_| true);
        assert_eq!((found_rows(search), probed.len() as u64), plain);
    }
}

#[test]
fn search_finds_outlier_rows_and_keeps_recall_for_ordinary_queries() {
    let mut vectors = texts(5_000, DIMS, WORDS, 1);
    let outliers = [0, 1_234, 4_999];
    for ordinal in outliers {
        vectors[ordinal * DIMS..][..DIMS]
            .iter_mut()
            .for_each(|x| *x *= 1e6);
    }
    for metric in [EuclideanSquared, DotProduct] {
        let index = TestIndex::new(metric, vectors.clone(), DIMS);
        let outcome = index.ten_nearest(&texts(100, DIMS, WORDS, 2));
        assert!(outcome.recall >= 0.975, "{metric:?}: {outcome:?}");
        for ordinal in outliers {
            let (rows, _) = index.search(
                &vectors[ordinal * DIMS..][..DIMS],
                1,
                DEFAULT_MISS_RATE,
                |_| true,
            );
            assert!(rows.contains(&row_number(ordinal)), "{metric:?} {ordinal}");
        }
    }
}

#[test]
fn many_duplicates_yield_few_candidates_and_hide_no_nearer_row() {
    let mut vectors = texts(1, DIMS, WORDS, 1).repeat(10_000);
    vectors.extend(texts(2_000, DIMS, WORDS, 3));
    let index = TestIndex::new(Cosine, vectors, DIMS);
    let (rows, _) = index.search(&index.vectors[..DIMS], 10, DEFAULT_MISS_RATE, |_| true);
    assert!((10..2_000).contains(&rows.len()), "{}", rows.len());
    assert!(rows[..10].iter().all(|row| *row < row_number(10_000)));
    for ordinal in (10_000..12_000).step_by(50) {
        let (rows, _) = index.search(
            &index.vectors[ordinal * DIMS..][..DIMS],
            10,
            DEFAULT_MISS_RATE,
            |_| true,
        );
        assert!(rows.contains(&row_number(ordinal)), "{ordinal}");
    }
}

proptest! {
    #[test]
    fn search_of_any_index_returns_enough_distinct_indexed_rows(
        metric in prop::sample::select(vec![Cosine, EuclideanSquared, DotProduct]),
        (rows, dims, k, seed) in (1..300_usize, 1..70_usize, 0..400_usize, any::<u64>()),
        scales in prop::collection::vec(prop::sample::select(vec![0.0, 1e-30, 1.0, 1.0, 1e6, f32::MAX]), 1..4),
    ) {
        let mut vectors = Numbers(seed).take((rows + 1) * dims);
        for (vector, scale) in vectors.chunks_exact_mut(dims).zip(scales.iter().cycle()) {
            vector.iter_mut().for_each(|x| *x *= scale);
        }
        let query = vectors.split_off(rows * dims);
        let (candidates, _) = TestIndex::new(metric, vectors, dims).search(&query, k, DEFAULT_MISS_RATE, |_| true);
        let distinct = BTreeSet::from_iter(candidates.iter().copied());
        prop_assert!(distinct.len() == candidates.len() && distinct.len() >= k.min(rows), "{}", candidates.len());
        prop_assert!(distinct.is_subset(&(0..rows).map(row_number).collect()));
    }
}
