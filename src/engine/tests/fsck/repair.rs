//! Repairs of in-memory stores: rebuilt objects, unrepairable ones, and no overwrites.

use std::collections::BTreeMap;

use super::*;
use crate::engine::fsck::{Repair, check_and_repair};

type Objects = BTreeMap<String, Bytes>;

async fn objects(bucket: &Arc<dyn Bucket>) -> Objects {
    let mut found = BTreeMap::new();
    for key in keys(bucket, "").await {
        let bytes = bucket.get(&key).await.expect("it answers").into_bytes();
        found.insert(key, bytes.expect("it is there"));
    }
    found
}

async fn damage(bucket: &Arc<dyn Bucket>, key: &str) {
    let whole = bucket.get(key).await.expect("it answers").into_bytes();
    let mut bytes = whole.expect("it is there").to_vec();
    let at = bytes.len() / 3;
    bytes[at] ^= 8;
    bucket.put(key, bytes.into()).await.expect("a put");
}

async fn repair(bucket: &Arc<dyn Bucket>) -> (CheckReport, Vec<Repair>) {
    let engine = Engine::new(flushed_world(bucket), EngineOptions::default());
    engine.drain();
    let mut repairs = Vec::new();
    let mut told = |repair: &Repair| repairs.push(repair.clone());
    let done = check_and_repair(&engine, None, false, &mut |_| {}, &mut told).await;
    let done = done.expect("the store answers");
    engine.finish().await;
    (done, repairs)
}

fn all(allow_degraded: bool) -> Query {
    Query {
        rank_by: RankBy::Id,
        limit: 100,
        per: None,
        refinement: None,
        offset: 0,
        paging: Paging::Off,
        filter: None,
        include: Include::Everything,
        compute: Vec::new(),
        distance_metric: None,
        consistency: Consistency::Strong,
        allow_degraded,
    }
}

async fn rows(bucket: &Arc<dyn Bucket>) -> String {
    let engine = Engine::new(flushed_world(bucket), EngineOptions::default());
    let reply = engine
        .query_one(&name(), all(false))
        .await
        .expect("a reply");
    engine.finish().await;
    format!("{:?}", reply.rows)
}

/// Makes a server detect and mark corruption without repairing it.
async fn mark(bucket: &Arc<dyn Bucket>) {
    let engine = Engine::new(flushed_world(bucket), EngineOptions::default());
    engine.drain();
    let _ = engine.query_one(&name(), all(true)).await;
    engine.finish().await;
}

#[tokio::test]
async fn repair_rebuilds_corrupt_and_missing_indexes_without_overwriting() {
    let (bucket, _) = flushed().await;
    let expected = rows(&bucket).await;
    let indexes = keys(&bucket, ".idx").await;
    damage(&bucket, &indexes[0]).await;
    bucket.delete(&indexes[1]).await.expect("a delete");
    mark(&bucket).await;
    let before = objects(&bucket).await;
    let (done, found) = run(&bucket).await;
    assert_eq!((done.damaged, done.missing), (1, 1), "{found:?}");
    assert_eq!(objects(&bucket).await, before, "a check changes nothing");
    let (done, repairs) = repair(&bucket).await;
    assert!(done.is_clean(), "{done:?}: {repairs:?}");
    let rebuilt = indexes.iter().map(|object| Repair::Rebuilt {
        object: object.clone(),
    });
    for rebuilt in rebuilt {
        assert!(repairs.contains(&rebuilt), "{repairs:?}");
    }
    assert_eq!(done.past, 2, "older states refer to them");
    assert_eq!(rows(&bucket).await, expected);
    let advisory = |key: &str| key.ends_with("/head") || key.ends_with("~hint");
    let after = objects(&bucket).await;
    for (key, bytes) in before.iter().filter(|(key, _)| !advisory(key)) {
        assert!(after.get(key) == Some(bytes), "{key}");
    }
    // Their markers are obsolete once no state references them.
    let no_history = EngineOptions {
        history_ms: 0,
        ..EngineOptions::default()
    };
    let engine = Engine::new(flushed_world(&bucket), no_history);
    for id in 30..34 {
        engine
            .write(&name(), upsert(id..id + 1), None)
            .await
            .expect("a commit");
        engine.flush(&name()).await.expect("a flush");
    }
    engine
        .admin()
        .collect(&name(), false)
        .await
        .expect("a pass");
    engine.finish().await;
    assert!(!keys(&bucket, path::QUARANTINE).await.is_empty());
    let (done, repairs) = repair(&bucket).await;
    assert_eq!((done.past, done.quarantined), (0, 0), "{repairs:?}");
    assert!(
        repairs.iter().any(
            |repair| matches!(repair, Repair::Unmarked { object, .. } if indexes.contains(object))
        ),
        "{repairs:?}"
    );
    assert_eq!(keys(&bucket, path::QUARANTINE).await, [""; 0]);
}

#[tokio::test]
async fn repair_restores_the_only_name_record_when_it_is_missing() {
    let (bucket, _) = flushed().await;
    let expected = rows(&bucket).await;
    let record = path::name_record(&name(), 1);
    let before = objects(&bucket).await;
    bucket.delete(&record).await.expect("a delete");
    let (done, repairs) = repair(&bucket).await;
    assert!(done.is_clean(), "{repairs:?}");
    let object = record.clone();
    assert_eq!(repairs, [Repair::Rewritten { object }]);
    assert_eq!(objects(&bucket).await[&record], before[&record]);
    assert_eq!(rows(&bucket).await, expected);
}

#[tokio::test]
async fn one_repair_mends_a_name_record_and_the_damage_that_the_record_hides() {
    for only_name in [None, Some(name())] {
        for ending in [".idx", "/head"] {
            let (bucket, _) = flushed().await;
            let expected = rows(&bucket).await;
            let hidden = keys(&bucket, ending).await.remove(0);
            damage(&bucket, &hidden).await;
            damage(&bucket, &path::name_record(&name(), 1)).await;
            let engine = Engine::new(flushed_world(&bucket), EngineOptions::default());
            engine.drain();
            let mut repairs = Vec::new();
            let mut on_repair = |repair: &Repair| repairs.push(repair.clone());
            let report = check_and_repair(
                &engine,
                only_name.as_ref(),
                false,
                &mut |_| {},
                &mut on_repair,
            )
            .await;
            let report = report.expect("the store answers");
            engine.finish().await;
            assert!(
                report.is_clean() && report.advisory == 0,
                "{hidden}: {repairs:?}"
            );
            assert_eq!(repairs.len(), 2, "{hidden}: {repairs:?}");
            assert_eq!(rows(&bucket).await, expected);
        }
    }
}

#[tokio::test]
async fn repair_rewrites_corrupt_hints_and_removes_stale_quarantine_markers() {
    let (bucket, _) = flushed().await;
    let documents = keys(&bucket, ".parquet").await.remove(0);
    let whole = objects(&bucket).await;
    damage(&bucket, &documents).await;
    let torn = Bytes::from_static(b"torn");
    let copies = [keys(&bucket, "/head").await, keys(&bucket, "~hint").await].concat();
    assert_eq!(copies.len(), 2);
    for key in &copies {
        bucket.put(key, torn.clone()).await.expect("a put");
    }
    mark(&bucket).await;
    assert_eq!(keys(&bucket, path::QUARANTINE).await.len(), 1);
    let bytes = whole[&documents].clone();
    bucket.put(&documents, bytes).await.expect("a put");
    let (done, repairs) = repair(&bucket).await;
    assert!(done.is_clean() && done.advisory == 0, "{repairs:?}");
    let rewritten = copies.iter().map(|object| Repair::Rewritten {
        object: object.clone(),
    });
    for rewritten in rewritten {
        assert!(repairs.contains(&rewritten), "{repairs:?}");
    }
    let unmarked =
        |repair: &Repair| matches!(repair, Repair::Unmarked { object, .. } if *object == documents);
    assert!(repairs.iter().any(unmarked), "{repairs:?}");
    assert_eq!(keys(&bucket, path::QUARANTINE).await, [""; 0]);
    let (done, repairs) = repair(&bucket).await;
    assert_eq!((done.is_clean(), repairs), (true, Vec::new()));
}

#[tokio::test]
async fn unrepairable_objects_are_reported_and_left_unchanged() {
    for (first, part) in [
        (".parquet", "backup"),
        ("/wal/", "copy of the bucket"),
        (".idx", "parquet"),
        ("/genesis", "copy of the bucket"),
    ] {
        let (bucket, _) = flushed().await;
        let object = keys(&bucket, first).await.pop().expect("one");
        if first == ".idx" {
            // Corrupt the documents too.
            damage(&bucket, &object.replace(".idx", ".parquet")).await;
        }
        damage(&bucket, &object).await;
        let before = objects(&bucket).await;
        let (done, repairs) = repair(&bucket).await;
        assert!(!done.is_clean(), "{object}");
        let left = repairs.iter().find_map(|repair| match repair {
            Repair::Left { object: left, why } if *left == object => Some(why),
            _ => None,
        });
        let why = left.unwrap_or_else(|| panic!("{object}: {repairs:?}"));
        assert!(why.contains(part), "{object}: {why}");
        let mut after = objects(&bucket).await;
        after.retain(|key, _| !key.starts_with(path::QUARANTINE));
        assert_eq!(after, before, "{object}");
    }
}

#[tokio::test]
async fn repair_restores_name_records_byte_for_byte() {
    let (bucket, _) = flushed().await;
    let engine = Engine::new(flushed_world(&bucket), EngineOptions::default());
    let write = async |id: i64| {
        let written = engine.write(&name(), upsert(id..id + 1), None).await;
        written.expect("a commit");
    };
    engine.delete(&name()).await.expect("a deletion");
    engine.undelete(&name()).await.expect("it is back");
    engine.delete(&name()).await.expect("a deletion");
    write(1).await;
    engine.purge(&name()).await.expect("a purge");
    engine.undelete(&name()).await.expect("the first is back");
    engine.delete(&name()).await.expect("a deletion");
    write(1).await;
    engine.finish().await;
    let expected = rows(&bucket).await;
    let whole = objects(&bucket).await;
    for k in 1..=9 {
        let key = path::name_record(&name(), k);
        for (is_hinted, is_missing) in [(true, false), (false, false), (true, k < 9)] {
            if !is_hinted {
                let hint = path::name_hint(&name());
                bucket.delete(&hint).await.expect("a delete");
            }
            if is_missing {
                bucket.delete(&key).await.expect("a delete")
            } else {
                damage(&bucket, &key).await
            }
            let (done, repairs) = repair(&bucket).await;
            assert!(done.is_clean(), "{k}: {repairs:?}");
            assert_eq!(objects(&bucket).await[&key], whole[&key], "record {k}");
            assert_eq!(rows(&bucket).await, expected);
        }
    }
}

#[tokio::test]
async fn snapshot_replaces_a_corrupt_manifest_but_reports_one_of_another_state() {
    for is_corrupt in [true, false] {
        let (bucket, _) = flushed().await;
        let engine = Engine::new(flushed_world(&bucket), EngineOptions::default());
        engine.flush(&name()).await.expect("a flush");
        engine.finish().await;
        let before = objects(&bucket).await;
        // The newest manifest is listed first.
        let manifests = keys(&bucket, "/manifest/").await;
        let engine = Engine::new(flushed_world(&bucket), EngineOptions::default());
        engine.query_one(&name(), all(false)).await.expect("rows");
        if is_corrupt {
            damage(&bucket, &manifests[0]).await;
        } else {
            let older = before[&manifests[1]].clone();
            bucket.put(&manifests[0], older).await.expect("a put");
        }
        let snapshot = engine.history().create_snapshot(&name(), "s").await;
        assert_eq!(snapshot.is_ok(), is_corrupt, "{snapshot:?}");
        let n_alarms = engine.health().await.divergence_alarms;
        assert_eq!(n_alarms, u64::from(!is_corrupt));
        let is_restored = objects(&bucket).await[&manifests[0]] == before[&manifests[0]];
        assert_eq!(is_restored, is_corrupt);
        engine.finish().await;
    }
}
