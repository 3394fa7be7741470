//! Erases chosen documents: deletes them, has `maintain` remove all dead values, and accounts for the places that still hold them.
//!
//! Read [`erase`] first. `family.rs` finds the related namespaces, and `holders.rs` the snapshots and backups.

mod family;
mod holders;
mod report;
mod request;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use self::family::Relative;
use self::holders::Subject;
pub use self::report::{ErasedNamespace, ErasureReport, Holder, HolderKind};
pub use self::request::{Erase, Reach, ReachOf};
use super::backup::Repository;
use super::{COMMIT_ATTEMPTS_MAX, check_running};
use crate::catalog::Catalog;
use crate::error::{Code, Error, ErrorKind, Result};
use crate::lsm::erasure;
use crate::lsm::shared_erasures::MarkLink;
use crate::lsm::state::Lifecycle;
use crate::maintain::erasure::{ErasureProgress, ErasureWork, commit_mark, cut_history, run_round};
use crate::namespace::{Namespace, View};
use crate::rows::raw;
use crate::types::filter::Filter;
use crate::types::system::Cutoffs;
use crate::types::{DocId, NamespaceId, NamespaceName, Timestamp, WalSeq};
use crate::write::{self, Replacement};
use crate::{filter, maintain, read};

/// Documents of one namespace that a request may erase. Their ids stay in memory, to be looked for in snapshots and backups.
const DOCUMENTS_MAX: usize = 1_000_000;
/// Documents deleted in one commit.
const DOCUMENTS_PER_COMMIT: usize = 100_000;

/// Checks what could refuse a request in the namespace that it names. Errors: `InvalidRequest`, `NotFound`, `Unavailable`.
pub(crate) async fn check_erasure(namespace: &Arc<Namespace>, request: &Erase) -> Result<()> {
    check_settings(namespace, request).await?;
    check_target(namespace, &request.filter).await.map(drop)
}

async fn check_settings(namespace: &Namespace, request: &Erase) -> Result<()> {
    let (shared, url) = (&namespace.shared, request.backup_url.as_deref());
    shared.options.check_level("erasure", erasure::LEVEL)?;
    holders::repository(shared, &namespace.name, url).await?;
    Ok(())
}

/// Checks that documents can be erased in a namespace, and returns their ids.
async fn check_target(namespace: &Arc<Namespace>, filter: &Filter) -> Result<Vec<DocId>> {
    let view = namespace.live_view().await?;
    maintain::check_writable(namespace, &view.state)?;
    find_documents(namespace, &view, filter).await
}

async fn find_documents(
    namespace: &Arc<Namespace>,
    view: &View,
    filter: &Filter,
) -> Result<Vec<DocId>> {
    let bound = filter::bind(filter, &view.schema)?;
    let (cutoffs, report) = (Cutoffs::default(), maintain::on_read);
    match read::matching_ids(namespace, view, &bound, cutoffs, DOCUMENTS_MAX, report).await? {
        (ids, false) => Ok(ids),
        (_, true) => Err(Error::invalid(format!(
            "an erasure takes at most {DOCUMENTS_MAX} documents, found more: send several with narrower filters, such as ranges of `id`"
        ))),
    }
}

/// Erases the documents of a request. Errors: `InvalidRequest`; as `write` and `compact`. Cancel safe when run on its own task.
pub(crate) async fn erase(
    catalog: &Arc<Catalog>,
    namespace: &Arc<Namespace>,
    request: &Erase,
    progress: &ErasureProgress,
) -> Result<ErasureReport> {
    progress.begin("finding the documents", 1);
    check_settings(namespace, request).await?;
    let mut targets = vec![Arc::clone(namespace)];
    if request.erases_branches {
        let family = family::find(catalog, namespace, false).await?.into_iter();
        let branches = family.filter(|relative| {
            relative.life() == Lifecycle::Live
                && relative.namespace.id() != namespace.id()
                && (request.reach.0)(&relative.namespace.name) == Reach::Erase
        });
        targets.extend(branches.map(|relative| relative.namespace));
    }
    let mut run = ErasureRun {
        catalog,
        request,
        progress,
        began_at: catalog.shared.clock.now(),
        ids: BTreeSet::new(),
        marks: BTreeMap::new(),
        report: ErasureReport {
            dry_run: request.dry_run,
            ..ErasureReport::default()
        },
    };
    // A filter that does not fit one namespace must change none. The deletion then looks again, at a newer state.
    for target in &targets {
        let within = |error: Error| error.within(&format!("namespace `{}`", target.name));
        let ids = check_target(target, &request.filter)
            .await
            .map_err(within)?;
        run.report.namespaces.push(ErasedNamespace {
            name: target.name.clone(),
            rows: ids.len() as u64,
            rewritten: ErasureWork::default(),
        });
        run.ids.extend(ids);
    }
    if !request.dry_run {
        for (position, target) in targets.iter().enumerate() {
            run.report.namespaces[position].rows = run.delete_documents(target).await?;
        }
        // Before the long work, since a repetition after a failure could not make up for it.
        run.note_in_branches(&targets).await?;
        for (position, target) in targets.iter().enumerate() {
            run_round(
                target,
                progress,
                &mut run.report.namespaces[position].rewritten,
            )
            .await?;
        }
    }
    // Only now, so that no branch, snapshot or backup that was made meanwhile is missed.
    let family = family::find(catalog, namespace, !request.dry_run).await?;
    run.account(&family, &targets).await?;
    if !request.dry_run {
        run.remove_files(&family, &targets).await?;
    }
    Ok(run.report)
}

/// An erasure in progress.
struct ErasureRun<'a> {
    catalog: &'a Catalog,
    request: &'a Erase,
    progress: &'a ErasureProgress,
    began_at: Timestamp,
    /// The ids of the documents, in all namespaces.
    ids: BTreeSet<DocId>,
    /// The marks that it has left in each namespace.
    marks: BTreeMap<NamespaceId, Vec<MarkLink>>,
    report: ErasureReport,
}

impl ErasureRun<'_> {
    /// Deletes the documents and marks the erasure, again if an undo or a restore has brought some back in between. Returns their number.
    async fn delete_documents(&mut self, namespace: &Arc<Namespace>) -> Result<u64> {
        let (mut n_deleted, mut marked_seq) = (0, None);
        for _ in 0..COMMIT_ATTEMPTS_MAX {
            let view = namespace.live_view().await?;
            let ids = find_documents(namespace, &view, &self.request.filter).await?;
            if let Some(seq) = marked_seq.filter(|_| ids.is_empty()) {
                self.mark_backups(namespace, seq).await?;
                return Ok(n_deleted);
            }
            self.progress
                .begin("deleting", ids.len().div_ceil(DOCUMENTS_PER_COMMIT));
            for ids in ids.chunks(DOCUMENTS_PER_COMMIT) {
                check_running(&namespace.shared)?;
                let replacement = Replacement {
                    schema: Arc::clone(&view.schema),
                    documents: ids.iter().map(|id| (id.clone(), None)).collect(),
                    author: self.request.author.clone(),
                    undo: None,
                };
                if write::replace(namespace, &view, replacement)
                    .await?
                    .is_none()
                {
                    // Another write has changed one of them, which may no longer match.
                    break;
                }
                n_deleted += ids.len() as u64;
                self.ids.extend(ids.iter().cloned());
                self.progress.advance();
            }
            let mark = commit_mark(namespace, self.began_at).await?;
            self.marks.entry(namespace.id()).or_default().push(mark);
            marked_seq = Some(mark.seq);
        }
        Err(maintain::contended_error(namespace))
    }

    /// Tells later merges which branches were erased with their sources.
    async fn note_in_branches(&self, targets: &[Arc<Namespace>]) -> Result<()> {
        for target in targets {
            let source = (target.view().state.parent.as_ref()).map(|parent| parent.namespace);
            let Some(marks) = source.and_then(|source| self.marks.get(&source)) else {
                continue;
            };
            // The branch may have changed one of the documents so that the filter misses it.
            let view = target.live_view().await?;
            match find_documents(target, &view, &self.ids_filter()).await {
                Ok(ids) if ids.is_empty() => {
                    maintain::commit_notes(target, |state| state.note_shared_erasures(marks))
                        .await?;
                }
                Err(error) if error.kind() != ErrorKind::InvalidRequest => return Err(error),
                // It has some, or too many to list, or ids of another type. Without the note, its merge needs `include_erased`.
                _ => {}
            }
        }
        Ok(())
    }

    fn ids_filter(&self) -> Filter {
        Filter::In {
            attribute: "id".to_owned(),
            values: self.ids.iter().map(raw::of_id).collect(),
            negated: false,
        }
    }

    /// Tells later restores about an erasure: those on this bucket, and those elsewhere that read the same backups.
    async fn mark_backups(&self, namespace: &Namespace, seq: WalSeq) -> Result<()> {
        let (shared, name) = (&namespace.shared, &namespace.name);
        let own_repository = Repository::new(shared, Arc::clone(&shared.bucket), name);
        own_repository.mark_erasure(namespace.id(), seq).await?;
        let url = self.request.backup_url.as_deref();
        if (url.is_some() || shared.options.backup.url.is_some())
            && let Some(repository) = holders::repository(shared, name, url).await?
        {
            repository.mark_erasure(namespace.id(), seq).await?;
        }
        Ok(())
    }

    /// Finds the holders in a family, and removes those that the options name.
    async fn account(&mut self, family: &[Relative], targets: &[Arc<Namespace>]) -> Result<()> {
        let request = self.request;
        let subject = Subject {
            request: request.filter.clone(),
            ids: self.ids_filter(),
        };
        self.progress
            .begin("searching snapshots and backups", family.len());
        let mut searched_names = BTreeSet::new();
        for relative in family {
            let (namespace, name) = (&relative.namespace, &relative.namespace.name);
            let reach = (request.reach.0)(name);
            let is_target = targets.iter().any(|target| target.id() == namespace.id());
            if reach == Reach::Hidden {
                self.report.n_hidden += u64::from(relative.life() != Lifecycle::Reaped);
                continue;
            }
            let may_drop = reach == Reach::Erase && request.drops_deleted_namespaces;
            match relative.life() {
                Lifecycle::Live => self.account_live(namespace, is_target, &subject).await?,
                Lifecycle::Dropped => {
                    let is_dropped = may_drop
                        && (request.dry_run || self.catalog.erase_dropped(namespace).await?);
                    let holder = whole_namespace(HolderKind::DeletedNamespace, name, None);
                    self.add_holder(holder, is_dropped);
                }
                // Its documents are given up, so `remove_files` needs no option to finish it.
                Lifecycle::Reaped => {}
            }
            if searched_names.insert(name) {
                let is_erased = targets.iter().any(|target| target.name == *name)
                    || may_drop && relative.life() != Lifecycle::Live;
                self.account_backups(name, is_erased, &subject).await?;
            }
            self.progress.advance();
        }
        self.account_former_relatives(family, &targets[0].name, &subject)
            .await
    }

    async fn account_former_relatives(
        &mut self,
        family: &[Relative],
        own_name: &NamespaceName,
        subject: &Subject,
    ) -> Result<()> {
        let url = self.request.backup_url.as_deref();
        let Some(repository) = holders::repository(&self.catalog.shared, own_name, url).await?
        else {
            return Ok(());
        };
        for name in family::former_names(self.catalog, own_name, family, &repository).await? {
            match (self.request.reach.0)(&name) {
                Reach::Hidden => self.report.n_hidden += 1,
                reach => {
                    let is_erased = reach == Reach::Erase && self.request.drops_deleted_namespaces;
                    self.account_backups(&name, is_erased, subject).await?;
                }
            }
        }
        Ok(())
    }

    async fn account_live(
        &mut self,
        namespace: &Arc<Namespace>,
        is_target: bool,
        subject: &Subject,
    ) -> Result<()> {
        if !is_target {
            // Even without such a document now, its history may have one.
            let view = namespace.live_view().await?;
            let rows = match filter::bind(&subject.request, &view.schema) {
                Ok(bound) => {
                    Some(read::count_matching(namespace, &view, &bound, maintain::on_read).await?)
                }
                Err(_) => None,
            };
            self.add_holder(
                whole_namespace(HolderKind::Branch, &namespace.name, rows),
                false,
            );
        }
        for holder in holders::snapshots(namespace, subject).await? {
            let is_dropped = is_target && self.request.drops_snapshots && holder.rows.is_some();
            if let Some(label) = holder
                .name
                .as_ref()
                .filter(|_| is_dropped && !self.request.dry_run)
            {
                ignore(
                    Code::SnapshotNotFound,
                    maintain::delete_snapshot(namespace, label).await,
                )?;
            }
            self.add_holder(holder, is_dropped);
        }
        Ok(())
    }

    async fn account_backups(
        &mut self,
        name: &NamespaceName,
        is_erased: bool,
        subject: &Subject,
    ) -> Result<()> {
        let url = self.request.backup_url.as_deref();
        let Some(repository) = holders::repository(&self.catalog.shared, name, url).await? else {
            return Ok(());
        };
        let may_drop = is_erased && self.request.drops_backups;
        for holder in holders::backups(self.catalog, &repository, name, subject).await? {
            let label = holder.name.as_deref().unwrap_or_default();
            let is_dropped =
                may_drop && (holder.rows.is_some() || repository.has_lost_manifest(label).await?);
            if is_dropped && !self.request.dry_run {
                ignore(Code::BackupNotFound, repository.erase(label).await)?;
            }
            self.add_holder(holder, is_dropped);
        }
        if is_erased && !self.request.dry_run {
            // A deletion only logs a failure to remove its files.
            repository.sweep().await?;
        }
        Ok(())
    }

    fn add_holder(&mut self, holder: Holder, is_dropped: bool) {
        match is_dropped {
            true => self.report.dropped.push(holder),
            false => self.report.remaining.push(holder),
        }
    }

    /// Deletes the files that nothing holds any more. Branches go first, since they release those of their sources.
    async fn remove_files(
        &mut self,
        family: &[Relative],
        targets: &[Arc<Namespace>],
    ) -> Result<()> {
        self.progress.begin("deleting files", family.len());
        for Relative { namespace, .. } in family {
            let position = targets
                .iter()
                .position(|target| target.id() == namespace.id());
            if let Some(position) = position {
                cut_history(namespace, &mut self.report.namespaces[position].rewritten).await?;
            } else if namespace.view().state.life == Lifecycle::Reaped {
                self.catalog.erase_dropped(namespace).await?;
            }
            self.progress.advance();
        }
        self.catalog.shared.clear_caches().await
    }
}

fn whole_namespace(kind: HolderKind, name: &NamespaceName, rows: Option<u64>) -> Holder {
    Holder {
        kind,
        namespace: name.clone(),
        name: None,
        rows,
    }
}

fn ignore(code: Code, outcome: Result<()>) -> Result<()> {
    outcome.or_else(|error| {
        if error.code() == code {
            Ok(())
        } else {
            Err(error)
        }
    })
}
