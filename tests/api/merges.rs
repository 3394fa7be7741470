//! Merging a branch into its source.

use serde_json::{Value, json};

use super::branches::compact;
use super::rig::{Rig, assert_includes, forgetful};

mod drops;
mod purges;
mod schemas;
mod unfinished;

/// Writes to `t`, and branches it as `b`.
async fn branched(rig: &Rig, first: Value) {
    rig.write(first).await;
    rig.write_to("b", json!({"branch_from_namespace": "t"}))
        .await;
}

async fn merge(rig: &Rig, rule: &str) -> Value {
    rig.ok("POST", "merge", json!({"from": "b", "on_conflict": rule}))
        .await
}

fn upsert(rows: Value) -> Value {
    json!({"upsert_rows": rows})
}

fn patch(rows: Value) -> Value {
    json!({"patch_rows": rows})
}

fn rows(pairs: &[(u64, &str)]) -> Value {
    pairs
        .iter()
        .map(|(id, by)| json!({"id": id, "by": by}))
        .collect()
}

/// Documents 1 to 3 are changed only by the branch, 4 only by the source, 5 and 6 alike by both, 7 to 10 differently.
async fn diverge(rig: &Rig) {
    rig.write(json!({"upsert_rows": rows(&[0, 1, 2, 4, 5, 6, 7, 8, 9].map(|id| (id, "base")))}))
        .await;
    rig.write_to("b", json!({"branch_from_namespace": "t"}))
        .await;
    rig.write_to("b", json!({"upsert_rows": rows(&[(1, "b"), (3, "b"), (5, "both"), (7, "b"), (8, "b"), (10, "b")]), "deletes": [2, 6, 9]})).await;
    rig.write(json!({"upsert_rows": rows(&[(4, "t"), (5, "both"), (7, "t"), (9, "t"), (10, "t")]), "deletes": [6, 8]})).await;
}

#[tokio::test]
async fn conflict_rules_give_the_same_merge_in_tail_flushed_and_compacted_data() {
    let agreed = [(0, "base"), (1, "b"), (3, "b"), (4, "t"), (5, "both")];
    for (rule, settled) in [
        ("theirs", [(7, "b"), (8, "b"), (10, "b")]),
        ("ours", [(7, "t"), (9, "t"), (10, "t")]),
    ] {
        for step in ["stats", "flush", "compact"] {
            let mut rig = Rig::with(forgetful);
            diverge(&rig).await;
            for name in ["t", "b"] {
                rig.ok(
                    if step == "stats" { "GET" } else { "POST" },
                    &format!("/v1/namespaces/{name}/{step}"),
                    Value::Null,
                )
                .await;
            }
            rig.collect().await;
            let (ours, theirs) = (rig.documents("t").await, rig.documents("b").await);
            let (status, refusal) = rig.call("POST", "merge", json!({"from": "b"})).await;
            assert_includes(
                &json!([status, refusal]),
                json!([409, {"type": "merge_conflict", "details": {"conflicts": "4", "ids": "7,8,9,10"}}]),
            );
            let planned = rig
                .ok(
                    "POST",
                    "merge",
                    json!({"from": "b", "on_conflict": rule, "dry_run": true}),
                )
                .await;
            assert_eq!(rig.documents("t").await, ours);
            let merged = rig
                .ok("POST", "merge", json!({"from": "b", "on_conflict": rule}))
                .await;
            assert_includes(
                &merged,
                json!({"commits": 1, "conflicts": 4, "conflict_ids": [7, 8, 9, 10], "rows_upserted": planned["rows_upserted"], "rows_deleted": planned["rows_deleted"]}),
            );
            assert_eq!(
                (rig.documents("t").await, rig.documents("b").await),
                (rows(&[&agreed[..], &settled[..]].concat()), theirs),
                "{rule} after {step}"
            );
        }
    }
}

#[tokio::test]
async fn second_merge_applies_only_later_changes_and_repeats_no_conflict() {
    let mut rig = Rig::with(forgetful);
    diverge(&rig).await;
    rig.ok("POST", "merge", json!({"from": "b", "on_conflict": "ours"}))
        .await;
    assert_includes(
        &rig.ok("POST", "merge", json!({"from": "b"})).await,
        json!({"commits": 0, "conflicts": 0}),
    );
    rig.write(json!({"upsert_rows": rows(&[(3, "t later")])}))
        .await;
    rig.write_to("b", json!({"upsert_rows": rows(&[(1, "b later")])}))
        .await;
    compact(&rig, "b").await;
    rig.collect().await;
    assert_includes(
        &rig.ok("POST", "merge", json!({"from": "b"})).await,
        json!({"rows_upserted": 1, "rows_deleted": 0}),
    );
    assert_eq!(
        rig.documents("t").await.as_array().expect("rows")[1..3],
        rows(&[(1, "b later"), (3, "t later")])
            .as_array()
            .expect("rows")[..]
    );
    assert_includes(
        &rig.get("/v1/namespaces/b/snapshots").await,
        json!({"snapshots": [{"name": "merge-base"}]}),
    );
}

#[tokio::test]
async fn merge_carries_new_attributes_of_every_kind_and_drops_none() {
    let mut rig = Rig::new();
    let first = json!([{"id": "a", "vector": [1, 2], "kept": 1, "old": 1}, {"id": "hidden", "vector": [3, 4]}]);
    rig.write(json!({"upsert_rows": first, "distance_metric": "cosine_distance", "schema": {"vector": {"type": "[2]f16", "ann": true}}})).await;
    rig.write_to("b", json!({"branch_from_namespace": "t"}))
        .await;
    rig.write(json!({"upsert_rows": [{"id": "own", "vector": [5, 6], "year": 1851}], "schema": {"old": {"drop": true}}})).await;
    let new = json!({"text": "white whale", "home": {"city": "Oslo"}, "pets": [{"age": 3}], "tags": [], "at": "2024-03-31T00:00:00.000000000Z", "$expires_at": "2030-01-01T00:00:00.000000000Z"});
    let mut patch = new.clone();
    patch["id"] = json!("a");
    rig.write_to("b", json!({"patch_rows": [patch], "schema": {"kept": {"drop": true}, "at": "datetime", "text": {"type": "string", "full_text_search": true}}})).await;
    rig.post("/v1/namespaces/b/documents/hidden/soft-delete")
        .await;
    assert_includes(
        &rig.ok("POST", "merge", json!({"from": "b"})).await,
        json!({"rows_upserted": 2, "conflicts": 0}),
    );
    (patch["vector"], patch["kept"]) = (json!([1.0, 2.0]), json!(1));
    rig.in_every_place(async |rig| {
        assert_eq!(rig.documents("t").await, json!([patch, {"id": "own", "vector": [5.0, 6.0], "year": 1851}]));
        let found = rig.query(json!({"rank_by": ["text", "BM25", "whale"], "filters": ["pets.age", "Contains", 3], "limit": 5})).await;
        assert_includes(&found, json!({"rows": [{"id": "a"}]}));
    })
    .await;
}

#[tokio::test]
async fn large_branch_merge_is_split_into_several_commits() {
    let rig = Rig::new();
    rig.write(json!({"upsert_rows": [{"id": 0}], "schema": {"text": {"type": "string", "filterable": false}}})).await;
    rig.write_to("b", json!({"branch_from_namespace": "t"}))
        .await;
    for id in 1..=50 {
        rig.write_to(
            "b",
            json!({"upsert_rows": [{"id": id, "text": "x".repeat(900_000)}]}),
        )
        .await;
    }
    assert_includes(
        &rig.ok("POST", "merge", json!({"from": "b"})).await,
        json!({"rows_upserted": 50, "commits": 2}),
    );
    assert_eq!(rig.all_ids().await, Vec::from_iter(0..=50));
    assert_includes(
        &rig.ok("POST", "undo", json!({"since": {"seq": 2}})).await,
        json!({"rows_deleted": 50, "commits": 2}),
    );
    assert_eq!(rig.all_ids().await, [0]);
}

#[tokio::test]
async fn invalid_merge_request_is_refused_with_the_cause_and_changes_nothing() {
    let rig = Rig::new();
    diverge(&rig).await;
    rig.write_to("c", json!({"branch_from_namespace": "b"}))
        .await;
    rig.write_to("copy", json!({"copy_from_namespace": "t"}))
        .await;
    rig.write(json!({"patch_rows": [{"id": 0, "year": 1}]}))
        .await;
    rig.write_to("b", json!({"patch_rows": [{"id": 1, "year": "one"}]}))
        .await;
    let before = rig.documents("t").await;
    for (body, status, part) in [
        (json!({"from": "none"}), 404, "`none` was not found"),
        (json!({"from": "c"}), 400, "found a branch of `b`"),
        (json!({"from": "copy"}), 400, "no branch"),
        (json!({"from": "t"}), 400, "no branch"),
        (json!({"from": "b", "on_conflict": "mine"}), 422, "`theirs`"),
        (
            json!({"from": "b", "on_conflict": "theirs"}),
            400,
            "`year` is int in the namespace and string in the branch",
        ),
        (json!({}), 422, "missing field `from`"),
    ] {
        rig.refused("POST", "merge", body, status, part).await;
    }
    assert_eq!(rig.documents("t").await, before);
}
