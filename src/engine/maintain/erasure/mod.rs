//! Erasure: removes deleted and replaced values from a namespace's segments, indexes, log and manifests.
//!
//! Owns: the rounds (`rewrite.rs`), their cuts (`cut.rs`), and whether caches must be emptied (`announcement.rs`). Must not know: which
//! documents to erase, branches, backups. Every step can be repeated, and the log records which are done.
//! Reasons: `docs/decisions/0026-erasure-ends-history.md`.

mod announcement;
mod cut;
mod rewrite;

use std::sync::Arc;

use super::commit::{commit_in_lifecycle, commit_with};
use crate::error::{Code, Error, ErrorKind, Result};
use crate::format::retention::RetentionPeriod;
use crate::lsm::erasure::ErasureStep;
use crate::lsm::erasure_rules::{Deadline, DueErasure};
use crate::lsm::shared_erasures::MarkLink;
use crate::lsm::state::Lifecycle;
use crate::lsm::{Entry, State};
use crate::namespace::{Namespace, not_found};
use crate::types::lock::Mutex;
use crate::types::{Timestamp, WalSeq};

pub(crate) use self::announcement::{earlier_announcement, family_hash, note_announcement};
pub(crate) use self::cut::cut_history;
pub(crate) use self::rewrite::{VectorIndexes, rewrite_before_checkpoint, run_round};

/// The files that an erasure has replaced or removed in one namespace.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ErasureWork {
    /// The keys of the segments that were rewritten.
    pub segments: Vec<String>,
    /// The keys of the vector indexes that were rebuilt or dropped.
    pub vector_indexes: Vec<String>,
    /// The files of segments, indexes and Iceberg snapshots that were deleted.
    pub deleted_files: u64,
    /// The earliest position that can still be read. The log and the history before it are gone.
    pub history_seq: WalSeq,
    /// The position up to which deleted and replaced values have left.
    pub covered_seq: WalSeq,
    /// Whether nothing can have left since the servers last emptied their caches for this namespace, so that they need not again.
    pub is_idle: bool,
    /// The hash of the related namespaces at the end, by which the next erasure notices that one has left.
    pub family_hash: u64,
}

/// A step of an erasure, and how far it has come.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct ErasureStage {
    /// The step, in words.
    pub step: &'static str,
    /// The parts of it that are done.
    pub done: u64,
    /// All its parts.
    pub total: u64,
}

/// The progress of an erasure, which others may watch.
#[derive(Debug, Default)]
pub struct ErasureProgress(Mutex<ErasureStage>);

impl ErasureProgress {
    /// The current step.
    pub fn stage(&self) -> ErasureStage {
        *self.0.lock()
    }

    pub(crate) fn begin(&self, step: &'static str, total: usize) {
        let (done, total) = (0, total as u64);
        *self.0.lock() = ErasureStage { step, done, total };
    }

    pub(crate) fn advance(&self) {
        self.0.lock().done += 1;
    }
}

/// Does what a deadline makes due in a namespace. Errors and cancel safety: as `run_round`.
pub(crate) async fn meet_deadline(namespace: &Arc<Namespace>, deadline: Deadline) -> Result<()> {
    let shared = &namespace.shared;
    let history_ms = shared.retention_ms(RetentionPeriod::History).await?;
    let due = |state: &State| deadline.due(state, shared.clock.now(), history_ms);
    let mut rewritten = ErasureWork::default();
    let state = Arc::clone(&namespace.live_view().await?.state);
    // Before a new round, which would hide a cut that a crash has left unfinished.
    if due(&state) == DueErasure::Cut || state.first_unerased_block() > 0 {
        cut_history(namespace, &mut rewritten).await?;
    }
    if due(&namespace.view().state) == DueErasure::Round {
        run_round(namespace, &ErasureProgress::default(), &mut rewritten).await?;
        let n_segments = rewritten.segments.len();
        tracing::info!(namespace = %namespace.name, n_segments, "deleted values were erased from segments");
    }
    if due(&namespace.view().state) == DueErasure::Cut {
        cut_history(namespace, &mut rewritten).await?;
    }
    Ok(())
}

/// Commits a step in a live namespace. Errors: `NotFound`, `Unavailable`, `OutcomeUnknown`.
async fn commit_step(namespace: &Arc<Namespace>, step: ErasureStep) -> Result<WalSeq> {
    commit_in_lifecycle(namespace, Lifecycle::Live, |_| Entry::Erase { step }).await
}

/// Marks an erasure of chosen documents in a live namespace. Errors: as `commit_step`.
pub(crate) async fn commit_mark(namespace: &Arc<Namespace>, at: Timestamp) -> Result<MarkLink> {
    let (previous, step) = (Mutex::new(None), ErasureStep::Mark { at });
    let announcement = Mutex::new(None);
    let seq = commit_with(namespace, |state, _| {
        *announcement.lock() = state.current_announcement();
        *previous.lock() = state.erasure_mark().map(|mark| mark.seq);
        Ok((state.life == Lifecycle::Live).then_some(Entry::Erase { step }))
    });
    let seq = seq.await?.ok_or_else(|| not_found(&namespace.name))?;
    // The mark itself counts as a change, which makes the repetition of a failed erasure empty the caches.
    *namespace.idle_mark.lock() = Some(seq).zip(announcement.into_inner());
    let previous = previous.into_inner();
    Ok(MarkLink { previous, seq })
}

/// Checks that no documents were erased since the position of a snapshot or a backup. Errors: `Conflict`.
pub(crate) fn check_unerased(namespace: &Namespace, state: &State, seq: WalSeq) -> Result<()> {
    match state.erasure_mark() {
        Some(mark) if seq < mark.seq => Err(erased_documents_error(&format!(
            "documents of namespace `{}` were erased at {}, after the state to restore",
            namespace.name,
            mark.at.to_rfc3339()
        ))),
        _ => Ok(()),
    }
}

/// The refusal of a restore or a merge that could bring back erased documents.
pub(crate) fn erased_documents_error(cause: &str) -> Error {
    Error::new(
        ErrorKind::Conflict,
        Code::ErasedDocuments,
        format!(
            "{cause}, which may still hold them: send `\"include_erased\": true`, and then erase them again"
        ),
    )
}
