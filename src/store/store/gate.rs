//! Deferred conformance checks, for a store that rejected writes at startup.

use std::ops::Range;
use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use tokio::sync::OnceCell;

use super::conformance::{self, Violation};
use super::{Bucket, CreateOutcome, Layer, StoreError, encryption, probe};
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

    /// Lets all creates pass, since the store was checked in another way.
    pub fn open(&self) {
        // A verdict of its own stands.
        let _ = self.verdict.set(Ok(()));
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
impl Layer for Gate {
    fn wrapped(&self) -> &dyn Bucket {
        &*self.inner
    }

    fn on_try_get_ranges(&self, key: &str, ranges: &[Range<u64>]) -> Option<Vec<Bytes>> {
        self.inner.try_get_ranges(key, ranges)
    }

    async fn on_create(&self, key: &str, bytes: Bytes) -> Result<CreateOutcome, StoreError> {
        let check = || encryption::with_key(None, self.check());
        match self.verdict.get_or_try_init(check).await {
            Ok(Ok(())) => self.inner.create(key, bytes).await,
            Ok(Err(violation)) => Err(StoreError::determinate("create", key, violation)),
            Err(reason) => Err(StoreError::determinate("create", key, reason)),
        }
    }
}
