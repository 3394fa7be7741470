//! Synonyms: the rules of a namespace, and their analyzed form, in which a search looks up its words.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::xxh3_64;

use super::variants::fold;
use crate::error::cancellation::checkpoint;
use crate::error::{Error, Result};
use crate::text::{Analyzer, QueryTokens, analyze_query};
use crate::types::tokens::SYMBOLS;
use crate::types::{Analysis, NamespaceSchema, Tokenizer};

/// Bytes of the stored rules. Every manifest holds them.
const STORED_BYTES_MAX: usize = 1 << 20;
/// Bytes of the stored rules, times the analyses of the attributes. Bounds the time and the memory of a thesaurus.
const ANALYZED_BYTES_MAX: usize = 16 << 20;
/// Memory of a string or a list beyond its content.
const ALLOCATION_BYTES: usize = 16;
/// Phrases on one side of a rule.
const PHRASES_MAX: usize = 100;
/// Words of a phrase.
pub(super) const PHRASE_WORDS_MAX: usize = 8;
const PHRASE_BYTES_MAX: usize = 256;

/// A rule that lets a search box find other words than those typed.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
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

    fn without_repeats(self) -> Self {
        match self {
            Self::Mutual(phrases) => Self::Mutual(without_repeats(phrases)),
            Self::OneWay { from, to } => Self::OneWay {
                from: without_repeats(from),
                to: without_repeats(to),
            },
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

/// Checks that stored rules are small enough to serve all attributes of a schema. Errors: `InvalidRequest`.
pub fn check_size(stored_rules: &str, schema: &NamespaceSchema) -> Result<()> {
    let n_analyses = analyses(schema).len();
    let max_bytes = ANALYZED_BYTES_MAX / n_analyses.max(1);
    if stored_rules.len() > max_bytes {
        return Err(Error::invalid(format!(
            "`synonyms`: expected at most {max_bytes} bytes of JSON for attributes with {n_analyses} different settings of `full_text_search`, found {}: keep fewer rules, or give attributes the same settings",
            stored_rules.len()
        )));
    }
    Ok(())
}

/// The analyses that stored rules serve. If the schema has outgrown them, these are the analyses of its oldest attributes.
pub fn served_analyses(stored_rules: &str, schema: &NamespaceSchema) -> Vec<Analysis> {
    let mut analyses = analyses(schema);
    analyses.truncate(ANALYZED_BYTES_MAX / stored_rules.len().max(1));
    analyses
}

/// The distinct analyses of a schema, by the age of their attributes.
fn analyses(schema: &NamespaceSchema) -> Vec<Analysis> {
    let attributes = schema.attributes.values();
    let by_id: BTreeMap<_, _> = attributes
        .filter_map(|attribute| Some((attribute.id, attribute.full_text?.analysis)))
        .collect();
    let mut seen = BTreeSet::new();
    let analyses = by_id.into_values();
    analyses.filter(|analysis| seen.insert(*analysis)).collect()
}

/// The rules of a namespace, analyzed for its full-text attributes.
#[derive(Debug)]
pub struct Thesaurus {
    /// Without repeated rules and phrases.
    rules: Vec<SynonymRule>,
    /// For each analysis, the typed phrases in ascending order.
    indexes: BTreeMap<Analysis, Box<[TypedPhrase]>>,
}

/// A phrase that a rule applies to.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct TypedPhrase {
    /// The hash of its lookup key. Other keys may have it too.
    hash: u32,
    rule: u32,
    position: u32,
}

fn hash(key: &str) -> u32 {
    xxh3_64(key.as_bytes()) as u32
}

impl Thesaurus {
    /// Analyzes rules for the [`served_analyses`].
    pub fn new(rules: Vec<SynonymRule>, analyses: &[Analysis]) -> Self {
        let rules = without_repeats(rules.into_iter().map(SynonymRule::without_repeats));
        let index = |analysis: &Analysis| {
            let mut keys = LookupKeys::new(analysis);
            let mut index = Vec::new();
            for (rule, phrases) in (0..).zip(rules.iter().map(|rule| rule.sides().0)) {
                checkpoint();
                let mut rule_keys = BTreeSet::new();
                for (position, phrase) in (0..).zip(phrases) {
                    let key = keys.of(phrase);
                    let hash = hash(&key);
                    if !key.is_empty() && rule_keys.insert(key) {
                        index.push(TypedPhrase {
                            hash,
                            rule,
                            position,
                        });
                    }
                }
            }
            index.sort_unstable();
            (*analysis, index.into_boxed_slice())
        };
        Self {
            indexes: analyses.iter().map(index).collect(),
            rules,
        }
    }

    /// The approximate memory, bytes.
    pub fn memory_bytes(&self) -> u64 {
        let list_bytes = |phrases: &Vec<String>| {
            let texts = phrases.iter().map(|text| text.len() + ALLOCATION_BYTES);
            phrases.capacity() * size_of::<String>() + ALLOCATION_BYTES + texts.sum::<usize>()
        };
        let rules = self.rules.iter().map(|rule| match rule {
            SynonymRule::Mutual(phrases) => list_bytes(phrases),
            SynonymRule::OneWay { from, to } => list_bytes(from) + list_bytes(to),
        });
        let indexes = self.indexes.values().map(|index| size_of_val(&**index));
        (size_of_val(&self.rules[..]) + rules.chain(indexes).sum::<usize>()) as u64
    }

    pub(super) fn serves(&self, analysis: &Analysis) -> bool {
        self.indexes.contains_key(analysis)
    }

    /// Looks at the phrases that a typed one may also find, given its lookup key. Each item stands for the work on one phrase, and
    /// has its terms if it is a synonym.
    pub(super) fn find<'a>(
        &'a self,
        analysis: Analysis,
        key: &'a str,
    ) -> impl Iterator<Item = Option<QueryTokens>> + 'a {
        let index = self.indexes.get(&analysis).map_or(&[][..], |index| index);
        let hash = hash(key);
        let entries = index[index.partition_point(|entry| entry.hash < hash)..].iter();
        let entries = entries.take_while(move |entry| entry.hash == hash);
        entries.flat_map(move |entry| {
            let mut keys = LookupKeys::new(&analysis);
            let (typed_phrases, phrases) = self.rules[entry.rule as usize].sides();
            let applies = keys.of(&typed_phrases[entry.position as usize]) == key;
            let phrases = if applies { phrases } else { &[] };
            let synonyms = phrases.iter().map(move |phrase| {
                let terms = (keys.of(phrase) != key).then(|| analyze_words(&analysis, phrase));
                terms.filter(|terms| !terms.is_empty())
            });
            std::iter::once(None).chain(synonyms)
        })
    }
}

fn without_repeats<T: Ord + Clone>(items: impl IntoIterator<Item = T>) -> Vec<T> {
    let mut seen = BTreeSet::new();
    let items = items.into_iter();
    items.filter(|item| seen.insert(item.clone())).collect()
}

fn analyze_words(analysis: &Analysis, phrase: &str) -> QueryTokens {
    let texts = match analysis.tokenizer {
        Tokenizer::PreTokenizedArray => phrase.split_whitespace().collect(),
        // As one text, so that its stop words keep their positions.
        _ => vec![phrase],
    };
    analyze_query(analysis, &texts, false)
}

/// Makes the keys by which typed words and those of a rule are compared. That of a phrase is those of its words, joined.
///
/// Stop words and symbols are kept, so that `vitamin a` is not `vitamin`, and `C++` not `C#`.
pub(super) struct LookupKeys(Analyzer);

impl LookupKeys {
    pub(super) fn new(analysis: &Analysis) -> Self {
        Self(Analyzer::for_query(&Analysis {
            remove_stopwords: false,
            ..*analysis
        }))
    }

    pub(super) fn of(&mut self, phrase: &str) -> String {
        let mut key = String::new();
        for word in phrase.split_whitespace() {
            self.0.each_token(&fold(word), &mut |token| {
                key.push(' ');
                key.push_str(token);
            });
            key.extend(word.chars().filter(|letter| SYMBOLS.contains(letter)));
        }
        key
    }
}
