//! The object store abstraction: a few operations with typed outcomes.
//!
//! Owns: backends by URL, their conformance checks, decorators (retry, deadline, count, instrument, fault), and the segment file cache.
//! Must not know: namespaces, slots, manifests.
//! Read the `Bucket` trait first.

use std::fmt;
use std::ops::Range;

use async_trait::async_trait;
use bytes::Bytes;

use crate::types::Timestamp;

pub mod cache;
#[cfg(any(test, feature = "fault"))]
pub mod case_folding;
#[cfg(feature = "cloud")]
pub mod cloud;
pub mod conformance;
pub mod count;
#[cfg(any(test, feature = "fault"))]
pub mod dated;
pub mod deadline;
pub mod encryption;
pub mod error;
mod exchange;
#[cfg(any(test, feature = "fault"))]
pub mod fault;
pub mod gate;
pub mod hedge;
pub mod instrument;
pub mod key;
mod layer;
pub mod local;
pub mod object;
pub mod open;
mod options;
pub mod pacing;
pub mod probe;
mod provider;
pub mod resolve;
pub mod retry;
#[cfg(test)]
mod tests;
mod verified;

pub use error::StoreError;
pub use layer::Layer;
pub use open::open;
pub use options::StoreOptions;
pub use probe::probe;
pub use provider::Provider;
pub use resolve::{Ownership, create_once};
pub use verified::{VerifiedRead, read_decoded, read_verified};

/// The outcome of a put-if-absent. A failure that definitely had no effect is an `Err` instead.
#[derive(Debug)]
pub enum CreateOutcome {
    /// This call created the object, and it is durable.
    Created {
        /// The store's clock at the response, if reported.
        store_date: Option<Timestamp>,
    },
    /// The key exists, possibly from our own earlier attempt. Some stores also return this when nothing was written, so
    /// only reading it back is conclusive.
    Exists,
    /// No response, or an inconclusive one: the object may appear immediately, later or never.
    Unknown(StoreError),
}

/// The contents of an object or range.
#[derive(Debug, Clone)]
pub struct ObjectData {
    /// The requested bytes, truncated at the end of the object.
    pub bytes: Bytes,
    /// The store's clock at the response, if reported.
    pub store_date: Option<Timestamp>,
}

/// The outcome of a read. A missing object is not an error, and also carries the store's clock.
#[derive(Debug, Clone)]
pub enum GetOutcome {
    /// The object exists.
    Found(ObjectData),
    /// The object does not exist.
    Missing {
        /// The store's clock at the response, if reported.
        store_date: Option<Timestamp>,
    },
}

impl GetOutcome {
    /// Returns the object, if it exists.
    pub fn found(self) -> Option<ObjectData> {
        match self {
            Self::Found(object) => Some(object),
            Self::Missing { .. } => None,
        }
    }

    /// Returns the object's bytes, if it exists.
    pub fn into_bytes(self) -> Option<Bytes> {
        self.found().map(|object| object.bytes)
    }

    /// Whether the object is missing.
    pub fn is_missing(&self) -> bool {
        matches!(self, Self::Missing { .. })
    }

    /// Maps the object's bytes, if it exists.
    pub fn map_bytes(self, change: impl FnOnce(Bytes) -> Bytes) -> Self {
        match self {
            Self::Found(object) => Self::Found(ObjectData {
                bytes: change(object.bytes),
                store_date: object.store_date,
            }),
            missing @ Self::Missing { .. } => missing,
        }
    }
}

/// An entry of a listing.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ListEntry {
    /// The full key.
    pub key: String,
    /// Object size, bytes.
    pub size_bytes: u64,
    /// Last modification by the store's clock.
    pub last_modified: Timestamp,
}

/// The kind of backend, which determines freshness and grace rules.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum StoreKind {
    /// `memory://`: lost when the process exits.
    Memory,
    /// `file://`: a local directory.
    Local,
    /// `s3://`, `gs://`, `az://`: over HTTP, with a clock of its own.
    Http,
}

/// The failed attempts of one create, for [`Bucket::back_off`].
#[derive(Debug, Default)]
pub struct Attempts {
    n_failed: u32,
    waited_ms: u64,
}

/// The object store interface. Keys are relative to the bucket URL's prefix.
///
/// Every method is cancel safe: dropping it never leaves a partial object, but a dropped `create` or `delete` may or
/// may not have taken effect.
#[async_trait]
pub trait Bucket: Send + Sync + fmt::Debug {
    /// Puts an object if absent, in exactly one attempt: no layer retries it.
    async fn create(&self, key: &str, bytes: Bytes) -> Result<CreateOutcome, StoreError>;
    /// Puts an object unconditionally. For advisory objects only.
    async fn put(&self, key: &str, bytes: Bytes) -> Result<(), StoreError>;
    /// Reads a whole object.
    async fn get(&self, key: &str) -> Result<GetOutcome, StoreError>;
    /// Reads a byte range, truncated at the end of the object; empty if it starts at or past the end.
    async fn get_range(&self, key: &str, range: Range<u64>) -> Result<GetOutcome, StoreError>;
    /// Reads ranges of an object if that takes no waiting, as from the page cache. `None` otherwise, and on any failure or short
    /// range: the caller then uses `get_range`.
    fn try_get_ranges(&self, _key: &str, _ranges: &[Range<u64>]) -> Option<Vec<Bytes>> {
        None
    }
    /// Lists up to `limit` keys that start with `prefix` (a plain string prefix) and sort after `start_after`, in byte order.
    ///
    /// Stores that walk folders put `a/b` before `a.b`. So no name in a folder may continue that of a folder beside it with a
    /// byte below `/`.
    async fn list(
        &self,
        prefix: &str,
        start_after: Option<&str>,
        limit: Option<usize>,
    ) -> Result<Vec<ListEntry>, StoreError>;
    /// Deletes an object. Succeeds if it is missing.
    async fn delete(&self, key: &str) -> Result<(), StoreError>;
    /// The bucket that this layer wraps; `None` for a backend. The hints, `back_off`, `latency_ms`, `may_ignore_case` and
    /// `keeps_versions` forward to it.
    fn inner(&self) -> Option<&dyn Bucket> {
        None
    }
    /// Removes what the writes of dead processes have left below a folder, which no listing shows. Only a directory has such files.
    async fn remove_abandoned_writes(&self, folder: &str) -> Result<(), StoreError> {
        match self.inner() {
            Some(inner) => inner.remove_abandoned_writes(folder).await,
            None => Ok(()),
        }
    }
    /// Hints that the object will not be read again soon, so the backend may evict it from the page cache. Best effort.
    async fn evict_hint(&self, key: &str) {
        if let Some(inner) = self.inner() {
            inner.evict_hint(key).await;
        }
    }
    /// Brings ranges of an object into the page cache, all at once, for `try_get_ranges`. Returns `false` if it has not: a backend
    /// without one does nothing.
    async fn load_hint(&self, key: &str, ranges: &[Range<u64>]) -> bool {
        match self.inner() {
            Some(inner) => inner.load_hint(key, ranges).await,
            None => false,
        }
    }
    /// Waits before the caller retries a create, at least as long as the store requested; `false` once the retry budget
    /// is spent. A bucket without a retry policy does not wait.
    async fn back_off(&self, attempts: &mut Attempts, retry_after_ms: Option<u64>) -> bool {
        match self.inner() {
            Some(inner) => inner.back_off(attempts, retry_after_ms).await,
            None => true,
        }
    }
    /// The usual duration of the latest small requests, milliseconds; 0 if it is not known.
    fn latency_ms(&self) -> u64 {
        self.inner().map_or(0, Bucket::latency_ms)
    }
    /// Whether keys that differ only in case may name the same object. Listings preserve the original case.
    fn may_ignore_case(&self) -> bool {
        self.inner().is_some_and(Bucket::may_ignore_case)
    }
    /// Whether the store keeps deleted and overwritten objects as old versions. `false` until a response to a read, write or
    /// deletion through this value has named a version, so ask after the work. Listings name none.
    fn keeps_versions(&self) -> bool {
        self.inner().is_some_and(Bucket::keeps_versions)
    }
    /// The kind of backend.
    fn kind(&self) -> StoreKind;
    /// The API of an HTTP store; `None` for other kinds.
    fn provider(&self) -> Option<Provider> {
        Provider::from_url(self.url())
    }
    /// The URL, without secrets, for messages.
    fn url(&self) -> &str;
}
