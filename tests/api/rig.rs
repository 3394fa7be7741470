//! A server with a manual clock on a store that outlives it, for tests of one namespace, `t`.

use std::path::Path;
use std::sync::Arc;

use axum::Router;
use elacsym_engine::engine::fsck::{self, Finding};
use elacsym_engine::engine::{Engine, EngineOptions, World};
use elacsym_engine::runtime::{ComputePool, ManualClock, SeededEntropy};
use elacsym_engine::store::Bucket;
use elacsym_engine::store::count::CountingLayer;
use elacsym_engine::store::object::ObjectBucket;
use elacsym_engine::telemetry::Metrics;
use elacsym_engine::types::Timestamp;
use serde_json::{Value, json};

use super::objects::read_all;
use super::{app_over, request, send};

/// The start of every test, in Unix seconds: 2026-01-01.
pub(super) const START: u64 = 1_767_225_600;

/// The time from [`START`] until all stores of [`Rig::load_golden`] were written.
pub(super) const GOLDEN_DELAY_MS: u64 = 375 * 86_400_000;

/// A clock that stands at [`START`].
pub(super) fn starting_clock() -> Arc<ManualClock> {
    Arc::new(ManualClock::new(Timestamp(START as i64 * 1_000)))
}

pub(super) struct Rig {
    pub(super) app: Router,
    pub(super) engine: Engine,
    pub(super) store: Arc<CountingLayer>,
    pub(super) clock: Arc<ManualClock>,
    pub(super) metrics: Arc<Metrics>,
    options: EngineOptions,
    seed: u64,
}

impl Rig {
    pub(super) fn new() -> Self {
        Self::with(|_| {})
    }

    pub(super) fn with(change: impl FnOnce(&mut EngineOptions)) -> Self {
        Self::on(Arc::new(ObjectBucket::memory()), change)
    }

    pub(super) fn on(bucket: Arc<dyn Bucket>, change: impl FnOnce(&mut EngineOptions)) -> Self {
        let mut options = EngineOptions {
            result_cache_bytes: 32 << 20,
            ..EngineOptions::default()
        };
        change(&mut options);
        Self::start(
            Arc::new(CountingLayer::new(bucket)),
            starting_clock(),
            options,
            1,
        )
    }

    fn start(
        store: Arc<CountingLayer>,
        clock: Arc<ManualClock>,
        options: EngineOptions,
        seed: u64,
    ) -> Self {
        let metrics = Arc::new(Metrics::new().expect("metrics"));
        let world = World {
            bucket: Arc::clone(&store) as _,
            disk: None,
            clock: Arc::clone(&clock) as _,
            entropy: Arc::new(SeededEntropy::new(seed)),
            compute: Arc::new(ComputePool::inline()),
            metrics: Arc::clone(&metrics),
        };
        let engine = Engine::new(world, options.clone());
        Self {
            app: app_over(engine.clone(), &[]),
            engine,
            store,
            clock,
            metrics,
            options,
            seed,
        }
    }

    /// Fills the empty store with one of an older format level, which `tests/golden/namespace/v1.md` describes.
    pub(super) async fn load_golden(&self, name: &str) {
        self.clock.advance_ms(GOLDEN_DELAY_MS);
        for (key, bytes) in read_all(&Path::new("tests/golden/namespace/v1").join(name)) {
            self.store.put(&key, bytes.into()).await.expect("a put");
        }
    }

    /// Starts a cold server on the same store and clock.
    pub(super) fn another(&mut self) -> Self {
        self.another_with(|_| {})
    }

    pub(super) fn another_with(&mut self, change: impl FnOnce(&mut EngineOptions)) -> Self {
        let mut options = self.options.clone();
        change(&mut options);
        self.seed += 1_000_003;
        let seed = self.seed.wrapping_mul(31) % (1 << 40);
        Self::start(
            Arc::clone(&self.store),
            Arc::clone(&self.clock),
            options,
            seed,
        )
    }

    pub(super) async fn restart(&mut self) {
        self.engine.finish().await;
        *self = self.another();
    }

    /// Sends a request. A path without a leading slash is below `/v1/namespaces/t/`.
    pub(super) async fn call(&self, method: &str, path: &str, body: Value) -> (u16, Value) {
        let path = match path.starts_with('/') {
            true => path.to_owned(),
            false => format!("/v1/namespaces/t/{path}"),
        };
        let body = if body.is_null() {
            String::new()
        } else {
            body.to_string()
        };
        let (status, _, answer) = send(&self.app, request(method, &path, body)).await;
        (status.as_u16(), answer)
    }

    pub(super) async fn ok(&self, method: &str, path: &str, body: Value) -> Value {
        let (status, answer) = self.call(method, path, body.clone()).await;
        assert!(
            matches!(status, 200 | 202),
            "{method} {path} {:.300}: {status} {answer}",
            body.to_string()
        );
        answer
    }

    pub(super) async fn get(&self, path: &str) -> Value {
        self.ok("GET", path, Value::Null).await
    }

    pub(super) async fn post(&self, path: &str) -> Value {
        self.ok("POST", path, Value::Null).await
    }

    /// Expects an error with this status whose message contains `part`.
    pub(super) async fn refused(
        &self,
        method: &str,
        path: &str,
        body: Value,
        status: u16,
        part: &str,
    ) {
        let (found, answer) = self.call(method, path, body.clone()).await;
        let is_named = answer["error"]
            .as_str()
            .is_some_and(|error| error.contains(part));
        assert!(
            found == status && is_named,
            "{method} {path} {body}: {found} {answer}"
        );
    }

    pub(super) async fn write(&self, body: Value) -> Value {
        self.ok("POST", WRITE, body).await
    }

    pub(super) async fn query(&self, body: Value) -> Value {
        self.ok("POST", QUERY, body).await
    }

    pub(super) async fn ids(&self, body: Value) -> Vec<u64> {
        ids(&self.query(body).await)
    }

    pub(super) async fn all_ids(&self) -> Vec<u64> {
        self.ids(json!({"rank_by": ["id", "asc"], "limit": 10_000}))
            .await
    }

    /// All documents of a namespace.
    pub(super) async fn documents(&self, name: &str) -> Value {
        let all = json!({"rank_by": ["id", "asc"], "limit": 10_000, "include_attributes": true});
        self.ok("POST", &format!("/v2/namespaces/{name}/query"), all)
            .await["rows"]
            .take()
    }

    pub(super) async fn write_to(&self, name: &str, body: Value) -> Value {
        self.ok("POST", &format!("/v2/namespaces/{name}"), body)
            .await
    }

    /// The keys of the store that contain `part`.
    pub(super) async fn keys(&self, part: &str) -> Vec<String> {
        let listed = self.store.list("", None, None).await.expect("a listing");
        listed
            .into_iter()
            .map(|object| object.key)
            .filter(|key| key.contains(part))
            .collect()
    }

    /// Collects all garbage, as `elacsym gc` does, often enough for a chain of branches. Then requires a clean `fsck`.
    pub(super) async fn collect(&mut self) {
        for _ in 0..5 {
            self.engine.admin().reap(false).await.expect("reaps");
            for name in self
                .engine
                .list("", None, 1_000)
                .await
                .expect("names")
                .names
            {
                self.engine
                    .admin()
                    .collect(&name, false)
                    .await
                    .expect("collects");
            }
        }
        self.restart().await;
        assert_eq!(self.findings().await, Vec::<String>::new());
    }

    /// The faults and orphans that `fsck` finds.
    pub(super) async fn findings(&self) -> Vec<String> {
        let mut found = Vec::new();
        let mut tell = |finding: &Finding| {
            // The rig starts its engine without the check that creates `STORE`.
            let is_expected = match finding {
                Finding::Missing { object, .. } => object == "STORE",
                other => matches!(other, Finding::Skipped { .. }),
            };
            found.extend((!is_expected).then(|| format!("{finding:?}")))
        };
        let checked = fsck::check(
            Arc::clone(&self.store) as _,
            Arc::clone(&self.clock) as _,
            Arc::new(SeededEntropy::new(1)),
            None,
            &mut tell,
        );
        checked.await.expect("the store answers");
        found
    }

    /// Runs `check` with the rows in the tail, in a replayed log, in a segment and after a merge, which purges soft deletes.
    pub(super) async fn in_every_place(&mut self, check: impl AsyncFn(&Self)) {
        check(self).await;
        self.restart().await;
        check(self).await;
        self.post("flush").await;
        check(self).await;
        self.post("compact").await;
        self.restart().await;
        check(self).await;
    }

    /// Compacts, requires that this builds a vector index, and restarts.
    pub(super) async fn compact_into_vector_index(&mut self) {
        self.post("compact").await;
        self.restart().await;
        assert!(!self.keys(".vix").await.is_empty(), "no vector index");
    }

    /// The value of a metric series.
    pub(super) fn metric(&self, series: &str) -> f64 {
        let text = self.metrics.render();
        let value = text
            .lines()
            .find_map(|line| line.strip_prefix(series)?.strip_prefix(' '));
        value.expect(series).parse().expect("a number")
    }
}

/// Keeps no history, in small log blocks, and merges and collects only on request.
pub(super) fn forgetful(options: &mut EngineOptions) {
    (
        options.history_ms,
        options.keep_blocks,
        options.rotation.slots_max,
    ) = (0, 0, 4);
    (options.gc.enabled, options.compaction.enabled) = (false, false);
}

pub(super) const WRITE: &str = "/v2/namespaces/t";
pub(super) const QUERY: &str = "/v2/namespaces/t/query";

pub(super) fn ids(answer: &Value) -> Vec<u64> {
    let rows = answer["rows"].as_array().expect("rows");
    rows.iter()
        .map(|row| row["id"].as_u64().expect("a numeric id"))
        .collect()
}

/// Whether `found` has everything in `expected`; objects may have more fields.
pub(super) fn includes(found: &Value, expected: &Value) -> bool {
    match (found, expected) {
        (Value::Object(found), Value::Object(expected)) => expected
            .iter()
            .all(|(name, value)| found.get(name).is_some_and(|found| includes(found, value))),
        (Value::Array(found), Value::Array(expected)) => {
            found.len() == expected.len()
                && found
                    .iter()
                    .zip(expected)
                    .all(|(found, expected)| includes(found, expected))
        }
        (Value::Number(found), Value::Number(expected)) => found
            .as_f64()
            .zip(expected.as_f64())
            .is_some_and(|(found, expected)| (found - expected).abs() < 1e-3),
        _ => found == expected,
    }
}

#[track_caller]
pub(super) fn assert_includes(found: &Value, expected: Value) {
    assert!(
        includes(found, &expected),
        "expected {expected}\nfound {found}"
    );
}
