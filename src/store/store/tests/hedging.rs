use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use async_trait::async_trait;

use super::super::hedge::HedgeLayer;
use super::super::{Bucket, GetOutcome, Layer, StoreError};
use super::{VirtualClock, create, memory};
use crate::runtime::clock::sleep_ms;
use crate::types::Clock;

/// A bucket whose range reads take 10 ms, except one in `slow_every`, which takes a second.
#[derive(Debug)]
struct UnevenBucket {
    inner: Arc<dyn Bucket>,
    slow_every: u64,
    n_reads: AtomicU64,
}

#[async_trait]
impl Layer for UnevenBucket {
    fn wrapped(&self) -> &dyn Bucket {
        &*self.inner
    }

    async fn on_get_range(&self, key: &str, range: Range<u64>) -> Result<GetOutcome, StoreError> {
        let n = self.n_reads.fetch_add(1, Ordering::Relaxed) + 1;
        let is_slow = n.is_multiple_of(self.slow_every);
        sleep_ms(if is_slow { 1_000 } else { 10 }).await;
        self.inner.get_range(key, range).await
    }
}

/// Reads ranges sequentially; returns their latencies and the total request count.
async fn read(slow_every: u64, n_reads: u64, bytes: u64) -> (Vec<u64>, u64) {
    let inner = memory();
    create(&*inner, "k", "content").await;
    let uneven = Arc::new(UnevenBucket {
        inner,
        slow_every,
        n_reads: AtomicU64::new(0),
    });
    let clock = VirtualClock::start();
    let hedging = HedgeLayer::new(Arc::clone(&uneven) as Arc<dyn Bucket>, clock.clone());
    let mut latencies_ms = Vec::new();
    for _ in 0..n_reads {
        let began_ms = clock.monotonic_ms();
        let found = hedging.get_range("k", 0..bytes).await.expect("it answers");
        assert_eq!(found.into_bytes().as_deref(), Some(b"content".as_slice()));
        latencies_ms.push(clock.monotonic_ms() - began_ms);
    }
    (latencies_ms, uneven.n_reads.load(Ordering::Relaxed))
}

#[tokio::test(start_paused = true)]
async fn unusually_slow_read_is_hedged() {
    // One in 60 is slow, which is within the hedge budget.
    let (latencies_ms, n_requests) = read(60, 1_000, 7).await;
    let (warm_up_ms, hedged_ms) = latencies_ms.split_at(128);
    assert!(warm_up_ms.contains(&1_000));
    let slowest_ms = hedged_ms.iter().max().expect("there are some");
    assert_eq!(
        *slowest_ms,
        2 * 10 + 10,
        "twice what is usual, and the second try"
    );
    let n_more = n_requests - 1_000;
    assert!((10..=20).contains(&n_more), "{n_more}");
}

#[tokio::test(start_paused = true)]
async fn hedging_stays_within_its_budget_on_an_often_slow_store() {
    // One in 25 is slow: too few to raise the 95th percentile, too many for the hedge budget.
    let (latencies_ms, n_requests) = read(25, 2_000, 7).await;
    assert!(latencies_ms.iter().filter(|time| **time == 1_000).count() > 20);
    let n_more = n_requests - 2_000;
    assert!(n_more <= 2_000 / 50, "{n_more}");
}

#[tokio::test(start_paused = true)]
async fn large_read_is_not_hedged() {
    let (latencies_ms, n_requests) = read(60, 600, 2 << 20).await;
    assert_eq!(n_requests, 600);
    assert_eq!(
        latencies_ms.iter().filter(|time| **time == 1_000).count(),
        10
    );
}
