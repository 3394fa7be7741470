//! Deleted segment rows of a view: committed deletions plus ids that the tail has touched since.
//!
//! Segments are immutable, so deleting or overwriting an id after the last flush leaves a dead row in one. These rows are
//! looked up once, and cached with the deleting seq, so that each view sees only its own deletions. The lookup follows the
//! commit if the namespace is being queried, and otherwise waits for the first query or flush that needs it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use roaring::RoaringBitmap;

use super::delete_cache::{DeleteCache, LOOKUP_BATCH_IDS};
use super::errors::with_segment_context;
use super::handle::Namespace;
use super::view::View;
use crate::boxed;
use crate::error::Result;
use crate::filter::RowMask;
use crate::format::{deletions, path};
use crate::lsm::{BitmapLocation, Segment, SegmentId};
use crate::rows;
use crate::runtime::{CpuShare, Wait, WorkClass};
use crate::segment::SegmentReader;
use crate::types::{DocId, WalSeq};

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
        if let Some(live_masks) = view.live_rows.get() {
            return Ok(Arc::clone(live_masks));
        }
        let _wait = Wait::Log.begin();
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
            let shutdown = &namespace.shared.shutdown;
            // A query meets the same error, and reports it.
            shutdown.unless_triggered(namespace.live_rows(&view)).await;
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
            cache.advance_to(view.state.flushed_seq);
        }
        // Queries wait for the lock, also if a flush or a write holds it.
        WorkClass::Query
            .scope(self.resolve(&mut cache, view, &BTreeSet::new()))
            .await?;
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
