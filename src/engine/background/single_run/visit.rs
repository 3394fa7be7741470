//! The urgent work in one namespace: purges, the flush, erasure, garbage collection and the scheduled backup.

use std::sync::Arc;

use super::{Run, WorkKind};
use crate::boxed;
use crate::error::{Error, Result};
use crate::format::retention::RetentionPeriod;
use crate::history::backup::Backups;
use crate::lsm::erasure_rules::{Deadline, DueErasure};
use crate::lsm::state::Lifecycle;
use crate::maintain::erasure::meet_deadline;
use crate::maintain::{self, FlushOutcome};
use crate::namespace::{Namespace, flushed_seq_if_dirty};
use crate::types::NamespaceName;
use crate::write::expiry;

impl Run<'_> {
    /// Visits a namespace, unless this run has begun to already. Returns whether the time limit has cut the visit short.
    #[boxed]
    pub(super) async fn visit(&self, name: &NamespaceName) -> bool {
        if self.remaining_ms() == 0 {
            self.report.lock().is_out_of_time = true;
            return true;
        }
        if !self.visited_names.lock().insert(name.clone()) {
            return false;
        }
        let catalog = Arc::clone(&self.jobs.catalog);
        let owned_name = name.clone();
        let opening = async move { catalog.peek(&owned_name).await };
        let is_done = match self.step(name, opening).await {
            Some(Some(namespace)) => self.visit_open(&namespace).await,
            Some(None) => {
                self.mark_finished(name, WorkKind::Visit);
                true
            }
            None => false,
        };
        let mut report = self.report.lock();
        report.namespaces += u64::from(is_done);
        !is_done && report.is_out_of_time
    }

    /// Runs every step, also after one has failed, and queues the long work. Returns whether all steps were done.
    async fn visit_open(&self, namespace: &Arc<Namespace>) -> bool {
        self.mark_unfinished(&namespace.name, WorkKind::Visit, namespace.id());
        let mut is_done = self.purge(namespace).await.is_some();
        is_done &= self.flush(namespace).await.is_some();
        is_done &= self.abort_old_claims(namespace).await.is_some();
        is_done &= self.erase(namespace).await.is_some();
        self.queue_long_work(namespace);
        is_done &= self.collect(namespace).await.is_some();
        is_done &= self.back_up(namespace).await.is_some();
        // A writer that has not seen the flush writes no new hint. The flush's own commit has brought such writes into the view.
        if is_done && flushed_seq_if_dirty(&namespace.view()).is_none() {
            self.mark_finished(&namespace.name, WorkKind::Visit);
        }
        is_done
    }

    async fn purge(&self, namespace: &Arc<Namespace>) -> Option<()> {
        if self.jobs.shared.options.maintenance_ms == 0 {
            return Some(());
        }
        let handle = Arc::clone(namespace);
        let purge = async move { expiry::maintain_hidden(&handle).await };
        self.step(&namespace.name, purge).await
    }

    pub(super) async fn flush(&self, namespace: &Arc<Namespace>) -> Option<()> {
        let flush = flush_if_dirty(Arc::clone(namespace));
        let has_flushed = self.step(&namespace.name, flush).await?;
        self.report.lock().flushes += u64::from(has_flushed);
        Some(())
    }

    /// Frees the segments that killed runs have claimed, for erasure and merges.
    async fn abort_old_claims(&self, namespace: &Arc<Namespace>) -> Option<()> {
        let handle = Arc::clone(namespace);
        let abort = async move { maintain::abort_old_claims(&handle, &handle.view().state).await };
        self.step(&namespace.name, abort).await
    }

    /// Does the erasure that the deadline makes due, and reports overdue erasure that is left undone.
    async fn erase(&self, namespace: &Arc<Namespace>) -> Option<()> {
        let Some(deadline) = self.jobs.shared.options.erasure_deadline else {
            return Some(());
        };
        let name = &namespace.name;
        if is_overdue(namespace, deadline) {
            self.overdue_names.lock().insert(name.clone());
        }
        let handle = Arc::clone(namespace);
        let erasure = async move { meet_deadline(&handle, deadline).await };
        let outcome = self.step(name, erasure).await;
        let mut report = self.report.lock();
        if outcome.is_none() && report.is_out_of_time && is_overdue(namespace, deadline) {
            report.missed_deadlines.push(Error::unavailable(format!(
                "the erasure in namespace `{name}` did not end within the time limit: raise `--time-limit`"
            )));
        }
        outcome
    }

    async fn collect(&self, namespace: &Arc<Namespace>) -> Option<()> {
        if !self.jobs.shared.options.gc.enabled {
            return Some(());
        }
        loop {
            let handle = Arc::clone(namespace);
            let collection = async move { maintain::collect(&handle, false).await };
            let pass = self.step(&namespace.name, collection).await?;
            self.report.lock().deleted_objects += pass.objects;
            if !pass.has_backlog() {
                return Some(());
            }
        }
    }

    async fn back_up(&self, namespace: &Namespace) -> Option<()> {
        let backups = Backups::new(&self.jobs.catalog);
        let name = namespace.name.clone();
        let backup = async move { backups.back_up_if_scheduled(&name).await };
        self.step(&namespace.name, backup).await
    }
}

/// Flushes the tail if it has rows. Returns whether this call has flushed them.
async fn flush_if_dirty(namespace: Arc<Namespace>) -> Result<bool> {
    if flushed_seq_if_dirty(&namespace.view()).is_none() {
        return Ok(false);
    }
    let outcome = maintain::flush(&namespace).await?;
    Ok(matches!(outcome, FlushOutcome::Done(_)))
}

/// Whether erasure is due more than a deadline after the last round began.
///
/// The state does not record when a value was deleted, so this assumes the earliest possible time.
fn is_overdue(namespace: &Namespace, deadline: Deadline) -> bool {
    let shared = &namespace.shared;
    let state = &namespace.view().state;
    let now = shared.clock.now();
    let last_round = state.erasure.and_then(|erasure| erasure.round);
    let clean_at = last_round.map_or(state.created_at, |round| round.began_at);
    state.life == Lifecycle::Live
        && deadline.due(
            state,
            now,
            shared.known_retention_ms(RetentionPeriod::History),
        ) != DueErasure::Nothing
        && now.0.saturating_sub_unsigned(deadline.total_ms) >= clean_at.0
}
