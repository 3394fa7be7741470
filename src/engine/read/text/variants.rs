//! Finds the variants of a search's words that visible documents have.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use futures::future::{FutureExt, OptionFuture, try_join, try_join_all};

use super::codes;
use super::terms::{Frequencies, Vocabulary};
use crate::error::Result;
use crate::query::search::numbers::Code;
use crate::query::search::variants::{TypedWord, Variant, may_write_any, rarity, variant_weight};
use crate::query::tiers::WORDS_MAX;
use crate::read::source::Source;
use crate::text::QueryTokens;
use crate::types::Tokenizer;

/// Terms up to which the dictionaries of an attribute are read whole, which finds words inside longer terms too.
pub(in crate::read) const WHOLE_DICTIONARY_TERMS_MAX: u64 = 300_000;
/// Words of one search that are looked up, and the prefixes that are tried for one of them. Each prefix is a lookup of its own.
const LOOKED_UP_WORDS_MAX: usize = 32;
const PREFIXES_MAX: usize = 8;
/// Long numbers of one search whose groupings are looked up.
const CODES_MAX: usize = 2;

/// The average tokens from which an attribute is long, and the times that it must be longer than a short one.
const LONG_TEXT_TOKENS_MIN: f64 = 40.0;
const LENGTH_RATIO_MIN: f64 = 4.0;

/// The outcome of looking up the words of a search.
pub(in crate::read) struct FoundWords {
    pub(in crate::read) variants: Vec<Variant>,
    /// The frequencies of the words as typed.
    pub(in crate::read) frequencies: Frequencies,
    /// The frequencies of the words' stems, summed over the attributes.
    pub(in crate::read) stem_frequencies: BTreeMap<String, u64>,
    /// The attributes that are far shorter than a long one.
    pub(in crate::read) short_attributes: Vec<String>,
    /// Whether several attributes have short texts.
    pub(in crate::read) is_catalogue: bool,
    /// The score of a text of average length that has each word once.
    pub(in crate::read) ideal_score: f64,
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
    let mut variants = try_join_all(variants).await?.concat();
    let mut groupings = Vec::new();
    for lookup in &lookups {
        groupings.push(lookup.groupings(source, &known_words));
    }
    variants.extend(try_join_all(groupings).await?.concat());
    let mut stem_frequencies = BTreeMap::new();
    for Lookup { words, counts, .. } in &lookups {
        for word in words {
            *stem_frequencies
                .entry(trim(&word.text).to_owned())
                .or_insert(0) += counts.of_stem(word);
        }
    }
    let ideal_score = ideal_score(&lookups);
    let short_attributes = short_attributes(source, &lookups);
    let is_short = |lookup: &&Lookup<'_>| {
        lookup.counts.n_texts > 0 && lookup.counts.average_length() < LONG_TEXT_TOKENS_MIN
    };
    let is_catalogue = lookups.iter().filter(is_short).count() > 1;
    let frequencies = lookups
        .into_iter()
        .map(|lookup| (lookup.attribute.to_owned(), lookup.counts.by_term));
    Ok(FoundWords {
        variants,
        frequencies: frequencies.collect(),
        stem_frequencies,
        short_attributes,
        is_catalogue,
        ideal_score,
    })
}

fn trim(word: &str) -> &str {
    word.trim_matches(|character: char| !character.is_alphanumeric())
}

/// Each word counts by its rarity in the attribute in which it is most common.
fn ideal_score(lookups: &[Lookup<'_>]) -> f64 {
    let mut scores: BTreeMap<&str, f64> = BTreeMap::new();
    let n_texts = lookups.iter().map(|lookup| lookup.counts.n_texts).max();
    for Lookup { words, counts, .. } in lookups {
        for word in words {
            let n_with_word = counts
                .of(&word.terms)
                .unwrap_or(0)
                .max(counts.of_stem(word));
            let score = word.weight() * rarity(n_with_word, n_texts.unwrap_or(0));
            let lowest = scores.entry(&word.text).or_insert(score);
            *lowest = lowest.min(score);
        }
    }
    scores.values().sum()
}

/// Attributes with an older tokenizer keep their scores.
fn short_attributes(source: &Source, lookups: &[Lookup<'_>]) -> Vec<String> {
    let length = |lookup: &Lookup<'_>| lookup.counts.average_length();
    let longest = lookups.iter().map(length).fold(0.0, f64::max);
    let is_short = |lookup: &&Lookup<'_>| {
        let settings = (source.schema.get(lookup.attribute)).and_then(|schema| schema.full_text);
        settings.is_some_and(|settings| settings.analysis.tokenizer == Tokenizer::MultilingualV2)
            && longest >= LONG_TEXT_TOKENS_MIN.max(LENGTH_RATIO_MIN * length(lookup))
    };
    let short_lookups = lookups.iter().filter(is_short);
    Vec::from_iter(short_lookups.map(|lookup| lookup.attribute.to_owned()))
}

/// The words of a search in one attribute.
struct Lookup<'a> {
    attribute: &'a str,
    vocabulary: Vocabulary<'a>,
    words: Vec<TypedWord>,
    /// The texts of those that a visible document has as typed or by their stems.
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
    n_tokens: u64,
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
            n_tokens: corpus.tokens,
        })
    }

    fn average_length(&self) -> f64 {
        self.n_tokens as f64 / self.n_texts.max(1) as f64
    }

    fn of_stem(&self, word: &TypedWord) -> u64 {
        let count = word.stem.as_ref().and_then(|stem| self.of(stem));
        count.unwrap_or(0)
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
            .filter(|(_, word)| is_short || !is_known(word) || word.has_inflections())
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
        let stems = words.iter().filter_map(|word| word.stem.as_ref());
        let forms = words.iter().map(|word| &word.terms).chain(stems);
        let counts = Counts::load(&vocabulary, forms.collect());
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
                _ if counts.of_stem(word) > 0 => true,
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
            (None, true) if !self.words.iter().any(TypedWord::has_inflections) => {
                return Ok(Vec::new());
            }
            (likely, _) => {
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

    /// The variants of the long numbers that no document has as typed.
    async fn groupings(
        &self,
        source: &Source,
        known_words: &BTreeSet<&str>,
    ) -> Result<Vec<Variant>> {
        let mut unknown_codes = Vec::new();
        for word in &self.words {
            if !known_words.contains(word.text.as_str()) {
                unknown_codes.extend(Code::new(&word.text).map(|code| (word, code)));
            }
        }
        let mut variants = Vec::new();
        for (word, code) in unknown_codes.into_iter().take(CODES_MAX) {
            let phrases = codes::phrases(source, self.attribute, code).await?;
            variants.extend(phrases.into_iter().map(|terms| Variant {
                word: word.clone(),
                terms,
                weight: 1.0,
            }));
        }
        Ok(variants)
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
