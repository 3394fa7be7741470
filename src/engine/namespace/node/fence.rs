//! The bucket layer that cuts a node off from a store whose contents were replaced.

use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use async_trait::async_trait;
use bytes::Bytes;

use crate::store::{Bucket, CreateOutcome, GetOutcome, Layer, ListEntry, StoreError};

const REASON: &str = "the bucket's contents were replaced, or have lost commits, since this process started: restart it";

/// A bucket layer that refuses all requests once the store is known to be another one.
#[derive(Debug)]
pub(super) struct FenceLayer {
    pub(super) wrapped_bucket: Arc<dyn Bucket>,
    pub(super) is_replaced: Arc<AtomicBool>,
}

impl FenceLayer {
    fn check(&self, operation: &'static str, key: &str) -> Result<(), StoreError> {
        if self.is_replaced.load(Ordering::Relaxed) {
            return Err(StoreError::determinate(operation, key, REASON));
        }
        Ok(())
    }
}

#[async_trait]
impl Layer for FenceLayer {
    fn wrapped(&self) -> &dyn Bucket {
        &*self.wrapped_bucket
    }

    async fn on_create(&self, key: &str, bytes: Bytes) -> Result<CreateOutcome, StoreError> {
        self.check("create", key)?;
        self.wrapped_bucket.create(key, bytes).await
    }

    async fn on_put(&self, key: &str, bytes: Bytes) -> Result<(), StoreError> {
        self.check("put", key)?;
        self.wrapped_bucket.put(key, bytes).await
    }

    async fn on_get(&self, key: &str) -> Result<GetOutcome, StoreError> {
        self.check("get", key)?;
        self.wrapped_bucket.get(key).await
    }

    async fn on_get_range(&self, key: &str, range: Range<u64>) -> Result<GetOutcome, StoreError> {
        self.check("get", key)?;
        self.wrapped_bucket.get_range(key, range).await
    }

    fn on_try_get_ranges(&self, key: &str, ranges: &[Range<u64>]) -> Option<Vec<Bytes>> {
        self.check("get", key).ok()?;
        self.wrapped_bucket.try_get_ranges(key, ranges)
    }

    async fn on_list(
        &self,
        prefix: &str,
        start_after: Option<&str>,
        limit: Option<usize>,
    ) -> Result<Vec<ListEntry>, StoreError> {
        self.check("list", prefix)?;
        self.wrapped_bucket.list(prefix, start_after, limit).await
    }

    async fn on_delete(&self, key: &str) -> Result<(), StoreError> {
        self.check("delete", key)?;
        self.wrapped_bucket.delete(key).await
    }
}
