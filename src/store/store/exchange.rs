//! Response details that the HTTP transport passes around `object_store` to the bucket.

use std::cell::Cell;

use crate::types::Timestamp;

tokio::task_local! {
    pub(super) static EXCHANGE: Cell<Exchange>;
}

/// Details of a request's last attempt, which `object_store` errors omit.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Exchange {
    /// Whether the store may have seen the request; false without credentials or a connection.
    pub(super) is_sent: bool,
    pub(super) status: Option<u16>,
    /// Whether the store definitely rejected the request, so that a retry would fail too.
    pub(super) is_refusal: bool,
    /// Whether the cause of that is the key service.
    pub(super) is_key_refusal: bool,
    /// Whether the store asks for fewer requests.
    pub(super) is_throttled: bool,
    /// Whether the store says that it encrypts the object under a key of that service.
    pub(super) is_encrypted: bool,
    /// Whether the reply names a version of the object, as only a versioned bucket does.
    pub(super) has_version: bool,
    /// Whether a range starts at or past the end of the object.
    pub(super) is_past_end: bool,
    /// The `Date` of the reply, to the second.
    pub(super) date: Option<Timestamp>,
    /// The retry delay requested by the store.
    pub(super) retry_after_ms: Option<u64>,
}

impl Exchange {
    /// Runs an `object_store` call and returns its result with its last exchange.
    pub(super) async fn capture<T>(call: impl Future<Output = T> + Send) -> (T, Self) {
        EXCHANGE
            .scope(Cell::default(), async {
                (call.await, EXCHANGE.with(Cell::get))
            })
            .await
    }
}
