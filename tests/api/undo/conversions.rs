//! Rows from before a change of the schema.

use serde_json::{Value, json};

use super::Editors;
use crate::rig::{Rig, WRITE, assert_includes};

fn cast(kind: &str) -> Value {
    json!({"schema": {"e": {"type": kind, "ann": true}}, "distance_metric": "euclidean_squared"})
}

#[tokio::test]
async fn undo_and_history_read_lists_from_before_a_cast_as_vectors() {
    for (kind, step) in [("[2]f32", "flush"), ("[2]f16", "compact"), ("[2]f16", "")] {
        let mut rig = Rig::with(|options| options.history_ms = u64::MAX);
        let editors = Editors::of(&rig);
        let first = json!([{"id": 1, "e": [0.1, 1.5]}, {"id": 2, "e": [2.5, 3.5]}, {"id": 3, "e": [4.5, 5.5]}]);
        rig.write(json!({"upsert_rows": first})).await;
        if !step.is_empty() {
            rig.post(step).await;
        }
        let wrong = json!({"deletes": [2], "upsert_rows": [{"id": 3, "e": [9.5, 9.5]}, {"id": 4, "e": [9.5, 9.5]}]});
        let seq = editors.post("ada", WRITE, wrong).await["seq"].take();
        let converted = editors.post("ben", WRITE, cast(kind)).await["seq"].take();
        rig.restart().await;
        assert_includes(
            &rig.get("documents/2/history").await,
            json!({"versions": [{"change": "deleted"}, {"document": {"e": [2.5, 3.5]}}]}),
        );
        assert_includes(
            &rig.get(&format!("documents/1/history?since_seq={seq}"))
                .await,
            json!({"versions": [{"attributes_changed": []}], "before": {"e": [0.1, 1.5]}}),
        );
        let of_cast = json!({"since": {"seq": seq}, "until": {"seq": converted}});
        assert_includes(
            &rig.ok("POST", "undo", of_cast).await,
            json!({"rows_matched": 0, "commits": 0}),
        );
        assert_includes(
            &rig.ok("POST", "undo", json!({"key": "ada"})).await,
            json!({"rows_matched": 3, "rows_with_later_writes": 0}),
        );
        assert_includes(&rig.documents("t").await, first);
        let nearest = json!({"rank_by": ["e", "ANN", [2.5, 3.5]], "limit": 1});
        assert_eq!(rig.ids(nearest).await, [2], "{kind} after {step}");
    }
}

#[tokio::test]
async fn undo_to_a_list_of_the_wrong_dimension_is_refused_and_changes_nothing() {
    let rig = Rig::with(|options| options.history_ms = u64::MAX);
    rig.write(json!({"upsert_rows": [{"id": 1, "e": [1, 2]}, {"id": 2, "e": [1, 2, 3]}]}))
        .await;
    rig.write(json!({"upsert_rows": [{"id": 1, "e": [3, 4]}], "deletes": [2]}))
        .await;
    rig.write(cast("[2]f32")).await;
    let before = rig.documents("t").await;
    let undo = json!({"since": {"seq": 2}});
    let part = "document `2`: attribute `e`: expected [2]f32";
    rig.refused("POST", "undo", undo, 400, part).await;
    assert_eq!(rig.documents("t").await, before);
    assert_includes(
        &rig.get("documents/2/history").await,
        json!({"versions": [{}, {"document": {"e": [1, 2, 3]}}]}),
    );
}

#[tokio::test]
async fn undo_does_not_revive_a_dropped_list_as_a_vector_of_the_same_name() {
    let rig = Rig::with(|options| options.history_ms = u64::MAX);
    rig.write(json!({"upsert_rows": [{"id": 1, "e": [1, 2]}]}))
        .await;
    rig.write(json!({"deletes": [1]})).await;
    futures::join!(
        rig.write(json!({"schema": {"e": {"drop": true}}})),
        rig.write(cast("[2]f32"))
    );
    rig.ok("POST", "undo", json!({"since": {"seq": 2}})).await;
    let found = rig.get("documents/1").await;
    assert_eq!((&found["id"], &found["e"]), (&json!(1), &Value::Null));
}

#[tokio::test]
async fn undo_does_not_revive_an_integer_dropped_and_redefined_as_float_in_one_write() {
    for (old, new) in [(json!(1), json!(0.5)), (json!([1]), json!([0.5]))] {
        let rig = Rig::with(|options| options.history_ms = u64::MAX);
        rig.write(json!({"upsert_rows": [{"id": 1, "x": old}]}))
            .await;
        rig.write(json!({"patch_rows": [{"id": 1, "n": 1}]})).await;
        rig.write(json!({"schema": {"x": {"drop": true}}, "upsert_rows": [{"id": 2, "x": new}]}))
            .await;
        let undo = json!({"since": {"seq": 2}, "until": {"seq": 3}});
        rig.ok("POST", "undo", undo).await;
        assert_eq!(
            rig.documents("t").await,
            json!([{"id": 1}, {"id": 2, "x": new}])
        );
    }
}
