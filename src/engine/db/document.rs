//! Documents and values, converted from Rust and JSON.

use std::sync::Arc;

use serde_json::Value as Json;
use uuid::Uuid;

use crate::types::DocId;
use crate::types::document::{self, RawValue};

/// An id and attributes. Also converts from a JSON object with an `id`.
#[derive(Debug, Clone, PartialEq)]
#[must_use]
pub struct Document(pub(super) document::Document);

impl Document {
    /// Starts a document. The id is an unsigned integer, a string of at most 64 bytes, or a UUID.
    pub fn new(id: impl Into<Literal>) -> Self {
        Self(document::Document {
            id: id.into().0,
            attributes: Vec::new(),
        })
    }

    /// Adds an attribute. Numbers under the name `vector` are a vector; other vectors must be declared.
    pub fn with(mut self, name: &str, value: impl Into<Literal>) -> Self {
        self.0.attributes.push((name.into(), value.into().0));
        self
    }
}

impl From<&Json> for Document {
    /// Converts an object. Any other value yields a document without an id, which a write rejects.
    fn from(json: &Json) -> Self {
        let fields = json.as_object().into_iter().flatten();
        fields
            .filter(|(name, _)| *name != "id")
            .fold(Self::new(json.get("id")), |document, (name, value)| {
                document.with(name, value)
            })
    }
}

impl From<Json> for Document {
    fn from(json: Json) -> Self {
        Self::from(&json)
    }
}

/// A value in a document or a filter, which the schema gives its type.
///
/// Converts from numbers, booleans, strings, UUIDs, JSON, and lists and options of these. Datetimes are ISO 8601 strings and
/// bytes are base64 strings.
#[derive(Debug, Clone, PartialEq)]
pub struct Literal(pub(super) RawValue);

impl Literal {
    /// The missing value. In a patch it removes the attribute.
    pub const NULL: Self = Self(RawValue::Null);
}

macro_rules! literal_from {
    ($($($source:ty),+ => |$value:ident| $raw:expr;)+) => {$($(
        impl From<$source> for Literal {
            fn from($value: $source) -> Self {
                Self($raw)
            }
        }
    )+)+};
}

literal_from! {
    bool => |value| RawValue::Bool(value);
    i64 => |value| RawValue::Int(value);
    i8, i16, i32, u8, u16, u32 => |value| RawValue::Int(value.into());
    u64 => |value| i64::try_from(value).map_or(RawValue::Uint(value), RawValue::Int);
    usize => |value| Self::from(value as u64).0;
    f64 => |value| RawValue::Float(value);
    f32 => |value| RawValue::Float(value.into());
    &str, String, &String => |value| RawValue::String(value[..].into());
    Uuid => |value| RawValue::String(value.to_string().into());
    Json, DocId => |value| Self::from(&value).0;
}

impl From<&DocId> for Literal {
    fn from(id: &DocId) -> Self {
        match id {
            DocId::Uint(id) => Self::from(*id),
            DocId::Uuid(id) => Self::from(*id),
            DocId::String(id) => Self::from(&**id),
        }
    }
}

impl From<&Json> for Literal {
    fn from(json: &Json) -> Self {
        // No type nests, so an empty container suffices for the error, and nothing recurses on deep input.
        let element = |json: &Json| match json {
            Json::Array(_) => RawValue::Array(Vec::new()),
            Json::Object(_) => RawValue::Object(Vec::new()),
            scalar => crate::filter::raw(scalar),
        };
        match json {
            Json::Array(items) if items.iter().all(Json::is_number) => {
                Self(crate::filter::raw(json))
            }
            Json::Array(items) => items.iter().map(element).map(Self).collect(),
            Json::Object(fields) => {
                let entries = fields
                    .iter()
                    .map(|(name, value)| (name.as_str().into(), element(value)));
                Self(RawValue::Object(entries.collect()))
            }
            scalar => Self(element(scalar)),
        }
    }
}

impl<T: Into<Self>> FromIterator<T> for Literal {
    fn from_iter<I: IntoIterator<Item = T>>(items: I) -> Self {
        let element = |item: T| match item.into().0 {
            // Bounds the depth, as for JSON.
            RawValue::Array(_) => RawValue::Array(Vec::new()),
            other => other,
        };
        let items: Vec<_> = items.into_iter().map(element).collect();
        let floats = items.iter().map(|item| match item {
            RawValue::Float(value) => Some(*value),
            _ => None,
        });
        Self(match floats.collect() {
            Some(values) if !items.is_empty() => RawValue::Numbers {
                values,
                integers: false,
            },
            _ => RawValue::Array(items),
        })
    }
}

impl<T: Into<Self>> From<Option<T>> for Literal {
    fn from(value: Option<T>) -> Self {
        value.map_or(Self::NULL, Into::into)
    }
}

impl<T: Into<Self>> From<Vec<T>> for Literal {
    fn from(items: Vec<T>) -> Self {
        items.into_iter().collect()
    }
}

impl<T: Into<Self>, const N: usize> From<[T; N]> for Literal {
    fn from(items: [T; N]) -> Self {
        items.into_iter().collect()
    }
}

impl<T: Into<Self> + Clone> From<&[T]> for Literal {
    fn from(items: &[T]) -> Self {
        items.iter().cloned().collect()
    }
}

impl<T: Into<Self> + Clone> From<&Vec<T>> for Literal {
    fn from(items: &Vec<T>) -> Self {
        items.as_slice().into()
    }
}

/// Estimates the size of a document, in place of the length of a request body.
pub(super) fn document_bytes(document: &document::Document) -> usize {
    value_bytes(&document.id) + entries_bytes(&document.attributes)
}

pub(super) fn entries_bytes(entries: &[(Arc<str>, RawValue)]) -> usize {
    entries
        .iter()
        .map(|(name, value)| name.len() + value_bytes(value))
        .sum()
}

pub(super) fn value_bytes(value: &RawValue) -> usize {
    let content_bytes = match value {
        RawValue::String(text) => text.len(),
        RawValue::Numbers { values, .. } => size_of_val(values.as_slice()),
        RawValue::Array(items) => items.iter().map(value_bytes).sum(),
        RawValue::Object(entries) => entries_bytes(entries),
        _ => 0,
    };
    size_of::<u64>() + content_bytes
}
