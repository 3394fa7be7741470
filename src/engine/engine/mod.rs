//! The engine: the public calls of one node.
//!
//! Owns: admission, retries and metrics around each call. Must not know: HTTP, JSON, status codes. Read `requests.rs` first.

mod admin;
mod backfill;
mod backups;
mod bulk;
mod census;
pub mod describe;
mod distributed;
mod embeddings;
mod expiry;
mod finder;
mod fleet;
pub mod fsck;
mod health;
mod history;
mod iceberg;
mod lifecycle;
mod models;
mod operations;
mod requests;
mod settings;
mod stats;
mod tenancy;
mod watch;
mod widen;

use std::sync::Arc;

use self::describe::Description;
use self::operations::Operations;
use crate::ThreadSafe;
use crate::boxed;
use crate::catalog::{Attempt, Catalog, NamespacePage, name};
use crate::error::{Error, ErrorKind, Result};
use crate::maintain;
use crate::namespace::NodeState;
use crate::read;
use crate::types::document::{SchemaSpec, WriteBatch};
use crate::types::{NamespaceName, NamespaceSchema};

pub use self::backfill::ModelLoading;
pub use self::bulk::BulkLoad;
pub use self::embeddings::EmbeddingStatus;
pub use self::finder::{AttendOutcome, OpenTail, UnflushedTail};
pub use self::fleet::{Distribution, PinningStatus, Replication};
pub use self::operations::{Operation, OperationOutcome, Report};
pub use self::watch::Progress;
pub use self::widen::Widener;
pub use crate::catalog::ReapReport;
pub use crate::format::backup::Backup;
pub use crate::format::iceberg::Float16Columns;
pub use crate::history::backup::{BackupList, BackupReport};
pub use crate::history::iceberg::{IcebergOptions, IcebergTable, UnsignedValues};
pub use crate::history::{
    Commits, CopyReport, Location, Merge, MergeReport, OnConflict, Undo, UndoReport, Version,
    Versions,
};
pub use crate::lsm::tree_build::{LoadIndexing, TaskOutput, TreeTask};
pub use crate::lsm::{LoadJob, Segment, Snapshot};
pub use crate::maintain::{CompactionReport, FlushOutcome, GcReport};
pub use crate::namespace::{
    BackupOptions, Compaction, DirtyNote, EngineOptions, GarbageCollection, IdempotencyKey,
    QuotaSource, RecentMerges, RemoteOptions, VectorIndexOptions, WarmProgress, World, WriteLimits,
};
pub use crate::namespace::{Creation, CreationGuard, with_creation_guard};
pub use crate::peers::{Peer, Transport};
pub use crate::read::{Estimate, StoreCost};
pub use crate::rows::Fields;
pub use crate::rows::raw::datetime as parse_datetime;
pub use crate::write::bind;
pub use crate::write::distributed::SegmentWriter;

/// The engine of one node. Cheap to clone.
#[derive(Debug, Clone, ThreadSafe)]
pub struct Engine {
    pub(crate) shared: Arc<NodeState>,
    pub(crate) catalog: Arc<Catalog>,
    operations: Arc<Operations>,
    census: Arc<census::Census>,
}

impl Engine {
    /// Creates an engine. Makes no store requests.
    pub fn new(world: World, options: EngineOptions) -> Self {
        let shared = Arc::new(NodeState::new(world, options));
        Self {
            catalog: Arc::new(Catalog::new(Arc::clone(&shared))),
            operations: Arc::default(),
            census: Arc::default(),
            shared,
        }
    }

    /// Describes a namespace, strongly consistent. Errors: `NotFound`, `Unavailable`. Cancel safe.
    #[boxed]
    pub async fn describe(&self, name: &NamespaceName) -> Result<Description> {
        let attempt = || async {
            let namespace = self.catalog.require(name).await?;
            let counts = read::count_rows(&namespace).await;
            let counts = counts.inspect_err(|error| maintain::consider_repair(&namespace, error));
            Attempt::from_outcome(namespace, self.shared.inspect_damage(counts))
        };
        let counts = self.catalog.retry(name, attempt).await?;
        let view = &counts.view;
        Ok(Description {
            schema: Arc::clone(&view.schema),
            rows: counts.visible(),
            bytes: view.tail.live_bytes + counts.segment_bytes,
            unindexed_rows: view.tail.live_rows,
            unindexed_bytes: view.tail.live_bytes,
            created_at: view.state.created_at,
            last_write_at: view.state.written_at,
            settings: view.state.settings(),
            seq: view.seq,
        })
    }

    /// Updates only the schema and returns it in full. Errors: as `write`, and `NotFound`.
    #[boxed]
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
        let page = name::list(&*self.shared.bucket, prefix, start_after, limit).await;
        self.shared.inspect_damage(page)
    }

    /// Whether the engine accepts requests. False while draining.
    pub fn ready(&self) -> bool {
        !self.shared.shutdown.is_triggered()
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
