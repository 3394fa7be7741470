//! The body of a query request, with one query or several.

use std::sync::Arc;

use serde_json::{Map, Value};

use super::multi::{Combination, parse_multi};
use super::options::QueryOptions;
use super::subquery::{CursorText, SingleQuery, reject_unknown};
use super::views::RowFormat;
use crate::error::Result;
use crate::query::cursor::Cursor;
use crate::query::reply::QueryResponse;
use crate::query::request::{Consistency, Paging, Point, QueryRequest};
use crate::query::rerank::Rerank;
use crate::runtime::Meter;
use crate::wire::json::common::{BoolOr, VectorEncoding};
use crate::wire::json::fields::{Object, non_null};
use crate::wire::json::reader::{invalid, parse_object};

/// The body of a query.
#[derive(Debug, Clone, PartialEq)]
pub struct QueryBody {
    /// The request for the engine.
    pub request: QueryRequest,
    /// The model that orders its rows, if any.
    pub rerank: Option<Rerank>,
    /// The response format.
    pub format: ResponseFormat,
    /// Whether the namespace is evicted from the cache first.
    pub disable_cache: bool,
    /// Whether a change feed goes on after its last page.
    pub follows: bool,
}

/// The format of a query response.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct ResponseFormat {
    /// The encoding of returned vectors.
    pub encoding: VectorEncoding,
    /// Whether the request used `queries`, so that the response is a list of results.
    pub is_multi: bool,
    /// The fingerprint that ties cursors to this query; `None` without pagination.
    pub cursor_fingerprint: Option<u64>,
    /// Whether nested attributes are returned under their paths.
    pub is_flat: bool,
}

impl ResponseFormat {
    pub fn row_format(self, response: &QueryResponse) -> RowFormat<'_> {
        RowFormat {
            base64_elements: (self.encoding == VectorEncoding::Base64)
                .then_some(&response.vector_elements),
            nesting: (!self.is_flat).then_some(&response.nesting),
        }
    }
}

/// Parses the body of a query.
///
/// Errors: `InvalidRequest` for invalid JSON, invalid values or unsupported features; `Malformed` for a wrong shape; the meter's
/// error if memory is short.
pub fn parse_query(body: &[u8], meter: &Meter) -> Result<QueryBody> {
    parse_query_fields(&parse_object(body, meter)?)
}

/// Like [`parse_query`], for the fields of a body.
pub fn parse_query_fields(entries: &Map<String, Value>) -> Result<QueryBody> {
    let (query, unknown_fields) = SingleQuery::read_known("", entries)?;
    let options = &query.options;
    let consistency = options.consistency.get()?;
    let consistency = consistency.map_or(Consistency::Strong, |level| level.0);
    let allow_degraded = options.allow_degraded.get()?.unwrap_or(false);
    let is_multi = non_null(entries, "queries").is_some();
    let is_feed = query.is_feed() && !is_multi;
    let page = parse_paging(&query, is_feed)?;
    let as_of = parse_as_of(options, page.cursor.as_ref(), is_feed)?;
    let follows = query.follow.get()?.unwrap_or(false);
    if follows && (!is_feed || options.as_of.is_given()) {
        return Err(invalid(
            "follow",
            "needs a change feed: `since` without `rank_by` and `as_of`",
        ));
    }
    let (subqueries, combination) = if is_multi {
        parse_multi(entries, consistency, allow_degraded)?
    } else {
        reject_unknown(unknown_fields, entries)?;
        let rerank = match query.rerank_by.raw() {
            Some(Value::Bool(false)) => None,
            _ => query.rerank_by.get()?.map(|rerank| rerank.0),
        };
        let subquery = query.to_subquery(consistency, allow_degraded, page.paging())?;
        (
            vec![subquery],
            Combination {
                rerank,
                ..Combination::default()
            },
        )
    };
    let Combination {
        fuse,
        fused,
        rerank,
    } = combination;
    if follows && rerank.is_some() {
        return Err(invalid("follow", "not expected with `rerank_by`"));
    }
    Ok(QueryBody {
        rerank,
        follows,
        disable_cache: query.disable_cache.get()?.unwrap_or(false),
        format: ResponseFormat {
            encoding: options
                .vector_encoding
                .get()?
                .map_or(VectorEncoding::Float, |encoding| encoding.0),
            is_multi,
            cursor_fingerprint: page.cursor_fingerprint,
            is_flat: options.flatten.get()?.unwrap_or(false),
        },
        request: QueryRequest {
            subqueries,
            fuse,
            fused,
            other_namespaces: options
                .namespaces
                .get()?
                .map_or_else(Vec::new, |names| names.0),
            explain: false,
            explain_rows: options.explain.get()?.unwrap_or(false),
            consistency,
            as_of,
            since: options.since.get()?.map(|point| point.0),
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
    cursor_fingerprint: Option<u64>,
}

impl PageRequest {
    fn paging(&self) -> Paging {
        match (&self.cursor, self.cursor_fingerprint) {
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
    let cursor_fingerprint = query.fingerprint();
    let cursor = cursor
        .map(|text| Cursor::parse(text, cursor_fingerprint))
        .transpose()?;
    Ok(PageRequest {
        cursor,
        cursor_fingerprint: Some(cursor_fingerprint),
    })
}

/// Parses `as_of`; a cursor carries its own. Later pages of a feed repeat the whole first request.
fn parse_as_of(
    options: &QueryOptions<'_>,
    cursor: Option<&Cursor>,
    is_feed: bool,
) -> Result<Option<Point>> {
    match cursor {
        Some(_) if options.as_of.is_given() && !is_feed => Err(invalid(
            "as_of",
            "not expected with `cursor`, which already fixes the seq",
        )),
        Some(cursor) => Ok(Some(cursor.as_of().into())),
        None => Ok(options.as_of.get()?.map(|as_of| as_of.0)),
    }
}
