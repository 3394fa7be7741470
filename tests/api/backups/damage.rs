//! Backups after damage to earlier ones, and the changes that the schedule skips.

use std::sync::Arc;

use elacsym_engine::engine::EngineOptions;
use elacsym_engine::store::Bucket;
use serde_json::{Value, json};

use super::{back_up, names};
use crate::branches::{books, compact, fill};
use crate::rig::{Rig, assert_includes, forgetful};

const HOUR_MS: u64 = 3_600_000;

fn hourly(options: &mut EngineOptions) {
    forgetful(options);
    (options.backup.interval_ms, options.backup.keep) = (HOUR_MS, 2);
}

/// Runs the schedule in its next interval, and returns the names of the backups.
async fn next_hour(rig: &Rig) -> Vec<String> {
    rig.clock.advance_ms(HOUR_MS);
    rig.engine.backups().back_up_all().await.expect("lists");
    names(rig, "t").await
}

async fn flip_byte(bucket: &Arc<impl Bucket>, key: &str) {
    let found = bucket.get(key).await.expect("a get").into_bytes();
    let mut bytes = found.expect("listed").to_vec();
    let middle = bytes.len() / 2;
    bytes[middle] ^= 1;
    bucket.put(key, bytes.into()).await.expect("a put");
}

#[tokio::test]
async fn corrupt_or_missing_backup_file_is_copied_again_by_the_next_backup() {
    for (suffix, is_missing) in [(".parquet", false), (".idx", false), (".idx", true)] {
        let rig = Rig::with(hourly);
        fill(&rig).await;
        let damage = async |skipped: &[String]| {
            let mut keys = rig.keys("!/files/").await;
            keys.retain(|key| key.ends_with(suffix) && !skipped.contains(key));
            if is_missing {
                rig.store.delete(&keys[0]).await.expect("a delete");
            } else {
                flip_byte(&rig.store, &keys[0]).await;
            }
        };
        back_up(&rig, "first").await;
        let first = rig.keys("!/files/").await;
        damage(&[]).await;
        assert_includes(&back_up(&rig, "second").await, json!({"copied_files": 1}));
        rig.get("backups/second/verify").await;
        damage(&first).await;
        let scheduled = next_hour(&rig).await.pop().expect("a backup");
        let path = format!("backups/{scheduled}/restore");
        rig.ok("POST", &path, json!({"target": "test"})).await;
        assert_eq!(rig.documents("test").await, rig.documents("t").await);
    }
}

#[tokio::test]
async fn corrupt_backup_record_or_manifest_stops_neither_listing_nor_scheduled_backups() {
    for part in ["!/names/", "!/manifests/"] {
        let rig = Rig::with(hourly);
        fill(&rig).await;
        let damaged = next_hour(&rig).await.remove(0);
        flip_byte(&rig.store, &rig.keys(part).await[0]).await;
        let second = next_hour(&rig).await.pop().expect("a backup");
        assert_ne!(second, damaged);
        rig.get(&format!("backups/{second}/verify")).await;
        let expected = (part == "!/names/").then(|| [damaged.clone()]);
        assert_eq!(rig.get("backups").await["unreadable"], json!(expected));
        rig.ok("DELETE", &format!("backups/{damaged}"), Value::Null)
            .await;
        assert_eq!(rig.get("backups").await["unreadable"], Value::Null);
        rig.get(&format!("backups/{second}/verify")).await;
    }
}

#[tokio::test]
async fn scheduled_backup_runs_after_every_content_change_but_not_after_maintenance() {
    let mut rig = Rig::with(hourly);
    fill(&rig).await;
    rig.ok("POST", "snapshots", json!({"name": "start"})).await;
    let mut kept = next_hour(&rig).await;
    let unfilterable = json!({"edition": {"type": "int", "filterable": false}});
    let changes = [
        ("POST", "/v2/namespaces/t", books(0..1, 7)),
        ("POST", "/v2/namespaces/t", json!({"deletes": [2]})),
        ("POST", "documents/3/soft-delete", Value::Null),
        ("POST", "schema", unfilterable),
        ("PUT", "config/compaction", json!({"enabled": true})),
        ("POST", "snapshots/start/restore", Value::Null),
    ];
    for (n, (method, path, body)) in changes.into_iter().enumerate() {
        rig.ok(method, path, body).await;
        if n % 2 == 0 {
            compact(&rig, "t").await;
        }
        let changed = next_hour(&rig).await;
        assert!(changed.last() > kept.last(), "{path}");
        kept = changed;
        compact(&rig, "t").await;
        assert_eq!(next_hour(&rig).await, kept, "a merge after {path}");
        rig.ok("POST", "snapshots", json!({"name": format!("s{n}")}))
            .await;
        rig.collect().await;
        assert_eq!(next_hour(&rig).await, kept, "a snapshot after {path}");
    }
}
