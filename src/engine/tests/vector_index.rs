//! The stored vector index across segments, compared with exact search. This file holds the fixtures.

mod appends;
mod builds;
mod damage;
mod history;
mod searches;
mod signs;
mod trees;

use std::collections::BTreeSet;

use serde_json::{Value as Json, json};

use super::index_build::SETTLED_MS;
use super::json::{ask, everything, schema, upsert_json};
use super::tools::{copied, flush, view, write};
use super::*;
use crate::config::GcSettings;
use crate::engine::VectorIndexOptions;
use crate::lsm::{RowNumbers, State};
use crate::query::request::QueryRequest;
use crate::runtime::clock::sleep_ms;

const DIMS: u64 = 32;
const ROWS: u64 = 2_400;
const MIN_ROWS: u64 = 100;
/// The limit of a search.
const K: usize = 10;

/// Options of a server that builds, merges and collects only on request.
fn manual() -> EngineOptions {
    EngineOptions {
        compaction: Compaction {
            enabled: false,
            ..Compaction::default()
        },
        gc: GcSettings {
            enabled: false,
            ..GcSettings::default()
        },
        vector_index: VectorIndexOptions {
            min_rows: MIN_ROWS,
            quiet_ms: 1_000,
            ..VectorIndexOptions::default()
        },
        history_ms: 0,
        ..EngineOptions::default()
    }
}

/// Options of a server that builds and merges by itself.
fn automatic() -> EngineOptions {
    EngineOptions {
        compaction: Compaction::default(),
        ..manual()
    }
}

/// An engine without threads, so that paused time passes only when it is idle.
fn server(bucket: &Arc<dyn Bucket>, seed: u64, options: EngineOptions) -> Engine {
    let world = World {
        compute: Arc::new(ComputePool::inline()),
        ..world_on(Arc::clone(bucket), seed)
    };
    Engine::new(world, options)
}

fn hash(seed: u64) -> u64 {
    let mix = |x: u64| (x ^ (x >> 29)).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    mix(mix(mix(seed + 1))) >> 33
}

fn clump(id: u64) -> u64 {
    hash(id) % 40
}

/// A vector near the centre of the id's clump. Documents have variant 0.
fn vector(id: u64, variant: u64) -> Vec<i64> {
    let component = |dim: u64| {
        let centre = hash((1 << 40) + clump(id) * DIMS + dim) % 100;
        let noise = hash(((variant + 2) << 40) + id * DIMS + dim) % 40;
        (centre + noise) as i64 - 70
    };
    (0..DIMS).map(component).collect()
}

fn document(id: u64) -> Json {
    json!({"id": id, "year": id % 100, "clump": clump(id), "vector": vector(id, 0)})
}

fn typed_batch(documents: &Json, element: &str, metric: DistanceMetric) -> WriteBatch {
    upsert_json(documents, Some(metric))
        .with_schema(schema(&[("vector", &format!("[{DIMS}]{element}"))]))
}

fn batch(documents: &Json) -> WriteBatch {
    typed_batch(documents, "f32", DistanceMetric::EuclideanSquared)
}

async fn add_segment(engine: &Engine, ids: impl Iterator<Item = u64> + Send) {
    let documents: Json = ids.map(document).collect();
    write(engine, batch(&documents)).await;
    flush(engine).await;
}

/// Writes the ids below `n_rows` as three segments whose ids interleave.
async fn load(engine: &Engine, n_rows: u64) {
    for first_id in 0..3 {
        add_segment(engine, (first_id..n_rows).step_by(3)).await;
    }
}

/// Builds the indexes that are due. So few segments are not due for a merge.
async fn build(engine: &Engine) {
    engine.compact(&name(), true).await.expect("a build");
}

/// Merges all segments, and builds the indexes that are due.
async fn merge(engine: &Engine) {
    engine.compact(&name(), false).await.expect("a merge");
}

/// A manual server with one index over three segments.
async fn indexed(bucket: &Arc<dyn Bucket>, n_rows: u64) -> Engine {
    let engine = server(bucket, 1, manual());
    load(&engine, n_rows).await;
    build(&engine).await;
    assert_eq!(view(&engine).await.segments.len(), 3);
    engine
}

async fn state_in(engine: &Engine, namespace: &NamespaceName) -> Arc<State> {
    let handle = engine.catalog.require(namespace).await.expect("it exists");
    let view = handle.view_at(Consistency::Strong).await.expect("a view");
    Arc::clone(&view.state)
}

async fn state(engine: &Engine) -> Arc<State> {
    state_in(engine, &name()).await
}

fn index_keys(state: &State) -> Vec<String> {
    let indexes = state.vector_indexes().into_iter();
    indexes.map(|index| index.key().to_owned()).collect()
}

/// The key of the only index, which must cover every row.
fn sole_index_key(state: &State) -> String {
    let indexes = state.vector_indexes();
    assert_eq!(indexes.len(), 1, "{indexes:?}");
    for segment in &state.segments {
        assert_eq!(segment.rows_without_index(indexes[0].attribute), 0);
    }
    indexes[0].key().to_owned()
}

fn row_map_keys(state: &State) -> Vec<String> {
    let segments = state.segments.iter();
    let row_maps = segments
        .flat_map(|segment| &segment.vector_indexes)
        .filter_map(|indexed| match &indexed.numbering {
            RowNumbers::From(_) => None,
            RowNumbers::Mapped(file) => Some(file.path.clone()),
        });
    row_maps.collect()
}

/// The keys of the index files that a state names.
fn named_files(state: &State) -> BTreeSet<String> {
    let segments = state.segments.iter();
    let files = segments.flat_map(|segment| segment.vector_index_files());
    files.map(|file| file.path.clone()).collect()
}

/// The keys of the index files anywhere in a bucket.
async fn stored_files(bucket: &Arc<dyn Bucket>) -> BTreeSet<String> {
    let listing = bucket.list("", None, None).await.expect("a listing");
    let keys = listing.into_iter().map(|object| object.key);
    keys.filter(|key| key.ends_with(".vix")).collect()
}

async fn collect_garbage(engine: &Engine) {
    // A pass may only release what the next one deletes.
    for _ in 0..2 {
        sleep_ms(SETTLED_MS).await;
        engine
            .admin()
            .collect(&name(), false)
            .await
            .expect("a pass");
    }
}

/// Collects garbage, and asserts that exactly the index files of the newest state are left.
async fn assert_no_garbage(engine: &Engine, bucket: &Arc<dyn Bucket>, case: &str) {
    collect_garbage(engine).await;
    let state = state(engine).await;
    assert!(state.claims.is_empty(), "{case}: {:?}", state.claims);
    assert_eq!(stored_files(bucket).await, named_files(&state), "{case}");
}

fn parse_filter(filter: &Json) -> Filter {
    crate::filter::parse(filter).expect("a filter")
}

fn nearest(vector: &[i64], exact: bool, filter: &Filter) -> Query {
    Query {
        rank_by: RankBy::Vector {
            attribute: "vector".to_owned(),
            vector: RawValue::Numbers {
                values: vector.iter().map(|x| *x as f64).collect(),
                integers: false,
            }
            .into(),
            exact,
        },
        limit: K,
        filter: Some(filter.clone()),
        include: Include::Nothing,
        ..all()
    }
}

fn query_vectors() -> Vec<Vec<i64>> {
    (0..30).map(|n| vector(n * 79, 1)).collect()
}

/// Asserts the count, the distances and the recall of searches among `n_matches` rows.
async fn assert_matches_exact_in(
    engine: &Engine,
    namespace: &NamespaceName,
    filter: &Filter,
    n_matches: u64,
    case: &str,
) {
    let (mut n_hits, mut n_expected) = (0, 0);
    for vector in query_vectors() {
        let search = |exact, filter: &Filter| {
            let query = nearest(&vector, exact, filter);
            async move { engine.query_one(namespace, query).await.expect(case).rows }
        };
        let rows = search(false, filter).await;
        let exact_rows = search(true, filter).await;
        assert_eq!(exact_rows.len(), K.min(n_matches as usize), "{case}");
        assert_eq!(rows.len(), exact_rows.len(), "{case}");
        if rows != exact_rows {
            // An exact search among these ids differs if one repeats, does not match, or has a wrong distance.
            let ids = rows.iter().map(|row| match &row.id {
                DocId::Uint(id) => *id,
                other => panic!("an id of another kind: {other}"),
            });
            let among_ids = parse_filter(&json!(["id", "In", Vec::from_iter(ids)]));
            let among_ids = Filter::And(vec![filter.clone(), among_ids]);
            assert_eq!(rows, search(true, &among_ids).await, "{case}");
        }
        n_hits += rows.iter().filter(|row| exact_rows.contains(row)).count();
        n_expected += exact_rows.len();
    }
    assert!(
        n_hits * 100 >= n_expected * 95,
        "{case}: {n_hits} of {n_expected}"
    );
}

/// Like `assert_matches_exact_in`, without a filter.
async fn assert_matches_exact(engine: &Engine, case: &str) {
    assert_matches_exact_in(engine, &name(), &everything(), K as u64, case).await;
}

/// Asserts that a search for the vector of each document returns it first.
async fn assert_finds_each(engine: &Engine, ids: &[u64], case: &str) {
    for id in ids {
        let rows = ask(engine, nearest(&vector(*id, 0), false, &everything())).await;
        assert_eq!(rows[0].id, DocId::Uint(*id), "{case}");
    }
}

/// The plan of a search without a filter.
async fn plan(engine: &Engine, exact: bool) -> String {
    let request = QueryRequest {
        explain: true,
        ..QueryRequest::from(nearest(&vector(0, 1), exact, &everything()))
    };
    let response = engine.query(&name(), &request).await.expect("a plan");
    format!("{:?}", response.found)
}
