//! Embeddings in branches, merges, restores and undo, none of which calls a model.

use serde_json::{Value, json};

use super::mock::vector_of;
use super::{MODEL, embedded_texts, nearest, numbers, rows, schema, start, upsert};
use crate::rig::WRITE;

#[tokio::test]
async fn branches_copies_and_restores_keep_the_vectors_and_go_on_embedding() {
    let (mut rig, provider) = start().await;
    rig.write(upsert(&["one", "two"])).await;
    rig.ok("POST", "snapshots", json!({"name": "s"})).await;
    rig.ok("POST", "backups", json!({"name": "b"})).await;
    provider.set_down(true);
    rig.write_to("branch", json!({"branch_from_namespace": "t"}))
        .await;
    rig.write_to("copy", json!({"copy_from_namespace": "t"}))
        .await;
    rig.ok("POST", "backups/b/restore", json!({"target": "backup"}))
        .await;
    rig.ok("POST", "schema", schema(Value::Null)).await;
    rig.write(json!({"upsert_rows": rows(&["plain"])})).await;
    provider.set_down(false);
    let mut past = nearest("one");
    past["as_of"] = json!({"snapshot": "s"});
    assert_eq!(rig.ids(past).await, [1]);
    rig.post("snapshots/s/restore").await;
    rig.collect().await;
    for name in ["t", "branch", "copy", "backup"] {
        rig.write_to(name, json!({"patch_rows": rows(&[name])}))
            .await;
        assert_eq!(embedded_texts(&rig, name).await, [name, "two"]);
    }
}

#[tokio::test]
async fn merge_brings_each_text_with_its_vector() {
    let (rig, provider) = start().await;
    rig.write(upsert(&["one", "two", "three"])).await;
    rig.write_to("branch", json!({"branch_from_namespace": "t"}))
        .await;
    rig.write_to("branch", json!({"patch_rows": [{"id": 1, "text": "theirs"}, {"id": 2, "n": 1}, {"id": 3, "text": null}]})).await;
    rig.write(json!({"patch_rows": [{"id": 2, "text": "ours"}]}))
        .await;
    provider.set_down(true);
    rig.ok(
        "POST",
        "merge",
        json!({"from": "branch", "on_conflict": "theirs"}),
    )
    .await;
    assert_eq!(embedded_texts(&rig, "t").await, ["theirs", "two", ""]);
}

#[tokio::test]
async fn merge_is_refused_if_the_sides_embed_differently() {
    let (rig, _provider) = start().await;
    rig.write(upsert(&["one"])).await;
    rig.write_to("branch", json!({"branch_from_namespace": "t"}))
        .await;
    rig.write_to(
        "branch",
        json!({"schema": schema(Value::Null), "patch_rows": rows(&["stale"])}),
    )
    .await;
    rig.refused(
        "POST",
        "merge",
        json!({"from": "branch"}),
        400,
        "and no embedding in the branch",
    )
    .await;
    assert_eq!(embedded_texts(&rig, "t").await, ["one"]);

    rig.write_to("u", json!({"upsert_rows": [{"id": 1}]})).await;
    rig.write_to("twig", json!({"branch_from_namespace": "u"}))
        .await;
    rig.write_to("u", json!({"upsert_rows": [{"id": 2, "text": "plain"}]}))
        .await;
    rig.write_to("twig", upsert(&["embedded"])).await;
    rig.refused(
        "POST",
        "/v1/namespaces/u/merge",
        json!({"from": "twig"}),
        400,
        "is no embedding in the namespace",
    )
    .await;
}

#[tokio::test]
async fn undo_reverts_a_text_and_its_vector_together() {
    let (rig, provider) = start().await;
    let before = rig.write(upsert(&["one", "two", "three"])).await["seq"].take();
    // Only the start of a long text is embedded, so these two have one vector.
    let long = |end: &str| format!("{}{end}", "x".repeat(300));
    let undone = rig.write(upsert(&["uno", "dos", &long("a")])).await["seq"].take();
    let own = vector_of("own");
    rig.write(json!({"patch_rows": [{"id": 1, "n": 1}, {"id": 2, "embed_text": own}, {"id": 3, "text": long("b")}]})).await;
    provider.set_down(true);
    rig.ok(
        "POST",
        "undo",
        json!({"since": {"seq": before}, "until": {"seq": undone}}),
    )
    .await;
    let documents = rig.documents("t").await;
    let pairs = [0, 1, 2].map(|row| {
        (
            documents[row]["text"].clone(),
            numbers(&documents[row]["embed_text"]),
        )
    });
    let expected = [
        ("one".to_owned(), vector_of("one")),
        ("dos".to_owned(), own),
        (long("b"), vector_of(&long("")[..200])),
    ];
    assert_eq!(
        pairs,
        expected.map(|(text, vector)| (text.into(), Some(vector)))
    );
}

#[tokio::test]
async fn undo_does_not_revive_a_text_from_before_the_embedding() {
    let (rig, _provider) = start().await;
    let before = rig.write(json!({"upsert_rows": rows(&["plain"])})).await["seq"].take();
    rig.ok("POST", WRITE, json!({"deletes": [1]})).await;
    rig.ok("POST", "schema", schema(MODEL)).await;
    rig.refused(
        "POST",
        "undo",
        json!({"since": {"seq": before}}),
        400,
        "from before `embed` was set",
    )
    .await;
    assert_eq!(rig.documents("t").await, json!([]));
}
