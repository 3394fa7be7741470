//! Numeric columns in memory, in row order and in value order, so that a range filter needs no pass over all rows: a broad one is
//! tested row by row where needed, and a narrow one lists its matches.

use std::sync::Arc;

use super::attribute::{AttributeIndex, Lookup};
use super::pages::{Pages, Work};
use super::rule::{self, Rule, Test};
use super::scan::ColumnScan;
use super::select::conjunction;
use crate::error::Result;
use crate::filter::{BoundFilter, RowMask, Target};
use crate::types::AttrId;

/// Rows of the narrowest range that are tested to estimate the matches of the whole filter.
const SAMPLE_ROWS: usize = 64;

/// The values of a numeric attribute that a filter accepts.
#[derive(Debug, Clone)]
pub struct NumberRange {
    /// The attribute.
    pub attr: AttrId,
    index: Arc<AttributeIndex>,
    /// Inclusive, in the column's encoding.
    low: u64,
    high: u64,
    matches_missing: bool,
}

/// Splits a filter into one range for each numeric attribute that its conjunction compares, and the rest. A row must match all.
pub fn split_ranges(
    filter: &BoundFilter,
    lookup: Lookup<'_>,
) -> (Vec<NumberRange>, Option<BoundFilter>) {
    let (mut ranges, mut rest, mut pending) = (Vec::<NumberRange>::new(), Vec::new(), vec![filter]);
    while let Some(child) = pending.pop() {
        if let BoundFilter::And(children) = child {
            pending.extend(children.iter().rev());
            continue;
        }
        let Some(range) = range_of(child, lookup) else {
            rest.push(child);
            continue;
        };
        match ranges.iter_mut().find(|other| other.attr == range.attr) {
            Some(other) => {
                (other.low, other.high) = (other.low.max(range.low), other.high.min(range.high));
                other.matches_missing &= range.matches_missing;
            }
            None => ranges.push(range),
        }
    }
    (ranges, conjunction(rest.into_iter().cloned().collect()))
}

fn range_of(leaf: &BoundFilter, lookup: Lookup<'_>) -> Option<NumberRange> {
    let BoundFilter::Compare {
        target: Target::Attribute(attr),
        ..
    } = leaf
    else {
        return None;
    };
    match rule::leaf_test(leaf, lookup)? {
        Test::Index(index, Rule::Numbers { low, high, missing }) => Some(NumberRange {
            attr: *attr,
            index,
            low,
            high,
            matches_missing: missing,
        }),
        _ => None,
    }
}

/// The values of a column in row order.
#[derive(Debug)]
pub struct ColumnValues {
    order_bits: Vec<u64>,
    present_rows: RowMask,
}

/// The read of a whole column.
#[derive(Debug)]
pub struct ColumnRead {
    scan: ColumnScan,
    order_bits: Vec<u64>,
    present_rows: RowMask,
}

impl ColumnRead {
    /// Starts reading the column that a range tests.
    pub fn new(range: &NumberRange) -> Self {
        let n_rows = range.index.n_rows();
        let columns = vec![Some(Arc::clone(&range.index))];
        Self {
            scan: ColumnScan::new(columns, Arc::new(RowMask::all(n_rows))),
            order_bits: Vec::with_capacity(n_rows),
            present_rows: RowMask::none(n_rows),
        }
    }
}

impl Work for ColumnRead {
    type Output = ColumnValues;

    fn resume(&mut self, pages: &mut Pages) -> Result<Option<ColumnValues>> {
        let is_complete = self.scan.resume(pages, |block| {
            for offset in block.picked.iter().map(|offset| usize::from(*offset)) {
                let value = block.columns.first().and_then(|values| values.get(offset));
                self.order_bits.push(value.unwrap_or(0));
                self.present_rows
                    .set(block.first_row + offset, value.is_some());
            }
            Ok(())
        })?;
        Ok(is_complete.then(|| ColumnValues {
            order_bits: std::mem::take(&mut self.order_bits),
            present_rows: std::mem::replace(&mut self.present_rows, RowMask::none(0)),
        }))
    }
}

/// A column with its rows ordered by value.
#[derive(Debug)]
pub struct SortedColumn {
    values: ColumnValues,
    rows_by_value: Vec<u32>,
    missing_rows: Vec<u32>,
}

impl SortedColumn {
    /// The memory that a column takes for each row, bytes.
    pub const ROW_BYTES: u64 = 13;

    /// Sorts the rows.
    pub fn new(values: ColumnValues) -> Self {
        let (mut entries, mut missing_rows) = (Vec::new(), Vec::new());
        for (number, row) in values.order_bits.iter().zip(0_u32..) {
            if values.present_rows.contains(row as usize) {
                entries.push((*number, row));
            } else {
                missing_rows.push(row);
            }
        }
        entries.sort_unstable();
        Self {
            rows_by_value: entries.iter().map(|(_, row)| *row).collect(),
            missing_rows,
            values,
        }
    }

    #[inline]
    fn get(&self, row: u32) -> Option<u64> {
        let (values, row) = (&self.values, row as usize);
        let is_present = self.missing_rows.is_empty() || values.present_rows.contains(row);
        values.order_bits.get(row).copied().filter(|_| is_present)
    }

    /// The rows in a range: those with a value, and those without.
    fn rows_in(&self, range: &NumberRange) -> [&[u32]; 2] {
        let rows = &self.rows_by_value;
        let start = rows.partition_point(|row| self.get(*row) < Some(range.low));
        let end = rows.partition_point(|row| self.get(*row) <= Some(range.high));
        let missing_rows = range.matches_missing.then_some(&self.missing_rows[..]);
        [rows.get(start..end), missing_rows].map(Option::unwrap_or_default)
    }
}

/// A conjunction of ranges over sorted columns.
#[derive(Debug)]
pub struct RangeFilter {
    narrowest_range: (NumberRange, Arc<SortedColumn>),
    wider_ranges: Vec<(NumberRange, Arc<SortedColumn>)>,
}

impl RangeFilter {
    /// Combines ranges, each with the column of its attribute; `None` without any.
    pub fn new(mut ranges: Vec<(NumberRange, Arc<SortedColumn>)>) -> Option<Self> {
        ranges.sort_by_cached_key(|(range, column)| {
            std::cmp::Reverse(total_len(column.rows_in(range)))
        });
        Some(Self {
            narrowest_range: ranges.pop()?,
            wider_ranges: ranges,
        })
    }

    /// Whether a row lies in all ranges.
    #[inline]
    pub fn matches(&self, row: u32) -> bool {
        let contains_row = |(range, column): &(NumberRange, Arc<SortedColumn>)| {
            let is_inside = |number| (range.low..=range.high).contains(&number);
            column.get(row).map_or(range.matches_missing, is_inside)
        };
        contains_row(&self.narrowest_range) && self.wider_ranges.iter().all(contains_row)
    }

    /// Estimates the matches among `rows` from a sample. Also returns the rows that [`Self::narrow`] would test.
    pub fn estimate(&self, rows: &RowMask) -> (usize, usize) {
        let candidates = self.narrowest_range.1.rows_in(&self.narrowest_range.0);
        let n_candidates = total_len(candidates);
        let [with_value, without_value] = candidates;
        let step = n_candidates.div_ceil(SAMPLE_ROWS).max(1);
        let sample = with_value.iter().chain(without_value).step_by(step);
        let is_match = |row: &&u32| {
            rows.contains(**row as usize) && (self.wider_ranges.is_empty() || self.matches(**row))
        };
        let n_matches = (step * sample.filter(is_match).count()).min(n_candidates);
        (n_matches.min(rows.count()), n_candidates.min(rows.count()))
    }

    /// The matches among `rows`. Tests either those, or the rows of the narrowest range, whichever are fewer.
    pub fn narrow(&self, rows: &RowMask) -> RowMask {
        let candidates = self.narrowest_range.1.rows_in(&self.narrowest_range.0);
        let mut matches = RowMask::none(rows.len());
        if rows.count() < total_len(candidates) {
            // A segment's row count fits in a u32.
            rows.iter()
                .for_each(|row| matches.set(row, self.matches(row as u32)));
        } else {
            for row in candidates.into_iter().flatten() {
                let is_match = self.wider_ranges.is_empty() || self.matches(*row);
                matches.set(*row as usize, is_match && rows.contains(*row as usize));
            }
        }
        matches
    }
}

fn total_len(rows: [&[u32]; 2]) -> usize {
    rows.iter().map(|rows| rows.len()).sum()
}
