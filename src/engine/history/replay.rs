//! Reads the log for its writes: the documents of each commit, and the API keys that wrote them.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::reader::{Conversion, PastReader};
use crate::error::{Code, Error, Fact, Result};
use crate::format::{Effects, path};
use crate::lsm::entry::{Author, WriteEntry};
use crate::lsm::{Entry, Segment, SlotHeader};
use crate::namespace::{Namespace, View, is_missing, not_retained};
use crate::query::request::Point;
use crate::rows::derived::DerivedVectors;
use crate::rows::fields::is_hidden;
use crate::rows::{self, Fields};
use crate::types::{DocId, NamespaceSchema, Timestamp, WalSeq};
use crate::wal::SlotReader;
use crate::write::{MODEL_AUTHOR, Selection};

/// Retained manifests tried as the start of a replay: the oldest may be collected at any moment.
const START_MANIFESTS_MAX: usize = 3;

/// Times that the start points are listed, when truncations overtake them all.
pub(super) const START_LISTINGS_MAX: u32 = 4;

/// The name of an API key; `None` if the server had no keys.
pub(super) type AuthorKey = Option<Arc<str>>;

/// An entry that matters to the history of documents.
#[derive(Debug)]
pub(super) enum Step {
    Write(Write),
    /// A bulk or distributed load, which writes segments directly. Of several with one id, the last counts.
    Load(Vec<Segment>),
    /// The key of the last bulk load.
    Receipt(Arc<str>),
}

/// An entry with rows or deletes.
#[derive(Debug)]
pub(super) struct Write {
    authors: Vec<Author>,
    pub(super) effects: Effects,
    /// The writes that it takes back, if it is an undo.
    pub(super) undo: Option<Arc<Selection>>,
    /// Whether it changes the type of an attribute, and so rewrites documents.
    converts_types: bool,
}

/// A version that a step wrote.
#[derive(Debug)]
pub(super) struct WrittenVersion {
    /// The index of its id among those asked for.
    pub(super) id_index: usize,
    /// The key, unless it is a load.
    pub(super) key: AuthorKey,
    pub(super) fields: Option<Fields>,
}

impl WrittenVersion {
    /// Whether a model has written it, over `old_fields`. Backfills of earlier releases left no author.
    pub(super) fn is_derived(&self, old_fields: Option<&Fields>, derived: &DerivedVectors) -> bool {
        let versions = old_fields.zip(self.fields.as_ref());
        let only_adds_vectors =
            || versions.is_some_and(|(old, new)| derived.are_sole_addition(old, new));
        is_model(self.key.as_ref()) || (self.key.is_none() && only_adds_vectors())
    }
}

/// Whether an author is no API key, but a backfill or a repair of vectors.
pub(super) fn is_model(key: Option<&Arc<str>>) -> bool {
    key.is_some_and(|key| &**key == MODEL_AUTHOR)
}

/// A position in the log.
#[derive(Debug)]
pub(super) struct Replay {
    namespace: Arc<Namespace>,
    slots: SlotReader,
    start: SlotHeader,
    seq: WalSeq,
    /// The last entry with rows in the log, or a later flushed position. A flush that begins after it is a bulk load.
    last_write: WalSeq,
    /// Whether the last load was of the kind whose key follows in an entry of its own.
    awaits_receipt: bool,
    schema: Arc<NamespaceSchema>,
    /// The changes of type so far.
    pub(super) conversions: Vec<Conversion>,
}

impl Replay {
    /// Begins after the state of `start`. Errors: `Gone` if the log does not reach back to it.
    pub(super) async fn after(namespace: &Arc<Namespace>, start: &View) -> Result<Self> {
        let newest_view = namespace.view();
        let last_slot = namespace
            .wal
            .last_slot(&newest_view.state, |header| header.seq <= start.seq)
            .await?;
        let Some(header) = last_slot.filter(|header| header.seq == start.seq) else {
            return Err(namespace
                .with_oldest_position(
                    not_retained(&namespace.name, start.seq, newest_view.seq),
                    &newest_view.state,
                )
                .await);
        };
        Ok(Self {
            namespace: Arc::clone(namespace),
            slots: SlotReader::after(namespace.wal.clone(), header),
            start: header,
            seq: start.seq,
            last_write: start
                .unflushed_seqs()
                .pop()
                .unwrap_or(start.state.flushed_seq),
            awaits_receipt: false,
            schema: Arc::clone(&start.schema),
            conversions: Vec::new(),
        })
    }

    /// Returns the next step up to `until_seq`. At the end, proves that the slots were part of the log.
    pub(super) async fn next(&mut self, until_seq: WalSeq) -> Result<Option<(SlotHeader, Step)>> {
        while self.seq < until_seq {
            let Some(slot) = self.slots.next(until_seq).await? else {
                self.check_floor().await?;
                let log = path::wal_prefix(self.namespace.id());
                return Err(Error::corrupted(format!(
                    "slot {} is missing below `{log}`",
                    self.seq.next()
                ))
                .with_fact(Fact::Seq(self.seq.next())));
            };
            self.seq = slot.header.seq;
            let converts_types = self.follow_schema(&slot.entry);
            let step = match slot.entry {
                // Its rows repeat those of its segments.
                Entry::Write(WriteEntry {
                    load: Some(load), ..
                }) => {
                    if !slot.effects.is_empty() {
                        self.last_write = self.seq;
                    }
                    self.awaits_receipt = false;
                    Step::Load(load.segments)
                }
                Entry::Write(write) if !slot.effects.is_empty() => {
                    self.last_write = self.seq;
                    let undo = write.authors.last().and_then(Selection::from_mark);
                    Step::Write(Write {
                        authors: write.authors,
                        effects: slot.effects,
                        undo: undo.map(Arc::new),
                        converts_types,
                    })
                }
                Entry::Write(write) => match write.authors.first() {
                    Some(author) if self.awaits_receipt => Step::Receipt(Arc::clone(&author.key)),
                    _ => continue,
                },
                Entry::Flush {
                    base,
                    claim,
                    segments,
                    ..
                } if self.last_write <= base && claim.next() == self.seq => {
                    self.awaits_receipt = true;
                    Step::Load(segments)
                }
                Entry::Restore { .. } => return Err(spans_restore(self.seq)),
                _ => continue,
            };
            return Ok(Some((slot.header, step)));
        }
        self.check_floor().await?;
        Ok(None)
    }

    /// The schema of the last step.
    pub(super) fn schema(&self) -> &NamespaceSchema {
        &self.schema
    }

    /// Adopts the schema of an entry, and returns whether it converts an attribute.
    fn follow_schema(&mut self, entry: &Entry) -> bool {
        let schema = match entry {
            Entry::Write(write) => write.schema.as_ref(),
            Entry::Schema { schema, .. } => Some(schema),
            Entry::Lost { schema, .. } => schema.as_ref(),
            _ => None,
        };
        let Some(schema) = schema else { return false };
        let n_before = self.conversions.len();
        // A conversion rewrites documents, which only a write can.
        if matches!(entry, Entry::Write(_)) {
            let conversions = Conversion::between(&self.schema, schema);
            self.conversions.extend(conversions);
        }
        self.schema = Arc::clone(schema);
        self.conversions.len() > n_before
    }

    async fn check_floor(&self) -> Result<()> {
        let newest_view = self.namespace.live_view().await?;
        if newest_view.state.floor > self.start.slot.block {
            Err(not_retained(
                &self.namespace.name,
                self.start.seq,
                newest_view.seq,
            ))
        } else {
            Ok(())
        }
    }
}

impl Write {
    /// The upserts by row, then the deletes, each with its key.
    pub(super) fn edits(&self) -> impl Iterator<Item = (DocId, Option<usize>, Option<&Arc<str>>)> {
        let keys = move |count: fn(&Author) -> u64| {
            let author_keys = self.authors.iter().flat_map(move |author| {
                (0..count(author)).map(move |_| Some(&author.key).filter(|key| !key.is_empty()))
            });
            author_keys.chain(std::iter::repeat(None))
        };
        let upserts = self.effects.upserts.iter();
        let upserts = upserts
            .flat_map(|batch| rows::ids_of(rows::id_column(batch)))
            .zip(keys(|author| author.rows))
            .enumerate()
            .map(|(row, (id, key))| (id, Some(row), key));
        let deletes = self.effects.deletes.iter().flat_map(rows::ids_of);
        upserts.chain(
            deletes
                .zip(keys(|author| author.deletes))
                .map(|(id, key)| (id, None, key)),
        )
    }
}

impl Step {
    /// The versions that it wrote of the ascending `ids`.
    pub(super) async fn versions(
        &self,
        namespace: &Namespace,
        ids: &[DocId],
        reader: &PastReader,
    ) -> Result<Vec<WrittenVersion>> {
        let mut edits = Vec::new();
        match self {
            Self::Write(write) => {
                for (id, row, key) in write.edits() {
                    if let Ok(id_index) = ids.binary_search(&id) {
                        let row = write.effects.upserts.as_ref().zip(row);
                        edits.push(WrittenVersion {
                            id_index,
                            key: key.cloned(),
                            fields: row.map(|(batch, row)| reader.row(batch, row)),
                        });
                    }
                }
            }
            Self::Load(segments) => {
                let mut stored_versions = BTreeMap::new();
                for segment in segments {
                    stored_versions.extend(reader.find_in_segment(namespace, segment, ids).await?);
                }
                edits.extend(stored_versions.into_iter().map(|(id_index, fields)| {
                    WrittenVersion {
                        id_index,
                        key: None,
                        fields: Some(fields),
                    }
                }));
            }
            Self::Receipt(_) => {}
        }
        Ok(edits)
    }

    /// Whether one of its versions, written at `time`, is the purge of `old_fields`: nobody's delete of a hidden document.
    pub(super) fn purges(
        &self,
        edit: &WrittenVersion,
        old_fields: Option<&Fields>,
        time: Timestamp,
    ) -> bool {
        // A sole author without a key stands for requests. Purges of earlier releases may share an entry with keys.
        let is_unsigned = |write: &Write| {
            let clients = write
                .authors
                .iter()
                .filter(|author| !is_model(Some(&author.key)));
            write.undo.is_none() && clients.count() != 1
        };
        matches!(self, Self::Write(write) if is_unsigned(write))
            && edit.key.is_none()
            && edit.fields.is_none()
            && old_fields.is_some_and(|old_fields| is_hidden(old_fields, time))
    }

    /// The writes that it takes back, if it is an undo.
    pub(super) fn undo(&self) -> Option<&Arc<Selection>> {
        match self {
            Self::Write(write) => write.undo.as_ref(),
            Self::Load(_) | Self::Receipt(_) => None,
        }
    }

    /// Whether one of its versions only stores `old_fields` under a new type.
    pub(super) fn is_type_conversion(
        &self,
        edit: &WrittenVersion,
        old_fields: Option<&Fields>,
    ) -> bool {
        matches!(self, Self::Write(write) if write.converts_types)
            && edit.fields.as_ref() == old_fields
    }
}

/// The positions to try as the start of a replay, earliest first: `since_point`, or else as far back as the log may reach.
///
/// Errors: `InvalidRequest` if a restore follows `since_point`; those of resolving it.
pub(super) async fn start_points(
    namespace: &Arc<Namespace>,
    since_point: Option<&Point>,
    newest_view: &View,
) -> Result<Vec<Point>> {
    let first_seq = newest_view.state.reset_seq().max(WalSeq(1));
    if let Some(since_point) = since_point {
        let mut as_of = namespace.position_of(since_point, newest_view).await?;
        if as_of.seq == WalSeq(0) {
            as_of.seq = WalSeq(1);
        }
        return if as_of.seq < first_seq {
            Err(spans_restore(first_seq))
        } else {
            Ok(vec![as_of.into()])
        };
    }
    let retained_seqs = namespace.retained_seqs(&newest_view.state).await?;
    let later_seqs = retained_seqs
        .into_iter()
        .filter(|seq| (first_seq.next()..=newest_view.seq).contains(seq))
        .take(START_MANIFESTS_MAX);
    Ok([first_seq]
        .into_iter()
        .chain(later_seqs)
        .map(Point::from)
        .collect())
}

/// Whether a replay that failed may succeed from a later start.
pub(super) fn is_too_early(error: &Error) -> bool {
    error.code() == Code::StateNotRetained || is_missing(error)
}

/// Returns the newest view if the log has moved on since `listed_view`, so that other start points may replace those that have failed.
///
/// The cut of an erasure releases many manifests at once. A request with a `since_point` has no other start. Errors: as `live_view`.
pub(super) async fn view_with_later_starts(
    namespace: &Arc<Namespace>,
    since_point: Option<&Point>,
    listed_view: &View,
) -> Result<Option<Arc<View>>> {
    if since_point.is_some() {
        return Ok(None);
    }
    let newest_view = namespace.live_view().await?;
    Ok((newest_view.seq > listed_view.seq).then_some(newest_view))
}

fn spans_restore(seq: WalSeq) -> Error {
    Error::invalid(format!(
        "the namespace was restored, branched or copied at {seq}: expected `since` at or after that position. \
         Only an undo without `key` and `until` takes back a restore"
    ))
}
