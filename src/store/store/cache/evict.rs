//! On-demand eviction of a file: changes its cache key, so that its cached parts become unreachable and age out. Erasure
//! empties the whole cache instead, since foyer cannot overwrite one part.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;

use super::{BlockCache, ClearStamp};
use crate::error::Result;
use crate::runtime::memory_limit::ShrinkableCache;
use crate::types::ObjectRef;
use crate::types::lock::Mutex;

/// Maximum rekeyed files. On overflow the table is cleared; old parts become reachable again but are still correct.
const FILES_MAX: usize = 100_000;

/// Multiplier of a 128-bit congruential generator (PCG, O'Neill 2014), so keys do not repeat.
const KEY_MULTIPLIER: u128 = 0x2360_ed05_1fc6_5da4_4385_df64_9fcc_f645;

/// Replacement cache keys of evicted files.
#[derive(Debug, Default)]
pub(super) struct RekeyedFiles {
    keys: Mutex<BTreeMap<u128, u128>>,
}

impl BlockCache {
    /// Returns the current cache key of the file with this hash.
    pub fn name_of(&self, hash: u128) -> u128 {
        let keys = self.0.rekeyed.keys.lock();
        keys.get(&hash).copied().unwrap_or(hash)
    }

    /// Evicts a file and its decoded values from memory and disk. In-flight reads are unaffected.
    pub fn evict(&self, file: &ObjectRef) {
        let keep_none = |_: &str| false;
        self.0.decoded.remove_below(&file.path, keep_none);
        self.0.selected.remove_below(&file.path, keep_none);
        self.evict_codes(&file.path, keep_none);
        let mut keys = self.0.rekeyed.keys.lock();
        if keys.len() >= FILES_MAX {
            keys.clear();
        }
        let name = keys.entry(file.hash).or_insert(file.hash);
        *name = name.wrapping_mul(KEY_MULTIPLIER).wrapping_add(1);
    }

    /// The stamp of the disk's last [`BlockCache::clear`].
    pub fn disk_stamp(&self) -> ClearStamp {
        let disk = self.0.disk.disk.as_ref();
        disk.map(|disk| disk.stamp()).unwrap_or_default()
    }

    /// Empties the memory, and removes the files on the disk. Errors: `Unavailable`.
    pub async fn clear(&self, stamp: ClearStamp) -> Result<()> {
        *self.0.n_clearings.write() += 1;
        self.0.memory.clear();
        self.0.decoded.remove_below("", |_| false);
        self.0.selected.remove_below("", |_| false);
        self.evict_codes("", |_| false);
        match &self.0.disk.disk {
            Some(disk) => disk.clear(stamp).await,
            None => Ok(()),
        }
    }

    /// Evicts vector codes under the prefix `path`, except those matching `should_keep`.
    pub fn evict_codes(&self, path: &str, should_keep: impl Fn(&str) -> bool) {
        self.0.codes.remove_below(path, should_keep);
        self.0.resize_blocks();
    }
}

/// Blocks go first, down to an eighth. Footers and filter results stay: they are small, and every query needs them.
impl ShrinkableCache for BlockCache {
    fn shrinkable_bytes(&self) -> u64 {
        self.0.memory.used_bytes() + self.0.codes.used_bytes()
    }

    fn set_ceiling(&self, bytes: u64) {
        self.0.ceiling_bytes.store(bytes, Ordering::Relaxed);
        self.0.codes.set_ceiling(bytes - bytes / 8);
        self.0.resize_blocks();
    }
}
