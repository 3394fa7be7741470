//! Looks up the terms that typo correction chooses from, in the tail and all segments.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use futures::future;
use futures::stream::{self, StreamExt, TryStreamExt};

use super::postings::{chunk_text_index, has_match, load_clause};
use crate::error::{Error, Result};
use crate::namespace::{SEGMENT_CONCURRENCY, with_segment_context};
use crate::query::score::TextClause;
use crate::query::search::typos::{Candidate, Correction, Term, Word};
use crate::read::source::{Clause, Part, Source};
use crate::text::QueryTokens;
use crate::types::{Analysis, AttrId, FullText};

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
            let counts = frequencies(source, attribute, tokens.iter().cloned().collect()).await?;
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
        if let Some(prefix) = &term.prefix {
            let prefix_tokens = QueryTokens {
                tokens: Vec::new(),
                prefix: Some((0, prefix.clone())),
            };
            let (clause, visible) = (
                load_token_clause(source, &term.attribute, prefix_tokens).await?,
                source.clone(),
            );
            if source
                .compute
                .run(move || has_match(&clause, &visible))
                .await??
            {
                return Ok(None);
            }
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
    let (attr, FullText { analysis, .. }) = full_text(source, &term.attribute)?;
    let is_similar = word.is_near(term);
    let segment_terms = source
        .parts()
        .into_iter()
        .map(|part| similar_in_segment(part, (attr, analysis), term.initial(), is_similar.clone()));
    let segment_terms = stream::iter(segment_terms.collect::<Vec<_>>())
        .buffered(SEGMENT_CONCURRENCY)
        .try_concat();
    let (tail, initial) = (source.tail.clone(), term.initial());
    let tail_terms = source.compute.run_sized(tail.memory_bytes, move || {
        let terms = tail
            .chunks
            .iter()
            .map(|chunk| chunk_text_index(chunk, attr, analysis)?.terms(&initial, &is_similar));
        terms.collect::<Result<Vec<_>>>()
    });
    let (mut similar_terms, tail_terms) = future::try_join(segment_terms, tail_terms).await?;
    similar_terms.extend(tail_terms?.into_iter().flatten());
    let (own_word, own_term) = (word.clone(), term.clone());
    let candidates = source
        .compute
        .run(move || own_word.candidates(&own_term, similar_terms))
        .await?;
    let tokens = candidates
        .iter()
        .map(|candidate| candidate.token.clone())
        .collect();
    let counts = frequencies(source, &term.attribute, tokens).await?;
    Ok(candidates
        .into_iter()
        .zip(counts)
        .map(|(candidate, count)| (term.attribute.clone(), candidate, count))
        .collect())
}

async fn similar_in_segment(
    part: Part,
    (attr, analysis): (AttrId, Analysis),
    initial: String,
    is_similar: impl Fn(&str) -> bool + Clone + Send + 'static,
) -> Result<Vec<Box<str>>> {
    let (reader, segment) = (&part.reader, part.reader.segment());
    let terms = async {
        if segment.serves_text(attr, &analysis)
            && let Some(terms) = part.or_fall_back(
                reader
                    .terms(attr, initial.clone(), is_similar.clone())
                    .await,
            )?
        {
            return Ok(terms);
        }
        let index = reader.text_of_documents(attr, analysis).await?;
        part.compute
            .run(move || index.terms(&initial, is_similar))
            .await?
    };
    terms
        .await
        .map_err(|error| with_segment_context(error, segment))
}

/// The number of visible documents that contain each of the ascending, distinct `tokens`.
async fn frequencies(source: &Source, attribute: &str, tokens: Vec<Box<str>>) -> Result<Vec<u64>> {
    let n_tokens = tokens.len();
    let mut counts = load_token_clause(source, attribute, QueryTokens::of(tokens))
        .await?
        .corpus
        .having;
    counts.resize(n_tokens, 0);
    Ok(counts)
}

async fn load_token_clause(
    source: &Source,
    attribute: &str,
    tokens: QueryTokens,
) -> Result<Clause> {
    let (attr, settings) = full_text(source, attribute)?;
    load_clause(
        source.clone(),
        Arc::new(TextClause::new(attr, settings, tokens, 0)),
    )
    .await
}

fn full_text(source: &Source, name: &str) -> Result<(AttrId, FullText)> {
    let attribute = source
        .schema
        .get(name)
        .and_then(|attribute| Some((attribute.id, attribute.full_text?)));
    attribute.ok_or_else(|| {
        Error::internal(format!("a word searches `{name}`, which has no text index"))
    })
}
