//! Scenarios of several connected servers, in virtual time.

mod days;
mod links;
mod loads;
mod trees;
mod warmup;

use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Arc;

use elacsym_engine::background::BackgroundOptions;
use elacsym_engine::config::GcSettings;
use elacsym_engine::engine::{Compaction, EngineOptions};
use elacsym_engine::fleet::report::ReplicaStatus;
use elacsym_engine::query::request::Consistency;
use elacsym_engine::runtime::clock::sleep_ms;
use elacsym_engine::store::StoreKind;
use elacsym_engine::types::DistanceMetric;
use elacsym_engine::types::document::{Document, RawValue};
use elacsym_engine::types::role::ServerRole::{self, All, Indexer, Query};
use elacsym_engine::types::write::WriteBatch;
use harness::link::Faults;
use harness::network::{DISCOVERY_MS, Network};
use harness::node::{FlushOptions, Node, NodeOptions};
use harness::seeds::in_virtual_time;
use harness::store::{Store, StoreDefect};
use harness::world::World;
use tokio::task::JoinSet;

use crate::history::Change;
use crate::shape::{batch_of, name_of, query};

struct Servers {
    world: Arc<World>,
    store: Arc<Store>,
    network: Arc<Network>,
    nodes: Vec<Arc<Node>>,
    n_started: usize,
}

impl Servers {
    fn none(seed: u64) -> Self {
        let world = Arc::new(World::new(seed, false));
        let (store, network) = (
            Arc::new(Store::new(StoreKind::Http, StoreDefect::None)),
            Network::new(&world, 80),
        );
        Self {
            world,
            store,
            network,
            nodes: Vec::new(),
            n_started: 0,
        }
    }

    /// Starts servers on a store without faults, and creates a namespace.
    async fn start(seed: u64, roles: &[ServerRole]) -> Self {
        let mut servers = Self::none(seed);
        for role in roles {
            servers.add(*role).await;
        }
        insert(&servers.nodes[0], 0).await;
        servers
    }

    /// Starts servers with the default settings, on a store that takes 50 ms.
    async fn with_defaults(seed: u64, n_servers: usize) -> Self {
        let mut servers = Self::none(seed);
        servers.world.links.lock().latency_ms = Some(50);
        for _ in 0..n_servers {
            servers
                .add_with(All, |options| *options = EngineOptions::default())
                .await;
        }
        insert(&servers.nodes[0], 0).await;
        servers
    }

    async fn add(&mut self, role: ServerRole) {
        self.add_with(role, |_| {}).await;
    }

    async fn add_with(&mut self, role: ServerRole, adjust: impl FnOnce(&mut EngineOptions)) {
        let options = NodeOptions {
            faults: Faults {
                per_thousand: 0,
                truncate: 0,
                standstills: 0,
            },
            retries: true,
            always_check_anchor: false,
            flush: FlushOptions {
                bytes: u64::MAX,
                slots: 32,
                age_ms: 60_000,
                keep_blocks: 4,
                history_ms: 0,
                max_log_bytes: 0,
                block_slots: 256,
            },
            compaction: Compaction::default(),
            gc: GcSettings::default(),
            background: BackgroundOptions::default(),
        };
        self.n_started += 1;
        let node = Node::start_with(
            &self.world,
            &self.store,
            options,
            None,
            format!("n{}", self.n_started - 1),
            adjust,
        );
        self.network.join(&node, role);
        self.nodes.push(node);
        sleep_ms(DISCOVERY_MS).await;
    }

    /// Has four writers on each of the first `n_nodes` insert new ids without a pause. Returns the durations of all writes.
    async fn flood(&self, n_nodes: usize, duration_ms: u64) -> Vec<u64> {
        let (mut writers, end_ms) = (JoinSet::new(), self.world.now_ms() + duration_ms);
        for writer in 0..4 * n_nodes {
            let (node, world) = (
                Arc::clone(&self.nodes[writer % n_nodes]),
                Arc::clone(&self.world),
            );
            writers.spawn(async move {
                let mut durations = Vec::new();
                while world.now_ms() < end_ms {
                    let began_ms = world.now_ms();
                    insert(
                        &node,
                        (end_ms << 24) + ((durations.len() as u64) << 8) + writer as u64,
                    )
                    .await;
                    durations.push(world.now_ms() - began_ms);
                }
                durations
            });
        }
        writers.join_all().await.concat()
    }

    fn random_vectors(&self, ids: Range<u64>) -> WriteBatch {
        let document = |id| {
            let values = (0..32).map(|_| self.world.choose(|random| random.below(100)) as f64);
            let vector = RawValue::Numbers {
                values: values.collect(),
                integers: false,
            };
            Document {
                id: RawValue::Uint(id),
                attributes: vec![("vector".into(), vector)],
            }
        };
        WriteBatch::upsert(ids.map(document).collect())
            .with_metric(DistanceMetric::EuclideanSquared)
    }

    fn flushed_rows(&self) -> Vec<u64> {
        self.nodes
            .iter()
            .map(|node| node.metrics.flush.rows_total.get())
            .collect()
    }

    fn status_of(&self, node: usize) -> ReplicaStatus {
        let peers = self.nodes[0]
            .engine
            .fleet()
            .replication()
            .expect("a fleet")
            .peers;
        peers
            .iter()
            .find(|peer| peer.record.host == self.nodes[node].label)
            .expect("a heartbeat")
            .status()
    }
}

/// Inserts a new id. A second application would find it, and upsert nothing.
async fn insert(node: &Node, id: u64) {
    let outcome = node
        .engine
        .write_or_forward(&name_of(0), batch_of(&[(id, Change::Insert(1))]), None)
        .await;
    assert_eq!(
        outcome.expect("a store without faults").rows_upserted,
        Some(1),
        "{id}"
    );
}

#[test]
fn forwarded_writes_apply_exactly_once_and_never_fail_on_a_faulty_network() {
    for seed in 0..4 {
        in_virtual_time(async {
            let servers = Servers::start(seed, &[All; 3]).await;
            servers.world.set_stormy(true);
            let n_writes = servers.flood(3, 20_000).await.len() as u64;
            servers.world.set_stormy(false);
            sleep_ms(10_000).await;
            assert_eq!(
                servers.nodes[1]
                    .engine
                    .describe(&name_of(0))
                    .await
                    .expect("a description")
                    .rows,
                n_writes + 1
            );
            let n_committed: u64 = servers.world.counts()["write forwarded"];
            assert!(n_committed > 20, "{n_committed}");
        });
    }
}

#[test]
fn connected_servers_do_not_race_and_servers_that_are_cut_off_take_turns() {
    in_virtual_time(async {
        let servers = Servers::start(1, &[All; 3]).await;
        servers.flood(3, 3_000).await;
        assert_eq!(
            servers
                .nodes
                .iter()
                .map(|node| node.metrics.wal.lost_slots_total.get())
                .sum::<u64>(),
            0
        );
        servers.network.set_partitioned(true);
        let longest_ms = servers.flood(3, 10_000).await.into_iter().max();
        assert!(longest_ms < Some(3_000), "{longest_ms:?}");
        sleep_ms(10_000).await;
        assert_eq!(servers.store.n_keys("fleet/turns/"), 0);
    });
}

/// Runs a scenario on three quiet servers, at several points between two of their pings.
fn on_quiet_servers(scenario: impl AsyncFn(&Servers)) {
    for phase_ms in (0..2_000).step_by(250) {
        in_virtual_time(async {
            let servers = Servers::start(7, &[All; 3]).await;
            let n_pings = || servers.world.counts()["ping answered"];
            sleep_ms(2 * DISCOVERY_MS + phase_ms).await;
            let n_before = n_pings();
            sleep_ms(10_000).await;
            // Six directions, once in two seconds.
            assert_eq!(n_pings() - n_before, 30);
            scenario(&servers).await;
        });
    }
}

#[test]
fn write_waits_no_longer_for_a_lost_server_that_was_quiet() {
    on_quiet_servers(async |servers| {
        servers.network.set_partitioned(true);
        let (began_ms, nodes) = (servers.world.now_ms(), &servers.nodes);
        futures::join!(
            insert(&nodes[0], 1),
            insert(&nodes[1], 2),
            insert(&nodes[2], 3)
        );
        let waited_ms = servers.world.now_ms() - began_ms;
        assert!((750..2_000).contains(&waited_ms), "{waited_ms}");
    });
}

#[test]
fn commit_of_a_quiet_server_is_reported_within_two_rounds_of_pings() {
    on_quiet_servers(async |servers| {
        // The bytes that each server has committed, as the others know them.
        let reported_bytes = || {
            let views = servers
                .nodes
                .iter()
                .map(|node| node.engine.fleet().replication());
            let peers = views.flat_map(|view| view.expect("a fleet").peers.to_vec());
            peers
                .map(|peer| peer.report().stats.bytes_sent)
                .sum::<u64>()
        };
        insert(&servers.nodes[0], 1).await;
        sleep_ms(1_050).await;
        let metrics = servers.nodes.iter().map(|node| &node.metrics.fleet);
        let n_bytes = metrics.map(|metrics| metrics.committed_bytes_total.get());
        assert_eq!(reported_bytes(), 2 * n_bytes.sum::<u64>());
    });
}

#[test]
fn query_servers_leave_flushes_and_merges_to_the_indexer_until_it_dies() {
    in_virtual_time(async {
        let servers = Servers::start(2, &[Query, Query, Indexer]).await;
        let n_writes = servers.flood(2, 30_000).await.len() as u64;
        sleep_ms(150_000).await;
        assert_eq!(servers.flushed_rows(), [0, 0, n_writes + 1]);
        let has_merged = servers
            .nodes
            .iter()
            .map(|node| node.metrics.compaction.merges_total.get() > 0);
        assert_eq!(Vec::from_iter(has_merged), [false, false, true]);
        servers.nodes[2].crash(&servers.world);
        let n_writes = servers.flood(2, 1_000).await.len() as u64;
        sleep_ms(150_000).await;
        assert_eq!(servers.flushed_rows()[..2].iter().sum::<u64>(), n_writes);
    });
}

#[test]
fn replica_is_syncing_in_a_burst_then_connected_and_disconnected_when_it_stalls() {
    in_virtual_time(async {
        let servers = Servers::start(3, &[All, Indexer]).await;
        let stale = query(
            None,
            Consistency::Eventual {
                max_staleness_seconds: 3_600,
            },
        );
        let seq = async |node: usize| {
            servers.nodes[node]
                .engine
                .query_one(&name_of(0), stale.clone())
                .await
                .expect("rows")
                .coverage
                .as_of_seq
        };
        seq(1).await;
        let mut statuses = BTreeSet::new();
        for _ in 0..6 {
            servers.flood(1, 500).await;
            statuses.insert(servers.status_of(1).name());
        }
        assert!(statuses.contains("Syncing"), "{statuses:?}");
        sleep_ms(2 * DISCOVERY_MS).await;
        assert_eq!(
            (servers.status_of(1), seq(1).await),
            (ReplicaStatus::Connected, seq(0).await)
        );
        servers.nodes[1]
            .gate
            .stall_for(&servers.world, "n1", 10_000);
        sleep_ms(DISCOVERY_MS).await;
        assert_eq!(servers.status_of(1), ReplicaStatus::Disconnected);
        servers.nodes[1].crash(&servers.world);
        sleep_ms(200_000).await;
        assert_eq!(servers.store.n_keys("fleet/servers/"), 1);
    });
}

#[test]
fn quota_is_divided_among_the_servers_that_get_requests_or_do_not_answer() {
    in_virtual_time(async {
        let servers = Servers::start(6, &[All; 3]).await;
        let n_sharing = |node: usize| {
            servers.nodes[node]
                .engine
                .fleet()
                .claim_quota_share(&name_of(0), 3)
        };
        assert_eq!(n_sharing(0), 1);
        sleep_ms(DISCOVERY_MS).await;
        assert_eq!(n_sharing(1), 2);
        sleep_ms(30_000).await;
        assert_eq!(n_sharing(0), 1);
        servers.network.set_partitioned(true);
        sleep_ms(DISCOVERY_MS).await;
        assert_eq!(n_sharing(0), 3);
    });
}
