//! The output of a subquery, and the statistics of its scan.

use std::sync::Arc;

/// Scan statistics of a query.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct ScanStats {
    pub(super) scanned_rows: u64,
    pub(super) segments_searched: u64,
    pub(super) segments_pruned: u64,
    /// Whether rows were found by codes, so that some of the nearest may be missing.
    pub(super) is_approximate: bool,
    /// The best rows that have all words of the search box, if that ranks by tiers.
    pub(super) n_full_matches: usize,
    /// The score of a text of average length that has each word of the search box once; 0 if that is unknown.
    pub(super) ideal_score: f64,
}

impl ScanStats {
    pub(super) fn add(&mut self, other: Self) {
        self.scanned_rows += other.scanned_rows;
        self.segments_searched += other.segments_searched;
        self.segments_pruned += other.segments_pruned;
        self.is_approximate |= other.is_approximate;
        self.n_full_matches += other.n_full_matches;
    }
}

/// The output of a subquery.
#[derive(Debug)]
pub(super) struct SubqueryOutput<T> {
    pub(super) result: T,
    /// The sort key after which the next page begins.
    pub(super) next: Option<Arc<[u8]>>,
    pub(super) stats: ScanStats,
}

impl<T> SubqueryOutput<T> {
    pub(super) fn map<U>(self, convert: impl FnOnce(T) -> U) -> SubqueryOutput<U> {
        SubqueryOutput {
            result: convert(self.result),
            next: self.next,
            stats: self.stats,
        }
    }
}
