//! The buffer of a bulk load: which batches join a run and which are logged, when a run is full, and the memory of all runs.

use std::sync::Arc;

use super::run::{Batch, Run};
use crate::error::Result;
use crate::maintain::{self, CompactionPause};
use crate::namespace::{IdempotencyKey, Namespace, NodeState};
use crate::runtime::allocator;
use crate::runtime::clock::within_ms;
use crate::store::StoreKind;
use crate::types::document::WriteBatch;
use crate::types::{NamespaceName, NamespaceSchema};
use crate::write::{bind, embed};

/// Memory that a run reserves, as a multiple of its rows: they are sorted, encoded as Parquet, and indexed. Measured with
/// shuffled ids, the allocator's reserve included.
const RUN_MEMORY_FACTOR: u64 = 6;
/// Bytes of the first runs on a local directory, where a commit costs no round trips and larger runs are no faster.
const LOCAL_RUN_BYTES: u64 = 12 << 20;
/// Later runs are this fraction of the load so far, so that a large load leaves fewer segments to compact.
const LOCAL_RUN_DIVISOR: u64 = 40;
/// Time in which a run has to fill, milliseconds. The rest of a slower load is logged, so that it holds up neither compaction nor
/// other loads.
const RUN_AGE_MS_MAX: u64 = 20_000;
/// Consecutive runs that may fall back to the log, due to concurrent writers, before the rest of the load is logged.
const LOG_FALLBACKS_MAX: u32 = 2;

/// The run that a load is filling, and the history of the load that decides about the next batch.
#[derive(Debug)]
pub(crate) struct RunBuffer {
    shared: Arc<NodeState>,
    name: NamespaceName,
    run: Option<Run>,
    /// A compaction between a run's claim and its commit would void the run.
    pause: Option<CompactionPause>,
    logged_bytes: u64,
    /// Bytes of all runs that were taken.
    submitted_bytes: u64,
    fallbacks: u32,
    is_slow: bool,
}

/// A validated batch, with what it must share with the other batches of its run.
#[derive(Debug)]
pub(crate) struct PendingBatch {
    batch: Batch,
    schema: Arc<NamespaceSchema>,
    author: Option<Arc<str>>,
}

impl RunBuffer {
    pub(crate) fn new(shared: Arc<NodeState>, name: NamespaceName) -> Self {
        Self {
            shared,
            name,
            run: None,
            pause: None,
            logged_bytes: 0,
            submitted_bytes: 0,
            fallbacks: 0,
            is_slow: false,
        }
    }

    pub(crate) fn has_run(&self) -> bool {
        self.run.is_some()
    }

    /// Whether the rest of the load is logged because a run took too long to fill.
    pub(crate) fn is_slow(&self) -> bool {
        self.is_slow
    }

    /// Whether a batch may be buffered, as far as can be told without its namespace.
    pub(crate) fn accepts(&self, batch: &WriteBatch) -> bool {
        // A small load does not justify its own segment.
        let is_large = self.logged_bytes + self.submitted_bytes > self.run_bytes_max() / 4;
        !needs_log(&self.shared, &self.name)
            && is_large
            && self.fallbacks < LOG_FALLBACKS_MAX
            && !self.is_slow
            && is_plain_upsert(batch)
    }

    /// Validates a batch; `None` if it must be logged, as it repeats an idempotency key, changes the schema or may need a model.
    pub(crate) async fn bind(
        &self,
        namespace: &Namespace,
        batch: &Arc<WriteBatch>,
        key: Option<IdempotencyKey>,
    ) -> Result<Option<PendingBatch>> {
        let state = Arc::clone(&namespace.view().state);
        if key.is_some_and(|key| {
            state
                .keyed
                .iter()
                .any(|(_, receipt)| receipt.key.0 == key.key)
        }) {
            return Ok(None);
        }
        if embed::is_needed(Some(&state.schema), batch) {
            return Ok(None);
        }
        let (schema, documents) = (Arc::clone(&state.schema), Arc::clone(batch));
        let now = self.shared.clock.now();
        let format_level = self.shared.options.format_level;
        let bind_batch = move || {
            allocator::purge();
            bind::bind(&schema, &documents, now, format_level)
        };
        let bound_write = self.shared.compute.run(bind_batch).await??;
        if bound_write.schema_changed {
            return Ok(None);
        }
        let author = batch.author.clone();
        Ok(Some(PendingBatch {
            batch: Batch::new(bound_write, key),
            schema: Arc::clone(&state.schema),
            author: author.filter(|_| self.shared.options.records_authors()),
        }))
    }

    /// Whether a batch can be pushed without taking the current run first.
    pub(crate) fn fits(&self, pending_batch: &PendingBatch) -> bool {
        self.run.as_ref().is_none_or(|run| {
            run.schema == pending_batch.schema
                && run.author == pending_batch.author
                && run.bytes() + pending_batch.batch.memory_bytes <= self.run_bytes_max()
        })
    }

    /// Adds a batch that fits, and pauses compaction; `false` if there is no memory for a new run.
    pub(crate) async fn push(
        &mut self,
        namespace: &Arc<Namespace>,
        pending_batch: PendingBatch,
    ) -> bool {
        let mut run = match self.run.take() {
            Some(run) => run,
            None => {
                let bytes = RUN_MEMORY_FACTOR * self.run_bytes_max();
                let Ok(memory) = self.shared.bulk.reserve_clamped(bytes).await else {
                    self.is_slow = true;
                    return false;
                };
                let now_ms = self.shared.clock.monotonic_ms();
                Run::new(pending_batch.schema, pending_batch.author, now_ms, memory)
            }
        };
        run.batches.push(pending_batch.batch);
        self.is_slow = self.shared.clock.monotonic_ms() >= run.began_ms + RUN_AGE_MS_MAX;
        self.run = Some(run);
        self.pause
            .get_or_insert_with(|| maintain::pause_compactions(namespace));
        true
    }

    /// Takes the run to commit it. Compaction stays paused.
    pub(crate) fn take_run(&mut self) -> Option<Run> {
        let run = self.run.take()?;
        self.submitted_bytes += run.bytes();
        Some(run)
    }

    /// While compaction is paused, waits until the next batch is `ready`. Returns whether that took too long.
    pub(crate) async fn detect_stall(&mut self, ready: impl Future + Send) -> bool {
        let has_stalled = self.pause.is_some() && within_ms(RUN_AGE_MS_MAX, ready).await.is_none();
        self.is_slow |= has_stalled;
        has_stalled
    }

    pub(crate) fn resume_compaction(&mut self) {
        self.pause = None;
    }

    /// Counts a batch that was logged instead of buffered.
    pub(crate) fn record_logged(&mut self, bytes: u64) {
        self.logged_bytes += bytes;
    }

    /// Counts a run that became a segment, or fell back to the log.
    pub(crate) fn record_run(&mut self, is_logged: bool) {
        self.fallbacks = if is_logged { self.fallbacks + 1 } else { 0 };
    }

    /// Bytes of a full run: one is filled while another is written.
    fn run_bytes_max(&self) -> u64 {
        let options = &self.shared.options;
        let max_bytes = options
            .flush_bytes
            .min(options.bulk_bytes / (2 * RUN_MEMORY_FACTOR));
        match self.shared.bucket.kind() {
            StoreKind::Local => {
                max_bytes.min(LOCAL_RUN_BYTES.max(self.submitted_bytes / LOCAL_RUN_DIVISOR))
            }
            _ => max_bytes,
        }
    }
}

/// Whether a name has a quota that only commits to the log check.
pub(crate) fn needs_log(shared: &NodeState, name: &NamespaceName) -> bool {
    let quotas = shared.quotas.for_name(name);
    quotas.limits_size() || quotas.max_dimension.is_some()
}

/// Whether a batch has only upserts, and these depend on no stored document.
fn is_plain_upsert(batch: &WriteBatch) -> bool {
    let has_more = batch.is_patching()
        || batch.is_deleting()
        || batch.reads_documents()
        || batch.return_affected_ids;
    !batch.upserts.is_empty() && !has_more
}
