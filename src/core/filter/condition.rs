//! Write conditions and their `{"$ref_new": attribute}` placeholders.

use std::sync::Arc;

use serde_json::{Map, Number, Value};

use super::parse::parse_at;
use crate::error::json::wrong_type;
use crate::error::{Error, Result};
use crate::types::condition::{Condition, Template};
use crate::types::document::RawValue;
use crate::types::filter::Filter;

const REF_NEW: &str = "$ref_new";

/// Operators that take a list. They treat an attribute missing from the new document as an empty list.
const LIST_OPERATORS: [&str; 4] = ["In", "NotIn", "ContainsAny", "NotContainsAny"];

/// Parses a condition found under `root`. Errors: as `parse_at`, and `Malformed` for a `$ref_new`
/// that names no attribute.
pub fn parse_condition(root: &str, json: &Value) -> Result<Condition> {
    let mut references = Vec::new();
    collect(root, json, &mut references)?;
    if references.is_empty() {
        return Ok(parse_at(root, json)?.into());
    }
    let template = RefNew {
        root: root.to_owned(),
        json: json.clone(),
        references,
    };
    // Dummy values suffice to validate the shape.
    template.fill(&|_, is_list_operand| {
        if is_list_operand {
            Value::Array(Vec::new())
        } else {
            Value::String(String::new())
        }
    })?;
    Ok(Condition::Referring(Arc::new(template)))
}

/// A JSON filter with placeholders. The body's nesting limit bounds its depth.
#[derive(Debug)]
struct RefNew {
    root: String,
    json: Value,
    references: Vec<String>,
}

impl RefNew {
    fn fill(&self, new: &dyn Fn(&str, bool) -> Value) -> Result<Filter> {
        parse_at(&self.root, &substitute(&self.json, false, new))
    }
}

impl Template for RefNew {
    fn source(&self) -> Option<(&str, &Value)> {
        Some((&self.root, &self.json))
    }

    fn references(&self) -> &[String] {
        &self.references
    }

    fn filter(&self, new: &dyn Fn(&str) -> RawValue) -> Result<Filter> {
        self.fill(&|name, is_list_operand| match new(name) {
            RawValue::Null if is_list_operand => Value::Array(Vec::new()),
            value => to_json(&value),
        })
    }
}

/// The referenced attribute; `None` if the object is not a reference.
fn reference<'a>(root: &str, fields: &'a Map<String, Value>) -> Result<Option<&'a str>> {
    let Some(name) = fields.get(REF_NEW) else {
        return Ok(None);
    };
    match (name, fields.len()) {
        (Value::String(name), 1) => Ok(Some(name)),
        (Value::String(_), n) => Err(Error::malformed(format!(
            "`{root}`: expected `{REF_NEW}` alone, found {n} fields"
        ))),
        (other, _) => Err(wrong_type(
            &format!("{root}: {REF_NEW}"),
            other,
            "the name of an attribute",
        )),
    }
}

fn collect(root: &str, json: &Value, references: &mut Vec<String>) -> Result<()> {
    match json {
        Value::Array(items) => items
            .iter()
            .try_for_each(|item| collect(root, item, references)),
        Value::Object(fields) => {
            if let Some(name) = reference(root, fields)?
                && !references.iter().any(|other| other == name)
            {
                references.push(name.to_owned());
            }
            Ok(())
        }
        _ => Ok(()),
    }
}

fn substitute(json: &Value, is_list_operand: bool, new: &dyn Fn(&str, bool) -> Value) -> Value {
    match json {
        Value::Array(items) => {
            let takes_list = match items.get(1) {
                Some(Value::String(op)) => LIST_OPERATORS.contains(&op.as_str()),
                _ => false,
            };
            let items = items.iter().enumerate();
            let items = items.map(|(index, item)| substitute(item, takes_list && index == 2, new));
            Value::Array(items.collect())
        }
        Value::Object(fields) => match fields.get(REF_NEW) {
            Some(Value::String(name)) => new(name, is_list_operand),
            _ => json.clone(),
        },
        _ => json.clone(),
    }
}

fn to_json(value: &RawValue) -> Value {
    let float = |value: f64| Number::from_f64(value).map_or(Value::Null, Value::Number);
    match value {
        RawValue::Null => Value::Null,
        RawValue::Bool(value) => Value::Bool(*value),
        RawValue::Int(value) => Value::from(*value),
        RawValue::Uint(value) => Value::from(*value),
        RawValue::Float(value) => float(*value),
        RawValue::String(text) => Value::String(text.to_string()),
        RawValue::Numbers { values, integers } => {
            let number_to_json = |value: &f64| match integers {
                true if *value < 0.0 => Value::from(*value as i64),
                true => Value::from(*value as u64),
                false => float(*value),
            };
            Value::Array(values.iter().map(number_to_json).collect())
        }
        RawValue::Array(items) => Value::Array(items.iter().map(to_json).collect()),
        RawValue::Object(entries) => {
            let entries = entries.iter();
            Value::Object(
                entries
                    .map(|(name, value)| (name.to_string(), to_json(value)))
                    .collect(),
            )
        }
    }
}
