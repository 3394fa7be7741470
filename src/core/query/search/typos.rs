//! Typo correction: replaces a word that no document contains, or few, by the most frequent of the nearest terms.
//!
//! Candidates are the spellings one edit away, analyzed like the word, so that stemming does not hide them; and the dictionary's
//! terms with the same initial, which cover two edits and all alphabets. Frequencies count visible documents only, so a
//! correction does not depend on where rows are stored.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use super::variants::letter_bits;
use crate::text::{Analyzer, analyze_query, is_unspaced};
use crate::types::Analysis;

/// Letters of the shortest word that is corrected. It has so many neighbours that only the words beside it can tell a typo.
const SHORT_WORD_LETTERS: usize = 3;
/// Letters from which a word by itself may have one typo, and two.
const ONE_TYPO_LETTERS_MIN: usize = 4;
const TWO_TYPOS_LETTERS_MIN: usize = 8;
/// Letters of the longest word that is corrected.
const LETTERS_MAX: usize = 32;
/// Letters of the longest ending that an unfinished word may have beyond a stem.
const SUFFIX_LETTERS_MAX: usize = 5;
const SUGGESTIONS_MAX: usize = 3;
/// A word that documents have may still be a typo of a term that is so many times as frequent.
const FREQUENCY_RATIO_MIN: u64 = 10;

/// A word of a search that may be misspelled.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Word {
    /// The word as typed, without punctuation around it.
    pub text: String,
    /// The word in each attribute that it searches.
    pub terms: Vec<Term>,
}

/// A word in one full-text attribute.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Term {
    /// The attribute.
    pub attribute: String,
    /// The analyzer settings.
    pub analysis: Analysis,
    /// The analyzed word.
    pub token: Box<str>,
    /// The prefix that an unfinished word also matches.
    pub prefix: Option<Box<str>>,
}

/// A term that may have been meant.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Candidate {
    /// The analyzed term.
    pub token: Box<str>,
    text: String,
    edits: usize,
}

/// A replacement for a word.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Suggestion {
    /// The spelling; a stem if the word is more than one edit away.
    pub text: String,
    /// The attributes that contain it, each with its term.
    pub terms: Vec<(String, Box<str>)>,
}

/// A misspelled word and its replacements, the most likely first.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Correction {
    /// The word.
    pub word: Word,
    /// The replacements; at least one.
    pub suggestions: Vec<Suggestion>,
}

impl Word {
    /// Analyzes a word for each attribute; `None` unless it is a single word of letters, perhaps a possessive, long enough to correct.
    pub(super) fn new(
        text: &str,
        is_prefix: bool,
        attributes: &[(String, Analysis)],
    ) -> Option<Self> {
        let text = text.trim_matches(|character: char| !character.is_alphanumeric());
        let is_letter = |character: char| character.is_alphabetic() && !is_unspaced(character);
        let owner = text
            .strip_suffix("'s")
            .or(text.strip_suffix("\u{2019}s"))
            .unwrap_or(text);
        if !(SHORT_WORD_LETTERS..=LETTERS_MAX).contains(&owner.chars().count())
            || !owner.chars().all(is_letter)
        {
            return None;
        }
        let terms = attributes.iter().filter_map(|(attribute, analysis)| {
            let [(_, token)] =
                <[_; 1]>::try_from(analyze_query(analysis, &[text], false).tokens).ok()?;
            let prefix = is_prefix
                .then(|| analyze_query(analysis, &[text], true).prefix)
                .flatten()
                .map(|(_, prefix)| prefix);
            Some(Term {
                attribute: attribute.clone(),
                analysis: *analysis,
                token,
                prefix,
            })
        });
        let terms: Vec<Term> = terms.collect();
        (!terms.is_empty()).then(|| Self {
            text: text.to_owned(),
            terms,
        })
    }

    /// Whether it is corrected only if a document then has all words of the search.
    pub fn is_short(&self) -> bool {
        self.text
            .chars()
            .take_while(|letter| letter.is_alphabetic())
            .count()
            < ONE_TYPO_LETTERS_MIN
    }

    fn edits_max(&self) -> usize {
        1 + usize::from(self.text.chars().count() >= TWO_TYPOS_LETTERS_MIN)
    }

    /// A test of whether a dictionary term is close enough to `term`.
    pub fn is_near(&self, term: &Term) -> impl Fn(&str) -> bool + Clone + Send + Sync + use<> {
        let (token, max_edits) = (term.token.clone(), self.edits_max());
        let (n_letters, letters) = (token.chars().count(), letter_bits(&token));
        move |other| {
            // Each letter that only one of them has takes an edit.
            let other_letters = letter_bits(other);
            (letters & !other_letters)
                .count_ones()
                .max((other_letters & !letters).count_ones()) as usize
                <= max_edits
                && other.chars().count().abs_diff(n_letters) <= max_edits
                && is_within_edits(&token, other, max_edits)
        }
    }

    /// The spellings one edit away, analyzed as `term` is.
    pub fn neighbours(&self, term: &Term) -> Vec<Candidate> {
        let mut neighbours = Vec::new();
        let mut analyzer = Analyzer::for_query(&term.analysis);
        let typed_text = if term.analysis.case_sensitive {
            self.text.clone()
        } else {
            self.text.to_lowercase()
        };
        for text in one_edit_away(&typed_text) {
            analyzer.each_token(&text, &mut |token| {
                neighbours.push(Candidate {
                    token: token.into(),
                    text: text.clone(),
                    edits: 1,
                });
            });
        }
        neighbours
    }

    /// Whether a scan for the terms that have the initial of `term` and pass [`Self::is_near`] finds a token, if it is stored.
    pub fn is_scanned(&self, term: &Term) -> impl Fn(&str) -> bool + use<> {
        let (initial, is_near) = (term.initial(), self.is_near(term));
        move |token| token.starts_with(&initial) && is_near(token)
    }

    /// Lists the candidates for `term`, ascending by token. `neighbours` are those from [`Self::neighbours`] that may be stored, and
    /// `similar` are the terms that the scan has found.
    pub fn candidates(
        &self,
        term: &Term,
        neighbours: Vec<Candidate>,
        similar: Vec<Box<str>>,
    ) -> Vec<Candidate> {
        let mut candidates = neighbours;
        let to_candidate = |token: Box<str>, edits: usize| Candidate {
            text: token.to_string(),
            token,
            edits,
        };
        candidates.extend(
            similar.into_iter().map(|token| {
                to_candidate(token.clone(), strsim::osa_distance(&term.token, &token))
            }),
        );
        // `fishi` is on its way to `fishing`, which is stored as `fish`.
        if let Some(prefix) = term.prefix.as_ref().filter(|_| term.analysis.stemming) {
            let ends = prefix
                .char_indices()
                .skip(ONE_TYPO_LETTERS_MIN - 1)
                .map(|(offset, _)| offset)
                .collect::<Vec<_>>();
            candidates.extend(
                ends.into_iter()
                    .rev()
                    .take(SUFFIX_LETTERS_MAX)
                    .zip(1..)
                    .map(|(end, cut)| to_candidate(prefix[..end].into(), cut)),
            );
        }
        // The sort is stable, so a spelling is preferred to a bare stem.
        candidates.sort_by(|a, b| (&a.token, a.edits).cmp(&(&b.token, b.edits)));
        candidates.dedup_by(|later, first| later.token == first.token);
        candidates
    }

    /// Whether candidates with at most these frequencies may replace a word of `own_frequency`.
    pub fn may_correct(own_frequency: u64, candidates: &[(String, Candidate, u64)]) -> bool {
        let mut totals: BTreeMap<&str, u64> = BTreeMap::new();
        for (_, candidate, frequency) in candidates
            .iter()
            .filter(|(_, candidate, _)| candidate.edits > 0)
        {
            *totals.entry(&candidate.text).or_default() += frequency;
        }
        totals
            .into_values()
            .any(|total| total >= (FREQUENCY_RATIO_MIN * own_frequency).max(1))
    }

    /// Chooses among candidates, each given with its attribute and document frequency; `None` if none occurs.
    pub fn correct(self, candidates: Vec<(String, Candidate, u64)>) -> Option<Correction> {
        self.correct_rare(0, candidates)
    }

    /// Like [`Self::correct`], for a word of document frequency `own_frequency`: only far more frequent spellings replace it.
    pub fn correct_rare(
        self,
        own_frequency: u64,
        mut candidates: Vec<(String, Candidate, u64)>,
    ) -> Option<Correction> {
        candidates.retain(|(_, candidate, frequency)| *frequency > 0 && candidate.edits > 0);
        let min_edits = candidates
            .iter()
            .map(|(_, candidate, _)| candidate.edits)
            .min()?;
        let mut hits_by_text: BTreeMap<String, (u64, Vec<_>)> = BTreeMap::new();
        for (attribute, candidate, frequency) in candidates
            .into_iter()
            .filter(|(_, candidate, _)| candidate.edits == min_edits)
        {
            let (total, terms) = hits_by_text.entry(candidate.text).or_default();
            *total += frequency;
            terms.push((attribute, candidate.token));
        }
        let mut ranked_texts: Vec<_> = hits_by_text.into_iter().collect();
        ranked_texts
            .retain(|(_, (frequency, _))| *frequency >= FREQUENCY_RATIO_MIN * own_frequency);
        if ranked_texts.is_empty() {
            return None;
        }
        ranked_texts.sort_by_key(|(_, (frequency, _))| Reverse(*frequency));
        let suggestions = ranked_texts
            .into_iter()
            .take(SUGGESTIONS_MAX)
            .map(|(text, (_, terms))| Suggestion { text, terms });
        Some(Correction {
            word: self,
            suggestions: suggestions.collect(),
        })
    }
}

impl Term {
    /// The first letter of the token, which the terms of a dictionary scan share.
    pub fn initial(&self) -> String {
        self.token.chars().take(1).collect()
    }
}

/// Whether two words are at most `max_edits` apart. Mostly their common beginning and end leave no distance to compute.
fn is_within_edits(word: &str, other: &str, max_edits: usize) -> bool {
    let common_bytes = |(a, b): (char, char)| (a == b).then(|| a.len_utf8());
    let start: usize = word
        .chars()
        .zip(other.chars())
        .map_while(common_bytes)
        .sum();
    let (word, other) = (&word[start..], &other[start..]);
    let end: usize = word
        .chars()
        .rev()
        .zip(other.chars().rev())
        .map_while(common_bytes)
        .sum();
    let (word, other) = (&word[..word.len() - end], &other[..other.len() - end]);
    let n_letters = word.chars().count().max(other.chars().count());
    // A single edit changes two neighbouring letters at most.
    n_letters <= max_edits
        || ((max_edits > 1 || n_letters == 2) && strsim::osa_distance(word, other) <= max_edits)
}

/// The spellings after one transposition, deletion, insertion or substitution, with the word's own letters and, for a Latin
/// word, `a` to `z`.
fn one_edit_away(word: &str) -> Vec<String> {
    let letters: Vec<char> = word.chars().collect();
    let mut alphabet = letters.clone();
    alphabet.extend(('a'..='z').filter(|_| letters.iter().any(char::is_ascii_alphabetic)));
    alphabet.sort_unstable();
    alphabet.dedup();
    let splice = |position: usize, n_removed: usize, added: &[char]| -> String {
        letters[..position]
            .iter()
            .chain(added)
            .chain(&letters[position + n_removed..])
            .collect()
    };
    let n_letters = letters.len();
    let mut spellings: Vec<String> = (1..n_letters)
        .map(|position| splice(position - 1, 2, &[letters[position], letters[position - 1]]))
        .collect();
    spellings.extend((0..n_letters).map(|position| splice(position, 1, &[])));
    for n_removed in [0, 1] {
        let positions = 0..=n_letters - n_removed;
        spellings.extend(
            positions
                .flat_map(|position| alphabet.iter().map(move |letter| (position, *letter)))
                .map(|(position, letter)| splice(position, n_removed, &[letter])),
        );
    }
    spellings
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::is_within_edits;

    proptest! {
        #[test]
        fn shortcuts_agree_with_the_edit_distance(word in "[abé]{0,6}", other in "[abé]{0,6}", max_edits in 1_usize..3) {
            let distance = strsim::osa_distance(&word, &other);
            prop_assert_eq!(is_within_edits(&word, &other, max_edits), distance <= max_edits);
        }
    }
}
