//! The disk tier: file parts that survive eviction from memory and restarts.
//!
//! The tier only saves requests. A full, slow, corrupt or missing disk is treated as a cache miss.

use std::fmt;
use std::sync::{Arc, OnceLock};

use async_trait::async_trait;
use bytes::Bytes;
use futures::future::join_all;

use super::{CachedFile, Part, PartKey};
use crate::boxed;
use crate::error::Result;
use crate::runtime::clock::within_ms;
use crate::store::count;
use crate::telemetry::metrics::{CacheMetrics, DiskRead};
use crate::types::lock::Mutex;

/// Read timeout, milliseconds: the store would have responded by then.
const READ_TIMEOUT_MS: u64 = 100;

/// The longest wait for queued writes, milliseconds.
const WRITE_WAIT_MS: u64 = 2_000;

/// Reads skipped after a timeout. Doubles with each consecutive timeout, up to the maximum.
const BACKOFF_READS: u32 = 64;
const BACKOFF_READS_MAX: u32 = 16_384;

/// A part as stored on disk.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StoredPart {
    /// The content.
    pub bytes: Bytes,
    /// crc32c of the key and content; detects corruption and misdirected reads.
    pub sum: u32,
}

/// Unreliable storage for parts: may lose, corrupt or mix them up.
#[async_trait]
pub trait Disk: fmt::Debug + Send + Sync {
    /// Capacity, bytes.
    fn capacity_bytes(&self) -> u64;

    /// Whether a part may be present. Does no I/O.
    fn may_have(&self, key: &PartKey) -> bool;

    /// Returns a part, unverified, if it is readable. Cancel safe.
    async fn get(&self, key: &PartKey) -> Option<StoredPart>;

    /// Queues a best-effort write. Never blocks.
    fn put(&self, key: PartKey, part: StoredPart);

    /// Waits until all queued writes have completed or failed.
    async fn written(&self) {}

    /// The stamp of the last [`Disk::clear`], which survives a restart.
    fn stamp(&self) -> ClearStamp {
        ClearStamp::default()
    }

    /// Removes all parts from the medium, then records `stamp`. Errors: `Unavailable`; the stamp then stays.
    async fn clear(&self, _stamp: ClearStamp) -> Result<()> {
        Ok(())
    }
}

/// The moment at which a cache was last emptied.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct ClearStamp {
    /// The time, milliseconds since 1970.
    pub at_ms: i64,
    /// The number of the last erasure that had ended by then.
    pub erasure: u64,
}

/// The rule that tells by an object's key whether its parts may lie on the disk.
pub type DiskRule = Box<dyn Fn(&str) -> bool + Send + Sync>;

impl StoredPart {
    fn new(key: &PartKey, bytes: Bytes) -> Self {
        let sum = sum(key, &bytes);
        Self { bytes, sum }
    }
}

fn sum(key: &PartKey, bytes: &[u8]) -> u32 {
    crc32c::crc32c_append(crc32c::crc32c(&key.to_bytes()), bytes)
}

impl PartKey {
    /// Size of an encoded key, bytes.
    pub const BYTES: usize = 25;

    /// Encodes the key: hash, kind, then block number or offset, little-endian.
    pub fn to_bytes(self) -> [u8; Self::BYTES] {
        let (kind, position) = match self.part {
            Part::Block(block_number) => (0, u64::from(block_number)),
            Part::Piece(start) => (1, start),
            Part::Source(start) => (2, start),
        };
        let mut bytes = [0; Self::BYTES];
        bytes[..16].copy_from_slice(&self.hash.to_le_bytes());
        bytes[16] = kind;
        bytes[17..].copy_from_slice(&position.to_le_bytes());
        bytes
    }

    /// Decodes a key; `None` if it is invalid.
    pub fn from_bytes(bytes: &[u8; Self::BYTES]) -> Option<Self> {
        let (hash, after_hash) = bytes.split_first_chunk::<16>()?;
        let (kind, position) = after_hash.split_first()?;
        let position = u64::from_le_bytes(position.try_into().ok()?);
        let part = match kind {
            0 => Part::Block(u32::try_from(position).ok()?),
            1 => Part::Piece(position),
            2 => Part::Source(position),
            _ => return None,
        };
        let hash = u128::from_le_bytes(*hash);
        Some(Self { hash, part })
    }

    /// Whether the part is the source of a decoded value: small, and needed by every query.
    pub fn is_source(&self) -> bool {
        matches!(self.part, Part::Source(_))
    }
}

/// The optional disk tier. Adds checksum verification and a timeout to reads.
pub(super) struct DiskTier {
    pub(super) disk: Option<Arc<dyn Disk>>,
    pub(super) rule: OnceLock<DiskRule>,
    backoff: Mutex<Skips>,
    metrics: CacheMetrics,
}

/// The use of the disk that is skipped after a timeout, counted in reads so that it needs no clock.
#[derive(Debug, Default, Clone, Copy)]
struct Skips {
    /// Reads still to skip.
    reads_left: u32,
    /// Writes still to skip. Counted apart, since only hits end the backoff of reads, and an empty disk has none.
    writes_left: u32,
    /// Length of the previous backoff.
    last_length: u32,
}

impl DiskTier {
    pub(super) fn may_have(&self, key: &PartKey) -> bool {
        self.disk.as_ref().is_some_and(|disk| disk.may_have(key))
    }

    pub(super) fn new(disk: Option<Arc<dyn Disk>>, metrics: CacheMetrics) -> Self {
        Self {
            disk,
            rule: OnceLock::new(),
            backoff: Mutex::default(),
            metrics,
        }
    }

    /// Capacity, bytes; `None` without a disk.
    pub(super) fn capacity_bytes(&self) -> Option<u64> {
        self.disk.as_ref().map(|disk| disk.capacity_bytes())
    }

    /// Reads parts concurrently and returns them in the order of `keys`. Cancel safe.
    pub(super) async fn get_all(&self, keys: &[PartKey]) -> Vec<Option<Bytes>> {
        match &self.disk {
            None => vec![None; keys.len()],
            Some(disk) => self.get_each(disk, keys).await,
        }
    }

    #[boxed]
    async fn get_each(&self, disk: &Arc<dyn Disk>, keys: &[PartKey]) -> Vec<Option<Bytes>> {
        join_all(keys.iter().map(|key| self.get(disk, key))).await
    }

    async fn get(&self, disk: &Arc<dyn Disk>, key: &PartKey) -> Option<Bytes> {
        if !disk.may_have(key) {
            self.metrics.observe_disk(DiskRead::Absent);
            return None;
        }
        if self.should_skip() {
            self.metrics.observe_disk(DiskRead::LeftOut);
            return None;
        }
        let Some(stored_part) = within_ms(READ_TIMEOUT_MS, disk.get(key)).await else {
            self.record_timeout();
            self.metrics.observe_disk(DiskRead::Late);
            return None;
        };
        self.backoff.lock().last_length = 0;
        let (outcome, bytes) = match stored_part {
            None => (DiskRead::Absent, None),
            Some(part) if part.sum == sum(key, &part.bytes) => (DiskRead::Found, Some(part.bytes)),
            Some(_) => (DiskRead::Damaged, None),
        };
        self.metrics.observe_disk(outcome);
        count::record_disk_hit(bytes.as_ref().map_or(0, Bytes::len));
        bytes
    }

    /// Waits for the queued writes, but not for a disk that hangs. Cancel safe.
    pub(super) async fn written(&self) {
        if let Some(disk) = &self.disk {
            within_ms(WRITE_WAIT_MS, disk.written()).await;
        }
    }

    pub(super) fn accepts(&self, path: &str) -> bool {
        self.disk.is_some() && self.rule.get().is_none_or(|allows| allows(path))
    }

    /// Like `put`, unless the rule keeps the file off the disk.
    pub(super) fn put_of(&self, file: &CachedFile, key: PartKey, bytes: &Bytes) {
        if self.accepts(&file.path) {
            self.put(key, bytes);
        }
    }

    /// Queues a write of a verified part after a miss, even if the key is present: that entry may be unreadable.
    pub(super) fn put(&self, key: PartKey, bytes: &Bytes) {
        if let Some(disk) = &self.disk
            && !self.should_skip_write()
        {
            disk.put(key, StoredPart::new(&key, bytes.clone()));
        }
    }

    /// Returns whether to skip this read, and counts down the backoff.
    fn should_skip(&self) -> bool {
        let mut backoff = self.backoff.lock();
        let should_skip = backoff.reads_left > 0;
        backoff.reads_left = backoff.reads_left.saturating_sub(1);
        should_skip
    }

    fn should_skip_write(&self) -> bool {
        let mut backoff = self.backoff.lock();
        let should_skip = backoff.reads_left > 0 && backoff.writes_left > 0;
        backoff.writes_left = backoff.writes_left.saturating_sub(1);
        should_skip
    }

    fn record_timeout(&self) {
        let mut backoff = self.backoff.lock();
        // Concurrent timeouts count once.
        if backoff.reads_left == 0 {
            backoff.last_length = (2 * backoff.last_length).clamp(BACKOFF_READS, BACKOFF_READS_MAX);
            (backoff.reads_left, backoff.writes_left) = (backoff.last_length, backoff.last_length);
            tracing::warn!(
                n_reads = backoff.reads_left,
                "cache disk is slow, bypassing it temporarily"
            );
        }
    }
}
