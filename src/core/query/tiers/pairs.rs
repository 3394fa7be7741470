//! Finds the adjacent words of long texts without sorting their occurrences. In most such rows, nothing else counts.

use super::{BoundTiers, WordRole};
use crate::error::Result;
use crate::index::Occurrences;

/// The average tokens of a row from which few are so short, or begin so, that they need a closer look.
const ROW_TOKENS_MIN: u64 = 32;

/// The words of one row that follow the word before them, with a bit for each; `None` if the row needs a closer look.
pub(super) type Pairs = Option<u8>;

impl BoundTiers {
    /// The pairs of the ascending `rows`, which have `n_tokens` in all. Errors: `Corrupted`.
    pub(super) fn pairs(
        &self,
        fields: &[Occurrences],
        rows: &[u32],
        n_tokens: u64,
    ) -> Result<Vec<Pairs>> {
        let is_plain = (self.unbound.words.iter())
            .all(|word| word.distance == 1 && word.symbols == Default::default());
        if !is_plain
            || n_tokens < ROW_TOKENS_MIN * rows.len() as u64
            || !fields.iter().all(Occurrences::has_positions)
        {
            return Ok(vec![None; rows.len()]);
        }
        let mut pairs = vec![Some(0); rows.len()];
        for (field, occurrences) in self
            .roles
            .iter()
            .zip(fields)
            .filter(|(_, found)| found.total_postings() > 0)
        {
            // The words at each position of each row. Removed tokens take positions too, and an empty cell lies on either side.
            let mut starts = vec![1];
            for row in rows {
                starts.push(starts[starts.len() - 1] + 2 * occurrences.length(*row) as usize + 2);
            }
            let (mut cells, mut n_hits) = (vec![0_u8; starts[rows.len()]], vec![0_u32; rows.len()]);
            for (term, role) in field.judged_terms() {
                occurrences.each_in(term, rows, |index, occurrence| {
                    let cell = starts[index] + occurrence.position;
                    match &mut pairs[index] {
                        Some(pairs) if cell + 1 < starts[index + 1] => {
                            *pairs |= (role.words & cells[cell - 1] << 1)
                                | (cells[cell + 1] & role.words << 1);
                            cells[cell] |= role.words;
                            n_hits[index] += 1;
                        }
                        other => *other = None,
                    }
                })?;
            }
            let required = self.unbound.words_with(WordRole::Required);
            for (index, row) in rows
                .iter()
                .enumerate()
                .filter(|(index, _)| n_hits[*index] > 0)
            {
                let [first, second] = [0, 1].map(|position| cells[starts[index] + position]);
                let may_begin = first & required == required || (first != 0 && second != 0);
                if may_begin || n_hits[index] >= occurrences.length(*row) {
                    pairs[index] = None;
                }
            }
        }
        Ok(pairs)
    }
}
