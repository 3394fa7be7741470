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
        let servers_help = "Servers on the bucket, including this one, by their status as this server sees it. `status` is `Connected` (up to date), \
             `Syncing` (applying log entries), `Lagging` (behind for five seconds or more) or `Disconnected` (not answering, unable to \
             reach the bucket, or shutting down).";
        Ok(Self {
            servers: registrar.register(
                servers,
                IntGaugeVec::new(Opts::new(servers, servers_help), &["status"]),
            )?,
            calls_total: registrar.counters(
                "elacsym_fleet_calls_total",
                "Calls to other servers, not counting pings. `kind` names the call, such as `write`, `scan` or `build`. `result` is \
                 `ok`, `declined` or `unreachable`. If a call is declined or the other server is unreachable, this server does the work \
                 itself.",
                &["kind", "result"],
            )?,
            turn_wait_seconds: registrar.histogram(
                "elacsym_fleet_turn_wait_seconds",
                "Time that a commit waited in line behind the commits of other servers.",
                &SECONDS_BUCKETS,
            )?,
            lag_seconds: registrar.float_gauge(
                "elacsym_fleet_lag_seconds",
                "Time for which this server has been behind another server, that is, has known of a log entry without having applied it.",
            )?,
            pending_entries: registrar.gauge(
                "elacsym_fleet_pending_entries",
                "Number of log entries by which this server is behind other servers.",
            )?,
            replayed_entries_total: registrar.counter(
                "elacsym_fleet_replayed_entries_total",
                "Log entries of other servers that this server has applied to its open namespaces.",
            )?,
            replayed_bytes_total: registrar.counter(
                "elacsym_fleet_replayed_bytes_total",
                "Bytes of the log entries of other servers that this server has applied to its open namespaces.",
            )?,
            committed_bytes_total: registrar.counter(
                "elacsym_fleet_committed_bytes_total",
                "Bytes of the log entries that this server has committed.",
            )?,
        })
    }
}
