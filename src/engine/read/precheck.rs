//! The checks of a query that read no row, for a request that is about to pay a model.

use std::sync::Arc;

use super::bind::{bind_all, check_unindexed_scan};
use super::changes::since;
use super::union::{self, Member};
use crate::boxed;
use crate::error::{Error, Result};
use crate::lsm::state::Lifecycle;
use crate::namespace::{Namespace, View, not_found};
use crate::query::request::{Paging, QueryRequest, Subquery};
use crate::types::{NamespaceName, NamespaceSchema};

/// The states that a request reads.
#[derive(Debug, Clone)]
pub(crate) struct QueryViews {
    /// The state at `since`.
    pub(crate) earlier: Option<Arc<View>>,
    /// The request's own namespace, then its others, each with its state at `as_of`, or else the newest.
    pub(crate) members: Vec<Member>,
}

impl QueryViews {
    /// Finds the states of a request in one namespace. Errors: `NotFound`, `Gone`, `Unavailable`. Cancel safe.
    #[boxed]
    pub(crate) async fn find(namespace: &Arc<Namespace>, request: &QueryRequest) -> Result<Self> {
        let newest_view = namespace.view_at(request.consistency).await?;
        if newest_view.state.life != Lifecycle::Live {
            return Err(not_found(&namespace.name));
        }
        let views = async {
            let earlier = match &request.since {
                Some(since) => Some(
                    namespace
                        .view_since(since, Arc::clone(&newest_view))
                        .await?,
                ),
                None => None,
            };
            let view = match &request.as_of {
                Some(as_of) => namespace.view_of(as_of, newest_view).await?,
                // Finding the earlier state may have refreshed the view.
                None => namespace.view(),
            };
            let members = vec![(Arc::clone(namespace), view)];
            Ok(Self { earlier, members })
        };
        views.await.map_err(|error| match request.since {
            Some(_) => since::reword_retention_error(&namespace.name, error),
            None => error,
        })
    }

    /// The request's own namespace.
    pub(crate) fn namespace(&self) -> &Arc<Namespace> {
        &self.members[0].0
    }

    /// The schema to which a request binds.
    pub(crate) fn schema(&self, request: &QueryRequest) -> Arc<NamespaceSchema> {
        union::schemas(request, &self.members).swap_remove(0)
    }

    /// Refuses a request as running it would, before it reads a row. Errors: `InvalidRequest`; `Unavailable` for a missing index.
    pub(crate) fn check(&self, mut request: QueryRequest) -> Result<()> {
        if let Some(earlier) = &self.earlier {
            since::check_request(&request, earlier, &self.members[0].1)?;
            // The cursor of a feed is not that of a query.
            if let [Subquery::Rows(query)] = request.subqueries.as_mut_slice() {
                query.paging = Paging::Off;
            }
            request.since = None;
        }
        union::check(&request, &self.members)?;
        for ((_, view), schema) in self
            .members
            .iter()
            .zip(union::schemas(&request, &self.members))
        {
            check_unindexed_scan(&bind_all(&request, &schema)?, view)?;
        }
        Ok(())
    }
}

/// The error of a request with `since` whose text stands for another vector in each state.
pub(crate) fn model_switch_error(name: &NamespaceName) -> Error {
    since::start_over_error(name, "another model now embeds the text of the query")
}
