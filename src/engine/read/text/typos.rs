//! Looks up the terms that typo correction chooses from, in the tail and all segments.

use std::collections::{BTreeMap, BTreeSet};

use futures::stream::{self, StreamExt, TryStreamExt};

use super::terms::Vocabulary;
use crate::error::{Error, Result};
use crate::query::search::typos::{Candidate, Correction, Term, Word};
use crate::read::source::Source;

/// Words of one search that are corrected. Each scans a part of every dictionary.
const WORDS_MAX: usize = 8;
/// Lookups that run concurrently.
const LOOKUP_CONCURRENCY: usize = 4;

/// Corrects the words that no visible document contains. Errors: from the readers, naming the segment. Cancel safe.
pub(in crate::read) async fn correct(source: &Source, words: &[Word]) -> Result<Vec<Correction>> {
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
            let present_tokens = tokens
                .into_iter()
                .zip(counts)
                .filter(|(_, count)| *count > 0);
            Ok::<_, Error>((
                attribute,
                present_tokens
                    .map(|(token, _)| token)
                    .collect::<BTreeSet<_>>(),
            ))
        });
    let present_tokens: BTreeMap<&str, _> = stream::iter(lookups.collect::<Vec<_>>())
        .buffered(LOOKUP_CONCURRENCY)
        .try_collect()
        .await?;
    let is_absent = |word: &&Word| {
        !word
            .terms
            .iter()
            .any(|term| present_tokens[&*term.attribute].contains(&term.token))
    };
    let corrections: Vec<_> = words
        .iter()
        .filter(is_absent)
        .take(WORDS_MAX)
        .map(|word| correct_word(source, word))
        .collect();
    let corrections: Vec<Option<Correction>> = stream::iter(corrections)
        .buffered(LOOKUP_CONCURRENCY)
        .try_collect()
        .await?;
    Ok(corrections.into_iter().flatten().collect())
}

async fn correct_word(source: &Source, word: &Word) -> Result<Option<Correction>> {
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
    Ok(word.clone().correct(replacements))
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
