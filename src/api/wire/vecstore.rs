//! The requests and responses of VecStore's HTTP API.

use serde::Serialize;
use serde_json::{Map, Value, json};

use super::json::fields::{FromJson, Object, object, required};
use super::json::reader::{invalid, parse_object};
use super::query::body as native;
use super::query::distance::DistView;
use super::query::explanation::{ExplanationView, to_score};
use super::query::stream::{Completion, Delimiters, Messages};
use super::query::views::{ObjectView, RowFormat};
use super::write::documents::{
    build_batch, build_operations, operations_write, record_to_document,
};
use super::write::envelope::{self, take_attribute};
use crate::engine::describe::Stats;
use crate::error::Result;
use crate::query::reply::{Dist, QueryResponse, SubqueryResult};
use crate::query::request::QueryRequest;
use crate::runtime::Meter;
use crate::types::NamespaceName;
use crate::types::document::{Document, RawValue};
use crate::types::limits::QUERY_LIMIT_MAX;
use crate::types::operation::{DocumentOperation, OperationKind};
use crate::types::write::{WriteBatch, WriteOutcome};

pub use super::write::builder::VECTOR;

/// The namespace of a request that names none.
pub const DEFAULT_NAMESPACE: &str = "default";
const NAMESPACE_FIELD: &str = "namespace";
const DEFAULT_LIMIT: u64 = 10;
const DEFAULT_ALPHA: f64 = 0.7;
/// Each side of a hybrid query returns this multiple of the limit, so that a row that is good on both can win.
const HYBRID_OVERFETCH_FACTOR: u64 = 4;

/// A parsed body, and the namespace that it names.
pub type InNamespace<T> = (T, Option<NamespaceName>);

fn parse_namespace_field(name: Option<&Value>) -> Result<Option<NamespaceName>> {
    let name = name
        .map(|name| Option::<&str>::from_json(NAMESPACE_FIELD, name))
        .transpose()?;
    name.flatten().map(NamespaceName::parse).transpose()
}

fn upsert(record: Document) -> Result<DocumentOperation> {
    Ok(DocumentOperation {
        kind: OperationKind::Upsert,
        document: record_to_document(record)?,
    })
}

/// Parses `{id, vector, metadata}`. Errors: as for a write.
pub fn parse_upsert(body: &[u8], meter: &Meter) -> Result<InNamespace<WriteBatch>> {
    let mut attributes = envelope::parse_attributes(body, meter)?;
    let name = parse_namespace_field(
        take_attribute(&mut attributes, NAMESPACE_FIELD)
            .as_ref()
            .map(RawValue::to_json)
            .as_ref(),
    )?;
    let id = required(take_attribute(&mut attributes, "id"), "", "id")?;
    Ok((
        operations_write(vec![upsert(Document { id, attributes })?]),
        name,
    ))
}

/// Parses `{records}`. Errors: as for a write.
pub fn parse_records(body: &[u8], meter: &Meter) -> Result<InNamespace<WriteBatch>> {
    let (records, mut options) = envelope::parse_list(body, meter, "records")?;
    let name = parse_namespace_field(options.remove(NAMESPACE_FIELD).as_ref())?;
    let operations = records.into_iter().map(upsert).collect::<Result<_>>()?;
    Ok((build_operations(operations, &options)?, name))
}

/// Describes the records of a batch that were not written.
pub fn failure_messages(
    labels: &[(OperationKind, RawValue)],
    outcome: WriteOutcome,
) -> Vec<String> {
    let messages = outcome.failures.into_iter().filter_map(|(index, failure)| {
        let (kind, id) = labels.get(index)?;
        Some(format!("{id}: {}", failure.into_error(*kind, id).message()))
    });
    messages.collect()
}

/// Parses `{operations}`. Errors: as for a batch.
pub fn parse_operations(body: &[u8], meter: &Meter) -> Result<InNamespace<WriteBatch>> {
    let (operations, mut options) = envelope::parse_list(body, meter, "operations")?;
    let name = parse_namespace_field(options.remove(NAMESPACE_FIELD).as_ref())?;
    Ok((build_batch(operations, &options)?, name))
}

/// Parses a body that is empty or names only a namespace.
pub fn parse_namespace(body: &[u8], meter: &Meter) -> Result<Option<NamespaceName>> {
    if body.trim_ascii().is_empty() {
        Ok(None)
    } else {
        parse_namespace_field(parse_object(body, meter)?.get(NAMESPACE_FIELD))
    }
}

object! {
    /// A vector query in VecStore's form.
    #[schemars(extend("required" = ["vector"]))]
    pub struct VecStoreQuery<'a> {
        /// The query vector.
        vector: Option<&'a Value>,
        /// Maximum number of results. Defaults to 10.
        limit: Option<u64>,
        /// An alias for `limit`.
        k: Option<u64>,
        /// An alias for `limit`.
        top_k: Option<u64>,
        /// A filter, such as `category = 'tech'`.
        filter: Option<&'a Value>,
        /// The namespace. Defaults to the query parameter, then to `default`.
        namespace: Option<&'a Value>,
        /// The text of a hybrid query, as for `search`.
        text_query: Option<&'a str>,
        /// The weight of the vector in a hybrid query, 0 to 1. Defaults to 0.7.
        alpha: Option<f64>,
    }
}

/// Parses a query by translating it to the native form. Errors: as for a query.
pub fn parse_query(
    body: &[u8],
    meter: &Meter,
    is_hybrid: bool,
) -> Result<InNamespace<QueryRequest>> {
    parse_query_fields(&parse_object(body, meter)?, is_hybrid)
}

/// Like [`parse_query`], for the fields of a body.
pub fn parse_query_fields(
    entries: &Map<String, Value>,
    is_hybrid: bool,
) -> Result<InNamespace<QueryRequest>> {
    let query = VecStoreQuery::read("", entries)?;
    let limit = query
        .limit
        .or(query.k)
        .or(query.top_k)
        .unwrap_or(DEFAULT_LIMIT);
    let filter = query
        .filter
        .filter(|filter| filter.as_str().is_none_or(|text| !text.trim().is_empty()));
    let subquery = |name: &str, ranking: Value, limit: u64| json!({name: ranking, "limit": limit, "filters": filter, "exclude_attributes": [VECTOR]});
    let ann_ranking = json!([VECTOR, "ANN", required(query.vector, "", VECTOR)?]);
    let native_query = match (is_hybrid, query.text_query, query.alpha) {
        (false, None, None) => subquery("rank_by", ann_ranking, limit),
        (false, ..) => {
            return Err(invalid(
                "text_query",
                "expected only in `/v1/hybrid-query`, like `alpha`",
            ));
        }
        (true, text, alpha) => {
            let overfetch_limit = limit
                .saturating_mul(HYBRID_OVERFETCH_FACTOR)
                .min(QUERY_LIMIT_MAX as u64)
                .max(limit);
            // A blank search box would match everything.
            let text = Some(required(text, "", "text_query")?)
                .filter(|text| !text.trim().is_empty())
                .unwrap_or("-*");
            let queries = [
                subquery("rank_by", ann_ranking, overfetch_limit),
                subquery("search", text.into(), overfetch_limit),
            ];
            json!({"queries": queries, "fusion": {"alpha": alpha.unwrap_or(DEFAULT_ALPHA)}, "limit": limit})
        }
    };
    let request =
        native::parse_query_fields(native_query.as_object().unwrap_or(&Map::new()))?.request;
    Ok((request, parse_namespace_field(query.namespace)?))
}

/// The results of a query.
#[derive(Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct VecStoreResults<'a> {
    /// The records, best first.
    pub results: Vec<VecStoreResult<'a>>,
    stats: VecStoreQueryStats,
}

#[derive(Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct VecStoreResult<'a> {
    pub id: String,
    /// The similarity; higher is better.
    pub score: f64,
    /// The distance by the namespace's metric; absent in a hybrid query.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schemars(with = "Option<f64>"))]
    distance: Option<DistView>,
    pub metadata: ObjectView<'a>,
    #[serde(skip_serializing_if = "Option::is_none")]
    explanation: Option<ExplanationView<'a>>,
}

#[derive(Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
struct VecStoreQueryStats {
    /// Records in the namespace.
    total_candidates: u64,
    /// Records that the filter excluded; counted only with explanations.
    filtered_count: u64,
    /// Number of results.
    total_results: usize,
    duration_ms: u64,
}

impl<'a> VecStoreResults<'a> {
    pub fn new(response: &'a QueryResponse, duration_ms: u64) -> Self {
        let rows = match response.found.first() {
            Some(SubqueryResult::Rows(rows)) => &rows[..],
            _ => &[],
        };
        let results = rows.iter().map(|row| VecStoreResult {
            id: row.id.to_string(),
            score: row.dist.map_or(0.0, |dist| to_score(dist, response.metric)),
            distance: row
                .dist
                .filter(|dist| matches!(dist, Dist::Distance(_)))
                .map(DistView),
            metadata: ObjectView::new(&row.attributes, RowFormat::of(&response.nesting)),
            explanation: row.explained.first().map(ExplanationView::new),
        });
        let filtered_count = rows
            .iter()
            .flat_map(|row| &row.explained)
            .next()
            .map_or(0, |explanation| explanation.profile.filtered_out);
        let stats = VecStoreQueryStats {
            total_candidates: response.coverage.rows_total,
            filtered_count,
            total_results: rows.len(),
            duration_ms,
        };
        Self {
            results: results.collect(),
            stats,
        }
    }

    /// Encodes a message for each result, then the completion. Errors: as [`Messages::push`].
    pub fn into_messages(self) -> Result<Messages> {
        let mut messages = Messages::new(Delimiters::NONE);
        self.results
            .iter()
            .try_for_each(|result| messages.push(result))?;
        messages.push(&Completion {
            complete: true,
            stats: self.stats,
            rest: (),
        })?;
        Ok(messages)
    }
}

/// The result of a compaction.
#[derive(Serialize)]
pub struct VecStoreCompaction {
    pub freed_bytes: u64,
    pub removed_count: u64,
}

/// The counts of a namespace's records.
#[derive(Serialize, Default)]
pub struct VecStoreStats {
    active_vectors: u64,
    deleted_count: u64,
    deleted_vectors: u64,
    dimension: u32,
    storage_bytes: u64,
    total_vectors: u64,
}

impl From<Stats> for VecStoreStats {
    fn from(stats: Stats) -> Self {
        Self {
            active_vectors: stats.rows,
            deleted_count: stats.soft_deleted_rows,
            deleted_vectors: stats.soft_deleted_rows,
            dimension: stats.dimensions.get(VECTOR).copied().unwrap_or(0),
            storage_bytes: stats.stored_bytes(),
            total_vectors: stats.rows + stats.soft_deleted_rows,
        }
    }
}
