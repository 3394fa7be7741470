//! Reads a message into JSON values, and charges their memory first.
//!
//! Unknown fields are refused: a condition that was ignored would change what a write does.

use std::fmt::Display;

use prost::encoding::{WireType, decode_key, decode_varint};
use prost_types::field_descriptor_proto::Type;
use serde_json::{Map, Value};

use super::requests::restate;
use super::schema::{Field, Kind, Message};
use crate::error::{Error, Result};
use crate::runtime::Meter;

/// Levels of messages, as in other decoders. An object of a payload takes three.
const DEPTH_MAX: usize = 100;
/// Memory for an element of a list, with spare capacity and its converted form.
const ELEMENT_BYTES: u64 = 80;
/// Memory for the first node of an object.
const OBJECT_BYTES: u64 = 640;
/// Memory for each byte of text: decoded, then copied.
const TEXT_EXPANSION: u64 = 3;

/// Reads a request in the form of its REST route. Errors: `Malformed`; those of the meter.
pub(super) fn message(message: &Message, bytes: &[u8], meter: &Meter) -> Result<Value> {
    Decoder {
        message,
        meter,
        depth: 0,
    }
    .read(bytes)
}

#[derive(Clone, Copy)]
struct Decoder<'a> {
    message: &'a Message,
    meter: &'a Meter,
    depth: usize,
}

fn default_of(field: &Field) -> Value {
    match &field.kind {
        Kind::Map(_) => Map::new().into(),
        _ if field.is_list => Value::Array(Vec::new()),
        Kind::Enum(names) => names[0].1.as_str().into(),
        Kind::Scalar(Type::String) => "".into(),
        Kind::Scalar(Type::Bool) => false.into(),
        Kind::Scalar(Type::Float | Type::Double) => 0.0.into(),
        Kind::Scalar(_) | Kind::Message(_) => 0.into(),
    }
}

fn wire_type_of(kind: &Kind) -> WireType {
    match kind {
        Kind::Scalar(Type::Float) => WireType::ThirtyTwoBit,
        Kind::Scalar(Type::Double) => WireType::SixtyFourBit,
        Kind::Scalar(Type::String | Type::Bytes) | Kind::Message(_) | Kind::Map(_) => {
            WireType::LengthDelimited
        }
        Kind::Scalar(_) | Kind::Enum(_) => WireType::Varint,
    }
}

impl Decoder<'_> {
    fn malformed(&self, cause: impl Display) -> Error {
        Error::malformed(format!("invalid message `{}`: {cause}", self.message.name))
    }

    fn read(&self, mut bytes: &[u8]) -> Result<Value> {
        if self.depth > DEPTH_MAX {
            return Err(self.malformed(format_args!(
                "expected at most {DEPTH_MAX} levels of nesting"
            )));
        }
        let fields = &self.message.fields;
        let mut values = Vec::from_iter(
            fields
                .iter()
                .map(|field| (!field.has_presence).then(|| default_of(field))),
        );
        while !bytes.is_empty() {
            let (number, wire_type) =
                decode_key(&mut bytes).map_err(|error| self.malformed(error))?;
            let position = fields.iter().position(|field| field.number == number);
            let position = position.ok_or_else(|| {
                self.malformed(format_args!(
                    "Elacsym does not support its field number {number}"
                ))
            })?;
            let field = &fields[position];
            // The format allows both, to merge messages. No client does so, and taking only the last could drop a condition.
            let is_repeated = |(other, value): (&Field, &Option<Value>)| {
                value.is_some()
                    && (other.number == number || other.is_alternative && field.is_alternative)
            };
            if field.has_presence && fields.iter().zip(&values).any(is_repeated) {
                return Err(self.malformed(format_args!(
                    "`{}` repeats or excludes an earlier field",
                    field.name
                )));
            }
            self.read_field(field, wire_type, &mut bytes, &mut values[position])?;
        }
        let named = fields
            .iter()
            .zip(values)
            .filter_map(|(field, value)| Some((field.name.clone(), value?)));
        let value = restate(&self.message.name, named.collect())
            .map_err(|problem| self.malformed(problem))?;
        if let Value::Object(entries) = &value {
            self.meter
                .charge(OBJECT_BYTES + ELEMENT_BYTES * entries.len().min(fields.len()) as u64)?;
        }
        Ok(value)
    }

    fn read_field(
        &self,
        field: &Field,
        wire_type: WireType,
        bytes: &mut &[u8],
        slot: &mut Option<Value>,
    ) -> Result<()> {
        let is_packed = field.is_list
            && wire_type == WireType::LengthDelimited
            && wire_type_of(&field.kind) != wire_type;
        if !is_packed && wire_type != wire_type_of(&field.kind) {
            return Err(self.malformed(format_args!("`{}` has another type", field.name)));
        }
        match slot {
            Some(Value::Array(items)) if is_packed => {
                let mut numbers = self.delimited(bytes)?;
                let n_numbers = match field.kind {
                    Kind::Scalar(Type::Float) => numbers.len() / size_of::<f32>(),
                    _ => numbers.iter().filter(|byte| **byte < 0x80).count(),
                };
                self.meter.charge(ELEMENT_BYTES * n_numbers as u64)?;
                items.reserve(n_numbers);
                while !numbers.is_empty() {
                    items.push(self.value(field, &mut numbers)?);
                }
            }
            Some(Value::Array(items)) if field.is_list => {
                self.meter.charge(ELEMENT_BYTES)?;
                items.push(self.value(field, bytes)?);
            }
            Some(Value::Object(entries)) if field.is_list => {
                if let Value::Array(mut entry) = self.value(field, bytes)?
                    && let (Some(value), Some(Value::String(key))) = (entry.pop(), entry.pop())
                {
                    self.meter.charge(if entries.is_empty() {
                        OBJECT_BYTES
                    } else {
                        2 * ELEMENT_BYTES
                    })?;
                    entries.insert(key, value);
                }
            }
            _ => *slot = Some(self.value(field, bytes)?),
        }
        Ok(())
    }

    fn delimited<'a>(&self, bytes: &mut &'a [u8]) -> Result<&'a [u8]> {
        let length = decode_varint(bytes).map_err(|error| self.malformed(error))?;
        usize::try_from(length)
            .ok()
            .and_then(|length| bytes.split_off(..length))
            .ok_or_else(|| self.malformed("it is truncated"))
    }

    fn fixed<const N: usize>(&self, bytes: &mut &[u8]) -> Result<[u8; N]> {
        bytes
            .split_off(..N)
            .and_then(|bytes| bytes.try_into().ok())
            .ok_or_else(|| self.malformed("it is truncated"))
    }

    fn value(&self, field: &Field, bytes: &mut &[u8]) -> Result<Value> {
        let (Kind::Message(id) | Kind::Map(id)) = field.kind else {
            return self.scalar(field, bytes);
        };
        Self {
            message: id.get(),
            depth: self.depth + 1,
            ..*self
        }
        .read(self.delimited(bytes)?)
    }

    /// Not inlined, since its large frame would be on the stack for each level.
    #[inline(never)]
    fn scalar(&self, field: &Field, bytes: &mut &[u8]) -> Result<Value> {
        let varint =
            |bytes: &mut &[u8]| decode_varint(bytes).map_err(|error| self.malformed(error));
        // JSON would make it null, which is no bound at all.
        let float = |number: f64| match number.is_nan() {
            true => Err(self.malformed(format_args!(
                "`{}`: expected a number, found NaN",
                field.name
            ))),
            false => Ok(number.clamp(f64::MIN, f64::MAX).into()),
        };
        Ok(match &field.kind {
            Kind::Enum(names) => {
                let number = varint(bytes)?;
                let name = names.iter().find(|(own_number, _)| *own_number == number);
                name.ok_or_else(|| {
                    self.malformed(format_args!(
                        "Elacsym does not support the value {number} of `{}`",
                        field.name
                    ))
                })?
                .1
                .as_str()
                .into()
            }
            Kind::Scalar(Type::String) => {
                let text = std::str::from_utf8(self.delimited(bytes)?)
                    .map_err(|_| self.malformed(format_args!("`{}` is not UTF-8", field.name)))?;
                self.meter.charge(TEXT_EXPANSION * text.len() as u64)?;
                text.into()
            }
            Kind::Scalar(Type::Bytes) => self.delimited(bytes).map(|_| Value::Null)?,
            Kind::Scalar(Type::Float) => float(f32::from_le_bytes(self.fixed(bytes)?).into())?,
            Kind::Scalar(Type::Double) => float(f64::from_le_bytes(self.fixed(bytes)?))?,
            Kind::Scalar(Type::Bool) => (varint(bytes)? != 0).into(),
            Kind::Scalar(Type::Int32 | Type::Int64) => varint(bytes)?.cast_signed().into(),
            _ => varint(bytes)?.into(),
        })
    }
}
