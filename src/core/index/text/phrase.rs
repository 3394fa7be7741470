//! Finds the rows that have a phrase, by the posting lists and positions of its tokens.

use std::ops::Range;

use bytes::Bytes;

use super::list::List;
use super::positions::PositionCursor;
use super::{ListLocation, TextIndex};
use crate::error::Result;
use crate::error::cancellation::checkpoint;
use crate::filter::{Phrase, RowMask};
use crate::index::cursor::corrupt;
use crate::index::dictionary::KeyRange;

/// Bytes of an entry of the section of offsets.
pub(super) const OFFSET_BYTES: u64 = 4;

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
    count: u32,
    list: ListLocation,
    pub(super) positions: Range<u64>,
}

/// The tokens of a phrase in one index.
#[derive(Debug, Clone)]
pub struct PhraseTokens {
    n_rows: u32,
    tokens: Vec<LocatedToken>,
    /// The tokens that begin with the phrase's prefix, if it has one.
    completions: Vec<LocatedToken>,
}

impl TextIndex {
    /// Whether the index can match phrases.
    pub fn has_positions(&self) -> bool {
        self.positions.is_some()
    }

    /// Like [`Self::blocks`], with the offsets of the positions of those blocks.
    pub fn phrase_blocks(&self, tokens: &[Box<str>], prefix: Option<&str>) -> Vec<Range<u64>> {
        let blocks = self.query_blocks(tokens, prefix).into_iter();
        blocks
            .flat_map(|block| self.located_block_ranges(block))
            .collect()
    }

    /// The ranges that [`Self::locate`] needs for a block.
    pub(super) fn located_block_ranges(&self, block: usize) -> [Range<u64>; 2] {
        let start = self
            .positions
            .as_ref()
            .map_or(0, |sections| sections.offsets.start);
        let ordinals = self.dictionary.ordinals(block);
        let offset = |ordinal: u32| start + OFFSET_BYTES * u64::from(ordinal);
        [
            self.dictionary.range(block),
            offset(ordinals.start)..offset(ordinals.end) + OFFSET_BYTES,
        ]
    }

    /// Looks up the sorted `tokens` and the `prefix` of a phrase; `None` if no row can have it. `blocks` holds the ranges from
    /// [`Self::phrase_blocks`] with their bytes. Errors: `Corrupted`.
    pub fn find_phrase(
        &self,
        tokens: &[Box<str>],
        prefix: Option<&str>,
        blocks: &[(Range<u64>, Bytes)],
    ) -> Result<Option<PhraseTokens>> {
        let locate = |keys: KeyRange, out: &mut Vec<LocatedToken>| {
            let mut numbers = self.dictionary.blocks(&keys);
            numbers
                .try_for_each(|block| self.locate(block, &keys, blocks, |_, token| out.push(token)))
        };
        let (mut located_tokens, mut completions) = (Vec::new(), Vec::new());
        for token in tokens {
            locate(KeyRange::only(token.as_bytes()), &mut located_tokens)?;
        }
        if let Some(prefix) = prefix {
            locate(KeyRange::prefix(prefix.as_bytes()), &mut completions)?;
        }
        let is_complete =
            located_tokens.len() == tokens.len() && prefix.is_none() == completions.is_empty();
        Ok(is_complete.then_some(PhraseTokens {
            n_rows: self.n_rows,
            tokens: located_tokens,
            completions,
        }))
    }

    /// Calls `visit` with the tokens of a block that are within `keys`.
    pub(super) fn locate(
        &self,
        block: usize,
        keys: &KeyRange,
        blocks: &[(Range<u64>, Bytes)],
        mut visit: impl FnMut(&[u8], LocatedToken),
    ) -> Result<()> {
        let invalid = || {
            corrupt(
                "offsets of positions",
                "ascending ones within their section",
                "others",
            )
        };
        let section = &self.positions.as_ref().ok_or_else(invalid)?.positions;
        let [_, offset_range] = self.located_block_ranges(block);
        let (_, offsets) = blocks
            .iter()
            .find(|(range, _)| *range == offset_range)
            .ok_or_else(invalid)?;
        let first_ordinal = self.dictionary.ordinals(block).start;
        let offset = |ordinal: u32| {
            let offset = offsets
                .as_chunks()
                .0
                .get((ordinal - first_ordinal) as usize)?;
            Some(section.start + u64::from(u32::from_le_bytes(*offset)))
        };
        let mut is_valid = true;
        self.walk(
            block,
            keys,
            blocks,
            |key, ordinal, (count, list)| match offset(ordinal).zip(offset(ordinal + 1)) {
                Some((start, end)) if start < end && end <= section.end => {
                    visit(
                        key,
                        LocatedToken {
                            count,
                            list,
                            positions: start..end,
                        },
                    );
                }
                _ => is_valid = false,
            },
        )?;
        is_valid.then_some(()).ok_or_else(invalid)
    }
}

impl LocatedToken {
    /// Opens a cursor; `stored_list` returns the bytes of a range.
    pub(super) fn cursor<'a>(
        &self,
        n_rows: u32,
        stored_list: impl FnOnce(&Range<u64>) -> Result<Bytes>,
        positions: &'a [u8],
    ) -> Result<PositionCursor<'a>> {
        let list = match &self.list {
            // Lengths only bound scores.
            ListLocation::Inline(bytes) => {
                List::open_inline(bytes.clone(), self.count, n_rows, |_| 0)?
            }
            ListLocation::Stored(range) => {
                List::open_stored(stored_list(range)?, self.count, n_rows)?
            }
        };
        PositionCursor::new(list, positions)
    }
}

impl PhraseTokens {
    /// The file ranges of the stored lists and of the tokens' positions, sorted and distinct.
    pub fn pieces(&self) -> Vec<Range<u64>> {
        let all_tokens = self.tokens.iter().chain(&self.completions);
        let lists = all_tokens.filter_map(|token| match &token.list {
            ListLocation::Inline(_) => None,
            ListLocation::Stored(range) => Some(range),
        });
        let positions = self.tokens.iter().map(|token| &token.positions);
        let mut ranges: Vec<Range<u64>> = lists.chain(positions).cloned().collect();
        ranges.sort_unstable_by_key(|range| range.start);
        ranges.dedup();
        ranges
    }

    /// The file range of the positions of all completions, which are neighbours; empty without a prefix.
    pub fn completion_positions(&self) -> Range<u64> {
        let ends = self.completions.first().zip(self.completions.last());
        ends.map_or(0..0, |(first, last)| {
            first.positions.start..last.positions.end
        })
    }

    /// The rows that have the phrase, given the ranges of [`Self::pieces`] with their bytes, and the bytes of
    /// [`Self::completion_positions`]. Errors: `Corrupted`.
    pub fn matching(
        &self,
        phrase: &Phrase,
        pieces: &[(Range<u64>, Bytes)],
        completion_positions: &[u8],
    ) -> Result<RowMask> {
        let mut matches = RowMask::none(self.n_rows as usize);
        let completions = self.completions_by_row(pieces, completion_positions)?;
        if self.tokens.is_empty() {
            completions
                .iter()
                .for_each(|(row, _)| matches.set(*row as usize, true));
            return Ok(matches);
        }
        let (mut later_completions, mut positions) =
            (&completions[..], vec![Vec::new(); self.tokens.len() + 1]);
        self.each_common_row(pieces, |row, cursors| {
            positions.iter_mut().for_each(Vec::clear);
            for (cursor, positions) in cursors.iter_mut().zip(&mut positions) {
                cursor.each_occurrence(|occurrence| positions.push(occurrence.position))?;
            }
            while let [(next_row, position), rest @ ..] = later_completions
                && *next_row == row
                && let Some(positions) = positions.last_mut()
            {
                positions.push(*position);
                later_completions = rest;
            }
            matches.set(row as usize, phrase.occurs(&mut positions));
            Ok(())
        })?;
        Ok(matches)
    }

    /// The rows and positions of the completions, sorted, in the rows that have all tokens.
    fn completions_by_row(
        &self,
        pieces: &[(Range<u64>, Bytes)],
        bytes: &[u8],
    ) -> Result<Vec<(u32, usize)>> {
        if self.completions.is_empty() {
            return Ok(Vec::new());
        }
        let mut candidates = RowMask::none(self.n_rows as usize);
        self.each_common_row(pieces, |row, _| {
            candidates.set(row as usize, true);
            Ok(())
        })?;
        let (start, mut pairs) = (self.completion_positions().start, Vec::new());
        for token in &self.completions {
            checkpoint();
            let offset = |offset: u64| offset.saturating_sub(start) as usize;
            let own_bytes = bytes.get(offset(token.positions.start)..offset(token.positions.end));
            let stored_list = |range: &Range<u64>| find_piece(pieces, range).cloned();
            let mut cursor =
                token.cursor(self.n_rows, stored_list, own_bytes.unwrap_or_default())?;
            let mut next_row = 0;
            while let Some(row) = cursor.seek(next_row)? {
                if self.tokens.is_empty() || candidates.contains(row as usize) {
                    cursor.each_occurrence(|occurrence| pairs.push((row, occurrence.position)))?;
                }
                next_row = row + 1;
            }
        }
        pairs.sort_unstable();
        Ok(pairs)
    }

    /// Calls `visit` for each row that has all tokens, with their cursors at that row.
    fn each_common_row(
        &self,
        pieces: &[(Range<u64>, Bytes)],
        mut visit: impl FnMut(u32, &mut [PositionCursor<'_>]) -> Result<()>,
    ) -> Result<()> {
        let stored_list = |range: &Range<u64>| find_piece(pieces, range).cloned();
        let cursors = (self.tokens.iter()).map(|token| {
            token.cursor(
                self.n_rows,
                stored_list,
                find_piece(pieces, &token.positions)?,
            )
        });
        let mut cursors: Vec<PositionCursor<'_>> = cursors.collect::<Result<_>>()?;
        let mut rarest_first: Vec<usize> = (0..cursors.len()).collect();
        rarest_first.sort_by_key(|index| cursors.get(*index).map(PositionCursor::n_rows));
        let mut row = 0;
        'rows: while !cursors.is_empty() {
            for (rank, index) in rarest_first.iter().enumerate() {
                let next_row = cursors.get_mut(*index).map(|cursor| cursor.seek(row));
                let Some(next_row) = next_row.transpose()?.flatten() else {
                    return Ok(());
                };
                if std::mem::replace(&mut row, next_row) < next_row && rank > 0 {
                    continue 'rows;
                }
            }
            visit(row, &mut cursors)?;
            row += 1;
        }
        Ok(())
    }
}

fn find_piece<'a>(pieces: &'a [(Range<u64>, Bytes)], range: &Range<u64>) -> Result<&'a Bytes> {
    let position = pieces.partition_point(|(other, _)| other.start < range.start);
    let piece = pieces.get(position).filter(|(other, _)| other == range);
    piece
        .map(|(_, bytes)| bytes)
        .ok_or_else(|| corrupt("list of a token", "bytes", "none"))
}
