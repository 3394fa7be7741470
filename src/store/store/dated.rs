//! A test bucket that dates its responses like an HTTP store, using a manual clock.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};

use async_trait::async_trait;
use bytes::Bytes;

use super::{Bucket, CreateOutcome, GetOutcome, ListEntry, ObjectData, StoreError, StoreKind};
use crate::types::lock::Mutex;
use crate::types::{Clock, Timestamp};

/// A bucket that dates every response.
#[derive(Debug)]
pub struct DatedBucket {
    inner: Arc<dyn Bucket>,
    now_ms: AtomicI64,
    kind: StoreKind,
    url: &'static str,
    /// Last write time of each object, by the bucket's clock.
    write_times: Mutex<BTreeMap<String, Timestamp>>,
}

impl DatedBucket {
    /// Wraps a bucket, with its clock stopped at `now_ms`.
    pub fn new(inner: Arc<dyn Bucket>, kind: StoreKind, now_ms: i64) -> Self {
        Self {
            inner,
            now_ms: AtomicI64::new(now_ms),
            kind,
            url: "memory://",
            write_times: Mutex::default(),
        }
    }

    /// Sets the URL.
    pub fn named(self, url: &'static str) -> Self {
        Self { url, ..self }
    }

    /// Moves the clock by `ms`, which may be negative.
    pub fn pass_ms(&self, ms: i64) {
        self.now_ms.fetch_add(ms, Ordering::Relaxed);
    }

    fn record_write_time(&self, key: &str) {
        let now = Timestamp(self.now_ms.load(Ordering::Relaxed));
        self.write_times.lock().insert(key.to_owned(), now);
    }

    fn date(&self) -> Option<Timestamp> {
        Some(Timestamp(self.now_ms.load(Ordering::Relaxed)))
    }

    fn with_store_date(&self, outcome: GetOutcome) -> GetOutcome {
        let store_date = self.date();
        match outcome {
            GetOutcome::Found(ObjectData { bytes, .. }) => {
                GetOutcome::Found(ObjectData { bytes, store_date })
            }
            GetOutcome::Missing { .. } => GetOutcome::Missing { store_date },
        }
    }
}

/// Lets a node share the store's clock.
impl Clock for DatedBucket {
    fn now(&self) -> Timestamp {
        Timestamp(self.now_ms.load(Ordering::Relaxed))
    }

    fn monotonic_ms(&self) -> u64 {
        self.now().0.unsigned_abs()
    }
}

#[async_trait]
impl Bucket for DatedBucket {
    async fn create(&self, key: &str, bytes: Bytes) -> Result<CreateOutcome, StoreError> {
        Ok(match self.inner.create(key, bytes).await? {
            CreateOutcome::Created { .. } => {
                self.record_write_time(key);
                CreateOutcome::Created {
                    store_date: self.date(),
                }
            }
            other => other,
        })
    }

    async fn put(&self, key: &str, bytes: Bytes) -> Result<(), StoreError> {
        self.inner.put(key, bytes).await?;
        self.record_write_time(key);
        Ok(())
    }

    async fn get(&self, key: &str) -> Result<GetOutcome, StoreError> {
        Ok(self.with_store_date(self.inner.get(key).await?))
    }

    async fn get_range(&self, key: &str, range: Range<u64>) -> Result<GetOutcome, StoreError> {
        Ok(self.with_store_date(self.inner.get_range(key, range).await?))
    }

    async fn list(
        &self,
        prefix: &str,
        start_after: Option<&str>,
        limit: Option<usize>,
    ) -> Result<Vec<ListEntry>, StoreError> {
        let mut entries = self.inner.list(prefix, start_after, limit).await?;
        let write_times = self.write_times.lock();
        for object in &mut entries {
            object.last_modified = *write_times
                .get(&object.key)
                .unwrap_or(&object.last_modified);
        }
        Ok(entries)
    }

    async fn delete(&self, key: &str) -> Result<(), StoreError> {
        self.inner.delete(key).await
    }

    fn keeps_versions(&self) -> bool {
        self.inner.keeps_versions()
    }

    fn kind(&self) -> StoreKind {
        self.kind
    }

    fn url(&self) -> &str {
        self.url
    }
}
