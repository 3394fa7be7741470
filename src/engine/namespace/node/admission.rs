//! Query admission control: permits are shared fairly between namespaces.

use xxhash_rust::xxh3::xxh3_64;

use crate::error::{Code, Error, ErrorKind, Result};
use crate::namespace::options::EngineOptions;
use crate::runtime::{FairPermit, FairSemaphore, Rejection, SemaphoreLimits};
use crate::types::NamespaceName;

/// Maximum queued queries per permit. Any more would time out anyway.
const QUEUED_QUERIES_PER_PERMIT: usize = 16;

/// Retry delay for a rejected query, in milliseconds.
const RETRY_AFTER_MS: u64 = 1_000;

/// The limiter of concurrent queries.
#[derive(Debug)]
pub(crate) struct Admission {
    permits: FairSemaphore,
    limits: SemaphoreLimits,
}

impl Admission {
    pub(crate) fn new(options: &EngineOptions) -> Self {
        let node_permits = options.max_concurrent_queries;
        let limits = SemaphoreLimits {
            total: node_permits,
            // Reserve a quarter for other namespaces, however slow this one's queries are.
            per_key: node_permits - node_permits / 4,
            waiting: node_permits.saturating_mul(QUEUED_QUERIES_PER_PERMIT),
            wait_ms: options.query_queue_ms,
        };
        Self {
            permits: FairSemaphore::new(limits),
            limits,
        }
    }

    /// Acquires a permit for one query request. Cancel safe: no permit is taken.
    ///
    /// Errors, each with a retry delay: `QuotaExceeded` if the namespace is at its limit, `Unavailable` if the node is.
    pub(crate) async fn acquire(&self, name: &NamespaceName) -> Result<FairPermit> {
        let key = xxh3_64(name.as_str().as_bytes());
        let permit = self.permits.take(key).await;
        permit.map_err(|rejection| {
            self.rejection_error(rejection, name)
                .with_retry_after_ms(RETRY_AFTER_MS)
        })
    }

    /// The share of the permits that are taken.
    pub(crate) fn utilization(&self) -> f64 {
        self.permits.in_use() as f64 / self.limits.total.max(1) as f64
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
