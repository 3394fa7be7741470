//! Takes back writes by committing the documents as they would be without them.
//!
//! A first pass over the log finds the documents (`survey.rs`). Another, for each commit's worth of them, folds their versions
//! (`fold.rs`). Each commit records the selection, so that later undos leave those writes out too.

use std::sync::Arc;

use super::copy::copy_over;
use super::fold::{Fold, PastUndo};
use super::reader::PastReader;
use super::receipts::void_receipts;
use super::replay::{self, Replay, START_LISTINGS_MAX, Step, is_too_early};
use super::source::Source;
use super::survey::UndoScope;
use super::{
    COMMIT_ATTEMPTS_MAX, COMMIT_BYTES_MAX, Commits, check_running, commit_cost_bytes,
    reserve_memory,
};
use crate::boxed;
use crate::error::{Code, Error, ErrorKind, Result};
use crate::lsm::state::Lifecycle;
use crate::maintain;
use crate::maintain::erasure::check_unerased;
use crate::namespace::{Namespace, View, not_found, not_retained};
use crate::query::request::{AsOf, Point};
use crate::read;
use crate::rows::derived::DerivedVectors;
use crate::rows::fields::{fields_bytes, is_hidden, unembedded_texts};
use crate::rows::{Fields, convert};
use crate::types::{DocId, NamespaceSchema, WalSeq, system};
use crate::write::{self, Replacement, Selection};

/// The memory of the versions of one commit's documents, bytes. Its size is planned from estimates, which this bounds.
const HELD_BYTES_MAX: usize = 8 * COMMIT_BYTES_MAX;

/// A request to take back writes.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Undo {
    /// The name of the API key whose writes are taken back; `None` for all.
    pub key: Option<Arc<str>>,
    /// The last state before the writes; `None` for the oldest that is retained.
    pub since: Option<Point>,
    /// The state after the last of the writes; `None` for the newest.
    pub until: Option<Point>,
    /// Whether to report only.
    pub dry_run: bool,
    /// The name of the API key that asks for it.
    pub author: Option<Arc<str>>,
}

/// The result of an undo.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct UndoReport {
    /// The position of the namespace afterwards.
    pub seq: WalSeq,
    /// The position after which writes were considered.
    pub since: WalSeq,
    /// Whether the request had no `since` and the log no longer has the writes before this one.
    pub is_log_truncated: bool,
    /// The position up to which writes were considered.
    pub until: WalSeq,
    /// Documents that the selected writes touched.
    pub rows_matched: u64,
    /// Matched documents that also have later writes, which were kept.
    pub rows_with_later_writes: u64,
    /// The writes that take them back.
    pub commits: Commits,
}

/// The outcome of trying the start points of one view.
enum UndoAttempt {
    Done(UndoReport),
    /// None is retained any more, and no document was written.
    StartsLost(Error),
}

/// An undo of the documents in a scope.
struct UndoRun<'a> {
    namespace: &'a Arc<Namespace>,
    request: &'a Undo,
    selection: Arc<Selection>,
    scope: &'a UndoScope,
}

/// Takes back the selected writes. Repeating an undo that failed halfway completes it.
///
/// Errors: `InvalidRequest`; `Gone` if the log does not reach back far enough; `TooLarge`; as `write`. Cancel safe when run on its
/// own task.
pub(crate) async fn undo(namespace: &Arc<Namespace>, request: &Undo) -> Result<UndoReport> {
    if request.key.is_none() && request.since.is_none() {
        return Err(Error::invalid(
            "the undo selects nothing: expected `key`, `since` or both",
        ));
    }
    let mut newest_view = namespace.live_view().await?;
    maintain::check_writable(namespace, &newest_view.state)?;
    if let (Some(since), None, None) = (&request.since, &request.key, &request.until) {
        let mut position = namespace.position_of(since, &newest_view).await?;
        position.seq = position.seq.max(WalSeq(1));
        if position.seq < newest_view.state.reset_seq() {
            return undo_restore(namespace, position, newest_view, request.dry_run).await;
        }
    }
    let mut until_seq = match &request.until {
        Some(until_point) => namespace
            .position_of(until_point, &newest_view)
            .await?
            .seq
            .min(newest_view.seq),
        None => newest_view.seq,
    };
    let _memory = reserve_memory(namespace).await?;
    let mut failure = maintain::contended_error(namespace);
    for _ in 0..START_LISTINGS_MAX {
        match undo_from_earliest_start(namespace, request, until_seq, &newest_view).await? {
            UndoAttempt::Done(report) => return Ok(report),
            UndoAttempt::StartsLost(error) => failure = error,
        }
        match replay::view_with_later_starts(namespace, request.since.as_ref(), &newest_view)
            .await?
        {
            Some(later_view) => newest_view = later_view,
            None => break,
        }
        if request.until.is_none() {
            until_seq = newest_view.seq;
        }
    }
    Err(failure)
}

/// Takes back all writes after `since`, which include a restore, by restoring that state in turn.
#[boxed]
async fn undo_restore(
    namespace: &Arc<Namespace>,
    since: AsOf,
    newest_view: Arc<View>,
    is_dry_run: bool,
) -> Result<UndoReport> {
    let past_view = namespace
        .view_as_of(since, Arc::clone(&newest_view))
        .await?;
    if past_view.state.life != Lifecycle::Live {
        return Err(not_found(&namespace.name));
    }
    check_unerased(namespace, &newest_view.state, since.seq)
        .map_err(|error| error.within("only a restore of the snapshot can take this back"))?;
    let restoration = async {
        let mut commits = Commits {
            rows_upserted: namespace.footprint(&past_view).await?.rows,
            rows_deleted: namespace.footprint(&newest_view).await?.rows,
            ..Commits::default()
        };
        if !is_dry_run {
            let source = Source::Past(Arc::clone(namespace), past_view);
            let report = copy_over(namespace, &source, Some(since.seq)).await?;
            commits.add(Commits::default(), Some(report.seq));
        }
        Ok(commits)
    };
    match restoration.await {
        Ok(commits) => Ok(UndoReport {
            seq: namespace.view().seq,
            since: since.seq,
            // Writes during the copy are replaced too.
            until: (commits.last).map_or(newest_view.seq, |seq| WalSeq(seq.0 - 1)),
            rows_matched: commits.rows_upserted,
            commits,
            ..UndoReport::default()
        }),
        Err(error) => Err(namespace.explain_past_read(error, since.seq).await),
    }
}

/// Tries the start points of a view, earliest first.
async fn undo_from_earliest_start(
    namespace: &Arc<Namespace>,
    request: &Undo,
    until_seq: WalSeq,
    newest_view: &Arc<View>,
) -> Result<UndoAttempt> {
    let mut failure = maintain::contended_error(namespace);
    let start_points = replay::start_points(namespace, request.since.as_ref(), newest_view).await?;
    for (n_lost, start) in start_points.into_iter().enumerate() {
        let mut report = UndoReport {
            until: until_seq,
            is_log_truncated: n_lost > 0,
            ..UndoReport::default()
        };
        let attempt = async {
            let start = namespace.view_of(&start, Arc::clone(newest_view)).await?;
            report.since = start.seq;
            if until_seq < start.seq {
                return Err(Error::invalid(format!(
                    "`until` lies before `since`: expected at least {}, found {until_seq}",
                    start.seq
                )));
            }
            undo_after(namespace, request, &start, &mut report).await
        };
        let Err(error) = attempt.await else {
            return Ok(UndoAttempt::Done(UndoReport {
                seq: namespace.view().seq,
                ..report
            }));
        };
        let may_retry = is_too_early(&error) && report.commits.count == 0;
        failure = report
            .commits
            .annotate_error(namespace.explain_past_read(error, report.since).await);
        if !may_retry {
            return Err(failure);
        }
    }
    Ok(UndoAttempt::StartsLost(failure))
}

/// Takes back the selected writes after `start`.
async fn undo_after(
    namespace: &Arc<Namespace>,
    request: &Undo,
    start: &Arc<View>,
    report: &mut UndoReport,
) -> Result<()> {
    let selection = Selection {
        after_seq: start.seq,
        until_seq: report.until,
        key: request.key.clone(),
    };
    let (mut earliest_seq, mut n_tries) = (WalSeq(0), 0);
    while n_tries < COMMIT_ATTEMPTS_MAX {
        (report.rows_matched, report.rows_with_later_writes) = (0, 0);
        if request.dry_run {
            report.commits = Commits::default();
        }
        let scope = UndoScope::discover(namespace, &selection, start, earliest_seq).await?;
        let Some(first_seq) = scope.first_seq else {
            return Ok(());
        };
        let run = UndoRun {
            namespace,
            request,
            // Later undos read the log from this `after_seq`, so it is as late as possible.
            selection: Arc::new(Selection {
                after_seq: WalSeq(first_seq.0 - 1),
                ..selection.clone()
            }),
            scope: &scope,
        };
        match run.run(start.seq, report).await {
            Ok(true) => return Ok(()),
            Ok(false) => n_tries += 1,
            // The state before an earlier undo has lost its files.
            Err(error) if is_too_early(&error) && scope.start.seq < start.seq => {
                earliest_seq = scope.start.seq.next();
            }
            Err(error) => return Err(error),
        }
    }
    Err(maintain::contended_error(namespace))
}

impl UndoRun<'_> {
    /// Reverts all documents to their state at `since_seq`; `false` if the scope is outdated.
    async fn run(&self, since_seq: WalSeq, report: &mut UndoReport) -> Result<bool> {
        let batches = self.batches();
        // A value that does not fit its new type, or a text without its vector, must refuse the undo before its first commit.
        let may_refuse =
            !self.scope.conversions.is_empty() || self.namespace.view().schema.has_embeddings();
        if may_refuse && !self.request.dry_run {
            for ids in &batches {
                self.revert(ids, false, &mut UndoReport::default()).await?;
            }
        }
        if !self.request.dry_run {
            let range = since_seq.next()..=self.selection.until_seq;
            void_receipts(self.namespace, self.request.key.as_ref(), &range).await?;
        }
        for ids in &batches {
            if !self.revert(ids, !self.request.dry_run, report).await? {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// The ids of each commit, ascending.
    fn batches(&self) -> Vec<Vec<DocId>> {
        let schema = Arc::clone(&self.namespace.view().schema);
        let typical_bytes = read::document_bytes(&self.scope.start);
        let (mut batches, mut ids, mut bytes) = (Vec::new(), Vec::new(), 0);
        for (id, size) in &self.scope.documents {
            bytes += commit_cost_bytes(&schema, typical_bytes.max(*size) as usize);
            ids.push(id.clone());
            if bytes >= COMMIT_BYTES_MAX {
                batches.push(std::mem::take(&mut ids));
                bytes = 0;
            }
        }
        batches.extend((!ids.is_empty()).then_some(ids));
        batches
    }

    /// Reverts some documents in one commit, folding in the writes that arrive meanwhile; `false` if the scope is outdated.
    async fn revert(
        &self,
        ids: &[DocId],
        should_write: bool,
        report: &mut UndoReport,
    ) -> Result<bool> {
        let (namespace, scope) = (self.namespace, self.scope);
        let mut view = namespace.live_view().await?;
        let schema = Arc::clone(&view.schema);
        let reader = PastReader::new(&schema, &scope.conversions);
        let first_versions = reader.find_in_view(namespace, &scope.start, ids).await?;
        let mut folds: Vec<Fold> = first_versions
            .into_iter()
            .zip(self.past_undos(ids).await?)
            .map(|(first_version, undos)| Fold::new(first_version, &self.selection, &undos))
            .collect();
        let mut replay = Replay::after(namespace, &scope.start).await?;
        let mut held_bytes = 0_usize;
        for _ in 0..COMMIT_ATTEMPTS_MAX {
            while let Some((header, step)) = replay.next(view.seq).await? {
                check_running(&namespace.shared)?;
                let derived = DerivedVectors::of(&schema).with_earlier(replay.schema());
                for edit in step.versions(namespace, ids, &reader).await? {
                    let fold = &mut folds[edit.id_index];
                    if step.is_type_conversion(&edit, fold.revert.actual()) {
                        continue;
                    }
                    if step.purges(&edit, fold.revert.actual(), header.written_at) {
                        fold.is_purged = true;
                        continue;
                    }
                    // An earlier undo records a purged version that it cannot store again as a delete.
                    fold.is_purged &= step.undo().is_some() && edit.fields.is_none();
                    held_bytes += edit.fields.as_ref().map_or(0, fields_bytes);
                    held_bytes =
                        held_bytes.saturating_sub(fold.revert.actual().map_or(0, fields_bytes));
                    check_held_bytes(held_bytes)?;
                    if step.undo().is_none() && edit.is_derived(fold.revert.actual(), &derived) {
                        fold.revert.follow_model(edit.fields, &derived);
                        continue;
                    }
                    fold.revert.set_time(header.written_at);
                    let key = edit.key.as_ref().or(scope.load_keys.get(&header.seq));
                    match self.undo_in(&step) {
                        _ if step.undo().is_some() && header.seq > scope.end => return Ok(false),
                        Some(_) => fold.exclude(header.seq, key, edit.fields, &derived),
                        None => fold.add_write(header.seq, key, edit.fields, &schema, &derived),
                    }
                }
            }
            if scope.start.seq < view.state.history_seq() {
                return Err(not_retained(&namespace.name, scope.start.seq, view.seq));
            }
            if view.schema != schema || replay.conversions != scope.conversions {
                return Ok(false);
            }
            let (replacement, planned_commit) = self.replacement(&schema, ids, &folds)?;
            let mut seq = None;
            if should_write && !replacement.documents.is_empty() {
                let Some(outcome) = write::replace(namespace, &view, replacement).await? else {
                    view = namespace.live_view().await?;
                    continue;
                };
                seq = Some(outcome.seq);
            }
            report.commits.add(planned_commit, seq);
            for fold in &folds {
                report.rows_matched += u64::from(fold.is_matched);
                report.rows_with_later_writes += u64::from(fold.revert.has_later_writes());
            }
            return Ok(true);
        }
        Err(maintain::contended_error(namespace))
    }

    /// The selection of an earlier undo. If the log has lost some of its writes, it counts as an ordinary write instead.
    fn undo_in<'s>(&self, step: &'s Step) -> Option<&'s Arc<Selection>> {
        step.undo()
            .filter(|selection| selection.after_seq >= self.scope.start.seq)
    }

    /// The earlier undos of each of the ascending `ids`, oldest first.
    async fn past_undos(&self, ids: &[DocId]) -> Result<Vec<Vec<PastUndo>>> {
        let mut undos = vec![Vec::new(); ids.len()];
        if self.scope.undo_starts.is_empty() {
            return Ok(undos);
        }
        let mut replay = Replay::after(self.namespace, &self.scope.start).await?;
        while let Some((header, step)) = replay.next(self.scope.end).await? {
            check_running(&self.namespace.shared)?;
            let (Step::Write(write), Some(selection)) = (&step, self.undo_in(&step)) else {
                continue;
            };
            for (id, _, key) in write.edits() {
                if let Ok(id_index) = ids.binary_search(&id) {
                    undos[id_index].push(PastUndo {
                        seq: header.seq,
                        key: key.cloned(),
                        selection: Arc::clone(selection),
                    });
                }
            }
        }
        Ok(undos)
    }

    /// The documents to write, and the count of those among them that change.
    fn replacement(
        &self,
        schema: &Arc<NamespaceSchema>,
        ids: &[DocId],
        folds: &[Fold],
    ) -> Result<(Replacement, Commits)> {
        let now = self.namespace.shared.clock.now();
        let (mut documents, mut changes) = (Vec::new(), Vec::new());
        for (id, fold) in ids.iter().zip(folds) {
            let unchanged_version = fold.has_effect.then(|| fold.revert.actual());
            let Some(mut version) = fold.revert.change().or(unchanged_version) else {
                continue;
            };
            let stored = fold.revert.actual().filter(|_| !fold.is_purged);
            if let Some(fields) = version {
                check_types(schema, id, fields)?;
                let is_due_for_purge = is_hidden(fields, now)
                    && (fold.is_purged || !fields.contains_key(system::DELETED_AT));
                match check_embedded(schema, id, fields, stored) {
                    // A purge came before the backfill. Nobody would see this version, so it refuses nothing.
                    Err(_) if is_due_for_purge => version = None,
                    checked => checked?,
                }
            }
            if fold.revert.change().is_some() && version != fold.revert.actual() {
                changes.push(version);
            }
            documents.push((id.clone(), version.cloned()));
        }
        let replacement = Replacement {
            schema: Arc::clone(schema),
            documents,
            author: self.request.author.clone(),
            undo: Some(Selection::clone(&self.selection)),
        };
        Ok((replacement, Commits::from_documents(changes.into_iter())))
    }
}

fn check_held_bytes(bytes: usize) -> Result<()> {
    if bytes <= HELD_BYTES_MAX {
        return Ok(());
    }
    let message = format!(
        "cannot undo: expected at most {HELD_BYTES_MAX} bytes of versions for one commit, found more: narrow it with `since` and `until`"
    );
    Err(Error::new(ErrorKind::TooLarge, Code::TooLarge, message))
}

/// Checks that the values of a document from before a conversion all fit their new types.
fn check_types(schema: &NamespaceSchema, id: &DocId, fields: &Fields) -> Result<()> {
    for (name, value) in fields {
        if let Some(attribute) = schema.get(name)
            && convert::is_unconverted(attribute.kind, value)
        {
            return Err(Error::invalid(format!(
                "cannot undo: document `{id}`: attribute `{name}`: expected {}, found an earlier value that does not convert \
                 to it: undo only later writes, or restore a snapshot",
                attribute.kind
            )));
        }
    }
    Ok(())
}

/// Checks that a document has no text from before its embedding. An undo calls no model.
///
/// A text that the `stored` version has without a vector too is still ahead of the backfill.
fn check_embedded(
    schema: &NamespaceSchema,
    id: &DocId,
    fields: &Fields,
    stored: Option<&Fields>,
) -> Result<()> {
    let awaits_backfill = |(source, target): &(&str, &str)| {
        stored.is_some_and(|stored| {
            stored.get(*source) == fields.get(*source) && !stored.contains_key(*target)
        })
    };
    match unembedded_texts(schema, fields).find(|names| !awaits_backfill(names)) {
        None => Ok(()),
        Some((source, target)) => Err(Error::invalid(format!(
            "cannot undo: document `{id}`: attribute `{target}`: expected the vector of `{source}`, found a text from before \
             `embed` was set: undo only later writes, or restore a snapshot"
        ))),
    }
}
