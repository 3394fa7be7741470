//! Ordinary data as people, spreadsheets and other programs write it: parsed as intended, or rejected with the cause.

use axum::body::Body;
use serde_json::{Value, json};

use crate::{app, request, send};

mod encodings;
mod nulls;
mod numbers;
mod vectors;

const WRITE: &str = "/v2/namespaces/ns";
const QUERY: &str = "/v2/namespaces/ns/query";

async fn ask(app: &axum::Router, path: &str, body: impl Into<Body>) -> (u16, Value) {
    let (status, _, answer) = send(app, request("POST", path, body)).await;
    (status.as_u16(), answer)
}

/// Sends a request that must succeed.
async fn post(app: &axum::Router, path: &str, body: &Value) -> Value {
    let (status, answer) = ask(app, path, body.to_string()).await;
    assert_eq!(status, 200, "{path} {body}: {answer}");
    answer
}

/// Asserts a 400 whose message contains all `parts`.
async fn refused(app: &axum::Router, path: &str, body: impl AsRef<str>, parts: &[&str]) {
    let body = body.as_ref();
    let (status, answer) = ask(app, path, body.to_owned()).await;
    let error = answer["error"].as_str().unwrap_or_default();
    assert_eq!(status, 400, "{body}: {answer}");
    for part in parts {
        assert!(error.contains(part), "no `{part}` for {body}: {error}");
    }
}

async fn rows(app: &axum::Router) -> Value {
    let all = json!({"rank_by": ["id", "asc"], "limit": 100, "include_attributes": true});
    post(app, QUERY, &all).await["rows"].take()
}

async fn types(app: &axum::Router) -> Value {
    let (_, _, schema) = send(app, request("GET", "/v1/namespaces/ns/schema", "")).await;
    let schema = schema.as_object().expect("a schema").iter();
    schema
        .map(|(name, options)| (name.clone(), options["type"].clone()))
        .collect::<serde_json::Map<_, _>>()
        .into()
}

/// The ids that a filter finds.
async fn found(app: &axum::Router, filters: &Value) -> Vec<u64> {
    let query = json!({"filters": filters, "limit": 100});
    let answer = post(app, QUERY, &query).await;
    let rows = answer["rows"].as_array().expect("rows").iter();
    rows.map(|row| row["id"].as_u64().expect("an id")).collect()
}

/// Storage locations, each with the request that moves all documents there.
const PLACES: [(&str, Option<&str>); 3] = [
    ("in the tail", None),
    ("flushed", Some("/v1/namespaces/ns/flush")),
    ("merged", Some("/v1/namespaces/ns/compact")),
];

async fn bring(app: &axum::Router, way: Option<&str>) {
    if let Some(way) = way {
        post(app, way, &json!({})).await;
    }
}

#[tokio::test]
async fn common_type_and_syntax_mistakes_are_refused_with_their_cause() {
    let app = app(&[]).await;
    post(
        &app,
        WRITE,
        &json!({"schema": {"i": "int", "d": "datetime"}, "upsert_rows": [{"id": 1}]}),
    )
    .await;
    let row = |cells: &str| format!(r#"{{"upsert_rows": [{{"id": 2, {cells}}}]}}"#);
    for (body, parts) in [
        (
            row(r#""i": "12""#),
            &["attribute `i`: expected int", "found string `12`"][..],
        ),
        (
            row(r#""d": "31/12/2024""#),
            &[
                "expected datetime (ISO 8601 text)",
                "found string `31/12/2024`",
            ],
        ),
        (
            row(r#""d": 1735603200000"#),
            &["expected datetime (ISO 8601 text)", "found integer"],
        ),
        (row(r#""i": 1, "i": 2"#), &["duplicate field `i`"]),
        (row(r#""i": 1,"#), &["trailing comma"]),
        (
            format!("{{\n// a row\n{}", &row(r#""i": 1"#)[1..]),
            &["line 2", "`// a row`"],
        ),
        (row(r#""i": 'x'"#), &["expected value", "found `'x'}]}`"]),
        (
            row(&format!(r#""t": "{}""#, "x".repeat(5_000))),
            &[
                "`t`",
                "found 5000",
                r#""filterable": false"#,
                r#""full_text_search": true"#,
            ],
        ),
    ] {
        refused(&app, WRITE, body, parts).await;
    }
    assert_eq!(rows(&app).await, json!([{"id": 1}]));
    // Both remedies for an overlong text.
    for options in [
        json!({"type": "string", "filterable": false}),
        json!({"type": "string", "filterable": false, "full_text_search": true}),
    ] {
        let write =
            json!({"schema": {"t": options}, "upsert_rows": [{"id": 2, "t": "x".repeat(5_000)}]});
        post(&app, WRITE, &write).await;
        post(
            &app,
            "/v1/namespaces/ns/schema",
            &json!({"t": {"drop": true}}),
        )
        .await;
    }
}

#[tokio::test]
async fn returned_schema_round_trips_into_a_new_namespace() {
    let app = app(&[]).await;
    let schema = json!({
        "id": "string", "s": "string", "i": "int", "u": "uint", "f": "float", "x": "uuid", "d": "datetime", "b": "bool",
        "is": "[]int", "ss": "[]string", "bytes": "bytes",
        "text": {"type": "string", "full_text_search": {"language": "german", "stemming": true, "k1": 1.5}},
        "tokens": {"type": "[]string", "full_text_search": {"tokenizer": "pre_tokenized_array"}},
        "globs": {"type": "string", "glob": true, "regex": true, "fuzzy": true},
        "sparse": {"type": "{}f16", "sparse_knn": {"distance_metric": "dot_product"}},
        "vector": {"type": "[2]f32", "ann": {"distance_metric": "euclidean_squared"}}, "half": {"type": "[3]f16", "ann": true},
    });
    let row = json!({"id": "a", "vector": [1, 2], "half": [1, 2, 3], "empty": []});
    post(
        &app,
        WRITE,
        &json!({"schema": schema, "upsert_rows": [row]}),
    )
    .await;
    let told =
        |name: &str, path: &str| request("GET", &format!("/v{path}").replace("NS", name), "");
    let paths = ["1/namespaces/NS/schema", "2/namespaces/NS/metadata"];
    for (n, path) in paths.into_iter().enumerate() {
        let (_, _, answer) = send(&app, told("ns", path)).await;
        let schema = if n == 0 { &answer } else { &answer["schema"] };
        assert_eq!(schema["empty"]["type"], "[]unknown");
        let copy = format!("copy{n}");
        let write = json!({"schema": schema, "create_namespace": true, "distance_metric": "euclidean_squared"});
        post(&app, &format!("/v2/namespaces/{copy}"), &write).await;
        let (_, _, copied) = send(&app, told(&copy, path)).await;
        let copied = if n == 0 { &copied } else { &copied["schema"] };
        assert_eq!(copied, schema);
        // The first element fixes an unknown type, and a fixed type never changes.
        let row = json!({"id": "b", "vector": [1, 2], "half": [1, 2, 3], "empty": ["x"]});
        post(
            &app,
            &format!("/v2/namespaces/{copy}"),
            &json!({"upsert_rows": [row], "schema": {"empty": "[]unknown"}}),
        )
        .await;
        let update = json!({"empty": {"type": "[]unknown"}});
        let settled = post(&app, &format!("/v1/namespaces/{copy}/schema"), &update).await;
        assert_eq!(settled["empty"]["type"], "[]string");
    }
}

#[tokio::test]
async fn field_name_of_another_engine_gets_a_did_you_mean_suggestion() {
    let app = app(&[]).await;
    post(&app, WRITE, &json!({"upsert_rows": [{"id": 1}]})).await;
    for (query, unknown, form) in [
        (
            json!({"vector": [1, 2], "top_k": 3}),
            "vector",
            r#""rank_by": ["vector", "ANN", [1, 2]]"#,
        ),
        (
            json!({"query_embeddings": [[0.5, 2]], "n_results": 3}),
            "n_results",
            r#""limit": 3"#,
        ),
        (
            json!({"query_embeddings": [[0.5, 2]], "limit": 3}),
            "query_embeddings",
            r#""rank_by": ["embedding", "ANN", [0.5, 2]]"#,
        ),
        (
            json!({"query": "red shoes", "limit": 3}),
            "query",
            r#""search": "red shoes""#,
        ),
        (
            json!({"k": 5, "rank_by": ["id", "asc"]}),
            "k",
            r#""limit": 5"#,
        ),
        (
            json!({"topK": 5, "rank_by": ["id", "asc"]}),
            "topK",
            r#""limit": 5"#,
        ),
        (
            json!({"filter": {"genre": "sea"}, "limit": 1}),
            "filter",
            r#""filters": ["genre","Eq","sea"]"#,
        ),
        (
            json!({"where": {"year": {"$gte": 1900}}, "limit": 1}),
            "where",
            r#""filters": ["year","Gte",1900]"#,
        ),
        (
            json!({"sort": "year", "limit": 1}),
            "sort",
            r#""rank_by": ["year","asc"]"#,
        ),
        (
            json!({"with_payload": true, "limit": 1}),
            "with_payload",
            r#""include_attributes": true"#,
        ),
    ] {
        let expected = format!("unknown field `{unknown}`; did you mean `{form}`?");
        let (status, answer) = ask(&app, QUERY, query.to_string()).await;
        let told = (status, &answer["type"], &answer["error"]);
        assert_eq!(
            told,
            (400, &json!("unknown_field"), &json!(expected)),
            "{query}"
        );
    }
    let long = json!({"vector": vec![0.25; 1_536], "top_k": 3}).to_string();
    refused(&app, QUERY, long, &["0.25, 0.25, ...]"]).await;
    refused(
        &app,
        WRITE,
        r#"{"documents": [{"id": 1}]}"#,
        &["did you mean `\"upsert_rows\": ["],
    )
    .await;
}

#[tokio::test]
async fn offset_of_a_fused_multi_query_needs_no_limit() {
    let app = app(&[]).await;
    post(
        &app,
        WRITE,
        &json!({"upsert_rows": [{"id": 1, "n": 1}, {"id": 2, "n": 2}, {"id": 3, "n": 3}]}),
    )
    .await;
    let queries =
        json!([{"rank_by": ["n", "asc"], "limit": 1}, {"rank_by": ["n", "asc"], "limit": 2}]);
    for (offset, expected) in [(0, json!([1, 2])), (1, json!([2])), (2, json!([]))] {
        let query = json!({"queries": queries, "rerank_by": ["RRF"], "offset": offset});
        let answer = post(&app, QUERY, &query).await;
        let rows = answer["results"][0]["rows"]
            .as_array()
            .expect("rows")
            .iter();
        assert_eq!(
            rows.map(|row| row["id"].clone()).collect::<Value>(),
            expected,
            "{offset}"
        );
    }
}
