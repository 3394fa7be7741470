//! Reads that do not wait for the disk. They take a few microseconds, a tenth of a round trip to another thread.

use std::io;
use std::ops::Range;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};

use bytes::Bytes;

/// The cost of a system call, in bytes copied.
const CALL_BYTES: u64 = 8 << 10;
/// The cost of a batch that occupies the calling task for about a millisecond.
const BATCH_BYTES_MAX: u64 = 2 << 20;

/// The reads of one file system that do not wait.
#[derive(Debug)]
pub(super) struct PageCache {
    /// Only Linux has such a read, and only on some file systems.
    is_supported: AtomicBool,
}

impl PageCache {
    pub(super) fn new() -> Self {
        Self {
            is_supported: AtomicBool::new(cfg!(target_os = "linux")),
        }
    }

    /// Whether [`Self::try_read`] takes so many ranges.
    pub(super) fn accepts(&self, ranges: &[Range<u64>]) -> bool {
        let cost = |range: &Range<u64>| length(range).saturating_add(CALL_BYTES);
        self.is_supported.load(Ordering::Relaxed)
            && ranges.iter().map(cost).fold(0, u64::saturating_add) <= BATCH_BYTES_MAX
    }

    /// Reads a small batch of ranges, each into its own allocation. `None` if one is empty or not wholly in the page cache, and on
    /// any error.
    pub(super) fn try_read(&self, path: &Path, ranges: &[Range<u64>]) -> Option<Vec<Bytes>> {
        if !self.accepts(ranges) {
            return None;
        }
        let pieces = read_without_waiting(path, ranges);
        if pieces
            .as_ref()
            .is_err_and(|error| error.kind() == io::ErrorKind::Unsupported)
        {
            self.is_supported.store(false, Ordering::Relaxed);
        }
        pieces.ok()
    }
}

fn length(range: &Range<u64>) -> u64 {
    range.end.saturating_sub(range.start)
}

/// Asks the disk for all ranges at once, and blocks until they are in the page cache.
#[cfg(target_os = "linux")]
pub(super) fn load(path: &Path, ranges: &[Range<u64>]) -> io::Result<()> {
    use nix::fcntl::{PosixFadviseAdvice, posix_fadvise};
    use std::os::unix::fs::FileExt;
    const PAGE_BYTES: u64 = 4 << 10;
    let file = std::fs::File::open(path)?;
    for range in ranges {
        let offset = range.start.try_into().map_err(io::Error::other)?;
        let n_bytes = length(range).max(1).try_into().map_err(io::Error::other)?;
        posix_fadvise(
            &file,
            offset,
            n_bytes,
            PosixFadviseAdvice::POSIX_FADV_WILLNEED,
        )?;
    }
    // Last first: the disk has usually answered the others by then, so the thread sleeps once.
    for range in ranges.iter().rev() {
        let last_byte = range.end.saturating_sub(1);
        file.read_exact_at(&mut [0], last_byte)?;
        if range.start / PAGE_BYTES < last_byte / PAGE_BYTES {
            file.read_exact_at(&mut [0], range.start)?;
        }
    }
    Ok(())
}

/// Fails: no batch is accepted.
#[cfg(not(target_os = "linux"))]
pub(super) fn load(_path: &Path, _ranges: &[Range<u64>]) -> io::Result<()> {
    Err(io::ErrorKind::Unsupported.into())
}

#[cfg(target_os = "linux")]
fn read_without_waiting(path: &Path, ranges: &[Range<u64>]) -> io::Result<Vec<Bytes>> {
    use rustix::io::{Errno, ReadWriteFlags, preadv2};
    let file = std::fs::File::open(path)?;
    let read = |range: &Range<u64>| {
        let mut bytes = vec![0; length(range) as usize];
        let buffers = &mut [io::IoSliceMut::new(&mut bytes)];
        match preadv2(&file, buffers, range.start, ReadWriteFlags::NOWAIT) {
            Ok(n_read) if n_read > 0 && n_read == bytes.len() => Ok(bytes.into()),
            Err(Errno::OPNOTSUPP | Errno::NOSYS) => Err(io::ErrorKind::Unsupported.into()),
            _ => Err(io::ErrorKind::WouldBlock.into()),
        }
    };
    ranges.iter().map(read).collect()
}

#[cfg(not(target_os = "linux"))]
fn read_without_waiting(_path: &Path, _ranges: &[Range<u64>]) -> io::Result<Vec<Bytes>> {
    Err(io::ErrorKind::Unsupported.into())
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use crate::store::Bucket;
    use crate::store::local::LocalBucket;

    #[test]
    fn file_system_that_refuses_reads_without_waiting_gets_no_further_batches() {
        // The proc file system refuses them.
        let (cache, ranges) = (super::PageCache::new(), [0..1, 1..2]);
        assert_eq!(cache.accepts(&ranges), cfg!(target_os = "linux"));
        assert_eq!(cache.try_read("/proc/self/status".as_ref(), &ranges), None);
        assert!(!cache.accepts(&ranges));
    }

    #[tokio::test]
    async fn small_range_reads_the_same_inside_and_outside_the_page_cache() {
        let folder = tempfile::tempdir().expect("a folder");
        let bucket = LocalBucket::open(folder.path()).await.expect("a bucket");
        let object: Bytes = (0..20_000_u32).map(|offset| (offset % 251) as u8).collect();
        bucket.put("a/b", object.clone()).await.expect("a put");
        for is_evicted in [false, true] {
            for (start, end) in [
                (0, 20_000),
                (4_000, 9_000),
                (19_000, 21_000),
                (30_000, 31_000),
            ] {
                if is_evicted {
                    bucket.evict_hint("a/b").await;
                }
                let read = bucket.get_range("a/b", start as u64..end as u64).await;
                let expected = object.slice(object.len().min(start)..object.len().min(end));
                assert_eq!(read.expect("a read").into_bytes(), Some(expected));
            }
        }
        bucket.evict_hint("a/b").await;
        let ranges = [0..10, 5_000..9_000];
        let is_loaded = bucket.load_hint("a/b", &ranges).await;
        assert!(!bucket.load_hint("a/c", &ranges).await);
        // Some file systems have no read that refuses to wait.
        if let Some(pieces) = bucket.try_get_ranges("a/b", &ranges) {
            assert!(is_loaded);
            assert_eq!(pieces, [object.slice(0..10), object.slice(5_000..9_000)]);
        }
        assert_eq!(bucket.try_get_ranges("a/b", &[0..10, 19_000..21_000]), None);
        for key in ["a", "a/c"] {
            let read = bucket.get_range(key, 0..1_000).await;
            assert!(read.expect("a read").is_missing(), "{key}");
        }
    }
}
