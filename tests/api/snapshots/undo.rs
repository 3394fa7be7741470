//! Taking back a restore in place.

use serde_json::{Value, json};

use crate::branches::compact;
use crate::rig::{Rig, assert_includes};

async fn contents(rig: &Rig) -> (Value, Value) {
    let all = json!({"rank_by": ["id", "asc"], "limit": 100, "include_attributes": true});
    let rows = rig.query(all).await["rows"].take();
    (rows, rig.ok("GET", "schema", Value::Null).await)
}

#[tokio::test]
async fn undo_that_a_restore_names_brings_back_the_replaced_documents_and_schema() {
    for restore in ["snapshots/s/restore", "backups/b/restore"] {
        let mut rig = Rig::new();
        rig.write(json!({"upsert_rows": [{"id": 1, "a": 1}, {"id": 2, "a": 2}]}))
            .await;
        rig.ok("POST", "snapshots", json!({"name": "s"})).await;
        rig.ok("POST", "backups", json!({"name": "b"})).await;
        let saved = contents(&rig).await;
        // The replaced state has unflushed rows, an unflushed delete and a later attribute.
        let rows = json!([{"id": 3, "b": "x"}, {"id": 4, "b": "y"}]);
        rig.write(json!({"upsert_rows": rows, "deletes": [1]}))
            .await;
        let replaced = contents(&rig).await;
        let undo = rig.ok("POST", restore, json!({})).await["undo"].take();
        let later_seq = rig.write(json!({"upsert_rows": [{"id": 9}]})).await["seq"].take();
        compact(&rig, "t").await;
        rig.restart().await;

        let counts = json!({"rows_upserted": 3, "rows_deleted": 3});
        let dry_run = json!({"since": undo["since"], "dry_run": true});
        assert_includes(&rig.ok("POST", "undo", dry_run).await, counts.clone());
        assert_eq!(rig.all_ids().await, [1, 2, 9]);
        assert_includes(&rig.ok("POST", "undo", undo).await, counts);
        assert_eq!(contents(&rig).await, replaced, "{restore}");
        compact(&rig, "t").await;
        rig.restart().await;
        assert_eq!(contents(&rig).await, replaced, "{restore}");

        // That undo can be taken back in turn.
        let before_later_write = later_seq.as_u64().expect("a seq") - 1;
        rig.ok(
            "POST",
            "undo",
            json!({"since": {"seq": before_later_write}}),
        )
        .await;
        assert_eq!(contents(&rig).await, saved, "{restore}");
        let branch = rig.ok("POST", restore, json!({"target": "other"})).await;
        assert_eq!(branch.get("undo"), None);
    }
}
