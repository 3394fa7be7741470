//! Finds the rows of a part that have all words.

use super::judge::Tier;
use super::{BoundForm, BoundTiers};
use crate::error::Result;
use crate::filter::RowMask;
use crate::index::Occurrences;
use crate::rows::ComputedColumn;
use crate::types::AttrId;

/// The rows of a part that have all words, with their tiers.
#[derive(Debug, Clone, Default)]
pub struct FullMatches {
    /// Ascending.
    rows: Vec<u32>,
    tiers: Vec<Tier>,
}

impl BoundTiers {
    /// Finds those of `rows` that have all words. Leaves out some that `k` others rank above.
    ///
    /// `fields` has the terms of each of [`Self::fields`], and `conditions` the rows that pass each of [`Self::conditions`].
    /// Errors: `Corrupted`.
    pub fn full_matches(
        &self,
        fields: &[Occurrences],
        conditions: &[Option<RowMask>],
        rows: &RowMask,
        k: usize,
    ) -> Result<FullMatches> {
        let mut words: Vec<_> = self.forms.iter().zip(conditions).collect();
        // The rows of the rarest word let the others skip most of their blocks.
        words.sort_by_cached_key(|(forms, condition)| {
            let in_text: u64 = forms.iter().map(|form| form.n_postings(fields)).sum();
            in_text + condition.as_ref().map_or(0, |rows| rows.count() as u64)
        });
        let (mut candidates, mut exact_rows) = (rows.clone(), Vec::new());
        for (forms, condition) in words {
            let (mut exact, mut any) = (RowMask::none(rows.len()), RowMask::none(rows.len()));
            for form in forms.iter().filter(|form| form.n_postings(fields) > 0) {
                form.add_rows(
                    fields,
                    &candidates,
                    if form.is_exact { &mut exact } else { &mut any },
                )?;
            }
            any.or(&exact);
            condition.iter().for_each(|rows| any.or(rows));
            candidates.and(&any);
            if candidates.count() == 0 {
                return Ok(FullMatches::default());
            }
            exact_rows.push(exact);
        }
        let mut all_exact = candidates.clone();
        exact_rows.iter().for_each(|rows| all_exact.and(rows));
        let candidates = if all_exact.count() >= k {
            all_exact
        } else {
            candidates
        };
        let tier =
            |row: usize| Tier::new(exact_rows.iter().filter(|rows| rows.contains(row)).count());
        let mut matches = FullMatches {
            rows: candidates.iter().map(|row| row as u32).collect(),
            tiers: candidates.iter().map(tier).collect(),
        };
        if self.weighs_positions() {
            self.judge(fields, &matches.rows, &mut matches.tiers)?;
        }
        Ok(matches)
    }

    /// Judges some of the matches again, by an index of just those ascending `rows`. Errors: `Corrupted`.
    pub fn judge_again(
        &self,
        fields: &[Occurrences],
        rows: &[u32],
        matches: &mut FullMatches,
    ) -> Result<()> {
        let indexes: Vec<usize> = rows
            .iter()
            .filter_map(|row| matches.rows.binary_search(row).ok())
            .collect();
        let mut tiers: Vec<Tier> = indexes.iter().map(|index| matches.tiers[*index]).collect();
        self.judge(fields, &Vec::from_iter(0..tiers.len() as u32), &mut tiers)?;
        indexes
            .into_iter()
            .zip(tiers)
            .for_each(|(index, tier)| matches.tiers[index] = tier);
        Ok(())
    }
}

impl BoundForm {
    /// The length of the shortest list of its terms.
    fn n_postings(&self, fields: &[Occurrences]) -> u64 {
        let counts = self
            .terms
            .iter()
            .map(|(_, term)| fields[self.field].n_postings(*term));
        counts.min().unwrap_or(0)
    }

    /// Adds those of `candidates` that have the form to `matches`. Without positions, a phrase takes its terms in any order.
    fn add_rows(
        &self,
        fields: &[Occurrences],
        candidates: &RowMask,
        matches: &mut RowMask,
    ) -> Result<()> {
        let field = &fields[self.field];
        if let [(_, term)] = self.terms[..] {
            return field.add_rows(term, candidates, matches);
        }
        let mut rows = candidates.clone();
        for (_, term) in &self.terms {
            let mut with_term = RowMask::none(rows.len());
            field.add_rows(*term, &rows, &mut with_term)?;
            rows = with_term;
        }
        if !self.is_phrase || !field.has_positions() {
            matches.or(&rows);
            return Ok(());
        }
        let rows: Vec<u32> = rows.iter().map(|row| row as u32).collect();
        // The index of a row, and a position at which all terms so far let the phrase start.
        let mut starts: Option<Vec<(usize, usize)>> = None;
        for (offset, term) in &self.terms {
            let mut next_starts = Vec::new();
            field.each_in(*term, &rows, |index, occurrence| {
                let start = (index, occurrence.position.wrapping_sub(*offset));
                if starts
                    .as_ref()
                    .is_none_or(|starts| starts.binary_search(&start).is_ok())
                {
                    next_starts.push(start);
                }
            })?;
            next_starts.sort_unstable();
            starts = Some(next_starts);
        }
        starts
            .into_iter()
            .flatten()
            .for_each(|(index, _)| matches.set(rows[index] as usize, true));
        Ok(())
    }
}

impl FullMatches {
    /// The rows, ascending.
    pub fn rows(&self) -> &[u32] {
        &self.rows
    }

    /// The tier of a row. A greater one ranks first, and 0 lacks a word.
    pub fn tier(&self, row: u32) -> u32 {
        self.rows
            .binary_search(&row)
            .map_or(0, |index| self.tiers[index].0)
    }

    /// The extra column that an order with tiers reads, for a batch of these rows.
    pub fn column(&self, rows: &[u32]) -> (AttrId, Vec<f64>) {
        (
            ComputedColumn::Tier.id(),
            rows.iter().map(|row| self.tier(*row).into()).collect(),
        )
    }

    /// Among a part's `n_rows`, those that are in its best `k` whatever their scores, and those of the tier whose scores decide
    /// on the rest. That tier is `None` if it is the one of the rows that lack a word.
    pub fn split(&self, k: usize, n_rows: usize) -> (RowMask, Option<RowMask>) {
        let mut tiers = self.tiers.clone();
        let kth_index = k.checked_sub(1).filter(|index| *index < tiers.len());
        let kth_tier =
            kth_index.map(|index| *tiers.select_nth_unstable_by(index, |a, b| b.cmp(a)).1);
        let (mut sure, mut contested) = (
            RowMask::none(n_rows),
            kth_tier.map(|_| RowMask::none(n_rows)),
        );
        for (row, tier) in self.rows.iter().zip(&self.tiers) {
            match &mut contested {
                Some(contested) if Some(*tier) <= kth_tier => {
                    contested.set(*row as usize, Some(*tier) == kth_tier)
                }
                _ => sure.set(*row as usize, true),
            }
        }
        (sure, contested)
    }
}
