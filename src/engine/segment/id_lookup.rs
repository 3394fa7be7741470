//! Lookups in a segment's id blocks: the row of an id, and the id of a row.

use std::ops::{Range, RangeInclusive};
use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use futures::stream::{self, StreamExt, TryStreamExt};

use super::reader::{OpenSegment, SegmentReader};
use crate::boxed;
use crate::error::Result;
use crate::format::segment::{IdBlock, IdFilter, IdRead};
use crate::store::StoreKind;
use crate::types::DocId;

/// Bytes of id blocks per fetch, so that a large lookup holds at most 32 MiB.
const ID_FETCH_BYTES: u64 = 16 << 20;
/// Id fetches in flight.
const ID_FETCH_CONCURRENCY: usize = 2;
/// The cost of looking up an id, in bytes of a scan.
const ID_LOOKUP_BYTES: u64 = 1 << 10;
/// The bytes that an id costs without the filter: its block.
const UNFILTERED_ID_BYTES: u64 = 8 << 10;
/// Maximum id blocks to prefetch speculatively.
const PREFETCH_ID_BLOCKS_MAX: usize = 32;

impl SegmentReader {
    /// Looks up the row of each id, in input order; `None` for ids not in the segment.
    ///
    /// Ids outside the segment's range cost no IO; those the id filter rejects cost at most a footer read.
    /// Errors: as `footer`, and from the cache. Cancel safe.
    pub async fn find(&self, ids: &[DocId]) -> Result<Vec<Option<u32>>> {
        let (mut rows, bounds) = (vec![None; ids.len()], self.id_bounds());
        let (positions, ids_in_bounds): (Vec<usize>, Vec<DocId>) = ids
            .iter()
            .enumerate()
            .filter(|(_, id)| bounds.as_ref().is_none_or(|bounds| bounds.contains(id)))
            .map(|(id_index, id)| (id_index, id.clone()))
            .unzip();
        if ids_in_bounds.is_empty() {
            return Ok(rows);
        }
        let files = self.open_cached().await?;
        let (footer, filter) = (
            Arc::clone(&files.footer),
            self.outer_id_filter(&files, ids_in_bounds.len()).await?,
        );
        let (ids_in_bounds, reads) = self
            .run_sized(ids_in_bounds.len() as u64 * ID_LOOKUP_BYTES, move || {
                let reads = footer.id_reads_through(&ids_in_bounds, filter.as_deref());
                (Arc::new(ids_in_bounds), reads)
            })
            .await?;
        let block_bytes = reads.iter().map(|read| read.range.end - read.range.start);
        let blocks_per_fetch =
            (ID_FETCH_BYTES / block_bytes.max().unwrap_or(0).max(1)).max(1) as usize;
        let mut groups = Vec::with_capacity(reads.len().div_ceil(blocks_per_fetch));
        let mut reads = reads.into_iter().peekable();
        while reads.peek().is_some() {
            let group: Vec<IdRead> = reads.by_ref().take(blocks_per_fetch).collect();
            groups.push(group);
        }
        let mut lookups = stream::iter(groups)
            .map(|group| self.find_in_blocks(&files, Arc::clone(&ids_in_bounds), group))
            .buffered(ID_FETCH_CONCURRENCY);
        while let Some(group) = lookups.try_next().await? {
            for (id_index, row) in group {
                if let Some(entry) = positions
                    .get(id_index)
                    .and_then(|id_index| rows.get_mut(*id_index))
                {
                    *entry = Some(row);
                }
            }
        }
        Ok(rows)
    }

    /// The id filter that a footer leaves out, unless the blocks of `n_ids` and of the earlier lookups are fewer bytes.
    #[boxed]
    async fn outer_id_filter(
        &self,
        files: &OpenSegment,
        n_ids: usize,
    ) -> Result<Option<Arc<IdFilter>>> {
        let Some(range) = files.footer.id_filter_range() else {
            return Ok(None);
        };
        let (cache, key) = (self.cache(), || {
            Arc::from(format!("{}#ids.filter", self.path()))
        });
        if let Some(filter) = cache.decoded_by((self.shortcuts(), 0), key) {
            return Ok(Some(filter));
        }
        let n_unfiltered = files
            .n_unfiltered_ids
            .fetch_add(n_ids as u64, Ordering::Relaxed)
            + n_ids as u64;
        if n_unfiltered * UNFILTERED_ID_BYTES < range.end - range.start
            && !cache.holds(&files.index, &range)
        {
            return Ok(None);
        }
        let (bytes, path) = (
            self.index_source(files, range).await?,
            Arc::clone(self.path()),
        );
        let filter = Arc::new(self.run(move || IdFilter::decode(&path, &bytes)).await??);
        cache.keep_decoded(&key(), Arc::clone(&filter), filter.memory_bytes() as u64);
        Ok(Some(filter))
    }

    /// Searches id blocks; returns (index into `ids`, row) pairs.
    async fn find_in_blocks(
        &self,
        files: &OpenSegment,
        ids: Arc<Vec<DocId>>,
        reads: Vec<IdRead>,
    ) -> Result<Vec<(usize, u32)>> {
        let ranges: Vec<Range<u64>> = reads.iter().map(|read| read.range.clone()).collect();
        let blocks = self.id_blocks(files, &ranges).await?;
        let footer = Arc::clone(&files.footer);
        let offsets = || ranges.iter().map(|range| range.start);
        let is_validated =
            offsets().all(|offset| files.validated_id_blocks.lock().contains(&offset));
        let job_bytes = if is_validated {
            ids.len() as u64 * ID_LOOKUP_BYTES
        } else {
            u64::MAX
        };
        let search = move || -> Result<Vec<(usize, u32)>> {
            let mut matches = Vec::new();
            for (read, bytes) in reads.iter().zip(&blocks) {
                let block = if is_validated {
                    IdBlock::open(footer.key(), footer.id_kind(), bytes)?
                } else {
                    footer.id_block(bytes)?
                };
                let candidates = read
                    .ids
                    .iter()
                    .filter_map(|id_index| Some((*id_index, ids.get(*id_index)?)));
                matches.extend(
                    candidates.filter_map(|(id_index, id)| Some((id_index, block.find(id)?))),
                );
            }
            Ok(matches)
        };
        let matches = self.run_sized(job_bytes, search).await??;
        files.validated_id_blocks.lock().extend(offsets());
        Ok(matches)
    }

    /// Returns the ids of the sorted `rows`; `None` if they must be read from the documents.
    /// Errors: as `footer`, and from the cache. Cancel safe.
    pub async fn ids_of(&self, rows: &[u32]) -> Result<Option<Vec<DocId>>> {
        if let Some(ids) = self.resident_ids() {
            return Ok(rows.iter().map(|row| ids.get(*row)).collect());
        }
        let files = self.open_cached().await?;
        let footer = &files.footer;
        let Some(reads) = footer.row_id_reads(rows) else {
            return Ok(None);
        };
        let ranges: Vec<Range<u64>> = reads.iter().map(|read| read.range.clone()).collect();
        let blocks = self.id_blocks(&files, &ranges).await?;
        let mut ids = Vec::with_capacity(rows.len());
        for (read, bytes) in reads.iter().zip(&blocks) {
            let block = IdBlock::open(footer.key(), footer.id_kind(), bytes)?;
            for row in &read.rows {
                ids.push(block.id_of_row(footer.key(), read.first_row, *row)?);
            }
        }
        Ok(Some(ids))
    }

    /// Prefetches the ids of the sorted candidate `rows` from a remote store. Errors are left to the later read. Cancel safe.
    pub async fn prefetch_ids(&self, rows: &[u32]) {
        let is_remote = self.bucket().kind() == StoreKind::Http;
        if !is_remote || rows.is_empty() || self.resident_ids().is_some() {
            return;
        }
        let Ok(files) = self.open_cached().await else {
            return;
        };
        let reads = files.footer.row_id_reads(rows).unwrap_or_default();
        let ranges = reads.into_iter().map(|read| read.range);
        let ranges: Vec<Range<u64>> = ranges.take(PREFETCH_ID_BLOCKS_MAX).collect();
        drop(self.id_blocks(&files, &ranges).await);
    }

    /// Fetches ascending id blocks, as pieces: one that straddles two blocks of the cache would be copied for every lookup.
    #[boxed]
    async fn id_blocks(&self, files: &OpenSegment, ranges: &[Range<u64>]) -> Result<Vec<Bytes>> {
        if !files.footer.has_id_checksums() {
            return self.index_pieces(files, ranges).await;
        }
        let checksums = |misses: Vec<usize>| {
            let checksum = |index: usize| files.footer.id_checksum(&ranges[index]);
            std::future::ready(Ok(misses.into_iter().filter_map(checksum).collect()))
        };
        let cache = self.cache();
        let gap_bytes = cache.rule().sparing_gap_bytes(ranges);
        cache
            .read_checksummed(&files.index, ranges, gap_bytes, checksums)
            .await
    }

    /// Whether the segment may hold an id from `min` to `max`.
    pub fn overlaps(&self, min: &DocId, max: &DocId) -> bool {
        self.id_bounds()
            .is_none_or(|bounds| bounds.start() <= max && min <= bounds.end())
    }

    /// The smallest and the largest id; `None` if the statistics hold no ids.
    fn id_bounds(&self) -> Option<RangeInclusive<DocId>> {
        let stats = &self.segment().stats;
        Some(stats.id_min.to_id()?..=stats.id_max.to_id()?)
    }
}
