//! Query responses, serialized directly from borrowed rows.

use std::num::NonZeroU64;

use serde::Serialize;

use super::body::ResponseFormat;
use super::point::Position;
use super::search::SearchReply;
use super::views::{GroupsView, Rows, TotalsView};
use crate::error::{Error, Result};
use crate::query::reply::{ComputedValue, Coverage, QueryResponse, Row, SubqueryResult};
use crate::types::embedding::EmbeddingUsage;
use crate::types::{DocId, Value};

/// Minimum billable bytes per query, as in turbopuffer.
const BILLED_BYTES_MIN: u64 = 256_000_000;

/// Size of a response without its rows.
const ENVELOPE_BYTES: usize = 768;

/// The response to a query request.
#[derive(Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct QueryReply<'a> {
    #[serde(flatten)]
    result: QueryResult<'a>,
    /// The results of `queries`: one for each query, or one in all if they are fused.
    #[serde(skip_serializing_if = "Option::is_none")]
    results: Option<Vec<QueryResult<'a>>>,
    /// The cursor of the next page, if the query has a `cursor`; null on the last page.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schemars(extend("nullable" = true)))]
    next_cursor: Option<Option<String>>,
    /// The `since` of the next request, on the last page of a query with `since`.
    #[serde(skip_serializing_if = "Option::is_none")]
    next_since: Option<Position>,
    billing: QueryBilling,
    performance: Performance,
    /// Present if `allow_degraded` caused segments to be skipped.
    #[serde(skip_serializing_if = "Option::is_none")]
    degraded: Option<Degradation<'a>>,
}

/// The result of a single query.
#[derive(Serialize, Default)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
struct QueryResult<'a> {
    /// The rows, in rank order.
    #[serde(skip_serializing_if = "Option::is_none")]
    rows: Option<Rows<'a>>,
    /// Aggregates by label, for a query without `group_by`.
    #[serde(skip_serializing_if = "Option::is_none")]
    aggregations: Option<TotalsView<'a>>,
    /// Keys and aggregates of each group, for a query with `group_by`.
    #[serde(skip_serializing_if = "Option::is_none")]
    aggregation_groups: Option<GroupsView<'a>>,
    #[serde(flatten)]
    report: SearchReply<'a>,
}

impl<'a> QueryResult<'a> {
    /// The result at `index`; without `with_rows`, all of it but rows and groups.
    fn new(
        response: &'a QueryResponse,
        index: usize,
        response_format: ResponseFormat,
        with_rows: bool,
    ) -> Self {
        let mut result = Self {
            report: response
                .reports
                .get(index)
                .map(SearchReply::from)
                .unwrap_or_default(),
            ..Self::default()
        };
        let (Some(subquery_result), format) = (
            response.found.get(index),
            response_format.row_format(response),
        ) else {
            return result;
        };
        match subquery_result {
            SubqueryResult::Rows(_) | SubqueryResult::Groups { .. } if !with_rows => {}
            SubqueryResult::Rows(rows) => result.rows = Some(Rows { rows, format }),
            SubqueryResult::Totals(totals) => result.aggregations = Some(TotalsView(totals)),
            SubqueryResult::Groups {
                keys,
                labels,
                groups,
            } => {
                result.aggregation_groups = Some(GroupsView {
                    keys,
                    labels,
                    groups,
                });
            }
            // Both have their own response formats.
            SubqueryResult::Recall(_) | SubqueryResult::Plan(_) => {}
        }
        result
    }
}

/// The execution plan of a query.
#[derive(Serialize)]
#[cfg_attr(
    feature = "schema",
    derive(schemars::JsonSchema),
    schemars(rename = "Plan")
)]
pub struct PlanReply {
    /// The plan as human-readable text.
    pub plan_text: String,
}

/// The data missing from a degraded result.
#[derive(Serialize)]
#[cfg_attr(
    feature = "schema",
    derive(schemars::JsonSchema),
    schemars(rename = "Degraded")
)]
struct Degradation<'a> {
    /// Ids of the skipped segments.
    segments: &'a [String],
    /// Number of rows in them.
    rows_missing: u64,
}

/// The usage of a query, as turbopuffer counts it.
#[derive(Serialize, Default)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub(crate) struct QueryBilling {
    /// Logical bytes searched.
    billable_logical_bytes_queried: u64,
    /// Logical bytes returned.
    billable_logical_bytes_returned: u64,
}

/// Timings and I/O of a query.
#[derive(Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub(crate) struct Performance {
    /// Fraction of bytes read from the memory or disk cache.
    cache_hit_ratio: f64,
    /// The main source of the bytes read: memory (`hot`), either cache (`warm`) or the object store (`cold`).
    cache_temperature: Temperature,
    /// Milliseconds since the request arrived.
    server_total_ms: u64,
    /// Milliseconds spent executing the query.
    query_execution_ms: u64,
    /// An alias for `unindexed_rows`.
    exhaustive_search_count: u64,
    /// Approximate number of rows in the namespace.
    approx_namespace_size: u64,
    /// The sequence number of the state that was read.
    as_of_seq: u64,
    /// Sequential round trips to the object store.
    round_trips: u64,
    /// Read requests to the object store.
    store_gets: u64,
    /// Bytes read from the object store.
    store_bytes: u64,
    /// Bytes read from the disk cache.
    disk_bytes: u64,
    /// Bytes read from memory.
    memory_bytes: u64,
    /// Rows searched without an index.
    unindexed_rows: u64,
    /// Number of segments searched.
    segments_searched: u64,
    /// Number of segments skipped because they cannot match.
    segments_pruned: u64,
    /// Whether the result came from the result cache.
    result_cached: bool,
    /// Milliseconds spent waiting for a permit to run, if any.
    #[serde(skip_serializing_if = "Option::is_none")]
    admission_wait_ms: Option<NonZeroU64>,
    /// Milliseconds spent waiting for the check of the log, if any.
    #[serde(skip_serializing_if = "Option::is_none")]
    log_wait_ms: Option<NonZeroU64>,
    /// Milliseconds spent waiting for a thread, if any.
    #[serde(skip_serializing_if = "Option::is_none")]
    cpu_wait_ms: Option<NonZeroU64>,
    /// Milliseconds spent waiting for the object store or the disk cache, if any.
    #[serde(skip_serializing_if = "Option::is_none")]
    store_wait_ms: Option<NonZeroU64>,
    #[serde(flatten)]
    embedding: EmbeddingPerformance,
}

/// The work of embedding models.
#[derive(Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub(crate) struct EmbeddingPerformance {
    /// Tokens embedded, if a model was called.
    #[serde(skip_serializing_if = "Option::is_none")]
    embedding_tokens: Option<u64>,
    /// Milliseconds spent embedding, if a model was called.
    #[serde(skip_serializing_if = "Option::is_none")]
    embedding_ms: Option<u64>,
    /// Present and true if a query has searched vectors that a backfill has yet to complete.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    embedding_incomplete: bool,
}

impl From<Option<EmbeddingUsage>> for EmbeddingPerformance {
    fn from(usage: Option<EmbeddingUsage>) -> Self {
        let calls = usage.filter(|usage| *usage != EmbeddingUsage::INCOMPLETE_WITHOUT_CALL);
        Self {
            embedding_tokens: calls.map(|usage| usage.tokens),
            embedding_ms: calls.map(|usage| usage.elapsed_ms.max(1)),
            embedding_incomplete: usage.is_some_and(|usage| usage.is_incomplete),
        }
    }
}

#[derive(Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(inline))]
#[serde(rename_all = "lowercase")]
enum Temperature {
    Hot,
    Warm,
    Cold,
}

/// Minimum fraction of bytes read from memory for a query to count as hot.
const HOT_MEMORY_RATIO_MIN: f64 = 0.99;

impl Performance {
    pub(crate) fn new(coverage: &Coverage, elapsed_ms: u64) -> Self {
        Self {
            cache_hit_ratio: share(coverage.memory_bytes + coverage.disk_bytes, coverage),
            cache_temperature: temperature(coverage),
            server_total_ms: elapsed_ms.max(1),
            query_execution_ms: coverage.execution_us.div_ceil(1_000).max(1),
            exhaustive_search_count: coverage.unindexed_rows,
            approx_namespace_size: coverage.rows_total,
            as_of_seq: coverage.as_of_seq.0,
            round_trips: coverage.round_trips,
            store_gets: coverage.store_gets,
            store_bytes: coverage.store_bytes,
            disk_bytes: coverage.disk_bytes,
            memory_bytes: coverage.memory_bytes,
            unindexed_rows: coverage.unindexed_rows,
            segments_searched: coverage.segments_searched,
            segments_pruned: coverage.segments_pruned,
            result_cached: coverage.is_cached,
            admission_wait_ms: NonZeroU64::new(coverage.waits.admission_ms),
            log_wait_ms: NonZeroU64::new(coverage.waits.log_ms),
            cpu_wait_ms: NonZeroU64::new(coverage.waits.cpu_ms),
            store_wait_ms: NonZeroU64::new(coverage.waits.store_ms),
            embedding: coverage.embedding.into(),
        }
    }
}

/// Returns `bytes` as a fraction of all bytes read.
fn share(bytes: u64, coverage: &Coverage) -> f64 {
    match coverage.memory_bytes + coverage.disk_bytes + coverage.store_bytes {
        0 => 1.0,
        total => bytes as f64 / total as f64,
    }
}

/// Classifies a query by the source of most of its bytes.
fn temperature(coverage: &Coverage) -> Temperature {
    if share(coverage.memory_bytes, coverage) >= HOT_MEMORY_RATIO_MIN {
        Temperature::Hot
    } else if share(coverage.store_bytes, coverage) <= 0.5 {
        Temperature::Warm
    } else {
        Temperature::Cold
    }
}

/// Encodes a query response. Errors: `Internal` if serialization fails, which the types rule out.
pub fn encode_query(
    response: &QueryResponse,
    response_format: ResponseFormat,
    elapsed_ms: u64,
) -> Result<Vec<u8>> {
    encode(&QueryReply::new(
        response,
        response_format,
        elapsed_ms,
        true,
    ))
}

/// Like [`encode_query`], with `rows` left out, for a caller that takes them in another form.
pub fn encode_summary(
    response: &QueryResponse,
    response_format: ResponseFormat,
    elapsed_ms: u64,
) -> Result<Vec<u8>> {
    let mut reply = QueryReply::new(response, response_format, elapsed_ms, true);
    for result in reply
        .results
        .iter_mut()
        .flatten()
        .chain([&mut reply.result])
    {
        result.rows = None;
    }
    encode(&reply)
}

impl<'a> QueryReply<'a> {
    /// Builds the response; without `with_rows`, all of it but rows and groups.
    pub(crate) fn new(
        response: &'a QueryResponse,
        response_format: ResponseFormat,
        elapsed_ms: u64,
        with_rows: bool,
    ) -> Self {
        let mut results = (0..response.found.len())
            .map(|index| QueryResult::new(response, index, response_format, with_rows));
        let (result, results) = if response_format.is_multi {
            (QueryResult::default(), Some(results.collect()))
        } else {
            (results.next().unwrap_or_default(), None)
        };
        let continuation = response.next.as_ref();
        Self {
            result,
            results,
            next_cursor: response_format
                .cursor_fingerprint
                .map(|query| continuation.map(|continuation| continuation.to_text(query))),
            next_since: response.next_since.map(Position::from),
            billing: QueryBilling {
                billable_logical_bytes_queried: response.coverage.bytes_total.max(BILLED_BYTES_MIN),
                billable_logical_bytes_returned: response.found.iter().map(result_bytes).sum(),
            },
            performance: Performance::new(&response.coverage, elapsed_ms),
            degraded: response.degraded.as_ref().map(|degradation| Degradation {
                segments: &degradation.segments,
                rows_missing: degradation.rows_missing,
            }),
        }
    }
}

/// Encodes any response.
pub fn encode<T: Serialize>(value: &T) -> Result<Vec<u8>> {
    let mut bytes = Vec::with_capacity(ENVELOPE_BYTES);
    serde_json::to_writer(&mut bytes, value)
        .map_err(|error| Error::internal("cannot encode the response").with_source(error))?;
    Ok(bytes)
}

/// Logical bytes of a subquery's result; an aggregate counts as 8.
fn result_bytes(subquery_result: &SubqueryResult) -> u64 {
    match subquery_result {
        SubqueryResult::Rows(rows) => rows.iter().map(row_bytes).sum(),
        SubqueryResult::Totals(totals) => 8 * totals.len() as u64,
        SubqueryResult::Groups { groups, .. } => {
            let bytes = groups.iter().map(|group| {
                group.key.iter().map(value_bytes).sum::<u64>() + 8 * group.totals.len() as u64
            });
            bytes.sum()
        }
        SubqueryResult::Recall(_) | SubqueryResult::Plan(_) => 0,
    }
}

/// Billable logical bytes of a row: the id, 4 for a distance or score, and the returned attributes.
fn row_bytes(row: &Row) -> u64 {
    let id = match &row.id {
        DocId::Uint(_) => 8,
        DocId::Uuid(_) => 16,
        DocId::String(id) => id.len() as u64,
    };
    let values = row.attributes.iter().map(|(_, value)| value_bytes(value));
    let dist = if row.dist.is_some() { 4 } else { 0 };
    id + dist
        + values.sum::<u64>()
        + row
            .computed
            .iter()
            .map(|(_, computed_value)| computed_bytes(computed_value))
            .sum::<u64>()
}

fn computed_bytes(computed_value: &ComputedValue) -> u64 {
    match computed_value {
        ComputedValue::Dist(_) => 8,
        ComputedValue::Change(_) => 0,
        ComputedValue::Fragments(fragments) => fragments
            .iter()
            .map(|fragment| fragment.text.len() as u64)
            .sum(),
    }
}

fn value_bytes(value: &Value) -> u64 {
    match value {
        Value::Null => 0,
        Value::Bool(_) => 1,
        Value::Int(_) | Value::Uint(_) | Value::Float(_) | Value::Datetime(_) => 8,
        Value::Uuid(_) => 16,
        Value::String(text) => text.len() as u64,
        Value::Bytes(bytes) => bytes.len() as u64,
        Value::Sparse(entries) => entries.iter().map(|(dim, _)| dim.len() as u64 + 2).sum(),
        Value::Array(values) => values.iter().map(value_bytes).sum(),
        Value::Vector(numbers) => 4 * numbers.len() as u64,
    }
}
