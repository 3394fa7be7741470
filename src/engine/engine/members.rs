//! The namespaces of a query and their states, for a request that needs them before it runs.

use std::sync::Arc;

use futures::future::try_join_all;

use super::Engine;
use crate::boxed;
use crate::catalog::Attempt;
use crate::error::Result;
use crate::maintain;
use crate::namespace::{RESTARTS_MAX, is_missing};
use crate::query::reply::QueryResponse;
use crate::query::request::{Consistency, QueryRequest};
use crate::query::union::check_options;
use crate::read::{QueryViews, union};
use crate::types::NamespaceName;

impl Engine {
    /// Finds the states that a request reads. Errors: `NotFound`, `Gone`, `Unavailable`, `InvalidRequest`. Cancel safe.
    #[boxed]
    pub(super) async fn find_views(
        &self,
        name: &NamespaceName,
        request: &QueryRequest,
    ) -> Result<QueryViews> {
        if !request.other_namespaces.is_empty() {
            check_options(request)?;
        }
        let mut lookups = vec![self.find_own_views(name, request)];
        for other in &request.other_namespaces {
            lookups.push(self.find_own_views(other, request));
        }
        let mut all_views = try_join_all(lookups).await?;
        let mut views = all_views.remove(0);
        for member in all_views.into_iter().flat_map(|other| other.members) {
            // A namespace that is named twice counts once.
            if views
                .members
                .iter()
                .all(|(known, _)| known.name != member.0.name)
            {
                views.members.push(member);
            }
        }
        Ok(views)
    }

    async fn find_own_views(
        &self,
        name: &NamespaceName,
        request: &QueryRequest,
    ) -> Result<QueryViews> {
        let attempt = || async {
            let namespace = self.catalog.require(name).await?;
            let views = QueryViews::find(&namespace, request).await;
            Attempt::from_outcome(Arc::clone(&namespace), self.shared.inspect_damage(views))
        };
        self.catalog.retry(name, attempt).await
    }

    /// Runs a request over several namespaces, and again on newer states if a segment is replaced meanwhile.
    #[boxed]
    pub(super) async fn run_union(
        &self,
        name: &NamespaceName,
        request: &QueryRequest,
    ) -> Result<QueryResponse> {
        let mut views = self.find_views(name, request).await?;
        let mut n_restarts = 0;
        loop {
            let run = || union::run(request, maintain::on_read, &views.members);
            let outcome = match request.as_of {
                Some(_) => self.shared.with_memory_indexes(run).await,
                None => run().await,
            };
            if n_restarts == RESTARTS_MAX || !outcome.as_ref().is_err_and(is_missing) {
                return self.shared.inspect_damage(outcome);
            }
            n_restarts += 1;
            let fresh_request = QueryRequest {
                consistency: Consistency::Strong,
                ..request.clone()
            };
            views = self.find_views(name, &fresh_request).await?;
        }
    }
}
