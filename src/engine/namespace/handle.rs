//! An open namespace on this node: its log, its tail, and the view that readers take.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use arc_swap::ArcSwap;
use tokio::sync::Mutex as AsyncMutex;

use super::bookkeeping::{Activity, CachedThesaurus, DelegatedJobs, MeasuredSegments};
use super::contention::Contention;
use super::delete_cache::DeletedRows;
use super::dirty_notes::DirtyTracker;
use super::jobs::{Builder, Collector, Compactor, Flusher, LogCleaner, VectorBuilder};
use super::log::Log;
use super::node::Account;
use super::node::NodeState;
use super::own_appends::OwnAppends;
use super::probe_rounds::ProbeRounds;
use super::queue::CommitQueue;
use super::searches::RecentSearches;
use super::view::View;
use crate::ThreadSafe;
use crate::fleet::Balance;
use crate::lsm::State;
use crate::lsm::erasure_notes::Announcement;
use crate::telemetry::Links;
use crate::types::lock::Mutex;
use crate::types::{NamespaceId, NamespaceName, SlotName, WalSeq};
use crate::wal::Wal;

/// An open namespace.
#[derive(Debug, ThreadSafe)]
pub(crate) struct Namespace {
    pub(crate) shared: Arc<NodeState>,
    pub(crate) name: NamespaceName,
    pub(crate) account: Arc<Account>,
    /// The name record that led to this log. A later undelete record takes precedence.
    record: u64,
    pub(crate) wal: Wal,
    /// `None` after an unresolved outcome. The next use reopens the log from the bucket.
    pub(super) log: AsyncMutex<Option<Log>>,
    view: ArcSwap<View>,
    pub(crate) queue: CommitQueue,
    pub(super) contention: Contention,
    pub(super) delegated_jobs: DelegatedJobs,
    pub(super) balance: Mutex<Balance>,
    pub(super) probe: ProbeRounds,
    pub(super) own_appends: OwnAppends,
    pub(super) deletes: DeletedRows,
    pub(super) measured_segments: MeasuredSegments,
    pub(super) thesaurus: CachedThesaurus,
    pub(crate) flusher: Flusher,
    pub(crate) searches: RecentSearches,
    pub(crate) builder: Builder,
    pub(crate) vector_builder: VectorBuilder,
    pub(crate) compactor: Compactor,
    pub(crate) collector: Collector,
    pub(crate) log_cleaner: LogCleaner,
    /// The last mark of an erasure by this node, and the announcement that was current before it. `None` if there was none.
    pub(crate) idle_mark: Mutex<Option<(WalSeq, Announcement)>>,
    pub(crate) dirty: DirtyTracker,
    pub(super) activity: Activity,
    /// Spans of commits, for their flush.
    pub(crate) commit_spans: Links,
    /// Spans that created segments, by claim, for their merge.
    pub(crate) segment_spans: Links,
    /// The unreadable slot that stopped replay. Appends are blocked until it can be read.
    pub(super) unreadable_slot: Mutex<Option<SlotName>>,
    /// Whether a listing has looked for slots beyond the apparent end of the log.
    pub(crate) has_looked_for_gap: AtomicBool,
    /// Time the view was last proven current, in monotonic milliseconds.
    proven_at_ms: AtomicU64,
    used_at_ms: AtomicU64,
    /// Time the store last decrypted the namespace, in milliseconds since 1970. `None` without a customer's key.
    pub(super) key_proven_at_ms: Option<AtomicU64>,
}

impl Namespace {
    /// Creates a handle for a log that was read or created after `began_ms`.
    pub(crate) fn new(
        shared: Arc<NodeState>,
        (name, record): (NamespaceName, u64),
        wal: Wal,
        log: Log,
        began_ms: u64,
    ) -> Arc<Self> {
        let now = shared.clock.monotonic_ms();
        let key = log.state.encryption_key();
        shared.keys.note(wal.id(), key.as_ref());
        shared.keys.note_files(&log.state);
        let namespace = Arc::new(Self {
            key_proven_at_ms: key.map(|_| AtomicU64::new(shared.clock.now().0.unsigned_abs())),
            view: ArcSwap::from_pointee(View::from_log(&log, None, &shared.index_storage())),
            log: AsyncMutex::new(Some(log)),
            queue: CommitQueue::default(),
            contention: Contention::default(),
            delegated_jobs: DelegatedJobs::default(),
            balance: Mutex::default(),
            probe: ProbeRounds::default(),
            own_appends: OwnAppends::default(),
            deletes: DeletedRows::default(),
            measured_segments: MeasuredSegments::default(),
            thesaurus: CachedThesaurus::default(),
            flusher: Flusher::default(),
            searches: RecentSearches::default(),
            builder: Builder::default(),
            vector_builder: VectorBuilder::default(),
            compactor: Compactor::default(),
            collector: Collector::default(),
            log_cleaner: LogCleaner::default(),
            idle_mark: Mutex::default(),
            dirty: DirtyTracker::default(),
            activity: Activity::default(),
            commit_spans: Links::default(),
            segment_spans: Links::default(),
            unreadable_slot: Mutex::default(),
            has_looked_for_gap: AtomicBool::new(false),
            proven_at_ms: AtomicU64::new(began_ms),
            used_at_ms: AtomicU64::new(now),
            account: shared.ledger.open(wal.id(), &name),
            shared,
            name,
            record,
            wal,
        });
        let view = namespace.view();
        namespace.update_tail_gauges(0, 0, &view);
        namespace.track_dirty_age(&view);
        namespace.update_debt(&view);
        namespace
    }

    pub(crate) fn id(&self) -> NamespaceId {
        self.wal.id()
    }

    /// Returns the name record that binds the name to this log in `state`.
    pub(crate) fn binding_record(&self, state: &State) -> u64 {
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

    /// Whether the view was last proven current before the node emptied its caches, and so may show erased documents.
    pub(crate) fn predates_clearing(&self) -> bool {
        let proven_at_ms = self.proven_at_ms.load(Ordering::Acquire);
        self.shared.has_cleared_since(proven_at_ms)
    }

    /// Records that the view was current at a moment after `began_ms`.
    pub(crate) fn mark_proven(&self, began_ms: u64) {
        self.proven_at_ms.fetch_max(began_ms, Ordering::AcqRel);
    }

    /// Publishes a view of the log's current state.
    pub(crate) fn publish(&self, log: &Log) -> Arc<View> {
        let previous_view = self.view();
        let view = Arc::new(View::from_log(
            log,
            Some(&previous_view),
            &self.shared.index_storage(),
        ));
        let replaced_view = self.view.swap(Arc::clone(&view));
        self.update_tail_gauges(
            replaced_view.tail.live_rows,
            replaced_view.tail.memory_bytes,
            &view,
        );
        self.track_dirty_age(&view);
        self.report_backfills(&view);
        if previous_view.state.segments != view.state.segments {
            self.shared.keys.note_files(&view.state);
            self.update_debt(&view);
            previous_view.evict_codes_superseded_in(&view.state);
        }
        view
    }

    /// Wakes this node's work on backfills if a view has one.
    pub(crate) fn report_backfills(&self, view: &View) {
        let mut embeddings = view.schema.embeddings();
        if !self.shared.models.is_empty()
            && embeddings.any(|(_, embedding)| embedding.backfill.is_some())
        {
            self.shared.work_signals.backfills_due.notify_one();
        }
    }

    fn update_tail_gauges(&self, old_rows: u64, old_bytes: u64, view: &View) {
        let gauges = &self.shared.metrics.namespace;
        let delta = |new_value: u64, old_value: u64| new_value as i64 - old_value as i64;
        gauges.tail_rows.add(delta(view.tail.live_rows, old_rows));
        gauges
            .tail_bytes
            .add(delta(view.tail.memory_bytes, old_bytes));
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
