//! Suggestions for requests that use other search engines' field names.

use serde_json::{Map, Value, json};

use super::json::clip;

/// Maximum vector components quoted in a suggestion.
const NUMBERS_MAX: usize = 8;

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
pub(super) fn in_query(name: &str, fields: &Map<String, Value>) -> Option<String> {
    let value = fields.get(name)?;
    let hint = match plain(name).as_str() {
        "vector" | "vectors" | "queryvector" | "queryvectors" | "nearvector" | "knn" => {
            nearest("vector", value)
        }
        "embedding" | "embeddings" | "queryembedding" | "queryembeddings" => {
            nearest("embedding", value)
        }
        "query" | "q" | "text" | "querytext" | "querytexts" | "querystring" | "search" => {
            match value {
                Value::Array(_) if is_vector(value) => nearest("vector", value),
                Value::String(text) => by_words(text),
                _ => by_words("some words"),
            }
        }
        "filter" | "where" | "queryfilter" | "prefilter" | "postfilter" => filters(value),
        "k" | "n" | "size" | "topn" | "topk" | "nresults" | "numresults" | "maxresults" => {
            let count = value.as_u64().unwrap_or(10);
            format!("\"limit\": {count}")
        }
        "from" | "skip" | "start" => {
            let count = value.as_u64().unwrap_or(10);
            format!("\"offset\": {count}")
        }
        "sort" | "sortby" | "order" | "orderby" => match value {
            Value::String(name) => format!("\"rank_by\": {}", json!([clip(name), "asc"])),
            _ => "\"rank_by\": [attribute, \"asc\"]".to_owned(),
        },
        "select" | "fields" | "source" | "outputfields" | "returnfields" | "include" => match value
        {
            Value::Array(names)
                if names.iter().all(Value::is_string) && names.len() <= NUMBERS_MAX =>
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
pub(super) fn in_write(name: &str) -> Option<&'static str> {
    match plain(name).as_str() {
        "documents" | "docs" | "records" | "points" | "objects" | "items" | "rows" | "data"
        | "vectors" | "embeddings" | "upsert" | "upserts" | "insert" | "id" | "ids" | "add" => {
            Some("\"upsert_rows\": [{\"id\": 1, \"vector\": [0.1, 0.2], \"title\": \"x\"}]")
        }
        _ => None,
    }
}

/// Normalizes case and underscores, so that `topK` matches `top_k`.
fn plain(name: &str) -> String {
    let letters = name.chars().filter(|letter| *letter != '_');
    letters.take(64).flat_map(char::to_lowercase).collect()
}

fn is_vector(value: &Value) -> bool {
    let numbers = value.as_array().filter(|numbers| !numbers.is_empty());
    numbers.is_some_and(|numbers| numbers.iter().all(Value::is_number))
}

fn nearest(attribute: &str, value: &Value) -> String {
    // For a list or map of vectors, use the first as the example.
    let vector = match value {
        Value::Array(vectors) if vectors.first().is_some_and(is_vector) => vectors.first(),
        Value::Object(parts) => parts.values().find(|part| is_vector(part)),
        other => Some(other),
    };
    let vector = match vector
        .filter(|vector| is_vector(vector))
        .and_then(Value::as_array)
    {
        None => "[0.1, 0.2]".to_owned(),
        Some(numbers) => {
            let shown = numbers.iter().take(NUMBERS_MAX).map(Value::to_string);
            let shown: Vec<String> = shown.collect();
            let more = if numbers.len() > NUMBERS_MAX {
                ", ..."
            } else {
                ""
            };
            format!("[{}{more}]", shown.join(", "))
        }
    };
    format!("\"rank_by\": [\"{attribute}\", \"ANN\", {vector}]")
}

fn by_words(text: &str) -> String {
    format!("\"rank_by\": [attribute, \"BM25\", {}]", json!(clip(text)))
}

/// Translates the first condition of a map-style filter. String filters pass through.
fn filters(value: &Value) -> String {
    let test = match value {
        Value::String(text) => return format!("\"filters\": {}", json!(clip(text))),
        Value::Object(tests) => tests.iter().find_map(|(name, test)| match test {
            Value::Object(test) => {
                let (sign, operand) = test.iter().next()?;
                let (_, op) = COMPARISONS.into_iter().find(|(known, _)| known == sign)?;
                Some(json!([clip(name), op, operand]))
            }
            Value::Array(_) | Value::Null => None,
            operand => Some(json!([clip(name), "Eq", operand])),
        }),
        Value::Array(_) => return "filters".to_owned(),
        _ => None,
    };
    let shown = test.map(|test| test.to_string());
    let shown = shown.filter(|text| text.len() <= 200);
    let shown = shown.unwrap_or_else(|| json!(["year", "Gte", 1900]).to_string());
    format!("\"filters\": {shown}")
}
