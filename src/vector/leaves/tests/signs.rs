//! The list of signs in the order of the rows.

use super::clumps;
use crate::executor::SerialExecutor;
use crate::ivf::tests::texts;
use crate::ivf::{Cluster, DEFAULT_MISS_RATE, Index, build};
use crate::leaves::{BlockSearch, encode_sign_list, sign_centroid_bytes, sign_code_bytes};
use crate::rabitq::{RowCodeBits, Space};
use crate::types::DistanceMetric;
use crate::{PreparedQuery, TopK};

const METRICS: [DistanceMetric; 3] = [
    DistanceMetric::Cosine,
    DistanceMetric::EuclideanSquared,
    DistanceMetric::DotProduct,
];
const ROWS: usize = 4_000;

/// The recall of the ten nearest among every second row, and the mean number of candidates.
fn search(metric: DistanceMetric, vectors: &[f32], queries: &[f32]) -> (f64, usize) {
    let dims = vectors.len() / ROWS;
    let vector_of = |row: u32| &vectors[row as usize * dims..][..dims];
    let read_row = |row: u32, out: &mut [f32]| out.copy_from_slice(vector_of(row));
    let n_rows = ROWS as u32;
    let space = build::space(metric, dims, n_rows, 1, read_row);
    let bits = RowCodeBits::Four;
    let index = build::build(&space, bits, n_rows, 1, None, &SerialExecutor, read_row);
    let list = encode_sign_list(&space, &index, &SerialExecutor, read_row).unwrap();
    let padded_dims = space.padded_dims();
    let (centroids, codes) = list.split_at(index.clusters.len() * sign_centroid_bytes(padded_dims));
    let code_bytes = sign_code_bytes(metric, padded_dims);
    assert_eq!(codes.len(), ROWS * code_bytes);
    let mut matches = Vec::from_iter((0..).zip(codes.chunks(code_bytes)).step_by(2));
    let mut n_found = 0;
    let mut n_candidates = 0;
    for query in queries.chunks(dims) {
        let mut search = BlockSearch::new(query, 0.0, 10, DEFAULT_MISS_RATE);
        search.score(3, &space, centroids, &mut matches);
        let candidates = search.finish();
        let prepared = PreparedQuery::new(metric, query);
        let mut nearest = TopK::new(10);
        for (row, _) in &matches {
            nearest.push(prepared.finite_distance(vector_of(*row)), *row);
        }
        let nearest = nearest.into_sorted().into_iter();
        n_found += nearest
            .filter(|(_, row)| candidates.contains(&(3, *row)))
            .count();
        n_candidates += candidates.len();
    }
    let n_queries = queries.len() / dims;
    let recall = n_found as f64 / (10 * n_queries) as f64;
    (recall, n_candidates / n_queries)
}

#[test]
fn signs_find_the_nearest_matches_among_few_candidates() {
    for metric in METRICS {
        for (name, vectors, queries) in [
            ("texts", texts(ROWS, 200, 8, 1), texts(100, 200, 8, 2)),
            ("clumps", clumps(ROWS, 64, 1), clumps(100, 64, 2)),
            ("three dimensions", clumps(ROWS, 3, 1), clumps(100, 3, 2)),
        ] {
            let (recall, n_candidates) = search(metric, &vectors, &queries);
            assert!(
                recall >= 0.98 && n_candidates <= ROWS / 20,
                "{metric:?}, {name}: recall {recall}, {n_candidates} candidates"
            );
        }
    }
}

#[test]
fn zero_vectors_and_very_long_vectors_leave_the_recall_of_signs_alone() {
    let mut vectors = texts(ROWS, 64, 8, 1);
    for (row, vector) in vectors.chunks_mut(64).enumerate().step_by(250) {
        let factor = [0.0, 1e6, 1e20][row / 250 % 3];
        vector.iter_mut().for_each(|component| *component *= factor);
    }
    for metric in METRICS {
        let (recall, _) = search(metric, &vectors, &texts(100, 64, 8, 2));
        assert!(recall >= 0.97, "{metric:?}: recall {recall}");
    }
}

#[test]
fn stored_bytes_of_a_row_are_its_signs_its_centroid_and_its_factors() {
    let space = Space::new(DistanceMetric::DotProduct, 3, 1, &[1.0, 0.0, 0.0]);
    let cluster = Cluster {
        rows: 1,
        radius: 0.0,
        spread: 0.0,
    };
    let index = Index {
        centroids: vec![0.0; 2 * 64],
        clusters: vec![cluster; 2],
        rows: vec![1, 0],
        ..Index::default()
    };
    let read_row = |_, out: &mut [f32]| out.copy_from_slice(&[3.0, 2.0, -1.0]);
    let list = encode_sign_list(&space, &index, &SerialExecutor, read_row).unwrap();
    let code = &list[2 * (64 + 8)..][..8 + 6];
    let mut placed = vec![0.0; 64];
    space.place(&[3.0, 2.0, -1.0], &mut placed);
    let is_set = |bit: usize| code[bit / 8] >> (bit % 8) & 1 == 1;
    assert!((0..64).all(|bit| is_set(bit) == (placed[bit] > 0.0)));
    // Centroid 1, then 9 and -4 as `bf16`.
    assert_eq!(code[8..], [0x01, 0x00, 0x10, 0x41, 0x80, 0xc0]);
}
