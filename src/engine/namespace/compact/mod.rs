//! Compaction: merges segments and removes deleted rows.
//!
//! Owns: when this node merges (`mod.rs`), the claim (`claim.rs`), reading, merging and uploading (`merge.rs`), the commit
//! (`commit.rs`). Must not know: which segments are worth it (`lsm::pick`), the order of rows (`format::segment`).
//!
//! The steps are claim, read, seal, upload, commit. The claim reserves its inputs, so no two workers merge the same
//! segment. The commit applies only while the claim is active and the outputs reflect all deletions of the inputs. If a
//! flush added some, the commit is retried with those rows deleted in the outputs. Inputs stay in the bucket for open views
//! and historical states. A failure leaves them unchanged.

mod claim;
mod commit;
mod merge;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use futures::FutureExt;
use parking_lot::Mutex;

use self::claim::MergeClaim;
use super::backoff::BackgroundJob;
use super::claims::Claims;
use super::handle::{Namespace, View};
use super::read::{is_missing, segment_in};
use crate::error::{Code, Error, ErrorKind, Result};
use crate::lsm::entry::ClaimKind;
use crate::lsm::pick::{self, Reason};
use crate::lsm::state::Lifecycle;
use crate::lsm::{Policy, SegmentId, State};
use crate::telemetry::Span;

/// Minimum poll interval while another node has claimed the segments, in milliseconds.
const POLL_MS: u64 = 1_000;
/// Time for which an unreadable segment is excluded from merges, in milliseconds.
const DAMAGED_MS: u64 = 10 * 60 * 1_000;
/// Time for which a merge counts as recent, in milliseconds.
const RECENT_MS: u64 = 60 * 1_000;
/// Maximum merges per manual compaction. Each more than halves the segments.
const MANUAL_MERGES_MAX: usize = 1_000;

/// This node's compaction state for a namespace.
#[derive(Debug, Default)]
pub(crate) struct Compactor {
    job: BackgroundJob,
    pub(super) claims: Mutex<Claims>,
    /// Unreadable segments, and the time until which merges exclude them.
    damaged: Mutex<BTreeMap<SegmentId, u64>>,
    /// The last reported merge debt, in bytes.
    debt: AtomicU64,
    /// Automatic merges since the last manual compaction.
    unasked: Mutex<Option<RecentMerges>>,
    /// Number of [`MergePause`] guards.
    pauses: AtomicU64,
}

/// A guard that pauses this node's automatic merges of a namespace.
#[derive(Debug)]
pub(super) struct MergePause(Arc<Namespace>);

impl Drop for MergePause {
    fn drop(&mut self) {
        self.0.compactor.pauses.fetch_sub(1, Ordering::AcqRel);
        self.0.consider_compaction(&self.0.view());
    }
}

/// Automatic merges that preceded a manual compaction and left it nothing to do.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RecentMerges {
    /// Deleted rows removed.
    pub removed_rows: u64,
    /// Milliseconds since the last of them finished.
    pub ago_ms: u64,
}

/// The set of merges to run.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum MergeScope {
    /// Merges that are due under the policy.
    Due,
    /// Merges of all segments below whole size, because they are read often.
    Small,
    /// Every merge that reduces the segment count or removes dead rows.
    All,
}

/// The outcome of a merge attempt.
#[derive(Debug)]
enum MergeOutcome {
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
    /// Segment count before the compaction.
    pub segments_before: u64,
    /// Segment count after the compaction.
    pub segments_after: u64,
    /// Duration in milliseconds.
    pub duration_ms: u64,
    /// This node's recent automatic merges, if nothing was left to merge.
    pub earlier: Option<RecentMerges>,
}

impl Compactor {
    /// Makes a previously unreadable segment eligible for merges again.
    pub(super) fn forget_damaged(&self, segment: SegmentId) {
        self.damaged.lock().remove(&segment);
    }

    /// Records an automatic merge at monotonic time `now_ms`.
    fn note_unasked(&self, removed: u64, now_ms: u64) {
        let mut unasked = self.unasked.lock();
        let before = unasked.as_ref().map_or(0, |earlier| earlier.removed_rows);
        *unasked = Some(RecentMerges {
            removed_rows: before.saturating_add(removed),
            ago_ms: now_ms,
        });
    }

    /// Clears the recorded automatic merges, and returns them if the last was recent.
    fn take_unasked(&self, now_ms: u64) -> Option<RecentMerges> {
        let mut earlier = self.unasked.lock().take()?;
        earlier.ago_ms = now_ms.saturating_sub(earlier.ago_ms);
        (earlier.ago_ms <= RECENT_MS).then_some(earlier)
    }
}

impl Namespace {
    pub(super) fn pause_merges(self: &Arc<Self>) -> MergePause {
        self.compactor.pauses.fetch_add(1, Ordering::AcqRel);
        MergePause(Arc::clone(self))
    }

    /// The merge that this node should start automatically.
    pub(super) fn due_merge(&self, view: &View) -> Option<MergeScope> {
        let due = view.due_merge(&self.shared.options.compaction);
        due.filter(|_| self.compactor.pauses.load(Ordering::Acquire) == 0)
    }

    /// Starts background compaction if a merge is due and none is running.
    pub(super) fn consider_compaction(self: &Arc<Self>, view: &View) {
        if view.state.life != Lifecycle::Live || self.shared.shutdown.is_triggered() {
            return;
        }
        if self.due_merge(view).is_some() {
            self.spawn_job(|this| &this.compactor.job, |this| this.merge_step().boxed());
        }
    }

    /// Like `consider_compaction`, but delayed for readers, so that the flushing node merges first unless it crashed.
    pub(super) fn consider_compaction_later(self: &Arc<Self>, view: &View) {
        if self.compactor.job.is_running() {
            return;
        }
        match self.due_merge(view) {
            None => return,
            // Only the reading node knows that this merge is due.
            Some(MergeScope::Small) => {}
            Some(MergeScope::Due | MergeScope::All) => {
                let now = self.shared.clock.monotonic_ms();
                let wait_ms = self.shared.options.claim_patience_ms.max(POLL_MS);
                if self.compactor.job.backoff.left_ms(now) < wait_ms {
                    self.compactor
                        .job
                        .backoff
                        .until(now.saturating_add(wait_ms));
                }
            }
        }
        self.consider_compaction(view);
    }

    /// Runs one merge under the node-wide permit. Returns `true` if more may be due.
    async fn merge_step(self: &Arc<Self>) -> bool {
        let shutdown = &self.shared.shutdown;
        let Some(wanted) = self.due_merge(&self.view()) else {
            // Another worker merged them meanwhile.
            return self.compactor.job.end_step(false);
        };
        let merged = tokio::select! {
            biased;
            // One at a time on a node: each takes a few times a whole segment's memory.
            turn = self.shared.compactions.acquire() => match turn {
                Ok(_turn) => self.merge_next(wanted).await,
                Err(_) => return false,
            },
            () = shutdown.triggered() => return false,
        };
        let mut gone = false;
        match merged {
            Ok(MergeOutcome::Done { removed, .. }) => {
                let now = self.shared.clock.monotonic_ms();
                self.compactor.note_unasked(removed, now);
                self.compactor.job.backoff.note_success();
            }
            // Segments still due are claimed or unreadable, so check again later.
            Ok(MergeOutcome::Nothing | MergeOutcome::Busy) => {
                let now = self.shared.clock.monotonic_ms();
                let again_ms = self.shared.options.claim_patience_ms.max(POLL_MS);
                self.compactor
                    .job
                    .backoff
                    .until(now.saturating_add(again_ms));
            }
            Err(error) if error.code() == Code::NamespaceNotFound => gone = true,
            Err(error) => self.note_merge_failure(&error),
        }
        // The same task handles merges that became due meanwhile.
        let is_over = gone || shutdown.is_triggered() || self.due_merge(&self.view()).is_none();
        self.compactor.job.end_step(!is_over)
    }

    fn note_merge_failure(&self, error: &Error) {
        if self.shared.shutdown.is_triggered() {
            return;
        }
        let now = self.shared.clock.monotonic_ms();
        self.compactor.job.backoff.note_failure(now);
        self.shared.metrics.compaction.failures_total.inc();
        self.shared.note_damage(error);
        tracing::warn!(namespace = %self.name, error = %error.chain(), "merge failed");
    }

    /// Runs the due merges, or a full compaction, and waits for completion.
    ///
    /// Errors: `NotFound`, `Unavailable`, `OutcomeUnknown`; `Corrupted` naming the object. No documents are lost. Cancel
    /// safe when run on its own task: a started merge continues.
    pub(crate) async fn compact(self: &Arc<Self>, if_needed: bool) -> Result<CompactionReport> {
        let began_ms = self.shared.clock.monotonic_ms();
        let wanted = match if_needed {
            true => MergeScope::Due,
            false => MergeScope::All,
        };
        if !if_needed {
            // Flush first, so that rows deleted or replaced in the tail are removed too.
            self.flush().await?;
        }
        let before = self.current_view().await?.state.segments.len() as u64;
        let (mut reason, mut removed_rows) = (None, 0);
        for _ in 0..MANUAL_MERGES_MAX {
            let merged = {
                let turn = self.shared.compactions.acquire().await;
                let _turn = turn.map_err(|_| Error::unavailable("the server is shutting down"))?;
                self.merge_next(wanted).await
            };
            match merged {
                Ok(MergeOutcome::Done {
                    reason: why,
                    removed,
                }) => {
                    reason = reason.or(Some(why.name()));
                    removed_rows += removed;
                }
                Ok(MergeOutcome::Nothing) => break,
                Ok(MergeOutcome::Busy) => {
                    return Err(Error::unavailable(format!(
                        "segments of namespace `{}` are being merged by another node",
                        self.name
                    ))
                    .with_retry_after_ms(5_000));
                }
                Err(error) => {
                    self.note_merge_failure(&error);
                    return Err(error);
                }
            }
        }
        let now = self.shared.clock.monotonic_ms();
        let earlier = self.compactor.take_unasked(now);
        Ok(CompactionReport {
            earlier: earlier.filter(|_| reason.is_none()),
            reason,
            removed_rows,
            segments_before: before,
            segments_after: self.view().state.segments.len() as u64,
            duration_ms: now.saturating_sub(began_ms),
        })
    }

    /// Runs the highest-priority merge.
    async fn merge_next(self: &Arc<Self>, wanted: MergeScope) -> Result<MergeOutcome> {
        let began_ms = self.shared.clock.monotonic_ms();
        let (claim, view, job) = match self.claim_merge(wanted).await? {
            MergeClaim::Ours(claim, view, job) => (claim, view, job),
            MergeClaim::Nothing => return Ok(MergeOutcome::Nothing),
            MergeClaim::Busy => return Ok(MergeOutcome::Busy),
        };
        let links = self
            .segment_spans
            .select(|seq| job.inputs.iter().any(|input| input.claim.0 == seq));
        let span = Span::job("merge", links);
        span.text("db.namespace", &self.name)
            .number("elacsym.segments", job.inputs.len());
        self.segment_spans.push(claim.0, &span);
        let merged = span.scope(self.merge_under(claim, &view, &job)).await;
        self.shared
            .metrics
            .compaction
            .count(job.reason.name(), merged.is_ok());
        let removed = match merged {
            Ok(removed) => removed,
            Err(error) => {
                span.fail(error.code().name());
                self.note_unreadable(&error, &view);
                self.consider_repair(&error);
                self.abort(ClaimKind::Compact, claim).await;
                return Err(error);
            }
        };
        let elapsed_ms = self.shared.clock.monotonic_ms().saturating_sub(began_ms);
        let metrics = &self.shared.metrics.compaction;
        metrics.merges_total.inc();
        metrics.seconds.observe(elapsed_ms as f64 / 1_000.0);
        let (namespace, inputs) = (&self.name, job.inputs.len());
        tracing::debug!(%namespace, inputs, reason = job.reason.name(), removed, "segments merged");
        Ok(MergeOutcome::Done {
            reason: job.reason,
            removed,
        })
    }

    /// Excludes an unreadable segment from upcoming merges.
    fn note_unreadable(&self, error: &Error, view: &View) {
        let unreadable = error.kind() == ErrorKind::Corrupted || is_missing(error);
        if let Some(segment) = segment_in(error, view).filter(|_| unreadable) {
            let until = self.shared.clock.monotonic_ms().saturating_add(DAMAGED_MS);
            self.compactor.damaged.lock().insert(segment, until);
        }
    }

    /// Segments currently excluded as unreadable.
    fn unreadable(&self) -> BTreeSet<SegmentId> {
        let now = self.shared.clock.monotonic_ms();
        let mut damaged = self.compactor.damaged.lock();
        damaged.retain(|_, until| *until > now);
        damaged.keys().copied().collect()
    }

    /// Recomputes the merge debt of a view and updates the gauge.
    pub(super) fn count_debt(&self, view: &View) {
        let debt = match view.state.life {
            Lifecycle::Live => pick::debt(&view.state, &self.merge_policy(&view.state)),
            Lifecycle::Dropped | Lifecycle::Reaped => 0,
        };
        self.set_debt(debt);
    }

    /// The node's merge policy with the namespace's overrides.
    pub(super) fn merge_policy(&self, state: &State) -> Policy {
        let compaction = self.shared.options.compaction;
        compaction.of(&state.settings().merging).policy
    }

    /// Sets this namespace's share of the merge debt gauge.
    pub(super) fn set_debt(&self, debt: u64) {
        let before = self.compactor.debt.swap(debt, Ordering::AcqRel);
        let gauge = &self.shared.metrics.compaction.debt_bytes;
        gauge.add(debt as i64 - before as i64);
    }
}

/// The error for a discarded merge.
fn discarded(namespace: &Namespace, reason: &str) -> Error {
    Error::unavailable(format!(
        "merge of namespace `{}` was discarded: {reason}",
        namespace.name
    ))
}
