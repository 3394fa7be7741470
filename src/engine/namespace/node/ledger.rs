//! Usage metering: the counters of each open namespace, and the bucket layer that attributes store requests to them.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use async_trait::async_trait;
use bytes::Bytes;

use crate::format::path;
use crate::format::usage::Usage;
use crate::models::ModelMeter;
use crate::store::count::{RequestCounter, StoreCounts};
use crate::store::{Bucket, CreateOutcome, GetOutcome, Layer, ListEntry, StoreError};
use crate::types::lock::{Mutex, RwLock};
use crate::types::write::WriteOutcome;
use crate::types::{NamespaceId, NamespaceName};

/// The usage of one namespace since the ledger was last taken.
#[derive(Debug)]
pub(crate) struct Account {
    name: NamespaceName,
    usage: Mutex<Usage>,
}

impl Account {
    pub(crate) fn add_request(&self) {
        self.usage.lock().requests += 1;
    }

    /// Adds a query's store traffic, and the query itself if it returned `rows`.
    pub(crate) fn add_query(&self, rows: Option<u64>, store: StoreCounts) {
        self.usage.lock().add(&Usage {
            queries: rows.is_some().into(),
            rows_returned: rows.unwrap_or(0),
            store_reads: store.get + store.get_range,
            store_writes: store.create + store.put + store.list,
            store_bytes_read: store.read_bytes + store.log_check_bytes,
            store_bytes_written: store.written_bytes,
            ..Usage::default()
        });
    }

    pub(crate) fn add_models(&self, meter: &ModelMeter) {
        self.usage.lock().add(&Usage {
            embedding_tokens: meter.embedding().map_or(0, |usage| usage.tokens),
            reranked_documents: meter.n_reranked(),
            ..Usage::default()
        });
    }

    pub(crate) fn add_write(&self, outcome: &WriteOutcome) {
        self.usage.lock().add(&Usage {
            writes: 1,
            upserts: outcome.rows_upserted.unwrap_or(0) + outcome.rows_patched.unwrap_or(0),
            deletes: outcome.rows_deleted.unwrap_or(0),
            bytes_written: outcome.bytes_written,
            ..Usage::default()
        });
    }
}

/// The accounts of a node. Keeps none until it is enabled, since only `take` frees them.
#[derive(Debug, Default)]
pub(crate) struct Ledger {
    is_enabled: AtomicBool,
    accounts: RwLock<BTreeMap<NamespaceId, Arc<Account>>>,
}

impl Ledger {
    pub(crate) fn enable(&self) {
        self.is_enabled.store(true, Ordering::Relaxed);
    }

    /// Opens the account of a namespace. It stays in the ledger while a handle holds it.
    pub(crate) fn open(&self, id: NamespaceId, name: &NamespaceName) -> Arc<Account> {
        let new_account = || {
            Arc::new(Account {
                name: name.clone(),
                usage: Mutex::default(),
            })
        };
        if self.is_enabled.load(Ordering::Relaxed) {
            Arc::clone(self.accounts.write().entry(id).or_insert_with(new_account))
        } else {
            new_account()
        }
    }

    /// Takes the counters that are not 0, and forgets closed namespaces.
    pub(crate) fn take(&self) -> BTreeMap<NamespaceName, Usage> {
        let mut usage_by_name = BTreeMap::<NamespaceName, Usage>::new();
        self.accounts.write().retain(|_, account| {
            let is_open = Arc::strong_count(account) > 1;
            let usage = std::mem::take(&mut *account.usage.lock());
            if usage != Usage::default() {
                usage_by_name
                    .entry(account.name.clone())
                    .or_default()
                    .add(&usage);
            }
            is_open
        });
        usage_by_name
    }

    /// Adds a store request to the namespace that owns `key`. A query pays for its own, even in the files of a branch's source.
    fn add(&self, key: &str, usage: Usage) {
        if self.is_enabled.load(Ordering::Relaxed)
            && !RequestCounter::is_billed()
            && let Some(account) = self.accounts.read().get(&path::namespace_of(key))
        {
            account.usage.lock().add(&usage);
        }
    }
}

/// A bucket layer that adds requests to a ledger. Deletes are free at all providers.
#[derive(Debug)]
pub(super) struct LedgerLayer {
    pub(super) wrapped_bucket: Arc<dyn Bucket>,
    pub(super) ledger: Arc<Ledger>,
}

impl LedgerLayer {
    fn add_write(&self, key: &str, bytes: usize) {
        self.ledger.add(
            key,
            Usage {
                store_writes: 1,
                store_bytes_written: bytes as u64,
                ..Usage::default()
            },
        );
    }

    fn add_read(&self, key: &str, outcome: &GetOutcome) {
        let bytes = match outcome {
            GetOutcome::Found(object) => object.bytes.len(),
            GetOutcome::Missing { .. } => 0,
        };
        self.ledger.add(
            key,
            Usage {
                store_reads: 1,
                store_bytes_read: bytes as u64,
                ..Usage::default()
            },
        );
    }
}

#[async_trait]
impl Layer for LedgerLayer {
    fn wrapped(&self) -> &dyn Bucket {
        &*self.wrapped_bucket
    }

    async fn on_create(&self, key: &str, bytes: Bytes) -> Result<CreateOutcome, StoreError> {
        self.add_write(key, bytes.len());
        self.wrapped_bucket.create(key, bytes).await
    }

    async fn on_put(&self, key: &str, bytes: Bytes) -> Result<(), StoreError> {
        self.add_write(key, bytes.len());
        self.wrapped_bucket.put(key, bytes).await
    }

    async fn on_get(&self, key: &str) -> Result<GetOutcome, StoreError> {
        self.wrapped_bucket
            .get(key)
            .await
            .inspect(|outcome| self.add_read(key, outcome))
    }

    async fn on_get_range(&self, key: &str, range: Range<u64>) -> Result<GetOutcome, StoreError> {
        self.wrapped_bucket
            .get_range(key, range)
            .await
            .inspect(|outcome| self.add_read(key, outcome))
    }

    fn on_try_get_ranges(&self, key: &str, ranges: &[Range<u64>]) -> Option<Vec<Bytes>> {
        let pieces = self.wrapped().try_get_ranges(key, ranges)?;
        let usage = Usage {
            store_reads: pieces.len() as u64,
            store_bytes_read: pieces.iter().map(|piece| piece.len() as u64).sum(),
            ..Usage::default()
        };
        self.ledger.add(key, usage);
        Some(pieces)
    }

    async fn on_list(
        &self,
        prefix: &str,
        start_after: Option<&str>,
        limit: Option<usize>,
    ) -> Result<Vec<ListEntry>, StoreError> {
        self.add_write(prefix, 0);
        self.wrapped_bucket.list(prefix, start_after, limit).await
    }
}
