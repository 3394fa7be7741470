//! Bodies: from HTTP to the service and back.

use std::io;

use axum::extract::{FromRequest, FromRequestParts, Request};
use axum::http::{HeaderMap, header};
use axum::response::{IntoResponse, Response};
use elacsym_api::wire::byte_stream::ByteStream;
use elacsym_api::{Body, Caller, Payload, Tenant};
use futures::{StreamExt, TryStreamExt};

use super::AppState;
use super::error::Problem;
use crate::error::{Code, Error, ErrorKind, Result};

impl FromRequest<AppState> for Payload {
    type Rejection = Problem;

    /// Reads the body.
    ///
    /// Errors: 413 over the limit, before or after decompression; 415 for an unknown `Content-Encoding`; 400 for invalid gzip or
    /// a truncated body; 408 for a stalled one; 503 if the memory budget is exhausted.
    async fn from_request(request: Request, state: &AppState) -> Result<Self, Problem> {
        let (mut parts, body) = request.into_parts();
        let length = parts.headers.get(header::CONTENT_LENGTH);
        let body = Body {
            is_gzip: is_gzip(&parts.headers)?,
            length: length.and_then(|value| value.to_str().ok()?.parse().ok()),
            stream: byte_stream(body),
        };
        if let Some(tenant) = parts.extensions.get::<Tenant>() {
            return Ok(tenant.receive(body).await?);
        }
        let caller = Caller::from_request_parts(&mut parts, state).await?;
        Ok(caller.receive(body).await?)
    }
}

pub(crate) fn byte_stream(body: axum::body::Body) -> ByteStream {
    body.into_data_stream().map_err(io::Error::other).boxed()
}

/// Responds with encoded JSON.
pub(super) fn json_bytes(bytes: impl Into<axum::body::Body>) -> Response {
    ([(header::CONTENT_TYPE, "application/json")], bytes.into()).into_response()
}

/// Like `json_bytes`, for a response that may be large. Errors: `Unavailable` if the memory budget is exhausted.
pub(super) fn charged_json(caller: &Caller, bytes: Vec<u8>) -> Result<Response, Problem> {
    Ok(json_bytes(caller.charge_response(bytes)?))
}

fn is_gzip(headers: &HeaderMap) -> Result<bool> {
    let mut encodings = headers.get_all(header::CONTENT_ENCODING).iter();
    let value = match (encodings.next(), encodings.next()) {
        (None, _) => return Ok(false),
        (Some(value), None) => value.to_str().unwrap_or("?").trim().to_ascii_lowercase(),
        (Some(_), Some(_)) => "several".to_owned(),
    };
    match value.as_str() {
        "" | "identity" => Ok(false),
        "gzip" | "x-gzip" => Ok(true),
        other => Err(Error::new(
            ErrorKind::InvalidRequest,
            Code::UnsupportedEncoding,
            format!(
                "unsupported `Content-Encoding`: expected gzip or identity, found `{other:.100}`"
            ),
        )),
    }
}
