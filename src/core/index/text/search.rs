//! Top-k BM25 search over the posting lists of a query's tokens.
//!
//! Uses a block-max variant of MaxScore (Turtle and Flood, 1995) over ascending row windows. Block headers bound each token's
//! score, which prunes whole windows and identifies the essential tokens: a row with none of them is not competitive. Essential
//! tokens are scored first. The others follow, highest bound first, for the rows that are still competitive, so most blocks of
//! frequent tokens are never decoded. Term scores are rounded so that sums are order-independent.

use std::ops::Range;

use super::cursor::{Addend, Cursor};
use super::list::any_bit_in;
use super::postings::Postings;
use super::score::Scorer;
use super::sums::{Sums, WINDOW_ROWS, WINDOW_WORDS, each_bit};
use crate::error::Result;
use crate::filter::RowMask;
use crate::index::best::{BestRows, ScoredRow};

/// The score of a prefix match.
const PREFIX_SCORE: f64 = 1.0;
/// Looking up one row in a list costs as much as scanning this many postings.
const POSTINGS_PER_LOOKUP: usize = 8;

/// The relative error that rounding may leave in a weighted sum, with a wide margin.
const SUM_ERROR_MAX: f64 = 1e-9;

/// A collector of scored rows.
trait Collector {
    /// The score a row must exceed to be collected.
    fn threshold(&self) -> f64;
    fn offer(&mut self, row: u32, score: f64);
}

/// Collects every match.
impl Collector for Vec<ScoredRow> {
    fn threshold(&self) -> f64 {
        0.0
    }

    fn offer(&mut self, row: u32, score: f64) {
        self.push(ScoredRow { row, score });
    }
}

impl Collector for BestRows {
    fn threshold(&self) -> f64 {
        Self::threshold(self)
    }

    fn offer(&mut self, row: u32, score: f64) {
        self.push(row, score);
    }
}

/// Collects the top `k`, and the rows that rounding may have put below them.
struct NearTopCollector {
    top: BestRows,
    rows: Vec<ScoredRow>,
}

impl Collector for NearTopCollector {
    fn threshold(&self) -> f64 {
        self.top.threshold() * (1.0 - SUM_ERROR_MAX)
    }

    fn offer(&mut self, row: u32, score: f64) {
        self.rows.push(ScoredRow { row, score });
        if score > self.top.threshold() {
            self.top.push(row, score);
        }
    }
}

/// Finds a superset of the top `k` of `rows` by a weighted sum, with all ties. Rows that score below `floor` may be omitted. Also
/// returns a score that `k` rows reach, or `floor`. Errors: `Corrupted`.
pub fn near_best(
    addends: &[Addend<'_>],
    rows: &RowMask,
    k: usize,
    floor: f64,
) -> Result<(RowMask, f64)> {
    let mut collector = NearTopCollector {
        top: BestRows::new(k, floor),
        rows: Vec::new(),
    };
    search(addends, rows, &mut collector)?;
    let (threshold, mut best_rows) = (collector.threshold(), RowMask::none(rows.len()));
    for hit in collector
        .rows
        .into_iter()
        .filter(|hit| hit.score > threshold)
    {
        best_rows.set(hit.row as usize, true);
    }
    Ok((best_rows, threshold.max(floor)))
}

impl Postings {
    /// The top `k` of `rows`, best first, with ties broken by row number. Rows that score below `floor` may be omitted.
    ///
    /// Errors: `Corrupted`.
    pub fn best(
        &self,
        scorer: &Scorer,
        rows: &RowMask,
        k: usize,
        floor: f64,
    ) -> Result<Vec<ScoredRow>> {
        if k == 0 {
            return Ok(Vec::new());
        }
        let mut best_rows = BestRows::new(k, floor.next_down().max(0.0));
        search(&[self.alone(scorer)], rows, &mut best_rows)?;
        Ok(best_rows.take())
    }

    /// Scores all of `rows` that match any token, in row order. Errors: `Corrupted`.
    pub fn all(&self, scorer: &Scorer, rows: &RowMask) -> Result<Vec<ScoredRow>> {
        let mut scored_rows = Vec::new();
        search(&[self.alone(scorer)], rows, &mut scored_rows)?;
        Ok(scored_rows)
    }

    fn alone<'a>(&'a self, scorer: &'a Scorer) -> Addend<'a> {
        Addend {
            postings: self,
            scorer,
            factor: 1.0,
        }
    }
}

fn search(addends: &[Addend<'_>], rows: &RowMask, collector: &mut impl Collector) -> Result<()> {
    let (mut cursors, mut prefix_matches, mut n_rows) = (Vec::new(), Vec::new(), rows.len());
    for addend in addends {
        for (token, list) in addend.postings.lists.iter().enumerate() {
            if let Some(list) = list {
                cursors.push(Cursor::new(list, *addend, token)?);
            }
        }
        if let Some(mut matches) = addend.postings.prefix_matches.clone() {
            matches.and(rows);
            prefix_matches.push((matches, addend.factor * PREFIX_SCORE));
        }
        n_rows = n_rows.min(addend.postings.n_rows());
    }
    prefix_matches.retain(|(matches, _)| matches.count() > 0);
    if cursors.is_empty() && prefix_matches.is_empty() {
        return Ok(());
    }
    let search = Search {
        // Most searches are unfiltered.
        candidates: Some(rows).filter(|rows| rows.count() < rows.len()),
        ranking: (0..cursors.len()).map(RankedToken::new).collect(),
        cursors,
        prefix_matches,
        sums: Sums::default(),
    };
    search.run(n_rows as u32, collector)
}

/// The state of one search.
struct Search<'a> {
    /// The candidate rows; `None` for all.
    candidates: Option<&'a RowMask>,
    /// A cursor per token that occurs in the index.
    cursors: Vec<Cursor<'a>>,
    /// The tokens in order of their bounds in the current window, lowest first.
    ranking: Vec<RankedToken>,
    /// The candidates that match each prefix, and its score.
    prefix_matches: Vec<(RowMask, f64)>,
    sums: Sums,
}

/// A token's place in the order of bounds.
struct RankedToken {
    cursor: usize,
    bound: f64,
    /// The sum of its bound and all lower ones.
    cumulative_bound: f64,
}

impl RankedToken {
    fn new(cursor: usize) -> Self {
        Self {
            cursor,
            bound: 0.0,
            cumulative_bound: 0.0,
        }
    }
}

impl Search<'_> {
    /// Searches the rows below `end`.
    fn run(mut self, end: u32, collector: &mut impl Collector) -> Result<()> {
        let mut next_row = Some(0);
        while let Some(start) = next_row.filter(|start| *start < end) {
            // Align to the words of the prefix bitmap.
            let start = start / 64 * 64;
            let window = start..start.saturating_add(WINDOW_ROWS).min(end);
            if self
                .candidates
                .is_none_or(|rows| any_bit_in(rows.words(), window.start, window.end - 1))
            {
                self.score_window(&window, collector)?;
            }
            let cursors = self.cursors.iter_mut();
            let next_posting = cursors.filter_map(|cursor| cursor.seek(window.end)).min();
            next_row = match self.prefix_matches.is_empty() {
                true => next_posting,
                false => Some(window.end),
            };
        }
        Ok(())
    }

    /// Collects the competitive rows of a window.
    fn score_window(&mut self, window: &Range<u32>, collector: &mut impl Collector) -> Result<()> {
        let threshold = collector.threshold();
        let mut max_score: f64 = self.prefix_matches.iter().map(|(_, score)| score).sum();
        for cursor in &mut self.cursors {
            cursor.update_max_score(window);
            max_score += cursor.max_score;
        }
        if max_score <= threshold {
            return Ok(());
        }
        if self.prefix_matches.is_empty()
            && let Some(cursor) = sole_cursor(&mut self.cursors)
        {
            let (scorer, mut threshold) = (cursor.scorer, threshold);
            return cursor.each_posting(window, self.candidates, threshold, |row, count| {
                let score = scorer.score(row, count);
                if score > threshold {
                    collector.offer(row, score);
                    threshold = collector.threshold();
                }
            });
        }
        self.rank_tokens();
        let n_absent = self.ranking.partition_point(|token| token.bound == 0.0);
        let first_essential = self
            .ranking
            .partition_point(|token| token.cumulative_bound <= threshold);
        self.scan_essential(window, first_essential)?;
        let unscored = self.scan_while_cheaper(window, n_absent..first_essential, threshold)?;
        self.look_up_and_collect(window, unscored, collector)
    }

    fn rank_tokens(&mut self) {
        for token in &mut self.ranking {
            let cursor = self.cursors.get(token.cursor);
            token.bound = cursor.map_or(0.0, |cursor| cursor.max_score);
        }
        // Nearly sorted, from the last window.
        self.ranking.sort_by(|a, b| a.bound.total_cmp(&b.bound));
        let mut sum = 0.0;
        for token in &mut self.ranking {
            sum += token.bound;
            token.cumulative_bound = sum;
        }
    }

    /// Adds the scores of the prefixes, and of the tokens from rank `first_essential` on.
    fn scan_essential(&mut self, window: &Range<u32>, first_essential: usize) -> Result<()> {
        let sums = &mut self.sums;
        for (prefix_matches, score) in &self.prefix_matches {
            let words = prefix_matches
                .words()
                .iter()
                .skip(window.start as usize / 64);
            for (word_index, word) in words.take(WINDOW_WORDS).enumerate() {
                each_bit(*word, |bit| sums.add(word_index * 64 + bit, *score));
            }
        }
        for token in self.ranking.iter().skip(first_essential) {
            let Some(cursor) = self.cursors.get_mut(token.cursor) else {
                continue;
            };
            let scorer = cursor.scorer;
            cursor.each_posting(window, self.candidates, 0.0, |row, count| {
                let score = scorer.score(row, count);
                sums.add((row - window.start) as usize, score);
            })?;
        }
        Ok(())
    }

    /// Adds the scores of the tokens at `ranks` to the competitive rows, highest bound first, as long as scanning a list is cheaper
    /// than looking up those rows. Returns the ranks that are left.
    fn scan_while_cheaper(
        &mut self,
        window: &Range<u32>,
        mut ranks: Range<usize>,
        threshold: f64,
    ) -> Result<Range<usize>> {
        let sums = &mut self.sums;
        while let Some(token) = self.ranking.get(ranks.clone()).and_then(<[_]>::last)
            && let Some(cursor) = self.cursors.get_mut(token.cursor)
        {
            let n_rows = sums.retain(|sum| sum + token.cumulative_bound > threshold);
            if n_rows * POSTINGS_PER_LOOKUP <= cursor.postings_per_window {
                return Ok(ranks);
            }
            let scorer = cursor.scorer;
            cursor.each_posting(window, None, 0.0, |row, count| {
                let offset = (row - window.start) as usize;
                if sums.has_score(offset) {
                    sums.add(offset, scorer.score(row, count));
                }
            })?;
            ranks.end -= 1;
        }
        sums.retain(|sum| sum > threshold);
        Ok(ranks)
    }

    /// Adds the scores of the tokens at `ranks` to each row for as long as it is competitive, and collects it.
    fn look_up_and_collect(
        &mut self,
        window: &Range<u32>,
        ranks: Range<usize>,
        collector: &mut impl Collector,
    ) -> Result<()> {
        let tokens = self.ranking.get(ranks).unwrap_or_default();
        self.sums.drain(|offset, mut sum| {
            let (row, threshold) = (window.start + offset as u32, collector.threshold());
            for token in tokens.iter().rev() {
                if sum + token.cumulative_bound <= threshold {
                    return Ok(());
                }
                if let Some(cursor) = self.cursors.get_mut(token.cursor)
                    && let Some(count) = cursor.frequency(row)?
                {
                    sum += cursor.scorer.score(row, count);
                }
            }
            if sum > threshold {
                collector.offer(row, sum);
            }
            Ok(())
        })
    }
}

/// The only token that can occur in the window, if there is exactly one.
fn sole_cursor<'a, 'b>(cursors: &'a mut [Cursor<'b>]) -> Option<&'a mut Cursor<'b>> {
    let mut active_cursors = cursors.iter_mut().filter(|cursor| cursor.max_score > 0.0);
    active_cursors
        .next()
        .filter(|_| active_cursors.next().is_none())
}
