//! Catching up with the log: drives `lsm::Advance` against the bucket.

use std::collections::BTreeMap;

use futures::future::join_all;

use super::{Proof, ReadSlot, Wal};
use crate::error::{Error, Fact, Result};
use crate::format::{Slot, path};
use crate::lsm::{Advance, AdvanceEvent, AdvanceStep, ApplyOutcome, Rotation, State};
use crate::store::StoreKind;
use crate::types::{NamespaceId, SlotName, WalSeq};

/// Slots after which a remote log is read in growing windows. One at a time, a reader might never catch up with a busy writer.
const READ_AHEAD_AFTER_SLOTS: usize = 3;
const READ_AHEAD_SLOTS_MAX: u64 = 64;
/// The first two windows of a log that is being opened, after its first slot. A query waits for them: most quiet logs end within the
/// first, and the second covers a tail that awaits no flush.
const OPENING_WINDOWS: [usize; 2] = [3, 32];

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
    /// applied, one for the first missing slot, and one for the anchor unless the proof is fresh by the store's clock. Reading
    /// ahead adds up to twice as many that find nothing, or a first window; in a local directory, one listing.
    ///
    /// Errors: `Unavailable`; `Corrupted` naming a slot that is corrupt, or missing before one that was read. Cancel safe: nothing changes.
    pub async fn advance(&self, state: State, proof: Proof) -> Result<AdvanceOutcome> {
        self.run(state, WalSeq(u64::MAX), proof).await
    }

    /// Like `advance`, but stops at slot `until_seq`.
    pub async fn advance_until(&self, state: State, until_seq: WalSeq) -> Result<AdvanceOutcome> {
        self.run(state, until_seq, Proof::default()).await
    }

    /// Returns a slot from `read_ahead`, or reads `n_slots` from it on at once. Those past the early end of a block are just
    /// missing.
    async fn read_with_next(
        &self,
        slot: SlotName,
        n_slots: u32,
        rotation: Rotation,
        read_ahead: &mut BTreeMap<SlotName, Result<ReadSlot>>,
    ) -> Result<ReadSlot> {
        if n_slots > 1 && !read_ahead.contains_key(&slot) {
            let next = |slot: &SlotName| slot_after(*slot, rotation);
            let names = std::iter::successors(Some(slot), next).take(n_slots as usize);
            let slots = join_all(names.clone().map(|name| self.find_slot(name))).await;
            *read_ahead = names.zip(slots).collect();
        }
        match read_ahead.remove(&slot) {
            Some(outcome) => outcome,
            None => self.find_slot(slot).await,
        }
    }

    /// Whether a slot after a missing one is known to exist. Only a local directory is asked, where that is no round trip.
    async fn has_later_slot(
        &self,
        slot: SlotName,
        read_ahead: &BTreeMap<SlotName, Result<ReadSlot>>,
    ) -> Result<bool> {
        if self.bucket.kind() == StoreKind::Local {
            return self.lists_later_slot(slot).await;
        }
        let mut later_reads = read_ahead.range(slot..);
        Ok(later_reads.any(|(_, read)| matches!(read, Ok(ReadSlot::Found(..)))))
    }

    async fn lists_later_slot(&self, slot: SlotName) -> Result<bool> {
        let prefix = path::wal_prefix(self.id);
        let key = path::slot(self.id, slot);
        let later_slots = self.bucket.list(&prefix, Some(&key), Some(1)).await?;
        Ok(!later_slots.is_empty())
    }

    /// Returns the slot after `state` if that is missing although later slots exist. Costs one LIST if none do.
    ///
    /// Errors: `Unavailable`. Cancel safe: nothing changes.
    pub(crate) async fn find_gap(&self, state: &State) -> Result<Option<SlotName>> {
        let next_slot = state.next_slot();
        let key = path::slot(self.id, next_slot);
        // Slots are created in order, so one that is missing after a later one was seen has been removed.
        let is_gap = self.lists_later_slot(next_slot).await?
            && self.bucket.get_range(&key, 0..1).await?.is_missing()
            && self.anchor_holds(state.anchor()).await?;
        Ok(is_gap.then_some(next_slot))
    }

    async fn run(
        &self,
        state: State,
        until_seq: WalSeq,
        mut proof: Proof,
    ) -> Result<AdvanceOutcome> {
        let (mut advance, mut step) = Advance::begin_until(state, until_seq);
        let mut adopted_slots = Vec::new();
        let mut missing_date = None;
        let mut rejection = None;
        let mut read_ahead = BTreeMap::new();
        let is_opening = proof == Proof::default();
        let n_single_slots = if is_opening {
            1
        } else {
            READ_AHEAD_AFTER_SLOTS
        };
        let window = |advance: &Advance, n_adopted: usize| {
            if self.bucket.kind() != StoreKind::Http || n_adopted < n_single_slots {
                return 1;
            }
            let [first_window, second_window] = OPENING_WINDOWS;
            let n_slots = if !is_opening {
                2 * n_adopted
            } else if n_adopted <= first_window {
                first_window
            } else {
                second_window.max(2 * n_adopted)
            };
            (until_seq.0 - advance.tentative().seq.0)
                .min(n_slots as u64)
                .min(READ_AHEAD_SLOTS_MAX) as u32
        };
        loop {
            step = match step {
                AdvanceStep::ReadSlot { slot } => {
                    let rotation = advance.tentative().rotation;
                    let n_slots = window(&advance, adopted_slots.len());
                    let mut read = self
                        .read_with_next(slot, n_slots, rotation, &mut read_ahead)
                        .await?;
                    let has_later_slot = matches!(read, ReadSlot::Missing { .. })
                        && self.has_later_slot(slot, &read_ahead).await?;
                    if has_later_slot {
                        // A writer may have created both between the two reads.
                        read = self.find_slot(slot).await?;
                    }
                    match read {
                        ReadSlot::Found(slot, _) => {
                            match advance.found(&slot.header, &slot.entry) {
                                Ok((applied, next)) => {
                                    adopted_slots.push((*slot, applied));
                                    next
                                }
                                Err(error) => {
                                    let key = path::slot(self.id, slot.header.slot);
                                    rejection = Some(error.with_fact(Fact::Object(key)));
                                    advance.step(AdvanceEvent::Rejected)
                                }
                            }
                        }
                        // Even a fresh proof says nothing about what the slot held.
                        ReadSlot::Erased => advance.step(AdvanceEvent::AnchorBroken),
                        // Slots are created in order, so this one was removed. The anchor tells whether a truncation did that.
                        ReadSlot::Missing { .. } if has_later_slot => {
                            rejection = Some(gap_error(self.id, slot));
                            advance.step(AdvanceEvent::Rejected)
                        }
                        ReadSlot::Missing { store_date } => {
                            missing_date = store_date;
                            // In a window, earlier slots may have been read after this one, so its date proves nothing about them.
                            let was_read_last = adopted_slots.len() < n_single_slots
                                || self.bucket.kind() != StoreKind::Http;
                            let is_fresh = was_read_last && self.is_fresh(proof, store_date);
                            advance.step(AdvanceEvent::Missing { fresh: is_fresh })
                        }
                    }
                }
                AdvanceStep::CheckAnchor(anchor) => {
                    if self.anchor_holds(anchor).await? {
                        proof.renew(self.plausible(missing_date));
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

/// The slot that follows another, unless its size ends the block early.
fn slot_after(slot: SlotName, rotation: Rotation) -> Option<SlotName> {
    let idx = slot.idx.saturating_add(1);
    if idx < rotation.slots_max {
        return Some(SlotName { idx, ..slot });
    }
    let block = slot.block.checked_add(1)?;
    Some(SlotName { block, idx: 0 })
}

/// The error for a slot that is missing from the middle of a log.
pub(crate) fn gap_error(id: NamespaceId, slot: SlotName) -> Error {
    let key = path::slot(id, slot);
    Error::corrupted(format!(
        "object `{key}` is missing, but later slots exist: restore it from a copy of the bucket, or see docs/recovery.md"
    ))
    .with_fact(Fact::Object(key))
    .with_fact(Fact::Expected("a slot".into()))
    .with_fact(Fact::Found("none".into()))
}
