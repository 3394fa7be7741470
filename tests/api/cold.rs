//! Cost of a query on a cold server: waves of requests, requests and bytes.

use std::sync::Arc;

use axum::Router;
use elacsym_engine::engine::{Engine, EngineOptions, World};
use elacsym_engine::runtime::{ComputePool, SeededEntropy, SystemClock};
use elacsym_engine::store::Bucket;
use elacsym_engine::store::cache::{CacheFolder, Disk};
use elacsym_engine::store::count::CountingLayer;
use elacsym_engine::store::object::ObjectBucket;
use elacsym_engine::telemetry::Metrics;
use elacsym_engine::types::NamespaceName;
use serde_json::json;

use super::rig::{Rig, forgetful};
use super::text::ask;
use super::{app_over, slow};
use crate::walk::file_paths;

/// Duration of one wave, in virtual milliseconds.
pub(super) const WAVE_MS: u64 = 60;

/// A fresh server on a store where each read takes one wave; computation takes no virtual time.
pub(super) fn server(bucket: &Arc<dyn Bucket>, seed: u64) -> Router {
    server_with(bucket, seed, WAVE_MS, None)
}

/// Like [`server`], with requests so cheap that it reads the files of a test in pieces, as it would those of a large namespace.
pub(super) fn piecewise_server(bucket: &Arc<dyn Bucket>, seed: u64) -> Router {
    let options = EngineOptions {
        request_price_bytes: 64 << 10,
        ..EngineOptions::default()
    };
    app_over(engine_of(bucket, seed, WAVE_MS, None, options), &[])
}

/// A server on a store with the given read latency; with a disk cache, its memory cache is minimal.
fn server_with(
    bucket: &Arc<dyn Bucket>,
    seed: u64,
    wave_ms: u64,
    disk: Option<Arc<dyn Disk>>,
) -> Router {
    app_over(engine_with(bucket, seed, wave_ms, disk), &[])
}

pub(super) fn engine_with(
    bucket: &Arc<dyn Bucket>,
    seed: u64,
    wave_ms: u64,
    disk: Option<Arc<dyn Disk>>,
) -> Engine {
    let mut options = EngineOptions::default();
    if disk.is_some() {
        options.cache_bytes = 256 << 10;
    }
    engine_of(bucket, seed, wave_ms, disk, options)
}

fn engine_of(
    bucket: &Arc<dyn Bucket>,
    seed: u64,
    wave_ms: u64,
    disk: Option<Arc<dyn Disk>>,
    options: EngineOptions,
) -> Engine {
    let slow = slow::SlowBucket {
        clock: Arc::new(SystemClock::new()),
        inner: Arc::clone(bucket),
        read_ms: wave_ms,
        write_ms: wave_ms,
    };
    let world = World {
        bucket: Arc::new(CountingLayer::new(Arc::new(slow))),
        disk,
        clock: Arc::new(SystemClock::new()),
        entropy: Arc::new(SeededEntropy::new(seed)),
        compute: Arc::new(ComputePool::inline()),
        metrics: Arc::new(Metrics::new().expect("metric names are unique")),
    };
    Engine::new(world, options)
}

fn vector(id: u64) -> Vec<f64> {
    let value = |at: u64| ((id * 31 + at * 17) % 101) as f64 / 101.0;
    (0..128).map(value).collect()
}

/// Rows with a vector, a text and a number, in a segment. Their ids have gaps, so that they must be read.
async fn fill(app: &Router) {
    for batch in 0..12 {
        let ids = batch * 200..(batch + 1) * 200;
        let row = |id: u64| json!({"id": 2 * id, "vector": vector(id), "text": format!("word{} common", id % 50), "n": id % 10});
        let body = json!({
            "upsert_rows": ids.map(row).collect::<Vec<_>>(),
            "distance_metric": "euclidean_squared",
            "schema": {"text": {"type": "string", "full_text_search": true}},
        });
        ask(app, "POST", "/v2/namespaces/t", body).await;
    }
    ask(app, "POST", "/v1/namespaces/t/flush", json!({})).await;
}

#[tokio::test(start_paused = true)]
#[allow(clippy::disallowed_methods, reason = "the clock that is paused")]
async fn cold_query_takes_four_round_trips_or_among_small_files_three_and_a_warm_query_one() {
    let bucket: Arc<dyn Bucket> = Arc::new(ObjectBucket::memory());
    fill(&server(&bucket, 1)).await;
    let near = json!(["vector", "ANN", vector(77)]);
    let words = json!(["text", "BM25", "word7 common"]);
    let filter = json!(["n", "Eq", 7]);
    let queries = [
        ("vectors", json!({"rank_by": near, "limit": 10})),
        ("text", json!({"rank_by": words, "limit": 10})),
        (
            "filtered, with attributes",
            json!({"rank_by": near, "limit": 10, "filters": filter, "include_attributes": true}),
        ),
        (
            "filtered hybrid",
            json!({"queries": [
                {"rank_by": near, "limit": 10, "filters": filter},
                {"rank_by": words, "limit": 10, "filters": filter},
            ]}),
        ),
    ];
    for (seed, (what, body)) in (2..).zip(queries) {
        let whole = server(&bucket, seed);
        let piecewise = piecewise_server(&bucket, seed);
        // Waves: the name; the state and segment index; the data, in parallel with the freshness proof. Candidate vectors are
        // scattered, so each may need its own request.
        for (kind, app, waves, gets) in [
            ("cold", &piecewise, 4, 20),
            ("warm", &piecewise, 1, 1),
            ("cold, small files", &whole, 3, 7),
            ("warm, small files", &whole, 1, 1),
        ] {
            let began = tokio::time::Instant::now();
            let answer = ask(app, "POST", "/v2/namespaces/t/query", body.clone()).await;
            let taken = began.elapsed().as_millis() as u64 / WAVE_MS;
            let cost = &answer["performance"];
            assert_eq!(cost["round_trips"], taken, "{what}, {kind}: {cost}");
            assert!(taken <= waves, "{what}, {kind}: {cost}");
            let asked = cost["store_gets"].as_u64().expect("a number");
            assert!(asked <= gets, "{what}, {kind}: {cost}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn cold_query_takes_three_round_trips_after_flushes_that_truncate_the_log() {
    let bucket: Arc<dyn Bucket> = Arc::new(ObjectBucket::memory());
    let mut rig = Rig::on(Arc::clone(&bucket), forgetful);
    for id in 0..6 {
        rig.write(json!({"upsert_rows": [{"id": id, "vector": vector(id)}], "distance_metric": "euclidean_squared"})).await;
        rig.post("flush").await;
        rig.restart().await;
        let body = json!({"rank_by": ["vector", "ANN", vector(0)], "limit": 10});
        let answer = ask(&server(&bucket, id), "POST", "/v2/namespaces/t/query", body).await;
        assert_eq!(answer["performance"]["round_trips"], 3, "flush {id}");
    }
    assert_eq!(
        rig.keys("/wal/000000000000/").await,
        [""; 0],
        "the log was not truncated"
    );
}

#[tokio::test(start_paused = true)]
async fn cold_query_takes_one_more_round_trip_if_the_manifest_covers_forty_unflushed_writes() {
    let bucket: Arc<dyn Bucket> = Arc::new(ObjectBucket::memory());
    let engine = engine_with(&bucket, 1, 0, None);
    let writer = app_over(engine.clone(), &[]);
    let write = async |id: u64| {
        let rows = json!([{"id": id, "vector": vector(id)}]);
        let body = json!({"upsert_rows": rows, "distance_metric": "euclidean_squared"});
        ask(&writer, "POST", "/v2/namespaces/t", body).await;
    };
    let cold_cost = async |seed: u64| {
        let body = json!({"rank_by": ["vector", "ANN", vector(0)], "limit": 10});
        let app = server(&bucket, seed);
        let answer = ask(&app, "POST", "/v2/namespaces/t/query", body).await;
        let count = |name: &str| answer["performance"][name].as_u64().expect("a number");
        (count("round_trips"), count("store_gets"))
    };
    write(0).await;
    ask(&writer, "POST", "/v1/namespaces/t/flush", json!({})).await;
    let (flushed_round_trips, _) = cold_cost(2).await;
    for id in 1..=40 {
        write(id).await;
    }
    // As a merge does. Slots that no manifest covers can only be found one after the other.
    let name = NamespaceName::parse("t").expect("a legal name");
    engine
        .admin()
        .write_manifest(&name)
        .await
        .expect("a manifest");
    let (round_trips, n_gets) = cold_cost(3).await;
    assert!(n_gets > 40, "the writes were flushed: {n_gets}");
    assert!(round_trips <= flushed_round_trips + 1, "{round_trips}");
}

#[tokio::test(start_paused = true)]
async fn cold_query_after_a_kill_pays_only_for_the_log() {
    let bucket: Arc<dyn Bucket> = Arc::new(ObjectBucket::memory());
    let writer = server_with(&bucket, 1, 0, None);
    fill(&writer).await;
    let cold_cost = async |rank_by: &serde_json::Value| {
        let body = json!({"rank_by": rank_by, "limit": 10, "include_attributes": true});
        let answer = ask(&server(&bucket, 2), "POST", "/v2/namespaces/t/query", body).await;
        let count = |name: &str| answer["performance"][name].as_u64().expect("a number");
        (count("round_trips"), count("store_bytes"))
    };
    let ranks = [
        json!(["vector", "ANN", vector(77)]),
        json!(["text", "BM25", "word7 common"]),
    ];
    let flushed_costs = [cold_cost(&ranks[0]).await, cold_cost(&ranks[1]).await];
    // The speculative run is then in each of its waves when the log has been read.
    for id in 0..32 {
        let rows = json!([{"id": 5_001 + id, "vector": vec![9; 128]}]);
        ask(
            &writer,
            "POST",
            "/v2/namespaces/t",
            json!({"upsert_rows": rows}),
        )
        .await;
        for (rank_by, (flushed_trips, flushed_bytes)) in ranks.iter().zip(flushed_costs) {
            let (round_trips, n_bytes) = cold_cost(rank_by).await;
            let case = format!(
                "{id}, {}: {round_trips} and {n_bytes}, flushed {flushed_trips} and {flushed_bytes}",
                rank_by[1]
            );
            assert!(round_trips <= flushed_trips + 2, "{case}");
            assert!(n_bytes <= flushed_bytes + (id + 1) * 4_096, "{case}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn warm_up_of_a_namespace_without_files_is_done_at_once() {
    let bucket: Arc<dyn Bucket> = Arc::new(ObjectBucket::memory());
    let app = server(&bucket, 1);
    ask(
        &app,
        "POST",
        "/v2/namespaces/t",
        json!({"upsert_rows": [{"id": 1}]}),
    )
    .await;
    let warm = ask(&app, "GET", "/v1/namespaces/t/hint_cache_warm", json!({})).await;
    assert_eq!(
        (&warm["done"], &warm["bytes_total"]),
        (&json!(true), &json!(0))
    );
}

#[tokio::test(start_paused = true)]
#[allow(clippy::disallowed_methods, reason = "the clock that is paused")]
async fn query_after_a_warm_up_makes_only_one_store_read() {
    let bucket: Arc<dyn Bucket> = Arc::new(ObjectBucket::memory());
    fill(&server(&bucket, 1)).await;
    let app = server(&bucket, 2);
    let path = "/v1/namespaces/t/hint_cache_warm";
    let first = ask(&app, "GET", path, json!({})).await;
    assert_eq!(
        (&first["done"], &first["bytes_ready"]),
        (&json!(false), &json!(0))
    );
    let mut last = first;
    while last["done"] == json!(false) {
        tokio::time::sleep(std::time::Duration::from_millis(WAVE_MS)).await;
        let next = ask(&app, "GET", path, json!({})).await;
        assert!(next["bytes_ready"].as_u64() >= last["bytes_ready"].as_u64());
        last = next;
    }
    assert_eq!(last["bytes_ready"], last["bytes_total"]);
    assert!(last["bytes_total"].as_u64() > Some(0));
    for rank in [
        json!(["vector", "ANN", vector(77)]),
        json!(["text", "BM25", "word7 common"]),
        json!(["n", "desc"]),
    ] {
        let body = json!({"rank_by": rank, "limit": 10, "filters": ["n", "Gt", 2], "include_attributes": true});
        let answer = ask(&app, "POST", "/v2/namespaces/t/query", body).await;
        let cost = &answer["performance"];
        assert_eq!(cost["store_gets"], 1, "{rank}: {cost}");
    }
}

#[tokio::test(start_paused = true)]
async fn query_reads_from_the_store_after_the_cache_was_purged() {
    let bucket: Arc<dyn Bucket> = Arc::new(ObjectBucket::memory());
    fill(&server(&bucket, 1)).await;
    let app = server(&bucket, 2);
    let body = |disable_cache| json!({"rank_by": ["vector", "ANN", vector(77)], "limit": 10, "disable_cache": disable_cache});
    let mut answers = Vec::new();
    for (disabled, purged, is_cold) in [
        (false, false, true),
        (false, false, false),
        (false, true, true),
        (false, false, false),
        (true, false, true),
        (true, false, true),
        (false, false, false),
    ] {
        if purged {
            let path = "/v1/namespaces/t/_debug/purge_cache";
            let done = ask(&app, "GET", path, json!({})).await;
            assert_eq!(done, json!({"status": "OK"}));
        }
        let mut answer = ask(&app, "POST", "/v2/namespaces/t/query", body(disabled)).await;
        let cost = &answer["performance"];
        let is_read = cost["store_gets"].as_u64() > Some(1);
        assert_eq!(is_read, is_cold, "{disabled} {purged}: {cost}");
        answers.push(answer["rows"].take());
    }
    assert!(answers.windows(2).all(|pair| pair[0] == pair[1]));
}

#[tokio::test]
async fn query_results_survive_a_corrupt_truncated_or_deleted_disk_cache() {
    let bucket: Arc<dyn Bucket> = Arc::new(ObjectBucket::memory());
    fill(&server_with(&bucket, 1, 0, None)).await;
    let query = |n: u64| {
        let rank = match n % 3 {
            0 => json!(["vector", "ANN", vector(n)]),
            1 => json!(["text", "BM25", format!("word{n} common")]),
            _ => json!(["n", "desc"]),
        };
        json!({"rank_by": rank, "limit": 5, "filters": ["n", "NotEq", n % 10], "include_attributes": ["text"]})
    };
    let rows = async |app: &Router, n: u64| {
        let answer = ask(app, "POST", "/v2/namespaces/t/query", query(n)).await;
        (answer["rows"].clone(), answer["performance"].clone())
    };
    let sound = server_with(&bucket, 2, 0, None);
    let folder = tempfile::tempdir().expect("a folder");
    let disk = CacheFolder::open(folder.path(), 512 << 20).await;
    let disk = Arc::new(disk.expect("it opens"));
    let app = server_with(&bucket, 3, 0, Some(Arc::clone(&disk) as Arc<dyn Disk>));
    for becomes in [
        "filled", "used", "damaged", "used", "cut", "used", "deleted", "used",
    ] {
        match becomes {
            "damaged" => {
                for path in file_paths(folder.path()) {
                    let mut bytes = std::fs::read(&path).expect("a file");
                    bytes
                        .iter_mut()
                        .skip(77)
                        .step_by(3_000)
                        .for_each(|byte| *byte ^= 4);
                    std::fs::write(&path, bytes).expect("it is written");
                }
            }
            "cut" => {
                for path in file_paths(folder.path()) {
                    std::fs::write(&path, "").expect("it is emptied");
                }
            }
            "deleted" => std::fs::remove_dir_all(folder.path()).expect("it is gone"),
            _ => {}
        }
        let mut from_disk = 0;
        for n in 0..30 {
            let (expected, (found, cost)) = (rows(&sound, n).await.0, rows(&app, n).await);
            assert_eq!(found, expected, "{becomes}, query {n}");
            from_disk += cost["disk_bytes"].as_u64().expect("a number");
        }
        assert!(from_disk > 0, "{becomes}: the disk is of no use");
        disk.written().await;
    }
}

#[tokio::test(start_paused = true)]
#[allow(clippy::disallowed_methods, reason = "the clock that is paused")]
async fn query_with_little_working_memory_reads_its_segments_in_turn_and_finds_the_same_rows() {
    const N_SEGMENTS: u64 = 6;
    let bucket: Arc<dyn Bucket> = Arc::new(ObjectBucket::memory());
    let server = |seed, query_bytes| {
        let mut options = EngineOptions {
            query_bytes,
            request_price_bytes: 64 << 10,
            ..EngineOptions::default()
        };
        options.compaction.enabled = false;
        app_over(engine_of(&bucket, seed, WAVE_MS, None, options), &[])
    };
    let writer = server(1, 1 << 30);
    for segment in 0..N_SEGMENTS {
        let row = |number| json!({"id": number * N_SEGMENTS + segment, "vector": vector(number + segment)});
        for batch in 0..4 {
            let rows = Vec::from_iter((batch * 250..(batch + 1) * 250).map(row));
            let body = json!({"upsert_rows": rows, "distance_metric": "euclidean_squared"});
            ask(&writer, "POST", "/v2/namespaces/t", body).await;
        }
        ask(&writer, "POST", "/v1/namespaces/t/flush", json!({})).await;
    }
    let exact =
        json!({"rank_by": ["vector", "kNN", vector(7)], "filters": ["id", "Gte", 0], "limit": 10});
    let export = json!({"rank_by": ["id", "asc"], "limit": 3_000, "include_attributes": true});
    for (seed, body) in [(2, exact), (4, export)] {
        let run = async |app: Router| {
            let began = tokio::time::Instant::now();
            let answer = ask(&app, "POST", "/v2/namespaces/t/query", body.clone()).await;
            let n_waves = began.elapsed().as_millis() as u64 / WAVE_MS;
            (answer["rows"].clone(), n_waves)
        };
        let (rows, n_waves) = run(server(seed, 1 << 30)).await;
        // The whole budget would hold all segments, and one query's share of it holds one.
        let (rows_in_turn, n_waves_in_turn) = run(server(seed + 1, 24 << 20)).await;
        assert_eq!(rows, rows_in_turn);
        assert!(
            n_waves_in_turn >= n_waves + N_SEGMENTS / 2,
            "{n_waves_in_turn} waves against {n_waves}"
        );
    }
}
