//! The only commit path: put slot n+1 if absent, resolve the outcome, verify the anchor.
//!
//! A sans-IO state machine: consumes store responses and emits the next request. The server and the model drive the same code.

use super::state::{Anchor, State};
use crate::types::{Nonce, SlotName};

/// Maximum retries before the outcome is reported as unknown.
const RETRIES_MAX: u32 = 8;
/// Maximum throttled creates that count as no retry. The driver's time budget ends long before.
const THROTTLED_MAX: u32 = 1_000;

/// The next action for the driver.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum AppendStep {
    /// Put this slot if absent, once, carrying this nonce.
    Create {
        /// The slot to create.
        slot: SlotName,
        /// The nonce, fresh in this request.
        nonce: Nonce,
    },
    /// Read the header of this slot.
    ReadSlot {
        /// The slot to read.
        slot: SlotName,
    },
    /// Check this anchor, with a read that starts now.
    CheckAnchor(Anchor),
    /// Done: the entry is slot n+1, and every later strong read sees it.
    Committed(Nonce),
    /// Done: the slot holds another writer's entry, so advance. If that succeeds, the batch is definitely not in the log:
    /// re-evaluate and append again. If it ends in a reopen, the slot may have been a void one written over our own
    /// truncated commit: look the batch up by its id.
    Lost,
    /// Done: this node missed a truncation and the outcome is unknown. Discard the state, reopen, and look the batch up
    /// by its id.
    Reopen,
    /// Done: the outcome could not be resolved.
    GiveUp,
}

/// The store's response to the previous step.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum AppendEvent {
    /// The create succeeded. `fresh`: the store's own clock proves that no slot after the last anchored
    /// state can have been deleted yet.
    Created {
        /// Whether the anchor check may be skipped.
        fresh: bool,
    },
    /// The store rejected the create, reporting that the key exists.
    Exists,
    /// The outcome of the create is unknown.
    Unknown,
    /// The outcome of the create is unknown, and the store asks for fewer requests.
    Throttled,
    /// The slot was read and carries this nonce.
    SlotFound {
        /// The nonce.
        nonce: Nonce,
    },
    /// The slot does not exist.
    SlotMissing,
    /// The slot could not be read.
    SlotUnread,
    /// The anchor holds.
    AnchorHolds,
    /// The anchor is missing or different.
    AnchorBroken,
    /// The anchor could not be read.
    AnchorUnread,
}

/// State machine that commits one batch to slot n+1.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct Append {
    slot: SlotName,
    anchor: Anchor,
    nonces: Vec<Nonce>,
    own_nonce: Option<Nonce>,
    retries: u32,
    n_throttled: u32,
}

impl Append {
    /// Begins to append after `state`; the first step is to create with `nonce`.
    pub fn begin(state: &State, nonce: Nonce) -> (Self, AppendStep) {
        let append = Self {
            slot: state.next_slot(),
            // The head of state n's block, even if slot n+1 opens a new block.
            anchor: state.anchor(),
            nonces: vec![nonce],
            own_nonce: None,
            retries: 0,
            n_throttled: 0,
        };
        let step = AppendStep::Create {
            slot: append.slot,
            nonce,
        };
        (append, step)
    }

    /// Handles a response and returns the next step; `fresh_nonce` is used only if a create is retried.
    pub fn step(&mut self, event: AppendEvent, fresh_nonce: Nonce) -> AppendStep {
        match event {
            AppendEvent::Created { fresh } => {
                self.own_nonce = self.nonces.last().copied();
                self.commit_or_check_anchor(fresh)
            }
            AppendEvent::Exists | AppendEvent::Unknown => AppendStep::ReadSlot { slot: self.slot },
            AppendEvent::Throttled => {
                self.n_throttled = THROTTLED_MAX.min(self.n_throttled + 1);
                AppendStep::ReadSlot { slot: self.slot }
            }
            AppendEvent::SlotFound { nonce } if self.nonces.contains(&nonce) => {
                self.own_nonce = Some(nonce);
                self.commit_or_check_anchor(false)
            }
            AppendEvent::SlotFound { .. } => AppendStep::Lost,
            AppendEvent::SlotMissing => {
                // Retry the same slot and body with a fresh nonce. Never move to another slot while this outcome is
                // unresolved, and never reuse a nonce: that could recreate a deleted head that another node uses as its
                // anchor.
                if !self.take_retry() {
                    return AppendStep::GiveUp;
                }
                self.nonces.push(fresh_nonce);
                AppendStep::Create {
                    slot: self.slot,
                    nonce: fresh_nonce,
                }
            }
            AppendEvent::SlotUnread => {
                if !self.take_retry() {
                    return AppendStep::GiveUp;
                }
                AppendStep::ReadSlot { slot: self.slot }
            }
            AppendEvent::AnchorHolds => match self.own_nonce {
                Some(nonce) => AppendStep::Committed(nonce),
                None => AppendStep::GiveUp,
            },
            AppendEvent::AnchorBroken => AppendStep::Reopen,
            AppendEvent::AnchorUnread => {
                if !self.take_retry() {
                    return AppendStep::GiveUp;
                }
                AppendStep::CheckAnchor(self.anchor)
            }
        }
    }

    fn commit_or_check_anchor(&self, fresh: bool) -> AppendStep {
        match (fresh, self.own_nonce) {
            (true, Some(nonce)) => AppendStep::Committed(nonce),
            _ => AppendStep::CheckAnchor(self.anchor),
        }
    }

    fn take_retry(&mut self) -> bool {
        self.retries += 1;
        self.retries <= RETRIES_MAX + self.n_throttled
    }
}
