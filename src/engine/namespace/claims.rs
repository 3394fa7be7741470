//! Claims on flushes, merges and index builds, and their expiry.
//!
//! A claim only keeps two nodes from duplicating work. Revoking a live worker's claim wastes its work but never loses data:
//! its commit applies only while the claim is active.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;

use super::handle::{Log, Namespace, View};
use super::write::AppendAttempt;
use crate::error::{Error, Result};
use crate::lsm::entry::ClaimKind;
use crate::lsm::{ApplyOutcome, Entry, State, indexing};
use crate::types::{WalSeq, limits};

/// Maximum timeout of another worker's claim, in milliseconds on this node's clock.
pub(super) const PATIENCE_MS_MAX: u64 = 60_000;
/// Assumed merge rate of the slowest worker, in bytes per millisecond (2 MiB/s).
const MERGED_BYTES_PER_MS: u64 = 2 << 10;
/// Maximum number of times that revocations double the merge timeout.
const MERGE_DOUBLINGS_MAX: u32 = 4;

/// Expiry tracking for the claims of one kind.
#[derive(Debug, Default)]
pub(super) struct Claims {
    /// Time each active claim was first seen, in monotonic milliseconds. `None` for claims this node abandoned.
    seen: BTreeMap<WalSeq, Option<u64>>,
    /// Progress at the last revocation.
    progress: u64,
    /// Consecutive revocations without progress.
    revocations: u32,
}

impl Claims {
    /// Returns the claim timeout. It doubles with each revocation that brought no progress, so that slow workers do not
    /// revoke each other's claims forever.
    fn patience_ms(&self, base_ms: u64, progress: u64) -> u64 {
        let doublings = if progress == self.progress {
            self.revocations.min(16)
        } else {
            0
        };
        base_ms
            .saturating_mul(1 << doublings)
            .min(PATIENCE_MS_MAX.max(base_ms))
    }

    /// Records a revocation of other nodes' claims.
    fn note_revoked(&mut self, progress: u64) {
        if self.progress != progress {
            (self.progress, self.revocations) = (progress, 0);
        }
        self.revocations = self.revocations.saturating_add(1);
    }
}

/// Returns a number that changes whenever work of this kind makes progress.
fn progress(kind: ClaimKind, state: &State) -> u64 {
    match kind {
        ClaimKind::Flush | ClaimKind::Write => state.flushed_seq.0,
        ClaimKind::IndexBuild => indexing::lacking(state).count() as u64,
        // No usable signal: flushes change everything that merges do.
        ClaimKind::Compact => 0,
    }
}

/// The outcome of trying to acquire a claim.
pub(super) enum ClaimOutcome {
    /// The claim was acquired, with the resulting view.
    Ours(WalSeq, Arc<View>),
    /// There is nothing to do. Holds the flushed seq.
    Nothing(WalSeq),
    /// Another worker holds an unexpired claim.
    Busy,
}

impl Namespace {
    /// Appends a claim unless the work is done or already claimed.
    pub(super) async fn claim(
        self: &Arc<Self>,
        kind: ClaimKind,
        is_done: impl Fn(&Log) -> bool,
    ) -> Result<ClaimOutcome> {
        let mut slot = self.log.lock().await;
        for _ in 0..limits::LOST_SLOTS_MAX {
            let log = self.take_live_log(&mut slot).await?;
            let nothing = is_done(&log);
            let (flushed_seq, dead) = (log.state.flushed_seq, self.dead_claims(kind, &log));
            *slot = Some(log);
            if nothing {
                return Ok(ClaimOutcome::Nothing(flushed_seq));
            }
            match dead {
                None => {
                    // Catch up to see the other worker's commit.
                    self.catch_up(&mut slot).await?;
                    return Ok(ClaimOutcome::Busy);
                }
                Some(dead) => {
                    for claim in dead {
                        let entry = Entry::Abort { claim };
                        self.append_plain(&mut slot, entry).await?;
                    }
                }
            }
            let entry = Entry::Claim {
                claim: kind,
                inputs: Vec::new(),
            };
            match self.append_plain(&mut slot, entry).await? {
                AppendAttempt::Committed(seq, ApplyOutcome::Effective) => {
                    return Ok(ClaimOutcome::Ours(seq, self.view()));
                }
                AppendAttempt::Committed(..) | AppendAttempt::Again => {}
            }
        }
        Err(Error::unavailable(format!(
            "lost the commit race on namespace `{}` to other servers",
            self.name
        )))
    }

    /// Whether another worker holds an unexpired claim on this work. If so, catches up with the log.
    pub(super) async fn is_claimed(self: &Arc<Self>, kind: ClaimKind) -> Result<bool> {
        let mut slot = self.log.lock().await;
        let log = self.take_live_log(&mut slot).await?;
        let is_claimed = self.unless_alive(kind, &log).is_none();
        *slot = Some(log);
        if is_claimed {
            self.catch_up(&mut slot).await?;
        }
        Ok(is_claimed)
    }

    fn claims_of(&self, kind: ClaimKind) -> &Mutex<Claims> {
        match kind {
            ClaimKind::Flush | ClaimKind::Write => &self.flusher.claims,
            ClaimKind::IndexBuild => &self.builder.claims,
            ClaimKind::Compact => &self.compactor.claims,
        }
    }

    /// Returns the expired claims to abort, or `None` while any claim is unexpired.
    fn dead_claims(&self, kind: ClaimKind, log: &Log) -> Option<Vec<WalSeq>> {
        let active = self.unless_alive(kind, log)?;
        self.note_revoked(kind, &log.state);
        Some(active)
    }

    /// Returns the expired merge claims. The timeout grows with the size of the inputs.
    pub(super) fn dead_merges(&self, state: &State) -> Vec<WalSeq> {
        let now = self.shared.clock.monotonic_ms();
        let mut claims = self.compactor.claims.lock();
        claims
            .seen
            .retain(|claim, _| state.merging.contains_key(claim));
        let mut dead = Vec::new();
        for (claim, taken) in &state.merging {
            let first = *claims.seen.entry(*claim).or_insert(Some(now));
            let taken = taken.iter().filter_map(|id| state.segment(*id));
            let bytes: u64 = taken.map(|segment| segment.live_bytes()).sum();
            let work_ms = bytes / MERGED_BYTES_PER_MS;
            let base_ms = self
                .shared
                .options
                .claim_patience_ms
                .saturating_add(work_ms);
            let patience_ms =
                base_ms.saturating_mul(1 << claims.revocations.min(MERGE_DOUBLINGS_MAX));
            match first {
                Some(first) if now.saturating_sub(first) < patience_ms => {}
                _ => dead.push(*claim),
            }
        }
        dead
    }

    /// Records a revocation of other nodes' claims.
    pub(super) fn note_revoked(&self, kind: ClaimKind, state: &State) {
        let mut claims = self.claims_of(kind).lock();
        if claims.seen.values().any(Option::is_some) {
            claims.note_revoked(progress(kind, state));
        }
    }

    /// Returns the active claims, or `None` while any of them is unexpired.
    fn unless_alive(&self, kind: ClaimKind, log: &Log) -> Option<Vec<WalSeq>> {
        let now = self.shared.clock.monotonic_ms();
        let active: Vec<WalSeq> = log
            .state
            .claims
            .iter()
            .filter(|(_, of)| **of == kind)
            .map(|(claim, _)| *claim)
            .collect();
        let mut claims = self.claims_of(kind).lock();
        claims.seen.retain(|claim, _| active.contains(claim));
        for claim in &active {
            claims.seen.entry(*claim).or_insert(Some(now));
        }
        if active.is_empty() {
            return Some(active);
        }
        let progress = progress(kind, &log.state);
        let patience_ms = claims.patience_ms(self.shared.options.claim_patience_ms, progress);
        let mut of_others = claims.seen.values().flatten();
        let is_alive = of_others.any(|first| now.saturating_sub(*first) < patience_ms);
        (!is_alive).then_some(active)
    }

    /// Aborts a claim, best effort. On failure the next worker aborts it.
    pub(super) async fn abort(self: &Arc<Self>, kind: ClaimKind, claim: WalSeq) {
        self.claims_of(kind).lock().seen.insert(claim, None);
        let mut slot = self.log.lock().await;
        let active = |log: &Log| log.state.claims.contains_key(&claim);
        for _ in 0..limits::LOST_SLOTS_MAX {
            let Ok(log) = self.take_live_log(&mut slot).await else {
                return;
            };
            let stands = active(&log);
            *slot = Some(log);
            if !stands {
                return;
            }
            match self.append_plain(&mut slot, Entry::Abort { claim }).await {
                Ok(AppendAttempt::Again) => {}
                Ok(AppendAttempt::Committed(..)) => return,
                Err(error) => {
                    tracing::warn!(namespace = %self.name, error = %error.chain(), "failed to abort claim");
                    return;
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn patience_doubles_until_a_flush_comes_through() {
        let mut claims = Claims::default();
        let of = |claims: &Claims, flushed: u64| claims.patience_ms(5_000, flushed);
        assert_eq!(of(&claims, 0), 5_000);
        for expected in [10_000, 20_000, 40_000, 60_000, 60_000] {
            claims.note_revoked(0);
            assert_eq!(of(&claims, 0), expected);
        }
        assert_eq!(of(&claims, 7), 5_000, "a flush came through");
        claims.note_revoked(7);
        assert_eq!(of(&claims, 7), 10_000);
        assert_eq!(claims.patience_ms(90_000, 7), 90_000);
    }
}
