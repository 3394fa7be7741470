//! Polls of a namespace, for the followers of its change feed and for queries that wait for a position.

use std::sync::Arc;

use super::Engine;
use crate::boxed;
use crate::catalog::Attempt;
use crate::error::Result;
use crate::query::request::AsOf;
use crate::types::NamespaceName;
use crate::types::position::Positions;

/// The progress of a namespace. While it stays the same, no query has another result.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Progress {
    /// The newest state.
    pub position: AsOf,
    /// The documents of that state that have expired by now.
    pub n_expired: u64,
}

impl Progress {
    /// The interval between the polls of a change feed, milliseconds. Each is one request to the store, for all feeds of the
    /// namespace.
    pub const POLL_MS: u64 = 250;

    /// Returns whether documents may have expired since `last_progress`, which changes results without a commit.
    pub fn has_new_expiry(self, last_progress: Option<Self>) -> bool {
        self.n_expired > 0 && last_progress != Some(self)
    }
}

impl Engine {
    /// The namespace's positions in its sources, at its next poll. Errors and cancel safety: as [`watch`](Self::watch).
    #[boxed]
    pub async fn watch_positions(
        &self,
        name: &NamespaceName,
        interval_ms: u64,
    ) -> Result<Arc<Positions>> {
        let attempt = || async {
            let namespace = self.catalog.require(name).await?;
            let view = self
                .shared
                .inspect_damage(namespace.next_poll(interval_ms).await);
            Attempt::from_outcome(
                namespace,
                view.map(|view| Arc::clone(&view.state.positions)),
            )
        };
        self.catalog.retry(name, attempt).await
    }

    /// Waits for the namespace's next poll, at most `interval_ms` away. All who wait share its request to the store, and it counts
    /// as no query.
    ///
    /// Errors: `NotFound`, `Unavailable`, `Corrupted`. Cancel safe.
    #[boxed]
    pub async fn watch(&self, name: &NamespaceName, interval_ms: u64) -> Result<Progress> {
        let attempt = || async {
            let namespace = self.catalog.require(name).await?;
            let progress = async {
                let view = namespace.next_poll(interval_ms).await?;
                let visibility = namespace
                    .visibility(&view, namespace.cutoffs(&view))
                    .await?;
                Ok(Progress {
                    position: AsOf {
                        seq: view.seq,
                        namespace: Some(namespace.id()),
                    },
                    n_expired: visibility.expired,
                })
            };
            let progress = self.shared.inspect_damage(progress.await);
            Attempt::from_outcome(namespace, progress)
        };
        self.catalog.retry(name, attempt).await
    }
}
