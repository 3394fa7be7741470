//! Leaves that are scanned apart from their search.

use std::collections::BTreeMap;

use super::{TestIndex, clumps, texts};
use crate::ivf::DEFAULT_MISS_RATE;
use crate::leaves::{HitFinder, JointSearch, LeafData};
use crate::types::DistanceMetric::{Cosine, DotProduct, EuclideanSquared};

const DIMS: usize = 70;
const ROWS: usize = 6_000;

/// A test of a row or a leaf, by its number.
type Predicate = fn(u32) -> bool;

#[derive(Debug, PartialEq)]
struct Outcome {
    candidates: Vec<(usize, u32)>,
    n_leaves: u64,
    n_codes: u64,
}

/// Searches with the hits of the leaves that `is_remote` selects, found up to `n_ahead` leaves early. Also returns their size.
fn search(
    index: &TestIndex,
    query: &[f32],
    is_match: Predicate,
    is_remote: Predicate,
    n_ahead: usize,
) -> (Outcome, usize) {
    let mut search = JointSearch::new(vec![index.tree()], query, 10, DEFAULT_MISS_RATE);
    let mut hits = BTreeMap::new();
    while let Some(round) = search.next_round() {
        let n_upcoming = search.upcoming(0, round[0].len() + n_ahead).len();
        let finder = HitFinder::new(search.hit_query(0), DIMS).expect("the dimensions agree");
        for (leaf, centroid_distance) in search.centroid_distances(0).take(n_upcoming) {
            if is_remote(leaf) && !hits.contains_key(&leaf) {
                let leaf_hits = hits.entry(leaf).or_default();
                finder.append_hits(index.leaf(leaf), centroid_distance, leaf_hits);
            }
        }
        let leaf_data = |leaf| match hits.get(&leaf) {
            Some(hits) => LeafData::Hits(&hits[..]),
            None => LeafData::Codes(index.leaf(leaf)),
        };
        search.scan(0, leaf_data, is_match);
    }
    let work = search.work(0);
    let outcome = Outcome {
        candidates: search.finish(),
        n_leaves: work.clusters,
        n_codes: work.codes,
    };
    (outcome, hits.values().map(Vec::len).sum())
}

#[test]
fn hits_give_the_result_of_their_leaves_under_any_filter_however_early_they_were_found() {
    let filters: [Predicate; 4] = [
        |_| true,
        |row| row % 20 == 1,
        // The last of the clumps.
        |row| row as usize > 3 * ROWS / 40 * 39,
        |row| row == 4,
    ];
    let remote_leaves: [(Predicate, usize); 3] =
        [(|_| true, 0), (|_| true, 40), (|leaf| leaf % 3 > 0, 7)];
    for metric in [Cosine, DotProduct, EuclideanSquared] {
        let index = TestIndex::new(metric, clumps(ROWS, DIMS, 1), DIMS);
        for query in clumps(8, DIMS, 2).as_chunks::<DIMS>().0 {
            for (filter, is_match) in filters.into_iter().enumerate() {
                let (expected, _) = search(&index, query, is_match, |_| false, 0);
                for (is_remote, n_ahead) in remote_leaves {
                    let (found, _) = search(&index, query, is_match, is_remote, n_ahead);
                    assert_eq!(found, expected, "{metric:?}, filter {filter}, {n_ahead}");
                }
            }
        }
    }
}

#[test]
fn most_scanned_codes_are_no_hits() {
    let index = TestIndex::new(Cosine, texts(ROWS, DIMS, 6, 1), DIMS);
    let mut n_codes = 0;
    let mut n_hits = 0;
    for query in texts(20, DIMS, 6, 2).as_chunks::<DIMS>().0 {
        let (outcome, n_bytes) = search(&index, query, |_| true, |_| true, 0);
        n_codes += outcome.n_codes as usize;
        n_hits += n_bytes / 12;
    }
    assert!(3 * n_hits < n_codes, "{n_hits} of {n_codes}");
}

#[test]
fn finder_refuses_a_query_of_other_dimensions() {
    let index = TestIndex::new(Cosine, texts(200, DIMS, 6, 1), DIMS);
    let query = texts(1, DIMS, 6, 2);
    let search = JointSearch::new(vec![index.tree()], &query, 10, DEFAULT_MISS_RATE);
    assert!(HitFinder::new(search.hit_query(0), 4 * DIMS).is_none());
}
