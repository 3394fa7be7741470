//! The buffer of a bulk load: which batches join a run and which are logged, when a run is full, and the memory of all runs.
//!
//! A load begins with *small* runs. If it goes on and there is memory, it takes *large* ones, up to the size that merges aim for.
//! Those cost little more to write, and spare it merges that would cost more than the load itself.

use std::sync::Arc;

use super::run::{Batch, Run};
use crate::error::Result;
use crate::maintain::{self, CompactionPause};
use crate::namespace::{IdempotencyKey, Namespace, NodeState};
use crate::runtime::clock::within_ms;
use crate::runtime::{Permit, allocator};
use crate::store::StoreKind;
use crate::types::write::WriteBatch;
use crate::types::{NamespaceName, NamespaceSchema};
use crate::write::{bind, embed, growth};

/// Memory that a run reserves, as a multiple of its rows: they are sorted, encoded as Parquet, and indexed. Measured with
/// shuffled ids, the allocator's reserve included.
const RUN_MEMORY_FACTOR: u64 = 6;
/// Bytes of the first runs on a local directory, where a commit costs no round trips and larger runs are no faster.
const LOCAL_RUN_BYTES: u64 = 12 << 20;
/// Later runs are this fraction of the load so far, so that a large load leaves fewer segments to compact.
const LOCAL_RUN_DIVISOR: u64 = 40;
/// Runs are large once the load so far is this fraction of the size that merges aim for.
const LARGE_RUNS_FROM_DIVISOR: u64 = 8;
/// A large run holds at most this fraction of the memory, so that two leave a quarter of it to other loads.
const LARGE_RUN_DIVISOR: u64 = 16;
/// Time in which a small run has to fill, milliseconds. The rest of a slower load is logged, so that it holds up neither compaction
/// nor other loads. A large run is committed as it is.
const RUN_AGE_MS_MAX: u64 = 20_000;
/// Consecutive small runs that may fall back to the log, due to concurrent writers, before the rest of the load is logged.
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
    /// Whether any run has fallen back to the log. The larger a run, the longer other writers can take its slot.
    has_fallen_back: bool,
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
            has_fallen_back: false,
            is_slow: false,
        }
    }

    pub(crate) fn has_run(&self) -> bool {
        self.run.is_some()
    }

    /// Whether the run has taken too long to fill, and must be committed as it is.
    pub(crate) fn is_overdue(&self) -> bool {
        let now_ms = self.shared.clock.monotonic_ms();
        let run = self.run.as_ref();
        run.is_some_and(|run| now_ms >= run.began_ms + RUN_AGE_MS_MAX)
    }

    /// Whether a run holds more than a small one may.
    pub(crate) fn is_large(&self, run: &Run) -> bool {
        run.batches.len() > 1 && run.bytes() > self.small_run_bytes()
    }

    /// Whether a batch may be buffered, as far as can be told without its namespace.
    pub(crate) fn accepts(&self, batch: &WriteBatch) -> bool {
        // A small load does not justify its own segment.
        let is_worth_a_run = self.logged_bytes + self.submitted_bytes > self.small_run_bytes() / 4;
        !needs_log(&self.shared, &self.name)
            && is_worth_a_run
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
        let memory = growth::reserve(&self.shared, &self.name, &schema, batch).await?;
        let bind_batch = move || {
            let _memory = memory;
            allocator::purge();
            bind::bind(&schema, &documents, now)
        };
        let bound_write = self.shared.compute.run(bind_batch).await??;
        if bound_write.schema_changed {
            return Ok(None);
        }
        Ok(Some(PendingBatch {
            batch: Batch::new(bound_write, key),
            schema: Arc::clone(&state.schema),
            author: batch.author.clone(),
        }))
    }

    /// Whether a batch can be pushed without taking the current run first.
    pub(crate) fn fits(&self, pending_batch: &PendingBatch) -> bool {
        let (batch, policy) = (&pending_batch.batch, self.shared.options.compaction.policy);
        self.run.as_ref().is_none_or(|run| {
            let n_bytes = run.bytes() + batch.memory_bytes;
            let may_be_large = || {
                !self.has_fallen_back && run.n_rows() + batch.ids.len() as u64 <= policy.target_rows
            };
            run.schema == pending_batch.schema
                && run.author == pending_batch.author
                && n_bytes <= run.bytes_max
                && (n_bytes <= self.small_run_bytes() || may_be_large())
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
                let Some((bytes_max, memory)) = self.reserve_run().await else {
                    self.is_slow = true;
                    return false;
                };
                let now_ms = self.shared.clock.monotonic_ms();
                let (schema, author) = (pending_batch.schema, pending_batch.author);
                Run::new(schema, author, now_ms, bytes_max, memory)
            }
        };
        run.batches.push(pending_batch.batch);
        let is_large = self.is_large(&run);
        self.run = Some(run);
        self.is_slow = self.is_overdue() && !is_large;
        self.pause
            .get_or_insert_with(|| maintain::pause_compactions(namespace));
        true
    }

    /// The size of a new run, and its memory. Only a small one waits for that.
    async fn reserve_run(&self) -> Option<(u64, Permit)> {
        let budget = &self.shared.work_memory.bulk;
        if let Some(n_bytes) = self.large_run_bytes()
            && let Ok(memory) = budget.try_reserve(RUN_MEMORY_FACTOR * n_bytes, 0)
        {
            return Some((n_bytes, memory));
        }
        let n_bytes = self.small_run_bytes();
        let memory = budget.reserve_clamped(RUN_MEMORY_FACTOR * n_bytes).await;
        Some((n_bytes, memory.ok()?))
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
    pub(crate) fn record_run(&mut self, is_large: bool, is_logged: bool) {
        self.has_fallen_back |= is_logged;
        self.fallbacks = match is_logged {
            true => self.fallbacks + u32::from(!is_large),
            false => 0,
        };
    }

    /// Bytes of a full large run, if the next one should be large.
    fn large_run_bytes(&self) -> Option<u64> {
        let options = &self.shared.options;
        let target_bytes = options.compaction.policy.target_bytes;
        let n_bytes = target_bytes.min(options.bulk_bytes / LARGE_RUN_DIVISOR);
        let is_long = self.submitted_bytes >= target_bytes / LARGE_RUNS_FROM_DIVISOR;
        (is_long && !self.has_fallen_back && n_bytes > self.small_run_bytes()).then_some(n_bytes)
    }

    /// Bytes of a full small run: one is filled while another is written.
    fn small_run_bytes(&self) -> u64 {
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
    !batch.upserts().is_empty() && !has_more
}
