//! Recall of live traffic: a sample of approximate searches is rerun exactly in the background.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use super::recall::recall_of;
use super::source::Source;
use super::{floor, scan};
use crate::namespace::handle::Namespace;
use crate::query::bind::{BoundQuery, BoundRank};
use crate::query::reply::Row;
use crate::vector::ivf::MISSED;

/// At most one search in this many is measured.
const SAMPLED_ONE_IN: u64 = 1_000;
/// Read budget that each search earns for measurements, bytes: about 1% of the search's own time.
const READ_A_SEARCH: u64 = 8 << 10;

/// Selects the searches that a node measures. Never two at a time, since each compares all vectors.
#[derive(Debug, Default)]
pub(crate) struct RecallSample {
    asked: AtomicU64,
    is_busy: AtomicBool,
}

impl RecallSample {
    /// Returns a permit if this search over `n_bytes` of documents is sampled. No other is sampled while the permit is held.
    fn permit(self: &Arc<Self>, n_bytes: u64) -> Option<SamplePermit> {
        let asked = self.asked.fetch_add(1, Ordering::Relaxed);
        let one_in = (n_bytes / READ_A_SEARCH).max(SAMPLED_ONE_IN);
        // Not the first one: a server that has just started would read all vectors of its first namespace.
        let is_next = (asked + 1).is_multiple_of(one_in);
        (is_next && !self.is_busy.swap(true, Ordering::AcqRel))
            .then(|| SamplePermit(Arc::clone(self)))
    }
}

/// The permit to run a measurement.
#[derive(Debug)]
struct SamplePermit(Arc<RecallSample>);

impl Drop for SamplePermit {
    fn drop(&mut self) {
        self.0.is_busy.store(false, Ordering::Release);
    }
}

impl Namespace {
    /// Measures the recall of an approximate search if it is sampled. Returns immediately.
    pub(super) fn sample_recall(&self, source: &Source, query: &BoundQuery, found: &[Row]) {
        let shared = Arc::clone(&self.shared);
        let BoundRank::Vector { attribute, .. } = query.rank else {
            return;
        };
        // A query that lowers its recall target says nothing about index quality.
        if shared.shutdown.is_triggered() || source.missed > MISSED {
            return;
        }
        let Some(permit) = shared.recall_sample.permit(source.live_bytes()) else {
            return;
        };
        let mut exact = BoundQuery {
            include: Vec::new(),
            compute: Vec::new(),
            ..query.clone()
        };
        if let BoundRank::Vector { exact, .. } = &mut exact.rank {
            *exact = true;
        }
        let (source, exact, found) = (source.in_background(), Arc::new(exact), found.to_vec());
        self.shared.tasks.spawn(async move {
            let _permit = permit;
            let truth = tokio::select! {
                biased;
                truth = scan::run(&source, &exact) => truth.ok(),
                () = shared.shutdown.triggered() => None,
            };
            // A failed search says nothing about recall. The next query will surface the error.
            if let Some(truth) = truth {
                let ratio = recall_of(&found, &truth.found);
                shared.metrics.query.recall_ratio.observe(ratio);
                let counted = floor::count(&source, attribute, (&found, &truth.found));
                // The next query that needs the data will surface a read error.
                let _ = counted.await;
            }
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_search_in_a_thousand_is_measured_and_never_two_at_a_time() {
        let sample = Arc::new(RecallSample::default());
        let permits = |searches: u64| -> Vec<SamplePermit> {
            let permits = (0..searches).filter_map(|_| sample.permit(1 << 20));
            permits.collect()
        };
        let first = permits(10 * SAMPLED_ONE_IN);
        assert_eq!(first.len(), 1, "the first is under way");
        drop(first);
        assert_eq!(permits(SAMPLED_ONE_IN).len(), 1);
    }

    #[test]
    fn searches_of_much_are_measured_seldom() {
        let sample = Arc::new(RecallSample::default());
        let n_bytes = 5 * SAMPLED_ONE_IN * READ_A_SEARCH;
        let measured = (0..20 * SAMPLED_ONE_IN).filter(|_| sample.permit(n_bytes).is_some());
        assert_eq!(measured.count(), 4);
    }
}
