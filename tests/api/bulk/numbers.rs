//! Numbered rows and bare vectors never replace another document, and their load can still be repeated.

use serde_json::{Value, json};

use super::{CSV, Headers, NDJSON, load, rows};
use crate::fuzz_targets::seeds;
use crate::{app, models, request, send};

const NUMBERED: &str = "?number_rows=true";

async fn assert_collides(
    app: &axum::Router,
    parameters: &str,
    headers: Headers<'_>,
    file: &str,
    line: u64,
) {
    let (status, answer) = load(app, parameters, headers, file.to_owned()).await;
    assert_eq!(
        (status.as_u16(), &answer["details"]["line"]),
        (400, &json!(line.to_string())),
        "{answer}"
    );
    assert!(
        answer["error"]
            .as_str()
            .is_some_and(|error| error.contains("`number_rows`")),
        "{answer}"
    );
}

async fn post(app: &axum::Router, path: &str, body: Value) {
    let (status, _, answer) = send(app, request("POST", path, body.to_string())).await;
    assert_eq!(status, 200, "{answer}");
}

#[tokio::test]
async fn row_number_that_collides_with_an_id_in_the_same_file_is_refused() {
    // Blank lines put the rows into different pieces.
    for gap in [String::new(), " ".repeat(9 << 20)] {
        for parameters in [NUMBERED, "?number_rows=true&on_error=skip"] {
            for (first, second, line) in [
                (
                    r#"{"id": 2, "t": "a"}"#,
                    r#"{"t": "b"}"#,
                    if gap.is_empty() { 1 } else { 2 },
                ),
                (r#"{"t": "a"}"#, r#"{"id": 1, "t": "b"}"#, 2),
            ] {
                assert_collides(
                    &app(&[]).await,
                    parameters,
                    NDJSON,
                    &format!("{first}\n{second}{gap}"),
                    line,
                )
                .await;
            }
        }
    }
    let app = app(&[]).await;
    let (status, answer) = load(
        &app,
        NUMBERED,
        NDJSON,
        "{\"id\":1}\n{}\n{\"id\":7}\n{\"id\":7}",
    )
    .await;
    assert_eq!(status, 200, "{answer}");
    assert_eq!(rows(&app).await, json!([{"id": 1}, {"id": 2}, {"id": 7}]));
}

#[tokio::test]
async fn load_with_row_number_ids_can_be_repeated_but_cannot_overwrite_another_file() {
    let rich = r#"{"t": "a b c", "vector": [0.1, 2], "o": {"k": [1, 2], "l": [{"m": 1}]}, "f": 0.1, "e": [], "z": null}"#;
    for (parameters, headers, first, second, line) in [
        (NUMBERED, CSV, "t,n\na,1\nb,2\n", "t,n\na,1\nb,3\n", 3),
        (NUMBERED, CSV, "t,n\na,1\n", "t\na\n", 2),
        (
            "?number_rows=true&on_error=skip&ttl_seconds=9000",
            NDJSON,
            "{\"t\":\"a\"}",
            "{\"t\":\"a\",\"n\":1}",
            1,
        ),
        ("?number_rows=true&nested=true", NDJSON, rich, "{}", 1),
    ] {
        let app = app(&[]).await;
        for step in ["flush", "compact"] {
            let (status, answer) = load(&app, parameters, headers, first).await;
            assert_eq!(status, 200, "{first}: {answer}");
            let before = rows(&app).await;
            assert_collides(&app, parameters, headers, second, line).await;
            // A refusal does not make the key's next attempt a resumption.
            for _ in 0..2 {
                assert_collides(
                    &app,
                    parameters,
                    &[headers[0], ("idempotency-key", "k")],
                    second,
                    line,
                )
                .await;
            }
            assert_eq!(rows(&app).await, before);
            post(&app, &format!("/v1/namespaces/ns/{step}"), json!({})).await;
        }
    }
}

#[tokio::test]
async fn arrow_load_with_row_number_ids_cannot_overwrite_a_changed_document() {
    let app = app(&[]).await;
    // The file has the same length with its id column renamed.
    let mut file = seeds::arrow().swap_remove(0);
    let at = file
        .windows(7)
        .position(|bytes| bytes == b"\x02\0\0\0id\0")
        .expect("the name");
    file[at + 4] = b'x';
    let parameters = "?number_rows=true&format=arrow";
    for _ in 0..2 {
        let (status, answer) = load(&app, parameters, &[], file.clone()).await;
        assert_eq!(status, 200, "{answer}");
    }
    post(
        &app,
        "/v2/namespaces/ns",
        json!({"patch_rows": [{"id": 4, "text": "new"}]}),
    )
    .await;
    let (status, answer) = load(&app, parameters, &[], file).await;
    assert_eq!(
        (status.as_u16(), &answer["details"]["line"]),
        (400, &json!("4")),
        "{answer}"
    );
}

#[tokio::test]
async fn bare_vectors_can_be_repeated_or_continued_but_cannot_overwrite_another_file() {
    let fvecs = |last: f32| [2_u32.to_le_bytes(), 1_f32.to_le_bytes(), last.to_le_bytes()].concat();
    let npy = seeds::npy().swap_remove(0);
    for (format, first, n_first) in [("fvecs", fvecs(0.5), 1_usize), ("npy", npy, 2)] {
        let app = app(&[]).await;
        for _ in 0..2 {
            let parameters = format!("?format={format}");
            let (status, answer) = load(&app, &parameters, &[], first.clone()).await;
            assert_eq!(status, 200, "{answer}");
        }
        let before = rows(&app).await;
        for parameters in ["?format=fvecs", "?format=fvecs&on_error=skip"] {
            let (status, answer) = load(&app, parameters, &[], fvecs(2.0)).await;
            assert_eq!(status, 400, "{answer}");
            assert!(answer.to_string().contains("`row_offset`"), "{answer}");
        }
        assert_eq!(rows(&app).await, before);
        let parameters = format!("?format=fvecs&row_offset={n_first}");
        let (status, answer) = load(&app, &parameters, &[], fvecs(2.0)).await;
        assert_eq!(status, 200, "{answer}");
        let after = rows(&app).await;
        assert_eq!(after[0], before[0]);
        assert_eq!(after[n_first], json!({"id": n_first, "vector": [1.0, 2.0]}));
    }
}

#[tokio::test]
async fn keyed_load_resumes_after_its_documents_have_changed() {
    let (app, headers) = (app(&[]).await, [NDJSON[0], ("idempotency-key", "k")]);
    let start = format!("{{\"t\":\"a\"}}\n{{\"t\":\"b\"{}", " ".repeat(9 << 20));
    let (status, answer) = load(&app, NUMBERED, &headers, start.clone()).await;
    assert_eq!(
        (status.as_u16(), &answer["details"]["commits"]),
        (400, &json!("1")),
        "{answer}"
    );
    post(
        &app,
        "/v2/namespaces/ns",
        json!({"patch_rows": [{"id": 1, "t": "edited"}]}),
    )
    .await;
    for n_repeated in [1, 2] {
        let (status, answer) = load(&app, NUMBERED, &headers, format!("{start}}}")).await;
        assert_eq!(
            (status.as_u16(), &answer["rows_repeated"]),
            (200, &json!(n_repeated)),
            "{answer}"
        );
    }
    assert_collides(&app, NUMBERED, &headers, "{\"t\":\"another file\"}", 1).await;
    assert_eq!(
        rows(&app).await,
        json!([{"id": 1, "t": "edited"}, {"id": 2, "t": "b"}])
    );
}

#[tokio::test]
async fn numbered_file_can_be_loaded_again_after_a_change_of_model() {
    let (rig, _provider) = models::start().await;
    let schema = json!({"id": "uint", "text": {"type": "string", "embed": models::MODEL}});
    rig.write(json!({"create_namespace": true, "schema": schema}))
        .await;
    let load_status = async |file: &'static str| {
        let path = "/v1/namespaces/t/bulk?format=csv&number_rows=true";
        send(&rig.app, request("POST", path, file)).await.0
    };
    assert_eq!(load_status("text\nboat\n").await, 200);
    rig.ok("DELETE", "embeddings/embed_text", Value::Null).await;
    // Without a model, the load would leave the document with no vector at all.
    assert_eq!(load_status("text\nboat\n").await, 400);
    rig.ok(
        "PUT",
        "embeddings/v2",
        json!({"source": "text", "model": "cohere/small"}),
    )
    .await;
    assert_eq!(load_status("text\nboat\n").await, 200);
    assert_eq!(load_status("text\nsky\n").await, 400);
}
