//! Fetches a file whole once its pieces have cost as much. The caller provides the task.

use futures::stream::{self, StreamExt, TryStreamExt};

use super::{Admission, BlockCache, CachedFile, assemble};
use crate::error::Result;
use crate::types::ObjectRef;

/// Bytes of a request, and requests in flight: together they fit the write buffer of the disk.
const PART_BYTES: u64 = 4 << 20;
const PART_CONCURRENCY: usize = 3;
/// A file may take at most 1/N of the disk.
const DISK_SHARE_DIVISOR: u64 = 4;

/// The exclusive right to fetch a file whole. The file's requests count anew once the claim is dropped.
#[derive(Debug)]
pub struct WholeFetch {
    cache: BlockCache,
    hash: u128,
    n_clearings: u64,
}

impl BlockCache {
    /// Claims the fetch of a whole file, if its pieces have paid for that and the cache has room.
    pub fn claim_whole(&self, file: &ObjectRef) -> Option<WholeFetch> {
        let hash = self.name_of(file.hash);
        let n_requests = self.0.rents.lock().n_requests(hash);
        let is_due = self.0.rule.has_paid_for(n_requests, file.bytes)
            && self.has_room(&file.path, file.bytes);
        (is_due && self.0.rents.lock().claim(hash)).then(|| WholeFetch {
            cache: self.clone(),
            hash,
            n_clearings: *self.0.n_clearings.read(),
        })
    }

    /// Whether bytes of a file fit on the disk, or else into memory without an eviction.
    fn has_room(&self, path: &str, n_bytes: u64) -> bool {
        if self.0.disk.accepts(path) {
            n_bytes <= self.room_bytes() / DISK_SHARE_DIVISOR
        } else {
            n_bytes <= self.unused_bytes()
        }
    }
}

impl WholeFetch {
    /// Fetches the blocks that the cache lacks. Stops if the room runs out, or the cache is emptied.
    ///
    /// Errors: as [`BlockCache::read`]. Cancel safe: fetched blocks stay cached.
    pub async fn run(self, file: &CachedFile) -> Result<()> {
        let starts = (0..file.bytes).step_by(PART_BYTES as usize);
        let parts = stream::iter(starts).map(|start| self.fetch_part(file, start));
        parts.buffer_unordered(PART_CONCURRENCY).try_collect().await
    }

    async fn fetch_part(&self, file: &CachedFile, start: u64) -> Result<()> {
        let cache = &self.cache;
        let part = start..file.bytes.min(start + PART_BYTES);
        let is_cleared = *cache.0.n_clearings.read() != self.n_clearings;
        if is_cleared || !cache.has_room(&file.path, part.end - part.start) {
            return Ok(());
        }
        let admission = if cache.unused_bytes() >= part.end - part.start {
            Admission::Keep
        } else {
            Admission::Spare
        };
        let absent_ranges: Vec<_> = assemble::block_range(&part)
            .filter(|block| !cache.0.holds(&file.key(*block)))
            .map(|block| file.range_of(&(block..block + 1)))
            .collect();
        cache.read_blocks(file, &absent_ranges, admission).await?;
        // The disk drops what arrives while its buffer is full.
        cache.0.disk.written().await;
        Ok(())
    }
}

impl Drop for WholeFetch {
    fn drop(&mut self) {
        self.cache.0.rents.lock().release(self.hash);
    }
}
