//! The deadline of erasure beside snapshots, backups, branches and undos, and the start of the history that a cut leaves.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use elacsym_engine::engine::RunOptions;
use elacsym_engine::format::wal;
use elacsym_engine::lsm::erasure_rules::Deadline;
use elacsym_engine::store::Bucket;
use parquet::arrow::arrow_reader::ParquetRecordBatchReaderBuilder;
use serde_json::{Value, json};

use super::{Server, all_rows, upsert};
use crate::rig::{QUERY, Rig, assert_includes, forgetful};
use crate::stall::Stall;

const HOUR_MS: u64 = 3_600_000;
const DEADLINE_HOURS: u64 = 12;
/// A value that only the attribute `user` of document 1 has.
pub(super) const SECRET: &str = "secret-of-ann";

pub(super) fn secret_and_other() -> Value {
    json!({"upsert_rows": [{"id": 1, "user": SECRET}, {"id": 2, "user": "bob"}]})
}

/// The keys of the objects that hold a text, in their bytes or in their rows.
pub(super) async fn objects_with(rig: &Rig, text: &str) -> Vec<String> {
    let mut keys = Vec::new();
    for key in rig.keys("").await {
        let object = rig.store.get(&key).await.expect("a read");
        let Some(bytes) = object.into_bytes() else {
            continue;
        };
        let mut contents = String::from_utf8_lossy(&bytes).into_owned();
        if bytes.starts_with(b"PAR1") {
            let reader = ParquetRecordBatchReaderBuilder::try_new(bytes).expect("Parquet");
            for batch in reader.build().expect("a reader") {
                contents += &format!("{:?}", batch.expect("rows"));
            }
        } else if key.contains("/wal/") && !wal::is_erased(&bytes) {
            contents += &format!("{:?}", wal::decode(&key, &bytes).expect("a slot"));
        }
        if contents.contains(text) {
            keys.push(key);
        }
    }
    keys
}

fn rig_with_deadline() -> Rig {
    Rig::with(|options| {
        let total_ms = DEADLINE_HOURS * HOUR_MS;
        options.erasure_deadline = Some(Deadline { total_ms });
        options.history_ms = total_ms / 6;
        options.scales_to_zero = true;
        options.vector_index.min_rows = 2;
    })
}

/// Lets some hours pass, with a run of `maintain` after each.
async fn maintain_hourly(rig: &mut Rig, n_hours: u64) {
    for _ in 0..n_hours {
        rig.clock.advance_ms(HOUR_MS);
        let options = RunOptions {
            time_limit_ms: HOUR_MS,
            sweep_interval_ms: HOUR_MS,
        };
        let job = rig.another();
        let report = job.engine.jobs().run_once(options).await.expect("a run");
        job.engine.finish().await;
        assert!(report.failures.is_empty(), "{report:?}");
    }
}

/// The requests that make a snapshot, a backup, a branch and a copy of `t`.
fn holder_requests(name: &str) -> [(String, Value); 4] {
    [
        ("snapshots".to_owned(), json!({"name": name})),
        ("backups".to_owned(), json!({"name": name})),
        (
            format!("/v2/namespaces/{name}-branch"),
            json!({"branch_from_namespace": "t"}),
        ),
        (
            format!("/v2/namespaces/{name}-copy"),
            json!({"copy_from_namespace": "t"}),
        ),
    ]
}

#[tokio::test(start_paused = true)]
async fn value_that_died_before_a_holder_was_made_leaves_by_the_deadline() {
    for death in [
        json!({"deletes": [1]}),
        json!({"patch_rows": [{"id": 1, "user": "nobody"}]}),
        json!({"schema": {"user": {"drop": true}}}),
    ] {
        for (path, body) in holder_requests("kept") {
            let mut rig = rig_with_deadline();
            rig.write(secret_and_other()).await;
            rig.post("flush").await;
            rig.write(death.clone()).await;
            rig.ok("POST", &path, body).await;
            // The history still has the value, and so the search can find it.
            assert_ne!(objects_with(&rig, SECRET).await, [""; 0]);
            let documents = rig.documents("t").await;
            maintain_hourly(&mut rig, DEADLINE_HOURS).await;
            assert_eq!(objects_with(&rig, SECRET).await, [""; 0], "{death} {path}");
            assert_eq!(rig.documents("t").await, documents);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn merge_base_that_a_merge_renews_has_no_value_that_the_branch_deleted_before() {
    let mut rig = rig_with_deadline();
    rig.write(upsert([3])).await;
    rig.write_to("draft", json!({"branch_from_namespace": "t"}))
        .await;
    rig.write_to("draft", secret_and_other()).await;
    rig.post("/v1/namespaces/draft/flush").await;
    rig.write_to("draft", json!({"deletes": [1]})).await;
    rig.ok("POST", "merge", json!({"from": "draft"})).await;
    maintain_hourly(&mut rig, DEADLINE_HOURS).await;
    assert_eq!(objects_with(&rig, SECRET).await, [""; 0]);
    assert_eq!(rig.all_ids().await, [2, 3]);
}

#[tokio::test(start_paused = true)]
async fn scheduled_backup_has_no_value_that_was_deleted_before() {
    let mut rig = rig_with_deadline().another_with(|options| {
        options.backup.interval_ms = HOUR_MS;
        options.backup.keep = 100;
    });
    rig.write(secret_and_other()).await;
    rig.post("flush").await;
    rig.write(json!({"deletes": [1]})).await;
    rig.engine.backups().back_up_all().await.expect("a pass");
    maintain_hourly(&mut rig, DEADLINE_HOURS).await;
    assert_eq!(objects_with(&rig, SECRET).await, [""; 0]);
    assert_includes(&rig.get("backups").await["backups"][0], json!({"rows": 1}));
}

#[tokio::test(start_paused = true)]
async fn holders_rewrite_once_for_each_deletion_and_keep_the_history() {
    let rig = rig_with_deadline();
    let row = |id: u64| json!({"id": id, "vector": [id as f64, 1.0]});
    let rows: Value = (1..=20).map(row).collect();
    let write = json!({"upsert_rows": rows, "distance_metric": "euclidean_squared"});
    let seq = rig.write(write).await["seq"].take();
    rig.post("compact").await;
    rig.ok("POST", "snapshots", json!({"name": "first"})).await;
    let first_key = rig.keys("/seg/").await.remove(0);
    let (own_prefix, _) = first_key.split_once("/seg/").expect("a folder");
    let own_segments = format!("{own_prefix}/seg/");
    let n_vector_files = rig.keys(".vix").await.len();
    rig.write(json!({"deletes": [1]})).await;
    let files = rig.keys(&own_segments).await;
    // A refusal rewrites nothing.
    let taken = json!({"name": "first"});
    rig.refused("POST", "snapshots", taken, 409, "already")
        .await;
    assert_eq!(rig.keys(&own_segments).await, files);
    rig.ok("POST", "snapshots", json!({"name": "second"})).await;
    assert!(rig.keys(".vix").await.len() > n_vector_files);
    let files = rig.keys(&own_segments).await;
    for (path, body) in holder_requests("later") {
        rig.ok("POST", &path, body).await;
        assert_eq!(rig.keys(&own_segments).await, files, "{path}");
    }
    let mut earlier = all_rows();
    earlier["as_of"] = json!({"seq": seq});
    assert_eq!(rig.ids(earlier).await.len(), 20);
}

#[tokio::test]
async fn history_begins_at_the_position_in_the_receipt() {
    for mut rig in [Rig::new(), Rig::with(forgetful)] {
        rig.write(upsert(1..=3)).await;
        for (id, remaining_ids) in [(1, vec![2, 3]), (1, vec![2, 3]), (2, vec![3])] {
            let receipt = rig.ok("POST", "erase", json!({"ids": [id]})).await;
            let seq = receipt["namespaces"][0]["history_seq"].as_u64();
            let seq = seq.expect("a position");
            rig.restart().await;
            let mut query = all_rows();
            query["as_of"] = json!({"seq": seq});
            assert_eq!(rig.ids(query.clone()).await, remaining_ids);
            rig.ok("POST", "undo", json!({"since": {"seq": seq}})).await;
            query["as_of"] = json!({"seq": seq - 1});
            rig.refused("POST", QUERY, query, 410, "retained").await;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn undo_by_key_survives_a_cut_that_releases_all_its_start_points() {
    let mut rig = rig_with_deadline();
    for id in 1..=5 {
        rig.write(upsert([id])).await;
        rig.post("flush").await;
    }
    // The round is sealed after a third of the deadline, and cut a sixth later.
    maintain_hourly(&mut rig, DEADLINE_HOURS / 2 - 1).await;
    let (stalling_rig, stall) = Stall::server(Arc::clone(&rig.store) as _, 0);
    let server = Server::with_rig(stalling_rig, |_| {}).await;
    server.write(upsert([6])).await.ok();
    stall.n_points.store(0, Ordering::SeqCst);
    let undo = server.admin("POST", "/v1/namespaces/t/undo", json!({"key": "root"}));
    let cut = async {
        stall.reached.notified().await;
        let first_slot = rig.keys("/wal/").await.remove(0);
        maintain_hourly(&mut rig, 1).await;
        assert!(rig.keys(&first_slot).await.is_empty(), "no cut");
        stall.released.notify_one();
    };
    tokio::join!(undo, cut);
    assert_eq!(rig.all_ids().await, [1, 2, 3, 4, 5]);
}
