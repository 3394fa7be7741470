//! Loads the posting lists of text clauses. Scores depend on global document frequencies, so all parts are loaded first,
//! concurrently.

use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use futures::future;
use futures::stream::{self, StreamExt, TryStreamExt};

use crate::boxed;
use crate::error::Result;
use crate::index::{Corpus, Postings, Scorer, TextInMemory};
use crate::lsm::Chunk;
use crate::namespace::{SEGMENT_CONCURRENCY, with_segment_context};
use crate::query::BoundQuery;
use crate::query::score::TextClause;
use crate::read::scan::chunks::{live_in_chunk, split_among_threads};
use crate::read::source::{Clause, Part, Source, Texts};
use crate::segment::TextQuery;
use crate::text::Analyzer;
use crate::types::{Analysis, AttrId};

/// Returns a copy of a source with the query's text clauses loaded. Errors: from the readers, naming the segment. Cancel safe.
pub(in crate::read) async fn with_texts(source: &Source, query: &BoundQuery) -> Result<Source> {
    let texts = if query.texts.is_empty() {
        None
    } else {
        Some(Arc::new(load_texts(source, &query.texts).await?))
    };
    Ok(Source {
        texts,
        ..source.clone()
    })
}

#[boxed]
async fn load_texts(source: &Source, clauses: &[Arc<TextClause>]) -> Result<Texts> {
    // Borrowing futures would not be `Send`.
    let loads: Vec<_> = clauses
        .iter()
        .map(|clause| load_clause(source.clone(), Arc::clone(clause)))
        .collect();
    Ok(Texts(future::try_join_all(loads).await?))
}

/// Loads the posting lists of a clause from all parts. Errors: from the readers, naming the segment. Cancel safe.
pub(super) async fn load_clause(source: Source, text: Arc<TextClause>) -> Result<Clause> {
    let parts = source.parts().into_iter();
    let segments: Vec<_> = parts
        .map(|part| segment_postings(part, Arc::clone(&text)))
        .collect();
    let segments = stream::iter(segments).buffered(SEGMENT_CONCURRENCY);
    let (segments, (chunks, mut corpus)) = future::try_join(
        segments.try_collect::<Vec<Postings>>(),
        tail_postings(source.clone(), Arc::clone(&text)),
    )
    .await?;
    let segment_lists = segments.iter().zip(source.live_masks.iter());
    let bytes_to_count =
        segment_lists.map(|(postings, live_mask)| postings.bytes_to_count(live_mask));
    let n_bytes = bytes_to_count.sum();
    let live_masks = Arc::clone(&source.live_masks);
    let gather = move || {
        for (postings, live_mask) in segments.iter().zip(live_masks.iter()) {
            corpus.add(&postings.count(live_mask)?);
        }
        Ok(Clause {
            column: text.column,
            scorer: Scorer::new(&text.settings, &text.times, &corpus),
            text,
            corpus,
            chunks,
            segments,
            floor: AtomicU64::new(0),
        })
    };
    source.compute.run_sized(n_bytes, gather).await?
}

/// Whether a visible row matches the clause. Errors: `Corrupted`.
pub(super) fn has_match(clause: &Clause, source: &Source) -> Result<bool> {
    let tail_masks = source
        .tail
        .chunks
        .iter()
        .map(|chunk| Arc::new(live_in_chunk(chunk, source)));
    let parts = clause
        .segments
        .iter()
        .chain(&clause.chunks)
        .zip(source.live_masks.iter().cloned().chain(tail_masks));
    for (postings, live_mask) in parts.filter(|(postings, _)| postings.has_text()) {
        if postings
            .matching(false)?
            .iter()
            .any(|row| live_mask.contains(row))
        {
            return Ok(true);
        }
    }
    Ok(false)
}

async fn segment_postings(part: Part, clause: Arc<TextClause>) -> Result<Postings> {
    let postings = read_postings(&part, &clause).await;
    postings.map_err(|error| with_segment_context(error, part.reader.segment()))
}

async fn read_postings(part: &Part, clause: &TextClause) -> Result<Postings> {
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
    let parts = split_among_threads(&source.tail, source.compute.n_threads());
    let n_bytes = source.tail.memory_bytes / parts.len().max(1) as u64;
    let jobs = parts.into_iter().map(|part| {
        let (scanned_source, text) = (source.clone(), Arc::clone(&text));
        let collect = move || chunk_postings(&scanned_source, part, &text);
        source.compute.run_sized(n_bytes, collect)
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
        let index = chunk_text_index(chunk, text.attr, text.settings.analysis)?;
        let postings = index.postings(&text.tokens, text.prefix.as_deref())?;
        corpus.add(&postings.count(&live_in_chunk(chunk, source))?);
        all_postings.push(postings);
    }
    Ok((all_postings, corpus))
}

/// The text index of a chunk, which is built on first use and dropped with the chunk.
pub(super) fn chunk_text_index(
    chunk: &Chunk,
    attr: AttrId,
    analysis: Analysis,
) -> Result<Arc<TextInMemory>> {
    chunk.derived((attr, analysis), || {
        let mut analyzer = Analyzer::new(&analysis);
        let rows = std::slice::from_ref(chunk.rows());
        let index = TextInMemory::of(rows, attr, |text, each| analyzer.each_token(text, each))?;
        let bytes = index.memory_bytes();
        Ok((index, bytes))
    })
}
