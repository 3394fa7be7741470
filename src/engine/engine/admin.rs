//! Calls for operators: garbage collection, the cache and repairs.

use std::sync::Arc;

use crate::ThreadSafe;
use crate::boxed;
use crate::catalog::Catalog;
use crate::catalog::{ReapReport, store_level};
use crate::error::{Error, Result};
use crate::format::retention::RetentionPeriod;
use crate::history::ErasureReport;
use crate::lsm::state::Lifecycle;
use crate::maintain::erasure::note_announcement;
use crate::maintain::{self, GcReport};
use crate::namespace::NodeState;
use crate::namespace::not_found;
use crate::query::request::Consistency;
use crate::read;
use crate::repair;
use crate::rows::RowSum;
use crate::types::{NamespaceId, NamespaceName, Timestamp, WalSeq};

/// The calls of operators.
#[derive(Debug, Clone, ThreadSafe)]
pub struct Admin {
    shared: Arc<NodeState>,
    catalog: Arc<Catalog>,
}

impl Admin {
    pub(crate) fn new(catalog: &Arc<Catalog>) -> Self {
        Self {
            shared: Arc::clone(&catalog.shared),
            catalog: Arc::clone(catalog),
        }
    }

    /// Schedules a flush within seconds for a client waiting for an up-to-date index. Does nothing if the namespace is not
    /// open on this node.
    pub fn bring_up_to_date(&self, name: &NamespaceName) {
        if let Some(namespace) = self.catalog.get(name) {
            maintain::flush_for_status_poll(&namespace);
        }
    }

    /// Deletes a namespace's unreferenced objects, or only reports them with `dry_run`. Call again while the report
    /// [has a backlog](GcReport::has_backlog), unless it is a dry run, which lists all garbage.
    ///
    /// Errors: `NotFound`, `Unavailable`; `Corrupted` naming an unreadable manifest. Live objects are never deleted. Cancel
    /// safe: a started pass continues.
    #[boxed]
    pub async fn collect(&self, name: &NamespaceName, dry_run: bool) -> Result<GcReport> {
        let collect = |namespace| async move { maintain::collect(&namespace, dry_run).await };
        self.catalog.with_namespace(name, collect).await
    }

    /// The length of a period that this node obeys, milliseconds. Errors: `Unavailable`.
    #[boxed]
    pub async fn retention_ms(&self, period: RetentionPeriod) -> Result<u64> {
        self.shared.retention_ms(period).await
    }

    /// Like [`Self::retention_ms`], as this node last saw the bucket's record.
    pub fn known_retention_ms(&self, period: RetentionPeriod) -> u64 {
        self.shared.known_retention_ms(period)
    }

    /// The length of a period that the bucket records, if any. Errors: `Unavailable`.
    #[boxed]
    pub async fn recorded_retention_ms(&self, period: RetentionPeriod) -> Result<Option<u64>> {
        self.shared.recorded_retention_ms(period).await
    }

    /// Records the length of a period, also if that shortens it. Errors: `Unavailable`.
    #[boxed]
    pub async fn set_retention(&self, period: RetentionPeriod, length_ms: u64) -> Result<()> {
        self.shared.set_retention(period, length_ms).await
    }

    /// The format level that the bucket records. Errors: `Unavailable`, `Corrupted`.
    #[boxed]
    pub async fn format_level(&self) -> Result<u16> {
        store_level(&*self.shared.bucket).await
    }

    /// Raises the bucket to this node's format level, after which no older build starts on it. Returns the bucket's level.
    ///
    /// Errors: `InvalidRequest` while an older server runs; `Unavailable`; `Corrupted`.
    #[boxed]
    pub async fn raise_format_level(&self) -> Result<u16> {
        self.catalog.raise_format_level().await
    }

    /// A time that both the store's clock and this node's have reached. Errors: `Unavailable`.
    #[boxed]
    pub async fn confirmed_time(&self) -> Result<Timestamp> {
        self.shared.confirmed_time().await
    }

    /// Evicts the files of a namespace from the cache, memory and disk: the next query reads them from the store.
    ///
    /// Errors: `NotFound`, `Unavailable`.
    #[boxed]
    pub async fn evict(&self, name: &NamespaceName) -> Result<()> {
        let namespace = self.catalog.require(name).await?;
        self.shared.evict(name, &namespace.view());
        self.shared.query_state.results.evict(namespace.id());
        Ok(())
    }

    /// Empties the caches if they predate the erasure with this number, or are as old as its deadline allows. Errors: `Unavailable`.
    #[boxed]
    pub async fn clear_caches_if_due(&self, last_erasure: u64) -> Result<()> {
        self.catalog.clear_caches_if_due(last_erasure).await
    }

    /// Notes that entry `access_seq` of the access log has told all servers to empty their caches after an erasure, so that the next
    /// erasure need not, unless its namespace changes.
    #[boxed]
    pub async fn note_announcement(&self, report: &ErasureReport, access_seq: u64) {
        for erased in &report.namespaces {
            let note = |namespace| {
                let work = erased.rewritten.clone();
                async move { note_announcement(&namespace, &work, access_seq).await }
            };
            // The erasure is complete. Without the note, the next one only empties the caches again.
            if let Err(error) = self.catalog.with_namespace(&erased.name, note).await {
                tracing::warn!(namespace = %erased.name, error = %error.chain(), "end of an erasure was not noted in its namespace");
            }
        }
    }

    /// Checksums all documents with a full scan. Flushes and merges preserve the sum. Errors: as `query`.
    #[boxed]
    pub async fn row_sum(&self, name: &NamespaceName) -> Result<(WalSeq, RowSum)> {
        let namespace = self.catalog.open_live(name).await?;
        let view = namespace.view_at(Consistency::Strong).await?;
        if view.state.life != Lifecycle::Live {
            return Err(not_found(name));
        }
        let sum = read::row_sum(&namespace, &view).await;
        Ok((view.seq, self.shared.inspect_damage(sum)?))
    }

    /// Removes namespaces whose grace period is over, oldest first.
    ///
    /// With `dry_run`, only counts. Failed removals are logged and left for the next pass. Errors: `Unavailable` if the
    /// markers cannot be listed. Cancel safe.
    #[boxed]
    pub async fn reap(&self, dry_run: bool) -> Result<ReapReport> {
        self.catalog.reap(dry_run).await
    }

    /// Like `reap`, and also returns the failed removals.
    #[boxed]
    pub async fn reap_with_failures(
        &self,
        dry_run: bool,
    ) -> Result<(ReapReport, Vec<(NamespaceId, Error)>)> {
        self.catalog.reap_with_failures(dry_run).await
    }

    /// Marks strays for the next `reap`, or with `dry_run` only counts them. Errors: `Unavailable`; `Corrupted` naming an
    /// object that cannot be read. Cancel safe.
    #[boxed]
    pub async fn mark_strays(&self, dry_run: bool) -> Result<u64> {
        self.catalog.mark_strays(dry_run).await
    }

    /// The number of a name's records: one for each creation and deletion. Opens nothing. Errors: `Unavailable`, `Corrupted`.
    #[boxed]
    pub async fn count_name_records(&self, name: &NamespaceName) -> Result<u64> {
        self.catalog.count_name_records(name).await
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
