//! The part of the story that needs format level 14: positions in sources, in a manifest and in the tail.

use serde_json::{Value, json};

use super::story::{Step, flush, query, step, write};

const NAME: &str = "followed";

fn moving(id: u32, source: &str, from: Value, to: Value) -> Step {
    write(
        NAME,
        json!({"upsert_rows": [{"id": id}], "position": {"source": source, "from": from, "to": to}}),
    )
}

pub(super) fn steps() -> Vec<Step> {
    vec![
        moving(1, "queue", json!({}), json!({"cursor": "é"})),
        moving(2, "ended", json!({}), json!({"offset": 1})),
        flush(NAME),
        moving(
            3,
            "postgres",
            json!({}),
            json!({"offset": 255, "cursor": "{}"}),
        ),
        moving(4, "ended", json!({"offset": 1}), json!({})),
    ]
}

pub(super) fn questions() -> Vec<Step> {
    vec![
        step(
            "GET",
            format!("/v2/namespaces/{NAME}/metadata"),
            Value::Null,
        ),
        query(
            NAME,
            json!({"rank_by": ["id", "asc"], "limit": 9, "consistency": {"postgres_lsn": "0/FF"}}),
        ),
    ]
}
