//! Makes a node forget erased values: empties its caches, and replaces the tails of its open namespaces.

use std::collections::BTreeSet;
use std::sync::Arc;

use futures::stream::{self, StreamExt};

use super::Catalog;
use crate::boxed;
use crate::error::{Code, Result};
use crate::maintain::erasure::{ErasureWork, earlier_announcement, family_hash};
use crate::namespace::Namespace;
use crate::runtime::clock::within_ms;

/// Namespaces that catch up at once.
const CATCH_UP_CONCURRENCY: usize = 32;
/// The time for all of them, milliseconds. A request or the reader of the access log waits for it.
const CATCH_UP_TIMEOUT_MS: u64 = 2_000;

impl Catalog {
    /// Empties the caches if they predate the erasure with this number, or are as old as the deadline allows. Errors: `Unavailable`.
    #[boxed]
    pub(crate) async fn clear_caches_if_due(&self, last_erasure: u64) -> Result<()> {
        if self.shared.clear_caches_if_due(last_erasure).await? {
            self.replace_stale_tails().await;
        }
        Ok(())
    }

    /// Ends an erasure by emptying the caches, unless it was idle in all its targets. Sets `is_idle` and `family_hash` of each.
    ///
    /// `family` has all related namespaces, the targets included. Errors: `Unavailable`.
    #[boxed]
    pub(crate) async fn clear_caches_after_erasure(
        &self,
        targets: Vec<(&Arc<Namespace>, &mut ErasureWork)>,
        family: Vec<&Arc<Namespace>>,
    ) -> Result<()> {
        let hash = family_hash(&family);
        let mut is_idle = true;
        let mut last_erasure = 0;
        for (target, work) in targets {
            work.family_hash = hash;
            match earlier_announcement(target, work) {
                Some(announcement) => {
                    work.is_idle = true;
                    last_erasure = last_erasure.max(announcement.access_seq);
                }
                None => is_idle = false,
            }
        }
        if is_idle {
            // A library does not follow the access log, and so has missed that announcement.
            return self.clear_caches_if_due(last_erasure).await;
        }
        self.shared.clear_caches().await?;
        self.replace_stale_tails().await;
        Ok(())
    }

    /// Catches up with the logs of the open namespaces, and closes the unused ones for which that fails.
    ///
    /// A namespace that stays open without having caught up does so before its next query or commit.
    async fn replace_stale_tails(&self) {
        let namespaces = self.open_namespaces();
        let mut stale_ids: BTreeSet<_> = namespaces.iter().map(|open| open.id()).collect();
        let catch_up = |namespace: Arc<Namespace>| async move {
            let outcome = namespace.live_view().await;
            (namespace, outcome)
        };
        let catch_up_all = async {
            let mut outcomes = stream::iter(namespaces)
                .map(catch_up)
                .buffer_unordered(CATCH_UP_CONCURRENCY);
            while let Some((namespace, outcome)) = outcomes.next().await {
                match outcome {
                    Ok(_) => {
                        stale_ids.remove(&namespace.id());
                    }
                    Err(error) if error.code() == Code::NamespaceNotFound => {
                        self.forget(&namespace);
                    }
                    // The next request meets the error again, and reports it.
                    Err(_) => {}
                }
            }
        };
        within_ms(CATCH_UP_TIMEOUT_MS, catch_up_all).await;
        self.close_unused(|namespace| stale_ids.contains(&namespace.id()));
    }
}
