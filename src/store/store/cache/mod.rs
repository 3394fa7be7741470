//! The segment file cache: verified 64 KiB blocks with single-flight fetches, and the values decoded from them.
//!
//! Owns: block admission and eviction, requests on a miss, checksum verification.
//! Must not know: what a file contains, where its checksums are stored, when it is deleted.
//! Read [`BlockCache::read`] first, then `rule.rs`, `flight.rs` and `fetch.rs`; `share.rs` for scan admission; `disk.rs`
//! and `folder.rs` for the disk tier.
//!
//! Spawns no tasks or threads and reads no clock. Readers drive their own fetches, so the sequence of requests is deterministic.

use std::any::Any;
use std::collections::BTreeMap;
use std::fmt;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use futures::future::try_join_all;

use super::{Bucket, count};
use crate::ThreadSafe;
use crate::error::Result;
use crate::runtime::Wait;
use crate::runtime::{FairSemaphore, MemoryBudget, Permit, SemaphoreLimits};
use crate::telemetry::metrics::CacheMetrics;
use crate::types::lock::{Mutex, RwLock};
use crate::types::{ObjectRef, limits};

mod assemble;
mod cache_limits;
mod coalesce;
mod copies;
mod decoded;
#[cfg(feature = "disk-cache")]
mod default_folder;
mod disk;
mod evict;
mod fetch;
mod flight;
#[cfg(feature = "disk-cache")]
mod folder;
#[cfg(feature = "disk-cache")]
mod folder_lock;
mod memory;
#[cfg(feature = "disk-cache")]
mod partition;
mod pieces;
mod presence;
mod query_share;
mod rent;
mod rule;
mod share;
mod source;
#[cfg(test)]
#[allow(clippy::single_range_in_vec_init, reason = "one range is asked for")]
mod tests;
mod whole;

use decoded::Priority;
pub use decoded::ValueCache;
use disk::DiskTier;
use evict::RekeyedFiles;
use flight::Flights;
use memory::MemoryTier;
use rent::Rents;

pub use self::assemble::Assembly;
pub use cache_limits::CacheLimits;
pub use copies::{CopyPlace, ObjectCopy};
pub use decoded::Shortcuts;
pub use disk::{ClearStamp, Disk, DiskRule, StoredPart};
#[cfg(feature = "disk-cache")]
pub use folder::CacheFolder;
pub use pieces::SummedPiece;
pub use presence::MemoryRange;
pub use query_share::QueryShare;
pub use rule::ReadRule;
pub use share::{Purpose, ScanShare};
pub use whole::WholeFetch;

/// An immutable, content-addressed segment file.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CachedFile {
    /// The object key.
    pub path: Arc<str>,
    /// Length of the prefix covered by `sums`. Later bytes cannot be read through the cache.
    pub bytes: u64,
    /// The cache key: [`BlockCache::name_of`] applied to the object's xxh3-128.
    pub hash: u128,
    /// crc32c of each block of [`limits::FILE_BLOCK_BYTES`], the last one shorter. `None` for a file whose pieces have their own
    /// checksums, which only [`BlockCache::read_summed`] may read.
    pub sums: Option<Arc<[u32]>>,
}

/// The place in which fetched blocks are cached. Readers that share a request get the highest of their admissions.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Admission {
    /// Nowhere: no query will read the blocks again.
    Bypass,
    /// On the disk, or else in unused memory if the store is remote.
    Spare,
    /// On the disk and in memory, evicting others.
    Keep,
}

/// The steps in which decoded values and filter results take their memory back from the blocks. Each resizes the block tier.
const VALUE_STEPS: u64 = 8;

/// The block cache of one bucket, shared by clones.
#[derive(Clone, ThreadSafe)]
pub struct BlockCache(Arc<Inner>);

/// Cache state, shared with fetches.
struct Inner {
    bucket: Arc<dyn Bucket>,
    rule: ReadRule,
    rents: Mutex<Rents>,
    /// Held while fetched bytes are admitted, so that no fetch which began before a clearing adds bytes after it.
    n_clearings: RwLock<u64>,
    memory: MemoryTier,
    disk: DiskTier,
    decoded: ValueCache,
    selected: ValueCache,
    codes: ValueCache,
    /// The size of one of the [`VALUE_STEPS`], of which blocks never get the first, and the further ones that have been needed.
    value_step_bytes: u64,
    n_value_steps: AtomicU64,
    /// The most that blocks and codes may take while memory is short.
    ceiling_bytes: AtomicU64,
    rekeyed: RekeyedFiles,
    selected_bytes_max: u64,
    scan_bytes: u64,
    flights: Flights,
    gets: FairSemaphore,
    in_flight: MemoryBudget,
    work: MemoryBudget,
    wait_ms: u64,
    metrics: CacheMetrics,
}

/// The key of a file part, independent of the file's path.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct PartKey {
    hash: u128,
    part: Part,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
enum Part {
    /// A block, by number.
    Block(u32),
    /// A range that is always read as a unit, by offset.
    Piece(u64),
    /// The source bytes of a cached decoded value, by offset.
    Source(u64),
}

impl BlockCache {
    /// Creates a cache in front of a bucket. Memory starts empty; `disk` may already hold parts.
    pub fn new(
        bucket: Arc<dyn Bucket>,
        disk: Option<Arc<dyn Disk>>,
        limits: CacheLimits,
        metrics: CacheMetrics,
    ) -> Self {
        let min_in_flight_bytes = 2 * limits::CACHE_GET_BYTES_MAX;
        let codes_bytes = limits.codes_bytes.min(limits.capacity_bytes / 2);
        let value_step_bytes = (limits.decoded_bytes + limits.selected_bytes) / VALUE_STEPS;
        let borrowed_bytes = (VALUE_STEPS - 1) * value_step_bytes;
        Self(Arc::new(Inner {
            rule: ReadRule::new(
                bucket.kind(),
                limits.request_price_bytes,
                limits.capacity_bytes,
            ),
            rents: Mutex::default(),
            n_clearings: RwLock::default(),
            bucket,
            memory: MemoryTier::new(
                limits.capacity_bytes + borrowed_bytes,
                codes_bytes + borrowed_bytes,
            ),
            value_step_bytes,
            n_value_steps: AtomicU64::new(0),
            disk: DiskTier::new(disk, metrics.clone()),
            decoded: ValueCache::new(limits.decoded_bytes),
            selected: ValueCache::new(limits.selected_bytes),
            codes: ValueCache::new(codes_bytes),
            ceiling_bytes: AtomicU64::new(u64::MAX),
            rekeyed: RekeyedFiles::default(),
            selected_bytes_max: limits.selected_bytes / 4,
            scan_bytes: limits.scan_bytes,
            flights: Flights::default(),
            gets: FairSemaphore::new(SemaphoreLimits {
                total: limits.in_flight_gets.max(1),
                per_key: limits.in_flight_gets.max(1),
                // Every waiter belongs to a read that was already admitted.
                waiting: usize::MAX,
                wait_ms: limits.wait_ms,
            }),
            in_flight: MemoryBudget::new(
                "block reads",
                limits.in_flight_bytes.max(min_in_flight_bytes),
                limits.wait_ms,
            )
            .for_admitted_work(),
            work: MemoryBudget::new("reading rows", limits.work_bytes, limits.wait_ms),
            wait_ms: limits.wait_ms,
            metrics,
        }))
    }

    /// Reads byte ranges of a file, in the given order, verified against the block checksums.
    ///
    /// Tries memory, then in-flight fetches, then the disk, then the store, by the [`ReadRule`].
    /// A block that fails its checksum is refetched once.
    ///
    /// Requests are attributed to the caller that started them (`store::count`). Callers that share a request share its error.
    ///
    /// Errors: `Corrupted` if a block fails verification twice, or `file` or a range is invalid; `Unavailable` with
    /// code `object_missing` if the object is gone (refresh the state and retry), `store_unavailable` if the store
    /// fails, `unavailable` if the wait for memory times out; `TooLarge` above [`limits::CACHE_READ_BYTES_MAX`].
    ///
    /// Cancel safe: other readers of the same blocks take over its requests. Poll it to completion or drop it: a
    /// suspended future may hold a request permit.
    pub async fn read(
        &self,
        file: &CachedFile,
        ranges: &[Range<u64>],
        admission: Admission,
    ) -> Result<Vec<Bytes>> {
        let blocks = self.read_blocks(file, ranges, admission).await?;
        assemble::cut(file, ranges, &blocks)
    }

    /// Like [`BlockCache::read`], but leaves the copying to the caller, who can move it off the event loop.
    pub async fn read_deferred(
        &self,
        file: &CachedFile,
        ranges: Vec<Range<u64>>,
        admission: Admission,
    ) -> Result<Assembly> {
        let blocks = self.read_blocks(file, &ranges, admission).await?;
        Ok(Assembly {
            file: file.clone(),
            ranges,
            blocks,
        })
    }

    /// Reads the whole blocks that the ranges overlap, keyed by block number, without copying.
    ///
    /// Errors and cancel safety: as [`BlockCache::read`].
    pub async fn read_blocks(
        &self,
        file: &CachedFile,
        ranges: &[Range<u64>],
        admission: Admission,
    ) -> Result<BTreeMap<u32, Bytes>> {
        let block_numbers = assemble::overlapped_blocks(file, ranges)?;
        let mut blocks = BTreeMap::new();
        let mut misses = Vec::new();
        for block in block_numbers {
            match self.0.memory.get(&file.key(block)) {
                Some(bytes) => {
                    blocks.insert(block, bytes);
                }
                None => misses.push(block),
            }
        }
        count::record_memory_hit(blocks.values().map(Bytes::len).sum());
        if misses.is_empty() {
            self.0.metrics.observe_read(blocks.len(), 0, 0);
        } else {
            let flights = flight::join_or_start(&self.0, file, &misses, admission, &mut blocks);
            let _wait = Wait::Store.begin();
            let results = try_join_all(flights).await;
            for fetched in results.map_err(|error| error.duplicate())? {
                fetched.copy_into(&mut blocks, &misses)?;
            }
        }
        Ok(blocks)
    }

    /// Caches the complete, valid blocks in bytes that were read elsewhere.
    pub fn take_blocks(&self, file: &CachedFile, start: u64, bytes: &Bytes) {
        self.insert_blocks(file, start, bytes, self.0.disk.accepts(&file.path));
    }

    /// Like [`Self::take_blocks`], for a file that this server has just written.
    ///
    /// Only a small file goes to the disk too. Beside heavy writes, merges replace most larger files within seconds, and copying all
    /// of them would keep the disk busy. A larger file that lasts reaches the disk when it is fetched.
    pub fn take_written_blocks(&self, file: &CachedFile, start: u64, bytes: &Bytes) {
        let goes_to_disk = self.0.rule.is_small(file.bytes) && self.0.disk.accepts(&file.path);
        self.insert_blocks(file, start, bytes, goes_to_disk);
    }

    fn insert_blocks(&self, file: &CachedFile, start: u64, bytes: &Bytes, goes_to_disk: bool) {
        for (block_number, block) in fetch::blocks_in(file, start, bytes) {
            let key = file.key(block_number);
            if !self.0.memory.contains(&key) {
                if goes_to_disk {
                    self.0.disk.put(key, &block);
                }
                self.0.memory.insert(key, block);
            }
        }
        self.observe_used_bytes();
    }

    /// Returns the size of the blocks that the ranges overlap and that are not in memory.
    ///
    /// Errors: `Corrupted` and `TooLarge`, as [`BlockCache::read`].
    pub fn absent_bytes(&self, file: &CachedFile, ranges: &[Range<u64>]) -> Result<u64> {
        let block_numbers = assemble::overlapped_blocks(file, ranges)?.into_iter();
        let misses = block_numbers.filter(|block| !self.0.memory.contains(&file.key(*block)));
        let bytes = misses.map(|block| file.range_of(&(block..block + 1)));
        Ok(bytes.map(|range| range.end - range.start).sum())
    }

    /// Estimates how many bytes of a file are in memory by sampling one block in `stride`.
    pub fn kept_bytes(&self, file: &ObjectRef, stride: u32) -> u64 {
        let n_blocks = u32::try_from(file.bytes.div_ceil(limits::FILE_BLOCK_BYTES));
        let sample = (0..n_blocks.unwrap_or(u32::MAX)).step_by(stride.max(1) as usize);
        let hash = self.name_of(file.hash);
        let hits = sample.filter(|block| {
            let part = Part::Block(*block);
            self.0.memory.contains(&PartKey { hash, part })
        });
        let bytes = hits.count() as u64 * u64::from(stride.max(1)) * limits::FILE_BLOCK_BYTES;
        bytes.min(file.bytes)
    }

    /// Reserves `bytes` of working memory for decoding, clamped to the whole budget.
    ///
    /// Errors: `Unavailable` with a retry delay on timeout. Cancel safe: nothing is reserved. To avoid deadlock, a
    /// holder must not wait for another reservation, directly or through another task.
    pub async fn reserve_work(&self, bytes: u64) -> Result<Permit> {
        self.0.work.reserve_clamped(bytes).await
    }

    /// Like [`Self::reserve_work`], for a step of an ordinary search. Does not wait for room under the limit of the process: waiting
    /// searches would fill the places of all queries.
    pub async fn reserve_step(&self, bytes: u64) -> Result<Permit> {
        let budget = self.0.work.clone().for_admitted_work();
        budget.reserve_clamped(bytes).await
    }

    /// Like [`Self::reserve_work`], for a result. Leaves half of the budget to the scans of other queries.
    pub async fn reserve_result(&self, bytes: u64) -> Result<Permit> {
        self.reserve_work(bytes.min(self.0.work.total_bytes() / 2))
            .await
    }

    /// Creates the share of the working memory for a new query.
    pub fn query_share(&self) -> QueryShare {
        QueryShare::of(self.0.work.total_bytes())
    }

    /// The rule by which files are read.
    pub fn rule(&self) -> ReadRule {
        self.0.rule
    }

    /// Capacity of the disk tier, or of memory if there is no disk, bytes.
    pub fn room_bytes(&self) -> u64 {
        self.0.room_bytes()
    }

    /// Memory that codes can take without evicting a block, bytes.
    pub fn unused_bytes(&self) -> u64 {
        self.0.memory.unused_bytes()
    }

    /// Maximum bytes that one query's scan may admit, which protects other queries' blocks.
    pub fn scan_bytes(&self) -> u64 {
        self.0.scan_bytes
    }

    /// Returns the cached value decoded from the object at `path`.
    pub fn decoded<T: Any + Send + Sync>(&self, path: &str) -> Option<Arc<T>> {
        let value = self.0.decoded.get(path)?;
        self.0.metrics.hit_footers.inc();
        Some(value)
    }

    /// Like [`Self::decoded`], but tries a numbered shortcut first.
    pub fn decoded_by<T: Any + Send + Sync>(
        &self,
        shortcut: (&Shortcuts, u32),
        path: impl FnOnce() -> Arc<str>,
    ) -> Option<Arc<T>> {
        let value = self.0.decoded.get_by(shortcut, path)?;
        self.0.metrics.hit_footers.inc();
        Some(value)
    }

    /// Caches a value of size `bytes` decoded from the object at `path`.
    pub fn keep_decoded<T: Any + Send + Sync>(&self, path: &Arc<str>, value: Arc<T>, bytes: u64) {
        self.0.metrics.missed_footers.inc();
        self.0.decoded.insert(path, value, bytes);
        let used_bytes = self.0.decoded.used_bytes();
        self.0.metrics.footer_bytes.set(used_bytes as i64);
        self.0.reserve_for_values();
    }

    /// Returns a cached filter result; `key` identifies the object and the filter.
    pub fn selected<T: Any + Send + Sync>(&self, key: &str) -> Option<Arc<T>> {
        let value = self.0.selected.get(key);
        self.0.metrics.observe_selection(value.is_some());
        value
    }

    /// Caches a filter result or a derived value of size `bytes`, unless it is too large.
    pub fn keep_selected<T: Any + Send + Sync>(&self, key: &str, value: Arc<T>, bytes: u64) {
        if bytes <= self.0.selected_bytes_max {
            self.0.selected.insert(&key.into(), value, bytes);
            let used_bytes = self.0.selected.used_bytes();
            self.0.metrics.selection_bytes.set(used_bytes as i64);
            self.0.reserve_for_values();
        }
    }

    /// Returns a small value that shares the memory of filter results, but not their count of hits.
    pub fn derived<T: Any + Send + Sync>(&self, key: &str) -> Option<Arc<T>> {
        self.0.selected.get(key)
    }

    /// Caches the log position of a closed namespace, of size `bytes`, beside the decoded values.
    pub fn remember<T: Any + Send + Sync>(&self, key: &str, value: Arc<T>, bytes: u64) {
        self.0.decoded.insert(&key.into(), value, bytes);
        self.0.reserve_for_values();
    }

    /// Removes and returns a value of [`Self::remember`].
    pub fn recall<T: Any + Send + Sync>(&self, key: &str) -> Option<Arc<T>> {
        self.0.decoded.take(key)
    }

    /// Returns resident vector codes; `key` starts with their object's path.
    pub fn codes<T: Any + Send + Sync>(
        &self,
        shortcut: (&Shortcuts, u32),
        key: impl FnOnce() -> Arc<str>,
    ) -> Option<Arc<T>> {
        self.0.codes.get_by(shortcut, key)
    }

    /// Caches vector codes of size `bytes`.
    pub fn keep_codes<T: Any + Send + Sync>(&self, key: &Arc<str>, value: Arc<T>, bytes: u64) {
        self.0.codes.insert(key, value, bytes);
        self.0.resize_blocks();
    }

    /// Caches full vectors in spare code memory, until codes need it.
    pub fn keep_in_spare<T: Any + Send + Sync>(&self, key: &Arc<str>, value: Arc<T>, bytes: u64) {
        self.0.codes.insert_with(Priority::Low, key, value, bytes);
        self.0.resize_blocks();
    }

    /// Bytes available to [`Self::keep_in_spare`]. Half of the code memory stays free for other namespaces.
    pub fn spare_bytes(&self) -> u64 {
        (self.codes_room_bytes() / 2).saturating_sub(self.0.codes.used_bytes())
    }

    /// Records a hit on `n_bytes` of resident codes.
    pub fn count_codes(&self, n_bytes: u64) {
        self.0.metrics.observe_resident();
        count::record_memory_hit(n_bytes as usize);
    }

    /// Capacity for vector codes, bytes.
    pub fn codes_room_bytes(&self) -> u64 {
        self.0.codes.capacity_bytes()
    }

    /// Memory used by blocks, including overhead, bytes.
    pub fn used_bytes(&self) -> u64 {
        self.0.memory.used_bytes()
    }
}

impl Inner {
    fn room_bytes(&self) -> u64 {
        let disk_bytes = self.disk.capacity_bytes();
        disk_bytes.unwrap_or_else(|| self.memory.capacity_bytes() - self.value_bytes())
    }

    /// Whether memory holds a part, or the disk is likely to.
    fn holds(&self, key: &PartKey) -> bool {
        self.memory.contains(key) || self.disk.may_have(key)
    }

    /// Whether memory takes `n_bytes` of a file.
    fn admits_to_memory(&self, file: &CachedFile, admission: Admission, n_bytes: u64) -> bool {
        match admission {
            Admission::Bypass => false,
            Admission::Spare => {
                self.rule.is_priced()
                    && !self.disk.accepts(&file.path)
                    && n_bytes <= self.memory.unused_bytes()
            }
            Admission::Keep => true,
        }
    }

    /// Whether a file is being fetched whole, or waits for that.
    fn is_claimed(&self, file: &CachedFile) -> bool {
        self.rule.is_priced() && self.rents.lock().is_claimed(file.hash)
    }

    /// Counts requests for `n_bytes` of a file towards fetching the file whole.
    fn charge(&self, file: &CachedFile, n_requests: usize, n_bytes: u64) {
        if self.rule.is_priced() && n_requests > 0 {
            let room_bytes = self.room_bytes();
            let mut rents = self.rents.lock();
            rents.charge(file.hash, n_requests as u64, n_bytes, room_bytes);
        }
    }

    /// Resizes the block tier to the memory that codes and values leave.
    fn resize_blocks(&self) {
        self.memory.lend_capacity(|| {
            let ceiling_bytes = self.ceiling_bytes.load(Ordering::Relaxed);
            let withheld_bytes = self.memory.capacity_bytes().saturating_sub(ceiling_bytes);
            self.codes.used_bytes() + self.value_bytes().max(withheld_bytes)
        });
        let used_bytes = self.codes.used_bytes();
        self.metrics.code_bytes.set(used_bytes as i64);
    }

    /// The memory that decoded values and filter results have taken back.
    fn value_bytes(&self) -> u64 {
        self.n_value_steps.load(Ordering::Relaxed) * self.value_step_bytes
    }

    /// Takes memory from the blocks for good, so that values which come and go cause no resizes.
    fn reserve_for_values(&self) {
        let used_bytes = self.decoded.used_bytes() + self.selected.used_bytes();
        let n_steps = (used_bytes / self.value_step_bytes.max(1)).min(VALUE_STEPS - 1);
        if self.n_value_steps.fetch_max(n_steps, Ordering::Relaxed) < n_steps {
            self.resize_blocks();
        }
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
    fn n_blocks(&self) -> u32 {
        assemble::block_range(&(0..self.bytes)).end
    }

    fn key(&self, block: u32) -> PartKey {
        PartKey {
            hash: self.hash,
            part: Part::Block(block),
        }
    }

    /// The offset of a block, clamped to the file length.
    fn start_of(&self, block: u32) -> u64 {
        (u64::from(block) * limits::FILE_BLOCK_BYTES).min(self.bytes)
    }

    /// The byte range of a run of blocks, clamped to the file length.
    fn range_of(&self, blocks: &Range<u32>) -> Range<u64> {
        self.start_of(blocks.start)..self.start_of(blocks.end)
    }
}
