//! The short form in which the log stores digests.

/// Returns the first 128 bits of a SHA-256 digest, read as a big-endian number.
pub fn shorten(digest: [u8; 32]) -> u128 {
    let mut first_half = [0; 16];
    first_half.copy_from_slice(&digest[..16]);
    u128::from_be_bytes(first_half)
}
