//! Filters as text against documents that lack values.

use serde_json::json;

use super::{PLACES, WRITE, ask, bring, found, post};
use crate::app;

#[tokio::test]
async fn sql_filter_treats_missing_values_with_three_valued_logic() {
    let app = app(&[]).await;
    let schema = json!({
        "t": "string", "i": "int", "u": "uint", "f": "float", "d": "datetime", "b": "bool", "x": "uuid",
        "ts": "[]string", "ns": "[]int",
        "r": {"type": "string", "regex": true}, "g": {"type": "[]string", "glob": true},
    });
    let low = "00000000-0000-4000-8000-000000000001";
    let high = "00000000-0000-4000-8000-000000000002";
    let rows = json!([
        {"id": 1, "t": "a", "i": -1, "u": 1, "f": 0.5, "d": "1900-01-01", "b": false, "x": low,
         "ts": ["a"], "ns": [1], "r": "a", "g": ["a"]},
        {"id": 2, "t": "b", "i": 1, "u": 2, "f": 1.5, "d": "2000-01-01", "b": true, "x": high,
         "ts": ["b", "c"], "ns": [2, 3], "r": "b", "g": ["b"]},
        {"id": 4, "ts": [], "ns": [], "g": []},
    ]);
    post(&app, WRITE, &json!({"upsert_rows": rows, "schema": schema})).await;
    post(&app, "/v1/namespaces/ns/flush", &json!({})).await;
    post(&app, WRITE, &json!({"upsert_rows": [{"id": 3}]})).await;

    let mut cases: Vec<(String, Vec<u64>)> = Vec::new();
    for (name, low, high) in [
        ("t", "'a'", "'b'"),
        ("i", "-1", "1"),
        ("u", "1", "2.0"),
        ("f", "0.5", "1.5"),
        ("d", "'1900-01-01'", "'2000-01-01'"),
        ("b", "FALSE", "TRUE"),
        ("x", &format!("'{low}'"), &format!("'{high}'")),
    ] {
        for (test, expected) in [
            (format!("{name} < {high}"), vec![1]),
            (format!("{name} <= {high}"), vec![1, 2]),
            (format!("{name} > {low}"), vec![2]),
            (format!("{name} >= {low}"), vec![1, 2]),
            (format!("{name} = {low}"), vec![1]),
            (format!("{name} != {low}"), vec![2]),
            (format!("{name} IN ({low})"), vec![1]),
            (format!("{name} NOT IN ({low})"), vec![2]),
            (format!("NOT {name} < {high}"), vec![2]),
            (format!("NOT {name} <= {low}"), vec![2]),
            (format!("NOT {name} > {low}"), vec![1]),
            (format!("NOT {name} >= {high}"), vec![1]),
            (format!("NOT {name} = {low}"), vec![2]),
            (format!("NOT {name} != {low}"), vec![1]),
            (format!("NOT NOT {name} < {high}"), vec![1]),
            (format!("NOT ({name} = {low} OR {name} = {high})"), vec![]),
            (format!("NOT ({name} = {low} AND id > 0)"), vec![2]),
            // False regardless of which values are missing.
            (format!("NOT ({name} = {low} AND id = 3)"), vec![1, 2, 4]),
            (format!("{name} < {low} OR {name} IS NULL"), vec![3, 4]),
            (format!("{name} IS NOT NULL"), vec![1, 2]),
            (format!("NOT {name} IS NULL"), vec![1, 2]),
            (format!("{name} = NULL"), vec![3, 4]),
            (format!("{name} < NULL OR {name} >= NULL"), vec![]),
            (format!("NOT {name} IN ()"), vec![1, 2, 3, 4]),
        ] {
            cases.push((test, expected));
        }
    }
    for (test, expected) in [
        ("ts CONTAINS 'a'", vec![1]),
        ("ts NOT CONTAINS 'a'", vec![2, 4]),
        ("ts NOT CONTAINS ANY ('a', 'b')", vec![4]),
        ("ts = ('a')", vec![1]),
        ("ts != ('a')", vec![2, 4]),
        ("ts IS NULL", vec![3]),
        ("ANY ns > 1", vec![2]),
        ("NOT ANY ns > 1", vec![1, 4]),
        ("r REGEX '^a'", vec![1]),
        ("r NOT REGEX '^a'", vec![2]),
        ("g GLOB 'a*'", vec![1]),
        ("g NOT GLOB 'a*'", vec![2, 4]),
        ("g NOT IGLOB 'A*'", vec![2, 4]),
        ("id != 1", vec![2, 3, 4]),
    ] {
        cases.push((test.to_owned(), expected));
    }
    for (place, way) in PLACES {
        bring(&app, way).await;
        for (test, expected) in &cases {
            assert_eq!(
                &found(&app, &json!(test)).await,
                expected,
                "{place}: {test}"
            );
        }
        // The other form keeps its own rule.
        assert_eq!(
            found(&app, &json!(["i", "Lt", 1])).await,
            [1, 3, 4],
            "{place}"
        );
    }
}

#[tokio::test]
async fn sql_filter_in_a_write_skips_documents_with_missing_values() {
    for (place, way) in PLACES {
        let app = app(&[]).await;
        let rows = json!([{"id": 1, "n": 1}, {"id": 2, "n": 200}, {"id": 3}]);
        post(&app, WRITE, &json!({"upsert_rows": rows})).await;
        bring(&app, way).await;
        let condition = json!({"upsert_rows": [{"id": 1, "n": 2}, {"id": 3, "n": 3}], "upsert_condition": "n < 100"});
        assert_eq!(
            post(&app, WRITE, &condition).await["rows_upserted"],
            1,
            "{place}"
        );
        let condition = json!({"patch_rows": [{"id": 2, "m": 1}, {"id": 3, "m": 1}], "patch_condition": "NOT n < 100"});
        assert_eq!(
            post(&app, WRITE, &condition).await["rows_patched"],
            1,
            "{place}"
        );
        let patch = json!({"patch_by_filter": {"filters": "n != 2", "patch": {"k": 1}}});
        assert_eq!(
            post(&app, WRITE, &patch).await["rows_patched"],
            1,
            "{place}"
        );
        let condition = json!({"deletes": [3], "delete_condition": "n < 100"});
        assert_eq!(
            post(&app, WRITE, &condition).await["rows_deleted"],
            0,
            "{place}"
        );
        let delete = json!({"delete_by_filter": "n < 100"});
        assert_eq!(
            post(&app, WRITE, &delete).await["rows_deleted"],
            1,
            "{place}"
        );
        let left = json!([{"id": 2, "n": 200, "m": 1, "k": 1}, {"id": 3}]);
        assert_eq!(super::rows(&app).await, left, "{place}");
    }
    let app = app(&[]).await;
    post(&app, WRITE, &json!({"upsert_rows": [{"id": 1}]})).await;
    let (status, answer) = ask(&app, WRITE, r#"{"delete_by_filter": "n <"}"#).await;
    let error = answer["error"].as_str().expect("an error");
    assert_eq!(
        (status, error.contains("`delete_by_filter`: at byte 3")),
        (422, true),
        "{answer}"
    );
}

#[tokio::test]
async fn token_fuzzy_regex_and_glob_delete_conditions_match_in_tail_and_segments() {
    for (place, way) in PLACES {
        let app = app(&[]).await;
        let schema = json!({
            "w": {"type": "string", "full_text_search": true}, "f": {"type": "string", "fuzzy": true},
            "r": {"type": "string", "regex": true}, "g": {"type": "string", "glob": true},
        });
        let rows =
            (1..=4).map(|id| json!({"id": id, "w": "a sea", "f": "harbour", "r": "ab", "g": "ab"}));
        let write = json!({"schema": schema, "upsert_rows": rows.collect::<Vec<_>>()});
        post(&app, WRITE, &write).await;
        bring(&app, way).await;
        let near = json!({"max_edit_distance": [{"min_query_chars": 6, "distance": 1}]});
        for (id, condition) in [
            (1, json!(["w", "ContainsAllTokens", "sea"])),
            (2, json!(["f", "Fuzzy", "harbur", near])),
            (3, json!("r REGEX '^a' AND NOT r REGEX '^b'")),
            (4, json!("g GLOB 'a*' AND g NOT GLOB 'b*'")),
        ] {
            let delete = json!({"deletes": [id], "delete_condition": condition});
            let answer = post(&app, WRITE, &delete).await;
            assert_eq!(answer["rows_deleted"], 1, "{place}: {delete}");
        }
    }
}
