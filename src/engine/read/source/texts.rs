//! The loaded text clauses of a query, which score and highlight rows without I/O.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use arrow_array::RecordBatch;

use super::address::{PartId, RowAddress};
use crate::error::{Error, Result};
use crate::filter::RowMask;
use crate::index::{Corpus, Occurrences, Postings, Scorer};
use crate::query::compute::BoundCompute;
use crate::query::reply::ComputedValue;
use crate::query::score::{BoundScore, TextClause};
use crate::query::tiers::TieredRows;
use crate::rows;
use crate::text::{self, HighlightTerms};
use crate::types::tokens::Derivation;
use crate::types::{AttrId, Value};

/// The scoring state of all text clauses of a query.
#[derive(Debug)]
pub(in crate::read) struct Texts {
    pub(in crate::read) clauses: Vec<Clause>,
    /// By the number of the segment, the terms of each field of the query's tiers.
    pub(in crate::read) words: BTreeMap<usize, Arc<[Occurrences]>>,
    /// The highest k-th score of any part so far, as `f64` bits. Rows that score less cannot be in the result, unless they have a tier.
    pub(in crate::read) floor: AtomicU64,
}

/// A text clause: its posting lists in each part, and its scorer.
#[derive(Debug)]
pub(in crate::read) struct Clause {
    pub(in crate::read) text: Arc<TextClause>,
    pub(in crate::read) column: AttrId,
    pub(in crate::read) scorer: Scorer,
    /// The statistics of the visible rows.
    pub(in crate::read) corpus: Corpus,
    pub(in crate::read) chunks: Vec<Postings>,
    /// By the number of the segment.
    pub(in crate::read) segments: BTreeMap<usize, Postings>,
}

/// Row scores, per score column.
pub(in crate::read) type ScoreColumns = Vec<(AttrId, Vec<f64>)>;

impl Texts {
    /// The highest k-th score of any part so far.
    pub(in crate::read) fn floor(&self) -> f64 {
        f64::from_bits(self.floor.load(Ordering::Relaxed))
    }

    /// Records that at least k rows reach `score`.
    pub(in crate::read) fn raise_floor(&self, score: f64) {
        // Scores are positive, so their bits sort in numeric order.
        self.floor.fetch_max(score.to_bits(), Ordering::Relaxed);
    }

    pub(in crate::read) fn words(&self, segment: usize) -> Result<&Arc<[Occurrences]>> {
        let words = self.words.get(&segment);
        words.ok_or_else(|| Error::internal(format!("segment {segment} has no words loaded")))
    }

    pub(in crate::read) fn clauses(
        &self,
        columns: &BTreeSet<AttrId>,
    ) -> impl Iterator<Item = &Clause> {
        self.clauses
            .iter()
            .filter(|clause| columns.contains(&clause.column))
    }

    /// Returns the clause if `score` consists of a single text clause.
    pub(in crate::read) fn only_clause(&self, score: &BoundScore) -> Option<&Clause> {
        let column = score.text_alone()?;
        self.clauses.iter().find(|clause| clause.column == column)
    }

    /// Scores the given rows of a part by every clause, preserving their order.
    pub(in crate::read) fn score_rows(&self, part: PartId, rows: &[u32]) -> Result<ScoreColumns> {
        let mut columns = Vec::with_capacity(self.clauses.len());
        for clause in &self.clauses {
            let postings = clause.postings(part)?;
            let mut mask = RowMask::none(postings.n_rows());
            rows.iter().for_each(|row| mask.set(*row as usize, true));
            let scored_rows = postings.all(&clause.scorer, &mask)?;
            let score = |row: &u32| {
                let index = scored_rows.binary_search_by_key(row, |scored_row| scored_row.row);
                index
                    .ok()
                    .and_then(|index| scored_rows.get(index))
                    .map_or(0.0, |scored_row| scored_row.score)
            };
            columns.push((clause.column, rows.iter().map(score).collect()));
        }
        Ok(columns)
    }

    /// The query terms that a row contains.
    pub(in crate::read) fn matched_terms(&self, address: RowAddress) -> Result<Vec<Box<str>>> {
        let mut terms = BTreeSet::new();
        let (part, row) = address.part();
        for clause in &self.clauses {
            let postings = clause.postings(part)?;
            for (token_index, token) in clause.text.tokens.iter().enumerate() {
                if postings.has(token_index, row)? {
                    terms.insert(Derivation::letters(token).into());
                }
            }
        }
        Ok(terms.into_iter().collect())
    }

    /// The best-scoring fragments of each row's text for the clauses of a highlight.
    pub(in crate::read) fn highlight(
        &self,
        compute: &BoundCompute,
        batch: &RecordBatch,
    ) -> Vec<Option<ComputedValue>> {
        let BoundCompute::Highlight {
            attribute,
            analysis,
            clauses,
            phrases,
            form,
        } = compute
        else {
            return vec![None; batch.num_rows()];
        };
        let clauses = self.clauses.iter().flat_map(|clause| {
            let own_phrases = phrases
                .iter()
                .filter(|(column, _)| *column == clause.column);
            let whole_clause = clauses.contains(&clause.column).then_some(None);
            let phrases = own_phrases
                .map(|(_, phrase)| Some(phrase))
                .chain(whole_clause);
            phrases.map(move |phrase| (clause, phrase))
        });
        let (terms, scorers): (Vec<HighlightTerms<'_>>, Vec<&Scorer>) = clauses
            .map(|(clause, phrase)| {
                let terms = HighlightTerms {
                    tokens: &clause.text.tokens,
                    prefix: clause.text.prefix.as_deref(),
                    phrase,
                };
                (terms, &clause.scorer)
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
            let highlights = text::highlight(analysis, &texts, is_list, &terms, *form, score);
            Some(ComputedValue::Fragments(highlights))
        };
        (0..batch.num_rows()).map(fragments).collect()
    }

    /// Appends score columns to the rows of a chunk, and the tiers of its `matches`.
    pub(in crate::read) fn with_chunk_scores(
        &self,
        chunk: usize,
        batch: &RecordBatch,
        matches: Option<&TieredRows>,
    ) -> Result<RecordBatch> {
        let rows: Vec<u32> = (0..batch.num_rows() as u32).collect();
        let mut columns = self.score_rows(PartId::Tail(chunk), &rows)?;
        columns.extend(matches.map(|matches| matches.column(&rows)));
        rows::with_numbers(batch, columns)
    }

    /// Appends score columns to a batch. All rows must belong to the same part.
    pub(in crate::read) fn with_scores(
        &self,
        addresses: &[RowAddress],
        batch: &RecordBatch,
    ) -> Result<RecordBatch> {
        let Some(first_address) = addresses.first() else {
            return Ok(batch.clone());
        };
        let rows: Vec<u32> = addresses.iter().map(|address| address.part().1).collect();
        rows::with_numbers(batch, self.score_rows(first_address.part().0, &rows)?)
    }
}

impl Clause {
    pub(in crate::read) fn postings(&self, part: PartId) -> Result<&Postings> {
        let postings = match part {
            PartId::Tail(chunk) => self.chunks.get(chunk),
            PartId::Segment(segment) => self.segments.get(&segment),
        };
        postings.ok_or_else(|| Error::internal(format!("{part:?} has no posting lists loaded")))
    }
}
