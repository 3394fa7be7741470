//! Merges that a write to the source would refuse, and those that it would admit.

use serde_json::{Value, json};

use super::{branched, merge, patch, upsert};
use crate::rig::{Rig, assert_includes};

#[tokio::test]
async fn merge_of_documents_that_violate_the_schema_is_refused_and_changes_nothing() {
    let row = |name: &str, value: Value| upsert(json!([{"id": 2, name: value}]));
    let objects = json!({"upsert_rows": [{"id": 3, "l": [{"j": 1}]}]});
    let long = |value: Value, kind: &str| json!({"upsert_rows": [{"id": 2, "t": value}], "schema": {"t": {"type": kind, "filterable": false}}});
    let text = "x".repeat(200_000);
    let mut cases = vec![
        (
            upsert(json!([{"id": 3, "t": "short"}])),
            long(json!(text), "string"),
            "document `2`: attribute `t`: a filterable value",
        ),
        (
            upsert(json!([{"id": 3, "t": ["short"]}])),
            long(json!(["a", text]), "[]string"),
            "document `2`: attribute `t`: a filterable value",
        ),
    ];
    for (plain, part) in [
        (row("l.k", json!(5)), "`l.k`"),
        (row("l.k", json!([5])), "`l.k`"),
        (row("l.j", json!([5])), "`l.j`"),
        (row("l", json!(["text"])), "`l`"),
        (row("l", json!({"k": 1})), "`l`"),
    ] {
        cases.push((plain.clone(), objects.clone(), part));
        cases.push((objects.clone(), plain, part));
    }
    for (ours, theirs, part) in cases {
        let rig = Rig::new();
        branched(&rig, upsert(json!([{"id": 1}]))).await;
        let seq = rig.write(ours).await["seq"].take();
        rig.write_to("b", theirs).await;
        for request in [
            json!({"from": "b", "dry_run": true}),
            json!({"from": "b", "on_conflict": "theirs"}),
        ] {
            rig.refused("POST", "merge", request, 400, part).await;
        }
        let next = rig.write(json!({"deletes": [1]})).await["seq"].take();
        assert_eq!(next.as_u64(), seq.as_u64().map(|seq| seq + 1), "{part}");
    }
}

#[tokio::test]
async fn large_merge_validates_every_document_before_its_first_commit() {
    let rig = Rig::new();
    let loose = json!({"type": "string", "filterable": false});
    branched(
        &rig,
        json!({"upsert_rows": [{"id": 0}], "schema": {"text": loose}}),
    )
    .await;
    rig.write(patch(json!([{"id": 0, "t": "short"}]))).await;
    for id in 1..=45 {
        let row = json!([{"id": id, "text": "x".repeat(900_000)}]);
        rig.write_to("b", upsert(row)).await;
    }
    let last = json!([{"id": 99, "t": "x".repeat(200_000)}]);
    rig.write_to("b", json!({"upsert_rows": last, "schema": {"t": loose}}))
        .await;
    rig.post("/v1/namespaces/b/compact").await;
    let request = json!({"from": "b", "on_conflict": "theirs"});
    rig.refused("POST", "merge", request, 400, "document `99`")
        .await;
    assert_eq!(rig.all_ids().await, [0]);
}

#[tokio::test]
async fn empty_list_merges_with_a_list_of_objects_on_either_side() {
    let (empty, objects) = (json!({"id": 1, "l": []}), json!({"id": 2, "l": [{"k": 1}]}));
    let more = json!({"id": 3, "l": []});
    for (first, ours, theirs) in [
        (&empty, &more, &objects),
        (&empty, &objects, &more),
        (&json!({"id": 1}), &more, &objects),
    ] {
        let rig = Rig::new();
        branched(&rig, upsert(json!([first]))).await;
        rig.write(upsert(json!([ours]))).await;
        rig.write_to("b", upsert(json!([theirs]))).await;
        merge(&rig, "refuse").await;
        assert_eq!(rig.documents("t").await, json!([first, objects, more]));
        assert_includes(
            &rig.get("schema").await,
            json!({"l": {"filterable": false}}),
        );
        rig.write(upsert(json!([{"id": 4, "l": [{"k": 1}]}]))).await;
        let filtered =
            json!({"filters": ["l.k", "Contains", 1], "rank_by": ["id", "asc"], "limit": 9});
        assert_eq!(rig.ids(filtered).await, [2, 4]);
    }
}

#[tokio::test]
async fn new_document_without_the_vector_that_the_source_requires_does_not_merge() {
    let rig = Rig::new();
    rig.load_golden("late-vector").await;
    let documents = rig.documents("t").await;
    rig.write_to("b", upsert(json!([{"id": 2, "n": 1}]))).await;
    let request = json!({"from": "b", "on_conflict": "theirs"});
    rig.refused("POST", "merge", request, 400, "`vector`: expected [2]f32")
        .await;
    assert_eq!(rig.documents("t").await, documents);
}

#[tokio::test]
async fn patched_document_that_predates_the_vector_attribute_merges() {
    let rig = Rig::new();
    rig.load_golden("late-vector").await;
    rig.write_to("b", patch(json!([{"id": 1, "n": 2}]))).await;
    merge(&rig, "refuse").await;
    assert_includes(&rig.get("documents/1").await, json!({"n": 2}));
}

#[tokio::test]
async fn vector_conversion_on_both_sides_causes_no_merge_conflict() {
    let rig = Rig::new();
    branched(
        &rig,
        upsert(json!([{"id": 1, "e": [1, 2]}, {"id": 2, "e": [3, 4]}])),
    )
    .await;
    rig.write(patch(json!([{"id": 2, "e": [5, 6]}]))).await;
    rig.write_to("b", patch(json!([{"id": 1, "n": 1}]))).await;
    for name in ["t", "b"] {
        let cast = json!({"schema": {"e": {"type": "[2]f32", "ann": true}}, "distance_metric": "cosine_distance"});
        rig.write_to(name, cast).await;
    }
    merge(&rig, "refuse").await;
    assert_eq!(
        rig.documents("t").await,
        json!([{"id": 1, "e": [1.0, 2.0], "n": 1}, {"id": 2, "e": [5.0, 6.0]}])
    );
}

#[tokio::test]
async fn merge_leaves_one_tenant_attribute_and_prefers_the_sources() {
    let tenant = |is_tenant: bool| json!({"type": "string", "tenant": is_tenant});
    let plain = json!({"org": "string", "user": "string"});
    let by_org = json!({"org": tenant(true)});
    let by_user = json!({"user": tenant(true)});
    let moved = json!({"org": tenant(false), "user": tenant(true)});
    let unrelated = json!({"n": "int"});
    for (base, ours, theirs, expected) in [
        (&plain, &by_org, &by_user, "org"),
        (&plain, &by_user, &by_org, "user"),
        (&unrelated, &by_org, &by_user, "org"),
        (&unrelated, &by_user, &by_org, "user"),
        (&plain, &unrelated, &by_user, "user"),
        (&by_org, &unrelated, &moved, "user"),
        (&by_org, &moved, &unrelated, "user"),
    ] {
        let rig = Rig::new();
        branched(&rig, json!({"upsert_rows": [{"id": 1}], "schema": base})).await;
        rig.write(json!({"upsert_rows": [{"id": 2}], "schema": ours}))
            .await;
        rig.write_to("b", json!({"upsert_rows": [{"id": 3}], "schema": theirs}))
            .await;
        merge(&rig, "theirs").await;
        let schema = rig.get("schema").await;
        let tenants = ["org", "user"]
            .into_iter()
            .filter(|name| schema[name]["tenant"] == true);
        assert_eq!(Vec::from_iter(tenants), [expected], "{ours} and {theirs}");
        rig.write(json!({"upsert_rows": [{"id": 4}], "schema": {"note": "string"}}))
            .await;
    }
}
