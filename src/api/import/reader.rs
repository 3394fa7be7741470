//! Parts that the readers of all formats share: the outcome of a call, and the reservation of their memory.

use crate::error::Result;
use crate::files::too_large;
use crate::runtime::Lease;

/// The outcome of a call to a reader.
pub(super) enum ReadOutcome<T> {
    Ready(T),
    /// The reader has worked through this many bytes, and has no result yet.
    Busy(u64),
    /// All input so far has been used.
    NeedInput,
}

/// Resizes a lease for `subject`, a part of a file that cannot be split. Errors: `TooLarge`, `Unavailable`.
pub(super) fn reserve(lease: &mut Lease, bytes: u64, subject: &str, advice: &str) -> Result<()> {
    if bytes > lease.capacity() {
        let advice = format!("{advice}, or raise `server.max_inflight_body_size`");
        return Err(too_large(
            subject,
            lease.capacity(),
            bytes,
            "bytes in memory",
            &advice,
        ));
    }
    lease.resize(bytes)
}

/// Resizes the lease of a piece. Errors: `Unavailable`.
pub(super) fn reserve_piece(lease: &mut Lease, memory: u64) -> Result<()> {
    // Pieces have the same bounds on every server, so that a load can be resumed anywhere. A small budget must still hold two.
    lease.resize(memory.min(lease.capacity() / 3))
}
