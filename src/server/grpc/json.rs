//! Messages as objects of the JSON format, and the reverse, by the names of their fields.

use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::{Map, Number, Value as Json};

use crate::error::{Error, Result};

/// Builds an object of the fields that are not null.
pub(super) fn fields<const N: usize>(entries: [(&str, Json); N]) -> Map<String, Json> {
    let entries = entries.into_iter().filter(|(_, value)| !value.is_null());
    entries
        .map(|(name, value)| (name.to_owned(), value))
        .collect()
}

/// Converts a field for which the default means absent.
pub(super) fn unless_default<T: Default + PartialEq + Into<Json>>(value: T) -> Json {
    if value == T::default() {
        Json::Null
    } else {
        value.into()
    }
}

/// Converts an optional field.
pub(super) fn optional<T>(
    value: Option<T>,
    convert: impl FnOnce(T) -> Result<Json>,
) -> Result<Json> {
    value.map_or(Ok(Json::Null), convert)
}

/// Converts a number. JSON would take NaN and the infinities for null.
pub(super) fn finite(number: f64) -> Result<Json> {
    let json = Number::from_f64(number).map(Json::Number);
    json.ok_or_else(|| Error::invalid(format!("expected a finite number, found {number}")))
}

pub(super) fn check_finite(numbers: impl IntoIterator<Item = Option<f64>>) -> Result<()> {
    numbers
        .into_iter()
        .flatten()
        .try_for_each(|number| finite(number).map(drop))
}

/// Converts a message or a response, without the fields that are not set.
pub(super) fn to_json(message: impl Serialize) -> Result<Json> {
    let mut json = serde_json::to_value(message).map_err(mismatch)?;
    if let Json::Object(entries) = &mut json {
        entries.retain(|_, value| !value.is_null());
    }
    Ok(json)
}

/// Fills a message from a response of the JSON format.
pub(super) fn to_message<M: DeserializeOwned>(reply: impl Serialize) -> Result<M> {
    serde_json::from_value(to_json(reply)?).map_err(mismatch)
}

/// Encodes a vector as the JSON format's base64, which costs less than a tree of numbers.
pub(super) fn vector_json(vector: &[f32]) -> Json {
    let bytes: Vec<u8> = vector
        .iter()
        .flat_map(|number| number.to_le_bytes())
        .collect();
    base64_simd::STANDARD.encode_to_string(bytes).into()
}

/// Requires a message, a choice or an enum value. `name` is that of the field.
pub(super) fn required<T>(value: Option<T>, name: &str) -> Result<T> {
    value.ok_or_else(|| Error::malformed(format!("`{name}` is not set")))
}

pub(super) fn enum_value<E: TryFrom<i32>>(number: i32, name: &str) -> Result<E> {
    E::try_from(number).map_err(|_| Error::malformed(format!("`{name}`: unknown value {number}")))
}

fn mismatch(error: serde_json::Error) -> Error {
    Error::internal("a message does not match the JSON format").with_source(error)
}
