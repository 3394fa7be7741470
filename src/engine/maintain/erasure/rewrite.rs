//! The first half of an erasure: rewrites the files that hold dead values, and seals the log behind them.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::{ErasureProgress, ErasureWork, commit_step};
use crate::error::{Error, Result};
use crate::format::path;
use crate::lsm::entry::ClaimKind;
use crate::lsm::erasure::ErasureStep;
use crate::lsm::{Segment, SegmentId, State, VectorIndex};
use crate::maintain::backfill_errors;
use crate::maintain::claims::{abort_claim, expired_compaction_claims};
use crate::maintain::commit::{commit_notes, commit_with};
use crate::maintain::compact::merge_once;
use crate::maintain::flush::{flush, flush_through};
use crate::maintain::holders::contended_error;
use crate::maintain::vector_index::{drop_index, retrain};
use crate::namespace::{CLAIM_TIMEOUT_MS_MAX, CompactionScope, Namespace, not_found};
use crate::runtime::clock::within_ms;
use crate::types::{AttrId, WalSeq};
use crate::{boxed, lsm};

/// Interval between looks at the claims of other workers, milliseconds.
const CLAIM_POLL_MS: u64 = 200;
/// The wait after which their claims are revoked, milliseconds.
const CLAIM_WAIT_MS_MAX: u64 = 2 * CLAIM_TIMEOUT_MS_MAX;
/// Attempts when restores or builds of other servers undo the work.
const ATTEMPTS_MAX: u32 = 8;
/// Attempts at one segment, which builds of other servers may claim first.
const SEGMENT_ATTEMPTS_MAX: u32 = 64;

/// The fate of the vector indexes in a checkpoint.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum VectorIndexes {
    /// A snapshot or a branch shares them.
    Kept,
    /// A backup or a copy leaves them out.
    Omitted,
}

/// Runs a round, after which no live file holds a value that was deleted or replaced before this call.
///
/// Errors: as `compact`. A failure loses no documents, and the next round repeats what is left. Cancel safe when run on its own task.
#[boxed]
pub(crate) async fn run_round(
    namespace: &Arc<Namespace>,
    progress: &ErasureProgress,
    rewritten: &mut ErasureWork,
) -> Result<()> {
    for _ in 0..ATTEMPTS_MAX {
        let began_at = namespace.shared.clock.now();
        begin_record(namespace).await?;
        backfill_errors::redact_stored(namespace).await?;
        progress.begin("flushing", 1);
        flush_through(namespace, namespace.view().seq).await?;
        let flushed = Arc::clone(&namespace.view().state);
        rewrite_files(namespace, &flushed, progress, rewritten).await?;
        let step = ErasureStep::Seal {
            covered_seq: flushed.flushed_seq,
            began_at,
        };
        let seal = commit_with(namespace, |state, _| match state.life {
            lsm::state::Lifecycle::Live => {
                Ok((state.reset_at == flushed.reset_at).then_some(lsm::Entry::Erase { step }))
            }
            _ => Err(not_found(&namespace.name)),
        });
        if let Some(sealed_seq) = seal.await? {
            rewritten.covered_seq = flushed.flushed_seq;
            // The history that stays begins with the manifest of this flush.
            return flush_through(namespace, sealed_seq).await;
        }
    }
    Err(contended_error(namespace))
}

/// Under a deadline, removes from the live files all values that were deleted or replaced before this call. Ends no history.
///
/// A snapshot, a backup, a branch or a copy takes whole files, which no round of this namespace reaches afterwards. Errors and cancel
/// safety: as `run_round`.
#[boxed]
pub(crate) async fn rewrite_before_checkpoint(
    namespace: &Arc<Namespace>,
    vector_indexes: VectorIndexes,
) -> Result<()> {
    if namespace.shared.options.erasure_deadline.is_none() {
        return Ok(());
    }
    begin_record(namespace).await?;
    flush(namespace).await?;
    let flushed = Arc::clone(&namespace.view().state);
    let progress = ErasureProgress::default();
    let mut rewritten = ErasureWork::default();
    match vector_indexes {
        VectorIndexes::Kept => {
            rewrite_files(namespace, &flushed, &progress, &mut rewritten).await?;
            // A seal would record as much, but frequent snapshots would then put off the cut for ever.
            commit_notes(namespace, |_| flushed.notes_of_retraining()).await
        }
        VectorIndexes::Omitted => {
            if stale_segments(namespace, &flushed).await?.is_empty() {
                return Ok(());
            }
            let _no_build = namespace.vector_builder.run_lock.lock().await;
            rewrite_segments(namespace, &flushed, &progress, &mut rewritten).await
        }
    }
}

/// Begins the record of erasures if there is none. From then on, new segments share no centroids.
async fn begin_record(namespace: &Arc<Namespace>) -> Result<()> {
    if namespace.live_view().await?.state.erasure.is_none() {
        commit_step(namespace, ErasureStep::Begin).await?;
    }
    Ok(())
}

async fn rewrite_files(
    namespace: &Arc<Namespace>,
    flushed: &State,
    progress: &ErasureProgress,
    rewritten: &mut ErasureWork,
) -> Result<()> {
    let has_deletions = flushed.has_deletions_since_retraining();
    if !has_deletions
        && !(flushed.vector_indexes().iter()).any(|index| has_lost_attribute(index, flushed))
        && stale_segments(namespace, flushed).await?.is_empty()
    {
        return Ok(());
    }
    // A build on this node would hold segments that are to be rewritten.
    let _no_build = namespace.vector_builder.run_lock.lock().await;
    rewrite_segments(namespace, flushed, progress, rewritten).await?;
    replace_vector_indexes(namespace, has_deletions, progress, rewritten).await
}

/// Rewrites the stale segments. The caller holds the lock of this node's builds of vector indexes.
async fn rewrite_segments(
    namespace: &Arc<Namespace>,
    flushed: &State,
    progress: &ErasureProgress,
    rewritten: &mut ErasureWork,
) -> Result<()> {
    // The outputs of earlier merges still have the rows.
    let state = await_claims(namespace, flushed.seq).await?;
    let segments = stale_segments(namespace, &state).await?;
    progress.begin("rewriting segments", segments.len());
    for segment in segments {
        rewrite_segment(namespace, segment.id).await?;
        rewritten.segments.push(segment.parquet.path.clone());
        progress.advance();
    }
    Ok(())
}

fn has_lost_attribute(index: &VectorIndex, state: &State) -> bool {
    state.schema.by_id(index.attribute).is_none()
}

/// Merges a segment away, unless another worker does.
async fn rewrite_segment(namespace: &Arc<Namespace>, id: SegmentId) -> Result<()> {
    for _ in 0..SEGMENT_ATTEMPTS_MAX {
        if namespace.view().state.segment(id).is_none() {
            return Ok(());
        }
        if !merge_once(namespace, CompactionScope::Segment(id)).await? {
            await_claims(namespace, namespace.view().seq).await?;
        }
    }
    Err(contended_error(namespace))
}

/// The segments that hold deleted rows, dropped attributes, or perhaps the centroids of other segments.
async fn stale_segments(namespace: &Namespace, state: &State) -> Result<Vec<Arc<Segment>>> {
    let mut stale = Vec::new();
    for segment in &state.segments {
        let is_stale = segment.deletions.rows > 0 || {
            let reader = namespace.shared.reader(segment).in_background();
            let footer = reader.footer_alone().await?;
            footer.columns().iter().any(|column| {
                let is_dropped =
                    column.attr != AttrId::SEQ && state.schema.by_id(column.attr).is_none();
                let has_centroids = footer.vector_index(column.attr).is_some();
                is_dropped || has_centroids && state.may_share_centroids(segment)
            })
        };
        stale.extend(is_stale.then(|| Arc::clone(segment)));
    }
    Ok(stale)
}

/// Trains the vector indexes again, or else drops them. None tells whether it has lost rows, and its centroids outlive their rows.
async fn replace_vector_indexes(
    namespace: &Arc<Namespace>,
    has_deletions: bool,
    progress: &ErasureProgress,
    rewritten: &mut ErasureWork,
) -> Result<()> {
    let stale_indexes = |state: &State, own_claims: &BTreeSet<WalSeq>| -> Vec<Arc<VectorIndex>> {
        let is_stale = |index: &&Arc<VectorIndex>| {
            let claim = path::claim_of(namespace.id(), index.key());
            has_deletions && claim.is_none_or(|claim| !own_claims.contains(&claim))
                || has_lost_attribute(index, state)
        };
        let indexes = state.vector_indexes().into_iter();
        indexes.filter(is_stale).cloned().collect()
    };
    let mut own_claims = BTreeSet::new();
    let indexes = stale_indexes(&namespace.view().state, &own_claims);
    progress.begin("rebuilding vector indexes", indexes.len());
    for index in indexes {
        await_claims(namespace, namespace.view().seq).await?;
        own_claims.extend(retrain(namespace, &index).await?);
        rewritten.vector_indexes.push(index.key().to_owned());
        progress.advance();
    }
    for _ in 0..ATTEMPTS_MAX {
        // Another server may be appending to an index that was just dropped.
        let state = await_claims(namespace, namespace.view().seq).await?;
        if stale_indexes(&state, &own_claims).is_empty() {
            return Ok(());
        }
        let next_key =
            |state: &State| Some(stale_indexes(state, &own_claims).first()?.key().to_owned());
        while drop_index(namespace, next_key).await? {}
    }
    Err(contended_error(namespace))
}

/// Waits until the merges and builds that were claimed up to `seq` have ended, and returns the state then.
async fn await_claims(namespace: &Arc<Namespace>, seq: WalSeq) -> Result<Arc<State>> {
    let shared = &namespace.shared;
    for waited_ms in (0..2 * CLAIM_WAIT_MS_MAX).step_by(CLAIM_POLL_MS as usize) {
        let state = Arc::clone(&namespace.live_view().await?.state);
        let claims = state.claims.range(..=seq);
        let claims: Vec<_> = claims
            .filter(|(_, kind)| matches!(kind, ClaimKind::Compact | ClaimKind::IndexBuild))
            .collect();
        if claims.is_empty() {
            return Ok(state);
        }
        let expired_merges = expired_compaction_claims(namespace, &state);
        for (claim, kind) in claims {
            let is_expired = match kind {
                ClaimKind::Compact => expired_merges.contains(claim),
                _ => waited_ms >= shared.options.claim_patience_ms,
            };
            if is_expired || waited_ms >= CLAIM_WAIT_MS_MAX {
                abort_claim(namespace, *kind, *claim).await;
            }
        }
        if within_ms(CLAIM_POLL_MS, shared.shutdown.triggered())
            .await
            .is_some()
        {
            return Err(Error::unavailable("the server is shutting down"));
        }
    }
    Err(contended_error(namespace))
}
