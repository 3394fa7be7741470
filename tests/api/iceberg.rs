//! Iceberg tables, as far as their metadata shows. `tests/analytics` reads them with other programs.

use std::sync::Arc;

use elacsym_engine::engine::EngineOptions;
use elacsym_engine::store::dated::DatedBucket;
use elacsym_engine::store::object::ObjectBucket;
use elacsym_engine::store::{Bucket, GetOutcome, StoreKind};
use elacsym_engine::types::NamespaceName;
use serde_json::{Value, json};

use super::branches::{books, compact, fill};
use super::rig::{GOLDEN_DELAY_MS, Rig, START, assert_includes, forgetful};

const TABLES: &str = "/iceberg/v1/namespaces/default/tables";
const TABLE: &str = "/iceberg/v1/namespaces/default/tables/t";
const ROOT: &str = "test://bucket";
const HOUR_MS: u64 = 3_600_000;

/// A server on a store that passes for a directory, and dates its objects by a clock of its own.
fn dated_rig(change: impl FnOnce(&mut EngineOptions)) -> (Rig, Arc<DatedBucket>) {
    let memory = Arc::new(ObjectBucket::memory());
    let bucket =
        Arc::new(DatedBucket::new(memory, StoreKind::Local, START as i64 * 1_000).named(ROOT));
    (Rig::on(Arc::clone(&bucket) as _, change), bucket)
}

#[tokio::test]
async fn tags_times_attributes_are_charged_to_the_memory_budget() {
    let (rig, _bucket) = dated_rig(|options| options.growth_bytes = 2 << 20);
    let mut row = Value::from_iter((0..100).map(|number| (format!("a{number}"), number)));
    row["id"] = json!(1);
    rig.write(json!({"upsert_rows": [row]})).await;
    for number in 0..5 {
        if number == 2 {
            rig.get(TABLE).await;
        }
        rig.ok("POST", "snapshots", json!({"name": format!("s{number}")}))
            .await;
    }
    let (status, answer) = rig.call("GET", TABLE, Value::Null).await;
    assert!(
        status == 503 && answer.to_string().contains("one for each snapshot"),
        "{answer}"
    );
}

/// The summary of the snapshot that a branch or tag names.
fn summary<'a>(table: &'a Value, name: &str) -> &'a Value {
    let metadata = &table["metadata"];
    let mut snapshots = metadata["snapshots"].as_array().expect("snapshots").iter();
    let snapshot =
        snapshots.find(|snapshot| snapshot["snapshot-id"] == metadata["refs"][name]["snapshot-id"]);
    &snapshot.expect(name)["summary"]
}

/// The keys of the data files that the stored Iceberg manifests below `prefix` name.
async fn data_files(rig: &Rig, prefix: &str) -> Vec<String> {
    let mut keys = Vec::new();
    for manifest in rig
        .keys(".data.avro")
        .await
        .iter()
        .filter(|key| key.starts_with(prefix))
    {
        let GetOutcome::Found(object) = rig.store.get(manifest).await.expect("a read") else {
            panic!("{manifest} is missing");
        };
        let text = String::from_utf8_lossy(&object.bytes);
        let urls = text
            .split(ROOT)
            .filter_map(|rest| rest.strip_prefix('/')?.split_once(".parquet"));
        keys.extend(urls.map(|(stem, _)| format!("{stem}.parquet")));
    }
    keys
}

async fn replace_all_files(rig: &mut Rig) {
    for edition in 4..7 {
        rig.write(books(0..80, edition)).await;
        compact(rig, "t").await;
    }
    rig.collect().await;
}

#[tokio::test]
async fn two_servers_describe_one_state_with_the_same_files() {
    let (mut rig, _) = dated_rig(forgetful);
    fill(&rig).await;
    let table = rig.get(TABLE).await;
    assert_includes(
        summary(&table, "main"),
        json!({"elacsym.rows": "67", "total-data-files": "3"}),
    );
    let (other, keys) = (rig.another(), rig.keys("").await);
    assert_eq!(other.get(TABLE).await, table);
    assert_eq!(rig.keys("").await, keys);

    for key in rig.keys("/iceberg/").await {
        rig.store.delete(&key).await.expect("a delete");
    }
    assert_eq!(other.get(TABLE).await, table);
    assert_eq!(rig.keys("").await, keys);
}

#[tokio::test]
async fn only_loading_a_table_stores_metadata() {
    let (mut rig, _) = dated_rig(forgetful);
    fill(&rig).await;
    rig.ok("POST", "snapshots", json!({"name": "monday"})).await;
    replace_all_files(&mut rig).await;
    assert_includes(
        &rig.get(TABLES).await,
        json!({"identifiers": [{"namespace": ["default"], "name": "t"}]}),
    );
    assert_eq!(rig.call("HEAD", TABLE, Value::Null).await.0, 204);
    assert_eq!(rig.keys("iceberg").await, [""; 0]);

    let collection_requests = async || {
        let (name, before) = (
            NamespaceName::parse("t").expect("a name"),
            rig.store.snapshot(),
        );
        rig.engine
            .admin()
            .collect(&name, false)
            .await
            .expect("collects");
        (rig.store.snapshot() - before).requests()
    };
    rig.get(TABLE).await;
    collection_requests().await;
    let with_metadata = collection_requests().await;
    for key in rig.keys("/iceberg/").await {
        rig.store.delete(&key).await.expect("a delete");
    }
    assert_eq!(collection_requests().await, with_metadata);
}

#[tokio::test]
async fn files_stay_for_the_retention_period_however_old_the_state() {
    let (mut rig, bucket) = dated_rig(|options| {
        forgetful(options);
        options.history_ms = HOUR_MS;
    });
    let clock = Arc::clone(&rig.clock);
    let pass_ms = |ms: u64| {
        clock.advance_ms(ms);
        bucket.pass_ms(ms as i64);
    };
    fill(&rig).await;
    rig.post("flush").await;
    pass_ms(5 * HOUR_MS);
    rig.get(TABLE).await;
    let files = [rig.keys("/iceberg/").await, data_files(&rig, "").await].concat();
    let n_stored = async |rig: &Rig| {
        rig.keys("")
            .await
            .iter()
            .filter(|key| files.contains(key))
            .count()
    };

    replace_all_files(&mut rig).await;
    pass_ms(HOUR_MS - 1);
    replace_all_files(&mut rig).await;
    assert_eq!(n_stored(&rig).await, files.len());
    pass_ms(1);
    replace_all_files(&mut rig).await;
    assert_eq!(n_stored(&rig).await, 0);
}

#[tokio::test]
async fn metadata_of_a_tag_is_an_orphan_once_its_snapshot_is_deleted() {
    let (mut rig, _) = dated_rig(forgetful);
    fill(&rig).await;
    for name in ["monday", "main"] {
        rig.ok("POST", "snapshots", json!({"name": name})).await;
    }
    replace_all_files(&mut rig).await;
    let table = rig.get(TABLE).await;
    assert_eq!(summary(&table, "monday")["elacsym.rows"], "67");
    assert_eq!(summary(&table, "main")["elacsym.rows"], "80");
    assert!(table["metadata"]["properties"]["elacsym.omitted-tag.main"].is_string());
    replace_all_files(&mut rig).await;
    let tag_files = rig.keys("/iceberg/").await;
    assert_eq!(data_files(&rig, "").await.len(), 3);

    for name in ["monday", "main"] {
        rig.ok("DELETE", &format!("snapshots/{name}"), Value::Null)
            .await;
    }
    let findings = rig.findings().await;
    let is_orphan = |key: &String| {
        findings
            .iter()
            .any(|text| text.starts_with("Orphan") && text.contains(key))
    };
    assert!(tag_files.iter().all(is_orphan), "{findings:?}");
    rig.collect().await;
    assert_eq!(rig.keys("/iceberg/").await, [""; 0]);
}

#[tokio::test]
async fn expiry_without_a_commit_gives_a_new_snapshot() {
    let (rig, _) = dated_rig(forgetful);
    rig.write(json!({"upsert_rows": [{"id": 1}, {"id": 2, "$ttl_seconds": 60}]}))
        .await;
    let before = rig.get(TABLE).await;
    rig.clock.advance_ms(60_000);
    let after = rig.get(TABLE).await;
    assert_eq!(summary(&before, "main")["elacsym.rows"], "2");
    assert_eq!(summary(&after, "main")["elacsym.rows"], "1");
    assert_ne!(
        before["metadata"]["current-snapshot-id"],
        after["metadata"]["current-snapshot-id"]
    );
}

#[tokio::test]
async fn outdated_segments_are_refused_until_each_is_rewritten() {
    let (rig, bucket) = dated_rig(forgetful);
    bucket.pass_ms(GOLDEN_DELAY_MS as i64);
    rig.load_golden("arrow-dialect").await;
    let documents = rig.documents("t").await;
    for n_left in ["3", "1"] {
        let (status, refusal) = rig.call("GET", TABLE, Value::Null).await;
        assert_eq!(status, 400);
        let error = json!({"type": "BadRequestException", "code": 400});
        assert_includes(
            &refusal,
            json!({"type": "segments_outdated", "details": {"found": n_left}, "error": error}),
        );
        assert_includes(
            &rig.post("compact?rewrite=2").await,
            json!({"triggered": true, "segments_after": 3}),
        );
    }
    assert_eq!(rig.post("compact?rewrite=2").await["triggered"], false);
    assert_eq!(summary(&rig.get(TABLE).await, "main")["elacsym.rows"], "28");
    assert_eq!(rig.documents("t").await, documents);
}

#[tokio::test]
async fn table_of_a_branch_outlives_its_source() {
    let (mut rig, _) = dated_rig(forgetful);
    fill(&rig).await;
    rig.write_to("copy", json!({"branch_from_namespace": "t"}))
        .await;
    rig.get(TABLE).await;
    let table = rig.get(&format!("{TABLES}/copy")).await;
    assert_eq!(
        table["metadata"]["refs"].as_object().expect("refs").len(),
        1
    );
    rig.ok("DELETE", "/v2/namespaces/t?purge=true", Value::Null)
        .await;
    rig.collect().await;

    assert_eq!(
        rig.call("GET", TABLE, Value::Null).await.1["error"]["type"],
        "NoSuchTableException"
    );
    let prefix = format!(
        "ns/{}/",
        table["metadata"]["table-uuid"].as_str().expect("an id")
    );
    assert!(
        rig.keys("/iceberg/")
            .await
            .iter()
            .all(|key| key.starts_with(&prefix))
    );
    let mut named_files = data_files(&rig, &prefix).await;
    named_files.sort();
    assert_eq!(
        (named_files.len(), &named_files),
        (3, &rig.keys(".parquet").await)
    );
    assert_eq!(
        summary(&rig.get(&format!("{TABLES}/copy")).await, "main")["elacsym.rows"],
        "67"
    );
}

#[tokio::test]
async fn listings_come_in_pages_of_the_wanted_size_only_with_a_token() {
    let rig = Rig::new();
    for name in ["a", "b", "c"] {
        rig.write_to(name, books(0..1, 1)).await;
    }
    for (path, field) in [
        (TABLES, "identifiers"),
        ("/iceberg/v1/namespaces", "namespaces"),
    ] {
        let whole = rig.get(&format!("{path}?pageSize=1")).await;
        let names = whole[field].as_array().expect("names");
        assert!(names.len() >= 3, "{whole}");
        for size in [1, 2, 3, 5_000] {
            let mut token = json!("");
            for chunk in names.chunks(size) {
                let after = token.as_str().expect("a further page");
                let page = rig
                    .get(&format!("{path}?pageToken={after}&pageSize={size}"))
                    .await;
                assert_eq!(page[field], json!(chunk));
                token = page["next-page-token"].clone();
            }
            assert_eq!(token, Value::Null, "{path} by {size}");
        }
        let without_room = format!("{path}?pageToken=&pageSize=0");
        assert_eq!(rig.call("GET", &without_room, Value::Null).await.0, 400);
    }
}

#[tokio::test]
async fn store_in_memory_has_no_tables() {
    let rig = Rig::new();
    rig.write(books(0..1, 1)).await;
    let (status, refusal) = rig.call("GET", TABLE, Value::Null).await;
    assert_eq!(status, 400, "{refusal}");
}
