//! Undos of documents that other undos have touched.

use serde_json::{Value, json};

use super::Editors;
use crate::branches::compact;
use crate::rig::{Rig, WRITE, assert_includes, forgetful};

/// The price is 1, then 2 by `ada` at position 3, then 3 by `ben` at position 4.
async fn repriced(rig: &Rig) -> Editors {
    let editors = Editors::of(rig);
    for (key, price) in [("cy", 1), ("ada", 2), ("ben", 3)] {
        let rows = json!({"upsert_rows": [{"id": 1, "price": price}]});
        editors.post(key, WRITE, rows).await;
    }
    editors
}

async fn price(rig: &Rig) -> Value {
    rig.get("documents/1").await["price"].take()
}

fn only(seq: u64) -> Value {
    json!({"since": {"seq": seq - 1}, "until": {"seq": seq}})
}

#[tokio::test]
async fn two_undos_give_one_result_in_either_order_and_each_can_be_undone() {
    let [ada, ben] = ["ada", "ben"].map(|key| json!({"key": key}));
    for (first, second, between, without_first) in [
        (&ada, &ben, 3, 2),
        (&ben, &ada, 2, 3),
        (&only(3), &only(4), 3, 2),
        (&only(4), &only(3), 2, 3),
    ] {
        let mut rig = Rig::with(|options| options.history_ms = u64::MAX);
        repriced(&rig).await;
        let undone = rig.ok("POST", "undo", first.clone()).await;
        assert_eq!(price(&rig).await, between, "{first}");
        compact(&rig, "t").await;
        rig.restart().await;
        rig.ok("POST", "undo", second.clone()).await;
        assert_eq!(price(&rig).await, 1, "{first}");
        assert_includes(
            &rig.ok("POST", "undo", first.clone()).await,
            json!({"rows_matched": 1, "rows_with_later_writes": 0, "commits": 0}),
        );
        let seq = undone["seq"].as_u64().expect("a position");
        rig.ok("POST", "undo", only(seq)).await;
        assert_eq!(price(&rig).await, without_first, "{first}");
    }
}

#[tokio::test]
async fn concurrent_undos_on_two_servers_revert_the_writes_of_both_api_keys() {
    for delay in 0..12 {
        let mut rig = Rig::with(|options| options.history_ms = u64::MAX);
        let other = rig.another();
        repriced(&rig).await;
        let later = async {
            for _ in 0..delay {
                tokio::task::yield_now().await;
            }
            rig.ok("POST", "undo", json!({"key": "ben"})).await
        };
        futures::join!(other.ok("POST", "undo", json!({"key": "ada"})), later);
        assert_eq!(price(&rig).await, 1, "{delay}");
    }
}

#[tokio::test]
async fn undo_that_changes_no_value_shows_in_no_count_history_or_feed() {
    let rig = Rig::with(|options| options.history_ms = u64::MAX);
    let editors = repriced(&rig).await;
    assert_includes(
        &editors.post("cy", "undo", json!({"key": "ada"})).await,
        json!({"rows_matched": 1, "rows_upserted": 0, "commits": 1}),
    );
    assert_includes(
        &rig.get("documents/1/history").await,
        json!({"versions": [{"key": "ben"}, {"key": "ada"}, {"key": "cy"}]}),
    );
    assert_eq!(rig.ids(json!({"since": {"seq": 4}})).await, [0; 0]);
}

#[tokio::test]
async fn undo_can_be_undone_after_its_target_writes_are_truncated() {
    let mut rig = Rig::with(forgetful);
    repriced(&rig).await;
    for id in 2..14 {
        rig.write(json!({"upsert_rows": [{"id": id}]})).await;
    }
    rig.ok("POST", "snapshots", json!({"name": "s"})).await;
    rig.ok("POST", "undo", json!({"key": "ben"})).await;
    assert_eq!(price(&rig).await, 2);
    rig.post("flush").await;
    rig.restart().await;
    assert_includes(
        &rig.ok("POST", "undo", json!({"key": "ada"})).await,
        json!({"rows_matched": 0, "log_truncated": true}),
    );
    assert_includes(
        &rig.ok("POST", "undo", json!({"since": {"snapshot": "s"}}))
            .await,
        json!({"rows_upserted": 1, "log_truncated": false}),
    );
    assert_eq!(price(&rig).await, 3);
}
