//! Tracking of unflushed rows.
//!
//! Commits note the namespaces in which they leave rows that await a flush. The finder (`src/engine/background/`) publishes these notes as
//! dirty hints. A node that scales to zero has no finder, and publishes them before it answers. It also notes the backfills,
//! index builds and merges that it leaves to `elacsym maintain`.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;

use super::dirty_notes::{DirtyNote, NO_UNFLUSHED_ROWS};
use super::handle::Namespace;
use super::node::NodeState;
use super::view::View;
use crate::boxed;
use crate::error::Result;
use crate::format::dirty::{self, DirtyHint, DirtyNamespace};
use crate::format::path::{self, DirtyKey};
use crate::lsm::Entry;
use crate::lsm::state::Lifecycle;
use crate::store::StoreKind;
use crate::types::embedding::Backfill;
use crate::types::{NamespaceId, NamespaceName, WalSeq, limits};

const HOUR_MS: i64 = 60 * 60 * 1_000;

/// Returns the view's flushed seq if it has unflushed rows.
pub(crate) fn flushed_seq_if_dirty(view: &View) -> Option<WalSeq> {
    (view.state.life == Lifecycle::Live && view.tail.is_touched()).then_some(view.state.flushed_seq)
}

/// Whether an entry can make a backfill, an index build or a merge due without adding unflushed rows.
///
/// A branch, a copy and a restore under a new name each end with a `Configure`.
pub(super) fn may_leave_long_work(entry: &Entry) -> bool {
    match entry {
        Entry::Write(write) => write.schema.is_some() || write.load.is_some(),
        Entry::Schema { .. }
        | Entry::Configure { .. }
        | Entry::Restore { .. }
        | Entry::Undrop { .. } => true,
        _ => false,
    }
}

impl NodeState {
    /// Publishes the notes now. Those that fail wait for the next commit, or for a sweep.
    #[boxed]
    pub(super) async fn publish_dirty_notes(&self) {
        let notes = self.work_signals.dirty.take();
        let names = notes.iter().map(|(id, note)| (*id, note.name.clone()));
        if let Err(error) = self.put_dirty_hints(names.collect()).await {
            tracing::warn!(error = %error.chain(), "failed to write dirty hint");
            for (id, note) in notes {
                self.work_signals.dirty.add(id, note);
            }
        }
    }

    /// Writes hints that name these namespaces. Errors: `Unavailable`.
    pub(crate) async fn put_dirty_hints(
        &self,
        names: BTreeMap<NamespaceId, NamespaceName>,
    ) -> Result<()> {
        let namespaces = names.into_iter().map(|(namespace, name)| DirtyNamespace {
            namespace,
            name,
            waited_ms: 0,
        });
        for namespaces in Vec::from_iter(namespaces).chunks(limits::DIRTY_NAMESPACES_MAX) {
            let key = path::dirty(DirtyKey {
                hour: u64::try_from(self.clock.now().0 / HOUR_MS).unwrap_or(0),
                node: self.entropy.next_u128(),
                n: 0,
            });
            let namespaces = namespaces.to_vec();
            let bytes = dirty::encode(&DirtyHint { namespaces });
            self.bucket.put(&key, bytes.into()).await?;
            self.metrics.finder.hints_put_total.inc();
        }
        Ok(())
    }
}

impl Namespace {
    /// Returns the view's flushed seq if its tail is to be flushed by age.
    ///
    /// On a remote store, a flush takes about ten writes. So a tail stays in the log while opening it costs much less than that, unless
    /// `flush.age` promises a flush. On a node that scales to zero every tail is due, since each start reads the tail again.
    pub(crate) fn flushed_seq_if_due(&self, view: &View) -> Option<WalSeq> {
        let flushed_seq = flushed_seq_if_dirty(view)?;
        let options = &self.shared.options;
        let is_promised = options.flush_age_ms.is_some() || options.scales_to_zero;
        let pays = self.shared.bucket.kind() != StoreKind::Http
            || view.seq.0.saturating_sub(flushed_seq.0) >= limits::FLUSH_PAYS_SLOTS
            || view.tail.memory_bytes >= limits::REQUEST_PRICE_BYTES;
        (is_promised || pays).then_some(flushed_seq)
    }

    /// Tracks the age of the rows that await a flush as views are published.
    pub(super) fn track_dirty_age(&self, view: &View) {
        let first_unflushed_seq = self
            .flushed_seq_if_due(view)
            .map_or(0, |flushed_seq| flushed_seq.0.saturating_add(1));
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

    /// Records, once per flush, that this node committed rows which await a flush. Makes no store requests.
    pub(super) fn note_dirty(&self, view: &View) {
        if let Some(flushed_seq) = self.flushed_seq_if_due(view) {
            self.note_maybe_dirty(flushed_seq);
        }
    }

    /// Like `note_dirty`, for a commit with an unknown outcome.
    pub(super) fn note_maybe_dirty(&self, flushed_seq: WalSeq) {
        let next_seq = flushed_seq.0.saturating_add(1);
        if self.dirty.noted_seq.swap(next_seq, Ordering::AcqRel) == next_seq {
            return;
        }
        self.add_note(flushed_seq);
    }

    /// Records that a backfill, an index build or a merge is due, if one is. Makes no store requests.
    pub(super) fn note_long_work(&self) {
        let view = self.view();
        let is_backfilling = (view.schema.embeddings())
            .any(|(_, embedding)| embedding.backfill == Some(Backfill::Running));
        if view.state.life == Lifecycle::Live && (is_backfilling || self.needs_merge_or_index()) {
            self.add_note(view.state.flushed_seq);
        }
    }

    fn add_note(&self, flushed_seq: WalSeq) {
        let now = self.shared.clock.monotonic_ms();
        let note = DirtyNote {
            name: self.name.clone(),
            since_ms: i64::try_from(now).unwrap_or(i64::MAX),
            flushed: flushed_seq,
        };
        self.shared.work_signals.dirty.add(self.id(), note);
    }
}
