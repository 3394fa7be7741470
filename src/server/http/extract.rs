//! Request extractors: namespace, start time, idempotency key.

use std::sync::{Arc, OnceLock};

use axum::extract::{FromRequestParts, Path};
use axum::http::HeaderMap;
use axum::http::request::Parts;
use sha2::{Digest, Sha256};

use super::AppState;
use super::error::Problem;
use crate::engine::IdempotencyKey;
use crate::error::{Error, Result};
use crate::types::NamespaceName;

const IDEMPOTENCY_KEY: &str = "idempotency-key";

/// Longest `Idempotency-Key`, bytes.
const IDEMPOTENCY_KEY_BYTES_MAX: usize = 255;

/// The caller's name, shared with the outer layer so that it is logged even if the handler is cancelled.
#[derive(Debug, Clone, Default)]
pub(super) struct CallerName(Arc<OnceLock<String>>);

impl CallerName {
    pub(super) fn tell(&self, name: &str) {
        // A request is authenticated once; a second call would be ignored.
        let _ = self.0.set(name.to_owned());
    }

    /// The name of the caller's key, never the key itself; empty if the key was missing or invalid.
    pub(super) fn name(&self) -> &str {
        self.0.get().map_or("", String::as_str)
    }
}

/// A request's arrival time on the monotonic clock, in milliseconds.
#[derive(Debug, Clone, Copy)]
pub(super) struct StartTime(pub(super) u64);

impl StartTime {
    /// Milliseconds since arrival.
    pub(super) fn elapsed_ms(self, state: &AppState) -> u64 {
        state.clock.monotonic_ms().saturating_sub(self.0)
    }
}

impl FromRequestParts<AppState> for StartTime {
    type Rejection = Problem;

    async fn from_request_parts(
        parts: &mut Parts,
        state: &AppState,
    ) -> std::result::Result<Self, Problem> {
        let started = parts.extensions.get::<Self>().copied();
        Ok(started.unwrap_or_else(|| Self(state.clock.monotonic_ms())))
    }
}

/// The namespace of the path: percent-decoded once, then validated.
#[derive(Debug, Clone)]
pub(super) struct Namespace(pub(super) NamespaceName);

impl FromRequestParts<AppState> for Namespace {
    type Rejection = Problem;

    async fn from_request_parts(
        parts: &mut Parts,
        state: &AppState,
    ) -> std::result::Result<Self, Problem> {
        let path = Path::<String>::from_request_parts(parts, state).await;
        let Path(name) = path.map_err(|_| {
            Error::invalid("invalid namespace name: expected percent-encoded UTF-8 in the path")
        })?;
        Ok(Self(NamespaceName::parse(&name)?))
    }
}

/// The namespace of the path, and the name of something in it.
#[derive(Debug, Clone)]
pub(super) struct NamedPath(pub(super) NamespaceName, pub(super) String);

impl FromRequestParts<AppState> for NamedPath {
    type Rejection = Problem;

    async fn from_request_parts(
        parts: &mut Parts,
        state: &AppState,
    ) -> std::result::Result<Self, Problem> {
        let path = Path::<(String, String)>::from_request_parts(parts, state).await;
        let Path((namespace, name)) =
            path.map_err(|_| Error::invalid("invalid path: expected percent-encoded UTF-8"))?;
        Ok(Self(NamespaceName::parse(&namespace)?, name))
    }
}

/// The only parameter of a path, percent-decoded.
pub(super) struct PathName(pub(super) String);

impl FromRequestParts<AppState> for PathName {
    type Rejection = Problem;

    async fn from_request_parts(parts: &mut Parts, state: &AppState) -> Result<Self, Problem> {
        let path = Path::<String>::from_request_parts(parts, state).await;
        Ok(Self(
            path.map_err(|_| Error::invalid("invalid path: expected percent-encoded UTF-8"))?
                .0,
        ))
    }
}

/// The text of `Idempotency-Key`, if sent. Errors: `InvalidRequest` if empty or too long.
pub(super) fn idempotency_text(headers: &HeaderMap) -> Result<Option<Vec<u8>>> {
    let Some(value) = headers.get(IDEMPOTENCY_KEY) else {
        return Ok(None);
    };
    let text = value.as_bytes();
    if (1..=IDEMPOTENCY_KEY_BYTES_MAX).contains(&text.len()) {
        return Ok(Some(text.to_vec()));
    }
    Err(Error::invalid(format!(
        "invalid `Idempotency-Key`: expected 1 to {IDEMPOTENCY_KEY_BYTES_MAX} bytes, found {}",
        text.len()
    )))
}

/// Hashes a key and the decoded body it came with.
pub(super) fn idempotency_key(text: &[u8], body: &[u8]) -> IdempotencyKey {
    IdempotencyKey {
        key: half_digest(text),
        body: half_digest(body),
    }
}

pub(super) fn half_digest(bytes: &[u8]) -> u128 {
    half_of(Sha256::digest(bytes).into())
}

/// First half of a digest.
pub(super) fn half_of(digest: [u8; 32]) -> u128 {
    let mut half = [0; 16];
    half.copy_from_slice(&digest[..16]);
    u128::from_be_bytes(half)
}
