//! The commit of a run: claim, upload, and a `Flush` entry in the very next slot.
//!
//! Everything the segment depends on is read from the claim's state: the schema, an empty tail, the rows it replaces. The entry
//! may only go into the slot after the claim, so put-if-absent proves that this state was still the newest. `load.rs`
//! takes the batches, and `buffer.rs` forms the runs.

mod buffer;
mod load;
mod run;

use std::sync::Arc;

use bytes::Bytes;

use crate::boxed;
use crate::error::{Error, Result};
use crate::format::segment::SegmentDraft;
use crate::lsm::entry::ClaimKind;
use crate::lsm::state::Lifecycle;
use crate::lsm::{ApplyOutcome, DeletionUpdate, Entry, State};
use crate::maintain::{self, ClaimOutcome, SEAL_MEMORY_FACTOR};
use crate::namespace::{AppendAttempt, Log, Namespace, SegmentDeletes, View, with_segment_context};
use crate::runtime::{FailPoint, JobClaim, allocator};
use crate::segment::{SegmentReader, TwoThreadExecutor};
use crate::telemetry::Span;
use crate::types::write::WriteOutcome;

pub(crate) use self::buffer::{RunBuffer, needs_log};
pub use self::load::BulkLoad;
pub(crate) use self::run::{Batch, Run, last_rows};

/// Sorts and indexes a run. This needs no claim, so it overlaps with the previous run's upload.
pub(crate) async fn draft_segment(namespace: &Namespace, run: &Arc<Run>) -> Result<SegmentDraft> {
    let clusters = maintain::clusters_to_share(namespace, &namespace.view(), run.n_rows()).await;
    let run = Arc::clone(run);
    let draft = move || {
        let _memory = JobClaim::at_once(SEAL_MEMORY_FACTOR * run.bytes());
        allocator::purge();
        SegmentDraft::new(
            &last_rows(&run.batches)?,
            &run.schema,
            &clusters,
            &TwoThreadExecutor,
        )
    };
    namespace.shared.compute.run_background(draft).await?
}

/// Commits a run as one segment. Errors: `Unavailable` if another entry came first; otherwise as for a flush.
#[boxed]
pub(crate) async fn commit_run(
    namespace: &Arc<Namespace>,
    run: &Run,
    draft: SegmentDraft,
) -> Result<WriteOutcome> {
    let shared = &namespace.shared;
    namespace.touch();
    // Rows in the tail are older than the run, and would hide its rows.
    let (_, turn) = maintain::flush_and_hold(namespace).await?;
    let accepts_run = |state: &State| state.schema == run.schema && is_writable(state);
    let is_unfit = |log: &Log| log.tail.is_touched() || !accepts_run(&log.state);
    let ClaimOutcome::Ours(claim, view) =
        maintain::acquire_claim(namespace, ClaimKind::Flush, is_unfit).await?
    else {
        return Err(overtaken_error(namespace));
    };
    // Checked again: to abort a dead claim, `acquire_claim` may have caught up with other writers.
    let is_fit = !view.tail.is_touched() && accepts_run(&view.state);
    let result = if is_fit && view.seq == claim {
        upload_and_commit(namespace, run, draft, &view).await
    } else {
        Err(overtaken_error(namespace))
    };
    let committed_run = match result {
        Ok(committed_run) => committed_run,
        Err(error) => {
            maintain::abort_claim(namespace, ClaimKind::Flush, claim).await;
            return Err(error);
        }
    };
    let state = Arc::clone(&committed_run.state);
    shared.metrics.flush.rows_total.inc_by(run.n_rows());
    let receipt = |newest_state: &State, id| {
        Ok(run
            .receipt(id)
            .filter(|_| is_writable(newest_state) && newest_state.reset_at == state.reset_at)
            .map(Entry::Write))
    };
    if let Err(error) = maintain::commit_with(namespace, receipt).await {
        tracing::warn!(namespace = %namespace.name, error = %error.chain(), "keys of a bulk load were not recorded");
    }
    if let Err(error) = committed_run.keep_codes().await {
        tracing::debug!(namespace = %namespace.name, error = %error.chain(), "codes of a bulk load were not kept in memory");
    }
    maintain::put_manifest(namespace, &state).await;
    drop(turn);
    maintain::clean_log(namespace).await;
    maintain::consider_collection(namespace);
    namespace.segment_spans.push(claim.0, &Span::current());
    let outcome = run.outcome(state.seq);
    shared.metrics.write.count_rows(&outcome);
    Ok(outcome)
}

/// A run that has become a segment.
struct CommittedRun {
    /// The state after its entry.
    state: Arc<State>,
    reader: SegmentReader,
    index_file: Bytes,
}

impl CommittedRun {
    /// Keeps its vector codes in memory for the first searches.
    async fn keep_codes(self) -> Result<()> {
        let vectors = self.state.schema.vectors().into_iter();
        let attrs = Vec::from_iter(vectors.map(|(_, attribute)| attribute.id));
        if attrs.is_empty() {
            return Ok(());
        }
        let reader = self.reader.in_background();
        reader.keep_written_codes(attrs, self.index_file).await
    }
}

/// Uploads a run under the claim that produced `view` and commits it.
async fn upload_and_commit(
    namespace: &Arc<Namespace>,
    run: &Run,
    draft: SegmentDraft,
    view: &View,
) -> Result<CommittedRun> {
    let claim = view.seq;
    let schema = view.schema.with_seq();
    let seal_bytes = SEAL_MEMORY_FACTOR * run.bytes();
    let seal = move || {
        let _memory = JobClaim::at_once(seal_bytes);
        allocator::purge();
        draft.seal(&schema, claim.next())
    };
    let sealed_segment = namespace.shared.compute.run_background(seal).await??;
    let index_file = sealed_segment.index.clone();
    let segment =
        maintain::upload_segment(namespace, claim, 0, sealed_segment, FailPoint::UploadFlush)
            .await?;
    let reader = namespace.shared.reader(&Arc::new(segment.clone()));
    let entry = Entry::Flush {
        claim,
        base: view.state.flushed_seq,
        up_to: claim,
        segments: vec![segment],
        deletions: delete_replaced_rows(namespace, run, view).await?,
    };
    let mut guard = namespace.lock_log().await;
    let log = guard.get_live().await?;
    if log.state.seq != claim {
        return Err(overtaken_error(namespace));
    }
    let AppendAttempt::Committed(_, ApplyOutcome::Effective) =
        maintain::append_plain(namespace, &mut guard, entry).await?
    else {
        return Err(overtaken_error(namespace));
    };
    let state = Arc::clone(&guard.get().await?.state);
    Ok(CommittedRun {
        state,
        reader,
        index_file,
    })
}

/// Marks rows of older segments as deleted if the run contains their ids.
async fn delete_replaced_rows(
    namespace: &Namespace,
    run: &Run,
    view: &View,
) -> Result<Vec<DeletionUpdate>> {
    let ranges = run
        .batches
        .iter()
        .map(|batch| batch.ids.iter().min().zip(batch.ids.iter().max()));
    let ranges: Vec<_> = ranges.collect();
    let mut updates = Vec::new();
    for (segment, reader) in view.state.segments.iter().zip(view.segments.iter()) {
        let mut replaced_rows = Vec::new();
        for (batch, range) in run.batches.iter().zip(&ranges) {
            if range.is_some_and(|(min_id, max_id)| reader.overlaps(min_id, max_id)) {
                let positions = reader
                    .find(&batch.ids)
                    .await
                    .map_err(|error| with_segment_context(error, segment))?;
                replaced_rows.extend(positions.into_iter().flatten());
            }
        }
        if replaced_rows.is_empty() {
            continue;
        }
        let mut rows = namespace.read_deletions(segment).await?;
        rows.extend(replaced_rows);
        if rows.len() > segment.deletions.rows {
            let deletes = SegmentDeletes {
                segment: segment.id,
                base: segment.deletions.generation,
                rows,
            };
            updates.push(
                maintain::store_deletions(namespace, view.seq, updates.len() as u32, deletes)
                    .await?,
            );
        }
    }
    Ok(updates)
}

fn overtaken_error(namespace: &Namespace) -> Error {
    Error::unavailable(format!(
        "namespace `{}` changed while a segment of the load was written",
        namespace.name
    ))
}

fn is_writable(state: &State) -> bool {
    state.life == Lifecycle::Live && !state.settings().read_only
}
