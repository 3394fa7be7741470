//! Catching up with the log: read slots n+1.. until one is missing, then verify the old state's anchor.
//!
//! Used by a strong read whose probe found a new slot, and by a writer that lost a slot. Entries are tentative until the
//! anchor of the state *before* them is verified, after the last of them was read. Otherwise a stale node could adopt,
//! and then trust, a void block head left by another stale writer.

use super::entry::{Entry, SlotHeader};
use super::state::{Anchor, ApplyOutcome, State};
use crate::error::Result;
use crate::types::{SlotName, WalSeq};

/// The next action for the driver.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum AdvanceStep {
    /// Read this slot in full.
    ReadSlot {
        /// The slot to read.
        slot: SlotName,
    },
    /// Check this anchor, with a read that starts now, after the slot reads.
    CheckAnchor(Anchor),
    /// Done: the tentative state was current when the next slot was found missing, or is the requested one.
    Current,
    /// Done: this node missed a truncation. Discard everything and reopen.
    Reopen,
    /// Done: a slot does not fit the state before it, and no truncation explains that.
    Corrupted,
}

/// The store's response to the previous step.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum AdvanceEvent {
    /// The slot does not exist. `fresh`: the store's own clock proves that no slot after the last anchored
    /// state can have been deleted yet, so that a missing slot was never written.
    Missing {
        /// Whether the anchor check may be skipped.
        fresh: bool,
    },
    /// [`Advance::found`] rejected the slot.
    Rejected,
    /// The anchor holds.
    AnchorHolds,
    /// The anchor is missing or different.
    AnchorBroken,
}

/// State machine that advances a state to the end of the log.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct Advance {
    old_anchor: Anchor,
    tentative: State,
    /// The last slot to be read.
    until_seq: WalSeq,
    /// Whether a slot was rejected, so that the tentative state can never become current.
    has_rejected: bool,
}

impl Advance {
    /// Begins at `state`; the first step is to read the slot after it.
    pub fn begin(state: State) -> (Self, AdvanceStep) {
        Self::begin_until(state, WalSeq(u64::MAX))
    }

    /// Begins at `state` and stops at slot `until_seq`, or earlier at a missing slot. From the initial state, `until_seq` is
    /// reached without an anchor check: the caller must know that the log was never truncated.
    pub fn begin_until(state: State, until_seq: WalSeq) -> (Self, AdvanceStep) {
        let advance = Self {
            old_anchor: state.anchor(),
            tentative: state,
            until_seq,
            has_rejected: false,
        };
        let step = advance.read_next();
        (advance, step)
    }

    /// Applies a slot that was read and returns the next step.
    ///
    /// Errors: `Corrupted` if the slot is not the requested one or violates an invariant. The driver then reports
    /// [`AdvanceEvent::Rejected`], and the error stands only if that leads to [`AdvanceStep::Corrupted`]: behind a
    /// truncation, void slots and leftover ones do not fit together.
    pub fn found(
        &mut self,
        header: &SlotHeader,
        entry: &Entry,
    ) -> Result<(ApplyOutcome, AdvanceStep)> {
        let outcome = self.tentative.apply(header, entry)?;
        Ok((outcome, self.read_next()))
    }

    /// Handles any response other than a slot that was applied.
    pub fn step(&mut self, event: AdvanceEvent) -> AdvanceStep {
        match event {
            AdvanceEvent::Rejected => {
                self.has_rejected = true;
                AdvanceStep::CheckAnchor(self.old_anchor)
            }
            AdvanceEvent::AnchorHolds if self.has_rejected => AdvanceStep::Corrupted,
            AdvanceEvent::Missing { fresh: true } | AdvanceEvent::AnchorHolds => {
                AdvanceStep::Current
            }
            AdvanceEvent::Missing { fresh: false } => AdvanceStep::CheckAnchor(self.old_anchor),
            AdvanceEvent::AnchorBroken => AdvanceStep::Reopen,
        }
    }

    /// The anchor that proves the slots read so far.
    pub fn anchor(&self) -> Anchor {
        self.old_anchor
    }

    /// The state reached; to be adopted only after `Current`.
    pub fn into_state(self) -> State {
        self.tentative
    }

    /// The tentative state reached so far.
    pub fn tentative(&self) -> &State {
        &self.tentative
    }

    fn read_next(&self) -> AdvanceStep {
        if self.tentative.seq >= self.until_seq {
            return match self.old_anchor {
                Anchor::Head { .. } => AdvanceStep::CheckAnchor(self.old_anchor),
                Anchor::NoManifest => AdvanceStep::Current,
            };
        }
        AdvanceStep::ReadSlot {
            slot: self.tentative.next_slot(),
        }
    }
}
