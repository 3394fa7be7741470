//! Query dimensions, and cursors over their loaded blocks.

use std::borrow::Cow;
use std::ops::Range;

use super::list::{Block, BlockBounds, Entries, List};
use crate::error::Result;
use crate::filter::RowMask;
use crate::index::cursor::corrupt;
use crate::index::pages::Pages;
use crate::rows::sparse::Width;

/// Rows scored together; their accumulators fit the L1 cache.
pub(super) const WINDOW_ROWS: u32 = 2_048;
/// Bitmap words per window.
pub(super) const WINDOW_WORDS: usize = WINDOW_ROWS as usize / 64;
/// A block that spans more rows is decoded to bound a window, as its header bounds would be too loose.
const HEADER_BOUND_ROWS_MAX: u32 = 2 * WINDOW_ROWS;

/// A row range and the candidates in it.
#[derive(Debug, Clone)]
pub(super) struct Window {
    pub(super) rows: Range<u32>,
    pub(super) candidates: [u64; WINDOW_WORDS],
}

impl Window {
    pub(super) fn is_empty(&self) -> bool {
        self.candidates.iter().all(|word| *word == 0)
    }

    /// Whether `first..=last` contains a candidate.
    fn has_candidate_in(&self, first: u32, last: u32) -> bool {
        let first_bit = first.max(self.rows.start) - self.rows.start;
        let last_bit = last.min(self.rows.end.saturating_sub(1));
        let Some(last_bit) = last_bit
            .checked_sub(self.rows.start)
            .filter(|last_bit| first_bit <= *last_bit)
        else {
            return false;
        };
        let (first_bit, last_bit) = (first_bit as usize, last_bit as usize);
        let words = self
            .candidates
            .get(first_bit / 64..=last_bit / 64)
            .unwrap_or_default();
        words.iter().enumerate().any(|(word_index, word)| {
            let mut bits = u64::MAX;
            if word_index == 0 {
                bits &= u64::MAX << (first_bit % 64);
            }
            if word_index == last_bit / 64 - first_bit / 64 {
                bits &= u64::MAX >> (63 - last_bit % 64);
            }
            word & bits != 0
        })
    }
}

/// A query dimension that occurs in the segment.
#[derive(Debug)]
pub(super) struct Term {
    /// The query weight.
    pub(super) weight: f64,
    pub(super) source: EntrySource,
    /// The block that was decoded last.
    entries: Box<Entries>,
    /// The index of that block in the list.
    block_index: Option<usize>,
}

/// The location of a dimension's entries.
#[derive(Debug)]
pub(super) enum EntrySource {
    /// In memory.
    Inline(BlockBounds),
    /// In the file.
    Stored(List),
}

impl Term {
    pub(super) fn from_stored_list(weight: f64, list: List) -> Self {
        Self {
            weight,
            source: EntrySource::Stored(list),
            entries: Box::default(),
            block_index: None,
        }
    }

    /// Creates a term from an inline list. Errors: `Corrupted`.
    pub(super) fn from_inline_list(
        weight: f64,
        bytes: &[u8],
        shape: (usize, Width),
        n_rows: u32,
    ) -> Result<Self> {
        let mut entries: Box<Entries> = Box::default();
        entries.read(bytes, shape, (None, n_rows))?;
        let bounds = BlockBounds::from_entries(entries.rows(), entries.weights());
        let bounds = bounds.ok_or_else(|| corrupt("rows of a dimension", "some", "none"))?;
        Ok(Self {
            weight,
            source: EntrySource::Inline(bounds),
            entries,
            block_index: Some(0),
        })
    }

    pub(super) fn list(&self) -> Option<&List> {
        match &self.source {
            EntrySource::Inline(_) => None,
            EntrySource::Stored(list) => Some(list),
        }
    }

    pub(super) fn list_mut(&mut self) -> Option<&mut List> {
        match &mut self.source {
            EntrySource::Inline(_) => None,
            EntrySource::Stored(list) => Some(list),
        }
    }

    /// Counts the entries, of all rows or of `rows`, for which the whole list must be loaded. Errors: `Corrupted`; from `Pages`.
    pub(super) fn count(
        &mut self,
        rows: Option<&RowMask>,
        n_rows: u32,
        pages: &Pages,
    ) -> Result<usize> {
        let count_block = |entries: &Entries| {
            entries
                .rows()
                .iter()
                .filter(|row| rows.is_none_or(|rows| rows.contains(**row as usize)))
                .count()
        };
        let EntrySource::Stored(list) = &mut self.source else {
            return Ok(count_block(&self.entries));
        };
        if rows.is_none() {
            return Ok(list.count);
        }
        list.open(&pages.get(list.directory()?)?, n_rows)?;
        let mut count = 0;
        for position in 0..list.chunks().len() {
            let chunk = pages.get(list.chunk_range(position))?;
            for block in list.blocks(position, &chunk)? {
                self.entries.read_block(&block, &chunk)?;
                count += count_block(&self.entries);
            }
        }
        Ok(count)
    }

    /// An upper bound on the term's contribution within `rows`, from its directory.
    pub(super) fn max_score(&self, rows: &Range<u32>) -> f64 {
        match &self.source {
            EntrySource::Inline(_) => self.max_entry_score(rows),
            EntrySource::Stored(list) => {
                let chunks = list
                    .chunks()
                    .get(list.chunks_overlapping(rows))
                    .unwrap_or_default();
                let max_scores = chunks
                    .iter()
                    .map(|chunk| chunk.bounds.max_score(self.weight));
                max_scores.fold(0.0, f64::max)
            }
        }
    }

    fn max_entry_score(&self, rows: &Range<u32>) -> f64 {
        let products = self.entries.in_range(rows);
        let products = products.map(|(_, weight)| self.weight * f64::from(weight));
        products.fold(0.0, f64::max)
    }

    /// Opens a cursor over loaded chunks, given in ascending order. Errors: `Corrupted`; from `Pages`.
    pub(super) fn open<'a>(
        &'a mut self,
        chunks: &[Range<usize>],
        pages: &'a Pages,
    ) -> Result<Cursor<'a>> {
        let (mut blocks, mut bytes) = (Vec::new(), Vec::new());
        match &self.source {
            EntrySource::Inline(bounds) => blocks.push(LoadedBlock {
                block_index: 0,
                chunk: 0,
                block: Block::inline(*bounds, self.entries.rows().len()),
            }),
            EntrySource::Stored(list) => {
                for position in chunks.iter().cloned().flatten() {
                    let chunk = pages.get(list.chunk_range(position))?;
                    let first_block = position * super::list::CHUNK_BLOCKS;
                    let chunk_blocks = list.blocks(position, &chunk)?.into_iter().enumerate();
                    blocks.extend(chunk_blocks.map(|(position, block)| LoadedBlock {
                        block_index: first_block + position,
                        chunk: bytes.len(),
                        block,
                    }));
                    bytes.push(chunk);
                }
            }
        }
        Ok(Cursor {
            term: self,
            blocks,
            bytes,
            next_block: 0,
        })
    }
}

/// A block of a loaded chunk.
#[derive(Debug)]
struct LoadedBlock {
    /// Index within the list.
    block_index: usize,
    chunk: usize,
    block: Block,
}

/// A dimension's statistics within a window.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct WindowStats {
    /// An upper bound on the contribution to any row.
    pub(super) max_score: f64,
    /// The estimated entry count.
    pub(super) entries: usize,
}

/// A cursor over a dimension's blocks, advanced window by window.
#[derive(Debug)]
pub(super) struct Cursor<'a> {
    term: &'a mut Term,
    blocks: Vec<LoadedBlock>,
    bytes: Vec<Cow<'a, [u8]>>,
    /// The first block that does not end before the window.
    next_block: usize,
}

impl Cursor<'_> {
    pub(super) fn weight(&self) -> f64 {
        self.term.weight
    }

    /// Seeks forward to a window and returns the term's statistics there. Errors: `Corrupted`.
    pub(super) fn seek(&mut self, window: &Window) -> Result<WindowStats> {
        let rows = &window.rows;
        let passed_blocks = self.blocks.iter().skip(self.next_block);
        let passed_blocks =
            passed_blocks.take_while(|loaded| loaded.block.bounds.last_row < rows.start);
        self.next_block += passed_blocks.count();
        let mut stats = WindowStats::default();
        let mut block_position = self.next_block;
        while let Some(loaded) = self.blocks.get(block_position) {
            let (first, bounds) = (loaded.block.first_row(), loaded.block.bounds);
            if first >= rows.end {
                break;
            }
            let (max_score, entries) = if bounds.last_row - first < HEADER_BOUND_ROWS_MAX {
                let overlap = bounds.last_row.min(rows.end - 1) - first.max(rows.start) + 1;
                let block_span = u64::from(bounds.last_row - first) + 1;
                let entries = loaded.block.count as u64 * u64::from(overlap) / block_span;
                (bounds.max_score(self.term.weight), entries as usize)
            } else {
                self.decode(block_position)?;
                let entries = self.term.entries.in_range(rows).count();
                (self.term.max_entry_score(rows), entries)
            };
            stats.max_score = stats.max_score.max(max_score);
            stats.entries += entries;
            block_position += 1;
        }
        Ok(stats)
    }

    /// Calls `visit` for the entries in the window, skipping blocks without candidates. Errors: `Corrupted`.
    pub(super) fn each_entry(
        &mut self,
        window: &Window,
        mut visit: impl FnMut(u32, f32),
    ) -> Result<()> {
        let mut block_position = self.next_block;
        while let Some(loaded) = self.blocks.get(block_position) {
            let (first, last) = (loaded.block.first_row(), loaded.block.bounds.last_row);
            if first >= window.rows.end {
                break;
            }
            if window.has_candidate_in(first, last) {
                self.decode(block_position)?;
                let entries = self.term.entries.in_range(&window.rows);
                entries.for_each(|(row, weight)| visit(row, weight));
            }
            block_position += 1;
        }
        Ok(())
    }

    fn decode(&mut self, block_position: usize) -> Result<()> {
        let Some(loaded) = self.blocks.get(block_position) else {
            return Ok(());
        };
        if self.term.block_index == Some(loaded.block_index) {
            return Ok(());
        }
        // Invalidate first, in case decoding fails partway.
        self.term.block_index = None;
        let chunk = self.bytes.get(loaded.chunk).map(AsRef::as_ref);
        let entries = &mut self.term.entries;
        entries.read_block(&loaded.block, chunk.unwrap_or_default())?;
        self.term.block_index = Some(loaded.block_index);
        Ok(())
    }
}
