//! Cost of a cold query, and recall of a warm one, on real embeddings in a stored vector index.

use std::io::Read;
use std::path::Path;
use std::sync::Arc;

use axum::Router;
use elacsym_engine::runtime::clock::sleep_ms;
use elacsym_engine::store::Bucket;
use elacsym_engine::store::object::ObjectBucket;
use flate2::read::GzDecoder;
use serde_json::{Value, json};

use super::cold::{WAVE_MS, server};
use super::recall::base64;
use super::relevance::data;
use super::rig::{QUERY, WRITE};
use super::text::{ask, ranked};

const DIMS: usize = 384;
/// True neighbours that the set lists for each query.
const LISTED_NEIGHBOURS: usize = 100;
const TOP_K: usize = 10;
/// Rows of a write, within the request size limit of these tests.
const BATCH_ROWS: usize = 400;
/// Queries that each get a server of their own.
const COLD_QUERIES: usize = 20;
const RECALL_MIN: f64 = 0.975;

/// The most that any cold query may take.
const PLAIN_MAX: Cost = Cost {
    round_trips: 5,
    requests: 110,
    bytes: 12 << 20,
};
/// The same with a filter that matches a tenth of the rows, and with attributes.
const FILTERED_MAX: Cost = Cost {
    round_trips: 6,
    requests: 110,
    bytes: 9 << 20,
};

#[derive(Debug, Default)]
struct Cost {
    round_trips: u64,
    requests: u64,
    bytes: u64,
}

/// The elements of a NumPy file of version 1.
fn npy_elements(path: &Path) -> Vec<u8> {
    let mut bytes = std::fs::read(path).expect("a file of the set");
    if path.extension().is_some_and(|kind| kind == "gz") {
        let packed = std::mem::take(&mut bytes);
        let mut decoder = GzDecoder::new(&packed[..]);
        decoder.read_to_end(&mut bytes).expect("gzip");
    }
    let header_bytes = 10 + usize::from(u16::from_le_bytes([bytes[8], bytes[9]]));
    bytes.split_off(header_bytes)
}

/// Converts the bits of a finite `f16`. The exponent biases of the two types differ by 112.
fn widen(bits: u16) -> f32 {
    let (sign, magnitude) = (u32::from(bits & 0x8000), u32::from(bits & 0x7fff));
    f32::from_bits((sign << 16) | (magnitude << 13)) * 2_f32.powi(112)
}

/// The vectors of a file of `f16`, as requests carry them.
fn vectors(path: &Path) -> Vec<String> {
    let bytes = npy_elements(path);
    let halves = bytes.as_chunks::<2>().0.iter();
    let values: Vec<f32> = halves.map(|x| widen(u16::from_le_bytes(*x))).collect();
    values.chunks(DIMS).map(base64).collect()
}

async fn fill(app: &Router, vectors: &[String]) {
    let row = |(id, vector): (usize, &String)| json!({"id": id, "vector": vector, "n": id % 10, "title": format!("paragraph {id}")});
    let rows: Vec<Value> = vectors.iter().enumerate().map(row).collect();
    for batch in rows.chunks(BATCH_ROWS) {
        let body = json!({
            "upsert_rows": batch,
            "distance_metric": "cosine_distance",
            "schema": {"vector": {"type": format!("[{DIMS}]f32"), "ann": true}},
        });
        ask(app, "POST", WRITE, body).await;
    }
    ask(app, "POST", "/v1/namespaces/t/compact", json!({})).await;
    let path = "/v2/namespaces/t/explain_query";
    let plan = ask(app, "POST", path, plain(&vectors[0])).await.to_string();
    assert!(plan.contains("leaves are probed"), "{plan}");
}

fn plain(vector: &str) -> Value {
    json!({"rank_by": ["vector", "ANN", vector], "limit": TOP_K})
}

fn filtered(vector: &str) -> Value {
    let mut body = plain(vector);
    body["filters"] = json!(["n", "Eq", 7]);
    body["include_attributes"] = json!(["n", "title"]);
    body
}

#[allow(clippy::disallowed_methods, reason = "the clock that is paused")]
async fn query_cost(app: &Router, body: Value) -> Cost {
    let began = tokio::time::Instant::now();
    let answer = ask(app, "POST", QUERY, body).await;
    let waves = began.elapsed().as_millis() as u64 / WAVE_MS;
    assert_eq!(answer["rows"].as_array().map(Vec::len), Some(TOP_K));
    let count = |name: &str| answer["performance"][name].as_u64().expect("a number");
    Cost {
        round_trips: waves.max(count("round_trips")),
        requests: count("store_gets"),
        bytes: count("store_bytes"),
    }
}

async fn warm_recall(app: &Router, queries: &[String], folder: &Path) -> f64 {
    let path = "/v1/namespaces/t/hint_cache_warm";
    while ask(app, "GET", path, json!({})).await["done"] == false {
        sleep_ms(WAVE_MS).await;
    }
    let bytes = npy_elements(&folder.join("gt.npy"));
    let ids = bytes.as_chunks::<4>().0.iter();
    let neighbours: Vec<u64> = ids.map(|id| u64::from(u32::from_le_bytes(*id))).collect();
    let mut n_hits = 0;
    for (query, nearest) in queries.iter().zip(neighbours.chunks(LISTED_NEIGHBOURS)) {
        let rows = ranked(app, plain(query)).await;
        n_hits += rows
            .iter()
            .filter(|(id, _)| nearest[..TOP_K].contains(id))
            .count();
    }
    n_hits as f64 / (queries.len() * TOP_K) as f64
}

#[tokio::test(start_paused = true)]
async fn vector_index_of_real_embeddings_is_cheap_when_cold_and_accurate_when_warm() {
    let test = "vector_index_of_real_embeddings_is_cheap_when_cold_and_accurate_when_warm";
    let Some(folder) = data(test, "ELACSYM_DATA_SENTENCES_384") else {
        return;
    };
    let bucket: Arc<dyn Bucket> = Arc::new(ObjectBucket::memory());
    fill(&server(&bucket, 1), &vectors(&folder.join("base.npy.gz"))).await;
    let queries = vectors(&folder.join("queries.npy"));
    // Everything is printed before anything fails.
    let mut exceeded_bounds = Vec::new();
    for (kind, body, first_seed, bound) in [
        ("plain", plain as fn(&str) -> Value, 100, PLAIN_MAX),
        ("filtered, with attributes", filtered, 200, FILTERED_MAX),
    ] {
        let mut worst = Cost::default();
        for (seed, query) in (first_seed..).zip(&queries[..COLD_QUERIES]) {
            let cost = query_cost(&server(&bucket, seed), body(query)).await;
            println!("cold, {kind}: {cost:?}");
            worst.round_trips = worst.round_trips.max(cost.round_trips);
            worst.requests = worst.requests.max(cost.requests);
            worst.bytes = worst.bytes.max(cost.bytes);
        }
        println!("cold, {kind}, at most: {worst:?}");
        if worst.round_trips > bound.round_trips
            || worst.requests > bound.requests
            || worst.bytes > bound.bytes
        {
            exceeded_bounds.push(format!(
                "{kind}: expected at most {bound:?}, found {worst:?}"
            ));
        }
    }
    let recall = warm_recall(&server(&bucket, 2), &queries, &folder).await;
    println!("warm recall of {} queries: {recall:.4}", queries.len());
    assert!(exceeded_bounds.is_empty(), "{exceeded_bounds:#?}");
    assert!(recall >= RECALL_MIN, "{recall}");
}
