//! Idempotency keys in branches and copies, and after a restore or an undo has taken their writes back.

use std::path::Path;
use std::process::{Command, Output};
use std::sync::Arc;

use elacsym_engine::engine::{BulkLoad, IdempotencyKey, Undo};
use elacsym_engine::error::Code;
use elacsym_engine::query::request::Point;
use elacsym_engine::types::document::{Document, RawValue};
use elacsym_engine::types::write::WriteBatch;
use elacsym_engine::types::{NamespaceName, WalSeq};
use serde_json::{Value, json};

use crate::branches::compact;
use crate::rig::{Rig, WRITE, ids};
use crate::{request, send};

async fn send_keyed(rig: &Rig, path: &str, key: &str, body: &str) -> (u16, Value) {
    let mut sent = request("POST", path, body.to_owned());
    sent.headers_mut()
        .insert("idempotency-key", key.parse().expect("a value"));
    let (status, _, answer) = send(&rig.app, sent).await;
    (status.as_u16(), answer)
}

#[tokio::test]
async fn idempotency_key_of_a_write_reverted_by_restore_or_undo_is_refused() {
    let writes = [
        (WRITE, r#"{"upsert_rows": [{"id": 2}]}"#),
        ("/v1/namespaces/t/bulk?format=ndjson", r#"{"id": 2}"#),
    ];
    for (path, body) in writes {
        for (way_back, request) in [
            ("snapshots/s/restore", json!({})),
            ("backups/b/restore", json!({})),
            ("undo", json!({"since": {"snapshot": "s"}})),
        ] {
            let mut rig = Rig::new();
            rig.write(json!({"upsert_rows": [{"id": 1}]})).await;
            rig.ok("POST", "snapshots", json!({"name": "s"})).await;
            rig.ok("POST", "backups", json!({"name": "b"})).await;
            let behind = rig.another();
            assert_eq!(send_keyed(&behind, path, "first", body).await.0, 200);
            let dry_run = json!({"since": {"snapshot": "s"}, "dry_run": true});
            rig.ok("POST", "undo", dry_run).await;
            assert_eq!(send_keyed(&behind, path, "first", body).await.0, 200);
            rig.ok("POST", way_back, request).await;
            let refuses = async |rig: &Rig| {
                let (status, answer) = send_keyed(rig, path, "first", body).await;
                let found = (status, &answer["type"], rig.all_ids().await);
                let expected = (422, &json!("idempotency_key_reused"), vec![1]);
                assert_eq!(found, expected, "{path} {way_back}: {answer}");
            };
            refuses(&behind).await;
            compact(&rig, "t").await;
            rig.restart().await;
            refuses(&rig).await;
            let (_, written) = send_keyed(&rig, path, "second", body).await;
            let (status, repeated) = send_keyed(&rig, path, "second", body).await;
            assert_eq!((status, &repeated["seq"]), (200, &written["seq"]));
            assert_eq!(rig.all_ids().await, [1, 2]);
        }
    }
}

#[tokio::test]
async fn branches_and_copies_inherit_the_idempotency_keys_of_the_writes_that_they_contain() {
    let mut rig = Rig::new();
    rig.write(json!({"upsert_rows": [{"id": 1}]})).await;
    let write = |id: u64| json!({"upsert_rows": [{"id": id}]}).to_string();
    send_keyed(&rig, WRITE, "early", &write(2)).await;
    rig.ok("POST", "snapshots", json!({"name": "s"})).await;
    send_keyed(&rig, WRITE, "late", &write(3)).await;
    rig.ok("POST", "snapshots/s/restore", json!({"target": "old"}))
        .await;
    let post = async |rig: &Rig, path: &str, body: Value| {
        let (status, _, answer) = send(&rig.app, request("POST", path, body.to_string())).await;
        assert_eq!(status, 200, "{path}: {answer}");
        answer
    };
    post(
        &rig,
        "/v2/namespaces/branch",
        json!({"branch_from_namespace": "t"}),
    )
    .await;
    post(
        &rig,
        "/v2/namespaces/copy",
        json!({"copy_from_namespace": "branch"}),
    )
    .await;
    let path = "/v2/namespaces/undone";
    let branched = post(&rig, path, json!({"branch_from_namespace": "t"})).await;
    post(&rig, path, json!({"upsert_rows": [{"id": 4}]})).await;
    let undo = json!({"since": {"seq": branched["seq"]}});
    post(&rig, "/v1/namespaces/undone/undo", undo).await;
    rig.restart().await;
    for (name, expected) in [
        ("branch", vec![1]),
        ("copy", vec![1]),
        ("undone", vec![1]),
        ("old", vec![1, 3]),
    ] {
        let path = format!("/v2/namespaces/{name}");
        // A retry that was applied again would bring its document back.
        post(&rig, &path, json!({"deletes": [2, 3]})).await;
        for (key, id) in [("early", 2), ("late", 3)] {
            assert_eq!(send_keyed(&rig, &path, key, &write(id)).await.0, 200);
        }
        let all = json!({"rank_by": ["id", "asc"], "limit": 9});
        let found = post(&rig, &format!("{path}/query"), all).await;
        assert_eq!(ids(&found), expected, "{name}");
    }
}

fn batch(ids: std::ops::Range<i64>, author: &str) -> WriteBatch {
    let document = |id| Document {
        id: RawValue::Int(id),
        attributes: Vec::new(),
    };
    WriteBatch {
        author: Some(author.into()),
        ..WriteBatch::upsert(ids.map(document).collect())
    }
}

#[tokio::test]
async fn undo_voids_only_idempotency_keys_of_its_author_and_range_including_runs() {
    let rig = Rig::with(|options| options.bulk_bytes = 192 << 10);
    let name = NamespaceName::parse("t").expect("a name");
    let key = |key| Some(IdempotencyKey { key, body: 1 });
    let write = async |number, batch| rig.engine.write(&name, batch, key(number)).await;
    let since = write(1, batch(1..2, "ann")).await.expect("a write").seq;
    write(2, batch(2..3, "bob")).await.expect("a write");
    let mut load = BulkLoad::new(rig.engine.writer(), &name);
    for (number, ids) in [(3, 1_000..2_000), (4, 2_000..2_010)] {
        let batch = Arc::new(batch(ids, "ann"));
        load.write(&batch, key(number)).await.expect("a batch");
    }
    assert!(load.is_buffering());
    load.flush().await.expect("a segment");
    let until: WalSeq = load.take_commits().pop().expect("a commit").seq;
    write(5, batch(5..6, "ann")).await.expect("a write");
    let undo = Undo {
        key: Some("ann".into()),
        since: Some(Point::from(since)),
        until: Some(Point::from(until)),
        ..Undo::default()
    };
    rig.engine
        .history()
        .undo(&name, &undo)
        .await
        .expect("an undo");
    let mut refused = Vec::new();
    for number in 1..=5 {
        let repeated = write(number, batch(9..10, "ann")).await;
        refused.extend(repeated.err().map(|error| (number, error.code())));
    }
    assert_eq!(refused, [3, 4].map(|key| (key, Code::IdempotencyKeyReused)));
    assert_eq!(rig.all_ids().await, [1, 2, 5]);
}

fn run(dir: &Path, arguments: &str) -> Output {
    let mut command = Command::new(env!("CARGO_BIN_EXE_elacsym"));
    command.args(arguments.split(' '));
    command.arg("--storage-url").arg(dir.join("store"));
    command.current_dir(dir).env("TMPDIR", dir);
    command.output().expect("it starts")
}

#[test]
fn interrupted_import_loads_all_rows_after_a_restore() {
    let dir = tempfile::tempdir().expect("a folder");
    let (dir, file) = (dir.path(), dir.path().join("rows.ndjson"));
    let done = |arguments| {
        let output = run(dir, arguments);
        assert!(output.status.success(), "{arguments}: {output:?}");
        String::from_utf8(output.stdout).expect("text")
    };
    let count = || done("export t").lines().count();
    // Two pieces. The file keeps its size and time, so the import takes it for the same.
    let write = |last: &str| {
        let line = |id| format!("{{\"id\":{id}}}{}\n", " ".repeat(100_000));
        let text: String = (1..100).map(line).collect();
        std::fs::write(&file, text + last).expect("written");
        let opened = std::fs::File::options().write(true).open(&file);
        let dated = opened.and_then(|file| file.set_modified(std::time::UNIX_EPOCH));
        dated.expect("dated");
    };
    std::fs::write(dir.join("first.ndjson"), r#"{"id":0}"#).expect("written");
    done("import first.ndjson -n t");
    done("snapshot create t before");
    write("{\"id\":1x0}\n");
    assert!(!run(dir, "import rows.ndjson -n t").status.success());
    assert!((2..100).contains(&count()));
    done("snapshot restore t before --overwrite");
    write("{\"id\":100}\n");
    assert!(done("import rows.ndjson -n t").contains(" 100 rows in"));
    assert_eq!(count(), 101);
}
