//! Source bytes of decoded values: the value is cached in memory, its bytes on disk.

use std::ops::Range;

use bytes::Bytes;

use super::{Admission, BlockCache, CachedFile, DiskRule, Part, PartKey};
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

    /// Caches bytes of a file on disk. The caller must have verified them, and asked [`BlockCache::may_keep_on_disk`].
    pub fn keep_source(&self, hash: u128, start: u64, bytes: &Bytes) {
        self.0.disk.put(key(hash, start), bytes);
    }

    /// Keeps the objects that a rule refuses off the disk. Only the first rule counts.
    pub fn restrict_disk(&self, rule: DiskRule) {
        let _ = self.0.disk.rule.set(rule);
    }

    /// Whether there is a disk that takes the parts of an object.
    pub fn may_keep_on_disk(&self, path: &str) -> bool {
        self.0.disk.accepts(path)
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
        let range_bytes = self.read(file, ranges, Admission::Spare).await?;
        let source_bytes = range_bytes.into_iter().next();
        let bytes =
            source_bytes.ok_or_else(|| Error::internal("a single-range read returned no range"))?;
        self.0.disk.put_of(file, key(file.hash, start), &bytes);
        Ok(bytes)
    }
}

fn key(hash: u128, start: u64) -> PartKey {
    PartKey {
        hash,
        part: Part::Source(start),
    }
}
