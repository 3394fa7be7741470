//! Looks up the terms that typo correction chooses from, in the tail and all segments.

use std::collections::{BTreeMap, BTreeSet};

use futures::stream::{self, StreamExt, TryStreamExt};

use super::terms::Vocabulary;
use crate::boxed;
use crate::error::{Error, Result};
use crate::query::search::typos::{Candidate, Correction, Term, Word};
use crate::read::source::Source;

/// Words of one search that are corrected. Each scans a part of every dictionary.
const WORDS_MAX: usize = 8;
/// Lookups that run concurrently.
const LOOKUP_CONCURRENCY: usize = 4;

/// Corrects the words whose document frequency is 0. Errors: from the readers, naming the segment. Cancel safe.
pub(in crate::read) async fn correct(
    source: &Source,
    words: &[(&Word, u64)],
) -> Result<Vec<Correction>> {
    let absent_words = words
        .iter()
        .filter(|(_, frequency)| *frequency == 0)
        .take(WORDS_MAX);
    let corrections: Vec<_> = absent_words
        .map(|(word, _)| correct_word(source, word, 0))
        .collect();
    let corrections: Vec<Option<Correction>> = stream::iter(corrections)
        .buffered(LOOKUP_CONCURRENCY)
        .try_collect()
        .await?;
    Ok(corrections.into_iter().flatten().collect())
}

/// Corrects the rarest word that documents do contain, if a near term is far more frequent. Errors and cancel safety: as [`correct`].
pub(in crate::read) async fn correct_rarest(
    source: &Source,
    words: &[(&Word, u64)],
) -> Result<Option<Correction>> {
    let present_words = words.iter().filter(|(_, frequency)| *frequency > 0);
    let Some((word, frequency)) = present_words.min_by_key(|(_, frequency)| *frequency) else {
        return Ok(None);
    };
    correct_word(source, word, *frequency).await
}

/// The document frequency of each word, summed over its attributes.
#[boxed]
pub(in crate::read) async fn frequencies(source: &Source, words: &[Word]) -> Result<Vec<u64>> {
    let mut by_attribute: BTreeMap<&str, BTreeSet<Box<str>>> = BTreeMap::new();
    for term in words.iter().flat_map(|word| &word.terms) {
        by_attribute
            .entry(&term.attribute)
            .or_default()
            .insert(term.token.clone());
    }
    let lookups = by_attribute
        .into_iter()
        .map(|(attribute, tokens)| async move {
            let vocabulary = Vocabulary::new(source, attribute)?;
            let counts = vocabulary
                .frequencies(tokens.iter().cloned().collect())
                .await?
                .having;
            let by_token: BTreeMap<_, _> = tokens.into_iter().zip(counts).collect();
            Ok::<_, Error>((attribute, by_token))
        });
    let counts: BTreeMap<&str, _> = stream::iter(lookups.collect::<Vec<_>>())
        .buffered(LOOKUP_CONCURRENCY)
        .try_collect()
        .await?;
    let count = |term: &Term| counts[&*term.attribute][&term.token];
    Ok(words
        .iter()
        .map(|word| word.terms.iter().map(count).sum())
        .collect())
}

#[boxed]
async fn correct_word(source: &Source, word: &Word, frequency: u64) -> Result<Option<Correction>> {
    for term in &word.terms {
        if let Some(prefix) = &term.prefix
            && Vocabulary::new(source, &term.attribute)?
                .has_prefix(prefix)
                .await?
        {
            return Ok(None);
        }
    }
    let lookups: Vec<_> = word
        .terms
        .iter()
        .map(|term| candidates(source, word, term))
        .collect();
    let replacements = stream::iter(lookups)
        .buffered(LOOKUP_CONCURRENCY)
        .try_concat()
        .await?;
    Ok(word.clone().correct_rare(frequency, replacements))
}

/// The candidates for a word in one attribute, each with that attribute and its document frequency.
async fn candidates(
    source: &Source,
    word: &Word,
    term: &Term,
) -> Result<Vec<(String, Candidate, u64)>> {
    let vocabulary = Vocabulary::new(source, &term.attribute)?;
    let similar_terms = vocabulary
        .terms(vec![term.initial()], word.is_near(term))
        .await?;
    let (own_word, own_term) = (word.clone(), term.clone());
    let candidates = source
        .compute
        .run(move || own_word.candidates(&own_term, similar_terms))
        .await?;
    let tokens = candidates
        .iter()
        .map(|candidate| candidate.token.clone())
        .collect();
    let counts = vocabulary.frequencies(tokens).await?.having;
    Ok(candidates
        .into_iter()
        .zip(counts)
        .map(|(candidate, count)| (term.attribute.clone(), candidate, count))
        .collect())
}
