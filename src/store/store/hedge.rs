//! Hedged reads: reissues unusually slow small reads and takes the first response.
//!
//! A query is as slow as its slowest read: with a hundred reads, it sees the 99th percentile. Source: Dean, Barroso,
//! The Tail at Scale (2013).

use std::ops::Range;
use std::sync::Arc;

use async_trait::async_trait;
use futures::future::{Either, select};

use super::{Bucket, GetOutcome, Layer, StoreError};
use crate::runtime::clock::within_ms;
use crate::types::Clock;
use crate::types::lock::Mutex;

/// Latency samples per window.
const WINDOW_SAMPLES: usize = 128;

/// Samples above the 95th percentile.
const TAIL_SAMPLES: usize = WINDOW_SAMPLES / 20;

/// Reads needed to earn one hedge, which caps the overhead at 2 %.
const READS_PER_HEDGE: u32 = 50;

/// Maximum accumulated hedges.
const HEDGES_MAX: u32 = 10;

/// Largest range to hedge, bytes. Larger reads are slow because of their size.
const HEDGED_BYTES_MAX: u64 = 1 << 20;

/// A bucket layer that hedges slow range reads.
#[derive(Debug)]
pub struct HedgeLayer {
    inner: Arc<dyn Bucket>,
    clock: Arc<dyn Clock>,
    window: Mutex<LatencyWindow>,
}

/// Recent latencies and the hedge budget.
#[derive(Debug, Default)]
struct LatencyWindow {
    /// Ring buffer of latencies, milliseconds.
    latencies_ms: Vec<u64>,
    next_index: usize,
    /// The 95th percentile, once the window is full.
    p95_ms: Option<u64>,
    /// Unspent hedge budget, in reads.
    hedge_credit: u32,
}

impl LatencyWindow {
    fn record(&mut self, latency_ms: u64) {
        match self.latencies_ms.get_mut(self.next_index) {
            Some(time) => *time = latency_ms,
            None => self.latencies_ms.push(latency_ms),
        }
        self.next_index = (self.next_index + 1) % WINDOW_SAMPLES;
        self.hedge_credit = (self.hedge_credit + 1).min(HEDGES_MAX * READS_PER_HEDGE);
        // Once per window, so the sort is negligible.
        if self.next_index == 0 {
            let mut latencies_ms = self.latencies_ms.clone();
            latencies_ms.sort_unstable();
            self.p95_ms = latencies_ms.iter().rev().nth(TAIL_SAMPLES).copied();
        }
    }

    /// Takes one hedge from the budget; `false` if it is exhausted.
    fn try_spend(&mut self) -> bool {
        let remaining_credit = self.hedge_credit.checked_sub(READS_PER_HEDGE);
        self.hedge_credit = remaining_credit.unwrap_or(self.hedge_credit);
        remaining_credit.is_some()
    }
}

impl HedgeLayer {
    /// Wraps a bucket.
    pub fn new(inner: Arc<dyn Bucket>, clock: Arc<dyn Clock>) -> Self {
        Self {
            inner,
            clock,
            window: Mutex::default(),
        }
    }

    async fn read_hedged<F>(
        &self,
        read: impl Fn() -> F + Send + Sync,
    ) -> Result<GetOutcome, StoreError>
    where
        F: Future<Output = Result<GetOutcome, StoreError>> + Send + Unpin,
    {
        let start_ms = self.clock.monotonic_ms();
        let p95_ms = self.window.lock().p95_ms;
        let mut first_read = read();
        let early_outcome = match p95_ms {
            // Doubled, so that a slight slowdown of the store does not hedge every read.
            Some(p95_ms) => within_ms(2 * p95_ms.max(1), &mut first_read).await,
            None => Some((&mut first_read).await),
        };
        let outcome = match early_outcome {
            Some(outcome) => outcome,
            None if self.window.lock().try_spend() => match select(first_read, read()).await {
                Either::Left((Err(_), other_read)) | Either::Right((Err(_), other_read)) => {
                    other_read.await
                }
                Either::Left((outcome, _)) | Either::Right((outcome, _)) => outcome,
            },
            None => first_read.await,
        };
        if outcome.is_ok() {
            let latency_ms = self.clock.monotonic_ms().saturating_sub(start_ms);
            self.window.lock().record(latency_ms);
        }
        outcome
    }
}

#[async_trait]
impl Layer for HedgeLayer {
    fn wrapped(&self) -> &dyn Bucket {
        &*self.inner
    }

    async fn on_get_range(&self, key: &str, range: Range<u64>) -> Result<GetOutcome, StoreError> {
        if range.end.saturating_sub(range.start) > HEDGED_BYTES_MAX {
            return self.inner.get_range(key, range).await;
        }
        self.read_hedged(|| self.inner.get_range(key, range.clone()))
            .await
    }
}
