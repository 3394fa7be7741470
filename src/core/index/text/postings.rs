//! The postings of a query in one index, loaded into memory.

use std::ops::Range;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::list::List;
use super::{ListLocation, TermInfos, TextIndex};
use crate::error::Result;
use crate::filter::RowMask;
use crate::index::cursor::corrupt;

/// The posting lists of a query's tokens, and all field lengths.
#[derive(Debug, Clone)]
pub struct Postings {
    n_rows: u32,
    texts: u32,
    tokens: u64,
    lengths: Lengths,
    /// A list per query token; `None` if the token does not occur.
    pub(super) lists: Vec<Option<List>>,
    /// The rows that match the query's prefix, if it has one.
    pub(super) prefix_matches: Option<RowMask>,
}

/// The token count of each row.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Lengths {
    width: u8,
    bytes: Bytes,
}

impl Lengths {
    pub(super) fn new(index: &TextIndex, bytes: Bytes) -> Self {
        Self {
            width: index.width,
            bytes,
        }
    }

    pub(super) fn none() -> Self {
        Self {
            width: 1,
            bytes: Bytes::new(),
        }
    }

    #[inline]
    pub(super) fn get(&self, row: u32) -> u32 {
        let index = row as usize;
        match self.width {
            1 => self.bytes.get(index).copied().map_or(0, u32::from),
            2 => {
                let pairs = self.bytes.as_chunks::<2>().0;
                let pair = pairs.get(index).copied();
                pair.map_or(0, |pair| u32::from(u16::from_le_bytes(pair)))
            }
            _ => {
                let quads = self.bytes.as_chunks::<4>().0;
                quads.get(index).copied().map_or(0, u32::from_le_bytes)
            }
        }
    }
}

/// BM25 corpus statistics over all live rows.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Corpus {
    /// The number of rows with at least one token.
    pub texts: u64,
    /// The total token count.
    pub tokens: u64,
    /// The document frequency of each query token.
    pub having: Vec<u64>,
}

impl Corpus {
    /// Adds the statistics of another part.
    pub fn add(&mut self, other: &Self) {
        self.texts += other.texts;
        self.tokens += other.tokens;
        let n_tokens = self.having.len().max(other.having.len());
        self.having.resize(n_tokens, 0);
        for (total, other) in self.having.iter_mut().zip(&other.having) {
            *total += other;
        }
    }
}

impl Postings {
    /// Creates empty postings, for rows without text.
    pub fn none(n_rows: u32) -> Self {
        Self {
            n_rows,
            texts: 0,
            tokens: 0,
            lengths: Lengths::none(),
            lists: Vec::new(),
            prefix_matches: None,
        }
    }

    /// Opens the located lists. `lists` holds the ranges from [`TermInfos::lists`] with their bytes. Errors: `Corrupted`.
    pub fn open(
        index: &TextIndex,
        term_infos: TermInfos,
        lists: &[(Range<u64>, Bytes)],
        lengths: Bytes,
    ) -> Result<Self> {
        let n_rows = index.n_rows;
        let lengths = Lengths::new(index, lengths);
        let open_list = |count: u32, location: ListLocation| match location {
            ListLocation::Inline(bytes) => {
                List::open_inline(bytes, count, n_rows, |row| lengths.get(row))
            }
            ListLocation::Stored(range) => {
                let position =
                    lists.partition_point(|(loaded_range, _)| loaded_range.start < range.start);
                let loaded_list = lists
                    .get(position)
                    .filter(|(loaded_range, _)| *loaded_range == range);
                let (_, bytes) =
                    loaded_list.ok_or_else(|| corrupt("list of a token", "bytes", "none"))?;
                List::open_stored(bytes.clone(), count, n_rows)
            }
        };
        let mut token_lists = Vec::with_capacity(term_infos.tokens.len());
        for token in term_infos.tokens {
            let list = token.map(|(count, location)| open_list(count, location));
            token_lists.push(list.transpose()?);
        }
        let prefix_matches = match term_infos.prefix_matches {
            None => None,
            Some(locations) => {
                let mut rows = RowMask::none(n_rows as usize);
                for (count, location) in locations {
                    open_list(count, location)?
                        .each_posting(|row, _| rows.set(row as usize, true))?;
                }
                Some(rows)
            }
        };
        Ok(Self {
            n_rows,
            texts: index.texts,
            tokens: index.tokens,
            lengths,
            lists: token_lists,
            prefix_matches,
        })
    }

    /// Whether any row has text.
    pub fn has_text(&self) -> bool {
        self.texts > 0
    }

    /// The segment's row count.
    pub fn n_rows(&self) -> usize {
        self.n_rows as usize
    }

    /// The token count of a row.
    #[inline]
    pub fn length(&self, row: u32) -> u32 {
        self.lengths.get(row)
    }

    /// Estimated bytes that [`Self::count`] scans; 0 if all rows are live.
    pub fn bytes_to_count(&self, live: &RowMask) -> u64 {
        let n_dead = self.n_rows().saturating_sub(live.count()) as u64;
        let list_lengths = self
            .lists
            .iter()
            .flatten()
            .map(|list| u64::from(list.count));
        match n_dead {
            0 => 0,
            // The deleted rows' bitmap and lengths, plus the lists.
            _ => self.n_rows() as u64 / 8 + 4 * n_dead + 2 * list_lengths.sum::<u64>(),
        }
    }

    /// Computes corpus statistics over the live rows. Errors: `Corrupted`.
    pub fn count(&self, live: &RowMask) -> Result<Corpus> {
        let mut corpus = Corpus {
            texts: self.texts.into(),
            tokens: self.tokens,
            having: Vec::with_capacity(self.lists.len()),
        };
        let dead_rows = (live.count() < self.n_rows()).then(|| {
            let mut dead_rows = live.clone();
            dead_rows.not();
            dead_rows
        });
        for row in dead_rows.iter().flat_map(RowMask::iter) {
            let length = self.length(row as u32);
            corpus.texts = corpus.texts.saturating_sub(u64::from(length > 0));
            corpus.tokens = corpus.tokens.saturating_sub(u64::from(length));
        }
        for list in &self.lists {
            let doc_freq = list.as_ref().map_or(0, |list| u64::from(list.count));
            let n_dead = match list.as_ref().zip(dead_rows.as_ref()) {
                Some((list, dead_rows)) => list.count_in(dead_rows)?,
                None => 0,
            };
            corpus.having.push(doc_freq.saturating_sub(n_dead));
        }
        Ok(corpus)
    }

    /// Like [`Self::count`], and then 1 if a live row matches the prefix, or else 0. Errors: `Corrupted`.
    pub fn count_with_prefix(&self, live: &RowMask) -> Result<Corpus> {
        let mut corpus = self.count(live)?;
        let has_match = |rows: &RowMask| rows.iter().any(|row| live.contains(row));
        corpus
            .having
            .extend(self.prefix_matches.as_ref().map(has_match).map(u64::from));
        Ok(corpus)
    }

    /// Whether `row` contains the query token at index `token`. Errors: `Corrupted`.
    pub fn has(&self, token: usize, row: u32) -> Result<bool> {
        match self.lists.get(token) {
            Some(Some(list)) => list.has(row),
            _ => Ok(false),
        }
    }

    /// Estimated bytes that [`Self::matching`] reads and writes.
    pub fn bytes_to_match(&self) -> u64 {
        let counts = self
            .lists
            .iter()
            .flatten()
            .map(|list| u64::from(list.count));
        self.lists.len().max(1) as u64 * u64::from(self.n_rows) / 8 + counts.sum::<u64>()
    }

    /// The rows that match every token and the prefix if `requires_all` is set, otherwise any of them. Errors: `Corrupted`.
    pub fn matching(&self, requires_all: bool) -> Result<RowMask> {
        let n_rows = self.n_rows();
        let mut matches: Option<RowMask> = None;
        let mut add_rows = |rows: RowMask| match &mut matches {
            None => matches = Some(rows),
            Some(matches) if requires_all => matches.and(&rows),
            Some(matches) => matches.or(&rows),
        };
        for list in &self.lists {
            let mut words = vec![0_u64; n_rows.div_ceil(64)];
            if let Some(list) = list {
                list.each_posting(|row, _| {
                    if let Some(word) = words.get_mut(row as usize / 64) {
                        *word |= 1 << (row % 64);
                    }
                })?;
            }
            add_rows(RowMask::from_words(words, n_rows));
        }
        if let Some(prefix_matches) = &self.prefix_matches {
            add_rows(prefix_matches.clone());
        }
        Ok(matches.unwrap_or_else(|| RowMask::none(n_rows)))
    }
}
