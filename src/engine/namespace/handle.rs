//! An open namespace on this node: its log, its tail, and the view that readers take.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

use arc_swap::ArcSwap;
use parking_lot::Mutex;
use tokio::sync::{Mutex as AsyncMutex, OnceCell};

use super::Shared;
use super::collect::Collector;
use super::compact::{Compactor, MergeScope};
use super::deletes::DeletedRows;
use super::due::DirtyTracker;
use super::flush::Flusher;
use super::index_build::Builder;
use super::open;
use super::options::Compaction;
use super::read::Probe;
use super::usage::Activity;
use super::write::CommitQueue;
use crate::error::{Code, Error, ErrorKind, Fact, Result};
use crate::filter::RowMask;
use crate::format::{Slot, path};
use crate::lsm::{self, ApplyOutcome, Entry, Segment, State, Tail, TailView};
use crate::segment::SegmentReader;
use crate::telemetry::{Links, Span};
use crate::types::{NamespaceId, NamespaceName, NamespaceSchema, SlotName, WalSeq};
use crate::wal::{AdvanceOutcome, Proof, Wal};

/// This node's copy of the log state and its tail.
#[derive(Debug)]
pub(crate) struct Log {
    pub(crate) state: Arc<State>,
    pub(crate) tail: Tail,
    pub(crate) proof: Proof,
}

impl Log {
    /// Applies adopted slots.
    pub(crate) fn adopt(
        &mut self,
        state: Arc<State>,
        adopted: &[(Slot, ApplyOutcome)],
    ) -> Result<()> {
        self.state = state;
        let schema = &self.state.schema;
        let effective = adopted
            .iter()
            .filter(|(_, applied)| *applied == ApplyOutcome::Effective);
        for (slot, _) in effective {
            match &slot.entry {
                Entry::Write(_) => self.tail.apply(
                    slot.header.seq,
                    slot.effects.upserts.as_ref(),
                    slot.effects.deletes.as_ref(),
                    schema,
                )?,
                Entry::Flush { up_to, .. } => self.tail.forget(*up_to, schema)?,
                _ => {}
            }
        }
        Ok(())
    }
}

/// A reader's snapshot of one state and its tail. Immutable once published, except for proof renewal.
#[derive(Debug)]
pub(crate) struct View {
    pub(crate) seq: WalSeq,
    pub(crate) schema: Arc<NamespaceSchema>,
    pub(crate) state: Arc<State>,
    pub(crate) tail: TailView,
    /// A reader for each live segment, in the order of the state.
    pub(crate) segments: Arc<[SegmentReader]>,
    /// The visible rows of each segment, computed lazily.
    pub(super) live_rows: OnceCell<Arc<[Arc<RowMask>]>>,
    /// Whether a segment lacks an index that the schema requires, computed lazily.
    lacks_index: OnceLock<bool>,
    /// Number of reads that triggers a merge, computed lazily. 0 means immediately.
    merge_after: OnceLock<u64>,
    /// Number of queries that read this view's segments.
    reads: AtomicU64,
    /// The probe that checks whether this view is current.
    pub(crate) probe: lsm::Probe,
    /// The proof of this exact state. A newer state's proof would make a stale view look current.
    proof: Mutex<Proof>,
}

impl View {
    /// Builds the view of a log, reusing the segment readers of `before` and their caches.
    pub(super) fn of(log: &Log, before: Option<&Self>, shared: &Shared) -> Self {
        let state = &log.state;
        let known: &[SegmentReader] = before.map_or(&[], |view| &view.segments);
        // Both lists are sorted by id.
        let reader = |segment: &Arc<Segment>| match known
            .binary_search_by_key(&segment.id, |reader| reader.segment().id)
        {
            // Compare index files: the index may have been rebuilt.
            Ok(at) if known[at].segment().index == segment.index => known[at].clone(),
            _ => shared.reader(segment),
        };
        Self {
            segments: state.segments.iter().map(reader).collect(),
            live_rows: OnceCell::new(),
            lacks_index: OnceLock::new(),
            merge_after: OnceLock::new(),
            reads: AtomicU64::new(0),
            seq: state.seq,
            schema: Arc::clone(&state.schema),
            state: Arc::clone(state),
            tail: log.tail.view(state.seq),
            probe: lsm::Probe::of(state),
            proof: Mutex::new(log.proof),
        }
    }

    /// Whether a segment lacks an index that the schema requires.
    pub(crate) fn lacks_index(&self) -> bool {
        *self
            .lacks_index
            .get_or_init(|| lsm::indexing::is_lacking(&self.state))
    }

    /// Counts a query that reads this view's segments.
    pub(super) fn note_read(&self) {
        self.reads.fetch_add(1, Ordering::Relaxed);
    }

    /// Returns the merge due under the node's policy and the namespace's settings.
    pub(super) fn due_merge(&self, compaction: &Compaction) -> Option<MergeScope> {
        let after = *self.merge_after.get_or_init(|| {
            let Compaction {
                enabled, policy, ..
            } = compaction.of(&self.state.settings().merging);
            if !enabled {
                return u64::MAX;
            }
            match lsm::pick::is_due(&self.state, &policy) {
                true => 0,
                false => lsm::pick::break_even_reads(&self.state, &policy).unwrap_or(u64::MAX),
            }
        });
        match after {
            0 => Some(MergeScope::Due),
            _ => (self.reads.load(Ordering::Relaxed) >= after).then_some(MergeScope::Small),
        }
    }

    pub(crate) fn proof(&self) -> Proof {
        *self.proof.lock()
    }

    /// Renews the proof after a probe of this view.
    pub(crate) fn renew(&self, proof: Proof) {
        let mut mine = self.proof.lock();
        *mine = mine.newer(proof);
    }
}

/// The result of catching up.
#[derive(Debug)]
pub(crate) struct CatchUpOutcome {
    pub(crate) view: Arc<View>,
    /// Whether the log was truncated past this node's position, which voids its knowledge of lost slot races.
    pub(crate) reopened: bool,
}

/// An open namespace.
#[derive(Debug)]
pub(crate) struct Namespace {
    pub(crate) shared: Arc<Shared>,
    pub(crate) name: NamespaceName,
    /// The name record that led to this log. A later undelete record takes precedence.
    record: u64,
    pub(crate) wal: Wal,
    /// `None` after an unresolved outcome. The next use reopens the log from the bucket.
    pub(crate) log: AsyncMutex<Option<Log>>,
    view: ArcSwap<View>,
    pub(crate) queue: CommitQueue,
    pub(crate) probe: Probe,
    pub(crate) deletes: DeletedRows,
    pub(crate) flusher: Flusher,
    pub(crate) builder: Builder,
    pub(crate) compactor: Compactor,
    pub(crate) collector: Collector,
    pub(super) waits: DirtyTracker,
    pub(super) activity: Activity,
    /// Spans of commits, for their flush.
    pub(super) commit_spans: Links,
    /// Spans that created segments, by claim, for their merge.
    pub(super) segment_spans: Links,
    /// The unreadable slot that stopped replay. Appends are blocked until it can be read.
    stopped: Mutex<Option<SlotName>>,
    /// Time the view was last proven current, in monotonic milliseconds.
    proven_at_ms: AtomicU64,
    used_at_ms: AtomicU64,
}

impl Namespace {
    /// Creates a handle for a log that was read or created after `began_ms`.
    pub(crate) fn new(
        shared: Arc<Shared>,
        (name, record): (NamespaceName, u64),
        wal: Wal,
        log: Log,
        began_ms: u64,
    ) -> Arc<Self> {
        let now = shared.clock.monotonic_ms();
        let namespace = Arc::new(Self {
            view: ArcSwap::from_pointee(View::of(&log, None, &shared)),
            log: AsyncMutex::new(Some(log)),
            queue: CommitQueue::default(),
            probe: Probe::default(),
            deletes: DeletedRows::default(),
            flusher: Flusher::default(),
            builder: Builder::default(),
            compactor: Compactor::default(),
            collector: Collector::default(),
            waits: DirtyTracker::default(),
            activity: Activity::default(),
            commit_spans: Links::default(),
            segment_spans: Links::default(),
            stopped: Mutex::default(),
            proven_at_ms: AtomicU64::new(began_ms),
            used_at_ms: AtomicU64::new(now),
            shared,
            name,
            record,
            wal,
        });
        let view = namespace.view();
        namespace.count_tail(0, 0, &view);
        namespace.time_waiting(&view);
        namespace.count_debt(&view);
        namespace
    }

    pub(crate) fn id(&self) -> NamespaceId {
        self.wal.id()
    }

    /// Returns the name record that binds the name to this log in `state`.
    pub(crate) fn record_of(&self, state: &State) -> u64 {
        state.restored.unwrap_or(self.record)
    }

    /// The view last published.
    pub(crate) fn view(&self) -> Arc<View> {
        self.view.load_full()
    }

    pub(crate) fn touch(&self) {
        let now = self.shared.clock.monotonic_ms();
        self.used_at_ms.store(now, Ordering::Relaxed);
    }

    pub(crate) fn used_at_ms(&self) -> u64 {
        self.used_at_ms.load(Ordering::Relaxed)
    }

    /// Milliseconds since the view was proven current, on the monotonic clock.
    pub(crate) fn staleness_ms(&self) -> u64 {
        let now = self.shared.clock.monotonic_ms();
        now.saturating_sub(self.proven_at_ms.load(Ordering::Acquire))
    }

    /// Records that the view was current at a moment after `began_ms`.
    pub(crate) fn prove(&self, began_ms: u64) {
        self.proven_at_ms.fetch_max(began_ms, Ordering::AcqRel);
    }

    /// Publishes a view of the log's current state.
    pub(crate) fn publish(&self, log: &Log) -> Arc<View> {
        let before = self.view();
        let view = Arc::new(View::of(log, Some(&before), &self.shared));
        let old = self.view.swap(Arc::clone(&view));
        self.count_tail(old.tail.live_rows, old.tail.memory_bytes, &view);
        self.time_waiting(&view);
        if before.state.segments != view.state.segments {
            self.count_debt(&view);
        }
        view
    }

    fn count_tail(&self, old_rows: u64, old_bytes: u64, view: &View) {
        let gauges = &self.shared.metrics.namespace;
        let change = |new: u64, old: u64| new as i64 - old as i64;
        gauges.tail_rows.add(change(view.tail.live_rows, old_rows));
        gauges
            .tail_bytes
            .add(change(view.tail.memory_bytes, old_bytes));
    }

    /// Takes the log, reopening it from the bucket if it was discarded.
    pub(crate) async fn take_log(&self, slot: &mut Option<Log>) -> Result<Log> {
        match slot.take() {
            Some(mut log) => {
                let view = self.view();
                if view.seq == log.state.seq {
                    // A probe may have proven the state meanwhile.
                    log.proof = log.proof.newer(view.proof());
                }
                Ok(log)
            }
            None => {
                let log = self.open_again().await?;
                // Writers read flushed documents through the view, so it must not lag this log.
                self.publish(&log);
                Ok(log)
            }
        }
    }

    /// Catches up with the bucket and publishes a view. An error never leaves the log partly updated.
    pub(crate) async fn catch_up(&self, slot: &mut Option<Log>) -> Result<CatchUpOutcome> {
        let mut reopened = false;
        let began_ms = self.shared.clock.monotonic_ms();
        let mut log = self.take_log(slot).await?;
        // `log` stays unchanged until everything has been read.
        let advanced = match self.wal.advance((*log.state).clone(), log.proof).await {
            Ok(advanced) => advanced,
            Err(error) => {
                *slot = Some(log);
                self.note_stop(&error);
                return Err(error);
            }
        };
        match advanced {
            AdvanceOutcome::Current {
                state,
                adopted,
                proof,
            } => {
                if let Err(error) = self.resume(&state) {
                    *slot = Some(log);
                    return Err(error);
                }
                let _span = self.observe_replay(&adopted);
                log.adopt(Arc::from(state), &adopted)?;
                log.proof = proof;
            }
            AdvanceOutcome::Reopen => {
                self.shared.metrics.wal.anchor_failures_total.inc();
                log = self.open_again().await?;
                reopened = true;
            }
        }
        let view = self.publish(&log);
        *slot = Some(log);
        self.prove(began_ms);
        Ok(CatchUpOutcome { view, reopened })
    }

    /// Records the replication lag and starts a span for the adopted slots.
    fn observe_replay(&self, adopted: &[(Slot, ApplyOutcome)]) -> Option<Span> {
        let (first, last) = (&adopted.first()?.0.header, &adopted.last()?.0.header);
        let lag_ms = self
            .shared
            .clock
            .now()
            .0
            .saturating_sub(first.written_at.0)
            .max(0);
        self.shared
            .metrics
            .wal
            .replication_lag_seconds
            .observe(lag_ms as f64 / 1e3);
        let span = Span::child("log.replay");
        span.number("elacsym.first_seq", first.seq.0)
            .number("elacsym.seq", last.seq.0);
        Some(span)
    }

    /// Reopens the log.
    pub(crate) async fn open_again(&self) -> Result<Log> {
        let opened = open::open_log(&self.shared, &self.wal, None).await;
        let log = opened.inspect_err(|error| self.note_stop(error))?;
        self.resume(&log.state)?;
        Ok(log)
    }

    /// Whether the log has an unreadable slot. If so, strong reads and appends must catch up first.
    pub(crate) fn is_stopped(&self) -> bool {
        self.stopped.lock().is_some()
    }

    /// Records the corrupt slot that `error` names, if any.
    fn note_stop(&self, error: &Error) {
        if error.kind() != ErrorKind::Corrupted {
            return;
        }
        let slot = error
            .object()
            .and_then(|key| path::parse_slot(self.id(), key).ok());
        if let Some(slot) = slot {
            let outcome: Result<()> = Err(error.duplicate());
            self.shared.unreadable.note(&self.name, &outcome);
            let mut stopped = self.stopped.lock();
            *stopped = (*stopped).max(Some(slot));
        }
    }

    /// Resumes at a freshly read state. A corrupt slot that has since vanished is not the end of the log and must not be
    /// rewritten. Errors: `Corrupted` naming that slot.
    fn resume(&self, state: &State) -> Result<()> {
        let mut stopped = self.stopped.lock();
        match *stopped {
            Some(slot) if slot >= state.next_slot() => {
                let key = path::slot(self.id(), slot);
                Err(Error::corrupted(format!(
                    "object `{key}` is missing: expected the slot that was damaged, found none"
                ))
                .with_fact(Fact::Object(key))
                .with_fact(Fact::Expected("the slot that was damaged".into()))
                .with_fact(Fact::Found("none".into())))
            }
            _ => {
                if stopped.take().is_some() {
                    self.shared.unreadable.note(&self.name, &Ok(()));
                }
                Ok(())
            }
        }
    }

    /// Locks the log and catches up.
    pub(crate) async fn refresh(&self) -> Result<Arc<View>> {
        let mut slot = self.log.lock().await;
        Ok(self.catch_up(&mut slot).await?.view)
    }
}

impl Drop for Namespace {
    fn drop(&mut self) {
        let view = self.view.load();
        let gauges = &self.shared.metrics.namespace;
        gauges.tail_rows.sub(view.tail.live_rows as i64);
        gauges.tail_bytes.sub(view.tail.memory_bytes as i64);
        self.set_debt(0);
    }
}

/// The error for a namespace that does not exist.
pub(crate) fn not_found(name: &NamespaceName) -> Error {
    Error::new(
        ErrorKind::NotFound,
        Code::NamespaceNotFound,
        format!("namespace `{name}` was not found"),
    )
    .with_fact(Fact::Namespace(name.to_string()))
}
