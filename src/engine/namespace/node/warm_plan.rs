//! The bytes that a cache warm-up loads, most useful first: vector indexes, the indexes of segments, then documents.

use std::ops::Range;
use std::sync::atomic::{AtomicU64, Ordering};

use futures::stream::{self, StreamExt, TryStreamExt};

use crate::error::Result;
use crate::fleet::{STRIPE_ROWS, stripe_key};
use crate::namespace::view::View;
use crate::peers::Shards;
use crate::segment::{
    PART_BYTES, PART_CONCURRENCY, SegmentFile, SegmentReader, VectorIndexReader, leaves_fit,
    resident_leaf_bytes_max,
};
use crate::store::cache::{Admission, BlockCache};
use crate::types::ObjectRef;

/// A range of a segment's file.
type FilePart = (SegmentReader, SegmentFile, Range<u64>);

/// This server's share of a view, as far as the cache has room.
#[derive(Debug)]
pub(super) struct WarmupPlan {
    /// Each with the files of leaves that this server holds, and the bytes of them to load.
    indexes: Vec<(VectorIndexReader, Vec<bool>, u64)>,
    keeps_leaves_resident: bool,
    parts: Vec<FilePart>,
    room_bytes: u64,
    planned_bytes: u64,
}

impl WarmupPlan {
    /// Reads the footers of the segments. Errors: from those reads. Cancel safe.
    pub(super) async fn new(
        view: &View,
        shards: Option<&Shards>,
        cache: &BlockCache,
    ) -> Result<Self> {
        let holds = |hash: u128| shards.is_none_or(|shards| shards.holds(hash as u64));
        let scans_all_leaves = leaves_fit(&view.vector_indexes, cache)
            && shards.is_none_or(Shards::includes_this_server);
        let mut indexes = Vec::new();
        for reader in view.vector_indexes.iter() {
            let index = reader.index();
            let key = |file: &ObjectRef| {
                if index.is_large() {
                    file.hash
                } else {
                    index.directory.hash
                }
            };
            let is_held = Vec::from_iter(
                index
                    .leaves
                    .iter()
                    .map(|file| scans_all_leaves || holds(key(file))),
            );
            let held_files = index
                .leaves
                .iter()
                .zip(&is_held)
                .filter(|(_, is_held)| **is_held);
            let n_bytes: u64 = held_files.map(|(file, _)| file.bytes).sum();
            // Every server ranks the leaves of a large tree.
            if scans_all_leaves || index.is_large() || holds(index.directory.hash) {
                indexes.push((reader.clone(), is_held, n_bytes));
            }
        }
        let leaf_bytes: u64 = indexes.iter().map(|(.., n_bytes)| n_bytes).sum();
        let is_share = shards.is_some_and(|shards| !shards.is_local());
        let mut plan = Self {
            indexes: Vec::new(),
            keeps_leaves_resident: leaf_bytes <= resident_leaf_bytes_max(cache, is_share),
            parts: Vec::new(),
            room_bytes: cache.room_bytes(),
            planned_bytes: 0,
        };
        for (reader, is_held, n_bytes) in indexes {
            let n_bytes = plan.take_room(n_bytes);
            plan.indexes.push((reader, is_held, n_bytes));
        }
        let striped = shards.filter(|_| !view.schema.vectors().is_empty());
        let (mut documents, mut spare_codes) = (Vec::new(), Vec::new());
        for (reader, segment) in view.segments.iter().zip(&view.state.segments) {
            if let Some(shards) = striped {
                documents.extend(own_stripes(view, reader, shards).await?);
            }
            if !holds(reader.segment().parquet.hash) {
                continue;
            }
            if striped.is_none() {
                let n_bytes = reader.cacheable_bytes(SegmentFile::Documents).await?;
                documents.push((reader.clone(), SegmentFile::Documents, 0..n_bytes));
            }
            let index_part = |range| (reader.clone(), SegmentFile::Index, range);
            let mut start = 0;
            // From the current state, since the reader may be older than the index.
            let is_covered = |attr| {
                let mut indexes = segment.vector_indexes.iter();
                indexes.any(|indexed| indexed.index.attribute == attr)
            };
            for codes in reader.footer().await?.seldom_read_ranges(is_covered) {
                plan.add(index_part(start..codes.start));
                start = codes.end;
                spare_codes.push(index_part(codes));
            }
            plan.add(index_part(
                start..reader.cacheable_bytes(SegmentFile::Index).await?,
            ));
        }
        documents.into_iter().for_each(|part| plan.add(part));
        // The cache's shards fill unevenly, and a full one evicts what was loaded first.
        plan.room_bytes -= plan.room_bytes / 8;
        spare_codes.into_iter().for_each(|part| plan.add(part));
        Ok(plan)
    }

    pub(super) fn bytes(&self) -> u64 {
        self.planned_bytes
    }

    /// Loads everything, and counts it in `bytes_ready`. Errors: from the cache. Cancel safe: loaded parts stay cached.
    pub(super) async fn load(self, bytes_ready: &AtomicU64) -> Result<()> {
        for (reader, is_held, n_bytes) in &self.indexes {
            match self.load_leaves(reader, is_held, *n_bytes).await {
                // The next query reports it for repair, and reads the segments instead.
                Err(error) if reader.is_damaged_by(&error) => {}
                outcome => outcome?,
            }
            bytes_ready.fetch_add(*n_bytes, Ordering::Relaxed);
        }
        let reads = stream::iter(self.parts).map(|(reader, file, range)| async move {
            reader.warm_range(file, range.clone()).await?;
            bytes_ready.fetch_add(range.end - range.start, Ordering::Relaxed);
            Ok(())
        });
        reads.buffer_unordered(PART_CONCURRENCY).try_collect().await
    }

    async fn load_leaves(
        &self,
        reader: &VectorIndexReader,
        is_held: &[bool],
        n_bytes: u64,
    ) -> Result<()> {
        // Searches would soon make a resident copy of leaves in the block cache, and so evict documents.
        if self.keeps_leaves_resident && !is_held.contains(&false) && reader.make_resident().await?
        {
            return Ok(());
        }
        if let Some(leaves) = reader.open_all_pages().await? {
            reader.open().await?;
            let mut runs = leaves.runs(|file| is_held[file], n_bytes, Admission::Keep);
            while runs.try_next().await?.is_some() {}
        }
        Ok(())
    }

    fn take_room(&mut self, wanted_bytes: u64) -> u64 {
        let n_bytes = wanted_bytes.min(self.room_bytes.saturating_sub(self.planned_bytes));
        self.planned_bytes += n_bytes;
        n_bytes
    }

    fn add(&mut self, (reader, file, range): FilePart) {
        let end = range.start + self.take_room(range.end.saturating_sub(range.start));
        for start in (range.start..end).step_by(PART_BYTES as usize) {
            self.parts
                .push((reader.clone(), file, start..end.min(start + PART_BYTES)));
        }
    }
}

/// The full vectors of a segment that this server reranks.
async fn own_stripes(
    view: &View,
    reader: &SegmentReader,
    shards: &Shards,
) -> Result<Vec<FilePart>> {
    let (footer, mut parts) = (reader.footer().await?, Vec::new());
    for first_row in (0..footer.rows()).step_by(STRIPE_ROWS as usize) {
        if !shards.holds_stripe(stripe_key(reader.segment().parquet.hash, first_row)) {
            continue;
        }
        let rows: Vec<u32> = (first_row..footer.rows())
            .take(STRIPE_ROWS as usize)
            .collect();
        for (_, attribute) in view.schema.vectors() {
            let pages = footer
                .vector_pages(attribute.id)
                .map(|pages| pages.ranges(&rows))
                .unwrap_or_default();
            // Only page headers lie between the pages of one row group.
            for run in
                pages.chunk_by(|page, next| next.start.abs_diff(page.end) < page.end - page.start)
            {
                parts.push((
                    reader.clone(),
                    SegmentFile::Documents,
                    run[0].start..run[run.len() - 1].end,
                ));
            }
        }
    }
    Ok(parts)
}
