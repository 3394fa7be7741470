//! Runs a request on several namespaces, each in one state. The first one's source carries the others.

use std::collections::BTreeSet;
use std::sync::Arc;

use futures::future::try_join_all;

use super::bind::{bind_off_loop, check_unindexed_scan};
use super::changes::revoked::without_revoked;
use super::scan::policy::visible_schema;
use super::source::Source;
use super::view::{OpenMember, open_source, respond};
use super::whole_files::spawn_due_fetches;
use crate::boxed;
use crate::error::{Error, Result};
use crate::namespace::{DueOnRead, Namespace, ReportDue, View};
use crate::query::reply::QueryResponse;
use crate::query::request::QueryRequest;
use crate::query::union::{self, NamedSchema};
use crate::types::NamespaceSchema;

/// A namespace of a query, and the state that is read.
pub(crate) type Member = (Arc<Namespace>, Arc<View>);

fn visible_schemas<'a>(request: &QueryRequest, members: &'a [Member]) -> Vec<NamedSchema<'a>> {
    let schema = |(namespace, view): &'a Member| (&namespace.name, visible_schema(request, view));
    members.iter().map(schema).collect()
}

/// The schema by which a request reads each member: what its policy shows of all.
pub(crate) fn schemas(request: &QueryRequest, members: &[Member]) -> Vec<Arc<NamespaceSchema>> {
    let all = visible_schemas(request, members);
    let complete = |(_, own): &NamedSchema<'_>| match all.len() {
        1 => Arc::clone(own),
        _ => Arc::new(union::complete(own, request, &all)),
    };
    all.iter().map(complete).collect()
}

/// Checks that a request can compare the rows of its members. Errors: `InvalidRequest`.
pub(crate) fn check(request: &QueryRequest, members: &[Member]) -> Result<()> {
    union::check_attributes(request, &visible_schemas(request, members))
}

/// Checks that each text of a request stands for the same vectors in all members. Errors: `InvalidRequest`.
pub(crate) fn check_embeddings(request: &QueryRequest, members: &[Member]) -> Result<()> {
    if members.len() == 1 {
        return Ok(());
    }
    union::check_embeddings(request, &visible_schemas(request, members))
}

/// Runs a request on its members, its own namespace first. Errors: as for a query. Cancel safe.
#[boxed]
pub(crate) async fn run(
    request: &QueryRequest,
    report: ReportDue,
    members: &[Member],
) -> Result<QueryResponse> {
    let Some((namespace, _)) = members.first() else {
        return Err(Error::internal("a query has no namespace"));
    };
    let shared = &namespace.shared;
    let began_ms = shared.clock.monotonic_ms();
    check(request, members)?;
    let no_segments = BTreeSet::new();
    let mut open_members = Vec::new();
    let mut openings = Vec::new();
    for ((namespace, view), schema) in members.iter().zip(schemas(request, members)) {
        let subqueries = bind_off_loop(request, &schema, &shared.compute).await;
        let name = &namespace.name;
        let subqueries =
            subqueries.map_err(|error| error.within(&format!("namespace `{name}`")))?;
        if super::idf::applies(request, &schema) {
            return Err(Error::invalid(
                "`namespaces` cannot be combined with `idf`, which counts the rows of one",
            ));
        }
        if !request.explain {
            check_unindexed_scan(&subqueries, view)?;
        }
        namespace.touch();
        view.note_read();
        report(namespace, DueOnRead::Upkeep(view));
        open_members.push(OpenMember {
            namespace,
            view,
            subqueries,
        });
        let cutoffs = namespace.cutoffs(view);
        let skipped = (cutoffs, &no_segments);
        openings.push(async move {
            let narrowed_request = match request.as_of {
                Some(_) => without_revoked(request, namespace, view, report).await?,
                None => None,
            };
            let request = narrowed_request.as_deref().unwrap_or(request);
            open_source(request, namespace, view, skipped, schema).await
        });
    }
    let mut sources = Vec::new();
    for ((source, _), (namespace, _)) in try_join_all(openings).await?.into_iter().zip(members) {
        sources.push(Source {
            name: Some(namespace.name.as_str().into()),
            ..source
        });
    }
    let source = Source {
        others: sources.split_off(1).into(),
        ..sources.remove(0)
    };
    let (response, _) = respond(request, report, &source, open_members, began_ms).await?;
    for (namespace, view) in members {
        spawn_due_fetches(namespace, view);
    }
    Ok(response)
}
