//! Lifecycle races: slow opens, and drops that hit faults or another incarnation.

use super::*;
use crate::error::Code;
use crate::store::StoreKind;
use crate::store::case_folding::CaseInsensitiveBucket;
use crate::store::fault::Point;

#[tokio::test]
async fn drop_through_a_stale_handle_drops_the_current_incarnation() {
    let bucket = memory();
    let (a, b) = (engine_on(Arc::clone(&bucket), 1), engine_on(bucket, 2));
    a.write(&name(), upsert([(1, 1)]), None)
        .await
        .expect("a commit");
    assert_eq!(rows(&b).await, [(1, 1)]);
    a.delete(&name()).await.expect("dropped");
    a.write(&name(), upsert([(2, 2)]), None)
        .await
        .expect("made again");
    b.delete(&name())
        .await
        .expect("the new one is there to drop");
    let gone = a.query_one(&name(), all()).await.expect_err("gone");
    assert_eq!(gone.kind(), ErrorKind::NotFound);
}

#[tokio::test]
async fn eventual_read_counts_staleness_from_the_beginning_of_a_slow_open() {
    let bucket = memory();
    let writer = engine_on(Arc::clone(&bucket), 1);
    writer
        .write(&name(), upsert([(1, 1)]), None)
        .await
        .expect("a commit");
    let faulty = Arc::new(FaultLayer::scripted(bucket, []));
    let clock = Arc::new(ManualClock::new(Timestamp(0)));
    let world = World {
        bucket: Arc::clone(&faulty) as _,
        disk: None,
        clock: Arc::clone(&clock) as _,
        entropy: Arc::new(SeededEntropy::new(2)),
        compute: Arc::new(ComputePool::inline()),
        metrics: Arc::new(Metrics::new().expect("metric names are unique")),
    };
    let reader = Engine::new(world, EngineOptions::default());
    let eventual = || Query {
        consistency: Consistency::Eventual {
            max_staleness_seconds: 5,
        },
        ..all()
    };
    // The open lists manifests twice: first for the newest, last for the anchor of the slots it read.
    let first = faulty.pause(Point::BeforeList, "/manifest/");
    let last = faulty.pause(Point::BeforeList, "/manifest/");
    first.release();
    let books = name();
    let (opened, ()) = futures::join!(reader.query_one(&books, eventual()), async {
        last.reached().await;
        let written = writer.write(&name(), upsert([(2, 2)]), None).await;
        written.expect("a commit that the open has not read");
        clock.advance_ms(10_000);
        last.release();
    });
    opened.expect("an answer");
    let reply = reader
        .query_one(&name(), eventual())
        .await
        .expect("an answer");
    assert_eq!(
        reply.rows.len(),
        2,
        "acknowledged ten seconds before the open ended"
    );
}

#[tokio::test]
async fn names_that_collide_on_a_case_insensitive_store_are_refused() {
    let engine = engine_on(Arc::new(CaseInsensitiveBucket::new(StoreKind::Local)), 1);
    tools::write(&engine, upsert([(1, 1)])).await;
    let other = NamespaceName::parse(&name().as_str().to_uppercase()).expect("a name");
    for outcome in [
        engine.write(&other, upsert([(2, 2)]), None).await.map(drop),
        engine.query_one(&other, all()).await.map(drop),
        engine.delete(&other).await,
        engine.purge(&other).await,
    ] {
        assert_eq!(
            outcome.expect_err("a collision").code(),
            Code::NamespaceCaseConflict
        );
    }
    assert_eq!(
        rows(&engine_on(Arc::clone(&engine.shared.bucket), 2)).await,
        [(1, 1)]
    );
}
