//! The candidates for exact reranking.

use crate::clustering::cutoff::{Cutoff, SortKey};
use crate::rabitq::Estimate;

/// Rows that may be among the k nearest, judging by their codes.
///
/// A code yields a distance estimate and an error bound. The k best estimates set a threshold, and every row whose lower bound
/// is within it is kept for exact reranking. The size depends on the data: a dozen rows for k = 10 if they are well separated,
/// or every row of a dense clump in a wide cluster.
#[derive(Debug)]
pub(super) struct Shortlist {
    nearest: Cutoff,
    rows: Vec<ShortlistEntry>,
    /// Maximum number of rows to keep.
    max_rows: usize,
}

/// A row that may be among the nearest.
#[derive(Debug, Clone, Copy)]
pub(super) struct ShortlistEntry {
    /// The estimated distance.
    pub(super) distance: f32,
    /// Lower bound on the true distance.
    lower_bound: f32,
    /// The index, and the row within it.
    pub(super) row: (u32, u32),
    /// The [`far_depth`](super::ClusterProbe::far_depth) of its probe, if it had one.
    far_depth: u32,
}

impl Shortlist {
    /// Creates an empty shortlist for the `k` nearest rows.
    pub(super) fn new(k: usize) -> Self {
        Self {
            nearest: Cutoff::new(k),
            rows: Vec::with_capacity(128),
            // Without a cap, all near-duplicates would be reranked.
            max_rows: 4 * k + 216,
        }
    }

    /// The number of neighbours requested.
    pub(super) fn k(&self) -> usize {
        self.nearest.k()
    }

    /// Whether at least k rows have been pushed.
    pub(super) fn is_full(&self) -> bool {
        self.threshold() < f32::INFINITY
    }

    /// The estimated distance of the k-th nearest row; infinite until there are k rows.
    pub(super) fn threshold(&self) -> f32 {
        self.nearest.value()
    }

    /// Adds a row, assuming an error of at most `deviations` standard deviations.
    #[inline(always)]
    pub(super) fn push(
        &mut self,
        estimate: Estimate,
        deviations: f32,
        row: (u32, u32),
        far_depth: u32,
    ) {
        let Estimate {
            distance,
            deviation,
            rounding,
        } = estimate;
        let margin = deviations * deviation;
        let lower_bound = estimate.least(deviations);
        // The smallest of many estimates are biased low, especially for rows with coarse codes.
        self.nearest.push(distance + 0.5 * margin + rounding);
        self.rows.push(ShortlistEntry {
            distance,
            lower_bound,
            row,
            far_depth,
        });
        if self.rows.len() >= 2 * self.max_rows {
            self.prune();
        }
    }

    /// The number of probes up to the last far one that has yielded one of the nearest rows.
    pub(super) fn far_depth(&self) -> usize {
        let threshold = self.threshold();
        let nearest = self.rows.iter().filter(|entry| entry.distance <= threshold);
        nearest
            .map(|entry| entry.far_depth as usize)
            .max()
            .unwrap_or(0)
    }

    fn prune(&mut self) {
        let threshold = self.threshold();
        self.rows.retain(|entry| entry.lower_bound <= threshold);
        if self.rows.len() > self.max_rows {
            self.rows
                .select_nth_unstable_by_key(self.max_rows, ShortlistEntry::sort_key);
            self.rows.truncate(self.max_rows);
        }
    }

    /// The kept rows, nearest first.
    pub(super) fn into_sorted(mut self) -> Vec<ShortlistEntry> {
        self.prune();
        self.rows.sort_unstable_by_key(ShortlistEntry::sort_key);
        self.rows
    }
}

impl ShortlistEntry {
    fn sort_key(&self) -> (SortKey, u32) {
        (SortKey::new(self.distance, self.row.0), self.row.1)
    }
}
