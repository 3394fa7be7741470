//! The token buckets and counts of running queries on one server. Pure.

use std::collections::BTreeMap;

use crate::types::NamespaceName;

/// Entries below which idle ones are not worth removing.
const PRUNE_THRESHOLD: usize = 1_024;
/// The interval of the slowest rate, a year, so that sums cannot overflow.
const INTERVAL_US_MAX: u64 = 365 * 24 * 3_600 * 1_000_000;
/// The multiple of its capacity by which requests of many calls may overdraw a bucket. Without that, a batch larger than the
/// bucket could never pass.
const OVERDRAFT_BUCKETS: u64 = 10;

/// The time that one token takes to come back, and the capacity of a bucket, both in microseconds.
fn bucket_shape(limit: f64, servers: u64) -> (u64, u64) {
    let interval_us = ((1e6 * servers as f64 / limit) as u64).clamp(1, INTERVAL_US_MAX);
    (interval_us, interval_us.max(1_000_000))
}

/// The tokens that one request may take in all.
pub(super) fn tokens_per_request_max(limit: f64, servers: u64) -> u64 {
    let (interval_us, capacity_us) = bucket_shape(limit, servers);
    OVERDRAFT_BUCKETS * capacity_us / interval_us
}

/// The state of a namespace's rate limit after a request.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct RateStatus {
    /// The quota, in requests per second over all servers.
    pub limit: f64,
    /// The requests that this server would admit at once.
    pub remaining: u64,
    /// The time until this server's bucket is full, milliseconds.
    pub reset_ms: u64,
    /// The time until a request is admitted, if this one was refused.
    pub retry_after_ms: Option<u64>,
}

#[derive(Debug, Default)]
struct LimitState {
    /// The time at which the bucket is full, microseconds: the theoretical arrival time of the generic cell rate algorithm.
    full_at_us: u64,
    /// The time that one request adds to it.
    interval_us: u64,
    n_running_queries: u64,
}

/// The limits of the namespaces that have some.
#[derive(Debug, Default)]
pub(super) struct Limiter {
    states: BTreeMap<NamespaceName, LimitState>,
    /// The number of entries after the last pruning.
    n_states_after_prune: usize,
}

impl Limiter {
    /// Takes a token from a bucket that gains `limit / servers` a second, and holds as many, but at least one.
    pub(super) fn take(
        &mut self,
        name: &NamespaceName,
        limit: f64,
        servers: u64,
        now_us: u64,
    ) -> RateStatus {
        self.take_tokens(name, limit, servers, None, now_us)
    }

    /// Takes further tokens for a request that was admitted, all or none. They may overdraw the bucket, and later requests then wait.
    pub(super) fn take_more(
        &mut self,
        name: &NamespaceName,
        limit: f64,
        servers: u64,
        n_tokens: u64,
        now_us: u64,
    ) -> RateStatus {
        self.take_tokens(name, limit, servers, Some(n_tokens), now_us)
    }

    fn take_tokens(
        &mut self,
        name: &NamespaceName,
        limit: f64,
        servers: u64,
        n_further_tokens: Option<u64>,
        now_us: u64,
    ) -> RateStatus {
        let (interval_us, capacity_us) = bucket_shape(limit, servers);
        let (cost_us, debt_us_max) = match n_further_tokens {
            None => (interval_us, capacity_us),
            Some(n_tokens) => (
                n_tokens.saturating_mul(interval_us),
                (1 + OVERDRAFT_BUCKETS) * capacity_us,
            ),
        };
        let state = self.state(name, now_us);
        // A new rate starts with a full bucket, so that a raised quota applies at once.
        let is_same_rate = std::mem::replace(&mut state.interval_us, interval_us) == interval_us;
        let mut debt_us = if is_same_rate {
            state.full_at_us.saturating_sub(now_us)
        } else {
            0
        };
        let wait_us = (debt_us + interval_us).saturating_sub(capacity_us);
        let is_admitted = debt_us.saturating_add(cost_us) <= debt_us_max;
        if is_admitted {
            debt_us += cost_us;
        }
        state.full_at_us = now_us + debt_us;
        RateStatus {
            limit,
            remaining: capacity_us.saturating_sub(debt_us) / interval_us,
            reset_ms: debt_us.div_ceil(1_000),
            retry_after_ms: (!is_admitted).then(|| wait_us.div_ceil(1_000)),
        }
    }

    /// Counts a query as running, unless this server's share of `limit` is.
    pub(super) fn begin_query(
        &mut self,
        name: &NamespaceName,
        limit: u64,
        servers: u64,
        now_us: u64,
    ) -> bool {
        let state = self.state(name, now_us);
        let is_admitted = state.n_running_queries < (limit / servers).max(limit.min(1));
        state.n_running_queries += u64::from(is_admitted);
        is_admitted
    }

    pub(super) fn end_query(&mut self, name: &NamespaceName) {
        if let Some(state) = self.states.get_mut(name) {
            state.n_running_queries -= 1;
        }
    }

    fn state(&mut self, name: &NamespaceName, now_us: u64) -> &mut LimitState {
        if self.states.len() >= PRUNE_THRESHOLD.max(2 * self.n_states_after_prune) {
            self.states
                .retain(|_, state| state.n_running_queries > 0 || state.full_at_us > now_us);
            self.n_states_after_prune = self.states.len();
        }
        self.states.entry(name.clone()).or_default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn name(text: &str) -> NamespaceName {
        NamespaceName::parse(text).expect("a name")
    }

    #[test]
    fn limiter_admits_a_one_second_burst_then_the_configured_rate() {
        for (limit, servers, expected_count) in [
            (10.0, 1, 110),
            (10.0, 2, 55),
            (0.5, 1, 6),
            (1.0, 4, 3),
            (1e-300, 1, 1),
        ] {
            let mut limiter = Limiter::default();
            let admitted_requests = (0..=10_000).filter(|ms| {
                limiter
                    .take(&name("a"), limit, servers, 1_000 * ms)
                    .retry_after_ms
                    .is_none()
            });
            assert_eq!(
                admitted_requests.count(),
                expected_count,
                "{limit} on {servers}"
            );
        }
    }

    #[test]
    fn requests_that_were_admitted_together_share_one_overdraft() {
        let mut limiter = Limiter::default();
        for _ in 0..3 {
            assert_eq!(limiter.take(&name("a"), 10.0, 1, 0).retry_after_ms, None);
        }
        let waits = [99, 99, 8].map(|n_tokens| {
            limiter
                .take_more(&name("a"), 10.0, 1, n_tokens, 0)
                .retry_after_ms
        });
        assert_eq!(waits, [None, Some(9_300), None]);
        assert_eq!(
            limiter.take(&name("a"), 10.0, 1, 0).retry_after_ms,
            Some(10_100)
        );
        assert_eq!(
            limiter.take(&name("a"), 10.0, 1, 10_100_000).retry_after_ms,
            None
        );
    }

    #[test]
    fn largest_request_passes_at_any_rate_unless_the_bucket_is_overdrawn() {
        for (limit, servers, expected_max) in
            [(10.0, 1, 100), (10.0, 2, 50), (0.5, 1, 10), (1e-300, 1, 10)]
        {
            assert_eq!(tokens_per_request_max(limit, servers), expected_max);
            let mut limiter = Limiter::default();
            while limiter
                .take(&name("a"), limit, servers, 0)
                .retry_after_ms
                .is_none()
            {}
            let status = limiter.take_more(&name("a"), limit, servers, expected_max - 1, 0);
            assert_eq!(status.retry_after_ms, None, "{limit} on {servers}");
        }
    }

    #[test]
    fn limiter_prunes_idle_namespaces_and_keeps_busy_ones() {
        let mut limiter = Limiter::default();
        assert!(limiter.begin_query(&name("busy"), 1, 1, 0));
        for second in 0..10_000 {
            limiter.take(&name(&format!("n{second}")), 10.0, 1, second * 1_000_000);
        }
        assert!(limiter.states.len() <= PRUNE_THRESHOLD);
        assert!(!limiter.begin_query(&name("busy"), 1, 1, 0));
    }
}
