//! The first pass of an undo over the log: its documents, and all that reading their versions depends on.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use futures::stream::TryStreamExt;

use super::check_running;
use super::reader::Conversion;
use super::replay::{Replay, Step, is_model, is_too_early};
use crate::error::{Code, Error, ErrorKind, Result};
use crate::lsm::Segment;
use crate::namespace::{Namespace, View};
use crate::query::request::Point;
use crate::rows;
use crate::types::{DocId, WalSeq};
use crate::write::Selection;

/// Documents that one undo may touch: their ids are held in memory.
const UNDO_DOCUMENTS_MAX: usize = 1_000_000;

/// The findings between two positions.
#[derive(Debug)]
pub(super) struct UndoScope {
    pub(super) start: Arc<View>,
    pub(super) end: WalSeq,
    /// The documents of the selected writes, each with the size of its largest version since the first of them.
    pub(super) documents: BTreeMap<DocId, u64>,
    /// The first of the selected writes.
    pub(super) first_seq: Option<WalSeq>,
    /// The API key of each bulk load that has one.
    pub(super) load_keys: BTreeMap<WalSeq, Arc<str>>,
    /// The `since` of each earlier undo.
    pub(super) undo_starts: BTreeSet<WalSeq>,
    pub(super) conversions: Vec<Conversion>,
}

impl UndoScope {
    /// Reads the log after `start`. If it has undos of earlier writes, starts before those, as far back as `earliest_seq` and the log
    /// allow. Errors: as `Replay::next`; `TooLarge`.
    pub(super) async fn discover(
        namespace: &Arc<Namespace>,
        selection: &Selection,
        start: &Arc<View>,
        mut earliest_seq: WalSeq,
    ) -> Result<Self> {
        let newest_view = namespace.live_view().await?;
        let mut scope =
            Self::read(namespace, selection, Arc::clone(start), newest_view.seq).await?;
        while let Some(undo_start_seq) = scope.undo_starts.range(earliest_seq..).next().copied()
            && undo_start_seq < scope.start.seq
            && !scope.documents.is_empty()
        {
            let earlier_start = async {
                let point = Point::from(undo_start_seq);
                let start = namespace.view_of(&point, Arc::clone(&newest_view)).await?;
                Self::read(namespace, selection, start, newest_view.seq).await
            };
            match earlier_start.await {
                Ok(earlier_start) => scope = earlier_start,
                Err(error) if is_too_early(&error) => earliest_seq = undo_start_seq.next(),
                Err(error) => return Err(error),
            }
        }
        Ok(scope)
    }

    async fn read(
        namespace: &Arc<Namespace>,
        selection: &Selection,
        start: Arc<View>,
        end: WalSeq,
    ) -> Result<Self> {
        let (mut replay, mut last_load) = (Replay::after(namespace, &start).await?, None);
        let mut scope = Self {
            start,
            end,
            documents: BTreeMap::new(),
            first_seq: None,
            load_keys: BTreeMap::new(),
            undo_starts: BTreeSet::new(),
            conversions: Vec::new(),
        };
        while let Some((header, step)) = replay.next(end).await? {
            check_running(&namespace.shared)?;
            let seq = header.seq;
            match step {
                Step::Write(write) => {
                    let undo_since = write.undo.as_ref().map(|undo| undo.after_seq);
                    scope.undo_starts.extend(undo_since);
                    for (id, row, key) in write.edits() {
                        let row = write.effects.upserts.as_ref().zip(row);
                        let bytes = || row.map_or(0, |(batch, row)| rows::row_bytes(batch, row));
                        if selection.contains(seq, key) && !is_model(key) {
                            scope.add_document(seq, id, bytes())?;
                        } else if let Some(largest_bytes) = scope.documents.get_mut(&id) {
                            *largest_bytes = bytes().max(*largest_bytes);
                        }
                    }
                }
                Step::Load(segments) => {
                    if selection.contains(seq, None) {
                        scope.add_load(namespace, seq, &segments).await?;
                    }
                    last_load = Some((seq, segments));
                }
                Step::Receipt(key) => {
                    if let Some((seq, segments)) = last_load.take() {
                        if selection.key.is_some() && selection.contains(seq, Some(&key)) {
                            scope.add_load(namespace, seq, &segments).await?;
                        }
                        scope.load_keys.insert(seq, key);
                    }
                }
            }
        }
        scope.conversions = replay.conversions;
        Ok(scope)
    }

    async fn add_load(
        &mut self,
        namespace: &Namespace,
        seq: WalSeq,
        segments: &[Segment],
    ) -> Result<()> {
        for segment in segments {
            let bytes = segment.logical_bytes / segment.rows.max(1);
            let reader = namespace.shared.reader(&Arc::new(segment.clone()));
            let mut columns = reader.id_columns().await?;
            while let Some(ids) = columns.try_next().await? {
                for id in rows::ids_of(&ids) {
                    self.add_document(seq, id, bytes)?;
                }
            }
        }
        Ok(())
    }

    fn add_document(&mut self, seq: WalSeq, id: DocId, bytes: u64) -> Result<()> {
        self.first_seq = Some(self.first_seq.map_or(seq, |first_seq| first_seq.min(seq)));
        let largest_bytes = self.documents.entry(id).or_default();
        *largest_bytes = bytes.max(*largest_bytes);
        if self.documents.len() <= UNDO_DOCUMENTS_MAX {
            return Ok(());
        }
        Err(Error::new(
            ErrorKind::TooLarge,
            Code::TooLarge,
            format!(
                "an undo touches at most {UNDO_DOCUMENTS_MAX} documents: narrow it with `since` and `until`, or restore a snapshot"
            ),
        ))
    }
}
