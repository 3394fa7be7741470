//! The order of the rows that have all words of a search: they come first, and among them exact spellings, then adjacent words.
//!
//! The index has no positions, so this needs the texts. It is therefore done for a window of the best such rows, whose scores are
//! raised above those of all others.

use std::collections::{BTreeMap, BTreeSet};

use super::clause::Clause;
use super::lower;
use crate::query::reply::{Dist, Row};
use crate::query::request::{Include, Query, RankBy, ScoreExpr};
use crate::text::{Analyzer, QueryTokens, is_unspaced};
use crate::types::document::RawValue;
use crate::types::filter::{Filter, TokenOp};
use crate::types::{DocId, NamespaceSchema, Value};

/// Words of the longest search that has tiers. Few rows have all words of a longer one, and its score finds them.
pub const WORDS_MAX: usize = 8;
/// Lookups that the filter of a window may need: one for each word in each attribute.
const LOOKUPS_MAX: usize = 128;
const WINDOW_ROWS: usize = 100;
/// Bytes of a text that are looked at.
const TEXT_BYTES_MAX: usize = 64 << 10;
/// Symbols that tell names apart, such as `C++` and `C#`, though tokenizers drop them.
const SYMBOLS: [char; 6] = ['+', '#', '$', '%', '&', '@'];

/// A word of a search that has no syntax.
#[derive(Debug, Clone)]
pub(super) struct PlainWord {
    pub(super) text: String,
    pub(super) clause: Clause,
}

/// The words by which the rows of a search are put in tiers.
#[derive(Debug, Clone)]
pub struct Tiers {
    words: Vec<PlainWord>,
}

/// How closely a row has the words. A greater one ranks first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Closeness {
    n_exact_words: u32,
    n_adjacent_pairs: u32,
    verbatim: Verbatim,
}

/// Where a row has the text as it was typed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Verbatim {
    Nowhere,
    WithinValue,
    StartOfValue,
    WholeValue,
}

/// A way to match one of the words in an attribute.
struct Form<'a> {
    word: usize,
    terms: &'a QueryTokens,
    is_exact: bool,
}

impl Tiers {
    /// `None` if scores alone give the order: for many words, and for a single one without variants or symbols.
    pub(super) fn new(words: Vec<PlainWord>, n_attributes: usize) -> Option<Self> {
        let is_needed = match &words[..] {
            [] => false,
            [word] => {
                word.clause.leaves().iter().any(|leaf| !leaf.is_exact)
                    || word
                        .text
                        .contains(|letter: char| !letter.is_alphanumeric() || is_unspaced(letter))
            }
            words => words.len() <= WORDS_MAX,
        };
        (is_needed && words.len() * n_attributes <= LOOKUPS_MAX).then_some(Self { words })
    }

    /// The queries for the best rows of `query` that have all words: as typed, and in any form.
    pub fn windows(&self, query: &Query) -> Vec<Query> {
        let clauses = || self.words.iter().map(|word| &word.clause);
        let mut filters = vec![
            Filter::And(clauses().map(exact_filter).collect()),
            Filter::And(clauses().map(lower::filter).collect()),
        ];
        filters.dedup();
        let attributes = self.forms().into_keys().map(str::to_owned).collect();
        let include = Include::Only(attributes);
        let window = |filter| Query {
            filter: Filter::both(query.filter.clone(), Some(filter)),
            include: include.clone(),
            ..Query::new(query.rank_by.clone(), WINDOW_ROWS)
        };
        filters.into_iter().map(window).collect()
    }

    /// The query for the rows that `query` would return, or skip, without tiers.
    pub fn without_tiers(query: &Query) -> Query {
        let grouped_by = query.per.iter().flat_map(|per| per.attributes.clone());
        Query {
            filter: query.filter.clone(),
            per: query.per.clone(),
            include: Include::Only(grouped_by.collect()),
            ..Query::new(query.rank_by.clone(), query.offset + query.limit)
        }
    }

    /// Returns `query` with its tiers, given the rows of [`Self::windows`] and of [`Self::without_tiers`]. No other row can win.
    pub fn apply(
        &self,
        query: &Query,
        schema: &NamespaceSchema,
        window: &[Row],
        best_rows: &[Row],
    ) -> Query {
        let (RankBy::Score(score), Some(Dist::Score(best_score))) =
            (&query.rank_by, best_rows.first().and_then(|row| row.dist))
        else {
            return query.clone();
        };
        let mut addends = vec![score.clone()];
        for (ids, tier) in self.classify(schema, window).into_values().zip(1_u32..) {
            addends.push(ScoreExpr::Product {
                weight: f64::from(tier) * best_score.ceil(),
                clause: Box::new(ScoreExpr::Filter(id_filter(ids))),
            });
        }
        let rows = window.iter().chain(best_rows);
        Query {
            rank_by: RankBy::Score(ScoreExpr::Sum(addends)),
            filter: Some(id_filter(rows.map(|row| &row.id).collect())),
            ..query.clone()
        }
    }

    /// The forms of the words, by attribute.
    fn forms(&self) -> BTreeMap<&str, Vec<Form<'_>>> {
        let mut forms: BTreeMap<&str, Vec<Form<'_>>> = BTreeMap::new();
        for (word, plain_word) in self.words.iter().enumerate() {
            for leaf in plain_word.clause.leaves() {
                forms.entry(leaf.attribute).or_default().push(Form {
                    word,
                    terms: leaf.terms,
                    is_exact: leaf.is_exact,
                });
            }
        }
        forms
    }

    fn classify<'a>(
        &self,
        schema: &NamespaceSchema,
        rows: &'a [Row],
    ) -> BTreeMap<Closeness, BTreeSet<&'a DocId>> {
        let typed_words = self.words.iter().map(|word| word.text.as_str());
        let typed_text = comparable(&typed_words.collect::<Vec<_>>().join(" "));
        let mut attributes = BTreeMap::new();
        for (name, forms) in self.forms() {
            if let Some(full_text) = schema.get(name).and_then(|attribute| attribute.full_text) {
                attributes.insert(name, (Analyzer::new(&full_text.analysis), forms));
            }
        }
        let mut tiers: BTreeMap<Closeness, BTreeSet<&DocId>> = BTreeMap::new();
        for row in rows {
            let (mut exact_words, mut adjacent_pairs, mut verbatim) = (0, 0, Verbatim::Nowhere);
            for (name, value) in &row.attributes {
                let Some((analyzer, forms)) = attributes.get_mut(&**name) else {
                    continue;
                };
                for text in texts(value) {
                    let found = find_words(analyzer, forms, text);
                    exact_words |= found.exact_words;
                    adjacent_pairs |= found.adjacent_pairs;
                    if found.words.count_ones() as usize == self.words.len() {
                        verbatim = verbatim.max(find_verbatim(&typed_text, text));
                    }
                }
            }
            let closeness = Closeness {
                n_exact_words: u32::count_ones(exact_words),
                n_adjacent_pairs: u32::count_ones(adjacent_pairs),
                verbatim,
            };
            tiers.entry(closeness).or_default().insert(&row.id);
        }
        tiers
    }
}

/// The words of a search that a text has, as bits by their positions.
#[derive(Default)]
struct FoundWords {
    words: u32,
    exact_words: u32,
    /// The words that follow the one before them.
    adjacent_pairs: u32,
}

fn find_words(analyzer: &mut Analyzer, forms: &[Form<'_>], text: &str) -> FoundWords {
    let (mut found, mut previous_words) = (FoundWords::default(), 0);
    let mut seen_terms = BTreeSet::new();
    analyzer.each_token(text, &mut |token| {
        let mut words = 0;
        for form in forms {
            let term = form.terms.tokens.iter().find(|(_, term)| **term == *token);
            let prefix = form.terms.prefix.as_ref();
            if term.is_some() || prefix.is_some_and(|(_, prefix)| token.starts_with(&**prefix)) {
                words |= 1 << form.word;
                seen_terms.extend(term.map(|(_, term)| term));
            }
        }
        found.words |= words;
        found.adjacent_pairs |= words & (previous_words << 1);
        previous_words = words;
    });
    for form in forms.iter().filter(|form| form.is_exact) {
        let terms = &form.terms.tokens;
        if !terms.is_empty() && terms.iter().all(|(_, term)| seen_terms.contains(term)) {
            found.exact_words |= 1 << form.word;
        }
    }
    found
}

fn find_verbatim(typed_text: &str, text: &str) -> Verbatim {
    let text = comparable(text);
    if text == typed_text {
        Verbatim::WholeValue
    } else if text.starts_with(typed_text) {
        Verbatim::StartOfValue
    } else if text.contains(typed_text) {
        Verbatim::WithinValue
    } else {
        Verbatim::Nowhere
    }
}

/// A text in lower case, with single spaces in place of punctuation.
fn comparable(text: &str) -> String {
    let words = text.split(|letter: char| !letter.is_alphanumeric() && !SYMBOLS.contains(&letter));
    let words: Vec<&str> = words.filter(|word| !word.is_empty()).collect();
    words.join(" ").to_lowercase()
}

/// The strings of a value, as far as they are looked at.
fn texts(value: &Value) -> impl Iterator<Item = &str> {
    let values = match value {
        Value::Array(values) => &values[..],
        other => std::slice::from_ref(other),
    };
    let mut bytes_left = TEXT_BYTES_MAX;
    values.iter().filter_map(move |value| match value {
        Value::String(text) if bytes_left > 0 => {
            let text = &text[..text.floor_char_boundary(bytes_left)];
            bytes_left = bytes_left.saturating_sub(text.len() + 1);
            Some(text)
        }
        _ => None,
    })
}

/// The filter for the rows that have a word as it was typed.
fn exact_filter(word: &Clause) -> Filter {
    let leaves = word.leaves().into_iter();
    let leaves = leaves.filter(|leaf| leaf.is_exact && !leaf.terms.tokens.is_empty());
    let filters = leaves.map(|leaf| Filter::Terms {
        attribute: leaf.attribute.to_owned(),
        op: match leaf.terms.tokens.len() {
            1 => TokenOp::Any,
            _ => TokenOp::All,
        },
        terms: QueryTokens {
            tokens: leaf.terms.tokens.clone(),
            prefix: None,
        },
        slop: 0,
    });
    lower::unwrap_or_join(filters.collect(), Filter::Or)
}

fn id_filter(ids: BTreeSet<&DocId>) -> Filter {
    let raw_id = |id: &DocId| match id {
        DocId::Uint(id) => RawValue::Uint(*id),
        DocId::Uuid(id) => RawValue::String(id.to_string().into()),
        DocId::String(id) => RawValue::String((**id).into()),
    };
    Filter::In {
        attribute: "id".to_owned(),
        values: ids.into_iter().map(raw_id).collect(),
        negated: false,
    }
}
