//! With the default settings, no call loses data that it does not name, or shows data that should be hidden.

use std::sync::Arc;

use elacsym_engine::engine::EngineOptions;
use elacsym_engine::store::object::ObjectBucket;
use serde_json::{Value, json};

use crate::rig::{Rig, ids};

const HOUR_MS: u64 = 60 * 60 * 1_000;

fn rows(ids: std::ops::Range<u64>) -> Value {
    json!({"upsert_rows": Vec::from_iter(ids.map(|id| json!({"id": id})))})
}

#[tokio::test]
async fn schedule_never_deletes_the_backups_of_another_namespace_of_the_name() {
    for loses_bucket in [true, false] {
        let vault = tempfile::tempdir().expect("a folder");
        let hourly = |options: &mut EngineOptions| {
            options.backup.url = Some(vault.path().to_string_lossy().into_owned());
            (options.backup.interval_ms, options.backup.keep) = (HOUR_MS, 2);
        };
        let mut rig = Rig::with(hourly);
        rig.write(rows(0..3)).await;
        rig.engine.backups().back_up_all().await.expect("a round");
        if loses_bucket {
            // Its first server would draw the same ids.
            rig = Rig::on(Arc::new(ObjectBucket::memory()), hourly).another();
        } else {
            rig.another()
                .ok("DELETE", "/v2/namespaces/t", Value::Null)
                .await;
        }
        for id in 10..15 {
            rig.clock.advance_ms(HOUR_MS);
            rig.write(rows(id..id + 1)).await;
            rig.engine.backups().back_up_all().await.expect("a round");
        }
        let listing = rig.get("backups").await;
        let backups = listing["backups"].as_array().expect("backups");
        assert_eq!(
            Vec::from_iter(backups.iter().map(|backup| &backup["rows"])),
            [3, 4, 5]
        );
        assert_ne!(backups[0]["namespace_id"], backups[1]["namespace_id"]);

        // After a restore, the backup is the namespace's own, and takes its turn.
        let name = backups[0]["name"].as_str().expect("a name");
        rig.post(&format!("backups/{name}/restore")).await;
        rig.clock.advance_ms(HOUR_MS);
        rig.engine.backups().back_up_all().await.expect("a round");
        let listing = rig.get("backups").await;
        let backups = listing["backups"].as_array().expect("backups");
        assert_eq!(
            Vec::from_iter(backups.iter().map(|backup| &backup["rows"])),
            [5, 3]
        );
    }
}

#[tokio::test]
async fn compaction_purges_soft_deleted_documents_only_if_a_parameter_or_setting_says_so() {
    for (purges_by_setting, call, is_kept) in [
        (false, "compact", true),
        (false, "compact?if_needed=true", true),
        (false, "compact?purge_soft_deleted=true", false),
        (true, "compact", false),
    ] {
        let rig = Rig::new();
        rig.write(rows(0..2)).await;
        rig.ok(
            "PUT",
            "config/compaction",
            json!({"purge_soft_deleted": purges_by_setting}),
        )
        .await;
        rig.post("documents/1/soft-delete").await;
        rig.post(call).await;
        let (status, _) = rig.call("POST", "documents/1/restore", Value::Null).await;
        assert_eq!(
            status == 200,
            is_kept,
            "{purges_by_setting} {call}: {status}"
        );
    }
}

#[tokio::test]
async fn key_whose_hidden_attribute_matches_nothing_is_refused_unless_it_insists() {
    let rig = Rig::new();
    let staff = json!({"upsert_rows": [{"id": 1, "salary": 5, "home": {"city": "Oslo"}}]});
    rig.write_to("staff-eu", staff).await;
    for (n, (namespaces, hidden, insists, suggestion)) in [
        ("staff-eu", "salery", false, Some("`salary`")),
        ("staff-*", "Salary", false, Some("`salary`")),
        ("*", "home.cty", false, Some("`home.city`")),
        ("staff-*", "salary", false, None),
        ("staff-eu", "home", false, None),
        ("staff-eu", "bonus", true, None),
        ("not-yet", "salary", false, None),
    ]
    .into_iter()
    .enumerate()
    {
        let key = json!({"name": format!("k{n}"), "role": "read", "namespaces": [namespaces], "hidden_attributes": [hidden],
            "allow_unknown_attributes": insists});
        let (status, reply) = rig.call("POST", "/v1/admin/keys", key).await;
        assert_eq!(
            status,
            if suggestion.is_some() { 400 } else { 200 },
            "{hidden}: {reply}"
        );
        assert!(
            suggestion.is_none_or(|name| reply.to_string().contains(name)),
            "{reply}"
        );
    }
}

#[tokio::test]
async fn rows_from_before_a_wide_attribute_are_flushed_and_merged_in_parts_that_fit() {
    let rig = Rig::with(|options| options.compaction.policy.target_bytes = 1 << 20);
    rig.write(rows(0..2_000)).await;
    rig.post("flush").await;
    rig.write(rows(2_000..4_000)).await;
    rig.write(json!({"schema": {"v": {"type": "[512]f32", "optional": true}}, "distance_metric": "cosine_distance",
        "upsert_rows": [{"id": 4_000, "v": vec![1; 512]}], "deletes": [0]})).await;
    rig.post("compact").await;
    // A row takes 2 KiB, so a segment has at most 512.
    let stats = rig.get("stats").await;
    assert!(stats["segments"]["count"].as_u64() >= Some(8), "{stats}");
    let page = rig
        .query(json!({"rank_by": ["id", "asc"], "limit": 5_000}))
        .await;
    assert_eq!(ids(&page), Vec::from_iter(1..=4_000));
}

#[tokio::test]
async fn erasure_deletes_the_replaced_segment_although_a_long_log_follows_a_snapshot() {
    let rig = Rig::new();
    rig.write(rows(0..1)).await;
    rig.ok("POST", "snapshots", json!({"name": "early"})).await;
    for _ in 0..4_200 {
        rig.write(rows(1..2)).await;
    }
    rig.post("compact").await;
    rig.write(rows(2..4)).await;
    let earlier_files = rig.keys(".parquet").await;
    rig.post("flush").await;
    let mut files = rig.keys(".parquet").await;
    files.retain(|file| !earlier_files.contains(file));
    assert_eq!(files.len(), 1);
    rig.ok("POST", "erase", json!({"ids": [2]})).await;
    assert!(!rig.keys(".parquet").await.contains(&files[0]));
}
