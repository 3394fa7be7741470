//! Reranking: the rows of all subqueries, ordered by a model's score for one of their texts.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use super::fuse::join;
use super::reply::{Dist, Row, SubqueryResult};
use super::request::{Include, QueryRequest, Subquery};
use crate::error::{Error, Result};
use crate::types::embedding::is_blank;
use crate::types::{AttributeType, NamespaceSchema, ScalarType, Value, limits};

/// A request to order the results of a query by a model.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Rerank {
    /// The name of the model.
    pub model: String,
    /// The text attribute that it scores.
    pub attribute: String,
    /// The text that it scores against.
    pub query: String,
    /// Maximum rows to return; `None` for all.
    pub limit: Option<usize>,
    /// Rows to skip first.
    pub offset: usize,
}

impl Rerank {
    /// The most rows that the subqueries can return together.
    fn max_candidates(request: &QueryRequest) -> usize {
        let limits = request
            .subqueries
            .iter()
            .map(|subquery| match subquery.base() {
                Subquery::Rows(query) => query.limit,
                _ => 0,
            });
        limits.fold(0, usize::saturating_add)
    }

    /// The most rows that the result can have.
    pub fn max_rows(&self, request: &QueryRequest) -> usize {
        Self::max_candidates(request).min(self.limit.unwrap_or(usize::MAX))
    }

    /// Checks that the rows of a request can be reranked. Errors: `InvalidRequest`.
    pub fn check(&self, request: &QueryRequest, schema: &NamespaceSchema) -> Result<()> {
        let invalid = |problem: &str| Err(Error::invalid(format!("`rerank_by`: {problem}")));
        let name = &self.attribute;
        if is_blank(&self.query) {
            return invalid("expected a text in `query`, found only white space");
        }
        let is_paged = request
            .subqueries
            .iter()
            .any(|subquery| subquery.paging().is_on());
        if is_paged || request.since.is_some() || request.fuse.is_some() {
            return invalid("a model cannot be combined with `cursor`, `since` or fusion");
        }
        let (n_candidates, max) = (Self::max_candidates(request), limits::QUERY_LIMIT_MAX);
        if n_candidates > max {
            return invalid(&format!(
                "expected at most {max} rows from all queries, found limits of {n_candidates}"
            ));
        }
        let kind = schema
            .get(name)
            .ok_or_else(|| super::attribute::not_found(name))?
            .kind;
        if kind != AttributeType::Scalar(ScalarType::String) {
            return invalid(&format!(
                "attribute `{name}`: expected string, found {kind}"
            ));
        }
        let is_listed =
            |paths: &[String]| paths.iter().any(|path| schema.nesting.covers(path, name));
        let mut computations = BTreeMap::new();
        for subquery in &request.subqueries {
            let Subquery::Rows(query) = subquery.base() else {
                return invalid("`aggregate_by` returns no rows");
            };
            let is_included = match &query.include {
                Include::Nothing => false,
                Include::Everything => true,
                Include::Only(paths) => is_listed(paths),
                Include::Except(paths) => !is_listed(paths),
            };
            if !is_included {
                return invalid(&format!(
                    "expected `{name}` in `include_attributes` of every query"
                ));
            }
            for (label, compute) in &query.compute {
                if *computations.entry(label).or_insert(compute) != compute {
                    return invalid(&format!(
                        "`compute_attributes`: expected one definition of `{label}` in all queries"
                    ));
                }
            }
        }
        Ok(())
    }

    /// Joins the rows of all results by id, in the order of their first appearance.
    pub fn candidates(results: Vec<SubqueryResult>) -> Vec<Row> {
        let (mut rows, mut positions) = (Vec::<Row>::new(), HashMap::new());
        for row in results.into_iter().flat_map(SubqueryResult::into_rows) {
            let position = *positions.entry(row.identity()).or_insert(rows.len());
            match rows.get_mut(position) {
                Some(first_row) => join(first_row, row),
                None => rows.push(row),
            }
        }
        rows
    }

    /// The text of a row that the model scores; `None` if it is missing or blank.
    pub fn text_of<'a>(&self, row: &'a Row) -> Option<&'a Arc<str>> {
        match row
            .attributes
            .iter()
            .find(|(name, _)| **name == *self.attribute)?
        {
            (_, Value::String(text)) if !is_blank(text) => Some(text),
            _ => None,
        }
    }

    /// Orders the candidates, highest score first, and cuts them. `scores` has one for each with a text; the others score 0.
    pub fn order(&self, candidates: Vec<Row>, scores: Vec<f64>) -> Vec<Row> {
        let mut scores = scores.into_iter();
        let with_score = |row: Row| {
            (
                self.text_of(&row)
                    .and_then(|_| scores.next())
                    .unwrap_or(0.0),
                row,
            )
        };
        let mut rows: Vec<(f64, Row)> = candidates.into_iter().map(with_score).collect();
        rows.sort_by(|(a, _), (b, _)| b.total_cmp(a));
        let page = rows
            .into_iter()
            .skip(self.offset)
            .take(self.limit.unwrap_or(usize::MAX));
        page.map(|(score, row)| Row {
            dist: Some(Dist::Score(score)),
            ..row
        })
        .collect()
    }
}
