//! Store tests: conformance of every backend and decorator, and each module's guarantees.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;

use super::object::ObjectBucket;
use super::{Bucket, CreateOutcome};
use crate::types::{Clock, Entropy, Timestamp};

mod decorators;
mod faults;
mod hedging;
mod laws;
mod local;
#[cfg(feature = "cloud")]
mod opening;
#[cfg(feature = "cloud")]
mod providers;
mod resolving;
#[cfg(feature = "cloud")]
mod responses;
#[cfg(feature = "cloud")]
mod silence;
mod throttling;

/// A counter as an RNG: unique and deterministic.
#[derive(Debug, Default)]
struct CounterEntropy(AtomicU64);

impl Entropy for CounterEntropy {
    fn next_u128(&self) -> u128 {
        u128::from(self.0.fetch_add(1, Ordering::Relaxed))
    }
}

/// A clock that advances 5 ms per read.
#[derive(Debug, Default)]
struct TickingClock(AtomicU64);

impl Clock for TickingClock {
    fn now(&self) -> Timestamp {
        Timestamp(0)
    }
    fn monotonic_ms(&self) -> u64 {
        self.0.fetch_add(5, Ordering::Relaxed)
    }
}

/// The time of a paused runtime.
#[derive(Debug)]
struct VirtualClock(tokio::time::Instant);

impl VirtualClock {
    #[allow(clippy::disallowed_methods, reason = "the runtime's clock is paused")]
    fn start() -> Arc<Self> {
        Arc::new(Self(tokio::time::Instant::now()))
    }
}

impl Clock for VirtualClock {
    fn now(&self) -> Timestamp {
        Timestamp(0)
    }

    fn monotonic_ms(&self) -> u64 {
        self.0.elapsed().as_millis() as u64
    }
}

fn memory() -> Arc<dyn Bucket> {
    Arc::new(ObjectBucket::memory())
}

fn text(text: &'static str) -> Bytes {
    Bytes::from_static(text.as_bytes())
}

async fn body(bucket: &dyn Bucket, key: &str) -> Option<Bytes> {
    let fetched = bucket.get(key).await.expect("the store answers");
    fetched.into_bytes()
}

async fn create(bucket: &dyn Bucket, key: &str, bytes: &'static str) -> CreateOutcome {
    let outcome = bucket.create(key, text(bytes)).await;
    outcome.expect("the store answers")
}
