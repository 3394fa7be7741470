//! Claims that reserve segments for one worker: a merge, or the build of a vector index.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::claims::{abort_stalled_claims, expired_compaction_claims, record_revocation};
use super::commit::{append_plain, lost_race_error};
use crate::error::{Error, ErrorKind, Result};
use crate::lsm::entry::ClaimKind;
use crate::lsm::{ApplyOutcome, Entry, SegmentId, State};
use crate::namespace::{AppendAttempt, Namespace, View, is_missing, segment_in};
use crate::types::{WalSeq, limits};

/// Time for which an unreadable segment is not claimed, in milliseconds.
const UNREADABLE_EXCLUSION_MS: u64 = 10 * 60 * 1_000;

/// A claim that this node works under, and that its other jobs therefore never revoke.
pub(super) struct RunningClaim {
    namespace: Arc<Namespace>,
    pub(super) seq: WalSeq,
}

impl Drop for RunningClaim {
    fn drop(&mut self) {
        let mut claims = self.namespace.compactor.claims.lock();
        claims.running_claims.remove(&self.seq);
    }
}

/// The outcome of trying to claim the segments of a job `J`.
pub(super) enum SegmentClaim<J> {
    /// The claim was acquired, with the resulting view and the job.
    Ours(RunningClaim, Arc<View>, J),
    /// There is nothing to do, or nothing that can be read.
    Nothing,
    /// Other workers hold unexpired claims on all candidates.
    Busy,
}

/// Claims the `inputs` of the job that `pick` finds in the newest state. Aborts expired claims first; `pick` must skip the segments
/// of the others.
pub(super) async fn claim_segments<J: Send>(
    namespace: &Arc<Namespace>,
    pick: impl Fn(&State) -> Option<J> + Send,
    inputs: fn(&J) -> &[SegmentId],
) -> Result<SegmentClaim<J>> {
    abort_stalled_claims(namespace).await?;
    let mut guard = namespace.lock_log().await;
    let mut is_caught_up = false;
    for _ in 0..limits::LOST_SLOTS_MAX {
        let log = guard.get_live().await?;
        let state = Arc::clone(&log.state);
        let expired_claims = expired_compaction_claims(namespace, &log.state);
        if let Some(claim) = expired_claims.first().copied() {
            record_revocation(namespace, ClaimKind::Compact, &state);
            append_plain(namespace, &mut guard, Entry::Abort { claim }).await?;
            continue;
        }
        let Some(job) = pick(&state) else {
            if !state.merging.is_empty() && !is_caught_up {
                // Catch up to see the other worker's commit.
                guard.catch_up().await?;
                is_caught_up = true;
                continue;
            }
            return Ok(if state.merging.is_empty() {
                SegmentClaim::Nothing
            } else {
                SegmentClaim::Busy
            });
        };
        let entry = Entry::Claim {
            claim: ClaimKind::Compact,
            inputs: inputs(&job).to_vec(),
        };
        match append_plain(namespace, &mut guard, entry).await? {
            AppendAttempt::Committed(seq, ApplyOutcome::Effective) => {
                namespace.compactor.claims.lock().running_claims.insert(seq);
                let claim = RunningClaim {
                    namespace: Arc::clone(namespace),
                    seq,
                };
                return Ok(SegmentClaim::Ours(claim, namespace.view(), job));
            }
            AppendAttempt::Committed(..) | AppendAttempt::Again => {}
        }
    }
    Err(lost_race_error(namespace))
}

/// Excludes the segment that `error` reports as unreadable, if any, from upcoming claims.
pub(super) fn exclude_unreadable(namespace: &Namespace, error: &Error, view: &View) {
    let is_unreadable = error.kind() == ErrorKind::Corrupted || is_missing(error);
    if let Some(segment) = segment_in(error, view).filter(|_| is_unreadable) {
        let now = namespace.shared.clock.monotonic_ms();
        let until_ms = now.saturating_add(UNREADABLE_EXCLUSION_MS);
        namespace
            .compactor
            .damaged_segments
            .lock()
            .insert(segment, until_ms);
    }
}

/// Segments currently excluded as unreadable.
pub(super) fn unreadable_segments(namespace: &Namespace) -> BTreeSet<SegmentId> {
    let now = namespace.shared.clock.monotonic_ms();
    let mut damaged_segments = namespace.compactor.damaged_segments.lock();
    damaged_segments.retain(|_, until_ms| *until_ms > now);
    damaged_segments.keys().copied().collect()
}
