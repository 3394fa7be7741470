//! Posting list cursor for text search.

use std::ops::Range;

use super::list::{Block, List, any_bit_in};
use super::postings::Postings;
use super::score::Scorer;
use super::sums::WINDOW_ROWS;
use crate::error::Result;
use crate::filter::RowMask;

/// A text clause of a weighted sum.
#[derive(Debug, Clone, Copy)]
pub struct Addend<'a> {
    /// The lists.
    pub postings: &'a Postings,
    /// The scorer.
    pub scorer: &'a Scorer,
    /// The weight, which must neither underflow nor overflow a score.
    pub factor: f64,
}

/// The scoring of one token.
#[derive(Clone, Copy)]
pub(super) struct TokenScorer<'a> {
    addend: Addend<'a>,
    weight: f64,
}

impl TokenScorer<'_> {
    #[inline]
    pub(super) fn score(&self, row: u32, count: u32) -> f64 {
        let Addend {
            postings,
            scorer,
            factor,
        } = self.addend;
        factor * scorer.term_score(self.weight, count, postings.length(row))
    }
}

/// A cursor over a token's posting list, advanced window by window.
pub(super) struct Cursor<'a> {
    list: &'a List,
    pub(super) scorer: TokenScorer<'a>,
    /// The maximum score of each block.
    bounds: Vec<f64>,
    /// The first block that does not end before the window.
    next_block: usize,
    block: Block,
    /// The index of the decoded block.
    block_index: Option<usize>,
    /// The maximum score in the current window.
    pub(super) max_score: f64,
    /// The average number of postings in a window.
    pub(super) postings_per_window: usize,
}

impl<'a> Cursor<'a> {
    pub(super) fn new(list: &'a List, addend: Addend<'a>, token: usize) -> Result<Self> {
        let (scorer, n_rows) = (addend.scorer, addend.postings.n_rows());
        let weight = scorer.weight(token);
        let headers = list.headers().iter();
        let bounds = headers.map(|header| {
            addend.factor * scorer.bound(weight, header.max_frequency, header.min_length)
        });
        let mut cursor = Self {
            list,
            scorer: TokenScorer { addend, weight },
            bounds: bounds.collect(),
            next_block: 0,
            block: Block::default(),
            block_index: None,
            max_score: 0.0,
            postings_per_window: list.count as usize / n_rows.div_ceil(WINDOW_ROWS as usize).max(1),
        };
        // Decode a short list up front to skip the many windows it does not touch.
        if cursor.bounds.len() == 1 {
            cursor.read(0)?;
        }
        Ok(cursor)
    }

    /// The lowest row a block can contain.
    fn first_row(&self, block: usize) -> u32 {
        self.list.last_row_before(block).map_or(0, |row| row + 1)
    }

    fn read(&mut self, block: usize) -> Result<()> {
        if self.block_index != Some(block) {
            // Invalidate first, in case decoding fails partway.
            self.block_index = None;
            self.list.read(block, &mut self.block)?;
            self.block_index = Some(block);
        }
        Ok(())
    }

    /// Seeks to `row`; returns a lower bound on the next posting's row.
    pub(super) fn seek(&mut self, row: u32) -> Option<u32> {
        let headers = self.list.headers();
        while headers.get(self.next_block)?.last_row < row {
            self.next_block += 1;
        }
        if self.block_index == Some(self.next_block) {
            self.block.skip_to(row);
            return self.block.rows().first().copied();
        }
        Some(self.first_row(self.next_block).max(row))
    }

    /// Seeks to `row`; returns the token's frequency there, if it occurs. Errors: `Corrupted`.
    #[inline]
    pub(super) fn frequency(&mut self, row: u32) -> Result<Option<u32>> {
        if self.seek(row) != Some(row) {
            return Ok(None);
        }
        self.read(self.next_block)?;
        self.block.skip_to(row);
        let first_posting = self.block.rows().first().zip(self.block.counts().first());
        Ok(first_posting.and_then(|(first_row, count)| (*first_row == row).then_some(*count)))
    }

    /// Computes the token's maximum score in a window.
    pub(super) fn update_max_score(&mut self, window: &Range<u32>) {
        self.max_score = 0.0;
        if self
            .seek(window.start)
            .is_none_or(|next| next >= window.end)
        {
            return;
        }
        let mut block_index = self.next_block;
        while let Some(bound) = self.bounds.get(block_index)
            && self.first_row(block_index) < window.end
        {
            self.max_score = self.max_score.max(*bound);
            block_index += 1;
        }
    }

    /// Calls `visit` with the row and term frequency of the window's postings, restricted to `candidates` if given. Skips blocks
    /// whose maximum score is at most `threshold`. Errors: `Corrupted`.
    #[inline]
    pub(super) fn each_posting(
        &mut self,
        window: &Range<u32>,
        candidates: Option<&RowMask>,
        threshold: f64,
        mut visit: impl FnMut(u32, u32),
    ) -> Result<()> {
        let mut block_index = self.next_block;
        while let Some(header) = self.list.headers().get(block_index)
            && self.first_row(block_index) < window.end
        {
            let (first, last) = (
                self.first_row(block_index).max(window.start),
                header.last_row.min(window.end - 1),
            );
            let is_competitive = self
                .bounds
                .get(block_index)
                .is_none_or(|bound| *bound > threshold)
                && candidates.is_none_or(|rows| any_bit_in(rows.words(), first, last));
            if is_competitive {
                self.read(block_index)?;
                self.block.skip_to(window.start);
                let entries = self.block.entries(window);
                match candidates {
                    None => entries.for_each(|(row, count)| visit(row, count)),
                    Some(rows) => entries
                        .filter(|(row, _)| rows.contains(*row as usize))
                        .for_each(|(row, count)| visit(row, count)),
                }
            }
            block_index += 1;
        }
        Ok(())
    }
}
