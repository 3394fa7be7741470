//! The history of a namespace: branches, copies, merges, snapshots, undos and the versions of a document.

use std::sync::Arc;

use super::Filter;
use super::document::Literal;
use super::handle::Namespace;
use super::validate::{check_points, check_range};
use crate::engine::{
    CopyReport, Erase, ErasureReport, Location, Merge, MergeReport, OnConflict, Snapshot, Undo,
    UndoReport, Versions,
};
use crate::error::Result;
use crate::query::request::Point;
use crate::types::NamespaceName;
use crate::types::id::validate_name;
use crate::types::limits::VERSIONS_MAX;

impl Namespace {
    /// Creates this namespace as a branch of `source`, without copying data. Both are independent afterwards.
    ///
    /// Errors: `Conflict` if this namespace exists.
    pub async fn branch_from(&self, source: &str) -> Result<CopyReport> {
        let (engine, name) = self.target()?;
        let source = NamespaceName::parse(source)?;
        self.guarded(engine.history().branch(&name, &source)).await
    }

    /// Creates this namespace with its own copies of the files of `source`. The option `remote.allowed_urls` must allow another
    /// bucket.
    ///
    /// Errors: `Conflict` if this namespace exists.
    pub async fn copy_from(&self, source: &str, location: Location) -> Result<CopyReport> {
        let (engine, name) = self.target()?;
        let source = NamespaceName::parse(source)?;
        let copy = engine.history().copy(&name, &source, &location);
        self.guarded(copy).await
    }

    /// Applies the changes that a branch of this namespace has made since the branching or its last merge. A large merge takes
    /// several commits; repeating one that failed halfway completes it.
    ///
    /// Errors: `Conflict` if both have changed a document and the rule is to refuse.
    pub async fn merge_from(&self, branch: &str, on_conflict: OnConflict) -> Result<MergeReport> {
        self.merge(branch, on_conflict, false).await
    }

    /// Reports the changes and conflicts of [`merge_from`](Self::merge_from) without writing.
    pub async fn preview_merge(
        &self,
        branch: &str,
        on_conflict: OnConflict,
    ) -> Result<MergeReport> {
        self.merge(branch, on_conflict, true).await
    }

    /// Names the current state, which then stays readable. Errors: `Conflict` if the name is taken.
    pub async fn create_snapshot(&self, snapshot: &str) -> Result<Snapshot> {
        let (engine, name) = self.target()?;
        engine.history().create_snapshot(&name, snapshot).await
    }

    /// Returns the name of the namespace that this one was branched from, if any.
    pub async fn branch_source(&self) -> Result<Option<String>> {
        let (engine, name) = self.target()?;
        let source = engine.history().branch_source(&name).await?;
        Ok(source.map(|source| source.as_str().to_owned()))
    }

    /// Lists the snapshots with their names, oldest first.
    pub async fn snapshots(&self) -> Result<Vec<(String, Snapshot)>> {
        let (engine, name) = self.target()?;
        engine.history().snapshots(&name).await
    }

    /// Deletes a snapshot.
    pub async fn delete_snapshot(&self, snapshot: &str) -> Result<()> {
        let (engine, name) = self.target()?;
        engine.history().delete_snapshot(&name, snapshot).await
    }

    /// Replaces all documents with those of a snapshot, in one commit.
    pub async fn restore_snapshot(&self, snapshot: &str) -> Result<CopyReport> {
        let (engine, name) = self.target()?;
        engine
            .history()
            .restore_snapshot(&name, snapshot, None)
            .await
    }

    /// Restores a snapshot as the new branch `target`. Errors: `Conflict` if another namespace has that name.
    pub async fn restore_snapshot_to(&self, snapshot: &str, target: &str) -> Result<CopyReport> {
        let (engine, name) = self.target()?;
        let target = NamespaceName::parse(target)?;
        let restore = engine
            .history()
            .restore_snapshot(&name, snapshot, Some(&target));
        self.guarded(restore).await
    }

    /// Deletes the documents that match a filter, and removes them from the namespace's files, history and caches, also those of the
    /// bucket's servers. The report names the snapshots, branches and backups that still hold them. After an error, call it again.
    pub async fn erase(&self, filter: Filter) -> Result<ErasureReport> {
        let (engine, name) = self.target()?;
        let request = Erase::new(filter.into_tree()?);
        let progress = Arc::default();
        let report = engine.history().erase(&name, &request, &progress).await?;
        self.access().announce_erasure(&report).await?;
        Ok(report)
    }

    /// Takes back all writes after a point. Errors: `Gone` if the log does not reach back that far.
    pub async fn undo_since(&self, point: impl Into<Point>) -> Result<UndoReport> {
        let undo = Undo {
            since: Some(point.into()),
            ..Undo::default()
        };
        self.undo(undo).await
    }

    /// Takes back the writes of a period or of an API key, and keeps the others. Errors: as [`undo_since`](Self::undo_since).
    pub async fn undo(&self, undo: Undo) -> Result<UndoReport> {
        let (engine, name) = self.target()?;
        check_points([&undo.since, &undo.until])?;
        if let Some(author) = &undo.author {
            validate_name("author", author)?;
        }
        engine.history().undo(&name, &undo).await
    }

    /// Lists the last writes of a document, 1 to 1,000 of them, after `since_point` or as far back as the log is retained.
    pub async fn versions(
        &self,
        id: impl Into<Literal>,
        since_point: Option<Point>,
        limit: usize,
    ) -> Result<Versions> {
        let (engine, name) = self.target()?;
        check_points([&since_point])?;
        check_range("`limit`", 1..=VERSIONS_MAX, limit)?;
        let Literal(id) = id.into();
        engine
            .history()
            .versions(&name, &id, since_point.as_ref(), limit)
            .await
    }

    async fn merge(
        &self,
        branch: &str,
        on_conflict: OnConflict,
        dry_run: bool,
    ) -> Result<MergeReport> {
        let (engine, name) = self.target()?;
        let merge = Merge {
            from: NamespaceName::parse(branch)?,
            on_conflict,
            dry_run,
            author: None,
        };
        engine.history().merge(&name, &merge).await
    }
}
