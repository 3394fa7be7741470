//! A second model for a text: its backfill, the comparison, and the switch.

use serde_json::{Value, json};

use super::mock::vector_of;
use super::{MODEL, backfill, nearest, numbers, rows, schema, start, upsert};
use crate::rig::{WRITE, assert_includes};

const NEW_MODEL: &str = "cohere/small";
const NEW: &str = "embeddings/v2";
const OLD: &str = "embeddings/embed_text";

/// The field that only the API of a call's model has.
fn api_fields(requests: &[Value]) -> Vec<&'static str> {
    requests
        .iter()
        .map(|request| {
            if request["input"].is_null() {
                "texts"
            } else {
                "input"
            }
        })
        .collect()
}

#[tokio::test]
async fn queries_use_the_old_model_until_the_new_one_is_complete_and_made_primary() {
    let (mut rig, provider) = start().await;
    rig.write(upsert(&["one", "two"])).await;
    for _ in 0..2 {
        rig.ok(
            "PUT",
            NEW,
            json!({"source": "text", "model": NEW_MODEL, "dims": 4}),
        )
        .await;
    }
    rig.refused(
        "PATCH",
        NEW,
        json!({"primary": true}),
        400,
        "its backfill is not complete",
    )
    .await;
    rig.refused(
        "POST",
        "embeddings/v2/compare",
        json!({"queries": ["one"]}),
        400,
        "is not complete",
    )
    .await;
    rig.refused(
        "DELETE",
        OLD,
        Value::Null,
        400,
        "first make another of its embeddings primary",
    )
    .await;
    rig.write(json!({"schema": schema(MODEL), "upsert_rows": [{"id": 3, "text": "three"}]}))
        .await;
    provider.take_requests();
    assert_eq!(
        rig.query(nearest("two")).await["performance"].get("embedding_incomplete"),
        None
    );
    assert_eq!(api_fields(&provider.take_requests()), ["input"]);

    backfill(&rig).await;
    assert_eq!(provider.take_texts(), ["one", "two"]);
    for document in rig.documents("t").await.as_array().expect("rows") {
        let vector = vector_of(document["text"].as_str().expect("a text"));
        assert_eq!(
            (numbers(&document["v2"]), numbers(&document["embed_text"])),
            (Some(vector[..4].to_vec()), Some(vector))
        );
    }
    let by_name =
        json!({"rank_by": ["text", "ANN", ["Embed", "two", {"model": NEW_MODEL}]], "limit": 1});
    assert_includes(
        &rig.query(by_name).await,
        json!({"rows": [{"id": 2, "$dist": 0.0}]}),
    );
    assert_eq!(provider.take_requests()[0]["output_dimension"], 4);

    rig.ok("PATCH", NEW, json!({"primary": true})).await;
    rig.restart().await;
    assert_includes(
        &rig.get("schema").await,
        json!({"text": {"embed": {"attribute": "v2", "model": NEW_MODEL}}}),
    );
    assert_eq!(rig.ids(nearest("two")).await, [2]);
    assert_eq!(api_fields(&provider.take_requests()), ["texts"]);
    for model in [MODEL, NEW_MODEL] {
        rig.write(json!({"schema": schema(model), "upsert_rows": rows(&["one"])}))
            .await;
    }
    assert_eq!(provider.take_requests(), Vec::<Value>::new());

    rig.ok("DELETE", OLD, Value::Null).await;
    rig.write(json!({"upsert_rows": rows(&["four"])})).await;
    assert_eq!(api_fields(&provider.take_requests()), ["texts"]);
    rig.refused("POST", WRITE, upsert(&["five"]), 400, "it cannot change")
        .await;
}

#[tokio::test]
async fn comparison_reports_overlap_and_gain_of_both_models() {
    let (rig, _provider) = start().await;
    rig.write(upsert(&["one", "two", "three"])).await;
    rig.ok("PUT", NEW, json!({"source": "text", "model": NEW_MODEL}))
        .await;
    backfill(&rig).await;
    // A vector that a writer brings makes the new model look wrong about this text.
    rig.write(json!({"upsert_rows": [{"id": 1, "text": "one", "v2": vector_of("one").iter().map(|x| -x).collect::<Vec<_>>()}]})).await;
    let queries =
        json!([{"text": "one", "relevant": [1]}, {"text": "two", "relevant": ["2"]}, "three"]);
    let report = rig
        .ok(
            "POST",
            "embeddings/v2/compare",
            json!({"queries": queries, "limit": 1}),
        )
        .await;
    let each = json!([{"overlap": 0.0, "ids": {"primary": [1]}}, {"overlap": 1.0}, {"text": "three", "ids": {"candidate": [3]}}]);
    assert_includes(
        &report,
        json!({"overlap": 0.667, "ndcg": {"primary": 1.0, "candidate": 0.5}, "queries": each}),
    );
}

#[tokio::test]
async fn invalid_requests_name_their_cause_and_change_nothing() {
    let (rig, _provider) = start().await;
    rig.write(json!({"schema": schema(MODEL), "upsert_rows": [{"id": 1, "text": "one", "n": 1}]}))
        .await;
    let before = rig.get("schema").await;
    for (method, path, body, status, part) in [
        (
            "PUT",
            NEW,
            json!({"source": "txet", "model": MODEL}),
            400,
            "attribute `txet` not found",
        ),
        (
            "PUT",
            NEW,
            json!({"source": "n", "model": MODEL}),
            400,
            "its type cannot change",
        ),
        (
            "PUT",
            NEW,
            json!({"source": "text", "model": "other"}),
            400,
            "unknown embedding model",
        ),
        ("PUT", NEW, json!({"source": "text"}), 422, "model"),
        (
            "PUT",
            OLD,
            json!({"source": "text", "model": NEW_MODEL}),
            400,
            "holds the embedding of `text`",
        ),
        (
            "PUT",
            "embeddings/n",
            json!({"source": "text", "model": NEW_MODEL}),
            400,
            "expected [8]f32",
        ),
        (
            "PATCH",
            NEW,
            json!({"primary": true}),
            404,
            "expected `embed_text`",
        ),
        (
            "PATCH",
            OLD,
            json!({}),
            400,
            "either this field or `primary`",
        ),
        (
            "PATCH",
            OLD,
            json!({"backfill": "complete"}),
            422,
            "running",
        ),
        (
            "POST",
            "embeddings/embed_text/compare",
            json!({"queries": ["a"]}),
            400,
            "is the primary embedding",
        ),
        (
            "POST",
            "embeddings/embed_text/compare",
            json!({"queries": []}),
            400,
            "expected 1 to 200, found 0",
        ),
        (
            "GET",
            "/v1/namespaces/none/embeddings",
            Value::Null,
            404,
            "none",
        ),
    ] {
        rig.refused(method, path, body, status, part).await;
    }
    assert_eq!(rig.get("schema").await, before);
}
