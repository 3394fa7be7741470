//! Flushes that no write starts.

use super::*;
use crate::store::fault::{FaultLayer, FaultRates, Point};
use crate::tests::json::ask;
use crate::tests::tools::{view, write};

/// An engine without threads, so that paused time passes only when it is idle.
fn flushing_at(flush_bytes: u64, bucket: Arc<dyn Bucket>) -> Engine {
    let world = World {
        compute: Arc::new(ComputePool::inline()),
        ..world_on(bucket, 1)
    };
    let options = EngineOptions {
        flush_bytes,
        ..EngineOptions::default()
    };
    Engine::new(world, options)
}

#[tokio::test(start_paused = true)]
async fn many_queries_flush_a_large_tail_and_leave_a_small_one() {
    let batch = || upsert((0..100).map(|id| (id, id)));
    let sample = flushing_at(u64::MAX, memory());
    write(&sample, batch()).await;
    let tail_bytes = view(&sample).await.tail.memory_bytes;
    for (flush_bytes, is_flushed) in [(2 * tail_bytes, true), (5 * tail_bytes, false)] {
        let engine = flushing_at(flush_bytes, memory());
        write(&engine, batch()).await;
        let expected_rows = ask(&engine, nearest(3)).await;
        for n_segments in [0, usize::from(is_flushed)] {
            for _ in 0..600 {
                assert_eq!(ask(&engine, nearest(3)).await, expected_rows);
            }
            sleep_ms(1_000).await;
            assert_eq!(view(&engine).await.segments.len(), n_segments);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn tail_that_fills_during_a_flush_is_flushed_without_a_further_write() {
    let faulty = Arc::new(FaultLayer::new(memory(), FaultRates::default(), 0));
    let engine = flushing_at(1, Arc::clone(&faulty) as Arc<dyn Bucket>);
    let pause = faulty.pause(Point::BeforeCreate, ".parquet");
    write(&engine, upsert([(1, 1)])).await;
    pause.reached().await;
    write(&engine, upsert([(2, 2)])).await;
    sleep_ms(100).await;
    pause.release();
    sleep_ms(1_000).await;
    assert_eq!(view(&engine).await.tail.live_rows, 0);
}

#[tokio::test(start_paused = true)]
async fn writes_to_many_open_namespaces_keep_their_tails_near_the_budget_of_the_node() {
    const BUDGET_BYTES: u64 = 256 << 10;
    let world = World {
        compute: Arc::new(ComputePool::inline()),
        ..world_on(memory(), 1)
    };
    let tail_bytes = world.metrics.namespace.tail_bytes.clone();
    let options = EngineOptions {
        node_tail_bytes: BUDGET_BYTES,
        ..EngineOptions::default()
    };
    let engine = Engine::new(world, options);
    let names = ["a", "b", "c", "d"].map(|name| NamespaceName::parse(name).expect("a name"));
    let mut peak_bytes = 0;
    for first_id in (0..10_000).step_by(100) {
        for name in &names {
            let batch = upsert((first_id..first_id + 100).map(|id| (id, id)));
            engine.write(name, batch, None).await.expect("a commit");
            peak_bytes = peak_bytes.max(tail_bytes.get() as u64);
        }
    }
    assert!(
        (BUDGET_BYTES..BUDGET_BYTES * 5 / 4).contains(&peak_bytes),
        "{peak_bytes}"
    );
}
