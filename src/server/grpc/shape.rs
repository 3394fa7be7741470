//! The check of a message before it is decoded.
//!
//! Two bytes can decode to hundreds, so the memory is charged first. Unknown fields are refused as they are over HTTP: a condition
//! that an older server ignored would change what a write does.

use std::collections::BTreeMap;
use std::sync::LazyLock;

use prost::Message;
use prost::encoding::{WireType, decode_key, decode_varint};
use prost_types::field_descriptor_proto::{Label, Type};
use prost_types::{DescriptorProto, FieldDescriptorProto, FileDescriptorSet};

use super::proto::DESCRIPTORS;
use crate::error::{Error, Result};
use crate::runtime::Meter;

/// The deepest nesting of messages, as in the decoder.
const DEPTH_MAX: usize = 100;
/// Memory for a field of a message or an element of a list, with its converted form and the spare capacity of lists.
const FIELD_BYTES: u64 = 64;
/// Memory for the first node of a map.
const MAP_BYTES: u64 = 640;
/// Memory for each byte of text or packed numbers: decoded, then copied or widened.
const EXPANSION: u64 = 3;
/// Memory for a number of a list that passes through the JSON format: decoded, as a JSON value and its copy, and typed.
const JSON_NUMBER_BYTES: u64 = 80;
/// The message whose values are converted without JSON values for their packed numbers.
const DOCUMENT: &str = ".elacsym.v1.Document";
/// The name of the lists of numbers that stay packed everywhere.
const VECTOR_FIELD: &str = "vector";

#[derive(Debug, Clone, Copy)]
enum Field {
    /// A message, with its position in [`SHAPES`].
    Message(usize),
    /// A list of numbers, each of so many bytes, which become JSON values outside a document.
    Numbers(u64),
    Other,
}

/// The layout of a type of message.
#[derive(Debug)]
pub(super) struct Shape {
    name: String,
    /// By field number.
    fields: BTreeMap<u32, Field>,
    memory_bytes: u64,
}

/// The descriptors of all files.
pub(super) static FILES: LazyLock<FileDescriptorSet> =
    LazyLock::new(|| FileDescriptorSet::decode(DESCRIPTORS).expect("generated descriptors"));

static SHAPES: LazyLock<Vec<Shape>> = LazyLock::new(|| {
    let mut messages = Vec::new();
    for file in &FILES.file {
        list_messages(
            &mut messages,
            &format!(".{}", file.package()),
            &file.message_type,
        );
    }
    let position = |type_name: &str| messages.iter().position(|(name, _)| name == type_name);
    let kind = |field: &FieldDescriptorProto| {
        let is_list = field.label() == Label::Repeated && field.name() != VECTOR_FIELD;
        match (position(field.type_name()), field.r#type()) {
            (Some(position), _) => Field::Message(position),
            (None, Type::Float) if is_list => Field::Numbers(4),
            (None, Type::Double) if is_list => Field::Numbers(8),
            (None, _) => Field::Other,
        }
    };
    let shape = |(name, message): &(String, &DescriptorProto)| {
        let fields = message.field.iter();
        let n_slots = fields
            .clone()
            .filter(|field| field.oneof_index.is_none())
            .count()
            + message.oneof_decl.len();
        Shape {
            name: name.clone(),
            fields: fields
                .map(|field| (field.number().unsigned_abs(), kind(field)))
                .collect(),
            // Only the entries of maps are nested types.
            memory_bytes: FIELD_BYTES * n_slots as u64
                + MAP_BYTES * message.nested_type.len() as u64,
        }
    };
    messages.iter().map(shape).collect()
});

fn list_messages<'a>(
    list: &mut Vec<(String, &'a DescriptorProto)>,
    scope: &str,
    messages: &'a [DescriptorProto],
) {
    for message in messages {
        let name = format!("{scope}.{}", message.name());
        list_messages(list, &name, &message.nested_type);
        list.push((name, message));
    }
}

impl Shape {
    /// Finds a type by its name, such as `.elacsym.v1.Id`.
    pub(super) fn named(name: &str) -> Option<&'static Self> {
        SHAPES.iter().find(|shape| shape.name == name)
    }

    /// Decodes a message of this type. Errors: `Malformed`; the meter's error if memory is short.
    pub(super) fn decode<M: Message + Default>(&self, bytes: &[u8], meter: &Meter) -> Result<M> {
        meter.charge(self.measure(bytes, 0, false)?)?;
        M::decode(bytes).map_err(|error| self.malformed(error))
    }

    /// Estimates the memory of a message, decoded and converted.
    fn measure(&self, mut bytes: &[u8], depth: usize, is_in_document: bool) -> Result<u64> {
        if depth > DEPTH_MAX {
            return Err(self.malformed(format!("expected at most {DEPTH_MAX} levels of nesting")));
        }
        let is_in_document = is_in_document || self.name == DOCUMENT;
        let mut memory_bytes = self.memory_bytes;
        while !bytes.is_empty() {
            let (number, wire_type) =
                decode_key(&mut bytes).map_err(|error| self.malformed(error))?;
            let field = self.fields.get(&number).ok_or_else(|| {
                self.malformed(format!("unknown field number {number}: generate the client from this server's `.proto` files"))
            })?;
            let length = match wire_type {
                WireType::Varint => decode_varint(&mut bytes).map(|_| 0),
                WireType::LengthDelimited => decode_varint(&mut bytes),
                WireType::ThirtyTwoBit => Ok(4),
                WireType::SixtyFourBit => Ok(8),
                WireType::StartGroup | WireType::EndGroup => {
                    return Err(self.malformed(format!("field {number} is a group")));
                }
            };
            let length = length.map_err(|error| self.malformed(error))?;
            let contents = usize::try_from(length)
                .ok()
                .and_then(|length| bytes.split_off(..length));
            let contents =
                contents.ok_or_else(|| self.malformed(format!("field {number} is truncated")))?;
            memory_bytes += match (field, wire_type) {
                (Field::Message(position), _) => {
                    SHAPES[*position].measure(contents, depth + 1, is_in_document)?
                }
                (Field::Numbers(width), _) if !is_in_document => length / width * JSON_NUMBER_BYTES,
                (_, WireType::LengthDelimited) => FIELD_BYTES + EXPANSION * length,
                (_, _) => EXPANSION * length,
            };
        }
        Ok(memory_bytes)
    }

    fn malformed(&self, cause: impl std::fmt::Display) -> Error {
        Error::malformed(format!(
            "invalid message `{}`: {cause}",
            self.name.trim_start_matches('.')
        ))
    }
}
