//! Query admission control: permits are shared fairly between namespaces.
//!
//! A query that waits for a remote store trades its permit for one of another pool, so that a slow store keeps no cached query out.

use std::pin::pin;

use xxhash_rust::xxh3::xxh3_64;

use crate::error::{Code, Error, ErrorKind, Result};
use crate::namespace::options::EngineOptions;
use crate::runtime::clock::within_ms;
use crate::runtime::{FairPermit, FairSemaphore, Rejection, RequestTimes, SemaphoreLimits, Wait};
use crate::store::StoreKind;
use crate::telemetry::Span;
use crate::types::NamespaceName;

/// Maximum queued queries per permit. Any more would time out anyway.
const QUEUED_QUERIES_PER_PERMIT: usize = 16;

/// Retry delay for a rejected query, in milliseconds.
const RETRY_AFTER_MS: u64 = 1_000;

/// The first and the longest interval between two looks at what a query waits for, milliseconds.
const REVIEW_MS_MIN: u64 = 20;
const REVIEW_MS_MAX: u64 = 640;

/// The limiter of concurrent queries.
#[derive(Debug)]
pub(crate) struct Admission {
    permits: FairSemaphore,
    /// As many again, for the queries that have waited for data from the store.
    cold_permits: FairSemaphore,
    /// For the queries that have only waited for the check of the log, which they share.
    log_permits: FairSemaphore,
    limits: SemaphoreLimits,
    is_store_remote: bool,
}

impl Admission {
    pub(crate) fn new(options: &EngineOptions, store_kind: StoreKind) -> Self {
        let limits_of = |total: usize| SemaphoreLimits {
            total,
            // Reserve a quarter for other namespaces, however slow this one's queries are.
            per_key: total - total / 4,
            waiting: total.saturating_mul(QUEUED_QUERIES_PER_PERMIT),
            wait_ms: options.query_queue_ms,
        };
        let limits = limits_of(options.max_concurrent_queries);
        Self {
            permits: FairSemaphore::new(limits),
            cold_permits: FairSemaphore::new(limits),
            log_permits: FairSemaphore::new(limits_of(limits.waiting)),
            limits,
            is_store_remote: store_kind == StoreKind::Http,
        }
    }

    /// Runs a query under a permit. `times` must record its waits. If the query needs the store while too many others do, it is
    /// cancelled, queued and started again.
    ///
    /// Errors: those of the query, and as [`acquire`](Self::acquire). Cancel safe.
    pub(crate) async fn run<T, F: Future<Output = Result<T>>>(
        &self,
        name: &NamespaceName,
        times: &RequestTimes,
        start_query: impl Fn() -> F,
    ) -> Result<T> {
        let mut permit = self.acquire(name).await?;
        let mut is_reviewed = self.is_store_remote;
        loop {
            {
                let mut query = pin!(start_query());
                let mut review_ms = REVIEW_MS_MIN;
                while is_reviewed {
                    if let Some(outcome) = within_ms(review_ms, &mut query).await {
                        return outcome;
                    }
                    review_ms = (2 * review_ms).min(REVIEW_MS_MAX);
                    if times.is_waiting(Wait::Store) {
                        let Some(cold_permit) = self.cold_permits.try_take(key_of(name)) else {
                            break;
                        };
                        permit = cold_permit;
                        is_reviewed = false;
                    } else if times.is_waiting(Wait::Log) && !times.is_waiting(Wait::Cpu) {
                        permit = self.log_permits.try_take(key_of(name)).unwrap_or(permit);
                    }
                }
                if !is_reviewed {
                    return query.await;
                }
            }
            drop(permit);
            permit = self.acquire_from(&self.cold_permits, name).await?;
            is_reviewed = false;
        }
    }

    /// Acquires a permit for one query request. Cancel safe: no permit is taken.
    ///
    /// Errors, each with a retry delay: `QuotaExceeded` if the namespace is at its limit, `Unavailable` if the node is.
    pub(crate) async fn acquire(&self, name: &NamespaceName) -> Result<FairPermit> {
        self.acquire_from(&self.permits, name).await
    }

    async fn acquire_from(
        &self,
        permits: &FairSemaphore,
        name: &NamespaceName,
    ) -> Result<FairPermit> {
        let _wait = Wait::Admission.begin();
        let span = Span::child("admission");
        let permit = span.scope(permits.take(key_of(name))).await;
        permit.map_err(|rejection| {
            self.rejection_error(rejection, name)
                .with_retry_after_ms(RETRY_AFTER_MS)
        })
    }

    /// The share of the permits that are taken, for running queries or for cold ones.
    pub(crate) fn utilization(&self) -> f64 {
        let n_taken = self.permits.in_use().max(self.cold_permits.in_use());
        n_taken as f64 / self.limits.total.max(1) as f64
    }

    fn rejection_error(&self, rejection: Rejection, name: &NamespaceName) -> Error {
        let SemaphoreLimits {
            total,
            per_key,
            wait_ms,
            ..
        } = self.limits;
        match rejection {
            Rejection::KeyBusy => Error::new(
                ErrorKind::QuotaExceeded,
                Code::TooManyQueries,
                format!(
                    "namespace `{name}` is at its limit of {per_key} concurrent queries; none finished \
                     within {wait_ms} ms"
                ),
            ),
            Rejection::AllBusy => Error::new(
                ErrorKind::Unavailable,
                Code::TooManyQueries,
                format!(
                    "server is at its limit of {total} concurrent queries; none finished within {wait_ms} ms"
                ),
            ),
        }
    }
}

fn key_of(name: &NamespaceName) -> u64 {
    xxh3_64(name.as_str().as_bytes())
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::sync::atomic::{AtomicUsize, Ordering};

    use futures::future::{join, join_all};

    use super::*;
    use crate::runtime::ManualClock;
    use crate::runtime::clock::sleep_ms;

    const PERMITS: usize = 4;

    fn admission() -> Admission {
        let options = EngineOptions {
            max_concurrent_queries: PERMITS,
            query_queue_ms: 800,
            ..EngineOptions::default()
        };
        Admission::new(&options, StoreKind::Http)
    }

    /// Runs a query that waits for `cause` for so long, and counts its starts.
    async fn query(
        admission: &Admission,
        cause: Wait,
        wait_ms: u64,
        n_starts: &AtomicUsize,
    ) -> Result<()> {
        let times = RequestTimes::new(Arc::new(ManualClock::default()));
        let start_query = || async {
            n_starts.fetch_add(1, Ordering::Relaxed);
            let _wait = cause.begin();
            sleep_ms(wait_ms).await;
            Ok(())
        };
        let name = NamespaceName::parse("books").expect("a legal name");
        let run = admission.run(&name, &times, start_query);
        RequestTimes::scope(Some(times.clone()), run).await
    }

    #[tokio::test(start_paused = true)]
    async fn cached_query_is_admitted_beside_many_that_wait_for_the_store_or_the_log() {
        for (cause, n_answered, is_admitted) in [
            (Wait::Store, 3, true),
            (Wait::Log, 12, true),
            (Wait::Cpu, 3, false),
        ] {
            let admission = admission();
            let n_starts = AtomicUsize::new(0);
            let slow_queries = [(); 12].map(|()| query(&admission, cause, 10_000, &n_starts));
            let cached_query = async {
                sleep_ms(100).await;
                query(&admission, Wait::Cpu, 1, &n_starts).await
            };
            let (slow_outcomes, outcome) = join(join_all(slow_queries), cached_query).await;
            assert_eq!(outcome.is_ok(), is_admitted, "{cause:?}");
            assert_eq!(
                slow_outcomes.iter().flatten().count(),
                n_answered,
                "{cause:?}"
            );
            assert_eq!(admission.utilization(), 0.0);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn cold_query_beyond_the_limit_starts_again_in_its_turn() {
        let admission = admission();
        let n_starts = AtomicUsize::new(0);
        let queries = [(); PERMITS].map(|()| query(&admission, Wait::Store, 300, &n_starts));
        assert!(join_all(queries).await.iter().all(Result::is_ok));
        assert_eq!(n_starts.into_inner(), PERMITS + 1);
    }
}
