//! Open namespaces of this node: find, create on first write, close when idle or under memory pressure.

use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};

use bytes::Bytes;
use futures::FutureExt;
use tokio::sync::Mutex;
use uuid::Uuid;

use super::name;
use super::opening::{LOOKUP_ATTEMPTS_MAX, NamespaceLookup};
use super::{Attempt, Catalog};
use crate::error::{Code, Error, Result};
use crate::format::record::{self, Genesis, NameRecord};
use crate::format::{Effects, path, wal as codec};
use crate::lsm::{Checkpoint, Entry, Rotation, State, settings};
use crate::maintain;
use crate::namespace::{
    Log, Namespace, NodeState, Speculation, admit_creation, not_found, purge_marker_time,
};
use crate::store::{Ownership, StoreKind, create_once};
use crate::telemetry::Span;
use crate::types::encryption::EncryptionKey;
use crate::types::{NamespaceId, NamespaceName, WalSeq};
use crate::wal::{AppendStatus, Proof, Wal};

/// Approximate size of the records that create a namespace.
const CREATION_RECORDS_BYTES: usize = 4 << 10;

impl Catalog {
    fn open_lock(&self, name: &NamespaceName) -> Arc<Mutex<u64>> {
        let mut open_locks = self.open_locks.lock();
        open_locks.retain(|_, lock| lock.strong_count() > 0);
        if let Some(lock) = open_locks.get(name).and_then(Weak::upgrade) {
            return lock;
        }
        let lock = Arc::new(Mutex::new(0));
        open_locks.insert(name.clone(), Arc::downgrade(&lock));
        lock
    }

    /// The open handle of a name.
    pub(crate) fn get(&self, name: &NamespaceName) -> Option<Arc<Namespace>> {
        self.open.read().get(name).cloned()
    }

    /// Opens a name, or returns `None` if it is unbound. A cached handle may have been dropped on another node: the caller
    /// sees that in its log and tells `retry`. A handle whose key is revoked is closed, so no caller reads its cached view.
    pub(crate) async fn find(&self, name: &NamespaceName) -> Result<Option<Arc<Namespace>>> {
        let lookup = self.find_speculating::<()>(name, None).await?;
        Ok(lookup.map(|lookup| lookup.namespace))
    }

    /// Like `find`, and records any damage. Errors: also `NotFound` if the name is unbound.
    pub(crate) async fn require(&self, name: &NamespaceName) -> Result<Arc<Namespace>> {
        let lookup = self.find(name).await;
        self.shared
            .inspect_damage(lookup)?
            .ok_or_else(|| not_found(name))
    }

    /// Like `find`, but runs `work` speculatively while the namespace opens.
    pub(crate) async fn find_speculating<T: Send>(
        &self,
        name: &NamespaceName,
        work: Option<&dyn Speculation<T>>,
    ) -> Result<Option<NamespaceLookup<T>>> {
        if let Some(open) = self.get(name) {
            match open.check_key().await {
                Ok(()) => {
                    open.touch();
                    return Ok(Some(NamespaceLookup::open(open)));
                }
                // The log cannot be read either, so only the name can tell whether it has another incarnation by now.
                Err(error) if error.code() == Code::EncryptionKeyUnavailable => self.forget(&open),
                Err(error) => return Err(error),
            }
        }
        let last_earlier_lookup = self.n_lookups.load(Ordering::SeqCst);
        let mut last_unbound_lookup = self.open_lock(name).lock_owned().await;
        if let Some(open) = self.get(name) {
            return Ok(Some(NamespaceLookup::open(open)));
        }
        // A lookup answers all requests that arrived before it began.
        if *last_unbound_lookup > last_earlier_lookup {
            return Ok(None);
        }
        let lookup_number = self.n_lookups.fetch_add(1, Ordering::SeqCst) + 1;
        Ok(
            match Span::child("open")
                .scope(self.reopen_or_resolve(name, work))
                .await?
            {
                Ok(lookup) => {
                    self.register(Arc::clone(&lookup.namespace));
                    Some(lookup)
                }
                Err(_next_record) => {
                    *last_unbound_lookup = lookup_number;
                    None
                }
            },
        )
    }

    /// Like `resolve_live`, for a namespace that is to stay open.
    async fn reopen_or_resolve<T: Send>(
        &self,
        name: &NamespaceName,
        work: Option<&dyn Speculation<T>>,
    ) -> Result<std::result::Result<NamespaceLookup<T>, u64>> {
        match self.reopen(name, work).await {
            Some(lookup) => Ok(Ok(lookup)),
            None => self.resolve_live(name, work).await,
        }
    }

    /// Opens a name, or creates it empty.
    pub(crate) async fn find_or_create(&self, name: &NamespaceName) -> Result<Arc<Namespace>> {
        self.find_or_create_with(name, None).await
    }

    /// Like `find_or_create`. A namespace that it creates gets `key`.
    pub(crate) async fn find_or_create_with(
        &self,
        name: &NamespaceName,
        key: Option<&EncryptionKey>,
    ) -> Result<Arc<Namespace>> {
        if let Some(open) = self.get(name) {
            open.touch();
            return Ok(open);
        }
        let _guard = self.open_lock(name).lock_owned().await;
        for _ in 0..LOOKUP_ATTEMPTS_MAX {
            if let Some(open) = self.get(name) {
                return Ok(open);
            }
            match self.reopen_or_resolve::<()>(name, None).await? {
                Ok(lookup) => return Ok(self.register(lookup.namespace)),
                Err(next_record) => {
                    if let Some(key) = key {
                        self.shared.admit_key(name, key).boxed().await?;
                    }
                    admit_creation(name, next_record, true).await?;
                    let creation = self.create(name, next_record, key).boxed().await;
                    self.shared
                        .store_health
                        .writable
                        .record_outcome(&creation, CREATION_RECORDS_BYTES);
                    if let Some(creation) = creation? {
                        return Ok(self.register(creation));
                    }
                }
            }
        }
        Err(Error::unavailable(format!(
            "namespace `{name}` was created and dropped {LOOKUP_ATTEMPTS_MAX} times during this request"
        )))
    }

    /// All open namespaces, in order of names.
    pub(crate) fn open_namespaces(&self) -> Vec<Arc<Namespace>> {
        self.open.read().values().cloned().collect()
    }

    /// Returns the open handle of a name, or a temporary one. `None` if the name is unbound.
    pub(crate) async fn peek(&self, name: &NamespaceName) -> Result<Option<Arc<Namespace>>> {
        if let Some(open) = self.get(name) {
            return Ok(Some(open));
        }
        let lookup = self.resolve_live::<()>(name, None).await?.ok();
        Ok(lookup.map(|lookup| lookup.namespace))
    }

    /// Like `peek`, for the namespace that has the name now. Errors: also `NotFound` if the name is unbound.
    pub(crate) async fn peek_live(&self, name: &NamespaceName) -> Result<Arc<Namespace>> {
        let attempt = || async {
            let namespace = self.peek(name).await?.ok_or_else(|| not_found(name))?;
            let outcome = namespace.live_view().await.map(|_| Arc::clone(&namespace));
            Attempt::from_outcome(namespace, outcome)
        };
        self.retry(name, attempt).await
    }

    /// Closes the namespaces that await no flush and are unused for `idle_ms`, and returns their count.
    pub(crate) fn close_idle(&self, idle_ms: u64) -> u64 {
        let now = self.shared.clock.monotonic_ms();
        self.close_unused(|namespace| {
            namespace.waits_since_ms().is_none()
                && now.saturating_sub(namespace.used_at_ms()) >= idle_ms
        })
    }

    /// Closes the namespaces that are due and that no request or job uses, and returns their count.
    pub(super) fn close_unused(&self, is_due: impl Fn(&Namespace) -> bool) -> u64 {
        let mut open = self.open.write();
        let n_open_before = open.len();
        // A handle that only the registry holds is unused, and the lock keeps it so.
        open.retain(|_, namespace| {
            let is_closed = Arc::strong_count(namespace) == 1 && is_due(namespace);
            if is_closed {
                self.remember(namespace);
            }
            !is_closed
        });
        let n_closed = n_open_before - open.len();
        let metrics = &self.shared.metrics;
        metrics.namespace.open_namespaces.sub(n_closed as i64);
        metrics.namespace.closed_total.inc_by(n_closed as u64);
        n_closed as u64
    }

    /// Closes a handle whose incarnation was dropped, or whose key is revoked.
    pub(crate) fn forget(&self, namespace: &Arc<Namespace>) {
        let mut open = self.open.write();
        let is_same_handle = open
            .get(&namespace.name)
            .is_some_and(|registered| Arc::ptr_eq(registered, namespace));
        if is_same_handle {
            open.remove(&namespace.name);
            self.shared.metrics.namespace.open_namespaces.dec();
        }
    }

    pub(super) fn register(&self, namespace: Arc<Namespace>) -> Arc<Namespace> {
        self.evict_to_budget(&namespace.name);
        let view = namespace.view();
        maintain::start_upkeep(&namespace, &view);
        let handle = Arc::clone(&namespace);
        let previous_handle = self.open.write().insert(namespace.name.clone(), namespace);
        if previous_handle.is_none() {
            self.shared.metrics.namespace.open_namespaces.inc();
        }
        handle.report_backfills(&handle.view());
        handle
    }

    /// Closes the least recently used idle namespaces until the node's tails fit their budget and there is
    /// room for one more. Closing is free: nothing local is durable.
    fn evict_to_budget(&self, except: &NamespaceName) {
        let mut open = self.open.write();
        let mut tail_bytes: u64 = open.values().map(|ns| ns.view().tail.memory_bytes).sum();
        let options = &self.shared.options;
        let fits_budget = |tail_bytes: u64, n_open: usize| {
            tail_bytes <= options.node_tail_bytes && n_open < options.open_namespaces_max
        };
        if fits_budget(tail_bytes, open.len()) {
            return;
        }
        let mut idle_namespaces: Vec<_> = open
            .iter()
            .filter(|(name, ns)| *name != except && Arc::strong_count(ns) == 1)
            .map(|(name, ns)| (ns.used_at_ms(), name.clone()))
            .collect();
        idle_namespaces.sort();
        for (_, name) in idle_namespaces {
            if fits_budget(tail_bytes, open.len()) {
                break;
            }
            if let Some(closed) = open.remove(&name) {
                self.remember(&closed);
                tail_bytes = tail_bytes.saturating_sub(closed.view().tail.memory_bytes);
                let metrics = &self.shared.metrics.namespace;
                metrics.open_namespaces.dec();
                metrics.closed_total.inc();
            }
        }
    }

    /// Creates an incarnation, then the record that binds the name to it. Returns `None` if another node won the race. A
    /// crash in between leaves an unnamed incarnation.
    async fn create(
        &self,
        name: &NamespaceName,
        record: u64,
        key: Option<&EncryptionKey>,
    ) -> Result<Option<Arc<Namespace>>> {
        let bucket = &*self.shared.bucket;
        let id = NamespaceId(Uuid::from_u128(self.shared.entropy.next_u128()));
        let genesis = Genesis::new(name.to_string(), None, key.cloned());
        self.shared.keys.note(id, key);
        let bytes = Bytes::from(record::encode(&genesis));
        let genesis_key = path::genesis(id);
        let birth = create_once(bucket, &genesis_key, bytes);
        futures::future::try_join(birth, name::mark_live(bucket, name, record)).await?;
        let wal = self.shared.wal(id);
        let began_ms = self.shared.clock.monotonic_ms();
        let log = match key {
            None => begin_empty_log(&self.shared, &wal).await?,
            Some(key) => begin_encrypted_log(&self.shared, &wal, key).await?,
        };
        let create_record = NameRecord::Created { namespace: id };
        match name::put_record(bucket, name, record, create_record).await? {
            Ownership::Ours => {
                let state = Arc::clone(&log.state);
                let name_record = (name.clone(), record);
                let namespace =
                    Namespace::new(Arc::clone(&self.shared), name_record, wal, log, began_ms);
                // The namespace may never be flushed, and opening it without a hint takes two listings.
                if bucket.kind() == StoreKind::Http {
                    maintain::refresh_hint(&namespace, &state).await;
                }
                Ok(Some(namespace))
            }
            Ownership::Other(_) => {
                // No name will ever resolve to it. If this fails, an object or two leak.
                let marker_time = purge_marker_time(&log.state);
                self.shared.mark_dropped(id, Some(marker_time)).await?;
                Ok(None)
            }
        }
    }
}

/// Writes the first slot of an empty incarnation.
pub(super) async fn begin_empty_log(shared: &NodeState, wal: &Wal) -> Result<Log> {
    let rotation = shared.options.rotation;
    let entry = Entry::Init {
        created_at_ms: shared.clock.now().0,
        rotation: (rotation != Rotation::default()).then_some(rotation),
    };
    begin_log(wal, WalSeq(0), entry).await
}

/// Like [`begin_empty_log`], with a key. That is a setting, which only the entry of a fork brings along.
async fn begin_encrypted_log(shared: &NodeState, wal: &Wal, key: &EncryptionKey) -> Result<Log> {
    let rotation = shared.options.rotation;
    let mut checkpoint = Checkpoint::of(&State::initial(rotation), WalSeq(0));
    settings::set_encryption_key(&mut checkpoint.config, Some(key));
    let entry = Entry::Fork {
        rotation,
        parent: None,
        checkpoint,
    };
    begin_log(wal, WalSeq(0), entry).await
}

/// Writes the first slot of an incarnation, at the position after `seq`.
pub(super) async fn begin_log(wal: &Wal, seq: WalSeq, entry: Entry) -> Result<Log> {
    // The base state of an open without a manifest. The entry supplies the rest.
    let mut state = State::initial(Rotation::default());
    let mut proof = Proof::default();
    let mut body = codec::Body::encode(&entry, &Effects::default())?;
    match wal
        .append(
            &State {
                seq,
                ..state.clone()
            },
            &mut body,
            &mut proof,
        )
        .await?
    {
        AppendStatus::Committed(header) => {
            state.apply(&header, &entry)?;
            Ok(Log {
                proof,
                ..Log::flushed(Arc::new(state))
            })
        }
        AppendStatus::Lost | AppendStatus::Reopen => Err(Error::unavailable(format!(
            "new namespace {} was taken for abandoned before its log began: try again",
            wal.id()
        ))),
    }
}
