//! Sans-IO access to an index file: ranges are requested, fetched by the caller, then read.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::ops::Range;

use bytes::Bytes;

use crate::error::{Error, Result};
use crate::types::limits::FILE_BLOCK_BYTES;

/// Approximate bytes that one operator requests per round.
pub(super) const WINDOW_BYTES: u64 = 8 << 20;
/// Byte budget of a round; a single range may exceed it.
const ROUND_BYTES: u64 = 16 << 20;

/// The loaded blocks of a file. Work proceeds in rounds: it requests ranges, and if any are not loaded the caller fetches them
/// and resumes it.
///
/// Only the last round's blocks are retained, which bounds memory.
#[derive(Debug, Default)]
pub struct Pages {
    blocks: BTreeMap<u32, Bytes>,
    pending_ranges: Vec<Range<u64>>,
    requested_bytes: u64,
}

impl Pages {
    /// Creates an empty set.
    pub fn new() -> Self {
        Self::default()
    }

    /// Holds a whole file.
    pub fn whole(file: &Bytes) -> Self {
        let step = FILE_BLOCK_BYTES as usize;
        let starts = (0..file.len()).step_by(step);
        let blocks = starts.map(|start| {
            let end = file.len().min(start + step);
            ((start / step) as u32, file.slice(start..end))
        });
        Self {
            blocks: blocks.collect(),
            ..Self::default()
        }
    }

    /// The blocks of a file that ranges touch.
    #[cfg(test)]
    pub(super) fn blocks_for(file: &Bytes, ranges: &[Range<u64>]) -> BTreeMap<u32, Bytes> {
        let all_pages = Self::whole(file);
        let block_numbers = ranges.iter().flat_map(touched_blocks);
        let blocks =
            block_numbers.filter_map(|block| Some((block, all_pages.blocks.get(&block)?.clone())));
        blocks.collect()
    }

    /// Requests ranges and returns whether all are loaded. Requests nothing once the round's budget is spent.
    pub(super) fn request(&mut self, ranges: impl IntoIterator<Item = Range<u64>>) -> bool {
        if self.requested_bytes >= ROUND_BYTES {
            return false;
        }
        let mut is_loaded = true;
        for range in ranges {
            if range.is_empty() {
                continue;
            }
            is_loaded &= touched_blocks(&range).all(|block| self.blocks.contains_key(&block));
            self.requested_bytes += range.end - range.start;
            self.pending_ranges.push(range);
        }
        is_loaded
    }

    /// Ends a round and returns the ranges to fetch.
    pub fn end_round(&mut self) -> Vec<Range<u64>> {
        self.requested_bytes = 0;
        std::mem::take(&mut self.pending_ranges)
    }

    /// Replaces the loaded blocks with those fetched for the next round, [`FILE_BLOCK_BYTES`] each, keyed by block number.
    pub fn feed(&mut self, blocks: BTreeMap<u32, Bytes>) {
        self.blocks = blocks;
    }

    /// Returns requested bytes. Errors: `Internal` if they are not loaded, which is a bug.
    pub(super) fn get(&self, range: Range<u64>) -> Result<Cow<'_, [u8]>> {
        let mut block_numbers = touched_blocks(&range);
        let is_single_block = block_numbers.end - block_numbers.start <= 1;
        let mut joined_bytes = Vec::new();
        for block_number in &mut block_numbers {
            let start = u64::from(block_number) * FILE_BLOCK_BYTES;
            let piece = self.blocks.get(&block_number).and_then(|block| {
                let piece_start = range.start.saturating_sub(start) as usize;
                let piece_end = (range.end - start).min(FILE_BLOCK_BYTES) as usize;
                block.get(piece_start..piece_end)
            });
            let piece = piece.ok_or_else(|| not_requested_error(&range))?;
            if is_single_block {
                return Ok(Cow::Borrowed(piece));
            }
            joined_bytes.reserve((range.end - range.start) as usize - joined_bytes.len());
            joined_bytes.extend_from_slice(piece);
        }
        Ok(Cow::Owned(joined_bytes))
    }
}

/// A resumable computation over an index file, run in rounds.
pub trait Work {
    /// The result type.
    type Output;

    /// Advances as far as the loaded bytes allow. Returns the result, or `None` after requesting more ranges.
    /// Errors: `Corrupted` for a malformed index; from `Pages`.
    fn resume(&mut self, pages: &mut Pages) -> Result<Option<Self::Output>>;
}

/// The numbers of the blocks that a range touches. A file has fewer than 2^32 of them.
fn touched_blocks(range: &Range<u64>) -> Range<u32> {
    let to_u32 = |block: u64| u32::try_from(block).unwrap_or(u32::MAX);
    if range.is_empty() {
        0..0
    } else {
        let end = to_u32(range.end.div_ceil(FILE_BLOCK_BYTES));
        to_u32(range.start / FILE_BLOCK_BYTES)..end
    }
}

fn not_requested_error(range: &Range<u64>) -> Error {
    Error::internal(format!(
        "bytes {} to {} of an index file were read without being requested",
        range.start, range.end
    ))
}

#[cfg(test)]
#[allow(
    clippy::indexing_slicing,
    clippy::single_range_in_vec_init,
    reason = "tests slice what they made, and ask for one range"
)]
mod tests {
    use super::*;

    #[test]
    fn range_across_file_blocks_is_readable_once_they_are_fetched() {
        let n_bytes = FILE_BLOCK_BYTES as usize * 2 + 10;
        let file: Bytes = (0..n_bytes).map(|at| (at / 7) as u8).collect();
        let mut pages = Pages::new();
        let wide_range = FILE_BLOCK_BYTES - 3..2 * FILE_BLOCK_BYTES + 2;
        assert!(!pages.request([wide_range.clone(), 5..5]));
        assert_eq!(
            pages.end_round().as_slice(),
            std::slice::from_ref(&wide_range)
        );
        assert!(pages.get(wide_range.clone()).is_err());
        pages.feed(Pages::whole(&file).blocks);
        assert!(pages.request([wide_range.clone()]));
        let expected_bytes = &file[wide_range.start as usize..wide_range.end as usize];
        assert_eq!(pages.get(wide_range).expect("there"), expected_bytes);
        let end = n_bytes as u64;
        assert!(matches!(
            pages.get(end - 4..end).expect("there"),
            Cow::Borrowed(_)
        ));
        assert!(pages.get(end - 4..end + 1).is_err());
    }

    #[test]
    fn fetch_round_accepts_one_oversized_range_and_then_no_more() {
        let mut pages = Pages::new();
        assert!(!pages.request([0..ROUND_BYTES + 1]));
        assert!(!pages.request([0..1]));
        assert_eq!(pages.end_round().len(), 1);
        assert!(!pages.request([0..1]));
        assert_eq!(pages.end_round(), [0..1]);
    }
}
