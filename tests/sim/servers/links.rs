//! Stores that stay silent or ask for fewer requests, and servers that are slow but not dead.

use std::sync::Arc;

use elacsym_engine::error::Code;
use elacsym_engine::query::request::Consistency;
use elacsym_engine::runtime::clock::sleep_ms;
use futures::future::join_all;
use harness::seeds::in_virtual_time;

use super::{Servers, insert};
use crate::history::Change;
use crate::shape::{batch_of, name_of, query};

fn median(mut durations: Vec<u64>) -> u64 {
    durations.sort_unstable();
    durations[durations.len() / 2]
}

#[test]
fn no_request_fails_or_takes_five_seconds_if_the_store_leaves_one_in_200_unanswered() {
    for n_servers in [1, 3] {
        in_virtual_time(async {
            let servers = Servers::with_defaults(3, n_servers).await;
            servers.world.links.lock().silent = 5;
            let (world, end_ms) = (&servers.world, servers.world.now_ms() + 150_000);
            let read = |node: usize| {
                let engine = &servers.nodes[node].engine;
                async move {
                    let mut longest_ms = 0;
                    while world.now_ms() < end_ms {
                        let began_ms = world.now_ms();
                        let reply = engine
                            .query_one(&name_of(0), query(None, Consistency::Strong))
                            .await;
                        reply.expect("no query fails");
                        longest_ms = longest_ms.max(world.now_ms() - began_ms);
                        sleep_ms(100).await;
                    }
                    longest_ms
                }
            };
            let (writes, reads) = futures::join!(
                servers.flood(n_servers, 150_000),
                join_all((0..n_servers).map(read))
            );
            let longest_ms = (writes.iter().max().copied(), reads.iter().max().copied());
            assert!(
                longest_ms.0.max(longest_ms.1) < Some(5_000),
                "{longest_ms:?}"
            );
            let counts = world.counts();
            assert!(
                counts["request lost"] > 4 && counts["reply lost"] > 4,
                "{counts:?}"
            );
        });
    }
}

#[test]
fn server_with_a_slow_link_stops_holding_up_the_others_within_ten_seconds() {
    // One of the three is the namespace's preferred server.
    for slow in 0..3 {
        in_virtual_time(async {
            let mut servers = Servers::with_defaults(4, 3).await;
            let usual_ms = median(servers.flood(3, 5_000).await);
            servers.nodes.swap(slow, 2);
            let (world, slow_node) = (&servers.world, Arc::clone(&servers.nodes[2]));
            world.links.lock().slow_node = Some((slow_node.label.clone(), 2_000));
            let began_ms = world.now_ms();
            let keep_writing = async {
                while world.now_ms() < began_ms + 70_000 {
                    insert(&slow_node, (1 << 60) + world.now_ms()).await;
                }
            };
            let others = async {
                servers.flood(2, 9_000).await;
                assert!(
                    world.now_ms() < began_ms + 12_000,
                    "{}",
                    world.now_ms() - began_ms
                );
                sleep_ms((began_ms + 10_000).saturating_sub(world.now_ms())).await;
                servers.flood(2, 60_000).await
            };
            let (mut durations, ()) = futures::join!(others, keep_writing);
            durations.sort_unstable();
            let p99_ms = durations[durations.len() * 99 / 100];
            assert!(
                p99_ms <= 2 * usual_ms,
                "server {slow}: {p99_ms} ms, usually {usual_ms} ms"
            );
        });
    }
}

#[test]
fn write_waits_out_twelve_seconds_of_throttling() {
    in_virtual_time(async {
        let servers = Servers::with_defaults(5, 1).await;
        servers.world.links.lock().throttled_until_ms = servers.world.now_ms() + 12_000;
        insert(&servers.nodes[0], 1).await;
    });
}

#[test]
fn requests_for_a_missing_name_share_their_lookups() {
    in_virtual_time(async {
        let servers = Servers::with_defaults(6, 1).await;
        let (world, engine, name) = (&servers.world, &servers.nodes[0].engine, &name_of(1));
        let began_ms = world.now_ms();
        let read = |_| engine.query_one(name, query(None, Consistency::Strong));
        for reply in join_all((0..200).map(read)).await {
            assert_eq!(
                reply.expect_err("no namespace").code(),
                Code::NamespaceNotFound
            );
        }
        let write = |id| engine.write(name, batch_of(&[(id, Change::Insert(1))]), None);
        for outcome in join_all((0..200).map(write)).await {
            outcome.expect("a commit");
        }
        let waited_ms = world.now_ms() - began_ms;
        assert!(waited_ms < 1_500, "{waited_ms} ms");
    });
}
