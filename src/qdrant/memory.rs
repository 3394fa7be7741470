//! The memory of a request: its translation, the rows that it has read, and the reply that it builds from them.

use std::sync::Arc;

use crate::error::{Error, ErrorKind, Result};
use crate::runtime::Meter;
use crate::types::lock::Mutex;
use elacsym_api::Caller;

/// The usual memory of a reply as JSON values and text, for each byte of its rows. It is reserved before the reply is built.
const REPLY_FACTOR: u64 = 10;
/// Memory for the rows and the reply of one request.
const REQUEST_BYTES_MAX: u64 = 2 << 30;
/// The allowance of a translation: a base, and a multiple of the body. Only a request that repeats its parts comes near it.
const TRANSLATION_BYTES_BASE: u64 = 64 << 20;
const TRANSLATION_FACTOR: u64 = 16;

/// The memory in which a body of `n_bytes` must become the engine's filters, vectors and rows.
pub(super) fn translation_bytes_max(n_bytes: u64) -> u64 {
    TRANSLATION_BYTES_BASE + TRANSLATION_FACTOR * n_bytes
}

/// Outlives the collection, which a call consumes.
pub(super) type SharedMemory = Arc<Mutex<ReplyMemory>>;

/// The memory that a request holds until its reply is encoded.
pub(super) struct ReplyMemory {
    meter: Meter,
    row_bytes: u64,
    /// Measured, since a reply may repeat a row, and small objects take ninety times their text.
    built_bytes: u64,
}

impl ReplyMemory {
    pub(super) fn new(caller: &Caller) -> Self {
        Self {
            meter: caller.meter(REQUEST_BYTES_MAX),
            row_bytes: 0,
            built_bytes: 0,
        }
    }

    /// The size of the rows, and of what was built from them.
    pub(super) fn held_bytes(&self) -> u64 {
        self.row_bytes + self.built_bytes
    }

    /// Errors: `TooLarge`; `Unavailable` if other requests hold the memory.
    pub(super) fn add(&mut self, row_bytes: u64, built_bytes: u64) -> Result<()> {
        self.row_bytes += row_bytes;
        self.built_bytes += built_bytes;
        let needed_bytes = self.held_bytes().max(REPLY_FACTOR * self.row_bytes);
        let outcome = self.meter.charge(needed_bytes - self.meter.charged());
        outcome.map_err(|error| match error.kind() {
            ErrorKind::TooLarge => Error::new(
                error.kind(),
                error.code(),
                "the result is too large for the memory of a request: ask for fewer points, and page with `offset`",
            ),
            _ => error,
        })
    }
}
