//! The queries of a tenant, under its row policy and its quotas.

use std::sync::Arc;

use futures::future::try_join_all;

use super::Call;
use super::action::Action;
use super::tenant::Tenant;
use crate::engine::{Estimate, ReadView};
use crate::error::{Code, Error, Result};
use crate::query::embed::lacks_vectors;
use crate::query::reply::{Coverage, QueryResponse, Row, SubqueryResult};
use crate::query::request::{Consistency, Query, QueryRequest};
use crate::query::rerank::Rerank;
use crate::runtime::Meter;
use crate::runtime::clock::within_ms;
use crate::tenancy::{QueryPermit, check_cost, check_result_count, check_results, relative_cost};
use crate::types::document::RawValue;
use crate::types::limits;
use crate::types::nesting::Containers;
use crate::types::operation::document_not_found;
use crate::wire::query::body::QueryBody;
use crate::wire::query::export::{self, Export};

/// Memory limit for parsing the query of an export.
const EXPORT_QUERY_BYTES_MAX: u64 = 1 << 20;

/// The growth of the pause between two polls for a position, and the longest pause, milliseconds.
const POSITION_POLL_STEP_MS: u64 = 4;
const POSITION_POLL_MS_MAX: u64 = 100;

/// The claims of a running query on the quotas of its namespaces.
#[derive(Debug)]
pub(super) struct QueryPermits {
    _own: Option<QueryPermit>,
    _others: Vec<(Tenant, Option<QueryPermit>)>,
}

impl Tenant {
    /// Runs a request, on which it sets the caller's policy and resolves aliases. Needs [`Action::Read`].
    pub fn query<'a>(&'a self, request: &'a mut QueryRequest) -> Call<'a, QueryResponse> {
        self.perform(Action::Read, async move {
            if let Some(successor) = self.await_position(request).await? {
                return successor.query(request).await;
            }
            let _permit = self.begin_query(request).await?;
            self.run(request).await
        })
    }

    /// Like [`Self::query`], on a state of this namespace that is held. The query vectors must be values.
    ///
    /// Errors: also `Gone` if a file of the state has been collected, after which the caller must begin again on a newer one.
    pub fn query_at<'a>(
        &'a self,
        view: &'a ReadView,
        request: &'a mut QueryRequest,
    ) -> Call<'a, QueryResponse> {
        self.perform(Action::Read, async move {
            if view.name() != self.name() {
                return Err(Error::internal("the read view is of another namespace"));
            }
            let _permit = self.begin_query(request).await?;
            self.apply_terms(request).await?;
            redact_for(request, self.engine().query_at(view, request).await)
        })
    }

    /// Runs a query of the JSON format, after evicting the namespace from the cache if it asks for that, which needs
    /// [`Action::Inspect`].
    pub fn run_query<'a>(&'a self, body: &'a mut QueryBody) -> Call<'a, QueryResponse> {
        if !body.disable_cache && body.rerank.is_none() {
            return self.query(&mut body.request);
        }
        self.perform(Action::Read, async move {
            if let Some(successor) = self.await_position(&body.request).await? {
                return successor.run_query(body).await;
            }
            let (request, rerank) = (&mut body.request, body.rerank.as_ref());
            if body.disable_cache {
                self.check(Action::Inspect)
                    .map_err(|error| error.within("`disable_cache`"))?;
                self.evict().await?;
            }
            if let Some((rerank, max_results)) = rerank.zip(self.quotas().max_results_per_query) {
                check_result_count(max_results, rerank.max_rows(request))?;
            }
            let _permit = self.begin_query(request).await?;
            self.run_reranked(request, rerank).await
        })
    }

    /// Returns a document, and the objects among its attributes. Needs [`Action::Read`]. Errors: `NotFound`.
    pub fn document(&self, id: RawValue) -> Call<'_, (Row, Containers)> {
        self.perform(Action::Read, async move {
            let mut response = self.query(&mut Query::document(id.clone()).into()).await?;
            let row = response
                .found
                .pop()
                .and_then(|result| result.into_rows().pop());
            Ok((
                row.ok_or_else(|| document_not_found(&id))?,
                response.nesting,
            ))
        })
    }

    /// Describes the plan of a request. Needs [`Action::Read`].
    pub fn explain(&self, mut request: QueryRequest) -> Call<'_, String> {
        self.perform(Action::Read, async move {
            request.explain = true;
            match self.query(&mut request).await?.found.pop() {
                Some(SubqueryResult::Plan(plan)) => Ok(plan),
                _ => Err(Error::internal("an explain query returned no plan")),
            }
        })
    }

    /// Predicts the cost of a request. Needs [`Action::Inspect`].
    pub fn estimate(&self, request: &QueryRequest) -> Call<'_, Estimate> {
        let mut request = request.clone();
        self.perform(Action::Inspect, async move {
            self.enter_others(&mut request, Action::Inspect).await?;
            self.engine().estimate(self.name(), &request).await
        })
    }

    /// Returns a page of all documents in id order, as columns. Needs [`Action::Read`].
    pub fn export<'a>(&'a self, cursor: Option<&'a str>) -> Call<'a, Export> {
        self.perform(Action::Read, async move {
            let mut body = {
                let budget = self.caller().service().parts().budget.clone();
                let meter = Meter::new(budget, 0, EXPORT_QUERY_BYTES_MAX);
                export::page_query(cursor, self.quotas().max_results_per_query, &meter)?
            };
            let response = self.query(&mut body.request).await?;
            let (result_bytes, format) = (response.memory_bytes(), body.format);
            let to_columns = move || Export::new(&response, format);
            self.caller().encode_result(result_bytes, to_columns).await
        })
    }

    /// Waits for the position that a request names, if any, before it takes a permit. If its alias is switched meanwhile, as after
    /// a new copy of a table, returns the new namespace. Errors: `Unavailable` after the time limit.
    pub(super) async fn await_position(&self, request: &QueryRequest) -> Result<Option<Tenant>> {
        let Consistency::PostgresLsn(lsn) = request.consistency else {
            return Ok(None);
        };
        let mut positions = Arc::default();
        let wait = async {
            let mut pause_ms = 0;
            loop {
                let newest = self.engine().watch_positions(self.name(), pause_ms).await;
                if let (Some(alias), Err(_)) = (self.alias(), self.confirm_alias()) {
                    let successor = self.caller().enter(alias.clone(), Action::Read);
                    return successor.await.map(Some);
                }
                positions = newest?;
                if lsn.check_applied(&positions).is_ok() {
                    return Ok(None);
                }
                pause_ms = (pause_ms + POSITION_POLL_STEP_MS).min(POSITION_POLL_MS_MAX);
            }
        };
        let outcome = within_ms(limits::POSITION_WAIT_MS, Box::pin(wait)).await;
        outcome.unwrap_or_else(|| lsn.check_applied(&positions).map(|()| None))
    }

    /// Checks the quotas of a query in each of its namespaces, where it counts as running while the permits are held.
    pub(super) async fn begin_query(&self, request: &mut QueryRequest) -> Result<QueryPermits> {
        let others = match request.other_namespaces.is_empty() {
            true => Vec::new(),
            false => Box::pin(self.begin_in_others(request)).await?,
        };
        self.check_query(request).await?;
        Ok(QueryPermits {
            _own: self.count_query()?,
            _others: others,
        })
    }

    async fn begin_in_others(
        &self,
        request: &mut QueryRequest,
    ) -> Result<Vec<(Tenant, Option<QueryPermit>)>> {
        let mut permits = Vec::new();
        for other in self.enter_others(request, Action::Read).await? {
            let mut own_request = request.clone();
            own_request.other_namespaces.push(self.name().clone());
            other.check_query(&mut own_request).await?;
            let permit = other.count_query()?;
            permits.push((other, permit));
        }
        Ok(permits)
    }

    /// Admits a request to its other namespaces, once to each, and replaces the aliases among their names.
    async fn enter_others(
        &self,
        request: &mut QueryRequest,
        action: Action,
    ) -> Result<Vec<Tenant>> {
        let caller = self.caller();
        let lookups = request
            .other_namespaces
            .iter()
            .map(|name| caller.refresh_alias(name));
        try_join_all(lookups).await?;
        let mut others: Vec<Tenant> = Vec::new();
        for name in &mut request.other_namespaces {
            // The request's own alias must not stand for two namespaces, if it was switched meanwhile.
            if self.alias() == Some(name) {
                name.clone_from(self.name());
            } else if let Some(target) = caller.resolve(name, action)? {
                *name = target;
            }
            if name != self.name() && others.iter().all(|other| other.name() != name) {
                let other = caller.admit(name.clone(), action)?;
                name.clone_from(other.name());
                others.push(other);
            }
        }
        Ok(others)
    }

    /// Runs a request under the caller's policy, after `begin_query`.
    pub(super) async fn run(&self, request: &mut QueryRequest) -> Result<QueryResponse> {
        self.run_reranked(request, None).await
    }

    async fn run_reranked(
        &self,
        request: &mut QueryRequest,
        rerank: Option<&Rerank>,
    ) -> Result<QueryResponse> {
        self.apply_terms(request).await?;
        let (engine, name) = (self.engine(), self.name());
        let response = if rerank.is_some() || lacks_vectors(request) {
            let mut vectors = std::mem::take(&mut *self.query_vectors().lock());
            let response = engine
                .query_with_models(name, request, rerank, &mut vectors)
                .await;
            *self.query_vectors().lock() = vectors;
            response
        } else {
            engine.query(name, request).await
        };
        redact_for(request, response)
    }

    /// Subjects a request to the caller's policy, and to quotas that have changed since it began.
    async fn apply_terms(&self, request: &mut QueryRequest) -> Result<()> {
        if self.terms().lock().needs_recheck {
            Box::pin(self.recheck_query(request)).await?;
        }
        request.policy = self.policy();
        // The position may be of the alias's earlier namespace.
        if self.alias().is_some() && matches!(request.consistency, Consistency::Session { .. }) {
            request.consistency = Consistency::Strong;
        }
        Ok(())
    }

    /// Counts the query as running, if a quota asks for that.
    pub(super) fn count_query(&self) -> Result<Option<QueryPermit>> {
        let tenancy = self.caller().service().tenancy();
        let permit = tenancy.begin_query(self.name(), &self.quotas())?;
        self.terms().lock().is_query_counted = permit.is_some();
        Ok(permit)
    }

    async fn check_query(&self, request: &mut QueryRequest) -> Result<()> {
        let (engine, quotas) = (self.engine(), self.quotas());
        if request.allow_degraded {
            Action::Inspect
                .check(self.caller().principal(), Some(self.name()))
                .map_err(|error| error.within("`allow_degraded`"))?;
        }
        check_results(&quotas, request)?;
        if let Some(max_cost) = quotas.max_query_cost {
            request.policy = self.policy();
            let estimate = engine.estimate_from_statistics(self.name(), request).await;
            // The estimate reads the view as it is cached, which may lack the newest attributes.
            let estimate = match estimate {
                Ok(estimate) => estimate,
                Err(_) => {
                    engine.describe(self.name()).await?;
                    engine
                        .estimate_from_statistics(self.name(), request)
                        .await?
                }
            };
            check_cost(max_cost, relative_cost(&estimate), request.policy.is_none())?;
        }
        Ok(())
    }

    /// Subjects a query that is still open to quotas that have changed.
    async fn recheck_query(&self, request: &mut QueryRequest) -> Result<()> {
        self.check_query(request).await?;
        if !self.terms().lock().is_query_counted {
            let permit = self.count_query()?;
            self.terms().lock()._late_permit = permit;
        }
        self.terms().lock().needs_recheck = false;
        Ok(())
    }
}

fn redact_for(request: &QueryRequest, response: Result<QueryResponse>) -> Result<QueryResponse> {
    match request.policy {
        Some(_) => redact(response),
        None => response,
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
                embedding,
                ..
            } = response.coverage;
            Ok(QueryResponse {
                coverage: Coverage {
                    as_of_seq,
                    rows_total,
                    execution_us,
                    embedding,
                    ..Coverage::default()
                },
                ..response
            })
        }
        Err(error) if error.code() == Code::IndexBuilding => {
            let redacted_error = Error::new(
                error.kind(),
                error.code(),
                "an index that the query needs is being built",
            );
            Err(redacted_error.with_retry_after_ms(error.retry_after_ms().unwrap_or_default()))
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
