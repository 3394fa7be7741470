//! Committing: evaluate, append, and on a lost slot catch up and evaluate again.

use std::sync::Arc;

use super::Request;
use super::gather::GroupInputs;
use super::group::{self, Disposition, Group};
use crate::error::{Error, ErrorKind, Result};
use crate::format::{Effects, Slot, path, wal::Body};
use crate::lsm::entry::Id16;
use crate::lsm::state::{BatchStatus, Lifecycle};
use crate::lsm::{ApplyOutcome, Entry, State, settings};
use crate::namespace::handle::{Log, Namespace, not_found};
use crate::namespace::read::{MissingObject, classify_missing, is_missing};
use crate::runtime::{FailPoint, failpoint};
use crate::telemetry::Span;
use crate::telemetry::metrics::AppendOutcome;
use crate::types::document::WriteOutcome;
use crate::types::settings::SettingsChange;
use crate::types::{SlotName, WalSeq, limits};
use crate::wal::AppendStatus;

/// Groups of at least this size are evaluated and encoded on the compute pool.
const POOL_FROM_BYTES: usize = 64 << 10;

/// Slots of at least this size are evicted from the page cache once committed: their rows are in memory, and only a node that
/// opens or catches up reads them again.
const EVICT_FROM_BYTES: usize = 64 << 10;

/// An append attempt whose outcome is known.
pub(in crate::namespace) enum AppendAttempt {
    Committed(WalSeq, ApplyOutcome),
    /// The entry is definitely not in the log: evaluate again against the current state.
    Again,
}

impl Namespace {
    /// Commits a group and returns the outcome of each request.
    pub(super) async fn commit_group(
        self: &Arc<Self>,
        slot: &mut Option<Log>,
        requests: Arc<[Request]>,
    ) -> Vec<Result<WriteOutcome>> {
        let began_ms = self.shared.clock.monotonic_ms();
        let committed = self.try_commit_group(slot, &requests).await;
        let metrics = &self.shared.metrics.wal;
        let outcome = match &committed {
            Ok(_) => AppendOutcome::Committed,
            Err(error) if error.kind() == ErrorKind::OutcomeUnknown => {
                metrics.unknown_outcomes_total.inc();
                AppendOutcome::Unknown
            }
            Err(_) => AppendOutcome::Failed,
        };
        let elapsed_ms = self.shared.clock.monotonic_ms().saturating_sub(began_ms);
        metrics.observe_append(outcome, elapsed_ms as f64 / 1_000.0, requests.len());
        match committed {
            Ok(outcomes) => outcomes,
            Err(error) => {
                Span::current().fail(error.code().name());
                requests.iter().map(|_| Err(error.duplicate())).collect()
            }
        }
    }

    async fn try_commit_group(
        self: &Arc<Self>,
        slot: &mut Option<Log>,
        requests: &Arc<[Request]>,
    ) -> Result<Vec<Result<WriteOutcome>>> {
        let mut caught_up = false;
        for _ in 0..limits::LOST_SLOTS_MAX {
            let log = self.take_live_log(slot).await?;
            let batch = Id16(self.shared.entropy.next_u128());
            let gathered = match self.gather(&log, requests).await {
                Ok(gathered) => gathered,
                Err(error) => {
                    *slot = Some(log);
                    if !is_missing(&error) {
                        return Err(error);
                    }
                    let newest = self.catch_up(slot).await?.view;
                    match classify_missing(error, &newest) {
                        MissingObject::Lost(damage) => return Err(damage),
                        MissingObject::Replaced(_) => continue,
                    }
                }
            };
            let (log, group) = self.evaluate(log, gathered, requests, batch).await?;
            *slot = Some(log);
            let Group {
                dispositions,
                commit,
            } = group?;
            // A rejection may be based on a state that another node has superseded.
            let doubtful =
                |disposition: &Disposition| matches!(disposition, Disposition::Refused(_));
            if !caught_up && dispositions.iter().any(doubtful) {
                self.catch_up(slot).await?;
                caught_up = true;
                continue;
            }
            let Some(commit) = commit else {
                return Ok(group::outcomes(dispositions, WalSeq(0)));
            };
            let tried = self
                .append(slot, Some(batch), commit.entry, commit.effects, commit.body)
                .await?;
            if let AppendAttempt::Committed(seq, applied) = tried {
                effective(seq, applied)?;
                self.commit_spans
                    .push(seq.0, Span::current().number("elacsym.seq", seq.0));
                return Ok(group::outcomes(dispositions, seq));
            }
        }
        Err(Error::unavailable(format!(
            "lost the commit race on namespace `{}` to other servers {} times",
            self.name,
            limits::LOST_SLOTS_MAX
        ))
        .with_retry_after_ms(1_000))
    }

    /// The log of a namespace that has not been dropped.
    pub(in crate::namespace) async fn take_live_log(&self, slot: &mut Option<Log>) -> Result<Log> {
        let log = self.take_log(slot).await?;
        if log.state.life == Lifecycle::Live {
            return Ok(log);
        }
        self.publish(&log);
        *slot = Some(log);
        Err(not_found(&self.name))
    }

    /// Evaluates large groups on the compute pool, small ones here.
    async fn evaluate(
        &self,
        log: Log,
        gathered: GroupInputs,
        requests: &Arc<[Request]>,
        batch: Id16,
    ) -> Result<(Log, Result<Group>)> {
        let asked: usize = requests.iter().map(|request| request.batch.bytes).sum();
        let bytes = asked.saturating_add(gathered.bytes);
        let requests = Arc::clone(requests);
        let work = move || {
            let group = group::evaluate(&log.state, &log.tail, gathered, &requests, batch);
            (log, group)
        };
        if bytes < POOL_FROM_BYTES {
            return Ok(work());
        }
        self.shared.compute.run(work).await
    }

    /// Appends one entry after the log's state and applies it.
    ///
    /// `batch` identifies the entry if the log is truncated concurrently; without it, the outcome is then unknown. Errors:
    /// `Unavailable` if nothing was written (the log stays valid); `OutcomeUnknown` (the log is discarded and reopened on next
    /// use).
    pub(in crate::namespace) async fn append(
        self: &Arc<Self>,
        slot: &mut Option<Log>,
        batch: Option<Id16>,
        entry: Entry,
        effects: Effects,
        mut body: Body,
    ) -> Result<AppendAttempt> {
        if self.is_stopped() {
            // The state after an unreadable slot is unknown, so send nothing.
            self.catch_up(slot).await?;
            return Ok(AppendAttempt::Again);
        }
        let mut log = self.take_log(slot).await?;
        let (from, anchor) = (log.state.seq.next(), log.state.anchor());
        let appended = self.wal.append(&log.state, &mut body, &mut log.proof).await;
        self.shared.writable.note(&appended, body.len());
        match appended {
            Ok(AppendStatus::Committed(header)) => {
                if body.len() >= EVICT_FROM_BYTES {
                    self.evict_hint(header.slot);
                }
                let mut state = (*log.state).clone();
                let applied = state.apply(&header, &entry)?;
                let committed = Slot {
                    header,
                    entry,
                    effects,
                };
                match self.take_committed(log, state, committed, applied).await {
                    Ok(log) => *slot = Some(log),
                    // The commit is durable and visible to strong reads. Only the in-memory state is stale, and it is reloaded on
                    // next use.
                    Err(error) => {
                        let (namespace, error) = (&self.name, error.chain());
                        tracing::error!(%namespace, seq = %header.seq, error, "failed to apply commit in memory");
                    }
                }
                Ok(AppendAttempt::Committed(header.seq, applied))
            }
            Ok(AppendStatus::Lost) => {
                self.shared.metrics.wal.lost_slots_total.inc();
                *slot = Some(log);
                // A lost slot proves the batch absent only if the log was not truncated: a void slot in a truncated block may
                // hide our own commit whose response was lost.
                match self.catch_up(slot).await {
                    Ok(caught_up) if caught_up.reopened => self.look_up(slot, batch, from).await,
                    Ok(_) => Ok(AppendAttempt::Again),
                    // The slot is another writer's, and corrupt. The anchor holds, so the batch is not in the log.
                    Err(error)
                        if error.kind() == ErrorKind::Corrupted
                            && matches!(self.wal.anchor_holds(anchor).await, Ok(true)) =>
                    {
                        Err(error)
                    }
                    Err(error) => Err(Error::outcome_unknown(
                        "a commit lost its slot and the log cannot be read",
                    )
                    .with_source(error)),
                }
            }
            Ok(AppendStatus::Reopen) => {
                self.shared.metrics.wal.anchor_failures_total.inc();
                self.look_up(slot, batch, from).await
            }
            Err(error) if error.kind() == ErrorKind::OutcomeUnknown => {
                if batch.is_some() {
                    self.note_maybe_dirty(log.state.flushed_seq);
                }
                Err(error)
            }
            Err(error) => {
                *slot = Some(log);
                Err(error)
            }
        }
    }

    /// Hints that the store may evict a committed slot from the page cache.
    fn evict_hint(&self, slot: SlotName) {
        let bucket = Arc::clone(&self.shared.bucket);
        let key = path::slot(self.id(), slot);
        self.shared
            .tasks
            .spawn(async move { bucket.evict_hint(&key).await });
    }

    /// Applies this node's own commit to its in-memory state. On error, the log must be reopened.
    async fn take_committed(
        self: &Arc<Self>,
        mut log: Log,
        state: State,
        committed: Slot,
        applied: ApplyOutcome,
    ) -> Result<Log> {
        let applying = failpoint::reach(FailPoint::W5);
        if applying.before().await.is_some() {
            return Err(Error::internal("failpoint w5"));
        }
        let slot = committed.header.slot;
        let brought_rows = matches!(committed.entry, Entry::Write(_));
        let changed_segments =
            matches!(committed.entry, Entry::Flush { .. } | Entry::Compact { .. });
        log.adopt(Arc::new(state), &[(committed, applied)])?;
        let view = self.publish(&log);
        self.note_dirty(&view);
        if changed_segments {
            let n_segments = view.state.segments.len();
            self.shared
                .metrics
                .compaction
                .segments
                .observe(n_segments as f64);
        }
        // Skipped for a flush's own entries: a failing flush would keep triggering the next.
        if brought_rows {
            self.consider_flush(&view);
        }
        self.consider_index_build(&view);
        self.consider_compaction(&view);
        if slot.idx == 0 && slot.block > 0 {
            self.write_manifest(&log);
        }
        if applying.after().await.is_some() {
            return Err(Error::internal("failpoint w5"));
        }
        Ok(log)
    }

    /// Reopens the log after a failed anchor check and looks for the batch in it.
    async fn look_up(
        self: &Arc<Self>,
        slot: &mut Option<Log>,
        batch: Option<Id16>,
        from: WalSeq,
    ) -> Result<AppendAttempt> {
        let unknown = |error: Error| {
            Error::outcome_unknown("the log was truncated during a commit and cannot be reopened")
                .with_source(error)
        };
        let reopening = failpoint::reach_forced(FailPoint::W4);
        if reopening.before().await.is_some() {
            return Err(unknown(Error::unavailable("failpoint w4")));
        }
        let log = self.open_again().await.map_err(unknown)?;
        // An error injected here only simulates the false alarm: the lookup must still find the batch.
        let _ = reopening.after().await;
        let disposition = batch.map_or(BatchStatus::Forgotten, |batch| {
            log.state.find_batch(batch, from)
        });
        if log.state.life == Lifecycle::Reaped {
            // The log had already been removed, so the slot just sent may be an orphan.
            self.reap_again();
        }
        self.publish(&log);
        *slot = Some(log);
        match disposition {
            BatchStatus::Committed(seq) => {
                Ok(AppendAttempt::Committed(seq, ApplyOutcome::Effective))
            }
            BatchStatus::Absent => Ok(AppendAttempt::Again),
            BatchStatus::Forgotten => Err(Error::outcome_unknown(
                "the log was truncated during a commit and no longer records its outcome",
            )),
        }
    }

    /// Changes settings. Errors: `NotFound`, `Unavailable`, `OutcomeUnknown`.
    pub(in crate::namespace) async fn configure(
        self: &Arc<Self>,
        change: SettingsChange,
    ) -> Result<WalSeq> {
        let settings = settings::to_config(change);
        let entry = |batch| Entry::Configure {
            batch,
            settings: settings.clone(),
        };
        self.commit_alone(Lifecycle::Live, entry).await
    }

    /// Commits an entry that is valid in any state with the given `life`. Errors: `NotFound` once `life` differs.
    pub(in crate::namespace) async fn commit_alone(
        self: &Arc<Self>,
        life: Lifecycle,
        entry: impl Fn(Id16) -> Entry + Send + Sync,
    ) -> Result<WalSeq> {
        let committed = self.commit_decided(|state, batch| match state.life == life {
            true => Ok(Some(entry(batch))),
            false => Err(not_found(&self.name)),
        });
        committed.await?.ok_or_else(|| not_found(&self.name))
    }

    /// Commits the entry that `decide` derives from the newest state, calling it again after each lost race; `None` if it returns
    /// none. Errors: from `decide`; `Unavailable`, `OutcomeUnknown`.
    pub(in crate::namespace) async fn commit_decided(
        self: &Arc<Self>,
        decide: impl Fn(&State, Id16) -> Result<Option<Entry>> + Send + Sync,
    ) -> Result<Option<WalSeq>> {
        let mut slot = self.log.lock().await;
        for _ in 0..limits::LOST_SLOTS_MAX {
            let log = self.take_log(&mut slot).await?;
            let batch = Id16(self.shared.entropy.next_u128());
            let decided = decide(&log.state, batch);
            if !matches!(decided, Ok(Some(_))) {
                self.publish(&log);
            }
            *slot = Some(log);
            let Some(entry) = decided? else {
                return Ok(None);
            };
            let effects = Effects::default();
            let body = Body::encode(&entry, &effects)?;
            let tried = self
                .append(&mut slot, Some(batch), entry, effects, body)
                .await?;
            if let AppendAttempt::Committed(seq, applied) = tried {
                effective(seq, applied)?;
                return Ok(Some(seq));
            }
        }
        Err(Error::unavailable(format!(
            "lost the commit race on namespace `{}` to other servers",
            self.name
        )))
    }

    /// Writes the manifest of the present state in the background: it only shortens the next open.
    fn write_manifest(self: &Arc<Self>, log: &Log) {
        let namespace = Arc::clone(self);
        let state = Arc::clone(&log.state);
        self.shared
            .tasks
            .spawn(async move { namespace.put_manifest(&state).await });
    }
}

/// Fails if a commit was a no-op.
fn effective(seq: WalSeq, applied: ApplyOutcome) -> Result<()> {
    match applied {
        ApplyOutcome::Effective => Ok(()),
        ApplyOutcome::NoOp(reason) => Err(Error::internal(format!(
            "commit {seq} had no effect: {reason}"
        ))),
    }
}
