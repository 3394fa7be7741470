//! Deletion and restoration of names, by servers that stall or crash between any two steps.
//!
//! A separate simulation with one name and few requests, nearly all lifecycle operations, so that 100,000 seeds take an hour.
//! `client.rs` has the workload, `law.rs` the specification.

mod client;
mod law;

use std::collections::BTreeMap;
use std::sync::Arc;

use elacsym_engine::background::BackgroundOptions;
use elacsym_engine::config::GcSettings;
use elacsym_engine::engine::Compaction;
use elacsym_engine::runtime::clock::sleep_ms;
use elacsym_engine::runtime::tasks::Tasks;
use elacsym_engine::store::StoreKind;
use harness::link::Faults;
use harness::node::{FlushOptions, NodeOptions};
use harness::seeds::{Outcome, in_virtual_time};
use harness::store::{Store, StoreDefect};
use harness::world::World;
use tokio::task::JoinSet;

use crate::client::{Client, Records};
use crate::fleet::{Fleet, NodeFaults};
use crate::linear::{self, Verdict};
use client::{History, must, name};
use law::NameState;

const HOUR_MS: u64 = 3_600_000;
/// Time for all delayed requests to arrive, milliseconds.
const SETTLE_MS: u64 = 120_000;
/// An HTTP store's clock has one-second resolution, so a grace period may expire that much early.
const TICK_MS: u64 = 1_000;
/// Rounds after which a reaper has nothing left to remove.
const ROUNDS: u32 = 8;

struct Plan {
    kind: StoreKind,
    node: NodeOptions,
    n_nodes: usize,
    n_clients: u64,
    n_actions: u64,
    blows: NodeFaults,
}

impl Plan {
    fn of(world: &World) -> Self {
        world.choose(|random| Self {
            kind: [StoreKind::Http, StoreKind::Local][random.below(2) as usize],
            node: NodeOptions {
                faults: Faults {
                    per_thousand: [0, 0, 30][random.below(3) as usize],
                    truncate: 0,
                    standstills: [10, 60, 150][random.below(3) as usize],
                },
                retries: random.below(3) > 0,
                always_check_anchor: random.below(4) == 0,
                flush: FlushOptions {
                    bytes: u64::MAX,
                    slots: [3, u64::MAX][random.below(2) as usize],
                    age_ms: [0, HOUR_MS][random.below(2) as usize],
                    keep_blocks: 0,
                    history_ms: 0,
                    max_log_bytes: 0,
                    block_slots: random.between(2, 8) as u32,
                },
                compaction: Compaction {
                    enabled: false,
                    ..Compaction::default()
                },
                gc: GcSettings {
                    enabled: random.below(2) == 0,
                    undelete_grace_ms: [200, 1_500, 10_000, HOUR_MS][random.below(4) as usize],
                    ..GcSettings::default()
                },
                // Clients trigger reaping; idle rounds would dominate the run time.
                background: BackgroundOptions {
                    find: false,
                    interval_ms: HOUR_MS,
                    sweep_ms: HOUR_MS,
                    reap_ms: HOUR_MS,
                    idle_ms: HOUR_MS,
                    flush_age_ms: HOUR_MS,
                },
            },
            n_nodes: random.between(2, 3) as usize,
            n_clients: random.between(2, 4),
            n_actions: random.between(3, 8),
            blows: NodeFaults {
                every_ms: [0, 0, 400][random.below(3) as usize],
                stalls_ms: 2_000,
                clocks_jump: false,
            },
        })
    }
}

/// Runs one seed in virtual time.
pub(crate) fn simulate(seed: u64, keep_trace: bool) -> Outcome {
    in_virtual_time(simulate_in(seed, keep_trace))
}

async fn simulate_in(seed: u64, keep_trace: bool) -> Outcome {
    let world = Arc::new(World::new(seed, keep_trace));
    let plan = Plan::of(&world);
    let store = Arc::new(Store::new(plan.kind, StoreDefect::None));
    let fleet = Fleet::start(
        Arc::clone(&world),
        Arc::clone(&store),
        plan.node,
        None,
        plan.blows,
        plan.n_nodes,
    );
    let slack_ms = match plan.kind {
        StoreKind::Http => TICK_MS,
        StoreKind::Local | StoreKind::Memory => 0,
    };
    let grace_ms = plan.node.gc.undelete_grace_ms.saturating_sub(slack_ms);
    let history = Arc::new(History::new(grace_ms));
    let records = Arc::new(Records::new(false));
    let client = |label: String, place| Client::new(label, &world, &fleet, &records, place);
    world.set_stormy(true);
    {
        let suffering = Tasks::default();
        if plan.blows.every_ms > 0 {
            suffering.spawn(Arc::clone(&fleet).suffer());
        }
        let mut clients = JoinSet::new();
        for id in 0..plan.n_clients {
            let place = world.choose(|random| random.below(plan.n_nodes as u64)) as usize;
            let (client, history) = (client(format!("c{id}"), place), Arc::clone(&history));
            clients.spawn(async move { client::run(client, &history, plan.n_actions).await });
        }
        while let Some(ended) = clients.join_next().await {
            ended.expect("no client panics");
        }
        // Dropped here, so that node faults stop with the workload.
    }
    world.set_stormy(false);
    world.note(format_args!("the storm is over"));
    sleep_ms(SETTLE_MS).await;
    let mut nodes = fleet.live_nodes();
    nodes.push(fleet.fresh_node("fresh".to_owned()));
    for round in ["before", "after"] {
        for node in &nodes {
            let reader = client(format!("reader {round} of {}", node.label), 0).only(node);
            client::read(&reader, &history).await;
        }
        if round == "before" {
            for node in &nodes {
                let writer = client(format!("writer of {}", node.label), 0).only(node);
                client::write(&writer, &history).await;
            }
        }
    }
    let sweeper = fleet.sweeping_node("sweeper".to_owned());
    let sweeper = client("sweeper".to_owned(), 0).only(&sweeper);
    nothing_is_left(&world, &store, &sweeper).await;
    let mut violations = world.alarms();
    violations.extend(unlawful(&world, &history));
    Outcome {
        violations,
        trace_hash: world.trace_hash(),
        trace: world.take_lines(),
        counts: world.counts(),
        virtual_ms: world.now_ms(),
    }
}

fn unlawful(world: &World, history: &History) -> Option<String> {
    let mut operations = history.operations.lock();
    operations.sort_by_key(|operation| operation.sent);
    match linear::check(&operations, NameState::default()) {
        Verdict::Linearizable => None,
        // Too many outcomes are unknown: it happens once in some thousand seeds.
        Verdict::Undecided => {
            world.count("name: undecided");
            None
        }
        verdict => {
            let told = operations.iter().map(|operation| {
                let law::Operation {
                    by,
                    request,
                    heard,
                    sent,
                    answered,
                    ..
                } = operation;
                format!("\n    {sent:>6} to {answered:>6} {by}: {request:?}: {heard:?}")
            });
            Some(format!(
                "no order explains what the name meant: {verdict:?} in {}",
                told.collect::<String>()
            ))
        }
    }
}

/// After garbage collection, an unnamed namespace may keep only its birth record and last manifest.
async fn nothing_is_left(world: &World, store: &Store, sweeper: &Client) {
    for _ in 0..ROUNDS {
        // Over HTTP the log of a namespace that has ended stays for an hour.
        sleep_ms(HOUR_MS + SETTLE_MS).await;
        let marked = sweeper.call(async |engine| engine.admin().mark_strays(false).await);
        let strays = must(sweeper, "look for strays", marked.await).await;
        world.count_many("name: strays", strays.unwrap_or_default());
        let reaped = sweeper
            .call(async |engine| engine.admin().reap(false).await)
            .await;
        must(sweeper, "reap", reaped).await;
    }
    let mut kept: BTreeMap<String, Vec<String>> = BTreeMap::new();
    for listed in store.list("ns/", None, None) {
        let id = listed.key.split('/').nth(1).unwrap_or_default().to_owned();
        kept.entry(id).or_default().push(listed.key);
    }
    let live = sweeper.call(async |engine| engine.describe(&name()).await);
    let n_live = usize::from(live.await.is_ok());
    let left: Vec<_> = kept.values().filter(|keys| keys.len() > 2).collect();
    if left.len() > n_live {
        world.alarm(format!(
            "{n_live} namespaces live, and more than their ends is left of {}: {left:#?}",
            left.len()
        ));
    }
    let marks = store.list("dropped/", None, None);
    if !marks.is_empty() {
        world.alarm(format!("marks of deletions are left: {marks:?}"));
    }
    world.count_many("name: namespaces", kept.len() as u64);
}
