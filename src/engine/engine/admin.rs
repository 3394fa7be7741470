//! Calls for operators: flushes, garbage collection, the cache and repairs.

use super::Engine;
use crate::boxed;
use crate::error::Result;
use crate::lsm::state::Lifecycle;
use crate::maintain::{self, FlushOutcome, GcReport};
use crate::namespace::{WarmProgress, not_found};
use crate::query::request::Consistency;
use crate::read;
use crate::repair;
use crate::rows::RowSum;
use crate::types::{NamespaceName, WalSeq};

impl Engine {
    /// Flushes all writes acknowledged before this call and waits for completion.
    ///
    /// Errors: `NotFound`, `Unavailable`, `OutcomeUnknown`; no documents are lost. Cancel safe: a started flush continues.
    #[boxed]
    pub async fn flush(&self, name: &NamespaceName) -> Result<FlushOutcome> {
        let flush = |namespace| async move { maintain::flush(&namespace).await };
        self.with_namespace(name, flush).await
    }

    /// Schedules a flush within seconds for a client waiting for an up-to-date index. Does nothing if the namespace is not
    /// open on this node.
    pub fn bring_up_to_date(&self, name: &NamespaceName) {
        if let Some(namespace) = self.catalog.get(name) {
            maintain::flush_for_status_poll(&namespace);
        }
    }

    /// Deletes a namespace's unreferenced objects, or only reports them with `dry_run`.
    ///
    /// Errors: `NotFound`, `Unavailable`; `Corrupted` naming an unreadable manifest. Live objects are never deleted. Cancel
    /// safe: a started pass continues.
    #[boxed]
    pub async fn collect(&self, name: &NamespaceName, dry_run: bool) -> Result<GcReport> {
        let collect = |namespace| async move { maintain::collect(&namespace, dry_run).await };
        self.with_namespace(name, collect).await
    }

    /// Starts loading a namespace's files into the cache, as far as they fit, and reports progress. Returns once the newest
    /// state is in memory. Call it again to poll.
    ///
    /// Errors: `NotFound`, `Unavailable`. Cancel safe: a started pass continues.
    #[boxed]
    pub async fn warm(&self, name: &NamespaceName) -> Result<WarmProgress> {
        // Check that the namespace exists, and open it.
        self.describe(name).await?;
        let namespace = self.catalog.require(name).await?;
        Ok(self.warm_everywhere(&namespace))
    }

    /// Evicts the files of a namespace from the cache, memory and disk: the next query reads them from the store.
    ///
    /// Errors: `NotFound`, `Unavailable`.
    #[boxed]
    pub async fn evict(&self, name: &NamespaceName) -> Result<()> {
        let namespace = self.catalog.require(name).await?;
        self.shared.evict(name, &namespace.view());
        self.shared.results.evict(namespace.id());
        Ok(())
    }

    /// Checksums all documents with a full scan. Flushes and merges preserve the sum. Errors: as `query`.
    #[boxed]
    pub async fn row_sum(&self, name: &NamespaceName) -> Result<(WalSeq, RowSum)> {
        let namespace = self.open_live(name).await?;
        let view = namespace.view_at(Consistency::Strong).await?;
        if view.state.life != Lifecycle::Live {
            return Err(not_found(name));
        }
        let sum = read::row_sum(&namespace, &view).await;
        Ok((view.seq, self.shared.inspect_damage(sum)?))
    }

    /// Rebuilds the index file at key `index` if it is corrupt and still referenced. Returns whether it did. Errors:
    /// `Corrupted` if the documents are corrupt too, `NotFound`, `Unavailable`, `OutcomeUnknown`.
    #[boxed]
    pub async fn rebuild_index(&self, name: &NamespaceName, index: &str) -> Result<bool> {
        repair::rebuild_index(&self.catalog, name, index).await
    }

    /// Writes the newest state's manifest and its advisory copies. Errors: `NotFound`, `Unavailable`; `Corrupted` if the
    /// state is unreadable. Cancel safe: it may still be written.
    #[boxed]
    pub async fn write_manifest(&self, name: &NamespaceName) -> Result<()> {
        repair::write_manifest(&self.catalog, name).await
    }

    /// Discards corrupt and missing log slots so that the namespace can be served again. Returns their keys.
    ///
    /// Errors: `Corrupted` naming another unreadable object; `NotFound`; `Unavailable`. Cancel safe: each slot is replaced
    /// atomically.
    #[boxed]
    pub async fn accept_loss(&self, name: &NamespaceName) -> Result<Vec<String>> {
        repair::accept_loss(&self.catalog, name).await
    }
}
