//! The rule for reads, on a remote store.

use std::sync::Arc;

use futures::future::join;
use futures::poll;

use super::super::{
    Admission, BlockCache, CacheLimits, CachedFile, ClearStamp, Disk, SummedPiece, WholeFetch,
};
use super::disk::{Fault, TestDisk};
use super::{BLOCK, BYTES, Setup, content, file};
use crate::error::ErrorKind;
use crate::store::dated::DatedBucket;
use crate::store::fault::Point;
use crate::store::{Bucket, StoreKind};
use crate::types::ObjectRef;

const MIB: u64 = 1 << 20;

async fn remote(file_bytes: u64, memory_bytes: u64, disk: Option<Arc<TestDisk>>) -> Setup {
    let mut setup = Setup::new().await;
    setup.content = content(file_bytes);
    setup.file = file("seg/a.idx", &setup.content);
    let stored = setup.counting.put("seg/a.idx", setup.content.clone()).await;
    stored.expect("the file is stored");
    let bucket = Arc::new(DatedBucket::new(setup.counting.clone(), StoreKind::Http, 0));
    let disk = disk.map(|disk| disk as Arc<dyn Disk>);
    let limits = CacheLimits::of_total(memory_bytes);
    setup.cache = BlockCache::new(bucket, disk, limits, setup.metrics.cache.clone());
    setup
}

impl Setup {
    fn piece(&self, start: u64) -> SummedPiece {
        let range = start..start + 1_000;
        let checksum = crc32c::crc32c(&self.slice(range.clone()));
        SummedPiece { range, checksum }
    }

    fn file_without_sums(&self) -> CachedFile {
        CachedFile {
            sums: None,
            ..self.file.clone()
        }
    }

    /// Reads a piece at each of three places from `start` on, each in another way.
    async fn read_in_every_way(&self, start: u64) {
        let [first, second, third] = [0, 2_000, 4_000].map(|offset| self.piece(start + offset));
        let sums = async |_| Ok(vec![first.checksum]);
        let ranges = std::slice::from_ref(&first.range);
        let read = self
            .cache
            .read_checksummed(&self.file, ranges, 0, sums)
            .await;
        assert_eq!(read.expect("a piece"), [self.slice(first.range.clone())]);
        let pieces = std::slice::from_ref(&second);
        let file = self.file_without_sums();
        let read = self
            .cache
            .read_summed(self.cache.rule(), &file, pieces, Admission::Keep)
            .await;
        assert_eq!(read.expect("a piece"), [self.slice(second.range)]);
        let ranges = std::slice::from_ref(&third.range);
        let read = self.cache.read_pieces(&self.file, ranges).await;
        assert_eq!(read.expect("a piece"), [self.slice(third.range)]);
    }

    fn claim(&self) -> Option<WholeFetch> {
        self.cache.claim_whole(&ObjectRef {
            path: self.file.path.to_string(),
            bytes: self.file.bytes,
            hash: self.file.hash,
        })
    }

    async fn read_a_block_of_each_mebibyte(&self, n_mebibytes: u64) {
        for start in (0..n_mebibytes).map(|number| number * MIB) {
            self.read(start..start + 1).await.expect("a block");
        }
    }

    async fn damage(&self, offset: u64) {
        let mut bytes = self.content.to_vec();
        bytes[offset as usize] ^= 1;
        let stored = self.counting.put("seg/a.idx", bytes.into()).await;
        stored.expect("the file is replaced");
    }
}

#[tokio::test]
async fn small_file_takes_one_request_for_all_readers() {
    let setup = remote(BYTES, 64 * MIB, None).await;
    let pause = setup.faulty.pause(Point::BeforeGet, "a.idx");
    let mut readers = Box::pin(join(
        setup.read_in_every_way(0),
        setup.read(BYTES - 1..BYTES),
    ));
    assert!(poll!(readers.as_mut()).is_pending());
    pause.release();
    readers.await.1.expect("the last byte");
    setup.read_in_every_way(9 * BLOCK - 500).await;
    let counts = setup.counting.snapshot();
    assert_eq!((counts.get_range, counts.read_bytes), (1, BYTES));
}

#[tokio::test]
async fn small_file_of_a_set_is_read_whole_only_if_the_whole_set_is_small() {
    for (n_files, n_requests, n_bytes) in [(2, 1, MIB), (10, 2, 2_000)] {
        let setup = remote(MIB, 64 * MIB, None).await;
        let rule = setup.cache.rule().for_set(n_files * MIB);
        let file = setup.file_without_sums();
        let pieces = [setup.piece(0), setup.piece(100_000)];
        let read = (setup.cache).read_summed(rule, &file, &pieces, Admission::Spare);
        let expected = pieces.clone().map(|piece| setup.slice(piece.range));
        assert_eq!(read.await.expect("two pieces"), expected);
        let counts = setup.counting.snapshot();
        assert_eq!((counts.get_range, counts.read_bytes), (n_requests, n_bytes));
    }
}

#[tokio::test]
async fn damaged_block_of_a_small_file_fails_only_its_own_readers() {
    let setup = remote(BYTES, 64 * MIB, None).await;
    setup.damage(5 * BLOCK).await;
    setup.read_in_every_way(0).await;
    let error = setup.read(5 * BLOCK..6 * BLOCK).await.expect_err("damage");
    assert_eq!(error.kind(), ErrorKind::Corrupted);
}

#[tokio::test]
async fn piece_that_was_damaged_in_an_unverified_block_is_fetched_again() {
    let setup = remote(BYTES, 64 * MIB, None).await;
    let file = setup.file_without_sums();
    let read = async |start| {
        let pieces = [setup.piece(start)];
        setup
            .cache
            .read_summed(setup.cache.rule(), &file, &pieces, Admission::Keep)
            .await
    };
    setup.damage(5 * BLOCK).await;
    let error = read(5 * BLOCK).await.expect_err("damage");
    assert_eq!(error.kind(), ErrorKind::Corrupted);
    setup.damage(0).await;
    let piece = read(5 * BLOCK)
        .await
        .expect("the store has the piece intact");
    assert_eq!(piece, [setup.slice(setup.piece(5 * BLOCK).range)]);
}

#[tokio::test]
async fn blocks_in_a_gap_and_around_a_piece_are_not_fetched_again() {
    for disk in [None, Some(TestDisk::new(Fault::None))] {
        let setup = remote(8 * MIB, 64 * MIB, disk).await;
        let ends = [0..1, 3 * BLOCK..3 * BLOCK + 1];
        let read = setup.cache.read_pieces(&setup.file, &ends).await;
        read.expect("two pieces");
        setup.read(0..4 * BLOCK).await.expect("their blocks");
        assert_eq!(setup.gets(), 1);
    }
}

#[tokio::test]
async fn file_is_fetched_whole_once_its_pieces_have_cost_as_much() {
    for (memory_bytes, disk) in [(64 * MIB, None), (MIB, Some(TestDisk::new(Fault::None)))] {
        let setup = remote(8 * MIB, memory_bytes, disk).await;
        setup.read_a_block_of_each_mebibyte(7).await;
        assert!(setup.claim().is_none());
        setup.read_a_block_of_each_mebibyte(8).await;
        let fetch = setup.claim().expect("eight requests have paid");
        assert!(setup.claim().is_none());
        fetch.run(&setup.file).await.expect("the whole file");
        for start in (0..8 * MIB).step_by(300_000) {
            setup.read_in_every_way(start).await;
        }
        let counts = setup.counting.snapshot();
        assert_eq!(counts.get_range, 8 + 2);
        assert!(counts.read_bytes <= 8 * MIB + 6 * BLOCK, "{counts:?}");
        assert!(setup.claim().is_none());
    }
}

#[tokio::test]
async fn pieces_of_a_file_whose_fetch_stalls_cost_at_most_twice_as_much_again() {
    let setup = remote(8 * MIB, 64 * MIB, None).await;
    setup.read_a_block_of_each_mebibyte(8).await;
    let _fetch = setup.claim().expect("eight requests have paid");
    for start in (0..8 * MIB).step_by(70_000) {
        setup.read_in_every_way(start).await;
    }
    assert_eq!(setup.counting.snapshot().get_range, 8 + 16);
}

#[tokio::test]
async fn file_is_not_fetched_whole_without_room() {
    let off_disk = remote(8 * MIB, 8 * MIB, Some(TestDisk::new(Fault::None))).await;
    off_disk.cache.restrict_disk(Box::new(|_| false));
    for setup in [remote(8 * MIB, 8 * MIB, None).await, off_disk] {
        setup.read_a_block_of_each_mebibyte(8).await;
        assert!(setup.claim().is_none());
    }
}

#[tokio::test]
async fn written_file_is_cached_in_memory_and_goes_to_the_disk_only_if_it_is_small() {
    for (file_bytes, n_parts) in [(2 * MIB, 2 * MIB / BLOCK), (3 * MIB, 0)] {
        let disk = TestDisk::new(Fault::None);
        let setup = remote(file_bytes, 64 * MIB, Some(Arc::clone(&disk))).await;
        (setup.cache).take_written_blocks(&setup.file, 0, &setup.content);
        let read = setup.read(0..file_bytes).await;
        assert_eq!(read.expect("the whole file"), setup.content);
        assert_eq!((setup.gets(), disk.n_parts()), (0, n_parts));
    }
}

#[tokio::test]
async fn pieces_of_blocks_on_the_disk_are_not_written_again() {
    let disk = TestDisk::new(Fault::None);
    let setup = remote(MIB, 64 * MIB, Some(Arc::clone(&disk))).await;
    for start in (0..MIB - 5_000).step_by(100_000) {
        setup.read_in_every_way(start).await;
    }
    assert_eq!(disk.n_parts(), MIB / BLOCK);
}

#[tokio::test]
async fn neither_a_written_file_nor_a_copy_reaches_a_disk_that_refuses_its_namespace() {
    for (namespace, n_parts) in [("plain", 2), ("encrypted", 0)] {
        let disk = TestDisk::new(Fault::None);
        let setup = remote(BLOCK, 64 * MIB, Some(Arc::clone(&disk))).await;
        let cache = &setup.cache;
        cache.restrict_disk(Box::new(|path| !path.starts_with("encrypted")));
        let written_file = file(&format!("{namespace}/a.idx"), &setup.content);
        cache.take_written_blocks(&written_file, 0, &setup.content);
        let place = cache.object_copy(7).await.place;
        cache.keep_object_copy(place, &format!("{namespace}/slot"), b"text");
        let copy = cache.object_copy(7).await.bytes;
        assert_eq!(copy.as_deref(), Some(&b"text"[..]));
        assert_eq!(disk.n_parts(), n_parts);
    }
}

#[tokio::test]
async fn clearing_removes_copies_and_refuses_one_that_was_fetched_before() {
    for disk in [None, Some(TestDisk::new(Fault::None))] {
        let cache = remote(BLOCK, 64 * MIB, disk).await.cache;
        let early_place = cache.object_copy(1).await.place;
        let late_place = cache.object_copy(2).await.place;
        cache.keep_object_copy(early_place, "slot", b"erased");
        assert!(cache.object_copy(1).await.bytes.is_some());
        let clearing = cache.clear(ClearStamp::default()).await;
        clearing.expect("the cache is emptied");
        cache.keep_object_copy(late_place, "slot", b"erased");
        for hash in [1, 2] {
            assert_eq!(cache.object_copy(hash).await.bytes, None);
        }
    }
}

#[tokio::test]
async fn no_fetch_that_began_before_a_clearing_adds_to_the_cache() {
    let setup = remote(8 * MIB, 64 * MIB, None).await;
    setup.read_a_block_of_each_mebibyte(8).await;
    let fetch = setup.claim().expect("eight requests have paid");
    let pause = setup.faulty.pause(Point::BeforeGet, "a.idx");
    let pieces = [setup.piece(3 * BLOCK)];
    let piece_read =
        setup
            .cache
            .read_summed(setup.cache.rule(), &setup.file, &pieces, Admission::Keep);
    let mut piece_read = Box::pin(piece_read);
    assert!(poll!(piece_read.as_mut()).is_pending());
    let second_pause = setup.faulty.pause(Point::BeforeGet, "a.idx");
    let mut whole_read = Box::pin(fetch.run(&setup.file));
    assert!(poll!(whole_read.as_mut()).is_pending());
    let clearing = setup.cache.clear(ClearStamp::default()).await;
    clearing.expect("the cache is emptied");
    pause.release();
    second_pause.release();
    let (piece, whole) = join(piece_read, whole_read).await;
    assert!(piece.is_ok() && whole.is_ok());
    assert_eq!(
        setup.cache.kept_bytes(
            &ObjectRef {
                path: String::new(),
                bytes: 8 * MIB,
                hash: setup.file.hash
            },
            1
        ),
        0
    );
    assert!(!setup.cache.holds(&setup.file, &pieces[0].range));
}
