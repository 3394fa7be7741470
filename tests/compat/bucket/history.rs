//! The part of the story with a branch, a copy, a snapshot, a restore, a backup, an undo and a merge.

use serde_json::{Value, json};

use super::story::{Step, compact, everything, query, step, write};

fn post(path: &str, body: Value) -> Step {
    step("POST", format!("/v1/namespaces/trunk/{path}"), body)
}

fn edit(name: &str, ids: std::ops::Range<u64>, n: u64) -> Step {
    write(
        name,
        json!({"upsert_rows": Value::from_iter(ids.map(|id| json!({"id": id, "n": n})))}),
    )
}

/// A write with an idempotency key, which the story takes back.
pub(super) fn undone_write() -> Step {
    Step {
        key: Some("undone"),
        ..edit("journal", 1..3, 2)
    }
}

pub(super) fn merge() -> Step {
    step(
        "POST",
        "/v1/namespaces/journal/merge",
        json!({"from": "draft"}),
    )
}

pub(super) fn steps() -> Vec<Step> {
    vec![
        edit("trunk", 0..6, 1),
        post("snapshots", json!({"name": "first"})),
        edit("trunk", 4..8, 2),
        write("twig", json!({"branch_from_namespace": "trunk"})),
        post("backups", json!({"name": "second"})),
        write("cutting", json!({"copy_from_namespace": "trunk"})),
        edit("twig", 7..9, 3),
        compact("trunk"),
        post("snapshots/first/restore", json!({})),
        edit("trunk", 0..1, 4),
        edit("journal", 0..2, 1),
        undone_write(),
        step(
            "POST",
            "/v1/namespaces/journal/undo",
            json!({"since": {"seq": 2}}),
        ),
        write("journal", json!({"schema": {"n": "float"}})),
        // Or else the branch would raise the level beside its other work, and draw its random numbers in any order.
        step(
            "POST",
            "/v1/namespaces/journal/snapshots",
            json!({"name": "widened"}),
        ),
        write("draft", json!({"branch_from_namespace": "journal"})),
        write(
            "draft",
            json!({"upsert_rows": [{"id": 5, "n": 0.5, "note": "new"}]}),
        ),
        merge(),
        write("journal", json!({"schema": {"note": {"drop": true}}})),
    ]
}

pub(super) fn questions() -> Vec<Step> {
    let mut steps = Vec::from(["trunk", "twig", "cutting", "journal", "draft"].map(everything));
    steps.extend(
        ["snapshots", "backups"]
            .map(|path| step("GET", format!("/v1/namespaces/trunk/{path}"), Value::Null)),
    );
    steps.push(query("trunk", json!({"as_of": {"snapshot": "first"}, "rank_by": ["id", "asc"], "limit": 99, "include_attributes": true})));
    steps.push(query("twig", json!({"since": {"snapshot": "merge-base"}})));
    steps
}
