//! Tells what the cache holds, without I/O.

use std::ops::Range;

use bytes::Bytes;

use super::{BlockCache, CachedFile, Part, PartKey, assemble};

impl BlockCache {
    /// Whether memory or disk holds a range: as a piece, or its first and last block.
    pub fn holds(&self, file: &CachedFile, range: &Range<u64>) -> bool {
        let is_cached = |key: PartKey| self.0.memory.contains(&key) || self.0.disk.may_have(&key);
        let mut blocks = assemble::block_range(range);
        let mut end_blocks = [blocks.next(), blocks.next_back()].into_iter().flatten();
        is_cached(PartKey {
            hash: file.hash,
            part: Part::Piece(range.start),
        }) || end_blocks.all(|block| is_cached(file.key(block)))
    }

    /// Returns a piece if it is in memory.
    pub fn piece(&self, file: &CachedFile, range: &Range<u64>) -> Option<Bytes> {
        self.0.memory.get(&PartKey {
            hash: file.hash,
            part: Part::Piece(range.start),
        })
    }

    /// Whether a filter result is cached. Counts as no lookup.
    pub fn holds_selected(&self, key: &str) -> bool {
        self.0.selected.contains(key)
    }

    /// Whether the disk holds the source bytes at an offset of the file with this cache key.
    pub fn holds_source(&self, hash: u128, start: u64) -> bool {
        self.0.disk.may_have(&PartKey {
            hash,
            part: Part::Source(start),
        })
    }
}
