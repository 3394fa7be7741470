//! Recall floor: searches probe more clusters in segments whose measured recall is too low.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};

use crate::types::AttrId;
use crate::types::lock::Mutex;

/// Minimum acceptable recall per segment.
const RECALL_MIN: f64 = 0.95;
/// True nearest neighbours to sample in a segment before its recall is evaluated.
const SAMPLE_ROWS_MIN: u64 = 200;
/// Maximum number of times the target miss rate is halved: down to 1/32.
const MISS_RATE_HALVINGS_MAX: i32 = 5;
/// Maximum segments tracked. Beyond that, an arbitrary one is evicted and measured again.
const TRACKED_SEGMENTS_MAX: usize = 4_096;

/// The hash of a segment's index file, and a vector attribute.
type IndexKey = (u128, AttrId);

/// Recall measurements per segment.
#[derive(Debug, Default)]
pub(crate) struct RecallFloor {
    tallies: Mutex<BTreeMap<IndexKey, RecallTally>>,
    /// Whether any segment's search has been widened. Until then, searches skip the lock.
    is_widened: AtomicBool,
}

#[derive(Debug, Default, Clone, Copy)]
struct RecallTally {
    n_found: u64,
    n_expected: u64,
    halvings: i32,
}

impl RecallFloor {
    /// The miss rate to target in a segment so that the actual rate is `miss_rate`.
    pub(crate) fn target_miss_rate(&self, index_key: IndexKey, miss_rate: f64) -> f64 {
        if !self.is_widened.load(Ordering::Relaxed) {
            return miss_rate;
        }
        let halvings = self
            .tallies
            .lock()
            .get(&index_key)
            .map_or(0, |tally| tally.halvings);
        miss_rate / 2_f64.powi(halvings)
    }

    /// Records that a search found `n_found` of `n_expected` true nearest neighbours in a segment. If the segment's recall is too low,
    /// widens later searches and returns that recall.
    pub(crate) fn count(&self, index_key: IndexKey, n_found: u64, n_expected: u64) -> Option<f64> {
        let mut tallies = self.tallies.lock();
        if tallies.len() >= TRACKED_SEGMENTS_MAX && !tallies.contains_key(&index_key) {
            tallies.pop_first();
        }
        let tally = tallies.entry(index_key).or_default();
        tally.n_found += n_found;
        tally.n_expected += n_expected;
        if tally.n_expected < SAMPLE_ROWS_MIN {
            return None;
        }
        let recall = tally.n_found as f64 / tally.n_expected as f64;
        // Start a new sample: the search width may change.
        (tally.n_found, tally.n_expected) = (0, 0);
        let is_low = recall < RECALL_MIN && tally.halvings < MISS_RATE_HALVINGS_MAX;
        tally.halvings += i32::from(is_low);
        self.is_widened.fetch_or(is_low, Ordering::Relaxed);
        is_low.then_some(recall)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn segment_below_the_recall_floor_gets_a_lower_target_miss_rate() {
        let floor = RecallFloor::default();
        let (good, bad) = ((1, AttrId(1)), (2, AttrId(1)));
        for _ in 0..19 {
            assert_eq!(floor.count(good, 10, 10), None);
            assert_eq!(floor.count(bad, 9, 10), None);
        }
        assert_eq!(floor.count(good, 10, 10), None);
        assert_eq!(floor.count(bad, 9, 10), Some(0.9));
        assert_eq!(
            (
                floor.target_miss_rate(good, 0.02),
                floor.target_miss_rate(bad, 0.02)
            ),
            (0.02, 0.01)
        );
        // The next sample meets the floor, so the target is unchanged.
        assert_eq!(floor.count(bad, 199, 200), None);
        assert_eq!(floor.target_miss_rate(bad, 0.02), 0.01);
        for _ in 0..10 {
            floor.count(bad, 0, 200);
        }
        assert_eq!(floor.target_miss_rate(bad, 0.02), 0.02 / 32.0);
    }

    #[test]
    fn recall_tallies_are_kept_for_a_bounded_number_of_segments() {
        let floor = RecallFloor::default();
        for hash in 0..2 * TRACKED_SEGMENTS_MAX as u128 {
            // Samples too small to evaluate are tracked too.
            floor.count((hash, AttrId(1)), 0, 1);
        }
        assert_eq!(floor.tallies.lock().len(), TRACKED_SEGMENTS_MAX);
    }
}
