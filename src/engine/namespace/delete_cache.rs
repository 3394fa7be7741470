//! The cache of deleted segment rows, and the masks that it makes for views.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use futures::stream::{self, StreamExt};
use roaring::RoaringBitmap;
use tokio::sync::Mutex;

use super::errors::with_segment_context;
use super::node::SEGMENT_CONCURRENCY;
use super::view::View;
use crate::error::{Error, Result};
use crate::filter::RowMask;
use crate::lsm::{Segment, SegmentId};
use crate::segment::SegmentReader;
use crate::types::{DocId, WalSeq};

/// Ids looked up at once: bounds memory.
pub(super) const LOOKUP_BATCH_IDS: usize = 65_536;

/// A row deleted after the last flush, and the seq that deleted it.
type PendingDelete = (u32, WalSeq);

/// Cached deletions as of the newest flush seen.
#[derive(Debug, Default)]
pub(crate) struct DeletedRows(pub(super) Mutex<DeleteCache>);

#[derive(Debug, Default)]
pub(super) struct DeleteCache {
    /// The flushed seq that pending deletions are relative to.
    pub(super) flushed_seq: WalSeq,
    /// The seq up to which each segment is resolved. A merge adds segments without a flush, and all entries since `flushed_seq`
    /// must still be looked up in those.
    pub(super) resolved_seqs: BTreeMap<SegmentId, WalSeq>,
    pub(super) pending_deletes: BTreeMap<SegmentId, Vec<PendingDelete>>,
    pub(super) committed_bitmaps: BTreeMap<SegmentId, (u32, Arc<RoaringBitmap>)>,
    newest_masks: BTreeMap<SegmentId, NewestMask>,
}

/// The visible rows of a segment in the newest view so far. The next view only clears the rows deleted since.
#[derive(Debug)]
struct NewestMask {
    /// The generation of the committed deletions that it reflects, and how many of the pending ones.
    generation: u32,
    n_pending: usize,
    rows: Arc<RowMask>,
}

impl DeleteCache {
    /// Returns a copy for another flushed seq, with the committed bitmaps but no pending deletions.
    pub(super) fn with_flushed_seq(&self, flushed_seq: WalSeq) -> Self {
        Self {
            flushed_seq,
            resolved_seqs: BTreeMap::new(),
            pending_deletes: BTreeMap::new(),
            committed_bitmaps: self.committed_bitmaps.clone(),
            newest_masks: BTreeMap::new(),
        }
    }

    /// Forgets the deletions that a flush has committed. The later ones stay, or the next query would look up the whole tail again.
    pub(super) fn advance_to(&mut self, flushed_seq: WalSeq) {
        self.flushed_seq = flushed_seq;
        self.resolved_seqs.retain(|_, seq| *seq > flushed_seq);
        for pending_deletes in self.pending_deletes.values_mut() {
            pending_deletes.retain(|(_, seq)| *seq > flushed_seq);
        }
        self.newest_masks.clear();
    }

    pub(super) fn retain_segments(&mut self, live_segments: &[Arc<Segment>]) {
        let is_live = |id: &SegmentId| live_segments.iter().any(|segment| segment.id == *id);
        self.committed_bitmaps.retain(|id, _| is_live(id));
        self.pending_deletes.retain(|id, _| is_live(id));
        self.resolved_seqs.retain(|id, _| is_live(id));
        self.newest_masks.retain(|id, _| is_live(id));
    }

    /// Looks up ids in segments and records their rows as deleted.
    pub(super) async fn record(
        &mut self,
        first_touch: BTreeMap<DocId, WalSeq>,
        segments: &[&SegmentReader],
    ) -> Result<()> {
        if first_touch.is_empty() {
            return Ok(());
        }
        let (ids, seqs): (Vec<DocId>, Vec<WalSeq>) = first_touch.into_iter().unzip();
        let lookups: Vec<_> = segments.iter().map(|reader| reader.find(&ids)).collect();
        let concurrency = (LOOKUP_BATCH_IDS / ids.len()).clamp(1, SEGMENT_CONCURRENCY);
        let mut lookups = stream::iter(lookups)
            .buffered(concurrency)
            .zip(stream::iter(segments));
        while let Some((rows, reader)) = lookups.next().await {
            let segment = reader.segment();
            let rows = rows.map_err(|error| with_segment_context(error, segment))?;
            let deletes = rows
                .into_iter()
                .zip(&seqs)
                .filter_map(|(row, seq)| Some((row?, *seq)));
            // Duplicates are harmless: in `deleted_rows` the earlier seq wins.
            self.pending_deletes
                .entry(segment.id)
                .or_default()
                .extend(deletes);
        }
        Ok(())
    }

    /// Returns the visible rows of each segment. Masks of `skipped_segments` are empty.
    pub(super) fn masks(
        &mut self,
        view: &View,
        skipped_segments: &BTreeSet<SegmentId>,
    ) -> Result<Arc<[Arc<RowMask>]>> {
        let masks = view.state.segments.iter().map(|segment| {
            let n_rows = row_count(segment)?;
            Ok(if skipped_segments.contains(&segment.id) {
                Arc::new(RowMask::none(n_rows))
            } else {
                self.mask(segment, n_rows, view.seq)
            })
        });
        masks.collect::<Result<Vec<_>>>().map(Into::into)
    }

    /// The rows of a segment that a view at `seq` sees.
    fn mask(&mut self, segment: &Segment, n_rows: usize, seq: WalSeq) -> Arc<RowMask> {
        let is_newest_view = self.resolved_seqs.get(&segment.id) <= Some(&seq);
        let generation = segment.deletions.generation;
        let pending_deletes = self.pending_deletes.get(&segment.id);
        let pending_deletes = pending_deletes.map_or(&[][..], Vec::as_slice);
        if let Some(mask) = self.newest_masks.get_mut(&segment.id)
            && is_newest_view
            && mask.generation == generation
        {
            for (row, _) in &pending_deletes[mask.n_pending..] {
                Arc::make_mut(&mut mask.rows).set(*row as usize, false);
            }
            mask.n_pending = pending_deletes.len();
            return Arc::clone(&mask.rows);
        }
        let mut rows = RowMask::all(n_rows);
        for row in self.deleted_rows(segment, seq) {
            rows.set(row as usize, false);
        }
        let rows = Arc::new(rows);
        if is_newest_view {
            let mask = NewestMask {
                generation,
                n_pending: pending_deletes.len(),
                rows: Arc::clone(&rows),
            };
            self.newest_masks.insert(segment.id, mask);
        }
        rows
    }

    /// The rows of a segment that a view at `seq` does not see.
    pub(super) fn deleted_rows(&self, segment: &Segment, seq: WalSeq) -> RoaringBitmap {
        let committed_deletes = self.committed_bitmaps.get(&segment.id);
        let mut deleted_rows =
            committed_deletes.map_or_else(RoaringBitmap::new, |(_, rows)| (**rows).clone());
        let pending_deletes = self.pending_deletes.get(&segment.id).into_iter().flatten();
        deleted_rows.extend(
            pending_deletes
                .filter(|(_, deleted_at)| *deleted_at <= seq)
                .map(|(row, _)| *row),
        );
        deleted_rows
    }
}

/// Returns a segment's row count as a `usize`.
pub(super) fn row_count(segment: &Segment) -> Result<usize> {
    usize::try_from(segment.rows)
        .ok()
        .filter(|rows| u32::try_from(*rows).is_ok())
        .ok_or_else(|| {
            Error::corrupted(format!(
                "segment {}: expected fewer than 2^32 rows, found {}",
                segment.id, segment.rows
            ))
        })
}
