//! The legacy export: columnar pages of documents, all as of one seq.

use std::collections::BTreeMap;

use serde::Serialize;
use serde_json::{Value, json};

use super::body::{QueryBody, ResponseFormat, parse_query};
use super::reply::encode_query;
use super::views::parse_tree;
use crate::error::Result;
use crate::query::reply::QueryResponse;
use crate::runtime::Meter;

/// Documents per page.
const PAGE_ROWS: u64 = 1_000;

/// A page of documents, as columns of equal length.
#[derive(Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct Export {
    /// The values of each attribute; null where a document has none.
    attributes: BTreeMap<String, Vec<Value>>,
    /// The document ids, in ascending order.
    ids: Vec<Value>,
    /// The cursor of the next page; null on the last page.
    next_cursor: Option<String>,
    /// The values of the attribute `vector`.
    vectors: Vec<Value>,
    /// The memory of the rows that it was made of, bytes.
    #[serde(skip)]
    pub result_bytes: u64,
}

/// Builds the query for the page at `cursor`, of at most `max_rows` documents.
pub(crate) fn page_query(
    cursor: Option<&str>,
    max_rows: Option<u64>,
    meter: &Meter,
) -> Result<QueryBody> {
    // Clients send an empty cursor for the first page.
    let cursor = cursor.filter(|cursor| !matches!(*cursor, "" | "None" | "null"));
    let query = json!({
        "rank_by": ["id", "asc"],
        "limit": max_rows.unwrap_or(PAGE_ROWS).clamp(1, PAGE_ROWS),
        "include_attributes": true,
        "cursor": cursor.map_or(json!(true), Value::from),
    });
    parse_query(query.to_string().as_bytes(), meter)
}

impl Export {
    pub(crate) fn new(response: &QueryResponse, format: ResponseFormat) -> Result<Self> {
        to_columns(&encode_query(response, format, 0)?, response.memory_bytes())
    }
}

/// Transposes the rows of a query response into columns.
fn to_columns(response: &[u8], result_bytes: u64) -> Result<Export> {
    let mut response = parse_tree(response)?;
    let rows = match response["rows"].take() {
        Value::Array(rows) => rows,
        _ => Vec::new(),
    };
    let n_rows = rows.len();
    let (mut ids, mut vectors) = (Vec::with_capacity(n_rows), Vec::with_capacity(n_rows));
    let mut attributes = BTreeMap::new();
    for (index, row) in rows.into_iter().enumerate() {
        let Value::Object(row) = row else { continue };
        let mut vector = Value::Null;
        for (name, value) in row {
            match name.as_str() {
                "id" => ids.push(value),
                "vector" => vector = value,
                "$dist" => {}
                _ => {
                    let column = attributes.entry(name);
                    let column = column.or_insert_with(|| vec![Value::Null; n_rows]);
                    column[index] = value;
                }
            }
        }
        vectors.push(vector);
    }
    let next_cursor = response["next_cursor"].as_str().map(str::to_owned);
    Ok(Export {
        attributes,
        ids,
        next_cursor,
        vectors,
        result_bytes,
    })
}
