//! Writes JSON values as a message. A value without a field of its type is left out: only settings without effect can be such.

use prost::encoding::{WireType, encode_key, encode_varint};
use prost_types::field_descriptor_proto::Type;
use serde_json::Value;

use super::replies::restate;
use super::schema::{Field, Kind, Message};

/// Encodes a reply that has the form of its REST route.
pub(super) fn message(message: &Message, value: Value) -> Vec<u8> {
    let (mut fields, mut bytes) = (restate(message, value), Vec::new());
    for field in &message.fields {
        match (&field.kind, fields.remove(&field.name)) {
            (_, None | Some(Value::Null)) => {}
            (Kind::Map(id), Some(Value::Object(entries))) => {
                for (key, value) in entries {
                    let mut entry = Vec::new();
                    for (part, value) in id.get().fields.iter().zip([key.into(), value]) {
                        put(&mut entry, part, value);
                    }
                    put_delimited(&mut bytes, field, &entry);
                }
            }
            (Kind::Scalar(Type::Float), Some(Value::Array(items))) => {
                let numbers = items
                    .iter()
                    .filter_map(Value::as_f64)
                    .flat_map(|number| (number as f32).to_le_bytes());
                put_delimited(&mut bytes, field, &Vec::from_iter(numbers));
            }
            (_, Some(Value::Array(items))) if field.is_list => items
                .into_iter()
                .for_each(|item| put(&mut bytes, field, item)),
            (_, Some(value)) => put(&mut bytes, field, value),
        }
    }
    bytes
}

fn put_delimited(bytes: &mut Vec<u8>, field: &Field, contents: &[u8]) {
    encode_key(field.number, WireType::LengthDelimited, bytes);
    encode_varint(contents.len() as u64, bytes);
    bytes.extend_from_slice(contents);
}

fn put(bytes: &mut Vec<u8>, field: &Field, value: Value) {
    let integer = match (&field.kind, value) {
        (Kind::Message(id), value) => {
            return put_delimited(bytes, field, &message(id.get(), value));
        }
        (Kind::Scalar(Type::String), Value::String(text)) => {
            return put_delimited(bytes, field, text.as_bytes());
        }
        (Kind::Scalar(Type::Float), Value::Number(number)) => {
            return prost::encoding::float::encode(
                field.number,
                &(number.as_f64().unwrap_or_default() as f32),
                bytes,
            );
        }
        (Kind::Scalar(Type::Double), Value::Number(number)) => {
            return prost::encoding::double::encode(
                field.number,
                &number.as_f64().unwrap_or_default(),
                bytes,
            );
        }
        (Kind::Enum(names), Value::String(name)) => names
            .iter()
            .find(|(_, own_name)| *own_name == name)
            .map(|(number, _)| *number),
        (Kind::Scalar(Type::Bool), Value::Bool(flag)) => Some(flag.into()),
        (Kind::Scalar(Type::Int32 | Type::Int64), value) => value.as_i64().map(i64::cast_unsigned),
        (Kind::Scalar(Type::Uint32 | Type::Uint64), value) => value.as_u64(),
        _ => None,
    };
    if let Some(integer) = integer {
        prost::encoding::uint64::encode(field.number, &integer, bytes);
    }
}
