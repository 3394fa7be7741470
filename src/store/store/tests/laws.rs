use std::ops::Range;
use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use prometheus::Registry;

use super::super::case_folding::CaseInsensitiveBucket;
use super::super::conformance::{self, CHECKS};
use super::super::count::CountingLayer;
use super::super::fault::{CreateFault, FaultLayer, FaultRates};
use super::super::gate::Gate;
use super::super::hedge::HedgeLayer;
use super::super::instrument::{StoreMetrics, TelemetryLayer};
use super::super::local::LocalBucket;
use super::super::retry::{RetryLayer, RetryPolicy};
use super::super::{Bucket, CreateOutcome, GetOutcome, Layer, ListEntry, StoreError, StoreKind};
use super::{CounterEntropy, TickingClock, memory};

async fn assert_conforms(bucket: &dyn Bucket) {
    let verdict = conformance::check(bucket, &CounterEntropy::default()).await;
    assert_eq!(verdict, Ok(()));
    let left = bucket.list("", None, None).await.expect("it lists");
    assert_eq!(left, [], "scratch objects were left behind");
}

#[tokio::test]
async fn memory_store_passes_the_conformance_check() {
    assert_conforms(memory().as_ref()).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn local_store_passes_the_conformance_check() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let bucket = LocalBucket::open(dir.path()).await.expect("it opens");
    assert_conforms(&bucket).await;
}

#[tokio::test]
async fn every_decorator_passes_the_conformance_check() {
    let clock = Arc::new(TickingClock::default());
    let entropy = Arc::new(CounterEntropy::default());
    let metrics = StoreMetrics::register(&Registry::new()).expect("a new registry");
    let decorators: [Arc<dyn Bucket>; 6] = [
        Arc::new(RetryLayer::new(
            memory(),
            RetryPolicy::default(),
            clock.clone(),
            entropy.clone(),
        )),
        Arc::new(HedgeLayer::new(memory(), clock.clone())),
        Arc::new(Gate::new(memory(), entropy, "probe".to_owned())),
        Arc::new(CountingLayer::new(memory())),
        Arc::new(TelemetryLayer::new(memory(), metrics, clock)),
        Arc::new(FaultLayer::new(memory(), FaultRates::default(), 1)),
    ];
    for bucket in decorators {
        assert_conforms(bucket.as_ref()).await;
    }
}

/// A deliberate conformance defect.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Defect {
    /// Checks and writes non-atomically.
    CheckThenWrite,
    /// Overwrites on create.
    CreateOverwrites,
    /// Omits the last key of a listing.
    ForgetsOneKey,
    /// Lists in reverse.
    ListsBackwards,
    /// Starts at the key itself.
    StartsAtKey,
    /// Returns the whole object for a range.
    IgnoresRange,
    /// Fails on a missing key.
    DeleteFails,
    /// Keeps the old bytes.
    PutKeeps,
}

#[derive(Debug)]
struct BrokenBucket {
    inner: Arc<dyn Bucket>,
    defect: Defect,
}

#[async_trait]
impl Layer for BrokenBucket {
    fn wrapped(&self) -> &dyn Bucket {
        &*self.inner
    }

    async fn on_create(&self, key: &str, bytes: Bytes) -> Result<CreateOutcome, StoreError> {
        let created_outcome = Ok(CreateOutcome::Created { store_date: None });
        match self.defect {
            Defect::CheckThenWrite => {
                if !self.inner.get(key).await?.is_missing() {
                    return Ok(CreateOutcome::Exists);
                }
                tokio::task::yield_now().await;
                self.inner.put(key, bytes).await?;
                created_outcome
            }
            Defect::CreateOverwrites => {
                self.inner.put(key, bytes).await?;
                created_outcome
            }
            _ => self.inner.create(key, bytes).await,
        }
    }

    async fn on_put(&self, key: &str, bytes: Bytes) -> Result<(), StoreError> {
        if self.defect == Defect::PutKeeps {
            return self.inner.create(key, bytes).await.map(|_| ());
        }
        self.inner.put(key, bytes).await
    }

    async fn on_get_range(&self, key: &str, range: Range<u64>) -> Result<GetOutcome, StoreError> {
        if self.defect == Defect::IgnoresRange {
            return self.inner.get(key).await;
        }
        self.inner.get_range(key, range).await
    }

    async fn on_list(
        &self,
        prefix: &str,
        start_after: Option<&str>,
        limit: Option<usize>,
    ) -> Result<Vec<ListEntry>, StoreError> {
        let start = match self.defect {
            Defect::StartsAtKey => start_after.map(|key| key[..key.len() - 1].to_owned()),
            _ => start_after.map(str::to_owned),
        };
        let mut rows = self.inner.list(prefix, start.as_deref(), limit).await?;
        match self.defect {
            Defect::ForgetsOneKey => drop(rows.pop()),
            Defect::ListsBackwards => rows.reverse(),
            _ => {}
        }
        Ok(rows)
    }

    async fn on_delete(&self, key: &str) -> Result<(), StoreError> {
        if self.defect == Defect::DeleteFails && self.inner.get(key).await?.is_missing() {
            return Err(StoreError::determinate("delete", key, "no such key"));
        }
        self.inner.delete(key).await
    }
}

#[tokio::test]
async fn conformance_check_names_the_defect_of_a_broken_store() {
    let cases = [
        (Defect::CheckThenWrite, "create_race"),
        (Defect::CreateOverwrites, "create_twice"),
        (Defect::ForgetsOneKey, "list_complete"),
        (Defect::ListsBackwards, "list_complete"),
        (Defect::StartsAtKey, "list_start_after"),
        (Defect::IgnoresRange, "ranges"),
        (Defect::DeleteFails, "delete_missing"),
        (Defect::PutKeeps, "put_overwrites"),
    ];
    for (defect, check_name) in cases {
        let inner = memory();
        let bucket = BrokenBucket { inner, defect };
        let violation = conformance::check(&bucket, &CounterEntropy::default())
            .await
            .expect_err("a broken bucket must be refused");
        assert_eq!(violation.check_name, check_name, "{defect:?}: {violation}");
        assert!(CHECKS.iter().any(|(name, _)| *name == check_name));
    }
}

#[tokio::test]
async fn conformance_check_tolerates_a_lost_create_or_response() {
    // Creates count from 1: a new key, its two rejections, the first two of a race, and those of later checks.
    for nth in [1, 2, 3, 100, 101, 200, 201, 230, 231] {
        for fault in [CreateFault::Lose, CreateFault::LoseAnswer] {
            let bucket = FaultLayer::scripted(memory(), [(nth, fault)]);
            let verdict = conformance::check(&bucket, &CounterEntropy::default()).await;
            assert_eq!(verdict, Ok(()), "create {nth}: {fault:?}");
            assert!((1..=bucket.n_creates()).contains(&nth), "no create {nth}");
        }
    }
}

#[tokio::test]
async fn conformance_check_tolerates_periodically_lost_creates() {
    // The first check makes three creates, of which the store rejects the last two.
    let whole_run = FaultLayer::scripted(memory(), []);
    assert_conforms(&whole_run).await;
    for period in [2, 3, whole_run.n_creates()] {
        for fault in [CreateFault::Lose, CreateFault::LoseAnswer] {
            let faults = (1..=4).map(|run| (run * period, fault));
            assert_conforms(&FaultLayer::scripted(memory(), faults)).await;
        }
    }
}

#[tokio::test]
async fn conformance_check_reports_no_double_winner_under_network_faults() {
    for seed in 0..20 {
        let bucket = FaultLayer::new(memory(), FaultRates::network(), seed);
        let verdict = conformance::check(&bucket, &CounterEntropy::default()).await;
        // Faults may lose a response, but never produce two winners.
        if let Err(violation) = verdict {
            // No winner is legal here: a duplicated create returns `Exists` to the winner.
            let no_winner = violation.found.starts_with("\"0 of");
            let two_winners = violation.expected.contains("exactly one") && !no_winner;
            assert!(!two_winners, "seed {seed}: {violation}");
        }
    }
}

#[tokio::test]
async fn conformance_check_allows_case_insensitive_keys_only_in_a_local_store() {
    assert_conforms(&CaseInsensitiveBucket::new(StoreKind::Local)).await;
    let verdict = conformance::check(
        &CaseInsensitiveBucket::new(StoreKind::Http),
        &CounterEntropy::default(),
    )
    .await;
    assert_eq!(verdict.expect_err("one key").check_name, "case_sensitive");
}
