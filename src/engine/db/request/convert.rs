//! Conversions between a program's requests and the engine's. The former have no field for a text to embed or a semantic weight, so
//! they carry these in a query vector and among the fields of a search box. No other code knows that.

use std::sync::Arc;

use super::SearchBox;
use crate::query::request::{Embed, SearchField, VectorInput};

use crate::types::document::RawValue;

/// The first item of a list that holds a text, and perhaps a model.
const EMBED: &str = "Embed";
/// The name of the field whose weight is the semantic one.
const SEMANTIC: &str = "$semantic";

pub(super) fn encode_vector(vector: VectorInput) -> RawValue {
    match vector {
        VectorInput::Values(values) => values,
        VectorInput::Text(Embed { text, model }) => {
            let items = [EMBED.into(), text].into_iter().chain(model);
            RawValue::Array(items.map(RawValue::String).collect())
        }
        // No program's request has rows here, and binding refuses an object.
        VectorInput::Rows(ids) => RawValue::Object(vec![("Rows".into(), RawValue::Array(ids))]),
    }
}

fn decode_vector(vector: RawValue) -> VectorInput {
    use RawValue::String as Text;
    let RawValue::Array(items) = &vector else {
        return VectorInput::Values(vector);
    };
    let (text, model) = match items.as_slice() {
        [Text(first), Text(text)] if **first == *EMBED => (text, None),
        [Text(first), Text(text), Text(model)] if **first == *EMBED => (text, Some(model)),
        _ => return VectorInput::Values(vector),
    };
    VectorInput::Text(Embed {
        text: Arc::clone(text),
        model: model.cloned(),
    })
}

impl From<SearchBox> for engine::SearchBox {
    fn from(mut search_box: SearchBox) -> Self {
        let weights = search_box
            .fields
            .extract_if(.., |field| field.attribute == SEMANTIC);
        Self {
            semantic: weights.last().map(|field| field.weight),
            text: search_box.text,
            fields: search_box.fields,
            requires_all: search_box.requires_all,
            last_as_prefix: search_box.last_as_prefix,
            corrects_typos: search_box.corrects_typos,
        }
    }
}

impl From<engine::SearchBox> for SearchBox {
    fn from(mut search_box: engine::SearchBox) -> Self {
        let semantic_field = |weight| SearchField {
            attribute: SEMANTIC.to_owned(),
            weight,
        };
        search_box
            .fields
            .extend(search_box.semantic.map(semantic_field));
        Self {
            text: search_box.text,
            fields: search_box.fields,
            requires_all: search_box.requires_all,
            last_as_prefix: search_box.last_as_prefix,
            corrects_typos: search_box.corrects_typos,
        }
    }
}

/// The engine's types, under the names that a program's have.
mod engine {
    pub(super) use crate::query::request::{
        Compute, Query, QueryRequest, RankBy, Recall, SearchBox, SearchQuery, Subquery,
    };
}

/// Implements one direction, given the modules of both sides and their names for the list of subqueries.
macro_rules! convert {
    ($from:ident . $from_list:ident => $to:ident . $to_list:ident, $convert_vector:ident $(, with $($request_field:ident)+; $query_field:ident)?) => {
        impl From<$from::QueryRequest> for $to::QueryRequest {
            fn from(request: $from::QueryRequest) -> Self {
                Self {
                    $to_list: request.$from_list.into_iter().map(Into::into).collect(),
                    fuse: request.fuse,
                    explain: request.explain,
                    explain_rows: request.explain_rows,
                    consistency: request.consistency,
                    as_of: request.as_of,
                    since: request.since,
                    allow_degraded: request.allow_degraded,
                    plan: request.plan,
                    target_recall: request.target_recall,
                    policy: request.policy,
                    $($($request_field: Default::default(),)+)?
                }
            }
        }

        impl From<$from::Subquery> for $to::Subquery {
            fn from(subquery: $from::Subquery) -> Self {
                match subquery {
                    $from::Subquery::Rows(query) => Self::Rows(query.into()),
                    $from::Subquery::Totals(aggregate) => Self::Totals(aggregate),
                    $from::Subquery::Recall(recall) => Self::Recall($to::Recall {
                        searches: recall.searches,
                        rank_by: (recall.rank_by)
                            .map(|(name, vector)| (name, $convert_vector(vector))),
                        top_k: recall.top_k,
                        filter: recall.filter,
                        with_truth: recall.with_truth,
                        seed: recall.seed,
                    }),
                    $from::Subquery::Search(search) => Self::Search(Box::new($to::SearchQuery {
                        base: search.base.into(),
                        search: search.search.map(Into::into),
                        facets: search.facets,
                    })),
                }
            }
        }

        impl From<$from::Query> for $to::Query {
            fn from(query: $from::Query) -> Self {
                let computations = query.compute.into_iter();
                Self {
                    rank_by: query.rank_by.into(),
                    limit: query.limit,
                    per: query.per,
                    offset: query.offset,
                    paging: query.paging,
                    filter: query.filter,
                    include: query.include,
                    compute: computations
                        .map(|(name, compute)| (name, compute.into()))
                        .collect(),
                    distance_metric: query.distance_metric,
                    consistency: query.consistency,
                    allow_degraded: query.allow_degraded,
                    $($query_field: None,)?
                }
            }
        }

        impl From<$from::RankBy> for $to::RankBy {
            fn from(rank_by: $from::RankBy) -> Self {
                match rank_by {
                    $from::RankBy::Vector {
                        attribute,
                        vector,
                        exact,
                    } => Self::Vector {
                        attribute,
                        vector: $convert_vector(vector),
                        exact,
                    },
                    $from::RankBy::Order(keys) => Self::Order(keys),
                    $from::RankBy::Score(score) => Self::Score(score),
                    $from::RankBy::Id => Self::Id,
                }
            }
        }

        impl From<$from::Compute> for $to::Compute {
            fn from(compute: $from::Compute) -> Self {
                match compute {
                    $from::Compute::VectorDist { attribute, vector } => Self::VectorDist {
                        attribute,
                        vector: $convert_vector(vector),
                    },
                    $from::Compute::Score(score) => Self::Score(score),
                    $from::Compute::Highlight {
                        attribute,
                        form,
                        rank_by,
                    } => Self::Highlight {
                        attribute,
                        form,
                        rank_by,
                    },
                }
            }
        }
    };
}

convert!(super.asks => engine.subqueries, decode_vector, with fused other_namespaces; refinement);
convert!(engine.subqueries => super.asks, encode_vector);

#[cfg(test)]
mod tests {
    use super::*;
    use crate::request;

    #[test]
    fn text_and_semantic_weight_reach_the_engine_as_fields_and_come_back_unchanged() {
        let rank_by = request::RankBy::Vector {
            attribute: "text".to_owned(),
            vector: request::Embed::new("ships")
                .with_model("small")
                .into_vector(),
            exact: false,
        };
        let search = request::SearchQuery {
            base: request::Subquery::Rows(request::Query::new(rank_by, 3)),
            search: Some(SearchBox::new("sea").with_semantic(0.25)),
            facets: None,
        };
        let request = crate::QueryRequest::new(vec![request::Subquery::Search(Box::new(search))]);
        let converted = request.to_inner();
        let [engine::Subquery::Search(search)] = &converted.subqueries[..] else {
            panic!("{converted:?}");
        };
        let expected_box = engine::SearchBox {
            semantic: Some(0.25),
            ..engine::SearchBox::new("sea")
        };
        assert_eq!(search.search, Some(expected_box));
        let expected_ranking = engine::RankBy::Vector {
            attribute: "text".to_owned(),
            vector: VectorInput::Text(Embed {
                text: "ships".into(),
                model: Some("small".into()),
            }),
            exact: false,
        };
        assert_eq!(
            search.base,
            engine::Subquery::Rows(engine::Query::new(expected_ranking, 3))
        );
        assert_eq!(crate::QueryRequest::from(converted), request);
    }
}
