//! The memory tier and its eviction policy.

use std::fmt;

use bytes::Bytes;
use foyer_memory::{Cache, CacheBuilder, CacheEntry, S3FifoConfig};

use super::PartKey;
use crate::types::lock::Mutex;

/// Per-block overhead: the record, the index entry and the allocation.
const ENTRY_OVERHEAD_BYTES: usize = 256;

/// Minimum shard size. Each shard has its own lock: smaller shards reduce contention, larger ones evict more accurately.
const SHARD_BYTES_MIN: usize = 64 << 20;

const SHARDS_MAX: usize = 16;

/// A part of a file that stays readable while it is held, even if it is evicted.
pub(super) type HeldPart = CacheEntry<PartKey, Bytes>;

/// A size-bounded cache of verified blocks. S3-FIFO evicts blocks read only once first, which makes it scan resistant.
///
/// Uses only foyer's `get`, `insert` and `resize`, whose hash is deterministic, so the contents depend only on the calls.
pub(super) struct MemoryTier {
    blocks: Cache<PartKey, Bytes>,
    capacity: usize,
    shard_bytes: usize,
    /// Capacity lent to other caches, bytes.
    lent_bytes: Mutex<usize>,
}

impl MemoryTier {
    /// Creates a tier that may lend out `shared_bytes` of its capacity ([`Self::lend_capacity`]).
    pub(super) fn new(capacity_bytes: u64, shared_bytes: u64) -> Self {
        let capacity = usize::try_from(capacity_bytes).unwrap_or(usize::MAX);
        let n_shards = (capacity / SHARD_BYTES_MIN).clamp(1, SHARDS_MAX);
        let blocks = CacheBuilder::new(capacity)
            .with_name("elacsym")
            .with_shards(n_shards)
            .with_eviction_config(S3FifoConfig::default())
            .with_weighter(|_: &PartKey, bytes: &Bytes| weight(bytes))
            .build();
        let min_capacity =
            capacity.saturating_sub(usize::try_from(shared_bytes).unwrap_or(usize::MAX));
        Self {
            blocks,
            capacity,
            shard_bytes: min_capacity / n_shards,
            lent_bytes: Mutex::default(),
        }
    }

    pub(super) fn clear(&self) {
        self.blocks.clear();
    }

    /// Sets the capacity lent to other caches to about `bytes`, which is computed under the lock so that the last caller's figure is current.
    pub(super) fn lend_capacity(&self, bytes: impl FnOnce() -> u64) {
        // Resizing visits every entry, so do it in coarse steps.
        const STEP_BYTES: usize = 256 << 10;
        let mut lent_bytes = self.lent_bytes.lock();
        let bytes = usize::try_from(bytes()).unwrap_or(usize::MAX);
        let bytes = bytes / STEP_BYTES * STEP_BYTES;
        if std::mem::replace(&mut *lent_bytes, bytes) == bytes {
            return;
        }
        if let Err(error) = self.blocks.resize(self.capacity.saturating_sub(bytes)) {
            tracing::warn!(%error, "cannot resize the memory cache");
        }
    }

    pub(super) fn get(&self, key: &PartKey) -> Option<Bytes> {
        self.hold(key).map(|part| part.value().clone())
    }

    /// Like [`Self::get`], but lends the entry. A clone of the bytes would update their reference count, which is
    /// rarely in the processor's cache.
    pub(super) fn hold(&self, key: &PartKey) -> Option<HeldPart> {
        self.blocks.get(key)
    }

    /// Whether a block is cached. Does not count as an access.
    pub(super) fn contains(&self, key: &PartKey) -> bool {
        self.blocks.contains(key)
    }

    /// Inserts a block, which must own its allocation: a slice would keep its parent buffer alive.
    pub(super) fn insert(&self, key: PartKey, bytes: Bytes) {
        // A block larger than its shard would evict everything and still not fit.
        if weight(&bytes) <= self.shard_bytes {
            drop(self.blocks.insert(key, bytes));
        }
    }

    pub(super) fn capacity_bytes(&self) -> u64 {
        self.capacity as u64
    }

    /// Whether an insertion may evict something.
    pub(super) fn is_nearly_full(&self) -> bool {
        self.unused_bytes() == 0
    }

    /// The bytes that can be inserted or lent without an eviction. Shards fill unevenly, so an eighth does not count.
    pub(super) fn unused_bytes(&self) -> u64 {
        let capacity = self.capacity.saturating_sub(*self.lent_bytes.lock());
        (capacity - capacity / 8).saturating_sub(self.blocks.usage()) as u64
    }

    pub(super) fn used_bytes(&self) -> u64 {
        self.blocks.usage() as u64
    }
}

fn weight(bytes: &Bytes) -> usize {
    bytes.len() + ENTRY_OVERHEAD_BYTES
}

impl fmt::Debug for MemoryTier {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("MemoryTier")
            .field("used_bytes", &self.used_bytes())
            .finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::super::Part;
    use super::*;
    use crate::runtime::clock::SeededEntropy;
    use crate::types::Entropy;

    fn key(block: u32) -> PartKey {
        PartKey {
            hash: 1,
            part: Part::Block(block),
        }
    }

    fn block(fill_byte: u8) -> Bytes {
        Bytes::from(vec![fill_byte; 64 << 10])
    }

    #[test]
    fn eviction_respects_capacity_and_keeps_a_hot_block() {
        let capacity_bytes = 1 << 20;
        let tier = MemoryTier::new(capacity_bytes, 0);
        tier.insert(key(0), block(0));
        for n in 1..200 {
            assert!(tier.get(&key(0)).is_some(), "lost after {n} blocks");
            tier.insert(key(n), block(n as u8));
            assert!(tier.used_bytes() <= capacity_bytes, "{}", tier.used_bytes());
        }
        let n_kept = (0..200).filter(|n| tier.get(&key(*n)).is_some()).count();
        assert_eq!(n_kept, 15, "as many as fit");
    }

    /// Block n is read 1/n as often as the first, like terms, pages and tenants.
    #[test]
    fn zipf_reads_over_three_times_the_capacity_hit_above_80_percent() {
        let tier = MemoryTier::new(32 << 20, 0);
        let bytes = Bytes::from_static(&[0; 64 << 10]);
        let count = 3 * 512_u32;
        let sums: Vec<f64> = (1..=count)
            .scan(0.0, |sum, n| {
                *sum += 1.0 / f64::from(n);
                Some(*sum)
            })
            .collect();
        let random = SeededEntropy::new(9);
        let read = || {
            let share = random.next_u128() as f64 / u128::MAX as f64;
            let cumulative_weight = share * sums[sums.len() - 1];
            // Scatter the hottest blocks.
            let block =
                (sums.partition_point(|sum| *sum < cumulative_weight) as u32 * 7_919) % count;
            let hit = tier.get(&key(block)).is_some();
            if !hit {
                tier.insert(key(block), bytes.clone());
            }
            hit
        };
        let n_reads = 50_000;
        let _first = (0..n_reads).filter(|_| read()).count();
        let n_hits = (0..n_reads).filter(|_| read()).count();
        assert!(5 * n_hits > 4 * n_reads, "{n_hits} of {n_reads}");
    }

    #[test]
    fn lent_capacity_shrinks_the_tier_until_it_is_returned() {
        let tier = MemoryTier::new(1 << 20, 512 << 10);
        let fill = || (0..40).for_each(|n| tier.insert(key(n), block(1)));
        fill();
        assert!(tier.used_bytes() > 900 << 10);
        tier.lend_capacity(|| 512 << 10);
        assert!(tier.used_bytes() <= 512 << 10);
        fill();
        assert!(tier.used_bytes() <= 512 << 10);
        tier.lend_capacity(|| 0);
        fill();
        assert!(tier.used_bytes() > 900 << 10);
    }

    #[test]
    fn insert_of_a_block_above_the_capacity_keeps_nothing() {
        let tier = MemoryTier::new(64 << 10, 0);
        tier.insert(key(0), block(0));
        assert!(tier.get(&key(0)).is_none());
        assert_eq!(tier.used_bytes(), 0);
    }

    #[test]
    fn same_calls_keep_the_same_blocks() {
        let kept_blocks = || {
            let tier = MemoryTier::new(192 << 20, 0);
            for n in 0..6_000 {
                tier.insert(key(n), Bytes::from(vec![0; 60_000]));
                tier.get(&key(n / 3));
            }
            let kept_blocks = (0..6_000).filter(|n| tier.get(&key(*n)).is_some());
            kept_blocks.collect::<Vec<_>>()
        };
        let first_run = kept_blocks();
        assert!(first_run.len() > 3_000, "found {}", first_run.len());
        assert_eq!(first_run, kept_blocks());
    }
}
