use super::{build_index, recall};
use crate::ivf::DEFAULT_MISS_RATE;
use crate::ivf::tests::texts;
use crate::types::DistanceMetric::Cosine;

const DIMS: usize = 64;
const QUERIES: usize = 1_000;

/// Real phrases miss two and a half times as many neighbours as these queries.
#[test]
fn long_and_short_queries_leave_most_of_the_miss_rate_unused() {
    let vectors = texts(20_000, DIMS, 6, 1);
    let index = build_index(Cosine, &vectors, DIMS);
    for words in [6, 2] {
        let queries = texts(QUERIES, DIMS, words, 2);
        let misses = queries
            .as_chunks::<DIMS>()
            .0
            .iter()
            .map(|query| 1.0 - recall(&index, &vectors, query, 10, None));
        let miss_rate = misses.sum::<f64>() / QUERIES as f64;
        assert!(
            miss_rate <= DEFAULT_MISS_RATE / 2.5,
            "{words} words: {miss_rate}"
        );
    }
}
