//! The calls through which the finder discovers and flushes unflushed rows.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::Jobs;
use crate::boxed;
use crate::catalog::Attempt;
use crate::error::{Error, Result};
use crate::format::retention::RetentionPeriod;
use crate::lsm::State;
use crate::lsm::state::Lifecycle;
use crate::maintain;
use crate::namespace::{DirtyNote, Namespace, flushed_seq_if_dirty};
use crate::query::request::Consistency;
use crate::store::StoreKind;
use crate::types::{NamespaceId, NamespaceName, Timestamp, WalSeq};
use crate::write::expiry;

/// The time after the end of its history from which a log that stands still counts as collected, milliseconds.
const SETTLED_MS: u64 = 7 * 24 * 60 * 60 * 1_000;
/// A settled namespace is still collected by one sweep in this many, since its branches may have released files.
const SWEEPS_PER_SETTLED_COLLECTION: u128 = 16;

/// The in-memory flush status of an open namespace.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct OpenTail {
    /// The namespace name.
    pub name: NamespaceName,
    /// The last flushed seq.
    pub flushed: WalSeq,
    /// Time this node first saw rows that await a flush, in monotonic milliseconds. `None` if there are none.
    pub waits_since_ms: Option<u64>,
}

/// The outcome of flushing a namespace for the finder.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum AttendOutcome {
    /// There was nothing to flush, or no such namespace.
    Nothing,
    /// None of its rows awaits a flush any more.
    Flushed,
    /// The flush succeeded, but more rows arrived meanwhile.
    FlushedInPart,
    /// This node or its indexer is already flushing the namespace, or is draining.
    Busy,
}

/// A namespace in which a strong read found unflushed rows.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct UnflushedTail {
    /// The incarnation.
    pub namespace: NamespaceId,
    /// The last flushed seq.
    pub flushed: WalSeq,
    /// Time of the newest entry, by its writer's clock.
    pub written_at: Timestamp,
}

/// A guard that reports an attempt's outcome even if its task is dropped or panics, so that its capacity is released.
struct CompletionGuard<F: FnOnce(Result<AttendOutcome>)>(Option<F>);

impl<F: FnOnce(Result<AttendOutcome>)> CompletionGuard<F> {
    fn complete(mut self, outcome: Result<AttendOutcome>) {
        if let Some(on_complete) = self.0.take() {
            on_complete(outcome);
        }
    }
}

impl<F: FnOnce(Result<AttendOutcome>)> Drop for CompletionGuard<F> {
    fn drop(&mut self) {
        if let Some(on_complete) = self.0.take() {
            on_complete(Err(Error::internal(
                "background flush task ended without a result",
            )));
        }
    }
}

impl Jobs {
    /// Resolves when a commit adds a dirty note. Cancel safe.
    pub(super) async fn dirtied(&self) {
        self.shared.work_signals.dirty.note_added().await;
    }

    /// Takes the notes made since the last call.
    pub(super) fn take_dirty_notes(&self) -> BTreeMap<NamespaceId, DirtyNote> {
        self.shared.work_signals.dirty.take()
    }

    /// All open namespaces, from memory.
    pub(super) fn open_tails(&self) -> BTreeMap<NamespaceId, OpenTail> {
        let namespaces = self.catalog.open_namespaces();
        let tail = |namespace: &Arc<Namespace>| OpenTail {
            name: namespace.name.clone(),
            flushed: namespace.view().state.flushed_seq,
            waits_since_ms: namespace.waits_since_ms(),
        };
        namespaces
            .iter()
            .map(|namespace| (namespace.id(), tail(namespace)))
            .collect()
    }

    /// Closes namespaces that await no flush and are unused for `idle_ms`, and returns their count. Nothing local is durable.
    pub fn close_idle(&self, idle_ms: u64) -> u64 {
        self.shared
            .past_views
            .expire(self.shared.clock.monotonic_ms());
        self.shared.store_health.memory_indexes.release_unused();
        self.catalog.close_idle(idle_ms)
    }

    /// Flushes one incarnation if it has unflushed rows and passes the outcome to `on_complete`. Runs on an engine task, which
    /// `finish` waits for.
    pub(super) fn flush_if_dirty(
        &self,
        name: NamespaceName,
        id: NamespaceId,
        on_complete: impl FnOnce(Result<AttendOutcome>) + Send + 'static,
    ) {
        let jobs = self.clone();
        let on_complete = CompletionGuard(Some(on_complete));
        self.shared.tasks.spawn(async move {
            let attempt = || jobs.try_flush_if_dirty(&name, id);
            on_complete.complete(jobs.catalog.retry(&name, attempt).await);
        });
    }

    async fn try_flush_if_dirty(
        &self,
        name: &NamespaceName,
        id: NamespaceId,
    ) -> Result<Attempt<AttendOutcome>> {
        if !self.shared.is_ready() {
            return Ok(Attempt::Done(AttendOutcome::Busy));
        }
        let Some(namespace) = self.catalog.find(name).await? else {
            return Ok(Attempt::Done(AttendOutcome::Nothing));
        };
        // Read strongly: another node may have flushed or dropped the cached incarnation.
        let view = namespace.view_at(Consistency::Strong).await?;
        if view.state.life != Lifecycle::Live {
            return Ok(Attempt::Dropped(namespace));
        }
        maintain::start_upkeep(&namespace, &view);
        // Even a small tail is flushed: the writer of the hint may have promised that.
        if namespace.id() != id || flushed_seq_if_dirty(&view).is_none() {
            return Ok(Attempt::Done(AttendOutcome::Nothing));
        }
        if namespace.delegate_flush() || !maintain::flush_unless_running(&namespace).await? {
            return Ok(Attempt::Done(AttendOutcome::Busy));
        }
        self.shared.metrics.finder.flushes_total.inc();
        Ok(Attempt::Done(
            match namespace.flushed_seq_if_due(&namespace.view()) {
                None => AttendOutcome::Flushed,
                Some(_) => AttendOutcome::FlushedInPart,
            },
        ))
    }

    /// Checks for rows that await a flush with a strong read, and cleans up the log if there are none. Also schedules index builds
    /// and garbage collection, and purges hidden documents. A closed namespace is not kept open.
    ///
    /// Errors: `Unavailable`; `Corrupted`. Cancel safe.
    #[boxed]
    pub async fn find_unflushed(&self, name: &NamespaceName) -> Result<Option<UnflushedTail>> {
        let Some(namespace) = self.catalog.peek(name).await? else {
            return Ok(None);
        };
        let view = namespace.view_at(Consistency::Strong).await?;
        maintain::start_upkeep(&namespace, &view);
        let due_seq = namespace.flushed_seq_if_due(&view);
        if self.may_have_garbage(&view.state) {
            if view.state.life == Lifecycle::Live && due_seq.is_none() {
                maintain::finish_log_cleanup(&namespace, &view.state).await?;
            }
            maintain::collect_soon(&namespace);
        }
        if self.shared.options.maintenance_ms > 0 {
            expiry::maintain_or_warn(&namespace).await;
        }
        Ok(due_seq.map(|flushed_seq| UnflushedTail {
            namespace: namespace.id(),
            flushed: flushed_seq,
            written_at: view.state.written_at,
        }))
    }

    /// Whether a sweep pays for the listings of a collection. On a remote store, earlier sweeps have most likely collected a log
    /// that has long stood still, so only a few sweeps look again.
    fn may_have_garbage(&self, state: &State) -> bool {
        let shared = &self.shared;
        let still_ms = shared.clock.now().0.abs_diff(state.written_at.0);
        shared.bucket.kind() != StoreKind::Http
            || still_ms
                < SETTLED_MS.saturating_add(shared.known_retention_ms(RetentionPeriod::History))
            || shared
                .entropy
                .next_u128()
                .is_multiple_of(SWEEPS_PER_SETTLED_COLLECTION)
    }
}
