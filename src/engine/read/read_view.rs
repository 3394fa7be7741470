//! A view that is held for several requests, so that they all read one state.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::scan::policy::restrict_schema;
use super::view::run_view;
use super::whole_files::spawn_due_fetches;
use crate::boxed;
use crate::error::{Error, Result};
use crate::namespace::{DueOnRead, Namespace, ReportDue, View};
use crate::query::reply::QueryResponse;
use crate::query::request::QueryRequest;
use crate::types::policy::RowPolicy;
use crate::types::system::Cutoffs;
use crate::types::{NamespaceName, NamespaceSchema};

/// A state of a namespace, and the time by which its documents expire. Holds the unflushed rows of that state in memory, so it
/// is meant for the queries of one request. Does not keep replaced segments from being collected.
#[derive(Debug, Clone)]
pub struct ReadView {
    pub(super) namespace: Arc<Namespace>,
    pub(super) view: Arc<View>,
    pub(super) cutoffs: Cutoffs,
}

impl ReadView {
    /// The name of the namespace.
    pub fn name(&self) -> &NamespaceName {
        &self.namespace.name
    }

    /// The schema without the attributes that a policy hides.
    pub fn visible_schema(&self, policy: &RowPolicy) -> Arc<NamespaceSchema> {
        restrict_schema(policy, &self.view)
    }

    /// Runs a request on this state, whatever its consistency level.
    ///
    /// Errors: as for a query; `Gone`, with code `state_not_retained`, if a file of the state has been collected; `InvalidRequest`
    /// if the request names another state or namespace. Cancel safe.
    #[boxed]
    pub(crate) async fn run(
        &self,
        request: &QueryRequest,
        report: ReportDue,
    ) -> Result<QueryResponse> {
        if request.as_of.is_some()
            || request.since.is_some()
            || !request.other_namespaces.is_empty()
        {
            return Err(Error::invalid(
                "a query on a read view takes no `as_of`, `since` or `namespaces`: send it by itself",
            ));
        }
        let Self {
            namespace,
            view,
            cutoffs,
        } = self;
        namespace.touch();
        view.note_read();
        report(namespace, DueOnRead::Upkeep(view));
        let error =
            match run_view(request, report, namespace, view, *cutoffs, &BTreeSet::new()).await {
                Ok(response) => {
                    spawn_due_fetches(namespace, view);
                    return Ok(response);
                }
                Err(error) => namespace.explain_past_read(error, view.seq).await,
            };
        report(namespace, DueOnRead::Repair(&error));
        Err(error)
    }
}
