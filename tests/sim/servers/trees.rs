//! Trees on several servers: indexers that share a build and die, and shards that scan its leaves.

use std::ops::Range;
use std::sync::Arc;

use elacsym_engine::engine::EngineOptions;
use elacsym_engine::query::request::{Consistency, Query, RankBy};
use elacsym_engine::runtime::clock::sleep_ms;
use elacsym_engine::types::DocId;
use elacsym_engine::types::document::RawValue;
use elacsym_engine::types::filter::{CompareOp, Filter};
use elacsym_engine::types::role::ServerRole::{self, All, Indexer};
use elacsym_engine::types::write::WriteBatch;
use harness::node::Node;
use harness::seeds::in_virtual_time;

use super::Servers;
use crate::objects;
use crate::shape::{name_of, query};

/// Time for the claim of a dead server to expire, for a build, and for its garbage to go.
const SETTLE_MS: u64 = 600_000;

fn scale_down(options: &mut EngineOptions) {
    options.vector_index.min_rows = 100;
    options.vector_index.partition_rows = 150;
    options.vector_index.root_partitions_max = 3;
    options.compaction.policy.target_rows = 100;
}

async fn start(seed: u64, roles: &[ServerRole], adjust: fn(&mut EngineOptions)) -> Servers {
    let mut servers = Servers::start(seed, &[All]).await;
    servers.nodes.pop().expect("a node").crash(&servers.world);
    for role in roles {
        servers.add_with(*role, adjust).await;
    }
    servers
}

/// Writes and flushes segments of `segment_rows`. Returns a few of their ids, each with its vector.
async fn add_rows(servers: &Servers, ids: Range<u64>, segment_rows: u64) -> Vec<(u64, RawValue)> {
    let (engine, mut samples) = (&servers.nodes[0].engine, Vec::new());
    for start in ids.step_by(segment_rows as usize) {
        let batch = servers.random_vectors(start..start + segment_rows);
        samples.push((start, batch.upserts()[0].attributes[0].1.clone()));
        engine
            .write(&name_of(1), batch, None)
            .await
            .expect("written");
        engine.flush(&name_of(1)).await.expect("a flush");
    }
    samples
}

async fn nearest(node: &Node, vector: &RawValue, filter: Option<Filter>) -> Vec<DocId> {
    let query = Query {
        rank_by: RankBy::Vector {
            attribute: "vector".to_owned(),
            vector: vector.clone().into(),
            exact: false,
        },
        limit: 5,
        ..query(filter, Consistency::Strong)
    };
    let reply = node.engine.query_one(&name_of(1), query).await;
    reply
        .expect("rows")
        .rows
        .into_iter()
        .map(|row| row.id)
        .collect()
}

async fn assert_finds_each(node: &Node, samples: &[(u64, RawValue)], case: &str) {
    for (id, vector) in samples {
        assert_eq!(
            nearest(node, vector, None).await[0],
            DocId::Uint(*id),
            "{case}"
        );
    }
}

fn n_tasks(node: &Node) -> u64 {
    node.metrics.index_build.tasks_total.get()
}

#[test]
fn two_indexers_share_the_tasks_of_one_build() {
    in_virtual_time(async {
        let servers = start(1, &[ServerRole::Query, Indexer, Indexer], scale_down).await;
        let samples = add_rows(&servers, 0..1_200, 100).await;
        sleep_ms(SETTLE_MS).await;
        let tasks = Vec::from_iter(servers.nodes.iter().map(|node| n_tasks(node)));
        let is_fair = |own: &u64| 10 * own >= 4 * (tasks[1] + tasks[2]);
        assert!(
            tasks[0] == 0 && tasks[1] > 10 && tasks[1..].iter().all(is_fair),
            "{tasks:?}"
        );
        assert_finds_each(&servers.nodes[0], &samples, "shared").await;
    });
}

#[test]
fn shards_scan_their_leaves_and_find_the_rows_of_one_server_also_after_losing_a_shard() {
    in_virtual_time(async {
        let with_small_cache = |options: &mut EngineOptions| {
            scale_down(options);
            options.cache_bytes = 128 << 10;
        };
        let servers = start(2, &[All; 3], with_small_cache).await;
        let samples = add_rows(&servers, 0..3_000, 100).await;
        sleep_ms(SETTLE_MS).await;
        let engine = &servers.nodes[0].engine;
        let deleted_ids = (0..3_000).step_by(20).map(RawValue::Uint).collect();
        let deletion = WriteBatch::delete(deleted_ids);
        let outcome = engine.write(&name_of(1), deletion, None).await;
        outcome.expect("a deletion");
        let results_on = async |node: &Node| {
            let mut results = Vec::new();
            for (_, vector) in &samples {
                let last_third = Filter::Compare {
                    attribute: "id".to_owned(),
                    op: CompareOp::Gte,
                    value: RawValue::Int(2_000),
                };
                results.push(nearest(node, vector, None).await);
                results.push(nearest(node, vector, Some(last_third)).await);
            }
            results
        };
        let n_scans = |node: &Node, result: &str| {
            let calls = &node.metrics.fleet.calls_total;
            calls.with_label_values(&["leaves", result]).get()
        };
        let expected = results_on(&servers.nodes[0]).await;
        let sharding = engine.set_shards(&name_of(1), Some(3)).await;
        sharding.expect("sharded");
        for node in &servers.nodes {
            assert_eq!(results_on(node).await, expected);
            assert!(n_scans(node, "ok") >= expected.len() as u64);
            assert_eq!(n_scans(node, "declined"), 0);
        }
        servers.nodes[2].crash(&servers.world);
        assert_eq!(results_on(&servers.nodes[0]).await, expected);
        servers.network.set_partitioned(true);
        assert_eq!(results_on(&servers.nodes[1]).await, expected);
    });
}

#[test]
fn death_of_either_indexer_at_each_task_of_a_build_loses_nothing_and_leaves_no_garbage() {
    kill_at_each_task(0);
}

#[test]
fn death_of_either_indexer_at_each_task_of_an_append_loses_nothing_and_leaves_no_garbage() {
    kill_at_each_task(400);
}

fn kill_at_each_task(n_indexed: u64) {
    for victim in [1, 2] {
        let survives = |n_done: &u64| in_virtual_time(kill_after(n_indexed, victim, *n_done));
        let n_kills = (0..).take_while(|n_done| !survives(n_done)).count();
        assert!(n_kills >= 8, "only {n_kills} steps");
    }
}

/// Kills an indexer once so many tasks are done for the rows that follow `n_indexed`. Returns whether they had their index before that.
async fn kill_after(n_indexed: u64, victim: usize, n_done: u64) -> bool {
    let servers = start(n_done, &[ServerRole::Query, Indexer, Indexer], scale_down).await;
    let case = format!("{victim} after {n_done}");
    let mut samples = add_rows(&servers, 0..n_indexed, 100).await;
    sleep_ms(30_000).await;
    let sum = |count: fn(&Node) -> u64| {
        servers
            .nodes
            .iter()
            .map(|node: &Arc<Node>| count(node))
            .sum::<u64>()
    };
    let n_covered = || sum(|node| node.metrics.index_build.rows_total.get());
    let n_covered_before = n_covered();
    let n_before = sum(n_tasks);
    assert_eq!(n_before > 0, n_indexed > 0, "{case}");
    samples.extend(add_rows(&servers, n_indexed..600, 100).await);
    while sum(n_tasks) < n_before + n_done && n_covered() == n_covered_before {
        sleep_ms(1).await;
    }
    let has_ended = n_covered() > n_covered_before;
    let n_appends = sum(|node| node.metrics.index_build.appends_total.get());
    assert_eq!(n_appends > 0, has_ended && n_indexed > 0, "{case}");
    servers.nodes[victim].crash(&servers.world);
    for _ in 0..4 {
        assert_finds_each(&servers.nodes[0], &samples, &case).await;
        sleep_ms(SETTLE_MS).await;
    }
    let engine = &servers.nodes[3 - victim].engine;
    for _ in 0..2 {
        engine
            .admin()
            .collect(&name_of(1), false)
            .await
            .expect("a pass");
        sleep_ms(SETTLE_MS).await;
    }
    // One root, and no working file.
    let is_of_index = |key: &String| key.ends_with(".vix");
    let stored = servers.store.list("ns/", None, None).into_iter();
    let stored = Vec::from_iter(stored.map(|file| file.key).filter(is_of_index));
    let live = objects::live_keys(&servers.store, &servers.nodes[3 - victim]).await;
    assert_eq!(
        stored,
        Vec::from_iter(live.into_iter().filter(is_of_index)),
        "{case}"
    );
    let n_repairs = sum(|node| node.metrics.index_build.repairs_total.get());
    assert!(!stored.is_empty() && n_repairs == 0, "{case}");
    has_ended
}

#[test]
fn small_build_of_a_dead_server_is_taken_over_once_its_claim_expires() {
    in_virtual_time(async {
        let mut servers = start(1, &[All], scale_down).await;
        add_rows(&servers, 0..400, 100).await;
        while n_tasks(&servers.nodes[0]) == 0 {
            sleep_ms(1).await;
        }
        servers.nodes[0].crash(&servers.world);
        servers.add_with(All, scale_down).await;
        let successor = &servers.nodes[1];
        let any_rows = query(None, Consistency::Strong);
        let reply = successor.engine.query_one(&name_of(1), any_rows).await;
        reply.expect("rows");
        sleep_ms(30_000).await;
        assert_eq!(successor.metrics.index_build.rows_total.get(), 400);
    });
}

/// As if the claims were for terabytes: their timeout by size does not end within a test.
fn with_patience_of_a_day(options: &mut EngineOptions) {
    scale_down(options);
    options.claim_patience_ms = 24 * 60 * 60 * 1_000;
}

#[test]
fn build_of_a_dead_server_is_taken_over_in_minutes_whatever_its_size() {
    for n_done in [1, 10] {
        in_virtual_time(async {
            let mut servers = start(n_done, &[All], with_patience_of_a_day).await;
            let samples = add_rows(&servers, 0..1_200, 100).await;
            while n_tasks(&servers.nodes[0]) < n_done {
                sleep_ms(1).await;
            }
            servers.nodes[0].crash(&servers.world);
            servers.add_with(All, with_patience_of_a_day).await;
            let successor = &servers.nodes[1];
            assert_finds_each(successor, &samples, "before the takeover").await;
            sleep_ms(SETTLE_MS / 2).await;
            assert_eq!(n_tasks(successor), 0, "the claim may be alive");
            sleep_ms(2 * SETTLE_MS).await;
            assert_eq!(successor.metrics.index_build.rows_total.get(), 1_200);
            assert_finds_each(successor, &samples, "after the takeover").await;
        });
    }
}

#[test]
fn slow_build_keeps_its_claim_while_it_writes_files() {
    in_virtual_time(async {
        let mut servers = start(3, &[All], with_patience_of_a_day).await;
        let samples = add_rows(&servers, 0..1_200, 100).await;
        while n_tasks(&servers.nodes[0]) == 0 {
            sleep_ms(1).await;
        }
        let pause_ms = SETTLE_MS / 4;
        let builder = Arc::clone(&servers.nodes[0]);
        builder.gate.stall_for(&servers.world, "builder", pause_ms);
        servers.add_with(All, with_patience_of_a_day).await;
        let watcher = &servers.nodes[1];
        let n_indexed = |node: &Node| node.metrics.index_build.rows_total.get();
        let mut n_pauses = 0;
        while n_indexed(&builder) + n_indexed(watcher) == 0 {
            assert_finds_each(watcher, &samples[..1], "during the build").await;
            let n_done = n_tasks(&builder);
            while n_tasks(&builder) == n_done && n_indexed(&builder) + n_indexed(watcher) == 0 {
                sleep_ms(10).await;
            }
            builder.gate.stall_for(&servers.world, "builder", pause_ms);
            n_pauses += 1;
        }
        assert_eq!((n_indexed(&builder), n_tasks(watcher)), (1_200, 0));
        assert!(n_pauses > 8, "only {n_pauses} pauses");
    });
}
