//! Bulk loads: every file format yields the same documents, committed pieces persist, and errors name the line.

use std::io::Write;

use axum::body::{Body, Bytes};
use axum::http::{Request, StatusCode};
use flate2::Compression;
use flate2::write::GzEncoder;
use futures::stream;
use serde_json::{Value, json};

use crate::fuzz_targets::seeds;
use crate::{app, request, send};

mod columns;
mod numbers;

const BULK: &str = "/v1/namespaces/ns/bulk";
const QUERY: &str = "/v2/namespaces/ns/query";

type Headers<'a> = &'a [(&'a str, &'a str)];

async fn load(
    app: &axum::Router,
    parameters: &str,
    headers: Headers<'_>,
    body: impl Into<Body>,
) -> (StatusCode, Value) {
    let mut builder = Request::builder()
        .method("POST")
        .uri(format!("{BULK}{parameters}"));
    for (name, value) in headers {
        builder = builder.header(*name, *value);
    }
    let (status, _, answer) = send(app, builder.body(body.into()).expect("a request")).await;
    (status, answer)
}

const NDJSON: Headers<'_> = &[("content-type", "application/x-ndjson")];
const CSV: Headers<'_> = &[("content-type", "text/csv; charset=utf-8")];

async fn rows(app: &axum::Router) -> Value {
    let all = json!({"rank_by": ["id", "asc"], "limit": 10_000, "include_attributes": true});
    let (status, _, mut answer) = send(app, request("POST", QUERY, all.to_string())).await;
    assert_eq!(status, 200, "{answer}");
    answer["rows"].take()
}

#[tokio::test]
async fn bulk_load_gives_the_same_documents_in_every_text_format_and_encoding() {
    let documents = [
        json!({"id": 1, "name": "Bolt", "price": 1.5, "sold": true}),
        json!({"id": 2, "name": "Nut", "price": 2.0, "sold": false}),
    ];
    let lines = format!("{}\n{}\n", documents[0], documents[1]);
    let nested = r#"{"id":1,"attributes":{"name":"Bolt","price":1.5,"sold":true}}
        {"id":2,"attributes":{"name":"Nut","price":2.0,"sold":false}}"#;
    let csv = "id,name,price,sold\n1,Bolt,1.5,true\n2,Nut,2.0,false\n";
    let gzip = |text: &str| {
        let mut packed = GzEncoder::new(Vec::new(), Compression::fast());
        packed.write_all(text.as_bytes()).expect("packed");
        packed.finish().expect("packed")
    };
    let zstd = zstd::encode_all(lines.as_bytes(), 1).expect("packed");
    let utf16: Vec<u8> = format!("\u{feff}{csv}")
        .encode_utf16()
        .flat_map(u16::to_le_bytes)
        .collect();
    let ways: [(Headers<'_>, Vec<u8>); 10] = [
        (NDJSON, lines.clone().into()),
        (NDJSON, nested.into()),
        (
            &[("content-type", "application/json")],
            json!(documents).to_string().into(),
        ),
        (
            &[("content-type", "application/json")],
            format!("{:#}", json!(documents)).into(),
        ),
        (CSV, csv.into()),
        (CSV, utf16),
        (
            CSV,
            csv.replace(',', ";")
                .replace("1.5", "1,5")
                .replace("2.0", "2,0")
                .into(),
        ),
        (&[NDJSON[0], ("content-encoding", "gzip")], gzip(&lines)),
        (&[CSV[0], ("content-encoding", "gzip")], gzip(csv)),
        (&[NDJSON[0], ("content-encoding", "zstd")], zstd),
    ];
    for (headers, body) in ways {
        let app = app(&[]).await;
        let shown = String::from_utf8_lossy(&body).into_owned();
        let (status, answer) = load(&app, "", headers, body).await;
        assert_eq!(status, 200, "{shown}: {answer}");
        assert_eq!(answer["rows_upserted"], 2, "{answer}");
        assert_eq!(rows(&app).await, json!(documents), "{shown}");
    }
}

#[tokio::test]
async fn ambiguous_numbers_and_dates_get_a_note_and_load_as_the_declared_type() {
    let ndjson = r#"{"id": 1, "price": "12.5", "on": 45292, "at": 1704067200000}"#;
    let csv = "id,price,on,at\n1,12.5,45292,1704067200000\n";
    let day = "2024-01-01T00:00:00.000000000Z";
    for (headers, body, doubtful) in [
        (NDJSON, ndjson, &["at", "on", "price"][..]),
        (CSV, csv, &["at", "on"]),
    ] {
        let app = app(&[]).await;
        let (status, preview) = load(&app, "?dry_run=true", headers, body).await;
        assert_eq!(status, 200, "{preview}");
        let mut notes = preview["notes"].as_array().expect("notes").clone();
        notes.retain(|note| note != "`price` is indexed for full-text search");
        assert_eq!(notes.len(), doubtful.len(), "{notes:?}");
        for (note, name) in notes.iter().zip(doubtful) {
            let note = note.as_str().expect("text");
            assert!(note.starts_with(&format!("`{name}` ")), "{note}");
            assert!(note.contains("(`schema`)"), "{note}");
        }
        let schema = r#"?schema={"price":"float","on":"datetime","at":"datetime"}"#;
        let schema = schema
            .replace('"', "%22")
            .replace('{', "%7B")
            .replace('}', "%7D");
        let (status, answer) = load(&app, &schema, headers, body).await;
        assert_eq!(
            (status.as_u16(), &answer["notes"]),
            (200, &json!([])),
            "{answer}"
        );
        // A second file needs no schema.
        let (status, answer) = load(&app, "", headers, body).await;
        assert_eq!(
            (status.as_u16(), &answer["notes"]),
            (200, &json!([])),
            "{answer}"
        );
        let row = json!({"id": 1, "price": 12.5, "on": day, "at": day});
        assert_eq!(rows(&app).await, json!([row]));
    }
}

#[tokio::test]
async fn bulk_load_without_a_schema_makes_vectors_and_text_searchable() {
    let app = app(&[]).await;
    let row = |id: u32| {
        let vector: Vec<f32> = (0..8).map(|at| (id + at) as f32 / 8.0).collect();
        json!({"id": id, "embedding": vector, "text": format!("the {id}th fishing boat at sea")})
    };
    let lines: String = (0..20).map(|id| format!("{}\n", row(id))).collect();
    let (_, preview) = load(&app, "?dry_run=true", NDJSON, lines.clone()).await;
    assert_eq!(
        preview["schema"]["embedding"]["type"], "[8]f32",
        "{preview}"
    );
    assert_eq!(preview["rows"].as_array().map(Vec::len), Some(3));
    let (status, _, _) = send(&app, request("GET", "/v1/namespaces/ns/schema", "")).await;
    assert_eq!(status, 404, "nothing was written");

    let (status, answer) = load(&app, "?vector=embedding", NDJSON, lines).await;
    assert_eq!(status, 200, "{answer}");
    for rank_by in [
        json!([
            "vector",
            "ANN",
            [0.5, 0.625, 0.75, 0.875, 1.0, 1.125, 1.25, 1.375]
        ]),
        json!(["text", "BM25", "4th boat"]),
    ] {
        let query = json!({"rank_by": rank_by, "limit": 1}).to_string();
        let (_, _, found) = send(&app, request("POST", QUERY, query)).await;
        assert_eq!(found["rows"][0]["id"], 4, "{found}");
    }
}

#[tokio::test]
async fn invalid_row_aborts_the_load_or_is_skipped_according_to_on_error() {
    let lines =
        "{\"id\":1,\"n\":1}\n{\"id\":2,\"n\":\"x\"}\n{\"id\":3,\n\n{\"id\":4,\"n\":4}\n{\"n\":5}\n";
    for on_error in ["", "?on_error=abort"] {
        let app = app(&[]).await;
        let (status, answer) = load(&app, on_error, NDJSON, lines).await;
        assert_eq!(status, 400, "{answer}");
        assert_eq!(answer["details"]["line"], "3", "{answer}");
        assert_eq!(answer["details"]["commits"], "0", "{answer}");
    }
    let app = app(&[]).await;
    let (status, answer) = load(&app, "?on_error=skip", NDJSON, lines).await;
    assert_eq!(status, 200, "{answer}");
    let counted = (&answer["rows_upserted"], &answer["rows_failed"]);
    assert_eq!(counted, (&json!(2), &json!(3)), "{answer}");
    let mut told: Vec<(u64, &str)> = answer["errors"]
        .as_array()
        .expect("errors")
        .iter()
        .map(|told| {
            (
                told["line"].as_u64().expect("a line"),
                told["error"].as_str().expect("text"),
            )
        })
        .collect();
    told.sort_unstable();
    for ((line, error), (wanted, part)) in told.iter().zip([
        (2, "attribute `n`: expected int"),
        (3, "the document is not JSON"),
        (6, "missing `id`"),
    ]) {
        assert_eq!(*line, wanted, "{told:?}");
        assert!(error.contains(part), "{error}");
    }
    assert_eq!(
        rows(&app).await,
        json!([{"id": 1, "n": 1}, {"id": 4, "n": 4}])
    );
}

#[tokio::test]
async fn interrupted_load_resumes_when_resent_with_its_idempotency_key() {
    // Three pieces.
    let line = |id: u32| format!("{{\"id\":{id},\"t\":\"{}\"}}\n", "x".repeat(2_000));
    let lines: Vec<String> = (0..10_000).map(line).collect();
    let text = lines.concat();
    let headers = [NDJSON[0], ("idempotency-key", "load-1")];
    let app = app(&[]).await;
    let frames: Vec<Bytes> = text
        .as_bytes()
        .chunks(1 << 20)
        .map(Bytes::copy_from_slice)
        .collect();
    let broken = frames[..12].iter().cloned().map(Ok);
    let broken = broken.chain([Err(std::io::Error::other("the client has gone"))]);
    let (status, answer) = load(
        &app,
        "",
        &headers,
        Body::from_stream(stream::iter(broken.collect::<Vec<_>>())),
    )
    .await;
    assert_eq!(status, 400, "{answer}");
    assert_eq!(
        answer["details"]["commits"], "1",
        "whole commits stay: {answer}"
    );
    for (repeated, commits) in [(true, 2), (true, 0)] {
        let whole: Vec<Result<Bytes, std::io::Error>> = frames.iter().cloned().map(Ok).collect();
        let (status, answer) =
            load(&app, "", &headers, Body::from_stream(stream::iter(whole))).await;
        assert_eq!(status, 200, "{answer}");
        assert_eq!(answer["commits"], commits, "{answer}");
        assert_eq!(
            answer["rows_repeated"].as_u64() > Some(0),
            repeated,
            "{answer}"
        );
        let sum = answer["rows_repeated"]
            .as_u64()
            .zip(answer["rows_upserted"].as_u64());
        assert_eq!(sum.map(|(a, b)| a + b), Some(10_000), "{answer}");
    }
    let query = json!({"aggregate_by": {"n": ["Count"]}}).to_string();
    let (_, _, found) = send(&app, request("POST", QUERY, query)).await;
    assert_eq!(found["aggregations"]["n"], 10_000, "{found}");
}

#[tokio::test]
async fn large_load_writes_segments_and_keeps_the_commits_before_an_invalid_row() {
    // Six pieces, of which the first two are logged; the bad row is in the last.
    let line = |id: u32| match id {
        10_900 => format!("{{\"id\":{id},\"t\":7}}\n"),
        _ => format!("{{\"id\":{id},\"t\":\"{}\"}}\n", "x".repeat(4_000)),
    };
    let text: String = (0..11_000).map(line).collect();
    for skips in [false, true] {
        let app = app(&[]).await;
        let frames = text.as_bytes().chunks(1 << 20).map(Bytes::copy_from_slice);
        let frames: Vec<_> = frames.map(Ok::<_, std::io::Error>).collect();
        let parameters = if skips { "?on_error=skip" } else { "" };
        let (status, answer) = load(
            &app,
            parameters,
            NDJSON,
            Body::from_stream(stream::iter(frames)),
        )
        .await;
        let query = json!({"aggregate_by": {"n": ["Count"]}}).to_string();
        let count = send(&app, request("POST", QUERY, query)).await.2["aggregations"]["n"].take();
        if skips {
            assert_eq!(
                (status.as_u16(), &answer["errors"][0]["line"]),
                (200, &json!(10_901))
            );
            assert_eq!(
                (&answer["rows_upserted"], &count),
                (&json!(10_999), &json!(10_999))
            );
        } else {
            assert_eq!(
                (status.as_u16(), &answer["details"]["line"]),
                (400, &json!("10901"))
            );
            assert_eq!(answer["details"]["rows_upserted"], count.to_string());
            assert!(count.as_u64() > Some(10_000), "{count}");
        }
        let (_, _, metadata) = send(&app, request("GET", "/v2/namespaces/ns/metadata", "")).await;
        assert_eq!(metadata["index"]["status"], "up-to-date", "{metadata}");
    }
}

#[tokio::test]
async fn repeated_keyed_load_reports_the_same_count_of_failed_rows() {
    let line = |id: u32| match id % 50 {
        0 => format!("{{\"id\":{id},\"n\":\"x\"}}\n"),
        _ => format!("{{\"id\":{id},\"n\":{id}}}\n"),
    };
    let lines: String = (1..=2_000).map(line).collect();
    let headers = [NDJSON[0], ("idempotency-key", "load-2")];
    let app = app(&[]).await;
    for rows in ["rows_upserted", "rows_repeated"] {
        let (status, answer) = load(&app, "?on_error=skip", &headers, lines.clone()).await;
        assert_eq!(status, 200, "{answer}");
        assert_eq!(
            (&answer[rows], &answer["rows_failed"]),
            (&json!(1_960), &json!(40)),
            "{answer}"
        );
    }
}

#[tokio::test]
async fn invalid_load_parameters_and_headers_are_refused_with_the_cause() {
    let app = app(&[]).await;
    for (parameters, headers, status, part) in [
        (
            "?on_error=maybe",
            NDJSON,
            400,
            "`on_error`: expected abort or skip",
        ),
        ("?colour=red", NDJSON, 400, "found `colour`"),
        ("?map=a", NDJSON, 400, "expected OLD=NEW"),
        ("?encoding=klingon", NDJSON, 400, "encoding"),
        (
            "",
            &[("content-type", "image/png")],
            415,
            "found `image/png`",
        ),
        (
            "",
            &[NDJSON[0], ("content-encoding", "br")],
            415,
            "found `br`",
        ),
        (
            "",
            &[NDJSON[0], ("content-encoding", "gzip")],
            400,
            "the body is not gzip",
        ),
        ("?id=sku", CSV, 400, "no column `sku`"),
    ] {
        let (found, answer) = load(&app, parameters, headers, "id,n\n1,2\n").await;
        assert_eq!(found.as_u16(), status, "{parameters}: {answer}");
        let error = answer["error"].as_str().unwrap_or_default();
        assert!(error.contains(part), "{parameters}: {error}");
    }
}

#[tokio::test]
async fn legacy_export_pages_through_all_documents_in_columns() {
    let app = app(&[]).await;
    let row = |id: u32| match id {
        7 => json!({"id": 7, "vector": [7.0, 0.5]}),
        id => json!({"id": id, "vector": [f64::from(id), 0.5], "t": format!("t{id}")}),
    };
    let lines: String = (0..2_500).map(|id| format!("{}\n", row(id))).collect();
    let (status, answer) = load(&app, "", NDJSON, lines).await;
    assert_eq!(status, 200, "{answer}");
    let mut path = "/v1/namespaces/ns?cursor=".to_owned();
    let (mut ids, mut pages) = (Vec::new(), 0);
    loop {
        let (status, _, page) = send(&app, request("GET", &path, "")).await;
        assert_eq!(status, 200, "{page}");
        let column = |name: &str| {
            page.pointer(name)
                .and_then(Value::as_array)
                .expect("a column")
        };
        assert_eq!(column("/vectors").len(), column("/ids").len());
        assert_eq!(column("/attributes/t").len(), column("/ids").len());
        ids.extend(column("/ids").iter().filter_map(Value::as_u64));
        if pages == 0 {
            assert_eq!(page["vectors"][7], json!([7.0, 0.5]));
            assert_eq!(page["attributes"]["t"][7], Value::Null);
            assert_eq!(page["attributes"]["t"][8], "t8");
        }
        pages += 1;
        match page["next_cursor"].as_str() {
            Some(next) => path = format!("/v1/vectors/ns?cursor={next}"),
            None => break,
        }
    }
    assert_eq!(ids, (0..2_500).collect::<Vec<u64>>());
    assert_eq!(pages, 3);
}

#[tokio::test]
async fn dry_run_accepts_and_rejects_the_rows_that_the_load_does() {
    let good = "{\"id\": 1, \"year\": 1900}\n";
    let bad = |ids: std::ops::Range<u32>| -> String {
        ids.map(|id| format!("{}\n", json!({"id": id, "year": [true]})))
            .collect()
    };
    for (rest, n_errors) in [(good.to_owned(), 0), (bad(2..4), 2), (bad(2..300), 100)] {
        let (app, body) = (app(&[]).await, format!("{good}{rest}"));
        let (status, preview) =
            load(&app, "?on_error=skip&dry_run=true", NDJSON, body.clone()).await;
        assert_eq!(status, 200, "{preview}");
        assert_eq!(preview["errors"].as_array().map(Vec::len), Some(n_errors));
        let (_, report) = load(&app, "?on_error=skip", NDJSON, body).await;
        assert_eq!(preview["errors"], report["errors"]);
        assert_eq!(preview["rows"], rows(&app).await);
    }
}

#[tokio::test]
async fn rows_without_ids_are_numbered_across_batches_in_each_text_format() {
    let pad = "x".repeat(3_000);
    let lines = |line: &dyn Fn(u32) -> String| (1..=3_000).map(line).collect::<String>();
    let ndjson = lines(&|n| format!("{}\n", json!({"n": n, "pad": pad})));
    for (headers, body) in [
        (
            CSV,
            format!("n,pad\n{}", lines(&|n| format!("{n},{pad}\n"))),
        ),
        (NDJSON, format!("{ndjson}{{broken}}\n")),
        (NDJSON, ndjson),
    ] {
        let app = app(&[]).await;
        let (_, report) = load(&app, "?number_rows=true&on_error=skip", headers, body).await;
        assert_eq!(report["rows_upserted"], 3_000, "{report}");
        let rows = rows(&app).await;
        assert!(
            rows.as_array()
                .expect("rows")
                .iter()
                .all(|row| row["id"] == row["n"])
        );
    }
}

#[tokio::test]
async fn arrow_and_parquet_files_load_the_same_documents_and_fail_if_truncated() {
    let third = json!({
        "id": 3, "text": "a text", "view": "a text", "category": "a text", "raw": "YSB0ZXh0", "vector": [2.0, 0.5],
        "tags": ["tag 0", "tag 1", "tag 2", "tag 3", "tag 4", "tag 5"], "scores": [0, 1], "part.is": true,
        "at": "1987-11-03T14:59:13.421000000Z", "price": 0.02,
    });
    let mut first = None;
    for (at, file) in [seeds::arrow(), seeds::parquet()]
        .concat()
        .into_iter()
        .enumerate()
    {
        for headers in [&[][..], &[("idempotency-key", "k")]] {
            let app = app(&[]).await;
            let (status, answer) = load(&app, "?format=arrow", headers, file.clone()).await;
            assert_eq!(status, 200, "file {at}: {answer}");
            let found = rows(&app).await;
            assert_eq!(found[2], third, "file {at}");
            assert_eq!(
                *first.get_or_insert_with(|| found.clone()),
                found,
                "file {at}"
            );
            let (status, answer) =
                load(&app, "?format=arrow", &[], file[..file.len() - 13].to_vec()).await;
            assert_eq!(status, 400, "file {at}: {answer}");
        }
    }
}

#[tokio::test]
async fn compressed_body_loads_whole_in_frames_of_any_size_and_is_refused_if_cut() {
    // More than is decompressed at a time.
    let lines = format!("{{\"id\":1}}\n{}{{\"id\":2}}\n", " ".repeat(3 << 20));
    let zstd = zstd::encode_all(lines.as_bytes(), 1).expect("packed");
    for (encoding, body) in [("zstd", zstd), ("gzip", crate::gzip(lines.as_bytes()))] {
        for (frame_bytes, cut, expected) in
            [(7, 0, 200), (body.len(), 0, 200), (body.len(), 1, 400)]
        {
            let frames = body[..body.len() - cut]
                .chunks(frame_bytes)
                .map(Bytes::copy_from_slice);
            let frames: Vec<_> = frames.map(Ok::<_, std::io::Error>).collect();
            let (app, headers) = (app(&[]).await, [NDJSON[0], ("content-encoding", encoding)]);
            let (status, answer) =
                load(&app, "", &headers, Body::from_stream(stream::iter(frames))).await;
            assert_eq!(status, expected, "{encoding}: {answer}");
            assert!(
                cut > 0 || answer["rows_upserted"] == 2,
                "{encoding}: {answer}"
            );
        }
    }
}

#[tokio::test]
async fn free_tier_load_is_limited_by_max_vectors_and_not_by_max_batch_size() {
    let app = app(&[]).await;
    let tenant = json!({"id": "ns", "quotas": {"tier": "free"}}).to_string();
    assert_eq!(
        send(&app, request("POST", "/v1/admin/namespaces", tenant))
            .await
            .0,
        200
    );
    let lines = |n_rows: u32| {
        (0..n_rows)
            .map(|id| format!("{{\"id\":{id}}}\n"))
            .collect::<String>()
    };
    let (status, answer) = load(&app, "", NDJSON, lines(200)).await;
    assert_eq!(
        (status.as_u16(), &answer["rows_upserted"]),
        (200, &json!(200)),
        "{answer}"
    );
    let (status, answer) = load(&app, "", NDJSON, lines(10_001)).await;
    assert_eq!(
        (status.as_u16(), &answer["details"]["quota"]),
        (429, &json!("max_vectors")),
        "{answer}"
    );
}
