//! The disk cache directory, managed by foyer and exclusive to one server.
//!
//! The contents are disposable, so they use foyer's format with no compatibility guarantee.

use std::fmt;
use std::fs::File;
use std::io::{ErrorKind, Read, Write};
use std::panic::AssertUnwindSafe;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use foyer::{Code, Load};
use futures::FutureExt;

use super::PartKey;
use super::default_folder::{self, Marker, PoolFolder};
use super::disk::{ClearStamp, Disk, StoredPart};
use super::folder_lock::{LOCK_FILE, lock, unusable_folder_error};
use super::partition::{Layout, Partition};
use crate::boxed;
use crate::error::{Error, Result};
use crate::runtime::tasks::Tasks;
use crate::types::lock::Mutex;

/// Subdirectory for the current format. A new format needs a new name.
const FORMAT_VERSION: &str = "v2";
/// Subdirectory of the earlier format, which no clearing would reach.
const EARLIER_FORMAT_VERSION: &str = "v1";

/// The file that holds the stamp of the last clearing, as two numbers.
const STAMP_FILE: &str = "CLEARED";

/// The source and small-part partitions each get `1 / PARTITION_DIVISOR` of the capacity.
const PARTITION_DIVISOR: u64 = 8;

/// The size to which foyer aligns each part, bytes.
const PAGE_BYTES: usize = 4 << 10;
/// The size of the header that foyer writes before a part, bytes.
const ENTRY_HEADER_BYTES: usize = 36;

/// Write buffer size, bytes. Writes are dropped while it is full.
const BUFFER_BYTES: usize = 16 << 20;
/// Write buffer size for parts smaller than a page, bytes.
const SMALL_BUFFER_BYTES: usize = 4 << 20;

/// A disk cache in a local directory.
pub struct CacheFolder {
    path: PathBuf,
    /// Parts that every query needs, isolated so that other parts cannot evict them.
    sources: Arc<Partition>,
    /// Small parts, such as single-row vectors. Each part costs about 50 bytes of memory, so these must not crowd out the rest.
    small_parts: Arc<Partition>,
    other_parts: Arc<Partition>,
    bytes: u64,
    stamp: Mutex<ClearStamp>,
    /// The tasks that watch the partitions, which end when this is dropped.
    _supervisors: Tasks,
    /// Held while the directory is in use.
    lock: Mutex<File>,
    /// The marker, if the directory is in a pool.
    marker: Option<Marker>,
}

impl CacheFolder {
    /// Opens or creates a cache directory with a capacity of `bytes`, recovering existing entries.
    ///
    /// Errors: `Unavailable` if another server uses it or it is not writable.
    pub async fn open(path: &Path, bytes: u64) -> Result<Self> {
        Self::open_locked(path, bytes, lock(path)?, None).await
    }

    /// Opens a cache of at most `max_bytes` in a folder below `pool`, which servers of any store may share. `store` identifies the store.
    ///
    /// Errors: `Unavailable` if the pool is not writable, not on a local disk, or short of space.
    pub async fn open_in_pool(pool: &Path, store: u128, max_bytes: u64) -> Result<Self> {
        let PoolFolder { path, marker, lock } = default_folder::take(pool, store, max_bytes)?;
        Self::open_locked(&path, marker.bytes, lock, Some(marker)).await
    }

    /// The directory.
    pub fn path(&self) -> &Path {
        &self.path
    }

    #[boxed]
    async fn open_locked(
        path: &Path,
        bytes: u64,
        lock: File,
        marker: Option<Marker>,
    ) -> Result<Self> {
        // After a downgrade, the earlier release has followed erasures without clearing this one's files.
        if tokio::fs::try_exists(path.join(EARLIER_FORMAT_VERSION))
            .await
            .unwrap_or(true)
        {
            for version in [FORMAT_VERSION, EARLIER_FORMAT_VERSION] {
                if let Err(error) = tokio::fs::remove_dir_all(path.join(version)).await
                    && error.kind() != ErrorKind::NotFound
                {
                    return Err(unusable_folder_error(path, &error));
                }
            }
        }
        let share_bytes = bytes / PARTITION_DIVISOR;
        let supervisors = Tasks::default();
        let partition = async |name, bytes, buffer_bytes| {
            let folder = path.join(FORMAT_VERSION).join(name);
            let open_result = Partition::open(Layout {
                folder,
                bytes,
                buffer_bytes,
            })
            .await;
            let partition =
                Arc::new(open_result.map_err(|error| unusable_folder_error(path, &error))?);
            let supervised_partition = Arc::clone(&partition);
            supervisors.spawn(async move { supervised_partition.supervise().await });
            Ok::<_, Error>(partition)
        };
        Ok(Self {
            sources: partition("sources", share_bytes, BUFFER_BYTES).await?,
            small_parts: partition("small", share_bytes, SMALL_BUFFER_BYTES).await?,
            other_parts: partition("others", bytes - 2 * share_bytes, BUFFER_BYTES).await?,
            path: path.to_owned(),
            bytes,
            stamp: Mutex::new(read_stamp(path).await.unwrap_or_default()),
            _supervisors: supervisors,
            lock: Mutex::new(lock),
            marker,
        })
    }

    /// Creates and locks the directory again if it was deleted. A clearing would otherwise leave it open to other users and servers.
    fn restore_if_deleted(&self) -> Result<()> {
        if self.path.join(LOCK_FILE).exists() {
            return Ok(());
        }
        *self.lock.lock() = match self.marker {
            Some(marker) => default_folder::restore(&self.path, marker)
                .map_err(|error| unusable_folder_error(&self.path, &error))?,
            None => lock(&self.path)?,
        };
        Ok(())
    }

    /// Returns the partition that may contain a part.
    fn find_partition(&self, key: &PartKey) -> Option<&Arc<Partition>> {
        let partitions = [&self.sources, &self.small_parts, &self.other_parts];
        let mut partitions = partitions.into_iter();
        partitions.find(|partition| partition.may_have(key))
    }
}

async fn read_stamp(path: &Path) -> Option<ClearStamp> {
    let text = tokio::fs::read_to_string(path.join(STAMP_FILE))
        .await
        .ok()?;
    let (at_ms, erasure) = text.split_once(' ')?;
    Some(ClearStamp {
        at_ms: at_ms.parse().ok()?,
        erasure: erasure.parse().ok()?,
    })
}

#[async_trait]
impl Disk for CacheFolder {
    fn capacity_bytes(&self) -> u64 {
        self.bytes
    }

    fn may_have(&self, key: &PartKey) -> bool {
        self.find_partition(key).is_some()
    }

    async fn get(&self, key: &PartKey) -> Option<StoredPart> {
        let cache = self.find_partition(key)?.cache();
        match cache.storage().load(key).await {
            Ok(Load::Entry { value, .. }) => Some(value),
            Ok(Load::Piece { piece, .. }) => Some(piece.value().clone()),
            // foyer has logged the error.
            Ok(Load::Miss | Load::Throttled) | Err(_) => None,
        }
    }

    fn put(&self, key: PartKey, part: StoredPart) {
        let partition = match part.bytes.len() {
            _ if key.is_source() => &self.sources,
            0..PAGE_BYTES => &self.small_parts,
            _ => &self.other_parts,
        };
        partition.put(key, part);
    }

    fn stamp(&self) -> ClearStamp {
        *self.stamp.lock()
    }

    async fn clear(&self, stamp: ClearStamp) -> Result<()> {
        self.restore_if_deleted()?;
        for partition in [&self.sources, &self.small_parts, &self.other_parts] {
            let outcome = partition.clear().await;
            outcome.map_err(|error| unusable_folder_error(&self.path, &error))?;
        }
        default_folder::empty_unused_siblings(&self.path)
            .map_err(|error| unusable_folder_error(&self.path, &error))?;
        let text = format!("{} {}", stamp.at_ms, stamp.erasure);
        let outcome = tokio::fs::write(self.path.join(STAMP_FILE), text).await;
        outcome.map_err(|error| unusable_folder_error(&self.path, &error))?;
        *self.stamp.lock() = stamp;
        Ok(())
    }

    async fn written(&self) {
        for partition in [&self.sources, &self.small_parts, &self.other_parts] {
            // foyer 0.22 panics here if its files could not grow on a full disk. That must not bring down the server.
            let pending_writes =
                AssertUnwindSafe(async { partition.cache().storage().wait().await });
            if pending_writes.catch_unwind().await.is_err() {
                tracing::warn!(folder = %self.path.display(), "pending disk cache writes did not complete");
            }
        }
    }
}

impl fmt::Debug for CacheFolder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("CacheFolder")
            .field("path", &self.path)
            .finish_non_exhaustive()
    }
}

impl Code for PartKey {
    fn encode(&self, writer: &mut impl Write) -> foyer::Result<()> {
        writer
            .write_all(&self.to_bytes())
            .map_err(foyer::Error::io_error)
    }

    fn decode(reader: &mut impl Read) -> foyer::Result<Self> {
        let mut bytes = [0; Self::BYTES];
        reader
            .read_exact(&mut bytes)
            .map_err(foyer::Error::io_error)?;
        Self::from_bytes(&bytes)
            .ok_or_else(|| foyer::Error::io_error(ErrorKind::InvalidData.into()))
    }

    fn estimated_size(&self) -> usize {
        Self::BYTES
    }
}

/// A part is the length of its padding, that many zeroes, its sum and its bytes. With them an entry fills its last page, whose rest
/// foyer would write as it finds it in memory.
impl Code for StoredPart {
    fn encode(&self, writer: &mut impl Write) -> foyer::Result<()> {
        let entry_bytes =
            ENTRY_HEADER_BYTES + size_of::<u16>() + self.estimated_size() + PartKey::BYTES;
        let padding_bytes = entry_bytes.next_multiple_of(PAGE_BYTES) - entry_bytes;
        let zeroes = [0_u8; PAGE_BYTES];
        writer
            .write_all(&(padding_bytes as u16).to_le_bytes())
            .and_then(|()| writer.write_all(&zeroes[..padding_bytes]))
            .and_then(|()| writer.write_all(&self.sum.to_le_bytes()))
            .and_then(|()| writer.write_all(&self.bytes))
            .map_err(foyer::Error::io_error)
    }

    /// Expects `reader` to contain exactly one part.
    fn decode(reader: &mut impl Read) -> foyer::Result<Self> {
        let mut length = [0; 2];
        reader
            .read_exact(&mut length)
            .map_err(foyer::Error::io_error)?;
        // A wrong length fails the sum.
        let padding_bytes = usize::from(u16::from_le_bytes(length)) % PAGE_BYTES;
        let mut padding = [0_u8; PAGE_BYTES];
        let mut sum = [0; 4];
        let mut bytes = Vec::new();
        reader
            .read_exact(&mut padding[..padding_bytes])
            .and_then(|()| reader.read_exact(&mut sum))
            .and_then(|()| reader.read_to_end(&mut bytes))
            .map_err(foyer::Error::io_error)?;
        Ok(Self {
            sum: u32::from_le_bytes(sum),
            bytes: Bytes::from(bytes),
        })
    }

    fn estimated_size(&self) -> usize {
        size_of::<u32>() + self.bytes.len()
    }
}
