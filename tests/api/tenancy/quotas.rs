//! Quotas, on every way in and under clients that race on two servers.

use axum::body::Body;
use futures::StreamExt;
use futures::future::join_all;
use serde_json::{Value, json};

use super::{OPERATOR, Reply, Server, all_rows, request_as, upsert};
use crate::rig::WRITE;
use crate::streams::{connect, converse, serving};

/// Each way to write `count` new documents with vectors of `dims` dimensions to `t`.
pub(super) fn ways_in(count: u64, dims: usize) -> Vec<(&'static str, String, Value)> {
    let rows: Vec<Value> = (100..100 + count)
        .map(|id| json!({"id": id, "vector": vec![1; dims]}))
        .collect();
    let operations: Value = rows
        .iter()
        .map(|row| json!({"op": "upsert", "id": row["id"], "vector": row["vector"]}))
        .collect();
    let columns = json!({"id": Vec::from_iter(100..100 + count), "vector": vec![vec![1; dims]; count as usize]});
    let mut ways = vec![
        (
            "POST",
            WRITE.to_owned(),
            json!({"upsert_rows": rows, "distance_metric": "cosine_distance"}),
        ),
        (
            "POST",
            WRITE.to_owned(),
            json!({"upsert_columns": columns, "distance_metric": "cosine_distance"}),
        ),
        (
            "POST",
            "/v1/namespaces/t/batch".to_owned(),
            json!({"operations": operations}),
        ),
        (
            "POST",
            "/v1/namespaces/t/bulk?format=ndjson&on_error=skip".to_owned(),
            rows.iter()
                .map(|row| format!("{row}\n"))
                .collect::<String>()
                .into(),
        ),
        (
            "POST",
            "/v1/batch-upsert?namespace=t".to_owned(),
            json!({"records": rows}),
        ),
        (
            "POST",
            "/v1/batch-execute?namespace=t".to_owned(),
            json!({"operations": operations}),
        ),
    ];
    if count == 1 {
        ways.push(("POST", "/v1/upsert?namespace=t".to_owned(), rows[0].clone()));
        ways.push((
            "PUT",
            "/v1/namespaces/t/documents/100".to_owned(),
            json!({"vector": rows[0]["vector"]}),
        ));
    }
    ways
}

#[track_caller]
fn assert_exceeds(reply: Reply, quota: &str, sentence: &str) {
    let reply = reply.refused(429, sentence);
    assert_eq!(
        (&reply.json["type"], &reply.json["details"]["quota"]),
        (&json!("quota_exceeded"), &json!(quota))
    );
    assert_eq!(reply.headers["x-should-retry"], "false");
}

#[tokio::test]
async fn every_write_route_obeys_the_size_dimension_and_batch_quotas() {
    for (quota, most, (count, dims), sentence) in [
        (
            "max_vectors",
            2,
            (1, 2),
            "Vector quota exceeded: 2 / 2 vectors",
        ),
        (
            "max_vectors",
            4,
            (3, 2),
            "Vector quota exceeded: 2 / 4 vectors, and the write adds 3",
        ),
        ("max_storage_bytes", 100, (1, 40), " / 100 bytes"),
        (
            "max_dimension",
            3,
            (1, 4),
            "Dimension limit exceeded: 4 / 3",
        ),
        (
            "max_batch_size",
            2,
            (3, 2),
            "Batch size limit exceeded: 3 / 2",
        ),
    ] {
        for (method, path, body) in ways_in(count, dims) {
            let server = Server::new().await;
            server.create("t", json!({quota: most})).await;
            server.write(upsert([1, 2])).await.ok();
            // The server, not the client, chooses the batches of a bulk load.
            if quota == "max_batch_size" && path.contains("/bulk") {
                server.call(OPERATOR, method, &path, body).await.ok();
                continue;
            }
            assert_exceeds(
                server.call(OPERATOR, method, &path, body.clone()).await,
                quota,
                sentence,
            );
            assert_eq!(server.stats("t").await["vector_count"], 2, "{path}");
            server.set_quotas("t", json!({quota: null})).await;
            server.call(OPERATOR, method, &path, body).await.ok();
            assert_eq!(server.stats("t").await["vector_count"], 2 + count, "{path}");
        }
    }
}

#[tokio::test]
async fn namespace_at_its_quota_accepts_writes_that_do_not_grow_it() {
    for steps in [&[][..], &["flush"], &["flush", "compact"]] {
        let server = Server::new().await;
        server.create("t", json!({"max_vectors": 4})).await;
        for ids in [[1, 2], [3, 4]] {
            server.write(upsert(ids)).await.ok();
            for step in steps {
                server
                    .admin("POST", &format!("/v1/namespaces/t/{step}"), Value::Null)
                    .await;
            }
        }
        for (body, fits) in [
            (upsert([1]), true),
            (upsert([2, 5]), false),
            (
                json!({"patch_rows": [{"id": 2, "n": 0}, {"id": 9, "n": 0}]}),
                true,
            ),
            (json!({"upsert_rows": [{"id": 5}], "deletes": [9]}), false),
            (json!({"upsert_rows": [{"id": 5}], "deletes": [3]}), true),
            (upsert([3]), false),
            (
                json!({"patch_by_filter": {"filters": ["id", "Eq", 4], "patch": {"n": 7}}}),
                true,
            ),
            (
                json!({"upsert_rows": [{"id": 6}], "delete_by_filter": ["n", "Eq", 7]}),
                true,
            ),
        ] {
            assert_eq!(
                server.write(body.clone()).await.status,
                if fits { 200 } else { 429 },
                "{steps:?} {body}"
            );
        }
        // A namespace above lowered quotas can still shrink. Soft-deleted documents count until they are purged.
        server
            .set_quotas("t", json!({"max_vectors": 3, "max_storage_bytes": 1}))
            .await;
        server
            .admin(
                "POST",
                "/v1/namespaces/t/documents/1/soft-delete",
                Value::Null,
            )
            .await;
        server.write(json!({"deletes": [2]})).await.ok();
        server
            .set_quotas("t", json!({"max_storage_bytes": null}))
            .await;
        server
            .write(upsert([7]))
            .await
            .refused(429, "3 / 3 vectors");
        server
            .admin(
                "POST",
                "/v1/namespaces/t/compact?purge_soft_deleted=true",
                Value::Null,
            )
            .await;
        server.write(upsert([7])).await.ok();
    }
}

/// After a query, a commit starts the lookup of the rows that it replaced, which the next write's quota check needs too.
#[tokio::test]
async fn queried_namespace_at_its_quota_counts_each_replaced_or_deleted_row_once() {
    let server = Server::new().await;
    server.create("t", json!({"max_vectors": 20})).await;
    server.write(upsert(0..20)).await.ok();
    server
        .admin("POST", "/v1/namespaces/t/flush", Value::Null)
        .await;
    for id in 0..10 {
        server.query(OPERATOR, all_rows()).await.ok();
        server.write(upsert([id])).await.ok();
        server
            .write(upsert([100 + id]))
            .await
            .refused(429, "20 / 20 vectors");
        server.query(OPERATOR, all_rows()).await.ok();
        server.write(json!({"deletes": [10 + id]})).await.ok();
        server
            .write(upsert([100 + id, 200]))
            .await
            .refused(429, "19 / 20 vectors");
        server.write(upsert([100 + id])).await.ok();
    }
    assert_eq!(server.stats("t").await["vector_count"], 20);
}

#[tokio::test]
async fn branches_copies_restores_merges_and_undos_obey_the_quota_of_their_target() {
    let server = Server::new().await;
    server.write(upsert(1..4)).await.ok();
    server
        .admin("POST", "/v1/namespaces/t/snapshots", json!({"name": "s"}))
        .await;
    server
        .admin(
            "POST",
            "/v2/namespaces/draft",
            json!({"branch_from_namespace": "t"}),
        )
        .await;
    server
        .admin("POST", "/v2/namespaces/draft", upsert([4]))
        .await;
    let deleted = server.write(json!({"deletes": [1]})).await.ok()["seq"]
        .as_u64()
        .expect("a position");
    server.set_quotas("t", json!({"max_vectors": 2})).await;
    // The quotas of a name outlive a deletion by its users.
    server.create("small", json!({"max_vectors": 1})).await;
    server
        .admin("DELETE", "/v2/namespaces/small", Value::Null)
        .await;
    for (path, body) in [
        ("/v2/namespaces/small", upsert([1, 2])),
        (
            "/v2/namespaces/small",
            json!({"branch_from_namespace": "t"}),
        ),
        ("/v2/namespaces/small", json!({"copy_from_namespace": "t"})),
        (
            "/v1/namespaces/t/snapshots/s/restore",
            json!({"target": "small"}),
        ),
        ("/v1/namespaces/t/snapshots/s/restore", json!({})),
        ("/v1/namespaces/t/merge", json!({"from": "draft"})),
        (
            "/v1/namespaces/t/undo",
            json!({"since": {"seq": deleted - 1}}),
        ),
    ] {
        assert_exceeds(
            server.call(OPERATOR, "POST", path, body).await,
            "max_vectors",
            "Vector quota exceeded",
        );
    }
    server
        .call(OPERATOR, "GET", "/v1/namespaces/small/schema", Value::Null)
        .await
        .refused(404, "small");
    assert_eq!(server.stats("t").await["vector_count"], 2);
}

#[tokio::test]
async fn queries_obey_the_quotas_of_results_and_cost_on_every_route() {
    let server = Server::new().await;
    server
        .create("t", json!({"max_results_per_query": 2}))
        .await;
    let (_, path, body) = ways_in(3, 2).swap_remove(0);
    server.admin("POST", &path, body).await;
    let rows = |limit: u64| json!({"rank_by": ["vector", "ANN", [1, 1]], "limit": limit});
    for body in [
        rows(3),
        json!({"queries": [rows(1), rows(3)]}),
        json!({"queries": [rows(2), rows(2)], "rerank_by": ["RRF"], "limit": 3}),
        json!({"aggregate_by": {"all": ["Count"]}, "group_by": ["n"], "limit": 3}),
        json!({"since": {"seq": 1}, "limit": 3}),
        json!({"limit": 1, "rank_by": ["id", "asc"], "facets": [{"attribute": "n", "limit": 3}]}),
        json!({"queries": [rows(1), {"aggregate_by": {"all": ["Count"]}, "facets": [{"attribute": "n", "limit": 3}]}]}),
    ] {
        assert_exceeds(
            server.query(OPERATOR, body).await,
            "max_results_per_query",
            "Result limit exceeded: 3 / 2",
        );
    }
    server
        .call(
            OPERATOR,
            "POST",
            "/v1/query?namespace=t",
            json!({"vector": [1, 1], "limit": 3}),
        )
        .await
        .refused(429, "3 / 2");
    server
        .call(
            OPERATOR,
            "POST",
            "/v1/namespaces/t/_debug/recall",
            json!({"top_k": 3}),
        )
        .await
        .refused(429, "3 / 2");
    let recall = "/v1/namespaces/t/_debug/recall";
    let searches = |with_truth| json!({"num": 3, "top_k": 1, "include_ground_truth": with_truth});
    server
        .call(OPERATOR, "POST", recall, searches(true))
        .await
        .refused(429, "3 / 2");
    server.admin("POST", recall, searches(false)).await;
    for n in 0..3 {
        server
            .write(json!({"patch_rows": [{"id": 100, "n": n}]}))
            .await
            .ok();
    }
    let history = "/v1/namespaces/t/documents/100/history";
    server
        .call(OPERATOR, "GET", &format!("{history}?limit=3"), Value::Null)
        .await
        .refused(429, "3 / 2");
    let versions = server.admin("GET", history, Value::Null).await;
    assert_eq!(versions["versions"].as_array().map(Vec::len), Some(2));
    assert_eq!(
        server.admin("GET", "/v1/namespaces/t", Value::Null).await["ids"],
        json!([100, 101])
    );
    server
        .set_quotas(
            "t",
            json!({"max_results_per_query": null, "max_query_cost": 0.5}),
        )
        .await;
    server.query(OPERATOR, rows(20)).await.ok();
    let filtered =
        json!({"rank_by": ["vector", "ANN", [1, 1]], "limit": 20, "filters": ["id", "Gt", 100]});
    assert_exceeds(
        server.query(OPERATOR, filtered).await,
        "max_query_cost",
        "Query cost limit exceeded: 0.506 / 0.5",
    );
}

#[tokio::test]
async fn rate_limit_sets_retry_headers_and_counts_each_websocket_message() {
    let server = Server::new().await;
    server.create("t", json!({"tier": "free"})).await;
    for remaining in (0..10).rev() {
        let headers = server.query(OPERATOR, all_rows()).await.headers;
        assert_eq!(
            ["limit", "remaining", "reset"]
                .map(|name| headers[format!("ratelimit-{name}")].clone()),
            [10, remaining, 1].map(Into::into) as [axum::http::HeaderValue; 3]
        );
    }
    for (method, path, body) in ways_in(1, 2) {
        let reply = server
            .call(OPERATOR, method, &path, body)
            .await
            .refused(429, "Rate limit exceeded: 10 requests/second");
        assert_eq!(
            ["retry-after", "retry-after-ms", "ratelimit-remaining"]
                .map(|name| &reply.headers[name]),
            ["1", "100", "0"]
        );
        assert!(!reply.headers.contains_key("x-should-retry"));
    }
    server
        .admin("POST", "/v2/namespaces/other", upsert([1]))
        .await;
    server.rig.clock.advance_ms(200);
    serving(server.app.clone(), async |address| {
        let mut socket = connect(
            &address,
            "/v1/namespaces/t/query/stream",
            &[("authorization", "Bearer secret")],
        )
        .await
        .expect("a socket");
        assert_eq!(converse(&mut socket, all_rows()).await.1["complete"], true);
        assert_eq!(
            converse(&mut socket, all_rows()).await.1["type"],
            "rate_limited"
        );
    })
    .await;
}

/// Two servers that know the quotas of `t`, and each other.
async fn pair(quotas: Value) -> [Server; 2] {
    let mut first = Server::new().await;
    first.create("t", quotas).await;
    let second = first.another().await;
    for server in [&first, &second, &first] {
        server
            .tenancy
            .count_servers()
            .await
            .expect("the store answers");
    }
    [first, second]
}

#[tokio::test]
async fn concurrent_writers_on_two_servers_never_exceed_the_vector_or_storage_quota() {
    for (quota, most, field) in [
        ("max_vectors", 500, "vector_count"),
        ("max_storage_bytes", 8_000, "storage_bytes"),
    ] {
        let servers = pair(json!({quota: most})).await;
        let client = async |number: u64| {
            let (server, mut acknowledged) = (&servers[number as usize % 2], 0);
            for round in 0..40 {
                let first = 1_000 * number + 10 * round;
                match server.write(upsert(first..=first + number)).await {
                    reply if reply.status == 200 => acknowledged += number + 1,
                    reply => drop(reply.refused(429, "quota exceeded")),
                }
                if (number, round % 5) == (0, 2) {
                    server
                        .call(OPERATOR, "POST", "/v1/namespaces/t/flush", Value::Null)
                        .await;
                }
            }
            acknowledged
        };
        let acknowledged: u64 = join_all((0..8).map(client)).await.into_iter().sum();
        let stats = servers[1].stats("t").await;
        assert_eq!(
            (&stats[field], &stats["vector_count"]),
            (&json!(most), &json!(acknowledged)),
            "{stats}"
        );
    }
}

#[tokio::test]
async fn rate_limit_is_shared_across_servers_with_one_second_of_burst() {
    let servers = pair(json!({"max_requests_per_second": 20})).await;
    let flood = async |servers: &[Server], seconds: u64| {
        let mut passed = 0;
        for _ in 0..50 * seconds {
            servers[0].rig.clock.advance_ms(20);
            let replies = join_all(
                (0..8).map(|client| servers[client % servers.len()].query(OPERATOR, all_rows())),
            )
            .await;
            passed += replies.iter().filter(|reply| reply.status == 200).count();
        }
        passed
    };
    // The first 20 ms pass before any request.
    assert_eq!(flood(&servers, 5).await, 20 * 6 - 2);
    servers[1].tenancy.finish().await;
    servers[0]
        .tenancy
        .count_servers()
        .await
        .expect("the store answers");
    assert_eq!(
        flood(&servers[..1], 5).await,
        20 * 6 - 1,
        "a server that is alone takes the whole rate"
    );
}

#[tokio::test]
async fn concurrent_query_quota_is_shared_between_two_servers() {
    let servers = pair(json!({"max_concurrent_queries": 4})).await;
    let mut feeds = Vec::new();
    for server in &servers {
        feeds.extend([server.follow(OPERATOR).await, server.follow(OPERATOR).await]);
        let reply = server
            .query(OPERATOR, all_rows())
            .await
            .refused(429, "Concurrent query limit exceeded: 4 / 4");
        assert_eq!(reply.headers["retry-after"], "1");
    }
    assert!(feeds.pop().expect("a feed").next().await.is_some());
    servers[1].query(OPERATOR, all_rows()).await.ok();
    servers[0].write(upsert([1])).await.ok();
}

#[tokio::test]
async fn default_tier_limits_namespaces_without_quotas_of_their_own() {
    let server = Server::with(|settings| {
        settings.quota.default_tier = elacsym_engine::types::quota::Tier::Free
    })
    .await;
    server.write(upsert(0..101)).await.refused(429, "101 / 100");
    server.write(upsert(0..100)).await.ok();
    assert_eq!(
        server.set_quotas("t", json!({"max_batch_size": 200})).await["quotas"]["max_vectors"],
        10_000
    );
    server.write(upsert(0..101)).await.ok();
}

#[tokio::test(start_paused = true)]
async fn followed_change_feed_obeys_quotas_set_after_it_started() {
    for (quotas, cause) in [
        (json!({"max_results_per_query": 2}), "Result limit exceeded"),
        (json!({"max_query_cost": 0}), "Query cost limit exceeded"),
        (
            json!({"max_concurrent_queries": 1}),
            "Concurrent query limit exceeded",
        ),
    ] {
        let server = Server::new().await;
        server.write(upsert([1])).await.ok();
        let mut feed = server.follow(OPERATOR).await;
        assert!(feed.next().await.expect("a page").contains("added"));
        // A change that the feed stays within does not end it.
        server.set_quotas("t", json!({"max_vectors": 9})).await;
        server.write(upsert([2])).await.ok();
        assert!(feed.next().await.expect("a page").contains("added"));
        server.set_quotas("t", quotas).await;
        let _running = if cause.starts_with("Concurrent") {
            Some(server.follow(OPERATOR).await)
        } else {
            None
        };
        server.write(upsert([3])).await.ok();
        let last = feed.next().await.expect("an error");
        assert!(last.contains(cause), "{last}");
        assert_eq!(feed.next().await, None);
    }
}

#[tokio::test]
async fn bulk_load_obeys_a_quota_set_after_it_started() {
    let server = Server::new().await;
    server.write(upsert([1])).await.ok();
    let (started, has_started) = tokio::sync::oneshot::channel();
    let (changed, has_changed) = tokio::sync::oneshot::channel();
    let lines = futures::stream::once(async {
        started.send(()).expect("a receiver");
        has_changed.await.map(|()| "{\"id\": 2}\n{\"id\": 3}\n")
    });
    let mut request = request_as(
        OPERATOR,
        "POST",
        "/v1/namespaces/t/bulk?format=ndjson",
        Value::Null,
    );
    *request.body_mut() = Body::from_stream(lines);
    let change = async {
        has_started.await.expect("a reader");
        server.set_quotas("t", json!({"max_vectors": 2})).await;
        changed.send(()).expect("a receiver");
    };
    let (reply, ()) = tokio::join!(server.send(request), change);
    assert_exceeds(reply, "max_vectors", "/ 2 vectors");
}
