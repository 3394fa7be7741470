//! Looks up the terms that typo correction chooses from, in the tail and all segments.

use std::collections::{BTreeMap, BTreeSet};

use futures::future::{try_join, try_join_all};
use futures::stream::{self, StreamExt, TryStreamExt};

use super::terms::{Frequencies, Vocabulary};
use super::variants::WHOLE_DICTIONARY_TERMS_MAX;
use crate::boxed;
use crate::error::{Error, Result};
use crate::query::search::typos::{Candidate, Correction, Term, Word};
use crate::read::source::Source;

/// Words of one search that are corrected. Each scans a part of every dictionary.
const WORDS_MAX: usize = 8;
/// Lookups that run concurrently.
const LOOKUP_CONCURRENCY: usize = 4;

/// Corrects words, each given with the document frequency that a replacement must far exceed. Errors: from the readers, naming the segment. Cancel safe.
pub(in crate::read) async fn correct(
    source: &Source,
    words: &[(&Word, u64)],
) -> Result<Vec<Correction>> {
    let corrections: Vec<_> = (words.iter().take(WORDS_MAX))
        .map(|(word, frequency)| correct_word(source, word, *frequency))
        .collect();
    let corrections: Vec<Option<Correction>> = stream::iter(corrections)
        .buffered(LOOKUP_CONCURRENCY)
        .try_collect()
        .await?;
    Ok(corrections.into_iter().flatten().collect())
}

/// Corrects the rarest of the words that [`correct`] is not given: the long ones that documents have, and the short ones that none has.
///
/// Errors and cancel safety: as [`correct`].
pub(in crate::read) async fn correct_rarest(
    source: &Source,
    words: &[(Word, u64)],
) -> Result<Option<Correction>> {
    let suspects = words
        .iter()
        .filter(|(word, frequency)| word.is_short() == (*frequency == 0));
    let Some((word, frequency)) = suspects.min_by_key(|(_, frequency)| *frequency) else {
        return Ok(None);
    };
    correct_word(source, word, *frequency).await
}

/// Returns each word with its document frequency, summed over its attributes. Looks up those that are not `known`.
#[boxed]
pub(in crate::read) async fn with_frequencies(
    source: &Source,
    words: Vec<Word>,
    mut known: Frequencies,
) -> Result<Vec<(Word, u64)>> {
    let frequency =
        |known: &Frequencies, term: &Term| known.get(&term.attribute)?.get(&term.token).copied();
    let mut by_attribute: BTreeMap<&str, BTreeSet<Box<str>>> = BTreeMap::new();
    for term in words
        .iter()
        .flat_map(|word| &word.terms)
        .filter(|term| frequency(&known, term).is_none())
    {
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
            Ok::<_, Error>((attribute.to_owned(), tokens.into_iter().zip(counts)))
        });
    let mut lookups = stream::iter(lookups.collect::<Vec<_>>()).buffered(LOOKUP_CONCURRENCY);
    while let Some((attribute, counts)) = lookups.try_next().await? {
        known.entry(attribute).or_default().extend(counts);
    }
    let total = |word: &Word| {
        word.terms
            .iter()
            .filter_map(|term| frequency(&known, term))
            .sum()
    };
    Ok(words
        .iter()
        .map(|word| (word.clone(), total(word)))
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
    let own_word = word.clone();
    let analyze = move || {
        let mut by_analysis = BTreeMap::new();
        for term in &own_word.terms {
            by_analysis
                .entry(term.analysis)
                .or_insert_with(|| own_word.neighbours(term));
        }
        by_analysis
    };
    let neighbours = source.context.compute.run(analyze).await?;
    let lookups: Vec<_> = word
        .terms
        .iter()
        .map(|term| candidates(source, (word, frequency), term, &neighbours[&term.analysis]))
        .collect();
    let mut replacements = stream::iter(lookups)
        .buffered(LOOKUP_CONCURRENCY)
        .try_concat()
        .await?;
    if !Word::may_correct(frequency, &replacements) {
        return Ok(None);
    }
    let mut recounts = Vec::new();
    for same_attribute in replacements.chunk_by_mut(|a, b| a.0 == b.0 && a.1.token < b.1.token) {
        recounts.push(count_visible(source, same_attribute));
    }
    try_join_all(recounts).await?;
    Ok(word.clone().correct_rare(frequency, replacements))
}

/// The stored candidates for a word in one attribute, each with that attribute and an upper bound on its document frequency.
async fn candidates(
    source: &Source,
    (word, frequency): (&Word, u64),
    term: &Term,
    neighbours: &[Candidate],
) -> Result<Vec<(String, Candidate, u64)>> {
    let vocabulary = Vocabulary::new(source, &term.attribute)?.with_hidden_rows();
    let is_scanned = word.is_scanned(term);
    // Each other initial is another block in every segment, and a word that documents have is seldom a typo.
    let keeps_initial = frequency > 0 && vocabulary.size().await? > WHOLE_DICTIONARY_TERMS_MAX;
    let initial = term.initial();
    let unscanned = neighbours
        .iter()
        .map(|other| &other.token)
        .filter(|token| !is_scanned(token) && (!keeps_initial || token.starts_with(&initial)));
    let unscanned: BTreeSet<_> = unscanned.collect();
    let (similar_terms, counts) = try_join(
        vocabulary.terms(vec![initial.clone()], word.is_near(term)),
        vocabulary.frequencies(unscanned.iter().copied().cloned().collect()),
    )
    .await?;
    let stored_others = unscanned
        .into_iter()
        .zip(counts.having)
        .filter(|(_, count)| *count > 0);
    let stored: BTreeSet<_> = stored_others
        .map(|(token, _)| token)
        .chain(&similar_terms)
        .collect();
    let neighbours = neighbours
        .iter()
        .filter(|other| stored.contains(&other.token))
        .cloned()
        .collect();
    let candidates = word.candidates(term, neighbours, similar_terms);
    if candidates.is_empty() {
        return Ok(Vec::new());
    }
    let tokens = candidates.iter().map(|candidate| candidate.token.clone());
    let counts = vocabulary.frequencies(tokens.collect()).await?.having;
    let counted = candidates.into_iter().zip(counts);
    Ok(counted
        .map(|(candidate, count)| (term.attribute.clone(), candidate, count))
        .collect())
}

/// Replaces the bounds on the frequencies of the candidates of one attribute.
async fn count_visible(source: &Source, candidates: &mut [(String, Candidate, u64)]) -> Result<()> {
    let vocabulary = Vocabulary::new(source, &candidates[0].0)?.before_search();
    let tokens = candidates
        .iter()
        .map(|(_, candidate, _)| candidate.token.clone());
    let counts = vocabulary.frequencies(tokens.collect()).await?.having;
    candidates
        .iter_mut()
        .zip(counts)
        .for_each(|((_, _, bound), count)| *bound = count);
    Ok(())
}
