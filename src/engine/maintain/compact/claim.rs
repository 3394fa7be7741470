//! Merge claims: selects input segments and reserves them for this worker.

use std::sync::Arc;

use super::unreadable_segments;
use crate::error::Result;
use crate::lsm::entry::ClaimKind;
use crate::lsm::{ApplyOutcome, Entry, Job, State, pick};
use crate::maintain::claims::{dead_merges, note_revoked};
use crate::maintain::commit::{append_plain, lost_race};
use crate::namespace::{AppendAttempt, MergeScope, Namespace, View};
use crate::types::{WalSeq, limits};

/// The outcome of trying to claim a merge.
pub(super) enum MergeClaim {
    /// The claim was acquired: its seq, the resulting view, and the job.
    Ours(WalSeq, Arc<View>, Job),
    /// There is nothing to merge, or nothing that can be read.
    Nothing,
    /// Other workers hold unexpired claims on all candidates.
    Busy,
}

/// Claims the highest-priority merge of the newest state. Aborts expired claims and skips the inputs of the others.
pub(super) async fn claim_merge(
    namespace: &Arc<Namespace>,
    wanted: MergeScope,
) -> Result<MergeClaim> {
    let skipped = unreadable_segments(namespace);
    let pick = |state: &State| {
        let policy = namespace.merge_policy(state);
        match wanted {
            MergeScope::Due => pick::pick(state, &policy, &skipped),
            MergeScope::Small => pick::pick_small(state, &policy, &skipped),
            MergeScope::All => pick::pick_all(state, &policy, &skipped),
        }
    };
    let mut guard = namespace.lock_log().await;
    let mut caught_up = false;
    for _ in 0..limits::LOST_SLOTS_MAX {
        let log = guard.live().await?;
        let state = Arc::clone(&log.state);
        let dead = dead_merges(namespace, &log.state);
        if let Some(claim) = dead.first().copied() {
            note_revoked(namespace, ClaimKind::Compact, &state);
            append_plain(namespace, &mut guard, Entry::Abort { claim }).await?;
            continue;
        }
        let Some(job) = pick(&state) else {
            if !state.merging.is_empty() && !caught_up {
                // Catch up to see the other worker's commit.
                guard.catch_up().await?;
                caught_up = true;
                continue;
            }
            return Ok(match state.merging.is_empty() {
                true => MergeClaim::Nothing,
                false => MergeClaim::Busy,
            });
        };
        let entry = Entry::Claim {
            claim: ClaimKind::Compact,
            inputs: job.inputs.clone(),
        };
        match append_plain(namespace, &mut guard, entry).await? {
            AppendAttempt::Committed(seq, ApplyOutcome::Effective) => {
                return Ok(MergeClaim::Ours(seq, namespace.view(), job));
            }
            AppendAttempt::Committed(..) | AppendAttempt::Again => {}
        }
    }
    Err(lost_race(namespace))
}
