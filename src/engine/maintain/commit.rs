//! Commits of entries without rows: claims and their results, truncations, settings and lifecycle changes.

use std::sync::Arc;

use super::after_commit;
use crate::boxed;
use crate::error::{Error, ErrorKind, Result};
use crate::format::Effects;
use crate::format::wal::Body;
use crate::lsm::entry::{ClaimKind, Id16};
use crate::lsm::notes::NoteChanges;
use crate::lsm::state::Lifecycle;
use crate::lsm::{ApplyOutcome, Entry, State};
use crate::namespace::{AppendAttempt, LogGuard, Namespace, ensure_effective, not_found};
use crate::runtime::{FailPoint, failpoint};
use crate::types::{WalSeq, limits};

/// Commits an entry that is valid in any state with the given `lifecycle`. Errors: `NotFound` once `lifecycle` differs.
pub(crate) async fn commit_in_lifecycle(
    namespace: &Arc<Namespace>,
    lifecycle: Lifecycle,
    entry: impl Fn(Id16) -> Entry + Send + Sync,
) -> Result<WalSeq> {
    let commit_result = commit_with(namespace, |state, batch| {
        if state.life == lifecycle {
            Ok(Some(entry(batch)))
        } else {
            Err(not_found(&namespace.name))
        }
    });
    commit_result
        .await?
        .ok_or_else(|| not_found(&namespace.name))
}

/// Commits the entry that `decide` derives from the newest state, calling it again after each lost race; `None` if it returns
/// none. Errors: from `decide`; `Unavailable`, `OutcomeUnknown`.
pub(crate) async fn commit_with(
    namespace: &Arc<Namespace>,
    decide: impl Fn(&State, Id16) -> Result<Option<Entry>> + Send + Sync,
) -> Result<Option<WalSeq>> {
    commit_decision(namespace, &decide).await
}

/// Commits the notes that `notes_of` finds due in the newest known state, if any.
///
/// Errors: `NotFound`; `Unavailable`, also if the outcome is unknown, since a note changes nothing that a client has asked for.
pub(crate) async fn commit_notes(
    namespace: &Arc<Namespace>,
    notes_of: impl Fn(&State) -> NoteChanges + Send + Sync,
) -> Result<()> {
    let commit_result = commit_with(namespace, |state, batch| {
        if state.life != Lifecycle::Live {
            return Err(not_found(&namespace.name));
        }
        let settings = notes_of(state);
        Ok((!settings.is_empty()).then_some(Entry::Configure { batch, settings }))
    });
    match commit_result.await {
        Err(error) if error.kind() == ErrorKind::OutcomeUnknown => {
            let message = format!("cannot write to the log of namespace `{}`", namespace.name);
            Err(Error::unavailable(message).with_source(error))
        }
        result => result.map(drop),
    }
}

type Decide<'a> = dyn Fn(&State, Id16) -> Result<Option<Entry>> + Send + Sync + 'a;

/// The body of [`commit_with`], compiled once for all its callers.
#[boxed]
async fn commit_decision(
    namespace: &Arc<Namespace>,
    decide: &Decide<'_>,
) -> Result<Option<WalSeq>> {
    let mut guard = namespace.lock_log().await;
    for _ in 0..limits::LOST_SLOTS_MAX {
        let log = guard.get().await?;
        let batch = Id16(namespace.shared.entropy.next_u128());
        let decision = decide(&log.state, batch);
        if !matches!(decision, Ok(Some(_))) {
            namespace.publish(log);
        }
        let Some(entry) = decision? else {
            return Ok(None);
        };
        let effects = Effects::default();
        let body = Body::encode(&entry, &effects)?;
        let (attempt, due_work) = guard.append(Some(batch), entry, effects, body).await?;
        after_commit(namespace, due_work);
        if let AppendAttempt::Committed(seq, apply_outcome) = attempt {
            ensure_effective(seq, apply_outcome)?;
            return Ok(Some(seq));
        }
    }
    Err(lost_race_error(namespace))
}

/// Commits claimed work. Returns the resulting state, or the reason the commit had no effect.
pub(crate) async fn commit_claimed(
    namespace: &Arc<Namespace>,
    claim: WalSeq,
    entry: Entry,
) -> Result<std::result::Result<Arc<State>, &'static str>> {
    let mut guard = namespace.lock_log().await;
    for _ in 0..limits::LOST_SLOTS_MAX {
        let log = guard.get_live().await?;
        if !log.state.claims.contains_key(&claim) {
            return Ok(Err("its claim was revoked"));
        }
        match append_plain(namespace, &mut guard, entry.clone()).await? {
            AppendAttempt::Committed(_, ApplyOutcome::Effective) => {
                return Ok(Ok(Arc::clone(&guard.get().await?.state)));
            }
            AppendAttempt::Committed(_, ApplyOutcome::NoOp(reason)) => return Ok(Err(reason)),
            AppendAttempt::Again => {}
        }
    }
    Err(lost_race_error(namespace))
}

/// Appends an entry that has no rows and never needs to be looked up again.
pub(crate) async fn append_plain(
    namespace: &Arc<Namespace>,
    guard: &mut LogGuard<'_>,
    entry: Entry,
) -> Result<AppendAttempt> {
    let append_failpoint = failpoint_around(&entry).map(failpoint::reach);
    if let Some(append_failpoint) = &append_failpoint
        && append_failpoint.before().await.is_some()
    {
        return Err(Error::unavailable("failpoint before an append"));
    }
    let effects = Effects::default();
    let body = Body::encode(&entry, &effects)?;
    let (attempt, due_work) = guard.append(None, entry, effects, body).await?;
    after_commit(namespace, due_work);
    if let Some(append_failpoint) = &append_failpoint
        && append_failpoint.after().await.is_some()
    {
        return Err(Error::outcome_unknown("failpoint after an append"));
    }
    Ok(attempt)
}

/// The failpoint that encloses the append of an entry.
fn failpoint_around(entry: &Entry) -> Option<FailPoint> {
    match entry {
        Entry::Claim { claim, .. } => match claim {
            ClaimKind::Flush => Some(FailPoint::ClaimFlush),
            ClaimKind::Compact => Some(FailPoint::ClaimMerge),
            ClaimKind::Write | ClaimKind::IndexBuild => None,
        },
        Entry::Flush { .. } => Some(FailPoint::CommitFlush),
        Entry::Compact { .. } | Entry::VectorIndex { .. } => Some(FailPoint::CommitMerge),
        Entry::Truncate { .. } => Some(FailPoint::CommitTruncation),
        _ => None,
    }
}

/// The error for a commit that lost every slot it tried.
pub(super) fn lost_race_error(namespace: &Namespace) -> Error {
    Error::unavailable(format!(
        "lost the commit race on namespace `{}` to other servers",
        namespace.name
    ))
}
