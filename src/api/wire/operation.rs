//! Operations that may outlast their request.

use serde::Serialize;

use super::history::erasure::{ErasureProgress, ErasureReceipt};
use super::history::requests::{BackupReply, MergeReply, RestoreReply, UndoReply};
use super::namespace::compaction::CompactionReply;
use super::status::ErrorReply;
use super::write::reply::{WriteReply, copy_reply};
use crate::engine::{Operation, OperationOutcome, Report};
use crate::error::Result;

/// An operation that continues in the background.
#[derive(Serialize)]
#[cfg_attr(
    feature = "schema",
    derive(schemars::JsonSchema),
    schemars(rename = "Accepted")
)]
pub struct OperationHandle {
    /// Always `running`.
    #[cfg_attr(feature = "schema", schemars(extend("enum" = ["running"])))]
    pub status: OperationState,
    /// The token for polling the operation.
    pub token: String,
}

/// The status of a background operation.
#[derive(Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct OperationStatus<'a> {
    /// The end time in RFC 3339 format, once finished.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub finish_time: Option<String>,
    /// The progress of an erasure, while it runs on the server that answers.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub progress: Option<ErasureProgress>,
    /// The result, once finished.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub result: Option<OperationResult<'a>>,
    /// The start time in RFC 3339 format.
    pub start_time: String,
    pub status: OperationState,
}

/// The state of an operation.
#[derive(Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(inline))]
#[serde(rename_all = "lowercase")]
pub enum OperationState {
    Running,
    Finished,
}

/// The result of an operation: a compaction's response, or for any other either `success` or `error`.
#[derive(Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(inline))]
#[serde(untagged)]
pub enum OperationResult<'a> {
    Compaction(ReportView<'a>),
    Success {
        /// The response that the request would have had.
        success: ReportView<'a>,
    },
    Failure {
        error: OperationError<'a>,
    },
}

/// The failure of an operation.
#[derive(Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct OperationError<'a> {
    /// The status that the request would have had.
    pub status_code: u16,
    pub detail: ErrorReply<'a>,
}

/// The response to a finished operation.
#[derive(Serialize)]
#[cfg_attr(
    feature = "schema",
    derive(schemars::JsonSchema),
    schemars(rename = "Report")
)]
#[serde(untagged)]
pub enum ReportView<'a> {
    Compaction(CompactionReply),
    Copy(WriteReply<'a>),
    Restore(RestoreReply),
    Backup(BackupReply),
    Merge(MergeReply<'a>),
    Undo(UndoReply),
    Erasure(ErasureReceipt<'a>),
}

impl<'a> ReportView<'a> {
    /// Reports on an operation that has ended. Errors: the operation's.
    pub fn from_outcome(operation: &Operation, completion: &'a OperationOutcome) -> Result<Self> {
        let duration_ms =
            u64::try_from(completion.at.0.saturating_sub(operation.began_at.0)).unwrap_or(0);
        match &completion.outcome {
            Ok(report) => Ok(Self::new(report, duration_ms)),
            Err(error) => Err(error.duplicate()),
        }
    }

    fn new(report: &'a Report, duration_ms: u64) -> Self {
        match report {
            Report::Compaction(report) => Self::Compaction(report.into()),
            Report::Copy(report) => Self::Copy(copy_reply(report, duration_ms)),
            Report::Restore(report) => Self::Restore(RestoreReply::new(report, duration_ms)),
            Report::Backup(report) => Self::Backup(BackupReply::new(report, duration_ms)),
            Report::Merge(report) => Self::Merge(MergeReply::new(report, duration_ms)),
            Report::Undo(report) => Self::Undo(UndoReply::new(report, duration_ms)),
            Report::Erasure(report) => Self::Erasure(ErasureReceipt::new(report, duration_ms)),
        }
    }
}
