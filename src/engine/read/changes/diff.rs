//! The documents that differ between two views of a namespace, in id order and in bounded memory.
//!
//! A segment that both views share contributes only the rows that one of them hides. The other rows are compared by id and
//! version, so rows that a flush or merge has only moved cost two narrow columns. Only the rest is read in full.

use std::collections::VecDeque;
use std::sync::Arc;

use futures::future;
use futures::stream::TryStreamExt;

use super::documents::{Documents, ids_at_once, visible_in_tail};
use crate::error::Result;
use crate::filter::RowMask;
use crate::namespace::{SEGMENT_CONCURRENCY, with_segment_context};
use crate::rows::{self, Fields};
use crate::segment::{SegmentBatch, SegmentReader};
use crate::store::cache::{Purpose, ScanShare};
use crate::types::{AttrId, DocId, Value};

/// Versions read from a segment at a time.
const FETCH_ROWS_MAX: usize = 8_192;

/// A document's id, and the position that wrote it, if known.
type Version = (DocId, Option<u64>);

/// A document at two states; `None` where it is missing.
#[derive(Debug)]
pub(crate) struct Difference {
    pub(crate) id: DocId,
    pub(crate) old: Option<Fields>,
    pub(crate) new: Option<Fields>,
}

/// A comparison in progress.
#[derive(Debug)]
pub(crate) struct Diff {
    old: Documents,
    new: Documents,
    runs: Vec<Run>,
    /// Whether every document is a candidate, written or not.
    includes_unwritten: bool,
    /// Ids that may differ, ascending.
    candidates: VecDeque<DocId>,
}

/// Versions from one view, ascending by id.
#[derive(Debug, Default)]
struct Run {
    fetched_versions: VecDeque<Version>,
    /// A segment and its rows that are still to be fetched.
    unfetched_rows: Option<(SegmentReader, RowMask)>,
}

impl Diff {
    /// Begins to compare the documents with ids above `after_id`. Errors: from the readers. Cancel safe.
    pub(crate) async fn new(
        old: Documents,
        new: Documents,
        after_id: Option<DocId>,
    ) -> Result<Self> {
        Self::begin(old, new, after_id, false).await
    }

    /// Like `new`, but also visits the documents that nobody wrote, for states whose schemas read them differently.
    pub(in crate::read) async fn including_unwritten(
        old: Documents,
        new: Documents,
        after_id: Option<DocId>,
    ) -> Result<Self> {
        Self::begin(old, new, after_id, true).await
    }

    async fn begin(
        old: Documents,
        new: Documents,
        after_id: Option<DocId>,
        includes_unwritten: bool,
    ) -> Result<Self> {
        let is_in_tail = !includes_unwritten && differ_only_by_writes(&old, &new);
        let (old_side, new_side, start) = (old.clone(), new.clone(), after_id.clone());
        let tails = new
            .compute
            .run(move || tail_runs(&old_side, &new_side, start.as_ref(), is_in_tail));
        let mut runs = tails.await?;
        if !is_in_tail {
            for (side, other_side) in [(&old, &new), (&new, &old)] {
                let other_side = (!includes_unwritten).then_some(other_side);
                for segment_number in 0..side.view.segments.len() {
                    runs.push(
                        Run::from_segment(side, other_side, segment_number, after_id.as_ref())
                            .await?,
                    );
                }
            }
        }
        Ok(Self {
            old,
            new,
            runs,
            includes_unwritten,
            candidates: VecDeque::new(),
        })
    }

    /// Returns the next differences, of at most `max_ids` ids and possibly none; `None` at the end. Errors: from the readers.
    pub(crate) async fn next(&mut self, max_ids: usize) -> Result<Option<Vec<Difference>>> {
        let Some(mut differences) = self.next_candidates(max_ids).await? else {
            return Ok(None);
        };
        if !self.spans_restore() {
            // Dropping an attribute writes no document.
            for fields in differences
                .iter_mut()
                .filter_map(|difference| difference.old.as_mut())
            {
                fields.retain(|name, _| self.new.view.schema.get(name).is_some());
            }
        }
        differences.retain(|difference| difference.old != difference.new);
        Ok(Some(differences))
    }

    /// Returns the next documents that may differ, each as its own state's schema reads it. Otherwise as `next`.
    pub(in crate::read) async fn next_candidates(
        &mut self,
        max_ids: usize,
    ) -> Result<Option<Vec<Difference>>> {
        let max_ids = max_ids
            .min(ids_at_once(&self.old.view))
            .min(ids_at_once(&self.new.view));
        let Some(ids) = self.next_ids(max_ids).await? else {
            return Ok(None);
        };
        let (old, new) = future::try_join(self.old.get(&ids), self.new.get(&ids)).await?;
        let differences = ids
            .into_iter()
            .zip(old)
            .zip(new)
            .map(|((id, old), new)| Difference { id, old, new });
        Ok(Some(differences.collect()))
    }

    /// Returns the next ids whose documents may differ, at most `max_ids`; `None` at the end. Errors: from the readers.
    pub(super) async fn next_ids(&mut self, max_ids: usize) -> Result<Option<Vec<DocId>>> {
        while self.candidates.len() < max_ids && self.find_candidates().await? {}
        let n_ids = max_ids.min(self.candidates.len());
        Ok((n_ids > 0).then(|| self.candidates.drain(..n_ids).collect()))
    }

    fn spans_restore(&self) -> bool {
        self.new.view.state.reset_seq() > self.old.view.seq
    }

    /// Compares the versions up to the first id at which a run has to fetch more. Returns `false` at the end.
    async fn find_candidates(&mut self) -> Result<bool> {
        for runs in self.runs.chunks_mut(SEGMENT_CONCURRENCY) {
            future::try_join_all(runs.iter_mut().map(Run::fetch)).await?;
        }
        self.runs.retain(|run| !run.fetched_versions.is_empty());
        let Some(end) = self
            .runs
            .iter()
            .filter_map(|run| run.fetched_versions.back())
            .map(|(id, _)| id)
            .min()
            .cloned()
        else {
            return Ok(false);
        };
        let mut versions: Vec<Version> = Vec::new();
        for run in &mut self.runs {
            let count = run.fetched_versions.partition_point(|(id, _)| *id <= end);
            versions.extend(run.fetched_versions.drain(..count));
        }
        versions.sort();
        // Restored rows bring the positions of another history, which later writes may repeat. A load repeats that of its claim,
        // which may precede the old view.
        let new_state = &self.new.view.state;
        let may_repeat_seq =
            new_state.reset_at.is_some() && new_state.has_load_after(self.old.view.seq);
        let trusted_seq = if self.includes_unwritten || self.spans_restore() || may_repeat_seq {
            0
        } else {
            self.old.view.seq.0
        };
        for same_id in versions.chunk_by(|a, b| a.0 == b.0) {
            match same_id {
                [(_, Some(a)), (_, Some(b))] if a == b && *a <= trusted_seq => {}
                _ => self
                    .candidates
                    .extend(same_id.first().map(|(id, _)| id.clone())),
            }
        }
        Ok(true)
    }
}

/// Whether the tail of `new` knows every id that differs: nothing was flushed or loaded in between, and nothing can have expired.
fn differ_only_by_writes(old: &Documents, new: &Documents) -> bool {
    old.view.state.flushed_seq == new.view.state.flushed_seq
        && old.view.state.loaded_at == new.view.state.loaded_at
        && new.cutoffs.expired.is_none()
}

fn tail_runs(
    old: &Documents,
    new: &Documents,
    after_id: Option<&DocId>,
    is_in_tail: bool,
) -> Vec<Run> {
    let run = |mut versions: Vec<Version>| {
        versions.retain(|(id, _)| Some(id) > after_id);
        versions.sort_unstable();
        Run {
            fetched_versions: versions.into(),
            unfetched_rows: None,
        }
    };
    if is_in_tail {
        let touched_ids = new.view.tail.touched.between(old.view.seq, new.view.seq);
        return vec![run(touched_ids
            .iter()
            .flat_map(|(_, ids)| rows::ids_of(ids))
            .map(|id| (id, None))
            .collect())];
    }
    let versions = |side: &Documents| {
        let visible_rows = visible_in_tail(&side.view.tail, side.cutoffs);
        visible_rows
            .map(|(chunk, row)| {
                (
                    rows::id_at(rows::id_column(chunk.rows()), row),
                    Some(chunk.born_at(row)),
                )
            })
            .collect()
    };
    vec![run(versions(old)), run(versions(new))]
}

impl Run {
    /// The rows of a segment that `side` sees and `other_side`, if any, does not.
    async fn from_segment(
        side: &Documents,
        other_side: Option<&Documents>,
        segment_number: usize,
        after_id: Option<&DocId>,
    ) -> Result<Self> {
        let reader = &side.view.segments[segment_number];
        let has_same_documents_file =
            |shared: &SegmentReader| shared.segment().parquet == reader.segment().parquet;
        let shared = other_side.and_then(|other_side| {
            other_side.live_masks.get(
                other_side
                    .view
                    .segments
                    .iter()
                    .position(has_same_documents_file)?,
            )
        });
        let mut rows = match shared {
            Some(live_mask) => RowMask::clone(live_mask),
            None => RowMask::none(side.live_masks[segment_number].len()),
        };
        rows.not();
        rows.and(&side.live_masks[segment_number]);
        if let Some(after_id) = after_id.filter(|_| rows.count() > 0) {
            let n_skipped = reader
                .rows_through(after_id)
                .await
                .map_err(|error| with_segment_context(error, reader.segment()))?;
            let mut later_rows = RowMask::first(n_skipped, rows.len());
            later_rows.not();
            rows.and(&later_rows);
        }
        Ok(Self {
            fetched_versions: VecDeque::new(),
            unfetched_rows: Some((reader.clone(), rows)),
        })
    }

    async fn fetch(&mut self) -> Result<()> {
        let Some((reader, unfetched_rows)) = self
            .unfetched_rows
            .as_mut()
            .filter(|_| self.fetched_versions.is_empty())
        else {
            return Ok(());
        };
        let rows: Arc<[u32]> = unfetched_rows
            .iter()
            .take(FETCH_ROWS_MAX)
            .map(|row| row as u32)
            .collect();
        if rows.is_empty() {
            return Ok(());
        }
        rows.iter()
            .for_each(|row| unfetched_rows.set(*row as usize, false));
        let versions = |SegmentBatch { batch, .. }| {
            let seq = |row| match rows::value_at(&batch, AttrId::SEQ, row) {
                Value::Uint(seq) => Some(seq),
                _ => None,
            };
            let ids = rows::ids_of(rows::id_column(&batch)).into_iter();
            Ok(ids
                .enumerate()
                .map(|(row, id)| (id, seq(row)))
                .collect::<Vec<_>>())
        };
        let scan = Purpose::Scan(ScanShare::new(reader.cache().scan_bytes()));
        let read_versions = async {
            reader
                .columns(&[AttrId::SEQ], true, Some(rows), &scan, versions)
                .await?
                .try_concat()
                .await
        };
        self.fetched_versions = read_versions
            .await
            .map_err(|error| with_segment_context(error, reader.segment()))?
            .into();
        Ok(())
    }
}
