//! The part of the story that needs format level 15: an erasure, a snapshot from before it, and a write after it.

use serde_json::json;

use super::story::{Step, everything, flush, query, step, write};

const NAME: &str = "erased";

pub(super) fn steps() -> Vec<Step> {
    let post = |path: &str, body| step("POST", format!("/v1/namespaces/{NAME}/{path}"), body);
    vec![
        write(
            NAME,
            json!({"upsert_rows": [{"id": 1, "n": 1}, {"id": 2, "n": 2}]}),
        ),
        flush(NAME),
        post("snapshots", json!({"name": "before"})),
        post("erase", json!({"ids": [1]})),
        write(NAME, json!({"upsert_rows": [{"id": 3, "n": 3}]})),
    ]
}

pub(super) fn questions() -> Vec<Step> {
    let before = json!({"rank_by": ["id", "asc"], "limit": 9, "as_of": {"snapshot": "before"}});
    vec![everything(NAME), query(NAME, before)]
}

/// The restore that would bring the document back.
pub(super) fn restore() -> Step {
    step(
        "POST",
        format!("/v1/namespaces/{NAME}/snapshots/before/restore"),
        json!({}),
    )
}
