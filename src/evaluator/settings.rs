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

    /// Whether a model ranks the rows of several queries, in place of a fusion.
    pub(super) fn reranks_several_queries(&self) -> bool {
        let reranker = self.fields.get("rerank_by");
        self.fields.contains_key("queries") && reranker.is_some_and(Value::is_object)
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

/// Makes each query in `body` return `attribute`, besides the attributes that the setting asks for.
pub(super) fn include_attribute(body: &mut Value, attribute: &str) {
    const INCLUDE: &str = "include_attributes";
    if body["queries"].is_array() {
        // Several queries each name their own attributes.
        let shared_attributes = body.as_object_mut().and_then(|body| body.remove(INCLUDE));
        let queries = body["queries"].as_array_mut().into_iter().flatten();
        for query in queries.filter(|query| query.is_object()) {
            if let Some(attributes) = shared_attributes.as_ref()
                && query[INCLUDE].is_null()
            {
                query[INCLUDE] = attributes.clone();
            }
            include_attribute(query, attribute);
        }
    } else if attribute != "id" && body["exclude_attributes"].is_null() {
        match &mut body[INCLUDE] {
            Value::Array(names) if names.iter().all(|name| name != attribute) => {
                names.push(attribute.into());
            }
            none @ (Value::Null | Value::Bool(false)) => *none = vec![attribute].into(),
            _ => {}
        }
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
