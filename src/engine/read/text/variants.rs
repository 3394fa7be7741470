//! Finds the variants of a search's words that visible documents have.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use futures::future::{FutureExt, OptionFuture, try_join, try_join_all};

use super::terms::{Frequencies, Vocabulary};
use crate::error::Result;
use crate::query::search::variants::{TypedWord, Variant, may_write_any, variant_weight};
use crate::query::tiers::WORDS_MAX;
use crate::read::source::Source;
use crate::text::QueryTokens;

/// Terms up to which the dictionaries of an attribute are read whole, which finds words inside longer terms too.
pub(in crate::read) const WHOLE_DICTIONARY_TERMS_MAX: u64 = 300_000;
/// Words of one search that are looked up, and the prefixes that are tried for one of them. Each prefix is a lookup of its own.
const LOOKED_UP_WORDS_MAX: usize = 32;
const PREFIXES_MAX: usize = 8;

/// The outcome of looking up the words of a search.
pub(in crate::read) struct FoundWords {
    pub(in crate::read) variants: Vec<Variant>,
    /// The frequencies of the words as typed.
    pub(in crate::read) frequencies: Frequencies,
}

/// Finds the variants of the words. In a long search only unknown words get any: the others would slow it down, and seldom change
/// its first rows.
///
/// Errors: from the readers, naming the segment. Cancel safe.
pub(in crate::read) async fn find(source: &Source, words: &[TypedWord]) -> Result<FoundWords> {
    let mut by_attribute: BTreeMap<&str, Vec<TypedWord>> = BTreeMap::new();
    for word in words {
        let words = by_attribute.entry(&word.attribute).or_default();
        if words.len() < LOOKED_UP_WORDS_MAX {
            words.push(word.clone());
        }
    }
    let mut lookups = Vec::new();
    for (attribute, words) in by_attribute {
        lookups.push(Lookup::start(source, attribute, words));
    }
    let lookups = try_join_all(lookups).await?;
    let known_words = lookups.iter().flat_map(|lookup| &lookup.known_words);
    let known_words: BTreeSet<&str> = known_words.map(String::as_str).collect();
    let mut variants = Vec::new();
    for lookup in &lookups {
        variants.push(lookup.variants(&known_words));
    }
    let variants = try_join_all(variants).await?.concat();
    let frequencies = lookups
        .into_iter()
        .map(|lookup| (lookup.attribute.to_owned(), lookup.counts.by_term));
    Ok(FoundWords {
        variants,
        frequencies: frequencies.collect(),
    })
}

/// The words of a search in one attribute.
struct Lookup<'a> {
    attribute: &'a str,
    vocabulary: Vocabulary<'a>,
    words: Vec<TypedWord>,
    /// The texts of those that a visible document has as typed.
    known_words: Vec<String>,
    counts: Counts,
    /// The candidates of a short search, if all its words are known.
    likely_candidates: Option<Candidates>,
}

/// The possible variants of some words.
#[derive(Clone)]
struct Candidates {
    /// The terms that may write any of the words.
    stored_terms: Vec<Box<str>>,
    /// Each with the number of its word.
    variants: Vec<(usize, QueryTokens)>,
    counts: Counts,
}

/// Document frequencies.
#[derive(Clone, Default)]
struct Counts {
    by_term: BTreeMap<Box<str>, u64>,
    n_texts: u64,
}

impl Counts {
    async fn load(vocabulary: &Vocabulary<'_>, queries: Vec<&QueryTokens>) -> Result<Self> {
        let tokens = queries.into_iter().flat_map(|query| &query.tokens);
        let terms: BTreeSet<Box<str>> = tokens.map(|(_, term)| term.clone()).collect();
        let corpus = vocabulary
            .frequencies(terms.iter().cloned().collect())
            .await?;
        Ok(Self {
            by_term: terms.into_iter().zip(corpus.having).collect(),
            n_texts: corpus.texts,
        })
    }

    /// The frequency of the rarest term; `None` for a mere prefix.
    fn of(&self, query: &QueryTokens) -> Option<u64> {
        let count = |term| self.by_term.get(term).copied().unwrap_or(0);
        query.tokens.iter().map(|(_, term)| count(term)).min()
    }
}

impl Candidates {
    /// Lists and counts the candidates of those `words` that get variants.
    async fn load(
        vocabulary: &Vocabulary<'_>,
        words: &[TypedWord],
        stored_terms: Vec<Box<str>>,
        is_known: impl Fn(&TypedWord) -> bool,
    ) -> Result<Self> {
        let (mut variants, is_short) = (Vec::new(), words.len() <= WORDS_MAX);
        for (number, word) in words
            .iter()
            .enumerate()
            .filter(|(_, word)| is_short || !is_known(word))
        {
            let mut n_prefixes = 0;
            // The halves of a word score even where they lie apart, and in a long search no tier makes up for that.
            let splits = is_short.then(|| word.splits(!is_known(word)));
            for terms in [word.candidates(&stored_terms), splits.unwrap_or_default()].concat() {
                n_prefixes += usize::from(terms.tokens.is_empty());
                if !terms.tokens.is_empty() || n_prefixes <= PREFIXES_MAX {
                    variants.push((number, terms));
                }
            }
        }
        let counts = match variants.is_empty() {
            true => Counts::default(),
            false => {
                Counts::load(
                    vocabulary,
                    variants.iter().map(|(_, terms)| terms).collect(),
                )
                .await?
            }
        };
        Ok(Self {
            stored_terms,
            variants,
            counts,
        })
    }
}

impl<'a> Lookup<'a> {
    async fn start(source: &'a Source, attribute: &'a str, words: Vec<TypedWord>) -> Result<Self> {
        let is_short = words.len() <= WORDS_MAX;
        let vocabulary = Vocabulary::new(source, attribute)?;
        let vocabulary = if is_short {
            vocabulary.before_search()
        } else {
            vocabulary
        };
        let counts = Counts::load(&vocabulary, words.iter().map(|word| &word.terms).collect());
        // Beside the counts, so that a first query takes few round trips.
        let likely_candidates = is_short.then_some(async {
            let terms = stored_terms(&vocabulary, words.as_slice().into()).await?;
            Candidates::load(&vocabulary, &words, terms, |_| true).await
        });
        let likely_candidates = OptionFuture::from(likely_candidates).map(Option::transpose);
        let (counts, likely_candidates) = try_join(counts, likely_candidates).await?;
        let mut known_words = Vec::new();
        for word in &words {
            let is_known = match (counts.of(&word.terms), &word.terms.prefix) {
                (Some(1..), _) => true,
                (_, Some((_, prefix))) => vocabulary.has_prefix(prefix).await?,
                (_, None) => false,
            };
            known_words.extend(is_known.then(|| word.text.clone()));
        }
        Ok(Self {
            attribute,
            vocabulary,
            words,
            known_words,
            counts,
            likely_candidates,
        })
    }

    /// `known_words` occur in any attribute.
    async fn variants(&self, known_words: &BTreeSet<&str>) -> Result<Vec<Variant>> {
        let is_known = |word: &TypedWord| known_words.contains(word.text.as_str());
        let unknown_words: Arc<[TypedWord]> = self
            .words
            .iter()
            .filter(|word| !is_known(word))
            .cloned()
            .collect();
        let found = match (&self.likely_candidates, unknown_words.is_empty()) {
            (Some(likely), true) => Cow::Borrowed(likely),
            (None, true) => return Ok(Vec::new()),
            (likely, false) => {
                let terms = match likely {
                    Some(likely) => likely.stored_terms.clone(),
                    None => stored_terms(&self.vocabulary, unknown_words).await?,
                };
                Cow::Owned(Candidates::load(&self.vocabulary, &self.words, terms, is_known).await?)
            }
        };
        let counts = &found.counts;
        let candidates = found
            .variants
            .iter()
            .filter(|(_, terms)| counts.of(terms) != Some(0));
        let candidates: Vec<_> = candidates
            .map(|(number, terms)| (&self.words[*number], terms.clone()))
            .collect();
        let mut checks = Vec::new();
        for (_, terms) in &candidates {
            checks.push(self.has_completion(terms));
        }
        let are_present = try_join_all(checks).await?;
        let present = candidates
            .into_iter()
            .zip(are_present)
            .filter(|(_, is_present)| *is_present);
        let variant = |((word, terms), _): ((&TypedWord, QueryTokens), bool)| {
            let n_with_word = self.counts.of(&word.terms).unwrap_or(0);
            let n_with_variant = counts.of(&terms).unwrap_or(n_with_word);
            Variant {
                weight: match is_known(word) {
                    true => variant_weight(n_with_variant, n_with_word, self.counts.n_texts),
                    false => 1.0,
                },
                word: word.clone(),
                terms,
            }
        };
        Ok(present.map(variant).collect())
    }

    /// Whether a visible document has the prefix of a query, if it has one.
    async fn has_completion(&self, query: &QueryTokens) -> Result<bool> {
        match &query.prefix {
            Some((_, prefix)) => self.vocabulary.has_prefix(prefix).await,
            None => Ok(true),
        }
    }
}

/// The distinct terms that may write the words, the shortest first.
async fn stored_terms(
    vocabulary: &Vocabulary<'_>,
    words: Arc<[TypedWord]>,
) -> Result<Vec<Box<str>>> {
    let shared_words = Arc::clone(&words);
    let may_write = move |term: &str| may_write_any(&shared_words, term);
    let mut terms = if vocabulary.size().await? <= WHOLE_DICTIONARY_TERMS_MAX {
        vocabulary.terms_with_other_spellings(may_write).await?
    } else {
        let prefixes = words.iter().flat_map(TypedWord::dictionary_prefixes);
        vocabulary.terms(prefixes.collect(), may_write).await?
    };
    terms.sort_unstable_by(|a, b| (a.len(), a).cmp(&(b.len(), b)));
    terms.dedup();
    Ok(terms)
}
