//! Looks up terms in the dictionary, with the locations of their posting lists and positions.

use std::ops::Range;

use bytes::Bytes;

use super::list::List;
use super::occurrences::{Occurrences, OpenToken};
use super::postings::{Corpus, Lengths};
use super::{ListLocation, TextDetail, TextIndex};
use crate::error::Result;
use crate::index::cursor::corrupt;
use crate::index::dictionary::KeyRange;
use crate::types::{Analysis, AttrId};

/// Bytes of an entry of the section of offsets.
pub(super) const OFFSET_BYTES: u64 = 4;

/// A token, or all tokens that begin with a prefix.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Term {
    /// The token or the prefix.
    pub text: Box<str>,
    /// Whether it is a prefix.
    pub is_prefix: bool,
}

/// The terms to look up in one attribute.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FieldTerms {
    /// The attribute.
    pub attr: AttrId,
    /// The analyzer settings.
    pub analysis: Analysis,
    /// The distinct terms.
    pub terms: Vec<Term>,
}

impl Term {
    /// The terms of some tokens, and then that of a prefix.
    pub fn all(tokens: &[Box<str>], prefix: Option<&str>) -> Vec<Self> {
        let tokens = tokens.iter().map(|token| (token.clone(), false));
        let terms = tokens.chain(prefix.map(|prefix| (prefix.into(), true)));
        terms
            .map(|(text, is_prefix)| Self { text, is_prefix })
            .collect()
    }

    fn keys(&self) -> KeyRange {
        match self.is_prefix {
            true => KeyRange::prefix(self.text.as_bytes()),
            false => KeyRange::only(self.text.as_bytes()),
        }
    }
}

/// The file ranges of the positions of a text index.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct PositionSections {
    pub(super) positions: Range<u64>,
    /// For each token in the dictionary's order, where its positions start; then where the last ones end.
    pub(super) offsets: Range<u64>,
}

/// The locations of a token's rows and positions.
#[derive(Debug, Clone)]
pub(super) struct LocatedToken {
    ordinal: u32,
    count: u32,
    list: ListLocation,
    positions: Option<Range<u64>>,
}

impl LocatedToken {
    fn stored_list(&self) -> Option<&Range<u64>> {
        match &self.list {
            ListLocation::Inline(_) => None,
            ListLocation::Stored(range) => Some(range),
        }
    }

    /// Opens its list; `read` returns the bytes of a range. Errors: `Corrupted`; from `read`.
    pub(super) fn open(
        self,
        n_rows: u32,
        read: impl Fn(&Range<u64>) -> Result<Bytes>,
    ) -> Result<OpenToken> {
        let list = match self.list {
            // Lengths only bound scores.
            ListLocation::Inline(bytes) => List::open_inline(bytes, self.count, n_rows, |_| 0)?,
            ListLocation::Stored(range) => List::open_stored(read(&range)?, self.count, n_rows)?,
        };
        Ok(OpenToken {
            ordinal: self.ordinal,
            list,
            positions: self.positions.as_ref().map(read).transpose()?,
        })
    }
}

/// The tokens of some terms in one index.
#[derive(Debug, Clone)]
pub struct LocatedTerms(Vec<Vec<LocatedToken>>);

impl TextIndex {
    /// Whether the index can match phrases.
    pub fn has_positions(&self) -> bool {
        self.positions.is_some()
    }

    /// The sections that serve a lookup of this detail.
    fn position_sections(&self, detail: TextDetail) -> Option<&PositionSections> {
        self.positions
            .as_ref()
            .filter(|_| detail == TextDetail::Positions)
    }

    /// The distinct ranges that a lookup of `terms` needs: dictionary blocks, and for positions their offsets.
    pub fn term_blocks(&self, terms: &[Term], detail: TextDetail) -> Vec<Range<u64>> {
        let mut blocks: Vec<usize> = terms
            .iter()
            .flat_map(|term| self.dictionary.blocks(&term.keys()))
            .collect();
        blocks.sort_unstable();
        blocks.dedup();
        blocks
            .into_iter()
            .flat_map(|block| self.block_ranges(block, detail))
            .collect()
    }

    /// The ranges that [`Self::locate`] needs for a block.
    pub(super) fn block_ranges(
        &self,
        block: usize,
        detail: TextDetail,
    ) -> impl Iterator<Item = Range<u64>> {
        let offsets = self
            .position_sections(detail)
            .map(|sections| self.offset_range(sections, block));
        std::iter::once(self.dictionary.range(block)).chain(offsets)
    }

    fn offset_range(&self, sections: &PositionSections, block: usize) -> Range<u64> {
        let ordinals = self.dictionary.ordinals(block);
        let offset = |ordinal: u32| sections.offsets.start + OFFSET_BYTES * u64::from(ordinal);
        offset(ordinals.start)..offset(ordinals.end) + OFFSET_BYTES
    }

    /// Counts the rows that have each term, deleted ones too; for a prefix, those of its first token. `blocks` holds the ranges
    /// from [`Self::term_blocks`] with their bytes. Errors: `Corrupted`.
    pub fn count(&self, terms: &[Term], blocks: &[(Range<u64>, Bytes)]) -> Result<Corpus> {
        let mut having = Vec::with_capacity(terms.len());
        for keys in terms.iter().map(Term::keys) {
            let (mut count, mut numbers) = (0, self.dictionary.blocks(&keys));
            while count == 0
                && let Some(block) = numbers.next()
            {
                let bytes = self.block_bytes(block, blocks)?;
                self.dictionary.walk_in(block, &keys, bytes, |_, entry| {
                    count = entry.count;
                    Ok(false)
                })?;
            }
            having.push(count.into());
        }
        Ok(Corpus {
            texts: self.texts.into(),
            tokens: self.tokens,
            having,
        })
    }

    /// Looks up terms. `blocks` is as for [`Self::count`]. Errors: `Corrupted`.
    pub fn find_terms(
        &self,
        terms: &[Term],
        detail: TextDetail,
        blocks: &[(Range<u64>, Bytes)],
    ) -> Result<LocatedTerms> {
        let find = |keys: KeyRange| {
            let mut tokens = Vec::new();
            for block in self.dictionary.blocks(&keys) {
                self.locate(block, &keys, detail, blocks, |_, token| tokens.push(token))?;
            }
            Ok(tokens)
        };
        terms
            .iter()
            .map(Term::keys)
            .map(find)
            .collect::<Result<_>>()
            .map(LocatedTerms)
    }

    /// Calls `visit` with the tokens of a block that are within `keys`.
    pub(super) fn locate(
        &self,
        block: usize,
        keys: &KeyRange,
        detail: TextDetail,
        blocks: &[(Range<u64>, Bytes)],
        mut visit: impl FnMut(&[u8], LocatedToken),
    ) -> Result<()> {
        let sections = self.position_sections(detail);
        let offset_range = sections.map(|sections| self.offset_range(sections, block));
        let offsets = blocks
            .iter()
            .find(|(range, _)| Some(range) == offset_range.as_ref());
        let offsets = offsets.map_or(&[][..], |(_, bytes)| bytes.as_chunks().0);
        let first_ordinal = self.dictionary.ordinals(block).start;
        let positions_of = |ordinal: u32| {
            let section = &sections?.positions;
            let offset = |ordinal: u32| {
                let offset = offsets.get((ordinal - first_ordinal) as usize)?;
                Some(section.start + u64::from(u32::from_le_bytes(*offset)))
            };
            Some(offset(ordinal)?..offset(ordinal + 1)?)
                .filter(|range| !range.is_empty() && range.end <= section.end)
        };
        let mut is_valid = true;
        self.walk(block, keys, blocks, |key, ordinal, (count, list)| {
            let positions = positions_of(ordinal);
            is_valid &= positions.is_some() == sections.is_some();
            visit(
                key,
                LocatedToken {
                    ordinal,
                    count,
                    list,
                    positions,
                },
            );
        })?;
        is_valid.then_some(()).ok_or_else(|| {
            corrupt(
                "offsets of positions",
                "ascending ones within their section",
                "others",
            )
        })
    }
}

impl LocatedTerms {
    /// Whether the index has every term.
    pub fn is_complete(&self) -> bool {
        self.0.iter().all(|tokens| !tokens.is_empty())
    }

    /// The file ranges of the terms of one token, which other queries read with the same bounds; sorted and distinct.
    pub fn pieces(&self) -> Vec<Range<u64>> {
        self.ranges(|n_tokens| n_tokens == 1)
    }

    /// The file ranges of the terms of several tokens, which are neighbours; sorted and distinct.
    pub fn spans(&self) -> Vec<Range<u64>> {
        self.ranges(|n_tokens| n_tokens > 1)
    }

    fn ranges(&self, keep: impl Fn(usize) -> bool) -> Vec<Range<u64>> {
        let terms = self.0.iter().filter(|tokens| keep(tokens.len()));
        let mut ranges: Vec<Range<u64>> = terms.flat_map(|tokens| term_ranges(tokens)).collect();
        ranges.sort_unstable_by_key(|range| (range.start, range.end));
        ranges.dedup();
        ranges
    }

    /// Opens the lists. `loaded` holds the ranges of [`Self::pieces`] and [`Self::spans`] with their bytes, and `lengths` those of
    /// [`TextIndex::lengths`]. Errors: `Corrupted`.
    pub fn open(
        self,
        index: &TextIndex,
        mut loaded: Vec<(Range<u64>, Bytes)>,
        lengths: Bytes,
    ) -> Result<Occurrences> {
        loaded.sort_unstable_by_key(|(range, _)| (range.start, range.end));
        let find = |range: Range<u64>| {
            let position = loaded.binary_search_by_key(&(range.start, range.end), |(range, _)| {
                (range.start, range.end)
            });
            loaded.get(position.ok()?)
        };
        let open_term = |tokens: Vec<LocatedToken>| {
            let own_ranges: Vec<_> = term_ranges(&tokens).filter_map(find).collect();
            let read = |range: &Range<u64>| {
                let slices = own_ranges.iter().filter_map(|(outer, bytes)| {
                    let (start, end) = (
                        range.start.checked_sub(outer.start)?,
                        range.end.checked_sub(outer.start)?,
                    );
                    Some(bytes.slice_ref(bytes.get(start as usize..end as usize)?))
                });
                { slices }
                    .next()
                    .ok_or_else(|| corrupt("list of a token", "bytes", "none"))
            };
            tokens
                .into_iter()
                .map(|token| token.open(index.n_rows, read))
                .collect()
        };
        Ok(Occurrences {
            n_rows: index.n_rows,
            lengths: Lengths::new(index, lengths),
            terms: self.0.into_iter().map(open_term).collect::<Result<_>>()?,
        })
    }
}

/// The range of the stored lists of neighbouring tokens, and that of their positions.
fn term_ranges(tokens: &[LocatedToken]) -> impl Iterator<Item = Range<u64>> + use<> {
    let join = |all: Range<u64>, next: Range<u64>| all.start.min(next.start)..all.end.max(next.end);
    let lists = tokens
        .iter()
        .filter_map(|token| token.stored_list().cloned());
    let positions = tokens.iter().filter_map(|token| token.positions.clone());
    lists.reduce(join).into_iter().chain(positions.reduce(join))
}
