//! The builder of aggregations.

use super::filter::Filter;
use super::read_options::{PageStart, ReadOptions};
use crate::error::{Error, Result};
use crate::query::request::{
    Aggregate, Consistency, Fold, GroupBy, Paging, Point, QueryRequest, Subquery,
};
use crate::types::limits::QUERY_LIMIT_MAX;

/// Starts an aggregation over all documents, for [`Namespace::aggregate`](super::Namespace::aggregate).
pub fn aggregate() -> Aggregation {
    Aggregation::default()
}

/// 1 to 8 aggregates, each under a label, over all matching documents or for each group of them. Missing values are skipped.
#[derive(Debug, Clone, Default)]
#[must_use]
pub struct Aggregation {
    folds: Vec<(String, Fold)>,
    groups: Vec<GroupBy>,
    filter: Option<Filter>,
    limit: Option<usize>,
    offset: usize,
    options: ReadOptions,
}

impl Aggregation {
    /// Adds the number of documents.
    pub fn count(self, label: &str) -> Self {
        self.with_fold(label, Fold::Count)
    }

    /// Adds the sum of a numeric attribute.
    pub fn sum(self, label: &str, attribute: &str) -> Self {
        self.with_fold(label, Fold::Sum(attribute.to_owned()))
    }

    /// Adds the mean of a numeric attribute.
    pub fn mean(self, label: &str, attribute: &str) -> Self {
        self.with_fold(label, Fold::Mean(attribute.to_owned()))
    }

    /// Adds the minimum of a numeric or datetime attribute.
    pub fn min(self, label: &str, attribute: &str) -> Self {
        self.with_fold(label, Fold::Least(attribute.to_owned()))
    }

    /// Adds the maximum of a numeric or datetime attribute.
    pub fn max(self, label: &str, attribute: &str) -> Self {
        self.with_fold(label, Fold::Greatest(attribute.to_owned()))
    }

    /// Adds an approximate percentile of a numeric attribute. The `fraction` is 0 to 1, such as 0.99.
    pub fn percentile(self, label: &str, attribute: &str, fraction: f64) -> Self {
        self.with_fold(label, Fold::Percentile(attribute.to_owned(), fraction))
    }

    /// Groups by the values of an attribute, within earlier groups. At most 8 times.
    pub fn group_by(self, attribute: &str) -> Self {
        self.with_group(attribute, false)
    }

    /// Groups by each distinct element of a list. At most once.
    pub fn group_by_each(self, attribute: &str) -> Self {
        self.with_group(attribute, true)
    }

    /// Restricts the aggregation to matching documents, in addition to earlier filters.
    pub fn filter(mut self, filter: Filter) -> Self {
        self.filter = self.filter.into_iter().chain([filter]).reduce(Filter::and);
        self
    }

    /// Sets the maximum number of groups: 1 to 10,000, which is the default.
    pub fn limit(mut self, limit: usize) -> Self {
        self.limit = Some(limit);
        self
    }

    /// Skips the first groups. Offset and limit add up to at most 10,000.
    pub fn offset(mut self, offset: usize) -> Self {
        self.offset = offset;
        self
    }

    /// Pages through the groups of one state: `None` for the first page, then the last
    /// [`Groups::next_cursor`](super::Groups::next_cursor).
    pub fn cursor(mut self, cursor: Option<&str>) -> Self {
        self.options.page_start = Some(PageStart::from(cursor));
        self
    }

    /// Reads an earlier state, like [`Query::as_of`](super::Query::as_of).
    pub fn as_of(mut self, point: impl Into<Point>) -> Self {
        self.options.as_of = Some(point.into());
        self
    }

    /// Sets the consistency level, by default strong.
    pub fn consistency(mut self, consistency: Consistency) -> Self {
        self.options.consistency = consistency;
        self
    }

    /// Builds the request, like [`Query::into_request`](super::Query::into_request).
    pub fn into_request(self) -> Result<QueryRequest> {
        if self.groups.is_empty() && self.limit.is_some() {
            return Err(Error::invalid("`limit` of an aggregation needs `group_by`"));
        }
        let default_limit = QUERY_LIMIT_MAX.saturating_sub(self.offset).max(1);
        let subquery = Subquery::Totals(Aggregate {
            folds: self.folds,
            groups: self.groups,
            offset: self.offset,
            limit: self.limit.unwrap_or(default_limit),
            paging: Paging::Off,
            filter: self.filter.map(Filter::into_tree).transpose()?,
        });
        self.options.apply(QueryRequest::new(vec![subquery]))
    }

    fn with_fold(mut self, label: &str, fold: Fold) -> Self {
        self.folds.push((label.to_owned(), fold));
        self
    }

    fn with_group(mut self, attribute: &str, is_per_element: bool) -> Self {
        self.groups.push(GroupBy {
            label: attribute.to_owned(),
            attribute: attribute.to_owned(),
            each: is_per_element,
        });
        self
    }
}
