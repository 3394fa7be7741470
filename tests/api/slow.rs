//! A store with the latency and response dates of a remote one.

use std::ops::Range;
use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use elacsym_engine::runtime::clock::sleep_ms;
use elacsym_engine::store::{
    Bucket, CreateOutcome, GetOutcome, ListEntry, ObjectData, StoreError, StoreKind,
};
use elacsym_engine::types::{Clock, Timestamp};

/// A bucket that delays and dates every response.
#[derive(Debug)]
pub(crate) struct SlowBucket {
    pub(crate) inner: Arc<dyn Bucket>,
    /// The clock of the dates. A node ignores dates that are far from its own clock.
    pub(crate) clock: Arc<dyn Clock>,
    /// Latency of reads, listings and deletes, milliseconds.
    pub(crate) read_ms: u64,
    /// Latency of writes, milliseconds.
    pub(crate) write_ms: u64,
}

impl SlowBucket {
    /// HTTP dates have one-second resolution.
    fn date(&self) -> Option<Timestamp> {
        Some(Timestamp(self.clock.now().0 / 1_000 * 1_000))
    }

    fn dated(&self, outcome: GetOutcome) -> GetOutcome {
        let store_date = self.date();
        match outcome {
            GetOutcome::Found(ObjectData { bytes, .. }) => {
                GetOutcome::Found(ObjectData { bytes, store_date })
            }
            GetOutcome::Missing { .. } => GetOutcome::Missing { store_date },
        }
    }
}

#[async_trait]
impl Bucket for SlowBucket {
    async fn create(&self, key: &str, bytes: Bytes) -> Result<CreateOutcome, StoreError> {
        sleep_ms(self.write_ms).await;
        Ok(match self.inner.create(key, bytes).await? {
            CreateOutcome::Created { .. } => CreateOutcome::Created {
                store_date: self.date(),
            },
            other => other,
        })
    }

    async fn put(&self, key: &str, bytes: Bytes) -> Result<(), StoreError> {
        sleep_ms(self.write_ms).await;
        self.inner.put(key, bytes).await
    }

    async fn get(&self, key: &str) -> Result<GetOutcome, StoreError> {
        sleep_ms(self.read_ms).await;
        self.inner.get(key).await.map(|outcome| self.dated(outcome))
    }

    async fn get_range(&self, key: &str, range: Range<u64>) -> Result<GetOutcome, StoreError> {
        sleep_ms(self.read_ms).await;
        self.inner
            .get_range(key, range)
            .await
            .map(|outcome| self.dated(outcome))
    }

    async fn list(
        &self,
        prefix: &str,
        start_after: Option<&str>,
        limit: Option<usize>,
    ) -> Result<Vec<ListEntry>, StoreError> {
        sleep_ms(self.read_ms).await;
        self.inner.list(prefix, start_after, limit).await
    }

    async fn delete(&self, key: &str) -> Result<(), StoreError> {
        sleep_ms(self.read_ms).await;
        self.inner.delete(key).await
    }

    fn kind(&self) -> StoreKind {
        StoreKind::Http
    }

    fn url(&self) -> &str {
        self.inner.url()
    }
}
