//! Lists of vectors, `[][N]f32`: their exact and approximate search, and their way through history.

use elacsym_engine::runtime::SeededEntropy;
use elacsym_engine::types::Entropy;
use serde_json::{Value, json};

use super::rig::{QUERY, Rig, WRITE, assert_includes, ids};

const DIMS: usize = 16;

type Vectors = Vec<Vec<f64>>;

fn schema(dims: usize, is_indexed: bool) -> Value {
    json!({"tokens": {"type": format!("[][{dims}]f32"), "ann": {"late_interaction": is_indexed}}})
}

/// Texts as 1 to 6 words of a vocabulary of 200, each a vector of numbers that are exact in 32 bits.
fn random_lists(seed: u64, count: usize) -> Vec<Vectors> {
    let word = |word: u128| {
        let random = SeededEntropy::new(word as u64 % 200);
        (0..DIMS)
            .map(|_| (random.next_u128() % 64) as f64 / 32.0 - 0.984_375)
            .collect()
    };
    let random = SeededEntropy::new(1_000 + seed);
    (0..count)
        .map(|_| {
            (0..=random.next_u128() % 6)
                .map(|_| word(random.next_u128()))
                .collect()
        })
        .collect()
}

fn distance(metric: &str, query: &Vectors, document: &Vectors) -> f64 {
    let dot = |a: &[f64], b: &[f64]| a.iter().zip(b).map(|(a, b)| a * b).sum::<f64>();
    let between = |a: &[f64], b: &[f64]| match metric {
        "cosine_distance" => 1.0 - dot(a, b) / (dot(a, a) * dot(b, b)).sqrt(),
        "dot_product" => -dot(a, b),
        _ => dot(a, a) + dot(b, b) - 2.0 * dot(a, b),
    };
    query
        .iter()
        .map(|a| {
            document
                .iter()
                .map(|b| between(a, b))
                .fold(f64::INFINITY, f64::min)
        })
        .sum()
}

async fn load(metric: &str, is_indexed: bool, documents: &[Vectors]) -> Rig {
    let rig = Rig::new();
    let rows = documents
        .iter()
        .enumerate()
        .map(|(id, tokens)| json!({"id": id, "tokens": tokens, "n": id % 3}));
    let without_vectors = [
        json!({"id": 9_000, "n": 0}),
        json!({"id": 9_001, "n": 0, "tokens": []}),
    ];
    let rows = Value::from_iter(rows.chain(without_vectors));
    rig.write(
        json!({"schema": schema(DIMS, is_indexed), "distance_metric": metric, "upsert_rows": rows}),
    )
    .await;
    rig
}

#[tokio::test]
async fn exact_search_sums_the_distances_to_the_nearest_vectors_under_each_metric() {
    let (documents, query) = (random_lists(1, 60), random_lists(2, 9).concat());
    for (metric, operator, is_indexed) in [
        ("cosine_distance", "kNN", true),
        ("euclidean_squared", "ANN", false),
        ("dot_product", "ANN", true),
    ] {
        let mut expected: Vec<(f64, usize)> = (0..60)
            .step_by(3)
            .map(|id| (distance(metric, &query, &documents[id]), id))
            .collect();
        expected.sort_by(|a, b| a.partial_cmp(b).expect("numbers"));
        let rows = expected[2..]
            .iter()
            .map(|(distance, id)| json!({"id": id, "$dist": distance, "tokens": documents[*id]}));
        let expected = json!({"rows": Value::from_iter(rows)});
        let body = json!({"rank_by": ["tokens", operator, query], "filters": ["n", "Eq", 0], "offset": 2, "limit": 50, "include_attributes": ["tokens"]});
        let mut rig = load(metric, is_indexed, &documents).await;
        rig.in_every_place(async |rig| {
            assert_includes(&rig.query(body.clone()).await, expected.clone())
        })
        .await;
    }
}

#[tokio::test]
async fn approximate_search_finds_the_nearest_among_many_more_documents_than_it_scores() {
    let (documents, queries) = (random_lists(3, 1_000), random_lists(4, 10));
    for metric in ["cosine_distance", "euclidean_squared", "dot_product"] {
        let rig = load(metric, true, &documents).await;
        rig.post("flush").await;
        let mut n_hits = 0;
        for query in &queries {
            let mut distances: Vec<f64> = documents
                .iter()
                .map(|document| distance(metric, query, document))
                .collect();
            distances.sort_by(f64::total_cmp);
            let found = ids(&rig
                .query(json!({"rank_by": ["tokens", "ANN", query], "limit": 3}))
                .await);
            n_hits += found
                .iter()
                .filter(|id| {
                    distance(metric, query, &documents[**id as usize]) <= distances[2] + 1e-6
                })
                .count();
        }
        assert!(n_hits >= 28, "{metric}: {n_hits} of 30");
        let body = json!({"rank_by": ["tokens", "ANN", queries[0]], "limit": 3, "explain": true});
        rig.query(body.clone()).await;
        rig.ok("POST", "query/estimate", body).await;
        assert_eq!(rig.ids(json!({"rank_by": ["tokens", "ANN", queries[0]], "limit": 3, "filters": ["n", "Eq", 7]})).await, [0; 0]);
    }
}

#[tokio::test]
async fn encoding_is_never_shown_and_follows_patches_merges_and_undo() {
    let mut rig = Rig::new();
    let nearest = async |rig: &Rig| {
        rig.ids(json!({"rank_by": ["tokens", "ANN", [[1, 0]]], "limit": 9}))
            .await
    };
    rig.write(json!({"upsert_rows": [{"id": 1, "n": 1}, {"id": 2}]}))
        .await;
    rig.write_to("branch", json!({"branch_from_namespace": "t"}))
        .await;
    let patches = json!([{"id": 1, "tokens": [[0, 1], [1, 0]]}, {"id": 2, "tokens": [[1, 1]]}]);
    rig.write_to("branch", json!({"schema": schema(2, true), "distance_metric": "cosine_distance", "patch_rows": patches})).await;
    rig.ok("POST", "merge", json!({"from": "branch"})).await;
    assert_eq!(nearest(&rig).await, [1, 2]);
    let seq = rig.write(json!({"patch_rows": [{"id": 1, "n": 2}]})).await["seq"].take();
    rig.write(json!({"patch_rows": [{"id": 1, "tokens": null}]}))
        .await;
    rig.ok("PATCH", "documents/2", json!({"tokens": [[-1, 0]]}))
        .await;
    assert_eq!(nearest(&rig).await, [2]);
    rig.ok("POST", "undo", json!({"since": {"seq": seq}})).await;
    rig.in_every_place(async |rig| {
        assert_eq!(nearest(rig).await, [1, 2]);
        assert_eq!(rig.documents("t").await[0], json!({"id": 1, "n": 2, "tokens": [[0.0, 1.0], [1.0, 0.0]]}));
        let feed = rig.query(json!({"since": {"seq": 0}, "include_attributes": true})).await;
        for answer in [feed, rig.get("documents/1").await, rig.get("documents/1/history").await] {
            let text = answer.to_string();
            assert!(text.contains("[[0.0,1.0],[1.0,0.0]]") && !text.contains("encoding"), "{text:.500}");
        }
        let config = json!({"type": "[][2]f32", "ann": {"distance_metric": "cosine_distance", "late_interaction": true}});
        let metadata = rig.get("metadata").await;
        assert_eq!(metadata["schema"]["tokens"], config);
        assert!(!metadata.to_string().contains("encoding"), "{metadata}");
    })
    .await;
    rig.collect().await;
}

#[tokio::test]
async fn invalid_lists_declarations_and_queries_name_their_cause() {
    let rig = load("cosine_distance", false, &random_lists(5, 2)).await;
    let row = |tokens: Value| json!({"upsert_rows": [{"id": 1, "tokens": tokens}]});
    let rank = |vector: Value| json!({"rank_by": ["tokens", "ANN", vector], "limit": 1});
    for (path, body, part) in [
        (WRITE, row(json!([[1, 2]])), "a vector of 2 dimensions"),
        (
            WRITE,
            row(json!(vec![1; DIMS])),
            "expected [][16]f32, a list of vectors",
        ),
        (WRITE, row(json!([vec![1e300; DIMS]])), "tokens"),
        (WRITE, row(json!("AAAA")), "base64 of something else"),
        (
            WRITE,
            json!({"schema": schema(8, false)}),
            "expected [][16]f32, found [][8]f32",
        ),
        (
            WRITE,
            json!({"schema": {"tokens": "bytes"}}),
            "expected [][16]f32, found bytes",
        ),
        (
            WRITE,
            json!({"schema": schema(DIMS, true)}),
            "cannot be added later",
        ),
        (
            WRITE,
            json!({"schema": {"tokens": {"drop": true}}}),
            "cannot be dropped",
        ),
        (
            WRITE,
            json!({"schema": {"v": {"type": "[2]f32", "ann": {"late_interaction": true}}}}),
            "needs a type such as [][128]f32",
        ),
        (
            "/v2/namespaces/u",
            json!({"schema": schema(2, true), "upsert_rows": [{"id": 1}]}),
            "`distance_metric` is required",
        ),
        (QUERY, rank(json!([[1, 2]])), "a vector of 2 dimensions"),
        (QUERY, rank(json!(vec![1; DIMS])), "a list of vectors"),
        (
            QUERY,
            rank(json!(vec![vec![1; DIMS]; 1_025])),
            "expected 1 to 1024, found 1025",
        ),
        (
            QUERY,
            json!({"filters": ["tokens", "Eq", 1], "limit": 1}),
            "it is of type [][16]f32",
        ),
    ] {
        rig.refused("POST", path, body, 400, part).await;
    }
}

#[tokio::test]
async fn estimate_counts_each_pair_of_a_query_vector_and_a_stored_one() {
    let mut rig = Rig::new();
    let rows = (0..10).map(|id| json!({"id": id, "tokens": vec![[1]; 1_000]}));
    let rows = Value::from_iter(rows);
    rig.write(
        json!({"upsert_rows": rows, "schema": schema(1, false), "distance_metric": "dot_product"}),
    )
    .await;
    rig.in_every_place(async |rig| {
        for n_vectors in [1, 1_024] {
            let rank_by = json!(["tokens", "ANN", vec![[1]; n_vectors]]);
            let estimate = rig
                .ok(
                    "POST",
                    "query/estimate",
                    json!({"rank_by": rank_by, "limit": 1}),
                )
                .await;
            let n_pairs = 10_000.0 * n_vectors as f64;
            let figure = |name: &str| estimate[name].as_f64().expect("a number");
            let ratio = figure("estimated_distance_calculations") / n_pairs;
            assert!((1.0..1.1).contains(&ratio), "{estimate}");
            assert_eq!(figure("cost_estimate") >= 0.01, n_vectors > 1, "{estimate}");
        }
    })
    .await;
}
