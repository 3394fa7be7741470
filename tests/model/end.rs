//! Removal of a dropped namespace: its log ends permanently, one manifest remains, and the rest is deleted.

use std::sync::Arc;

use elacsym_core::lsm::State;
use elacsym_core::lsm::state::Lifecycle;

use crate::node::{Node, Phase};
use crate::scenario::Mutation;
use crate::system::System;
use crate::world::{Manifest, World};

impl System {
    /// Whether a namespace's remaining objects may be removed.
    pub fn may_remove(&self, state: &State) -> bool {
        match state.life {
            Lifecycle::Live => false,
            Lifecycle::Dropped => self.is(Mutation::LogNotEnded),
            Lifecycle::Reaped => true,
        }
    }

    /// Removes one object: manifests first, then the log, whose newest slots stay while nodes may still trust proofs.
    pub fn remove(&self, world: &mut World, node: &mut Node) {
        let end = node.state.seq.0;
        node.phase = Phase::Remove;
        if !self.is(Mutation::NoTombstone) && !world.manifests.contains_key(&end) {
            put_tombstone(world, node);
        } else if let Some(other) = world.manifests.keys().copied().find(|seq| *seq != end) {
            world.manifests.remove(&other);
        } else if world.head.is_some() {
            world.head = None;
        } else if self.trusts_old_proofs(world) {
            // Wait for another tick.
        } else if world.slots.pop_first().is_none() {
            node.finish();
        }
    }

    fn trusts_old_proofs(&self, world: &World) -> bool {
        let grace = match self.is(Mutation::LogRemovedAtOnce) {
            true => 0,
            false => self.scenario.grace,
        };
        world
            .ended_at
            .is_some_and(|ended| world.now < ended + grace)
    }
}

fn put_tombstone(world: &mut World, node: &Node) {
    let manifest = Manifest {
        state: State::clone(&node.state),
        segments: node.rows.segments,
    };
    world.manifests.insert(node.state.seq.0, Arc::new(manifest));
    world.ended_at.get_or_insert(world.now);
}
