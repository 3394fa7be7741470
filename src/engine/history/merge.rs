//! Merges a branch into its source, by comparing both with the snapshot `merge-base`. Afterwards the merged state is that base.
//!
//! A first pass only checks, so that a refusal changes nothing. The second writes. `merge/plan.rs` has the rules.

mod bases;
mod changes;
mod plan;

use std::sync::Arc;

use self::bases::{Bases, MergeHead};
use self::changes::Changes;
use self::plan::{Change, Plan, Planner};
use super::{
    COMMIT_ATTEMPTS_MAX, COMMIT_BYTES_MAX, Commits, check_running, commit_cost_bytes,
    reserve_memory,
};
use crate::error::{Code, Error, ErrorKind, Fact, Result};
use crate::lsm::State;
use crate::lsm::erasure::ErasureMark;
use crate::maintain;
use crate::maintain::erasure::erased_documents_error;
use crate::namespace::{Namespace, View};
use crate::read::{self, Documents};
use crate::rows::derived::DerivedVectors;
use crate::rows::fields::fields_bytes;
use crate::rows::lineage::Lineage;
use crate::types::{DocId, NamespaceName, NamespaceSchema, WalSeq};
use crate::write::{self, Replacement};

/// Conflicting ids listed in a report.
const REPORTED_CONFLICTS_MAX: usize = 1_000;
/// Conflicting ids listed in an error.
const ERROR_CONFLICTS_MAX: usize = 100;

/// The rule for documents that both sides have changed.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum OnConflict {
    /// Merge nothing.
    #[default]
    Refuse,
    /// Keep the source's version.
    Ours,
    /// Take the branch's version.
    Theirs,
}

/// A request to merge a branch.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Merge {
    /// The branch.
    pub from: NamespaceName,
    /// The rule for conflicts.
    pub on_conflict: OnConflict,
    /// Whether to report only.
    pub dry_run: bool,
    /// The name of the API key that asks for it.
    pub author: Option<Arc<str>>,
}

/// The result of a merge.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct MergeReport {
    /// The position of the source afterwards.
    pub seq: WalSeq,
    /// The writes to the source.
    pub commits: Commits,
    /// The number of documents that both sides changed in different ways.
    pub n_conflicts: u64,
    /// The first of their ids, ascending.
    pub conflicts: Vec<DocId>,
}

/// A request, and the last erasure in the source when it began.
struct MergeRun<'a> {
    merge: &'a Merge,
    erasure: Option<ErasureMark>,
}

/// A pass over the changes of a branch.
struct MergePass<'a> {
    source: &'a Arc<Namespace>,
    branch: &'a Arc<Namespace>,
    run: &'a MergeRun<'a>,
    bases: Bases,
    /// The views of the base and of unfinished merges, then the state to merge.
    states: Vec<Arc<View>>,
    lineage: Lineage,
    should_write: bool,
    report: MergeReport,
}

/// Merges `branch` into `source`. Repeating a merge that failed halfway completes it.
///
/// Errors: `Conflict` with code `merge_conflict`; `InvalidRequest` if `branch` is not a branch of `source` or does not fit
/// its schema; `Gone` without a merge base; `Unavailable` if another merge replaces it; as `write`.
/// Cancel safe when run on its own task.
pub(crate) async fn merge(
    source: &Arc<Namespace>,
    branch: &Arc<Namespace>,
    request: &Merge,
    includes_erased: bool,
) -> Result<MergeReport> {
    let (ours, newest_view) = (source.live_view().await?, branch.live_view().await?);
    Bases::from_state(source, branch, &newest_view.state)?;
    maintain::check_writable(source, &ours.state)?;
    if !includes_erased && !request.dry_run {
        check_erasures(&ours.state, branch, &newest_view.state)?;
    }
    let run = &MergeRun {
        merge: request,
        erasure: ours.state.erasure_mark(),
    };
    let _memory = reserve_memory(source).await?;
    let (report, unfinished_head) = check(source, branch, run).await?;
    if request.dry_run {
        return Ok(report);
    }
    refuse_conflicts(request, report.n_conflicts, &report.conflicts)?;
    if !newest_view.state.shares_erasures_of(&ours.state) {
        // The source may be a branch itself, whose own merge would pass on the erased documents that come back.
        maintain::commit_notes(source, State::forget_shared_erasures).await?;
    }
    commit(source, branch, run, unfinished_head).await
}

/// Checks that the source has erased nothing that the branch may still have.
fn check_erasures(source: &State, branch: &Namespace, branch_state: &State) -> Result<()> {
    match source.erasure_mark() {
        Some(mark) if !branch_state.shares_erasures_of(source) => {
            Err(erased_documents_error(&format!(
                "documents of the source were erased, last at {}, and not each time in branch `{}`",
                mark.at.to_rfc3339(),
                branch.name
            )))
        }
        _ => Ok(()),
    }
}

/// Compares the newest state of the branch without writing. Also returns the head of an unfinished merge of the same documents.
async fn check(
    source: &Arc<Namespace>,
    branch: &Arc<Namespace>,
    run: &MergeRun<'_>,
) -> Result<(MergeReport, Option<MergeHead>)> {
    let mut newest_view = branch.live_view().await?;
    for _ in 0..COMMIT_ATTEMPTS_MAX {
        let bases = Bases::from_state(source, branch, &newest_view.state)?;
        let dry_run_result = async {
            let mut pass = MergePass::new(source, branch, run, bases.clone(), &newest_view).await?;
            let matches_newest_view = |view: &mut Arc<View>| {
                newest_view.first_unflushed_seq().is_none()
                    && view.state.segments == newest_view.state.segments
                    && view.schema == newest_view.schema
            };
            let unfinished_head = bases
                .heads
                .last()
                .filter(|_| pass.states.pop_if(matches_newest_view).is_some());
            if unfinished_head.is_none() {
                bases.check_head_limit(branch)?;
            }
            pass.states.push(Arc::clone(&newest_view));
            pass.run().await?;
            Ok((pass.report, unfinished_head.cloned()))
        };
        let dry_run_result = dry_run_result.await;
        // Another merge may have written later versions meanwhile, or released the files of these bases.
        newest_view = branch.live_view().await?;
        if bases.confirm(branch, &newest_view.state).is_ok() {
            return dry_run_result;
        }
    }
    Err(bases::superseded_error(branch))
}

/// Writes the changes to the source, and advances the base.
async fn commit(
    source: &Arc<Namespace>,
    branch: &Arc<Namespace>,
    run: &MergeRun<'_>,
    unfinished_head: Option<MergeHead>,
) -> Result<MergeReport> {
    let (head, is_resumed) = bases::take_head(branch, unfinished_head).await?;
    let newest_view = branch.live_view().await?;
    let bases = Bases::from_state(source, branch, &newest_view.state)?;
    if bases.heads.last() != Some(&head) {
        return Err(bases::superseded_error(branch));
    }
    let mut commits = Commits::default();
    let merge_result = async {
        if is_resumed || bases.heads.len() > 1 {
            bases::fence(source, &head).await?;
        }
        let mut pass = MergePass::new(source, branch, run, bases.clone(), &newest_view).await?;
        pass.should_write = true;
        let lineage = pass.run().await;
        commits = pass.report.commits;
        bases.advance(branch, head.1, &lineage?).await?;
        Ok::<_, Error>(pass.report)
    };
    let error = match merge_result.await {
        Ok(report) => return Ok(report),
        Err(error) if error.kind() == ErrorKind::OutcomeUnknown => error,
        Err(error) => {
            // The merge that replaced this one may have released its files.
            let newest_view = branch.live_view().await.ok();
            let replaced_error =
                newest_view.and_then(|view| bases.confirm(branch, &view.state).err());
            if commits.count == 0 && !is_resumed {
                bases.abandon(branch).await;
            }
            replaced_error.unwrap_or(error)
        }
    };
    Err(commits.annotate_error(error))
}

fn refuse_conflicts(request: &Merge, count: u64, ids: &[DocId]) -> Result<()> {
    let Some(first_id) = ids
        .first()
        .filter(|_| request.on_conflict == OnConflict::Refuse)
    else {
        return Ok(());
    };
    let message = format!(
        "both sides changed {count} of the documents, first `{first_id}`: set `on_conflict` to `theirs` or `ours`"
    );
    let id_texts: Vec<String> = ids
        .iter()
        .take(ERROR_CONFLICTS_MAX)
        .map(DocId::to_string)
        .collect();
    Err(
        Error::new(ErrorKind::Conflict, Code::MergeConflict, message)
            .with_fact(Fact::Conflicts(count))
            .with_fact(Fact::Ids(id_texts.join(","))),
    )
}

impl<'a> MergePass<'a> {
    /// Opens the bases, which come from the branch's view `newest_view`.
    async fn new(
        source: &'a Arc<Namespace>,
        branch: &'a Arc<Namespace>,
        run: &'a MergeRun<'a>,
        bases: Bases,
        newest_view: &Arc<View>,
    ) -> Result<Self> {
        let states = bases.views(branch, newest_view).await?;
        let lineage = bases.lineage(&states[0], &newest_view.state, &source.view())?;
        Ok(Self {
            source,
            branch,
            run,
            bases,
            states,
            lineage,
            should_write: false,
            report: MergeReport::default(),
        })
    }

    /// Applies all changes, and returns the lineage of the merged state.
    async fn run(&mut self) -> Result<Lineage> {
        let mut changes = Changes::new(self.branch, &self.states).await?;
        let schema = Arc::clone(&self.states[self.states.len() - 1].schema);
        // The source's versions are read too.
        let typical_bytes = read::document_bytes(&self.source.view()) as usize;
        let (mut pending_changes, mut bytes) = (Vec::new(), 0);
        while let Some(change_batch) = changes.next().await? {
            check_running(&self.source.shared)?;
            for change in self.without_backfills(change_batch).await? {
                let largest_bytes = change.versions.iter().flatten().map(fields_bytes).max();
                bytes += commit_cost_bytes(&schema, largest_bytes.unwrap_or(0).max(typical_bytes))
                    * (self.states.len() - 1);
                pending_changes.push(change);
            }
            if bytes >= COMMIT_BYTES_MAX {
                self.apply(&std::mem::take(&mut pending_changes)).await?;
                bytes = 0;
            }
        }
        // Even without documents, the schema may change.
        let lineage = self.apply(&pending_changes).await?;
        self.report.seq = self.source.view().seq;
        Ok(lineage)
    }

    /// The schemas of the compared states.
    fn branch_schemas(&self) -> Vec<&NamespaceSchema> {
        self.states.iter().map(|view| &*view.schema).collect()
    }

    /// The attributes that a model has filled since the base on either side, given the source's view.
    fn derived_vectors(&self, ours: &View) -> DerivedVectors {
        let schemas = self.branch_schemas().into_iter();
        let derived = schemas.fold(
            DerivedVectors::of(&ours.schema),
            DerivedVectors::with_earlier,
        );
        let views = self.states.iter().map(|view| &**view).chain([ours]);
        let noted = views.flat_map(|view| view.state.noted_embeddings());
        derived.with_ended(noted.filter(|(target, _)| self.states[0].schema.get(target).is_none()))
    }

    /// Decides with the planner for the source's `view`.
    fn with_planner<T>(&self, view: &View, decide: impl FnOnce(&Planner<'_>) -> T) -> T {
        let branch = self.branch_schemas();
        let lost = view.state.attributes_lost_after(self.lineage.seq());
        let lineage = self.lineage.with_drops(&branch, &view.schema, &lost);
        let derived = self.derived_vectors(view);
        decide(&Planner {
            branch: &branch,
            ours: &view.schema,
            lineage: &lineage,
            derived: &derived.without_texts(|source| lineage.is_dropped(source)),
            on_conflict: self.run.merge.on_conflict,
            base_time: self.bases.base.created_at,
            now: self.source.shared.clock.now(),
        })
    }

    /// Leaves out the documents that only a backfill has changed. They would spread a few edits over many commits.
    async fn without_backfills(&self, changes: Vec<Change>) -> Result<Vec<Change>> {
        let derived = self.derived_vectors(&self.source.view());
        if derived.is_empty() || !changes.iter().any(|change| change.is_derived(&derived)) {
            return Ok(changes);
        }
        let view = self.source.live_view().await?;
        let ids: Vec<DocId> = changes.iter().map(|change| change.id.clone()).collect();
        let ours = Documents::including_hidden(self.source, Arc::clone(&view)).await?;
        let pairs = changes.into_iter().zip(ours.get(&ids).await?);
        Ok(self.with_planner(&view, |planner| {
            let kept = pairs.filter(|(change, ours)| {
                !change.is_derived(&derived) || !planner.is_idle(change, ours.as_ref())
            });
            kept.map(|(change, _)| change).collect()
        }))
    }

    /// Applies some changes to the source in one commit, and returns the lineage afterwards.
    async fn apply(&mut self, changes: &[Change]) -> Result<Lineage> {
        let ids: Vec<DocId> = changes.iter().map(|change| change.id.clone()).collect();
        for _ in 0..COMMIT_ATTEMPTS_MAX {
            let view = self.source.live_view().await?;
            if self.should_write {
                if view.state.erasure_mark() != self.run.erasure {
                    return Err(maintain::contended_error(self.source));
                }
                let newest_view = self.branch.live_view().await?;
                self.bases.confirm(self.branch, &newest_view.state)?;
            }
            let ours = Documents::including_hidden(self.source, Arc::clone(&view)).await?;
            let ours = ours.get(&ids).await?;
            let (plan, lineage) = self.with_planner(&view, |planner| {
                (planner.plan(changes, ours), planner.lineage.clone())
            });
            let Plan {
                schema,
                documents,
                conflicts,
            } = plan?;
            let planned_commit =
                Commits::from_documents(documents.iter().map(|(_, fields)| fields.as_ref()));
            let mut seq = None;
            if self.should_write {
                refuse_conflicts(self.run.merge, conflicts.len() as u64, &conflicts)?;
            }
            // Vectors that arrive without their embedding must stay hidden with their texts.
            let origins = |state: &State| {
                let theirs = &self.states[self.states.len() - 1].state;
                state.notes_of_origins(&schema, theirs.noted_embeddings())
            };
            if self.should_write && !origins(&view.state).is_empty() {
                maintain::commit_notes(self.source, origins).await?;
                continue;
            }
            if self.should_write && (!documents.is_empty() || schema != view.schema) {
                let replacement = Replacement {
                    schema: Arc::clone(&schema),
                    documents,
                    author: self.run.merge.author.clone(),
                    undo: None,
                };
                let Some(outcome) = write::replace(self.source, &view, replacement).await? else {
                    continue;
                };
                seq = Some(outcome.seq);
            }
            self.report.commits.add(planned_commit, seq);
            self.report.n_conflicts += conflicts.len() as u64;
            self.report.conflicts.extend(conflicts);
            self.report.conflicts.truncate(REPORTED_CONFLICTS_MAX);
            return Ok(lineage.after_merge(&self.branch_schemas(), &schema, view.seq));
        }
        Err(maintain::contended_error(self.source))
    }
}
