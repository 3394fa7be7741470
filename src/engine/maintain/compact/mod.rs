//! Compaction: merges segments and removes deleted rows.
//!
//! Owns: when this node merges (`mod.rs`), reading, merging and uploading (`merge.rs`), the commit
//! (`commit.rs`). Must not know: which segments are worth it (`lsm::pick`), the order of rows (`format::segment`).
//!
//! The steps are claim, read, seal, upload, commit. The claim reserves its inputs, so no two workers merge the same
//! segment. The commit applies only while the claim is active and the outputs reflect all deletions of the inputs. If a
//! flush added some, the commit is retried with those rows deleted in the outputs. Inputs stay in the bucket for open views
//! and historical states. A failure leaves them unchanged.

mod commit;
mod merge;

use std::sync::Arc;
use std::sync::atomic::Ordering;

use futures::FutureExt;

use self::merge::run_claimed_compaction;
use super::claims::abort_claim;
use super::flush::flush;
use super::job::spawn_job;
use super::segment_claims::{
    SegmentClaim, claim_segments, exclude_unreadable, unreadable_segments,
};
use super::suspects::consider_repair;
use super::vector_index::{BuildReason, build_due_indexes};
use crate::boxed;
use crate::error::{Code, Error, Result};
use crate::fleet::messages::DelegatedJob;
use crate::lsm::entry::ClaimKind;
use crate::lsm::pick::{self, Reason};
use crate::lsm::state::Lifecycle;
use crate::lsm::{Job, SegmentId, State};
use crate::namespace::{CLAIM_TIMEOUT_MS_MAX, CompactionScope, Namespace, RecentMerges, View};
use crate::runtime::clock::within_ms;
use crate::telemetry::Span;

/// Minimum poll interval while another node has claimed the segments, in milliseconds.
const CLAIM_POLL_MS: u64 = 1_000;
/// Maximum merges per manual compaction. Each more than halves the segments.
const MANUAL_COMPACTIONS_MAX: usize = 1_000;
/// Maximum time that a manual compaction waits for the claims of other nodes, in milliseconds.
const MANUAL_WAIT_MS_MAX: u64 = 2 * CLAIM_TIMEOUT_MS_MAX;

/// A guard that pauses this node's automatic merges of a namespace.
#[derive(Debug)]
pub(crate) struct CompactionPause(Arc<Namespace>);

impl Drop for CompactionPause {
    fn drop(&mut self) {
        self.0.compactor.pauses.fetch_sub(1, Ordering::AcqRel);
        super::start_upkeep(&self.0, &self.0.view());
    }
}

/// The outcome of a merge attempt.
#[derive(Debug)]
enum CompactionOutcome {
    /// A merge was committed.
    Done { reason: Reason, removed: u64 },
    /// No available segments need merging.
    Nothing,
    /// Other workers hold unexpired claims on all candidates.
    Busy,
}

/// The result of a manual compaction.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CompactionReport {
    /// The reason for the first merge, or `None` if none ran.
    pub reason: Option<&'static str>,
    /// Deleted rows removed.
    pub removed_rows: u64,
    /// Soft-deleted and expired documents that were purged.
    pub purged_rows: u64,
    /// Segment count before the compaction.
    pub segments_before: u64,
    /// Segment count after the compaction.
    pub segments_after: u64,
    /// Duration in milliseconds.
    pub duration_ms: u64,
    /// This node's recent automatic merges, if nothing was left to merge.
    pub earlier: Option<RecentMerges>,
}

pub(crate) fn pause_compactions(namespace: &Arc<Namespace>) -> CompactionPause {
    namespace.compactor.pauses.fetch_add(1, Ordering::AcqRel);
    CompactionPause(Arc::clone(namespace))
}

/// Starts background compaction if a merge is due and none is running.
pub(super) fn consider_compaction(namespace: &Arc<Namespace>, view: &View) {
    if view.state.life != Lifecycle::Live || namespace.shared.shutdown.is_triggered() {
        return;
    }
    let job = namespace.due_compaction(view).map(|scope| match scope {
        CompactionScope::Small => DelegatedJob::MergeSmall,
        _ => DelegatedJob::Upkeep,
    });
    if job.is_some_and(|job| !namespace.delegate(job)) {
        spawn_job(
            namespace,
            |handle| &handle.compactor.job,
            |handle| compaction_step(handle).boxed(),
        );
    }
}

/// Like `consider_compaction`, but delayed for readers, so that the flushing node merges first unless it crashed.
pub(super) fn consider_compaction_later(namespace: &Arc<Namespace>, view: &View) {
    if namespace.compactor.job.is_running() {
        return;
    }
    match namespace.due_compaction(view) {
        None => return,
        // Only the reading node knows that this merge is due.
        Some(CompactionScope::Small) => {}
        Some(_) => {
            let now = namespace.shared.clock.monotonic_ms();
            let wait_ms = namespace
                .shared
                .options
                .claim_patience_ms
                .max(CLAIM_POLL_MS);
            if namespace.compactor.job.backoff.remaining_ms(now) < wait_ms {
                namespace
                    .compactor
                    .job
                    .backoff
                    .delay_until(now.saturating_add(wait_ms));
            }
        }
    }
    consider_compaction(namespace, view);
}

/// Runs one merge under the node-wide permit. Returns `true` if more may be due.
async fn compaction_step(namespace: &Arc<Namespace>) -> bool {
    let shutdown = &namespace.shared.shutdown;
    let Some(scope) = namespace.due_compaction(&namespace.view()) else {
        // Another worker merged them meanwhile.
        return namespace.compactor.job.end_step(false);
    };
    let outcome = tokio::select! {
        biased;
        // One at a time on a node: each takes a few times a whole segment's memory.
        permit = namespace.shared.job_permits.compactions.acquire() => match permit {
            Ok(_permit) => compact_next(namespace, scope).await,
            Err(_) => return false,
        },
        () = shutdown.triggered() => return false,
    };
    let mut is_namespace_dropped = false;
    match outcome {
        Ok(CompactionOutcome::Done { removed, .. }) => {
            let now = namespace.shared.clock.monotonic_ms();
            namespace.compactor.record_automatic(removed, now);
            namespace.compactor.job.backoff.record_success();
        }
        // Segments still due are claimed or unreadable, so check again later.
        Ok(CompactionOutcome::Nothing | CompactionOutcome::Busy) => {
            let now = namespace.shared.clock.monotonic_ms();
            let retry_ms = namespace
                .shared
                .options
                .claim_patience_ms
                .max(CLAIM_POLL_MS);
            namespace
                .compactor
                .job
                .backoff
                .delay_until(now.saturating_add(retry_ms));
        }
        Err(error) if error.code() == Code::NamespaceNotFound => is_namespace_dropped = true,
        Err(error) => record_compaction_failure(namespace, &error),
    }
    // The same task handles merges that became due meanwhile.
    let is_job_finished = is_namespace_dropped
        || shutdown.is_triggered()
        || namespace.due_compaction(&namespace.view()).is_none();
    namespace.compactor.job.end_step(!is_job_finished)
}

fn record_compaction_failure(namespace: &Namespace, error: &Error) {
    if namespace.shared.shutdown.is_triggered() {
        return;
    }
    let now = namespace.shared.clock.monotonic_ms();
    namespace.compactor.job.backoff.record_failure(now);
    namespace.shared.metrics.compaction.failures_total.inc();
    namespace.shared.report_damage(error);
    tracing::warn!(namespace = %namespace.name, error = %error.chain(), "merge failed");
}

/// Runs the due merges, or a full compaction, then builds the vector indexes that are due, and waits for completion.
///
/// Errors: `NotFound`, `Unavailable`, `OutcomeUnknown`; `Corrupted` naming the object. No documents are lost. Cancel
/// safe when run on its own task: a started merge continues.
#[boxed]
pub(crate) async fn compact(
    namespace: &Arc<Namespace>,
    if_needed: bool,
) -> Result<CompactionReport> {
    let began_ms = namespace.shared.clock.monotonic_ms();
    if if_needed {
        return run_manual(namespace, &[CompactionScope::Due], began_ms).await;
    }
    // Flush first, so that rows deleted or replaced in the tail are removed too.
    flush(namespace).await?;
    run_manual(namespace, &[CompactionScope::All], began_ms).await
}

/// Writes segments again in this node's format, each by itself. Errors and cancel safety: as `compact`.
pub(crate) async fn rewrite(
    namespace: &Arc<Namespace>,
    segments: &[SegmentId],
) -> Result<CompactionReport> {
    let scopes: Vec<CompactionScope> = segments
        .iter()
        .copied()
        .map(CompactionScope::Segment)
        .collect();
    run_manual(namespace, &scopes, namespace.shared.clock.monotonic_ms()).await
}

/// Runs the merges of each scope in turn.
#[boxed]
async fn run_manual(
    namespace: &Arc<Namespace>,
    mut scopes: &[CompactionScope],
    began_ms: u64,
) -> Result<CompactionReport> {
    // A rewrite keeps the vector indexes, and is asked for again until no segment is left.
    let builds_indexes = matches!(scopes, [CompactionScope::Due | CompactionScope::All]);
    // A build on this node would hold segments that are to be merged.
    let _no_build = namespace.vector_builder.run_lock.lock().await;
    let segments_before = namespace.current_view().await?.state.segments.len() as u64;
    let (mut reason, mut removed_rows, mut waited_ms) = (None, 0, 0);
    for _ in 0..MANUAL_COMPACTIONS_MAX {
        let Some((&scope, later_scopes)) = scopes.split_first() else {
            break;
        };
        match compact_in_turn(namespace, scope).await {
            Ok(CompactionOutcome::Done {
                reason: trigger,
                removed,
            }) => {
                reason = reason.or(Some(trigger.name()));
                removed_rows += removed;
            }
            Ok(CompactionOutcome::Nothing) => scopes = later_scopes,
            // The claim ends with its merge, or expires if its node has died.
            Ok(CompactionOutcome::Busy) if waited_ms < MANUAL_WAIT_MS_MAX => {
                let shutdown = namespace.shared.shutdown.triggered();
                if within_ms(CLAIM_POLL_MS, shutdown).await.is_some() {
                    return Err(Error::unavailable("the server is shutting down"));
                }
                waited_ms += CLAIM_POLL_MS;
            }
            Ok(CompactionOutcome::Busy) => {
                return Err(Error::unavailable(format!(
                    "segments of namespace `{}` are being merged by another node: try again later",
                    namespace.name
                ))
                .with_retry_after_ms(5_000));
            }
            Err(error) => {
                record_compaction_failure(namespace, &error);
                return Err(error);
            }
        }
    }
    if builds_indexes {
        build_due_indexes(namespace, BuildReason::Request).await?;
    }
    let now = namespace.shared.clock.monotonic_ms();
    let recent_merges = namespace.compactor.take_automatic(now);
    Ok(CompactionReport {
        earlier: recent_merges.filter(|_| reason.is_none()),
        reason,
        purged_rows: 0,
        removed_rows,
        segments_before,
        segments_after: namespace.view().state.segments.len() as u64,
        duration_ms: now.saturating_sub(began_ms),
    })
}

/// Runs one merge of a scope, and waits for no other worker's claim. Returns whether there was one. Errors: as `compact`.
pub(super) async fn merge_once(namespace: &Arc<Namespace>, scope: CompactionScope) -> Result<bool> {
    let outcome = compact_in_turn(namespace, scope).await;
    let outcome = outcome.inspect_err(|error| record_compaction_failure(namespace, error))?;
    Ok(matches!(outcome, CompactionOutcome::Done { .. }))
}

async fn compact_in_turn(
    namespace: &Arc<Namespace>,
    scope: CompactionScope,
) -> Result<CompactionOutcome> {
    let permit = namespace.shared.job_permits.compactions.acquire().await;
    let _permit = permit.map_err(|_| Error::unavailable("the server is shutting down"))?;
    compact_next(namespace, scope).await
}

/// Runs the highest-priority merge.
#[boxed]
async fn compact_next(
    namespace: &Arc<Namespace>,
    scope: CompactionScope,
) -> Result<CompactionOutcome> {
    let shared = &namespace.shared;
    let began_ms = shared.clock.monotonic_ms();
    let skipped_segments = unreadable_segments(namespace);
    let pick = |state: &State| {
        let policy = namespace.compaction_policy(state);
        match scope {
            CompactionScope::Due => pick::pick(state, &policy, &skipped_segments),
            CompactionScope::Small => pick::pick_small(state, &policy, &skipped_segments),
            CompactionScope::All => pick::pick_all(state, &policy, &skipped_segments),
            CompactionScope::Segment(id) => (state.segment(id).is_some() && !state.is_merging(id))
                .then(|| Job {
                    inputs: vec![id],
                    reason: Reason::Asked,
                }),
        }
    };
    let (running_claim, view, job) =
        match claim_segments(namespace, pick, |job: &Job| &job.inputs).await? {
            SegmentClaim::Ours(claim, view, job) => (claim, view, job),
            SegmentClaim::Nothing => return Ok(CompactionOutcome::Nothing),
            SegmentClaim::Busy => return Ok(CompactionOutcome::Busy),
        };
    let claim = running_claim.seq;
    let links = namespace
        .segment_spans
        .select(|seq| job.inputs.iter().any(|input| input.claim.0 == seq));
    let span = Span::job("merge", links);
    span.set_text("db.namespace", &namespace.name)
        .set_number("elacsym.segments", job.inputs.len());
    namespace.segment_spans.push(claim.0, &span);
    let outcome = span
        .scope(run_claimed_compaction(namespace, claim, &view, &job))
        .await;
    shared
        .metrics
        .compaction
        .count(job.reason.name(), outcome.is_ok());
    let removed_rows = match outcome {
        Ok(removed_rows) => removed_rows,
        Err(error) => {
            span.fail(error.code().name());
            exclude_unreadable(namespace, &error, &view);
            consider_repair(namespace, &error);
            abort_claim(namespace, ClaimKind::Compact, claim).await;
            return Err(error);
        }
    };
    let elapsed_ms = shared.clock.monotonic_ms().saturating_sub(began_ms);
    let metrics = &shared.metrics.compaction;
    metrics.merges_total.inc();
    metrics.seconds.observe(elapsed_ms as f64 / 1_000.0);
    let (namespace, inputs) = (&namespace.name, job.inputs.len());
    tracing::debug!(%namespace, inputs, reason = job.reason.name(), removed = removed_rows, "segments merged");
    Ok(CompactionOutcome::Done {
        reason: job.reason,
        removed: removed_rows,
    })
}

/// The error for a discarded merge.
fn discarded_error(namespace: &Namespace, reason: &str) -> Error {
    Error::unavailable(format!(
        "merge of namespace `{}` was discarded: {reason}",
        namespace.name
    ))
}
