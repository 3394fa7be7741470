//! Aggregations: `aggregate_by` and `group_by`.

use std::collections::BTreeSet;

use serde_json::Value;

use crate::error::{Error, Result};
use crate::query::request::{Fold, GroupBy};
use crate::types::limits;
use crate::wire::json::fields::{FromJson, as_object};
use crate::wire::json::reader::{clip, invalid, malformed, unknown_variant, wrong_type};

const GROUP_BY: &str = "group_by";

/// Names of the aggregate functions.
const FUNCTIONS: [&str; 6] = ["Count", "Sum", "Avg", "Min", "Max", "ApproxPercentile"];

/// Aggregate functions by label.
#[derive(Default)]
#[cfg_attr(
    feature = "schema",
    derive(schemars::JsonSchema),
    schemars(inline, with = "std::collections::BTreeMap<String, Vec<Value>>")
)]
pub(crate) struct Aggregations(pub(crate) Vec<(String, Fold)>);

impl FromJson<'_> for Aggregations {
    fn from_json(path: &str, value: &Value) -> Result<Self> {
        let folds = as_object(path, value, "a map")?;
        if !(1..=limits::AGGREGATES_MAX).contains(&folds.len()) {
            let message = format!(
                "expected 1 to {}, found {}",
                limits::AGGREGATES_MAX,
                folds.len()
            );
            return Err(invalid(path, message));
        }
        let folds = folds.iter().map(|(label, fold)| {
            let function_path = format!("{path}.{}", clip(label));
            Ok((label.clone(), parse_function(&function_path, fold)?))
        });
        folds.collect::<Result<_>>().map(Self)
    }
}

fn parse_function(path: &str, fold: &Value) -> Result<Fold> {
    let Value::Array(items) = fold else {
        return Err(wrong_type(path, fold, "a sequence"));
    };
    match items.as_slice() {
        [Value::String(name)] if name == "Count" => Ok(Fold::Count),
        // Older clients count ids.
        [Value::String(name), Value::String(id)] if name == "Count" => match id.as_str() {
            "id" => Ok(Fold::Count),
            other => Err(invalid(
                path,
                format!("`Count` counts documents, not `{}`", clip(other)),
            )),
        },
        [Value::String(name), Value::String(attribute)] if name == "Sum" => {
            Ok(Fold::Sum(attribute.clone()))
        }
        [Value::String(name), Value::String(attribute)] if name == "Avg" => {
            Ok(Fold::Mean(attribute.clone()))
        }
        [Value::String(name), Value::String(attribute)] if name == "Min" => {
            Ok(Fold::Least(attribute.clone()))
        }
        [Value::String(name), Value::String(attribute)] if name == "Max" => {
            Ok(Fold::Greatest(attribute.clone()))
        }
        [Value::String(name), Value::String(attribute), fraction] if name == "ApproxPercentile" => {
            match fraction.as_f64() {
                Some(fraction) if limits::PERCENTILE_FRACTIONS.contains(&fraction) => {
                    Ok(Fold::Percentile(attribute.clone(), fraction))
                }
                _ => Err(invalid(
                    path,
                    format!(
                        "expected a fraction from 0 to 1, such as 0.99 for the 99th percentile, found {fraction}"
                    ),
                )),
            }
        }
        [Value::String(name), ..] if !FUNCTIONS.contains(&name.as_str()) => {
            Err(unknown_variant(path, name, &FUNCTIONS))
        }
        _ => Err(malformed(
            path,
            "unknown form: expected [\"Count\"], [\"Sum\", attribute] or [\"ApproxPercentile\", attribute, 0.99]",
        )),
    }
}

/// The keys of `group_by`.
#[derive(Default)]
#[cfg_attr(
    feature = "schema",
    derive(schemars::JsonSchema),
    schemars(inline, with = "Vec<Value>")
)]
#[cfg_attr(feature = "schema", schemars(extend("items" = {
    "type": ["string", "object"],
    "additionalProperties": {"type": "array", "items": {"type": "string"}},
})))]
pub(crate) struct GroupKeys(Vec<GroupBy>);

impl FromJson<'_> for GroupKeys {
    fn from_json(path: &str, value: &Value) -> Result<Self> {
        let items = <&Vec<Value>>::from_json(path, value)?;
        if items.len() > limits::GROUP_KEYS_MAX {
            let message = format!(
                "too many attributes: expected at most {}, found {}",
                limits::GROUP_KEYS_MAX,
                items.len()
            );
            return Err(invalid(GROUP_BY, message));
        }
        let groups: Vec<GroupBy> = items.iter().map(parse_group).collect::<Result<_>>()?;
        if groups.iter().filter(|group| group.each).count() > limits::GROUP_LISTS_MAX {
            return Err(invalid(GROUP_BY, "at most one `ForEachUnique` is allowed"));
        }
        Ok(Self(groups))
    }
}

impl GroupKeys {
    /// Returns the keys. Errors: `InvalidRequest` for `id`, or a name used twice among them and `folds`.
    pub(crate) fn validate(self, folds: &[(String, Fold)]) -> Result<Vec<GroupBy>> {
        let mut labels: BTreeSet<&str> = folds.iter().map(|(label, _)| label.as_str()).collect();
        let mut attributes = BTreeSet::new();
        for group in &self.0 {
            if group.attribute == "id" {
                return Err(invalid(GROUP_BY, "cannot group by `id`"));
            }
            if !labels.insert(&group.label) || !attributes.insert(&group.attribute) {
                let message = format!("`{}` appears twice", clip(&group.label));
                return Err(invalid(GROUP_BY, message));
            }
        }
        let longest_label = labels.iter().map(|label| label.len()).max().unwrap_or(0);
        if !self.0.is_empty() && longest_label > limits::LABEL_BYTES_MAX {
            let message = format!(
                "expected labels of at most {} bytes, found one of {longest_label}",
                limits::LABEL_BYTES_MAX
            );
            return Err(invalid(GROUP_BY, message));
        }
        Ok(self.0)
    }
}

fn parse_group(group_key: &Value) -> Result<GroupBy> {
    let (alias, expression) = match group_key {
        Value::String(attribute) => {
            return Ok(GroupBy {
                label: attribute.clone(),
                attribute: attribute.clone(),
                each: false,
            });
        }
        Value::Object(entry) if entry.len() == 1 => match entry.iter().next() {
            Some(entry) => entry,
            None => return Err(unknown_group_form()),
        },
        _ => return Err(unknown_group_form()),
    };
    match expression.as_array().map(Vec::as_slice) {
        Some([Value::String(name), Value::String(attribute)]) if name == "ForEachUnique" => {
            Ok(GroupBy {
                label: alias.clone(),
                attribute: attribute.clone(),
                each: true,
            })
        }
        Some([Value::String(name), ..]) if name != "ForEachUnique" => {
            Err(unknown_variant(GROUP_BY, name, &["ForEachUnique"]))
        }
        _ => Err(unknown_group_form()),
    }
}

fn unknown_group_form() -> Error {
    malformed(
        GROUP_BY,
        "unknown form: expected an attribute or {alias: [\"ForEachUnique\", attribute]}",
    )
}
