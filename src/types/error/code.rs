//! Error codes: the stable names that programs match on. `docs/errors.md` lists each.

use std::fmt;

/// The cause of an error; `type` in the HTTP API.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
#[non_exhaustive]
pub enum Code {
    /// `as_of` lies beyond the end of the log.
    AsOfNotReached,
    /// A backup of this name exists.
    BackupExists,
    /// The backup does not exist.
    BackupNotFound,
    /// The body is not valid gzip.
    BadGzip,
    /// The client stopped sending the body.
    BodyStalled,
    /// The body exceeds the size limit.
    BodyTooLarge,
    /// A write by filter matches more than one commit can hold.
    ByFilterTooMuch,
    /// The request's origin or host is not allowed.
    CrossOrigin,
    /// The cursor is corrupt or belongs to another query.
    CursorInvalid,
    /// A stored object is corrupt or lost.
    DataCorrupt,
    /// The document does not exist or is hidden.
    DocumentNotFound,
    /// Another server flushed first, or aborted this flush's claim.
    FlushSuperseded,
    /// The API key or token does not allow the request.
    Forbidden,
    /// The headers exceed the size limit.
    HeadersTooLarge,
    /// The idempotency key was used with another body.
    IdempotencyKeyReused,
    /// The query needs an index that is still being built.
    IndexBuilding,
    /// A bug in Elacsym.
    Internal,
    /// A setting is unknown or out of range.
    InvalidConfig,
    /// The namespace name is not allowed.
    InvalidNamespaceName,
    /// The request does not fit the namespace.
    InvalidRequest,
    /// The store's URL or options are invalid.
    InvalidStoreUrl,
    /// An API key of this name exists.
    KeyExists,
    /// The API key does not exist.
    KeyNotFound,
    /// The request has the wrong shape.
    Malformed,
    /// A branch and its source changed the same documents.
    MergeConflict,
    /// The route has other methods.
    MethodNotAllowed,
    /// `min_seq` lies beyond the end of the log.
    MinSeqNotReached,
    /// Another namespace has this name in a different letter case.
    NamespaceCaseConflict,
    /// The namespace already exists.
    NamespaceExists,
    /// The namespace does not exist.
    NamespaceNotFound,
    /// The namespace is marked for deletion.
    NamespacePendingDeletion,
    /// The namespace is read-only.
    NamespaceReadOnly,
    /// The namespace's undelete period is over.
    NamespaceReaped,
    /// The namespace is suspended.
    NamespaceSuspended,
    /// No credentials were found for the store.
    NoCredentials,
    /// The route does not exist.
    NoSuchRoute,
    /// The body is not JSON.
    NotJson,
    /// The operation is not implemented.
    NotSupported,
    /// An object of the view is gone.
    ObjectMissing,
    /// The object or directory does not exist.
    ObjectNotFound,
    /// The operation is unknown to this server.
    OperationNotFound,
    /// The write may or may not have been committed.
    OutcomeUnknown,
    /// The request exceeds a quota of its namespace.
    QuotaExceeded,
    /// The namespace has used up its requests per second.
    RateLimited,
    /// A server returned an error to the command line.
    ServerRefused,
    /// A snapshot of this name exists.
    SnapshotExists,
    /// The snapshot does not exist.
    SnapshotNotFound,
    /// The historical state is no longer retained.
    StateNotRetained,
    /// A store request failed.
    StoreUnavailable,
    /// The store fails a conformance check.
    StoreUnfit,
    /// The tail is full until a flush ends.
    TailFull,
    /// The request exceeds a memory or size limit.
    TooLarge,
    /// The limit of open connections is reached.
    TooManyConnections,
    /// The limit of concurrent queries is reached.
    TooManyQueries,
    /// The API key is missing or invalid.
    Unauthenticated,
    /// A transient failure that changed nothing.
    Unavailable,
    /// The request has an unknown field.
    UnknownField,
    /// An object has a newer format than this version reads.
    UnknownFormat,
    /// The request uses an option that is not implemented.
    Unsupported,
    /// The content encoding is not supported.
    UnsupportedEncoding,
    /// The file format is not supported.
    UnsupportedFormat,
}

impl Code {
    /// The name in responses, metrics and spans.
    pub fn name(self) -> &'static str {
        match self {
            Self::AsOfNotReached => "as_of_not_reached",
            Self::BackupExists => "backup_exists",
            Self::BackupNotFound => "backup_not_found",
            Self::BadGzip => "bad_gzip",
            Self::BodyStalled => "body_stalled",
            Self::BodyTooLarge => "body_too_large",
            Self::ByFilterTooMuch => "by_filter_too_much",
            Self::CrossOrigin => "cross_origin",
            Self::CursorInvalid => "cursor_invalid",
            Self::DataCorrupt => "data_corrupt",
            Self::DocumentNotFound => "document_not_found",
            Self::FlushSuperseded => "flush_superseded",
            Self::Forbidden => "forbidden",
            Self::HeadersTooLarge => "headers_too_large",
            Self::IdempotencyKeyReused => "idempotency_key_reused",
            Self::IndexBuilding => "index_building",
            Self::Internal => "internal",
            Self::InvalidConfig => "invalid_config",
            Self::InvalidNamespaceName => "invalid_namespace_name",
            Self::InvalidRequest => "invalid_request",
            Self::InvalidStoreUrl => "invalid_store_url",
            Self::KeyExists => "key_exists",
            Self::KeyNotFound => "key_not_found",
            Self::Malformed => "malformed",
            Self::MergeConflict => "merge_conflict",
            Self::MethodNotAllowed => "method_not_allowed",
            Self::MinSeqNotReached => "min_seq_not_reached",
            Self::NamespaceCaseConflict => "namespace_case_conflict",
            Self::NamespaceExists => "namespace_exists",
            Self::NamespaceNotFound => "namespace_not_found",
            Self::NamespacePendingDeletion => "namespace_pending_deletion",
            Self::NamespaceReadOnly => "namespace_read_only",
            Self::NamespaceReaped => "namespace_reaped",
            Self::NamespaceSuspended => "namespace_suspended",
            Self::NoCredentials => "no_credentials",
            Self::NoSuchRoute => "no_such_route",
            Self::NotJson => "not_json",
            Self::NotSupported => "not_supported",
            Self::ObjectMissing => "object_missing",
            Self::ObjectNotFound => "object_not_found",
            Self::OperationNotFound => "operation_not_found",
            Self::OutcomeUnknown => "outcome_unknown",
            Self::QuotaExceeded => "quota_exceeded",
            Self::RateLimited => "rate_limited",
            Self::ServerRefused => "server_refused",
            Self::SnapshotExists => "snapshot_exists",
            Self::SnapshotNotFound => "snapshot_not_found",
            Self::StateNotRetained => "state_not_retained",
            Self::StoreUnavailable => "store_unavailable",
            Self::StoreUnfit => "store_unfit",
            Self::TailFull => "tail_full",
            Self::TooLarge => "too_large",
            Self::TooManyConnections => "too_many_connections",
            Self::TooManyQueries => "too_many_queries",
            Self::Unauthenticated => "unauthenticated",
            Self::Unavailable => "unavailable",
            Self::UnknownField => "unknown_field",
            Self::UnknownFormat => "unknown_format",
            Self::Unsupported => "unsupported",
            Self::UnsupportedEncoding => "unsupported_encoding",
            Self::UnsupportedFormat => "unsupported_format",
        }
    }
}

impl fmt::Display for Code {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}
