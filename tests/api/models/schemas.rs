//! Declaring, repeating and removing `embed`.

use serde_json::{Value, json};

use super::mock::{DIMS, vector_of};
use super::{
    MODEL, NO_TEXTS, backfill, embedded_texts, nearest, numbers, rows, schema, start, upsert,
};
use crate::rig::{QUERY, Rig, WRITE, assert_includes};

#[tokio::test]
async fn schema_shows_the_embedding_and_can_be_sent_back() {
    let (rig, _provider) = start().await;
    rig.write(upsert(&["a"])).await;
    let shown = rig.get("schema").await;
    let embed = json!({"model": MODEL, "attribute": "embed_text", "dims": DIMS});
    assert_includes(
        &shown,
        json!({"text": {"embed": embed}, "embed_text": {"type": "[8]f32", "ann": true}}),
    );
    let metadata = rig.get("metadata").await;
    assert_includes(
        &metadata["schema"],
        json!({"text": {"embed": embed}, "embed_text": {"ann": {"distance_metric": "cosine_distance"}}}),
    );
    assert_eq!(rig.ok("POST", "schema", shown.clone()).await, shown);
    rig.write_to(
        "copy",
        json!({"schema": shown, "upsert_rows": rows(&["b", ""])}),
    )
    .await;
    assert_eq!(embedded_texts(&rig, "copy").await, ["b", ""]);
    rig.write(json!({"patch_rows": [{"id": 1, "n": 1}]})).await;
    let mut widened = rig.get("schema").await;
    widened["n"]["type"] = "float".into();
    assert_eq!(rig.ok("POST", "schema", widened.clone()).await, widened);
    assert_eq!(embedded_texts(&rig, "t").await, ["a"]);
    // A bare type resets the options of text search only.
    rig.write(json!({"schema": {"text": "string"}, "upsert_rows": rows(&["c"])}))
        .await;
    assert_eq!(embedded_texts(&rig, "t").await, ["c"]);
}

#[tokio::test]
async fn invalid_declarations_are_refused_before_any_call() {
    let (rig, provider) = start().await;
    let embedded = |embed: Value| json!({"type": "string", "embed": embed});
    let into = |kind: &str| json!({"text": embedded(json!({"model": MODEL, "attribute": "v"})), "v": kind});
    let five: Value = (0..5)
        .map(|n| (format!("t{n}"), embedded(MODEL.into())))
        .collect();
    let shared = embedded(json!({"model": MODEL, "attribute": "v"}));
    for (schema, status, part) in [
        (
            schema("other"),
            400,
            "unknown embedding model `other`: expected `cohere/small` or `openai/small`",
        ),
        (schema("ranker"), 400, "unknown embedding model `ranker`"),
        (schema(true), 400, "the name of a model"),
        (schema(3), 422, "the name of a model"),
        (schema(json!({"dims": 4})), 422, "missing field `model`"),
        (
            schema(json!({"model": MODEL, "size": 4})),
            400,
            "unknown field `size`",
        ),
        (
            schema(json!({"model": MODEL, "dims": 0})),
            400,
            "expected 1 to",
        ),
        (
            schema(json!({"model": MODEL, "dims": 3})),
            400,
            "expected 4 to 8 dimensions, found 3",
        ),
        (
            schema(json!({"model": MODEL, "attribute": "text"})),
            400,
            "found string",
        ),
        (
            schema(json!({"model": MODEL, "attribute": "$embed_text"})),
            400,
            "invalid attribute name",
        ),
        (
            json!({"text": {"type": "[]string", "embed": MODEL}}),
            400,
            "type string",
        ),
        (
            json!({"id": {"type": "string", "embed": MODEL}}),
            400,
            "does not apply to `id`",
        ),
        (into("[8]i8"), 400, "expected [8]f32 or [8]f16"),
        (into("[9]f32"), 400, "dimensions, found 9"),
        (five, 400, "at most 4 embedded"),
        (
            json!({"a": shared, "text": shared}),
            400,
            "holds the embedding of `a`",
        ),
    ] {
        rig.refused(
            "POST",
            WRITE,
            json!({"schema": schema, "upsert_rows": rows(&["a"])}),
            status,
            part,
        )
        .await;
    }
    Rig::new()
        .refused("POST", WRITE, upsert(&["a"]), 400, "add it to `[[models]]`")
        .await;
    assert_eq!(provider.take_texts(), NO_TEXTS);

    rig.write(json!({"schema": into("[4]f16"), "upsert_rows": rows(&["half"])}))
        .await;
    assert_eq!(
        numbers(&rig.documents("t").await[0]["v"]),
        Some(vector_of("half")[..4].to_vec())
    );
}

#[tokio::test]
async fn embedding_can_be_removed_but_not_changed() {
    let (rig, provider) = start().await;
    rig.write(upsert(&["kept"])).await;
    for embed in [
        json!("cohere/small"),
        json!({"model": MODEL, "dims": 4}),
        json!({"model": MODEL, "attribute": "v"}),
    ] {
        rig.refused("POST", "schema", schema(embed), 400, "it cannot change")
            .await;
    }
    rig.refused(
        "POST",
        "schema",
        json!({"text": {"drop": true}}),
        400,
        "first set its `embed` to null",
    )
    .await;
    rig.refused(
        "POST",
        "schema",
        json!({"embed_text": {"drop": true}}),
        400,
        "cannot be dropped",
    )
    .await;
    assert_eq!(
        rig.ok("POST", "schema", schema(Value::Null)).await["text"].get("embed"),
        None
    );
    provider.take_texts();
    rig.write(json!({"upsert_rows": [{"id": 2, "text": "plain"}]}))
        .await;
    let documents = rig.documents("t").await;
    assert_eq!(
        [0, 1].map(|row| numbers(&documents[row]["embed_text"])),
        [Some(vector_of("kept")), None]
    );
    assert_eq!(provider.take_texts(), NO_TEXTS);
    rig.refused("POST", QUERY, nearest("kept"), 400, "a string with `embed`")
        .await;
    rig.refused(
        "POST",
        "schema",
        schema(MODEL),
        400,
        "is an optional vector",
    )
    .await;
    rig.ok("POST", "schema", json!({"text": {"drop": true}}))
        .await;
}

#[tokio::test]
async fn new_text_attribute_and_required_vector_need_no_backfill() {
    let (rig, _provider) = start().await;
    let first = json!({"id": 1, "text": "old", "vector": vector_of("old")});
    rig.write(json!({"upsert_rows": [first], "distance_metric": "euclidean_squared"}))
        .await;
    let title = json!({"title": {"type": "string", "embed": "cohere/small"}});
    rig.ok("POST", "schema", title).await;
    rig.ok(
        "POST",
        "schema",
        schema(json!({"model": MODEL, "attribute": "vector"})),
    )
    .await;
    rig.write(json!({"upsert_rows": [{"id": 2, "text": "new", "title": "head"}]}))
        .await;
    let documents = rig.documents("t").await;
    assert_eq!(numbers(&documents[1]["vector"]), Some(vector_of("new")));
    assert_eq!(
        numbers(&documents[1]["embed_title"]),
        Some(vector_of("head"))
    );
    assert_eq!(rig.ids(nearest("old")).await, [1]);
    let complete = json!({"backfill": "complete"});
    assert_includes(
        &rig.get("embeddings").await,
        json!({"embeddings": [complete, complete]}),
    );
    // This vector stays required.
    rig.refused(
        "POST",
        WRITE,
        json!({"upsert_rows": [{"id": 3}]}),
        400,
        "every row carries every vector",
    )
    .await;
    rig.refused(
        "POST",
        WRITE,
        json!({"patch_rows": [{"id": 2, "text": null}]}),
        400,
        "every row carries every vector",
    )
    .await;
}

#[tokio::test]
async fn document_that_arrives_during_the_first_call_is_backfilled() {
    let (rig, provider) = start().await;
    let (arrival, release) = provider.hold();
    let meanwhile = async {
        arrival.await.expect("a call");
        rig.write(json!({"upsert_rows": [{"id": 9, "text": "plain"}]}))
            .await;
        drop(release);
    };
    tokio::join!(rig.write(upsert(&["a"])), meanwhile);
    backfill(&rig).await;
    assert_eq!(embedded_texts(&rig, "t").await, ["a", "plain"]);
}

#[tokio::test]
async fn server_with_another_model_or_none_refuses_only_what_needs_it() {
    let (mut rig, provider) = start().await;
    rig.write(upsert(&["stored"])).await;
    let mut changed_models = provider.models();
    changed_models[0].revision = Some("2".to_owned());
    for (models, code) in [
        (changed_models, "model_changed"),
        (Vec::new(), "model_not_found"),
    ] {
        let other = rig.another_with(|options| options.models = models);
        for (path, body) in [(WRITE, upsert(&["new"])), (QUERY, nearest("stored"))] {
            let (status, answer) = other.call("POST", path, body).await;
            assert_eq!(
                (status, answer["type"].as_str()),
                (400, Some(code)),
                "{answer}"
            );
        }
        other.write(upsert(&["stored"])).await;
        assert_eq!(embedded_texts(&other, "t").await, ["stored"]);
    }
}
