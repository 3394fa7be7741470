//! Cold open: from a hint or a manifest, then the log, then one anchor over everything that was read.

use std::sync::Arc;

use futures::future::try_join;
use futures::stream::{self, StreamExt, TryStreamExt};

use super::log::Log;
use super::node::NodeState;
use super::slot_copies::{SlotCopies, TailSlot};
use crate::boxed;
use crate::error::{Error, Fact, Result};
use crate::format::{Slot, path};
use crate::lsm::state::Lifecycle;
use crate::lsm::{Anchor, ApplyOutcome, Entry, Rotation, State};
use crate::manifest::{self, LoadOptions, Origin};
use crate::types::{SlotName, WalSeq};
use crate::wal::{AdvanceOutcome, Wal};

/// Slots read at once: each further wave delays the first query.
const SLOTS_IN_FLIGHT: usize = 128;
/// Attempts to open a log that is concurrently truncated or does not match the base state.
const OPEN_ATTEMPTS_MAX: u32 = 8;
/// Sentinel for replaying to the end of the log.
const END_OF_LOG: WalSeq = WalSeq(u64::MAX);

/// Opens a log at its newest state. `hinted_state` is the state from the advisory hint, trusted only as far as the anchor proves it.
///
/// Falls back to a copy or an older manifest if one is corrupt or twice fails to match the log. Errors: `Unavailable`;
/// `Corrupted` naming the object. Cancel safe: nothing changes.
#[boxed]
pub(crate) async fn open_log(
    shared: &Arc<NodeState>,
    wal: &Wal,
    hinted_state: Option<State>,
) -> Result<Log> {
    let (mut hinted_state, mut options) = (hinted_state, LoadOptions::ANY);
    // The first manifest corruption, and the last manifest that did not match the log.
    let (mut damage, mut mismatched_seq): (Option<Error>, Option<WalSeq>) = (None, None);
    for _ in 0..OPEN_ATTEMPTS_MAX {
        if let Some(state) = hinted_state.take() {
            if let OpenOutcome::Opened(log) = open_from(wal, state, END_OF_LOG).await? {
                return Ok(log);
            }
            continue;
        }
        let loaded_manifest = manifest::load_newest(wal.bucket(), wal.id(), options).await?;
        for error in loaded_manifest.damaged {
            shared.report_damage(&error);
            damage.get_or_insert(error);
        }
        let (state, origin) = match (loaded_manifest.states, damage.take()) {
            (Some((state, origin)), earlier_damage) => {
                damage = earlier_damage;
                (state, Some(origin))
            }
            (None, Some(damage)) => return Err(damage),
            (None, None) => (State::initial(Rotation::default()), None),
        };
        let seq = state.seq;
        let slot = match open_from(wal, state, END_OF_LOG).await? {
            OpenOutcome::Opened(log) => return Ok(log),
            OpenOutcome::Mismatch(slot) => slot,
        };
        match origin {
            None => {}
            Some(Origin::Head) => options.head = false,
            // A truncation would have left newer manifests, so this manifest or the log is wrong.
            Some(Origin::Manifest) if mismatched_seq == Some(seq) => {
                let error = mismatch_error(wal, seq, slot);
                shared.report_damage(&error);
                damage.get_or_insert(error);
                options.below = Some(seq);
            }
            Some(Origin::Manifest) => mismatched_seq = Some(seq),
        }
    }
    Err(damage.unwrap_or_else(|| {
        Error::unavailable(format!(
            "namespace {} was truncated {OPEN_ATTEMPTS_MAX} times while it was being opened",
            wal.id()
        ))
    }))
}

/// A log at a historical state.
pub(crate) struct HistoricalLog {
    pub(crate) log: Log,
    /// Whether replay began at the first slot. If so, the caller must then check that the log was never truncated.
    pub(crate) is_replayed_from_start: bool,
}

/// Opens a log at a historical state. Returns `None` if that state is no longer retained.
///
/// Errors: as `open_log`. Cancel safe: nothing changes.
pub(crate) async fn open_log_at(
    shared: &Arc<NodeState>,
    wal: &Wal,
    seq: WalSeq,
) -> Result<Option<HistoricalLog>> {
    let options = LoadOptions {
        below: Some(seq.next()),
        head: true,
    };
    let loaded_manifest = manifest::load_newest(wal.bucket(), wal.id(), options).await?;
    for error in &loaded_manifest.damaged {
        shared.report_damage(error);
    }
    let is_replayed_from_start = loaded_manifest.states.is_none();
    let base = match loaded_manifest.states {
        Some((state, _)) => state,
        None => State::initial(Rotation::default()),
    };
    Ok(match open_from(wal, base, seq).await? {
        OpenOutcome::Opened(log) if log.state.seq == seq => Some(HistoricalLog {
            log,
            is_replayed_from_start,
        }),
        OpenOutcome::Opened(_) | OpenOutcome::Mismatch(_) => None,
    })
}

/// The outcome of opening a log from a base state.
enum OpenOutcome {
    Opened(Log),
    /// The log was truncated concurrently, a hint was stale, or this slot does not match the state.
    Mismatch(SlotName),
}

fn mismatch_error(wal: &Wal, seq: WalSeq, slot: SlotName) -> Error {
    let (manifest, slot) = (path::manifest(wal.id(), seq), path::slot(wal.id(), slot));
    Error::corrupted(format!(
        "object `{manifest}` does not match the log: slot `{slot}` is missing or differs"
    ))
    .with_fact(Fact::Object(manifest))
    .with_fact(Fact::Slot(slot))
}

async fn open_from(wal: &Wal, base: State, until_seq: WalSeq) -> Result<OpenOutcome> {
    let (mut log, tail_anchor) = match load_tail(wal, base, None).await? {
        TailLoad::Loaded(log, tail_anchor) => (*log, tail_anchor),
        TailLoad::MissingSlot(slot) => return Ok(OpenOutcome::Mismatch(slot)),
    };
    // A reaped state is final, and its slots may be gone.
    if log.state.life == Lifecycle::Reaped {
        return Ok(OpenOutcome::Opened(log));
    }
    let next_slot = log.state.next_slot();
    let advance_outcome = wal.advance_until((*log.state).clone(), until_seq);
    let (advance_outcome, is_anchored) = try_join(advance_outcome, tail_anchor.holds(wal)).await?;
    let (state, adopted_slots, proof) = match advance_outcome {
        AdvanceOutcome::Current {
            state,
            adopted: adopted_slots,
            proof,
        } if is_anchored => (state, adopted_slots, proof),
        _ => {
            return Ok(OpenOutcome::Mismatch(anchor_slot(
                tail_anchor.oldest_anchor,
                next_slot,
            )));
        }
    };
    if state.seq == WalSeq(0) {
        let slot = path::slot(wal.id(), state.next_slot());
        return Err(Error::corrupted(format!(
            "namespace {} has no log: expected at least slot `{slot}`",
            wal.id(),
        ))
        .with_fact(Fact::Object(slot)));
    }
    log.adopt(Arc::from(state), &adopted_slots)?;
    log.proof = proof;
    Ok(OpenOutcome::Opened(log))
}

/// The outcome of loading a state's tail.
pub(crate) enum TailLoad {
    /// The log, not yet proven current. It is valid only if the tail's anchor holds.
    Loaded(Box<Log>, TailAnchor),
    /// This slot of the tail no longer exists.
    MissingSlot(SlotName),
}

/// The anchor of the slots that a tail was loaded from.
pub(crate) struct TailAnchor {
    oldest_anchor: Anchor,
    /// Whether any slot came from the store.
    has_slots: bool,
}

impl TailAnchor {
    /// Whether the slots belong to the log. Checks the oldest block read, since a head does not cover earlier blocks. Call
    /// it after reading the slots.
    pub(crate) async fn holds(&self, wal: &Wal) -> Result<bool> {
        Ok(!self.has_slots || wal.anchor_holds(self.oldest_anchor).await?)
    }
}

/// Reads the tail of a state. Only a state that this process has verified may use `copies`.
///
/// Errors: `Unavailable`; `Corrupted` naming the slot. Cancel safe.
pub(crate) async fn load_tail(
    wal: &Wal,
    base: State,
    copies: Option<SlotCopies<'_>>,
) -> Result<TailLoad> {
    let oldest_anchor = base.tail_anchor();
    let tail_slots = match base.life {
        Lifecycle::Reaped => Vec::new(),
        _ => match read_tail_slots(wal, &base, copies).await? {
            TailSlots::All(slots) => slots,
            TailSlots::MissingSlot(slot) => return Ok(TailLoad::MissingSlot(slot)),
        },
    };
    let has_slots = tail_slots.iter().any(|tail_slot| !tail_slot.is_copy);
    let slots: Vec<(Slot, ApplyOutcome)> = (tail_slots.into_iter())
        .map(|tail_slot| tail_slot.slot)
        // Only writes have rows, and a correct writer never appends one that has no effect.
        .filter(|slot| matches!(slot.entry, Entry::Write(_)))
        .map(|slot| (slot, ApplyOutcome::Effective))
        .collect();
    let state = Arc::new(base);
    let mut log = Log::flushed(Arc::clone(&state));
    if let Err(error) = log.adopt(state, &slots) {
        // Behind a truncation, a void slot may hold rows of another schema.
        return if wal.anchor_holds(oldest_anchor).await? {
            Err(error)
        } else {
            Ok(TailLoad::MissingSlot(anchor_slot(
                oldest_anchor,
                log.state.next_slot(),
            )))
        };
    }
    Ok(TailLoad::Loaded(
        Box::new(log),
        TailAnchor {
            oldest_anchor,
            has_slots,
        },
    ))
}

/// The slot of an anchor, or `next_slot` if it has none.
fn anchor_slot(anchor: Anchor, next_slot: SlotName) -> SlotName {
    match anchor {
        Anchor::Head { slot, .. } => slot,
        Anchor::NoManifest => next_slot,
    }
}

/// The tail slots that a state covers.
enum TailSlots {
    All(Vec<TailSlot>),
    /// This slot is missing.
    MissingSlot(SlotName),
}

/// Reads the tail slots that the state already covers.
async fn read_tail_slots(
    wal: &Wal,
    base: &State,
    copies: Option<SlotCopies<'_>>,
) -> Result<TailSlots> {
    let batches: Vec<_> = base.unflushed_batches().collect();
    let slot_reads: Vec<std::result::Result<TailSlot, SlotName>> = stream::iter(batches)
        .map(|(seq, batch)| async move {
            // State invariants guarantee a slot for each seq.
            let Some(name) = base.slot_of(seq) else {
                return Ok::<_, Error>(Err(base.next_slot()));
            };
            let tail_slot = match copies.zip(batch) {
                Some((copies, batch)) => copies.read(wal, name, batch).await?,
                None => wal.read_slot(name).await?.map(|slot| TailSlot {
                    slot,
                    is_copy: false,
                }),
            };
            Ok(tail_slot.ok_or(name))
        })
        .buffered(SLOTS_IN_FLIGHT)
        .try_collect()
        .await?;
    Ok(match slot_reads.into_iter().collect() {
        Ok(slots) => TailSlots::All(slots),
        Err(slot) => TailSlots::MissingSlot(slot),
    })
}
