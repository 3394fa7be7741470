//! Runs a request on one view: tries the result cache, binds the request, finds the visible rows and reports the coverage.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::bind::{PreparedSubquery, bind_off_loop, check_unindexed_scan};
use super::output::{ScanStats, SubqueryOutput};
use super::scan::policy;
use super::source::{Source, Spread};
use super::warmup::spawn_warmup;
use super::{execute, explain, idf};
use crate::boxed;
use crate::error::{Error, Result};
use crate::lsm::SegmentId;
use crate::lsm::state::Lifecycle;
use crate::namespace::{Namespace, Period, ReportDue, View, degraded, not_found};
use crate::query::cursor::Cursor;
use crate::query::embed::reads_incomplete_vectors;
use crate::query::reply::{Coverage, QueryResponse, SearchReport, SubqueryResult, VectorElements};
use crate::query::request::{QueryRequest, Subquery};
use crate::telemetry::Span;
use crate::types::NamespaceSchema;
use crate::types::embedding::EmbeddingUsage;
use crate::types::system::Cutoffs;
use crate::vector::ivf::DEFAULT_MISS_RATE;

/// Runs a request on one view, without the `skipped_segments` segments, unless the result cache has its result.
#[boxed]
pub(super) async fn run_view(
    request: &QueryRequest,
    report: ReportDue,
    namespace: &Arc<Namespace>,
    view: &Arc<View>,
    cutoffs: Cutoffs,
    skipped_segments: &BTreeSet<SegmentId>,
) -> Result<QueryResponse> {
    let shared = &namespace.shared;
    if view.state.life != Lifecycle::Live {
        return Err(not_found(&namespace.name));
    }
    let key = shared
        .query_state
        .results
        .key(namespace.id(), request)
        .filter(|_| skipped_segments.is_empty());
    if let Some(response) = key
        .as_ref()
        .and_then(|key| shared.query_state.results.get(key, request, view, cutoffs))
    {
        if response.next.is_some() {
            namespace.cache_past_view(view);
        }
        return Ok(response);
    }
    let began_ms = shared.clock.monotonic_ms();
    let planning = Span::child("plan");
    let schema = policy::visible_schema(request, view);
    let subqueries = bind_off_loop(request, &schema, &shared.compute).await?;
    if !request.explain {
        check_unindexed_scan(&subqueries, view)?;
    }
    drop(planning);
    let opening = open_source(
        request,
        namespace,
        view,
        (cutoffs, skipped_segments),
        schema,
    );
    let (source, period) = opening.await?;
    let member = OpenMember {
        namespace,
        view,
        subqueries,
    };
    let (mut response, next_page) =
        respond(request, report, &source, vec![member], began_ms).await?;
    response.next = next_page.map(|place| {
        namespace.cache_past_view(view);
        Cursor {
            namespace: namespace.id(),
            seq: view.seq,
            place,
        }
    });
    response.metric = view.schema.metric;
    if let Some(lost) = degraded(view, skipped_segments) {
        shared.metrics.damage.degraded_queries_total.inc();
        // Skipped segments are reported separately.
        let n_skipped = (lost.segments.len() * request.subqueries.len()) as u64;
        let n_pruned = &mut response.coverage.segments_pruned;
        *n_pruned = n_pruned.saturating_sub(n_skipped);
        response.degraded = Some(lost);
    }
    if let Some(key) = key {
        shared
            .query_state
            .results
            .put(key, request, view, period, &response);
    }
    Ok(response)
}

/// A namespace of a request, the state that is read, and the subqueries as they bind to that state.
pub(super) struct OpenMember<'a> {
    pub(super) namespace: &'a Arc<Namespace>,
    pub(super) view: &'a View,
    pub(super) subqueries: Vec<PreparedSubquery<'a>>,
}

/// Runs or explains a request on the source of `members`, the request's own namespace first. Also returns the sort key after which
/// the next page begins. Errors: as for a query. Cancel safe.
pub(super) async fn respond(
    request: &QueryRequest,
    report: ReportDue,
    source: &Source,
    mut members: Vec<OpenMember<'_>>,
    began_ms: u64,
) -> Result<(QueryResponse, Option<Arc<[u8]>>)> {
    let Some(own) = members.first_mut() else {
        return Err(Error::internal("a query has no namespace"));
    };
    let namespace = own.namespace;
    let as_of_seq = own.view.seq;
    let output = if request.explain {
        explain_members(request, source, &members).await?
    } else if idf::applies(request, &source.schema) {
        run_weighed(namespace, source, request).await?
    } else {
        execute::run(
            namespace,
            source,
            request,
            std::mem::take(&mut own.subqueries),
        )
        .await?
    };
    let shared = &namespace.shared;
    // Costs are filled in when the request completes.
    let mut coverage = Coverage {
        as_of_seq,
        segments_searched: output.stats.segments_searched,
        segments_pruned: output.stats.segments_pruned,
        execution_us: shared.clock.monotonic_ms().saturating_sub(began_ms) * 1_000,
        ..Coverage::default()
    };
    for (source, member) in source.members().zip(&members) {
        let context = &source.context;
        if context
            .unreadable
            .report_for_repair(member.namespace, report)
        {
            shared.metrics.damage.unindexed_queries_total.inc();
        }
        spawn_warmup(member.namespace, &context.warmup, report);
        coverage.rows_total += source.live_rows();
        coverage.unindexed_rows += source.tail.live_rows;
        coverage.bytes_total += source.live_bytes();
        if reads_incomplete_vectors(request, &source.schema) {
            coverage.embedding = Some(EmbeddingUsage::INCOMPLETE_WITHOUT_CALL);
        }
    }
    let (found, reports) = output.result;
    let response = QueryResponse {
        found,
        reports,
        coverage,
        nesting: source.schema.nesting.clone(),
        vector_elements: VectorElements::of(source.members().map(|member| &*member.schema)),
        metric: source.schema.metric,
        ..QueryResponse::default()
    };
    Ok((response, output.next))
}

#[boxed]
async fn explain_members(
    request: &QueryRequest,
    source: &Source,
    members: &[OpenMember<'_>],
) -> Result<SubqueryOutput<(Vec<SubqueryResult>, Vec<SearchReport>)>> {
    let mut text = String::new();
    for (source, member) in source.members().zip(members) {
        if let Some(name) = &source.name {
            text.extend(["namespace `", name, "`\n"]);
        }
        text +=
            &explain::plan::describe(source, member.view.seq, request, &member.subqueries).await?;
    }
    Ok(SubqueryOutput {
        result: (vec![SubqueryResult::Plan(text)], Vec::new()),
        next: None,
        stats: ScanStats::default(),
    })
}

#[boxed]
async fn run_weighed(
    namespace: &Namespace,
    source: &Source,
    request: &QueryRequest,
) -> Result<SubqueryOutput<(Vec<SubqueryResult>, Vec<SearchReport>)>> {
    let request = idf::weigh(source, request).await?;
    let subqueries = bind_off_loop(&request, &source.schema, &source.context.compute).await?;
    execute::run(namespace, source, &request, subqueries).await
}

/// Finds the rows of a view that a request may see, and the period in which they stay the same. `schema` is the one that it may see.
pub(super) async fn open_source(
    request: &QueryRequest,
    namespace: &Arc<Namespace>,
    view: &Arc<View>,
    (cutoffs, skipped_segments): (Cutoffs, &BTreeSet<SegmentId>),
    schema: Arc<NamespaceSchema>,
) -> Result<(Source, Period)> {
    let visibility = if skipped_segments.is_empty() {
        namespace.visibility(view, cutoffs).await?
    } else {
        let live_masks = namespace.live_rows_without(view, skipped_segments).await?;
        namespace.hide(view, live_masks, cutoffs).await?
    };
    let period = visibility.period;
    let mut source = Source::new(view, visibility, &namespace.shared)
        .with_plan(request.plan)
        .with_miss_rate(
            request
                .target_recall
                .map_or(DEFAULT_MISS_RATE, |recall| 1.0 - recall),
        )
        .with_explanations(request.explain_rows);
    // Explanations count the work of one server.
    if !request.explain_rows {
        source.spread = Spread::new(namespace, view);
    }
    let has_search_box =
        |subquery: &Subquery| matches!(subquery, Subquery::Search(query) if query.search.is_some());
    if request.subqueries.iter().any(has_search_box) {
        source.thesaurus = namespace.thesaurus(view).await?;
    }
    if let Some(row_policy) = &request.policy {
        source = policy::restrict(source, row_policy).await?;
    }
    source.schema = schema;
    Ok((source, period))
}
