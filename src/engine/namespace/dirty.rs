//! Tracking of unflushed rows.
//!
//! Commits note the namespaces in which they leave unflushed rows. The finder (`src/engine/background/`) publishes these notes as
//! dirty hints.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};

use tokio::sync::Notify;

use super::handle::Namespace;
use super::view::View;
use crate::lsm::state::Lifecycle;
use crate::types::lock::Mutex;
use crate::types::{NamespaceId, NamespaceName, WalSeq, limits};

/// Timestamp sentinel for "no unflushed rows".
const NO_UNFLUSHED_ROWS: u64 = u64::MAX;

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

/// Notes not yet taken by the finder.
#[derive(Debug, Default)]
pub(crate) struct DirtyNotes {
    dirty_notes: Mutex<BTreeMap<NamespaceId, DirtyNote>>,
    note_added: Notify,
}

impl DirtyNotes {
    /// Resolves when a note is added. Cancel safe.
    pub(crate) async fn note_added(&self) {
        self.note_added.notified().await;
    }

    pub(crate) fn take(&self) -> BTreeMap<NamespaceId, DirtyNote> {
        std::mem::take(&mut *self.dirty_notes.lock())
    }

    fn add(&self, id: NamespaceId, note: DirtyNote) {
        let mut dirty_notes = self.dirty_notes.lock();
        // Namespaces over the limit are left to the sweep.
        if dirty_notes.len() < limits::DIRTY_NOTES_MAX || dirty_notes.contains_key(&id) {
            dirty_notes.insert(id, note);
            self.note_added.notify_one();
        }
    }
}

/// Dirty tracking for one namespace handle.
#[derive(Debug)]
pub(crate) struct DirtyTracker {
    /// Time this node first saw unflushed rows, or `NO_UNFLUSHED_ROWS`.
    since_ms: AtomicU64,
    /// The flushed seq preceding those rows, plus one, or 0 if there are none. Older views cannot supply it, since views
    /// share the tail's touched ids.
    first_unflushed_seq: AtomicU64,
    /// The flushed seq of the last note, plus one.
    noted_seq: AtomicU64,
}

impl Default for DirtyTracker {
    fn default() -> Self {
        Self {
            since_ms: AtomicU64::new(NO_UNFLUSHED_ROWS),
            first_unflushed_seq: AtomicU64::new(0),
            noted_seq: AtomicU64::new(0),
        }
    }
}

/// Returns the view's flushed seq if it has unflushed rows.
pub(crate) fn flushed_seq_if_dirty(view: &View) -> Option<WalSeq> {
    (view.state.life == Lifecycle::Live && view.tail.is_touched()).then_some(view.state.flushed_seq)
}

impl Namespace {
    /// Tracks the age of unflushed rows as views are published.
    pub(super) fn track_dirty_age(&self, view: &View) {
        let first_unflushed_seq =
            flushed_seq_if_dirty(view).map_or(0, |flushed_seq| flushed_seq.0.saturating_add(1));
        if self
            .dirty
            .first_unflushed_seq
            .swap(first_unflushed_seq, Ordering::AcqRel)
            == first_unflushed_seq
        {
            return;
        }
        let since_ms = match first_unflushed_seq {
            0 => NO_UNFLUSHED_ROWS,
            _ => self.shared.clock.monotonic_ms(),
        };
        self.dirty.since_ms.store(since_ms, Ordering::Release);
    }

    pub(crate) fn waits_since_ms(&self) -> Option<u64> {
        let since_ms = self.dirty.since_ms.load(Ordering::Acquire);
        (since_ms != NO_UNFLUSHED_ROWS).then_some(since_ms)
    }

    /// Records, once per flush, that this node committed unflushed rows. Makes no store requests.
    pub(super) fn note_dirty(&self, view: &View) {
        if let Some(flushed_seq) = flushed_seq_if_dirty(view) {
            self.note_maybe_dirty(flushed_seq);
        }
    }

    /// Like `note_dirty`, for a commit with an unknown outcome.
    pub(super) fn note_maybe_dirty(&self, flushed_seq: WalSeq) {
        let next_seq = flushed_seq.0.saturating_add(1);
        if self.dirty.noted_seq.swap(next_seq, Ordering::AcqRel) == next_seq {
            return;
        }
        let now = self.shared.clock.monotonic_ms();
        let note = DirtyNote {
            name: self.name.clone(),
            since_ms: i64::try_from(now).unwrap_or(i64::MAX),
            flushed: flushed_seq,
        };
        self.shared.dirty.add(self.id(), note);
    }
}
