//! Rows that are appended to an index: beside deletes, merges, damage and faults, and until its room is used up.

use super::*;
use crate::store::StoreKind;
use crate::store::dated::DatedBucket;

fn n_appends(engine: &Engine) -> u64 {
    engine.shared.metrics.index_build.appends_total.get()
}

/// A bucket with a merged index of the ids below 900, and a segment of 150 more that is due to be appended.
async fn due_for_an_append() -> (Arc<dyn Bucket>, Arc<State>) {
    let bucket = memory();
    let writer = indexed(&bucket, 900).await;
    merge(&writer).await;
    add_segment(&writer, 900..1_050).await;
    let state = state(&writer).await;
    writer.finish().await;
    (bucket, state)
}

#[tokio::test(start_paused = true)]
async fn append_reads_no_vector_of_the_indexed_rows() {
    let (bucket, old_state) = due_for_an_append().await;
    let engine = server(&bucket, 2, manual());
    let key = &old_state.segments[0].parquet.path;
    let documents = bucket.get(key).await.expect("it answers").into_bytes();
    bucket.delete(key).await.expect("a delete");
    build(&engine).await;
    assert_eq!(n_appends(&engine), 1);
    bucket
        .put(key, documents.expect("it existed"))
        .await
        .expect("a put");
    assert_no_garbage(&engine, &bucket, "appended").await;
    assert_finds_each(&engine, &Vec::from_iter(0..1_050), "appended").await;
}

#[tokio::test(start_paused = true)]
async fn every_row_is_found_through_appends_deletes_and_merges_until_the_index_is_trained_again() {
    for build_bytes in [512 << 20, 128 << 10] {
        let (bucket, mut options) = (memory(), manual());
        options.vector_index.build_bytes = build_bytes;
        let engine = server(&bucket, 1, options);
        load(&engine, 900).await;
        build(&engine).await;
        let (mut live_ids, mut appends) = (BTreeSet::from_iter(0..900), Vec::new());
        for round in 0..8 {
            // New ids, replaced ones and deleted ones, and every other time a merge that moves them all.
            let ids = (900 + 150 * round..1_050 + 150 * round).chain((round..900).step_by(18));
            live_ids.extend(ids.clone());
            let deleted_ids = Vec::from_iter((10 + round as i64..900).step_by(36));
            live_ids.retain(|id| !deleted_ids.contains(&(*id as i64)));
            write(&engine, delete(&deleted_ids)).await;
            add_segment(&engine, ids).await;
            let report = engine.compact(&name(), round % 2 == 0).await;
            report.expect("a build");
            let (case, state) = (
                format!("{build_bytes} bytes, round {round}"),
                state(&engine).await,
            );
            sole_index_key(&state);
            assert!(row_map_keys(&state).is_empty(), "{case}");
            appends.push(n_appends(&engine));
            let cold_engine = server(&bucket, 2 + round, manual());
            let sample = Vec::from_iter(live_ids.iter().copied().skip(round as usize).step_by(4));
            assert_finds_each(&cold_engine, &sample, &case).await;
            assert_matches_exact(&cold_engine, &case).await;
        }
        // The room for 1,350 rows lasts six rounds of 200.
        assert_eq!(appends, [1, 2, 3, 4, 5, 6, 6, 7]);
        assert_no_garbage(&engine, &bucket, "grown").await;
    }
}

#[tokio::test(start_paused = true)]
async fn rows_without_a_vector_are_appended_without_using_any_room() {
    let bucket = memory();
    let engine = server(&bucket, 1, manual());
    let bare_documents =
        |ids: std::ops::Range<u64>| -> Json { ids.map(|id| json!({"id": id})).collect() };
    write(&engine, upsert_json(&bare_documents(5_000..5_001), None)).await;
    load(&engine, 900).await;
    build(&engine).await;
    let room = state(&engine).await.vector_indexes()[0].room();
    write(&engine, batch(&bare_documents(900..1_100))).await;
    flush(&engine).await;
    build(&engine).await;
    let state = state(&engine).await;
    sole_index_key(&state);
    assert_eq!(
        (n_appends(&engine), state.vector_indexes()[0].room()),
        (1, room)
    );
    assert_finds_each(
        &server(&bucket, 2, manual()),
        &[0, 450, 899],
        "no new vector",
    )
    .await;
}

#[tokio::test(start_paused = true)]
async fn index_that_cannot_be_read_is_trained_again_in_place_of_an_append() {
    let (origin, old_state) = due_for_an_append().await;
    for key in named_files(&old_state) {
        for is_deleted in [false, true] {
            let (bucket, case) = (
                copied(&origin).await,
                format!("{key}, deleted: {is_deleted}"),
            );
            let object = bucket.get(&key).await.expect("it answers");
            let mut bytes = object.into_bytes().expect("it exists").to_vec();
            *bytes.last_mut().expect("a byte") ^= 1;
            match is_deleted {
                true => bucket.delete(&key).await.expect("a delete"),
                false => bucket.put(&key, bytes.into()).await.expect("a put"),
            }
            let engine = server(&bucket, 2, manual());
            build(&engine).await;
            assert_eq!(n_appends(&engine), 0, "{case}");
            sole_index_key(&*state(&engine).await);
            assert_no_garbage(&engine, &bucket, &case).await;
            assert_finds_each(&engine, &[0, 899, 900, 1_049], &case).await;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn fault_at_each_create_of_an_append_leaves_right_answers_and_no_garbage() {
    let (origin, _) = due_for_an_append().await;
    // Creates: the claim, the leaves, the pages, the root, the commit.
    for nth in 1..=5 {
        for fault in [CreateFault::Refuse, CreateFault::LoseAnswer] {
            let (bucket, case) = (copied(&origin).await, format!("create {nth} {fault:?}"));
            let faulty_bucket: Arc<dyn Bucket> =
                Arc::new(FaultLayer::scripted(Arc::clone(&bucket), [(nth, fault)]));
            let engine = server(&faulty_bucket, 2, manual());
            let outcome = engine.compact(&name(), true).await;
            assert!(outcome.is_err() || n_appends(&engine) == 1, "{case}");
            assert_matches_exact(&engine, &case).await;
            build(&engine).await;
            assert_eq!(n_appends(&engine), 1, "{case}");
            assert_no_garbage(&engine, &bucket, &case).await;
            assert_finds_each(&server(&bucket, 3, manual()), &[0, 899, 1_049], &case).await;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn index_that_replaces_a_resident_one_on_a_remote_store_is_resident_at_its_commit() {
    for is_resident in [true, false] {
        let bucket = DatedBucket::new(memory(), StoreKind::Http, 1_700_000_000_000);
        let engine = indexed(&(Arc::new(bucket) as Arc<dyn Bucket>), 900).await;
        merge(&engine).await;
        let index = async || view(&engine).await.vector_indexes[0].clone();
        if is_resident {
            assert!(index().await.make_resident().await.expect("a load"));
        }
        add_segment(&engine, 900..1_050).await;
        build(&engine).await;
        assert_eq!(n_appends(&engine), 1);
        assert_eq!(index().await.resident_leaves().is_some(), is_resident);
        assert_finds_each(&engine, &Vec::from_iter(850..1_050), "appended").await;
    }
}
