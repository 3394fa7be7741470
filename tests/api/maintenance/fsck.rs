//! `fsck` beside a server: a change at every request of a check, and a check at every step of a change.

use std::fmt;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use async_trait::async_trait;
use bytes::Bytes;
use elacsym_engine::engine::EngineOptions;
use elacsym_engine::engine::fsck::{self, Finding, Repair};
use elacsym_engine::error::Result;
use elacsym_engine::format::record::{self, StoreRecord};
use elacsym_engine::format::{access, path};
use elacsym_engine::store::object::ObjectBucket;
use elacsym_engine::store::{Bucket, CreateOutcome, GetOutcome, Layer, ListEntry, StoreError};
use elacsym_engine::types::{NamespaceId, NamespaceName};
use futures::FutureExt;
use futures::future::BoxFuture;
use serde_json::{Value, json};

use crate::rig::{Rig, WRITE, forgetful};

/// A store that awaits a hook before each request. The hook is told whether the request changes anything, and its key.
struct HookedBucket {
    inner: Arc<dyn Bucket>,
    hook: Box<Hook>,
    /// Listings lack the keys that end like this.
    unlisted: Option<String>,
}

type Hook = dyn Fn(bool, &str) -> BoxFuture<'static, ()> + Send + Sync;

impl HookedBucket {
    fn new(
        inner: &Arc<dyn Bucket>,
        hook: impl Fn(bool, &str) -> BoxFuture<'static, ()> + Send + Sync + 'static,
    ) -> Self {
        Self {
            inner: Arc::clone(inner),
            hook: Box::new(hook),
            unlisted: None,
        }
    }
}

impl fmt::Debug for HookedBucket {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.inner.fmt(formatter)
    }
}

#[async_trait]
impl Layer for HookedBucket {
    fn wrapped(&self) -> &dyn Bucket {
        &*self.inner
    }

    async fn on_create(&self, key: &str, bytes: Bytes) -> Result<CreateOutcome, StoreError> {
        (self.hook)(true, key).await;
        self.inner.create(key, bytes).await
    }

    async fn on_put(&self, key: &str, bytes: Bytes) -> Result<(), StoreError> {
        (self.hook)(true, key).await;
        self.inner.put(key, bytes).await
    }

    async fn on_delete(&self, key: &str) -> Result<(), StoreError> {
        (self.hook)(true, key).await;
        self.inner.delete(key).await
    }

    async fn on_get(&self, key: &str) -> Result<GetOutcome, StoreError> {
        (self.hook)(false, key).await;
        self.inner.get(key).await
    }

    async fn on_get_range(&self, key: &str, range: Range<u64>) -> Result<GetOutcome, StoreError> {
        (self.hook)(false, key).await;
        self.inner.get_range(key, range).await
    }

    async fn on_list(
        &self,
        prefix: &str,
        start_after: Option<&str>,
        limit: Option<usize>,
    ) -> Result<Vec<ListEntry>, StoreError> {
        (self.hook)(false, prefix).await;
        let mut listing = self.inner.list(prefix, start_after, limit).await?;
        if let Some(end) = &self.unlisted {
            listing.retain(|object| !object.key.ends_with(end));
        }
        Ok(listing)
    }
}

/// An action of a server.
#[derive(Debug, Clone, Copy)]
enum Step {
    Write,
    Flush,
    Delete,
    Undelete,
    Purge,
    DeleteTenant,
    /// Lets the undelete period pass, and removes the deleted namespaces.
    Reap,
    Compact,
    Snapshot,
    Branch,
    PurgeBranch,
}

use Step::*;

/// The steps before a check, and those beside it.
const STORIES: [(&[Step], &[Step]); 11] = [
    (&[], &[Purge, Reap]),
    (&[], &[Delete, Reap, Write]),
    (&[], &[DeleteTenant, Reap]),
    (&[], &[Snapshot, Write, Compact]),
    (&[Delete], &[Undelete, Write]),
    (&[Delete], &[Undelete, Delete, Write]),
    (&[Delete, Write], &[Purge, Undelete]),
    (&[Delete], &[DeleteTenant, Reap]),
    (&[Delete], &[Reap]),
    (&[Branch], &[Purge, PurgeBranch, Reap, Reap]),
    (&[Branch, Purge, Reap], &[PurgeBranch, Reap, Reap]),
];

fn options(options: &mut EngineOptions) {
    forgetful(options);
    options.gc.undelete_grace_ms = 1;
}

/// Starts a server whose random ids differ from those of the one that filled the store.
fn server(bucket: Arc<dyn Bucket>) -> Rig {
    Rig::on(bucket, options).another()
}

async fn perform(rig: &Rig, steps: &[Step]) {
    let name = NamespaceName::parse("t").expect("a name");
    let delete = async |path| drop(rig.ok("DELETE", path, Value::Null).await);
    for step in steps {
        match step {
            Write => drop(rig.write(json!({"upsert_rows": [{"id": 1}]})).await),
            Flush => drop(rig.post("flush").await),
            Delete => delete(WRITE).await,
            Undelete => rig.engine.undelete(&name).await.expect("an undelete"),
            Purge => delete("/v2/namespaces/t?purge=true").await,
            DeleteTenant => rig.engine.retire(&name).await.expect("a deletion"),
            Reap => {
                rig.clock.advance_ms(1);
                rig.engine.admin().reap(false).await.expect("a pass");
            }
            Compact => {
                rig.post("compact").await;
                rig.engine
                    .admin()
                    .collect(&name, false)
                    .await
                    .expect("a pass");
            }
            Snapshot => drop(rig.ok("POST", "snapshots", json!({"name": "s"})).await),
            Branch => drop(
                rig.write_to("b", json!({"branch_from_namespace": "t"}))
                    .await,
            ),
            PurgeBranch => delete("/v2/namespaces/b?purge=true").await,
        }
    }
}

/// A store with a segment and a tail in `t`, after `steps`.
async fn store_after(steps: &[Step]) -> Arc<dyn Bucket> {
    let bucket: Arc<dyn Bucket> = Arc::new(ObjectBucket::memory());
    let record = record::encode(&StoreRecord {
        store: NamespaceId("1".repeat(32).parse().expect("an id")),
        conformance: 1,
        level: None,
    });
    bucket.put(path::STORE, record.into()).await.expect("a put");
    let rig = Rig::on(Arc::clone(&bucket), options);
    perform(&rig, &[Write, Flush, Write]).await;
    perform(&rig, steps).await;
    rig.engine.finish().await;
    bucket
}

async fn copy_of(bucket: &Arc<dyn Bucket>) -> Arc<dyn Bucket> {
    let copy = ObjectBucket::memory();
    for object in bucket.list("", None, None).await.expect("a listing") {
        let bytes = bucket.get(&object.key).await.expect("a read").into_bytes();
        let bytes = bytes.expect("a listed object");
        copy.put(&object.key, bytes).await.expect("a put");
    }
    Arc::new(copy)
}

/// The outcome of `fsck --repair`.
#[derive(Debug, Default)]
struct Outcome {
    is_clean: bool,
    /// The findings, but for orphans and skipped prefixes.
    faults: Vec<Finding>,
    repairs: Vec<Repair>,
}

impl Outcome {
    fn is_silent(&self) -> bool {
        self.is_clean && self.faults.is_empty() && self.repairs.is_empty()
    }
}

async fn check_and_repair(bucket: Arc<dyn Bucket>) -> Result<Outcome> {
    let rig = Rig::on(bucket, options);
    rig.engine.drain();
    let mut outcome = Outcome::default();
    let mut on_finding = |finding: &Finding| {
        if !matches!(finding, Finding::Orphan { .. } | Finding::Skipped { .. }) {
            outcome.faults.push(finding.clone());
        }
    };
    let mut on_repair = |repair: &Repair| outcome.repairs.push(repair.clone());
    let report = fsck::check_and_repair(&rig.engine, None, false, &mut on_finding, &mut on_repair);
    outcome.is_clean = report.await?.is_clean();
    Ok(outcome)
}

/// Checks a store while a server performs `steps` before each request that `is_due` selects by its key.
async fn check_beside(
    bucket: &Arc<dyn Bucket>,
    steps: &'static [Step],
    is_due: impl Fn(&str) -> bool + Send + Sync + 'static,
) -> Result<Outcome> {
    let store = Arc::clone(bucket);
    let hooked = HookedBucket::new(bucket, move |_, key| {
        let rig = is_due(key).then(|| server(Arc::clone(&store)));
        let change = async move {
            if let Some(rig) = rig {
                perform(&rig, steps).await;
                rig.engine.finish().await;
            }
        };
        change.boxed()
    });
    check_and_repair(Arc::new(hooked)).await
}

/// Checks a copy of a store with `steps` before its request number `position`; `None` if it makes fewer.
async fn check_with_change_at(
    original: &Arc<dyn Bucket>,
    steps: &'static [Step],
    position: usize,
) -> Option<Outcome> {
    let n_requests = Arc::new(AtomicUsize::new(0));
    let counter = Arc::clone(&n_requests);
    let is_due = move |_: &str| counter.fetch_add(1, Ordering::SeqCst) == position;
    let outcome = check_beside(&copy_of(original).await, steps, is_due).await;
    (n_requests.load(Ordering::SeqCst) > position).then(|| outcome.expect("a complete check"))
}

#[tokio::test]
async fn fsck_finds_no_fault_if_a_server_acts_before_any_of_its_requests() {
    let mut failures = Vec::new();
    for (before, beside) in STORIES {
        let original = store_after(before).await;
        let mut position = 0;
        while let Some(outcome) = check_with_change_at(&original, beside, position).await {
            if !outcome.is_silent() {
                failures.push(format!("{before:?}, {beside:?} at {position}: {outcome:?}"));
            }
            position += 1;
        }
        assert!(position > 10, "{before:?}: {position} requests");
    }
    assert!(failures.is_empty(), "{failures:#?}");
}

#[tokio::test]
async fn fsck_finds_no_fault_between_any_two_steps_of_a_server() {
    for (before, beside) in STORIES {
        let bucket = store_after(before).await;
        let (sender, receiver) = std::sync::mpsc::channel();
        let store = Arc::clone(&bucket);
        let hooked = HookedBucket::new(&bucket, move |is_change, key| {
            let (store, sender, key) = (Arc::clone(&store), sender.clone(), key.to_owned());
            let check = async move {
                if is_change {
                    let outcome = check_and_repair(store).await;
                    sender.send((key, outcome)).expect("a receiver");
                }
            };
            check.boxed()
        });
        let rig = server(Arc::new(hooked));
        perform(&rig, beside).await;
        rig.engine.finish().await;
        let outcomes = Vec::from_iter(receiver.try_iter());
        assert!(outcomes.len() > 2, "{beside:?}: {outcomes:?}");
        for (key, outcome) in outcomes {
            let outcome = outcome.expect("a complete check");
            assert!(outcome.is_silent(), "{beside:?} before {key}: {outcome:?}");
        }
    }
}

/// Deletes the index file of the only segment, and returns its key.
async fn lose_index_file(bucket: &Arc<dyn Bucket>) -> String {
    let listing = bucket.list("", None, None).await.expect("a listing");
    let mut keys = listing.into_iter().map(|object| object.key);
    let key = keys.find(|key| key.ends_with(".idx")).expect("a file");
    bucket.delete(&key).await.expect("a delete");
    key
}

#[tokio::test]
async fn fsck_checks_the_files_of_a_namespace_that_is_undeleted_during_its_run() {
    let bucket = store_after(&[Delete]).await;
    let lost = lose_index_file(&bucket).await;
    let n_listings = AtomicUsize::new(0);
    let is_due = move |key: &str| {
        key.ends_with("/manifest/") && n_listings.fetch_add(1, Ordering::SeqCst) == 0
    };
    let outcome = check_beside(&bucket, &[Undelete], is_due).await;
    let outcome = outcome.expect("a complete check");
    assert!(
        matches!(&outcome.faults[..], [Finding::Missing { object, .. }] if *object == lost),
        "{outcome:?}"
    );
    assert!(outcome.repairs.contains(&Repair::Rebuilt { object: lost }));
}

#[tokio::test]
async fn repair_ends_clean_if_the_damaged_namespace_is_purged_before_its_turn() {
    let bucket = store_after(&[]).await;
    lose_index_file(&bucket).await;
    // The access log is checked after all namespaces.
    let n_listings = AtomicUsize::new(0);
    let is_due =
        move |key: &str| key == access::ENTRIES && n_listings.fetch_add(1, Ordering::SeqCst) == 0;
    let outcome = check_beside(&bucket, &[Purge, Reap], is_due).await;
    let outcome = outcome.expect("a complete check");
    assert!(
        outcome.faults.len() == 1 && outcome.is_clean && outcome.repairs.is_empty(),
        "{outcome:?}"
    );
}

#[tokio::test]
async fn fsck_that_every_truncation_overtakes_gives_up_instead_of_reporting_damage() {
    let bucket = store_after(&[]).await;
    let was_listed = AtomicUsize::new(0);
    // The first read after each listing of the manifests.
    let is_due = move |key: &str| {
        was_listed.swap(usize::from(key.ends_with("/manifest/")), Ordering::SeqCst) == 1
            && key.contains("/manifest/")
    };
    let steps = &[Write, Compact, Write, Compact];
    let error = check_beside(&bucket, steps, is_due).await;
    let error = error.expect_err("no stable state").to_string();
    assert!(error.contains("run the check again"), "{error}");
}

#[tokio::test]
async fn fsck_reads_a_record_that_a_listing_lacks_before_it_calls_it_missing() {
    let name = NamespaceName::parse("t").expect("a name");
    let record = |number| path::name_record(&name, number);
    for (steps, key) in [
        (&[][..], record(1)),
        (&[Delete, Undelete], record(1)),
        (&[Delete, Undelete], record(2)),
        (&[], access::key(access::ENTRIES, 1)),
    ] {
        let bucket = store_after(steps).await;
        let rig = server(Arc::clone(&bucket));
        for id in ["a", "b"] {
            rig.ok("POST", "/v1/admin/namespaces", json!({"id": id}))
                .await;
        }
        let mut hooked = HookedBucket::new(&bucket, |_, _| async {}.boxed());
        hooked.unlisted = Some(key.clone());
        let outcome = check_and_repair(Arc::new(hooked)).await.expect("a check");
        assert!(outcome.is_silent(), "{key}: {outcome:?}");
        bucket.delete(&key).await.expect("a delete");
        let outcome = check_and_repair(bucket).await.expect("a check");
        assert!(
            matches!(outcome.faults.first(), Some(Finding::Missing { object, .. }) if *object == key),
            "{key}: {outcome:?}"
        );
    }
}
