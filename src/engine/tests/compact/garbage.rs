//! Garbage collection deletes exactly the unreferenced objects.

use super::*;
use crate::config::GcSettings;
use crate::engine::GcReport;
use crate::error::Code;
use crate::format::path;
use crate::lsm::entry::ClaimKind;
use crate::lsm::entry::Id16;
use crate::maintain::{self, ClaimOutcome};
use crate::manifest::pins;
use crate::store::fault::FaultRates;
use crate::types::{NamespaceId, WalSeq};

async fn collect(engine: &Engine) -> GcReport {
    let collected = engine.admin().collect(&name(), false).await;
    collected.expect("a pass")
}

/// An engine that merges and collects only on request, with the given history retention.
fn keeping(
    bucket: &Arc<dyn Bucket>,
    seed: u64,
    history_ms: u64,
    claim_grace_ms: u64,
) -> (Engine, Arc<ManualClock>) {
    let mut world = world_on(Arc::clone(bucket), seed);
    // Long before any object is written, by the store's dates.
    let clock = Arc::new(ManualClock::new(Timestamp(0)));
    world.clock = Arc::clone(&clock) as Arc<dyn crate::types::Clock>;
    world.compute = Arc::new(ComputePool::inline());
    let options = EngineOptions {
        history_ms,
        compaction: Compaction {
            enabled: false,
            policy: POLICY,
            ..Compaction::default()
        },
        gc: GcSettings {
            enabled: false,
            claim_grace_ms,
            ..GcSettings::default()
        },
        ..EngineOptions::default()
    };
    (Engine::new(world, options), clock)
}

/// Asserts that the stored files are exactly those the newest state references.
async fn only_needed(bucket: &Arc<dyn Bucket>, engine: &Engine) {
    assert_eq!(orphans(bucket).await, Vec::<String>::new());
    let view = view(engine).await;
    let needed = view.state.objects().count();
    let there = count_of(&**bucket, "/seg/").await + count_of(&**bucket, "/dv/").await;
    assert_eq!(there, needed);
}

#[tokio::test]
async fn gc_deletes_compaction_inputs_in_one_pass_and_results_are_unchanged() {
    let bucket = memory();
    let (writer, _) = keeping(&bucket, 1, 0, 0);
    library(&writer).await;
    let (reader, _) = keeping(&bucket, 2, 0, 0);
    let expected = answers(&writer).await;
    assert_eq!(answers(&reader).await, expected);
    let before = files_of(&*view(&reader).await);
    writer.compact(&name(), false).await.expect("a merge");
    let n_files = count_of(&*bucket, "/seg/").await;
    let told = writer
        .admin()
        .collect(&name(), true)
        .await
        .expect("a dry run");
    assert!(
        before.iter().all(|file| told.keys.contains(file)),
        "{told:?}"
    );
    assert_eq!(count_of(&*bucket, "/seg/").await, n_files, "nothing went");
    let collected = collect(&writer).await;
    assert_eq!(collected, told);
    assert!(collected.bytes > 0);
    only_needed(&bucket, &writer).await;
    // The reader's view references deleted files.
    assert_eq!(answers(&reader).await, expected);
    assert_eq!(answers(&keeping(&bucket, 3, 0, 0).0).await, expected);
    let again = collect(&writer).await;
    assert_eq!(again, GcReport::default());
}

/// Stores 3,000 files under each of the first `n_claims` seqs, which sort before most other files. The files are orphans.
async fn put_orphans(bucket: &Arc<dyn Bucket>, id: NamespaceId, n_claims: u64) -> Vec<String> {
    let mut keys = Vec::new();
    for claim in 1..=n_claims {
        for n in 5_000..8_000 {
            let key = path::segment_parquet(id, WalSeq(claim), n);
            bucket.put(&key, "documents".into()).await.expect("a put");
            keys.push(key);
        }
    }
    keys
}

#[tokio::test]
async fn gc_finds_the_garbage_behind_any_number_of_files_that_a_branch_holds() {
    let bucket = memory();
    let (writer, _) = keeping(&bucket, 1, 0, 0);
    library(&writer).await;
    let expected = answers(&writer).await;
    let id = handle(&writer).await.id();
    let held_keys = put_orphans(&bucket, id, 4).await;
    let branch = NamespaceId(uuid::Uuid::from_u128(7));
    let pin = pins::create(&*bucket, id, branch, held_keys.iter().cloned().collect());
    pin.await.expect("a pin");
    let replaced_keys = files_of(&*view(&writer).await);
    writer.compact(&name(), false).await.expect("a merge");

    let report = collect(&writer).await;
    assert_eq!(report.held, held_keys.len() as u64);
    assert!(replaced_keys.iter().all(|key| report.keys.contains(key)));
    assert!(!report.has_backlog());
    let n_files = count_of(&*bucket, "/seg/").await + count_of(&*bucket, "/dv/").await;
    let n_live = view(&writer).await.state.objects().count();
    assert_eq!(n_files, held_keys.len() + n_live);
    assert_eq!(answers(&writer).await, expected);
}

#[tokio::test]
async fn gc_pass_deletes_a_part_of_a_backlog_and_says_that_more_is_left() {
    let bucket = memory();
    let (writer, _) = keeping(&bucket, 1, 0, 0);
    library(&writer).await;
    collect(&writer).await;
    let keys = put_orphans(&bucket, handle(&writer).await.id(), 5).await;
    let dry_run = writer.admin().collect(&name(), true).await;
    assert_eq!(dry_run.expect("a dry run").keys, keys);

    let first = collect(&writer).await;
    let second = collect(&writer).await;
    assert_eq!((first.has_backlog(), second.has_backlog()), (true, false));
    assert_eq!([first.keys, second.keys].concat(), keys);
    only_needed(&bucket, &writer).await;
}

#[tokio::test]
async fn gc_keeps_files_of_past_states_until_retention_expires() {
    let bucket = memory();
    let (writer, clock) = keeping(&bucket, 1, 1_000, 0);
    library(&writer).await;
    flush(&writer).await;
    let seq = view(&writer).await.seq;
    let expected = answers(&writer).await;
    let n_files = count_of(&*bucket, "/seg/").await;
    compact(&writer).await;
    let collected = collect(&writer).await;
    assert_eq!((collected.objects, collected.kept > 0), (0, true));
    assert!(count_of(&*bucket, "/seg/").await > n_files);
    let asked = |seed: u64| {
        let reader = keeping(&bucket, seed, 1_000, 0).0;
        let mut asked: crate::query::request::QueryRequest = from(1_915).into();
        asked.as_of = Some(
            crate::query::request::AsOf {
                seq,
                namespace: None,
            }
            .into(),
        );
        async move { reader.query(&name(), &asked).await }
    };
    asked(2).await.expect("a state of the past");
    // Much later: the manifest that references them has expired, and no write would replace it.
    clock.advance_ms(1 << 50);
    let told = writer
        .admin()
        .collect(&name(), true)
        .await
        .expect("a dry run");
    let collected = collect(&writer).await;
    assert!(collected.objects > 0, "{collected:?}");
    assert_eq!(told.objects, collected.objects);
    only_needed(&bucket, &writer).await;
    assert_eq!(answers(&writer).await, expected);
    let error = asked(3).await.expect_err("it is over");
    assert_eq!(error.code(), Code::StateNotRetained);
}

#[tokio::test]
async fn gc_keeps_every_past_state_readable_whichever_manifests_were_never_written() {
    for lost_manifests in 0..16 {
        let bucket = memory();
        let (writer, clock) = keeping(&bucket, 1, 1_000, 0);
        let mut seqs = Vec::new();
        for step in 0..4 {
            write(&writer, upsert([(step, 1), (9, 2)])).await;
            let manifests = async || {
                maintain::list_manifests(&*handle(&writer).await)
                    .await
                    .expect("a listing")
            };
            let earlier_manifests = manifests().await;
            flush(&writer).await;
            seqs.push(view(&writer).await.seq);
            writer.compact(&name(), false).await.expect("a merge");
            for manifest in manifests().await {
                if lost_manifests & (1 << step) != 0 && !earlier_manifests.contains(&manifest) {
                    let key = path::manifest(handle(&writer).await.id(), manifest.0);
                    bucket.delete(&key).await.expect("a delete");
                }
            }
        }
        assert_eq!(collect(&writer).await.keys, [""; 0], "{lost_manifests:04b}");
        for seq in seqs {
            let mut request: crate::query::request::QueryRequest = from(0).into();
            request.as_of = Some(
                crate::query::request::AsOf {
                    seq,
                    namespace: None,
                }
                .into(),
            );
            let reader = keeping(&bucket, 2, 1_000, 0).0;
            reader
                .query(&name(), &request)
                .await
                .expect("a state of the past");
        }
        clock.advance_ms(1 << 50);
        collect(&writer).await;
        only_needed(&bucket, &writer).await;
    }
}

#[tokio::test]
async fn gc_keeps_files_of_a_claim_until_it_is_revoked() {
    let bucket = memory();
    let (writer, _) = keeping(&bucket, 1, 0, u64::MAX);
    library(&writer).await;
    let namespace = handle(&writer).await;
    let claimed = maintain::acquire_claim(&namespace, ClaimKind::Flush, |_| false).await;
    let Ok(ClaimOutcome::Ours(claim, view)) = claimed else {
        panic!("no claim");
    };
    let keys = [
        path::segment_parquet(namespace.id(), claim, 0),
        path::segment_parquet(namespace.id(), WalSeq(view.seq.0 + 50), 0),
        format!("{}strange", path::segment_prefix(namespace.id())),
    ];
    for key in &keys {
        bucket.put(key, "documents".into()).await.expect("a put");
    }
    let there = async |key: &str| {
        bucket
            .get(key)
            .await
            .expect("it answers")
            .into_bytes()
            .is_some()
    };
    for _ in 0..2 {
        let collected = collect(&writer).await;
        assert_eq!((collected.objects, collected.kept), (0, 1));
        assert!(there(&keys[0]).await);
    }
    let (other, _) = keeping(&bucket, 2, 0, 0);
    assert_eq!(
        collect(&other).await.objects,
        0,
        "the pass that gives it up"
    );
    let collected = collect(&other).await;
    assert_eq!(collected.keys, [keys[0].clone()]);
    // Objects of a future claim, or of no claim, are kept.
    assert!(there(&keys[1]).await && there(&keys[2]).await);
    let entry = Entry::Flush {
        claim,
        base: view.state.flushed_seq,
        up_to: view.seq,
        segments: Vec::new(),
        deletions: Vec::new(),
    };
    let late = maintain::commit_claimed(&namespace, claim, entry).await;
    assert!(late.expect("it answers").is_err(), "it was taken back");
}

#[tokio::test]
async fn gc_that_deletes_files_writes_a_manifest_of_the_newest_state() {
    let bucket = memory();
    let (writer, _) = keeping(&bucket, 1, 0, 0);
    library(&writer).await;
    let namespace = handle(&writer).await;
    let claimed = maintain::acquire_claim(&namespace, ClaimKind::Flush, |_| false).await;
    let Ok(ClaimOutcome::Ours(claim, _)) = claimed else {
        panic!("no claim");
    };
    let key = path::segment_parquet(namespace.id(), claim, 0);
    bucket.put(&key, "documents".into()).await.expect("a put");
    maintain::abort_claim(&namespace, ClaimKind::Flush, claim).await;
    let newest = async || {
        maintain::list_manifests(&namespace)
            .await
            .expect("a listing")[0]
            .0
    };
    let seq = view(&writer).await.seq;
    // No manifest references the object, so none needs replacing.
    assert!(newest().await < seq);
    assert_eq!(collect(&writer).await.keys, [key]);
    // A stalled node may write an older manifest that references the deleted object.
    assert!(newest().await >= seq);
}

#[tokio::test]
async fn gc_keeps_the_files_and_manifest_of_a_pinned_state_until_unpinned() {
    let bucket = memory();
    let (writer, _) = keeping(&bucket, 1, 0, 0);
    library(&writer).await;
    flush(&writer).await;
    let namespace = handle(&writer).await;
    let pinned = Arc::clone(&namespace.view().state);
    maintain::put_manifest(&namespace, &pinned).await;
    let append = async |entry: Entry| {
        let mut guard = namespace.lock_log().await;
        maintain::append_plain(&namespace, &mut guard, entry)
            .await
            .expect("a commit");
    };
    let (id, owner) = (Id16(7), "a test".to_owned());
    append(Entry::Pin {
        id,
        at: pinned.seq,
        owner,
    })
    .await;
    writer.compact(&name(), false).await.expect("a merge");
    for _ in 0..3 {
        write(&writer, upsert([(900, 1)])).await;
        flush(&writer).await;
        collect(&writer).await;
    }
    for object in pinned.objects() {
        let found = bucket.get(&object.path).await.expect("it answers");
        assert!(found.into_bytes().is_some(), "{}", object.path);
    }
    let manifest = path::manifest(namespace.id(), pinned.seq);
    let found = bucket.get(&manifest).await.expect("it answers");
    assert!(found.into_bytes().is_some());
    append(Entry::Unpin { id }).await;
    assert!(collect(&writer).await.objects > 0);
    only_needed(&bucket, &writer).await;
}

#[tokio::test]
async fn corrupt_manifest_blocks_gc_until_its_retention_expires() {
    let bucket = memory();
    let (writer, clock) = keeping(&bucket, 1, 1_000, 0);
    library(&writer).await;
    let expected = answers(&writer).await;
    let listed = maintain::list_manifests(&*handle(&writer).await)
        .await
        .expect("a listing");
    let key = path::manifest(handle(&writer).await.id(), listed[1].0);
    compact(&writer).await;
    let n_files = count_of(&*bucket, "/seg/").await;
    bucket.put(&key, "nonsense".into()).await.expect("a put");
    let error = writer
        .admin()
        .collect(&name(), false)
        .await
        .expect_err("damage");
    assert_eq!(error.kind(), ErrorKind::Corrupted);
    assert!(error.message().contains(&key), "{error}");
    assert_eq!(count_of(&*bucket, "/seg/").await, n_files);
    clock.advance_ms(1 << 50);
    assert!(collect(&writer).await.objects > 0);
    only_needed(&bucket, &writer).await;
    assert_eq!(answers(&writer).await, expected);
}

#[tokio::test]
async fn gc_runs_automatically_after_a_compaction() {
    let bucket = memory();
    let mut world = world_on(Arc::clone(&bucket), 1);
    world.clock = Arc::new(ManualClock::new(Timestamp(0)));
    let options = EngineOptions {
        history_ms: 0,
        gc: GcSettings {
            interval_ms: 0,
            ..GcSettings::default()
        },
        compaction: Compaction {
            enabled: false,
            policy: POLICY,
            ..Compaction::default()
        },
        ..EngineOptions::default()
    };
    let engine = Engine::new(world, options);
    library(&engine).await;
    compact(&engine).await;
    engine.finish().await;
    only_needed(&bucket, &asked_only(&bucket, 2)).await;
}

#[tokio::test(start_paused = true)]
async fn gc_under_store_faults_deletes_no_referenced_file() {
    let bucket = memory();
    let (first, _) = keeping(&bucket, 1, 0, 0);
    library(&first).await;
    let expected = answers(&first).await;
    first.compact(&name(), false).await.expect("a merge");
    drop(first);
    for seed in 0..40 {
        let inner = copied(&bucket).await;
        let faulty = FaultLayer::new(Arc::clone(&inner), FaultRates::network(), seed);
        let (engine, _) = keeping(&(Arc::new(faulty) as Arc<dyn Bucket>), 2, 0, 0);
        for _ in 0..6 {
            // The pass may fail. Only the resulting state matters.
            let _ = engine.admin().collect(&name(), false).await;
            orphans(&inner).await;
        }
        let (calm, _) = keeping(&inner, 3, 0, 0);
        assert_eq!(answers(&calm).await, expected, "seed {seed}");
        for _ in 0..2 {
            collect(&calm).await;
        }
        only_needed(&inner, &calm).await;
    }
}

#[tokio::test]
async fn gc_keeps_exactly_the_referenced_files_under_random_work_on_two_engines() {
    for seed in 1..8_u64 {
        let bucket = memory();
        let engines = [keeping(&bucket, 1, 0, 0).0, keeping(&bucket, 2, 0, 0).0];
        let mut model: BTreeMap<u64, i64> = BTreeMap::new();
        let mut random = seed;
        model.insert(0, -1);
        write(&engines[0], upsert([(0, -1)])).await;
        for step in 0..90 {
            random = random
                .wrapping_mul(6_364_136_223_846_793_005)
                .wrapping_add(1);
            let (engine, pick) = (&engines[(random >> 40) as usize % 2], (random >> 50) % 8);
            let id = (random >> 33) as i64 % 30;
            match pick {
                0..4 => {
                    model.insert(id as u64, step);
                    write(engine, upsert([(id, step)])).await;
                }
                4 => {
                    model.remove(&(id as u64));
                    write(engine, delete(&[id])).await;
                }
                5 => flush(engine).await,
                6 => {
                    compact(engine).await;
                }
                _ => {
                    collect(engine).await;
                }
            }
            let found = rows(&engines[(random >> 41) as usize % 2]).await;
            let expected: Vec<_> = model.iter().map(|(id, year)| (*id, *year)).collect();
            assert_eq!(found, expected, "seed {seed}, step {step}");
        }
        orphans(&bucket).await;
        collect(&engines[0]).await;
        collect(&engines[1]).await;
        only_needed(&bucket, &engines[0]).await;
    }
}
