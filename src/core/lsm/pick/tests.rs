//! Tests of the merge policy.

use std::sync::Arc;

use super::*;
use crate::lsm::tests::segment;
use crate::lsm::{Deletions, Rotation};
use crate::types::WalSeq;

/// Builds a state from (rows, deleted rows) per segment, with claims 1.. and 100 bytes per row.
fn state(segments: &[(u64, u64)]) -> State {
    let made = (1..).zip(segments).map(|(claim, (rows, gone))| {
        Arc::new(Segment {
            rows: *rows,
            logical_bytes: rows * 100,
            deletions: Deletions {
                rows: *gone,
                ..Deletions::default()
            },
            ..segment(claim, 0)
        })
    });
    State {
        segments: made.collect(),
        ..State::initial(Rotation::default())
    }
}

/// The target size equals 10,000 rows.
const POLICY: Policy = Policy {
    fan_in: 8,
    max_segments: 16,
    target_bytes: 1_000_000,
    target_rows: 1_000_000,
    dead_percent: 20,
    dead_rows: 100,
};

fn picked(state: &State) -> Option<(Vec<u64>, Reason)> {
    let job = pick(state, &POLICY, &BTreeSet::new())?;
    let ids = job.inputs.iter().map(|id| id.claim.0).collect();
    Some((ids, job.reason))
}

#[test]
fn similar_sized_segments_are_compacted_once_there_are_enough() {
    let seven = [(10, 0); 7];
    assert_eq!(picked(&state(&seven)), None);
    let eight = [[(10, 0); 7].as_slice(), &[(4_000, 0), (80, 0)]].concat();
    let found = picked(&state(&eight));
    assert_eq!(found, Some((vec![1, 2, 3, 4, 5, 6, 7, 9], Reason::Sizes)));
    // Whole segments are left alone.
    let whole = [(5_000, 0); 40];
    assert_eq!(picked(&state(&whole)), None);
    assert_eq!(debt(&state(&whole), &POLICY), 0);
}

#[test]
fn few_small_segments_are_compacted_at_a_break_even_read_count() {
    let none = BTreeSet::new();
    for alone in [state(&[(400, 0)]), state(&[(400, 0), (6_000, 0)])] {
        assert_eq!(break_even_reads(&alone, &POLICY), None);
        assert_eq!(pick_small(&alone, &POLICY, &none), None);
    }
    let three = state(&[(400, 0), (6_000, 0), (4_000, 0), (10, 0)]);
    assert_eq!(picked(&three), None);
    assert_eq!(break_even_reads(&three, &POLICY), Some(READS_MIN));
    let job = pick_small(&three, &POLICY, &none).expect("three are small");
    let ids: Vec<u64> = job.inputs.iter().map(|id| id.claim.0).collect();
    assert_eq!((ids, job.reason), (vec![1, 3, 4], Reason::Reads));
    // 400 MB in two segments: each read of the extra one justifies 20 KiB.
    let large = Policy {
        target_bytes: 1 << 30,
        target_rows: 1 << 30,
        ..POLICY
    };
    let two = state(&[(2_000_000, 0), (2_000_000, 0)]);
    assert_eq!(
        break_even_reads(&two, &large),
        Some(400_000_000 / (20 << 10))
    );
}

#[test]
fn exceeding_the_segment_limit_compacts_the_smallest_segments() {
    let growing: Vec<(u64, u64)> = (0..17)
        .map(|position| (1 << (position / 2 * 2), 0))
        .collect();
    let growing: Vec<(u64, u64)> = growing
        .iter()
        .map(|(rows, _)| (*rows.min(&4_000), 0))
        .collect();
    let (ids, reason) = picked(&state(&growing)).expect("too many");
    assert_eq!((ids, reason), (vec![1, 2, 3, 4], Reason::Crowded));
    assert_eq!(picked(&state(&growing[..16])), None);
}

#[test]
fn segment_with_enough_dead_rows_is_compacted_alone() {
    assert_eq!(
        picked(&state(&[(400, 99), (2_000, 399)])),
        None,
        "too few, too small a share"
    );
    let found = picked(&state(&[(400, 99), (2_000, 400), (10, 0)]));
    assert_eq!(found, Some((vec![2], Reason::DeadRows)));
    let found = picked(&state(&[(9, 9), (2_000, 400), (1, 1)]));
    assert_eq!(
        found,
        Some((vec![1, 3], Reason::DeadRows)),
        "nothing to write"
    );
    assert_eq!(debt(&state(&[(9, 9), (2_000, 400)]), &POLICY), 160_000);
}

#[test]
fn segment_level_rises_each_time_its_size_grows_by_the_fan_in() {
    for (rows, level) in [
        (1, 0),
        (64 << 10, 0),
        ((64 << 10) + 8, 1),
        (512 << 10, 1),
        ((512 << 10) + 64, 2),
    ] {
        let state = state(&[(rows, 0)]);
        let mut segment = Segment::clone(&state.segments[0]);
        segment.logical_bytes = rows;
        let policy = Policy {
            fan_in: 8,
            target_rows: u64::MAX,
            ..Policy::default()
        };
        assert_eq!(policy.level(&segment), level, "{rows} bytes");
    }
}

#[test]
fn compaction_never_picks_claimed_or_skipped_segments() {
    let mut state = state(&[(10, 0); 9]);
    let ids: Vec<SegmentId> = state.segments.iter().map(|one| one.id).collect();
    assert!(pick(&state, &POLICY, &[ids[0]].into()).is_some());
    assert_eq!(pick(&state, &POLICY, &[ids[0], ids[1]].into()), None);
    state.merging.insert(WalSeq(30), vec![ids[0], ids[8]]);
    assert_eq!(pick(&state, &POLICY, &BTreeSet::new()), None);
    assert!(is_due(&state, &POLICY), "once the claim has ended");
    assert!(debt(&state, &POLICY) > 0);
}

#[test]
fn full_compaction_picks_only_small_segments_and_those_with_dead_rows() {
    let asked =
        |state: &State| pick_all(state, &POLICY, &BTreeSet::new()).map(|job| job.inputs.len());
    assert_eq!(asked(&state(&[])), None);
    assert_eq!(asked(&state(&[(10, 0)])), None);
    assert_eq!(asked(&state(&[(10, 1)])), Some(1));
    assert_eq!(asked(&state(&[(10, 0), (20, 0), (9_000, 0)])), Some(2));
    assert_eq!(asked(&state(&[(10, 0), (9_000, 1)])), Some(2));
    assert_eq!(asked(&state(&[(9_000, 0), (9_000, 0)])), None);
}

/// Simulates flushes, merging whenever due; returns the write amplification and the peak number of small segments
/// left after merging.
fn grown(flushes: u64, rows_of: &mut dyn FnMut() -> u64) -> (f64, usize) {
    let policy = Policy {
        target_bytes: 1 << 40,
        target_rows: 1 << 40,
        ..POLICY
    };
    let mut current_state = state(&[]);
    let (mut flushed, mut written, mut most, mut claim) = (0, 0, 0, 0);
    let mut made = |rows: u64| {
        claim += 1;
        Arc::new(Segment {
            rows,
            logical_bytes: rows * 100,
            ..segment(claim, 0)
        })
    };
    for _ in 0..flushes {
        let new = made(rows_of());
        flushed += new.logical_bytes;
        current_state.segments.push(new);
        let owed = debt(&current_state, &policy);
        let before = written;
        while let Some(job) = pick(&current_state, &policy, &BTreeSet::new()) {
            let is_input = |one: &Arc<Segment>| job.inputs.contains(&one.id);
            let rows = current_state
                .segments
                .iter()
                .filter(|one| is_input(one))
                .map(|one| one.rows)
                .sum();
            current_state.segments.retain(|one| !is_input(one));
            let merged = made(rows);
            written += merged.logical_bytes;
            current_state.segments.push(merged);
        }
        assert_eq!(written - before, owed, "the debt is what is then written");
        most = most.max(current_state.segments.len());
    }
    ((flushed + written) as f64 / flushed as f64, most)
}

#[test]
fn compaction_policy_bounds_write_amplification_and_segment_count() {
    let mut seed = 0x9E37_79B9_7F4A_7C15_u64;
    let mut random = move || {
        seed = seed.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        seed >> 33
    };
    for flushes in [20_u64, 300, 3_000] {
        // log8 of the flushes is how often a row's segment can grow eightfold.
        let bound = 2.0 + (flushes as f64).log2() / 3.0;
        let mut spread = || 1 << (random() % 14);
        let mut sizes: [(&str, &mut dyn FnMut() -> u64); 3] = [
            ("equal", &mut || 100),
            ("spread", &mut spread),
            ("even", &mut {
                let mut extra_rows = 0;
                move || {
                    extra_rows = (extra_rows + 77) % 200;
                    extra_rows + 1
                }
            }),
        ];
        for (what, rows_of) in &mut sizes {
            let (written, most) = grown(flushes, *rows_of);
            assert!(
                written <= bound,
                "{flushes} {what}: {written} times, at most {bound}"
            );
            assert!(most <= 16, "{flushes} {what}: {most} segments");
        }
    }
}
