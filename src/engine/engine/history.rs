//! Calls for branches, copies, snapshots, merges, undos and versions. Each change runs to its end if the caller is cancelled.

use std::sync::Arc;

use super::Engine;
use crate::boxed;
use crate::catalog::Attempt;
use crate::error::{Error, Result};
use crate::history::{
    self, Access, CopyReport, Location, Merge, MergeReport, Source, Undo, UndoReport, Versions,
};
use crate::lsm::Snapshot;
use crate::lsm::checkpoint::{MERGE_BASE, is_merge_head};
use crate::maintain;
use crate::namespace::Namespace;
use crate::query::request::Point;
use crate::telemetry::metrics::HistoryOperation;
use crate::types::NamespaceName;
use crate::types::document::RawValue;
use crate::types::id::validate_name;

impl Engine {
    /// Creates `target` as a branch of `source` without copying data. Both are independent afterwards.
    ///
    /// Errors: `Conflict` if `target` exists; `NotFound` for `source`; `Unavailable`; `OutcomeUnknown`.
    #[boxed]
    pub async fn branch(
        &self,
        target: &NamespaceName,
        source: &NamespaceName,
    ) -> Result<CopyReport> {
        let report = self.branch_at(target, source, None).await;
        self.count_operation(HistoryOperation::Branch, report)
    }

    async fn branch_at(
        &self,
        target: &NamespaceName,
        source: &NamespaceName,
        snapshot: Option<&str>,
    ) -> Result<CopyReport> {
        let branch = |source| {
            let (catalog, target, snapshot) = (
                Arc::clone(&self.catalog),
                target.clone(),
                snapshot.map(str::to_owned),
            );
            async move {
                Ok(CopyReport::for_new_namespace(
                    &*catalog
                        .branch(&target, &source, snapshot.as_deref())
                        .await?,
                    0,
                ))
            }
        };
        self.with_namespace(source, branch).await
    }

    /// Creates `target` with its own copies of the files of `source`. Errors: as `branch`; `InvalidRequest` for the location.
    #[boxed]
    pub async fn copy(
        &self,
        target: &NamespaceName,
        source: &NamespaceName,
        location: &Location,
    ) -> Result<CopyReport> {
        let copy = |source| {
            let (catalog, target) = (Arc::clone(&self.catalog), target.clone());
            async move { history::copy_to_new(&catalog, &target, &source).await }
        };
        let report = async {
            match location.url(&self.shared.options.remote)? {
                None => {
                    self.with_namespace(source, |namespace| copy(Source::Own(namespace)))
                        .await
                }
                url => {
                    let bucket = history::open_bucket(&self.shared, url, Access::Read).await?;
                    self.detach(copy(Source::Remote(bucket, source.clone())))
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
            self.with_namespace(name, create).await,
        )
    }

    /// Returns the name that the source of a branch had; `None` for any other namespace. Errors: `NotFound`, `Unavailable`.
    #[boxed]
    pub async fn branch_source(&self, name: &NamespaceName) -> Result<Option<NamespaceName>> {
        let view = self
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
        self.with_namespace(name, delete).await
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
            let snapshot = snapshot.to_owned();
            async move { history::restore_snapshot(&namespace, &snapshot).await }
        };
        let report = match target.filter(|target| *target != name) {
            Some(target) => self.branch_at(target, name, Some(snapshot)).await,
            None => self.with_namespace(name, restore_in_place).await,
        };
        self.count_operation(HistoryOperation::Restore, report)
    }

    /// Applies the changes of a branch to its source `name`.
    ///
    /// Errors: `Conflict` with code `merge_conflict`; `InvalidRequest`; `Gone` without a merge base; as `write`.
    #[boxed]
    pub async fn merge(&self, name: &NamespaceName, request: &Merge) -> Result<MergeReport> {
        let request = Merge {
            author: self.author(request.author.as_ref()),
            ..request.clone()
        };
        let report = async {
            let branch = self.open_live(&request.from).await?;
            let merge = |source: Arc<Namespace>| {
                let (branch, request) = (Arc::clone(&branch), request.clone());
                async move {
                    let run = || history::merge(&source, &branch, &request);
                    let report = source.shared.with_memory_indexes(run).await;
                    report.inspect_err(|error| {
                        maintain::consider_repair(&source, error);
                        maintain::consider_repair(&branch, error);
                    })
                }
            };
            self.with_namespace(name, merge).await
        };
        self.count_operation(HistoryOperation::Merge, report.await)
    }

    /// Takes back writes and keeps later ones. Errors: `Gone` if the log does not reach back far enough; as `write`.
    #[boxed]
    pub async fn undo(&self, name: &NamespaceName, request: &Undo) -> Result<UndoReport> {
        let undo = |namespace: Arc<Namespace>| {
            let request = Undo {
                author: self.author(request.author.as_ref()),
                ..request.clone()
            };
            async move {
                let run = || history::undo(&namespace, &request);
                namespace.shared.with_memory_indexes(run).await
            }
        };
        self.count_operation(
            HistoryOperation::Undo,
            self.with_namespace(name, undo).await,
        )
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
        let _permit = self.shared.admission.acquire(name).await?;
        let namespace = self.open_live(name).await?;
        let run = || history::versions(&namespace, id, since_point, limit);
        self.shared
            .inspect_damage(self.shared.with_memory_indexes(run).await)
    }

    /// Opens the namespace that has a name now.
    pub(super) async fn open_live(&self, name: &NamespaceName) -> Result<Arc<Namespace>> {
        self.with_namespace(name, |namespace| async move {
            namespace.live_view().await.map(|_| namespace)
        })
        .await
    }

    /// Runs `work` on the namespace of a name, again if its handle turns out to be dropped.
    pub(super) async fn with_namespace<T: Send + 'static, F>(
        &self,
        name: &NamespaceName,
        work: impl Fn(Arc<Namespace>) -> F + Send + Sync,
    ) -> Result<T>
    where
        F: Future<Output = Result<T>> + Send + 'static,
    {
        let attempt = || async {
            let namespace = self.catalog.require(name).await?;
            let result = self.detach(work(Arc::clone(&namespace))).await;
            Attempt::from_outcome(namespace, result)
        };
        self.catalog.retry(name, attempt).await
    }

    /// Runs boxed `work` on its own task, which keeps the futures of its callers small.
    pub(super) fn detach<T: Send + 'static>(
        &self,
        work: impl Future<Output = Result<T>> + Send + 'static,
    ) -> impl Future<Output = Result<T>> + Send + '_ {
        self.shared.run_detached(futures::FutureExt::boxed(work))
    }

    fn author(&self, key: Option<&Arc<str>>) -> Option<Arc<str>> {
        key.filter(|_| self.shared.options.records_authors())
            .cloned()
    }

    fn count_operation<T>(&self, operation: HistoryOperation, outcome: Result<T>) -> Result<T> {
        self.shared
            .metrics
            .history
            .count(operation, outcome.as_ref().err());
        outcome
    }
}
