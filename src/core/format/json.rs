//! Canonical JSON with strict decoding. Input that does not re-encode to the same bytes was not written by this version and may
//! hold data it does not understand.

use serde::{Serialize, de::DeserializeOwned};
use serde_json::{Map, Value};

use super::frame::corrupt;
use crate::error::{Error, Result};

/// Maximum characters of an unexpected value shown in an error.
const DISPLAY_CHARS_MAX: usize = 80;

/// Encodes: fields in declared order, maps sorted, no white space.
pub(super) fn encode<T: Serialize>(value: &T) -> Result<Vec<u8>> {
    serde_json::to_vec(value)
        .map_err(|error| Error::internal("cannot encode value as JSON").with_source(error))
}

/// Decodes canonical JSON only. `what` names the part of the object.
///
/// Errors: `Corrupted` naming object, field, expected and found: for an unknown, a missing or a repeated
/// field, at any depth, and for any other spelling of the same value.
pub(super) fn decode<T: Serialize + DeserializeOwned>(
    key: &str,
    what: &str,
    bytes: &[u8],
) -> Result<T> {
    let value: T = serde_json::from_slice(bytes)
        .map_err(|error| corrupt(key, what, "JSON in this version's format", error))?;
    let canonical = encode(&value)?;
    if canonical == bytes {
        return Ok(value);
    }
    let values = (
        serde_json::from_slice::<Value>(&canonical),
        serde_json::from_slice::<Value>(bytes),
    );
    if let (Ok(canonical), Ok(found)) = values
        && let Some(difference) = difference(what, Some(&canonical), Some(&found))
    {
        let Difference {
            path,
            expected,
            found,
        } = difference;
        return Err(corrupt(key, &format!("field `{path}`"), expected, found));
    }
    let common_prefix = canonical.iter().zip(bytes).take_while(|(a, b)| a == b);
    let offset = common_prefix.count();
    Err(corrupt(
        key,
        what,
        "canonical JSON with each field once, in order, without white space",
        format_args!("a difference at byte {offset}"),
    ))
}

/// The first difference between two values.
struct Difference {
    path: String,
    expected: String,
    found: String,
}

fn difference(path: &str, expected: Option<&Value>, found: Option<&Value>) -> Option<Difference> {
    match (expected, found) {
        (Some(expected), Some(found)) if expected == found => None,
        (Some(Value::Object(expected)), Some(Value::Object(found))) => field_names(expected, found)
            .find_map(|name| {
                difference(
                    &format!("{path}.{name}"),
                    expected.get(name),
                    found.get(name),
                )
            }),
        (Some(Value::Array(expected)), Some(Value::Array(found))) => {
            (0..expected.len().max(found.len())).find_map(|position| {
                let path = format!("{path}[{position}]");
                difference(&path, expected.get(position), found.get(position))
            })
        }
        _ => Some(Difference {
            path: path.to_owned(),
            expected: display_value(expected),
            found: display_value(found),
        }),
    }
}

/// The field names of both objects, unexpected ones first.
fn field_names<'a>(
    expected: &'a Map<String, Value>,
    found: &'a Map<String, Value>,
) -> impl Iterator<Item = &'a String> {
    let unexpected_names = found.keys().filter(|name| !expected.contains_key(*name));
    unexpected_names.chain(expected.keys())
}

fn display_value(value: Option<&Value>) -> String {
    let Some(value) = value else {
        return "none".to_owned();
    };
    let text = value.to_string();
    match text.char_indices().nth(DISPLAY_CHARS_MAX) {
        Some((end, _)) => format!("{}...", text.get(..end).unwrap_or_default()),
        None => text,
    }
}
