//! Sizes and request counts of an open namespace, for metrics. Makes no store requests.

use super::handle::Namespace;
use crate::format::wal::HEADER_BYTES;
use crate::lsm::Segment;
use crate::lsm::state::Lifecycle;
use crate::telemetry::metrics::usage::{Requests, Tally, Usage};

/// Half-life of a request's weight in a namespace's recent activity.
const ACTIVITY_HALF_LIFE_MS: f64 = 300_000.0;

fn decay_requests((requests, last_ms): (Requests, u64), now_ms: u64) -> Requests {
    let half_lives = now_ms.saturating_sub(last_ms) as f64 / ACTIVITY_HALF_LIFE_MS;
    Requests {
        recent: requests.recent / half_lives.exp2(),
        ..requests
    }
}

impl Namespace {
    /// Counts a request.
    pub(crate) fn tally(
        &self,
        kind: fn(&mut Requests) -> &mut Tally,
        seconds: f64,
        is_error: bool,
    ) {
        let (mut activity, now_ms) = (self.activity.0.lock(), self.shared.clock.monotonic_ms());
        let mut requests = decay_requests(*activity, now_ms);
        requests.recent += 1.0;
        let tally = kind(&mut requests);
        tally.count += 1;
        tally.errors += u64::from(is_error);
        tally.seconds += seconds;
        *activity = (requests, now_ms);
    }

    pub(crate) fn usage(&self, now_ms: u64) -> Option<Usage> {
        let view = self.view();
        let state = &view.state;
        let sum = |size: fn(&Segment) -> u64| {
            state
                .segments
                .iter()
                .map(|segment| size(segment))
                .sum::<u64>()
        };
        let rows = view.tail.live_rows + sum(Segment::live_rows);
        (state.life == Lifecycle::Live).then(|| Usage {
            name: self.name.clone(),
            rows,
            vectors: rows * view.schema.vectors().len() as u64,
            segments: state.segments.len() as u64,
            wal_bytes: state
                .blocks
                .iter()
                .map(|block| block.bytes + u64::from(block.slots) * HEADER_BYTES as u64)
                .sum(),
            document_bytes: sum(|segment| segment.parquet.bytes),
            index_bytes: sum(|segment| segment.index.bytes) + state.vector_index_bytes(),
            flush_lag_ms: self
                .waits_since_ms()
                .map_or(0, |since_ms| now_ms.saturating_sub(since_ms)),
            requests: self
                .shared
                .options
                .per_namespace_metrics
                .then(|| decay_requests(*self.activity.0.lock(), now_ms)),
        })
    }
}
