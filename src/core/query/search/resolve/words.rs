//! Resolves words and phrases to terms, with their variants, synonyms and corrections.

use super::{Context, EMPTY_WORD_BUDGET, PASS_COST, Resolver};
use crate::error::cancellation::checkpoint;
use crate::filter;
use crate::query::request::SearchField;
use crate::query::search::clause::Clause;
use crate::query::search::condition::Column;
use crate::query::search::leaf::Literal;
use crate::query::search::path::Place;
use crate::query::search::typos::Word;
use crate::query::search::variants::{Compound, TypedWord, WRITTEN_FORM_WEIGHT};
use crate::text::{QueryTokens, analyze_query, is_stop_word, is_unspaced};
use crate::types::{Analysis, Tokenizer};

/// Letters of the longest text that is completed to find a stop word.
const STOP_WORD_LETTERS_MAX: usize = 10;
/// The factor on the stem of an unfinished word, beside its completions.
const UNFINISHED_STEM_WEIGHT: f64 = 0.125;
/// The factor on the single letters of a text without spaces, beside its bigrams. Some letters are words.
const LETTER_WEIGHT: f64 = 0.25;

impl Resolver<'_> {
    /// Resolves a word or phrase that may occur in any of `fields`.
    pub(super) fn literal(
        &mut self,
        fields: &[SearchField],
        literal: Literal<'_>,
        context: Context,
    ) -> Option<Clause> {
        if fields.is_empty() {
            self.warnings.push(
                "words cannot be searched: no attribute has `full_text_search` in the schema"
                    .to_owned(),
            );
            return Some(Clause::match_none());
        }
        checkpoint();
        if self.budget == 0 {
            return None;
        }
        let (mut clauses, mut analyses) = (Vec::new(), Vec::new());
        for SearchField { attribute, weight } in fields {
            let place = Place::find(attribute, self.schema);
            let clause = match self.analysis(attribute) {
                Some(analysis) => {
                    analyses.push((attribute.clone(), analysis.as_written()));
                    self.forms(attribute, &analysis, literal, context)
                }
                None => self.spend_budget(PASS_COST).map(|()| {
                    let filter = match place {
                        Some(place) => Some(place.words(literal)),
                        None => Column::find(attribute, self.schema)
                            .and_then(|column| column.equals(literal.text, literal.is_prefix)),
                    };
                    let filter = filter.filter(|filter| filter::bind(filter, self.schema).is_ok());
                    filter.map_or_else(Clause::match_none, |filter| Clause::Condition {
                        label: literal.label(attribute),
                        filter,
                    })
                }),
            };
            clauses.extend(clause.map(|clause| match place {
                // Even a weight of 1 makes it count, so that rows with more of the words come first.
                Some(_) => Clause::Boost(*weight, Box::new(clause)),
                None => clause.boosted(*weight),
            }));
        }
        let compounds = std::mem::take(&mut self.compounds);
        if literal.slop.is_none() && !context.is_negated && !clauses.is_empty() {
            for field in fields {
                clauses.extend(self.variants(field, literal, &compounds));
            }
        }
        let neighbours = std::mem::take(&mut self.neighbours);
        let synonyms = match literal.slop.is_none() && !context.is_negated && self.budget > 0 {
            true => self.synonyms(fields, literal.text, &neighbours),
            false => Vec::new(),
        };
        // A word that a rule names is no typo, even if no document has it.
        if self.search.corrects_typos
            && synonyms.is_empty()
            && literal.slop.is_none()
            && !context.is_negated
            && !clauses.is_empty()
            && let Some(word) = Word::new(literal.text, literal.is_prefix, &analyses)
        {
            clauses.extend(self.replacements(&word, fields));
            if !self.words.contains(&word) {
                self.words.push(word);
            }
        }
        clauses.extend(synonyms);
        Clause::any(clauses)
    }

    /// The variants of a word that documents have in one attribute.
    fn variants(
        &mut self,
        field: &SearchField,
        literal: Literal<'_>,
        compounds: &[Compound],
    ) -> Vec<Clause> {
        let attribute = field.attribute.as_str();
        let Some(word) = self.analysis(attribute).and_then(|analysis| {
            TypedWord::new(
                literal.text,
                literal.is_prefix,
                (attribute, analysis),
                compounds,
            )
        }) else {
            return Vec::new();
        };
        let variants = self.spellings.variants.iter();
        let clauses = variants
            .filter(|variant| variant.word == word)
            .map(|variant| {
                let text = Clause::Text {
                    attribute: field.attribute.clone(),
                    terms: variant.terms.clone(),
                    slop: variant.is_phrase().then_some(0),
                };
                Clause::Inexact(Box::new(text.boosted(variant.weight * field.weight)))
            });
        let clauses = clauses.collect();
        if !self.typed_words.contains(&word) {
            self.typed_words.push(word);
        }
        clauses
    }

    /// Whether an unfinished word may become one that some default attribute does not index.
    pub(super) fn may_become_stop_word(&self, literal: Literal<'_>) -> bool {
        if !literal.is_prefix || self.budget == 0 {
            return false;
        }
        let analyses = self
            .fields
            .iter()
            .filter_map(|field| self.analysis(&field.attribute));
        let mut analyses: Vec<Analysis> = analyses
            .filter(|analysis| analysis.remove_stopwords)
            .collect();
        analyses.dedup();
        analyses
            .iter()
            .any(|analysis| begins_stop_word(analysis, literal.text))
    }

    /// The terms that replace a misspelled word. Each suggestion weighs a quarter of the one before, since a rarer term scores more.
    fn replacements(&self, word: &Word, fields: &[SearchField]) -> Vec<Clause> {
        let correction = self
            .spellings
            .corrections
            .iter()
            .find(|correction| correction.word == *word);
        let (mut clauses, mut weight) = (Vec::new(), 1.0);
        for suggestion in correction
            .iter()
            .flat_map(|correction| &correction.suggestions)
        {
            for (attribute, term) in &suggestion.terms {
                let field = fields.iter().find(|field| field.attribute == *attribute);
                let weight = weight * field.map_or(1.0, |field| field.weight);
                let written = Clause::Inexact(Box::new(any_term(
                    attribute,
                    QueryTokens::of([term.clone()]),
                )));
                let Some(analysis) = self.analysis(attribute).filter(Analysis::has_both_forms)
                else {
                    clauses.push(written.boosted(weight));
                    continue;
                };
                clauses.push(written.boosted(weight * WRITTEN_FORM_WEIGHT));
                let stem = analyze_query(&analysis, &[term], false);
                if !stem.is_empty() && !is_stop_word(&analysis, term) {
                    let stem = Clause::Loose(Box::new(any_term(attribute, stem)));
                    clauses.push(stem.boosted(weight * (1.0 - WRITTEN_FORM_WEIGHT)));
                }
            }
            weight /= 4.0;
        }
        clauses
    }

    /// A word or phrase in one attribute: as it is written, and as far as the index allows by its stems or its letters.
    fn forms(
        &mut self,
        attribute: &str,
        analysis: &Analysis,
        literal: Literal<'_>,
        context: Context,
    ) -> Option<Clause> {
        let written = self.text(attribute, &analysis.as_written(), literal, context)?;
        let inexact = |terms: QueryTokens, slop: Option<u32>, weight: f64| {
            let text = Clause::Text {
                attribute: attribute.to_owned(),
                terms,
                slop,
            };
            // A phrase must score only where it matches.
            match slop {
                None => Clause::Inexact(Box::new(text.boosted(weight))),
                Some(_) => text.boosted(weight),
            }
        };
        let (mut clauses, leaves) = (Vec::new(), written.leaves());
        let (terms, slop) = leaves.first().map(|leaf| (leaf.terms, leaf.slop))?;
        if analysis.tokenizer == Tokenizer::MultilingualV2
            && context.is_optional
            && !context.is_negated
            && slop.is_none()
            && terms.tokens.iter().any(is_gram)
        {
            clauses.extend(self.letters(attribute, analysis, literal.text));
        }
        let has_stems = analysis.has_both_forms() && !terms.tokens.iter().all(is_gram);
        // An unfinished word has no stem yet, and may not stay a stop word.
        let is_unfinished = literal.is_prefix && slop.is_none();
        if has_stems && (slop.is_some() || !is_stop_word(analysis, literal.text)) {
            let is_open_phrase = literal.is_prefix && slop.is_some();
            let stems = analyze_query(analysis, &[literal.text], is_open_phrase);
            let weight = if is_unfinished {
                UNFINISHED_STEM_WEIGHT
            } else {
                1.0 - WRITTEN_FORM_WEIGHT
            };
            clauses.push(inexact(stems, slop, weight));
        }
        // A stop word must not count more in a name than in a text.
        let is_common = || {
            analysis.tokenizer == Tokenizer::MultilingualV2
                && slop.is_none()
                && self.is_common(literal.text)
        };
        let weight = if !is_unfinished && (has_stems || is_common()) {
            WRITTEN_FORM_WEIGHT
        } else {
            1.0
        };
        clauses.insert(0, written.boosted(weight));
        Clause::any(clauses)
    }

    /// The single letters of a text without spaces. A row that has them all need not have the text.
    fn letters(&mut self, attribute: &str, analysis: &Analysis, text: &str) -> Option<Clause> {
        let by_letter = Analysis {
            max_token_length: 1,
            ..analysis.as_written()
        };
        let mut letters = analyze_query(&by_letter, &[text], false);
        letters.tokens.retain(is_gram);
        if !(2..=self.budget).contains(&letters.tokens.len()) {
            return None;
        }
        self.spend_budget(letters.tokens.len())?;
        Some(Clause::Loose(Box::new(
            any_term(attribute, letters).boosted(LETTER_WEIGHT),
        )))
    }

    /// Whether a word is a stop word in a default attribute that has stems.
    pub(super) fn is_common(&self, word: &str) -> bool {
        let mut analyses = self
            .fields
            .iter()
            .filter_map(|field| self.analysis(&field.attribute));
        analyses.any(|analysis| analysis.has_both_forms() && is_stop_word(&analysis, word))
    }

    fn text(
        &mut self,
        attribute: &str,
        analysis: &Analysis,
        literal: Literal<'_>,
        context: Context,
    ) -> Option<Clause> {
        let complete_tokens = analyze_query(analysis, &[literal.text], false);
        let prefix_tokens = literal
            .is_prefix
            .then(|| analyze_query(analysis, &[literal.text], true))
            .filter(|prefix_tokens| prefix_tokens.prefix.is_some());
        let n_terms = prefix_tokens
            .as_ref()
            .map_or(complete_tokens.tokens.len(), |prefix_tokens| {
                prefix_tokens.tokens.len() + 1
            });
        // `wi-fi` is a phrase where it decides a match. A sentence without spaces is not.
        let is_compound = !context.is_optional && !literal.text.chars().any(is_unspaced);
        let slop = literal
            .slop
            .or(is_compound.then_some(0))
            .filter(|_| n_terms > 1);
        let is_costly = slop.is_some() || prefix_tokens.is_some() || !context.is_optional;
        self.n_empty_words += usize::from(n_terms == 0);
        if self.n_empty_words > EMPTY_WORD_BUDGET {
            self.spend_budget(usize::MAX)?;
        }
        self.spend_budget(n_terms + if is_costly { PASS_COST } else { 0 })?;
        let clause = |terms: QueryTokens| Clause::Text {
            attribute: attribute.to_owned(),
            terms,
            slop,
        };
        match prefix_tokens {
            None => (!complete_tokens.is_empty()).then(|| clause(complete_tokens)),
            // A finished word is longer than its stem, so the prefix alone would miss it.
            Some(prefix_tokens) if slop.is_none() => Some(clause(QueryTokens {
                prefix: prefix_tokens.prefix,
                ..complete_tokens
            })),
            Some(prefix_tokens) if analysis.stemming && complete_tokens.tokens.len() == n_terms => {
                Clause::any(vec![clause(prefix_tokens), clause(complete_tokens)])
            }
            Some(prefix_tokens) => Some(clause(prefix_tokens)),
        }
    }
}

fn any_term(attribute: &str, terms: QueryTokens) -> Clause {
    Clause::Text {
        attribute: attribute.to_owned(),
        terms,
        slop: None,
    }
}

/// Whether a token is made of letters of a script without spaces.
fn is_gram((_, term): &(usize, Box<str>)) -> bool {
    term.starts_with(is_unspaced)
}

/// Whether a text is a single letter, a stop word, or one or two letters short of one. The analyzer does not list them.
fn begins_stop_word(analysis: &Analysis, text: &str) -> bool {
    checkpoint();
    let n_letters = text.chars().count();
    if n_letters > STOP_WORD_LETTERS_MAX
        || !text.chars().all(char::is_alphabetic)
        || text.contains(is_unspaced)
    {
        return false;
    }
    let endings = || ('a'..='z').map(String::from).chain([String::new()]);
    let completions =
        endings().flat_map(|first| endings().map(move |second| format!("{text}{first}{second}")));
    let completions: Vec<String> = completions.collect();
    let unstemmed = Analysis {
        stemming: false,
        ..*analysis
    };
    n_letters == 1
        || analyze_query(&unstemmed, &[&completions.join(" ")], false)
            .tokens
            .len()
            < completions.len()
}
