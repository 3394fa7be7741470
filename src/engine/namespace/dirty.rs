//! Tracking of unflushed rows.
//!
//! Commits note the namespaces in which they leave unflushed rows. The finder (`src/engine/background/`) publishes these notes as
//! dirty hints.

use std::sync::atomic::Ordering;

use super::dirty_notes::{DirtyNote, NO_UNFLUSHED_ROWS};
use super::handle::Namespace;
use super::view::View;
use crate::lsm::state::Lifecycle;
use crate::types::WalSeq;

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
        self.shared.work_signals.dirty.add(self.id(), note);
    }
}
