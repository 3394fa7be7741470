//! Ranking by text score: posting lists yield a part's candidates, then any other sort keys are read.

use std::collections::BTreeMap;
use std::ops::{Range, RangeInclusive};
use std::sync::Arc;

use arrow_array::RecordBatch;
use futures::stream::TryStreamExt;

use super::chunks::matching_in_chunk;
use super::filter::matching_rows;
use super::tiers;
use super::top::{ScoredCandidate, SegmentTop, SortedRow, top_of_batch};
use crate::error::{Error, Result};
use crate::filter::{BoundFilter, Columns, RowMask};
use crate::index::{Addend, ScoredRow, near_best};
use crate::lsm::Chunk;
use crate::query::bind::BoundQuery;
use crate::query::order::{BoundOrder, OrderTop, cut};
use crate::query::score::BoundScore;
use crate::query::tiers::TieredRows;
use crate::read::source::{Clause, Part, PartId, ScoreColumns, Source, Texts};
use crate::rows;
use crate::rows::ComputedColumn;
use crate::segment::{BatchRows, SegmentBatch};
use crate::types::{AttrId, DocId, IdKind, limits};

/// The weights with which no score underflows or overflows, so that bounds on scores hold.
const ORDINARY_WEIGHTS: RangeInclusive<f64> = 1e-100..=1e100;

/// The weight of each score column, and the rows whose tiers count before the sum.
type WeightedSum<'a> = (&'a [(AttrId, f64)], Option<&'a TieredRows>);

/// Candidate rows of a part, ascending, and their scores.
struct Candidates {
    rows: Arc<[u32]>,
    score_columns: ScoreColumns,
}

impl Candidates {
    /// Collects the matches of a single clause.
    fn from_clause(clause: &Clause, matches: &[ScoredRow]) -> Self {
        let scores = matches.iter().map(|hit| hit.score).collect();
        Self {
            rows: matches.iter().map(|hit| hit.row).collect(),
            score_columns: vec![(clause.column, scores)],
        }
    }

    /// A batch of the score columns, with the numbers of the rows as their ids. In a segment, both have the same order.
    fn numbered_batch(&self) -> Result<RecordBatch> {
        let ids: Vec<DocId> = self
            .rows
            .iter()
            .map(|row| DocId::Uint((*row).into()))
            .collect();
        rows::with_numbers(
            &rows::of_ids(IdKind::Uint, &ids)?,
            self.score_columns.clone(),
        )
    }

    /// Evaluates a score that reads only text.
    fn scored(&self, segment: usize, score: &BoundScore) -> Result<Vec<ScoredCandidate>> {
        if self.rows.is_empty() {
            return Ok(Vec::new());
        }
        let scores = score.eval(&self.numbered_batch()?);
        let tiers = self
            .score_columns
            .iter()
            .find(|(column, _)| *column == ComputedColumn::Tier.id());
        let candidate = |index: usize| ScoredCandidate {
            rank: (
                tiers.map_or(0.0, |(_, tiers)| tiers[index]),
                scores.values[index],
            ),
            segment,
            row: self.rows[index],
        };
        Ok(scores.found.iter().map(candidate).collect())
    }

    fn with_tiers(mut self, matches: Option<&TieredRows>) -> Self {
        self.score_columns
            .extend(matches.map(|matches| matches.column(&self.rows)));
        self
    }
}

/// Returns the top `k` live, matching rows of a segment by a score that involves text. Errors: from the reader.
pub(in crate::read) async fn top_in_segment(
    part: &Part,
    filter: Option<&BoundFilter>,
    order: &Arc<BoundOrder>,
    score: &BoundScore,
    k: usize,
) -> Result<SegmentTop> {
    let live_mask = match filter {
        None => Arc::clone(&part.live_mask),
        Some(filter) => Arc::new(matching_rows(part, filter).await?),
    };
    let texts = part.texts.clone();
    let texts = texts.ok_or_else(not_looked_up)?;
    let matches = tiers::in_segment(part, &texts, order, &live_mask, k).await?;
    let is_text_only = order.is_by_text_alone();
    let (segment_number, shared_score, shared_order) =
        (part.segment_number, score.clone(), Arc::clone(order));
    let find = move || {
        if is_text_only {
            top_candidates(
                &texts,
                segment_number,
                &live_mask,
                (&shared_score, &shared_order, matches.as_ref()),
                k,
            )
        } else {
            let all = candidates(
                &texts,
                PartId::Segment(segment_number),
                &live_mask,
                &shared_score,
            )?;
            Ok(all.with_tiers(matches.as_ref()))
        }
    };
    let n_bytes = part.live_mask.len() as u64 / 8;
    let found = part.context.compute.run_sized(n_bytes, find).await??;
    if is_text_only {
        return found.scored(segment_number, score).map(SegmentTop::Scored);
    }
    let (
        Candidates {
            rows,
            score_columns,
        },
        order,
    ) = (found, Arc::clone(order));
    let mut columns = Columns::default();
    order.columns(&mut columns);
    let score_columns = Arc::new(score_columns);
    let candidate_rows = Arc::clone(&rows);
    let rank_batch = move |SegmentBatch { rows, batch }: SegmentBatch| {
        let start = rows.number(0).map_or(0, |first_row| {
            candidate_rows.partition_point(|row| *row < first_row)
        });
        let part = start..start + batch.num_rows();
        let score_columns = score_columns.iter().map(|(column, scores)| {
            let scores = scores.get(part.clone()).unwrap_or_default();
            (*column, scores.to_vec())
        });
        let batch = rows::with_numbers(&batch, score_columns.collect())?;
        let all_rows = RowMask::all(batch.num_rows());
        Ok(top_of_batch(
            PartId::Segment(segment_number),
            &SegmentBatch { rows, batch },
            &all_rows,
            &order,
            k,
        ))
    };
    let attrs = columns.attrs();
    let batches = part
        .reader
        .columns(&attrs, true, Some(rows), &part.scan, rank_batch);
    let top_rows: Vec<Vec<SortedRow>> = batches.await?.try_collect().await?;
    Ok(SegmentTop::Ordered(
        top_rows.into_iter().flatten().collect(),
    ))
}

fn not_looked_up() -> Error {
    Error::internal("a query's text was not looked up")
}

/// Returns the top rows of a range of tail chunks, ranked by text score alone.
pub(in crate::read) fn top_in_tail(
    source: &Source,
    query: &BoundQuery,
    part: Range<usize>,
    order: &Arc<BoundOrder>,
) -> Result<Vec<SortedRow>> {
    let (k, mut top_rows) = (query.wanted(), Vec::new());
    let cut =
        |top_rows: &mut Vec<SortedRow>| cut(top_rows, k, order.per.as_ref(), SortedRow::group_key);
    for chunk_number in part {
        let chunk = &source.tail.chunks[chunk_number];
        let live_mask = matching_in_chunk(chunk, source, query.filter.as_ref())?;
        top_rows.extend(top_in_chunk(
            source,
            (chunk_number, chunk),
            &live_mask,
            order,
            k,
        )?);
        // Bounds memory by `k`, however many rows match.
        if top_rows.len() > 2 * k.max(limits::CHUNK_ROWS_MAX) {
            cut(&mut top_rows);
        }
    }
    cut(&mut top_rows);
    Ok(top_rows)
}

/// Returns the top `k` rows of a chunk, ranked by text score alone.
fn top_in_chunk(
    source: &Source,
    (chunk_number, chunk): (usize, &Chunk),
    live_mask: &RowMask,
    order: &Arc<BoundOrder>,
    k: usize,
) -> Result<Vec<SortedRow>> {
    let text_ranking = source.texts.as_deref().zip(order.by_text());
    let (texts, score) = text_ranking.ok_or_else(not_looked_up)?;
    let part = PartId::Tail(chunk_number);
    let tiered_rows = tiers::in_chunk(source, chunk, order, live_mask, k)?;
    let matches = match (texts.only_clause(score), score.text_weights()) {
        (Some(clause), _) if tiered_rows.is_none() => {
            top_with_ties(texts, clause, part, live_mask, k)?
        }
        (_, Some(weights)) => {
            let rows =
                competitive_rows(texts, part, live_mask, (&weights, tiered_rows.as_ref()), k)?;
            if rows.count() == 0 {
                return Ok(Vec::new());
            }
            candidates(texts, part, &rows, score)?
        }
        (_, None) => candidates(texts, part, live_mask, score)?,
    };
    let matches = matches.with_tiers(tiered_rows.as_ref());
    if matches.rows.is_empty() {
        return Ok(Vec::new());
    }
    let ids = rows::id_column(chunk.rows());
    let ids = matches
        .rows
        .iter()
        .map(|row| rows::id_at(ids, *row as usize));
    let ids: Vec<DocId> = ids.collect();
    rank_candidates(part, matches, &ids, order, k)
}

/// Returns the rows of a part that score at least as high as the `k`-th. Ties are broken later, by id.
fn top_with_ties(
    texts: &Texts,
    clause: &Clause,
    part: PartId,
    live_mask: &RowMask,
    k: usize,
) -> Result<Candidates> {
    let postings = clause.postings(part)?;
    let best = |k, floor| postings.best(&clause.scorer, live_mask, k, floor);
    // One more row shows whether any ties with the last.
    let mut matches = best(k + 1, texts.floor())?;
    if let Some(kth_score) = matches.get(k.wrapping_sub(1)).map(|hit| hit.score) {
        texts.raise_floor(kth_score);
        if matches.get(k).is_some_and(|hit| hit.score == kth_score) {
            matches = best(usize::MAX, kth_score)?;
        }
        matches.retain(|hit| hit.score >= kth_score);
    }
    matches.sort_unstable_by_key(|hit| hit.row);
    Ok(Candidates::from_clause(clause, &matches))
}

/// Returns the top `k` candidates, ranked by text score alone.
fn rank_candidates(
    part: PartId,
    Candidates {
        rows,
        score_columns,
    }: Candidates,
    ids: &[DocId],
    order: &Arc<BoundOrder>,
    k: usize,
) -> Result<Vec<SortedRow>> {
    let kind = ids.first().map_or(IdKind::Uint, DocId::kind);
    let batch = rows::with_numbers(&rows::of_ids(kind, ids)?, score_columns)?;
    let rows = BatchRows::all(&rows);
    let all_rows = RowMask::all(batch.num_rows());
    let segment_batch = SegmentBatch { rows, batch };
    Ok(top_of_batch(part, &segment_batch, &all_rows, order, k))
}

/// Returns the rows that a score expression can match, with their text scores.
fn candidates(
    texts: &Texts,
    part: PartId,
    live_mask: &RowMask,
    score: &BoundScore,
) -> Result<Candidates> {
    let mut matches_by_column: Vec<(AttrId, Vec<ScoredRow>)> = Vec::new();
    let mut matches = RowMask::none(live_mask.len());
    for clause in texts.clauses(&score.texts()) {
        let postings = clause.postings(part)?;
        let clause_matches = postings.all(&clause.scorer, live_mask)?;
        clause_matches
            .iter()
            .for_each(|hit| matches.set(hit.row as usize, true));
        matches_by_column.push((clause.column, clause_matches));
    }
    let matches = if score.is_found_by_text() {
        &matches
    } else {
        live_mask
    };
    // A segment's row count fits in a u32.
    let rows: Vec<u32> = matches.iter().map(|row| row as u32).collect();
    let score_columns = matches_by_column.into_iter().map(|(column, scored_rows)| {
        let mut scored_rows = scored_rows.into_iter().peekable();
        let score = |row: &u32| {
            let scored_row = scored_rows.next_if(|scored_row| scored_row.row == *row);
            scored_row.map_or(0.0, |scored_row| scored_row.score)
        };
        (column, rows.iter().map(score).collect())
    });
    Ok(Candidates {
        score_columns: score_columns.collect(),
        rows: rows.into(),
    })
}

/// Returns the top `k` rows of a segment, ranked by text score alone.
fn top_candidates(
    texts: &Texts,
    segment_number: usize,
    live_mask: &RowMask,
    (score, order, matches): (&BoundScore, &Arc<BoundOrder>, Option<&TieredRows>),
    k: usize,
) -> Result<Candidates> {
    let part = PartId::Segment(segment_number);
    if let Some(clause) = texts.only_clause(score).filter(|_| matches.is_none()) {
        let postings = clause.postings(part)?;
        let mut best_rows = postings.best(&clause.scorer, live_mask, k, texts.floor())?;
        if let Some(kth_row) = best_rows.last().filter(|_| best_rows.len() == k) {
            texts.raise_floor(kth_row.score);
        }
        best_rows.sort_unstable_by_key(|scored_row| scored_row.row);
        return Ok(Candidates::from_clause(clause, &best_rows));
    }
    if let Some(weights) = score.text_weights() {
        let rows = competitive_rows(texts, part, live_mask, (&weights, matches), k)?;
        return Ok(
            top_by_weighted_sum(texts, part, &rows, (&weights, matches), k)?.with_tiers(matches),
        );
    }
    let all = candidates(texts, part, live_mask, score)?.with_tiers(matches);
    let (
        batch,
        Candidates {
            rows,
            score_columns,
        },
    ) = (all.numbered_batch()?, all);
    let mut top = OrderTop::new(Arc::clone(order), k);
    top.offer_rows(0, &batch, &RowMask::all(rows.len()));
    let mut chosen_indexes: Vec<usize> =
        top.into_sorted().iter().map(|ranked| ranked.row).collect();
    chosen_indexes.sort_unstable();
    let select_scores =
        |scores: &Vec<f64>| chosen_indexes.iter().map(|index| scores[*index]).collect();
    Ok(Candidates {
        rows: chosen_indexes.iter().map(|index| rows[*index]).collect(),
        score_columns: score_columns
            .iter()
            .map(|(column, scores)| (*column, select_scores(scores)))
            .collect(),
    })
}

/// Returns a superset of the top `k` rows of a part by a weighted sum of clauses, with all ties.
fn competitive_rows(
    texts: &Texts,
    part: PartId,
    live_mask: &RowMask,
    (weights, matches): WeightedSum<'_>,
    k: usize,
) -> Result<RowMask> {
    if weights
        .iter()
        .any(|(_, weight)| !ORDINARY_WEIGHTS.contains(weight))
    {
        return Ok(live_mask.clone());
    }
    let addends = weights.iter().map(|(column, factor)| {
        let clause = texts
            .clauses
            .iter()
            .find(|clause| clause.column == *column)
            .ok_or_else(not_looked_up)?;
        Ok(Addend {
            postings: clause.postings(part)?,
            scorer: &clause.scorer,
            factor: *factor,
        })
    });
    let addends: Vec<Addend<'_>> = addends.collect::<Result<_>>()?;
    let (mut rows, contested) = matches
        .unwrap_or(&TieredRows::default())
        .split(k, live_mask.len());
    let n_missing = k - rows.count();
    match contested {
        Some(tier) => {
            // In no part can a row without a tier be in the result.
            texts.raise_floor(f64::MAX);
            rows.or(&near_best(&addends, &tier, n_missing, 0.0)?.0);
        }
        None if texts.floor() < f64::MAX => {
            let mut others = rows.clone();
            others.not();
            others.and(live_mask);
            let (best_rows, floor) = near_best(&addends, &others, n_missing, texts.floor())?;
            texts.raise_floor(floor);
            rows.or(&best_rows);
        }
        None => {}
    }
    Ok(rows)
}

/// Returns the top `k` rows of a segment by a weighted sum of clauses. Only they get a score column for every clause.
fn top_by_weighted_sum(
    texts: &Texts,
    part: PartId,
    live_mask: &RowMask,
    (weights, tiered_rows): WeightedSum<'_>,
    k: usize,
) -> Result<Candidates> {
    let mut matches_by_column = BTreeMap::new();
    for clause in texts.clauses(&weights.iter().map(|(column, _)| *column).collect()) {
        let matches = clause.postings(part)?.all(&clause.scorer, live_mask)?;
        matches_by_column.insert(clause.column, matches);
    }
    let mut sums: Vec<ScoredRow> = Vec::new();
    for (column, weight) in weights {
        let matches = matches_by_column.get(column).ok_or_else(not_looked_up)?;
        sums.extend(matches.iter().map(|hit| ScoredRow {
            row: hit.row,
            score: f64::MAX.min(weight * hit.score),
        }));
    }
    // The sort merges the lists, and is stable: a row's addends keep the order of the expression, and so its rounding.
    sums.sort_by_key(|addend| addend.row);
    sums.dedup_by(|addend, sum| {
        if addend.row == sum.row {
            sum.score = f64::MAX.min(sum.score + addend.score);
        }
        addend.row == sum.row
    });
    if k < sums.len() {
        let tier = |sum: &ScoredRow| tiered_rows.map_or(0, |matches| matches.tier(sum.row));
        let mut ranked: Vec<(u32, ScoredRow)> =
            sums.into_iter().map(|sum| (tier(&sum), sum)).collect();
        ranked.select_nth_unstable_by(k, |(tier_a, a), (tier_b, b)| {
            (tier_b.cmp(tier_a))
                .then(b.score.total_cmp(&a.score))
                .then(a.row.cmp(&b.row))
        });
        sums = ranked.into_iter().take(k).map(|(_, sum)| sum).collect();
        sums.sort_unstable_by_key(|sum| sum.row);
    }
    let score_columns = matches_by_column.into_iter().map(|(column, matches)| {
        let score = |sum: &ScoredRow| {
            let position = matches.binary_search_by_key(&sum.row, |hit| hit.row);
            position.map_or(0.0, |position| matches[position].score)
        };
        (column, sums.iter().map(score).collect())
    });
    Ok(Candidates {
        score_columns: score_columns.collect(),
        rows: sums.iter().map(|sum| sum.row).collect(),
    })
}
