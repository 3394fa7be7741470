mod bias;
mod far;
mod order;
mod scattered;
mod short_queries;

use std::ops::Range;
use std::sync::{Arc, OnceLock};

use proptest::prelude::*;

use super::clumps;
use crate::PreparedQuery;
use crate::executor::RangeExecutor;
use crate::ivf::build::{build, space};
use crate::ivf::{
    Candidate, ClusterBytes, Clusters, DEFAULT_MISS_RATE, Index, RowSlot, Search, SearchTarget,
    Slots, deviations,
};
use crate::kernel::tests::Numbers;
use crate::rabitq::{CodeQuery, RowCodeBits, Space};
use crate::types::DistanceMetric::{self, Cosine, DotProduct, EuclideanSquared};

struct TestIndex {
    space: Space,
    index: Index,
    rows: Vec<u8>,
    clusters: Arc<Clusters>,
}

fn read_from(vectors: &[f32], dims: usize) -> impl Fn(u32, &mut [f32]) + Copy {
    move |row, out| out.copy_from_slice(&vectors[row as usize * dims..(row as usize + 1) * dims])
}

fn build_index(metric: DistanceMetric, vectors: &[f32], dims: usize) -> TestIndex {
    build_index_with(RowCodeBits::Eight, None, metric, vectors, dims)
}

/// Builds an index that reuses the centroids of `centroid_source`, if there is one.
fn build_index_with(
    bits: RowCodeBits,
    centroid_source: Option<&TestIndex>,
    metric: DistanceMetric,
    vectors: &[f32],
    dims: usize,
) -> TestIndex {
    let rows = (vectors.len() / dims) as u32;
    let read = read_from(vectors, dims);
    let space = match centroid_source {
        Some(centroid_source) => centroid_source.space.clone(),
        None => space(metric, dims, rows, 1, read),
    };
    let centroid_source = centroid_source.map(|centroid_source| &*centroid_source.clusters);
    let index = build(&space, bits, rows, 1, centroid_source, &Thirds, read);
    let bytes = index.rows.iter().flat_map(|row| row.to_le_bytes());
    let clusters = Clusters::new(
        &space,
        bits,
        index.centroids.clone(),
        index.clusters.clone(),
        index.reach,
    );
    TestIndex {
        space,
        rows: bytes.collect(),
        clusters: Arc::new(clusters),
        index,
    }
}

/// Processes a range serially in three parts.
struct Thirds;

impl RangeExecutor for Thirds {
    fn run<T: Send>(&self, end: usize, work: impl Fn(Range<usize>) -> T + Sync) -> Vec<T> {
        let third = |task: usize| work(task * end / 3..(task + 1) * end / 3);
        (0..3).map(third).collect()
    }
}

impl TestIndex {
    fn bytes(&self, cluster: usize) -> ClusterBytes<'_> {
        let slots = self.clusters.slots(cluster);
        ClusterBytes {
            rows: &self.rows[4 * slots.start..4 * slots.end],
            scan: &self.index.scan[self.clusters.scan_range(cluster)],
            codes: &self.index.codes[self.clusters.codes_range(cluster)],
        }
    }
}

/// Prepares a query against an index.
fn search_target(test_index: &TestIndex, query: &[f32], matching: usize) -> SearchTarget {
    let query = CodeQuery::new(
        &test_index.space,
        &Clusters::query([&*test_index.clusters].into_iter(), query),
    );
    SearchTarget {
        clusters: Arc::clone(&test_index.clusters),
        query: Arc::new(query.with_deviations(deviations(DEFAULT_MISS_RATE))),
        matching,
        missed: DEFAULT_MISS_RATE,
    }
}

/// Searches several indexes together, with an optional filter bitmap for each.
fn search(
    test_indexes: &[&TestIndex],
    query: &[f32],
    k: usize,
    filters: Option<&[Vec<u64>]>,
) -> Vec<Candidate> {
    let n_matching = |index: usize, test_index: &TestIndex| {
        filters.map_or(test_index.clusters.rows(), |filters| {
            let words = filters[index].iter();
            words.map(|word| word.count_ones() as usize).sum()
        })
    };
    let indexes = test_indexes.iter().enumerate();
    let targets = indexes
        .map(|(index, test_index)| search_target(test_index, query, n_matching(index, test_index)));
    let mut search = Search::new(targets.collect(), k);
    while let Some(probes) = search.clusters() {
        for probe in probes {
            let index = probe.index as usize;
            if search.may_improve(&probe) {
                let matches = |row| filters.is_none_or(|filters| is_in(&filters[index], row));
                let filter: Option<&dyn Fn(u32) -> bool> = Some(&matches);
                let filter = filter.filter(|_| filters.is_some());
                search.scan_cluster(
                    &probe,
                    &test_indexes[index].bytes(probe.cluster as usize),
                    filter,
                );
            }
        }
    }
    search.finish()
}

/// The share of the exact `k` nearest rows that are among the candidates.
fn recall(
    test_index: &TestIndex,
    vectors: &[f32],
    query: &[f32],
    k: usize,
    filter: Option<&[Vec<u64>]>,
) -> f64 {
    let exact = PreparedQuery::new(test_index.space.metric(), query);
    let mut nearest: Vec<(f32, u32)> = vectors
        .chunks_exact(query.len())
        .zip(0..)
        .filter(|(_, row)| {
            filter.is_none_or(|filter| filter[0][*row as usize / 64] >> (row % 64) & 1 == 1)
        })
        .map(|(vector, row)| (exact.distance(vector), row))
        .collect();
    nearest.sort_by(|a, b| a.0.total_cmp(&b.0));
    nearest.truncate(k);
    let candidates = search(&[test_index], query, k, filter);
    let hits = nearest
        .iter()
        .filter(|(_, row)| candidates.iter().any(|hit| hit.row == *row));
    hits.count() as f64 / nearest.len().max(1) as f64
}

fn is_in(bitmap: &[u64], row: u32) -> bool {
    bitmap[row as usize / 64] >> (row % 64) & 1 == 1
}

/// Builds a bitmap of the rows that satisfy `test`.
fn bitmap(rows: usize, test: impl Fn(usize) -> bool) -> Vec<u64> {
    let word = |start: usize| {
        (0..64).fold(0, |word, bit| {
            word | u64::from(start + bit < rows && test(start + bit)) << bit
        })
    };
    (0..rows).step_by(64).map(word).collect()
}

const ROWS: usize = 30_000;
const DIMS: usize = 70;

/// Clumped rows, their index, and 50 held-out queries from the same clumps.
struct Sample {
    vectors: Vec<f32>,
    queries: Vec<f32>,
    test_index: TestIndex,
}

/// The fixture for a metric, built once and shared between tests.
fn sample(metric: DistanceMetric) -> &'static Sample {
    static SAMPLES: [OnceLock<Sample>; 3] = [const { OnceLock::new() }; 3];
    SAMPLES[metric as usize].get_or_init(|| {
        const QUERIES: usize = 50;
        let mut vectors = clumps(ROWS + QUERIES, DIMS, 100, 2);
        let mut queries = Vec::new();
        for query in (0..QUERIES).rev() {
            let start = query * (ROWS / QUERIES) * DIMS;
            queries.extend(vectors.drain(start..start + DIMS));
        }
        Sample {
            test_index: build_index(metric, &vectors, DIMS),
            vectors,
            queries,
        }
    })
}

#[test]
fn search_of_clustered_data_has_high_recall_under_every_metric() {
    for metric in DistanceMetric::ALL {
        let Sample {
            vectors,
            queries,
            test_index,
        } = sample(metric);
        assert!(test_index.clusters.len() > 40);
        let sum: f64 = queries
            .as_chunks::<DIMS>()
            .0
            .iter()
            .map(|query| recall(test_index, vectors, query, 10, None))
            .sum();
        assert!(sum / 50.0 > 0.97, "{metric:?}: {}", sum / 50.0);
    }
}

#[test]
fn filtered_search_returns_enough_matches_with_high_recall_at_any_selectivity() {
    let Sample {
        vectors,
        queries,
        test_index,
    } = sample(EuclideanSquared);
    for one_in in [2, 10, 100, 1_000, 15_000] {
        let filter = [bitmap(ROWS, |row| row * 2_654_435_761 % one_in == 0)];
        let matching: usize = filter[0]
            .iter()
            .map(|word| word.count_ones() as usize)
            .sum();
        let mut sum = 0.0;
        for query in queries.as_chunks::<DIMS>().0.iter().take(20) {
            let candidates = search(&[test_index], query, 25, Some(&filter));
            assert!(candidates.len() >= matching.min(25), "one in {one_in}");
            assert!(
                candidates
                    .iter()
                    .all(|hit| filter[0][hit.row as usize / 64] >> (hit.row % 64) & 1 == 1)
            );
            sum += recall(test_index, vectors, query, 10, Some(&filter));
        }
        assert!(sum / 20.0 > 0.95, "one in {one_in}: {}", sum / 20.0);
    }
}

/// Splitting the rows across indexes with different means does not reduce recall.
#[test]
fn search_across_indexes_with_different_means_keeps_recall() {
    for metric in DistanceMetric::ALL {
        let Sample {
            vectors,
            queries,
            test_index: whole,
        } = sample(metric);
        let (first_vectors, second_vectors) = vectors.split_at(25_000 * DIMS);
        let indexes = [first_vectors, second_vectors]
            .map(|index_vectors| build_index(metric, index_vectors, DIMS));
        assert!(indexes[0].space.mean() != indexes[1].space.mean());
        let mut hits = 0;
        for query in queries.as_chunks::<DIMS>().0.iter().take(20) {
            let mut expected = search(&[whole], query, 20, None);
            expected.truncate(10);
            let candidates = search(&[&indexes[0], &indexes[1]], query, 20, None);
            let rows: Vec<u32> = candidates
                .iter()
                .map(|hit| hit.row + 25_000 * hit.index)
                .collect();
            hits += expected
                .iter()
                .filter(|expected| rows.contains(&expected.row))
                .count();
        }
        assert!(hits > 190, "{metric:?}: {hits} of 200");
    }
}

/// A sentinel value or broken embedding must not reduce recall for the other rows.
#[test]
fn index_on_reused_centroids_keeps_recall_beside_one_enormous_vector() {
    let Sample {
        vectors,
        queries,
        test_index: whole,
    } = sample(EuclideanSquared);
    let half = vectors.as_chunks::<DIMS>().0.iter().step_by(2).flatten();
    let mut half: Vec<f32> = half.copied().collect();
    half[..DIMS].iter_mut().for_each(|x| *x *= 1e6);
    let test_index = build_index_with(
        RowCodeBits::Four,
        Some(whole),
        EuclideanSquared,
        &half,
        DIMS,
    );
    let recalls = queries
        .as_chunks::<DIMS>()
        .0
        .iter()
        .take(20)
        .map(|query| recall(&test_index, &half, query, 10, None));
    let mean = recalls.sum::<f64>() / 20.0;
    assert!(mean > 0.9, "{mean}");
}

/// A few rows from every clump form one wide cluster, whose centroid is far from any query.
#[test]
fn search_across_indexes_finds_rows_of_a_single_wide_cluster() {
    let vectors = clumps(2 * ROWS, DIMS, 5, 3);
    let mut vector_sets = [const { Vec::new() }; 3];
    for (row, vector) in vectors.as_chunks::<DIMS>().0.iter().enumerate() {
        let set_index = if row % 1_000 == 0 { 2 } else { row % 2 };
        vector_sets[set_index].extend_from_slice(vector);
    }
    let [even_index, odd_index, small_index] = &vector_sets
        .each_ref()
        .map(|vectors| build_index(EuclideanSquared, vectors, DIMS));
    assert_eq!(small_index.clusters.len(), 1);
    for (query, row) in vector_sets[2].as_chunks::<DIMS>().0.iter().zip(0..) {
        let candidates = search(&[even_index, odd_index, small_index], query, 10, None);
        assert_eq!((candidates[0].index, candidates[0].row), (2, row));
    }
}

#[test]
fn scoring_selected_rows_equals_a_filtered_cluster_scan() {
    let Sample {
        vectors,
        test_index,
        ..
    } = sample(DotProduct);
    let matching = |row: usize| row % 500 == 3;
    let filter = [bitmap(ROWS, matching)];
    let expected = search(&[test_index], &vectors[..DIMS], 60, Some(&filter));

    let mut slots = Slots::new(ROWS + 1);
    slots.fill(0, &test_index.rows);
    assert_eq!(slots.place(ROWS as u32), None, "it has no vector");
    let rows = (0..ROWS as u32).filter(|row| matching(*row as usize));
    let mut places: Vec<RowSlot> = rows.filter_map(|row| slots.place(row)).collect();
    assert!(
        test_index.clusters.is_few(places.len(), 20) && !test_index.clusters.is_few(ROWS / 2, 20)
    );
    let target = search_target(test_index, &vectors[..DIMS], 60);
    let mut search = Search::new(vec![target], 60);
    test_index
        .clusters
        .by_cluster(&mut places, |cluster, places| {
            search.score_rows(0, cluster, places, test_index.bytes(cluster).codes);
        });
    assert_eq!(search.clusters(), None, "all that match were looked at");
    assert_eq!(search.finish(), expected);
}

/// Half of all rows match, but none near the query.
#[test]
fn filtered_search_probes_further_when_no_nearby_row_matches() {
    let Sample {
        vectors,
        test_index,
        ..
    } = sample(Cosine);
    let filter = [bitmap(ROWS, |row| row >= ROWS / 2)];
    let query = &vectors[..DIMS];
    assert!(search(&[test_index], query, 20, Some(&filter)).len() >= 20);
    assert!(recall(test_index, vectors, query, 10, Some(&filter)) >= 0.9);
}

/// The number of clusters in the first round of a top-10 search.
fn count_first_probes(test_index: &TestIndex, query: &[f32], matching: usize) -> usize {
    let target = search_target(test_index, query, matching);
    let mut search = Search::new(vec![target], 10);
    search.clusters().unwrap().len()
}

/// The probe count adapts to the data without configuration.
#[test]
fn search_probes_most_clusters_on_noise_and_few_on_clustered_data() {
    let noise = Numbers(5).take(ROWS * DIMS);
    let queries = Numbers(6).take(20 * DIMS);
    let test_index = build_index(EuclideanSquared, &noise, DIMS);
    assert!(
        count_first_probes(&test_index, &queries[..DIMS], ROWS) > test_index.clusters.len() / 2
    );
    // A miss rate of 0.5 needs fewer probes.
    let target = SearchTarget {
        missed: 0.5,
        ..search_target(&test_index, &queries[..DIMS], ROWS)
    };
    let mut hasty_search = Search::new(vec![target], 10);
    assert!(hasty_search.clusters().unwrap().len() < test_index.clusters.len() / 2);
    let recalls = queries
        .as_chunks::<DIMS>()
        .0
        .iter()
        .map(|query| recall(&test_index, &noise, query, 10, None));
    let mean = recalls.sum::<f64>() / 20.0;
    assert!(mean > 0.94, "{mean}");

    let Sample {
        queries,
        test_index,
        ..
    } = sample(EuclideanSquared);
    let n_clustered_probes = count_first_probes(test_index, &queries[..DIMS], ROWS);
    assert!(n_clustered_probes < test_index.clusters.len() / 8);
    assert!(n_clustered_probes < count_first_probes(test_index, &queries[..DIMS], ROWS / 100));
}

#[test]
fn search_without_matching_rows_probes_no_cluster() {
    let vectors = clumps(500, DIMS, 5, 2);
    let test_index = build_index(Cosine, &vectors, DIMS);
    let target = search_target(&test_index, &vectors[..DIMS], 0);
    let mut search = Search::new(vec![target], 10);
    assert!(search.clusters().is_none());
    assert_eq!(search.finish(), []);
}

#[test]
fn clusters_partition_the_rows_in_sorted_lists_of_bounded_size() {
    // Identical rows cannot be separated, but the cluster size limit still applies.
    let mut vectors = clumps(ROWS, DIMS, 100, 2);
    vectors[..10_000 * DIMS].fill(0.5);
    let test_index = build_index(EuclideanSquared, &vectors, DIMS);
    let index = &test_index.index;
    for cluster in 0..test_index.clusters.len() {
        let rows = &index.rows[test_index.clusters.slots(cluster)];
        assert!(rows.is_sorted_by(|a, b| a < b) && rows.len() <= 1_024);
    }
    let mut rows = index.rows.clone();
    rows.sort_unstable();
    assert!(rows.into_iter().eq(0..ROWS as u32));
}

#[test]
fn bound_of_each_cluster_is_below_the_distances_of_its_rows() {
    for metric in DistanceMetric::ALL {
        let Sample {
            queries,
            test_index,
            ..
        } = sample(metric);
        for query in queries.as_chunks::<DIMS>().0.iter().take(5) {
            let target = search_target(test_index, query, ROWS);
            let mut search = Search::new(vec![target.clone()], 100);
            for probe in search.clusters().unwrap() {
                let mut single_probe_search = Search::new(vec![target.clone()], 1);
                single_probe_search.scan_cluster(
                    &probe,
                    &test_index.bytes(probe.cluster as usize),
                    None,
                );
                let nearest = single_probe_search.finish()[0].distance;
                // Codes are off by less than a hundredth here.
                assert!(
                    probe.bound < nearest + 0.01,
                    "{metric:?} {probe:?} {nearest}"
                );
            }
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    /// Covers tiny indexes and duplicate rows.
    #[test]
    fn search_with_k_above_the_row_count_finds_each_row_once(
        rows in 0_usize..200,
        distinct in 1_usize..5,
        dims in 1_usize..70,
        metric in prop::sample::select(&DistanceMetric::ALL[..]),
    ) {
        let kinds = Numbers(dims as u64).take(distinct * dims);
        let mut vectors: Vec<f32> = (0..rows).flat_map(|row| {
            let kind = row % distinct;
            kinds[kind * dims..(kind + 1) * dims].to_vec()
        }).collect();
        // A zero vector among them.
        vectors.iter_mut().take(dims).for_each(|x| *x = 0.0);
        let test_index = build_index(metric, &vectors, dims);
        for query in [&kinds[..dims], &vec![0.0; dims]] {
            let candidates = search(&[&test_index], query, rows + 3, None);
            let mut found_rows: Vec<u32> = candidates.iter().map(|hit| hit.row).collect();
            found_rows.sort_unstable();
            prop_assert_eq!(found_rows, (0..rows as u32).collect::<Vec<_>>());
            prop_assert!(candidates.is_sorted_by(|a, b| a.distance <= b.distance));
        }
    }
}
