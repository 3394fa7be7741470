//! The full-text inverted index: posting lists with term frequencies, their positions, and each row's field length.
//!
//! Owns: list encoding, building, verification, scoring and top-k search. Tokens use the ordinary term dictionary with their
//! own list format. A search loads whole lists up front, then runs without waiting for IO.
//!
//! Must not know: IO, the set of segments, tokenization. Read `list.rs` first, then `postings.rs` and `search.rs`. Format:
//! `docs/format/text.md`.

mod build;
mod cursor;
mod list;
mod memory;
mod occurrences;
mod positions;
mod postings;
mod score;
mod search;
mod sums;
mod terms;
#[cfg(test)]
mod tests;
mod verify;

use std::ops::Range;

use bytes::Bytes;

pub use build::{TextDetail, TextDraft, build_text};
pub use cursor::Addend;
pub use memory::TextInMemory;
pub use occurrences::Occurrences;
pub use postings::{Corpus, Postings};
pub use score::Scorer;
pub use search::near_best;
pub use terms::{FieldTerms, LocatedTerms, Term};
pub use verify::{verify_positions, verify_text};

use self::terms::{OFFSET_BYTES, PositionSections};
use super::cursor::{Reader, corrupt, put_varint};
use super::dictionary::{self, Dictionary, KeyRange};
use super::postings::ListForm;
use crate::error::Result;

/// A section of the index file that belongs to a text index.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum TextSection {
    /// Sorted tokens.
    Dictionary,
    /// Posting lists.
    Lists,
    /// The token count of each row.
    Lengths,
    /// The positions of each token. Older indexes lack them.
    Positions,
    /// The start of those of each token.
    Offsets,
}

impl TextSection {
    /// The section name.
    pub fn name(self) -> &'static str {
        match self {
            Self::Dictionary => "dictionary",
            Self::Lists => "lists",
            Self::Lengths => "lengths",
            Self::Positions => "positions",
            Self::Offsets => "offsets",
        }
    }
}

/// The directory of the text index of one attribute in one segment.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TextIndex {
    n_rows: u32,
    /// The number of rows with at least one token, and the total token count.
    texts: u32,
    tokens: u64,
    /// Bytes per field length: 1, 2 or 4.
    width: u8,
    lengths: Range<u64>,
    dictionary: Dictionary,
    positions: Option<PositionSections>,
}

/// The location of a posting list; short ones are inline.
#[derive(Debug, Clone, PartialEq, Eq)]
enum ListLocation {
    Inline(Bytes),
    Stored(Range<u64>),
}

/// The posting list locations of a query's tokens.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct TermInfos {
    /// The document frequency and list location of each query token.
    tokens: Vec<Option<(u32, ListLocation)>>,
    /// The same for every token that matches the prefix.
    prefix_matches: Option<Vec<(u32, ListLocation)>>,
}

impl TermInfos {
    /// The file ranges of the lists to read, sorted and distinct.
    pub fn lists(&self) -> Vec<Range<u64>> {
        let prefix_matches = self.prefix_matches.iter().flatten();
        let term_infos = self.tokens.iter().flatten().chain(prefix_matches);
        let list_ranges = term_infos.filter_map(|(_, location)| match location {
            ListLocation::Inline(_) => None,
            ListLocation::Stored(range) => Some(range.clone()),
        });
        let mut ranges: Vec<Range<u64>> = list_ranges.collect();
        ranges.sort_unstable_by_key(|range| range.start);
        ranges.dedup();
        ranges
    }
}

impl TextIndex {
    /// The segment's row count.
    pub fn n_rows(&self) -> usize {
        self.n_rows as usize
    }

    /// The number of distinct tokens.
    pub fn n_tokens(&self) -> u32 {
        self.dictionary.n_values()
    }

    /// The file range of the field lengths.
    pub fn lengths(&self) -> Range<u64> {
        self.lengths.clone()
    }

    /// The distinct dictionary blocks that may contain the sorted `tokens` or match `prefix`.
    pub fn blocks(&self, tokens: &[Box<str>], prefix: Option<&str>) -> Vec<Range<u64>> {
        let blocks = self.query_blocks(tokens, prefix).into_iter();
        blocks.map(|block| self.dictionary.range(block)).collect()
    }

    fn query_blocks(&self, tokens: &[Box<str>], prefix: Option<&str>) -> Vec<usize> {
        let token_blocks = tokens
            .iter()
            .filter_map(|token| self.dictionary.block_for_key(token.as_bytes()));
        let prefix_blocks = prefix.map(|prefix| KeyRange::prefix(prefix.as_bytes()));
        let prefix_blocks = prefix_blocks.map(|keys| self.dictionary.blocks(&keys));
        let mut blocks: Vec<usize> = token_blocks
            .chain(prefix_blocks.into_iter().flatten())
            .collect();
        blocks.sort_unstable();
        blocks.dedup();
        blocks
    }

    /// Looks up the sorted `tokens` and `prefix`. `blocks` holds the ranges from [`Self::blocks`] with their bytes.
    /// Errors: `Corrupted`.
    pub fn find(
        &self,
        tokens: &[Box<str>],
        prefix: Option<&str>,
        blocks: &[(Range<u64>, Bytes)],
    ) -> Result<TermInfos> {
        let mut term_infos = TermInfos::default();
        for token in tokens {
            let key = token.as_bytes();
            let mut location = None;
            if let Some(block) = self.dictionary.block_for_key(key) {
                self.walk(block, &KeyRange::only(key), blocks, |_, _, term_info| {
                    location = Some(term_info)
                })?;
            }
            term_infos.tokens.push(location);
        }
        if let Some(prefix) = prefix {
            let keys = KeyRange::prefix(prefix.as_bytes());
            let mut prefix_matches = Vec::new();
            for block in self.dictionary.blocks(&keys) {
                self.walk(block, &keys, blocks, |_, _, term_info| {
                    prefix_matches.push(term_info)
                })?;
            }
            term_infos.prefix_matches = Some(prefix_matches);
        }
        Ok(term_infos)
    }

    /// The distinct dictionary blocks that may contain a token with one of the ascending `prefixes`.
    pub fn blocks_with_prefixes(&self, prefixes: &[String]) -> Vec<Range<u64>> {
        let mut blocks: Vec<usize> = Vec::new();
        for prefix in prefixes.iter().map(String::as_bytes) {
            let next_block = blocks.last().map_or(0, |block| block + 1);
            if next_block == 0
                || self
                    .dictionary
                    .separator(next_block)
                    .is_some_and(|next| !is_before(prefix, next))
            {
                let own_blocks = self.dictionary.blocks(&KeyRange::prefix(prefix));
                blocks.extend(own_blocks.filter(|block| *block >= next_block));
            }
        }
        blocks
            .into_iter()
            .map(|block| self.dictionary.range(block))
            .collect()
    }

    /// Lists the tokens that pass `keep` and start with one of `prefixes`, which are ascending and no prefixes of each other.
    /// `blocks` holds the ranges from [`Self::blocks_with_prefixes`] with their bytes. Errors: `Corrupted`.
    pub fn terms(
        &self,
        prefixes: &[String],
        blocks: &[(Range<u64>, Bytes)],
        keep: impl Fn(&str) -> bool,
    ) -> Result<Vec<Box<str>>> {
        // The first key after the last prefix that was looked up. Most prefixes have no token, and many lie before that key.
        let (mut terms, mut next_key) = (Vec::new(), Vec::new());
        for prefix in prefixes.iter().map(String::as_bytes) {
            if is_before(prefix, &next_key) {
                continue;
            }
            let from_prefix = KeyRange::starting_at(prefix);
            for block in self.dictionary.blocks(&KeyRange::prefix(prefix)) {
                let bytes = self.block_bytes(block, blocks)?;
                self.dictionary
                    .walk_in(block, &from_prefix, bytes, |key, _| {
                        if !key.starts_with(prefix) {
                            key.clone_into(&mut next_key);
                            return Ok(false);
                        }
                        let term = str::from_utf8(key).ok();
                        terms.extend(term.filter(|term| keep(term)).map(Box::from));
                        Ok(true)
                    })?;
            }
        }
        Ok(terms)
    }

    fn block_bytes<'a>(
        &self,
        block: usize,
        blocks: &'a [(Range<u64>, Bytes)],
    ) -> Result<&'a Bytes> {
        let range = self.dictionary.range(block);
        let loaded_block = blocks.iter().find(|(other, _)| *other == range);
        let (_, bytes) =
            loaded_block.ok_or_else(|| corrupt("block of tokens", "its bytes", "none"))?;
        Ok(bytes)
    }

    /// Calls `visit` with the key, the ordinal and the list of each entry of a block that is within `keys`.
    fn walk(
        &self,
        block: usize,
        keys: &KeyRange,
        blocks: &[(Range<u64>, Bytes)],
        mut visit: impl FnMut(&[u8], u32, (u32, ListLocation)),
    ) -> Result<()> {
        let bytes = self.block_bytes(block, blocks)?;
        self.dictionary.walk_in(block, keys, bytes, |key, entry| {
            if entry.count == 0 || entry.count > self.n_rows {
                return Err(corrupt("rows of a token", self.n_rows, entry.count));
            }
            let location = match entry.list {
                dictionary::List::Inline(list) => {
                    ListLocation::Inline(Bytes::copy_from_slice(list))
                }
                dictionary::List::Stored(ListForm::Varints, range) => ListLocation::Stored(range),
                dictionary::List::Stored(ListForm::Roaring, _) => {
                    return Err(corrupt("form of a list", "0", "1"));
                }
            };
            visit(key, entry.ordinal, (entry.count, location));
            Ok(true)
        })
    }

    /// Encodes the directory.
    pub fn encode(&self) -> Vec<u8> {
        let mut encoded_bytes = Vec::new();
        for number in [self.texts.into(), self.tokens, self.width.into()] {
            put_varint(&mut encoded_bytes, number);
        }
        self.dictionary.encode(&mut encoded_bytes);
        encoded_bytes
    }

    /// Decodes the directory for a segment of `n_rows` rows. `locate_section` locates the sections. Errors: `Corrupted`.
    pub fn decode(
        n_rows: u32,
        locate_section: impl Fn(TextSection) -> Result<Range<u64>>,
        bytes: &[u8],
    ) -> Result<Self> {
        let mut reader = Reader::new("directory of a text index", bytes);
        let (texts, tokens) = (reader.varint()?, reader.varint()?);
        if texts > u64::from(n_rows) || texts > tokens {
            return Err(corrupt("rows with text", n_rows, texts));
        }
        let width = reader.varint()?;
        let lengths = locate_section(TextSection::Lengths)?;
        let n_bytes = lengths.end - lengths.start;
        if !matches!(width, 1 | 2 | 4) || n_bytes != width * u64::from(n_rows) {
            return Err(corrupt("lengths of texts", n_rows, n_bytes));
        }
        let (entries, lists) = (
            locate_section(TextSection::Dictionary)?,
            locate_section(TextSection::Lists)?,
        );
        let dictionary = Dictionary::decode(&mut reader, entries, lists)?;
        reader.end()?;
        let positions = match locate_section(TextSection::Positions) {
            Ok(positions) => {
                let offsets = locate_section(TextSection::Offsets)?;
                let n_bytes = OFFSET_BYTES * (u64::from(dictionary.n_values()) + 1);
                if offsets.end - offsets.start != n_bytes {
                    return Err(corrupt(
                        "offsets of positions",
                        n_bytes,
                        offsets.end - offsets.start,
                    ));
                }
                Some(PositionSections { positions, offsets })
            }
            Err(_) => None,
        };
        Ok(Self {
            n_rows,
            // Bounded by the row count.
            texts: texts as u32,
            tokens,
            width: width as u8,
            lengths,
            dictionary,
            positions,
        })
    }

    /// Approximate memory usage in bytes.
    pub fn memory_bytes(&self) -> usize {
        size_of::<Self>() + self.dictionary.memory_bytes()
    }
}

/// Whether all keys with a prefix are below `key`.
fn is_before(prefix: &[u8], key: &[u8]) -> bool {
    prefix < key && !key.starts_with(prefix)
}
