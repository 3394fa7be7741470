//! Lowers the rate of requests to a store that throttles, deferrable work first.
//!
//! There is no limit until the store asks for fewer requests. The limit then falls to a part of what the store has accepted, and grows
//! with each success. Source: the adaptive retry mode of the AWS SDKs, SDKs and Tools Reference Guide, "Retry behavior".

use std::ops::Range;
use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;

use super::{Bucket, CreateOutcome, GetOutcome, Layer, ListEntry, StoreError};
use crate::runtime::WorkClass;
use crate::runtime::clock::sleep_ms;
use crate::types::Clock;
use crate::types::lock::Mutex;

const SECOND_US: u64 = 1_000_000;
/// The lowest limit, in requests a second. It keeps a stray refusal from slowing a quiet server; below it, retries back off.
const RATE_MIN: f64 = 100.0;
/// The part of the accepted rate that remains after a refusal.
const RATE_CUT: f64 = 0.7;
/// The growth of the limit for each success. A limit that is used up doubles in about three seconds.
const RATE_GROWTH: f64 = 0.25;
/// The time without a refusal after which the limit ends.
const LIMIT_US: u64 = 10 * SECOND_US;
/// The time for which unused turns are saved up.
const BURST_US: u64 = 50_000;
/// The pause after which a deferrable request looks for an unused turn again, milliseconds.
const DEFERRAL_STEP_MS: u64 = 20;
/// The pauses after which a deferrable request queues like any other, so that background work always advances.
const DEFERRALS_MAX: u32 = 50;

/// A bucket layer that spaces requests out while the store throttles.
#[derive(Debug)]
pub struct PacingLayer {
    inner: Arc<dyn Bucket>,
    clock: Arc<dyn Clock>,
    pacer: Mutex<Pacer>,
}

/// The schedule of requests. All times are monotonic microseconds.
#[derive(Debug, Default)]
struct Pacer {
    limit: Option<Limit>,
    /// The second in which successes are being counted.
    second: u64,
    n_successes: u32,
    n_successes_before: u32,
}

#[derive(Debug, Clone, Copy)]
struct Limit {
    /// Requests a second.
    rate: f64,
    cut_at_us: u64,
    next_turn_us: u64,
}

impl Pacer {
    /// Whether requests are waiting for their turns.
    fn has_backlog(&self, now_us: u64) -> bool {
        self.limit.is_some_and(|limit| limit.next_turn_us > now_us)
    }

    /// Takes the next turn, and returns the time until then.
    fn take_turn(&mut self, now_us: u64) -> u64 {
        self.limit
            .take_if(|limit| now_us > limit.cut_at_us + LIMIT_US && limit.next_turn_us <= now_us);
        let Some(limit) = &mut self.limit else {
            return 0;
        };
        let turn_us = limit.next_turn_us.max(now_us.saturating_sub(BURST_US));
        limit.next_turn_us = turn_us + (SECOND_US as f64 / limit.rate) as u64;
        turn_us.saturating_sub(now_us)
    }

    fn record_success(&mut self, now_us: u64) {
        self.advance(now_us);
        self.n_successes += 1;
        if let Some(limit) = &mut self.limit {
            limit.rate += RATE_GROWTH;
        }
    }

    /// Lowers the limit, unless the refused request had taken its turn, at `queued_us`, before the last cut.
    fn record_refusal(&mut self, queued_us: u64, now_us: u64) {
        if self.limit.is_some_and(|limit| queued_us <= limit.cut_at_us) {
            return;
        }
        self.advance(now_us);
        let accepted_rate = f64::from(self.n_successes.max(self.n_successes_before));
        let rate = self
            .limit
            .map_or(accepted_rate, |limit| limit.rate.min(accepted_rate));
        self.limit = Some(Limit {
            rate: (RATE_CUT * rate).max(RATE_MIN),
            cut_at_us: now_us,
            next_turn_us: now_us.max(self.limit.map_or(0, |limit| limit.next_turn_us)),
        });
    }

    fn advance(&mut self, now_us: u64) {
        let second = now_us / SECOND_US;
        if second > self.second {
            let n_successes = std::mem::take(&mut self.n_successes);
            self.n_successes_before = if second == self.second + 1 {
                n_successes
            } else {
                0
            };
            self.second = second;
        }
    }
}

impl PacingLayer {
    /// Wraps a bucket.
    pub fn new(inner: Arc<dyn Bucket>, clock: Arc<dyn Clock>) -> Self {
        Self {
            inner,
            clock,
            pacer: Mutex::default(),
        }
    }

    /// Waits for the turn of a request, and returns the time at which it was queued.
    async fn wait_for_turn(&self, is_deferrable: bool) -> u64 {
        let mut n_deferrals = if is_deferrable { 0 } else { DEFERRALS_MAX };
        while n_deferrals < DEFERRALS_MAX
            && self.pacer.lock().has_backlog(self.clock.monotonic_us())
        {
            sleep_ms(DEFERRAL_STEP_MS).await;
            n_deferrals += 1;
        }
        let queued_us = self.clock.monotonic_us();
        let wait_ms = self.pacer.lock().take_turn(queued_us) / 1_000;
        if wait_ms > 0 {
            sleep_ms(wait_ms).await;
        }
        queued_us
    }

    fn record(&self, queued_us: u64, error: Option<&StoreError>) {
        let now_us = self.clock.monotonic_us();
        match error {
            None => self.pacer.lock().record_success(now_us),
            Some(error) if is_overload(error) => {
                self.pacer.lock().record_refusal(queued_us, now_us);
            }
            Some(_) => {}
        }
    }

    async fn send<T>(
        &self,
        request: impl Future<Output = Result<T, StoreError>>,
    ) -> Result<T, StoreError> {
        let is_deferrable = WorkClass::current().is_deferrable();
        let queued_us = self.wait_for_turn(is_deferrable).await;
        let outcome = request.await;
        self.record(queued_us, outcome.as_ref().err());
        outcome
    }
}

/// Whether a refusal concerns all requests. A write that is told when to return may only have met the limit of its key.
fn is_overload(error: &StoreError) -> bool {
    let is_write = matches!(
        error,
        StoreError::Indeterminate {
            operation: "create" | "put" | "delete",
            ..
        }
    );
    error.is_throttled() && !(is_write && error.retry_after_ms().is_some())
}

#[async_trait]
impl Layer for PacingLayer {
    fn wrapped(&self) -> &dyn Bucket {
        &*self.inner
    }

    async fn on_create(&self, key: &str, bytes: Bytes) -> Result<CreateOutcome, StoreError> {
        // Never deferred, since writers wait while background work commits.
        let queued_us = self.wait_for_turn(false).await;
        let outcome = self.inner.create(key, bytes).await;
        let error = match &outcome {
            Ok(CreateOutcome::Unknown(error)) | Err(error) => Some(error),
            Ok(_) => None,
        };
        self.record(queued_us, error);
        outcome
    }

    async fn on_put(&self, key: &str, bytes: Bytes) -> Result<(), StoreError> {
        self.send(self.inner.put(key, bytes)).await
    }

    async fn on_get(&self, key: &str) -> Result<GetOutcome, StoreError> {
        self.send(self.inner.get(key)).await
    }

    async fn on_get_range(&self, key: &str, range: Range<u64>) -> Result<GetOutcome, StoreError> {
        self.send(self.inner.get_range(key, range)).await
    }

    async fn on_list(
        &self,
        prefix: &str,
        start_after: Option<&str>,
        limit: Option<usize>,
    ) -> Result<Vec<ListEntry>, StoreError> {
        self.send(self.inner.list(prefix, start_after, limit)).await
    }

    async fn on_delete(&self, key: &str) -> Result<(), StoreError> {
        self.send(self.inner.delete(key)).await
    }
}
