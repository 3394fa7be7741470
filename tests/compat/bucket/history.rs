//! The part of the story with a branch, a copy, a snapshot, a restore and a backup.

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
    ]
}

pub(super) fn questions() -> Vec<Step> {
    let mut steps = Vec::from(["trunk", "twig", "cutting"].map(everything));
    steps.extend(
        ["snapshots", "backups"]
            .map(|path| step("GET", format!("/v1/namespaces/trunk/{path}"), Value::Null)),
    );
    steps.push(query("trunk", json!({"as_of": {"snapshot": "first"}, "rank_by": ["id", "asc"], "limit": 99, "include_attributes": true})));
    steps.push(query("twig", json!({"since": {"snapshot": "merge-base"}})));
    steps
}
