//! The console's routes. `tests/console` drives its pages in a browser.

use axum::http::{HeaderName, Response, header};
use serde_json::Value;

use crate::{DIGEST, app, request, send};

async fn get(
    app: &axum::Router,
    path: &str,
    (name, value): (HeaderName, &str),
) -> (Response<()>, Value) {
    let mut sent = request("GET", path, "");
    sent.headers_mut()
        .insert(name, value.parse().expect("a header"));
    let (_, response, body) = send(app, sent).await;
    (response, body)
}

#[tokio::test]
async fn root_sends_browsers_to_the_console_and_programs_to_the_api() {
    let app = app(&[]).await;
    let (browser, _) = get(&app, "/", (header::ACCEPT, "text/html,*/*;q=0.8")).await;
    assert_eq!(browser.status(), 303);
    assert_eq!(browser.headers()[header::LOCATION], "console");
    let (_, index) = get(&app, "/", (header::ACCEPT, "*/*")).await;
    for link in [
        "openapi",
        "namespaces",
        "health",
        "metrics",
        "console",
        "docs",
    ] {
        let sent = request("GET", index[link].as_str().expect(link), "");
        assert_eq!(send(&app, sent).await.0, 200, "{link}");
    }
}

#[tokio::test]
async fn console_files_need_no_key_and_carry_csp_and_etag_headers() {
    let app = app(&[DIGEST]).await;
    for (path, kind) in [
        ("/console", "text/html"),
        ("/docs", "text/html"),
        ("/console/app.js", "text/javascript"),
        ("/console/styles/base.css", "text/css"),
        ("/console/icon.svg", "image/svg+xml"),
    ] {
        let (response, _) = get(&app, path, (header::IF_NONE_MATCH, "W/\"0\"")).await;
        let text = |name| response.headers()[&name].to_str().expect("text");
        assert_eq!(response.status(), 200, "{path}");
        assert!(text(header::CONTENT_TYPE).starts_with(kind), "{path}");
        assert!(text(header::CONTENT_SECURITY_POLICY).starts_with("default-src 'none'"));
        let (again, _) = get(&app, path, (header::IF_NONE_MATCH, text(header::ETAG))).await;
        assert_eq!(again.status(), 304, "{path}");
    }
}

#[tokio::test]
async fn unknown_and_traversal_paths_under_the_console_are_refused() {
    let app = app(&[DIGEST]).await;
    for (path, status) in [
        ("/console/missing.js", 404),
        ("/console/../v1/namespaces", 404),
        ("/console/%2e%2e/mod.rs", 404),
        ("/consoles", 401),
    ] {
        assert_eq!(
            send(&app, request("GET", path, "")).await.0,
            status,
            "{path}"
        );
    }
}
