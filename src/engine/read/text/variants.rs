//! Finds the variants of a search's words that visible documents have.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use futures::future::{FutureExt, OptionFuture, try_join, try_join_all};

use super::terms::Vocabulary;
use crate::error::Result;
use crate::query::search::tiers::WORDS_MAX;
use crate::query::search::variants::{TypedWord, Variant, may_write_any, variant_weight};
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
    /// The words that no visible document has as typed in their attribute.
    pub(in crate::read) absent_words: Vec<TypedWord>,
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
    let absent_words = lookups.into_iter().flat_map(|mut lookup| {
        (lookup.words).retain(|word| !lookup.known_words.contains(&word.text));
        lookup.words
    });
    Ok(FoundWords {
        variants,
        absent_words: absent_words.collect(),
    })
}

/// The words of a search in one attribute.
struct Lookup<'a> {
    vocabulary: Vocabulary<'a>,
    words: Vec<TypedWord>,
    /// The texts of those that a visible document has as typed.
    known_words: Vec<String>,
    counts: Counts,
    /// The terms that may write any of the words, if all of them get variants.
    stored_terms: Option<Vec<Box<str>>>,
}

/// Document frequencies.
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

impl<'a> Lookup<'a> {
    async fn start(source: &'a Source, attribute: &'a str, words: Vec<TypedWord>) -> Result<Self> {
        let vocabulary = Vocabulary::new(source, attribute)?;
        let counts = Counts::load(&vocabulary, words.iter().map(|word| &word.terms).collect());
        // Beside the counts, so that a first query waits for the dictionary once.
        let all_terms =
            (words.len() <= WORDS_MAX).then(|| stored_terms(&vocabulary, words.as_slice().into()));
        let all_terms = OptionFuture::from(all_terms).map(Option::transpose);
        let (counts, stored_terms) = try_join(counts, all_terms).await?;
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
            vocabulary,
            words,
            known_words,
            counts,
            stored_terms,
        })
    }

    /// `known_words` occur in any attribute.
    async fn variants(&self, known_words: &BTreeSet<&str>) -> Result<Vec<Variant>> {
        let is_known = |word: &TypedWord| known_words.contains(word.text.as_str());
        let (mut words, is_short) = (self.words.clone(), self.words.len() <= WORDS_MAX);
        words.retain(|word| is_short || !is_known(word));
        if words.is_empty() {
            return Ok(Vec::new());
        }
        let words: Arc<[TypedWord]> = words.into();
        let stored_terms = match &self.stored_terms {
            Some(terms) => Cow::Borrowed(terms),
            None => Cow::Owned(stored_terms(&self.vocabulary, Arc::clone(&words)).await?),
        };
        let mut candidates = Vec::new();
        for word in words.iter() {
            let mut n_prefixes = 0;
            // The halves of a word score even where they lie apart, and in a long search no tier makes up for that.
            let splits = is_short.then(|| word.splits(!is_known(word)));
            for terms in [word.candidates(&stored_terms), splits.unwrap_or_default()].concat() {
                n_prefixes += usize::from(terms.tokens.is_empty());
                if !terms.tokens.is_empty() || n_prefixes <= PREFIXES_MAX {
                    candidates.push((word, terms));
                }
            }
        }
        if candidates.is_empty() {
            return Ok(Vec::new());
        }
        let queries = candidates.iter().map(|(_, terms)| terms).collect();
        let counts = Counts::load(&self.vocabulary, queries).await?;
        candidates.retain(|(_, terms)| counts.of(terms) != Some(0));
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
                    true => variant_weight(n_with_variant, n_with_word, counts.n_texts),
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
