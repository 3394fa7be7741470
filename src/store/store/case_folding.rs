//! A case-insensitive, case-preserving test bucket, like default APFS.

use std::collections::BTreeMap;
use std::ops::Range;

use async_trait::async_trait;
use bytes::Bytes;

use super::object::ObjectBucket;
use super::{Bucket, CreateOutcome, GetOutcome, ListEntry, StoreError, StoreKind, key};
use crate::types::lock::Mutex;

/// An in-memory bucket in which files and directories keep the case of their first use.
#[derive(Debug)]
pub struct CaseInsensitiveBucket {
    inner: ObjectBucket,
    kind: StoreKind,
    spellings: Mutex<BTreeMap<String, String>>,
}

impl CaseInsensitiveBucket {
    /// Creates an empty bucket that reports itself as `kind`.
    pub fn new(kind: StoreKind) -> Self {
        Self {
            inner: ObjectBucket::memory(),
            kind,
            spellings: Mutex::default(),
        }
    }

    fn stored_key(&self, key: &str) -> String {
        key.split_inclusive('/')
            .fold(String::new(), |folder, component| {
                let path = folder + component;
                self.spellings
                    .lock()
                    .entry(path.to_lowercase())
                    .or_insert(path)
                    .clone()
            })
    }
}

#[async_trait]
impl Bucket for CaseInsensitiveBucket {
    async fn create(&self, key: &str, bytes: Bytes) -> Result<CreateOutcome, StoreError> {
        self.inner.create(&self.stored_key(key), bytes).await
    }

    async fn put(&self, key: &str, bytes: Bytes) -> Result<(), StoreError> {
        self.inner.put(&self.stored_key(key), bytes).await
    }

    async fn get(&self, key: &str) -> Result<GetOutcome, StoreError> {
        self.inner.get(&self.stored_key(key)).await
    }

    async fn get_range(&self, key: &str, range: Range<u64>) -> Result<GetOutcome, StoreError> {
        self.inner.get_range(&self.stored_key(key), range).await
    }

    async fn list(
        &self,
        prefix: &str,
        start_after: Option<&str>,
        limit: Option<usize>,
    ) -> Result<Vec<ListEntry>, StoreError> {
        let (folder, name_prefix) = key::split_prefix(prefix);
        let mut entries = self
            .inner
            .list(&(self.stored_key(folder) + name_prefix), start_after, limit)
            .await?;
        entries
            .iter_mut()
            .for_each(|row| row.key.replace_range(..folder.len(), folder));
        Ok(entries)
    }

    async fn delete(&self, key: &str) -> Result<(), StoreError> {
        self.inner.delete(&self.stored_key(key)).await
    }

    fn may_ignore_case(&self) -> bool {
        true
    }

    fn keeps_versions(&self) -> bool {
        self.inner.keeps_versions()
    }

    fn kind(&self) -> StoreKind {
        self.kind
    }

    fn url(&self) -> &str {
        self.inner.url()
    }
}
