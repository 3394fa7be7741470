//! The query-level fields of a row's explanation.

use std::sync::Arc;

use crate::boxed;
use crate::error::Result;
use crate::filter::describe::{conditions, describe};
use crate::query::reply::{ComputedValue, Dist, Profile, Row, SubqueryResult};
use crate::query::request::{Aggregate, Compute, Query, RankBy, ScoreExpr, Subquery};
use crate::query::{self, BoundTotals};
use crate::read::aggregate::totals;
use crate::read::bind::PreparedSubquery;
use crate::read::search;
use crate::read::source::Source;
use crate::rows::raw;
use crate::types::filter::Filter;
use crate::types::{DocId, RowMap};

/// Conditions of a filter that an explanation lists.
const CONDITIONS_MAX: usize = 32;

/// Completes the explanations of a subquery's rows in one namespace. A filter takes a count query, and one with `OR` a read of the rows.
/// Errors: as for a query. Cancel safe.
#[boxed]
pub(in crate::read) async fn complete(
    source: &Source,
    subquery_index: usize,
    subquery: &PreparedSubquery<'_>,
    result: &mut SubqueryResult,
) -> Result<()> {
    let (Subquery::Rows(query), SubqueryResult::Rows(rows)) = (&*subquery.plain, result) else {
        return Ok(());
    };
    let is_own = |row: &&mut Row| row.namespace() == source.name.as_ref();
    let rows: Vec<&mut Row> = rows.iter_mut().filter(is_own).collect();
    let work = source
        .context
        .work
        .as_ref()
        // The codes and clusters that a search passes include those of hidden rows.
        .filter(|_| !source.is_restricted)
        .map(|work| *work.lock())
        .unwrap_or_default();
    let n_matching = match &query.filter {
        None => source.live_rows(),
        Some(filter) => {
            let count = BoundTotals::bind(&Aggregate::count(Some(filter.clone())), &source.schema)?;
            totals::run(source, &Arc::new(count)).await?.result.count()
        }
    };
    let conditions: Vec<_> = query
        .filter
        .iter()
        .flat_map(conditions)
        .take(CONDITIONS_MAX)
        .collect();
    let uncertain_conditions = conditions.iter().filter(|(_, is_implied)| !is_implied);
    let test_results = test_rows(
        source,
        &rows,
        uncertain_conditions
            .map(|(condition, _)| (*condition).clone())
            .collect(),
    )
    .await?;
    let metric = match &query.rank_by {
        RankBy::Vector { attribute, .. } => source.schema.metric_by_name(attribute),
        _ => None,
    };
    let profile = Arc::new(Profile {
        metric,
        filter: query.filter.as_ref().map(describe),
        conditions: conditions
            .iter()
            .map(|(condition, _)| describe(condition))
            .collect(),
        filtered_out: source.live_rows().saturating_sub(n_matching),
        candidates: if metric.is_some() && !source.is_restricted {
            work.distances().min(n_matching)
        } else {
            n_matching
        },
        work,
        ranking_stage: subquery.stage.as_ref().map(ToString::to_string),
    });
    for row in rows {
        let mut results = test_results.get(&row.id).into_iter().flatten();
        let is_satisfied: Vec<bool> = conditions
            .iter()
            .map(|(_, is_implied)| *is_implied || results.next() == Some(&true))
            .collect();
        for explained in &mut row.explained {
            (explained.query, explained.profile) = (subquery_index, Arc::clone(&profile));
            explained.satisfies.clone_from(&is_satisfied);
        }
    }
    Ok(())
}

/// Evaluates each condition on each row.
async fn test_rows(
    source: &Source,
    rows: &[&mut Row],
    conditions: Vec<Filter>,
) -> Result<RowMap<DocId, Vec<bool>>> {
    if rows.is_empty() || conditions.is_empty() {
        return Ok(RowMap::default());
    }
    let ids = rows.iter().map(|row| raw::of_id(&row.id)).collect();
    let by_id = Query {
        filter: Some(Filter::In {
            attribute: "id".to_owned(),
            values: ids,
            negated: false,
        }),
        ..Query::new(RankBy::Id, rows.len())
    };
    let is_free = |name: &String| {
        source.schema.get(name).is_none() && source.schema.nesting.get(name).is_none()
    };
    let names = (0..)
        .map(|condition_index: usize| format!("condition {condition_index}"))
        .filter(is_free);
    let compute = names
        .zip(conditions)
        .map(|(name, filter)| (name, Compute::Score(ScoreExpr::Filter(filter))))
        .collect();
    let bound = Arc::new(query::bind(&Query { compute, ..by_id }, &source.schema)?);
    let is_satisfied =
        |(_, value): &(Arc<str>, ComputedValue)| *value == ComputedValue::Dist(Dist::Score(1.0));
    let tested_rows = search::run(source, &bound).await?.result.into_iter();
    Ok(tested_rows
        .map(|row| (row.id, row.computed.iter().map(is_satisfied).collect()))
        .collect())
}
