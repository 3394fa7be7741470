//! A node stops once its bucket has other contents, and only then.

use super::tools::{copied, write};
use super::*;
use crate::background::BackgroundOptions;
use crate::engine::ModelLoading;
use crate::format::record::{self, StoreRecord};
use crate::runtime::clock::sleep_ms;
use crate::runtime::tasks::Tasks;
use crate::store::StoreKind;
use crate::types::NamespaceId;

const INTERVAL_MS: u64 = 10_000;

async fn put_store_record(bucket: &Arc<dyn Bucket>, id: u128) {
    let bytes = record::encode(&StoreRecord {
        store: NamespaceId(uuid::Uuid::from_u128(id)),
        conformance: 1,
        level: None,
    });
    bucket.put(path::STORE, bytes.into()).await.expect("a put");
}

/// Starts an engine on a new store, with its watch.
async fn watching(bucket: &Arc<dyn Bucket>) -> (Engine, Tasks) {
    watching_with(bucket, EngineOptions::default()).await
}

async fn watching_with(bucket: &Arc<dyn Bucket>, mut options: EngineOptions) -> (Engine, Tasks) {
    put_store_record(bucket, 1).await;
    options.gc.enabled = false;
    let engine = engine_with(Arc::clone(bucket), 1, options);
    let jobs = engine.jobs().clone();
    let tasks = Tasks::default();
    tasks.spawn(async move { jobs.watch_store(INTERVAL_MS).await });
    (engine, tasks)
}

async fn slot_keys(bucket: &Arc<dyn Bucket>) -> Vec<String> {
    let objects = bucket.list(path::NAMESPACES, None, None).await;
    let objects = objects.expect("a listing").into_iter();
    let keys = objects.map(|object| object.key);
    keys.filter(|key| key.contains("/wal/")).collect()
}

async fn delete_all_but(bucket: &Arc<dyn Bucket>, copy: &Arc<dyn Bucket>) {
    for object in bucket.list("", None, None).await.expect("a listing") {
        if copy.get(&object.key).await.expect("a read").is_missing() {
            bucket.delete(&object.key).await.expect("a delete");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn node_serves_nothing_after_its_bucket_was_replaced() {
    for contents in ["another store", "nothing", "an earlier copy"] {
        let bucket = memory();
        let (engine, _watch) = watching(&bucket).await;
        write(&engine, upsert([(1, 10)])).await;
        let copy = copied(&bucket).await;
        write(&engine, upsert([(2, 20)])).await;
        sleep_ms(2 * INTERVAL_MS).await;
        assert!(engine.ready(), "{contents}");
        match contents {
            "another store" => put_store_record(&bucket, 2).await,
            "nothing" => delete_all_but(&bucket, &memory()).await,
            _ => delete_all_but(&bucket, &copy).await,
        }
        // A commit into the new contents must not hide the change.
        let _ = engine.write(&name(), upsert([(3, 30)]), None).await;
        let _ = engine.flush(&name()).await;
        sleep_ms(2 * INTERVAL_MS).await;
        assert!(!engine.ready(), "{contents}");
        assert!(!engine.health().await.store_ok, "{contents}");
        let eventual = Query {
            consistency: Consistency::Eventual {
                max_staleness_seconds: 600,
            },
            ..all()
        };
        for outcome in [
            engine.query_one(&name(), eventual).await.map(drop),
            engine
                .write(&name(), upsert([(4, 40)]), None)
                .await
                .map(drop),
        ] {
            let error = outcome.expect_err(contents);
            assert!(error.chain().contains("restart it"), "{contents}: {error}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn node_notices_a_copy_that_lacks_only_the_commits_since_its_last_check() {
    let bucket = memory();
    let (engine, _watch) = watching(&bucket).await;
    write(&engine, upsert([(1, 10)])).await;
    let copy = copied(&bucket).await;
    write(&engine, upsert([(2, 20)])).await;
    delete_all_but(&bucket, &copy).await;
    let _ = engine.write(&name(), upsert([(3, 30)]), None).await;
    sleep_ms(2 * INTERVAL_MS).await;
    assert!(!engine.ready());
}

#[tokio::test(start_paused = true)]
async fn node_notices_lost_commits_in_a_block_before_its_newest() {
    for is_checked_before in [false, true] {
        let bucket = memory();
        let mut options = EngineOptions::default();
        options.rotation.slots_max = 4;
        let (engine, _watch) = watching_with(&bucket, options).await;
        write(&engine, upsert([(1, 10)])).await;
        if is_checked_before {
            sleep_ms(INTERVAL_MS + 1).await;
        }
        write(&engine, upsert([(2, 20)])).await;
        let lost_key = slot_keys(&bucket).await.pop().expect("a slot");
        bucket.delete(&lost_key).await.expect("a delete");
        for id in 3..8 {
            let _ = engine.write(&name(), upsert([(id, id * 10)]), None).await;
        }
        sleep_ms(2 * INTERVAL_MS).await;
        assert!(!engine.ready(), "{is_checked_before}");
    }
}

#[tokio::test(start_paused = true)]
async fn gap_of_any_length_in_a_remote_log_stops_its_namespace_until_it_is_filled() {
    for n_lost in [1, 3, 40] {
        let dated = DatedBucket::new(memory(), StoreKind::Http, 1_700_000_000_000);
        let bucket: Arc<dyn Bucket> = Arc::new(dated);
        let writer = engine_on(Arc::clone(&bucket), 2);
        for id in 1..=50 {
            write(&writer, upsert([(id, id)])).await;
        }
        let intact = copied(&bucket).await;
        // An opening reads ahead, but not beyond the longest of these gaps.
        let lost_keys = slot_keys(&bucket).await[3..3 + n_lost].to_vec();
        for key in &lost_keys {
            bucket.delete(key).await.expect("a delete");
        }
        let (engine, _watch) = watching(&bucket).await;
        let _ = engine.query_one(&name(), all()).await;
        sleep_ms(2 * INTERVAL_MS).await;
        for outcome in [
            engine.query_one(&name(), all()).await.map(drop),
            engine
                .write(&name(), upsert([(99, 99)]), None)
                .await
                .map(drop),
        ] {
            let error = outcome.expect_err("a gap");
            assert_eq!(error.code(), Code::DataCorrupt, "{n_lost}: {error}");
            assert_eq!(error.object(), Some(lost_keys[0].as_str()));
        }
        for key in &lost_keys {
            let bytes = intact.get(key).await.expect("a read").into_bytes();
            let restoration = bucket.put(key, bytes.expect("a slot"));
            restoration.await.expect("a put");
        }
        assert_eq!(rows(&engine).await.len(), 50);
    }
}

#[tokio::test(start_paused = true)]
async fn background_work_sends_nothing_to_a_bucket_that_was_replaced() {
    let counting = Arc::new(CountingLayer::new(memory()));
    let bucket = Arc::clone(&counting) as Arc<dyn Bucket>;
    let (engine, _watch) = watching(&bucket).await;
    write(&engine, upsert([(1, 10)])).await;
    sleep_ms(2 * INTERVAL_MS).await;
    put_store_record(&bucket, 2).await;
    sleep_ms(2 * INTERVAL_MS).await;
    assert!(!engine.ready());
    let before = counting.snapshot();
    let world = world_on(Arc::clone(&bucket), 2);
    let options = BackgroundOptions::default();
    let background = engine.jobs().start(world, options, ModelLoading::AtStart);
    sleep_ms(2 * INTERVAL_MS).await;
    // The last hint would name the unflushed row.
    background.finish().await;
    assert_eq!(counting.snapshot() - before, StoreCounts::default());
}

#[tokio::test(start_paused = true)]
async fn watch_is_silent_while_nothing_is_open_and_takes_no_reaping_for_a_replacement() {
    let counting = Arc::new(CountingLayer::new(memory()));
    let bucket = Arc::clone(&counting) as Arc<dyn Bucket>;
    let (engine, _watch) = watching(&bucket).await;
    sleep_ms(2 * INTERVAL_MS).await;
    let before = counting.snapshot();
    sleep_ms(10 * INTERVAL_MS).await;
    assert_eq!(counting.snapshot() - before, StoreCounts::default());
    write(&engine, upsert([(1, 10)])).await;
    sleep_ms(2 * INTERVAL_MS).await;
    engine.purge(&name()).await.expect("purged");
    let report = engine.admin().reap(false).await.expect("a pass");
    assert_eq!(report.namespaces, 1);
    engine.create(&name()).await.expect("created");
    sleep_ms(2 * INTERVAL_MS).await;
    assert!(engine.ready());
}
