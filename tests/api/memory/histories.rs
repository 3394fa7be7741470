//! Routes that read or return far more than their requests name.

use serde_json::{Value, json};

use crate::rig::{Rig, assert_includes};

fn large_rows(ids: std::ops::Range<u64>, text: &str) -> Value {
    let rows = Value::from_iter(ids.map(|id| json!({"id": id, "text": text})));
    json!({"schema": {"text": {"type": "string", "filterable": false}}, "upsert_rows": rows})
}

#[tokio::test]
async fn undo_sizes_its_commits_by_the_later_versions_of_its_documents() {
    let rig = Rig::with(|options| options.history_ms = u64::MAX);
    let before = rig.write(json!({"upsert_rows": [{"id": 99}]})).await;
    let small = rig.write(large_rows(0..48, "small")).await;
    let text = "a".repeat(900 << 10);
    for id in 0..48 {
        rig.write(large_rows(id..id + 1, &text)).await;
    }
    let undo = json!({"since": {"seq": before["seq"]}, "until": {"seq": small["seq"]}});
    let report = rig.ok("POST", "undo", undo).await;
    assert_includes(&report, json!({"rows_matched": 48, "commits": 2}));
}

#[tokio::test]
async fn large_export_waits_for_the_memory_of_its_text_and_is_whole() {
    let rig = Rig::new();
    let text = "\u{1}".repeat(100 << 10);
    for id in 0..8 {
        rig.write(large_rows(id..id + 1, &text)).await;
    }
    let page = rig.get("/v1/namespaces/t").await;
    assert_eq!(page["attributes"]["text"], json!(vec![&text; 8]));

    let state = crate::state_over(rig.engine.clone(), &Default::default());
    let budget = state.budget.clone();
    let _others = budget.reserve(budget.total_bytes() - (1 << 20)).await;
    let export = crate::request("GET", "/v1/namespaces/t", "");
    let (status, _, answer) = crate::send(&elacsym::http::router(state), export).await;
    assert_eq!(status, 503, "{:.200}", answer.to_string());
}
