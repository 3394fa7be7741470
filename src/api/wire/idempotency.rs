//! Idempotency keys: the caller's text and the request that it came with, as digests.

use sha2::{Digest, Sha256};

use crate::engine::IdempotencyKey;
use crate::error::{Error, Result};

/// Longest key, bytes.
const KEY_BYTES_MAX: usize = 255;

/// Checks the length of a key. Errors: `InvalidRequest`.
pub fn check_key(text: &[u8]) -> Result<()> {
    if (1..=KEY_BYTES_MAX).contains(&text.len()) {
        return Ok(());
    }
    Err(Error::invalid(format!(
        "invalid `Idempotency-Key`: expected 1 to {KEY_BYTES_MAX} bytes, found {}",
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

pub(crate) fn shorten(digest: [u8; 32]) -> u128 {
    let mut half = [0; 16];
    half.copy_from_slice(&digest[..16]);
    u128::from_be_bytes(half)
}
