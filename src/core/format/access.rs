//! The access log: every change to API keys and tenants, in one sequence, and its checkpoints.
//!
//! Format: `docs/format/access.md`.

use serde::{Deserialize, Serialize};

use super::frame::ObjectKind;
use super::record::Record;
use crate::types::Timestamp;
use crate::types::quota::Quotas;

/// Prefix of the entries, which list oldest first.
pub const ENTRIES: &str = "access/log/";
/// Prefix of the checkpoints, which list oldest first.
pub const CHECKPOINTS: &str = "access/checkpoints/";

/// The key of an entry or checkpoint below its prefix. Entries are numbered from 1.
pub fn key(prefix: &str, seq: u64) -> String {
    format!("{prefix}{seq:020}")
}

/// Parses a key that [`key`] has built.
pub fn parse_key(prefix: &str, text: &str) -> Option<u64> {
    let seq = text.strip_prefix(prefix)?.parse().ok()?;
    (key(prefix, seq) == text).then_some(seq)
}

/// A role. Each includes the ones before it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Role {
    /// Reads documents and metadata.
    Read,
    /// Changes documents and the schema.
    Write,
    /// Deletes, restores and configures namespaces.
    Admin,
}

impl Role {
    /// All roles, weakest first.
    pub const ALL: [Self; 3] = [Self::Read, Self::Write, Self::Admin];

    /// The name the API uses.
    pub fn name(self) -> &'static str {
        match self {
            Self::Read => "read",
            Self::Write => "write",
            Self::Admin => "admin",
        }
    }
}

/// An API key, without its secret.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ApiKey {
    /// The unique name.
    pub name: String,
    /// SHA-256 of the secret, as 64 lower-case hex digits.
    pub digest: String,
    /// The digest before the last rotation, and the time until which it is accepted.
    pub previous: Option<(String, Timestamp)>,
    /// The role in its namespaces.
    pub role: Role,
    /// Names, and prefixes that end in `*`.
    pub namespaces: Vec<String>,
    /// The filter of its row security policy, as JSON text.
    pub filter: Option<String>,
    /// The hidden attributes of its row security policy.
    pub hidden_attributes: Vec<String>,
    /// The creation time.
    pub created_at: Timestamp,
    /// The time from which it is refused.
    pub expires_at: Option<Timestamp>,
}

/// The status of a tenant.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum TenantStatus {
    /// Accepts all requests.
    #[default]
    Active,
    /// Refuses all requests.
    Suspended,
    /// Refuses changes.
    ReadOnly,
    /// Refuses all requests, and is deleted after a grace period.
    PendingDeletion,
}

impl TenantStatus {
    /// All statuses.
    pub const ALL: [Self; 4] = [
        Self::Active,
        Self::Suspended,
        Self::ReadOnly,
        Self::PendingDeletion,
    ];

    /// The name the API uses.
    pub fn name(self) -> &'static str {
        match self {
            Self::Active => "active",
            Self::Suspended => "suspended",
            Self::ReadOnly => "read_only",
            Self::PendingDeletion => "pending_deletion",
        }
    }
}

/// The status and quotas of a namespace name. They outlive a deletion of the namespace by its own users.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct TenantRecord {
    /// The name of the namespace.
    pub id: String,
    /// The display name.
    pub name: String,
    /// The creation time.
    pub created_at: Timestamp,
    /// The status.
    pub status: TenantStatus,
    /// The time at which the status was set.
    pub status_since: Timestamp,
    /// The time at which a server last began to delete it. The status is final from the first such time.
    pub deleting_since: Option<Timestamp>,
    /// The quotas.
    pub quotas: Quotas,
}

/// A change to the keys or tenants.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum AccessChange {
    /// Adds or replaces a key.
    PutKey(ApiKey),
    /// Removes the key of this name.
    RemoveKey(String),
    /// Adds or replaces a tenant.
    PutTenant(TenantRecord),
    /// Removes the tenant with this id.
    RemoveTenant(String),
}

/// An entry of the access log.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct AccessEntry {
    /// Random hex digits, by which a writer recognizes its entry.
    pub nonce: String,
    /// The time, by the writer's clock.
    pub at: Timestamp,
    /// The name of the caller.
    pub actor: String,
    /// The name of the call, such as `rotate_key`.
    pub action: String,
    /// The change.
    pub change: AccessChange,
}

/// The keys and tenants after an entry.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct AccessCheckpoint {
    /// The number of the entry.
    pub seq: u64,
    /// The keys, by name.
    pub keys: Vec<ApiKey>,
    /// The tenants, by id.
    pub tenants: Vec<TenantRecord>,
}

impl Record for AccessEntry {
    const KIND: ObjectKind = ObjectKind::AccessEntry;
}

impl Record for AccessCheckpoint {
    const KIND: ObjectKind = ObjectKind::AccessCheckpoint;
}
