//! Following the commits of other servers, and the status of that.
//!
//! Strong reads check the log by themselves. Following only spares them the catching up, and keeps eventual reads fresh.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::{Arc, Weak};

use super::FleetMember;
use super::notify;
use crate::fleet::ServerRecord;
use crate::fleet::messages::PeerRequest;
use crate::fleet::report::{LogPosition, ReplicaStatus, ReplicationStats, ServerReport};
use crate::namespace::Namespace;
use crate::peers::{Fleet, Peer};
use crate::telemetry::Span;
use crate::types::{NamespaceId, Timestamp, WalSeq};

/// The time after its last use for which a namespace is followed, milliseconds, and the most that are.
const ACTIVE_MS: u64 = 60_000;
const ACTIVE_MAX: usize = 256;
/// The weight of the newest sample in the average of utilization.
const SAMPLE_WEIGHT: f64 = 0.05;
/// Steps without news after which a server is quiet. Announcing every pause in a stream of writes would cost more than the pings.
const QUIET_STEPS_MIN: u64 = 4;

/// The servers of a bucket, as one of them sees them.
#[derive(Debug)]
pub struct Replication {
    /// The server whose view this is.
    pub record: ServerRecord,
    /// The newest report of that server.
    pub report: Arc<ServerReport>,
    /// The others.
    pub peers: Arc<Vec<Arc<Peer>>>,
}

/// The state behind this node's reports.
#[derive(Debug, Default)]
pub(super) struct Follower {
    /// The logs in which it is behind.
    backlogs: BTreeMap<NamespaceId, Backlog>,
    steps_without_news: u64,
}

#[derive(Debug)]
struct Backlog {
    target_seq: WalSeq,
    since_ms: u64,
    /// Alive while a task reads the log.
    reader: Weak<()>,
}

impl Follower {
    /// Starts catching up where another server is ahead, and publishes this node's report.
    pub(super) fn step(&mut self, member: &FleetMember, fleet: &Fleet) {
        let (shared, namespaces, peers) =
            (&member.shared, member.active_namespaces(), fleet.peers());
        let metrics = &shared.metrics.fleet;
        let reports: Vec<_> = peers
            .iter()
            .filter(|peer| peer.is_reachable())
            .map(|peer| peer.report())
            .collect();
        let operations_pending = self.catch_up(&namespaces, &reports);
        let now_ms = shared.clock.monotonic_ms();
        let lag_ms = self
            .backlogs
            .values()
            .map(|backlog| now_ms.saturating_sub(backlog.since_ms))
            .max()
            .unwrap_or(0);
        let earlier_report = fleet.report.load_full();
        let mut report = ServerReport {
            is_available: fleet.reaches_bucket() && member.shared.is_ready(),
            positions: namespaces
                .iter()
                .map(|namespace| position(namespace))
                .collect(),
            limited_names: fleet.report_limited_names(),
            warm_names: fleet.warm_names.lock().clone(),
            utilization: SAMPLE_WEIGHT * shared.query_state.admission.utilization()
                + (1.0 - SAMPLE_WEIGHT) * earlier_report.utilization,
            stats: ReplicationStats {
                lag_ms,
                operations_pending,
                operations_synced: metrics.replayed_entries_total.get(),
                bytes_sent: metrics.committed_bytes_total.get(),
                bytes_received: metrics.replayed_bytes_total.get(),
                snapshot_size: namespaces
                    .iter()
                    .map(|namespace| segment_bytes(namespace))
                    .sum(),
                last_sync: Timestamp(shared.clock.now().0 - lag_ms as i64),
            },
            is_quiet: false,
            store_latency_ms: shared.bucket.latency_ms(),
        };
        self.steps_without_news = match report.has_news(&earlier_report) {
            true => 0,
            false => self.steps_without_news + 1,
        };
        report.is_quiet = self.steps_without_news >= QUIET_STEPS_MIN;
        let was_woken = earlier_report.is_quiet && !report.is_quiet;
        metrics.lag_seconds.set(lag_ms as f64 / 1e3);
        metrics.pending_entries.set(operations_pending as i64);
        let statuses = peers
            .iter()
            .map(|peer| peer.status())
            .chain([ReplicaStatus::of(true, &report)]);
        for status in ReplicaStatus::ALL {
            let count = statuses.clone().filter(|other| *other == status).count();
            metrics
                .servers
                .with_label_values(&[status.name()])
                .set(count as i64);
        }
        fleet.report.store(Arc::new(report));
        for peer in peers.iter().filter(|_| was_woken) {
            shared
                .tasks
                .spawn(notify(Arc::clone(peer), PeerRequest::News));
        }
    }

    /// Returns the number of entries that are missing.
    fn catch_up(&mut self, namespaces: &[Arc<Namespace>], reports: &[Arc<ServerReport>]) -> u64 {
        let mut positions: Vec<&LogPosition> = reports
            .iter()
            .flat_map(|report| &report.positions)
            .collect();
        positions.sort_by_key(|position| (position.seq, &position.traced_commit));
        let newest: BTreeMap<NamespaceId, &LogPosition> = positions
            .into_iter()
            .map(|position| (position.namespace, position))
            .collect();
        let (mut earlier_backlogs, mut n_missing) = (std::mem::take(&mut self.backlogs), 0);
        for namespace in namespaces {
            let (shared, seq) = (&namespace.shared, namespace.view().seq);
            let Some(newest) = newest
                .get(&namespace.id())
                .filter(|newest| newest.seq > seq && !shared.shutdown.is_triggered())
            else {
                continue;
            };
            n_missing += newest.seq.0 - seq.0;
            let earlier_backlog = earlier_backlogs
                .remove(&namespace.id())
                .filter(|backlog| backlog.target_seq > seq);
            let mut backlog = earlier_backlog.unwrap_or(Backlog {
                target_seq: newest.seq,
                since_ms: shared.clock.monotonic_ms(),
                reader: Weak::new(),
            });
            if backlog.reader.strong_count() == 0 {
                let commit = newest
                    .traced_commit
                    .as_ref()
                    .filter(|(commit_seq, _)| *commit_seq > seq.0);
                let span = Span::continuing(
                    "fleet.follow",
                    commit.map(|(_, traceparent)| traceparent.as_str()),
                );
                let (namespace, reader) = (Arc::clone(namespace), Arc::new(()));
                backlog.reader = Arc::downgrade(&reader);
                // A failure shows as lag, and the next read reports it.
                shared
                    .tasks
                    .spawn(span.scope(async move { drop((namespace.refresh().await, reader)) }));
            }
            self.backlogs.insert(namespace.id(), backlog);
        }
        n_missing
    }
}

fn position(namespace: &Namespace) -> LogPosition {
    LogPosition {
        namespace: namespace.id(),
        seq: namespace.view().seq,
        traced_commit: namespace.commit_spans.newest(),
    }
}

fn segment_bytes(namespace: &Namespace) -> u64 {
    let view = namespace.view();
    view.state
        .segments
        .iter()
        .map(|segment| segment.parquet.bytes + segment.index.bytes)
        .sum()
}

impl FleetMember {
    /// Returns the status of all servers from memory; `None` if this node has joined no fleet.
    pub fn replication(&self) -> Option<Replication> {
        let fleet = self.shared.fleet.get()?;
        Some(Replication {
            record: fleet.record.clone(),
            report: fleet.report.load_full(),
            peers: fleet.peers(),
        })
    }

    /// The namespaces that were used lately, the latest first.
    pub(super) fn active_namespaces(&self) -> Vec<Arc<Namespace>> {
        let (mut namespaces, now_ms) = (
            self.catalog.open_namespaces(),
            self.shared.clock.monotonic_ms(),
        );
        namespaces.retain(|namespace| now_ms < namespace.used_at_ms() + ACTIVE_MS);
        namespaces.sort_by_cached_key(|namespace| Reverse(namespace.used_at_ms()));
        namespaces.truncate(ACTIVE_MAX);
        namespaces
    }
}
