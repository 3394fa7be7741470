//! The part of the story that needs format level 11: a tree over two segments, and the codes of tenants.

use std::ops::Range;

use serde_json::{Value, json};

use super::story::{Step, flush, query, step, write};

const NAME: &str = "partitioned";
/// The index of this namespace has three partitions.
pub(super) const PARTITION_ROWS: u64 = 256;
/// So from format level 16, its root lists only the branches.
pub(super) const ROOT_PARTITIONS_MAX: usize = 2;

/// Five rows surround each point, far from all others, so approximate search finds exactly those. 520 are enough for codes.
fn vector(row: u64) -> Value {
    let number = |dim: u64| row / 5 * (dim + 7) * 7_919 % 1_009 + u64::from(dim == 0) * (row % 5);
    Value::from_iter((0..256).map(number))
}

fn upsert(rows: Range<u64>) -> Step {
    let row = |row: u64| json!({"id": row, "vector": vector(row), "owner": format!("o{}", (row % 10).min(2))});
    let body = json!({
        "upsert_rows": Value::from_iter(rows.map(row)), "distance_metric": "euclidean_squared",
        "schema": {"vector": {"type": "[256]f32", "ann": true}, "owner": {"type": "string", "tenant": true}},
    });
    write(NAME, body)
}

/// Builds a tree, and appends to it.
pub(super) fn steps() -> Vec<Step> {
    let build = || {
        step(
            "POST",
            format!("/v1/namespaces/{NAME}/compact?if_needed=true"),
            Value::Null,
        )
    };
    vec![
        upsert(0..520),
        flush(NAME),
        build(),
        upsert(520..560),
        write(NAME, json!({"deletes": [13]})),
        flush(NAME),
        build(),
    ]
}

pub(super) fn nearest(row: u64, limit: u64) -> Step {
    query(
        NAME,
        json!({"rank_by": ["vector", "ANN", vector(row)], "limit": limit}),
    )
}

pub(super) fn questions() -> Vec<Step> {
    let of_owner = |row, limit, owner: &str| {
        let mut step = nearest(row, limit);
        step.body["filters"] = json!(["owner", "Eq", owner]);
        step
    };
    vec![
        nearest(10, 4),
        nearest(545, 5),
        of_owner(120, 1, "o1"),
        of_owner(305, 5, "o2"),
    ]
}
