//! Queries that are far from all matches.

use std::sync::Arc;

use super::{TestIndex, build_index_with};
use crate::ivf::tests::topics::{LARGEST, OTHERS, Rows, TopicFilter, Topics, nearest};
use crate::ivf::{Clusters, DEFAULT_MISS_RATE, Search, SearchTarget, deviations};
use crate::rabitq::{CodeQuery, RowCodeBits};
use crate::types::DistanceMetric::{Cosine, DotProduct, EuclideanSquared};

/// The means of the recall and of the rounds.
fn measure(
    indexes: &[TestIndex],
    parts: &[Rows],
    queries: &Rows,
    filter: TopicFilter,
) -> (f64, f64) {
    let (space, mut n_found, mut n_rounds) = (&indexes[0].space, 0, 0);
    for (number, query) in queries.vectors.chunks(space.dims()).enumerate() {
        let is_match = |part: usize, row: usize| {
            filter(number, queries.topics[number], parts[part].topics[row], row)
        };
        let scaled_query = Clusters::query(indexes.iter().map(|index| &*index.clusters), query);
        let target = |(part, index): (usize, &TestIndex)| SearchTarget {
            clusters: Arc::clone(&index.clusters),
            query: Arc::new(
                CodeQuery::new(&index.space, &scaled_query)
                    .with_deviations(deviations(DEFAULT_MISS_RATE)),
            ),
            matching: (0..index.clusters.rows())
                .filter(|row| is_match(part, *row))
                .count(),
            missed: DEFAULT_MISS_RATE,
        };
        let mut search = Search::new(indexes.iter().enumerate().map(target).collect(), 10);
        while let Some(probes) = search.clusters() {
            n_rounds += 1;
            for probe in probes {
                let part = probe.index as usize;
                let bytes = indexes[part].bytes(probe.cluster as usize);
                search.scan_cluster(&probe, &bytes, Some(&|row| is_match(part, row as usize)));
            }
        }
        let exact = nearest(space.metric(), parts, query, is_match);
        let candidates = search.finish().into_iter();
        let rows = candidates.map(|candidate| (candidate.index as usize, candidate.row as usize));
        n_found += rows.filter(|row| exact.contains(row)).count();
    }
    let n_queries = queries.topics.len() as f64;
    (
        n_found as f64 / 10.0 / n_queries,
        f64::from(n_rounds) / n_queries,
    )
}

#[test]
fn recall_holds_if_all_matches_are_far_and_other_queries_still_take_one_round() {
    let topics = Topics::WIDE;
    for (metric, sizes) in [
        (EuclideanSquared, &[30_000][..]),
        (DotProduct, &[24_000, 2_100]),
        (Cosine, &[8_000; 5]),
    ] {
        let parts = topics.parts(sizes);
        let index = |part: &Rows| {
            build_index_with(RowCodeBits::Four, None, metric, &part.vectors, topics.dims)
        };
        let indexes: Vec<TestIndex> = parts.iter().map(index).collect();
        let [largest, others, unfiltered] = [LARGEST, OTHERS, |_, _, _, _| true]
            .map(|filter| measure(&indexes, &parts, &topics.queries(), filter));
        let outcomes =
            format!("{sizes:?}, {metric:?}: {largest:.3?}, {others:.3?}, {unfiltered:.3?}");
        println!("{outcomes}");
        assert!(
            largest.0 >= 0.98 && others.0 >= 0.97 && unfiltered.1 < 1.1,
            "{outcomes}"
        );
    }
}
