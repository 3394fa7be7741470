//! The files of past states that no manifest lists. Manifests are thinned out, and a node that dies after a commit writes none. Only
//! the log tells such files from the output of a job that failed.

use std::collections::{BTreeMap, BTreeSet};

use crate::error::Result;
use crate::format::path;
use crate::lsm::truncate::HistoryWindow;
use crate::lsm::{Entry, Rotation, State};
use crate::manifest;
use crate::namespace::Namespace;
use crate::types::{Timestamp, WalSeq};
use crate::wal::AdvanceOutcome;

/// Slots held in memory at once.
const SLOTS_PER_STEP: u64 = 64;
/// Slots read in one pass. Beyond them, the output of failed jobs also stays as long as the history, which may have millions of slots.
const SLOTS_PER_PASS_MAX: u64 = 4_096;

/// Removes from `orphans` every object of a state within `retention.history`. `manifests` are newest first, and reference no orphan.
///
/// Reads the log only between two manifests where the claim of an orphan was active. Errors: `Unavailable`; `Corrupted`.
pub(super) async fn exclude_replayed(
    namespace: &Namespace,
    newest_state: &State,
    manifests: &[(WalSeq, Timestamp)],
    window: HistoryWindow,
    orphans: &mut BTreeMap<String, u64>,
) -> Result<()> {
    let id = namespace.id();
    let mut claims: BTreeSet<WalSeq> = orphans
        .keys()
        .filter_map(|key| path::claim_of(id, key))
        .collect();
    if window.length_ms == 0 || claims.is_empty() {
        return Ok(());
    }
    let mut bounds = manifests.to_vec();
    if bounds
        .first()
        .is_none_or(|(seq, _)| *seq < newest_state.seq)
    {
        bounds.insert(0, (newest_state.seq, newest_state.written_at));
    }
    let mut n_slots = 0;
    for index in (0..window.n_young(&bounds)).rev() {
        let end = bounds[index].0;
        if claims.first().is_none_or(|claim| *claim >= end) {
            continue;
        }
        let Some(state) = start_of_replay(namespace, &bounds[index + 1..]).await? else {
            continue;
        };
        // A restore brings back the files of claims that have long ended.
        if newest_state.reset_seq() <= state.seq {
            claims.retain(|claim| *claim > state.seq || state.claims.contains_key(claim));
        }
        if claims.first().is_none_or(|claim| *claim >= end) {
            continue;
        }
        n_slots += end.0.saturating_sub(state.seq.0);
        if n_slots > SLOTS_PER_PASS_MAX {
            orphans.retain(|key, _| {
                path::claim_of(id, key).is_none_or(|claim| !claims.contains(&claim))
            });
            break;
        }
        exclude_until(namespace, state, end, orphans).await?;
    }
    Ok(())
}

/// The state from which readers replay what follows these manifests; `None` if they cannot, as from a snapshot before the history.
async fn start_of_replay(
    namespace: &Namespace,
    manifests: &[(WalSeq, Timestamp)],
) -> Result<Option<State>> {
    let newest_view = namespace.view();
    let floor = newest_view.state.floor;
    // A manifest may have been thinned out since it was listed.
    for (seq, _) in manifests {
        if let Some(state) =
            manifest::load_at(&*namespace.shared.bucket, namespace.id(), *seq).await?
        {
            return Ok((state.next_slot().block >= floor).then_some(state));
        }
    }
    let has_first_slot = floor == 0 && newest_view.state.parent.is_none();
    Ok(has_first_slot.then(|| State::initial(Rotation::default())))
}

async fn exclude_until(
    namespace: &Namespace,
    mut state: State,
    end: WalSeq,
    orphans: &mut BTreeMap<String, u64>,
) -> Result<()> {
    while state.seq < end {
        let until = end.min(WalSeq(state.seq.0 + SLOTS_PER_STEP));
        let slots = match namespace.wal.advance_until(state.clone(), until).await? {
            AdvanceOutcome::Current { adopted, .. } if !adopted.is_empty() => adopted,
            _ => break,
        };
        for (slot, _) in slots {
            state.apply(&slot.header, &slot.entry)?;
            if !matches!(&slot.entry, Entry::Write(write) if write.load.is_none()) {
                state
                    .objects()
                    .for_each(|object| _ = orphans.remove(&object.path));
            }
        }
    }
    Ok(())
}
