//! The state that all namespaces of a node share: the store, caches, permits and health.

mod admission;
mod clearing;
mod creation;
mod fence;
mod growth;
mod keys;
mod ledger;
mod memory_indexes;
mod quarantine;
mod quotas;
mod recall_floor;
mod recall_sample;
mod retention;
mod store_clock;
mod tokens;
mod warm;
mod warm_plan;
mod writable;

use std::sync::atomic::{AtomicBool, AtomicU64};
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use futures::future::{self, BoxFuture, FutureExt};
use tokio::sync::{Mutex as AsyncMutex, Notify, Semaphore};

use self::admission::Admission;
use self::fence::FenceLayer;
use self::growth::GrowthBudget;
use self::keys::{Keys, NamespaceKeyLayer};
use self::ledger::{Ledger, LedgerLayer};
use self::memory_indexes::{MemoryIndexLayer, MemoryIndexes};
use self::quarantine::{Quarantine, UnreadableNamespaces};
use self::quotas::NodeQuotas;
use self::recall_sample::RecallSample;
use self::retention::RetentionRecord;
use self::store_clock::StoreClock;
use self::warm::WarmupPasses;
use self::writable::WriteHealth;
use super::dirty_notes::DirtyNotes;
use super::options::EngineOptions;
use super::past_views::PastViews;
use super::prefetch::Prefetch;
use super::results::ResultCache;
use crate::ThreadSafe;
use crate::error::{Error, Result};
use crate::format::corrupt;
use crate::lsm::{Segment, State};
use crate::models::{ModelContext, Models};
use crate::peers::Fleet;
use crate::runtime::MemoryBudget;
use crate::runtime::clock::next_tick;
use crate::runtime::compute::ComputePool;
use crate::runtime::shutdown::Shutdown;
use crate::runtime::tasks::Tasks;
use crate::segment::{IndexStorage, SegmentReader, missing};
use crate::store::cache::{BlockCache, CacheLimits, ClearStamp, Disk};
use crate::store::{Bucket, Provider, read_verified};
use crate::telemetry::Span;
use crate::telemetry::metrics::Metrics;
use crate::types::{Clock, Entropy, NamespaceId, NamespaceName, ObjectRef};
use crate::wal::Wal;

pub use self::creation::{Creation, CreationGuard, with_creation_guard};
pub(crate) use self::creation::{admit_creation, inherit_creation_guard};
pub(crate) use self::growth::GrowthPermit;
pub(crate) use self::ledger::Account;
pub(crate) use self::quotas::HistoryBudget;
pub use self::quotas::QuotaSource;
pub(crate) use self::recall_floor::RecallFloor;
pub use self::warm::WarmProgress;

/// Divisor of the tail memory budget that sets the additional budget for historical states.
const PAST_VIEWS_BUDGET_DIVISOR: u64 = 8;

/// Maximum segments prefetched for a query, which may not need them all.
const PREFETCHED_SEGMENTS_MAX: usize = 64;

/// Segments read concurrently. Above the usual segment count, so that none has to queue.
pub(crate) const SEGMENT_CONCURRENCY: usize = 32;

/// Requests that remove objects at once, besides one for each job.
const SHARED_REMOVALS: usize = 32;

/// Longest wait for the memory of a bulk load's run, milliseconds.
const BULK_MEMORY_WAIT_MS: u64 = 30_000;

/// The external dependencies of an engine.
#[derive(Debug, Clone)]
pub struct World {
    /// The store.
    pub bucket: Arc<dyn Bucket>,
    /// The local disk cache for segment data.
    pub disk: Option<Arc<dyn Disk>>,
    /// Time.
    pub clock: Arc<dyn Clock>,
    /// Randomness.
    pub entropy: Arc<dyn Entropy>,
    /// CPU threads.
    pub compute: Arc<ComputePool>,
    /// The metrics registry.
    pub metrics: Arc<Metrics>,
}

/// State shared by all namespaces of an engine. The last five parts are each for a few layers, which `tests/tidy/confinement.rs` lists.
#[derive(Debug, ThreadSafe)]
pub(crate) struct NodeState {
    pub(crate) bucket: Arc<dyn Bucket>,
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) entropy: Arc<dyn Entropy>,
    pub(crate) compute: Arc<ComputePool>,
    pub(crate) metrics: Arc<Metrics>,
    pub(crate) models: Models,
    pub(crate) tasks: Tasks,
    /// The other servers, once this node has joined them.
    pub(crate) fleet: OnceLock<Arc<Fleet>>,
    pub(crate) options: EngineOptions,
    pub(crate) quotas: NodeQuotas,
    pub(crate) ledger: Arc<Ledger>,
    pub(crate) keys: Arc<Keys>,
    /// Historical views kept for pagination.
    pub(crate) past_views: PastViews,
    /// Blocks of segments.
    pub(crate) cache: Arc<BlockCache>,
    /// The last clearing of the caches. Locked while one runs.
    cache_stamp: AsyncMutex<ClearStamp>,
    /// The monotonic millisecond after the one in which the last clearing began; 0 before the first.
    cleared_before_ms: AtomicU64,
    retention: RetentionRecord,
    store_clock: StoreClock,
    /// Triggered when the node drains. No background work starts after that.
    pub(crate) shutdown: Shutdown,
    pub(crate) query_state: QueryState,
    pub(crate) job_permits: JobPermits,
    pub(crate) work_memory: WorkMemory,
    pub(crate) store_health: StoreHealth,
    pub(crate) work_signals: WorkSignals,
}

/// The state that the queries of a node share.
#[derive(Debug)]
pub(crate) struct QueryState {
    pub(crate) admission: Admission,
    /// Responses to recent queries.
    pub(crate) results: ResultCache,
    /// The sampler that selects searches for recall measurement.
    pub(crate) recall_sample: Arc<RecallSample>,
    /// Measured recall by segment.
    pub(crate) recall_floor: Arc<RecallFloor>,
    pub(crate) warmup_passes: WarmupPasses,
    /// A single permit, so that one file at a time is fetched whole.
    pub(crate) whole_fetches: Semaphore,
}

/// The permits of background work. Each kind of job has a single one, so that a node runs one of a kind at a time.
#[derive(Debug)]
pub(crate) struct JobPermits {
    pub(crate) index_builds: Semaphore,
    pub(crate) vector_index_builds: Semaphore,
    pub(crate) compactions: Semaphore,
    pub(crate) collections: Semaphore,
    /// Requests that remove objects.
    pub(crate) removals: Semaphore,
}

/// The memory that requests reserve for their work.
#[derive(Debug)]
pub(crate) struct WorkMemory {
    /// For the runs of bulk loads, and for copies, merges and undos.
    pub(crate) bulk: MemoryBudget,
    /// For what requests grow into.
    pub(crate) growth: GrowthBudget,
}

/// The faults that a node has met in its store.
#[derive(Debug, Default)]
pub(crate) struct StoreHealth {
    pub(crate) writable: WriteHealth,
    pub(crate) quarantine: Quarantine,
    pub(crate) unreadable_namespaces: UnreadableNamespaces,
    /// Replacements for the damaged index files of snapshots.
    pub(crate) memory_indexes: Arc<MemoryIndexes>,
    /// Whether the bucket's contents were replaced. If so, every request to it fails.
    pub(crate) is_replaced: Arc<AtomicBool>,
}

/// The work that open namespaces report to the background loops.
#[derive(Debug, Default)]
pub(crate) struct WorkSignals {
    /// Dirty namespaces to announce to other nodes.
    pub(crate) dirty: DirtyNotes,
    /// Signals that an open namespace may have a backfill that nobody here works on.
    pub(crate) backfills_due: Notify,
}

impl NodeState {
    pub(crate) fn new(world: World, options: EngineOptions) -> Self {
        let ledger = Arc::<Ledger>::default();
        let store_health = StoreHealth::default();
        let keys = Arc::<Keys>::default();
        let store_kind = world.bucket.kind();
        // No other store takes a customer's key.
        let keyed_bucket: Arc<dyn Bucket> = match world.bucket.provider() {
            Some(Provider::S3) => Arc::new(NamespaceKeyLayer {
                wrapped_bucket: world.bucket,
                keys: Arc::clone(&keys),
            }),
            _ => world.bucket,
        };
        let bucket: Arc<dyn Bucket> = Arc::new(MemoryIndexLayer {
            wrapped_bucket: Arc::new(LedgerLayer {
                wrapped_bucket: Arc::new(FenceLayer {
                    wrapped_bucket: keyed_bucket,
                    is_replaced: Arc::clone(&store_health.is_replaced),
                }),
                ledger: Arc::clone(&ledger),
            }),
            indexes: Arc::clone(&store_health.memory_indexes),
        });
        let cache_metrics = world.metrics.cache.clone();
        let cache = BlockCache::new(
            Arc::clone(&bucket),
            world.disk,
            CacheLimits {
                request_price_bytes: options.request_price_bytes,
                ..CacheLimits::of_total(options.cache_bytes).with_work(options.query_bytes)
            },
            cache_metrics.clone(),
        );
        // A revoked key could not take back what lies on the disk.
        let known_keys = Arc::clone(&keys);
        cache.restrict_disk(Box::new(move |object| !known_keys.is_encrypted(object)));
        let model_context = ModelContext {
            clock: Arc::clone(&world.clock),
            entropy: Arc::clone(&world.entropy),
            compute: Arc::clone(&world.compute),
            metrics: world.metrics.models.clone(),
            endpoint: options.model_endpoint.clone(),
        };
        Self {
            models: Models::new(&options.models, model_context),
            bucket,
            clock: world.clock,
            entropy: world.entropy,
            compute: world.compute,
            metrics: world.metrics,
            tasks: Tasks::default(),
            fleet: OnceLock::new(),
            query_state: QueryState {
                admission: Admission::new(&options, store_kind),
                results: ResultCache::new(options.result_cache_bytes, cache_metrics),
                recall_sample: Arc::default(),
                recall_floor: Arc::default(),
                warmup_passes: WarmupPasses::default(),
                whole_fetches: Semaphore::new(1),
            },
            cache_stamp: AsyncMutex::new(cache.disk_stamp()),
            cleared_before_ms: AtomicU64::new(0),
            retention: RetentionRecord::default(),
            store_clock: StoreClock::default(),
            cache: Arc::new(cache),
            keys,
            shutdown: Shutdown::new(),
            quotas: NodeQuotas::default(),
            ledger,
            past_views: PastViews::new(options.node_tail_bytes / PAST_VIEWS_BUDGET_DIVISOR),
            job_permits: JobPermits {
                index_builds: Semaphore::new(1),
                vector_index_builds: Semaphore::new(1),
                compactions: Semaphore::new(1),
                collections: Semaphore::new(1),
                removals: Semaphore::new(SHARED_REMOVALS),
            },
            work_memory: WorkMemory {
                bulk: MemoryBudget::new("bulk loads", options.bulk_bytes, BULK_MEMORY_WAIT_MS),
                growth: GrowthBudget::new(options.growth_bytes),
            },
            store_health,
            work_signals: WorkSignals::default(),
            options,
        }
    }

    /// Whether the node accepts requests. False while draining.
    pub(crate) fn is_ready(&self) -> bool {
        !self.shutdown.is_triggered()
    }

    /// Whether the node may start work that no request waits for.
    pub(crate) fn works_in_background(&self) -> bool {
        !self.options.scales_to_zero
    }

    /// Sleeps until the next tick of a periodic job. Cancel safe.
    pub(crate) async fn next_tick(&self, interval_ms: u64) {
        next_tick(&*self.clock, interval_ms).await;
    }

    /// Records a request under a quota, and returns how many of `n_servers` get requests for the namespace.
    pub(crate) fn claim_quota_share(&self, name: &NamespaceName, n_servers: u64) -> u64 {
        let fleet = self.fleet.get();
        fleet.map_or(n_servers, |fleet| fleet.claim_quota_share(name, n_servers))
    }

    pub(crate) fn wal(&self, id: NamespaceId) -> Wal {
        Wal::new(
            Arc::clone(&self.bucket),
            Arc::clone(&self.clock),
            Arc::clone(&self.entropy),
            id,
            self.options.wal(),
        )
    }

    /// A reader of a segment.
    pub(crate) fn reader(&self, segment: &Arc<Segment>) -> SegmentReader {
        self.index_storage().segment_reader(segment)
    }

    /// The means to read vector indexes.
    pub(crate) fn index_storage(&self) -> IndexStorage {
        IndexStorage {
            bucket: Arc::clone(&self.bucket),
            cache: Arc::clone(&self.cache),
            compute: Arc::clone(&self.compute),
        }
    }

    /// Prefetches the footers of up to `PREFETCHED_SEGMENTS_MAX` segments, and the vector indexes that a query will search. Errors are
    /// left to later reads. Cancel safe.
    pub(crate) async fn open_segments(&self, state: &State, prefetch: &Prefetch) {
        self.keys.note_files(state);
        let mut reads: Vec<BoxFuture<'static, ()>> = Vec::new();
        for reader in self.index_storage().readers(state, &[]) {
            if prefetch.opens(&reader, state) {
                reads.push(async move { drop(reader.open().await) }.boxed());
            }
        }
        for segment in state.segments.iter().take(PREFETCHED_SEGMENTS_MAX) {
            let reader = self.reader(segment);
            let lead = prefetch.lead(segment, self.cache.rule());
            reads.push(async move { drop(reader.footer_with_lead(lead).await) }.boxed());
        }
        future::join_all(reads).await;
    }

    /// Reads and decodes a small referenced object, rereading it once if corrupt.
    ///
    /// Errors: `Corrupted`; `Unavailable` from the store, or with code `object_missing`.
    pub(crate) async fn read_whole<T: Send>(
        &self,
        file: &ObjectRef,
        decode: impl Fn(&[u8]) -> Result<T> + Send + Sync,
    ) -> Result<T> {
        let verify_and_decode = |bytes: Bytes| {
            if bytes.len() as u64 == file.bytes {
                return decode(&bytes);
            }
            Err(corrupt(&file.path, "length", file.bytes, bytes.len()))
        };
        if let Some(cached_bytes) = self.cache.source(file.hash, 0).await
            && let Ok(decoded_object) = verify_and_decode(cached_bytes)
        {
            return Ok(decoded_object);
        }
        let decode_keeping_bytes = |bytes: Bytes| {
            let decoded_object = verify_and_decode(bytes.clone())?;
            if self.cache.may_keep_on_disk(&file.path) {
                self.cache.keep_source(file.hash, 0, &bytes);
            }
            Ok(decoded_object)
        };
        let read_result = read_verified(
            &file.path,
            || self.bucket.get(&file.path),
            decode_keeping_bytes,
        );
        read_result
            .await?
            .found()
            .ok_or_else(|| missing(&file.path))
    }

    /// Runs `work` on a task that survives cancellation of the caller. Errors: those of `work`; `OutcomeUnknown` if it did
    /// not finish.
    pub(crate) async fn run_detached<T: Send + 'static>(
        self: &Arc<Self>,
        work: impl Future<Output = Result<T>> + Send + 'static,
    ) -> Result<T> {
        let (sender, receiver) = tokio::sync::oneshot::channel();
        let work = inherit_creation_guard(Span::current().scope(work));
        self.tasks.spawn(async move {
            // The caller may have been cancelled.
            let _ = sender.send(work.await);
        });
        let completion = receiver
            .await
            .unwrap_or_else(|_| Err(Error::outcome_unknown("the task ended without a result")));
        self.inspect_damage(completion)
    }
}
