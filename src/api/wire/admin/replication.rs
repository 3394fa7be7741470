//! The replication status. The bucket is the leader, and every server a replica.

use serde::Serialize;

use crate::engine::Replication;
use crate::fleet::ServerRecord;
use crate::fleet::report::{ReplicaStatus, ServerReport};
use crate::types::Timestamp;
use crate::types::role::ServerRole;

/// The servers of the bucket, as the one that answers sees them.
#[derive(Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct ReplicationReply {
    /// The role of this server: `all`, `query` or `indexer`.
    role: &'static str,
    /// Whether it works with the others. If not, the figures are zero and the list is empty.
    enabled: bool,
    stats: ReplicationStats,
    /// All servers with a heartbeat, this one first.
    pub replicas: Vec<ReplicaInfo>,
}

/// The list of servers.
#[derive(Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct Replicas {
    /// All servers with a heartbeat, this one first.
    pub replicas: Vec<ReplicaInfo>,
}

/// This server's progress in the logs of the namespaces that it has used within a minute.
#[derive(Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
struct ReplicationStats {
    /// The role of this server.
    role: &'static str,
    /// The time for which it has known of an entry that it has not applied.
    lag_ms: u64,
    /// Bytes of the entries that it has committed.
    bytes_sent: u64,
    /// Bytes of the entries of other servers that it has applied.
    bytes_received: u64,
    /// The time up to which it has applied all entries that it knew of, in RFC 3339 format.
    last_sync: String,
    /// Entries that other servers have and it has not applied.
    operations_pending: u64,
    /// Bytes of the segment files of those namespaces.
    snapshot_size: u64,
    /// Other servers that are not disconnected.
    connected_replicas: usize,
}

/// A server.
#[derive(Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct ReplicaInfo {
    /// The id of the process.
    id: String,
    /// The name or address at which other servers reach it.
    host: String,
    /// The port at which they reach it.
    port: u16,
    /// The role: `all`, `query` or `indexer`.
    role: &'static str,
    /// The status: `Connected`, `Syncing`, `Lagging` or `Disconnected`.
    status: &'static str,
    /// The time for which it has known of an entry that it has not applied.
    lag_ms: u64,
    /// The time of its last sign of life, in RFC 3339 format.
    last_heartbeat: String,
    /// Entries of other servers that it has applied.
    operations_synced: u64,
}

impl ReplicaInfo {
    fn new(
        record: &ServerRecord,
        report: &ServerReport,
        status: ReplicaStatus,
        seen_at: Timestamp,
    ) -> Self {
        Self {
            id: format!("{:032x}", record.id.0),
            host: record.host.clone(),
            port: record.port_number(),
            role: record.role.name(),
            status: status.name(),
            lag_ms: report.stats.lag_ms,
            last_heartbeat: seen_at.to_rfc3339(),
            operations_synced: report.stats.operations_synced,
        }
    }
}

impl ReplicationReply {
    pub(crate) fn new(replication: Option<Replication>, now: Timestamp) -> Self {
        let mut replicas = Vec::new();
        if let Some(Replication {
            record,
            report,
            peers,
        }) = &replication
        {
            replicas.push(ReplicaInfo::new(
                record,
                report,
                ReplicaStatus::of(true, report),
                now,
            ));
            replicas.extend(peers.iter().map(|peer| {
                ReplicaInfo::new(&peer.record, &peer.report(), peer.status(), peer.seen_at())
            }));
        }
        let role = replicas
            .first()
            .map_or(ServerRole::All.name(), |own| own.role);
        let stats = replication
            .as_ref()
            .map(|replication| replication.report.stats)
            .unwrap_or_default();
        let others = replicas.iter().skip(1);
        Self {
            role,
            enabled: replication.is_some(),
            stats: ReplicationStats {
                role,
                lag_ms: stats.lag_ms,
                bytes_sent: stats.bytes_sent,
                bytes_received: stats.bytes_received,
                last_sync: stats.last_sync.to_rfc3339(),
                operations_pending: stats.operations_pending,
                snapshot_size: stats.snapshot_size,
                connected_replicas: others
                    .filter(|other| other.status != ReplicaStatus::Disconnected.name())
                    .count(),
            },
            replicas,
        }
    }
}
