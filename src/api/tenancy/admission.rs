//! Admission of requests: the status, and the quotas that do not depend on stored documents.

use std::borrow::Borrow;
use std::sync::Arc;

use super::Tenancy;
use super::limiter::{Limiter, RateStatus, tokens_per_request_max};
use crate::error::{Code, Error, ErrorKind, Fact, Result};
use crate::format::access::TenantStatus;
use crate::query::request::{QueryRequest, Subquery};
use crate::types::NamespaceName;
use crate::types::lock::Mutex;
use crate::types::quota::{Quotas, exceeded};

/// Retry delay for a query above the concurrency quota, milliseconds.
const RETRY_AFTER_MS: u64 = 100;

/// A running query of a namespace with a concurrency quota, released on drop.
#[derive(Debug)]
#[must_use = "the permit is released when dropped"]
pub struct QueryPermit(Arc<Mutex<Limiter>>, NamespaceName);

impl Drop for QueryPermit {
    fn drop(&mut self) {
        self.0.lock().end_query(&self.1);
    }
}

impl RateStatus {
    /// Errors: `QuotaExceeded`, with a retry delay, if the request was refused.
    pub fn check(&self) -> Result<()> {
        let Some(wait_ms) = self.retry_after_ms else {
            return Ok(());
        };
        let message = format!("Rate limit exceeded: {} requests/second", self.limit);
        let error = Error::new(ErrorKind::QuotaExceeded, Code::RateLimited, message);
        Err(error
            .with_fact(Fact::Quota("max_requests_per_second"))
            .with_retry_after_ms(wait_ms))
    }
}

impl Tenancy {
    /// Counts a request against the rate limit, if there is one.
    pub fn take_token(&self, name: &NamespaceName, quotas: &Quotas) -> Option<RateStatus> {
        let limit = quotas.max_requests_per_second?;
        let n_servers = self.servers.count_for(&self.engine, name);
        Some(
            self.limiter
                .lock()
                .take(name, limit, n_servers, self.engine.clock().monotonic_us()),
        )
    }

    /// Raises the count of a request that makes many calls from `n_counted` to `n_requests`, if there is a rate limit.
    ///
    /// Errors: `QuotaExceeded`, without a retry delay, if no request may count as that many.
    pub fn take_more_tokens(
        &self,
        name: &NamespaceName,
        quotas: &Quotas,
        n_counted: u64,
        n_requests: u64,
    ) -> Result<Option<RateStatus>> {
        let Some(limit) = quotas.max_requests_per_second else {
            return Ok(None);
        };
        let n_servers = self.servers.count_for(&self.engine, name);
        let max = tokens_per_request_max(limit, n_servers);
        if n_requests > max {
            let message = format!(
                "Rate limit exceeded: at {limit} requests/second a request may count as at most {max}, and this one counts as \
                 {n_requests} requests or more: send fewer operations or searches at a time"
            );
            return Err(exceeded("max_requests_per_second", message).with_fact(Fact::Limit(max)));
        }
        let n_tokens = n_requests.saturating_sub(n_counted);
        let now_us = self.engine.clock().monotonic_us();
        Ok(Some(
            self.limiter
                .lock()
                .take_more(name, limit, n_servers, n_tokens, now_us),
        ))
    }

    /// Counts a query against the concurrency quota, if there is one. Errors: `QuotaExceeded`.
    pub fn begin_query(
        &self,
        name: &NamespaceName,
        quotas: &Quotas,
    ) -> Result<Option<QueryPermit>> {
        let Some(limit) = quotas.max_concurrent_queries else {
            return Ok(None);
        };
        let n_servers = self.servers.count_for(&self.engine, name);
        if self.limiter.lock().begin_query(
            name,
            limit,
            n_servers,
            self.engine.clock().monotonic_us(),
        ) {
            return Ok(Some(QueryPermit(Arc::clone(&self.limiter), name.clone())));
        }
        let message = format!("Concurrent query limit exceeded: {limit} / {limit}");
        let error = Error::new(ErrorKind::QuotaExceeded, Code::TooManyQueries, message);
        Err(error
            .with_fact(Fact::Quota("max_concurrent_queries"))
            .with_retry_after_ms(RETRY_AFTER_MS))
    }
}

/// Checks that a status allows a request. Errors: `PermissionDenied`.
pub fn check_status(name: &NamespaceName, status: TenantStatus, is_change: bool) -> Result<()> {
    let (code, state) = match status {
        TenantStatus::Suspended => (Code::NamespaceSuspended, "is suspended"),
        TenantStatus::PendingDeletion => (Code::NamespacePendingDeletion, "is marked for deletion"),
        TenantStatus::ReadOnly if is_change => (Code::NamespaceReadOnly, "is read-only"),
        TenantStatus::ReadOnly | TenantStatus::Active => return Ok(()),
    };
    let message = format!("namespace `{name}` {state}: an operator can set its status to `active`");
    Err(Error::new(ErrorKind::PermissionDenied, code, message)
        .with_fact(Fact::Namespace(name.to_string())))
}

/// Checks the rows, groups or facet values that each result of a request may have. Errors: `QuotaExceeded`.
pub fn check_results(quotas: &Quotas, request: &QueryRequest) -> Result<()> {
    let Some(max) = quotas.max_results_per_query else {
        return Ok(());
    };
    let limits = request
        .subqueries
        .iter()
        .map(|subquery| max_results(subquery.base()));
    let fused_limit = request.fuse.as_ref().map(|fuse| {
        fuse.limit
            .min(limits.clone().fold(0, usize::saturating_add))
    });
    let subquery_limits = request.subqueries.iter().map(max_results);
    check_result_count(max, subquery_limits.chain(fused_limit).max().unwrap_or(0))
}

/// Checks the length of a list that a request asks for against `max_results_per_query`. Errors: `QuotaExceeded`.
pub fn check_result_count(max_results: u64, n_results: usize) -> Result<()> {
    if n_results as u64 <= max_results {
        return Ok(());
    }
    let message = format!("Result limit exceeded: {n_results} / {max_results} results per query");
    Err(exceeded("max_results_per_query", message).with_fact(Fact::Limit(max_results)))
}

/// The length of the longest list in a subquery's result.
fn max_results(subquery: &Subquery) -> usize {
    match subquery {
        Subquery::Rows(query) => query.limit,
        Subquery::Totals(totals) if totals.groups.is_empty() => 0,
        Subquery::Totals(totals) => totals.limit,
        Subquery::Recall(recall) if recall.with_truth => {
            recall.top_k.saturating_mul(recall.searches)
        }
        Subquery::Recall(recall) => recall.top_k,
        Subquery::Search(search) => {
            let facets = search.facets.iter().flatten().map(|facet| facet.limit);
            facets.fold(max_results(&search.base), usize::max)
        }
    }
}

/// Checks the number of documents that a request names. Errors: `QuotaExceeded`.
pub fn check_batch(quotas: impl Borrow<Quotas>, documents: u64) -> Result<()> {
    match quotas.borrow().max_batch_size {
        Some(max) if documents > max => {
            let message =
                format!("Batch size limit exceeded: {documents} / {max} documents per request");
            Err(exceeded("max_batch_size", message).with_fact(Fact::Limit(max)))
        }
        _ => Ok(()),
    }
}

/// Checks the cost of a query. Unless `may_reveal_cost`, the error omits the cost, which depends on the number of all documents.
///
/// Errors: `QuotaExceeded`.
pub fn check_cost(max: f64, cost: f64, may_reveal_cost: bool) -> Result<()> {
    if cost <= max {
        return Ok(());
    }
    let detail = if may_reveal_cost {
        format!("{cost} / {max}")
    } else {
        format!("above {max}")
    };
    Err(exceeded(
        "max_query_cost",
        format!("Query cost limit exceeded: {detail}"),
    ))
}
