//! Namespace settings: mutable configuration other than the schema.

/// The settings of a namespace at one state.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Default)]
pub struct Settings {
    /// Whether document writes and schema changes are rejected.
    pub read_only: bool,
    /// The pinning configuration, if any.
    pub pinning: Option<Pinning>,
    /// Merge policy overrides.
    pub merging: MergeSettings,
}

/// Per-namespace merge policy overrides; unset fields use the server's configuration.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Default)]
pub struct MergeSettings {
    /// Whether segments are merged automatically.
    pub enabled: Option<bool>,
    /// Number of small segments above which some are merged regardless of size; 2 to 1,000.
    pub max_segments: Option<u32>,
    /// Minimum number of deleted rows before a segment is rewritten.
    pub dead_rows: Option<u64>,
    /// Minimum percentage of deleted rows before a segment is rewritten; 1 to 100.
    pub dead_percent: Option<u32>,
    /// Whether maintenance purges soft-deleted documents once they reach either threshold.
    pub purge_soft_deleted: Option<bool>,
}

/// A request to keep a namespace warm on some servers.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct Pinning {
    /// Number of servers; at least 1.
    pub replicas: u32,
}

/// A partial update of settings; omitted fields are unchanged.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Default)]
pub struct SettingsChange {
    /// The new `read_only`.
    pub read_only: Option<bool>,
    /// The new `pinning`.
    pub pinning: Option<Option<Pinning>>,
    /// The new `merging`.
    pub merging: MergeSettingsChange,
}

/// A partial update of merge settings; `Some(None)` reverts a field to the server's configuration.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Default)]
pub struct MergeSettingsChange {
    /// The new `enabled`.
    pub enabled: Option<Option<bool>>,
    /// The new `max_segments`.
    pub max_segments: Option<Option<u32>>,
    /// The new `dead_rows`.
    pub dead_rows: Option<Option<u64>>,
    /// The new `dead_percent`.
    pub dead_percent: Option<Option<u32>>,
    /// The new `purge_soft_deleted`.
    pub purge_soft_deleted: Option<Option<bool>>,
}

impl SettingsChange {
    /// Whether it changes nothing.
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }
}
