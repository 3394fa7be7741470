//! Voids the receipts of the keyed requests that an undo takes back, so that no repeat reports them as written.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;
use std::sync::Arc;

use crate::error::Result;
use crate::lsm::Entry;
use crate::lsm::entry::KeyedRequest;
use crate::maintain;
use crate::namespace::{Namespace, not_retained};
use crate::types::WalSeq;
use crate::wal::SlotReader;

/// Voids the receipts of the commits in `range` that the API key `author` took part in, or of all. Call it before the undo
/// writes, so that a crash leaves none standing.
///
/// Errors: `Gone` if the log does not reach back far enough; as `write`. Cancel safe when run on its own task.
pub(super) async fn void_receipts(
    namespace: &Arc<Namespace>,
    author: Option<&Arc<str>>,
    range: &RangeInclusive<WalSeq>,
) -> Result<()> {
    let state = Arc::clone(&namespace.view().state);
    let standing_receipts = state.standing_receipts();
    let mut receipts: Vec<_> = standing_receipts
        .filter(|(seq, _)| seq >= range.start())
        .collect();
    let Some(&(newest_receipt_seq, _)) = receipts.first() else {
        return Ok(());
    };
    let selected_seqs = selected_writes(namespace, author, range, newest_receipt_seq).await?;
    receipts.retain(|(seq, _)| selected_seqs.contains(seq));
    if receipts.is_empty() {
        return Ok(());
    }
    let void_commit = maintain::commit_with(namespace, |state, batch| {
        maintain::check_writable(namespace, state)?;
        let void_requests = receipts
            .iter()
            .map(|(_, receipt)| KeyedRequest::void(receipt.key));
        Ok(Some(Entry::of_receipts(batch, void_requests.collect())))
    });
    void_commit.await.map(drop)
}

/// The positions up to `last_seq` of the write entries that `author` and `range` select.
async fn selected_writes(
    namespace: &Namespace,
    author: Option<&Arc<str>>,
    range: &RangeInclusive<WalSeq>,
    last_seq: WalSeq,
) -> Result<BTreeSet<WalSeq>> {
    let (wal, view, first_seq) = (&namespace.wal, namespace.view(), *range.start());
    let not_retained_error = || not_retained(&namespace.name, first_seq, view.seq);
    let preceding_slot = wal.last_slot(&view.state, |header| header.seq < first_seq);
    let preceding_slot = preceding_slot.await?.ok_or_else(not_retained_error)?;
    let (mut slots, mut seq) = (
        SlotReader::after(wal.clone(), preceding_slot),
        preceding_slot.seq,
    );
    // The receipt of a bulk load follows its segment, possibly after the end of the range.
    let (mut selected, mut awaits_receipt) = (BTreeSet::new(), false);
    while seq < last_seq && (seq < *range.end() || awaits_receipt) {
        let slot = slots.next(last_seq).await?.ok_or_else(not_retained_error)?;
        seq = slot.header.seq;
        match &slot.entry {
            Entry::Flush { claim, .. } => {
                awaits_receipt = claim.next() == seq && range.contains(&seq);
            }
            // The receipts that a branch or copy has inherited, whose writes no undo reaches.
            Entry::Write(_) if seq == view.state.reset_seq().next() && slot.effects.is_empty() => {}
            Entry::Write(write) => {
                let is_receipt = slot.effects.is_empty() && std::mem::take(&mut awaits_receipt);
                let is_author =
                    |key: &Arc<str>| write.authors.iter().any(|writer| writer.key == *key);
                if (is_receipt || range.contains(&seq)) && author.is_none_or(is_author) {
                    selected.insert(seq);
                }
            }
            _ => {}
        }
    }
    Ok(selected)
}
