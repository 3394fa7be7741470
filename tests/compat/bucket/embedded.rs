//! The part of the story that needs format level 7: an embedding. Its rows bring their vectors, so no model is called.

use elacsym_engine::config::ModelSettings;
use serde_json::{Value, json};

use super::story::{Step, everything, flush, query, step, write};

const NAME: &str = "embedded";

/// The model, whose fingerprint the store holds.
pub(super) fn model() -> ModelSettings {
    ModelSettings {
        name: "openai/small".to_owned(),
        dims: 2,
        query_prefix: Some("query: ".to_owned()),
        document_prefix: Some("passage: ".to_owned()),
        revision: Some("1".to_owned()),
        ..ModelSettings::default()
    }
}

/// Leaves the embedding in a manifest, a snapshot, a backup and, with a later attribute, in the log.
pub(super) fn steps() -> Vec<Step> {
    let first = json!({
        "schema": {"text": {"type": "string", "embed": model().name}},
        "upsert_rows": [{"id": 1, "text": "east", "embed_text": [1, 0]}, {"id": 2}],
    });
    let named = |route: &str| {
        step(
            "POST",
            format!("/v1/namespaces/{NAME}/{route}"),
            json!({"name": "first"}),
        )
    };
    vec![
        write(NAME, first),
        flush(NAME),
        named("snapshots"),
        named("backups"),
        write(
            NAME,
            json!({"upsert_rows": [{"id": 3, "text": "north", "embed_text": [0, 1], "n": 1}]}),
        ),
    ]
}

/// A write that needs the model, which no server can reach.
pub(super) fn new_text() -> Step {
    write(NAME, json!({"patch_rows": [{"id": 1, "text": "west"}]}))
}

pub(super) fn questions() -> Vec<Step> {
    let nearest = json!({"rank_by": ["embed_text", "ANN", [0, 1]], "limit": 3});
    vec![
        everything(NAME),
        step("GET", format!("/v1/namespaces/{NAME}/schema"), Value::Null),
        query(NAME, nearest),
    ]
}
