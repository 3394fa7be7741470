//! The values, documents and schema declarations of requests: parsed, but not yet bound to a schema.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::hash::{Hash, Hasher};
use std::sync::Arc;

use serde::{Deserialize, Deserializer, Serialize};

use super::embedding::EmbedChange;
use super::multi_vector::MultiVector;
use super::{AttributeType, DistanceMetric, FullTextChange, IdKind};

/// An untyped request value: JSON's types, with number lists kept flat because most of them are vectors.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub enum RawValue {
    /// `null`.
    Null,
    /// `true` or `false`.
    Bool(bool),
    /// An integer that fits i64.
    Int(i64),
    /// An integer above `i64::MAX`.
    Uint(u64),
    /// A number with a fraction or an exponent; finite.
    Float(f64),
    /// Text.
    String(Arc<str>),
    /// A list of numbers only, integers among them below 2^53; `integers` if none had a fraction.
    Numbers {
        /// The numbers.
        values: Vec<f64>,
        /// Whether all were written as integers.
        integers: bool,
    },
    /// Any other list.
    Array(Vec<RawValue>),
    /// An object, in input order. An oversized one is truncated to the entry limit of sparse vectors plus one.
    Object(Vec<(Arc<str>, RawValue)>),
}

/// 2^53, from which f64 no longer distinguishes consecutive integers.
const EXACT_INTEGER_LIMIT: f64 = 9_007_199_254_740_992.0;

impl RawValue {
    /// Reads an id from text: a number if it is spelled as one, without sign or leading zeros.
    pub fn id_of_text(text: &str) -> Self {
        let integer_id = text
            .parse::<u64>()
            .ok()
            .filter(|integer_id| integer_id.to_string() == text);
        integer_id.map_or_else(|| Self::String(text.into()), Self::Uint)
    }

    /// Converts a whole float to an integer: `12.0` is 12. `None` for a fraction, and from 2^53 on, where precision is lost.
    pub fn integer_of(float: f64) -> Option<i64> {
        let is_exact = float.fract() == 0.0 && float.abs() < EXACT_INTEGER_LIMIT;
        is_exact.then_some(float as i64)
    }

    /// Converts to JSON.
    pub fn to_json(&self) -> serde_json::Value {
        match self {
            Self::Null => serde_json::Value::Null,
            Self::Bool(value) => (*value).into(),
            Self::Int(value) => (*value).into(),
            Self::Uint(value) => (*value).into(),
            Self::Float(value) => (*value).into(),
            Self::String(text) => (**text).into(),
            Self::Numbers {
                values,
                integers: true,
            } => values.iter().map(|value| *value as i64).collect(),
            Self::Numbers { values, .. } => values.iter().copied().collect(),
            Self::Array(items) => items.iter().map(Self::to_json).collect(),
            Self::Object(entries) => entries
                .iter()
                .map(|(name, value)| (&**name, value.to_json()))
                .collect(),
        }
    }

    /// The type name, for messages.
    pub fn type_name(&self) -> &'static str {
        match self {
            Self::Null => "null",
            Self::Bool(_) => "bool",
            Self::Int(_) | Self::Uint(_) => "integer",
            Self::Float(_) => "float",
            Self::String(_) => "string",
            Self::Numbers { .. } | Self::Array(_) => "array",
            Self::Object(_) => "object",
        }
    }
}

/// Hashes floats by their bits, so `0.0` and `-0.0` differ: good enough for cache keys, as `Eq` is not implemented.
impl Hash for RawValue {
    fn hash<H: Hasher>(&self, state: &mut H) {
        match self {
            Self::Null => {}
            Self::Bool(value) => value.hash(state),
            Self::Int(value) => value.hash(state),
            Self::Uint(value) => value.hash(state),
            Self::Float(value) => value.to_bits().hash(state),
            Self::String(text) => text.hash(state),
            Self::Numbers { values, .. } => state.write(bytemuck::cast_slice(values)),
            Self::Array(items) => items.hash(state),
            Self::Object(entries) => entries.hash(state),
        }
    }
}

/// Text as it is, anything else as JSON.
impl fmt::Display for RawValue {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::String(text) => f.write_str(text),
            other => other.to_json().fmt(f),
        }
    }
}

/// Attribute names and their values.
pub type RawAttributes = Vec<(Arc<str>, RawValue)>;

/// A document in an upsert or patch: its id and its attributes in input order, including nulls.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Document {
    /// The id as sent: `Int`, `Uint` or `String`.
    pub id: RawValue,
    /// Attribute names (shared among rows) and values.
    pub attributes: Vec<(Arc<str>, RawValue)>,
}

/// An attribute's schema declaration in a request.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct AttributeSpec {
    /// The declared type.
    pub kind: AttributeType,
    /// `filterable`, if given.
    pub filterable: Option<bool>,
    /// `regex`, if given; a type without options turns it off.
    pub regex: Option<bool>,
    /// `glob`, as `regex`.
    pub glob: Option<bool>,
    /// `fuzzy`, as `regex`.
    pub fuzzy: Option<bool>,
    /// `full_text_search`, if given: the options to change, or `Some(None)` to turn it off, as a type without options does.
    // Releases that write `None` as null name it `full_text`, so that neither side takes that for `Some(None)`.
    #[serde(
        rename = "full_text_search",
        default,
        skip_serializing_if = "Option::is_none",
        deserialize_with = "present"
    )]
    pub full_text: Option<Option<FullTextChange>>,
    /// `ann.distance_metric`, if given; `ann: true` leaves it `None`.
    pub metric: Option<DistanceMetric>,
    /// Whether `sparse_knn` is given: new sparse vectors need it.
    pub sparse_knn: bool,
    /// `embed`, if given.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub embed: Option<EmbedChange>,
    /// The shape, if the type is a list of vectors, for which `kind` is `Bytes`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub multi_vector: Option<MultiVector>,
    /// `tenant`, if given.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tenant: Option<bool>,
    /// Whether the type is `json`, for which `kind` is a string.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_json: bool,
    /// Whether documents may lack this dense vector, also if the first write declares it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub optional: bool,
    /// `sparse_knn.idf`, if given.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub idf: Option<bool>,
}

/// Tells a field that is null from one that is absent.
fn present<'de, T: Deserialize<'de>, D: Deserializer<'de>>(
    deserializer: D,
) -> Result<Option<T>, D::Error> {
    T::deserialize(deserializer).map(Some)
}

impl AttributeSpec {
    /// A type without any option.
    pub fn plain(kind: AttributeType) -> Self {
        Self {
            kind,
            filterable: None,
            regex: None,
            glob: None,
            fuzzy: None,
            full_text: None,
            metric: None,
            sparse_knn: false,
            embed: None,
            multi_vector: None,
            tenant: None,
            is_json: false,
            optional: false,
            idf: None,
        }
    }

    /// The type `json`.
    pub fn json() -> Self {
        Self {
            is_json: true,
            ..Self::plain(AttributeType::Scalar(super::ScalarType::String))
        }
    }
}

/// The `schema` part of a request.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct SchemaSpec {
    /// The declared kind of id.
    pub id_kind: Option<IdKind>,
    /// Attributes by name.
    pub attributes: BTreeMap<String, AttributeSpec>,
    /// Attributes to drop with all their values, before the rest of the request is processed.
    pub drops: BTreeSet<String>,
    /// Annotations to set, or to remove where `None`.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub annotations: BTreeMap<String, Option<String>>,
}
