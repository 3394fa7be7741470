//! Writing the manifest of a state.

use std::sync::Arc;

use bytes::Bytes;

use crate::error::{Error, ErrorKind, Result};
use crate::format::record::{self, Hint};
use crate::format::{manifest as codec, path};
use crate::lsm::State;
use crate::runtime::{FailPoint, failpoint};
use crate::store::encryption::with_key;
use crate::store::{Bucket, Ownership, create_once};
use crate::types::{NamespaceId, NamespaceName};

/// The outcome of writing a manifest.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum WriteStatus {
    /// The manifest exists with the expected content.
    Done,
    /// The manifest is intact but has different content: two nodes disagree about the same state.
    Diverged,
}

/// Writes the manifest of `state`, then its advisory copies: `head`, and the name's hint.
///
/// Idempotent: every node writes the same bytes. Errors: `Unavailable`, `OutcomeUnknown`; both are harmless, because the
/// log is the source of truth.
pub async fn write(
    bucket: &dyn Bucket,
    id: NamespaceId,
    name: &NamespaceName,
    state: &State,
) -> Result<WriteStatus> {
    let status = create(bucket, id, state).await?;
    if status == WriteStatus::Done {
        put_copies(bucket, id, name, state).await?;
    }
    Ok(status)
}

/// Writes only the manifest of `state`, and replaces a corrupt one. Errors: as [`write()`].
pub async fn create(bucket: &dyn Bucket, id: NamespaceId, state: &State) -> Result<WriteStatus> {
    let bytes = Bytes::from(codec::encode(state));
    let key = path::manifest(id, state.seq);
    let create_failpoint = failpoint::reach(FailPoint::CreateManifest);
    if create_failpoint.before().await.is_some() {
        return Err(Error::unavailable("failpoint c1"));
    }
    let create_outcome = create_once(bucket, &key, bytes.clone()).await?;
    if create_failpoint.after().await.is_some() {
        return Err(Error::outcome_unknown("failpoint c1"));
    }
    let Ownership::Other(stored_bytes) = create_outcome else {
        return Ok(WriteStatus::Done);
    };
    let stored = record::decode::<State>(&key, &stored_bytes);
    if stored.is_err_and(|error| error.kind() == ErrorKind::Corrupted) {
        // Every node derives the same bytes from the log, so the object gets back its original content.
        bucket.put(&key, bytes).await?;
        tracing::warn!(object_key = %key, "replaced corrupt manifest");
        return Ok(WriteStatus::Done);
    }
    tracing::error!(object_key = %key, "stored manifest diverges from the local state");
    Ok(WriteStatus::Diverged)
}

/// Writes the advisory copies of a manifest. Errors: `Unavailable`.
pub async fn put_copies(
    bucket: &dyn Bucket,
    id: NamespaceId,
    name: &NamespaceName,
    state: &State,
) -> Result<()> {
    let bytes = Bytes::from(codec::encode(state));
    let put_failpoint = failpoint::reach(FailPoint::PutHead);
    if put_failpoint.before().await.is_some() {
        return Err(Error::unavailable("failpoint c2"));
    }
    bucket.put(&path::head(id), bytes).await?;
    if put_failpoint.after().await.is_some() {
        return Err(Error::unavailable("failpoint c2"));
    }
    put_hint(bucket, id, name, state).await
}

/// Writes the state from which a cold open starts. Errors: `Unavailable`.
pub async fn put_hint(
    bucket: &dyn Bucket,
    id: NamespaceId,
    name: &NamespaceName,
    state: &State,
) -> Result<()> {
    let hint = Hint {
        namespace: id,
        state: state.clone(),
    };
    let hint = Bytes::from(record::encode(&hint));
    // Its key does not tell which incarnation it belongs to.
    let key = state.encryption_key().map(Arc::new);
    with_key(key, bucket.put(&path::name_hint(name), hint)).await?;
    Ok(())
}
