//! Operations that may outlast their request.

use serde::Serialize;

use super::compaction::CompactionReply;
use super::history::{BackupReply, MergeReply, RestoreReply, UndoReply};
use super::status::ErrorReply;
use super::written::{WriteReply, copy_reply};
use crate::engine::Report;

/// An operation that continues in the background.
#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "Accepted"))]
pub(in crate::http) struct OperationHandle {
    /// Always `running`.
    #[cfg_attr(test, schemars(extend("enum" = ["running"])))]
    pub(in crate::http) status: OperationState,
    /// The token for polling the operation.
    pub(in crate::http) token: String,
}

/// The status of a background operation.
#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(in crate::http) struct OperationStatus<'a> {
    /// The end time in RFC 3339 format, once finished.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(in crate::http) finish_time: Option<String>,
    /// The result, once finished.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(in crate::http) result: Option<OperationResult<'a>>,
    /// The start time in RFC 3339 format.
    pub(in crate::http) start_time: String,
    pub(in crate::http) status: OperationState,
}

/// The state of an operation.
#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(inline))]
#[serde(rename_all = "lowercase")]
pub(in crate::http) enum OperationState {
    Running,
    Finished,
}

/// The result of an operation: a compaction's response, or for any other either `success` or `error`.
#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(inline))]
#[serde(untagged)]
pub(in crate::http) enum OperationResult<'a> {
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
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(in crate::http) struct OperationError<'a> {
    /// The status that the request would have had.
    pub(in crate::http) status_code: u16,
    pub(in crate::http) detail: ErrorReply<'a>,
}

/// The response to a finished operation.
#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "Report"))]
#[serde(untagged)]
pub(in crate::http) enum ReportView<'a> {
    Compaction(CompactionReply),
    Copy(WriteReply<'a>),
    Restore(RestoreReply),
    Backup(BackupReply),
    Merge(MergeReply<'a>),
    Undo(UndoReply),
}

impl<'a> ReportView<'a> {
    pub(in crate::http) fn new(report: &'a Report, duration_ms: u64) -> Self {
        match report {
            Report::Compaction(report) => Self::Compaction(report.into()),
            Report::Copy(report) => Self::Copy(copy_reply(report, duration_ms)),
            Report::Restore(report) => Self::Restore(RestoreReply::new(report, duration_ms)),
            Report::Backup(report) => Self::Backup(BackupReply::new(report, duration_ms)),
            Report::Merge(report) => Self::Merge(MergeReply::new(report, duration_ms)),
            Report::Undo(report) => Self::Undo(UndoReply::new(report, duration_ms)),
        }
    }
}
