use std::ops::Range;
use std::sync::{Arc, OnceLock};

use proptest::prelude::*;

use super::clumps;
use crate::PreparedQuery;
use crate::ivf::build::{RangeExecutor, build, space};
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

fn make(metric: DistanceMetric, vectors: &[f32], dims: usize) -> TestIndex {
    make_with(RowCodeBits::Eight, None, metric, vectors, dims)
}

/// Builds an index that reuses the centroids of `other`, if there is one.
fn make_with(
    bits: RowCodeBits,
    other: Option<&TestIndex>,
    metric: DistanceMetric,
    vectors: &[f32],
    dims: usize,
) -> TestIndex {
    let rows = (vectors.len() / dims) as u32;
    let read = read_from(vectors, dims);
    let space = match other {
        Some(other) => other.space.clone(),
        None => space(metric, dims, rows, 1, read),
    };
    let other = other.map(|other| &*other.clusters);
    let index = build(&space, bits, rows, 1, other, &Thirds, read);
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
        let third = |part: usize| work(part * end / 3..(part + 1) * end / 3);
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
fn searched(made: &TestIndex, query: &[f32], matching: usize) -> SearchTarget {
    let query = CodeQuery::new(
        &made.space,
        &Clusters::query([&*made.clusters].into_iter(), query),
    );
    SearchTarget {
        clusters: Arc::clone(&made.clusters),
        query: Arc::new(query.with_deviations(deviations(DEFAULT_MISS_RATE))),
        matching,
        missed: DEFAULT_MISS_RATE,
    }
}

/// Searches several indexes together, with an optional filter bitmap for each.
fn search(
    made: &[&TestIndex],
    query: &[f32],
    most: usize,
    filters: Option<&[Vec<u64>]>,
) -> Vec<Candidate> {
    let n_matching = |index: usize, made: &TestIndex| {
        filters.map_or(made.clusters.rows(), |filters| {
            let words = filters[index].iter();
            words.map(|word| word.count_ones() as usize).sum()
        })
    };
    let indexes = made.iter().enumerate();
    let searched = indexes.map(|(index, made)| searched(made, query, n_matching(index, made)));
    let mut search = Search::new(searched.collect(), most);
    while let Some(near) = search.clusters() {
        for near in near {
            let index = near.index as usize;
            if search.may_improve(&near) {
                let matches = |row| filters.is_none_or(|filters| is_in(&filters[index], row));
                let filter: Option<&dyn Fn(u32) -> bool> = Some(&matches);
                let filter = filter.filter(|_| filters.is_some());
                search.scan_cluster(&near, &made[index].bytes(near.cluster as usize), filter);
            }
        }
    }
    search.finish()
}

/// The share of the exact `most` nearest rows that are among the candidates.
fn recall(
    made: &TestIndex,
    vectors: &[f32],
    query: &[f32],
    most: usize,
    filter: Option<&[Vec<u64>]>,
) -> f64 {
    let exact = PreparedQuery::new(made.space.metric(), query);
    let mut nearest: Vec<(f32, u32)> = vectors
        .chunks_exact(query.len())
        .zip(0..)
        .filter(|(_, row)| {
            filter.is_none_or(|filter| filter[0][*row as usize / 64] >> (row % 64) & 1 == 1)
        })
        .map(|(vector, row)| (exact.distance(vector), row))
        .collect();
    nearest.sort_by(|a, b| a.0.total_cmp(&b.0));
    nearest.truncate(most);
    let found = search(&[made], query, most, filter);
    let hits = nearest
        .iter()
        .filter(|(_, row)| found.iter().any(|found| found.row == *row));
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
    made: TestIndex,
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
            made: make(metric, &vectors, DIMS),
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
            made,
        } = sample(metric);
        assert!(made.clusters.len() > 40);
        let sum: f64 = queries
            .chunks_exact(DIMS)
            .map(|query| recall(made, vectors, query, 10, None))
            .sum();
        assert!(sum / 50.0 > 0.97, "{metric:?}: {}", sum / 50.0);
    }
}

#[test]
fn filtered_search_returns_enough_matches_with_high_recall_at_any_selectivity() {
    let Sample {
        vectors,
        queries,
        made,
    } = sample(EuclideanSquared);
    for one_in in [2, 10, 100, 1_000, 15_000] {
        let filter = [bitmap(ROWS, |row| row * 2_654_435_761 % one_in == 0)];
        let matching: usize = filter[0]
            .iter()
            .map(|word| word.count_ones() as usize)
            .sum();
        let mut sum = 0.0;
        for query in queries.chunks_exact(DIMS).take(20) {
            let found = search(&[made], query, 25, Some(&filter));
            assert!(found.len() >= matching.min(25), "one in {one_in}");
            assert!(
                found
                    .iter()
                    .all(|found| filter[0][found.row as usize / 64] >> (found.row % 64) & 1 == 1)
            );
            sum += recall(made, vectors, query, 10, Some(&filter));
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
            made: whole,
        } = sample(metric);
        let (first, second) = vectors.split_at(25_000 * DIMS);
        let parts = [first, second].map(|part| make(metric, part, DIMS));
        assert!(parts[0].space.mean() != parts[1].space.mean());
        let mut hits = 0;
        for query in queries.chunks_exact(DIMS).take(20) {
            let mut expected = search(&[whole], query, 20, None);
            expected.truncate(10);
            let found = search(&[&parts[0], &parts[1]], query, 20, None);
            let rows: Vec<u32> = found
                .iter()
                .map(|found| found.row + 25_000 * found.index)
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
        made: whole,
    } = sample(EuclideanSquared);
    let half = vectors.chunks_exact(DIMS).step_by(2).flatten();
    let mut half: Vec<f32> = half.copied().collect();
    half[..DIMS].iter_mut().for_each(|x| *x *= 1e6);
    let made = make_with(
        RowCodeBits::Four,
        Some(whole),
        EuclideanSquared,
        &half,
        DIMS,
    );
    let recalls = queries
        .chunks_exact(DIMS)
        .take(20)
        .map(|query| recall(&made, &half, query, 10, None));
    let mean = recalls.sum::<f64>() / 20.0;
    assert!(mean > 0.9, "{mean}");
}

/// A few rows from every clump form one wide cluster, whose centroid is far from any query.
#[test]
fn search_across_indexes_finds_rows_of_a_single_wide_cluster() {
    let vectors = clumps(2 * ROWS, DIMS, 5, 3);
    let mut parts = [const { Vec::new() }; 3];
    for (row, vector) in vectors.chunks_exact(DIMS).enumerate() {
        let part = if row % 1_000 == 0 { 2 } else { row % 2 };
        parts[part].extend_from_slice(vector);
    }
    let [one, other, few] = &parts
        .each_ref()
        .map(|part| make(EuclideanSquared, part, DIMS));
    assert_eq!(few.clusters.len(), 1);
    for (query, row) in parts[2].chunks_exact(DIMS).zip(0..) {
        let found = search(&[one, other, few], query, 10, None);
        assert_eq!((found[0].index, found[0].row), (2, row));
    }
}

#[test]
fn scoring_selected_rows_equals_a_filtered_cluster_scan() {
    let Sample { vectors, made, .. } = sample(DotProduct);
    let matching = |row: usize| row % 500 == 3;
    let filter = [bitmap(ROWS, matching)];
    let expected = search(&[made], &vectors[..DIMS], 60, Some(&filter));

    let mut slots = Slots::new(ROWS + 1);
    slots.fill(0, &made.rows);
    assert_eq!(slots.place(ROWS as u32), None, "it has no vector");
    let rows = (0..ROWS as u32).filter(|row| matching(*row as usize));
    let mut places: Vec<RowSlot> = rows.filter_map(|row| slots.place(row)).collect();
    assert!(made.clusters.is_few(places.len(), 20) && !made.clusters.is_few(ROWS / 2, 20));
    let searched = searched(made, &vectors[..DIMS], 60);
    let mut search = Search::new(vec![searched], 60);
    made.clusters.by_cluster(&mut places, |cluster, places| {
        search.score_rows(0, cluster, places, made.bytes(cluster).codes);
    });
    assert_eq!(search.clusters(), None, "all that match were looked at");
    assert_eq!(search.finish(), expected);
}

/// Half of all rows match, but none near the query.
#[test]
fn filtered_search_probes_further_when_no_nearby_row_matches() {
    let Sample { vectors, made, .. } = sample(Cosine);
    let filter = [bitmap(ROWS, |row| row >= ROWS / 2)];
    let query = &vectors[..DIMS];
    assert!(search(&[made], query, 20, Some(&filter)).len() >= 20);
    assert!(recall(made, vectors, query, 10, Some(&filter)) >= 0.9);
}

/// The number of clusters in the first round of a top-10 search.
fn first_clusters(made: &TestIndex, query: &[f32], matching: usize) -> usize {
    let searched = searched(made, query, matching);
    let mut search = Search::new(vec![searched], 10);
    search.clusters().unwrap().len()
}

/// The probe count adapts to the data without configuration.
#[test]
fn search_probes_most_clusters_on_noise_and_few_on_clustered_data() {
    let noise = Numbers(5).take(ROWS * DIMS);
    let queries = Numbers(6).take(20 * DIMS);
    let made = make(EuclideanSquared, &noise, DIMS);
    assert!(first_clusters(&made, &queries[..DIMS], ROWS) > made.clusters.len() / 2);
    // A miss rate of 0.5 needs fewer probes.
    let searched = SearchTarget {
        missed: 0.5,
        ..searched(&made, &queries[..DIMS], ROWS)
    };
    let mut hasty = Search::new(vec![searched], 10);
    assert!(hasty.clusters().unwrap().len() < made.clusters.len() / 2);
    let recalls = queries
        .chunks_exact(DIMS)
        .map(|query| recall(&made, &noise, query, 10, None));
    let mean = recalls.sum::<f64>() / 20.0;
    assert!(mean > 0.94, "{mean}");

    let Sample { queries, made, .. } = sample(EuclideanSquared);
    let few = first_clusters(made, &queries[..DIMS], ROWS);
    assert!(few < made.clusters.len() / 8);
    assert!(few < first_clusters(made, &queries[..DIMS], ROWS / 100));
}

#[test]
fn search_without_matching_rows_probes_no_cluster() {
    let vectors = clumps(500, DIMS, 5, 2);
    let made = make(Cosine, &vectors, DIMS);
    let searched = searched(&made, &vectors[..DIMS], 0);
    let mut search = Search::new(vec![searched], 10);
    assert!(search.clusters().is_none());
    assert_eq!(search.finish(), []);
}

#[test]
fn clusters_partition_the_rows_in_sorted_lists_of_bounded_size() {
    // Identical rows cannot be separated, but the cluster size limit still applies.
    let mut vectors = clumps(ROWS, DIMS, 100, 2);
    vectors[..10_000 * DIMS].fill(0.5);
    let made = make(EuclideanSquared, &vectors, DIMS);
    let index = &made.index;
    for cluster in 0..made.clusters.len() {
        let rows = &index.rows[made.clusters.slots(cluster)];
        assert!(rows.is_sorted_by(|a, b| a < b) && rows.len() <= 1_024);
    }
    let mut rows = index.rows.clone();
    rows.sort_unstable();
    assert!(rows.into_iter().eq(0..ROWS as u32));
}

#[test]
fn bound_of_each_cluster_is_below_the_distances_of_its_rows() {
    for metric in DistanceMetric::ALL {
        let Sample { queries, made, .. } = sample(metric);
        for query in queries.chunks_exact(DIMS).take(5) {
            let searched = searched(made, query, ROWS);
            let mut search = Search::new(vec![searched.clone()], 100);
            for near in search.clusters().unwrap() {
                let mut alone = Search::new(vec![searched.clone()], 1);
                alone.scan_cluster(&near, &made.bytes(near.cluster as usize), None);
                let nearest = alone.finish()[0].distance;
                // Codes are off by less than a hundredth here.
                assert!(near.bound < nearest + 0.01, "{metric:?} {near:?} {nearest}");
            }
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    /// Covers tiny indexes and duplicate rows.
    #[test]
    fn search_for_more_rows_than_there_are_finds_each_once(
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
        let made = make(metric, &vectors, dims);
        for query in [&kinds[..dims], &vec![0.0; dims]] {
            let found = search(&[&made], query, rows + 3, None);
            let mut seen: Vec<u32> = found.iter().map(|found| found.row).collect();
            seen.sort_unstable();
            prop_assert_eq!(seen, (0..rows as u32).collect::<Vec<_>>());
            prop_assert!(found.is_sorted_by(|a, b| a.distance <= b.distance));
        }
    }
}
