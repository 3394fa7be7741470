//! Ids and values, from messages and to messages.

use std::collections::BTreeMap;

use elacsym_api::wire::query::views::{Field, ObjectView, format_datetime, parse_tree};
use serde_json::{Map, Value as Json};

use crate::error::Result;
use crate::error::cancellation::checkpoint;
use crate::filter;
use crate::grpc::json::{finite, required, to_json};
use crate::grpc::proto::v1::value::Kind;
use crate::grpc::proto::v1::{self as proto, id};
use crate::types::document::RawValue;
use crate::types::{DocId, Value};

pub(super) fn raw_id(id: Option<proto::Id>) -> Result<RawValue> {
    Ok(match required(id.and_then(|id| id.kind), "id")? {
        id::Kind::Number(number) => filter::raw(&number.into()),
        id::Kind::Text(text) => RawValue::String(text.into()),
    })
}

pub(super) fn id_message(id: &DocId) -> proto::Id {
    let kind = match id {
        DocId::Uint(number) => id::Kind::Number(*number),
        DocId::Uuid(_) | DocId::String(_) => id::Kind::Text(id.to_string()),
    };
    proto::Id { kind: Some(kind) }
}

pub(super) fn value_json(value: proto::Value) -> Result<Json> {
    match value.kind {
        None => Ok(Json::Null),
        Some(Kind::BoolValue(flag)) => Ok(flag.into()),
        Some(Kind::IntValue(number)) => Ok(number.into()),
        Some(Kind::UintValue(number)) => Ok(number.into()),
        Some(Kind::FloatValue(number)) => finite(number),
        Some(Kind::StringValue(text)) => Ok(text.into()),
        Some(Kind::BytesValue(bytes)) => Ok(base64_simd::STANDARD.encode_to_string(bytes).into()),
        Some(Kind::VectorValue(vector)) => vector
            .values
            .into_iter()
            .map(|number| finite(number.into()))
            .collect(),
        Some(Kind::ListValue(list)) => list.values.into_iter().map(value_json).collect(),
        Some(Kind::ObjectValue(object)) => object_json(object.fields).map(Json::Object),
    }
}

pub(super) fn object_json(fields: BTreeMap<String, proto::Value>) -> Result<Map<String, Json>> {
    fields
        .into_iter()
        .map(|(name, value)| Ok((name, value_json(value)?)))
        .collect()
}

impl From<Kind> for proto::Value {
    fn from(kind: Kind) -> Self {
        Self { kind: Some(kind) }
    }
}

pub(super) fn value_message(value: &Value) -> proto::Value {
    proto::Value::from(match value {
        Value::Null => return proto::Value::default(),
        Value::Bool(flag) => Kind::BoolValue(*flag),
        Value::Int(number) => Kind::IntValue(*number),
        Value::Uint(number) => Kind::UintValue(*number),
        Value::Float(number) => Kind::FloatValue(*number),
        Value::Datetime(time) => Kind::StringValue(format_datetime(*time)),
        Value::Uuid(uuid) => Kind::StringValue(uuid.to_string()),
        Value::String(text) => Kind::StringValue(text.to_string()),
        Value::Bytes(bytes) => Kind::BytesValue(bytes.to_vec()),
        Value::Vector(numbers) => Kind::VectorValue(proto::Vector {
            values: numbers.to_vec(),
        }),
        Value::Array(values) => Kind::ListValue(proto::ValueList {
            values: values.iter().map(value_message).collect(),
        }),
        Value::Sparse(weights) => {
            let weights = weights.iter().map(|(name, weight)| {
                (name.to_string(), Kind::FloatValue((*weight).into()).into())
            });
            Kind::ObjectValue(proto::Object {
                fields: weights.collect(),
            })
        }
    })
}

pub(super) fn attribute_messages(object: ObjectView<'_>) -> Result<BTreeMap<String, proto::Value>> {
    checkpoint();
    let message = |field| match field {
        Field::Value(value) => Ok(value_message(value)),
        Field::Object(object) => Ok(Kind::ObjectValue(proto::Object {
            fields: attribute_messages(object)?,
        })
        .into()),
        Field::Objects(objects) => to_json(objects).map(json_message),
        Field::Json(json) => parse_tree(json.get().as_bytes()).map(json_message),
    };
    object
        .fields()
        .map(|(name, field)| Ok((name.to_owned(), message(field)?)))
        .collect()
}

pub(super) fn json_message(json: Json) -> proto::Value {
    checkpoint();
    let kind = match json {
        Json::Null => None,
        Json::Bool(flag) => Some(Kind::BoolValue(flag)),
        Json::Number(number) => (number.as_i64().map(Kind::IntValue))
            .or(number.as_u64().map(Kind::UintValue))
            .or(number.as_f64().map(Kind::FloatValue)),
        Json::String(text) => Some(Kind::StringValue(text)),
        Json::Array(items) => Some(Kind::ListValue(proto::ValueList {
            values: items.into_iter().map(json_message).collect(),
        })),
        Json::Object(entries) => Some(Kind::ObjectValue(object_message(entries))),
    };
    proto::Value { kind }
}

pub(super) fn object_message(entries: Map<String, Json>) -> proto::Object {
    let fields = entries
        .into_iter()
        .map(|(name, json)| (name, json_message(json)));
    proto::Object {
        fields: fields.collect(),
    }
}
