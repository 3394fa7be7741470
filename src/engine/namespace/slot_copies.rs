//! Copies of tail slots in the cache, so that a namespace which is closed and reopened reads each of its slots once.

use xxhash_rust::xxh3::xxh3_128_with_seed;

use crate::error::Result;
use crate::format::{Slot, path, wal as codec};
use crate::lsm::entry::Id16;
use crate::store::cache::{BlockCache, ObjectCopy};
use crate::types::SlotName;
use crate::wal::Wal;

/// The copies of slots that one process has made.
#[derive(Debug, Clone, Copy)]
pub(crate) struct SlotCopies<'a> {
    pub(crate) cache: &'a BlockCache,
    /// Differs between processes. The disk cache outlasts them, and meanwhile a log may be restored and written again.
    pub(crate) salt: u64,
}

/// A slot, and where it was read.
pub(super) struct TailSlot {
    pub(super) slot: Slot,
    pub(super) is_copy: bool,
}

impl SlotCopies<'_> {
    /// Reads the slot in which a state expects `batch`. Returns `None` if there is no slot. Errors: as `Wal::read_slot`.
    pub(super) async fn read(
        self,
        wal: &Wal,
        name: SlotName,
        batch: Id16,
    ) -> Result<Option<TailSlot>> {
        let key = path::slot(wal.id(), name);
        let identity = [key.as_bytes(), &batch.0.to_le_bytes()].concat();
        let hash = xxh3_128_with_seed(&identity, self.salt);
        let ObjectCopy { bytes, place } = self.cache.object_copy(hash).await;
        if let Some(Ok(slot)) = bytes.map(|bytes| codec::decode(&key, &bytes)) {
            return Ok(Some(TailSlot {
                slot,
                is_copy: true,
            }));
        }
        let Some((slot, bytes)) = wal.read_encoded_slot(name).await? else {
            return Ok(None);
        };
        if slot.entry.batch() == Some(batch) {
            self.cache.keep_object_copy(place, &key, &bytes);
        }
        Ok(Some(TailSlot {
            slot,
            is_copy: false,
        }))
    }
}
