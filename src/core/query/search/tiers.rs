//! Derives the tiers of a search from its plain words.

use std::sync::Arc;

use super::StoredSpellings;
use super::clause::{Clause, TextLeaf};
use super::lower;
use crate::query::request::SearchField;
use crate::query::tiers::{Form, Tiers, WORDS_MAX, Word, WordRole};
use crate::text::{QueryTokens, is_unspaced};
use crate::types::tokens::Symbols;

/// A word of a search that has no syntax.
#[derive(Debug, Clone)]
pub(super) struct PlainWord {
    pub(super) text: String,
    pub(super) clause: Clause,
    /// The stop words that were typed right before it.
    pub(super) n_stop_words: usize,
    /// Whether it is a stop word of a catalogue, which a full match may lack.
    pub(super) is_common: bool,
}

impl PlainWord {
    /// Whether it has symbols or several terms, so that rows differ in how closely they have it.
    fn has_parts(&self) -> bool {
        (self.text).contains(|letter: char| !letter.is_alphanumeric() || is_unspaced(letter))
    }

    fn to_word(&self, role: WordRole) -> Word {
        let is_condition = |leaf: &Clause| {
            matches!(leaf, Clause::Condition { .. }) && *leaf != Clause::match_none()
        };
        Word {
            forms: (self.clause.leaves().into_iter())
                .filter(|leaf| !leaf.is_loose)
                .flat_map(forms)
                .collect(),
            condition: self
                .clause
                .retained(&is_condition)
                .as_ref()
                .map(lower::filter),
            symbols: Symbols::among(self.text.as_bytes()),
            distance: self.n_stop_words + 1,
            role,
        }
    }
}

/// The forms of a leaf. An unfinished word has two: as it is, and completed.
fn forms(leaf: TextLeaf<'_>) -> impl Iterator<Item = Form> {
    let QueryTokens { tokens, prefix } = leaf.terms;
    let open_position = prefix.as_ref().map(|(position, _)| *position);
    let form = |terms: QueryTokens, is_exact: bool| Form {
        attribute: leaf.attribute.to_owned(),
        terms,
        is_phrase: leaf.slop.is_some(),
        is_exact,
    };
    let has_whole_word = tokens
        .last()
        .is_some_and(|(last, _)| open_position.is_none_or(|open| *last >= open));
    let whole = has_whole_word.then(|| {
        form(
            QueryTokens {
                tokens: tokens.clone(),
                prefix: None,
            },
            leaf.is_exact,
        )
    });
    let completed = open_position.map(|open| {
        let mut terms = leaf.terms.clone();
        terms.tokens.retain(|(position, _)| *position < open);
        form(terms, false)
    });
    whole.into_iter().chain(completed)
}

/// `None` if scores alone give the order: for many words, and for a single plain one without variants in a single attribute.
pub(super) fn tiers(
    words: &[PlainWord],
    fields: &[SearchField],
    spellings: &StoredSpellings,
) -> Option<Arc<Tiers>> {
    // Among the rows that have such a word in the same form, the shortest scores most.
    let is_simple = matches!(words, [word] if fields.len() == 1 && !word.has_parts());
    let has_variants = || {
        words
            .iter()
            .flat_map(|word| word.clause.leaves())
            .any(|leaf| !leaf.is_exact)
    };
    if !(1..=WORDS_MAX).contains(&words.len()) || (is_simple && !has_variants()) {
        return None;
    }
    let top_weight = fields.iter().map(|field| field.weight).fold(0.0, f64::max);
    let minor_fields = fields.iter().filter(|field| field.weight < top_weight);
    // Beside a single other word, as in `the sea`, a stop word is half of what was typed.
    let may_lack_common_words = words.iter().filter(|word| !word.is_common).count() > 1;
    let to_word = |(number, word): (usize, &PlainWord)| {
        if spellings.stray_words >> number & 1 == 1 {
            word.to_word(WordRole::Stray)
        } else if word.is_common && may_lack_common_words {
            word.to_word(WordRole::Common)
        } else {
            word.to_word(WordRole::Required)
        }
    };
    let mut words: Vec<Word> = words.iter().enumerate().map(to_word).collect();
    words.sort_by_key(|word| word.role == WordRole::Stray);
    words.iter().any(|word| !word.forms.is_empty()).then(|| {
        Arc::new(Tiers {
            words,
            counts_words: spellings.is_catalogue,
            minor_attributes: minor_fields.map(|field| field.attribute.clone()).collect(),
            weighs_positions: !is_simple,
        })
    })
}
