//! Executes the bound subqueries of a request, each with its search box, facets and explanations, and fuses their results.

use futures::future;
use futures::stream::{self, StreamExt, TryStreamExt};

use super::bind::PreparedSubquery;
use super::output::{ScanStats, SubqueryOutput};
use super::shards::root;
use super::source::Source;
use super::subquery::RankedSubquery;
use super::{ranking, search_box};
use crate::boxed;
use crate::error::{Code, Error, ErrorKind, Fact, Result};
use crate::namespace::Namespace;
use crate::query;
use crate::query::facets;
use crate::query::fuse::WordMatch;
use crate::query::reply::{FacetCounts, Row, SearchReport, SubqueryResult};
use crate::query::request::{Facet, Fuse, QueryRequest, SearchQuery, Subquery};
use crate::query::stage::RankingStage;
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
        .zip(request.fuse.as_ref())
        .map(|(stats, fuse)| WordMatch {
            ideal_score: stats.ideal_score,
            n_full_matches: stats.n_full_matches,
            step: request.fused.list_step(fuse.limit),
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
        .context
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
        _ => Ok(run_subquery(namespace, source, at, &prepared)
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
    let facets = search.facets.as_deref();
    let ideal_score = lookups.ideal_score;
    let as_typed = async {
        let ranked = RankedSubquery::rank(namespace, source, at, &prepared).await?;
        if ranked.has_full_match() {
            return Ok((ranked.fetch().await?, None));
        }
        // Beside the fetch of the rows, which saves round trips whenever they stay.
        let retry = search_box::bind_again(source, subquery, &prepared, lookups);
        future::try_join(ranked.fetch(), retry).await
    };
    let ((mut output, retry), mut counts) =
        future::try_join(as_typed, count_facets(source, facets, &prepared)).await?;
    if let Some(retry) = retry {
        prepared = retry.prepared;
        let rows = run_subquery(namespace, source, at, &prepared);
        if retry.has_strays {
            // Only the order of the matches changes.
            output = rows.await?;
            output.stats.n_full_matches = 0;
        } else {
            (output, counts) =
                future::try_join(rows, count_facets(source, facets, &prepared)).await?;
        }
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

async fn run_subquery(
    namespace: &Namespace,
    source: &Source,
    position: usize,
    prepared: &PreparedSubquery<'_>,
) -> Result<SubqueryOutput<SubqueryResult>> {
    let ranked = RankedSubquery::rank(namespace, source, position, prepared).await?;
    ranked.fetch().await
}

#[boxed]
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
            .context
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
