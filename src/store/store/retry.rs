//! Retries idempotent operations: reads, listings, deletes and unconditional puts. Never retries a create.
//!
//! A throttled attempt counts against the time budget alone, since `pacing.rs` limits the load on the store.

use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

use async_trait::async_trait;
use bytes::Bytes;

use super::{Attempts, Bucket, GetOutcome, Layer, ListEntry, StoreError};
use crate::runtime::Backoff;
use crate::runtime::clock::sleep_ms;
use crate::types::{Clock, Entropy};

/// Capacity of the retry quota. Once an outage exhausts it, each operation gets a single attempt.
const QUOTA_RETRIES: u32 = 100;

/// Successes needed to earn one retry, so an overloaded store gets a fifth more requests, not five times as many.
/// Source: the retry quota of the AWS SDKs, SDKs and Tools Reference Guide, "Retry behavior".
const SUCCESSES_PER_RETRY: u32 = 5;

/// Retry limits and backoff.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RetryPolicy {
    /// Maximum attempts, including the first; at least 1.
    pub tries_max: u32,
    /// Deadline for starting a retry, milliseconds.
    pub total_ms_max: u64,
    /// Maximum backoff before the first retry, milliseconds; doubles with each attempt.
    pub backoff_ms_first: u64,
    /// Backoff cap, milliseconds.
    pub backoff_ms_max: u64,
}

impl Default for RetryPolicy {
    fn default() -> Self {
        Self {
            tries_max: 4,
            total_ms_max: 15_000,
            backoff_ms_first: 50,
            backoff_ms_max: 2_000,
        }
    }
}

impl RetryPolicy {
    /// The backoff after `n_failed` failures, milliseconds: exponential with full jitter, to avoid a thundering herd.
    pub fn backoff_ms(&self, n_failed: u32, random: u128) -> u64 {
        let backoff = Backoff {
            first_ms: self.backoff_ms_first,
            max_ms: self.backoff_ms_max,
        };
        let limit_ms = backoff.pause_ms(n_failed);
        (random % (u128::from(limit_ms) + 1)) as u64
    }
}

/// A bucket layer that retries idempotent operations after transient failures.
#[derive(Debug, Clone)]
pub struct RetryLayer {
    inner: Arc<dyn Bucket>,
    policy: RetryPolicy,
    clock: Arc<dyn Clock>,
    entropy: Arc<dyn Entropy>,
    pub(super) credit: Arc<RetryQuota>,
}

/// The retry quota shared by all operations, counted in successes.
#[derive(Debug)]
pub(super) struct RetryQuota(AtomicU32);

impl Default for RetryQuota {
    fn default() -> Self {
        Self(AtomicU32::new(QUOTA_RETRIES * SUCCESSES_PER_RETRY))
    }
}

impl RetryQuota {
    pub(super) fn earn(&self) {
        // The quota is normally full, so this avoids writing to a shared cache line.
        if self.0.load(Ordering::Relaxed) < QUOTA_RETRIES * SUCCESSES_PER_RETRY {
            self.0.fetch_add(1, Ordering::Relaxed);
        }
    }

    pub(super) fn spend(&self) -> bool {
        let deduct = |credit: u32| credit.checked_sub(SUCCESSES_PER_RETRY);
        let update_result = self
            .0
            .try_update(Ordering::Relaxed, Ordering::Relaxed, deduct);
        update_result.is_ok()
    }
}

impl RetryLayer {
    /// Wraps a bucket.
    pub fn new(
        inner: Arc<dyn Bucket>,
        policy: RetryPolicy,
        clock: Arc<dyn Clock>,
        entropy: Arc<dyn Entropy>,
    ) -> Self {
        Self {
            inner,
            policy,
            clock,
            entropy,
            credit: Arc::default(),
        }
    }

    fn wait_ms(&self, n_failed: u32, retry_after_ms: Option<u64>) -> u64 {
        let jitter_ms = self.policy.backoff_ms(n_failed, self.entropy.next_u128());
        jitter_ms.saturating_add(retry_after_ms.unwrap_or(0))
    }

    async fn run_with_retries<T, F>(
        &self,
        attempt: impl Fn() -> F + Send + Sync,
    ) -> Result<T, StoreError>
    where
        T: Send,
        F: Future<Output = Result<T, StoreError>> + Send,
    {
        let start_ms = self.clock.monotonic_ms();
        let mut n_failed = 0;
        let mut n_faults = 0;
        loop {
            let error = match attempt().await {
                Err(error) if error.is_transient() => error,
                final_result => {
                    self.credit.earn();
                    return final_result;
                }
            };
            n_failed += 1;
            let wait_ms = self.wait_ms(n_failed, error.retry_after_ms());
            let spent_ms = self.clock.monotonic_ms().saturating_sub(start_ms);
            let is_in_time = spent_ms.saturating_add(wait_ms) <= self.policy.total_ms_max;
            if !is_in_time {
                return Err(error);
            }
            if !error.is_throttled() {
                n_faults += 1;
                if n_faults >= self.policy.tries_max || !self.credit.spend() {
                    return Err(error);
                }
            }
            if wait_ms > 0 {
                sleep_ms(wait_ms).await;
            }
        }
    }
}

#[async_trait]
impl Layer for RetryLayer {
    fn wrapped(&self) -> &dyn Bucket {
        &*self.inner
    }

    async fn on_put(&self, key: &str, bytes: Bytes) -> Result<(), StoreError> {
        self.run_with_retries(|| self.inner.put(key, bytes.clone()))
            .await
    }

    async fn on_get(&self, key: &str) -> Result<GetOutcome, StoreError> {
        self.run_with_retries(|| self.inner.get(key)).await
    }

    async fn on_get_range(&self, key: &str, range: Range<u64>) -> Result<GetOutcome, StoreError> {
        self.run_with_retries(|| self.inner.get_range(key, range.clone()))
            .await
    }

    fn on_try_get_ranges(&self, key: &str, ranges: &[Range<u64>]) -> Option<Vec<Bytes>> {
        self.inner.try_get_ranges(key, ranges)
    }

    async fn on_list(
        &self,
        prefix: &str,
        start_after: Option<&str>,
        limit: Option<usize>,
    ) -> Result<Vec<ListEntry>, StoreError> {
        self.run_with_retries(|| self.inner.list(prefix, start_after, limit))
            .await
    }

    async fn on_delete(&self, key: &str) -> Result<(), StoreError> {
        self.run_with_retries(|| self.inner.delete(key)).await
    }

    async fn on_back_off(&self, attempts: &mut Attempts, retry_after_ms: Option<u64>) -> bool {
        attempts.n_failed += 1;
        let wait_ms = self.wait_ms(attempts.n_failed, retry_after_ms);
        attempts.waited_ms = attempts.waited_ms.saturating_add(wait_ms);
        let is_in_budget = attempts.waited_ms <= self.policy.total_ms_max;
        if is_in_budget {
            sleep_ms(wait_ms).await;
        }
        is_in_budget
    }
}
