//! Reads a log without replaying its states: finds a slot by binary search, and reads on from there.
//!
//! Only blocks from the floor on are sure to belong to the log, so the caller must check the floor after reading.

use std::collections::VecDeque;
use std::ops::Range;

use futures::future;

use super::{Wal, check_location};
use crate::error::Result;
use crate::format::{Slot, path, wal as codec};
use crate::lsm::{SlotHeader, State};
use crate::rows;
use crate::types::{SlotName, WalSeq};

/// Slots read at once.
const READ_AHEAD_SLOTS: u64 = 16;
/// Bytes read at once, judging by the size of the previous slot, and bytes of rows after which no more are decoded.
const READ_AHEAD_BYTES: u64 = 32 << 20;

impl Wal {
    /// Finds the last retained slot up to `state` for which `is_early` holds, assuming that it holds for all before it.
    ///
    /// Errors: `Unavailable`; `Corrupted` naming the slot.
    pub async fn last_slot(
        &self,
        state: &State,
        is_early: impl Fn(&SlotHeader) -> bool + Sync,
    ) -> Result<Option<SlotHeader>> {
        let is_early = |header: &SlotHeader| header.seq <= state.seq && is_early(header);
        let blocks = state.floor..state.next_slot().block + 1;
        let head = self
            .bisect(blocks, |block| SlotName { block, idx: 0 }, &is_early)
            .await?;
        let Some(head) = head else { return Ok(None) };
        let slot_in_block = |idx| SlotName {
            idx: idx as u32,
            ..head.slot
        };
        let later_slot = self
            .bisect(1..state.rotation.slots_max.into(), slot_in_block, &is_early)
            .await?;
        Ok(later_slot.or(Some(head)))
    }

    async fn bisect(
        &self,
        mut range: Range<u64>,
        slot: impl Fn(u64) -> SlotName + Send,
        is_early: &(impl Fn(&SlotHeader) -> bool + Sync),
    ) -> Result<Option<SlotHeader>> {
        let mut last_early = None;
        while !range.is_empty() {
            let middle_index = range.start.midpoint(range.end);
            let middle_slot = slot(middle_index);
            match self.read_header(middle_slot).await?.filter(is_early) {
                Some(header) => (last_early, range.start) = (Some(header), middle_index + 1),
                None => range.end = middle_index,
            }
        }
        Ok(last_early)
    }
}

/// A reader of consecutive slots.
#[derive(Debug)]
pub struct SlotReader {
    wal: Wal,
    /// The last slot that was fetched.
    last_header: SlotHeader,
    fetched_slots: VecDeque<Slot>,
}

impl SlotReader {
    /// Creates a reader of the slots after `last_header`.
    pub fn after(wal: Wal, last_header: SlotHeader) -> Self {
        Self {
            wal,
            last_header,
            fetched_slots: VecDeque::new(),
        }
    }

    /// Reads the next slot, which must exist by `until_seq`; `None` if it is gone. Errors: as `Wal::read_slot`.
    pub async fn next(&mut self, until_seq: WalSeq) -> Result<Option<Slot>> {
        let SlotName { block, idx } = self.last_header.slot;
        // A block may end after any slot.
        for first_slot in [
            SlotName {
                block,
                idx: idx + 1,
            },
            SlotName {
                block: block + 1,
                idx: 0,
            },
        ] {
            if self.fetched_slots.is_empty() {
                self.fetch(first_slot, until_seq).await?;
            }
        }
        Ok(self.fetched_slots.pop_front())
    }

    async fn fetch(&mut self, first_slot: SlotName, until_seq: WalSeq) -> Result<()> {
        let n_fitting =
            (READ_AHEAD_BYTES / self.last_header.body_bytes.max(1)).clamp(1, READ_AHEAD_SLOTS);
        let count = n_fitting.min(until_seq.0.saturating_sub(self.last_header.seq.0)) as u32;
        let names =
            (first_slot.idx..first_slot.idx + count).map(|idx| SlotName { idx, ..first_slot });
        let keys = Vec::from_iter(names.clone().map(|name| path::slot(self.wal.id, name)));
        let objects = future::try_join_all(keys.iter().map(|key| self.wal.bucket.get(key))).await?;
        let mut decoded_bytes = 0;
        for ((name, key), object) in names.zip(&keys).zip(objects) {
            // Slots are compressed, so only decoding tells their size.
            let Some(object) = object.found().filter(|_| decoded_bytes < READ_AHEAD_BYTES) else {
                break;
            };
            let slot = match codec::decode(key, &object.bytes) {
                Ok(slot) if check_location(key, name, &slot.header).is_ok() => Some(slot),
                // It is read again, and its damage reported.
                _ => self.wal.read_slot(name).await?,
            };
            match slot.filter(|slot| slot.header.seq == self.last_header.seq.next()) {
                Some(slot) => {
                    decoded_bytes +=
                        slot.effects.upserts.as_ref().map_or(0, rows::memory_bytes) as u64;
                    self.last_header = slot.header;
                    self.fetched_slots.push_back(slot);
                }
                None => break,
            }
        }
        Ok(())
    }
}
