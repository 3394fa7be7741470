//! The responses of a bulk load.
//!
//! Text behind `cfg_attr(doc, ..)` is for the library alone, and stays out of the OpenAPI document.

use std::fmt;

use serde::Serialize;
use serde_json::{Map, Value};

use crate::files::Failure;
use crate::types::WalSeq;
use crate::wire::namespace::metadata::SchemaReply;

/// The result of a bulk load, or a preview with `dry_run`.
#[derive(Debug, Serialize)]
#[cfg_attr(
    feature = "schema",
    derive(schemars::JsonSchema),
    schemars(rename = "Loaded")
)]
#[serde(untagged)]
pub enum LoadReply {
    #[cfg_attr(doc, doc = "The outcome of a load.")]
    Report(LoadReport),
    #[cfg_attr(doc, doc = "The outcome of a dry run.")]
    Preview(LoadPreview),
}

/// The counters, failures and notes of a bulk load.
#[derive(Debug, Serialize, Default)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct LoadReport {
    /// Bytes of input loaded.
    pub bytes: u64,
    /// Number of commits made.
    pub commits: u64,
    /// Milliseconds since the request arrived.
    pub duration_ms: u64,
    /// The first 100 rejected rows.
    pub errors: Vec<RowError>,
    /// Remarks on how the input was interpreted.
    pub notes: Vec<String>,
    /// Number of rows rejected.
    pub rows_failed: u64,
    /// Number of rows already committed by an earlier load with the same idempotency key.
    pub rows_repeated: u64,
    /// Number of rows superseded by a later row with the same id.
    pub rows_replaced: usize,
    /// Number of rows written.
    pub rows_upserted: u64,
    /// The sequence number of the last commit.
    #[cfg_attr(feature = "schema", schemars(with = "u64"))]
    pub seq: WalSeq,
    /// Always `OK`.
    pub status: &'static str,
}

/// The schema and first documents that a bulk load would write.
#[derive(Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct LoadPreview {
    /// Rejected rows at the start of the input.
    pub errors: Vec<RowError>,
    /// Remarks on how the input was interpreted.
    pub notes: Vec<String>,
    /// The first documents.
    pub rows: Vec<Map<String, Value>>,
    #[cfg_attr(
        doc,
        doc = "The schema that the namespace would have, which serializes to its JSON form."
    )]
    pub schema: SchemaReply,
    /// Always `OK`.
    pub status: &'static str,
}

impl fmt::Debug for LoadPreview {
    /// Leaves out the documents, which must stay out of logs.
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter
            .debug_struct("LoadPreview")
            .field("errors", &self.errors)
            .field("notes", &self.notes)
            .finish_non_exhaustive()
    }
}

/// A rejected row.
#[derive(Debug, Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct RowError {
    /// The reason for the rejection.
    pub error: String,
    /// The line or row number, starting at 1.
    pub line: u64,
}

impl From<Failure> for RowError {
    fn from(Failure { line, error }: Failure) -> Self {
        Self { error, line }
    }
}
