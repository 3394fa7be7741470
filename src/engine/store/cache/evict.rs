//! On-demand eviction of a file: changes its cache key, so that its cached parts become unreachable and age out.

use std::collections::BTreeMap;

use parking_lot::Mutex;

use super::BlockCache;
use crate::types::ObjectRef;

/// Maximum rekeyed files. On overflow the table is cleared; old parts become reachable again but are still correct.
const FILES_MAX: usize = 100_000;

/// Multiplier of a 128-bit congruential generator (PCG, O'Neill 2014), so keys do not repeat.
const STEP: u128 = 0x2360_ed05_1fc6_5da4_4385_df64_9fcc_f645;

/// Replacement cache keys of evicted files.
#[derive(Debug, Default)]
pub(super) struct RekeyedFiles {
    names: Mutex<BTreeMap<u128, u128>>,
}

impl BlockCache {
    /// Returns the current cache key of the file with this hash.
    pub fn name_of(&self, hash: u128) -> u128 {
        let names = self.0.renamed.names.lock();
        names.get(&hash).copied().unwrap_or(hash)
    }

    /// Evicts a file and its decoded values from memory and disk. In-flight reads are unaffected.
    pub fn evict(&self, file: &ObjectRef) {
        let none = |_: &str| false;
        self.0.decoded.remove_below(&file.path, none);
        self.0.selected.remove_below(&file.path, none);
        self.evict_codes(&file.path, none);
        let mut names = self.0.renamed.names.lock();
        if names.len() >= FILES_MAX {
            names.clear();
        }
        let name = names.entry(file.hash).or_insert(file.hash);
        *name = name.wrapping_mul(STEP).wrapping_add(1);
    }

    /// Evicts vector codes under the prefix `path`, except those matching `kept`.
    pub fn evict_codes(&self, path: &str, kept: impl Fn(&str) -> bool) {
        self.0.codes.remove_below(path, kept);
        self.0.make_room_for_codes();
    }
}
