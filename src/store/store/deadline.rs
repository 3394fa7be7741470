//! Short deadlines for the first attempts at a request. Silence is a store's commonest fault, and another connection usually answers
//! at once.
//!
//! Source: Amazon S3 User Guide, "Timeouts and retries for latency-sensitive applications".

use std::collections::VecDeque;
use std::ops::Range;
use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;

use super::{Bucket, CreateOutcome, GetOutcome, Layer, ListEntry, StoreError};
use crate::types::Clock;
use crate::types::lock::Mutex;

/// The deadlines of the first attempts, milliseconds. Later attempts have `storage.request_timeout`.
const DEADLINES_MS: [u64; 3] = [1_500, 1_500, 6_000];
/// The least multiple of the usual latency that a deadline allows, so that a slow store is not sent everything twice.
const LATENCY_FACTOR: u64 = 4;
/// The requests whose median is the usual latency.
const LATENCY_SAMPLES: usize = 5;
/// The size up to which a request's duration tells the store's latency rather than its throughput.
pub(super) const SMALL_BYTES_MAX: u64 = 256 << 10;
/// The overdue creates that are remembered for their callers' next attempts.
const OVERDUE_CREATES_MAX: usize = 256;

tokio::task_local! {
    static DEADLINE_MS: Option<u64>;
}

/// The time in which the response to the current request must begin, if the request has a short deadline. The backend enforces it,
/// since only the backend can tell silence from a long transfer.
pub fn current_ms() -> Option<u64> {
    DEADLINE_MS.try_with(|deadline_ms| *deadline_ms).ok()?
}

/// A bucket layer that gives requests short deadlines, and repeats the overdue ones. The caller of a create repeats it by itself.
#[derive(Debug)]
pub struct DeadlineLayer {
    inner: Arc<dyn Bucket>,
    clock: Arc<dyn Clock>,
    reads: Latencies,
    writes: Latencies,
    overdue_creates: Mutex<VecDeque<String>>,
}

/// The durations of the latest small or overdue requests, milliseconds.
#[derive(Debug, Default)]
struct Latencies(Mutex<[u64; LATENCY_SAMPLES]>);

impl Latencies {
    fn record(&self, duration_ms: u64) {
        let mut samples = self.0.lock();
        samples.rotate_right(1);
        samples[0] = duration_ms;
    }

    fn median_ms(&self) -> u64 {
        let mut samples = *self.0.lock();
        samples.sort_unstable();
        samples[LATENCY_SAMPLES / 2]
    }
}

impl DeadlineLayer {
    /// Wraps a bucket.
    pub fn new(inner: Arc<dyn Bucket>, clock: Arc<dyn Clock>) -> Self {
        Self {
            inner,
            clock,
            reads: Latencies::default(),
            writes: Latencies::default(),
            overdue_creates: Mutex::default(),
        }
    }

    /// Makes the attempt that follows `n_overdue` overdue ones. Also returns whether this one was overdue.
    async fn attempt<T>(
        &self,
        latencies: &Latencies,
        n_overdue: usize,
        request: impl Future<Output = Result<T, StoreError>>,
        is_small: impl FnOnce(&T) -> bool,
    ) -> (Result<T, StoreError>, bool) {
        let least_ms = LATENCY_FACTOR * latencies.median_ms();
        let deadline_ms = DEADLINES_MS.get(n_overdue).map(|ms| least_ms.max(*ms));
        let began_ms = self.clock.monotonic_ms();
        let outcome = DEADLINE_MS.scope(deadline_ms, request).await;
        let duration_ms = self.clock.monotonic_ms().saturating_sub(began_ms);
        let is_overdue = deadline_ms.is_some_and(|deadline_ms| duration_ms >= deadline_ms)
            && outcome.as_ref().is_err_and(StoreError::is_transient);
        if is_overdue || outcome.as_ref().is_ok_and(is_small) {
            latencies.record(duration_ms);
        }
        (outcome, is_overdue)
    }

    async fn repeat<T: Send, F>(
        &self,
        latencies: &Latencies,
        request: impl Fn() -> F + Send + Sync,
        is_small: impl Fn(&T) -> bool + Send + Sync,
    ) -> Result<T, StoreError>
    where
        F: Future<Output = Result<T, StoreError>> + Send,
    {
        let mut n_overdue = 0;
        loop {
            let attempt = self.attempt(latencies, n_overdue, request(), &is_small);
            if let (outcome, false) = attempt.await {
                return outcome;
            }
            n_overdue += 1;
        }
    }
}

fn is_small(bytes: &Bytes) -> bool {
    bytes.len() as u64 <= SMALL_BYTES_MAX
}

fn is_small_read(outcome: &GetOutcome) -> bool {
    match outcome {
        GetOutcome::Found(object) => is_small(&object.bytes),
        GetOutcome::Missing { .. } => true,
    }
}

#[async_trait]
impl Layer for DeadlineLayer {
    fn wrapped(&self) -> &dyn Bucket {
        &*self.inner
    }

    async fn on_create(&self, key: &str, bytes: Bytes) -> Result<CreateOutcome, StoreError> {
        let is_same_key = |overdue_key: &&String| *overdue_key == key;
        let n_overdue = (self.overdue_creates.lock().iter().filter(is_same_key)).count();
        let is_small_write = is_small(&bytes);
        let create = async {
            match self.inner.create(key, bytes).await {
                Ok(CreateOutcome::Unknown(error)) => Err(error),
                definite => Ok(definite),
            }
        };
        let attempt = self.attempt(&self.writes, n_overdue, create, |definite| {
            is_small_write && definite.is_ok()
        });
        let (outcome, is_overdue) = attempt.await;
        if is_overdue {
            let mut overdue_creates = self.overdue_creates.lock();
            overdue_creates.truncate(OVERDUE_CREATES_MAX - 1);
            overdue_creates.push_front(key.to_owned());
        }
        outcome.unwrap_or_else(|error| Ok(CreateOutcome::Unknown(error)))
    }

    async fn on_put(&self, key: &str, bytes: Bytes) -> Result<(), StoreError> {
        let put = || self.inner.put(key, bytes.clone());
        self.repeat(&self.writes, put, |()| is_small(&bytes)).await
    }

    async fn on_get(&self, key: &str) -> Result<GetOutcome, StoreError> {
        let get = || self.inner.get(key);
        self.repeat(&self.reads, get, is_small_read).await
    }

    async fn on_get_range(&self, key: &str, range: Range<u64>) -> Result<GetOutcome, StoreError> {
        let get = || self.inner.get_range(key, range.clone());
        self.repeat(&self.reads, get, is_small_read).await
    }

    async fn on_list(
        &self,
        prefix: &str,
        start_after: Option<&str>,
        limit: Option<usize>,
    ) -> Result<Vec<ListEntry>, StoreError> {
        let list = || self.inner.list(prefix, start_after, limit);
        // A listing may have many pages.
        self.repeat(&self.reads, list, |_| false).await
    }

    async fn on_delete(&self, key: &str) -> Result<(), StoreError> {
        let delete = || self.inner.delete(key);
        self.repeat(&self.writes, delete, |()| true).await
    }

    fn on_latency_ms(&self) -> u64 {
        self.reads.median_ms().max(self.writes.median_ms())
    }
}
