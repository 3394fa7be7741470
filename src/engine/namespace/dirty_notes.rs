//! The notes that a node and each of its namespaces keep about unflushed rows.

use std::collections::BTreeMap;
use std::sync::atomic::AtomicU64;

use tokio::sync::Notify;

use crate::types::lock::Mutex;
use crate::types::{NamespaceId, NamespaceName, WalSeq, limits};

/// Timestamp sentinel for "no unflushed rows".
pub(super) const NO_UNFLUSHED_ROWS: u64 = u64::MAX;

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

    pub(super) fn add(&self, id: NamespaceId, note: DirtyNote) {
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
    /// Time this node first saw rows that await a flush, or `NO_UNFLUSHED_ROWS`.
    pub(super) since_ms: AtomicU64,
    /// The flushed seq preceding those rows, plus one, or 0 if there are none. Older views cannot supply it, since views
    /// share the tail's touched ids.
    pub(super) first_unflushed_seq: AtomicU64,
    /// The flushed seq of the last note, plus one.
    pub(super) noted_seq: AtomicU64,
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
