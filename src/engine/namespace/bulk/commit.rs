//! The commit of a run: claim, upload, and a `Flush` entry in the very next slot.
//!
//! Everything the segment depends on is read from the claim's state: the schema, an empty tail, the rows it replaces. The entry
//! may only go into the slot after the claim, so put-if-absent proves that this state was still the newest.

use std::sync::Arc;

use super::run::Run;
use crate::error::{Error, Result};
use crate::format::segment::SegmentDraft;
use crate::lsm::entry::ClaimKind;
use crate::lsm::state::Lifecycle;
use crate::lsm::{ApplyOutcome, DeletionUpdate, Entry, State};
use crate::namespace::claims::ClaimOutcome;
use crate::namespace::deletes::SegmentDeletes;
use crate::namespace::handle::{Log, Namespace, View};
use crate::namespace::read::of_segment;
use crate::namespace::write::AppendAttempt;
use crate::runtime::FailPoint;
use crate::telemetry::Span;
use crate::types::document::WriteOutcome;

impl Namespace {
    /// Sorts and indexes a run. This needs no claim, so it overlaps with the previous run's upload.
    pub(super) async fn draft(&self, run: &Arc<Run>) -> Result<SegmentDraft> {
        let clusters = self.clusters_to_share(&self.view(), run.n_rows()).await;
        let run = Arc::clone(run);
        let draft = move || SegmentDraft::new(&run.rows()?, &run.schema, &clusters);
        self.shared.compute.run_background(draft).await?
    }

    /// Commits a run as one segment. Errors: `Unavailable` if another entry came first; otherwise as for a flush.
    pub(super) async fn commit_run(
        self: &Arc<Self>,
        run: &Run,
        draft: SegmentDraft,
    ) -> Result<WriteOutcome> {
        self.touch();
        // Rows in the tail are older than the run, and would hide its rows.
        let (_, _turn) = self.flush_and_hold().await?;
        let accepts = |state: &State| state.schema == run.schema && is_writable(state);
        let is_unfit = |log: &Log| log.tail.is_touched() || !accepts(&log.state);
        let ClaimOutcome::Ours(claim, view) = self.claim(ClaimKind::Flush, is_unfit).await? else {
            return Err(self.overtaken());
        };
        // Checked again: to abort a dead claim, `claim` may have caught up with other writers.
        let is_fit = !view.tail.is_touched() && accepts(&view.state);
        let committed = match is_fit && view.seq == claim {
            true => self.upload_and_commit(run, draft, &view).await,
            false => Err(self.overtaken()),
        };
        let state = match committed {
            Ok(state) => state,
            Err(error) => {
                self.abort(ClaimKind::Flush, claim).await;
                return Err(error);
            }
        };
        self.shared.metrics.flush.rows_total.inc_by(run.n_rows());
        let receipt = |state: &State, id| {
            Ok(run
                .receipt(id)
                .filter(|_| is_writable(state))
                .map(Entry::Write))
        };
        if let Err(error) = self.commit_decided(receipt).await {
            tracing::warn!(namespace = %self.name, error = %error.chain(), "keys of a bulk load were not recorded");
        }
        self.put_manifest(&state).await;
        self.clean_log().await;
        self.consider_collection();
        self.segment_spans.push(claim.0, &Span::current());
        let outcome = run.outcome(state.seq);
        self.shared.metrics.write.count_rows(&outcome);
        Ok(outcome)
    }

    /// Uploads a run under the claim that produced `view` and commits it. Returns the resulting state.
    async fn upload_and_commit(
        self: &Arc<Self>,
        run: &Run,
        draft: SegmentDraft,
        view: &View,
    ) -> Result<Arc<State>> {
        let claim = view.seq;
        let schema = self.shared.options.stored(&view.schema);
        let seal = move || draft.seal(&schema, claim.next());
        let sealed = self.shared.compute.run_background(seal).await??;
        let entry = Entry::Flush {
            claim,
            base: view.state.flushed_seq,
            up_to: claim,
            segments: vec![self.upload(claim, 0, sealed, FailPoint::F2).await?],
            deletions: self.replaced_by(run, view).await?,
        };
        let mut slot = self.log.lock().await;
        let log = self.take_live_log(&mut slot).await?;
        if slot.insert(log).state.seq != claim {
            return Err(self.overtaken());
        }
        let AppendAttempt::Committed(_, ApplyOutcome::Effective) =
            self.append_plain(&mut slot, entry).await?
        else {
            return Err(self.overtaken());
        };
        let log = self.take_log(&mut slot).await?;
        Ok(Arc::clone(&slot.insert(log).state))
    }

    /// Marks rows of older segments as deleted if the run contains their ids.
    async fn replaced_by(&self, run: &Run, view: &View) -> Result<Vec<DeletionUpdate>> {
        let ranges = run
            .batches
            .iter()
            .map(|batch| batch.ids.iter().min().zip(batch.ids.iter().max()));
        let ranges: Vec<_> = ranges.collect();
        let mut updates = Vec::new();
        for (segment, reader) in view.state.segments.iter().zip(view.segments.iter()) {
            let mut replaced = Vec::new();
            for (batch, range) in run.batches.iter().zip(&ranges) {
                if range.is_some_and(|(min, max)| reader.overlaps(min, max)) {
                    let found = reader
                        .find(&batch.ids)
                        .await
                        .map_err(|error| of_segment(error, segment))?;
                    replaced.extend(found.into_iter().flatten());
                }
            }
            if replaced.is_empty() {
                continue;
            }
            let mut rows = self.read_deletions(segment).await?;
            rows.extend(replaced);
            if rows.len() > segment.deletions.rows {
                let changed = SegmentDeletes {
                    segment: segment.id,
                    base: segment.deletions.generation,
                    rows,
                };
                updates.push(
                    self.place_deletions(view.seq, updates.len() as u32, changed)
                        .await?,
                );
            }
        }
        Ok(updates)
    }

    fn overtaken(&self) -> Error {
        Error::unavailable(format!(
            "namespace `{}` changed while a segment of the load was written",
            self.name
        ))
    }
}

fn is_writable(state: &State) -> bool {
    state.life == Lifecycle::Live && !state.settings().read_only
}
