//! Groups evaluated on states that need no store.

use std::sync::Arc;

use arrow_array::ArrayRef;

use super::gather::GroupInputs;
use super::group::{Commit, Disposition, evaluate, outcomes};
use crate::error::ErrorKind;
use crate::lsm::entry::Id16;
use crate::lsm::{Entry, Rotation, State, Tail};
use crate::namespace::WriteRequest;
use crate::rows;
use crate::types::document::{Document, RawValue};
use crate::types::write::{DocumentChanges, WriteBatch, WriteOutcome};
use crate::types::{DocId, IdKind, NamespaceSchema, WalSeq};

fn patch(id: i64) -> WriteRequest {
    let patch = Document {
        id: RawValue::Int(id),
        attributes: vec![(Arc::from("n"), RawValue::Int(1))],
    };
    let batch = WriteBatch::patch(vec![patch]);
    WriteRequest {
        batch: Arc::new(batch),
        key: None,
    }
}

#[test]
fn patch_over_the_read_budget_is_too_large_if_first_in_its_group_else_retryable() {
    let mut state = State::initial(Rotation::default());
    state.schema = Arc::new(NamespaceSchema {
        id_kind: Some(IdKind::Uint),
        ..NamespaceSchema::default()
    });
    let inputs = GroupInputs {
        ids_over_budget: [DocId::Uint(7)].into(),
        max_bytes: 4_711,
        ..GroupInputs::default()
    };
    let requests = [patch(7), patch(8), patch(7)];
    let group = evaluate(&state, &Tail::default(), inputs, &requests, Id16(1));
    let dispositions = group.expect("a group").dispositions;
    let [
        Disposition::Refused(first),
        Disposition::Applies(second),
        Disposition::Refused(third),
    ] = dispositions.as_slice()
    else {
        panic!("other fates: {dispositions:?}");
    };
    assert_eq!(first.kind(), ErrorKind::TooLarge, "{first}");
    assert_eq!(second.rows_patched, Some(0));
    assert_eq!(third.kind(), ErrorKind::Unavailable, "{third}");
    assert!(third.retry_after_ms().is_some(), "{third}");
    for error in [first, third] {
        assert!(error.message().contains("4711 bytes"), "{error}");
    }
}

#[test]
fn no_op_write_reports_a_seq_that_includes_the_writes_it_saw() {
    let at = |seq| WriteOutcome {
        seq: WalSeq(seq),
        ..WriteOutcome::default()
    };
    let dispositions = vec![
        Disposition::Unchanged(at(25)),
        Disposition::Applies(at(0)),
        Disposition::Unchanged(at(25)),
        Disposition::Repeats(at(7)),
    ];
    let answered = outcomes(dispositions, WalSeq(26)).into_iter().flatten();
    let positions: Vec<u64> = answered
        .map(|outcome| outcome.expect("an outcome").seq.0)
        .collect();
    assert_eq!(positions, [25, 26, 26, 7]);
}

/// A request that upserts some ids and deletes others, sent with a key.
fn request(key: &str, upserts: &[i64], deletes: &[i64]) -> WriteRequest {
    let document = |id: &i64| Document {
        id: RawValue::Int(*id),
        attributes: Vec::new(),
    };
    let changes = DocumentChanges {
        upserts: (!upserts.is_empty()).then(|| upserts.iter().map(document).collect()),
        deletes: (!deletes.is_empty())
            .then(|| deletes.iter().copied().map(RawValue::Int).collect()),
        ..DocumentChanges::default()
    };
    let batch = WriteBatch {
        author: Some(key.into()),
        ..changes.into()
    };
    WriteRequest {
        batch: Arc::new(batch),
        key: None,
    }
}

/// The commit that `requests` produce in an empty namespace.
fn commit_of(requests: &[WriteRequest]) -> Commit {
    let state = State::initial(Rotation::default());
    let nothing = GroupInputs::default();
    let group = evaluate(&state, &Tail::default(), nothing, requests, Id16(1));
    group.expect("a group").commit.expect("an entry")
}

#[test]
fn log_entry_records_the_author_of_each_surviving_upsert_and_delete() {
    let requests = [
        request("a", &[5, 2], &[9]),
        request("a", &[2], &[]),
        request("b", &[1], &[8, 6]),
        request("c", &[3], &[]),
        // The first overwrites another key, and the second must not overtake it.
        request("b", &[3], &[]),
        request("b", &[4], &[]),
        request("a", &[], &[7, 5]),
    ];
    let commit = commit_of(&requests);
    let Entry::Write(write) = &commit.entry else {
        panic!("another entry: {:?}", commit.entry);
    };
    let authors = write.authors.iter();
    let authors: Vec<_> = authors
        .map(|one| (&*one.key, one.rows, one.deletes))
        .collect();
    assert_eq!(
        authors,
        [("a", 1, 1), ("b", 1, 2), ("c", 1, 0), ("a", 0, 2)]
    );
    let ids = |column: &ArrayRef| rows::ids_of(column);
    let upserts = commit.effects.upserts.expect("rows");
    assert_eq!(ids(rows::id_column(&upserts)), [2, 1, 3].map(DocId::Uint));
    let deletes = commit.effects.deletes.expect("deletes");
    assert_eq!(ids(&deletes), [9, 6, 8, 5, 7].map(DocId::Uint));
}

#[test]
fn write_that_asks_to_commit_alone_shares_its_group_with_no_other() {
    let ordinary = |key, id| request(key, &[id], &[]);
    let alone = || WriteRequest {
        batch: Arc::new(WriteBatch {
            commits_alone: true,
            ..WriteBatch::clone(&ordinary("a", 1).batch)
        }),
        key: None,
    };
    for (requests, expected) in [
        ([alone(), ordinary("a", 2), alone()], [true, false, false]),
        (
            [ordinary("b", 2), alone(), ordinary("b", 3)],
            [true, false, true],
        ),
        // The last must not overtake the write of its key.
        (
            [ordinary("a", 2), alone(), ordinary("a", 3)],
            [true, false, false],
        ),
    ] {
        let state = State::initial(Rotation::default());
        let nothing = GroupInputs::default();
        let group = evaluate(&state, &Tail::default(), nothing, &requests, Id16(1));
        let dispositions = group.expect("a group").dispositions;
        let applies = |disposition: &Disposition| matches!(disposition, Disposition::Applies(_));
        assert_eq!(Vec::from_iter(dispositions.iter().map(applies)), expected);
    }
}

#[test]
fn log_entry_has_no_authors_for_anonymous_writes() {
    let mut batch = WriteBatch::clone(&request("", &[1], &[2]).batch);
    batch.author = None;
    let requests = [WriteRequest {
        batch: Arc::new(batch),
        key: None,
    }];
    let commit = commit_of(&requests);
    assert!(matches!(&commit.entry, Entry::Write(write) if write.authors.is_empty()));
}

#[test]
fn rows_over_the_frame_limit_are_too_large_alone_and_retryable_in_a_group() {
    let sparse = |rows: i64, attributes: i64| {
        let document = |id| Document {
            id: RawValue::Int(id),
            attributes: vec![(format!("a{}", id % attributes).into(), RawValue::Int(id))],
        };
        let batch = WriteBatch::upsert((0..rows).map(document).collect());
        WriteRequest {
            batch: Arc::new(batch),
            key: None,
        }
    };
    let requests = [
        sparse(80_000, 900),
        sparse(80_000, 1),
        sparse(900, 900),
        sparse(2, 2),
    ];
    let state = State::initial(Rotation::default());
    let group = evaluate(
        &state,
        &Tail::default(),
        GroupInputs::default(),
        &requests,
        Id16(1),
    )
    .expect("a group");
    let refusals = group
        .dispositions
        .iter()
        .map(|disposition| match disposition {
            Disposition::Refused(error) => Some(error.kind()),
            _ => None,
        });
    assert_eq!(
        refusals.collect::<Vec<_>>(),
        [
            Some(ErrorKind::TooLarge),
            None,
            Some(ErrorKind::Unavailable),
            None
        ]
    );
}
