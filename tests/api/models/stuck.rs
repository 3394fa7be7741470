//! Backfills whose provider fails on some texts or asks them to wait, in virtual time where no header is needed.

use std::sync::Arc;

use async_trait::async_trait;
use axum::body::Bytes;
use elacsym_engine::config::ModelSettings;
use elacsym_engine::runtime::clock::sleep_ms;
use elacsym_store::models::ModelEndpoint;
use parking_lot::Mutex;
use serde_json::{Value, json};

use super::mock::{Fault, vector_of};
use super::{
    MODEL, backfill, embedded_texts, idle_embeddings, rows, schema, start, with_backfills,
};
use crate::rig::{Rig, assert_includes};

const EMBEDDING: &str = "embeddings/embed_text";
const POISON: &str = "poison";

/// A provider that answers every call with [`POISON`] among its texts by one status and an empty body.
#[derive(Debug)]
struct PoisonedProvider {
    status: u16,
    texts: Mutex<Vec<String>>,
}

#[async_trait]
impl ModelEndpoint for PoisonedProvider {
    async fn post(&self, body: Bytes) -> (u16, Vec<u8>) {
        let mut request: Value = serde_json::from_slice(&body).expect("JSON");
        let texts: Vec<String> = serde_json::from_value(request["input"].take()).expect("texts");
        self.texts.lock().extend(texts.iter().cloned());
        if texts.iter().any(|text| text == POISON) {
            return (self.status, b"{}".to_vec());
        }
        let results = texts.iter().enumerate();
        let results =
            results.map(|(index, text)| json!({"index": index, "embedding": vector_of(text)}));
        (
            200,
            json!({"data": Value::from_iter(results)})
                .to_string()
                .into_bytes(),
        )
    }
}

fn start_poisoned(status: u16) -> (Rig, Arc<PoisonedProvider>) {
    let provider = Arc::new(PoisonedProvider {
        status,
        texts: Mutex::default(),
    });
    let rig = Rig::with(|options| {
        options.models = vec![ModelSettings {
            name: MODEL.to_owned(),
            dims: 8,
            ..ModelSettings::default()
        }];
        options.model_endpoint = Some(Arc::clone(&provider) as _);
    });
    (rig, provider)
}

async fn status(rig: &Rig) -> Value {
    rig.get("embeddings").await["embeddings"][0].take()
}

#[tokio::test(start_paused = true)]
async fn backfill_passes_over_a_bad_text_and_names_it_on_every_server() {
    for (response, state) in [(400, "failed"), (500, "running"), (200, "running")] {
        let (mut rig, provider) = start_poisoned(response);
        let mut texts = Vec::from_iter((1..=400).map(|id| format!("text {id}")));
        texts[122] = POISON.to_owned();
        rig.write(json!({"upsert_rows": rows(&Vec::from_iter(texts.iter().map(String::as_str)))}))
            .await;
        rig.ok("POST", "schema", schema(MODEL)).await;
        let other = rig.another();
        let observe = async {
            sleep_ms(600_000).await;
            let status = status(&other).await;
            assert_includes(&status, json!({"backfill": state, "remaining_rows": 1}));
            let error = status["error"].to_string();
            assert!(
                error.contains("failed on 1 of") && error.contains("document `123`"),
                "{status}"
            );
            // Halving sends a batch twice more, and each call is tried four times.
            let n_sent = provider.texts.lock().len();
            assert!(
                n_sent < 400 + 4 * 2 * 128 + 100,
                "{response}: {n_sent} texts in ten minutes"
            );
            rig.write(json!({"patch_rows": [{"id": 123, "text": "text 123"}]}))
                .await;
            rig.ok("PATCH", EMBEDDING, json!({"backfill": "running"}))
                .await;
            sleep_ms(3_000).await;
        };
        with_backfills(&rig, observe).await;
        let status = status(&other).await;
        assert!(
            status["backfill"] == "complete" && status["error"].is_null(),
            "{status}"
        );
        assert_eq!(embedded_texts(&rig, "t").await.len(), 400);
    }
}

#[tokio::test(start_paused = true)]
async fn stuck_backfills_leave_places_to_another_tenant() {
    let (rig, _provider) = start_poisoned(500);
    let attributes = ["a", "b", "c", "d"];
    for number in 0..8 {
        let name = format!("stuck-{number}");
        let mut row = Value::from_iter(attributes.map(|attribute| (attribute, POISON)));
        row["id"] = json!(1);
        rig.write_to(&name, json!({"upsert_rows": [row]})).await;
        let schema =
            attributes.map(|attribute| (attribute, json!({"type": "string", "embed": MODEL})));
        rig.write_to(&name, json!({"schema": Value::from_iter(schema)}))
            .await;
    }
    let tenant = async {
        sleep_ms(1_500).await;
        rig.write(json!({"upsert_rows": rows(&["one", "two", "three"])}))
            .await;
        rig.ok("POST", "schema", schema(MODEL)).await;
        sleep_ms(6_000).await;
        status(&rig).await
    };
    assert_includes(
        &with_backfills(&rig, tenant).await,
        json!({"backfill": "complete"}),
    );
}

#[tokio::test]
async fn long_retry_after_is_capped_and_shown_and_a_resume_ends_it() {
    let (rig, provider) = start().await;
    rig.write(json!({"upsert_rows": rows(&["one"])})).await;
    rig.ok("POST", "schema", schema(MODEL)).await;
    provider.fail(Fault::Status(
        429,
        Some(("retry-after", "86400")),
        Value::Null,
    ));
    let resume = async {
        let error = loop {
            match status(&rig).await["error"].as_str() {
                Some(error) => break error.to_owned(),
                None => sleep_ms(5).await,
            }
        };
        assert!(
            error.contains("rate limit") && error.ends_with("waiting 300 s"),
            "{error}"
        );
        rig.ok("PATCH", EMBEDDING, json!({"backfill": "running"}))
            .await;
        idle_embeddings(&rig, "t").await
    };
    assert_includes(
        &with_backfills(&rig, resume).await,
        json!([{"backfill": "complete"}]),
    );
}

#[tokio::test]
async fn refusal_of_every_call_fails_the_backfill_without_halving() {
    let (rig, provider) = start().await;
    rig.write(json!({"upsert_rows": rows(&["one", "two", "three"])}))
        .await;
    rig.ok("POST", "schema", schema(MODEL)).await;
    for _ in 0..9 {
        provider.fail(Fault::Status(401, None, Value::Null));
    }
    assert_includes(
        &backfill(&rig).await,
        json!([{"backfill": "failed", "remaining_rows": 3}]),
    );
    assert_eq!(provider.take_requests().len(), 2);
}
