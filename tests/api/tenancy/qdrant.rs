//! Quotas and limits of Qdrant's API, where one request makes many calls.

use std::sync::Arc;

use elacsym::http::qdrant::router;
use elacsym_api::Service;
use serde_json::{Value, json};

use super::{OPERATOR, Reply, Server};
use crate::state_over;

/// A server whose collection `t` has 100 points, and then these quotas.
async fn collection(quotas: Value) -> Server {
    let mut server = Server::new().await;
    let mut state = state_over(server.rig.engine.clone(), &server.settings);
    state.tenancy = Arc::clone(&server.tenancy);
    server.app = server.app.nest("/qdrant", router(Service::new(state)));
    send(
        &server,
        "PUT",
        "",
        json!({"vectors": {"size": 2, "distance": "Dot"}}),
    )
    .await
    .ok();
    send(&server, "PUT", "/points", points(0..100)).await.ok();
    server.set_quotas("t", quotas).await;
    server
}

async fn send(server: &Server, method: &str, path: &str, body: Value) -> Reply {
    let path = format!("/qdrant/collections/t{path}");
    server.call(OPERATOR, method, &path, body).await
}

fn points(ids: std::ops::Range<u64>) -> Value {
    let point = |id| json!({"id": id, "vector": [id, 1], "payload": {"group": id}});
    json!({"points": Value::from_iter(ids.map(point))})
}

fn free_tier() -> Value {
    json!({"tier": "free"})
}

#[track_caller]
fn assert_exceeded(reply: &Reply, cause: &str, may_retry: bool) {
    assert!(
        reply.status == 429 && reply.text.contains(cause),
        "{} {}",
        reply.status,
        reply.text
    );
    assert_eq!(
        reply.headers.contains_key("retry-after"),
        may_retry,
        "{}",
        reply.text
    );
}

/// The requests that the last ones have taken from a full bucket of the free tier. Refills it.
async fn used_requests(server: &Server) -> u64 {
    let probe = send(server, "GET", "/exists", Value::Null).await;
    server.rig.clock.advance_ms(60_000);
    let number = |name: &str| -> u64 {
        probe.headers[name]
            .to_str()
            .expect("text")
            .parse()
            .expect("a number")
    };
    match probe.status {
        200 => 9 - number("ratelimit-remaining"),
        _ => 9 + number("retry-after-ms") / 100,
    }
}

#[tokio::test]
async fn batch_size_is_the_sum_of_the_points_that_all_operations_name() {
    let server = collection(free_tier()).await;
    let ids = Vec::from_iter(0..51);
    let slots = server.rig.keys("/wal/").await;
    for second_operation in [
        json!({"upsert": points(200..251)}),
        json!({"update_vectors": points(0..51)}),
        json!({"delete": {"points": ids}}),
        json!({"set_payload": {"points": ids, "payload": {"a": 1}}}),
        json!({"overwrite_payload": {"points": ids, "payload": {"a": 1}}}),
        json!({"delete_payload": {"points": ids, "keys": ["a"]}}),
        json!({"clear_payload": {"points": ids}}),
        json!({"delete_vectors": {"points": ids, "vector": [""]}}),
    ] {
        let batch = json!({"operations": [{"upsert": points(100..150)}, second_operation]});
        let reply = send(&server, "POST", "/points/batch", batch).await;
        assert_exceeded(&reply, "Batch size limit exceeded: 101 / 100", false);
    }
    assert_eq!(server.rig.keys("/wal/").await, slots);
    let batch =
        json!({"operations": [{"upsert": points(100..150)}, {"update_vectors": points(0..50)}]});
    send(&server, "POST", "/points/batch", batch).await.ok();
}

#[tokio::test]
async fn each_operation_of_a_batch_counts_as_a_request_and_a_refused_batch_changes_nothing() {
    let server = collection(free_tier()).await;
    let operation =
        json!({"set_payload": {"filter": {"must": {"has_id": [1]}}, "payload": {"a": 1}}});
    let batch = |n_operations| json!({"operations": vec![&operation; n_operations]});
    for n_operations in [1, 5, 30] {
        send(&server, "POST", "/points/batch", batch(n_operations))
            .await
            .ok();
        assert_eq!(used_requests(&server).await, n_operations as u64);
    }
    let slots = server.rig.keys("/wal/").await;
    let reply = send(&server, "POST", "/points/batch", batch(101)).await;
    assert_exceeded(&reply, "counts as 101 requests", false);
    assert_eq!(server.rig.keys("/wal/").await, slots);
}

#[tokio::test]
async fn each_search_of_a_batch_and_each_sixteen_stages_count_as_a_request() {
    let server = collection(free_tier()).await;
    let nearest = json!({"query": [1, 0], "limit": 1});
    let fusion = |n_stages: usize| json!({"query": {"fusion": "rrf"}, "prefetch": vec![&nearest; n_stages - 1]});
    let batch = |search: &Value, n_searches| json!({"searches": vec![search; n_searches]});
    let conditions = Vec::from_iter((0..40).map(|id| json!({"has_id": [id]})));
    for (route, body, n_requests) in [
        ("query", nearest.clone(), 1),
        ("query", fusion(16), 1),
        ("query", fusion(17), 2),
        ("query", fusion(64), 4),
        (
            "query",
            json!({"query": {"formula": {"sum": conditions}}, "prefetch": nearest}),
            3,
        ),
        ("query/batch", batch(&nearest, 100), 100),
        ("query/batch", batch(&fusion(32), 3), 6),
        ("search/batch", batch(&json!({"vector": [1, 0]}), 7), 7),
        ("recommend/batch", batch(&json!({"positive": [1]}), 7), 7),
        ("search/matrix/pairs", json!({"sample": 40}), 3),
        // One search finds the groups, and each of them is searched again for a second point.
        (
            "query/groups",
            json!({"query": [1, 0], "group_by": "group", "limit": 20, "group_size": 2}),
            2,
        ),
    ] {
        send(&server, "POST", &format!("/points/{route}"), body)
            .await
            .ok();
        assert_eq!(used_requests(&server).await, n_requests, "{route}");
    }
    let reply = send(
        &server,
        "POST",
        "/points/query/batch",
        batch(&nearest, 1_024),
    )
    .await;
    assert_exceeded(&reply, "counts as 1024 requests", false);
}

#[tokio::test]
async fn batch_has_no_limit_without_quotas() {
    let server = collection(json!({"tier": "enterprise"})).await;
    let operations = Vec::from_iter((100..220).map(|id| json!({"upsert": points(id..id + 1)})));
    let reply = send(
        &server,
        "POST",
        "/points/batch",
        json!({"operations": operations}),
    )
    .await;
    assert_eq!(reply.ok()["result"].as_array().map(Vec::len), Some(120));
}

#[tokio::test]
async fn upsert_of_thousands_of_points_with_small_nested_payloads_is_accepted() {
    let server = collection(json!({"tier": "enterprise"})).await;
    let point = |id| json!({"id": id, "vector": [0.5, 1], "payload": {"page_content": "some text", "metadata": {"source": "a.txt", "page": id}}});
    let upsert = json!({"points": Value::from_iter((0..8_000).map(point))});
    send(&server, "PUT", "/points", upsert).await.ok();
    let reply = send(&server, "POST", "/points/count", json!({})).await;
    assert_eq!(reply.ok()["result"]["count"], 8_000);
}

#[tokio::test]
async fn change_with_a_parameter_that_qdrant_lacks_is_refused() {
    let server = collection(json!({"tier": "enterprise"})).await;
    for (parameters, status, count) in [
        ("wait=true&dry_run=true", 400, 100),
        ("wait=true&ordering=weak&timeout=5", 200, 99),
    ] {
        let path = format!("/points/delete?{parameters}");
        let reply = send(&server, "POST", &path, json!({"points": [1]})).await;
        assert_eq!(reply.status, status, "{}", reply.text);
        let reply = send(&server, "POST", "/points/count", json!({})).await;
        assert_eq!(reply.ok()["result"]["count"], count);
    }
}
