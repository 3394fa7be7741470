//! Searches every holder of a family, and changes nothing. Whatever cannot be searched is reported with the reason.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::family::{Family, Presence};
use super::lineage::Kinship;
use super::locations::BackupLocation;
use super::search::{ErasedIds, Rows, is_by_id};
use super::{Doubt, Erase, Holder, HolderKind};
use crate::error::{Code, Error, ErrorKind, Result};
use crate::format::backup::Backup;
use crate::format::erasure::{ErasureMarker, Suspect, Suspicion};
use crate::history::backup::Repository;
use crate::lsm::checkpoint::{MERGE_BASE, is_merge_head};
use crate::lsm::state::Lifecycle;
use crate::lsm::{Checkpoint, Snapshot, State, vector_policy};
use crate::namespace::{Namespace, NodeState, View};
use crate::store::Provider;
use crate::types::filter::Filter;
use crate::types::{DocId, NamespaceId, NamespaceName, WalSeq};

/// The position of a holder of which nothing is known, so that a suspicion covers all.
const ANY_SEQ: WalSeq = WalSeq(u64::MAX);

/// A holder that was searched.
pub(super) struct Finding {
    pub(super) holder: Holder,
    pub(super) handle: Handle,
    /// Whether the holder is known not to have the documents.
    pub(super) is_clean: bool,
    /// Whether the filter alone would not lead a later request to this holder.
    pub(super) needs_ids: bool,
    /// The markers that would lead a later request to this holder.
    pub(super) suspicions: Vec<Suspicion>,
}

/// The means to remove a holder.
pub(super) enum Handle {
    /// No option removes the holder.
    Fixed,
    Snapshot(Arc<Namespace>),
    Backup {
        repository: Arc<Repository>,
        backup: Backup,
        kinship: Kinship,
        /// Whether the backup lies in the bucket that the request means.
        is_chosen: bool,
    },
    DeletedNamespace(Arc<Namespace>, Kinship),
}

/// The result of reading the rows of a holder.
#[derive(Default)]
struct Evidence {
    /// The rows of the erased documents; `None` with a doubt.
    rows: Option<u64>,
    doubt: Option<Doubt>,
    /// Whether only the ids of this request show the documents, or could have shown them.
    needs_ids: bool,
}

/// A search of a family for the documents of a request.
pub(super) struct Survey<'a> {
    shared: &'a Arc<NodeState>,
    request: &'a Erase,
    family: &'a Family,
    /// The namespaces in which documents are erased, each with their ids.
    erased: &'a ErasedIds,
    /// The ids to look for besides the filter's matches.
    ids: BTreeSet<DocId>,
}

impl Evidence {
    fn doubtful(doubt: Doubt, needs_ids: bool) -> Self {
        Self {
            rows: None,
            doubt: Some(doubt),
            needs_ids,
        }
    }

    /// Adds a doubt to a search that has found nothing.
    fn doubt_if_clean(&mut self, doubt: Doubt) {
        if self.rows == Some(0) {
            *self = Self::doubtful(doubt, self.needs_ids);
        }
    }

    fn into_finding(self, holder: Holder, handle: Handle, suspicions: Vec<Suspicion>) -> Finding {
        Finding {
            holder: Holder {
                rows: self.rows,
                doubt: self.doubt,
                ..holder
            },
            handle,
            is_clean: self.rows == Some(0),
            needs_ids: self.needs_ids,
            suspicions,
        }
    }
}

impl<'a> Survey<'a> {
    pub(super) fn new(
        shared: &'a Arc<NodeState>,
        request: &'a Erase,
        family: &'a Family,
        erased: &'a ErasedIds,
    ) -> Self {
        let mut ids = BTreeSet::new();
        if !is_by_id(&request.filter) {
            ids.extend(erased.values().flatten().cloned());
        }
        Self {
            shared,
            request,
            family,
            erased,
            ids,
        }
    }

    /// Searches the members and their snapshots, and then the backups. Errors: `Unavailable`.
    pub(super) async fn run(&self) -> Result<Vec<Finding>> {
        let mut findings = Vec::new();
        for (id, presence) in &self.family.present {
            findings.extend(self.search_member(*id, presence).await?);
        }
        let mut versioned_urls = BTreeSet::new();
        for name in self.family.names() {
            let markers = self.family.markers_of(name);
            for location in (self.family.locations.of_name(self.shared, name, markers)).await? {
                let (backups, keeps_versions) = self.search_location(name, &location).await?;
                findings.extend(backups);
                let doubt = match Provider::from_url(&location.url) {
                    _ if keeps_versions => Doubt::ObjectVersions,
                    Some(Provider::Google) => Doubt::SoftDeletion,
                    _ => continue,
                };
                if versioned_urls.insert(location.url.clone()) {
                    let holder = self.backup_holder(name, None, &location);
                    let evidence = Evidence::doubtful(doubt, false);
                    findings.push(evidence.into_finding(holder, Handle::Fixed, Vec::new()));
                }
            }
        }
        Ok(findings)
    }

    async fn search_member(&self, id: NamespaceId, presence: &Presence) -> Result<Vec<Finding>> {
        let Some(member) = self.family.members.get(&id) else {
            return Ok(Vec::new());
        };
        let unsearched = |kind, doubt| Finding {
            holder: Holder {
                doubt,
                ..Holder::new(kind, &member.name, None)
            },
            handle: Handle::Fixed,
            is_clean: false,
            needs_ids: false,
            suspicions: Vec::new(),
        };
        let locked = Some(Doubt::KeyUnavailable);
        Ok(match presence {
            Presence::Locked { is_live: true } => vec![unsearched(HolderKind::Branch, locked)],
            Presence::Locked { .. } => vec![unsearched(HolderKind::DeletedNamespace, locked)],
            Presence::Unnamed => vec![unsearched(HolderKind::DeletedNamespace, None)],
            Presence::Open(namespace) => match namespace.current_view().await? {
                view if view.state.life == Lifecycle::Live => {
                    self.search_namespace(namespace, view, member.kinship)
                        .await?
                }
                view if view.state.life == Lifecycle::Dropped => {
                    let is_earlier_target = member.kinship == Kinship::EarlierTarget;
                    let doubt = is_earlier_target.then_some(Doubt::EarlierTarget);
                    let mut finding = unsearched(HolderKind::DeletedNamespace, doubt);
                    finding.handle =
                        Handle::DeletedNamespace(Arc::clone(namespace), member.kinship);
                    finding.suspicions = vec![Suspicion::new(id, view.seq, Suspect::Namespace)];
                    // An undelete could bring back a version that the filter misses.
                    if self.has_ids_for(member.kinship) {
                        let parts = self.search_namespace(namespace, view, member.kinship);
                        let parts = parts.await?.into_iter().filter(|part| part.needs_ids);
                        finding.suspicions = parts.flat_map(|part| part.suspicions).collect();
                        finding.needs_ids = true;
                    }
                    vec![finding]
                }
                // The documents of a reaped namespace are given up, so the erasure needs no option to finish it.
                _ => Vec::new(),
            },
        })
    }

    /// Searches the documents of a namespace, and then its snapshots.
    async fn search_namespace(
        &self,
        namespace: &Arc<Namespace>,
        view: Arc<View>,
        kinship: Kinship,
    ) -> Result<Vec<Finding>> {
        let id = namespace.id();
        let name = &namespace.name;
        let rows = Rows::of_view(namespace, &view);
        let search = self.search_documents(&rows, id, kinship).await;
        let mut evidence = search.or_else(|error| self.unreadable(error, kinship))?;
        if self.is_suspect(name, id, view.seq, &[Suspect::Namespace]) {
            evidence.doubt_if_clean(Doubt::EarlierErasure);
        }
        evidence.doubt = evidence.doubt.or(kinship.doubt());
        let holder = Holder::new(HolderKind::Branch, name, None);
        let suspicion = Suspicion::new(id, view.seq, Suspect::Namespace);
        let mut finding = evidence.into_finding(holder, Handle::Fixed, vec![suspicion]);
        // Even without such a document now, the history of a namespace that is not erased may have one.
        finding.is_clean &= self.erased.contains_key(&id);
        let mut findings = vec![finding];
        for (label, snapshot) in &*view.state.snapshots {
            let mut evidence = match self.search_snapshot(namespace, *snapshot, kinship).await {
                // Deleted meanwhile.
                Err(error) if error.code() == Code::StateNotRetained => continue,
                search => search.or_else(|error| self.unreadable(error, kinship))?,
            };
            let suspect = Suspect::Snapshot(label);
            if self.is_suspect(name, id, snapshot.seq, &[suspect]) {
                evidence.doubt_if_clean(Doubt::EarlierErasure);
            }
            let holder = Holder::new(HolderKind::Snapshot, name, Some(label));
            let handle = Handle::Snapshot(Arc::clone(namespace));
            let suspicion = Suspicion::new(id, snapshot.seq, suspect);
            findings.push(evidence.into_finding(holder, handle, vec![suspicion]));
        }
        Ok(findings)
    }

    /// Searches the present documents. Matches of the filter do not count in an erased namespace, where the request deletes them.
    async fn search_documents(
        &self,
        rows: &Rows,
        id: NamespaceId,
        kinship: Kinship,
    ) -> Result<Evidence> {
        let filter = &self.request.filter;
        let mut evidence = Evidence::default();
        if self.erased.contains_key(&id) {
            evidence.rows = Some(0);
        } else {
            evidence.rows = rows.count(filter).await?;
            evidence.doubt = evidence.rows.is_none().then_some(Doubt::FilterDoesNotFit);
        }
        if self.has_ids_for(kinship) {
            let found = rows.find(&self.ids, None).await?;
            let unmatched = &found - &rows.find(&found, Some(filter)).await?;
            if self.may_be_erased(id, &unmatched).await? {
                evidence.needs_ids = true;
                evidence.doubt = Some(Doubt::SameId);
                evidence.doubt_if_clean(Doubt::SameId);
            }
        }
        Ok(evidence)
    }

    async fn search_snapshot(
        &self,
        namespace: &Arc<Namespace>,
        snapshot: Snapshot,
        kinship: Kinship,
    ) -> Result<Evidence> {
        let state = namespace.snapshot_state(snapshot).await?;
        let rows = self.snapshot_rows(namespace, &state)?;
        let mut evidence = self.search_files(&rows, namespace.id(), kinship).await?;
        if vector_policy::has_lost_rows(&state) {
            evidence.doubt_if_clean(Doubt::VectorIndex);
        }
        Ok(evidence)
    }

    fn snapshot_rows(&self, namespace: &Namespace, state: &State) -> Result<Rows> {
        let bucket = Arc::clone(&self.shared.bucket);
        let checkpoint = Checkpoint::of(state, state.seq);
        Rows::of_checkpoint(self.shared, bucket, &namespace.name, &checkpoint)
    }

    /// Searches the backups of a name in one bucket. Also returns whether that bucket has versioning.
    async fn search_location(
        &self,
        name: &NamespaceName,
        location: &BackupLocation,
    ) -> Result<(Vec<Finding>, bool)> {
        if let Some(repository) = &location.repository {
            let repository = Arc::new(repository.sibling(name));
            let search = async {
                let findings = self.search_backups(&repository, location).await?;
                Ok::<_, Error>((findings, repository.keeps_versions().await?))
            };
            match search.await {
                Err(error) if !location.is_chosen => {
                    let marker = ErasureMarker::location(&location.url).key(name);
                    tracing::warn!(namespace = %name, marker, error = %error.chain(), "an erasure cannot search a bucket of backups");
                }
                outcome => return outcome,
            }
        }
        let holder = self.backup_holder(name, None, location);
        let suspicions = self.suspect_lineage(name, Suspect::Location(&location.url));
        let evidence = Evidence::doubtful(Doubt::Unreachable, !self.ids.is_empty());
        let finding = evidence.into_finding(holder, Handle::Fixed, suspicions);
        Ok((vec![finding], false))
    }

    async fn search_backups(
        &self,
        repository: &Arc<Repository>,
        location: &BackupLocation,
    ) -> Result<Vec<Finding>> {
        let name = repository.name();
        let list = repository.list().await?;
        let mut findings = Vec::new();
        for (label, backup) in &list.backups {
            let origin = backup.namespace;
            let Some(kinship) = self.family.kinship(origin, name) else {
                continue;
            };
            let search = async {
                let (_, capture) = repository.open(label).await?;
                let rows =
                    Rows::of_checkpoint(self.shared, capture.bucket, name, &capture.checkpoint)?;
                self.search_files(&rows, origin, kinship).await
            };
            let mut evidence = match search.await {
                Err(error) if error.code() == Code::BackupNotFound => continue,
                search => search.or_else(|error| self.unreadable(error, kinship))?,
            };
            let suspects = [Suspect::Backup(label), Suspect::Location(&location.url)];
            if self.is_suspect(name, origin, backup.seq, &suspects) {
                evidence.doubt_if_clean(Doubt::EarlierErasure);
            }
            let holder = self.backup_holder(name, Some(label), location);
            let handle = Handle::Backup {
                repository: Arc::clone(repository),
                backup: *backup,
                kinship,
                is_chosen: location.is_chosen,
            };
            let suspicion = Suspicion::new(origin, backup.seq, suspects[0]);
            findings.push(evidence.into_finding(holder, handle, vec![suspicion]));
        }
        let unfinished = repository.unfinished(&list).await?;
        let unreadable = (list.unreadable.iter()).map(|label| (label, Doubt::Unreadable));
        let unfinished = unfinished.iter().map(|label| (label, Doubt::Unfinished));
        for (label, doubt) in unreadable.chain(unfinished) {
            let holder = self.backup_holder(name, Some(label), location);
            let suspicions = self.suspect_lineage(name, Suspect::Backup(label));
            let evidence = Evidence::doubtful(doubt, !self.ids.is_empty());
            findings.push(evidence.into_finding(holder, Handle::Fixed, suspicions));
        }
        Ok(findings)
    }

    /// Searches a snapshot or a backup of `origin`. An id counts as the document only in the namespace in which the filter found it.
    async fn search_files(
        &self,
        rows: &Rows,
        origin: NamespaceId,
        kinship: Kinship,
    ) -> Result<Evidence> {
        let filter = &self.request.filter;
        let n_matches = rows.count(filter).await?;
        let mut found = BTreeSet::new();
        if self.has_ids_for(kinship) {
            found = rows.find(&self.ids, None).await?;
        }
        let own_ids = (self.erased.get(&origin)).map_or_else(BTreeSet::new, |ids| ids & &found);
        let has_matches = n_matches.is_some_and(|n_matches| n_matches > 0);
        if !own_ids.is_empty() {
            let mut filters = vec![rows.id_filter(&own_ids)];
            filters.extend(has_matches.then(|| filter.clone()));
            return Ok(Evidence {
                rows: rows.count(&Filter::Or(filters)).await?,
                doubt: None,
                needs_ids: !has_matches,
            });
        }
        Ok(match n_matches {
            _ if !has_matches && self.may_be_erased(origin, &found).await? => {
                Evidence::doubtful(Doubt::SameId, true)
            }
            None => Evidence::doubtful(Doubt::FilterDoesNotFit, false),
            Some(0) if rows.has_dropped_attribute_of(filter).await? => {
                Evidence::doubtful(Doubt::DroppedAttribute, false)
            }
            rows => Evidence {
                rows,
                doubt: if has_matches { kinship.doubt() } else { None },
                needs_ids: false,
            },
        })
    }

    /// Whether one of some documents of `origin` may be a version of a document that is erased in a relative.
    async fn may_be_erased(&self, origin: NamespaceId, ids: &BTreeSet<DocId>) -> Result<bool> {
        for (target, erased_ids) in self.erased.iter().filter(|(id, _)| **id != origin) {
            let mut shared_ids = ids & erased_ids;
            if shared_ids.is_empty() {
                continue;
            }
            for branch in self.family.lineage.branches_between(*target, origin) {
                if let Some(inherited) = self.inherited_ids(branch, &shared_ids).await? {
                    shared_ids = inherited;
                }
            }
            if !shared_ids.is_empty() {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Returns those of some ids that a branch was born with. `None` if that is no longer known, or if a merge may have passed on others.
    async fn inherited_ids(
        &self,
        branch: NamespaceId,
        ids: &BTreeSet<DocId>,
    ) -> Result<Option<BTreeSet<DocId>>> {
        let Some(namespace) = (self.family.namespaces()).find(|member| member.id() == branch)
        else {
            return Ok(None);
        };
        let snapshots = Arc::clone(&namespace.view().state.snapshots);
        let is_merging = snapshots.keys().any(|label| is_merge_head(label));
        let base = match snapshots.get(MERGE_BASE) {
            Some(base) if !is_merging => *base,
            _ => return Ok(None),
        };
        let state = match namespace.snapshot_state(base).await {
            Err(error) if error.code() == Code::StateNotRetained => return Ok(None),
            state => state?,
        };
        // Only the first state of a branch is its own merge base.
        if state.snapshots.get(MERGE_BASE) != Some(&base) {
            return Ok(None);
        }
        let rows = self.snapshot_rows(namespace, &state)?;
        rows.find(ids, None).await.map(Some)
    }

    /// Equal ids say nothing outside the lineage.
    fn has_ids_for(&self, kinship: Kinship) -> bool {
        !self.ids.is_empty() && kinship == Kinship::Lineage
    }

    /// Turns the errors that a repetition would meet again into a doubt.
    fn unreadable(&self, error: Error, kinship: Kinship) -> Result<Evidence> {
        let doubt = match error.code() {
            Code::EncryptionKeyUnavailable => Doubt::KeyUnavailable,
            Code::ObjectMissing | Code::UnknownFormat => Doubt::Unreadable,
            _ if error.kind() == ErrorKind::Corrupted => Doubt::Unreadable,
            _ => return Err(error),
        };
        Ok(Evidence::doubtful(doubt, self.has_ids_for(kinship)))
    }

    /// Whether an earlier request has left a suspicion on a holder. A request by id needs none: it finds every version.
    fn is_suspect(
        &self,
        name: &NamespaceName,
        origin: NamespaceId,
        seq: WalSeq,
        suspects: &[Suspect<'_>],
    ) -> bool {
        let covers = |marker: &ErasureMarker| match marker {
            ErasureMarker::Suspicion(suspicion) => {
                (suspects.iter()).any(|suspect| suspicion.covers(origin, seq, *suspect))
            }
            _ => false,
        };
        !is_by_id(&self.request.filter)
            && (self.family.markers_of(name).iter().any(covers)
                || !self.family.inherited_suspicions(origin).is_empty())
    }

    /// Suspects a holder whose origin is unknown, in each incarnation of its name that belongs to the lineage.
    fn suspect_lineage(&self, name: &NamespaceName, suspect: Suspect<'_>) -> Vec<Suspicion> {
        let members = (self.family.members.iter())
            .filter(|(_, member)| member.name == *name && member.kinship == Kinship::Lineage);
        let suspicion = |(id, _): (&NamespaceId, _)| {
            let namespace = self.family.namespaces().find(|member| member.id() == *id);
            let seq = namespace.map_or(ANY_SEQ, |namespace| namespace.view().seq);
            Suspicion::new(*id, seq, suspect)
        };
        members.map(suspicion).collect()
    }

    fn backup_holder(
        &self,
        name: &NamespaceName,
        label: Option<&String>,
        location: &BackupLocation,
    ) -> Holder {
        let is_told = self.request.is_by_operator && !location.is_chosen;
        Holder {
            location: is_told.then(|| location.url.clone()),
            ..Holder::new(HolderKind::Backup, name, label)
        }
    }
}
