//! The errors for a namespace that is absent or read-only, and for its missing objects.

use crate::error::{Code, Error, ErrorKind, Fact};
use crate::lsm::Segment;
use crate::types::NamespaceName;

/// The error for a namespace that does not exist.
pub(crate) fn not_found(name: &NamespaceName) -> Error {
    Error::new(
        ErrorKind::NotFound,
        Code::NamespaceNotFound,
        format!("namespace `{name}` was not found"),
    )
    .with_fact(Fact::Namespace(name.to_string()))
}

/// The error for a change to a read-only namespace.
pub(crate) fn read_only() -> Error {
    Error::new(
        ErrorKind::InvalidRequest,
        Code::NamespaceReadOnly,
        "the namespace is read-only: to allow writes, update its metadata with `\"read_only\": false`",
    )
}

/// Whether an error reports a missing object.
pub(crate) fn is_missing(error: &Error) -> bool {
    error.code() == Code::ObjectMissing
}

/// Attaches the segment id to a corruption or missing-object error. Other errors pass through.
pub(crate) fn with_segment_context(error: Error, segment: &Segment) -> Error {
    let is_object_error = error.kind() == ErrorKind::Corrupted || is_missing(&error);
    let has_segment = error.segment().is_some();
    if is_object_error && !has_segment {
        error.with_fact(Fact::Segment(segment.id))
    } else {
        error
    }
}
