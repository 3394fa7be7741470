//! A token's positions: for each row of its posting list, where the row has it.
//!
//! Format: `docs/format/text.md`.

use super::list::{BLOCK_ROWS, Block, List};
use crate::error::Result;
use crate::index::cursor::{Reader, corrupt};
use crate::types::tokens::{Occurrence, Symbols};

const ERROR_SUBJECT: &str = "positions of a token";
/// Symbols are rare, so they take the high bits of a varint, which a document is too short to fill.
const SYMBOL_SHIFT: u32 = 48;

/// The number that is stored for an occurrence.
pub(super) fn entry(delta: usize, symbols: Symbols) -> u64 {
    delta as u64 | u64::from(symbols.0) << SYMBOL_SHIFT
}

/// Appends the positions of a list whose rows have `counts` of them. `deltas` has a varint for each.
pub(super) fn put_positions(out: &mut Vec<u8>, counts: &[u32], deltas: &[u8]) {
    let mut offset = 0;
    for block_counts in counts
        .chunks(BLOCK_ROWS)
        .take(n_block_offsets(counts.len()))
    {
        let rest = deltas.get(offset..).unwrap_or_default();
        offset += varint_bytes(rest, sum(block_counts)).unwrap_or(rest.len());
        // The builder drops a section that outgrows this.
        out.extend((offset as u32).to_le_bytes());
    }
    out.extend_from_slice(deltas);
}

/// Every block but the first has an offset.
fn n_block_offsets(n_rows: usize) -> usize {
    n_rows.saturating_sub(1) / BLOCK_ROWS
}

fn sum(counts: &[u32]) -> usize {
    counts.iter().map(|count| *count as usize).sum()
}

/// The length of the first `count` varints; `None` if there are fewer.
fn varint_bytes(bytes: &[u8], mut count: usize) -> Option<usize> {
    let mut offset = 0;
    for word in bytes.as_chunks::<8>().0 {
        let n_ends = (!u64::from_le_bytes(*word) & 0x8080_8080_8080_8080).count_ones() as usize;
        if n_ends >= count {
            break;
        }
        (offset, count) = (offset + 8, count - n_ends);
    }
    while count > 0 {
        count -= usize::from(*bytes.get(offset)? < 0x80);
        offset += 1;
    }
    Some(offset)
}

/// A cursor over the rows of a token, which decodes the positions of only those that it is asked for.
pub(super) struct PositionCursor<'a> {
    list: &'a List,
    block_offsets: &'a [[u8; 4]],
    deltas: &'a [u8],
    /// The current block, from the current row on, and its index once it is decoded.
    block: Block,
    block_index: Option<usize>,
    /// An offset in `deltas`, and the positions between it and those of the current row.
    offset: usize,
    n_skipped: usize,
}

impl<'a> PositionCursor<'a> {
    /// Without `positions`, it knows only rows and counts. Errors: `Corrupted`.
    pub(super) fn new(list: &'a List, positions: Option<&'a [u8]>) -> Result<Self> {
        let header_bytes = positions.map_or(0, |_| 4 * n_block_offsets(list.count as usize));
        let positions = positions.unwrap_or_default();
        let (header, deltas) = positions
            .split_at_checked(header_bytes)
            .ok_or_else(|| corrupt(ERROR_SUBJECT, header_bytes, positions.len()))?;
        Ok(Self {
            list,
            block_offsets: header.as_chunks().0,
            deltas,
            block: Block::default(),
            block_index: None,
            offset: 0,
            n_skipped: 0,
        })
    }

    /// The number of occurrences in the current row.
    pub(super) fn count(&self) -> u32 {
        self.block.counts().first().copied().unwrap_or(0)
    }

    /// Moves forwards to the first row from `row` on, and returns it. Errors: `Corrupted`.
    #[inline]
    pub(super) fn seek(&mut self, row: u32) -> Result<Option<u32>> {
        if self
            .block
            .rows()
            .last()
            .is_none_or(|last_row| *last_row < row)
            && !self.load_block(row)?
        {
            return Ok(None);
        }
        // Over short distances, which are the usual ones, this beats a binary search.
        let n_earlier = self
            .block
            .rows()
            .iter()
            .take_while(|other| **other < row)
            .count();
        self.n_skipped += sum(self.block.counts().get(..n_earlier).unwrap_or_default());
        self.block.skip(n_earlier);
        Ok(self.block.rows().first().copied())
    }

    /// Decodes the first later block that does not end before `row`; returns whether there is one.
    fn load_block(&mut self, row: u32) -> Result<bool> {
        let next_block = self.block_index.map_or(0, |index| index + 1);
        let headers = self.list.headers().get(next_block..).unwrap_or_default();
        let n_earlier = headers
            .iter()
            .take_while(|header| header.last_row < row)
            .count();
        if n_earlier == headers.len() {
            return Ok(false);
        }
        let block_index = next_block + n_earlier;
        self.list.read(block_index, &mut self.block)?;
        let offset = block_index
            .checked_sub(1)
            .and_then(|index| self.block_offsets.get(index));
        self.offset = offset.map_or(0, |offset| u32::from_le_bytes(*offset) as usize);
        (self.block_index, self.n_skipped) = (Some(block_index), 0);
        Ok(true)
    }

    /// Calls `visit` with the occurrences in the current row, in order. Errors: `Corrupted`.
    #[inline]
    pub(super) fn each_occurrence(&mut self, mut visit: impl FnMut(Occurrence)) -> Result<()> {
        let rest = self.deltas.get(self.offset..).unwrap_or_default();
        self.offset += varint_bytes(rest, self.n_skipped)
            .ok_or_else(|| corrupt(ERROR_SUBJECT, self.n_skipped, "fewer"))?;
        self.n_skipped = 0;
        let mut reader = Reader::new(
            ERROR_SUBJECT,
            self.deltas.get(self.offset..).unwrap_or_default(),
        );
        let mut position = 0_usize;
        for _ in 0..self.count() {
            let entry = reader.varint()?;
            position = position.saturating_add((entry % (1 << SYMBOL_SHIFT)) as usize);
            visit(Occurrence {
                // Leaves room for the arithmetic of a phrase.
                position: position.min(usize::MAX / 2),
                symbols: Symbols((entry >> SYMBOL_SHIFT) as u8),
            });
        }
        Ok(())
    }
}
