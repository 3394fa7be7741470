//! The catalog: binds names to namespaces, and opens, creates, forks, deletes and reaps them.
//!
//! Owns: name records and the set of open namespaces. Must not know: queries, write requests.
//! Read `registry.rs` first, then `opening.rs`, `name.rs` and `lifecycle.rs`.

mod charge;
mod clearing;
mod fork;
mod level;
mod lifecycle;
mod listing;
pub(crate) mod name;
mod opening;
mod pager;
mod reap;
mod registry;
mod remains;
mod retire;
mod strays;

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::sync::{Arc, Weak};

use tokio::sync::Mutex as AsyncMutex;

use self::listing::DeletedNames;
use crate::error::{Code, Error, Result};
use crate::namespace::{Namespace, NodeState};
use crate::telemetry::metrics::usage::{Requests, Tally};
use crate::types::lock::{Mutex, RwLock};
use crate::types::{NamespaceName, Timestamp};

pub(crate) use self::charge::ModelCharge;
pub use self::listing::NamespacePage;
pub(crate) use self::listing::store_level;
pub use self::pager::NamePager;
pub use self::reap::ReapReport;
pub(crate) use self::reap::{birth_name, read_genesis};

/// Attempts per request when the name is concurrently dropped and recreated.
pub(crate) const NAME_ATTEMPTS_MAX: u32 = 4;

/// The names of a store, and the namespaces that this node has open.
#[derive(Debug)]
pub(crate) struct Catalog {
    pub(crate) shared: Arc<NodeState>,
    open: RwLock<BTreeMap<NamespaceName, Arc<Namespace>>>,
    /// Locks that serialize opens and creates. Keyed by name rather than hash, so that a hung open blocks no other
    /// namespace. The next open prunes unused entries. Each holds the number of the last lookup that found its name unbound.
    open_locks: Mutex<BTreeMap<NamespaceName, Weak<AsyncMutex<u64>>>>,
    /// The number of the last lookup that has begun.
    n_lookups: AtomicU64,
    /// Whether the reaper is running.
    is_reaping: AtomicBool,
    /// The salt of the copies of slots.
    started_at: Timestamp,
}

/// The outcome of one attempt at a request to a name.
pub(crate) enum Attempt<T> {
    Done(T),
    /// The open handle belongs to a dropped incarnation. The name may resolve to another.
    Dropped(Arc<Namespace>),
    /// The name's binding changed, or was repaired.
    Again,
}

impl<T> Attempt<T> {
    /// Classifies the outcome of an operation on `namespace`.
    pub(crate) fn from_outcome(namespace: Arc<Namespace>, outcome: Result<T>) -> Result<Self> {
        match outcome {
            Err(error) if error.code() == Code::NamespaceNotFound => Ok(Self::Dropped(namespace)),
            outcome => outcome.map(Self::Done),
        }
    }
}

impl Catalog {
    pub(crate) fn new(shared: Arc<NodeState>) -> Self {
        Self {
            started_at: shared.clock.now(),
            shared,
            open: RwLock::default(),
            open_locks: Mutex::default(),
            n_lookups: AtomicU64::new(0),
            is_reaping: AtomicBool::new(false),
        }
    }

    /// Opens the namespace that has a name now.
    pub(crate) async fn open_live(&self, name: &NamespaceName) -> Result<Arc<Namespace>> {
        self.with_namespace(name, |namespace| async move {
            namespace.live_view().await.map(|_| namespace)
        })
        .await
    }

    /// Runs `work` on the namespace of a name, again if its handle turns out to be dropped.
    pub(crate) async fn with_namespace<T: Send + 'static, F>(
        &self,
        name: &NamespaceName,
        work: impl Fn(Arc<Namespace>) -> F + Send + Sync,
    ) -> Result<T>
    where
        F: Future<Output = Result<T>> + Send + 'static,
    {
        let attempt = || async {
            let namespace = self.require(name).await?;
            let result = self.detach(work(Arc::clone(&namespace))).await;
            Attempt::from_outcome(namespace, result)
        };
        self.retry(name, attempt).await
    }

    /// Runs boxed `work` on its own task, which keeps the futures of its callers small.
    pub(crate) fn detach<T: Send + 'static>(
        &self,
        work: impl Future<Output = Result<T>> + Send + 'static,
    ) -> impl Future<Output = Result<T>> + Send + '_ {
        self.shared.run_detached(futures::FutureExt::boxed(work))
    }

    /// Lists live namespaces in order, `limit` of them after `start_after`. Errors: `Unavailable`. Cancel safe.
    pub(crate) async fn list(
        &self,
        prefix: &str,
        start_after: Option<&NamespaceName>,
        limit: usize,
    ) -> Result<NamespacePage> {
        pager::list_page(&self.shared, prefix, start_after, limit, DeletedNames::Skip).await
    }

    /// Begins a walk over the names with a prefix.
    pub(crate) fn names(&self, prefix: &str) -> NamePager {
        NamePager::new(&self.shared, prefix)
    }

    /// The number of a name's records: one for each creation and deletion. Opens nothing. Errors: `Unavailable`, `Corrupted`.
    pub(crate) async fn count_name_records(&self, name: &NamespaceName) -> Result<u64> {
        Ok(name::find_newest_record(&*self.shared.bucket, name)
            .await?
            .0)
    }

    /// Adds a request to its namespace's tally, if per-namespace metrics are enabled.
    pub(crate) fn tally(
        &self,
        name: &NamespaceName,
        kind: fn(&mut Requests) -> &mut Tally,
        seconds: f64,
        is_error: bool,
    ) {
        if self.shared.options.per_namespace_metrics
            && let Some(namespace) = self.get(name)
        {
            namespace.tally(kind, seconds, is_error);
        }
    }

    /// Repeats `attempt` until it is done, closing each handle that it finds dropped.
    ///
    /// Errors: those of `attempt`; `Unavailable` if the name keeps being rebound.
    pub(crate) async fn retry<T: Send, F>(
        &self,
        name: &NamespaceName,
        attempt: impl Fn() -> F + Send,
    ) -> Result<T>
    where
        F: Future<Output = Result<Attempt<T>>> + Send,
    {
        for _ in 0..NAME_ATTEMPTS_MAX {
            match attempt().await? {
                Attempt::Done(value) => return Ok(value),
                Attempt::Dropped(namespace) => self.forget(&namespace),
                Attempt::Again => {}
            }
        }
        Err(name_contended(name))
    }
}

fn name_contended(name: &NamespaceName) -> Error {
    Error::unavailable(format!(
        "namespace `{name}` was dropped and created {NAME_ATTEMPTS_MAX} times during this request"
    ))
    .with_retry_after_ms(1_000)
}
