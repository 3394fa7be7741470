//! Builds of the index: when they run, what compactions leave of them, and what a failed one leaves behind.

use super::*;
use crate::store::count::CountingLayer;

#[tokio::test(start_paused = true)]
async fn vector_index_is_built_once_in_the_background() {
    let bucket = memory();
    let engine = server(&bucket, 1, automatic());
    load(&engine, 900).await;
    sleep_ms(SETTLED_MS).await;
    let files = stored_files(&bucket).await;
    assert_eq!(files.len(), 3);
    // A request finds nothing more to build.
    build(&engine).await;
    assert_eq!(stored_files(&bucket).await, files);
    assert_eq!(named_files(&*state(&engine).await), files);
    assert_matches_exact(&engine, "built").await;
}

#[tokio::test(start_paused = true)]
async fn two_servers_on_one_bucket_build_one_vector_index() {
    let bucket = memory();
    load(&server(&bucket, 1, manual()), 900).await;
    let servers = [2, 3].map(|seed| server(&bucket, seed, automatic()));
    for engine in &servers {
        let request = nearest(&vector(0, 1), false, &everything());
        assert_eq!(ask(engine, request).await.len(), K);
    }
    assert!(stored_files(&bucket).await.is_empty());
    sleep_ms(SETTLED_MS).await;
    assert_eq!(
        stored_files(&bucket).await.len(),
        3,
        "root, pages and leaves"
    );
    for engine in &servers {
        let state = state(engine).await;
        sole_index_key(&state);
        assert!(state.claims.is_empty(), "{:?}", state.claims);
        assert_matches_exact(engine, "built by either").await;
    }
}

#[tokio::test(start_paused = true)]
async fn vector_index_survives_compactions_until_enough_new_rows_replace_it() {
    let bucket = memory();
    let engine = indexed(&bucket, ROWS).await;
    let first_state = state(&engine).await;
    let first_key = sole_index_key(&first_state);
    let attribute = first_state.vector_indexes()[0].attribute;
    assert!(row_map_keys(&first_state).is_empty());
    let old_ids: Vec<u64> = (1..ROWS).step_by(120).collect();

    let deleted_ids: Vec<i64> = (0..ROWS as i64).step_by(24).collect();
    write(&engine, delete(&deleted_ids)).await;
    merge(&engine).await;
    let merged_state = state(&engine).await;
    assert_eq!(sole_index_key(&merged_state), first_key);
    assert_eq!(row_map_keys(&merged_state).len(), 1);
    assert_matches_exact(&engine, "merged").await;
    assert_finds_each(&engine, &old_ids, "merged").await;

    // Too few rows for an index, which the merge puts between the indexed ones.
    let mixed_ids: Vec<u64> = (0..60).map(|n| n * 24).collect();
    add_segment(&engine, mixed_ids.iter().copied()).await;
    merge(&engine).await;
    let mixed_state = state(&engine).await;
    assert_eq!(index_keys(&mixed_state), [first_key.as_str()]);
    assert_eq!(mixed_state.segments.len(), 1);
    assert_eq!(mixed_state.segments[0].rows_without_index(attribute), 60);
    let ids = [old_ids, mixed_ids].concat();
    assert_matches_exact(&engine, "mixed").await;
    assert_finds_each(&engine, &ids, "mixed").await;

    // Together with those, enough for an index, but less than a twentieth of the first.
    add_segment(&engine, ROWS..ROWS + 45).await;
    build(&engine).await;
    let tiered_state = state(&engine).await;
    let indexes = tiered_state.vector_indexes();
    assert_eq!(indexes.len(), 2);
    assert_eq!(indexes[0].key(), first_key);
    assert_eq!(indexes[1].live_rows, 105);
    let ids = [ids, vec![ROWS, ROWS + 44]].concat();
    let cold_engine = server(&bucket, 2, manual());
    assert_matches_exact(&cold_engine, "two indexes").await;
    assert_finds_each(&cold_engine, &ids, "two indexes").await;

    add_segment(&engine, ROWS + 45..ROWS + 390).await;
    build(&engine).await;
    let rebuilt_state = state(&engine).await;
    assert!(!index_keys(&tiered_state).contains(&sole_index_key(&rebuilt_state)));
    assert_no_garbage(&engine, &bucket, "rebuilt").await;
    assert_matches_exact(&cold_engine, "rebuilt").await;
    assert_finds_each(&cold_engine, &ids, "rebuilt").await;
}

#[tokio::test(start_paused = true)]
async fn build_of_one_partition_uploads_no_working_file() {
    let bucket = memory();
    load(&server(&bucket, 1, manual()), 900).await;
    let counting = Arc::new(CountingLayer::new(Arc::clone(&bucket)));
    let engine = server(&(Arc::clone(&counting) as Arc<dyn Bucket>), 2, manual());
    build(&engine).await;
    let n_files = named_files(&*state(&engine).await).len() as u64;
    // The others are the claim, the commit and the manifest.
    assert_eq!((n_files, counting.snapshot().create), (3, n_files + 3));
}

#[tokio::test(start_paused = true)]
async fn fault_at_each_create_of_a_vector_index_build_leaves_right_answers_and_no_garbage() {
    let origin = memory();
    let writer = server(&origin, 1, manual());
    load(&writer, 450).await;
    writer.finish().await;
    let mut n_abandoned_files = 0;
    // Creates: the claim, the leaves, the pages, the root, the commit.
    for nth in 1..=5 {
        for fault in [CreateFault::Refuse, CreateFault::LoseAnswer] {
            let case = format!("create {nth} {fault:?}");
            let bucket = copied(&origin).await;
            let faulty_bucket: Arc<dyn Bucket> =
                Arc::new(FaultLayer::scripted(Arc::clone(&bucket), [(nth, fault)]));
            let engine = server(&faulty_bucket, 2, manual());
            let outcome = engine.compact(&name(), true).await;
            let n_named_files = named_files(&*state(&engine).await).len();
            assert!(outcome.is_err() || n_named_files == 3, "{case}");
            n_abandoned_files += stored_files(&bucket).await.len() - n_named_files;
            assert_matches_exact(&engine, &case).await;
            build(&engine).await;
            sole_index_key(&*state(&engine).await);
            assert_no_garbage(&engine, &bucket, &case).await;
            assert_finds_each(&server(&bucket, 3, manual()), &[0, 1, 449], &case).await;
        }
    }
    assert!(n_abandoned_files > 0, "no build failed after an upload");
}

#[tokio::test(start_paused = true)]
async fn new_vector_index_is_not_due_again_when_deletes_in_its_segment_are_uneven() {
    let mut options = manual();
    // The first segment is whole, and stays out of the merge.
    options.compaction.policy.target_rows = 3_000;
    let engine = server(&memory(), 1, options);
    add_segment(&engine, 0..2_000).await;
    add_segment(&engine, 2_000..ROWS).await;
    build(&engine).await;
    add_segment(&engine, ROWS..ROWS + 115).await;
    merge(&engine).await;
    assert_eq!(state(&engine).await.segments[1].vector_indexes.len(), 2);
    write(&engine, delete(&Vec::from_iter(2_000..2_300))).await;
    flush(&engine).await;
    let first_seq = state(&engine).await.seq;
    build(&engine).await;
    let n_entries = state(&engine).await.seq.0 - first_seq.0;
    assert!(n_entries <= 4, "{n_entries}");
    assert_finds_each(&engine, &[7, 2_350, ROWS + 7], "two indexes").await;
}

#[tokio::test(start_paused = true)]
async fn vector_index_build_waits_for_a_long_series_of_merges() {
    let bucket = memory();
    let writer = server(&bucket, 1, manual());
    for first_id in 0..16 {
        add_segment(&writer, (first_id..800).step_by(16)).await;
    }
    let mut options = automatic();
    // Each merge takes a few quiet periods, and all of them far more than a build waits without progress.
    options.compaction.policy.fan_in = 2;
    options.compaction.bytes_per_second = 16 << 10;
    let engine = server(&bucket, 2, options);
    ask(&engine, nearest(&vector(0, 1), false, &everything())).await;
    sleep_ms(25_000).await;
    assert!(!state(&engine).await.merging.is_empty(), "still merging");
    assert!(stored_files(&bucket).await.is_empty());
    sleep_ms(10 * SETTLED_MS).await;
    let state = state(&engine).await;
    sole_index_key(&state);
    assert!(row_map_keys(&state).is_empty());
}
