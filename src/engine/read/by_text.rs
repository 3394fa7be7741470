//! Ranking by text score: posting lists yield a part's candidates, then any other sort keys are read.

use std::ops::Range;
use std::sync::Arc;

use futures::stream::TryStreamExt;

use super::merge::SortedRow;
use super::segment::{matching, ordered_of};
use super::source::{Part, PartId, Source};
use super::tail;
use super::text::{Clause, ScoreColumns, Texts};
use crate::error::{Error, Result};
use crate::filter::{BoundFilter, Columns, RowMask};
use crate::index::ScoredRow;
use crate::lsm::Chunk;
use crate::query::bind::BoundQuery;
use crate::query::order::{BoundOrder, OrderTop, cut};
use crate::query::score::BoundScore;
use crate::rows;
use crate::segment::{BatchRows, SegmentBatch};
use crate::types::{AttrId, DocId, IdKind, limits};

/// Candidate rows of a part, ascending, and their scores.
struct Candidates {
    rows: Arc<[u32]>,
    numbers: ScoreColumns,
}

impl Candidates {
    /// Collects the matches of a single clause.
    fn of(clause: &Clause, found: &[ScoredRow]) -> Self {
        let scores = found.iter().map(|one| one.score).collect();
        Self {
            rows: found.iter().map(|one| one.row).collect(),
            numbers: vec![(clause.column, scores)],
        }
    }
}

/// Returns the top `k` live, matching rows of a segment by a score that involves text. Errors: from the reader.
pub(super) async fn ordered(
    part: &Part,
    filter: Option<&BoundFilter>,
    order: &Arc<BoundOrder>,
    score: &BoundScore,
    k: usize,
) -> Result<Vec<SortedRow>> {
    let live = match filter {
        None => Arc::clone(&part.live),
        Some(filter) => Arc::new(matching(part, filter).await?),
    };
    let texts = part.texts.clone();
    let texts = texts.ok_or_else(not_looked_up)?;
    let is_alone = order.is_by_text_alone();
    let (number, score, by) = (part.number, score.clone(), Arc::clone(order));
    let find = move || match is_alone {
        true => first(&texts, number, &live, (&score, &by), k),
        false => candidates(&texts, PartId::Segment(number), &live, &score),
    };
    let n_bytes = part.live.len() as u64 / 8;
    let Candidates { rows, numbers } = part.compute.run_sized(n_bytes, find).await??;
    let order = Arc::clone(order);
    if is_alone
        && let Some(ids) = part
            .or_documents(part.reader.ids_of(&rows).await)?
            .flatten()
    {
        let found = Candidates { rows, numbers };
        return ranked(PartId::Segment(number), found, &ids, &order, k);
    }
    let mut columns = Columns::default();
    order.columns(&mut columns);
    let numbers = Arc::new(numbers);
    let known = Arc::clone(&rows);
    let each = move |SegmentBatch { rows, batch }: SegmentBatch| {
        let start = rows
            .number(0)
            .map_or(0, |first| known.partition_point(|row| *row < first));
        let part = start..start + batch.num_rows();
        let numbers = numbers.iter().map(|(column, scores)| {
            let scores = scores.get(part.clone()).unwrap_or_default();
            (*column, scores.to_vec())
        });
        let batch = rows::with_numbers(&batch, numbers.collect())?;
        let all = RowMask::all(batch.num_rows());
        Ok(ordered_of(
            PartId::Segment(number),
            &SegmentBatch { rows, batch },
            &all,
            &order,
            k,
        ))
    };
    let attrs = columns.attrs();
    let batches = part
        .reader
        .columns(&attrs, true, Some(rows), &part.scan, each);
    let found: Vec<Vec<SortedRow>> = batches.await?.try_collect().await?;
    Ok(found.into_iter().flatten().collect())
}

fn not_looked_up() -> Error {
    Error::internal("a query's text was not looked up")
}

/// Returns the top rows of a range of tail chunks, ranked by text score alone.
pub(super) fn ordered_in_tail(
    source: &Source,
    query: &BoundQuery,
    part: Range<usize>,
    order: &Arc<BoundOrder>,
) -> Result<Vec<SortedRow>> {
    let (k, mut best) = (query.wanted(), Vec::new());
    let cut = |best: &mut Vec<SortedRow>| cut(best, k, order.per.as_ref(), SortedRow::alike);
    for number in part {
        let chunk = &source.tail.chunks[number];
        let live = tail::visible(chunk, source, query.filter.as_ref())?;
        best.extend(ordered_in_chunk(source, (number, chunk), &live, order, k)?);
        // Bounds memory by `k`, however many rows match.
        if best.len() > 2 * k.max(limits::CHUNK_ROWS_MAX) {
            cut(&mut best);
        }
    }
    cut(&mut best);
    Ok(best)
}

/// Returns the top `k` rows of a chunk, ranked by text score alone.
fn ordered_in_chunk(
    source: &Source,
    (number, chunk): (usize, &Chunk),
    live: &RowMask,
    order: &Arc<BoundOrder>,
    k: usize,
) -> Result<Vec<SortedRow>> {
    let looked_up = source.texts.as_deref().zip(order.by_text());
    let (texts, score) = looked_up.ok_or_else(not_looked_up)?;
    let part = PartId::Tail(number);
    let found = match texts.alone(score) {
        Some(clause) => top_with_ties(clause, part, live, k)?,
        None => candidates(texts, part, live, score)?,
    };
    if found.rows.is_empty() {
        return Ok(Vec::new());
    }
    let ids = rows::id_column(chunk.rows());
    let ids = found.rows.iter().map(|row| rows::id_at(ids, *row as usize));
    let ids: Vec<DocId> = ids.collect();
    ranked(part, found, &ids, order, k)
}

/// Returns the rows of a part that score at least as high as the `k`-th. Ties are broken later, by id.
fn top_with_ties(clause: &Clause, part: PartId, live: &RowMask, k: usize) -> Result<Candidates> {
    let floor = clause.floor();
    let mut found = clause.postings(part)?.all(&clause.scorer, live)?;
    found.retain(|one| one.score >= floor);
    if let Some(before) = k.checked_sub(1).filter(|before| *before < found.len()) {
        let mut scores: Vec<f64> = found.iter().map(|one| one.score).collect();
        let (_, last, _) = scores.select_nth_unstable_by(before, |a, b| b.total_cmp(a));
        clause.raise_floor(*last);
        found.retain(|one| one.score >= *last);
    }
    Ok(Candidates::of(clause, &found))
}

/// Returns the top `k` candidates, ranked by text score alone.
fn ranked(
    part: PartId,
    Candidates { rows, numbers }: Candidates,
    ids: &[DocId],
    order: &Arc<BoundOrder>,
    k: usize,
) -> Result<Vec<SortedRow>> {
    let kind = ids.first().map_or(IdKind::Uint, DocId::kind);
    let batch = rows::with_numbers(&rows::of_ids(kind, ids)?, numbers)?;
    let rows = BatchRows::all(&rows);
    let all = RowMask::all(batch.num_rows());
    let read = SegmentBatch { rows, batch };
    Ok(ordered_of(part, &read, &all, order, k))
}

/// Returns the rows that a score expression can match, with their text scores.
fn candidates(
    texts: &Texts,
    part: PartId,
    live: &RowMask,
    score: &BoundScore,
) -> Result<Candidates> {
    let mut scored: Vec<(AttrId, Vec<ScoredRow>)> = Vec::new();
    let mut found = RowMask::none(live.len());
    for clause in texts.clauses(&score.texts()) {
        let postings = clause.postings(part)?;
        let all = postings.all(&clause.scorer, live)?;
        all.iter().for_each(|one| found.set(one.row as usize, true));
        scored.push((clause.column, all));
    }
    let found = match score.is_found_by_text() {
        true => &found,
        false => live,
    };
    // A segment's row count fits in a u32.
    let rows: Vec<u32> = found.iter().map(|row| row as u32).collect();
    let numbers = scored.into_iter().map(|(column, scored)| {
        let mut scored = scored.into_iter().peekable();
        let score = |row: &u32| {
            let scored = scored.next_if(|scored| scored.row == *row);
            scored.map_or(0.0, |scored| scored.score)
        };
        (column, rows.iter().map(score).collect())
    });
    Ok(Candidates {
        numbers: numbers.collect(),
        rows: rows.into(),
    })
}

/// Returns the top `k` rows of a segment, ranked by text score alone.
fn first(
    texts: &Texts,
    number: usize,
    live: &RowMask,
    (score, order): (&BoundScore, &Arc<BoundOrder>),
    k: usize,
) -> Result<Candidates> {
    let part = PartId::Segment(number);
    if let Some(clause) = texts.alone(score) {
        let postings = clause.postings(part)?;
        let mut best = postings.best(&clause.scorer, live, k, clause.floor())?;
        if let Some(last) = best.last().filter(|_| best.len() == k) {
            clause.raise_floor(last.score);
        }
        best.sort_unstable_by_key(|scored| scored.row);
        return Ok(Candidates::of(clause, &best));
    }
    let Candidates { rows, numbers } = candidates(texts, part, live, score)?;
    // Rows are sorted by id, so row numbers can break ties.
    let ids: Vec<DocId> = rows.iter().map(|row| DocId::Uint((*row).into())).collect();
    let batch = rows::with_numbers(&rows::of_ids(IdKind::Uint, &ids)?, numbers.clone())?;
    let mut top = OrderTop::new(Arc::clone(order), k);
    top.offer_rows(0, &batch, &RowMask::all(rows.len()));
    let mut chosen: Vec<usize> = top.into_sorted().iter().map(|ranked| ranked.row).collect();
    chosen.sort_unstable();
    let of_chosen = |scores: &Vec<f64>| chosen.iter().map(|at| scores[*at]).collect();
    Ok(Candidates {
        rows: chosen.iter().map(|at| rows[*at]).collect(),
        numbers: numbers
            .iter()
            .map(|(column, scores)| (*column, of_chosen(scores)))
            .collect(),
    })
}
