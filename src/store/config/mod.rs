//! Node settings: resolved once at startup, then immutable.
//!
//! Owns: keys and their defaults, source precedence (defaults, file, environment, flags), cross-key validation.
//! A field of a section is a setting, and needs only its entry in `config/elacsym.toml` besides. The name of a duration ends in
//! `_ms` or `_secs`, and that of a size contains `bytes`.
//! Must not know: what the settings are used for, async, HTTP. Only `load.rs` touches a file or the environment.
//! Read `sections.rs` first, then `load::load`.

mod access;
mod budgets;
mod encryption;
mod environment;
mod fleet;
mod input;
mod keys;
pub mod load;
mod models;
mod qdrant;
pub mod sections;
mod server;
mod source;
mod units;
pub mod validate;
pub mod values;

#[cfg(test)]
mod tests;

use serde::{Deserialize, Serialize};

pub use access::{AuthSettings, JwtSettings, QuotaSettings, TlsSettings, UsageSettings};
pub use budgets::{Budgets, MemorySettings};
pub use encryption::EncryptionSettings;
pub use environment::Environment;
pub use fleet::FleetSettings;
pub use load::{add_default_model, from_options, load, resolve};
pub use models::{ModelApi, ModelSettings, PoolingMode, cache_folder};
pub use qdrant::QdrantSettings;
pub use sections::{
    AUTO, BackgroundSettings, BackupSettings, BulkSettings, CacheSettings, CompactionSettings,
    ComputeSettings, FlushSettings, GcSettings, LogSettings, MaintenanceSettings, MetricsSettings,
    QuerySettings, RemoteSettings, RetentionSettings, ServerSettings, StorageSettings,
    TailSettings, VectorIndexSettings, WalSettings,
};
pub use server::{GrpcListen, LongText, McpMode};
pub use values::{ConsoleMode, Freshness, KeyDigest, LogFormat, Price, Secret};

/// The resolved, immutable settings. Serialises in the shape of the file, with secrets redacted.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Settings {
    /// The HTTP server.
    pub server: ServerSettings,
    /// The bucket.
    pub storage: StorageSettings,
    /// API keys.
    pub auth: AuthSettings,
    /// JSON Web Tokens.
    pub jwt: JwtSettings,
    /// HTTPS.
    pub tls: TlsSettings,
    /// Quotas.
    pub quota: QuotaSettings,
    /// Usage metering.
    pub usage: UsageSettings,
    /// Logging.
    pub log: LogSettings,
    /// The `/metrics` endpoint.
    pub metrics: MetricsSettings,
    /// CPU work.
    pub compute: ComputeSettings,
    /// The memory limit.
    pub memory: MemorySettings,
    /// The commit log.
    pub wal: WalSettings,
    /// Committed, unflushed rows.
    pub tail: TailSettings,
    /// Flush triggers.
    pub flush: FlushSettings,
    /// Bulk loads.
    pub bulk: BulkSettings,
    /// Retention of historical states.
    pub retention: RetentionSettings,
    /// Backups.
    pub backup: BackupSettings,
    /// Other buckets.
    pub remote: RemoteSettings,
    /// Customer-managed keys.
    pub encryption: EncryptionSettings,
    /// Segment merging.
    pub compaction: CompactionSettings,
    /// Vector indexes across segments.
    pub vector_index: VectorIndexSettings,
    /// Garbage collection.
    pub gc: GcSettings,
    /// Background maintenance.
    pub background: BackgroundSettings,
    /// Purges of hidden documents.
    pub maintenance: MaintenanceSettings,
    /// The segment cache.
    pub cache: CacheSettings,
    /// Query admission.
    pub query: QuerySettings,
    /// The other servers of the bucket.
    pub fleet: FleetSettings,
    /// Qdrant's API.
    pub qdrant: QdrantSettings,
    /// Embedding and reranking models.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub models: Vec<ModelSettings>,
    /// Cloud provider and OpenTelemetry variables.
    #[serde(skip)]
    pub environment: Environment,
}

impl Settings {
    /// Whether a request needs no key.
    pub fn is_open(&self) -> bool {
        self.auth.key_digests.is_empty() && !self.auth.required && self.jwt.jwks.is_none()
    }
}
