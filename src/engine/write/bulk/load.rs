//! Bulk loads: batches of upserts become segments without passing through the log.
//!
//! Owns: the order of commits, and the fallback to the log. Must not know: HTTP, file formats. Read [`BulkLoad::write`] first,
//! then `buffer.rs`, which decides what is buffered.
//! Protocol: `docs/decisions/0009-bulk-loads-write-segments.md`.

use std::sync::Arc;

use tokio::sync::oneshot;

use super::{Run, RunBuffer};
use crate::boxed;
use crate::error::{Code, Error, ErrorKind, Result};
use crate::format::segment::SegmentDraft;
use crate::namespace::IdempotencyKey;
use crate::runtime::clock::sleep_ms;
use crate::telemetry::Span;
use crate::types::NamespaceName;
use crate::types::write::{WriteBatch, WriteOutcome};
use crate::write::PaidVectors;
use crate::write::writer::{Committer, Writer};

/// Time for which a logged write is retried, milliseconds: flushes make room within seconds.
const RETRY_TIMEOUT_MS: u64 = 120_000;
const RETRY_DELAY_MS: u64 = 200;
const RETRY_DELAY_MS_MAX: u64 = 2_000;

/// A bulk load into one namespace. Batches take effect in their order; all are durable once [`Self::flush`] returns.
#[derive(Debug)]
pub struct BulkLoad {
    writer: Writer,
    name: NamespaceName,
    buffer: RunBuffer,
    /// The run that is being written while the next one fills.
    pending_commit: Option<PendingCommit>,
    commits: Vec<WriteOutcome>,
    paid_vectors: PaidVectors,
}

#[derive(Debug)]
struct PendingCommit {
    outcome: oneshot::Receiver<RunOutcome>,
    is_large: bool,
}

#[derive(Debug)]
struct RunOutcome {
    commits: Vec<WriteOutcome>,
    is_logged: bool,
    error: Option<Error>,
}

impl BulkLoad {
    /// Starts a load. The first batch creates the namespace if needed.
    pub fn new(writer: &Writer, name: &NamespaceName) -> Self {
        Self {
            writer: writer.clone(),
            name: name.clone(),
            buffer: RunBuffer::new(Arc::clone(&writer.shared), name.clone()),
            pending_commit: None,
            commits: Vec::new(),
            paid_vectors: PaidVectors::default(),
        }
    }

    /// Takes the outcomes of the commits since the last call, including idempotent replays.
    pub fn take_commits(&mut self) -> Vec<WriteOutcome> {
        std::mem::take(&mut self.commits)
    }

    /// Whether batches are buffered rather than committed individually.
    pub fn is_buffering(&self) -> bool {
        self.buffer.has_run()
    }

    /// Validates a batch, and buffers or commits it.
    ///
    /// Errors: `InvalidRequest` with `Fact::Row`, `TooLarge`, or the quota of tokens, for this batch, after which the load can
    /// continue; otherwise as `Engine::write`, possibly for an earlier batch.
    ///
    /// Cancellation ends the load with a prefix of its batches written.
    #[boxed]
    pub async fn write(
        &mut self,
        batch: &Arc<WriteBatch>,
        key: Option<IdempotencyKey>,
    ) -> Result<()> {
        if !self.try_buffer(batch, key).await? {
            self.flush().await?;
            self.buffer.resume_compaction();
            let outcome =
                commit_to_log(&self.writer, &self.name, batch, key, &self.paid_vectors).await?;
            self.buffer.record_logged(outcome.bytes_written);
            self.commits.push(outcome);
        }
        Ok(())
    }

    /// The notes on the texts that a model has not read whole.
    pub fn model_notes(&self) -> Vec<String> {
        self.paid_vectors.unread.lock().notes()
    }

    /// Commits all buffered batches. Errors and cancellation: as [`Self::write`].
    #[boxed]
    pub async fn flush(&mut self) -> Result<()> {
        self.submit().await?;
        self.wait().await
    }

    /// Waits until the next batch is `ready`. If the client stalls, commits the buffered batches and lets compaction run.
    ///
    /// Errors and cancellation: as [`Self::write`].
    pub async fn idle(&mut self, ready: impl Future + Send) -> Result<()> {
        self.paid_vectors.clear();
        if self.buffer.detect_stall(ready).await {
            self.flush().await?;
            self.buffer.resume_compaction();
        }
        Ok(())
    }

    /// Adds a batch to the run; `false` if it must be logged instead.
    async fn try_buffer(
        &mut self,
        batch: &Arc<WriteBatch>,
        key: Option<IdempotencyKey>,
    ) -> Result<bool> {
        if !self.buffer.accepts(batch) {
            return Ok(false);
        }
        let Some(namespace) = self.writer.catalog.get(&self.name) else {
            return Ok(false);
        };
        let pending_batch = match self.buffer.bind(&namespace, batch, key).await {
            // There is no memory for it now, which a commit to the log waits out.
            Err(error) if error.kind() == ErrorKind::Unavailable => None,
            outcome => outcome?,
        };
        let Some(pending_batch) = pending_batch else {
            return Ok(false);
        };
        if !self.buffer.fits(&pending_batch) {
            self.submit().await?;
        }
        if !self.buffer.push(&namespace, pending_batch).await {
            return Ok(false);
        }
        if self.buffer.is_overdue() {
            self.submit().await?;
        }
        Ok(true)
    }

    /// Starts writing the run once the previous one is committed. If that failed, drops the run: a load has no gaps.
    async fn submit(&mut self) -> Result<()> {
        let Some(run) = self.buffer.take_run().map(Arc::new) else {
            return Ok(());
        };
        let (writer, name) = (self.writer.clone(), self.name.clone());
        let draft = async {
            let namespace = writer.catalog.require(&name).await?;
            super::draft_segment(&namespace, &run).await
        }
        .await;
        self.wait().await?;
        let (sender, outcome) = oneshot::channel();
        let is_large = self.buffer.is_large(&run);
        self.writer
            .shared
            .tasks
            .spawn_background(Span::child("bulk.run").scope(async move {
                // The client may have disconnected.
                let _ = sender.send(write_run(&writer, &name, run, draft).await);
            }));
        self.pending_commit = Some(PendingCommit { outcome, is_large });
        Ok(())
    }

    async fn wait(&mut self) -> Result<()> {
        let Some(pending_commit) = &mut self.pending_commit else {
            return Ok(());
        };
        let (outcome, is_large) = ((&mut pending_commit.outcome).await, pending_commit.is_large);
        self.pending_commit = None;
        let outcome = outcome.map_err(|_| {
            Error::outcome_unknown("the task of a bulk load ended without a result")
        })?;
        self.commits.extend(outcome.commits);
        self.buffer.record_run(is_large, outcome.is_logged);
        outcome.error.map_or(Ok(()), Err)
    }
}

/// Writes a run as a segment, or else through the log.
async fn write_run(
    writer: &Writer,
    name: &NamespaceName,
    run: Arc<Run>,
    draft: Result<SegmentDraft>,
) -> RunOutcome {
    let as_segment = async {
        let namespace = writer.catalog.require(name).await?;
        if super::needs_log(&writer.shared, name) {
            return Err(Error::unavailable("a quota was set during the load"));
        }
        let commit = super::commit_run(&namespace, &run, draft?).await;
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
    let reason = match error.kind() {
        // The message of a refusal may quote a row.
        ErrorKind::InvalidRequest | ErrorKind::TooLarge => error.code().name().to_owned(),
        _ => error.chain(),
    };
    tracing::info!(namespace = %name, %reason, "bulk load falls back to the log");
    let mut commits = Vec::new();
    let log_batches = async {
        for (index, batch) in run.batches.iter().enumerate() {
            let run = Arc::clone(&run);
            let upserts = writer
                .shared
                .compute
                .run(move || run.upserts(index))
                .await?;
            commits.push(
                commit_to_log(writer, name, &upserts, batch.key, &PaidVectors::default()).await?,
            );
        }
        Ok::<_, Error>(())
    };
    let error = log_batches.await.err().map(|error| {
        // The caller must not take this for a refusal of its current batch, and go on with a gap.
        if error.row().is_some() || error.kind() == ErrorKind::TooLarge {
            Error::invalid(format!(
                "the schema changed during the load: {}",
                error.message()
            ))
        } else {
            error
        }
    });
    RunOutcome {
        commits,
        is_logged: true,
        error,
    }
}

/// Commits a batch to the log, and waits for flushes that make room for it.
async fn commit_to_log(
    writer: &Writer,
    name: &NamespaceName,
    batch: &WriteBatch,
    key: Option<IdempotencyKey>,
    paid_vectors: &PaidVectors,
) -> Result<WriteOutcome> {
    let clock = &writer.shared.clock;
    let deadline_ms = clock.monotonic_ms() + RETRY_TIMEOUT_MS;
    loop {
        let error = match writer
            .write_by(
                Committer::ThisServer,
                name,
                batch.clone(),
                key,
                paid_vectors,
            )
            .await
        {
            Ok(outcome) => return Ok(outcome),
            Err(error) => error,
        };
        // Writing a document twice is harmless. A model has had its own retries, and would be paid again for the whole batch.
        let is_transient = matches!(
            error.kind(),
            ErrorKind::QuotaExceeded | ErrorKind::Unavailable | ErrorKind::OutcomeUnknown
        ) && !matches!(
            error.code(),
            Code::QuotaExceeded | Code::ModelRateLimited | Code::ModelUnavailable
        );
        if !is_transient || clock.monotonic_ms() >= deadline_ms || !writer.shared.is_ready() {
            return Err(error);
        }
        sleep_ms(
            error
                .retry_after_ms()
                .unwrap_or(RETRY_DELAY_MS)
                .min(RETRY_DELAY_MS_MAX),
        )
        .await;
    }
}
