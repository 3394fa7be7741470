//! The part of the story that needs format level 15: an erasure, a snapshot from before it, and a write after it. Also an erasure by
//! filter in a restored namespace, whose snapshot and backup have an earlier version of the document.

use serde_json::{Value, json};

use super::story::{Step, everything, flush, query, step, write};

const NAME: &str = "erased";
const HEIR: &str = "heir";

pub(super) fn steps() -> Vec<Step> {
    let post = |path: &str, body| step("POST", format!("/v1/namespaces/{NAME}/{path}"), body);
    let in_heir = |path: &str, body| step("POST", format!("/v1/namespaces/{HEIR}/{path}"), body);
    let owned_by = |user: &str| write(HEIR, json!({"upsert_rows": [{"id": 1, "user": user}]}));
    vec![
        write(
            NAME,
            json!({"upsert_rows": [{"id": 1, "n": 1}, {"id": 2, "n": 2}]}),
        ),
        flush(NAME),
        post("snapshots", json!({"name": "before"})),
        post("erase", json!({"ids": [1]})),
        write(NAME, json!({"upsert_rows": [{"id": 3, "n": 3}]})),
        owned_by("guest"),
        in_heir("backups", json!({"name": "early"})),
        step("DELETE", format!("/v2/namespaces/{HEIR}"), Value::Null),
        in_heir("backups/early/restore", json!({})),
        in_heir("snapshots", json!({"name": "early"})),
        owned_by("ann"),
        erasure_of_ann(),
    ]
}

/// The erasure whose repetition finds its holders only by their markers.
pub(super) fn erasure_of_ann() -> Step {
    let request = json!({"filters": ["user", "Eq", "ann"]});
    step("POST", format!("/v1/namespaces/{HEIR}/erase"), request)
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
