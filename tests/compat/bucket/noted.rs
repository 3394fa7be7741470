//! The part of the story that needs format level 9, for its stop words. It also leaves the notes that merges read, and a write that
//! is a model's.

use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use elacsym_engine::engine::fsck::{self, EmbeddingCheck};
use elacsym_engine::types::NamespaceName;
use elacsym_store::models::ModelEndpoint;
use serde_json::{Value, json};

use super::embedded::model;
use super::story::{Step, everything, query, step, write};
use super::world::Server;

pub(super) const NAME: &str = "noted";
const BRANCH: &str = "noted-branch";

/// A provider that gives one text a vector.
#[derive(Debug)]
struct Provider;

#[async_trait]
impl ModelEndpoint for Provider {
    async fn post(&self, _: Bytes) -> (u16, Vec<u8>) {
        (
            200,
            br#"{"data": [{"index": 0, "embedding": [1, 0]}]}"#.to_vec(),
        )
    }
}

pub(super) fn endpoint() -> Arc<dyn ModelEndpoint> {
    Arc::new(Provider)
}

fn post(route: &str, body: Value) -> Step {
    step("POST", format!("/v1/namespaces/{NAME}/{route}"), body)
}

/// A restore takes `x` from the source of a branch. Then a model fills a vector there, and its embedding ends.
pub(super) async fn tell(server: &Server) {
    let send = async |step: Step| {
        let (status, answer) = server.send(&step).await;
        assert_eq!(status, 200, "{step:?}: {answer}");
    };
    let turkish = json!({"language": "turkish", "remove_stopwords": true});
    let first = json!({
        "schema": {"text": {"type": "string", "full_text_search": turkish}},
        "upsert_rows": [{"id": 1, "text": "deniz ve gemi"}, {"id": 2}],
    });
    let embed = |model: Value| json!({"text": {"type": "string", "embed": model}});
    send(write(NAME, first)).await;
    send(post("snapshots", json!({"name": "first"}))).await;
    send(write(NAME, json!({"patch_rows": [{"id": 2, "x": 1}]}))).await;
    send(write(BRANCH, json!({"branch_from_namespace": NAME}))).await;
    send(post("snapshots/first/restore", Value::Null)).await;
    let own_vector = json!([{"id": 1, "embed_text": [0, 1]}]);
    send(write(
        NAME,
        json!({"schema": embed(model().name.into()), "patch_rows": own_vector}),
    ))
    .await;
    let name = NamespaceName::parse(NAME).expect("a legal name");
    let repair = EmbeddingCheck {
        compares_vectors: true,
        repairs: true,
    };
    let findings = fsck::check_embeddings(&server.engine, &name, repair).await;
    assert_eq!(findings.expect("a repair").len(), 1);
    send(post("schema", embed(Value::Null))).await;
}

pub(super) fn questions() -> Vec<Step> {
    let search = |word| query(NAME, json!({"rank_by": ["text", "BM25", word], "limit": 3}));
    vec![everything(NAME), search("ve"), search("gemi")]
}

/// Changes both documents in the branch, and merges it.
pub(super) fn merge_steps() -> [Step; 2] {
    let patches = json!([{"id": 1, "n": 1}, {"id": 2, "n": 1}]);
    [
        write(BRANCH, json!({"patch_rows": patches})),
        post("merge", json!({"from": BRANCH, "on_conflict": "theirs"})),
    ]
}

/// The documents after that merge: the vector stays, and `x` returns.
pub(super) fn merged_rows() -> Value {
    json!([{"id": 1, "text": "deniz ve gemi", "embed_text": [1.0, 0.0], "n": 1}, {"id": 2, "n": 1, "x": 1}])
}
