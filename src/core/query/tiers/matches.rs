//! Finds the rows of a part that have all words, or else the most.

use super::judge::Tier;
use super::{BoundForm, BoundTiers, WordRole};
use crate::error::Result;
use crate::filter::RowMask;
use crate::index::Occurrences;
use crate::rows::ComputedColumn;
use crate::types::AttrId;

/// The fewest words that give a row a tier. Among the many rows with one word, the score decides.
pub(super) const COUNTED_WORDS_MIN: usize = 2;

/// The rows of a part that have a tier.
#[derive(Debug, Clone, Default)]
pub struct TieredRows {
    /// Ascending.
    rows: Vec<u32>,
    tiers: Vec<Tier>,
}

/// The words of a search in one part.
#[derive(Clone, Copy)]
pub(super) struct PartWords<'a> {
    pub(super) tiers: &'a BoundTiers,
    pub(super) fields: &'a [Occurrences],
    pub(super) conditions: &'a [Option<RowMask>],
}

impl PartWords<'_> {
    fn condition(&self, word: usize) -> Option<&RowMask> {
        self.conditions.get(word)?.as_ref()
    }

    /// The numbers of the words with one of `roles`. The rarest comes first, since its rows let the others skip most of their blocks.
    pub(super) fn rarest_first(&self, roles: &[WordRole]) -> Vec<usize> {
        let mut words = Vec::from_iter(0..self.tiers.forms.len());
        words.retain(|word| roles.contains(&self.tiers.unbound.words[*word].role));
        words.sort_by_cached_key(|word| {
            let forms = self.tiers.forms[*word].iter();
            let in_text: u64 = forms.map(|form| form.n_postings(self.fields)).sum();
            in_text + self.condition(*word).map_or(0, |rows| rows.count() as u64)
        });
        words
    }

    /// The `candidates` that have a word in any form, and the ones that have the word as typed.
    pub(super) fn rows_with(
        &self,
        word: usize,
        candidates: &RowMask,
    ) -> Result<(RowMask, RowMask)> {
        let mut exact = RowMask::none(candidates.len());
        let mut any = RowMask::none(candidates.len());
        for form in &self.tiers.forms[word] {
            let matches = if form.is_exact { &mut exact } else { &mut any };
            form.add_rows(self.fields, candidates, matches)?;
        }
        any.or(&exact);
        if let Some(rows) = self.condition(word) {
            any.or(rows);
            any.and(candidates);
        }
        Ok((any, exact))
    }

    fn full_matches(&self, rows: &RowMask, k: usize) -> Result<TieredRows> {
        let mut candidates = rows.clone();
        let mut exact_rows = Vec::new();
        for word in self.rarest_first(&[WordRole::Required]) {
            let (any, exact) = self.rows_with(word, &candidates)?;
            if any.count() == 0 {
                return Ok(TieredRows::default());
            }
            candidates = any;
            exact_rows.push(exact);
        }
        let mut all_exact = candidates.clone();
        exact_rows.iter().for_each(|rows| all_exact.and(rows));
        if all_exact.count() >= k {
            candidates = all_exact;
        }
        let tier = |row: usize| {
            Tier::of_full_match(exact_rows.iter().filter(|rows| rows.contains(row)).count())
        };
        let mut matches = TieredRows {
            rows: candidates.iter().map(|row| row as u32).collect(),
            tiers: candidates.iter().map(tier).collect(),
        };
        if self.tiers.weighs_positions() {
            self.tiers
                .judge(self.fields, &matches.rows, &mut matches.tiers)?;
        }
        Ok(matches)
    }

    /// Adds to all full matches the rows with the most words, until there are `k`.
    fn with_partial_matches(
        &self,
        full: TieredRows,
        rows: &RowMask,
        k: usize,
    ) -> Result<TieredRows> {
        let words = self.rarest_first(&[WordRole::Required, WordRole::Stray]);
        if words.len() <= COUNTED_WORDS_MIN {
            return Ok(full);
        }
        let mut others = rows.clone();
        full.rows
            .iter()
            .for_each(|row| others.set(*row as usize, false));
        let mut counts = WordCounts::new(others);
        for (index, word) in words.iter().enumerate() {
            // The most frequent word is only looked for beside another.
            let n_other_words = usize::from(index + 1 == words.len());
            counts.add(&self.rows_with(*word, counts.at_least(n_other_words))?.0);
        }
        let has_enough_rows =
            |n_words: &usize| full.rows.len() + counts.at_least(*n_words).count() >= k;
        let n_words_min = (COUNTED_WORDS_MIN..words.len()).rfind(has_enough_rows);
        let partial_rows = counts.at_least(n_words_min.unwrap_or(COUNTED_WORDS_MIN));
        let partial = partial_rows
            .iter()
            .map(|row| (row as u32, Tier(counts.of_row(row))));
        let mut tiered_rows = Vec::from_iter(full.rows.into_iter().zip(full.tiers).chain(partial));
        tiered_rows.sort_by_key(|(row, _)| *row);
        let (rows, tiers) = tiered_rows.into_iter().unzip();
        Ok(TieredRows { rows, tiers })
    }
}

/// For each number of words, the rows that have at least so many.
pub(super) struct WordCounts(Vec<RowMask>);

impl WordCounts {
    pub(super) fn new(rows: RowMask) -> Self {
        Self(vec![rows])
    }

    /// Counts a further word, which `rows` have.
    pub(super) fn add(&mut self, rows: &RowMask) {
        self.0.push(RowMask::none(rows.len()));
        for n_words in (1..self.0.len()).rev() {
            let mut promoted = self.0[n_words - 1].clone();
            promoted.and(rows);
            self.0[n_words].or(&promoted);
        }
    }

    pub(super) fn at_least(&self, n_words: usize) -> &RowMask {
        &self.0[n_words]
    }

    /// The most words that a row has.
    pub(super) fn maximum(&self) -> usize {
        self.0
            .iter()
            .rposition(|rows| rows.count() > 0)
            .unwrap_or(0)
    }

    fn of_row(&self, row: usize) -> u32 {
        self.0[1..].iter().filter(|rows| rows.contains(row)).count() as u32
    }
}

impl BoundTiers {
    /// Finds those of `rows` that have a tier. Leaves out some that `k` others rank above.
    ///
    /// `fields` has the terms of each of [`Self::fields`], and `conditions` the rows that pass each of [`Self::conditions`].
    /// Errors: `Corrupted`.
    pub fn tiered_rows(
        &self,
        fields: &[Occurrences],
        conditions: &[Option<RowMask>],
        rows: &RowMask,
        k: usize,
    ) -> Result<TieredRows> {
        let words = PartWords {
            tiers: self,
            fields,
            conditions,
        };
        let full_matches = words.full_matches(rows, k)?;
        if self.unbound.counts_words && full_matches.rows.len() < k {
            return words.with_partial_matches(full_matches, rows, k);
        }
        Ok(full_matches)
    }

    /// Judges some of the full matches again, by an index of just those ascending `rows`. Errors: `Corrupted`.
    pub fn judge_again(
        &self,
        fields: &[Occurrences],
        rows: &[u32],
        matches: &mut TieredRows,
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
    pub(super) fn add_rows(
        &self,
        fields: &[Occurrences],
        candidates: &RowMask,
        matches: &mut RowMask,
    ) -> Result<()> {
        if self.n_postings(fields) == 0 {
            return Ok(());
        }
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

impl TieredRows {
    /// The rows that have all required words, ascending.
    pub fn full_matches(&self) -> Vec<u32> {
        let rows = self.rows.iter().zip(&self.tiers);
        let full_matches = rows.filter(|(_, tier)| tier.is_full_match());
        full_matches.map(|(row, _)| *row).collect()
    }

    /// The tier of a row. A greater one ranks first, and 0 last.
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
    /// on the rest. That tier is `None` if it is 0.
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
