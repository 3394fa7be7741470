//! Calls for branches, copies, snapshots, merges, undos, versions and Iceberg tables. Each change runs to its end if the caller is cancelled.

use std::sync::Arc;

use super::iceberg::{self, IcebergOptions, IcebergTable};
use super::{
    Access, CopyReport, Erase, ErasureReport, Location, Merge, MergeReport, Source, Undo,
    UndoReport, Versions,
};
use crate::ThreadSafe;
use crate::boxed;
use crate::catalog::Catalog;
use crate::error::{Error, Result};
use crate::lsm::Snapshot;
use crate::lsm::checkpoint::{MERGE_BASE, is_merge_head};
use crate::maintain;
use crate::maintain::erasure::{ErasureProgress, check_unerased};
use crate::namespace::{Namespace, NodeState, snapshot_in};
use crate::query::request::Point;
use crate::telemetry::metrics::HistoryOperation;
use crate::types::NamespaceName;
use crate::types::document::RawValue;
use crate::types::encryption::Encryption;
use crate::types::id::validate_name;

/// The branches, snapshots and earlier states of namespaces.
#[derive(Debug, Clone, ThreadSafe)]
pub struct History {
    shared: Arc<NodeState>,
    catalog: Arc<Catalog>,
    includes_erased: bool,
}

impl History {
    pub(crate) fn new(catalog: &Arc<Catalog>) -> Self {
        Self {
            shared: Arc::clone(&catalog.shared),
            catalog: Arc::clone(catalog),
            includes_erased: false,
        }
    }

    /// Returns a handle whose restores and merges may, or may not, bring back erased documents.
    #[must_use]
    pub fn including_erased(&self, includes_erased: bool) -> Self {
        Self {
            includes_erased,
            ..self.clone()
        }
    }

    /// Creates `target` as a branch of `source` without copying data. Both are independent afterwards.
    ///
    /// Errors: `Conflict` if `target` exists; `NotFound` for `source`; `Unavailable`; `OutcomeUnknown`.
    #[boxed]
    pub async fn branch(
        &self,
        target: &NamespaceName,
        source: &NamespaceName,
    ) -> Result<CopyReport> {
        self.branch_with(target, source, None).await
    }

    /// Like `branch`, if `source` has `encryption`, which a branch inherits. Errors: also `InvalidRequest`.
    #[boxed]
    pub async fn branch_with(
        &self,
        target: &NamespaceName,
        source: &NamespaceName,
        encryption: Option<&Encryption>,
    ) -> Result<CopyReport> {
        let report = self.branch_at(target, source, None, encryption).await;
        self.count_operation(HistoryOperation::Branch, report)
    }

    async fn branch_at(
        &self,
        target: &NamespaceName,
        source: &NamespaceName,
        snapshot: Option<&str>,
        encryption: Option<&Encryption>,
    ) -> Result<CopyReport> {
        let branch = |source: Arc<Namespace>| {
            let (catalog, target, snapshot) = (
                Arc::clone(&self.catalog),
                target.clone(),
                snapshot.map(str::to_owned),
            );
            let (includes_erased, encryption) = (self.includes_erased, encryption.cloned());
            async move {
                if let Some(encryption) = &encryption {
                    source.check_encryption(encryption).await?;
                }
                if let Some(snapshot) = snapshot.as_deref().filter(|_| !includes_erased) {
                    let state = Arc::clone(&source.live_view().await?.state);
                    let seq = snapshot_in(&state, &source.name, snapshot)?.seq;
                    check_unerased(&source, &state, seq)?;
                }
                Ok(CopyReport::for_new_namespace(
                    &*catalog
                        .branch(&target, &source, snapshot.as_deref())
                        .await?,
                    0,
                ))
            }
        };
        self.catalog.with_namespace(source, branch).await
    }

    /// Creates `target` with its own copies of the files of `source`. Errors: as `branch`; `InvalidRequest` for the location.
    #[boxed]
    pub async fn copy(
        &self,
        target: &NamespaceName,
        source: &NamespaceName,
        location: &Location,
    ) -> Result<CopyReport> {
        self.copy_with(target, source, location, None).await
    }

    /// Like `copy`, under `encryption` instead of that of the source.
    #[boxed]
    pub async fn copy_with(
        &self,
        target: &NamespaceName,
        source: &NamespaceName,
        location: &Location,
        encryption: Option<&Encryption>,
    ) -> Result<CopyReport> {
        let copy = |source| {
            let (catalog, target) = (Arc::clone(&self.catalog), target.clone());
            let encryption = encryption.cloned();
            async move { super::copy_to_new(&catalog, &target, &source, encryption.as_ref()).await }
        };
        let report = async {
            match location.url(&self.shared.options.remote)? {
                None => {
                    self.catalog
                        .with_namespace(source, |namespace| copy(Source::Own(namespace)))
                        .await
                }
                url => {
                    let bucket = super::open_bucket(&self.shared, url, Access::Read).await?;
                    self.catalog
                        .detach(copy(Source::Remote(bucket, source.clone())))
                        .await
                }
            }
        };
        self.count_operation(HistoryOperation::Copy, report.await)
    }

    /// Names the current state, which then stays readable. Errors: `Conflict` if the name is taken; `InvalidRequest`; as `flush`.
    #[boxed]
    pub async fn create_snapshot(&self, name: &NamespaceName, snapshot: &str) -> Result<Snapshot> {
        validate_name("snapshot", snapshot)?;
        if snapshot == MERGE_BASE || is_merge_head(snapshot) {
            return Err(Error::invalid(format!(
                "snapshot name `{snapshot}` is reserved for merges: choose another"
            )));
        }
        let create = |namespace| {
            let snapshot = snapshot.to_owned();
            async move { maintain::create_snapshot(&namespace, &snapshot, false).await }
        };
        self.count_operation(
            HistoryOperation::Snapshot,
            self.catalog.with_namespace(name, create).await,
        )
    }

    /// Returns the name that the source of a branch had; `None` for any other namespace. Errors: `NotFound`, `Unavailable`.
    #[boxed]
    pub async fn branch_source(&self, name: &NamespaceName) -> Result<Option<NamespaceName>> {
        let view = self
            .catalog
            .with_namespace(name, |namespace| async move { namespace.live_view().await })
            .await?;
        let parent = view.state.parent.as_ref();
        parent
            .map(|parent| NamespaceName::parse(&parent.name))
            .transpose()
    }

    /// Lists the snapshots of a namespace, oldest first. Errors: `NotFound`, `Unavailable`.
    #[boxed]
    pub async fn snapshots(&self, name: &NamespaceName) -> Result<Vec<(String, Snapshot)>> {
        let view = self
            .catalog
            .with_namespace(name, |namespace| async move { namespace.live_view().await })
            .await?;
        let mut snapshots: Vec<_> = view
            .state
            .snapshots
            .iter()
            .map(|(name, snapshot)| (name.clone(), *snapshot))
            .collect();
        snapshots.sort_by_key(|(_, snapshot)| snapshot.seq);
        Ok(snapshots)
    }

    /// Deletes a snapshot. Errors: `NotFound`, `Unavailable`, `OutcomeUnknown`.
    #[boxed]
    pub async fn delete_snapshot(&self, name: &NamespaceName, snapshot: &str) -> Result<()> {
        validate_name("snapshot", snapshot)?;
        let delete = |namespace| {
            let snapshot = snapshot.to_owned();
            async move { maintain::delete_snapshot(&namespace, &snapshot).await }
        };
        self.catalog.with_namespace(name, delete).await
    }

    /// Restores a snapshot in place, in one commit, or as the new branch `target`. Errors: as `branch` and `write`.
    #[boxed]
    pub async fn restore_snapshot(
        &self,
        name: &NamespaceName,
        snapshot: &str,
        target: Option<&NamespaceName>,
    ) -> Result<CopyReport> {
        validate_name("snapshot", snapshot)?;
        let restore_in_place = |namespace| {
            let (snapshot, includes_erased) = (snapshot.to_owned(), self.includes_erased);
            async move { super::restore_snapshot(&namespace, &snapshot, includes_erased).await }
        };
        let report = match target.filter(|target| *target != name) {
            Some(target) => self.branch_at(target, name, Some(snapshot), None).await,
            None => self.catalog.with_namespace(name, restore_in_place).await,
        };
        self.count_operation(HistoryOperation::Restore, report)
    }

    /// Applies the changes of a branch to its source `name`.
    ///
    /// Errors: `Conflict` with code `merge_conflict`; `InvalidRequest`; `Gone` without a merge base; as `write`.
    #[boxed]
    pub async fn merge(&self, name: &NamespaceName, request: &Merge) -> Result<MergeReport> {
        let request = Merge {
            author: request.author.clone(),
            ..request.clone()
        };
        let report = async {
            let branch = self.catalog.open_live(&request.from).await?;
            let merge = |source: Arc<Namespace>| {
                let (branch, request) = (Arc::clone(&branch), request.clone());
                let includes_erased = self.includes_erased;
                async move {
                    let run = || super::merge(&source, &branch, &request, includes_erased);
                    let report = source.shared.with_memory_indexes(run).await;
                    report.inspect_err(|error| {
                        maintain::consider_repair(&source, error);
                        maintain::consider_repair(&branch, error);
                    })
                }
            };
            self.catalog.with_namespace(name, merge).await
        };
        self.count_operation(HistoryOperation::Merge, report.await)
    }

    /// Takes back writes and keeps later ones. Errors: `Gone` if the log does not reach back far enough; as `write`.
    #[boxed]
    pub async fn undo(&self, name: &NamespaceName, request: &Undo) -> Result<UndoReport> {
        let undo = |namespace: Arc<Namespace>| {
            let request = Undo {
                author: request.author.clone(),
                ..request.clone()
            };
            async move {
                let run = || super::undo(&namespace, &request);
                namespace.shared.with_memory_indexes(run).await
            }
        };
        self.count_operation(
            HistoryOperation::Undo,
            self.catalog.with_namespace(name, undo).await,
        )
    }

    /// Checks an erasure in the namespace that it names, and changes nothing. Errors: `InvalidRequest`, `NotFound`, `Unavailable`.
    #[boxed]
    pub async fn check_erasure(&self, name: &NamespaceName, request: &Erase) -> Result<()> {
        let check = |namespace| {
            let request = request.clone();
            async move { super::check_erasure(&namespace, &request).await }
        };
        self.catalog.with_namespace(name, check).await
    }

    /// Deletes documents, and removes them and all other deleted values from the files and the history of a namespace.
    ///
    /// Errors: `InvalidRequest`; as `write` and `compact`. Repeating an erasure that failed completes it.
    #[boxed]
    pub async fn erase(
        &self,
        name: &NamespaceName,
        request: &Erase,
        progress: &Arc<ErasureProgress>,
    ) -> Result<ErasureReport> {
        let erase = |namespace: Arc<Namespace>| {
            let request = Erase {
                author: request.author.clone(),
                ..request.clone()
            };
            let (catalog, progress) = (Arc::clone(&self.catalog), Arc::clone(progress));
            async move { super::erase(&catalog, &namespace, &request, &progress).await }
        };
        self.catalog.with_namespace(name, erase).await
    }

    /// Lists the last `limit` writes of a document. Reads the log from `since_point`, or all of it.
    ///
    /// Errors: `NotFound`, `InvalidRequest`, `Gone`, `Unavailable`. Cancel safe.
    #[boxed]
    pub async fn versions(
        &self,
        name: &NamespaceName,
        id: &RawValue,
        since_point: Option<&Point>,
        limit: usize,
    ) -> Result<Versions> {
        let _permit = self.shared.query_state.admission.acquire(name).await?;
        let namespace = self.catalog.open_live(name).await?;
        let run = || super::versions(&namespace, id, since_point, limit);
        self.shared
            .inspect_damage(self.shared.with_memory_indexes(run).await)
    }

    /// Stores Iceberg metadata for all writes acknowledged before this call. Its files stay for `retention.history` at least.
    ///
    /// Errors: `NotFound`; `InvalidRequest` for a table that readers would misread; `Unavailable`. Cancel safe.
    #[boxed]
    pub async fn iceberg_table(
        &self,
        name: &NamespaceName,
        options: IcebergOptions,
    ) -> Result<IcebergTable> {
        let load = |namespace| async move {
            let table = iceberg::load_table(&namespace, options).await;
            table.inspect_err(|error| maintain::consider_repair(&namespace, error))
        };
        self.catalog.with_namespace(name, load).await
    }

    /// Whether a copy from `location` reads the engine's own bucket.
    pub fn is_own(&self, location: &Location) -> bool {
        matches!(location.url(&self.shared.options.remote), Ok(None))
    }

    fn count_operation<T>(&self, operation: HistoryOperation, outcome: Result<T>) -> Result<T> {
        self.shared
            .metrics
            .history
            .count(operation, outcome.as_ref().err());
        outcome
    }
}
