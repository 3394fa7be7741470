//! A node's life among the servers of its bucket: joining, the background loops, and leaving.
//!
//! Owns: what a node does for the others. Must not know: sockets, credentials. Read `calls.rs` next.

mod calls;
mod pinning;
mod replication;

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use futures::future::{BoxFuture, join, join_all, ready};

use self::replication::Follower;
use crate::ThreadSafe;
use crate::boxed;
use crate::catalog::Catalog;
use crate::error::{Error, Result};
use crate::fleet::messages::PeerRequest;
use crate::fleet::records::OPERATIONS;
use crate::fleet::{ServerId, ServerRecord};
use crate::lsm::entry::Id16;
use crate::namespace::NodeState;
use crate::peers::{Fleet, PING_INTERVAL_MS, Peer, Transport};
use crate::runtime::clock::within_ms;
use crate::runtime::periodic;
use crate::types::NamespaceName;
use crate::types::role::ServerRole;

pub use self::pinning::{Distribution, PinningStatus};
pub use self::replication::Replication;

/// The wait for calls that only tell another server something, milliseconds.
const NOTICE_MS: u64 = 500;
/// The most recently used namespaces that a server hands over when it leaves.
const HANDED_OVER_MAX: usize = 32;
/// The interval at which old statuses of operations are deleted, and their age then, milliseconds.
const SWEEP_MS: u64 = 60 * 60 * 1_000;
const RETENTION_MS: i64 = 24 * 60 * 60 * 1_000;

/// This node among the servers of its bucket.
#[derive(Debug, Clone, ThreadSafe)]
pub struct FleetMember {
    shared: Arc<NodeState>,
    catalog: Arc<Catalog>,
}

impl FleetMember {
    pub(crate) fn new(catalog: &Arc<Catalog>) -> Self {
        Self {
            shared: Arc::clone(&catalog.shared),
            catalog: Arc::clone(catalog),
        }
    }

    /// Announces this node to the other servers, once. The caller then keeps [`run`](Self::run) running.
    #[boxed]
    pub async fn join(&self, record: ServerRecord, transport: Arc<dyn Transport>) {
        let fleet = self
            .shared
            .fleet
            .get_or_init(|| self.new_fleet(record, transport));
        fleet.beat().await;
        Follower::default().step(self, fleet);
    }

    /// Lets a node that is no server queue for a contended log, where a busy server would otherwise win every slot. It has no
    /// heartbeat, and neither makes nor gets calls.
    pub fn join_queues(&self) {
        let shared = &self.shared;
        let record = ServerRecord {
            id: Id16(shared.entropy.next_u128()),
            host: String::new(),
            port: None,
            role: ServerRole::default(),
            public_key: String::new(),
        };
        shared
            .fleet
            .get_or_init(|| self.new_fleet(record, Arc::new(NoTransport)));
    }

    fn new_fleet(&self, record: ServerRecord, transport: Arc<dyn Transport>) -> Arc<Fleet> {
        let shared = &self.shared;
        Arc::new(Fleet::new(
            record,
            transport,
            Arc::clone(&shared.bucket),
            Arc::clone(&shared.clock),
            shared.metrics.fleet.clone(),
        ))
    }

    /// Keeps in touch with the other servers, follows their commits and keeps pinned namespaces warm, for ever. Cancel safe.
    #[boxed]
    pub async fn run(&self) {
        let Some(fleet) = self.shared.fleet.get() else {
            return;
        };
        let pings = async {
            let mut follower = Follower::default();
            loop {
                let round = async {
                    fleet.ping_due_peers().await;
                    follower.step(self, fleet);
                };
                join(round, self.shared.next_tick(PING_INTERVAL_MS)).await;
            }
        };
        futures::join!(
            fleet.run_heartbeats(),
            pings,
            self.keep_pinned_warm(fleet),
            self.sweep_operations()
        );
    }

    /// Tells the other servers that this one shuts down, and which of its hot namespaces each should load.
    #[boxed]
    pub async fn hand_over(&self) {
        let Some(fleet) = self.shared.fleet.get() else {
            return;
        };
        let peers = fleet.peers();
        let mut names_by_server: BTreeMap<ServerId, Vec<NamespaceName>> = BTreeMap::new();
        for namespace in self.active_namespaces().iter().take(HANDED_OVER_MAX) {
            let successors = match namespace.shards(&namespace.view()) {
                // Each finds its own share.
                Some(_) => peers.to_vec(),
                None => Vec::from_iter(fleet.successor(&namespace.name)),
            };
            for successor in successors {
                names_by_server
                    .entry(successor.record.id)
                    .or_default()
                    .push(namespace.name.clone());
            }
        }
        let mut notices = Vec::new();
        for peer in peers.iter() {
            let names = names_by_server.remove(&peer.record.id).unwrap_or_default();
            notices.push(notify(Arc::clone(peer), PeerRequest::Leave(names)));
        }
        join_all(notices).await;
    }

    /// Deletes old statuses of operations, for ever.
    async fn sweep_operations(&self) {
        let failure = "cannot delete the statuses of old operations";
        periodic::repeat(periodic::after_pause(SWEEP_MS), failure, || {
            self.delete_old_statuses()
        })
        .await;
    }

    /// Deletes the stored statuses of operations that ended long ago. Errors: `Unavailable`.
    pub async fn delete_old_statuses(&self) -> Result<()> {
        let statuses = self.shared.bucket.list(OPERATIONS, None, None).await?;
        if statuses.is_empty() {
            return Ok(());
        }
        let now = self.shared.confirmed_time().await?;
        for entry in statuses {
            if now.0 - entry.last_modified.0 > RETENTION_MS {
                self.shared.bucket.delete(&entry.key).await?;
            }
        }
        Ok(())
    }

    /// Records a request under a quota, and returns how many of `n_servers` get requests for the namespace.
    pub fn claim_quota_share(&self, name: &NamespaceName, n_servers: u64) -> u64 {
        self.shared.claim_quota_share(name, n_servers)
    }

    /// Deletes this node's heartbeat.
    #[boxed]
    pub async fn leave(&self) {
        if let Some(fleet) = self.shared.fleet.get() {
            fleet.withdraw().await;
        }
    }

    /// Finds the server that a call claims to come from. The caller checks the claim against its record.
    pub fn find_peer(&self, id: ServerId) -> Option<Arc<Peer>> {
        self.shared.fleet.get()?.caller(id)
    }
}

/// The transport of a node without peers.
#[derive(Debug)]
struct NoTransport;

impl Transport for NoTransport {
    fn call<'a>(&'a self, _: &'a ServerRecord, _: Bytes) -> BoxFuture<'a, Result<Bytes>> {
        Box::pin(ready(Err(Error::unavailable("this node calls no server"))))
    }
}

async fn notify(peer: Arc<Peer>, request: PeerRequest) {
    within_ms(NOTICE_MS, peer.call(&request)).await;
}
