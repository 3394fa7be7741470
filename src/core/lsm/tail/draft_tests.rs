//! Tests of drafts and claims, which must change no result.

use std::collections::BTreeSet;

use super::*;
use crate::rows::RowsBuilder;
use crate::types::{Analysis, AttrId, IdKind};

fn schema() -> Arc<NamespaceSchema> {
    Arc::new(NamespaceSchema {
        id_kind: Some(IdKind::Uint),
        ..NamespaceSchema::default()
    })
}

fn batch(ids: impl IntoIterator<Item = u64>) -> RecordBatch {
    let schema = schema();
    let mut builder = RowsBuilder::new(&schema, 8);
    for id in ids {
        builder.end_row(DocId::Uint(id));
    }
    builder.finish().expect("rows").1
}

fn ids_of(batch: &RecordBatch) -> Vec<DocId> {
    rows::ids_of(rows::id_column(batch))
}

/// The index of a chunk, which lists its ids. Also returns whether it had to be built.
fn index(chunk: &Chunk) -> (Arc<Vec<DocId>>, bool) {
    let mut is_built = false;
    let index = chunk.derived((AttrId(1), Analysis::default()), || {
        is_built = true;
        Ok((ids_of(chunk.rows()), 0))
    });
    (index.expect("an index"), is_built)
}

#[test]
fn drafted_indexes_serve_their_rows_across_merges_and_flushes() {
    let schema = schema();
    let mut tail = Tail::default();
    let mut unflushed_ids = BTreeSet::new();
    let mut ids_after_claim = BTreeSet::new();
    let mut claimed_seq = 0;
    for seq in 1..=120_u64 {
        let n_rows = if seq % 31 == 0 { 4_200 } else { 20 + seq % 3 };
        let upserts = batch((0..n_rows).map(|number| seq * 13 + number));
        for chunk in tail.draft(&upserts, &schema).expect("a draft") {
            index(&chunk);
        }
        tail.apply(WalSeq(seq), Some(&upserts), None, &schema)
            .expect("applied");
        unflushed_ids.extend(ids_of(&upserts));
        ids_after_claim.extend(ids_of(&upserts));
        if seq % 40 == 21 {
            tail.claim();
            claimed_seq = seq;
            ids_after_claim.clear();
        } else if seq % 40 == 38 {
            tail.forget(WalSeq(claimed_seq), &schema)
                .expect("forgotten");
            unflushed_ids.clone_from(&ids_after_claim);
        }
        let view = tail.view(WalSeq(seq));
        for chunk in view.chunks.iter() {
            let (index, is_built) = index(chunk);
            assert!(!is_built, "after {seq}");
            assert_eq!(*index, ids_of(chunk.rows()), "after {seq}");
        }
        let batches = view.visible().expect("rows");
        let mut visible_ids = Vec::from_iter(batches.iter().flat_map(ids_of));
        visible_ids.sort();
        assert!(visible_ids.iter().eq(&unflushed_ids), "after {seq}");
        assert_eq!(view.live_rows, unflushed_ids.len() as u64);
        assert_eq!(view.live_bytes, 8 * view.live_rows);
    }
}

#[test]
fn draft_of_a_write_that_lost_its_slot_is_not_taken_for_the_winner() {
    let schema = schema();
    let mut tail = Tail::default();
    tail.apply(WalSeq(1), Some(&batch([1, 2])), None, &schema)
        .expect("applied");
    tail.draft(&batch([3, 4]), &schema).expect("a draft");
    tail.apply(WalSeq(2), Some(&batch([5, 6])), None, &schema)
        .expect("applied");
    let view = tail.view(WalSeq(2));
    assert_eq!(ids_of(view.chunks[0].rows()), [1, 2, 5, 6].map(DocId::Uint));
}
