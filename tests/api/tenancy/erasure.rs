//! The route of erasure: its input, its receipt, its permission and its audit entries. `tests/sim/erasure` searches the objects.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use elacsym_engine::store::Bucket;
use serde_json::{Value, json};

use super::{OPERATOR, Server, TENANTS, all_rows, request_as, slow_rig, upsert};
use crate::rig::{Rig, assert_includes, ids};
use crate::stall::Stall;

const ERASE: &str = "/v1/namespaces/t/erase";
const MERGE: &str = "/v1/namespaces/t/merge";

impl Server {
    async fn post(&self, path: &str, body: Value) -> Value {
        self.admin("POST", &format!("/v1/namespaces/t/{path}"), body)
            .await
    }

    async fn ids_of(&self, name: &str) -> Vec<u64> {
        ids(&self
            .admin("POST", &format!("/v2/namespaces/{name}/query"), all_rows())
            .await)
    }

    /// Gives `t` the documents 1 to 3, with a snapshot, a backup and a branch.
    async fn with_holders(self) -> Self {
        self.write(upsert(1..=3)).await.ok();
        self.post("snapshots", json!({"name": "s"})).await;
        self.post("backups", json!({"name": "b"})).await;
        self.admin(
            "POST",
            "/v2/namespaces/draft",
            json!({"branch_from_namespace": "t"}),
        )
        .await;
        self
    }
}

#[tokio::test]
async fn dry_run_names_the_holders_that_the_options_then_remove() {
    let server = Server::new().await.with_holders().await;
    let keys = server.rig.keys("").await;
    let preview = server
        .post(
            "erase",
            json!({"filters": ["n", "Lte", 2], "dry_run": true}),
        )
        .await;
    let holders = json!([
        {"kind": "branch", "namespace": "draft", "rows": 2},
        {"kind": "snapshot", "namespace": "t", "name": "s", "rows": 2},
        {"kind": "backup", "namespace": "t", "name": "b", "rows": 2},
    ]);
    assert_includes(
        &preview,
        json!({"dry_run": true, "rows_erased": 2, "dropped": []}),
    );
    for holder in holders.as_array().into_iter().flatten() {
        assert!(
            preview["remaining"]
                .as_array()
                .is_some_and(|all| all.contains(holder)),
            "{preview}"
        );
    }
    assert_eq!(server.rig.keys("").await, keys);
    let everywhere = json!({"ids": [1, 2], "erase_branches": true, "drop_snapshots": true, "drop_backups": true});
    let receipt = server.post("erase", everywhere).await;
    let namespaces = json!([{"name": "t", "rows_erased": 2}, {"name": "draft", "rows_erased": 2}]);
    assert_includes(
        &receipt,
        json!({"rows_erased": 4, "namespaces": namespaces, "remaining": []}),
    );
    let segment = receipt["namespaces"][0]["segments_rewritten"][0]
        .as_str()
        .expect("a key");
    assert!(keys.iter().any(|key| key == segment) && server.rig.keys(segment).await.is_empty());
    assert_eq!(
        [server.ids_of("t").await, server.ids_of("draft").await],
        [[3], [3]]
    );
}

#[tokio::test]
async fn branch_is_merged_unasked_only_if_no_erasure_has_left_it_out() {
    // `b` branches, `s` erases in the source alone, `e` everywhere, and `o` in the branch alone.
    for (steps, is_allowed) in [
        ("be", true),
        ("bee", true),
        ("bo", true),
        ("sb", true),
        ("sbe", true),
        ("ssboe", true),
        ("bs", false),
        ("bse", false),
        ("bes", false),
        ("bese", false),
        ("bso", false),
        ("sbs", false),
    ] {
        let mut server = Server::new().await;
        server.write(upsert(1..=6)).await.ok();
        for (id, step) in (1..).zip(steps.chars()) {
            let (path, body) = match step {
                'b' => (
                    "/v2/namespaces/draft",
                    json!({"branch_from_namespace": "t"}),
                ),
                'o' => ("/v1/namespaces/draft/erase", json!({"ids": [id]})),
                _ => (ERASE, json!({"ids": [id], "erase_branches": step == 'e'})),
            };
            server.admin("POST", path, body).await;
        }
        let other = server.another().await;
        other
            .admin("POST", "/v2/namespaces/draft", upsert([7]))
            .await;
        let answer = other
            .call(OPERATOR, "POST", MERGE, json!({"from": "draft"}))
            .await;
        assert_eq!(
            answer.text.contains("erased_documents"),
            !is_allowed,
            "{steps}: {}",
            answer.text
        );
        assert_eq!(server.ids_of("t").await.contains(&7), is_allowed, "{steps}");
    }
}

#[tokio::test]
async fn erasure_that_dies_before_it_tells_the_branch_makes_the_merge_ask_and_brings_nothing_back()
{
    let (erase, mut statuses) = (json!({"ids": [1], "erase_branches": true}), Vec::new());
    // Up to the branch's note. The simulation kills at the later steps.
    for n_points in 0.. {
        let rig = Rig::new();
        rig.write(upsert(1..=3)).await;
        rig.write_to("draft", json!({"branch_from_namespace": "t"}))
            .await;
        let (victim, stall) = Stall::server(Arc::clone(&rig.store) as _, 0);
        stall.n_points.store(n_points, Ordering::SeqCst);
        tokio::select! {
            () = stall.reached.notified() => {}
            answer = victim.call("POST", ERASE, erase.clone()) => panic!("{answer:?} after {statuses:?}"),
        }
        rig.ok("POST", ERASE, erase.clone()).await;
        rig.write_to("draft", upsert([7])).await;
        let (status, _) = rig.call("POST", MERGE, json!({"from": "draft"})).await;
        if status != 200 {
            let merge = json!({"from": "draft", "include_erased": true});
            rig.ok("POST", MERGE, merge).await;
        }
        assert_eq!(rig.all_ids().await, [2, 3, 7], "{n_points}");
        statuses.push(status);
        statuses.dedup();
        if statuses.len() == 3 {
            break;
        }
    }
    assert_eq!(statuses, [200, 409, 200]);
}

#[tokio::test]
async fn branch_that_keeps_an_erased_document_in_another_way_is_not_merged_unasked() {
    let server = Server::new().await.with_holders().await;
    let patch = json!({"patch_rows": [{"id": 1, "n": 9}]});
    server.admin("POST", "/v2/namespaces/draft", patch).await;
    server
        .post(
            "erase",
            json!({"filters": ["n", "Eq", 1], "erase_branches": true}),
        )
        .await;
    server
        .post(
            "snapshots/s/restore",
            json!({"target": "old", "include_erased": true}),
        )
        .await;
    for branch in ["draft", "old"] {
        let merge = json!({"from": branch, "on_conflict": "theirs"});
        server
            .call(OPERATOR, "POST", MERGE, merge)
            .await
            .refused(409, "include_erased");
    }
    assert_eq!(server.ids_of("t").await, [2, 3]);
}

#[tokio::test]
async fn receipt_names_the_branches_of_an_earlier_namespace_of_the_name_and_their_backups() {
    let mut server = Server::new().await;
    server.write(upsert([1])).await.ok();
    for name in ["live", "gone"] {
        let path = format!("/v2/namespaces/{name}");
        server
            .admin("POST", &path, json!({"branch_from_namespace": "t"}))
            .await;
        server.admin("POST", &path, upsert([1])).await;
        for (operation, body) in [("compact", json!({})), ("backups", json!({"name": "b"}))] {
            server
                .admin("POST", &format!("/v1/namespaces/{name}/{operation}"), body)
                .await;
        }
    }
    // The branch then borrows nothing that would keep its source.
    server
        .admin(
            "DELETE",
            "/v1/namespaces/live/snapshots/merge-base",
            Value::Null,
        )
        .await;
    server
        .admin("POST", "/v1/namespaces/live/erase", json!({"ids": [9]}))
        .await;
    for name in ["gone", "t"] {
        server
            .admin(
                "DELETE",
                &format!("/v2/namespaces/{name}?purge=true"),
                Value::Null,
            )
            .await;
    }
    for _ in 0..3 {
        server.rig.engine.admin().reap(false).await.expect("a pass");
    }
    assert_eq!(server.rig.keys("dropped/").await, Vec::<String>::new());
    server.write(upsert([1])).await.ok();
    let receipt = server
        .another()
        .await
        .post("erase", json!({"ids": [1]}))
        .await;
    let holders = [("branch", "live"), ("backup", "live"), ("backup", "gone")];
    let holders = holders.map(|(kind, name)| json!({"kind": kind, "namespace": name, "rows": 1}));
    assert_includes(&receipt["remaining"], json!(holders));
}

#[tokio::test]
async fn repeated_erasure_drops_the_backup_whose_removal_was_interrupted() {
    let server = Server::new().await.with_holders().await;
    let keys = server.rig.keys("backups/").await;
    let manifest = keys.iter().find(|key| key.contains("/manifests/"));
    server
        .rig
        .store
        .delete(manifest.expect("a manifest"))
        .await
        .expect("a deletion");
    let receipt = server
        .post("erase", json!({"ids": [1], "drop_backups": true}))
        .await;
    assert_includes(
        &receipt["dropped"],
        json!([{"kind": "backup", "name": "b"}]),
    );
    assert_eq!(server.rig.keys("backups/").await, Vec::<String>::new());
}

#[tokio::test]
async fn nothing_brings_erased_documents_back_unless_the_request_says_so() {
    let mut server = Server::new().await.with_holders().await;
    let other = server.another().await;
    let seq = other.query(OPERATOR, all_rows()).await.ok()["performance"]["as_of_seq"].take();
    let earlier = json!({"rank_by": ["id", "asc"], "limit": 9, "as_of": {"seq": seq}});
    server.write(upsert([4])).await.ok();
    let latest = server.write(upsert([5])).await.ok()["seq"].take();
    server.post("erase", json!({"ids": [1]})).await;
    let call = async |path: &str, body| {
        other
            .call(OPERATOR, "POST", &format!("/v1/namespaces/t/{path}"), body)
            .await
    };
    call("undo", json!({"since": {"seq": latest}}))
        .await
        .refused(410, "");
    let mut past = earlier.clone();
    past["as_of"]["seq"] = latest;
    other.query(OPERATOR, past).await.refused(410, "");
    let versions = other
        .admin("GET", "/v1/namespaces/t/documents/1/history", Value::Null)
        .await;
    assert_eq!(
        (&versions["versions"], &versions["before"]),
        (&json!([]), &Value::Null)
    );
    for (path, mut body) in [
        ("merge", json!({"from": "draft"})),
        ("snapshots/s/restore", json!({"target": "u"})),
        ("backups/b/restore", json!({"target": "v"})),
        ("snapshots/s/restore", json!({})),
        ("backups/b/restore", json!({})),
    ] {
        call(path, body.clone())
            .await
            .refused(409, "include_erased");
        body["include_erased"] = json!(true);
        call(path, body).await.ok();
    }
    assert_eq!(server.ids_of("t").await, [1, 2, 3]);
    server
        .admin("DELETE", "/v2/namespaces/t?purge=true", Value::Null)
        .await;
    call("backups/b/restore", json!({}))
        .await
        .refused(409, "include_erased");
}

#[tokio::test]
async fn key_erases_and_learns_only_within_its_scope_and_the_audit_log_names_no_document() {
    let server = Server::new().await.with_holders().await;
    let (admin, eraser) = (
        server.scoped("admin", "admin", &["t"]).await,
        server.scoped("eraser", "erase", &["t"]).await,
    );
    let request = json!({"filters": ["n", "In", [1, 987_654]], "erase_branches": true});
    server
        .call(&admin, "POST", ERASE, request.clone())
        .await
        .refused(403, "the role `erase`");
    let elsewhere = json!({"ids": [1], "destination_url": "memory://"});
    server
        .call(&eraser, "POST", ERASE, elsewhere)
        .await
        .refused(403, "`destination_url`");
    let receipt = server.call(&eraser, "POST", ERASE, request).await;
    assert!(!receipt.text.contains("draft"), "{}", receipt.text);
    assert_includes(
        &receipt.ok(),
        json!({"rows_erased": 1, "hidden_namespaces": 1}),
    );
    assert_eq!(server.ids_of("draft").await, [1, 2, 3]);
    let audit = server
        .admin("GET", "/v1/admin/audit?page_size=2", Value::Null)
        .await;
    let entries = json!([
        {"actor": "eraser", "action": "erase", "target": "t", "rows_erased": 1},
        {"actor": "eraser", "action": "begin_erasure", "target": "t"},
    ]);
    assert_includes(&audit["entries"], entries);
    assert!(!audit.to_string().contains("987654"), "{audit}");
}

#[tokio::test]
async fn backups_of_a_deleted_tenant_are_known_to_an_operator_alone() {
    let server = Server::new().await.with_holders().await;
    let request = json!({"ids": [1], "erase_branches": true, "drop_snapshots": true, "drop_backups": true, "drop_deleted_namespaces": true});
    server
        .admin("POST", "/v1/namespaces/draft/backups", json!({"name": "b"}))
        .await;
    server
        .admin("DELETE", &format!("{TENANTS}/draft"), Value::Null)
        .await;
    let eraser = server.scoped("eraser", "erase", &["t", "draft"]).await;
    let receipt = server.call(&eraser, "POST", ERASE, request.clone()).await;
    assert!(!receipt.text.contains("draft"), "{}", receipt.text);
    assert_eq!(receipt.ok()["hidden_namespaces"], 1);

    server
        .admin("POST", "/v2/namespaces/draft", upsert([1]))
        .await;
    let path = "/v1/namespaces/draft/erase";
    let receipt = server.call(&eraser, "POST", path, request.clone()).await;
    assert_includes(
        &receipt.ok(),
        json!({"dropped": [], "remaining": [], "hidden_namespaces": 0}),
    );
    let receipt = server.admin("POST", path, request).await;
    assert_eq!(receipt["dropped"], json!([]));
    let backup = json!({"kind": "backup", "namespace": "draft", "name": "b", "rows": 1});
    let remaining = receipt["remaining"].as_array().expect("a list");
    assert!(remaining.contains(&backup), "{receipt}");
}

#[tokio::test]
async fn erasure_takes_hidden_documents_and_all_kinds_of_ids_whatever_the_quota_of_a_batch() {
    let server = Server::new().await;
    server.write(upsert(1..=5)).await.ok();
    server.post("documents/1/soft-delete", Value::Null).await;
    server
        .write(json!({"upsert_rows": [{"id": 2}], "ttl_seconds": 1}))
        .await
        .ok();
    server.rig.clock.advance_ms(2_000);
    server
        .set_quotas(
            "t",
            json!({"quotas": {"max_batch_size": 1, "max_vectors": 1}}),
        )
        .await;
    assert_eq!(
        server.post("erase", json!({"ids": [1, 2, 3, 3, 99]})).await["rows_erased"],
        3
    );
    assert_eq!(server.ids_of("t").await, [4, 5]);
    let uuid = "0191b2a4-7c1e-7000-8000-00000000000a";
    for (kind, id) in [("uuid", uuid), ("string", "7")] {
        let write = json!({"upsert_rows": [{"id": id}], "schema": {"id": kind}});
        server
            .admin("POST", &format!("/v2/namespaces/{kind}"), write)
            .await;
        let receipt = server
            .admin(
                "POST",
                &format!("/v1/namespaces/{kind}/erase"),
                json!({"ids": [id]}),
            )
            .await;
        assert_eq!(receipt["rows_erased"], 1, "{kind}");
    }
}

#[tokio::test]
async fn wrong_erasure_is_refused_and_changes_nothing() {
    let server = Server::new().await;
    server.write(upsert(1..=3)).await.ok();
    let keys = server.rig.keys("").await;
    for (path, body, status, part) in [
        (ERASE, json!({}), 400, "found neither"),
        (
            ERASE,
            json!({"ids": [1], "filters": ["n", "Eq", 1]}),
            400,
            "found both",
        ),
        (ERASE, json!({"ids": []}), 400, "at least one id"),
        (
            ERASE,
            json!({"ids": [1.5]}),
            422,
            "unsigned integers or strings",
        ),
        (ERASE, json!({"ids": ["one"]}), 400, "id"),
        (
            ERASE,
            json!({"filters": ["mistyped", "NotEq", 1]}),
            400,
            "mistyped",
        ),
        (ERASE, json!({"ids": [1], "dryrun": true}), 400, "dry_run"),
        (
            "/v1/namespaces/t/erase?dry_run=true",
            json!({"ids": [1]}),
            400,
            "JSON body",
        ),
        (
            "/v1/namespaces/missing/erase",
            json!({"ids": [1]}),
            404,
            "missing",
        ),
    ] {
        server
            .call(OPERATOR, "POST", path, body)
            .await
            .refused(status, part);
    }
    assert_eq!(server.rig.keys("").await, keys);
    let read_only = json!({"read_only": true});
    server
        .admin("PATCH", "/v1/namespaces/t/metadata", read_only)
        .await;
    let keys = server.rig.keys("").await;
    let answer = server
        .call(OPERATOR, "POST", ERASE, json!({"ids": [1]}))
        .await;
    assert!(answer.text.contains("read-only"), "{}", answer.text);
    assert_eq!(server.rig.keys("").await, keys);
}

#[tokio::test(start_paused = true)]
async fn running_erasure_tells_its_progress_and_then_its_receipt() {
    let server = Server::with_rig(slow_rig(), |_| {})
        .await
        .with_holders()
        .await;
    let mut request = request_as(OPERATOR, "POST", ERASE, json!({"ids": [1]}));
    request
        .headers_mut()
        .insert("prefer", "respond-async, wait=0".parse().expect("a header"));
    let token = server.send(request).await.ok()["token"].take();
    let path = format!(
        "/v1/namespaces/t/operations/{}",
        token.as_str().expect("a token")
    );
    let mut steps = Vec::new();
    let status = loop {
        let mut status = server.admin("GET", &path, Value::Null).await;
        if status["status"] == "finished" {
            break status;
        }
        steps.push(status["progress"]["step"].take());
        elacsym_engine::runtime::clock::sleep_ms(1).await;
    };
    assert!(steps.contains(&json!("rewriting segments")), "{steps:?}");
    assert_eq!(status["result"]["success"]["rows_erased"], 1, "{status}");
}
