//! A foyer cache in a folder, which is opened again after a fault of its disk.
//!
//! After failed writes, as on a full disk, the writer of foyer 0.22 panics, waits for ever, or keeps overwriting one block. It
//! reports none of this, so the disk and the count of writes are watched instead.

use std::io::{ErrorKind, SeekFrom};
use std::panic::AssertUnwindSafe;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use arc_swap::ArcSwap;
use foyer::{
    BlockEngineConfig, DeviceBuilder, FsDeviceBuilder, HybridCache, HybridCachePolicy,
    PsyncIoEngineConfig,
};
use futures::FutureExt;
use tokio::io::{AsyncSeekExt, AsyncWriteExt};
use tokio::sync::Mutex as AsyncMutex;

use super::PartKey;
use super::disk::StoredPart;
use crate::runtime::clock::{sleep_ms, within_ms};

/// Minimum and maximum size of foyer's eviction unit, bytes. No part is larger than a unit.
const UNIT_BYTES: (u64, u64) = (8 << 20, 64 << 20);
/// Target number of eviction units per partition.
const UNITS_PER_PARTITION: u64 = 32;
/// Minimum and maximum time between looks at the writer, milliseconds. It grows while reopening does not help.
const CHECK_MS: (u64, u64) = (2_000, 300_000);
/// Size of the write that tells whether the disk has room, bytes.
const PROBE_BYTES: u64 = 1 << 20;

type Cache = HybridCache<PartKey, StoredPart>;

/// A share of the disk cache.
pub(super) struct Partition {
    layout: Layout,
    cache: ArcSwap<Cache>,
    /// Whether a part was queued since the last look at the writer.
    is_offered: AtomicBool,
    /// Whether a clearing has run since then, which starts the count of writes anew.
    is_cleared: AtomicBool,
    /// Held to create or remove files. A new file fails a clearing, and a reopening beside one would keep the removed files.
    folder_lock: AsyncMutex<()>,
}

/// The place and the sizes of a partition.
pub(super) struct Layout {
    pub(super) folder: PathBuf,
    pub(super) bytes: u64,
    pub(super) buffer_bytes: usize,
}

impl Partition {
    /// Opens a partition, recovering existing entries.
    pub(super) async fn open(layout: Layout) -> foyer::Result<Self> {
        Ok(Self {
            cache: ArcSwap::from_pointee(layout.open().await?),
            is_offered: AtomicBool::new(false),
            is_cleared: AtomicBool::new(false),
            folder_lock: AsyncMutex::new(()),
            layout,
        })
    }

    pub(super) fn cache(&self) -> Arc<Cache> {
        self.cache.load_full()
    }

    pub(super) fn may_have(&self, key: &PartKey) -> bool {
        self.cache.load().storage().may_contains(key)
    }

    pub(super) fn put(&self, key: PartKey, part: StoredPart) {
        self.is_offered.store(true, Ordering::Relaxed);
        drop(self.cache.load().storage_writer(key).insert(part));
    }

    /// Reopens the cache once the disk takes writes again, or if queued parts lead to no write for a whole period. Never returns.
    pub(super) async fn supervise(&self) {
        let n_writes = || self.cache.load().storage().statistics().disk_write_ios();
        let (mut period_ms, mut writes_before) = (CHECK_MS.0, n_writes());
        let (mut is_waiting, mut is_broken) = (false, false);
        loop {
            sleep_ms(period_ms).await;
            let is_offered = self.is_offered.swap(false, Ordering::Relaxed);
            let now = n_writes();
            if self.is_cleared.swap(false, Ordering::Relaxed) {
                (writes_before, is_waiting, is_broken) = (now, false, false);
                continue;
            }
            let is_unchanged = std::mem::replace(&mut writes_before, now) == now;
            is_broken |= is_unchanged && is_waiting;
            is_waiting = is_unchanged && is_offered;
            if !is_offered && !is_broken {
                continue;
            }
            if !self.probe().await {
                is_broken = true;
            } else if is_broken {
                is_broken = !self.reopen().await;
                (writes_before, is_waiting) = (n_writes(), false);
                period_ms = CHECK_MS.1.min(period_ms * 4);
            } else {
                period_ms = CHECK_MS.0.max(period_ms / 2);
            }
        }
    }

    /// Removes the files, and goes on with empty ones. Writes in between reach only the removed files.
    pub(super) async fn clear(&self) -> foyer::Result<()> {
        let _guard = self.folder_lock.lock().await;
        self.is_cleared.store(true, Ordering::Relaxed);
        match tokio::fs::remove_dir_all(&self.layout.folder).await {
            Err(error) if error.kind() != ErrorKind::NotFound => {
                return Err(foyer::Error::io_error(error));
            }
            _ => {}
        }
        let old_cache = self.cache.swap(Arc::new(self.layout.open().await?));
        self.is_cleared.store(true, Ordering::Relaxed);
        // The space of a removed file is free once it is closed. After failed writes, that may panic or never end.
        let closing = AssertUnwindSafe(old_cache.close()).catch_unwind();
        drop(within_ms(CHECK_MS.0, closing).await);
        Ok(())
    }

    /// Returns whether the disk takes writes.
    async fn probe(&self) -> bool {
        let _guard = self.folder_lock.lock().await;
        self.layout.probe().await.is_ok()
    }

    /// Returns whether it succeeded. Until then the old cache serves reads.
    async fn reopen(&self) -> bool {
        let _guard = self.folder_lock.lock().await;
        let folder = self.layout.folder.display();
        match self.layout.open().await {
            Ok(cache) => {
                self.cache.store(Arc::new(cache));
                tracing::warn!(%folder, "disk cache was opened again after failed writes");
                true
            }
            Err(error) => {
                tracing::warn!(%folder, %error, "disk cache cannot be opened again after failed writes");
                false
            }
        }
    }
}

impl Layout {
    fn unit_bytes(&self) -> u64 {
        (self.bytes / UNITS_PER_PARTITION).clamp(UNIT_BYTES.0, UNIT_BYTES.1)
    }

    async fn open(&self) -> foyer::Result<Cache> {
        let size = |bytes: u64| usize::try_from(bytes).unwrap_or(usize::MAX);
        let device = FsDeviceBuilder::new(&self.folder).with_capacity(size(self.bytes));
        let engine = BlockEngineConfig::new(device.build()?)
            .with_block_size(size(self.unit_bytes()))
            .with_buffer_pool_size(self.buffer_bytes)
            .with_submit_queue_size_threshold(self.buffer_bytes);
        // foyer requires a memory tier. Keep it empty, since ours sits in front.
        HybridCache::builder()
            .with_name("elacsym")
            .with_policy(HybridCachePolicy::WriteOnInsertion)
            .memory(1)
            .with_shards(1)
            .storage()
            .with_io_engine_config(PsyncIoEngineConfig::new())
            .with_engine_config(engine)
            .build()
            .await
    }

    /// Writes the end of a file as large as a unit, and removes it.
    async fn probe(&self) -> std::io::Result<()> {
        let path = self.folder.join("probe");
        let write_result = async {
            let mut file = tokio::fs::File::create(&path).await?;
            file.seek(SeekFrom::Start(self.unit_bytes() - PROBE_BYTES))
                .await?;
            file.write_all(&vec![1; PROBE_BYTES as usize]).await?;
            file.flush().await
        };
        let write_result = write_result.await;
        write_result.and(tokio::fs::remove_file(&path).await)
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;

    use bytes::Bytes;
    use futures::future::{Either, join, maybe_done};
    use futures::poll;

    use super::super::Part;
    use super::*;

    const KEY: PartKey = PartKey {
        hash: 1,
        part: Part::Block(0),
    };

    async fn with_a_part(folder: PathBuf) -> Partition {
        let layout = Layout {
            folder,
            bytes: 64 << 20,
            buffer_bytes: 4 << 20,
        };
        let partition = Partition::open(layout).await.expect("it opens");
        let bytes = Bytes::from_static(b"erased");
        partition.put(KEY, StoredPart { bytes, sum: 0 });
        partition.cache().storage().wait().await;
        assert!(partition.may_have(&KEY));
        partition
    }

    #[tokio::test]
    async fn rest_of_an_entrys_last_page_shows_nothing_of_the_write_buffer() {
        const MARK: [u8; 8] = [0xab; 8];
        const LARGE_BYTES: usize = 10_000;
        const N_LARGE: usize = 3;
        let folder = tempfile::tempdir().expect("a folder");
        let partition = with_a_part(folder.path().to_owned()).await;
        // The large parts soil both write buffers.
        for (hash, n_bytes) in (2..).zip([LARGE_BYTES; N_LARGE].into_iter().chain([1; 3])) {
            let bytes = Bytes::from(vec![MARK[0]; n_bytes]);
            partition.put(PartKey { hash, ..KEY }, StoredPart { bytes, sum: 0 });
            partition.cache().storage().wait().await;
        }
        let mut n_marks = 0;
        for file in std::fs::read_dir(folder.path()).expect("a listing") {
            let bytes = std::fs::read(file.expect("an entry").path()).expect("a file");
            // The first page is foyer's index.
            let windows = bytes.windows(MARK.len()).skip(4 << 10).take(256 << 10);
            n_marks += windows.filter(|window| *window == MARK).count();
        }
        assert_eq!(n_marks, N_LARGE * (LARGE_BYTES + 1 - MARK.len()));
    }

    #[tokio::test]
    async fn clearing_at_any_step_of_a_probe_or_a_reopening_fails_neither_and_leaves_no_part() {
        for is_probe in [false, true] {
            for n_steps in 1.. {
                let folder = tempfile::tempdir().expect("a folder");
                let partition = with_a_part(folder.path().join("parts")).await;
                let mut repair = pin!(maybe_done(match is_probe {
                    true => Either::Left(partition.probe()),
                    false => Either::Right(partition.reopen()),
                }));
                let mut has_ended = false;
                for _ in 0..n_steps {
                    has_ended = poll!(repair.as_mut()).is_ready();
                    sleep_ms(5).await;
                }
                // The clearing gets the time to overtake.
                let mut clearing = pin!(maybe_done(partition.clear()));
                within_ms(50, clearing.as_mut()).await;
                join(repair.as_mut(), clearing.as_mut()).await;
                let when = format!("probe: {is_probe}, step {n_steps}");
                assert_eq!(repair.take_output(), Some(true), "{when}");
                assert!(matches!(clearing.take_output(), Some(Ok(()))), "{when}");
                assert!(!partition.may_have(&KEY), "{when}");
                if has_ended {
                    break;
                }
            }
        }
    }
}
