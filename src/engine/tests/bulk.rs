//! Bulk loads into segments are equivalent to logged writes, even under concurrent changes.

use std::ops::Range;

use serde_json::json;

use super::json::{schema, upsert_json};
use super::tools::{copied, flush, orphans, view, write};
use super::written::positions;
use super::*;
use crate::engine::BulkLoad;
use crate::error::{Code, Result};
use crate::runtime::clock::sleep_ms;
use crate::store::fault::Point;
use crate::types::settings::SettingsChange;
use crate::types::write::WriteOutcome;

/// An engine that logs the first batch of 200 rows, and then fills a run with 200 to 300 rows.
fn loader(bucket: Arc<dyn Bucket>, seed: u64) -> Engine {
    let world = World {
        compute: Arc::new(ComputePool::inline()),
        ..world_on(bucket, seed)
    };
    Engine::new(
        world,
        EngineOptions {
            bulk_bytes: 192 << 10,
            claim_patience_ms: 0,
            ..EngineOptions::default()
        },
    )
}

fn of_year(ids: Range<i64>, year: i64) -> WriteBatch {
    upsert(ids.map(|id| (id, year)))
}

/// Batches whose ids overlap: with the log's tail, within a run, and between runs.
fn overlapping() -> Vec<WriteBatch> {
    let later = (1..7).map(|n| of_year(80 * n..80 * n + 100, n));
    [of_year(0..200, 0)].into_iter().chain(later).collect()
}

async fn load(engine: &Engine, batches: &[WriteBatch]) -> Result<Vec<WriteOutcome>> {
    let mut load = BulkLoad::new(engine.writer(), &name());
    for (batch, key) in batches.iter().zip(0..) {
        load.write(
            &Arc::new(batch.clone()),
            Some(IdempotencyKey { key, body: 7 }),
        )
        .await?;
    }
    load.flush().await?;
    Ok(load.take_commits())
}

/// An engine that has taken the same batches as ordinary writes.
async fn logged(batches: &[WriteBatch]) -> Engine {
    let engine = engine_on(memory(), 50);
    for batch in batches {
        write(&engine, batch.clone()).await;
    }
    engine
}

/// Loads two batches, and runs `meanwhile` between the upload of the second and its commit.
async fn interrupted(
    batches: &[WriteBatch; 2],
    meanwhile: impl AsyncFnOnce(&Engine, &Engine),
) -> (Engine, Result<()>) {
    let bucket = memory();
    let faulty = Arc::new(FaultLayer::scripted(Arc::clone(&bucket), []));
    let (engine, other) = (loader(faulty.clone(), 1), loader(Arc::clone(&bucket), 2));
    let mut load = BulkLoad::new(engine.writer(), &name());
    for batch in batches {
        load.write(&Arc::new(batch.clone()), None)
            .await
            .expect("valid rows");
    }
    flush(&engine).await;
    let pause = faulty.pause(Point::AfterCreate, ".parquet");
    let (loaded, ()) = tokio::join!(load.flush(), async {
        pause.reached().await;
        meanwhile(&engine, &other).await;
        pause.release();
    });
    (engine_on(bucket, 3), loaded)
}

#[tokio::test(start_paused = true)]
async fn load_bypasses_the_log_and_the_last_row_of_an_id_wins() {
    let (bucket, batches) = (memory(), overlapping());
    let engine = loader(Arc::clone(&bucket), 1);
    let commits = load(&engine, &batches).await.expect("a load");
    assert!((3..batches.len()).contains(&commits.len()), "{commits:?}");
    assert_eq!(
        commits
            .iter()
            .filter_map(|commit| commit.rows_upserted)
            .sum::<u64>(),
        800
    );
    let state = view(&engine).await;
    assert_eq!(
        (state.tail.live_rows, state.segments.len()),
        (0, commits.len())
    );
    let last = (
        DocId::Uint(579),
        Value::Uint(commits[commits.len() - 1].seq.0),
    );
    assert_eq!(positions(&engine).await.last(), Some(&last));
    let expected = rows(&logged(&batches).await).await;
    assert_eq!(rows(&engine).await, expected);
    assert_eq!(
        rows(&engine_on(Arc::clone(&bucket), 2)).await,
        expected,
        "cold"
    );
    assert!(orphans(&bucket).await.is_empty());
    engine.compact(&name(), false).await.expect("a merge");
    assert_eq!(rows(&engine).await, expected, "merged");
}

#[tokio::test(start_paused = true)]
async fn load_repeated_with_the_same_idempotency_keys_writes_nothing() {
    let bucket = memory();
    load(&loader(Arc::clone(&bucket), 1), &overlapping())
        .await
        .expect("a load");
    let other = loader(bucket, 2);
    let seq = write(&other, delete(&[500])).await;
    let repeats = load(&other, &overlapping()).await.expect("a load");
    assert_eq!(repeats.iter().filter(|repeat| repeat.seq < seq).count(), 7);
    assert_eq!(rows(&other).await.len(), 579);
}

#[tokio::test(start_paused = true)]
async fn write_between_claim_and_commit_of_a_bulk_run_is_ordered_before_it() {
    let batches = [of_year(0..200, 0), of_year(150..250, 1)];
    let between = upsert([(1, 9), (160, 9), (240, 9), (900, 9)]);
    let expected = logged(&[batches[0].clone(), between.clone(), batches[1].clone()]).await;
    for (is_local, flushes) in [(true, false), (false, false), (false, true)] {
        let (cold, loaded) = interrupted(&batches, async |engine, other| {
            write(if is_local { engine } else { other }, between.clone()).await;
            if flushes {
                flush(other).await;
            }
        })
        .await;
        loaded.expect("a load");
        assert_eq!(
            rows(&cold).await,
            rows(&expected).await,
            "{is_local} {flushes}"
        );
        assert!(view(&cold).await.state.claims.is_empty());
    }
}

#[tokio::test(start_paused = true)]
async fn bulk_run_is_refused_by_a_namespace_that_became_read_only_or_was_deleted() {
    let batches = [of_year(0..200, 0), of_year(200..300, 1)];
    let (cold, loaded) = interrupted(&batches, async |_, other| {
        let change = SettingsChange {
            read_only: Some(true),
            ..SettingsChange::default()
        };
        other.configure(&name(), change).await.expect("a change");
    })
    .await;
    assert_eq!(loaded.expect_err("refused").code(), Code::NamespaceReadOnly);
    assert_eq!(rows(&cold).await.len(), 200);
    let (cold, loaded) = interrupted(&batches, async |_, other| {
        other.delete(&name()).await.expect("deleted")
    })
    .await;
    assert_eq!(loaded.expect_err("refused").kind(), ErrorKind::NotFound);
    assert!(cold.describe(&name()).await.is_err());
}

#[tokio::test(start_paused = true)]
async fn bulk_run_that_falls_back_to_the_log_keeps_values_of_every_type() {
    let uuid = |n: u64| format!("00000000-0000-4000-8000-{n:012x}");
    let mut types = schema(&[
        ("at", "datetime"),
        ("days", "[]datetime"),
        ("uuid", "uuid"),
        ("big", "uint"),
        ("blob", "bytes"),
        ("floats", "[]float"),
        ("half", "[2]f16"),
        ("small", "[2]i8"),
        ("sparse", "{}f16"),
    ]);
    types
        .attributes
        .get_mut("sparse")
        .expect("declared")
        .sparse_knn = true;
    let ids: [&dyn Fn(u64) -> serde_json::Value; 3] =
        [&|n| json!(u64::MAX - n), &|n| json!(uuid(n)), &|n| {
            json!(format!("é{n}"))
        }];
    for id in ids {
        let row = |n| {
            json!({
                "id": id(n), "at": "1969-07-20T20:17:40.123Z", "days": ["0001-01-01", "9999-12-31"], "uuid": uuid(n), "big": u64::MAX,
                "blob": "AP8=", "floats": [1, 0.1], "half": [0.1, -3], "small": [-128, 127], "sparse": {"a": 0.1}, "text": "a\"\n",
                "yes": true, "int": i64::MIN, "float": 1e-300, "empty": [], "tags": (n % 2 == 0).then_some(["x"]),
            })
        };
        let batches = [0..100, 100..110].map(|ids| {
            upsert_json(&ids.map(row).collect(), Some(DistanceMetric::Cosine))
                .with_schema(types.clone())
        });
        let (cold, loaded) = interrupted(&batches, async |_, other| {
            other
                .configure(&name(), SettingsChange::default())
                .await
                .expect("an entry");
        })
        .await;
        loaded.expect("a load");
        assert_eq!(view(&cold).await.tail.live_rows, 10, "logged");
        let sum = async |engine: &Engine| engine.admin().row_sum(&name()).await.expect("a sum").1;
        assert_eq!(sum(&cold).await, sum(&logged(&batches).await).await);
    }
}

#[tokio::test(start_paused = true)]
async fn load_refuses_a_bad_row_at_once_and_keeps_write_order_across_a_schema_change() {
    let engine = loader(memory(), 1);
    let mut load = BulkLoad::new(engine.writer(), &name());
    let one = |row| upsert_json(&json!([row]), None);
    let grown = one(json!({"id": 250, "year": 2, "vector": [1, 2], "new": true}));
    let bad = Arc::new(one(json!({"id": 7, "year": "soon", "vector": [1, 2]})));
    let batches = [
        of_year(0..200, 0),
        of_year(200..300, 1),
        grown,
        of_year(290..310, 3),
    ];
    for batch in &batches {
        load.write(&Arc::new(batch.clone()), None)
            .await
            .expect("valid rows");
        assert_eq!(
            load.write(&bad, None).await.expect_err("refused").row(),
            Some(0)
        );
    }
    load.flush().await.expect("a load");
    assert_eq!(rows(&engine).await, rows(&logged(&batches).await).await);
}

#[tokio::test(start_paused = true)]
async fn load_with_a_fault_at_each_create_stores_each_row_once() {
    use CreateFault::{Duplicate, FalseExists, Late, Lose, LoseAnswer, Refuse};
    let expected = rows(&logged(&overlapping()).await).await;
    let healthy = Arc::new(FaultLayer::scripted(memory(), []));
    load(&loader(healthy.clone(), 1), &overlapping())
        .await
        .expect("a load");
    for fault in [Refuse, Lose, LoseAnswer, Late, Duplicate, FalseExists] {
        for n in 1..=healthy.n_creates() {
            let bucket = memory();
            let faulty = Arc::new(FaultLayer::scripted(Arc::clone(&bucket), [(n, fault)]));
            let loaded = load(&loader(faulty.clone(), 1), &overlapping()).await;
            assert!(loaded.is_ok(), "{fault:?} at {n}: {loaded:?}");
            faulty.deliver_late().await;
            assert_eq!(
                rows(&engine_on(bucket, 2)).await,
                expected,
                "{fault:?} at {n}"
            );
        }
    }
}

#[tokio::test(start_paused = true)]
async fn load_that_crashes_at_any_upload_leaves_a_prefix_that_a_rerun_completes() {
    let (bucket, batches) = (memory(), overlapping());
    let faulty = Arc::new(FaultLayer::scripted(Arc::clone(&bucket), []));
    let (engine, mut crashes) = (loader(faulty.clone(), 1), Vec::new());
    let mut pause = faulty.pause(Point::AfterCreate, "/wal/");
    let copy_at_each = async {
        loop {
            pause.reached().await;
            crashes.push(copied(&bucket).await);
            std::mem::replace(&mut pause, faulty.pause(Point::AfterCreate, "")).release();
        }
    };
    tokio::select! {
        biased;
        loaded = load(&engine, &batches) => drop(loaded.expect("a load")),
        () = copy_at_each => {}
    }
    assert!(crashes.len() >= 15, "{}", crashes.len());
    let mut prefixes = Vec::new();
    for n in 1..=batches.len() {
        prefixes.push(rows(&logged(&batches[..n]).await).await);
    }
    for (at, bucket) in crashes.into_iter().enumerate() {
        let restarted = loader(bucket, 2);
        if restarted
            .describe(&name())
            .await
            .is_ok_and(|found| found.rows > 0)
        {
            assert!(prefixes.contains(&rows(&restarted).await), "crash {at}");
        }
        load(&restarted, &batches).await.expect("a load");
        assert_eq!(Some(&rows(&restarted).await), prefixes.last(), "crash {at}");
    }
}

#[tokio::test(start_paused = true)]
async fn compaction_waits_for_the_end_of_a_load_and_load_memory_is_freed() {
    let engine = loader(memory(), 1);
    let mut load = BulkLoad::new(engine.writer(), &name());
    for n in 0..20 {
        load.write(&Arc::new(of_year(200 * n..200 * (n + 1), n)), None)
            .await
            .expect("valid rows");
    }
    assert_eq!(
        engine.shared.work_memory.bulk.free_bytes(),
        0,
        "one run fills while one is written"
    );
    load.flush().await.expect("a load");
    sleep_ms(10_000).await;
    assert_eq!(
        (
            view(&engine).await.segments.len(),
            engine.shared.work_memory.bulk.free_bytes()
        ),
        (20, 192 << 10)
    );
    drop(load);
    sleep_ms(10_000).await;
    assert!(view(&engine).await.segments.len() < 10);
    assert_eq!(rows(&engine).await.len(), 4_000);
}

#[tokio::test(start_paused = true)]
async fn slow_load_falls_back_to_the_log() {
    let clock = Arc::new(ManualClock::new(Timestamp(0)));
    let world = World {
        clock: clock.clone(),
        compute: Arc::new(ComputePool::inline()),
        ..world_on(memory(), 1)
    };
    let engine = Engine::new(
        world,
        EngineOptions {
            bulk_bytes: 192 << 10,
            ..EngineOptions::default()
        },
    );
    let mut load = BulkLoad::new(engine.writer(), &name());
    for ids in [0..200, 200..210, 210..220, 220..230, 230..240] {
        load.write(&Arc::new(of_year(ids, 1)), None)
            .await
            .expect("valid rows");
        clock.advance_ms(60_000);
    }
    assert_eq!(
        (
            rows(&engine).await.len(),
            view(&engine).await.tail.live_rows
        ),
        (240, 20)
    );
    assert_eq!(engine.shared.work_memory.bulk.free_bytes(), 192 << 10);
}

#[tokio::test(start_paused = true)]
async fn stalled_load_commits_its_rows_and_frees_its_memory() {
    let engine = loader(memory(), 1);
    let mut load = BulkLoad::new(engine.writer(), &name());
    for ids in [0..200, 200..210] {
        load.write(&Arc::new(of_year(ids, 1)), None)
            .await
            .expect("valid rows");
    }
    for (pause_ms, visible) in [(1_000, 200), (60_000, 210)] {
        load.idle(sleep_ms(pause_ms)).await.expect("a commit");
        assert_eq!(rows(&engine).await.len(), visible);
    }
    assert_eq!(engine.shared.work_memory.bulk.free_bytes(), 192 << 10);
}
