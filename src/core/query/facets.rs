//! Facets: the most frequent values of attributes among all matches of a query.

use std::cmp::Reverse;
use std::sync::Arc;

use super::BoundTotals;
use super::reply::{FacetValues, SubqueryResult, Total};
use super::request::{Aggregate, Facet, GroupBy, RankBy, ScoreExpr, Subquery};
use crate::error::{Error, Result};
use crate::types::filter::{Filter, TokenOp};
use crate::types::{AttributeType, NamespaceSchema, Value, limits};

/// Binds the aggregations behind the facets of `subquery`: the total, then one for each.
///
/// Errors: `InvalidRequest` for too many facets, an attribute that cannot be grouped by, or a ranking by sparse vector.
pub fn bind(
    facets: &[Facet],
    subquery: &Subquery,
    schema: &NamespaceSchema,
) -> Result<Vec<Arc<BoundTotals>>> {
    if facets.len() > limits::FACETS_MAX {
        return Err(Error::invalid(format!(
            "`facets`: expected at most {}, found {}",
            limits::FACETS_MAX,
            facets.len()
        )));
    }
    let score_filter = match subquery {
        Subquery::Rows(query) => match &query.rank_by {
            RankBy::Score(score) => Some(matches(score)?),
            _ => None,
        },
        _ => None,
    };
    let count = Aggregate::count(Filter::both(subquery.filter().cloned(), score_filter));
    let mut bound = vec![Arc::new(BoundTotals::bind(&count, schema)?)];
    for Facet { attribute, .. } in facets {
        let kind = schema.get(attribute).map(|attribute| attribute.kind);
        let is_list = matches!(
            kind,
            Some(AttributeType::Array(_) | AttributeType::ArrayUnknown)
        );
        let groups = vec![GroupBy {
            label: attribute.clone(),
            attribute: attribute.clone(),
            each: is_list,
        }];
        let totals = BoundTotals::bind(
            &Aggregate {
                groups,
                ..count.clone()
            },
            schema,
        )
        .map_err(|error| error.within("`facets`"))?;
        // Two more: the group of missing values, and one that reveals an overflow.
        bound.push(Arc::new(totals.with_limit(limits::FACET_VALUES_MAX + 2)));
    }
    Ok(bound)
}

/// The filter for the rows that a score finds.
fn matches(score: &ScoreExpr) -> Result<Filter> {
    let op = TokenOp::Any;
    Ok(match score {
        ScoreExpr::Filter(filter) => filter.clone(),
        ScoreExpr::Text {
            attribute,
            query,
            last_as_prefix,
        } => Filter::Tokens {
            attribute: attribute.clone(),
            op,
            value: query.clone(),
            last_as_prefix: *last_as_prefix,
        },
        ScoreExpr::Terms { attribute, terms } => Filter::Terms {
            attribute: attribute.clone(),
            op,
            terms: terms.clone(),
            slop: 0,
        },
        ScoreExpr::When { filter, clause } => Filter::And(vec![filter.clone(), matches(clause)?]),
        ScoreExpr::Attribute(_) | ScoreExpr::Relevance | ScoreExpr::Dist { .. } => {
            Filter::And(Vec::new())
        }
        ScoreExpr::Sum(clauses) | ScoreExpr::Max { clauses, .. } => {
            Filter::Or(clauses.iter().map(matches).collect::<Result<_>>()?)
        }
        ScoreExpr::Product { weight, clause } if *weight == 0.0 && !clause.reads_values() => {
            Filter::Or(Vec::new())
        }
        ScoreExpr::Product { clause, .. }
        | ScoreExpr::Saturate { clause, .. }
        | ScoreExpr::Decay { clause, .. } => matches(clause)?,
        ScoreExpr::Sparse { .. } => {
            return Err(Error::invalid(
                "`facets` cannot count the matches of `SparseKNN`: use `aggregate_by`",
            ));
        }
    })
}

/// Selects the values of a facet from the groups of its aggregation.
pub fn most_frequent(facet: Facet, result: SubqueryResult) -> FacetValues {
    let (mut values, mut missing) = (Vec::new(), 0);
    if let SubqueryResult::Groups { groups, .. } = result {
        for mut group in groups {
            match (
                group.key.pop(),
                group.totals.first().map_or(0, Total::count),
            ) {
                (None | Some(Value::Null), count) => missing = count,
                (Some(value), count) => values.push((value, count)),
            }
        }
    }
    let n_distinct = (values.len() <= limits::FACET_VALUES_MAX).then_some(values.len() as u64);
    // The sort is stable, and the groups are ascending.
    values.sort_by_key(|(_, count)| Reverse(*count));
    values.truncate(facet.limit);
    values.shrink_to_fit();
    FacetValues {
        attribute: facet.attribute,
        values,
        missing,
        distinct: n_distinct,
    }
}
