//! The engine: namespaces that can be written, queried, listed, dropped.
//!
//! Owns: the write path (`write/mod.rs`), the read path (`read/mod.rs`), opening and naming.
//! Must not know: HTTP, JSON, status codes. Read `Engine` first.

mod admission;
mod ahead;
mod backoff;
pub mod bind;
mod bulk;
mod claims;
mod clean;
mod clusters;
mod collect;
mod compact;
mod deletes;
pub mod describe;
mod due;
mod flush;
pub mod fsck;
mod handle;
mod health;
mod index_build;
mod lifecycle;
mod manifests;
mod name;
mod name_repair;
mod open;
mod operations;
mod options;
mod quarantine;
mod read;
mod reap;
mod registry;
mod repair;
mod requests;
mod salvage;
mod stats;
mod strays;
#[cfg(test)]
mod tests;
mod upload;
mod usage;
mod warm;
mod writable;
mod write;

use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use bytes::Bytes;
use futures::stream::{self, StreamExt};
use tokio::sync::Semaphore;

use crate::error::{Code, Error, Result};
use crate::format::corrupt;
use crate::lsm::state::Lifecycle;
use crate::lsm::{Segment, State};
use crate::manifest::{self, WriteStatus};
use crate::query::request::Consistency;
use crate::rows::RowSum;
use crate::runtime::MemoryBudget;
use crate::runtime::compute::ComputePool;
use crate::runtime::shutdown::Shutdown;
use crate::runtime::tasks::Tasks;
use crate::segment::{SegmentReader, missing};
use crate::store::cache::{BlockCache, CacheLimits, Disk};
use crate::store::{Bucket, read_verified};
use crate::telemetry::Span;
use crate::telemetry::metrics::Metrics;
use crate::types::document::{SchemaSpec, WriteBatch};
use crate::types::settings::SettingsChange;
use crate::types::{
    Clock, Entropy, NamespaceId, NamespaceName, NamespaceSchema, ObjectRef, WalSeq,
};
use crate::wal::Wal;

pub use bulk::BulkLoad;
pub use collect::GcReport;
pub use compact::{CompactionReport, RecentMerges};
pub use due::{AttendOutcome, DirtyNote, OpenTail, UnflushedTail};
pub use flush::FlushOutcome;
pub use operations::{Operation, OperationOutcome};
pub use options::{Compaction, EngineOptions, GarbageCollection, WriteLimits};
pub use reap::ReapReport;
pub use warm::WarmProgress;

use admission::Admission;
use describe::{Description, NamespacePage};
use due::DirtyNotes;
use handle::{Namespace, View, not_found};
use operations::Operations;
use quarantine::{Quarantine, UnreadableNamespaces};
use read::{Answer, MissingObject, PastViews, RESTARTS_MAX, RecallFloor, RecallSample, is_missing};
use registry::Registry;
use repair::RebuildOutcome;
use writable::WriteHealth;

/// Divisor of the tail memory budget that sets the additional budget for historical states.
const PAST_SHARE: u64 = 8;

/// Maximum segments prefetched for a query, which may not need them all.
const SEGMENTS_AHEAD_MAX: usize = 64;

/// Segments read concurrently. Above the usual segment count, so that none has to queue.
const SEGMENTS_AT_ONCE: usize = 32;

/// Attempts per request when the name is concurrently dropped and recreated.
const TRIES_MAX: u32 = 4;

/// Hashes of a request's `Idempotency-Key` and of its body.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct IdempotencyKey {
    /// First 16 bytes of the key's SHA-256.
    pub key: u128,
    /// First 16 bytes of the body's SHA-256.
    pub body: u128,
}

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

/// State shared by all namespaces of an engine.
#[derive(Debug)]
pub(crate) struct Shared {
    pub(crate) bucket: Arc<dyn Bucket>,
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) entropy: Arc<dyn Entropy>,
    pub(crate) compute: Arc<ComputePool>,
    pub(crate) metrics: Arc<Metrics>,
    pub(crate) tasks: Tasks,
    pub(crate) writable: WriteHealth,
    /// Dirty namespaces to announce to other nodes.
    pub(crate) dirty: DirtyNotes,
    pub(crate) quarantine: Quarantine,
    pub(crate) unreadable: UnreadableNamespaces,
    pub(crate) options: EngineOptions,
    /// Memory for the runs of bulk loads.
    bulk: MemoryBudget,
    /// Query permits.
    admission: Admission,
    /// Historical views kept for pagination.
    past: PastViews,
    /// The node-wide index build permit.
    index_builds: Semaphore,
    /// The node-wide merge permit.
    compactions: Semaphore,
    /// The node-wide garbage collection permit.
    collections: Semaphore,
    /// The sampler that selects searches for recall measurement.
    recall_sample: Arc<RecallSample>,
    /// Measured recall by segment.
    recall_floor: Arc<RecallFloor>,
    /// Whether the reaper is running.
    reaping: AtomicBool,
    /// Cache warm-up passes.
    warming: warm::Passes,
    /// Blocks of segments.
    pub(crate) cache: Arc<BlockCache>,
    /// Triggered when the node drains. No background work starts after that.
    pub(crate) shutdown: Shutdown,
}

impl Shared {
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
        SegmentReader::new(
            Arc::clone(&self.bucket),
            Arc::clone(&self.cache),
            Arc::clone(&self.compute),
            Arc::clone(segment),
        )
    }

    /// Prefetches the footers of up to `SEGMENTS_AHEAD_MAX` segments. Errors are left to later reads. Cancel safe.
    pub(crate) async fn open_segments(&self, state: &State) {
        let segments = state.segments.iter().take(SEGMENTS_AHEAD_MAX);
        let readers = segments.map(|segment| self.reader(segment));
        let readers: Vec<SegmentReader> = readers.collect();
        stream::iter(readers)
            .for_each_concurrent(SEGMENTS_AT_ONCE, async |reader| drop(reader.footer().await))
            .await;
    }

    /// Reads and decodes a small referenced object, rereading it once if corrupt.
    ///
    /// Errors: `Corrupted`; `Unavailable` from the store, or with code `object_missing`.
    pub(crate) async fn read_whole<T: Send>(
        &self,
        file: &ObjectRef,
        decode: impl Fn(&[u8]) -> Result<T> + Send + Sync,
    ) -> Result<T> {
        let proved = |bytes: Bytes| {
            if bytes.len() as u64 == file.bytes {
                return decode(&bytes);
            }
            Err(corrupt(&file.path, "length", file.bytes, bytes.len()))
        };
        if let Some(kept) = self.cache.source(file.hash, 0).await
            && let Ok(decoded) = proved(kept)
        {
            return Ok(decoded);
        }
        let kept = |bytes: Bytes| {
            let decoded = proved(bytes.clone())?;
            self.cache.keep_source(file.hash, 0, &bytes);
            Ok(decoded)
        };
        let read = read_verified(&file.path, || self.bucket.get(&file.path), kept);
        read.await?.found().ok_or_else(|| missing(&file.path))
    }
}

/// The engine of one node. Cheap to clone.
#[derive(Debug, Clone)]
pub struct Engine {
    shared: Arc<Shared>,
    registry: Arc<Registry>,
    operations: Arc<Operations>,
}

impl Engine {
    /// Creates an engine. Makes no store requests.
    pub fn new(world: World, options: EngineOptions) -> Self {
        let bucket = world.bucket;
        let cache_metrics = world.metrics.cache.clone();
        let shared = Arc::new(Shared {
            bucket: Arc::clone(&bucket),
            clock: world.clock,
            entropy: world.entropy,
            compute: world.compute,
            metrics: world.metrics,
            tasks: Tasks::default(),
            writable: WriteHealth::default(),
            dirty: DirtyNotes::default(),
            quarantine: Quarantine::default(),
            unreadable: UnreadableNamespaces::default(),
            cache: Arc::new(BlockCache::new(
                Arc::clone(&bucket),
                world.disk,
                CacheLimits::of_total(options.cache_bytes).with_work(options.query_bytes),
                cache_metrics,
            )),
            shutdown: Shutdown::new(),
            bulk: MemoryBudget::new("bulk loads", options.bulk_bytes, bulk::MEMORY_WAIT_MS),
            admission: Admission::new(&options),
            index_builds: Semaphore::new(1),
            past: PastViews::new(options.node_tail_bytes / PAST_SHARE),
            compactions: Semaphore::new(1),
            collections: Semaphore::new(1),
            recall_sample: Arc::default(),
            warming: warm::Passes::default(),
            recall_floor: Arc::default(),
            reaping: AtomicBool::new(false),
            options,
        });
        Self {
            registry: Arc::new(Registry::new(Arc::clone(&shared))),
            operations: Arc::default(),
            shared,
        }
    }

    /// Describes a namespace, strongly consistent. Errors: `NotFound`, `Unavailable`. Cancel safe.
    pub async fn describe(&self, name: &NamespaceName) -> Result<Description> {
        for _ in 0..TRIES_MAX {
            let namespace = self.find(name).await?;
            let counted = counted(&namespace).await;
            let counted = counted.inspect_err(|error| namespace.consider_repair(error));
            let (view, rows, bytes) = match self.shared.noted(counted)? {
                Answer::Is(counted) => counted,
                Answer::Dropped => {
                    self.registry.forget(&namespace);
                    continue;
                }
            };
            return Ok(Description {
                schema: Arc::clone(&view.schema),
                rows: view.tail.live_rows + rows,
                bytes: view.tail.live_bytes + bytes,
                unindexed_rows: view.tail.live_rows,
                unindexed_bytes: view.tail.live_bytes,
                created_at: view.state.created_at,
                last_write_at: view.state.written_at,
                settings: view.state.settings(),
                seq: view.seq,
            });
        }
        Err(name_contended(name))
    }

    /// Schedules a flush within seconds for a client waiting for an up-to-date index. Does nothing if the namespace is not
    /// open on this node.
    pub fn bring_up_to_date(&self, name: &NamespaceName) {
        if let Some(namespace) = self.registry.get(name) {
            namespace.flush_for_a_watcher();
        }
    }

    /// Updates only the schema and returns it in full. Errors: as `write`, and `NotFound`.
    pub async fn update_schema(
        &self,
        name: &NamespaceName,
        spec: SchemaSpec,
    ) -> Result<Arc<NamespaceSchema>> {
        let batch = WriteBatch {
            schema: Some(spec),
            ..WriteBatch::default()
        };
        self.write(name, batch, None).await?;
        Ok(self.describe(name).await?.schema)
    }

    /// Changes settings and returns the seq at which they take effect. Every write acknowledged at a later seq was
    /// evaluated under them.
    ///
    /// Errors: `NotFound`, `Unavailable`, `OutcomeUnknown`. Cancel safe: the change may still happen.
    pub async fn configure(&self, name: &NamespaceName, change: SettingsChange) -> Result<WalSeq> {
        for _ in 0..TRIES_MAX {
            let namespace = self.find(name).await?;
            let task = Arc::clone(&namespace);
            let configured = self.on_a_task(async move { task.configure(change).await });
            match configured.await {
                Err(error) if error.code() == Code::NamespaceNotFound => {
                    self.registry.forget(&namespace);
                }
                outcome => return outcome,
            }
        }
        Err(name_contended(name))
    }

    /// Lists live namespaces in order, `limit` of them after `after`. Errors: `Unavailable`. Cancel safe.
    pub async fn list(
        &self,
        prefix: &str,
        after: Option<&NamespaceName>,
        limit: usize,
    ) -> Result<NamespacePage> {
        let page = name::list(&*self.shared.bucket, prefix, after, limit).await;
        self.shared.noted(page)
    }

    /// Runs `work` on a task that survives cancellation of the caller. Errors: those of `work`; `OutcomeUnknown` if it did
    /// not finish.
    async fn on_a_task<T: Send + 'static>(
        &self,
        work: impl Future<Output = Result<T>> + Send + 'static,
    ) -> Result<T> {
        let (sender, receiver) = tokio::sync::oneshot::channel();
        let work = Span::current().scope(work);
        self.shared.tasks.spawn(async move {
            // The caller may have been cancelled.
            let _ = sender.send(work.await);
        });
        let done = receiver
            .await
            .unwrap_or_else(|_| Err(Error::outcome_unknown("the task ended without a result")));
        self.shared.noted(done)
    }

    /// Flushes all writes acknowledged before this call and waits for completion.
    ///
    /// Errors: `NotFound`, `Unavailable`, `OutcomeUnknown`; no documents are lost. Cancel safe: a started flush continues.
    pub async fn flush(&self, name: &NamespaceName) -> Result<FlushOutcome> {
        let namespace = self.find(name).await?;
        self.on_a_task(async move { namespace.flush().await }).await
    }

    /// Rebuilds the index file at key `index` if it is corrupt and still referenced. Returns whether it did. Errors:
    /// `Corrupted` if the documents are corrupt too, `NotFound`, `Unavailable`, `OutcomeUnknown`.
    pub async fn rebuild_index(&self, name: &NamespaceName, index: &str) -> Result<bool> {
        let (namespace, index) = (self.find(name).await?, index.to_owned());
        let rebuilt = async move { namespace.rebuild_index(&index).await };
        Ok(self.on_a_task(rebuilt).await? == RebuildOutcome::Done)
    }

    /// Checksums all documents with a full scan. Flushes and merges preserve the sum. Errors: as `query`.
    pub async fn row_sum(&self, name: &NamespaceName) -> Result<(WalSeq, RowSum)> {
        let namespace = self.find(name).await?;
        let view = namespace.view_at(Consistency::Strong).await?;
        if view.state.life != Lifecycle::Live {
            return Err(not_found(name));
        }
        let summed = namespace.row_sum(&view).await;
        Ok((view.seq, self.shared.noted(summed)?))
    }

    /// Writes the newest state's manifest and its advisory copies. Errors: `NotFound`, `Unavailable`; `Corrupted` if the
    /// state is unreadable. Cancel safe: it may still be written.
    pub async fn write_manifest(&self, name: &NamespaceName) -> Result<()> {
        let namespace = self.find(name).await?;
        let view = namespace.view_at(Consistency::Strong).await?;
        if view.state.life != Lifecycle::Live {
            return Err(not_found(name));
        }
        let bucket = &*self.shared.bucket;
        let written = manifest::write(bucket, namespace.id(), &namespace.name, &view.state).await?;
        match written {
            WriteStatus::Done => Ok(()),
            WriteStatus::Diverged => Err(Error::corrupted(format!(
                "the manifest of namespace `{name}` at {} already exists with different contents",
                view.seq
            ))),
        }
    }

    /// Deletes a namespace's unreferenced objects, or only reports them with `dry_run`.
    ///
    /// Errors: `NotFound`, `Unavailable`; `Corrupted` naming an unreadable manifest. Live objects are never deleted. Cancel
    /// safe: a started pass continues.
    pub async fn collect(&self, name: &NamespaceName, dry_run: bool) -> Result<GcReport> {
        let namespace = self.find(name).await?;
        self.on_a_task(async move { namespace.collect(dry_run).await })
            .await
    }

    /// Whether the engine accepts requests. False while draining.
    pub fn ready(&self) -> bool {
        !self.shared.shutdown.is_triggered()
    }

    /// Sets `ready` to false, so that load balancers stop sending requests.
    pub fn drain(&self) {
        self.shared.shutdown.trigger();
    }

    /// Drains, then waits for in-flight commits and background work. Call it after the API layers have stopped.
    pub async fn finish(&self) {
        self.drain();
        self.shared.tasks.join_all().await;
    }

    async fn find(&self, name: &NamespaceName) -> Result<Arc<Namespace>> {
        let found = self.registry.find(name).await;
        self.shared.noted(found)?.ok_or_else(|| not_found(name))
    }
}

/// Whether a write creates a missing namespace: if it says so, or by default if it has documents.
fn creates(batch: &WriteBatch) -> bool {
    batch.create_namespace.unwrap_or(!batch.upserts.is_empty())
}

/// The newest view of a namespace, the rows in its segments and their bytes.
async fn counted(namespace: &Arc<Namespace>) -> Result<Answer<(Arc<View>, u64, u64)>> {
    let mut view = namespace.view_at(Consistency::Strong).await?;
    for _ in 0..RESTARTS_MAX {
        if view.state.life != Lifecycle::Live {
            return Ok(Answer::Dropped);
        }
        match namespace.live_totals(&view).await {
            Ok((rows, bytes)) => return Ok(Answer::Is((view, rows, bytes))),
            Err(error) if is_missing(&error) => match namespace.gone(error).await? {
                MissingObject::Replaced(newest) => view = newest,
                MissingObject::Lost(damage) => return Err(damage),
            },
            Err(error) => return Err(error),
        }
    }
    let (rows, bytes) = namespace.live_totals(&view).await?;
    Ok(Answer::Is((view, rows, bytes)))
}

fn name_contended(name: &NamespaceName) -> Error {
    Error::unavailable(format!(
        "namespace `{name}` was dropped and created {TRIES_MAX} times during this request"
    ))
    .with_retry_after_ms(1_000)
}
