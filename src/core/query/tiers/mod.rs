//! The order of a search's rows before their scores: rows that have all words come first, and among them exact spellings, then
//! adjacent words. In a catalogue, the other rows follow by the number of their words.
//!
//! Owns: a row's tier, which depends on that row alone, so that parts rank their rows by themselves. Must not know: the syntax of a
//! search, how posting lists are read. Read `matches.rs` first, then `judge.rs` and `strays.rs`.

mod judge;
mod matches;
mod pairs;
mod strays;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::attribute::not_found;
use crate::error::Result;
use crate::filter::{self, BoundFilter};
use crate::index::{FieldTerms, Term, TextDetail};
use crate::text::QueryTokens;
use crate::types::filter::Filter;
use crate::types::tokens::{Derivation, Symbols};
use crate::types::{AttributeType, NamespaceSchema};

pub use judge::is_full_match;
pub use matches::TieredRows;
pub use strays::WordSets;

/// Words of the longest search that has tiers. Few rows have all words of a longer one, and its score finds them.
pub const WORDS_MAX: usize = 8;
/// Rows whose texts stand in for positions, in a segment that has none. Each may cost a large page of each attribute.
pub const READ_ROWS: usize = 20;
/// The highest score of a tier, over the lowest of the tier above it.
const TIER_SCORE_RATIO_MAX: f64 = 0.9;

/// The words by which the rows of a search are put in tiers.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Tiers {
    /// In the typed order, but with the stray words last.
    pub(super) words: Vec<Word>,
    /// Whether the rows that lack a word are ranked by the number of their words.
    pub(super) counts_words: bool,
    /// The attributes that the request weighs less than another.
    pub(super) minor_attributes: BTreeSet<String>,
    /// Whether it counts where a row has the words, and not only how it spells them.
    pub(super) weighs_positions: bool,
}

/// A word of a search.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Word {
    pub(super) forms: Vec<Form>,
    /// The test for the word in attributes without full-text search.
    pub(super) condition: Option<Filter>,
    /// The symbols that it was typed with.
    pub(super) symbols: Symbols,
    /// The position, less that of the word before it.
    pub(super) distance: usize,
    pub(super) role: WordRole,
}

/// The part that a word has in the tiers.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum WordRole {
    /// A row needs the word to be a full match.
    Required,
    /// A stop word, which counts only by its position.
    Common,
    /// A word that no row has beside the required ones. Counts only among the rows that are no full match.
    Stray,
}

impl Tiers {
    /// The words that have a role, with a bit for each.
    fn words_with(&self, role: WordRole) -> u8 {
        let numbered_words = self.words.iter().zip(0..WORDS_MAX);
        numbered_words.fold(0, |bits, (word, number)| {
            bits | u8::from(word.role == role) << number
        })
    }
}

/// A way in which a row may have a word: all of some terms.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Form {
    pub(super) attribute: String,
    pub(super) terms: QueryTokens,
    pub(super) is_phrase: bool,
    /// Whether it is as typed.
    pub(super) is_exact: bool,
}

/// Tiers, bound to a schema.
#[derive(Debug, Clone, PartialEq)]
pub struct BoundTiers {
    /// The form that other servers are sent.
    pub unbound: Arc<Tiers>,
    /// The attributes with text.
    pub fields: Vec<FieldTerms>,
    roles: Vec<FieldRoles>,
    /// The test of each word in other attributes.
    pub conditions: Vec<Option<BoundFilter>>,
    /// The forms of each word.
    forms: Vec<Vec<BoundForm>>,
}

/// The parts that an attribute and its terms have in the tiers.
#[derive(Debug, Clone, PartialEq)]
struct FieldRoles {
    terms: Vec<TermRole>,
    is_list: bool,
    is_minor: bool,
}

/// The words that a term stands for, with a bit for each. Stray words have none.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default)]
struct TermRole {
    words: u8,
    /// The words of which it ends a form.
    ends: u8,
    is_stem: bool,
}

#[derive(Debug, Clone, PartialEq)]
struct BoundForm {
    field: usize,
    /// The position and the number of each term.
    terms: Vec<(usize, usize)>,
    is_phrase: bool,
    is_exact: bool,
}

impl BoundTiers {
    /// Errors: `InvalidRequest` if an attribute is unknown or has no full-text search.
    pub fn bind(tiers: &Arc<Tiers>, schema: &NamespaceSchema) -> Result<Self> {
        let mut bound = Self {
            unbound: Arc::clone(tiers),
            fields: Vec::new(),
            roles: Vec::new(),
            conditions: Vec::new(),
            forms: Vec::new(),
        };
        let (mut field_numbers, mut term_numbers) = (BTreeMap::new(), BTreeMap::new());
        for (word, bit) in tiers
            .words
            .iter()
            .zip((0..WORDS_MAX).map(|number| 1_u8 << number))
        {
            let bit = if word.role == WordRole::Stray { 0 } else { bit };
            let mut forms = Vec::with_capacity(word.forms.len());
            for form in &word.forms {
                let number = *field_numbers
                    .entry(&form.attribute)
                    .or_insert(bound.fields.len());
                if number == bound.fields.len() {
                    bound.add_field(&form.attribute, schema)?;
                }
                let field = &mut bound.fields[number];
                let roles = &mut bound.roles[number].terms;
                let tokens = form.terms.tokens.iter().map(|token| (token, false));
                let mut terms = Vec::new();
                for ((position, text), is_prefix) in
                    tokens.chain(form.terms.prefix.iter().map(|prefix| (prefix, true)))
                {
                    let term = *term_numbers
                        .entry((number, text, is_prefix))
                        .or_insert_with(|| {
                            field.terms.push(Term {
                                text: text.clone(),
                                is_prefix,
                            });
                            roles.push(TermRole {
                                is_stem: Derivation::of(&**text) == Some(Derivation::Stem),
                                ..TermRole::default()
                            });
                            field.terms.len() - 1
                        });
                    roles[term].words |= bit;
                    terms.push((*position, term));
                }
                if let Some((_, last_term)) = terms.last() {
                    roles[*last_term].ends |= bit;
                    forms.push(BoundForm {
                        field: number,
                        terms,
                        is_phrase: form.is_phrase,
                        is_exact: form.is_exact,
                    });
                }
            }
            bound.forms.push(forms);
            let condition = word
                .condition
                .as_ref()
                .map(|condition| filter::bind(condition, schema));
            bound.conditions.push(condition.transpose()?);
        }
        Ok(bound)
    }

    fn add_field(&mut self, name: &str, schema: &NamespaceSchema) -> Result<()> {
        let attribute = schema.get(name).ok_or_else(|| not_found(name))?;
        self.fields.push(FieldTerms {
            attr: attribute.id,
            analysis: attribute.full_text.ok_or_else(|| not_found(name))?.analysis,
            terms: Vec::new(),
        });
        self.roles.push(FieldRoles {
            terms: Vec::new(),
            is_list: matches!(attribute.kind, AttributeType::Array(_)),
            is_minor: self.unbound.minor_attributes.contains(name),
        });
        Ok(())
    }

    /// The detail in which the terms must be loaded.
    pub fn detail(&self) -> TextDetail {
        match self.unbound.weighs_positions
            || self.forms.iter().flatten().any(|form| form.is_phrase)
        {
            true => TextDetail::Positions,
            false => TextDetail::Frequencies,
        }
    }

    /// Whether it counts where a row has the words.
    pub fn weighs_positions(&self) -> bool {
        self.unbound.weighs_positions
    }
}

impl FieldRoles {
    /// The number and role of each term whose positions count.
    fn judged_terms(&self) -> impl Iterator<Item = (usize, &TermRole)> {
        let roles = self.terms.iter().enumerate();
        roles.filter(|(_, role)| role.words != 0)
    }
}

/// Scales the scores of the best rows, given in order with their tiers, so that they descend from tier to tier too. A row's score
/// depends only on the rows before it, so it is the same on every page.
pub fn descending_scores(rows: impl Iterator<Item = (f64, f64)>) -> impl Iterator<Item = f64> {
    let (mut factor, mut last_tier, mut last_score) = (1.0_f64, None, f64::INFINITY);
    rows.map(move |(tier, score)| {
        if last_tier
            .replace(tier)
            .is_some_and(|last_tier| last_tier != tier)
        {
            factor = factor.min(TIER_SCORE_RATIO_MAX * last_score / score);
        }
        last_score = factor * score;
        last_score
    })
}
