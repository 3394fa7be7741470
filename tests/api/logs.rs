//! Caller identity in the server's log lines and in the commit log.

use std::io::Write;
use std::sync::{Arc, Mutex};

use axum::http::{StatusCode, header};
use elacsym_engine::format::wal;
use elacsym_engine::lsm::Entry;

use crate::{DIGEST, app, app_over, engine, request, send};

#[derive(Clone, Default)]
struct Lines(Arc<Mutex<Vec<u8>>>);

impl Write for Lines {
    fn write(&mut self, bytes: &[u8]) -> std::io::Result<usize> {
        self.0.lock().expect("not poisoned").write(bytes)
    }

    fn flush(&mut self) -> std::io::Result<()> {
        Ok(())
    }
}

#[tokio::test]
async fn request_log_line_names_the_key_and_never_shows_it() {
    let lines = Lines::default();
    let writer = lines.clone();
    let subscriber = tracing_subscriber::fmt()
        .with_max_level(tracing::Level::DEBUG)
        .with_ansi(false)
        .with_writer(move || writer.clone())
        .finish();
    // With a single dispatcher, the first thread to hit a callsite decides for all threads whether it is enabled.
    let _second = tracing::Dispatch::new(tracing_subscriber::registry());
    let _logged = tracing::subscriber::set_default(subscriber);
    let app = app(&[&format!("ci:{DIGEST}")]).await;
    for (key, expected) in [
        ("secret", StatusCode::OK),
        ("wrong", StatusCode::UNAUTHORIZED),
    ] {
        let mut sent = request("GET", "/v1/namespaces", "");
        let value = format!("Bearer {key}").parse().expect("a header");
        sent.headers_mut().insert(header::AUTHORIZATION, value);
        assert_eq!(send(&app, sent).await.0, expected);
    }
    let text = lines.0.lock().expect("not poisoned").clone();
    let text = String::from_utf8(text).expect("UTF-8");
    let of_requests: Vec<&str> = text.lines().filter(|line| line.contains(" key=")).collect();
    assert_eq!(of_requests.len(), 2, "{text}");
    assert!(of_requests[0].contains("key=\"ci\""), "{}", of_requests[0]);
    assert!(of_requests[1].contains("key=\"\""), "{}", of_requests[1]);
    assert!(
        !text.contains("secret") && !text.contains("wrong"),
        "{text}"
    );
}

#[tokio::test]
async fn commit_log_names_the_key_of_each_write() {
    for (digests, expected) in [
        (vec![format!("ci:{DIGEST}")], vec![("ci", 2), ("ci", 1)]),
        (vec![], vec![]),
    ] {
        let store = engine::store().await;
        let digests: Vec<&str> = digests.iter().map(String::as_str).collect();
        let app = app_over(engine::over(Arc::clone(&store), 7), &digests);
        let rows = r#"{"upsert_rows": [{"id": 1}, {"id": 2}]}"#;
        for (path, body) in [
            ("/v2/namespaces/a", rows),
            ("/v1/namespaces/a/bulk?format=ndjson", "{\"id\": 3}\n"),
        ] {
            let mut sent = request("POST", path, body);
            let key = "Bearer secret".parse().expect("a header");
            sent.headers_mut().insert(header::AUTHORIZATION, key);
            let (status, _, answer) = send(&app, sent).await;
            assert_eq!(status, StatusCode::OK, "{path}: {answer}");
        }
        let mut found = Vec::new();
        for listed in store.list("ns/", None, None).await.expect("a listing") {
            if !listed.key.contains("/wal/") {
                continue;
            }
            let bytes = store
                .get(&listed.key)
                .await
                .expect("an answer")
                .into_bytes();
            let slot = wal::decode(&listed.key, &bytes.expect("a slot")).expect("a whole slot");
            if let Entry::Write(write) = slot.entry {
                let authors = write.authors.into_iter();
                found.extend(authors.map(|author| (author.key.to_string(), author.rows)));
            }
        }
        let expected = expected
            .into_iter()
            .map(|(key, rows)| (key.to_owned(), rows));
        assert_eq!(found, expected.collect::<Vec<_>>());
    }
}
