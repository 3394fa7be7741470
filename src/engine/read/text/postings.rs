//! Loads the posting lists of text clauses. Scores depend on global document frequencies, so all parts are loaded first,
//! concurrently.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use futures::future;
use futures::stream::{self, StreamExt, TryStreamExt};

use super::occurrences;
use crate::boxed;
use crate::error::{Error, Result};
use crate::index::{Corpus, Occurrences, Postings, Scorer};
use crate::namespace::{ChunkText, SEGMENT_CONCURRENCY, with_segment_context};
use crate::query::BoundQuery;
use crate::query::score::TextClause;
use crate::query::tiers::BoundTiers;
use crate::read::scan::chunks::{live_in_chunk, split_among_threads};
use crate::read::scan::prune::prune_segments;
use crate::read::source::{Clause, Part, Source, Texts};
use crate::segment::TextQuery;

/// Returns a copy of a source with the query's text clauses loaded. Errors: from the readers, naming the segment. Cancel safe.
pub(in crate::read) async fn with_texts(source: &Source, query: &BoundQuery) -> Result<Source> {
    if let Some(statistics) = &source.statistics {
        return Box::pin(with_global_texts(source.clone(), query, statistics)).await;
    }
    let texts = if query.texts.is_empty() {
        None
    } else {
        Some(Arc::new(load_ranking(source, query).await?))
    };
    Ok(Source {
        texts,
        ..source.clone()
    })
}

/// Like `with_texts`, for a share of the rows that is scored by the `statistics` of all.
pub(in crate::read) async fn with_global_texts(
    source: Source,
    query: &BoundQuery,
    statistics: &[Corpus],
) -> Result<Source> {
    if query.texts.len() != statistics.len() {
        return Err(Error::internal(format!(
            "expected statistics for {} text clauses, found {}",
            query.texts.len(),
            statistics.len()
        )));
    }
    if statistics.is_empty() {
        return Ok(source);
    }
    let mut texts = load_ranking(&source, query).await?;
    for (clause, corpus) in texts.clauses.iter_mut().zip(statistics) {
        clause.scorer = Scorer::new(&clause.text.settings, &clause.text.times, corpus);
        clause.corpus = corpus.clone();
    }
    Ok(Source {
        texts: Some(Arc::new(texts)),
        ..source
    })
}

/// Counts the terms of each text clause in the visible rows. Errors and cancel safety: as `with_texts`.
pub(in crate::read) async fn count_terms(
    source: &Source,
    query: &BoundQuery,
) -> Result<Vec<Corpus>> {
    Ok(load_clauses(source, &query.texts)
        .await?
        .into_iter()
        .map(|clause| clause.corpus)
        .collect())
}

#[boxed]
async fn load_ranking(source: &Source, query: &BoundQuery) -> Result<Texts> {
    let (clauses, words) = future::try_join(
        load_clauses(source, &query.texts),
        load_words(source, query),
    )
    .await?;
    Ok(Texts {
        clauses,
        words,
        floor: AtomicU64::new(0),
    })
}

/// Loads the words of a query's tiers from the segments that it scans.
async fn load_words(
    source: &Source,
    query: &BoundQuery,
) -> Result<BTreeMap<usize, Arc<[Occurrences]>>> {
    let Some(tiers) = query.tiers() else {
        return Ok(BTreeMap::new());
    };
    let (parts, _) = prune_segments(source, query.filter.as_ref());
    let loads: Vec<_> = parts
        .into_iter()
        .map(|(part, _)| segment_words(part, Arc::clone(tiers)))
        .collect();
    stream::iter(loads)
        .buffered(SEGMENT_CONCURRENCY)
        .try_collect()
        .await
}

async fn segment_words(part: Part, tiers: Arc<BoundTiers>) -> Result<(usize, Arc<[Occurrences]>)> {
    let fields = occurrences::in_segment(&part, &tiers.fields, tiers.detail()).await?;
    Ok((part.segment_number, fields.into()))
}

#[boxed]
async fn load_clauses(source: &Source, clauses: &[Arc<TextClause>]) -> Result<Vec<Clause>> {
    // Borrowing futures would not be `Send`.
    let loads: Vec<_> = clauses
        .iter()
        .map(|clause| load_clause(source.clone(), Arc::clone(clause)))
        .collect();
    future::try_join_all(loads).await
}

/// Loads the posting lists of a clause from all parts. Errors: from the readers, naming the segment. Cancel safe.
async fn load_clause(source: Source, text: Arc<TextClause>) -> Result<Clause> {
    let parts = source.parts().into_iter();
    let segments: Vec<_> = parts
        .map(|part| segment_postings(part, Arc::clone(&text)))
        .collect();
    let segments = stream::iter(segments).buffered(SEGMENT_CONCURRENCY);
    let (segments, (chunks, mut corpus)) = future::try_join(
        segments.try_collect::<BTreeMap<usize, Postings>>(),
        tail_postings(source.clone(), Arc::clone(&text)),
    )
    .await?;
    let bytes_to_count = segments
        .iter()
        .map(|(number, postings)| postings.bytes_to_count(&source.live_masks[*number]));
    let n_bytes = bytes_to_count.sum();
    let live_masks = Arc::clone(&source.live_masks);
    let gather = move || {
        for (number, postings) in &segments {
            corpus.add(&postings.count(&live_masks[*number])?);
        }
        Ok(Clause {
            column: text.column,
            scorer: Scorer::new(&text.settings, &text.times, &corpus),
            text,
            corpus,
            chunks,
            segments,
        })
    };
    source.context.compute.run_sized(n_bytes, gather).await?
}

async fn segment_postings(part: Part, clause: Arc<TextClause>) -> Result<(usize, Postings)> {
    let postings = read_postings(&part, &clause).await;
    Ok((
        part.segment_number,
        postings.map_err(|error| with_segment_context(error, part.reader.segment()))?,
    ))
}

pub(super) async fn read_postings(part: &Part, clause: &TextClause) -> Result<Postings> {
    let query = TextQuery {
        attr: clause.attr,
        analysis: &clause.settings.analysis,
        tokens: &clause.tokens,
        prefix: clause.prefix.as_deref(),
    };
    match part.or_fall_back(part.reader.postings(query).await)? {
        Some(postings) => Ok(postings),
        None => part.reader.postings_of_documents(query).await,
    }
}

/// Collects the posting lists and corpus statistics of the tail's chunks, in parallel.
async fn tail_postings(source: Source, text: Arc<TextClause>) -> Result<(Vec<Postings>, Corpus)> {
    let parts = split_among_threads(&source.tail, source.context.compute.n_threads());
    let n_bytes = source.tail.memory_bytes / parts.len().max(1) as u64;
    let jobs = parts.into_iter().map(|part| {
        let (scanned_source, text) = (source.clone(), Arc::clone(&text));
        let collect = move || chunk_postings(&scanned_source, part, &text);
        source.context.compute.run_sized(n_bytes, collect)
    });
    let (mut postings, mut corpus) = (Vec::new(), Corpus::default());
    for part in future::try_join_all(jobs).await? {
        let (range_postings, range_corpus) = part?;
        postings.extend(range_postings);
        corpus.add(&range_corpus);
    }
    Ok((postings, corpus))
}

fn chunk_postings(
    source: &Source,
    part: Range<usize>,
    text: &TextClause,
) -> Result<(Vec<Postings>, Corpus)> {
    let (mut all_postings, mut corpus) = (Vec::with_capacity(part.len()), Corpus::default());
    for chunk in source.tail.chunks.get(part).unwrap_or_default() {
        let index = &ChunkText::of(chunk, text.attr, text.settings.analysis)?.index;
        let postings = index.postings(&text.tokens, text.prefix.as_deref())?;
        corpus.add(&postings.count(&live_in_chunk(chunk, source))?);
        all_postings.push(postings);
    }
    Ok((all_postings, corpus))
}
