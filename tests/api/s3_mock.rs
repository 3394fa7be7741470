//! A store with the API of S3 on a loopback port. It checks no signature, and has the rules of real stores on request.

use std::collections::BTreeMap;
use std::sync::Arc;

use axum::Router;
use axum::body::Bytes;
use axum::extract::{DefaultBodyLimit, State};
use axum::http::{HeaderMap, HeaderValue, Method, StatusCode, Uri, header};
use axum::response::{IntoResponse, Response};
use elacsym_engine::runtime::SystemClock;
use elacsym_engine::store::StoreOptions;
use elacsym_engine::types::{Clock, Timestamp};
use parking_lot::Mutex;
use tokio::task::JoinSet;

use crate::models::mock::serve;

const DATE: &str = "Thu, 01 Jan 2026 00:00:00 GMT";

/// The contents and the rules of the store.
#[derive(Default)]
pub(crate) struct Store {
    /// The objects, by `bucket/key`. Every bucket exists.
    pub(crate) objects: BTreeMap<String, Bytes>,
    /// The buckets whose responses name a version.
    pub(crate) versioned_buckets: Vec<&'static str>,
    /// The buckets with Object Lock and a default retention, which take no write without a checksum.
    pub(crate) locked_buckets: Vec<&'static str>,
    /// The error of the clock that dates the objects, milliseconds.
    pub(crate) clock_error_ms: i64,
    /// The status and the page of every response.
    pub(crate) failure: Option<(StatusCode, String)>,
}

/// The server, which stops when it is dropped.
pub(crate) struct S3Mock {
    pub(crate) endpoint: String,
    pub(crate) store: Arc<Mutex<Store>>,
    _server: JoinSet<()>,
}

impl S3Mock {
    pub(crate) async fn start() -> Self {
        let store = Arc::<Mutex<Store>>::default();
        let router = Router::new()
            .fallback(answer)
            .layer(DefaultBodyLimit::disable())
            .with_state(Arc::clone(&store));
        let (endpoint, server) = serve(router).await;
        Self {
            endpoint,
            store,
            _server: server,
        }
    }

    /// The options that open an `s3://` URL on this server.
    pub(crate) fn options(&self) -> StoreOptions {
        StoreOptions {
            endpoint: Some(self.endpoint.clone()),
            access_key_id: Some("test".to_owned()),
            secret_access_key: Some("test".to_owned()),
            allow_http: true,
            ..StoreOptions::default()
        }
    }

    /// Counts the objects whose `bucket/key` starts with `prefix`.
    pub(crate) fn count(&self, prefix: &str) -> usize {
        let store = self.store.lock();
        let paths = store.objects.keys();
        paths.filter(|path| path.starts_with(prefix)).count()
    }
}

fn error(status: StatusCode, code: &str, message: &str) -> Response {
    let page = format!("<Error><Code>{code}</Code><Message>{message}</Message></Error>");
    (status, page).into_response()
}

fn decode(text: &str) -> String {
    let mut pieces = text.split('%');
    let mut bytes = Vec::from(pieces.next().unwrap_or_default());
    for piece in pieces {
        let (digits, rest) = piece.split_at(2);
        bytes.push(u8::from_str_radix(digits, 16).expect("hexadecimal digits"));
        bytes.extend(rest.bytes());
    }
    String::from_utf8(bytes).expect("text")
}

async fn answer(
    State(store): State<Arc<Mutex<Store>>>,
    method: Method,
    uri: Uri,
    headers: HeaderMap,
    body: Bytes,
) -> Response {
    let mut store = store.lock();
    if let Some(failure) = store.failure.clone() {
        return failure.into_response();
    }
    let path = decode(&uri.path()[1..]);
    let Some((bucket, _)) = path.split_once('/') else {
        return store.list(&path, uri.query().unwrap_or_default());
    };
    let mut response = match method {
        Method::PUT => store.put(bucket, &path, &headers, body),
        Method::DELETE => {
            store.objects.remove(&path);
            StatusCode::NO_CONTENT.into_response()
        }
        _ => store.get(&path, &headers),
    };
    if response.status().is_success() {
        let headers = response.headers_mut();
        headers.insert(header::ETAG, HeaderValue::from_static("\"1\""));
        headers.insert(header::LAST_MODIFIED, HeaderValue::from_static(DATE));
        if store.versioned_buckets.contains(&bucket) {
            headers.insert("x-amz-version-id", HeaderValue::from_static("v1"));
        }
    }
    response
}

impl Store {
    fn put(&mut self, bucket: &str, path: &str, headers: &HeaderMap, body: Bytes) -> Response {
        if self.locked_buckets.contains(&bucket) && !headers.contains_key("x-amz-checksum-sha256") {
            let message = "Content-MD5 OR x-amz-checksum- HTTP header is required for Put Object requests with Object Lock parameters";
            return error(StatusCode::BAD_REQUEST, "InvalidRequest", message);
        }
        if headers.contains_key(header::IF_NONE_MATCH) && self.objects.contains_key(path) {
            return error(StatusCode::PRECONDITION_FAILED, "PreconditionFailed", "");
        }
        self.objects.insert(path.to_owned(), body);
        StatusCode::OK.into_response()
    }

    fn get(&self, path: &str, headers: &HeaderMap) -> Response {
        let Some(bytes) = self.objects.get(path) else {
            return error(StatusCode::NOT_FOUND, "NoSuchKey", "");
        };
        let Some(range) = headers.get(header::RANGE) else {
            return bytes.clone().into_response();
        };
        let range = range.to_str().expect("text").trim_start_matches("bytes=");
        let (first, last) = range.split_once('-').expect("two bounds");
        let first: usize = first.parse().expect("a number");
        if first >= bytes.len() {
            return error(StatusCode::RANGE_NOT_SATISFIABLE, "InvalidRange", "");
        }
        let last = (bytes.len() - 1).min(last.parse().expect("a number"));
        let content_range = format!("bytes {first}-{last}/{}", bytes.len());
        let headers = [(header::CONTENT_RANGE, content_range)];
        (
            StatusCode::PARTIAL_CONTENT,
            headers,
            bytes.slice(first..=last),
        )
            .into_response()
    }

    /// Lists a whole bucket in one page. The client applies `start-after` and `max-keys` again.
    fn list(&self, bucket: &str, query: &str) -> Response {
        let prefix = query
            .split('&')
            .find_map(|pair| pair.strip_prefix("prefix="));
        let prefix = format!("{bucket}/{}", decode(prefix.unwrap_or_default()));
        let now = Timestamp(SystemClock::new().now().0 + self.clock_error_ms).to_rfc3339();
        let objects = self.objects.iter();
        let entries = objects.filter(|(path, _)| path.starts_with(&prefix)).map(|(path, bytes)| {
            let key = &path[bucket.len() + 1..];
            let size = bytes.len();
            format!("<Contents><Key>{key}</Key><Size>{size}</Size><LastModified>{now}</LastModified></Contents>")
        });
        format!(
            "<ListBucketResult>{}</ListBucketResult>",
            String::from_iter(entries)
        )
        .into_response()
    }
}
