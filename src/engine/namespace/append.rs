//! Appending one entry to the log, and resolving its outcome after a lost slot or a truncation.

use std::sync::Arc;

use futures::FutureExt;

use super::dirty::may_leave_long_work;
use super::due::DueAfterCommit;
use super::guard::LogGuard;
use super::handle::Namespace;
use super::log::Log;
use crate::boxed;
use crate::error::{Error, ErrorKind, Result};
use crate::format::wal::Body;
use crate::format::{Effects, Slot, path};
use crate::lsm::entry::Id16;
use crate::lsm::state::{BatchStatus, Lifecycle};
use crate::lsm::{Anchor, ApplyOutcome, Entry, State};
use crate::runtime::{FailPoint, failpoint};
use crate::types::{SlotName, WalSeq};
use crate::wal::AppendStatus;

/// Slots of at least this size are evicted from the page cache once committed: their rows are in memory, and only a node that
/// opens or catches up reads them again.
const EVICT_BYTES_MIN: usize = 64 << 10;

/// An append attempt whose outcome is known.
pub(crate) enum AppendAttempt {
    Committed(WalSeq, ApplyOutcome),
    /// The entry is definitely not in the log: evaluate again against the current state.
    Again,
}

impl LogGuard<'_> {
    /// Appends one entry after the log's state and applies it. Also returns the background work that is due.
    ///
    /// `batch` identifies the entry if the log is truncated concurrently; without it, the outcome is then unknown. Errors:
    /// `Unavailable` if nothing was written (the log stays valid); `OutcomeUnknown` (the log is discarded and reopened on next
    /// use).
    #[boxed]
    pub(crate) async fn append(
        &mut self,
        batch: Option<Id16>,
        entry: Entry,
        effects: Effects,
        mut body: Body,
    ) -> Result<(AppendAttempt, DueAfterCommit)> {
        let namespace = self.namespace;
        let mut due_work = DueAfterCommit::default();
        if namespace.is_stopped() {
            // The state after an unreadable slot is unknown, so send nothing.
            self.catch_up().await?;
            return Ok((AppendAttempt::Again, due_work));
        }
        if self.catch_up_after_clearing().await? || self.await_turn().await? {
            return Ok((AppendAttempt::Again, due_work));
        }
        // Only these entries give `elacsym maintain` work. A hint for another would only cost a visit.
        let needs_hint =
            matches!(entry, Entry::Write(_)) && !namespace.shared.works_in_background();
        let may_leave_work = may_leave_long_work(&entry) && !namespace.shared.works_in_background();
        let mut log = self.take().await?;
        let began_us = namespace.shared.clock.monotonic_us();
        let (from_seq, anchor) = (log.state.seq.next(), log.state.anchor());
        let slot = log.state.next_slot();
        let running_append = namespace.own_appends.begin();
        let append_status = namespace
            .wal
            .append(&log.state, &mut body, &mut log.proof)
            .await;
        namespace
            .shared
            .store_health
            .writable
            .record_outcome(&append_status, body.len());
        let attempt = match append_status {
            Ok(AppendStatus::Committed(header)) => {
                self.record_won_slot(began_us);
                namespace
                    .shared
                    .metrics
                    .fleet
                    .committed_bytes_total
                    .inc_by(header.body_bytes);
                if body.len() >= EVICT_BYTES_MIN {
                    self.evict_hint(header.slot);
                }
                let mut state = (*log.state).clone();
                let apply_outcome = state.apply(&header, &entry)?;
                let committed_slot = Slot {
                    header,
                    entry,
                    effects,
                };
                if let Err(error) = self
                    .apply(log, state, committed_slot, apply_outcome, &mut due_work)
                    .await
                {
                    // The commit is durable and visible to strong reads. Only the in-memory state is stale, and it is reloaded on
                    // next use.
                    let (namespace, error) = (&namespace.name, error.chain());
                    tracing::error!(%namespace, seq = %header.seq, error, "failed to apply commit in memory");
                } else {
                    running_append.mark_published();
                }
                AppendAttempt::Committed(header.seq, apply_outcome)
            }
            Ok(AppendStatus::Lost) => {
                namespace.shared.metrics.wal.lost_slots_total.inc();
                self.keep(log);
                self.record_lost_slot().await;
                self.resolve_lost_slot(batch, from_seq, anchor)
                    .boxed()
                    .await?
            }
            Ok(AppendStatus::Reopen) => {
                namespace.shared.metrics.wal.anchor_failures_total.inc();
                let attempt = self.reopen_and_find_batch(batch, from_seq).await;
                erase_if_truncated(namespace, slot).boxed().await;
                attempt?
            }
            Err(error) if error.kind() == ErrorKind::OutcomeUnknown => {
                if batch.is_some() {
                    namespace.note_maybe_dirty(log.state.flushed_seq);
                }
                return Err(error);
            }
            Err(error) => {
                self.keep(log);
                return Err(error);
            }
        };
        drop(running_append);
        let leaves_work = may_leave_work && matches!(attempt, AppendAttempt::Committed(..));
        if leaves_work {
            namespace.note_long_work();
        }
        if needs_hint || leaves_work {
            namespace.shared.publish_dirty_notes().await;
        }
        Ok((attempt, due_work))
    }

    /// Catches up if the node has emptied its caches since it last did, since an entry that comes from a stale tail may hold erased
    /// documents. Returns whether the state has changed.
    async fn catch_up_after_clearing(&mut self) -> Result<bool> {
        if !self.namespace.predates_clearing() {
            return Ok(false);
        }
        let seq = self.get().await?.state.seq;
        Ok(self.catch_up().boxed().await?.view.seq != seq)
    }

    /// Catches up after a lost slot. The loss proves the batch absent only if the log was not truncated: a void slot in a
    /// truncated block may hide our own commit whose response was lost.
    async fn resolve_lost_slot(
        &mut self,
        batch: Option<Id16>,
        from_seq: WalSeq,
        anchor: Anchor,
    ) -> Result<AppendAttempt> {
        match self.catch_up().await {
            Ok(caught_up) if caught_up.was_reopened => {
                self.reopen_and_find_batch(batch, from_seq).await
            }
            Ok(_) => Ok(AppendAttempt::Again),
            // The slot is another writer's, and corrupt. The anchor holds, so the batch is not in the log.
            Err(error)
                if error.kind() == ErrorKind::Corrupted
                    && matches!(self.namespace.wal.anchor_holds(anchor).await, Ok(true)) =>
            {
                Err(error)
            }
            Err(error) => Err(Error::outcome_unknown(
                "a commit lost its slot and the log cannot be read",
            )
            .with_source(error)),
        }
    }

    /// Hints that the store may evict a committed slot from the page cache.
    fn evict_hint(&self, slot: SlotName) {
        let shared = &self.namespace.shared;
        let bucket = Arc::clone(&shared.bucket);
        let key = path::slot(self.namespace.id(), slot);
        shared
            .tasks
            .spawn(async move { bucket.evict_hint(&key).await });
    }

    /// Applies this node's own commit to its in-memory state and sets `due_work`. An error discards the log.
    async fn apply(
        &mut self,
        mut log: Log,
        state: State,
        committed_slot: Slot,
        apply_outcome: ApplyOutcome,
        due_work: &mut DueAfterCommit,
    ) -> Result<()> {
        let shared = &self.namespace.shared;
        let apply_failpoint = failpoint::reach(FailPoint::ApplyEntry);
        if apply_failpoint.before().await.is_some() {
            return Err(Error::internal("failpoint w5"));
        }
        let slot = committed_slot.header.slot;
        let has_rows = matches!(committed_slot.entry, Entry::Write(_));
        let changed_segments = matches!(
            committed_slot.entry,
            Entry::Flush { .. } | Entry::Compact { .. } | Entry::Restore { .. }
        );
        log.adopt(Arc::new(state), &[(committed_slot, apply_outcome)])?;
        let is_queried = self.namespace.view().has_reads();
        let view = self.namespace.publish(&log);
        self.namespace.note_dirty(&view);
        if changed_segments {
            let n_segments = view.state.segments.len();
            shared
                .metrics
                .compaction
                .segments
                .observe(n_segments as f64);
        }
        *due_work = DueAfterCommit {
            deletes: has_rows && is_queried && !view.segments.is_empty(),
            view: Some(view),
            // Not after a flush's own entries: a failing flush would keep triggering the next.
            flush: has_rows,
            manifest: slot.idx == 0 && slot.block > 0,
        };
        if apply_failpoint.after().await.is_some() {
            return Err(Error::internal("failpoint w5"));
        }
        self.keep(log);
        Ok(())
    }

    /// Reopens the log after a failed anchor check and looks for the batch in it.
    async fn reopen_and_find_batch(
        &mut self,
        batch: Option<Id16>,
        from_seq: WalSeq,
    ) -> Result<AppendAttempt> {
        let unknown_outcome = |error: Error| {
            Error::outcome_unknown("the log was truncated during a commit and cannot be reopened")
                .with_source(error)
        };
        let reopen_failpoint = failpoint::reach_forced(FailPoint::ReopenLog);
        if reopen_failpoint.before().await.is_some() {
            return Err(unknown_outcome(Error::unavailable("failpoint w4")));
        }
        let log = self.namespace.reopen_log().await.map_err(unknown_outcome)?;
        // An error injected here only simulates the false alarm: the lookup must still find the batch.
        let _ = reopen_failpoint.after().await;
        let batch_status = batch.map_or(BatchStatus::Forgotten, |batch| {
            log.state.find_batch(batch, from_seq)
        });
        if log.state.life == Lifecycle::Reaped {
            // The log had already been removed, so the slot just sent may be an orphan.
            self.namespace.reap_again(&log.state);
        }
        self.namespace.publish(&log);
        self.keep(log);
        match batch_status {
            BatchStatus::Committed(seq) => {
                Ok(AppendAttempt::Committed(seq, ApplyOutcome::Effective))
            }
            BatchStatus::Absent => Ok(AppendAttempt::Again),
            BatchStatus::Forgotten => Err(Error::outcome_unknown(
                "the log was truncated during a commit and no longer records its outcome",
            )),
        }
    }
}

/// Empties a slot that this node has just created, if it lies in the truncated part of a log under erasure.
///
/// The node had not heard of the erasure, so the slot may hold erased documents. After a failure, garbage collection deletes it.
async fn erase_if_truncated(namespace: &Namespace, slot: SlotName) {
    let state = Arc::clone(&namespace.view().state);
    let is_truncated = slot.block < state.floor || state.life == Lifecycle::Reaped;
    if is_truncated
        && state.erasure.is_some()
        && let Err(error) = namespace.wal.erase_slot(slot).await
    {
        tracing::warn!(namespace = %namespace.name, %slot, error = %error.chain(), "slot in the truncated log was not erased");
    }
}

/// Fails if a commit was a no-op.
pub(crate) fn ensure_effective(seq: WalSeq, apply_outcome: ApplyOutcome) -> Result<()> {
    match apply_outcome {
        ApplyOutcome::Effective => Ok(()),
        ApplyOutcome::NoOp(reason) => Err(Error::internal(format!(
            "commit {seq} had no effect: {reason}"
        ))),
    }
}
