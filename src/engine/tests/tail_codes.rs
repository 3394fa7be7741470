//! Searches of a tail that is large enough for codes.

use std::ops::Range;

use serde_json::json;

use super::json::{ask, everything, schema, upsert_json};
use super::vectors::distance;
use super::*;
use crate::query::reply::{Reply, Row};
use crate::query::request::QueryRequest;
use crate::vector::ivf::SearchWork;

const DIMS: u64 = 128;
const ROWS: u64 = 1_200;

/// Pseudo-random small integers, exact in every element type.
fn vector(seed: u64) -> Vec<f64> {
    let component = |dim: u64| {
        let mixed = (seed * DIMS + dim + 1).wrapping_mul(0x9e37_79b9_7f4a_7c15);
        let mixed = (mixed ^ (mixed >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        (mixed >> 58) as f64 - 25.0
    };
    (0..DIMS).map(component).collect()
}

async fn write(engine: &Engine, kind: &str, metric: DistanceMetric, ids: Range<u64>) {
    let rows = ids.map(|id| json!({"id": id, "year": id, "vector": vector(id)}));
    let batch = upsert_json(&rows.collect(), Some(metric)).with_schema(schema(&[("vector", kind)]));
    engine.write(&name(), batch, None).await.expect("a commit");
}

fn nearest(seed: u64, exact: bool, filter: Option<Filter>) -> Query {
    Query {
        rank_by: RankBy::Vector {
            attribute: "vector".to_owned(),
            vector: RawValue::Numbers {
                values: vector(seed),
                integers: true,
            }
            .into(),
            exact,
        },
        limit: 3,
        filter: filter.or_else(|| exact.then(everything)),
        ..all()
    }
}

async fn work(engine: &Engine, query: Query) -> SearchWork {
    let request = QueryRequest {
        explain_rows: true,
        ..QueryRequest::from(query)
    };
    let response = engine.query(&name(), &request).await.expect("a response");
    Reply::from(response).rows[0].explained[0].profile.work
}

fn ranking(rows: &[Row]) -> Vec<(DocId, f64)> {
    let entry = |row: &Row| (row.id.clone(), distance(row));
    rows.iter().map(entry).collect()
}

#[tokio::test]
async fn tail_searched_by_codes_returns_the_exact_ranking() {
    for (kind, metric) in [
        ("[128]f32", DistanceMetric::Cosine),
        ("[128]f16", DistanceMetric::DotProduct),
        ("[128]i8", DistanceMetric::EuclideanSquared),
    ] {
        let engine = engine_on(memory(), 1);
        write(&engine, kind, metric, 0..ROWS / 2).await;
        write(&engine, kind, metric, ROWS / 2..ROWS).await;
        let later_rows = Filter::Compare {
            attribute: "year".to_owned(),
            op: CompareOp::Gt,
            value: RawValue::Int(400),
        };
        for seed in 0..10 {
            // The row that equals the query, and would be the nearest.
            let deleted = engine.write(&name(), delete(&[seed as i64]), None).await;
            deleted.expect("a commit");
            let filter = (seed % 2 == 1).then(|| later_rows.clone());
            let by_codes = ask(&engine, nearest(seed, false, filter.clone())).await;
            let exact = ask(&engine, nearest(seed, true, filter)).await;
            assert_eq!(ranking(&by_codes), ranking(&exact), "{kind}, query {seed}");
        }
        let work = work(&engine, nearest(ROWS, false, None)).await;
        assert_eq!(work.codes, ROWS - 10, "{kind}");
        assert!(work.vectors < ROWS * 2 / 3, "{kind}: {work:?}");
    }
}

#[tokio::test]
async fn only_a_large_often_searched_tail_gets_vector_codes_and_writes_keep_them() {
    let (engine, metric) = (engine_on(memory(), 1), DistanceMetric::Cosine);
    let n_codes = async |seed: u64, exact: bool| {
        let query = nearest(seed, exact, None);
        work(&engine, query).await.codes
    };
    let small = engine_on(memory(), 1);
    write(&small, "[128]f32", metric, 0..ROWS / 2).await;
    for seed in 0..6 {
        let work = work(&small, nearest(seed, false, None)).await;
        assert_eq!(work.codes, 0, "a small tail");
    }
    write(&engine, "[128]f32", metric, 0..ROWS / 2).await;
    write(&engine, "[128]f32", metric, ROWS / 2..ROWS).await;
    for seed in 0..3 {
        assert_eq!(n_codes(seed, false).await, 0, "search {seed}");
    }
    for id in ROWS..ROWS + 5 {
        write(&engine, "[128]f32", metric, id..id + 1).await;
        assert_eq!(n_codes(id, false).await, ROWS, "after row {id}");
    }
    assert_eq!(n_codes(0, true).await, 0, "an exact search");
}

#[tokio::test]
async fn coded_tail_beside_a_segment_returns_the_exact_ranking_with_and_without_an_offset() {
    let (engine, metric) = (engine_on(memory(), 1), DistanceMetric::EuclideanSquared);
    // Too few rows for clusters, so that only the tail is searched by codes.
    write(&engine, "[128]f32", metric, ROWS..ROWS + 600).await;
    tools::flush(&engine).await;
    write(&engine, "[128]f32", metric, 0..ROWS / 2).await;
    write(&engine, "[128]f32", metric, ROWS / 2..ROWS).await;
    // The queries equal rows of the tail, then rows of the segment.
    for seed in ROWS - 4..ROWS + 4 {
        for offset in [0, 4] {
            let query = |exact: bool| Query {
                offset,
                ..nearest(seed, exact, None)
            };
            let by_codes = ranking(&ask(&engine, query(false)).await);
            let exact = ranking(&ask(&engine, query(true)).await);
            assert_eq!(by_codes, exact, "query {seed}, offset {offset}");
        }
    }
    assert_eq!(work(&engine, nearest(0, false, None)).await.codes, ROWS);
}

#[tokio::test]
async fn coded_tail_of_small_writes_beside_rows_older_than_the_attribute_returns_the_exact_ranking()
{
    let (engine, metric) = (engine_on(memory(), 1), DistanceMetric::Cosine);
    let older_rows = (2 * ROWS..3 * ROWS).map(|id| json!({"id": id, "year": id}));
    tools::write(&engine, upsert_json(&older_rows.collect(), None)).await;
    // Writes overlap, so that merged chunks have deleted rows.
    for start in (0..ROWS).step_by(40) {
        write(&engine, "[128]f32", metric, start..start + 50).await;
        for seed in [start / 2, start + 45] {
            let by_codes = ask(&engine, nearest(seed, false, None)).await;
            let exact = ask(&engine, nearest(seed, true, None)).await;
            assert_eq!(ranking(&by_codes), ranking(&exact), "query {seed}");
        }
    }
    assert!(work(&engine, nearest(0, false, None)).await.codes > ROWS / 2);
}

#[tokio::test]
async fn write_encodes_its_vectors_before_the_commit_only_while_they_are_searched() {
    for is_searched in [true, false] {
        let engine = engine_on(memory(), 1);
        write(&engine, "[128]f32", DistanceMetric::Cosine, 0..ROWS).await;
        if is_searched {
            work(&engine, nearest(1, false, None)).await;
        }
        write(
            &engine,
            "[128]f32",
            DistanceMetric::Cosine,
            ROWS..ROWS + 700,
        )
        .await;
        let n_codes = work(&engine, nearest(2, false, None)).await.codes;
        assert_eq!(n_codes, if is_searched { 700 } else { 0 });
    }
}
