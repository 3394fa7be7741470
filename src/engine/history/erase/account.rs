//! Removes the holders that the options name, and reports the others.

use std::collections::BTreeSet;

use bytes::Bytes;

use super::family::{Family, Kinship};
use super::search::{ErasedIds, is_by_id};
use super::survey::{Finding, Handle};
use super::{Doubt, Erase, ErasureReport, Holder, HolderKind, Reach};
use crate::catalog::Catalog;
use crate::error::{Code, Result};
use crate::format::backup::Backup;
use crate::format::erasure::ErasureMarker;
use crate::history::backup::{Repository, is_unusable};
use crate::maintain;
use crate::namespace::NodeState;

/// The last part of an erasure, which acts on the findings of its survey.
pub(super) struct Account<'a> {
    pub(super) catalog: &'a Catalog,
    pub(super) request: &'a Erase,
    pub(super) family: &'a Family,
    pub(super) erased: &'a ErasedIds,
}

/// Stores the suspicions of a finding. Errors: `Unavailable`.
pub(super) async fn record_suspicions(shared: &NodeState, finding: &Finding) -> Result<()> {
    for key in suspicion_keys(finding) {
        shared.bucket.put(&key, Bytes::new()).await?;
    }
    Ok(())
}

fn suspicion_keys(finding: &Finding) -> Vec<String> {
    let markers = (finding.suspicions.iter().copied()).map(ErasureMarker::Suspicion);
    let keys = markers.map(|marker| marker.key(&finding.holder.namespace));
    keys.collect()
}

impl Account<'_> {
    /// Drops the holders that the request may drop, and enters all holders in a report. Errors: `Unavailable`, `OutcomeUnknown`.
    pub(super) async fn settle(
        &self,
        findings: Vec<Finding>,
        report: &mut ErasureReport,
    ) -> Result<()> {
        let (shared, is_dry_run) = (&self.catalog.shared, self.request.dry_run);
        let mut hidden_names = BTreeSet::new();
        for finding in findings {
            let reach = (self.request.reach.0)(&finding.holder.namespace);
            if reach == Reach::Hidden {
                // Also if it is clean, or the count would tell whether a filter matches there.
                hidden_names.insert(finding.holder.namespace.clone());
            }
            if finding.is_clean {
                continue;
            }
            if reach == Reach::Erase && self.drop_holder(&finding).await? {
                if !is_dry_run {
                    for key in suspicion_keys(&finding) {
                        shared.bucket.delete(&key).await?;
                    }
                }
                report.dropped.push(finding.holder);
                continue;
            }
            if !is_dry_run {
                record_suspicions(shared, &finding).await?;
                self.guard_restore(&finding, reach).await?;
            }
            if reach != Reach::Hidden {
                report.remaining.push(finding.holder);
            }
        }
        report.n_hidden = hidden_names.len() as u64;
        if !is_dry_run {
            self.sweep_backups(report).await?;
            self.clear_suspicions().await?;
        }
        Ok(())
    }

    /// Drops a holder if an option names it, unless this is a dry run. Returns whether it is gone, or would be.
    async fn drop_holder(&self, Finding { holder, handle, .. }: &Finding) -> Result<bool> {
        let request = self.request;
        let label = holder.name.as_deref().unwrap_or_default();
        match handle {
            Handle::Fixed => Ok(false),
            Handle::DeletedNamespace(namespace, kinship) => Ok(self.ends_deleted(*kinship)
                && (request.dry_run || self.catalog.erase_dropped(namespace).await?)),
            Handle::Snapshot(namespace) => {
                let is_dropped = request.drops_snapshots
                    && self.erased.contains_key(&namespace.id())
                    && holder.rows.is_some();
                if is_dropped && !request.dry_run {
                    let deletion = maintain::delete_snapshot(namespace, label).await;
                    ignore(Code::SnapshotNotFound, deletion)?;
                }
                Ok(is_dropped)
            }
            Handle::Backup {
                repository,
                backup,
                kinship,
                is_chosen,
            } => {
                let is_dropped = request.drops_backups
                    && *is_chosen
                    && self.reaches_backups_of(backup, *kinship)
                    && is_known_holder(holder, repository).await?;
                if is_dropped && !request.dry_run {
                    ignore(Code::BackupNotFound, repository.erase(label).await)?;
                }
                Ok(is_dropped)
            }
        }
    }

    fn ends_deleted(&self, kinship: Kinship) -> bool {
        self.request.drops_deleted_namespaces
            && matches!(kinship, Kinship::Lineage | Kinship::Namesake)
    }

    fn reaches_backups_of(&self, backup: &Backup, kinship: Kinship) -> bool {
        self.erased.contains_key(&backup.namespace)
            || self.ends_deleted(kinship) && !self.family.is_live(backup.namespace)
    }

    /// Makes the restore of a deleted relative's backup ask first. The mark of an erasure does that only for the names that were erased.
    async fn guard_restore(&self, finding: &Finding, reach: Reach) -> Result<()> {
        let Handle::Backup {
            repository,
            backup,
            kinship,
            is_chosen,
        } = &finding.handle
        else {
            return Ok(());
        };
        let reaches_relatives =
            self.request.erases_branches || self.request.drops_deleted_namespaces;
        let is_reached = match kinship {
            Kinship::Lineage => reaches_relatives,
            Kinship::Namesake => true,
            Kinship::HeirOfNamesake | Kinship::Possible => false,
        };
        if is_reached && reach == Reach::Erase && !self.family.is_live(backup.namespace) {
            repository.mark_outdated(backup, *is_chosen).await?;
        }
        Ok(())
    }

    /// Deletes the files that backups have left behind, since a deletion only logs its failure to do so.
    async fn sweep_backups(&self, report: &mut ErasureReport) -> Result<()> {
        let (shared, locations) = (&self.catalog.shared, &self.family.locations);
        for name in self.family.names() {
            if (self.request.reach.0)(name) != Reach::Erase {
                continue;
            }
            let markers = self.family.markers_of(name);
            for location in locations.of_name(shared, name, markers).await? {
                let Some(repository) = location.repository.as_deref() else {
                    continue;
                };
                let repository = repository.sibling(name);
                let doubt = match repository.sweep().await {
                    Ok(()) => {
                        repository.learn_location(markers).await?;
                        continue;
                    }
                    Err(error) if is_unusable(&error) => Doubt::Unreadable,
                    Err(error) if location.is_chosen => return Err(error),
                    Err(_) => Doubt::Unreachable,
                };
                // The survey has usually met the same fault.
                let is_reported =
                    |holder: &Holder| holder.namespace == *name && holder.doubt == Some(doubt);
                if !report.remaining.iter().any(is_reported) {
                    report.remaining.push(Holder {
                        doubt: Some(doubt),
                        ..Holder::new(HolderKind::Backup, name, None)
                    });
                }
            }
        }
        Ok(())
    }

    /// Ends the suspicions on the documents of the namespaces in which a request has erased by id.
    async fn clear_suspicions(&self) -> Result<()> {
        if !is_by_id(&self.request.filter) {
            return Ok(());
        }
        for id in self.erased.keys() {
            let mut suspicions = self.family.suspicions_on_documents(*id);
            suspicions.extend(self.family.inherited_suspicions(*id));
            for (name, suspicion) in suspicions {
                let key = ErasureMarker::Suspicion(suspicion).key(name);
                self.catalog.shared.bucket.delete(&key).await?;
            }
        }
        Ok(())
    }
}

/// Whether the documents were found in a backup, or an earlier request has begun to drop it.
async fn is_known_holder(holder: &Holder, repository: &Repository) -> Result<bool> {
    let label = holder.name.as_deref().unwrap_or_default();
    Ok(holder.rows.is_some() || repository.has_lost_manifest(label).await?)
}

fn ignore(code: Code, outcome: Result<()>) -> Result<()> {
    match outcome {
        Err(error) if error.code() == code => Ok(()),
        outcome => outcome,
    }
}
