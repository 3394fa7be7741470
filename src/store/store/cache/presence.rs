//! Tells what the cache holds, without I/O.

use std::ops::Range;

use bytes::Bytes;

use super::{BlockCache, CachedFile, Part, PartKey, assemble};
use crate::store::count;

impl BlockCache {
    /// Whether memory or disk holds a range: as a piece, or its first and last block.
    pub fn holds(&self, file: &CachedFile, range: &Range<u64>) -> bool {
        let is_cached = |key: PartKey| self.0.holds(&key);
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

    /// Returns a range if it is in memory, as a piece or in blocks. The result may keep a whole block alive.
    pub fn range_in_memory(&self, file: &CachedFile, range: &Range<u64>) -> Option<Bytes> {
        if let Some(piece) = self.piece(file, range) {
            return Some(piece);
        }
        assemble::check_range(file, range).ok()?;
        let mut slices = assemble::block_range(range).map(|number| {
            let (block, start) = (self.0.memory.get(&file.key(number))?, file.start_of(number));
            let end = block.len().min((range.end - start) as usize);
            Some(block.slice(end.min(range.start.saturating_sub(start) as usize)..end))
        });
        match slices.len() {
            1 => slices.next()?,
            _ => Some(slices.collect::<Option<Vec<Bytes>>>()?.concat().into()),
        }
    }

    /// Records hits on `n_ranges` results of [`Self::range_in_memory`].
    pub fn count_ranges(&self, n_ranges: usize, n_bytes: u64) {
        self.0.metrics.observe_read(n_ranges, 0, 0);
        count::record_memory_hit(n_bytes as usize);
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
