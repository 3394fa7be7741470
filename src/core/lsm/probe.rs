//! The freshness check of a strong read: is a view's state still the newest?
//!
//! Read slot n+1; if it is missing, *then* check the anchor: parallel reads would race. If the store's own clock proves
//! that nothing can have been deleted yet, the missing slot alone is sufficient.

use super::state::{Anchor, State};
use crate::types::SlotName;

/// The next action for the driver.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum ProbeStep {
    /// Check whether this slot exists.
    ReadSlot {
        /// The slot to check.
        slot: SlotName,
    },
    /// Check this anchor, with a read that starts now.
    CheckAnchor(Anchor),
    /// Done: the state was the newest when the slot was missing.
    Current,
    /// Done: the log has new slots or was truncated past this state. Catch up.
    Behind,
}

/// The store's response to the previous step.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum ProbeEvent {
    /// The slot exists.
    Found,
    /// The slot does not exist. `fresh`: the store's own clock proves that no slot after *this* state can have
    /// been deleted yet, so that a missing slot was never written.
    Missing {
        /// Whether the anchor check may be skipped.
        fresh: bool,
    },
    /// The anchor holds.
    AnchorHolds,
    /// The anchor is missing or different.
    AnchorBroken,
}

/// The part of a state that a probe needs. `Copy`, so that a view can store it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct Probe {
    next_slot: SlotName,
    anchor: Anchor,
}

impl Probe {
    /// Creates the probe for a state.
    pub fn of(state: &State) -> Self {
        Self {
            next_slot: state.next_slot(),
            anchor: state.anchor(),
        }
    }

    /// Returns the first step: checking for the next slot.
    pub fn begin(self) -> ProbeStep {
        ProbeStep::ReadSlot {
            slot: self.next_slot,
        }
    }

    /// Handles a response and returns the next step.
    pub fn step(self, event: ProbeEvent) -> ProbeStep {
        match event {
            ProbeEvent::Missing { fresh: true } | ProbeEvent::AnchorHolds => ProbeStep::Current,
            ProbeEvent::Missing { fresh: false } => ProbeStep::CheckAnchor(self.anchor),
            ProbeEvent::Found | ProbeEvent::AnchorBroken => ProbeStep::Behind,
        }
    }
}
