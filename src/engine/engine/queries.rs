//! Entry points for queries. Each finds the namespace, retries if the name was rebound, and records metrics.

use std::sync::Arc;

use super::Engine;
use crate::boxed;
use crate::catalog::Attempt;
use crate::error::Result;
use crate::maintain;
use crate::namespace::not_found;
use crate::query::embed::{QueryVectors, lacks_vectors};
use crate::query::reply::{Coverage, QueryResponse, Reply, SubqueryResult, Waits};
use crate::query::request::{Query, QueryRequest};
use crate::query::union::check_options;
use crate::read::{self, Estimate, QueryRunner, ReadView, union};
use crate::runtime::{RequestTimes, Wait};
use crate::store::count::RequestCounter;
use crate::types::NamespaceName;

impl Engine {
    /// Runs all subqueries of a request against one state.
    ///
    /// Errors: `NotFound`, `InvalidRequest`, `Unavailable`, `Corrupted`; `QuotaExceeded` from a model. Cancel safe.
    #[boxed]
    pub async fn query(
        &self,
        name: &NamespaceName,
        request: &QueryRequest,
    ) -> Result<QueryResponse> {
        if lacks_vectors(request) {
            let mut vectors = QueryVectors::default();
            self.query_with_models(name, request, None, &mut vectors)
                .await
        } else {
            self.run_admitted(name, request, None).await
        }
    }

    /// Like [`Self::query`], on a state that is held. The query vectors must be values.
    ///
    /// Errors: also `Gone` if a file of the state has been collected, after which the caller must begin again on a newer one.
    #[boxed]
    pub async fn query_at(&self, view: &ReadView, request: &QueryRequest) -> Result<QueryResponse> {
        self.run_admitted(view.name(), request, Some(view)).await
    }

    /// Waits for admission, runs a request whose query vectors are all values, and counts its costs.
    pub(super) async fn run_admitted(
        &self,
        name: &NamespaceName,
        request: &QueryRequest,
        held_view: Option<&ReadView>,
    ) -> Result<QueryResponse> {
        let began_us = self.shared.clock.monotonic_us();
        let times = RequestTimes::current()
            .unwrap_or_else(|| RequestTimes::new(Arc::clone(&self.shared.clock)));
        // Include the cost of opening the namespace.
        let counter = RequestCounter::billed();
        let run = || counter.scope(self.find_views_and_run(name, request, held_view));
        let admitted_run = self.shared.query_state.admission.run(name, &times, run);
        let mut response = RequestTimes::scope(Some(times.clone()), admitted_run).await;
        // The other namespaces count the query, and its own the costs too.
        for other in (request.other_namespaces.iter())
            .filter(|other| *other != name)
            .filter_map(|other| self.catalog.get(other))
        {
            let no_costs = RequestCounter::billed().snapshot();
            other
                .account
                .add_query(response.as_ref().ok().map(|_| 0), no_costs);
        }
        if let Some(namespace) = self.catalog.get(name) {
            namespace.account.add_query(
                response.as_ref().ok().map(count_results),
                counter.snapshot(),
            );
        }
        if let Ok(response) = &mut response {
            record_costs(&mut response.coverage, &counter, &times);
        }
        let seconds = self.shared.clock.seconds_since(began_us);
        self.shared.metrics.query.observe_request(seconds);
        self.catalog.tally(
            name,
            |requests| &mut requests.queries,
            seconds,
            response.is_err(),
        );
        response
    }

    /// A single namespace is searched while its view is proved current, which saves a round trip.
    async fn find_views_and_run(
        &self,
        name: &NamespaceName,
        request: &QueryRequest,
        held_view: Option<&ReadView>,
    ) -> Result<QueryResponse> {
        if let Some(view) = held_view {
            return self
                .shared
                .inspect_damage(view.run(request, maintain::on_read).await);
        }
        if !request.other_namespaces.is_empty() {
            return self.run_union(name, request).await;
        }
        let runner = QueryRunner {
            request,
            report: maintain::on_read,
        };
        let attempt = || async {
            let lookup = self.catalog.find_speculating(name, Some(&runner)).await;
            let lookup = self
                .shared
                .inspect_damage(lookup)?
                .ok_or_else(|| not_found(name))?;
            let namespace = lookup.namespace;
            let mut opened = lookup.opened;
            let response = if request.as_of.is_some() || request.since.is_some() {
                let run = || runner.run(&namespace, opened.take());
                self.shared.with_memory_indexes(run).await
            } else {
                runner.run(&namespace, opened).await
            };
            Attempt::from_outcome(namespace, self.shared.inspect_damage(response))
        };
        self.catalog.retry(name, attempt).await
    }

    /// Predicts the cost of a request in its own namespace without running it. Reads the indexes of its filters in a few segments.
    ///
    /// Errors: `NotFound`, `InvalidRequest` as for `query`; `Unavailable`. Cancel safe.
    pub async fn estimate(&self, name: &NamespaceName, request: &QueryRequest) -> Result<Estimate> {
        self.estimate_by(name, request, read::Basis::Counts).await
    }

    /// Like `estimate`, but guesses how many rows match. Makes no store request unless the namespace must be opened, or its
    /// encryption key checked.
    pub async fn estimate_from_statistics(
        &self,
        name: &NamespaceName,
        request: &QueryRequest,
    ) -> Result<Estimate> {
        self.estimate_by(name, request, read::Basis::Statistics)
            .await
    }

    #[boxed]
    async fn estimate_by(
        &self,
        name: &NamespaceName,
        request: &QueryRequest,
        basis: read::Basis,
    ) -> Result<Estimate> {
        let attempt = || async {
            let namespace = self.catalog.require(name).await?;
            let mut members = vec![(Arc::clone(&namespace), namespace.view())];
            for other in &request.other_namespaces {
                let other = self.catalog.require(other).await?;
                members.push((Arc::clone(&other), other.view()));
            }
            if members.len() > 1 {
                check_options(request)?;
                union::check(request, &members)?;
            }
            let schema = union::schemas(request, &members).swap_remove(0);
            let estimate = match self.for_estimate(name, request, &schema).await {
                Ok((request, _memory)) => {
                    read::estimate(&namespace, &request, &schema, basis).await
                }
                Err(error) => Err(error),
            };
            Attempt::from_outcome(namespace, estimate)
        };
        self.catalog.retry(name, attempt).await
    }

    /// Runs a single query. Errors and cancel safety: as `query`.
    pub async fn query_one(&self, name: &NamespaceName, query: Query) -> Result<Reply> {
        self.query(name, &QueryRequest::from(query))
            .await
            .map(Reply::from)
    }
}

/// The rows and groups of a response.
fn count_results(response: &QueryResponse) -> u64 {
    let rows = response.found.iter().map(|result| match result {
        SubqueryResult::Rows(rows) => rows.len(),
        SubqueryResult::Groups { groups, .. } => groups.len(),
        SubqueryResult::Totals(_) | SubqueryResult::Recall(_) | SubqueryResult::Plan(_) => 0,
    });
    rows.sum::<usize>() as u64
}

fn record_costs(coverage: &mut Coverage, counter: &RequestCounter, times: &RequestTimes) {
    let store = counter.snapshot();
    coverage.round_trips = store.waves;
    coverage.store_gets = store.requests();
    coverage.store_bytes = store.read_bytes;
    coverage.disk_bytes = store.disk_bytes;
    coverage.memory_bytes = store.memory_bytes;
    coverage.waits = Waits {
        admission_ms: times.waited_ms(Wait::Admission),
        log_ms: times.waited_ms(Wait::Log),
        cpu_ms: times.waited_ms(Wait::Cpu),
        store_ms: times.waited_ms(Wait::Store),
    };
}
