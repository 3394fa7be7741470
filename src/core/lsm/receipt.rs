//! Receipts of keyed requests, which stop standing for their writes after a restore or an undo.
//!
//! Such a request is neither repeated nor applied again: its write may be gone, or may be part of the restored documents. The
//! receipts stay in the state, so that all versions derive the same manifests.

use std::collections::BTreeSet;

use super::State;
use super::entry::{Entry, Id16, KeyedRequest, WriteEntry};
use crate::error::{Code, Error, ErrorKind, Result};
use crate::types::WalSeq;

/// The `body` of a receipt that voids the earlier one of its key. To earlier versions it is another body, so they refuse too.
const VOID_BODY: Id16 = Id16(u128::MAX);

impl KeyedRequest {
    /// The receipt that voids the earlier one of `key`.
    pub fn void(key: Id16) -> Self {
        Self {
            key,
            body: VOID_BODY,
            rows_upserted: None,
            rows_patched: None,
            rows_deleted: None,
            rows_remaining: false,
            bytes_written: 0,
        }
    }
}

impl Entry {
    /// A write that only records receipts.
    pub fn of_receipts(batch: Id16, receipts: Vec<KeyedRequest>) -> Self {
        Self::Write(WriteEntry {
            batch,
            keyed: receipts,
            schema: None,
            authors: Vec::new(),
            load: None,
            positions: Default::default(),
        })
    }
}

impl State {
    /// Checks that the newest receipt of a key, from position `seq`, stands for its write. Errors: `Malformed`.
    pub fn check_receipt(&self, seq: WalSeq, receipt: &KeyedRequest) -> Result<()> {
        let cause = if receipt.body == VOID_BODY {
            format!("an undo at {seq}")
        } else if seq < self.reset_seq() {
            format!("a restore at {}", self.reset_seq())
        } else {
            return Ok(());
        };
        Err(Error::new(
            ErrorKind::Malformed,
            Code::IdempotencyKeyReused,
            format!(
                "this `Idempotency-Key` was used before {cause}, which may have taken its write back: use a new key to write again"
            ),
        ))
    }

    /// The receipts that a branch or copy of the documents at `seq` inherits, oldest first.
    pub fn receipts_through(&self, seq: WalSeq) -> Vec<KeyedRequest> {
        let receipts = self
            .standing_receipts()
            .filter(|(written, _)| *written <= seq);
        let mut receipts = Vec::from_iter(receipts.map(|(_, receipt)| receipt.clone()));
        receipts.reverse();
        receipts
    }

    /// The receipts that stand for their writes, with their positions, newest first.
    pub fn standing_receipts(&self) -> impl Iterator<Item = (WalSeq, &KeyedRequest)> {
        let mut seen_keys = BTreeSet::new();
        self.keyed
            .iter()
            .rev()
            .filter(move |(seq, receipt)| {
                seen_keys.insert(receipt.key) && self.check_receipt(*seq, receipt).is_ok()
            })
            .map(|(seq, receipt)| (*seq, receipt))
    }
}
