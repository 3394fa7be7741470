//! State transitions for merge claims and merge commits.
//!
//! A merge drops exactly the rows in its inputs' *committed* deletions, at the generations named in its commit. Committed
//! deletions cover the log up to `flushed_seq`, and every change increments their generation. So while the generations
//! are unchanged, outputs and inputs have the same live rows: in this state, in every later one, and for a reader at an
//! older `seq` no older than `flushed_seq`. A row deleted only in the tail is kept: a reader at a sequence before the
//! delete, or a pin of this state without its tail, still sees it. If a flush increments a generation, the commit is a
//! no-op and its claim stays active: the same outputs are committed again, with the newly deleted rows in their own
//! deletions.

use std::sync::Arc;

use super::entry::ClaimKind;
use super::segment::{Segment, SegmentId};
use super::state::{ApplyOutcome, State};
use super::types::MergeInput;
use crate::types::WalSeq;

impl State {
    /// Whether the segment is an input of an active merge claim.
    pub fn is_merging(&self, id: SegmentId) -> bool {
        self.merging.values().flatten().any(|input| *input == id)
    }

    /// A segment is in at most one merge: a second claim on it is a no-op.
    pub(super) fn apply_claim(
        &mut self,
        seq: WalSeq,
        kind: ClaimKind,
        inputs: &[SegmentId],
    ) -> ApplyOutcome {
        if kind != ClaimKind::Compact {
            if !inputs.is_empty() {
                return ApplyOutcome::NoOp("only a merge takes segments");
            }
            self.claims.insert(seq, kind);
            return ApplyOutcome::Effective;
        }
        if inputs.is_empty() || !inputs.is_sorted_by(|a, b| a < b) {
            return ApplyOutcome::NoOp("the segments of a merge are not in order");
        }
        if inputs.iter().any(|id| self.segment(*id).is_none()) {
            return ApplyOutcome::NoOp("a segment is not live");
        }
        if inputs.iter().any(|id| self.is_merging(*id)) {
            return ApplyOutcome::NoOp("a segment is being merged");
        }
        self.claims.insert(seq, kind);
        self.merging.insert(seq, inputs.to_vec());
        ApplyOutcome::Effective
    }

    /// Replaces the inputs with the outputs, provided that the inputs are unchanged. Otherwise the claim stays active, so
    /// that the same outputs can be committed again with updated deletions.
    pub(super) fn apply_compact(
        &mut self,
        claim: WalSeq,
        inputs: &[MergeInput],
        outputs: &[Segment],
    ) -> ApplyOutcome {
        if self.claims.get(&claim) != Some(&ClaimKind::Compact) {
            return ApplyOutcome::NoOp("the claim is not active");
        }
        let claimed_inputs = self.merging.get(&claim).into_iter().flatten();
        if !inputs.iter().map(|input| &input.segment).eq(claimed_inputs) {
            return ApplyOutcome::NoOp("the inputs are not those of the claim");
        }
        let is_ascending = outputs.is_sorted_by(|a, b| a.id < b.id);
        if !is_ascending || outputs.iter().any(|output| output.id.claim != claim) {
            return ApplyOutcome::NoOp("the outputs do not belong to the claim");
        }
        let (mut rows_in, mut rows_out) = (0_u64, 0_u64);
        for input in inputs {
            match self.segment(input.segment) {
                Some(live) if live.deletions.generation == input.generation => {
                    rows_in = rows_in.saturating_add(live.live_rows());
                }
                _ => return ApplyOutcome::NoOp("the deletions of an input have changed"),
            }
        }
        for output in outputs {
            if output.rows == 0 || output.deletions.rows > output.rows {
                return ApplyOutcome::NoOp("an output is empty or has more deletions than rows");
            }
            rows_out = rows_out.saturating_add(output.live_rows());
        }
        if rows_in != rows_out {
            return ApplyOutcome::NoOp("the outputs do not have the rows of the inputs");
        }
        let outputs: Vec<Arc<Segment>> = outputs
            .iter()
            .map(|output| Arc::new(self.without_removed_indexes(output)))
            .collect();
        let is_not_input = |id: SegmentId| inputs.iter().all(|input| input.segment != id);
        self.segments.retain(|segment| is_not_input(segment.id));
        self.segments.extend(outputs);
        self.segments.sort_unstable_by_key(|segment| segment.id);
        self.end_claim(claim);
        ApplyOutcome::Effective
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::lsm::tests::{deletion, flush, segment, step};
    use crate::lsm::{BitmapLocation, Deletions, Entry, Rotation};

    fn id(claim: u64, n: u32) -> SegmentId {
        segment(claim, n).id
    }

    fn claim(kind: ClaimKind, inputs: &[SegmentId]) -> Entry {
        Entry::Claim {
            claim: kind,
            inputs: inputs.to_vec(),
        }
    }

    fn inputs(inputs: &[(SegmentId, u32)]) -> Vec<MergeInput> {
        let input = |(segment, generation): &(SegmentId, u32)| MergeInput {
            segment: *segment,
            generation: *generation,
        };
        inputs.iter().map(input).collect()
    }

    fn compact(of: u64, taken: &[(SegmentId, u32)], outputs: &[Segment]) -> Entry {
        Entry::Compact {
            claim: WalSeq(of),
            inputs: inputs(taken),
            outputs: outputs.to_vec(),
        }
    }

    fn of_rows(claim: u64, n: u32, rows: u64) -> Segment {
        Segment {
            rows,
            ..segment(claim, n)
        }
    }

    /// Segments 2/0 (one row deleted), 2/1 and 3/0 with ten rows each; claim 6 merges the first two.
    fn merging() -> State {
        let mut state = State::initial(Rotation::default());
        let init = Entry::Init {
            created_at_ms: 0,
            rotation: None,
        };
        for entry in [
            init,
            claim(ClaimKind::Flush, &[]),
            claim(ClaimKind::Flush, &[]),
            flush(2, 0, vec![segment(2, 0), segment(2, 1)], vec![]),
            flush(3, 2, vec![segment(3, 0)], vec![deletion(2, 0)]),
            claim(ClaimKind::Compact, &[id(2, 0), id(2, 1)]),
            claim(ClaimKind::Flush, &[]),
        ] {
            assert_eq!(
                step(&mut state, &entry),
                ApplyOutcome::Effective,
                "{entry:?}"
            );
        }
        state
    }

    const TAKEN: [(u64, u32, u32); 2] = [(2, 0, 1), (2, 1, 0)];

    fn taken() -> Vec<(SegmentId, u32)> {
        let taken = TAKEN.iter();
        taken
            .map(|(claim, n, gen_of)| (id(*claim, *n), *gen_of))
            .collect()
    }

    #[test]
    fn compaction_replaces_its_inputs_with_its_outputs() {
        let mut state = merging();
        let outputs = [of_rows(6, 0, 12), of_rows(6, 1, 7)];
        let applied = step(&mut state, &compact(6, &taken(), &outputs));
        assert_eq!(applied, ApplyOutcome::Effective);
        let ids: Vec<SegmentId> = state.segments.iter().map(|segment| segment.id).collect();
        assert_eq!(ids, [id(3, 0), id(6, 0), id(6, 1)]);
        assert!(state.merging.is_empty() && !state.claims.contains_key(&WalSeq(6)));
        // A late second commit of the same work.
        let again = step(&mut state, &compact(6, &taken(), &outputs));
        assert_eq!(again, ApplyOutcome::NoOp("the claim is not active"));
    }

    #[test]
    fn compaction_of_fully_deleted_segments_has_no_output() {
        let mut state = merging();
        let all = Deletions {
            generation: 1,
            rows: 10,
            bitmap: BitmapLocation::Empty,
        };
        for at in [0, 1] {
            Arc::make_mut(&mut state.segments[at]).deletions = all.clone();
        }
        let dead = [(id(2, 0), 1), (id(2, 1), 1)];
        let applied = step(&mut state, &compact(6, &dead, &[]));
        assert_eq!(applied, ApplyOutcome::Effective);
        assert_eq!(state.segments.len(), 1);
    }

    #[test]
    fn invalid_compaction_is_a_no_op_and_keeps_its_claim() {
        let whole = || [of_rows(6, 0, 19)];
        let half_gone = Segment {
            deletions: Deletions {
                generation: 1,
                rows: 20,
                bitmap: BitmapLocation::Empty,
            },
            ..of_rows(6, 0, 19)
        };
        let swapped: Vec<_> = taken().into_iter().rev().collect();
        let cases = [
            ("of no claim", compact(5, &taken(), &whole())),
            (
                "of a flush's claim",
                compact(7, &taken(), &[of_rows(7, 0, 19)]),
            ),
            (
                "a stale generation",
                compact(6, &[(id(2, 0), 0), (id(2, 1), 0)], &[of_rows(6, 0, 20)]),
            ),
            (
                "a future generation",
                compact(6, &[(id(2, 0), 1), (id(2, 1), 1)], &whole()),
            ),
            (
                "fewer inputs",
                compact(6, &taken()[..1], &[of_rows(6, 0, 9)]),
            ),
            (
                "other inputs",
                compact(6, &[(id(2, 0), 1), (id(3, 0), 0)], &whole()),
            ),
            ("out of order", compact(6, &swapped, &whole())),
            ("a row lost", compact(6, &taken(), &[of_rows(6, 0, 18)])),
            ("a row too many", compact(6, &taken(), &[of_rows(6, 0, 20)])),
            ("all rows lost", compact(6, &taken(), &[])),
            (
                "outputs of another",
                compact(6, &taken(), &[of_rows(5, 0, 19)]),
            ),
            (
                "outputs twice",
                compact(6, &taken(), &[of_rows(6, 0, 10), of_rows(6, 0, 9)]),
            ),
            (
                "an output without rows",
                compact(6, &taken(), &[of_rows(6, 0, 19), of_rows(6, 1, 0)]),
            ),
            (
                "more gone than there are",
                compact(6, &taken(), &[half_gone]),
            ),
        ];
        for (what, entry) in cases {
            let mut state = merging();
            let before = state.clone();
            let applied = step(&mut state, &entry);
            assert!(matches!(applied, ApplyOutcome::NoOp(_)), "{what}");
            assert_eq!(state.segments, before.segments, "{what}");
            assert_eq!(
                (state.claims, state.merging),
                (before.claims, before.merging),
                "{what}"
            );
        }
    }

    #[test]
    fn compaction_overtaken_by_a_flush_applies_only_with_the_new_deletions() {
        let mut state = merging();
        let flushed = Entry::Flush {
            claim: WalSeq(7),
            base: WalSeq(3),
            up_to: WalSeq(7),
            segments: vec![],
            deletions: vec![deletion(2, 0)],
        };
        let flushed = match flushed {
            Entry::Flush {
                mut deletions,
                claim,
                base,
                up_to,
                segments,
            } => {
                (deletions[0].base, deletions[0].rows) = (1, 3);
                Entry::Flush {
                    claim,
                    base,
                    up_to,
                    segments,
                    deletions,
                }
            }
            other => other,
        };
        assert_eq!(step(&mut state, &flushed), ApplyOutcome::Effective);
        let stale = step(&mut state, &compact(6, &taken(), &[of_rows(6, 0, 19)]));
        assert_eq!(
            stale,
            ApplyOutcome::NoOp("the deletions of an input have changed")
        );
        let moved = [(id(2, 0), 2), (id(2, 1), 0)];
        let known = Segment {
            deletions: Deletions {
                generation: 1,
                rows: 2,
                bitmap: BitmapLocation::Inline("x".to_owned()),
            },
            ..of_rows(6, 0, 19)
        };
        let applied = step(&mut state, &compact(6, &moved, &[known]));
        assert_eq!(applied, ApplyOutcome::Effective);
    }

    #[test]
    fn flush_deleting_from_a_compacted_segment_is_a_no_op_and_keeps_its_claim() {
        let mut state = merging();
        step(&mut state, &compact(6, &taken(), &[of_rows(6, 0, 19)]));
        let mut late = deletion(2, 0);
        late.base = 1;
        let entry = flush(7, 3, vec![segment(7, 0)], vec![late]);
        assert!(matches!(step(&mut state, &entry), ApplyOutcome::NoOp(_)));
        assert!(state.claims.contains_key(&WalSeq(7)));
        let again = flush(7, 3, vec![segment(7, 0)], vec![deletion(6, 0)]);
        assert_eq!(step(&mut state, &again), ApplyOutcome::Effective);
    }

    #[test]
    fn segment_is_claimed_by_one_compaction_until_it_aborts() {
        let mut state = merging();
        for (what, entry) in [
            ("taken", claim(ClaimKind::Compact, &[id(2, 1), id(3, 0)])),
            ("gone", claim(ClaimKind::Compact, &[id(3, 0), id(4, 0)])),
            ("none", claim(ClaimKind::Compact, &[])),
            ("twice", claim(ClaimKind::Compact, &[id(3, 0), id(3, 0)])),
            ("of a flush", claim(ClaimKind::Flush, &[id(3, 0)])),
        ] {
            let before = (state.claims.clone(), state.merging.clone());
            assert!(
                matches!(step(&mut state, &entry), ApplyOutcome::NoOp(_)),
                "{what}"
            );
            assert_eq!(
                (state.claims.clone(), state.merging.clone()),
                before,
                "{what}"
            );
        }
        let other = claim(ClaimKind::Compact, &[id(3, 0)]);
        assert_eq!(step(&mut state, &other), ApplyOutcome::Effective);
        let abort = Entry::Abort { claim: WalSeq(6) };
        assert_eq!(step(&mut state, &abort), ApplyOutcome::Effective);
        assert!(!state.is_merging(id(2, 0)) && state.is_merging(id(3, 0)));
        let late = step(&mut state, &compact(6, &taken(), &[of_rows(6, 0, 19)]));
        assert_eq!(late, ApplyOutcome::NoOp("the claim is not active"));
    }
}
