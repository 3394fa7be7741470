//! Text scoring. Scores depend on global document frequencies, so the posting lists of all parts are loaded first, concurrently.
//! Rows are then scored without I/O.

use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use arrow_array::RecordBatch;
use futures::future;
use futures::stream::{self, StreamExt, TryStreamExt};

use super::source::{Part, PartId, RowAddress, Source};
use super::tail;
use crate::error::{Error, Result};
use crate::filter::RowMask;
use crate::index::{Corpus, Postings, Scorer, TextInMemory};
use crate::lsm::Chunk;
use crate::namespace::{SEGMENTS_AT_ONCE, of_segment};
use crate::query::compute::BoundCompute;
use crate::query::reply::ComputedValue;
use crate::query::score::{BoundScore, TextClause};
use crate::rows;
use crate::segment::TextQuery;
use crate::text::{self, Analyzer, HighlightTerms};
use crate::types::{Analysis, AttrId, Value};

/// The scoring state of all text clauses of a query.
#[derive(Debug)]
pub(super) struct Texts(Vec<Clause>);

/// A text clause: its posting lists in each part, and its scorer.
#[derive(Debug)]
pub(super) struct Clause {
    text: Arc<TextClause>,
    pub(super) column: AttrId,
    pub(super) scorer: Scorer,
    /// The statistics of the visible rows.
    pub(super) corpus: Corpus,
    chunks: Vec<Postings>,
    segments: Vec<Postings>,
    /// The highest k-th score of any part so far, as `f64` bits. Rows that score less cannot be in the result.
    floor: AtomicU64,
}

/// Row scores, per score column.
pub(super) type ScoreColumns = Vec<(AttrId, Vec<f64>)>;

impl Texts {
    /// Loads the clauses' posting lists from the tail and all segments. Errors: from the readers, naming the segment.
    /// Cancel safe.
    pub(super) async fn open(source: &Source, clauses: &[Arc<TextClause>]) -> Result<Self> {
        // Borrowing futures would not be `Send`.
        let opened: Vec<_> = clauses
            .iter()
            .map(|clause| Clause::open(source.clone(), Arc::clone(clause)))
            .collect();
        Ok(Self(future::try_join_all(opened).await?))
    }

    pub(super) fn clauses(&self, columns: &BTreeSet<AttrId>) -> impl Iterator<Item = &Clause> {
        self.0
            .iter()
            .filter(|clause| columns.contains(&clause.column))
    }

    /// Returns the clause if `score` consists of a single text clause.
    pub(super) fn alone(&self, score: &BoundScore) -> Option<&Clause> {
        let column = score.text_alone()?;
        self.0.iter().find(|clause| clause.column == column)
    }

    /// Scores the given rows of a part by every clause, preserving their order.
    fn of_rows(&self, place: PartId, wanted: &[u32]) -> Result<ScoreColumns> {
        let mut numbers = Vec::with_capacity(self.0.len());
        for clause in &self.0 {
            let postings = clause.postings(place)?;
            let mut mask = RowMask::none(postings.n_rows());
            wanted.iter().for_each(|row| mask.set(*row as usize, true));
            let scored = postings.all(&clause.scorer, &mask)?;
            let score = |row: &u32| {
                let at = scored.binary_search_by_key(row, |scored| scored.row);
                at.ok()
                    .and_then(|at| scored.get(at))
                    .map_or(0.0, |scored| scored.score)
            };
            numbers.push((clause.column, wanted.iter().map(score).collect()));
        }
        Ok(numbers)
    }

    /// The query terms that a row contains.
    pub(super) fn terms_of(&self, place: RowAddress) -> Result<Vec<Box<str>>> {
        let mut terms = BTreeSet::new();
        let (part, row) = place.part();
        for clause in &self.0 {
            let postings = clause.postings(part)?;
            for (at, token) in clause.text.tokens.iter().enumerate() {
                if postings.has(at, row)? {
                    terms.insert(token.clone());
                }
            }
        }
        Ok(terms.into_iter().collect())
    }

    /// The best-scoring fragments of each row's text for the clauses of a highlight.
    pub(super) fn highlight(
        &self,
        compute: &BoundCompute,
        batch: &RecordBatch,
    ) -> Vec<Option<ComputedValue>> {
        let BoundCompute::Highlight {
            attribute,
            analysis,
            clauses,
            form,
        } = compute
        else {
            return vec![None; batch.num_rows()];
        };
        let clauses = self.0.iter().filter(|one| clauses.contains(&one.column));
        let (marked, scorers): (Vec<HighlightTerms<'_>>, Vec<&Scorer>) = clauses
            .map(|clause| {
                let marked = HighlightTerms {
                    tokens: &clause.text.tokens,
                    prefix: clause.text.prefix.as_deref(),
                };
                (marked, &clause.scorer)
            })
            .unzip();
        let score = |counts: &[Vec<u32>], length: u32| -> f64 {
            let scores = scorers.iter().zip(counts);
            scores
                .map(|(scorer, counts)| scorer.score(counts, length))
                .sum()
        };
        let fragments = |row: usize| {
            let value = rows::value_at(batch, *attribute, row);
            let (texts, is_list) = match &value {
                Value::String(text) => (vec![&**text], false),
                Value::Array(values) => {
                    let texts = values.iter().filter_map(|value| match value {
                        Value::String(text) => Some(&**text),
                        _ => None,
                    });
                    (texts.collect(), true)
                }
                _ => return None,
            };
            let found = text::highlight(analysis, &texts, is_list, &marked, *form, score);
            Some(ComputedValue::Fragments(found))
        };
        (0..batch.num_rows()).map(fragments).collect()
    }

    /// Appends score columns to the rows of a chunk.
    pub(super) fn with_chunk_scores(
        &self,
        chunk: usize,
        batch: &RecordBatch,
    ) -> Result<RecordBatch> {
        let rows: Vec<u32> = (0..batch.num_rows() as u32).collect();
        rows::with_numbers(batch, self.of_rows(PartId::Tail(chunk), &rows)?)
    }

    /// Appends score columns to a batch. All rows must belong to the same part.
    pub(super) fn with_scores(
        &self,
        places: &[RowAddress],
        batch: &RecordBatch,
    ) -> Result<RecordBatch> {
        let Some(first) = places.first() else {
            return Ok(batch.clone());
        };
        let rows: Vec<u32> = places.iter().map(|place| place.part().1).collect();
        rows::with_numbers(batch, self.of_rows(first.part().0, &rows)?)
    }
}

impl Clause {
    /// Loads the posting lists of a clause from all parts. Errors: from the readers, naming the segment. Cancel safe.
    pub(super) async fn open(source: Source, text: Arc<TextClause>) -> Result<Self> {
        let parts = source.parts().into_iter();
        let segments: Vec<_> = parts
            .map(|part| of_segment_part(part, Arc::clone(&text)))
            .collect();
        let segments = stream::iter(segments).buffered(SEGMENTS_AT_ONCE);
        let (segments, (chunks, mut corpus)) = future::try_join(
            segments.try_collect::<Vec<Postings>>(),
            of_tail(source.clone(), Arc::clone(&text)),
        )
        .await?;
        let in_segments = segments.iter().zip(source.live.iter());
        let to_count = in_segments.map(|(postings, live)| postings.bytes_to_count(live));
        let n_bytes = to_count.sum();
        let live = Arc::clone(&source.live);
        let gather = move || {
            for (postings, live) in segments.iter().zip(live.iter()) {
                corpus.add(&postings.count(live)?);
            }
            Ok(Self {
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
    pub(super) fn has_match(&self, source: &Source) -> Result<bool> {
        let in_tail = source
            .tail
            .chunks
            .iter()
            .map(|chunk| Arc::new(tail::live(chunk, source)));
        let parts = self
            .segments
            .iter()
            .chain(&self.chunks)
            .zip(source.live.iter().cloned().chain(in_tail));
        for (postings, live) in parts.filter(|(postings, _)| postings.has_text()) {
            if postings
                .matching(false)?
                .iter()
                .any(|row| live.contains(row))
            {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// The highest k-th score of any part so far.
    pub(super) fn floor(&self) -> f64 {
        f64::from_bits(self.floor.load(Ordering::Relaxed))
    }

    /// Records that at least k rows reach `score`.
    pub(super) fn raise_floor(&self, score: f64) {
        // Scores are positive, so their bits sort in numeric order.
        self.floor.fetch_max(score.to_bits(), Ordering::Relaxed);
    }

    pub(super) fn postings(&self, part: PartId) -> Result<&Postings> {
        let postings = match part {
            PartId::Tail(chunk) => self.chunks.get(chunk),
            PartId::Segment(segment) => self.segments.get(segment),
        };
        postings.ok_or_else(|| Error::internal(format!("{part:?} has no posting lists loaded")))
    }
}

async fn of_segment_part(part: Part, clause: Arc<TextClause>) -> Result<Postings> {
    let postings = of_part(&part, &clause).await;
    postings.map_err(|error| of_segment(error, part.reader.segment()))
}

async fn of_part(part: &Part, clause: &TextClause) -> Result<Postings> {
    let query = TextQuery {
        attr: clause.attr,
        analysis: &clause.settings.analysis,
        tokens: &clause.tokens,
        prefix: clause.prefix.as_deref(),
    };
    match part.or_documents(part.reader.postings(query).await)? {
        Some(postings) => Ok(postings),
        None => part.reader.postings_of_documents(query).await,
    }
}

/// Collects the posting lists and corpus statistics of the tail's chunks, in parallel.
async fn of_tail(source: Source, text: Arc<TextClause>) -> Result<(Vec<Postings>, Corpus)> {
    let parts = tail::split(&source.tail, source.compute.n_threads());
    let n_bytes = source.tail.memory_bytes / parts.len().max(1) as u64;
    let jobs = parts.into_iter().map(|part| {
        let (scanned, text) = (source.clone(), Arc::clone(&text));
        let look = move || of_chunks(&scanned, part, &text);
        source.compute.run_sized(n_bytes, look)
    });
    let (mut all, mut corpus) = (Vec::new(), Corpus::default());
    for part in future::try_join_all(jobs).await? {
        let (found, counted) = part?;
        all.extend(found);
        corpus.add(&counted);
    }
    Ok((all, corpus))
}

fn of_chunks(
    source: &Source,
    part: Range<usize>,
    text: &TextClause,
) -> Result<(Vec<Postings>, Corpus)> {
    let (mut found, mut corpus) = (Vec::with_capacity(part.len()), Corpus::default());
    for chunk in source.tail.chunks.get(part).unwrap_or_default() {
        let index = index_of_chunk(chunk, text.attr, text.settings.analysis)?;
        let postings = index.postings(&text.tokens, text.prefix.as_deref())?;
        corpus.add(&postings.count(&tail::live(chunk, source))?);
        found.push(postings);
    }
    Ok((found, corpus))
}

/// The text index of a chunk, which is built on first use and dropped with the chunk.
pub(super) fn index_of_chunk(
    chunk: &Chunk,
    attr: AttrId,
    analysis: Analysis,
) -> Result<Arc<TextInMemory>> {
    chunk.derived((attr, analysis), || {
        let mut analyzer = Analyzer::new(&analysis);
        let rows = std::slice::from_ref(chunk.rows());
        let made = TextInMemory::of(rows, attr, |text, each| analyzer.each_token(text, each))?;
        let bytes = made.memory_bytes();
        Ok((made, bytes))
    })
}
