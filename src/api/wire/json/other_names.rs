//! Suggestions for requests that use other search engines' field names.

use serde_json::{Map, Value, json};

use super::reader::clip;

/// Maximum vector components quoted in a suggestion.
const QUOTED_ITEMS_MAX: usize = 8;

/// Operators of map-style filters, such as `{"year": {"$gte": 1900}}`.
const COMPARISONS: [(&str, &str); 8] = [
    ("$eq", "Eq"),
    ("$ne", "NotEq"),
    ("$gt", "Gt"),
    ("$gte", "Gte"),
    ("$lt", "Lt"),
    ("$lte", "Lte"),
    ("$in", "In"),
    ("$nin", "NotIn"),
];

/// Suggests the equivalent of another engine's query field, reusing the request's values where possible.
pub(crate) fn suggest_for_query(name: &str, fields: &Map<String, Value>) -> Option<String> {
    let value = fields.get(name)?;
    let hint = match normalize(name).as_str() {
        "vector" | "vectors" | "queryvector" | "queryvectors" | "nearvector" | "knn" => {
            vector_hint("vector", value)
        }
        "embedding" | "embeddings" | "queryembedding" | "queryembeddings" => {
            vector_hint("embedding", value)
        }
        "query" | "q" | "text" | "querytext" | "querytexts" | "querystring" | "search" => {
            match value {
                Value::Array(_) if is_vector(value) => vector_hint("vector", value),
                Value::String(text) => text_hint(text),
                _ => text_hint("some words"),
            }
        }
        "filter" | "where" | "queryfilter" | "prefilter" | "postfilter" => filter_hint(value),
        "k" | "n" | "size" | "topn" | "topk" | "nresults" | "numresults" | "maxresults" => {
            let limit = value.as_u64().unwrap_or(10);
            format!("\"limit\": {limit}")
        }
        "from" | "skip" | "start" => {
            let offset = value.as_u64().unwrap_or(10);
            format!("\"offset\": {offset}")
        }
        "sort" | "sortby" | "order" | "orderby" => match value {
            Value::String(name) => format!("\"rank_by\": {}", json!([clip(name), "asc"])),
            _ => "\"rank_by\": [attribute, \"asc\"]".to_owned(),
        },
        "select" | "fields" | "source" | "outputfields" | "returnfields" | "include" => match value
        {
            Value::Array(names)
                if names.iter().all(Value::is_string) && names.len() <= QUOTED_ITEMS_MAX =>
            {
                format!("\"include_attributes\": {}", json!(names))
            }
            _ => "\"include_attributes\": true".to_owned(),
        },
        "includemetadata" | "withpayload" | "includevalues" | "includevectors" | "withvectors"
        | "withvector" => "\"include_attributes\": true".to_owned(),
        "aggs" | "aggregations" | "facets" => "\"aggregate_by\": {\"n\": [\"Count\"]}".to_owned(),
        _ => return None,
    };
    Some(hint)
}

/// Suggests `upsert_rows` for another engine's document field.
pub(crate) fn suggest_for_write(name: &str) -> Option<&'static str> {
    match normalize(name).as_str() {
        "documents" | "docs" | "records" | "points" | "objects" | "items" | "rows" | "data"
        | "vectors" | "embeddings" | "upsert" | "upserts" | "insert" | "id" | "ids" | "add" => {
            Some("\"upsert_rows\": [{\"id\": 1, \"vector\": [0.1, 0.2], \"title\": \"x\"}]")
        }
        _ => None,
    }
}

/// Normalizes case and underscores, so that `topK` matches `top_k`.
fn normalize(name: &str) -> String {
    let letters = name.chars().filter(|letter| *letter != '_');
    letters.take(64).flat_map(char::to_lowercase).collect()
}

fn is_vector(value: &Value) -> bool {
    let components = value.as_array().filter(|components| !components.is_empty());
    components.is_some_and(|components| components.iter().all(Value::is_number))
}

fn vector_hint(attribute: &str, value: &Value) -> String {
    // For a list or map of vectors, use the first as the example.
    let vector = match value {
        Value::Array(vectors) if vectors.first().is_some_and(is_vector) => vectors.first(),
        Value::Object(fields) => fields.values().find(|field| is_vector(field)),
        other => Some(other),
    };
    let vector = match vector
        .filter(|vector| is_vector(vector))
        .and_then(Value::as_array)
    {
        None => "[0.1, 0.2]".to_owned(),
        Some(components) => {
            let quoted_components = components
                .iter()
                .take(QUOTED_ITEMS_MAX)
                .map(Value::to_string);
            let quoted_components: Vec<String> = quoted_components.collect();
            let ellipsis = if components.len() > QUOTED_ITEMS_MAX {
                ", ..."
            } else {
                ""
            };
            format!("[{}{ellipsis}]", quoted_components.join(", "))
        }
    };
    format!("\"rank_by\": [\"{attribute}\", \"ANN\", {vector}]")
}

fn text_hint(text: &str) -> String {
    format!("\"search\": {}", json!(clip(text)))
}

/// Translates the first condition of a map-style filter. String filters pass through.
fn filter_hint(value: &Value) -> String {
    let condition = match value {
        Value::String(text) => return format!("\"filters\": {}", json!(clip(text))),
        Value::Object(conditions) => {
            conditions
                .iter()
                .find_map(|(name, condition)| match condition {
                    Value::Object(condition) => {
                        let (sign, operand) = condition.iter().next()?;
                        let (_, op) = COMPARISONS.into_iter().find(|(symbol, _)| symbol == sign)?;
                        Some(json!([clip(name), op, operand]))
                    }
                    Value::Array(_) | Value::Null => None,
                    operand => Some(json!([clip(name), "Eq", operand])),
                })
        }
        Value::Array(_) => return "filters".to_owned(),
        _ => None,
    };
    let example = condition.map(|condition| condition.to_string());
    let example = example.filter(|text| text.len() <= 200);
    let example = example.unwrap_or_else(|| json!(["year", "Gte", 1900]).to_string());
    format!("\"filters\": {example}")
}
