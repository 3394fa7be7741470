//! The requests that small namespaces make of a remote store: `benches/run tenants` at a small size.

use std::sync::Arc;

use axum::Router;
use elacsym_engine::engine::Engine;
use elacsym_engine::store::Bucket;
use elacsym_engine::store::cache::{CacheFolder, Disk};
use elacsym_engine::store::count::{CountingLayer, StoreCounts};
use elacsym_engine::store::object::ObjectBucket;
use elacsym_engine::types::NamespaceName;
use serde_json::{Value, json};

use super::app_over;
use super::cold::{WAVE_MS, engine_with};
use super::text::ask;

const DIMS: u64 = 256;

fn scrambled(number: u64) -> u64 {
    let product = (number + 1).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    (product ^ (product >> 31)).wrapping_mul(0xbf58_476d_1ce4_e5b9) >> 16
}

fn vector(id: u64) -> Vec<f64> {
    let value = |at: u64| (scrambled(id * DIMS + at) % 2_001) as f64 / 1_001.0 - 1.0;
    (0..DIMS).map(value).collect()
}

fn words(id: u64, n_words: u64) -> String {
    let word = |at: u64| format!("word{}", scrambled(id * 1_000 + at) % 5_000);
    Vec::from_iter((0..n_words).map(word)).join(" ")
}

struct Server {
    engine: Engine,
    app: Router,
    store: Arc<CountingLayer>,
}

impl Server {
    fn new(bucket: &Arc<dyn Bucket>, seed: u64, disk: Option<Arc<dyn Disk>>) -> Self {
        let store = Arc::new(CountingLayer::new(Arc::clone(bucket)));
        let engine = engine_with(&(Arc::clone(&store) as _), seed, WAVE_MS, disk);
        let app = app_over(engine.clone(), &[]);
        Self { engine, app, store }
    }

    /// Returns the store requests of an API request, with those of the work that follows it.
    async fn cost(&self, path: &str, body: Value) -> StoreCounts {
        let before = self.store.snapshot();
        ask(&self.app, "POST", path, body).await;
        elacsym_engine::runtime::clock::sleep_ms(20 * WAVE_MS).await;
        self.store.snapshot() - before
    }

    async fn write(&self, ids: std::ops::Range<u64>) -> StoreCounts {
        let row = |id| json!({"id": format!("{:032x}", scrambled(id)), "vector": vector(id), "text": words(id, 95)});
        let body = json!({
            "upsert_rows": Vec::from_iter(ids.map(row)),
            "distance_metric": "cosine_distance",
            "schema": {"text": {"type": "string", "full_text_search": true}},
        });
        self.cost("/v2/namespaces/t", body).await
    }

    async fn search(&self, number: u64) -> StoreCounts {
        let ranks = [
            json!(["vector", "ANN", vector(1_000_000 + number)]),
            json!(["text", "BM25", words(1_000_000 + number, 3)]),
        ];
        let queries =
            ranks.map(|rank| json!({"rank_by": rank, "limit": 10, "include_attributes": ["text"]}));
        let body = json!({"queries": queries, "rerank_by": ["RRF"], "limit": 10});
        self.cost("/v2/namespaces/t/query", body).await
    }

    fn close(&self) {
        assert_eq!(self.engine.jobs().close_idle(0), 1);
    }
}

/// Returns a bucket with a flushed namespace, and the size of its segments.
async fn filled_bucket(n_rows: u64) -> (Arc<dyn Bucket>, u64) {
    let bucket: Arc<dyn Bucket> = Arc::new(ObjectBucket::memory());
    let writer = Server::new(&bucket, 1, None);
    for start in (0..n_rows).step_by(125) {
        writer.write(start..n_rows.min(start + 125)).await;
    }
    writer.cost("/v1/namespaces/t/flush", json!({})).await;
    let stats = ask(&writer.app, "GET", "/v1/namespaces/t/stats", json!({})).await;
    let bytes = |name: &str| stats["segments"][name].as_u64().expect("a size");
    (bucket, bytes("document_bytes") + bytes("index_bytes"))
}

#[tokio::test(start_paused = true)]
async fn new_server_reads_a_small_namespace_once_and_without_a_listing() {
    for n_rows in [50, 1_000, 4_000] {
        let (bucket, stored_bytes) = filled_bucket(n_rows).await;
        let server = Server::new(&bucket, 2, None);
        let first = server.search(0).await;
        assert_eq!(first.list, 0, "{n_rows} rows: {first:?}");
        assert!(
            n_rows > 1_000 || first.requests() <= 10,
            "{n_rows} rows: {first:?}"
        );
        for number in 1..40 {
            server.search(number).await;
        }
        let last = server.search(40).await;
        assert_eq!(last.requests(), 1, "{n_rows} rows: {last:?}");
        let read_bytes = server.store.snapshot().read_bytes;
        assert!(
            2 * read_bytes <= 3 * stored_bytes,
            "{n_rows} rows: {read_bytes} of {stored_bytes} bytes"
        );
    }
}

#[tokio::test(start_paused = true)]
async fn first_search_in_a_vector_index_fetches_no_index_file_of_a_small_segment_whole() {
    const SEGMENT_ROWS: u64 = 2_750;
    let bucket: Arc<dyn Bucket> = Arc::new(ObjectBucket::memory());
    let writer = Server::new(&bucket, 1, None);
    for end in (1..=3 * SEGMENT_ROWS / 125).map(|n_writes| 125 * n_writes) {
        writer.write(end - 125..end).await;
        if end % SEGMENT_ROWS == 0 {
            writer.cost("/v1/namespaces/t/flush", json!({})).await;
        }
    }
    let name = NamespaceName::parse("t").expect("a name");
    writer.engine.compact(&name, true).await.expect("an index");
    let objects = bucket.list("ns/", None, None).await.expect("a listing");
    let sizes = |suffix: &str| {
        let files = objects.iter().filter(|object| object.key.ends_with(suffix));
        Vec::from_iter(files.map(|object| object.size_bytes))
    };
    let segment_sizes = sizes(".idx");
    let is_small = |n_bytes: &u64| (1 << 20..2 << 20).contains(n_bytes);
    assert!(segment_sizes.iter().all(is_small), "{segment_sizes:?}");
    let vector_index_bytes: u64 = sizes(".vix").iter().sum();
    assert!(segment_sizes.len() == 3 && vector_index_bytes > 0);

    let server = Server::new(&bucket, 2, None);
    let before = server.store.snapshot();
    let body = json!({"rank_by": ["vector", "ANN", vector(0)], "limit": 1});
    ask(&server.app, "POST", "/v2/namespaces/t/query", body).await;
    let read_bytes = (server.store.snapshot() - before).read_bytes;
    let segment_bytes: u64 = segment_sizes.iter().sum();
    assert!(
        read_bytes < vector_index_bytes + segment_bytes * 2 / 3,
        "{read_bytes} of {vector_index_bytes} and {segment_sizes:?}"
    );
}

#[tokio::test(start_paused = true)]
async fn first_query_after_a_kill_is_answered_before_any_file_is_fetched_whole() {
    let (bucket, _) = filled_bucket(4_000).await;
    let writer = Server::new(&bucket, 2, None);
    // The candidates are scattered, so one query pays for the whole file of documents.
    let rank_by = json!(["vector", "ANN", vector(1_000_000)]);
    let body = json!({"rank_by": rank_by, "limit": 10, "include_attributes": ["text"]});
    // With a long log, the speculative run ends before the log is read, and is then discarded.
    for id in 4_000..4_040 {
        writer.write(id..id + 1).await;
        let server = Server::new(&bucket, 3, None);
        let answer = ask(&server.app, "POST", "/v2/namespaces/t/query", body.clone()).await;
        let own_bytes = &answer["performance"]["store_bytes"];
        let answered_bytes = server.store.snapshot().read_bytes;
        assert!(
            Some(answered_bytes) <= own_bytes.as_u64(),
            "row {id}: {answered_bytes} bytes, of which the query read {own_bytes}"
        );
        elacsym_engine::runtime::clock::sleep_ms(20 * WAVE_MS).await;
        let later_bytes = server.store.snapshot().read_bytes - answered_bytes;
        assert!(later_bytes > 0, "row {id}: no file was fetched whole");
    }
}

#[tokio::test(start_paused = true)]
async fn closed_namespace_is_queried_with_one_read_and_written_with_one_more_write() {
    let (bucket, _) = filled_bucket(125).await;
    let server = Server::new(&bucket, 2, None);
    server.search(0).await;
    for number in 1..=10 {
        server.close();
        let query = server.search(number).await;
        assert_eq!(query.requests(), 1, "{query:?}");
        server.close();
        let write = server.write(200 + 5 * number..205 + 5 * number).await;
        assert_eq!((write.create, write.requests()), (1, 2), "{write:?}");
        // The new slot, its anchor, and the end of the log.
        server.close();
        let query = server.search(number).await;
        assert_eq!(query.requests(), 3, "{query:?}");
    }
}

#[tokio::test]
async fn namespace_larger_than_memory_is_read_once_with_a_disk_cache() {
    let (bucket, stored_bytes) = filled_bucket(1_000).await;
    let folder = tempfile::tempdir().expect("a folder");
    let disk = CacheFolder::open(folder.path(), 256 << 20).await;
    let server = Server::new(&bucket, 2, Some(Arc::new(disk.expect("a disk cache"))));
    for number in 0..5 {
        server.search(number).await;
    }
    let read_bytes = server.store.snapshot().read_bytes;
    assert!(
        2 * read_bytes <= 3 * stored_bytes,
        "{read_bytes} of {stored_bytes} bytes"
    );
}
