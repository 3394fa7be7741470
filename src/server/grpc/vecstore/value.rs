//! VecStore's values, which are those of JSON with one type of number.

use std::collections::BTreeMap;

use serde_json::{Map, Value as Json};

use crate::error::Result;
use crate::error::cancellation::checkpoint;
use crate::grpc::json::finite;
use crate::grpc::proto::vecstore::value::Kind;
use crate::grpc::proto::vecstore::{ArrayValue, NullValue, ObjectValue, Value};

pub(super) fn value_json(value: Value) -> Result<Json> {
    match value.kind {
        None | Some(Kind::NullValue(_)) => Ok(Json::Null),
        Some(Kind::StringValue(text)) => Ok(text.into()),
        Some(Kind::NumberValue(number)) => finite(number),
        Some(Kind::BoolValue(flag)) => Ok(flag.into()),
        Some(Kind::ArrayValue(array)) => array.values.into_iter().map(value_json).collect(),
        Some(Kind::ObjectValue(object)) => object
            .fields
            .into_iter()
            .map(|(name, value)| Ok((name, value_json(value)?)))
            .collect(),
    }
}

pub(super) fn field_messages(entries: Map<String, Json>) -> BTreeMap<String, Value> {
    entries
        .into_iter()
        .map(|(name, json)| (name, value_message(json)))
        .collect()
}

fn value_message(json: Json) -> Value {
    checkpoint();
    let kind = match json {
        Json::Null => Some(Kind::NullValue(NullValue::NullValue.into())),
        Json::String(text) => Some(Kind::StringValue(text)),
        Json::Number(number) => number.as_f64().map(Kind::NumberValue),
        Json::Bool(flag) => Some(Kind::BoolValue(flag)),
        Json::Array(items) => Some(Kind::ArrayValue(ArrayValue {
            values: items.into_iter().map(value_message).collect(),
        })),
        Json::Object(entries) => Some(Kind::ObjectValue(ObjectValue {
            fields: field_messages(entries),
        })),
    };
    Value { kind }
}

/// Converts a count, saturating: VecStore's fields are signed.
pub(super) fn int32(count: u64) -> i32 {
    count.try_into().unwrap_or(i32::MAX)
}

pub(super) fn int64(count: u64) -> i64 {
    count.try_into().unwrap_or(i64::MAX)
}
