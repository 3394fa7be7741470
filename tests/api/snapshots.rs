//! Snapshots, restores in place, and `as_of`.

mod indexes;
mod receipts;
mod undo;

use serde_json::{Value, json};

use super::branches::{books, compact, fill};
use super::rig::{QUERY, Rig, assert_includes, forgetful, ids};

#[tokio::test]
async fn snapshot_survives_compaction_and_gc_and_its_delete_frees_its_files() {
    let mut rig = Rig::with(forgetful);
    fill(&rig).await;
    let then = rig.documents("t").await;
    let created = rig.ok("POST", "snapshots", json!({"name": "monday"})).await;
    assert_includes(
        &created,
        json!({"name": "monday", "rows": 67, "created_at": "2026-01-01T00:00:00.000Z"}),
    );
    for edition in 4..9 {
        rig.write(books(0..80, edition)).await;
        compact(&rig, "t").await;
    }
    rig.collect().await;
    assert_eq!(rig.get("snapshots").await, json!({"snapshots": [created]}));
    let page = json!({"rank_by": ["id", "asc"], "limit": 40, "include_attributes": true});
    let with = |name: &str, value: Value| {
        Value::Object(
            page.as_object()
                .into_iter()
                .flatten()
                .map(|(name, value)| (name.clone(), value.clone()))
                .chain([(name.to_owned(), value)])
                .collect(),
        )
    };
    let mut first = with("as_of", json!({"snapshot": "monday"}));
    first["cursor"] = json!(true);
    let first = rig.query(first).await;
    let second = rig
        .another()
        .query(with("cursor", first["next_cursor"].clone()))
        .await;
    assert_eq!(
        Value::from_iter(
            [first, second]
                .iter()
                .flat_map(|page| page["rows"].as_array().expect("rows").clone())
        ),
        then
    );
    rig.ok("DELETE", "snapshots/monday", Value::Null).await;
    rig.collect().await;
    assert_eq!(rig.keys(".parquet").await.len(), 1);
    rig.refused(
        "POST",
        QUERY,
        with("as_of", json!({"snapshot": "monday"})),
        404,
        "no snapshot `monday`",
    )
    .await;
}

#[tokio::test]
async fn restore_in_place_brings_back_documents_and_schema_on_every_server() {
    let mut rig = Rig::with(forgetful);
    fill(&rig).await;
    let (then, schema) = (rig.documents("t").await, rig.get("schema").await);
    rig.ok("POST", "snapshots", json!({"name": "monday"})).await;
    rig.write(json!({"deletes": [2, 3], "schema": {"edition": {"drop": true}}}))
        .await;
    compact(&rig, "t").await;
    rig.collect().await;
    let behind = rig.another();
    behind.documents("t").await;
    rig.write(json!({"upsert_rows": [{"id": 900, "vector": [0, 0], "edition": "text"}]}))
        .await;
    assert_includes(
        &rig.post("snapshots/monday/restore").await,
        json!({"rows": 67, "copied_bytes": 0}),
    );
    assert_eq!(
        (behind.documents("t").await, behind.get("schema").await),
        (then.clone(), schema)
    );
    rig.ok("DELETE", "snapshots/monday", Value::Null).await;
    rig.collect().await;
    behind
        .write(json!({"deletes": [0], "upsert_rows": [{"id": 901, "vector": [0, 0], "later": 1}]}))
        .await;
    let mut expected = then.as_array().expect("rows")[1..].to_vec();
    expected.push(json!({"id": 901, "vector": [0.0, 0.0], "later": 1}));
    rig.in_every_place(async |rig| assert_eq!(rig.documents("t").await, json!(expected)))
        .await;
    rig.collect().await;
}

#[tokio::test]
async fn restore_to_a_new_name_leaves_the_source_and_outlives_the_snapshot() {
    let mut rig = Rig::with(forgetful);
    fill(&rig).await;
    let then = rig.documents("t").await;
    rig.ok("POST", "snapshots", json!({"name": "monday"})).await;
    rig.write(books(0..80, 4)).await;
    compact(&rig, "t").await;
    let now = rig.documents("t").await;
    rig.ok(
        "POST",
        "snapshots/monday/restore",
        json!({"target": "test"}),
    )
    .await;
    rig.ok("DELETE", "snapshots/monday", Value::Null).await;
    rig.collect().await;
    assert_eq!(
        (rig.documents("test").await, rig.documents("t").await),
        (then, now)
    );
}

#[tokio::test]
async fn query_as_of_a_timestamp_reads_the_last_commit_at_or_before_it() {
    let mut rig =
        Rig::with(|options| (options.rotation.slots_max, options.history_ms) = (3, u64::MAX));
    for id in 0..20 {
        rig.write(json!({"upsert_rows": [{"id": id}]})).await;
        rig.clock.advance_ms(2_000);
    }
    let at =
        |time: &str| json!({"rank_by": ["id", "asc"], "limit": 99, "as_of": {"timestamp": time}});
    rig.in_every_place(async |rig| {
        for second in 0..45 {
            let found = rig
                .query(at(&format!("2026-01-01 01:00:{second:02}+01:00")))
                .await;
            assert_eq!(
                ids(&found),
                Vec::from_iter(0..(second / 2 + 1).min(20)),
                "{second}"
            );
        }
        rig.refused(
            "POST",
            QUERY,
            at("2025-12-31"),
            410,
            "created at 2026-01-01",
        )
        .await;
    })
    .await;
}

#[tokio::test]
async fn as_of_beyond_retention_reports_the_oldest_readable_seq() {
    let mut rig = Rig::with(forgetful);
    for edition in 0..6 {
        rig.write(books(0..5, edition)).await;
        rig.clock.advance_ms(1_000);
        compact(&rig, "t").await;
    }
    rig.collect().await;
    let at = |point: Value| json!({"rank_by": ["id", "asc"], "limit": 9, "as_of": point});
    for point in [
        json!({"seq": 2}),
        json!({"timestamp": "2026-01-01T00:00:00Z"}),
    ] {
        let (status, answer) = rig.call("POST", QUERY, at(point)).await;
        let oldest: u64 = answer["details"]["oldest_seq"]
            .as_str()
            .and_then(|seq| seq.parse().ok())
            .unwrap_or_else(|| panic!("{answer}"));
        assert_eq!(
            (status, rig.ids(at(json!({"seq": oldest}))).await.len()),
            (410, 5)
        );
    }
}

#[tokio::test]
async fn as_of_position_or_time_of_an_earlier_incarnation_returns_410() {
    let rig = Rig::new();
    rig.write(books(0..3, 1)).await;
    let position = rig.query(json!({"since": {"seq": 0}})).await["next_since"].take();
    let at = |point: &Value| json!({"rank_by": ["id", "asc"], "limit": 9, "as_of": point});
    assert_eq!(rig.ids(at(&position)).await, [0, 1, 2]);
    rig.clock.advance_ms(1_000);
    rig.ok("DELETE", "/v2/namespaces/t", Value::Null).await;
    rig.write(books(7..8, 2)).await;
    assert_eq!(rig.ids(at(&json!({"seq": position["seq"]}))).await, [7]);
    for point in [position, json!({"timestamp": "2026-01-01T00:00:00Z"})] {
        assert_eq!(rig.call("POST", QUERY, at(&point)).await.0, 410, "{point}");
    }
}

#[tokio::test]
async fn invalid_snapshot_request_is_refused_with_the_cause() {
    let rig = Rig::new();
    fill(&rig).await;
    rig.ok("POST", "snapshots", json!({"name": "s"})).await;
    for (method, path, body, status, part) in [
        (
            "POST",
            "snapshots",
            json!({"name": "s"}),
            409,
            "already has a snapshot `s`",
        ),
        (
            "POST",
            "snapshots",
            json!({"name": "last week"}),
            400,
            "invalid snapshot name",
        ),
        (
            "POST",
            "snapshots",
            json!({"name": "merge-base"}),
            400,
            "reserved",
        ),
        (
            "POST",
            "snapshots",
            Value::Null,
            422,
            "missing field `name`",
        ),
        (
            "POST",
            "/v1/namespaces/none/snapshots",
            json!({"name": "s"}),
            404,
            "`none`",
        ),
        ("DELETE", "snapshots/x", Value::Null, 404, "no snapshot `x`"),
        (
            "POST",
            "snapshots/x/restore",
            Value::Null,
            404,
            "no snapshot `x`",
        ),
        (
            "POST",
            "snapshots/s/restore",
            json!({"traget": "b"}),
            400,
            "did you mean `target`",
        ),
        (
            "POST",
            "snapshots/s/restore?target=b",
            Value::Null,
            400,
            "JSON body",
        ),
    ] {
        rig.refused(method, path, body, status, part).await;
    }
    rig.ok("PATCH", "metadata", json!({"read_only": true}))
        .await;
    rig.refused("POST", "snapshots/s/restore", Value::Null, 400, "read-only")
        .await;
}
