//! The vectors of one model are never taken for those of another: in a schema that travels, or between two states.

use serde_json::{Value, json};

use super::loads::load;
use super::{MODEL, NO_TEXTS, backfill, embedded_texts, start, upsert};
use crate::rig::{QUERY, WRITE};

#[tokio::test]
async fn schema_of_another_model_with_the_same_name_is_refused_on_every_way_in() {
    let (mut rig, provider) = start().await;
    rig.write(upsert(&["red boat"])).await;
    let (schema, rows) = (rig.get("schema").await, rig.documents("t").await);
    rig.write_to("same", json!({"schema": schema, "upsert_rows": rows}))
        .await;
    assert_eq!(embedded_texts(&rig, "same").await, ["red boat"]);

    rig.ok("DELETE", WRITE, Value::Null).await;
    let other = rig.another_with(|options| options.models[0].revision = Some("2".to_owned()));
    other
        .write_to("plain", json!({"upsert_rows": [{"id": 1, "text": "a"}]}))
        .await;
    other.write_to("embedded", upsert(&["a"])).await;
    provider.take_texts();
    let write = json!({"schema": schema, "upsert_rows": rows});
    for (path, body) in [
        (WRITE, &write),
        ("/v2/namespaces/embedded", &write),
        (
            "/v1/namespaces/plain/schema",
            &json!({"text": schema["text"]}),
        ),
    ] {
        let (status, answer) = other.call("POST", path, body.clone()).await;
        assert_eq!(
            (status, &answer["type"]),
            (400, &json!("model_changed")),
            "{path}: {answer}"
        );
    }
    let text = schema.to_string();
    let parameter =
        percent_encoding::utf8_percent_encode(&text, percent_encoding::NON_ALPHANUMERIC);
    for options in ["", "&dry_run=true", "&on_error=skip"] {
        let (status, answer) = load(
            &other,
            &format!("format=ndjson&schema={parameter}{options}"),
            &rows[0].to_string(),
        )
        .await;
        assert_eq!(
            (status, &answer["type"]),
            (400, &json!("model_changed")),
            "{options}: {answer}"
        );
    }
    assert_eq!(provider.take_texts(), NO_TEXTS);
}

#[tokio::test]
async fn changes_across_a_switch_of_the_model_ask_the_consumer_to_start_over() {
    let (rig, provider) = start().await;
    rig.write(upsert(&["a", "b", "c", "d"])).await;
    rig.ok(
        "PUT",
        "embeddings/second",
        json!({"source": "text", "model": "cohere/small", "dims": 4}),
    )
    .await;
    backfill(&rig).await;
    let ranked =
        |attribute: &str, text: Value| json!({"rank_by": [attribute, "ANN", text], "limit": 2});
    let text = json!(["Embed", "x"]);
    let mut cases = [
        (ranked("text", text.clone()), true),
        (
            json!({"compute_attributes": {"d": ["text", "VectorDist", text]}}),
            true,
        ),
        (ranked("embed_text", text.clone()), false),
        (ranked("second", text.clone()), false),
        (
            ranked("text", json!(["Embed", "x", {"model": MODEL}])),
            false,
        ),
    ];
    for (query, _) in &mut cases {
        query["since"] = json!({"seq": 0});
        query["since"] = rig.query(query.clone()).await["next_since"].take();
    }
    rig.ok("PATCH", "embeddings/second", json!({"primary": true}))
        .await;
    for (mut query, is_switched) in cases {
        provider.take_texts();
        if is_switched {
            rig.refused(
                "POST",
                QUERY,
                query.clone(),
                410,
                "another model now embeds",
            )
            .await;
            assert_eq!(provider.take_texts(), NO_TEXTS);
            query["since"] = json!({"seq": 0});
            let first_page = rig.query(query.clone()).await;
            assert_ne!(first_page["rows"], json!([]));
            query["since"] = first_page["next_since"].clone();
        }
        assert_eq!(rig.query(query.clone()).await["rows"], json!([]), "{query}");
    }
}
