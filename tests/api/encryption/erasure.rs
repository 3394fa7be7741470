//! Erasure beside a revoked key: the search names what it cannot open, and goes on.

use serde_json::{Value, json};

use super::{rig, under};
use crate::relatives::{ALL_OPTIONS, assert_receipt, of_ann};
use crate::rig::WRITE;

fn ann(encryption: Value) -> Value {
    json!({"upsert_rows": [{"id": 1, "user": "ann"}], "encryption": encryption})
}

#[tokio::test]
async fn earlier_namespace_under_a_revoked_key_is_unverified_with_its_backup_and_branch() {
    let (mut rig, store) = rig();
    rig.write(ann(under("own-1"))).await;
    rig.ok("POST", "backups", json!({"name": "b"})).await;
    rig.write_to("t-branch", json!({"branch_from_namespace": "t"}))
        .await;
    rig.ok("DELETE", WRITE, Value::Null).await;
    rig.write(ann(Value::Null)).await;
    rig.write_to("other", ann(Value::Null)).await;
    store.revoked.lock().insert("own-1".to_owned());
    let cold = rig.another();
    for server in [&rig, &cold] {
        let receipt = server.ok("POST", "erase", of_ann(ALL_OPTIONS)).await;
        let unverified = ["backup t/b?", "branch t-branch?", "deleted_namespace t?"];
        assert_receipt(&receipt, &[], &unverified);
    }
    let path = "/v1/namespaces/other/erase";
    assert_receipt(&cold.ok("POST", path, of_ann(ALL_OPTIONS)).await, &[], &[]);
    store.revoked.lock().clear();
    rig.clock.advance_ms(60_000);
    let receipt = rig.ok("POST", "erase", of_ann(ALL_OPTIONS)).await;
    let remaining = ["branch t-branch", "snapshot t-branch/merge-base"];
    assert_receipt(&receipt, &["backup t/b", "deleted_namespace t"], &remaining);
}

#[tokio::test]
async fn revoked_namespace_in_a_reused_name_does_not_stop_the_erasures_of_others() {
    let (rig, store) = rig();
    rig.write(ann(Value::Null)).await;
    // The hint of the name then outlives its incarnation.
    rig.post("flush").await;
    rig.write_to("branch", json!({"branch_from_namespace": "t"}))
        .await;
    rig.ok("DELETE", WRITE, Value::Null).await;
    rig.write(ann(under("own-1"))).await;
    rig.write_to("other", ann(Value::Null)).await;
    store.revoked.lock().insert("own-1".to_owned());
    for name in ["other", "branch"] {
        let path = format!("/v1/namespaces/{name}/erase");
        let receipt = rig.ok("POST", &path, of_ann(ALL_OPTIONS)).await;
        assert_eq!(receipt["rows_erased"], 1, "{name}");
    }
}
