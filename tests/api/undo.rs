//! The versions of a document, and taking back writes.

use std::collections::BTreeMap;
use std::io::BufRead;

use axum::Router;
use elacsym_engine::format::wal;
use elacsym_engine::lsm::Entry;
use elacsym_engine::runtime::SeededEntropy;
use elacsym_engine::store::Bucket;
use elacsym_engine::types::Entropy;
use serde_json::{Value, json};
use sha2::{Digest, Sha256};

use super::branches::compact;
use super::rig::{Rig, WRITE, assert_includes, forgetful};
use super::{app_over, request, send};

mod concurrent;
mod conversions;
mod purges;
mod repeated;

/// A server with the keys `ada`, `ben` and `cy`, each its own secret.
struct Editors(Router);

impl Editors {
    fn of(rig: &Rig) -> Self {
        let digest = |name: &str| {
            format!(
                "{name}:{}",
                Sha256::digest(name)
                    .iter()
                    .map(|byte| format!("{byte:02x}"))
                    .collect::<String>()
            )
        };
        Self(app_over(
            rig.engine.clone(),
            &["ada", "ben", "cy"]
                .map(digest)
                .each_ref()
                .map(String::as_str),
        ))
    }

    async fn post(&self, key: &str, path: &str, body: Value) -> Value {
        let path = if path.starts_with('/') {
            path.to_owned()
        } else {
            format!("/v1/namespaces/t/{path}")
        };
        let mut sent = request("POST", &path, body.to_string());
        sent.headers_mut().insert(
            "authorization",
            format!("Bearer {key}").parse().expect("a value"),
        );
        let (status, _, answer) = send(&self.0, sent).await;
        assert_eq!(status, 200, "{path}: {answer}");
        answer
    }
}

#[tokio::test]
async fn history_lists_the_author_time_and_content_of_each_version() {
    let mut rig = Rig::with(|options| options.history_ms = u64::MAX);
    let editors = Editors::of(&rig);
    for (key, path, body) in [
        (
            "ada",
            "bulk?format=json",
            json!([{"id": 1, "title": "Moby", "year": 1850}, {"id": 2}]),
        ),
        (
            "ben",
            WRITE,
            json!({"patch_rows": [{"id": 1, "year": 1851}, {"id": 2, "year": 1}]}),
        ),
        ("cy", "documents/1/soft-delete", json!({})),
        ("ada", "documents/1/restore", json!({})),
        ("cy", WRITE, json!({"deletes": [1]})),
    ] {
        editors.post(key, path, body).await;
        rig.clock.advance_ms(60_000);
    }
    let versions = json!([
        {"key": "cy", "change": "deleted", "timestamp": "2026-01-01T00:04:00.000Z"},
        {"key": "ada", "change": "restored", "attributes_changed": []},
        {"key": "cy", "change": "soft_deleted"},
        {"key": "ben", "change": "changed", "attributes_changed": ["year"], "document": {"id": 1, "title": "Moby", "year": 1851}},
        {"key": "ada", "change": "added", "timestamp": "2026-01-01T00:00:00.000Z", "document": {"year": 1850}},
    ]);
    rig.in_every_place(async |rig| {
        assert_includes(&rig.get("documents/1/history").await, json!({"versions": versions}));
        assert_includes(&rig.get("documents/1/history?limit=4").await, json!({"versions": versions.as_array().expect("a list")[..4], "before": {"year": 1850}}));
        assert_includes(&rig.get("documents/7/history").await, json!({"versions": []}));
    })
    .await;
    rig.refused(
        "GET",
        "documents/1/history?limit=0",
        Value::Null,
        400,
        "expected 1 to 1000",
    )
    .await;
}

#[tokio::test]
async fn undo_by_key_keeps_later_writes_of_others_in_tail_and_segments() {
    for step in [None, Some("flush"), Some("compact")] {
        let mut rig =
            Rig::with(|options| (options.history_ms, options.rotation.slots_max) = (u64::MAX, 3));
        let editors = Editors::of(&rig);
        editors.post("ada", WRITE, json!({"upsert_rows": Value::from_iter((1..=5).map(|id| json!({"id": id, "a": 0, "b": 0})))})).await;
        editors.post("ben", WRITE, json!({"patch_rows": [{"id": 1, "a": 1}, {"id": 2, "a": 1}, {"id": 3, "a": 1}], "deletes": [4], "upsert_rows": [{"id": 6, "a": 1}, {"id": 7, "a": 1}]})).await;
        editors.post("cy", WRITE, json!({"patch_rows": [{"id": 1, "b": 2}, {"id": 2, "a": 2}, {"id": 7, "b": 2}], "deletes": [3]})).await;
        if let Some(step) = step {
            rig.post(step).await;
        }
        rig.restart().await;
        let (editors, before) = (Editors::of(&rig), rig.documents("t").await);
        let counts = json!({"rows_matched": 6, "rows_with_later_writes": 4, "rows_upserted": 2, "rows_deleted": 1, "log_truncated": false});
        assert_includes(
            &editors
                .post("ada", "undo", json!({"key": "ben", "dry_run": true}))
                .await,
            counts.clone(),
        );
        assert_eq!(rig.documents("t").await, before);
        let undone = editors.post("ada", "undo", json!({"key": "ben"})).await;
        assert_includes(&undone, counts);
        let expected = json!([{"id": 1, "a": 0, "b": 2}, {"id": 2, "a": 2, "b": 0}, {"id": 4, "a": 0, "b": 0}, {"id": 5, "a": 0, "b": 0}, {"id": 7, "a": 1, "b": 2}]);
        assert_eq!(rig.documents("t").await, expected, "{step:?}");
        assert_includes(
            &editors.post("ada", "undo", json!({"key": "ben"})).await,
            json!({"commits": 0}),
        );
        assert_includes(
            &rig.get("documents/4/history?limit=1").await,
            json!({"versions": [{"key": "ada", "seq": undone["seq"]}]}),
        );
        // An undo is a write, which can be undone.
        rig.ok(
            "POST",
            "undo",
            json!({"since": {"seq": undone["until_seq"]}, "until": {"seq": undone["seq"]}}),
        )
        .await;
        assert_eq!(rig.documents("t").await, before);
    }
}

#[tokio::test]
async fn undo_reverts_a_bulk_load_that_wrote_segments() {
    let rig = Rig::with(|options| (options.history_ms, options.flush_bytes) = (u64::MAX, 1 << 20));
    let editors = Editors::of(&rig);
    // The first 8 MiB of a load goes through the log.
    let rows = |ids: std::ops::Range<u64>, by: &str| {
        Value::from_iter(ids.map(|id| json!({"id": id, "by": by.repeat(800)})))
    };
    editors
        .post("ada", "bulk?format=json", rows(0..5_000, "ada"))
        .await;
    editors
        .post("ben", "bulk?format=json", rows(500..5_500, "ben"))
        .await;
    editors
        .post(
            "cy",
            WRITE,
            json!({"upsert_rows": rows(4_999..5_001, "cy")}),
        )
        .await;
    let mut n_runs = 0;
    for key in rig.keys("ns/").await {
        let bytes = rig.store.get(&key).await.expect("answers").into_bytes();
        let entry = bytes.and_then(|bytes| wal::decode_entry(&key, &bytes));
        n_runs +=
            u32::from(matches!(entry, Some(Entry::Flush { claim, up_to, .. }) if claim == up_to));
    }
    assert!(n_runs >= 2, "the loads went through the log");
    compact(&rig, "t").await;
    assert_includes(
        &rig.get("documents/4500/history").await,
        json!({"versions": [{"key": "ben", "change": "changed"}, {"key": "ada", "change": "added"}]}),
    );
    editors.post("ada", "undo", json!({"key": "ben"})).await;
    let expected = [rows(0..4_999, "ada"), rows(4_999..5_001, "cy")];
    assert!(
        rig.documents("t").await
            == Value::from_iter(
                expected
                    .iter()
                    .flat_map(|rows| rows.as_array().expect("rows").clone())
            )
    );
}

#[tokio::test]
async fn undo_preserves_concurrent_writes_of_another_server() {
    let mut rig = Rig::new();
    let other = rig.another();
    let seq = rig
        .write(json!({"upsert_rows": [{"id": 1, "a": 0, "b": 0}]}))
        .await["seq"]
        .as_u64()
        .expect("a position");
    for round in 1..=20 {
        let wrong = rig
            .write(json!({"patch_rows": [{"id": 1, "a": seq + round}]}))
            .await["seq"]
            .as_u64()
            .expect("a position");
        let patch = async {
            for _ in 0..round {
                tokio::task::yield_now().await;
            }
            other
                .write(json!({"patch_rows": [{"id": 1, "b": round}]}))
                .await
        };
        futures::join!(
            rig.ok(
                "POST",
                "undo",
                json!({"since": {"seq": wrong - 1}, "until": {"seq": wrong}})
            ),
            patch
        );
        assert_eq!(
            rig.documents("t").await,
            json!([{"id": 1, "a": 0, "b": round}])
        );
    }
}

#[tokio::test]
async fn invalid_or_unretained_undo_range_reports_the_cause() {
    let mut rig = Rig::with(forgetful);
    for n in 0..6 {
        rig.write(json!({"upsert_rows": [{"id": 1, "n": n}]})).await;
        compact(&rig, "t").await;
    }
    rig.collect().await;
    let newest = rig.write(json!({"upsert_rows": [{"id": 2}]})).await["seq"].take();
    for (body, status, part) in [
        (json!({}), 400, "expected `key`, `since` or both"),
        (json!({"since": {"seq": 2}}), 410, "no longer retained"),
        (
            json!({"since": {"seq": newest}, "until": {"seq": 2}}),
            400,
            "`until` lies before `since`",
        ),
        (
            json!({"since": {"snapshot": "none"}}),
            404,
            "no snapshot `none`",
        ),
    ] {
        rig.refused("POST", "undo", body, status, part).await;
    }
    assert_includes(
        &rig.ok("POST", "undo", json!({"key": "nobody"})).await,
        json!({"rows_matched": 0, "seq": newest, "log_truncated": true}),
    );
    assert_includes(
        &rig.get("documents/1/history").await,
        json!({"versions": [], "before": {"n": 5}}),
    );
    rig.ok("POST", "snapshots", json!({"name": "s"})).await;
    rig.post("snapshots/s/restore").await;
    rig.refused(
        "POST",
        "undo",
        json!({"since": {"snapshot": "s"}, "key": "ann"}),
        400,
        "was restored",
    )
    .await;
}

/// Three editors share the documents of a real catalogue for a day, each with an attribute of their own. One also adds and deletes.
#[tokio::test]
async fn undo_of_one_key_on_the_tate_catalogue_equals_a_control_without_its_writes() {
    let test = "undo_of_one_key_on_the_tate_catalogue_equals_a_control_without_its_writes";
    let Some(folder) = crate::relevance::data(test, "ELACSYM_DATA_TATE") else {
        return;
    };
    let file = std::fs::File::open(folder.join("docs.ndjson.gz")).expect("the catalogue");
    let lines = std::io::BufReader::new(flate2::read::GzDecoder::new(file)).lines();
    let catalogue: Vec<Value> = lines
        .map(|line| serde_json::from_str(&line.expect("a line")).expect("JSON"))
        .collect();
    let mut rig = Rig::with(|options| options.history_ms = u64::MAX);
    let editors = Editors::of(&rig);
    for rows in catalogue.chunks(1_000) {
        editors
            .post("ada", WRITE, json!({"upsert_rows": rows}))
            .await;
    }
    rig.write_to("control", json!({"branch_from_namespace": "t"}))
        .await;
    let (entropy, mut counts) = (SeededEntropy::new(1), BTreeMap::<&str, u64>::new());
    // Edits gather on 2,000 documents, so that the editors meet.
    let any = |stride: usize, offset: usize| {
        catalogue[(entropy.next_u128() % 2_000) as usize * stride + offset]["id"].clone()
    };
    for minute in 0..24 * 60 {
        rig.clock.advance_ms(60_000);
        let (key, attribute) = [("ada", "title"), ("ben", "artist"), ("cy", "medium")][minute % 3];
        let mut body =
            json!({"patch_rows": [{"id": any(2, 0), attribute: format!("{key} at {minute}")}]});
        if key == "ben" {
            (body["deletes"], body["upsert_rows"]) = (
                json!([any(2, 1)]),
                json!([{"id": format!("new{minute}"), "title": "Untitled"}]),
            );
        } else {
            editors
                .post(key, "/v2/namespaces/control", body.clone())
                .await;
        }
        editors.post(key, WRITE, body).await;
        *counts.entry(key).or_default() += 1;
        if minute % 120 == 119 {
            rig.post(if minute == 719 { "compact" } else { "flush" })
                .await;
        }
    }
    rig.restart().await;
    let undone = Editors::of(&rig)
        .post(
            "ada",
            "undo",
            json!({"key": "ben", "since": {"timestamp": "2026-01-01T00:00:00Z"}}),
        )
        .await;
    println!("{} documents, writes {counts:?}: {undone}", catalogue.len());
    assert!(
        undone["rows_with_later_writes"].as_u64() > Some(50),
        "{undone}"
    );
    let sum = async |name: &str| {
        rig.engine
            .admin()
            .row_sum(&elacsym_engine::types::NamespaceName::parse(name).expect("a name"))
            .await
            .expect("a sum")
            .1
    };
    assert_eq!(sum("t").await, sum("control").await);
    assert_eq!(sum("t").await.rows, catalogue.len() as u64);
}
