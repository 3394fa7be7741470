//! Runs of `elacsym maintain` beside work that must wait or outlasts each run, in virtual time.

use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicU16, Ordering};

use async_trait::async_trait;
use bytes::Bytes;
use elacsym_engine::config::ModelSettings;
use elacsym_engine::engine::{RunOptions, RunReport};
use elacsym_engine::lsm::erasure_rules::Deadline;
use elacsym_engine::runtime::clock::sleep_ms;
use elacsym_engine::store::local::LocalBucket;
use elacsym_engine::store::object::ObjectBucket;
use elacsym_engine::store::{Bucket, CreateOutcome, Layer, StoreError};
use elacsym_store::models::ModelEndpoint;
use parking_lot::Mutex;
use serde_json::{Value, json};

use crate::models::MODEL;
use crate::models::mock::vector_of;
use crate::rig::Rig;

const HOUR_MS: u64 = 3_600_000;
const DEADLINE_HOURS: u64 = 12;
const TIME_LIMIT_MS: u64 = 60_000;
/// The status for which the provider answers only after every run has ended.
const SILENCE: u16 = 504;

/// A provider that answers every call with one status.
#[derive(Debug)]
struct Provider(AtomicU16);

#[async_trait]
impl ModelEndpoint for Provider {
    async fn post(&self, body: Bytes) -> (u16, Vec<u8>) {
        let status = self.0.load(Ordering::SeqCst);
        if status == SILENCE {
            sleep_ms(HOUR_MS).await;
        }
        let request: Value = serde_json::from_slice(&body).expect("JSON");
        let texts = request["input"].as_array().expect("texts").iter();
        let results = texts.enumerate().map(|(index, text)| {
            json!({"index": index, "embedding": vector_of(text.as_str().expect("a text"))})
        });
        let response = json!({"data": Value::from_iter(results)});
        (status, response.to_string().into_bytes())
    }
}

/// A store in which the creation of chosen objects outlasts every run, and then fails.
#[derive(Debug)]
struct StallingBucket {
    inner: ObjectBucket,
    stalled_prefixes: Mutex<Vec<String>>,
}

#[async_trait]
impl Layer for StallingBucket {
    fn wrapped(&self) -> &dyn Bucket {
        &self.inner
    }

    async fn on_create(&self, key: &str, bytes: Bytes) -> Result<CreateOutcome, StoreError> {
        let prefixes = self.stalled_prefixes.lock().clone();
        if prefixes.iter().any(|prefix| key.starts_with(prefix)) {
            sleep_ms(HOUR_MS).await;
            return Err(StoreError::determinate("create", key, "timed out"));
        }
        self.inner.create(key, bytes).await
    }
}

/// A server that scales to zero, with an erasure deadline.
struct Deployment {
    rig: Rig,
    bucket: Arc<StallingBucket>,
    provider: Arc<Provider>,
}

fn upsert(ids: impl IntoIterator<Item = u64>) -> Value {
    let row = |id| json!({"id": id, "text": format!("text {id}")});
    json!({"upsert_rows": Value::from_iter(ids.into_iter().map(row))})
}

async fn maintain(rig: &mut Rig) -> RunReport {
    let options = RunOptions {
        time_limit_ms: TIME_LIMIT_MS,
        sweep_interval_ms: HOUR_MS,
    };
    let job = rig.another();
    let report = job.engine.jobs().run_once(options).await.expect("a run");
    job.engine.finish().await;
    report
}

impl Deployment {
    fn new() -> Self {
        let provider = Arc::new(Provider(AtomicU16::new(200)));
        let bucket = Arc::new(StallingBucket {
            inner: ObjectBucket::memory(),
            stalled_prefixes: Mutex::default(),
        });
        let total_ms = DEADLINE_HOURS * HOUR_MS;
        let rig = Rig::on(Arc::clone(&bucket) as _, |options| {
            options.scales_to_zero = true;
            options.erasure_deadline = Some(Deadline { total_ms });
            options.history_ms = total_ms / 6;
            options.gc.undelete_grace_ms = total_ms / 2;
            options.compaction.policy.fan_in = 2;
            options.backup.interval_ms = HOUR_MS;
            options.backup.prefix = "idle".to_owned();
            options.model_endpoint = Some(Arc::clone(&provider) as _);
            options.models = vec![ModelSettings {
                name: MODEL.to_owned(),
                dims: 8,
                retry_max_tries: 1,
                request_timeout_ms: 2 * HOUR_MS,
                ..ModelSettings::default()
            }];
        });
        Self {
            rig,
            bucket,
            provider,
        }
    }

    /// Creates a namespace with so many segments, and returns the prefix of their keys.
    async fn create(&self, name: &str, n_segments: u64) -> String {
        let earlier_keys = self.rig.keys("/genesis").await;
        self.rig.write_to(name, upsert(1..=10)).await;
        for number in 0..n_segments {
            let first_id = 20 + 10 * number;
            let rows = upsert(first_id..first_id + 10);
            self.rig.write_to(name, rows).await;
            self.rig.post(&format!("/v1/namespaces/{name}/flush")).await;
        }
        let mut keys = self.rig.keys("/genesis").await.into_iter();
        let genesis = keys.find(|key| !earlier_keys.contains(key));
        genesis.expect("a new namespace").replace("genesis", "seg/")
    }

    async fn add_embedding(&self, name: &str) {
        let schema = json!({"schema": {"text": {"type": "string", "embed": MODEL}}});
        self.rig.write_to(name, schema).await;
    }

    async fn embedding(&self, name: &str) -> Value {
        let path = format!("/v1/namespaces/{name}/embeddings");
        self.rig.get(&path).await["embeddings"][0].take()
    }

    fn stall(&self, prefix: String) {
        self.bucket.stalled_prefixes.lock().push(prefix);
    }

    /// Makes every other kind of work due, and requires the hourly runs of one deadline to do it. Returns their reports.
    async fn check_other_work_is_done(&mut self) -> Vec<RunReport> {
        let erased_prefix = self.create("s", 1).await;
        let erased_keys = self.rig.keys(&erased_prefix).await;
        self.rig.write_to("s", json!({"deletes": [1]})).await;
        let deleted_prefix = self.create("deleted", 1).await;
        let path = "/v2/namespaces/deleted";
        self.rig.ok("DELETE", path, Value::Null).await;
        self.create("merged", 2).await;
        // A server with background work leaves no hint here, so only a sweep finds this namespace.
        let server = (self.rig).another_with(|options| options.scales_to_zero = false);
        server.write_to("idle", upsert([1])).await;
        let mut reports = Vec::new();
        for _ in 0..DEADLINE_HOURS {
            self.rig.clock.advance_ms(HOUR_MS);
            reports.push(maintain(&mut self.rig).await);
        }
        let keys = self.rig.keys(&erased_prefix).await;
        assert!(!erased_keys.is_empty());
        assert!(
            !erased_keys.iter().any(|key| keys.contains(key)),
            "{reports:?}"
        );
        assert_eq!(self.rig.keys(&deleted_prefix).await, [""; 0]);
        let backups = self.rig.get("/v1/namespaces/idle/backups").await;
        assert_eq!(backups["backups"][0]["rows"], 1, "{backups}");
        assert!(reports.iter().any(|report| report.merges > 0));
        reports
    }
}

#[tokio::test(start_paused = true)]
async fn backfill_that_must_wait_yields_and_goes_on_in_a_later_run() {
    for status in [503, 429] {
        let mut deployment = Deployment::new();
        deployment.create("t", 0).await;
        deployment.add_embedding("t").await;
        deployment.provider.0.store(status, Ordering::SeqCst);
        for report in deployment.check_other_work_is_done().await {
            assert!(!report.is_out_of_time, "{report:?}");
            assert!(report.failures.is_empty() && report.missed_deadlines.is_empty());
            assert_eq!(report.waiting_backfills.len(), 1);
        }
        let error = deployment.embedding("t").await["error"].to_string();
        assert!(error.contains("waiting for the next run"), "{error}");
        deployment.provider.0.store(200, Ordering::SeqCst);
        let report = maintain(&mut deployment.rig).await;
        assert!(!report.has_swept && report.waiting_backfills.is_empty());
        assert_eq!(deployment.embedding("t").await["backfill"], "complete");
    }
}

#[tokio::test(start_paused = true)]
async fn backfills_that_outlast_every_run_stop_no_other_work() {
    let mut deployment = Deployment::new();
    // More than a run handles at once.
    for number in 0..9 {
        let name = format!("a{number}");
        deployment.create(&name, 0).await;
        deployment.add_embedding(&name).await;
    }
    deployment.provider.0.store(SILENCE, Ordering::SeqCst);
    for report in deployment.check_other_work_is_done().await {
        assert!(report.is_out_of_time && report.has_swept, "{report:?}");
        assert!(report.missed_deadlines.is_empty(), "{report:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn merge_that_outlasts_every_run_stops_no_other_work() {
    let mut deployment = Deployment::new();
    let prefix = deployment.create("a", 2).await;
    deployment.stall(prefix);
    deployment.create("t", 0).await;
    deployment.add_embedding("t").await;
    let reports = deployment.check_other_work_is_done().await;
    assert!(reports.iter().all(|report| report.is_out_of_time));
    assert_eq!(deployment.embedding("t").await["backfill"], "complete");
}

#[tokio::test(start_paused = true)]
async fn flush_that_outlasts_every_run_stops_no_other_work_and_misses_its_own_deadline() {
    let mut deployment = Deployment::new();
    let prefix = deployment.create("a", 0).await;
    deployment.stall(prefix);
    let mut reports = deployment.check_other_work_is_done().await;
    let last_report = reports.pop().expect("a report");
    for report in reports {
        assert!(report.missed_deadlines.is_empty(), "{report:?}");
    }
    let [error] = &last_report.missed_deadlines[..] else {
        panic!("{last_report:?}");
    };
    assert!(error.message().contains("namespace `a`"), "{error}");
    deployment.bucket.stalled_prefixes.lock().clear();
    let report = maintain(&mut deployment.rig).await;
    assert!(report.missed_deadlines.is_empty() && report.flushes == 1);
}

#[tokio::test(start_paused = true)]
async fn backfill_that_begins_or_resumes_without_a_write_needs_no_sweep() {
    let mut deployment = Deployment::new();
    deployment.create("t", 1).await;
    let check_next_run = async |deployment: &mut Deployment, name: &str| {
        assert_eq!(deployment.embedding(name).await["backfill"], "running");
        let report = maintain(&mut deployment.rig).await;
        assert!(!report.has_swept, "{report:?}");
        assert_eq!(deployment.embedding(name).await["backfill"], "complete");
        // The backfill's own writes have left a hint.
        maintain(&mut deployment.rig).await;
        assert_eq!(maintain(&mut deployment.rig).await.namespaces, 0);
    };
    assert!(maintain(&mut deployment.rig).await.has_swept);
    deployment.add_embedding("t").await;
    let snapshot = json!({"name": "running"});
    deployment.rig.ok("POST", "snapshots", snapshot).await;
    check_next_run(&mut deployment, "t").await;

    deployment.rig.post("snapshots/running/restore").await;
    check_next_run(&mut deployment, "t").await;

    deployment.rig.post("snapshots/running/restore").await;
    let branch = json!({"branch_from_namespace": "t"});
    deployment.rig.write_to("b", branch).await;
    let path = "embeddings/embed_text";
    let pause = json!({"backfill": "paused"});
    deployment.rig.ok("PATCH", path, pause).await;
    check_next_run(&mut deployment, "b").await;

    let resume = json!({"backfill": "running"});
    deployment.rig.ok("PATCH", path, resume).await;
    check_next_run(&mut deployment, "t").await;
}

#[tokio::test(start_paused = true)]
async fn index_that_a_change_of_the_schema_needs_is_built_without_a_sweep() {
    let mut deployment = Deployment::new();
    deployment.create("t", 1).await;
    let rig = &mut deployment.rig;
    assert!(maintain(rig).await.has_swept);
    let old_indexes = rig.keys(".idx").await;
    let schema = json!({"text": {"type": "string", "full_text_search": true}});
    rig.ok("POST", "schema", schema).await;
    assert_eq!(rig.keys(".idx").await, old_indexes);
    assert!(!maintain(rig).await.has_swept);
    assert_ne!(rig.keys(".idx").await, old_indexes);
}

#[tokio::test]
async fn command_fails_once_if_runs_were_too_rare_for_the_deadline() {
    let folder = tempfile::tempdir().expect("a folder");
    let bucket = LocalBucket::open(folder.path()).await.expect("a store");
    // The rig's clock is more than a deadline behind that of the command.
    let mut rig = Rig::on(Arc::new(bucket), |options| options.scales_to_zero = true);
    rig.write(upsert(1..=2)).await;
    assert!(maintain(&mut rig).await.has_swept);
    rig.write(json!({"deletes": [1]})).await;
    let mut command = Command::new(env!("CARGO_BIN_EXE_elacsym"));
    command.args(["maintain", "--sweep-every", "0s", "--storage-url"]);
    command.arg(folder.path());
    command.env("ELACSYM_RETENTION__ERASURE_DEADLINE", "30d");
    let output = command.output().expect("it starts");
    let error = String::from_utf8_lossy(&output.stderr);
    assert_eq!(output.status.code(), Some(1), "{output:?}");
    assert!(
        error.contains("erasure is behind its deadline: namespace `t` was overdue"),
        "{error}"
    );
    let output = command.output().expect("it starts");
    assert!(output.status.success(), "{output:?}");
}
