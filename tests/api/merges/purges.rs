//! Merges of hidden documents, before and after their purge.

use serde_json::{Value, json};

use super::{branched, merge, upsert};
use crate::branches::compact;
use crate::rig::{Rig, assert_includes};

/// The changes of the source and of the branch to each document, and whether it is then a conflict and visible.
///
/// The documents from 10 on expire within a second unless a side keeps them.
const CASES: [(u64, &str, &str, bool, bool); 12] = [
    (1, "soft_delete", "soft_delete", false, false),
    (2, "delete", "soft_delete", false, false),
    (3, "soft_delete", "expire", false, false),
    (4, "", "soft_delete", false, false),
    (5, "", "expire", false, false),
    (6, "patch", "soft_delete", true, false),
    (7, "expire", "patch", true, true),
    (10, "keep", "", false, true),
    (11, "", "keep", false, true),
    (12, "keep", "patch", false, true),
    (13, "patch", "keep", false, true),
    (14, "patch", "delete", false, false),
];

fn operation(id: u64, change: &str) -> Option<Value> {
    let metadata = match change {
        "" => return None,
        "patch" => json!({"n": 1}),
        "keep" => json!({"$expires_at": null}),
        "expire" => json!({"$ttl_seconds": 1}),
        op => return Some(json!({"op": op, "id": id})),
    };
    Some(json!({"op": "update_metadata", "id": id, "metadata": metadata}))
}

#[tokio::test]
async fn merge_result_is_the_same_whichever_side_was_purged() {
    for purged in [&[][..], &["t"], &["b"], &["t", "b"]] {
        let rig = Rig::with(|options| options.expiry_grace_ms = 0);
        let rows = CASES.map(|(id, ..)| json!({"id": id, "$ttl_seconds": (id >= 10).then_some(1)}));
        branched(&rig, upsert(json!(rows))).await;
        for (name, changes) in [
            ("t", CASES.map(|(id, ours, ..)| operation(id, ours))),
            ("b", CASES.map(|(id, _, theirs, ..)| operation(id, theirs))),
        ] {
            let operations = json!({"operations": Vec::from_iter(changes.into_iter().flatten())});
            let path = format!("/v1/namespaces/{name}/batch");
            assert_includes(
                &rig.ok("POST", &path, operations).await,
                json!({"failed": 0}),
            );
            rig.clock.advance_ms(1);
        }
        rig.clock.advance_ms(1_000);
        for name in purged {
            compact(&rig, name).await;
        }
        let conflicts = Vec::from_iter(CASES.iter().filter(|case| case.3).map(|case| case.0));
        let visible = Vec::from_iter(CASES.iter().filter(|case| case.4).map(|case| case.0));
        assert_eq!(
            merge(&rig, "theirs").await["conflict_ids"],
            json!(conflicts),
            "{purged:?}"
        );
        assert_eq!(rig.all_ids().await, visible, "{purged:?}");
    }
}

#[tokio::test]
async fn merge_carries_a_soft_delete_and_a_later_restore() {
    for purges in [false, true] {
        let rig = Rig::new();
        branched(&rig, upsert(json!([{"id": 1, "n": 1}]))).await;
        rig.post("/v1/namespaces/b/documents/1/soft-delete").await;
        merge(&rig, "refuse").await;
        assert_includes(&rig.get("stats").await, json!({"soft_deleted_rows": 1}));
        if purges {
            compact(&rig, "t").await;
        }
        rig.post("/v1/namespaces/b/documents/1/restore").await;
        merge(&rig, "refuse").await;
        assert_eq!(rig.documents("t").await, json!([{"id": 1, "n": 1}]));
    }
}

#[tokio::test]
async fn hidden_document_that_violates_the_source_schema_merges_as_a_delete() {
    let rig = Rig::new();
    rig.load_golden("late-vector").await;
    rig.write(
        json!({"upsert_rows": [{"id": 1, "vector": [1, 2]}], "distance_metric": "cosine_distance"}),
    )
    .await;
    rig.post("/v1/namespaces/b/documents/1/soft-delete").await;
    assert_includes(&merge(&rig, "theirs").await, json!({"rows_deleted": 1}));
}
