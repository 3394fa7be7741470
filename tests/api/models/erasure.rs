//! Ids, texts and keys that could outlive an erasure as metadata: in the error of a backfill, or as the name of an attribute.

use std::sync::Arc;

use async_trait::async_trait;
use axum::body::Bytes;
use elacsym_engine::config::ModelSettings;
use elacsym_engine::runtime::clock::sleep_ms;
use elacsym_engine::store::Bucket;
use elacsym_engine::types::NamespaceName;
use elacsym_engine::types::embedding::{Backfill, EmbeddingUpdate};
use elacsym_store::models::ModelEndpoint;
use serde_json::{Value, json};

use super::mock::vector_of;
use super::{MODEL, schema, with_backfills};
use crate::rig::Rig;

const ID: &str = "ann@example.com";
const TEXT: &str = "a private text";

/// A provider that answers a call with [`TEXT`] by one status, and quotes the text.
#[derive(Debug)]
struct QuotingProvider(u16);

#[async_trait]
impl ModelEndpoint for QuotingProvider {
    async fn post(&self, body: Bytes) -> (u16, Vec<u8>) {
        let mut request: Value = serde_json::from_slice(&body).expect("JSON");
        let texts: Vec<String> = serde_json::from_value(request["input"].take()).expect("texts");
        if texts.iter().any(|text| text == TEXT) {
            let refusal = json!({"error": {"message": format!("cannot embed '{TEXT}'")}});
            return (self.0, refusal.to_string().into_bytes());
        }
        let results = texts.iter().enumerate();
        let results =
            results.map(|(index, text)| json!({"index": index, "embedding": vector_of(text)}));
        let response = json!({"data": Value::from_iter(results)});
        (200, response.to_string().into_bytes())
    }
}

/// A server with a running backfill, in which a blank text precedes that of [`ID`].
async fn start_backfill(status: u16) -> Rig {
    let rig = Rig::with(|options| {
        options.models = vec![ModelSettings {
            name: MODEL.to_owned(),
            dims: 8,
            ..ModelSettings::default()
        }];
        options.model_endpoint = Some(Arc::new(QuotingProvider(status)));
    });
    let rows =
        json!([{"id": "a", "text": " "}, {"id": ID, "text": TEXT}, {"id": "bob", "text": "ships"}]);
    rig.write(json!({"upsert_rows": rows})).await;
    rig.ok("POST", "schema", schema(MODEL)).await;
    rig
}

async fn listed_error(rig: &Rig) -> String {
    let embeddings = rig.get("embeddings").await;
    let error = embeddings["embeddings"][0]["error"].as_str();
    error.expect("an error").to_owned()
}

/// The keys of the objects that hold a text uncompressed, as manifests hold the schema and the notes.
async fn holders(rig: &Rig, text: &str) -> Vec<String> {
    let mut holders = Vec::new();
    for key in rig.keys("").await {
        let object = rig.store.get(&key).await.expect("a read");
        let bytes = object.into_bytes().unwrap_or_default();
        if String::from_utf8_lossy(&bytes).contains(text) {
            holders.push(key);
        }
    }
    holders
}

async fn erase_and_check(rig: &Rig) {
    rig.ok("POST", "erase", json!({"ids": [ID]})).await;
    let error = listed_error(rig).await;
    assert!(!error.contains(ID) && !error.contains(TEXT), "{error}");
    assert_eq!(holders(rig, ID).await, [""; 0]);
    assert_eq!(holders(rig, TEXT).await, [""; 0]);
}

#[tokio::test(start_paused = true)]
async fn error_of_a_backfill_names_a_document_only_until_it_is_erased() {
    // A refusal fails the backfill. After an outage it waits, with the error in a note.
    for status in [400, 413, 422, 500] {
        let rig = start_backfill(status).await;
        with_backfills(&rig, sleep_ms(60_000)).await;
        let error = listed_error(&rig).await;
        assert!(error.contains(ID) && !error.contains(TEXT), "{error}");
        assert!(error.contains(&format!("status {status}")), "{error}");
        rig.post("flush").await;
        assert!(!holders(&rig, &format!("status {status}")).await.is_empty());
        assert_eq!(holders(&rig, "cannot embed").await, [""; 0]);
        erase_and_check(&rig).await;
    }
}

#[tokio::test]
async fn erasure_removes_the_failure_that_an_earlier_release_has_stored() {
    let refusal = format!("model `{MODEL}` refused the call: status 400: cannot embed '{TEXT}'");
    for message in [
        format!(
            "the model has failed on 1 of the texts: change or remove them, then resume the backfill: document `{ID}`: {refusal}"
        ),
        format!("document `{ID}`: a document has at most 9 bytes, found 10 after its patch"),
        refusal,
    ] {
        let rig = start_backfill(400).await;
        let name = NamespaceName::parse("t").expect("a name");
        let failure = EmbeddingUpdate::SetBackfill(Backfill::Failed(message.clone()));
        let embeddings = rig.engine.embeddings();
        let update = embeddings.update(&name, "embed_text", failure).await;
        update.expect("stored");
        rig.post("flush").await;
        assert!(!holders(&rig, &message).await.is_empty());
        assert!(!listed_error(&rig).await.contains(TEXT));
        erase_and_check(&rig).await;
    }
}

#[tokio::test]
async fn key_of_an_object_is_erased_if_it_is_json_or_its_attribute_is_dropped() {
    let rows = json!([
        {"id": 1, "contacts": {"annabel": "555"}},
        {"id": 2, "contacts": {"bob": "556"}},
    ]);
    for is_json in [true, false] {
        let rig = Rig::new();
        if is_json {
            let schema = json!({"contacts": "json"});
            rig.write(json!({"schema": schema, "upsert_rows": rows}))
                .await;
        } else {
            rig.write(json!({"upsert_rows": rows})).await;
            rig.post("flush").await;
            assert!(!holders(&rig, "annabel").await.is_empty());
            let removal = json!({"contacts.annabel": {"drop": true}});
            rig.ok("POST", "schema", removal).await;
        }
        rig.ok("POST", "erase", json!({"ids": [1]})).await;
        assert_eq!(holders(&rig, "annabel").await, [""; 0], "{is_json}");
        assert_eq!(rig.documents("t").await, json!([rows[1]]));
    }
}
