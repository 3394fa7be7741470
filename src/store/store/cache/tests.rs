//! The cache over a bucket that counts, pauses and fails.

use std::ops::Range;
use std::sync::{Arc, LazyLock};

use bytes::Bytes;
use futures::future::join_all;
use futures::poll;
use proptest::prelude::*;

use super::{Admission, BlockCache, CacheLimits, CachedFile, Disk, Purpose, ScanShare};
use crate::error::{Code, ErrorKind};
use crate::store::Bucket;
use crate::store::count::{CountingLayer, RequestCounter};
use crate::store::fault::{FaultLayer, FaultRates, Point, ReadFault};
use crate::store::object::ObjectBucket;
use crate::telemetry::Metrics;
use crate::types::limits;

mod capacity;
#[cfg(feature = "disk-cache")]
mod disk;
#[cfg(feature = "disk-cache")]
mod pool;
#[cfg(feature = "disk-cache")]
mod remote;

const BLOCK: u64 = 64 << 10;

/// 20 blocks and a bit.
const BYTES: u64 = 20 * BLOCK + 1_000;
static CONTENT: LazyLock<Bytes> = LazyLock::new(|| content(BYTES));

struct Setup {
    faulty: Arc<FaultLayer>,
    counting: Arc<CountingLayer>,
    cache: BlockCache,
    metrics: Metrics,
    content: Bytes,
    file: CachedFile,
}

impl Setup {
    async fn new() -> Self {
        Self::with_limits(CacheLimits::of_total(64 << 20), FaultRates::default(), 0).await
    }

    async fn with_limits(limits: CacheLimits, rates: FaultRates, seed: u64) -> Self {
        Self::build(limits, rates, seed, None).await
    }

    async fn on_disk(disk: Option<Arc<dyn Disk>>, limits: CacheLimits) -> Self {
        Self::build(limits, FaultRates::default(), 0, disk).await
    }

    async fn build(
        limits: CacheLimits,
        rates: FaultRates,
        seed: u64,
        disk: Option<Arc<dyn Disk>>,
    ) -> Self {
        let inner: Arc<dyn Bucket> = Arc::new(ObjectBucket::memory());
        let content = CONTENT.clone();
        inner
            .put("seg/a.idx", content.clone())
            .await
            .expect("it is stored");
        let faulty = Arc::new(FaultLayer::new(inner, rates, seed));
        let counting = Arc::new(CountingLayer::new(faulty.clone()));
        let metrics = Metrics::new().expect("names are unique");
        let cache = BlockCache::new(counting.clone(), disk, limits, metrics.cache.clone());
        let file = file("seg/a.idx", &content);
        Self {
            faulty,
            counting,
            cache,
            metrics,
            content,
            file,
        }
    }

    async fn read(&self, range: Range<u64>) -> crate::error::Result<Bytes> {
        let read = self.cache.read(&self.file, &[range], Admission::Keep).await;
        read.map(|mut range_bytes| range_bytes.remove(0))
    }

    fn slice(&self, range: Range<u64>) -> Bytes {
        self.content.slice(range.start as usize..range.end as usize)
    }

    fn gets(&self) -> u64 {
        self.counting.snapshot().get_range
    }
}

fn content(bytes: u64) -> Bytes {
    (0..bytes)
        .map(|offset| (offset.wrapping_mul(0x9E37_79B9) >> 13) as u8)
        .collect()
}

fn file(path: &str, content: &Bytes) -> CachedFile {
    CachedFile {
        path: path.into(),
        bytes: content.len() as u64,
        hash: 7,
        sums: Some(content.chunks(BLOCK as usize).map(crc32c::crc32c).collect()),
    }
}

#[tokio::test]
async fn adjacent_cold_blocks_are_fetched_together_and_then_cached() {
    let setup = Setup::new().await;
    let ranges = [
        BYTES - 10..BYTES,
        10..20,
        BLOCK - 1..2 * BLOCK + 1,
        5..5,
        0..3 * BLOCK,
    ];
    for _ in 0..2 {
        let read = setup
            .cache
            .read(&setup.file, &ranges, Admission::Keep)
            .await;
        let range_bytes = read.expect("all is there");
        for (range, bytes) in ranges.iter().zip(&range_bytes) {
            assert_eq!(bytes, &setup.slice(range.clone()), "{range:?}");
        }
        assert_eq!(setup.gets(), 2, "the start, and the end");
    }
    assert_eq!(setup.counting.snapshot().read_bytes, 3 * BLOCK + 1_000);
    let text = setup.metrics.render();
    for line in [
        "elacsym_cache_blocks_total{outcome=\"hit\"} 4",
        "elacsym_cache_blocks_total{outcome=\"missed\"} 4",
        "elacsym_cache_fetched_bytes_total 197608",
    ] {
        assert!(text.contains(line), "no `{line}` in:\n{text}");
    }
}

#[tokio::test]
async fn local_read_across_a_small_gap_sends_one_request_and_does_not_cache_the_gap() {
    let setup = Setup::new().await;
    let ends = [0..1, 3 * BLOCK..3 * BLOCK + 1];
    let read = setup.cache.read(&setup.file, &ends, Admission::Keep).await;
    read.expect("it is there");
    assert_eq!(setup.gets(), 1);
    setup.read(BLOCK..BLOCK + 1).await.expect("it is there");
    assert_eq!(setup.gets(), 2, "the gap was dropped");
}

#[tokio::test]
async fn concurrent_readers_of_one_block_share_one_request() {
    let setup = Arc::new(Setup::new().await);
    let pause = setup.faulty.pause(Point::BeforeGet, "a.idx");
    let mut readers = tokio::task::JoinSet::new();
    for n in 0..32 {
        let setup = Arc::clone(&setup);
        readers.spawn(async move { (n, setup.read(n..n + 100).await) });
    }
    pause.reached().await;
    tokio::task::yield_now().await;
    pause.release();
    while let Some(read) = readers.join_next().await {
        let (n, bytes) = read.expect("no panic");
        assert_eq!(bytes.expect("it is there"), setup.slice(n..n + 100));
    }
    assert_eq!(setup.gets(), 1);
}

#[tokio::test]
async fn shared_fetch_continues_when_its_first_reader_is_cancelled() {
    let setup = Setup::new().await;
    let pause = setup.faulty.pause(Point::BeforeGet, "a.idx");
    let mut leader = Box::pin(setup.read(0..2 * BLOCK));
    assert!(poll!(leader.as_mut()).is_pending());
    pause.reached().await;
    let mut other_read = Box::pin(setup.read(BLOCK..BLOCK + 5));
    assert!(poll!(other_read.as_mut()).is_pending());
    drop(leader);
    pause.release();
    assert_eq!(
        other_read.await.expect("it goes on"),
        setup.slice(BLOCK..BLOCK + 5)
    );
    assert_eq!(setup.gets(), 1);
    // The leader's blocks were cached too.
    setup.read(0..1).await.expect("it is in memory");
    assert_eq!(setup.gets(), 1);
}

#[tokio::test]
async fn cancelling_the_last_reader_aborts_the_fetch_and_frees_its_memory() {
    let setup = Setup::new().await;
    let free_bytes = setup.cache.0.in_flight.free_bytes();
    let pause = setup.faulty.pause(Point::BeforeGet, "a.idx");
    let mut first_read = Box::pin(setup.read(0..1));
    let mut second_read = Box::pin(setup.read(1..2));
    assert!(poll!(first_read.as_mut()).is_pending());
    assert!(poll!(second_read.as_mut()).is_pending());
    pause.reached().await;
    assert!(setup.cache.0.in_flight.free_bytes() < free_bytes);
    drop((first_read, second_read));
    assert_eq!(setup.cache.0.in_flight.free_bytes(), free_bytes);
    assert_eq!(
        setup.read(0..1).await.expect("a new one"),
        setup.slice(0..1)
    );
    assert_eq!(setup.gets(), 2);
    assert!(setup.cache.0.flights.is_empty());
}

#[tokio::test]
async fn fetch_error_reaches_all_waiters_and_is_not_cached() {
    let setup = Setup::new().await;
    setup.faulty.script_reads([(1, ReadFault::Lose)]);
    let pause = setup.faulty.pause(Point::BeforeGet, "a.idx");
    let mut readers = Box::pin(join_all((0..32).map(|n| setup.read(n..n + 1))));
    assert!(poll!(readers.as_mut()).is_pending());
    pause.release();
    for read in readers.await {
        let error = read.expect_err("the answer was lost");
        assert_eq!(error.code(), Code::StoreUnavailable);
        assert_eq!(error.retry_after_ms(), Some(1_000));
    }
    assert_eq!(setup.gets(), 1);
    setup.read(0..1).await.expect("a new request");
    assert_eq!(setup.gets(), 2);
}

#[tokio::test]
async fn missing_object_does_not_fail_a_read_of_the_same_content_at_another_path() {
    let setup = Setup::new().await;
    let missing_file = CachedFile {
        path: "seg/gone.idx".into(),
        ..setup.file.clone()
    };
    let pause = setup.faulty.pause(Point::BeforeGet, "gone");
    let ranges = [0..1];
    let mut read = Box::pin(setup.cache.read(&missing_file, &ranges, Admission::Keep));
    assert!(poll!(read.as_mut()).is_pending());
    // The same content under another name, at the same time.
    setup.read(0..1).await.expect("it is there");
    pause.release();
    let error = read.await.expect_err("it is gone");
    assert_eq!(
        (error.kind(), error.code()),
        (ErrorKind::Unavailable, Code::ObjectMissing)
    );
    assert!(error.message().contains("seg/gone.idx"), "{error}");
}

#[tokio::test]
async fn corrupt_or_truncated_response_is_refetched_once() {
    for fault in [
        ReadFault::Flip(BLOCK as usize + 3),
        ReadFault::Truncate(0),
        ReadFault::Truncate(BLOCK as usize + 3),
        ReadFault::Truncate(3 * BLOCK as usize - 1),
    ] {
        let setup = Setup::new().await;
        setup.faulty.script_reads([(1, fault)]);
        let read = setup.read(0..3 * BLOCK).await;
        assert_eq!(read.expect("right"), setup.slice(0..3 * BLOCK), "{fault:?}");
        assert_eq!(setup.gets(), 2, "{fault:?}");
        assert!(setup.metrics.cache.refetched_blocks_total.get() > 0);
        assert_eq!(setup.metrics.cache.corrupt_blocks_total.get(), 0);
    }
}

#[tokio::test]
async fn block_that_fails_its_checksum_twice_is_corrupt_and_not_cached() {
    let setup = Setup::new().await;
    // Only the bad block is refetched, so it starts the second body.
    let flips = [
        (1, ReadFault::Flip(2 * BLOCK as usize)),
        (2, ReadFault::Flip(0)),
    ];
    setup.faulty.script_reads(flips);
    let error = setup.read(0..4 * BLOCK).await.expect_err("it is damaged");
    let block = setup.slice(2 * BLOCK..3 * BLOCK);
    let mut flipped_block = block.to_vec();
    flipped_block[0] ^= 1;
    assert_eq!(
        (error.kind(), error.message()),
        (
            ErrorKind::Corrupted,
            format!(
                "object `seg/a.idx` is damaged at offset 131072: expected crc32c {:08x}, found crc32c {:08x}",
                crc32c::crc32c(&block),
                crc32c::crc32c(&flipped_block)
            )
            .as_str()
        )
    );
    let fact_names: Vec<_> = error.facts().iter().map(|fact| fact.entry().0).collect();
    assert_eq!(fact_names, ["object", "offset", "expected", "found"]);
    assert_eq!(setup.gets(), 2);
    assert_eq!(setup.counting.snapshot().read_bytes, 5 * BLOCK);
    assert_eq!(setup.metrics.cache.corrupt_blocks_total.get(), 1);
    // The corruption was in transit; the object is intact.
    setup.read(0..4 * BLOCK).await.expect("it is well");
    assert_eq!(setup.counting.snapshot().read_bytes, 6 * BLOCK);
}

#[tokio::test]
async fn truncated_object_is_corrupt_and_the_error_gives_both_lengths() {
    let setup = Setup::new().await;
    let truncated_content = setup.slice(0..BYTES - 1);
    setup
        .counting
        .put("seg/a.idx", truncated_content)
        .await
        .expect("it is stored");
    let error = setup.read(BYTES - 5..BYTES).await.expect_err("too short");
    assert_eq!(error.kind(), ErrorKind::Corrupted);
    assert_eq!(
        error.message(),
        "object `seg/a.idx` is damaged at offset 1310720: expected 1000 bytes, found 999 bytes"
    );
}

#[tokio::test]
async fn bypassing_read_caches_nothing_unless_a_caching_read_joins_it() {
    let setup = Setup::new().await;
    let whole_file = [0..BYTES];
    let pass_by = || {
        setup
            .cache
            .read(&setup.file, &whole_file, Admission::Bypass)
    };
    let range_bytes = pass_by().await.expect("it is there");
    assert_eq!(range_bytes, std::slice::from_ref(&setup.content));
    assert_eq!((setup.gets(), setup.cache.used_bytes()), (1, 0));

    let pause = setup.faulty.pause(Point::BeforeGet, "a.idx");
    let mut bypassing_read = Box::pin(pass_by());
    assert!(poll!(bypassing_read.as_mut()).is_pending());
    let mut caching_read = Box::pin(setup.read(0..1));
    assert!(poll!(caching_read.as_mut()).is_pending());
    pause.release();
    caching_read.await.expect("it is there");
    bypassing_read.await.expect("it is there");
    assert_eq!(setup.gets(), 2);
    assert!(setup.cache.used_bytes() >= BYTES);
}

/// Scans the first 20 blocks in windows of two; returns the request count.
async fn scan(setup: &Setup) -> u64 {
    let (gets_before, purpose) = (
        setup.gets(),
        Purpose::Scan(ScanShare::new(setup.cache.scan_bytes())),
    );
    for start in (0..20).step_by(2) {
        let range = start * BLOCK..(start + 2) * BLOCK;
        let admission = purpose.admission(2 * BLOCK);
        let read = setup.cache.read(&setup.file, &[range], admission).await;
        read.expect("it is there");
    }
    setup.gets() - gets_before
}

#[tokio::test]
async fn repeated_scan_within_its_cache_share_sends_no_requests() {
    let limits = CacheLimits {
        scan_bytes: 20 * BLOCK,
        ..CacheLimits::of_total(64 << 20)
    };
    let setup = Setup::with_limits(limits, FaultRates::default(), 0).await;
    assert_eq!(scan(&setup).await, 10);
    assert_eq!(scan(&setup).await, 0);
}

#[tokio::test]
async fn oversized_scan_caches_only_its_share_and_evicts_nothing() {
    let capacity_bytes = 16 * (BLOCK + 512);
    let limits = CacheLimits {
        capacity_bytes,
        scan_bytes: capacity_bytes / 2,
        decoded_bytes: 0,
        selected_bytes: 0,
        ..CacheLimits::of_total(64 << 20)
    };
    let setup = Setup::with_limits(limits, FaultRates::default(), 0).await;
    let other_content = content(6 * BLOCK);
    let put_result = setup.counting.put("seg/b.idx", other_content.clone()).await;
    put_result.expect("it is stored");
    let rows = CachedFile {
        hash: 8,
        ..file("seg/b.idx", &other_content)
    };
    let point = async |block: u64| {
        let gets_before = setup.gets();
        let range = [block * BLOCK..block * BLOCK + 10];
        let admission = Purpose::Rows.admission(10);
        let read = setup.cache.read(&rows, &range, admission).await;
        read.expect("it is there");
        setup.gets() - gets_before
    };
    for block in 0..6 {
        assert_eq!(point(block).await, 1, "block {block}");
    }
    assert_eq!(scan(&setup).await, 10);
    for round in 0..5 {
        assert_eq!(scan(&setup).await, 6, "round {round}");
        assert!(setup.cache.used_bytes() <= capacity_bytes);
        for block in 0..6 {
            assert_eq!(point(block).await, 0, "round {round}, block {block}");
        }
    }
}

#[tokio::test]
async fn shared_fetch_is_counted_for_the_reader_that_started_it() {
    let setup = Setup::new().await;
    let pause = setup.faulty.pause(Point::BeforeGet, "a.idx");
    let (starter_counter, joiner_counter) = (RequestCounter::default(), RequestCounter::default());
    let mut first_read = Box::pin(starter_counter.scope(setup.read(0..1)));
    assert!(poll!(first_read.as_mut()).is_pending());
    let mut second_read = Box::pin(joiner_counter.scope(setup.read(1..2)));
    assert!(poll!(second_read.as_mut()).is_pending());
    drop(first_read);
    pause.release();
    second_read.await.expect("it is there");
    let starter_counter = starter_counter.snapshot();
    assert_eq!(
        (starter_counter.get_range, starter_counter.read_bytes),
        (1, BLOCK)
    );
    assert_eq!(joiner_counter.snapshot().requests(), 0);
}

#[tokio::test]
async fn fetches_over_the_concurrency_limit_queue_and_complete() {
    let limits = CacheLimits {
        in_flight_gets: 1,
        ..CacheLimits::of_total(64 << 20)
    };
    let setup = Setup::with_limits(limits, FaultRates::default(), 0).await;
    let pause = setup.faulty.pause(Point::BeforeGet, "a.idx");
    let ranges = [0..1, 10 * BLOCK..10 * BLOCK + 1, 19 * BLOCK..20 * BLOCK];
    let mut read = Box::pin(setup.cache.read(&setup.file, &ranges, Admission::Keep));
    assert!(poll!(read.as_mut()).is_pending());
    assert_eq!(setup.gets(), 1, "the others wait");
    pause.release();
    let range_bytes = read.await.expect("all is there");
    assert_eq!(range_bytes[2], setup.slice(ranges[2].clone()));
    assert_eq!(setup.gets(), 3);
}

#[tokio::test]
async fn fetches_over_the_memory_budget_queue_and_complete() {
    let setup = Setup::new().await;
    let large_content = content(24 << 20);
    let put_result = setup.counting.put("seg/b.idx", large_content.clone()).await;
    put_result.expect("it is stored");
    // Room for one request of 8 MiB and the blocks cut from it.
    let limits = CacheLimits {
        in_flight_bytes: 0,
        ..CacheLimits::of_total(64 << 20)
    };
    let cache = BlockCache::new(
        setup.counting.clone(),
        None,
        limits,
        setup.metrics.cache.clone(),
    );
    let pause = setup.faulty.pause(Point::BeforeGet, "b.idx");
    let (file, ranges) = (file("seg/b.idx", &large_content), [0..24 << 20]);
    let mut read = Box::pin(cache.read(&file, &ranges, Admission::Bypass));
    assert!(poll!(read.as_mut()).is_pending());
    assert_eq!(setup.gets(), 1, "the others wait");
    pause.release();
    assert!(read.await.expect("all is there") == [large_content]);
    assert_eq!(setup.gets(), 3);
}

#[tokio::test]
async fn fetch_that_times_out_in_the_queue_is_unavailable() {
    let limits = CacheLimits {
        in_flight_gets: 1,
        wait_ms: 1,
        ..CacheLimits::of_total(64 << 20)
    };
    let setup = Setup::with_limits(limits, FaultRates::default(), 0).await;
    let _pause = setup.faulty.pause(Point::BeforeGet, "a.idx");
    let mut permit_holder = Box::pin(setup.read(0..1));
    assert!(poll!(permit_holder.as_mut()).is_pending());
    let error = setup.read(10 * BLOCK..11 * BLOCK).await.expect_err("busy");
    assert_eq!(error.kind(), ErrorKind::Unavailable);
    assert!(error.message().contains("within 1 ms"), "{error}");
}

/// Reads `ranges` in pairs from a failing store; returns the results and the request count.
async fn shaky_reads(seed: u64, ranges: &[(u64, u64)]) -> (Vec<Result<Bytes, Code>>, u64) {
    let rates = FaultRates {
        refuse: 100,
        lose: 100,
        truncate: 300,
        ..FaultRates::default()
    };
    let setup = Setup::with_limits(CacheLimits::of_total(8 * BLOCK), rates, seed).await;
    let mut reads = Vec::new();
    for pair in ranges.chunks(2) {
        let setup = &setup;
        let paired_reads = pair.iter().map(|(start, length)| async move {
            let range = *start..(start + length).min(BYTES);
            match setup.read(range.clone()).await {
                Ok(bytes) => {
                    assert_eq!(bytes, setup.slice(range));
                    Ok(bytes)
                }
                Err(error) => Err(error.code()),
            }
        });
        reads.extend(join_all(paired_reads).await);
    }
    assert!(setup.cache.0.flights.is_empty());
    (reads, setup.gets())
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]
    #[test]
    fn reads_under_store_faults_are_deterministic_and_never_return_wrong_bytes(
        seed in any::<u64>(),
        ranges in proptest::collection::vec((0..BYTES, 0..4 * BLOCK), 1..16),
    ) {
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build()
            .expect("a runtime");
        let first_run = runtime.block_on(shaky_reads(seed, &ranges));
        for read in &first_run.0 {
            let expected_codes = [Code::StoreUnavailable, Code::DataCorrupt];
            prop_assert!(read.as_ref().err().is_none_or(|code| expected_codes.contains(code)));
        }
        prop_assert_eq!(&first_run, &runtime.block_on(shaky_reads(seed, &ranges)));
    }
}

#[tokio::test]
async fn checksummed_read_may_span_more_blocks_than_the_read_limit() {
    const N_BLOCKS: u64 = limits::CACHE_READ_BYTES_MAX / BLOCK + 100;
    // Never written and barely read, so it takes no physical memory.
    let content = Bytes::from(vec![0; (N_BLOCKS * BLOCK) as usize]);
    let file = CachedFile {
        path: "seg/a.parquet".into(),
        bytes: N_BLOCKS * BLOCK,
        hash: 7,
        sums: Some(vec![crc32c::crc32c(&content[..BLOCK as usize]); N_BLOCKS as usize].into()),
    };
    let bucket: Arc<dyn Bucket> = Arc::new(ObjectBucket::memory());
    bucket.put(&file.path, content).await.expect("it is stored");
    let metrics = Metrics::new().expect("names are unique");
    let limits = CacheLimits::of_total(64 << 20);
    let cache = BlockCache::new(bucket, None, limits, metrics.cache.clone());
    let pieces = (0..N_BLOCKS).map(|block| block * BLOCK..block * BLOCK + 16);
    let pieces: Vec<Range<u64>> = pieces.collect();
    let sums = async |absent: Vec<usize>| Ok(vec![crc32c::crc32c(&[0; 16]); absent.len()]);
    let read = cache.read_checksummed(&file, &pieces, 0, sums).await;
    assert_eq!(read.expect("all of them").len(), pieces.len());
}

#[tokio::test]
async fn ranges_are_found_in_memory_whichever_form_precedes_them() {
    let setup = Setup::new().await;
    let in_block = 10..200;
    let across_blocks = BLOCK - 50..BLOCK + 50;
    let piece = 5 * BLOCK + 7..5 * BLOCK + 99;
    let partly_absent = 2 * BLOCK - 50..2 * BLOCK + 50;
    let past_the_end = BYTES - 1..BYTES + 1;
    setup.read(0..2 * BLOCK).await.expect("blocks are read");
    let pieces = [piece.clone()];
    let read = setup.cache.read_pieces(&setup.file, &pieces).await;
    read.expect("the piece is read");
    let present = [in_block, across_blocks, piece];
    let all = [&present[..], &[partly_absent, past_the_end]].concat();
    for first in &all {
        for second in &all {
            let ranges = [first.clone(), second.clone()];
            let lookups = setup.cache.ranges_in_memory(&setup.file, &ranges);
            for (range, found) in ranges.iter().zip(lookups) {
                let expected = present.contains(range).then(|| setup.slice(range.clone()));
                assert_eq!(found.as_deref(), expected.as_deref(), "{ranges:?}");
            }
        }
    }
}
