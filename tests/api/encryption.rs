//! Customer-managed keys, on a store that records the key of each object and can revoke one. `tests/deployment` has a real store.

mod erasure;
mod revocation;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use elacsym_engine::store::encryption::current_key;
use elacsym_engine::store::object::ObjectBucket;
use elacsym_engine::store::{Bucket, CreateOutcome, GetOutcome, ListEntry, StoreError, StoreKind};
use elacsym_engine::types::NamespaceName;
use elacsym_engine::types::document::{Document, RawValue};
use elacsym_engine::types::lock::Mutex;
use elacsym_engine::types::write::WriteBatch;
use serde_json::{Value, json};

use super::rig::{QUERY, Rig, WRITE};

#[derive(Debug)]
struct KeyedStore {
    objects: ObjectBucket,
    /// The key of every object that was ever written.
    keys: Mutex<BTreeMap<String, Option<String>>>,
    revoked: Mutex<BTreeSet<String>>,
}

impl KeyedStore {
    fn check(&self, object: &str, key: Option<&String>) -> Result<(), StoreError> {
        match key.is_some_and(|key| self.revoked.lock().contains(key)) {
            true => Err(StoreError::key_refused(
                "use",
                object,
                "the key is disabled",
            )),
            false => Ok(()),
        }
    }

    fn note_write(&self, object: &str) -> Result<(), StoreError> {
        let key = current_key().map(|key| key.name.clone());
        self.check(object, key.as_ref())?;
        self.keys.lock().insert(object.to_owned(), key);
        Ok(())
    }

    fn note_read(&self, object: &str) -> Result<(), StoreError> {
        let key = self.keys.lock().get(object).cloned().flatten();
        self.check(object, key.as_ref())
    }

    /// The keys of the objects whose names have one of `parts`.
    fn keys_of(&self, parts: &[&str]) -> BTreeSet<Option<String>> {
        let keys = self.keys.lock();
        let keys = keys
            .iter()
            .filter(|(object, _)| parts.iter().any(|part| object.contains(part)));
        keys.map(|(_, key)| key.clone()).collect()
    }
}

#[async_trait]
impl Bucket for KeyedStore {
    async fn create(&self, key: &str, bytes: Bytes) -> Result<CreateOutcome, StoreError> {
        self.note_write(key)?;
        self.objects.create(key, bytes).await
    }

    async fn put(&self, key: &str, bytes: Bytes) -> Result<(), StoreError> {
        self.note_write(key)?;
        self.objects.put(key, bytes).await
    }

    async fn get(&self, key: &str) -> Result<GetOutcome, StoreError> {
        self.note_read(key)?;
        self.objects.get(key).await
    }

    async fn get_range(&self, key: &str, range: Range<u64>) -> Result<GetOutcome, StoreError> {
        self.note_read(key)?;
        self.objects.get_range(key, range).await
    }

    async fn list(
        &self,
        prefix: &str,
        start_after: Option<&str>,
        limit: Option<usize>,
    ) -> Result<Vec<ListEntry>, StoreError> {
        self.objects.list(prefix, start_after, limit).await
    }

    async fn delete(&self, key: &str) -> Result<(), StoreError> {
        self.objects.delete(key).await
    }

    fn kind(&self) -> StoreKind {
        StoreKind::Memory
    }

    fn url(&self) -> &str {
        "s3://mock"
    }
}

fn rig() -> (Rig, Arc<KeyedStore>) {
    let store = Arc::new(KeyedStore {
        objects: ObjectBucket::memory(),
        keys: Mutex::default(),
        revoked: Mutex::default(),
    });
    let rig = Rig::on(Arc::clone(&store) as _, |options| {
        options.encryption.allowed_keys = vec!["t*=own-*".to_owned()];
        options.vector_index.min_rows = 10;
    });
    (rig, store)
}

fn under(key: &str) -> Value {
    json!({"mode": "customer-managed", "key_name": key})
}

fn rows(ids: Range<u64>, encryption: Value) -> Value {
    let row = |id: u64| json!({"id": id, "vector": [id, id % 7], "text": format!("word{id}")});
    json!({"upsert_rows": ids.map(row).collect::<Value>(), "distance_metric": "euclidean_squared", "encryption": encryption})
}

fn first_rows() -> Value {
    json!({"rank_by": ["id", "asc"], "limit": 3, "include_attributes": true})
}

#[tokio::test]
async fn every_object_of_a_namespace_and_of_what_is_made_from_it_has_its_key() {
    let (mut rig, store) = rig();
    rig.write(rows(0..40, under("own-1"))).await;
    rig.post("flush").await;
    // A server that has never seen the key in a request.
    rig.restart().await;
    rig.write(rows(30..60, Value::Null)).await;
    rig.compact_into_vector_index().await;
    let searchable = json!({"text": {"type": "string", "full_text_search": true}});
    rig.ok("POST", "schema", searchable).await;
    rig.ok("POST", "snapshots", json!({"name": "s"})).await;
    rig.ok("POST", "backups", json!({"name": "b"})).await;
    let branch = |encryption| json!({"branch_from_namespace": "t", "encryption": encryption});
    let (path, plain) = ("/v2/namespaces/t-branch", json!({"mode": "default"}));
    rig.refused("POST", path, branch(plain), 400, "`dest_encryption`")
        .await;
    rig.write_to("t-branch", branch(under("own-1"))).await;
    rig.write_to("t-copy", json!({"copy_from_namespace": "t"}))
        .await;
    rig.restart().await;
    rig.write_to("t-branch", rows(70..72, Value::Null)).await;
    rig.ok("POST", "merge", json!({"from": "t-branch"})).await;
    rig.ok("POST", "backups/b/restore", json!({"target": "t-restored"}))
        .await;
    rig.ok("POST", "backups/b/restore", json!({})).await;
    rig.ok("POST", "erase", json!({"ids": [1]})).await;
    rig.ok("DELETE", "/v2/namespaces/t-branch?purge=true", Value::Null)
        .await;
    rig.collect().await;
    let own_key = BTreeSet::from([Some("own-1".to_owned())]);
    for part in ["ns/", "backups/", "~hint", ".vix", "/pins/"] {
        assert_eq!(
            store.keys_of(&[part]),
            own_key,
            "{part}: {:?}",
            store.keys.lock()
        );
    }
    for name in ["t", "t-copy", "t-restored"] {
        let metadata = rig.get(&format!("/v2/namespaces/{name}/metadata")).await;
        assert_eq!(metadata["encryption"], under("own-1"), "{name}");
    }
    assert_eq!(
        rig.get("metadata").await["encryption"],
        json!({"cmek": {"key_name": "own-1"}})
    );
}

#[tokio::test]
async fn workers_of_a_distributed_load_write_under_the_key() -> elacsym_engine::error::Result<()> {
    let (mut rig, store) = rig();
    rig.write(rows(0..1, under("own-1"))).await;
    let name = &NamespaceName::parse("t")?;
    let job = rig.engine.loads().begin(name).await?;
    let document = |id| Document {
        id: RawValue::Int(id),
        attributes: vec![(
            "vector".into(),
            RawValue::Numbers {
                values: vec![id as f64, 1.0],
                integers: false,
            },
        )],
    };
    let worker = rig.another();
    let mut writer = worker.engine.loads().segment_writer(name, &job).await?;
    writer
        .write(WriteBatch::upsert((1..40).map(document).collect()))
        .await?;
    let (indexer, segments) = (rig.another(), writer.finish().await?);
    let segments = indexer.engine.loads().index(name, &job, segments).await?;
    rig.engine.loads().commit(name, &job, segments).await?;
    assert_eq!(rig.all_ids().await, Vec::from_iter(0..40));
    for part in ["ns/", ".vix"] {
        assert_eq!(
            store.keys_of(&[part]),
            [Some("own-1".to_owned())].into(),
            "{part}"
        );
    }
    Ok(())
}

#[tokio::test]
async fn load_creates_its_namespace_with_its_key_or_writes_nothing() {
    let (rig, store) = rig();
    let load = async |key: &str, id: u64| {
        let encryption = under(key)
            .to_string()
            .replace('"', "%22")
            .replace('{', "%7B")
            .replace('}', "%7D");
        let path = format!("bulk?format=json&encryption={encryption}");
        rig.call("POST", &path, json!({"id": id})).await.0
    };
    assert_eq!(load("foreign", 1).await, 400);
    assert_eq!(rig.call("GET", "metadata", Value::Null).await.0, 404);
    assert_eq!(load("own-1", 2).await, 200);
    assert_eq!(load("own-1", 3).await, 200);
    assert_eq!(load("own-2", 4).await, 400);
    assert_eq!(rig.all_ids().await, [2, 3]);
    assert_eq!(store.keys_of(&["ns/"]), [Some("own-1".to_owned())].into());
}

#[tokio::test]
async fn copy_changes_the_key_and_a_later_namespace_of_the_name_has_its_own() {
    let (rig, store) = rig();
    rig.write(rows(0..5, json!({"cmek": {"key_name": "own-1"}})))
        .await;
    rig.ok("POST", "backups", json!({"name": "b"})).await;
    let with_context = json!({"mode": "customer-managed", "key_name": "own-2", "encryption_context": {"team": "é"}});
    for (name, encryption) in [("t2", with_context), ("plain", json!({"mode": "default"}))] {
        let source = json!({"source_namespace": "t", "dest_encryption": encryption});
        rig.write_to(name, json!({"copy_from_namespace": source}))
            .await;
        let metadata = rig.get(&format!("/v2/namespaces/{name}/metadata")).await;
        assert_eq!(metadata["encryption"], encryption);
    }
    rig.ok("DELETE", WRITE, Value::Null).await;
    rig.write(rows(0..5, Value::Null)).await;
    rig.refused(
        "POST",
        "backups/b/restore",
        json!({}),
        400,
        "restore it to a new `target`",
    )
    .await;
    rig.ok("POST", "backups", json!({"name": "c"})).await;
    store.revoked.lock().insert("own-1".to_owned());
    rig.clock.advance_ms(60_000);
    rig.ok("POST", "backups/c/restore", json!({"target": "again"}))
        .await;
    for name in ["t", "t2", "plain", "again"] {
        assert_eq!(
            rig.documents(name).await.as_array().map(Vec::len),
            Some(5),
            "{name}"
        );
    }
}

#[tokio::test]
async fn revoked_key_closes_its_namespace_within_the_recheck_and_no_other() {
    let (mut rig, store) = rig();
    rig.write(rows(0..20, under("own-1"))).await;
    rig.ok("POST", "backups", json!({"name": "b"})).await;
    rig.write_to("t-other", rows(0..20, under("own-2"))).await;
    rig.write_to("t-branch", json!({"branch_from_namespace": "t"}))
        .await;
    let mut eventual = first_rows();
    eventual["consistency"] = json!({"level": "eventual"});
    let expected = rig.query(first_rows()).await["rows"].take();
    store.revoked.lock().insert("own-1".to_owned());
    rig.clock.advance_ms(60_000);
    let cold = rig.another();
    for server in [&rig, &cold] {
        for (method, path, body) in [
            ("POST", QUERY, eventual.clone()),
            ("POST", QUERY, first_rows()),
            ("POST", "/v2/namespaces/t-branch/query", first_rows()),
            ("GET", "documents/1", Value::Null),
            ("GET", "documents/1/history", Value::Null),
            ("GET", "schema", Value::Null),
            ("POST", WRITE, rows(0..1, Value::Null)),
            (
                "POST",
                "/v2/namespaces/t-copy",
                json!({"copy_from_namespace": "t"}),
            ),
        ] {
            let (status, answer) = server.call(method, path, body).await;
            assert_eq!(
                (status, &answer["type"]),
                (403, &json!("encryption_key_unavailable")),
                "{path}: {answer}"
            );
        }
        server.write_to("t-other", rows(20..21, Value::Null)).await;
        server
            .ok("POST", "/v1/namespaces/t-other/erase", json!({"ids": [1]}))
            .await;
        server.get("/v1/namespaces").await;
        server.get("/health").await;
    }
    store.revoked.lock().clear();
    assert_eq!(rig.query(first_rows()).await["rows"], expected);
    assert_eq!(cold.query(first_rows()).await["rows"], expected);
}

#[tokio::test]
async fn key_that_is_not_allowed_usable_or_well_formed_is_refused_and_changes_nothing() {
    let (rig, store) = rig();
    store.revoked.lock().insert("own-disabled".to_owned());
    rig.write_to("t-plain", rows(0..1, Value::Null)).await;
    rig.post("/v1/namespaces/t-plain/flush").await;
    let keys = rig.keys("").await;
    let copy = |encryption| json!({"copy_from_namespace": "t-plain", "encryption": encryption});
    let branch = json!({"branch_from_namespace": "t-plain", "encryption": under("own-1")});
    for (name, body, status, part) in [
        (
            "t",
            rows(0..1, under("theirs")),
            400,
            "`encryption.allowed_keys`",
        ),
        (
            "other",
            rows(0..1, under("own-1")),
            400,
            "`encryption.allowed_keys`",
        ),
        ("t", copy(under("theirs")), 400, "`encryption.allowed_keys`"),
        (
            "t",
            rows(0..1, under("own-disabled")),
            400,
            "`own-disabled` cannot be used",
        ),
        ("t", rows(0..1, under("own-\r\n")), 400, "`key_name`"),
        (
            "t",
            rows(0..1, json!({"mode": "customer-managed"})),
            422,
            "key_name",
        ),
        (
            "t",
            rows(
                0..1,
                json!({"mode": "customer_managed", "key_name": "own-1"}),
            ),
            422,
            "customer-managed",
        ),
        (
            "t",
            rows(0..1, json!({"key_name": "own-1"})),
            400,
            "customer-managed",
        ),
        (
            "t",
            rows(0..1, json!({"mode": "default", "key_name": "own-1"})),
            400,
            "customer-managed",
        ),
        ("t", branch, 400, "`dest_encryption`"),
        (
            "t-plain",
            rows(0..1, under("own-1")),
            400,
            "fixed when a namespace is created",
        ),
    ] {
        rig.refused(
            "POST",
            &format!("/v2/namespaces/{name}"),
            body,
            status,
            part,
        )
        .await;
    }
    assert_eq!(rig.keys("").await, keys);
    let directory = Rig::with(|options| options.encryption.allowed_keys = vec!["*=*".to_owned()]);
    directory
        .refused("POST", WRITE, rows(0..1, under("k")), 400, "the API of S3")
        .await;
}
