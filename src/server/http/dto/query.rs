//! The body of a query request, with one query or several.

use std::sync::Arc;

use serde_json::{Map, Value};

use super::common::{BoolOr, VectorEncoding};
use super::fields::{Object, given};
use super::json::{invalid, parse_object};
use super::multi::parse_multi;
use super::options::QueryOptions;
use super::subquery::{CursorText, SingleQuery, reject_unknown};
use super::views::RowFormat;
use crate::error::Result;
use crate::query::cursor::Cursor;
use crate::query::reply::QueryResponse;
use crate::query::request::{Consistency, Paging, Point, QueryRequest};
use crate::runtime::Meter;

/// The body of a query.
#[derive(Debug, Clone, PartialEq)]
pub(in crate::http) struct QueryBody {
    /// The request for the engine.
    pub(in crate::http) asked: QueryRequest,
    /// The response format.
    pub(in crate::http) form: AnswerForm,
    /// Whether the namespace is evicted from the cache first.
    pub(in crate::http) disable_cache: bool,
    /// Whether a change feed goes on after its last page.
    pub(in crate::http) follows: bool,
}

/// The format of a query response.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(in crate::http) struct AnswerForm {
    /// The encoding of returned vectors.
    pub(in crate::http) encoding: VectorEncoding,
    /// Whether the request used `queries`, so that the response is a list of results.
    pub(in crate::http) is_multi: bool,
    /// The fingerprint that ties cursors to this query; `None` without pagination.
    pub(in crate::http) pages_of: Option<u64>,
    /// Whether nested attributes are returned under their paths.
    pub(in crate::http) is_flat: bool,
}

impl AnswerForm {
    pub(super) fn row_format(self, response: &QueryResponse) -> RowFormat<'_> {
        RowFormat {
            encoding: self.encoding,
            nesting: (!self.is_flat).then_some(&response.nesting),
        }
    }
}

/// Parses the body of a query.
///
/// Errors: `InvalidRequest` for invalid JSON, invalid values or unsupported features; `Malformed` for a wrong shape; the meter's
/// error if memory is short.
pub(in crate::http) fn parse_query(body: &[u8], meter: &Meter) -> Result<QueryBody> {
    query_of(&parse_object(body, meter)?)
}

/// Like [`parse_query`], for the fields of a body.
pub(super) fn query_of(entries: &Map<String, Value>) -> Result<QueryBody> {
    let (query, unknown) = SingleQuery::read_known("", entries)?;
    let options = &query.options;
    let consistency = options.consistency.get()?;
    let consistency = consistency.map_or(Consistency::Strong, |level| level.0);
    let allow_degraded = options.allow_degraded.get()?.unwrap_or(false);
    let is_multi = given(entries, "queries").is_some();
    let is_feed = query.is_feed() && !is_multi;
    let page = parse_paging(&query, is_feed)?;
    let as_of = parse_as_of(options, page.cursor.as_ref(), is_feed)?;
    let follows = query.follow.get()?.unwrap_or(false);
    if follows && (!is_feed || options.as_of.is_set()) {
        return Err(invalid(
            "follow",
            "needs a change feed: `since` without `rank_by` and `as_of`",
        ));
    }
    let (asks, fuse) = if is_multi {
        parse_multi(entries, consistency, allow_degraded)?
    } else {
        reject_unknown(unknown, entries)?;
        let subquery = query.to_subquery(consistency, allow_degraded, page.paging())?;
        (vec![subquery], None)
    };
    Ok(QueryBody {
        follows,
        disable_cache: query.disable_cache.get()?.unwrap_or(false),
        form: AnswerForm {
            encoding: options
                .vector_encoding
                .get()?
                .map_or(VectorEncoding::Float, |encoding| encoding.0),
            is_multi,
            pages_of: page.pages_of,
            is_flat: options.flatten.get()?.unwrap_or(false),
        },
        asked: QueryRequest {
            asks,
            fuse,
            explain: false,
            explain_rows: options.explain.get()?.unwrap_or(false),
            consistency,
            as_of,
            since: options.since.get()?.map(|since| since.0),
            allow_degraded,
            plan: options.plan.get()?.map(|plan| plan.0),
            target_recall: options.target_recall.get()?.map(|recall| recall.0),
            policy: None,
        },
    })
}

/// The parsed `cursor` field.
#[derive(Debug, Default)]
struct PageRequest {
    /// The requested page; `None` for the first page or without pagination.
    cursor: Option<Cursor>,
    /// The query's fingerprint, if paginating.
    pages_of: Option<u64>,
}

impl PageRequest {
    fn paging(&self) -> Paging {
        match (&self.cursor, self.pages_of) {
            (Some(cursor), _) => Paging::After(Arc::clone(&cursor.place)),
            (None, Some(_)) => Paging::First,
            (None, None) => Paging::Off,
        }
    }
}

/// Parses `cursor`; `true` or a string enables pagination.
fn parse_paging(query: &SingleQuery<'_>, is_feed: bool) -> Result<PageRequest> {
    let cursor = match query.cursor.get()? {
        None | Some(BoolOr::Bool(false)) if !is_feed => return Ok(PageRequest::default()),
        None | Some(BoolOr::Bool(_)) => None,
        Some(BoolOr::Value(CursorText(text))) => Some(text),
    };
    let pages_of = query.fingerprint();
    let cursor = cursor
        .map(|text| Cursor::parse(text, pages_of))
        .transpose()?;
    Ok(PageRequest {
        cursor,
        pages_of: Some(pages_of),
    })
}

/// Parses `as_of`; a cursor carries its own. Later pages of a feed repeat the whole first request.
fn parse_as_of(
    options: &QueryOptions<'_>,
    cursor: Option<&Cursor>,
    is_feed: bool,
) -> Result<Option<Point>> {
    match cursor {
        Some(_) if options.as_of.is_set() && !is_feed => Err(invalid(
            "as_of",
            "not expected with `cursor`, which already fixes the seq",
        )),
        Some(cursor) => Ok(Some(cursor.as_of().into())),
        None => Ok(options.as_of.get()?.map(|as_of| as_of.0)),
    }
}
