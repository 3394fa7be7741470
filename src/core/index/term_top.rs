//! Top-k by the numbers that a list's terms encode, from the dictionary alone.

use std::ops::Range;
use std::sync::Arc;

use super::attribute::AttributeIndex;
use super::cursor::corrupt;
use super::dictionary::{Dictionary, KeyRange, List, StoredList};
use super::pages::{Pages, WINDOW_BYTES, Work};
use super::postings::{self, ListForm, Rows};
use crate::error::Result;
use crate::filter::RowMask;

/// The terms that cost as much to visit as one row costs to read and parse.
const TERMS_PER_ROW: usize = 64;
/// The factor between the blocks of one round and those of the next.
const WINDOW_GROWTH: usize = 8;

/// The digits after the prefix of a term, which decide its place.
type Digits = [u8; 16];

/// An order by the first term of each row in a direction. A row without one counts as the smallest.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TermOrder {
    /// The starts of the terms that count. Each is followed by 16 digits, and has a scale of its own.
    pub prefixes: Vec<String>,
    /// Whether the order is descending.
    pub descending: bool,
}

/// The candidates that have a term.
#[derive(Debug)]
enum Holders {
    Row(usize),
    Stored(StoredList),
}

/// The visit of the terms with one prefix.
#[derive(Debug)]
struct Walk {
    keys: KeyRange,
    unread_blocks: Range<usize>,
    window_blocks: usize,
    /// The terms of the last window, in the direction of the order, until their lists are read.
    terms: Vec<(Digits, Holders)>,
    leaders: RowMask,
    n_leaders: usize,
    last_digits: Digits,
    /// Whether a candidate has come after `k` others and their ties.
    is_full: bool,
}

/// Finds a few rows that include the first `k` candidates, if ties are broken by row number.
#[derive(Debug)]
pub struct TermTop {
    index: Arc<AttributeIndex>,
    descending: bool,
    candidates: Arc<RowMask>,
    k: usize,
    walks: Vec<Walk>,
    leaders: RowMask,
    /// The candidates that had no visited term.
    unseen: RowMask,
}

impl TermTop {
    /// Creates a search; `None` if reading all candidates costs less.
    pub fn new(
        index: Arc<AttributeIndex>,
        order: &TermOrder,
        candidates: Arc<RowMask>,
        k: usize,
    ) -> Option<Self> {
        let dictionary = index.dictionary()?;
        let n_candidates = Some(candidates.count()).filter(|count| *count > k)?;
        // Rows without a term come first in ascending order, and only a whole walk tells them.
        let visited = |count: usize| match order.descending {
            true => count.saturating_mul(k) / n_candidates,
            false => count,
        };
        let (mut walks, mut n_terms) = (Vec::new(), 0);
        for prefix in &order.prefixes {
            let keys = KeyRange::prefix(prefix.as_bytes());
            let blocks = dictionary.blocks(&keys);
            n_terms += blocks
                .clone()
                .map(|block| dictionary.ordinals(block).len())
                .sum::<usize>();
            walks.push(Walk {
                keys,
                window_blocks: 2 + 2 * visited(blocks.len()),
                unread_blocks: blocks,
                terms: Vec::new(),
                leaders: RowMask::none(candidates.len()),
                n_leaders: 0,
                last_digits: Digits::default(),
                is_full: false,
            });
        }
        (visited(n_terms) <= TERMS_PER_ROW * n_candidates).then(|| Self {
            descending: order.descending,
            leaders: RowMask::none(candidates.len()),
            unseen: RowMask::clone(&candidates),
            index,
            candidates,
            k,
            walks,
        })
    }

    /// Continues a walk, and returns whether it has ended.
    fn advance(
        &mut self,
        walk: &mut Walk,
        dictionary: &Dictionary,
        pages: &mut Pages,
    ) -> Result<bool> {
        loop {
            let lists = walk.terms.iter().filter_map(|(_, holders)| match holders {
                Holders::Stored(list) => Some(list.range.clone()),
                Holders::Row(_) => None,
            });
            if !pages.request(lists) {
                return Ok(false);
            }
            for (digits, holders) in std::mem::take(&mut walk.terms) {
                match holders {
                    _ if walk.is_full && self.descending => break,
                    Holders::Row(row) => self.offer(walk, digits, [row]),
                    Holders::Stored(list) => {
                        let rows = self.candidates_in(&list, pages)?;
                        self.offer(walk, digits, rows);
                    }
                }
            }
            if walk.unread_blocks.is_empty() || walk.is_full && self.descending {
                return Ok(true);
            }
            if !self.read_window(walk, dictionary, pages)? {
                return Ok(false);
            }
        }
    }

    /// Lists the terms of the next blocks, and returns whether those were loaded.
    fn read_window(
        &self,
        walk: &mut Walk,
        dictionary: &Dictionary,
        pages: &mut Pages,
    ) -> Result<bool> {
        let (mut unread, mut window, mut n_bytes) = (walk.unread_blocks.clone(), Vec::new(), 0);
        while window.len() < walk.window_blocks
            && n_bytes < WINDOW_BYTES
            && let Some(block) = if self.descending {
                unread.next_back()
            } else {
                unread.next()
            }
        {
            let range = dictionary.range(block);
            n_bytes += range.end - range.start;
            window.push(block);
        }
        window.sort_unstable();
        if !pages.request(window.iter().map(|block| dictionary.range(*block))) {
            return Ok(false);
        }
        let (terms, n_prefix_bytes) = (&mut walk.terms, walk.keys.start_key.len());
        for block in window {
            dictionary.walk(block, &walk.keys, pages, |key, entry| {
                let digits: Option<&Digits> =
                    key.get(n_prefix_bytes..).and_then(<[u8]>::first_chunk);
                let digits =
                    *digits.ok_or_else(|| corrupt("term of a number", "16 digits", "fewer"))?;
                let count = entry.count;
                match entry.list {
                    List::Inline(bytes) => postings::each_varint(bytes, count, |row| {
                        if self.candidates.contains(row) {
                            terms.push((digits, Holders::Row(row)));
                        }
                        Ok(())
                    })?,
                    List::Stored(form, range) => {
                        terms.push((digits, Holders::Stored(StoredList { form, range, count })))
                    }
                }
                Ok(true)
            })?;
        }
        if self.descending {
            terms.reverse();
        }
        walk.unread_blocks = unread;
        walk.window_blocks = walk.window_blocks.saturating_mul(WINDOW_GROWTH);
        Ok(true)
    }

    fn candidates_in(&self, list: &StoredList, pages: &Pages) -> Result<Vec<usize>> {
        let mut rows = Vec::new();
        if list.form == ListForm::Varints {
            postings::each_varint(&pages.get(list.range.clone())?, list.count, |row| {
                rows.push(row);
                Ok(())
            })?;
        } else {
            let n_rows = self.index.n_rows();
            let mut words = vec![0; n_rows.div_ceil(64)];
            list.add(
                pages,
                &mut Rows {
                    words: &mut words,
                    n_rows,
                },
            )?;
            rows.extend(RowMask::from_words(words, n_rows).iter());
        }
        rows.retain(|row| self.candidates.contains(*row));
        Ok(rows)
    }

    /// Takes the candidates of a term, which ascend. They tie, so only the first `k` can lead.
    fn offer(&mut self, walk: &mut Walk, digits: Digits, rows: impl IntoIterator<Item = usize>) {
        for (position, row) in rows.into_iter().enumerate() {
            self.unseen.set(row, false);
            walk.is_full |= walk.n_leaders >= self.k && digits != walk.last_digits;
            if !walk.is_full && position < self.k && !walk.leaders.contains(row) {
                walk.leaders.set(row, true);
                walk.n_leaders += 1;
                walk.last_digits = digits;
            }
        }
    }
}

impl Work for TermTop {
    /// The rows, ascending.
    type Output = Vec<u32>;

    fn resume(&mut self, pages: &mut Pages) -> Result<Option<Vec<u32>>> {
        let index = Arc::clone(&self.index);
        let dictionary = index
            .dictionary()
            .ok_or_else(|| corrupt("key of an order", "a dictionary", "none"))?;
        for mut walk in std::mem::take(&mut self.walks) {
            if self.advance(&mut walk, dictionary, pages)? {
                self.leaders.or(&walk.leaders);
            } else {
                self.walks.push(walk);
            }
        }
        if !self.walks.is_empty() {
            return Ok(None);
        }
        // With fewer than `k` leaders no walk has stopped early, so the unseen rows have no term.
        if !self.descending || self.leaders.count() < self.k {
            for row in self.unseen.iter().take(self.k) {
                self.leaders.set(row, true);
            }
        }
        Ok(Some(self.leaders.iter().map(|row| row as u32).collect()))
    }
}
