//! The masks of live rows, which each view derives from those of the view before.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::tools::{flush, handle, view, write};
use super::*;
use crate::runtime::clock::sleep_ms;
use crate::store::fault::Point;

#[tokio::test]
async fn newest_and_older_views_see_their_own_rows_through_writes_a_flush_and_a_merge() {
    let engine = engine_on(memory(), 1);
    for ids in [0..20, 20..40] {
        write(&engine, upsert(ids.map(|id| (id, 0)))).await;
        flush(&engine).await;
    }
    let namespace = handle(&engine).await;
    let mut model: BTreeMap<u64, i64> = (0..40).map(|id| (id, 0)).collect();
    for round in 1..=12_i64 {
        let (overwritten_id, deleted_id) = (7 * round % 40, (11 * round + 3) % 40);
        write(&engine, upsert([(overwritten_id, round)])).await;
        model.insert(overwritten_id as u64, round);
        // Its masks are first asked for when the cache already holds a later deletion.
        let (older_view, n_older_rows) = (view(&engine).await, model.len() as u64);
        write(&engine, delete(&[deleted_id])).await;
        model.remove(&(deleted_id as u64));
        if round == 4 {
            flush(&engine).await;
        } else if round == 8 {
            engine.compact(&name(), false).await.expect("a merge");
        }
        let expected_rows: Vec<(u64, i64)> = model.clone().into_iter().collect();
        assert_eq!(rows(&engine).await, expected_rows, "round {round}");

        let masks = namespace.live_rows(&older_view).await.expect("masks");
        let n_live: u64 = masks.iter().map(|mask| mask.count() as u64).sum();
        let n_rows = n_live + older_view.tail.live_rows;
        assert_eq!(n_rows, n_older_rows, "round {round}");
        let none_skipped = BTreeSet::new();
        let uncached_masks = namespace.live_rows_without(&older_view, &none_skipped);
        assert_eq!(masks, uncached_masks.await.expect("masks"), "round {round}");
    }
}

/// A store with one segment, whose id blocks lie far from its footer.
async fn store_with_a_segment() -> Arc<dyn Bucket> {
    let bucket = memory();
    let loader = engine_on(Arc::clone(&bucket), 1);
    write(&loader, upsert((0..20_000).map(|id| (id, 0)))).await;
    flush(&loader).await;
    bucket
}

#[tokio::test]
async fn commit_starts_the_lookup_of_deleted_rows_only_if_a_query_preceded_it() {
    let engine = engine_on(store_with_a_segment().await, 2);
    for (id, is_queried) in [(1, true), (2, false), (3, true), (4, false)] {
        if is_queried {
            rows(&engine).await;
        }
        write(&engine, delete(&[id])).await;
        let view = view(&engine).await;
        let lookup = async {
            while !view.live_rows.initialized() {
                sleep_ms(1).await;
            }
        };
        // Only the first lookup leaves this thread, so an unwanted one would end at once.
        let timeout = Duration::from_millis(if is_queried { 60_000 } else { 20 });
        let is_looked_up = tokio::time::timeout(timeout, lookup).await.is_ok();
        assert_eq!(is_looked_up, is_queried, "after row {id}");
    }
    assert_eq!(rows(&engine).await[..2], [(0, 0), (5, 0)]);
}

#[tokio::test]
async fn stalled_lookup_of_deleted_rows_delays_no_write_and_hides_no_deletion() {
    let quiet = FaultRates::default();
    let faulty = Arc::new(FaultLayer::new(store_with_a_segment().await, quiet, 1));
    let engine = engine_on(Arc::clone(&faulty) as Arc<dyn Bucket>, 2);
    rows(&engine).await;
    let pause = faulty.pause(Point::BeforeGet, ".idx");
    let writes = async {
        write(&engine, delete(&[1])).await;
        pause.reached().await;
        write(&engine, upsert([(2, 7)])).await;
    };
    let outcome = tokio::time::timeout(Duration::from_secs(60), writes).await;
    outcome.expect("commits beside the lookup");
    let (found_rows, ()) = tokio::join!(rows(&engine), async { pause.release() });
    assert_eq!(found_rows[..3], [(0, 0), (2, 7), (3, 0)]);
}
