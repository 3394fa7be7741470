//! Tells what the cache holds, without I/O.

use std::ops::{Deref, Range};

use bytes::Bytes;

use super::memory::HeldPart;
use super::{BlockCache, CachedFile, Part, PartKey, assemble, pieces};
use crate::store::count;

/// The bytes of a range that memory holds. May keep a whole block alive.
#[derive(Debug)]
pub struct MemoryRange(RangeBytes);

#[derive(Debug)]
enum RangeBytes {
    Piece(HeldPart),
    InBlock(HeldPart, Range<usize>),
    Joined(Vec<u8>),
}

impl Deref for MemoryRange {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        match &self.0 {
            RangeBytes::Piece(piece) => piece.value(),
            RangeBytes::InBlock(block, range) => &block.value()[range.clone()],
            RangeBytes::Joined(bytes) => bytes,
        }
    }
}

impl BlockCache {
    /// Whether memory or disk holds a range: as a piece, or its first and last block.
    pub fn holds(&self, file: &CachedFile, range: &Range<u64>) -> bool {
        let is_cached = |key: PartKey| self.0.holds(&key);
        let mut blocks = assemble::block_range(range);
        let mut end_blocks = [blocks.next(), blocks.next_back()].into_iter().flatten();
        is_cached(pieces::key(file, range)) || end_blocks.all(|block| is_cached(file.key(block)))
    }

    /// Returns a piece if it is in memory.
    pub fn piece(&self, file: &CachedFile, range: &Range<u64>) -> Option<Bytes> {
        self.0.memory.get(&pieces::key(file, range))
    }

    /// Looks up ranges in memory, as pieces or in blocks. Yields `None` for a range that is absent.
    pub fn ranges_in_memory(
        &self,
        file: &CachedFile,
        ranges: &[Range<u64>],
    ) -> impl Iterator<Item = Option<MemoryRange>> {
        // A file's ranges are mostly all pieces or all in blocks. Trying the form of the previous range first saves
        // a failed lookup for each range.
        let mut expects_piece = true;
        ranges.iter().map(move |range| {
            let as_piece = || {
                let piece = self.0.memory.hold(&pieces::key(file, range));
                piece.map(RangeBytes::Piece)
            };
            let in_blocks = || self.range_in_blocks(file, range);
            let bytes = if expects_piece {
                as_piece().or_else(in_blocks)?
            } else {
                in_blocks().or_else(as_piece)?
            };
            expects_piece = matches!(bytes, RangeBytes::Piece(_));
            Some(MemoryRange(bytes))
        })
    }

    fn range_in_blocks(&self, file: &CachedFile, range: &Range<u64>) -> Option<RangeBytes> {
        assemble::check_range(file, range).ok()?;
        let mut slices = assemble::block_range(range).map(|number| {
            let block = self.0.memory.hold(&file.key(number))?;
            let block_start = file.start_of(number);
            let end = block.value().len().min((range.end - block_start) as usize);
            let start = end.min(range.start.saturating_sub(block_start) as usize);
            Some((block, start..end))
        });
        if slices.len() == 1 {
            let (block, offsets) = slices.next()??;
            return Some(RangeBytes::InBlock(block, offsets));
        }
        let mut bytes = Vec::new();
        for slice in slices {
            let (block, offsets) = slice?;
            bytes.extend_from_slice(&block.value()[offsets]);
        }
        Some(RangeBytes::Joined(bytes))
    }

    /// Records hits on `n_ranges` results of [`Self::ranges_in_memory`].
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
