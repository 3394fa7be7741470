//! Operations on single documents. Those of one write apply in order, and each may fail alone.

use std::fmt::Display;

use serde::{Deserialize, Serialize};

use super::document::Document;
use crate::error::{Code, Error, ErrorKind};

/// The kind of an operation. All but `Upsert` fail if the document does not exist.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum OperationKind {
    /// Inserts or replaces a document.
    Upsert,
    /// Sets attributes of a visible document, including vectors.
    Patch,
    /// Deletes a visible or soft-deleted document.
    Delete,
    /// Hides a document until it is restored or purged.
    SoftDelete,
    /// Undoes a soft delete.
    Restore,
}

impl OperationKind {
    /// All variants.
    pub const ALL: [Self; 5] = [
        Self::Upsert,
        Self::Patch,
        Self::Delete,
        Self::SoftDelete,
        Self::Restore,
    ];

    /// The name the API uses.
    pub fn name(self) -> &'static str {
        match self {
            Self::Upsert => "upsert",
            Self::Patch => "update_metadata",
            Self::Delete => "delete",
            Self::SoftDelete => "soft_delete",
            Self::Restore => "restore",
        }
    }
}

/// An operation on one document.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct DocumentOperation {
    /// The kind.
    pub kind: OperationKind,
    /// The id, and the attributes of an upsert or patch.
    pub document: Document,
}

/// The reason an operation had no effect.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum OperationFailure {
    /// The document does not exist, or has expired.
    NotFound,
    /// The document is soft-deleted, so it cannot be patched.
    SoftDeleted,
    /// The id or an attribute does not fit the schema; holds the message.
    Invalid(String),
}

impl OperationFailure {
    /// The error of a request that consists of this operation alone.
    pub fn into_error(self, kind: OperationKind, id: impl Display) -> Error {
        let problem = match (self, kind) {
            (Self::Invalid(message), _) => return Error::invalid(message),
            (Self::SoftDeleted, _) => "is soft-deleted: restore it first",
            (Self::NotFound, OperationKind::Restore) => {
                "cannot be restored: it was purged by a compaction, deleted, expired or never written"
            }
            (Self::NotFound, _) => return document_not_found(id),
        };
        Error::new(
            ErrorKind::NotFound,
            Code::DocumentNotFound,
            format!("document `{id}` {problem}"),
        )
    }
}

/// The error for a document that does not exist or is hidden.
pub fn document_not_found(id: impl Display) -> Error {
    Error::new(
        ErrorKind::NotFound,
        Code::DocumentNotFound,
        format!("document `{id}` was not found"),
    )
}
