use super::{TestIndex, row_number, texts};
use crate::ivf::DEFAULT_MISS_RATE;
use crate::leaves::JointSearch;
use crate::types::DistanceMetric::{self, Cosine, DotProduct, EuclideanSquared};
use crate::{PreparedQuery, TopK};

const DIMS: usize = 64;
const WORDS: usize = 6;

/// Indexes of so many rows each, whose vectors are scaled by a factor.
fn indexes(metric: DistanceMetric, parts: &[(usize, f32)]) -> Vec<TestIndex> {
    let index = |((rows, scale), seed): (&(usize, f32), u64)| {
        let mut vectors = texts(*rows, DIMS, WORDS, seed);
        vectors.iter_mut().for_each(|x| *x *= scale);
        TestIndex::new(metric, vectors, DIMS)
    };
    parts.iter().zip(10..).map(index).collect()
}

/// The candidates, and the number of leaves that were probed.
fn search(
    indexes: &[TestIndex],
    query: &[f32],
    is_match: impl Fn(usize, u32) -> bool,
) -> (Vec<(usize, u32)>, u64) {
    let trees = indexes.iter().map(TestIndex::tree);
    let mut search = JointSearch::new(trees.collect(), query, 10, DEFAULT_MISS_RATE);
    while search.next_round().is_some() {
        for (position, index) in indexes.iter().enumerate() {
            search.scan(
                position,
                |leaf| index.leaf(leaf),
                |row| is_match(position, row),
            );
        }
    }
    let probes = (0..indexes.len()).map(|position| search.work(position).clusters);
    let n_probes = probes.sum();
    (search.finish(), n_probes)
}

fn recall(indexes: &[TestIndex], queries: &[f32], is_match: impl Fn(usize, u32) -> bool) -> f64 {
    let mut n_found = 0;
    for query in queries.as_chunks::<DIMS>().0 {
        let prepared = PreparedQuery::new(indexes[0].options.metric, query);
        let mut nearest = TopK::new(10);
        for (position, index) in indexes.iter().enumerate() {
            for (ordinal, vector) in index.vectors.as_chunks::<DIMS>().0.iter().enumerate() {
                if is_match(position, row_number(ordinal)) {
                    let distance = prepared.finite_distance(vector);
                    nearest.push(distance, (position, row_number(ordinal)));
                }
            }
        }
        let (candidates, _) = search(indexes, query, &is_match);
        let nearest = nearest.into_sorted().into_iter();
        n_found += nearest.filter(|(_, row)| candidates.contains(row)).count();
    }
    n_found as f64 / (10 * queries.len() / DIMS) as f64
}

#[test]
fn joint_search_keeps_its_recall_and_costs_less_than_a_search_of_each_index() {
    let (indexes, queries) = (indexes(Cosine, &[(3_000, 1.0); 4]), texts(100, DIMS, 2, 2));
    let recalls = [
        recall(&indexes, &queries, |_, _| true),
        recall(&indexes, &queries, |_, row| row % 10 == 0),
        recall(&indexes, &queries, |index, row| index == 0 || row % 30 == 1),
    ];
    assert!(recalls.iter().all(|recall| *recall >= 0.975), "{recalls:?}");
    let cost = |indexes: &[TestIndex]| {
        let searches = queries.as_chunks::<DIMS>().0.iter();
        let searches = searches.map(|query| search(indexes, query, |_, _| true));
        searches.fold((0, 0), |(rows, leaves), (candidates, n_probes)| {
            (rows + candidates.len(), leaves + n_probes)
        })
    };
    let joint = cost(&indexes);
    let separate = indexes.chunks(1).map(cost);
    let separate = separate.fold((0, 0), |sum, cost| (sum.0 + cost.0, sum.1 + cost.1));
    assert!(
        2 * joint.0 < separate.0 && 5 * joint.1 < 4 * separate.1,
        "{joint:?} beside {separate:?}"
    );
}

#[test]
fn joint_search_compares_indexes_of_different_sizes_and_norms() {
    for (metric, scale) in [
        (EuclideanSquared, 0.8),
        (DotProduct, 1.5),
        (DotProduct, 0.1),
    ] {
        let indexes = indexes(metric, &[(4_000, 1.0), (600, scale)]);
        let recall = recall(&indexes, &texts(60, DIMS, WORDS, 2), |_, _| true);
        assert!(recall >= 0.975, "{metric:?}, {scale}: {recall}");
    }
}

#[test]
fn joint_search_returns_rows_of_the_same_number_from_every_index() {
    let indexes = indexes(Cosine, &[(200, 1.0); 3]);
    let query = texts(1, DIMS, WORDS, 2);
    let (mut rows, _) = search(&indexes, &query, |_, row| row == row_number(7));
    rows.sort_unstable();
    assert_eq!(rows, [0, 1, 2].map(|index| (index, row_number(7))));
}
