//! The goldens of a distributed load: its entry in the log, and the manifest after it.

use elacsym_engine::format::Slot;
use elacsym_engine::lsm::{Deletions, Entry, Load, State};
use elacsym_engine::types::WalSeq;

use super::values;

/// A state whose last entry is a load.
pub(crate) fn state() -> State {
    State {
        loaded_at: Some(WalSeq(8)),
        slot_hash: values::state_linked().slot_hash,
        ..values::state_with_segments()
    }
}

/// A load of one segment with deleted rows. It replaces rows of two older ones, and has rows for the tail.
pub(crate) fn slot() -> Slot {
    let (flush, mut slot) = (values::flush_slot(), values::linked_slot());
    let (
        Entry::Flush {
            claim,
            mut segments,
            deletions,
            ..
        },
        Entry::Write(write),
    ) = (flush.entry, &mut slot.entry)
    else {
        panic!("a flush and a write");
    };
    segments[0].deletions = Deletions {
        generation: 1,
        rows: deletions[0].rows,
        bitmap: deletions[0].bitmap.clone(),
    };
    (write.keyed, write.schema, write.authors) = (Vec::new(), None, Vec::new());
    write.load = Some(Box::new(Load {
        claim,
        segments,
        deletions,
    }));
    (slot.header.seq, slot.header.slot) = (flush.header.seq, flush.header.slot);
    slot.effects.deletes = None;
    slot
}
