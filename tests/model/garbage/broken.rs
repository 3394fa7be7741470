//! The state machine with one of its rules broken. Unbroken it is `State::apply` and nothing else.

use std::sync::Arc;

use elacsym_core::error::Result;
use elacsym_core::lsm::entry::{ClaimKind, Id16};
use elacsym_core::lsm::state::PinState;
use elacsym_core::lsm::{ApplyOutcome, Entry, MergeInput, Segment, SegmentId, SlotHeader, State};
use elacsym_core::types::WalSeq;

use super::scenario::Mutation;

pub fn apply(
    state: &mut State,
    header: &SlotHeader,
    entry: &Entry,
    mutation: Option<Mutation>,
) -> Result<ApplyOutcome> {
    let forced = match (mutation, entry) {
        (Some(Mutation::StaleGeneration), Entry::Compact { claim, .. }) => {
            state.merging.contains_key(claim)
        }
        (Some(Mutation::InputClaimedTwice), Entry::Compact { claim, .. }) => {
            state.claims.contains_key(claim)
        }
        _ => false,
    };
    match (mutation, entry) {
        (Some(Mutation::DeadClaimRevived), Entry::Flush { claim, .. }) => {
            revive(state, header, entry, (*claim, ClaimKind::Flush), Vec::new())
        }
        (Some(Mutation::DeadClaimRevived), Entry::Compact { claim, inputs, .. }) => {
            let inputs = inputs.iter().map(|input| input.segment).collect();
            revive(state, header, entry, (*claim, ClaimKind::Compact), inputs)
        }
        (Some(Mutation::InputClaimedTwice), Entry::Claim { inputs, .. })
            if inputs.iter().any(|id| state.is_merging(*id)) =>
        {
            // Use a kind with no rules about inputs: the real rules allow each segment in only one merge.
            pass(state, header)?;
            state.claims.insert(header.seq, ClaimKind::Write);
            Ok(ApplyOutcome::Effective)
        }
        (
            _,
            Entry::Compact {
                claim,
                inputs,
                outputs,
            },
        ) if forced => {
            pass(state, header)?;
            force(state, *claim, inputs, outputs);
            Ok(ApplyOutcome::Effective)
        }
        (Some(Mutation::RetainedAgain), Entry::Truncate { retained, .. }) => {
            pass(state, header)?;
            state.retained = retained.iter().copied().collect();
            Ok(ApplyOutcome::Effective)
        }
        (Some(Mutation::PinOfTheGone), Entry::Pin { id, at, owner }) => {
            pass(state, header)?;
            let (at, owner) = (*at, owner.clone());
            state.pins.insert(*id, PinState { at, owner });
            Ok(ApplyOutcome::Effective)
        }
        _ => state.apply(header, entry),
    }
}

/// Consumes a slot with no effect.
fn pass(state: &mut State, header: &SlotHeader) -> Result<ApplyOutcome> {
    let nobody = Entry::Unpin {
        id: Id16(u128::MAX),
    };
    state.apply(header, &nobody)
}

/// Applies an otherwise valid commit as if its claim were still active.
fn revive(
    state: &mut State,
    header: &SlotHeader,
    entry: &Entry,
    (claim, kind): (WalSeq, ClaimKind),
    inputs: Vec<SegmentId>,
) -> Result<ApplyOutcome> {
    let free = |id: &SegmentId| state.segment(*id).is_some() && !state.is_merging(*id);
    if state.claims.contains_key(&claim) || !inputs.iter().all(free) {
        return state.apply(header, entry);
    }
    let mut trial = state.clone();
    trial.claims.insert(claim, kind);
    if kind == ClaimKind::Compact {
        trial.merging.insert(claim, inputs);
    }
    match trial.apply(header, entry)? {
        ApplyOutcome::Effective => {
            *state = trial;
            Ok(ApplyOutcome::Effective)
        }
        ApplyOutcome::NoOp(_) => state.apply(header, entry),
    }
}

/// Replaces inputs with outputs, regardless of the inputs' state.
fn force(state: &mut State, claim: WalSeq, inputs: &[MergeInput], outputs: &[Segment]) {
    let taken = |id: SegmentId| inputs.iter().any(|input| input.segment == id);
    state.segments.retain(|segment| !taken(segment.id));
    state.segments.extend(outputs.iter().cloned().map(Arc::new));
    state.segments.sort_unstable_by_key(|segment| segment.id);
    state.claims.remove(&claim);
    state.merging.remove(&claim);
    // The other claim on these inputs stays active, as a kind with no rules about them.
    let others = state.merging.iter();
    let others = others.filter(|(_, ids)| ids.iter().any(|id| taken(*id)));
    let others: Vec<WalSeq> = others.map(|(other, _)| *other).collect();
    for other in others {
        state.merging.remove(&other);
        state.claims.insert(other, ClaimKind::Write);
    }
}
