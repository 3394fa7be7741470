//! Write metadata: log positions, and links to preceding slots.

use futures::TryStreamExt;

use super::tools::{flush, handle, view, write};
use super::*;
use crate::format::wal::{self, Body};
use crate::lsm::{Entry, State};
use crate::rows;
use crate::store::cache::Purpose;
use crate::types::{AttrId, WalSeq};

/// The documents of all segments, each with the log position of its last write.
pub(super) async fn positions(engine: &Engine) -> Vec<(DocId, Value)> {
    let mut found = Vec::new();
    for reader in view(engine).await.segments.iter() {
        let read = reader.columns(&[AttrId::SEQ], true, None, &Purpose::Rows, Ok);
        let read: Vec<_> = read
            .await
            .expect("a read")
            .try_collect()
            .await
            .expect("rows");
        for batch in read.into_iter().map(|read| read.batch) {
            let ids = rows::ids_of(rows::id_column(&batch)).into_iter();
            found.extend(
                ids.zip(0..)
                    .map(|(id, row)| (id, rows::value_at(&batch, AttrId::SEQ, row))),
            );
        }
    }
    found
}

#[tokio::test]
async fn segments_keep_the_log_position_of_each_documents_last_write() {
    let engine = engine_on(memory(), 1);
    let at = |id, WalSeq(seq)| (DocId::Uint(id), Value::Uint(seq));
    let first = write(&engine, upsert([(1, 1_900), (2, 1_901), (4, 1_902)])).await;
    let second = write(&engine, upsert([(3, 1_903), (4, 1_904)])).await;
    flush(&engine).await;
    let flushed = [at(1, first), at(2, first), at(3, second), at(4, second)];
    assert_eq!(positions(&engine).await, flushed);
    let third = write(&engine, upsert([(2, 2_000)])).await;
    flush(&engine).await;
    engine.compact(&name(), false).await.expect("a merge");
    assert_eq!(view(&engine).await.segments.len(), 1);
    let merged = [at(1, first), at(2, third), at(3, second), at(4, second)];
    assert_eq!(positions(&engine).await, merged);
    let stats = engine.stats(&name()).await.expect("an answer");
    assert_eq!(stats.segments.logical_bytes, 4 * 24, "they weigh nothing");
}

async fn state(engine: &Engine) -> Arc<State> {
    Arc::clone(&view(engine).await.state)
}

#[tokio::test]
async fn tampered_slot_breaks_the_hash_chain_at_the_next_slot() {
    let bucket = memory();
    let engine = engine_on(Arc::clone(&bucket), 1);
    let mut keys = Vec::new();
    for id in 1..4 {
        write(&engine, upsert([(id, 1_900)])).await;
        let state = state(&engine).await;
        let slot = state.slot_of(state.seq).expect("it is in the table");
        keys.push(path::slot(handle(&engine).await.id(), slot));
    }
    drop(engine);
    let good = bucket
        .get(&keys[1])
        .await
        .expect("an answer")
        .into_bytes()
        .expect("a slot");
    // Replace the second document, keeping all checksums valid.
    let mut slot = wal::decode(&keys[1], &good).expect("a whole slot");
    let other = bucket
        .get(&keys[0])
        .await
        .expect("an answer")
        .into_bytes()
        .expect("a slot");
    slot.effects = wal::decode(&keys[0], &other).expect("a whole slot").effects;
    assert!(matches!(slot.entry, Entry::Write(_)));
    let mut body = Body::encode(&slot.entry, &slot.effects).expect("it encodes");
    bucket
        .put(&keys[1], body.seal(&slot.header))
        .await
        .expect("a put");
    let cold = engine_on(Arc::clone(&bucket), 2);
    let error = cold
        .query_one(&name(), all())
        .await
        .expect_err("the chain is broken");
    assert_eq!(error.kind(), ErrorKind::Corrupted);
    assert_eq!(error.object(), Some(keys[2].as_str()), "{error}");
    bucket.put(&keys[1], good).await.expect("a put");
    let cold = engine_on(Arc::clone(&bucket), 3);
    assert_eq!(
        cold.query_one(&name(), all())
            .await
            .expect("a reply")
            .rows
            .len(),
        3
    );
}
