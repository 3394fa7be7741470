//! Pacing and retries against a store that accepts only so many requests a second.

use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use async_trait::async_trait;
use bytes::Bytes;
use futures::future::{join, join_all};
use futures::{StreamExt, stream};

use super::super::pacing::PacingLayer;
use super::super::retry::{RetryLayer, RetryPolicy};
use super::super::{Bucket, CreateOutcome, GetOutcome, Layer, Ownership, StoreError, create_once};
use super::{VirtualClock, memory, text};
use crate::runtime::clock::{sleep_ms, within_ms};
use crate::runtime::{SeededEntropy, WorkClass};
use crate::types::Clock;
use crate::types::lock::Mutex;

const ACCEPTED_PER_SECOND: u64 = 750;
const BUDGET_MS: u64 = 30_000;

#[derive(Debug)]
struct LimitedBucket {
    inner: Arc<dyn Bucket>,
    clock: Arc<VirtualClock>,
    /// The time until which every request is refused.
    closed_until_ms: u64,
    /// A second, and the requests in it.
    window: Mutex<(u64, u64)>,
    n_refused: AtomicU64,
}

impl LimitedBucket {
    async fn admit(&self, operation: &'static str) -> Result<(), StoreError> {
        sleep_ms(20).await;
        let now_ms = self.clock.monotonic_ms();
        let mut window = self.window.lock();
        if window.0 != now_ms / 1_000 {
            *window = (now_ms / 1_000, 0);
        }
        window.1 += 1;
        if window.1 <= ACCEPTED_PER_SECOND && now_ms >= self.closed_until_ms {
            return Ok(());
        }
        self.n_refused.fetch_add(1, Ordering::Relaxed);
        Err(StoreError::Indeterminate {
            operation,
            key: String::new(),
            reason: "SlowDown".to_owned(),
            retry_after_ms: None,
            is_throttled: true,
        })
    }
}

#[async_trait]
impl Layer for LimitedBucket {
    fn wrapped(&self) -> &dyn Bucket {
        &*self.inner
    }

    async fn on_create(&self, key: &str, bytes: Bytes) -> Result<CreateOutcome, StoreError> {
        match self.admit("create").await {
            Ok(()) => self.inner.create(key, bytes).await,
            Err(error) => Ok(CreateOutcome::Unknown(error)),
        }
    }

    async fn on_get_range(&self, key: &str, range: Range<u64>) -> Result<GetOutcome, StoreError> {
        self.admit("get_range").await?;
        self.inner.get_range(key, range).await
    }
}

fn layers(closed_until_ms: u64) -> (Arc<LimitedBucket>, RetryLayer) {
    let clock = VirtualClock::start();
    let store = Arc::new(LimitedBucket {
        inner: memory(),
        clock: clock.clone(),
        closed_until_ms,
        window: Mutex::default(),
        n_refused: AtomicU64::new(0),
    });
    let paced_bucket = Arc::new(PacingLayer::new(store.clone(), clock.clone()));
    let policy = RetryPolicy {
        total_ms_max: BUDGET_MS,
        ..RetryPolicy::default()
    };
    let entropy = Arc::new(SeededEntropy::new(1));
    (store, RetryLayer::new(paced_bucket, policy, clock, entropy))
}

/// Sends reads, so many at a time, and counts the successes.
async fn read(bucket: &dyn Bucket, n_reads: u64, concurrency: usize, n_done: &AtomicU64) {
    let read_one = |_| async {
        bucket.get_range("k", 0..1).await.expect("a read");
        n_done.fetch_add(1, Ordering::Relaxed);
    };
    let reads = stream::iter(0..n_reads).for_each_concurrent(concurrency, read_one);
    reads.await;
}

#[tokio::test(start_paused = true)]
async fn burst_of_reads_succeeds_near_the_rate_of_the_store_with_few_refusals() {
    const READS: u64 = 15_000;
    let (store, bucket) = layers(0);
    read(&bucket, READS, 512, &AtomicU64::new(0)).await;
    let rate = 1_000 * READS / store.clock.monotonic_ms();
    assert!(4 * rate >= 3 * ACCEPTED_PER_SECOND, "{rate} a second");
    let n_refused = store.n_refused.load(Ordering::Relaxed);
    assert!(n_refused < READS / 5, "{n_refused} refusals");
}

#[tokio::test(start_paused = true)]
async fn reads_and_creates_outlast_throttling_for_the_retry_budget_and_no_longer() {
    for (closed_until_ms, succeeds) in [(BUDGET_MS - 5_000, true), (2 * BUDGET_MS, false)] {
        let (_, bucket) = layers(closed_until_ms);
        // More than the quota of retries.
        let reads = join_all((0..200).map(|_| bucket.get_range("k", 0..1)));
        let (reads, creation) = join(reads, create_once(&bucket, "k", text("a"))).await;
        assert!(reads.iter().all(|read| read.is_ok() == succeeds));
        assert_eq!(creation.ok(), succeeds.then_some(Ownership::Ours));
    }
}

#[tokio::test(start_paused = true)]
async fn deferrable_work_gives_way_but_advances() {
    let (_, bucket) = layers(0);
    let n_foreground = AtomicU64::new(0);
    let n_background = AtomicU64::new(0);
    let both = join(
        read(&bucket, u64::MAX, 32, &n_foreground),
        WorkClass::Maintenance.scope(read(&bucket, u64::MAX, 32, &n_background)),
    );
    let mut both = Box::pin(both);
    within_ms(3_000, &mut both).await;
    n_foreground.store(0, Ordering::Relaxed);
    n_background.store(0, Ordering::Relaxed);
    within_ms(20_000, &mut both).await;
    let counts = [&n_foreground, &n_background].map(|count| count.load(Ordering::Relaxed));
    assert!(counts[1] > 300 && counts[0] > 3 * counts[1], "{counts:?}");
}

#[tokio::test(start_paused = true)]
async fn limit_ends_once_the_store_has_stopped_throttling() {
    let (store, bucket) = layers(100);
    let n_done = AtomicU64::new(0);
    read(&bucket, 1, 1, &n_done).await;
    sleep_ms(11_000).await;
    let began_ms = store.clock.monotonic_ms();
    read(&bucket, 500, 500, &n_done).await;
    assert!(store.clock.monotonic_ms() - began_ms < 50);
}
