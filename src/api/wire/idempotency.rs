//! Idempotency keys: the caller's text and the request that it came with, as digests.

use sha2::{Digest, Sha256};

use crate::engine::IdempotencyKey;
use crate::error::{Error, Result};
pub(crate) use crate::types::digest::shorten;
use crate::types::limits::IDEMPOTENCY_KEY_BYTES;

/// Checks the length of a key. Errors: `InvalidRequest`.
pub fn check_key(text: &[u8]) -> Result<()> {
    if IDEMPOTENCY_KEY_BYTES.contains(&text.len()) {
        return Ok(());
    }
    let (min, max) = IDEMPOTENCY_KEY_BYTES.into_inner();
    Err(Error::invalid(format!(
        "invalid `Idempotency-Key`: expected {min} to {max} bytes, found {}",
        text.len()
    )))
}

/// Hashes a key and the decoded body it came with.
pub fn idempotency_key(text: &[u8], body: &[u8]) -> IdempotencyKey {
    IdempotencyKey {
        key: short_digest(text),
        body: short_digest(body),
    }
}

/// The first 128 bits of the SHA-256 digest.
pub fn short_digest(bytes: &[u8]) -> u128 {
    shorten(Sha256::digest(bytes).into())
}
