//! Undos and histories of hidden documents, before and after their purge.

use serde_json::{Value, json};

use super::Editors;
use crate::rig::{Rig, WRITE, assert_includes};

/// The requests that hide document 1 within a second.
fn ways_to_hide() -> [(&'static str, Value); 2] {
    [
        ("documents/1/soft-delete", json!({})),
        (WRITE, json!({"patch_rows": [{"id": 1, "$ttl_seconds": 1}]})),
    ]
}

/// A namespace with document 1, written at position 2.
async fn one() -> (Rig, Editors) {
    let rig = Rig::with(|options| (options.history_ms, options.expiry_grace_ms) = (u64::MAX, 0));
    let editors = Editors::of(&rig);
    let rows = json!({"upsert_rows": [{"id": 1, "a": 0, "b": 0}]});
    editors.post("cy", WRITE, rows).await;
    (rig, editors)
}

/// Lets the document expire, and purges it or not. Returns the position afterwards.
async fn wait(rig: &Rig, purges: bool) -> Value {
    rig.clock.advance_ms(1_000);
    if purges {
        assert_includes(
            &rig.post("compact?purge_soft_deleted=true").await,
            json!({"purged_count": 1}),
        );
    }
    rig.write(json!({"deletes": [9]})).await["seq"].take()
}

#[tokio::test]
async fn undo_brings_back_a_hidden_document_whether_it_was_purged_or_not() {
    for (path, hide) in ways_to_hide() {
        for purges in [false, true] {
            let (rig, editors) = one().await;
            editors.post("ada", path, hide.clone()).await;
            wait(&rig, purges).await;
            assert_includes(
                &rig.get("documents/1/history").await,
                json!({"versions": [{"key": "ada"}, {"key": "cy"}]}),
            );
            assert_includes(
                &rig.ok("POST", "undo", json!({"since": {"seq": 3}})).await,
                json!({"rows_matched": 1, "rows_upserted": 0}),
            );
            assert_includes(
                &rig.ok("POST", "undo", json!({"key": "ada"})).await,
                json!({"rows_upserted": 1, "rows_with_later_writes": 0}),
            );
            assert_eq!(rig.documents("t").await, json!([{"id": 1, "a": 0, "b": 0}]));
        }
    }
}

#[tokio::test]
async fn undo_keeps_a_later_keyed_or_anonymous_delete_of_a_hidden_document() {
    for (path, hide) in ways_to_hide() {
        for (purges, has_key) in [(false, false), (false, true), (true, false), (true, true)] {
            let (rig, editors) = one().await;
            editors.post("ada", path, hide.clone()).await;
            wait(&rig, purges).await;
            let delete = json!({"deletes": [1]});
            if has_key {
                editors.post("ben", WRITE, delete).await;
            } else {
                rig.write(delete).await;
            }
            assert_includes(
                &rig.ok("POST", "undo", json!({"key": "ada"})).await,
                json!({"rows_upserted": 0, "rows_with_later_writes": 1}),
            );
        }
    }
}

#[tokio::test]
async fn purge_concurrent_with_deletes_does_not_block_undo() {
    let (rig, editors) = one().await;
    let (path, expire) = ways_to_hide()[1].clone();
    editors.post("ada", path, expire).await;
    rig.clock.advance_ms(1_000);
    let deletes = (0..20).map(|delay| {
        let rig = &rig;
        async move {
            for _ in 0..delay {
                tokio::task::yield_now().await;
            }
            rig.write(json!({"deletes": [9]})).await
        }
    });
    let (purged, _) = futures::join!(rig.post("expire"), futures::future::join_all(deletes));
    assert_includes(&purged, json!({"expired_count": 1}));
    rig.ok("POST", "undo", json!({"key": "ada"})).await;
    assert_eq!(rig.all_ids().await, [1]);
}

#[tokio::test]
async fn undo_treats_an_upsert_over_a_hidden_document_as_a_creation() {
    let whole = json!([{"id": 1, "a": 1, "b": 2}]);
    for (path, hide) in ways_to_hide() {
        for purges in [false, true] {
            // The kept write replaces it.
            let (rig, editors) = one().await;
            let patch = json!({"patch_rows": [{"id": 1, "a": 1}]});
            editors.post("ada", WRITE, patch).await;
            editors.post("cy", path, hide.clone()).await;
            wait(&rig, purges).await;
            rig.write(json!({"upsert_rows": whole})).await;
            rig.ok("POST", "undo", json!({"key": "ada"})).await;
            assert_eq!(rig.documents("t").await, whole, "{path} {purges}");

            // The undone write replaces it.
            let (rig, editors) = one().await;
            editors.post("cy", path, hide.clone()).await;
            let seq = wait(&rig, purges).await;
            let upsert = json!({"upsert_rows": [{"id": 1, "a": 1}]});
            editors.post("ada", WRITE, upsert).await;
            rig.write(json!({"patch_rows": [{"id": 1, "b": 2}]})).await;
            let undo = json!({"key": "ada", "since": {"seq": seq}});
            rig.ok("POST", "undo", undo).await;
            assert_eq!(rig.documents("t").await, whole, "{path} {purges}");
        }
    }
}

#[tokio::test]
async fn undo_reverts_a_value_despite_a_later_soft_delete_and_restore() {
    let (rig, editors) = one().await;
    let patch = json!({"patch_rows": [{"id": 1, "a": 1}]});
    editors.post("ada", WRITE, patch).await;
    for path in ["documents/1/soft-delete", "documents/1/restore"] {
        editors.post("ben", path, json!({})).await;
    }
    rig.ok("POST", "undo", json!({"key": "ada"})).await;
    assert_eq!(rig.documents("t").await, json!([{"id": 1, "a": 0, "b": 0}]));
}
