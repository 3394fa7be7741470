//! Reads that do not wait for the disk. They take a few microseconds, a tenth of a round trip to another thread.

use std::ops::Range;
use std::path::Path;

use bytes::Bytes;

/// Reads ranges of a file, each into its own allocation. `None` if one is empty or not wholly in the page cache, on any error, and
/// if they would occupy the calling task for more than about a millisecond.
#[cfg(target_os = "linux")]
pub(super) fn try_read(path: &Path, ranges: &[Range<u64>]) -> Option<Vec<Bytes>> {
    use rustix::io::{ReadWriteFlags, preadv2};
    /// The cost of a system call, in bytes copied.
    const CALL_BYTES: u64 = 8 << 10;
    const COST_BYTES_MAX: u64 = 2 << 20;
    let length = |range: &Range<u64>| range.end.saturating_sub(range.start);
    let costs = ranges
        .iter()
        .map(|range| length(range).saturating_add(CALL_BYTES));
    if costs.fold(0, u64::saturating_add) > COST_BYTES_MAX {
        return None;
    }
    let file = std::fs::File::open(path).ok()?;
    let read = |range: &Range<u64>| {
        let mut bytes = vec![0; length(range) as usize];
        let buffers = &mut [std::io::IoSliceMut::new(&mut bytes)];
        let n_read = preadv2(&file, buffers, range.start, ReadWriteFlags::NOWAIT).ok()?;
        (n_read > 0 && n_read == bytes.len()).then(|| bytes.into())
    };
    ranges.iter().map(read).collect()
}

/// Returns `None`: only Linux has a read that refuses to wait.
#[cfg(not(target_os = "linux"))]
pub(super) fn try_read(_path: &Path, _ranges: &[Range<u64>]) -> Option<Vec<Bytes>> {
    None
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use crate::store::Bucket;
    use crate::store::local::LocalBucket;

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
        if let Some(pieces) = bucket.try_get_ranges("a/b", &[0..10, 5_000..9_000]) {
            assert_eq!(pieces, [object.slice(0..10), object.slice(5_000..9_000)]);
        }
        assert_eq!(bucket.try_get_ranges("a/b", &[0..10, 19_000..21_000]), None);
        for key in ["a", "a/c"] {
            let read = bucket.get_range(key, 0..1_000).await;
            assert!(read.expect("a read").is_missing(), "{key}");
        }
    }
}
