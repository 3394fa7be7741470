//! Long bulk loads, which write large segments, beside an indexer and a kill.

use std::collections::BTreeSet;
use std::sync::Arc;

use elacsym_engine::engine::{BulkLoad, EngineOptions};
use elacsym_engine::query::request::{Consistency, Query};
use elacsym_engine::runtime::clock::sleep_ms;
use elacsym_engine::types::DocId;
use elacsym_engine::types::role::ServerRole::{self, Indexer};
use harness::node::Node;
use harness::seeds::in_virtual_time;

use super::Servers;
use crate::shape::{name_of, query};

const BATCH_ROWS: u64 = 200;
const N_BATCHES: u64 = 40;

/// A small run holds one batch, and a large one takes so long to fill that the indexer may begin a build meanwhile.
fn scale_down(options: &mut EngineOptions) {
    options.flush_bytes = 48 << 10;
    options.compaction.policy.target_bytes = 320 << 10;
    options.vector_index.min_rows = 1_000;
}

/// Starts a query server, which is to load, and an indexer.
async fn start(seed: u64) -> Servers {
    let mut servers = Servers::start(seed, &[Indexer]).await;
    servers.nodes.pop().expect("a node").crash(&servers.world);
    for role in [ServerRole::Query, Indexer] {
        servers.add_with(role, scale_down).await;
    }
    servers
}

/// Sends a batch every second, and records the rows of each commit.
async fn send_all(servers: &Servers, load: &mut BulkLoad, commit_sizes: &mut Vec<u64>) {
    for first_id in (0..N_BATCHES).map(|number| number * BATCH_ROWS) {
        let batch = Arc::new(servers.random_vectors(first_id..first_id + BATCH_ROWS));
        load.write(&batch, None).await.expect("valid rows");
        let commits = load.take_commits().into_iter();
        commit_sizes.extend(commits.filter_map(|commit| commit.rows_upserted));
        sleep_ms(1_000).await;
    }
}

/// Counts the rows, and checks that their ids have no gap.
async fn count_rows(node: &Node) -> u64 {
    let all_rows = Query {
        limit: 10_000,
        ..query(None, Consistency::Strong)
    };
    let reply = node.engine.query_one(&name_of(1), all_rows).await;
    let rows = reply.expect("rows").rows;
    let mut ids = rows.iter().zip(0..);
    assert!(ids.all(|(row, id)| row.id == DocId::Uint(id)));
    rows.len() as u64
}

fn vector_index_files(servers: &Servers) -> BTreeSet<String> {
    let files = servers.store.list("ns/", None, None).into_iter();
    let keys = files.map(|file| file.key);
    keys.filter(|key| key.ends_with(".vix")).collect()
}

#[test]
fn load_beside_an_indexer_writes_large_segments_that_outlive_the_loader_and_get_an_index() {
    in_virtual_time(async {
        let (servers, mut commit_sizes) = (start(9).await, Vec::new());
        let mut load = BulkLoad::new(servers.nodes[0].engine.writer(), &name_of(1));
        send_all(&servers, &mut load, &mut commit_sizes).await;
        load.flush().await.expect("a load");
        let has_large_run = commit_sizes.iter().any(|rows| *rows > 5 * BATCH_ROWS);
        assert!(has_large_run, "{commit_sizes:?}");
        let files_during_load = vector_index_files(&servers);
        drop(load);
        sleep_ms(1_000).await;
        servers.nodes[0].crash(&servers.world);
        sleep_ms(60_000).await;
        assert!(!vector_index_files(&servers).is_subset(&files_during_load));
        assert_eq!(count_rows(&servers.nodes[1]).await, N_BATCHES * BATCH_ROWS);
    });
}

#[test]
fn killed_load_leaves_its_first_batches_whole_and_loses_no_commit() {
    // A large run is committed about every twelve seconds, in a few round trips.
    for kill_after_ms in (9_000..21_000).step_by(750) {
        in_virtual_time(async move {
            let (servers, mut commit_sizes) = (start(kill_after_ms).await, Vec::new());
            let mut load = BulkLoad::new(servers.nodes[0].engine.writer(), &name_of(1));
            tokio::select! {
                biased;
                () = sleep_ms(kill_after_ms) => servers.nodes[0].crash(&servers.world),
                () = send_all(&servers, &mut load, &mut commit_sizes) => unreachable!("killed first"),
            }
            sleep_ms(30_000).await;
            let n_rows = count_rows(&servers.nodes[1]).await;
            assert!(n_rows >= commit_sizes.iter().sum(), "{kill_after_ms}");
            assert_eq!(n_rows % BATCH_ROWS, 0, "{kill_after_ms}");
            let (engine, name) = (&servers.nodes[1].engine, name_of(1));
            let next_batch = servers.random_vectors(n_rows..n_rows + BATCH_ROWS);
            let outcome = engine.write(&name, next_batch, None).await;
            outcome.expect("written");
            engine
                .flush(&name)
                .await
                .expect("no claim of the dead server blocks it");
            assert_eq!(count_rows(&servers.nodes[1]).await, n_rows + BATCH_ROWS);
        });
    }
}
