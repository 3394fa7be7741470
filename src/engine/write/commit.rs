//! Committing: evaluate, append, and on a lost slot catch up and evaluate again.

use std::sync::Arc;

use super::forward::seek_approval;
use super::gather::gather;
use super::group::{self, Disposition, Group, Outcomes};
use super::quota::exceeds_storage;
use super::tail_indexes;
use crate::error::{Error, ErrorKind, Result};
use crate::lsm::entry::Id16;
use crate::maintain;
use crate::namespace::{
    AppendAttempt, Log, LogGuard, MissingObject, Namespace, SizeBasis, WriteReply, WriteRequest,
    classify_missing, ensure_effective, is_missing,
};
use crate::telemetry::Span;
use crate::telemetry::metrics::AppendOutcome;
use crate::types::{WalSeq, limits};

/// Groups of at least this size are evaluated and encoded on the compute pool.
const COMPUTE_POOL_BYTES_MIN: usize = 64 << 10;

/// Commits a group and returns the outcome of each request.
pub(super) async fn commit_group(
    namespace: &Arc<Namespace>,
    guard: &mut LogGuard<'_>,
    requests: &Arc<[WriteRequest]>,
    replies: &[WriteReply],
) -> Result<Outcomes> {
    // Far below its quota, a namespace need not read the size of its deleted rows.
    let (mut is_caught_up, mut basis) = (false, SizeBasis::UpperBound);
    for _ in 0..limits::LOST_SLOTS_MAX {
        let log = guard.get_live().await?;
        let (seq, batch) = (
            log.state.seq.next(),
            Id16(namespace.shared.entropy.next_u128()),
        );
        let mut inputs = match gather(namespace, log, requests, basis).await {
            Ok(inputs) => inputs,
            Err(error) => {
                if !is_missing(&error) {
                    return Err(error);
                }
                let newest_view = guard.catch_up().await?.view;
                match classify_missing(error, &newest_view) {
                    MissingObject::Lost(damage) => return Err(damage),
                    MissingObject::Replaced(_) => continue,
                }
            }
        };
        let mut request_bytes: usize = requests.iter().map(|request| request.batch.bytes).sum();
        for (position, WriteReply { terms, .. }) in replies.iter().enumerate() {
            request_bytes += terms.memory.bytes() as usize;
            let writable_ids = terms.writable_ids.clone();
            inputs
                .writable_ids
                .extend(writable_ids.map(|ids| (position, ids)));
        }
        let matched_bytes = inputs
            .filter_matches
            .as_ref()
            .map_or(0, |filter_matches| size_of_val(&filter_matches.deletes[..]));
        // An edit may copy its value into every element of a list.
        let has_edits = |request: &WriteRequest| {
            let patch = request.batch.documents().patch_by_filter.as_ref();
            patch.is_some_and(|patch| !patch.edits.is_empty())
        };
        let is_small = request_bytes.saturating_add(inputs.bytes + matched_bytes)
            < COMPUTE_POOL_BYTES_MIN
            && !requests.iter().any(has_edits);
        let requests = Arc::clone(requests);
        let work =
            move |log: &Log| group::evaluate(&log.state, &log.tail, inputs, &requests, batch);
        let group = if is_small {
            work(log)
        } else {
            guard.compute(|log| work(log)).await?
        };
        let Group {
            dispositions,
            commit,
        } = group?;
        let needs_size = |disposition: &Disposition| matches!(disposition, Disposition::Refused(error) if exceeds_storage(error));
        if basis != SizeBasis::Exact && dispositions.iter().any(needs_size) {
            basis = SizeBasis::Exact;
            continue;
        }
        // An outcome without a commit may be based on a state that another node has superseded.
        let may_be_stale = |disposition: &Disposition| {
            matches!(
                disposition,
                Disposition::Refused(_) | Disposition::Unchanged(_) | Disposition::Repeats(_)
            )
        };
        if !is_caught_up && dispositions.iter().any(may_be_stale) {
            guard.catch_up().await?;
            is_caught_up = true;
            continue;
        }
        let Some(commit) = commit else {
            return Ok(group::outcomes(dispositions, WalSeq(0)));
        };
        if let Some(upserts) = &commit.effects.upserts
            && tail_indexes::is_large(guard.get().await?, upserts)
        {
            tail_indexes::prepare(namespace, guard, upserts.clone()).await?;
        }
        let withdrawn = seek_approval(replies, &dispositions, seq, batch).await;
        if !withdrawn.is_empty() {
            // The other requests have seen the effects of these, so they are deferred.
            let outcome = |position| {
                withdrawn
                    .contains(&position)
                    .then(|| Err(Error::unavailable("the forwarder withdrew the write")))
            };
            return Ok((0..replies.len()).map(outcome).collect());
        }
        let (attempt, due_work) = guard
            .append(Some(batch), commit.entry, commit.effects, commit.body)
            .await?;
        maintain::after_commit(namespace, due_work);
        if let AppendAttempt::Committed(seq, apply_outcome) = attempt {
            ensure_effective(seq, apply_outcome)?;
            namespace
                .commit_spans
                .push(seq.0, Span::current().set_number("elacsym.seq", seq.0));
            for disposition in &dispositions {
                if let Disposition::Applies(outcome) = disposition {
                    namespace.account.add_write(outcome);
                }
            }
            return Ok(group::outcomes(dispositions, seq));
        }
    }
    Err(Error::unavailable(format!(
        "lost the commit race on namespace `{}` to other servers {} times",
        namespace.name,
        limits::LOST_SLOTS_MAX
    ))
    .with_retry_after_ms(1_000))
}

/// Records the metrics of a group's commit, which failed if there is an `error`.
pub(super) fn observe_commit(
    namespace: &Namespace,
    error: Option<&Error>,
    n_requests: usize,
    began_ms: u64,
) {
    let shared = &namespace.shared;
    let metrics = &shared.metrics.wal;
    let outcome = match error {
        None => AppendOutcome::Committed,
        Some(error) if error.kind() == ErrorKind::OutcomeUnknown => {
            metrics.unknown_outcomes_total.inc();
            AppendOutcome::Unknown
        }
        Some(_) => AppendOutcome::Failed,
    };
    let elapsed_ms = shared.clock.monotonic_ms().saturating_sub(began_ms);
    metrics.observe_append(outcome, elapsed_ms as f64 / 1_000.0, n_requests);
}
