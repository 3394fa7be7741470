//! Quotas and ownership of what outlasts a commit: snapshots, backups, deleted namespaces and buffered loads.

use std::sync::Arc;

use elacsym_engine::config::Settings;
use elacsym_engine::engine::{BulkLoad, EngineOptions};
use elacsym_engine::error::Code;
use elacsym_engine::types::NamespaceName;
use elacsym_engine::types::document::{Document, RawValue};
use elacsym_engine::types::write::WriteBatch;
use futures::future::join_all;
use serde_json::{Value, json};

use super::{OPERATOR, Reply, Server, TENANTS, upsert};
use crate::rig::{Rig, WRITE, forgetful};

/// The storage quota, which has room for one `large` document.
const ROOM: u64 = 10_000;

fn large(id: u64) -> Value {
    json!({"upsert_rows": [{"id": id, "text": "x".repeat(6_000)}], "schema": {"text": {"type": "string", "filterable": false}}})
}

impl Server {
    async fn on_options(change: impl FnOnce(&mut EngineOptions)) -> Self {
        let settings: Settings = Self::new().await.settings;
        Self::on(Rig::with(change), settings).await
    }

    /// Sends a request below `/v1/namespaces/t/`.
    async fn below(&self, key: &str, method: &str, path: &str, body: Value) -> Reply {
        self.call(key, method, &format!("/v1/namespaces/t/{path}"), body)
            .await
    }

    async fn create_named(&self, kind: &str, name: &str) -> Reply {
        self.below(OPERATOR, "POST", kind, json!({"name": name}))
            .await
    }

    /// Replaces the only document with another, in a segment of its own.
    async fn replace_large(&self, id: u64) {
        self.write(json!({"deletes": [id - 1]})).await.ok();
        self.write(large(id)).await.ok();
        self.below(OPERATOR, "POST", "compact", Value::Null)
            .await
            .ok();
    }
}

#[tokio::test]
async fn snapshots_and_backups_are_each_limited_to_twice_the_storage_quota() {
    for kind in ["snapshots", "backups"] {
        let server = Server::on_options(forgetful).await;
        server.create("t", json!({"max_storage_bytes": ROOM})).await;
        for id in 1..=3 {
            server.replace_large(id).await;
            server.create_named(kind, &format!("n{id}")).await.ok();
        }
        server.create_named(kind, "shares-all").await.ok();
        server.replace_large(4).await;
        let stored = server.rig.keys("backups/").await;
        let refused = server.create_named(kind, "n4").await;
        let refused = refused.refused(429, &format!("/ 20000 bytes in {kind}"));
        assert_eq!(refused.json["details"]["quota"], "max_storage_bytes");
        assert_eq!(server.rig.keys("backups/").await, stored);
        let path = format!("{kind}/n1");
        server
            .below(OPERATOR, "DELETE", &path, Value::Null)
            .await
            .ok();
        server.create_named(kind, "n4").await.ok();
    }
}

#[tokio::test]
async fn racing_full_backups_obey_the_quota_without_blocking_scheduled_backups() {
    let mut server = Server::on_options(|options| {
        forgetful(options);
        (options.backup.interval_ms, options.backup.keep) = (3_600_000, 1);
    })
    .await;
    server.create("t", json!({"max_storage_bytes": ROOM})).await;
    server.replace_large(1).await;
    let servers = [server.another().await, server];
    let full = async |n: usize| {
        let body = json!({"name": format!("auto-{n}"), "full": true});
        servers[n % 2]
            .below(OPERATOR, "POST", "backups", body)
            .await
            .status
    };
    let mut statuses = join_all((0..8).map(&full)).await;
    for n in 8..13 {
        statuses.push(full(n).await);
    }
    // Three fit, and one passes for the schedule's.
    let count = |wanted| statuses.iter().filter(|status| **status == wanted).count();
    assert_eq!((count(200), count(429)), (4, 9));
    let [server, _] = &servers;
    server.replace_large(2).await;
    server.rig.clock.advance_ms(1_000);
    server
        .rig
        .engine
        .backups()
        .back_up_all()
        .await
        .expect("lists");
    let listed = server.below(OPERATOR, "GET", "backups", Value::Null).await;
    assert_eq!(listed.ok()["backups"][0]["name"], "auto-20260101T000000Z");
}

#[tokio::test]
async fn tenant_with_a_storage_quota_retains_only_its_last_deleted_incarnation() {
    let server = Server::on_options(forgetful).await;
    server.create("t", json!({"max_storage_bytes": ROOM})).await;
    let undelete = async || {
        server
            .below(OPERATOR, "POST", "undelete", Value::Null)
            .await
            .ok()
    };
    for id in 1..=4 {
        server.write(large(id)).await.ok();
        server
            .below(OPERATOR, "POST", "flush", Value::Null)
            .await
            .ok();
        server.admin("DELETE", WRITE, Value::Null).await;
        if id == 2 {
            undelete().await;
            server.admin("DELETE", WRITE, Value::Null).await;
        }
        server.rig.engine.admin().reap(false).await.expect("reaps");
        assert_eq!(server.rig.keys(".parquet").await.len(), 1, "{id}");
    }
    undelete().await;
    let found = server.query(OPERATOR, super::all_rows()).await.ok();
    assert_eq!(crate::rig::ids(&found), [4]);
}

#[tokio::test]
async fn deleting_the_namespace_of_a_stray_write_spares_the_original_under_a_storage_quota() {
    let server = Server::new().await;
    server.create("t", json!({"max_storage_bytes": ROOM})).await;
    let undelete = async || {
        server
            .below(OPERATOR, "POST", "undelete", Value::Null)
            .await
            .ok()
    };
    for write in [large(1), json!({"upsert_rows": [{"id": 9}]})] {
        server.write(write).await.ok();
        server.admin("DELETE", WRITE, Value::Null).await;
    }
    undelete().await;
    server
        .admin("DELETE", &format!("{WRITE}?purge=true"), Value::Null)
        .await;
    undelete().await;
    assert_eq!(server.rig.all_ids().await, [1]);
}

#[tokio::test]
async fn purges_under_a_storage_quota_spare_only_what_an_undelete_can_reach() {
    for (n_purges, n_files, status) in [(31, 1, 200), (32, 0, 410)] {
        let server = Server::on_options(forgetful).await;
        server.create("t", json!({"max_storage_bytes": ROOM})).await;
        server.write(large(1)).await.ok();
        server
            .below(OPERATOR, "POST", "flush", Value::Null)
            .await
            .ok();
        server.admin("DELETE", WRITE, Value::Null).await;
        let name = NamespaceName::parse("t").expect("a name");
        for _ in 0..n_purges {
            server.rig.engine.create(&name).await.expect("created");
            server.rig.engine.purge(&name).await.expect("purged");
        }
        server.rig.engine.admin().reap(false).await.expect("reaps");
        assert_eq!(server.rig.keys(".parquet").await.len(), n_files);
        let undelete = server.below(OPERATOR, "POST", "undelete", Value::Null);
        assert_eq!(undelete.await.status, status);
    }
}

#[tokio::test]
async fn undelete_obeys_the_quotas_and_an_operators_delete_stays_permanent() {
    for (quota, most) in [
        ("max_vectors", 3),
        ("max_storage_bytes", 9),
        ("max_dimension", 1),
    ] {
        let server = Server::new().await;
        server.create("t", json!({})).await;
        server.write(upsert(1..3)).await.ok();
        server
            .below(OPERATOR, "POST", "flush", Value::Null)
            .await
            .ok();
        server.write(crate::branches::books(3..5, 1)).await.ok();
        let undelete = async || {
            server
                .below(OPERATOR, "POST", "undelete", Value::Null)
                .await
        };
        server.admin("DELETE", WRITE, Value::Null).await;
        server.set_quotas("t", json!({quota: most})).await;
        let refused = undelete().await.refused(429, "exceeded");
        assert_eq!(refused.json["details"]["quota"], quota);
        server.set_quotas("t", json!({quota: null})).await;
        undelete().await.ok();
        assert_eq!(server.stats("t").await["vector_count"], 4);
        server.set_quotas("t", json!({quota: most})).await;
        server.admin("DELETE", WRITE, Value::Null).await;
        server
            .admin("DELETE", &format!("{TENANTS}/t"), Value::Null)
            .await;
        assert_eq!(undelete().await.status, 410);
    }
}

#[tokio::test]
async fn restore_in_place_may_shrink_a_namespace_above_its_quotas_but_not_grow_it() {
    for kind in ["snapshots", "backups"] {
        let server = Server::new().await;
        for (name, ids) in [("small", 0..4), ("large", 4..8)] {
            server.write(crate::branches::books(ids, 1)).await.ok();
            server.create_named(kind, name).await.ok();
        }
        let lowered = json!({"max_vectors": 2, "max_storage_bytes": 9, "max_dimension": 1});
        server.set_quotas("t", lowered).await;
        let restore = async |name: &str| {
            let path = format!("{kind}/{name}/restore");
            server.below(OPERATOR, "POST", &path, Value::Null).await
        };
        restore("small").await.ok();
        restore("large").await.refused(429, "Vector quota exceeded");
        assert_eq!(server.stats("t").await["vector_count"], 4);
    }
}

#[tokio::test]
async fn first_write_above_the_storage_quota_creates_no_namespace() {
    let server = Server::new().await;
    server.create("t", json!({"max_storage_bytes": 100})).await;
    server.admin("DELETE", WRITE, Value::Null).await;
    for (method, path, body) in super::quotas::ways_in(1, 40) {
        let refused = server.call(OPERATOR, method, &path, body).await;
        refused.refused(429, "Storage quota exceeded");
        let schema = server.below(OPERATOR, "GET", "schema", Value::Null).await;
        assert_eq!(schema.status, 404, "{path}");
    }
}

#[tokio::test]
async fn buffered_run_of_a_load_obeys_a_quota_that_is_set_meanwhile() {
    let server = Server::on_options(|options| options.bulk_bytes = 192 << 10).await;
    server.create("t", json!({})).await;
    let name = NamespaceName::parse("t").expect("a name");
    let mut load = BulkLoad::new(server.rig.engine.writer(), &name);
    for ids in [0..1_000, 1_000..1_005, 1_005..1_020] {
        let document = |id| Document {
            id: RawValue::Int(id),
            attributes: Vec::new(),
        };
        let batch = WriteBatch::upsert(ids.map(document).collect());
        load.write(&Arc::new(batch), None).await.expect("a batch");
    }
    assert!(load.is_buffering());
    server.set_quotas("t", json!({"max_vectors": 1_010})).await;
    let error = load.flush().await.expect_err("above the quota");
    assert_eq!(error.code(), Code::QuotaExceeded);
    assert_eq!(server.stats("t").await["vector_count"], 1_005);
}

#[tokio::test]
async fn recreated_tenant_cannot_access_the_backups_of_its_predecessor() {
    for is_deleted_by_user in [false, true] {
        let mut server = Server::on_options(forgetful).await;
        server.create("t", json!({})).await;
        // Two incarnations of the first tenant.
        for (id, name) in [(1, "older"), (2, "old")] {
            server.admin("DELETE", WRITE, Value::Null).await;
            server.write(upsert([id])).await.ok();
            server.create_named("backups", name).await.ok();
        }
        if is_deleted_by_user {
            server.admin("DELETE", WRITE, Value::Null).await;
        }
        server
            .admin("DELETE", &format!("{TENANTS}/t"), Value::Null)
            .await;
        // The reaper has not run.
        let undelete = server
            .below(OPERATOR, "POST", "undelete", Value::Null)
            .await;
        assert_eq!(undelete.status, 410);
        server.create("t", json!({})).await;
        let key = server.scoped("next", "admin", &["t*"]).await;
        let server = server.another().await;
        server.write(upsert([3])).await.ok();
        server.create_named("backups", "own").await.ok();
        server.call(&key, "DELETE", WRITE, Value::Null).await.ok();
        for (key, count) in [(key.as_str(), 1), (OPERATOR, 3)] {
            let listed = server.below(key, "GET", "backups", Value::Null).await.ok();
            assert_eq!(listed["backups"].as_array().map(Vec::len), Some(count));
        }
        for (method, rest, body) in [
            ("GET", "/verify", Value::Null),
            ("POST", "/restore", Value::Null),
            ("POST", "/restore", json!({"target": "t2"})),
            ("DELETE", "", Value::Null),
        ] {
            for name in ["older", "old"] {
                let path = format!("backups/{name}{rest}");
                let refused = server.below(&key, method, &path, body.clone()).await;
                refused.refused(403, "before an operator deleted");
            }
            let path = format!("backups/own{rest}");
            server.below(&key, method, &path, body).await.ok();
        }
        let restored = server.below(OPERATOR, "POST", "backups/old/restore", Value::Null);
        assert_eq!(restored.await.ok()["rows"], 1);
    }
}

#[tokio::test]
async fn source_of_a_branch_is_named_only_to_a_key_that_may_read_it() {
    let server = Server::new().await;
    server.write(upsert(0..3)).await.ok();
    let branch = json!({"branch_from_namespace": "t"});
    server.admin("POST", "/v2/namespaces/b", branch).await;
    let narrow_key = server.scoped("narrow", "read", &["b"]).await;
    for (key, name, source) in [
        (OPERATOR, "b", json!("t")),
        (OPERATOR, "t", Value::Null),
        (&narrow_key, "b", Value::Null),
    ] {
        let path = format!("/v1/namespaces/{name}/branch");
        let reply = server.call(key, "GET", &path, Value::Null).await;
        assert_eq!(reply.ok(), json!({"source": source}), "{name}");
    }
}
