//! The rows and positions of some terms in one index, loaded into memory, and the phrases that they form.

use bytes::Bytes;

use super::list::List;
use super::positions::PositionCursor;
use super::postings::Lengths;
use crate::error::Result;
use crate::error::cancellation::checkpoint;
use crate::filter::{Phrase, RowMask};
use crate::types::tokens::Occurrence;

/// A token's loaded posting list and positions.
#[derive(Debug, Clone)]
pub(super) struct OpenToken {
    pub(super) ordinal: u32,
    pub(super) list: List,
    pub(super) positions: Option<Bytes>,
}

impl OpenToken {
    /// Errors: `Corrupted`.
    pub(super) fn cursor(&self) -> Result<PositionCursor<'_>> {
        PositionCursor::new(&self.list, self.positions.as_deref())
    }
}

/// Terms, by the numbers that they had in their lookup.
#[derive(Debug, Clone)]
pub struct Occurrences {
    pub(super) n_rows: u32,
    pub(super) lengths: Lengths,
    pub(super) terms: Vec<Vec<OpenToken>>,
}

impl Occurrences {
    /// Creates those of rows without text.
    pub fn none(n_rows: u32) -> Self {
        Self {
            n_rows,
            lengths: Lengths::none(),
            terms: Vec::new(),
        }
    }

    fn tokens(&self, term: usize) -> &[OpenToken] {
        self.terms.get(term).map_or(&[], Vec::as_slice)
    }

    /// Whether the positions of all terms are known.
    pub fn has_positions(&self) -> bool {
        let mut first_tokens = self.terms.iter().filter_map(|tokens| tokens.first());
        first_tokens.all(|token| token.positions.is_some())
    }

    /// The token count of a row.
    #[inline]
    pub fn length(&self, row: u32) -> u32 {
        self.lengths.get(row)
    }

    /// The total length of a term's posting lists.
    pub fn n_postings(&self, term: usize) -> u64 {
        self.tokens(term)
            .iter()
            .map(|token| u64::from(token.list.count))
            .sum()
    }

    /// The total length of all posting lists.
    pub fn total_postings(&self) -> u64 {
        (0..self.terms.len())
            .map(|term| self.n_postings(term))
            .sum()
    }

    /// Adds those of `candidates` that have a term to `matches`. Errors: `Corrupted`.
    pub fn add_rows(&self, term: usize, candidates: &RowMask, matches: &mut RowMask) -> Result<()> {
        self.tokens(term).iter().try_for_each(|token| {
            checkpoint();
            token
                .list
                .each_row_in(candidates, |row| matches.set(row as usize, true))
        })
    }

    /// Calls `visit` with each occurrence of a term in the ascending `rows`, and the index of its row. Without positions, each
    /// occurrence gets one that is far from the start and from all others. Errors: `Corrupted`.
    pub fn each_in(
        &self,
        term: usize,
        rows: &[u32],
        mut visit: impl FnMut(usize, Occurrence),
    ) -> Result<()> {
        for token in self.tokens(term) {
            checkpoint();
            let (mut cursor, mut index) = (token.cursor()?, 0);
            while let Some(wanted_row) = rows.get(index)
                && let Some(row) = cursor.seek(*wanted_row)?
            {
                if row > *wanted_row {
                    index += count_below(rows.get(index..).unwrap_or_default(), row);
                    continue;
                }
                if token.positions.is_some() {
                    cursor.each_occurrence(|occurrence| visit(index, occurrence))?;
                } else {
                    // A stored count is not trusted with memory.
                    for number in 0..cursor.count().min(self.length(row)).min(1 << 16) {
                        let position = ((u64::from(token.ordinal) + 1) << 32
                            | u64::from(number) << 16)
                            as usize;
                        visit(
                            index,
                            Occurrence {
                                position,
                                ..Occurrence::default()
                            },
                        );
                    }
                }
                index += 1;
            }
        }
        Ok(())
    }

    /// The rows that have a phrase, whose tokens are numbered as the terms are. Errors: `Corrupted`.
    pub fn phrase_rows(&self, phrase: &Phrase) -> Result<RowMask> {
        let mut matches = RowMask::none(self.n_rows as usize);
        let Some((last_tokens, other_terms)) = self.terms.split_last() else {
            return Ok(matches);
        };
        if other_terms.is_empty() && last_tokens.len() > 1 {
            self.add_rows(0, &RowMask::all(self.n_rows as usize), &mut matches)?;
            return Ok(matches);
        }
        if self.terms.iter().any(Vec::is_empty) {
            return Ok(matches);
        }
        // Only the last term may be a prefix.
        let sole_tokens: Vec<&OpenToken> = self
            .terms
            .iter()
            .filter(|tokens| tokens.len() == 1)
            .flatten()
            .collect();
        let mut completions = Vec::new();
        if last_tokens.len() > 1 {
            let mut rows = Vec::new();
            each_common_row(&sole_tokens, |row, _| {
                rows.push(row);
                Ok(())
            })?;
            self.each_in(other_terms.len(), &rows, |index, occurrence| {
                completions.extend(rows.get(index).map(|row| (*row, occurrence.position)));
            })?;
            completions.sort_unstable();
        }
        let (mut later_completions, mut positions) =
            (&completions[..], vec![Vec::new(); self.terms.len()]);
        each_common_row(&sole_tokens, |row, cursors| {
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
}

/// The number of the ascending `rows` below `limit`, which is usually small.
fn count_below(rows: &[u32], limit: u32) -> usize {
    let mut end = 2;
    while rows.get(end).is_some_and(|row| *row < limit) {
        end *= 4;
    }
    rows.get(..end)
        .unwrap_or(rows)
        .partition_point(|row| *row < limit)
}

/// Calls `visit` for each row that has all tokens, with their cursors at that row.
fn each_common_row(
    tokens: &[&OpenToken],
    mut visit: impl FnMut(u32, &mut [PositionCursor<'_>]) -> Result<()>,
) -> Result<()> {
    let cursors = tokens.iter().map(|token| token.cursor());
    let mut cursors: Vec<PositionCursor<'_>> = cursors.collect::<Result<_>>()?;
    let mut rarest_first: Vec<usize> = (0..cursors.len()).collect();
    rarest_first.sort_by_key(|index| tokens.get(*index).map(|token| token.list.count));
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
