//! Filters that follow the vectors, and the cost of the others.

use super::{TestIndex, row_number, texts};
use crate::ivf::DEFAULT_MISS_RATE;
use crate::ivf::tests::topics::{LARGEST, OTHERS, Rows, TENANT, TopicFilter, Topics, nearest};
use crate::leaves::JointSearch;
use crate::types::DistanceMetric::{self, Cosine, DotProduct, EuclideanSquared};

/// Rows or leaves, each after the number of its index.
type NumbersInParts = Vec<(usize, u32)>;

struct Indexes {
    parts: Vec<Rows>,
    indexes: Vec<TestIndex>,
}

/// The means over some searches.
#[derive(Debug, Default, Clone, Copy)]
struct Outcome {
    recall: f64,
    leaves: f64,
    candidates: f64,
}

impl Indexes {
    fn new(metric: DistanceMetric, dims: usize, parts: Vec<Rows>) -> Self {
        let index = |part: &Rows| TestIndex::new(metric, part.vectors.clone(), dims);
        Self {
            indexes: parts.iter().map(index).collect(),
            parts,
        }
    }

    /// Returns the candidates and the probed leaves. Each round is asked for twice, as by a caller that had to fetch its leaves.
    fn search(
        &self,
        query: &[f32],
        selectivities: &[f32],
        n_ahead: usize,
        is_match: impl Fn(usize, usize) -> bool,
    ) -> (NumbersInParts, NumbersInParts) {
        let trees = self.indexes.iter().map(TestIndex::tree);
        let mut search = JointSearch::new(trees.collect(), query, 10, DEFAULT_MISS_RATE);
        for (part, selectivity) in selectivities.iter().enumerate() {
            search.set_selectivity(part, *selectivity);
        }
        let mut probed = Vec::new();
        while let Some(round) = search.next_round() {
            assert_eq!(search.next_round().as_ref(), Some(&round));
            for (part, (index, leaves)) in self.indexes.iter().zip(round).enumerate() {
                search.upcoming(part, n_ahead);
                search.scan(
                    part,
                    |leaf| index.leaf(leaf),
                    |row| is_match(part, row as usize / 3),
                );
                probed.extend(leaves.into_iter().map(|leaf| (part, leaf)));
            }
        }
        (search.finish(), probed)
    }

    /// The outcomes of searches that ignore the rejected rows, as they do at a selectivity of 0, and of real ones.
    fn measure(&self, queries: &Rows, filter: TopicFilter) -> [Outcome; 2] {
        let options = self.indexes[0].options;
        let (mut outcomes, n_queries) = ([Outcome::default(); 2], queries.topics.len() as f64);
        for (number, query) in queries.vectors.chunks(options.dims).enumerate() {
            let is_match = |part: usize, row: usize| {
                filter(
                    number,
                    queries.topics[number],
                    self.parts[part].topics[row],
                    row,
                )
            };
            let selectivity = |(part, rows): (usize, &Rows)| {
                let n_rows = rows.topics.len();
                (0..n_rows).filter(|row| is_match(part, *row)).count() as f32 / n_rows as f32
            };
            let real: Vec<f32> = self.parts.iter().enumerate().map(selectivity).collect();
            let exact = nearest(options.metric, &self.parts, query, is_match);
            for (outcome, selectivities) in outcomes.iter_mut().zip([vec![0.0; real.len()], real]) {
                let (candidates, probed) = self.search(query, &selectivities, 0, is_match);
                let is_found =
                    |(part, row): &&(usize, usize)| candidates.contains(&(*part, row_number(*row)));
                outcome.recall += exact.iter().filter(is_found).count() as f64 / 10.0 / n_queries;
                outcome.leaves += probed.len() as f64 / n_queries;
                outcome.candidates += candidates.len() as f64 / n_queries;
            }
        }
        outcomes
    }
}

#[test]
fn recall_holds_with_one_two_and_five_indexes_if_the_nearest_rows_do_not_match() {
    for (topics, filter, metric, sizes, min_recall) in [
        (Topics::TIGHT, TENANT, DotProduct, &[12_000][..], 0.98),
        (
            Topics::TIGHT,
            TENANT,
            EuclideanSquared,
            &[24_000, 2_100],
            0.98,
        ),
        (
            Topics::TIGHT,
            TENANT,
            Cosine,
            &[24_000, 6_000, 2_100, 2_100, 700],
            0.98,
        ),
        (
            Topics::WIDE,
            LARGEST,
            EuclideanSquared,
            &[20_000, 1_500],
            0.98,
        ),
        // Small topics share a leaf here. The rows of one then have nearly the same code, and are lost together to its error.
        // The recall varies from 0.95 to 0.995 with the seed of the rotation.
        (Topics::NARROW, LARGEST, Cosine, &[20_000, 1_500], 0.94),
    ] {
        let indexes = Indexes::new(metric, topics.dims, topics.parts(sizes));
        for (name, filter) in [("filter", filter), ("deleted topic", OTHERS)] {
            let [blind, real] = indexes.measure(&topics.queries(), filter);
            println!(
                "{sizes:?}, {metric:?}, {name}: {real:.3?}; without rejected rows {blind:.3?}"
            );
            assert!(
                real.recall >= min_recall,
                "{sizes:?}, {metric:?}, {name}: {real:?}"
            );
        }
    }
}

#[test]
fn rejected_rows_add_no_work_if_the_filter_is_independent_of_the_vectors() {
    const DIMS: usize = 64;
    let rows = |n_rows: usize, n_words: usize, seed: u64| Rows {
        vectors: texts(n_rows, DIMS, n_words, seed),
        topics: vec![0; n_rows],
    };
    let indexes = Indexes::new(Cosine, DIMS, vec![rows(12_000, 6, 10), rows(1_000, 6, 11)]);
    let filters: [(&str, TopicFilter); 5] = [
        ("all", |_, _, _, _| true),
        ("9/10", |query, _, _, row| row % 10 != query % 10),
        ("1/2", |query, _, _, row| row % 2 == query % 2),
        ("1/10", |query, _, _, row| row % 10 == query % 10),
        ("1/35", |query, _, _, row| row % 35 == query % 35),
    ];
    for (name, filter) in filters {
        let [blind, real] = indexes.measure(&rows(60, 3, 2), filter);
        println!("{name}: {real:.3?}; without rejected rows {blind:.3?}");
        assert!(
            real.leaves <= 1.01 * blind.leaves && real.candidates <= 1.01 * blind.candidates,
            "{name}: {real:?} beside {blind:?}"
        );
    }
}

#[test]
fn search_past_rejected_rows_probes_each_leaf_once_however_far_it_reads_ahead() {
    let topics = Topics::NARROW;
    let indexes = Indexes::new(Cosine, topics.dims, topics.parts(&[12_000, 700]));
    let queries = topics.queries();
    for (query, topic) in queries
        .vectors
        .chunks(topics.dims)
        .zip(queries.topics)
        .take(20)
    {
        let is_match = |part: usize, row: usize| indexes.parts[part].topics[row] != topic;
        let (candidates, mut probed) = indexes.search(query, &[1.0; 2], 0, is_match);
        let reading_ahead = indexes.search(query, &[1.0; 2], usize::MAX, is_match);
        assert_eq!((&candidates, &probed), (&reading_ahead.0, &reading_ahead.1));
        probed.sort_unstable();
        assert!(probed.is_sorted_by(|first, second| first < second));
    }
}
