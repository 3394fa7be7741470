//! Numbers: integers among floats, integers written as floats, numbers that JSON does not have.

use serde_json::{Value, json};

use super::{PLACES, QUERY, WRITE, ask, bring, found, post, refused, rows, types};
use crate::app;

#[tokio::test]
async fn new_attribute_with_mixed_integers_and_floats_is_inferred_as_float() {
    let float = json!({"a": "float", "id": "uint"});
    let floats = json!({"a": "[]float", "id": "uint"});
    for (write, expected, values) in [
        (
            json!({"upsert_rows": [{"id": 1, "a": 180}, {"id": 2, "a": 2.02}]}),
            &float,
            json!([180.0, 2.02]),
        ),
        (
            json!({"upsert_rows": [{"id": 1, "a": 2.02}, {"id": 2, "a": 180}]}),
            &float,
            json!([2.02, 180.0]),
        ),
        (
            json!({"upsert_rows": [{"id": 1, "a": 1}, {"id": 2, "a": 2.0}]}),
            &float,
            json!([1.0, 2.0]),
        ),
        (
            json!({"upsert_rows": [{"id": 1, "a": 1}, {"id": 2, "a": null}, {"id": 3, "a": 0.5}]}),
            &float,
            json!([1.0, null, 0.5]),
        ),
        (
            json!({"upsert_columns": {"id": [1, 2], "a": [180, 2.02]}}),
            &float,
            json!([180.0, 2.02]),
        ),
        (
            json!({"upsert_columns": {"id": [1, 2], "a": [[1, 2], [2.5]]}}),
            &floats,
            json!([[1.0, 2.0], [2.5]]),
        ),
        (
            json!({"upsert_rows": [{"id": 1, "a": [1, 2.5]}]}),
            &floats,
            json!([[1.0, 2.5]]),
        ),
        (
            json!({"upsert_rows": [{"id": 1, "a": []}, {"id": 2, "a": [1]}, {"id": 3, "a": [0.5]}]}),
            &floats,
            json!([[], [1.0], [0.5]]),
        ),
        (
            json!({"upsert_rows": [{"id": 1, "a": [9_007_199_254_740_993_u64, 0.5]}]}),
            &floats,
            json!([[9_007_199_254_740_992.0, 0.5]]),
        ),
        (
            json!({"upsert_rows": [{"id": 1, "a": 7}], "patch_rows": [{"id": 2, "a": 0.5}]}),
            &float,
            json!([7.0]),
        ),
    ] {
        let app = app(&[]).await;
        post(&app, WRITE, &write).await;
        assert_eq!(types(&app).await, *expected, "{write}");
        for (place, way) in PLACES {
            bring(&app, way).await;
            let found: Value = rows(&app)
                .await
                .as_array()
                .expect("rows")
                .iter()
                .map(|row| row["a"].clone())
                .collect();
            assert_eq!(found, values, "{place}: {write}");
        }
    }
    // An attribute keeps its type, whether existing or declared by the request.
    let app = app(&[]).await;
    post(&app, WRITE, &json!({"upsert_rows": [{"id": 1, "a": 1}]})).await;
    refused(
        &app,
        WRITE,
        r#"{"upsert_rows": [{"id": 2, "a": 2}, {"id": 3, "a": 2.5}]}"#,
        &["row 1 (id 3)", "`a`", "expected int", "found float 2.5"],
    )
    .await;
    refused(
        &app,
        WRITE,
        r#"{"schema": {"b": "int"}, "upsert_rows": [{"id": 2, "b": 2.5}]}"#,
        &["expected int"],
    )
    .await;
    refused(
        &app,
        WRITE,
        r#"{"upsert_rows": [{"id": 2, "c": 2}, {"id": 3, "c": "x"}]}"#,
        &["row 1 (id 3)", "`c`", "found string `x`"],
    )
    .await;
}

#[tokio::test]
async fn whole_float_is_accepted_as_an_integer_in_values_ids_and_filters() {
    for (place, way) in PLACES {
        let app = app(&[]).await;
        let schema = r#""schema": {"i": "int", "u": "uint", "is": "[]int", "us": "[]uint"}"#;
        let write = format!(
            r#"{{{schema}, "upsert_rows": [{{"id": 1.0, "i": -12.0, "u": 1.2e1, "is": [1.0, 2], "us": [3e0, 18446744073709551615]}}]}}"#
        );
        assert_eq!(ask(&app, WRITE, write).await.0, 200);
        let columns =
            r#"{"upsert_columns": {"id": [2, 3.0], "i": [-0.0, 9007199254740993], "u": [4.0, 5]}}"#;
        assert_eq!(ask(&app, WRITE, columns).await.0, 200);
        bring(&app, way).await;
        let expected = json!([
            {"id": 1, "i": -12, "u": 12, "is": [1, 2], "us": [3, u64::MAX]},
            {"id": 2, "i": 0, "u": 4},
            {"id": 3, "i": 9_007_199_254_740_993_i64, "u": 5},
        ]);
        assert_eq!(
            rows(&app).await.to_string(),
            expected.to_string(),
            "{place}"
        );
        for (filter, expected) in [
            (json!(["i", "Eq", -12.0]), vec![1]),
            (json!(["u", "Gte", 5.0]), vec![1, 3]),
            (json!(["u", "In", [4.0, 12.0]]), vec![1, 2]),
            (json!(["is", "Contains", 2.0]), vec![1]),
            (json!(["is", "Eq", [1.0, 2.0]]), vec![1]),
            (json!(["id", "Eq", 3.0]), vec![3]),
            (json!(["id", "In", [1.0, 2.0]]), vec![1, 2]),
            (json!("u = 12.0 AND id = 1.0"), vec![1]),
        ] {
            assert_eq!(found(&app, &filter).await, expected, "{place}: {filter}");
        }
        let patch = json!({"patch_rows": [{"id": 2.0, "u": 6.0}], "patch_condition": ["u", "Lt", {"$ref_new": "u"}]});
        assert_eq!(
            post(&app, WRITE, &patch).await["rows_patched"],
            1,
            "{place}"
        );
        assert_eq!(
            post(&app, WRITE, &json!({"deletes": [1.0, 2.0, 3.0]})).await["rows_deleted"],
            3
        );
        assert_eq!(rows(&app).await, json!([]), "{place}");
    }
}

#[tokio::test]
async fn fractional_or_imprecise_float_is_refused_as_an_integer() {
    let app = app(&[]).await;
    let declare =
        json!({"schema": {"i": "int", "is": "[]int", "u": "uint"}, "upsert_rows": [{"id": 1}]});
    post(&app, WRITE, &declare).await;
    let row = |cell: &str| format!(r#"{{"upsert_rows": [{{"id": 7, {cell}}}]}}"#);
    let digits = [
        "upsert row 0 (id 7): attribute `i",
        "may have lost digits",
        "without fraction and exponent",
    ];
    for (cell, parts) in [
        (
            r#""i": 12.5"#,
            &["row 0 (id 7)", "expected int", "found float 12.5"][..],
        ),
        (r#""is": [1, 12.5]"#, &["expected int", "found float 12.5"]),
        (r#""u": -1.0"#, &["expected uint", "found float -1"]),
        // This one would become 9007199254740992.
        (r#""i": 9007199254740993.0"#, &digits),
        (r#""is": [9007199254740993.0]"#, &digits),
        (r#""i": 1e300"#, &digits),
    ] {
        refused(&app, WRITE, row(cell), parts).await;
    }
    for id in ["1.5", "9007199254740993.0"] {
        let (status, answer) = ask(
            &app,
            WRITE,
            format!(r#"{{"upsert_rows": [{{"id": {id}}}]}}"#),
        )
        .await;
        assert_eq!(status, 422, "{answer}");
    }
    refused(
        &app,
        WRITE,
        r#"{"upsert_rows": [{"id": 2}, {"id": 2.0}]}"#,
        &["id `2` occurs twice"],
    )
    .await;
    assert_eq!(rows(&app).await, json!([{"id": 1}]));
}

#[tokio::test]
async fn nan_and_infinity_are_refused_with_their_row_id_and_attribute() {
    let app = app(&[]).await;
    for (body, place) in [
        (
            r#"{"upsert_rows": [{"id": 1, "p": 1.5}, {"id": 2, "p": @}]}"#,
            "upsert row 1 (id 2): attribute `p`: ",
        ),
        (
            r#"{"upsert_rows": [{"id": 1, "x": "{\"["}, {"p": @, "x": {"id": 3}, "id": "b,}"}]}"#,
            "upsert row 1 (id \"b,}\"): attribute `p`: ",
        ),
        (
            r#"{"upsert_rows": [{"id": 1, "vector": [0.1, @]}]}"#,
            "upsert row 0 (id 1): attribute `vector`: ",
        ),
        (
            r#"{"patch_rows": [{"id": 1, "p": @}]}"#,
            "patch row 0 (id 1): attribute `p`: ",
        ),
        (
            r#"{"upsert_columns": {"p": [1, @], "id": [7, 8]}}"#,
            "upsert row 1 (id 8): attribute `p`: ",
        ),
        (
            r#"{"upsert_columns": {"id": [7, 8], "p": [[1], [2, @]]}}"#,
            "upsert row 1 (id 8): attribute `p`: ",
        ),
        (r#"{"deletes": [1, @]}"#, "`deletes[1]`: "),
        (
            r#"{"upsert_rows": [], "delete_by_filter": ["p", "Eq", @]}"#,
            "`delete_by_filter[2]`: ",
        ),
        (
            r#"{"patch_by_filter": {"filters": ["p", "Eq", 1], "patch": {"p": @}}}"#,
            "`patch_by_filter.patch.p`: ",
        ),
    ] {
        for word in ["NaN", "Infinity", "-Infinity", "nan", "-inf", "None"] {
            let found = format!(
                "the body is not JSON: {place}found {word}, which JSON does not allow: send null"
            );
            refused(&app, WRITE, body.replace('@', word), &[&found]).await;
        }
    }
    let query = "{\"limit\": 1,\n\"rank_by\": [\"vector\", \"ANN\", [0.1, NaN]]}";
    refused(
        &app,
        QUERY,
        query,
        &["`rank_by[2][1]`: found NaN", "line 2 column 36"],
    )
    .await;
    refused(
        &app,
        WRITE,
        r#"{"upsert_rows": [{"id": 1, "b": True}]}"#,
        &["found True, which JSON writes in lower case"],
    )
    .await;
    // Strings that only resemble such numbers.
    post(
        &app,
        WRITE,
        &json!({"upsert_rows": [{"id": 1, "t": "NaN, Infinity"}]}),
    )
    .await;
}

#[tokio::test]
async fn avg_min_max_and_percentiles_are_the_same_in_tail_and_segments() {
    let app = app(&[]).await;
    let rows: Vec<Value> = (1..=9_u64)
        .map(|id| match id {
            9 => json!({"id": 9, "g": "none"}),
            id => json!({
                "id": id, "g": if id % 2 == 0 { "a" } else { "b" }, "i": id as i64 - 5, "u": id, "f": id as f64 / 4.0,
                "d": format!("2024-01-0{id}"),
            }),
        })
        .collect();
    let schema = json!({"u": "uint", "d": "datetime"});
    post(&app, WRITE, &json!({"upsert_rows": rows, "schema": schema})).await;
    let asked = json!({
        "mean": ["Avg", "i"], "mid": ["Avg", "f"], "low": ["Min", "i"], "high": ["Max", "u"],
        "small": ["Min", "f"], "last": ["Max", "d"],
        "p50": ["ApproxPercentile", "i", 0.5], "p99": ["ApproxPercentile", "f", 0.99],
    });
    let all = json!({
        "mean": -0.5, "mid": 1.125, "low": -4, "high": 8, "small": 0.25,
        "p50": -1.0, "p99": 2.0, "last": "2024-01-08T00:00:00.000000000Z",
    });
    let a = json!({
        "g": "a", "mean": 0.0, "mid": 1.25, "low": -3, "high": 8, "small": 0.5,
        "p50": -1.0, "p99": 2.0, "last": "2024-01-08T00:00:00.000000000Z",
    });
    let none = json!({
        "g": "none", "mean": null, "mid": null, "low": null, "high": null, "small": null, "last": null,
        "p50": null, "p99": null,
    });
    for (place, way) in PLACES {
        bring(&app, way).await;
        let found = post(&app, QUERY, &json!({"aggregate_by": asked})).await;
        assert_eq!(found["aggregations"], all, "{place}");
        let by_group = json!({"aggregate_by": asked, "group_by": ["g"]});
        let groups = &post(&app, QUERY, &by_group).await["aggregation_groups"];
        assert_eq!((&groups[0], &groups[2]), (&a, &none), "{place}");
        let second = json!({"aggregate_by": asked, "group_by": ["g"], "offset": 2, "limit": 1});
        let found = post(&app, QUERY, &second).await;
        assert_eq!(found["aggregation_groups"], json!([none]), "{place}");
    }
    for (fold, part) in [
        ("Avg", "cannot average attribute `g`"),
        ("Max", "cannot compare attribute `g`"),
    ] {
        let asked = json!({"aggregate_by": {"n": [fold, "g"]}}).to_string();
        refused(&app, QUERY, asked, &[part]).await;
    }
    let asked = json!({"aggregate_by": {"p": ["ApproxPercentile", "i", 99]}}).to_string();
    refused(&app, QUERY, asked, &["0.99 for the 99th percentile", "99"]).await;
}
