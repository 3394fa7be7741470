//! Every process obeys the periods that the bucket records, and no single wrong clock ends one early.

use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};

use async_trait::async_trait;
use bytes::Bytes;

use super::{all, engine_beside, memory, name, rows, upsert, world_on};
use crate::engine::{Engine, EngineOptions, RetentionPeriod, World};
use crate::error::Code;
use crate::query::request::{AsOf, Point, QueryRequest};
use crate::runtime::ManualClock;
use crate::store::dated::DatedBucket;
use crate::store::{Bucket, CreateOutcome, GetOutcome, Layer, StoreError, StoreKind};
use crate::types::{Timestamp, WalSeq};

const BEGIN_MS: i64 = 1_700_000_000_000;
const HOUR_MS: u64 = 60 * 60 * 1_000;
const DAY_MS: u64 = 24 * HOUR_MS;

fn store(kind: StoreKind) -> Arc<DatedBucket> {
    Arc::new(DatedBucket::new(memory(), kind, BEGIN_MS))
}

/// The options of a process that was given only the bucket.
fn defaults() -> EngineOptions {
    let mut options = EngineOptions {
        obeys_retention_record: true,
        ..EngineOptions::default()
    };
    options.gc.enabled = false;
    options
}

fn for_a_month() -> EngineOptions {
    let mut options = defaults();
    options.history_ms = 30 * DAY_MS;
    options.gc.undelete_grace_ms = 30 * DAY_MS;
    options
}

/// Writes a row, and replaces it and its segment. Returns the position of its first version.
async fn overwrite(engine: &Engine) -> WalSeq {
    let first = engine.write(&name(), upsert([(1, 10)]), None).await;
    for year in 11..15 {
        engine.flush(&name()).await.expect("a flush");
        engine
            .write(&name(), upsert([(1, year)]), None)
            .await
            .expect("a commit");
    }
    engine.compact(&name(), false).await.expect("a merge");
    first.expect("a commit").seq
}

async fn has_state(engine: &Engine, seq: WalSeq) -> bool {
    let request = QueryRequest {
        as_of: Some(Point::Seq(AsOf {
            seq,
            namespace: None,
        })),
        ..QueryRequest::from(all())
    };
    match engine.query(&name(), &request).await {
        Err(error) if error.code() == Code::StateNotRetained => false,
        response => response.map(|_| true).expect("a response"),
    }
}

/// Whether a past state and a deleted namespace outlast two days of collections by processes with these options.
async fn outlasts(
    store: &Arc<DatedBucket>,
    server: &Engine,
    options: EngineOptions,
) -> (bool, bool) {
    let collector = |seed| {
        engine_beside(
            store,
            seed,
            EngineOptions {
                keep_blocks: 0,
                ..options.clone()
            },
        )
    };
    let seq = overwrite(server).await;
    for seed in 2..4 {
        store.pass_ms(DAY_MS.cast_signed());
        collector(seed)
            .admin()
            .collect(&name(), false)
            .await
            .expect("a pass");
    }
    let has_history = has_state(&collector(4), seq).await;
    server.delete(&name()).await.expect("dropped");
    store.pass_ms(2 * DAY_MS.cast_signed());
    collector(5).admin().reap(false).await.expect("a pass");
    (has_history, server.undelete(&name()).await.is_ok())
}

fn small_blocks(mut options: EngineOptions) -> EngineOptions {
    options.rotation.slots_max = 3;
    options
}

#[tokio::test]
async fn process_with_shorter_periods_obeys_the_record_until_that_is_shortened() {
    for kind in [StoreKind::Local, StoreKind::Http] {
        for is_shortened in [false, true] {
            let store = store(kind);
            for period in RetentionPeriod::ALL {
                store
                    .put(&period.marker(0), Bytes::new())
                    .await
                    .expect("a marker");
            }
            let server = engine_beside(&store, 1, small_blocks(for_a_month()));
            server.shared.promise_retention().await.expect("recorded");
            let mut hasty = defaults();
            hasty.history_ms = 0;
            let other = engine_beside(&store, 9, hasty.clone());
            other.shared.promise_retention().await.expect("recorded");
            for period in RetentionPeriod::ALL.into_iter().filter(|_| is_shortened) {
                other
                    .admin()
                    .set_retention(period, HOUR_MS)
                    .await
                    .expect("shortened");
            }
            let found = outlasts(&store, &server, hasty).await;
            assert_eq!(found, (!is_shortened, !is_shortened), "{kind:?}");
        }
    }
}

#[tokio::test]
async fn process_with_the_defaults_deletes_nothing_from_a_bucket_without_the_record() {
    let store = store(StoreKind::Http);
    let earlier_release = engine_beside(&store, 1, small_blocks(for_a_month()));
    let new_server = engine_beside(&store, 9, defaults());
    new_server.shared.promise_retention().await.expect("a look");
    assert_eq!(
        outlasts(&store, &earlier_release, defaults()).await,
        (true, true)
    );
}

/// A proxy that stamps responses by its own clock.
#[derive(Debug)]
struct Proxy {
    store: Arc<DatedBucket>,
    error_ms: AtomicI64,
}

impl Proxy {
    fn stamp(&self, date: &mut Option<Timestamp>) {
        *date = date.map(|date| Timestamp(date.0 + self.error_ms.load(Ordering::Relaxed)));
    }

    fn stamped(&self, mut outcome: GetOutcome) -> GetOutcome {
        match &mut outcome {
            GetOutcome::Found(object) => self.stamp(&mut object.store_date),
            GetOutcome::Missing { store_date } => self.stamp(store_date),
        }
        outcome
    }
}

#[async_trait]
impl Layer for Proxy {
    fn wrapped(&self) -> &dyn Bucket {
        &*self.store
    }

    async fn on_create(&self, key: &str, bytes: Bytes) -> Result<CreateOutcome, StoreError> {
        let mut outcome = self.store.create(key, bytes).await?;
        if let CreateOutcome::Created { store_date } = &mut outcome {
            self.stamp(store_date);
        }
        Ok(outcome)
    }

    async fn on_get(&self, key: &str) -> Result<GetOutcome, StoreError> {
        Ok(self.stamped(self.store.get(key).await?))
    }

    async fn on_get_range(&self, key: &str, range: Range<u64>) -> Result<GetOutcome, StoreError> {
        Ok(self.stamped(self.store.get_range(key, range).await?))
    }
}

fn behind_proxy(store: &Arc<DatedBucket>, seed: u64) -> (Arc<Proxy>, Engine) {
    let proxy = Arc::new(Proxy {
        store: Arc::clone(store),
        error_ms: AtomicI64::new(0),
    });
    let world = World {
        clock: Arc::clone(store) as _,
        ..world_on(Arc::clone(&proxy) as _, seed)
    };
    let options = EngineOptions {
        obeys_retention_record: false,
        ..defaults()
    };
    (proxy, Engine::new(world, options))
}

#[tokio::test]
async fn wrong_date_neither_ends_the_undelete_period_nor_starts_it_early() {
    let two_days_ms = 2 * DAY_MS.cast_signed();
    for (at_delete_ms, at_reap_ms) in [(0, two_days_ms), (-two_days_ms, 0), (-BEGIN_MS, 0)] {
        let (proxy, engine) = behind_proxy(&store(StoreKind::Http), 1);
        engine
            .write(&name(), upsert([(1, 10)]), None)
            .await
            .expect("a commit");
        proxy.error_ms.store(at_delete_ms, Ordering::Relaxed);
        engine.delete(&name()).await.expect("dropped");
        proxy.error_ms.store(at_reap_ms, Ordering::Relaxed);
        assert_eq!(engine.admin().reap(false).await.expect("a pass").waiting, 1);
        engine.undelete(&name()).await.expect("within the period");
    }
}

#[tokio::test]
async fn branch_in_the_making_is_not_reaped_even_without_an_undelete_period() {
    for kind in [StoreKind::Http, StoreKind::Local] {
        let store = store(kind);
        let mut options = EngineOptions::default();
        options.gc.undelete_grace_ms = 0;
        let claim_grace_ms = options.gc.claim_grace_ms;
        let engine = engine_beside(&store, 1, options);
        let vacancy = engine.catalog.vacancy(&name()).await.expect("a free name");
        let _fork = engine
            .catalog
            .begin_fork(vacancy, None, None)
            .await
            .expect("begun");
        for (passed_ms, n_waiting) in [(claim_grace_ms - 1, 1), (1, 0)] {
            store.pass_ms(passed_ms.cast_signed());
            let report = engine.admin().reap(true).await.expect("a pass");
            assert_eq!(report.waiting, n_waiting, "{kind:?}");
        }
    }
}

#[tokio::test]
async fn neither_the_stores_clock_nor_the_nodes_ends_the_undelete_period_alone() {
    for is_store_ahead in [false, true] {
        let store = store(StoreKind::Http);
        let clock = Arc::new(ManualClock::new(Timestamp(BEGIN_MS)));
        let engine = |seed| {
            let world = World {
                clock: Arc::clone(&clock) as _,
                ..world_on(Arc::clone(&store) as _, seed)
            };
            Engine::new(world, EngineOptions::default())
        };
        engine(1)
            .write(&name(), upsert([(1, 10)]), None)
            .await
            .expect("a commit");
        engine(2).delete(&name()).await.expect("dropped");
        if is_store_ahead {
            store.pass_ms(2 * DAY_MS.cast_signed());
        } else {
            clock.advance_ms(2 * DAY_MS);
        }
        assert_eq!(
            engine(3).admin().reap(false).await.expect("a pass").waiting,
            1
        );
        engine(4)
            .undelete(&name())
            .await
            .expect("within the period");
    }
}

#[tokio::test]
async fn stores_clock_that_is_set_back_ends_no_undelete_period() {
    let store = store(StoreKind::Http);
    let world = World {
        clock: Arc::new(ManualClock::new(Timestamp(BEGIN_MS))),
        ..world_on(Arc::clone(&store) as _, 1)
    };
    let engine = Engine::new(world, EngineOptions::default());
    engine.shared.confirmed_time().await.expect("a reading");
    store.pass_ms(-2 * DAY_MS.cast_signed());
    engine
        .write(&name(), upsert([(1, 10)]), None)
        .await
        .expect("a commit");
    engine.delete(&name()).await.expect("dropped");
    assert_eq!(engine.admin().reap(false).await.expect("a pass").waiting, 1);
}

#[tokio::test]
async fn date_that_is_ahead_lets_no_server_write_into_a_purged_namespace() {
    // The proxy stays wrong, or is right again just when its earlier date has come.
    for is_mended in [false, true] {
        let store = store(StoreKind::Http);
        let [(proxy_a, a), (proxy_b, b)] = [1, 2].map(|seed| behind_proxy(&store, seed));
        let set_error =
            |ms| [&proxy_a, &proxy_b].map(|proxy| proxy.error_ms.store(ms, Ordering::Relaxed));
        set_error(2 * HOUR_MS.cast_signed());
        a.write(&name(), upsert([(1, 10)]), None)
            .await
            .expect("a commit");
        assert_eq!(rows(&b).await, [(1, 10)]);
        a.purge(&name()).await.expect("dropped");
        a.admin().reap(false).await.expect("a pass");
        if is_mended {
            set_error(0);
            store.pass_ms(2 * HOUR_MS.cast_signed());
        }
        a.admin().reap(false).await.expect("a pass");
        b.write(&name(), upsert([(2, 20)]), None)
            .await
            .expect("a commit");
        assert_eq!(
            (rows(&a).await, rows(&b).await),
            (vec![(2, 20)], vec![(2, 20)])
        );
    }
}

#[tokio::test]
async fn history_outlasts_more_manifests_than_a_state_lists() {
    let store = store(StoreKind::Local);
    let engine = engine_beside(&store, 1, small_blocks(EngineOptions::default()));
    let mut seqs = Vec::new();
    for year in 0..300 {
        let outcome = engine.write(&name(), upsert([(1, year)]), None).await;
        seqs.push(outcome.expect("a commit").seq);
        engine.flush(&name()).await.expect("a flush");
    }
    engine
        .admin()
        .collect(&name(), false)
        .await
        .expect("a pass");
    let n_manifests = super::tools::count_of(&*store, "/manifest/").await;
    assert!(n_manifests < 270, "{n_manifests}");
    let cold = engine_beside(&store, 2, EngineOptions::default());
    for seq in seqs.into_iter().step_by(7) {
        assert!(has_state(&cold, seq).await, "{seq}");
    }
}
