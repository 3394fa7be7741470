//! Read and write latency on a remote store where a GET takes 60 ms and a PUT 100 ms.
//!
//!     cargo bench --bench cold -- [ROWS]          default 100,000
//!
//! Builds a namespace of 128-dimensional vectors, texts and numbers in a directory, then queries it with injected latency: each
//! cold query on a fresh engine, each warm one again on the same. `ELACSYM_TEST_BENCH_DIR` names the directory to work in
//! (default: the current one).

// Timing and a real folder are what this bench is about.
#![allow(clippy::disallowed_methods)]

#[path = "support/chance.rs"]
mod chance;
#[path = "support/slow.rs"]
mod slow;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Instant;

use axum::Router;
use axum::body::{Body, to_bytes};
use axum::http::Request;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use chance::chance;
use elacsym::config::{ServerSettings, Settings};
use elacsym::engine::{Engine, EngineOptions, World};
use elacsym::http::{App, router};
use elacsym::runtime::{ComputePool, MemoryBudget, OsEntropy, SystemClock};
use elacsym::store::Bucket;
use elacsym::store::count::CountingLayer;
use elacsym::store::local::LocalBucket;
use elacsym::telemetry::Metrics;
use elacsym::tenancy::Tenancy;
use serde_json::{Value, json};
use tower::ServiceExt;

/// The same allocator as the server binary.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

const GET_MS: u64 = 60;
const PUT_MS: u64 = 100;
const DIMS: usize = 128;
const BATCH: u64 = 10_000;
/// Fresh engines per kind of query, run sequentially.
const ROUNDS: u64 = 15;
const QUERY: &str = "/v2/namespaces/bench/query";

fn main() {
    let rows = std::env::args()
        .skip(1)
        .find_map(|argument| argument.parse().ok());
    let rows: u64 = rows.unwrap_or(100_000);
    let base = std::env::var("ELACSYM_TEST_BENCH_DIR").unwrap_or_else(|_| ".".to_owned());
    let folder = tempfile::tempdir_in(base).expect("a folder to work in");
    let runtime = tokio::runtime::Runtime::new().expect("a runtime");
    runtime.block_on(async {
        let bucket = LocalBucket::open(folder.path()).await.expect("a bucket");
        let bucket: Arc<dyn Bucket> = Arc::new(bucket);
        fill(&server(&bucket), rows).await;
        println!("{rows} rows; a GET takes {GET_MS} ms, a PUT {PUT_MS} ms; ms, median of {ROUNDS}");
        read(&bucket, rows).await;
        write(&bucket).await;
    });
}

/// The router of a cold engine.
fn server(bucket: &Arc<dyn Bucket>) -> Router {
    let world = World {
        bucket: Arc::new(CountingLayer::new(Arc::clone(bucket))),
        disk: None,
        clock: Arc::new(SystemClock::new()),
        entropy: Arc::new(OsEntropy),
        compute: Arc::new(ComputePool::new(0).expect("threads")),
        metrics: Arc::new(Metrics::new().expect("metrics")),
    };
    let engine = Engine::new(world.clone(), EngineOptions::default());
    router(App {
        tenancy: Arc::new(Tenancy::new(&engine, &Settings::default()).expect("valid settings")),
        metrics: Arc::clone(&world.metrics),
        budget: MemoryBudget::new("request bodies", 1 << 30, 1_000),
        compute: Arc::clone(&world.compute),
        settings: Arc::new(ServerSettings::default()),
        clock: Arc::clone(&world.clock),
        entropy: Arc::clone(&world.entropy),
        engine,
    })
}

fn slowly(bucket: &Arc<dyn Bucket>) -> Router {
    server(
        &(Arc::new(slow::SlowBucket {
            clock: Arc::new(elacsym::runtime::SystemClock::new()),
            inner: Arc::clone(bucket),
            read_ms: GET_MS,
            write_ms: PUT_MS,
        }) as Arc<dyn Bucket>),
    )
}

async fn ask(app: &Router, path: &str, body: &Value) -> Value {
    let request = Request::post(path).header("content-type", "application/json");
    let request = request
        .body(Body::from(body.to_string()))
        .expect("a request");
    let response = app.clone().oneshot(request).await.expect("infallible");
    let status = response.status();
    let bytes = to_bytes(response.into_body(), 1 << 30)
        .await
        .expect("a body");
    let answer = serde_json::from_slice(&bytes).expect("JSON");
    assert!(status.is_success(), "{path}: {status} {answer}");
    answer
}

/// A vector near one of a thousand points.
fn vector(id: u64) -> String {
    let point = chance(id) % 1_000;
    let part = |at: u64, seed: u64| (chance(seed * 131 + at) % 2_000) as f32 / 1_000.0 - 1.0;
    let value = |at| part(at, point) + 0.3 * part(at, 1_000 + id);
    let bytes = (0..DIMS as u64).flat_map(|at| value(at).to_le_bytes());
    STANDARD.encode(bytes.collect::<Vec<u8>>())
}

/// Twelve words, skewed towards low-numbered ones.
fn text(id: u64) -> String {
    let word = |at| {
        let drawn = chance(id * 37 + at);
        format!("word{}", (drawn >> 32) % (1 + drawn % 20_000))
    };
    (0..12).map(word).collect::<Vec<_>>().join(" ")
}

async fn fill(app: &Router, rows: u64) {
    for first in (0..rows).step_by(BATCH as usize) {
        let ids: Vec<u64> = (first..rows.min(first + BATCH)).collect();
        let of = |value: fn(u64) -> Value| ids.iter().map(|id| value(*id)).collect::<Vec<_>>();
        let body = json!({
            "upsert_columns": {
                "id": ids,
                "vector": of(|id| vector(id).into()),
                "text": of(|id| text(id).into()),
                "year": of(|id| (1_900 + chance(id) % 100).into()),
            },
            "distance_metric": "euclidean_squared",
            "schema": {"text": {"type": "string", "full_text_search": true}},
        });
        ask(app, "/v2/namespaces/bench", &body).await;
    }
    ask(app, "/v1/namespaces/bench/flush", &json!({})).await;
    ask(app, "/v1/namespaces/bench/compact", &json!({})).await;
}

/// The median of `times`.
fn median(mut times: Vec<f64>) -> f64 {
    times.sort_by(f64::total_cmp);
    times[times.len() / 2]
}

async fn timed(app: &Router, path: &str, body: &Value) -> (f64, Value) {
    let began = Instant::now();
    let answer = ask(app, path, body).await;
    (began.elapsed().as_secs_f64() * 1_000.0, answer)
}

/// Builds the body of a query that targets a row.
type QueryBuilder = fn(u64) -> Value;

async fn read(bucket: &Arc<dyn Bucket>, rows: u64) {
    let kinds: [(&str, QueryBuilder); 4] = [
        (
            "vectors",
            |id| json!({"rank_by": ["vector", "ANN", vector(id)], "limit": 10}),
        ),
        (
            "text",
            |id| json!({"rank_by": ["text", "BM25", text(id)], "limit": 10}),
        ),
        (
            "filtered vectors, attributes",
            |id| json!({"rank_by": ["vector", "ANN", vector(id)], "limit": 10, "filters": ["year", "Lt", 1_910], "include_attributes": ["text", "year"]}),
        ),
        ("filtered hybrid", |id| {
            let filter = json!(["year", "Lt", 1_910]);
            json!({"queries": [
                {"rank_by": ["vector", "ANN", vector(id)], "limit": 10, "filters": filter},
                {"rank_by": ["text", "BM25", text(id)], "limit": 10, "filters": filter},
            ]})
        }),
    ];
    println!(
        "{:<30}{:>8}{:>7}{:>10}{:>9}{:>13}{:>11}{:>9}",
        "", "cold", "waves", "requests", "MB", "warm strong", "eventual", "local"
    );
    for (what, query) in kinds {
        let (mut cold, mut strong, mut eventual, mut local) = (vec![], vec![], vec![], vec![]);
        let mut costs = Vec::new();
        let near = server(bucket);
        for round in 0..ROUNDS {
            let mut body = query(chance(round) % rows);
            let app = slowly(bucket);
            let (taken, answer) = timed(&app, QUERY, &body).await;
            cold.push(taken);
            costs.push(answer["performance"].clone());
            strong.push(timed(&app, QUERY, &body).await.0);
            ask(&near, QUERY, &body).await;
            local.push(timed(&near, QUERY, &body).await.0);
            body["consistency"] = json!({"level": "eventual"});
            eventual.push(timed(&app, QUERY, &body).await.0);
        }
        let cost = |name: &str| {
            let numbers = costs
                .iter()
                .map(|cost| cost[name].as_f64().expect("a number"));
            median(numbers.collect())
        };
        println!(
            "{what:<30}{:>8.0}{:>7}{:>10}{:>9.1}{:>13.1}{:>11.2}{:>9.2}",
            median(cold),
            cost("round_trips"),
            cost("store_gets"),
            cost("store_bytes") / 1e6,
            median(strong),
            median(eventual),
            median(local),
        );
    }
}

async fn write(bucket: &Arc<dyn Bucket>) {
    let app = slowly(bucket);
    let row = |id: u64| json!({"upsert_rows": [{"id": id, "year": 2_000}]});
    let path = "/v2/namespaces/writes";
    let mut times = Vec::new();
    for id in 0..2 * ROUNDS {
        times.push(timed(&app, path, &row(id)).await.0);
    }
    println!(
        "one row: first {:.0}, then {:.0}",
        times.remove(0),
        median(times)
    );
    let began = Instant::now();
    let writers = (0..64_u64).map(|writer| {
        let app = app.clone();
        tokio::spawn(async move {
            let mut commits = Vec::new();
            for n in 0..20 {
                let answer = ask(&app, path, &row(1_000 * (writer + 1) + n)).await;
                commits.push(answer["seq"].as_u64().expect("a position"));
            }
            commits
        })
    });
    let mut commits = BTreeSet::new();
    for writer in writers.collect::<Vec<_>>() {
        commits.extend(writer.await.expect("a writer"));
    }
    let seconds = began.elapsed().as_secs_f64();
    println!(
        "64 writers: {:.0} rows a second, {:.1} commits",
        64.0 * 20.0 / seconds,
        commits.len() as f64 / seconds
    );
}
