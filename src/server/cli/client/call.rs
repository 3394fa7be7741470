//! The calls that commands make. A `Value` is the body of the request in the JSON format.

use elacsym_api::wire::byte_stream::ByteStream;
use elacsym_api::wire::parameters::Parameters;
use serde_json::Value;

use crate::types::NamespaceName;

/// A call that can be sent again.
#[derive(Clone, Copy)]
pub(in crate::cli) enum Call<'a> {
    ListNamespaces {
        prefix: &'a str,
        cursor: Option<&'a str>,
    },
    ListAliases {
        cursor: &'a str,
    },
    Alias {
        name: &'a NamespaceName,
    },
    PutAlias {
        name: &'a NamespaceName,
        body: &'a Value,
    },
    DeleteAlias {
        name: &'a NamespaceName,
    },
    Tiers,
    Tenant {
        name: &'a str,
    },
    TenantUsage {
        name: &'a str,
    },
    Namespace(&'a NamespaceName, NamespaceCall<'a>),
    #[cfg(feature = "qdrant")]
    Collection(&'a NamespaceName, super::CollectionCall<'a>),
    Operator(OperatorCall<'a>),
}

/// A call on one namespace. A `url` is that of the backups.
#[derive(Clone, Copy)]
pub(in crate::cli) enum NamespaceCall<'a> {
    Schema,
    Metadata,
    Stats,
    ModelInput {
        model: &'a str,
    },
    Query(&'a Value),
    Write(&'a Value),
    Branch(&'a Value),
    Delete,
    Undelete,
    IcebergTable {
        schema: &'a str,
    },
    RewriteSegment,
    ListSnapshots,
    CreateSnapshot(&'a Value),
    DeleteSnapshot {
        name: &'a str,
    },
    RestoreSnapshot {
        name: &'a str,
        body: &'a Value,
    },
    ListBackups {
        url: Option<&'a str>,
    },
    CreateBackup(&'a Value),
    VerifyBackup {
        name: &'a str,
        url: Option<&'a str>,
    },
    DeleteBackup {
        name: &'a str,
        url: Option<&'a str>,
    },
    RestoreBackup {
        name: &'a str,
        body: &'a Value,
    },
    #[cfg(feature = "postgres")]
    Synonyms,
    #[cfg(feature = "postgres")]
    SetSynonyms(&'a Value),
    #[cfg(feature = "postgres")]
    Compaction,
    #[cfg(feature = "postgres")]
    SetCompaction(&'a Value),
    #[cfg(feature = "postgres")]
    SetMetadata(&'a Value),
}

/// A call that only an operator may make. The `cursor` of a first page is empty.
#[derive(Clone, Copy)]
pub(in crate::cli) enum OperatorCall<'a> {
    ListKeys { cursor: &'a str },
    CreateKey(&'a Value),
    KeyQuotas { name: &'a str },
    SetKeyQuotas { name: &'a str, body: &'a Value },
    RotateKey { name: &'a str, body: &'a Value },
    RevokeKey { name: &'a str },
    ListTenants { cursor: &'a str },
    CreateTenant(&'a Value),
    SetQuotas { name: &'a str, body: &'a Value },
    SetStatus { name: &'a str, body: &'a Value },
    DeleteTenant { name: &'a str },
    Totals,
    AuditLog { cursor: &'a str },
}

/// An import. It is no [`Call`], since sending consumes its stream.
pub(in crate::cli) struct ImportCall<'a> {
    pub(in crate::cli) namespace: &'a NamespaceName,
    pub(in crate::cli) parameters: &'a Parameters,
    pub(in crate::cli) compression: Option<&'a str>,
    pub(in crate::cli) idempotency_key: Option<&'a str>,
    pub(in crate::cli) stream: ByteStream,
}

impl NamespaceCall<'_> {
    /// Whether the work may outlast a request.
    pub(super) fn starts_operation(self) -> bool {
        matches!(
            self,
            Self::RewriteSegment
                | Self::CreateBackup(_)
                | Self::VerifyBackup { .. }
                | Self::RestoreBackup { .. }
        )
    }
}

impl Call<'_> {
    /// Whether the call leaves the store as it is.
    pub(super) fn is_read_only(self) -> bool {
        match self {
            Self::PutAlias { .. } | Self::DeleteAlias { .. } => false,
            Self::ListNamespaces { .. }
            | Self::ListAliases { .. }
            | Self::Alias { .. }
            | Self::Tiers
            | Self::Tenant { .. }
            | Self::TenantUsage { .. } => true,
            #[cfg(feature = "postgres")]
            Self::Namespace(_, NamespaceCall::Synonyms | NamespaceCall::Compaction) => true,
            Self::Namespace(_, call) => matches!(
                call,
                NamespaceCall::Schema
                    | NamespaceCall::Metadata
                    | NamespaceCall::Stats
                    | NamespaceCall::ModelInput { .. }
                    | NamespaceCall::Query(_)
                    | NamespaceCall::IcebergTable { .. }
                    | NamespaceCall::ListSnapshots
                    | NamespaceCall::ListBackups { .. }
                    | NamespaceCall::VerifyBackup { .. }
            ),
            #[cfg(feature = "qdrant")]
            Self::Collection(_, call) => call.is_read_only(),
            Self::Operator(call) => matches!(
                call,
                OperatorCall::ListKeys { .. }
                    | OperatorCall::KeyQuotas { .. }
                    | OperatorCall::ListTenants { .. }
                    | OperatorCall::Totals
                    | OperatorCall::AuditLog { .. }
            ),
        }
    }
}
