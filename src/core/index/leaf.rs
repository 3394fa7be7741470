//! Evaluates one filter leaf against one index, in rounds.

use std::collections::VecDeque;
use std::ops::Range;
use std::sync::Arc;

use super::attribute::AttributeIndex;
use super::block::{Block, Values};
use super::column::Column;
use super::dictionary::{Dictionary, KeyRange, List, StoredList};
use super::pages::{Pages, WINDOW_BYTES};
use super::postings::{self, Rows};
use super::rule::Rule;
use super::sieve::Sieve;
use crate::error::{Error, Result};
use crate::filter::RowMask;

/// Largest set evaluated with one block scan per member; larger sets use one lookup per row.
const SCANS_MAX: usize = 4;

/// The evaluation state of a leaf.
#[derive(Debug)]
pub(super) struct Leaf {
    index: Arc<AttributeIndex>,
    rule: Rule,
    /// Prefilter for large number sets.
    sieve: Option<Sieve>,
    words: Vec<u64>,
    /// The next column group, dictionary block or key.
    next_position: usize,
    /// Posting lists located but not yet read.
    lists: VecDeque<StoredList>,
    /// Whether the missing rows have been added.
    has_added_missing: bool,
}

impl Leaf {
    pub(super) fn new(index: Arc<AttributeIndex>, rule: Rule) -> Self {
        let sieve = match &rule {
            Rule::NumberSet(numbers) if numbers.len() > SCANS_MAX => Some(Sieve::new(numbers)),
            _ => None,
        };
        Self {
            index,
            rule,
            sieve,
            words: Vec::new(),
            next_position: 0,
            lists: VecDeque::new(),
            has_added_missing: false,
        }
    }

    /// Advances as far as the loaded bytes allow; returns the matching rows when done.
    pub(super) fn step(&mut self, pages: &mut Pages) -> Result<Option<RowMask>> {
        let n_rows = self.index.n_rows();
        self.words.resize(n_rows.div_ceil(64), 0);
        let index = Arc::clone(&self.index);
        loop {
            if !self.read_lists(pages)? {
                return Ok(None);
            }
            let progress = match (&self.rule, &index.column, &index.dictionary) {
                (Rule::Missing, ..) => Some(Progress::Done),
                (Rule::Numbers { .. } | Rule::NumberSet(_), Some(column), _) => {
                    Some(self.read_groups(column, pages)?)
                }
                (Rule::KeySet(_), _, Some(dictionary)) => Some(self.look_up(dictionary, pages)?),
                (Rule::Keys { .. }, column, Some(dictionary)) => {
                    Some(self.walk(column.as_ref(), dictionary, pages)?)
                }
                _ => None,
            };
            let progress =
                progress.ok_or_else(|| Error::internal("a leaf of a filter has no index"))?;
            match progress {
                Progress::Done if self.lists.is_empty() => break,
                Progress::Done | Progress::More => {}
                Progress::NeedsBytes => return Ok(None),
            }
        }
        if !self.read_missing(pages)? {
            return Ok(None);
        }
        let words = std::mem::take(&mut self.words);
        Ok(Some(RowMask::from_words(words, n_rows)))
    }

    fn rows(&mut self) -> Rows<'_> {
        Rows {
            words: &mut self.words,
            n_rows: self.index.n_rows(),
        }
    }

    /// Adds the missing rows if they match and no column scan covered them; returns whether that is done.
    fn read_missing(&mut self, pages: &mut Pages) -> Result<bool> {
        let matches_missing = match self.rule {
            Rule::Missing => true,
            Rule::Keys { missing, .. } => missing,
            _ => false,
        };
        if !matches_missing || self.has_added_missing {
            return Ok(true);
        }
        let index = Arc::clone(&self.index);
        match &index.missing {
            None if index.n_missing == 0 => {}
            None => self.words.fill(u64::MAX),
            Some(list) => {
                if !pages.request([list.range.clone()]) {
                    return Ok(false);
                }
                list.add(pages, &mut self.rows())?;
            }
        }
        self.has_added_missing = true;
        Ok(true)
    }

    /// Adds the rows of the pending posting lists; returns whether all were read.
    fn read_lists(&mut self, pages: &mut Pages) -> Result<bool> {
        while !self.lists.is_empty() {
            let mut bytes = 0;
            let ranges = self.lists.iter().map(|list| list.range.clone());
            let window = ranges.take_while(|range| {
                let is_window_empty = bytes == 0;
                bytes += range.end - range.start;
                is_window_empty || bytes <= WINDOW_BYTES
            });
            let window: Vec<Range<u64>> = window.collect();
            let n_lists = window.len();
            if !pages.request(window) {
                return Ok(false);
            }
            for list in self.lists.drain(..n_lists).collect::<Vec<_>>() {
                list.add(pages, &mut self.rows())?;
            }
        }
        Ok(true)
    }

    /// Scans the next column groups.
    fn read_groups(&mut self, column: &Column, pages: &mut Pages) -> Result<Progress> {
        let mut groups: Vec<usize> = Vec::new();
        let mut bytes = 0;
        let mut group_index = self.next_position;
        while group_index < column.n_groups() && bytes < WINDOW_BYTES {
            let uniform_match = self.uniform_match(column, group_index);
            match uniform_match {
                Some(false) => {}
                Some(true) => {
                    for row in column.group_rows(group_index).step_by(64) {
                        if let Some(word) = self.words.get_mut(row / 64) {
                            *word = u64::MAX;
                        }
                    }
                }
                None => {
                    groups.push(group_index);
                    let range = column.range(group_index);
                    bytes += range.end - range.start;
                }
            }
            group_index += 1;
        }
        if !pages.request(groups.iter().map(|group| column.range(*group))) {
            return Ok(Progress::NeedsBytes);
        }
        let mut values = Values::default();
        for group in groups {
            for block in column.blocks(group, pages)? {
                let matches = self.select(&block, &mut values)?;
                let words = self.words.iter_mut().skip(block.first_row / 64);
                for (word, bits) in words.zip(matches) {
                    *word |= bits;
                }
            }
        }
        self.next_position = group_index;
        Ok(if group_index < column.n_groups() {
            Progress::More
        } else {
            Progress::Done
        })
    }

    /// Whether all rows of a group match, or none; `None` if it must be read.
    fn uniform_match(&self, column: &Column, group: usize) -> Option<bool> {
        let stats = column.ends(group);
        let (matches_none, matches_all, missing) = match (&self.rule, stats.ends) {
            (Rule::Numbers { missing, .. }, None) => (!missing, *missing, *missing),
            (Rule::Numbers { low, high, missing }, Some((min, max))) => (
                low > high || *high < min || *low > max,
                low <= high && *low <= min && *high >= max,
                *missing,
            ),
            (Rule::NumberSet(numbers), Some((min, max))) => (
                slice_between(numbers, min, max).is_empty(),
                min == max && slice_between(numbers, min, max) == [min],
                false,
            ),
            _ => (true, false, false),
        };
        if matches_none && !(missing && stats.has_missing) {
            return Some(false);
        }
        (matches_all && (missing || !stats.has_missing)).then_some(true)
    }

    /// The rows of a block that match.
    fn select(&self, block: &Block<'_>, values: &mut Values) -> Result<[u64; 16]> {
        let member_numbers = match &self.rule {
            Rule::Numbers { low, high, missing } => return block.select(*low, *high, *missing),
            Rule::NumberSet(member_numbers) => member_numbers,
            _ => return Ok([0; 16]),
        };
        let Some((min, max)) = block.ends() else {
            return Ok([0; 16]);
        };
        let member_numbers = slice_between(member_numbers, min, max);
        let mut matches = [0; 16];
        if member_numbers.len() <= SCANS_MAX {
            for number in member_numbers {
                let rows = block.select(*number, *number, false)?;
                matches
                    .iter_mut()
                    .zip(rows)
                    .for_each(|(matches, rows)| *matches |= rows);
            }
            return Ok(matches);
        }
        block.read(values)?;
        let (words, _) = values.numbers.as_chunks::<64>();
        for ((matches, present_bits), chunk) in matches.iter_mut().zip(values.present).zip(words) {
            let may_contain = |number| {
                self.sieve
                    .as_ref()
                    .is_none_or(|sieve| sieve.may_contain(number))
            };
            let mut candidates = 0;
            for (bit, number) in chunk.iter().enumerate() {
                candidates |= u64::from(may_contain(*number)) << bit;
            }
            candidates &= present_bits;
            while candidates != 0 {
                let bit = candidates.trailing_zeros();
                candidates &= candidates - 1;
                let number = chunk.get(bit as usize);
                let is_member =
                    number.is_some_and(|number| member_numbers.binary_search(number).is_ok());
                *matches |= u64::from(is_member) << bit;
            }
        }
        Ok(matches)
    }

    /// Looks up the next keys.
    fn look_up(&mut self, dictionary: &Dictionary, pages: &mut Pages) -> Result<Progress> {
        let Rule::KeySet(keys) = &self.rule else {
            return Ok(Progress::Done);
        };
        let mut window: Vec<(usize, KeyRange)> = Vec::new();
        let mut ranges: Vec<Range<u64>> = Vec::new();
        let mut bytes = 0;
        let mut key_index = self.next_position;
        for key in keys.iter().skip(self.next_position) {
            if bytes >= WINDOW_BYTES {
                break;
            }
            key_index += 1;
            let Some(block) = dictionary.block_for_key(key) else {
                continue;
            };
            let range = dictionary.range(block);
            if ranges.last() != Some(&range) {
                bytes += range.end - range.start;
                ranges.push(range);
            }
            let key_range = KeyRange {
                start_key: key.clone(),
                end_key: Some([key.as_slice(), &[0]].concat()),
            };
            window.push((block, key_range));
        }
        if !pages.request(ranges) {
            return Ok(Progress::NeedsBytes);
        }
        let are_keys_exhausted = key_index == keys.len();
        for (block, key_range) in window {
            self.add_block(dictionary, block, &key_range, pages, |_| true)?;
        }
        self.next_position = key_index;
        Ok(if are_keys_exhausted {
            Progress::Done
        } else {
            Progress::More
        })
    }

    /// Adds the rows of a block's values that are in `range` and satisfy `matches_key`.
    fn add_block(
        &mut self,
        dictionary: &Dictionary,
        block: usize,
        range: &KeyRange,
        pages: &Pages,
        matches_key: impl Fn(&[u8]) -> bool,
    ) -> Result<()> {
        let mut rows = Rows {
            words: &mut self.words,
            n_rows: self.index.n_rows(),
        };
        let lists = &mut self.lists;
        dictionary.walk(block, range, pages, |key, entry| {
            if matches_key(key) {
                match entry.list {
                    List::Inline(bytes) => postings::add_varints(bytes, entry.count, &mut rows)?,
                    List::Stored(form, range) => lists.push_back(StoredList {
                        form,
                        range,
                        count: entry.count,
                    }),
                }
            }
            Ok(true)
        })
    }

    /// Scans the next keys of a range, or switches to the ordinal column if that reads fewer bytes.
    fn walk(
        &mut self,
        column: Option<&Column>,
        dictionary: &Dictionary,
        pages: &mut Pages,
    ) -> Result<Progress> {
        let Rule::Keys {
            range,
            pattern,
            missing,
        } = &self.rule
        else {
            return Ok(Progress::Done);
        };
        let (range, pattern, missing) = (range.clone(), pattern.clone(), *missing);
        let blocks = dictionary.blocks(&range);
        if let Some(column) = column
            && pattern.is_none()
            && self.next_position == 0
            && column.bytes() < entry_bytes(dictionary, &blocks) + dictionary.list_bytes(&blocks)
        {
            return self.switch_to_column(dictionary, &range, missing, pages);
        }
        let mut bytes = 0;
        let start = blocks.start + self.next_position;
        let window = (start..blocks.end).take_while(|block| {
            let is_window_empty = bytes == 0;
            bytes += entry_bytes(dictionary, &(*block..block + 1));
            is_window_empty || bytes <= WINDOW_BYTES
        });
        let window: Vec<usize> = window.collect();
        if !pages.request(window.iter().map(|block| dictionary.range(*block))) {
            return Ok(Progress::NeedsBytes);
        }
        for block in &window {
            self.add_block(dictionary, *block, &range, pages, |key| match &pattern {
                None => true,
                Some(pattern) => std::str::from_utf8(key).is_ok_and(|text| pattern.matches(text)),
            })?;
        }
        self.next_position += window.len();
        Ok(if start + window.len() < blocks.end {
            Progress::More
        } else {
            Progress::Done
        })
    }

    /// Converts a key range to an ordinal range over the column.
    fn switch_to_column(
        &mut self,
        dictionary: &Dictionary,
        range: &KeyRange,
        missing: bool,
        pages: &mut Pages,
    ) -> Result<Progress> {
        let bounds = [Some(range.start_key.as_slice()), range.end_key.as_deref()];
        let blocks = bounds
            .into_iter()
            .flatten()
            .filter_map(|key| dictionary.block_for_key(key));
        if !pages.request(blocks.map(|block| dictionary.range(block))) {
            return Ok(Progress::NeedsBytes);
        }
        let first_ordinal = dictionary.count_below(&range.start_key, pages)?;
        let end = match &range.end_key {
            None => dictionary.n_values(),
            Some(end_key) => dictionary.count_below(end_key, pages)?,
        };
        // An inverted range is empty.
        let (low, high) = match end.checked_sub(1).filter(|_| first_ordinal < end) {
            Some(last) => (u64::from(first_ordinal), u64::from(last)),
            None => (1, 0),
        };
        self.rule = Rule::Numbers { low, high, missing };
        Ok(Progress::More)
    }
}

fn entry_bytes(dictionary: &Dictionary, blocks: &Range<usize>) -> u64 {
    dictionary.range(blocks.end).start - dictionary.range(blocks.start).start
}

/// The part of sorted `numbers` within `min..=max`.
fn slice_between(numbers: &[u64], min: u64, max: u64) -> &[u64] {
    let start = numbers.partition_point(|number| *number < min);
    let end = numbers.partition_point(|number| *number <= max);
    numbers.get(start..end).unwrap_or_default()
}

/// The outcome of one evaluation step.
enum Progress {
    /// Blocked on requested bytes.
    NeedsBytes,
    /// Ready to continue.
    More,
    /// Only posting lists remain to be read.
    Done,
}
