//! Embedding and reranking, against a provider that the tests start.

mod backfills;
#[cfg(target_os = "linux")]
mod capped;
mod derived;
mod erasure;
mod growth;
mod history;
mod identity;
#[cfg(feature = "local-models")]
mod input;
mod library;
mod loads;
#[cfg(feature = "local-models")]
mod local;
pub(crate) mod mock;
mod namespaces;
mod providers;
mod queries;
mod refusals;
mod schemas;
mod semantic;
mod stuck;
mod switch;
mod writes;

use elacsym_engine::config::ModelSettings;
use elacsym_engine::runtime::clock::sleep_ms;
use serde_json::{Value, json};

use self::mock::{Provider, vector_of};
use crate::rig::Rig;

pub(crate) const MODEL: &str = "openai/small";
const NO_TEXTS: [&str; 0] = [];

/// A server with the provider's models.
pub(crate) async fn start() -> (Rig, Provider) {
    start_with(|_| {}).await
}

/// Like `start`, with a change to every model.
async fn start_with(change: impl Fn(&mut ModelSettings)) -> (Rig, Provider) {
    let provider = Provider::start().await;
    let mut models = provider.models();
    models.iter_mut().for_each(change);
    (Rig::with(|options| options.models = models), provider)
}

/// The schema that embeds `text`.
fn schema(embed: impl Into<Value>) -> Value {
    json!({"text": {"type": "string", "full_text_search": true, "embed": embed.into()}})
}

/// Rows with these texts, numbered from 1.
fn rows(texts: &[&str]) -> Value {
    (1..)
        .zip(texts)
        .map(|(id, text)| json!({"id": id, "text": text}))
        .collect()
}

/// A write that declares the embedding, as clients send with each.
pub(crate) fn upsert(texts: &[&str]) -> Value {
    json!({"schema": schema(MODEL), "upsert_rows": rows(texts)})
}

pub(crate) fn nearest(text: &str) -> Value {
    json!({"rank_by": ["text", "ANN", ["Embed", text]], "limit": 1})
}

fn numbers(vector: &Value) -> Option<Vec<f64>> {
    let numbers: Option<Vec<f32>> =
        serde_json::from_value(vector.clone()).expect("a vector or null");
    numbers.map(|numbers| numbers.into_iter().map(f64::from).collect())
}

/// Asserts that each document has exactly the vector of its text. Returns the texts.
async fn embedded_texts(rig: &Rig, namespace: &str) -> Vec<String> {
    let documents = rig.documents(namespace).await;
    let check = |document: &Value| {
        let text = document["text"].as_str().unwrap_or_default();
        let expected = (!text.trim().is_empty()).then(|| vector_of(text));
        assert_eq!(numbers(&document["embed_text"]), expected, "{document}");
        text.to_owned()
    };
    documents
        .as_array()
        .expect("rows")
        .iter()
        .map(check)
        .collect()
}

/// Runs a server's background work on models until `event` resolves, and then stops it as a kill would.
async fn with_backfills<T>(rig: &Rig, event: impl Future<Output = T>) -> T {
    tokio::select! {
        biased;
        output = event => output,
        () = rig.engine.jobs().run_models() => panic!("the server has stopped"),
    }
}

/// Waits until no backfill of a namespace is running, and returns its embeddings.
async fn idle_embeddings(rig: &Rig, namespace: &str) -> Value {
    loop {
        let embeddings = rig
            .get(&format!("/v1/namespaces/{namespace}/embeddings"))
            .await["embeddings"]
            .take();
        if embeddings
            .as_array()
            .expect("a list")
            .iter()
            .all(|embedding| embedding["backfill"] != "running")
        {
            return embeddings;
        }
        sleep_ms(5).await;
    }
}

/// Runs the backfills of `t` to their end, and returns its embeddings.
async fn backfill(rig: &Rig) -> Value {
    rig.get("schema").await;
    with_backfills(rig, idle_embeddings(rig, "t")).await
}
