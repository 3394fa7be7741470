//! Deleted namespaces can be restored within the grace period, and leave only a tombstone after it.

use std::sync::atomic::{AtomicU64, Ordering};

use async_trait::async_trait;

use super::tools::{count_of, flush, orphans, write};
use super::*;
use crate::catalog::name as names;
use crate::config::GcSettings;
use crate::engine::ReapReport;
use crate::error::Code;
use crate::format::path;
use crate::format::record::NameRecord;
use crate::lsm::Entry;
use crate::lsm::state::Lifecycle;
use crate::maintain;
use crate::runtime::clock::sleep_ms;
use crate::store::dated::DatedBucket;
use crate::store::fault::FaultRates;
use crate::store::{Layer, Ownership, StoreError, StoreKind};
use crate::types::NamespaceId;

/// An engine with the given undelete period and no background work.
fn keeping(bucket: &Arc<dyn Bucket>, seed: u64, undelete_grace_ms: u64) -> Engine {
    engine_with(Arc::clone(bucket), seed, grace_of(undelete_grace_ms))
}

fn grace_of(undelete_grace_ms: u64) -> EngineOptions {
    EngineOptions {
        history_ms: 0,
        gc: GcSettings {
            enabled: false,
            undelete_grace_ms,
            ..GcSettings::default()
        },
        ..EngineOptions::default()
    }
}

/// Three documents, of which one is in a segment.
async fn library(engine: &Engine) -> NamespaceId {
    write(engine, upsert([(1, 10)])).await;
    flush(engine).await;
    write(engine, upsert([(2, 20), (3, 30)])).await;
    super::tools::handle(engine).await.id()
}

async fn reap(engine: &Engine) -> ReapReport {
    engine.admin().reap(false).await.expect("a round")
}

/// All keys of an incarnation.
async fn keys_of(bucket: &Arc<dyn Bucket>, id: NamespaceId) -> Vec<String> {
    let listed = bucket.list(&path::all_of(id), None, None).await;
    let listed = listed.expect("a listing");
    listed.into_iter().map(|object| object.key).collect()
}

#[tokio::test]
async fn undelete_restores_the_namespace_on_every_engine() {
    let bucket = memory();
    let (a, b) = (keeping(&bucket, 1, u64::MAX), keeping(&bucket, 2, u64::MAX));
    library(&a).await;
    let expected = rows(&b).await;
    for (deleting, undeleting) in [(&a, &b), (&b, &a), (&a, &a)] {
        deleting.delete(&name()).await.expect("dropped");
        let error = undeleting
            .query_one(&name(), all())
            .await
            .expect_err("gone");
        assert_eq!(error.code(), Code::NamespaceNotFound);
        assert_eq!(reap(&a).await.waiting, 1);
        undeleting.undelete(&name()).await.expect("it is back");
        for engine in [&a, &b, &keeping(&bucket, 3, 0)] {
            assert_eq!(rows(engine).await, expected);
        }
        assert_eq!(orphans(&bucket).await, Vec::<String>::new());
        let page = a.list("", None, 10).await.expect("a page");
        assert_eq!(page.names, [name()]);
        // A restored namespace loses its marker.
        let never = keeping(&bucket, 4, 0);
        assert_eq!(
            never.admin().reap(true).await.expect("a dry run"),
            ReapReport::default()
        );
        assert_eq!(reap(&never).await, ReapReport::default());
        assert_eq!(rows(&a).await, expected);
    }
    write(&b, upsert([(4, 40)])).await;
    assert_eq!(rows(&a).await.len(), expected.len() + 1);
}

#[tokio::test]
async fn undelete_of_a_live_or_unknown_name_is_refused() {
    let bucket = memory();
    let engine = keeping(&bucket, 1, u64::MAX);
    let error = engine.undelete(&name()).await.expect_err("it never was");
    assert_eq!(error.code(), Code::NamespaceNotFound);
    library(&engine).await;
    engine.delete(&name()).await.expect("dropped");
    write(&engine, upsert([(9, 90)])).await;
    let error = engine
        .undelete(&name())
        .await
        .expect_err("the name is taken");
    assert_eq!(
        (error.code(), error.kind()),
        (Code::NamespaceExists, ErrorKind::Conflict)
    );
    assert!(error.message().contains("?purge=true"), "{error}");
    assert_eq!(rows(&engine).await, [(9, 90)]);
}

#[tokio::test]
async fn undelete_passes_over_purged_namespaces_as_far_as_its_depth() {
    for n_strays in [1, names::UNDELETE_DEPTH - 1, names::UNDELETE_DEPTH] {
        let bucket = memory();
        let engine = keeping(&bucket, 1, u64::MAX);
        let stale = keeping(&bucket, 2, u64::MAX);
        library(&engine).await;
        let expected = rows(&stale).await;
        engine.delete(&name()).await.expect("dropped");
        for _ in 0..n_strays {
            write(&engine, upsert([(9, 90)])).await;
            flush(&engine).await;
            engine.purge(&name()).await.expect("purged");
        }
        reap(&engine).await;
        let outcome = engine.undelete(&name()).await;
        if n_strays == names::UNDELETE_DEPTH {
            let error = outcome.expect_err("out of reach");
            assert_eq!(error.code(), Code::NamespaceReaped);
            continue;
        }
        outcome.expect("it is back");
        for engine in [&engine, &stale, &keeping(&bucket, 3, 0)] {
            assert_eq!(rows(engine).await, expected);
        }
        orphans(&bucket).await;
        stale.delete(&name()).await.expect("dropped");
        engine.undelete(&name()).await.expect("it is back again");
        assert_eq!(rows(&stale).await, expected);
    }
}

#[tokio::test]
async fn undelete_after_its_period_is_refused_even_if_no_reaper_has_run() {
    let bucket = memory();
    let engine = keeping(&bucket, 1, 0);
    library(&engine).await;
    engine.delete(&name()).await.expect("dropped");
    let error = engine.undelete(&name()).await.expect_err("it is over");
    assert_eq!(error.code(), Code::NamespaceReaped);
    let keeper = keeping(&bucket, 2, u64::MAX);
    keeper.undelete(&name()).await.expect("nothing is removed");
}

#[tokio::test]
async fn reap_leaves_only_the_birth_record_and_a_manifest_and_frees_the_name() {
    let bucket = memory();
    let (engine, stale) = (keeping(&bucket, 1, 0), keeping(&bucket, 2, 0));
    let id = library(&engine).await;
    assert_eq!(rows(&stale).await.len(), 3);
    engine.delete(&name()).await.expect("dropped");
    let n_keys = keys_of(&bucket, id).await.len() as u64;
    let told = engine.admin().reap(true).await.expect("a dry run");
    assert_eq!((told.namespaces, told.objects), (1, n_keys - 1));
    assert_eq!(keys_of(&bucket, id).await.len() as u64, n_keys);
    let reaped = reap(&engine).await;
    // Includes the two slots that ended the log.
    assert_eq!((reaped.namespaces, reaped.objects), (1, n_keys + 1));
    let left = keys_of(&bucket, id).await;
    assert_eq!(left.len(), 2, "{left:?}");
    assert!(left[0].ends_with("/genesis") && left[1].contains("/manifest/"));
    let error = engine.undelete(&name()).await.expect_err("it is over");
    assert_eq!(
        (error.code(), error.kind()),
        (Code::NamespaceReaped, ErrorKind::Gone)
    );
    // The marker is deleted last.
    assert_eq!(reap(&engine).await, ReapReport::default());
    assert_eq!(
        bucket
            .list(path::DROPPED, None, None)
            .await
            .expect("a listing"),
        []
    );
    let error = stale.query_one(&name(), all()).await.expect_err("gone");
    assert_eq!(error.code(), Code::NamespaceNotFound);
    // A stale writer writes to a new incarnation.
    write(&stale, upsert([(5, 50)])).await;
    assert_eq!(rows(&engine).await, [(5, 50)]);
    assert_eq!(orphans(&bucket).await, Vec::<String>::new());
}

#[tokio::test]
async fn stale_writer_of_a_reaped_namespace_writes_to_a_new_incarnation() {
    let bucket = memory();
    let engine = keeping(&bucket, 1, 0);
    for round in 0..3 {
        let stale = keeping(&bucket, 10 + round, 0);
        let id = library(&engine).await;
        assert_eq!(rows(&stale).await.len(), 3);
        engine.delete(&name()).await.expect("dropped");
        reap(&engine).await;
        let id_of_stale = super::tools::handle(&stale).await.id();
        assert_eq!(id_of_stale, id, "it has not noticed");
        write(&stale, upsert([(7, round as i64)])).await;
        assert_eq!(rows(&engine).await, [(7, round as i64)], "round {round}");
        engine.delete(&name()).await.expect("dropped");
        reap(&engine).await;
        reap(&engine).await;
    }
}

#[tokio::test]
async fn stale_reader_of_a_reaped_namespace_gets_not_found() {
    let bucket = memory();
    let (engine, reader) = (keeping(&bucket, 1, 0), keeping(&bucket, 2, 0));
    library(&engine).await;
    flush(&engine).await;
    assert_eq!(
        reader.list("", None, 10).await.expect("a page").names,
        [name()]
    );
    // The reader has the view but has cached no files.
    super::tools::handle(&reader).await;
    engine.delete(&name()).await.expect("dropped");
    reap(&engine).await;
    let eventual = Query {
        consistency: Consistency::Eventual {
            max_staleness_seconds: 600,
        },
        ..all()
    };
    let error = reader.query_one(&name(), eventual).await.expect_err("gone");
    assert_eq!(error.code(), Code::NamespaceNotFound, "{error}");
}

#[tokio::test]
async fn purged_namespace_is_reaped_without_a_grace_period() {
    let bucket = memory();
    let mut options = EngineOptions::default();
    options.gc.undelete_grace_ms = u64::MAX;
    let engine = engine_with(Arc::clone(&bucket), 1, options);
    let id = library(&engine).await;
    engine.purge(&name()).await.expect("dropped");
    engine.finish().await;
    assert_eq!(keys_of(&bucket, id).await.len(), 2);
}

#[tokio::test]
async fn purged_namespace_cannot_be_undeleted_even_if_no_reaper_has_run() {
    let bucket = memory();
    let engine = keeping(&bucket, 1, u64::MAX);
    library(&engine).await;
    engine.purge(&name()).await.expect("dropped");
    for engine in [engine, keeping(&bucket, 2, u64::MAX)] {
        let error = engine.undelete(&name()).await.expect_err("it is permanent");
        assert_eq!(error.code(), Code::NamespaceReaped);
    }
}

#[tokio::test]
async fn purge_of_a_free_name_ends_only_the_namespace_last_deleted() {
    let bucket = memory();
    let engine = keeping(&bucket, 1, u64::MAX);
    let error = engine.purge(&name()).await.expect_err("it never was");
    assert_eq!(error.code(), Code::NamespaceNotFound);
    library(&engine).await;
    let expected = rows(&engine).await;
    engine.delete(&name()).await.expect("dropped");
    write(&engine, upsert([(9, 90)])).await;
    engine.delete(&name()).await.expect("dropped");
    engine.purge(&name()).await.expect("purged");
    let error = engine.purge(&name()).await.expect_err("a repetition");
    assert_eq!(error.code(), Code::NamespaceNotFound);
    engine.undelete(&name()).await.expect("the first is back");
    assert_eq!(rows(&engine).await, expected);
    engine.delete(&name()).await.expect("dropped");
    engine.purge(&name()).await.expect("purged");
    let error = engine.undelete(&name()).await.expect_err("it is permanent");
    assert_eq!(error.code(), Code::NamespaceReaped);
}

#[tokio::test]
async fn deletion_of_a_tenant_ends_all_its_namespaces_for_the_next_tenant_too() {
    let bucket = memory();
    let engine = keeping(&bucket, 1, u64::MAX);
    let mut ids = Vec::new();
    for _ in 0..3 {
        ids.push(library(&engine).await);
        engine.delete(&name()).await.expect("dropped");
    }
    engine.retire(&name()).await.expect("retired");
    write(&engine, upsert([(9, 90)])).await;
    engine.purge(&name()).await.expect("purged");
    let error = engine.undelete(&name()).await.expect_err("not its own");
    assert_eq!(error.code(), Code::NamespaceReaped);
    reap(&engine).await;
    for id in ids {
        assert_eq!(keys_of(&bucket, id).await.len(), 2);
    }
}

#[tokio::test]
async fn reap_on_a_remote_store_keeps_the_log_until_freshness_proofs_expire() {
    let dated = Arc::new(DatedBucket::new(
        memory(),
        StoreKind::Http,
        1_700_000_000_000,
    ));
    let bucket = Arc::clone(&dated) as Arc<dyn Bucket>;
    let engine = super::engine_beside(&dated, 1, grace_of(1_000));
    let id = library(&engine).await;
    engine.delete(&name()).await.expect("dropped");
    assert_eq!(reap(&engine).await.waiting, 1, "within the grace");
    dated.pass_ms(1_000);
    assert!(reap(&engine).await.objects > 0);
    assert_eq!(count_of(&*bucket, "/seg/").await, 0);
    let slots = count_of(&*bucket, "/wal/").await;
    assert!(slots > 0, "the log is gone too soon");
    dated.pass_ms(59 * 60 * 1_000);
    assert_eq!(reap(&engine).await.waiting, 1);
    assert_eq!(count_of(&*bucket, "/wal/").await, slots);
    dated.pass_ms(60 * 1_000);
    assert_eq!(reap(&engine).await.objects, slots as u64);
    assert_eq!(keys_of(&bucket, id).await.len(), 2);
    assert_eq!(reap(&engine).await, ReapReport::default());
}

#[tokio::test]
async fn namespace_half_restored_by_an_older_version_is_still_reaped() {
    let bucket = memory();
    let engine = keeping(&bucket, 1, 0);
    let id = library(&engine).await;
    engine.delete(&name()).await.expect("dropped");
    let half = engine.catalog.open_incarnation(&name(), id, 0).await;
    let half = half.expect("it opens");
    let undrop = |_| Entry::Undrop { record: None };
    let undropped = maintain::commit_in_lifecycle(&half, Lifecycle::Dropped, undrop).await;
    undropped.expect("a commit");
    // The unnamed log is dropped again, then reaped.
    assert_eq!(reap(&engine).await.waiting, 1);
    assert_eq!(reap(&engine).await.namespaces, 1);
    assert_eq!(keys_of(&bucket, id).await.len(), 2);
}

#[tokio::test(start_paused = true)]
async fn delete_undelete_and_reap_survive_store_faults() {
    let mut returned = 0;
    for seed in 0..40 {
        let inner = memory();
        let calm = keeping(&inner, 1, u64::MAX);
        let id = library(&calm).await;
        let expected = rows(&calm).await;
        let faulty = FaultLayer::new(Arc::clone(&inner), FaultRates::network(), seed);
        let faulty: Arc<dyn Bucket> = Arc::new(faulty);
        let engine = keeping(&faulty, 2, u64::MAX);
        let _ = engine.delete(&name()).await;
        for _ in 0..4 {
            let _ = engine.undelete(&name()).await;
        }
        // Whatever the outcomes, the namespace is intact or can be restored intact.
        match calm.query_one(&name(), all()).await {
            Ok(_) => returned += 1,
            Err(error) => {
                assert_eq!(
                    error.code(),
                    Code::NamespaceNotFound,
                    "seed {seed}: {error}"
                );
                calm.undelete(&name()).await.expect("it comes back");
            }
        }
        assert_eq!(rows(&calm).await, expected, "seed {seed}");
        orphans(&inner).await;
        calm.delete(&name()).await.expect("dropped");
        let reaper = keeping(&faulty, 3, 0);
        for _ in 0..6 {
            let _ = reaper.admin().reap(false).await;
        }
        let last = keeping(&inner, 4, 0);
        for _ in 0..2 {
            reap(&last).await;
        }
        assert_eq!(keys_of(&inner, id).await.len(), 2, "seed {seed}");
        write(&last, upsert([(1, 1)])).await;
        assert_eq!(rows(&last).await, [(1, 1)]);
    }
    assert!(returned > 10, "{returned} of 40 came back at once");
}

#[tokio::test]
async fn undelete_grace_period_counts_from_the_last_deletion() {
    let dated = Arc::new(DatedBucket::new(
        memory(),
        StoreKind::Http,
        1_700_000_000_000,
    ));
    let engine = super::engine_beside(&dated, 1, grace_of(10_000));
    library(&engine).await;
    let expected = rows(&engine).await;
    for _ in 0..3 {
        engine.delete(&name()).await.expect("dropped");
        dated.pass_ms(6_000);
        assert_eq!(reap(&engine).await.namespaces, 0);
        engine.undelete(&name()).await.expect("within the grace");
        dated.pass_ms(3_000);
    }
    assert_eq!(rows(&engine).await, expected);
    engine.delete(&name()).await.expect("dropped");
    dated.pass_ms(10_000);
    assert_eq!(reap(&engine).await.namespaces, 1);
    let error = engine.undelete(&name()).await.expect_err("it is over");
    assert_eq!(error.code(), Code::NamespaceReaped);
}

#[tokio::test]
async fn interrupted_undelete_is_completed_by_the_next_request() {
    let bucket = memory();
    let (engine, stale) = (keeping(&bucket, 1, u64::MAX), keeping(&bucket, 2, u64::MAX));
    let id = library(&engine).await;
    let expected = rows(&stale).await;
    engine.delete(&name()).await.expect("dropped");
    let restored = NameRecord::Restored { namespace: id };
    let put = names::put_record(&*bucket, &name(), 3, restored).await;
    assert_eq!(put.expect("a record"), Ownership::Ours);
    // Nodes with and without an open handle serve the same namespace.
    write(&stale, upsert([(8, 80)])).await;
    assert_eq!(rows(&engine).await.len(), expected.len() + 1);
    let error = engine.undelete(&name()).await.expect_err("it is back");
    assert_eq!(error.code(), Code::NamespaceExists);
}

#[tokio::test]
async fn undelete_cancels_an_unfinished_purge_so_the_next_delete_has_its_grace_period() {
    let bucket = memory();
    let engine = keeping(&bucket, 1, u64::MAX);
    let id = library(&engine).await;
    let expected = rows(&engine).await;
    engine.delete(&name()).await.expect("dropped");
    let purge_marker = crate::format::path::dropped(crate::types::Timestamp(0), id);
    bucket
        .put(&purge_marker, Default::default())
        .await
        .expect("written");
    engine.undelete(&name()).await.expect("nothing reaped it");
    engine.delete(&name()).await.expect("dropped");
    for _ in 0..3 {
        assert_eq!(reap(&engine).await.namespaces, 0);
    }
    engine.undelete(&name()).await.expect("it has its grace");
    assert_eq!(rows(&engine).await, expected);
}

#[tokio::test]
async fn stale_flush_of_a_reaped_namespace_fails_and_leaves_no_stray_slot() {
    let bucket = memory();
    let (engine, stale) = (keeping(&bucket, 1, 0), keeping(&bucket, 2, 0));
    let id = library(&engine).await;
    assert_eq!(rows(&stale).await.len(), 3);
    engine.purge(&name()).await.expect("dropped");
    reap(&engine).await;
    reap(&engine).await;
    assert_eq!(keys_of(&bucket, id).await.len(), 2);
    let error = stale.flush(&name()).await.expect_err("it is gone");
    assert_eq!(error.code(), Code::NamespaceNotFound);
    stale.finish().await;
    engine.admin().mark_strays(false).await.expect("a look");
    reap(&engine).await;
    assert_eq!(keys_of(&bucket, id).await.len(), 2);
    assert_eq!(engine.admin().mark_strays(true).await.expect("a look"), 0);
}

/// A store whose deletes take time, and that notes how many have overlapped.
#[derive(Debug)]
struct SlowDeletes {
    inner: Arc<dyn Bucket>,
    n_running: AtomicU64,
    n_running_max: AtomicU64,
}

#[async_trait]
impl Layer for SlowDeletes {
    fn wrapped(&self) -> &dyn Bucket {
        &*self.inner
    }

    async fn on_delete(&self, key: &str) -> Result<(), StoreError> {
        let n_running = self.n_running.fetch_add(1, Ordering::SeqCst) + 1;
        self.n_running_max.fetch_max(n_running, Ordering::SeqCst);
        sleep_ms(50).await;
        self.n_running.fetch_sub(1, Ordering::SeqCst);
        self.inner.delete(key).await
    }
}

#[tokio::test(start_paused = true)]
async fn namespaces_that_are_reaped_together_share_one_bound_on_deletes() {
    const N_NAMESPACES: u64 = 8;
    let bucket = memory();
    let engine = keeping(&bucket, 1, 0);
    for _ in 0..N_NAMESPACES {
        for id in 0..40 {
            write(&engine, upsert([(id, id)])).await;
        }
        engine.delete(&name()).await.expect("dropped");
    }
    let slow = Arc::new(SlowDeletes {
        inner: bucket,
        n_running: AtomicU64::new(0),
        n_running_max: AtomicU64::new(0),
    });
    let reaper = engine_with(Arc::clone(&slow) as Arc<dyn Bucket>, 2, grace_of(0));
    assert_eq!(reap(&reaper).await.namespaces, N_NAMESPACES);
    let n_running_max = slow.n_running_max.load(Ordering::SeqCst);
    assert!(
        (32..=32 + N_NAMESPACES).contains(&n_running_max),
        "{n_running_max}"
    );
}
