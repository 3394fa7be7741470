//! Takes back writes by committing the documents as they would be without them.
//!
//! A first pass over the log finds the documents. Another, for each commit's worth of them, folds their versions.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;
use std::sync::Arc;

use futures::stream::TryStreamExt;

use super::receipts::void_receipts;
use super::replay::{self, Replay, Step, edits, is_too_early};
use super::{COMMIT_BYTES, Commits, TRIES_MAX, check_running, commit_share, reserve};
use crate::error::{Code, Error, ErrorKind, Result};
use crate::lsm::Segment;
use crate::maintain;
use crate::namespace::{Namespace, View};
use crate::query::request::Point;
use crate::read::{self, Documents};
use crate::rows::three_way::Revert;
use crate::rows::{self, FieldReader};
use crate::types::{DocId, WalSeq};
use crate::write::{self, Replacement};

/// Documents that one undo may touch: their ids are held in memory.
const DOCUMENTS_MAX: usize = 1_000_000;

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
    /// The position up to which writes were considered.
    pub until: WalSeq,
    /// Documents that the selected writes touched.
    pub rows_matched: u64,
    /// Matched documents that also have later writes, which were kept.
    pub rows_with_later_writes: u64,
    /// The writes that take them back.
    pub commits: Commits,
}

/// An undo from one start.
struct Run<'a> {
    namespace: &'a Arc<Namespace>,
    request: &'a Undo,
    start: Arc<View>,
    range: RangeInclusive<WalSeq>,
    /// The positions of the bulk loads to take back.
    loads: BTreeSet<WalSeq>,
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
    for start in replay::starts(namespace, request.since.as_ref(), &newest).await? {
        let mut report = UndoReport {
            until,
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
            Run {
                namespace,
                request,
                range: start.seq.next()..=until,
                start,
                loads: BTreeSet::new(),
            }
            .run(newest.seq, &mut report)
            .await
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

impl Run<'_> {
    fn selects(&self, seq: WalSeq, key: Option<&Arc<str>>) -> bool {
        self.range.contains(&seq)
            && self
                .request
                .key
                .as_ref()
                .is_none_or(|wanted| Some(wanted) == key)
    }

    async fn run(mut self, newest: WalSeq, report: &mut UndoReport) -> Result<()> {
        let documents = self.find_documents(newest).await?;
        report.rows_matched = documents.len() as u64;
        if !self.request.dry_run && !documents.is_empty() {
            void_receipts(self.namespace, self.request.key.as_ref(), &self.range).await?;
        }
        let (schema, usual) = (
            Arc::clone(&self.namespace.view().schema),
            read::document_bytes(&self.start),
        );
        let (mut ids, mut bytes) = (Vec::new(), 0);
        for (id, size) in documents {
            bytes += commit_share(&schema, size.max(usual) as usize);
            ids.push(id);
            if bytes >= COMMIT_BYTES {
                self.revert(&std::mem::take(&mut ids), report).await?;
                bytes = 0;
            }
        }
        match ids.is_empty() {
            true => Ok(()),
            false => self.revert(&ids, report).await,
        }
    }

    /// Finds the documents of the selected writes, each with the size of its largest version among them.
    async fn find_documents(&mut self, newest: WalSeq) -> Result<BTreeMap<DocId, u64>> {
        let (mut replay, mut documents) = (
            Replay::after(self.namespace, &self.start).await?,
            BTreeMap::new(),
        );
        let mut last_load = None;
        // A load's receipt may follow the end of the range.
        while let Some((header, step)) = replay.next(newest).await? {
            check_running(&self.namespace.shared)?;
            let selected_load = match step {
                Step::Write(authors, effects) => {
                    for (id, row, _) in
                        edits(&authors, &effects).filter(|(.., key)| self.selects(header.seq, *key))
                    {
                        let bytes = effects
                            .upserts
                            .as_ref()
                            .zip(row)
                            .map_or(0, |(batch, row)| rows::row_bytes(batch, row));
                        note(&mut documents, id, bytes)?;
                    }
                    None
                }
                Step::Load(segments) if self.selects(header.seq, None) => {
                    Some((header.seq, segments))
                }
                Step::Load(segments) => {
                    last_load = Some((header.seq, segments));
                    None
                }
                Step::Receipt(key) => last_load
                    .take()
                    .filter(|(seq, _)| self.selects(*seq, Some(&key))),
            };
            if let Some((seq, segments)) = selected_load {
                self.loads.insert(seq);
                self.note_loaded(segments, &mut documents).await?;
            }
        }
        Ok(documents)
    }

    async fn note_loaded(
        &self,
        segments: Vec<Segment>,
        documents: &mut BTreeMap<DocId, u64>,
    ) -> Result<()> {
        for segment in segments {
            let bytes = segment.logical_bytes / segment.rows.max(1);
            let mut columns = self
                .namespace
                .shared
                .reader(&Arc::new(segment))
                .id_columns()
                .await?;
            while let Some(ids) = columns.try_next().await? {
                rows::ids_of(&ids)
                    .into_iter()
                    .try_for_each(|id| note(documents, id, bytes))?;
            }
        }
        Ok(())
    }

    /// Reverts some documents in one commit. Writes that arrive meanwhile are folded in.
    async fn revert(&self, ids: &[DocId], report: &mut UndoReport) -> Result<()> {
        let namespace = self.namespace;
        let mut view = namespace.live_view().await?;
        let schema = Arc::clone(&view.schema);
        let first = Documents::all(namespace, Arc::clone(&self.start))
            .await?
            .with_schema(&schema)
            .get(ids)
            .await?;
        let mut reverts: Vec<Revert> = first.into_iter().map(Revert::new).collect();
        let (mut replay, reader) = (
            Replay::after(namespace, &self.start).await?,
            FieldReader::new(&schema),
        );
        for _ in 0..TRIES_MAX {
            while let Some((header, step)) = replay.next(view.seq).await? {
                check_running(&namespace.shared)?;
                for (at, key, version) in step.versions(namespace, ids, &reader).await? {
                    match self.loads.contains(&header.seq) || self.selects(header.seq, key.as_ref())
                    {
                        true => reverts[at].undo(version),
                        false => reverts[at].keep(version, &schema.nesting),
                    }
                }
            }
            let changes = ids
                .iter()
                .zip(&reverts)
                .filter_map(|(id, revert)| Some((id.clone(), revert.change()?.cloned())));
            let documents: Vec<_> = changes.collect();
            if self.request.dry_run || documents.is_empty() {
                report.commits.add_planned(&documents);
            } else {
                let replacement = Replacement {
                    schema: Arc::clone(&schema),
                    documents,
                    author: self.request.author.clone(),
                };
                match write::replace(namespace, &view, replacement).await? {
                    Some(outcome) => report.commits.add(&outcome),
                    None => {
                        view = namespace.live_view().await?;
                        match view.schema == schema {
                            true => continue,
                            false => break,
                        }
                    }
                }
            }
            report.rows_with_later_writes += reverts
                .iter()
                .filter(|revert| revert.has_later_writes())
                .count() as u64;
            return Ok(());
        }
        Err(maintain::unsettled(namespace))
    }
}

fn note(documents: &mut BTreeMap<DocId, u64>, id: DocId, bytes: u64) -> Result<()> {
    let largest = documents.entry(id).or_default();
    *largest = bytes.max(*largest);
    match documents.len() <= DOCUMENTS_MAX {
        true => Ok(()),
        false => Err(Error::new(
            ErrorKind::TooLarge,
            Code::TooLarge,
            format!(
                "an undo touches at most {DOCUMENTS_MAX} documents: narrow it with `since` and `until`, or restore a snapshot"
            ),
        )),
    }
}
