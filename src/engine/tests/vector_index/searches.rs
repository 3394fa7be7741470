//! Searches of the index: metrics, filters, hidden rows, caches and plans.

use super::*;

#[tokio::test(start_paused = true)]
async fn vector_index_matches_exact_search_for_every_metric_and_for_f16() {
    let cases = DistanceMetric::ALL.map(|metric| ("f32", metric));
    for (element, metric) in cases.into_iter().chain([("f16", DistanceMetric::Cosine)]) {
        let engine = server(&memory(), 1, manual());
        let documents: Json = (0..ROWS).map(document).collect();
        write(&engine, typed_batch(&documents, element, metric)).await;
        merge(&engine).await;
        let plan = plan(&engine, false).await;
        assert!(plan.contains("leaves are probed"), "{plan}");
        assert_matches_exact(&engine, &format!("{element} {metric:?}")).await;
    }
}

#[tokio::test(start_paused = true)]
async fn vector_index_never_returns_deleted_or_overwritten_rows() {
    let engine = indexed(&memory(), ROWS).await;
    let key = sole_index_key(&*state(&engine).await);
    let opposite = |id| Vec::from_iter(vector(id, 0).into_iter().map(|x| -x));
    let overwrites = (0..20).map(|id| json!({"id": id, "vector": opposite(id)}));
    write(&engine, batch(&overwrites.collect())).await;
    write(&engine, delete(&Vec::from_iter(20..40))).await;
    for stage in ["in the tail", "flushed", "merged"] {
        match stage {
            "flushed" => flush(&engine).await,
            "merged" => merge(&engine).await,
            _ => {}
        }
        assert_eq!(index_keys(&*state(&engine).await), [key.as_str()]);
        for id in 0..40 {
            let rows = ask(&engine, nearest(&vector(id, 0), false, &everything())).await;
            assert_eq!(rows.len(), K, "{stage}");
            assert!(rows.iter().all(|row| row.id != DocId::Uint(id)), "{stage}");
        }
        for id in 0..20 {
            let rows = ask(&engine, nearest(&opposite(id), false, &everything())).await;
            assert_eq!(rows[0].id, DocId::Uint(id), "{stage}");
        }
        assert_matches_exact(&engine, stage).await;
    }
}

#[tokio::test(start_paused = true)]
async fn filtered_search_of_a_vector_index_returns_the_limit_or_all_matches() {
    let engine = indexed(&memory(), ROWS).await;
    let count_in_clumps = |n: u64| (0..ROWS).filter(|id| clump(*id) < n).count() as u64;
    for (filter, n_matches) in [
        (json!(["year", "Gte", 50]), ROWS / 2),
        // Just enough matches to probe the index, and too few.
        (json!(["year", "Gte", 97]), 3 * ROWS / 100),
        (json!(["year", "Eq", 7]), ROWS / 100),
        (json!(["id", "In", [3, 4, 2_000]]), 3),
        (json!(["year", "Eq", 100]), 0),
        // The matches are far from most query vectors.
        (json!(["clump", "Lt", 16]), count_in_clumps(16)),
        (json!(["clump", "Lt", 2]), count_in_clumps(2)),
    ] {
        let (case, filter) = (filter.to_string(), parse_filter(&filter));
        assert_matches_exact_in(&engine, &name(), &filter, n_matches, &case).await;
    }
}

#[tokio::test(start_paused = true)]
async fn plan_of_a_filtered_search_has_the_access_path_for_its_matches() {
    let engine = indexed(&memory(), ROWS).await;
    for (filter, access_path) in [
        (json!(["year", "Gte", 50]), "found in the vector index"),
        (json!(["year", "Gte", 97]), "found in the vector index"),
        (json!(["year", "Eq", 7]), "compared"),
        (json!(["id", "In", [3, 4, 2_000]]), "compared"),
    ] {
        let request = QueryRequest {
            explain: true,
            ..QueryRequest::from(nearest(&vector(0, 1), false, &parse_filter(&filter)))
        };
        let response = engine.query(&name(), &request).await.expect("a plan");
        let plan = format!("{:?}", response.found);
        assert!(plan.contains(access_path), "{filter}: {plan}");
        assert_eq!(
            plan.contains("leaves are probed"),
            access_path != "compared",
            "{filter}: {plan}"
        );
    }
}

#[tokio::test(start_paused = true)]
async fn vector_index_skips_rows_without_a_vector_even_if_none_has_one() {
    let bucket = memory();
    let engine = server(&bucket, 1, manual());
    let bare_documents = |first_id: u64| -> Json {
        let ids = (first_id..1_200).step_by(3);
        ids.map(|id| json!({"id": id, "year": 100})).collect()
    };
    // Documents may lack a vector attribute that a later write adds.
    write(&engine, upsert_json(&bare_documents(0), None)).await;
    write(&engine, batch(&bare_documents(1))).await;
    merge(&engine).await;
    let empty_state = state(&engine).await;
    sole_index_key(&empty_state);
    assert!(empty_state.vector_indexes()[0].leaves.is_empty());
    let cold_engine = server(&bucket, 2, manual());
    assert_matches_exact_in(&cold_engine, &name(), &everything(), 0, "no vector").await;

    add_segment(&engine, (2..1_200).step_by(3)).await;
    merge(&engine).await;
    assert_ne!(
        sole_index_key(&*state(&engine).await),
        sole_index_key(&empty_state)
    );
    assert_finds_each(&engine, &[2, 602, 1_199], "a third has one").await;
    for (filter, n_matches) in [
        (json!(["year", "Gte", 0]), 400),
        // Many rows match, of which few or none have a vector.
        (json!(["year", "Gte", 99]), 4),
        (json!(["year", "Eq", 100]), 0),
    ] {
        let (case, filter) = (filter.to_string(), parse_filter(&filter));
        assert_matches_exact_in(&engine, &name(), &filter, n_matches, &case).await;
    }
}

#[tokio::test(start_paused = true)]
async fn vector_index_gives_the_same_results_cold_resident_and_with_a_tiny_cache() {
    let bucket = memory();
    let writer = indexed(&bucket, ROWS).await;
    let answers = async |engine: &Engine| {
        let mut answers = Vec::new();
        for filter in [everything(), parse_filter(&json!(["year", "Gte", 80]))] {
            for vector in query_vectors() {
                answers.push(ask(engine, nearest(&vector, false, &filter)).await);
            }
        }
        answers
    };
    let expected = answers(&writer).await;
    for (cache_bytes, has_room) in [(64 << 20, true), (32 << 10, false)] {
        let options = EngineOptions {
            cache_bytes,
            ..manual()
        };
        let engine = server(&bucket, 2, options);
        let view = view(&engine).await;
        let is_resident = || view.vector_indexes[0].resident_leaves().is_some();
        assert!(!is_resident(), "nobody has asked");
        assert_eq!(answers(&engine).await, expected, "{cache_bytes}, cold");
        sleep_ms(SETTLED_MS).await;
        assert_eq!(is_resident(), has_room, "{cache_bytes}");
        assert_eq!(answers(&engine).await, expected, "{cache_bytes}, warm");
        engine.admin().evict(&name()).await.expect("it exists");
        assert!(!is_resident(), "evicted");
    }
}

#[tokio::test(start_paused = true)]
async fn plan_names_the_vector_index_and_the_estimate_prices_the_same_probes() {
    let engine = server(&memory(), 1, manual());
    load(&engine, ROWS).await;
    assert!(!plan(&engine, false).await.contains("vector index"));
    build(&engine).await;
    assert!(!plan(&engine, true).await.contains("vector index"));
    let plan = plan(&engine, false).await;
    let request = QueryRequest::from(nearest(&vector(0, 1), false, &everything()));
    let estimate = engine.estimate(&name(), &request).await.expect("a price");
    let n_probes = estimate.work.clusters;
    let line = format!("vector index: {ROWS} rows in 3 segments, about {n_probes} of ");
    assert!(plan.contains(&line), "{line}: {plan}");
    let directory_bytes = state(&engine).await.vector_indexes()[0].directory.bytes;
    assert!(
        estimate.cold.bytes >= estimate.cached.bytes + directory_bytes,
        "{estimate:?}"
    );
}

#[tokio::test(start_paused = true)]
async fn new_range_filters_get_sorted_columns_and_still_match_exact_search() {
    let engine = indexed(&memory(), ROWS).await;
    // The merged segment also has rows that the index does not cover.
    add_segment(&engine, ROWS..ROWS + 50).await;
    merge(&engine).await;
    write(&engine, delete(&[97, 198, 2_410])).await;
    let view = view(&engine).await;
    assert_eq!(view.state.segments[0].vector_indexes[0].rows, ROWS);
    let attributes = ["year", "clump"].map(|name| view.schema.get(name).expect("declared").id);
    for low in 0..80 {
        let ranges = json!(["And", [["year", "Gt", low], ["clump", "Lt", 39]]]);
        ask(
            &engine,
            nearest(&vector(0, 1), false, &parse_filter(&ranges)),
        )
        .await;
        sleep_ms(1).await;
    }
    assert!(
        attributes
            .iter()
            .all(|attribute| view.segments[0].sorted_column(*attribute).is_some())
    );
    let is_live = |id: &u64| ![97, 198, 2_410].contains(id);
    for (low, high, clumps) in [
        (0, 60, 30),
        (5, 15, 40),
        (97, 99, 40),
        (10, 12, 3),
        (60, 50, 40),
    ] {
        let matches = |id: &u64| (low..high).contains(&(id % 100)) && clump(*id) < clumps;
        let ids: Vec<u64> = (0..ROWS + 50).filter(is_live).filter(matches).collect();
        let by_ids = parse_filter(&json!(["id", "In", ids]));
        let (mut n_hits, mut n_expected) = (0, 0);
        // An exact search would cache the filter's matches, so it gets them by their ids.
        let ranges = json!([
            "And",
            [
                ["year", "Gte", low],
                ["year", "Lt", high],
                ["clump", "Lt", clumps]
            ]
        ]);
        for vector in query_vectors().into_iter().chain([vector(2_411, 0)]) {
            let rows = ask(&engine, nearest(&vector, false, &parse_filter(&ranges))).await;
            let exact_rows = ask(&engine, nearest(&vector, true, &by_ids)).await;
            assert_eq!(rows.len(), K.min(ids.len()), "{ranges}");
            assert!(
                rows.iter()
                    .all(|row| ids.iter().any(|id| row.id == DocId::Uint(*id))),
                "{ranges}"
            );
            n_hits += rows.iter().filter(|row| exact_rows.contains(row)).count();
            n_expected += exact_rows.len();
        }
        assert!(
            n_hits * 100 >= n_expected * 95,
            "{ranges}: {n_hits} of {n_expected}"
        );
    }
}

#[tokio::test(start_paused = true)]
async fn leaves_of_several_indexes_are_resident_together_or_not_at_all() {
    let bucket = memory();
    let writer = indexed(&bucket, ROWS).await;
    add_segment(&writer, ROWS..ROWS + 110).await;
    build(&writer).await;
    let state = state(&writer).await;
    let files = state
        .vector_indexes()
        .into_iter()
        .flat_map(|index| &index.leaves);
    let leaf_bytes: u64 = files.map(|file| file.bytes).sum();
    for (room_percent, has_room) in [(50, false), (99, false), (400, true)] {
        let options = EngineOptions {
            // Codes get three eighths of the cache.
            cache_bytes: leaf_bytes * room_percent / 100 * 8 / 3,
            ..manual()
        };
        let engine = server(&bucket, 2, options);
        assert_matches_exact(&engine, "two indexes").await;
        sleep_ms(SETTLED_MS).await;
        let view = view(&engine).await;
        let are_resident = view
            .vector_indexes
            .iter()
            .map(|index| index.resident_leaves().is_some());
        assert_eq!(
            Vec::from_iter(are_resident),
            [has_room; 2],
            "{room_percent}"
        );
    }
}

#[tokio::test(start_paused = true)]
async fn warm_up_makes_leaves_resident_if_they_fit_and_changes_no_result() {
    let bucket = memory();
    let writer = indexed(&bucket, ROWS).await;
    for (cache_bytes, has_room) in [(64 << 20, true), (32 << 10, false)] {
        let options = EngineOptions {
            cache_bytes,
            ..manual()
        };
        let engine = server(&bucket, 2, options);
        engine.warm(&name()).await.expect("it exists");
        sleep_ms(SETTLED_MS).await;
        let leaves = view(&engine).await.vector_indexes[0].resident_leaves();
        assert_eq!(leaves.is_some(), has_room, "{cache_bytes}");
        for vector in query_vectors() {
            let query = || nearest(&vector, false, &everything());
            assert_eq!(ask(&engine, query()).await, ask(&writer, query()).await);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn narrow_filter_probes_the_index_if_its_segments_have_no_codes_and_exceed_the_memory() {
    let bucket = memory();
    indexed(&bucket, 9_000).await.finish().await;
    for (cache_bytes, is_probed) in [(64 << 20, false), (1 << 20, true)] {
        let options = EngineOptions {
            cache_bytes,
            ..manual()
        };
        let engine = server(&bucket, 2, options);
        let spread = json!(["year", "Eq", 3]);
        let far_from_most = json!(["And", [["clump", "Eq", 1], ["year", "Lt", 40]]]);
        let request = QueryRequest {
            explain: true,
            ..QueryRequest::from(nearest(&vector(0, 1), false, &parse_filter(&spread)))
        };
        let plan = engine.query(&name(), &request).await.expect("a plan");
        let plan = format!("{:?}", plan.found);
        assert_eq!(
            plan.contains("found in the vector index"),
            is_probed,
            "{plan}"
        );
        for filter in [spread, far_from_most] {
            let case = format!("{cache_bytes} bytes: {filter}");
            assert_matches_exact_in(&engine, &name(), &parse_filter(&filter), K as u64, &case)
                .await;
        }
        engine.finish().await;
    }
}
