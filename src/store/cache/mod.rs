//! Segment files in memory: verified blocks of 64 KiB, fetched once however many ask, and what was decoded
//! from them.
//!
//! Owns: which blocks are kept, which requests are made for the others, the proof of each block against
//! its file's checksums. Must not know: what a file holds, where its checksums stand, when it is deleted.
//! Read [`BlockCache::read`] first, then `coalesce.rs`, `flight.rs` and `fetch.rs`; `share.rs` for what a
//! scan may keep; `disk.rs` and `folder.rs` for what is found again on a disk.
//!
//! Starts no task and no thread and reads no clock: a fetch is driven by the readers that wait for it, so
//! the same calls in the same order make the same requests in the same order.

use std::any::Any;
use std::collections::BTreeMap;
use std::fmt;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use futures::future::try_join_all;

use super::{Bucket, count};
use crate::error::Result;
use crate::runtime::{FairTurns, MemoryBudget, Permit, TurnLimits};
use crate::telemetry::metrics::CacheMetrics;
use crate::types::{ObjectRef, limits};

mod assemble;
pub mod coalesce;
mod decoded;
mod disk;
mod evict;
mod fetch;
mod flight;
mod folder;
mod memory;
mod pieces;
mod share;
mod source;
#[cfg(test)]
#[allow(clippy::single_range_in_vec_init, reason = "one range is asked for")]
mod tests;

use decoded::{Decoded, Priority};
use disk::DiskTier;
use evict::Renamed;
use flight::Flights;
use memory::MemoryTier;

pub use decoded::Shortcuts;
pub use disk::{Disk, StoredPart};
pub use folder::CacheFolder;
pub use share::{Purpose, ScanShare};

/// A file of a segment as the cache sees it: immutable, named by its content.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CachedFile {
    /// Its key in the bucket.
    pub path: Arc<str>,
    /// The bytes from 0 that `sums` covers; what lies behind them cannot be read here.
    pub bytes: u64,
    /// Name of its blocks here: [`BlockCache::name_of`] the xxh3-128 of the whole object.
    pub hash: u128,
    /// crc32c of each block of [`limits::FILE_BLOCK_BYTES`], the last one shorter.
    pub sums: Arc<[u32]>,
}

/// Whether blocks that had to be fetched stay in memory.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Admission {
    /// They stay, and push others out.
    Keep,
    /// They do not, unless somebody else who waits for them wants them kept.
    PassBy,
}

/// The bounds of a cache.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct CacheLimits {
    /// Memory for blocks and codes that stay, bytes, what it costs to keep them included.
    pub capacity_bytes: u64,
    /// Memory for decoded values that stay, bytes; or for one that is larger.
    pub decoded_bytes: u64,
    /// Memory for what filters were found to select, bytes; nothing of more than a quarter of it stays.
    pub selected_bytes: u64,
    /// Part of `capacity_bytes` that codes of vectors may take, half of it at most: blocks have the rest.
    pub codes_bytes: u64,
    /// What one scan may bring into the blocks that stay, bytes.
    pub scan_bytes: u64,
    /// Memory for requests that are under way, bytes; at least two of the largest request.
    pub in_flight_bytes: u64,
    /// Requests under way at once, at least 1.
    pub in_flight_gets: usize,
    /// Memory for what is decoded from blocks, bytes.
    pub work_bytes: u64,
    /// Longest wait of a request for its turn and for memory, milliseconds each.
    pub wait_ms: u64,
}

impl CacheLimits {
    /// The bounds for `total_bytes` that stay: three sixteenths are for decoded values, one for what filters select, the
    /// rest for blocks, and half of those for one scan. Codes of vectors may take half of what is for blocks. Requests
    /// under way get a quarter on top, from 32 MiB to 256 MiB.
    pub fn of_total(total_bytes: u64) -> Self {
        let selected_bytes = total_bytes / 16;
        let decoded_bytes = 3 * selected_bytes;
        let capacity_bytes = total_bytes - decoded_bytes - selected_bytes;
        Self {
            capacity_bytes,
            decoded_bytes,
            selected_bytes,
            codes_bytes: capacity_bytes / 2,
            scan_bytes: capacity_bytes / 2,
            in_flight_bytes: (total_bytes / 4).clamp(32 << 20, 256 << 20),
            in_flight_gets: limits::CACHE_GETS_MAX,
            work_bytes: limits::QUERY_BYTES_DEFAULT,
            wait_ms: 30_000,
        }
    }

    /// The same with other memory for what is decoded from blocks.
    #[must_use]
    pub fn with_work(mut self, bytes: u64) -> Self {
        self.work_bytes = bytes;
        self
    }
}

/// The blocks of all files of one bucket. Cloning shares them.
#[derive(Clone)]
pub struct BlockCache(Arc<Inner>);

/// What a fetch needs of the cache.
struct Inner {
    bucket: Arc<dyn Bucket>,
    memory: MemoryTier,
    disk: DiskTier,
    decoded: Decoded,
    selected: Decoded,
    codes: Decoded,
    renamed: Renamed,
    selected_bytes_max: u64,
    scan_bytes: u64,
    flights: Flights,
    gets: FairTurns,
    in_flight: MemoryBudget,
    work: MemoryBudget,
    wait_ms: u64,
    metrics: CacheMetrics,
}

/// A part of a file's content, wherever the file lies.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct PartKey {
    hash: u128,
    part: Part,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
enum Part {
    /// A block by its number.
    Block(u32),
    /// A range that is always asked for as it is, by its first byte.
    Piece(u64),
    /// What a value was decoded from that is kept instead of it, by its first byte.
    Source(u64),
}

impl BlockCache {
    /// Makes a cache in front of a bucket, its memory empty; `disk` may have parts from before.
    pub fn new(
        bucket: Arc<dyn Bucket>,
        disk: Option<Arc<dyn Disk>>,
        limits: CacheLimits,
        metrics: CacheMetrics,
    ) -> Self {
        let least_bytes = 2 * limits::CACHE_GET_BYTES_MAX;
        let codes_bytes = limits.codes_bytes.min(limits.capacity_bytes / 2);
        Self(Arc::new(Inner {
            bucket,
            memory: MemoryTier::new(limits.capacity_bytes, codes_bytes),
            disk: DiskTier::new(disk, metrics.clone()),
            decoded: Decoded::new(limits.decoded_bytes),
            selected: Decoded::new(limits.selected_bytes),
            codes: Decoded::new(codes_bytes),
            renamed: Renamed::default(),
            selected_bytes_max: limits.selected_bytes / 4,
            scan_bytes: limits.scan_bytes,
            flights: Flights::default(),
            gets: FairTurns::new(TurnLimits {
                total: limits.in_flight_gets.max(1),
                per_key: limits.in_flight_gets.max(1),
                // Each is of a read that was let in.
                waiting: usize::MAX,
                wait_ms: limits.wait_ms,
            }),
            in_flight: MemoryBudget::new(
                "block reads",
                limits.in_flight_bytes.max(least_bytes),
                limits.wait_ms,
            ),
            work: MemoryBudget::new("reading rows", limits.work_bytes, limits.wait_ms),
            wait_ms: limits.wait_ms,
            metrics,
        }))
    }

    /// Reads byte ranges of a file, in the order asked; each is proved by the checksums of its blocks.
    ///
    /// Blocks in memory are used, blocks that somebody fetches right now are waited for, the others are
    /// looked for on the disk and then fetched: neighbours in one request ([`coalesce`]). A block that does not match its checksum is
    /// fetched once more.
    ///
    /// Requests are counted for the caller whose read began them (`store::count`). Several callers may
    /// share a request, and then share its error.
    ///
    /// Errors: `Corrupted` where a block is wrong twice, or where `file` or a range makes no sense;
    /// `Unavailable` with code `object_missing` where the object is gone (refresh the state and look
    /// again), `store_unavailable` where the store fails, `unavailable` where no memory came free;
    /// `TooLarge` for more than [`limits::CACHE_READ_BYTES_MAX`] at once.
    ///
    /// Cancel safe: other readers of the same blocks go on with the requests that this one began. Poll it
    /// to its end or drop it: one that is kept without being polled may hold the turn of a request.
    pub async fn read(
        &self,
        file: &CachedFile,
        ranges: &[Range<u64>],
        admission: Admission,
    ) -> Result<Vec<Bytes>> {
        let found = self.read_blocks(file, ranges, admission).await?;
        assemble::cut(file, ranges, &found)
    }

    /// Reads the blocks that byte ranges of a file touch, whole, by their numbers; nothing is copied.
    ///
    /// Errors and cancel safety: as [`BlockCache::read`].
    pub async fn read_blocks(
        &self,
        file: &CachedFile,
        ranges: &[Range<u64>],
        admission: Admission,
    ) -> Result<BTreeMap<u32, Bytes>> {
        let wanted = assemble::wanted_blocks(file, ranges)?;
        let mut found = BTreeMap::new();
        let mut absent = Vec::new();
        for block in wanted {
            match self.0.memory.get(&file.key(block)) {
                Some(bytes) => {
                    found.insert(block, bytes);
                }
                None => absent.push(block),
            }
        }
        count::found_in_memory(found.values().map(Bytes::len).sum());
        if absent.is_empty() {
            self.0.metrics.observe_read(found.len(), 0, 0);
        } else {
            let waits = flight::join_or_start(&self.0, file, &absent, admission, &mut found);
            let pieces = try_join_all(waits).await;
            for piece in pieces.map_err(|error| error.duplicate())? {
                found.extend(piece.iter().cloned());
            }
        }
        Ok(found)
    }

    /// Takes bytes of a file that were read along with others: the blocks in them that are whole and right.
    pub fn take_blocks(&self, file: &CachedFile, start: u64, bytes: &Bytes) {
        for (number, block) in fetch::blocks_in(file, start, bytes) {
            let key = file.key(number);
            if !self.0.memory.contains(&key) {
                self.0.disk.put(key, &block);
                self.0.memory.insert(key, block);
            }
        }
    }

    /// Bytes of the blocks that ranges of a file touch and that are not in memory.
    ///
    /// Errors: `Corrupted` and `TooLarge` as of [`BlockCache::read`].
    pub fn absent_bytes(&self, file: &CachedFile, ranges: &[Range<u64>]) -> Result<u64> {
        let wanted = assemble::wanted_blocks(file, ranges)?.into_iter();
        let absent = wanted.filter(|block| !self.0.memory.contains(&file.key(*block)));
        let bytes = absent.map(|block| file.range_of(&(block..block + 1)));
        Ok(bytes.map(|range| range.end - range.start).sum())
    }

    /// About how many bytes of a file are in memory: one block of `every` is looked at and stands for them.
    pub fn kept_bytes(&self, file: &ObjectRef, every: u32) -> u64 {
        let n_blocks = u32::try_from(file.bytes.div_ceil(limits::FILE_BLOCK_BYTES));
        let looked_at = (0..n_blocks.unwrap_or(u32::MAX)).step_by(every.max(1) as usize);
        let hash = self.name_of(file.hash);
        let kept = looked_at.filter(|block| {
            let part = Part::Block(*block);
            self.0.memory.contains(&PartKey { hash, part })
        });
        let bytes = kept.count() as u64 * u64::from(every.max(1)) * limits::FILE_BLOCK_BYTES;
        bytes.min(file.bytes)
    }

    /// Reserves memory for about `bytes` that are decoded from blocks; whoever needs more than all has all of it.
    ///
    /// Errors: `Unavailable` with a time to wait if none came free in time. Cancel safe: nothing is reserved. Who holds
    /// some must not wait for more, nor for anybody who may.
    pub async fn reserve_work(&self, bytes: u64) -> Result<Permit> {
        self.0.work.reserve_most(bytes).await
    }

    /// Bytes that find a place: of the disk, or of memory where there is none.
    pub fn room_bytes(&self) -> u64 {
        self.0
            .disk
            .capacity_bytes()
            .unwrap_or(self.0.memory.capacity_bytes())
    }

    /// What one query's scan may bring in, bytes: the rest is for the blocks of others, whatever it reads.
    pub fn scan_bytes(&self) -> u64 {
        self.0.scan_bytes
    }

    /// Gives what was decoded from the object at `path` and kept.
    pub fn decoded<T: Any + Send + Sync>(&self, path: &str) -> Option<Arc<T>> {
        let found = self.0.decoded.get(path)?;
        self.0.metrics.hit_footers.inc();
        Some(found)
    }

    /// Finds a decoded value as [`Self::decoded`] does, by a numbered shortcut where there is one.
    pub fn decoded_by<T: Any + Send + Sync>(
        &self,
        shortcut: (&Shortcuts, u32),
        path: impl FnOnce() -> Arc<str>,
    ) -> Option<Arc<T>> {
        let found = self.0.decoded.get_by(shortcut, path)?;
        self.0.metrics.hit_footers.inc();
        Some(found)
    }

    /// Keeps what was decoded from the object at `path`, which takes `bytes`, until others push it out.
    pub fn keep_decoded<T: Any + Send + Sync>(&self, path: &Arc<str>, value: Arc<T>, bytes: u64) {
        self.0.metrics.missed_footers.inc();
        self.0.decoded.insert(path, value, bytes);
        let used_bytes = self.0.decoded.used_bytes();
        self.0.metrics.footer_bytes.set(used_bytes as i64);
    }

    /// Gives what was found for a filter over an object and kept; `key` names both.
    pub fn selected<T: Any + Send + Sync>(&self, key: &str) -> Option<Arc<T>> {
        let found = self.0.selected.get(key);
        self.0.metrics.observe_selection(found.is_some());
        found
    }

    /// Keeps what was found for a filter, which takes `bytes`, until others push it out; not if it is large.
    pub fn keep_selected<T: Any + Send + Sync>(&self, key: &str, value: Arc<T>, bytes: u64) {
        if bytes <= self.0.selected_bytes_max {
            self.0.selected.insert(&key.into(), value, bytes);
            let used_bytes = self.0.selected.used_bytes();
            self.0.metrics.selection_bytes.set(used_bytes as i64);
        }
    }

    /// Gives codes of vectors that are kept whole; `key` begins with the path of their object.
    pub fn codes<T: Any + Send + Sync>(
        &self,
        shortcut: (&Shortcuts, u32),
        key: impl FnOnce() -> Arc<str>,
    ) -> Option<Arc<T>> {
        self.0.codes.get_by(shortcut, key)
    }

    /// Keeps codes of vectors, which take `bytes`, until others push them out.
    pub fn keep_codes<T: Any + Send + Sync>(&self, key: &Arc<str>, value: Arc<T>, bytes: u64) {
        self.0.codes.insert(key, value, bytes);
        self.0.make_room_for_codes();
    }

    /// Keeps full vectors or a partial index in memory that codes leave free, until codes need it.
    pub fn keep_in_spare<T: Any + Send + Sync>(&self, key: &Arc<str>, value: Arc<T>, bytes: u64) {
        self.0.codes.insert_with(Priority::Low, key, value, bytes);
        self.0.make_room_for_codes();
    }

    /// Bytes for [`Self::keep_in_spare`]: half of the memory for codes stays free for those of other namespaces.
    pub fn spare_bytes(&self) -> u64 {
        (self.codes_room_bytes() / 2).saturating_sub(self.0.codes.used_bytes())
    }

    /// Counts bytes of codes that a search found in memory.
    pub fn count_codes(&self, n_bytes: u64) {
        self.0.metrics.observe_resident();
        count::found_in_memory(n_bytes as usize);
    }

    /// Bytes of codes of vectors that find a place.
    pub fn codes_room_bytes(&self) -> u64 {
        self.0.codes.capacity_bytes()
    }

    /// Bytes that blocks take in memory, what it costs to keep them included.
    pub fn used_bytes(&self) -> u64 {
        self.0.memory.used_bytes()
    }
}

impl Inner {
    /// Leaves blocks the memory that codes do not take.
    fn make_room_for_codes(&self) {
        let used_bytes = self.codes.used_bytes();
        self.memory.leave_room(used_bytes);
        self.metrics.code_bytes.set(used_bytes as i64);
    }
}

impl fmt::Debug for BlockCache {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("BlockCache")
            .field("bucket", &self.0.bucket.url())
            .field("used_bytes", &self.used_bytes())
            .finish_non_exhaustive()
    }
}

impl CachedFile {
    fn key(&self, block: u32) -> PartKey {
        PartKey {
            hash: self.hash,
            part: Part::Block(block),
        }
    }

    /// Where a block begins, or the file ends before it.
    fn start_of(&self, block: u32) -> u64 {
        (u64::from(block) * limits::FILE_BLOCK_BYTES).min(self.bytes)
    }

    /// The bytes of a run of blocks, cut where the file ends.
    fn range_of(&self, blocks: &Range<u32>) -> Range<u64> {
        self.start_of(blocks.start)..self.start_of(blocks.end)
    }
}
