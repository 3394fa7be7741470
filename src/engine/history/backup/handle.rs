//! Calls for backups, and their schedule. A `url` of `None` is the default destination of the settings.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::{BackupList, BackupQuota, BackupReport, Repository};
use crate::ThreadSafe;
use crate::boxed;
use crate::catalog::Catalog;
use crate::error::{Code, Error, Result};
use crate::format::backup::Backup;
use crate::format::erasure::ErasureMarker;
use crate::format::path;
use crate::history::{self, Access, CopyReport, Source};
use crate::maintain;
use crate::namespace::{HistoryBudget, Namespace, NodeState};
use crate::runtime::periodic;
use crate::store::probe;
use crate::telemetry::metrics::BackupOperation;
use crate::types::id::validate_name;
use crate::types::{NamespaceId, NamespaceName, Timestamp};

/// The prefix of the names of scheduled backups, which alone are pruned.
const SCHEDULED_NAME_PREFIX: &str = "auto-";
/// A scheduled run begins at a random point in this fraction of its interval, so that one server usually does the work.
const INTERVAL_JITTER_DIVISOR: u64 = 10;

/// The backups of namespaces.
#[derive(Debug, Clone, ThreadSafe)]
pub struct Backups {
    shared: Arc<NodeState>,
    catalog: Arc<Catalog>,
    includes_erased: bool,
}

impl Backups {
    pub(crate) fn new(catalog: &Arc<Catalog>) -> Self {
        Self {
            shared: Arc::clone(&catalog.shared),
            catalog: Arc::clone(catalog),
            includes_erased: false,
        }
    }

    /// Returns a handle whose restores may, or may not, bring back erased documents.
    #[must_use]
    pub fn including_erased(&self, includes_erased: bool) -> Self {
        Self {
            includes_erased,
            ..self.clone()
        }
    }

    /// Backs up all writes acknowledged before this call. Unless `is_full`, copies only the files that the previous backup lacks.
    ///
    /// Errors: `Conflict` if the name is taken; `NotFound`, `InvalidRequest`, `Corrupted`, `Unavailable`, `OutcomeUnknown`;
    /// `QuotaExceeded` in the default destination. Cancel safe: a started backup continues.
    #[boxed]
    pub async fn create(
        &self,
        name: &NamespaceName,
        backup: &str,
        url: Option<&str>,
        is_full: bool,
    ) -> Result<BackupReport> {
        let allowance = self.shared.quotas.history_budget(name);
        let allowance = allowance.filter(|_| url.is_none());
        self.back_up(name, backup, url, is_full, allowance).await
    }

    #[boxed]
    async fn back_up(
        &self,
        name: &NamespaceName,
        backup: &str,
        url: Option<&str>,
        is_full: bool,
        history_room: Option<HistoryBudget>,
    ) -> Result<BackupReport> {
        let report = async {
            validate_name("backup", backup)?;
            // A request for a missing namespace must not create a directory.
            self.catalog.open_live(name).await?;
            let repository = Arc::new(self.repository(name, url, Access::Write).await?);
            let quota = match history_room {
                Some(history_room) => Some(self.backup_quota(name, history_room).await?),
                None => None,
            };
            let create = |namespace: Arc<Namespace>| {
                let quota = quota.clone();
                let (repository, backup) = (Arc::clone(&repository), backup.to_owned());
                async move {
                    let repository = repository.for_namespace(&namespace).await?;
                    let report = repository
                        .create(&namespace, &backup, is_full, quota.as_ref())
                        .await;
                    report.inspect_err(|error| maintain::consider_repair(&namespace, error))
                }
            };
            self.catalog.with_namespace(name, create).await
        };
        self.count_backup(BackupOperation::Create, report.await)
    }

    /// Exempts the backups of earlier tenants, and as many as the schedule keeps: anyone may choose their prefix.
    async fn backup_quota(
        &self,
        name: &NamespaceName,
        history_room: HistoryBudget,
    ) -> Result<BackupQuota> {
        let options = &self.shared.options.backup;
        let mut scheduled_to_keep = if options.interval_ms == 0 {
            0
        } else {
            options.keep.max(1)
        };
        let incarnations = self.catalog.tenant_incarnations(name).await?;
        let mut exempt_manifests = Vec::new();
        for (label, backup) in self.list_readable(name, None).await?.iter().rev() {
            if incarnations
                .as_ref()
                .is_some_and(|incarnations| !incarnations.contains(&backup.namespace))
            {
                exempt_manifests.push(backup.manifest);
            } else if label.starts_with(SCHEDULED_NAME_PREFIX) && scheduled_to_keep > 0 {
                exempt_manifests.push(backup.manifest);
                scheduled_to_keep -= 1;
            }
        }
        Ok(BackupQuota {
            history_room,
            exempt_manifests,
        })
    }

    /// Checks that the default destination accepts writes. Errors: `InvalidRequest`, `Unavailable`.
    #[boxed]
    pub async fn check_destination(&self) -> Result<()> {
        let shared = &self.shared;
        let check = async {
            let url = shared.options.backup.url.as_deref();
            let bucket = history::open_bucket(shared, url, Access::Write).await?;
            let key = path::probe(shared.entropy.next_u128());
            Ok(probe(&*bucket, &key, 1).await?)
        };
        check
            .await
            .map_err(|error: Error| error.within("`backup.url`"))
    }

    /// Lists the readable backups of a name, oldest first, whether or not the namespace exists. Errors: `Unavailable`.
    #[boxed]
    pub async fn list_readable(
        &self,
        name: &NamespaceName,
        url: Option<&str>,
    ) -> Result<Vec<(String, Backup)>> {
        Ok(self.list(name, url).await?.backups)
    }

    /// Like `backups`, and names the unreadable ones.
    #[boxed]
    pub async fn list(&self, name: &NamespaceName, url: Option<&str>) -> Result<BackupList> {
        match self.repository(name, url, Access::Read).await {
            // The default directory appears with the first backup.
            Err(error) if url.is_none() && error.code() == Code::ObjectNotFound => {
                Ok(BackupList::default())
            }
            repository => repository?.list().await,
        }
    }

    /// Lists the backups in the default destination that are known to be from after the last `retire` of a name.
    ///
    /// Errors: `Unavailable`; `Corrupted` naming a name record.
    #[boxed]
    pub async fn list_of_tenant(&self, name: &NamespaceName) -> Result<BackupList> {
        let mut list = self.list(name, None).await?;
        if let Some(incarnations) = self.catalog.tenant_incarnations(name).await? {
            list.backups
                .retain(|(_, backup)| incarnations.contains(&backup.namespace));
            list.unreadable.clear();
        }
        Ok(list)
    }

    /// Whether the default destination has a backup that `list_of_tenant` hides. Errors: as that.
    #[boxed]
    pub async fn is_retired(&self, name: &NamespaceName, backup: &str) -> Result<bool> {
        let Some(incarnations) = self.catalog.tenant_incarnations(name).await? else {
            return Ok(false);
        };
        let list = self.list(name, None).await?;
        let mut backups = list.backups.iter();
        Ok(list.unreadable.iter().any(|label| label == backup)
            || backups.any(|(label, record)| {
                label == backup && !incarnations.contains(&record.namespace)
            }))
    }

    /// Compares every file of a backup with its hash. Errors: `NotFound`; `Corrupted` naming a file; `Unavailable`. Cancel safe.
    #[boxed]
    pub async fn verify(
        &self,
        name: &NamespaceName,
        backup: &str,
        url: Option<&str>,
    ) -> Result<Backup> {
        let verification = async {
            validate_name("backup", backup)?;
            Box::pin(
                self.repository(name, url, Access::Read)
                    .await?
                    .verify(backup),
            )
            .await
        };
        self.count_backup(BackupOperation::Verify, verification.await)
    }

    /// Deletes a backup and the files that no other shares. Errors: `NotFound`, `Unavailable`, `OutcomeUnknown`. Cancel safe.
    #[boxed]
    pub async fn delete(
        &self,
        name: &NamespaceName,
        backup: &str,
        url: Option<&str>,
    ) -> Result<()> {
        let deletion = async {
            validate_name("backup", backup)?;
            let (repository, backup) = (
                self.repository(name, url, Access::Read).await?,
                backup.to_owned(),
            );
            self.catalog
                .detach(async move { repository.delete(&backup).await })
                .await
        };
        self.count_backup(BackupOperation::Delete, deletion.await)
    }

    /// Restores a backup as the new namespace `target`; or under its own name, replacing any documents there in one commit.
    ///
    /// Errors: `NotFound` for the backup; `Conflict` if `target` exists; `Corrupted` naming a file; as `write`. Cancel safe.
    #[boxed]
    pub async fn restore(
        &self,
        name: &NamespaceName,
        backup: &str,
        url: Option<&str>,
        target: Option<&NamespaceName>,
    ) -> Result<CopyReport> {
        let restoration = async {
            validate_name("backup", backup)?;
            let repository = self.repository(name, url, Access::Read).await?;
            let (record, capture) = repository.open(backup).await?;
            let source = Source::Backup(capture, name.clone());
            let target = target.unwrap_or(name).clone();
            let existing_target = if target == *name {
                self.catalog.open_live(name).await.map(Some)
            } else {
                Ok(None)
            };
            if !self.includes_erased {
                repository.check_unerased(backup, &record).await?;
            }
            if target == *name {
                // After the loss of a bucket, nothing else tells where the backups are.
                repository.record_location().await?;
            }
            let catalog = Arc::clone(&self.catalog);
            match existing_target {
                Ok(Some(namespace)) => {
                    // The commit also refuses an erasure that has no marker yet.
                    let seq = match record.namespace == namespace.id() {
                        true => record.seq,
                        false => namespace.view().seq,
                    };
                    let limit = (!self.includes_erased).then_some(seq);
                    self.catalog
                        .detach(async move { history::copy_over(&namespace, &source, limit).await })
                        .await
                }
                Err(error) if error.code() != Code::NamespaceNotFound => Err(error),
                Ok(None) | Err(_) => {
                    self.catalog
                        .detach(async move {
                            history::copy_to_new(&catalog, &target, &source, None).await
                        })
                        .await
                }
            }
        };
        self.count_backup(BackupOperation::Restore, restoration.await)
    }

    /// Runs `back_up_all` once in each interval of the schedule, until the engine drains. Cancel safe.
    #[boxed]
    pub async fn run_schedule(&self) {
        let shared = &self.shared;
        let interval_ms = shared.options.backup.interval_ms;
        if interval_ms == 0 {
            return;
        }
        let mut is_first_round = true;
        let schedule = || {
            let max_jitter_ms = interval_ms / INTERVAL_JITTER_DIVISOR;
            let jitter_ms = (shared.entropy.next_u128() % u128::from(max_jitter_ms + 1)) as u64;
            if std::mem::take(&mut is_first_round) {
                return jitter_ms;
            }
            jitter_ms
                .saturating_add(interval_ms - shared.clock.now().0.unsigned_abs() % interval_ms)
        };
        let back_up = || async {
            let count = |error: &Error| {
                shared
                    .metrics
                    .history
                    .count_backup(BackupOperation::Create, Some(error))
            };
            self.back_up_all().await.inspect_err(count)
        };
        let rounds = periodic::repeat(
            schedule,
            "scheduled backups cannot list the namespaces",
            back_up,
        );
        shared.shutdown.unless_triggered(rounds).await;
    }

    /// Backs up each scheduled namespace that has changed, under the name of the current interval, and prunes its old backups.
    ///
    /// The failure of one namespace is logged and counted. Errors: as `list`. Cancel safe.
    #[boxed]
    pub async fn back_up_all(&self) -> Result<()> {
        let options = &self.shared.options.backup;
        let backup = scheduled_name(self.shared.clock.now(), options.interval_ms);
        let mut pager = self.catalog.names(&options.prefix);
        while self.shared.is_ready()
            && let Some(names) = pager.next().await?
        {
            for name in names.iter().take_while(|_| self.shared.is_ready()) {
                if let Err(error) = without_races(self.back_up_if_changed(name, &backup).await) {
                    tracing::warn!(namespace = %name, error = %error.chain(), "scheduled backup failed");
                }
            }
        }
        Ok(())
    }

    /// Does for one namespace what `back_up_all` does, if the schedule covers it. Errors: as `create`.
    pub(crate) async fn back_up_if_scheduled(&self, name: &NamespaceName) -> Result<()> {
        let options = &self.shared.options.backup;
        if options.interval_ms == 0 || !name.as_str().starts_with(&options.prefix) {
            return Ok(());
        }
        let backup = scheduled_name(self.shared.clock.now(), options.interval_ms);
        without_races(self.back_up_if_changed(name, &backup).await)
    }

    async fn back_up_if_changed(&self, name: &NamespaceName, backup: &str) -> Result<()> {
        let inspection = async {
            let mut scheduled_backups = self.list_readable(name, None).await?;
            let namespace = self.catalog.peek_live(name).await?;
            scheduled_backups.retain(|(label, _)| label.starts_with(SCHEDULED_NAME_PREFIX));
            // Those of an unrelated namespace of this name may be all that is left of it.
            if (scheduled_backups.iter()).any(|(_, record)| record.namespace != namespace.id()) {
                let lineage = self.restored_lineage(&namespace).await?;
                scheduled_backups.retain(|(_, record)| lineage.contains(&record.namespace));
            }
            let is_up_to_date = match scheduled_backups.last() {
                None => false,
                Some((last, _)) if last == backup => true,
                Some((last, _)) => {
                    let repository = self.repository(name, None, Access::Read).await?;
                    repository.is_current(last, &namespace).await?
                }
            };
            Ok((namespace.id(), scheduled_backups, is_up_to_date))
        };
        let (id, scheduled_backups, is_up_to_date) = inspection.await.inspect_err(|error| {
            self.shared
                .metrics
                .history
                .count_backup(BackupOperation::Create, Some(error))
        })?;
        let mut n_backups = scheduled_backups.len();
        if !is_up_to_date {
            let report = self.back_up(name, backup, None, false, None).await?;
            // The name may have got another namespace meanwhile.
            n_backups += usize::from(report.backup.namespace == id);
        }
        let n_surplus = n_backups.saturating_sub(self.shared.options.backup.keep.max(1));
        for (surplus_backup, _) in scheduled_backups.iter().take(n_surplus) {
            self.delete(name, surplus_backup, None).await?;
        }
        Ok(())
    }

    /// The ids of a namespace and of those whose backups it was restored from, directly or not.
    async fn restored_lineage(&self, namespace: &Namespace) -> Result<BTreeSet<NamespaceId>> {
        let prefix = path::erasure_prefix(&namespace.name);
        let objects = self.shared.bucket.list(&prefix, None, None).await?;
        let markers = objects
            .iter()
            .filter_map(|object| ErasureMarker::parse(&object.key));
        let markers = Vec::from_iter(markers);
        let mut lineage = BTreeSet::from([namespace.id()]);
        let mut has_grown = true;
        while has_grown {
            has_grown = markers.iter().any(|(_, marker)| {
                let ErasureMarker::Restore { heir, origin } = marker else {
                    return false;
                };
                lineage.contains(heir) && lineage.insert(*origin)
            });
        }
        Ok(lineage)
    }

    async fn repository(
        &self,
        name: &NamespaceName,
        url: Option<&str>,
        access: Access,
    ) -> Result<Repository> {
        Repository::at(&self.shared, name, url, access).await
    }

    fn count_backup<T>(&self, operation: BackupOperation, outcome: Result<T>) -> Result<T> {
        self.shared
            .metrics
            .history
            .count_backup(operation, outcome.as_ref().err());
        outcome
    }
}

/// Ignores that another server did the same work, or that the namespace was deleted.
fn without_races(outcome: Result<()>) -> Result<()> {
    outcome.or_else(|error| match error.code() {
        Code::BackupExists | Code::BackupNotFound | Code::NamespaceNotFound => Ok(()),
        _ => Err(error),
    })
}

/// The name of the scheduled backups of the interval around `now`, the same on all servers: `auto-20260301T000000Z`.
fn scheduled_name(now: Timestamp, interval_ms: u64) -> String {
    let start = Timestamp(
        now.0
            .saturating_sub_unsigned(now.0.unsigned_abs() % interval_ms.max(1)),
    )
    .to_rfc3339();
    let seconds = start.split('.').next().unwrap_or_default();
    format!(
        "{SCHEDULED_NAME_PREFIX}{}Z",
        seconds.replace(['-', ':'], "")
    )
}
