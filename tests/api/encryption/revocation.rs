//! A revoked key closes all that a server has cached of its namespace, and stops no work on the others.

use std::sync::Arc;

use elacsym_engine::engine::RunOptions;
use elacsym_engine::engine::fsck::{self, Finding};
use elacsym_engine::error::Code;
use elacsym_engine::runtime::SeededEntropy;
use elacsym_engine::store::Bucket;
use elacsym_engine::types::NamespaceName;
use serde_json::{Value, json};

use super::{KeyedStore, first_rows, rig, rows, under};
use crate::rig::{QUERY, Rig, WRITE, assert_includes};

/// Revokes the key `own-1`, and waits until servers check it again.
fn revoke(rig: &Rig, store: &KeyedStore) {
    store.revoked.lock().insert("own-1".to_owned());
    rig.clock.advance_ms(60_000);
}

#[tokio::test]
async fn first_request_after_the_recheck_reads_nothing_from_the_cached_view() {
    let filter = json!(["text", "Eq", "word1"]);
    let query = json!({"rank_by": ["id", "asc"], "limit": 3, "filters": filter});
    let mut union = query.clone();
    union["namespaces"] = json!(["t"]);
    for (path, body) in [
        ("query/estimate", query),
        ("/v1/namespaces/t-plain/query/estimate", union),
        // Neither of these writes reaches the store, and each tells something of the documents.
        (WRITE, json!({"delete_by_filter": ["text", "Eq", "absent"]})),
        (WRITE, json!({"patch_rows": [{"id": 1, "text": 7}]})),
    ] {
        let (rig, store) = rig();
        rig.write(rows(0..5, under("own-1"))).await;
        rig.write_to("t-plain", rows(0..5, Value::Null)).await;
        revoke(&rig, &store);
        rig.refused("POST", path, body, 403, "encryption key").await;
    }
}

#[tokio::test]
async fn server_that_had_the_revoked_namespace_open_serves_the_next_of_that_name() {
    let (mut rig, store) = rig();
    rig.write(rows(0..5, under("own-1"))).await;
    let other = rig.another();
    other.ok("DELETE", WRITE, Value::Null).await;
    other.write(rows(7..8, Value::Null)).await;
    revoke(&rig, &store);
    assert_eq!(rig.ids(first_rows()).await, [7]);
}

/// Creates `t`, its branch, and a deleted and a purged namespace under the key `own-1`, and `t-plain` after them.
async fn create_namespaces(rig: &Rig) {
    for name in ["t", "t-deleted", "t-erased"] {
        rig.write_to(name, rows(0..5, under("own-1"))).await;
        rig.post(&format!("/v1/namespaces/{name}/flush")).await;
    }
    let branch = json!({"branch_from_namespace": "t"});
    rig.write_to("t-branch", branch).await;
    let purge = "/v2/namespaces/t-erased?purge=true";
    rig.ok("DELETE", purge, Value::Null).await;
    rig.engine.admin().reap(false).await.expect("reaps");
    let deletion = "/v2/namespaces/t-deleted";
    rig.ok("DELETE", deletion, Value::Null).await;
    rig.write_to("t-plain", rows(0..3, Value::Null)).await;
}

/// The findings of a check that passes.
async fn check(rig: &Rig, name: Option<&str>) -> elacsym_engine::error::Result<Vec<Finding>> {
    let name = name.map(NamespaceName::parse).transpose()?;
    let mut findings = Vec::new();
    fsck::check(
        Arc::clone(&rig.store) as _,
        Arc::clone(&rig.clock) as _,
        Arc::new(SeededEntropy::new(1)),
        name.as_ref(),
        &mut |finding| findings.push(finding.clone()),
    )
    .await?;
    Ok(findings)
}

#[tokio::test]
async fn list_and_totals_of_the_operator_skip_and_name_revoked_namespaces() {
    let (mut rig, store) = rig();
    create_namespaces(&rig).await;
    revoke(&rig, &store);
    let cold = rig.another();
    for server in [&rig, &cold] {
        assert_includes(
            &server.get("/v1/admin/namespaces").await,
            json!({"namespaces": [{"id": "t-plain"}], "skipped": ["t", "t-branch"]}),
        );
        assert_includes(
            &server.get("/v1/admin/stats").await,
            json!({"total_namespaces": 3, "total_vectors": 3, "partial": true, "skipped": ["t", "t-branch"]}),
        );
    }
    store.revoked.lock().clear();
    let totals = rig.get("/v1/admin/stats").await;
    assert_eq!(totals["total_vectors"], 13);
    assert!(totals["skipped"].is_null() && totals["partial"].is_null());
}

#[tokio::test]
async fn fsck_skips_and_names_live_deleted_and_purged_namespaces_under_a_revoked_key() {
    let (rig, store) = rig();
    create_namespaces(&rig).await;
    rig.write_to("t-erased", rows(0..3, Value::Null)).await;
    revoke(&rig, &store);
    let findings = format!("{:?}", check(&rig, None).await.expect("a check"));
    for name in ["t", "t-branch", "t-deleted", "t-erased"] {
        let reason = format!("namespace `{name}` is revoked");
        assert!(findings.contains(&reason), "{findings}");
    }
    assert_eq!(rig.findings().await, Vec::<String>::new());
    let findings = check(&rig, Some("t-erased")).await.expect("a check");
    assert!(matches!(findings[..], [Finding::Skipped { .. }]));
    let error = check(&rig, Some("t")).await.expect_err("nothing to check");
    assert_eq!(error.code(), Code::EncryptionKeyUnavailable);
}

#[tokio::test]
async fn fsck_does_not_take_the_damage_of_a_skipped_namespace_for_mended() {
    let (mut rig, store) = rig();
    rig.write(rows(0..5, under("own-1"))).await;
    rig.post("flush").await;
    let documents = rig.keys(".parquet").await.remove(0);
    let damage = store.objects.put(&documents, "damaged".into()).await;
    damage.expect("stored");
    rig.restart().await;
    assert_eq!(rig.call("POST", QUERY, first_rows()).await.0, 500);
    rig.restart().await;
    assert_eq!(rig.keys("quarantine/").await.len(), 1);
    revoke(&rig, &store);
    assert_eq!(rig.findings().await, Vec::<String>::new());
}

#[tokio::test]
async fn collection_and_maintenance_of_the_bucket_go_past_revoked_namespaces() {
    let (mut rig, store) = rig();
    create_namespaces(&rig).await;
    revoke(&rig, &store);
    let job = rig.another_with(|options| options.gc.undelete_grace_ms = 0);
    let admin = job.engine.admin();
    assert_eq!(admin.mark_strays(false).await.expect("a pass"), 0);
    let (_, failures) = admin.reap_with_failures(false).await.expect("a pass");
    assert!(!failures.is_empty());
    for (_, error) in failures {
        assert_eq!(error.code(), Code::EncryptionKeyUnavailable);
    }
    let options = RunOptions {
        time_limit_ms: 600_000,
        sweep_interval_ms: 0,
    };
    let report = job.engine.jobs().run_once(options).await.expect("a run");
    assert!(report.has_swept && report.flushes == 1, "{report:?}");
    assert_eq!(report.failures.len(), 2);
}

#[tokio::test]
async fn erasure_beside_backups_under_a_revoked_key_keeps_every_file_that_they_need() {
    let (rig, store) = rig();
    rig.write(rows(0..5, under("own-1"))).await;
    rig.post("flush").await;
    rig.ok("POST", "backups", json!({"name": "first"})).await;
    rig.write(rows(5..9, Value::Null)).await;
    rig.ok("POST", "backups", json!({"name": "second"})).await;
    // The second backup now shares files that carry the id of no manifest.
    rig.ok("DELETE", "backups/first", Value::Null).await;
    let files = rig.keys("/files/").await;
    let purge = format!("{WRITE}?purge=true");
    rig.ok("DELETE", &purge, Value::Null).await;
    rig.write(rows(0..5, Value::Null)).await;
    rig.ok("POST", "backups", json!({"name": "plain"})).await;
    assert!(rig.keys("/files/").await.len() > files.len());
    revoke(&rig, &store);
    let erasure = json!({"ids": [1], "drop_backups": true});
    for _ in 0..2 {
        rig.ok("POST", "erase", erasure.clone()).await;
        assert_eq!(rig.keys("/files/").await, files);
    }
    store.revoked.lock().clear();
    let restore = json!({"target": "t-restored", "include_erased": true});
    rig.ok("POST", "backups/second/restore", restore).await;
    let documents = rig.documents("t-restored").await;
    assert_eq!(documents.as_array().map(Vec::len), Some(9));
}
