//! The guard that a caller puts on the creation of namespaces.
//!
//! The guard is task-local, so that it holds for every call that binds a name, also one that outlives its request.

use std::sync::Arc;

use futures::future::BoxFuture;

use crate::error::Result;
use crate::types::NamespaceName;

tokio::task_local! {
    static GUARD: Option<Arc<dyn CreationGuard>>;
}

/// A namespace that is about to be created or undeleted.
#[derive(Debug, Clone, Copy)]
pub struct Creation<'a> {
    /// The name.
    pub name: &'a NamespaceName,
    /// The number of the name record that will bind it.
    pub record: u64,
    /// Whether the record is written next. A branch or copy also asks before its work, which may still fail.
    pub is_final: bool,
}

/// A check that may refuse the creation of a namespace.
pub trait CreationGuard: Send + Sync {
    /// Decides on a creation. Must not open the name, which may be locked.
    fn admit<'a>(&'a self, creation: Creation<'a>) -> BoxFuture<'a, Result<()>>;
}

/// Runs `work` under a guard, or under none.
pub fn with_creation_guard<F: Future>(
    guard: Option<Arc<dyn CreationGuard>>,
    work: F,
) -> impl Future<Output = F::Output> {
    GUARD.scope(guard, work)
}

fn current() -> Option<Arc<dyn CreationGuard>> {
    GUARD.try_with(Clone::clone).ok().flatten()
}

/// Carries the current guard into work for another task.
pub(crate) fn inherit_creation_guard<F: Future>(work: F) -> impl Future<Output = F::Output> {
    with_creation_guard(current(), work)
}

/// Asks the current guard, if there is one. Errors: the guard's.
pub(crate) async fn admit_creation(
    name: &NamespaceName,
    record: u64,
    is_final: bool,
) -> Result<()> {
    match current() {
        Some(guard) => {
            guard
                .admit(Creation {
                    name,
                    record,
                    is_final,
                })
                .await
        }
        None => Ok(()),
    }
}
