//! A namespace with few writes on a remote store, in virtual time: its flushes, its log, and the cost of opening it.

use std::ops::Range;
use std::sync::atomic::{AtomicU64, Ordering};

use async_trait::async_trait;
use bytes::Bytes;

use super::background::VirtualClock;
use super::*;
use crate::background::{Background, BackgroundOptions};
use crate::engine::ModelLoading;
use crate::runtime::clock::sleep_ms;
use crate::store::dated::DatedBucket;
use crate::store::{CreateOutcome, GetOutcome, Layer, ListEntry, StoreError, StoreKind};
use crate::types::{Clock, limits};

const ROUND_TRIP_MS: u64 = 50;
const MINUTE_MS: u64 = 60_000;
const HOUR_MS: u64 = 60 * MINUTE_MS;

/// A store whose requests take a round trip, and whose clock follows the runtime's.
#[derive(Debug)]
struct RemoteStore {
    dated: DatedBucket,
    clock: Arc<dyn Clock>,
    passed_ms: AtomicU64,
}

impl RemoteStore {
    fn new() -> Arc<Self> {
        let clock = VirtualClock::start();
        Arc::new(Self {
            dated: DatedBucket::new(memory(), StoreKind::Http, clock.now().0),
            clock,
            passed_ms: AtomicU64::new(0),
        })
    }

    async fn reached(&self) -> &DatedBucket {
        sleep_ms(ROUND_TRIP_MS).await;
        let now_ms = self.clock.monotonic_ms();
        let step_ms = now_ms - self.passed_ms.swap(now_ms, Ordering::Relaxed);
        self.dated.pass_ms(step_ms.cast_signed());
        &self.dated
    }

    async fn n_objects(&self, part_of_key: &str) -> usize {
        let objects = self.dated.list("", None, None).await.expect("a listing");
        let matches = |object: &&ListEntry| object.key.contains(part_of_key);
        objects.iter().filter(matches).count()
    }
}

#[async_trait]
impl Layer for RemoteStore {
    fn wrapped(&self) -> &dyn Bucket {
        &self.dated
    }

    async fn on_create(&self, key: &str, bytes: Bytes) -> Result<CreateOutcome, StoreError> {
        self.reached().await.create(key, bytes).await
    }

    async fn on_put(&self, key: &str, bytes: Bytes) -> Result<(), StoreError> {
        self.reached().await.put(key, bytes).await
    }

    async fn on_get(&self, key: &str) -> Result<GetOutcome, StoreError> {
        self.reached().await.get(key).await
    }

    async fn on_get_range(&self, key: &str, range: Range<u64>) -> Result<GetOutcome, StoreError> {
        self.reached().await.get_range(key, range).await
    }

    async fn on_list(
        &self,
        prefix: &str,
        start_after: Option<&str>,
        limit: Option<usize>,
    ) -> Result<Vec<ListEntry>, StoreError> {
        self.reached().await.list(prefix, start_after, limit).await
    }
}

struct Server {
    engine: Engine,
    requests: Arc<CountingLayer>,
    world: World,
}

impl Server {
    fn new(store: &Arc<RemoteStore>, seed: u64, flush_age_ms: Option<u64>) -> Self {
        let requests = Arc::new(CountingLayer::new(Arc::clone(store) as _));
        let world = World {
            bucket: Arc::clone(&requests) as _,
            disk: None,
            clock: Arc::clone(&store.clock),
            entropy: Arc::new(SeededEntropy::new(seed)),
            compute: Arc::new(ComputePool::inline()),
            metrics: Arc::new(Metrics::new().expect("metric names are unique")),
        };
        let options = EngineOptions {
            flush_age_ms,
            ..EngineOptions::default()
        };
        Self {
            engine: Engine::new(world.clone(), options),
            requests,
            world,
        }
    }

    /// Starts the background work with its defaults, but with fewer rounds, which would dominate the run time.
    fn start_background(&self) -> Background {
        let options = BackgroundOptions {
            interval_ms: 10 * MINUTE_MS,
            flush_age_ms: self.engine.shared.options.flush_delay_ms(),
            ..BackgroundOptions::default()
        };
        (self.engine.jobs()).start(self.world.clone(), options, ModelLoading::AtStart)
    }

    async fn write(&self, id: u64) {
        let batch = upsert([(id.cast_signed(), 2_000)]);
        let outcome = self.engine.write(&name(), batch, None).await;
        outcome.expect("a commit");
    }

    async fn n_unflushed_rows(&self) -> u64 {
        let description = self.engine.describe(&name()).await;
        description.expect("a description").unindexed_rows
    }

    /// Searches for the row of an id, and returns the round trips that this took.
    async fn find(&self, id: u64) -> u64 {
        let vector = RawValue::Numbers {
            values: vec![id as f64, 2_000.0],
            integers: false,
        };
        let query = Query {
            rank_by: RankBy::Vector {
                attribute: "vector".to_owned(),
                vector: vector.into(),
                exact: false,
            },
            limit: 10,
            ..all()
        };
        let began_ms = self.world.clock.monotonic_ms();
        let reply = self.engine.query_one(&name(), query).await;
        assert_eq!(reply.expect("a reply").rows[0].id, DocId::Uint(id));
        (self.world.clock.monotonic_ms() - began_ms).div_ceil(ROUND_TRIP_MS)
    }
}

#[tokio::test(start_paused = true)]
async fn namespace_with_a_write_an_hour_opens_in_six_round_trips_and_has_a_bounded_log_all_year() {
    const HOURS: u64 = 365 * 24;
    let store = RemoteStore::new();
    let writer = Server::new(&store, 1, None);
    let _background = writer.start_background();
    let slots_max =
        (limits::KEEP_BLOCKS + 1) * u64::from(writer.engine.shared.options.rotation.slots_max);
    for hour in 0..HOURS {
        writer.write(hour).await;
        sleep_ms(HOUR_MS / 2).await;
        // A prime, so that the checks meet every length of the tail and of the last block.
        if hour % 11 == 0 {
            let round_trips = Server::new(&store, 2 + hour, None).find(hour).await;
            assert!(round_trips <= 6, "hour {hour}: {round_trips} round trips");
            let n_slots = store.n_objects("/wal/").await;
            assert!(n_slots as u64 <= slots_max, "hour {hour}: {n_slots} slots");
            let n_others = store.n_objects("").await - n_slots;
            assert!(n_others <= 60, "hour {hour}: {n_others} other objects");
        }
        sleep_ms(HOUR_MS / 2).await;
    }
    let requests = writer.requests.snapshot();
    assert!(
        requests.create + requests.put <= HOURS * 3 / 2,
        "{requests:?}"
    );
    let stored_rows = rows(&Server::new(&store, 0, None).engine).await;
    assert_eq!(stored_rows.len() as u64, HOURS);
}

#[tokio::test(start_paused = true)]
async fn small_tail_is_flushed_by_age_only_if_the_age_is_set() {
    for (flush_age_ms, n_unflushed_rows) in [(None, 1), (Some(HOUR_MS), 0)] {
        let store = RemoteStore::new();
        let server = Server::new(&store, 1, flush_age_ms);
        let _background = server.start_background();
        server.write(1).await;
        sleep_ms(2 * HOUR_MS).await;
        assert_eq!(server.n_unflushed_rows().await, n_unflushed_rows);
    }
}

#[tokio::test(start_paused = true)]
async fn flush_for_a_poll_of_the_index_status_keeps_its_namespace_open() {
    let server = Server::new(&RemoteStore::new(), 1, None);
    server.write(1).await;
    sleep_ms(MINUTE_MS).await;
    server.engine.admin().bring_up_to_date(&name());
    assert_eq!(server.engine.jobs().close_idle(0), 0);
    sleep_ms(MINUTE_MS).await;
    assert_eq!(server.n_unflushed_rows().await, 0);
}

#[tokio::test(start_paused = true)]
async fn sweeps_rarely_list_a_settled_namespace_but_collect_the_files_of_its_deleted_branch() {
    const SWEEPS: u64 = 160;
    let store = RemoteStore::new();
    let server = Server::new(&store, 1, None);
    let engine = &server.engine;
    let branch = NamespaceName::parse("branch").expect("a name");
    for is_first in [true, false] {
        server.write(1).await;
        engine.compact(&name(), false).await.expect("a merge");
        if is_first {
            let history = engine.history();
            history.branch(&branch, &name()).await.expect("a branch");
        }
    }
    let lists_of_sweeps = async |n_sweeps: u64| {
        let n_lists_before = server.requests.snapshot().list;
        for _ in 0..n_sweeps {
            let tail = engine.jobs().find_unflushed(&name()).await;
            assert!(tail.expect("a sweep").is_none());
            sleep_ms(24 * HOUR_MS).await;
        }
        server.requests.snapshot().list - n_lists_before
    };
    let n_early_lists = lists_of_sweeps(1).await;
    lists_of_sweeps(30).await;
    let n_settled_lists = lists_of_sweeps(SWEEPS).await;
    assert!(
        n_settled_lists <= n_early_lists * SWEEPS / 8,
        "{n_settled_lists} LISTs, and {n_early_lists} in the first sweep"
    );
    assert_eq!(store.n_objects(".parquet").await, 2);

    engine.purge(&branch).await.expect("a purge");
    for _ in 0..4 {
        sleep_ms(24 * HOUR_MS).await;
        engine.admin().reap(false).await.expect("a round");
    }
    lists_of_sweeps(SWEEPS).await;
    assert_eq!(store.n_objects(".parquet").await, 1);
    assert_eq!(rows(engine).await, [(1, 2_000)]);
}

#[tokio::test(start_paused = true)]
async fn tail_whose_flush_pays_is_flushed_by_another_server_after_a_crash() {
    let store = RemoteStore::new();
    let other = Server::new(&store, 2, None);
    let _background = other.start_background();
    {
        let writer = Server::new(&store, 1, None);
        let _background = writer.start_background();
        for id in 0..limits::FLUSH_PAYS_SLOTS {
            writer.write(id).await;
        }
        sleep_ms(MINUTE_MS).await;
    }
    sleep_ms(2 * HOUR_MS).await;
    assert_eq!(other.world.metrics.finder.flushes_total.get(), 1);
    assert_eq!(other.n_unflushed_rows().await, 0);
}

#[tokio::test(start_paused = true)]
async fn closed_namespace_shows_what_another_server_has_done_to_its_name() {
    let store = RemoteStore::new();
    let actor = Server::new(&store, 1, None);
    let observer = Server::new(&store, 2, None);
    let ids_after_closing = async || {
        observer.engine.jobs().close_idle(0);
        assert_eq!(observer.world.metrics.namespace.open_namespaces.get(), 0);
        let reply = observer.engine.query_one(&name(), all()).await;
        reply.map(|reply| Vec::from_iter(reply.rows.into_iter().map(|row| row.id)))
    };
    let expect_ids = async |ids: &[u64]| {
        // The second time, the namespace is reopened from memory.
        let n_reopened = observer.world.metrics.namespace.reopened_total.get();
        for _ in 0..2 {
            let found_ids = ids_after_closing().await.expect("a reply");
            assert_eq!(
                found_ids,
                Vec::from_iter(ids.iter().copied().map(DocId::Uint))
            );
        }
        assert_eq!(
            observer.world.metrics.namespace.reopened_total.get(),
            n_reopened + 1
        );
    };
    actor.write(1).await;
    expect_ids(&[1]).await;
    actor.write(2).await;
    expect_ids(&[1, 2]).await;

    actor.engine.delete(&name()).await.expect("a deletion");
    let error = ids_after_closing().await.expect_err("no namespace");
    assert_eq!(error.kind(), ErrorKind::NotFound);
    actor.engine.undelete(&name()).await.expect("a restore");
    expect_ids(&[1, 2]).await;

    // The remembered log is gone altogether, and another has as many entries.
    actor.engine.purge(&name()).await.expect("a purge");
    for id in 3..7 {
        actor.write(id).await;
    }
    for _ in 0..4 {
        sleep_ms(24 * HOUR_MS).await;
        actor.engine.admin().reap(false).await.expect("a round");
    }
    expect_ids(&[3, 4, 5, 6]).await;
}
