//! Segments with clusters of their own: rows are found by their codes and returned with exact distances.

use serde_json::json;

use super::json::{ask, everything, schema, upsert_json};
use super::tools::view;
use super::vectors::distance;
use super::*;
use crate::engine::{Compaction, VectorIndexOptions};
use crate::lsm::Policy;
use crate::query::reply::Row;
use crate::vector::ivf::DEFAULT_MISS_RATE;

const DIMS: u64 = 64;
const ROWS: u64 = 3_000;

fn mixed(at: u64) -> i64 {
    (at.wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 33) as i64
}

/// A vector near one of fifty points.
fn vector(id: u64, version: u64) -> Vec<i64> {
    let clump = mixed(id) % 50;
    let at = |dim| mixed(clump as u64 * 64 + dim) % 100 + mixed(id * 64 + dim + version) % 30;
    (0..DIMS).map(at).collect()
}

pub(super) fn batch(ids: std::ops::Range<u64>, version: u64) -> WriteBatch {
    let rows = ids.map(|id| json!({"id": id, "year": id % 100, "vector": vector(id, version)}));
    let kind = format!("[{DIMS}]f32");
    upsert_json(&rows.collect(), Some(DistanceMetric::EuclideanSquared))
        .with_schema(schema(&[("vector", &kind)]))
}

fn numbers(values: impl IntoIterator<Item = f64>) -> RawValue {
    RawValue::Numbers {
        values: values.into_iter().collect(),
        integers: false,
    }
}

fn nearest(vector: RawValue, exact: bool, filter: Filter) -> Query {
    Query {
        rank_by: RankBy::Vector {
            attribute: "vector".to_owned(),
            vector: vector.into(),
            exact,
        },
        limit: 20,
        filter: Some(filter),
        include: Include::Nothing,
        ..all()
    }
}

/// Measures recall, asserting that every returned row matches the exact search's result for it.
async fn recall(
    engine: &Engine,
    vectors: impl Iterator<Item = RawValue>,
    filter: &Filter,
    matching: usize,
) -> f64 {
    let (mut hits, mut all) = (0, 0);
    for vector in vectors {
        let exact = ask(engine, nearest(vector.clone(), true, filter.clone())).await;
        let found = ask(engine, nearest(vector, false, filter.clone())).await;
        assert_eq!(exact.len(), matching.min(20));
        assert_eq!(found.len(), exact.len(), "as many as match");
        assert!(found.is_sorted_by(|a, b| (distance(a), &a.id) < (distance(b), &b.id)));
        let is_exact = |row: &&Row| {
            exact
                .iter()
                .any(|other| other.id == row.id && other.dist == row.dist)
        };
        hits += found.iter().filter(is_exact).count();
        all += exact.len();
    }
    hits as f64 / all as f64
}

#[tokio::test]
async fn segment_clusters_keep_their_recall_through_updates_deletes_and_compaction() {
    let bucket = memory();
    let engine = engine_on(Arc::clone(&bucket), 1);
    for part in 0..3 {
        let ids = part * ROWS / 3..(part + 1) * ROWS / 3;
        tools::write(&engine, batch(ids, 0)).await;
    }
    tools::flush(&engine).await;
    for reader in view(&engine).await.segments.iter() {
        let attribute = view(&engine).await.schema.vectors()[0].1.id;
        let clusters = reader.clusters(attribute, DistanceMetric::EuclideanSquared);
        assert!(clusters.await.expect("it is whole").is_some(), "an index");
    }
    let tenth = tools::from(90).filter.expect("a filter");
    let check = async |engine: &Engine, rows: usize, when: &str| {
        for (filter, matching) in [(everything(), rows), (tenth.clone(), rows / 10)] {
            let near = |id| numbers(vector(id, 7).into_iter().map(|x| x as f64));
            let vectors = (0..ROWS).step_by(150).map(near);
            let recall = recall(engine, vectors, &filter, matching).await;
            assert!(recall >= 0.97, "{when}: {recall}");
        }
    };
    check(&engine, 3_000, "one segment").await;
    // Replaced documents are found only at their new vectors.
    tools::write(&engine, batch(0..1_000, 5)).await;
    let gone: Vec<i64> = (2_000..2_500).collect();
    tools::write(&engine, delete(&gone)).await;
    check(&engine, 2_500, "a tail over it").await;
    tools::flush(&engine).await;
    check(&engine, 2_500, "two segments").await;
    engine.compact(&name(), false).await.expect("a merge");
    check(&engine_on(bucket, 2), 2_500, "merged, cold").await;
}

#[tokio::test]
async fn often_searched_vector_codes_become_resident_if_they_fit_with_the_same_results() {
    for (cache_bytes, fit) in [(64 << 20, true), (256 << 10, false)] {
        let options = EngineOptions {
            cache_bytes,
            ..EngineOptions::default()
        };
        let engine = engine_with(memory(), 1, options);
        tools::write(&engine, batch(0..ROWS, 0)).await;
        tools::flush(&engine).await;
        let view = view(&engine).await;
        let attribute = view.schema.vectors()[0].1.id;
        let is_whole = || view.segments[0].resident_codes(attribute).is_whole();
        // Filters matching all, many and few rows cover both cluster probes and per-row code lookups.
        let filters = [0, 50, 97].map(|year| tools::from(year).filter.expect("a filter"));
        let answers = async || {
            let mut found = Vec::new();
            for id in (0..ROWS).step_by(200) {
                let near = numbers(vector(id, 7).into_iter().map(|x| x as f64));
                for filter in &filters {
                    found.push(ask(&engine, nearest(near.clone(), false, filter.clone())).await);
                }
            }
            found
        };
        // This happens in the background.
        let becomes_whole = async || {
            for _ in 0..30_000 {
                if is_whole() == fit {
                    break;
                }
                crate::runtime::clock::sleep_ms(1).await;
            }
            is_whole()
        };
        assert!(!is_whole(), "nobody has asked");
        let first = answers().await;
        assert_eq!(becomes_whole().await, fit, "{cache_bytes}");
        assert_eq!(answers().await, first);
        engine.admin().evict(&name()).await.expect("it is there");
        assert!(!is_whole());
        assert_eq!(answers().await, first);
        assert_eq!(becomes_whole().await, fit, "again");
    }
}

#[tokio::test]
async fn compaction_outputs_share_their_code_space_and_keep_their_recall() {
    let compaction = Compaction {
        enabled: false,
        policy: Policy {
            target_rows: 4_000,
            ..Policy::default()
        },
        ..Compaction::default()
    };
    let options = EngineOptions {
        compaction,
        // An index across the segments would answer instead of their clusters.
        vector_index: VectorIndexOptions {
            min_rows: u64::MAX,
            ..VectorIndexOptions::default()
        },
        ..EngineOptions::default()
    };
    let engine = engine_with(memory(), 1, options);
    let bare = (9_000..9_050).map(|id| json!({"id": id, "year": 1}));
    tools::write(&engine, upsert_json(&bare.collect(), None)).await;
    for start in [0, 3_000, 6_000] {
        tools::write(&engine, batch(start..start + ROWS, 0)).await;
        tools::flush(&engine).await;
    }
    tools::write(&engine, delete(&[7, 3_007, 6_007])).await;
    engine.compact(&name(), false).await.expect("a merge");
    let view = view(&engine).await;
    assert_eq!(view.segments.len(), 3);
    let attribute = view.schema.vectors()[0].1.id;
    let mut clusters = Vec::new();
    for reader in view.segments.iter() {
        let found = reader.clusters(attribute, DistanceMetric::EuclideanSquared);
        clusters.push(found.await.expect("it is whole").expect("an index"));
    }
    let counts: Vec<usize> = clusters.iter().map(|one| one.clusters.len()).collect();
    let space = &clusters[0].space;
    let is_shared = clusters.iter().all(|one| one.space.mean() == space.mean());
    assert!(is_shared, "{counts:?}");

    let near = |id: u64| numbers(vector(id, 7).into_iter().map(|x| x as f64));
    let of_one_segment = crate::filter::parse(&json!(["id", "Lt", 2_000])).expect("a filter");
    // Filters matching all, many and few rows cover both cluster probes and per-row code lookups.
    let filters = [
        (everything(), 8_997),
        (tools::from(50).filter.expect("a filter"), 4_497),
        (tools::from(97).filter.expect("a filter"), 270),
        (of_one_segment, 1_999),
    ];
    for (filter, matching) in &filters {
        let vectors = (0..9_000).step_by(300).map(near);
        let recall = recall(&engine, vectors, filter, *matching).await;
        assert!(recall >= 0.97, "{matching}: {recall}");
    }
    // Rows without a vector do not offset deleted ones, and a repeated filter does not reuse stale matches.
    let has = async |id: u64, filter: &Filter| {
        let vector = numbers(vector(id, 0).into_iter().map(|x| x as f64));
        let found = ask(&engine, nearest(vector, false, filter.clone())).await;
        found.iter().any(|row| row.id == DocId::Uint(id))
    };
    for (id, filter) in [(5, &everything()), (99, &filters[2].0)] {
        for _ in 0..3 {
            assert!(has(id, filter).await, "{id}");
        }
        tools::write(&engine, delete(&[id as i64])).await;
        for _ in 0..3 {
            assert!(!has(id, filter).await, "{id} was deleted");
        }
    }
}

#[tokio::test]
async fn resident_vectors_of_every_width_give_the_same_answers_without_a_read() {
    for (element, rows) in [("f32", 3_000), ("f16", 5_000), ("i8", 9_000)] {
        let bucket = memory();
        let engine = engine_on(Arc::new(CountingLayer::new(Arc::clone(&bucket))), 1);
        // Rows without a vector come first, so that rows and vectors are numbered differently. The ids have a gap, or
        // they would need no loading.
        tools::write(
            &engine,
            upsert_json(&(0..69).map(|id| json!({"id": id})).collect(), None),
        )
        .await;
        let halved = |id, version| vector(id, version).into_iter().map(|x| x / 2);
        let documents =
            (70..rows).map(|id| json!({"id": id, "vector": halved(id, 0).collect::<Vec<_>>()}));
        let mut batch = upsert_json(&documents.collect(), Some(DistanceMetric::EuclideanSquared));
        batch.schema = Some(schema(&[("vector", &format!("[{DIMS}]{element}"))]));
        tools::write(&engine, batch).await;
        tools::flush(&engine).await;
        let view = view(&engine).await;
        let (reader, attribute) = (&view.segments[0], view.schema.vectors()[0].1.id);
        let clusters = reader
            .clusters(attribute, DistanceMetric::EuclideanSquared)
            .await;
        let clusters = clusters.expect("it is whole").expect("an index");
        let load = reader.resident_codes(attribute).begin_load();
        reader
            .load_codes(attribute, &clusters, load.expect("no other load"))
            .await
            .expect("codes");
        reader.load_ids().await.expect("ids");
        reader.load_vectors(attribute).await.expect("vectors");
        let cold = engine_on(bucket, 2);
        for id in [100, 1_234, rows - 1] {
            let mut query = nearest(
                numbers(halved(id, 7).map(|x| x as f64)),
                false,
                everything(),
            );
            query.consistency = Consistency::Eventual {
                max_staleness_seconds: 60,
            };
            let reply = engine
                .query_one(&name(), query.clone())
                .await
                .expect("a reply");
            assert_eq!(reply.rows, ask(&cold, query).await, "{element}");
            assert_eq!(reply.coverage.store_gets, 0, "{element}");
        }
        engine.admin().evict(&name()).await.expect("evicted");
        assert!(reader.resident_vectors(attribute).is_none());
    }
}

#[tokio::test]
async fn resident_vectors_of_two_segments_break_ties_by_id_on_every_page() {
    const DISTINCT_VECTORS: u64 = 199;
    let bucket = memory();
    let engine = engine_on(Arc::clone(&bucket), 1);
    for parity in 0..2 {
        let row = |id| json!({"id": id, "vector": vector(id % DISTINCT_VECTORS, 0)});
        let rows = (parity..2 * ROWS).step_by(2).map(row).collect();
        tools::write(
            &engine,
            upsert_json(&rows, Some(DistanceMetric::EuclideanSquared)),
        )
        .await;
        tools::flush(&engine).await;
    }
    let view = view(&engine).await;
    let attribute = view.schema.vectors()[0].1.id;
    assert_eq!(view.segments.len(), 2);
    for reader in view.segments.iter() {
        let clusters = reader.clusters(attribute, DistanceMetric::EuclideanSquared);
        assert!(clusters.await.expect("it is whole").is_some(), "an index");
        reader.load_vectors(attribute).await.expect("vectors");
        assert!(reader.resident_vectors(attribute).is_some());
    }
    for (first_id, offset, limit) in [(3, 0, 1), (50, 0, 7), (77, 5, 4), (198, 20, 10)] {
        let query = |shift: f64| {
            let target = vector(first_id, 0).into_iter().map(|x| x as f64 + shift);
            Query {
                offset,
                limit,
                ..nearest(numbers(target), false, everything())
            }
        };
        let copies = (first_id..).step_by(DISTINCT_VECTORS as usize);
        let expected = Vec::from_iter(copies.skip(offset).take(limit).map(DocId::Uint));
        let found = ask(&engine, query(0.5)).await.into_iter().map(|row| row.id);
        assert_eq!(Vec::from_iter(found), expected);
        // A search skips clusters that can only tie with rows at distance 0, wherever the vectors are.
        let cold = engine_on(Arc::clone(&bucket), 2);
        assert_eq!(ask(&engine, query(0.0)).await, ask(&cold, query(0.0)).await);
    }
}

/// A point on a curved 3-dimensional manifold in a high-dimensional space, which leaves no gaps between clusters.
fn on_a_sheet(id: u64, dims: usize) -> RawValue {
    let mix = |x: u64| (x ^ (x >> 29)).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    let place =
        [1, 2, 3].map(|axis| (mix(mix(mix(id * 4 + axis))) >> 40) as f64 / (1 << 24) as f64);
    numbers((0..dims).map(|dim| {
        let wave = 1.0 + (dim / 3 % 2) as f64;
        (wave * place[dim % 3] + dim as f64).sin()
    }))
}

async fn write_sheet(engine: &Engine, ids: std::ops::Range<u64>, dims: usize) {
    for start in ids.step_by(700) {
        let documents = (start..start + 700).map(|id| Document {
            id: RawValue::Uint(id),
            attributes: vec![
                (Arc::from("vector"), on_a_sheet(id, dims)),
                (Arc::from("year"), RawValue::Int((id % 40) as i64)),
            ],
        });
        let batch = WriteBatch::upsert(documents.collect())
            .with_schema(schema(&[("vector", &format!("[{dims}]f32"))]))
            .with_metric(DistanceMetric::EuclideanSquared);
        tools::write(engine, batch).await;
    }
    tools::flush(engine).await;
}

#[tokio::test]
async fn codes_that_fit_only_one_by_one_are_never_loaded_and_keep_their_recall() {
    const DIMS: usize = 1_024;
    let options = EngineOptions {
        cache_bytes: 8 << 20,
        vector_index: VectorIndexOptions {
            min_rows: u64::MAX,
            ..VectorIndexOptions::default()
        },
        ..EngineOptions::default()
    };
    let engine = engine_with(memory(), 1, options);
    for start in [0, 2_800, 5_600] {
        write_sheet(&engine, start..start + 2_800, DIMS).await;
    }
    let view = view(&engine).await;
    let attribute = view.schema.vectors()[0].1.id;
    assert_eq!(view.segments.len(), 3);
    for (year, matching) in [(0, 8_400), (30, 2_100), (38, 420)] {
        let filter = tools::from(year).filter.expect("a filter");
        let vectors = (0..20).map(|id| on_a_sheet(1_000_000 + id, DIMS));
        let recall = recall(&engine, vectors, &filter, matching).await;
        assert!(recall >= 0.97, "{matching}: {recall}");
    }
    for reader in view.segments.iter() {
        let clusters = reader.clusters(attribute, DistanceMetric::EuclideanSquared);
        let clusters = clusters.await.expect("it is whole").expect("an index");
        assert!(clusters.codes_bytes() < reader.cache().codes_room_bytes());
        assert!(reader.resident_codes(attribute).is_untouched());
    }
}

#[tokio::test]
async fn search_of_a_multi_cluster_segment_meets_the_recall_target() {
    // The fewest rows that make more than one cluster.
    const DIMS: usize = 1_024;
    const ROWS: u64 = 4_200;
    let engine = engine_on(memory(), 1);
    write_sheet(&engine, 0..ROWS, DIMS).await;
    let view = view(&engine).await;
    let [reader] = &view.segments[..] else {
        panic!("one segment");
    };
    let attribute = view.schema.vectors()[0].1.id;
    let clusters = reader.clusters(attribute, DistanceMetric::EuclideanSquared);
    let clusters = clusters.await.expect("it is whole").expect("an index");
    let looked_into = clusters.clusters.clusters_near(20.0, DEFAULT_MISS_RATE);
    let n_clusters = clusters.clusters.len();
    assert!(
        (3..n_clusters).contains(&looked_into),
        "{looked_into} of {n_clusters}"
    );

    // A batched read of clusters loses no rows. Recall alone would hardly detect that.
    let all: Vec<usize> = (0..n_clusters).collect();
    let codes = reader.cluster_codes(&clusters, &all).await.expect("codes");
    let rows = codes
        .iter()
        .map(|codes| codes.rows.len() / clusters.clusters.row_bytes());
    assert_eq!(rows.sum::<usize>(), ROWS as usize);
    for (cluster, together) in all.iter().zip(&codes) {
        let alone = reader.cluster_codes(&clusters, &[*cluster]).await;
        let alone = alone.expect("codes").remove(0);
        assert_eq!((&alone.scan, &alone.rows), (&together.scan, &together.rows));
    }

    // Enough matches for per-row code lookups, but too few for probing clusters.
    let fortieth = tools::from(39).filter.expect("a filter");
    assert!(clusters.clusters.is_few(105, 20));
    for (filter, matching) in [(everything(), ROWS as usize), (fortieth, 105)] {
        let vectors = (0..40).map(|id| on_a_sheet(1_000_000 + id, DIMS));
        let recall = recall(&engine, vectors, &filter, matching).await;
        assert!(recall >= 0.97, "{matching}: {recall}");
    }
}
