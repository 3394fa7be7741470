//! The guard that serializes the changes of a log, and catching up with the bucket.

use std::sync::Arc;

use futures::FutureExt;
use tokio::sync::MutexGuard;

use super::contention::Turn;
use super::errors::not_found;
use super::handle::Namespace;
use super::log::Log;
use super::open::open_log;
use super::view::View;
use crate::error::{Error, ErrorKind, Fact, Result};
use crate::format::{Slot, path};
use crate::lsm::state::Lifecycle;
use crate::lsm::{ApplyOutcome, State};
use crate::telemetry::Span;
use crate::types::SlotName;
use crate::wal::{AdvanceOutcome, gap_error};

/// The result of catching up.
#[derive(Debug)]
pub(crate) struct CatchUpOutcome {
    pub(crate) view: Arc<View>,
    /// Whether the log was truncated past this node's position, which voids its knowledge of lost slot races.
    pub(crate) was_reopened: bool,
}

/// Exclusive access to the log of a namespace.
///
/// A change moves the log out of the mutex and puts it back only once it is known to match the bucket. Cancellation or an
/// unknown outcome thus discards the log, and the next use reopens it.
#[derive(Debug)]
pub(crate) struct LogGuard<'a> {
    pub(super) namespace: &'a Namespace,
    log: MutexGuard<'a, Option<Log>>,
    pub(super) turn: Turn,
}

impl LogGuard<'_> {
    /// Returns the log, reopening it if it was discarded.
    pub(crate) async fn get(&mut self) -> Result<&Log> {
        let log = self.take().await?;
        Ok(self.keep(log))
    }

    /// Like `get`. Errors: also `NotFound` if the namespace was dropped.
    pub(crate) async fn get_live(&mut self) -> Result<&Log> {
        let namespace = self.namespace;
        let log = self.get().await?;
        if log.state.life == Lifecycle::Live {
            return Ok(log);
        }
        namespace.publish(log);
        Err(not_found(&namespace.name))
    }

    /// Lends the log to `work` on the compute pool.
    pub(crate) async fn compute<T: Send + 'static>(
        &mut self,
        work: impl FnOnce(&mut Log) -> T + Send + 'static,
    ) -> Result<T> {
        let mut log = self.take().await?;
        let pool = &self.namespace.shared.compute;
        let (result, log) = pool.run(move || (work(&mut log), log)).await?;
        self.keep(log);
        Ok(result)
    }

    /// Catches up with the bucket and publishes a view. An error never leaves the log partly updated.
    pub(crate) async fn catch_up(&mut self) -> Result<CatchUpOutcome> {
        let namespace = self.namespace;
        let mut was_reopened = false;
        let began_ms = namespace.shared.clock.monotonic_ms();
        let mut log = self.take().await?;
        // `log` stays unchanged until everything has been read.
        let advance_result = namespace
            .wal
            .advance((*log.state).clone(), log.proof)
            .boxed();
        let advance_outcome = match advance_result.await {
            Ok(advance_outcome) => advance_outcome,
            Err(error) => {
                self.keep(log);
                namespace.record_corrupt_slot(&error);
                return Err(error);
            }
        };
        match advance_outcome {
            AdvanceOutcome::Current {
                state,
                adopted: adopted_slots,
                proof,
            } => {
                if let Err(error) = namespace.resume(&state) {
                    self.keep(log);
                    return Err(error);
                }
                let _span = namespace.observe_replay(&adopted_slots);
                log.adopt(Arc::from(state), &adopted_slots)?;
                log.proof = proof;
            }
            AdvanceOutcome::Reopen => {
                namespace.shared.metrics.wal.anchor_failures_total.inc();
                log = namespace.reopen_log().await?;
                was_reopened = true;
            }
        }
        let view = namespace.publish(&log);
        self.keep(log);
        namespace.mark_proven(began_ms);
        Ok(CatchUpOutcome { view, was_reopened })
    }

    /// Moves the log out, reopening it if it was discarded. It stays discarded unless passed to `keep`.
    pub(super) async fn take(&mut self) -> Result<Log> {
        match self.log.take() {
            Some(mut log) => {
                let view = self.namespace.view();
                if view.seq == log.state.seq {
                    // A probe may have proven the state meanwhile.
                    log.proof = log.proof.newer(view.proof());
                }
                Ok(log)
            }
            None => {
                let log = self.namespace.reopen_log().await?;
                // Writers read flushed documents through the view, so it must not lag this log.
                self.namespace.publish(&log);
                Ok(log)
            }
        }
    }

    pub(super) fn keep(&mut self, log: Log) -> &Log {
        self.log.insert(log)
    }

    /// Simulates an append with an unknown outcome.
    #[cfg(test)]
    pub(crate) fn discard(&mut self) {
        *self.log = None;
    }
}

impl Namespace {
    /// Waits for exclusive access to the log. Cancel safe.
    pub(crate) async fn lock_log(&self) -> LogGuard<'_> {
        LogGuard {
            namespace: self,
            log: self.log.lock().await,
            turn: Turn::default(),
        }
    }

    /// Locks the log and catches up.
    pub(crate) async fn refresh(&self) -> Result<Arc<View>> {
        Ok(self.lock_log().await.catch_up().await?.view)
    }

    /// Records the replication lag and starts a span for the adopted slots.
    fn observe_replay(&self, adopted_slots: &[(Slot, ApplyOutcome)]) -> Option<Span> {
        let (first_header, last_header) = (
            &adopted_slots.first()?.0.header,
            &adopted_slots.last()?.0.header,
        );
        let lag_ms = self
            .shared
            .clock
            .now()
            .0
            .saturating_sub(first_header.written_at.0)
            .max(0);
        self.shared
            .metrics
            .wal
            .replication_lag_seconds
            .observe(lag_ms as f64 / 1e3);
        let metrics = &self.shared.metrics.fleet;
        metrics
            .replayed_entries_total
            .inc_by(adopted_slots.len() as u64);
        metrics.replayed_bytes_total.inc_by(
            adopted_slots
                .iter()
                .map(|(slot, _)| slot.header.body_bytes)
                .sum(),
        );
        let span = Span::child("log.replay");
        span.set_number("elacsym.first_seq", first_header.seq.0)
            .set_number("elacsym.seq", last_header.seq.0);
        Some(span)
    }

    /// Reopens the log.
    pub(super) async fn reopen_log(&self) -> Result<Log> {
        let open_result = open_log(&self.shared, &self.wal, None).await;
        let log = open_result.inspect_err(|error| self.record_corrupt_slot(error))?;
        self.resume(&log.state)?;
        Ok(log)
    }

    /// Whether the log has an unreadable slot. If so, strong reads and appends must catch up first.
    pub(crate) fn is_stopped(&self) -> bool {
        self.unreadable_slot.lock().is_some()
    }

    /// Returns the missing slot at the apparent end of the log if later slots exist, and then stops the log. Errors: `Unavailable`.
    pub(crate) async fn find_gap(&self) -> Result<Option<SlotName>> {
        let state = Arc::clone(&self.view().state);
        let gap = self.wal.find_gap(&state).await?;
        if let Some(slot) = gap {
            self.record_corrupt_slot(&gap_error(self.id(), slot));
        }
        Ok(gap)
    }

    /// Records the corrupt slot that `error` names, if any.
    fn record_corrupt_slot(&self, error: &Error) {
        if error.kind() != ErrorKind::Corrupted {
            return;
        }
        let slot = error
            .object()
            .and_then(|key| path::parse_slot(self.id(), key).ok());
        if let Some(slot) = slot {
            let outcome: Result<()> = Err(error.duplicate());
            self.shared
                .store_health
                .unreadable_namespaces
                .record_outcome(&self.name, &outcome);
            let mut unreadable_slot = self.unreadable_slot.lock();
            *unreadable_slot = (*unreadable_slot).max(Some(slot));
        }
    }

    /// Resumes at a freshly read state. A corrupt slot that has since vanished is not the end of the log and must not be
    /// rewritten. Errors: `Corrupted` naming that slot.
    fn resume(&self, state: &State) -> Result<()> {
        let mut unreadable_slot = self.unreadable_slot.lock();
        match *unreadable_slot {
            Some(slot) if slot >= state.next_slot() => {
                let key = path::slot(self.id(), slot);
                Err(Error::corrupted(format!(
                    "object `{key}` is missing: expected the slot that was damaged, found none"
                ))
                .with_fact(Fact::Object(key))
                .with_fact(Fact::Expected("the slot that was damaged".into()))
                .with_fact(Fact::Found("none".into())))
            }
            _ => {
                if unreadable_slot.take().is_some() {
                    self.shared
                        .store_health
                        .unreadable_namespaces
                        .record_outcome(&self.name, &Ok(()));
                }
                Ok(())
            }
        }
    }
}
