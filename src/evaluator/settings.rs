//! The settings that are compared, and the query that each makes of a question. Pure.

use serde_json::{Map, Value, json};

use crate::error::{Error, Result};

/// A text in a setting that stands for the question.
const PLACEHOLDER: &str = "$question";

/// A way to search: fields of a query.
#[derive(Debug, Clone)]
pub(super) struct Variant {
    pub(super) label: String,
    fields: Map<String, Value>,
}

impl Variant {
    /// The search box as it is.
    pub(super) fn plain() -> Self {
        Self {
            label: "default".to_owned(),
            fields: Map::new(),
        }
    }

    pub(super) fn semantic(weight: f64) -> Self {
        Self {
            label: format!("semantic {weight}"),
            fields: Map::from_iter([("search".to_owned(), json!({"semantic": weight}))]),
        }
    }

    /// Parses `[NAME=]JSON`. Errors: `InvalidRequest`.
    pub(super) fn parse(text: &str) -> Result<Self> {
        let named = text.split_once('=').filter(|(name, _)| !name.contains('{'));
        let (label, json) = named.unwrap_or((text, text));
        let fields: Map<String, Value> = serde_json::from_str(json).map_err(|error| {
            Error::invalid(format!(
                "--setting: expected fields of a query, such as titles='{{\"search\": {{\"fields\": [\"title\"]}}}}', found `{text:.80}`"
            ))
            .with_source(error)
        })?;
        let setting = Self {
            label: label.to_owned(),
            fields,
        };
        let has_own_text = setting
            .fields
            .get("search")
            .is_some_and(|search| !search["query"].is_null());
        if (has_own_text || !setting.uses_search_box()) && !json.contains(PLACEHOLDER) {
            return Err(Error::invalid(format!(
                "--setting `{label:.80}` does not use the question: write \"{PLACEHOLDER}\" where it belongs"
            )));
        }
        if setting
            .fields
            .get("search")
            .is_some_and(|search| !search.is_object())
        {
            return Err(Error::invalid(format!(
                "--setting `{label:.80}`: expected a map as `search`"
            )));
        }
        Ok(setting)
    }

    /// Whether the question goes into a search box, which the setting may adjust.
    pub(super) fn uses_search_box(&self) -> bool {
        self.fields.contains_key("search")
            || !["rank_by", "queries"]
                .iter()
                .any(|name| self.fields.contains_key(*name))
    }

    /// Adds the fields to `query`, which has the default `search` if the setting uses one.
    pub(super) fn apply(&self, mut query: Value, question: &str) -> Value {
        if self.uses_search_box() {
            query["search"]["query"] = question.into();
        }
        for (name, value) in &self.fields {
            match (name.as_str(), fill(value, question)) {
                ("search", Value::Object(options)) => options
                    .into_iter()
                    .for_each(|(name, option)| query["search"][name] = option),
                ("top_k", value) => query["limit"] = value,
                (_, value) => query[name] = value,
            }
        }
        query
    }
}

fn fill(value: &Value, question: &str) -> Value {
    match value {
        Value::String(text) => text.replace(PLACEHOLDER, question).into(),
        Value::Array(items) => items.iter().map(|item| fill(item, question)).collect(),
        Value::Object(fields) => fields
            .iter()
            .map(|(name, field)| (name, fill(field, question)))
            .collect(),
        other => other.clone(),
    }
}
