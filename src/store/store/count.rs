//! Counts store requests, waves and bytes, per bucket and per client request.
//!
//! A request that starts after another has finished may depend on it, so it belongs to a later wave. A query's wave
//! count is its minimum number of sequential round trips.
//!
//! The per-request counter is task-local: `RequestCounter::scope` wraps the request's future, and every `CountingLayer`
//! bucket used inside also adds to that counter. Spawned tasks must be wrapped again, using `RequestCounter::current`.

use std::ops::{Range, Sub};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use async_trait::async_trait;
use bytes::Bytes;

use super::{Bucket, CreateOutcome, GetOutcome, Layer, ListEntry, StoreError};
use crate::runtime::Wait;

/// Request and byte counts. Subtract two snapshots for a delta.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct StoreCounts {
    /// Creates.
    pub create: u64,
    /// Unconditional puts.
    pub put: u64,
    /// Whole-object reads.
    pub get: u64,
    /// Range reads.
    pub get_range: u64,
    /// Listings; a long one takes several requests on the wire.
    pub list: u64,
    /// Deletes.
    pub delete: u64,
    /// Body bytes received, but for `log_check_bytes`.
    pub read_bytes: u64,
    /// Body bytes that only proved a view current, which no cache can spare; 0 for a whole bucket.
    pub log_check_bytes: u64,
    /// Body bytes sent, regardless of outcome.
    pub written_bytes: u64,
    /// Request waves; meaningless for a whole bucket.
    pub waves: u64,
    /// Bytes served by the memory cache.
    pub memory_bytes: u64,
    /// Bytes served by the disk cache.
    pub disk_bytes: u64,
}

impl StoreCounts {
    /// The total number of requests.
    pub fn requests(&self) -> u64 {
        self.create + self.put + self.get + self.get_range + self.list + self.delete
    }
}

impl Sub for StoreCounts {
    type Output = Self;

    fn sub(self, earlier: Self) -> Self {
        Self {
            create: self.create.saturating_sub(earlier.create),
            put: self.put.saturating_sub(earlier.put),
            get: self.get.saturating_sub(earlier.get),
            get_range: self.get_range.saturating_sub(earlier.get_range),
            list: self.list.saturating_sub(earlier.list),
            delete: self.delete.saturating_sub(earlier.delete),
            read_bytes: self.read_bytes.saturating_sub(earlier.read_bytes),
            log_check_bytes: self.log_check_bytes.saturating_sub(earlier.log_check_bytes),
            written_bytes: self.written_bytes.saturating_sub(earlier.written_bytes),
            waves: self.waves.saturating_sub(earlier.waves),
            memory_bytes: self.memory_bytes.saturating_sub(earlier.memory_bytes),
            disk_bytes: self.disk_bytes.saturating_sub(earlier.disk_bytes),
        }
    }
}

#[derive(Debug, Default)]
struct Counters {
    /// Whether the counter's owner adds it to a namespace's usage.
    is_billed: bool,
    create: AtomicU64,
    put: AtomicU64,
    get: AtomicU64,
    get_range: AtomicU64,
    list: AtomicU64,
    delete: AtomicU64,
    read_bytes: AtomicU64,
    /// A part of `read_bytes`.
    log_check_bytes: AtomicU64,
    written_bytes: AtomicU64,
    /// The latest wave with a completed request.
    waves: AtomicU64,
    memory_bytes: AtomicU64,
    disk_bytes: AtomicU64,
}

/// The counters of one client request or bucket, shared by clones.
#[derive(Debug, Clone, Default)]
pub struct RequestCounter(Arc<Counters>);

tokio::task_local! {
    static CURRENT: RequestCounter;
}

impl RequestCounter {
    /// Creates a counter whose owner adds it to a namespace's usage.
    pub fn billed() -> Self {
        Self(Arc::new(Counters {
            is_billed: true,
            ..Counters::default()
        }))
    }

    /// Whether the current counter is such a one.
    pub fn is_billed() -> bool {
        CURRENT
            .try_with(|counter| counter.0.is_billed)
            .unwrap_or(false)
    }

    /// Runs a future so that the store requests it makes are counted here.
    pub fn scope<F: Future>(&self, future: F) -> impl Future<Output = F::Output> + use<F> {
        CURRENT.scope(self.clone(), future)
    }

    /// The current request's counter, if any. Pass it to spawned tasks.
    pub fn current() -> Option<Self> {
        CURRENT.try_with(Self::clone).ok()
    }

    /// Returns the current counts.
    pub fn snapshot(&self) -> StoreCounts {
        let load = |cell: &AtomicU64| cell.load(Ordering::Relaxed);
        let read_bytes = load(&self.0.read_bytes);
        // A bucket without a `CountingLayer` counts no bytes.
        let log_check_bytes = load(&self.0.log_check_bytes).min(read_bytes);
        StoreCounts {
            create: load(&self.0.create),
            put: load(&self.0.put),
            get: load(&self.0.get),
            get_range: load(&self.0.get_range),
            list: load(&self.0.list),
            delete: load(&self.0.delete),
            read_bytes: read_bytes - log_check_bytes,
            log_check_bytes,
            written_bytes: load(&self.0.written_bytes),
            waves: load(&self.0.waves),
            memory_bytes: load(&self.0.memory_bytes),
            disk_bytes: load(&self.0.disk_bytes),
        }
    }

    /// Runs a request in the next wave.
    async fn run_in_next_wave<F: Future>(&self, request: F) -> F::Output {
        let wave = self.0.waves.load(Ordering::Relaxed) + 1;
        let outcome = request.await;
        self.0.waves.fetch_max(wave, Ordering::Relaxed);
        outcome
    }
}

/// Records bytes served by the memory cache for the current request.
pub(super) fn record_memory_hit(n_bytes: usize) {
    record_bytes(|counters| &counters.memory_bytes, n_bytes);
}

/// Records bytes served by the disk cache for the current request.
pub(super) fn record_disk_hit(n_bytes: usize) {
    record_bytes(|counters| &counters.disk_bytes, n_bytes);
}

/// Records that bytes which the current request has read from the store were those of a check of the log.
pub fn record_log_check(n_bytes: usize) {
    record_bytes(|counters| &counters.log_check_bytes, n_bytes);
}

fn record_bytes(cell: impl Fn(&Counters) -> &AtomicU64, n_bytes: usize) {
    // There is no counter outside a request.
    let _ =
        CURRENT.try_with(|counter| cell(&counter.0).fetch_add(n_bytes as u64, Ordering::Relaxed));
}

/// A bucket layer that counts requests.
#[derive(Debug, Clone)]
pub struct CountingLayer {
    inner: Arc<dyn Bucket>,
    total: RequestCounter,
}

impl CountingLayer {
    /// Wraps a bucket.
    pub fn new(inner: Arc<dyn Bucket>) -> Self {
        Self {
            inner,
            total: RequestCounter::default(),
        }
    }

    /// Returns the totals across all callers.
    pub fn snapshot(&self) -> StoreCounts {
        self.total.snapshot()
    }

    fn add(&self, cell: impl Fn(&Counters) -> &AtomicU64, n: u64) {
        cell(&self.total.0).fetch_add(n, Ordering::Relaxed);
        // Outside a request, only the total is updated.
        let _ = CURRENT.try_with(|counter| cell(&counter.0).fetch_add(n, Ordering::Relaxed));
    }

    /// Runs a store request, tracking its wave in the current counter.
    async fn track_wave<F: Future>(&self, request: F) -> F::Output {
        let _wait = Wait::Store.begin();
        match RequestCounter::current() {
            Some(counter) => counter.run_in_next_wave(request).await,
            None => request.await,
        }
    }

    fn count_received(&self, outcome: GetOutcome) -> GetOutcome {
        outcome.map_bytes(|bytes| {
            self.add(|counters| &counters.read_bytes, bytes.len() as u64);
            bytes
        })
    }
}

#[async_trait]
impl Layer for CountingLayer {
    fn wrapped(&self) -> &dyn Bucket {
        &*self.inner
    }

    async fn on_create(&self, key: &str, bytes: Bytes) -> Result<CreateOutcome, StoreError> {
        self.add(|counters| &counters.create, 1);
        self.add(|counters| &counters.written_bytes, bytes.len() as u64);
        self.track_wave(self.inner.create(key, bytes)).await
    }

    async fn on_put(&self, key: &str, bytes: Bytes) -> Result<(), StoreError> {
        self.add(|counters| &counters.put, 1);
        self.add(|counters| &counters.written_bytes, bytes.len() as u64);
        self.track_wave(self.inner.put(key, bytes)).await
    }

    async fn on_get(&self, key: &str) -> Result<GetOutcome, StoreError> {
        self.add(|counters| &counters.get, 1);
        let outcome = self.track_wave(self.inner.get(key)).await?;
        Ok(self.count_received(outcome))
    }

    async fn on_get_range(&self, key: &str, range: Range<u64>) -> Result<GetOutcome, StoreError> {
        self.add(|counters| &counters.get_range, 1);
        let outcome = self.track_wave(self.inner.get_range(key, range)).await?;
        Ok(self.count_received(outcome))
    }

    /// Counts no wave, since nothing waits.
    fn on_try_get_ranges(&self, key: &str, ranges: &[Range<u64>]) -> Option<Vec<Bytes>> {
        let pieces = self.inner.try_get_ranges(key, ranges)?;
        let n_bytes: usize = pieces.iter().map(Bytes::len).sum();
        self.add(|counters| &counters.get_range, pieces.len() as u64);
        self.add(|counters| &counters.read_bytes, n_bytes as u64);
        Some(pieces)
    }

    async fn on_list(
        &self,
        prefix: &str,
        start_after: Option<&str>,
        limit: Option<usize>,
    ) -> Result<Vec<ListEntry>, StoreError> {
        self.add(|counters| &counters.list, 1);
        self.track_wave(self.inner.list(prefix, start_after, limit))
            .await
    }

    async fn on_delete(&self, key: &str) -> Result<(), StoreError> {
        self.add(|counters| &counters.delete, 1);
        self.track_wave(self.inner.delete(key)).await
    }
}
