//! The engine: a facade of one node, with the common calls and a handle for each other subject.
//!
//! Owns: admission, retries and metrics around each call. Must not know: HTTP, JSON, status codes. Read `queries.rs` first.

mod admin;
pub mod describe;
mod embedding_check;
mod embeddings;
pub mod fsck;
mod health;
mod lifecycle;
mod members;
mod metering;
mod models;
mod operations;
mod queries;
mod settings;
mod stats;
mod upkeep;
mod watch;

use std::sync::Arc;

use self::describe::Description;
use crate::ThreadSafe;
use crate::boxed;
use crate::catalog::{Attempt, Catalog, NamePager, NamespacePage};
use crate::error::{Error, ErrorKind, Result};
use crate::maintain;
use crate::namespace::NodeState;
use crate::read;
use crate::store::Bucket;
use crate::types::document::SchemaSpec;
use crate::types::write::{WriteBatch, WriteOutcome};
use crate::types::{Clock, Entropy, NamespaceName, NamespaceSchema};
use crate::write::{Committer, PaidVectors};

pub use self::admin::Admin;
pub use self::embeddings::{EmbeddingStatus, Embeddings};
pub use self::metering::UsageMeter;
pub use self::operations::{Operation, OperationOutcome, Operations, Report};
pub use self::watch::Progress;
pub use crate::background::{Census, Jobs, ModelLoading, RunOptions, RunReport, UnflushedTail};
pub use crate::catalog::ReapReport;
pub use crate::fleet_member::{Distribution, FleetMember, PinningStatus, Replication};
pub use crate::format::backup::Backup;
pub use crate::format::iceberg::Float16Columns;
pub use crate::format::retention::RetentionPeriod;
pub use crate::history::backup::{BackupList, BackupReport, Backups};
pub use crate::history::iceberg::{IcebergOptions, IcebergTable, UnsignedValues};
pub use crate::history::{
    Commits, CopyReport, Doubt, Erase, ErasedNamespace, ErasureReport, History, Holder, HolderKind,
    Location, Merge, MergeReport, OnConflict, Reach, ReachOf, Undo, UndoReport, Version, Versions,
};
pub use crate::lsm::tree_build::{LoadIndexing, TaskOutput, TreeTask};
pub use crate::lsm::{LoadJob, Segment, Snapshot};
pub use crate::maintain::erasure::{ErasureProgress, ErasureStage, ErasureWork};
pub use crate::maintain::{CompactionReport, FlushOutcome, GcReport};
pub use crate::namespace::{
    BackupOptions, Compaction, DirtyNote, EngineOptions, IdempotencyKey, QuotaSource, RecentMerges,
    RemoteOptions, VectorIndexOptions, WarmProgress, World, WriteLimits,
};
pub use crate::namespace::{Creation, CreationGuard, with_creation_guard};
pub use crate::peers::{Peer, Transport};
pub use crate::read::ReadView;
pub use crate::read::{Estimate, StoreCost};
pub use crate::rows::Fields;
pub use crate::rows::raw::datetime as parse_datetime;
pub use crate::write::bind;
pub use crate::write::distributed::{DistributedLoads, SegmentWriter};
pub use crate::write::expiry::CompactionOptions;
pub use crate::write::{BulkLoad, Widener, Writer};

/// The engine of one node. Cheap to clone.
#[derive(Debug, Clone, ThreadSafe)]
pub struct Engine {
    pub(crate) shared: Arc<NodeState>,
    pub(crate) catalog: Arc<Catalog>,
    handles: Arc<Handles>,
}

#[derive(Debug, ThreadSafe)]
struct Handles {
    writer: Writer,
    loads: DistributedLoads,
    history: History,
    backups: Backups,
    operations: Operations,
    fleet: FleetMember,
    jobs: Jobs,
    census: Census,
    metering: UsageMeter,
    admin: Admin,
}

impl Engine {
    /// Creates an engine. Makes no store requests.
    pub fn new(world: World, options: EngineOptions) -> Self {
        let shared = Arc::new(NodeState::new(world, options));
        let catalog = Arc::new(Catalog::new(Arc::clone(&shared)));
        let handles = Arc::new(Handles {
            writer: Writer::new(&catalog),
            loads: DistributedLoads::new(&catalog),
            history: History::new(&catalog),
            backups: Backups::new(&catalog),
            operations: Operations::new(&catalog),
            fleet: FleetMember::new(&catalog),
            jobs: Jobs::new(&catalog),
            census: Census::new(&catalog),
            metering: UsageMeter::new(&catalog),
            admin: Admin::new(&catalog),
        });
        Self {
            shared,
            catalog,
            handles,
        }
    }

    /// The rarer calls of writers, and the means to begin a [`BulkLoad`].
    pub fn writer(&self) -> &Writer {
        &self.handles.writer
    }

    /// Loads that several workers write.
    pub fn loads(&self) -> &DistributedLoads {
        &self.handles.loads
    }

    /// Branches, snapshots and earlier states.
    pub fn history(&self) -> &History {
        &self.handles.history
    }

    /// Backups.
    pub fn backups(&self) -> &Backups {
        &self.handles.backups
    }

    /// Work that outlasts its request.
    pub fn operations(&self) -> &Operations {
        &self.handles.operations
    }

    /// This node among the other servers.
    pub fn fleet(&self) -> &FleetMember {
        &self.handles.fleet
    }

    /// Background jobs.
    pub fn jobs(&self) -> &Jobs {
        &self.handles.jobs
    }

    /// The sizes of all namespaces.
    pub fn census(&self) -> &Census {
        &self.handles.census
    }

    /// Usage metering.
    pub fn metering(&self) -> &UsageMeter {
        &self.handles.metering
    }

    /// The calls of operators.
    pub fn admin(&self) -> &Admin {
        &self.handles.admin
    }

    /// The embeddings of namespaces.
    pub fn embeddings(&self) -> Embeddings {
        Embeddings {
            engine: self.clone(),
        }
    }

    /// Enforces the quotas of size, dimension and tokens from `source` on all later changes.
    pub fn set_quotas(&self, source: Arc<dyn QuotaSource>) {
        self.shared.quotas.set(source);
    }

    /// The store.
    pub fn bucket(&self) -> &Arc<dyn Bucket> {
        &self.shared.bucket
    }

    /// The clock.
    pub fn clock(&self) -> &Arc<dyn Clock> {
        &self.shared.clock
    }

    /// The source of randomness.
    pub fn entropy(&self) -> &Arc<dyn Entropy> {
        &self.shared.entropy
    }

    /// Writes a batch. Resolves once it is durable and visible to every strong read.
    ///
    /// By default the first write with documents creates the namespace. Errors: `InvalidRequest` (nothing changed),
    /// `NotFound` for a write without documents to a missing namespace, `QuotaExceeded`, `Unavailable` (nothing changed),
    /// `OutcomeUnknown`. Cancel safe: the write may still happen.
    #[boxed]
    pub async fn write(
        &self,
        name: &NamespaceName,
        batch: WriteBatch,
        key: Option<IdempotencyKey>,
    ) -> Result<WriteOutcome> {
        self.writer()
            .write_by(
                Committer::ThisServer,
                name,
                batch,
                key,
                &PaidVectors::default(),
            )
            .await
    }

    /// Like `write`, but through the namespace's preferred server if that is another. This node's view may then lack the write until
    /// its next strong read.
    #[boxed]
    pub async fn write_or_forward(
        &self,
        name: &NamespaceName,
        batch: WriteBatch,
        key: Option<IdempotencyKey>,
    ) -> Result<WriteOutcome> {
        self.writer()
            .write_by(
                Committer::Preferred,
                name,
                batch,
                key,
                &PaidVectors::default(),
            )
            .await
    }

    /// Describes a namespace, strongly consistent. Errors: `NotFound`, `Unavailable`. Cancel safe.
    pub async fn describe(&self, name: &NamespaceName) -> Result<Description> {
        Ok(self.read_view(name).await?.0)
    }

    /// Whether a namespace has an annotation that is never removed. Costs no request if an open namespace is known to have it.
    ///
    /// Errors: `Unavailable`. Cancel safe.
    #[boxed]
    pub async fn has_annotation(&self, name: &NamespaceName, annotation: &str) -> Result<bool> {
        let Some(namespace) = self.catalog.find(name).await? else {
            return Ok(false);
        };
        if namespace.view().schema.annotations.contains_key(annotation) {
            return Ok(true);
        }
        match self.describe(name).await {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(false),
            outcome => Ok(outcome?.schema.annotations.contains_key(annotation)),
        }
    }

    /// Like [`Self::describe`], and holds the state for [`Self::query_at`].
    #[boxed]
    pub async fn read_view(&self, name: &NamespaceName) -> Result<(Description, ReadView)> {
        let attempt = || async {
            let namespace = self.catalog.require(name).await?;
            let counts = read::count_rows(&namespace).await;
            let counts = counts.inspect_err(|error| maintain::consider_repair(&namespace, error));
            let counts = counts.map(|counts| (counts.read_view(&namespace), counts));
            Attempt::from_outcome(namespace, self.shared.inspect_damage(counts))
        };
        let (read_view, counts) = self.catalog.retry(name, attempt).await?;
        let view = &counts.view;
        let description = Description {
            schema: Arc::clone(&view.schema),
            rows: counts.visible(),
            bytes: view.tail.live_bytes + counts.segment_bytes,
            unindexed_rows: view.tail.live_rows,
            unindexed_bytes: view.tail.live_bytes,
            created_at: view.state.created_at,
            last_write_at: view.state.written_at,
            settings: view.state.settings(),
            seq: view.seq,
            positions: Arc::clone(&view.state.positions),
            encryption_key: view.state.encryption_key(),
        };
        Ok((description, read_view))
    }

    /// Updates only the schema and returns it in full. Errors: as `write`, and `NotFound`.
    #[boxed]
    pub async fn update_schema(
        &self,
        name: &NamespaceName,
        spec: SchemaSpec,
    ) -> Result<Arc<NamespaceSchema>> {
        let batch = WriteBatch::default().with_schema(spec);
        self.write(name, batch, None).await?;
        Ok(self.describe(name).await.map_err(after_commit)?.schema)
    }

    /// Lists live namespaces in order, `limit` of them after `start_after`. Errors: `Unavailable`. Cancel safe.
    #[boxed]
    pub async fn list(
        &self,
        prefix: &str,
        start_after: Option<&NamespaceName>,
        limit: usize,
    ) -> Result<NamespacePage> {
        self.catalog.list(prefix, start_after, limit).await
    }

    /// Begins a walk over all live namespaces with a prefix.
    pub fn names(&self, prefix: &str) -> NamePager {
        self.catalog.names(prefix)
    }

    /// Whether the engine accepts requests. False while draining.
    pub fn ready(&self) -> bool {
        self.shared.is_ready()
    }

    /// Sets `ready` to false, so that load balancers stop sending requests.
    pub fn drain(&self) {
        self.shared.shutdown.trigger();
    }

    /// Resolves once the engine drains. Cancel safe.
    pub async fn draining(&self) {
        self.shared.shutdown.triggered().await;
    }

    /// Drains, then waits for in-flight commits and background work. Call it after the API layers have stopped.
    #[boxed]
    pub async fn finish(&self) {
        self.drain();
        self.shared.tasks.join_all().await;
    }

    /// Flushes the large tails that this node has written to, so that the next one need not load them. Call it after
    /// [`Self::finish`].
    #[boxed]
    pub(crate) async fn flush_large_tails(&self) {
        /// No flush starts later: the rest of a shutdown must fit its grace period too.
        const START_WITHIN_MS: u64 = 5_000;
        let deadline_ms = self.shared.clock.monotonic_ms() + START_WITHIN_MS;
        for namespace in self.catalog.open_namespaces() {
            if self.shared.clock.monotonic_ms() <= deadline_ms {
                crate::maintain::flush_at_exit(&namespace).await;
            }
        }
        self.shared.tasks.join_all().await;
    }
}

/// Converts the failure of a read that follows a commit in one request. `Unavailable` would tell the caller that nothing changed.
pub fn after_commit(error: Error) -> Error {
    if error.kind() != ErrorKind::Unavailable {
        return error;
    }
    Error::outcome_unknown("the change was committed, but reading its result failed: read it again")
        .with_source(error)
}
