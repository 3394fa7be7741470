//! Merge claims: selects input segments and reserves them for this worker.

use std::sync::Arc;

use super::unreadable_segments;
use crate::error::Result;
use crate::lsm::entry::ClaimKind;
use crate::lsm::{ApplyOutcome, Entry, Job, State, pick};
use crate::maintain::claims::{expired_compaction_claims, record_revocation};
use crate::maintain::commit::{append_plain, lost_race};
use crate::namespace::{AppendAttempt, CompactionScope, Namespace, View};
use crate::types::{WalSeq, limits};

/// The outcome of trying to claim a merge.
pub(super) enum CompactionClaim {
    /// The claim was acquired: its seq, the resulting view, and the job.
    Ours(WalSeq, Arc<View>, Job),
    /// There is nothing to merge, or nothing that can be read.
    Nothing,
    /// Other workers hold unexpired claims on all candidates.
    Busy,
}

/// Claims the highest-priority merge of the newest state. Aborts expired claims and skips the inputs of the others.
pub(super) async fn claim_compaction(
    namespace: &Arc<Namespace>,
    scope: CompactionScope,
) -> Result<CompactionClaim> {
    let skipped_segments = unreadable_segments(namespace);
    let pick = |state: &State| {
        let policy = namespace.compaction_policy(state);
        match scope {
            CompactionScope::Due => pick::pick(state, &policy, &skipped_segments),
            CompactionScope::Small => pick::pick_small(state, &policy, &skipped_segments),
            CompactionScope::All => pick::pick_all(state, &policy, &skipped_segments),
        }
    };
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
                CompactionClaim::Nothing
            } else {
                CompactionClaim::Busy
            });
        };
        let entry = Entry::Claim {
            claim: ClaimKind::Compact,
            inputs: job.inputs.clone(),
        };
        match append_plain(namespace, &mut guard, entry).await? {
            AppendAttempt::Committed(seq, ApplyOutcome::Effective) => {
                return Ok(CompactionClaim::Ours(seq, namespace.view(), job));
            }
            AppendAttempt::Committed(..) | AppendAttempt::Again => {}
        }
    }
    Err(lost_race(namespace))
}
