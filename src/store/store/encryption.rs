//! The customer's key for the writes of a task, which passes through all layers to the backend.

use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;

use super::{Bucket, CreateOutcome, Layer, Provider, StoreError};
use crate::error::{Error, Result};
use crate::types::encryption::EncryptionKey;

tokio::task_local! {
    static CURRENT: Option<Arc<EncryptionKey>>;
}

/// Runs a future whose writes the store encrypts under `key`, or else as the bucket does by itself.
pub async fn with_key<F: Future>(key: Option<Arc<EncryptionKey>>, future: F) -> F::Output {
    CURRENT.scope(key, future).await
}

/// The key for a write that begins now.
pub fn current_key() -> Option<Arc<EncryptionKey>> {
    CURRENT.try_with(Clone::clone).ok().flatten()
}

/// Checks that a store encrypts under a key, with a temporary object.
///
/// Errors: `InvalidRequest` naming the key; `Unavailable`.
pub async fn check_key(bucket: &dyn Bucket, key: &EncryptionKey, probe_key: &str) -> Result<()> {
    let refusal = |reason: &dyn std::fmt::Display| {
        Error::invalid(format!(
            "encryption key `{}` cannot be used: {reason}",
            key.name
        ))
    };
    if bucket.provider() != Some(Provider::S3) {
        return Err(refusal(&"expected a store with the API of S3"));
    }
    let write = bucket.put(probe_key, Bytes::from_static(b"0"));
    let outcome = async {
        with_key(Some(Arc::new(key.clone())), write).await?;
        bucket.get(probe_key).await
    };
    let outcome = outcome.await;
    bucket.delete(probe_key).await?;
    match outcome {
        Err(error) if !error.is_transient() => Err(refusal(&error)),
        outcome => Ok(outcome.map(drop)?),
    }
}

/// A bucket layer that writes everything under one key.
#[derive(Debug)]
pub struct KeyLayer {
    /// The bucket.
    pub inner: Arc<dyn Bucket>,
    /// The key.
    pub key: Arc<EncryptionKey>,
}

#[async_trait]
impl Layer for KeyLayer {
    fn wrapped(&self) -> &dyn Bucket {
        &*self.inner
    }

    async fn on_create(&self, key: &str, bytes: Bytes) -> Result<CreateOutcome, StoreError> {
        with_key(Some(Arc::clone(&self.key)), self.inner.create(key, bytes)).await
    }

    async fn on_put(&self, key: &str, bytes: Bytes) -> Result<(), StoreError> {
        with_key(Some(Arc::clone(&self.key)), self.inner.put(key, bytes)).await
    }
}
