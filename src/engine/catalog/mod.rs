//! The catalog: binds names to namespaces, and opens, creates, forks, deletes and reaps them.
//!
//! Owns: name records and the set of open namespaces. Must not know: queries, write requests.
//! Read `registry.rs` first, then `name.rs` and `lifecycle.rs`.

mod fork;
mod lifecycle;
pub(crate) mod name;
mod reap;
mod registry;
mod retire;
mod strays;

use std::collections::BTreeMap;
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, Weak};

use tokio::sync::Mutex as AsyncMutex;

use crate::error::{Code, Error, Result};
use crate::namespace::{Namespace, NodeState};
use crate::types::NamespaceName;
use crate::types::lock::{Mutex, RwLock};

pub use self::name::NamespacePage;
pub use self::reap::ReapReport;
pub(crate) use self::reap::birth_name;

/// Attempts per request when the name is concurrently dropped and recreated.
pub(crate) const NAME_ATTEMPTS_MAX: u32 = 4;

/// The names of a store, and the namespaces that this node has open.
#[derive(Debug)]
pub(crate) struct Catalog {
    pub(crate) shared: Arc<NodeState>,
    open: RwLock<BTreeMap<NamespaceName, Arc<Namespace>>>,
    /// Locks that serialize opens and creates. Keyed by name rather than hash, so that a hung open blocks no other
    /// namespace. The next open prunes unused entries.
    open_locks: Mutex<BTreeMap<NamespaceName, Weak<AsyncMutex<()>>>>,
    /// Whether the reaper is running.
    is_reaping: AtomicBool,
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
            shared,
            open: RwLock::default(),
            open_locks: Mutex::default(),
            is_reaping: AtomicBool::new(false),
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
