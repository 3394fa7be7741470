//! The legacy export endpoint: columnar pages of documents, all as of one seq.

use std::collections::BTreeMap;

use axum::Json;
use axum::extract::State;
use axum::response::{IntoResponse, Response};
use serde::Serialize;
use serde_json::{Value, json};

use super::AppState;
use super::dto::query::parse_query;
use super::dto::reply::encode_query;
use super::error::Problem;
use super::extension::{Parameters, known_only};
use super::extract::StartTime;
use super::tenant::Tenant;
use crate::error::{Error, Result};
use crate::runtime::Meter;

/// Documents per page.
const PAGE_ROWS: u64 = 1_000;
/// Memory limit for parsing the generated query.
const QUERY_BYTES_MAX: u64 = 1 << 20;

/// A page of documents, as columns of equal length.
#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(super) struct Export {
    /// The values of each attribute; null where a document has none.
    attributes: BTreeMap<String, Vec<Value>>,
    /// The document ids, in ascending order.
    ids: Vec<Value>,
    /// The cursor of the next page; null on the last page.
    next_cursor: Option<String>,
    /// The values of the attribute `vector`.
    vectors: Vec<Value>,
}

/// `GET /v1/namespaces/{ns}`, and `GET /v1/vectors/{ns}` for the pages that follow.
pub(super) async fn export(
    State(state): State<AppState>,
    started: StartTime,
    tenant: Tenant,
    parameters: Parameters,
) -> std::result::Result<Response, Problem> {
    // Clients send an empty cursor for the first page.
    let cursor = known_only(parameters, &["cursor"])?.pop();
    let cursor = cursor.map(|(_, cursor)| cursor);
    let cursor = cursor.filter(|cursor| !matches!(cursor.as_str(), "" | "None" | "null"));
    let query = json!({
        "rank_by": ["id", "asc"],
        "limit": tenant.quotas().max_results_per_query.unwrap_or(PAGE_ROWS).clamp(1, PAGE_ROWS),
        "include_attributes": true,
        "cursor": cursor.map_or(json!(true), Value::String),
    });
    let mut body = {
        let meter = Meter::new(state.budget.clone(), 0, QUERY_BYTES_MAX);
        parse_query(query.to_string().as_bytes(), &meter)?
    };
    let answers = tenant.query(&mut body.asked).await?;
    let bytes = encode_query(&answers, body.form, started.elapsed_ms(&state))?;
    Ok(Json(columns(&bytes)?).into_response())
}

/// Transposes the rows of a query response into columns.
fn columns(answer: &[u8]) -> Result<Export> {
    let mut answer: Value = serde_json::from_slice(answer).map_err(|error| {
        Error::internal("the query response is not valid JSON").with_source(error)
    })?;
    let rows = match answer["rows"].take() {
        Value::Array(rows) => rows,
        _ => Vec::new(),
    };
    let n_rows = rows.len();
    let (mut ids, mut vectors) = (Vec::with_capacity(n_rows), Vec::with_capacity(n_rows));
    let mut attributes = BTreeMap::new();
    for (at, row) in rows.into_iter().enumerate() {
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
                    column[at] = value;
                }
            }
        }
        vectors.push(vector);
    }
    let next_cursor = answer["next_cursor"].as_str().map(str::to_owned);
    Ok(Export {
        attributes,
        ids,
        next_cursor,
        vectors,
    })
}
