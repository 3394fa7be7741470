//! Finds the stray words of a search that no row has in full: the words outside the likeliest of the largest sets that rows have.
//!
//! A set is likely if someone who describes a row would pick its words. As in a query likelihood model, a row gives a word the chance
//! of one over the length of its shortest value with that word. The chances of all rows add up, and are set against the frequencies of
//! the words. So `turner castle picture` means the first two words: most castles are Turner's, and most pictures are not.

use std::collections::BTreeMap;

use super::matches::{COUNTED_WORDS_MIN, PartWords, WordCounts};
use super::{BoundTiers, Tiers, WORDS_MAX, WordRole};
use crate::error::Result;
use crate::error::cancellation::checkpoint;
use crate::filter::RowMask;
use crate::index::Occurrences;

/// The factor on the chance of a word that a row has only as a stem, a variant or a correction.
const INEXACT_WEIGHT: f64 = 0.2;
/// The exponent of the frequency of each word but the rarest. Below 1, a chance meeting of two rare words counts less.
const FREQUENCY_EXPONENT: f64 = 0.75;
/// The logarithm of the factor against each stray word between two others. Most stray words begin or end a search.
const GAP_PENALTY: f64 = 0.5;
/// Chances are added in whole multiples of one over this, so that the sum is the same however the rows are divided into parts.
const CHANCE_SCALE: f64 = (1_u128 << 80) as f64;

/// The sets of required words that some rows have, each with a bit for each word.
#[derive(Debug, Clone, Default)]
pub struct WordSets {
    n_rows: u64,
    /// The document frequency of each word, over all attributes.
    frequencies: [u64; WORDS_MAX],
    /// The summed chances of the sets that are the largest in some part.
    chances: BTreeMap<u8, u128>,
}

impl Tiers {
    /// Whether a word may be stray: rows are ranked by their words, of which there are several, all searched as text.
    pub fn may_have_strays(&self) -> bool {
        self.counts_words
            && self.words_with(WordRole::Required).count_ones() > 1
            && self.words.iter().all(|word| word.condition.is_none())
    }
}

impl BoundTiers {
    /// Finds the largest sets of words in `rows`. `fields` has the terms of each of [`Self::fields`]. Errors: `Corrupted`.
    pub fn word_sets(&self, fields: &[Occurrences], rows: &RowMask) -> Result<WordSets> {
        let part = PartWords {
            tiers: self,
            fields,
            conditions: &[],
        };
        let mut sets = WordSets {
            n_rows: rows.count() as u64,
            ..WordSets::default()
        };
        let mut words = part.rarest_first(&[WordRole::Required]);
        // A product depends on the order of its factors.
        words.sort_unstable();
        let mut counts = WordCounts::new(rows.clone());
        for word in &words {
            let (having, _) = part.rows_with(*word, rows)?;
            sets.frequencies[*word] = having.count() as u64;
            counts.add(&having);
        }
        if counts.maximum() < COUNTED_WORDS_MIN {
            return Ok(sets);
        }
        let best_rows = counts.at_least(counts.maximum());
        let mut row_sets = vec![(0_u8, 1.0); best_rows.count()];
        for word in words {
            let chances = self.chances(word, fields, best_rows)?;
            for ((set, product), chance) in row_sets.iter_mut().zip(chances) {
                if chance > 0.0 {
                    *set |= 1 << word;
                    *product *= chance;
                }
            }
        }
        for (set, chance) in row_sets {
            *sets.chances.entry(set).or_default() += ((chance * CHANCE_SCALE) as u128).max(1);
        }
        Ok(sets)
    }

    /// The chance of a word in each of `rows`; 0 in a row without the word.
    fn chances(&self, word: usize, fields: &[Occurrences], rows: &RowMask) -> Result<Vec<f64>> {
        let mut chances = vec![0.0_f64; rows.count()];
        for form in &self.forms[word] {
            checkpoint();
            let mut having = RowMask::none(rows.len());
            form.add_rows(fields, rows, &mut having)?;
            if having.count() == 0 {
                continue;
            }
            let weight = if form.is_exact { 1.0 } else { INEXACT_WEIGHT };
            for (row, chance) in rows.iter().zip(&mut chances) {
                if having.contains(row) {
                    let length = fields[form.field].length(row as u32).max(1);
                    *chance = chance.max(weight / f64::from(length));
                }
            }
        }
        Ok(chances)
    }
}

impl WordSets {
    /// Adds the sets of another part.
    pub fn add(&mut self, other: Self) {
        self.n_rows += other.n_rows;
        for (sum, frequency) in self.frequencies.iter_mut().zip(other.frequencies) {
            *sum += frequency;
        }
        for (set, chance) in other.chances {
            *self.chances.entry(set).or_default() += chance;
        }
    }

    /// The stray words among those of `tiers`, with a bit for each.
    pub fn strays(&self, tiers: &Tiers) -> u8 {
        let known = (0..WORDS_MAX).filter(|word| self.frequencies[*word] > 0);
        let known = known.fold(0_u8, |set, word| set | 1 << word);
        let likeliest = self.chances.keys().copied().max_by(|a, b| {
            let by_size = a.count_ones().cmp(&b.count_ones());
            by_size.then(
                self.likelihood(*a, known)
                    .total_cmp(&self.likelihood(*b, known)),
            )
        });
        // Among single words the score decides, unless rows have only one of them.
        let kept = likeliest.or((known.count_ones() == 1).then_some(known));
        kept.map_or(0, |kept| tiers.words_with(WordRole::Required) & !kept)
    }

    /// The logarithm of the likelihood of a set, among those of its size. `known` are the words that any row has.
    fn likelihood(&self, set: u8, known: u8) -> f64 {
        let words = (0..WORDS_MAX).filter(|word| set >> word & 1 == 1);
        let log_shares =
            words.map(|word| (self.frequencies[word] as f64 / self.n_rows as f64).ln());
        let rarest = log_shares.clone().fold(0.0, f64::min);
        let others = log_shares.sum::<f64>() - rarest;
        let span = u8::MAX >> set.leading_zeros() & u8::MAX << set.trailing_zeros();
        let n_gaps = (span & known & !set).count_ones();
        (self.chances[&set] as f64).ln()
            - rarest
            - FREQUENCY_EXPONENT * others
            - GAP_PENALTY * f64::from(n_gaps)
    }
}
