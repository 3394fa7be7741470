//! The results of a query and of an aggregation, with all that comes beside the hits.

use std::sync::Arc;

use super::hit::Hit;
use super::read_options::cursor_text;
use crate::error::{Error, Result};
use crate::query::reply::{
    self, Coverage, FacetCounts, FacetValues, QueryResponse, SubqueryResult, Total,
};
use crate::query::request::{AsOf, QueryRequest};
use crate::query::search::Interpretation;
use crate::types::Value;

/// The whole result of a [`Query`](super::Query).
#[derive(Debug, Clone, PartialEq)]
#[non_exhaustive]
pub struct Page {
    /// The hits, best first.
    pub hits: Vec<Hit>,
    /// The number of all matches and the counts of each [`Query::facet`](super::Query::facet); `None` without facets.
    pub facets: Option<FacetCounts>,
    /// The meaning that a search box was given, with its corrected words.
    pub interpretation: Option<Interpretation>,
    /// The [`Query::cursor`](super::Query::cursor) of the next page; `None` on the last page or without pagination.
    pub next_cursor: Option<String>,
    /// The [`Query::since`](super::Query::since) that resumes after these changes; `None` if more pages follow.
    pub next_since: Option<AsOf>,
    /// The state that was read, and the cost.
    pub coverage: Coverage,
}

impl Page {
    pub(super) fn new(request: &QueryRequest, mut response: QueryResponse) -> Self {
        let rows = response.found.pop().map(SubqueryResult::into_rows);
        let report = response.reports.pop().unwrap_or_default();
        Self {
            hits: rows.into_iter().flatten().map(Hit).collect(),
            facets: report.facets,
            interpretation: report.interpretation,
            next_cursor: response.next.map(|cursor| cursor_text(&cursor, request)),
            next_since: response.next_since,
            coverage: response.coverage,
        }
    }

    /// Returns the counts of one facet.
    pub fn facet(&self, attribute: &str) -> Option<&FacetValues> {
        let facets = &self.facets.as_ref()?.facets;
        facets.iter().find(|facet| facet.attribute == attribute)
    }
}

/// The result of an [`Aggregation`](super::Aggregation).
#[derive(Debug, Clone, PartialEq)]
#[non_exhaustive]
pub struct Groups {
    /// The groups by ascending key. Without `group_by` there is exactly one.
    pub groups: Vec<Group>,
    /// The cursor of the next page; `None` on the last page or without pagination.
    pub next_cursor: Option<String>,
    /// The state that was read, and the cost.
    pub coverage: Coverage,
}

impl Groups {
    pub(super) fn new(request: &QueryRequest, mut response: QueryResponse) -> Result<Self> {
        let groups = match response.found.pop() {
            Some(SubqueryResult::Totals(totals)) => vec![Group {
                key: Vec::new(),
                totals,
            }],
            Some(SubqueryResult::Groups {
                keys,
                labels,
                groups,
            }) => {
                let label = |group: reply::Group| Group {
                    key: keys.iter().cloned().zip(group.key).collect(),
                    totals: labels.iter().cloned().zip(group.totals).collect(),
                };
                groups.into_iter().map(label).collect()
            }
            _ => return Err(Error::internal("an aggregation returned no aggregates")),
        };
        Ok(Self {
            groups,
            next_cursor: response.next.map(|cursor| cursor_text(&cursor, request)),
            coverage: response.coverage,
        })
    }
}

/// The aggregates of the documents that share a key.
#[derive(Debug, Clone, PartialEq)]
pub struct Group {
    key: Vec<(Arc<str>, Value)>,
    totals: Vec<(Arc<str>, Total)>,
}

impl Group {
    /// Returns the value of a `group_by` attribute, which is `Value::Null` for the documents without it.
    pub fn key(&self, attribute: &str) -> Option<&Value> {
        let key_entry = self.key.iter().find(|(name, _)| &**name == attribute);
        key_entry.map(|(_, value)| value)
    }

    /// Returns an aggregate of any type.
    pub fn get(&self, label: &str) -> Option<Total> {
        let total = self.totals.iter().find(|(name, _)| &**name == label);
        total.map(|(_, total)| *total)
    }

    /// Returns a count, or the sum, minimum or maximum of integers.
    pub fn int(&self, label: &str) -> Option<i128> {
        match self.get(label)? {
            Total::Integer(value) => Some(value),
            _ => None,
        }
    }

    /// Returns any numeric aggregate, rounded to a float.
    pub fn float(&self, label: &str) -> Option<f64> {
        match self.get(label)? {
            Total::Integer(value) => Some(value as f64),
            Total::Float(value) => Some(value),
            Total::Datetime(_) | Total::Missing => None,
        }
    }
}
