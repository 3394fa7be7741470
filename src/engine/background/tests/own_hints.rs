use std::collections::BTreeMap;

use super::{hint, id, name, tail};
use crate::background::own_hints::{HintDraft, OwnHints};
use crate::format::dirty::DirtyHint;
use crate::namespace::DirtyNote;
use crate::types::{WalSeq, limits};

fn note(since_ms: i64, flushed: u64) -> DirtyNote {
    DirtyNote {
        name: name(),
        since_ms,
        flushed: WalSeq(flushed),
    }
}

fn put(hints: &mut OwnHints, draft: HintDraft) -> String {
    let key = format!("hint {}", draft.hint_number);
    hints.record_sent(&draft);
    hints.record_stored(draft, key.clone());
    key
}

fn ids(hint: &DirtyHint) -> Vec<u128> {
    let ids = hint.namespaces.iter();
    ids.map(|named| named.namespace.0.as_u128()).collect()
}

#[test]
fn new_hint_replaces_the_previous_one_and_records_how_long_rows_waited() {
    let mut hints = OwnHints::default();
    assert_eq!(hints.draft(0), None);
    hints.add_note(id(2), note(100, 0));
    let first = hints.draft(150).expect("a note");
    assert_eq!(first.hint.namespaces[0].waited_ms, 50);
    let first = put(&mut hints, first);
    assert_eq!(hints.draft(200), None, "all is told");
    assert!(hints.obsolete_keys().is_empty() && !hints.is_empty());
    hints.add_note(id(1), note(-1_000, 0));
    assert!(
        hints.obsolete_keys().is_empty(),
        "not before the next is put"
    );
    let second = hints.draft(1_000).expect("a note");
    assert_eq!(ids(&second.hint), [1, 2]);
    let waited: Vec<u64> = second
        .hint
        .namespaces
        .iter()
        .map(|named| named.waited_ms)
        .collect();
    assert_eq!(waited, [2_000, 900]);
    put(&mut hints, second);
    assert_eq!(hints.obsolete_keys(), std::slice::from_ref(&first));
    hints.forget_deleted(|key| key == first);
    assert!(hints.obsolete_keys().is_empty());
}

#[test]
fn failed_hint_upload_is_drafted_again_under_a_new_number() {
    let mut hints = OwnHints::default();
    hints.add_note(id(1), note(0, 0));
    let lost = hints.draft(0).expect("a note");
    hints.record_sent(&lost);
    let again = hints.draft(0).expect("a note");
    assert_eq!(again.hint, lost.hint);
    assert_ne!(again.hint_number, lost.hint_number);
}

#[test]
fn flushed_hint_becomes_deletable_only_after_newer_rows_have_a_hint() {
    let mut hints = OwnHints::default();
    hints.add_note(id(1), note(0, 0));
    hints.add_note(id(2), note(0, 0));
    let draft = hints.draft(0).expect("notes");
    let first = put(&mut hints, draft);
    hints.reconcile(&BTreeMap::from([tail(1, 0, Some(0))]));
    assert!(
        hints.obsolete_keys().is_empty(),
        "not flushed, and not open here"
    );
    let tails = BTreeMap::from([tail(1, 5, None), tail(2, 7, Some(900))]);
    hints.reconcile(&tails);
    assert!(
        hints.obsolete_keys().is_empty(),
        "what waits anew is not in the bucket"
    );
    let draft = hints.draft(1_000).expect("rows wait anew");
    assert_eq!(ids(&draft.hint), [2]);
    assert_eq!(draft.hint.namespaces[0].waited_ms, 100);
    let second = put(&mut hints, draft);
    assert_eq!(hints.obsolete_keys(), [first]);
    hints.reconcile(&BTreeMap::from([tail(2, 9, None)]));
    assert_eq!(hints.obsolete_keys().len(), 2);
    hints.forget_deleted(|_| true);
    assert!(hints.is_empty() && !hints.contains(id(2)), "{second}");
}

#[test]
fn rows_flushed_before_their_hint_is_written_need_no_hint() {
    let mut hints = OwnHints::default();
    hints.add_note(id(1), note(0, 3));
    hints.reconcile(&BTreeMap::from([tail(1, 3, Some(0))]));
    assert!(hints.has_pending());
    hints.reconcile(&BTreeMap::from([tail(1, 4, None)]));
    assert!(hints.is_empty());
}

#[test]
fn namespaces_over_the_hint_limit_are_split_across_hints() {
    let most = limits::DIRTY_NAMESPACES_MAX;
    let mut hints = OwnHints::default();
    for n in 0..most as u128 + 10 {
        hints.add_note(id(n), note(0, 0));
    }
    let first = hints.draft(0).expect("notes");
    assert_eq!(first.hint, hint(0..most as u128));
    put(&mut hints, first);
    let second = hints.draft(0).expect("notes");
    assert_eq!(second.hint, hint(most as u128..most as u128 + 10));
    put(&mut hints, second);
    // The newest hint has room; the oldest does not.
    hints.add_note(id(5_000), note(0, 0));
    let third = hints.draft(0).expect("a note");
    assert_eq!(third.hint.namespaces.len(), 11);
    put(&mut hints, third);
    assert_eq!(hints.obsolete_keys().len(), 1);
}
