//! Tests of joined and partial indexes.

use std::collections::HashMap;

use super::{
    DIMS, ROWS, Sample, TestIndex, bitmap, clumps, is_in, make, make_sharing, make_with, sample,
    search,
};
use crate::PreparedQuery;
use crate::ivf::{
    Assignment, ClusterBytes, Clusters, DEFAULT_MISS_RATE, JointIndex, ScanFilter, Search,
    SlotFilter, Source,
};
use crate::kernel::distance_squared;
use crate::rabitq::{CodeQuery, RowCodeBits, Space};
use crate::types::DistanceMetric::{self, Cosine, EuclideanSquared};

impl Source for &TestIndex {
    fn space(&self) -> &Space {
        &self.space
    }

    fn clusters(&self) -> &Clusters {
        &self.clusters
    }

    fn bytes(&self, cluster: usize) -> ClusterBytes<'_> {
        TestIndex::bytes(self, cluster)
    }

    fn rows(&self) -> u32 {
        self.clusters.rows() as u32
    }
}

/// An index, and a row within it.
type Row = (usize, u32);

/// The exact ten nearest matches.
fn nearest(
    metric: DistanceMetric,
    parts: &[Vec<f32>],
    query: &[f32],
    filters: &[Vec<u64>],
) -> Vec<Row> {
    let exact = PreparedQuery::new(metric, query);
    let mut nearest = Vec::new();
    for ((index, part), words) in (0..).zip(parts).zip(filters) {
        let rows = part.chunks_exact(query.len()).zip(0_u32..);
        let rows = rows.filter(|(_, row)| is_in(words, *row));
        nearest.extend(rows.map(|(vector, row)| (exact.distance(vector), (index, row))));
    }
    let order = |a: &(f32, Row), b: &(f32, Row)| a.0.total_cmp(&b.0).then(a.1.cmp(&b.1));
    if nearest.len() > 10 {
        nearest.select_nth_unstable_by(10, order);
        nearest.truncate(10);
    }
    nearest.sort_by(order);
    nearest.into_iter().map(|(_, row)| row).collect()
}

/// Top-10 candidates from the joined index; `filters` match `matching` rows.
fn found(joint: &JointIndex, query: &[f32], (filters, matching): (&[Vec<u64>], usize)) -> Vec<Row> {
    let matches = |number| {
        let (index, row) = joint.row(number);
        is_in(&filters[index], row)
    };
    let search = joint.search(query, 10, matching, DEFAULT_MISS_RATE);
    let found = joint
        .scan(search, ScanFilter::Rows(&matches))
        .0
        .finish()
        .into_iter();
    found.map(|found| joint.row(found.row)).collect()
}

/// Builds a partial index of the matching rows.
fn partial(joint: &JointIndex, filters: &[Vec<u64>]) -> JointIndex {
    let numbers = (0..joint.clusters().rows() as u32).filter(|number| {
        let (index, row) = joint.row(*number);
        is_in(&filters[index], row)
    });
    let places = numbers.filter_map(|number| joint.slots().place(number));
    joint.partial(&mut places.collect::<Vec<_>>())
}

/// Three indexes share a distribution; the last also has rows from a second one.
#[test]
fn joined_index_needs_fewer_probes_and_keeps_recall() {
    for metric in DistanceMetric::ALL {
        let Sample {
            vectors, queries, ..
        } = sample(metric);
        let mut parts = [const { Vec::new() }; 3];
        for (row, vector) in vectors.chunks_exact(DIMS).enumerate() {
            parts[row % 3].extend_from_slice(vector);
        }
        let foreign = clumps(2_000, DIMS, 10, 77);
        parts[2].extend_from_slice(&foreign);
        let first = make(metric, &parts[0], DIMS);
        let second = make_sharing(Some(&first), metric, &parts[1], DIMS);
        let third = make(metric, &parts[2], DIMS);
        assert!(first.space.mean() != third.space.mean());
        let made = [&first, &second, &third];
        let joint =
            JointIndex::new(&first.space, RowCodeBits::Eight, &made, None).expect("few rows");
        assert_eq!(joint.clusters().rows(), ROWS + 2_000);
        let near = |clusters: &Clusters| clusters.clusters_near(10.0, DEFAULT_MISS_RATE);
        let apart: usize = made.iter().map(|made| near(&made.clusters)).sum();
        let together = near(joint.clusters());
        assert!(together < apart, "{metric:?}: {together} of {apart}");

        for one_in in [1, 7, 100] {
            let filters = made.map(|made| {
                bitmap(made.clusters.rows(), |row| {
                    row * 2_654_435_761 % one_in == 0
                })
            });
            let partial = partial(&joint, &filters);
            let ones = filters.iter().flatten();
            let matching = ones.map(|word| word.count_ones() as usize).sum();
            assert_eq!(partial.clusters().rows(), matching);
            let (mut as_one, mut in_part, mut each, mut all) = (0, 0, 0, 0);
            let foreign = foreign.chunks_exact(DIMS).step_by(100);
            for query in queries.chunks_exact(DIMS).take(20).chain(foreign) {
                let expected = nearest(metric, &parts, query, &filters);
                let among = |found: &[Row]| {
                    let hits = expected.iter().filter(|row| found.contains(row));
                    hits.count()
                };
                let filtered = (&filters[..], matching);
                as_one += among(&found(&joint, query, filtered));
                in_part += among(&found(&partial, query, filtered));
                let found = search(&made, query, 10, Some(&filters)).into_iter();
                let found = found.map(|found| (found.index as usize, found.row));
                each += among(&found.collect::<Vec<_>>());
                all += expected.len();
            }
            for (found, how) in [(as_one, "as one"), (in_part, "by a partial index")] {
                let told = format!("{metric:?}, one in {one_in}, {how}: {found}, {each} of {all}");
                assert!(
                    found * 100 >= 95 * each && found * 100 >= 90 * all,
                    "{told}"
                );
            }
        }
    }
}

/// The first round determines how many more clusters a query needs.
#[test]
fn in_memory_search_scans_fewer_bytes_and_keeps_the_target_recall() {
    // A clump that is many times as large as a cluster.
    let vectors = clumps(ROWS, DIMS, 1, 5);
    for metric in [Cosine, EuclideanSquared] {
        let made = make(metric, &vectors, DIMS);
        let joint = JointIndex::new(&made.space, RowCodeBits::Eight, &[&made], None);
        let joint = joint.expect("few rows");
        let filters = [bitmap(ROWS, |_| true)];
        let (mut looked_at, mut hits) = ([0, 0], [0, 0]);
        for query in vectors.chunks_exact(DIMS).step_by(200) {
            let parts = std::slice::from_ref(&vectors);
            let expected = nearest(metric, parts, query, &filters);
            for (in_memory, (looked_at, hits)) in [false, true]
                .into_iter()
                .zip(looked_at.iter_mut().zip(&mut hits))
            {
                let mut search = joint.search(query, 10, ROWS, DEFAULT_MISS_RATE);
                let next = |search: &mut Search| match in_memory {
                    true => search.clusters_in_memory(),
                    false => search.clusters(),
                };
                while let Some(near) = next(&mut search) {
                    *looked_at += search.scan_clusters(
                        &near,
                        |cluster| joint.bytes(cluster),
                        ScanFilter::All,
                    );
                }
                let found = search.finish().into_iter();
                let found: Vec<Row> = found.map(|found| joint.row(found.row)).collect();
                *hits += expected.iter().filter(|row| found.contains(row)).count();
            }
        }
        let told = format!("{metric:?}: {looked_at:?} bytes, {hits:?} found");
        assert!(looked_at[1] < looked_at[0], "{told}");
        let all = 10 * ROWS.div_ceil(200);
        assert!(
            hits[1] as f64 >= (1.0 - DEFAULT_MISS_RATE) * all as f64,
            "{told}"
        );
    }
}

#[test]
fn large_joined_index_keeps_its_recall_through_the_graph_under_every_kind_of_filter() {
    const MANY: usize = 170_000;
    let mut vectors = clumps(MANY + 60, 64, 800, 11);
    let held_out = (0..60).map(|n| {
        vectors
            .drain(n * 2_800 * 64..(n * 2_800 + 1) * 64)
            .collect()
    });
    let queries: Vec<Vec<f32>> = held_out.collect();
    let (made, parts) = (make(EuclideanSquared, &vectors, 64), [vectors]);
    let joint = JointIndex::new(&made.space, RowCodeBits::Eight, &[&made], None).expect("few rows");
    assert!(joint.clusters().graph().is_some());
    // Runs of 1,000 rows follow the clumps; single rows do not.
    for (one_in, run) in [
        (1, 1),
        (4, 1),
        (5_000, 1),
        (2, 1_000),
        (4, 1_000),
        (100, 1_000),
    ] {
        let filters = [bitmap(MANY, |row| (row / run).is_multiple_of(one_in))];
        let rows = (0..MANY as u32).filter(|row| is_in(&filters[0], *row));
        let (matching, test) = (rows.clone().count(), |row| is_in(&filters[0], row));
        let slots = SlotFilter::new(
            joint.clusters(),
            rows.filter_map(|row| joint.slots().place(row)),
        );
        let partial = (one_in == 4).then(|| partial(&joint, &filters));
        let mut ways = vec![
            (&joint, ScanFilter::Rows(&test)),
            (&joint, ScanFilter::Slots(&slots)),
        ];
        ways.extend(partial.as_ref().map(|partial| (partial, ScanFilter::All)));
        let (mut hits, mut bytes) = (vec![0; ways.len()], vec![0; ways.len()]);
        for query in &queries {
            let expected = nearest(EuclideanSquared, &parts, query, &filters);
            for (way, (index, rows)) in ways.iter().enumerate() {
                let (found, n_bytes) =
                    index.scan(index.search(query, 10, matching, DEFAULT_MISS_RATE), *rows);
                let found = found.finish();
                assert!(found.len() >= 10 && found.iter().all(|found| test(found.row)));
                hits[way] += found
                    .iter()
                    .filter(|found| expected.contains(&(0, found.row)))
                    .count();
                bytes[way] += n_bytes;
            }
        }
        let told = format!("one in {one_in}, runs of {run}: {hits:?} of 600, {bytes:?} bytes");
        assert!(hits.iter().all(|hits| *hits >= 570), "{told}");
        assert!(
            one_in != 100 || 10 * bytes[1] < bytes[0],
            "empty clusters are skipped: {told}"
        );
    }
}

/// Searches drop rows by this deviation: in dense clumps, one that is too small costs recall.
#[test]
fn deviation_of_requantized_codes_covers_their_error() {
    let vectors = clumps(20_000, DIMS, 100, 3);
    let vector = |row: u32| &vectors[row as usize * DIMS..][..DIMS];
    for bits in [RowCodeBits::Four, RowCodeBits::Eight] {
        let made = make_with(bits, None, EuclideanSquared, &vectors, DIMS);
        let joint = JointIndex::new(&made.space, bits, &[&made], None).expect("few rows");
        let squared_error = |row: u32| {
            let neighbour = vector(row ^ 1);
            let query = CodeQuery::new(joint.space(), neighbour).for_requantized();
            let (centroid, code) = joint.code(joint.slots().place(row).expect("a slot").slot);
            let estimate = query.estimate(code, distance_squared(query.placed(), centroid));
            let error = estimate.distance - distance_squared(neighbour, vector(row));
            (error / estimate.deviation).powi(2)
        };
        let variance = (0..20_000).step_by(10).map(squared_error).sum::<f32>() / 2_000.0;
        assert!((0.5..1.15).contains(&variance), "{bits:?}: {variance}");
    }
}

/// All rows that match may lack a vector.
#[test]
fn partial_index_without_rows_finds_nothing() {
    let Sample { queries, made, .. } = sample(EuclideanSquared);
    let joint = JointIndex::new(&made.space, RowCodeBits::Eight, &[made, made], None);
    let joint = joint.expect("few rows");
    let partial = joint.partial(&mut []);
    assert_eq!(
        partial
            .clusters()
            .clusters_near_matching(10, 0, DEFAULT_MISS_RATE),
        0
    );
    assert!(found(&partial, &queries[..DIMS], (&[], 0)).is_empty());
}

/// A sentinel value or broken embedding must not reduce recall for the other rows.
#[test]
fn joined_indexes_with_one_enormous_vector_find_the_nearest_rows() {
    let Sample {
        vectors, queries, ..
    } = sample(EuclideanSquared);
    let (first, second) = vectors.split_at(15_000 * DIMS);
    let mut parts = [first.to_vec(), second.to_vec()];
    parts[0][..DIMS]
        .iter_mut()
        .for_each(|x| *x = 1e6 * (*x + 1.0));
    let [one, other] = &parts
        .each_ref()
        .map(|part| make(EuclideanSquared, part, DIMS));
    let joint =
        JointIndex::new(&one.space, RowCodeBits::Eight, &[one, other], None).expect("few rows");
    for one_in in [1, 10] {
        let filters =
            [one, other].map(|made| bitmap(made.clusters.rows(), |row| row % one_in == 0));
        let partial = partial(&joint, &filters);
        let filtered = (&filters[..], partial.clusters().rows());
        let (mut as_one, mut in_part, mut all) = (0, 0, 0);
        for query in queries.chunks_exact(DIMS) {
            let expected = nearest(EuclideanSquared, &parts, query, &filters);
            let among = |found: &[Row]| expected.iter().filter(|row| found.contains(row)).count();
            as_one += among(&found(&joint, query, filtered));
            in_part += among(&found(&partial, query, filtered));
            all += expected.len();
        }
        let told = format!("one in {one_in}: {as_one} and {in_part} of {all}");
        assert!(as_one.min(in_part) * 100 >= 95 * all, "{told}");
    }
}

/// Simulates a restart, with and without new rows.
#[test]
fn joined_index_reuses_saved_clusters_and_assigns_new_rows() {
    let Sample {
        vectors, queries, ..
    } = sample(EuclideanSquared);
    let (first, second) = vectors.split_at(12_000 * DIMS);
    let parts = [first.to_vec(), second.to_vec()];
    // The two spaces have different means.
    let made = parts
        .each_ref()
        .map(|part| make(EuclideanSquared, part, DIMS));
    let [one, other] = [&made[0], &made[1]];
    let bits = RowCodeBits::Eight;
    let trained = JointIndex::new(&one.space, bits, &[one, other], None).expect("few rows");
    let known = trained.assignment();
    assert!(known.suits(ROWS, ROWS, one.space.padded_dims()));
    assert!(!known.suits(ROWS / 3, ROWS, one.space.padded_dims()));
    let mut partly = known.clone();
    partly.clusters[12_000..].fill(Assignment::NONE);
    let filters = [one, other].map(|made| bitmap(made.clusters.rows(), |_| true));
    for (assignment, what) in [(&known, "all"), (&partly, "some")] {
        // Centroids do not depend on where the space is centred.
        let joint = JointIndex::new(&other.space, bits, &[one, other], Some(assignment));
        let joint = joint.expect("few rows");
        assert_eq!(joint.clusters().rows(), ROWS);
        let again = joint.assignment().clusters;
        let mut names = HashMap::new();
        let mut rows = known.clusters.iter().zip(&again).take(12_000);
        let is_same = rows.all(|(before, now)| names.entry(before).or_insert(now) == &now);
        assert!(is_same, "{what}: rows stay together");
        let (mut hits, mut all) = (0, 0);
        for query in queries.chunks_exact(DIMS) {
            let expected = nearest(EuclideanSquared, &parts, query, &filters);
            let found = found(&joint, query, (&filters, ROWS));
            hits += expected.iter().filter(|row| found.contains(row)).count();
            all += expected.len();
        }
        assert!(hits * 100 >= 95 * all, "{what}: {hits} of {all}");
    }
}
