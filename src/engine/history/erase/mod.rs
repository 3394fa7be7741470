//! Erases chosen documents: deletes them, has `maintain` remove all dead values, and accounts for the places that still hold them.
//!
//! Read [`erase`] first. `family.rs` finds the related namespaces, `survey.rs` searches them with their snapshots and backups, and
//! `account.rs` removes or reports what it has found. Reasons: `docs/decisions/0026-erasure-ends-history.md`.

mod account;
mod discovery;
mod family;
mod lineage;
mod locations;
mod report;
mod request;
mod search;
mod survey;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use self::account::Account;
use self::family::Family;
use self::lineage::Kinship;
use self::locations::chosen_repository;
pub use self::report::{Doubt, ErasedNamespace, ErasureReport, Holder, HolderKind};
pub use self::request::{Erase, Reach, ReachOf};
use self::search::{ErasedIds, Rows, is_by_id};
use self::survey::Survey;
use super::backup::Repository;
use super::{COMMIT_ATTEMPTS_MAX, check_running};
use crate::catalog::Catalog;
use crate::error::{Error, Result};
use crate::lsm::State;
use crate::lsm::shared_erasures::MarkLink;
use crate::lsm::state::Lifecycle;
use crate::maintain::erasure::{ErasureProgress, ErasureWork, commit_mark, cut_history, run_round};
use crate::namespace::{Namespace, View};
use crate::types::filter::Filter;
use crate::types::system::Cutoffs;
use crate::types::{DocId, NamespaceId, NamespaceName, Timestamp, WalSeq};
use crate::write::{self, Replacement};
use crate::{access_log, filter, maintain, read};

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
    chosen_repository(shared, &namespace.name, url).await?;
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

/// The other namespaces that the alias of a request has stood for. Errors: `Unavailable`, `Corrupted`.
async fn earlier_targets(
    catalog: &Catalog,
    namespace: &Namespace,
    request: &Erase,
) -> Result<BTreeSet<NamespaceName>> {
    let Some(alias) = &request.alias else {
        return Ok(BTreeSet::new());
    };
    let targets = access_log::alias_targets(&*catalog.shared.bucket, alias).await;
    let within = |error: Error| {
        error.within(&format!("cannot list the earlier namespaces of alias `{alias}`, so erase by each namespace's own name"))
    };
    let mut targets = targets.map_err(within)?;
    targets.remove(&namespace.name);
    Ok(targets)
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
    let earlier_targets = earlier_targets(catalog, namespace, request).await?;
    let mut targets = vec![Arc::clone(namespace)];
    // A filter misses the other versions of its documents, which only their ids lead to.
    let needs_ids = !request.dry_run && !is_by_id(&request.filter);
    let mut first_family = None;
    if request.erases_branches || needs_ids {
        let family = Family::find(catalog, namespace, request, &BTreeSet::new(), false).await?;
        let is_target = |relative: &&Arc<Namespace>| {
            request.erases_branches
                && relative.id() != namespace.id()
                && relative.view().state.life == Lifecycle::Live
                && family.kinship(relative.id(), &relative.name) == Some(Kinship::Lineage)
                && (request.reach.0)(&relative.name) == Reach::Erase
        };
        targets.extend(family.namespaces().filter(is_target).cloned());
        first_family = Some(family);
    }
    let mut run = ErasureRun {
        catalog,
        request,
        progress,
        began_at: catalog.shared.clock.now(),
        ids: ErasedIds::new(),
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
        run.ids.insert(target.id(), ids.into_iter().collect());
    }
    if let Some(family) = first_family
        && needs_ids
        && run.ids.values().any(|ids| !ids.is_empty())
    {
        // Before the deletion, after which a repetition of a request that has failed would not know the ids.
        let survey = Survey::new(&catalog.shared, request, &family, &run.ids);
        for finding in survey.run().await? {
            if finding.needs_ids {
                account::record_suspicions(&catalog.shared, &finding).await?;
            }
        }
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
    progress.begin("searching snapshots and backups", 1);
    let family = Family::find(
        catalog,
        namespace,
        request,
        &earlier_targets,
        !request.dry_run,
    )
    .await?;
    let survey = Survey::new(&catalog.shared, request, &family, &run.ids);
    let account = Account {
        catalog,
        request,
        family: &family,
        erased: &run.ids,
    };
    account.settle(survey.run().await?, &mut run.report).await?;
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
    ids: ErasedIds,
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
                let erased_ids = self.ids.entry(namespace.id()).or_default();
                erased_ids.extend(ids.iter().cloned());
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
        let ids: BTreeSet<DocId> = self.ids.values().flatten().cloned().collect();
        for target in targets {
            let source = (target.view().state.parent.as_ref()).map(|parent| parent.namespace);
            let Some(marks) = source.and_then(|source| self.marks.get(&source)) else {
                continue;
            };
            // The branch may have changed one of the documents so that the filter misses it. Its merge then needs `include_erased`.
            let view = target.live_view().await?;
            if (Rows::of_view(target, &view).find(&ids, None).await?).is_empty() {
                let notes = |state: &State| {
                    if state.reset_at == view.state.reset_at {
                        state.note_shared_erasures(marks)
                    } else {
                        // A restore has replaced the documents that were searched.
                        BTreeMap::new()
                    }
                };
                maintain::commit_notes(target, notes).await?;
            }
        }
        Ok(())
    }

    /// Tells later restores about an erasure: those on this bucket, and those elsewhere that read the same backups.
    async fn mark_backups(&self, namespace: &Namespace, seq: WalSeq) -> Result<()> {
        let (shared, name) = (&namespace.shared, &namespace.name);
        let own_repository = Repository::new(shared, Arc::clone(&shared.bucket), name);
        own_repository.mark_erasure(namespace.id(), seq).await?;
        let url = self.request.backup_url.as_deref();
        if (url.is_some() || shared.options.backup.url.is_some())
            && let Some(repository) = chosen_repository(shared, name, url).await?
        {
            repository.mark_erasure(namespace.id(), seq).await?;
        }
        Ok(())
    }

    /// Deletes the files that nothing holds any more. Branches go first, since they release those of their sources.
    async fn remove_files(&mut self, family: &Family, targets: &[Arc<Namespace>]) -> Result<()> {
        self.progress
            .begin("deleting files", family.namespaces().count());
        for namespace in family.namespaces() {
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
        for lender in &family.reaped_lenders {
            self.catalog.erase_dropped(lender).await?;
        }
        let works = (self.report.namespaces.iter_mut()).map(|erased| &mut erased.rewritten);
        let relatives = family.namespaces();
        self.catalog
            .clear_caches_after_erasure(targets.iter().zip(works).collect(), relatives.collect())
            .await
    }
}
