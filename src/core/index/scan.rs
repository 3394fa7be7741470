//! Block-by-block scan over several columns of one segment.

use std::sync::Arc;

use super::attribute::AttributeIndex;
use super::block::{Block, SPARSE_READ_DIVISOR, Values};
use super::column::{Column, GROUP_ROWS};
use super::pages::{Pages, WINDOW_BYTES};
use super::zone::BLOCK_ROWS;
use crate::error::Result;
use crate::filter::RowMask;

/// The selected rows of a block, with each column's values.
#[derive(Debug)]
pub struct Rows<'a> {
    /// The block's first row.
    pub first_row: usize,
    /// The selected rows, relative to `first_row`.
    pub picked: &'a [u16],
    /// The values of each column; unspecified for unselected rows.
    pub columns: &'a [Values],
}

/// A scan over the selected rows of several columns.
#[derive(Debug)]
pub struct ColumnScan {
    columns: Vec<Option<Arc<AttributeIndex>>>,
    rows: Arc<RowMask>,
    next_group: usize,
    picked: Vec<u16>,
    values: Vec<Values>,
}

impl ColumnScan {
    /// Creates a scan over scalar columns. A column the segment lacks is `None` and reads as missing.
    pub fn new(columns: Vec<Option<Arc<AttributeIndex>>>, rows: Arc<RowMask>) -> Self {
        Self {
            values: columns.iter().map(|_| Values::default()).collect(),
            columns,
            rows,
            next_group: 0,
            picked: Vec::with_capacity(BLOCK_ROWS),
        }
    }

    /// Calls `visit` for the loaded blocks in row order; returns whether the scan is complete. Errors: from reading or `visit`.
    pub fn resume(
        &mut self,
        pages: &mut Pages,
        mut visit: impl FnMut(&Rows<'_>) -> Result<()>,
    ) -> Result<bool> {
        let n_groups = self.rows.len().div_ceil(GROUP_ROWS);
        while self.next_group < n_groups {
            let (mut window, mut ranges) = (Vec::new(), Vec::new());
            let (mut bytes, mut group_index) = (0, self.next_group);
            while group_index < n_groups && bytes < WINDOW_BYTES {
                if any_selected(&self.rows, group_index * GROUP_ROWS, GROUP_ROWS) {
                    window.push(group_index);
                    for column in self.columns.iter().filter_map(column_of) {
                        let range = column.range(group_index);
                        bytes += range.end - range.start;
                        ranges.push(range);
                    }
                }
                group_index += 1;
            }
            if !pages.request(ranges) {
                return Ok(false);
            }
            for group in window {
                self.read_group(group, pages, &mut visit)?;
            }
            self.next_group = group_index;
        }
        Ok(true)
    }

    fn read_group(
        &mut self,
        group: usize,
        pages: &Pages,
        visit: &mut impl FnMut(&Rows<'_>) -> Result<()>,
    ) -> Result<()> {
        let columns = self.columns.iter().map(column_of);
        let blocks = columns.map(|column| column.map(|column| column.blocks(group, pages)));
        let blocks: Vec<Option<Vec<Block<'_>>>> =
            blocks.map(Option::transpose).collect::<Result<_>>()?;
        let group_start = group * GROUP_ROWS;
        let end = self.rows.len().min(group_start + GROUP_ROWS);
        for (block_index, first_row) in (group_start..end).step_by(BLOCK_ROWS).enumerate() {
            let words = block_words(&self.rows, first_row);
            list_rows(&words, &mut self.picked);
            if self.picked.is_empty() {
                continue;
            }
            for (values, blocks) in self.values.iter_mut().zip(&blocks) {
                match blocks.as_ref().and_then(|blocks| blocks.get(block_index)) {
                    None => values.present = Default::default(),
                    Some(block) if self.picked.len() * SPARSE_READ_DIVISOR < BLOCK_ROWS => {
                        block.read_rows(&words, |row, number| values.put(row, number))?;
                    }
                    Some(block) => block.read(values)?,
                }
            }
            visit(&Rows {
                first_row,
                picked: &self.picked,
                columns: &self.values,
            })?;
        }
        Ok(())
    }
}

fn column_of(index: &Option<Arc<AttributeIndex>>) -> Option<&Column> {
    index.as_ref().and_then(|index| index.column.as_ref())
}

/// Whether the mask selects any row in the range. `first` must be word-aligned.
pub(super) fn any_selected(rows: &RowMask, first: usize, count: usize) -> bool {
    let words = rows.words().iter().skip(first / 64).take(count / 64);
    words.into_iter().any(|word| *word != 0)
}

/// The mask words of the block that starts at `first_row`.
pub(super) fn block_words(rows: &RowMask, first_row: usize) -> [u64; BLOCK_ROWS / 64] {
    let mut words = [0; BLOCK_ROWS / 64];
    let mask_words = rows.words().iter().skip(first_row / 64);
    words
        .iter_mut()
        .zip(mask_words)
        .for_each(|(to, from)| *to = *from);
    words
}

/// Lists the rows of a block's bitmap.
pub(super) fn list_rows(words: &[u64; BLOCK_ROWS / 64], row_offsets: &mut Vec<u16>) {
    row_offsets.clear();
    for (word_index, word) in words.iter().enumerate() {
        let mut remaining_bits = *word;
        while remaining_bits != 0 {
            row_offsets.push((word_index * 64) as u16 + remaining_bits.trailing_zeros() as u16);
            remaining_bits &= remaining_bits - 1;
        }
    }
}
