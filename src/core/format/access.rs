//! The access log: every change to API keys, tenants and aliases, in one sequence, and its checkpoints. Beside it, the records that decide
//! who may create a namespace.
//!
//! Format: `docs/format/access.md`.

use serde::{Deserialize, Serialize};

use super::frame::{self, ObjectKind};
use super::record::Record;
use crate::lsm::erasure;
use crate::types::quota::Quotas;
use crate::types::{NamespaceName, Timestamp};

/// Prefix of the entries, which list oldest first.
pub const ENTRIES: &str = "access/log/";
/// Prefix of the checkpoints, which list oldest first.
pub const CHECKPOINTS: &str = "access/checkpoints/";
/// Prefix of the records of all creators.
pub const CREATORS: &str = "access/creators/";
/// The actor of the entries that a program with the Rust library makes.
pub const LIBRARY_ACTOR: &str = "(library)";

/// The prefix of a creator's records, which list oldest first. The name is hashed, since a token's subject may be any text.
pub fn creator_prefix(creator: &str) -> String {
    format!(
        "{CREATORS}{:.32}/",
        blake3::hash(creator.as_bytes()).to_hex().as_str()
    )
}

/// The key of the empty object that reserves a name for operators.
pub fn closed_key(name: &NamespaceName) -> String {
    format!("access/closed/{name}!")
}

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
    /// Erases documents, and with them the history.
    Erase,
}

impl Role {
    /// All roles, weakest first.
    pub const ALL: [Self; 4] = [Self::Read, Self::Write, Self::Admin, Self::Erase];

    /// The name the API uses.
    pub fn name(self) -> &'static str {
        match self {
            Self::Read => "read",
            Self::Write => "write",
            Self::Admin => "admin",
            Self::Erase => "erase",
        }
    }

    /// The format level that a reader of a key with this role must know.
    pub fn level(self) -> u16 {
        match self {
            Self::Read | Self::Write | Self::Admin => frame::LEVEL,
            Self::Erase => erasure::LEVEL,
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

impl TenantRecord {
    /// The format level that a reader must know.
    pub fn level(&self) -> u16 {
        let quota = self.quotas.max_tokens_per_hour;
        quota.map_or(frame::LEVEL, |_| Quotas::TOKENS_LEVEL)
    }
}

/// A name that stands for a namespace.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct AliasRecord {
    /// The alias.
    pub name: String,
    /// The name of the namespace.
    pub namespace: String,
}

impl AliasRecord {
    /// The format level that a reader must know.
    pub const LEVEL: u16 = 12;
}

/// An erasure of chosen documents, without their ids or their filter.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ErasureRecord {
    /// The name of the namespace.
    pub namespace: String,
    /// The number of documents that were erased; `None` before the work, and after work that has removed nothing.
    pub rows: Option<u64>,
}

impl ErasureRecord {
    /// The action of the entry that follows the work.
    pub const END_ACTION: &str = "erase";
}

/// A change to the keys, tenants or aliases, or an erasure.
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
    /// Adds or switches an alias.
    PutAlias(AliasRecord),
    /// Removes the alias of this name.
    RemoveAlias(String),
    /// Records the start or the end of an erasure. If it has `rows`, every server empties its caches.
    Erasure(ErasureRecord),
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

/// The keys, tenants and aliases after an entry.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct AccessCheckpoint {
    /// The number of the entry.
    pub seq: u64,
    /// The keys, by name.
    pub keys: Vec<ApiKey>,
    /// The tenants, by id.
    pub tenants: Vec<TenantRecord>,
    /// The aliases, by name.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub aliases: Vec<AliasRecord>,
    /// The number of the last entry that ended an erasure.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub erasure_seq: Option<u64>,
}

/// The limit on the namespaces that a key creates.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum NamespaceLimit {
    /// The limit of the server's default tier.
    #[default]
    Default,
    /// No limit.
    Unlimited,
    /// At most this many.
    Max(u64),
}

/// A namespace that counts against its creator's limit.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Reservation {
    /// The name of the namespace.
    pub name: String,
    /// The number of the name record that creates it.
    pub record: u64,
    /// The time, by the writer's clock.
    pub at: Timestamp,
}

/// The limit of a key or a token's subject, and the namespaces that count against it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct CreatorRecord {
    /// The name of the key, or `jwt:` and the subject.
    pub creator: String,
    /// The limit.
    pub limit: NamespaceLimit,
    /// The namespaces, oldest first. Some may have been deleted since.
    pub reservations: Vec<Reservation>,
}

impl Record for CreatorRecord {
    const KIND: ObjectKind = ObjectKind::Creator;
}

impl Record for AccessEntry {
    const KIND: ObjectKind = ObjectKind::AccessEntry;

    fn level(&self) -> u16 {
        match &self.change {
            AccessChange::PutTenant(tenant) => tenant.level(),
            AccessChange::PutAlias(_) | AccessChange::RemoveAlias(_) => AliasRecord::LEVEL,
            AccessChange::PutKey(key) => key.role.level(),
            AccessChange::Erasure(_) => erasure::LEVEL,
            _ => frame::LEVEL,
        }
    }
}

impl Record for AccessCheckpoint {
    const KIND: ObjectKind = ObjectKind::AccessCheckpoint;

    fn level(&self) -> u16 {
        let levels = self.tenants.iter().map(TenantRecord::level);
        let alias_level = self.aliases.first().map(|_| AliasRecord::LEVEL);
        let key_levels = self.keys.iter().map(|key| key.role.level());
        let erasure_level = self.erasure_seq.map(|_| erasure::LEVEL);
        let levels = levels
            .chain(alias_level)
            .chain(key_levels)
            .chain(erasure_level);
        levels.max().unwrap_or(frame::LEVEL)
    }
}
