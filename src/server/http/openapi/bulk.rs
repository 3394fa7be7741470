//! Bulk loads: query parameters, body formats and response.

use serde_json::{Value, json};

use super::replies::exactly;

/// Names of formats, for clients that send no content type.
const FORMATS: [&str; 9] = [
    "ndjson", "json", "csv", "tsv", "parquet", "arrow", "feather", "npy", "fvecs",
];

/// The query parameters.
pub(super) fn parameters() -> Vec<Value> {
    let text = json!({"type": "string"});
    let flag = json!({"type": "boolean"});
    let one_of = |words: &[&str]| json!({"type": "string", "enum": words});
    let metrics = ["cosine_distance", "euclidean_squared", "dot_product"];
    [
        ("on_error", one_of(&["abort", "skip"])),
        ("id", text.clone()),
        ("vector", text.clone()),
        ("map", text.clone()),
        ("number_rows", flag.clone()),
        ("encoding", text.clone()),
        ("decimal", one_of(&[".", ","])),
        ("dates", one_of(&["dmy", "mdy"])),
        ("schema", text),
        ("distance_metric", one_of(&metrics)),
        ("format", one_of(&FORMATS)),
        ("dry_run", flag),
    ]
    .map(|(name, schema)| json!({"name": name, "in": "query", "required": false, "schema": schema}))
    .into()
}

/// The body.
pub(super) fn body() -> Value {
    let file = json!({"schema": {"type": "string", "format": "binary"}});
    json!({"required": true, "content": {
        "application/x-ndjson": file,
        "application/json": file,
        "text/csv": file,
        "application/vnd.apache.parquet": file,
        "application/vnd.apache.arrow.stream": file,
    }})
}

/// The response: a load report, or a preview with `dry_run`.
pub(super) fn reply(count: &Value, text: &Value) -> Value {
    let texts = json!({"type": "array", "items": text});
    let failure = exactly(&json!({"line": count, "error": text}), &[]);
    let failures = json!({"type": "array", "items": failure});
    let loaded = exactly(
        &json!({
            "status": text,
            "rows_upserted": count,
            "rows_repeated": count,
            "rows_replaced": count,
            "rows_failed": count,
            "errors": failures,
            "bytes": count,
            "commits": count,
            "seq": count,
            "notes": texts,
            "duration_ms": count,
        }),
        &[],
    );
    let any_map = json!({"type": "object"});
    let preview = exactly(
        &json!({
            "status": text,
            "schema": any_map,
            "rows": {"type": "array", "items": any_map},
            "errors": failures,
            "notes": texts,
        }),
        &[],
    );
    json!({"anyOf": [loaded, preview]})
}
