//! Opening: from the advisory head or the newest manifest, through the tail below it, to catching up.

use std::sync::Arc;

use elacsym_core::lsm::Proof;
use elacsym_core::lsm::state::Lifecycle;
use elacsym_core::lsm::{Advance, Entry, State};
use elacsym_core::types::WalSeq;

use crate::catch_up::advancing;
use crate::node::{CatchUpReason, Node, Phase};
use crate::scenario::Mutation;
use crate::system::System;
use crate::world::{Manifest, Rows, World, batch_of};

impl System {
    pub fn open(&self, world: &mut World, node: &mut Node, why: CatchUpReason, list: bool) {
        node.proof = Proof::default();
        let head = world.head.clone().filter(|_| !list);
        let list = head.is_none();
        let newest = || world.manifests.values().next_back().cloned();
        let Some(manifest) = head.or_else(newest) else {
            let (initial, rows) = &world.truth.states[0];
            let (machine, next) = Advance::begin(State::clone(initial));
            node.phase = advancing(machine, next, rows.clone(), why, None);
            return;
        };
        let rows = Rows {
            segments: manifest.segments,
            tail: Vec::new(),
        };
        if manifest.state.life == Lifecycle::Reaped {
            // Later entries have no effect, and earlier ones may be deleted.
            node.state = Arc::new(manifest.state.clone());
            node.rows = rows;
            node.closed = false;
            return self.caught_up(world, node, why);
        }
        let first = manifest.state.unflushed_batches().next();
        node.phase = match first {
            Some((WalSeq(at), _)) if !self.is(Mutation::OpenFromManifestSeq) => Phase::Tail {
                manifest,
                at,
                rows,
                why,
                list,
            },
            _ => after_tail(&manifest, rows, why, list),
        };
    }

    pub fn tail(&self, world: &mut World, node: &mut Node, phase: Phase) {
        let Phase::Tail {
            manifest,
            at,
            mut rows,
            why,
            list,
        } = phase
        else {
            return;
        };
        let name = manifest.state.slot_of(WalSeq(at));
        let Some(slot) = name.and_then(|name| world.slots.get(&name)) else {
            if list {
                check_reachable(world, manifest.state.seq.0);
            }
            node.phase = Phase::Open { why, list: true };
            return;
        };
        if let Entry::Write(write) = &slot.entry {
            rows.tail.push((at, batch_of(write.batch)));
        }
        let next = manifest
            .state
            .unflushed_batches()
            .find(|(seq, _)| seq.0 > at);
        node.phase = match next {
            None => after_tail(&manifest, rows, why, list),
            Some((WalSeq(at), _)) => Phase::Tail {
                manifest,
                at,
                rows,
                why,
                list,
            },
        };
    }
}

/// Continues from a manifest's state, once the rows below it are read.
fn after_tail(manifest: &Manifest, rows: Rows, why: CatchUpReason, list: bool) -> Phase {
    let oldest = manifest.state.tail_anchor();
    let listed = list.then_some(manifest.state.seq.0);
    let (machine, next) = Advance::begin(manifest.state.clone());
    advancing(machine, next, rows, why, Some((oldest, listed)))
}

/// Opening from the newest manifest of a complete listing may fail only if a newer one has appeared.
pub fn check_reachable(world: &mut World, listed: u64) {
    if world.manifests.keys().next_back() == Some(&listed) {
        world.fail("S4 the newest manifest cannot be opened");
    }
}
