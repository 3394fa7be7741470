//! The part of the story that needs format level 6: a vector index with a row map, and an optional vector.

use std::ops::Range;

use serde_json::{Value, json};

use super::story::{Step, compact, everything, flush, query, write};

const NAME: &str = "indexed";
/// Minimum rows of a vector index. No other namespace of the story has as many vectors.
pub(super) const MIN_ROWS: u64 = 256;

/// Five rows surround each point, far from all others, so approximate search finds exactly those.
fn vector(row: u64) -> Value {
    let number = |dim: u64| row / 5 * (dim + 7) * 7_919 % 1_009 + u64::from(dim == 0) * (row % 5);
    Value::from_iter((0..16).map(number))
}

fn upsert(rows: Range<u64>) -> Step {
    let row = |row: u64| json!({"id": row, "vector": vector(row), "odd": row % 2});
    let body = json!({
        "upsert_rows": Value::from_iter(rows.map(row)), "distance_metric": "euclidean_squared",
        "schema": {"vector": {"type": "[16]f32", "ann": true}},
    });
    write(NAME, body)
}

/// Leaves rows in the index, in a segment beside it and in the log, and deleted rows in the index.
pub(super) fn steps() -> Vec<Step> {
    let late = json!({
        "upsert_rows": [{"id": 310, "vector": vector(310), "late": [1, 2]}],
        "schema": {"late": {"type": "[2]f32", "ann": true}},
    });
    vec![
        upsert(0..300),
        compact(NAME),
        upsert(298..310),
        write(NAME, json!({"deletes": [3, 14]})),
        flush(NAME),
        // Moves the indexed rows, which takes a row map.
        compact(NAME),
        write(NAME, json!({"deletes": [75]})),
        write(NAME, late),
    ]
}

pub(super) fn nearest(row: u64, limit: u64) -> Step {
    let rank = json!(["vector", "ANN", vector(row)]);
    query(NAME, json!({"rank_by": rank, "limit": limit}))
}

pub(super) fn questions() -> Vec<Step> {
    let mut odd = nearest(122, 2);
    odd.body["filters"] = json!(["odd", "Eq", 1]);
    let late = json!({"rank_by": ["late", "ANN", [0, 0]], "limit": 3});
    vec![
        everything(NAME),
        nearest(10, 4),
        nearest(75, 4),
        nearest(295, 5),
        nearest(305, 5),
        nearest(310, 1),
        odd,
        query(NAME, late),
    ]
}
