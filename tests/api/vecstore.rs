//! VecStore's addresses.

use serde_json::{Value, json};

use super::rig::{Rig, assert_includes};

async fn library() -> Rig {
    let rig = Rig::new();
    let records = json!([
        {"id": "doc1", "vector": [1, 0], "metadata": {"category": "tech", "active": true, "text": "rust servers"}},
        {"id": "doc2", "vector": [0.6, 0.8], "metadata": {"category": "art", "stars": 4.5, "text": "oil paintings of servers"}},
        {"id": "doc3", "vector": [0, 1], "metadata": {"category": "tech", "by": {"name": "Ada"}, "text": "paintings"}},
    ]);
    assert_eq!(
        rig.ok("POST", "/v1/batch-upsert", json!({"records": records}))
            .await,
        json!({"inserted": 3, "updated": 0, "errors": []})
    );
    rig
}

async fn found(rig: &Rig, path: &str, query: Value) -> Vec<String> {
    let answer = rig.ok("POST", path, query).await;
    let results = answer["results"].as_array().expect("results").iter();
    results
        .map(|result| result["id"].as_str().expect("an id").to_owned())
        .collect()
}

async fn all(rig: &Rig) -> Vec<String> {
    found(rig, "/v1/query", json!({"vector": [1, 0], "limit": 9})).await
}

#[tokio::test]
async fn upsert_stores_a_record_and_refuses_a_vector_of_the_wrong_dimension() {
    let rig = library().await;
    let reply = rig
        .ok(
            "POST",
            "/v1/upsert",
            json!({"id": "doc2", "vector": [-1, 0], "metadata": {}}),
        )
        .await;
    assert_eq!(
        (reply, all(&rig).await),
        (
            json!({"success": true, "error": null}),
            ["doc1", "doc3", "doc2"].map(String::from).to_vec()
        )
    );
    rig.refused(
        "POST",
        "/v1/upsert",
        json!({"id": "x", "vector": [1]}),
        400,
        "expected [2]f32",
    )
    .await;
}

#[tokio::test]
async fn query_on_both_routes_returns_id_score_and_typed_metadata() {
    let rig = library().await;
    for path in ["/v1/query", "/query"] {
        let answer = rig
            .ok(
                "POST",
                path,
                json!({"vector": [1, 0], "limit": 3, "filter": null}),
            )
            .await;
        let results = json!([
            {"id": "doc1", "score": 1.0, "distance": 0.0, "metadata": {"active": true}},
            {"id": "doc2", "score": 0.6, "metadata": {"stars": 4.5}},
            {"id": "doc3", "score": 0.0, "metadata": {"by": {"name": "Ada"}}},
        ]);
        assert_includes(
            &answer,
            json!({"results": results, "stats": {"total_candidates": 3}}),
        );
        assert_eq!(answer["results"][0]["metadata"].get("vector"), None);
    }
}

#[tokio::test]
async fn query_takes_filter_strings_and_synonyms_of_limit() {
    let rig = library().await;
    assert_eq!(
        found(
            &rig,
            "/v1/query",
            json!({"vector": [0, 1], "k": 1, "filter": "active = true"})
        )
        .await,
        ["doc1"]
    );
    assert_eq!(
        found(
            &rig,
            "/v1/query",
            json!({"vector": [0, 1], "top_k": 9, "filter": "category = 'tech'"})
        )
        .await,
        ["doc3", "doc1"]
    );
}

#[tokio::test]
async fn batch_upsert_names_the_records_that_fail() {
    let rig = library().await;
    let reply = rig
        .ok(
            "POST",
            "/v1/batch-upsert",
            json!({"records": [{"id": "a", "vector": [1]}, {"id": "b", "vector": [1, 1]}]}),
        )
        .await;
    assert!(
        reply["inserted"] == 1
            && reply["errors"][0]
                .as_str()
                .is_some_and(|error| error.starts_with("a: ")),
        "{reply}"
    );
}

#[tokio::test]
async fn delete_on_both_routes_removes_a_record() {
    let rig = library().await;
    for path in ["/v1/delete/doc1", "/v1/vectors/doc2?namespace=default"] {
        assert_eq!(
            rig.ok("DELETE", path, Value::Null).await,
            json!({"found": true, "deleted": true})
        );
        rig.refused("DELETE", path, Value::Null, 404, "Record not found: doc")
            .await;
    }
    assert_eq!(all(&rig).await, ["doc3"]);
}

#[tokio::test]
async fn soft_deleted_record_is_counted_in_stats_and_restorable_until_compaction() {
    let rig = library().await;
    for id in ["doc1", "doc2"] {
        assert_eq!(
            rig.post(&format!("/v1/soft-delete/{id}")).await,
            json!({"found": true, "marked_deleted": true})
        );
    }
    let stats = json!({"total_vectors": 3, "active_vectors": 1, "deleted_vectors": 2, "deleted_count": 2, "dimension": 2});
    assert_includes(&rig.get("/v1/stats").await, stats);
    assert_eq!(
        rig.post("/v1/restore/doc1").await,
        json!({"found": true, "restored": true})
    );
    assert_eq!(rig.post("/v1/compact").await["removed_count"], 1);
    rig.refused(
        "POST",
        "/v1/restore/doc2",
        Value::Null,
        404,
        "Record not found: doc2",
    )
    .await;
    assert_eq!(all(&rig).await, ["doc1", "doc3"]);
}

#[tokio::test]
async fn batch_execute_reports_a_missing_record_at_its_index() {
    let rig = Rig::new();
    let operations = json!([
        {"op": "upsert", "id": "doc1", "vector": [0.1, 0.2], "metadata": {"title": "First"}},
        {"op": "upsert", "id": "doc2", "vector": [0.2, 0.3], "metadata": {}},
        {"op": "soft_delete", "id": "doc3"},
    ]);
    let error =
        json!({"index": 2, "operation": "soft_delete(doc3)", "error": "Record not found: doc3"});
    let reply = rig
        .ok(
            "POST",
            "/v1/batch-execute",
            json!({"operations": operations}),
        )
        .await;
    assert_includes(
        &reply,
        json!({"succeeded": 2, "failed": 1, "errors": [error]}),
    );
}

#[tokio::test]
async fn query_explain_returns_the_same_results_each_with_an_explanation() {
    let (rig, query) = (
        library().await,
        json!({"vector": [1, 0], "limit": 2, "filter": "category = 'tech'"}),
    );
    let explained = rig.ok("POST", "/v1/query-explain", query.clone()).await;
    assert_includes(
        &explained["results"],
        rig.ok("POST", "/v1/query", query).await["results"].take(),
    );
    let explanation = json!({"rank": 1, "raw_score": 1.0, "distance_metric": "Cosine", "filter_details": {"matched_conditions": ["category = 'tech'"]}});
    assert_includes(&explained["results"][0]["explanation"], explanation);
}

#[tokio::test]
async fn hybrid_query_with_alpha_0_or_1_equals_the_text_or_vector_query() {
    let rig = library().await;
    let query = |alpha: f64| json!({"vector": [1, 0], "text_query": "paintings", "limit": 3, "alpha": alpha});
    assert_eq!(
        found(&rig, "/v1/hybrid-query", query(1.0)).await,
        all(&rig).await
    );
    assert_eq!(
        found(&rig, "/v1/hybrid-query", query(0.0)).await,
        ["doc3", "doc2"]
    );
    assert_eq!(
        found(&rig, "/v1/hybrid-query", query(0.3)).await,
        ["doc3", "doc1", "doc2"]
    );
}

#[tokio::test]
async fn namespace_comes_from_the_body_or_the_url_and_is_empty_until_written() {
    let rig = library().await;
    rig.ok(
        "POST",
        "/v1/upsert",
        json!({"id": "a", "vector": [1, 0], "namespace": "other"}),
    )
    .await;
    rig.ok(
        "POST",
        "/v1/upsert?namespace=other",
        json!({"id": "b", "vector": [0, 1]}),
    )
    .await;
    assert_eq!(
        found(&rig, "/v1/query?namespace=other", json!({"vector": [1, 0]})).await,
        ["a", "b"]
    );
    assert_eq!(all(&rig).await.len(), 3);
    assert!(
        found(
            &rig,
            "/v1/query",
            json!({"vector": [1], "namespace": "new"})
        )
        .await
        .is_empty()
    );
    assert_eq!(rig.get("/v1/stats?namespace=new").await["total_vectors"], 0);
    rig.refused(
        "POST",
        "/v1/query",
        json!({"vector": [1], "namespace": "a/b"}),
        400,
        "namespace name",
    )
    .await;
}

#[tokio::test]
async fn hybrid_query_without_a_text_index_names_the_schema_option() {
    let rig = Rig::new();
    rig.write_to("default", json!({"upsert_rows": [{"id": "a", "vector": [1, 0], "text": "oil"}], "distance_metric": "cosine_distance"})).await;
    let query = json!({"vector": [1, 0], "text_query": "oil", "limit": 3});
    rig.refused("POST", "/v1/hybrid-query", query, 400, "full_text_search")
        .await;
}
