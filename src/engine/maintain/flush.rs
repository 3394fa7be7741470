//! Flushing: writes the tail to a segment so that its log slots can be truncated.
//!
//! The steps are claim, upload, commit. Uploads are keyed by the claim's seq, so workers never touch each other's objects.
//! The commit applies only if the claim is still active and no other flush came first. On failure the rows stay in the log.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use futures::TryStreamExt;
use tokio::sync::MutexGuard;

use super::claims::{ClaimOutcome, abort_claim, acquire_claim};
use super::collect::consider_collection;
use super::commit::commit_claimed;
use super::manifests::put_manifest;
use super::suspects::consider_repair;
use super::truncate::clean_log;
use super::upload::{seal_tail, store_deletions, upload_and_cache_segment};
use crate::boxed;
use crate::error::{Code, Error, ErrorKind, Result};
use crate::lsm::Entry;
use crate::lsm::entry::ClaimKind;
use crate::namespace::{CLAIM_TIMEOUT_MS_MAX, Flusher, Log, Namespace, View};
use crate::runtime::FailPoint;
use crate::runtime::WorkClass;
use crate::runtime::clock::{sleep_ms, within_ms};
use crate::store::StoreKind;
use crate::telemetry::Span;
use crate::types::{WalSeq, limits};

/// Poll interval while waiting for another flusher, in milliseconds.
const CLAIM_POLL_MS: u64 = 100;
/// Delay between an index status request and the flush it triggers, in milliseconds. Lets ongoing writes join the flush.
const STATUS_FLUSH_DELAY_MS: u64 = 2_000;
/// Minimum gap between such a flush and the previous one, in milliseconds. Otherwise a polling client would cause one
/// segment per write.
const STATUS_FLUSH_INTERVAL_MS: u64 = 30_000;
/// Time without a commit after which a large tail is flushed, in milliseconds.
const PAUSE_MS: u64 = 10_000;
/// A tail is large from this part of the size that forces a flush. A smaller one costs its readers less than a flush costs.
const LARGE_TAIL_DIVISOR: u64 = 16;
/// Maximum rebases of a flush onto concurrent merges. Each costs a slot but uploads no rows again.
const REBASES_MAX: u32 = 8;

/// The outcome of a flush.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FlushOutcome {
    /// The tail was flushed up to this seq.
    Done(WalSeq),
    /// Everything up to this seq was already flushed.
    Nothing(WalSeq),
}

/// Starts a flush if the tail is large enough, and otherwise schedules one by its age or for a pause.
pub(super) fn consider_flush(namespace: &Arc<Namespace>, view: &View) {
    let shared = &namespace.shared;
    if view.seq == view.state.flushed_seq
        || shared.shutdown.is_triggered()
        || !shared.works_in_background()
    {
        return;
    }
    if is_tail_full(namespace, view) {
        flush_soon(namespace);
    } else if view.tail.is_touched() {
        if namespace.flushed_seq_if_due(view).is_some() {
            flush_by_age(namespace);
        }
        if has_large_tail(namespace, view) {
            flush_at_pause(namespace);
        }
    }
}

/// Whether the size of a tail, or the number of its commits, makes a flush due.
pub(crate) fn is_tail_full(namespace: &Namespace, view: &View) -> bool {
    let options = &namespace.shared.options;
    let slots = view.seq.0.saturating_sub(view.state.flushed_seq.0);
    let slots_max = match (options.flush_slots, namespace.shared.bucket.kind()) {
        (None, StoreKind::Http) => limits::FLUSH_SLOTS_HTTP,
        (None, StoreKind::Local | StoreKind::Memory) => limits::FLUSH_SLOTS_LOCAL,
        (Some(slots), _) => slots,
    };
    view.tail.memory_bytes >= options.flush_bytes || slots >= slots_max
}

fn has_large_tail(namespace: &Namespace, view: &View) -> bool {
    view.tail.memory_bytes >= namespace.shared.options.flush_bytes / LARGE_TAIL_DIVISOR
}

/// Schedules a flush for when the log has stood still for a while, unless one is pending.
fn flush_at_pause(namespace: &Arc<Namespace>) {
    if namespace
        .flusher
        .has_pause_timer
        .swap(true, Ordering::AcqRel)
    {
        return;
    }
    let (handle, mut seq) = (Arc::downgrade(namespace), namespace.view().seq);
    let shutdown = namespace.shared.shutdown.clone();
    namespace.shared.tasks.spawn_background(async move {
        while within_ms(PAUSE_MS, shutdown.triggered()).await.is_none()
            && let Some(namespace) = handle.upgrade()
        {
            let view = namespace.view();
            if std::mem::replace(&mut seq, view.seq) == view.seq {
                namespace
                    .flusher
                    .has_pause_timer
                    .store(false, Ordering::Release);
                // Again, for a commit that found the timer still running.
                if has_large_tail(&namespace, &namespace.view()) {
                    flush_soon(&namespace);
                }
                return;
            }
        }
    });
}

/// Flushes a large tail that this node has written to, as the node stops. A failure leaves the rows in the log.
pub(crate) async fn flush_at_exit(namespace: &Arc<Namespace>) {
    let flusher = &namespace.flusher;
    let is_waiting = [&flusher.has_pause_timer, &flusher.is_requested]
        .iter()
        .any(|flag| flag.load(Ordering::Acquire));
    if is_waiting && has_large_tail(namespace, &namespace.view()) {
        drop(flush_unless_running(namespace).await);
    }
}

/// Starts a flush if queries keep scanning a large tail, as after a load.
pub(super) fn consider_flush_on_read(namespace: &Arc<Namespace>, view: &View) {
    let shared = &namespace.shared;
    if view.seq > view.state.flushed_seq
        && view.take_flush_request(shared.options.flush_bytes)
        && !shared.shutdown.is_triggered()
    {
        flush_soon(namespace);
    }
}

/// Requests a size-based flush unless one is pending. Respects the backoff.
pub(crate) fn flush_soon(namespace: &Arc<Namespace>) {
    flush_after(namespace, Timer::Size, 0);
}

/// Records the outcome of a flush.
fn record_flush(namespace: &Namespace, flush_result: &Result<FlushOutcome>) {
    let backoff = &namespace.flusher.backoff;
    let now_ms = namespace.shared.clock.monotonic_ms();
    let Err(error) = flush_result else {
        namespace
            .flusher
            .flushed_ms
            .store(now_ms, Ordering::Relaxed);
        return backoff.record_success();
    };
    backoff.record_failure(now_ms);
    namespace.shared.metrics.flush.failures_total.inc();
    namespace.shared.report_damage(error);
    tracing::warn!(namespace = %namespace.name, error = %error.chain(), "flush failed");
}

/// Schedules an age-based flush unless one is pending.
fn flush_by_age(namespace: &Arc<Namespace>) {
    let delay_ms = namespace.shared.options.flush_delay_ms();
    flush_after(namespace, Timer::Age, delay_ms);
}

/// Schedules an early flush for a client polling the index status. Many clients wait for an up-to-date index before
/// they search.
pub(crate) fn flush_for_status_poll(namespace: &Arc<Namespace>) {
    let wait_ms = match namespace.flusher.flushed_ms.load(Ordering::Relaxed) {
        0 => STATUS_FLUSH_DELAY_MS,
        flushed_ms => (flushed_ms + STATUS_FLUSH_INTERVAL_MS)
            .saturating_sub(namespace.shared.clock.monotonic_ms())
            .max(STATUS_FLUSH_DELAY_MS),
    };
    flush_after(namespace, Timer::StatusPoll, wait_ms);
}

/// The reason for a delayed flush. A namespace has at most one timer for each reason.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Timer {
    Size,
    Age,
    StatusPoll,
}

impl Timer {
    fn pending_flag(self, flusher: &Flusher) -> &AtomicBool {
        match self {
            Self::Size => &flusher.is_requested,
            Self::Age => &flusher.has_age_timer,
            Self::StatusPoll => &flusher.has_status_timer,
        }
    }
}

/// Starts a background flush after a delay, unless the timer is pending.
fn flush_after(namespace: &Arc<Namespace>, timer: Timer, after_ms: u64) {
    let pending_flag = timer.pending_flag(&namespace.flusher);
    if pending_flag.swap(true, Ordering::AcqRel) || !namespace.shared.works_in_background() {
        return;
    }
    let handle = Arc::downgrade(namespace);
    // A small tail does not keep its namespace open, and nothing but the poll asks for its flush.
    let open_handle = (timer == Timer::StatusPoll).then(|| Arc::clone(namespace));
    let shutdown = namespace.shared.shutdown.clone();
    namespace.shared.tasks.spawn_background(async move {
        let _open_handle = open_handle;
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
            let Some(namespace) = handle.upgrade() else {
                return;
            };
            let now = namespace.shared.clock.monotonic_ms();
            wait_ms = namespace.flusher.backoff.remaining_ms(now);
            if wait_ms == 0 {
                let pending_flag = timer.pending_flag(&namespace.flusher);
                pending_flag.store(false, Ordering::Release);
                return flush_in_background(&namespace).await;
            }
        }
    });
}

// Boxed because every dirty namespace has a task that awaits it, and is mostly asleep.
#[boxed]
async fn flush_in_background(namespace: &Arc<Namespace>) {
    // A running flush may predate the newest rows, which are scheduled below.
    let has_flushed = !namespace.delegate_flush()
        && match flush_unless_running(namespace).await {
            Err(error) if error.code() == Code::NamespaceNotFound => return,
            outcome => outcome.unwrap_or(false),
        };
    let view = namespace.view();
    if view.seq > view.state.flushed_seq && view.tail.is_touched() {
        match has_flushed {
            // The new rows may fill another segment, and their own requests found this flush running.
            true => consider_flush(namespace, &view),
            false => flush_by_age(namespace),
        }
    }
}

/// Flushes and logs any failure. Returns `false` if this node is already flushing.
pub(crate) async fn flush_unless_running(namespace: &Arc<Namespace>) -> Result<bool> {
    let Ok(running) = namespace.flusher.run_lock.try_lock() else {
        return Ok(false);
    };
    let flush_result = flush_once(namespace).await;
    if !matches!(&flush_result, Err(error) if error.code() == Code::NamespaceNotFound) {
        record_flush(namespace, &flush_result);
    }
    release_and_clean(namespace, flush_result?, running).await;
    Ok(true)
}

/// Lets the next flush start, and only then cleans the log: writes are refused once the unflushed rows fill their memory.
async fn release_and_clean(
    namespace: &Arc<Namespace>,
    outcome: FlushOutcome,
    running: MutexGuard<'_, ()>,
) {
    drop(running);
    if let FlushOutcome::Done(_) = outcome {
        clean_log(namespace).await;
    }
}

/// Flushes all writes acknowledged before this call and waits for completion.
///
/// Errors: `NotFound`, `Unavailable`, `OutcomeUnknown`; no rows are lost. Cancel safe when run on its own task: a
/// started flush continues.
#[boxed]
pub(crate) async fn flush(namespace: &Arc<Namespace>) -> Result<FlushOutcome> {
    let (outcome, running) = flush_and_hold(namespace).await?;
    release_and_clean(namespace, outcome, running).await;
    Ok(outcome)
}

/// Flushes as `flush` does, without cleaning the log; no other flush of this node starts while the guard lives.
#[boxed]
pub(crate) async fn flush_and_hold(
    namespace: &Arc<Namespace>,
) -> Result<(FlushOutcome, MutexGuard<'_, ()>)> {
    namespace.current_view().await?;
    let flush_guard = namespace.flusher.run_lock.lock().await;
    Ok((flush_once(namespace).await?, flush_guard))
}

/// Flushes until all entries up to `seq` are flushed, even those without rows. Errors and cancel safety: as `flush`.
pub(super) async fn flush_through(namespace: &Arc<Namespace>, seq: WalSeq) -> Result<()> {
    let _running = namespace.flusher.run_lock.lock().await;
    let flush_result = flush_all(namespace, &|log| log.state.flushed_seq >= seq).await;
    (flush_result.map(drop)).inspect_err(|error| consider_repair(namespace, error))
}

async fn flush_once(namespace: &Arc<Namespace>) -> Result<FlushOutcome> {
    let flush_result = flush_all(namespace, &|log| !log.tail.is_touched()).await;
    // Resolving deletions needs the ids in each segment's index file.
    flush_result.inspect_err(|error| consider_repair(namespace, error))
}

#[boxed]
async fn flush_all(
    namespace: &Arc<Namespace>,
    is_done: &(dyn Fn(&Log) -> bool + Sync),
) -> Result<FlushOutcome> {
    let shared = &namespace.shared;
    let began_ms = shared.clock.monotonic_ms();
    let max_polls = 2 * CLAIM_TIMEOUT_MS_MAX / CLAIM_POLL_MS;
    // Surface read errors before claiming: a failure after that costs two slots.
    let view = namespace.view();
    namespace.changed_segments(&view, view.seq).await?;
    for _ in 0..max_polls {
        match acquire_claim(namespace, ClaimKind::Flush, is_done).await? {
            ClaimOutcome::Nothing(seq) => return Ok(FlushOutcome::Nothing(seq)),
            ClaimOutcome::Busy => sleep_ms(CLAIM_POLL_MS).await,
            ClaimOutcome::Ours(claim, view) => {
                let links = namespace
                    .commit_spans
                    .select(|seq| view.state.flushed_seq.0 < seq && seq <= view.seq.0);
                let span = Span::job("flush", links);
                span.set_text("db.namespace", &namespace.name)
                    .set_number("elacsym.rows", view.tail.live_rows);
                namespace.segment_spans.push(claim.0, &span);
                let flush = WorkClass::Flush.scope(flush_claimed(namespace, claim, &view));
                let flush_outcome = match span.scope(flush).await {
                    Ok(flush_outcome) => flush_outcome,
                    Err(error) => {
                        span.fail(error.code().name());
                        abort_claim(namespace, ClaimKind::Flush, claim).await;
                        return Err(error);
                    }
                };
                let elapsed_ms = shared.clock.monotonic_ms().saturating_sub(began_ms);
                let metrics = &shared.metrics.flush;
                metrics.seconds.observe(elapsed_ms as f64 / 1_000.0);
                consider_collection(namespace);
                return Ok(flush_outcome);
            }
        }
    }
    Err(Error::unavailable(format!(
        "namespace `{}` is being flushed by another node",
        namespace.name
    ))
    .with_retry_after_ms(5_000))
}

/// Builds, uploads and commits all tail rows of a claim's view.
async fn flush_claimed(
    namespace: &Arc<Namespace>,
    claim: WalSeq,
    view: &Arc<View>,
) -> Result<FlushOutcome> {
    let began_ms = namespace.shared.clock.monotonic_ms();
    let mut changed_segments = namespace.changed_segments(view, view.seq).await?;
    let mut sealed_segments = seal_tail(namespace, view);
    let mut segments = Vec::new();
    while let Some(sealed_segment) = sealed_segments.try_next().await? {
        let number = segments.len() as u32;
        let point = FailPoint::UploadFlush;
        let upload =
            upload_and_cache_segment(namespace, claim, number, sealed_segment, point, began_ms);
        segments.push(upload.await?);
    }
    let rows: u64 = segments.iter().map(|segment| segment.rows).sum();
    let (mut attempt, mut base_view) = (0, Arc::clone(view));
    let mut last_reason = "no commit was attempted";
    for _ in 0..REBASES_MAX {
        let mut deletions = Vec::with_capacity(changed_segments.len());
        for segment_deletes in changed_segments {
            // Never reuse a key for different contents.
            deletions.push(store_deletions(namespace, claim, attempt, segment_deletes).await?);
            attempt += 1;
        }
        let entry = Entry::Flush {
            claim,
            base: view.state.flushed_seq,
            up_to: view.seq,
            segments: segments.clone(),
            deletions,
        };
        match commit_claimed(namespace, claim, entry).await? {
            Ok(state) => {
                tracing::debug!(namespace = %namespace.name, up_to = view.seq.0, rows, "flushed");
                namespace.shared.metrics.flush.rows_total.inc_by(rows);
                put_manifest(namespace, &state).await;
                return Ok(FlushOutcome::Done(view.seq));
            }
            Err(reason) => last_reason = reason,
        }
        // Segments with deleted rows were merged meanwhile. Only the deletions need rebasing.
        let newest_view = namespace.view();
        let is_claim_active = newest_view.state.claims.contains_key(&claim);
        let is_first_to_flush = newest_view.state.flushed_seq == view.state.flushed_seq;
        if !is_claim_active
            || !is_first_to_flush
            || newest_view.state.segments == base_view.state.segments
        {
            break;
        }
        changed_segments = namespace.changed_segments(&newest_view, view.seq).await?;
        base_view = newest_view;
    }
    Err(superseded_error(&namespace.name, last_reason))
}

fn superseded_error(name: &crate::types::NamespaceName, reason: &str) -> Error {
    Error::new(
        ErrorKind::Unavailable,
        Code::FlushSuperseded,
        format!("flush of namespace `{name}` was discarded: {reason}"),
    )
}
