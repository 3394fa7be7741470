//! Entry points for writes and queries. Each finds the namespace, retries if the name was rebound, and records metrics.

use std::sync::Arc;

use super::handle::not_found;
use super::read::Answer;
use super::write::Request;
use super::{Engine, IdempotencyKey, TRIES_MAX, bind, creates, name_contended};
use crate::error::{Code, Result};
use crate::query::reply::{QueryResponse, Reply};
use crate::query::request::{Query, QueryRequest};
use crate::store::count::RequestCounter;
use crate::telemetry::Span;
use crate::types::document::{WriteBatch, WriteOutcome};
use crate::types::{NamespaceName, NamespaceSchema};

impl Engine {
    /// Writes a batch. Resolves once it is durable and visible to every strong read.
    ///
    /// By default the first write with documents creates the namespace. Errors: `InvalidRequest` (nothing changed),
    /// `NotFound` for a write without documents to a missing namespace, `QuotaExceeded`, `Unavailable` (nothing changed),
    /// `OutcomeUnknown`. Cancel safe: the write may still happen.
    pub async fn write(
        &self,
        name: &NamespaceName,
        batch: WriteBatch,
        key: Option<IdempotencyKey>,
    ) -> Result<WriteOutcome> {
        let began_us = self.shared.clock.monotonic_us();
        let written = self.try_write(name, batch, key).await;
        let seconds = self.shared.clock.seconds_since(began_us);
        if let Ok(outcome) = &written {
            self.shared.metrics.write.observe(outcome, seconds);
        }
        self.tally(
            name,
            |requests| &mut requests.writes,
            seconds,
            written.is_err(),
        );
        self.shared.noted(written)
    }

    async fn try_write(
        &self,
        name: &NamespaceName,
        mut batch: WriteBatch,
        key: Option<IdempotencyKey>,
    ) -> Result<WriteOutcome> {
        batch.author = batch.author.filter(|_| self.shared.options.names_authors());
        let request = Request {
            batch: Arc::new(batch),
            key,
        };
        for _ in 0..TRIES_MAX {
            let namespace = match self.registry.find(name).await? {
                Some(open) => open,
                None => {
                    if !creates(&request.batch) {
                        return Err(not_found(name));
                    }
                    // An invalid write must not create the namespace.
                    bind::bind(&NamespaceSchema::default(), &request.batch)?;
                    self.registry.find_or_create(name).await?
                }
            };
            match namespace.write(request.clone()).await {
                Err(error) if error.code() == Code::NamespaceNotFound => {
                    self.registry.forget(&namespace);
                }
                outcome => return outcome.inspect_err(|error| namespace.consider_repair(error)),
            }
        }
        Err(name_contended(name))
    }

    /// Runs a query. Errors: `NotFound`, `InvalidRequest`, `Unavailable`, `Corrupted`. Cancel safe.
    pub async fn query(&self, name: &NamespaceName, query: Query) -> Result<Reply> {
        let answers = self.ask(name, &QueryRequest::from(query)).await?;
        Ok(Reply::from(answers))
    }

    /// Runs all subqueries of a request against one state. Errors and cancel safety: as `query`.
    pub async fn ask(&self, name: &NamespaceName, asked: &QueryRequest) -> Result<QueryResponse> {
        let began_us = self.shared.clock.monotonic_us();
        let answers = self.admit_and_ask(name, asked).await;
        let seconds = self.shared.clock.seconds_since(began_us);
        self.shared.metrics.query.observe_request(seconds);
        self.tally(
            name,
            |requests| &mut requests.queries,
            seconds,
            answers.is_err(),
        );
        answers
    }

    async fn admit_and_ask(
        &self,
        name: &NamespaceName,
        asked: &QueryRequest,
    ) -> Result<QueryResponse> {
        let _turn = Span::child("admission")
            .scope(self.shared.admission.turn(name))
            .await?;
        // Include the cost of opening the namespace.
        let counter = RequestCounter::default();
        let mut answers = counter.scope(self.ask_in_turn(name, asked)).await?;
        let store = counter.snapshot();
        let coverage = &mut answers.coverage;
        coverage.round_trips = store.waves;
        coverage.store_gets = store.requests();
        coverage.store_bytes = store.read_bytes;
        coverage.disk_bytes = store.disk_bytes;
        coverage.memory_bytes = store.memory_bytes;
        Ok(answers)
    }

    async fn ask_in_turn(
        &self,
        name: &NamespaceName,
        asked: &QueryRequest,
    ) -> Result<QueryResponse> {
        for _ in 0..TRIES_MAX {
            let found = self.registry.find_for(name, Some(asked)).await;
            let found = self.shared.noted(found)?.ok_or_else(|| not_found(name))?;
            let namespace = found.namespace;
            let answer = match found.newest {
                // Opened during this call, so fresh enough for any consistency level.
                Some(newest) => namespace.ask_of(asked, newest, found.early).await,
                None => namespace.ask(asked).await,
            };
            match self.shared.noted(answer)? {
                Answer::Is(answers) => return Ok(answers),
                Answer::Dropped => self.registry.forget(&namespace),
            }
        }
        Err(name_contended(name))
    }
}
