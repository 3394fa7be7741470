//! The rules of a query request that the server enforces while parsing. Binding to a schema checks the others.

use std::collections::BTreeSet;
use std::fmt::Display;
use std::ops::RangeInclusive;

use super::filter::check_size;
use crate::error::{Error, Result};
use crate::query::request::{
    Aggregate, Compute, Fold, FusedRanking, Point, QueryRequest, RankBy, ScoreExpr, SearchQuery,
    Subquery,
};
use crate::types::filter::Filter;
use crate::types::id::validate_name;
use crate::types::limits::{self, FUZZY_EDITS_MAX, SEARCH_FIELD_WEIGHTS, TARGET_RECALLS};
use crate::types::numbers;

const QUERY_LIMIT_RANGE: RangeInclusive<usize> = 1..=limits::QUERY_LIMIT_MAX;
const FRAGMENT_LIMIT_RANGE: RangeInclusive<usize> = 1..=limits::FRAGMENTS_MAX;

/// Checks a request that no builder has made.
pub(super) fn check_request(request: &QueryRequest) -> Result<()> {
    check_options(request)?;
    // Only the server checks the limits of these options, and admits a request to other namespaces.
    check_unset("other_namespaces", request.other_namespaces.is_empty())?;
    check_unset("fused", request.fused == FusedRanking::default())?;
    for subquery in &request.subqueries {
        subquery.filter().map_or(Ok(()), check_filter)?;
        let Subquery::Rows(query) = subquery.base() else {
            continue;
        };
        check_unset("refinement", query.refinement.is_none())?;
        subquery.scores().into_iter().try_for_each(check_score)?;
        for (_, compute) in &query.compute {
            if let Compute::Highlight { form, .. } = compute {
                check_range("fragments of a highlight", FRAGMENT_LIMIT_RANGE, form.limit)?;
            }
        }
    }
    Ok(())
}

fn check_unset(option: &str, is_unset: bool) -> Result<()> {
    if is_unset {
        return Ok(());
    }
    Err(Error::invalid(format!(
        "`{option}`: expected its default, since only a server takes this option"
    )))
}

/// Checks all of a request but its filters and scores, which the builders keep valid.
pub(super) fn check_options(request: &QueryRequest) -> Result<()> {
    check_points([&request.as_of, &request.since])?;
    if let Some(recall) = request.target_recall {
        check_range("`target_recall`", TARGET_RECALLS, recall)?;
    }
    // A feed binds its query under other limits.
    if let Some(query) = request.feed() {
        check_range("`limit`", QUERY_LIMIT_RANGE, query.limit)?;
    }
    for subquery in &request.subqueries {
        if let Subquery::Search(query) = subquery {
            check_search(query)?;
        }
        if let Subquery::Totals(aggregate) = subquery.base() {
            check_aggregate(aggregate)?;
        }
    }
    Ok(())
}

/// Checks the names of snapshots.
pub(super) fn check_points<const N: usize>(points: [&Option<Point>; N]) -> Result<()> {
    for point in points {
        if let Some(Point::Snapshot(name)) = point {
            validate_name("snapshot", name)?;
        }
    }
    Ok(())
}

/// Errors: `InvalidRequest` naming `subject` if the value is out of range, or not a number.
pub(super) fn check_range<T: PartialOrd + Display>(
    subject: &str,
    range: RangeInclusive<T>,
    value: T,
) -> Result<()> {
    numbers::in_range(range, value).map_err(|problem| invalid_error(subject, &problem))
}

fn invalid_error(subject: &str, problem: &str) -> Error {
    Error::invalid(format!("{subject}: {problem}"))
}

fn check_distinct<'a>(subject: &str, mut names: impl Iterator<Item = &'a String>) -> Result<()> {
    let mut seen_names = BTreeSet::new();
    match names.find(|name| !seen_names.insert(*name)) {
        Some(name) => Err(Error::invalid(format!("{subject}: `{name}` appears twice"))),
        None => Ok(()),
    }
}

fn check_search(query: &SearchQuery) -> Result<()> {
    match &query.base {
        Subquery::Recall(_) | Subquery::Search(_) => {
            return Err(Error::invalid(
                "a search box or facets need a query for rows or aggregates",
            ));
        }
        Subquery::Rows(rows)
            if query.search.is_some() && rows.rank_by == RankBy::Id && rows.paging.is_on() =>
        {
            return Err(Error::invalid(
                "`cursor` does not apply to a search box: page by relevance with `offset`",
            ));
        }
        Subquery::Rows(_) | Subquery::Totals(_) => {}
    }
    for field in query.search.iter().flat_map(|search| &search.fields) {
        check_range(
            "weight of a search field",
            SEARCH_FIELD_WEIGHTS,
            field.weight,
        )?;
    }
    let facets = query.facets.as_deref().unwrap_or_default();
    for facet in facets {
        check_range("limit of a facet", QUERY_LIMIT_RANGE, facet.limit)?;
    }
    check_distinct("`facets`", facets.iter().map(|facet| &facet.attribute))
}

fn check_aggregate(aggregate: &Aggregate) -> Result<()> {
    let Aggregate { folds, groups, .. } = aggregate;
    for (_, fold) in folds {
        if let Fold::Percentile(_, fraction) = fold {
            check_range(
                "fraction of a percentile",
                limits::PERCENTILE_FRACTIONS,
                *fraction,
            )?;
        }
    }
    let labels = folds.iter().map(|(label, _)| label);
    check_distinct(
        "labels",
        labels.chain(groups.iter().map(|group| &group.label)),
    )?;
    check_distinct("`group_by`", groups.iter().map(|group| &group.attribute))?;
    let n_lists = groups.iter().filter(|group| group.each).count();
    check_range("lists in `group_by`", 0..=limits::GROUP_LISTS_MAX, n_lists)?;
    if aggregate.offset > 0 && (groups.is_empty() || aggregate.paging.is_on()) {
        return Err(Error::invalid(
            "`offset` needs `group_by`, and cannot be combined with `cursor`",
        ));
    }
    Ok(())
}

fn check_filter(filter: &Filter) -> Result<()> {
    check_filter_node(filter, 1)?;
    check_size(filter)
}

fn check_filter_node(filter: &Filter, depth: usize) -> Result<()> {
    check_range("levels of a filter", 1..=limits::FILTER_DEPTH_MAX, depth)?;
    match filter {
        Filter::And(children) | Filter::Or(children) => children
            .iter()
            .try_for_each(|child| check_filter_node(child, depth + 1)),
        Filter::Not(child)
        | Filter::Json {
            test: crate::types::filter::JsonTest::Element(child),
            ..
        } => check_filter_node(child, depth + 1),
        Filter::Fuzzy { edits, .. } => edits
            .iter()
            .try_for_each(|&(min_chars, distance)| check_fuzzy_step(min_chars, distance)),
        _ => Ok(()),
    }
}

fn check_fuzzy_step(min_chars: usize, distance: u8) -> Result<()> {
    check_range("distance of a fuzzy match", 0..=FUZZY_EDITS_MAX, distance)?;
    // At least one trigram must survive the edits.
    let required_chars = 3 * (usize::from(distance) + 1);
    if min_chars < required_chars {
        return Err(Error::invalid(format!(
            "query length for a fuzzy distance of {distance}: expected at least {required_chars}, found {min_chars}"
        )));
    }
    Ok(())
}

fn check_score(score: &ScoreExpr) -> Result<()> {
    let n_clauses = check_clause(score, 1)?;
    check_range(
        "clauses of a score",
        1..=limits::RANK_CLAUSES_MAX,
        n_clauses,
    )
}

/// Returns the number of clauses, including this one.
fn check_clause(score: &ScoreExpr, depth: usize) -> Result<usize> {
    check_range("levels of a score", 1..=limits::RANK_DEPTH_MAX, depth)?;
    let children: &[ScoreExpr] = match score {
        ScoreExpr::Relevance => &[],
        ScoreExpr::Filter(filter) => {
            check_filter(filter)?;
            &[]
        }
        ScoreExpr::When { filter, clause } => {
            check_filter(filter)?;
            std::slice::from_ref(&**clause)
        }
        ScoreExpr::Sum(clauses) => clauses,
        ScoreExpr::Max { clauses, floor } => {
            check_not_negative("constant of `Max`", floor.unwrap_or(0.0))?;
            clauses
        }
        ScoreExpr::Product { weight, clause } => {
            check_not_negative("weight of `Product`", *weight)?;
            std::slice::from_ref(&**clause)
        }
        ScoreExpr::Saturate { clause, curve } | ScoreExpr::Decay { clause, curve } => {
            check_positive("`midpoint`", curve.midpoint)?;
            check_positive("`exponent`", curve.exponent)?;
            std::slice::from_ref(&**clause)
        }
        ScoreExpr::Sparse { .. }
        | ScoreExpr::Text { .. }
        | ScoreExpr::Terms { .. }
        | ScoreExpr::Attribute(_)
        | ScoreExpr::Dist { .. } => &[],
    };
    children
        .iter()
        .try_fold(1, |sum, child| Ok(sum + check_clause(child, depth + 1)?))
}

fn check_not_negative(subject: &str, value: f64) -> Result<()> {
    numbers::not_negative(value).map_err(|problem| invalid_error(subject, &problem))
}

fn check_positive(subject: &str, value: f64) -> Result<()> {
    numbers::positive(value).map_err(|problem| invalid_error(subject, &problem))
}
