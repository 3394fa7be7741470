//! HTTP and in-memory buckets backed by `object_store`.
//!
//! Creates use a client that never retries, so that `Exists` is never caused by a hidden first attempt. Other
//! operations use a client that retries idempotent requests.

use std::fmt;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use async_trait::async_trait;
use bytes::Bytes;
use futures::TryStreamExt;
use object_store::list::{PaginatedListOptions, PaginatedListStore};
use object_store::memory::InMemory;
use object_store::path::Path;
use object_store::{
    Error as ObjectError, GetOptions, GetRange, ObjectMeta, ObjectStore, ObjectStoreExt, PutMode,
    PutPayload,
};

use super::error::describe;
use super::exchange::Exchange;
use super::{
    Bucket, CreateOutcome, GetOutcome, ListEntry, ObjectData, Provider, StoreError, StoreKind,
    encryption, key,
};
use crate::runtime::event_loops::with_blocking_polls;
use crate::types::Timestamp;
use crate::types::encryption::EncryptionKey;

/// Maximum pages per listing, in case a store returns continuation tokens forever.
const LIST_PAGES_MAX: usize = 100_000;

/// The size from which the signature of an upload, a SHA-256 of its body, takes a millisecond or more.
const LONG_SIGNATURE_BYTES: usize = 512 << 10;

/// The maker of a client that writes under a customer's key; `None` if the key does not fit into a request.
pub(crate) type EncryptingClient =
    Box<dyn Fn(&EncryptionKey) -> Option<Arc<dyn ObjectStore>> + Send + Sync>;

/// The clients of one store.
#[cfg(feature = "cloud")]
pub(crate) struct Clients {
    /// Never retries.
    pub(crate) single_try_client: Arc<dyn ObjectStore>,
    /// Retries idempotent requests.
    pub(crate) retrying_client: Arc<dyn ObjectStore>,
    /// Lists by plain string prefix.
    pub(crate) paginated_client: Arc<dyn PaginatedListStore>,
    /// Absent if the store takes no customer's key.
    pub(crate) encrypting_client: Option<EncryptingClient>,
}

/// A bucket behind `object_store`.
pub struct ObjectBucket {
    /// Never retries.
    single_try_client: Arc<dyn ObjectStore>,
    /// Retries idempotent requests.
    retrying_client: Arc<dyn ObjectStore>,
    /// Lists by plain string prefix; absent in memory.
    paginated_client: Option<Arc<dyn PaginatedListStore>>,
    encrypting_client: Option<EncryptingClient>,
    /// Prefix of every key; empty or ending in `/`.
    root: String,
    kind: StoreKind,
    url: String,
    /// Whether any response has named a version.
    keeps_versions: AtomicBool,
}

impl ObjectBucket {
    /// Creates an empty in-memory bucket.
    pub fn memory() -> Self {
        let store: Arc<dyn ObjectStore> = Arc::new(InMemory::new());
        Self {
            single_try_client: store.clone(),
            retrying_client: store,
            paginated_client: None,
            encrypting_client: None,
            root: String::new(),
            kind: StoreKind::Memory,
            url: "memory://".to_owned(),
            keeps_versions: AtomicBool::new(false),
        }
    }

    /// Creates an HTTP bucket. `root` is empty or ends in `/`; `url` contains no secrets.
    #[cfg(feature = "cloud")]
    pub(super) fn http(clients: Clients, root: String, url: String) -> Self {
        Self {
            single_try_client: clients.single_try_client,
            retrying_client: clients.retrying_client,
            paginated_client: Some(clients.paginated_client),
            encrypting_client: clients.encrypting_client,
            root,
            kind: StoreKind::Http,
            url,
            keeps_versions: AtomicBool::new(false),
        }
    }

    /// Runs a call of a client, and notes what its response tells about the bucket.
    async fn send<T>(&self, call: impl Future<Output = T> + Send) -> (T, Exchange) {
        let (outcome, exchange) = Exchange::capture(call).await;
        if exchange.has_version {
            self.keeps_versions.store(true, Ordering::Relaxed);
        }
        (outcome, exchange)
    }

    /// Like `send`, for a call that signs `n_bytes`, which must not stall the other connections of an event loop.
    async fn upload<T>(
        &self,
        n_bytes: usize,
        call: impl Future<Output = T> + Send,
    ) -> (T, Exchange) {
        if self.kind == StoreKind::Http && n_bytes >= LONG_SIGNATURE_BYTES {
            with_blocking_polls(self.send(call)).await
        } else {
            self.send(call).await
        }
    }

    fn path(&self, operation: &'static str, key: &str) -> Result<Path, StoreError> {
        key::check(operation, key)?;
        Path::parse(format!("{}{key}", self.root))
            .map_err(|error| StoreError::determinate(operation, key, error))
    }

    /// The client for a write, if that has a customer's key. Memory is not at rest, and needs none.
    fn client_with_key(
        &self,
        operation: &'static str,
        key: &str,
    ) -> Result<Option<Arc<dyn ObjectStore>>, StoreError> {
        let Some(encryption_key) =
            encryption::current_key().filter(|_| self.kind == StoreKind::Http)
        else {
            return Ok(None);
        };
        let client = (self.encrypting_client.as_ref()).and_then(|make| make(&encryption_key));
        let reason = "this store cannot be given a key";
        client
            .map(Some)
            .ok_or_else(|| StoreError::key_refused(operation, key, reason))
    }

    async fn fetch(
        &self,
        operation: &'static str,
        key: &str,
        range: Option<Range<u64>>,
    ) -> Result<GetOutcome, StoreError> {
        let path = self.path(operation, key)?;
        let options = GetOptions {
            range: range.map(GetRange::Bounded),
            ..GetOptions::default()
        };
        let (reply, exchange) = self
            .send(self.retrying_client.get_opts(&path, options))
            .await;
        let outcome = match reply {
            Ok(reply) => match reply.bytes().await {
                // The response had started, so a failure while reading the body is not a rejection.
                Err(error) if !matches!(error, ObjectError::NotFound { .. }) => {
                    return Err(StoreError::indeterminate(operation, key, describe(&error)));
                }
                read => read,
            },
            Err(error) => Err(error),
        };
        let found_outcome = |bytes| {
            GetOutcome::Found(ObjectData {
                bytes,
                store_date: exchange.date,
            })
        };
        match outcome {
            Ok(bytes) => Ok(found_outcome(bytes)),
            Err(ObjectError::NotFound { .. }) => Ok(GetOutcome::Missing {
                store_date: exchange.date,
            }),
            Err(_) if exchange.is_past_end => Ok(found_outcome(Bytes::new())),
            Err(error) => Err(self.to_store_error(operation, key, &error, exchange)),
        }
    }

    /// Classifies the failure of a retryable operation.
    fn to_store_error(
        &self,
        operation: &'static str,
        key: &str,
        error: &ObjectError,
        exchange: Exchange,
    ) -> StoreError {
        let mut reason = describe(error);
        // S3 tells that an object is missing only to those who may list the bucket.
        if exchange.status == Some(403)
            && operation == "get"
            && key == "STORE"
            && self.provider() == Some(Provider::S3)
        {
            reason += "; besides `s3:GetObject`, the credentials need `s3:ListBucket`";
        }
        if exchange.is_key_refusal {
            StoreError::key_refused(operation, key, reason)
        } else if is_refused(error, exchange) {
            StoreError::determinate(operation, key, reason)
        } else {
            StoreError::Indeterminate {
                operation,
                key: key.to_owned(),
                reason,
                retry_after_ms: exchange.retry_after_ms,
                is_throttled: exchange.is_throttled,
            }
        }
    }

    async fn list_pages(
        &self,
        paginated_client: &dyn PaginatedListStore,
        prefix: &str,
        start_after: Option<&str>,
        limit: Option<usize>,
    ) -> Result<Vec<ListEntry>, StoreError> {
        let mut full_prefix = format!("{}{prefix}", self.root);
        // The Azure client drops a blob whose name equals the prefix, taking it for a directory.
        let is_prefix_shortened = self.provider() == Some(Provider::Azure)
            && !full_prefix.ends_with('/')
            && full_prefix.pop().is_some();
        let offset = start_after.map(|after| format!("{}{after}", self.root));
        let mut entries = Vec::new();
        let mut token = None;
        for _ in 0..LIST_PAGES_MAX {
            let page_size = limit.map(|limit| limit.saturating_sub(entries.len()).clamp(1, 1_000));
            let options = PaginatedListOptions {
                offset: offset.clone(),
                max_keys: page_size.filter(|_| !is_prefix_shortened),
                page_token: token,
                ..PaginatedListOptions::default()
            };
            let page = paginated_client.list_paginated(
                (!full_prefix.is_empty()).then_some(full_prefix.as_str()),
                options,
            );
            let (page, exchange) = self.send(page).await;
            let page =
                page.map_err(|error| self.to_store_error("list", prefix, &error, exchange))?;
            entries.extend(
                page.result
                    .objects
                    .into_iter()
                    .filter_map(|meta| self.to_list_entry(meta))
                    .filter(|entry| matches_listing(&entry.key, prefix, start_after)),
            );
            token = page.page_token;
            let is_limit_reached = limit.is_some_and(|limit| entries.len() >= limit);
            if token.is_none() || is_limit_reached {
                return Ok(entries);
            }
        }
        Err(StoreError::indeterminate(
            "list",
            prefix,
            format!("the listing did not end within {LIST_PAGES_MAX} pages"),
        ))
    }

    async fn list_stream(
        &self,
        prefix: &str,
        start_after: Option<&str>,
    ) -> Result<Vec<ListEntry>, StoreError> {
        let list_error = |error: ObjectError| StoreError::determinate("list", prefix, error);
        let (folder, _) = key::split_prefix(prefix);
        let folder =
            Path::parse(folder).map_err(|error| StoreError::determinate("list", prefix, error))?;
        let mut entries = Vec::new();
        let mut stream = self.retrying_client.list(Some(&folder));
        while let Some(meta) = stream.try_next().await.map_err(list_error)? {
            entries.extend(
                self.to_list_entry(meta)
                    .filter(|entry| matches_listing(&entry.key, prefix, start_after)),
            );
        }
        Ok(entries)
    }

    fn to_list_entry(&self, meta: ObjectMeta) -> Option<ListEntry> {
        let key = meta.location.as_ref().strip_prefix(&self.root)?;
        Some(ListEntry {
            key: key.to_owned(),
            size_bytes: meta.size,
            last_modified: Timestamp(meta.last_modified.timestamp_millis()),
        })
    }
}

#[async_trait]
impl Bucket for ObjectBucket {
    async fn create(&self, key: &str, bytes: Bytes) -> Result<CreateOutcome, StoreError> {
        let path = self.path("create", key)?;
        let client = self.client_with_key("create", key)?;
        let n_bytes = bytes.len();
        let put = client.as_ref().unwrap_or(&self.single_try_client).put_opts(
            &path,
            PutPayload::from_bytes(bytes),
            PutMode::Create.into(),
        );
        let (outcome, exchange) = self.upload(n_bytes, put).await;
        match outcome {
            Ok(_) => Ok(CreateOutcome::Created {
                store_date: exchange.date,
            }),
            Err(ObjectError::AlreadyExists { .. }) => Ok(CreateOutcome::Exists),
            Err(error) if exchange.is_key_refusal => {
                Err(self.to_store_error("create", key, &error, exchange))
            }
            Err(_) if exchange.status == Some(501) => Err(StoreError::no_put_if_absent(key)),
            Err(error) if !exchange.is_sent || is_refused(&error, exchange) => {
                Err(StoreError::determinate("create", key, describe(&error)))
            }
            // Includes 429, which some stores return to the loser of a race.
            Err(error) => Ok(CreateOutcome::Unknown(
                self.to_store_error("create", key, &error, exchange),
            )),
        }
    }

    async fn put(&self, key: &str, bytes: Bytes) -> Result<(), StoreError> {
        let path = self.path("put", key)?;
        let client = self.client_with_key("put", key)?;
        let n_bytes = bytes.len();
        let put = (client.as_ref().unwrap_or(&self.retrying_client))
            .put(&path, PutPayload::from_bytes(bytes));
        let (outcome, exchange) = self.upload(n_bytes, put).await;
        outcome.map_err(|error| self.to_store_error("put", key, &error, exchange))?;
        if client.is_some() && !exchange.is_encrypted {
            let reason = "the store ignores the request to encrypt";
            return Err(StoreError::key_refused("put", key, reason));
        }
        Ok(())
    }

    async fn get(&self, key: &str) -> Result<GetOutcome, StoreError> {
        self.fetch("get", key, None).await
    }

    async fn get_range(&self, key: &str, range: Range<u64>) -> Result<GetOutcome, StoreError> {
        if range.start >= range.end {
            // HEAD would not do: its 404 carries no error code.
            return Ok(self.get_range(key, 0..1).await?.map_bytes(|_| Bytes::new()));
        }
        if self.kind != StoreKind::Memory {
            return self.fetch("get_range", key, Some(range)).await;
        }
        // The memory store rejects a range past the end with an opaque error, and slicing is free.
        let whole_object = self.fetch("get_range", key, None).await?;
        Ok(whole_object.map_bytes(|bytes| {
            let n_bytes = bytes.len() as u64;
            let start = range.start.min(n_bytes) as usize;
            let end = range.end.min(n_bytes) as usize;
            bytes.slice(start..end)
        }))
    }

    async fn list(
        &self,
        prefix: &str,
        start_after: Option<&str>,
        limit: Option<usize>,
    ) -> Result<Vec<ListEntry>, StoreError> {
        key::check_prefix(prefix)?;
        if limit == Some(0) {
            return Ok(Vec::new());
        }
        let mut entries = match &self.paginated_client {
            Some(paginated_client) => {
                self.list_pages(&**paginated_client, prefix, start_after, limit)
                    .await?
            }
            None => self.list_stream(prefix, start_after).await?,
        };
        // Do not rely on the store's order.
        entries.sort_unstable_by(|a, b| a.key.as_bytes().cmp(b.key.as_bytes()));
        entries.truncate(limit.unwrap_or(usize::MAX));
        Ok(entries)
    }

    async fn delete(&self, key: &str) -> Result<(), StoreError> {
        let path = self.path("delete", key)?;
        let (outcome, exchange) = self.send(self.retrying_client.delete(&path)).await;
        match outcome {
            Ok(()) | Err(ObjectError::NotFound { .. }) => Ok(()),
            Err(error) => Err(self.to_store_error("delete", key, &error, exchange)),
        }
    }

    fn keeps_versions(&self) -> bool {
        self.keeps_versions.load(Ordering::Relaxed)
    }

    fn kind(&self) -> StoreKind {
        self.kind
    }

    fn url(&self) -> &str {
        &self.url
    }
}

impl fmt::Debug for ObjectBucket {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // The clients would print their whole configuration.
        f.debug_struct("ObjectBucket")
            .field("url", &self.url)
            .finish_non_exhaustive()
    }
}

/// Whether the store definitely rejected the request, so that a retry would fail too.
fn is_refused(error: &ObjectError, exchange: Exchange) -> bool {
    let is_refusal_kind = matches!(
        error,
        ObjectError::PermissionDenied { .. }
            | ObjectError::Unauthenticated { .. }
            | ObjectError::NotSupported { .. }
            | ObjectError::NotImplemented { .. }
            | ObjectError::InvalidPath { .. }
            | ObjectError::UnknownConfigurationKey { .. }
    );
    exchange.is_refusal || is_refusal_kind
}

/// Reapplies the listing filters, which some stores ignore.
fn matches_listing(key: &str, prefix: &str, start_after: Option<&str>) -> bool {
    key.starts_with(prefix) && start_after.is_none_or(|after| key > after)
}
