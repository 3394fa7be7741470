//! The responses of a bulk load.

use serde::Serialize;
use serde_json::{Map, Value};

use super::namespace::SchemaReply;
use crate::files::Failure;
use crate::types::WalSeq;

/// The result of a bulk load, or a preview with `dry_run`.
#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "Loaded"))]
#[serde(untagged)]
pub(in crate::http) enum LoadReply {
    Report(LoadReport),
    Preview(LoadPreview),
}

/// The counters, failures and notes of a bulk load.
#[derive(Serialize, Default)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(in crate::http) struct LoadReport {
    /// Bytes of input loaded.
    pub(in crate::http) bytes: u64,
    /// Number of commits made.
    pub(in crate::http) commits: u64,
    /// Milliseconds since the request arrived.
    pub(in crate::http) duration_ms: u64,
    /// The first 100 rejected rows.
    pub(in crate::http) errors: Vec<RowError>,
    /// Remarks on how the input was interpreted.
    pub(in crate::http) notes: Vec<String>,
    /// Number of rows rejected.
    pub(in crate::http) rows_failed: u64,
    /// Number of rows already committed by an earlier load with the same idempotency key.
    pub(in crate::http) rows_repeated: u64,
    /// Number of rows superseded by a later row with the same id.
    pub(in crate::http) rows_replaced: usize,
    /// Number of rows written.
    pub(in crate::http) rows_upserted: u64,
    /// The sequence number of the last commit.
    #[cfg_attr(test, schemars(with = "u64"))]
    pub(in crate::http) seq: WalSeq,
    /// Always `OK`.
    pub(in crate::http) status: &'static str,
}

/// The schema and first documents that a bulk load would write.
#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(in crate::http) struct LoadPreview {
    /// Rejected rows at the start of the input.
    pub(in crate::http) errors: Vec<RowError>,
    /// Remarks on how the input was interpreted.
    pub(in crate::http) notes: Vec<String>,
    /// The first documents.
    pub(in crate::http) rows: Vec<Map<String, Value>>,
    pub(in crate::http) schema: SchemaReply,
    /// Always `OK`.
    pub(in crate::http) status: &'static str,
}

/// A rejected row.
#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(in crate::http) struct RowError {
    /// The reason for the rejection.
    error: String,
    /// The line or row number, starting at 1.
    line: u64,
}

impl From<Failure> for RowError {
    fn from(Failure { line, error }: Failure) -> Self {
        Self { error, line }
    }
}
