//! The options that queries and aggregations share: the state that they read, and the page.

use xxhash_rust::xxh3::xxh3_64;

use super::validate;
use crate::engine::parse_datetime;
use crate::error::{Error, Result};
use crate::query::cursor::Cursor;
use crate::query::request::{Consistency, Paging, Point, QueryRequest, Subquery};

/// The state that a snapshot names.
pub fn at_snapshot(name: &str) -> Point {
    Point::Snapshot(name.into())
}

/// The state at a time in ISO 8601 format, such as `2026-03-01T12:00:00Z`. Errors: `InvalidRequest`.
pub fn at_time(time: &str) -> Result<Point> {
    parse_datetime(time.trim()).map(Point::Time).ok_or_else(|| {
        let excerpt: String = time.chars().take(64).collect();
        Error::invalid(format!(
            "expected a time such as 2026-03-01T12:00:00Z, found `{excerpt}`"
        ))
    })
}

/// The start of a requested page.
#[derive(Debug, Clone)]
pub(super) enum PageStart {
    First,
    Cursor(String),
}

impl From<Option<&str>> for PageStart {
    fn from(cursor: Option<&str>) -> Self {
        cursor.map_or(Self::First, |text| Self::Cursor(text.to_owned()))
    }
}

/// The options of a whole request.
#[derive(Debug, Clone, Default)]
pub(super) struct ReadOptions {
    pub(super) consistency: Consistency,
    pub(super) as_of: Option<Point>,
    pub(super) since: Option<Point>,
    /// `None` without pagination.
    pub(super) page_start: Option<PageStart>,
    pub(super) target_recall: Option<f64>,
}

impl ReadOptions {
    /// Whether an option is set that a subquery cannot have for itself.
    pub(super) fn has_request_option(&self) -> bool {
        self.as_of.is_some()
            || self.since.is_some()
            || self.page_start.is_some()
            || self.target_recall.is_some()
    }

    /// Completes and validates a request. A cursor replaces `as_of`, as it names the state of the first page.
    pub(super) fn apply(self, mut request: QueryRequest) -> Result<QueryRequest> {
        request.consistency = self.consistency;
        request.as_of = self.as_of;
        request.since = self.since;
        request.target_recall = self.target_recall;
        let paging = match self.page_start {
            None if request.feed().is_none() => Paging::Off,
            None | Some(PageStart::First) => Paging::First,
            Some(PageStart::Cursor(text)) => {
                let cursor = Cursor::parse(&text, fingerprint(&request))?;
                request.as_of = Some(cursor.as_of().into());
                Paging::After(cursor.place)
            }
        };
        for subquery in &mut request.subqueries {
            set_paging(subquery, paging.clone());
        }
        validate::check_options(&request)?;
        Ok(request)
    }
}

/// Encodes a cursor so that only the same query accepts it.
pub(super) fn cursor_text(cursor: &Cursor, request: &QueryRequest) -> String {
    cursor.to_text(fingerprint(request))
}

fn set_paging(subquery: &mut Subquery, paging: Paging) {
    match subquery {
        Subquery::Rows(query) => query.paging = paging,
        Subquery::Totals(aggregate) => aggregate.paging = paging,
        Subquery::Search(search) => set_paging(&mut search.base, paging),
        Subquery::Recall(_) => {}
    }
}

/// Hashes what determines the rows and their order. The `Debug` form is the same in every process; if a release changes it,
/// older cursors are refused.
fn fingerprint(request: &QueryRequest) -> u64 {
    let mut text = format!("{:?}", request.since);
    for subquery in &request.subqueries {
        let search = match subquery {
            Subquery::Search(query) => query.search.as_ref(),
            _ => None,
        };
        let order = match subquery.base() {
            Subquery::Rows(query) => format!("{:?}", query.rank_by),
            Subquery::Totals(aggregate) => format!("{:?}", (&aggregate.folds, &aggregate.groups)),
            Subquery::Recall(_) | Subquery::Search(_) => String::new(),
        };
        text.push_str(&format!("{:?}", (order, search, subquery.filter())));
    }
    xxh3_64(text.as_bytes())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::query::request::{OrderKey, Query, RankBy};
    use crate::types::filter::Filter;

    #[test]
    fn cursor_fingerprint_matches_its_golden_value() {
        let newest = OrderKey {
            attribute: "year".to_owned(),
            descending: true,
        };
        let query = Query {
            filter: Some(Filter::Present {
                attribute: "year".to_owned(),
            }),
            ..Query::new(RankBy::Order(vec![newest]), 3)
        };
        assert_eq!(
            fingerprint(&QueryRequest::from(query)),
            0xfdd2_d1fb_8ab5_75b3
        );
    }
}
