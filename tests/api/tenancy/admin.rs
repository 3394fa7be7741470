//! The admin API for tenants: its shapes, statuses over servers, and deletion.

use serde_json::{Value, json};

use super::{KEYS, OPERATOR, Server, TENANTS, all_rows, upsert};
use crate::rig::{START, assert_includes};

const DAY_MS: u64 = 24 * 60 * 60 * 1_000;

#[tokio::test]
async fn tenants_are_created_listed_and_changed_under_both_path_prefixes() {
    for base in [TENANTS, "/admin/namespaces"] {
        let mut server = Server::new().await;
        let created = server.admin("POST", base, json!({"id": "b", "name": "Beta Ltd", "quotas": {"tier": "Free", "max_batch_size": 5}})).await;
        let free = json!({
            "max_vectors": 10_000, "max_storage_bytes": 104_857_600, "max_requests_per_second": 10.0, "max_concurrent_queries": 2,
            "max_dimension": 1_536, "max_results_per_query": 100, "max_batch_size": 5, "max_query_cost": null,
            "max_tokens_per_hour": null,
        });
        assert_eq!(
            created,
            json!({"id": "b", "name": "Beta Ltd", "status": "active", "created_at": START, "quotas": free})
        );
        server.admin("POST", "/v2/namespaces/a", upsert([1])).await;
        server.admin("POST", base, json!({"id": "c"})).await;
        server
            .admin("DELETE", "/v2/namespaces/c", Value::Null)
            .await;
        server
            .admin(
                "PUT",
                &format!("{base}/b/quotas"),
                json!({"quotas": {"max_vectors": 7, "max_dimension": null}}),
            )
            .await;
        server
            .admin(
                "PUT",
                &format!("{base}/a/status"),
                json!({"status": "ReadOnly"}),
            )
            .await;
        let restarted = server.another().await;
        let listed = restarted.admin("GET", base, Value::Null).await;
        let all = json!([
            {"id": "a", "name": "a", "status": "read_only", "created_at": START, "quotas": {"max_vectors": null}},
            {"id": "b", "quotas": {"max_vectors": 7, "max_dimension": null, "max_batch_size": 5}},
            {"id": "c", "status": "active"},
        ]);
        assert_includes(listed.get("namespaces").unwrap_or(&listed), all);
        assert_eq!(
            restarted
                .admin("GET", &format!("{base}/b"), Value::Null)
                .await["name"],
            "Beta Ltd"
        );
    }
}

#[tokio::test]
async fn new_tenant_is_empty_on_every_server_and_accepts_string_ids() {
    let mut first = Server::new().await;
    first.create("t", Value::Null).await;
    let second = first.another().await;
    assert_eq!(
        second.query(OPERATOR, all_rows()).await.ok()["rows"],
        json!([])
    );
    let nearest = json!({"vector": [1, 0], "namespace": "t"});
    assert_eq!(
        second.admin("POST", "/v1/query", nearest.clone()).await["results"],
        json!([])
    );
    second
        .admin(
            "POST",
            "/v1/upsert?namespace=t",
            json!({"id": "a", "vector": [1, 0]}),
        )
        .await;
    assert_eq!(
        first.admin("POST", "/v1/query", nearest).await["results"][0]["id"],
        "a"
    );
    assert_eq!(first.rig.findings().await, Vec::<String>::new());
}

#[tokio::test]
async fn tenant_listing_pages_through_both_namespaces_and_tenant_records() {
    let server = Server::new().await;
    for (name, has_record, exists) in [
        ("a", false, true),
        ("b", true, false),
        ("c", true, true),
        ("d", false, true),
        ("e", true, false),
    ] {
        match has_record {
            true => server.create(name, Value::Null).await,
            false => drop(
                server
                    .admin("POST", &format!("/v2/namespaces/{name}"), upsert([1]))
                    .await,
            ),
        }
        if !exists {
            server
                .admin("DELETE", &format!("/v2/namespaces/{name}"), Value::Null)
                .await;
        }
    }
    for size in 1..7 {
        let (mut ids, mut cursor) = (String::new(), Some(String::new()));
        while let Some(after) = cursor {
            let page = server
                .admin(
                    "GET",
                    &format!("{TENANTS}?page_size={size}&cursor={after}"),
                    Value::Null,
                )
                .await;
            ids.extend(
                page["namespaces"]
                    .as_array()
                    .expect("a list")
                    .iter()
                    .filter_map(|tenant| tenant["id"].as_str()),
            );
            cursor = page["next_cursor"].as_str().map(str::to_owned);
        }
        assert_eq!(ids, "abcde", "{size}");
    }
    let first = server
        .call(
            OPERATOR,
            "GET",
            "/admin/namespaces?page_size=2",
            Value::Null,
        )
        .await;
    assert_eq!(
        first.headers["link"],
        "</admin/namespaces?cursor=b>; rel=\"next\""
    );
}

#[tokio::test]
async fn invalid_admin_request_is_refused_with_the_cause_and_changes_nothing() {
    let server = Server::new().await;
    server.write(upsert([1])).await.ok();
    for (method, rest, body, status, cause) in [
        ("POST", "", json!({"id": "t"}), 409, "already exists"),
        ("POST", "", json!({"name": "n"}), 422, "id"),
        (
            "POST",
            "",
            json!({"id": "a/b"}),
            400,
            "invalid namespace name",
        ),
        (
            "POST",
            "",
            json!({"id": "u", "name": "x".repeat(257)}),
            400,
            "at most 256",
        ),
        (
            "POST",
            "",
            json!({"id": "u", "quotas": {"tier": "gold"}}),
            422,
            "enterprise",
        ),
        (
            "PUT",
            "/t/quotas",
            json!({"max_vector": 1}),
            400,
            "max_vectors",
        ),
        (
            "PUT",
            "/t/quotas",
            json!({"max_vectors": -1}),
            422,
            "unsigned integer",
        ),
        (
            "PUT",
            "/t/quotas",
            json!({"max_requests_per_second": 0}),
            400,
            "above 0",
        ),
        (
            "PUT",
            "/t/quotas",
            json!({"max_query_cost": 2}),
            400,
            "0 to 1",
        ),
        (
            "PUT",
            "/t/status",
            json!({"status": "paused"}),
            422,
            "suspended",
        ),
        ("PUT", "/u/status", json!({"status": "active"}), 404, "u"),
        ("PUT", "/u/quotas", json!({}), 404, "u"),
        ("GET", "/u", Value::Null, 404, "u"),
        ("GET", "/u/stats", Value::Null, 404, "u"),
        ("DELETE", "/u", Value::Null, 404, "u"),
        ("GET", "?page_size=0", Value::Null, 400, "1 to 1000"),
    ] {
        server
            .call(OPERATOR, method, &format!("{TENANTS}{rest}"), body)
            .await
            .refused(status, cause);
    }
    assert_eq!(server.rig.keys("access/").await, Vec::<String>::new());
}

#[tokio::test]
async fn tenant_status_reaches_other_servers_with_their_next_refresh() {
    let mut first = Server::new().await;
    let second = first.another().await;
    first.write(upsert([1])).await.ok();
    for (status, expected) in [
        ("suspended", (403, 403)),
        ("read_only", (200, 403)),
        ("pending_deletion", (403, 403)),
        ("active", (200, 200)),
    ] {
        first.set_status("t", status).await;
        second.refresh().await;
        assert_eq!(
            (
                second.query(OPERATOR, all_rows()).await.status,
                second.write(upsert([1])).await.status
            ),
            expected,
            "{status}"
        );
    }
}

#[tokio::test]
async fn pending_deletion_takes_effect_after_the_grace_period_unless_reactivated() {
    let mut first = Server::new().await;
    for name in ["t", "spared"] {
        first
            .admin("POST", &format!("/v2/namespaces/{name}"), upsert([1]))
            .await;
        assert_eq!(
            first.set_status(name, "pending_deletion").await["deletes_at"],
            START + DAY_MS / 1_000
        );
    }
    let second = first.another().await;
    first.rig.clock.advance_ms(DAY_MS - 1);
    second.tenancy.delete_due().await.expect("nothing is due");
    assert_eq!(first.stats("t").await["vector_count"], 1);
    // The second server does not know of this yet.
    first.set_status("spared", "active").await;
    first.rig.clock.advance_ms(1);
    let (one, other) = tokio::join!(second.tenancy.delete_due(), first.tenancy.delete_due());
    one.and(other).expect("deleted");
    assert_includes(
        &first.admin("GET", TENANTS, Value::Null).await["namespaces"],
        json!([{"id": "spared"}]),
    );
    first.query(OPERATOR, all_rows()).await.refused(404, "t");
    assert_eq!(first.stats("spared").await["vector_count"], 1);
}

#[tokio::test]
async fn tenant_deletion_is_permanent_and_leaves_no_document_in_the_bucket() {
    for is_deleted_by_user in [false, true] {
        let mut server = Server::new().await;
        server.create("t", json!({"max_vectors": 1})).await;
        server.write(upsert([1])).await.ok();
        server
            .admin("POST", "/v1/namespaces/t/flush", Value::Null)
            .await;
        server.tenancy.flush_usage().await.expect("written");
        if is_deleted_by_user {
            server
                .admin("DELETE", "/v2/namespaces/t", Value::Null)
                .await;
        }
        server
            .admin("DELETE", &format!("{TENANTS}/t"), Value::Null)
            .await;
        assert_eq!(
            server
                .call(OPERATOR, "POST", "/v1/namespaces/t/undelete", Value::Null)
                .await
                .status,
            410
        );
        server.rig.engine.finish().await;
        let mut restarted = server.another().await;
        restarted.write(upsert([1, 2])).await.ok();
        assert_eq!(restarted.stats("t").await["total_upserts"], 2);
        restarted.rig.collect().await;
        assert_eq!(restarted.rig.keys(".parquet").await, Vec::<String>::new());
    }
}

#[tokio::test]
async fn keys_that_name_a_deleted_tenant_do_not_open_the_next_tenant_of_its_name() {
    for is_automatic in [false, true] {
        let mut server = Server::new().await;
        let path = format!("{TENANTS}/t");
        let own = server.scoped("own", "admin", &["t"]).await;
        let shared = server.scoped("shared", "read", &["t", "u"]).await;
        let prefixed = server.scoped("prefixed", "read", &["t*"]).await;
        // A key may be made before its tenant.
        let deletion = server.call(OPERATOR, "DELETE", &path, Value::Null).await;
        assert_eq!(deletion.status, 404);
        server.create("t", Value::Null).await;
        server.query(&own, all_rows()).await.ok();
        if is_automatic {
            server.set_status("t", "pending_deletion").await;
            server.rig.clock.advance_ms(DAY_MS);
            server.tenancy.delete_due().await.expect("deleted");
        } else {
            server.admin("DELETE", &path, Value::Null).await;
        }
        server.create("t", Value::Null).await;
        let restarted = server.another().await;
        for (key, status) in [(&own, 401), (&shared, 403), (&prefixed, 200)] {
            assert_eq!(server.query(key, all_rows()).await.status, status);
            assert_eq!(restarted.query(key, all_rows()).await.status, status);
        }
        assert_includes(
            &server.admin("GET", KEYS, Value::Null).await["keys"],
            json!([{"name": "prefixed", "namespaces": ["t*"]}, {"name": "shared", "namespaces": ["u"]}]),
        );
    }
}
