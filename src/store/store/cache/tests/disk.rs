//! The cache over a disk that loses and corrupts parts.

use std::collections::BTreeMap;
use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;

use super::super::{Admission, CacheFolder, CacheLimits, ClearStamp, Disk, PartKey, StoredPart};
use super::{BLOCK, BYTES, Setup};
use crate::error::ErrorKind;
use crate::store::count::RequestCounter;
use crate::types::lock::Mutex;

/// The fault applied to every read, or for `Full` to every put.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Fault {
    None,
    Full,
    Unreadable,
    Flip,
    Truncate,
    /// Returns a different, intact part.
    Mistake,
    Hang,
}

/// A disk in memory.
#[derive(Debug)]
pub(super) struct TestDisk {
    fault: Mutex<Fault>,
    parts: Mutex<BTreeMap<PartKey, StoredPart>>,
}

impl TestDisk {
    pub(super) fn new(fault: Fault) -> Arc<Self> {
        Arc::new(Self {
            fault: Mutex::new(fault),
            parts: Mutex::default(),
        })
    }

    pub(super) fn n_parts(&self) -> u64 {
        self.parts.lock().len() as u64
    }
}

#[async_trait]
impl Disk for TestDisk {
    fn capacity_bytes(&self) -> u64 {
        1 << 30
    }

    fn may_have(&self, key: &PartKey) -> bool {
        self.parts.lock().contains_key(key)
    }

    async fn get(&self, key: &PartKey) -> Option<StoredPart> {
        let fault = *self.fault.lock();
        if fault == Fault::Hang {
            std::future::pending::<()>().await;
        }
        let parts = self.parts.lock();
        let mut part = parts.get(key).cloned()?;
        match fault {
            Fault::None | Fault::Full | Fault::Hang => {}
            Fault::Unreadable => return None,
            Fault::Flip => {
                let mut bytes = part.bytes.to_vec();
                bytes[0] ^= 1;
                part.bytes = Bytes::from(bytes);
            }
            Fault::Truncate => part.bytes.truncate(part.bytes.len() / 2),
            Fault::Mistake => {
                let mut other_entries = parts.iter().filter(|(other_key, _)| *other_key != key);
                part = other_entries.next().expect("there are several").1.clone();
            }
        }
        Some(part)
    }

    async fn clear(&self, _stamp: ClearStamp) -> crate::error::Result<()> {
        self.parts.lock().clear();
        Ok(())
    }

    fn put(&self, key: PartKey, part: StoredPart) {
        if *self.fault.lock() != Fault::Full {
            self.parts.lock().insert(key, part);
        }
    }
}

/// Simulates a restart: the same disk, empty memory.
async fn restart(disk: &Arc<TestDisk>) -> Setup {
    let limits = CacheLimits::of_total(64 << 20);
    Setup::on_disk(Some(Arc::clone(disk) as Arc<dyn Disk>), limits).await
}

/// Reads and checks a few blocks, pieces and a source.
async fn read_all_kinds(setup: &Setup) {
    let range = BLOCK - 5..3 * BLOCK;
    let read = setup.read(range.clone()).await.expect("blocks");
    assert_eq!(read, setup.slice(range));
    let pieces = [7 * BLOCK + 3..8 * BLOCK + 9, 9 * BLOCK..BYTES];
    let (cache, file) = (&setup.cache, &setup.file);
    let read = cache.read_pieces(file, &pieces).await;
    for (piece, range) in read.expect("pieces").iter().zip(&pieces) {
        assert_eq!(piece, &setup.slice(range.clone()));
    }
    let source = 5 * BLOCK..6 * BLOCK + 1;
    let read = cache.read_source(file, source.clone()).await;
    assert_eq!(read.expect("a source"), setup.slice(source));
}

#[tokio::test]
async fn read_after_a_restart_is_served_from_disk() {
    let disk = TestDisk::new(Fault::None);
    let first_setup = restart(&disk).await;
    read_all_kinds(&first_setup).await;
    assert!(first_setup.gets() > 0);
    let second_setup = restart(&disk).await;
    let counter = RequestCounter::default();
    counter.scope(read_all_kinds(&second_setup)).await;
    assert_eq!(second_setup.gets(), 0);
    // The disk has the two blocks of the first piece, and memory only the piece.
    let expected_bytes = 3 * BLOCK + 2 * BLOCK + (BYTES - 9 * BLOCK) + (BLOCK + 1);
    let counts = counter.snapshot();
    assert_eq!(
        (counts.disk_bytes, counts.memory_bytes),
        (expected_bytes, 0)
    );
    // The second read hits memory, except for the source.
    counter.scope(read_all_kinds(&second_setup)).await;
    let reread_counts = counter.snapshot() - counts;
    assert_eq!(reread_counts.disk_bytes, BLOCK + 1);
    let memory_bytes = 3 * BLOCK + (BLOCK + 6) + (BYTES - 9 * BLOCK);
    assert_eq!(reread_counts.memory_bytes, memory_bytes);
}

#[tokio::test(start_paused = true)]
async fn failing_disk_falls_back_to_the_store() {
    for (fault, outcome) in [
        (Fault::Full, "absent"),
        (Fault::Unreadable, "absent"),
        (Fault::Flip, "damaged"),
        (Fault::Truncate, "damaged"),
        (Fault::Mistake, "damaged"),
        (Fault::Hang, "late"),
    ] {
        let disk = TestDisk::new(match fault {
            Fault::Full => fault,
            _ => Fault::None,
        });
        read_all_kinds(&restart(&disk).await).await;
        *disk.fault.lock() = fault;
        let setup = restart(&disk).await;
        read_all_kinds(&setup).await;
        assert!(setup.gets() > 0, "{fault:?}");
        let text = setup.metrics.render();
        let line = format!("elacsym_cache_disk_reads_total{{outcome=\"{outcome}\"}} 0");
        assert!(!text.contains(&line), "{fault:?}");
    }
}

#[tokio::test(start_paused = true)]
#[allow(clippy::disallowed_methods, reason = "the clock that is paused")]
async fn hanging_disk_is_skipped_with_exponential_backoff() {
    let disk = TestDisk::new(Fault::None);
    read_all_kinds(&restart(&disk).await).await;
    *disk.fault.lock() = Fault::Hang;
    let setup = restart(&disk).await;
    let source = 5 * BLOCK..6 * BLOCK + 1;
    let read = async || {
        let start_time = tokio::time::Instant::now();
        let read = setup.cache.read_source(&setup.file, source.clone());
        assert_eq!(read.await.expect("a source"), setup.slice(source.clone()));
        start_time.elapsed().as_millis()
    };
    assert_eq!(read().await, 100);
    // A read looks for the source, and then for its two blocks.
    for _ in 0..20 {
        assert_eq!(read().await, 0);
    }
    let mut n_quick_reads = 0;
    while read().await == 0 {}
    while read().await == 0 {
        n_quick_reads += 1;
    }
    assert!((41..=43).contains(&n_quick_reads), "{n_quick_reads}");
    *disk.fault.lock() = Fault::None;
    for _ in 0..256 / 3 + 1 {
        read().await;
    }
    let gets = setup.gets();
    read().await;
    assert_eq!(setup.gets(), gets, "the disk is asked again");
}

#[tokio::test(start_paused = true)]
async fn disk_writes_resume_after_a_hang_even_if_every_read_misses() {
    let disk = TestDisk::new(Fault::None);
    read_all_kinds(&restart(&disk).await).await;
    *disk.fault.lock() = Fault::Hang;
    let setup = restart(&disk).await;
    let read = || {
        setup
            .cache
            .read_source(&setup.file, 5 * BLOCK..6 * BLOCK + 1)
    };
    read().await.expect("a source");
    *disk.fault.lock() = Fault::None;
    disk.parts.lock().clear();
    read().await.expect("a source");
    assert!(disk.parts.lock().is_empty());
    for _ in 0..64 {
        read().await.expect("a source");
    }
    assert!(!disk.parts.lock().is_empty());
}

#[tokio::test]
async fn bypassing_read_writes_nothing_to_disk() {
    let disk = TestDisk::new(Fault::None);
    let setup = restart(&disk).await;
    let ranges = [0..BYTES];
    let (cache, file) = (&setup.cache, &setup.file);
    let read = cache.read(file, &ranges, Admission::Bypass).await;
    read.expect("it is read");
    assert!(disk.parts.lock().is_empty());
}

#[tokio::test]
async fn cache_folder_survives_a_restart_and_refuses_a_second_open() {
    let folder = tempfile::tempdir().expect("a folder");
    let open = || CacheFolder::open(folder.path(), 512 << 20);
    let limits = CacheLimits::of_total(64 << 20);
    let first_folder = Arc::new(open().await.expect("it opens"));
    let error = open().await.expect_err("it is in use");
    assert_eq!(error.kind(), ErrorKind::Unavailable);
    assert!(error.message().contains("another server"), "{error}");
    let setup = Setup::on_disk(Some(Arc::clone(&first_folder) as Arc<dyn Disk>), limits).await;
    read_all_kinds(&setup).await;
    drop(setup);
    first_folder.written().await;
    drop(first_folder);

    let reopened_folder = Arc::new(open().await.expect("it is free again"));
    let setup = Setup::on_disk(Some(reopened_folder), limits).await;
    read_all_kinds(&setup).await;
    assert_eq!(setup.gets(), 0);
}

#[tokio::test]
async fn corrupt_cache_folder_opens_and_falls_back_to_the_store() {
    let folder = tempfile::tempdir().expect("a folder");
    let open = || CacheFolder::open(folder.path(), 512 << 20);
    let limits = CacheLimits::of_total(64 << 20);
    let first_folder = Arc::new(open().await.expect("it opens"));
    let setup = Setup::on_disk(Some(Arc::clone(&first_folder) as Arc<dyn Disk>), limits).await;
    read_all_kinds(&setup).await;
    first_folder.written().await;
    drop((setup, first_folder));
    let mut n_damaged = 0;
    for room in ["sources", "others"] {
        let room = folder.path().join("v2").join(room);
        for entry in std::fs::read_dir(room).expect("a room") {
            let path = entry.expect("an entry").path();
            let mut bytes = std::fs::read(&path).expect("a file");
            // Flip a bit in every third page, unless it is empty.
            for page in bytes.chunks_mut(4 << 10).skip(1).step_by(3) {
                if *page != [0; 4 << 10][..page.len()] {
                    page[100] ^= 1;
                    n_damaged += 1;
                }
            }
            std::fs::write(&path, bytes).expect("it is written");
        }
    }
    assert!(n_damaged > 10, "{n_damaged}");
    let reopened_folder = Arc::new(open().await.expect("it opens"));
    let setup = Setup::on_disk(Some(reopened_folder), limits).await;
    read_all_kinds(&setup).await;
    assert!(setup.gets() > 0);
}
