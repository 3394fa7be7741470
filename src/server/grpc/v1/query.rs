//! Queries, as the fields of the JSON format.

use std::collections::BTreeMap;

use elacsym_api::wire::query::body::{QueryBody, parse_query_fields};
use elacsym_api::wire::vecstore::VECTOR;
use serde_json::{Map, Value as Json, json};

use super::filter::{filter_json, keyword, nested_filter_json};
use super::value::{raw_id, value_json};
use crate::error::{Error, Result};
use crate::grpc::json::{
    check_finite, enum_value, fields, finite, optional, required, to_json, unless_default,
    vector_json,
};
use crate::grpc::proto::v1::{
    Aggregate, Computation, Curve, Diversity, Function, Fusion, GroupKey, Query, QueryRequest,
    QueryVector, RankBy, RankingStage, Score, ScoreList, TextScore, computation, rank_by, score,
};

/// Checks a request, and returns it with its namespace. With `follows`, it must be a change feed.
pub(super) fn parse_query(request: QueryRequest, follows: bool) -> Result<(String, QueryBody)> {
    if request.query.is_some() && !request.queries.is_empty() {
        return Err(Error::invalid("expected `query` or `queries`, found both"));
    }
    let queries = request
        .queries
        .into_iter()
        .map(|query| query_fields(query).map(Json::Object));
    let cursor = |text: String| {
        Ok(if text.is_empty() {
            true.into()
        } else {
            text.into()
        })
    };
    let mut body = query_fields(request.query.unwrap_or_default())?;
    body.extend(fields([
        (
            "queries",
            unless_default(queries.collect::<Result<Vec<Json>>>()?),
        ),
        ("consistency", to_json(request.consistency)?),
        ("as_of", to_json(request.as_of)?),
        ("since", to_json(request.since)?),
        ("cursor", optional(request.cursor, cursor)?),
        ("target_recall", optional(request.target_recall, finite)?),
        ("flatten", unless_default(request.flatten)),
        ("allow_degraded", unless_default(request.allow_degraded)),
        ("explain", unless_default(request.explain)),
        ("follow", unless_default(follows)),
        ("namespaces", unless_default(request.namespaces)),
    ]));
    if let Some(rerank) = request.rerank {
        if request.fusion.is_some() {
            return Err(Error::invalid("expected `fusion` or `rerank`, found both"));
        }
        if !body.contains_key("queries") && rerank.limit.or(rerank.offset).is_some() {
            return Err(Error::invalid(
                "`rerank`: `limit` and `offset` need `queries`: set those of `query`",
            ));
        }
        body.extend(fields([
            ("rerank_by", json!({"model": rerank.model, "attribute": rerank.attribute, "query": rerank.query})),
            ("limit", rerank.limit.into()),
            ("offset", rerank.offset.into()),
        ]));
    }
    if let Some(fusion) = request.fusion {
        body.extend(fusion_fields(fusion)?);
    }
    Ok((request.namespace, parse_query_fields(&body)?))
}

fn query_fields(query: Query) -> Result<Map<String, Json>> {
    let included_attributes = match (query.include_all_attributes, query.include_attributes) {
        (true, names) if !names.is_empty() => {
            return Err(Error::invalid(
                "expected `include_attributes` or `include_all_attributes`, found both",
            ));
        }
        (true, _) => true.into(),
        (false, names) => unless_default(names),
    };
    let limit = match query.limit_per {
        Some(per) => json!({"total": query.limit, "per": per}),
        None => unless_default(query.limit),
    };
    let group_key = |key: GroupKey| match key.for_each_unique {
        Some(label) => json!({label: ["ForEachUnique", key.attribute]}),
        None => key.attribute.into(),
    };
    let facets = query
        .facets
        .into_iter()
        .map(to_json)
        .collect::<Result<Vec<Json>>>()?;
    check_finite([query.search.as_ref().and_then(|search| search.semantic)])?;
    let mut body = fields([
        ("rank_by", optional(query.rank_by, ranking_json)?),
        ("limit", limit),
        ("offset", unless_default(query.offset)),
        ("filters", optional(query.filters, filter_json)?),
        ("search", to_json(query.search)?),
        ("facets", unless_default(facets)),
        ("include_attributes", included_attributes),
        (
            "exclude_attributes",
            unless_default(query.exclude_attributes),
        ),
        (
            "compute_attributes",
            unless_default(by_name(query.compute_attributes, computation_json)?),
        ),
        (
            "aggregate_by",
            unless_default(by_name(query.aggregate_by, aggregate_json)?),
        ),
        (
            "group_by",
            unless_default(
                query
                    .group_by
                    .into_iter()
                    .map(group_key)
                    .collect::<Vec<Json>>(),
            ),
        ),
    ]);
    body.extend(stage_fields(query.ranking.unwrap_or_default())?);
    Ok(body)
}

fn stage_fields(stage: RankingStage) -> Result<Map<String, Json>> {
    let diversity = |diversity: Diversity| {
        Ok(json!({"weight": finite(diversity.weight)?, "attribute": diversity.attribute}))
    };
    Ok(fields([
        ("max_distance", optional(stage.max_distance, finite)?),
        ("candidates", stage.candidates.into()),
        ("rescore_by", optional(stage.rescore_by, score_json)?),
        ("min_score", optional(stage.min_score, finite)?),
        ("diversity", optional(stage.diversity, diversity)?),
    ]))
}

fn by_name<T>(
    entries: BTreeMap<String, T>,
    convert: fn(T) -> Result<Json>,
) -> Result<Map<String, Json>> {
    entries
        .into_iter()
        .map(|(name, entry)| Ok((name, convert(entry)?)))
        .collect()
}

fn fusion_fields(fusion: Fusion) -> Result<Map<String, Json>> {
    let weights = fusion
        .weights
        .into_iter()
        .map(finite)
        .collect::<Result<Vec<Json>>>()?;
    let rank_options = fields([
        ("rank_constant", optional(fusion.rank_constant, finite)?),
        ("weights", unless_default(weights)),
    ]);
    let method = match fusion.alpha {
        None => ("rerank_by", json!(["RRF", rank_options])),
        Some(alpha) if rank_options.is_empty() => ("fusion", json!({"alpha": finite(alpha)?})),
        Some(_) => {
            return Err(Error::invalid(
                "`fusion`: `alpha` cannot be combined with `rank_constant` or `weights`",
            ));
        }
    };
    let limit = match fusion.limit_per {
        Some(per) => json!({"total": required(fusion.limit, "fusion.limit")?, "per": per}),
        None => fusion.limit.into(),
    };
    let mut body = fields([method, ("limit", limit), ("offset", fusion.offset.into())]);
    body.extend(stage_fields(fusion.ranking.unwrap_or_default())?);
    Ok(body)
}

fn ranking_json(rank_by: RankBy) -> Result<Json> {
    Ok(match required(rank_by.kind, "RankBy.kind")? {
        rank_by::Kind::Ann(vector) => vector_expression(vector, "ANN")?,
        rank_by::Kind::Knn(vector) => vector_expression(vector, "kNN")?,
        rank_by::Kind::Score(score) => score_json(score)?,
        rank_by::Kind::Sort(sort) => {
            let keys = sort.keys.into_iter();
            keys.map(|key| json!([key.attribute, if key.descending { "desc" } else { "asc" }]))
                .collect()
        }
    })
}

fn vector_expression(query: QueryVector, operator: &str) -> Result<Json> {
    let attribute = if query.attribute.is_empty() {
        VECTOR.to_owned()
    } else {
        query.attribute
    };
    let input = match (query.vector.as_slice(), query.embed, query.rows) {
        (vector, None, rows) if rows.is_empty() => vector_json(vector),
        ([], Some(embed), rows) if rows.is_empty() => {
            json!(["Embed", embed.text, {"model": embed.model}])
        }
        ([], None, rows) => {
            let ids = rows.into_iter().map(|id| Ok(raw_id(Some(id))?.to_json()));
            json!(["Rows", ids.collect::<Result<Vec<Json>>>()?])
        }
        _ => {
            return Err(Error::invalid(
                "expected one of `vector`, `embed` and `rows`, found several",
            ));
        }
    };
    Ok(Json::Array(vec![attribute.into(), operator.into(), input]))
}

fn score_json(score: Score) -> Result<Json> {
    let list = |list: ScoreList| {
        list.scores
            .into_iter()
            .map(score_json)
            .collect::<Result<Json>>()
    };
    Ok(Json::Array(match required(score.kind, "Score.kind")? {
        score::Kind::Filter(filter) => return nested_filter_json(filter),
        score::Kind::Constant(number) => return finite(number),
        score::Kind::Ann(vector) => return vector_expression(vector, "ANN"),
        score::Kind::Knn(vector) => return vector_expression(vector, "kNN"),
        score::Kind::Relevance(_) => vec!["Relevance".into()],
        score::Kind::Bm25(text) => text_items(text)?,
        score::Kind::SparseKnn(sparse) => {
            let weights = by_name(sparse.weights, |weight| finite(weight.into()))?;
            vec![sparse.attribute.into(), "SparseKNN".into(), weights.into()]
        }
        score::Kind::Attribute(attribute) => vec!["Attribute".into(), attribute.into()],
        score::Kind::Sum(scores) => vec!["Sum".into(), list(scores)?],
        score::Kind::Max(scores) => vec!["Max".into(), list(scores)?],
        score::Kind::Product(product) => vec![
            "Product".into(),
            finite(product.weight)?,
            score_json(*required(product.score, "product.score")?)?,
        ],
        score::Kind::Saturate(curve) => curve_items("Saturate", *curve)?,
        score::Kind::Decay(curve) => curve_items("Decay", *curve)?,
        score::Kind::Dist(distance) => vec![
            "Dist".into(),
            json!(["Attribute", distance.attribute]),
            optional(distance.origin, value_json)?,
        ],
    }))
}

fn text_items(score: TextScore) -> Result<Vec<Json>> {
    let query = match (score.text, score.tokens) {
        (text, tokens) if tokens.is_empty() => text.into(),
        (text, tokens) if text.is_empty() => tokens.into(),
        _ => {
            return Err(Error::invalid(
                "`bm25`: expected `text` or `tokens`, found both",
            ));
        }
    };
    Ok(vec![
        score.attribute.into(),
        "BM25".into(),
        query,
        json!({"last_as_prefix": score.last_as_prefix}),
    ])
}

fn curve_items(function: &str, curve: Curve) -> Result<Vec<Json>> {
    let options = fields([
        ("midpoint", optional(curve.midpoint, value_json)?),
        ("exponent", optional(curve.exponent, finite)?),
    ]);
    Ok(vec![
        function.into(),
        score_json(*required(curve.score, "Curve.score")?)?,
        options.into(),
    ])
}

fn computation_json(computation: Computation) -> Result<Json> {
    match required(computation.kind, "Computation.kind")? {
        computation::Kind::VectorDist(vector) => vector_expression(vector, "VectorDist"),
        computation::Kind::Score(score) => score_json(score),
        computation::Kind::Highlight(highlight) => {
            let options = fields([
                ("fragment_by", highlight.fragment_by.into()),
                ("fragment_limit", highlight.fragment_limit.into()),
                ("include_offsets", highlight.include_offsets.into()),
                (
                    "rank_fragments_by",
                    optional(highlight.rank_fragments_by, score_json)?,
                ),
            ]);
            Ok(json!(["Highlight", highlight.attribute, options]))
        }
    }
}

fn aggregate_json(aggregate: Aggregate) -> Result<Json> {
    let function: Function = enum_value(aggregate.function, "function")?;
    let items = [
        keyword(function.as_str_name()),
        unless_default(aggregate.attribute),
        optional(aggregate.fraction, finite)?,
    ];
    Ok(items.into_iter().filter(|item| !item.is_null()).collect())
}
