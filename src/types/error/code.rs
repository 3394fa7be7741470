//! Error codes: the stable names that programs match on. `docs/errors.md` lists each.

use std::fmt;

macro_rules! codes {
    ($($(#[$doc:meta])+ $variant:ident => $name:literal,)+) => {
        /// The cause of an error; `type` in the HTTP API.
        #[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
        #[non_exhaustive]
        pub enum Code {
            $($(#[$doc])+ $variant,)+
        }

        impl Code {
            /// The names of all codes.
            pub const NAMES: &[&str] = &[$($name),+];

            /// The name in responses, metrics and spans.
            pub fn name(self) -> &'static str {
                match self {
                    $(Self::$variant => $name,)+
                }
            }
        }
    };
}

codes! {
    /// The alias no longer stands for the expected namespace.
    AliasChanged => "alias_changed",
    /// The alias does not exist.
    AliasNotFound => "alias_not_found",
    /// `as_of` lies beyond the end of the log.
    AsOfNotReached => "as_of_not_reached",
    /// A backup of this name exists.
    BackupExists => "backup_exists",
    /// The backup does not exist.
    BackupNotFound => "backup_not_found",
    /// The body is not valid gzip.
    BadGzip => "bad_gzip",
    /// The client stopped sending the body.
    BodyStalled => "body_stalled",
    /// The body exceeds the size limit.
    BodyTooLarge => "body_too_large",
    /// A write by filter matches more than one commit can hold.
    ByFilterTooMuch => "by_filter_too_much",
    /// The request's origin or host is not allowed.
    CrossOrigin => "cross_origin",
    /// The cursor is corrupt or belongs to another query.
    CursorInvalid => "cursor_invalid",
    /// A stored object is corrupt or lost.
    DataCorrupt => "data_corrupt",
    /// The document does not exist or is hidden.
    DocumentNotFound => "document_not_found",
    /// No model fills the attribute.
    EmbeddingNotFound => "embedding_not_found",
    /// The store's key service refuses the key of a namespace.
    EncryptionKeyUnavailable => "encryption_key_unavailable",
    /// A restore or a merge could bring back documents that were erased.
    ErasedDocuments => "erased_documents",
    /// Another server flushed first, or aborted this flush's claim.
    FlushSuperseded => "flush_superseded",
    /// The API key or token does not allow the request.
    Forbidden => "forbidden",
    /// The headers exceed the size limit.
    HeadersTooLarge => "headers_too_large",
    /// The idempotency key was used with another body.
    IdempotencyKeyReused => "idempotency_key_reused",
    /// The query needs an index that is still being built.
    IndexBuilding => "index_building",
    /// A bug in Elacsym.
    Internal => "internal",
    /// A setting is unknown or out of range.
    InvalidConfig => "invalid_config",
    /// The namespace name is not allowed.
    InvalidNamespaceName => "invalid_namespace_name",
    /// The request does not fit the namespace.
    InvalidRequest => "invalid_request",
    /// The store's URL or options are invalid.
    InvalidStoreUrl => "invalid_store_url",
    /// An API key of this name exists.
    KeyExists => "key_exists",
    /// The API key does not exist.
    KeyNotFound => "key_not_found",
    /// A distributed load can no longer be committed.
    LoadEnded => "load_ended",
    /// The request has the wrong shape.
    Malformed => "malformed",
    /// A branch and its source changed the same documents.
    MergeConflict => "merge_conflict",
    /// The route has other methods.
    MethodNotAllowed => "method_not_allowed",
    /// `min_seq` lies beyond the end of the log.
    MinSeqNotReached => "min_seq_not_reached",
    /// The settings give the model's name to another model than the one that made the stored vectors.
    ModelChanged => "model_changed",
    /// The settings have no such model.
    ModelNotFound => "model_not_found",
    /// The model's provider asks for fewer calls.
    ModelRateLimited => "model_rate_limited",
    /// The model's provider refuses the call, and would do so again.
    ModelRefused => "model_refused",
    /// The model's provider failed, or did not answer in time.
    ModelUnavailable => "model_unavailable",
    /// Another namespace has this name in a different letter case.
    NamespaceCaseConflict => "namespace_case_conflict",
    /// The namespace already exists.
    NamespaceExists => "namespace_exists",
    /// The namespace does not exist.
    NamespaceNotFound => "namespace_not_found",
    /// The namespace is marked for deletion.
    NamespacePendingDeletion => "namespace_pending_deletion",
    /// The namespace is read-only.
    NamespaceReadOnly => "namespace_read_only",
    /// The namespace's undelete period is over.
    NamespaceReaped => "namespace_reaped",
    /// The namespace is suspended.
    NamespaceSuspended => "namespace_suspended",
    /// No credentials were found for the store.
    NoCredentials => "no_credentials",
    /// The route does not exist.
    NoSuchRoute => "no_such_route",
    /// The body is not JSON.
    NotJson => "not_json",
    /// The operation is not implemented.
    NotSupported => "not_supported",
    /// An object of the view is gone.
    ObjectMissing => "object_missing",
    /// The object or directory does not exist.
    ObjectNotFound => "object_not_found",
    /// The operation is unknown to this server.
    OperationNotFound => "operation_not_found",
    /// The write may or may not have been committed.
    OutcomeUnknown => "outcome_unknown",
    /// The position of a write is not the namespace's.
    PositionChanged => "position_changed",
    /// The namespace has not reached the position that a query has waited for.
    PositionNotReached => "position_not_reached",
    /// The request exceeds a quota of its namespace.
    QuotaExceeded => "quota_exceeded",
    /// The namespace has used up its requests per second.
    RateLimited => "rate_limited",
    /// The embeddings of the schema changed while a write was being prepared.
    SchemaChanged => "schema_changed",
    /// Segments must be rewritten before Iceberg readers can read them.
    SegmentsOutdated => "segments_outdated",
    /// A server returned an error to the command line.
    ServerRefused => "server_refused",
    /// A snapshot of this name exists.
    SnapshotExists => "snapshot_exists",
    /// The snapshot does not exist.
    SnapshotNotFound => "snapshot_not_found",
    /// The historical state is no longer retained.
    StateNotRetained => "state_not_retained",
    /// A store request failed.
    StoreUnavailable => "store_unavailable",
    /// The store fails a conformance check.
    StoreUnfit => "store_unfit",
    /// The tail is full until a flush ends.
    TailFull => "tail_full",
    /// The request exceeds a memory or size limit.
    TooLarge => "too_large",
    /// The limit of open connections is reached.
    TooManyConnections => "too_many_connections",
    /// The limit of concurrent queries is reached.
    TooManyQueries => "too_many_queries",
    /// The API key is missing or invalid.
    Unauthenticated => "unauthenticated",
    /// A transient failure that changed nothing.
    Unavailable => "unavailable",
    /// The request has an unknown field.
    UnknownField => "unknown_field",
    /// An object has a newer format than this version reads.
    UnknownFormat => "unknown_format",
    /// The request uses an option that is not implemented.
    Unsupported => "unsupported",
    /// The content encoding is not supported.
    UnsupportedEncoding => "unsupported_encoding",
    /// The file format is not supported.
    UnsupportedFormat => "unsupported_format",
}

impl fmt::Display for Code {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}
