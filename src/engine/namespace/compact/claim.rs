//! Merge claims: selects input segments and reserves them for this worker.

use std::sync::Arc;

use super::{MergeScope, Namespace};
use crate::error::{Error, Result};
use crate::lsm::entry::ClaimKind;
use crate::lsm::{ApplyOutcome, Entry, Job, State, pick};
use crate::namespace::handle::View;
use crate::namespace::write::AppendAttempt;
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

impl Namespace {
    /// Claims the highest-priority merge of the newest state. Aborts expired claims and skips the inputs of the others.
    pub(super) async fn claim_merge(self: &Arc<Self>, wanted: MergeScope) -> Result<MergeClaim> {
        let skipped = self.unreadable();
        let pick = |state: &State| {
            let policy = self.merge_policy(state);
            match wanted {
                MergeScope::Due => pick::pick(state, &policy, &skipped),
                MergeScope::Small => pick::pick_small(state, &policy, &skipped),
                MergeScope::All => pick::pick_all(state, &policy, &skipped),
            }
        };
        let mut slot = self.log.lock().await;
        let mut caught_up = false;
        for _ in 0..limits::LOST_SLOTS_MAX {
            let log = self.take_live_log(&mut slot).await?;
            let state = Arc::clone(&log.state);
            let dead = self.dead_merges(&log.state);
            slot.replace(log);
            if let Some(claim) = dead.first().copied() {
                self.note_revoked(ClaimKind::Compact, &state);
                self.append_plain(&mut slot, Entry::Abort { claim }).await?;
                continue;
            }
            let Some(job) = pick(&state) else {
                if !state.merging.is_empty() && !caught_up {
                    // Catch up to see the other worker's commit.
                    self.catch_up(&mut slot).await?;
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
            match self.append_plain(&mut slot, entry).await? {
                AppendAttempt::Committed(seq, ApplyOutcome::Effective) => {
                    return Ok(MergeClaim::Ours(seq, self.view(), job));
                }
                AppendAttempt::Committed(..) | AppendAttempt::Again => {}
            }
        }
        Err(Error::unavailable(format!(
            "lost the commit race on namespace `{}` to other servers",
            self.name
        )))
    }
}
