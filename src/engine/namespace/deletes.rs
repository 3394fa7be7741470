//! Deleted segment rows of a view: committed deletions plus ids that the tail has touched since.
//!
//! Segments are immutable, so deleting or overwriting an id after the last flush leaves a dead row in one. These rows are
//! looked up once, and cached with the deleting seq, so that each view sees only its own deletions. The lookup follows the
//! commit if the namespace is being queried, and otherwise waits for the first query or flush that needs it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use futures::stream::{self, StreamExt};
use roaring::RoaringBitmap;
use tokio::sync::Mutex;

use super::SEGMENT_CONCURRENCY;
use super::handle::Namespace;
use super::lost::with_segment_context;
use super::view::View;
use crate::boxed;
use crate::error::{Error, Result};
use crate::filter::RowMask;
use crate::format::{deletions, path};
use crate::lsm::{BitmapLocation, Segment, SegmentId};
use crate::rows;
use crate::runtime::CpuShare;
use crate::segment::SegmentReader;
use crate::types::{DocId, WalSeq};

/// Ids looked up at once: bounds memory.
const LOOKUP_BATCH_IDS: usize = 65_536;

/// A row deleted after the last flush, and the seq that deleted it.
type PendingDelete = (u32, WalSeq);

/// Cached deletions as of the newest flush seen.
#[derive(Debug, Default)]
pub(crate) struct DeletedRows(Mutex<DeleteCache>);

#[derive(Debug, Default)]
struct DeleteCache {
    /// The flushed seq that pending deletions are relative to.
    flushed_seq: WalSeq,
    /// The seq up to which each segment is resolved. A merge adds segments without a flush, and all entries since `flushed_seq`
    /// must still be looked up in those.
    resolved_seqs: BTreeMap<SegmentId, WalSeq>,
    pending_deletes: BTreeMap<SegmentId, Vec<PendingDelete>>,
    committed_bitmaps: BTreeMap<SegmentId, (u32, Arc<RoaringBitmap>)>,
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

/// A segment with new deletions that a flush must commit.
#[derive(Debug, Clone)]
pub(crate) struct SegmentDeletes {
    pub(crate) segment: SegmentId,
    /// The generation of its committed deletions.
    pub(crate) base: u32,
    /// All deleted rows, committed and pending.
    pub(crate) rows: RoaringBitmap,
}

impl Namespace {
    /// The rows of each segment that a view sees, in the order of its segments. Cancel safe.
    pub(crate) async fn live_rows(&self, view: &View) -> Result<Arc<[Arc<RowMask>]>> {
        let none_skipped = BTreeSet::new();
        let live_masks = view.live_rows.get_or_try_init(|| {
            Box::pin(self.with_deletes(view, |cache| cache.masks(view, &none_skipped)))
        });
        live_masks.await.cloned()
    }

    /// Computes the live rows of a view ahead of its first query, which would otherwise wait for the id blocks.
    pub(crate) fn spawn_delete_lookup(self: &Arc<Self>, view: Arc<View>) {
        let namespace = Arc::clone(self);
        self.shared.tasks.spawn(CpuShare::inherit(async move {
            tokio::select! {
                biased;
                () = namespace.shared.shutdown.triggered() => {}
                // A query meets the same error, and reports it.
                _ = namespace.live_rows(&view) => {}
            }
        }));
    }

    /// Like `live_rows`, but segments in `skipped_segments` are not read and have no visible rows.
    ///
    /// This resurrects no rows elsewhere: each segment has its own bitmap, and the tail's ids are looked up in each
    /// independently.
    #[boxed]
    pub(crate) async fn live_rows_without(
        &self,
        view: &View,
        skipped_segments: &BTreeSet<SegmentId>,
    ) -> Result<Arc<[Arc<RowMask>]>> {
        // Computed for this query only: the cache must cover every segment.
        let mut private_cache = self
            .deletes
            .0
            .lock()
            .await
            .with_flushed_seq(view.state.flushed_seq);
        self.resolve(&mut private_cache, view, skipped_segments)
            .await?;
        private_cache.masks(view, skipped_segments)
    }

    /// Returns the segments with rows deleted between the last flush and `up_to_seq`, which must not exceed the view's seq.
    pub(crate) async fn changed_segments(
        &self,
        view: &View,
        up_to_seq: WalSeq,
    ) -> Result<Vec<SegmentDeletes>> {
        let find_changed = |cache: &mut DeleteCache| {
            let changed_segments = view.state.segments.iter().filter_map(|segment| {
                let pending_deletes = cache.pending_deletes.get(&segment.id)?;
                if !pending_deletes.iter().any(|(_, seq)| *seq <= up_to_seq) {
                    return None;
                }
                let rows = cache.deleted_rows(segment, up_to_seq);
                // A touched id's row may have been deleted already.
                (rows.len() > segment.deletions.rows).then(|| SegmentDeletes {
                    segment: segment.id,
                    base: segment.deletions.generation,
                    rows,
                })
            });
            Ok(changed_segments.collect())
        };
        self.with_deletes(view, find_changed).await
    }

    /// Resolves deletions up to the view's seq and passes them to `inspect`.
    async fn with_deletes<T>(
        &self,
        view: &View,
        inspect: impl FnOnce(&mut DeleteCache) -> Result<T>,
    ) -> Result<T> {
        let mut guard = self.deletes.0.lock().await;
        if guard.flushed_seq > view.state.flushed_seq {
            // An older view is still being read: resolve it without caching.
            let mut private_cache = guard.with_flushed_seq(view.state.flushed_seq);
            drop(guard);
            self.resolve(&mut private_cache, view, &BTreeSet::new())
                .await?;
            return inspect(&mut private_cache);
        }
        // Take the cache, so that a failure or cancellation leaves no partial result in it.
        let mut cache = std::mem::take(&mut *guard);
        if cache.flushed_seq < view.state.flushed_seq {
            cache = cache.with_flushed_seq(view.state.flushed_seq);
        }
        self.resolve(&mut cache, view, &BTreeSet::new()).await?;
        let result = inspect(&mut cache);
        *guard = cache;
        result
    }

    #[boxed]
    async fn resolve(
        &self,
        cache: &mut DeleteCache,
        view: &View,
        skipped_segments: &BTreeSet<SegmentId>,
    ) -> Result<()> {
        let segments = view.state.segments.iter();
        for segment in segments.filter(|segment| !skipped_segments.contains(&segment.id)) {
            let load_result = self.load_committed(cache, segment).await;
            load_result.map_err(|error| with_segment_context(error, segment))?;
        }
        cache.retain_segments(&view.state.segments);
        // Group segments by resolved seq. There is nearly always one group.
        let mut readers_by_seq: BTreeMap<WalSeq, Vec<&SegmentReader>> = BTreeMap::new();
        for reader in view.segments.iter() {
            let id = reader.segment().id;
            let resolved_seq = cache
                .resolved_seqs
                .get(&id)
                .copied()
                .unwrap_or(cache.flushed_seq);
            if resolved_seq < view.seq && !skipped_segments.contains(&id) {
                readers_by_seq.entry(resolved_seq).or_default().push(reader);
            }
        }
        for (resolved_seq, segments) in readers_by_seq {
            let touched_ids = view.tail.touched.between(resolved_seq, view.seq);
            // The first entry that touched an id deleted its row.
            let mut first_touch: BTreeMap<DocId, WalSeq> = BTreeMap::new();
            for (seq, ids) in &touched_ids {
                for id in rows::ids_of(ids) {
                    first_touch.entry(id).or_insert(*seq);
                }
                if first_touch.len() >= LOOKUP_BATCH_IDS {
                    cache
                        .record(std::mem::take(&mut first_touch), &segments)
                        .await?;
                }
            }
            cache.record(first_touch, &segments).await?;
            let ids = segments.iter().map(|reader| reader.segment().id);
            cache.resolved_seqs.extend(ids.map(|id| (id, view.seq)));
        }
        Ok(())
    }

    async fn load_committed(&self, cache: &mut DeleteCache, segment: &Segment) -> Result<()> {
        let generation = segment.deletions.generation;
        if let Some((cached_generation, _)) = cache.committed_bitmaps.get(&segment.id)
            && *cached_generation == generation
        {
            return Ok(());
        }
        let deleted_rows = self.read_deletions(segment).await?;
        cache
            .committed_bitmaps
            .insert(segment.id, (generation, Arc::new(deleted_rows)));
        Ok(())
    }

    /// Reads the committed deletions of a segment. Errors: `Corrupted`; `Unavailable` with code `object_missing`.
    pub(crate) async fn read_deletions(&self, segment: &Segment) -> Result<RoaringBitmap> {
        let (n_rows, count) = (segment.rows, segment.deletions.rows);
        match &segment.deletions.bitmap {
            BitmapLocation::Empty => Ok(RoaringBitmap::new()),
            BitmapLocation::Inline(text) => {
                let name = path::segment_parquet(self.id(), segment.id.claim, segment.id.n);
                let bytes = deletions::from_text(&name, text)?;
                deletions::decode(&name, &bytes, n_rows, count)
            }
            BitmapLocation::Stored(file) => {
                let decode = |object: &[u8]| {
                    let bitmap = deletions::open(&file.path, object)?;
                    deletions::decode(&file.path, bitmap, n_rows, count)
                };
                self.shared.read_whole(file, decode).await
            }
        }
    }
}

impl DeleteCache {
    /// Returns a copy for another flushed seq, with the committed bitmaps but no pending deletions.
    fn with_flushed_seq(&self, flushed_seq: WalSeq) -> Self {
        Self {
            flushed_seq,
            resolved_seqs: BTreeMap::new(),
            pending_deletes: BTreeMap::new(),
            committed_bitmaps: self.committed_bitmaps.clone(),
            newest_masks: BTreeMap::new(),
        }
    }

    fn retain_segments(&mut self, live_segments: &[Arc<Segment>]) {
        let is_live = |id: &SegmentId| live_segments.iter().any(|segment| segment.id == *id);
        self.committed_bitmaps.retain(|id, _| is_live(id));
        self.pending_deletes.retain(|id, _| is_live(id));
        self.resolved_seqs.retain(|id, _| is_live(id));
        self.newest_masks.retain(|id, _| is_live(id));
    }

    /// Looks up ids in segments and records their rows as deleted.
    async fn record(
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
    fn masks(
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
    fn deleted_rows(&self, segment: &Segment, seq: WalSeq) -> RoaringBitmap {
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
