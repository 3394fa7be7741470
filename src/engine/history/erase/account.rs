//! Removes the holders that the options name, and reports the others.

use std::collections::BTreeSet;

use bytes::Bytes;

use super::family::Family;
use super::lineage::Kinship;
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
        let shared = &self.catalog.shared;
        let is_dry_run = self.request.dry_run;
        let mut hidden_names = BTreeSet::new();
        let mut ended_keys = self.ended_suspicions();
        let passes_suspicions_on = !ended_keys.is_empty();
        for finding in findings {
            let reach = self.reach_of(&finding);
            if reach == Reach::Hidden {
                // Also if it is clean, or the count would tell whether a filter matches there.
                hidden_names.insert(finding.holder.namespace.clone());
            }
            if finding.is_clean {
                continue;
            }
            if reach == Reach::Erase && self.drop_holder(&finding).await? {
                if finding.needs_ids {
                    ended_keys.extend(suspicion_keys(&finding));
                }
                report.dropped.push(finding.holder);
                continue;
            }
            if !is_dry_run {
                // A holder may have got the document from a namespace that this request clears of suspicion.
                if finding.needs_ids || passes_suspicions_on && finding.holder.rows != Some(0) {
                    record_suspicions(shared, &finding).await?;
                    let kept_keys = suspicion_keys(&finding);
                    ended_keys.retain(|key| !kept_keys.contains(key));
                }
                self.guard_restore(&finding, reach).await?;
            }
            if reach != Reach::Hidden {
                report.remaining.push(finding.holder);
            }
        }
        report.n_hidden = hidden_names.len() as u64;
        if !is_dry_run {
            self.sweep_backups(report).await?;
            for key in ended_keys {
                shared.bucket.delete(&key).await?;
            }
        }
        Ok(())
    }

    /// The rights of the request in a holder. The next tenant of a name has none in what an operator has deleted.
    fn reach_of(&self, finding: &Finding) -> Reach {
        let origin = match &finding.handle {
            Handle::Backup { backup, .. } => Some(backup.namespace),
            Handle::DeletedNamespace(namespace, _) => Some(namespace.id()),
            Handle::Fixed | Handle::Snapshot(_) => None,
        };
        let is_retired = origin.is_some_and(|origin| self.family.retired.contains(&origin));
        if is_retired && !self.request.is_by_operator {
            return Reach::Hidden;
        }
        (self.request.reach.0)(&finding.holder.namespace)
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
            Kinship::Bystander | Kinship::Possible | Kinship::EarlierTarget => false,
        };
        if is_reached && reach == Reach::Erase && !self.family.is_live(backup.namespace) {
            repository.mark_outdated(backup, *is_chosen).await?;
        }
        Ok(())
    }

    /// Deletes the files that backups have left behind, since a deletion only logs its failure to do so.
    async fn sweep_backups(&self, report: &mut ErasureReport) -> Result<()> {
        let shared = &self.catalog.shared;
        let locations = &self.family.locations;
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
                let doubt = match repository.remove_leftovers().await {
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

    /// The keys of the suspicions on the documents of the namespaces in which this request erases by id.
    fn ended_suspicions(&self) -> Vec<String> {
        if !is_by_id(&self.request.filter) {
            return Vec::new();
        }
        let mut suspicions = Vec::new();
        for id in self.erased.keys() {
            suspicions.extend(self.family.suspicions_on_documents(*id));
            suspicions.extend(self.family.inherited_suspicions(*id));
        }
        let key_of = |(name, suspicion)| ErasureMarker::Suspicion(suspicion).key(name);
        suspicions.into_iter().map(key_of).collect()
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
