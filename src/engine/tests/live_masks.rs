//! The masks of live rows, which each view derives from those of the view before.

use std::collections::{BTreeMap, BTreeSet};

use super::tools::{flush, handle, view, write};
use super::*;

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
