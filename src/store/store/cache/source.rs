//! Source bytes of decoded values: the value is cached in memory, its bytes on disk.

use std::ops::Range;

use bytes::Bytes;

use super::{Admission, BlockCache, CachedFile, Part, PartKey};
use crate::boxed;
use crate::error::{Error, Result};

impl BlockCache {
    /// Returns bytes cached by [`BlockCache::keep_source`], by file hash and offset.
    ///
    /// Cancel safe.
    pub async fn source(&self, hash: u128, start: u64) -> Option<Bytes> {
        let disk_hits = self.0.disk.get_all(&[key(hash, start)]).await;
        disk_hits.into_iter().next().flatten()
    }

    /// Caches bytes of a file on disk. The caller must have verified them.
    pub fn keep_source(&self, hash: u128, start: u64, bytes: &Bytes) {
        self.0.disk.put(key(hash, start), bytes);
    }

    /// Reads a range for decoding from disk. On a miss, uses [`BlockCache::read`] and caches the range on disk.
    ///
    /// Errors and cancel safety: as [`BlockCache::read`].
    #[boxed]
    pub async fn read_source(&self, file: &CachedFile, range: Range<u64>) -> Result<Bytes> {
        let start = range.start;
        if let Some(cached_source) = self.source(file.hash, start).await {
            return Ok(cached_source);
        }
        let ranges = std::slice::from_ref(&range);
        let range_bytes = self.read(file, ranges, Admission::Bypass).await?;
        let source_bytes = range_bytes.into_iter().next();
        let bytes =
            source_bytes.ok_or_else(|| Error::internal("a single-range read returned no range"))?;
        self.keep_source(file.hash, start, &bytes);
        Ok(bytes)
    }
}

fn key(hash: u128, start: u64) -> PartKey {
    PartKey {
        hash,
        part: Part::Source(start),
    }
}
