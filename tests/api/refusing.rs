//! A store that refuses chosen requests.

use std::ops::Range;
use std::sync::atomic::{AtomicI64, Ordering};

use async_trait::async_trait;
use bytes::Bytes;
use elacsym_engine::store::object::ObjectBucket;
use elacsym_engine::store::{Bucket, CreateOutcome, GetOutcome, Layer, StoreError};

#[derive(Debug)]
pub(super) struct RefusingBucket {
    inner: ObjectBucket,
    /// The reads that pass before one is refused; negative once it has been refused.
    pub(super) reads_left: AtomicI64,
    /// The creates that pass before all are refused.
    pub(super) creates_left: AtomicI64,
}

impl RefusingBucket {
    pub(super) fn new() -> Self {
        Self {
            inner: ObjectBucket::memory(),
            reads_left: AtomicI64::new(-1),
            creates_left: AtomicI64::new(i64::MAX),
        }
    }

    fn admit(&self, key: &str) -> Result<(), StoreError> {
        if self.reads_left.fetch_sub(1, Ordering::SeqCst) == 0 {
            return Err(StoreError::determinate("get", key, "refused"));
        }
        Ok(())
    }
}

#[async_trait]
impl Layer for RefusingBucket {
    fn wrapped(&self) -> &dyn Bucket {
        &self.inner
    }

    async fn on_create(&self, key: &str, bytes: Bytes) -> Result<CreateOutcome, StoreError> {
        if self.creates_left.fetch_sub(1, Ordering::SeqCst) <= 0 {
            return Err(StoreError::determinate("create", key, "refused"));
        }
        self.inner.create(key, bytes).await
    }

    async fn on_get(&self, key: &str) -> Result<GetOutcome, StoreError> {
        self.admit(key)?;
        self.inner.get(key).await
    }

    async fn on_get_range(&self, key: &str, range: Range<u64>) -> Result<GetOutcome, StoreError> {
        self.admit(key)?;
        self.inner.get_range(key, range).await
    }
}
