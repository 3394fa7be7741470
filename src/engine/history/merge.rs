//! Merges a branch into its source, by comparing both with the snapshot `merge-base`. Afterwards the merged state is that base.

use std::sync::Arc;

use super::{COMMIT_BYTES, Commits, TRIES_MAX, check_running, commit_share, reserve};
use crate::error::{Code, Error, ErrorKind, Fact, Result};
use crate::lsm::checkpoint::{MERGE_BASE, MERGE_HEAD};
use crate::lsm::{Snapshot, State};
use crate::maintain;
use crate::namespace::{Namespace, View};
use crate::query::request::Point;
use crate::read::{Diff, Difference, Documents};
use crate::rows::Fields;
use crate::rows::fields::fields_bytes;
use crate::rows::three_way::{self, Resolution};
use crate::types::{DocId, NamespaceName, NamespaceSchema, WalSeq};
use crate::write::{self, Replacement};

/// Conflicting ids listed in a report.
const CONFLICTS_LISTED: usize = 1_000;
/// Conflicting ids listed in an error.
const CONFLICTS_IN_ERROR: usize = 100;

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

/// A pass over the changes of a branch.
struct Pass<'a> {
    source: &'a Arc<Namespace>,
    request: &'a Merge,
    base: Arc<View>,
    head: Arc<View>,
    writes: bool,
    report: MergeReport,
}

/// Merges `branch` into `source`. Repeating a merge that failed halfway completes it.
///
/// Errors: `Conflict` with code `merge_conflict`; `InvalidRequest` if `branch` is not a branch of `source` or the schemas
/// disagree; `Gone` without a merge base; as `write`. Cancel safe when run on its own task.
pub(crate) async fn merge(
    source: &Arc<Namespace>,
    branch: &Arc<Namespace>,
    request: &Merge,
) -> Result<MergeReport> {
    let (ours, newest) = (source.live_view().await?, branch.live_view().await?);
    let base = merge_base(source, branch, &newest.state)?;
    maintain::check_writable(source, &ours.state)?;
    let _memory = reserve(source).await?;
    let base = branch
        .view_of(&Point::from(base.seq), Arc::clone(&newest))
        .await?;
    three_way::merge_schemas(&base.schema, &ours.schema, &newest.schema)?;
    let pass = |head, writes| Pass {
        source,
        request,
        base: Arc::clone(&base),
        head,
        writes,
        report: MergeReport::default(),
    };
    if request.dry_run || request.on_conflict == OnConflict::Refuse {
        let report = pass(newest, false).run(branch).await?;
        if request.dry_run {
            return Ok(report);
        }
        refuse_conflicts(request, report.n_conflicts, &report.conflicts)?;
    }
    // The snapshot keeps the merged state until it can become the base.
    let head = maintain::create_snapshot(branch, MERGE_HEAD, true).await?;
    let report = pass(
        branch
            .view_of(&Point::from(head.seq), branch.view())
            .await?,
        true,
    )
    .run(branch)
    .await?;
    let advance = |state: &State| {
        let is_ours = state.snapshots.get(MERGE_HEAD) == Some(&head);
        Ok(is_ours.then(|| {
            [
                (MERGE_BASE.to_owned(), Some(head)),
                (MERGE_HEAD.to_owned(), None),
            ]
            .into()
        }))
    };
    maintain::change_snapshots(branch, advance)
        .await
        .map_err(|error| report.commits.explain(error))?;
    maintain::consider_collection(branch);
    Ok(report)
}

fn merge_base(source: &Namespace, branch: &Namespace, state: &State) -> Result<Snapshot> {
    let (from, into) = (&branch.name, &source.name);
    let found = match &state.parent {
        Some(parent) if parent.namespace == source.id() => {
            return state.snapshots.get(MERGE_BASE).copied().ok_or_else(|| {
                let message = format!("branch `{from}` can no longer be merged: its snapshot `{MERGE_BASE}` was deleted");
                Error::new(ErrorKind::Gone, Code::StateNotRetained, message)
            });
        }
        Some(parent) if parent.name == into.as_str() => {
            "a branch of a deleted namespace of that name".to_owned()
        }
        Some(parent) => format!("a branch of `{}`", parent.name),
        None => "a namespace that is no branch".to_owned(),
    };
    Err(Error::invalid(format!(
        "cannot merge `{from}`: expected a branch of `{into}`, found {found}"
    )))
}

fn refuse_conflicts(request: &Merge, count: u64, ids: &[DocId]) -> Result<()> {
    let Some(first) = ids
        .first()
        .filter(|_| request.on_conflict == OnConflict::Refuse)
    else {
        return Ok(());
    };
    let message = format!(
        "both sides changed {count} of the documents, first `{first}`: set `on_conflict` to `theirs` or `ours`"
    );
    let listed: Vec<String> = ids
        .iter()
        .take(CONFLICTS_IN_ERROR)
        .map(DocId::to_string)
        .collect();
    Err(
        Error::new(ErrorKind::Conflict, Code::MergeConflict, message)
            .with_fact(Fact::Conflicts(count))
            .with_fact(Fact::Ids(listed.join(","))),
    )
}

impl Pass<'_> {
    async fn run(mut self, branch: &Namespace) -> Result<MergeReport> {
        match self.compare(branch).await {
            Ok(()) => Ok(MergeReport {
                seq: self.source.view().seq,
                ..self.report
            }),
            Err(error) => Err(self.report.commits.explain(error)),
        }
    }

    async fn compare(&mut self, branch: &Namespace) -> Result<()> {
        let (base, head) = (
            Documents::all(branch, Arc::clone(&self.base)).await?,
            Documents::all(branch, Arc::clone(&self.head)).await?,
        );
        let mut diff = Diff::new(base, head, None).await?;
        let (mut pending, mut bytes) = (Vec::new(), 0);
        while let Some(differences) = diff.next(usize::MAX).await? {
            check_running(&self.source.shared)?;
            for difference in differences {
                let larger = [&difference.old, &difference.new]
                    .into_iter()
                    .flatten()
                    .map(fields_bytes)
                    .max();
                bytes += commit_share(&self.head.schema, larger.unwrap_or(0));
                pending.push(difference);
            }
            if bytes >= COMMIT_BYTES {
                self.apply(&std::mem::take(&mut pending)).await?;
                bytes = 0;
            }
        }
        // Even without documents, the schema may change.
        self.apply(&pending).await
    }

    /// Applies some differences to the source in one commit.
    async fn apply(&mut self, differences: &[Difference]) -> Result<()> {
        let ids: Vec<DocId> = differences.iter().map(|one| one.id.clone()).collect();
        for _ in 0..TRIES_MAX {
            let view = self.source.live_view().await?;
            let schema = Arc::new(three_way::merge_schemas(
                &self.base.schema,
                &view.schema,
                &self.head.schema,
            )?);
            let ours = Documents::all(self.source, Arc::clone(&view))
                .await?
                .get(&ids)
                .await?;
            let (documents, conflicts) = self.resolve(&schema, differences, ours);
            let planned = Commits::planned(documents.iter().map(|(_, fields)| fields.as_ref()));
            if !self.writes {
                self.report.commits.add(planned, None);
            } else {
                refuse_conflicts(self.request, conflicts.len() as u64, &conflicts)?;
                if !documents.is_empty() || schema != view.schema {
                    let replacement = Replacement {
                        schema,
                        documents,
                        author: self.request.author.clone(),
                        undo: None,
                    };
                    match write::replace(self.source, &view, replacement).await? {
                        Some(outcome) => self.report.commits.add(planned, Some(outcome.seq)),
                        None => continue,
                    }
                }
            }
            self.report.n_conflicts += conflicts.len() as u64;
            self.report.conflicts.extend(conflicts);
            self.report.conflicts.truncate(CONFLICTS_LISTED);
            return Ok(());
        }
        Err(maintain::unsettled(self.source))
    }

    /// Returns the documents to write and the conflicts. An attribute that one side dropped takes no part in the comparison.
    fn resolve(
        &self,
        merged: &NamespaceSchema,
        differences: &[Difference],
        ours: Vec<Option<Fields>>,
    ) -> (Vec<(DocId, Option<Fields>)>, Vec<DocId>) {
        let is_dropped = |name: &str| {
            self.base.schema.get(name).is_some()
                && (merged.get(name).is_none() || self.head.schema.get(name).is_none())
        };
        let split = |fields: Option<Fields>| -> (Option<Fields>, Option<Fields>) {
            fields
                .map(|fields| fields.into_iter().partition(|(name, _)| !is_dropped(name)))
                .unzip()
        };
        let (mut documents, mut conflicts) = (Vec::new(), Vec::new());
        for (Difference { id, old, new }, ours) in differences.iter().zip(ours) {
            let ((base, _), (theirs, _), (ours, only_ours)) =
                (split(old.clone()), split(new.clone()), split(ours));
            let resolution = three_way::resolve(base.as_ref(), ours.as_ref(), theirs.as_ref());
            if resolution == Resolution::Conflict {
                conflicts.push(id.clone());
            }
            if let (Resolution::Apply, _) | (Resolution::Conflict, OnConflict::Theirs) =
                (resolution, self.request.on_conflict)
            {
                documents.push((
                    id.clone(),
                    theirs.map(|theirs| {
                        theirs
                            .into_iter()
                            .chain(only_ours.into_iter().flatten())
                            .collect()
                    }),
                ));
            }
        }
        (documents, conflicts)
    }
}
