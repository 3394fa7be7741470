//! The limit on the headers of a request, and the credential in them.

use axum::http::{HeaderMap, header};

use super::browser;
use crate::error::{Code, Error, ErrorKind, Fact, Result};

/// Largest total of header names and values, bytes. Leaves room for a token with many scopes.
pub(super) const HEADER_BYTES_MAX: usize = 64 << 10;

pub(crate) fn check_headers(headers: &HeaderMap) -> Result<()> {
    let bytes: usize = headers
        .iter()
        .map(|(name, value)| name.as_str().len() + value.len())
        .sum();
    if bytes <= HEADER_BYTES_MAX {
        return Ok(());
    }
    let message = format!(
        "the headers are too large: expected at most {HEADER_BYTES_MAX} bytes, found {bytes}"
    );
    Err(
        Error::new(ErrorKind::TooLarge, Code::HeadersTooLarge, message)
            .with_fact(Fact::Limit(HEADER_BYTES_MAX as u64)),
    )
}

/// The token of `Authorization: Bearer <token>`, or else of a WebSocket's subprotocol.
pub(crate) fn bearer(headers: &HeaderMap) -> Option<&str> {
    let Some(value) = headers.get(header::AUTHORIZATION) else {
        return browser::subprotocol_bearer(headers);
    };
    let (scheme, token) = value.to_str().ok()?.trim().split_once(' ')?;
    scheme.eq_ignore_ascii_case("bearer").then(|| token.trim())
}

/// The key of a client of Qdrant: `api-key`, or else the bearer token. Some clients send an empty one for none.
#[cfg(feature = "qdrant")]
pub(crate) fn api_key(headers: &HeaderMap) -> Option<&str> {
    let key = headers.get("api-key").and_then(|value| value.to_str().ok());
    key.map(str::trim)
        .filter(|key| !key.is_empty())
        .or_else(|| bearer(headers))
}
