//! Multi-query requests: `queries` and the fusion of their results.

use serde_json::{Map, Value};

use super::limit::Limit;
use super::options::QueryOptions;
use super::refinement::{Measures, RefinementOptions};
use super::rerank::ModelRerank;
use super::subquery::{SingleQuery, reject_unknown};
use crate::error::{Error, Result};
use crate::query::request::{
    Consistency, Fuse, FuseBy, FusedRanking, Paging, RANK_CONSTANT, RankBy, Subquery,
};
use crate::query::rerank::Rerank;
use crate::types::limits;
use crate::wire::json::fields::{
    FromJson, Lazy, Object, Optional, as_object, non_null, object, required,
};
use crate::wire::json::reader::{clip, invalid, malformed, unknown_variant, wrong_type};

const QUERIES: &str = "queries";
const RERANK: &str = "rerank_by";
const FUSION: &str = "fusion";

object! {
    /// Several queries that read the same state.
    #[schemars(extend("required" = ["queries"]))]
    pub struct MultiQuery<'a> {
        /// The queries, 1 to 16.
        queries: Lazy<'a, Queries<'a>>,
        /// Fuses all results by reciprocal rank: `["RRF"]` or `["RRF", {"rank_constant": 60, "weights": [...]}]`. Or orders
        /// their union by a model.
        rerank_by: Optional<'a, RerankBy<'a>>,
        /// Fuses the results of two queries by their scores.
        fusion: Optional<'a, ScoreFusion<'a>>,
        /// Maximum number of fused rows.
        limit: Optional<'a, Limit<'a>>,
        /// Number of fused rows to skip.
        offset: Optional<'a, usize>,
        ..refinement: RefinementOptions<'a>,
        ..options: QueryOptions<'a>,
    }
}

object! {
    #[schemars(inline, extend("required" = ["alpha"]))]
    struct ScoreFusion<'a> {
        /// The weight of the first query, 0 to 1. The second gets the rest.
        alpha: Lazy<'a, f64>,
    }
}

object! {
    struct RrfOptions<'a> {
        /// The constant added to each rank.
        rank_constant: Optional<'a, f64>,
        /// A weight for each query.
        weights: Optional<'a, &'a Vec<Value>>,
    }
}

/// A list of queries.
#[cfg_attr(
    feature = "schema",
    derive(schemars::JsonSchema),
    schemars(inline, with = "Vec<SingleQuery<'a>>")
)]
struct Queries<'a>(&'a [Value]);

impl<'a> FromJson<'a> for Queries<'a> {
    fn from_json(path: &str, value: &'a Value) -> Result<Self> {
        let queries = <&Vec<Value>>::from_json(path, value)?;
        let (max, count) = (limits::SUBQUERIES_MAX, queries.len());
        if !(1..=max).contains(&count) {
            let message = format!("expected 1 to {max}, found {count}");
            return Err(invalid(path, message));
        }
        Ok(Self(queries))
    }
}

/// The way in which the results of a request become one list, if they do: by fusion or by a model.
#[derive(Default)]
pub(crate) struct Combination {
    pub(crate) fuse: Option<Fuse>,
    pub(crate) fused: FusedRanking,
    pub(crate) rerank: Option<Rerank>,
}

/// Parses the subqueries in `queries`, which share `consistency` and `allow_degraded`.
///
/// Errors: as for a single query; `InvalidRequest` for no subqueries, too many, or fields at the wrong level.
pub(crate) fn parse_multi(
    fields: &Map<String, Value>,
    consistency: Consistency,
    allow_degraded: bool,
) -> Result<(Vec<Subquery>, Combination)> {
    let cursor_error = || invalid("cursor", format!("not expected with `{QUERIES}`"));
    if non_null(fields, "cursor").is_some() {
        return Err(cursor_error());
    }
    let (multi_query, unknown_fields) = MultiQuery::read_known("", fields)?;
    if let Some((name, _)) = unknown_fields.iter().find(|(_, value)| !value.is_null()) {
        let message = format!("`{}` belongs inside each query of `{QUERIES}`", clip(name));
        return Err(Error::invalid(message));
    }
    let Queries(queries) = required(multi_query.queries.parse()?, "", QUERIES)?;
    let options = QueryOptions::names();
    let mut subqueries = Vec::with_capacity(queries.len());
    for (query_index, query) in queries.iter().enumerate() {
        let path = format!("{QUERIES}[{query_index}]");
        let query = as_object(&path, query, "a map")?;
        for name in options.iter().chain(&[QUERIES, RERANK, FUSION]) {
            if non_null(query, name).is_some() {
                let message = format!("`{name}` belongs next to `{QUERIES}`, not inside a query");
                return Err(invalid(&path, message));
            }
        }
        if non_null(query, "cursor").is_some() {
            return Err(cursor_error().within(&path));
        }
        let subquery =
            SingleQuery::read_known("", query).and_then(|(single_query, unknown_fields)| {
                reject_unknown(unknown_fields, query)?;
                single_query.to_subquery(consistency, allow_degraded, Paging::Off)
            });
        subqueries.push(subquery.map_err(|error| error.within(&path))?);
    }
    let (fuse, rerank) = parse_combination(&multi_query, &subqueries)?;
    let measures = Measures {
        has_distances: false,
        has_scores: true,
    };
    let limit = multi_query.limit.get()?;
    let fused = FusedRanking {
        per: limit.map(|limit| limit.per()).transpose()?.flatten(),
        refinement: multi_query.refinement.get(None, measures)?,
        is_semantic: false,
    };
    match &fuse {
        Some(fuse) => fused.limit_lists(&mut subqueries, fuse.limit),
        None if fused.has_stage() => {
            let name = multi_query.refinement.any_given().unwrap_or("limit.per");
            let message = format!(
                "next to `{QUERIES}` it needs `RRF` or `{FUSION}`: else put it inside each query"
            );
            return Err(invalid(name, message));
        }
        None => {}
    }
    Ok((
        subqueries,
        Combination {
            fuse,
            fused,
            rerank,
        },
    ))
}

fn parse_combination(
    multi: &MultiQuery<'_>,
    subqueries: &[Subquery],
) -> Result<(Option<Fuse>, Option<Rerank>)> {
    let limit = multi.limit.get()?.map(|limit| limit.total);
    let offset = multi.offset.get()?;
    if multi.rerank_by.is_given() && multi.fusion.is_given() {
        let message = format!("`{RERANK}` and `{FUSION}`: expected one of them");
        return Err(Error::invalid(message));
    }
    let method = match (multi.rerank_by.get()?, multi.fusion.get()?) {
        (Some(RerankBy::Model(_)), _) if offset.is_some() && limit.is_none() => {
            return Err(invalid("offset", "needs `limit` with a reranking model"));
        }
        (Some(RerankBy::Model(ModelRerank(rerank))), _) => {
            let offset = offset.unwrap_or(0);
            return Ok((
                None,
                Some(Rerank {
                    limit,
                    offset,
                    ..rerank
                }),
            ));
        }
        (Some(RerankBy::Fusion(RankFusion(options))), _) => {
            Some(parse_rank_fusion(&options, subqueries.len())?)
        }
        (None, Some(fusion)) => Some(parse_score_fusion(&fusion, subqueries)?),
        (None, None) => None,
    };
    let Some((method, weights)) = method else {
        return match (limit, offset) {
            (None, None) => Ok((None, None)),
            _ => Err(Error::invalid(format!(
                "`limit` and `offset` next to `{QUERIES}` need `{RERANK}` or `{FUSION}`"
            ))),
        };
    };
    let rows = subqueries.iter().map(|subquery| match subquery.base() {
        Subquery::Rows(query) => query.limit,
        _ => 0,
    });
    let largest_limit = rows.max().unwrap_or(0);
    // Fusion rejects an excessive offset.
    let fuse = Fuse {
        by: method,
        weights,
        limit: limit.unwrap_or(largest_limit),
        offset: offset.unwrap_or(0),
    };
    Ok((Some(fuse), None))
}

/// Reciprocal rank fusion, or a model.
#[cfg_attr(
    feature = "schema",
    derive(schemars::JsonSchema),
    schemars(untagged, inline)
)]
enum RerankBy<'a> {
    Fusion(RankFusion<'a>),
    Model(ModelRerank),
}

impl<'a> FromJson<'a> for RerankBy<'a> {
    fn from_json(path: &str, value: &'a Value) -> Result<Self> {
        match value {
            Value::Object(_) => ModelRerank::from_json(path, value).map(Self::Model),
            _ => RankFusion::from_json(path, value).map(Self::Fusion),
        }
    }
}

/// Reciprocal rank fusion.
#[cfg_attr(
    feature = "schema",
    derive(schemars::JsonSchema),
    schemars(inline, with = "Vec<Value>")
)]
struct RankFusion<'a>(RrfOptions<'a>);

impl<'a> FromJson<'a> for RankFusion<'a> {
    fn from_json(path: &str, value: &'a Value) -> Result<Self> {
        let items = match value {
            Value::Array(items) => items,
            other => return Err(wrong_type(path, other, "a sequence")),
        };
        match items.as_slice() {
            [Value::String(name), ..] if name != "RRF" => {
                Err(unknown_variant(path, name, &["RRF"]))
            }
            [Value::String(_)] => Ok(Self(RrfOptions::default())),
            [Value::String(_), Value::Object(options)] => RrfOptions::read(path, options).map(Self),
            _ => Err(malformed(
                path,
                "unknown form: expected [\"RRF\"] or [\"RRF\", options]",
            )),
        }
    }
}

/// Validates score fusion and returns the weights of its two queries.
fn parse_score_fusion(
    fusion: &ScoreFusion<'_>,
    subqueries: &[Subquery],
) -> Result<(FuseBy, Vec<f64>)> {
    let path = "fusion.alpha";
    let alpha = if fusion.alpha.is_given() {
        fusion.alpha.parse()?
    } else {
        None
    };
    let alpha_value = required(alpha, FUSION, "alpha")?;
    if !(0.0..=1.0).contains(&alpha_value) {
        return Err(invalid(
            path,
            format!("expected 0 to 1, found {alpha_value}"),
        ));
    }
    let is_scored = |subquery: &Subquery| match subquery.base() {
        Subquery::Rows(query) => match query.rank_by {
            RankBy::Vector { .. } | RankBy::Score(_) => true,
            RankBy::Id => matches!(subquery, Subquery::Search(query) if query.search.is_some()),
            _ => false,
        },
        _ => false,
    };
    if subqueries.len() != 2 || !subqueries.iter().all(is_scored) {
        return Err(invalid(
            FUSION,
            "expected two queries that rank by a vector or a score",
        ));
    }
    Ok((FuseBy::Scores, vec![alpha_value, 1.0 - alpha_value]))
}

/// Validates rank fusion and returns a weight for each query.
fn parse_rank_fusion(options: &RrfOptions<'_>, n_queries: usize) -> Result<(FuseBy, Vec<f64>)> {
    let check_positive = |path: &str, number: f64| {
        if number > 0.0 {
            Ok(number)
        } else {
            Err(invalid(
                path,
                format!("expected a number above 0, found {number}"),
            ))
        }
    };
    let rank_constant = options.rank_constant.get()?.unwrap_or(RANK_CONSTANT);
    let rank_constant = check_positive("rerank_by.rank_constant", rank_constant)?;
    let path = "rerank_by.weights";
    let weights = match options.weights.get()? {
        None => vec![1.0; n_queries],
        Some(weights) if weights.len() == n_queries => weights
            .iter()
            .map(|weight| check_positive(path, f64::from_json(path, weight)?))
            .collect::<Result<_>>()?,
        Some(weights) => {
            let count = weights.len();
            let message = format!("expected one per query ({n_queries}), found {count}");
            return Err(invalid(path, message));
        }
    };
    Ok((
        FuseBy::Ranks {
            constant: rank_constant,
        },
        weights,
    ))
}
