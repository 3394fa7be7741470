//! Catching up with the log: drives `lsm::Advance` against the bucket.

use super::{Proof, ReadSlot, Wal};
use crate::error::{Error, Fact, Result};
use crate::format::{Slot, path};
use crate::lsm::{Advance, AdvanceEvent, AdvanceStep, ApplyOutcome, State};
use crate::types::WalSeq;

/// The outcome of catching up.
#[derive(Debug)]
pub enum AdvanceOutcome {
    /// The state was the newest at some moment after the call began, or is the requested one.
    Current {
        /// The state reached.
        state: Box<State>,
        /// The slots applied, each with its outcome.
        adopted: Vec<(Slot, ApplyOutcome)>,
        /// The state's freshness proof, renewed if the anchor was checked.
        proof: Proof,
    },
    /// The log was truncated past this node's state: reopen.
    Reopen,
}

impl Wal {
    /// Advances `state` to the end of the log. `proof` must belong to it or to an earlier state. Costs one GET per slot
    /// applied, one for the first missing slot, and one for the anchor unless the proof is fresh by the store's clock.
    ///
    /// Errors: `Unavailable`; `Corrupted` naming a corrupt slot, which is never skipped. Cancel safe: nothing changes.
    pub async fn advance(&self, state: State, proof: Proof) -> Result<AdvanceOutcome> {
        self.run(Advance::begin(state), proof).await
    }

    /// Like `advance`, but stops at slot `until_seq`.
    pub async fn advance_until(&self, state: State, until_seq: WalSeq) -> Result<AdvanceOutcome> {
        let advance = Advance::begin_until(state, until_seq);
        self.run(advance, Proof::default()).await
    }

    async fn run(
        &self,
        (mut advance, mut step): (Advance, AdvanceStep),
        mut proof: Proof,
    ) -> Result<AdvanceOutcome> {
        let mut adopted_slots = Vec::new();
        let mut missing_date = None;
        let mut rejection = None;
        loop {
            step = match step {
                AdvanceStep::ReadSlot { slot } => match self.find_slot(slot).await? {
                    ReadSlot::Found(slot) => match advance.found(&slot.header, &slot.entry) {
                        Ok((applied, next)) => {
                            adopted_slots.push((*slot, applied));
                            next
                        }
                        Err(error) => {
                            let key = path::slot(self.id, slot.header.slot);
                            rejection = Some(error.with_fact(Fact::Object(key)));
                            advance.step(AdvanceEvent::Rejected)
                        }
                    },
                    ReadSlot::Missing { store_date } => {
                        missing_date = store_date;
                        let is_fresh = self.is_fresh(proof, store_date);
                        advance.step(AdvanceEvent::Missing { fresh: is_fresh })
                    }
                },
                AdvanceStep::CheckAnchor(anchor) => {
                    if self.anchor_holds(anchor).await? {
                        proof.renew(missing_date);
                        advance.step(AdvanceEvent::AnchorHolds)
                    } else {
                        advance.step(AdvanceEvent::AnchorBroken)
                    }
                }
                AdvanceStep::Current => {
                    return Ok(AdvanceOutcome::Current {
                        state: Box::new(advance.into_state()),
                        adopted: adopted_slots,
                        proof,
                    });
                }
                AdvanceStep::Reopen => return Ok(AdvanceOutcome::Reopen),
                AdvanceStep::Corrupted => {
                    return Err(
                        rejection.unwrap_or_else(|| Error::internal("no slot was rejected"))
                    );
                }
            };
        }
    }
}
