//! Keys that write the same documents at the same moment.

use futures::future::join_all;
use serde_json::{Value, json};

use super::Editors;
use crate::rig::{Rig, WRITE, assert_includes};

const IDS: std::ops::Range<u64> = 0..10;

#[tokio::test]
async fn undo_reverts_only_one_api_keys_write_if_two_wrote_a_document_concurrently() {
    let patch = |id: u64, name: &str| json!({"patch_rows": [{"id": id, name: 1}]});
    let ways: [(&str, &dyn Fn(u64) -> Value); 4] = [
        (WRITE, &|id| patch(id, "price")),
        (WRITE, &|id| json!({"deletes": [id]})),
        (
            WRITE,
            &|id| json!({"patch_by_filter": {"filters": ["id", "Eq", id], "patch": {"price": 1}}}),
        ),
        (
            "batch",
            &|id| json!({"operations": [{"op": "update_metadata", "id": id, "metadata": {"price": 1}}]}),
        ),
    ];
    for (path, of_ada) in ways {
        let rig = Rig::with(|options| options.history_ms = u64::MAX);
        let editors = Editors::of(&rig);
        let all = |title: u64| {
            Value::from_iter(IDS.map(|id| json!({"id": id, "price": 0, "title": title})))
        };
        editors
            .post("cy", WRITE, json!({"upsert_rows": all(0)}))
            .await;
        let requests = IDS.flat_map(|id| {
            [
                editors.post("ben", WRITE, patch(id, "title")),
                editors.post("ada", path, of_ada(id)),
            ]
        });
        join_all(requests).await;
        assert_includes(
            &rig.get("documents/5/history").await,
            json!({"versions": [{"key": "ada"}, {"key": "ben"}, {"key": "cy"}]}),
        );
        editors.post("cy", "undo", json!({"key": "ada"})).await;
        assert_eq!(rig.documents("t").await, all(1), "{}", of_ada(0));
    }
}

#[tokio::test]
async fn concurrent_patches_of_a_document_by_two_api_keys_commit_separately_in_order() {
    let rig = Rig::new();
    let editors = Editors::of(&rig);
    rig.write(json!({"upsert_rows": [{"id": 1}]})).await;
    let requests = IDS.flat_map(|n| {
        ["ada", "ben"]
            .map(|key| editors.post(key, WRITE, json!({"patch_rows": [{"id": 1, key: n}]})))
    });
    let answers = join_all(requests).await;
    let seqs = answers.iter().map(|answer| answer["seq"].as_u64());
    assert_eq!(Vec::from_iter(seqs), [Some(3), Some(4)].repeat(IDS.count()));
    assert_eq!(
        rig.documents("t").await,
        json!([{"id": 1, "ada": 9, "ben": 9}])
    );
}
