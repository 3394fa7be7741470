//! Planted violations of each invariant. The tests iterate over the rules, so a rule without a violation fails.

use std::sync::Arc;

use super::{RULES, STEP_RULES, check};
use crate::lsm::entry::{ClaimKind, Id16};
use crate::lsm::segment::{IndexedRows, RowNumbers};
use crate::lsm::state::{Block, Lifecycle};
use crate::lsm::tests::{deletion, flush, segment, step};
use crate::lsm::vector_index::tests::index;
use crate::lsm::{ApplyOutcome, Entry, Rotation, Segment, State};
use crate::types::{AttrId, WalSeq};

/// An edit of [`valid_state`] that violates exactly one rule.
type Violation = fn(&mut State);

/// An edit of the states before and after a valid transition that violates exactly one rule.
type StepViolation = fn(&mut State, &mut State);

/// State 10, flushed up to 4, with floor 1 and blocks 2, 3 and 4 of two slots each. Of its three segments of ten rows, the
/// first has a deleted row and is the input of merge claim 6.
fn valid_state() -> State {
    let claim = |claim, inputs| Entry::Claim { claim, inputs };
    let mut state = State::initial(Rotation {
        slots_max: 2,
        ..Rotation::default()
    });
    for entry in [
        Entry::Init {
            created_at_ms: 0,
            rotation: None,
        },
        claim(ClaimKind::Flush, vec![]),
        flush(2, 0, (0..3).map(|n| segment(2, n)).collect(), vec![]),
        claim(ClaimKind::Flush, vec![]),
        flush(4, 2, vec![], vec![deletion(2, 0)]),
        claim(ClaimKind::Compact, vec![segment(2, 0).id]),
        Entry::Truncate {
            floor: Some(0),
            retained: vec![WalSeq(3), WalSeq(5)],
        },
        Entry::Drop { batch: Id16(1) },
        Entry::Undrop { record: Some(2) },
        Entry::Pin {
            id: Id16(2),
            at: WalSeq(5),
            owner: "test".to_owned(),
        },
    ] {
        let outcome = step(&mut state, &entry);
        assert_eq!(outcome, ApplyOutcome::Effective, "{entry:?}");
    }
    state
}

/// The next state, which differs only in its log position.
fn successor(state: &State) -> State {
    let mut next = state.clone();
    step(&mut next, &Entry::SetLevel { level: state.level });
    next
}

fn segment_mut(state: &mut State, at: usize) -> &mut Segment {
    Arc::make_mut(&mut state.segments[at])
}

/// Adds indexes of ten numbers to a segment of ten rows, each by its name, its covered rows and its first number.
fn cover(state: &mut State, indexes: &[(&str, u64, u32)]) {
    for (name, rows, first) in indexes {
        segment_mut(state, 1).vector_indexes.push(IndexedRows {
            index: index(name, 10),
            rows: *rows,
            numbering: RowNumbers::From(*first),
        });
    }
}

fn violations_of(rule: &str) -> &'static [Violation] {
    match rule {
        "flushed_seq does not pass seq" => &[|state| state.flushed_seq = state.seq.next()],
        "a block table exists exactly when a slot does" => &[|state| state.blocks.clear()],
        "blocks are dense in number and sequence, and end at seq" => &[
            |state| state.blocks[2].number += 1,
            |state| state.blocks[0].slots -= 1,
            |state| state.blocks[2].slots -= 1,
            |state| {
                let empty = Block {
                    number: 5,
                    first_seq: state.seq.next(),
                    slots: 0,
                    ..state.blocks[2]
                };
                state.blocks.push(empty);
            },
        ],
        "the block table covers the tail" => &[|state| state.flushed_seq = WalSeq(3)],
        "no block of the table lies below the floor" => &[|state| state.floor = 3],
        "segments are in order, non-empty, from earlier claims, with no more deletions than rows" => {
            &[
                |state| state.segments.swap(1, 2),
                |state| segment_mut(state, 2).id.n = 1,
                |state| segment_mut(state, 2).rows = 0,
                |state| segment_mut(state, 2).id.claim = WalSeq(11),
                |state| segment_mut(state, 2).deletions.rows = 11,
            ]
        }
        "unindexed attributes of a segment are in order" => &[
            |state| segment_mut(state, 1).unindexed = vec![AttrId(2), AttrId(1)],
            |state| segment_mut(state, 1).unindexed = vec![AttrId(1), AttrId(1)],
        ],
        "vector indexes cover no more rows than a segment has" => &[
            |state| cover(state, &[("a", 9, 0)]),
            |state| cover(state, &[("a", 10, 1)]),
            |state| cover(state, &[("a", 10, 0), ("b", 10, 0)]),
        ],
        "merge claims name disjoint sets of live segments" => &[
            |state| state.claims.clear(),
            |state| state.merging.clear(),
            |state| state.segments.clear(),
            |state| {
                state.claims.insert(WalSeq(7), ClaimKind::Compact);
                state.merging.insert(WalSeq(7), vec![segment(2, 0).id]);
            },
        ],
        "claims and pins refer to applied sequences" => &[
            |state| {
                state.claims.insert(WalSeq(11), ClaimKind::Flush);
            },
            |state| state.pins.get_mut(&Id16(2)).expect("a pin").at = WalSeq(10),
        ],
        _ => &[],
    }
}

fn step_violations_of(rule: &str) -> &'static [StepViolation] {
    match rule {
        "released manifests are not retained again" => &[|_, after| {
            after.retained.insert(WalSeq(4));
        }],
        "seq rises by one" => &[
            |before, after| after.clone_from(before),
            |_, after| *after = successor(after),
        ],
        "flushed_seq and floor never fall" => &[
            |before, _| before.flushed_seq = WalSeq(5),
            |_, after| after.floor = 0,
        ],
        "a reaped namespace stays reaped" => &[|before, _| before.life = Lifecycle::Reaped],
        "the restoring name record never decreases" => &[
            |_, after| after.restored = Some(1),
            |_, after| after.restored = None,
        ],
        "a surviving segment keeps its rows and deletions" => &[
            |_, after| segment_mut(after, 0).parquet.hash += 1,
            |_, after| segment_mut(after, 0).logical_bytes += 1,
            |_, after| segment_mut(after, 0).deletions.generation = 0,
            // These two change the live row count, which violates a second rule unless the transition is a flush.
            |_, after| {
                after.flushed_seq = WalSeq(5);
                segment_mut(after, 0).rows += 1;
            },
            |_, after| {
                after.flushed_seq = WalSeq(5);
                segment_mut(after, 0).deletions.rows = 0;
            },
        ],
        "only a flush or a load changes the live row count, and neither removes a segment" => &[
            |_, after| segment_mut(after, 0).deletions.rows += 1,
            |_, after| {
                after.flushed_seq = WalSeq(5);
                after.segments.pop();
            },
        ],
        "attribute numbers are never reused" => {
            &[|before, _| Arc::make_mut(&mut before.schema).next_attr_id += 1]
        }
        _ => &[],
    }
}

/// Asserts that `rule` is the only violated rule, and that [`check`] reports it.
fn assert_violates_only(rule: &str, case: usize, state: &State, before: Option<&State>) {
    let broken = RULES.iter().filter(|rule| !(rule.holds)(state));
    let mut names: Vec<&str> = broken.map(|rule| rule.name).collect();
    if let Some(before) = before {
        assert_eq!(check(before, None), Ok(()), "{rule}: case {case}");
        let broken = STEP_RULES
            .iter()
            .filter(|rule| !(rule.holds)(before, state));
        names.extend(broken.map(|rule| rule.name));
    }
    assert_eq!(names, [rule], "case {case}");
    let message = check(state, before).expect_err(rule);
    assert!(message.ends_with(rule), "{rule}: case {case}: {message}");
}

#[test]
fn valid_states_and_transitions_pass_the_invariant_checks() {
    let state = valid_state();
    assert_eq!(check(&State::initial(Rotation::default()), None), Ok(()));
    assert_eq!(check(&state, None), Ok(()));
    assert_eq!(check(&successor(&state), Some(&state)), Ok(()));
}

#[test]
fn each_state_invariant_reports_a_state_that_violates_it() {
    for rule in RULES {
        let violations = violations_of(rule.name);
        assert!(!violations.is_empty(), "untested rule: {}", rule.name);
        for (case, plant) in violations.iter().enumerate() {
            let mut state = valid_state();
            plant(&mut state);
            assert_violates_only(rule.name, case, &state, None);
        }
    }
}

#[test]
fn each_transition_invariant_reports_a_step_that_violates_it() {
    for rule in STEP_RULES {
        let violations = step_violations_of(rule.name);
        assert!(!violations.is_empty(), "untested rule: {}", rule.name);
        for (case, plant) in violations.iter().enumerate() {
            let mut before = valid_state();
            let mut after = successor(&before);
            plant(&mut before, &mut after);
            assert_violates_only(rule.name, case, &after, Some(&before));
        }
    }
}
