//! A request's access to its namespace. Its queries and writes apply the row policy and the quotas.

use std::sync::Arc;

use axum::extract::FromRequestParts;
use axum::http::request::Parts;
use parking_lot::Mutex;
use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::AppState;
use super::caller::Caller;
use super::dto::estimate::cost_of;
use super::error::Problem;
use super::permission::Action;
use crate::engine::IdempotencyKey;
use crate::engine::describe::Description;
use crate::error::{Code, Error, Result};
use crate::query::reply::{Coverage, QueryResponse, SubqueryResult};
use crate::query::request::{Aggregate, QueryRequest, Subquery};
use crate::runtime::CpuShare;
use crate::tenancy::{QueryPermit, check_batch, check_cost, check_results};
use crate::types::NamespaceName;
use crate::types::document::{WriteBatch, WriteOutcome};
use crate::types::policy::RowPolicy;
use crate::types::quota::Quotas;

/// A request that was admitted to a namespace.
#[derive(Clone)]
pub(super) struct Tenant(Arc<Admission>);

struct Admission {
    caller: Caller,
    name: NamespaceName,
    terms: Mutex<Terms>,
    share: CpuShare,
}

/// The terms of a request, which `Tenant::confirm` renews.
struct Terms {
    policy: Option<Arc<RowPolicy>>,
    quotas: Quotas,
    /// Whether the quotas have changed since the query was checked.
    is_unchecked: bool,
    /// Whether the query counts as running.
    is_counted: bool,
    /// The permit of a query that began before there was a quota of concurrency.
    _late_permit: Option<QueryPermit>,
}

impl Drop for Admission {
    /// Counts the request at its end, when its namespace is open if it exists.
    fn drop(&mut self) {
        self.caller.state().engine.count_request(&self.name);
    }
}

impl FromRequestParts<AppState> for Tenant {
    type Rejection = Problem;

    async fn from_request_parts(parts: &mut Parts, _: &AppState) -> Result<Self, Problem> {
        let tenant = parts.extensions.get::<Self>().cloned();
        Ok(tenant.ok_or_else(|| Error::internal("the route has no tenant"))?)
    }
}

impl Tenant {
    pub(super) fn new(caller: Caller, name: NamespaceName, quotas: Quotas) -> Self {
        // A scoped key shares the CPU as one tenant, over however many namespaces it spreads its load.
        let key = match caller.principal().is_operator() {
            true => xxh3_64_with_seed(name.as_str().as_bytes(), 0),
            false => xxh3_64_with_seed(caller.principal().label().as_bytes(), 1),
        };
        let state = caller.state();
        let share = state
            .tenancy
            .fairness
            .share(key, state.clock.monotonic_ms());
        let terms = Mutex::new(Terms {
            policy: caller.principal().policy.clone(),
            quotas,
            is_unchecked: false,
            is_counted: false,
            _late_permit: None,
        });
        Self(Arc::new(Admission {
            caller,
            name,
            terms,
            share,
        }))
    }

    pub(super) fn caller(&self) -> &Caller {
        &self.0.caller
    }

    pub(super) fn state(&self) -> &AppState {
        self.caller().state()
    }

    pub(super) fn name(&self) -> &NamespaceName {
        &self.0.name
    }

    /// The quotas, as of the last `confirm`.
    pub(super) fn quotas(&self) -> Quotas {
        self.0.terms.lock().quotas
    }

    fn policy(&self) -> Option<Arc<RowPolicy>> {
        self.0.terms.lock().policy.clone()
    }

    pub(super) fn cpu_share(&self) -> CpuShare {
        self.0.share.clone()
    }

    /// The name of the caller's key, for the commit log.
    pub(super) fn author(&self) -> Option<Arc<str>> {
        self.caller().principal().name.clone()
    }

    /// Checks that the key and the status still allow a long request, which continues under the current policy and quotas.
    ///
    /// Errors: `Unauthenticated`, `PermissionDenied`.
    pub(super) async fn confirm(&self) -> Result<()> {
        let renewed = self.caller().renew().await?;
        let quotas = renewed.allow_route(self.name())?;
        let mut terms = self.0.terms.lock();
        terms.policy.clone_from(&renewed.principal().policy);
        terms.is_unchecked |= terms.quotas != quotas;
        terms.quotas = quotas;
        Ok(())
    }

    /// Runs a request under the caller's policy and the namespace's quotas. Errors: those of the checks; as `Engine::query`.
    pub(super) async fn query(&self, request: &mut QueryRequest) -> Result<QueryResponse> {
        let _permit = self.begin_query(request).await?;
        self.run(request).await
    }

    /// Checks the quotas of a query, which counts as running while the permit is held.
    pub(super) async fn begin_query(
        &self,
        request: &mut QueryRequest,
    ) -> Result<Option<QueryPermit>> {
        self.check_query(request).await?;
        self.count_query()
    }

    /// Counts the query as running, if a quota asks for that.
    fn count_query(&self) -> Result<Option<QueryPermit>> {
        let permit = self
            .state()
            .tenancy
            .begin_query(self.name(), &self.quotas())?;
        self.0.terms.lock().is_counted = permit.is_some();
        Ok(permit)
    }

    async fn check_query(&self, request: &mut QueryRequest) -> Result<()> {
        let (state, principal, quotas) = (self.state(), self.caller().principal(), self.quotas());
        if request.allow_degraded {
            Action::Inspect
                .check(principal, Some(self.name()))
                .map_err(|error| error.within("`allow_degraded`"))?;
        }
        check_results(&quotas, request)?;
        if let Some(most) = quotas.max_query_cost {
            request.policy = self.policy();
            let estimate = Box::pin(state.engine.estimate(self.name(), request)).await;
            // The estimate reads the view as it is cached, which may lack the newest attributes.
            let estimate = match estimate {
                Ok(estimate) => estimate,
                Err(_) => {
                    Box::pin(state.engine.describe(self.name())).await?;
                    Box::pin(state.engine.estimate(self.name(), request)).await?
                }
            };
            check_cost(most, cost_of(&estimate), request.policy.is_none())?;
        }
        Ok(())
    }

    /// Subjects a query that is still open to quotas that have changed.
    async fn recheck_query(&self, request: &mut QueryRequest) -> Result<()> {
        self.check_query(request).await?;
        if !self.0.terms.lock().is_counted {
            let permit = self.count_query()?;
            self.0.terms.lock()._late_permit = permit;
        }
        self.0.terms.lock().is_unchecked = false;
        Ok(())
    }

    /// Runs a request under the caller's policy, after `begin_query`.
    pub(super) async fn run(&self, request: &mut QueryRequest) -> Result<QueryResponse> {
        if self.0.terms.lock().is_unchecked {
            Box::pin(self.recheck_query(request)).await?;
        }
        request.policy = self.policy();
        let running = self.state().engine.query(self.name(), request);
        let response = CpuShare::scope(Some(self.cpu_share()), running).await;
        match request.policy {
            Some(_) => redact(response),
            None => response,
        }
    }

    /// Describes the namespace as the caller sees it. Errors: as `Engine::describe`.
    pub(super) async fn describe(&self) -> Result<Description> {
        let whole = self.state().engine.describe(self.name()).await?;
        let Some(policy) = self.policy() else {
            return Ok(whole);
        };
        let mut count = QueryRequest::new(vec![Subquery::Totals(Aggregate::count(None))]);
        let rows = Box::pin(self.run(&mut count))
            .await?
            .found
            .first()
            .map_or(0, SubqueryResult::count);
        Ok(Description {
            schema: Arc::new(policy.restrict(&whole.schema)),
            rows,
            bytes: 0,
            unindexed_rows: 0,
            unindexed_bytes: 0,
            ..whole
        })
    }

    /// Commits a write in the caller's name. Errors: `QuotaExceeded`; as `Engine::write`.
    pub(super) async fn write(
        &self,
        mut batch: WriteBatch,
        key: Option<IdempotencyKey>,
    ) -> Result<WriteOutcome> {
        let documents = batch.upserts.len()
            + batch.patches.len()
            + batch.deletes.len()
            + batch.operations.as_ref().map_or(0, Vec::len);
        check_batch(self.quotas(), documents as u64)?;
        batch.author = self.author();
        CpuShare::scope(
            Some(self.cpu_share()),
            self.state().engine.write(self.name(), batch, key),
        )
        .await
    }
}

/// Removes the figures that describe segments, which also hold the documents that a policy hides.
fn redact(response: Result<QueryResponse>) -> Result<QueryResponse> {
    match response {
        Ok(response) => {
            let Coverage {
                as_of_seq,
                rows_total,
                execution_us,
                ..
            } = response.coverage;
            Ok(QueryResponse {
                coverage: Coverage {
                    as_of_seq,
                    rows_total,
                    execution_us,
                    ..Coverage::default()
                },
                ..response
            })
        }
        Err(error) if error.code() == Code::IndexBuilding => {
            let redacted = Error::new(
                error.kind(),
                error.code(),
                "an index that the query needs is being built",
            );
            Err(redacted.with_retry_after_ms(error.retry_after_ms().unwrap_or_default()))
        }
        Err(error) => Err(error),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::error::{ErrorKind, Fact};

    #[test]
    fn redacted_index_building_error_hides_the_row_count() {
        let error = Error::new(ErrorKind::Unavailable, Code::IndexBuilding, "7 of 9 rows")
            .with_fact(Fact::Rows(9));
        let error = redact(Err(error.with_retry_after_ms(5))).expect_err("still an error");
        assert_eq!(
            (
                error.facts(),
                error.message().contains('9'),
                error.retry_after_ms()
            ),
            (&[][..], false, Some(5))
        );
    }
}
