//! Models under keys and quotas, and in the usage of a tenant.

use serde_json::{Value, json};

use super::{OPERATOR, Server, all_rows};
use crate::models::mock::{Fault, Provider};
use crate::models::{MODEL, nearest, start, upsert};
use crate::rig::{Rig, assert_includes, ids};

fn reranked(limits: &[u64]) -> Value {
    let listing =
        |limit| json!({"rank_by": ["id", "asc"], "limit": limit, "include_attributes": ["text"]});
    json!({"queries": Value::from_iter(limits.iter().map(listing)), "rerank_by": {"model": "ranker", "attribute": "text", "query": "secret"}})
}

async fn server() -> (Server, Provider) {
    let (rig, provider) = start().await;
    (Server::with_rig(rig, |_| {}).await, provider)
}

#[tokio::test]
async fn rows_that_a_key_cannot_see_are_neither_found_nor_sent_to_a_model() {
    let (server, provider) = server().await;
    server.write(upsert(&["top secret", "open"])).await.ok();
    provider.take_texts();
    let key = server
        .key(json!({"name": "k", "role": "read", "namespaces": "t", "filter": ["id", "Eq", 2]}))
        .await;
    let found = server.query(&key, nearest("top secret")).await.ok();
    assert_eq!(
        (ids(&found), &found["performance"]["embedding_tokens"]),
        (vec![2], &json!(2))
    );
    provider.take_texts();
    assert_eq!(
        ids(&server.query(&key, reranked(&[5])).await.ok()["results"][0]),
        [2]
    );
    assert_eq!(provider.take_texts(), ["open"]);
}

#[tokio::test]
async fn hidden_text_hides_its_vector() {
    let (server, provider) = server().await;
    server.write(upsert(&["top secret"])).await.ok();
    provider.take_texts();
    let hiding = |name: &str| json!({"name": name, "role": "read", "namespaces": "t", "hidden_attributes": [name]});
    let key = server.key(hiding("text")).await;
    assert_eq!(
        server.query(&key, all_rows()).await.ok()["rows"],
        json!([{"id": 1}])
    );
    let schema = server
        .call(&key, "GET", "/v1/namespaces/t/schema", Value::Null)
        .await;
    assert!(
        schema.status == 200 && !schema.text.contains("embed"),
        "{}",
        schema.text
    );
    let by_vector = json!({"rank_by": ["embed_text", "ANN", ["Embed", "secret", {"model": MODEL}]], "limit": 1});
    for query in [nearest("secret"), by_vector, reranked(&[1])] {
        server.query(&key, query).await.refused(400, "not found");
    }
    let key = server.key(hiding("embed_text")).await;
    server
        .query(&key, nearest("secret"))
        .await
        .refused(400, "a string with `embed`");
    assert_eq!(provider.take_requests(), [Value::Null; 0]);
}

#[tokio::test]
async fn vector_stays_hidden_with_its_text_after_the_embedding_has_ended() {
    let (server, _provider) = server().await;
    server.write(upsert(&["top secret"])).await.ok();
    let spec =
        json!({"name": "k", "role": "read", "namespaces": "t*", "hidden_attributes": ["text"]});
    let key = server.key(spec).await;
    let ended = json!({"schema": {"text": {"type": "string", "embed": null}}});
    server.write(ended.clone()).await.ok();
    let post = async |path: &str, body| server.admin("POST", path, body).await;
    post("/v2/namespaces/t2", json!({"branch_from_namespace": "t"})).await;
    post("/v2/namespaces/t3", json!({"copy_from_namespace": "t"})).await;
    // Over a namespace that has never had the embedding.
    post("/v1/namespaces/t3/backups", json!({"name": "b"})).await;
    server
        .admin("DELETE", "/v2/namespaces/t3", Value::Null)
        .await;
    post("/v2/namespaces/t3", json!({"upsert_rows": [{"id": 2}]})).await;
    post("/v1/namespaces/t3/backups/b/restore", json!({})).await;
    // Into a namespace whose branch had the embedding.
    post("/v2/namespaces/t4", json!({"upsert_rows": [{"id": 1}]})).await;
    post("/v2/namespaces/t5", json!({"branch_from_namespace": "t4"})).await;
    post("/v2/namespaces/t5", upsert(&["top secret"])).await;
    post("/v2/namespaces/t5", ended).await;
    post("/v1/namespaces/t4/merge", json!({"from": "t5"})).await;
    for name in ["t", "t2", "t3", "t4"] {
        let path = format!("/v2/namespaces/{name}/query");
        let rows = async |key| server.call(key, "POST", &path, all_rows()).await.ok();
        assert!(rows(OPERATOR).await["rows"][0]["embed_text"].is_array());
        assert_eq!(rows(&key).await["rows"], json!([{"id": 1}]), "{name}");
        let path = format!("/v1/namespaces/{name}/schema");
        let schema = server.call(&key, "GET", &path, Value::Null).await.ok();
        assert!(schema.get("embed_text").is_none(), "{name}: {schema}");
    }
}

#[tokio::test]
async fn quotas_refuse_before_a_model_is_called() {
    let (server, provider) = server().await;
    server
        .create(
            "t",
            json!({"max_dimension": 4, "max_batch_size": 2, "max_results_per_query": 3}),
        )
        .await;
    server.write(upsert(&["a"])).await.refused(429, "imension");
    server.set_quotas("t", json!({"max_dimension": 8, "max_batch_size": 2, "max_results_per_query": 3, "max_query_cost": 1})).await;
    server
        .write(upsert(&["a", "b", "c"]))
        .await
        .refused(429, "Batch size");
    server
        .query(OPERATOR, reranked(&[2, 2]))
        .await
        .refused(429, "4 / 3 results");
    assert_eq!(provider.take_requests(), [Value::Null; 0]);
    server.write(upsert(&["a", "b"])).await.ok();
    provider.take_texts();
    server.query(OPERATOR, nearest("a")).await.ok();
    assert_eq!(
        provider.take_texts(),
        ["a"],
        "the estimate of the cost needs no call"
    );
}

#[tokio::test]
async fn tokens_and_reranked_documents_are_metered_even_if_the_request_fails() {
    let provider = Provider::start().await;
    let mut models = provider.models();
    (models[0].max_batch_texts, models[0].max_concurrent) = (1, 1);
    let mut server = Server::with_rig(Rig::with(|options| options.models = models), |_| {}).await;
    server.write(upsert(&["red boat", "blue sky"])).await.ok();
    server.query(OPERATOR, nearest("boat")).await.ok();
    server.query(OPERATOR, reranked(&[5])).await.ok();
    provider.fail(Fault::Results(|_| {}));
    provider.fail(Fault::Status(500, None, Value::Null));
    server
        .write(upsert(&["paid in vain", "failed"]))
        .await
        .refused(503, MODEL);
    server
        .admin("POST", "/v2/namespaces/u", upsert(&["another"]))
        .await;
    server.tenancy.finish().await;
    let restarted = server.another().await;
    assert_includes(
        &restarted.stats("t").await,
        json!({"total_embedding_tokens": 8, "total_reranked_documents": 2}),
    );
    assert_includes(
        &restarted.stats("u").await,
        json!({"total_embedding_tokens": 1, "total_reranked_documents": 0}),
    );
}
