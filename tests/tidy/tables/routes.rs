//! The rows of the route tables, from the OpenAPI document.

use serde_json::Value;

use super::{Row, row};

/// VecStore's routes share their paths' beginnings with other routes, so their keys begin with a word of their own.
const VECSTORE_MARK: &str = " (VecStore)";

pub(super) fn rows(openapi: &str) -> Vec<Row> {
    let document: Value = serde_json::from_str(openapi).expect("JSON");
    let mut rows = Vec::new();
    for (path, operations) in document["paths"].as_object().expect("paths") {
        for (method, operation) in operations.as_object().expect("operations") {
            let summary = operation["summary"].as_str().expect("a summary");
            let key = if summary.contains(VECSTORE_MARK) {
                "vecstore"
            } else {
                path
            };
            let route = format!("`{} {path}`", method.to_uppercase());
            rows.push(row(key, &[&route, &summary.replace(VECSTORE_MARK, "")]));
        }
    }
    rows
}

#[test]
fn each_method_of_a_path_gets_a_row() {
    let openapi = r#"{"paths": {"/a": {"get": {"summary": "Reads."}, "put": {"summary": "Writes (VecStore)."}}}}"#;
    let expected = [
        row("/a", &["`GET /a`", "Reads."]),
        row("vecstore", &["`PUT /a`", "Writes."]),
    ];
    assert_eq!(rows(openapi), expected);
}
