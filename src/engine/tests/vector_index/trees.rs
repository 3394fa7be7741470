//! Indexes in partitions: built, grown and split, beside faults and damage, and by the workers of a load.

use super::*;
use crate::engine::LoadIndexing;
use crate::store::StoreKind;
use crate::store::dated::DatedBucket;

const PARTITION_ROWS: u64 = 200;

/// Options for trees of several partitions, whose roots list only the branches.
fn in_partitions() -> EngineOptions {
    let mut options = manual();
    options.vector_index.partition_rows = PARTITION_ROWS;
    options.vector_index.root_partitions_max = 0;
    options
}

/// The sizes of the files of pages, and the number of partitions, of the only index.
fn partitions(state: &State) -> (Vec<u64>, usize) {
    sole_index_key(state);
    let pages = state.vector_indexes()[0]
        .tree
        .iter()
        .flat_map(|tree| &tree.pages);
    let sizes = Vec::from_iter(pages.map(|file| file.bytes));
    let n_partitions = sizes.len();
    (sizes, n_partitions)
}

/// A bucket with a tree of the ids below 900, whose rows a merge has moved, and 150 more that are due to be appended.
async fn due_for_an_append() -> Arc<dyn Bucket> {
    let bucket = memory();
    let writer = server(&bucket, 1, in_partitions());
    load(&writer, 900).await;
    build(&writer).await;
    merge(&writer).await;
    add_segment(&writer, 900..1_050).await;
    writer.finish().await;
    bucket
}

#[tokio::test(start_paused = true)]
async fn tree_keeps_every_row_through_appends_deletes_and_merges_and_leaves_no_working_file() {
    // The least memory holds only a few partitions of centroids at a time.
    for (build_bytes, root_partitions_max) in [(512 << 20, 32), (512 << 20, 0), (48 << 10, 0)] {
        let (bucket, mut options) = (memory(), in_partitions());
        options.vector_index.build_bytes = build_bytes;
        options.vector_index.root_partitions_max = root_partitions_max;
        let engine = server(&bucket, 1, options);
        load(&engine, 900).await;
        build(&engine).await;
        let first_state = state(&engine).await;
        assert!(partitions(&first_state).1 > 1);
        assert_eq!(stored_files(&bucket).await, named_files(&first_state));
        let (mut live_ids, mut appends) = (BTreeSet::from_iter(0..900), Vec::new());
        for round in 0..8 {
            let ids = (900 + 150 * round..1_050 + 150 * round).chain((round..900).step_by(18));
            live_ids.extend(ids.clone());
            let deleted_ids = Vec::from_iter((10 + round as i64..900).step_by(36));
            live_ids.retain(|id| !deleted_ids.contains(&(*id as i64)));
            write(&engine, delete(&deleted_ids)).await;
            add_segment(&engine, ids).await;
            engine
                .compact(&name(), round % 2 == 0)
                .await
                .expect("a build");
            let case =
                format!("{build_bytes} bytes, {root_partitions_max} in the root, round {round}");
            assert!(partitions(&*state(&engine).await).1 > 1, "{case}");
            appends.push(engine.shared.metrics.index_build.appends_total.get());
            let cold_engine = server(&bucket, 2 + round, manual());
            let sample = Vec::from_iter(live_ids.iter().copied().skip(round as usize).step_by(4));
            assert_finds_each(&cold_engine, &sample, &case).await;
            assert_matches_exact(&cold_engine, &case).await;
        }
        assert_eq!(appends, [1, 2, 3, 4, 5, 6, 6, 7]);
        assert_no_garbage(&engine, &bucket, "grown").await;
    }
}

#[tokio::test(start_paused = true)]
async fn append_writes_the_root_that_its_options_ask_for_whatever_the_base_has() {
    let bucket = due_for_an_append().await;
    for (round, (root_partitions_max, index_level)) in (0..).zip([(32, 11), (0, 16), (32, 11)]) {
        let mut options = in_partitions();
        options.vector_index.root_partitions_max = root_partitions_max;
        let engine = server(&bucket, 2 + round, options);
        add_segment(&engine, 1_050 + 100 * round..1_150 + 100 * round).await;
        build(&engine).await;
        let case = format!("round {round}");
        assert_eq!(
            engine.shared.metrics.index_build.appends_total.get(),
            1,
            "{case}"
        );
        assert_eq!(
            state(&engine).await.vector_indexes()[0].level(),
            index_level,
            "{case}"
        );
        engine.finish().await;
        let cold_engine = server(&bucket, 10 + round, manual());
        assert_finds_each(&cold_engine, &[0, 899, 1_149 + 100 * round], &case).await;
        assert_matches_exact(&cold_engine, &case).await;
    }
}

#[tokio::test(start_paused = true)]
async fn damage_to_the_page_of_a_branch_alone_gives_right_answers_and_a_new_tree() {
    let origin = due_for_an_append().await;
    let old_state = state(&server(&origin, 2, manual())).await;
    for file in old_state.vector_indexes()[0].pages() {
        let bucket = copied(&origin).await;
        let object = bucket.get(&file.path).await.expect("it answers");
        let mut bytes = object.into_bytes().expect("it exists").to_vec();
        // Within the mean of the first group.
        bytes[30] ^= 0x10;
        bucket.put(&file.path, bytes.into()).await.expect("a put");
        let engine = server(&bucket, 3, automatic());
        assert_matches_exact(&engine, &file.path).await;
        sleep_ms(SETTLED_MS).await;
        assert!(!named_files(&*state(&engine).await).contains(&file.path));
        assert_eq!(engine.shared.metrics.index_build.repairs_total.get(), 1);
        assert_no_garbage(&engine, &bucket, &file.path).await;
    }
}

#[tokio::test(start_paused = true)]
async fn file_of_leaves_is_fetched_whole_only_if_all_leaves_of_its_tree_are_small_together() {
    for n_partitions in [2, 4] {
        let bucket = memory();
        let writer = server(&bucket, 1, in_partitions());
        load(&writer, n_partitions * PARTITION_ROWS).await;
        build(&writer).await;
        let state = state(&writer).await;
        let index = state.vector_indexes()[0];
        assert_eq!(index.leaves.len() as u64, n_partitions);
        // A file is small if its bytes cost at most two requests.
        let least_price_bytes = index.leaf_bytes().div_ceil(2);
        for (request_price_bytes, is_whole) in
            [(least_price_bytes, true), (least_price_bytes - 1, false)]
        {
            let options = EngineOptions {
                request_price_bytes,
                ..manual()
            };
            let remote = DatedBucket::new(Arc::clone(&bucket), StoreKind::Http, 1_700_000_000_000);
            let engine = server(&(Arc::new(remote) as Arc<dyn Bucket>), 2, options);
            let rule = view(&engine).await.vector_indexes[0].read_rule();
            for file in &index.leaves {
                assert_eq!(rule.is_small(file.bytes), is_whole, "{n_partitions}");
            }
            assert_matches_exact(&engine, "a remote store").await;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn partition_that_is_too_large_is_split_by_the_next_append() {
    let (bucket, mut options) = (memory(), manual());
    options.vector_index.partition_rows = 9_000;
    let engine = server(&bucket, 1, options);
    load(&engine, 18_300).await;
    build(&engine).await;
    let (old_sizes, n_old) = partitions(&*state(&engine).await);
    let mut options = manual();
    options.vector_index.partition_rows = 2_000;
    let engine = server(&bucket, 2, options);
    add_segment(&engine, 18_300..19_300).await;
    build(&engine).await;
    let (sizes, n_partitions) = partitions(&*state(&engine).await);
    assert_eq!(engine.shared.metrics.index_build.appends_total.get(), 1);
    assert!(
        n_partitions > n_old + 1 && sizes.iter().max() < old_sizes.iter().max(),
        "{old_sizes:?}, then {sizes:?}"
    );
    assert_matches_exact(&server(&bucket, 3, manual()), "split").await;
}

#[tokio::test(start_paused = true)]
async fn fault_at_each_create_of_an_append_to_a_tree_leaves_right_answers_and_no_garbage() {
    let origin = due_for_an_append().await;
    for nth in 1.. {
        let (bucket, case) = (copied(&origin).await, format!("create {nth}"));
        let fault = [CreateFault::Refuse, CreateFault::LoseAnswer][nth as usize % 2];
        let faulty_bucket: Arc<dyn Bucket> =
            Arc::new(FaultLayer::scripted(Arc::clone(&bucket), [(nth, fault)]));
        let engine = server(&faulty_bucket, 2, in_partitions());
        let has_failed = engine.compact(&name(), true).await.is_err();
        assert_finds_each(&engine, &[0, 899, 1_049], &case).await;
        build(&engine).await;
        assert_eq!(
            engine.shared.metrics.index_build.appends_total.get(),
            1,
            "{case}"
        );
        engine.finish().await;
        let engine = server(&bucket, 3, manual());
        assert_no_garbage(&engine, &bucket, &case).await;
        assert_finds_each(&engine, &[0, 899, 1_049], &case).await;
        if !has_failed && nth % 2 == 0 {
            assert!(nth > 15, "the build has only {nth} creates");
            break;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn damage_to_each_file_of_a_tree_gives_right_answers_and_a_new_tree() {
    let origin = due_for_an_append().await;
    let old_state = state(&server(&origin, 2, manual())).await;
    for (number, key) in named_files(&old_state).into_iter().enumerate() {
        for is_deleted in [false, true] {
            let (bucket, case) = (
                copied(&origin).await,
                format!("{key}, deleted: {is_deleted}"),
            );
            let mut bytes = bucket
                .get(&key)
                .await
                .expect("it answers")
                .into_bytes()
                .expect("it exists")
                .to_vec();
            bytes.iter_mut().step_by(61).for_each(|byte| *byte ^= 0x10);
            match is_deleted {
                true => bucket.delete(&key).await.expect("a delete"),
                false => bucket.put(&key, bytes.into()).await.expect("a put"),
            }
            let options = EngineOptions {
                compaction: Compaction::default(),
                ..in_partitions()
            };
            let engine = server(&bucket, 2, options);
            // Either searches find the damage, or the append does.
            match number % 2 == usize::from(is_deleted) {
                true => assert_matches_exact(&engine, &case).await,
                false => drop(engine.compact(&name(), true).await),
            }
            sleep_ms(SETTLED_MS).await;
            let state = state(&engine).await;
            assert!(
                partitions(&state).1 > 1 && !named_files(&state).contains(&key),
                "{case}"
            );
            assert_no_garbage(&engine, &bucket, &case).await;
            assert_matches_exact(&engine, &case).await;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn tree_is_shared_by_a_branch_restored_by_a_snapshot_and_listed_once() {
    let bucket = due_for_an_append().await;
    let (engine, branch) = (
        server(&bucket, 2, in_partitions()),
        NamespaceName::parse("branch").expect("a name"),
    );
    build(&engine).await;
    let old_state = state(&engine).await;
    let manifest =
        String::from_utf8_lossy(&crate::format::manifest::encode(&old_state)).into_owned();
    assert!(old_state.segments.len() > 1);
    assert_eq!(
        manifest
            .matches(&old_state.vector_indexes()[0].leaves[0].path)
            .count(),
        1
    );
    engine
        .history()
        .branch(&branch, &name())
        .await
        .expect("a branch");
    engine
        .history()
        .create_snapshot(&name(), "before")
        .await
        .expect("a snapshot");
    add_segment(&engine, 1_050..1_300).await;
    merge(&engine).await;
    assert_ne!(index_keys(&*state(&engine).await), index_keys(&old_state));
    collect_garbage(&engine).await;
    engine
        .history()
        .restore_snapshot(&name(), "before", None)
        .await
        .expect("a restore");
    collect_garbage(&engine).await;
    let cold_engine = server(&bucket, 3, manual());
    for namespace in [name(), branch] {
        assert_eq!(
            index_keys(&*state_in(&cold_engine, &namespace).await),
            index_keys(&old_state)
        );
        assert_matches_exact_in(&cold_engine, &namespace, &everything(), K as u64, "kept").await;
    }
    assert_eq!(cold_engine.shared.store_health.quarantine.objects(), 0);
}

#[tokio::test(start_paused = true)]
async fn workers_of_a_load_build_one_tree_also_if_they_repeat_tasks() {
    let bucket = memory();
    let (driver, documents) = (
        server(&bucket, 1, in_partitions()),
        |ids: std::ops::Range<u64>| batch(&ids.map(document).collect()),
    );
    driver
        .loads()
        .declare(&name(), documents(0..1))
        .await
        .expect("a schema");
    let job = driver.loads().begin(&name()).await.expect("a load");
    let mut indexing = LoadIndexing::default();
    for start in [0, 400, 800] {
        let mut writer = driver
            .loads()
            .segment_writer(&name(), &job)
            .await
            .expect("a writer");
        writer
            .write(documents(start..start + 400))
            .await
            .expect("rows");
        indexing
            .segments
            .extend(writer.finish().await.expect("a segment"));
    }
    for step in 0.. {
        let sent = serde_json::to_string(&indexing).expect("JSON");
        let received = serde_json::from_str(&sent).expect("a step");
        indexing = driver
            .loads()
            .advance_index(&name(), &job, received)
            .await
            .expect("a step");
        if indexing.tasks.is_empty() {
            break;
        }
        let namespace = name();
        let unfinished = driver.loads().advance_index(
            &namespace,
            &job,
            LoadIndexing {
                outputs: Vec::new(),
                ..indexing.clone()
            },
        );
        assert_eq!(
            unfinished.await.expect_err("no outputs").kind(),
            ErrorKind::InvalidRequest
        );
        let worker = server(&bucket, 2 + step, in_partitions());
        worker
            .loads()
            .run_index_task(&name(), &job, &indexing.tasks[0])
            .await
            .expect("a lost output");
        for task in &indexing.tasks {
            indexing.outputs.push(
                worker
                    .loads()
                    .run_index_task(&name(), &job, task)
                    .await
                    .expect("an output"),
            );
        }
    }
    driver
        .loads()
        .commit(&name(), &job, indexing.segments)
        .await
        .expect("a commit");
    assert!(partitions(&*state(&driver).await).1 > 1);
    assert_no_garbage(&driver, &bucket, "loaded").await;
    assert_finds_each(
        &server(&bucket, 99, manual()),
        &Vec::from_iter((0..1_200).step_by(7)),
        "loaded",
    )
    .await;
}
