//! Attributes that one side has dropped, or lost in a restore.

use serde_json::{Value, json};

use super::{branched, merge, patch, upsert};
use crate::branches::compact;
use crate::rig::{Rig, assert_includes, forgetful};

fn drop_x() -> Value {
    json!({"schema": {"x": {"drop": true}}})
}

/// Three values of each shape that an attribute can have.
fn shapes() -> [[Value; 3]; 3] {
    [
        [1, 2, 3].map(|n| json!(n)),
        [1, 2, 3].map(|n| json!({"k": n})),
        [1, 2, 3].map(|n| json!([{"k": n, "j": 0}])),
    ]
}

/// Documents 1 and 2 have `x` on both sides: since the branching, or from a merge that gave it another number.
async fn shared(x: &Value, is_merged: bool) -> Rig {
    let rig = Rig::with(forgetful);
    let rows = upsert(json!([{"id": 1, "x": x}, {"id": 2, "x": x}]));
    if is_merged {
        branched(&rig, upsert(json!([{"id": 1}]))).await;
        rig.write(json!({"schema": {"own": "int"}})).await;
        rig.write_to("b", rows).await;
        merge(&rig, "refuse").await;
    } else {
        branched(&rig, rows).await;
    }
    rig
}

#[tokio::test]
async fn values_that_the_source_dropped_stay_out_of_every_later_merge() {
    for [old, ours, theirs] in shapes() {
        for (is_merged, is_reused) in [(false, false), (false, true), (true, false), (true, true)] {
            let mut rig = shared(&old, is_merged).await;
            rig.write(drop_x()).await;
            let third = if is_reused {
                json!({"id": 3, "x": ours})
            } else {
                json!({"id": 3})
            };
            rig.write(upsert(json!([third]))).await;
            for n in 1..=2 {
                rig.write_to("b", patch(json!([{"id": 1, "n": n}]))).await;
                merge(&rig, "refuse").await;
                let expected = json!([{"id": 1, "n": n}, {"id": 2}, third]);
                assert_eq!(rig.documents("t").await, expected);
                compact(&rig, "b").await;
                rig.restart().await;
            }
            // A new value arrives, and stays when the document changes again.
            for change in [json!({"id": 2, "x": theirs}), json!({"id": 2, "n": 1})] {
                rig.write_to("b", patch(json!([change]))).await;
                merge(&rig, "refuse").await;
            }
            rig.write(patch(json!([{"id": 1, "n": 7}]))).await;
            rig.write_to("b", patch(json!([{"id": 1, "n": 8}]))).await;
            assert_includes(&merge(&rig, "theirs").await, json!({"conflict_ids": [1]}));
            let expected = json!([{"id": 1, "n": 8}, {"id": 2, "n": 1, "x": theirs}, third]);
            assert_eq!(rig.documents("t").await, expected);
        }
    }
}

#[tokio::test]
async fn values_that_the_branch_dropped_stay_in_the_source_through_every_later_merge() {
    for [old, _, theirs] in shapes() {
        for (is_merged, is_reused) in [(false, false), (false, true), (true, false), (true, true)] {
            let mut rig = shared(&old, is_merged).await;
            rig.write_to("b", drop_x()).await;
            let third = if is_reused {
                json!({"id": 3, "x": theirs})
            } else {
                json!({"id": 3})
            };
            rig.write_to("b", upsert(json!([third]))).await;
            for n in 1..=3 {
                rig.write_to("b", patch(json!([{"id": 1, "n": n}]))).await;
                merge(&rig, "refuse").await;
                let expected = json!([{"id": 1, "n": n, "x": old}, {"id": 2, "x": old}, third]);
                assert_eq!(rig.documents("t").await, expected);
                rig.restart().await;
            }
            let last = json!({"patch_rows": [{"id": 1, "x": theirs}], "deletes": [2]});
            rig.write_to("b", last).await;
            assert_includes(&merge(&rig, "theirs").await, json!({"conflict_ids": [1]}));
            let expected = json!([{"id": 1, "n": 3, "x": theirs}, third]);
            assert_eq!(rig.documents("t").await, expected);
        }
    }
}

#[tokio::test]
async fn value_rewritten_after_a_branch_drop_conflicts_only_if_the_source_changed_it() {
    let rig = shared(&json!(1), false).await;
    rig.write(patch(json!([{"id": 2, "x": 7}]))).await;
    rig.write_to("b", drop_x()).await;
    let again = json!([{"id": 1, "x": 2}, {"id": 2, "x": 1}]);
    rig.write_to("b", patch(again.clone())).await;
    assert_includes(&merge(&rig, "theirs").await, json!({"conflict_ids": [2]}));
    assert_eq!(rig.documents("t").await, again);
}

#[tokio::test]
async fn merge_treats_an_attribute_dropped_on_both_sides_and_rewritten_as_new() {
    let rig = shared(&json!(1), false).await;
    for name in ["t", "b"] {
        rig.write_to(name, drop_x()).await;
    }
    rig.write_to("b", patch(json!([{"id": 1, "x": 1}]))).await;
    merge(&rig, "refuse").await;
    assert_eq!(
        rig.documents("t").await,
        json!([{"id": 1, "x": 1}, {"id": 2}])
    );
    rig.write(patch(json!([{"id": 1, "x": null}, {"id": 2, "x": 2}])))
        .await;
    rig.write_to("b", patch(json!([{"id": 1, "n": 1}, {"id": 2, "n": 1}])))
        .await;
    assert_includes(&merge(&rig, "ours").await, json!({"conflict_ids": [1, 2]}));
}

#[tokio::test]
async fn merge_brings_back_an_attribute_that_the_source_lost_in_a_restore() {
    for [red, blue, _] in shapes() {
        let rig = Rig::new();
        branched(&rig, upsert(json!([{"id": 1}]))).await;
        rig.ok("POST", "snapshots", json!({"name": "s"})).await;
        rig.write_to("b", upsert(json!([{"id": 2, "x": red}])))
            .await;
        merge(&rig, "refuse").await;
        rig.post("snapshots/s/restore").await;
        assert_includes(&merge(&rig, "refuse").await, json!({"commits": 0}));
        let both =
            json!({"upsert_rows": [{"id": 3, "x": blue}], "patch_rows": [{"id": 2, "n": 1}]});
        rig.write_to("b", both).await;
        assert_includes(&merge(&rig, "theirs").await, json!({"conflict_ids": [2]}));
        assert_eq!(rig.documents("t").await, rig.documents("b").await);
    }
}

#[tokio::test]
async fn drop_of_the_source_holds_whether_a_restore_precedes_or_follows_it() {
    for [old, ..] in shapes() {
        for steps in [
            "save restore drop",
            "drop save restore",
            "save drop restore drop",
            "drop save add restore",
        ] {
            for kind in ["snapshots", "backups"] {
                let rig = shared(&old, false).await;
                for step in steps.split(' ') {
                    match step {
                        "save" => rig.ok("POST", kind, json!({"name": "s"})).await,
                        "restore" => rig.post(&format!("{kind}/s/restore")).await,
                        "add" => rig.write(patch(json!([{"id": 2, "x": old}]))).await,
                        _ => rig.write(drop_x()).await,
                    };
                }
                rig.write_to("b", patch(json!([{"id": 1, "n": 2}]))).await;
                merge(&rig, "refuse").await;
                let expected = json!([{"id": 1, "n": 2}, {"id": 2}]);
                assert_eq!(rig.documents("t").await, expected, "{steps} of {kind}");
            }
        }
    }
}

#[tokio::test]
async fn undone_merge_is_reapplied_by_undoing_the_undo_but_not_by_merging_again() {
    let rig = Rig::with(|options| options.history_ms = u64::MAX);
    branched(&rig, upsert(json!([{"id": 1}]))).await;
    rig.write_to("b", upsert(json!([{"id": 2}]))).await;
    let undo_last = async |answer: Value| {
        let seq = answer["seq"].as_u64().expect("a position");
        rig.ok("POST", "undo", json!({"since": {"seq": seq - 1}}))
            .await
    };
    let undone = undo_last(merge(&rig, "refuse").await).await;
    merge(&rig, "refuse").await;
    assert_eq!(rig.all_ids().await, [1]);
    undo_last(undone).await;
    assert_eq!(rig.all_ids().await, [1, 2]);
}
