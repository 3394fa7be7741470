//! No model is paid for what a request cannot do, and a tenant's tokens are limited.

use std::pin::pin;

use axum::http::header;
use elacsym_engine::runtime::clock::sleep_ms;
use futures::StreamExt;
use futures::future::select;
use serde_json::{Value, json};
use tower::ServiceExt;

use super::{OPERATOR, Server, TENANTS, request_as};
use crate::models::mock::{Fault, Provider, vector_of};
use crate::models::{MODEL, nearest, start, upsert};
use crate::rig::{QUERY, Rig, WRITE, assert_includes};

const NO_TEXTS: [&str; 0] = [];
const BULK: &str = "/v1/namespaces/t/bulk?format=ndjson";
const BATCH: &str = "/v1/namespaces/t/batch";
const HOUR_MS: u64 = 3_600_000;

/// A server whose namespace `t` has the embedded documents 1 and 2.
async fn server() -> (Server, Provider) {
    let (rig, provider) = start().await;
    let server = Server::with_rig(rig, |_| {}).await;
    server.write(upsert(&["one", "two"])).await.ok();
    provider.take_texts();
    (server, provider)
}

/// The ways to add a document with a text: method, path and body.
fn additions() -> [(&'static str, &'static str, Value); 5] {
    let row = json!({"id": 3, "text": "new"});
    [
        ("POST", WRITE, json!({"upsert_rows": [row]})),
        ("POST", BULK, row.to_string().into()),
        (
            "POST",
            BATCH,
            json!({"operations": [{"op": "upsert", "id": 3, "metadata": {"text": "new"}}]}),
        ),
        (
            "PUT",
            "/v1/namespaces/t/documents/3",
            json!({"text": "new"}),
        ),
        (
            "POST",
            "/v1/upsert?namespace=t",
            json!({"id": "3", "metadata": {"text": "new"}, "vector": [1]}),
        ),
    ]
}

fn with(mut query: Value, more: Value) -> Value {
    let fields = query.as_object_mut().expect("an object");
    fields.extend(more.as_object().expect("an object").clone());
    query
}

#[tokio::test]
async fn write_that_a_quota_refuses_is_not_embedded() {
    for (quota, limit) in [
        ("max_vectors", 2),
        ("max_storage_bytes", 100),
        ("max_dimension", 4),
        ("max_tokens_per_hour", 0),
    ] {
        for is_flushed in [false, true] {
            let (server, provider) = server().await;
            server
                .write(json!({"schema": {"vector": {"type": "[1]f32", "ann": true}}}))
                .await
                .ok();
            if is_flushed {
                server
                    .admin("POST", "/v1/namespaces/t/flush", Value::Null)
                    .await;
            }
            server.set_quotas("t", json!({quota: limit})).await;
            for (method, path, body) in additions() {
                let reply = server.call(OPERATOR, method, path, body).await;
                assert_eq!(
                    (reply.status, &reply.json["details"]["quota"]),
                    (429, &json!(quota)),
                    "{path}: {}",
                    reply.text
                );
                assert_eq!(provider.take_texts(), NO_TEXTS, "{quota}: {path}");
            }
        }
    }
}

#[tokio::test]
async fn first_write_that_may_not_create_its_namespace_is_not_embedded() {
    let (server, provider) = server().await;
    let key = server.key(json!({"name": "k", "role": "write", "namespaces": "*", "quotas": {"max_namespaces": 0}})).await;
    server
        .call(&key, "POST", "/v2/namespaces/new", upsert(&["a"]))
        .await
        .refused(429, "Namespace limit");
    server.set_quotas("t", json!({"max_vectors": 1})).await;
    server.admin("DELETE", WRITE, Value::Null).await;
    server
        .write(upsert(&["a", "b"]))
        .await
        .refused(429, "Vector quota");
    server
        .admin("DELETE", &format!("{TENANTS}/t"), Value::Null)
        .await;
    server
        .call(&key, "POST", WRITE, upsert(&["a"]))
        .await
        .refused(403, "deleted by an operator");
    assert_eq!(provider.take_texts(), NO_TEXTS);
}

#[tokio::test]
async fn only_texts_that_change_a_document_are_embedded() {
    let rows = json!([{"id": 1, "text": "stored"}, {"id": 9, "text": "missing"}]);
    let by_filter = |id: u64| json!({"patch_by_filter": {"filters": ["id", "Eq", id], "patch": {"text": "stored"}}});
    let operations = json!([
        {"op": "update_metadata", "id": 9, "metadata": {"text": "missing"}},
        {"op": "upsert", "id": 8, "metadata": {"text": "invalid", "n": [1, "a"]}},
        {"op": "update_metadata", "id": 1, "metadata": {"text": "stored"}},
    ]);
    for (path, body, expected) in [
        (WRITE, json!({"patch_rows": rows}), &["stored"][..]),
        (
            WRITE,
            json!({"patch_rows": rows, "patch_condition": ["id", "Eq", 2]}),
            &[],
        ),
        (
            WRITE,
            json!({"upsert_rows": rows, "upsert_condition": ["id", "Eq", 2]}),
            &["missing"],
        ),
        (WRITE, by_filter(9), &[]),
        (WRITE, by_filter(1), &["stored"]),
        (BATCH, json!({"operations": operations}), &["stored"]),
    ] {
        let (server, provider) = server().await;
        server.admin("POST", path, body.clone()).await;
        assert_eq!(provider.take_texts(), expected, "{body}");
        assert_vectors_fit(&server).await;
    }
}

async fn assert_vectors_fit(server: &Server) {
    let rows = server.query(OPERATOR, super::all_rows()).await.ok()["rows"].take();
    for row in rows.as_array().expect("rows") {
        assert_includes(
            &row["embed_text"],
            json!(vector_of(row["text"].as_str().expect("a text"))),
        );
    }
}

#[tokio::test]
async fn document_that_appears_during_the_call_gets_the_vector_of_its_patch() {
    let (server, provider) = server().await;
    let (has_arrived, release) = provider.hold();
    let patch = server
        .write(json!({"patch_rows": [{"id": 1, "text": "stored"}, {"id": 9, "text": "late"}]}));
    let upsert = async {
        has_arrived.await.expect("a call");
        server
            .write(json!({"upsert_rows": [{"id": 9, "text": "nine"}]}))
            .await
            .ok();
        drop(release);
    };
    assert_eq!(tokio::join!(patch, upsert).0.ok()["rows_patched"], 2);
    let mut texts = provider.take_texts();
    texts.sort();
    assert_eq!(texts, ["late", "nine", "stored"], "each is paid once");
    assert_vectors_fit(&server).await;
}

#[tokio::test]
async fn query_that_is_refused_is_not_embedded() {
    let (server, provider) = server().await;
    let (query, bad_filter) = (nearest("x"), json!({"filters": ["nothing", "Eq", 1]}));
    let rerank_by = json!({"model": "ranker", "attribute": "text", "query": "x"});
    for body in [
        with(query.clone(), bad_filter.clone()),
        with(query.clone(), json!({"include_attributes": ["nothing"]})),
        with(query.clone(), json!({"since": {"seq": 99}})),
        with(
            query.clone(),
            json!({"since": {"seq": 1}, "allow_degraded": true}),
        ),
        with(
            with(query.clone(), bad_filter.clone()),
            json!({"since": {"seq": 1}}),
        ),
        with(
            with(query.clone(), bad_filter.clone()),
            json!({"include_attributes": ["text"], "rerank_by": rerank_by}),
        ),
        with(
            json!({"search": {"query": "x", "semantic": 0.5}, "limit": 1}),
            bad_filter.clone(),
        ),
        json!({"queries": [query, with(json!({"rank_by": ["id", "asc"], "limit": 1}), bad_filter)]}),
    ] {
        let reply = server.query(OPERATOR, body.clone()).await;
        assert!(matches!(reply.status, 400 | 410), "{body}: {}", reply.text);
        assert_eq!(provider.take_texts(), NO_TEXTS, "{body}");
    }
}

#[tokio::test]
async fn followed_feed_embeds_its_text_once() {
    let (server, provider) = server().await;
    let distance = json!(["text", "VectorDist", ["Embed", "x"]]);
    let query = json!({"since": {"seq": 0}, "follow": true, "compute_attributes": {"d": distance}});
    let mut sent = request_as(OPERATOR, "POST", QUERY, query);
    sent.headers_mut().insert(
        header::ACCEPT,
        "text/event-stream".parse().expect("a header"),
    );
    let response = server.app.clone().oneshot(sent).await.expect("infallible");
    let mut chunks = response.into_body().into_data_stream();
    for id in [77, 88] {
        server
            .write(json!({"upsert_rows": [{"id": id, "text": "t", "embed_text": vector_of("t")}]}))
            .await
            .ok();
        server.rig.clock.advance_ms(1_000);
        let row = format!("\"id\":{id}");
        while !String::from_utf8_lossy(
            &chunks.next().await.expect("an open feed").expect("a chunk"),
        )
        .contains(&row)
        {}
    }
    assert_eq!(provider.take_texts(), ["x"]);
}

#[tokio::test]
async fn cancelled_write_sends_no_further_call_and_keeps_only_the_tokens_in_flight() {
    let provider = Provider::start().await;
    let mut models = provider.models();
    (models[0].max_batch_texts, models[0].max_concurrent) = (1, 1);
    let server = Server::with_rig(Rig::with(|options| options.models = models), |_| {}).await;
    server.create("t", json!({"max_tokens_per_hour": 3})).await;
    let (has_arrived, release) = provider.hold();
    drop(
        select(
            Box::pin(server.write(upsert(&["a", "b", "c"]))),
            has_arrived,
        )
        .await,
    );
    drop(release);
    server.write(upsert(&["d", "e"])).await.ok();
    assert_eq!(provider.take_texts(), ["a", "d", "e"]);
    server
        .query(OPERATOR, nearest("f"))
        .await
        .refused(429, "Token quota");
}

#[tokio::test]
async fn tokens_are_counted_as_the_provider_reports_them_and_come_back_with_time() {
    let (server, provider) = server().await;
    let quotas = server
        .set_quotas("t", json!({"max_tokens_per_hour": 10}))
        .await;
    assert_eq!(quotas["quotas"]["max_tokens_per_hour"], 10);
    provider.fail(Fault::Status(500, None, Value::Null));
    server
        .query(OPERATOR, nearest("a call that fails is free"))
        .await
        .refused(503, MODEL);
    // Estimated at five tokens, and reported as ten.
    server
        .query(OPERATOR, nearest("a b c d e f g h i j"))
        .await
        .ok();
    provider.take_texts();
    let listing = json!({"rank_by": ["id", "asc"], "limit": 1, "include_attributes": ["text"]});
    let reranked = with(
        listing.clone(),
        json!({"rerank_by": {"model": "ranker", "attribute": "text", "query": "x"}}),
    );
    for (path, body, wait_seconds) in [
        (QUERY, nearest("x"), "360"),
        (QUERY, reranked, "720"),
        (WRITE, upsert(&["x"]), "360"),
    ] {
        let reply = server
            .call(OPERATOR, "POST", path, body)
            .await
            .refused(429, "10 tokens an hour");
        assert_eq!(reply.headers["retry-after"], wait_seconds);
    }
    server.query(OPERATOR, listing).await.ok();
    server.write(upsert(&["one", "two"])).await.ok();
    assert_eq!(provider.take_texts(), NO_TEXTS);
    server
        .admin("POST", "/v2/namespaces/other", upsert(&["x"]))
        .await;
    server.rig.clock.advance_ms(HOUR_MS / 10);
    server.query(OPERATOR, nearest("x")).await.ok();
    server
        .query(OPERATOR, nearest("x"))
        .await
        .refused(429, "Token quota");
    server
        .set_quotas("t", json!({"max_tokens_per_hour": null}))
        .await;
    server.query(OPERATOR, nearest("x")).await.ok();
}

#[tokio::test]
async fn write_above_the_whole_token_quota_is_refused_and_a_load_goes_on_each_hour() {
    let (server, provider) = server().await;
    server
        .set_quotas("t", json!({"max_tokens_per_hour": 10}))
        .await;
    let rows = Vec::from_iter((10..26).map(|id| json!({"id": id, "text": format!("t{id}")})));
    let reply = server
        .write(json!({"upsert_rows": rows}))
        .await
        .refused(429, "send fewer texts");
    assert!(!reply.headers.contains_key("retry-after"));
    let file = Value::from(String::from_iter(rows.iter().map(|row| format!("{row}\n"))));
    let reply = server
        .call(OPERATOR, "POST", BULK, file.clone())
        .await
        .refused(429, "tokens an hour");
    assert_eq!(reply.json["details"]["rows_upserted"], "8");
    server.rig.clock.advance_ms(HOUR_MS);
    server.admin("POST", BULK, file).await;
    assert_eq!(provider.take_texts().len(), 16);
}

#[tokio::test]
async fn write_for_two_models_is_admitted_for_both_or_neither() {
    let (server, provider) = server().await;
    server
        .write(json!({"schema": {"title": {"type": "string", "embed": "cohere/small"}}}))
        .await
        .ok();
    server
        .set_quotas("t", json!({"max_tokens_per_hour": 2}))
        .await;
    server.query(OPERATOR, nearest("x")).await.ok();
    let both = json!({"upsert_rows": [{"id": 3, "text": "a", "title": "b"}]});
    server.write(both).await.refused(429, "Token quota");
    assert_eq!(provider.take_texts(), ["x"]);
}

#[tokio::test]
async fn backfill_waits_for_its_tokens() {
    let (server, provider) = server().await;
    server
        .set_quotas("t", json!({"max_tokens_per_hour": 2}))
        .await;
    server.query(OPERATOR, nearest("a b")).await.ok();
    // Just short of the two tokens, so that the backfill's wait is short too.
    server.rig.clock.advance_ms(HOUR_MS - 1);
    provider.take_texts();
    let path = "/v1/namespaces/t/embeddings";
    server
        .admin(
            "PUT",
            &format!("{path}/second"),
            json!({"source": "text", "model": MODEL}),
        )
        .await;
    let status = async || server.admin("GET", path, Value::Null).await["embeddings"][1].take();
    let steps = async {
        sleep_ms(300).await;
        assert_includes(
            &status().await,
            json!({"backfill": "running", "remaining_rows": 2}),
        );
        assert_eq!(provider.take_texts(), NO_TEXTS);
        server.rig.clock.advance_ms(1);
        while status().await["backfill"] == "running" {
            sleep_ms(20).await;
            // The backfill may time its wait by this clock.
            server.rig.clock.advance_ms(20);
        }
    };
    select(pin!(server.rig.engine.jobs().run_models()), pin!(steps)).await;
    assert_eq!(provider.take_texts(), ["one", "two"]);
    server
        .query(OPERATOR, nearest("x"))
        .await
        .refused(429, "Token quota");
}

#[tokio::test]
async fn servers_divide_a_token_quota() {
    let (rig, _provider) = start().await;
    let mut first = Server::with_rig(rig, |settings| settings.quota.servers = Some(2)).await;
    first.create("t", json!({"max_tokens_per_hour": 4})).await;
    let second = first.another().await;
    for (server, texts) in [(&first, ["a", "b"]), (&second, ["c", "d"])] {
        server.write(upsert(&texts)).await.ok();
        server
            .query(OPERATOR, nearest("x"))
            .await
            .refused(429, "4 tokens an hour");
    }
}
