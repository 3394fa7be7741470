//! Maintenance and settings beside a second server, retained history and a failing store.

mod fsck;
mod turns;

use std::sync::Arc;
use std::sync::atomic::Ordering;

use serde_json::{Value, json};

use super::refusing::RefusingBucket;
use super::rig::{Rig, WRITE};

#[tokio::test]
async fn flush_compact_and_expire_work_on_a_namespace_recreated_by_another_server() {
    for route in ["flush", "compact", "expire"] {
        // With `reads`, the first server has seen that its namespace was deleted.
        for reads in [false, true] {
            let mut first = Rig::new();
            let second = first.another();
            first.write(json!({"upsert_rows": [{"id": 1}]})).await;
            second.ok("DELETE", WRITE, Value::Null).await;
            if reads {
                first
                    .refused("GET", "stats", Value::Null, 404, "not found")
                    .await;
            }
            second.write(json!({"upsert_rows": [{"id": 2}]})).await;
            first.post(route).await;
            let unflushed = &second.get("metadata").await["index"]["status"] == "updating";
            assert_eq!(unflushed, route == "expire", "{route}");
            assert_eq!(first.all_ids().await, [2], "{route}");
        }
    }
}

#[tokio::test]
async fn as_of_query_can_read_states_from_before_the_first_flush() {
    let mut rig = Rig::with(|options| {
        (options.history_ms, options.keep_blocks) = (u64::MAX, 0);
        options.rotation.slots_max = 4;
    });
    let mut positions = Vec::new();
    for id in 0..16 {
        let written = rig.write(json!({"upsert_rows": [{"id": id}]})).await;
        positions.push(written["seq"].clone());
        if id >= 12 {
            rig.post("flush").await;
        }
    }
    rig.restart().await;
    for (seq, last_id) in positions.into_iter().zip(0..) {
        let past = json!({"as_of": {"seq": seq}, "rank_by": ["id", "asc"], "limit": 100});
        assert_eq!(rig.ids(past).await, Vec::from_iter(0..=last_id));
    }
}

#[tokio::test]
async fn committed_schema_or_config_change_is_not_reported_failed_if_a_store_read_fails() {
    for (method, route, change, pointer) in [
        ("POST", "schema", json!({"n": "int"}), "/n"),
        (
            "PATCH",
            "metadata",
            json!({"read_only": true}),
            "/read_only",
        ),
        (
            "PUT",
            "config/compaction",
            json!({"enabled": false}),
            "/enabled",
        ),
    ] {
        let mut n_failures = 0;
        for reads in 0.. {
            let bucket = Arc::new(RefusingBucket::new());
            let rig = Rig::on(Arc::clone(&bucket) as _, |_| {});
            rig.write(json!({"upsert_rows": [{"id": 1}]})).await;
            let before = rig.get(route).await;
            bucket.reads_left.store(reads, Ordering::SeqCst);
            let (status, response) = rig.call(method, route, change.clone()).await;
            let was_refused = bucket.reads_left.swap(-1, Ordering::SeqCst) < 0;
            let is_changed = rig.get(route).await.pointer(pointer) != before.pointer(pointer);
            let is_in_doubt = response["type"] == "outcome_unknown";
            assert!(
                is_in_doubt || is_changed == (status == 200),
                "{route}, read {reads}: {response}"
            );
            n_failures += u32::from(status != 200);
            if !was_refused {
                break;
            }
        }
        assert!(n_failures > 0, "{route}");
    }
}
