//! Translates the row numbers of a vector index into the rows of today's segments. Pure.

use crate::filter::RowMask;
use crate::format::vector_index::NumberedRow;

/// The table's entry for a number whose row a compaction has dropped.
const NO_POSITION: u32 = u32::MAX;

/// The rows that an index covers in one segment.
#[derive(Debug)]
pub enum MemberRows {
    /// All rows, numbered consecutively from this number.
    From(u32),
    /// The rows of a row map, ascending by number.
    Listed(Vec<NumberedRow>),
}

impl MemberRows {
    /// The number after its highest, in a segment of `n_rows` rows.
    pub fn end(&self, n_rows: u32) -> u32 {
        match self {
            Self::From(first_number) => first_number + n_rows,
            Self::Listed(rows) => rows.last().map_or(0, |row| row.number + 1),
        }
    }

    /// Calls `visit` with each covered row of a segment of `n_rows` rows.
    pub fn for_each(&self, n_rows: u32, visit: impl FnMut(NumberedRow)) {
        match self {
            Self::From(first_number) => (0..n_rows)
                .map(|row| NumberedRow {
                    number: first_number + row,
                    row,
                })
                .for_each(visit),
            Self::Listed(rows) => rows.iter().copied().for_each(visit),
        }
    }
}

/// The positions of one member's rows.
#[derive(Debug)]
struct Span {
    start: u32,
    n_rows: u32,
    member: usize,
}

/// The member and row of each number.
#[derive(Debug)]
pub struct Addresses {
    /// The position of each number. Empty until a compaction moves rows: numbers are then positions.
    positions: Vec<u32>,
    /// Ascending.
    spans: Vec<Span>,
    /// For each member, its covered rows; `None` if all are.
    covered_rows: Vec<Option<RowMask>>,
}

impl Addresses {
    /// Combines the members of an index, each given with the row count of its segment.
    pub(super) fn new(members: &[(MemberRows, u32)]) -> Self {
        let is_listed = |(rows, _): &(MemberRows, u32)| matches!(rows, MemberRows::Listed(_));
        let has_table = members.iter().any(is_listed);
        let ends = members.iter().map(|(rows, n_rows)| rows.end(*n_rows));
        let n_numbers = ends.max().filter(|_| has_table).unwrap_or(0);
        let mut positions = vec![NO_POSITION; n_numbers as usize];
        let (mut spans, mut covered_rows, mut end) = (Vec::new(), Vec::new(), 0);
        for (member, (rows, n_rows)) in members.iter().enumerate() {
            let start = match rows {
                MemberRows::From(first_number) if !has_table => *first_number,
                _ => end,
            };
            end = start + n_rows;
            if has_table {
                rows.for_each(*n_rows, |entry| {
                    positions[entry.number as usize] = start + entry.row;
                });
            }
            covered_rows.push(match rows {
                MemberRows::Listed(entries) if entries.len() < *n_rows as usize => {
                    let mut mask = RowMask::none(*n_rows as usize);
                    rows.for_each(*n_rows, |entry| mask.set(entry.row as usize, true));
                    Some(mask)
                }
                _ => None,
            });
            spans.push(Span {
                start,
                n_rows: *n_rows,
                member,
            });
        }
        spans.sort_unstable_by_key(|span| span.start);
        Self {
            positions,
            spans,
            covered_rows,
        }
    }

    /// The member and the row of a number; `None` if the row is in no segment any more.
    #[inline]
    pub fn get(&self, row_number: u32) -> Option<(usize, u32)> {
        let position = if self.positions.is_empty() {
            row_number
        } else {
            *self.positions.get(row_number as usize)?
        };
        let n_before = self.spans.partition_point(|span| span.start <= position);
        let span = &self.spans[n_before.checked_sub(1)?];
        let row = position - span.start;
        (row < span.n_rows).then_some((span.member, row))
    }

    /// Counts the rows of `mask` that the index covers in a member.
    pub fn count_covered(&self, member: usize, mask: &RowMask) -> usize {
        match &self.covered_rows[member] {
            None => mask.count(),
            Some(covered_bits) => {
                let words = covered_bits.words().iter().zip(mask.words());
                words.map(|(a, b)| (a & b).count_ones() as usize).sum()
            }
        }
    }

    /// The rows of `mask` that the index does not cover in a member.
    pub fn uncovered(&self, member: usize, mask: &RowMask) -> RowMask {
        let words = self.covered_rows[member].iter().flat_map(RowMask::words);
        let words = words
            .zip(mask.words())
            .map(|(covered_bits, word)| word & !covered_bits);
        RowMask::from_words(words.collect(), mask.len())
    }

    pub(super) fn memory_bytes(&self) -> u64 {
        let masks = self.covered_rows.iter().flatten();
        let mask_bytes: usize = masks.map(|mask| size_of_val(mask.words())).sum();
        (size_of_val(&*self.positions) + size_of_val(&*self.spans) + mask_bytes) as u64
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn row_numbers_resolve_to_segment_rows_with_and_without_row_maps() {
        let entries = [(1, 2), (3, 0)].map(|(number, row)| NumberedRow { number, row });
        let mut members = vec![(MemberRows::From(7), 2), (MemberRows::From(4), 1)];
        let mut expected = [None; 11];
        (expected[4], expected[7], expected[8]) = (Some((1, 0)), Some((0, 0)), Some((0, 1)));
        let all_addresses =
            |addresses: &Addresses| Vec::from_iter((0..11).map(|n| addresses.get(n)));
        assert_eq!(all_addresses(&Addresses::new(&members)), expected);
        members.push((MemberRows::Listed(entries.to_vec()), 4));
        (expected[1], expected[3]) = (Some((2, 2)), Some((2, 0)));
        let addresses = Addresses::new(&members);
        assert_eq!(all_addresses(&addresses), expected);
        let mask = RowMask::first(3, 4);
        assert_eq!(addresses.count_covered(2, &mask), 2);
        assert_eq!(Vec::from_iter(addresses.uncovered(2, &mask).iter()), [1]);
        assert_eq!(addresses.uncovered(0, &RowMask::all(2)).count(), 0);
    }
}
