//! Strong reads beside the commits of the same server.

use std::pin::{Pin, pin};
use std::sync::Arc;

use futures::future::{Either, join, select};

use super::{all, engine_on, memory, name, rows, upsert, world_on};
use crate::engine::{Engine, EngineOptions};
use crate::runtime::ManualClock;
use crate::runtime::clock::within_ms;
use crate::store::fault::{FaultLayer, FaultRates, Pause, Point};

/// Polls a call until it has reached a pause.
async fn run_until<F: Future>(call: Pin<&mut F>, pause: &Pause) {
    let reached = pin!(pause.reached());
    let is_paused = matches!(select(call, reached).await, Either::Right(_));
    assert!(is_paused, "the call has ended before the pause");
}

async fn write(engine: &Engine, id: i64) {
    let outcome = engine.write(&name(), upsert([(id, id)]), None).await;
    outcome.expect("a commit");
}

#[tokio::test]
async fn read_that_finds_a_commit_of_its_server_does_not_wait_for_the_next() {
    let bucket = Arc::new(FaultLayer::new(memory(), FaultRates::default(), 1));
    let clock = Arc::new(ManualClock::default());
    let mut world = world_on(bucket.clone(), 1);
    world.clock = clock.clone();
    let engine = Engine::new(world, EngineOptions::default());
    write(&engine, 1).await;

    let namespace = name();
    let probe = bucket.pause(Point::BeforeGet, "/wal/");
    let mut read = pin!(engine.query_one(&namespace, all()));
    run_until(read.as_mut(), &probe).await;
    write(&engine, 2).await;
    let next_commit = bucket.pause(Point::BeforeCreate, "/wal/");
    let mut next_write = pin!(write(&engine, 3));
    run_until(next_write.as_mut(), &next_commit).await;
    clock.advance_ms(70);
    probe.release();

    let reply = within_ms(30_000, read)
        .await
        .expect("no wait for the commit");
    let reply = reply.expect("a reply");
    assert_eq!(reply.rows.len(), 2);
    let waits = reply.coverage.waits;
    assert_eq!((waits.log_ms, waits.store_ms), (70, 0));
    next_commit.release();
    next_write.await;
}

#[tokio::test]
async fn read_beside_an_earlier_commit_of_its_server_sees_what_another_has_written_since() {
    let store = memory();
    let bucket = Arc::new(FaultLayer::new(store.clone(), FaultRates::default(), 1));
    let engine = engine_on(bucket.clone(), 1);
    write(&engine, 1).await;

    let response = bucket.pause(Point::AfterCreate, "/wal/");
    let mut slow_write = pin!(write(&engine, 2));
    run_until(slow_write.as_mut(), &response).await;
    write(&engine_on(store, 2), 3).await;
    let probe = bucket.pause(Point::BeforeGet, "/wal/");
    let mut read = pin!(rows(&engine));
    run_until(read.as_mut(), &probe).await;
    probe.release();
    response.release();

    let (found, ()) = join(read, slow_write).await;
    assert_eq!(found, [(1, 1), (2, 2), (3, 3)]);
}
