//! Damaged index files that snapshots and branches share.

use elacsym_engine::engine::fsck;
use elacsym_engine::store::Bucket;
use serde_json::{Value, json};

use crate::branches::{books, compact, fill};
use crate::rig::{QUERY, Rig, assert_includes, forgetful};

#[derive(Debug, Clone, Copy)]
enum Damage {
    FirstByte,
    Footer,
    Loss,
}

const DAMAGES: [Damage; 3] = [Damage::FirstByte, Damage::Footer, Damage::Loss];

/// Damages every index file, and starts a cold server.
async fn damage_indexes(rig: &mut Rig, damage: Damage) {
    for key in rig.keys(".idx").await {
        let found = rig.store.get(&key).await.expect("a get").into_bytes();
        let mut bytes = found.expect("listed").to_vec();
        let last = bytes.len() - 1;
        match damage {
            Damage::FirstByte => bytes[0] ^= 1,
            Damage::Footer => bytes[last] ^= 1,
            Damage::Loss => {
                rig.store.delete(&key).await.expect("a delete");
                continue;
            }
        }
        rig.store.put(&key, bytes.into()).await.expect("a put");
    }
    rig.restart().await;
}

/// Runs `fsck --repair`, and returns whether it leaves the store clean.
async fn repair(rig: &mut Rig) -> bool {
    let checked = fsck::check_and_repair(&rig.engine, None, false, &mut |_| {}, &mut |_| {}).await;
    let report = checked.expect("the store answers");
    rig.restart().await;
    // The rig starts its engine without the check that creates `STORE`.
    (report.damaged, report.missing) == (0, 1)
}

#[tokio::test]
async fn snapshot_with_corrupt_indexes_gives_the_same_results_and_can_be_restored() {
    for damage in DAMAGES {
        let mut rig = Rig::with(forgetful);
        fill(&rig).await;
        rig.ok("POST", "snapshots", json!({"name": "s"})).await;
        let (documents, point) = (rig.documents("t").await, json!({"snapshot": "s"}));
        let queries = [
            json!({"rank_by": ["id", "asc"], "limit": 99, "include_attributes": true, "as_of": point}),
            json!({"rank_by": ["id", "asc"], "limit": 9, "filters": ["id", "In", [0, 31, 56]], "as_of": point}),
            json!({"rank_by": ["title", "BM25", "number40"], "limit": 1, "as_of": point}),
            json!({"rank_by": ["vector", "ANN", [40.2, 1]], "limit": 3, "filters": ["edition", "Eq", 2], "as_of": point}),
            json!({"since": point, "include_attributes": true}),
        ];
        rig.write(books(0..2, 9)).await;
        let mut expected = Vec::new();
        for query in &queries {
            expected.push(rig.query(query.clone()).await["rows"].take());
        }
        damage_indexes(&mut rig, damage).await;
        assert!(repair(&mut rig).await, "{damage:?}");
        for is_merged in [false, true] {
            if is_merged {
                compact(&rig, "t").await;
            }
            for (query, expected) in queries.iter().zip(&expected) {
                rig.restart().await;
                let found = rig.query(query.clone()).await;
                assert_eq!(found["rows"], *expected, "{damage:?} {query}");
            }
        }
        rig.post("snapshots/s/restore").await;
        assert!(repair(&mut rig).await, "{damage:?}");
        assert_eq!(rig.documents("t").await, documents);
    }
}

#[tokio::test]
async fn branches_that_share_damaged_indexes_are_repaired_and_merge() {
    for damage in DAMAGES {
        let mut rig = Rig::with(forgetful);
        fill(&rig).await;
        for (branch, source) in [("child", "t"), ("grandchild", "child")] {
            rig.write_to(branch, json!({"branch_from_namespace": source}))
                .await;
        }
        rig.write_to("grandchild", books(38..42, 9)).await;
        let expected = rig.documents("grandchild").await;
        damage_indexes(&mut rig, damage).await;
        assert!(repair(&mut rig).await, "{damage:?}");
        for (branch, source) in [("grandchild", "child"), ("child", "t")] {
            rig.restart().await;
            let path = format!("/v1/namespaces/{source}/merge");
            let merged = rig.ok("POST", &path, json!({"from": branch})).await;
            assert_includes(&merged, json!({"rows_upserted": 4}));
        }
        assert_eq!(rig.documents("t").await, expected);
    }
}

#[tokio::test]
async fn snapshot_with_corrupt_data_and_index_fails_repair_and_queries() {
    let mut rig = Rig::with(forgetful);
    fill(&rig).await;
    rig.ok("POST", "snapshots", json!({"name": "s"})).await;
    let key = rig.keys(".parquet").await.remove(0);
    compact(&rig, "t").await;
    for key in [key.replace(".parquet", ".idx"), key] {
        rig.store.put(&key, "damaged".into()).await.expect("a put");
    }
    assert!(!repair(&mut rig).await);
    let query = json!({"rank_by": ["id", "asc"], "limit": 99, "as_of": {"snapshot": "s"}});
    let (status, answer) = rig.call("POST", QUERY, query).await;
    assert_eq!(
        (status, &answer["type"]),
        (500, &Value::from("data_corrupt"))
    );
}
