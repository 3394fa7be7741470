//! The response to a write.

use std::sync::LazyLock;

use serde::Serialize;

use crate::engine::CopyReport;
use crate::error::Result;
use crate::types::write::WriteOutcome;
use crate::wire::query::reply::{EmbeddingPerformance, QueryBilling};
use crate::wire::query::views::IdView;

/// The response to a write, sent once it is durable.
#[derive(Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct WriteReply<'a> {
    /// Always `OK`.
    status: &'static str,
    /// A human-readable summary.
    message: String,
    /// Total number of rows upserted, patched and deleted.
    rows_affected: u64,
    /// Number of rows upserted, if the write has upserts.
    #[serde(skip_serializing_if = "Option::is_none")]
    rows_upserted: Option<u64>,
    /// Number of rows patched, if the write has patches.
    #[serde(skip_serializing_if = "Option::is_none")]
    rows_patched: Option<u64>,
    /// Number of rows deleted, if the write has deletes.
    #[serde(skip_serializing_if = "Option::is_none")]
    rows_deleted: Option<u64>,
    /// Present and true if a partial write by filter left matching rows.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    rows_remaining: bool,
    /// The upserted ids, with `return_affected_ids`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    upserted_ids: Vec<IdView<'a>>,
    /// The patched ids, with `return_affected_ids`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    patched_ids: Vec<IdView<'a>>,
    /// The deleted ids, with `return_affected_ids`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    deleted_ids: Vec<IdView<'a>>,
    /// The sequence number of the commit.
    seq: u64,
    billing: WriteBilling,
    performance: WritePerformance,
}

/// The usage of a write, as turbopuffer counts it.
#[derive(Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
struct WriteBilling {
    /// Logical bytes written.
    billable_logical_bytes_written: u64,
    /// Present if the write read existing documents.
    #[serde(skip_serializing_if = "Option::is_none")]
    query: Option<QueryBilling>,
}

/// Timings of a write.
#[derive(Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
struct WritePerformance {
    /// Milliseconds since the request arrived.
    server_total_ms: u64,
    #[serde(flatten)]
    embedding: EmbeddingPerformance,
}

/// Encodes a write response. `is_conditional`: whether the write read existing documents, which is billed as a query.
///
/// Errors: `Internal` if serialization fails, which the types rule out.
pub fn encode_write(
    outcome: &WriteOutcome,
    is_conditional: bool,
    elapsed_ms: u64,
) -> Result<Vec<u8>> {
    crate::wire::query::reply::encode(&build_reply(outcome, is_conditional, elapsed_ms))
}

/// The response to a branch or copy.
pub fn copy_reply(report: &CopyReport, elapsed_ms: u64) -> WriteReply<'static> {
    static EMPTY_OUTCOME: LazyLock<WriteOutcome> = LazyLock::new(WriteOutcome::default);
    WriteReply {
        message: "namespace cloned".to_owned(),
        rows_affected: report.rows,
        seq: report.seq.0,
        billing: WriteBilling {
            billable_logical_bytes_written: report.copied_bytes,
            query: None,
        },
        ..build_reply(&EMPTY_OUTCOME, false, elapsed_ms)
    }
}

fn build_reply(outcome: &WriteOutcome, is_conditional: bool, elapsed_ms: u64) -> WriteReply<'_> {
    let counts = [
        outcome.rows_upserted,
        outcome.rows_patched,
        outcome.rows_deleted,
    ];
    WriteReply {
        status: "OK",
        message: message(counts),
        rows_affected: counts.into_iter().flatten().sum(),
        rows_upserted: outcome.rows_upserted,
        rows_patched: outcome.rows_patched,
        rows_deleted: outcome.rows_deleted,
        rows_remaining: outcome.rows_remaining,
        upserted_ids: outcome.upserted_ids.iter().map(IdView).collect(),
        patched_ids: outcome.patched_ids.iter().map(IdView).collect(),
        deleted_ids: outcome.deleted_ids.iter().map(IdView).collect(),
        seq: outcome.seq.0,
        billing: WriteBilling {
            billable_logical_bytes_written: outcome.bytes_written,
            query: is_conditional.then(QueryBilling::default),
        },
        performance: WritePerformance {
            server_total_ms: elapsed_ms.max(1),
            embedding: outcome.embedding.into(),
        },
    }
}

/// Summarizes the write: `documents upserted, patched and deleted`.
fn message(counts: [Option<u64>; 3]) -> String {
    let verbs = counts.into_iter().zip(["upserted", "patched", "deleted"]);
    let verbs: Vec<&str> = verbs
        .filter_map(|(count, word)| count.and(Some(word)))
        .collect();
    match verbs.as_slice() {
        [] => "schema updated".to_owned(),
        [only] => format!("documents {only}"),
        [leading @ .., last] => format!("documents {} and {last}", leading.join(", ")),
    }
}
