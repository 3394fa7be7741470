//! Void slots: a slot that does not fit is damage only in a log that was not truncated there.

use super::*;
use crate::format::path;
use crate::lsm::State;
use crate::namespace::{TailLoad, load_tail};
use crate::types::{SlotName, WalSeq};
use crate::wal::{AdvanceOutcome, Proof, Wal};

/// A log of three writes whose second slot comes from another history, in which `extra` has another type.
struct Fork {
    wal: Wal,
    /// The states after the first and the last write.
    states: [State; 2],
}

impl Fork {
    async fn new() -> Self {
        let (bucket, with) = (memory(), |extra| {
            let mut batch = upsert([(2, 2)]);
            let upserts = batch.upserts_mut().expect("upserts");
            upserts[0].attributes.push(("extra".into(), extra));
            batch
        });
        let [writer, stale] = [1, 2].map(|seed| engine_on(Arc::clone(&bucket), seed));
        let write = async |engine: &Engine, batch| {
            engine.write(&name(), batch, None).await.expect("a commit");
            engine.catalog.get(&name()).expect("open")
        };
        let namespace = write(&writer, upsert([(1, 1)])).await;
        let first = (*namespace.view().state).clone();
        let key = path::slot(namespace.id(), first.next_slot());
        write(&stale, with(RawValue::Bool(true))).await;
        let void = bucket
            .get(&key)
            .await
            .expect("read")
            .found()
            .expect("a slot");
        bucket.delete(&key).await.expect("deleted");
        write(&writer, with(RawValue::Int(1))).await;
        write(&writer, upsert([(3, 3)])).await;
        bucket.delete(&key).await.expect("deleted");
        bucket.create(&key, void.bytes).await.expect("created");
        Self {
            wal: writer.shared.wal(namespace.id()),
            states: [first, (*namespace.view().state).clone()],
        }
    }

    /// Deletes the block's head, as a truncation does first.
    async fn begin_truncation(&self) {
        let head = path::slot(self.wal.id(), SlotName { block: 0, idx: 0 });
        self.wal.bucket().delete(&head).await.expect("deleted");
    }
}

#[tokio::test]
async fn broken_hash_chain_behind_a_truncation_reopens_the_log() {
    let fork = Fork::new().await;
    let advance = || fork.wal.advance(fork.states[0].clone(), Proof::default());
    let damage = advance().await.expect_err("the anchor holds");
    assert_eq!(damage.kind(), ErrorKind::Corrupted);
    fork.begin_truncation().await;
    assert!(matches!(advance().await, Ok(AdvanceOutcome::Reopen)));
}

#[tokio::test]
async fn tail_slot_with_a_wrong_schema_counts_as_missing_once_the_log_is_truncated() {
    let fork = Fork::new().await;
    let mut state = fork.states[1].clone();
    // The tail begins after the head.
    state.flushed_seq = WalSeq(1);
    let load = || load_tail(&fork.wal, state.clone(), None);
    assert!(load().await.is_err(), "the anchor holds");
    fork.begin_truncation().await;
    assert!(matches!(load().await, Ok(TailLoad::MissingSlot(_))));
}
