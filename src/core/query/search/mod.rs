//! The search box: text as people type it, translated to a filter and a score. No text is an error.
//!
//! Must not know: stored data; the caller looks up the terms and rows that it needs. Read `syntax.rs`, `resolve/` and
//! `lower.rs` in this order, then `variants.rs`, `numbers.rs`, `typos.rs`, `synonyms.rs`, `tiers.rs` and `semantic.rs`.
//! The language: `docs/api/search.md`.

mod clause;
mod condition;
mod leaf;
mod lower;
pub mod numbers;
mod path;
mod resolve;
pub mod semantic;
pub mod synonyms;
mod syntax;
mod tiers;
pub mod typos;
pub mod variants;

use std::sync::Arc;

use super::request::{Compute, Query, RankBy, SearchBox, SearchQuery, Subquery};
use super::tiers::Tiers;
use crate::error::Result;
use crate::types::NamespaceSchema;
use crate::types::filter::Filter;

use self::clause::Clause;
use self::synonyms::Thesaurus;
use self::tiers::PlainWord;
use self::typos::{Correction, Word};
use self::variants::{TypedWord, Variant};

/// The meaning that a search box was given.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Interpretation {
    /// The query that ran, in the syntax of the search box, with analyzed terms.
    pub query: String,
    /// The attributes that unqualified words searched.
    pub fields: Vec<String>,
    /// Misspelled words, each with its replacements, the most likely first.
    pub corrections: Vec<(String, Vec<String>)>,
    /// Parts of the text that were repaired or ignored.
    pub warnings: Vec<String>,
}

/// A search box resolved against a schema.
#[derive(Debug, Clone)]
pub struct Translation {
    root: Clause,
    /// The part of the root that every match must satisfy, apart from its optional words.
    conditions: Option<Clause>,
    /// Whether a vector stands for the optional words, so that only the conditions narrow the rows.
    is_by_meaning: bool,
    /// The words that typo correction may replace.
    pub words: Vec<Word>,
    /// The words that may have variants.
    pub typed_words: Vec<TypedWord>,
    /// The order of the rows that have all words, if scores alone do not give it.
    tiers: Option<Arc<Tiers>>,
    /// The operands of the root that score, if they are all plain words.
    plain_words: Vec<PlainWord>,
    /// The summary for the response.
    pub interpretation: Interpretation,
}

/// The ways in which documents write the words of a search, other than as typed.
#[derive(Debug, Clone, Default)]
pub struct StoredSpellings {
    /// The replacements of misspelled words.
    pub corrections: Vec<Correction>,
    /// The variants of words.
    pub variants: Vec<Variant>,
    /// The attributes that count less, being far shorter than another. Empty if the search names its fields.
    pub short_attributes: Vec<String>,
    /// Whether several searched attributes have short texts. A sum of their scores would let one word beat several.
    pub is_catalogue: bool,
    /// The plain words that no row has beside the others, with a bit for each.
    pub stray_words: u8,
    /// The synonyms of the namespace.
    pub thesaurus: Option<Arc<Thesaurus>>,
}

impl SearchQuery {
    /// Translates the search box, if there is one. Errors: as [`SearchBox::translate`].
    #[doc(hidden)]
    pub fn translate(
        &self,
        schema: &NamespaceSchema,
        spellings: &StoredSpellings,
    ) -> Result<Option<Translation>> {
        let Some(search_box) = &self.search else {
            return Ok(None);
        };
        let translation = search_box.translate_with(schema, spellings)?;
        Ok(Some(Translation {
            is_by_meaning: semantic::is_by_meaning_alone(self),
            ..translation
        }))
    }
}

impl SearchBox {
    /// Creates a search box with default options.
    pub fn new(text: impl Into<String>) -> Self {
        Self {
            text: text.into(),
            fields: Vec::new(),
            requires_all: false,
            last_as_prefix: false,
            corrects_typos: true,
            semantic: None,
        }
    }

    /// Creates a search box for text that is no query: all of it is searched as words, whatever signs it has.
    pub fn plain(text: &str) -> Self {
        Self::new(syntax::escape(text))
    }

    /// Translates the text, replacing words by their `corrections`. Errors: `InvalidRequest` for an unknown attribute in `fields`.
    pub fn translate(
        &self,
        schema: &NamespaceSchema,
        corrections: &[Correction],
    ) -> Result<Translation> {
        let spellings = StoredSpellings {
            corrections: corrections.to_vec(),
            ..StoredSpellings::default()
        };
        self.translate_with(schema, &spellings)
    }

    /// Like [`Self::translate`], and adds the variants and synonyms of words.
    pub fn translate_with(
        &self,
        schema: &NamespaceSchema,
        spellings: &StoredSpellings,
    ) -> Result<Translation> {
        resolve::resolve(self, schema, spellings)
    }
}

impl Translation {
    /// The tiers by which it ranks the rows of `base`, if any.
    pub fn tiers_for(&self, base: &Subquery) -> Option<&Arc<Tiers>> {
        let is_unranked = matches!(base, Subquery::Rows(query) if query.rank_by == RankBy::Id);
        self.tiers.as_ref().filter(|_| is_unranked)
    }

    /// Whether it has several words, and few enough that some row may have them all.
    pub fn has_several_plain_words(&self) -> bool {
        self.tiers.is_some() && self.plain_words.len() > 1
    }

    /// Whether a word is one of some plain words, which are given with a bit for each.
    pub fn is_among(&self, word: &Word, set: u8) -> bool {
        let mut numbered_words = self.plain_words.iter().zip(0..u8::BITS);
        numbered_words.any(|(plain, number)| {
            set >> number & 1 == 1
                && plain
                    .text
                    .trim_matches(|sign: char| !sign.is_alphanumeric())
                    == word.text
        })
    }

    /// Whether every match has all its words, though it has no tiers to tell.
    pub fn is_one_word(&self) -> bool {
        self.tiers.is_none() && self.plain_words.len() == 1
    }

    /// The query for the best row by the plain words alone, with its tiers.
    pub fn best_match_query(&self) -> Option<(Query, &Arc<Tiers>)> {
        let words = self.plain_words.iter().map(|word| word.clause.clone());
        let score = lower::score(&Clause::any(words.collect())?);
        Some((Query::new(RankBy::Score(score), 1), self.tiers.as_ref()?))
    }

    /// Makes the highlights of a query mark the words of the search, unless they name their own.
    fn add_highlights(&self, query: &mut Query) {
        for (_, compute) in &mut query.compute {
            if let Compute::Highlight {
                attribute, rank_by, ..
            } = compute
            {
                rank_by.get_or_insert_with(|| lower::highlights(&self.root, attribute));
            }
        }
    }

    /// Returns `base`, narrowed and ranked by the search.
    pub fn apply(&self, base: &Subquery) -> Subquery {
        let mut subquery = base.clone();
        let required = if self.is_by_meaning {
            self.conditions.as_ref()
        } else {
            Some(&self.root)
        };
        let mut filter = required.map_or(Filter::And(Vec::new()), lower::filter);
        let base_filter = match &mut subquery {
            Subquery::Rows(query) => {
                if query.rank_by == RankBy::Id && self.root.is_ranked() {
                    query.rank_by = RankBy::Score(lower::score(&self.root));
                    // The score finds the same rows, without a bitmap of all of them.
                    if self.root.is_any_term() {
                        filter = Filter::And(Vec::new());
                    }
                }
                self.add_highlights(query);
                &mut query.filter
            }
            Subquery::Totals(aggregate) => &mut aggregate.filter,
            Subquery::Recall(_) | Subquery::Search(_) => return subquery,
        };
        *base_filter = Filter::both(
            base_filter.take(),
            Some(filter).filter(|filter| *filter != Filter::And(Vec::new())),
        );
        subquery
    }
}
