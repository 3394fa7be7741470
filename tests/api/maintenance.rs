//! Maintenance and settings beside a second server, retained history and a failing store.

use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};

use async_trait::async_trait;
use bytes::Bytes;
use elacsym::store::object::ObjectBucket;
use elacsym::store::{Bucket, CreateOutcome, GetOutcome, ListEntry, StoreError, StoreKind};
use serde_json::{Value, json};

use super::rig::{Rig, WRITE};

#[tokio::test]
async fn maintenance_reaches_a_namespace_that_another_server_created_again() {
    for route in ["flush", "compact", "expire"] {
        // With `reads`, the first server has seen that its namespace was deleted.
        for reads in [false, true] {
            let mut first = Rig::new();
            let second = first.another();
            first.write(json!({"upsert_rows": [{"id": 1}]})).await;
            second.ok("DELETE", WRITE, Value::Null).await;
            if reads {
                first
                    .refused("GET", "stats", Value::Null, 404, "not found")
                    .await;
            }
            second.write(json!({"upsert_rows": [{"id": 2}]})).await;
            first.post(route).await;
            let unflushed = &second.get("metadata").await["index"]["status"] == "updating";
            assert_eq!(unflushed, route == "expire", "{route}");
            assert_eq!(first.all_ids().await, [2], "{route}");
        }
    }
}

#[tokio::test]
async fn states_before_the_first_flush_are_retained_like_later_ones() {
    let mut rig = Rig::with(|options| {
        (options.history_ms, options.keep_blocks) = (u64::MAX, 0);
        options.rotation.slots_max = 4;
    });
    let mut positions = Vec::new();
    for id in 0..16 {
        let written = rig.write(json!({"upsert_rows": [{"id": id}]})).await;
        positions.push(written["seq"].clone());
        if id >= 12 {
            rig.post("flush").await;
        }
    }
    rig.restart().await;
    for (seq, last_id) in positions.into_iter().zip(0..) {
        let past = json!({"as_of": {"seq": seq}, "rank_by": ["id", "asc"], "limit": 100});
        assert_eq!(rig.ids(past).await, Vec::from_iter(0..=last_id));
    }
}

/// A store that refuses one read.
#[derive(Debug)]
struct RefusingBucket {
    inner: ObjectBucket,
    /// The reads that pass before it; negative once it has been refused.
    reads_left: AtomicI64,
}

impl RefusingBucket {
    fn admit(&self, key: &str) -> Result<(), StoreError> {
        if self.reads_left.fetch_sub(1, Ordering::SeqCst) == 0 {
            return Err(StoreError::determinate("get", key, "refused"));
        }
        Ok(())
    }
}

#[async_trait]
impl Bucket for RefusingBucket {
    async fn create(&self, key: &str, bytes: Bytes) -> Result<CreateOutcome, StoreError> {
        self.inner.create(key, bytes).await
    }

    async fn put(&self, key: &str, bytes: Bytes) -> Result<(), StoreError> {
        self.inner.put(key, bytes).await
    }

    async fn get(&self, key: &str) -> Result<GetOutcome, StoreError> {
        self.admit(key)?;
        self.inner.get(key).await
    }

    async fn get_range(&self, key: &str, range: Range<u64>) -> Result<GetOutcome, StoreError> {
        self.admit(key)?;
        self.inner.get_range(key, range).await
    }

    async fn list(
        &self,
        prefix: &str,
        start_after: Option<&str>,
        limit: Option<usize>,
    ) -> Result<Vec<ListEntry>, StoreError> {
        self.inner.list(prefix, start_after, limit).await
    }

    async fn delete(&self, key: &str) -> Result<(), StoreError> {
        self.inner.delete(key).await
    }

    fn kind(&self) -> StoreKind {
        self.inner.kind()
    }

    fn url(&self) -> &str {
        self.inner.url()
    }
}

#[tokio::test]
async fn committed_change_is_never_reported_as_failed() {
    for (method, route, change, pointer) in [
        ("POST", "schema", json!({"n": "int"}), "/n"),
        (
            "PATCH",
            "metadata",
            json!({"read_only": true}),
            "/read_only",
        ),
        (
            "PUT",
            "config/compaction",
            json!({"enabled": false}),
            "/enabled",
        ),
    ] {
        let mut n_failures = 0;
        for reads in 0.. {
            let bucket = Arc::new(RefusingBucket {
                inner: ObjectBucket::memory(),
                reads_left: AtomicI64::new(-1),
            });
            let rig = Rig::on(Arc::clone(&bucket) as _, |_| {});
            rig.write(json!({"upsert_rows": [{"id": 1}]})).await;
            let before = rig.get(route).await;
            bucket.reads_left.store(reads, Ordering::SeqCst);
            let (status, response) = rig.call(method, route, change.clone()).await;
            let was_refused = bucket.reads_left.swap(-1, Ordering::SeqCst) < 0;
            let is_changed = rig.get(route).await.pointer(pointer) != before.pointer(pointer);
            let is_in_doubt = response["type"] == "outcome_unknown";
            assert!(
                is_in_doubt || is_changed == (status == 200),
                "{route}, read {reads}: {response}"
            );
            n_failures += u32::from(status != 200);
            if !was_refused {
                break;
            }
        }
        assert!(n_failures > 0, "{route}");
    }
}
