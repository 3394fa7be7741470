//! Synonyms: the rules of a namespace, and their analyzed form, in which a search looks up its words.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::tiers::SYMBOLS;
use super::variants::fold;
use crate::error::{Error, Result};
use crate::text::{QueryTokens, analyze_query};
use crate::types::{Analysis, NamespaceSchema, Tokenizer};

/// Bytes of the stored rules. Every manifest holds them.
const STORED_BYTES_MAX: usize = 1 << 20;
/// Phrases on one side of a rule.
const PHRASES_MAX: usize = 100;
/// Words of a phrase.
pub(super) const PHRASE_WORDS_MAX: usize = 8;
const PHRASE_BYTES_MAX: usize = 256;

/// A rule that lets a search box find other words than those typed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(untagged)]
pub enum SynonymRule {
    /// Each of these words or phrases also finds the others.
    Mutual(Vec<String>),
    /// Each of `from` also finds all of `to`, but not the reverse.
    OneWay {
        /// The words or phrases that people type.
        from: Vec<String>,
        /// The words or phrases that documents have.
        to: Vec<String>,
    },
}

impl SynonymRule {
    /// The phrases that are typed, and those that they find.
    fn sides(&self) -> (&[String], &[String]) {
        match self {
            Self::Mutual(phrases) => (phrases, phrases),
            Self::OneWay { from, to } => (from, to),
        }
    }

    fn check(&self, path: &str) -> Result<()> {
        match self {
            Self::Mutual(phrases) => check_phrases(path, phrases, 2),
            Self::OneWay { from, to } => {
                check_phrases(&format!("{path}.from"), from, 1)?;
                check_phrases(&format!("{path}.to"), to, 1)
            }
        }
    }
}

fn check_phrases(path: &str, phrases: &[String], n_min: usize) -> Result<()> {
    if !(n_min..=PHRASES_MAX).contains(&phrases.len()) {
        return Err(Error::invalid(format!(
            "`{path}`: expected {n_min} to {PHRASES_MAX} words or phrases, each a string of its own, found {}",
            phrases.len()
        )));
    }
    for (position, phrase) in phrases.iter().enumerate() {
        let n_words = phrase.split_whitespace().count();
        let problem = if phrase.len() > PHRASE_BYTES_MAX {
            format!(
                "expected at most {PHRASE_BYTES_MAX} bytes, found {}",
                phrase.len()
            )
        } else if n_words > PHRASE_WORDS_MAX {
            format!("expected at most {PHRASE_WORDS_MAX} words, found {n_words}")
        } else if !phrase.contains(|letter: char| letter.is_alphanumeric() || !letter.is_ascii()) {
            format!("expected a word, found {phrase:?}")
        } else if phrase.contains(", ") || phrase.contains("=>") {
            format!(
                "expected one word or phrase, found {phrase:?}: give each as a string of its own"
            )
        } else {
            continue;
        };
        return Err(Error::invalid(format!("`{path}[{position}]`: {problem}")));
    }
    Ok(())
}

/// Checks rules and returns their stored form; `None` for no rules. Errors: `InvalidRequest`, naming the rule.
pub fn encode(rules: &[SynonymRule]) -> Result<Option<String>> {
    for (position, rule) in rules.iter().enumerate() {
        rule.check(&format!("synonyms[{position}]"))?;
    }
    let stored_rules = serde_json::to_string(rules)
        .map_err(|error| Error::internal(format!("cannot encode synonyms: {error}")))?;
    if stored_rules.len() > STORED_BYTES_MAX {
        return Err(Error::invalid(format!(
            "`synonyms`: expected at most {STORED_BYTES_MAX} bytes of JSON, found {}: keep only the words that your documents have",
            stored_rules.len()
        )));
    }
    Ok((!rules.is_empty()).then_some(stored_rules))
}

/// Inverts [`encode`]. Errors: `Internal` for text that it did not write.
pub fn decode(stored_rules: &str) -> Result<Vec<SynonymRule>> {
    serde_json::from_str(stored_rules).map_err(|error| {
        Error::internal(format!(
            "the stored synonyms are unreadable ({error}): set them again"
        ))
    })
}

/// The rules of a namespace, analyzed for its full-text attributes.
#[derive(Debug)]
pub struct Thesaurus {
    rules: Vec<SynonymRule>,
    /// The positions of the rules for each typed phrase, by its [`lookup_key`].
    rules_by_key: BTreeMap<Analysis, BTreeMap<String, Vec<usize>>>,
}

impl Thesaurus {
    /// Analyzes rules for the attributes of a schema.
    pub fn new(rules: Vec<SynonymRule>, schema: &NamespaceSchema) -> Self {
        let index = |analysis: Analysis| {
            let mut positions: BTreeMap<String, Vec<usize>> = BTreeMap::new();
            for (position, rule) in rules.iter().enumerate() {
                for phrase in rule.sides().0 {
                    let key = lookup_key(&analysis, phrase);
                    positions.entry(key).or_default().push(position);
                }
            }
            positions.remove("");
            (analysis, positions)
        };
        Self {
            rules_by_key: analyses(schema).into_iter().map(index).collect(),
            rules,
        }
    }

    /// Whether it was analyzed for all attributes of a schema.
    pub fn covers(&self, schema: &NamespaceSchema) -> bool {
        let is_known = |analysis| self.rules_by_key.contains_key(analysis);
        analyses(schema).iter().all(is_known)
    }

    /// The terms of the phrases that a typed one also finds, given its [`lookup_key`].
    pub(super) fn find<'a>(
        &'a self,
        analysis: Analysis,
        key: &'a str,
    ) -> impl Iterator<Item = QueryTokens> + 'a {
        let positions = (self.rules_by_key.get(&analysis)).and_then(|by_key| by_key.get(key));
        let phrases =
            (positions.into_iter().flatten()).flat_map(|position| self.rules[*position].sides().1);
        phrases
            .filter(move |phrase| lookup_key(&analysis, phrase) != key)
            .map(move |phrase| analyze_words(&analysis, phrase))
            .filter(|terms| !terms.is_empty())
    }
}

fn analyses(schema: &NamespaceSchema) -> BTreeSet<Analysis> {
    let attributes = schema.attributes.values();
    let full_texts = attributes.filter_map(|attribute| attribute.full_text);
    full_texts.map(|full_text| full_text.analysis).collect()
}

fn analyze_words(analysis: &Analysis, phrase: &str) -> QueryTokens {
    let texts = match analysis.tokenizer {
        Tokenizer::PreTokenizedArray => phrase.split_whitespace().collect(),
        // As one text, so that its stop words keep their positions.
        _ => vec![phrase],
    };
    analyze_query(analysis, &texts, false)
}

/// The form in which typed words and those of a rule are compared. That of a phrase is those of its words, joined.
///
/// Stop words and symbols are kept, so that `vitamin a` is not `vitamin`, and `C++` not `C#`.
pub(super) fn lookup_key(analysis: &Analysis, phrase: &str) -> String {
    let analysis = Analysis {
        remove_stopwords: false,
        ..*analysis
    };
    let mut key = String::new();
    for word in phrase.split_whitespace() {
        for (_, token) in analyze_query(&analysis, &[&fold(word)], false).tokens {
            key.push(' ');
            key.push_str(&token);
        }
        key.extend(word.chars().filter(|letter| SYMBOLS.contains(letter)));
    }
    key
}
