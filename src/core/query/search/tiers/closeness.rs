//! Judges from its texts how closely a row has the words of a search.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use super::{SYMBOLS, Tiers};
use crate::query::reply::Row;
use crate::text::{Analyzer, QueryTokens};
use crate::types::{NamespaceSchema, Value};

/// Bytes of a text that are looked at.
const TEXT_BYTES_MAX: usize = 64 << 10;
/// Bytes of the longest value that may consist of some of the words.
const WHOLE_VALUE_BYTES_MAX: usize = 256;

/// The closeness of a row to the words. A greater one ranks first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default)]
pub(super) struct Closeness {
    pub(super) n_exact_words: u32,
    n_adjacent_pairs: u32,
    /// Whether a value has the typed words with their symbols, if they have any.
    has_symbols: bool,
    coverage: Coverage,
}

/// The part of a value that the words make up.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default)]
enum Coverage {
    #[default]
    Other,
    /// A value consists of some of the words, and another has the rest.
    Split {
        n_other_tokens: Reverse<u32>,
        /// The score of the rest alone. That of all words would count twice those which both values have.
        score_bits: u64,
    },
    Start,
    Whole,
}

/// A way to match one of the words in an attribute.
struct Form<'a> {
    word: usize,
    terms: &'a QueryTokens,
    is_exact: bool,
}

/// The words of a search that a text has, as bits by their positions.
#[derive(Default)]
struct FoundWords {
    words: u32,
    n_tokens: u32,
    has_other_token: bool,
    exact_words: u32,
    /// The words that follow the one before them.
    adjacent_pairs: u32,
    coverage: Coverage,
}

impl FoundWords {
    fn is_whole_value(&self) -> bool {
        self.words != 0 && !self.has_other_token
    }
}

/// The words of a search, prepared for reading texts.
pub(super) struct Judge<'a> {
    n_words: usize,
    /// The typed words that have symbols, in lower case.
    symbol_words: Vec<String>,
    minor_attributes: &'a BTreeSet<String>,
    attributes: BTreeMap<&'a str, (Analyzer, Vec<Form<'a>>)>,
}

impl<'a> Judge<'a> {
    pub(super) fn new(tiers: &'a Tiers, schema: &NamespaceSchema) -> Self {
        let words = &tiers.words;
        let mut attributes: BTreeMap<&str, (Analyzer, Vec<Form<'_>>)> = BTreeMap::new();
        for (word, plain_word) in words.iter().enumerate() {
            for leaf in plain_word.clause.leaves() {
                let attribute = schema.get(leaf.attribute);
                let Some(full_text) = attribute.and_then(|attribute| attribute.full_text) else {
                    continue;
                };
                let new_entry = || (Analyzer::new(&full_text.analysis), Vec::new());
                let (_, forms) = attributes.entry(leaf.attribute).or_insert_with(new_entry);
                forms.push(Form {
                    word,
                    terms: leaf.terms,
                    is_exact: leaf.is_exact,
                });
            }
        }
        let typed_words = words.iter().map(|word| word.text.to_lowercase());
        Self {
            n_words: words.len(),
            symbol_words: typed_words.filter(|word| word.contains(SYMBOLS)).collect(),
            minor_attributes: &tiers.minor_attributes,
            attributes,
        }
    }

    /// The attribute in which one of `rows` has a value that consists of the most words, and those words as bits.
    pub(super) fn longest_whole_value<'r>(&mut self, rows: &'r [Row]) -> Option<(&'r str, u32)> {
        let mut whole_values = Vec::new();
        for (name, value) in rows.iter().flat_map(|row| &row.attributes) {
            if let Some((analyzer, forms)) = self.attributes.get_mut(&**name)
                && let Value::String(text) = value
                && text.len() <= WHOLE_VALUE_BYTES_MAX
            {
                let found = find_words(analyzer, forms, self.n_words, text);
                whole_values.extend(found.is_whole_value().then_some((&**name, found.words)));
            }
        }
        (whole_values.into_iter()).min_by_key(|(_, words)| Reverse(words.count_ones()))
    }

    /// Judges a row by the attributes that it was read with.
    pub(super) fn closeness(&mut self, row: &Row, remainder_score: f64) -> Closeness {
        let (mut found, mut has_symbols) = (FoundWords::default(), false);
        let (mut whole_values, mut main_values) = (Vec::new(), Vec::new());
        for (name, value) in &row.attributes {
            let Some((analyzer, forms)) = self.attributes.get_mut(&**name) else {
                continue;
            };
            for text in texts(value) {
                let in_text = find_words(analyzer, forms, self.n_words, text);
                found.exact_words |= in_text.exact_words;
                found.adjacent_pairs |= in_text.adjacent_pairs;
                // One of many tags says less about a row than its whole title, and the request's weights must prevail.
                let is_tag = matches!(value, Value::Array(values) if values.len() > 1);
                whole_values.extend((!is_tag && in_text.is_whole_value()).then_some(in_text.words));
                if !is_tag && !self.minor_attributes.contains(&**name) {
                    found.coverage = found.coverage.max(in_text.coverage);
                    main_values.extend(matches!(value, Value::String(_)).then_some(in_text));
                }
                has_symbols |= !self.symbol_words.is_empty() && has_all(text, &self.symbol_words);
            }
        }
        for words in whole_values {
            let other_words = !words & ((1 << self.n_words) - 1);
            let has_rest =
                |value: &&FoundWords| other_words != 0 && value.words & other_words == other_words;
            for value in main_values.iter().filter(has_rest) {
                let n_other_tokens = value.n_tokens.saturating_sub(other_words.count_ones());
                found.coverage = found.coverage.max(Coverage::Split {
                    n_other_tokens: Reverse(n_other_tokens),
                    score_bits: remainder_score.to_bits(),
                });
            }
        }
        Closeness {
            n_exact_words: found.exact_words.count_ones(),
            n_adjacent_pairs: found.adjacent_pairs.count_ones(),
            has_symbols,
            coverage: found.coverage,
        }
    }
}

fn find_words(
    analyzer: &mut Analyzer,
    forms: &[Form<'_>],
    n_words: usize,
    text: &str,
) -> FoundWords {
    let (mut found, mut previous_words) = (FoundWords::default(), 0);
    let mut seen_terms = BTreeSet::new();
    // The words of the tokens before the first other one.
    let mut leading_words = 0_u32;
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
        found.adjacent_pairs |= words & (previous_words << 1);
        previous_words = words;
        found.words |= words;
        found.n_tokens += 1;
        found.has_other_token |= words == 0;
        leading_words |= if found.has_other_token { 0 } else { words };
    });
    for form in forms.iter().filter(|form| form.is_exact) {
        let terms = &form.terms.tokens;
        if !terms.is_empty() && terms.iter().all(|(_, term)| seen_terms.contains(term)) {
            found.exact_words |= 1 << form.word;
        }
    }
    found.coverage = match (
        leading_words.count_ones() as usize == n_words,
        found.has_other_token,
    ) {
        (true, false) => Coverage::Whole,
        (true, true) => Coverage::Start,
        (false, _) => Coverage::Other,
    };
    found
}

fn has_all(text: &str, lowercase_words: &[String]) -> bool {
    let text = text.to_lowercase();
    lowercase_words.iter().all(|word| text.contains(word))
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
