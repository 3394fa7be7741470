//! Recall of vector searches at any size, dimension and length of vectors.

use std::sync::Arc;

use axum::Router;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use elacsym_engine::store::local::LocalBucket;
use elacsym_engine::types::DistanceMetric;
use elacsym_engine::types::limits::VECTOR_INDEX_ROWS_MIN;
use elacsym_engine::vector::{PreparedQuery, TopK};
use serde_json::{Value, json};

use super::app;
use super::rig::Rig;
use super::text::{ask, ranked};

mod corpus;
mod filters;
mod growth;
#[path = "../../benches/support/mixture.rs"]
mod mixture;
mod tenants;

pub(super) use self::filters::post_with_key;

const QUERIES: usize = 60;
const TOP_K: usize = 10;

pub(super) fn base64(vector: &[f32]) -> String {
    let bytes = vector.iter().flat_map(|x| x.to_le_bytes());
    STANDARD.encode(bytes.collect::<Vec<u8>>())
}

/// Writes vectors, `[rows, dims]`; a row's id is its number.
async fn write(app: &Router, metric: DistanceMetric, vectors: &[f32], dims: usize) {
    write_from(0, app, metric, vectors, dims).await;
}

async fn write_from(
    first_id: usize,
    app: &Router,
    metric: DistanceMetric,
    vectors: &[f32],
    dims: usize,
) {
    // Half the request size limit of these tests.
    let rows_at_once = 100_000 / dims;
    let batches = vectors.chunks(rows_at_once * dims);
    for (first, batch) in (first_id..).step_by(rows_at_once).zip(batches) {
        let rows = batch.chunks_exact(dims);
        let ids: Vec<usize> = (first..first + rows.len()).collect();
        let body = json!({
            "upsert_columns": {"id": ids, "vector": rows.map(base64).collect::<Vec<_>>()},
            "distance_metric": metric.name(),
            "schema": {"vector": {"type": format!("[{dims}]f32"), "ann": true}},
        });
        ask(app, "POST", "/v2/namespaces/t", body).await;
    }
}

async fn flush(app: &Router) {
    ask(app, "POST", "/v1/namespaces/t/flush", json!({})).await;
}

/// Data and query vectors.
struct Sample {
    metric: DistanceMetric,
    dims: usize,
    vectors: Vec<f32>,
    queries: Vec<f32>,
}

impl Sample {
    /// Uses the last vectors as queries.
    fn new(metric: DistanceMetric, dims: usize, mut vectors: Vec<f32>) -> Self {
        let queries = vectors.split_off(vectors.len() - QUERIES * dims);
        Self {
            metric,
            dims,
            vectors,
            queries,
        }
    }

    /// The fraction of true neighbours found; rows in `gone`, which ascend, must appear in no result.
    async fn recall(&self, app: &Router, target: Option<f64>, gone: &[u32]) -> f64 {
        let mut hits = 0;
        for query in self.queries.chunks_exact(self.dims) {
            let exact = PreparedQuery::new(self.metric, query);
            let mut nearest = TopK::new(TOP_K);
            for (row, vector) in (0..).zip(self.vectors.chunks_exact(self.dims)) {
                if gone.binary_search(&row).is_err() {
                    nearest.push(exact.finite_distance(vector), row);
                }
            }
            let mut body = json!({"rank_by": ["vector", "ANN", base64(query)], "limit": TOP_K});
            if let Some(target) = target {
                body["target_recall"] = json!(target);
            }
            let found = ranked(app, body).await;
            assert_eq!(found.len(), TOP_K);
            let is_found =
                |(_, row): &(f64, u32)| found.iter().any(|(id, _)| *id == u64::from(*row));
            hits += nearest
                .into_sorted()
                .iter()
                .filter(|row| is_found(row))
                .count();
        }
        hits as f64 / (QUERIES * TOP_K) as f64
    }
}

#[tokio::test]
async fn recall_meets_its_target_across_sizes_and_dimensions() {
    for (rows, dims) in [(5_000, 32), (20_000, 32), (5_000, 128), (1_200, 768)] {
        for (shape, make) in [
            (
                "clustered",
                mixture::clustered as fn(usize, usize, u64) -> Vec<f32>,
            ),
            ("clumps", mixture::clumps),
        ] {
            let vectors = make(rows + QUERIES, dims, 7);
            let sample = Sample::new(DistanceMetric::EuclideanSquared, dims, vectors);
            // A build in the background would change the index in the middle of a measurement.
            let mut rig = Rig::with(|options| options.compaction.enabled = false);
            write(&rig.app, sample.metric, &sample.vectors, dims).await;
            flush(&rig.app).await;
            let check = async |app: &Router, place: &str| {
                for (target, least) in [(None, 0.97), (Some(0.99), 0.985)] {
                    let recall = sample.recall(app, target, &[]).await;
                    assert!(
                        recall >= least,
                        "{shape} {rows} x {dims}, {place}, {target:?}: {recall}"
                    );
                }
            };
            check(&rig.app, "segment").await;
            if rows as u64 >= VECTOR_INDEX_ROWS_MIN {
                rig.compact_into_vector_index().await;
                check(&rig.app, "vector index").await;
            }
        }
    }
}

#[tokio::test]
async fn recall_holds_in_many_unmerged_segments_on_a_local_disk() {
    let (n_segments, segment_rows, dims) = (33, 600, 32);
    let vectors = mixture::clustered(n_segments * segment_rows + QUERIES, dims, 7);
    let sample = Sample::new(DistanceMetric::EuclideanSquared, dims, vectors);
    let folder = tempfile::tempdir().expect("a folder");
    let bucket = LocalBucket::open(folder.path()).await.expect("a bucket");
    let mut rig = Rig::on(Arc::new(bucket), |options| {
        options.compaction.enabled = false
    });
    for (number, vectors) in sample.vectors.chunks(segment_rows * dims).enumerate() {
        write_from(
            number * segment_rows,
            &rig.app,
            sample.metric,
            vectors,
            dims,
        )
        .await;
        flush(&rig.app).await;
    }
    // The first segment loses most of its rows, and the second a few.
    let gone: Vec<u32> = (100..700).collect();
    rig.write(json!({"deletes": gone})).await;
    rig.restart().await;
    let recall = sample.recall(&rig.app, None, &gone).await;
    assert!(recall >= 0.97, "{recall}");
}

/// A sentinel value, a broken embedding or an unnormalised vector affects only its own row.
#[tokio::test]
async fn recall_holds_despite_vectors_with_outlier_norms() {
    const DIMS: usize = 32;
    const ROWS: usize = 5_000;
    let scaled = |one_in: usize, by: f32| {
        move |row: usize, vector: &mut [f32]| {
            if row % one_in == 7 % one_in {
                vector.iter_mut().for_each(|x| *x *= by);
            }
        }
    };
    let sentinel = |row: usize, vector: &mut [f32]| {
        if row % 500 == 7 {
            vector.fill(-9_999.0);
        }
    };
    type Change<'a> = &'a dyn Fn(usize, &mut [f32]);
    let changes: [(&str, Change<'_>); 6] = [
        ("one a million times as long", &scaled(ROWS, 1e6)),
        ("one of 1e18", &scaled(ROWS, 1e18)),
        ("one of -1e37", &scaled(ROWS, -1e37)),
        ("sentinels", &sentinel),
        ("a tenth is zero", &scaled(10, 0.0)),
        ("half are not normalised", &scaled(2, 30.0)),
    ];
    for metric in [DistanceMetric::EuclideanSquared, DistanceMetric::DotProduct] {
        for (name, change) in changes {
            let vectors = mixture::clustered(ROWS + QUERIES, DIMS, 3);
            let mut sample = Sample::new(metric, DIMS, vectors);
            let rows = sample.vectors.as_chunks_mut::<DIMS>().0.iter_mut();
            rows.enumerate()
                .for_each(|(row, vector)| change(row, vector));
            let app = app(&[]).await;
            write(&app, metric, &sample.vectors, DIMS).await;
            flush(&app).await;
            let recall = sample.recall(&app, None, &[]).await;
            assert!(recall >= 0.97, "{metric:?}, {name}: {recall}");
            // The deleted vector stays in the index until a merge.
            ask(&app, "POST", "/v2/namespaces/t", json!({"deletes": [7]})).await;
            let recall = sample.recall(&app, None, &[7]).await;
            assert!(recall >= 0.97, "{metric:?}, {name}, deleted: {recall}");
        }
    }
}

fn dists(answer: &Value) -> Vec<(u64, f64)> {
    let rows = answer["rows"].as_array().expect("rows").iter();
    let row = |row: &Value| {
        let dist = row["$dist"].as_f64().expect("a finite number");
        (row["id"].as_u64().expect("an id"), dist)
    };
    rows.map(row).collect()
}

/// Distances whose squares and products overflow `f32`.
#[tokio::test]
async fn distances_that_overflow_f32_are_accurate_and_ordered_in_tail_and_segments() {
    // Arranged so that ordering by id would be detected.
    let rows = [
        [3e20, 0.0],
        [2e20, 0.0],
        [1.0, 0.0],
        [-3e38, 3e38],
        [1e-40, 0.0],
    ];
    for (metric, query, expected) in [
        (
            "euclidean_squared",
            [0.0, 0.0],
            vec![(5, 0.0), (3, 1.0), (2, 4e40), (1, 9e40), (4, 1.8e77)],
        ),
        (
            "dot_product",
            [1e20, 0.0],
            vec![(1, -3e40), (2, -2e40), (3, -1e20), (5, -1e-20), (4, 3e58)],
        ),
        (
            "cosine_distance",
            [1e-40, 0.0],
            vec![
                (1, 0.0),
                (2, 0.0),
                (3, 0.0),
                (5, 0.0),
                (4, 1.0 + 0.5_f64.sqrt()),
            ],
        ),
    ] {
        let app = app(&[]).await;
        // Same norm as the requested rows, but not matching.
        let upserts = (1_u64..).zip(&rows).flat_map(|(id, vector)| {
            [(id, true), (id + 10, false)]
                .map(|(id, asked)| json!({"id": id, "asked": asked, "vector": vector}))
        });
        let body = json!({
            "upsert_rows": upserts.collect::<Vec<_>>(),
            "distance_metric": metric,
            "schema": {"vector": {"type": "[2]f32", "ann": true}},
        });
        ask(&app, "POST", "/v2/namespaces/t", body).await;
        for place in ["tail", "segment"] {
            for way in ["ANN", "kNN"] {
                let body = json!({
                    "rank_by": ["vector", way, query],
                    "filters": ["asked", "Eq", true],
                    "limit": 5,
                });
                let answer = ask(&app, "POST", "/v2/namespaces/t/query", body).await;
                let found = dists(&answer);
                assert_eq!(found.len(), expected.len());
                for (found, expected) in found.iter().zip(&expected) {
                    let error = (found.1 - expected.1).abs();
                    assert_eq!(found.0, expected.0, "{metric}, {place}, {way}: {answer}");
                    assert!(
                        error <= 1e-5 * expected.1.abs(),
                        "{metric}, {place}: {answer}"
                    );
                }
            }
            flush(&app).await;
        }
    }
}

/// Vectors of every element type are compared with a query that fits only in `f32`.
#[tokio::test]
async fn dot_products_that_overflow_f32_are_ordered_for_every_element_type() {
    for kind in ["[2]f32", "[2]f16", "[2]i8"] {
        let app = app(&[]).await;
        let body = json!({
            "upsert_rows": [{"id": 1, "vector": [-1, 0]}, {"id": 2, "vector": [2, 0]}, {"id": 3, "vector": [3, 0]}],
            "distance_metric": "dot_product",
            "schema": {"vector": {"type": kind, "ann": true}},
        });
        ask(&app, "POST", "/v2/namespaces/t", body).await;
        for place in ["tail", "segment"] {
            let body = json!({"rank_by": ["vector", "ANN", [2e38, 0]], "limit": 3});
            let answer = ask(&app, "POST", "/v2/namespaces/t/query", body).await;
            let ids: Vec<u64> = dists(&answer).iter().map(|(id, _)| *id).collect();
            assert_eq!(ids, [3, 2, 1], "{kind}, {place}: {answer}");
            flush(&app).await;
        }
    }
}

/// Segment codes cannot represent such norms.
#[tokio::test]
async fn huge_vectors_in_an_index_are_found_in_distance_order() {
    const DIMS: usize = 32;
    let mut vectors = mixture::clustered(5_000, DIMS, 5);
    let mut query = vec![0.0; DIMS];
    for (row, length) in [(40, 3e20), (30, 2e20), (20, 1e20)] {
        vectors[row * DIMS..(row + 1) * DIMS].fill(0.0);
        vectors[row * DIMS] = length;
    }
    query[0] = 4e20;
    for (metric, expected) in [
        (
            DistanceMetric::EuclideanSquared,
            [(40, 1e40), (30, 4e40), (20, 9e40)],
        ),
        (
            DistanceMetric::DotProduct,
            [(40, -12e40), (30, -8e40), (20, -4e40)],
        ),
    ] {
        let app = app(&[]).await;
        write(&app, metric, &vectors, DIMS).await;
        flush(&app).await;
        let body = json!({"rank_by": ["vector", "ANN", base64(&query)], "limit": 3});
        let answer = ask(&app, "POST", "/v2/namespaces/t/query", body).await;
        for (found, expected) in dists(&answer).iter().zip(expected) {
            assert_eq!(found.0, expected.0, "{metric:?}: {answer}");
            let error = (found.1 - expected.1).abs();
            assert!(error <= 1e-6 * expected.1.abs(), "{metric:?}: {answer}");
        }
    }
}
