//! Valid files that expand load whole, in pieces of bounded size.

use std::sync::Arc;

use serde_json::{Value, json};

use super::files::{
    dictionary, parquet_dictionary, parquet_nested, parquet_prefixes, stream, views,
};
use crate::{app, request, send};

async fn load(app: &axum::Router, parameters: &str, file: Vec<u8>) -> Value {
    let (status, _, report) = send(
        app,
        request(
            "POST",
            &format!("/v1/namespaces/ns/bulk?{parameters}"),
            file,
        ),
    )
    .await;
    assert_eq!(status, 200, "{parameters}: {report}");
    report
}

#[tokio::test]
async fn repeated_text_in_columnar_files_is_split_into_commits_by_decoded_size() {
    let parameters = "format=arrow&number_rows=true&schema=%7B%22t%22:%7B%22type%22:%22string%22,%22filterable%22:false%7D%7D";
    for file in [
        parquet_dictionary(9),
        parquet_prefixes(9),
        views(9),
        stream(vec![("t", Arc::new(dictionary(9)))]),
    ] {
        let app = app(&[]).await;
        let report = load(&app, parameters, file).await;
        assert_eq!(
            (&report["rows_upserted"], &report["commits"]),
            (&json!(9), &json!(2)),
            "{report}"
        );
        let (_, _, last) = send(&app, request("GET", "/v1/namespaces/ns/documents/9", "")).await;
        assert!(last["t"] == "x".repeat(1 << 20));
    }
}

#[tokio::test]
async fn parquet_schema_at_the_maximum_depth_loads() {
    load(&app(&[]).await, "format=parquet", parquet_nested(47)).await;
}

#[tokio::test]
async fn error_line_numbers_stay_correct_across_pieces_of_tiny_rows() {
    let names: String = (1..1_000).map(|at| format!(",c{at}")).collect();
    let rows = |row: &str, n_rows: usize| row.repeat(n_rows - 1) + "{,x\n";
    for (format, file, line) in [
        ("json", rows("{\"id\":1}\n", 140_000), 140_000),
        (
            "json",
            format!("[{}", rows("{\"id\":1},\n", 140_000)),
            140_000,
        ),
        (
            "csv",
            format!("sep=,\nid{names}\n{}", rows("1\n", 6_000)),
            6_002,
        ),
    ] {
        let report = load(
            &app(&[]).await,
            &format!("format={format}&on_error=skip"),
            file.into(),
        )
        .await;
        assert_eq!(
            (&report["rows_failed"], &report["errors"][0]["line"]),
            (&json!(1), &json!(line)),
            "{report}"
        );
        assert!(report["commits"].as_u64() > Some(1), "{report}");
    }
}

#[tokio::test]
async fn sparse_rows_after_a_wide_row_are_split_into_several_commits() {
    let wide: String = (0..1_000).map(|at| format!(",\"a{at}\":true")).collect();
    let sparse: String = (1..9_000).map(|id| format!("{{\"id\":{id}}}\n")).collect();
    let report = load(
        &app(&[]).await,
        "format=json",
        format!("{{\"id\":0{wide}}}\n{sparse}").into(),
    )
    .await;
    assert_eq!(
        (&report["rows_upserted"], &report["commits"]),
        (&json!(9_000), &json!(2)),
        "{report}"
    );
}
