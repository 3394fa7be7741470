//! Tracking of unflushed rows, and flushing of namespaces that are due.
//!
//! The engine records the namespaces in which its commits leave unflushed rows. The finder (`src/engine/background/`) takes these
//! notes, publishes them as dirty hints, and calls back with namespaces to flush.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::Mutex;
use tokio::sync::Notify;

use super::handle::{Namespace, View};
use super::{Engine, TRIES_MAX, name_contended};
use crate::error::{Error, Result};
use crate::lsm::state::Lifecycle;
use crate::query::request::Consistency;
use crate::types::{NamespaceId, NamespaceName, Timestamp, WalSeq, limits};

/// Timestamp sentinel for "no unflushed rows".
const NEVER: u64 = u64::MAX;

/// A namespace in which this node committed unflushed rows.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DirtyNote {
    /// The namespace name.
    pub name: NamespaceName,
    /// Time it became dirty, in milliseconds on this node's monotonic clock. Negative if before startup.
    pub since_ms: i64,
    /// The flushed seq at that time. A later flush voids the note.
    pub flushed: WalSeq,
}

/// The in-memory flush status of an open namespace.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OpenTail {
    /// The namespace name.
    pub name: NamespaceName,
    /// The last flushed seq.
    pub flushed: WalSeq,
    /// Time this node first saw unflushed rows, in monotonic milliseconds. `None` if there are none.
    pub waits_since_ms: Option<u64>,
}

/// The outcome of flushing a namespace for the finder.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum AttendOutcome {
    /// There was nothing to flush, or no such namespace.
    Nothing,
    /// All of its rows are in segments.
    Flushed,
    /// The flush succeeded, but more rows arrived meanwhile.
    FlushedInPart,
    /// This node is already flushing the namespace, or is draining.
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

/// Notes not yet taken by the finder.
#[derive(Debug, Default)]
pub(crate) struct DirtyNotes {
    notes: Mutex<BTreeMap<NamespaceId, DirtyNote>>,
    added: Notify,
}

impl DirtyNotes {
    fn add(&self, id: NamespaceId, note: DirtyNote) {
        let mut notes = self.notes.lock();
        // Namespaces over the limit are left to the sweep.
        if notes.len() < limits::DIRTY_NOTES_MAX || notes.contains_key(&id) {
            notes.insert(id, note);
            self.added.notify_one();
        }
    }
}

/// Dirty tracking for one namespace handle.
#[derive(Debug)]
pub(super) struct DirtyTracker {
    /// Time this node first saw unflushed rows, or `NEVER`.
    since_ms: AtomicU64,
    /// The flushed seq preceding those rows, plus one, or 0 if there are none. Older views cannot supply it, since views
    /// share the tail's touched ids.
    after: AtomicU64,
    /// The flushed seq of the last note, plus one.
    noted: AtomicU64,
}

impl Default for DirtyTracker {
    fn default() -> Self {
        Self {
            since_ms: AtomicU64::new(NEVER),
            after: AtomicU64::new(0),
            noted: AtomicU64::new(0),
        }
    }
}

/// Returns the view's flushed seq if it has unflushed rows.
fn waits_for(view: &View) -> Option<WalSeq> {
    (view.state.life == Lifecycle::Live && view.tail.is_touched()).then_some(view.state.flushed_seq)
}

impl Namespace {
    /// Tracks the age of unflushed rows as views are published.
    pub(super) fn time_waiting(&self, view: &View) {
        let after = waits_for(view).map_or(0, |flushed| flushed.0.saturating_add(1));
        if self.waits.after.swap(after, Ordering::AcqRel) == after {
            return;
        }
        let since_ms = match after {
            0 => NEVER,
            _ => self.shared.clock.monotonic_ms(),
        };
        self.waits.since_ms.store(since_ms, Ordering::Release);
    }

    pub(super) fn waits_since_ms(&self) -> Option<u64> {
        let since_ms = self.waits.since_ms.load(Ordering::Acquire);
        (since_ms != NEVER).then_some(since_ms)
    }

    /// Records, once per flush, that this node committed unflushed rows. Makes no store requests.
    pub(super) fn note_dirty(&self, view: &View) {
        if let Some(flushed) = waits_for(view) {
            self.note_maybe_dirty(flushed);
        }
    }

    /// Like `note_dirty`, for a commit with an unknown outcome.
    pub(super) fn note_maybe_dirty(&self, flushed: WalSeq) {
        let noted = flushed.0.saturating_add(1);
        if self.waits.noted.swap(noted, Ordering::AcqRel) == noted {
            return;
        }
        let now = self.shared.clock.monotonic_ms();
        let note = DirtyNote {
            name: self.name.clone(),
            since_ms: i64::try_from(now).unwrap_or(i64::MAX),
            flushed,
        };
        self.shared.dirty.add(self.id(), note);
    }
}

/// A guard that reports an attempt's outcome even if its task is dropped or panics, so that its capacity is released.
struct CompletionGuard<F: FnOnce(Result<AttendOutcome>)>(Option<F>);

impl<F: FnOnce(Result<AttendOutcome>)> CompletionGuard<F> {
    fn tell(mut self, attended: Result<AttendOutcome>) {
        if let Some(ended) = self.0.take() {
            ended(attended);
        }
    }
}

impl<F: FnOnce(Result<AttendOutcome>)> Drop for CompletionGuard<F> {
    fn drop(&mut self) {
        if let Some(ended) = self.0.take() {
            ended(Err(Error::internal(
                "background flush task ended without a result",
            )));
        }
    }
}

impl Engine {
    /// Resolves when a commit adds a dirty note. Cancel safe.
    pub async fn dirtied(&self) {
        self.shared.dirty.added.notified().await;
    }

    /// Takes the notes made since the last call.
    pub fn take_dirty_notes(&self) -> BTreeMap<NamespaceId, DirtyNote> {
        std::mem::take(&mut *self.shared.dirty.notes.lock())
    }

    /// All open namespaces, from memory.
    pub fn open_tails(&self) -> BTreeMap<NamespaceId, OpenTail> {
        let open = self.registry.all();
        let tail = |namespace: &Arc<Namespace>| OpenTail {
            name: namespace.name.clone(),
            flushed: namespace.view().state.flushed_seq,
            waits_since_ms: namespace.waits_since_ms(),
        };
        open.iter()
            .map(|namespace| (namespace.id(), tail(namespace)))
            .collect()
    }

    /// Closes fully flushed namespaces unused for `idle_ms` and returns their count. Reopening costs a few requests:
    /// nothing local is durable.
    pub fn close_idle(&self, idle_ms: u64) -> u64 {
        self.shared.past.expire(self.shared.clock.monotonic_ms());
        self.registry.close_idle(idle_ms)
    }

    /// Flushes one incarnation if it has unflushed rows and passes the outcome to `ended`. Runs on an engine task, which
    /// `finish` waits for.
    pub fn attend(
        &self,
        name: NamespaceName,
        id: NamespaceId,
        ended: impl FnOnce(Result<AttendOutcome>) + Send + 'static,
    ) {
        let engine = self.clone();
        let ended = CompletionGuard(Some(ended));
        self.shared
            .tasks
            .spawn(async move { ended.tell(engine.attend_now(&name, id).await) });
    }

    async fn attend_now(&self, name: &NamespaceName, id: NamespaceId) -> Result<AttendOutcome> {
        for _ in 0..TRIES_MAX {
            if !self.ready() {
                return Ok(AttendOutcome::Busy);
            }
            let Some(namespace) = self.registry.find(name).await? else {
                return Ok(AttendOutcome::Nothing);
            };
            // Read strongly: another node may have flushed or dropped the cached incarnation.
            let view = namespace.view_at(Consistency::Strong).await?;
            if view.state.life != Lifecycle::Live {
                self.registry.forget(&namespace);
                continue;
            }
            namespace.consider_index_build(&view);
            namespace.consider_compaction(&view);
            if namespace.id() != id || waits_for(&view).is_none() {
                return Ok(AttendOutcome::Nothing);
            }
            if !namespace.flush_unless_running().await? {
                return Ok(AttendOutcome::Busy);
            }
            self.shared.metrics.finder.flushes_total.inc();
            return Ok(match waits_for(&namespace.view()) {
                None => AttendOutcome::Flushed,
                Some(_) => AttendOutcome::FlushedInPart,
            });
        }
        Err(name_contended(name))
    }

    /// Checks for unflushed rows with a strong read, and cleans up the log if there are none. Also schedules index builds
    /// and garbage collection. A closed namespace is not kept open.
    ///
    /// Errors: `Unavailable`; `Corrupted`. Cancel safe.
    pub async fn find_unflushed(&self, name: &NamespaceName) -> Result<Option<UnflushedTail>> {
        let Some(namespace) = self.registry.peek(name).await? else {
            return Ok(None);
        };
        let view = namespace.view_at(Consistency::Strong).await?;
        namespace.consider_index_build(&view);
        namespace.consider_compaction(&view);
        if view.state.life == Lifecycle::Live && waits_for(&view).is_none() {
            namespace.clean_rest(&view.state).await?;
        }
        namespace.collect_soon();
        Ok(waits_for(&view).map(|flushed| UnflushedTail {
            namespace: namespace.id(),
            flushed,
            written_at: view.state.written_at,
        }))
    }
}
