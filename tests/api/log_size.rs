//! The limit on the size of a namespace's log.

use serde_json::json;

use crate::rig::{Rig, forgetful};

#[tokio::test]
async fn log_size_limit_ends_history_early_and_keeps_rows_snapshots_and_branches() {
    let mut slot_counts = Vec::new();
    for max_log_bytes in [0, 2_000] {
        let mut rig = Rig::with(|options| {
            forgetful(options);
            (options.history_ms, options.max_log_bytes) = (3_600_000, max_log_bytes);
        });
        for id in 0..40 {
            rig.write(json!({"upsert_rows": [{"id": id}]})).await;
            if id == 2 {
                rig.ok("POST", "snapshots", json!({"name": "early"})).await;
                rig.write_to("branch", json!({"branch_from_namespace": "t"}))
                    .await;
            }
            rig.post("flush").await;
        }
        rig.collect().await;
        slot_counts.push(rig.keys("/wal/").await.len());
        assert_eq!(rig.all_ids().await, Vec::from_iter(0..40));
        rig.post("snapshots/early/restore").await;
        assert_eq!(rig.all_ids().await, [0, 1, 2]);
        assert_eq!(rig.documents("branch").await, rig.documents("t").await);
    }
    assert!(
        slot_counts[0] >= 80 && slot_counts[1] < 30,
        "{slot_counts:?}"
    );
}
