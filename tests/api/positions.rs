//! Positions in outside sources: writes that move them, and queries that wait for them.

use serde_json::{Value, json};

use super::rig::{QUERY, Rig, WRITE, ids};

fn moving(id: u64, from: Value, to: Value) -> Value {
    json!({"upsert_rows": [{"id": id}], "position": {"source": "postgres", "from": from, "to": to}})
}

async fn position(rig: &Rig, name: &str) -> Value {
    rig.get(&format!("/v2/namespaces/{name}/metadata")).await["positions"]["postgres"].take()
}

fn at_lsn(lsn: &str) -> Value {
    json!({"rank_by": ["id", "asc"], "limit": 9, "consistency": {"postgres_lsn": lsn}})
}

#[tokio::test]
async fn write_applies_only_from_the_current_position_on_any_server() {
    let mut rig = Rig::new();
    let (first, second) = (json!({"offset": 1, "cursor": "é"}), json!({"offset": 2}));
    rig.refused(
        "POST",
        WRITE,
        moving(9, first.clone(), second.clone()),
        409,
        "expected offset 1, found none",
    )
    .await;
    assert_eq!(rig.get("/v1/namespaces").await["namespaces"], json!([]));
    rig.write(moving(1, json!({}), first.clone())).await;
    let other = rig.another();
    rig.in_every_place(async |rig| assert_eq!(position(rig, "t").await, first))
        .await;
    other
        .refused(
            "POST",
            WRITE,
            moving(9, json!({"offset": 1}), second.clone()),
            409,
            "another cursor",
        )
        .await;
    let mut invalid = moving(9, first.clone(), second.clone());
    invalid["deletes"] = json!(["text"]);
    rig.refused("POST", WRITE, invalid, 400, "delete").await;
    let write = moving(2, first, second.clone());
    let replies = tokio::join!(
        rig.call("POST", WRITE, write.clone()),
        rig.call("POST", WRITE, write.clone()),
        other.call("POST", WRITE, write)
    );
    let mut statuses = [replies.0.0, replies.1.0, replies.2.0];
    statuses.sort_unstable();
    assert_eq!(statuses, [200, 409, 409]);
    rig.write(json!({"position": {"source": "postgres", "from": second, "to": {}}}))
        .await;
    assert_eq!(
        (position(&other, "t").await, other.all_ids().await),
        (Value::Null, vec![1, 2])
    );
}

#[tokio::test]
async fn documents_of_another_state_have_no_position() {
    let rig = Rig::new();
    let seq = rig.write(moving(1, json!({}), json!({"offset": 1}))).await["seq"].take();
    rig.ok("POST", "snapshots", json!({"name": "one"})).await;
    rig.write(moving(2, json!({"offset": 1}), json!({"offset": 2})))
        .await;
    for (name, field) in [
        ("branch", "branch_from_namespace"),
        ("copy", "copy_from_namespace"),
    ] {
        rig.write_to(name, json!({field: "t"})).await;
        assert_eq!(position(&rig, name).await, Value::Null, "{name}");
    }
    rig.write_to("branch", json!({"upsert_rows": [{"id": 7}]}))
        .await;
    rig.ok("POST", "merge", json!({"from": "branch"})).await;
    assert_eq!(position(&rig, "t").await, json!({"offset": 2}));
    rig.ok("POST", "undo", json!({"since": {"seq": seq}})).await;
    assert_eq!(
        (position(&rig, "t").await, rig.all_ids().await),
        (Value::Null, vec![1])
    );
    rig.write(moving(3, json!({}), json!({"offset": 3}))).await;
    rig.ok("POST", "snapshots/one/restore", json!({})).await;
    assert_eq!(
        (position(&rig, "t").await, rig.all_ids().await),
        (Value::Null, vec![1])
    );
    assert_eq!(rig.findings().await, Vec::<String>::new());
}

#[tokio::test(start_paused = true)]
async fn query_waits_for_its_position_and_fails_after_the_time_limit() {
    let mut rig = Rig::new();
    rig.write(moving(1, json!({}), json!({"offset": 15}))).await;
    let other = rig.another();
    assert_eq!(other.ids(at_lsn("0/F")).await, [1]);
    let later = async {
        elacsym_engine::runtime::clock::sleep_ms(9_000).await;
        rig.write(moving(
            2,
            json!({"offset": 15}),
            json!({"offset": 1_u64 << 32}),
        ))
        .await;
    };
    assert_eq!(
        ids(&tokio::join!(other.query(at_lsn("1/0")), later).0),
        [1, 2]
    );
    other
        .refused(
            "POST",
            QUERY,
            at_lsn("1/1"),
            503,
            "at 1/1 or later, found 1/0",
        )
        .await;
}

#[tokio::test]
async fn malformed_positions_are_refused() {
    let rig = Rig::new();
    rig.write(json!({"upsert_rows": [{"id": 1}]})).await;
    for lsn in ["", "16B3748", "0/+1", "0/100000000"] {
        rig.refused("POST", QUERY, at_lsn(lsn), 400, "0/16B3748")
            .await;
    }
    rig.refused(
        "POST",
        WRITE,
        json!({"position": {"source": "s", "to": {}}}),
        422,
        "from",
    )
    .await;
    rig.refused(
        "POST",
        WRITE,
        moving(2, json!({}), json!({"cursor": "x".repeat(20_000)})),
        400,
        "at most 16384",
    )
    .await;
}
