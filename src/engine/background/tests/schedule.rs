use std::collections::{BTreeMap, BTreeSet};

use super::{hint, id, tail};
use crate::background::schedule::{Delays, Schedule};
use crate::background::tails::{AttendOutcome, OpenTail};
use crate::store::ListEntry;
use crate::types::{NamespaceId, Timestamp, limits};

const NO_TAILS: BTreeMap<NamespaceId, OpenTail> = BTreeMap::new();

fn schedule() -> Schedule {
    Schedule::new(Delays {
        age_ms: 1_000,
        slack_ms: 100,
        retry_ms: 50,
    })
}

fn learn(schedule: &mut Schedule, key: &str, ids: &[u128], now_ms: u64, round: u64) {
    let hint = hint(ids.iter().copied());
    schedule.add_hint(key.to_owned(), hint, 0, 0, (now_ms, round));
}

fn due(schedule: &mut Schedule, now_ms: u64) -> Vec<u128> {
    ids(schedule.due_namespaces(now_ms, &NO_TAILS, 0))
}

fn ids<T>(due: Vec<(NamespaceId, T)>) -> Vec<u128> {
    due.into_iter().map(|(id, _)| id.0.as_u128()).collect()
}

#[test]
fn hint_is_due_after_the_remaining_flush_age_plus_slack_and_jitter() {
    // (hint age, earlier wait of the rows, jitter, expected due time)
    let cases = [
        (0, 0, 0, 1_100),
        (300, 0, 0, 800),
        (300, 500, 0, 300),
        (300, 500, 40, 340),
        (5_000, 0, 7, 107),
        (u64::MAX, u64::MAX, 0, 100),
    ];
    for (age_ms, waited_ms, spread_ms, after_ms) in cases {
        let mut schedule = schedule();
        let mut hint = hint([1]);
        hint.namespaces[0].waited_ms = waited_ms;
        schedule.add_hint("a".to_owned(), hint, age_ms, spread_ms, (7_000, 1));
        let at = 7_000 + after_ms;
        assert_eq!(due(&mut schedule, at - 1), [0; 0], "{age_ms} {waited_ms}");
        assert_eq!(due(&mut schedule, at), [1], "{age_ms} {waited_ms}");
    }
}

#[test]
fn flush_of_a_local_tail_becomes_due_without_a_hint() {
    let mut schedule = schedule();
    let tails = BTreeMap::from([tail(1, 0, Some(500)), tail(2, 0, None)]);
    assert!(schedule.due_namespaces(1_609, &tails, 10).is_empty());
    assert_eq!(ids(schedule.due_namespaces(1_610, &tails, 10)), [1]);
}

#[test]
fn namespace_has_one_flush_in_flight_which_settles_all_earlier_hints() {
    let mut schedule = schedule();
    learn(&mut schedule, "a", &[1], 0, 1);
    learn(&mut schedule, "b", &[1, 2], 0, 1);
    assert_eq!(due(&mut schedule, 1_100), [1, 2]);
    schedule.mark_in_flight(id(1), 1);
    assert_eq!(due(&mut schedule, 1_100), [2]);
    // Read after the attempt began, so it may cover newer rows.
    learn(&mut schedule, "c", &[1], 0, 2);
    schedule.record_outcome(id(1), Some(AttendOutcome::Flushed), 1_200);
    assert_eq!(schedule.deletable_hints(), ["a"]);
    assert_eq!(due(&mut schedule, 1_200), [1, 2]);
    schedule.mark_in_flight(id(2), 2);
    schedule.record_outcome(id(2), Some(AttendOutcome::Nothing), 1_300);
    assert_eq!(schedule.deletable_hints(), ["a", "b"]);
    schedule.forget("a");
    assert_eq!(schedule.deletable_hints(), ["b"]);
}

#[test]
fn busy_partial_and_failed_flushes_are_retried_after_a_delay() {
    let mut schedule = schedule();
    learn(&mut schedule, "a", &[1], 0, 1);
    let mut end = |attended, now_ms| {
        schedule.mark_in_flight(id(1), 1);
        schedule.record_outcome(id(1), attended, now_ms);
        let mut at = now_ms;
        while due(&mut schedule, at).is_empty() {
            at += 1;
        }
        assert!(schedule.deletable_hints().is_empty());
        at - now_ms
    };
    assert_eq!(end(Some(AttendOutcome::Busy), 5_000), 50);
    assert_eq!(end(Some(AttendOutcome::FlushedInPart), 6_000), 1_100);
    // The backoff grows with each failure.
    assert_eq!(end(None, 10_000), 50);
    assert_eq!(end(None, 11_000), 100);
    assert_eq!(end(None, 12_000), 200);
    assert_eq!(end(Some(AttendOutcome::Busy), 13_000), 50);
    assert_eq!(end(None, 14_000), 50, "counted anew");
}

#[test]
fn excess_flushes_queue_oldest_first() {
    let mut schedule = schedule();
    let most = limits::FINDER_IN_FLIGHT_MAX as u128;
    for n in 0..most + 5 {
        learn(&mut schedule, &format!("{n:03}"), &[n], 1_000 - n as u64, 1);
    }
    let first = due(&mut schedule, 5_000);
    let expected: Vec<u128> = (5..most + 5).rev().collect();
    assert_eq!(first, expected);
    for n in &first {
        schedule.mark_in_flight(id(*n), 1);
    }
    assert!(due(&mut schedule, 5_000).is_empty());
    schedule.record_outcome(id(most + 4), Some(AttendOutcome::Flushed), 5_000);
    assert_eq!(due(&mut schedule, 5_000), [4]);
}

fn listed(keys: &[&str]) -> Vec<ListEntry> {
    let listed = |key: &&str| ListEntry {
        key: (*key).to_owned(),
        size_bytes: 100,
        last_modified: Timestamp(0),
    };
    keys.iter().map(listed).collect()
}

fn hints_to_read(schedule: &Schedule, keys: &[&str]) -> Vec<String> {
    let listed = listed(keys);
    let hints_to_read = schedule.hints_to_read(&listed);
    hints_to_read
        .into_iter()
        .map(|one| one.key.clone())
        .collect()
}

#[test]
fn valid_and_unknown_hints_are_read_once_and_corrupt_ones_twice() {
    let mut schedule = schedule();
    let keys = ["a", "b", "c"];
    assert_eq!(hints_to_read(&schedule, &keys), keys);
    learn(&mut schedule, "a", &[1], 0, 1);
    schedule.ignore("b");
    assert!(
        !schedule.record_failed_decode("c"),
        "perhaps the read was cut short"
    );
    assert!(schedule.deletable_hints().is_empty());
    assert_eq!(hints_to_read(&schedule, &keys), ["c"]);
    assert!(schedule.record_failed_decode("c"));
    assert_eq!(schedule.deletable_hints(), ["c"]);
}

#[test]
fn missing_hint_is_forgotten_only_within_the_listed_range() {
    let mut schedule = schedule();
    for (n, key) in ["a", "b", "c", "d"].into_iter().enumerate() {
        learn(&mut schedule, key, &[n as u128], 0, 1);
    }
    schedule.forget_unlisted(Some("a"), Some("c"), &BTreeSet::from(["c"]));
    let known: Vec<bool> = (0..4).map(|n| schedule.contains(id(n))).collect();
    assert_eq!(known, [true, false, true, true]);
    schedule.forget_unlisted(None, None, &BTreeSet::from(["d"]));
    let known: Vec<bool> = (0..4).map(|n| schedule.contains(id(n))).collect();
    assert_eq!(known, [false, false, false, true]);
}

#[test]
fn number_of_hints_read_in_a_round_is_bounded() {
    let schedule = schedule();
    let keys: Vec<String> = (0..500).map(|n| format!("{n:03}")).collect();
    let keys: Vec<&str> = keys.iter().map(String::as_str).collect();
    assert_eq!(
        hints_to_read(&schedule, &keys).len(),
        limits::HINTS_READ_MAX
    );
}
