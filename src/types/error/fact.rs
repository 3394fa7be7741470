//! Facts: the typed details of an error. Restarts, repairs and retries are decided by them.

use std::fmt::Display;

use crate::sequence::{SegmentId, WalSeq};

/// A detail of an error; an entry of `details` in the HTTP API.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum Fact {
    /// The key of the object at fault.
    Object(String),
    /// The key of the slot that does not match a manifest.
    Slot(String),
    /// The segment that cannot be read.
    Segment(SegmentId),
    /// The byte offset in the object.
    Offset(u64),
    /// The expected content.
    Expected(String),
    /// The actual content.
    Found(String),
    /// The name of the namespace.
    Namespace(String),
    /// The JSON path in the request.
    Path(String),
    /// The index of the row in the batch.
    Row(usize),
    /// The list of the write that holds that row.
    List(&'static str),
    /// The line in the file.
    Line(u64),
    /// The feature that is not implemented.
    Feature(String),
    /// A problem with a setting.
    Problem(String),
    /// The size limit of a request, in bytes.
    Limit(u64),
    /// The name of the quota that is exceeded.
    Quota(&'static str),
    /// The size limit of a write by filter.
    MostBytes(u64),
    /// The size of the tail.
    TailBytes(u64),
    /// The position that was requested, or that a bulk load reached.
    Seq(WalSeq),
    /// The position of the newest commit.
    NewestSeq(WalSeq),
    /// The rows in segments.
    Rows(u64),
    /// The rows whose index is built.
    RowsIndexed(u64),
    /// The rows that a bulk load committed before it failed.
    RowsUpserted(u64),
    /// The commits of a bulk load, merge or undo before it failed.
    Commits(u64),
    /// The position of the oldest state that can be read.
    OldestSeq(WalSeq),
    /// The number of documents that both sides of a merge changed.
    Conflicts(u64),
    /// The first ids of those documents, separated by commas.
    Ids(String),
    /// The part of a call that a model has refused.
    Refused(&'static str),
}

impl Fact {
    /// The row is among the upserts.
    pub const UPSERTS: Self = Self::List("upserts");
    /// The row is among the patches.
    pub const PATCHES: Self = Self::List("patches");

    /// The name and the value in responses.
    pub fn entry(&self) -> (&'static str, &dyn Display) {
        match self {
            Self::Object(value) => ("object", value),
            Self::Slot(value) => ("slot", value),
            Self::Segment(value) => ("segment", value),
            Self::Offset(value) => ("offset", value),
            Self::Expected(value) => ("expected", value),
            Self::Found(value) => ("found", value),
            Self::Namespace(value) => ("namespace", value),
            Self::Path(value) => ("path", value),
            Self::Row(value) => ("row", value),
            Self::List(value) => ("list", value),
            Self::Line(value) => ("line", value),
            Self::Feature(value) => ("feature", value),
            Self::Problem(value) => ("problem", value),
            Self::Limit(value) => ("limit", value),
            Self::Quota(value) => ("quota", value),
            Self::MostBytes(value) => ("most_bytes", value),
            Self::TailBytes(value) => ("tail_bytes", value),
            Self::Seq(value) => ("seq", value),
            Self::NewestSeq(value) => ("newest_seq", value),
            Self::Rows(value) => ("rows", value),
            Self::RowsIndexed(value) => ("rows_indexed", value),
            Self::RowsUpserted(value) => ("rows_upserted", value),
            Self::Commits(value) => ("commits", value),
            Self::OldestSeq(value) => ("oldest_seq", value),
            Self::Conflicts(value) => ("conflicts", value),
            Self::Ids(value) => ("ids", value),
            Self::Refused(value) => ("refused", value),
        }
    }
}
