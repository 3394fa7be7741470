//! Errors about a value in a JSON request.

use serde_json::Value;

use super::{Error, Fact};

/// Maximum characters of input quoted in a message.
const QUOTED_CHARS_MAX: usize = 100;

/// Names the path of the value, unless it is the root.
pub fn at_path(error: Error, path: &str) -> Error {
    if path.is_empty() {
        return error;
    }
    error
        .within(&format!("`{path}`"))
        .with_fact(Fact::Path(path.into()))
}

/// A type mismatch, worded as serde does.
pub fn wrong_type(path: &str, value: &Value, expected: &str) -> Error {
    let message = format!("invalid type: {}, expected {expected}", describe(value));
    at_path(Error::malformed(message), path)
}

/// Truncates input for quoting in a message.
pub fn clip(text: &str) -> String {
    text.chars().take(QUOTED_CHARS_MAX).collect()
}

fn describe(value: &Value) -> String {
    match value {
        Value::Null => "null".to_owned(),
        Value::Bool(value) => format!("boolean `{value}`"),
        Value::Number(number) if number.is_f64() => format!("floating point `{number}`"),
        Value::Number(number) => format!("integer `{number}`"),
        Value::String(text) => format!("string {:?}", clip(text)),
        Value::Array(_) => "sequence".to_owned(),
        Value::Object(_) => "map".to_owned(),
    }
}
