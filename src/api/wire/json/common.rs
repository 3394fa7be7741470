//! Field types that several requests share.

use std::collections::BTreeSet;

use serde_json::Value;

use super::fields::{FromJson, Object, as_object};
use super::reader::{invalid, unknown_variant, wrong_type};
use crate::error::Result;
use crate::filter;
use crate::query::plan::Plan;
use crate::text::{FragmentBy, OffsetUnit};
use crate::types::filter::Filter;
use crate::types::{DistanceMetric, Language, Tokenizer, limits};

impl FromJson<'_> for bool {
    fn from_json(path: &str, value: &Value) -> Result<Self> {
        value
            .as_bool()
            .ok_or_else(|| wrong_type(path, value, "a boolean"))
    }
}

impl FromJson<'_> for u64 {
    fn from_json(path: &str, value: &Value) -> Result<Self> {
        value
            .as_u64()
            .ok_or_else(|| wrong_type(path, value, "an unsigned integer"))
    }
}

impl FromJson<'_> for f64 {
    fn from_json(path: &str, value: &Value) -> Result<Self> {
        value
            .as_f64()
            .ok_or_else(|| wrong_type(path, value, "a number"))
    }
}

impl<'a> FromJson<'a> for &'a str {
    fn from_json(path: &str, value: &'a Value) -> Result<Self> {
        value
            .as_str()
            .ok_or_else(|| wrong_type(path, value, "a string"))
    }
}

impl<'a> FromJson<'a> for &'a Vec<Value> {
    fn from_json(path: &str, value: &'a Value) -> Result<Self> {
        value
            .as_array()
            .ok_or_else(|| wrong_type(path, value, "a sequence"))
    }
}

impl<'a> FromJson<'a> for &'a Value {
    fn from_json(_: &str, value: &'a Value) -> Result<Self> {
        Ok(value)
    }
}

/// Saturates; range checks are left to the caller.
impl FromJson<'_> for usize {
    fn from_json(path: &str, value: &Value) -> Result<Self> {
        Ok(Self::try_from(u64::from_json(path, value)?).unwrap_or(Self::MAX))
    }
}

/// A lifetime in seconds.
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(inline, extend("minimum" = 1)))]
pub(crate) struct Ttl(pub(crate) u64);

impl FromJson<'_> for Ttl {
    fn from_json(path: &str, value: &Value) -> Result<Self> {
        // Python's `timedelta.total_seconds()` is a float.
        match f64::from_json(path, value)? {
            seconds if seconds > 0.0 => Ok(Self(seconds.ceil() as u64)),
            _ => Err(invalid(
                path,
                format!("expected seconds above 0, or null for no expiry, found {value}"),
            )),
        }
    }
}

/// A boolean, or a more specific value.
#[cfg_attr(
    feature = "schema",
    derive(schemars::JsonSchema),
    schemars(untagged, inline, description = "")
)]
pub(crate) enum BoolOr<T> {
    Bool(bool),
    Value(T),
}

impl<'a, T: Object<'a>> FromJson<'a> for BoolOr<T> {
    fn from_json(path: &str, value: &'a Value) -> Result<Self> {
        match value {
            Value::Bool(flag) => Ok(Self::Bool(*flag)),
            value => T::read(path, as_object(path, value, "a boolean or a map")?).map(Self::Value),
        }
    }
}

/// A filter: `[attribute, operator, value]`, `["And", [...]]`, `["Or", [...]]` or `["Not", filter]`,
/// or text such as `year >= 1900 AND genre = 'sea'`.
#[cfg_attr(
    feature = "schema",
    derive(schemars::JsonSchema),
    schemars(rename = "Filter", with = "Value")
)]
#[cfg_attr(feature = "schema", schemars(extend("type" = ["array", "string"])))]
pub(crate) struct FilterExpr(pub(crate) Filter);

impl FromJson<'_> for FilterExpr {
    fn from_json(path: &str, value: &Value) -> Result<Self> {
        filter::parse_at(path, value).map(Self)
    }
}

/// A list of attribute names. Duplicates are ignored.
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(inline))]
pub(crate) struct AttributeNames(pub(crate) Vec<String>);

impl FromJson<'_> for AttributeNames {
    fn from_json(path: &str, value: &Value) -> Result<Self> {
        let items = <&Vec<Value>>::from_json(path, value)?;
        if items.len() > limits::ATTRIBUTES_MAX {
            let message = format!(
                "too many names: expected at most {}, found {}",
                limits::ATTRIBUTES_MAX,
                items.len()
            );
            return Err(invalid(path, message));
        }
        let mut names = Vec::with_capacity(items.len());
        let mut seen_names = BTreeSet::new();
        for item in items {
            let name = <&str>::from_json(path, item)?;
            if seen_names.insert(name) {
                names.push(name.to_owned());
            }
        }
        Ok(Self(names))
    }
}

impl FromJson<'_> for BoolOr<AttributeNames> {
    fn from_json(path: &str, value: &Value) -> Result<Self> {
        match value {
            Value::Bool(flag) => Ok(Self::Bool(*flag)),
            Value::Array(_) => AttributeNames::from_json(path, value).map(Self::Value),
            other => Err(wrong_type(path, other, "a boolean or a sequence")),
        }
    }
}

/// The encoding of vectors in a response.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum VectorEncoding {
    /// JSON numbers, in the shortest form that round-trips as f32.
    #[default]
    Float,
    /// Base64 of little-endian elements of the stored type.
    Base64,
}

impl VectorEncoding {
    const ALL: [Self; 2] = [Self::Float, Self::Base64];

    fn name(self) -> &'static str {
        match self {
            Self::Float => "float",
            Self::Base64 => "base64",
        }
    }
}

/// An enum variant, written as its name.
pub(crate) struct Keyword<T>(pub(crate) T);

/// Implements [`Keyword`] for enums with `ALL` and `name`; the literal names the OpenAPI component.
macro_rules! keywords {
    ($($type:ident => $component:literal,)*) => {$(
        impl FromJson<'_> for Keyword<$type> {
            fn from_json(path: &str, value: &Value) -> Result<Self> {
                let name = <&str>::from_json(path, value)?;
                let variant = $type::ALL.into_iter().find(|variant| variant.name() == name);
                variant.map(Self).ok_or_else(|| unknown_variant(path, name, &$type::ALL.map($type::name)))
            }
        }

        #[cfg(feature = "schema")]
        impl schemars::JsonSchema for Keyword<$type> {
            fn schema_name() -> std::borrow::Cow<'static, str> {
                $component.into()
            }

            fn json_schema(_: &mut schemars::SchemaGenerator) -> schemars::Schema {
                schemars::json_schema!({"type": "string", "enum": $type::ALL.map($type::name)})
            }
        }
    )*};
}

keywords! {
    DistanceMetric => "DistanceMetric",
    FragmentBy => "FragmentBy",
    Language => "Language",
    OffsetUnit => "OffsetUnit",
    Plan => "SearchPlan",
    Tokenizer => "Tokenizer",
    VectorEncoding => "VectorEncoding",
}
