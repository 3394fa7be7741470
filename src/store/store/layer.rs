//! Bucket decorators that name only the calls they intercept.

use std::fmt;
use std::ops::Range;

use async_trait::async_trait;
use bytes::Bytes;

use super::{Attempts, Bucket, CreateOutcome, GetOutcome, ListEntry, StoreError, StoreKind};

/// A decorator of a bucket, and thereby a [`Bucket`] itself. Every call that it does not intercept reaches the wrapped bucket.
///
/// The methods are named apart from those of `Bucket`, so that calls stay unambiguous where both traits are in scope.
#[async_trait]
pub trait Layer: Send + Sync + fmt::Debug {
    /// The bucket that this layer wraps.
    fn wrapped(&self) -> &dyn Bucket;

    /// Handles [`Bucket::create`].
    async fn on_create(&self, key: &str, bytes: Bytes) -> Result<CreateOutcome, StoreError> {
        self.wrapped().create(key, bytes).await
    }

    /// Handles [`Bucket::put`].
    async fn on_put(&self, key: &str, bytes: Bytes) -> Result<(), StoreError> {
        self.wrapped().put(key, bytes).await
    }

    /// Handles [`Bucket::get`].
    async fn on_get(&self, key: &str) -> Result<GetOutcome, StoreError> {
        self.wrapped().get(key).await
    }

    /// Handles [`Bucket::get_range`].
    async fn on_get_range(&self, key: &str, range: Range<u64>) -> Result<GetOutcome, StoreError> {
        self.wrapped().get_range(key, range).await
    }

    /// Handles [`Bucket::try_get_ranges`]. Declines by default, so that no read escapes a layer that intercepts `on_get_range`.
    fn on_try_get_ranges(&self, _key: &str, _ranges: &[Range<u64>]) -> Option<Vec<Bytes>> {
        None
    }

    /// Handles [`Bucket::list`].
    async fn on_list(
        &self,
        prefix: &str,
        start_after: Option<&str>,
        limit: Option<usize>,
    ) -> Result<Vec<ListEntry>, StoreError> {
        self.wrapped().list(prefix, start_after, limit).await
    }

    /// Handles [`Bucket::delete`].
    async fn on_delete(&self, key: &str) -> Result<(), StoreError> {
        self.wrapped().delete(key).await
    }

    /// Handles [`Bucket::back_off`].
    async fn on_back_off(&self, attempts: &mut Attempts, retry_after_ms: Option<u64>) -> bool {
        self.wrapped().back_off(attempts, retry_after_ms).await
    }

    /// Handles [`Bucket::latency_ms`].
    fn on_latency_ms(&self) -> u64 {
        self.wrapped().latency_ms()
    }
}

#[async_trait]
impl<T: Layer> Bucket for T {
    async fn create(&self, key: &str, bytes: Bytes) -> Result<CreateOutcome, StoreError> {
        self.on_create(key, bytes).await
    }

    async fn put(&self, key: &str, bytes: Bytes) -> Result<(), StoreError> {
        self.on_put(key, bytes).await
    }

    async fn get(&self, key: &str) -> Result<GetOutcome, StoreError> {
        self.on_get(key).await
    }

    async fn get_range(&self, key: &str, range: Range<u64>) -> Result<GetOutcome, StoreError> {
        self.on_get_range(key, range).await
    }

    fn try_get_ranges(&self, key: &str, ranges: &[Range<u64>]) -> Option<Vec<Bytes>> {
        self.on_try_get_ranges(key, ranges)
    }

    async fn list(
        &self,
        prefix: &str,
        start_after: Option<&str>,
        limit: Option<usize>,
    ) -> Result<Vec<ListEntry>, StoreError> {
        self.on_list(prefix, start_after, limit).await
    }

    async fn delete(&self, key: &str) -> Result<(), StoreError> {
        self.on_delete(key).await
    }

    async fn back_off(&self, attempts: &mut Attempts, retry_after_ms: Option<u64>) -> bool {
        self.on_back_off(attempts, retry_after_ms).await
    }

    fn latency_ms(&self) -> u64 {
        self.on_latency_ms()
    }

    fn inner(&self) -> Option<&dyn Bucket> {
        Some(self.wrapped())
    }

    fn kind(&self) -> StoreKind {
        self.wrapped().kind()
    }

    fn url(&self) -> &str {
        self.wrapped().url()
    }
}
