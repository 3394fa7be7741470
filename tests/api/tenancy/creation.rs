//! New namespaces by every route: the limit of their creator, and names that an operator has deleted.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use elacsym_engine::format::access::CREATORS;
use elacsym_engine::store::Bucket;
use elacsym_engine::types::quota::Tier;
use futures::future::join_all;
use serde_json::{Value, json};

use super::tokens::Issuer;
use super::{KEYS, OPERATOR, Reply, Server, TENANTS, slow_rig, upsert};
use crate::refusing::RefusingBucket;
use crate::rig::{Rig, assert_includes};

const QUOTAS: &str = "/v1/admin/keys/k/quotas";

/// Each way to create the namespace `new`, from the namespace of `with_source`.
fn ways_to_create() -> Vec<(&'static str, &'static str, Value)> {
    let record = json!({"id": 1, "vector": [1, 0]});
    let operations = json!({"operations": [{"op": "upsert", "id": 1, "vector": [1, 0]}]});
    vec![
        ("POST", "/v2/namespaces/new", upsert([1])),
        (
            "POST",
            "/v2/namespaces/new",
            json!({"branch_from_namespace": "t"}),
        ),
        (
            "POST",
            "/v2/namespaces/new",
            json!({"copy_from_namespace": "t"}),
        ),
        (
            "POST",
            "/v1/namespaces/new/bulk?format=ndjson",
            json!("{\"id\": 1}\n"),
        ),
        ("POST", "/v1/namespaces/new/batch", operations.clone()),
        ("PUT", "/v1/namespaces/new/documents/1", json!({"n": 1})),
        ("POST", "/v1/upsert?namespace=new", record.clone()),
        (
            "POST",
            "/v1/batch-upsert?namespace=new",
            json!({"records": [record]}),
        ),
        ("POST", "/v1/batch-execute?namespace=new", operations),
        (
            "POST",
            "/v1/namespaces/t/snapshots/s/restore",
            json!({"target": "new"}),
        ),
        (
            "POST",
            "/v1/namespaces/t/backups/b/restore",
            json!({"target": "new"}),
        ),
    ]
}

/// A server with the namespace `t`, its snapshot `s` and its backup `b`.
async fn with_source() -> Server {
    let server = Server::new().await;
    server.write(upsert([1])).await.ok();
    server
        .admin("POST", "/v1/namespaces/t/snapshots", json!({"name": "s"}))
        .await;
    server
        .admin("POST", "/v1/namespaces/t/backups", json!({"name": "b"}))
        .await;
    server
}

async fn limited_key(server: &Server, max: u64) -> String {
    let spec = json!({"name": "k", "role": "admin", "namespaces": ["t", "new", "q*"], "quotas": {"max_namespaces": max}});
    server.key(spec).await
}

async fn write(server: &Server, key: &str, name: &str) -> Reply {
    server
        .call(key, "POST", &format!("/v2/namespaces/{name}"), upsert([1]))
        .await
}

async fn names(server: &Server) -> Vec<String> {
    let page = server
        .rig
        .engine
        .list("", None, 1_000)
        .await
        .expect("a listing");
    page.names.iter().map(ToString::to_string).collect()
}

#[tokio::test]
async fn every_way_to_create_a_namespace_counts_towards_the_namespace_limit() {
    for (method, path, body) in ways_to_create() {
        let mut server = with_source().await;
        let key = limited_key(&server, 1).await;
        write(&server, &key, "q1").await.ok();
        let reply = server
            .call(&key, method, path, body.clone())
            .await
            .refused(429, "Namespace limit exceeded: 1 / 1");
        assert_eq!(reply.json["details"]["quota"], "max_namespaces");
        assert_eq!(names(&server).await, ["q1", "t"], "{path} {body}");
        // Namespaces that exist take writes, whoever created them.
        for name in ["q1", "t"] {
            write(&server, &key, name).await.ok();
        }
        server
            .admin("DELETE", "/v2/namespaces/q1", Value::Null)
            .await;
        server.call(&key, method, path, body).await.ok();
        let other = server.another().await;
        write(&other, &key, "q2").await.refused(429, "1 / 1");
        other
            .call(&key, "POST", "/v1/namespaces/q1/undelete", Value::Null)
            .await
            .refused(429, "1 / 1");
        assert_eq!(
            other.admin("GET", QUOTAS, Value::Null).await,
            json!({"max_namespaces": 1, "namespaces": ["new"]})
        );
    }
}

#[tokio::test]
async fn namespace_limit_ignores_refused_creations_and_counts_recreated_names() {
    let mut server = with_source().await;
    let (key, other) = (limited_key(&server, 1).await, server.another().await);
    for body in [
        json!({"upsert_rows": [{"n": 1}]}),
        json!({"deletes": [1]}),
        json!({"branch_from_namespace": "q9"}),
        json!({"copy_from_namespace": "q9"}),
    ] {
        assert!(matches!(
            server
                .call(&key, "POST", "/v2/namespaces/q0", body)
                .await
                .status,
            400 | 404 | 422
        ));
    }
    write(&server, &key, "q1").await.ok();
    // The first server still has both open.
    for name in ["q1", "t"] {
        other
            .admin("DELETE", &format!("/v2/namespaces/{name}"), Value::Null)
            .await;
    }
    write(&server, &key, "q1").await.ok();
    write(&server, &key, "t").await.refused(429, "1 / 1");
}

#[tokio::test(start_paused = true)]
async fn concurrent_creations_on_three_servers_stop_exactly_at_the_namespace_limit() {
    let mut first = Server::with_rig(slow_rig(), |_| {}).await;
    let key = limited_key(&first, 7).await;
    let servers = [
        first.another().await,
        first.another().await,
        first.another().await,
    ];
    let client = async |number: usize| {
        let mut created = Vec::new();
        for round in 0..3 {
            // Two clients want each name.
            let name = format!("q{}-{round}", number / 2);
            match write(&servers[number % 3], &key, &name).await {
                reply if reply.status == 200 => created.push(name),
                reply => drop(reply.refused(429, "7 / 7")),
            }
        }
        created
    };
    let mut created = join_all((0..10).map(client)).await.concat();
    created.sort();
    created.dedup();
    assert_eq!((created.len(), &created), (7, &names(&first).await));
    assert_eq!(
        first.admin("GET", QUOTAS, Value::Null).await["namespaces"],
        json!(created)
    );
    assert!(first.rig.keys(CREATORS).await.len() <= 3);
}

#[tokio::test]
async fn namespace_limit_reservation_expires_if_the_creation_crashed() {
    let server = Server::new().await;
    let key = limited_key(&server, 1).await;
    let principal = server
        .tenancy
        .auth
        .authenticate(Some(&key))
        .await
        .expect("a valid key");
    let name = elacsym_engine::types::NamespaceName::parse("q0").expect("a name");
    let creation = elacsym_engine::engine::Creation {
        name: &name,
        record: 1,
        is_final: true,
    };
    server
        .tenancy
        .admit_creation(&principal, creation)
        .await
        .expect("room");
    server.rig.clock.advance_ms(599_999);
    write(&server, &key, "q1").await.refused(429, "1 / 1");
    server.rig.clock.advance_ms(1);
    write(&server, &key, "q1").await.ok();
}

#[tokio::test]
async fn default_tier_limits_namespaces_per_key_and_token_subject_but_not_operators() {
    let issuer = Issuer::new();
    let server = Server::with(|settings| {
        issuer.configure(settings);
        settings.quota.default_tier = Tier::Free;
    })
    .await;
    let unlimited = json!({"name": "u", "role": "write", "namespaces": "*", "quotas": {"max_namespaces": null}});
    for (prefix, key, expected) in [
        ("a", server.scoped("k", "write", &["*"]).await, 10),
        ("b", issuer.sign(json!({"scope": "write:*"})), 10),
        (
            "c",
            issuer.sign(json!({"scope": "write:*", "jti": "a second token"})),
            0,
        ),
        (
            "d",
            issuer.sign(json!({"scope": "write:*", "sub": "k", "elacsym:max_namespaces": 2})),
            2,
        ),
        ("e", server.key(unlimited).await, 11),
        ("f", OPERATOR.to_owned(), 11),
    ] {
        for n in 0..11 {
            let status = write(&server, &key, &format!("{prefix}{n}")).await.status;
            assert_eq!(status, if n < expected { 200 } else { 429 }, "{prefix}{n}");
        }
    }
}

#[tokio::test]
async fn namespace_limit_survives_key_rotation_is_adjustable_and_ends_with_the_key() {
    let server = Server::new().await;
    write(&server, &limited_key(&server, 1).await, "q1")
        .await
        .ok();
    let rotated = server
        .admin("POST", &format!("{KEYS}/k/rotate"), Value::Null)
        .await;
    let key = rotated["key"].as_str().expect("a secret");
    write(&server, key, "q2").await.refused(429, "1 / 1");
    server.scoped("ops", "admin", &["*"]).await;
    for (path, body, status, cause) in [
        (QUOTAS, json!({}), 400, "`max_namespaces` or `tier`"),
        (
            QUOTAS,
            json!({"max_namespaces": 10_001}),
            400,
            "at most 10000",
        ),
        (QUOTAS, json!({"max_vectors": 1}), 400, "max_vectors"),
        (
            "/v1/admin/keys/ops/quotas",
            json!({"tier": "free"}),
            400,
            "operator",
        ),
        (
            "/v1/admin/keys/none/quotas",
            json!({"tier": "free"}),
            404,
            "not found",
        ),
    ] {
        server
            .call(OPERATOR, "PUT", path, body)
            .await
            .refused(status, cause);
    }
    assert_eq!(
        server.admin("PUT", QUOTAS, json!({"tier": "pro"})).await,
        json!({"max_namespaces": 1_000, "namespaces": ["q1"]})
    );
    write(&server, key, "q2").await.ok();
    assert_includes(
        &server
            .admin("GET", "/v1/admin/audit?page_size=1", Value::Null)
            .await["entries"],
        json!([{"action": "set_key_quotas", "target": "k"}]),
    );
    server
        .admin("DELETE", &format!("{KEYS}/k"), Value::Null)
        .await;
    server.scoped("k", "write", &["q*"]).await;
    assert_eq!(
        server.admin("GET", QUOTAS, Value::Null).await,
        json!({"max_namespaces": null, "namespaces": []})
    );
}

#[tokio::test]
async fn refusal_at_the_namespace_limit_is_cheap_and_a_delete_frees_capacity() {
    let server = Server::new().await;
    let key = limited_key(&server, 40).await;
    for n in 0..40 {
        write(&server, &key, &format!("q{n}")).await.ok();
    }
    write(&server, &key, "new").await.refused(429, "40 / 40");
    let before = server.rig.store.snapshot();
    write(&server, &key, "new").await.refused(429, "40 / 40");
    assert!((server.rig.store.snapshot() - before).requests() < 10);
    server
        .admin("DELETE", "/v2/namespaces/q7", Value::Null)
        .await;
    server.rig.clock.advance_ms(400);
    write(&server, &key, "new").await.ok();
}

#[tokio::test(start_paused = true)]
async fn key_created_without_its_limit_after_a_store_failure_reports_outcome_unknown() {
    let mut outcomes = Vec::new();
    for creates in 0.. {
        let bucket = Arc::new(RefusingBucket::new());
        let server = Server::with_rig(Rig::on(Arc::clone(&bucket) as _, |_| {}), |_| {}).await;
        bucket.creates_left.store(creates, Ordering::SeqCst);
        let spec = json!({"name": "k", "role": "write", "namespaces": ["q*"], "quotas": {"max_namespaces": 1}});
        let reply = server.call(OPERATOR, "POST", KEYS, spec).await;
        bucket.creates_left.store(i64::MAX, Ordering::SeqCst);
        let quotas = server.call(OPERATOR, "GET", QUOTAS, Value::Null).await;
        if reply.status == 200 {
            assert_eq!(quotas.ok()["max_namespaces"], 1);
            break;
        }
        let is_in_doubt = reply.json["type"] == "outcome_unknown";
        assert!(is_in_doubt || quotas.status == 404, "{}", reply.text);
        outcomes.push((is_in_doubt, quotas.status));
    }
    assert!(outcomes.contains(&(true, 200)), "{outcomes:?}");
}

#[tokio::test]
async fn damaged_record_of_a_creator_refuses_creations_and_is_found_by_fsck() {
    let server = Server::new().await;
    let key = limited_key(&server, 0).await;
    let object = server.rig.keys(CREATORS).await.pop().expect("a record");
    server
        .rig
        .store
        .put(&object, "damaged".into())
        .await
        .expect("written");
    write(&server, &key, "q1").await.refused(500, &object);
    assert!(server.rig.findings().await.concat().contains(&object));
}

#[tokio::test]
async fn only_an_operator_can_recreate_a_namespace_that_an_operator_deleted() {
    for (case, (method, path, body)) in ways_to_create().into_iter().enumerate() {
        let mut server = with_source().await;
        let key = server.scoped("k", "admin", &["t", "new*"]).await;
        // This server keeps the namespace open, and never learns of its status.
        let stale = server.another().await;
        write(&stale, &key, "new").await.ok();
        match case % 4 {
            0 => drop(server.set_status("new", "suspended").await),
            1 => {
                server.set_quotas("new", json!({"tier": "free"})).await;
                stale
                    .call(&key, "DELETE", "/v2/namespaces/new", Value::Null)
                    .await
                    .ok();
            }
            _ => {}
        }
        if case % 4 == 2 {
            server.set_status("new", "pending_deletion").await;
            server.rig.clock.advance_ms(24 * 60 * 60 * 1_000);
            server.tenancy.delete_due().await.expect("deleted");
        } else {
            server
                .admin("DELETE", &format!("{TENANTS}/new"), Value::Null)
                .await;
        }
        let restarted = server.another().await;
        for server in [&server, &stale, &restarted] {
            server
                .call(&key, method, path, body.clone())
                .await
                .refused(403, "only an operator can create it again");
        }
        assert_eq!(names(&server).await, ["t"], "{path} {body}");
        if case % 3 == 0 {
            server.create("new", Value::Null).await;
        } else {
            write(&server, OPERATOR, "new").await.ok();
        }
        restarted
            .call(&key, "DELETE", "/v2/namespaces/new", Value::Null)
            .await
            .ok();
        restarted.call(&key, method, path, body).await.ok();
    }
}
