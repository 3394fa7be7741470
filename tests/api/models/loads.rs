//! Bulk loads into a namespace with an embedding.

use serde_json::{Value, json};

use super::mock::Provider;
use super::{MODEL, NO_TEXTS, embedded_texts, schema, start, upsert};
use crate::rig::{Rig, assert_includes};
use crate::{request, send};

pub(super) async fn load(rig: &Rig, parameters: &str, file: &str) -> (u16, Value) {
    let path = format!("/v1/namespaces/t/bulk?{parameters}");
    let (status, _, answer) = send(&rig.app, request("POST", &path, file.to_owned())).await;
    (status.as_u16(), answer)
}

pub(super) fn schema_parameter() -> String {
    let json = schema(MODEL).to_string();
    format!(
        "schema={}",
        percent_encoding::utf8_percent_encode(&json, percent_encoding::NON_ALPHANUMERIC)
    )
}

#[tokio::test]
async fn load_embeds_each_valid_row_once_and_a_preview_none() {
    let (rig, provider) = start().await;
    let parameters = format!("format=ndjson&on_error=skip&{}", schema_parameter());
    let rows = [
        json!({"id": 1, "text": "one", "n": 1}),
        json!({"id": 2, "text": "bad", "n": "x"}),
        json!({"id": 3, "n": 3}),
    ];
    let file = rows.map(|row| format!("{row}\n")).concat();
    let (_, preview) = load(&rig, &format!("{parameters}&dry_run=true"), &file).await;
    assert_includes(
        &preview,
        json!({"schema": {"embed_text": {"type": "[8]f32"}}, "errors": [{"line": 2}]}),
    );
    assert_eq!(provider.take_texts(), NO_TEXTS);
    for texts in [&["one"][..], &[]] {
        assert_includes(
            &load(&rig, &parameters, &file).await.1,
            json!({"rows_upserted": 2, "rows_failed": 1}),
        );
        assert_eq!(provider.take_texts(), texts);
    }
    // A fraction widens `n`, with and without the declaration.
    rig.write(json!({"patch_rows": [{"id": 3, "m": 1}]})).await;
    assert_eq!(
        load(
            &rig,
            "format=ndjson",
            r#"{"id": 4, "text": "four", "n": 0.5}"#
        )
        .await
        .1["rows_upserted"],
        1
    );
    assert_eq!(
        load(&rig, &parameters, r#"{"id": 5, "text": "five", "m": 0.5}"#)
            .await
            .1["rows_upserted"],
        1
    );
    assert_eq!(embedded_texts(&rig, "t").await, ["one", "", "four", "five"]);

    provider.set_down(true);
    let (status, answer) = load(&rig, &parameters, r#"{"id": 6, "text": "six"}"#).await;
    assert_eq!(
        (status, &answer["type"]),
        (503, &json!("model_unavailable"))
    );
}

#[tokio::test]
async fn load_of_an_edited_export_embeds_the_edited_texts() {
    let (rig, provider) = start().await;
    rig.write(upsert(&["old", "same"])).await;
    provider.take_texts();
    let mut rows = rig.documents("t").await;
    rows[0]["text"] = json!("new");
    let file = format!("{}\n{}\n", rows[0], rows[1]);
    let (status, answer) = load(&rig, "format=ndjson", &file).await;
    assert_eq!(status, 200, "{answer}");
    assert_eq!(embedded_texts(&rig, "t").await, ["new", "same"]);
    assert_eq!(provider.take_texts(), ["new"]);
}

#[tokio::test]
async fn table_with_numbered_rows_can_be_loaded_again() {
    let (rig, provider) = start().await;
    let parameters = format!("format=csv&number_rows=true&{}", schema_parameter());
    for _ in 0..2 {
        let (status, answer) = load(&rig, &parameters, "text,n\nred boat,1\nblue sky,2\n").await;
        assert_eq!(status, 200, "{answer}");
    }
    assert_eq!(provider.take_texts(), ["blue sky", "red boat"]);
    assert_eq!(embedded_texts(&rig, "t").await, ["red boat", "blue sky"]);
    assert_eq!(load(&rig, &parameters, "text,n\nanother,1\n").await.0, 400);
}

#[tokio::test]
async fn load_that_is_large_enough_for_its_own_segments_is_embedded() {
    let provider = Provider::start().await;
    let rig =
        Rig::with(|options| (options.models, options.flush_bytes) = (provider.models(), 64 << 10));
    rig.write(upsert(&["first"])).await;
    // More rows than one write may embed, so the second batch finds the load large.
    let texts: Vec<String> = (1..=9_000).map(|id| format!("text {id}")).collect();
    let file: String = (1..)
        .zip(&texts)
        .map(|(id, text)| format!("{id},{text}\n"))
        .collect();
    let (_, answer) = load(&rig, "format=csv", &format!("id,text\n{file}")).await;
    assert_includes(&answer, json!({"rows_upserted": 9_000, "commits": 2}));
    assert_eq!(embedded_texts(&rig, "t").await, texts);
}
