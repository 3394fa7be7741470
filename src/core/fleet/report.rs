//! The report with which a server answers a ping, and its replication status.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use crate::types::{NamespaceId, NamespaceName, Timestamp, WalSeq};

/// The lag from which a server counts as lagging, milliseconds.
const LAGGING_MS: u64 = 5_000;
/// The latency of the store from which a server may count as slow, milliseconds.
const SLOW_STORE_MS: u64 = 250;
/// The multiple of the fastest server's latency from which it does.
const SLOW_FACTOR: u64 = 4;

/// A server's account of itself. Unknown fields are ignored, so that releases keep seeing each other.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct ServerReport {
    /// Whether it takes work: it reaches the bucket, and is not shutting down.
    pub is_available: bool,
    /// The namespaces that it has used lately.
    pub positions: Vec<LogPosition>,
    /// The keys of the names for which it has lately enforced a quota; `None` if there are too many to list.
    pub limited_names: Option<BTreeSet<u64>>,
    /// The pinned namespaces whose share it has loaded.
    pub warm_names: BTreeSet<NamespaceName>,
    /// The share of its query permits in use, as a moving average.
    pub utilization: f64,
    /// Progress in the logs.
    pub stats: ReplicationStats,
    /// Whether it has had no news for a while, and will announce the next.
    pub is_quiet: bool,
    /// The usual duration of its small requests to the store, milliseconds; 0 if it is not known.
    pub store_latency_ms: u64,
}

impl ServerReport {
    /// Whether the server's link to the store is far slower than that of a server with `fastest_ms`.
    pub fn is_slow(&self, fastest_ms: u64) -> bool {
        self.store_latency_ms >= SLOW_STORE_MS.max(fastest_ms.saturating_mul(SLOW_FACTOR))
    }

    /// Whether other servers should see this report soon after the `earlier` one.
    pub fn has_news(&self, earlier: &Self) -> bool {
        let progress = |stats: ReplicationStats| {
            (
                stats.operations_pending,
                stats.operations_synced,
                stats.bytes_sent,
            )
        };
        self.is_available != earlier.is_available
            || self.is_slow(0) != earlier.is_slow(0)
            || self.limited_names != earlier.limited_names
            || self.warm_names != earlier.warm_names
            || self.stats.operations_pending > 0
            || progress(self.stats) != progress(earlier.stats)
    }
}

/// The newest entry of a log that a server knows.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct LogPosition {
    /// The log.
    pub namespace: NamespaceId,
    /// The position.
    pub seq: WalSeq,
    /// The position and the `traceparent` of its last sampled commit.
    pub traced_commit: Option<(u64, String)>,
}

/// A server's progress in the logs of the namespaces that it has used lately.
#[derive(Debug, Clone, Copy, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct ReplicationStats {
    /// The time for which it has known of an entry that it has not applied.
    pub lag_ms: u64,
    /// Entries that other servers have and it has not applied.
    pub operations_pending: u64,
    /// Entries of other servers that it has applied.
    pub operations_synced: u64,
    /// Bytes of the entries that it has committed.
    pub bytes_sent: u64,
    /// Bytes of the entries of other servers that it has applied.
    pub bytes_received: u64,
    /// Bytes of the segment files of those namespaces.
    pub snapshot_size: u64,
    /// The time up to which it has applied all entries that it knew of.
    pub last_sync: Timestamp,
}

/// The status of a server, as another sees it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ReplicaStatus {
    /// Has applied every entry that it knows of.
    Connected,
    /// Is applying entries.
    Syncing,
    /// Has been behind for seconds.
    Lagging,
    /// Does not answer, does not reach the bucket, or is shutting down.
    Disconnected,
}

impl ReplicaStatus {
    /// All variants.
    pub const ALL: [Self; 4] = [
        Self::Connected,
        Self::Syncing,
        Self::Lagging,
        Self::Disconnected,
    ];

    /// Judges a server by its last report.
    pub fn of(is_reachable: bool, report: &ServerReport) -> Self {
        match report.stats {
            _ if !is_reachable || !report.is_available => Self::Disconnected,
            ReplicationStats {
                lag_ms: LAGGING_MS..,
                ..
            } => Self::Lagging,
            ReplicationStats {
                operations_pending: 1..,
                ..
            } => Self::Syncing,
            _ => Self::Connected,
        }
    }

    /// The name in responses and metrics.
    pub fn name(self) -> &'static str {
        match self {
            Self::Connected => "Connected",
            Self::Syncing => "Syncing",
            Self::Lagging => "Lagging",
            Self::Disconnected => "Disconnected",
        }
    }
}
