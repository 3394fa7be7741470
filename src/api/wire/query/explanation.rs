//! The explanation of a row's rank.

use serde::Serialize;

use super::distance::DistView;
use crate::query::reply::{Dist, Explanation};
use crate::types::DistanceMetric;

/// A query's contribution to a row.
#[derive(Serialize)]
#[cfg_attr(
    feature = "schema",
    derive(schemars::JsonSchema),
    schemars(rename = "Explanation")
)]
pub struct ExplanationView<'a> {
    /// The index of the query in `queries`.
    query: usize,
    /// The row's rank in that query's search, from 1.
    rank: usize,
    /// The row's `$dist` in that search.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schemars(with = "Option<f64>"))]
    dist: Option<DistView>,
    /// The score before any fusion; higher is better. Null in a sort.
    raw_score: Option<f64>,
    /// `Cosine`, `Euclidean` or `DotProduct`; null unless the query ranks by a vector.
    distance_metric: Option<&'static str>,
    /// The query's terms that the row contains.
    terms: &'a [Box<str>],
    /// Rows that the filter excluded.
    filtered_out: u64,
    /// Always true: filters apply before ranking.
    filter_passed: bool,
    /// Null without a filter.
    filter_details: Option<FilterDetails<'a>>,
    graph_stats: GraphStats,
    /// The steps that led from the search to the result, if there were any.
    #[serde(skip_serializing_if = "Option::is_none")]
    ranking_stage: Option<&'a str>,
    /// All of this in one sentence.
    explanation_text: String,
}

#[derive(Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
struct FilterDetails<'a> {
    /// The filter, abridged.
    filter_expr: &'a str,
    /// The conditions that the row satisfies, among the first 32.
    matched_conditions: Vec<&'a str>,
    /// The others, which an `OR` made unnecessary.
    failed_conditions: Vec<&'a str>,
    /// Always true.
    passed: bool,
}

/// The work of a vector search; zero for other rankings.
#[derive(Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
struct GraphStats {
    /// Codes scanned and vectors compared.
    distance_calculations: u64,
    /// Clusters probed and codes scanned.
    nodes_visited: u64,
    clusters_probed: u64,
    codes_scanned: u64,
    vectors_compared: u64,
}

/// Converts a distance to a score, for which higher is better.
pub(crate) fn to_score(dist: Dist, metric: Option<DistanceMetric>) -> f64 {
    match (dist, metric) {
        (Dist::Score(score), _) => score,
        (Dist::Distance(distance), Some(DistanceMetric::Cosine)) => 1.0 - distance,
        (Dist::Distance(distance), Some(DistanceMetric::EuclideanSquared)) => {
            1.0 / (1.0 + distance.max(0.0).sqrt())
        }
        (Dist::Distance(distance), _) => -distance,
    }
}

impl<'a> ExplanationView<'a> {
    pub fn new(explanation: &'a Explanation) -> Self {
        let (profile, work) = (&*explanation.profile, explanation.profile.work);
        let conditions = |is_satisfied: bool| {
            let outcomes = profile.conditions.iter().zip(&explanation.satisfies);
            outcomes
                .filter(|(_, is_true)| **is_true == is_satisfied)
                .map(|(text, _)| &**text)
                .collect()
        };
        let raw_score = explanation.dist.map(|dist| to_score(dist, profile.metric));
        let distance_metric = profile.metric.map(|metric| match metric {
            DistanceMetric::Cosine => "Cosine",
            DistanceMetric::EuclideanSquared => "Euclidean",
            DistanceMetric::DotProduct => "DotProduct",
            DistanceMetric::Manhattan => "Manhattan",
        });
        let score_phrase = match raw_score {
            Some(score) => format!(
                "with score {score:.4} ({})",
                distance_metric.unwrap_or("relevance")
            ),
            None => "in sort order".to_owned(),
        };
        let filter = if profile.filter.is_some() {
            "passed the filter"
        } else {
            "no filter applied"
        };
        Self {
            query: explanation.query,
            rank: explanation.rank,
            dist: explanation.dist.map(DistView),
            raw_score,
            distance_metric,
            terms: &explanation.terms,
            filtered_out: profile.filtered_out,
            filter_passed: true,
            filter_details: profile.filter.as_deref().map(|filter_expr| FilterDetails {
                filter_expr,
                matched_conditions: conditions(true),
                failed_conditions: conditions(false),
                passed: true,
            }),
            graph_stats: GraphStats {
                distance_calculations: work.distances(),
                nodes_visited: work.nodes(),
                clusters_probed: work.clusters,
                codes_scanned: work.codes,
                vectors_compared: work.vectors,
            },
            ranking_stage: profile.ranking_stage.as_deref(),
            explanation_text: format!(
                "Ranked #{} {score_phrase}, {filter}, {} candidates evaluated.",
                explanation.rank, profile.candidates
            ),
        }
    }
}
