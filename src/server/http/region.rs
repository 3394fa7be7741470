//! Region prefixes: clients configured with `http://HOST:3000/{region}` request `/gcp-us-central1/v2/...`.

use axum::http::Request;
use axum::http::uri::{PathAndQuery, Uri};

use super::paths::ICEBERG;

/// Strips a region segment that precedes `/v1/` or `/v2/`.
pub(super) fn without_region<B>(mut request: Request<B>) -> Request<B> {
    let full_path = request.uri().path_and_query();
    let stripped_path = full_path.and_then(|full_path| path_after_region(full_path.as_str()));
    if let Some(stripped_path) =
        stripped_path.and_then(|stripped_path| stripped_path.parse::<PathAndQuery>().ok())
    {
        let mut uri_parts = request.uri().clone().into_parts();
        uri_parts.path_and_query = Some(stripped_path);
        if let Ok(uri) = Uri::from_parts(uri_parts) {
            *request.uri_mut() = uri;
        }
    }
    request
}

fn path_after_region(path: &str) -> Option<&str> {
    let is_versioned = |path: &str| path.starts_with("/v1/") || path.starts_with("/v2/");
    if is_versioned(path) || path.starts_with(ICEBERG) {
        return None;
    }
    let segment = path.strip_prefix('/')?;
    let stripped_path = &segment[segment.find('/')?..];
    is_versioned(stripped_path).then_some(stripped_path)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn region_prefix_is_stripped_from_the_path() {
        for (request_path, expected_path) in [
            (
                "/gcp-us-central1/v2/namespaces/x/query?a=/b",
                "/v2/namespaces/x/query?a=/b",
            ),
            ("http://h/eu/v1/namespaces", "http://h/v1/namespaces"),
            ("/v2/namespaces/v1/query", "/v2/namespaces/v1/query"),
            ("/v1/v2/x", "/v1/v2/x"),
            ("/a/b/v1/x", "/a/b/v1/x"),
            ("/iceberg/v1/config", "/iceberg/v1/config"),
            ("/health", "/health"),
            ("/", "/"),
        ] {
            let request = Request::builder()
                .uri(request_path)
                .body(())
                .expect("a request");
            assert_eq!(without_region(request).uri().to_string(), expected_path);
        }
    }
}
