//! Metrics of namespaces agree with the bucket, and name only the busiest.

use super::tools::{flush, write};
use super::*;
use crate::telemetry::metrics::usage::render;

#[tokio::test]
async fn usage_tracks_rows_and_segments_and_matches_stored_bytes_after_a_flush() {
    let bucket = memory();
    let engine = engine_on(Arc::clone(&bucket), 1);
    let counts = || {
        engine
            .census()
            .usage()
            .iter()
            .map(|usage| (usage.rows, usage.segments))
            .collect::<Vec<_>>()
    };
    write(&engine, upsert([(1, 1), (2, 2)])).await;
    assert_eq!(counts(), [(2, 0)]);
    flush(&engine).await;
    write(&engine, upsert([(2, 3), (3, 3)])).await;
    flush(&engine).await;
    assert_eq!(counts(), [(3, 2)]);
    let (listed, usage) = (
        bucket.list("ns/", None, None).await.expect("a listing"),
        engine.census().usage().remove(0),
    );
    let stored = |part| {
        listed
            .iter()
            .filter(|object| object.key.contains(part))
            .map(|object| object.size_bytes)
            .sum::<u64>()
    };
    assert_eq!(
        [usage.document_bytes, usage.index_bytes, usage.wal_bytes],
        [".parquet", ".idx", "/wal/"].map(stored)
    );
    engine.compact(&name(), false).await.expect("a merge");
    assert_eq!(counts(), [(3, 1)]);
    assert!(
        !render(&engine.census().usage())
            .expect("a page")
            .contains(name().as_str()),
        "off by default"
    );
    engine.delete(&name()).await.expect("a deletion");
    assert_eq!(counts(), []);
}

#[tokio::test]
async fn metrics_name_the_twenty_busiest_namespaces_weighted_by_recency() {
    let clock = Arc::new(ManualClock::new(Timestamp(0)));
    let world = World {
        clock: clock.clone(),
        ..world_on(memory(), 1)
    };
    let engine = Engine::new(
        world,
        EngineOptions {
            per_namespace_metrics: true,
            ..EngineOptions::default()
        },
    );
    let write = async |n| {
        let name = NamespaceName::parse(&format!("n{n}")).expect("a name");
        engine
            .write(&name, upsert([(1, 1)]), None)
            .await
            .expect("a commit");
    };
    let unnamed = || {
        let page = render(&engine.census().usage()).expect("a page");
        (0..22)
            .filter(|n| !page.contains(&format!("namespace=\"n{n}\"")))
            .collect::<Vec<_>>()
    };
    for n in (0..22).flat_map(|first| first..22) {
        write(n).await;
    }
    assert_eq!(unnamed(), [0, 1]);
    clock.advance_ms(3_600_000);
    write(0).await;
    assert_eq!(unnamed(), [1, 2]);
}
