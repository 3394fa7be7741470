//! The in-memory log of a namespace.

use std::sync::Arc;

use crate::error::Result;
use crate::format::Slot;
use crate::lsm::entry::ClaimKind;
use crate::lsm::{ApplyOutcome, Entry, State, Tail};
use crate::wal::Proof;

/// This node's copy of the log state and its tail.
#[derive(Debug)]
pub(crate) struct Log {
    pub(crate) state: Arc<State>,
    pub(crate) tail: Tail,
    pub(crate) proof: Proof,
}

impl Log {
    /// A log without a tail, for reading the segments of a state.
    pub(crate) fn flushed(state: Arc<State>) -> Self {
        Self {
            state,
            tail: Tail::default(),
            proof: Proof::default(),
        }
    }

    /// Applies adopted slots.
    pub(crate) fn adopt(
        &mut self,
        state: Arc<State>,
        adopted_slots: &[(Slot, ApplyOutcome)],
    ) -> Result<()> {
        self.state = state;
        let schema = &self.state.schema;
        // Rows before a restore are discarded unread: they may not fit its schema.
        let reset = self.state.reset_seq();
        let effective_slots = adopted_slots.iter().filter(|(slot, apply_outcome)| {
            *apply_outcome == ApplyOutcome::Effective && slot.header.seq >= reset
        });
        for (slot, _) in effective_slots {
            match &slot.entry {
                Entry::Write(_) => self.tail.apply(
                    slot.header.seq,
                    slot.effects.upserts.as_ref(),
                    slot.effects.deletes.as_ref(),
                    schema,
                )?,
                Entry::Claim {
                    claim: ClaimKind::Flush,
                    ..
                } => self.tail.claim(),
                Entry::Flush { up_to, .. } => self.tail.forget(*up_to, schema)?,
                Entry::Restore { .. } => self.tail = Tail::default(),
                _ => {}
            }
        }
        Ok(())
    }
}
