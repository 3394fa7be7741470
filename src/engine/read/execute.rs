//! Executes the bound subqueries of a request, each with its search box, facets and explanations, and fuses their results.

use std::pin::pin;

use futures::future;
use futures::stream::{self, StreamExt, TryStreamExt};

use super::sample::sample_recall;
use super::scan::{self, ScanStats, SubqueryOutput};
use super::source::Source;
use super::subquery::{BoundAsk, BoundSubquery};
use super::{explain_rows, recall, totals, typos};
use crate::error::Result;
use crate::namespace::Namespace;
use crate::query::facets::{self, Facet, FacetCounts};
use crate::query::reply::{SearchReport, SubqueryResult};
use crate::query::request::{QueryRequest, Subquery};
use crate::query::{self, search::SearchQuery};
use crate::telemetry::Span;

/// Subqueries of a request, and facets of a subquery, that run concurrently. Bounds memory, as each scans segments.
const SUBQUERIES_AT_ONCE: usize = 2;
const FACETS_AT_ONCE: usize = 4;

type Answer = SubqueryOutput<(SubqueryResult, SearchReport)>;

/// Runs the subqueries of a request with bounded concurrency. Errors: as for a query. Cancel safe.
pub(super) async fn run(
    namespace: &Namespace,
    source: &Source,
    request: &QueryRequest,
    bound: Vec<BoundAsk<'_>>,
) -> Result<SubqueryOutput<(Vec<SubqueryResult>, Vec<SearchReport>)>> {
    let answers: Vec<Answer> = match <[BoundAsk<'_>; 1]>::try_from(bound) {
        Ok([only]) => vec![run_ask(namespace, source, (0, &request.asks[0]), only).await?],
        Err(several) => {
            let asks = request.asks.iter().enumerate().zip(several);
            let answers: Vec<_> = asks
                .map(|(ask, bound)| run_ask(namespace, source, ask, bound))
                .collect();
            stream::iter(answers)
                .buffered(SUBQUERIES_AT_ONCE)
                .try_collect()
                .await?
        }
    };
    let has_reports = request
        .asks
        .iter()
        .any(|ask| matches!(ask, Subquery::Search(_)));
    let (mut found, mut reports) = (Vec::with_capacity(answers.len()), Vec::new());
    let (mut stats, mut next) = (ScanStats::default(), None);
    for answer in answers {
        found.push(answer.found.0);
        reports.extend(has_reports.then_some(answer.found.1));
        stats.add(answer.stats);
        // At most one cursor: only single-query requests are paginated.
        next = next.or(answer.next);
    }
    if let Some(fuse) = request.fuse.clone() {
        let lists = found.into_iter().map(SubqueryResult::into_rows).collect();
        let rows = source.compute.run(move || query::fuse::fuse(lists, &fuse));
        found = vec![SubqueryResult::Rows(rows.await?)];
        let first = |first: SearchReport, other: SearchReport| SearchReport {
            interpretation: first.interpretation.or(other.interpretation),
            facets: first.facets.or(other.facets),
        };
        reports = Vec::from_iter(reports.into_iter().reduce(first));
    }
    Ok(SubqueryOutput {
        found: (found, reports),
        next,
        stats,
    })
}

/// Runs the subquery with index `at`.
async fn run_ask(
    namespace: &Namespace,
    source: &Source,
    (at, ask): (usize, &Subquery),
    bound: BoundAsk<'_>,
) -> Result<Answer> {
    match ask {
        Subquery::Search(search) => {
            Box::pin(run_search(namespace, source, (at, ask, search), bound)).await
        }
        _ => Ok(run_explained(namespace, source, at, &bound)
            .await?
            .map(|found| (found, SearchReport::default()))),
    }
}

async fn run_search<'a>(
    namespace: &Namespace,
    source: &Source,
    (at, ask, search): (usize, &'a Subquery, &SearchQuery),
    mut bound: BoundAsk<'a>,
) -> Result<Answer> {
    if let Some(translation) = &bound.translation {
        let corrections = Span::child("spell")
            .scope(typos::correct(source, &translation.words))
            .await?;
        if !corrections.is_empty() {
            bound = BoundAsk::of(ask, &source.schema, &corrections)?;
        }
    }
    let facets = count_facets(source, search.facets.as_deref(), &bound);
    let (output, facets) =
        future::try_join(run_explained(namespace, source, at, &bound), facets).await?;
    let interpretation = bound
        .translation
        .map(|translation| translation.interpretation);
    Ok(output.map(|found| {
        (
            found,
            SearchReport {
                interpretation,
                facets,
            },
        )
    }))
}

async fn count_facets(
    source: &Source,
    facets: Option<&[Facet]>,
    bound: &BoundAsk<'_>,
) -> Result<Option<FacetCounts>> {
    let (Some(facets), Some((total, by_value))) = (facets, bound.facets.split_first()) else {
        return Ok(None);
    };
    // The total goes first, so that the others find the filter's matches cached.
    let total = totals::run(source, total).await?.found.count();
    let counts = facets.iter().zip(by_value).map(|(facet, plan)| async move {
        let (facet, groups) = (facet.clone(), totals::run(source, plan).await?.found);
        source
            .compute
            .run(move || facets::most_frequent(facet, groups))
            .await
    });
    let facets = stream::iter(counts.collect::<Vec<_>>())
        .buffered(FACETS_AT_ONCE)
        .try_collect()
        .await?;
    Ok(Some(FacetCounts { total, facets }))
}

async fn run_explained(
    namespace: &Namespace,
    source: &Source,
    at: usize,
    ask: &BoundAsk<'_>,
) -> Result<SubqueryOutput<SubqueryResult>> {
    let own = source
        .work
        .is_some()
        .then(|| Box::new(source.clone().with_explanations(true)));
    let mut output = run_subquery(namespace, own.as_deref().unwrap_or(source), &ask.bound).await?;
    if let Some(source) = own {
        Box::pin(explain_rows::complete(
            &source,
            at,
            &ask.plain,
            &mut output.found,
        ))
        .await?;
    }
    Ok(output)
}

async fn run_subquery(
    namespace: &Namespace,
    source: &Source,
    bound: &BoundSubquery,
) -> Result<SubqueryOutput<SubqueryResult>> {
    let (span, began_us) = (Span::child("search"), namespace.shared.clock.monotonic_us());
    let answered = match bound {
        BoundSubquery::Rows(query) => {
            let answered = span.scope(pin!(scan::run(source, query))).await?;
            if answered.stats.by_codes {
                sample_recall(namespace, source, query, &answered.found);
            }
            answered.map(SubqueryResult::Rows)
        }
        BoundSubquery::Totals(plan) => span.scope(Box::pin(totals::run(source, plan))).await?,
        BoundSubquery::Recall(asked) => span.scope(Box::pin(recall::run(source, asked))).await?,
    };
    let kind = bound.kind();
    span.text("elacsym.kind", kind)
        .number("elacsym.segments", answered.stats.segments_searched);
    let seconds = namespace.shared.clock.seconds_since(began_us);
    namespace
        .shared
        .metrics
        .query
        .observe(kind, seconds, answered.stats.scanned_rows);
    Ok(answered)
}
