//! Lists of numbers that were meant to be vectors.

use serde_json::{Value, json};

use super::{PLACES, QUERY, WRITE, ask, bring, post, refused, rows, types};
use crate::app;

/// Ids and distances of the nearest rows to `[1, 0]`.
async fn nearest(app: &axum::Router) -> Value {
    let query =
        json!({"rank_by": ["embedding", "ANN", [1, 0]], "limit": 10, "include_attributes": ["n"]});
    post(app, QUERY, &query).await["rows"].take()
}

#[tokio::test]
async fn schema_only_write_converts_equal_length_lists_to_vectors() {
    for (place, way) in PLACES {
        let app = app(&[]).await;
        let rows =
            json!([{"id": 1, "n": 1, "embedding": [0.0, 1.0]}, {"id": 2, "embedding": [1, 0]}]);
        post(&app, WRITE, &json!({"upsert_rows": rows})).await;
        bring(&app, way).await;
        post(
            &app,
            WRITE,
            &json!({"upsert_rows": [{"id": 3, "embedding": [0.5, 0.5]}], "deletes": [9]}),
        )
        .await;
        bring(&app, way).await;
        let query = r#"{"rank_by": ["embedding", "ANN", [1, 0]], "limit": 10}"#;
        let declared = r#""embedding": {"type": "[2]f32", "ann": true}"#;
        refused(
            &app,
            QUERY,
            query,
            &[
                "expected a vector, found []float",
                declared,
                "distance_metric",
            ],
        )
        .await;

        let schema = json!({"embedding": {"type": "[2]f32", "ann": true}});
        let beside = json!({"schema": schema, "distance_metric": "euclidean_squared", "upsert_rows": [{"id": 4, "embedding": [1, 1]}]});
        refused(
            &app,
            WRITE,
            beside.to_string(),
            &["`embedding`", "with a `schema` alone"],
        )
        .await;
        let without = json!({"schema": schema});
        refused(
            &app,
            WRITE,
            without.to_string(),
            &["`distance_metric` is required"],
        )
        .await;
        let other =
            json!({"schema": {"embedding": "[3]f32"}, "distance_metric": "euclidean_squared"});
        refused(
            &app,
            WRITE,
            other.to_string(),
            &[
                "document `1`: attribute `embedding`",
                "expected [3]f32, found 2 numbers",
            ],
        )
        .await;

        let write = json!({"schema": schema, "distance_metric": "euclidean_squared"});
        assert_eq!(
            post(&app, WRITE, &write).await["rows_patched"],
            3,
            "{place}"
        );
        let expected = json!([{"id": 2, "$dist": 0.0}, {"id": 3, "$dist": 0.5}, {"id": 1, "$dist": 2.0, "n": 1}]);
        assert_eq!(nearest(&app).await, expected, "{place}");
        // Resending changes nothing, and old and new documents coexist.
        assert_eq!(
            post(&app, WRITE, &write).await["rows_affected"],
            0,
            "{place}"
        );
        for (after, way) in PLACES {
            bring(&app, way).await;
            assert_eq!(nearest(&app).await, expected, "{place}, then {after}");
        }
        post(
            &app,
            WRITE,
            &json!({"upsert_rows": [{"id": 4, "embedding": [1, 0.5]}]}),
        )
        .await;
        assert_eq!(
            nearest(&app).await[1],
            json!({"id": 4, "$dist": 0.25}),
            "{place}"
        );
    }
}

#[tokio::test]
async fn vector_conversion_is_refused_for_missing_uneven_or_non_numeric_lists() {
    let app = app(&[]).await;
    let rows = json!([{"id": 1, "a": [1, 2], "b": [1], "t": ["x"]}, {"id": 2, "a": [1, 2], "b": [1, 2], "t": ["y"]}, {"id": 3, "b": [1]}]);
    post(&app, WRITE, &json!({"upsert_rows": rows})).await;
    let before = rows_and_types(&app).await;
    for (name, kind, part) in [
        (
            "a",
            "[2]f32",
            "document `3`: attribute `a` cannot become a vector: expected [2]f32, found nothing",
        ),
        (
            "b",
            "[1]f32",
            "document `2`: attribute `b` cannot become a vector: expected [1]f32, found 2 numbers",
        ),
        (
            "t",
            "[1]f32",
            "attribute `t`: its type cannot change: expected []string, found [1]f32",
        ),
        ("a", "string", "attribute `a`: its type cannot change"),
    ] {
        let metric = if kind == "string" {
            ""
        } else {
            r#", "distance_metric": "cosine_distance""#
        };
        let write = format!(r#"{{"schema": {{"{name}": "{kind}"}}{metric}}}"#);
        refused(&app, WRITE, write, &[part]).await;
    }
    assert_eq!(rows_and_types(&app).await, before);
    // Through the schema endpoint, where the metric is part of the schema.
    post(&app, WRITE, &json!({"deletes": [3]})).await;
    let schema = json!({"a": {"type": "[2]i8", "ann": {"distance_metric": "dot_product"}}});
    let told = post(&app, "/v1/namespaces/ns/schema", &schema).await;
    assert_eq!(
        (&told["a"]["type"], &told["b"]["type"]),
        (&json!("[2]i8"), &json!("[]int"))
    );
    let query = json!({"rank_by": ["b", "ANN", [1, 2]], "limit": 1});
    refused(
        &app,
        QUERY,
        query.to_string(),
        &["found []int", "to convert its lists to vectors"],
    )
    .await;
}

async fn rows_and_types(app: &axum::Router) -> [Value; 2] {
    [rows(app).await, types(app).await]
}

#[tokio::test]
async fn vector_conversion_is_refused_above_the_patch_row_limit() {
    let app = app(&[]).await;
    let ids: Vec<u64> = (0..50_001).collect();
    let columns = json!({"id": ids, "a": vec![[1]; ids.len()]});
    post(&app, WRITE, &json!({"upsert_columns": columns})).await;
    let schema = r#"{"schema": {"a": "[1]f32"}, "distance_metric": "cosine_distance"}"#;
    let parts = [
        "attribute `a`: lists of at most 50000 documents",
        "to a namespace that declares it",
    ];
    refused(&app, WRITE, schema, &parts).await;
    assert_eq!(types(&app).await["a"], "[]int");
    post(&app, WRITE, &json!({"deletes": [0]})).await;
    let (_, answer) = ask(&app, WRITE, schema).await;
    assert_eq!(answer["rows_patched"], 50_000, "{answer}");
}
