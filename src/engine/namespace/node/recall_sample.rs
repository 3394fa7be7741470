//! Selection of the searches whose recall is measured.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

/// At most one search in this many is measured.
const SAMPLE_INTERVAL_MIN: u64 = 1_000;

/// Read budget that each search earns for measurements, bytes: about 1% of the search's own time.
const READ_BYTES_PER_SEARCH: u64 = 8 << 10;

/// Selects the searches that a node measures. Never two at a time, since each compares all vectors.
#[derive(Debug, Default)]
pub(crate) struct RecallSample {
    n_searches: AtomicU64,
    is_busy: AtomicBool,
}

impl RecallSample {
    /// Returns a permit if this search over `n_bytes` of documents is sampled. No other is sampled while the permit is held.
    pub(crate) fn permit(self: &Arc<Self>, n_bytes: u64) -> Option<SamplePermit> {
        let n_searches = self.n_searches.fetch_add(1, Ordering::Relaxed);
        let interval = (n_bytes / READ_BYTES_PER_SEARCH).max(SAMPLE_INTERVAL_MIN);
        // Not the first one: a server that has just started would read all vectors of its first namespace.
        let is_sample_due = (n_searches + 1).is_multiple_of(interval);
        (is_sample_due && !self.is_busy.swap(true, Ordering::AcqRel))
            .then(|| SamplePermit(Arc::clone(self)))
    }
}

/// The permit to run a measurement.
#[derive(Debug)]
pub(crate) struct SamplePermit(Arc<RecallSample>);

impl Drop for SamplePermit {
    fn drop(&mut self) {
        self.0.is_busy.store(false, Ordering::Release);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn recall_is_sampled_for_one_search_in_a_thousand_and_never_concurrently() {
        let sample = Arc::new(RecallSample::default());
        let permits = |searches: u64| -> Vec<SamplePermit> {
            let permits = (0..searches).filter_map(|_| sample.permit(1 << 20));
            permits.collect()
        };
        let first = permits(10 * SAMPLE_INTERVAL_MIN);
        assert_eq!(first.len(), 1, "the first is under way");
        drop(first);
        assert_eq!(permits(SAMPLE_INTERVAL_MIN).len(), 1);
    }

    #[test]
    fn recall_of_large_searches_is_sampled_less_often() {
        let sample = Arc::new(RecallSample::default());
        let n_bytes = 5 * SAMPLE_INTERVAL_MIN * READ_BYTES_PER_SEARCH;
        let measured = (0..20 * SAMPLE_INTERVAL_MIN).filter(|_| sample.permit(n_bytes).is_some());
        assert_eq!(measured.count(), 4);
    }
}
