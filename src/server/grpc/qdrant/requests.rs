//! The messages of requests whose form differs from that in REST. Pure.

use prost_types::Timestamp;
use serde_json::{Map, Value, json};

type Fields = Map<String, Value>;

/// The seconds of the years 1 to 9999.
const SECONDS: std::ops::RangeInclusive<i64> = -62_135_596_800..=253_402_300_799;

/// Fields with another name in REST: the message, the name here, and the name there.
#[rustfmt::skip]
fn renamed(message: &str) -> &'static [(&'static str, &'static str)] {
    match message {
        "PointStruct" | "PointVectors" => &[("vectors", "vector")],
        "FieldCondition" => &[("datetime_range", "range")],
        "Match" => &[
            ("keyword", "value"), ("integer", "value"), ("boolean", "value"), ("keywords", "any"), ("integers", "any"),
            ("except_keywords", "except"), ("except_integers", "except"),
        ],
        "LookupLocation" => &[("collection_name", "collection"), ("vector_name", "vector")],
        "Formula" => &[("expression", "formula")],
        "SearchBatchPoints" => &[("search_points", "searches")],
        "RecommendBatchPoints" => &[("recommend_points", "searches")],
        "QueryBatchPoints" => &[("query_points", "searches")],
        "PointsUpdateOperation" => &[("delete_deprecated", "delete"), ("delete_points", "delete"), ("clear_payload_deprecated", "clear_payload")],
        "CreateCollection" | "UpdateCollection" => &[("vectors_config", "vectors"), ("sparse_vectors_config", "sparse_vectors")],
        "CreateVectorNameRequest" => &[("dense_config", "dense"), ("sparse_config", "sparse")],
        _ => &[],
    }
}

/// Whether REST has the only field of a message in its place.
pub(super) fn is_wrapper(message: &str) -> bool {
    matches!(
        message,
        "Value"
            | "Struct"
            | "ListValue"
            | "PointId"
            | "PointsIdsList"
            | "HasIdCondition"
            | "HasVectorCondition"
            | "RepeatedStrings"
            | "RepeatedIntegers"
            | "Vectors"
            | "NamedVectors"
            | "VectorInput"
            | "DenseVector"
            | "MultiDenseVector"
            | "SparseIndices"
            | "VectorOutput"
            | "NamedVectorsOutput"
            | "PayloadIncludeSelector"
            | "PayloadExcludeSelector"
            | "WithVectorsSelector"
            | "WithPrefetchScoresSelector"
            | "VectorsSelector"
            | "StartFrom"
            | "OrderValue"
            | "GroupId"
            | "FacetValue"
            | "ContextInput"
            | "MultExpression"
            | "SumExpression"
            | "VectorParamsMap"
            | "VectorParamsDiffMap"
            | "SparseVectorConfig"
            | "MaxOptimizationThreads"
    )
}

fn take(fields: &mut Fields, name: &str) -> Value {
    fields.remove(name).unwrap_or_default()
}

fn take_list(fields: &mut Fields, name: &str) -> Vec<Value> {
    match fields.remove(name) {
        Some(Value::Array(items)) => items,
        _ => Vec::new(),
    }
}

fn object<const N: usize>(entries: [(&str, Value); N]) -> Value {
    Value::from_iter(entries)
}

/// The first of these fields that is given, or else the whole message.
fn inner_or_whole(mut fields: Fields, names: &[&str]) -> Value {
    names
        .iter()
        .find_map(|name| fields.remove(*name))
        .unwrap_or(fields.into())
}

/// Gives the fields of a message the form of REST. An entry of a map becomes a pair. Errors: the problem.
pub(super) fn restate(message: &str, mut fields: Fields) -> Result<Value, String> {
    if message.ends_with("Entry") {
        return Ok(vec![take(&mut fields, "key"), take(&mut fields, "value")].into());
    }
    if is_wrapper(message) {
        return match fields.into_iter().next() {
            Some((name, value)) if name != "null_value" => Ok(value),
            None if message == "PointId" => Err("expected `num` or `uuid`".to_owned()),
            _ => Ok(Value::Null),
        };
    }
    for (name, rest_name) in renamed(message) {
        if let Some(value) = fields.remove(*name)
            && fields.insert((*rest_name).to_owned(), value).is_some()
        {
            return Err(format!("expected `{name}` or `{rest_name}`, found both"));
        }
    }
    if fields.remove("shard_key_selector").is_some() {
        fields.insert("shard_key".to_owned(), true.into());
    }
    // The selector of points is no field of its own in REST.
    for name in ["points_selector", "points"] {
        if fields.get(name).is_some_and(Value::is_object)
            && let Some(Value::Object(selector)) = fields.remove(name)
        {
            fields.extend(selector);
        }
    }
    // These cannot be absent here, but have a meaning of their own there when they are empty.
    fields.retain(|name, value| match name.as_str() {
        "weights" => value.as_array().is_none_or(|weights| !weights.is_empty()),
        "metadata" => value.as_object().is_none_or(|entries| !entries.is_empty()),
        "datatype" | "tokenizer" | "memory" | "indexing_algorithm" | "indexing_effort" => {
            value != "default" && value != "unknown"
        }
        _ => true,
    });
    rearrange(message, fields)
}

fn rearrange(message: &str, mut fields: Fields) -> Result<Value, String> {
    match message {
        "Condition" | "Expression" | "Query" | "WithPayloadSelector" | "PayloadIndexParams"
            if fields.is_empty() =>
        {
            return Err("expected one of its alternatives, found none".to_owned());
        }
        "Condition" => return Ok(inner_or_whole(fields, &["field", "filter"])),
        "Expression" => {
            return Ok(inner_or_whole(
                fields,
                &["constant", "variable", "condition"],
            ));
        }
        "Query" => return Ok(inner_or_whole(fields, &["formula", "nearest_with_mmr"])),
        "WithPayloadSelector" => return Ok(inner_or_whole(fields, &["enable"])),
        "VectorsConfig" => return Ok(inner_or_whole(fields, &["params", "params_map"])),
        "VectorsConfigDiff" => {
            return Ok(fields.remove("params_map").unwrap_or_else(|| {
                Value::from_iter(fields.remove("params").map(|params| ("", params)))
            }));
        }
        "Timestamp" => return time(&fields),
        "Vector" => return vector(fields),
        "PayloadIndexParams" => {
            let (name, mut params) = fields.into_iter().next().unwrap_or_default();
            params["type"] = name.trim_end_matches("_index_params").into();
            return Ok(params);
        }
        "StemmingAlgorithm" => {
            let (name, mut params) = fields
                .into_iter()
                .next()
                .ok_or("expected `snowball` or `disabled`")?;
            params["type"] = if name == "disabled" {
                "none".into()
            } else {
                name.into()
            };
            return Ok(params);
        }
        "KeywordPrefixParams" => return Ok(true.into()),
        "IdfParams" if fields.is_empty() => return Ok("global".into()),
        "PointStruct" => drop(fields.entry("vector").or_insert_with(|| json!({}))),
        "CreateFieldIndexCollection" => {
            let schema = fields
                .remove("field_index_params")
                .unwrap_or_else(|| take(&mut fields, "field_type"));
            fields.insert("field_schema".to_owned(), schema);
        }
        "SearchPoints" | "SearchPointGroups" => {
            let vector = match (
                take(&mut fields, "sparse_indices"),
                take(&mut fields, "vector"),
            ) {
                (Value::Null, numbers) => numbers,
                (indices, values) => object([("indices", indices), ("values", values)]),
            };
            let named = object([
                ("name", take(&mut fields, "vector_name")),
                ("vector", vector),
            ]);
            fields.insert("vector".to_owned(), named);
        }
        "RecommendPoints" | "RecommendPointGroups" => {
            for name in ["positive", "negative"] {
                let mut examples = take_list(&mut fields, name);
                examples.extend(take_list(&mut fields, &format!("{name}_vectors")));
                fields.insert(name.to_owned(), examples.into());
            }
        }
        _ => {}
    }
    Ok(fields.into())
}

fn time(fields: &Fields) -> Result<Value, String> {
    let seconds = fields["seconds"]
        .as_i64()
        .filter(|seconds| SECONDS.contains(seconds));
    let nanos = fields["nanos"]
        .as_i64()
        .and_then(|nanos| i32::try_from(nanos).ok())
        .filter(|nanos| (0..1_000_000_000).contains(nanos));
    let (seconds, nanos) = seconds
        .zip(nanos)
        .ok_or("expected a time in the years 1 to 9999")?;
    Ok(Timestamp { seconds, nanos }.to_string().into())
}

/// Older clients put every kind of vector in `data`.
fn vector(mut fields: Fields) -> Result<Value, String> {
    let (numbers, indices, n_vectors) = (
        take_list(&mut fields, "data"),
        take(&mut fields, "indices"),
        take(&mut fields, "vectors_count"),
    );
    if let Some((_, vector)) = fields.into_iter().next() {
        return Ok(vector);
    }
    match (
        indices,
        n_vectors
            .as_u64()
            .and_then(|count| usize::try_from(count).ok()),
    ) {
        (Value::Null, None) => Ok(numbers.into()),
        (Value::Null, Some(count))
            if !numbers.is_empty() && numbers.len().is_multiple_of(count) =>
        {
            Ok(numbers.chunks(numbers.len() / count).collect())
        }
        (Value::Null, Some(count)) => Err(format!(
            "expected {count} vectors of one size, found {} numbers",
            numbers.len()
        )),
        (indices, _) => Ok(object([("indices", indices), ("values", numbers.into())])),
    }
}
