//! The HTTP transport under `object_store`: size-based timeouts, error codes, `Retry-After`, and the store's clock.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use async_trait::async_trait;
use http::{HeaderMap, Method, header};
use http_body_util::BodyExt;
use object_store::ClientOptions;
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpResponse,
    HttpResponseBody, HttpService, ReqwestConnector,
};
use tower_http::timeout::TimeoutBody;

use super::error_page::ErrorPage;
use crate::runtime::clock::within_ms;
use crate::store::deadline;
use crate::store::exchange::{EXCHANGE, Exchange};
use crate::telemetry::Span;
use crate::types::Timestamp;

/// Extra timeout per uploaded MiB: enough for 8 Mbit/s.
const UPLOAD_MS_PER_MIB: u64 = 1_000;
/// Backoff after a write gets 429 without `Retry-After`: Google Cloud Storage and R2 allow one write per key per second.
const KEY_WRITE_INTERVAL_MS: u64 = 1_000;
/// The error codes by which S3, its key service and Azure ask for fewer requests.
const THROTTLING_CODES: [&str; 7] = [
    "SlowDown",
    "Throttling",
    "ThrottlingException",
    "KMS.ThrottlingException",
    "RequestLimitExceeded",
    "ServerBusy",
    "OperationTimedOut",
];

/// The headers in which S3 and Azure name the version of an object.
const VERSION_HEADERS: [&str; 2] = ["x-amz-version-id", "x-ms-version-id"];

impl Exchange {
    /// Describes a reply; `code` is the store's error code.
    fn from_response(method: &Method, status: u16, headers: &HeaderMap, code: &str) -> Self {
        let date = header_text(headers, header::DATE.as_str()).and_then(parse_date);
        let retry_after = header_text(headers, header::RETRY_AFTER.as_str()).and_then(|value| {
            match value.trim().parse::<u64>() {
                Ok(seconds) => Some(seconds.saturating_mul(1_000)),
                Err(_) => u64::try_from(parse_date(value)?.0 - date?.0).ok(),
            }
        });
        let is_rate_limited = status == 429 && method != Method::GET;
        let is_throttled = status == 429 || THROTTLING_CODES.contains(&code);
        Self {
            is_sent: true,
            is_throttled,
            status: Some(status),
            is_refusal: match status {
                _ if is_throttled => false,
                400 => code != "RequestTimeout",
                404 => matches!(code, "NoSuchBucket" | "ContainerNotFound"),
                408 => false,
                _ => matches!(status, 300..=499 | 501),
            },
            is_key_refusal: false,
            is_encrypted: header_text(headers, "x-amz-server-side-encryption")
                .is_some_and(|method| method.starts_with("aws:kms")),
            has_version: false,
            // Azurite answers a range that starts at the very end with an empty 206.
            is_past_end: status == 416
                || status == 206 && header_text(headers, "content-length") == Some("0"),
            date,
            retry_after_ms: retry_after.or(is_rate_limited.then_some(KEY_WRITE_INTERVAL_MS)),
        }
    }

    fn record(self) {
        // `object_store` resumes a broken download outside of the call that began it.
        let _ = EXCHANGE.try_with(|last_exchange| last_exchange.set(self));
    }
}

/// Parses an HTTP date (`Tue, 15 Nov 1994 08:12:31 GMT`).
pub(crate) fn parse_date(text: &str) -> Option<Timestamp> {
    let time = chrono::DateTime::parse_from_rfc2822(text).ok()?;
    Some(Timestamp(time.timestamp_millis()))
}

/// Whether a response from `host` names a version that the store keeps.
pub(crate) fn names_version(host: &str, headers: &HeaderMap) -> bool {
    // R2 has no versioning, yet names a version for each write.
    if host.ends_with(".r2.cloudflarestorage.com") {
        return false;
    }
    // S3 calls the only version `null` while versioning is off.
    VERSION_HEADERS
        .iter()
        .filter_map(|name| header_text(headers, name))
        .any(|version| !matches!(version, "" | "null"))
}

fn header_text<'a>(headers: &'a HeaderMap, name: &str) -> Option<&'a str> {
    headers.get(name)?.to_str().ok()
}

/// A connector whose clients all share the connections of the first. Their headers are signed into each request.
#[derive(Debug, Clone)]
pub(crate) struct SharedConnector {
    pub(crate) inner: StoreConnector,
    pub(crate) client: Arc<OnceLock<HttpClient>>,
}

impl HttpConnector for SharedConnector {
    fn connect(&self, options: &ClientOptions) -> object_store::Result<HttpClient> {
        if let Some(client) = self.client.get() {
            return Ok(client.clone());
        }
        let options = options.clone().with_default_headers(HeaderMap::new());
        let client = self.inner.connect(&options)?;
        Ok(self.client.get_or_init(|| client).clone())
    }
}

/// The connector for requests to the store.
#[derive(Debug, Clone, Copy)]
pub(crate) struct StoreConnector {
    /// Timeout for the start of a response, and for each later chunk, unless the request has a shorter deadline.
    pub(crate) timeout_ms: u64,
}

impl HttpConnector for StoreConnector {
    fn connect(&self, options: &ClientOptions) -> object_store::Result<HttpClient> {
        // The client's own limits cover a whole upload, however large.
        let options = options
            .clone()
            .with_timeout_disabled()
            .with_read_timeout_disabled();
        Ok(HttpClient::new(Transport {
            inner: ReqwestConnector::default().connect(&options)?,
            timeout_ms: self.timeout_ms,
        }))
    }
}

#[derive(Debug)]
struct Transport {
    inner: HttpClient,
    timeout_ms: u64,
}

impl Transport {
    async fn send(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let upload_ms = (request.body().content_length() as u64 * UPLOAD_MS_PER_MIB) >> 20;
        let timeout_ms =
            deadline::current_ms().map_or(self.timeout_ms, |ms| ms.min(self.timeout_ms));
        let limit_ms = timeout_ms.saturating_add(upload_ms);
        let Some(response) = within_ms(limit_ms, self.inner.execute(request)).await else {
            let reason = format!("no reply within {limit_ms} ms (`storage.request_timeout`)");
            return Err(HttpError::new_boxed(HttpErrorKind::Timeout, reason.into()));
        };
        let response = response?;
        let n_bytes = header_text(response.headers(), "content-length");
        // A large download that pauses would have to begin again.
        let pause_ms_max = match n_bytes.and_then(|n_bytes| n_bytes.parse::<u64>().ok()) {
            Some(n_bytes) if n_bytes > deadline::SMALL_BYTES_MAX => self.timeout_ms,
            _ => timeout_ms,
        };
        Ok(response.map(|body| {
            let body = TimeoutBody::new(Duration::from_millis(pause_ms_max), body);
            HttpResponseBody::new(
                body.map_err(|error| HttpError::new_boxed(HttpErrorKind::Interrupted, error)),
            )
        }))
    }
}

#[async_trait]
impl HttpService for Transport {
    async fn call(&self, mut request: HttpRequest) -> Result<HttpResponse, HttpError> {
        Span::current().inject(request.headers_mut());
        let method = request.method().clone();
        let uri = request.uri().clone();
        let response = self.send(request).await.inspect_err(|error| {
            let is_sent = error.kind() != HttpErrorKind::Connect;
            Exchange {
                is_sent,
                ..Exchange::default()
            }
            .record();
        })?;
        let status = response.status().as_u16();
        let has_version = names_version(uri.host().unwrap_or_default(), response.headers());
        if status < 400 {
            let mut exchange = Exchange::from_response(&method, status, response.headers(), "");
            exchange.has_version = has_version;
            exchange.record();
            return Ok(response);
        }
        let (head, body) = response.into_parts();
        let page = ErrorPage::read(&head.headers, body).await;
        let code = page.code.as_str();
        let mut exchange = Exchange::from_response(&method, status, &head.headers, code);
        exchange.has_version = has_version;
        exchange.is_key_refusal = page.is_key_refusal(status);
        exchange.record();
        if exchange.is_key_refusal {
            let reason = format!("the key service answered {status} {code}");
            return Err(HttpError::new_boxed(HttpErrorKind::Unknown, reason.into()));
        }
        // `object_store` treats every 404 as a missing object, and a strong read treats a missing slot as the end of the log.
        if status == 404 && !matches!(code, "NoSuchKey" | "BlobNotFound") {
            let reason = if exchange.is_refusal {
                format!("the bucket does not exist ({code}): create it, or correct `storage.url`")
            } else {
                "404 without the code NoSuchKey or BlobNotFound: check `storage.endpoint` and proxies on the way".to_owned()
            };
            return Err(HttpError::new_boxed(HttpErrorKind::Unknown, reason.into()));
        }
        Ok(HttpResponse::from_parts(head, page.summary().into()))
    }
}
