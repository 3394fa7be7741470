//! Warm-ups before the first query: of pinned namespaces, of those handed over, and of a share of a sharded one.

use std::sync::Arc;

use elacsym_engine::engine::EngineOptions;
use elacsym_engine::query::request::Consistency;
use elacsym_engine::runtime::clock::sleep_ms;
use elacsym_engine::types::role::ServerRole::All;
use elacsym_engine::{Pinning, SettingsChange};
use harness::network::DISCOVERY_MS;
use harness::node::Node;
use harness::seeds::in_virtual_time;

use super::Servers;
use crate::shape::{name_of, query};

#[test]
fn pinned_namespace_is_warm_on_a_new_server_before_its_first_query() {
    in_virtual_time(async {
        let mut servers = Servers::start(4, &[All]).await;
        let (engine, name) = (servers.nodes[0].engine.clone(), name_of(0));
        let pin = |pinning| SettingsChange {
            pinning: Some(pinning),
            ..SettingsChange::default()
        };
        engine.flush(&name).await.expect("a flush");
        engine
            .configure(&name, pin(Some(Pinning { replicas: 2 })))
            .await
            .expect("pinned");
        let replicas = || {
            engine
                .fleet()
                .distribution(&name)
                .pinning
                .map(|status| (status.replicas, status.ready_replicas))
        };
        assert_eq!(replicas(), Some((1, 0)));
        servers.add(All).await;
        sleep_ms(DISCOVERY_MS).await;
        assert_eq!(replicas(), Some((2, 2)));
        assert_eq!(footers_read_by_query(&servers.nodes[1]).await, 0);
        engine.configure(&name, pin(None)).await.expect("unpinned");
        sleep_ms(15_000).await;
        assert_eq!(
            (replicas(), servers.store.n_keys("fleet/pinned/")),
            (None, 0)
        );
    });
}

#[test]
fn server_that_drains_hands_its_hot_namespace_to_the_next() {
    in_virtual_time(async {
        let mut servers = Servers::start(5, &[All]).await;
        servers.nodes[0]
            .engine
            .flush(&name_of(0))
            .await
            .expect("a flush");
        servers.add(All).await;
        servers.nodes[0].engine.fleet().hand_over().await;
        sleep_ms(DISCOVERY_MS).await;
        assert_eq!(footers_read_by_query(&servers.nodes[1]).await, 0);
        servers.add(All).await;
        assert!(footers_read_by_query(&servers.nodes[2]).await > 0);
    });
}

/// Starts a server that builds no index unless it is asked to.
async fn add_idle(servers: &mut Servers, cache_bytes: u64) {
    let adjust = |options: &mut EngineOptions| {
        options.compaction.enabled = false;
        options.cache_bytes = cache_bytes;
    };
    servers.add_with(All, adjust).await;
}

/// Starts one idle server, and has it write and flush a segment with vector codes into the second namespace.
async fn start_with_vectors(cache_bytes: u64) -> Servers {
    let mut servers = Servers::start(8, &[All]).await;
    servers.nodes.pop().expect("a node").crash(&servers.world);
    add_idle(&mut servers, cache_bytes).await;
    let batch = servers.random_vectors(0..10_000);
    let (engine, name) = (&servers.nodes[0].engine, name_of(1));
    engine.write(&name, batch, None).await.expect("written");
    engine.flush(&name).await.expect("a flush");
    servers
}

/// Builds the index of that namespace on a server that then dies, and returns the size of its leaves.
async fn build_index(servers: &mut Servers) -> u64 {
    add_idle(servers, 64 << 20).await;
    let builder = servers.nodes.pop().expect("a node");
    let compaction = builder.engine.compact(&name_of(1), false).await;
    compaction.expect("an index");
    builder.crash(&servers.world);
    sleep_ms(DISCOVERY_MS).await;
    let files = servers.store.list("ns/", None, None).into_iter();
    let index_files = files.filter(|file| file.key.ends_with(".vix"));
    let sizes = index_files.map(|file| file.size_bytes);
    sizes.max().expect("leaves")
}

/// Warms that namespace, and returns the bytes that each server has planned to load.
async fn warm(nodes: &[Arc<Node>]) -> Vec<u64> {
    let mut totals = Vec::new();
    for node in nodes {
        node.engine.warm(&name_of(1)).await.expect("a warm-up");
        sleep_ms(DISCOVERY_MS).await;
        let progress = node.engine.warm(&name_of(1)).await.expect("its progress");
        assert!(progress.done);
        totals.push(progress.bytes_total);
    }
    totals
}

#[test]
fn warm_up_is_the_same_whether_a_server_opened_the_segments_before_or_after_their_index() {
    in_virtual_time(async {
        // Only some of the segment's own codes fit, which the index supersedes.
        let cache_bytes = 2 << 20;
        let mut servers = start_with_vectors(cache_bytes).await;
        build_index(&mut servers).await;
        add_idle(&mut servers, cache_bytes).await;
        let totals = warm(&servers.nodes).await;
        assert_eq!(totals[0], totals[1]);
    });
}

#[test]
fn leaves_too_large_for_every_server_are_resident_on_the_one_that_scans_them() {
    in_virtual_time(async {
        let mut servers = start_with_vectors(64 << 20).await;
        let loader = servers.nodes.pop().expect("a node");
        let sharding = loader.engine.set_shards(&name_of(1), Some(3)).await;
        sharding.expect("sharded");
        loader.crash(&servers.world);
        let leaf_bytes = build_index(&mut servers).await;
        // They take four fifths of the memory for codes, which is three eighths of the cache.
        let cache_bytes = leaf_bytes * 10 / 3;
        for _ in 0..3 {
            add_idle(&mut servers, cache_bytes).await;
        }
        warm(&servers.nodes).await;
        let nodes = servers.nodes.iter();
        let holders = nodes.filter(|node| node.metrics.cache.code_bytes.get() as u64 >= leaf_bytes);
        assert_eq!(holders.count(), 1);
    });
}

async fn footers_read_by_query(node: &Node) -> u64 {
    let query = query(
        None,
        Consistency::Eventual {
            max_staleness_seconds: 3_600,
        },
    );
    let before = node.metrics.cache.missed_footers.get();
    node.engine
        .query_one(&name_of(0), query)
        .await
        .expect("rows");
    node.metrics.cache.missed_footers.get() - before
}
