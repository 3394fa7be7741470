//! The best rows by score, which the searches of text and of sparse vectors collect.

use std::cmp::Reverse;
use std::collections::BinaryHeap;

/// Cap on the initial heap capacity.
const INITIAL_CAPACITY_MAX: usize = 1_024;

/// A row and its score.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct ScoredRow {
    /// The row number.
    pub row: u32,
    /// The score; always positive.
    pub score: f64,
}

/// The top `k` of rows that are offered in ascending order, so that ties go to the lower row.
#[derive(Debug)]
pub(super) struct BestRows {
    k: usize,
    floor: f64,
    /// Worst on top. Scores are positive, so their bits sort correctly.
    heap: BinaryHeap<(Reverse<u64>, u32)>,
}

impl BestRows {
    /// Collects only rows that score above `floor`, which is not negative.
    pub(super) fn new(k: usize, floor: f64) -> Self {
        let heap = BinaryHeap::with_capacity(k.min(INITIAL_CAPACITY_MAX));
        Self { k, floor, heap }
    }

    /// The score that a row must exceed to enter.
    pub(super) fn threshold(&self) -> f64 {
        let worst_row = self.heap.peek().filter(|_| self.heap.len() >= self.k);
        let worst_score = worst_row.map_or(0.0, |(Reverse(bits), _)| f64::from_bits(*bits));
        worst_score.max(self.floor)
    }

    /// Adds a row whose score exceeds the threshold.
    pub(super) fn push(&mut self, row: u32, score: f64) {
        let entry = (Reverse(score.to_bits()), row);
        if self.heap.len() < self.k {
            self.heap.push(entry);
        } else if let Some(mut worst_row) = self.heap.peek_mut() {
            *worst_row = entry;
        }
    }

    /// Removes the rows, best first.
    pub(super) fn take(&mut self) -> Vec<ScoredRow> {
        let entries = std::mem::take(&mut self.heap).into_sorted_vec();
        let scored_row = |(Reverse(bits), row)| ScoredRow {
            row,
            score: f64::from_bits(bits),
        };
        entries.into_iter().map(scored_row).collect()
    }
}
