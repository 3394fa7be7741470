//! Multi-query requests: `queries` and the fusion of their results.

use serde_json::{Map, Value};

use super::fields::{Field, Shape, field, is_known, required};
use super::json::{
    clip, invalid, malformed, unknown_field, unknown_variant, unsupported, wrong_type,
};
use super::query::{given, parse_ask, parse_limit, unsigned};
use super::shared::{self, TARGET_RECALL};
use crate::error::{Error, Result};
use crate::query::request::{Consistency, Fuse, FuseBy, Paging, RankBy, Subquery};
use crate::types::limits;

const QUERIES: &str = "queries";
const RERANK: &str = "rerank_by";
const FUSION: &str = "fusion";

/// The top-level fields of a multi-query request.
pub(in crate::http) const FIELDS: [Field; 12] = [
    required(
        QUERIES,
        Shape::List(&Shape::Named("Query")),
        "1 to 16 queries of one state.",
    ),
    field(
        RERANK,
        Shape::List(&Shape::Any),
        "[\"RRF\"] or [\"RRF\", {\"rank_constant\": 60, \"weights\": [...]}]: makes the rows of all queries one list.",
    ),
    field(
        FUSION,
        Shape::Map(&Shape::Number),
        "{\"alpha\": 0.7}: makes the rows of two queries one list by their scores; alpha weighs those of the first.",
    ),
    field("limit", Shape::Named("Limit"), "Most rows of that list."),
    field("offset", Shape::Count, "Rows of that list to skip."),
    shared::EXPLAIN,
    shared::CONSISTENCY,
    shared::AS_OF,
    shared::ENCODING,
    shared::DEGRADED,
    shared::PLAN,
    shared::RECALL,
];

/// The default RRF constant, added to each rank.
const RANK_CONSTANT: f64 = 60.0;

/// Parses the subqueries in `queries`, which share `consistency` and `allow_degraded`.
///
/// Errors: as for a single query; `InvalidRequest` for no subqueries, too many, or fields at the wrong level.
pub(super) fn parse_multi(
    fields: &Map<String, Value>,
    queries: &Value,
    consistency: Consistency,
    allow_degraded: bool,
) -> Result<(Vec<Subquery>, Option<Fuse>)> {
    let no_pages = || invalid("cursor", format!("not expected with `{QUERIES}`"));
    if given(fields, "cursor").is_some() {
        return Err(no_pages());
    }
    for (name, value) in fields {
        if !is_known(&FIELDS, name) && !value.is_null() {
            let message = format!("`{}` belongs inside each query of `{QUERIES}`", clip(name));
            return Err(Error::invalid(message));
        }
    }
    let Value::Array(queries) = queries else {
        return Err(wrong_type(QUERIES, queries, "a sequence"));
    };
    if !(1..=limits::SUBQUERIES_MAX).contains(&queries.len()) {
        let (most, found) = (limits::SUBQUERIES_MAX, queries.len());
        return Err(invalid(
            QUERIES,
            format!("expected 1 to {most}, found {found}"),
        ));
    }
    let mut asks = Vec::with_capacity(queries.len());
    for (at, query) in queries.iter().enumerate() {
        let path = format!("{QUERIES}[{at}]");
        let Value::Object(query) = query else {
            return Err(wrong_type(&path, query, "a map"));
        };
        for name in [
            "consistency",
            "as_of",
            "vector_encoding",
            "allow_degraded",
            "plan",
            TARGET_RECALL,
            "explain",
            QUERIES,
            RERANK,
            FUSION,
        ] {
            if given(query, name).is_some() {
                let message = format!("`{name}` belongs next to `{QUERIES}`, not inside a query");
                return Err(invalid(&path, message));
            }
        }
        if given(query, "cursor").is_some() {
            return Err(no_pages().within(&path));
        }
        let ask = parse_ask(query, consistency, allow_degraded, Paging::Off);
        asks.push(ask.map_err(|error| error.within(&path))?);
    }
    let fuse = parse_fuse(fields, &asks)?;
    Ok((asks, fuse))
}

fn parse_fuse(fields: &Map<String, Value>, asks: &[Subquery]) -> Result<Option<Fuse>> {
    let limit = match given(fields, "limit") {
        None => None,
        Some(Value::Object(parts)) => {
            if let Some(name) = parts.keys().find(|name| *name != "total") {
                return Err(unknown_field(name, &["total"]));
            }
            let total = parts
                .get("total")
                .ok_or_else(|| malformed("limit", "missing field `total`"))?;
            Some(parse_limit("limit.total", total)?)
        }
        Some(value) => Some(parse_limit("limit", value)?),
    };
    let offset = match given(fields, "offset") {
        None => None,
        Some(value) => Some(unsigned("offset", value)?),
    };
    let fusion = given(fields, FUSION);
    let by = match (given(fields, RERANK), fusion) {
        (Some(_), Some(_)) => {
            let message = format!("`{RERANK}` and `{FUSION}`: expected one of them");
            return Err(Error::invalid(message));
        }
        (Some(rerank), None) => Some(parse_ranks(rerank, asks.len())?),
        (None, Some(fusion)) => Some(parse_alpha(fusion, asks)?),
        (None, None) => None,
    };
    let Some((by, weights)) = by else {
        return match (limit, offset) {
            (None, None) => Ok(None),
            _ => Err(Error::invalid(format!(
                "`limit` and `offset` next to `{QUERIES}` need `{RERANK}` or `{FUSION}`"
            ))),
        };
    };
    let rows = asks.iter().map(|ask| match ask {
        Subquery::Rows(query) => query.limit,
        Subquery::Totals(_) | Subquery::Recall(_) => 0,
    });
    let largest = rows.max().unwrap_or(0);
    // The limit is at most 10,000; fusion rejects an excessive offset.
    Ok(Some(Fuse {
        by,
        weights,
        limit: limit.map_or(largest, |limit| limit as usize),
        offset: usize::try_from(offset.unwrap_or(0)).unwrap_or(usize::MAX),
    }))
}

/// Parses rank fusion: the constant and a weight per query.
fn parse_ranks(rerank: &Value, n_queries: usize) -> Result<(FuseBy, Vec<f64>)> {
    let options = match rerank {
        Value::Array(parts) => match parts.as_slice() {
            [Value::String(name)] if name == "RRF" => None,
            [Value::String(name), Value::Object(options)] if name == "RRF" => Some(options),
            [Value::String(name), ..] if name != "RRF" => {
                return Err(unknown_variant(RERANK, name, &["RRF"]));
            }
            _ => {
                return Err(malformed(
                    RERANK,
                    "unknown form: expected [\"RRF\"] or [\"RRF\", options]",
                ));
            }
        },
        Value::Object(_) => return Err(unsupported(format!("`{RERANK}` by a model"))),
        other => return Err(wrong_type(RERANK, other, "a sequence")),
    };
    let (constant, weights) = parse_options(options, n_queries)?;
    Ok((FuseBy::Ranks { constant }, weights))
}

/// Parses score fusion of two queries.
fn parse_alpha(fusion: &Value, asks: &[Subquery]) -> Result<(FuseBy, Vec<f64>)> {
    let Value::Object(options) = fusion else {
        return Err(wrong_type(FUSION, fusion, "a map"));
    };
    if let Some(other) = options.keys().find(|name| *name != "alpha") {
        return Err(unknown_field(other, &["alpha"]));
    }
    let at = "fusion.alpha";
    let alpha = given(options, "alpha");
    let alpha = alpha.ok_or_else(|| malformed(FUSION, "missing field `alpha`"))?;
    let number = alpha.as_f64();
    let number = number.ok_or_else(|| wrong_type(at, alpha, "a number"))?;
    if !(0.0..=1.0).contains(&number) {
        return Err(invalid(at, format!("expected 0 to 1, found {number}")));
    }
    let is_scored = |ask: &Subquery| match ask {
        Subquery::Rows(query) => matches!(query.rank_by, RankBy::Vector { .. } | RankBy::Score(_)),
        Subquery::Totals(_) | Subquery::Recall(_) => false,
    };
    if asks.len() != 2 || !asks.iter().all(is_scored) {
        return Err(invalid(
            FUSION,
            "expected two queries that rank by a vector or a score",
        ));
    }
    Ok((FuseBy::Scores, vec![number, 1.0 - number]))
}

fn parse_options(
    options: Option<&Map<String, Value>>,
    n_queries: usize,
) -> Result<(f64, Vec<f64>)> {
    let equal = vec![1.0; n_queries];
    let Some(options) = options else {
        return Ok((RANK_CONSTANT, equal));
    };
    for name in options.keys() {
        if !matches!(name.as_str(), "rank_constant" | "weights") {
            return Err(unknown_field(name, &["rank_constant", "weights"]));
        }
    }
    let number = |at: &str, value: &Value| {
        let number = value
            .as_f64()
            .ok_or_else(|| wrong_type(at, value, "a number"))?;
        match number > 0.0 {
            true => Ok(number),
            false => Err(invalid(
                at,
                format!("expected a number above 0, found {number}"),
            )),
        }
    };
    let rank_constant = match given(options, "rank_constant") {
        None => RANK_CONSTANT,
        Some(value) => number("rerank_by.rank_constant", value)?,
    };
    let weights = match given(options, "weights") {
        None => equal,
        Some(Value::Array(weights)) if weights.len() == n_queries => weights
            .iter()
            .map(|weight| number("rerank_by.weights", weight))
            .collect::<Result<_>>()?,
        Some(Value::Array(weights)) => {
            let message = format!(
                "expected one per query ({n_queries}), found {}",
                weights.len()
            );
            return Err(invalid("rerank_by.weights", message));
        }
        Some(other) => return Err(wrong_type("rerank_by.weights", other, "a sequence")),
    };
    Ok((rank_constant, weights))
}
