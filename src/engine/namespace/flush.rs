//! Flushing: writes the tail to a segment so that its log slots can be truncated.
//!
//! The steps are claim, upload, commit. Uploads are keyed by the claim's seq, so workers never touch each other's objects.
//! The commit applies only if the claim is still active and no other flush came first. On failure the rows stay in the log.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use parking_lot::Mutex;
use tokio::sync::{Mutex as AsyncMutex, MutexGuard};

use super::backoff::Backoff;
use super::claims::{ClaimOutcome, Claims, PATIENCE_MS_MAX};
use super::handle::{Log, Namespace, View};
use super::write::AppendAttempt;
use crate::error::{Code, Error, ErrorKind, Result};
use crate::format::{Effects, wal::Body};
use crate::lsm::entry::ClaimKind;
use crate::lsm::{ApplyOutcome, Entry, State};
use crate::runtime::clock::sleep_ms;
use crate::runtime::{FailPoint, failpoint};
use crate::store::StoreKind;
use crate::telemetry::Span;
use crate::types::{WalSeq, limits};

/// Poll interval while waiting for another flusher, in milliseconds.
const POLL_MS: u64 = 100;
/// Delay between an index status request and the flush it triggers, in milliseconds. Lets ongoing writes join the flush.
const WATCHED_MS: u64 = 2_000;
/// Minimum gap between such a flush and the previous one, in milliseconds. Otherwise a polling client would cause one
/// segment per write.
const WATCHED_EVERY_MS: u64 = 30_000;
/// Maximum rebases of a flush onto concurrent merges. Each costs a slot but uploads no rows again.
const REBASES_MAX: u32 = 8;

/// This node's flush state for a namespace.
#[derive(Debug, Default)]
pub(crate) struct Flusher {
    /// Held while a flush of this node runs.
    running: AsyncMutex<()>,
    /// Whether a background flush is running or requested.
    asked: AtomicBool,
    /// Whether an age-based flush is scheduled.
    timed: AtomicBool,
    /// Whether an index status request has scheduled a flush.
    watched: AtomicBool,
    /// End of the last flush, in monotonic milliseconds. 0 before the first.
    flushed_ms: AtomicU64,
    /// Backoff after a failed flush.
    backoff: Backoff,
    pub(super) claims: Mutex<Claims>,
}

/// The outcome of a flush.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FlushOutcome {
    /// The tail was flushed up to this seq.
    Done(WalSeq),
    /// Everything up to this seq was already flushed.
    Nothing(WalSeq),
}

impl Namespace {
    /// Starts a flush if the tail is large enough, and otherwise schedules an age-based one.
    pub(super) fn consider_flush(self: &Arc<Self>, view: &View) {
        if view.seq == view.state.flushed_seq || self.shared.shutdown.is_triggered() {
            return;
        }
        let options = &self.shared.options;
        let slots = view.seq.0.saturating_sub(view.state.flushed_seq.0);
        let slots_max = match (options.flush_slots, self.shared.bucket.kind()) {
            (0, StoreKind::Http) => limits::FLUSH_SLOTS_HTTP,
            (0, StoreKind::Local | StoreKind::Memory) => limits::FLUSH_SLOTS_LOCAL,
            (slots, _) => slots,
        };
        if view.tail.memory_bytes >= options.flush_bytes || slots >= slots_max {
            self.flush_soon();
        } else if view.tail.is_touched() {
            self.flush_by_age();
        }
    }

    /// Requests a size-based flush unless one is pending. Respects the backoff.
    pub(super) fn flush_soon(self: &Arc<Self>) {
        if !self.flusher.asked.swap(true, Ordering::AcqRel) {
            self.flush_after(0, |flusher| &flusher.asked);
        }
    }

    /// Records the outcome of a flush.
    fn note_flush(&self, flushed: &Result<FlushOutcome>) {
        let backoff = &self.flusher.backoff;
        let now_ms = self.shared.clock.monotonic_ms();
        let Err(error) = flushed else {
            self.flusher.flushed_ms.store(now_ms, Ordering::Relaxed);
            return backoff.note_success();
        };
        backoff.note_failure(now_ms);
        self.shared.metrics.flush.failures_total.inc();
        self.shared.note_damage(error);
        tracing::warn!(namespace = %self.name, error = %error.chain(), "flush failed");
    }

    /// Schedules an age-based flush unless one is pending.
    fn flush_by_age(self: &Arc<Self>) {
        if !self.flusher.timed.swap(true, Ordering::AcqRel) {
            self.flush_after(self.shared.options.flush_age_ms, |flusher| &flusher.timed);
        }
    }

    /// Schedules an early flush for a client polling the index status. Many clients wait for an up-to-date index before
    /// they search.
    pub(super) fn flush_for_a_watcher(self: &Arc<Self>) {
        if self.flusher.watched.swap(true, Ordering::AcqRel) {
            return;
        }
        let wait_ms = match self.flusher.flushed_ms.load(Ordering::Relaxed) {
            0 => WATCHED_MS,
            flushed_ms => (flushed_ms + WATCHED_EVERY_MS)
                .saturating_sub(self.shared.clock.monotonic_ms())
                .max(WATCHED_MS),
        };
        self.flush_after(wait_ms, |flusher| &flusher.watched);
    }

    /// Clears the `asked` flag and starts a background flush after a delay.
    fn flush_after(self: &Arc<Self>, after_ms: u64, asked: fn(&Flusher) -> &AtomicBool) {
        let namespace = Arc::downgrade(self);
        let shutdown = self.shared.shutdown.clone();
        self.shared.tasks.spawn(async move {
            let mut wait_ms = after_ms;
            loop {
                if wait_ms > 0 {
                    tokio::select! {
                        biased;
                        () = sleep_ms(wait_ms) => {}
                        () = shutdown.triggered() => return,
                    }
                }
                // If the handle was closed, the next one to open the namespace sees the same rows.
                let Some(namespace) = namespace.upgrade() else {
                    return;
                };
                let now = namespace.shared.clock.monotonic_ms();
                wait_ms = namespace.flusher.backoff.left_ms(now);
                if wait_ms == 0 {
                    asked(&namespace.flusher).store(false, Ordering::Release);
                    // Boxed because every dirty namespace has such a task, and it is mostly asleep.
                    return Box::pin(namespace.flush_in_background()).await;
                }
            }
        });
    }

    async fn flush_in_background(self: &Arc<Self>) {
        // A running flush may predate the newest rows, which are scheduled below.
        if let Err(error) = self.flush_unless_running().await
            && error.code() == Code::NamespaceNotFound
        {
            return;
        }
        // Schedule an age-based flush for new rows and for those of a failed flush.
        let view = self.view();
        if view.seq > view.state.flushed_seq && view.tail.is_touched() {
            self.flush_by_age();
        }
    }

    /// Flushes and logs any failure. Returns `false` if this node is already flushing.
    pub(super) async fn flush_unless_running(self: &Arc<Self>) -> Result<bool> {
        let Ok(_running) = self.flusher.running.try_lock() else {
            return Ok(false);
        };
        let flushed = self.flush_once().await;
        if !matches!(&flushed, Err(error) if error.code() == Code::NamespaceNotFound) {
            self.note_flush(&flushed);
        }
        flushed.map(|_| true)
    }

    /// Flushes all writes acknowledged before this call and waits for completion.
    ///
    /// Errors: `NotFound`, `Unavailable`, `OutcomeUnknown`; no rows are lost. Cancel safe when run on its own task: a
    /// started flush continues.
    pub(crate) async fn flush(self: &Arc<Self>) -> Result<FlushOutcome> {
        Ok(self.flush_and_hold().await?.0)
    }

    /// Flushes as `flush` does; no other flush of this node starts while the guard lives.
    pub(super) async fn flush_and_hold(
        self: &Arc<Self>,
    ) -> Result<(FlushOutcome, MutexGuard<'_, ()>)> {
        self.current_view().await?;
        let running = self.flusher.running.lock().await;
        Ok((self.flush_once().await?, running))
    }

    async fn flush_once(self: &Arc<Self>) -> Result<FlushOutcome> {
        let flushed = self.flush_all().await;
        // Resolving deletions needs the ids in each segment's index file.
        flushed.inspect_err(|error| self.consider_repair(error))
    }

    async fn flush_all(self: &Arc<Self>) -> Result<FlushOutcome> {
        let began_ms = self.shared.clock.monotonic_ms();
        let waits = 2 * PATIENCE_MS_MAX / POLL_MS;
        // Surface read errors before claiming: a failure after that costs two slots.
        let view = self.view();
        self.changed_segments(&view, view.seq).await?;
        for _ in 0..waits {
            match self
                .claim(ClaimKind::Flush, |log| !log.tail.is_touched())
                .await?
            {
                ClaimOutcome::Nothing(seq) => return Ok(FlushOutcome::Nothing(seq)),
                ClaimOutcome::Busy => sleep_ms(POLL_MS).await,
                ClaimOutcome::Ours(claim, view) => {
                    let links = self
                        .commit_spans
                        .select(|seq| view.state.flushed_seq.0 < seq && seq <= view.seq.0);
                    let span = Span::job("flush", links);
                    span.text("db.namespace", &self.name)
                        .number("elacsym.rows", view.tail.live_rows);
                    self.segment_spans.push(claim.0, &span);
                    let flushed = match span.scope(self.flush_under(claim, &view)).await {
                        Ok(flushed) => flushed,
                        Err(error) => {
                            span.fail(error.code().name());
                            self.abort(ClaimKind::Flush, claim).await;
                            return Err(error);
                        }
                    };
                    let elapsed_ms = self.shared.clock.monotonic_ms().saturating_sub(began_ms);
                    let metrics = &self.shared.metrics.flush;
                    metrics.seconds.observe(elapsed_ms as f64 / 1_000.0);
                    self.clean_log().await;
                    self.consider_collection();
                    return Ok(flushed);
                }
            }
        }
        Err(Error::unavailable(format!(
            "namespace `{}` is being flushed by another node",
            self.name
        ))
        .with_retry_after_ms(5_000))
    }

    /// Builds, uploads and commits all tail rows of a claim's view.
    async fn flush_under(
        self: &Arc<Self>,
        claim: WalSeq,
        view: &Arc<View>,
    ) -> Result<FlushOutcome> {
        let mut changed = self.changed_segments(view, view.seq).await?;
        let sealed = self.seal(view).await?;
        let mut segments = Vec::new();
        if let Some(sealed) = sealed {
            segments.push(self.upload(claim, 0, sealed, FailPoint::F2).await?);
        }
        let rows: u64 = segments.iter().map(|segment| segment.rows).sum();
        let (mut attempt, mut seen) = (0, Arc::clone(view));
        let mut last = "no commit was attempted";
        for _ in 0..REBASES_MAX {
            let mut deletions = Vec::with_capacity(changed.len());
            for changed in changed {
                // Never reuse a key for different contents.
                deletions.push(self.place_deletions(claim, attempt, changed).await?);
                attempt += 1;
            }
            let entry = Entry::Flush {
                claim,
                base: view.state.flushed_seq,
                up_to: view.seq,
                segments: segments.clone(),
                deletions,
            };
            match self.commit_claimed(claim, entry).await? {
                Ok(state) => {
                    tracing::debug!(namespace = %self.name, up_to = view.seq.0, rows, "flushed");
                    self.shared.metrics.flush.rows_total.inc_by(rows);
                    self.put_manifest(&state).await;
                    return Ok(FlushOutcome::Done(view.seq));
                }
                Err(reason) => last = reason,
            }
            // Segments with deleted rows were merged meanwhile. Only the deletions need rebasing.
            let newest = self.view();
            let stands = newest.state.claims.contains_key(&claim);
            let is_first = newest.state.flushed_seq == view.state.flushed_seq;
            if !stands || !is_first || newest.state.segments == seen.state.segments {
                break;
            }
            changed = self.changed_segments(&newest, view.seq).await?;
            seen = newest;
        }
        Err(superseded(&self.name, last))
    }

    /// Commits claimed work. Returns the resulting state, or the reason the commit had no effect.
    pub(super) async fn commit_claimed(
        self: &Arc<Self>,
        claim: WalSeq,
        entry: Entry,
    ) -> Result<std::result::Result<Arc<State>, &'static str>> {
        let mut slot = self.log.lock().await;
        for _ in 0..limits::LOST_SLOTS_MAX {
            let log = self.take_live_log(&mut slot).await?;
            let stands = log.state.claims.contains_key(&claim);
            *slot = Some(log);
            if !stands {
                return Ok(Err("its claim was revoked"));
            }
            match self.append_plain(&mut slot, entry.clone()).await? {
                AppendAttempt::Committed(_, ApplyOutcome::Effective) => {
                    let log = self.take_log(&mut slot).await?;
                    let state = Arc::clone(&log.state);
                    *slot = Some(log);
                    return Ok(Ok(state));
                }
                AppendAttempt::Committed(_, ApplyOutcome::NoOp(reason)) => return Ok(Err(reason)),
                AppendAttempt::Again => {}
            }
        }
        Err(Error::unavailable(format!(
            "lost the commit race on namespace `{}` to other servers",
            self.name
        )))
    }

    /// Appends an entry that has no rows and never needs to be looked up again.
    pub(super) async fn append_plain(
        self: &Arc<Self>,
        slot: &mut Option<Log>,
        entry: Entry,
    ) -> Result<AppendAttempt> {
        let appending = encloses(&entry).map(failpoint::reach);
        if let Some(appending) = &appending
            && appending.before().await.is_some()
        {
            return Err(Error::unavailable("failpoint before an append"));
        }
        let effects = Effects::default();
        let body = Body::encode(&entry, &effects)?;
        let tried = self.append(slot, None, entry, effects, body).await?;
        if let Some(appending) = &appending
            && appending.after().await.is_some()
        {
            return Err(Error::outcome_unknown("failpoint after an append"));
        }
        Ok(tried)
    }
}

/// The failpoint that encloses the append of an entry.
fn encloses(entry: &Entry) -> Option<FailPoint> {
    match entry {
        Entry::Claim { claim, .. } => match claim {
            ClaimKind::Flush => Some(FailPoint::F1),
            ClaimKind::Compact => Some(FailPoint::K1),
            ClaimKind::Write | ClaimKind::IndexBuild => None,
        },
        Entry::Flush { .. } => Some(FailPoint::F3),
        Entry::Compact { .. } => Some(FailPoint::K3),
        Entry::Truncate { .. } => Some(FailPoint::T1),
        _ => None,
    }
}

fn superseded(name: &crate::types::NamespaceName, reason: &str) -> Error {
    Error::new(
        ErrorKind::Unavailable,
        Code::FlushSuperseded,
        format!("flush of namespace `{name}` was discarded: {reason}"),
    )
}
