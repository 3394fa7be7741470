//! Bulk loads: batches of upserts become segments without passing through the log.
//!
//! Owns: which batches are buffered and which are logged, their order, and the memory of all loads. Must not know: HTTP, file
//! formats. Read [`BulkLoad::write`] first, then `src/engine/write/bulk/`.
//! Protocol: `docs/decisions/0009-bulk-loads-write-segments.md`.

use std::sync::Arc;

use tokio::sync::oneshot;

use super::Engine;
use crate::error::{Code, Error, ErrorKind, Result};
use crate::format::segment::SegmentDraft;
use crate::maintain::{self, MergePause};
use crate::namespace::IdempotencyKey;
use crate::runtime::allocator;
use crate::runtime::clock::{sleep_ms, within_ms};
use crate::store::StoreKind;
use crate::telemetry::Span;
use crate::types::NamespaceName;
use crate::types::document::{WriteBatch, WriteOutcome};
use crate::write::{self, Batch, Run, bind};

/// Memory that a run reserves, as a multiple of its rows: they are sorted, encoded as Parquet, and indexed. Measured with
/// shuffled ids, the allocator's reserve included.
const MEMORY_TIMES: u64 = 6;
/// Bytes of the first runs on a local directory, where a commit costs no round trips and larger runs are no faster.
const LOCAL_RUN_BYTES: u64 = 12 << 20;
/// Later runs are this fraction of the load so far, so that a large load leaves fewer segments to merge.
const LOCAL_RUN_ONE_IN: u64 = 40;
/// Time in which a run has to fill, milliseconds. The rest of a slower load is logged, so that it holds up neither merges nor
/// other loads.
const RUN_AGE_MS: u64 = 20_000;
/// Consecutive runs that may fall back to the log, due to concurrent writers, before the rest of the load is logged.
const FALLBACKS_MAX: u32 = 2;
/// Time for which a logged write is retried, milliseconds: flushes make room within seconds.
const RETRY_TIMEOUT_MS: u64 = 120_000;
const RETRY_MS: u64 = 200;
const RETRY_MS_MAX: u64 = 2_000;

/// A bulk load into one namespace. Batches take effect in their order; all are durable once [`Self::flush`] returns.
#[derive(Debug)]
pub struct BulkLoad {
    engine: Engine,
    name: NamespaceName,
    /// The run that is being filled.
    run: Option<Run>,
    /// The run that is being written meanwhile.
    writing: Option<oneshot::Receiver<RunOutcome>>,
    /// A merge between a run's claim and its commit would void the run.
    pause: Option<MergePause>,
    logged_bytes: u64,
    /// Bytes of all runs that were submitted.
    submitted_bytes: u64,
    fallbacks: u32,
    is_slow: bool,
    commits: Vec<WriteOutcome>,
}

#[derive(Debug)]
struct RunOutcome {
    commits: Vec<WriteOutcome>,
    is_logged: bool,
    error: Option<Error>,
}

impl BulkLoad {
    /// Starts a load. The first batch creates the namespace if needed.
    pub fn new(engine: &Engine, name: &NamespaceName) -> Self {
        Self {
            engine: engine.clone(),
            name: name.clone(),
            run: None,
            writing: None,
            pause: None,
            logged_bytes: 0,
            submitted_bytes: 0,
            fallbacks: 0,
            is_slow: false,
            commits: Vec::new(),
        }
    }

    /// Takes the outcomes of the commits since the last call, including idempotent replays.
    pub fn take_commits(&mut self) -> Vec<WriteOutcome> {
        std::mem::take(&mut self.commits)
    }

    /// Whether batches are buffered rather than committed individually.
    pub fn is_buffering(&self) -> bool {
        self.run.is_some()
    }

    /// Validates a batch, and buffers or commits it.
    ///
    /// Errors: `InvalidRequest` with `Fact::Row`, or `TooLarge`, for this batch, after which the load can continue; otherwise as
    /// [`Engine::write`], possibly for an earlier batch. Cancellation ends the load with a prefix of its batches written.
    pub async fn write(
        &mut self,
        batch: &Arc<WriteBatch>,
        key: Option<IdempotencyKey>,
    ) -> Result<()> {
        if !self.buffer(batch, key).await? {
            self.flush().await?;
            self.pause = None;
            let outcome = log(&self.engine, &self.name, batch, key).await?;
            self.logged_bytes += outcome.bytes_written;
            self.commits.push(outcome);
        }
        Ok(())
    }

    /// Commits all buffered batches. Errors and cancellation: as [`Self::write`].
    pub async fn flush(&mut self) -> Result<()> {
        self.submit().await?;
        self.wait().await
    }

    /// Waits until the next batch is `ready`. If the client stalls, commits the buffered batches and lets merges run.
    ///
    /// Errors and cancellation: as [`Self::write`].
    pub async fn idle(&mut self, ready: impl Future + Send) -> Result<()> {
        if self.pause.is_some() && within_ms(RUN_AGE_MS, ready).await.is_none() {
            self.is_slow = true;
            self.flush().await?;
            self.pause = None;
        }
        Ok(())
    }

    /// Bytes of a full run: one is filled while another is written.
    fn run_bytes(&self) -> u64 {
        let shared = &self.engine.shared;
        let most = shared
            .options
            .flush_bytes
            .min(shared.options.bulk_bytes / (2 * MEMORY_TIMES));
        match shared.bucket.kind() {
            StoreKind::Local => {
                most.min(LOCAL_RUN_BYTES.max(self.submitted_bytes / LOCAL_RUN_ONE_IN))
            }
            _ => most,
        }
    }

    /// Adds a batch to the run; `false` if it must be logged instead.
    async fn buffer(
        &mut self,
        batch: &Arc<WriteBatch>,
        key: Option<IdempotencyKey>,
    ) -> Result<bool> {
        let (shared, run_bytes) = (Arc::clone(&self.engine.shared), self.run_bytes());
        if needs_log(&self.engine, &self.name) {
            return Ok(false);
        }
        // A small load does not justify its own segment.
        if self.logged_bytes + self.submitted_bytes <= run_bytes / 4
            || self.fallbacks >= FALLBACKS_MAX
            || self.is_slow
            || !is_plain(batch)
        {
            return Ok(false);
        }
        let Some(namespace) = self.engine.catalog.get(&self.name) else {
            return Ok(false);
        };
        let state = Arc::clone(&namespace.view().state);
        if key.is_some_and(|key| state.keyed.iter().any(|(_, known)| known.key.0 == key.key)) {
            return Ok(false);
        }
        let (schema, documents) = (Arc::clone(&state.schema), Arc::clone(batch));
        let now = shared.clock.now();
        let bound = shared
            .compute
            .run(move || {
                allocator::purge();
                bind::bind(&schema, &documents, now)
            })
            .await??;
        if bound.schema_changed {
            return Ok(false);
        }
        let author = batch
            .author
            .clone()
            .filter(|_| shared.options.names_authors());
        let batch = Batch::new(bound, key);
        let fits = |run: &Run| {
            run.schema == state.schema
                && run.author == author
                && run.bytes() + batch.memory_bytes <= run_bytes
        };
        if !self.run.as_ref().is_none_or(fits) {
            self.submit().await?;
        }
        let mut run = match self.run.take() {
            Some(run) => run,
            None => {
                let Ok(memory) = shared
                    .bulk
                    .reserve_clamped(MEMORY_TIMES * self.run_bytes())
                    .await
                else {
                    self.is_slow = true;
                    return Ok(false);
                };
                Run::new(
                    Arc::clone(&state.schema),
                    author,
                    shared.clock.monotonic_ms(),
                    memory,
                )
            }
        };
        run.batches.push(batch);
        self.is_slow = shared.clock.monotonic_ms() >= run.began_ms + RUN_AGE_MS;
        self.run = Some(run);
        self.pause
            .get_or_insert_with(|| maintain::pause_merges(&namespace));
        if self.is_slow {
            self.submit().await?;
        }
        Ok(true)
    }

    /// Starts writing the run once the previous one is committed. If that failed, drops the run: a load has no gaps.
    async fn submit(&mut self) -> Result<()> {
        let Some(run) = self.run.take().map(Arc::new) else {
            return Ok(());
        };
        self.submitted_bytes += run.bytes();
        let (engine, name) = (self.engine.clone(), self.name.clone());
        let draft = async {
            let namespace = engine.catalog.require(&name).await?;
            write::draft_segment(&namespace, &run).await
        }
        .await;
        self.wait().await?;
        let (sender, receiver) = oneshot::channel();
        self.engine
            .shared
            .tasks
            .spawn(Span::child("bulk.run").scope(async move {
                // The client may have disconnected.
                let _ = sender.send(write_run(&engine, &name, run, draft).await);
            }));
        self.writing = Some(receiver);
        Ok(())
    }

    async fn wait(&mut self) -> Result<()> {
        let Some(writing) = &mut self.writing else {
            return Ok(());
        };
        let outcome = writing.await;
        self.writing = None;
        let outcome = outcome.map_err(|_| {
            Error::outcome_unknown("the task of a bulk load ended without a result")
        })?;
        self.commits.extend(outcome.commits);
        self.fallbacks = if outcome.is_logged {
            self.fallbacks + 1
        } else {
            0
        };
        outcome.error.map_or(Ok(()), Err)
    }
}

/// Whether a name has a quota that only commits to the log check.
fn needs_log(engine: &Engine, name: &NamespaceName) -> bool {
    let quotas = engine.shared.quotas.of(name);
    quotas.limits_size() || quotas.max_dimension.is_some()
}

/// Whether a batch has only upserts, and these depend on no stored document.
fn is_plain(batch: &WriteBatch) -> bool {
    let has_more = batch.is_patching()
        || batch.is_deleting()
        || batch.reads_documents()
        || batch.return_affected_ids;
    !batch.upserts.is_empty() && !has_more
}

/// Writes a run as a segment, or else through the log.
async fn write_run(
    engine: &Engine,
    name: &NamespaceName,
    run: Arc<Run>,
    draft: Result<SegmentDraft>,
) -> RunOutcome {
    let as_segment = async {
        let namespace = engine.catalog.require(name).await?;
        if needs_log(engine, name) {
            return Err(Error::unavailable("a quota was set during the load"));
        }
        let commit = write::commit_run(&namespace, &run, draft?).await;
        commit.inspect(|commit| namespace.account.add_write(commit))
    };
    let error = match as_segment.await {
        Ok(commit) => {
            return RunOutcome {
                commits: vec![commit],
                is_logged: false,
                error: None,
            };
        }
        Err(error) => error,
    };
    // Safe after an unknown outcome too: the segment's slot precedes every slot that is written from here on.
    tracing::info!(namespace = %name, reason = %error.chain(), "bulk load falls back to the log");
    let mut commits = Vec::new();
    let logged = async {
        for (at, batch) in run.batches.iter().enumerate() {
            let run = Arc::clone(&run);
            let upserts = engine.shared.compute.run(move || run.upserts(at)).await?;
            commits.push(log(engine, name, &upserts, batch.key).await?);
        }
        Ok::<_, Error>(())
    };
    let error = logged.await.err().map(|error| {
        // The caller must not take this for a refusal of its current batch, and go on with a gap.
        match error.row().is_some() || error.kind() == ErrorKind::TooLarge {
            true => Error::invalid(format!(
                "the schema changed during the load: {}",
                error.message()
            )),
            false => error,
        }
    });
    RunOutcome {
        commits,
        is_logged: true,
        error,
    }
}

/// Commits a batch to the log, and waits for flushes that make room for it.
async fn log(
    engine: &Engine,
    name: &NamespaceName,
    batch: &WriteBatch,
    key: Option<IdempotencyKey>,
) -> Result<WriteOutcome> {
    let clock = &engine.shared.clock;
    let until_ms = clock.monotonic_ms() + RETRY_TIMEOUT_MS;
    loop {
        let error = match engine.write(name, batch.clone(), key).await {
            Ok(outcome) => return Ok(outcome),
            Err(error) => error,
        };
        // Writing a document twice is harmless.
        let is_transient = matches!(
            error.kind(),
            ErrorKind::QuotaExceeded | ErrorKind::Unavailable | ErrorKind::OutcomeUnknown
        ) && error.code() != Code::QuotaExceeded;
        if !is_transient || clock.monotonic_ms() >= until_ms || !engine.ready() {
            return Err(error);
        }
        sleep_ms(error.retry_after_ms().unwrap_or(RETRY_MS).min(RETRY_MS_MAX)).await;
    }
}
