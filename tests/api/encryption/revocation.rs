//! A revoked key closes all that a server has cached of its namespace, and stops no work on the others.

use serde_json::{Value, json};

use super::{KeyedStore, first_rows, rig, rows, under};
use crate::rig::{Rig, WRITE};

/// Revokes the key `own-1`, and waits until servers check it again.
fn revoke(rig: &Rig, store: &KeyedStore) {
    store.revoked.lock().insert("own-1".to_owned());
    rig.clock.advance_ms(60_000);
}

#[tokio::test]
async fn first_request_after_the_recheck_reads_nothing_from_the_cached_view() {
    let filter = json!(["text", "Eq", "word1"]);
    let query = json!({"rank_by": ["id", "asc"], "limit": 3, "filters": filter});
    let mut union = query.clone();
    union["namespaces"] = json!(["t"]);
    for (path, body) in [
        ("estimate", query),
        ("/v1/namespaces/t-plain/estimate", union),
        // Neither of these writes reaches the store, and each tells something of the documents.
        (WRITE, json!({"delete_by_filter": ["text", "Eq", "absent"]})),
        (WRITE, json!({"patch_rows": [{"id": 1, "text": 7}]})),
    ] {
        let (rig, store) = rig();
        rig.write(rows(0..5, under("own-1"))).await;
        rig.write_to("t-plain", rows(0..5, Value::Null)).await;
        revoke(&rig, &store);
        rig.refused("POST", path, body, 403, "encryption key").await;
    }
}

#[tokio::test]
async fn server_that_had_the_revoked_namespace_open_serves_the_next_of_that_name() {
    let (mut rig, store) = rig();
    rig.write(rows(0..5, under("own-1"))).await;
    let other = rig.another();
    other.ok("DELETE", WRITE, Value::Null).await;
    other.write(rows(7..8, Value::Null)).await;
    revoke(&rig, &store);
    assert_eq!(rig.ids(first_rows()).await, [7]);
}
