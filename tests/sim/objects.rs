//! Final store invariants: every object that a log's newest state references is intact and, after garbage collection, nothing
//! else remains.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use elacsym_engine::error::{Code, Error, Result};
use elacsym_engine::lsm::state::Lifecycle;
use elacsym_engine::lsm::{Rotation, State};
use elacsym_engine::manifest;
use elacsym_engine::types::{NamespaceId, NamespaceName, ObjectRef};
use elacsym_engine::wal::{AdvanceOutcome, Proof, Wal, WalOptions};
use harness::node::Node;
use harness::store::Store;
use harness::world::World;
use uuid::Uuid;
use xxhash_rust::xxh3::xxh3_128;

/// Attempts to read a log that is being truncated concurrently.
const TRIES_MAX: u32 = 4;

/// Checks every incarnation, including dropped ones, which stay complete until reaped. Uses `node`'s link to the store but none
/// of its cached state.
pub(crate) async fn check(world: &World, store: &Store, node: &Node) {
    for id in ids(store) {
        let newest = match newest_state(node, id).await {
            Ok(Some(state)) => state,
            // Partially created: a log without a slot has no name and no documents.
            Ok(None) => continue,
            Err(error) => {
                world.alarm(format!("the log of {id} cannot be read: {error}"));
                continue;
            }
        };
        if newest.life == Lifecycle::Reaped {
            continue;
        }
        world.count_many("segment at the end", newest.segments.len() as u64);
        world.count_many("floor at the end", newest.floor);
        for object in newest.objects() {
            match store.get(&object.path, u64::MAX) {
                Some(bytes) => check_one(world, object, &bytes),
                None => world.alarm(format!(
                    "object `{}` is not there, which state {} of {id} refers to",
                    object.path, newest.seq
                )),
            }
        }
    }
}

/// Collects a namespace's garbage once faults have stopped: two passes must leave exactly the live objects.
pub(crate) async fn sweep(world: &World, store: &Store, node: &Node, name: &NamespaceName) {
    for pass in ["first", "second"] {
        match node.engine.admin().collect(name, false).await {
            Ok(collected) => world.count_many("garbage at the end", collected.objects),
            Err(error) if error.code() == Code::NamespaceNotFound => return,
            Err(error) => world.alarm(format!("the {pass} pass over `{name}` failed: {error}")),
        }
    }
    let told = node.engine.admin().collect(name, true).await;
    let left = told.map_or(0, |told| told.objects);
    if left > 0 {
        world.alarm(format!("two passes over `{name}` left {left} objects"));
    }
    check(world, store, node).await;
}

/// The keys of the objects that the newest states refer to.
pub(crate) async fn live_keys(store: &Store, node: &Node) -> BTreeSet<String> {
    let mut keys = BTreeSet::new();
    for id in ids(store) {
        let state = newest_state(node, id).await.expect("a readable log");
        let objects = state.iter().flat_map(State::objects);
        keys.extend(objects.map(|object| object.path.clone()));
    }
    keys
}

fn check_one(world: &World, expected: &ObjectRef, found: &Bytes) {
    world.count("object checked");
    let (bytes, hash) = (found.len() as u64, xxh3_128(found));
    if (bytes, hash) != (expected.bytes, expected.hash) {
        world.alarm(format!(
            "object `{}`: expected {} bytes of hash {:032x}, found {bytes} of {hash:032x}",
            expected.path, expected.bytes, expected.hash
        ));
    }
}

fn ids(store: &Store) -> BTreeSet<NamespaceId> {
    let keys = store.list("ns/", None, None);
    keys.iter()
        .filter(|listed| listed.key.contains("/wal/"))
        .filter_map(|listed| listed.key.split('/').nth(1))
        .filter_map(|id| Uuid::parse_str(id).ok())
        .map(NamespaceId)
        .collect()
}

/// The newest state; `None` for a log without a slot. Tolerates occasional concurrent truncation.
pub(crate) async fn newest_state(node: &Node, id: NamespaceId) -> Result<Option<State>> {
    for _ in 0..TRIES_MAX {
        if let Some(state) = look(node, id).await? {
            return Ok(Some(state).filter(|state| state.seq.0 > 0));
        }
    }
    Err(Error::internal(
        "its newest manifest stands above a truncated log",
    ))
}

/// Replays from the newest manifest; `None` if the log was truncated meanwhile.
async fn look(node: &Node, id: NamespaceId) -> Result<Option<State>> {
    let bucket = Arc::clone(&node.bucket);
    let base = manifest::load_newest(&*bucket, id, manifest::LoadOptions::ANY)
        .await?
        .states
        .map(|(state, _)| state)
        .unwrap_or_else(|| State::initial(Rotation::default()));
    let (clock, entropy) = (Arc::clone(&node.clock) as _, Arc::clone(&node.entropy) as _);
    if base.life == Lifecycle::Reaped {
        return Ok(Some(base));
    }
    let wal = Wal::new(bucket, clock, entropy, id, WalOptions::default());
    match wal.advance(base, Proof::default()).await? {
        AdvanceOutcome::Current { state, .. } => Ok(Some(*state)),
        AdvanceOutcome::Reopen => Ok(None),
    }
}
