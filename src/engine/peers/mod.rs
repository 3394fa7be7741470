//! The other servers of the bucket: who they are, whether they answer, and calls to them.
//!
//! Owns: heartbeats, pings, the queue for a contended log. Must not know: namespaces, sockets, credentials. Read [`Fleet`] first.

mod heartbeat;
mod peer;
mod quotas;
mod turns;

use std::collections::BTreeSet;
use std::fmt::Debug;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use arc_swap::ArcSwap;
use bytes::Bytes;
use futures::future::BoxFuture;
use tokio::sync::Notify;

use self::quotas::LimitedNames;
use crate::error::Result;
use crate::fleet::report::ServerReport;
use crate::fleet::{Placement, ServerId, ServerRecord, Tickets, name_key, rendezvous_weight};
use crate::store::Bucket;
use crate::telemetry::metrics::FleetMetrics;
use crate::types::lock::Mutex;
use crate::types::role::ServerRole;
use crate::types::{Clock, NamespaceName};

pub(crate) use self::peer::PING_INTERVAL_MS;
pub use self::peer::Peer;

/// The way to other servers.
pub trait Transport: Debug + Send + Sync {
    /// Sends a call and returns the answer, once both sides have proven who they are. Needs no timeout. Must be cancel safe.
    fn call<'a>(&'a self, server: &'a ServerRecord, request: Bytes)
    -> BoxFuture<'a, Result<Bytes>>;
}

/// A server that takes work.
#[derive(Debug, Clone)]
pub(crate) enum Member {
    Local,
    Remote(Arc<Peer>),
}

/// This server's view of all servers.
#[derive(Debug)]
pub(crate) struct Fleet {
    pub(crate) record: ServerRecord,
    pub(crate) tickets: Mutex<Tickets>,
    /// The answer to pings.
    pub(crate) report: ArcSwap<ServerReport>,
    /// The names with a marker of pinning.
    pub(crate) pinned_names: Mutex<BTreeSet<NamespaceName>>,
    /// The pinned names whose share is loaded.
    pub(crate) warm_names: Mutex<BTreeSet<NamespaceName>>,
    /// The key of its address, so that a restarted server regains the share that its disk cache holds.
    key: u64,
    peers: ArcSwap<Vec<Arc<Peer>>>,
    limited_names: LimitedNames,
    unknown_caller: Notify,
    reaches_bucket: AtomicBool,
    n_placements: AtomicUsize,
    transport: Arc<dyn Transport>,
    bucket: Arc<dyn Bucket>,
    clock: Arc<dyn Clock>,
    metrics: FleetMetrics,
}

fn address_key(record: &ServerRecord) -> u64 {
    name_key(&format!("{}:{}", record.host, record.port_number()))
}

impl Fleet {
    pub(crate) fn new(
        record: ServerRecord,
        transport: Arc<dyn Transport>,
        bucket: Arc<dyn Bucket>,
        clock: Arc<dyn Clock>,
        metrics: FleetMetrics,
    ) -> Self {
        Self {
            key: address_key(&record),
            record,
            tickets: Mutex::default(),
            report: ArcSwap::default(),
            pinned_names: Mutex::default(),
            warm_names: Mutex::default(),
            peers: ArcSwap::default(),
            limited_names: LimitedNames::default(),
            unknown_caller: Notify::new(),
            reaches_bucket: AtomicBool::new(true),
            n_placements: AtomicUsize::new(0),
            transport,
            bucket,
            clock,
            metrics,
        }
    }

    /// The other servers with a heartbeat.
    pub(crate) fn peers(&self) -> Arc<Vec<Arc<Peer>>> {
        self.peers.load_full()
    }

    pub(crate) fn is_alone(&self) -> bool {
        self.peers.load().is_empty()
    }

    /// Finds the server that a call claims to come from. An unknown one may be new, so the heartbeats are read again soon.
    pub(crate) fn caller(&self, id: ServerId) -> Option<Arc<Peer>> {
        let peer = self
            .peers
            .load()
            .iter()
            .find(|peer| peer.record.id == id)
            .cloned();
        if peer.is_none() && id != self.record.id {
            self.unknown_caller.notify_one();
        }
        peer
    }

    /// The least latency of the store that an available server reports, milliseconds.
    fn fastest_latency_ms(&self, peers: &[Arc<Peer>]) -> u64 {
        let available_peers = peers.iter().filter(|peer| peer.is_available());
        let latencies = available_peers.map(|peer| peer.report().store_latency_ms);
        let latencies = latencies.chain([self.report.load().store_latency_ms]);
        latencies.filter(|ms| *ms > 0).min().unwrap_or(u64::MAX)
    }

    /// The servers among `peers` that take work. One with a slow link to the store would hold up all that wait for it.
    fn workers<'a>(&self, peers: &'a [Arc<Peer>]) -> impl Iterator<Item = &'a Arc<Peer>> + use<'a> {
        let fastest_ms = self.fastest_latency_ms(peers);
        let peers = peers.iter();
        peers.filter(move |peer| peer.is_available() && !peer.report().is_slow(fastest_ms))
    }

    /// The other server that commits a namespace's writes; `None` if this one does.
    pub(crate) fn committer(&self, name: &NamespaceName) -> Option<Arc<Peer>> {
        let (peer, key) = (self.successor(name)?, name_key(name.as_str()));
        let fastest_ms = self.fastest_latency_ms(&self.peers.load());
        let is_preferred = self.record.role != ServerRole::Indexer
            && !self.report.load().is_slow(fastest_ms)
            && rendezvous_weight(self.key, key) > rendezvous_weight(peer.key, key);
        (!is_preferred).then_some(peer)
    }

    /// The server that would be preferred for a namespace without this one.
    pub(crate) fn successor(&self, name: &NamespaceName) -> Option<Arc<Peer>> {
        self.preferred(name, |role| role != ServerRole::Indexer)
    }

    /// The server that does a namespace's background work in place of this one, if any.
    pub(crate) fn indexer(&self, name: &NamespaceName) -> Option<Arc<Peer>> {
        if self.record.role != ServerRole::Query {
            return None;
        }
        self.preferred(name, |role| role == ServerRole::Indexer)
    }

    /// The other indexers that answer.
    pub(crate) fn indexers(&self) -> Vec<Arc<Peer>> {
        let peers = self.peers.load();
        let indexers = self
            .workers(&peers)
            .filter(|peer| peer.record.role == ServerRole::Indexer);
        indexers.cloned().collect()
    }

    fn preferred(
        &self,
        name: &NamespaceName,
        has_role: fn(ServerRole) -> bool,
    ) -> Option<Arc<Peer>> {
        let (peers, key) = (self.peers.load(), name_key(name.as_str()));
        let candidates = self
            .workers(&peers)
            .filter(|peer| has_role(peer.record.role));
        candidates
            .max_by_key(|peer| rendezvous_weight(peer.key, key))
            .cloned()
    }

    /// The servers that search a namespace: at least one.
    pub(crate) fn placement(&self, name: &NamespaceName, n_shards: u32, n_replicas: u32) -> Shards {
        let peers = self.peers.load();
        let searchers = self
            .workers(&peers)
            .filter(|peer| peer.record.role != ServerRole::Indexer);
        let mut members: Vec<(u64, Member)> = searchers
            .map(|peer| (peer.key, Member::Remote(Arc::clone(peer))))
            .collect();
        if self.record.role != ServerRole::Indexer || members.is_empty() {
            members.push((self.key, Member::Local));
        }
        let placement = Placement::new(members, name_key(name.as_str()), n_shards, n_replicas);
        let own_position = placement
            .servers()
            .position(|member| matches!(member, Member::Local));
        Shards {
            placement,
            own_position,
            turn: self.n_placements.fetch_add(1, Ordering::Relaxed),
        }
    }
}

/// The division of a namespace among servers, fixed for one query.
#[derive(Debug)]
pub(crate) struct Shards {
    pub(crate) placement: Placement<Member>,
    own_position: Option<usize>,
    /// Picks among replicas.
    turn: usize,
}

impl Shards {
    pub(crate) fn includes_this_server(&self) -> bool {
        self.own_position.is_some()
    }

    /// Whether this server holds everything.
    pub(crate) fn is_local(&self) -> bool {
        self.includes_this_server() && self.placement.n_replicas() == self.placement.servers().len()
    }

    /// Whether this server holds a key.
    pub(crate) fn holds(&self, key: u64) -> bool {
        Some(self.placement.holder(key, self.own_position, self.turn)) == self.own_position
    }

    /// Whether this server holds a stripe.
    pub(crate) fn holds_stripe(&self, key: u64) -> bool {
        Some(
            self.placement
                .stripe_holder(key, self.own_position, self.turn),
        ) == self.own_position
    }

    /// Groups items by the server that holds their key, keeping their order.
    pub(crate) fn deal<T>(&self, items: impl Iterator<Item = (u64, T)>) -> Vec<(Member, Vec<T>)> {
        self.group(items.map(|(key, item)| {
            (
                self.placement.holder(key, self.own_position, self.turn),
                item,
            )
        }))
    }

    /// Like `deal`, by the keys of stripes.
    pub(crate) fn deal_stripes<T>(
        &self,
        items: impl Iterator<Item = (u64, T)>,
    ) -> Vec<(Member, Vec<T>)> {
        self.group(items.map(|(key, item)| {
            (
                self.placement
                    .stripe_holder(key, self.own_position, self.turn),
                item,
            )
        }))
    }

    fn group<T>(&self, items: impl Iterator<Item = (usize, T)>) -> Vec<(Member, Vec<T>)> {
        let mut shares: Vec<(Member, Vec<T>)> = self
            .placement
            .servers()
            .map(|member| (member.clone(), Vec::new()))
            .collect();
        for (position, item) in items {
            shares[position].1.push(item);
        }
        shares.retain(|(_, items)| !items.is_empty());
        shares
    }
}
