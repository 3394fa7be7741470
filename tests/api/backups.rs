//! Backups: sharing of files, verification, restores, and the schedule.

mod damage;
mod races;

use elacsym_engine::engine::EngineOptions;
use elacsym_engine::store::Bucket;
use serde_json::{Value, json};

use super::branches::{books, compact, fill};
use super::rig::{Rig, assert_includes, forgetful};

async fn back_up(rig: &Rig, name: &str) -> Value {
    rig.clock.advance_ms(1_000);
    rig.ok("POST", "backups", json!({"name": name})).await
}

async fn names(rig: &Rig, namespace: &str) -> Vec<String> {
    let listed = rig
        .get(&format!("/v1/namespaces/{namespace}/backups"))
        .await;
    listed["backups"]
        .as_array()
        .expect("backups")
        .iter()
        .map(|backup| backup["name"].as_str().expect("a name").to_owned())
        .collect()
}

#[tokio::test]
async fn backup_in_a_second_bucket_restores_into_an_empty_one_under_any_name() {
    let folder = tempfile::tempdir().expect("a folder");
    let url = format!("{}/vault", folder.path().display());
    let allow = |options: &mut EngineOptions| {
        options.remote.allowed_urls = vec![folder.path().display().to_string()]
    };
    let lost = Rig::with(allow);
    fill(&lost).await;
    lost.post("documents/5/soft-delete").await;
    let created = lost
        .ok(
            "POST",
            "backups",
            json!({"name": "monday", "destination_url": url}),
        )
        .await;
    assert_includes(
        &created,
        json!({"name": "monday", "rows": 67, "copied_files": 6, "copied_bytes": created["bytes"]}),
    );
    assert_eq!(lost.keys("backups/").await, Vec::<String>::new());
    let mut rig = Rig::with(allow);
    assert_includes(
        &rig.get(&format!("backups?destination_url={url}")).await,
        json!({"backups": [{"name": "monday", "rows": 67, "created_at": created["created_at"]}]}),
    );
    for (name, target) in [("t", Value::Null), ("other", json!("other"))] {
        rig.ok(
            "POST",
            "backups/monday/restore",
            json!({"destination_url": url, "target": target}),
        )
        .await;
        rig.collect().await;
        assert_eq!(rig.documents(name).await, lost.documents("t").await);
        rig.post(&format!("/v1/namespaces/{name}/documents/5/restore"))
            .await;
    }
    rig.refused(
        "POST",
        "backups/monday/restore",
        json!({"destination_url": url, "target": "other"}),
        409,
        "already exists",
    )
    .await;
    rig.refused(
        "GET",
        &format!("backups?destination_url={url}-typo"),
        Value::Null,
        404,
        "does not exist",
    )
    .await;
    let elsewhere = tempfile::tempdir().expect("a folder");
    rig.refused(
        "POST",
        "backups",
        json!({"name": "x", "destination_url": elsewhere.path().join("x")}),
        400,
        "remote.allowed_urls",
    )
    .await;
    assert!(!elsewhere.path().join("x").exists());
}

#[tokio::test]
async fn incremental_backup_copies_only_new_files_and_deleting_one_keeps_shared_files() {
    let rig = Rig::with(forgetful);
    fill(&rig).await;
    back_up(&rig, "first").await;
    assert_includes(
        &back_up(&rig, "same").await,
        json!({"copied_files": 0, "copied_bytes": 0}),
    );
    rig.write(books(100..105, 4)).await;
    assert_includes(
        &back_up(&rig, "more").await,
        json!({"copied_files": 2, "rows": 72}),
    );
    let expected = rig.documents("t").await;
    assert_includes(
        &rig.ok("POST", "backups", json!({"name": "whole", "full": true}))
            .await,
        json!({"copied_files": 8}),
    );
    for name in ["first", "whole", "same"] {
        rig.ok("DELETE", &format!("backups/{name}"), Value::Null)
            .await;
    }
    assert_eq!(
        (names(&rig, "t").await, rig.keys("/files/").await.len()),
        (vec!["more".to_owned()], 8)
    );
    rig.ok("POST", "backups/more/restore", json!({"target": "test"}))
        .await;
    rig.ok("DELETE", "backups/more", Value::Null).await;
    assert_eq!(
        (
            rig.keys("backups/").await.len(),
            rig.documents("test").await,
            rig.documents("t").await
        ),
        (0, expected.clone(), expected)
    );
    assert_eq!(
        rig.metric(r#"elacsym_backups_total{operation="create",result="ok"}"#),
        4.0
    );
}

#[tokio::test]
async fn restore_in_place_replaces_a_recreated_namespace_and_spares_its_neighbour() {
    let mut rig = Rig::with(forgetful);
    fill(&rig).await;
    rig.write_to("neighbour", books(0..3, 7)).await;
    let (then, neighbour) = (rig.documents("t").await, rig.documents("neighbour").await);
    back_up(&rig, "monday").await;
    rig.ok("DELETE", "/v2/namespaces/t?purge=true", Value::Null)
        .await;
    let behind = rig.another();
    for id in ["a", "b"] {
        behind
            .write(json!({"upsert_rows": [{"id": id, "title": 7}]}))
            .await;
    }
    rig.write(json!({"upsert_rows": [{"id": "c", "title": 8}]}))
        .await;
    rig.post("backups/monday/restore").await;
    assert_eq!(behind.documents("t").await, then);
    rig.in_every_place(async |rig| assert_eq!(rig.documents("t").await, then))
        .await;
    rig.collect().await;
    assert_eq!(
        (
            rig.documents("neighbour").await,
            names(&rig, "neighbour").await
        ),
        (neighbour, Vec::new())
    );
}

#[tokio::test]
async fn corrupt_or_missing_backup_object_fails_verify_and_restore_with_its_key() {
    let mut rig = Rig::with(forgetful);
    fill(&rig).await;
    back_up(&rig, "monday").await;
    rig.write(books(0..1, 9)).await;
    let now = rig.documents("t").await;
    for key in rig.keys("backups/").await {
        let whole = rig
            .store
            .get(&key)
            .await
            .expect("a get")
            .into_bytes()
            .expect("listed");
        let mut flipped = whole.to_vec();
        flipped[whole.len() / 2] ^= 1;
        for damaged in [Some(flipped), None]
            .into_iter()
            .filter(|damaged| damaged.is_some() || !key.contains("/names/"))
        {
            match damaged {
                Some(bytes) => rig.store.put(&key, bytes.into()).await.expect("a put"),
                None => rig.store.delete(&key).await.expect("a delete"),
            }
            rig.refused("GET", "backups/monday/verify", Value::Null, 500, &key)
                .await;
            for target in [Value::Null, json!("test")] {
                rig.refused(
                    "POST",
                    "backups/monday/restore",
                    json!({"target": target}),
                    500,
                    &key,
                )
                .await;
            }
        }
        rig.store.put(&key, whole).await.expect("a put");
    }
    rig.get("backups/monday/verify").await;
    assert_includes(
        &rig.get("/v1/namespaces").await,
        json!({"namespaces": [{"id": "t"}]}),
    );
    assert_eq!(rig.documents("t").await, now);
    for _ in 0..5 {
        rig.engine.admin().reap(false).await.expect("reaps");
    }
    rig.restart().await;
    assert_eq!(
        rig.keys("/seg/00000000000000000000/").await,
        Vec::<String>::new()
    );
}

#[tokio::test]
async fn backup_of_a_corrupt_segment_fails_and_leaves_no_backup_objects() {
    let rig = Rig::with(forgetful);
    fill(&rig).await;
    rig.post("flush").await;
    let key = rig.keys(".parquet").await.remove(1);
    rig.store.put(&key, "damaged".into()).await.expect("a put");
    rig.refused("POST", "backups", json!({"name": "monday"}), 500, &key)
        .await;
    assert_eq!(
        (
            rig.keys("backups/").await.len(),
            rig.metric(r#"elacsym_backups_total{operation="create",result="failed"}"#)
        ),
        (0, 1.0)
    );
}

#[tokio::test]
async fn scheduled_backup_covers_changed_namespaces_once_per_interval_and_keeps_the_newest() {
    let mut rig = Rig::with(|options| {
        forgetful(options);
        (
            options.backup.interval_ms,
            options.backup.keep,
            options.backup.prefix,
        ) = (3_600_000, 2, "t".to_owned());
    });
    let second = rig.another();
    for name in ["t", "t-idle", "other"] {
        rig.write_to(name, books(0..3, 0)).await;
    }
    back_up(&rig, "by-hand").await;
    for edition in 1..=4 {
        for server in [&rig, &second] {
            server.write(books(0..3, edition)).await;
            compact(server, "t").await;
            server.engine.backups().back_up_all().await.expect("lists");
        }
        rig.clock.advance_ms(3_600_000);
    }
    assert_eq!(
        names(&rig, "t").await,
        ["by-hand", "auto-20260101T020000Z", "auto-20260101T030000Z"]
    );
    assert_eq!(
        (names(&rig, "t-idle").await, names(&rig, "other").await),
        (vec!["auto-20260101T000000Z".to_owned()], Vec::new())
    );
    assert_eq!(rig.keys("backups/t!/files/").await.len(), 3 * 2);
}

#[tokio::test]
async fn invalid_backup_request_is_refused_with_the_cause() {
    let rig = Rig::new();
    fill(&rig).await;
    back_up(&rig, "b").await;
    for (method, path, body, status, part) in [
        (
            "POST",
            "backups",
            json!({"name": "b"}),
            409,
            "already has a backup `b`",
        ),
        (
            "POST",
            "backups",
            json!({"name": "../b"}),
            400,
            "invalid backup name",
        ),
        (
            "POST",
            "/v1/namespaces/none/backups",
            json!({"name": "b"}),
            404,
            "`none`",
        ),
        (
            "POST",
            "backups/x/restore",
            Value::Null,
            404,
            "no backup `x`",
        ),
        ("DELETE", "backups/x", Value::Null, 404, "no backup `x`"),
        (
            "DELETE",
            "backups/..%2Fb",
            Value::Null,
            400,
            "invalid backup name",
        ),
        (
            "GET",
            "backups?url=x",
            Value::Null,
            400,
            "`destination_url`",
        ),
    ] {
        rig.refused(method, path, body, status, part).await;
    }
}
