//! State invariants, checked after every apply and every load.

use super::entry::ClaimKind;
use super::segment::{Segment, SegmentId};
use super::state::{Block, Lifecycle, State};
use crate::types::AttrId;

/// A named invariant of a state.
struct Rule {
    name: &'static str,
    holds: fn(&State) -> bool,
}

/// A named invariant of a state transition.
struct StepRule {
    name: &'static str,
    holds: fn(&State, &State) -> bool,
}

const RULES: &[Rule] = &[
    Rule {
        name: "flushed_seq does not pass seq",
        holds: |state| state.flushed_seq <= state.seq,
    },
    Rule {
        name: "a block table exists exactly when a slot does",
        holds: |state| state.blocks.is_empty() == (state.seq.0 == 0),
    },
    Rule {
        name: "blocks are dense in number and sequence, and end at seq",
        holds: |state| {
            let is_dense = state.blocks.windows(2).all(|pair| {
                pair[0].number.checked_add(1) == Some(pair[1].number)
                    && block_end(&pair[0]) == Some(pair[1].first_seq.0)
            });
            let end = state
                .blocks
                .last()
                .is_none_or(|block| block_end(block) == state.seq.0.checked_add(1));
            is_dense && end && state.blocks.iter().all(|block| block.slots > 0)
        },
    },
    Rule {
        name: "the block table covers the tail",
        holds: |state| {
            state
                .blocks
                .first()
                .is_none_or(|block| block.first_seq <= state.flushed_seq.next())
        },
    },
    Rule {
        name: "no block of the table lies below the floor",
        holds: |state| {
            state
                .blocks
                .first()
                .is_none_or(|block| block.number >= state.floor)
        },
    },
    Rule {
        name: "segments are in order, non-empty, from earlier claims, with no more deletions than rows",
        holds: |state| {
            let is_ascending = state
                .segments
                .windows(2)
                .all(|pair| pair[0].id < pair[1].id);
            is_ascending
                && state.segments.iter().all(|segment| {
                    segment.id.claim <= state.seq
                        && segment.rows > 0
                        && segment.deletions.rows <= segment.rows
                })
        },
    },
    Rule {
        name: "unindexed attributes of a segment are in order",
        holds: |state| {
            let is_ascending = |attrs: &[AttrId]| attrs.windows(2).all(|pair| pair[0] < pair[1]);
            let mut segments = state.segments.iter();
            segments.all(|segment| is_ascending(&segment.unindexed))
        },
    },
    Rule {
        name: "vector indexes cover no more rows than a segment has",
        holds: |state| {
            let mut segments = state.segments.iter();
            segments.all(|segment| segment.has_consistent_vector_indexes())
        },
    },
    Rule {
        name: "merge claims name disjoint sets of live segments",
        holds: |state| {
            let compaction_claims = state
                .claims
                .iter()
                .filter(|(_, kind)| **kind == ClaimKind::Compact);
            let mut inputs: Vec<SegmentId> = state.merging.values().flatten().copied().collect();
            let n_inputs = inputs.len();
            inputs.sort_unstable();
            inputs.dedup();
            compaction_claims
                .map(|(claim, _)| claim)
                .eq(state.merging.keys())
                && inputs.len() == n_inputs
                && inputs.iter().all(|id| state.segment(*id).is_some())
        },
    },
    Rule {
        name: "claims and pins refer to applied sequences",
        holds: |state| {
            state.claims.keys().all(|claim| *claim <= state.seq)
                && state.pins.values().all(|pin| pin.at < state.seq)
                && state
                    .snapshots
                    .values()
                    .all(|snapshot| snapshot.manifest <= state.seq)
        },
    },
];

const STEP_RULES: &[StepRule] = &[
    StepRule {
        name: "released manifests are not retained again",
        holds: |before, after| {
            let newest_retained_seq = before.retained.last();
            let mut added_seqs = after.retained.difference(&before.retained);
            added_seqs.all(|seq| {
                newest_retained_seq.is_none_or(|newest_retained_seq| seq > newest_retained_seq)
            })
        },
    },
    StepRule {
        name: "seq rises by one",
        holds: |before, after| {
            after.seq == before.seq.next() || (before.seq.0 == 0 && after.reset_at.is_some())
        },
    },
    StepRule {
        name: "flushed_seq and floor never fall",
        holds: |before, after| {
            after.flushed_seq >= before.flushed_seq && after.floor >= before.floor
        },
    },
    StepRule {
        name: "a reaped namespace stays reaped",
        holds: |before, after| before.life != Lifecycle::Reaped || after.life == Lifecycle::Reaped,
    },
    StepRule {
        name: "the restoring name record never decreases",
        holds: |before, after| after.restored_by() >= before.restored_by(),
    },
    StepRule {
        name: "a surviving segment keeps its rows and deletions",
        holds: |before, after| {
            before.segments.iter().all(|old| {
                after.segment(old.id).is_none_or(|new| {
                    let rows = |segment: &Segment| (segment.rows, segment.logical_bytes);
                    new.parquet == old.parquet
                        && rows(new) == rows(old)
                        && new.deletions.generation >= old.deletions.generation
                        && new.deletions.rows >= old.deletions.rows
                })
            })
        },
    },
    StepRule {
        name: "only a flush or a load changes the live row count, and neither removes a segment",
        holds: |before, after| {
            let live_total = |state: &State| {
                let rows = state.segments.iter().map(|segment| segment.live_rows());
                rows.fold(0_u64, u64::saturating_add)
            };
            match (after.flushed_seq, after.loaded_at) == (before.flushed_seq, before.loaded_at) {
                _ if after.reset_at != before.reset_at => true,
                true => live_total(after) == live_total(before),
                false => {
                    let mut old = before.segments.iter();
                    old.all(|segment| after.segment(segment.id).is_some())
                }
            }
        },
    },
    StepRule {
        name: "attribute numbers are never reused",
        holds: |before, after| after.schema.next_attr_id >= before.schema.next_attr_id,
    },
];

/// The sequence after a block's last slot; `None` on overflow.
fn block_end(block: &Block) -> Option<u64> {
    block.first_seq.0.checked_add(u64::from(block.slots))
}

/// Checks all state invariants and, if `before` is given, all transition invariants.
///
/// Errors: the name of the first violated invariant.
pub fn check(state: &State, before: Option<&State>) -> Result<(), String> {
    if let Some(rule) = RULES.iter().find(|rule| !(rule.holds)(state)) {
        return Err(format!(
            "state {} violates an invariant: {}",
            state.seq, rule.name
        ));
    }
    let Some(before) = before else { return Ok(()) };
    match STEP_RULES.iter().find(|rule| !(rule.holds)(before, state)) {
        Some(rule) => Err(format!(
            "transition to state {} violates an invariant: {}",
            state.seq, rule.name
        )),
        None => Ok(()),
    }
}

#[cfg(test)]
mod tests;
