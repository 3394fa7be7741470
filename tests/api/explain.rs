//! Explanations of result rows.

use serde_json::{Value, json};

use super::rig::{Rig, assert_includes, ids};
use super::text::Rng;

#[tokio::test]
async fn explanation_reports_score_metric_filter_conditions_and_a_summary() {
    let mut rig = Rig::new();
    let rows = json!([
        {"id": 1, "vector": [1, 0], "category": "tech", "year": 2019, "open": true},
        {"id": 2, "vector": [0.6, 0.8], "category": "tech", "year": 2024, "open": false},
        {"id": 3, "vector": [1, 0.1], "category": "art", "year": 2024, "open": true},
    ]);
    rig.write(json!({"upsert_rows": rows, "distance_metric": "cosine_distance"}))
        .await;
    let filter = "category = 'tech' AND (year < 2020 OR open = false)";
    rig.in_every_place(async |rig| {
        let found = rig.query(json!({"rank_by": ["vector", "ANN", [1, 0]], "filters": filter, "limit": 5, "explain": true})).await;
        let second = json!([{
            "query": 0, "rank": 2, "dist": 0.4, "raw_score": 0.6, "distance_metric": "Cosine", "filtered_out": 1, "filter_passed": true,
            "filter_details": {
                "filter_expr": filter, "passed": true,
                "matched_conditions": ["category = 'tech'", "open = false"], "failed_conditions": ["year < 2020"],
            },
            "graph_stats": {"distance_calculations": 2, "nodes_visited": 0},
            "explanation_text": "Ranked #2 with score 0.6000 (Cosine), passed the filter, 2 candidates evaluated.",
        }]);
        assert_includes(&found["rows"][1]["$explain"], second);
        assert_eq!(found["rows"][0]["$explain"][0]["filter_details"]["failed_conditions"], json!(["open = false"]));
        let sorted = rig.query(json!({"rank_by": ["year", "asc"], "limit": 1, "explain": true})).await;
        let first = json!({"raw_score": null, "filter_details": null, "explanation_text": "Ranked #1 in sort order, no filter applied, 3 candidates evaluated."});
        assert_includes(&sorted["rows"][0]["$explain"][0], first);
    })
    .await;
}

#[tokio::test]
async fn explanation_changes_no_result_and_counts_clusters_and_codes_of_an_index() {
    let (rig, mut rng) = (Rig::new(), Rng(1));
    let mut vector = |id: u64| {
        Vec::from_iter((0..64).map(|dim| (id % 16 * 7 + dim * (id % 16)) % 23 * 10 + rng.below(9)))
    };
    for batch in 0..2 {
        let rows: Vec<Value> = (batch * 2_000..(batch + 1) * 2_000)
            .map(|id| json!({"id": id, "vector": vector(id)}))
            .collect();
        rig.write(json!({"upsert_rows": rows, "distance_metric": "euclidean_squared"}))
            .await;
    }
    rig.post("flush").await;
    let query = vector(3);
    let ask = async |explain: bool| {
        rig.query(json!({"rank_by": ["vector", "ANN", query], "limit": 5, "explain": explain}))
            .await
    };
    let (plain, explained) = (ask(false).await, ask(true).await);
    assert_eq!(ids(&plain), ids(&explained));
    assert_includes(&explained["rows"], plain["rows"].clone());
    let stat = |name: &str| {
        explained["rows"][0]["$explain"][0]["graph_stats"][name]
            .as_u64()
            .expect(name)
    };
    assert!(
        stat("clusters_probed") >= 1
            && (250..4_000).contains(&stat("codes_scanned"))
            && stat("vectors_compared") >= 5
    );
    assert_eq!(
        stat("nodes_visited"),
        stat("clusters_probed") + stat("codes_scanned")
    );
    assert_eq!(
        stat("distance_calculations"),
        stat("codes_scanned") + stat("vectors_compared")
    );
}
