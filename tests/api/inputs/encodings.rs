//! Bodies in encodings other than UTF-8, and texts with incomplete characters.

use axum::http::header;
use serde_json::json;

use super::{QUERY, WRITE, ask, post, refused, rows};
use crate::{app, gzip, request, send};

fn utf16(text: &str, bytes: fn(u16) -> [u8; 2]) -> Vec<u8> {
    text.encode_utf16().flat_map(bytes).collect()
}

/// Every route that takes a body, with a valid body for it.
const BODIES: [(&str, &str, &str); 7] = [
    ("POST", WRITE, r#"{"upsert_rows": [{"id": 1, "t": "é"}]}"#),
    (
        "POST",
        QUERY,
        r#"{"filters": ["t", "Eq", "é"], "limit": 1}"#,
    ),
    (
        "POST",
        "/v2/namespaces/ns/explain_query",
        r#"{"filters": ["t", "Eq", "é"], "limit": 1}"#,
    ),
    ("POST", "/v1/namespaces/ns/schema", r#"{"é": "string"}"#),
    (
        "POST",
        "/v1/namespaces/v/_debug/recall",
        r#"{"num": 1, "top_k": 1, "filters": ["t", "Eq", "é"]}"#,
    ),
    (
        "PATCH",
        "/v1/namespaces/ns/metadata",
        r#"{"pinning": null}"#,
    ),
    (
        "PUT",
        "/v1/namespaces/ns/config/compaction",
        r#"{"enabled": true}"#,
    ),
];

#[tokio::test]
async fn non_utf8_body_is_refused_naming_the_byte_and_a_utf8_bom_is_skipped() {
    let app = app(&[]).await;
    let vectors = json!({"upsert_rows": [{"id": 1, "t": "é", "vector": [1, 1]}], "distance_metric": "cosine_distance"});
    post(&app, "/v2/namespaces/v", &vectors).await;
    for (method, path, body) in BODIES {
        let marked = format!("\u{feff}{body}");
        let windows = body.replacen('{', "{\"é\": 1, ", 1);
        let windows: Vec<u8> = windows.chars().map(|character| character as u8).collect();
        for (sent, status, part) in [
            (body.as_bytes().to_vec(), 200, ""),
            (marked.as_bytes().to_vec(), 200, ""),
            (
                format!("{marked}\r\n").replace(' ', "\r\n\t").into_bytes(),
                200,
                "",
            ),
            (utf16(body, u16::to_le_bytes), 400, "is invalid"),
            (utf16(body, u16::to_be_bytes), 400, "is invalid"),
            (utf16(&marked, u16::to_le_bytes), 400, "byte 0xff"),
            (utf16(&marked, u16::to_be_bytes), 400, "byte 0xfe"),
            (windows, 400, "byte 0xe9"),
        ] {
            for packed in [false, true] {
                let mut request = match packed {
                    true => request(method, path, gzip(&sent)),
                    false => request(method, path, sent.clone()),
                };
                if packed {
                    let gzip = "gzip".parse().expect("a header");
                    request.headers_mut().insert(header::CONTENT_ENCODING, gzip);
                }
                let (found, _, answer) = send(&app, request).await;
                let error = answer["error"].as_str().unwrap_or_default();
                let told =
                    status == 200 || error.contains(part) && error.contains("send it as UTF-8");
                assert_eq!(
                    (found.as_u16(), told),
                    (status, true),
                    "{path} {part}: {answer}"
                );
            }
        }
    }
    let (status, answer) = ask(
        &app,
        WRITE,
        b"{\"upsert_rows\": [{\"id\": 1,\n \"t\": \"caf\xe9\"}]}".to_vec(),
    )
    .await;
    let error = "the body is not JSON in UTF-8: byte 0xe9 at line 2 column 11 is invalid: save or send it as UTF-8";
    assert_eq!((status, &answer["error"]), (400, &json!(error)));
    let whole = "{\"deletes\": [\"日本\"]}".as_bytes();
    let damaged = [&whole[..18], &whole[19..]].concat();
    for (body, error) in [
        (
            damaged,
            "the body is not JSON in UTF-8: byte 0xe6 at line 1 column 18 is invalid: save or send it as UTF-8",
        ),
        (
            whole[..19].to_vec(),
            "the body is truncated: it ends within a character",
        ),
    ] {
        let (_, answer) = ask(&app, WRITE, body).await;
        assert_eq!(answer["error"], error);
    }
}

#[tokio::test]
async fn lone_surrogate_is_replaced_in_text_and_refused_in_ids() {
    let app = app(&[]).await;
    let write = r#"{"upsert_rows": [{"id": "a\ud83d\ude00", "t": "cut \ud83d", "l": ["\ude00", "\u00e9"], "s": {"\ud83d": 1}},
        {"id": "b", "t": "\\ud83d"}], "schema": {"s": {"type": "{}f16", "sparse_knn": {"distance_metric": "dot_product"}}}}"#;
    let (status, answer) = ask(&app, WRITE, write).await;
    assert_eq!(status, 200, "{answer}");
    let expected = json!([
        {"id": "a😀", "t": "cut \u{fffd}", "l": ["\u{fffd}", "é"], "s": {"\u{fffd}": 1.0}},
        {"id": "b", "t": "\\ud83d"},
    ]);
    assert_eq!(rows(&app).await, expected);
    let (_, answer) = ask(
        &app,
        QUERY,
        r#"{"filters": ["t", "Eq", "cut \ud83d"], "limit": 1}"#,
    )
    .await;
    assert_eq!(answer["rows"], json!([{"id": "a😀"}]));
    let (_, answer) = ask(
        &app,
        WRITE,
        r#"{"patch_by_filter": {"filters": ["id", "Eq", "b"], "patch": {"t": "\ud83d"}}}"#,
    )
    .await;
    assert_eq!(answer["rows_patched"], 1, "{answer}");
    for (body, place) in [
        (
            r#"{"upsert_rows": [{"id": "c"}, {"id": "\ud83d"}]}"#,
            "`upsert_rows[1].id`",
        ),
        (
            r#"{"upsert_columns": {"id": ["c", "x\ude00"]}}"#,
            "`upsert_columns.id[1]`",
        ),
        (r#"{"deletes": ["\ud83d"]}"#, "`deletes[0]`"),
    ] {
        refused(&app, WRITE, body, &[place, "half of a surrogate pair"]).await;
    }
    assert_eq!(rows(&app).await[1], json!({"id": "b", "t": "\u{fffd}"}));
}
