//! A long bulk load writes segments of the size that merges aim for, and keeps their vector codes for the first searches.

use std::ops::Range;

use super::tools::{view, write};
use super::*;
use crate::engine::BulkLoad;
use crate::lsm::Policy;
use crate::runtime::clock::sleep_ms;
use crate::store::fault::Point;

const BATCH_ROWS: i64 = 200;
const BULK_BYTES: u64 = 4 << 20;

/// A small run holds one batch, and a large one thirteen.
fn options() -> EngineOptions {
    let policy = Policy {
        target_bytes: 128 << 10,
        ..Policy::default()
    };
    EngineOptions {
        flush_bytes: 16 << 10,
        bulk_bytes: BULK_BYTES,
        claim_patience_ms: 0,
        compaction: Compaction {
            enabled: false,
            policy,
            ..Compaction::default()
        },
        ..EngineOptions::default()
    }
}

fn loader(bucket: Arc<dyn Bucket>, options: EngineOptions) -> (Engine, Arc<ManualClock>) {
    let clock = Arc::new(ManualClock::new(Timestamp(0)));
    let world = World {
        clock: clock.clone(),
        compute: Arc::new(ComputePool::inline()),
        ..world_on(bucket, 1)
    };
    (Engine::new(world, options), clock)
}

/// Each batch replaces the last row of the one before.
fn batch(number: i64) -> WriteBatch {
    let first_id = number * (BATCH_ROWS - 1);
    upsert((first_id..first_id + BATCH_ROWS).map(|id| (id, number)))
}

async fn send(load: &mut BulkLoad, numbers: Range<i64>) {
    for number in numbers {
        let outcome = load.write(&Arc::new(batch(number)), None).await;
        outcome.expect("valid rows");
    }
}

/// Ends a load, and returns the number of batches in each of its commits.
async fn finish(mut load: BulkLoad) -> Vec<u64> {
    load.flush().await.expect("a load");
    let commits = load.take_commits().into_iter();
    let rows = commits.filter_map(|commit| commit.rows_upserted);
    rows.map(|rows| rows / BATCH_ROWS as u64).collect()
}

async fn assert_has_batches(engine: &Engine, n_batches: i64) {
    let year = |id: i64| (id / (BATCH_ROWS - 1)).min(n_batches - 1);
    let ids = 0..=n_batches * (BATCH_ROWS - 1);
    let expected = Vec::from_iter(ids.map(|id| (id as u64, year(id))));
    assert_eq!(rows(engine).await, expected);
}

#[tokio::test(start_paused = true)]
async fn long_load_writes_segments_up_to_the_merge_target_and_the_memory() {
    let mut few_rows = options();
    few_rows.compaction.policy.target_rows = 700;
    let with_memory = |bulk_bytes| EngineOptions {
        bulk_bytes,
        ..options()
    };
    for (options, expected) in [
        (options(), 13),
        (few_rows, 3),
        (with_memory(1 << 20), 6),
        (with_memory(256 << 10), 1),
    ] {
        let (bucket, budget_bytes) = (memory(), options.bulk_bytes);
        let (engine, _) = loader(Arc::clone(&bucket), options);
        let mut load = BulkLoad::new(engine.writer(), &name());
        send(&mut load, 0..40).await;
        let sizes = finish(load).await;
        assert_eq!(sizes[..2], [1, 1], "a short load stays small");
        assert_eq!(sizes.iter().max(), Some(&expected), "{sizes:?}");
        assert_eq!(engine.shared.work_memory.bulk.free_bytes(), budget_bytes);
        assert_has_batches(&engine_on(bucket, 2), 40).await;
    }
}

#[tokio::test(start_paused = true)]
async fn load_writes_small_segments_while_other_work_holds_the_memory() {
    let (engine, _) = loader(memory(), options());
    let other_work = engine
        .shared
        .work_memory
        .bulk
        .try_reserve(BULK_BYTES - (256 << 10), 0);
    let mut load = BulkLoad::new(engine.writer(), &name());
    send(&mut load, 0..10).await;
    drop(other_work.expect("free memory"));
    send(&mut load, 10..16).await;
    assert_eq!(finish(load).await, [1, 1, 1, 1, 1, 1, 1, 1, 1, 1, 6]);
}

#[tokio::test(start_paused = true)]
async fn large_run_that_fills_slowly_is_committed_early_and_the_load_goes_on_with_segments() {
    let (engine, clock) = loader(memory(), options());
    let mut load = BulkLoad::new(engine.writer(), &name());
    for number in 0..15 {
        send(&mut load, number..number + 1).await;
        clock.advance_ms(7_000);
    }
    assert_eq!(finish(load).await, [1, 1, 1, 4, 4, 4]);
    assert_eq!(view(&engine).await.tail.live_rows, 0);
    assert_has_batches(&engine, 15).await;
}

#[tokio::test(start_paused = true)]
async fn load_goes_on_with_small_segments_after_another_writer_overtakes_a_run() {
    let bucket = memory();
    let faulty = Arc::new(FaultLayer::scripted(Arc::clone(&bucket), []));
    let (engine, _) = loader(faulty.clone(), options());
    let other = engine_on(bucket, 2);
    let mut load = BulkLoad::new(engine.writer(), &name());
    send(&mut load, 0..3).await;
    // A large run and then a small one: two small ones would end the segments.
    for numbers in [3..8, 8..9] {
        load.flush().await.expect("a commit");
        tools::flush(&engine).await;
        send(&mut load, numbers).await;
        let pause = faulty.pause(Point::AfterCreate, ".parquet");
        let (outcome, ()) = tokio::join!(load.flush(), async {
            pause.reached().await;
            write(&other, delete(&[1_000_000])).await;
            pause.release();
        });
        outcome.expect("logged");
    }
    load.take_commits();
    send(&mut load, 9..14).await;
    assert!(load.is_buffering());
    assert_eq!(finish(load).await, [1; 5]);
    assert_has_batches(&other, 14).await;
}

/// Loads three segments that have codes, and returns the engine and the load.
async fn load_vectors(cache_bytes: u64) -> (Engine, BulkLoad) {
    let options = EngineOptions {
        bulk_bytes: 12 << 20,
        cache_bytes,
        ..EngineOptions::default()
    };
    let (engine, _) = loader(memory(), options);
    let mut load = BulkLoad::new(engine.writer(), &name());
    for first_id in (0..12_000).step_by(3_000) {
        let batch = clusters::batch(first_id..first_id + 3_000, 0);
        load.write(&Arc::new(batch), None).await.expect("valid");
    }
    load.flush().await.expect("a load");
    (engine, load)
}

#[tokio::test(start_paused = true)]
async fn codes_of_a_load_are_resident_if_they_fit_until_an_index_or_a_merge_supersedes_them() {
    for (cache_bytes, n_expected, is_merged) in [
        (64 << 20, 3, false),
        (64 << 20, 3, true),
        (1 << 20, 0, false),
    ] {
        let (engine, load) = load_vectors(cache_bytes).await;
        let loaded_view = view(&engine).await;
        let attribute = loaded_view.schema.vectors()[0].1.id;
        let with_codes = || {
            let readers = loaded_view.segments.iter();
            readers.filter(|reader| reader.resident_codes(attribute).is_whole())
        };
        assert_eq!(with_codes().count(), n_expected, "{cache_bytes}");
        for reader in with_codes() {
            let clusters = reader.clusters(attribute, DistanceMetric::EuclideanSquared);
            let clusters = clusters.await.expect("readable").expect("an index");
            let numbers = Vec::from_iter(0..clusters.clusters.len());
            let stored = reader.cluster_codes(&clusters, &numbers).await;
            let resident = reader.resident_codes(attribute);
            for (number, stored) in stored.expect("readable").iter().enumerate() {
                let codes = resident.of(&clusters, number).expect("resident");
                assert!(codes.scan == stored.scan && codes.rows == stored.rows);
            }
        }
        sleep_ms(60_000).await;
        assert!(view(&engine).await.vector_indexes.is_empty(), "loading");
        drop(load);
        if is_merged {
            engine.compact(&name(), false).await.expect("a merge");
        }
        sleep_ms(60_000).await;
        assert_eq!(view(&engine).await.vector_indexes.len(), 1);
        assert_eq!(with_codes().count(), 0);
    }
}
