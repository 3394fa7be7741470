//! Hours and days with the default settings, so that every grace period ends while the server works.

use std::sync::Arc;

use elacsym_engine::runtime::clock::sleep_ms;
use elacsym_engine::types::NamespaceName;
use elacsym_engine::types::document::{Document, RawValue};
use elacsym_engine::types::write::WriteBatch;
use futures::stream::{self, StreamExt};
use harness::seeds::in_virtual_time;
use tokio::task::JoinSet;

use super::Servers;
use crate::shape::name_of;

const MINUTE_MS: u64 = 60_000;
const HOUR_MS: u64 = 60 * MINUTE_MS;

#[allow(clippy::disallowed_methods, reason = "a setting of this test")]
fn is_full_run() -> bool {
    std::env::var("ELACSYM_TEST_SIM").is_ok_and(|size| size == "full")
}

fn row(id: u64) -> WriteBatch {
    WriteBatch::upsert(vec![Document {
        id: RawValue::Uint(id),
        attributes: Vec::new(),
    }])
}

/// Writes at a steady rate. No write may fail, no flush may wait, and the log must stay bounded.
fn write_steadily(per_second: u64, hours: u64) {
    in_virtual_time(async {
        let servers = Servers::with_defaults(1, 1).await;
        let (world, node) = (&servers.world, &servers.nodes[0]);
        // An hour of history and one of grace. A flush, and so a truncation, comes at least once an hour.
        let max_slots = per_second * 7_200 + 3 * (per_second * 3_600).min(2_048) + 2_048;
        let mut writes = JoinSet::new();
        for _ in 0..hours * 2 {
            for id in 0..per_second * 1_800 {
                let node = Arc::clone(node);
                writes.spawn(
                    async move { node.engine.write(&name_of(0), row(id % 1_000), None).await },
                );
                sleep_ms(1_000 / per_second).await;
                while let Some(outcome) = writes.try_join_next() {
                    outcome.expect("no panic").expect("no write is refused");
                }
            }
            let began_ms = world.now_ms();
            node.engine.flush(&name_of(0)).await.expect("a flush");
            let (flush_ms, n_slots) = (world.now_ms() - began_ms, servers.store.n_keys("/wal/"));
            assert!(
                flush_ms < 5_000,
                "a flush took {flush_ms} ms after {began_ms} ms"
            );
            assert!(n_slots <= max_slots, "{n_slots} slots after {began_ms} ms");
        }
        let (n_deleted, _) = servers.store.truncation();
        assert!(
            n_deleted + max_slots >= per_second * hours * 3_600 && n_deleted > 0,
            "{n_deleted}"
        );
    });
}

#[test]
fn hours_of_twenty_commits_a_second_keep_flushes_prompt_and_the_log_bounded() {
    if is_full_run() {
        write_steadily(20, 6);
    } else {
        write_steadily(4, 3);
    }
}

#[test]
fn days_of_one_commit_a_second_keep_flushes_prompt_and_the_log_bounded() {
    write_steadily(1, if is_full_run() { 72 } else { 6 });
}

#[test]
fn thousands_of_deleted_namespaces_are_removed_at_twenty_a_second() {
    const N_NAMESPACES: u64 = 1_200;
    in_virtual_time(async {
        let mut servers = Servers::none(2);
        servers.world.links.lock().latency_ms = Some(50);
        servers
            .add_with(super::All, |options| options.gc.enabled = false)
            .await;
        let engine = &servers.nodes[0].engine;
        let create_and_delete = |number| async move {
            let name = NamespaceName::parse(&format!("gone-{number}")).expect("a name");
            engine.write(&name, row(1), None).await.expect("a commit");
            engine.delete(&name).await.expect("dropped");
        };
        stream::iter(0..N_NAMESPACES)
            .for_each_concurrent(50, create_and_delete)
            .await;
        // The files go after the undelete period, the logs an hour later, and then the markers.
        for wait_ms in [25 * HOUR_MS, HOUR_MS + MINUTE_MS, 0] {
            sleep_ms(wait_ms).await;
            let began_ms = servers.world.now_ms();
            engine.admin().reap(false).await.expect("a pass");
            let pass_ms = servers.world.now_ms() - began_ms;
            assert!(pass_ms < N_NAMESPACES * 50, "{pass_ms} ms");
        }
        assert_eq!(
            servers.store.n_keys("/wal/") + servers.store.n_keys("dropped/"),
            0
        );
    });
}
