//! Error responses: the only place that maps error kinds to status codes.

use std::sync::Arc;

use axum::Json;
use axum::http::{HeaderMap, HeaderName, HeaderValue, StatusCode, header};
use axum::response::{IntoResponse, Response};

use crate::error::{Code, Error, ErrorKind};
use elacsym_api::wire::status::ErrorReply;

/// Clients of the API retry by status unless this header says otherwise.
const SHOULD_RETRY: HeaderName = HeaderName::from_static("x-should-retry");
const RETRY_AFTER_MS: HeaderName = HeaderName::from_static("retry-after-ms");

/// The result of a handler.
pub(super) type Reply<T = Response> = Result<T, Problem>;

/// An error and its HTTP status.
///
/// Carried as a response extension, because only the outermost layer knows the request id for the body.
#[derive(Debug, Clone)]
pub(crate) struct Problem {
    status: StatusCode,
    error: Arc<Error>,
}

impl Problem {
    /// Creates an error with an explicit status, for protocol errors that no kind maps to.
    pub(crate) fn new(status: StatusCode, error: Error) -> Self {
        Self {
            status,
            error: Arc::new(error),
        }
    }

    pub(crate) fn status(&self) -> StatusCode {
        self.status
    }

    pub(crate) fn error(&self) -> &Error {
        &self.error
    }

    /// Builds the response, keeping existing `headers` such as `Allow`.
    pub(crate) fn render(&self, request_id: &str, headers: HeaderMap) -> Response {
        let body = ErrorReply::new(&self.error, request_id);
        let mut response = (self.status, Json(body)).into_response();
        for (name, value) in &headers {
            if *name != header::CONTENT_LENGTH && *name != header::CONTENT_TYPE {
                response.headers_mut().insert(name, value.clone());
            }
        }
        if !retry_may_help(&self.error, self.status) {
            let no_retry = HeaderValue::from_static("false");
            response.headers_mut().insert(SHOULD_RETRY, no_retry);
        }
        if let Some(ms) = self.error.retry_after_ms() {
            let seconds = ms.div_ceil(1_000).max(1);
            let headers = response.headers_mut();
            headers.insert(header::RETRY_AFTER, HeaderValue::from(seconds));
            headers.insert(RETRY_AFTER_MS, HeaderValue::from(ms));
        }
        if self.status == StatusCode::UNAUTHORIZED {
            let scheme = HeaderValue::from_static("Bearer");
            response
                .headers_mut()
                .insert(header::WWW_AUTHENTICATE, scheme);
        }
        response
    }
}

impl From<Error> for Problem {
    fn from(error: Error) -> Self {
        Self::new(error_status(&error), error)
    }
}

impl IntoResponse for Problem {
    fn into_response(self) -> Response {
        let mut response = self.status.into_response();
        response.extensions_mut().insert(self);
        response
    }
}

/// The status of the response to an error, as a number.
pub fn status_code(error: &Error) -> u16 {
    error_status(error).as_u16()
}

fn error_status(error: &Error) -> StatusCode {
    match error.code() {
        Code::NotSupported => StatusCode::NOT_IMPLEMENTED,
        Code::BodyStalled => StatusCode::REQUEST_TIMEOUT,
        Code::UnsupportedEncoding | Code::UnsupportedFormat => StatusCode::UNSUPPORTED_MEDIA_TYPE,
        _ => status(error.kind()),
    }
}

/// Maps an error kind to its status code.
pub(super) fn status(kind: ErrorKind) -> StatusCode {
    match kind {
        ErrorKind::Malformed => StatusCode::UNPROCESSABLE_ENTITY,
        ErrorKind::InvalidRequest => StatusCode::BAD_REQUEST,
        ErrorKind::NotFound => StatusCode::NOT_FOUND,
        ErrorKind::Gone => StatusCode::GONE,
        ErrorKind::Conflict => StatusCode::CONFLICT,
        ErrorKind::PreconditionFailed => StatusCode::PRECONDITION_FAILED,
        ErrorKind::Unauthenticated => StatusCode::UNAUTHORIZED,
        ErrorKind::PermissionDenied => StatusCode::FORBIDDEN,
        ErrorKind::QuotaExceeded => StatusCode::TOO_MANY_REQUESTS,
        ErrorKind::TooLarge => StatusCode::PAYLOAD_TOO_LARGE,
        ErrorKind::Unavailable | ErrorKind::OutcomeUnknown => StatusCode::SERVICE_UNAVAILABLE,
        ErrorKind::Corrupted | ErrorKind::Internal => StatusCode::INTERNAL_SERVER_ERROR,
    }
}

/// Whether a retry may succeed. False only where clients would guess wrong: they retry 409, 429 and all 5xx.
fn retry_may_help(error: &Error, status: StatusCode) -> bool {
    !matches!(error.kind(), ErrorKind::Conflict | ErrorKind::Corrupted)
        && error.code() != Code::QuotaExceeded
        && status != StatusCode::NOT_IMPLEMENTED
}
