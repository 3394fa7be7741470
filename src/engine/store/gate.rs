//! Deferred conformance checks, for a store that rejected writes at startup.

use std::ops::Range;
use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use tokio::sync::OnceCell;

use super::conformance::{self, Violation};
use super::{Bucket, CreateOutcome, GetOutcome, ListEntry, StoreError, StoreKind, probe};
use crate::types::Entropy;

/// A bucket layer that runs the conformance checks before its first create, and rejects all creates if one fails.
#[derive(Debug)]
pub struct Gate {
    inner: Arc<dyn Bucket>,
    entropy: Arc<dyn Entropy>,
    /// The key used to probe whether the store accepts writes.
    probe_key: String,
    /// Never re-evaluated: a racy store could pass a later run by luck.
    verdict: OnceCell<Result<(), Violation>>,
}

impl Gate {
    /// Wraps a bucket; `probe_key` is created and deleted to test for writes.
    pub fn new(inner: Arc<dyn Bucket>, entropy: Arc<dyn Entropy>, probe_key: String) -> Self {
        Self {
            inner,
            entropy,
            probe_key,
            verdict: OnceCell::new(),
        }
    }

    /// Runs the conformance checks. Errors: the reason they were inconclusive.
    async fn check(&self) -> Result<Result<(), Violation>, String> {
        probe(&*self.inner, &self.probe_key, conformance::PROBE_BYTES)
            .await
            .map_err(|error| error.to_string())?;
        match conformance::check(&*self.inner, &*self.entropy).await {
            Err(violation) if violation.lost => Err(violation.found),
            verdict => Ok(verdict),
        }
    }
}

#[async_trait]
impl Bucket for Gate {
    async fn create(&self, key: &str, bytes: Bytes) -> Result<CreateOutcome, StoreError> {
        match self.verdict.get_or_try_init(|| self.check()).await {
            Ok(Ok(())) => self.inner.create(key, bytes).await,
            Ok(Err(violation)) => Err(StoreError::determinate("create", key, violation)),
            Err(reason) => Err(StoreError::determinate("create", key, reason)),
        }
    }

    async fn put(&self, key: &str, bytes: Bytes) -> Result<(), StoreError> {
        self.inner.put(key, bytes).await
    }

    async fn get(&self, key: &str) -> Result<GetOutcome, StoreError> {
        self.inner.get(key).await
    }

    async fn get_range(&self, key: &str, range: Range<u64>) -> Result<GetOutcome, StoreError> {
        self.inner.get_range(key, range).await
    }

    async fn list(
        &self,
        prefix: &str,
        start_after: Option<&str>,
        limit: Option<usize>,
    ) -> Result<Vec<ListEntry>, StoreError> {
        self.inner.list(prefix, start_after, limit).await
    }

    async fn delete(&self, key: &str) -> Result<(), StoreError> {
        self.inner.delete(key).await
    }

    fn inner(&self) -> Option<&dyn Bucket> {
        Some(&*self.inner)
    }

    fn kind(&self) -> StoreKind {
        self.inner.kind()
    }

    fn url(&self) -> &str {
        self.inner.url()
    }
}
