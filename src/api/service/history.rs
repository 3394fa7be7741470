//! The history of a tenant's namespace: branches, copies, snapshots, backups, merges, undos and the versions of a document.
//!
//! An operation that touches a second namespace checks the caller there too.

use std::sync::Arc;

use futures::FutureExt;

use super::Call;
use super::action::{Action, check_operator};
use super::tenant::Tenant;
use crate::engine::{
    BackupList, BackupReport, CopyReport, Engine, Merge, Operation, Report, Snapshot, Undo,
    Versions, after_commit,
};
use crate::error::Result;
use crate::query::request::Point;
use crate::tenancy::check_result_count;
use crate::types::NamespaceName;
use crate::types::document::RawValue;
use crate::types::encryption::Encryption;
use crate::wire::history::copy::CopyRequest;

/// The number of versions in a response, unless the request or a quota sets another.
const DEFAULT_VERSIONS: u64 = 20;

impl Tenant {
    /// Makes the namespace a branch of `source`. Needs [`Action::Write`], and [`Action::Inspect`] in the source.
    pub fn branch_from<'a>(&'a self, source: &'a NamespaceName) -> Call<'a, CopyReport> {
        self.perform(Action::Write, async move {
            let source = self.caller().find_source(source).await?;
            self.engine().history().branch(self.name(), &source).await
        })
    }

    /// Like `branch_from`, if the source has this encryption.
    pub fn branch_with<'a>(
        &'a self,
        source: &'a NamespaceName,
        encryption: &'a Encryption,
    ) -> Call<'a, CopyReport> {
        self.perform(Action::Write, async move {
            let source = self.caller().find_source(source).await?;
            let history = self.engine().history();
            history
                .branch_with(self.name(), &source, Some(encryption))
                .await
        })
    }

    /// Starts a copy into the namespace. Needs [`Action::Write`]. The request's key, or else the caller's, needs
    /// [`Action::Inspect`] in the source, and must be an operator's for another bucket.
    pub fn begin_copy(&self, mut copy: CopyRequest) -> Call<'_, Arc<Operation>> {
        self.perform(Action::Write, async move {
            copy.source = self.find_copy_source(&copy).await?;
            self.begin(|engine, name| async move {
                let report = engine
                    .history()
                    .copy_with(
                        &name,
                        &copy.source,
                        &copy.location,
                        copy.encryption.as_ref(),
                    )
                    .await?;
                if copy.num_shards.is_some() {
                    engine
                        .set_shards(&name, copy.num_shards)
                        .await
                        .map_err(after_commit)?;
                }
                Ok(Report::Copy(report))
            })
        })
    }

    /// Names the source of a branch, if the caller may read it. Needs [`Action::Inspect`].
    pub fn branch_source(&self) -> Call<'_, Option<NamespaceName>> {
        self.perform(Action::Inspect, async move {
            let source = self.engine().history().branch_source(self.name()).await?;
            let principal = self.caller().principal();
            Ok(source.filter(|source| Action::Read.check(principal, Some(source)).is_ok()))
        })
    }

    /// Lists the snapshots, oldest first. Needs [`Action::Inspect`].
    pub fn snapshots(&self) -> Call<'_, Vec<(String, Snapshot)>> {
        self.perform(
            Action::Inspect,
            self.engine().history().snapshots(self.name()),
        )
    }

    /// Names the current state. Needs [`Action::Write`].
    pub fn create_snapshot<'a>(&'a self, snapshot: &'a str) -> Call<'a, Snapshot> {
        self.perform(
            Action::Write,
            self.engine()
                .history()
                .create_snapshot(self.name(), snapshot),
        )
    }

    /// Deletes a snapshot. Needs [`Action::Manage`].
    pub fn delete_snapshot<'a>(&'a self, snapshot: &'a str) -> Call<'a, ()> {
        self.perform(
            Action::Manage,
            self.engine()
                .history()
                .delete_snapshot(self.name(), snapshot),
        )
    }

    /// Restores a snapshot to `target`, or else in place. Needs [`Action::Maintain`], and [`Action::Manage`] in the target.
    pub fn restore_snapshot<'a>(
        &'a self,
        snapshot: &'a str,
        target: Option<&'a NamespaceName>,
    ) -> Call<'a, CopyReport> {
        self.perform(Action::Maintain, async move {
            self.caller()
                .authorize(Action::Manage, target.unwrap_or(self.name()))?;
            self.engine()
                .history()
                .including_erased(self.includes_erased)
                .restore_snapshot(self.name(), snapshot, target)
                .await
        })
    }

    /// Lists the backups. Needs [`Action::Maintain`]. Here and below, only an operator may choose a `url`.
    pub fn backups<'a>(&'a self, url: Option<&'a str>) -> Call<'a, BackupList> {
        self.perform(Action::Maintain, async move {
            self.check_destination(url)?;
            if self.caller().principal().is_operator() {
                self.engine().backups().list(self.name(), url).await
            } else {
                self.engine().backups().list_of_tenant(self.name()).await
            }
        })
    }

    /// Starts a backup. Needs [`Action::Maintain`].
    pub fn begin_backup(
        &self,
        backup: String,
        url: Option<String>,
        is_full: bool,
    ) -> Call<'_, Arc<Operation>> {
        self.perform(Action::Maintain, async move {
            self.check_destination(url.as_deref())?;
            self.begin(|engine, name| async move {
                let report = engine
                    .backups()
                    .create(&name, &backup, url.as_deref(), is_full);
                report.await.map(Report::Backup)
            })
        })
    }

    /// Deletes a backup. Needs [`Action::Manage`].
    pub fn delete_backup<'a>(&'a self, backup: &'a str, url: Option<&'a str>) -> Call<'a, ()> {
        self.perform(Action::Manage, async move {
            self.check_destination(url)?;
            self.check_backup(backup).await?;
            self.engine()
                .backups()
                .delete(self.name(), backup, url)
                .await
        })
    }

    /// Starts reading all files of a backup. Needs [`Action::Maintain`].
    pub fn begin_verification(
        &self,
        backup: String,
        url: Option<String>,
    ) -> Call<'_, Arc<Operation>> {
        self.perform(Action::Maintain, async move {
            self.check_destination(url.as_deref())?;
            self.check_backup(&backup).await?;
            self.begin(|engine, name| async move {
                let verification = engine
                    .backups()
                    .verify(&name, &backup, url.as_deref())
                    .await?;
                Ok(Report::Backup(BackupReport {
                    name: backup,
                    backup: verification,
                    copied_files: 0,
                    copied_bytes: 0,
                }))
            })
        })
    }

    /// Starts restoring a backup to `target`, or else in place. Needs [`Action::Maintain`], and [`Action::Manage`] in the target.
    pub fn begin_restore(
        &self,
        backup: String,
        url: Option<String>,
        target: Option<NamespaceName>,
    ) -> Call<'_, Arc<Operation>> {
        self.perform(Action::Maintain, async move {
            self.check_destination(url.as_deref())?;
            self.caller()
                .authorize(Action::Manage, target.as_ref().unwrap_or(self.name()))?;
            self.check_backup(&backup).await?;
            let backups = self
                .engine()
                .backups()
                .including_erased(self.includes_erased);
            self.begin(|_, name| async move {
                let report = backups.restore(&name, &backup, url.as_deref(), target.as_ref());
                report.await.map(Report::Restore)
            })
        })
    }

    /// Starts merging a branch into the namespace. Needs [`Action::Write`], and [`Action::Inspect`] in the branch.
    pub fn begin_merge(&self, mut merge: Merge) -> Call<'_, Arc<Operation>> {
        self.perform(Action::Write, async move {
            merge.from = self.caller().find_source(&merge.from).await?;
            merge.author = self.author();
            let history = self
                .engine()
                .history()
                .including_erased(self.includes_erased);
            self.begin(
                |_, name| async move { history.merge(&name, &merge).await.map(Report::Merge) },
            )
        })
    }

    /// Starts an undo. Needs [`Action::Manage`].
    pub fn begin_undo(&self, mut undo: Undo) -> Call<'_, Arc<Operation>> {
        self.perform(Action::Manage, async move {
            undo.author = self.author();
            self.begin(|engine, name| async move {
                engine.history().undo(&name, &undo).await.map(Report::Undo)
            })
        })
    }

    /// Returns the versions of a document. Needs [`Action::Inspect`].
    pub fn versions(
        &self,
        id: RawValue,
        start_point: Option<Point>,
        limit: Option<usize>,
    ) -> Call<'_, Versions> {
        self.perform(Action::Inspect, async move {
            let max_results = self.quotas().max_results_per_query.unwrap_or(u64::MAX);
            let limit = limit.unwrap_or(max_results.clamp(1, DEFAULT_VERSIONS) as usize);
            check_result_count(max_results, limit)?;
            let _permit = self.count_query()?;
            self.engine()
                .history()
                .versions(self.name(), &id, start_point.as_ref(), limit)
                .await
        })
    }

    /// Starts work that may outlast the request.
    pub(super) fn begin<F>(
        &self,
        work: impl FnOnce(Engine, NamespaceName) -> F,
    ) -> Result<Arc<Operation>>
    where
        F: Future<Output = Result<Report>> + Send + 'static,
    {
        let work = work(self.engine().clone(), self.name().clone());
        self.engine().operations().begin(self.name(), work.boxed())
    }

    async fn find_copy_source(&self, copy: &CopyRequest) -> Result<NamespaceName> {
        let service = self.caller().service();
        let reader = match &copy.api_key {
            Some(key) => service
                .authenticate(Some(key))
                .await
                .map_err(|error| error.within("`source_api_key`"))?,
            None => self.caller().clone(),
        };
        if self.engine().history().is_own(&copy.location) {
            return reader.find_source(&copy.source).await;
        }
        // Another URL may lead to this bucket, or to other tenants' backups.
        check_operator(reader.principal(), "a copy from another bucket")
            .map(|()| copy.source.clone())
    }

    /// Other destinations than the default are opened with the server's credentials, so only operators choose them.
    pub(super) fn check_destination(&self, url: Option<&str>) -> Result<()> {
        url.map_or(Ok(()), |_| {
            check_operator(self.caller().principal(), "`destination_url`")
        })
    }

    /// Backups outlive their tenant, and the name's next one must not get them.
    async fn check_backup(&self, backup: &str) -> Result<()> {
        let principal = self.caller().principal();
        if principal.is_operator()
            || !self
                .engine()
                .backups()
                .is_retired(self.name(), backup)
                .await?
        {
            return Ok(());
        }
        check_operator(
            principal,
            "a backup from before an operator deleted the namespace",
        )
    }
}
