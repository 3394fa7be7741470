//! Executes the bound subqueries of a request, each with its search box, facets and explanations, and fuses their results.

use std::sync::Arc;

use futures::future;
use futures::stream::{self, StreamExt, TryStreamExt};
use tokio::sync::SetOnce;

use super::bind::{BoundSubquery, PreparedSubquery};
use super::output::{ScanStats, SubqueryOutput};
use super::recall::sample::sample_recall;
use super::shards::root;
use super::source::Source;
use super::{explain, ranking, recall, search_box};
use crate::boxed;
use crate::error::{Code, Error, ErrorKind, Fact, Result};
use crate::namespace::Namespace;
use crate::query::facets;
use crate::query::fuse::WordMatch;
use crate::query::reply::{FacetCounts, Row, SearchReport, SubqueryResult};
use crate::query::request::{Facet, Fuse, Query, QueryRequest, SearchQuery, Subquery};
use crate::query::stage::RankingStage;
use crate::query::{self, late_interaction};
use crate::telemetry::Span;
use crate::types::limits::{FURTHER_RESULT_BYTES_MAX, QUERY_LIMIT_MAX};

/// Subqueries of a request, and facets of a subquery, that run concurrently. Bounds memory, as each scans segments.
const SUBQUERY_CONCURRENCY: usize = 2;
const FACET_CONCURRENCY: usize = 4;

type ReportedOutput = SubqueryOutput<(SubqueryResult, SearchReport)>;

/// The memory of the results of a request's subqueries so far.
#[derive(Default)]
struct ResultSize {
    total_bytes: u64,
    largest_bytes: u64,
}

impl ResultSize {
    /// Counts a result. Errors: `TooLarge`.
    fn admit(&mut self, output: ReportedOutput) -> Result<ReportedOutput> {
        let (result, report) = &output.result;
        let bytes = (result.memory_bytes() + report.memory_bytes()) as u64;
        self.total_bytes += bytes;
        self.largest_bytes = self.largest_bytes.max(bytes);
        let further_bytes = self.total_bytes - self.largest_bytes;
        if further_bytes > FURTHER_RESULT_BYTES_MAX {
            let message = format!(
                "the results of `queries` are too large: expected at most {FURTHER_RESULT_BYTES_MAX} bytes besides the largest, found at least {further_bytes}: ask for fewer rows or attributes, or send the queries apart"
            );
            return Err(Error::new(ErrorKind::TooLarge, Code::TooLarge, message)
                .with_fact(Fact::Limit(FURTHER_RESULT_BYTES_MAX)));
        }
        Ok(output)
    }
}

/// Runs the subqueries of a request with bounded concurrency. Errors: as for a query. Cancel safe.
pub(super) async fn run(
    namespace: &Namespace,
    source: &Source,
    request: &QueryRequest,
    prepared: Vec<PreparedSubquery<'_>>,
) -> Result<SubqueryOutput<(Vec<SubqueryResult>, Vec<SearchReport>)>> {
    let outputs: Vec<ReportedOutput> = match <[PreparedSubquery<'_>; 1]>::try_from(prepared) {
        Ok([only_subquery]) => {
            vec![
                run_prepared(
                    namespace,
                    source,
                    (0, &request.subqueries[0]),
                    only_subquery,
                )
                .await?,
            ]
        }
        Err(all_subqueries) => {
            let subqueries = request.subqueries.iter().enumerate().zip(all_subqueries);
            let outputs: Vec<_> = subqueries
                .map(|(subquery, prepared)| run_prepared(namespace, source, subquery, prepared))
                .collect();
            let mut size = ResultSize::default();
            stream::iter(outputs)
                .buffered(SUBQUERY_CONCURRENCY)
                .map(|output| size.admit(output?))
                .try_collect()
                .await?
        }
    };
    let has_reports = request
        .subqueries
        .iter()
        .any(|subquery| matches!(subquery, Subquery::Search(_)));
    let first_stats = outputs.first().map(|output| output.stats);
    let words = first_stats
        .filter(|_| request.fused.is_semantic)
        .map(|stats| WordMatch {
            ideal_score: stats.ideal_score,
            n_full_matches: stats.n_full_matches,
        });
    let (mut results, mut reports) = (Vec::with_capacity(outputs.len()), Vec::new());
    let (mut stats, mut next_page) = (ScanStats::default(), None);
    for output in outputs {
        results.push(output.result.0);
        reports.extend(has_reports.then_some(output.result.1));
        stats.add(output.stats);
        // At most one cursor: only single-query requests are paginated.
        next_page = next_page.or(output.next);
    }
    if let Some(fuse) = &request.fuse {
        let lists = results.into_iter().map(SubqueryResult::into_rows).collect();
        let rows = fuse_lists(source, request, fuse, lists, words).await?;
        results = vec![SubqueryResult::Rows(rows)];
        reports = Vec::from_iter(SearchReport::combine(reports));
    }
    Ok(SubqueryOutput {
        result: (results, reports),
        next: next_page,
        stats,
    })
}

#[boxed]
async fn fuse_lists(
    source: &Source,
    request: &QueryRequest,
    fuse: &Fuse,
    lists: Vec<Vec<Row>>,
    words: Option<WordMatch>,
) -> Result<Vec<Row>> {
    let stage = request.fused_stage();
    let stage = stage
        .map(|query| RankingStage::bind(&query, &source.schema))
        .transpose()?;
    let mut fuse = fuse.clone();
    if stage.is_some() {
        (fuse.offset, fuse.limit) = (0, QUERY_LIMIT_MAX);
    }
    let rows = source
        .compute
        .run(move || query::fuse::fuse(lists, &fuse, words));
    match stage {
        Some(stage) => ranking::run_on_fused(source, &stage, rows.await?).await,
        None => rows.await,
    }
}

/// Runs the subquery with index `at`.
async fn run_prepared(
    namespace: &Namespace,
    source: &Source,
    (at, subquery): (usize, &Subquery),
    prepared: PreparedSubquery<'_>,
) -> Result<ReportedOutput> {
    match subquery {
        Subquery::Search(search) => {
            Box::pin(run_search(
                namespace,
                source,
                (at, subquery, search),
                prepared,
            ))
            .await
        }
        _ => Ok(run_explained(namespace, source, at, &prepared)
            .await?
            .map(|result| (result, SearchReport::default()))),
    }
}

async fn run_search<'a>(
    namespace: &Namespace,
    source: &Source,
    (at, subquery, search): (usize, &'a Subquery, &SearchQuery),
    prepared: PreparedSubquery<'a>,
) -> Result<ReportedOutput> {
    let prepared = search_box::bind_with_spellings(source, subquery, prepared);
    let (mut prepared, lookups) = Span::child("spell").scope(prepared).await?;
    let (facets, ideal_score) = (search.facets.as_deref(), lookups.ideal_score);
    let has_full_match = Arc::new(SetOnce::new());
    let as_typed = async {
        let source = Box::new(Source {
            has_full_match: Some(Arc::clone(&has_full_match)),
            ..source.clone()
        });
        let (output, counts) = run_with_facets(namespace, &source, at, &prepared, facets).await?;
        // Not every plan ranks by tiers.
        let _ = has_full_match.set(output.stats.n_full_matches > 0);
        Ok((output, counts))
    };
    // Beside the fetch of the rows, since it seldom changes them.
    let correct = async {
        if *has_full_match.wait().await {
            return Ok(None);
        }
        search_box::bind_with_rare_word_corrected(source, subquery, &prepared, lookups).await
    };
    let ((mut output, mut counts), corrected) = future::try_join(as_typed, correct).await?;
    if let Some(corrected) = corrected {
        prepared = corrected;
        (output, counts) = run_with_facets(namespace, source, at, &prepared, facets).await?;
    }
    output.stats.ideal_score = ideal_score;
    if let (Some(translation), SubqueryResult::Rows(rows)) = (&prepared.translation, &output.result)
        && translation.is_one_word()
    {
        output.stats.n_full_matches = rows.len();
    }
    let interpretation = prepared
        .translation
        .map(|translation| translation.interpretation);
    Ok(output.map(|result| {
        (
            result,
            SearchReport {
                interpretation,
                facets: counts,
            },
        )
    }))
}

#[boxed]
async fn run_with_facets(
    namespace: &Namespace,
    source: &Source,
    subquery_index: usize,
    prepared: &PreparedSubquery<'_>,
    facets: Option<&[Facet]>,
) -> Result<(SubqueryOutput<SubqueryResult>, Option<FacetCounts>)> {
    let output = run_explained(namespace, source, subquery_index, prepared);
    future::try_join(output, count_facets(source, facets, prepared)).await
}

async fn count_facets(
    source: &Source,
    facets: Option<&[Facet]>,
    prepared: &PreparedSubquery<'_>,
) -> Result<Option<FacetCounts>> {
    let (Some(facets), Some((total, by_value))) = (facets, prepared.facets.split_first()) else {
        return Ok(None);
    };
    // The total goes first, so that the others find the filter's matches cached.
    let total = root::aggregate(source, total).await?.result.count();
    let counts = facets.iter().zip(by_value).map(|(facet, plan)| async move {
        let (facet, groups) = (facet.clone(), root::aggregate(source, plan).await?.result);
        source
            .compute
            .run(move || facets::most_frequent(facet, groups))
            .await
    });
    let facets = stream::iter(counts.collect::<Vec<_>>())
        .buffered(FACET_CONCURRENCY)
        .try_collect()
        .await?;
    Ok(Some(FacetCounts { total, facets }))
}

async fn run_explained(
    namespace: &Namespace,
    source: &Source,
    subquery_index: usize,
    subquery: &PreparedSubquery<'_>,
) -> Result<SubqueryOutput<SubqueryResult>> {
    let explaining_source = source
        .work
        .is_some()
        .then(|| Box::new(source.clone().with_explanations(true)));
    let mut output = run_subquery(
        namespace,
        explaining_source.as_deref().unwrap_or(source),
        subquery,
    )
    .await?;
    if let Some(source) = explaining_source {
        for member in source.members() {
            explain::rows::complete(member, subquery_index, subquery, &mut output.result).await?;
        }
    }
    Ok(output)
}

async fn run_subquery(
    namespace: &Namespace,
    source: &Source,
    subquery: &PreparedSubquery<'_>,
) -> Result<SubqueryOutput<SubqueryResult>> {
    let bound = &subquery.bound;
    let span = Span::child("search");
    let began_us = namespace.shared.clock.monotonic_us();
    let now_ms = began_us / 1_000;
    namespace.searches.note(bound.ann_attribute(), now_ms);
    if source.schema.texts().next().is_some() {
        let text_attrs = bound.indexed_attributes().texts;
        namespace.searches.note(text_attrs, now_ms);
    }
    let output = match bound {
        BoundSubquery::Rows(bound) if subquery.stage.is_some() || source.name.is_some() => {
            let Subquery::Rows(query) = &*subquery.plain else {
                return Err(Error::internal("the subquery asks for no rows"));
            };
            let tiers = bound.tiers().map(|tiers| &tiers.unbound);
            let output = span.scope(ranking::run(source, query, tiers)).await?;
            output.map(SubqueryResult::Rows)
        }
        BoundSubquery::Rows(query) => {
            let mut output = span
                .scope(root::find_rows(source, subquery.row_query()?, query))
                .await?;
            if let (Some(_), Subquery::Rows(query)) = (&subquery.first_pass, &*subquery.plain) {
                output.result = span
                    .scope(score_candidates(source, query, &output.result))
                    .await?;
            } else if output.stats.is_approximate {
                sample_recall(namespace, source, query, &output.result);
            } else if query.is_late_interaction() {
                late_interaction::restore_distances(&mut output.result);
            }
            output.map(SubqueryResult::Rows)
        }
        BoundSubquery::Totals(plan) => span.scope(root::aggregate(source, plan)).await?,
        BoundSubquery::Recall(measurement) => {
            span.scope(recall::measure::run(source, measurement))
                .await?
        }
    };
    let kind = bound.kind();
    span.set_text("elacsym.kind", kind)
        .set_number("elacsym.segments", output.stats.segments_searched);
    let seconds = namespace.shared.clock.seconds_since(began_us);
    namespace
        .shared
        .metrics
        .query
        .observe(kind, seconds, output.stats.scanned_rows);
    Ok(output)
}

/// Ranks the candidates of a search by a list of vectors.
#[boxed]
async fn score_candidates(source: &Source, query: &Query, candidates: &[Row]) -> Result<Vec<Row>> {
    let query = late_interaction::second_pass(query, candidates);
    let bound = Arc::new(query::bind(&query, &source.schema)?);
    let mut rows = root::find_rows(source, &query, &bound).await?.result;
    late_interaction::restore_distances(&mut rows);
    Ok(rows)
}
