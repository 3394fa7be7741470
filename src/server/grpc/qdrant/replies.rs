//! The messages of replies whose form differs from that in REST. Pure.

use serde_json::{Map, Value, json};

use super::requests::is_wrapper;
use super::schema::{Field, Kind, Message};
use prost_types::field_descriptor_proto::Type;

/// Puts the result of a call into its reply.
pub(super) fn envelope(reply: &Message, result: Value, seconds: f64) -> Value {
    let mut fields = match (reply.name.as_str(), result) {
        (
            "ScrollResponse"
            | "QueryResponse"
            | "FacetResponse"
            | "ListCollectionsResponse"
            | "ListAliasesResponse",
            Value::Object(fields),
        ) => fields,
        (_, result) => only("result", result),
    };
    rename(&mut fields, "points", "result");
    fields.insert("time".to_owned(), seconds.into());
    fields.into()
}

fn only(name: &str, value: Value) -> Map<String, Value> {
    Map::from_iter([(name.to_owned(), value)])
}

fn rename(fields: &mut Map<String, Value>, rest_name: &str, name: &str) {
    if let Some(value) = fields.remove(rest_name) {
        fields.insert(name.to_owned(), value);
    }
}

/// Whether a field of a wrapper is the one for a value.
fn fits(field: &Field, value: &Value) -> bool {
    match (&field.kind, value) {
        (Kind::Map(_), _) => value.is_object(),
        (_, Value::Array(items)) if field.is_list => items
            .first()
            .is_none_or(|item| fits_kind(&field.kind, item)),
        (kind, _) => !field.is_list && fits_kind(kind, value),
    }
}

fn fits_kind(kind: &Kind, value: &Value) -> bool {
    match kind {
        Kind::Message(id) if is_wrapper(&id.get().name) => {
            id.get().fields.iter().any(|field| fits(field, value))
        }
        Kind::Message(_) | Kind::Map(_) => value.is_object(),
        Kind::Enum(_) => value.is_null(),
        Kind::Scalar(Type::String) => value.is_string(),
        Kind::Scalar(Type::Bool) => value.is_boolean(),
        Kind::Scalar(Type::Float) => value.is_number(),
        Kind::Scalar(Type::Double) => value.is_number() && !value.is_i64(),
        Kind::Scalar(Type::Int64) => value.is_i64(),
        Kind::Scalar(_) => value.is_u64(),
    }
}

/// The fields of a message, from its form in REST.
pub(super) fn restate(message: &Message, value: Value) -> Map<String, Value> {
    match (message.name.as_str(), value) {
        ("Value", Value::Null) => only("null_value", "null_value".into()),
        (name, value) if is_wrapper(name) => message
            .fields
            .iter()
            .find(|field| fits(field, &value))
            .map_or_else(Map::new, |field| only(&field.name, value)),
        ("VectorsOutput", value) => only(
            if value.is_object() {
                "vectors"
            } else {
                "vector"
            },
            value,
        ),
        ("VectorsConfig", value) => only(
            if value["size"].is_number() {
                "params"
            } else {
                "params_map"
            },
            value,
        ),
        ("BatchResult", Value::Object(mut fields)) => {
            only("result", fields.remove("points").unwrap_or_default())
        }
        ("BatchResult", points) => only("result", points),
        ("OptimizerStatus", status) => only("ok", json!(status == "ok")),
        ("PayloadIndexParams", params) => only(
            &format!(
                "{}_index_params",
                params["type"].as_str().unwrap_or_default()
            ),
            params,
        ),
        ("StemmingAlgorithm", params) if params["type"] == "snowball" => only("snowball", params),
        ("StemmingAlgorithm", params) => only("disabled", params),
        (name, Value::Object(mut fields)) => {
            match name {
                "ScoredPoint" | "RetrievedPoint" => rename(&mut fields, "vector", "vectors"),
                // The presence of the field turns it on.
                "KeywordIndexParams" => {
                    fields.retain(|name, value| name != "prefix" || *value == true)
                }
                "CollectionParams" => {
                    rename(&mut fields, "vectors", "vectors_config");
                    rename(&mut fields, "sparse_vectors", "sparse_vectors_config");
                }
                _ => {}
            }
            fields
        }
        _ => Map::new(),
    }
}
