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

/// The numbers, or the positions, of one member's rows.
#[derive(Debug)]
struct Span {
    start: u32,
    n_rows: u32,
    member: usize,
}

/// The member and the row at an offset among ascending spans.
#[inline]
fn find_row(spans: &[Span], offset: u32) -> Option<(usize, u32)> {
    let n_before = spans.partition_point(|span| span.start <= offset);
    let span = &spans[n_before.checked_sub(1)?];
    let row = offset - span.start;
    (row < span.n_rows).then_some((span.member, row))
}

/// The member and row of each number.
///
/// Only rows that a compaction has moved are in a table. A lookup in a large table misses the processor's caches, and one small merge
/// must not cost that for all rows.
#[derive(Debug)]
pub struct Addresses {
    /// The numbers of the members whose rows have not moved, ascending.
    unmoved: Vec<Span>,
    /// The position of each number from `first_moved_number` on, and the positions of the other members.
    positions: Vec<u32>,
    first_moved_number: u32,
    moved: Vec<Span>,
    /// For each member, its covered rows; `None` if all are.
    covered_rows: Vec<Option<RowMask>>,
}

impl Addresses {
    /// Combines the members of an index, each given with the row count of its segment.
    pub(super) fn new(members: &[(MemberRows, u32)]) -> Self {
        let row_maps = members.iter().filter_map(|(rows, _)| match rows {
            MemberRows::From(_) => None,
            MemberRows::Listed(entries) => Some((entries.first()?.number, entries.last()?.number)),
        });
        let first_moved_number = row_maps.clone().map(|(first, _)| first).min().unwrap_or(0);
        let end = row_maps.map(|(_, last)| last + 1).max().unwrap_or(0);
        let mut addresses = Self {
            unmoved: Vec::new(),
            positions: vec![NO_POSITION; (end - first_moved_number) as usize],
            first_moved_number,
            moved: Vec::new(),
            covered_rows: Vec::new(),
        };
        for (member, (rows, n_rows)) in members.iter().enumerate() {
            let span = |start| Span {
                start,
                n_rows: *n_rows,
                member,
            };
            let entries = match rows {
                MemberRows::From(first_number) => {
                    addresses.unmoved.push(span(*first_number));
                    addresses.covered_rows.push(None);
                    continue;
                }
                MemberRows::Listed(entries) => entries,
            };
            let start = addresses
                .moved
                .last()
                .map_or(0, |last| last.start + last.n_rows);
            addresses.moved.push(span(start));
            for entry in entries {
                addresses.positions[(entry.number - first_moved_number) as usize] =
                    start + entry.row;
            }
            let covered_rows = (entries.len() < *n_rows as usize).then(|| {
                let mut mask = RowMask::none(*n_rows as usize);
                entries
                    .iter()
                    .for_each(|entry| mask.set(entry.row as usize, true));
                mask
            });
            addresses.covered_rows.push(covered_rows);
        }
        addresses.unmoved.sort_unstable_by_key(|span| span.start);
        addresses
    }

    /// The member and the row of a number; `None` if the row is in no segment any more.
    #[inline]
    pub fn get(&self, row_number: u32) -> Option<(usize, u32)> {
        find_row(&self.unmoved, row_number).or_else(|| {
            let offset = row_number.checked_sub(self.first_moved_number)?;
            find_row(&self.moved, *self.positions.get(offset as usize)?)
        })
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
        let span_bytes = size_of_val(&*self.unmoved) + size_of_val(&*self.moved);
        (size_of_val(&*self.positions) + span_bytes + mask_bytes) as u64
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

    #[test]
    fn merge_of_a_few_rows_needs_no_table_of_all_rows() {
        let n_unmoved = 50_000_000;
        let entries =
            [(n_unmoved, 1), (n_unmoved + 2, 0)].map(|(number, row)| NumberedRow { number, row });
        let members = [
            (MemberRows::From(0), n_unmoved),
            (MemberRows::Listed(entries.to_vec()), 2),
        ];
        let addresses = Addresses::new(&members);
        assert!(addresses.memory_bytes() < 100);
        let found =
            [7, n_unmoved, n_unmoved + 1, n_unmoved + 2].map(|number| addresses.get(number));
        assert_eq!(found, [Some((0, 7)), Some((1, 1)), None, Some((1, 0))]);
    }
}
