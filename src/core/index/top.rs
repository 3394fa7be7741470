//! Top-k by sort keys using only a segment's columns. Visits block groups best bound first, until none can improve the result.

use std::collections::BinaryHeap;
use std::sync::Arc;

use super::attribute::AttributeIndex;
use super::block::{Block, GroupStats};
use super::column::{Column, GROUP_ROWS};
use super::cursor::corrupt;
use super::pages::{Pages, WINDOW_BYTES, Work};
use super::scan::{any_selected, block_words, list_rows};
use super::term::value_of_number;
use super::zone::BLOCK_ROWS;
use crate::error::Result;
use crate::filter::RowMask;
use crate::types::Value;

/// Cap on the initial heap capacity.
const INITIAL_CAPACITY_MAX: usize = 1_024;

/// A sort key.
#[derive(Debug, Clone)]
pub enum TopKey {
    /// The values of an attribute. Missing ones come first ascending, last descending.
    Column {
        /// The attribute's index, which must have a column.
        index: Arc<AttributeIndex>,
        /// Whether the order is descending.
        descending: bool,
    },
    /// The row number.
    Row {
        /// Whether the order is descending.
        descending: bool,
    },
}

/// A normalized sort value; lower sorts first.
type Rank = u128;

/// The bit above every `u64` value.
const HIGH_BIT: Rank = 1 << 64;

fn rank(number: Option<u64>, descending: bool) -> Rank {
    match (number, descending) {
        (Some(number), false) => HIGH_BIT | Rank::from(number),
        (None, false) => 0,
        (Some(number), true) => Rank::from(!number),
        (None, true) => HIGH_BIT,
    }
}

/// Reverses [`rank`]; `None` if the column holds the ordinals of a dictionary.
fn value_of_rank(rank: Rank, index: &AttributeIndex, descending: bool) -> Option<Value> {
    let number = if descending {
        !(rank as u64)
    } else {
        rank as u64
    };
    let value = value_of_number(index.kind, number)?;
    Some(if (rank >= HIGH_BIT) == descending {
        Value::Null
    } else {
        value
    })
}

/// The lowest rank that a group or a block can have.
fn best_rank(stats: GroupStats, descending: bool) -> Rank {
    match (stats.ends, descending) {
        (_, false) if stats.has_missing => rank(None, false),
        (Some((min, _)), false) => rank(Some(min), false),
        (Some((_, max)), true) => rank(Some(max), true),
        (None, _) => rank(None, descending),
    }
}

/// A top-k candidate, ordered by its ranks, then by row number.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
struct Candidate {
    first_rank: Rank,
    later_ranks: Box<[Rank]>,
    row: u32,
}

/// A row that [`ColumnTop`] has found.
#[derive(Debug, Clone, PartialEq)]
pub struct TopRow {
    /// The number of the row.
    pub row: u32,
    /// The value for each key; `None` unless all are columns of numbers.
    pub values: Option<Vec<Value>>,
}

/// Finds the first `k` of the candidate rows. Ties are broken by row number.
#[derive(Debug)]
pub struct ColumnTop {
    primary_index: Arc<AttributeIndex>,
    descending: bool,
    later_keys: Vec<TopKey>,
    rows: Arc<RowMask>,
    k: usize,
    /// The top-k heap, worst on top.
    heap: BinaryHeap<Candidate>,
    /// Groups that contain candidates, best bound last.
    groups: Vec<(Rank, usize)>,
}

impl ColumnTop {
    /// Creates a search; `None` unless the first key is a column.
    pub fn new(keys: Vec<TopKey>, rows: Arc<RowMask>, k: usize) -> Option<Self> {
        let mut keys = keys.into_iter();
        let Some(TopKey::Column { index, descending }) = keys.next() else {
            return None;
        };
        let column = index.column.as_ref()?;
        let groups = (0..column.n_groups())
            .filter(|group| any_selected(&rows, group * GROUP_ROWS, GROUP_ROWS));
        let groups = groups.map(|group| (best_rank(column.ends(group), descending), group));
        let mut groups: Vec<(Rank, usize)> = groups.collect();
        groups.sort_unstable_by(|a, b| b.cmp(a));
        Some(Self {
            primary_index: index,
            descending,
            later_keys: keys.collect(),
            rows,
            k,
            heap: BinaryHeap::with_capacity(k.min(INITIAL_CAPACITY_MAX)),
            groups,
        })
    }

    /// The worst rank that is still competitive.
    fn worst_rank(&self) -> Option<Rank> {
        let worst_row = self.heap.peek().filter(|_| self.heap.len() >= self.k)?;
        Some(worst_row.first_rank)
    }

    fn read_group(&mut self, group: usize, pages: &Pages) -> Result<()> {
        let index = Arc::clone(&self.primary_index);
        let keys = self.later_keys.clone();
        let primary_blocks = column_of(&index)?.blocks(group, pages)?;
        let mut secondary_keys: Vec<SecondaryKey<'_>> = Vec::with_capacity(keys.len());
        for key in &keys {
            secondary_keys.push(match key {
                TopKey::Row { descending } => SecondaryKey::Row(*descending),
                TopKey::Column { index, descending } => {
                    SecondaryKey::Column(column_of(index)?.blocks(group, pages)?, *descending)
                }
            });
        }
        let mut row_offsets = Vec::with_capacity(BLOCK_ROWS);
        let mut competitive_rows: Vec<(Rank, u16)> = Vec::new();
        for (position, block) in primary_blocks.iter().enumerate() {
            let words = block_words(&self.rows, block.first_row);
            let block_bound = best_rank(block.stats(), self.descending);
            if words.iter().all(|word| *word == 0)
                || self
                    .worst_rank()
                    .is_some_and(|worst_rank| block_bound > worst_rank)
            {
                continue;
            }
            let worst_rank = self.worst_rank().unwrap_or(Rank::MAX);
            competitive_rows.clear();
            let descending = self.descending;
            block.read_rows(&words, |row, number| {
                let rank = rank(number, descending);
                if rank <= worst_rank {
                    competitive_rows.push((rank, row as u16));
                }
            })?;
            if competitive_rows.is_empty() {
                continue;
            }
            // Read the secondary keys only for competitive rows.
            let mut selected_bits = [0; BLOCK_ROWS / 64];
            for (_, row) in &competitive_rows {
                if let Some(word) = selected_bits.get_mut(usize::from(*row) / 64) {
                    *word |= 1 << (row % 64);
                }
            }
            list_rows(&selected_bits, &mut row_offsets);
            let mut ranks: Vec<Vec<Rank>> = Vec::with_capacity(secondary_keys.len());
            for other in &secondary_keys {
                ranks.push(other.ranks(position, block, &selected_bits)?);
            }
            for (position, (first_rank, row)) in competitive_rows.iter().enumerate() {
                let secondary_ranks = ranks
                    .iter()
                    .filter_map(|ranks| ranks.get(position).copied());
                self.offer(Candidate {
                    first_rank: *first_rank,
                    later_ranks: secondary_ranks.collect(),
                    row: (block.first_row + usize::from(*row)) as u32,
                });
            }
        }
        Ok(())
    }

    fn values(&self, candidate: &Candidate) -> Option<Vec<Value>> {
        let first_value = value_of_rank(candidate.first_rank, &self.primary_index, self.descending);
        let later_values = self
            .later_keys
            .iter()
            .zip(&candidate.later_ranks)
            .map(|(key, rank)| match key {
                TopKey::Column { index, descending } => value_of_rank(*rank, index, *descending),
                TopKey::Row { .. } => None,
            });
        std::iter::once(first_value).chain(later_values).collect()
    }

    fn offer(&mut self, candidate: Candidate) {
        if self.heap.len() < self.k {
            self.heap.push(candidate);
        } else if let Some(mut last) = self.heap.peek_mut()
            && candidate < *last
        {
            *last = candidate;
        }
    }
}

/// A secondary sort key within one group.
enum SecondaryKey<'a> {
    Column(Vec<Block<'a>>, bool),
    Row(bool),
}

impl SecondaryKey<'_> {
    /// The ranks of a block's selected rows, in row order.
    fn ranks(
        &self,
        block_index: usize,
        primary_block: &Block<'_>,
        selected: &[u64; BLOCK_ROWS / 64],
    ) -> Result<Vec<Rank>> {
        let mut ranks = Vec::new();
        match self {
            Self::Column(blocks, descending) => {
                let block = blocks.get(block_index);
                let block = block
                    .ok_or_else(|| corrupt("blocks of a column", block_index + 1, blocks.len()))?;
                block.read_rows(selected, |_, number| ranks.push(rank(number, *descending)))?;
            }
            Self::Row(descending) => {
                let mut rows = Vec::new();
                list_rows(selected, &mut rows);
                let rows = rows
                    .iter()
                    .map(|row| primary_block.first_row as u64 + u64::from(*row));
                ranks.extend(rows.map(|row| rank(Some(row), *descending)));
            }
        }
        Ok(ranks)
    }
}

fn column_of(index: &AttributeIndex) -> Result<&Column> {
    index
        .column
        .as_ref()
        .ok_or_else(|| corrupt("key of an order", "a column", "none"))
}

impl Work for ColumnTop {
    /// The rows, first to last.
    type Output = Vec<TopRow>;

    fn resume(&mut self, pages: &mut Pages) -> Result<Option<Vec<TopRow>>> {
        if self.k == 0 {
            return Ok(Some(Vec::new()));
        }
        loop {
            let worst_rank = self.worst_rank().unwrap_or(Rank::MAX);
            let mut bytes = 0;
            let (mut window, mut ranges) = (Vec::new(), Vec::new());
            for (best_rank, group) in self.groups.iter().rev() {
                if *best_rank > worst_rank || bytes >= WINDOW_BYTES {
                    break;
                }
                window.push(*group);
                let secondary_indexes = self.later_keys.iter().filter_map(|key| match key {
                    TopKey::Column { index, .. } => Some(index),
                    TopKey::Row { .. } => None,
                });
                for index in std::iter::once(&self.primary_index).chain(secondary_indexes) {
                    let range = column_of(index)?.range(*group);
                    bytes += range.end - range.start;
                    ranges.push(range);
                }
            }
            if window.is_empty() {
                let heap = std::mem::take(&mut self.heap).into_sorted_vec();
                let rows = heap.iter().map(|candidate| TopRow {
                    row: candidate.row,
                    values: self.values(candidate),
                });
                return Ok(Some(rows.collect()));
            }
            if !pages.request(ranges) {
                return Ok(None);
            }
            self.groups.truncate(self.groups.len() - window.len());
            for group in window {
                self.read_group(group, pages)?;
            }
        }
    }
}
