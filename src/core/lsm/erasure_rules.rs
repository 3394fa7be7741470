//! The effect of entries on the record of erasures, and the steps that a deadline makes due.

use super::erasure::{Erasure, ErasureMark, ErasureStep, Round};
use super::segment::Segment;
use super::state::State;
use crate::types::{Timestamp, WalSeq};

/// The work that a deadline makes due in a namespace.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DueErasure {
    /// No work.
    Nothing,
    /// A new round.
    Round,
    /// The cut of the last round.
    Cut,
}

/// The time by which deleted and replaced values are gone, and its division among the steps.
///
/// A value waits a third for its round, a sixth at most for the end of the history, a twelfth for each of these to be noticed, and a
/// sixth for the caches. That leaves a sixth for the work.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Deadline {
    /// The whole time, milliseconds.
    pub total_ms: u64,
}

impl Deadline {
    /// The interval at which each namespace must be looked at, milliseconds.
    pub fn check_interval_ms(self) -> u64 {
        (self.total_ms / 12).max(1)
    }

    /// The age at which caches are emptied, milliseconds.
    pub fn cache_age_ms(self) -> u64 {
        self.total_ms / 6
    }

    /// Decides the next step. A round waits for the cut of the one before, which it would otherwise put off.
    pub fn due(self, state: &State, now: Timestamp, history_ms: u64) -> DueErasure {
        let has_passed = |since: Timestamp, ms: u64| now.0.saturating_sub_unsigned(ms) >= since.0;
        let last = state
            .erasure
            .and_then(|erasure| Some((erasure, erasure.round?)));
        match last {
            None if has_passed(state.created_at, self.total_ms / 3) => DueErasure::Round,
            Some((erasure, round)) if erasure.cut_round().is_none() => {
                match has_passed(round.sealed_at, history_ms) {
                    true => DueErasure::Cut,
                    false => DueErasure::Nothing,
                }
            }
            Some((erasure, round))
                if erasure.changed_seq > round.covered_seq
                    && has_passed(round.began_at, self.total_ms / 3) =>
            {
                DueErasure::Round
            }
            _ => DueErasure::Nothing,
        }
    }
}

impl State {
    /// The earliest state that erasure has left readable; 0 if it has ended no history.
    pub fn history_seq(&self) -> WalSeq {
        self.erasure
            .map_or(WalSeq(0), |erasure| erasure.history_seq)
    }

    /// The last erasure of chosen documents.
    pub fn erasure_mark(&self) -> Option<ErasureMark> {
        self.erasure?.request
    }

    /// The first block of the log that erasure leaves.
    pub fn first_unerased_block(&self) -> u64 {
        let round = self.erasure.and_then(|erasure| erasure.cut_round());
        round.map_or(0, |round| round.next_block)
    }

    /// Whether a segment's centroids may come from another's vectors: a centroid of one vector is that vector.
    pub fn may_share_centroids(&self, segment: &Segment) -> bool {
        self.erasure.is_none_or(|erasure| {
            let covered_seq = erasure.round.map_or(WalSeq(0), |round| round.covered_seq);
            let last_arrival = erasure.first_seq.max(self.reset_seq());
            segment.id.claim <= last_arrival && covered_seq < last_arrival
        })
    }

    /// Whether the last entry closed its block.
    pub(super) fn is_sealed(&self) -> bool {
        let round = self.erasure.and_then(|erasure| erasure.round);
        round.is_some_and(|round| round.sealed_seq == self.seq)
    }

    pub(super) fn apply_erasure(&mut self, step: ErasureStep) {
        let (seq, next_block) = (self.seq, self.blocks.last().map_or(0, |b| b.number + 1));
        let erasure = self.erasure.get_or_insert(Erasure {
            first_seq: seq,
            changed_seq: seq,
            deleted_seq: seq,
            history_seq: WalSeq(0),
            round: None,
            request: None,
        });
        match step {
            ErasureStep::Begin => {}
            ErasureStep::Mark { at } => {
                // If the request dies now, the deadline completes it.
                (erasure.history_seq, erasure.changed_seq) = (seq, seq);
                erasure.request = Some(ErasureMark { seq, at });
            }
            ErasureStep::Seal {
                covered_seq,
                began_at,
            } => {
                erasure.round = Some(Round {
                    covered_seq,
                    began_at,
                    sealed_seq: seq,
                    sealed_at: self.written_at,
                    next_block,
                });
            }
            ErasureStep::Cut => {
                let sealed_seq = erasure.round.map_or(WalSeq(0), |round| round.sealed_seq);
                erasure.history_seq = erasure.history_seq.max(sealed_seq);
            }
        }
    }

    /// Notes that the entries up to `seq` hold a change.
    pub(super) fn note_change(&mut self, seq: WalSeq, has_deletions: bool) {
        if let Some(erasure) = &mut self.erasure {
            erasure.changed_seq = erasure.changed_seq.max(seq);
            if has_deletions {
                erasure.deleted_seq = erasure.deleted_seq.max(seq);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::lsm::Entry;
    use crate::lsm::entry::Id16;
    use crate::lsm::tests::{claimed, step};

    #[test]
    fn deadline_asks_for_a_round_then_its_cut_and_again_only_after_a_change() {
        let deadline = Deadline { total_ms: 600 };
        let mut state = claimed();
        let start = state.created_at.0.max(state.written_at.0);
        let due = |state: &State, ms| deadline.due(state, Timestamp(start + ms), 100);
        let erase = |state: &mut State, erasure| step(state, &Entry::Erase { step: erasure });
        assert_eq!(due(&state, 200), DueErasure::Round);
        erase(&mut state, ErasureStep::Begin);
        let (covered_seq, began_at) = (state.seq, Timestamp(start + 200));
        let block = state.next_slot().block;
        erase(
            &mut state,
            ErasureStep::Seal {
                covered_seq,
                began_at,
            },
        );
        assert_eq!(
            (state.next_slot().block, state.next_slot().idx),
            (block + 1, 0)
        );
        assert_eq!(state.first_unerased_block(), 0);
        assert_eq!(due(&state, 100_000), DueErasure::Cut);
        erase(&mut state, ErasureStep::Cut);
        assert_eq!(state.first_unerased_block(), block + 1);
        assert_eq!(due(&state, 100_000), DueErasure::Nothing);
        let (batch, schema) = (Id16(1), state.schema.clone());
        step(&mut state, &Entry::Schema { batch, schema });
        assert_eq!(due(&state, 399), DueErasure::Nothing);
        assert_eq!(due(&state, 400), DueErasure::Round);
    }
}
