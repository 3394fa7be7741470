//! Claims on flushes, merges and index builds, and their expiry.
//!
//! A claim only keeps two nodes from duplicating work. Revoking a live worker's claim wastes its work but never loses data:
//! its commit applies only while the claim is active.

use std::sync::Arc;

use super::commit::{append_plain, lost_race_error};
use crate::error::Result;
use crate::format::path;
use crate::lsm::entry::ClaimKind;
use crate::lsm::{ApplyOutcome, Entry, State, indexing};
use crate::namespace::{AppendAttempt, Claims, Log, Namespace, View};
use crate::types::lock::Mutex;
use crate::types::{WalSeq, limits};

/// Assumed merge rate of the slowest worker, in bytes per millisecond (2 MiB/s).
const COMPACTION_BYTES_PER_MS: u64 = 2 << 10;
/// Maximum number of times that revocations double the merge timeout.
const TIMEOUT_DOUBLINGS_MAX: u32 = 4;
/// Time without a new file after which a merge or build of any size has stalled, in milliseconds. The longest task of a build
/// takes a few minutes.
const STALL_MS: u64 = 10 * 60 * 1_000;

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
pub(crate) enum ClaimOutcome {
    /// The claim was acquired, with the resulting view.
    Ours(WalSeq, Arc<View>),
    /// There is nothing to do. Holds the flushed seq.
    Nothing(WalSeq),
    /// Another worker holds an unexpired claim.
    Busy,
}

/// Appends a claim unless the work is done or already claimed.
pub(crate) async fn acquire_claim(
    namespace: &Arc<Namespace>,
    kind: ClaimKind,
    is_work_done: impl Fn(&Log) -> bool,
) -> Result<ClaimOutcome> {
    let mut guard = namespace.lock_log().await;
    for _ in 0..limits::LOST_SLOTS_MAX {
        let log = guard.get_live().await?;
        let has_no_work = is_work_done(log);
        let (flushed_seq, expired_seqs) =
            (log.state.flushed_seq, claims_to_abort(namespace, kind, log));
        if has_no_work {
            return Ok(ClaimOutcome::Nothing(flushed_seq));
        }
        match expired_seqs {
            None => {
                // Catch up to see the other worker's commit.
                guard.catch_up().await?;
                return Ok(ClaimOutcome::Busy);
            }
            Some(expired_seqs) => {
                for claim in expired_seqs {
                    let entry = Entry::Abort { claim };
                    append_plain(namespace, &mut guard, entry).await?;
                }
            }
        }
        let entry = Entry::Claim {
            claim: kind,
            inputs: Vec::new(),
        };
        match append_plain(namespace, &mut guard, entry).await? {
            AppendAttempt::Committed(seq, ApplyOutcome::Effective) => {
                return Ok(ClaimOutcome::Ours(seq, namespace.view()));
            }
            AppendAttempt::Committed(..) | AppendAttempt::Again => {}
        }
    }
    Err(lost_race_error(namespace))
}

/// Whether another worker holds an unexpired claim on this work. If so, catches up with the log.
pub(super) async fn is_claimed(namespace: &Arc<Namespace>, kind: ClaimKind) -> Result<bool> {
    let mut guard = namespace.lock_log().await;
    let log = guard.get_live().await?;
    let is_claimed = expired_claims(namespace, kind, log).is_none();
    if is_claimed {
        guard.catch_up().await?;
    }
    Ok(is_claimed)
}

fn claim_tracker(namespace: &Namespace, kind: ClaimKind) -> &Mutex<Claims> {
    match kind {
        ClaimKind::Flush | ClaimKind::Write => &namespace.flusher.claims,
        ClaimKind::IndexBuild => &namespace.builder.claims,
        ClaimKind::Compact => &namespace.compactor.claims,
    }
}

/// Returns the expired claims to abort, or `None` while any claim is unexpired.
fn claims_to_abort(namespace: &Namespace, kind: ClaimKind, log: &Log) -> Option<Vec<WalSeq>> {
    let active_claims = expired_claims(namespace, kind, log)?;
    record_revocation(namespace, kind, &log.state);
    Some(active_claims)
}

/// Returns the expired merge claims. The timeout grows with the size of the inputs.
pub(super) fn expired_compaction_claims(namespace: &Namespace, state: &State) -> Vec<WalSeq> {
    let shared = &namespace.shared;
    let now = shared.clock.monotonic_ms();
    let mut claims = namespace.compactor.claims.lock();
    claims
        .first_seen_by_claim
        .retain(|claim, _| state.merging.contains_key(claim));
    let mut expired_seqs = Vec::new();
    for (claim, inputs) in &state.merging {
        if claims.running_claims.contains(claim) {
            continue;
        }
        let first_seen_ms = *claims
            .first_seen_by_claim
            .entry(*claim)
            .or_insert(Some(now));
        let inputs = inputs.iter().filter_map(|id| state.segment(*id));
        let bytes: u64 = inputs.map(|segment| segment.live_bytes()).sum();
        let work_ms = bytes / COMPACTION_BYTES_PER_MS;
        let base_ms = shared.options.claim_patience_ms.saturating_add(work_ms);
        let timeout_ms = base_ms.saturating_mul(1 << claims.revocations.min(TIMEOUT_DOUBLINGS_MAX));
        match first_seen_ms {
            Some(first_seen_ms) if now.saturating_sub(first_seen_ms) < timeout_ms => {}
            _ => expired_seqs.push(*claim),
        }
    }
    expired_seqs
}

/// Aborts the merge claims of other workers that have stopped writing files, and starts the timeout of the rest anew. The timeout
/// by size alone would let a dead worker keep the segments of a large build for hours. Errors: `Unavailable`.
pub(super) async fn abort_stalled_claims(namespace: &Arc<Namespace>) -> Result<()> {
    let shared = &namespace.shared;
    let now = shared.clock.monotonic_ms();
    let view = namespace.view();
    let (stall_ms, old_claims) = {
        let claims = namespace.compactor.claims.lock();
        let stall_ms = STALL_MS << claims.revocations.min(TIMEOUT_DOUBLINGS_MAX);
        let is_old = |claim: &WalSeq| {
            let first_seen_ms = claims.first_seen_by_claim.get(claim).copied().flatten();
            !claims.running_claims.contains(claim)
                && first_seen_ms.is_some_and(|seen_ms| now.saturating_sub(seen_ms) >= stall_ms)
        };
        let active_claims = view.state.merging.keys().copied();
        (stall_ms, Vec::from_iter(active_claims.filter(is_old)))
    };
    for claim in old_claims {
        let idle_ms = ms_since_last_file(namespace, claim).await?;
        if let Some(idle_ms) = idle_ms.filter(|idle_ms| *idle_ms < stall_ms) {
            let mut claims = namespace.compactor.claims.lock();
            let last_file_ms = now.saturating_sub(idle_ms);
            claims.first_seen_by_claim.insert(claim, Some(last_file_ms));
        } else {
            tracing::info!(namespace = %namespace.name, %claim, idle_ms, "aborting stalled claim");
            record_revocation(namespace, ClaimKind::Compact, &view.state);
            abort_claim(namespace, ClaimKind::Compact, claim).await;
        }
    }
    Ok(())
}

/// The age of a claim's newest file by the store's clock, or `None` if the claim has no file.
async fn ms_since_last_file(namespace: &Namespace, claim: WalSeq) -> Result<Option<u64>> {
    let prefix = path::claim_prefix(namespace.id(), claim);
    let files = namespace.shared.bucket.list(&prefix, None, None).await?;
    let Some(written_at) = files.iter().map(|file| file.last_modified).max() else {
        return Ok(None);
    };
    let now = namespace.shared.store_time_or_own().await?;
    let age_ms = now.0.saturating_sub(written_at.0);
    Ok(Some(u64::try_from(age_ms).unwrap_or(0)))
}

/// Aborts the claims of merges and builds whose entries are far older than their work can take. A process that lives for less
/// than a claim's timeout would never see it expire.
pub(crate) async fn abort_old_claims(namespace: &Arc<Namespace>, state: &State) -> Result<()> {
    for (claim, kind) in &state.claims {
        let work_ms = match kind {
            ClaimKind::Flush | ClaimKind::Write => continue,
            ClaimKind::IndexBuild => 0,
            ClaimKind::Compact => {
                let inputs = state.merging.get(claim).into_iter().flatten();
                let inputs = inputs.filter_map(|id| state.segment(*id));
                inputs.map(|segment| segment.live_bytes()).sum::<u64>() / COMPACTION_BYTES_PER_MS
            }
        };
        let timeout_ms = (namespace
            .shared
            .options
            .claim_patience_ms
            .saturating_add(work_ms))
        .saturating_mul(1 << TIMEOUT_DOUBLINGS_MAX);
        let expired_at = namespace
            .shared
            .clock
            .now()
            .0
            .saturating_sub_unsigned(timeout_ms);
        let entry = namespace
            .wal
            .last_slot(state, |header| header.seq <= *claim);
        if entry
            .await?
            .is_none_or(|header| header.written_at.0 < expired_at)
        {
            abort_claim(namespace, *kind, *claim).await;
        }
    }
    Ok(())
}

/// Records a revocation of other nodes' claims.
pub(super) fn record_revocation(namespace: &Namespace, kind: ClaimKind, state: &State) {
    let mut claims = claim_tracker(namespace, kind).lock();
    if claims.first_seen_by_claim.values().any(Option::is_some) {
        claims.record_revocation(progress(kind, state));
    }
}

/// Returns the active claims, or `None` while any of them is unexpired.
fn expired_claims(namespace: &Namespace, kind: ClaimKind, log: &Log) -> Option<Vec<WalSeq>> {
    let now = namespace.shared.clock.monotonic_ms();
    let active_claims: Vec<WalSeq> = log
        .state
        .claims
        .iter()
        .filter(|(_, claim_kind)| **claim_kind == kind)
        .map(|(claim, _)| *claim)
        .collect();
    let mut claims = claim_tracker(namespace, kind).lock();
    claims
        .first_seen_by_claim
        .retain(|claim, _| active_claims.contains(claim));
    for claim in &active_claims {
        claims
            .first_seen_by_claim
            .entry(*claim)
            .or_insert(Some(now));
    }
    if active_claims.is_empty() {
        return Some(active_claims);
    }
    let progress = progress(kind, &log.state);
    let timeout_ms = claims.timeout_ms(namespace.shared.options.claim_patience_ms, progress);
    let mut first_seen_times = claims.first_seen_by_claim.values().flatten();
    let is_alive =
        first_seen_times.any(|first_seen_ms| now.saturating_sub(*first_seen_ms) < timeout_ms);
    (!is_alive).then_some(active_claims)
}

/// Aborts a claim, best effort. On failure the next worker aborts it.
pub(crate) async fn abort_claim(namespace: &Arc<Namespace>, kind: ClaimKind, claim: WalSeq) {
    claim_tracker(namespace, kind)
        .lock()
        .first_seen_by_claim
        .insert(claim, None);
    let mut guard = namespace.lock_log().await;
    for _ in 0..limits::LOST_SLOTS_MAX {
        let Ok(log) = guard.get_live().await else {
            return;
        };
        if !log.state.claims.contains_key(&claim) {
            return;
        }
        match append_plain(namespace, &mut guard, Entry::Abort { claim }).await {
            Ok(AppendAttempt::Again) => {}
            Ok(AppendAttempt::Committed(..)) => return,
            Err(error) => {
                tracing::warn!(namespace = %namespace.name, error = %error.chain(), "failed to abort claim");
                return;
            }
        }
    }
}
