//! The part of the story that needs format level 13: JSON, a metric for each vector, and sparse vectors of `f32`.

use serde_json::{Value, json};

use super::story::{Step, everything, flush, query, write};

const NAME: &str = "untyped";

fn row(id: u32) -> Value {
    let place = json!({"lat": id, "lon": -f64::from(id) / 2.0});
    let meta = json!({"n": [id, 0.5, null], "a.b": {"at": format!("2026-01-{id:02}")}, "items": [{"place": place}], "is_odd": id % 2 == 1});
    json!({"id": id, "meta": meta, "dot": [id, 1], "city": [1, id], "words": {"all": 70_000.25 - f64::from(id), (format!("w{}", id % 4)): -1}})
}

pub(super) fn steps() -> Vec<Step> {
    let vector = |metric| json!({"type": "[2]f32", "ann": {"distance_metric": metric}});
    let words =
        json!({"type": "{}f32", "sparse_knn": {"distance_metric": "dot_product", "idf": true}});
    let schema = json!({"meta": "json", "dot": vector("dot_product"), "city": vector("manhattan"), "words": words});
    vec![
        write(
            NAME,
            json!({"upsert_rows": Value::from_iter((1..20).map(row)), "schema": schema}),
        ),
        flush(NAME),
        write(NAME, json!({"upsert_rows": [row(20)]})),
    ]
}

pub(super) fn questions() -> Vec<Step> {
    let filters = [
        json!(["meta.n", "In", [3, 20]]),
        json!(["meta.n", "Gt", 17.5]),
        json!(["meta.is_odd", "Eq", true]),
        json!(["meta.\"a.b\".at", "Eq", "2026-01-05"]),
        json!(["meta.items[].place", "GeoRadius", {"center": {"lat": 4, "lon": -2}, "meters": 200_000}]),
    ];
    let rankings = [
        json!(["dot", "ANN", [1, 1]]),
        json!(["city", "ANN", [0, 7.25]]),
        json!(["words", "SparseKNN", {"all": 1, "w1": 2}]),
    ];
    let filtered = filters.map(|filters| query(NAME, json!({"filters": filters, "limit": 20})));
    let ranked = rankings.map(|rank_by| query(NAME, json!({"rank_by": rank_by, "limit": 3})));
    filtered
        .into_iter()
        .chain(ranked)
        .chain([everything(NAME)])
        .collect()
}
