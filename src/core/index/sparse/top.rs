//! Top-k dot product search over the posting lists of a query's dimensions.
//!
//! Rows are scored in ascending windows, term at a time in name order. Each sum uses the same products, order and type as
//! `SparseColumn::dot`, so the results are bit-identical.
//!
//! Non-competitive rows are skipped. A dimension's bound is its largest possible product in the window, and at least 0. The
//! bounds, *summed in name order*, are never below a row's score, even with rounding: products are exact, an absent dimension
//! adds 0, and round-to-nearest is monotonic, so `a <= b` and `p <= q` imply `round(a + p) <= round(b + q)` at every step. The
//! same holds for any subset of the dimensions, for rows that have no others. Bounds therefore need no slack, and a row that
//! ties the threshold loses because its row number is larger.

use std::ops::Range;
use std::sync::Arc;

use super::SparseIndex;
use super::list::List;
use super::open::{Cursor, Term, WINDOW_ROWS, WINDOW_WORDS, Window};
use crate::error::Result;
use crate::filter::RowMask;
use crate::index::best::{BestRows, ScoredRow};
use crate::index::cursor::corrupt;
use crate::index::dictionary::{self, KeyRange};
use crate::index::pages::WINDOW_BYTES;
use crate::index::pages::{Pages, Work};
use crate::index::postings::ListForm;
use crate::rows::sparse::Entry;

/// Rows fetched or skipped as a unit.
const STRIDE_ROWS: u32 = 4 * WINDOW_ROWS;
/// Lists up to this total size are read whole; otherwise their directories are read first.
const FULL_READ_BYTES_MAX: u64 = 2 << 20;
/// If a window has at most this many essential postings, candidates are collected before scoring.
const PREFILTER_POSTINGS_MAX: usize = WINDOW_ROWS as usize / 32;

/// Finds the `k` candidates with the highest dot product with a sparse vector. Only positive products match. Ties are broken by
/// row number.
#[derive(Debug)]
pub struct SparseTop {
    index: Arc<SparseIndex>,
    query: Arc<[Entry]>,
    rows: Arc<RowMask>,
    k: usize,
    stage: Stage,
    /// Sorted by name.
    terms: Vec<Term>,
    /// The next stride.
    next_stride: u32,
    best_rows: BestRows,
}

#[derive(Debug, Clone, Copy)]
enum Stage {
    Dimensions,
    Directories,
    Rows,
}

/// The strides and chunks scored in one round.
#[derive(Debug, Default)]
struct Plan {
    strides: Vec<u32>,
    /// For each dimension, the chunks.
    chunks: Vec<Vec<Range<usize>>>,
    ranges: Vec<Range<u64>>,
    /// The first stride after this plan.
    next_stride: u32,
}

impl SparseTop {
    /// Creates a search. `query` must be sorted by name.
    pub fn new(index: Arc<SparseIndex>, query: Arc<[Entry]>, rows: Arc<RowMask>, k: usize) -> Self {
        Self {
            index,
            query,
            rows,
            k,
            stage: Stage::Dimensions,
            terms: Vec::new(),
            next_stride: 0,
            best_rows: BestRows::new(k, 0.0),
        }
    }

    /// Looks up the dimensions; returns `false` if bytes must be fetched first.
    fn look_up(&mut self, pages: &mut Pages) -> Result<bool> {
        let dictionary = &self.index.dictionary;
        // A weight of 0 adds nothing to any sum.
        let query_dims = self.query.iter().filter(|(_, weight)| *weight != 0.0);
        let query_dims: Vec<(&[u8], f64, usize)> = query_dims
            .filter_map(|(dim, weight)| {
                let dim = dim.as_bytes();
                Some((dim, f64::from(*weight), dictionary.block_for_key(dim)?))
            })
            .collect();
        let mut blocks: Vec<usize> = query_dims.iter().map(|(_, _, block)| *block).collect();
        blocks.dedup();
        if !pages.request(blocks.iter().map(|block| dictionary.range(*block))) {
            return Ok(false);
        }
        let mut terms = Vec::with_capacity(query_dims.len());
        for (dim, weight, block) in query_dims {
            terms.extend(find_term(&self.index, (dim, weight, block), pages)?);
        }
        self.terms = terms;
        Ok(true)
    }

    /// Reads the chunk directories; returns `false` if bytes must be fetched first.
    fn open_lists(&mut self, pages: &mut Pages) -> Result<bool> {
        let lists = || self.terms.iter().filter_map(Term::list);
        let bytes: u64 = lists()
            .map(|list| list.range().end - list.range().start)
            .sum();
        let ranges: Result<Vec<Range<u64>>> = if bytes <= FULL_READ_BYTES_MAX {
            Ok(lists().map(List::range).collect())
        } else {
            lists().map(List::directory).collect()
        };
        if !pages.request(ranges?) {
            return Ok(false);
        }
        let n_rows = self.index.n_rows;
        for term in &mut self.terms {
            if let Some(list) = term.list_mut() {
                list.open(&pages.get(list.directory()?)?, n_rows)?;
            }
        }
        Ok(true)
    }

    /// Plans the next strides that may contain competitive rows.
    fn plan(&self) -> Plan {
        let n_strides = self.index.n_rows.div_ceil(STRIDE_ROWS);
        let threshold = self.best_rows.threshold();
        let mut plan = Plan {
            chunks: vec![Vec::new(); self.terms.len()],
            next_stride: n_strides,
            ..Plan::default()
        };
        // Start small: the first rows establish the pruning threshold.
        let mut max_bytes = match self.next_stride {
            0 => FULL_READ_BYTES_MAX,
            _ => WINDOW_BYTES,
        };
        let mut bytes = 0;
        for stride in self.next_stride..n_strides {
            let start = stride * STRIDE_ROWS;
            let rows = start..start.saturating_add(STRIDE_ROWS).min(self.index.n_rows);
            let words = self.rows.words().iter().skip(rows.start as usize / 64);
            let mut words = words.take(STRIDE_ROWS as usize / 64);
            if words.all(|word| *word == 0)
                || self
                    .terms
                    .iter()
                    .fold(0.0, |sum, term| sum + term.max_score(&rows))
                    <= threshold
            {
                continue;
            }
            for (term, planned) in self.terms.iter().zip(&mut plan.chunks) {
                let Some(list) = term.list() else {
                    continue;
                };
                let chunks = list.chunks_overlapping(&rows);
                let first_chunk = planned.last().map_or(0, |last| last.end).max(chunks.start);
                if first_chunk < chunks.end {
                    planned.push(first_chunk..chunks.end);
                    let ranges = (first_chunk..chunks.end).map(|chunk| list.chunk_range(chunk));
                    for range in ranges {
                        bytes += range.end - range.start;
                        plan.ranges.push(range);
                    }
                }
            }
            if plan.strides.is_empty() {
                // Chunks that extend past a plan are reread by the next one, so amortize them.
                max_bytes = max_bytes.max(bytes + bytes / 2);
            }
            plan.strides.push(stride);
            if bytes >= max_bytes {
                plan.next_stride = stride + 1;
                break;
            }
        }
        plan
    }

    /// Scores the rows of a loaded plan.
    fn score_plan(&mut self, plan: &Plan, pages: &Pages) -> Result<()> {
        // The heap is updated while the cursors borrow the terms.
        let mut terms = std::mem::take(&mut self.terms);
        let mut cursors: Vec<Cursor<'_>> = Vec::with_capacity(terms.len());
        for (term, chunks) in terms.iter_mut().zip(&plan.chunks) {
            cursors.push(term.open(chunks, pages)?);
        }
        let mut sums = [0.0; WINDOW_ROWS as usize];
        for stride in &plan.strides {
            let start = stride * STRIDE_ROWS;
            let end = start.saturating_add(STRIDE_ROWS).min(self.index.n_rows);
            for start in (start..end).step_by(WINDOW_ROWS as usize) {
                let mut window = Window {
                    rows: start..start.saturating_add(WINDOW_ROWS).min(end),
                    candidates: [0; WINDOW_WORDS],
                };
                let words = self.rows.words().iter().skip(start as usize / 64);
                for (target, source) in window.candidates.iter_mut().zip(words) {
                    *target = *source;
                }
                if !window.is_empty() {
                    self.score_window(window, &mut cursors, &mut sums)?;
                }
            }
        }
        drop(cursors);
        self.terms = terms;
        Ok(())
    }

    fn score_window(
        &mut self,
        mut window: Window,
        cursors: &mut [Cursor<'_>],
        sums: &mut [f64; WINDOW_ROWS as usize],
    ) -> Result<()> {
        let mut window_stats = Vec::with_capacity(cursors.len());
        for cursor in cursors.iter_mut() {
            window_stats.push(cursor.seek(&window)?);
        }
        let mut threshold = self.best_rows.threshold();
        let max_scores: Vec<f64> = window_stats.iter().map(|stats| stats.max_score).collect();
        let Some(is_essential) = mark_essential(&max_scores, threshold) else {
            return Ok(());
        };
        // Only rows with an essential dimension are competitive. If those are few, whole blocks of the other dimensions can be
        // skipped.
        let essential_terms = window_stats
            .iter()
            .zip(&is_essential)
            .filter(|(_, is_essential)| **is_essential);
        let entries: usize = essential_terms.map(|(stats, _)| stats.entries).sum();
        if entries <= PREFILTER_POSTINGS_MAX && is_essential.contains(&false) {
            let mut essential_rows = [0_u64; WINDOW_WORDS];
            let start = window.rows.start;
            for (cursor, _) in cursors
                .iter_mut()
                .zip(&is_essential)
                .filter(|(_, is_essential)| **is_essential)
            {
                cursor.each_entry(&window, |row, _| {
                    let position = (row - start) as usize;
                    if let Some(word) = essential_rows.get_mut(position / 64) {
                        *word |= 1 << (position % 64);
                    }
                })?;
            }
            for (candidates, essential_rows) in window.candidates.iter_mut().zip(essential_rows) {
                *candidates &= essential_rows;
            }
            if window.is_empty() {
                return Ok(());
            }
        }
        sums.fill(0.0);
        let start = window.rows.start;
        for cursor in cursors {
            let query_weight = cursor.weight();
            cursor.each_entry(&window, |row, weight| {
                if let Some(sum) = sums.get_mut((row - start) as usize) {
                    *sum += f64::from(weight) * query_weight;
                }
            })?;
        }
        for (position, word) in window.candidates.iter().enumerate() {
            let mut remaining_bits = *word;
            while remaining_bits != 0 {
                let row = position * 64 + remaining_bits.trailing_zeros() as usize;
                remaining_bits &= remaining_bits - 1;
                let sum = sums.get(row).copied().unwrap_or(0.0);
                if sum > threshold {
                    self.best_rows.push(start + row as u32, sum);
                    threshold = self.best_rows.threshold();
                }
            }
        }
        Ok(())
    }
}

/// Finds a dimension; `None` if no row has it. Errors: `Corrupted`; from `Pages`.
pub(super) fn find_term(
    index: &SparseIndex,
    (dim, weight, block): (&[u8], f64, usize),
    pages: &Pages,
) -> Result<Option<Term>> {
    let SparseIndex {
        dictionary,
        n_rows,
        width,
        ..
    } = index;
    let n_rows = *n_rows;
    let keys = KeyRange {
        start_key: dim.to_vec(),
        end_key: None,
    };
    let mut found_term = None;
    dictionary.walk(block, &keys, pages, |key, entry| {
        if key != dim {
            return Ok(false);
        }
        if entry.count == 0 || entry.count > n_rows {
            return Err(corrupt("rows of a dimension", n_rows, entry.count));
        }
        let count = entry.count as usize;
        found_term = Some(match entry.list {
            dictionary::List::Inline(bytes) => {
                Term::from_inline_list(weight, bytes, (count, *width), n_rows)?
            }
            dictionary::List::Stored(ListForm::Varints, range) => {
                Term::from_stored_list(weight, List::new(count, *width, range))
            }
            dictionary::List::Stored(ListForm::Roaring, _) => {
                return Err(corrupt("form of a list", "0", "1"));
            }
        });
        Ok(false)
    })?;
    Ok(found_term)
}

/// Marks the essential dimensions: the bounds of the others sum to at most `threshold`. `None` if all bounds together do.
fn mark_essential(max_scores: &[f64], threshold: f64) -> Option<Vec<bool>> {
    if max_scores
        .iter()
        .fold(0.0, |sum, max_score| sum + max_score)
        <= threshold
    {
        return None;
    }
    let mut terms_by_max_score: Vec<(f64, usize)> = max_scores.iter().copied().zip(0..).collect();
    terms_by_max_score.sort_unstable_by(|a, b| a.0.total_cmp(&b.0));
    let mut sum = 0.0;
    let weakest_terms = terms_by_max_score.iter().take_while(|(max_score, _)| {
        sum += max_score;
        sum <= threshold
    });
    let mut n_non_essential = weakest_terms.count();
    loop {
        let mut is_essential = vec![true; max_scores.len()];
        for (_, term_index) in terms_by_max_score.iter().take(n_non_essential) {
            if let Some(is_essential) = is_essential.get_mut(*term_index) {
                *is_essential = false;
            }
        }
        // Only the sum in name order is a valid bound.
        let term_bounds = max_scores
            .iter()
            .zip(&is_essential)
            .filter(|(_, is_essential)| !**is_essential);
        if n_non_essential == 0
            || term_bounds.fold(0.0, |sum, (max_score, _)| sum + max_score) <= threshold
        {
            return Some(is_essential);
        }
        n_non_essential -= 1;
    }
}

impl Work for SparseTop {
    /// The rows, best first.
    type Output = Vec<ScoredRow>;

    fn resume(&mut self, pages: &mut Pages) -> Result<Option<Vec<ScoredRow>>> {
        if self.k == 0 || self.rows.count() == 0 {
            return Ok(Some(Vec::new()));
        }
        loop {
            match self.stage {
                Stage::Dimensions => {
                    if !self.look_up(pages)? {
                        return Ok(None);
                    }
                    self.stage = Stage::Directories;
                }
                Stage::Directories => {
                    if !self.open_lists(pages)? {
                        return Ok(None);
                    }
                    self.stage = Stage::Rows;
                }
                Stage::Rows => {
                    let plan = self.plan();
                    if plan.strides.is_empty() {
                        return Ok(Some(self.best_rows.take()));
                    }
                    if !pages.request(plan.ranges.iter().cloned()) {
                        return Ok(None);
                    }
                    self.score_plan(&plan, pages)?;
                    self.next_stride = plan.next_stride;
                }
            }
        }
    }
}
