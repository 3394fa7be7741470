//! Hedged reads: reissues unusually slow small reads and takes the first response.
//!
//! A query is as slow as its slowest read: with a hundred reads, it sees the 99th percentile. Source: Dean, Barroso,
//! The Tail at Scale (2013).

use std::ops::Range;
use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use futures::future::{Either, select};
use parking_lot::Mutex;

use super::{Bucket, CreateOutcome, GetOutcome, ListEntry, StoreError, StoreKind};
use crate::runtime::clock::within_ms;
use crate::types::Clock;

/// Latency samples per window.
const WINDOW_SAMPLES: usize = 128;

/// Samples above the 95th percentile.
const TAIL_SAMPLES: usize = WINDOW_SAMPLES / 20;

/// Reads needed to earn one hedge, which caps the overhead at 2 %.
const READS_PER_HEDGE: u32 = 50;

/// Maximum accumulated hedges.
const HEDGES_MAX: u32 = 10;

/// Largest range to hedge, bytes. Larger reads are slow because of their size.
const BYTES_MAX: u64 = 1 << 20;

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
    times: Vec<u64>,
    next: usize,
    /// The 95th percentile, once the window is full.
    p95_ms: Option<u64>,
    /// Unspent hedge budget, in reads.
    reads: u32,
}

impl LatencyWindow {
    fn note(&mut self, taken_ms: u64) {
        match self.times.get_mut(self.next) {
            Some(time) => *time = taken_ms,
            None => self.times.push(taken_ms),
        }
        self.next = (self.next + 1) % WINDOW_SAMPLES;
        self.reads = (self.reads + 1).min(HEDGES_MAX * READS_PER_HEDGE);
        // Once per window, so the sort is negligible.
        if self.next == 0 {
            let mut times = self.times.clone();
            times.sort_unstable();
            self.p95_ms = times.iter().rev().nth(TAIL_SAMPLES).copied();
        }
    }

    /// Takes one hedge from the budget; `false` if it is exhausted.
    fn spend(&mut self) -> bool {
        let rest = self.reads.checked_sub(READS_PER_HEDGE);
        self.reads = rest.unwrap_or(self.reads);
        rest.is_some()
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

    async fn first_of<F>(&self, ask: impl Fn() -> F + Send + Sync) -> Result<GetOutcome, StoreError>
    where
        F: Future<Output = Result<GetOutcome, StoreError>> + Send + Unpin,
    {
        let began_ms = self.clock.monotonic_ms();
        let p95_ms = self.window.lock().p95_ms;
        let mut first = ask();
        let in_time = match p95_ms {
            // Doubled, so that a slight slowdown of the store does not hedge every read.
            Some(p95_ms) => within_ms(2 * p95_ms.max(1), &mut first).await,
            None => Some((&mut first).await),
        };
        let outcome = match in_time {
            Some(outcome) => outcome,
            None if self.window.lock().spend() => match select(first, ask()).await {
                Either::Left((Err(_), other)) | Either::Right((Err(_), other)) => other.await,
                Either::Left((found, _)) | Either::Right((found, _)) => found,
            },
            None => first.await,
        };
        if outcome.is_ok() {
            let taken_ms = self.clock.monotonic_ms().saturating_sub(began_ms);
            self.window.lock().note(taken_ms);
        }
        outcome
    }
}

#[async_trait]
impl Bucket for HedgeLayer {
    async fn create(&self, key: &str, bytes: Bytes) -> Result<CreateOutcome, StoreError> {
        self.inner.create(key, bytes).await
    }

    async fn put(&self, key: &str, bytes: Bytes) -> Result<(), StoreError> {
        self.inner.put(key, bytes).await
    }

    async fn get(&self, key: &str) -> Result<GetOutcome, StoreError> {
        self.inner.get(key).await
    }

    async fn get_range(&self, key: &str, range: Range<u64>) -> Result<GetOutcome, StoreError> {
        match range.end.saturating_sub(range.start) <= BYTES_MAX {
            true => {
                self.first_of(|| self.inner.get_range(key, range.clone()))
                    .await
            }
            false => self.inner.get_range(key, range).await,
        }
    }

    async fn list(
        &self,
        prefix: &str,
        start_after: Option<&str>,
        limit: Option<usize>,
    ) -> Result<Vec<ListEntry>, StoreError> {
        self.inner.list(prefix, start_after, limit).await
    }

    async fn delete(&self, key: &str) -> Result<(), StoreError> {
        self.inner.delete(key).await
    }

    fn inner(&self) -> Option<&dyn Bucket> {
        Some(&*self.inner)
    }

    fn kind(&self) -> StoreKind {
        self.inner.kind()
    }

    fn url(&self) -> &str {
        self.inner.url()
    }
}
