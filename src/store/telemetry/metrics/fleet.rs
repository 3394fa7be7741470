//! Metrics of the work among servers.

use prometheus::{Gauge, Histogram, IntCounter, IntCounterVec, IntGauge, IntGaugeVec, Opts};

use super::{Registrar, SECONDS_BUCKETS};
use crate::error::Result;

/// Calls, turns and replication.
#[derive(Debug, Clone)]
pub struct FleetMetrics {
    /// Known servers, by status.
    pub servers: IntGaugeVec,
    /// Calls to other servers, by kind and result.
    pub calls_total: IntCounterVec,
    /// Waits for a turn to commit.
    pub turn_wait_seconds: Histogram,
    /// The time for which this server has been behind another.
    pub lag_seconds: Gauge,
    /// Entries by which it is behind.
    pub pending_entries: IntGauge,
    /// Entries of other servers that it has applied.
    pub replayed_entries_total: IntCounter,
    /// Bytes of those entries.
    pub replayed_bytes_total: IntCounter,
    /// Bytes of its own entries.
    pub committed_bytes_total: IntCounter,
}

impl FleetMetrics {
    pub(super) fn new(registrar: &mut Registrar) -> Result<Self> {
        let servers = "elacsym_fleet_servers";
        let servers_help =
            "Servers with a heartbeat, this one included, by the status that it sees.";
        Ok(Self {
            servers: registrar.register(
                servers,
                IntGaugeVec::new(Opts::new(servers, servers_help), &["status"]),
            )?,
            calls_total: registrar.counters(
                "elacsym_fleet_calls_total",
                "Calls to other servers.",
                &["kind", "result"],
            )?,
            turn_wait_seconds: registrar.histogram(
                "elacsym_fleet_turn_wait_seconds",
                "Time that a commit waited for those of other servers.",
                &SECONDS_BUCKETS,
            )?,
            lag_seconds: registrar.float_gauge(
                "elacsym_fleet_lag_seconds",
                "Time for which this server has known of a log entry that it has not applied.",
            )?,
            pending_entries: registrar.gauge(
                "elacsym_fleet_pending_entries",
                "Log entries that other servers have and this one has not applied.",
            )?,
            replayed_entries_total: registrar.counter(
                "elacsym_fleet_replayed_entries_total",
                "Log entries of other servers that this one has applied.",
            )?,
            replayed_bytes_total: registrar.counter(
                "elacsym_fleet_replayed_bytes_total",
                "Bytes of the log entries of other servers that this one has applied.",
            )?,
            committed_bytes_total: registrar.counter(
                "elacsym_fleet_committed_bytes_total",
                "Bytes of the log entries that this server has committed.",
            )?,
        })
    }
}
