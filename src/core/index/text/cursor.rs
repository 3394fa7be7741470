//! Posting list cursor for text search.

use std::ops::Range;

use super::list::{Block, List, any_from_to};
use super::score::Scorer;
use crate::error::Result;
use crate::filter::RowMask;

/// A cursor over a token's posting list, advanced window by window.
pub(super) struct Cursor<'a> {
    list: &'a List,
    pub(super) weight: f64,
    /// The maximum score of each block.
    bounds: Vec<f64>,
    /// The first block that does not end before the window.
    next: usize,
    block: Block,
    /// The index of the decoded block.
    number: Option<usize>,
    /// The maximum score in the current window.
    pub(super) most: f64,
    /// Whether the token is essential: a competitive row has at least one essential token.
    pub(super) decides: bool,
}

impl<'a> Cursor<'a> {
    pub(super) fn new(list: &'a List, scorer: &Scorer, token: usize) -> Result<Self> {
        let weight = scorer.weight(token);
        let heads = list.heads().iter();
        let bounds = heads.map(|head| scorer.bound(weight, head.most, head.least));
        let mut cursor = Self {
            list,
            weight,
            bounds: bounds.collect(),
            next: 0,
            block: Block::default(),
            number: None,
            most: 0.0,
            decides: true,
        };
        // Decode a short list up front to skip the many windows it does not touch.
        if cursor.bounds.len() == 1 {
            cursor.read(0)?;
        }
        Ok(cursor)
    }

    /// The lowest row a block can contain.
    fn first(&self, block: usize) -> u32 {
        self.list.after(block).map_or(0, |after| after + 1)
    }

    fn read(&mut self, block: usize) -> Result<()> {
        if self.number != Some(block) {
            // Invalidate first, in case decoding fails partway.
            self.number = None;
            self.list.read(block, &mut self.block)?;
            self.number = Some(block);
        }
        Ok(())
    }

    /// Seeks to `row`; returns a lower bound on the next posting's row.
    pub(super) fn seek(&mut self, row: u32) -> Option<u32> {
        let heads = self.list.heads();
        while heads.get(self.next)?.last < row {
            self.next += 1;
        }
        if self.number == Some(self.next) {
            self.block.leave(row);
            return self.block.rows().first().copied();
        }
        Some(self.first(self.next).max(row))
    }

    /// Computes the token's maximum score in a window.
    pub(super) fn look_at(&mut self, window: &Range<u32>) {
        self.most = 0.0;
        if self
            .seek(window.start)
            .is_none_or(|next| next >= window.end)
        {
            return;
        }
        let mut at = self.next;
        while let Some(more) = self.bounds.get(at)
            && self.first(at) < window.end
        {
            self.most = self.most.max(*more);
            at += 1;
        }
    }

    /// Calls `each` with the row and term frequency of the window's postings, restricted to `wanted` if given. Skips blocks
    /// whose maximum score is at most `worst`. Errors: `Corrupted`.
    #[inline]
    pub(super) fn each(
        &mut self,
        window: &Range<u32>,
        wanted: Option<&RowMask>,
        worst: f64,
        mut each: impl FnMut(u32, u32),
    ) -> Result<()> {
        let mut at = self.next;
        while let Some(head) = self.list.heads().get(at)
            && self.first(at) < window.end
        {
            let (first, last) = (
                self.first(at).max(window.start),
                head.last.min(window.end - 1),
            );
            let may_enter = self.bounds.get(at).is_none_or(|bound| *bound > worst)
                && wanted.is_none_or(|rows| any_from_to(rows.words(), first, last));
            if may_enter {
                self.read(at)?;
                self.block.leave(window.start);
                let entries = self.block.entries(window);
                match wanted {
                    None => entries.for_each(|(row, count)| each(row, count)),
                    Some(rows) => entries
                        .filter(|(row, _)| rows.contains(*row as usize))
                        .for_each(|(row, count)| each(row, count)),
                }
            }
            at += 1;
        }
        Ok(())
    }
}
