//! Runs one bound subquery in two steps, so that a search box can look for a better spelling while the rows are fetched.

use std::sync::Arc;

use super::bind::{BoundSubquery, PreparedSubquery};
use super::output::SubqueryOutput;
use super::recall::sample::sample_recall;
use super::search::Ranking;
use super::shards::root;
use super::source::Source;
use super::{explain, ranking, recall};
use crate::boxed;
use crate::error::{Error, Result};
use crate::namespace::Namespace;
use crate::query::reply::{Row, SubqueryResult};
use crate::query::request::{Query, Subquery};
use crate::query::{self, late_interaction};
use crate::telemetry::Span;

/// A subquery after its first step.
pub(super) struct RankedSubquery<'a> {
    namespace: &'a Namespace,
    source: &'a Source,
    /// Takes the place of `source` if rows carry explanations, which count the work of this subquery alone.
    explaining_source: Option<Box<Source>>,
    /// The position in the request.
    position: usize,
    subquery: &'a PreparedSubquery<'a>,
    progress: Progress,
    span: Span,
    began_us: u64,
}

#[expect(
    clippy::large_enum_variant,
    reason = "the large variant is the usual one"
)]
enum Progress {
    Ranked(Ranking),
    /// Aggregates and measurements fetch no rows, and a ranking stage must fetch some to choose among them.
    Complete(SubqueryOutput<SubqueryResult>),
}

impl<'a> RankedSubquery<'a> {
    /// Runs the first step. Errors: as for a query. Cancel safe.
    pub(super) async fn rank(
        namespace: &'a Namespace,
        source: &'a Source,
        position: usize,
        subquery: &'a PreparedSubquery<'a>,
    ) -> Result<Self> {
        let span = Span::child("search");
        let began_us = namespace.shared.clock.monotonic_us();
        let now_ms = began_us / 1_000;
        namespace
            .searches
            .note(subquery.bound.ann_attribute(), now_ms);
        if source.schema.texts().next().is_some() {
            let text_attrs = subquery.bound.indexed_attributes().texts;
            namespace.searches.note(text_attrs, now_ms);
        }
        let explaining_source = source
            .context
            .explains_rows()
            .then(|| Box::new(source.clone().with_explanations(true)));
        let first_step = run_first_step(explaining_source.as_deref().unwrap_or(source), subquery);
        let progress = span.scope(first_step).await?;
        Ok(Self {
            namespace,
            source,
            explaining_source,
            position,
            subquery,
            progress,
            span,
            began_us,
        })
    }

    /// Whether a row has all words of the search box, and the subquery ranks by that.
    pub(super) fn has_full_match(&self) -> bool {
        let stats = match &self.progress {
            Progress::Ranked(ranking) => ranking.stats,
            Progress::Complete(output) => output.stats,
        };
        stats.n_full_matches > 0
    }

    /// Runs the second step. Errors: as for a query. Cancel safe.
    pub(super) async fn fetch(self) -> Result<SubqueryOutput<SubqueryResult>> {
        let source = self.explaining_source.as_deref().unwrap_or(self.source);
        let mut output = match self.progress {
            Progress::Ranked(ranking) => {
                let rows = fetch_rows(self.namespace, source, self.subquery, ranking);
                self.span.scope(rows).await?.map(SubqueryResult::Rows)
            }
            Progress::Complete(output) => output,
        };
        let kind = self.subquery.bound.kind();
        self.span
            .set_text("elacsym.kind", kind)
            .set_number("elacsym.segments", output.stats.segments_searched);
        drop(self.span);
        let shared = &self.namespace.shared;
        let seconds = shared.clock.seconds_since(self.began_us);
        shared
            .metrics
            .query
            .observe(kind, seconds, output.stats.scanned_rows);
        if source.context.explains_rows() {
            for member in source.members() {
                explain::rows::complete(member, self.position, self.subquery, &mut output.result)
                    .await?;
            }
        }
        Ok(output)
    }
}

async fn run_first_step(source: &Source, subquery: &PreparedSubquery<'_>) -> Result<Progress> {
    let output = match &subquery.bound {
        BoundSubquery::Rows(bound) if subquery.stage.is_none() && source.name.is_none() => {
            let ranking = root::rank(source, subquery.row_query()?, bound).await?;
            return Ok(Progress::Ranked(ranking));
        }
        BoundSubquery::Rows(bound) => {
            let Subquery::Rows(query) = &*subquery.plain else {
                return Err(Error::internal("the subquery asks for no rows"));
            };
            let tiers = bound.tiers().map(|tiers| &tiers.unbound);
            let output = ranking::run(source, query, tiers).await?;
            output.map(SubqueryResult::Rows)
        }
        BoundSubquery::Totals(plan) => root::aggregate(source, plan).await?,
        BoundSubquery::Recall(measurement) => recall::measure::run(source, measurement).await?,
    };
    Ok(Progress::Complete(output))
}

async fn fetch_rows(
    namespace: &Namespace,
    source: &Source,
    subquery: &PreparedSubquery<'_>,
    ranking: Ranking,
) -> Result<SubqueryOutput<Vec<Row>>> {
    let mut output = ranking.fetch_rows().await?;
    match (&subquery.bound, &*subquery.plain) {
        (_, Subquery::Rows(query)) if subquery.first_pass.is_some() => {
            output.result = score_candidates(source, query, &output.result).await?;
        }
        (BoundSubquery::Rows(query), _) if output.stats.is_approximate => {
            sample_recall(namespace, source, query, &output.result);
        }
        (BoundSubquery::Rows(query), _) if query.is_late_interaction() => {
            late_interaction::restore_distances(&mut output.result);
        }
        _ => {}
    }
    Ok(output)
}

/// Ranks the candidates of a search by a list of vectors.
#[boxed]
async fn score_candidates(source: &Source, query: &Query, candidates: &[Row]) -> Result<Vec<Row>> {
    let query = late_interaction::second_pass(query, candidates);
    let bound = Arc::new(query::bind(&query, &source.schema)?);
    let ranking = root::rank(source, &query, &bound).await?;
    let mut rows = ranking.fetch_rows().await?.result;
    late_interaction::restore_distances(&mut rows);
    Ok(rows)
}
