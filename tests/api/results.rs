//! The result cache: repeated queries are answered from memory, and nothing else changes.

use std::sync::Arc;

use elacsym_engine::store::local::LocalBucket;
use serde_json::{Value, json};

use super::branches::books;
use super::rig::{Rig, ids, includes};

async fn filled(bytes: u64) -> Rig {
    let rig = Rig::with(|options| options.result_cache_bytes = bytes);
    let rows: Vec<Value> = (1..=200)
        .map(|id| json!({"id": id, "n": id % 5, "text": "x".repeat(500)}))
        .collect();
    rig.write(json!({"upsert_rows": rows})).await;
    rig
}

async fn ask(rig: &Rig, query: Value) -> (Vec<u64>, bool) {
    let answer = rig.query(query).await;
    (ids(&answer), answer["performance"]["result_cached"] == true)
}

#[tokio::test]
async fn repeated_query_is_cached_however_it_is_spelled() {
    let rig = filled(1 << 20).await;
    assert_eq!(
        ask(&rig, json!({"filters": ["n", "Eq", 1], "limit": 2})).await,
        (vec![1, 6], false)
    );
    let respelled =
        json!({"top_k": 2, "offset": 0, "filters": "n = 1", "consistency": {"level": "eventual"}});
    assert_eq!(ask(&rig, respelled).await, (vec![1, 6], true));
    assert_eq!(
        ask(
            &rig,
            json!({"filters": ["n", "Eq", 1], "limit": 2, "disable_cache": true})
        )
        .await,
        (vec![1, 6], false)
    );
    assert_eq!(
        rig.metric("elacsym_cache_results_total{outcome=\"hit\"}"),
        1.0
    );
}

#[tokio::test]
async fn queries_that_share_a_fingerprint_do_not_share_a_result() {
    let rig = filled(1 << 20).await;
    for (function, expected) in [("Sum", 400), ("Sum", 400), ("Max", 4)] {
        assert_eq!(
            rig.query(json!({"aggregate_by": {"x": [function, "n"]}}))
                .await["aggregations"]["x"],
            expected
        );
    }
    for (share, expected) in [(0.1, 0.0), (0.9, 4.0)] {
        let found = rig
            .query(json!({"aggregate_by": {"x": ["ApproxPercentile", "n", share]}}))
            .await;
        assert_eq!(found["aggregations"]["x"].as_f64(), Some(expected));
    }
}

#[tokio::test]
async fn cached_result_is_invalidated_by_a_write_an_expiry_or_a_namespace_delete() {
    let mut rig = filled(1 << 20).await;
    let (other, query) = (rig.another(), json!({"rank_by": ["id", "asc"], "limit": 1}));
    let expect = async |first: u64| {
        assert_eq!(ask(&rig, query.clone()).await, (vec![first], false));
        assert_eq!(ask(&rig, query.clone()).await, (vec![first], true));
    };
    expect(1).await;
    other
        .write(json!({"upsert_rows": [{"id": 0, "$ttl_seconds": 1}]}))
        .await;
    expect(0).await;
    rig.clock.advance_ms(1_000);
    expect(1).await;
    other.ok("DELETE", "/v2/namespaces/t", Value::Null).await;
    other.write(json!({"upsert_rows": [{"id": 9}]})).await;
    expect(9).await;
}

#[tokio::test]
async fn result_cache_stays_within_its_memory_and_can_be_turned_off() {
    for bytes in [0, 256 << 10] {
        let rig = filled(bytes).await;
        let query = |from: u64, limit: u64| json!({"filters": ["id", "Gt", from], "limit": limit, "include_attributes": true});
        for from in 0..200 {
            rig.query(query(from, 5)).await;
        }
        assert!(rig.metric("elacsym_cache_result_bytes") <= bytes as f64);
        assert_eq!(ask(&rig, query(199, 5)).await.1, bytes > 0);
        for evicted_or_too_large in [query(0, 5), query(0, 200), query(0, 200)] {
            assert!(!ask(&rig, evicted_or_too_large).await.1);
        }
    }
}

#[tokio::test]
async fn repeated_strong_query_of_a_directory_comes_to_be_served_wholly_by_the_cache() {
    let folder = tempfile::tempdir().expect("a folder");
    let bucket = LocalBucket::open(folder.path()).await.expect("a bucket");
    let mut writer = Rig::on(Arc::new(bucket), |_| {});
    writer.write(books(0..2_000, 1)).await;
    writer.post("flush").await;
    for rank_by in [
        json!(["vector", "ANN", [7.2, 1]]),
        json!(["title", "BM25", "number7"]),
        json!(["edition", "desc"]),
    ] {
        for cache_bytes in [0, 1 << 20] {
            let rig = writer.another_with(|options| options.result_cache_bytes = cache_bytes);
            let query = json!({"rank_by": rank_by, "limit": 10, "include_attributes": ["title"]});
            let cost = rig.query(query.clone()).await["performance"].take();
            assert!(
                cost["cache_hit_ratio"].as_f64() < Some(1.0),
                "{query}: {cost}"
            );
            let expected = json!({"cache_temperature": "hot", "store_bytes": 0, "result_cached": cache_bytes > 0});
            // Loads that the first queries start may count towards later ones.
            let (mut n_queries, mut n_hot_in_a_row) = (0, 0);
            while n_hot_in_a_row < 10 {
                let cost = rig.query(query.clone()).await["performance"].take();
                assert!(
                    cost["store_gets"].as_u64() > Some(0),
                    "the log is checked: {cost}"
                );
                let is_hot = cost["cache_hit_ratio"] == 1.0 && includes(&cost, &expected);
                n_hot_in_a_row = if is_hot { n_hot_in_a_row + 1 } else { 0 };
                n_queries += 1;
                assert!(n_queries < 200, "{query}: {cost}");
            }
        }
    }
}
