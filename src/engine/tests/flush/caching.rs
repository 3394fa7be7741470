//! New segments that the server which wrote them keeps in its cache.

use super::*;
use crate::store::fault::Point;
use crate::tests::json::ask;
use crate::tests::tools::{flush, handle, view, write};

/// Whether the documents of the newest segment are wholly cached.
async fn is_newest_segment_cached(engine: &Engine) -> bool {
    let view = view(engine).await;
    let segments = view.state.segments.iter();
    let newest = segments.max_by_key(|segment| segment.id.claim);
    let file = &newest.expect("a segment").parquet;
    handle(engine).await.shared.cache.kept_bytes(file, 1) == file.bytes
}

#[tokio::test]
async fn flushes_and_merges_cache_their_segments_only_while_a_remote_namespace_is_searched() {
    for (kind, is_searched, is_cached) in [
        (StoreKind::Http, true, true),
        (StoreKind::Http, false, false),
        (StoreKind::Local, true, false),
    ] {
        let bucket = DatedBucket::new(memory(), kind, 1_700_000_000_000);
        let engine = engine_on(Arc::new(bucket), 1);
        for ids in [0..500, 500..1_000] {
            write(&engine, upsert(ids.map(|id| (id, id)))).await;
            if is_searched {
                ask(&engine, nearest(3)).await;
            }
            flush(&engine).await;
            let found = is_newest_segment_cached(&engine).await;
            assert_eq!(found, is_cached, "a flush, {kind:?}, {is_searched}");
        }
        engine.compact(&name(), false).await.expect("a merge");
        assert_eq!(view(&engine).await.segments.len(), 1);
        if is_cached {
            assert!(is_newest_segment_cached(&engine).await);
        }
        assert_eq!(rows(&engine).await.len(), 1_000);
    }
}

#[tokio::test]
async fn flush_that_began_before_an_erasure_emptied_the_caches_does_not_fill_them_again() {
    // The copy into the cache begins with a read of the footer.
    for (point, key_ending) in [
        (Point::BeforeCreate, ".parquet"),
        (Point::BeforeGet, ".idx"),
    ] {
        let bucket = DatedBucket::new(memory(), StoreKind::Http, 1_700_000_000_000);
        let faults = Arc::new(FaultLayer::scripted(Arc::new(bucket), []));
        let engine = engine_on(Arc::clone(&faults) as Arc<dyn Bucket>, 1);
        write(&engine, upsert((0..500).map(|id| (id, id)))).await;
        ask(&engine, nearest(3)).await;
        let pause = faults.pause(point, key_ending);
        let empty_caches = async {
            pause.reached().await;
            engine.shared.clear_caches().await.expect("empty caches");
            pause.release();
        };
        tokio::join!(flush(&engine), empty_caches);
        assert!(!is_newest_segment_cached(&engine).await, "{point:?}");
    }
}
