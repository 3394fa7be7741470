//! The queries of a namespace.

use super::aggregation::Aggregation;
use super::filter::Filter;
use super::handle::Namespace;
use super::hit::Hit;
use super::page::{Groups, Page};
use super::query::Query;
use super::validate::check_request;
use crate::engine::Estimate;
use crate::error::{Error, Result};
use crate::query::embed::QueryVectors;
use crate::query::reply::{QueryResponse, SubqueryResult};
use crate::query::request::{Aggregate, QueryRequest, Subquery};
use crate::query::rerank::Rerank;

impl Namespace {
    /// Runs a query and returns the hits, best first.
    pub async fn query(&self, query: Query) -> Result<Vec<Hit>> {
        Ok(self.page(query).await?.hits)
    }

    /// Runs a query and returns the hits with their facets, cursor and cost.
    ///
    /// Errors: `Gone` if the state of `as_of`, `since` or the cursor is no longer retained.
    pub async fn page(&self, query: Query) -> Result<Page> {
        let request = query.into_request()?;
        Ok(Page::new(&request, self.run(&request).await?))
    }

    /// Runs a query, and orders its hits by a model's score for their `attribute` against `text`. The query must select that
    /// attribute. Of a [`hybrid`](super::hybrid) query, the hits of all parts are scored instead of fused.
    pub async fn rerank(
        &self,
        query: Query,
        model: &str,
        attribute: &str,
        text: &str,
    ) -> Result<Vec<Hit>> {
        let mut request = query.into_request()?;
        let fuse = request.fuse.take();
        let rerank = Rerank {
            model: model.to_owned(),
            attribute: attribute.to_owned(),
            query: text.to_owned(),
            limit: fuse.as_ref().map(|fuse| fuse.limit),
            offset: fuse.map_or(0, |fuse| fuse.offset),
        };
        let response = self.run_reranked(&request, &rerank).await?;
        Ok(Page::new(&request, response).hits)
    }

    /// Counts the documents that match a filter, or all with `None`.
    pub async fn count(&self, filter: impl Into<Option<Filter>>) -> Result<u64> {
        let filter = filter.into().map(Filter::into_tree).transpose()?;
        let request = QueryRequest::new(vec![Subquery::Totals(Aggregate::count(filter))]);
        match self.run(&request).await?.found.first() {
            Some(totals @ SubqueryResult::Totals(_)) => Ok(totals.count()),
            _ => Err(Error::internal("a count query returned no count")),
        }
    }

    /// Runs an aggregation. Errors: as [`page`](Self::page).
    pub async fn aggregate(&self, aggregation: Aggregation) -> Result<Groups> {
        let request = aggregation.into_request()?;
        Groups::new(&request, self.run(&request).await?)
    }

    /// Runs a request in the form that the engine takes, for several subqueries on one state, scores, highlights or measurements of recall.
    ///
    /// [`Query::into_request`] gives a request to start from, and [`request`](crate::request) has its parts.
    ///
    /// Errors: also `InvalidRequest` if `other_namespaces`, `fused` or a query's `refinement` is set, which only a server takes.
    pub async fn execute(&self, request: &QueryRequest) -> Result<QueryResponse> {
        check_request(request)?;
        self.run(request).await
    }

    /// Like [`execute`](Self::execute), but orders the rows of all subqueries by a model, as one result.
    pub async fn execute_reranked(
        &self,
        request: &QueryRequest,
        rerank: &Rerank,
    ) -> Result<QueryResponse> {
        check_request(request)?;
        self.run_reranked(request, rerank).await
    }

    async fn run_reranked(&self, request: &QueryRequest, rerank: &Rerank) -> Result<QueryResponse> {
        let (engine, name) = self.target()?;
        let mut vectors = QueryVectors::default();
        engine
            .query_with_models(&name, request, Some(rerank), &mut vectors)
            .await
    }

    /// Predicts the cost of a request without running it, from the state that this process last read.
    pub async fn estimate(&self, request: &QueryRequest) -> Result<Estimate> {
        check_request(request)?;
        let (engine, name) = self.target()?;
        engine.estimate(&name, request).await
    }

    /// Describes the plan of a request, for people to read.
    pub async fn explain(&self, request: &QueryRequest) -> Result<String> {
        check_request(request)?;
        let request = QueryRequest {
            explain: true,
            ..request.clone()
        };
        match self.run(&request).await?.found.pop() {
            Some(SubqueryResult::Plan(plan)) => Ok(plan),
            _ => Err(Error::internal("an explain query returned no plan")),
        }
    }

    async fn run(&self, request: &QueryRequest) -> Result<QueryResponse> {
        let (engine, name) = self.target()?;
        engine.query(&name, request).await
    }
}
