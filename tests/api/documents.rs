//! Single documents, batches of operations, and soft deletes.

use futures::future::join;
use serde_json::{Value, json};

use super::rig::{QUERY, Rig, assert_includes};
use super::{request, send};

async fn three() -> Rig {
    let rig = Rig::new();
    let rows =
        [1, 2, 3].map(|id| json!({"id": id, "vector": [id, 1], "n": id, "title": "red fox"}));
    let schema = json!({"title": {"type": "string", "full_text_search": true}});
    rig.write(
        json!({"upsert_rows": rows, "schema": schema, "distance_metric": "euclidean_squared"}),
    )
    .await;
    rig
}

#[tokio::test]
async fn put_creates_and_replaces_get_returns_and_delete_removes() {
    let mut rig = Rig::new();
    rig.ok(
        "PUT",
        "documents/a%2Fb%20%C3%BC",
        json!({"vector": [1, 0], "n": 1, "old": true}),
    )
    .await;
    rig.ok(
        "PUT",
        "documents/a%2Fb%20%C3%BC",
        json!({"id": "a/b ü", "vector": [0, 1], "n": 2}),
    )
    .await;
    rig.ok("PUT", "documents/7", json!({"vector": [1, 1]}))
        .await;
    rig.ok("PUT", "documents/gone", json!({"vector": [1, 1]}))
        .await;
    rig.ok("DELETE", "documents/gone", Value::Null).await;
    rig.in_every_place(async |rig| {
        assert_eq!(
            rig.get("documents/a%2Fb%20%C3%BC").await,
            json!({"id": "a/b ü", "vector": [0.0, 1.0], "n": 2})
        );
        assert_eq!(rig.get("documents/7").await["id"], "7");
        for method in ["GET", "DELETE"] {
            rig.refused(
                method,
                "documents/gone",
                Value::Null,
                404,
                "document `gone` was not found",
            )
            .await;
        }
    })
    .await;
}

#[tokio::test]
async fn invalid_put_is_refused_and_creates_nothing() {
    let rig = Rig::new();
    rig.refused(
        "PUT",
        "documents/1",
        json!({"id": 2}),
        400,
        "as in the path",
    )
    .await;
    rig.refused("PUT", "documents/1", json!([1]), 422, "expected a map")
        .await;
    rig.refused(
        "PUT",
        "documents/1",
        json!({"$deleted_at": 1}),
        400,
        "$deleted_at",
    )
    .await;
    rig.refused(
        "PUT",
        &format!("documents/{}", "x".repeat(65)),
        json!({}),
        400,
        "64",
    )
    .await;
    rig.refused(
        "GET",
        "documents/1",
        Value::Null,
        404,
        "namespace `t` was not found",
    )
    .await;
    let rig = three().await;
    rig.refused(
        "PUT",
        "documents/1",
        json!({"vector": [1, 2, 3]}),
        400,
        "expected [2]f32, found a vector of 3",
    )
    .await;
    rig.refused("PUT", "documents/one", json!({"vector": [1, 2]}), 400, "id")
        .await;
    rig.refused("GET", "documents/one", Value::Null, 404, "document `one`")
        .await;
}

#[tokio::test]
async fn patch_of_attributes_keeps_the_vector_and_fails_for_an_unknown_id() {
    let rig = three().await;
    rig.post("flush").await;
    rig.ok(
        "PATCH",
        "documents/2",
        json!({"n": 20, "title": null, "new": "x"}),
    )
    .await;
    assert_eq!(
        rig.get("documents/2").await,
        json!({"id": 2, "vector": [2.0, 1.0], "n": 20, "new": "x"})
    );
    rig.refused(
        "PATCH",
        "documents/9",
        json!({"n": 1}),
        404,
        "document `9` was not found",
    )
    .await;
    assert_eq!(rig.all_ids().await, [1, 2, 3]);
}

#[tokio::test]
async fn vector_patch_is_atomic_for_concurrent_readers() {
    let mut rig = three().await;
    let reader = rig.another();
    let patches = async {
        for turn in 1..=100 {
            rig.ok("PATCH", "documents/2", json!({"vector": [100 + turn, 0]}))
                .await;
            if turn % 25 == 0 {
                rig.post("flush").await;
            }
        }
    };
    let reads = async {
        for _ in 0..300 {
            assert_eq!(reader.get("documents/2").await["n"], 2);
            assert_eq!(
                reader
                    .ids(json!({"rank_by": ["vector", "ANN", [0, 0]], "limit": 9}))
                    .await
                    .len(),
                3
            );
            tokio::task::yield_now().await;
        }
    };
    join(patches, reads).await;
    assert_eq!(
        reader
            .ids(json!({"rank_by": ["vector", "ANN", [200, 0]], "limit": 1}))
            .await,
        [2]
    );
}

#[tokio::test]
async fn soft_deleted_document_is_hidden_from_every_read_and_counted_in_stats() {
    for is_flushed in [false, true] {
        let rig = three().await;
        rig.post("documents/2/soft-delete").await;
        if is_flushed {
            rig.post("flush").await;
        }
        for rank_by in [
            json!(["id", "asc"]),
            json!(["n", "asc"]),
            json!(["vector", "ANN", [0, 1]]),
            json!(["title", "BM25", "fox"]),
        ] {
            assert_eq!(
                rig.ids(json!({"rank_by": rank_by, "limit": 9})).await,
                [1, 3]
            );
        }
        let totals = rig
            .query(json!({"aggregate_by": {"all": ["Count"], "sum": ["Sum", "n"]}}))
            .await;
        assert_eq!(totals["aggregations"], json!({"all": 2, "sum": 4}));
        assert_eq!(rig.get("/v1/namespaces/t").await["ids"], json!([1, 3]));
        assert_includes(
            &rig.get("stats").await,
            json!({"rows": 2, "soft_deleted_rows": 1}),
        );
        assert_eq!(rig.get("metadata").await["approx_row_count"], 2);
        assert_eq!(rig.get("schema").await.get("$deleted_at"), None);
        rig.refused("GET", "documents/2", Value::Null, 404, "not found")
            .await;
        rig.refused(
            "PATCH",
            "documents/2",
            json!({"n": 1}),
            404,
            "restore it first",
        )
        .await;
    }
}

#[tokio::test]
async fn restore_of_a_soft_deleted_document_brings_back_its_vector_and_attributes() {
    let mut rig = three().await;
    let before = rig.get("documents/2").await;
    rig.post("documents/2/soft-delete").await;
    rig.post("flush").await;
    rig.restart().await;
    rig.post("documents/2/restore").await;
    rig.in_every_place(async |rig| assert_eq!(rig.get("documents/2").await, before))
        .await;
    assert_includes(
        &rig.get("stats").await,
        json!({"rows": 3, "soft_deleted_rows": 0}),
    );
}

#[tokio::test]
async fn compact_purges_soft_deletes_only_on_request_and_restore_reports_the_purge() {
    let rig = three().await;
    rig.post("documents/1/soft-delete").await;
    rig.post("flush").await;
    rig.post("documents/2/soft-delete").await;
    assert_includes(&rig.post("compact").await, json!({"purged_count": 0}));
    assert_includes(
        &rig.post("compact?purge_soft_deleted=true").await,
        json!({"triggered": true, "purged_count": 2}),
    );
    assert_includes(
        &rig.get("stats").await,
        json!({"rows": 1, "soft_deleted_rows": 0, "segments": {"deleted_rows": 0}}),
    );
    rig.refused(
        "POST",
        "documents/2/restore",
        Value::Null,
        404,
        "purged by a compaction",
    )
    .await;
    assert_eq!(rig.metric("elacsym_purged_rows_total"), 2.0);
}

/// Whether a conditional compaction purges `hidden` of `all` rows under thresholds of 10 rows or 10 %.
async fn is_purged(hidden: u64, all: u64) -> bool {
    let rig = Rig::new();
    rig.write(json!({"upsert_columns": {"id": Vec::from_iter(0..all)}}))
        .await;
    let thresholds = json!({"min_deleted_records": 10, "min_deleted_ratio": 0.1});
    assert_includes(
        &rig.ok("PUT", "config/compaction", thresholds.clone()).await,
        thresholds,
    );
    let operations: Vec<Value> = (0..hidden)
        .map(|id| json!({"op": "soft_delete", "id": id}))
        .collect();
    rig.ok("POST", "batch", json!({"operations": operations}))
        .await;
    let report = rig
        .post("compact?if_needed=true&purge_soft_deleted=true")
        .await;
    assert!(
        report["reason"].is_string()
            && report["duration_ms"].is_u64()
            && report["removed_count"].is_u64(),
        "{report}"
    );
    assert_eq!(
        report["triggered"],
        report["purged_count"] == hidden,
        "{report}"
    );
    report["triggered"] == true
}

#[tokio::test]
async fn conditional_compaction_purges_at_either_threshold_and_always_gives_a_reason() {
    assert!(!is_purged(9, 1_000).await);
    assert!(is_purged(10, 1_000).await);
    assert!(is_purged(2, 20).await);
}

#[tokio::test]
async fn batch_applies_valid_operations_in_order_and_reports_the_failed_ones() {
    let mut rig = three().await;
    let seq = rig.get("stats").await["seq"].as_u64().expect("a seq");
    let operations = json!([
        {"op": "upsert", "id": 4, "vector": [4, 4], "metadata": {"n": 4}},
        {"op": "update_metadata", "id": 4, "metadata": {"tag": "new"}},
        {"op": "soft_delete", "id": 9},
        {"op": "delete", "id": 1},
        {"op": "restore", "id": 1},
        {"op": "soft_delete", "id": 2},
        {"op": "soft_delete", "id": 3},
        {"op": "restore", "id": 3},
        {"op": "upsert", "id": 5, "vector": [5], "metadata": {"stray": 1}},
    ]);
    let reply = rig
        .ok("POST", "batch", json!({"operations": operations}))
        .await;
    let errors = json!([
        {"index": 2, "operation": "soft_delete(9)", "error": "Record not found: 9"},
        {"index": 4, "operation": "restore(1)", "error": "Record not found: 1"},
        {"index": 8, "operation": "upsert(5)", "type": "invalid_request"},
    ]);
    assert_includes(
        &reply,
        json!({"succeeded": 6, "failed": 3, "errors": errors, "seq": seq + 1}),
    );
    assert!(reply["duration_ms"].is_u64());
    assert_eq!(rig.get("schema").await.get("stray"), None);
    rig.in_every_place(async |rig| {
        assert_eq!(rig.all_ids().await, [3, 4]);
        assert_eq!(
            rig.get("documents/4").await,
            json!({"id": 4, "vector": [4.0, 4.0], "n": 4, "tag": "new"})
        );
    })
    .await;
}

#[tokio::test]
async fn batch_of_a_thousand_operations_is_one_store_write() {
    let rig = three().await;
    let operation = |id: u64| json!({"op": "upsert", "id": id, "vector": [id, 0]});
    let before = rig.store.snapshot();
    let reply = rig
        .ok(
            "POST",
            "batch",
            json!({"operations": Vec::from_iter((0..1_000).map(operation))}),
        )
        .await;
    assert_eq!(
        (&reply["succeeded"], (rig.store.snapshot() - before).create),
        (&json!(1_000), 1)
    );
}

#[tokio::test]
async fn batch_with_a_malformed_operation_changes_nothing() {
    let rig = three().await;
    for (operation, status, part) in [
        (json!({"op": "remove", "id": 2}), 422, "operations[1]"),
        (json!({"id": 2}), 422, "missing field `op`"),
        (json!({"op": "delete"}), 400, "missing `id`"),
        (
            json!({"op": "delete", "id": 2, "metadata": {"n": 1}}),
            400,
            "takes only an `id`",
        ),
    ] {
        rig.refused(
            "POST",
            "batch",
            json!({"operations": [{"op": "delete", "id": 1}, operation]}),
            status,
            part,
        )
        .await;
    }
    assert_eq!(rig.all_ids().await, [1, 2, 3]);
}

#[tokio::test]
async fn idempotency_key_reused_for_another_document_path_is_refused() {
    let rig = three().await;
    let mut statuses = Vec::new();
    for id in [1, 1, 2] {
        let mut sent = request("DELETE", &format!("/v1/namespaces/t/documents/{id}"), "");
        sent.headers_mut()
            .insert("idempotency-key", "once".parse().expect("a header"));
        statuses.push(send(&rig.app, sent).await.0.as_u16());
    }
    assert_eq!(
        (statuses, rig.all_ids().await),
        (vec![200, 200, 422], vec![2, 3])
    );
}

#[tokio::test]
async fn ordinary_writes_treat_a_soft_deleted_document_as_missing() {
    let rig = three().await;
    for id in [1, 2, 3] {
        rig.post(&format!("documents/{id}/soft-delete")).await;
    }
    assert_eq!(
        rig.write(json!({"patch_rows": [{"id": 1, "n": 9}]})).await["rows_affected"],
        0
    );
    rig.write(json!({"upsert_rows": [{"id": 2, "vector": [0, 0]}], "upsert_condition": ["id", "Eq", null]})).await;
    rig.write(json!({"delete_by_filter": ["n", "Eq", 3]})).await;
    rig.refused(
        "POST",
        "documents/3/restore",
        Value::Null,
        404,
        "cannot be restored",
    )
    .await;
    rig.post("documents/1/restore").await;
    let rows = rig
        .query(json!({"rank_by": ["id", "asc"], "limit": 9, "include_attributes": ["n"]}))
        .await;
    assert_eq!(rows["rows"], json!([{"id": 1, "n": 1}, {"id": 2}]));
    rig.refused(
        "POST",
        QUERY,
        json!({"filters": ["$deleted_at", "Eq", 1], "limit": 1}),
        400,
        "$deleted_at",
    )
    .await;
}

#[tokio::test]
async fn soft_deleted_rows_match_delete_by_filter_but_not_patch_by_filter() {
    for is_flushed in [false, true] {
        let rig = three().await;
        for id in [1, 3] {
            rig.post(&format!("documents/{id}/soft-delete")).await;
        }
        if is_flushed {
            rig.post("flush").await;
        }
        let patch = json!({"patch_by_filter": {"filters": ["n", "Gte", 1], "patch": {"m": 1}}});
        assert_eq!(rig.write(patch).await["rows_affected"], 1);
        let delete = json!({"delete_by_filter": ["n", "Gte", 2]});
        assert_eq!(rig.write(delete).await["rows_affected"], 2);
        let restore = "documents/3/restore";
        rig.refused("POST", restore, Value::Null, 404, "cannot be restored")
            .await;
        rig.post("documents/1/restore").await;
        assert_eq!(rig.all_ids().await, [1]);
        assert_eq!(rig.get("documents/1").await["m"], Value::Null);
    }
}
