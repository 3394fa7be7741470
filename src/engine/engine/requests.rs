//! Entry points for writes and queries. Each finds the namespace, retries if the name was rebound, and records metrics.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};

use super::Engine;
use super::models::ModelCharge;
use crate::boxed;
use crate::catalog::Attempt;
use crate::error::{Code, Result};
use crate::maintain;
use crate::namespace::{
    IdempotencyKey, Namespace, WriteRequest, WriteTerms, admit_creation, not_found,
};
use crate::query::embed::{QueryVectors, has_texts};
use crate::query::reply::{Coverage, QueryResponse, Reply, SubqueryResult};
use crate::query::request::{Query, QueryRequest};
use crate::read::{self, Estimate, QueryRunner};
use crate::store::count::RequestCounter;
use crate::telemetry::Span;
use crate::telemetry::metrics::usage::{Requests, Tally};
use crate::types::NamespaceName;
use crate::types::document::{WriteBatch, WriteOutcome};
use crate::write::embed::{self, Payment};
use crate::write::{self, FirstWrite, PaidVectors};

/// The server that commits a write.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Committer {
    ThisServer,
    Preferred,
}

impl Engine {
    /// The idempotency keys that an open namespace remembers, as of this node's last read or write.
    pub fn remembered_keys(&self, name: &NamespaceName) -> Vec<u128> {
        let Some(namespace) = self.catalog.get(name) else {
            return Vec::new();
        };
        let state = Arc::clone(&namespace.view().state);
        state.keyed.iter().map(|(_, entry)| entry.key.0).collect()
    }

    /// Writes a batch. Resolves once it is durable and visible to every strong read.
    ///
    /// By default the first write with documents creates the namespace. Errors: `InvalidRequest` (nothing changed),
    /// `NotFound` for a write without documents to a missing namespace, `QuotaExceeded`, `Unavailable` (nothing changed),
    /// `OutcomeUnknown`. Cancel safe: the write may still happen.
    #[boxed]
    pub async fn write(
        &self,
        name: &NamespaceName,
        batch: WriteBatch,
        key: Option<IdempotencyKey>,
    ) -> Result<WriteOutcome> {
        self.write_by(
            Committer::ThisServer,
            name,
            batch,
            key,
            &PaidVectors::default(),
        )
        .await
    }

    /// Like `write`, but through the namespace's preferred server if that is another. This node's view may then lack the write until
    /// its next strong read.
    #[boxed]
    pub async fn write_or_forward(
        &self,
        name: &NamespaceName,
        batch: WriteBatch,
        key: Option<IdempotencyKey>,
    ) -> Result<WriteOutcome> {
        self.write_by(
            Committer::Preferred,
            name,
            batch,
            key,
            &PaidVectors::default(),
        )
        .await
    }

    #[boxed]
    pub(super) async fn write_by(
        &self,
        committer: Committer,
        name: &NamespaceName,
        mut batch: WriteBatch,
        key: Option<IdempotencyKey>,
        paid: &PaidVectors,
    ) -> Result<WriteOutcome> {
        let began_us = self.shared.clock.monotonic_us();
        batch.author = batch
            .author
            .filter(|_| self.shared.options.records_authors());
        let request = WriteRequest {
            batch: Arc::new(batch),
            key,
        };
        let (charge, has_prepared_again) = (OnceLock::new(), AtomicBool::new(false));
        let conclude = |namespace: Arc<Namespace>, result: Result<WriteOutcome>| {
            // The refusal has brought this server's view up to date.
            if result
                .as_ref()
                .is_err_and(|error| error.code() == Code::SchemaChanged)
                && !has_prepared_again.swap(true, Ordering::Relaxed)
            {
                return Ok(Attempt::Again);
            }
            let result = result.inspect_err(|error| maintain::consider_repair(&namespace, error));
            Attempt::from_outcome(namespace, result)
        };
        let attempt = || async {
            let namespace = self.catalog.find(name).await?;
            let schema = namespace.as_ref().map_or_else(Arc::default, |namespace| {
                Arc::clone(&namespace.view().schema)
            });
            let preparation = if embed::is_needed(Some(&schema), &request.batch) {
                let payment = Payment {
                    meter: &charge
                        .get_or_init(|| ModelCharge::new(self, name, false))
                        .meter,
                    paid,
                    may_skip: !has_prepared_again.load(Ordering::Relaxed),
                };
                self.embed_write(name, namespace.as_ref(), &request, payment)
                    .await
            } else {
                let memory =
                    write::growth::reserve(&self.shared, name, &schema, &request.batch).await;
                memory.map(|memory| {
                    (
                        request.clone(),
                        WriteTerms {
                            memory,
                            writable_ids: None,
                        },
                    )
                })
            };
            let (request, terms) = match (preparation, &namespace) {
                (Err(error), Some(namespace)) => {
                    return conclude(Arc::clone(namespace), Err(error));
                }
                (preparation, _) => preparation?,
            };
            let namespace = match namespace {
                Some(namespace) => namespace,
                None => match self.check_first_write(name, &request, &terms).await? {
                    FirstWrite::Failure(outcome) => return Ok(Attempt::Done(outcome)),
                    FirstWrite::Creation(..) => self.catalog.find_or_create(name).await?,
                },
            };
            // Another server would not know which vectors are placeholders.
            if committer == Committer::Preferred
                && terms.writable_ids.is_none()
                && let Some(outcome) = write::forward(&namespace, &request).await?
            {
                return Ok(Attempt::Done(outcome));
            }
            let result = write::write_on_terms(&namespace, request, terms).await;
            conclude(namespace, result)
        };
        let result = self.catalog.retry(name, attempt).await;
        let result = result.map(|outcome| WriteOutcome {
            embedding: charge.get().and_then(|charge| charge.meter.embedding()),
            ..outcome
        });
        let seconds = self.shared.clock.seconds_since(began_us);
        if let Ok(outcome) = &result {
            self.shared.metrics.write.observe(outcome, seconds);
        }
        self.tally(
            name,
            |requests| &mut requests.writes,
            seconds,
            result.is_err(),
        );
        self.shared.inspect_damage(result)
    }

    /// Gives a write the vectors of its texts, unless its caller may not create the namespace that it needs.
    #[boxed]
    async fn embed_write(
        &self,
        name: &NamespaceName,
        namespace: Option<&Arc<Namespace>>,
        request: &WriteRequest,
        payment: Payment<'_>,
    ) -> Result<(WriteRequest, WriteTerms)> {
        if namespace.is_none() && write::may_create(&request.batch) && request.batch.has_values() {
            admit_creation(name, self.count_name_records(name).await? + 1, false).await?;
        }
        embed::prepare(&self.shared, name, namespace, request, payment).await
    }

    /// Checks a write to a missing namespace: on the compute pool, if it is large or grows.
    #[boxed]
    async fn check_first_write(
        &self,
        name: &NamespaceName,
        request: &WriteRequest,
        terms: &WriteTerms,
    ) -> Result<FirstWrite> {
        let (shared, name) = (Arc::clone(&self.shared), name.clone());
        let (batch, memory) = (Arc::clone(&request.batch), terms.memory.clone());
        let bytes = batch.bytes as u64 + memory.bytes();
        let check = move || {
            let _memory = memory;
            write::check_first_write(&shared, &name, &batch)
        };
        self.shared.compute.run_sized(bytes, check).await?
    }

    /// Runs all subqueries of a request against one state.
    ///
    /// Errors: `NotFound`, `InvalidRequest`, `Unavailable`, `Corrupted`; `QuotaExceeded` from a model. Cancel safe.
    #[boxed]
    pub async fn query(
        &self,
        name: &NamespaceName,
        request: &QueryRequest,
    ) -> Result<QueryResponse> {
        if has_texts(request) {
            return self
                .query_with_models(name, request, None, &mut QueryVectors::default())
                .await;
        }
        let began_us = self.shared.clock.monotonic_us();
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
            let (namespace, mut opened) = (lookup.namespace, lookup.opened);
            let response = if request.as_of.is_some() || request.since.is_some() {
                let run = || runner.run(&namespace, opened.take());
                self.shared.with_memory_indexes(run).await
            } else {
                runner.run(&namespace, opened).await
            };
            Attempt::from_outcome(namespace, self.shared.inspect_damage(response))
        };
        let response = async {
            let _permit = Span::child("admission")
                .scope(self.shared.admission.acquire(name))
                .await?;
            // Include the cost of opening the namespace.
            let counter = RequestCounter::billed();
            let response = counter.scope(self.catalog.retry(name, attempt)).await;
            if let Some(namespace) = self.catalog.get(name) {
                namespace.account.add_query(
                    response.as_ref().ok().map(count_results),
                    counter.snapshot(),
                );
            }
            let mut response = response?;
            record_costs(&mut response.coverage, &counter);
            Ok(response)
        }
        .await;
        let seconds = self.shared.clock.seconds_since(began_us);
        self.shared.metrics.query.observe_request(seconds);
        self.tally(
            name,
            |requests| &mut requests.queries,
            seconds,
            response.is_err(),
        );
        response
    }

    /// Predicts the cost of a request without running it. Reads the indexes of its filters in a few segments.
    ///
    /// Errors: `NotFound`, `InvalidRequest` as for `query`; `Unavailable`. Cancel safe.
    pub async fn estimate(&self, name: &NamespaceName, request: &QueryRequest) -> Result<Estimate> {
        self.estimate_by(name, request, read::Basis::Counts).await
    }

    /// Like `estimate`, but guesses how many rows match. Makes no store request unless the namespace must be opened.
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
            let estimate = match self.for_estimate(&namespace, request).await {
                Ok((request, _memory)) => read::estimate(&namespace, &request, basis).await,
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

    /// Adds a request to its namespace's tally, if per-namespace metrics are enabled.
    fn tally(
        &self,
        name: &NamespaceName,
        kind: fn(&mut Requests) -> &mut Tally,
        seconds: f64,
        is_error: bool,
    ) {
        if self.shared.options.per_namespace_metrics
            && let Some(namespace) = self.catalog.get(name)
        {
            namespace.tally(kind, seconds, is_error);
        }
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

fn record_costs(coverage: &mut Coverage, counter: &RequestCounter) {
    let store = counter.snapshot();
    coverage.round_trips = store.waves;
    coverage.store_gets = store.requests();
    coverage.store_bytes = store.read_bytes;
    coverage.disk_bytes = store.disk_bytes;
    coverage.memory_bytes = store.memory_bytes;
}
