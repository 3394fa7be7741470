//! Takes back writes by committing the documents as they would be without them.
//!
//! A first pass over the log finds the documents (`survey.rs`). Another, for each commit's worth of them, folds their versions
//! (`fold.rs`). Each commit records the selection, so that later undos leave those writes out too.

use std::sync::Arc;

use super::fold::{Fold, PastUndo};
use super::reader::PastReader;
use super::receipts::void_receipts;
use super::replay::{self, Replay, Step, is_too_early};
use super::survey::Survey;
use super::{COMMIT_BYTES, Commits, TRIES_MAX, check_running, commit_share, reserve};
use crate::error::{Error, Result};
use crate::maintain;
use crate::namespace::{Namespace, View};
use crate::query::request::Point;
use crate::read;
use crate::rows::{Fields, convert};
use crate::types::{DocId, NamespaceSchema, WalSeq};
use crate::write::{self, Replacement, Selection};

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

/// An undo of the documents that a survey found.
struct Run<'a> {
    namespace: &'a Arc<Namespace>,
    request: &'a Undo,
    selection: Arc<Selection>,
    survey: &'a Survey,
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
    let newest = namespace.live_view().await?;
    maintain::check_writable(namespace, &newest.state)?;
    let until = match &request.until {
        Some(until) => namespace
            .position_of(until, &newest)
            .await?
            .seq
            .min(newest.seq),
        None => newest.seq,
    };
    let _memory = reserve(namespace).await?;
    let mut failure = maintain::unsettled(namespace);
    let starts = replay::starts(namespace, request.since.as_ref(), &newest).await?;
    for (n_lost, start) in starts.into_iter().enumerate() {
        let mut report = UndoReport {
            until,
            is_log_truncated: n_lost > 0,
            ..UndoReport::default()
        };
        let attempt = async {
            let start = namespace.view_of(&start, Arc::clone(&newest)).await?;
            report.since = start.seq;
            if until < start.seq {
                return Err(Error::invalid(format!(
                    "`until` lies before `since`: expected at least {}, found {until}",
                    start.seq
                )));
            }
            undo_after(namespace, request, &start, &mut report).await
        };
        let Err(error) = attempt.await else {
            return Ok(UndoReport {
                seq: namespace.view().seq,
                ..report
            });
        };
        let may_retry = is_too_early(&error) && report.commits.count == 0;
        failure = report
            .commits
            .explain(namespace.past_error(error, report.since).await);
        if !may_retry {
            break;
        }
    }
    Err(failure)
}

/// Takes back the selected writes after `start`.
async fn undo_after(
    namespace: &Arc<Namespace>,
    request: &Undo,
    start: &Arc<View>,
    report: &mut UndoReport,
) -> Result<()> {
    let selection = Selection {
        since: start.seq,
        until: report.until,
        key: request.key.clone(),
    };
    let (mut reach, mut n_tries) = (WalSeq(0), 0);
    while n_tries < TRIES_MAX {
        (report.rows_matched, report.rows_with_later_writes) = (0, 0);
        if request.dry_run {
            report.commits = Commits::default();
        }
        let survey = Survey::of(namespace, &selection, start, reach).await?;
        let Some(first) = survey.first else {
            return Ok(());
        };
        if !request.dry_run {
            let range = start.seq.next()..=selection.until;
            void_receipts(namespace, request.key.as_ref(), &range).await?;
        }
        let run = Run {
            namespace,
            request,
            // Later undos read the log from this `since`, so it is as late as possible.
            selection: Arc::new(Selection {
                since: WalSeq(first.0 - 1),
                ..selection.clone()
            }),
            survey: &survey,
        };
        match run.run(report).await {
            Ok(true) => return Ok(()),
            Ok(false) => n_tries += 1,
            // The state before an earlier undo has lost its files.
            Err(error) if is_too_early(&error) && survey.start.seq < start.seq => {
                reach = survey.start.seq.next();
            }
            Err(error) => return Err(error),
        }
    }
    Err(maintain::unsettled(namespace))
}

impl Run<'_> {
    /// Reverts all documents; `false` if the survey is outdated.
    async fn run(&self, report: &mut UndoReport) -> Result<bool> {
        let batches = self.batches();
        // A value that does not fit its new type must refuse the undo before its first commit.
        if batches.len() > 1 && !self.survey.conversions.is_empty() && !self.request.dry_run {
            for ids in &batches {
                self.revert(ids, false, &mut UndoReport::default()).await?;
            }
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
        let usual = read::document_bytes(&self.survey.start);
        let (mut batches, mut ids, mut bytes) = (Vec::new(), Vec::new(), 0);
        for (id, size) in &self.survey.documents {
            bytes += commit_share(&schema, usual.max(*size) as usize);
            ids.push(id.clone());
            if bytes >= COMMIT_BYTES {
                batches.push(std::mem::take(&mut ids));
                bytes = 0;
            }
        }
        batches.extend((!ids.is_empty()).then_some(ids));
        batches
    }

    /// Reverts some documents in one commit, folding in the writes that arrive meanwhile; `false` if the survey is outdated.
    async fn revert(&self, ids: &[DocId], writes: bool, report: &mut UndoReport) -> Result<bool> {
        let (namespace, survey) = (self.namespace, self.survey);
        let mut view = namespace.live_view().await?;
        let schema = Arc::clone(&view.schema);
        let reader = PastReader::new(&schema, &survey.conversions);
        let first = reader.in_view(namespace, &survey.start, ids).await?;
        let mut folds: Vec<Fold> = first
            .into_iter()
            .zip(self.past_undos(ids).await?)
            .map(|(first, undos)| Fold::new(first, &self.selection, &undos))
            .collect();
        let mut replay = Replay::after(namespace, &survey.start).await?;
        for _ in 0..TRIES_MAX {
            while let Some((header, step)) = replay.next(view.seq).await? {
                check_running(&namespace.shared)?;
                for edit in step.versions(namespace, ids, &reader).await? {
                    let fold = &mut folds[edit.at];
                    if step.only_converts(&edit, fold.revert.actual()) {
                        continue;
                    }
                    if step.purges(&edit, fold.revert.actual(), header.written_at) {
                        continue;
                    }
                    fold.revert.set_time(header.written_at);
                    let key = edit.key.as_ref().or(survey.load_keys.get(&header.seq));
                    match self.undo_in(&step) {
                        _ if step.undo().is_some() && header.seq > survey.end => return Ok(false),
                        Some(_) => fold.leave_out(header.seq, key, edit.fields),
                        None => fold.add_write(header.seq, key, edit.fields, &schema.nesting),
                    }
                }
            }
            if view.schema != schema || replay.conversions != survey.conversions {
                return Ok(false);
            }
            let planned = Commits::planned(folds.iter().filter_map(|fold| fold.revert.change()));
            let (replacement, mut seq) = (self.replacement(&schema, ids, &folds)?, None);
            if writes && !replacement.documents.is_empty() {
                let Some(outcome) = write::replace(namespace, &view, replacement).await? else {
                    view = namespace.live_view().await?;
                    continue;
                };
                seq = Some(outcome.seq);
            }
            report.commits.add(planned, seq);
            for fold in &folds {
                report.rows_matched += u64::from(fold.is_matched);
                report.rows_with_later_writes += u64::from(fold.revert.has_later_writes());
            }
            return Ok(true);
        }
        Err(maintain::unsettled(namespace))
    }

    /// The selection of an earlier undo. If the log has lost some of its writes, it counts as an ordinary write instead.
    fn undo_in<'s>(&self, step: &'s Step) -> Option<&'s Arc<Selection>> {
        step.undo()
            .filter(|selection| selection.since >= self.survey.start.seq)
    }

    /// The earlier undos of each of the ascending `ids`, oldest first.
    async fn past_undos(&self, ids: &[DocId]) -> Result<Vec<Vec<PastUndo>>> {
        let mut undos = vec![Vec::new(); ids.len()];
        if self.survey.undo_starts.is_empty() {
            return Ok(undos);
        }
        let mut replay = Replay::after(self.namespace, &self.survey.start).await?;
        while let Some((header, step)) = replay.next(self.survey.end).await? {
            check_running(&self.namespace.shared)?;
            let (Step::Write(write), Some(selection)) = (&step, self.undo_in(&step)) else {
                continue;
            };
            for (id, _, key) in write.edits() {
                if let Ok(at) = ids.binary_search(&id) {
                    undos[at].push(PastUndo {
                        seq: header.seq,
                        key: key.cloned(),
                        selection: Arc::clone(selection),
                    });
                }
            }
        }
        Ok(undos)
    }

    fn replacement(
        &self,
        schema: &Arc<NamespaceSchema>,
        ids: &[DocId],
        folds: &[Fold],
    ) -> Result<Replacement> {
        let is_recorded = self.namespace.shared.options.names_authors();
        let mut documents = Vec::new();
        for (id, fold) in ids.iter().zip(folds) {
            let unchanged = (is_recorded && fold.has_effect).then(|| fold.revert.actual());
            if let Some(version) = fold.revert.change().or(unchanged) {
                version.map_or(Ok(()), |fields| check_types(schema, id, fields))?;
                documents.push((id.clone(), version.cloned()));
            }
        }
        Ok(Replacement {
            schema: Arc::clone(schema),
            documents,
            author: self.request.author.clone(),
            undo: is_recorded.then(|| Selection::clone(&self.selection)),
        })
    }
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
